#!/usr/bin/env python3
"""Statements that need few rows, on tables of one size and of ten times that size. Their time should not grow.

    bench/access_growth.py CNOSDB_BINARY [--rows 100000] [--nodes 1]

The two sizes are asked in turn, and each time is the best of its runs. Each statement must meet the expected number of rows.
"""

import argparse
import os
import pathlib
import sys

from shop import Connection, run, seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
from clusters import Cluster

RUNS = 15
DEVICES = 200
ROWS_OF_INSERT = 100_000
START = "timestamptz '2024-01-01'"
# The definition of each table, and its row with the number i. The newest 1,000 jobs wait.
TABLES = {
    "m": (
        "(time timestamptz NOT NULL, device int, v float8) WITH (tsdb.hypertable, tsdb.segmentby = 'device')",
        f"{START} + i / {DEVICES} * interval '10 minutes', i % {DEVICES}, i % 977",
    ),
    "e": (
        "(id bigint PRIMARY KEY, device int, at bigint, v float8); CREATE INDEX ON {e} (at); CREATE INDEX ON {e} (device, at)",
        f"i, i % {DEVICES}, i, i % 977",
    ),
    "jobs": (
        """(id bigint PRIMARY KEY, owner int, name text, state text);
        CREATE INDEX ON {jobs} (owner, id); CREATE INDEX ON {jobs} (lower(name)); CREATE INDEX ON {jobs} (id) WHERE state = 'new'""",
        "i, i % 100, 'Job' || i, CASE WHEN i < {rows} - 1000 THEN 'done' ELSE 'new' END",
    ),
}
# Each statement, and how many rows it returns or changes.
STATEMENTS = {
    "min and max": ("SELECT min(at), max(id) FROM {e}", 1),
    "newest rows of a join": ("SELECT name, at, v FROM {e} JOIN devices d ON d.id = device ORDER BY at DESC LIMIT 10", 10),
    "a wide range with LIMIT": ("SELECT * FROM {e} WHERE at < {rows} / 4 LIMIT 100", 100),
    "NOT EXISTS": ("SELECT id FROM devices d WHERE NOT EXISTS (SELECT 1 FROM {e} WHERE device = d.id)", 1),
    "series: min and max": ("SELECT min(time), max(time) FROM {m}", 1),
    "series: newest of a join": ("SELECT name, time, v FROM {m} JOIN devices d ON d.id = device ORDER BY time DESC LIMIT 10", 10),
    "series: range with LIMIT": ("SELECT * FROM {m} WHERE time < {last_day} LIMIT 100", 100),
    "series: NOT EXISTS": ("SELECT id FROM devices d WHERE NOT EXISTS (SELECT 1 FROM {m} WHERE device = d.id)", 1),
    "OR of two series": ("SELECT * FROM {m} WHERE device = 1 AND time < '2024-01-02' OR device = 2 AND time >= {last_day}", 288),
    "series and days of VALUES": ("SELECT v FROM {m} JOIN (VALUES (7, date '2024-01-01')) k (id, day) ON device = id AND time::date = day", 144),
    "UPDATE FROM VALUES": ("UPDATE {jobs} j SET owner = k.owner FROM (VALUES (9000, 1), (9001, 2)) k (id, owner) WHERE j.id = k.id", 2),
    "a page by keys": ("SELECT * FROM {jobs} WHERE (owner, id) > (50, 5000) ORDER BY owner, id LIMIT 20", 20),
    "lower(name)": ("SELECT id FROM {jobs} WHERE lower(name) = 'job7000'", 1),
    "SKIP LOCKED": ("UPDATE {jobs} SET state = 'done' WHERE id = (SELECT id FROM {jobs} WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)", 1),
    "DELETE of the oldest": ("DELETE FROM {jobs} WHERE id IN (SELECT id FROM {jobs} ORDER BY id LIMIT 100)", 100),
}


def load(db: Connection, rows: int) -> dict[str, object]:
    """Makes the tables of one size. Returns what stands for each name in braces."""
    last_day = f"{START} + interval '{(rows // DEVICES - 144) * 10} minutes'"
    names: dict[str, object] = {"rows": rows, "last_day": last_day, **{table: f"{table}_{rows}" for table in TABLES}}
    for table, (definition, row) in TABLES.items():
        run(db, f"CREATE TABLE {names[table]} {definition}".format_map(names))
        for first in range(0, rows, ROWS_OF_INSERT):
            numbers = f"generate_series({first}, {min(first + ROWS_OF_INSERT, rows) - 1}) g (i)"
            run(db, f"INSERT INTO {names[table]} SELECT {row} FROM {numbers}".format_map(names))
    return names


def ask(db: Connection, statement: str, count: int) -> None:
    found = run(db, statement).rowcount
    assert found == count, f"{found} rows instead of {count}: {statement}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--rows", type=int, default=100_000, help="the smaller size: a multiple of 200, and at least 30,000")
    parser.add_argument("--nodes", type=int, default=1)
    options = parser.parse_args()
    with Cluster(options.binary) as cluster:
        nodes = [cluster.add() for _ in range(options.nodes)]
        db = nodes[-1].connect()
        run(db, "SET TIME ZONE 'UTC'")
        run(db, "CREATE TABLE devices (id int PRIMARY KEY, name text)")
        run(db, f"INSERT INTO devices SELECT i, 'd' || i FROM generate_series(0, {DEVICES}) g (i)")
        sizes = [load(db, rows) for rows in (options.rows, 10 * options.rows)]
        print(f"{'ms':28}{options.rows:10,}{10 * options.rows:10,}{'ratio':>7}")
        for name, (statement, count) in STATEMENTS.items():
            runs = [[seconds(ask, db, statement.format_map(names), count) for names in sizes] for _ in range(RUNS)]
            small, large = (1e3 * min(times) for times in zip(*runs, strict=True))
            print(f"{name:28}{small:10.1f}{large:10.1f}{large / small:7.2f}", flush=True)


if __name__ == "__main__":
    main()
