#!/usr/bin/env python3
"""The historian of `workloads.py` amid writes and without COMPACT, on one node and on three, beside itself at rest.

    bench/busy_historian.py CNOSDB_BINARY [--scale 1]

Before each run of a query, a write adds a new row for each of 100 tags. Each time is the median of five runs. The three
nodes have `REPLICA 3 SHARD 3`. Their answers are compared with those of the single node.
"""

import argparse
import contextlib
import pathlib
import statistics
import sys

import psycopg
from shop import RUNS, Connection, run, seconds
from workloads import agree, historian, load, without_ties

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import clusters
import servers

WRITE = """INSERT INTO reading SELECT %(last)s + %(number)s * interval '1 second', (%(number)s::int * 100 + n) %% 2000, n, 192
    FROM generate_series(0, 99) AS n"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--scale", type=float, default=1)
    wanted = parser.parse_args()
    workload = historian(wanted.scale)
    workload.generate()
    with contextlib.ExitStack() as stack:

        def loaded(url: str, nodes: int) -> Connection:
            db = stack.enter_context(psycopg.connect(url, autocommit=True))
            for statement in f"CREATE DATABASE plant WITH REPLICA {nodes} SHARD {nodes}", "USE plant":
                run(db, statement)
            load(db, workload, True)
            return db

        resting, single = (loaded(stack.enter_context(servers.cnosdb(wanted.binary)), 1) for _ in range(2))
        run(resting, "COMPACT DATABASE plant")
        cluster = stack.enter_context(clusters.Cluster(wanted.binary))
        three = loaded([cluster.add() for _ in range(3)][-1].url, 3)
        ((last,),), ratios = run(resting, "SELECT max(ts) FROM reading").fetchall(), []

        def ms(db: Connection, query: str, number: int) -> float:
            if db is not resting:
                db.execute(WRITE, {"last": last, "number": number + 1})
            return 1e3 * seconds(run, db, query)

        print(f"{'ms':26}{'at rest':>12}{'one node':>12}{'three nodes':>12}")
        for at, (name, query) in enumerate(workload.queries.items()):
            times = [statistics.median(ms(db, query, at * RUNS + one) for one in range(RUNS)) for db in (resting, single, three)]
            assert agree(*(run(db, without_ties(query)).fetchall() for db in (single, three))), f"another answer: {query}"
            ratios.append([one / times[0] for one in times])
            print(f"{name:26}" + "".join(f"{one:12.1f}" for one in times), flush=True)
        print(f"{'ratio, geometric mean':26}" + "".join(f"{statistics.geometric_mean(one):12.2f}" for one in zip(*ratios, strict=True)))


if __name__ == "__main__":
    main()
