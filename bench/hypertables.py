#!/usr/bin/env python3
"""Hypertables: the size and speed of exact types, lookups by an index, the cost of constraints, and large changes.

    bench/hypertables.py CNOSDB_BINARY [ROWS]

The server is started here, with `memory.bytes` = 512 MiB.
"""

import pathlib
import random
import statistics
import sys
import time
from typing import Any

import psycopg
from psycopg.sql import SQL, Composable, Identifier

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node

type Connection = psycopg.Connection[tuple[Any, ...]]

TYPED_ROWS = 2_000_000
INGESTED_ROWS = 500_000
COPIED_ROWS = 10_000
CENTS = "(10000 + 500 * sin(g / 5000::float8) + 20 * random())::bigint"
TYPES = {
    "bigint": SQL(CENTS),
    "integer": SQL(CENTS),
    "real": SQL(CENTS + " / 100::float8"),
    "numeric(12, 2)": SQL(CENTS + " / 100.0"),
    "uuid": SQL("md5(g::text)::uuid"),
}


def seconds(db: Connection, statement: Composable, *params: object) -> float:
    begun = time.perf_counter()
    db.execute(statement.as_bytes(db), params or None)
    return time.perf_counter() - begun


def size(db: Connection, table: str) -> int:
    db.execute("COMPACT DATABASE public")
    return int(db.execute("SELECT hypertable_size(%s)", [table]).fetchall()[0][0])


def types(db: Connection) -> None:
    for name, value in TYPES.items():
        db.execute(f"CREATE TABLE typed (ts timestamptz, v {name}) WITH (tsdb.hypertable)".encode())
        seconds(db, SQL("INSERT INTO typed SELECT to_timestamp(1767225600 + g), {} FROM generate_series(1, %s) g").format(value), TYPED_ROWS)
        line = f"{name}: {size(db, 'typed') / TYPED_ROWS:.2f} bytes a row"
        # Half of the rows pass, in each type.
        half = "WHERE v > 10000" if "int" in name else "WHERE v > 100"
        queries = {"all rows": "", "by day": "GROUP BY time_bucket('1 day', ts)", "filtered": half}
        for kind, rest in queries.items() if name != "uuid" else ():
            query = SQL("SELECT sum(v), avg(v), max(v) FROM typed {}").format(SQL(rest))
            line += f"; {kind} {1e3 * statistics.median(seconds(db, query) for _ in range(15)):.1f} ms"
        print(line, flush=True)
        db.execute("DROP TABLE typed")


def ingest(db: Connection) -> None:
    db.execute("CREATE TABLE devices (id int PRIMARY KEY); INSERT INTO devices SELECT generate_series(0, 99)")
    lines = [f"2026-01-01 {n // 360_000:02}:{n // 6_000 % 60:02}:{n // 100 % 60:02}Z\t{n % 100}\t{n % 977}\n" for n in range(INGESTED_ROWS)]
    rates = []
    for table, constraints in ("bare", ""), ("checked", ", PRIMARY KEY (ts, dev), CHECK (v >= 0), FOREIGN KEY (dev) REFERENCES devices"):
        db.execute(f"CREATE TABLE {table} (ts timestamptz, dev int, v float8{constraints}) WITH (tsdb.hypertable, tsdb.segmentby = 'dev')".encode())
        begun = time.perf_counter()
        for at in range(0, INGESTED_ROWS, COPIED_ROWS):
            with db.cursor().copy(SQL("COPY {} FROM STDIN").format(Identifier(table))) as copy:
                copy.write("".join(lines[at : at + COPIED_ROWS]))
        rates.append(INGESTED_ROWS / (time.perf_counter() - begun))
    print(f"COPY: {rates[0]:,.0f} rows a second; with a key, a check and a foreign key {rates[1] / rates[0]:.2f} of that", flush=True)


def large(db: Connection, rows: int) -> None:
    db.execute("CREATE TABLE events (ts timestamptz, id bigint, n integer) WITH (tsdb.hypertable)")
    scattered = SQL("INSERT INTO events SELECT to_timestamp(1767225600 + g / 10::float8), g * 2654435761 %% 4294967291, g %% 100 FROM generate_series(1, %s::bigint) g")
    print(f"INSERT … SELECT of {rows:,} rows: {seconds(db, scattered, rows):.1f} s", flush=True)

    def lookup_ms(runs: int) -> float:
        ids = (random.randint(1, rows) * 2654435761 % 4294967291 for _ in range(runs))
        return 1e3 * statistics.median(seconds(db, SQL("SELECT * FROM events WHERE id = %s"), one) for one in ids)

    before, scanned = size(db, "events"), lookup_ms(3)
    built = seconds(db, SQL("CREATE INDEX ON events (id)"))
    print(f"CREATE INDEX: {built:.1f} s, {(size(db, 'events') - before) / rows:.2f} bytes a row; a lookup {lookup_ms(51):.1f} ms, without it {scanned:.0f} ms", flush=True)
    for change in SQL("ALTER n TYPE bigint"), SQL("ADD site integer DEFAULT 7"):
        print(f"{change.as_string()}: {seconds(db, SQL('ALTER TABLE events {}').format(change)):.2f} s", flush=True)


def main() -> None:
    with node.started(sys.argv[1], "[memory]\nbytes = 536870912") as server, server.connect() as db:
        types(db)
        ingest(db)
        large(db, int(sys.argv[2]) if len(sys.argv) > 2 else 100_000_000)
        status = pathlib.Path(f"/proc/{server.process.pid}/status").read_text()
        print("most memory:", status.partition("VmHWM:")[2].split()[0], "KiB")


if __name__ == "__main__":
    main()
