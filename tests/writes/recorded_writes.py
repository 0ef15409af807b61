"""Generated writes get the answers that 0.4.0 gave, on every kind of table, in the default tenant and in PostgreSQL mode.

    recorded_writes.py CNOSDB_BINARY                          compares with the record
    recorded_writes.py CNOSDB_BINARY RELEASED COUNT SEED      compares further cases with a released binary
    recorded_writes.py RELEASED --record                      writes the record

Each write is prepared once, and runs three times with other parameters: the last run uses its cached form.
"""

import json
import lzma
import pathlib
import random
import sys

import node
import psycopg

RECORD = pathlib.Path(__file__).with_name("answers-0.4.0.json.xz")
RECORDED_CASES = 35
# These assign a text to a number. The release failed at its value, and PostgreSQL refuses its type.
# Each has the number of its runs that get that error.
MISMATCHED = {38: 1, 61: 4, 77: 1, 84: 4, 97: 1}
# Unlike PostgreSQL, 0.4.0 did not describe the length and the precision of columns that a prepared write to a temporary table returns.
MODIFIERS = "(b'd', 1700, -1), (b'c', 1042, -1)", "(b'd', 1700, 786439), (b'c', 1042, 7)"
COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, n int, b bigint DEFAULT 4, x float8, s text DEFAULT 'd' || 1, d numeric(12, 3), c char(3)"
TABLES = {
    "plain": f"TABLE plain ({COLUMNS}, UNIQUE (k), UNIQUE (time, k), CHECK (n <> 13)) USING heap",
    "hyper": f"TABLE hyper ({COLUMNS}, PRIMARY KEY (time, k)) WITH (tsdb.hypertable)",
    "typed": f"TABLE typed ({COLUMNS}, PRIMARY KEY (time, k)) USING series",
    "series": "TABLE series (n bigint, b bigint DEFAULT 4, x double, s string, d double, c string, TAGS(k))",
    "brief": f"TEMPORARY TABLE brief ({COLUMNS}, UNIQUE (time, k))",
}
TIME = "'2026-01-01 20:00Z'"
# `$1` is the key of a run, and `$2` its value.
VALUES = [
    "13", "-7", "2147483647", "1.25", "'12'", "'a '", "NULL", "DEFAULT", "true", "1 + 1", "0.1 * 3", "'d' || 7", "$2", "$2", "$2::int", "$2::text",
    "$2::float8 * 2", "round($2::float8)", "1 / $2::int", "coalesce($2::int, 9)", "(SELECT 3)", "(SELECT max(m) FROM u WHERE m <> $2::int)",
    "'2026-03-29 02:30'::timestamptz", "length(current_user)", "'ab'::char(3)", "generate_series(1, 0)", "sum(1)", "missing",
]  # fmt: skip
OVER_ROWS = [
    "r.n + 2147483647", "r.b - 1", "r.x * 0.3", "r.n + $2", "r.x / $2", "r.s || $2", "greatest(r.n, $2)", "r.time", "r.time::text", "r.c", "r.c || '|'",
    "r.d / 3", "r.d", "CASE WHEN r.n > $2 THEN 1 END", "(SELECT count(*) FROM u WHERE m < r.n)", "to_jsonb(r) ->> 'n'", "(r.n = 5 OR 1 / (r.n - 5) > 0)::int",
]  # fmt: skip
RETURNED = ["*", "r.*", "r.k, r.c", "1", "'a'", "NULL", "ARRAY[r.n]", "r.n IS NULL", "r.time::date", "ROW(r.n, r.s)", "r.s::varchar(1) AS v", *OVER_ROWS]
WRITES = [
    "INSERT INTO {t} AS r (time, k, {c}) VALUES ({time}, $1 || '+', {v}){returning}",
    "INSERT INTO {t} AS r (time, k, {c}) VALUES ({time}, $1 || '+', {v}), ({time}, $1 || '++', {w}){returning}",
    "INSERT INTO {t} AS r (time, k, {c}) SELECT time, k || '+', {e} FROM {t} r WHERE k = $1{returning}",
    "INSERT INTO {t} AS r (time, k, {c}) VALUES ({time}, $1, {v}) ON CONFLICT (time, k) DO UPDATE SET {c} = excluded.{c}{returning}",
    "INSERT INTO {t} AS r (time, k) VALUES ({time}, $1) ON CONFLICT (time, k) DO UPDATE SET {c} = {e} WHERE r.n > 4{returning}",
    "INSERT INTO {t} AS r (time, k) VALUES ({time}, $1) ON CONFLICT (time, k) DO UPDATE SET {c} = {e}, {d} = {v}",
    "UPDATE {t} r SET {c} = {e}, {d} = {v} WHERE k = $1{returning}",
    "UPDATE {t} r SET {c} = {e} WHERE k LIKE $1{returning}",
    "UPDATE {t} r SET ({c}, {d}) = (SELECT {e}, m FROM u WHERE m = r.n) WHERE k = $1",
    "UPDATE {t} r SET ({c}, {d}) = (SELECT count(*), max(m) FROM u WHERE m = r.b) WHERE k = $1",
    "UPDATE {t} r SET {c} = {e}, {d} = m FROM u WHERE m = r.n AND k = $1{returning}",
    "DELETE FROM {t} r WHERE k = $1{returning}",
    "MERGE INTO {t} r USING (SELECT $1::text AS j, 8 AS m) u ON r.k = u.j WHEN MATCHED AND m > 7 THEN UPDATE SET {c} = {e}, {d} = u.m",
    "MERGE INTO {t} r USING (SELECT $1 || '+' AS j) u ON r.k = u.j WHEN NOT MATCHED THEN INSERT (time, k, {c}) VALUES ({time}, u.j, {v})",
]
PARAMETERS = ["0", "3", "3", "70000", "2.5", "NaN", None]


def generate(count, seed):
    """Yields the number of a case, its session, zone, table and statement, and the value of each run."""
    rng = random.Random(seed)
    for at, session in enumerate(["default", "mode"]):
        for number in range(at * count, (at + 1) * count):
            table, (column, other) = rng.choice(list(TABLES)), rng.sample("nbxsdc", 2)
            values = {"v": rng.choice(VALUES), "w": rng.choice(VALUES), "e": rng.choice(OVER_ROWS * 2 + VALUES)}
            returning = rng.choice(["", " RETURNING " + rng.choice(RETURNED)])
            statement = rng.choice(WRITES).format(t=table, c=column, d=other, time=TIME, returning=returning, **values)
            yield number, session, rng.choice(["UTC", "Asia/Tokyo"]), table, statement, rng.choices(PARAMETERS, k=3)


def shown(result):
    if sqlstate := result.error_field(ord("C")):
        return sqlstate.decode()
    columns = range(result.nfields)
    rows = sorted(repr([result.get_value(row, at) for at in columns]) for row in range(result.ntuples))
    return repr((result.command_status, [(result.fname(at), result.ftype(at), result.fmod(at)) for at in columns], rows))


def answer(db, number, zone, table, statement, values):
    keys, wire = [f"{number}:{run}" for run in range(len(values) + 1)], db.pgconn
    rows = ", ".join(f"({TIME}, '{key}', 5, 6, 2, 's', 1.5, 'c')" for key in keys)
    db.execute(f"SET TIME ZONE '{zone}'; INSERT INTO {table} (time, k, n, b, x, s, d, c) VALUES {rows}")
    answers = [shown(wire.exec_(statement.replace("$1", f"'{keys.pop()}'").replace("$2", "3").encode()))]
    if wire.prepare(b"", statement.encode()).status == psycopg.pq.ExecStatus.COMMAND_OK:
        for key, value in zip(keys, values, strict=True):
            answers.append(shown(wire.exec_prepared(b"", [key.encode(), value and value.encode()][: 1 + ("$2" in statement)])))
    return [*answers, shown(wire.exec_(f"SELECT k, n, b, x, s, d, c FROM {table} WHERE k >= '{number}:' AND k < '{number};'".encode()))]


def answers(binary, cases):
    with node.started(binary) as server, server.connect() as first:
        first.execute("CREATE TENANT app WITH mode = 'postgresql'")
        # Releases up to 0.5.0 give PostgreSQL's answers only with this setting.
        first.execute("SET cnosdb.dialect = postgresql")
        sessions = {"default": first, "mode": server.connect(dbname="app")}
        for db in sessions.values():
            for table in *TABLES.values(), "TABLE u (m int PRIMARY KEY)":
                db.execute(f"CREATE {table}")
            db.execute("INSERT INTO u VALUES (3), (5)")
        return [answer(sessions[session], number, *case) for number, session, *case in cases]


def main(binary, *arguments):
    if arguments == ("--record",):
        cases = list(generate(RECORDED_CASES, 1))
        RECORD.write_bytes(lzma.compress(json.dumps([cases, answers(binary, cases)]).encode()))
        return
    if arguments:
        cases = list(generate(int(arguments[1]), int(arguments[2])))
        wanted = answers(arguments[0], cases)
    else:
        cases, wanted = json.loads(lzma.decompress(RECORD.read_bytes()).decode().replace(*MODIFIERS))
        wanted = [["42804"] * MISMATCHED.get(case[0], 0) + old[MISMATCHED.get(case[0], 0) :] for case, old in zip(cases, wanted, strict=True)]
    differences = [
        f"{case}\n" + "".join(f"  wanted {old}\n  got    {new}\n" for old, new in zip(before, now, strict=False) if old != new)
        for case, before, now in zip(cases, wanted, answers(binary, cases), strict=True)
        if before != now
    ]
    assert not differences, "\n".join(differences)
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
