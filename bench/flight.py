#!/usr/bin/env python3
"""Flight SQL by ADBC: server CPU beside ADBC's PostgreSQL driver, and a data frame beside DuckDB.

    bench/flight.py CNOSDB_BINARY [SCALE]

At scale 1 it loads and reads 500,000 rows of ten doubles, and reads 86,400 rows of 100 doubles. It prints medians.
It needs adbc-driver-flightsql, adbc-driver-postgresql, duckdb and pandas.
"""

import pathlib
import statistics
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import adbc_driver_flightsql.dbapi
import adbc_driver_postgresql.dbapi
import duckdb
import numpy
import pyarrow

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
from node import started

ROUNDS = 7


def readings(rows: int, fields: int, hosts: int) -> Any:
    """Returns random walks with two decimals, a row a second for each host."""
    random, numbers = numpy.random.default_rng(1), numpy.arange(rows)
    columns = {"time": pyarrow.array((1_767_225_600 + numbers // hosts) * 10**6, pyarrow.timestamp("us", "UTC"))}
    if hosts > 1:
        columns["host"] = pyarrow.array([f"host_{number % hosts}" for number in range(rows)])
    return pyarrow.table(columns | {f"v{at}": random.normal(size=rows).cumsum().round(2) for at in range(fields)})


def spent(clock: Callable[[], float], work: Callable[[], object]) -> float:
    begun = clock()
    work()
    return clock() - begun


def read(cursor: Any, table: str, rows: int) -> Any:
    found = cursor.execute(f"SELECT * FROM {table}").fetch_arrow_table()
    assert found.num_rows == rows
    return found


def server_cpu(node: Any, flight: Any, wire: Any, rows: int) -> None:
    table, db = readings(rows, 10, 100), node.connect()
    fields = ", ".join(f"{name} DOUBLE" for name in table.column_names[2:])
    seconds: dict[str, tuple[list[float], list[float]]] = {"in": ([], []), "out": ([], [])}
    for turn in range(2 * ROUNDS):
        cursor, database = [flight, wire][turn % 2], f"d{turn}"
        db.execute(f"CREATE DATABASE {database}; CREATE TABLE {database}.cpu ({fields}, TAGS(host))")
        load = partial(cursor.adbc_ingest, "cpu", table.to_reader(65_536), "append", db_schema_name=database)
        seconds["in"][turn % 2].append(spent(node.cpu_seconds, load))
        seconds["out"][turn % 2].append(spent(node.cpu_seconds, partial(read, cursor, f"{database}.cpu", rows)))
    for direction, goal in ("in", 0.7), ("out", 0.3):
        own, other = map(statistics.median, seconds[direction])
        print(f"{rows:,} rows {direction}: Flight {own:.3f} CPU-s, PostgreSQL wire {other:.3f}; ratio {own / other:.2f} (goal {goal})")


def data_frame(node: Any, flight: Any, rows: int) -> None:
    table = readings(rows, 100, 1)
    flight.adbc_ingest("wide", table.to_reader(8_192), db_schema_name="public")
    duck = duckdb.connect(node.folder / "duckdb", config={"autoinstall_known_extensions": False})
    duck.from_arrow(table).create("wide")
    duck.execute("CHECKPOINT")
    assert read(flight, "wide", rows).sort_by("time").cast(table.schema).equals(table)
    ways = {
        "DuckDB to Arrow": lambda: duck.execute("SELECT * FROM wide").to_arrow_table(),
        "ADBC to Arrow": lambda: read(flight, "wide", rows),
        "ADBC to pandas (goal 2)": lambda: flight.execute("SELECT * FROM wide").fetch_df(),
    }
    medians = []
    for name, way in ways.items():
        before = node.cpu_seconds()
        medians.append(statistics.median(spent(time.perf_counter, way) for _ in range(3 * ROUNDS)))
        cpu = (node.cpu_seconds() - before) / (3 * ROUNDS)
        print(f"{rows:,} rows of 100 doubles, {name}: {medians[-1]:.3f} s, ratio {medians[-1] / medians[0]:.2f}; server {cpu:.3f} CPU-s")


def main(binary: str, scale: str = "1") -> None:
    with (
        started(binary) as node,
        adbc_driver_flightsql.dbapi.connect(node.http.replace("http", "grpc"), autocommit=True) as by_flight,
        adbc_driver_postgresql.dbapi.connect(node.url, autocommit=True) as by_wire,
        by_flight.cursor() as flight,
        by_wire.cursor() as wire,
    ):
        server_cpu(node, flight, wire, int(500_000 * float(scale)))
        data_frame(node, flight, int(86_400 * float(scale)))


if __name__ == "__main__":
    main(*sys.argv[1:])
