#!/usr/bin/env python3
"""The TSBS devops queries as InfluxQL over /query, to CnosDB and to InfluxDB 1.x in turn. Starts both servers, loads the same line protocol,
compares the answers, and prints median times and their ratio.

    bench/influxql.py BINARY [HOSTS [HOURS [RUNS]]]
"""

import pathlib
import random
import statistics
import sys
import time

from peers import InfluxDb
from tsbs import CPU, batches, questions

sys.path.append(str(pathlib.Path(__file__).parent.parent / "tests" / "clients"))
import servers


def main():
    given = [int(one) for one in sys.argv[2:]]
    hosts, hours, runs = given + [100, 12, 7][len(given) :]
    with servers.cnosdb_http(sys.argv[1]) as ours, servers.influxdb() as theirs:
        systems = [InfluxDb("CnosDB", ours, None, [CPU]), InfluxDb("InfluxDB", theirs, None, [CPU])]
        for system in systems:
            system.create()
        for text in batches(hosts, hours):
            body = systems[0].batch(CPU, text)
            for system in systems:
                system.load(CPU, body)
        print(f"{'median, ms':28}{'CnosDB':>10}{'InfluxDB':>10}{'ratio':>8}")
        for kind in zip(*(questions(hosts, hours, random.Random(run)) for run in range(runs))):
            if systems[0].text(kind[0]) is None:
                continue
            times = {system: [] for system in systems}
            for run, query in enumerate(kind):
                answers = []
                for system in systems[:: 1 if run % 2 else -1]:
                    begin = time.monotonic()
                    answers.append(system.ask(system.text(query)))
                    times[system].append((time.monotonic() - begin) * 1000)
                if run == 0 and len({repr(systems[0].comparable(query, answer)) for answer in answers}) > 1:
                    sys.exit(f"{query.name}: the answers differ")
            ours, theirs = (statistics.median(times[system]) for system in systems)
            print(f"{kind[0].name:28}{ours:10.2f}{theirs:10.2f}{ours / theirs:8.2f}", flush=True)


if __name__ == "__main__":
    main()
