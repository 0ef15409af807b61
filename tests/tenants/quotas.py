"""The limits of a tenant and its daily usage: quotas.py CNOSDB_BINARY [CLASS…]"""

import base64
import datetime
import json
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import unittest

import clusters
import node
import psycopg
import requests
from pods import main

YEAR = 366 * 86_400
MIB = 1 << 20
LIMITS = {"max_tables": 7, "max_buckets": 8, "max_disk_bytes": 9 * MIB, "cpu_weight": 250}
OPTIONS = "MAX_SIZE '64MiB' MAX_FUTURE '1h'"


def connect(server, tenant):
    return psycopg.connect(server.url, dbname=tenant, autocommit=True)


def value(db, query):
    return db.execute(query).fetchone()[0]


def write(server, tenant, lines):
    parameters = {"tenant": tenant, "db": "public", "precision": "s"}
    return requests.post(f"{server.http}/api/v1/write", "\n".join(lines), params=parameters, auth=("root", ""))


def noise(size):
    return base64.b64encode(random.randbytes(size)).decode()


class Quotas:
    """The tests that run on one node and on three. `server` takes the requests."""

    def tenant(self, name, limits, replicas=None):
        self.root.execute(f"CREATE TENANT {name} WITH object_config {limits}")
        self.addCleanup(self.root.execute, f"DROP TENANT IF EXISTS {name} CASCADE")
        db = self.enterContext(connect(self.server, name))
        db.execute(f"ALTER DATABASE public SET REPLICA {replicas or self.replicas}")
        return db

    def objects(self, db):
        """Returns the columns of the tenant's tables, and the number of replica sets."""
        columns = db.execute("SELECT table_name, column_name FROM information_schema.columns WHERE table_schema = 'public'")
        return sorted(columns.fetchall()), len(db.execute("SHOW REPLICAS").fetchall())

    def refused(self, db, statement, *words):
        with self.assertRaises(psycopg.Error) as caught:
            db.execute(statement)
        self.assertEqual(caught.exception.sqlstate, "53400", caught.exception)
        for word in words:
            self.assertIn(word, str(caught.exception))

    def test_rows_beyond_max_series_create_no_table_column_or_bucket(self):
        db = self.tenant("series", "max_series = 5", replicas=1)
        answer = write(self.server, "series", [f"m{n},k=a v=1 1" for n in range(12)])
        self.assertEqual(answer.status_code, 400, answer.text)
        before = self.objects(db)
        self.assertEqual({table for table, _ in before[0]}, {f"m{n}" for n in range(5)})
        for line in "other,k=a v=1 1", "m0,k=b w=1 1", "m0,k=a,site=b v=1 1":
            self.assertIn("max_series", write(self.server, "series", [line]).text)
        self.refused(db, f"INSERT INTO m0 (time, k, v) SELECT to_timestamp({YEAR}), n::text, 1 FROM generate_series(1, 6) AS g(n)", "max_series")
        self.assertEqual(self.objects(db), before)
        self.assertTrue(write(self.server, "series", ["m0,k=a w=1 2"]).ok, "a known series may get a field")

    def test_max_tables_stops_new_tables_but_no_change_of_the_others(self):
        db = self.tenant("few_tables", "max_tables = 3")
        db.execute("CREATE TABLE plain (id serial PRIMARY KEY, n integer)")
        answer = write(self.server, "few_tables", [f"m{n} v=1 1" for n in range(4)])
        self.assertEqual(answer.status_code, 400, answer.text)
        self.assertIn("max_tables", answer.text)
        self.assertEqual({table for table, _ in self.objects(db)[0]}, {"plain", "m0", "m1"})
        for statement in "CREATE TABLE t (v DOUBLE, TAGS(k))", "CREATE TABLE t AS SELECT 1 AS n", "CREATE VIEW t AS SELECT 1":
            self.refused(db, statement, "max_tables", "drop some")
        db.execute("ALTER TABLE plain ALTER n TYPE bigint")
        db.execute("ALTER TABLE m0 ALTER v TYPE bigint")
        db.execute("CREATE TEMP TABLE scratch (n integer)")
        db.execute("DROP TABLE m1")
        db.execute("CREATE VIEW t AS SELECT 1")

    def test_rows_beyond_max_buckets_create_nothing(self):
        db = self.tenant("few_buckets", "max_buckets = 2")
        self.assertTrue(write(self.server, "few_buckets", ["m,k=a v=1 1"]).ok)
        before = self.objects(db)
        self.refused(db, f"INSERT INTO m (time, k, v) VALUES (to_timestamp({YEAR}), 'a', 1), (to_timestamp({2 * YEAR}), 'a', 1)", "max_buckets")
        self.assertEqual(self.objects(db), before)
        self.assertTrue(write(self.server, "few_buckets", [f"m,k=a v=1 {YEAR}"]).ok)
        before = self.objects(db)
        answer = write(self.server, "few_buckets", [f"other,k=a v=1 {2 * YEAR}", "m,k=a v=1 2"])
        self.assertIn("max_buckets", answer.text)
        self.assertEqual((self.objects(db), value(db, "SELECT count(*) FROM m")), (before, 3))

    def test_rows_beyond_a_rate_create_nothing(self):
        db = self.tenant("slow", "max_tables = 100, coord_data_in remote_max = 1000 remote_refill = 1 remote_interval = 100000")
        before = self.objects(db)
        self.assertEqual(write(self.server, "slow", [f'm s="{noise(2000)}" 1']).status_code, 429)
        self.assertEqual(self.objects(db), before)
        self.assertTrue(write(self.server, "slow", [f'm s="{noise(450)}" 1']).ok, "the check takes nothing from the rate")

    def test_a_full_tenant_reads_deletes_and_drops_and_then_writes_again(self):
        db = self.tenant("filled", f"max_disk_bytes = '{self.replicas}MiB'")
        db.execute("CREATE TABLE plain (id integer PRIMARY KEY)")
        db.execute("CREATE TABLE events (time timestamptz NOT NULL, k text, v integer) WITH (tsdb.hypertable, tsdb.partition_column = 'time')")
        db.execute("INSERT INTO plain VALUES (1), (2)")
        db.execute("INSERT INTO events VALUES (to_timestamp(1), 'a', 1), (to_timestamp(1), 'a', 2), (to_timestamp(2e6), 'a', 3)")
        db.execute("CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', time) AS day, count(DISTINCT v) AS n FROM events GROUP BY 1")

        def fill(table):
            """Returns how many writes of 64 KiB pass."""
            for count in range(40):
                answer = write(self.server, "filled", [f'{table},k=a s="{noise(1024)}" {64 * count + n}' for n in range(64)])
                if not answer.ok:
                    self.assertEqual(answer.status_code, 429, answer.text)
                    return count
            raise AssertionError("the tenant does not get full")

        count = fill("m")
        self.assertIn(count, range(11, 20))
        before = self.objects(db)
        self.refused(db, "INSERT INTO plain VALUES (3)", "max_disk_bytes", "drop tables")
        self.refused(db, f"INSERT INTO m (time, k, s) VALUES (to_timestamp({YEAR}), 'a', '')", "max_disk_bytes")
        self.assertIn("max_disk_bytes", write(self.server, "filled", ["other v=1 1"]).text)
        self.assertEqual((self.objects(db), value(db, "SELECT count(*) FROM m")), (before, 64 * count))
        for statement in "DELETE FROM plain WHERE id = 1", "DELETE FROM events WHERE v = 1":
            self.assertEqual(db.execute(statement).rowcount, 1)
        db.execute("SELECT drop_chunks('events', older_than => to_timestamp(1e6))")
        self.assertEqual((value(db, "SELECT count(*) FROM events"), value(db, "SELECT sum(n) FROM days")), (1, 2))
        db.execute("DELETE FROM m WHERE time >= to_timestamp(64)")
        # COMPACT does not wait for a replica that lags, but a read of that replica does.
        for server in self.servers:
            with connect(server, "filled") as own:
                own.execute("SET read_from = 'any'")
                self.assertEqual(value(own, "SELECT count(*) FROM m"), 64)
        db.execute("COMPACT DATABASE public")
        clusters.until(lambda: write(self.server, "filled", ["m,k=a s=\"\" 0"]).ok)
        self.assertGreater(fill("second"), 8)
        db.execute("DROP TABLE second")
        db.execute("INSERT INTO plain VALUES (3)")

    def test_the_bill_has_what_each_tenant_did_on_all_nodes_and_outlives_it(self):
        db = self.tenant("billed", "cpu_weight = 50")
        other = self.tenant("idle", "cpu_weight = 200")
        db.execute("CREATE TABLE m (v DOUBLE, TAGS(k))")
        for number, server in enumerate(self.servers):
            with connect(server, "billed") as own:
                own.execute(f"INSERT INTO m (time, k, v) SELECT to_timestamp(n), 'k{number}', n FROM generate_series(1, 100) AS g(n)")
                own.execute("SELECT * FROM m LIMIT 30")
        db.execute("COMPACT DATABASE public")
        bill = """SELECT sum(rows_written), sum(rows_read), sum(bytes_written) > 0 AND sum(bytes_read) > 0 AND sum(cpu_seconds) > 0
                         AND max(bytes_stored) > 0, max(missing_nodes) FROM usage_schema.daily WHERE tenant = 'billed'"""
        expected = (100 * len(self.servers), 30 * len(self.servers), True, None)
        self.assertEqual(self.root.execute(bill).fetchone(), expected)
        today = datetime.datetime.now(datetime.UTC).date()
        self.assertLessEqual(abs((today - value(self.root, "SELECT max(day) FROM usage_schema.daily")).days), 1)
        self.assertEqual(value(other, "SELECT count(*) FROM usage_schema.daily WHERE tenant <> 'idle'"), 0)
        self.root.execute("DROP TENANT billed")
        self.assertEqual(self.root.execute(bill).fetchone(), expected)


class OneNode(Quotas, unittest.TestCase):
    replicas = 1

    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(node.started(sys.argv[1]))
        cls.servers, cls.root = [cls.server], cls.enterClassContext(cls.server.connect())

    def test_a_weight_has_a_range_and_only_an_administrator_sets_it(self):
        for weight in 0, 10_001:
            self.assertEqual(node.refusal(self.root, f"CREATE TENANT heavy WITH cpu_weight = {weight}"), "22023")
        self.tenant("owned", "cpu_weight = 1")
        self.root.execute("CREATE USER olga PASSWORD 'a-long-secret'")
        self.root.execute("ALTER TENANT owned ADD USER olga AS owner")
        with psycopg.connect(self.server.url, dbname="owned", user="olga", password="a-long-secret", autocommit=True) as owner:
            self.assertEqual(node.refusal(owner, "ALTER TENANT owned SET object_config cpu_weight = 10000"), "42501")

    def test_a_change_of_limits_keeps_those_that_it_does_not_name(self):
        self.tenant("changed", "max_tables = 1 max_series = 7 max_databases = 2")
        for change, expected in {
            "SET object_config max_databases = 3": [1, 7, 3],
            "SET max_series = 8": [1, 8, 3],
            "UNSET max_tables": [None, 8, 3],
            """SET _limiter = '{"object_config": {"max_series": 9}}'""": [None, 9, None],
        }.items():
            self.root.execute(f"ALTER TENANT changed {change}")
            (options,) = self.root.execute("SELECT tenant_options::jsonb FROM cluster_schema.tenants WHERE tenant_name = 'changed'").fetchone()
            self.assertEqual([options["object_config"].get(name) for name in ("max_tables", "max_series", "max_databases")], expected)

    def test_the_databases_of_an_instance_share_max_tables(self):
        self.root.execute("CREATE TENANT app WITH mode = 'postgresql', max_tables = 2")
        with connect(self.server, "app") as first:
            first.execute("CREATE TABLE a (n integer)")
            first.execute("CREATE DATABASE app_two")
        with connect(self.server, "app_two") as second:
            second.execute("CREATE TABLE b (n integer)")
            self.refused(second, "CREATE TABLE c (n integer)", "max_tables")


class ThreeNodes(Quotas, unittest.TestCase):
    replicas = 3

    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.servers = [cluster.add() for _ in range(3)]
        cls.server = cls.servers[1]
        cls.root = cls.server.connect()

    def test_the_bill_names_a_node_that_is_down(self):
        last = self.servers[2]
        last.stop(signal.SIGTERM)
        self.addCleanup(last.start)
        self.assertEqual(value(self.root, "SELECT max(missing_nodes) FROM usage_schema.daily"), "3")


def define(server):
    """Creates a tenant with all new limits, and a database with both options."""
    with server.connect() as root:
        root.execute("CREATE TENANT shop WITH " + ", ".join(f"{name} = {limit}" for name, limit in LIMITS.items()))
    with connect(server, "shop") as db:
        db.execute(f"CREATE DATABASE d WITH {OPTIONS}")
        db.execute("CREATE TABLE d.m (v DOUBLE, TAGS(k))")
        db.execute("INSERT INTO d.m (time, k, v) VALUES (to_timestamp(1), 'a', 1)")


class Stored(unittest.TestCase):
    def check(self, server):
        with server.connect() as root:
            options = json.loads(value(root, "SELECT tenant_options FROM cluster_schema.tenants WHERE tenant_name = 'shop'"))
        self.assertEqual({name: options["object_config"][name] for name in LIMITS}, LIMITS)
        with connect(server, "shop") as db:
            self.assertEqual(db.execute("SELECT max_size, max_future FROM information_schema.databases WHERE database_name = 'd'").fetchone(), ("64 MiB", "1h"))

    def test_limits_options_and_the_bill_survive_a_restart_a_dump_and_a_backup(self):
        with node.started(sys.argv[1]) as server, node.started(sys.argv[1]) as dumped, node.started(sys.argv[1]) as restored:
            define(server)
            server.stop()
            server.start()
            self.check(server)
            with connect(server, "shop") as db:
                db.execute("INSERT INTO d.m (time, k, v) VALUES (to_timestamp(2), 'a', 1)")
                self.assertEqual(value(db, "SELECT sum(rows_written) FROM usage_schema.daily"), 2)
            with server.connect() as root:
                root.execute("BACKUP ALL TO 'all/'")
            dump = server.folder / "definitions.sql"
            dump.write_bytes(subprocess.check_output([server.cli, "-h", "127.0.0.1", "-p", str(server.port), "dump-ddl"]))
            subprocess.check_output([dumped.cli, "-h", "127.0.0.1", "-p", str(dumped.port), "restore-dump-ddl", dump])
            self.check(dumped)
            shutil.copytree(server.folder / "data/files/_cluster/all", restored.folder / "data/files/_cluster/all")
            with restored.connect() as root:
                root.execute("RESTORE ALL FROM 'all/'")
            self.check(restored)

    def test_a_stored_backup_has_the_limits_and_options(self):
        with node.started(sys.argv[1]) as server:
            shutil.unpack_archive(pathlib.Path(__file__).parent / "fixtures/quotas.tar.xz", server.folder / "data/files/cnosdb/old")
            with server.connect() as root:
                root.execute("RESTORE ALL FROM 'old/'")
            self.check(server)


if __name__ == "__main__":
    main()
