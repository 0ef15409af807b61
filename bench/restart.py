#!/usr/bin/env python3
"""The first query after a start: the double-groupby queries of TSBS, each on a CnosDB that has just started and on a DuckDB that has just
opened its file. Compares the answers, and prints medians and their ratio. The files are in the page cache.

    bench/restart.py BINARY HOSTS HOURS [--runs 5] [--folder FOLDER]

A FOLDER keeps the rows for the next call.
"""

import argparse
import contextlib
import pathlib
import random
import statistics
import sys
import tempfile
import time

from nodes import start
from peers import connect
from side_by_side import load
from tsbs import CPU, of_cpu, questions


@contextlib.contextmanager
def started(binary, folder):
    """Yields both systems, and stops them afterwards."""
    [(process, port)] = start(binary, folder, 1)
    try:
        names = f"cnosdb=postgresql://root@127.0.0.1:{port}/cnosdb@{process.pid}", f"duckdb={folder}/duckdb"
        systems = [connect(name, [CPU]) for name in names]
        yield systems
        for system in systems:
            system.connection.close()
    finally:
        process.terminate()
        process.wait()


def first_answer(system, query):
    """Returns the milliseconds of a query, and its answer."""
    begin = time.monotonic()
    answer = system.ask(system.text(query))
    return (time.monotonic() - begin) * 1000, system.comparable(query, answer)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("hosts", type=int)
    parser.add_argument("hours", type=int)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--folder", type=pathlib.Path)
    wanted = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        folder = wanted.folder or pathlib.Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        if not (folder / "duckdb").exists():
            with started(wanted.binary, folder) as systems:
                load(systems, of_cpu(wanted.hosts, wanted.hours))
        times = {}
        for run in range(wanted.runs):
            for query in questions(wanted.hosts, wanted.hours, random.Random(run)):
                if not query.by_host:
                    continue
                with started(wanted.binary, folder) as systems:
                    spent, answers = zip(*(first_answer(system, query) for system in systems))
                if answers[0] != answers[1]:
                    sys.exit(f"{query.name}: the answers differ")
                times.setdefault(query.name, []).append(spent)
    for name, runs in times.items():
        ours, theirs = map(statistics.median, zip(*runs))
        print(f"{name:24}cnosdb {ours:7.1f} ms   duckdb {theirs:7.1f} ms   ratio {ours / theirs:.2f}")


if __name__ == "__main__":
    main()
