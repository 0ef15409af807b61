"""Nobody reads, blocks or learns more than their privileges allow: by locks, notifications, logs, dumps or schedules.

lent_privileges.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import subprocess
import sys
import unittest

import node
import psycopg
import requests
import servers
from clusters import rows, until
from pods import main

SETTINGS = """
[stores.lake]
url = 'FOLDER/lake'
[connections.broker]
url = 'mqtt://127.0.0.1:1'
[connections.bus]
url = 'kafka://127.0.0.1:1'
"""


def outcome(db, statement):
    """Returns the rows of a statement, or the SQLSTATE that it fails with."""
    try:
        cursor = db.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate
    return cursor.fetchall() if cursor.description else None


class WithMember(unittest.TestCase):
    """A server on which `ann` has the role `clerk`."""

    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1], SETTINGS))
        self.root = self.enterContext(self.node.connect())
        self.root.execute("CREATE USER ann; CREATE ROLE clerk; GRANT clerk TO ann")
        self.ann = self.enterContext(self.node.connect(user="ann"))


class Locks(WithMember):
    QUERIES = (
        "SELECT * FROM plain WHERE id = 1 FOR UPDATE",
        "SELECT * FROM plain WHERE id = 1 FOR NO KEY UPDATE NOWAIT",
        "SELECT * FROM plain WHERE id = 1 FOR UPDATE SKIP LOCKED",
        "SELECT * FROM plain WHERE id = 1 FOR SHARE SKIP LOCKED",
        "SELECT * FROM (SELECT * FROM plain WHERE id = 1 FOR SHARE) x",
        "SELECT * FROM (SELECT * FROM plain WHERE id = 1) x FOR UPDATE",
        "SELECT * FROM shown WHERE id = 1 FOR UPDATE",
        "SELECT p.* FROM own JOIN plain p USING (id) WHERE p.id = 1 FOR UPDATE",
    )

    def setUp(self):
        super().setUp()
        for table in "plain", "own":
            self.root.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, v int); INSERT INTO {table} VALUES (1, 0)")
        self.root.execute("CREATE VIEW shown AS SELECT * FROM plain")
        self.root.execute("GRANT READ ON DATABASE public TO clerk; GRANT WRITE ON own TO clerk; SET lock_timeout = 100")

    def test_the_lock_of_a_writer_holds_up_others(self):
        with self.ann.transaction():
            self.ann.execute("SELECT * FROM own WHERE id = 1 FOR UPDATE")
            self.assertEqual(outcome(self.root, "UPDATE own SET v = 0 WHERE id = 1"), "55P03")

    def test_a_reader_cannot_lock_rows_in_the_body_of_a_function(self):
        self.assertEqual(outcome(self.ann, "DO $$ BEGIN PERFORM * FROM plain FOR UPDATE; END $$"), "42501")

    def test_a_reader_cannot_lock_rows(self):
        for query in (*self.QUERIES, "UPDATE own SET v = 1 WHERE id IN (SELECT id FROM plain FOR UPDATE SKIP LOCKED)"):
            self.assertEqual([outcome(self.ann, query) for _ in range(2)], ["42501"] * 2, query)
        for query in (
            "SELECT o.* FROM own o JOIN plain USING (id) FOR UPDATE OF o",
            "SELECT * FROM own WHERE id IN (SELECT id FROM plain) FOR UPDATE",
            "WITH plain AS (SELECT 1 AS id) SELECT own.* FROM own, plain FOR UPDATE",
        ):
            self.assertEqual(outcome(self.ann, query), [(1, 0)], query)


class Listeners(WithMember):
    def test_a_user_who_has_lost_the_tenant_hears_nothing(self):
        for name, loss in ("bob", "DROP USER bob"), ("eve", "ALTER TENANT cnosdb REMOVE USER eve"):
            self.root.execute(f"CREATE USER {name}; GRANT clerk TO {name}")
            listener, heard = self.enterContext(self.node.connect(user=name)), []
            listener.add_notify_handler(lambda one, heard=heard: heard.append(one.payload))
            listener.execute("LISTEN news")
            for step in "NOTIFY news, 'before'", loss, "NOTIFY news, 'after'":
                self.root.execute(step)
                outcome(listener, "SHOW timezone")
            self.assertEqual(heard, ["before"])


class Keys(WithMember):
    def test_a_key_in_a_function_that_reads_files_is_not_logged(self):
        calls = [
            "read_csv('a.csv', header => true, access_key_id => 'hush', secret_key => 'hu''sh)hush')",
            "READ_PARQUET('a', \"Secret_Key\" := 'hush', token = $$hush$$)",
            "read_json('a', 'hush', 'hush')",
            "read_csv('a', region => {'secret': 'hush'})",
            "read_csv('none://id:hu/hush@bucket/a')",
            "read_csv_auto('a', secret => 'hush')",
            "s3('none://bucket/a', 'hush', 'hush', 'CSV')",
            "read_csv('none://bucket/a?X-Amz-Signature=hush')",
            "read_csv('none://bucket/a?sv=1&sig=hush')",
        ]
        for call in calls:
            for head in "CREATE TABLE t AS", "CREATE VIEW t AS", "CREATE MATERIALIZED VIEW t AS", "CREATE ALERT t EVERY '1m' AS":
                self.assertIsInstance(outcome(self.root, f"{head} SELECT 1 AS value FROM {call}"), str)
        self.node.stop()
        logs = [self.node.folder / "log", *self.node.folder.rglob("*audit*")]
        logged = "".join(file.read_text() for file in logs if file.is_file())
        logged += "".join(file.read_text() for folder in logs if folder.is_dir() for file in folder.iterdir())
        self.assertIn("read_csv('a.csv', header => true, access_key_id => …, secret_key => …)", logged)
        self.assertNotIn("hush", logged)


class NewPassword(WithMember):
    def test_every_route_refuses_a_user_who_must_change_the_password(self):
        self.root.execute("CREATE TABLE m (value DOUBLE, TAGS(k)); INSERT INTO m VALUES (1, 'a', 1)")
        self.root.execute("COPY INTO STORE 'lake' FROM DATABASE public FILE_FORMAT = (type = 'iceberg')")
        self.root.execute("CREATE USER boss WITH password = 'first-secret', granted_admin = true")
        flux = 'from(bucket: "public") |> range(start: 0)'
        routes = [
            ("iceberg/v1/lake/namespaces", None),
            ("iceberg/v1/lake/namespaces/public/tables", None),
            ("iceberg/v1/lake/namespaces/public/tables/m", None),
            ("api/v1/query?query=m", None),
            ("api/v1/query?query=1", None),
            ("api/v1/query_range?query=m&start=1&end=2&step=1", None),
            ("api/v1/labels", None),
            ("api/v1/label/k/values", None),
            ("api/v1/series?match[]=m", None),
            ("api/v1/metadata", None),
            ("api/v1/alerts", None),
            ("api/v1/rules", None),
            ("api/v2/buckets", None),
            ("api/v1/dump/sql/ddl", None),
            ("query?db=public&q=SHOW+MEASUREMENTS", None),
            ("api/v1/sql", "SELECT 1"),
            ("api/v1/sql", "SET timezone = 'UTC'"),
            ("api/v2/query", flux),
            ("write?db=public", "m,k=b value=2 2"),
            ("api/v1/write", "m,k=b value=2 2"),
        ]

        def is_refused(path, body):
            url, headers = f"{self.node.http}/{path}", {"Content-Type": "application/vnd.flux"} if body == flux else {}
            answer = requests.request("POST" if body else "GET", url, data=body, headers=headers, auth=("boss", "first-secret"))
            self.assertTrue(answer.ok or "must be changed" in answer.text, (path, answer.text))
            return "must be changed" in answer.text

        self.assertEqual([path for path, body in routes if is_refused(path, body)], [])
        self.root.execute("ALTER USER boss SET must_change_password = true")
        self.assertEqual([path for path, body in routes if not is_refused(path, body)], [])
        query = {"q": "SET PASSWORD FOR boss = 'second-secret'"}
        self.node.post(200, "/query", "", params=query, auth=("boss", "first-secret"))
        self.node.post(200, "/api/v1/sql", "SELECT 1", auth=("boss", "second-secret"))

    def test_the_views_of_such_a_user_still_lend_its_privileges(self):
        self.root.execute("CREATE USER bob; ALTER TENANT cnosdb ADD USER bob AS owner; CREATE TABLE t AS SELECT 1 AS n")
        self.enterContext(self.node.connect(user="bob")).execute("CREATE VIEW v AS SELECT n FROM t; GRANT READ ON v TO clerk")
        self.root.execute("ALTER USER bob SET must_change_password = true")
        self.assertEqual(outcome(self.ann, "SELECT * FROM v"), [(1,)])


class Owners(WithMember):
    def setUp(self):
        super().setUp()
        self.root.execute("CREATE DATABASE own; GRANT ALL ON DATABASE own TO clerk")
        self.root.execute("CREATE TABLE wages (id int PRIMARY KEY, wage int); INSERT INTO wages VALUES (1, 99)")
        self.root.execute("GRANT READ ON wages TO clerk")

    def run_tool(self, *command, given=None):
        done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout + done.stderr * bool(given)

    def cli(self, server, *arguments, given=None):
        return self.run_tool(server.cli, "-h", "127.0.0.1", "-p", str(server.port), *arguments, given=given)

    def owners(self, db):
        listed = rows(db, "SHOW SCHEDULES") + rows(db, "SHOW SOURCES") + rows(db, "SHOW SUBSCRIPTIONS ON own")
        published = db.execute("SELECT pubname, pg_get_userbyid(pubowner) FROM pg_publication").fetchall()
        return sorted([(next(iter(one.values())), one["owner"]) for one in listed] + published)

    def test_our_dump_keeps_the_owner_of_all_that_runs_with_privileges(self):
        for statement in (
            "CREATE VIEW own.v AS SELECT wage FROM wages",
            "CREATE ALERT own.a EVERY '1 hour' AS SELECT wage AS value FROM public.wages",
            "CREATE RULE own.r EVERY '1 hour' AS PROMQL 'up'",
            "CREATE TABLE own.h (ts timestamptz NOT NULL, v int) WITH (tsdb.hypertable, tsdb.drop_after = '1 day')",
            "CREATE PUBLICATION p FOR TABLE own.h",
        ):
            self.ann.execute(statement)
        self.root.execute("SET cnosdb.owner = 'ann'")
        self.root.execute("CREATE SOURCE s FROM 'broker' INTO DATABASE own WITH (topic = 't', format = 'line_protocol', enabled = false)")
        self.root.execute("CREATE SUBSCRIPTION u ON own DESTINATIONS ALL 'bus' WITH (topic = 't', enabled = false)")
        self.root.execute("RESET cnosdb.owner; CREATE RULE own.z EVERY '1 hour' AS PROMQL 'up'")
        self.root.execute("GRANT READ ON own.v TO clerk; REVOKE READ ON wages FROM clerk")
        # One schedule applies the retention policies of all owners.
        self.assertEqual([one for one in self.owners(self.root) if one[1] != "ann"], [("retention", "root"), ("z", "root")])
        self.assertEqual(len(self.owners(self.root)), 7)
        with node.started(sys.argv[1], SETTINGS) as other:
            self.cli(other, "restore-dump-ddl", "-", given=self.cli(self.node, "dump-ddl"))
            self.assertEqual(self.owners(self.enterContext(other.connect())), self.owners(self.root))
            self.assertEqual(outcome(self.enterContext(other.connect(user="ann")), "SELECT * FROM own.v"), "42501")

    def test_pg_dump_keeps_the_owner_of_a_view(self):
        self.ann.execute("CREATE VIEW own.v AS SELECT wage FROM wages")
        self.root.execute("REVOKE READ ON wages FROM clerk")
        self.assertEqual(outcome(self.root, "DROP USER ann"), "2BP01")
        tools = pathlib.Path(servers.postgres_binaries())
        dump = self.run_tool(tools / "pg_dump", self.node.url)
        with node.started(sys.argv[1]) as other, other.connect() as db:
            db.execute("CREATE USER ann; CREATE ROLE clerk; GRANT clerk TO ann")
            self.run_tool(tools / "psql", "-Xqv", "ON_ERROR_STOP=1", other.url, given=dump)
            self.assertEqual(outcome(db, "SELECT viewowner FROM pg_views WHERE viewname = 'v'"), [("ann",)])
            self.assertEqual(outcome(db, "SELECT * FROM own.v"), "42501")
            db.execute("GRANT READ ON wages TO ann")
            self.assertEqual(outcome(db, "SELECT * FROM own.v"), [(99,)])

    def test_only_an_administrator_creates_objects_for_others(self):
        self.ann.execute("SET cnosdb.owner = 'root'")
        for statement in "CREATE VIEW own.v AS SELECT 1", "CREATE RULE own.r EVERY '1 hour' AS PROMQL 'up'":
            self.assertEqual(outcome(self.ann, statement), "42501")
        self.ann.execute("RESET cnosdb.owner; CREATE VIEW own.v AS /* cnosdb.owner = root */ SELECT wage FROM wages")
        self.root.execute("GRANT READ ON own.v TO clerk; REVOKE READ ON wages FROM clerk; SET cnosdb.owner = 'nobody'")
        self.assertEqual(outcome(self.ann, "SELECT * FROM own.v"), "42501")
        self.assertEqual(outcome(self.root, "CREATE VIEW own.w AS SELECT 1"), "42704")

    def test_retention_computes_a_view_with_the_privileges_of_its_owner(self):
        self.ann.execute("CREATE TABLE own.h (ts timestamptz NOT NULL, v int) WITH (tsdb.hypertable)")
        self.ann.execute("INSERT INTO own.h VALUES ('2020-01-01', 1)")
        body = "SELECT current_user || (n + wage) FROM public.wages"
        self.ann.execute(f"CREATE FUNCTION own.f(n bigint) RETURNS text LANGUAGE sql STABLE AS $${body}$$")
        self.ann.execute("CREATE MATERIALIZED VIEW own.days AS SELECT time_bucket('1 day', ts) AS day, max(own.f(v)) AS f FROM own.h GROUP BY 1")
        self.root.execute("REVOKE READ ON wages FROM clerk")
        self.assertEqual(outcome(self.root, "SELECT drop_chunks('own.h', older_than => INTERVAL '1 day')"), "42501")
        self.root.execute("SELECT add_retention_policy('own.h', INTERVAL '1 day', schedule_interval => INTERVAL '1 second')")
        errors = "SELECT DISTINCT sqlerrcode FROM timescaledb_information.job_errors"
        until(lambda: outcome(self.root, errors))
        self.assertEqual(outcome(self.root, errors), [("42501",)])
        self.root.execute("GRANT READ ON wages TO clerk")
        until(lambda: not outcome(self.root, "SELECT * FROM own.h"))
        self.assertEqual(outcome(self.root, "SELECT f FROM own.days"), [("ann100",)])


if __name__ == "__main__":
    main()
