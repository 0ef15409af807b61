"""The catalog spells views and stored expressions as PostgreSQL 15 does, and its texts keep their meaning.

Usage: catalog_texts.py BINARY [COUNT], where COUNT is the number of random views.
"""

import pathlib
import sys
import unittest

import psycopg
import servers
from conformance import SERIES_AS_HEAP
from shapes import KINDS, Shapes

STYLES = ["false", "true", "60", "-1"]
LISTINGS = [
    (
        "SELECT pg_get_constraintdef(oid), pg_get_constraintdef(oid, true), pg_get_expr(conbin, conrelid)"
        " FROM pg_constraint WHERE conrelid = 'items'::regclass"
    ),
    "SELECT adnum, pg_get_expr(adbin, adrelid), pg_get_expr(adbin, adrelid, true) FROM pg_attrdef",
    (
        "SELECT pg_get_indexdef(indexrelid, 0, true), pg_get_indexdef(indexrelid, 2, false),"
        " pg_get_expr(indexprs, indrelid), pg_get_expr(indpred, indrelid)"
        " FROM pg_index WHERE indrelid = 'items'::regclass"
    ),
    "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'typed'::regclass",
    "SELECT udt_name, character_maximum_length FROM information_schema.columns WHERE table_name = 'typed'",
    "SELECT indexdef FROM pg_indexes WHERE tablename = 'items'",
    "SELECT pg_get_triggerdef(oid), pg_get_triggerdef(oid, true) FROM pg_trigger",
    "SELECT pg_get_function_arguments(oid) FROM pg_proc WHERE proname = 'twice'",
    "SELECT definition FROM pg_views WHERE viewname LIKE '%named'",
    "SELECT view_definition FROM information_schema.views WHERE table_name LIKE '%named'",
    "SELECT column_default, generation_expression FROM information_schema.columns WHERE table_name = 'items'",
    "SELECT check_clause FROM information_schema.check_constraints WHERE constraint_name LIKE 'items%'",
    "SELECT action_condition FROM information_schema.triggers",
    "SELECT parameter_default FROM information_schema.parameters WHERE specific_name LIKE 'twice%'",
    "SELECT table_name, column_name, dependent_column FROM information_schema.column_column_usage",
    "SELECT table_name FROM information_schema.view_table_usage WHERE view_name = 'named'",
    "SELECT trigger_name, event_object_column FROM information_schema.triggered_update_columns",
]


def answer(connection, query):
    try:
        return sorted(connection.execute(query).fetchall(), key=str)
    except psycopg.Error as error:
        return f"{error.sqlstate} {error}"


def text_of(connection, view, style="false"):
    return connection.execute(f"SELECT pg_get_viewdef('{view}'::regclass, {style})").fetchone()[0]


class Texts(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(servers.cnosdb(sys.argv[1]))
        urls = cls.url, cls.enterClassContext(servers.postgres())
        cls.own, cls.judge = (cls.enterClassContext(psycopg.connect(url, autocommit=True)) for url in urls)
        cls.judge.execute(SERIES_AS_HEAP)
        cls.in_both("SET TIME ZONE 'UTC'")
        cls.views = {}
        for number, line in enumerate(pathlib.Path(__file__).with_suffix(".sql").read_text().splitlines(), 1):
            if line.startswith(("~", "SELECT", "VALUES", "WITH")):
                cls.views[f"line_{number}"] = not line.startswith("~")
                cls.in_both(f"CREATE VIEW line_{number} AS {line.lstrip('~')}")
            else:
                cls.in_both(line)

    @classmethod
    def in_both(cls, statement):
        cls.judge.execute(statement)
        cls.own.execute(statement)

    def check_spelling(self, view):
        query = "SELECT " + ", ".join(f"pg_get_viewdef('{view}'::regclass, {style})" for style in STYLES)
        for own, wanted in zip(self.own.execute(query).fetchone(), self.judge.execute(query).fetchone(), strict=True):
            # The cast of a subquery keeps its released name.
            self.assertEqual(*(text.replace("AS int4,", 'AS "?column?",') if view == "random" else text for text in (own, wanted)))

    def check_meaning(self, view, rows):
        plain, pretty = (text_of(self.own, view, style) for style in STYLES[:2])
        self.own.execute(f"DROP VIEW IF EXISTS again; CREATE TEMP VIEW again AS {plain}")
        self.assertEqual(repr(answer(self.own, "SELECT * FROM again")), repr(rows), plain)
        self.assertEqual(repr(answer(self.own, pretty)), repr(rows), pretty)

    def test_views_are_spelled_as_by_postgresql(self):
        for view in filter(self.views.get, self.views):
            with self.subTest(view):
                self.check_spelling(view)

    def test_a_view_of_the_text_of_another_has_its_rows(self):
        for view in self.views:
            with self.subTest(view):
                self.check_meaning(view, sorted(self.own.execute(f"SELECT * FROM {view}"), key=str))

    def test_random_views_keep_their_meaning_in_the_spelling_of_postgresql(self):
        for statement in KINDS["int"].tables(storage="USING series"):
            # The integers of a series table are bigints.
            self.in_both(statement.replace(" int,", " bigint,") if "TABLE points" in statement else statement)
        count, compared = int(sys.argv[2]) if sys.argv[2:] else 5, 0
        for seed in range(count):
            query = Shapes(seed, KINDS["int"]).query([], 1 if seed % 3 else 2)
            rows = answer(self.own, query)
            if isinstance(rows, str) or isinstance(answer(self.judge, f"EXPLAIN {query}"), str):
                continue
            compared += 1
            with self.subTest(seed):
                self.in_both(f"DROP VIEW IF EXISTS random; CREATE VIEW random AS {query}")
                self.check_meaning("random", rows)
                self.check_spelling("random")
        self.assertGreater(compared, 0.9 * count)

    def test_stored_expressions_are_listed_as_by_postgresql(self):
        for query in LISTINGS:
            with self.subTest(query):
                self.assertCountEqual(self.own.execute(query), self.judge.execute(query))

    def test_a_table_of_the_texts_of_another_takes_and_computes_the_same_rows(self):
        parts = self.own.execute(
            "SELECT format('%I %s ', attname, format_type(atttypid, atttypmod)) || CASE WHEN adbin IS NULL THEN ''"
            " WHEN attgenerated = 's' THEN 'GENERATED ALWAYS AS (' || pg_get_expr(adbin, adrelid) || ') STORED'"
            " ELSE 'DEFAULT ' || pg_get_expr(adbin, adrelid) END"
            " FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)"
            " WHERE attrelid = 'items'::regclass ORDER BY attnum"
        ).fetchall()
        parts += self.own.execute(LISTINGS[0] + " AND convalidated")
        self.own.execute(f"CREATE TABLE twin ({', '.join(part[0] for part in parts)})")
        self.addCleanup(self.own.execute, "DROP TABLE twin")
        for column, good, bad, key in [
            ("mood", "sad", "glad", 1),
            ("kind", "b", "c", 2),
            ("price", "99.49", "99.5", 3),
            ("rate", "0.2", "0.1", 4),
            ("due", "9999-01-01", "2020-01-01", 5),
            ("doc", '{"b": 2}', "{}", 6),
            ("title", "Ax", "x", 7),
        ]:
            for table in "items", "twin":
                insert = f"INSERT INTO {table} (id, {column}) VALUES ({key}, %s)"
                self.assertRaises(psycopg.errors.CheckViolation, self.own.execute, insert, [bad])
                self.own.execute(insert, [good])
        self.assertEqual(*(repr(answer(self.own, f"SELECT * FROM {table}")) for table in ("items", "twin")))

    def test_a_shown_expression_computes_the_digits_of_the_stored_one(self):
        def computed(expression):
            with self.own.transaction(force_rollback=True):
                generated = f"z text GENERATED ALWAYS AS ({expression}) STORED"
                self.own.execute(f"CREATE TEMP TABLE g (i int, f numeric(8, 2), r real, {generated})")
                (value,) = self.own.execute("INSERT INTO g VALUES (5, 0.1, 0.1) RETURNING z").fetchone()
                shown = "SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'g'::regclass"
                return value, self.own.execute(shown).fetchone()[0]

        for expression in "-i ^ 2", "CASE i WHEN 1 THEN 1.5 ELSE 2 END", "f * -0.1", "f + '0.1'", "r * 3":
            value, text = computed(f"({expression})::text")
            self.assertEqual(computed(text)[0], value, text)

    def test_a_view_with_functions_of_cnosdb_is_shown_as_it_is_stored(self):
        query = """SELECT time_window(seen, '1 hour') AS hour FROM "public"."users\""""
        self.own.execute(f"CREATE VIEW hours AS {query}")
        self.assertEqual(text_of(self.own, "hours"), f" {query};")


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
