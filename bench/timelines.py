#!/usr/bin/env python3
"""`consumption` and the time-weighted aggregates, beside an `avg` that reads the rows and DuckDB's window functions.

    bench/timelines.py CNOSDB_BINARY [--rows 50000000]

Each machine has a reading about every ten seconds. DuckDB holds the same rows in memory, and answers are compared.
The last lines time `consumption` with `max_rate` beside the plain call, also for readings with a few zeros.
"""

import argparse
import functools
import pathlib
import sys

import duckdb
import psycopg
from shop import run
from workloads import agree, best_ms

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

MACHINES = 100
ROWS = """
    SELECT to_timestamp(1704067200 + 10 * n + n * n % 7) AS time, 'm{0}' AS machine, (n * 13 + n * {0} % 11) / 8::float8 AS kwh,
           (n * n + {0}) % 997 / 4::float8 AS kw, (n + {0}) % 500 < 300 AS is_on
    FROM generate_series(1::bigint, {1}) AS numbers (n)
"""
#: Each call, its column, and the same of DuckDB's parts of steps.
CALLS = [
    ("consumption(time, kwh)", "kwh", "sum(CASE WHEN next < kwh THEN next ELSE next - kwh END * seconds / (ended - began))"),
    ("time_avg(time, kw)", "kw", "sum(kw * seconds) / sum(seconds)"),
    ("time_integral(time, kw, '1 hour')", "kw", "sum(kw * seconds) / 3600"),
    ("extract(epoch FROM time_in(time, is_on))", "is_on", "sum(is_on::int * seconds)"),
]
OURS = "SELECT machine, time_bucket('{1} seconds', time) AS start, {0} AS value FROM readings {2} GROUP BY 1, 2"
# A step crosses one edge at most, which spares DuckDB a series of windows for each.
THEIRS = """
    WITH steps AS (
        SELECT machine, {0}, lead({0}) OVER w AS next, epoch(time) AS began, epoch(lead(time) OVER w) AS ended,
               (floor(began / {2}) + 1) * {2} AS edge
        FROM readings WINDOW w AS (PARTITION BY machine ORDER BY time)
    ), parts AS (
        SELECT *, edge - {2} AS start, least(ended, edge) - began AS seconds FROM steps WHERE ended IS NOT NULL
        UNION ALL SELECT *, edge, ended - edge FROM steps WHERE ended > edge
    )
    SELECT machine, start, {1} AS value FROM parts GROUP BY 1, 2
"""
DIGEST = "SELECT machine, sum(value * value) FROM ({}) AS windows GROUP BY 1 ORDER BY 1"
#: The counters gain about 585 in an hour.
LIMITED = "consumption(time, kwh, max_rate => 1000)"
#: One reading in 10,000 is 0, and none of these is the first or the last.
SPOILED = "CASE WHEN n % 10000 = 5000 AND n < {1} THEN 0 ELSE (n * 13 + n * {0} % 11) / 8::float8 END"


def time_max_rate(db: psycopg.Connection, rows: int) -> None:
    run(db, "CREATE TABLE spoiled (kwh double, TAGS(machine))")
    for machine in range(MACHINES):
        values = f"to_timestamp(1704067200 + 10 * n + n * n % 7), 'm{machine}', {SPOILED.format(machine, rows // MACHINES)}"
        run(db, f"INSERT INTO spoiled (time, machine, kwh) SELECT {values} FROM generate_series(1::bigint, {rows // MACHINES}) AS numbers (n)")
    ask, totals = functools.partial(run, db), "SELECT machine, {} FROM {} GROUP BY 1 ORDER BY 1"
    truth = ask(totals.format("consumption(time, kwh)", "readings")).fetchall()
    print(f"{'ms, consumption':44}{'plain':>8}{'max_rate':>10}{'ratio':>7}")
    for table in "readings", "spoiled":
        assert agree(ask(totals.format(LIMITED, table)).fetchall(), truth), f"another total of {table}"
        for name, width in ("days", 86_400), ("hours", 3_600):
            calls = "consumption(time, kwh)", LIMITED
            queries = [DIGEST.format(OURS.format(call, width, "").replace("FROM readings", f"FROM {table}")) for call in calls]
            plain_ms, limited_ms = (best_ms(ask, query) for query in queries)
            print(f"{f'{table}, by machine and {name}':44}{plain_ms:8.0f}{limited_ms:10.0f}{limited_ms / plain_ms:7.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--rows", type=int, default=50_000_000)
    wanted, answers = parser.parse_args(), []
    with servers.cnosdb(wanted.binary) as url, psycopg.connect(url, autocommit=True) as db:
        run(db, "CREATE TABLE readings (kwh double, kw double, is_on boolean, TAGS(machine))")
        duckdb.sql(f"CREATE TABLE readings AS {ROWS.format(0, 0)}")
        for machine in range(MACHINES):
            insert = f"INSERT INTO readings (time, machine, kwh, kw, is_on) {ROWS.format(machine, wanted.rows // MACHINES)}"
            run(db, insert)
            duckdb.sql(insert)
        ask = functools.partial(run, db)
        for name, width in ("days", 86_400), ("hours", 3_600):
            print(f"{'ms, by machine and ' + name:44}{'CnosDB':>8}{'avg':>8}{'DuckDB':>8}{'one day':>9}")
            for call, column, of_parts in CALLS:
                query = DIGEST.format(OURS.format(call, width, ""))
                # Neither statistics nor window states answer the average of an expression.
                plain = DIGEST.format(OURS.format(f"avg(-{column}{'::int' * (column == 'is_on')})", width, ""))
                day = DIGEST.format(OURS.format(call, width, "WHERE time >= '2024-02-20' AND time < '2024-02-21'"))
                theirs = DIGEST.format(THEIRS.format(column, of_parts, width))
                theirs_ms = best_ms(lambda text: answers.append(duckdb.sql(text).fetchall()), theirs)
                assert agree(ask(query).fetchall(), answers[-1]), f"another answer: {query}"
                print(f"{call:44}{best_ms(ask, query):8.0f}{best_ms(ask, plain):8.0f}{theirs_ms:8.0f}{best_ms(ask, day):9.0f}", flush=True)
        time_max_rate(db, wanted.rows)


if __name__ == "__main__":
    main()
