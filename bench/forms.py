#!/usr/bin/env python3
"""Equivalent forms: each question over the same rows in each definition of their table and each spelling.

    bench/forms.py CNOSDB_BINARY [ROWS] [DEVICES]

It prints the best of five runs in milliseconds. A `!` marks a form that takes more than twice the time of the fastest,
and more than 6 ms. All forms of a question must have the same answer. The forms `pg` are in PostgreSQL mode.
"""

import dataclasses
import decimal
import pathlib
import sys

import psycopg
from shop import Connection, run, seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

RUNS = 5
ROWS_OF_INSERT = 500_000
HYPERTABLE = "WITH (tsdb.hypertable, tsdb.partition_column = 'time'"
KEYED = f"(time {{time}} NOT NULL, k {{key}}, v {{value}}, PRIMARY KEY (k, time)) {HYPERTABLE})"
SEGMENTED = f"(time {{time}} NOT NULL, k {{key}}, v {{value}}) {HYPERTABLE}, tsdb.segmentby = 'k')"
INDEXED = f"(time {{time}} NOT NULL, k {{key}}, v {{value}}) {HYPERTABLE}); CREATE INDEX ON t (k, time DESC)"
# The key of the device with the number n.
KEYS = {"text": "'d' || n", "int": "n", "bigint": "n * 1000003", "uuid": "md5(n::text)::uuid", "label": "('d' || n)::label"}


@dataclasses.dataclass
class Form:
    definition: str
    key: str
    value: str = "float8"
    time: str = "timestamptz"
    is_postgres_mode: bool = False


FORMS = {
    "TAGS": Form("(v DOUBLE, TAGS(k))", "text"),
    "key int": Form(KEYED, "int"),
    "key uuid": Form(KEYED, "uuid"),
    "text": Form(SEGMENTED, "text"),
    "bigint": Form(SEGMENTED, "bigint"),
    "enum": Form(SEGMENTED, "label"),
    "no zone": Form(SEGMENTED, "int", time="timestamp"),
    "real": Form(SEGMENTED, "int", "real"),
    "num(8,2)": Form(SEGMENTED, "int", "numeric(8, 2)"),
    "numeric": Form(SEGMENTED, "text", "numeric"),
    "index": Form(INDEXED, "int"),
    "pg index": Form(INDEXED, "int", is_postgres_mode=True),
    "pg text": Form(INDEXED, "text", is_postgres_mode=True),
}
NEWEST = "SELECT v FROM t WHERE t.k = d.k ORDER BY time DESC LIMIT 1"
# Each spelling has its answer in its last column.
QUESTIONS = {
    "newest": {
        "DISTINCT ON": "SELECT DISTINCT ON (k) k, v FROM t ORDER BY k, time DESC",
        "LATERAL": f"SELECT d.k, r.v FROM devices d, LATERAL ({NEWEST}) r",
        "subquery": f"SELECT k, ({NEWEST}) FROM devices d",
        "row_number": "SELECT k, v FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY time DESC) AS n FROM t) r WHERE n = 1",
        "join with max": "SELECT k, v FROM t JOIN (SELECT k, max(time) AS time FROM t GROUP BY k) m USING (k, time)",
        "last": "SELECT k, last(v, time) FROM t GROUP BY k",
    },
    "devices": {
        "DISTINCT": "SELECT count(*) FROM (SELECT DISTINCT k FROM t) d",
        "count": "SELECT count(DISTINCT k) FROM t",
    },
    "daily mean": {
        "time_bucket": "SELECT time_bucket('1 day', time), avg(v) FROM t GROUP BY 1",
        "date_trunc": "SELECT date_trunc('day', time), avg(v) FROM t GROUP BY 1",
        "cast": "SELECT time::date, avg(v) FROM t GROUP BY 1",
    },
    "one day": {
        "range": "SELECT max(v) FROM t WHERE time >= '2024-01-02' AND time < '2024-01-03'",
        "cast": "SELECT max(v) FROM t WHERE time::date = '2024-01-02'",
        "date_trunc": "SELECT max(v) FROM t WHERE date_trunc('day', time) = '2024-01-02'",
    },
    "one device": {
        "join": "SELECT avg(v) FROM t JOIN devices USING (k) WHERE n = 7",
        "IN": "SELECT avg(v) FROM t WHERE k IN (SELECT k FROM devices WHERE n = 7)",
        "subquery": "SELECT avg(v) FROM t WHERE k = (SELECT k FROM devices WHERE n = 7)",
    },
    "largest step": {"lag": "SELECT max(step) FROM (SELECT v - lag(v) OVER (PARTITION BY k ORDER BY time) AS step FROM t) s"},
}


def connect(url: str, form: Form) -> Connection:
    db = psycopg.connect(url, autocommit=True)
    if not form.is_postgres_mode:
        return db
    with db:
        run(db, "CREATE TENANT forms WITH mode = 'postgresql'")
    return psycopg.connect(url, dbname="forms", autocommit=True)


def load(db: Connection, form: Form, rows: int, devices: int) -> None:
    labels = ", ".join(f"'d{n}'" for n in range(devices))
    run(db, f"CREATE TYPE label AS ENUM ({labels}); CREATE TABLE devices (k {form.key} PRIMARY KEY, n int)")
    run(db, f"INSERT INTO devices SELECT {KEYS[form.key]}, n FROM generate_series(0, {devices - 1}) AS g(n)")
    run(db, "CREATE TABLE t " + form.definition.format(**vars(form)))
    values = f"{form.time} '2024-01-01' + i / {devices} * interval '5 minutes', k, (i::bigint * 7919 % 4001)::float8 / 4"
    for first in range(0, rows, ROWS_OF_INSERT):
        numbers = f"generate_series({first}, {min(first + ROWS_OF_INSERT, rows) - 1}) AS g(i)"
        run(db, f"INSERT INTO t (time, k, v) SELECT {values} FROM {numbers} JOIN devices ON n = i % {devices}")


def measure(db: Connection, query: str, answers: list[list[float | decimal.Decimal]]) -> float:
    answers.append(sorted(row[-1] for row in run(db, query)))
    assert all(abs(float(a) - float(b)) < 1e-4 for a, b in zip(answers[0], answers[-1], strict=True)), f"another answer: {query}"
    first = seconds(run, db, query)
    return 1e3 * (first if first > 0.2 else min(seconds(run, db, query) for _ in range(RUNS)))


def main() -> None:
    binary, *numbers = sys.argv[1:]
    rows, devices = map(int, [*numbers, *["2000000", "500"][len(numbers) :]])
    times: dict[str, dict[str, list[float]]] = {name: {one: [] for one in spellings} for name, spellings in QUESTIONS.items()}
    answers: dict[str, list[list[float | decimal.Decimal]]] = {name: [] for name in QUESTIONS}
    for form in FORMS.values():
        with servers.cnosdb(binary) as url, connect(url, form) as db:
            load(db, form, rows, devices)
            for name, spellings in QUESTIONS.items():
                for spelling, query in spellings.items():
                    times[name][spelling].append(measure(db, query, answers[name]))
    print(" " * 26 + "".join(f"{name:>8} " for name in FORMS))
    slow = []
    for name, spelled in times.items():
        bound = max(6, 2 * min(map(min, spelled.values())))
        for spelling, row in spelled.items():
            slow += [one > bound for one in row]
            print(f"{name}, {spelling}".ljust(26) + "".join(f"{one:8.1f}{'!' if one > bound else ' '}" for one in row))
    print(f"{sum(slow)} of {len(slow)} forms are slow")


if __name__ == "__main__":
    main()
