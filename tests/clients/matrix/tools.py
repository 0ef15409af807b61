"""Runs the statements of tools/NAME.sql on both servers and compares names, kinds of types and rows. Prints their count.

A statement ends with a semicolon at the end of a line. `:schema` and `:table` are parameters with the OIDs of the schema
and the table `air`, `:schemas` one with an array of the schema's name. After `-- varies` values may differ.
"""

import re
import sys
from pathlib import Path

import psycopg

NAME, *URLS = sys.argv[1:]
SETUP = [
    f"CREATE SCHEMA {NAME}",
    f"SET search_path = {NAME}",
    "CREATE TABLE air (time timestamptz, host text NOT NULL, v float8, n bigint DEFAULT 7, PRIMARY KEY (time, host)) {kind}",
    "CREATE VIEW warm AS SELECT time, v FROM air WHERE v > 1",
    "INSERT INTO air VALUES ('2026-01-01 00:00Z', 'a', 1, 1), ('2026-01-01 00:07Z', 'a', 2.5, 2), ('2026-01-09 10:00Z', 'b', 4, NULL)",
]
# Types that tools read alike: texts, numbers, arrays of texts, arrays of numbers.
KINDS = [{18, 19, 25, 1042, 1043}, {20, 21, 23, 26, 700, 701, 1700}, {1002, 1003, 1009, 1015}, {1005, 1007, 1016, 1028}]


def answers(url, statements):
    with psycopg.connect(url, autocommit=True) as db:
        for statement in SETUP:
            # A hypertable would have options in `pg_class`, which the plain table of PostgreSQL lacks.
            db.execute(statement.format(kind="USING series" if url == URLS[0] else ""))
        schema, table = db.execute("SELECT relnamespace, oid FROM pg_class WHERE oid = 'air'::regclass").fetchone()
        known = {"schema": (schema, 20), "table": (table, 20), "schemas": (f"{{{NAME}}}", 0)}
        for statement in statements:
            bound = []
            sql = re.sub(r"(?<!:):(schemas?|table)\b", lambda found: bound.append(known[found[1]]) or f"${len(bound)}", statement)
            result = db.pgconn.exec_params(sql.encode(), [str(value).encode() for value, _ in bound], [oid for _, oid in bound])
            fields = range(result.nfields)
            kinds = [next((min(kind) for kind in KINDS if result.ftype(at) in kind), result.ftype(at)) for at in fields]
            rows = [[result.get_value(row, at) for at in fields] for row in range(result.ntuples)]
            columns = list(zip(map(result.fname, fields), kinds))
            yield result.error_message.decode(), [*columns, *([bool(rows)] if "-- varies" in statement else rows), "end"]


statements = (Path(__file__).parent / f"tools/{NAME}.sql").read_text().split(";\n")[:-1]
print(len(statements))
failed = False
for statement, (error, ours), (their_error, theirs) in zip(statements, *(answers(url, statements) for url in URLS)):
    if error or their_error or ours != theirs:
        first = next((pair for pair in zip(ours, theirs) if pair[0] != pair[1]), ("", ""))
        print(f"{statement.strip()}\n  CnosDB: {error or first[0]}\n  PostgreSQL: {their_error or first[1]}", file=sys.stderr)
        failed = True
sys.exit(failed)
