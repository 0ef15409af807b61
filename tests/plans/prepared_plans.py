"""A prepared statement keeps its plan, a routine is compiled once, and neither changes an answer.

    prepared_plans.py CNOSDB_BINARY [CLASS]…

CNOSDB_PLAN_STEPS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparison.
"""

import os
import random
import re
import sys
import unittest

import psycopg
import requests
import servers
from clusters import Cluster
from node import started
from pods import main

STEPS = int(os.environ.get("CNOSDB_PLAN_STEPS", "30"))
SEED = int(os.environ.get("CNOSDB_RANDOM_SEED", "1"))
MODE = "postgres = true"
# The default tenant, and one in PostgreSQL mode.
TENANTS = "cnosdb", "postgres"
ITEMS = "CREATE TABLE {0}items (id int PRIMARY KEY, n int, s text); INSERT INTO {0}items SELECT g, g * {1}, 's' || g FROM generate_series(0, 40) g"
LOOKUP = "CREATE OR REPLACE FUNCTION public.n_of(k int) RETURNS bigint LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN SELECT * INTO r FROM items WHERE id = k; RETURN r.n + {}; END $$"
SCHEMA = [
    ITEMS.format("", 10),
    "CREATE TABLE readings (ts timestamptz NOT NULL, device text NOT NULL, v float8) WITH (tsdb.hypertable, tsdb.segmentby = 'device')",
    "INSERT INTO readings SELECT to_timestamp(g * 60), 'd' || g % 10, g FROM generate_series(1, 200) g",
    "CREATE VIEW even AS SELECT g * 2 AS id FROM (VALUES (1), (2)) v (g)",
    LOOKUP.format(0),
]
# Each query with its parameters, in which `#` stands for a digit.
QUERIES = [
    ("SELECT 1",),
    ("SELECT $1::int + 1, upper($2)", "#", "a#"),
    ("SELECT now() > $1, current_user, current_setting('TimeZone'), $1::timestamptz::text", "2020-01-02 0#:00"),
    ("SELECT n FROM items WHERE id = $1", "#"),
    ("SELECT n FROM items WHERE id = $1 LIMIT $2", "#", "2#"),
    ("SELECT n * $2, s || $3 FROM items WHERE id = $1", "#", "1#", "x#"),
    ("SELECT n FROM items WHERE id = ANY($1)", "{#,1#,2#}"),
    ("SELECT count(*) FROM items WHERE s <> ALL($1::text[])", "{s#,s1#,x}"),
    ("SELECT id FROM items ORDER BY id LIMIT $1 OFFSET $2", "3", "2#"),
    ("SELECT count(*) FROM items WHERE ($1::int IS NULL OR n = $1) AND id > $2", None, "#"),
    ("SELECT v FROM readings WHERE device = ANY($1) AND ts < now() ORDER BY ts DESC LIMIT $2", "{d#}", "2#"),
    ("SELECT date_bin($1, ts, '2020-01-01') b, avg(v) FROM readings WHERE device = $2 GROUP BY b", "1 hour", "d#"),
    ("SELECT date_trunc($1, ts), date_part($1, ts) FROM readings WHERE device = $2", "hour", "d#"),
    ("SELECT round(n::numeric(9, 4), $2) FROM items WHERE id = $1", "#", "2"),
    ("SELECT encode($1, $2), s ~ $3 FROM items WHERE id = 1", "a#", "base64", r"\ms1"),
    ("SELECT $1::uuid[]", "{A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11}"),
    ("SELECT n_of($1)", "#"),
    ("SELECT n, k.s FROM items JOIN (VALUES ($1::int, $2::text), ($1::int + 10, 'x')) k (id, s) USING (id)", "#", "a#"),
    ("SELECT v FROM readings JOIN (VALUES ($1::text, $2::timestamptz)) k (d, t) ON device = d AND ts > t", "d#", "1970-01-01 02:#0Z"),
]
ODD_VALUES = [None, "0", "-1", "2147483647", "{}", "{1,NULL}", "{1,1,2,3,5}", "decade", "20 minutes", "infinity"]
# Changes by another session, and by the one that has the statements.
DEFINITIONS = [
    "ALTER TABLE items RENAME n TO m; ALTER TABLE items ADD n int DEFAULT #; ALTER TABLE items DROP m",
    "DROP TABLE items; " + ITEMS.format("", "#") + "; GRANT SELECT ON items TO reader",
    "ALTER TABLE items DROP CONSTRAINT IF EXISTS items_pkey",
    "CREATE OR REPLACE VIEW even AS SELECT count(*)::int + # AS id FROM readings",
    LOOKUP.format("#"),
    "UPDATE items SET n = n + 1",
    "REVOKE SELECT ON items FROM reader",
    "REVOKE SELECT ON readings FROM reader",
    *["GRANT SELECT ON items TO reader; GRANT SELECT ON readings TO reader"] * 2,
]
GRANTS = ["REVOKE EXECUTE ON FUNCTION n_of FROM PUBLIC", "GRANT EXECUTE ON FUNCTION n_of TO PUBLIC", "GRANT USAGE ON SCHEMA other TO reader"]
SETTINGS = [
    "SET TimeZone = 'Asia/Kolkata'",
    "SET TimeZone = 'UTC'",
    "SET search_path = other, public",
    "SET search_path = public",
    "SET ROLE reader",
    "RESET ROLE",
    ITEMS.format("", "#").replace("CREATE", "CREATE TEMP"),
    "DISCARD TEMP",
]


def outcome(result):
    """Returns the SQLSTATE of a result, or its types and its sorted rows."""
    columns = range(result.nfields)
    rows = sorted(([result.get_value(row, column) for column in columns] for row in range(result.ntuples)), key=str)
    return result.error_field(ord("C")) or ([result.ftype(column) for column in columns], rows)


class Prepared:
    """A named statement of the extended protocol, whose parameters have no declared types."""

    def __init__(self, db, text):
        self.connection, self.name = db.pgconn, str(hash(text)).encode()
        error = self.connection.prepare(self.name, text.encode()).error_message
        assert not error, (text, error)

    def parameter_type(self):
        return self.connection.describe_prepared(self.name).param_type(0)

    def run(self, values, digit=0):
        return outcome(self.connection.exec_prepared(self.name, [value and value.replace("#", str(digit)).encode() for value in values]))


def phases(node):
    found = re.findall(r'^cnosdb_statement_phases_total\{phase="(\w+)"\} (\S+)', requests.get(f"{node.http}/metrics").text, re.MULTILINE)
    return {phase: float(count) for phase, count in found}


def create(db, statements):
    for statement in statements:
        db.execute(statement)


class Counters(unittest.TestCase):
    def assert_prepares_nothing(self, node, statement, values):
        """The first runs make the plan. A change of the catalog in the background may outdate it once more."""
        for digits in range(2), range(2, 6), range(6, 10):
            before = phases(node)
            for digit in digits:
                self.assertIsInstance(statement.run(values, digit), tuple)
            if len(before) == 4 and phases(node) == before:
                return
        self.fail(f"{before} became {phases(node)}")

    def test_a_repeated_execute_parses_prints_analyzes_and_optimizes_nothing(self):
        for tenant in TENANTS:
            with started(sys.argv[1], MODE) as node, node.connect(dbname=tenant) as db:
                create(db, SCHEMA)
                for text, *values in QUERIES:
                    with self.subTest(text, tenant=tenant):
                        statement = Prepared(db, text)
                        with_literals = statement.run(values)
                        self.assert_prepares_nothing(node, statement, values)
                        self.assertEqual(statement.run(values), with_literals)
                self.assertNotIn(0, phases(node).values())

    def test_ten_thousand_trigger_calls_parse_the_body_once(self):
        body = "BEGIN IF NEW.id % 2 = 0 THEN NEW.f := NEW.id * 1.5 + 32; END IF; RETURN NEW; END"
        with started(sys.argv[1], MODE) as node, node.connect(dbname="postgres") as db:
            db.execute(f"CREATE TABLE t (id int PRIMARY KEY, f float8); CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$ {body} $$")
            db.execute("CREATE TRIGGER fill BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fill()")
            insert = Prepared(db, "INSERT INTO t (id) SELECT generate_series(1, 10000)")
            before = phases(node)
            insert.run([])
            added = {phase: count - before[phase] for phase, count in phases(node).items()}
            self.assertEqual(added["parse"], 1)
            self.assertLess(max(added.values()), 20, added)
            self.assertEqual(db.execute("SELECT count(f), max(f) FROM t").fetchone(), (5000, 15032))

    def test_the_clock_and_the_settings_are_read_by_each_run(self):
        with started(sys.argv[1], MODE) as node, node.connect(dbname="postgres") as db:
            query = Prepared(db, "SELECT now(), statement_timestamp(), current_setting('app.n'), random()")

            def distinct_counts():
                rows = [db.execute(f"SET app.n = {n}") and query.run([])[1][0] for n in range(5)]
                return [len(set(column)) for column in zip(*rows)]

            self.assertEqual(distinct_counts(), [5, 5, 5, 5])
            with db.transaction():
                self.assertEqual(distinct_counts(), [1, 5, 5, 5])


class Staleness(unittest.TestCase):
    def compare(self, admin, node):
        """Runs the statements in two sessions, of which one caches no plan, around each random change."""
        draw, failures = random.Random(SEED), set()
        create(admin, [*SCHEMA, "CREATE SCHEMA other", ITEMS.format("other.", 7), "CREATE ROLE reader", DEFINITIONS[-1]])
        with node.connect(dbname=admin.info.dbname) as cached, node.connect(dbname=admin.info.dbname, options="-c plan_cache_mode=force_custom_plan") as fresh:
            queries = [*QUERIES, ("SELECT id FROM even WHERE id > $1", "#")]
            pairs = [(text, values, Prepared(cached, text), Prepared(fresh, text)) for text, *values in queries]
            for step in range(STEPS):
                chosen = draw.sample(pairs, 5)
                if step % 3 == 0:
                    change = draw.choice(SETTINGS[4:6]).encode()
                    self.assertEqual(outcome(cached.pgconn.exec_(change)), outcome(fresh.pgconn.exec_(change)))
                for _, values, statement, _ in chosen * 2:
                    statement.run(values)
                if step % 2:
                    admin.execute(change := draw.choice(DEFINITIONS + GRANTS).replace("#", str(step)))
                else:
                    change = draw.choice(SETTINGS).replace("#", str(step)).encode()
                    self.assertEqual(outcome(cached.pgconn.exec_(change)), outcome(fresh.pgconn.exec_(change)))
                for text, values, statement, judge in chosen:
                    for given in values, [draw.choice([value, draw.choice(ODD_VALUES)]) for value in values]:
                        wanted = judge.run(given, step % 10)
                        self.assertEqual(statement.run(given, step % 10), wanted, (SEED, step, change, text, given))
                        failures.add(isinstance(wanted, bytes) and wanted)
        self.assertLessEqual({False, b"42501"}, failures)

    def test_cached_and_fresh_runs_agree_in_postgres_mode(self):
        with started(sys.argv[1], MODE) as node, node.connect(dbname="postgres") as admin:
            self.compare(admin, node)

    def test_cached_and_fresh_runs_agree_when_another_node_changes_the_catalog(self):
        with Cluster(sys.argv[1]) as cluster:
            first, _, last = (cluster.add() for _ in range(3))
            with first.connect() as admin:
                self.compare(admin, last)


class BesidePostgres(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.judge = cls.enterClassContext(psycopg.connect(cls.enterClassContext(servers.postgres()), autocommit=True))
        node = cls.enterClassContext(started(sys.argv[1], MODE))
        cls.default, cls.mode = (cls.enterClassContext(node.connect(dbname=tenant)) for tenant in TENANTS)
        for db in cls.judge, cls.default, cls.mode:
            db.execute("SET TimeZone = 'Europe/Berlin'; CREATE TABLE t (id bigint PRIMARY KEY, ts timestamp, f float8, d numeric(6, 2))")
            db.execute("INSERT INTO t VALUES (1, '2026-01-01 10:00', 0.1, 0.25)")

    def compare(self, text, value):
        with self.subTest(text):
            ours, judge = Prepared(self.default, text), Prepared(self.judge, text)
            wanted = judge.run([value])
            self.assertEqual(ours.parameter_type(), judge.parameter_type())
            self.assertEqual([ours.run([value]) for _ in range(3)], [wanted] * 3)

    def test_other_arguments_decide_the_type_of_a_parameter(self):
        self.compare("SELECT date_bin('1 day', ts, $1) FROM t", "2020-06-01")
        self.compare("SELECT date_bin('1 day', $1, ts) FROM t", "2026-06-01")
        self.compare("UPDATE t SET f = f RETURNING date_bin('1 day', ts, $1)", "2020-06-01")
        self.compare("WITH w AS (UPDATE t SET f = f RETURNING date_bin('1 day', ts, $1)) SELECT * FROM w", "2020-06-01")
        self.compare("SELECT generate_series($1, ts, interval '1 hour') FROM t", "2026-01-01 09:00")
        self.compare("SELECT * FROM generate_series(1, $1)", "2")
        self.compare("SELECT power(d, $1) FROM t", "2")
        self.compare("SELECT f FROM t WHERE id < $1 AND coalesce($1, 0) > 0", "5000000000")

    def test_the_first_place_of_a_parameter_keeps_its_fraction(self):
        for condition in "f < $1 AND coalesce($1, 0) > 0", "d < $1 AND greatest($1, 0) > 0", "f < $1 AND $1::int = 0":
            self.compare(f"SELECT f FROM t WHERE {condition}", "0.4")
            self.compare(f"UPDATE t SET f = f WHERE {condition} RETURNING f", "0.4")

    def test_a_time_beside_whole_seconds_keeps_its_fraction(self):
        time = "2026-01-01 10:00:00.5"
        for form in "{} >= $1", "{} >= $1::timestamp", "{} IN ($1)", "greatest({}, $1)", "$1 - {}", "nullif({}, $1)", f"{{}} = '{time}', ts < $1":
            self.compare(f"SELECT {form.format('ts::timestamp(0)')} FROM t", time)
        self.compare("SELECT f FROM t WHERE ts::timestamptz(3) < $1", "2026-01-01 10:00:00.0004")
        self.compare("SELECT ts::timestamp(0) = ANY($1) FROM t", f'{{"{time}"}}')

    def test_a_compiled_body_follows_its_definition_and_its_records(self):
        function = "CREATE OR REPLACE FUNCTION half(q text) RETURNS text LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN EXECUTE q INTO r; RETURN r.a / {}; END $$"
        for db in self.default, self.mode:
            db.execute(function.format(0))
            query = Prepared(db, "SELECT half($1)")
            for divisor, wanted in (2, [b"3", b"3.5", None, b"4"]), (1, [b"7", b"7", None, b"9"]):
                db.execute(function.format(divisor))
                for items, value in [*zip(["7 a", "7::float8 a", "NULL::int a", "1 b, 9 a"], wanted)] * 3:
                    self.assertEqual(query.run([f"SELECT {items}"]), ([25], [[value]]), items)
                self.assertEqual(query.run(["SELECT 1 b"]), b"42703")


if __name__ == "__main__":
    main()
