#!/usr/bin/env python3
"""Schema changes of large tables beside a writer: their time, the writer's longest wait, and the server's memory.

    bench/schema_changes.py CNOSDB_BINARY [SERIES_ROWS] [ORDINARY_ROWS]

The server is started here, with `memory.bytes` = 512 MiB. The run fails if a write fails or a row is lost.
Give it 65,536 ordinary rows or more: a smaller table does not pause its writers, so its transaction fails with 40001.
"""

import concurrent.futures
import itertools
import pathlib
import sys
import threading
import time
from collections.abc import Iterator

from psycopg.sql import SQL, Identifier

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node

LOADED_ROWS = 250_000
WRITE_INTERVAL_S = 0.02
# One row in so many has a time among the old rows.
LATE_EVERY = 50
SERIES_CHANGES = [
    "ALTER TABLE series ADD site integer DEFAULT 7",
    "ALTER TABLE series ALTER n TYPE bigint",
    "ALTER TABLE series ALTER n TYPE numeric(12, 2)",
    "CREATE INDEX ON series (id)",
]
ORDINARY_CHANGES = [
    "ALTER TABLE plain ADD site integer DEFAULT 7",
    "ALTER TABLE plain ALTER n TYPE bigint",
    "ALTER TABLE plain ALTER n TYPE numeric(12, 2)",
    "CREATE INDEX ON plain (n)",
    "BEGIN; ALTER TABLE plain ADD FOREIGN KEY (site) REFERENCES sites; CREATE INDEX ON plain (ts); COMMIT",
    "ALTER TABLE plain DROP CONSTRAINT plain_pkey",
    "SELECT create_hypertable('plain', 'ts', migrate_data => true)",
]


def most_memory_mib(server: node.Node) -> int:
    """Returns the most resident memory since the last call."""
    process = pathlib.Path(f"/proc/{server.process.pid}")
    most = int((process / "status").read_text().partition("VmHWM:")[2].split()[0])
    (process / "clear_refs").write_text("5")
    return most >> 10


def write(server: node.Node, table: str, ids: Iterator[int], stop: threading.Event) -> float:
    """Inserts rows until it is stopped. Returns the longest time that one took."""
    insert = SQL("INSERT INTO {} (ts, id, n) VALUES (to_timestamp(1767225600 + {} / 10.0), {}, 1)")
    longest = 0.0
    with server.connect() as db:
        while not stop.wait(WRITE_INTERVAL_S):
            new, begun = next(ids), time.perf_counter()
            db.execute(insert.format(Identifier(table), new if new % LATE_EVERY else new**3 % 4294967291 % new, new))
            longest = max(longest, time.perf_counter() - begun)
    return longest


def change(server: node.Node, table: str, rows: int, statements: list[str]) -> None:
    load = SQL("INSERT INTO {} SELECT to_timestamp(1767225600 + g / 10::float8), g, g % 100 FROM generate_series({}, {}) g")
    ids = itertools.count(rows)
    with server.connect() as db, concurrent.futures.ThreadPoolExecutor() as pool:
        for first in range(0, rows, LOADED_ROWS):
            db.execute(load.format(Identifier(table), first, min(first + LOADED_ROWS, rows) - 1))
        print(f"{table}: {rows:,} rows, {most_memory_mib(server)} MiB", flush=True)
        for statement in statements:
            stop = threading.Event()
            writer, begun = pool.submit(write, server, table, ids, stop), time.perf_counter()
            try:
                db.execute(statement.encode())
            finally:
                stop.set()
            took = time.perf_counter() - begun
            print(f"{took:7.2f} s, a writer waits {writer.result():6.2f} s, {most_memory_mib(server):4} MiB: {statement}", flush=True)
        count = next(ids)
        stored = db.execute(SQL("SELECT count(site), sum(id) FROM {}").format(Identifier(table))).fetchone()
        assert stored == (count, count * (count - 1) // 2), (stored, count)


def main() -> None:
    binary, *numbers = sys.argv[1:]
    series_rows, ordinary_rows = map(int, [*numbers, *["50000000", "10000000"][len(numbers) :]])
    with node.started(binary, "[memory]\nbytes = 536870912") as server, server.connect() as db:
        db.execute("CREATE TABLE sites (id integer PRIMARY KEY); INSERT INTO sites VALUES (7)")
        db.execute("CREATE TABLE series (ts timestamptz, id bigint, n integer) WITH (tsdb.hypertable)")
        db.execute("CREATE TABLE plain (ts timestamptz, id bigint PRIMARY KEY, n integer)")
        change(server, "series", series_rows, SERIES_CHANGES)
        change(server, "plain", ordinary_rows, ORDINARY_CHANGES)


if __name__ == "__main__":
    main()
