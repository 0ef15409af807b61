"""What follows a new name or schema, what refuses it, and what a DROP leaves. `effects/uses.sql` compares with PostgreSQL.

uses.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import contextlib
import itertools
import pathlib
import subprocess
import sys
import threading
import unittest

import node
import psycopg
import servers
from effects import answer
from pods import eventually, main

STORE = "[stores.kept]\nurl = 'FOLDER/kept'"
KINDS = {
    "keyed": "(time timestamptz, k text, v bigint, PRIMARY KEY (time, k)) USING series",
    "keyless": "(time timestamptz, k text, v bigint) USING series",
    "hyper": "(time timestamptz NOT NULL, k text, v bigint, id serial) WITH (tsdb.hypertable)",
    "heap": "(time timestamptz, k text, v bigint, id serial PRIMARY KEY) USING heap",
}
TOO_LATE = psycopg.errors.UndefinedTable, psycopg.errors.SerializationFailure, psycopg.errors.StatementCompletionUnknown
GROUPED = "CREATE TABLE a.t (id int PRIMARY KEY, n int); CREATE VIEW a.v AS SELECT id, n FROM a.t GROUP BY id"


class Uses(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1], STORE))
        self.connect()
        self.db.execute("CREATE SCHEMA a; CREATE SCHEMA b")

    def connect(self):
        self.db, self.notices = self.enterContext(self.node.connect()), []
        self.db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))

    def restart(self):
        self.node.stop()
        self.node.start()
        self.connect()

    def column(self, query):
        return [row[0] for row in self.db.execute(query)]

    def move_under_a_writer(self, table):
        """Returns the values that were acknowledged."""
        written, stop = [], threading.Event()

        def write():
            with self.node.connect() as db:
                for value in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                    with contextlib.suppress(*TOO_LATE):
                        db.execute(f"INSERT INTO {'ab'[value % 2]}.{table} (time, k, v) VALUES (to_timestamp({value}), 'k', {value})")
                        written.append(value)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                eventually(lambda: len(written) > 5 or writer.done())
                eventually(lambda: answer(self.db, f"ALTER TABLE a.{table} SET SCHEMA b") != "40001")
                self.db.execute(f"TABLE b.{table}")
                eventually(lambda: writer.done() or written[-1] % 2)
            finally:
                stop.set()
            writer.result()
        return written

    def test_a_moved_table_of_any_kind_has_its_grants_and_every_acknowledged_row(self):
        self.db.execute("CREATE USER ann; CREATE ROLE clerk; GRANT clerk TO ann; GRANT USAGE ON SCHEMA b TO clerk")
        for kind, columns in KINDS.items():
            self.db.execute(f"CREATE TABLE a.{kind} {columns}; GRANT READ ON TABLE a.{kind} TO clerk")
        written = {kind: self.move_under_a_writer(kind) for kind in KINDS}
        self.db.execute("DROP SCHEMA a")
        self.restart()
        self.assertEqual(self.column("SELECT count(*) - count(DISTINCT id) FROM b.hyper"), [0])
        self.db = self.enterContext(self.node.connect(user="ann"))
        for kind, values in written.items():
            stored = self.column(f"SELECT v FROM b.{kind} ORDER BY v")
            self.assertEqual([value for value in stored if value in values], values, kind)

    def test_policies_grants_views_and_alerts_follow_a_renamed_database(self):
        self.node.influxql("CREATE RETENTION POLICY week ON a DURATION 7d REPLICATION 1")
        for path in "/write?db=a", "/write?db=a&rp=week":
            self.node.post(204, path, "m,k=x v=1")
        self.db.execute("CREATE USER ann; CREATE ROLE clerk; GRANT clerk TO ann; GRANT READ ON DATABASE a TO clerk")
        self.db.execute("""CREATE VIEW b.v AS SELECT v FROM "a/week".m UNION ALL SELECT value FROM a.promql('m_v')""")
        self.db.execute("CREATE MATERIALIZED VIEW a.sums AS SELECT time_bucket('1 day', time), sum(v) FROM a.m GROUP BY 1")
        self.db.execute("CREATE ALERT a.high EVERY '1s' AS SELECT v AS value FROM a.m WHERE v > 1")
        self.db.execute("ALTER DATABASE a RENAME TO c")
        self.db.execute("CREATE DATABASE a")
        self.assertEqual(self.column("TABLE b.v"), [1, 1])
        self.node.post(204, "/write?db=a", "m,k=x v=8")
        self.node.post(204, "/write?db=c", "m,k=x v=2")
        eventually(lambda: answer(self.db, 'SELECT 1 FROM c."ALERTS_STATE"') != "42P01")
        self.restart()
        self.db = self.enterContext(self.node.connect(user="ann"))
        self.assertEqual(self.column("SELECT sum(sum) FROM c.sums"), [3])
        self.assertEqual(answer(self.db, "TABLE a.m"), "42501")

    def test_what_cannot_follow_refuses_with_its_name(self):
        self.db.execute(f"CREATE TABLE a.m {KINDS['keyed']}")
        for name, create, drop in [
            ("backup_a_to_kept", "BACKUP DATABASE a TO 'kept' EVERY '1y'", "DROP SCHEDULE a.backup_a_to_kept"),
            ("iceberg_m", "COPY INTO STORE 'kept' FROM a.m FILE_FORMAT = (type = 'ICEBERG') EVERY '1y'", "DROP SCHEDULE a.iceberg_m_to_kept"),
            ("publication p", "CREATE PUBLICATION p FOR TABLE a.m", "DROP PUBLICATION p"),
        ]:
            self.db.execute(create)
            for statement in "ALTER SCHEMA a RENAME TO c", "ALTER TABLE a.m SET SCHEMA b":
                self.assertRaisesRegex(psycopg.errors.ObjectInUse, name, self.db.execute, statement)
            self.db.execute(drop)
        self.node.influxql("CREATE CONTINUOUS QUERY q ON b BEGIN SELECT max(v) INTO n FROM a..m GROUP BY time(1d) END", db="b")
        self.db.execute("CREATE DATABASE brief WITH TTL '1d'; CREATE TYPE a.e AS ENUM ('x'); CREATE TABLE a.p (id serial PRIMARY KEY)")
        self.db.execute("CREATE TABLE a.c (id int PRIMARY KEY REFERENCES a.p, e a.e); CREATE TABLE b.m (v bigint, TAGS(k))")
        self.db.execute("CREATE TABLE m (v bigint, TAGS(k))")
        self.db.execute("CREATE TABLE brief.n (v bigint, TAGS(k)); CREATE VIEW w AS SELECT value FROM brief.promql('n_v')")
        for name, statement in [
            ("continuous query q", "SCHEMA a RENAME TO c"),
            ("continuous query q", "TABLE a.m SET SCHEMA brief"),
            ("SET SCHEMA", "SCHEMA public RENAME TO c"),
            ("TTL", "TABLE m SET SCHEMA brief"),
            ("view w", "TABLE brief.n SET SCHEMA b"),
            ("c_id_fkey", "TABLE a.p SET SCHEMA b"),
            ("column e", "TYPE a.e SET SCHEMA b"),
            ("table p", "SEQUENCE a.p_id_seq SET SCHEMA b"),
        ]:
            self.assertRaisesRegex(psycopg.errors.ObjectInUse, name, self.db.execute, f"ALTER {statement}")

    def test_an_alert_gets_a_warning_where_a_view_refuses_a_drop(self):
        self.db.execute("CREATE TABLE m (v bigint, TAGS(k)); CREATE VIEW w AS SELECT * FROM m")
        self.db.execute("CREATE ALERT high EVERY '1y' AS SELECT v AS value FROM m")
        self.db.execute("ALTER TABLE m ADD x bigint; ALTER TABLE m DROP x")
        self.assertEqual(answer(self.db, "DROP TABLE m"), "2BP01")
        self.notices.clear()
        self.db.execute("DROP TABLE m CASCADE")
        self.assertEqual([text.split(" depends")[0] for text in self.notices if " depends" in text], ["alert high"])
        self.assertEqual(answer(self.db, "TABLE w"), "42P01")

    def test_of_a_change_and_a_new_use_the_later_commit_fails(self):
        other = self.enterContext(self.node.connect())
        for first, second in itertools.permutations(["DROP VIEW low", "CREATE VIEW high AS TABLE low"]):
            self.db.execute("DROP VIEW IF EXISTS low CASCADE; CREATE VIEW low AS SELECT 1")
            self.db.execute(f"BEGIN; {first}")
            other.execute(second)
            self.assertEqual(answer(self.db, "COMMIT"), "40001")
        self.db.execute(GROUPED)
        for first, second in [
            ("CREATE VIEW late AS TABLE a.t", "ALTER SCHEMA a RENAME TO c"),
            ("ALTER TABLE c.t SET SCHEMA b", "CREATE PUBLICATION p FOR TABLE c.t"),
        ]:
            self.db.execute(f"BEGIN; {first}")
            other.execute(second)
            self.assertEqual(answer(self.db, "COMMIT"), "40001")

    def test_a_name_that_would_mean_another_object_is_refused(self):
        self.db.execute("CREATE TYPE a.e AS ENUM ('x'); CREATE TYPE b.f AS ENUM ('y'); CREATE FUNCTION a.g(x a.e) RETURNS int RETURN 1")
        self.assertEqual(answer(self.db, "ALTER TYPE a.e RENAME TO f"), "2BP01")

    def test_a_view_follows_its_renamed_table_to_a_schema_that_has_the_old_name(self):
        self.db.execute("CREATE TABLE a.m (v bigint, TAGS(k)); INSERT INTO a.m VALUES (now(), 'a', 7); CREATE VIEW w AS TABLE a.m")
        self.db.execute("ALTER TABLE a.m RENAME TO old; CREATE TABLE b.m (v bigint, TAGS(k))")
        self.db.execute("ALTER TABLE a.old SET SCHEMA b")
        self.assertEqual(self.column("SELECT v FROM w"), [7])

    def test_a_hypertable_holds_the_function_that_tells_its_integer_time(self):
        self.db.execute("CREATE TABLE a.h (k bigint NOT NULL, v int) WITH (tsdb.hypertable, tsdb.partition_column = 'k')")
        self.db.execute("CREATE FUNCTION a.ticks() RETURNS bigint STABLE RETURN 1; SELECT set_integer_now_func('a.h', 'a.ticks')")
        statements = "ALTER TABLE a.h SET SCHEMA b", "ALTER FUNCTION a.ticks SET SCHEMA b", "DROP FUNCTION a.ticks CASCADE"
        self.assertEqual([answer(self.db, one) for one in statements], ["55006", "55006", "2BP01"])
        self.db.execute("DROP SCHEMA a CASCADE")

    def test_a_restored_view_is_bound_to_the_copy(self):
        for statement in GROUPED, "BACKUP DATABASE a TO 'kept'", "RESTORE DATABASE a AS c FROM 'kept'", "DROP SCHEMA a CASCADE":
            self.db.execute(statement)
        self.assertEqual(answer(self.db, "ALTER TABLE c.t DROP CONSTRAINT t_pkey"), "2BP01")
        of_key = "SELECT 1 FROM pg_depend WHERE classid = 'pg_rewrite'::regclass AND refclassid = 'pg_constraint'::regclass"
        eventually(lambda: self.column(of_key))

    def test_both_dumps_have_each_object_after_those_that_it_uses(self):
        self.db.execute(f"{GROUPED}; CREATE VIEW a.first AS SELECT 'x'::text AS f; CREATE SEQUENCE b.n")
        self.db.execute("CREATE FUNCTION b.f(bigint) RETURNS text RETURN 'old'; CREATE VIEW b.later AS SELECT b.f(1)")
        self.db.execute("CREATE OR REPLACE VIEW a.first AS TABLE b.later; ALTER TABLE a.t ADD s text DEFAULT b.f(nextval('b.n'))")
        self.db.execute("CREATE FUNCTION b.f(int) RETURNS text RETURN 'new'")
        tools = pathlib.Path(servers.postgres_binaries())
        dump = subprocess.check_output([tools / "pg_dump", self.node.url], text=True)
        for script in dump, ";\n".join(line for line in self.column("SHOW DDL") if not line.startswith("\\")):
            self.db.execute("DROP SCHEMA a CASCADE")
            self.db.execute("DROP SCHEMA b CASCADE")
            subprocess.check_output([tools / "psql", "-Xv", "ON_ERROR_STOP=1", self.node.url], input=script, text=True)
            self.assertEqual(self.column("SELECT f FROM a.first LEFT JOIN a.v ON true"), ["old"])


if __name__ == "__main__":
    main()
