#!/usr/bin/env python3
"""How the queries of shop.py slow down with ten times the events.

    bench/shop_growth.py CNOSDB_BINARY RTABENCH_FOLDER [EVENTS]

Two servers are started here, with EVENTS and with ten times as many. They answer each query in turn.
"""

import pathlib
import sys

import psycopg
from shop import TABLES, Connection, Shop, copies, copy, create_ours, run, seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

RUNS = 9


def load(db: Connection, folder: pathlib.Path, events: int) -> None:
    shop = Shop(events, 1)
    create_ours(db, folder)
    for table in TABLES:
        for lines in copies(getattr(shop, table)()):
            copy(db, table, lines)


def compare(small: Connection, large: Connection, folder: pathlib.Path) -> None:
    for file in sorted(folder.glob("timescaledb/queries/0*.sql")):
        turns = [[seconds(run, db, file.read_text()) for db in (small, large)] for _ in range(RUNS)]
        few, many = (1e3 * min(times) for times in zip(*turns, strict=True))
        print(f"{file.stem:56} {few:9.1f} ms {many:9.1f} ms {many / few:6.1f}", flush=True)


def main() -> None:
    binary, folder, events = [*sys.argv[1:], "1000000"][:3]
    with (
        servers.cnosdb(binary) as small_url,
        servers.cnosdb(binary) as large_url,
        psycopg.connect(small_url, autocommit=True) as small,
        psycopg.connect(large_url, autocommit=True) as large,
    ):
        load(small, pathlib.Path(folder), int(events))
        load(large, pathlib.Path(folder), 10 * int(events))
        compare(small, large, pathlib.Path(folder))


if __name__ == "__main__":
    main()
