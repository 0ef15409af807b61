#!/usr/bin/env python3
"""What locks cost writers: the rates of two binaries, and writes beside a slow UPDATE of another table.

    bench/locks.py BEFORE AFTER [--nodes 1] [--runs 5] [--update-seconds 60]

The binaries take short turns, so that a busy moment of the machine meets both. One client writes, in a cluster with
REPLICA 3 through the last node. Prints AFTER's rate over BEFORE's. The UPDATE runs only on AFTER.
"""

import argparse
import contextlib
import pathlib
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node
import requests
from clusters import Cluster

TURNS = 30
BATCH_ROWS = 10_000
TURN_ROWS = 20
HOSTS = 100
PAUSE_SECONDS = 0.02
COLUMNS = "(time timestamptz, host text, value float8, PRIMARY KEY (time, host))"
KINDS = {"series": "USING series", "hypertable": "WITH (tsdb.hypertable)", "ordinary": "USING heap"}


class Writer:
    """The client of one server or cluster."""

    def __init__(self, stack: contextlib.ExitStack, binary: str, nodes: int) -> None:
        self.server: Any
        if nodes == 1:
            self.server = stack.enter_context(node.started(binary))
        else:
            cluster = stack.enter_context(Cluster(binary))
            *_, self.server = (cluster.add() for _ in range(nodes))
        self.db, self.http, self.rows = self.server.connect(), requests.Session(), 0
        self.db.execute(f"CREATE DATABASE d WITH REPLICA {min(nodes, 3)}")
        self.db.execute("SET search_path = d")
        for table, kind in KINDS.items():
            self.db.execute(f"CREATE TABLE {table} {COLUMNS} {kind}")
        self.db.execute("CREATE TABLE bulk (value DOUBLE, TAGS(host))")

    def post(self, lines: bytes) -> None:
        self.http.post(f"{self.server.http}/write?db=d", lines).raise_for_status()

    def copy(self, rows: bytes) -> None:
        with self.db.cursor().copy("COPY bulk (host, value, time) FROM STDIN") as sink:
            sink.write(rows)

    def insert(self, table: str, count: int) -> None:
        for number in range(self.rows, self.rows + count):
            self.db.execute(f"INSERT INTO {table} VALUES (%s, %s, 1)", (datetime.fromtimestamp(number, UTC), f"h{number % HOSTS}"))
        self.rows += count


def batch(line: str, number: int) -> bytes:
    rows = range(number * BATCH_ROWS, (number + 1) * BATCH_ROWS)
    return "".join(line.format(row % HOSTS, row % 97, (10**9 + row // HOSTS) * 10**9) for row in rows).encode()


def seconds_of(work: Callable[..., object], *arguments: object) -> float:
    began = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - began


def compare(writers: list[Writer], run: int) -> dict[str, float]:
    """Returns the rate of the second writer over that of the first."""
    took: dict[str, list[float]] = {}
    for turn in range(run * TURNS, (run + 1) * TURNS):
        works: dict[str, tuple[Any, ...]] = {
            "line protocol": (Writer.post, batch("bulk,host=h{} value={} {}\n", 2 * turn)),
            "COPY": (Writer.copy, batch("h{}\t{}\t{}\n", 2 * turn + 1)),
        }
        works |= {f"single rows, {table}": (Writer.insert, table, TURN_ROWS) for table in KINDS}
        for name, (work, *arguments) in works.items():
            for side in turn % 2, 1 - turn % 2:
                took.setdefault(name, [0, 0])[side] += seconds_of(work, writers[side], *arguments)
    return {name: before / after for name, (before, after) in took.items()}


def write_beside_update(writer: Writer, seconds: float) -> None:
    """Two sessions each update a hypertable of their own."""
    body = f"BEGIN PERFORM pg_sleep({seconds}); RETURN n + 1; END"
    writer.db.execute(f"CREATE FUNCTION slowly(n float8) RETURNS float8 LANGUAGE plpgsql AS '{body}'")
    with ThreadPoolExecutor() as threads:
        updates = []
        for name in "a", "b":
            db = writer.server.connect(options="-c search_path=d")
            db.execute(f"CREATE TABLE slow_{name} {COLUMNS} {KINDS['hypertable']}")
            db.execute(f"INSERT INTO slow_{name} VALUES (to_timestamp(0), 'h', 1)")
            updates.append(threads.submit(seconds_of, db.execute, f"UPDATE slow_{name} SET value = slowly(value)"))
        times = []
        while not all(update.done() for update in updates):
            times += [seconds_of(writer.insert, table, 1) for table in KINDS]
            times.append(seconds_of(writer.post, b"bulk,host=h value=1 0"))
            time.sleep(PAUSE_SECONDS)
    took = " and ".join(f"{update.result():.0f}" for update in updates)
    print(f"{len(times)} writes beside UPDATEs of {took} s: median {statistics.median(times) * 1e3:.1f} ms, longest {max(times) * 1e3:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("before")
    parser.add_argument("after")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--update-seconds", type=float, default=60)
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        writers = [Writer(stack, binary, options.nodes) for binary in (options.before, options.after)]
        runs = [compare(writers, run) for run in range(options.runs)]
        for name in runs[0] if runs else []:
            ratios = [run[name] for run in runs]
            print(f"{name}: {statistics.median(ratios):.3f} ({min(ratios):.3f} to {max(ratios):.3f})", flush=True)
        if options.update_seconds:
            write_beside_update(writers[1], options.update_seconds)


if __name__ == "__main__":
    main()
