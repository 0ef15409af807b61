"""Network addresses, `bytea_output` and the spellings that applications use, beside PostgreSQL.

Usage: addresses_and_spellings.py BINARY
"""

import subprocess
import sys
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path

import psycopg
import servers

LINES = Path(__file__).with_suffix(".sql").read_text().splitlines()
WITH_PARAMETERS = [
    ("SELECT k FROM hosts WHERE a = %s", [ip_interface("10.0.0.9/32")]),
    ("SELECT k FROM hosts WHERE a = %b", [ip_interface("2001:db8::1/64")]),
    ("SELECT k FROM hosts WHERE c = %b", [ip_address("10.0.0.9")]),
    ("SELECT k FROM hosts WHERE a << %b ORDER BY k", [ip_network("10.0.0.0/8")]),
    ("SELECT k FROM hosts WHERE a < %s ORDER BY k", ["10.0.0.10"]),
    ("SELECT k FROM hosts WHERE a = ANY (%b)", [[ip_address("10.0.0.9")]]),
    ("SELECT k FROM hosts WHERE a = ANY (%s)", ["{10.0.0.9/32}"]),
    ("SELECT k FROM hosts WHERE m = ANY (%s)", ["{08002B010203}"]),
    ("SELECT k FROM blobs WHERE %s::bytea = '\\x005c' ORDER BY k", ["\\000\\\\"]),
    ("UPDATE hosts SET c = %b, many = %b, o = %s WHERE k = 8 RETURNING c, many, o", [ip_network("::/8"), [ip_address("::2")], "4"]),
]
DESCRIBED = [b"INSERT INTO hosts VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)", b"SELECT k FROM hosts WHERE a << $1 AND m = $2"]
# PostgreSQL 15 lacks these. The series have the answers of version 16.
SERIES = "generate_series('2026-03-28 01:30Z'::timestamptz, '2026-03-30 02:00Z', '1 day', {})"
DAYS = ["2026-03-28 01:30:00+00", "2026-03-29 01:30:00+00", "2026-03-30 01:30:00+00"]
BEYOND_15 = {
    "SELECT * FROM " + SERIES.format("'Europe/Berlin'"): DAYS,
    "SELECT " + SERIES.format("'Europe/Athens'").replace("01:30Z", "02:30Z"): ["2026-03-28 02:30:00+00", *DAYS[1:]],
    "SELECT g FROM (VALUES ('UTC'), (NULL)) v (z), " + SERIES.format("z") + " g ORDER BY g": DAYS,
    "SELECT public.time_bucket('1 hour', ts := timestamptz '2026-01-01 00:10Z')": ["2026-01-01 00:00:00+00"],
    "SELECT table_name FROM public.create_hypertable('flows', 'time', if_not_exists := true, migrate_data := true)": ["flows"],
}


def copied(db, statement):
    with db.cursor().copy(statement) as copy:
        return b"".join(map(bytes, copy))


def answer(db, statement, parameters=None, binary=False):
    """Returns the type and the bytes of each column, or the SQLSTATE."""
    try:
        if statement.startswith("COPY"):
            return [copied(db, statement)]
        rows = db.execute(statement, parameters, binary=binary).pgresult
    except psycopg.Error as error:
        return [error.sqlstate]
    columns = [(rows.ftype(at), [rows.get_value(row, at) for row in range(rows.ntuples)]) for at in range(rows.nfields)]
    return columns or [rows.command_status]


def observed(db):
    for line in LINES:
        if line and not line.startswith("--"):
            yield line, answer(db, line)
            # Later runs use the cached plan.
            for binary in [False, False, True] if line.startswith("SELECT") else []:
                yield line, answer(db, line, binary=binary)
    for statement, parameters in WITH_PARAMETERS * 3:
        yield statement, answer(db, statement, parameters)
    for statement in DESCRIBED:
        db.pgconn.prepare(b"", statement)
        description = db.pgconn.describe_prepared(b"")
        yield statement, [description.param_type(at) for at in range(description.nparams)]
    for table in "copied", "flows":
        for form in "text", "binary":
            rows = copied(db, f"COPY {table} TO STDOUT (FORMAT {form})")
            db.execute(f"DELETE FROM {table}")
            with db.cursor().copy(f"COPY {table} FROM STDIN (FORMAT {form})") as copy:
                copy.write(rows)
            yield f"COPY {table} as {form}", answer(db, f"SELECT * FROM {table} ORDER BY 1, 2")


def url_of(db):
    return f"postgresql://{db.info.user}@{db.info.host}:{db.info.port}/{db.info.dbname}"


def check_dump(source, target):
    """Restores the tables of one connection through another, which then has the same rows."""
    programs, names = servers.postgres_binaries(), ["hosts", "leases", "locals"]
    dump = subprocess.check_output([f"{programs}/pg_dump", "-cOx", *(f"-t{name}" for name in names), url_of(source)])
    restore = [f"{programs}/psql", "-Xq", "-vON_ERROR_STOP=1", url_of(target)]
    subprocess.run(restore, input=dump, check=True, stdout=subprocess.DEVNULL)
    for query in (f"COPY (SELECT * FROM {name} ORDER BY a) TO STDOUT" for name in names):
        assert copied(source, query) == copied(target, query), query


def check(ours, theirs):
    wrong = {}
    for (statement, found), (_, expected) in zip(observed(ours), observed(theirs), strict=True):
        if found != expected:
            wrong.setdefault(statement, [pair for pair in zip(found, expected, strict=False) if pair[0] != pair[1]])
    assert not wrong, "\n".join(f"{statement}\n    {pairs}" for statement, pairs in wrong.items())
    for statement, expected in BEYOND_15.items():
        rows = ours.execute(statement).pgresult
        assert [rows.get_value(row, 0).decode() for row in range(rows.ntuples)] == expected, statement
    assert answer(ours, "SELECT " + SERIES.format("'Nowhere'")) == ["22023"]
    assert answer(ours, "UPDATE hosts SET o = 3000000000") == ["0A000"]
    check_dump(ours, theirs)
    check_dump(theirs, ours)


def main():
    with (
        servers.postgres() as judge,
        servers.cnosdb(sys.argv[1]) as url,
        psycopg.connect(url, autocommit=True) as ours,
        psycopg.connect(judge, autocommit=True) as theirs,
    ):
        check(ours, theirs)


if __name__ == "__main__":
    main()
