"""Bound writes: their values beside PostgreSQL, their reuse, and EXPLAIN.

    bound_writes.py CNOSDB_BINARY [CLASS]…

CNOSDB_WRITE_NODES sets the number of nodes.
"""

import contextlib
import itertools
import os
import re
import sys
import unittest

import psycopg
import requests
import servers
from clusters import Cluster
from node import refusal
from pods import main

TIME = "time timestamptz NOT NULL DEFAULT '2026-01-01Z'"
HEAP, HYPERTABLE, SERIES = "USING heap", "WITH (tsdb.hypertable)", "USING series"
NODES, URLS = [], {}


def setUpModule():
    stack = contextlib.ExitStack()
    unittest.addModuleCleanup(stack.close)
    cluster = stack.enter_context(Cluster(sys.argv[1]))
    NODES.extend(cluster.add() for _ in range(int(os.environ.get("CNOSDB_WRITE_NODES", "1"))))
    URLS["judge"] = stack.enter_context(servers.postgres())
    with NODES[0].connect() as db:
        db.execute("CREATE TENANT app WITH mode = 'postgresql'")


def outcome(db, statement):
    """Returns the SQLSTATE, or the sorted rows as text."""
    result = db.pgconn.exec_(statement.encode())
    rows = ([result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples))
    return result.error_field(ord("C")) or sorted(rows, key=repr)


class Case(unittest.TestCase):
    def setUp(self):
        self.judge = self.enterContext(psycopg.connect(URLS["judge"], autocommit=True))
        self.mode = self.enterContext(NODES[-1].connect(dbname="app"))
        self.default = self.enterContext(NODES[-1].connect())

    def compare(self, sessions, setup, statements, cleanup):
        """Compares the answers and the table `t` after each statement. `sessions` have the storage of that table."""

        def run(db, storage):
            for statement in setup:
                db.execute(statement.replace("STORAGE", storage))
            answers = [(outcome(db, statement), outcome(db, "SELECT * FROM t")) for statement in statements]
            db.execute(cleanup)
            return answers

        self.judge.execute("SET TIME ZONE 'UTC'")
        wanted = run(self.judge, "")
        for db, storage in sessions:
            with self.subTest(database=db.info.dbname, options=db.info.options, storage=storage):
                for statement, right, got in zip(statements, wanted, run(db, storage), strict=True):
                    self.assertEqual(got, right, statement)


class Values(Case):
    maxDiff = None

    def test_the_subquery_of_several_columns_runs_once(self):
        table = f"CREATE TABLE t ({TIME}, k text, a bigint, b text, PRIMARY KEY (time, k)) STORAGE"
        row = "SET (a, b) = (SELECT n, 'INV-' || n FROM nextval('s') n)"
        statements = [
            f"UPDATE t {row} WHERE k = 'x'",
            f"UPDATE t {row}",
            f"INSERT INTO t (k) VALUES ('x') ON CONFLICT (time, k) DO UPDATE {row}",
            f"MERGE INTO t USING (SELECT 'y' AS j) u ON k = j WHEN MATCHED THEN UPDATE {row}",
            "UPDATE t SET (a, b) = (SELECT n, t.k || n FROM (SELECT nextval('s') + t.a AS n) q) WHERE k = 'y'",
            "UPDATE t SET (b, a) = (SELECT 'x'::char(3), 2), k = k || '!'",
            "UPDATE t SET (a, b) = (SELECT count(*), max(o.k) FROM t o WHERE o.k < t.k)",
            "UPDATE t SET (a, b) = (SELECT count(*), 'none' FROM t o WHERE o.k = t.b)",
            "UPDATE t SET (a, b) = (SELECT 1, 'found' FROM t o WHERE o.a = t.a + 1)",
            "UPDATE t SET (a, b) = (SELECT 1, k FROM t)",
            "UPDATE t SET (a, b) = (SELECT 7, NULL)",
            "UPDATE t SET (a, b) = (SELECT 1, 'x' WHERE false)",
        ]
        sessions = (self.mode, HEAP), (self.default, HYPERTABLE), (self.default, SERIES)
        self.compare(sessions, ["CREATE SEQUENCE s", table, "INSERT INTO t (k) VALUES ('x'), ('y')"], statements, "DROP TABLE t; DROP SEQUENCE s")

    def test_currval_reads_the_number_of_its_own_row(self):
        table = f"CREATE TABLE t ({TIME}, id serial, code text DEFAULT 'A' || currval('t_id_seq'), v int) STORAGE"
        statements = [
            "INSERT INTO t (v) VALUES (1), (2), (1 + 2)",
            "INSERT INTO t (v) SELECT generate_series(4, 6)",
            "INSERT INTO t (id, code) VALUES (DEFAULT, DEFAULT), (nextval('t_id_seq'), DEFAULT), (DEFAULT, 'own')",
            "INSERT INTO t (id, code) VALUES (nextval('t_id_seq'), currval('t_id_seq')), (nextval('t_id_seq'), currval('t_id_seq'))",
            "MERGE INTO t USING generate_series(1, 2) g ON false WHEN NOT MATCHED THEN INSERT (v) VALUES (0)",
            "UPDATE t SET code = 'B' || currval('t_id_seq'), id = DEFAULT WHERE v = 0",
            "UPDATE t SET id = nextval('t_id_seq'), code = 'C' || currval('t_id_seq') WHERE v = 0",
            "UPDATE t SET id = DEFAULT, code = DEFAULT WHERE v = 0",
        ]
        self.compare([(self.default, HYPERTABLE), (self.default, HEAP)], [table], statements, "DROP TABLE t")
        statements += ["INSERT INTO t (code) VALUES ('D' || currval('t_id_seq'))", "INSERT INTO t (id, v) VALUES (DEFAULT, lastval()), (DEFAULT, lastval())"]
        statements += ["MERGE INTO t USING generate_series(1, 2) g ON false WHEN NOT MATCHED THEN INSERT (v) VALUES (currval('t_id_seq'))"]
        self.compare([(self.mode, HEAP)], [table], statements, "DROP TABLE t")

    def test_queries_and_returning_read_the_numbers_of_their_own_rows(self):
        table = f"CREATE TABLE t ({TIME}, id serial, k int NOT NULL, x bigint, y bigint DEFAULT currval('s'), UNIQUE (time, k)) STORAGE"
        setup, cleanup = ["CREATE SEQUENCE s", "SELECT nextval('s')", table], "DROP TABLE t; DROP SEQUENCE s"
        own = "RETURNING k, id, currval('t_id_seq'), lastval()"
        statements = [
            "SELECT g, currval('s'), nextval('s') + 1, 'n' || currval('s'), lastval() FROM generate_series(1, 3) g",
            "SELECT n, currval('s') FROM (SELECT nextval('s') AS n FROM generate_series(1, 3)) q",
            "INSERT INTO t (k, x, y) SELECT g, nextval('s'), currval('s') FROM generate_series(1, 3) g",
            "INSERT INTO t (k, x) SELECT g, nextval('s') FROM generate_series(4, 6) g ORDER BY g DESC",
            f"INSERT INTO t (k) SELECT generate_series(7, 9) {own}",
            f"INSERT INTO t (k) VALUES (10), (11) {own}",
            f"INSERT INTO t (k) SELECT 0 WHERE false {own}",
            f"INSERT INTO t (k) VALUES (12), (1), (13), (2) ON CONFLICT DO NOTHING {own}",
            "SELECT currval('t_id_seq'), lastval()",
            f"INSERT INTO t (k) VALUES (14), (1), (2) ON CONFLICT (time, k) DO UPDATE SET x = nextval('s') {own}",
            "UPDATE t SET x = nextval('s') * 0 WHERE k < 4 RETURNING currval('s')",
            "DELETE FROM t WHERE k < 4 RETURNING nextval('s'), currval('s')",
        ]
        self.compare([(self.default, HYPERTABLE), (self.default, HEAP)], setup, statements, cleanup)
        statements += [
            "INSERT INTO t (k, x) SELECT g, currval('t_id_seq') FROM generate_series(20, 22) g",
            "INSERT INTO t (k, x) SELECT g, lastval() FROM generate_series(23, 29) g LIMIT 2",
            "INSERT INTO t (k, x) SELECT g, nextval('t_id_seq') FROM generate_series(30, 32) g",
            "INSERT INTO t (k, x) VALUES (40, nextval('t_id_seq'))",
            "INSERT INTO t (k, x) VALUES (41, nextval('t_id_seq')), (42, nextval('t_id_seq'))",
            "INSERT INTO t (k, y, x) VALUES (43, nextval('s'), nextval('s'))",
        ]
        self.compare([(self.mode, HEAP), (self.mode, HYPERTABLE)], setup, statements, cleanup)
        series = f"CREATE TABLE t ({TIME}, k text, x bigint, y bigint, PRIMARY KEY (time, k)) STORAGE"
        statements = [statements[2], statements[10].replace("k < 4", "k < '4'")]
        self.compare([(self.default, SERIES)], [*setup[:2], series], statements, cleanup)

    def test_each_row_takes_its_numbers_before_the_next_in_joins_and_series(self):
        setup = ["CREATE SEQUENCE s", f"CREATE TABLE t ({TIME}, k text, x bigint, y bigint, PRIMARY KEY (time, k)) STORAGE"]
        own = "RETURNING k, x, currval('s')"
        statements = [
            "SELECT nextval('s'), nextval('s') FROM generate_series(1, 3)",
            f"INSERT INTO t (k, x, y) SELECT g, nextval('s'), nextval('s') FROM generate_series(1, 3) g {own}",
            f"INSERT INTO t (k, x) VALUES ('5', nextval('s')), ('4', nextval('s')) {own}",
            f"INSERT INTO t (k, x) VALUES ('6', nextval('s')), ('1', nextval('s')), ('7', nextval('s')) ON CONFLICT DO NOTHING {own}",
            "UPDATE t SET x = nextval('s') * 0 + n FROM (VALUES ('1', 1), ('2', 2), ('3', 3)) v (key, n) WHERE k = key RETURNING currval('s')",
        ]
        self.compare([(self.mode, HEAP), (self.default, HYPERTABLE), (self.default, SERIES)], setup, statements, "DROP TABLE t; DROP SEQUENCE s")

    def test_a_subquery_among_values_gives_one_value_or_null(self):
        queries = "SELECT k FROM t", "SELECT 1.5", "SELECT k FROM t", "SELECT k, k FROM t", "SELECT max(k) + 1 FROM t", "SELECT NULL::int"
        statements = [f"INSERT INTO t (s, k) VALUES (upper('a'), ({query}))" for query in queries]
        statements += ["INSERT INTO t (s) VALUES ((SELECT inet '::1'))", "INSERT INTO t (s) VALUES ((SELECT 'pg_class'::regclass))"]
        self.compare([(self.mode, HEAP), (self.default, HYPERTABLE)], [f"CREATE TABLE t ({TIME}, s text, k int) STORAGE"], statements, "DROP TABLE t")

    def test_a_row_keeps_its_numbers_through_its_triggers(self):
        body = "IF NEW.k = 2 THEN RETURN NULL; END IF; PERFORM nextval('s'); NEW.x := currval('t_id_seq'); RETURN NEW;"
        setup = [
            "CREATE SEQUENCE s",
            f"CREATE TABLE t ({TIME}, id serial, k int NOT NULL, x bigint, UNIQUE (time, k)) STORAGE",
            f"CREATE FUNCTION numbered() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} END $$",
            "CREATE TRIGGER numbered BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION numbered()",
        ]
        own = "RETURNING k, currval('t_id_seq'), currval('s'), lastval()"
        statements = [
            f"INSERT INTO t (k) VALUES (1), (2), (3) {own}",
            "INSERT INTO t (k) SELECT generate_series(4, 6)",
            f"INSERT INTO t (k) VALUES (7), (1), (2), (8) ON CONFLICT (time, k) DO UPDATE SET x = 0 {own}",
            "UPDATE t SET x = 0 RETURNING currval('s')",
            "SELECT currval('t_id_seq'), lastval()",
        ]
        self.compare([(self.mode, HEAP), (self.default, HYPERTABLE)], setup, statements, "DROP TABLE t; DROP SEQUENCE s; DROP FUNCTION numbered")

    def test_a_new_table_gets_the_domain_behind_values(self):
        for db in self.mode, self.default:
            db.execute("CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TABLE t AS SELECT 1::positive AS p")
            for query in "VALUES (1::positive)", "SELECT (SELECT p FROM t)", "SELECT first_value(p) OVER () FROM t":
                db.execute(f"CREATE TABLE made (p) AS {query}")
                self.assertEqual(outcome(db, "UPDATE made SET p = -1"), b"23514", query)
                db.execute("DROP TABLE made")
            self.assertEqual(outcome(db, "UPDATE t SET p = -1"), b"23514")
            db.execute("DROP TABLE t; DROP DOMAIN positive")

    def test_copy_computes_defaults_of_one_sequence_row_by_row(self):
        db = self.mode
        db.execute("CREATE SEQUENCE c; CREATE TABLE copied (v int, a int DEFAULT nextval('c'), b text DEFAULT 'B' || nextval('c'))")
        with db.cursor().copy("COPY copied (v) FROM STDIN WHERE v > 0") as copy:
            copy.write("1\n2\n0\n")
        self.assertEqual(db.execute("SELECT * FROM copied ORDER BY v").fetchall(), [(1, 1, "B2"), (2, 3, "B4")])

    def test_an_assignment_casts_by_the_sql_type(self):
        columns = "ip inet, ips inet[], at time, span tstzrange, s text, v varchar(40), ss text[], net cidr, i interval"
        setup = [
            "SET TIME ZONE 'Asia/Tokyo'",
            f"CREATE TABLE t ({TIME}, k int, {columns}, PRIMARY KEY (time, k)) STORAGE",
            "INSERT INTO t (k, ip, ips, at, span) VALUES (1, '10.0.0.1', '{::1,NULL}', '01:02:03.5', '[2026-01-01,2026-01-02)')",
        ]
        statements = [
            "UPDATE t SET s = ip, ss = ips, i = at, net = set_masklen(ip, 8) WHERE k = 1",
            "UPDATE t SET s = span, v = (SELECT ip)",
            "INSERT INTO t (k, s, v, i) SELECT 2, ip, net, at FROM t",
            "INSERT INTO t (k, s, i) VALUES (3, (SELECT ip FROM t WHERE k = 1), time '04:05')",
            "INSERT INTO t (k, ip) VALUES (3, '::2') ON CONFLICT (time, k) DO UPDATE SET s = excluded.ip",
            "MERGE INTO t USING t u ON t.k = u.k + 2 WHEN MATCHED THEN UPDATE SET (s, v) = (SELECT u.ip, u.ip + 1)",
        ]
        self.compare([(self.default, HYPERTABLE), (self.default, HEAP)], setup, statements, "DROP TABLE t")
        statements += ["INSERT INTO t (k, s) VALUES (4, '10.0.0.4'::inet)"]
        self.compare([(self.mode, HEAP)], setup, statements, "DROP TABLE t")

    def test_every_assignment_that_postgresql_allows_gives_its_result(self):
        values = {
            "bool": "t", "int2": "-7", "int4": "70000", "int8": "5000000000", "float4": "0.1", "float8": "2.5", "numeric": "2.50",
            "numeric(6,1)": "-0.5", "text": "ab ", "varchar(3)": "a", "char(4)": "q", "bytea": "\\x01", "date": "2026-01-31",
            "time": "23:30:00.5", "timetz": "10:00+02", "timestamp": "2026-03-29 02:30:00.6", "timestamp(0)": "2026-01-01 10:00",
            "timestamptz": "2026-01-01 23:30Z", "interval": "1 mon 2 hours", "uuid": "a" * 32, "json": '{"b":1, "a":2}',
            "jsonb": '{"b":1, "a":2}', "inet": "10.1.2.3/8", "cidr": "10.0.0.0/8", "tstzrange": "[2026-01-01,)", "int4[]": "{1,NULL}",
            "float8[]": "{2.5}", "text[]": "{a}", "inet[]": "{::1}", "tstzrange[]": '{"[2026-01-01,)"}',
        }  # fmt: skip
        columns = ", ".join(f"from_{at} {name} DEFAULT '{value}', to_{at} {name}" for at, (name, value) in enumerate(values.items()))
        for db in self.judge, self.mode:
            db.execute(f"SET TIME ZONE 'Europe/Berlin'; CREATE TABLE casts ({columns}); INSERT INTO casts DEFAULT VALUES")
        wanted, got = {}, {}
        for (source, source_type), (target, target_type) in itertools.product(enumerate(values), repeat=2):
            statement = f"UPDATE casts SET to_{target} = from_{source} RETURNING to_{target}"
            if (answer := outcome(self.judge, statement)) != b"42804":
                wanted[source_type, target_type], got[source_type, target_type] = answer, outcome(self.mode, statement)
        self.assertGreater(len(wanted), 150)
        self.assertEqual({pair: (got[pair], wanted[pair]) for pair in wanted if got[pair] != wanted[pair]}, {})

    def test_a_string_gets_the_text_of_a_value_and_not_its_inner_form(self):
        values = "'ab  '::bpchar", "'(0,1)'::tid", "pg_typeof(1)", "ARRAY[tstzrange('2026-01-01', NULL)]"
        statements = [form.format(value) for value in values for form in ("INSERT INTO t (s) VALUES ({})", "UPDATE t SET s = {}")]
        statements += ["INSERT INTO t (s) SELECT * FROM unnest('{007}'::int[]::text[])"]
        setup = ["SET TIME ZONE 'Asia/Tokyo'", f"CREATE TABLE t ({TIME}, s text) STORAGE"]
        self.compare([(self.mode, HEAP), (self.mode, HYPERTABLE)], setup, statements, "DROP TABLE t")

    def test_a_write_takes_a_string_for_an_address(self):
        db = self.default
        db.execute("CREATE TABLE hosts (s text, ip inet, within bool); INSERT INTO hosts VALUES ('10.1.2.3/8', '10.0.0.1')")
        updated = db.execute("UPDATE hosts SET s = host(s), within = ip << s RETURNING s, within")
        self.assertEqual(updated.fetchall(), [("10.1.2.3", True)])

    def test_a_written_value_follows_the_extensions_as_a_query_does(self):
        db = self.mode
        db.execute("CREATE TABLE meant (at timestamptz, s text); INSERT INTO meant VALUES ('2026-01-01')")

        def check(value):
            self.assertEqual(outcome(db, f"UPDATE meant SET s = {value} RETURNING s"), outcome(db, f"SELECT ({value})::text FROM meant"))

        check("time_bucket('1 day', at, NULL::text)")
        shape = "ST_GeomFromText('POINT(1 2)')::text"
        before = outcome(db, f"SELECT {shape}")
        check(shape)
        db.execute("CREATE EXTENSION postgis")
        self.assertNotEqual(outcome(db, f"SELECT {shape}"), before)
        check(shape)

    def test_a_view_with_renamed_columns_takes_writes_beside_other_tables(self):
        setup = [
            f"CREATE TABLE t ({TIME}, id int, val int, m int, PRIMARY KEY (time, id)) STORAGE",
            "CREATE TABLE u (k int PRIMARY KEY, m int); INSERT INTO u VALUES (1, 10), (2, 20)",
            "INSERT INTO t (id, val, m) VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0)",
            "CREATE VIEW v AS SELECT time, id AS device, val AS reading, val * 2 AS twice FROM t WHERE id <> 2",
        ]
        statements = [
            "UPDATE v SET reading = m FROM u WHERE device = k",
            "UPDATE v SET reading = twice + m FROM u WHERE device = k RETURNING device, twice, m",
            "UPDATE v SET reading = (SELECT max(m) + reading FROM u WHERE k <= device)",
            "INSERT INTO v (device) VALUES (1) ON CONFLICT (time, device) DO UPDATE SET reading = (SELECT min(m) FROM u) RETURNING (SELECT twice)",
            "UPDATE v SET reading = val FROM u",
            "UPDATE v SET reading = 0 FROM (SELECT 1 AS device) o WHERE device = 1",
            "DELETE FROM v USING u WHERE device = k RETURNING reading",
        ]
        self.compare([(self.mode, HEAP), (self.default, HYPERTABLE)], setup, statements, "DROP VIEW v; DROP TABLE t; DROP TABLE u")

    def test_a_returned_row_has_the_type_of_its_table(self):
        statements = [
            "WITH x AS (INSERT INTO t (k, s) VALUES (1, 'a \"b\"'), (2, NULL) RETURNING t) SELECT (t).k, (t).s FROM x",
            "WITH x AS (UPDATE t SET s = s || ',' RETURNING t AS r) SELECT to_jsonb(r), r FROM x",
            "WITH x AS (DELETE FROM t USING t o WHERE o.k < t.k RETURNING o) SELECT row_to_json(o) FROM x",
        ]
        setup = ["CREATE TYPE pair AS (a int, b text)", f"CREATE TABLE t ({TIME}, k int, s text, p pair DEFAULT '(1,x)') STORAGE"]
        self.compare([(self.mode, HEAP), (self.mode, HYPERTABLE)], setup, statements, "DROP TABLE t; DROP TYPE pair")
        self.mode.execute("CREATE TABLE whole (k int, s text); INSERT INTO whole VALUES (1, 'a')")
        for binary in False, True:
            selected, returned = (self.mode.execute(text, binary=binary) for text in ("SELECT whole FROM whole", "UPDATE whole SET k = 1 RETURNING whole"))
            self.assertEqual((returned.description[0].type_code, returned.fetchall()), (selected.description[0].type_code, selected.fetchall()))

    def test_a_literal_for_a_series_table_is_rounded_alike_beside_an_expression(self):
        db = self.default
        db.execute("CREATE TABLE halves (n bigint, m bigint, TAGS(k))")
        db.execute("INSERT INTO halves (time, k, n, m) VALUES ('2026-01-01', 007, 2.5, 2)")
        db.execute("INSERT INTO halves (time, k, n, m) VALUES ('2026-01-02', 007, 2.5, 1 + 1)")
        db.execute("UPDATE halves SET m = -0.5")
        self.assertEqual(db.execute("SELECT k, n, m FROM halves ORDER BY k").fetchall(), [("007", 3, -1)] * 2)


class Reuse(Case):
    def test_a_prepared_write_is_not_bound_again(self):
        def analyses():
            return re.search(r'statement_phases\w*\{phase="analyze"\} (\S+)', requests.get(f"{NODES[-1].http}/metrics").text)[1]

        db = self.mode
        db.execute("CREATE TABLE o (id int PRIMARY KEY, n int CHECK (n > 0), at timestamptz DEFAULT now())")
        db.execute(f"CREATE TABLE h ({TIME}, id int, n int, PRIMARY KEY (time, id)) {HYPERTABLE}")
        db.execute("CREATE TABLE p (id int, n int) PARTITION BY RANGE (id); CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (100)")
        db.execute("CREATE TABLE under (id int PRIMARY KEY, n int); CREATE VIEW shown AS SELECT id AS key, n FROM under WHERE n > 0")
        db.execute(f"CREATE TABLE tagged ({TIME}, k text, n int DEFAULT 7, PRIMARY KEY (time, k)) {SERIES}")
        statements = [
            "INSERT INTO o VALUES (%s + 0, 1) RETURNING id * 2",
            "UPDATE o SET n = n + 1, at = now() + interval '1 day' WHERE id = %s RETURNING n",
            "INSERT INTO h (id, n) VALUES (1, %s) ON CONFLICT (time, id) DO UPDATE SET n = h.n + excluded.n RETURNING n",
            "DELETE FROM o WHERE id = %s RETURNING at",
            "INSERT INTO o VALUES (-1 * %s, (SELECT n FROM o WHERE id = 0)) RETURNING n",
            "UPDATE h SET n = n + 0 * %s WHERE id = 1 AND time = '2026-01-01Z' RETURNING n",
            "INSERT INTO p1 VALUES (%s, 3) RETURNING id + n",
            "INSERT INTO shown VALUES (%s, 1) RETURNING key",
            "UPDATE shown SET n = n + key WHERE key = %s RETURNING n",
            "INSERT INTO tagged (k) VALUES (%s::text) RETURNING k",
        ]
        db.execute("INSERT INTO o VALUES (0, 5)")
        counts, answers = [], []
        for run in range(1, 17):
            answers.append([db.execute(statement, [run], prepare=True).fetchone()[0] for statement in statements])
            counts.append(analyses())
        self.assertEqual(answers[-1][:3], [32, 2, 136])
        self.assertEqual(len({answer[3] for answer in answers}), 16)
        self.assertEqual(answers[-1][4:], [5, 136, 19, 16, 17, "16"])
        # Background work may change the catalog between two rounds.
        self.assertLessEqual(len(set(counts)), 9, counts)

    def test_a_prepared_write_follows_definitions_settings_and_privileges(self):
        db, other = self.mode, self.enterContext(NODES[0].connect(dbname="app"))
        other.execute("CREATE TABLE f (gone int, s text, n int DEFAULT 1); CREATE ROLE clerk; GRANT ALL ON f TO clerk")
        db.execute("SET ROLE clerk; PREPARE add AS INSERT INTO f (s) VALUES ('2026-01-01Z'::timestamptz::text) RETURNING right(s, 3), n")
        for session, change, wanted in (
            (db, "SET TIME ZONE 'UTC'", [[b"+00", b"1"]]),
            (db, "SET TIME ZONE 'Asia/Tokyo'", [[b"+09", b"1"]]),
            (other, "ALTER TABLE f DROP gone, ALTER n SET DEFAULT 2", [[b"+09", b"2"]]),
            (other, "ALTER TABLE f ADD CHECK (n < 2) NOT VALID", b"23514"),
            (other, "REVOKE INSERT ON f FROM clerk", b"42501"),
            (db, "CREATE TEMPORARY TABLE f (n int DEFAULT 3, s text)", [[b"+09", b"3"]]),
        ):
            session.execute(change)
            self.assertEqual([outcome(db, "EXECUTE add") for _ in range(3)], [wanted] * 3, change)

    def test_a_prepared_write_of_a_view_follows_its_definition_and_privileges(self):
        db, other = self.mode, self.enterContext(NODES[0].connect(dbname="app"))
        other.execute("CREATE TABLE old_rows (n int DEFAULT 1, s text); CREATE TABLE new_rows (n int DEFAULT 2, s text)")
        other.execute("CREATE VIEW door AS SELECT * FROM old_rows; CREATE ROLE porter; GRANT INSERT, SELECT ON door TO porter")
        db.execute("SET ROLE porter; PREPARE enter AS INSERT INTO door (s) VALUES ('a') RETURNING n")
        for session, change, wanted in (
            (db, "SELECT 1", [[b"1"]]),
            (other, "CREATE OR REPLACE VIEW door AS SELECT * FROM new_rows", [[b"2"]]),
            (other, "CREATE OR REPLACE VIEW door AS SELECT * FROM new_rows WHERE n < 2 WITH CHECK OPTION", b"44000"),
            (other, "CREATE OR REPLACE VIEW door AS SELECT * FROM old_rows", [[b"1"]]),
            (other, "REVOKE SELECT ON door FROM porter", b"42501"),
            (db, "RESET ROLE", [[b"1"]]),
            (other, "DROP VIEW door; CREATE TABLE door (n int DEFAULT 3, s text)", [[b"3"]]),
        ):
            session.execute(change)
            self.assertEqual([outcome(db, "EXECUTE enter") for _ in range(3)], [wanted] * 3, change)

    def test_a_prepared_insert_into_a_series_table_follows_its_columns(self):
        db = self.default
        db.execute("CREATE TABLE growing (n bigint, TAGS(k)); PREPARE grow AS INSERT INTO growing (time, k) VALUES ('2026-01-01', $1) RETURNING n")
        runs = itertools.count()
        for change, wanted in (
            ("SELECT 1", [[None]]),
            ("ALTER TABLE growing ALTER n SET DEFAULT 4", [[b"4"]]),
            ("DELETE FROM growing; ALTER TABLE growing ALTER n DROP DEFAULT; ALTER TABLE growing ALTER n SET NOT NULL", b"23502"),
            ("DROP TABLE growing; CREATE TABLE growing (n bigint, TAGS(other))", b"42703"),
        ):
            db.execute(change)
            self.assertEqual([outcome(db, f"EXECUTE grow ('k{next(runs)}')") for _ in range(3)], [wanted] * 3, change)


class Explain(Case):
    def test_explain_shows_every_write_and_changes_nothing(self):
        shown = {
            "UPDATE e SET n = n + 1 WHERE n > 0 RETURNING n": "Update on e.*Set: n = .*Checks: e_n_check.*Returning: .*Source:.*Scan",
            "DELETE FROM e": "Delete on e.*Source:",
            "INSERT INTO e (k) VALUES ('a') ON CONFLICT (time, k) DO UPDATE SET n = excluded.n": "Insert on e.*Indexes: e_pkey.*Set: n = excluded.n",
            "INSERT INTO e SELECT * FROM e": "Insert on e.*Source:",
            "MERGE INTO e USING (SELECT 'a' AS j) u ON k = j WHEN MATCHED AND n > 0 THEN DELETE": "Merge on e.*When Matched: DELETE if e.n > ",
            "WITH x AS (DELETE FROM e RETURNING n) SELECT sum(n) FROM x": "Delete on e.*Result",
        }
        for db, storage in (self.mode, HEAP), (self.default, HYPERTABLE), (self.default, SERIES):
            db.execute(f"CREATE TABLE e ({TIME}, k text, n bigint CHECK (n < 9), PRIMARY KEY (time, k)) {storage}")
            db.execute("INSERT INTO e (k, n) VALUES ('a', 1)")
            for statement, pattern in shown.items():
                self.assertRegex(" ".join(line for (line,) in db.execute(f"EXPLAIN {statement}")), pattern)
            self.assertEqual(refusal(db, "EXPLAIN INSERT INTO e (missing) VALUES (1)"), "42703")
            self.assertEqual(refusal(db, "EXPLAIN DELETE FROM e RETURNING missing"), "42703")
            ((plan,),) = db.execute("EXPLAIN (ANALYZE, FORMAT JSON) UPDATE e SET n = n + %s", [2]).fetchone()
            self.assertEqual((plan["Plan"]["Operation"], plan["Plan"]["Actual Rows"]), ("Update", 1))
            self.assertEqual(db.execute("SELECT n FROM e; DROP TABLE e").fetchall(), [(3,)])

    def test_explain_needs_what_its_write_needs(self):
        db = self.mode
        db.execute("CREATE TABLE guarded (id int PRIMARY KEY); CREATE ROLE reader; GRANT SELECT ON guarded TO reader")
        db.execute("PREPARE remove AS DELETE FROM guarded WHERE id = $1")
        self.assertIn(("  Key Lookup: guarded_pkey (id = $1)",), db.execute("EXPLAIN EXECUTE remove(1)").fetchall())
        self.assertEqual(refusal(db, "BEGIN READ ONLY; EXPLAIN ANALYZE DELETE FROM guarded"), "25006")
        db.execute("ROLLBACK; SET ROLE reader")
        for statement in "DELETE FROM guarded", "MERGE INTO guarded USING (SELECT 1) u ON true WHEN MATCHED THEN DELETE":
            self.assertEqual(refusal(db, f"EXPLAIN {statement}"), "42501")


if __name__ == "__main__":
    main()
