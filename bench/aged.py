#!/usr/bin/env python3
"""What a database costs in use, beside the same one compacted, unchanged or young.

    bench/aged.py [--size 1] [--pause 130] [--only PART ...] CNOSDB_BINARY [OTHER_BINARY ...]

Size 1 has eight million rows, 20,000 single changes and 1,000 buckets; 0.1 takes about a minute.
Milliseconds are the server's CPU time. The parts `year` and `rest` wait for `--pause` seconds beside the others:
an idle compaction starts after 120, and only 900 or more show the periodic writes.
"""

import argparse
import contextlib
import pathlib
import random
import re
import statistics
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import clusters
import node

DAY = 86_400
MIB = 1 << 20
BATCH_ROWS = 20_000
#: Single changes stop after so many seconds at size 1, because they slow some releases down without bound.
CHANGES_SECONDS_MAX = 200
DAILY = "SELECT date_trunc('day', time), k, avg(v) FROM d.m GROUP BY 1, 2"
NEWEST = "SELECT v FROM d.m WHERE k = 'k7' ORDER BY time DESC LIMIT 1"
Figures = dict[str, str]


class Database:
    """A connection to the database `d` of a server."""

    def __init__(self, server: Any) -> None:
        self.server, self.db = server, server.connect()

    def run(self, statement: str) -> None:
        self.db.execute(statement)

    def insert(self, seconds: str, series: str, first: int, count: int, table: str = "m") -> None:
        self.run(f"""INSERT INTO d.{table} (time, k, v) SELECT to_timestamp({seconds}), 'k' || ({series}), round(random() * 1000) / 10
                     FROM generate_series({first}::bigint, {first + count - 1}) AS g(n)""")

    def settle(self) -> None:
        """Waits for the flushes and merges that the server starts by itself."""
        time.sleep(1.2)
        clusters.until(lambda: all(row["state"] == "idle" for row in clusters.rows(self.db, "SHOW COMPACTIONS")), 3600)

    def cost_ms(self, query: str, repeats: int = 9) -> float:
        """Returns the median. A slow query is not repeated."""
        costs: list[float] = []
        while len(costs) < repeats and sum(costs) < 3000:
            before = self.server.cpu_seconds()
            self.run(query)
            costs.append((self.server.cpu_seconds() - before) * 1000)
        return statistics.median(costs)

    def file_mib(self) -> float:
        return float(sum(path.stat().st_size for path in self.server.folder.glob("data/**/tsm/*")) / MIB)

    def counter(self, files: str, name: str) -> int:
        texts = (path.read_text() for path in pathlib.Path(f"/proc/{self.server.process.pid}").glob(files))
        return sum(int(re.findall(rf"^{name}:\s+(\d+)", text, re.MULTILINE)[0]) for text in texts)

    def restart(self) -> None:
        self.db.close()
        self.server.stop()
        self.server.start()
        self.db = self.server.connect()


@contextlib.contextmanager
def started(binary: str, settings: str = "", options: str = "SHARD 1") -> Iterator[Database]:
    with node.started(binary, settings) as server:
        database = Database(server)
        database.run(f"CREATE DATABASE d WITH {options}")
        database.run("CREATE TABLE d.m (v DOUBLE, TAGS(k))")
        yield database


def small_memory(size: float) -> str:
    """Returns settings with which each size has the same number of flushes."""
    return f"[memory]\nbytes = {256 * MIB}\n[storage]\nflush_bytes = {int(11 * MIB * min(size, 1))}\n"


def ratio(value: float, base: float, unit: str = "ms") -> str:
    return f"{value / base:.1f} ({value:.1f} / {base:.1f} {unit})"


def arrival(tick: str, distance: int, late_offset: int) -> str:
    """Returns the seconds of row `n`: one in 101 has a scattered earlier time."""
    return f"CASE WHEN n % 101 = 0 THEN floor(random() * ({tick})) * {distance} + {late_offset} ELSE ({tick}) * {distance} END"


def late(binary: str, size: float) -> Figures:
    series, figures = max(int(200 * size), 2), {}
    tick = f"n / {series}"
    for name, seconds in (
        ("as written", f"{tick} * 10"),
        ("with 1 % late rows", arrival(tick, 10, 1) + " + CASE WHEN n % 101 = 0 THEN random() ELSE 0 END"),
        ("with 1 % replaced rows", arrival(tick, 10, 0)),
    ):
        with started(binary, small_memory(size)) as database:
            for first in range(0, series * 40_000, BATCH_ROWS):
                database.insert(seconds, f"n % {series}", first, BATCH_ROWS)
            database.settle()
            first_ms, next_ms = database.cost_ms(DAILY, 1), database.cost_ms(DAILY)
            # Costly queries start a flush or a merge, which a dashboard soon gains from.
            database.settle()
            database.cost_ms(DAILY)
            database.settle()
            written_ms = database.cost_ms(DAILY)
            database.run("COMPACT DATABASE d")
            figures[f"daily means {name}, over compacted"] = (
                f"{ratio(written_ms, database.cost_ms(DAILY))} from the 20th query on; first {first_ms:.0f} ms, next {next_ms:.1f} ms"
            )
    return figures


def changes(binary: str, size: float) -> Figures:
    figures = {}
    queries = {"sum": "SELECT k, sum(v) FROM d.h GROUP BY k", "newest value": NEWEST.replace("d.m", "d.h")}
    for kind, key in ("without a key", ""), ("with a key", ", PRIMARY KEY (k, time)"):
        with started(binary) as database:
            database.run(f"CREATE TABLE d.h (time timestamptz NOT NULL, k text, v float8{key})")
            database.run("SELECT create_hypertable('d.h', 'time')")
            database.insert("n / 100 * 10", "n % 100", 0, 200_000, "h")
            before = {name: database.cost_ms(query) for name, query in queries.items()}
            dice, count, deadline = random.Random(1), 0, time.monotonic() + CHANGES_SECONDS_MAX * size
            while count < 20_000 * size and time.monotonic() < deadline:
                series, at = f"'k{dice.randrange(100)}'", f"to_timestamp({dice.randrange(2000) * 10})"
                if key:
                    database.run(f"DELETE FROM d.h WHERE k = {series} AND time = {at}")
                    database.run(f"INSERT INTO d.h VALUES ({at}, {series}, 1)")
                else:
                    database.run(f"UPDATE d.h SET v = 1 WHERE k = {series} AND time = {at}")
                count += 1
            database.settle()
            for name, query in queries.items():
                figures[f"{name} after single changes {kind}, over before"] = f"{ratio(database.cost_ms(query), before[name])} after {count}"
    return figures


def buckets(binary: str, size: float) -> Figures:
    few, costs = max(int(100 * size), 4), []
    # Only 200 shorter buckets are created in a minute.
    with started(binary, options="VNODE_DURATION '90d'") as database:
        for numbers in range(few), range(few, 10 * few):
            for number in numbers:
                database.insert(f"{number * 90 * DAY} + n", "n % 10", 0, 100)
            costs.append(database.cost_ms(NEWEST, 31))
    return {"newest value with ten times the buckets": ratio(costs[1], costs[0])}


def pods(binary: str, size: float) -> Figures:
    few, costs = max(int(15 * size), 3), []
    with started(binary) as database:
        for days in range(few), range(few, 10 * few):
            for day in days:
                database.insert(f"{day * DAY} + n / 2000", f"n % 2000 || '-{day}'", 0, 10_000)
            database.settle()
            costs.append(database.cost_ms(f"SELECT avg(v) FROM d.m WHERE time >= to_timestamp({days[-1] * DAY}) AND k ~ '^k1.-'"))
    return {"today's pods with ten times the days": ratio(costs[1], costs[0])}


def year(binary: str, size: float, pause: float) -> Figures:
    """A year in the order of arrival: late rows, devices that live for 90 days, daily corrections, expiry, a steady writer."""
    devices, start, stop = max(int(40 * size), 2), (int(time.time()) // DAY - 365) * DAY, threading.Event()
    day_rows, dice = devices * 720, random.Random(1)
    with started(binary, small_memory(size), "VNODE_DURATION '90d'") as database:
        for day in range(365):
            series = f"n % {devices} + ({day} + n % {devices} * 7) / 90 * {devices}"
            seconds = f"{start} + n / {devices} * 120 - CASE WHEN n % 101 = 0 THEN floor(random() * 5040) * 120 + 1 ELSE 0 END"
            database.insert(seconds, series, day * day_rows, day_rows)
            wrong = start + day * DAY - dice.randrange(5040) * 120
            database.run(f"UPDATE d.m SET v = 0 WHERE k = 'k{day // 90 * devices}' AND time = to_timestamp({wrong})")
        database.run("ALTER DATABASE d SET TTL '330d'")
        database.restart()
        database.run(DAILY)
        database.settle()

        def write() -> None:
            writer = Database(database.server)
            while not stop.wait(0.2):
                writer.insert(str(time.time()), "n", 4 * devices, devices)

        with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
            stack.callback(pool.submit(write).result)
            stack.callback(stop.set)
            # A dashboard keeps all buckets in use.
            for _ in range(10):
                time.sleep(pause / 10)
                database.run(DAILY)
            database.settle()
            aged_ms, aged_mib = database.cost_ms(DAILY), database.file_mib()
        database.run("COMPACT DATABASE d")
        return {
            "an aged year: daily means, over compacted": ratio(aged_ms, database.cost_ms(DAILY)),
            "an aged year: disk, over compacted": ratio(aged_mib, database.file_mib(), "MiB"),
        }


def rest(binary: str, size: float, pause: float) -> Figures:
    """Inserts one row into a series table and one into an ordinary table, and deletes one. An idle vnode flushes when it closes."""
    with started(binary, "[storage]\nidle_seconds = 3\n") as database, started(binary) as idle:
        database.insert("n / 100", "n % 100", 0, int(3_000_000 * size))
        database.run("CREATE TABLE d.t (id bigint PRIMARY KEY, v float8) USING heap")
        database.run(f"INSERT INTO d.t SELECT n, random() FROM generate_series(1, {int(200_000 * size)}) AS g(n)")
        database.run("COMPACT DATABASE d")
        # The first minute of a server writes its notes for the first time.
        time.sleep(65)
        counters = (database, "io", "write_bytes"), (idle, "io", "write_bytes"), (idle, "task/*/status", "voluntary_ctxt_switches")
        before = [server.counter(files, name) for server, files, name in counters]
        database.insert("n", "0", 10_000_000, 1)
        database.run("INSERT INTO d.t VALUES (0, 0)")
        database.run("DELETE FROM d.m WHERE k = 'k1' AND time = to_timestamp(1)")
        time.sleep(pause)
        row_bytes, idle_bytes, wake_ups = (server.counter(files, name) - old for (server, files, name), old in zip(counters, before))
        return {
            "MiB written for three single changes and a pause": f"{max(row_bytes - idle_bytes, 0) / MIB:.2f} of {database.file_mib():.2f}",
            "idle: wake-ups a second; MiB written a day": f"{wake_ups / pause:.0f}; {idle_bytes / pause * DAY / MIB:.1f} (from {pause:.0f} s)",
        }


def main() -> None:
    parts = {part.__name__: part for part in (late, changes, buckets, pods)}
    pausing = {part.__name__: part for part in (year, rest)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+")
    parser.add_argument("--size", type=float, default=1)
    parser.add_argument("--pause", type=float, default=130)
    parser.add_argument("--only", action="append", choices=[*parts, *pausing])
    options = parser.parse_args()
    chosen = options.only or [*parts, *pausing]

    def show(columns: list[Figures]) -> None:
        for name in columns[0] if columns else []:
            print("|", " | ".join([name, *(figures[name] for figures in columns)]), "|", flush=True)

    print("| |", " | ".join(options.binaries), "|\n" + "|---" * (len(options.binaries) + 1) + "|")
    with ThreadPoolExecutor(len(pausing) * len(options.binaries)) as pool:
        waiting = [
            [pool.submit(slow_part, binary, options.size, options.pause) for binary in options.binaries]
            for name, slow_part in pausing.items()
            if name in chosen
        ]
        for name, part in parts.items():
            show([part(binary, options.size) for binary in options.binaries if name in chosen])
        for futures in waiting:
            show([future.result() for future in futures])


if __name__ == "__main__":
    main()
