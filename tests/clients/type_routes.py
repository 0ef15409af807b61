"""Every type through views, subqueries, WITH, UNION and CREATE TABLE AS, beside PostgreSQL.

Usage: type_routes.py BINARY
"""

import sys

import psycopg
import servers

# Each type with two values. Where the type has an order of its own, their texts have the other one.
SCALARS = {
    "boolean": ("f", "t"),
    "smallint": ("9", "10"),
    "integer": ("9", "10"),
    "bigint": ("9", "10"),
    "real": ("9.5", "10"),
    "double precision": ("9.5", "10"),
    "numeric": ("9.50", "10"),
    "numeric(5,2)": ("9.5", "10"),
    "numeric(38,10)": ("9.5", "10"),
    "numeric(50,2)": ("9.5", "10"),
    "numeric(3,-1)": ("90", "100"),
    "text": ("a", "b "),
    "varchar": ("a", "b "),
    "varchar(3)": ("a", "b "),
    "char(3)": ("a", "bc"),
    "bytea": ("a", "b"),
    "date": ("2026-01-01", "2026-01-02"),
    "time": ("01:00:00.123456", "02:00"),
    "time(2)": ("01:00:00.126", "02:00"),
    "timestamp": ("2026-01-01 01:00:00.123456", "2026-01-02"),
    "timestamp(2)": ("2026-01-01 01:00:00.126", "2026-01-02"),
    "timestamptz": ("2026-01-01 01:00:00.123456", "2026-01-02"),
    "timestamptz(0)": ("2026-01-01 01:00:00.6", "2026-01-02"),
    "interval": ("9 days", "10 days"),
    "uuid": ("0" * 32, "f" * 32),
    "inet": ("9.0.0.1", "10.0.0.1/8"),
    "cidr": ("9.0.0.1", "10/8"),
    "macaddr": ("08002b010203", "ff002b010203"),
    "json": ("9", "10"),
    "jsonb": ("9", "10"),
    "mood": ("sad", "happy"),
}
TYPES = SCALARS | {f"{name}[]": tuple(f'{{"{one}"}}' for one in both) for name, both in SCALARS.items()}
COLUMNS = {f"c{at}": name for at, name in enumerate(TYPES)}
# No column has these types, and results tell the width that their values have.
CHARS_WITHOUT_WIDTH = (1042, -1), (1014, -1)

# `<…>` is repeated for each column `#`, whose type is `@`.
ROUTES = [
    "SELECT id, <#> FROM t",
    "SELECT id, <#> FROM v",
    "SELECT id, <#> FROM (SELECT * FROM t) s",
    "WITH w AS MATERIALIZED (SELECT * FROM t) SELECT id, <#> FROM w",
    "WITH RECURSIVE w AS (SELECT * FROM t UNION ALL SELECT * FROM w WHERE id = 0) SELECT id, <#> FROM w",
    "SELECT id, <#> FROM t WHERE id = 1 UNION ALL SELECT id, <#> FROM v WHERE id = 2",
    "SELECT id, <#> FROM t UNION ALL SELECT 3, <NULL>",
    "SELECT s.id, <#> FROM (VALUES (1), (3)) s (id) LEFT JOIN t ON t.id = s.id",
    "SELECT id, <#> FROM t GROUP BY id",
    "SELECT id, <#::text::@> FROM t",
    "SELECT id, <coalesce(#, #)> FROM t",
    "SELECT id, <CASE WHEN id = 1 THEN # ELSE # END> FROM t",
    "SELECT id, <CASE WHEN id = 1 THEN # END> FROM t",
    "SELECT id, <lag(#) OVER (ORDER BY id)> FROM t",
]
# What is computed of a value may be longer than its modifier allows.
COMPUTED = """
    SELECT 1 AS id, v || 'long', upper(v), v::varchar, v::varchar(2), v::text, coalesce(v, 'long'), nullif(v, 'x'),
        greatest(v, v), greatest(v, 'long'), (SELECT v), ARRAY[v], ARRAY[v, 'long'], ARRAY(SELECT v), a[1], a[1:1],
        a || 'long'::varchar, array_append(a, 'long'), unnest(a), max(v) OVER (), lag(v, 1, 'long') OVER (),
        v COLLATE "C", -n, n * 1000, abs(n), n::numeric, coalesce(n, 12345.678), sum(n) OVER (), 1.5,
        at + interval '0.123 s', at::timestamptz, coalesce(at, '2026-01-01 00:00:00.5'), timestamp(1) '2026-01-01'
    FROM (SELECT 'abc'::varchar(3), '{abc}'::varchar(3)[], 999.99::numeric(5,2), '2026-01-01'::timestamp(0)
        OFFSET 0) s (v, a, n, at)
"""
OTHERS = [
    COMPUTED,
    "SELECT 1 AS id, 'a'::varchar(1) UNION SELECT 2, 'abc'::varchar(3)",
    "SELECT * FROM (VALUES (1, 'a'::varchar(1), 'a'::varchar(1)), (2, 'b'::varchar(1), 'long')) s (id, a, b)",
    "SELECT 1 AS id, x FROM unnest('{a}'::varchar(1)[]) x",
    "SELECT length(x) AS id, x FROM (SELECT 'a'::varchar(1) x) a FULL JOIN (SELECT 'abc'::varchar(3) x) b USING (x)",
]
POSITIONS = [
    "SELECT p FROM positions",
    "WITH w AS (SELECT p FROM positions) SELECT p FROM w",
    "SELECT p FROM positions UNION SELECT '0/A'",
    "SELECT coalesce(p, '0/0') AS p FROM positions",
    "SELECT CASE WHEN p > '0/9' THEN p ELSE '0/8' END AS p FROM positions",
    "SELECT unnest(array_agg(p)) AS p FROM positions",
    "SELECT unnest('{0/10,0/9}'::pg_lsn[]) AS p",
    "SELECT (SELECT p) AS p FROM positions",
    "SELECT max(p) AS p FROM positions",
    "SELECT first_value(p) OVER (ORDER BY p) AS p FROM positions",
    "SELECT restart_lsn AS p FROM pg_replication_slots UNION ALL SELECT '0/9' UNION ALL SELECT '0/10'",
]


def expanded(route):
    head, *lists = route.split("<")
    for item, rest in (one.split(">") for one in lists):
        head += ", ".join(item.replace("#", name).replace("@", ty) for name, ty in COLUMNS.items()) + rest
    return head


def answer(db, query):
    """Returns the type, the modifier and the values of each column, as they are sent."""
    rows = db.execute(query).pgresult
    types = [rows.ftype(at) for at in range(rows.nfields)]
    return [
        (oid if oid < 16384 else "enum", rows.fmod(at), [rows.get_value(row, at) for row in range(rows.ntuples)])
        for at, oid in enumerate(types)
    ]


def listed(db, name):
    query = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = %s::regclass AND attnum > 0"
    return db.execute(query + " ORDER BY attnum", [name]).fetchall()


def observed(db):
    db.execute("CREATE TYPE mood AS ENUM ('sad', 'happy')")
    db.execute(expanded("CREATE TABLE t (id integer PRIMARY KEY, <# @>)"))
    for at in 0, 1:
        db.execute(f"INSERT INTO t VALUES ({at + 1}, {', '.join(repr(both[at]) for both in TYPES.values())})")
    db.execute("CREATE VIEW v AS SELECT * FROM t")
    seen = {"the view": listed(db, "v")}
    for number, route in enumerate(ROUTES + OTHERS):
        query = expanded(route)
        seen[route] = answer(db, f"{query} ORDER BY 1")
        names = ", ".join(f"c{at}" for at in range(len(seen[route])))
        for kind in ["TABLE", "TEMP TABLE"] if number == 0 else ["TABLE"]:
            db.execute(f"CREATE {kind} made ({names}) AS {query}")
            seen[f"{kind} AS {route}"] = answer(db, "SELECT * FROM made ORDER BY 1")
            db.execute("DROP TABLE made")
    db.execute("CREATE TABLE copied AS SELECT * FROM v")
    seen["the copy"] = listed(db, "copied")
    ranks = ", ".join(f"rank() OVER (ORDER BY {name})" for name, ty in COLUMNS.items() if ty in ("mood", "jsonb", "inet", "numeric"))
    seen["the order of the copy"] = answer(db, f"SELECT {ranks} FROM copied ORDER BY id")
    db.execute("CREATE VIEW positions AS SELECT p::pg_lsn FROM (VALUES ('0/10'), ('0/9')) s (p)")
    for query in POSITIONS:
        seen[query] = answer(db, f"SELECT s.p::text AS shown FROM ({query}) s ORDER BY s.p")
    return seen


def main():
    with servers.postgres() as judge, servers.cnosdb(sys.argv[1]) as url:
        with psycopg.connect(judge, autocommit=True) as db:
            expected = observed(db)
        with psycopg.connect(url, autocommit=True) as db:
            found = observed(db)
    wrong = [
        f"{' '.join(route.split())[:70]}, column {at}: {ours}, not {theirs}"
        for route in expected
        for at, (ours, theirs) in enumerate(zip(found[route], expected[route], strict=True))
        if ours != theirs and theirs[:2] not in CHARS_WITHOUT_WIDTH
    ]
    assert not wrong, "\n".join(wrong)


if __name__ == "__main__":
    main()
