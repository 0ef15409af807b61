#!/usr/bin/env python3
"""The schema and the queries of RTABench on generated rows, beside PostgreSQL and DuckDB.

    bench/shop.py CNOSDB_BINARY RTABENCH_FOLDER [EVENTS] [SEED]

The folder is a checkout of https://github.com/timescale/rtabench. CnosDB gets the statements for TimescaleDB as they
are written there. PostgreSQL gets its indexes, and a `time_bucket` in SQL. Both servers are started here.
All answers are compared with PostgreSQL's. The ratios are to PostgreSQL's time, and to that of the faster peer.
"""

import datetime
import decimal
import json
import pathlib
import random
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import duckdb
import psycopg

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

type Connection = psycopg.Connection[tuple[Any, ...]]
Row = tuple[object, ...]

START = datetime.datetime(2024, 1, 1, tzinfo=datetime.UTC)
YEAR = datetime.timedelta(days=366)
EVENTS_OF_ORDER = 16
ROWS_OF_COPY = 200_000
RUNS = 5
TABLES = ["customers", "products", "orders", "order_items", "order_events"]
CITIES = ["Berlin", "Hamburg", "Munich", "London", "Paris", "Rome", "Zürich", "Oslo"]
COUNTRIES = ["Switzerland", "Germany", "France", "Italy", "Norway"]
CATEGORIES = ["Electronics", "Books", "Garden", "Toys", "Food", "Tools"]
STEPS = ["Created", "Shipped", "Departed", "Arrived", "Delivered"]
STATES = ["Delayed", "Priority", "Fragile", "Insured"]
PEOPLE = [f"{first} {last}" for first in ("Aaron", "Bea", "Cleo", "Dev", "Eli") for last in ("Ng", "Roy", "Sato", "Tran")]
TIME_BUCKET = """CREATE FUNCTION time_bucket(width interval, t timestamptz, zone text DEFAULT 'UTC') RETURNS timestamptz
    IMMUTABLE PARALLEL SAFE LANGUAGE sql RETURN CASE
    WHEN width = '1 month' THEN date_trunc('month', t, zone)
    WHEN width = '6 month' THEN date_trunc('year', t, zone) + floor((extract(month FROM t AT TIME ZONE zone) - 1) / 6) * width
    ELSE date_bin(width, t, '2000-01-03Z') END"""


class Shop:
    """Makes the rows of each table, in the order of its columns."""

    def __init__(self, events: int, seed: int) -> None:
        self.random = random.Random(seed)
        self.order_count = events // EVENTS_OF_ORDER
        self.customer_count = max(self.order_count // 100, 200)
        self.product_count = max(self.order_count // 500, 50)

    def ordered_at(self, order: int) -> datetime.datetime:
        return START + YEAR * (order - 1) / self.order_count

    def customers(self) -> Iterator[Row]:
        for n in range(1, self.customer_count + 1):
            born = datetime.date(1940, 1, 1) + datetime.timedelta(days=self.random.randrange(68 * 365))
            place = self.random.choice(CITIES), f"{n:05}", f"state {n % 7}", self.random.choice(COUNTRIES)
            yield n, f"customer {n:06}", born, f"c{n}@example.com", f"{n} Main Street", *place

    def products(self) -> Iterator[Row]:
        for n in range(1, self.product_count + 1):
            price, stock = f"{self.random.randrange(50, 99_999) / 100:.2f}", self.random.randrange(300)
            yield n, f"product {n:06}", f"all about {n}", self.random.choice(CATEGORIES), price, stock

    def orders(self) -> Iterator[Row]:
        for n in range(1, self.order_count + 1):
            yield n, self.random.randint(1, self.customer_count), self.ordered_at(n)

    def order_items(self) -> Iterator[Row]:
        for n in range(1, self.order_count + 1):
            for product in self.random.sample(range(1, self.product_count + 1), self.random.randint(1, 3)):
                yield n, product, self.random.randint(1, 9)

    def order_events(self) -> Iterator[Row]:
        for n in range(1, self.order_count + 1):
            at, steps = self.ordered_at(n), STEPS[: self.random.choice([1, 4, 5, 5, 5])]
            for counter in range(EVENTS_OF_ORDER):
                at += datetime.timedelta(microseconds=self.random.randrange(1, 20_000_000_000))
                payload = {"terminal": self.random.choice(CITIES), "status": self.random.sample(STATES, self.random.randrange(3))}
                # As in real events, no two documents are equal.
                payload["tracking"] = f"{self.random.getrandbits(48):012x}"
                backup = self.random.choice([r"\N", r"\N", "", self.random.choice(PEOPLE)])
                step, satisfaction = steps[counter * len(steps) // EVENTS_OF_ORDER], self.random.randrange(51) / 10
                yield n, counter, at, step, satisfaction, self.random.choice(PEOPLE), backup, json.dumps(payload, ensure_ascii=False)


def copies(rows: Iterator[Row]) -> Iterator[bytes]:
    lines: list[str] = []
    for row in rows:
        lines.append("\t".join(map(str, row)) + "\n")
        if len(lines) == ROWS_OF_COPY:
            yield "".join(lines).encode()
            lines.clear()
    yield "".join(lines).encode()


def seconds(work: Callable[..., object], *arguments: object) -> float:
    begun = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - begun


def run(db: Connection, text: str) -> psycopg.Cursor[tuple[Any, ...]]:
    return db.execute(text.encode(), prepare=False)


def copy(db: Connection, table: str, lines: bytes) -> None:
    with db.cursor().copy(psycopg.sql.SQL("COPY {} FROM STDIN").format(psycopg.sql.Identifier(table))) as rows:
        rows.write(lines)


def copy_to_duckdb(table: str, lines: bytes) -> None:
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(lines)
        duckdb.execute(rf"COPY {table} FROM ? (delimiter '\t', nullstr '\N', quote '', escape '', header false, auto_detect false)", [file.name])


def duckdb_seconds(file: pathlib.Path) -> float:
    """Returns the best time of DuckDB's spelling of a query, or infinity if there is none."""
    queries = [one.read_text() for one in file.parents[2].glob(f"duckdb/queries/{file.name[:4]}*")]
    return min((seconds(lambda text: duckdb.execute(text).fetchall(), query) for query in queries * RUNS), default=float("inf"))


def statements(script: pathlib.Path, pattern: str) -> list[str]:
    """Returns the statements that a shell script passes to psql, and that match a pattern."""
    return [one for one in re.findall(r'-c "([^"]+)"', script.read_text()) if re.search(pattern, one)]


def create_ours(ours: Connection, folder: pathlib.Path) -> None:
    run(ours, (folder / "timescaledb/create.sql").read_text())
    for statement in statements(folder / "timescaledb/benchmark.sh", "EXTENSION|hypertable\\(|chunk_skipping\\(|compress"):
        run(ours, statement)


def load(ours: Connection, judge: Connection, folder: pathlib.Path, shop: Shop) -> None:
    create_ours(ours, folder)
    run(judge, (folder / "timescaledb/create.sql").read_text())
    run(judge, TIME_BUCKET)
    duckdb.execute((folder / "duckdb/create.sql").read_text())
    own = other = 0.0
    for table in TABLES:
        for lines in copies(getattr(shop, table)()):
            own += seconds(copy, ours, table, lines)
            other += seconds(copy, judge, table, lines)
            copy_to_duckdb(table, lines)
    other += sum(seconds(run, judge, one) for one in [*statements(folder / "postgres/benchmark.sh", "CREATE INDEX"), "VACUUM ANALYZE"])
    print(f"{'load':56} {own:9.1f} s  {other:9.1f} s  {own / other:6.2f}")


def comparable(value: object) -> object:
    """Leaves out the last digits of what may have been rounded."""
    is_rounded = isinstance(value, float) or (isinstance(value, decimal.Decimal) and len(f"{value:f}".partition(".")[2]) > 2)
    return f"{float(str(value)):.6g}" if is_rounded else value


def answer(db: Connection, query: str) -> tuple[list[str], list[Row]]:
    cursor = run(db, query)
    return [column.name for column in cursor.description or []], [tuple(map(comparable, row)) for row in cursor]


def agree(ours: Connection, judge: Connection, query: str) -> bool:
    """Where rows that tie come in another order, or others of them pass the limit, all rows are compared."""
    if answer(ours, query) == answer(judge, query):
        return True
    whole = re.sub(r"(?i)\blimit \d+", "", query)
    (own_names, own), (names, other) = answer(ours, whole), answer(judge, whole)
    ranked = [[row[-1] for row in answer(db, query)[1]] for db in (ours, judge)]
    return own_names == names and len(own) == len(other) and set(own) == set(other) and (whole == query or ranked[0] == ranked[1])


def compare(ours: Connection, judge: Connection, files: list[pathlib.Path]) -> int:
    """Prints the times of queries. Returns how many answers differ."""
    ratios, wrong = [], 0
    for file in files:
        query = file.read_text()
        is_equal = agree(ours, judge, query)
        wrong += not is_equal
        own, other = (1e3 * min(seconds(run, db, query) for _ in range(RUNS)) for db in (ours, judge))
        third = 1e3 * duckdb_seconds(file)
        ratios.append((own / other, own / min(other, third)))
        times = f"{own:9.1f} ms {other:9.1f} ms {third:9.1f} ms {ratios[-1][0]:6.2f} {ratios[-1][1]:6.2f}"
        print(f"{file.stem:56} {times}{'' if is_equal else '  DIFFERENT'}", flush=True)
    print(f"geometric means of {len(ratios)} queries:", *(f"{statistics.geometric_mean(one):.2f}" for one in zip(*ratios, strict=True)))
    return wrong


def create_aggregates(ours: Connection, judge: Connection, folder: pathlib.Path) -> None:
    script = re.sub(r"--.*", "", (folder / "timescaledb/caggs.sql").read_text())
    for statement in filter(str.strip, script.split(";")):
        run(ours, statement)
        if "CREATE MATERIALIZED" in statement:
            run(judge, re.sub(r"WITH \(timescaledb.continuous\)|WITH NO DATA", "", statement))


def main() -> int:
    binary, folder, *numbers = sys.argv[1:]
    events, seed = map(int, [*numbers, *["10000000", "1"][len(numbers) :]])
    queries = sorted(pathlib.Path(folder).glob("timescaledb/queries/*.sql"))
    with (
        servers.cnosdb(binary) as own_url,
        servers.postgres(fsync="on") as judge_url,
        psycopg.connect(own_url, autocommit=True) as ours,
        psycopg.connect(judge_url, autocommit=True) as judge,
    ):
        run(judge, "SET TIME ZONE 'UTC'; SET work_mem = '50MB'")
        print(f"{events:,} events{'CnosDB':>51}{'PostgreSQL':>13}{'DuckDB':>13}")
        load(ours, judge, pathlib.Path(folder), Shop(events, seed))
        wrong = compare(ours, judge, [file for file in queries if file.name.startswith("0")])
        create_aggregates(ours, judge, pathlib.Path(folder))
        return wrong + compare(ours, judge, [file for file in queries if file.name.startswith("1")])


if __name__ == "__main__":
    sys.exit(main())
