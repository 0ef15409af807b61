"""In PostgreSQL mode, random calls of time_bucket, gap filling, first, last and histogram have TimescaleDB's answers.

    random_buckets.py CNOSDB_BINARY [--nodes=3] [--judge URL [--count N] [--first SEED] [--record]]

Without a judge it asks the queries of tests/data/buckets.jsonl.xz, which has the types and rows that TimescaleDB 2.28.3
gave. The judge is a database of a TimescaleDB in which the schema `buckets` may be replaced. Views follow at the end.
"""

import argparse
import collections
import contextlib
import datetime as dt
import json
import lzma
import os
import pathlib
import random
import sys

import psycopg
from clusters import Cluster

RECORD = pathlib.Path(__file__).parent.parent / "data/buckets.jsonl.xz"
#: Changes of the clocks in the zones below, the end of a month and of a year, and the usual origin.
MOMENTS = [
    *("2025-03-30T01:00", "2025-10-26T01:00", "2025-03-09T07:00", "2025-11-02T06:00", "2025-04-05T15:00"),
    *("2025-10-04T15:30", "2024-02-29T23:00", "2025-01-01T00:00", "2000-01-02T00:00"),
]
ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu"]
SHORT = ["1 minute", "7 minutes", "15 minutes", "40 minutes", "1 hour", "90 minutes", "2 hours", "5 hours", "24 hours"]
DAYS = ["1 day", "2 days", "1 week", "10 days"]
MONTHS = ["1 month", "2 months", "3 months", "1 year"]
OFFSETS = ["15 minutes", "-20 minutes", "6 hours", "-30 hours", "1 day", "-3 days", "14 days", "1 month", "3 months 2 days"]
#: The hypertables by the type of their time. Each has an ordinary copy, whose name begins with `loose_`.
TYPES = {"zoned": "timestamptz", "wall": "timestamp", "days": "date", "whole": "integer", "big": "bigint"}
VIEWED = [
    *("'40 minutes', at, 'Europe/Berlin'", "'1 hour', at, 'America/New_York', NULL, '15 minutes'"),
    *("'1 week', at, 'Europe/Berlin', NULL, '-1 day'", "'1 month', at, INTERVAL '-3 days'", "'1 year', at, 'Europe/Berlin', NULL, '3 months'"),
]
AGGREGATES = ["avg(v)", "max(v)", "min(r)", "max(n)", "sum(n)", "min(s)", "count(v)", "last(v, at)"]
#: What the random queries do not reach: rows before the range, far dates, and other orders.
RARE = [
    "SELECT time_bucket_gapfill(1, t, 3, 8), locf(min(v), (SELECT 99)), interpolate(min(v), (SELECT (2, 20))) "
    f"FROM (VALUES (1, {early}), (5, {late})) z(t, v) GROUP BY 1 ORDER BY 1"
    for early, late in (("NULL", 50), (10, 50), (10, "NULL"))
] + [
    "SELECT time_bucket_gapfill(1, t, 0, 2), locf(max(v::numeric(9, 1)), (SELECT 1.26)) FROM (VALUES (1, 5)) z(t, v) GROUP BY 1 ORDER BY 1",
    ("SELECT time_bucket_gapfill('1 day', t), count(*) FROM (VALUES (date '2301-05-05'), (date '2301-05-06')) z(t) "
     "WHERE t >= date '2301-05-03' AND t < date '2301-05-08' GROUP BY 1 ORDER BY 1"),
    "SELECT last(v, k) OVER () FROM (VALUES (1, inet '10.0.0.2'), (2, inet '9.0.0.1')) z(v, k)",
]


def moment(rng, minutes):
    return dt.datetime.fromisoformat(rng.choice(MOMENTS)) + dt.timedelta(minutes=rng.randint(-minutes, minutes))


def literal(kind, time):
    if kind in ("integer", "bigint"):
        return f"({time})::{kind}" if kind == "bigint" else f"({time})"
    return f"{kind} '{time:%Y-%m-%d}'" if kind == "date" else f"{kind} '{time}{'Z' * (kind == 'timestamptz')}'"


def setup():
    rng = random.Random(0)
    yield "DROP SCHEMA IF EXISTS buckets CASCADE"
    yield "CREATE SCHEMA buckets"
    yield "SET search_path = buckets, public"
    for table, kind in TYPES.items():
        is_integer = kind in ("integer", "bigint")
        yield f"CREATE TABLE {table} (at {kind} NOT NULL, k text NOT NULL, v float8, r real, n int, s smallint, PRIMARY KEY (at, k))"
        chunk = 1000 if is_integer else "INTERVAL '1 year'"
        yield f"SELECT create_hypertable('{table}', by_range('at', {chunk}))"
        rows = {}
        for _ in range(300):
            time = rng.randint(-500, 500) if is_integer else moment(rng, rng.choice([150, 150, 3000, 90000]))
            numbers = [rng.randint(-400, 400) / 4, rng.randint(-99, 99) / 10, rng.randint(-1000, 1000), rng.randint(-9, 9)]
            rows[literal(kind, time), rng.choice("ab")] = ["NULL" if rng.random() < 0.2 else str(one) for one in numbers]
        yield f"INSERT INTO {table} VALUES " + ", ".join(f"({at}, '{k}', {', '.join(rest)})" for (at, k), rest in rows.items())
        yield f"CREATE TABLE loose_{table} AS SELECT * FROM {table}"


def widths(kind):
    return DAYS + MONTHS if kind == "date" else SHORT + DAYS + MONTHS


def bucket(rng, kind, time):
    """Returns a call of time_bucket, with constants or with arguments that only the running query knows."""

    def hidden(value):
        return f"(SELECT {value})" if rng.random() < 0.15 else value

    if kind in ("integer", "bigint"):
        offset = rng.choice(["", f", {rng.randint(-70, 70)}", f', "offset" => {hidden(rng.randint(-70, 70))}'])
        return f"time_bucket({hidden(literal(rng.choice(['integer', kind]), rng.randint(1, 90)))}, {time}{offset})"
    width = hidden(f"INTERVAL '{rng.choice(widths(kind))}'")
    origin = hidden(literal(kind, moment(rng, 90000)))
    offset = hidden(f"INTERVAL '{rng.choice(['1 day', '14 days'] if kind == 'date' else OFFSETS)}'")
    forms = ["", f", {origin}", f", origin => {origin}", f", {offset}", f', "offset" => {offset}']
    if kind == "timestamptz":
        zone = hidden(f"'{rng.choice(ZONES)}'")
        forms += [f", {zone}", f", timezone => {zone}", f", {zone}, {origin}", f', {zone}, "offset" => {offset}']
        forms += [f", {zone}", f", {zone}, {origin}, {offset}", f", {zone}, NULL, {offset}"]
    return f"time_bucket({width}, {time}{rng.choice(forms)})"


def of_constants(rng, table, kind):
    if kind in ("integer", "bigint"):
        return f"SELECT {bucket(rng, kind, literal(kind, rng.randint(-999, 999)))}"
    far = [f"{kind} '{text}'" for text in ("infinity", "-infinity", "1500-06-01", "2900-02-28")] + [f"NULL::{kind}"]
    times = [rng.choice(far) if rng.random() < 0.1 else literal(kind, moment(rng, 150)) for _ in range(4)]
    return "SELECT " + ", ".join(bucket(rng, kind, time) for time in times)


def of_rows(rng, table, kind):
    call = bucket(rng, kind, "at")
    if rng.random() < 0.5:
        return f"SELECT b, count(*), sum(v), first(n, at) FROM (SELECT {call} AS b, * FROM {table}) t WHERE k = 'a' GROUP BY 1 ORDER BY 1"
    bound = literal(kind, rng.randint(-500, 500) if kind in ("integer", "bigint") else moment(rng, 150))
    return f"SELECT count(*), min(at), max(at) FROM {table} WHERE {call} {rng.choice(['<', '<=', '>', '>='])} {bound}"


def fill(rng, table, kind, start, finish, has_key):
    value = rng.choice(AGGREGATES)
    own = f"FROM {table} e WHERE e.k = {'t.k' if has_key else repr('a')} AND e.at"
    before, after = f"{own} < {start} ORDER BY e.at DESC LIMIT 1", f"{own} >= {finish} ORDER BY e.at LIMIT 1"
    column = rng.choice("vrns")
    points = [f"prev => (SELECT (e.at, e.{column}) {before})", f"next => (SELECT (e.at, e.{column}) {after})"]
    return rng.choice([
        f"locf({value})",
        f"locf({value}, treat_null_as_missing => {rng.choice(['true', 'false'])})",
        f"locf(max({column}), (SELECT e.{column} {before}){rng.choice(['', ', true'])})",
        f"interpolate({value})",
        f"interpolate({value})",
        f"interpolate(max({column}), {', '.join(rng.sample(points, rng.randint(1, 2)))})",
        f"coalesce({value}, 0)",
    ])


def of_gaps(rng, table, kind):
    if kind in ("integer", "bigint"):
        width, first = rng.randint(1, 30), rng.randint(-600, 500)
        ends = first, first + rng.randint(1, 20 * width)
    else:
        width = rng.choice(widths(kind))
        minutes = 90000 if width in MONTHS else 9000 if width in DAYS else 10 if width == "1 minute" else 200
        first = moment(rng, minutes)
        width, ends = f"'{width}'", (first, first + dt.timedelta(minutes=rng.randint(3000 * (kind == "date") + 2, 3 * minutes)))
    # TimescaleDB itself leaves out or repeats the windows of other widths where clocks change.
    is_even = str(width).strip("'") in ("1 minute", "15 minutes", "1 hour", *DAYS, *MONTHS)
    zone = f", '{rng.choice(ZONES)}'" if kind == "timestamptz" and is_even and rng.random() < 0.6 else ""
    start, finish = (literal(kind, end) for end in ends)
    arguments = rng.choice(["", "", f", {start}, {finish}", f", start => {start}, finish => {finish}"])
    operators = (">=", "<") if arguments else (rng.choice([">", ">="]), rng.choice(["<", "<="]))
    has_key = rng.random() < 0.5
    fills = ", ".join(fill(rng, table, kind, start, finish, has_key) for _ in range(2))
    where = f"at {operators[0]} {start} AND at {operators[1]} {finish}" + " AND k = 'a'" * (not has_key)
    keys = "b, k" if has_key else "b"
    return f"SELECT time_bucket_gapfill({width}, at{zone}{arguments}) AS {keys}, {fills} FROM {table} t WHERE {where} GROUP BY {keys} ORDER BY {keys}"


def of_ends(rng, table, kind):
    end, value, key = rng.choice(["first", "last"]), rng.choice(["v", "n", "k", "at"]), "at"
    # Rows with equal keys have no order.
    if rng.random() < 0.5:
        key = f"CASE WHEN {rng.choice('vn')} > {rng.randint(-100, 100)} THEN at END"
    if rng.random() < 0.3:
        frame = rng.choice(["", " ORDER BY at", " ORDER BY at ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING"])
        return f"SELECT {end}({value}, {key}) OVER (PARTITION BY k{frame}) FROM {table} WHERE s = {rng.randint(-9, 9)} ORDER BY k, at"
    counts = f"histogram(n, {rng.randint(-900, 0)}, {rng.randint(1, 900)}, {rng.randint(1, 9)}) FILTER (WHERE n IS NOT NULL)"
    return f"SELECT k, s, {end}({value}, {key}), {counts} FROM {table} GROUP BY 1, 2 ORDER BY 1, 2"


def query(seed):
    """Returns the zone of the session, and a query."""
    rng = random.Random(seed)
    table = rng.choice(["zoned", "zoned", *TYPES])
    make = rng.choice([of_constants, of_constants, of_rows, of_gaps, of_gaps, of_gaps, of_ends])
    return rng.choice(ZONES), make(rng, rng.choice(["", "", "loose_"]) + table, TYPES[table])


def answer(db, zone, text):
    """Returns the types of the columns and then the rows, or a SQLSTATE."""
    db.execute("SELECT set_config('timezone', %s, false)", [zone])
    try:
        result = db.execute(text).pgresult
    except psycopg.Error as error:
        return f"{error.sqlstate} {error}"
    columns = range(result.nfields)
    rows = [[(result.get_value(row, at) or b"").decode() for at in columns] for row in range(result.ntuples)]
    return [[result.ftype(at) for at in columns], *rows]


def judged(options, stack):
    """Yields each statement of the set-up, and then each query with the answer of the judge."""
    judge = stack.enter_context(psycopg.connect(options.judge, autocommit=True, prepare_threshold=None))
    judge.execute("CREATE EXTENSION IF NOT EXISTS timescaledb")
    for statement in setup():
        judge.execute(statement)
        yield statement
    for zone, text in [*map(query, range(options.first, options.first + options.count)), *(("UTC", one) for one in RARE)]:
        yield [zone, text, answer(judge, zone, text)]


def difference(found, wanted):
    if isinstance(found, str) or len(found) != len(wanted):
        return f"{str(found)[:600]}, not {str(wanted)[:600]}"
    return next(f"row {at} is {one}, not {other}" for at, (one, other) in enumerate(zip(found, wanted, strict=True)) if one != other)


def check_views(db):
    """Materialized views of such windows equal their query, also once most rows have expired."""
    db.execute("SET timezone = 'Europe/Berlin'")
    calls = [f"time_bucket({arguments})" for arguments in VIEWED]
    queries = [f"SELECT {call} AS b, k, count(*), max(v), last(n, at) FROM zoned GROUP BY 1, 2" for call in calls]
    wanted = [sorted(db.execute(text.replace("FROM zoned", "FROM loose_zoned")), key=repr) for text in queries]
    for at, text in enumerate(queries):
        db.execute(f"CREATE MATERIALIZED VIEW view_{at} WITH (timescaledb.continuous) AS {text}")
    for step in "COMPACT DATABASE buckets", "SELECT drop_chunks('zoned', older_than => timestamptz '2026-06-01Z')":
        db.execute(step)
        for at, rows in enumerate(wanted):
            assert sorted(db.execute(f"SELECT * FROM view_{at}"), key=repr) == rows, (step, calls[at])
    assert db.execute("SELECT count(*) FROM zoned").fetchone()[0] < 200


def check_calls_that_fill_nothing(db):
    rows = "FROM (VALUES (1, 5::float8), (25, NULL)) AS v (n, x)"
    query = f"SELECT time_bucket_gapfill(10, n) AS w, locf(x), interpolate(x) {rows}"
    assert db.execute(f"{query} ORDER BY n").fetchall() == [(0, 5, 5), (20, None, None)]
    with contextlib.suppress(psycopg.errors.GroupingError):
        db.execute(f"SELECT w FROM ({query}) AS q GROUP BY w")
        raise AssertionError("the gaps of a subquery's buckets stay in silence")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--judge")
    parser.add_argument("--record", action="store_true")
    for name, default in ("--count", 300), ("--first", 1), ("--nodes", 1):
        parser.add_argument(name, type=int, default=default)
    options, counts = parser.parse_args(), collections.Counter()
    with Cluster(options.binary) as cluster, contextlib.ExitStack() as stack:
        nodes = [cluster.add() for _ in range(options.nodes)]
        nodes[0].connect().execute("CREATE TENANT moved WITH mode = 'postgresql'")
        db = nodes[0].connect(dbname="moved", prepare_threshold=None)
        cases = list(judged(options, stack)) if options.judge else map(json.loads, lzma.decompress(RECORD.read_bytes()).splitlines())
        if options.record:
            RECORD.write_bytes(lzma.compress("\n".join(map(json.dumps, cases)).encode()))
        for case in cases:
            if isinstance(case, str):
                db.execute(case + f" WITH SHARD {options.nodes}" * case.startswith("CREATE SCHEMA"))
            elif isinstance(case[2], str):
                counts["refused by the judge"] += 1
            elif (found := answer(db, *case[:2])) == case[2]:
                counts["equal"] += 1
            else:
                counts["different"] += 1
                print(f"in {case[0]}: {case[1]}\n  {difference(found, case[2])}")
        check_views(db)
        check_calls_that_fill_nothing(db)
    print(dict(counts))
    if counts["different"] or counts["equal"] < 0.95 * counts.total():
        sys.exit(1)
    print("ok")


if __name__ == "__main__":
    main()
