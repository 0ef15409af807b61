"""The kind of table that CREATE TABLE makes, and its rows beside PostgreSQL's.

    table_kinds.py CNOSDB_BINARY [CLASS]…

CNOSDB_KINDS_SEED sets the first seed, and CNOSDB_KINDS_SCRIPTS the number of scripts.
"""

import contextlib
import os
import random
import sys
import unittest

import psycopg
import servers
from pods import main

URLS = {}
TIMES = ["'2026-03-29 00:30'", "'2026-03-29 02:30'", "'2026-03-29 03:30'", "'2026-07-01 12:00:00.123456'"]
# Each type has values that a series table would change, or would take although PostgreSQL refuses them.
VALUES = {
    "bigint": ["1", "2", "1541815603606036480", "NULL"],
    "int": ["1", "2", "5000000000", "NULL"],
    "real": ["21.1", "0", "NULL"],
    "double precision": ["0.1", "'NaN'", "NULL"],
    "numeric": ["123456789012345678.91", "0.00000000000123", "1.50", "NULL"],
    "numeric(6, 2)": ["1.005", "12345.6", "NULL"],
    "text": ["'a'", "''", "'007'", "'2026-01-01'", "NULL"],
    "varchar(3)": ["'a'", "'b'", "'too long'", "NULL"],
    "boolean": ["true", "false", "NULL"],
    "date": ["'2026-01-01'", "'2026-01-02'", "NULL"],
    "timestamp": [*TIMES[:2], "'infinity'", "'0001-01-01'", "NULL"],
    "timestamptz": [*TIMES[:2], "'9999-12-31'", "NULL"],
    "jsonb": ["'{\"a\": 1}'", "'[]'", "NULL"],
    "int[]": ["'{1,2}'", "'{}'", "NULL"],
}
KEY_TYPES = ["bigint", "int", "text", "varchar(3)", "date"]


def setUpModule():
    stack = contextlib.ExitStack()
    unittest.addModuleCleanup(stack.close)
    URLS["ours"] = stack.enter_context(servers.cnosdb(sys.argv[1]))
    URLS["judge"] = stack.enter_context(servers.postgres())


def outcome(db, statement):
    """Returns the SQLSTATE, or else the types and the sorted rows as text."""
    result = db.pgconn.exec_(statement.encode())
    columns = range(result.nfields)
    rows = ([result.get_value(row, at) for at in columns] for row in range(result.ntuples))
    return result.error_field(ord("C")) or ([result.ftype(at) for at in columns], sorted(rows, key=repr))


def script(chance):
    """Returns statements about a table `t`. Only CnosDB is to run `create_hypertable`."""
    types = {"k": chance.choice(KEY_TYPES)}
    types |= {f"c{at}": chance.choice(list(VALUES)) for at in range(chance.randrange(4))}
    values = {name: VALUES[sql] for name, sql in types.items()}
    timestamps = [name for name in ("time", "at") if chance.random() < (0.85 if name == "time" else 0.3)]
    for name in timestamps:
        types[name], values[name] = chance.choice(["timestamp", "timestamptz"]), TIMES
    names = chance.sample(list(types), len(types))
    parts = [f"{name} {types[name]}{' NOT NULL' * (chance.random() < 0.15)}" for name in names]
    key = chance.choice([["k"], ["k", *timestamps], [*timestamps, "k"], timestamps or ["k"]])
    listed, kind = ", ".join(key), chance.choice(["PRIMARY KEY", "UNIQUE"])
    later = []
    match chance.randrange(7):
        case 0 | 1:
            parts.append(f"{kind} ({listed})")
        case 2:
            later.append(f"ALTER TABLE t ADD {kind} ({listed})")
        case 3:
            later.append(f"CREATE UNIQUE INDEX ON t ({listed})")
        case 4:
            later.append("ALTER TABLE t ADD COLUMN id serial PRIMARY KEY")
            key = ["id"]
        case _:
            later.append(f"CREATE INDEX ON t ({listed})")
            key = timestamps

    def insert():
        chosen = [name for name in names if name in timestamps or chance.random() < 0.8] or names
        rows = [", ".join(chance.choice(values[name]) for name in chosen) for _ in range(chance.randint(1, 2))]
        columns = "" if chosen == names else f"({', '.join(chosen)})"
        return f"INSERT INTO t {columns} VALUES ({'), ('.join(rows)})"

    rest = [insert() for _ in range(6)]
    if key != ["id"] and (times := [name for name in timestamps if name in key]) and chance.random() < 0.4:
        call = f"SELECT create_hypertable('t', '{chance.choice(times)}', migrate_data => true)"
        rest.insert(chance.choice([0, 3]), call)
    return [f"CREATE TABLE t ({', '.join(parts)})", *later, *rest]


class Case(unittest.TestCase):
    def setUp(self):
        self.db, self.judge = (
            self.enterContext(psycopg.connect(URLS[name], autocommit=True, options="-c TimeZone=Europe/Berlin"))
            for name in ("ours", "judge")
        )
        self.notices = []
        self.db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))
        for db in self.db, self.judge:
            self.addCleanup(db.execute, "DROP TABLE IF EXISTS t, u, s CASCADE")

    def kind(self, table="t"):
        definition = self.db.execute(f"SHOW CREATE TABLE {table}").fetchone()[0]
        return "ordinary" if "USING heap" in definition else "hypertable" if "hypertable" in definition else "series"

    def assert_refused(self, statement, sqlstate, hint):
        with self.assertRaises(psycopg.Error, msg=statement) as caught:
            self.db.execute(statement)
        self.assertEqual(caught.exception.sqlstate, sqlstate, statement)
        self.assertIn(hint, caught.exception.diag.message_hint or "", statement)

    def compare(self, statements):
        for statement in statements:
            if "create_hypertable" in statement:
                self.db.execute(statement)
            else:
                self.assertEqual(outcome(self.db, statement), outcome(self.judge, statement), statement)
        self.assertEqual(outcome(self.db, "SELECT * FROM t"), outcome(self.judge, "SELECT * FROM t"))

    def drop(self):
        for db in self.db, self.judge:
            db.execute("DROP TABLE IF EXISTS t, u CASCADE")


class BesidePostgres(Case):
    def test_seeded_definitions_and_inserts_give_the_rows_of_postgresql(self):
        first = int(os.environ.get("CNOSDB_KINDS_SEED", "0"))
        for seed in range(first, first + int(os.environ.get("CNOSDB_KINDS_SCRIPTS", "80"))):
            statements = script(random.Random(seed))
            with self.subTest(seed=seed, script=";\n".join(statements)):
                self.drop()
                # A statement with two faults may report either, so only its refusal is compared.
                for statement in statements:
                    ours = outcome(self.db, statement)
                    is_taken = "create_hypertable" in statement or isinstance(outcome(self.judge, statement), tuple)
                    self.assertEqual(isinstance(ours, tuple), is_taken, (statement, ours))
                self.compare([])

    def test_what_no_hypertable_can_have_makes_an_ordinary_table(self):
        plain = "CREATE TABLE t (time timestamptz, k int)"
        keyed = "CREATE TABLE u (time timestamptz, k int, PRIMARY KEY (time, k))"
        for statements in (
            ["CREATE TABLE t (time timestamptz, k int, r int4range, EXCLUDE USING gist (r WITH &&))"],
            ["CREATE TABLE t (time timestamptz, k int, UNIQUE NULLS NOT DISTINCT (time, k))"],
            ["CREATE TABLE t (time timestamptz, k int, grid int[][])"],
            [keyed, "CREATE TABLE t (time timestamptz, k int, FOREIGN KEY (time, k) REFERENCES u)"],
            [keyed, plain, "ALTER TABLE t ADD FOREIGN KEY (time, k) REFERENCES u"],
            [plain, "ALTER TABLE t ADD PRIMARY KEY (k)", "CREATE TABLE u (k int REFERENCES t)"],
            [plain, "BEGIN", "CREATE UNIQUE INDEX ON t (time, k) WHERE k > 0", "COMMIT"],
            [plain, "ALTER TABLE t ALTER time DROP NOT NULL"],
            ["BEGIN", plain, "ALTER TABLE t ADD COLUMN id serial PRIMARY KEY", "COMMIT"],
        ):
            with self.subTest(statements[-1]):
                self.drop()
                self.compare([*statements, "INSERT INTO t (time, k) VALUES (NULL, 1), ('infinity', NULL)"])
                self.assertEqual(self.kind(), "ordinary")


class Rule(Case):
    def test_a_table_with_rows_keeps_its_kind(self):
        self.db.execute("CREATE TABLE t (time timestamptz, k int); INSERT INTO t VALUES (now(), 1)")
        self.assert_refused("ALTER TABLE t ADD PRIMARY KEY (k)", "42P16", "USING heap")
        self.db.execute("SELECT create_hypertable('t', 'time')")
        self.assertEqual(self.kind(), "hypertable")

    def test_the_default_access_method_counts_as_using_heap(self):
        self.db.execute("SET default_table_access_method = heap; CREATE TABLE t (time timestamptz, v DOUBLE)")
        self.db.execute("RESET default_table_access_method; CREATE TABLE u (time timestamptz, v DOUBLE)")
        self.assertEqual([self.kind("t"), self.kind("u")], ["ordinary", "hypertable"])

    def test_each_refusal_names_the_kind_that_would_do(self):
        self.db.execute("CREATE TABLE t (time timestamptz, v DOUBLE); CREATE TABLE u (v DOUBLE, s STRING)")
        self.assert_refused("INSERT INTO t VALUES (NULL, 1)", "23502", "USING heap")
        self.assert_refused("INSERT INTO t VALUES ('9999-12-31', 1)", "22008", "USING heap")
        self.assert_refused("INSERT INTO u (time, v) VALUES (now(), 1)", "42703", "USING series")
        self.assert_refused("CREATE TABLE s (v BIGINT UNSIGNED)", "0A000", "USING series")
        self.assert_refused("CREATE TABLE s (v BIGINT UNIQUE, TAGS(host))", "0A000", "hypertable")

    def test_an_ordinary_table_is_told_that_the_ttl_does_not_apply(self):
        self.db.execute("CREATE DATABASE brief WITH TTL '30d'")
        self.db.execute("CREATE TABLE brief.timed (time timestamptz, v int)")
        self.assertEqual(self.notices, [])
        self.db.execute("CREATE TABLE brief.logged (at timestamptz, v int)")
        self.assertRegex("".join(self.notices), "ordinary table.*TTL")

    def test_a_copy_of_an_ordinary_table_does_not_expire(self):
        self.db.execute("CREATE DATABASE copies WITH TTL '30d'; USE copies")
        self.db.execute("CREATE TABLE s (id int PRIMARY KEY, time timestamptz); INSERT INTO s VALUES (1, '2001-01-01')")
        self.db.execute("CREATE TABLE t AS SELECT * FROM s; CREATE TABLE u AS SELECT now() AS time")
        self.assertEqual([self.kind("t"), self.kind("u")], ["ordinary", "hypertable"])
        self.assertEqual(self.db.execute("SELECT id FROM t").fetchall(), [(1,)])

    def test_an_empty_table_can_become_a_partition(self):
        self.compare([
            "CREATE TABLE t (time timestamptz NOT NULL, v int) PARTITION BY RANGE (time)",
            "CREATE TABLE u (LIKE t INCLUDING ALL)",
            "ALTER TABLE t ATTACH PARTITION u FOR VALUES FROM ('2029-01-01') TO ('2030-01-01')",
            "INSERT INTO t VALUES ('2029-06-01', 1)",
            "SELECT * FROM u",
        ])

    def test_a_table_of_a_query_loses_no_digit_and_no_row(self):
        amount = "123456789012345678.123456789012"
        self.db.execute("CREATE TABLE s (amount numeric, TAGS(host, request))")
        for request in "ab":
            self.db.execute(f"INSERT INTO s VALUES ('2026-01-01 00:00:00.000000001Z', 'h', '{request}', {amount})")
        self.assert_refused("CREATE TABLE t AS SELECT * FROM s", "22008", "USING series")
        self.assert_refused("CREATE TABLE t AS WITH gone AS (DELETE FROM s RETURNING *) SELECT * FROM gone", "22008", "")
        self.assert_refused("CREATE TABLE t TAGS (host) AS SELECT * FROM s", "23505", "")
        self.db.execute("CREATE TABLE t TAGS (host, request) AS SELECT * FROM s")
        self.db.execute("CREATE TABLE u AS SELECT date_trunc('second', time) AS time, amount FROM s")
        self.assertEqual([self.kind("t"), self.kind("u")], ["series", "hypertable"])
        for table in "tu":
            self.assertEqual(self.db.execute(f"SELECT amount::text FROM {table}").fetchall(), [(amount,)] * 2)


if __name__ == "__main__":
    main()
