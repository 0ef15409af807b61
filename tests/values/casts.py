"""Assignments and the types of parameters, beside PostgreSQL.

    casts.py CNOSDB_BINARY [CLASS]…
"""

import asyncio
import contextlib
import functools
import sys
import unittest

import asyncpg
import node
import psycopg
import servers
from extremes import cells, run
from pods import main

STACK = contextlib.ExitStack()
tearDownModule = STACK.close

TEXT, INET, INET_ARRAY, BPCHAR_ARRAY, BPCHAR, JSONB = 25, 869, 1041, 1014, 1042, 3802
#: A type, a value of it, and the types that it is assigned to. Each result differs from the string that holds the value.
ASSIGNMENTS = [
    ("inet", "10.0.0.1", ["text", "varchar(20)", "citext"]),
    ("inet", "10.0.0.1/8", ["cidr"]),
    ("inet[]", "{10.0.0.1,NULL}", ["text[]", "text"]),
    ("char(3)", "a", ["text"]),
    ("char(3)[]", "{a,NULL}", ["text[]", "text"]),
    ("boolean", "t", ["text", "citext"]),
    ("tstzrange", "[2026-01-01,)", ["text"]),
]
#: The ways into the column `b`, of the column `a` or of a constant.
ROUTES = {
    "values": "CREATE TABLE t (b {to}); INSERT INTO t VALUES ({value}), ({value})",
    "select": "CREATE TABLE t (b {to}); INSERT INTO t SELECT {value}",
    "update": "CREATE TABLE t (a {of}, b {to}); INSERT INTO t VALUES ({value}); UPDATE t SET b = a",
    "default": "CREATE TABLE t (a int, b {to} DEFAULT {value}); INSERT INTO t (a) VALUES (1)",
    "new column": "CREATE TABLE t (a int); INSERT INTO t VALUES (1); ALTER TABLE t ADD b {to} DEFAULT {value}",
    "generated": "CREATE TABLE t (a {of}, b {to} GENERATED ALWAYS AS (a) STORED); INSERT INTO t (a) VALUES ({value})",
    "new type": "CREATE TABLE t (b {of}); INSERT INTO t VALUES ({value}); ALTER TABLE t ALTER b TYPE {to}",
    "using": "CREATE TABLE t (a {of}, b int); INSERT INTO t VALUES ({value}); ALTER TABLE t ALTER b TYPE {to} USING a",
    "field": "CREATE TYPE pair AS (x {to}, y int); CREATE TABLE t (b pair); INSERT INTO t VALUES (ROW({value}, 1))",
    "field beside a volatile one": "CREATE TYPE pair AS (x {to}, y int); CREATE TABLE t (b pair); "
    "INSERT INTO t VALUES (ROW({value}, floor(random())::int))",
}
#: A value of each type, for all assignments among them.
SAMPLES = {
    "boolean": "t",
    "smallint": "7",
    "integer": "12",
    "bigint": "300",
    "real": "2.5",
    "float8": "-3.5",
    "numeric": "2.50",
    "numeric(6, 1)": "4.5",
    "oid": "26",
    "text": "a ",
    "varchar(60)": "b ",
    "char(60)": "c",
    "bytea": "\\x00ff",
    "date": "2026-03-29",
    "time": "01:02:03.5",
    "timetz": "01:02:03+05",
    "timestamp": "2026-03-29 02:30:00.5",
    "timestamptz": "2026-03-28 23:30:00.5Z",
    "timestamp(0)": "2026-01-01 10:00",
    "interval": "1 day 25:00:01",
    "uuid": "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11",
    "json": '{"b":1, "a":2.0}',
    "jsonb": '{"b":1, "a":2.0}',
    "inet": "10.0.0.1/8",
    "cidr": "10.0.0.0/8",
    "macaddr": "08:00:2b:01:02:03",
    "int4range": "(1,3]",
    "point": "(1,2.5)",
}
COLUMNS = "id int PRIMARY KEY, s text, v varchar(9), c char(3), ss text[], cs char(3)[], ns int[], at timestamptz, ts timestamp"


@functools.cache
def judge_url():
    return STACK.enter_context(servers.postgres())


class Casts(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(node.started(sys.argv[1])).url
        cls.db, cls.judge = (cls.enterClassContext(psycopg.connect(url, autocommit=True)) for url in (cls.url, judge_url()))
        for db in cls.db, cls.judge:
            db.execute("SET timezone = 'Europe/Berlin'")
            db.execute("DROP TABLE IF EXISTS o")
            db.execute(f"CREATE TABLE o ({COLUMNS})")
            db.execute("INSERT INTO o (id, s, ns) VALUES (1, 'abc2', '{4,5}')")

    def alike(self, ask, *arguments):
        with self.subTest(arguments):
            self.assertEqual(ask(self.db, *arguments), ask(self.judge, *arguments))

    @staticmethod
    def stored(db, script):
        try:
            for statement in script.split("; "):
                db.execute(statement)
            return db.execute("SELECT b::text FROM t").fetchall()
        finally:
            db.execute("DROP TABLE IF EXISTS t")
            if "pair" in script:
                db.execute("DROP TYPE IF EXISTS pair")

    @staticmethod
    def answered(db, sql, values=(), oids=None):
        with db.transaction(force_rollback=True):
            return cells(run(db, sql, values, oids))

    def test_the_definition_of_a_table_assigns_an_address_with_its_prefix(self):
        for route in "generated", "new type", "using":
            self.alike(self.stored, ROUTES[route].format(of="inet", to="text", value="'10.0.0.1'"))

    def test_a_parameter_is_the_pattern_of_substring(self):
        for oid in 0, TEXT:
            for pattern in b"b.", b"2", b"a(.)", None:
                self.alike(self.answered, "SELECT substring(s FROM $1) FROM o", [pattern], [oid])
        self.alike(self.answered, "UPDATE o SET s = substring(s FROM $1) RETURNING s", [b"c."])
        self.alike(self.answered, "SELECT substring(s FROM $1 FOR $2) FROM o", [b'%#"b_#"%', b"#"])
        self.alike(self.answered, "SELECT substring(s FROM $1 FOR 2) FROM o", [b"2"])

    def test_an_infinite_parameter_beside_a_series_table_is_refused_only_as_its_time(self):
        self.db.execute("CREATE TABLE bounded (time timestamptz PRIMARY KEY, v bigint) USING series")
        self.db.execute("INSERT INTO bounded VALUES ('2026-01-01', 1)")
        for time in b"infinity", b"-infinity", b"3000-01-01":
            self.assertRaises(psycopg.errors.DatetimeFieldOverflow, run, self.db, "INSERT INTO bounded VALUES ($1, 1)", [time])
        for sql, wanted in {
            "SELECT $1::timestamptz FROM bounded WHERE time < $1::timestamptz": [[b"infinity"]],
            "SELECT v FROM bounded WHERE time < $1::timestamptz - INTERVAL '300 years'": [[b"1"]],
            "SELECT v FROM bounded WHERE time IN (SELECT far - INTERVAL '300 years' FROM (SELECT $1::timestamptz AS far) q)": [],
            "SELECT v FROM bounded WHERE $1 IS NULL OR time < $1::timestamptz": [[b"1"]],
            "WITH same AS (UPDATE bounded SET v = 1 RETURNING *) SELECT v FROM same WHERE time < $1": [[b"1"]],
            "DELETE FROM bounded WHERE time BETWEEN '2020-01-01' AND coalesce($1, now()) RETURNING v": [[b"1"]],
        }.items():
            with self.subTest(sql):
                self.assertEqual(cells(run(self.db, sql, [b"infinity"])), wanted)

    def test_a_cursor_takes_parameters(self):
        def fetched(db):
            with db.transaction(), db.cursor("named") as cursor:
                return cursor.execute("SELECT id + %s FROM o WHERE s = %s", [2, "abc2"]).fetchall()

        self.alike(fetched)

    def test_rows_of_a_series_at_now_do_not_overwrite_each_other(self):
        self.db.execute("CREATE TABLE readings (time timestamptz PRIMARY KEY, v bigint) USING series")
        with self.db.transaction():
            self.db.execute("PREPARE reading AS INSERT INTO readings VALUES ($1, 5)")
            for _ in range(2):
                self.db.execute("INSERT INTO readings VALUES ('now', 1)")
                self.db.execute("INSERT INTO readings VALUES ('now', 1 + 1)")
                run(self.db, "INSERT INTO readings VALUES ($1, 3)", [b"now"])
                with self.db.cursor().copy("COPY readings FROM STDIN") as copy:
                    copy.write("now\t4\n")
                self.db.execute("EXECUTE reading ('now')")
                run(self.db, "WITH w AS (INSERT INTO readings VALUES ($1, 6)) SELECT 1", [b"now"])
        self.assertEqual(self.db.execute("SELECT v, count(*) FROM readings GROUP BY v ORDER BY v").fetchall(), [(v, 2) for v in range(1, 7)])

    def test_a_write_takes_a_text_for_an_address(self):
        with self.db.transaction(force_rollback=True):
            self.assertEqual(self.db.execute("UPDATE o SET v = host('10.0.0.1/8'::text) RETURNING v").fetchall(), [("10.0.0.1",)])

    def test_each_route_of_a_value_applies_the_cast_of_its_type(self):
        for db in self.db, self.judge:
            db.execute("CREATE EXTENSION IF NOT EXISTS citext")
        for of, text, targets in ASSIGNMENTS:
            for to in targets:
                for script in ROUTES.values():
                    self.alike(self.stored, script.format(of=of, to=to, value=f"'{text}'::{of}"))

    def test_every_assignment_that_postgresql_allows_gives_its_result(self):
        def assigned(db, source, targets):
            sql = f"UPDATE samples SET {', '.join(f'{to} = {source}' for to in targets)} RETURNING {', '.join(targets)}"
            try:
                return dict(zip(targets, self.answered(db, sql)[0], strict=True))
            except psycopg.Error as error:
                return str(error)

        values = {of: f"'{text}'::{of}" for of, text in SAMPLES.items()}
        values |= {f"{of}[]": f"ARRAY[{value}, NULL]" for of, value in values.items()}
        names = [f'"{of}"' for of in values]
        for db in self.db, self.judge:
            db.execute(f"CREATE TABLE samples ({', '.join(f'{name} {of}' for name, of in zip(names, values, strict=True))})")
            db.execute(f"INSERT INTO samples VALUES ({', '.join(values.values())})")
        for source in names:
            self.alike(assigned, source, [to for to in names if isinstance(assigned(self.judge, source, [to]), dict)])

    def test_the_name_of_an_object_is_assigned_to_strings_and_their_arrays(self):
        self.alike(self.answered, "UPDATE o SET ss = ARRAY['pg_class'::regclass], s = 'int4'::regtype RETURNING ss, s")

    def test_a_national_string_is_padded(self):
        self.alike(self.answered, "SELECT N'a  ', N'a  ' || '|', length(N'a  '), N'a ' = 'a'")
        self.alike(self.answered, "UPDATE o SET s = N'a  ', v = N'b', ss = ARRAY[N'c '] RETURNING s, v, ss")
        for value in "N'a  '", "'a  '::bpchar":
            self.alike(self.stored, ROUTES["default"].format(to="text", value=value))
        self.assertEqual(self.answered(self.db, "SELECT N'1' + 1"), [[b"2"]])

    def test_current_time_has_its_zone_and_two_texts_are_searched(self):
        self.alike(self.answered, "SELECT pg_typeof(current_time)::text, pg_typeof(inet_client_addr())::text, s @@ 'abc2' FROM o")

    def test_extra_float_digits_round(self):
        def rounded(db):
            with db.transaction():
                db.execute("SET LOCAL extra_float_digits = -3")
                return cells(run(db, "SELECT 1 / 3::float8, 2 / 3::real"))

        self.alike(rounded)

    def test_returning_pads_the_elements_of_an_array(self):
        self.alike(self.answered, "UPDATE o SET cs = '{a}' RETURNING cs")

    def test_a_declared_parameter_has_the_casts_of_its_type(self):
        for oid, value, column in (BPCHAR, b"a  ", "s"), (BPCHAR, b"a  ", "c"), (BPCHAR_ARRAY, b'{"a  "}', "ss"), (INET, b"::1", "s"), (INET_ARRAY, b"{::1}", "ss"):
            self.alike(self.answered, f"UPDATE o SET {column} = $1 RETURNING {column}", [value], [oid])
            self.alike(self.answered, f"INSERT INTO o (id, {column}) VALUES (2, $1), (3, $1) RETURNING {column}", [value], [oid])
        self.alike(self.answered, "SELECT $1, $1 || '|', length($1), $1::text FROM o WHERE s = $1", [b"abc2  "], [BPCHAR])
        self.alike(lambda db: self.answered(db.execute("PREPARE padded (char(4)) AS SELECT $1 || '|'").connection, "EXECUTE padded ('a  ')"))

    def test_the_case_of_a_declared_string_counts_beside_a_citext(self):
        for db in self.db, self.judge:
            db.execute("CREATE EXTENSION IF NOT EXISTS citext; CREATE TABLE people (id int PRIMARY KEY, name citext)")
            db.execute("INSERT INTO people VALUES (1, 'Ada'); CREATE VIEW known AS SELECT * FROM people")
        conditions = [
            "name = $1",
            "name IN ($1, 'x')",
            "(id, name) = (1, $1)",
            "name = ANY (ARRAY[$1])",
            "name = coalesce($1, name)",
            "$1 IN (SELECT * FROM (SELECT name FROM people) q)",
            "strpos(name, $1) = 1",
            "CASE name WHEN $1 THEN true END",
        ]
        for sql in [
            *(f"DELETE FROM people WHERE {condition} RETURNING id" for condition in conditions),
            "UPDATE known SET id = 2 WHERE name = $1 RETURNING id",
            "INSERT INTO people VALUES ((SELECT count(*) + 2 FROM people WHERE name = $1)) RETURNING id",
            "WITH gone AS (DELETE FROM people RETURNING *) SELECT id FROM gone WHERE name = $1",
            "WITH gone AS (DELETE FROM people RETURNING *) SELECT strpos(name, $1), nullif(name, $1), CASE name WHEN $1 THEN 1 END FROM gone",
        ]:
            self.alike(self.answered, sql, [b"ADA"], [TEXT])

    def test_a_jsonb_parameter_is_normalized_for_a_string(self):
        for sql in "UPDATE o SET s = $1 RETURNING s", "INSERT INTO o (id, s) VALUES (2, $1) RETURNING s":
            self.alike(self.answered, sql, [b'{"b":1,"a":2,"b":3}'], [JSONB])

    def test_a_parameter_is_read_by_its_declared_type_before_a_cast_to_a_string(self):
        for sql in "SELECT $1::text", "SELECT CAST($1 AS varchar(30))", "DELETE FROM o WHERE s <> $1::text RETURNING $1::text":
            self.alike(self.answered, sql, [b'{"b":1,"a":"\\u00e0"}'], [JSONB])

    def test_now_is_the_time_of_its_statement_outside_of_a_block(self):
        self.db.execute("PREPARE alone (timestamptz) AS SELECT $1 = now()")
        for sql, count in [
            ("SELECT $1::timestamptz = now()", 1),
            ("UPDATE o SET at = $1 RETURNING at = now()", 1),
            ("UPDATE o SET at = 'now' RETURNING at = now()", 0),
            ("SELECT 'now'::timestamptz = now()", 0),
            ("EXECUTE alone ('now')", 0),
        ]:
            with self.subTest(sql):
                self.assertEqual([cells(run(self.db, sql, [b"now"] * count)) for _ in range(3)], [[[b"t"]]] * 3)
        self.assertEqual(self.db.execute("UPDATE o SET at = NULL WHERE at < now()").rowcount, 1)

    def test_now_is_the_start_of_the_transaction(self):
        self.alike(self.answered, "SELECT $1::timestamptz = now(), $2::timestamp = localtimestamp, $3::time = localtime", [b"now"] * 3)
        self.alike(self.answered, "SELECT $1::timestamptz[] = ARRAY[now()]", [b"{now}"])
        self.alike(self.answered, "UPDATE o SET at = $1, ts = $2 RETURNING at = now(), ts = localtimestamp", [b"now"] * 2)
        self.alike(self.answered, "WITH w AS (UPDATE o SET at = $1 RETURNING at) SELECT at = now() FROM w", [b"now"])
        self.alike(lambda db: self.answered(db.execute("PREPARE same (timestamptz) AS SELECT $1 = now()").connection, "EXECUTE same ('now')"))

    def test_parameters_are_described_by_the_types_of_their_places(self):
        def described(db, sql):
            db.pgconn.prepare(b"", sql.encode())
            result = db.pgconn.describe_prepared(b"")
            return [result.param_type(at) for at in range(result.nparams)]

        for sql in [
            "SELECT coalesce($1, v), nullif(v, $2), ARRAY[v, $3], lag(v, $4, $5) OVER () FROM o",
            "SELECT v FROM o WHERE v = $1 AND v IN ($2) AND v IN ($3, $4) UNION SELECT $5",
            "SELECT ns[$1], ns[$2:$3], make_interval(days => $4) FROM o",
            "SELECT format_type($1, $2), pg_get_indexdef($3), obj_description($4, $5)",
            'SELECT $1::"char" FROM pg_class WHERE relkind = $2 AND relkind = ANY ($3)',
            "SELECT ts > $1 AND $1::date < at FROM o",
            "UPDATE o SET v = coalesce($1, v), ns[$2] = $3",
            "INSERT INTO o VALUES ($1) ON CONFLICT (id) DO UPDATE SET s = 'x' WHERE $2",
            "DECLARE c CURSOR FOR SELECT $1::uuid FROM o WHERE id = $2",
        ]:
            self.alike(described, sql)

    def test_a_driver_sends_those_types_in_binary(self):
        async def ask(url):
            db = await asyncpg.connect(url)
            sql = "SELECT format_type($1, NULL), ns[$2], make_interval(days => $3), 'r'::\"char\" = $4 FROM o"
            row = await db.fetchrow(sql, 23, 2, 3, b"r")
            await db.close()
            return list(row)

        self.assertEqual(asyncio.run(ask(self.url)), asyncio.run(ask(judge_url())))


if __name__ == "__main__":
    main()
