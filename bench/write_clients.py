"""The ways in which drivers write rows of a time, a host and three doubles into the table `readings`."""

import dataclasses
import datetime
import functools
import itertools
import os
import pathlib
import re
import subprocess
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

import psycopg
from small_statements import pgbench

type Row = tuple[datetime.datetime, str, float, float, float]
type Sender = Callable[[psycopg.Connection[Any], list[Row], str], None]

START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
HOSTS = 100
DRIVER_BATCH_ROWS = 250
STATEMENT_ROWS = 1_000
INSERT = "INSERT INTO readings (time, host, a, b, c)"
SKIP = "ON CONFLICT (host, time) DO NOTHING"
UPSERT = "ON CONFLICT (host, time) DO UPDATE SET a = excluded.a, b = excluded.b, c = excluded.c"
ADD = "ON CONFLICT (host, time) DO UPDATE SET a = readings.a + excluded.a"
ASSIGN = "ON CONFLICT (host, time) DO UPDATE SET a = $3, b = $4, c = $5"


@dataclasses.dataclass(frozen=True)
class Written:
    sent_rows: int
    distinct_rows: int
    seconds: float


@dataclasses.dataclass(frozen=True)
class Way:
    name: str
    # Takes the URL, the seconds to write for, and the conflict clause.
    client: Callable[[str, int, str], Written]
    conflict: str = ""

    def write(self, url: str, seconds: int) -> Written:
        return self.client(url, seconds, self.conflict)


def row(number: int) -> Row:
    moment = START + datetime.timedelta(seconds=number // HOSTS)
    return moment, f"h{number % HOSTS}", number % 977 / 8, number % 101 / 4, number % 13 / 2


def step_of(batch_rows: int, conflict: str) -> int:
    """Returns the distance between the first rows of two batches. With a conflict clause, half of each is stored already."""
    return batch_rows // 2 if conflict else batch_rows


def written(batches: int, batch_rows: int, step: int, seconds: float) -> Written:
    return Written(batches * batch_rows, (batches - 1) * step + batch_rows, seconds)


def by_jdbc(url: str, seconds: int, conflict: str, *, rewrites: bool = False) -> Written:
    parts = urllib.parse.urlsplit(url)
    address = f"jdbc:postgresql://{parts.hostname}:{parts.port}{parts.path}?user={parts.username}&reWriteBatchedInserts={rewrites}"
    (driver,) = pathlib.Path(os.environ["CNOSDB_JARS"], "drivers").glob("postgresql-*.jar")
    program = pathlib.Path(__file__).with_name("JdbcBatches.java")
    step = step_of(DRIVER_BATCH_ROWS, conflict)
    arguments = [driver, program, address, f"{INSERT} VALUES (?, ?, ?, ?, ?) {conflict}", seconds, DRIVER_BATCH_ROWS, step]
    batches, took = subprocess.check_output(["java", "-cp", *map(str, arguments)], text=True).split()
    return written(int(batches), DRIVER_BATCH_ROWS, step, float(took))


def by_psycopg(send: Sender, batch_rows: int, url: str, seconds: int, conflict: str) -> Written:
    step, batches = step_of(batch_rows, conflict), 0
    with psycopg.connect(url, autocommit=True, cursor_factory=psycopg.RawCursor) as db:
        began = time.perf_counter()
        while time.perf_counter() - began < seconds:
            send(db, [row(number) for number in range(batches * step, batches * step + batch_rows)], conflict)
            batches += 1
        return written(batches, batch_rows, step, time.perf_counter() - began)


def by_pgbench(clients: int, statement_rows: int, url: str, seconds: int, conflict: str) -> Written:
    rows = ", ".join(f"(now(), 'h{number}-' || :client_id, :v, :v, :v)" for number in range(statement_rows))
    script = f"\\set v random(1, 1000000)\n{INSERT} VALUES {rows} {conflict};\n"
    report = pgbench(url, "--no-vacuum", "--file=-", "--protocol=prepared", f"--time={seconds}", f"--client={clients}", script=script)
    statements = int(re.findall(r"actually processed: (\d+)", report)[0])
    rate = float(re.findall(r"tps = ([\d.]+)", report)[0])
    return Written(statements * statement_rows, statements * statement_rows, statements / rate)


def send_many(db: psycopg.Connection[Any], rows: list[Row], conflict: str) -> None:
    with db.transaction():
        db.cursor().executemany(f"{INSERT} VALUES ($1, $2, $3, $4, $5) {conflict}", rows)


def send_literals(db: psycopg.Connection[Any], rows: list[Row], conflict: str, *, cast: str = "") -> None:
    values = ", ".join(f"('{moment}'{cast}, '{host}', {a}, {b}, {c})" for moment, host, a, b, c in rows)
    db.execute(f"{INSERT} VALUES {values} {conflict}", prepare=False)


@functools.cache
def placeholders(rows: int) -> str:
    numbers = itertools.batched(range(1, rows * 5 + 1), 5, strict=True)
    return ", ".join(f"({', '.join(f'${number}' for number in own)})" for own in numbers)


def send_parameters(db: psycopg.Connection[Any], rows: list[Row], conflict: str, *, is_named: bool = True) -> None:
    values = [value for own in rows for value in own]
    db.execute(f"{INSERT} VALUES {placeholders(len(rows))} {conflict}", values, prepare=is_named)


def send_arrays(db: psycopg.Connection[Any], rows: list[Row], conflict: str) -> None:
    arrays = "$1::timestamptz[], $2::text[], $3::float8[], $4::float8[], $5::float8[]"
    columns = [list(column) for column in zip(*rows, strict=True)]
    db.execute(f"{INSERT} SELECT * FROM unnest({arrays}) {conflict}", columns, prepare=True)


def send_copy(db: psycopg.Connection[Any], rows: list[Row], _conflict: str) -> None:
    with db.cursor().copy("COPY readings (time, host, a, b, c) FROM STDIN") as copy:
        for own in rows:
            copy.write_row(own)


def long_statements(name: str, send: Sender, conflict: str = "") -> Way:
    return Way(name, functools.partial(by_psycopg, send, STATEMENT_ROWS), conflict)


WAYS = [
    Way("JDBC batch", by_jdbc),
    Way("JDBC batch, rewritten", functools.partial(by_jdbc, rewrites=True)),
    Way("JDBC batch, upserts", by_jdbc, UPSERT),
    Way("JDBC batch, sums", by_jdbc, ADD),
    Way("JDBC batch, DO NOTHING", by_jdbc, SKIP),
    Way("executemany", functools.partial(by_psycopg, send_many, DRIVER_BATCH_ROWS)),
    Way("executemany, SET a = $3", functools.partial(by_psycopg, send_many, DRIVER_BATCH_ROWS), ASSIGN),
    long_statements("literals", send_literals),
    long_statements("literals with casts", functools.partial(send_literals, cast="::timestamptz")),
    long_statements("parameters", send_parameters),
    long_statements("parameters, unnamed", functools.partial(send_parameters, is_named=False)),
    long_statements("parameters, upserts", send_parameters, UPSERT),
    long_statements("parameters, DO NOTHING", send_parameters, SKIP),
    long_statements("unnest", send_arrays),
    long_statements("COPY", send_copy),
    Way("single rows, 1 client", functools.partial(by_pgbench, 1, 1)),
    Way("single rows, 32 clients", functools.partial(by_pgbench, 32, 1)),
    Way("ten rows, 32 clients", functools.partial(by_pgbench, 32, 10)),
]
