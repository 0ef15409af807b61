#!/usr/bin/env python3
"""What a change costs the server: two binaries, each with a fresh data folder, load the same rows and answer the same queries in turn.

    bench/against.py BEFORE AFTER [--runs 9] [--hosts 100] [--hours 12]

BEFORE and AFTER are binaries of cnosdb. The rows and queries are those of tsbs.py; each run loads all rows anew, and asks the
queries of TSBS three times; then it writes single rows to each kind of table. Prints the server's CPU-seconds of each run and the median of AFTER / BEFORE for each part.
"""

import argparse
import random
import statistics
import tempfile
from typing import Any
from datetime import datetime, timezone

import psycopg

from nodes import start
from peers import connect
from side_by_side import cpu_seconds
from tsbs import CPU, batches, questions

ASKED = 3
SINGLE_ROWS = 3_000
TURN_ROWS = 50
COLUMNS = "(time timestamptz, host text, value float8, PRIMARY KEY (time, host))"
INSERT = "INSERT INTO single (time, host, value) VALUES (%s, %s, 1)"
UPSERT = f"{INSERT} ON CONFLICT (time, host) DO UPDATE SET value = single.value + 1"
UPDATE = "UPDATE single SET value = value + 1 WHERE time = %s AND host = %s"
FILL = "INSERT INTO single (time, host, value) SELECT to_timestamp(n), 'h' || n % 10, 0 FROM generate_series(0, 99) AS numbers (n)"
SERIES, HYPERTABLE = f"{COLUMNS} USING series", f"{COLUMNS} WITH (tsdb.hypertable)"
WITH_DEFAULT = "(time timestamptz, host text, value float8, unit text DEFAULT 'kW', PRIMARY KEY (time, host)) USING series"
# The table, the statement, and how many keys it meets.
WRITES = {
    "single rows": (SERIES, INSERT, SINGLE_ROWS),
    "single rows that omit a default": (WITH_DEFAULT, INSERT, SINGLE_ROWS),
    "single rows of a hypertable": (HYPERTABLE, INSERT, SINGLE_ROWS),
    "single rows of an ordinary table": (f"{COLUMNS} USING heap", INSERT, SINGLE_ROWS),
    "upserts": (SERIES, UPSERT, 100),
    "upserts of a hypertable": (HYPERTABLE, UPSERT, 100),
    "upserts with a condition": (SERIES, f"{UPSERT} WHERE single.time <= excluded.time", 100),
    "updates": (f"{SERIES}; {FILL}", UPDATE, 100),
}


def spent(pid, work):
    """Returns the CPU-seconds that a process takes for some work."""
    before = cpu_seconds(pid)
    work()
    return cpu_seconds(pid) - before


def write_in_turn(servers: dict[int, str], definition: str, statement: str, keys: int) -> list[float]:
    """Returns the CPU-seconds of each server. Short turns let a busy moment of the machine meet both."""
    connections = [psycopg.connect(url, autocommit=True) for url in servers.values()]
    for connection in connections:
        connection.execute(f"DROP TABLE IF EXISTS single; CREATE TABLE single {definition}")
    began = [cpu_seconds(pid) for pid in servers]
    for first in range(0, SINGLE_ROWS, TURN_ROWS):
        for connection in connections:
            for number in range(first, first + TURN_ROWS):
                connection.execute(statement, (datetime.fromtimestamp(number % keys, timezone.utc), f"h{number % 10}"))
    took = [cpu_seconds(pid) - before for pid, before in zip(servers, began)]
    for connection in connections:
        connection.close()
    return took


def load_in_turn(systems: list[Any], texts: list[Any]) -> list[float]:
    """Returns the CPU-seconds of each server. They take turns after each batch."""
    for system in systems:
        system.create()
    began = [cpu_seconds(system.pid) for system in systems]
    for text in texts:
        for system in systems:
            system.load(CPU, text)
    for system in systems:
        system.finish()
    return [cpu_seconds(system.pid) - before for system, before in zip(systems, began, strict=True)]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("before")
    parser.add_argument("after")
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("--hosts", type=int, default=100)
    parser.add_argument("--hours", type=int, default=12)
    wanted = parser.parse_args()
    texts = list(batches(wanted.hosts, wanted.hours))

    def ask(system, run):
        for number in range(ASKED):
            for query in questions(wanted.hosts, wanted.hours, random.Random(run * ASKED + number)):
                if query.function != "all":
                    system.ask(system.text(query))

    with tempfile.TemporaryDirectory() as before, tempfile.TemporaryDirectory() as after:
        servers, systems = [], []
        try:
            for name, binary, folder in (("before", wanted.before, before), ("after", wanted.after, after)):
                [(process, port)] = start(binary, folder, 1)
                servers.append(process)
                url = f"postgresql://root@127.0.0.1:{port}/cnosdb"
                systems.append((name, connect(f"cnosdb={url}@{process.pid}", [CPU]), url))
            ratios = {what: [] for what in ("loading", "queries", *WRITES)}
            for run in range(wanted.runs):
                loads = load_in_turn([system for _, system, _ in systems], texts)
                took = {name: [own] for (name, *_), own in zip(systems, loads, strict=True)}
                # Who begins changes: what one leaves in the CPU's caches meets each of the two.
                for name, system, _ in systems[:: -1 if run % 2 else 1]:
                    took[name].append(spent(system.pid, lambda: ask(system, run)))
                for write in WRITES.values():
                    seconds = write_in_turn({system.pid: url for _, system, url in systems}, *write)
                    for (name, *_), own in zip(systems, seconds):
                        took[name].append(own)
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
