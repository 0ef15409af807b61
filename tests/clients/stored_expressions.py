"""Defaults, checks, indexes and generated columns compute as in PostgreSQL, and those of old releases as they did.

stored_expressions.py CNOSDB_BINARY [CLASS]…
"""

import itertools
import pathlib
import shutil
import subprocess
import sys
import unittest

import node
import psycopg
import requests
import servers
from effects import answer
from pods import PodTest, eventually, main, start

FIXTURE = pathlib.Path(__file__).parent / "fixtures" / "dialects"
STORE = "[stores.kept]\nurl = 'FOLDER/kept'"
COLUMNS = "c char(3), v varchar(5), n int, p numeric(12, 2), f float8, a int[], ts timestamp, b bytea, j jsonb, r real, t text"
ROW = """'a', 'a ', 3, 10.05, 2.1, '{1,2}', '2026-03-01 10:00:01.7', 'ää', '{"a": 1, "b": 10}', 0.1, 'xyz'"""
EXPRESSIONS = {
    "boolean": ["c = v", "c IN (v, 'z')", "c LIKE 'a'", "n * 0.1 = 0.3", "j -> 'a' = '1.0'", "j -> 'b' > '9'", "r IN (0.1, 0.2)"],
    "int": ["octet_length(c)", "a[-1]", "length(b)"],
    "numeric": ["n / 7.0", "n + 0.10", "p * 1.19", "sqrt(p)", "f::numeric", "extract(month FROM ts) / 2", "coalesce(p, 0.5)"],
    "text": ["to_hex(-n)", "t ~ 'x' || 'y'", "t::char(5)"],
    "char(3)[]": ["ARRAY[c]"],
    "timestamp": ["ts::timestamp(0)", "ts + INTERVAL '1000 years'"],
}
OF_INSTANTS = {
    "interval": ["b - a", "coalesce(gone, b) - a"],
    "float8": ["extract(epoch FROM b - a)"],
    "boolean": ["a < b", "a IS DISTINCT FROM gone", "a BETWEEN '2026-03-01 00:00+00' AND b", "to_timestamp(n) < a"],
    "date": ["(greatest(a, b) AT TIME ZONE 'UTC')::date"],
    "timestamptz": ["nullif(a, b)", "coalesce(gone, '2100-01-01 00:00+00')", "to_timestamp(n / 2.0)", "ts AT TIME ZONE 'Europe/Berlin'"],
}
# The mark of an expression in an old dump, and the digits that `to_hex` of a negative integer has by its rules.
MARKS = {"current": "", "old": "/* cnosdb.dialect = cnosdb */"}
DIGITS = {"current": 8, "old": 16}


def define_keys(db):
    """Makes the database of the fixture, with a unique index for each expression."""
    db.execute("CREATE DATABASE marks")
    db.execute(f"CREATE TABLE marks.t ({COLUMNS}) USING heap; INSERT INTO marks.t VALUES ({ROW})")
    for key in keys():
        db.execute(f"CREATE UNIQUE INDEX ON marks.t (({key}))")


def keys():
    return [one for all in EXPRESSIONS.values() for one in all if one != "a[-1]"]


class BesidePostgres(PodTest):
    def test_a_writer_on_another_node_stores_the_values_of_postgresql(self):
        pods = self.pods(3)
        start(*pods)
        judge = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        definer, writer = (self.enterContext(pod.connect()) for pod in pods[:2])
        generated = [f'"{one}" {kind} GENERATED ALWAYS AS ({one}) STORED' for kind, all in EXPRESSIONS.items() for one in all]
        create = f"CREATE TABLE t ({COLUMNS}, {', '.join(generated)}, third numeric DEFAULT 1 / 3.0, CHECK (c = v))"
        for db, statement in [
            (definer, create),
            (writer, f"INSERT INTO t VALUES ({ROW})"),
            (writer, "UPDATE t SET v = 'b'"),
            (writer, "UPDATE t SET p = 7.5, third = DEFAULT"),
            (definer, "ALTER TABLE t ALTER third TYPE numeric USING third + n / 7.0, ADD late numeric DEFAULT 2 / 3.0"),
            (definer, "SELECT * FROM t"),
        ]:
            self.assertEqual(answer(db, statement), answer(judge, statement), statement)

    def test_values_and_keys_of_instants_are_the_same_in_all_zones(self):
        server = self.enterContext(node.started(sys.argv[1]))
        judge = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        # New York changes its clocks between `a` and `b`.
        insert = "INSERT INTO t VALUES ('2026-03-01 01:00Z', '2026-03-10 23:30Z', NULL, 1772323201, '2026-03-08 02:30')"
        db = self.enterContext(server.connect())
        for mark, (kind, expressions) in itertools.product(MARKS.values(), OF_INSTANTS.items()):
            for one in expressions:
                columns = f"a timestamptz, b timestamptz, gone timestamptz, n bigint, ts timestamp, g {kind} GENERATED ALWAYS AS ({mark} {one}) STORED"
                with self.subTest(one, mark=mark):
                    for each in db, judge:
                        each.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t ({columns}); CREATE UNIQUE INDEX ON t ({mark} ({one}))")
                        each.execute(f"SET timezone = 'America/New_York'; {insert}; SET timezone = 'Asia/Tokyo'")
                    for statement in "SELECT g FROM t", insert, "UPDATE t SET n = n RETURNING g", "DELETE FROM t", insert:
                        self.assertEqual(answer(db, statement), answer(judge, statement), statement)

    def test_on_conflict_finds_an_index_as_postgresql_dumps_it(self):
        server = self.enterContext(node.started(sys.argv[1]))
        judge = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        targets = [f"(({key}))" for key in ["coalesce(r, 0)", "coalesce(p, -1)", "(n + 1) * 1.5", "p * f", "floor(n / 10)", "to_timestamp(n)"]]
        targets += [f"(n) WHERE {condition}" for condition in ["n BETWEEN 1 AND 4", "v LIKE 'a%' AND t.p > 0", "v NOT IN ('x', 'y')"]]
        create = f"DROP TABLE IF EXISTS t; CREATE TABLE t ({COLUMNS}) USING heap; INSERT INTO t VALUES ({ROW})"
        for target in targets:
            with self.subTest(target), server.connect() as db:
                judge.execute(f"{create}; CREATE UNIQUE INDEX dumped ON t {target}")
                db.execute(create)
                db.execute(judge.execute("SELECT pg_get_indexdef('dumped'::regclass)").fetchone()[0])
                self.assertEqual(db.execute(f"INSERT INTO t VALUES ({ROW}) ON CONFLICT {target} DO NOTHING", prepare=True).rowcount, 0)


class OldAndCurrent(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1], STORE))
        self.db = self.enterContext(self.node.connect())
        self.db.execute("CREATE DATABASE d")
        for rules, mark in MARKS.items():
            own = f"length(to_hex(n)) = {DIGITS[rules]}"
            self.db.execute(
                f"CREATE TABLE d.{rules} (n int CHECK ({mark} {own}), given int DEFAULT {mark} length(to_hex((-1)::int)),"
                f" computed int GENERATED ALWAYS AS ({mark} length(to_hex(n))) STORED)"
            )
            self.db.execute(f"CREATE UNIQUE INDEX ON d.{rules} ({mark} (CASE WHEN {own} THEN 0 END)) WHERE {mark} {own}")

    def test_a_generated_literal_that_each_writer_would_read_anew_is_refused(self):
        for kind, literal in {"timestamptz": "2026-01-01", "date": "today", "time": "now"}.items():
            with self.assertRaises(psycopg.errors.InvalidObjectDefinition):
                self.db.execute(f"ALTER TABLE d.old ADD g {kind} GENERATED ALWAYS AS ({MARKS['old']} '{literal}') STORED")

    def check(self, name="d.{}"):
        for rules, digits in DIGITS.items():
            table = name.format(rules)
            self.assertEqual(self.db.execute(f"INSERT INTO {table} VALUES (-1) RETURNING *").fetchone(), (-1, digits, digits))
            self.assertEqual([answer(self.db, f"INSERT INTO {table} VALUES ({n})") for n in (-2, 1)], ["23505", "23514"])
            self.db.execute(f"DELETE FROM {table}")

    def test_copies_renames_and_new_types_keep_the_meaning(self):
        for rules in MARKS:
            self.db.execute(f"CREATE TABLE d.like_{rules} (LIKE d.{rules} INCLUDING ALL)")
            self.db.execute(f"ALTER TABLE d.{rules} RENAME n TO m")
            self.db.execute(f"ALTER TABLE d.{rules} ALTER given TYPE bigint")
        self.check()
        self.check("d.like_{}")

    def test_backups_and_dumps_keep_the_meaning(self):
        self.db.execute("BACKUP DATABASE d TO 'kept'")
        self.db.execute("RESTORE DATABASE d AS copy FROM 'kept'")
        self.check("copy.{}")
        tools = pathlib.Path(servers.postgres_binaries())
        dumped = subprocess.check_output([tools / "pg_dump", "--table=d.*", self.node.url])
        own = requests.get(f"{self.node.http}/api/v1/dump/sql/ddl", auth=("root", "")).content
        for dump in dumped, b"\n".join(line for line in own.splitlines() if b'"d".' in line):
            self.db.execute("DROP TABLE d.old, d.current")
            subprocess.check_output([tools / "psql", "-Xv", "ON_ERROR_STOP=1", self.node.url], input=dump)
            self.check()

    def test_the_upgrade_of_a_restored_table_waits_for_its_copy(self):
        create = f"CREATE TABLE {{}} (n int, half float8 GENERATED ALWAYS AS ({MARKS['old']} n / 2.0) STORED)"
        other = self.enterContext(self.node.connect())

        def is_upgraded(table):
            return MARKS["old"] not in other.execute(f"SHOW CREATE TABLE {table}").fetchone()[-1]

        self.db.execute(create.format("loading"))
        with self.db.cursor().copy("COPY loading (n) FROM STDIN") as copy:
            other.execute(create.format("later"))
            eventually(lambda: is_upgraded("later"))
            copy.write_row([1])
        eventually(lambda: is_upgraded("loading"))
        self.assertEqual(self.db.execute("SELECT * FROM loading").fetchall(), [(1, 0.5)])

    def test_keys_do_not_depend_on_the_settings_of_the_writer(self):
        definer = self.enterContext(self.node.connect())
        definer.execute("CREATE TABLE k (i interval, t text, j jsonb) USING heap")
        self.db.execute("SET intervalstyle = iso_8601; SET datestyle = 'ISO, DMY'")
        for column, key, value in ("i", "to_jsonb(i)", "1 day"), ("t", "t::date", "01/02/2026"):
            insert = f"INSERT INTO k ({column}) VALUES ('{value}')"
            definer.execute(f"CREATE UNIQUE INDEX ON k (({key})); {insert}")
            self.assertEqual(answer(self.db, insert), "23505")
        definer.execute("CREATE UNIQUE INDEX ON k ((j -> 0))")
        self.assertEqual(answer(self.db, "INSERT INTO k (j) VALUES ('[1.0]')"), "0A000")

    def test_literals_and_calls_without_arguments_keep_their_digits(self):
        self.db.execute(
            "CREATE FUNCTION third() RETURNS numeric RETURN 1 / 3.0;"
            "CREATE TABLE k (a int GENERATED ALWAYS AS (2.5) STORED, b numeric DEFAULT +1.50, c numeric DEFAULT third())"
        )
        row = self.db.execute("INSERT INTO k DEFAULT VALUES RETURNING a, b::text, c::text").fetchone()
        self.assertEqual(row, (3, "1.50", "0." + "3" * 20))

    def test_the_catalog_shows_no_marks_on_current_texts(self):
        self.db.execute("DROP TABLE d.old")
        texts = (
            "SELECT pg_get_constraintdef(oid) FROM pg_constraint UNION ALL SELECT indexdef FROM pg_indexes"
            " UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef UNION ALL SELECT pg_get_expr(indexprs, indrelid) FROM pg_index"
        )
        self.assertEqual(["/*" in text for (text,) in self.db.execute(texts) if "to_hex" in str(text)], [False] * 5)
        self.assertNotIn("/*", str(self.db.execute("DESCRIBE TABLE d.current").fetchall()))

    def test_a_hypertable_keeps_the_meaning_of_its_checks_and_defaults(self):
        for (table, mark), (operator, given) in zip(MARKS.items(), [("=", "3.00"), (">", "3")], strict=True):
            self.db.execute(f"CREATE TABLE {table} (time timestamptz NOT NULL, n int, given text DEFAULT {mark} concat(1.50 * 2)) WITH (tsdb.hypertable)")
            self.db.execute(f"INSERT INTO {table} VALUES ('2026-01-01', 3, 'first')")
            self.db.execute(f"ALTER TABLE {table} ADD CHECK ({mark} n * 0.1 {operator} 0.3)")
            self.db.execute(f"UPDATE {table} SET given = DEFAULT")
            self.db.execute(f"INSERT INTO {table} VALUES ('2026-01-02', 3)")
            self.db.execute(f"INSERT INTO {table} VALUES (now(), 1 + 2, DEFAULT)")
            self.assertEqual(answer(self.db, f"UPDATE {table} SET n = 2"), "23514")
            self.assertEqual(self.db.execute(f"SELECT given FROM {table}").fetchall(), [(given,)] * 3)


class Fixture(unittest.TestCase):
    def test_stored_keys_of_expressions_are_found(self):
        with node.started(sys.argv[1], STORE) as server, server.connect() as db:
            shutil.copytree(FIXTURE, server.folder / "kept", dirs_exist_ok=True)
            db.execute("RESTORE DATABASE marks FROM 'kept'")
            for key in keys():
                self.assertEqual(db.execute(f"INSERT INTO marks.t VALUES ({ROW}) ON CONFLICT (({key})) DO NOTHING").rowcount, 0, key)


if __name__ == "__main__":
    main()
