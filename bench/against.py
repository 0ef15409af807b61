#!/usr/bin/env python3
"""What a change costs the server: two binaries, each with a fresh data folder, load the same rows and answer the same queries in turn.

    bench/against.py BEFORE AFTER [--runs 9] [--hosts 100] [--hours 12]

BEFORE and AFTER are binaries of cnosdb. The rows and queries are those of tsbs.py; each run loads all rows anew, compacts them, and asks the
queries of TSBS three times; then it inserts single rows. Prints the server's CPU-seconds of each run and the median of AFTER / BEFORE for each part.
"""

import argparse
import random
import statistics
import tempfile

import psycopg

from nodes import start
from peers import connect
from side_by_side import cpu_seconds
from tsbs import CPU, batches, questions

ASKED = 3
SINGLE_ROWS = 2_000


def spent(pid, work):
    """Returns the CPU-seconds that a process takes for some work."""
    before = cpu_seconds(pid)
    work()
    return cpu_seconds(pid) - before


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("before")
    parser.add_argument("after")
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("--hosts", type=int, default=100)
    parser.add_argument("--hours", type=int, default=12)
    wanted = parser.parse_args()
    texts = list(batches(wanted.hosts, wanted.hours))

    def load(system):
        for text in texts:
            system.load(CPU, text)
        system.finish()

    def ask(system, run):
        for number in range(ASKED):
            for query in questions(wanted.hosts, wanted.hours, random.Random(run * ASKED + number)):
                if query.function != "all":
                    system.ask(system.text(query))

    def insert(url):
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute("DROP TABLE IF EXISTS single")
            connection.execute("CREATE TABLE single (value DOUBLE, TAGS(host))")
            for number in range(SINGLE_ROWS):
                connection.execute("INSERT INTO single (time, host, value) VALUES (%s, %s, %s)", (number, f"h{number % 10}", number / 8))

    with tempfile.TemporaryDirectory() as before, tempfile.TemporaryDirectory() as after:
        servers, systems = [], []
        try:
            for name, binary, folder in (("before", wanted.before, before), ("after", wanted.after, after)):
                [(process, port)] = start(binary, folder, 1)
                servers.append(process)
                url = f"postgresql://root@127.0.0.1:{port}/cnosdb"
                systems.append((name, connect(f"cnosdb={url}@{process.pid}", [CPU]), url))
            ratios = {"loading": [], "queries": [], "single rows": []}
            for run in range(wanted.runs):
                took = {}
                # Who begins changes: what one leaves in the CPU's caches meets each of the two.
                for name, system, url in systems[:: -1 if run % 2 else 1]:
                    system.create()
                    parts = (lambda: load(system), lambda: ask(system, run), lambda: insert(url))
                    took[name] = [spent(system.pid, part) for part in parts]
                for at, what in enumerate(ratios):
                    ratios[what].append(took["after"][at] / took["before"][at])
                cells = [f"{name} {' '.join(f'{one:.2f}' for one in seconds)} CPU-s" for name, seconds in sorted(took.items(), reverse=True)]
                print(f"run {run + 1}: " + ", ".join(cells), flush=True)
            for what, found in ratios.items():
                print(f"{what}: {statistics.median(found):.3f} ({min(found):.3f} to {max(found):.3f}) of before")
        finally:
            for server in servers:
                server.terminate()
            for server in servers:
                server.wait()


if __name__ == "__main__":
    main()
