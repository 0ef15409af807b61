"""What an operator is told about disks and statements, also after a restart and across nodes.

operators.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import shutil
import subprocess
import sys
import unittest

import node
import psycopg
import requests
from pods import PodTest, eventually, main, start

CPU = """CREATE TABLE d.cpu (v DOUBLE, TAGS(host));
INSERT INTO d.cpu (time, host, v)
SELECT to_timestamp(1700006400 + 86 * n), 'h' || n % 12, sin(n) FROM generate_series(0, 2999) n"""
REQUESTS = """CREATE TABLE d.req (ms DOUBLE, TAGS(site, id));
INSERT INTO d.req (time, site, id, ms) SELECT '2023-11-15', 'a', md5(n::text), 1 FROM generate_series(1, 10000) n"""
FIXTURE = pathlib.Path(__file__).parents[1] / "data/history-1-statements"


def one(db, query):
    (row,) = db.execute(query).fetchall()
    return row[0] if len(row) == 1 else row


def overview(db, table, columns):
    return one(db, f"SELECT {columns} FROM usage_schema.tables WHERE table_name = '{table}'")


def file_bytes(folder, *patterns):
    return sum(path.stat().st_size for pattern in patterns for path in folder.rglob(pattern) if path.is_file())


class OneNode(unittest.TestCase):
    def setUp(self):
        settings = "[query]\nslow_statement_ms = 60000\n[stores.cold]\nurl = 'FOLDER/cold'"
        self.node = self.enterContext(node.started(sys.argv[1], settings))
        self.db, self.data = self.connect(), self.node.folder / "data"
        self.db.execute("CREATE DATABASE d WITH VNODE_DURATION '1d'")

    def connect(self, **options):
        return self.enterContext(self.node.connect(**options))

    def restart(self, meanwhile=lambda: None):
        self.node.stop()
        meanwhile()
        self.node.start()
        self.db = self.connect()


class Disk(OneNode):
    def test_sizes_add_up_to_the_files_after_a_restart_and_a_drop_frees_the_index(self):
        ordinary = "CREATE TABLE d.o (k int PRIMARY KEY) USING heap; INSERT INTO d.o SELECT generate_series(1, 500)"
        for statement in CPU, REQUESTS, ordinary, "COMPACT DATABASE d":
            self.db.execute(statement)
        self.restart()
        stored = file_bytes(self.data, "*.tsm", "*.series", "*.rows")
        for query in (
            "sum(total_bytes) FROM usage_schema.tables",
            "sum(value) FROM usage_schema.vnode_disk_storage",
            "bytes FROM cluster_schema.disk_usage WHERE part = 'tables'",
            "pg_database_size('d')",
            "sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables",
        ):
            self.assertAlmostEqual(one(self.db, f"SELECT {query}"), stored, delta=100, msg=query)
        self.assertEqual(self.db.execute("SHOW COMPACTIONS").fetchall(), [], "no bucket was woken")
        used = int(subprocess.check_output(["du", "-sB1", self.data]).split()[0])
        self.assertAlmostEqual(one(self.db, "SELECT sum(bytes) FROM cluster_schema.disk_usage"), used, delta=65536)
        self.assertEqual(overview(self.db, "cpu", "row_count, series_count, largest_tags"), (3000, 12, "host (12)"))
        self.assertRegex(overview(self.db, "req", "largest_tags || advice"), r'^id \((9\d{3}|10000)\), site \(1\).*"id"')
        self.assertGreater(one(self.db, "SELECT pg_indexes_size('d.req')"), 0.98 * file_bytes(self.data, "*.series"))
        self.db.execute("DROP TABLE d.req")
        eventually(lambda: one(self.db, "SELECT sum(value) FROM usage_schema.vnode_disk_storage") < stored / 5)
        self.assertLess(file_bytes(self.data, "*.series"), 30_000)

    def test_a_procedure_sees_the_size_after_its_own_changes(self):
        self.db.execute(CPU)
        self.db.execute("""DO $$ DECLARE before bigint := pg_database_size('d'); BEGIN
            DROP TABLE d.cpu;
            CREATE TABLE d.o AS SELECT 1 AS k;
            COMMIT;
            ASSERT pg_database_size('d') BETWEEN 1 AND before - 1;
        END $$""")

    def test_rows_count_while_only_the_log_has_them_and_when_they_are_cold(self):
        self.db.execute(CPU)
        self.restart()
        self.assertEqual(overview(self.db, "cpu", "row_count"), 3000)
        self.db.execute("ALTER DATABASE d SET COLD_STORE 'cold'")
        self.db.execute("ALTER DATABASE d SET COLD_AFTER '30d'")
        self.db.execute("COMPACT DATABASE d")
        self.restart()
        count, cold = overview(self.db, "cpu", "row_count, cold_bytes")
        self.assertEqual(count, 3000)
        self.assertEqual(cold, file_bytes(self.node.folder / "cold", "000000-*"))
        self.db.execute("INSERT INTO d.cpu (time, host, v) VALUES ('2023-11-15', 'new', 1)")
        self.assertEqual(overview(self.db, "cpu", "row_count, series_count"), (3001, 13))


class Statements(OneNode):
    def flux(self, script):
        requests.post(f"{self.node.http}/api/v2/query", json={"query": script})

    def test_each_language_is_counted_without_its_constants_and_rows_under_their_database(self):
        self.node.post(204, "/write?db=public", "m,k=a value=1 1\nm,k=b value=2 1")
        for at, tag in enumerate("ab"):
            self.node.influxql(f"SELECT value FROM m WHERE k = '{tag}' AND time < 170000000{at}s")
            self.flux(f'from(bucket: "public") // {tag}\n|> range(start: 196{at}-01-01) |> filter(fn: (r) => r.k == "{tag}")')
            self.node.post(200, "/api/v1/query", {"query": f'rate(m{{k="{tag}"}}[5m]) > {at}'})
        found = self.db.execute("SELECT language, query FROM pg_stat_statements WHERE calls = 2 AND errors = 0")
        expected = {
            "influxql": "SELECT value FROM m WHERE k = $1 AND time < $2",
            "flux": 'from(bucket: "public") |> range(start: $1) |> filter(fn: (r) => r.k == $2)',
            "promql": "rate(m{k=$1}[5m]) > $2",
        }
        self.assertEqual(dict(found.fetchall()), expected)
        self.db.execute(CPU)
        with self.db.cursor().copy("COPY d.cpu (time, host, v) FROM STDIN") as copy:
            copy.write("2023-11-15\tx\t1\n")
        self.assertEqual(one(self.db, "SELECT rows FROM pg_stat_statements WHERE query LIKE 'COPY%'"), 1)
        self.assertEqual(one(self.db, "SELECT value FROM usage_schema.coord_rows_in WHERE database = 'd'"), 3001)
        inserted = self.db.execute("SELECT relname, n_tup_ins FROM pg_stat_user_tables").fetchall()
        self.assertEqual(dict(inserted), {"m": 2, "cpu": 3001})

    def test_lines_that_a_rate_refuses_are_not_counted(self):
        self.db.execute("CREATE TENANT small WITH coord_data_in remote_max = 1 remote_refill = 1 remote_interval = 3600000")
        small = self.connect(dbname="small")
        small.execute("CREATE DATABASE d; CREATE TABLE d.m (v DOUBLE, TAGS(k))")
        stored = sum(requests.post(f"{self.node.http}/api/v1/write?tenant=small&db=d", "m v=1 1").ok for _ in range(3))
        self.assertLess(stored, 3)
        self.assertEqual(one(small, "SELECT n_tup_ins FROM pg_stat_user_tables"), stored)

    def test_the_name_of_the_tenant_as_a_database_gets_a_hint(self):
        self.assertRaisesRegex(psycopg.Error, 'is the tenant.*"public"', self.db.execute, "ALTER DATABASE cnosdb SET TTL '1d'")

    def test_the_history_survives_a_restart_without_secrets(self):
        self.db.execute("SELECT 'fast'")
        self.db.execute("SET log_min_duration_statement = 0")
        self.db.execute("CREATE USER u WITH PASSWORD = 'hunter2-hunter2'")
        self.db.execute(r"SELECT $x$hunter2$x$, 'a''hunter2', E'\'hunter2', 'b\''hunter2' AS token")
        for hint in "/*+ it's */", "/*+ /* */ it's */", "--+ it's\n":
            self.db.execute(f"SELECT {hint} 'hunter2' AS token")
        self.db.execute("SELECT 'private' AS c")
        for script in 'x(token: "a\\"hunter2")', 'x = "${ "hunter2" }"', 'x =~ /"/ or y == "hunter2"', '"é hunter2\\':
            self.flux("// With a token.\n" + script)
        shown = "SELECT query FROM pg_stat_statements UNION ALL SELECT query_text FROM cluster_schema.sql_history"
        texts = str(self.db.execute(shown).fetchall())
        self.assertEqual([word in texts for word in ("hunter2", "fast", "private", "x(token")], [False, False, True, True])
        began = "SELECT start_time FROM cluster_schema.sql_history WHERE query_text LIKE '% AS c'"
        samples = "SELECT count(*) FROM cluster_schema.metrics_history WHERE name = 'cnosdb_heap_bytes' AND value > 0"
        eventually(lambda: one(self.db, samples) > 0)
        before, count = one(self.db, began), one(self.db, samples)
        self.restart()
        self.assertEqual(one(self.db, began), before)
        self.assertNotRegex((self.data / "history/statements").read_text(), "hunter2|private")
        eventually(lambda: one(self.db, samples) > count)

    def test_a_history_of_version_1_is_read_and_a_damaged_file_is_left_out(self):
        def replace_files():
            shutil.copy(FIXTURE, self.data / "history/statements")
            for path in self.data.glob("history/metrics-*"):
                path.write_text(path.read_text().replace("heap", "leap"))

        eventually(lambda: any(self.data.glob("history/metrics-???")))
        self.restart(replace_files)
        self.assertEqual(one(self.db, "SELECT query_text, row_count FROM cluster_schema.sql_history"), ("SELECT $1", 1))
        self.assertEqual(one(self.db, "SELECT count(*) FROM cluster_schema.metrics_history WHERE name ~ 'leap'"), 0)

    def test_users_see_only_their_own_and_push_out_only_their_own(self):
        for statement in CPU, "CREATE TENANT t", "CREATE USER a", "CREATE USER b":
            self.db.execute(statement)
        self.db.execute("ALTER TENANT t ADD USER a AS owner")
        self.db.execute("ALTER TENANT cnosdb ADD USER b AS member")
        owner, member = self.connect(user="a", dbname="t"), self.connect(user="b")
        for db in self.db, owner, member:
            db.execute("SET log_min_duration_statement = 0")
            db.execute("SELECT 1 AS early")
        for db, name in (owner, "a"), (member, "b"):
            for view in "pg_stat_statements", "usage_schema.sql_history":
                self.assertEqual(one(db, f"SELECT DISTINCT user_name FROM {view}"), name)
            for view in "sql_history", "disk_usage", "metrics_history":
                self.assertEqual(node.refusal(db, f"SELECT * FROM cluster_schema.{view}"), "42501")
        self.assertEqual(one(owner, "SELECT count(*) FROM usage_schema.tables"), 0)
        self.assertEqual(node.refusal(member, "SELECT pg_stat_statements_reset()"), "42501")
        for n in range(1010):
            node.refusal(owner, f"DROP VIEW p{n}, {', '.join(['x' * 60] * 16)}")
        self.assertLess(one(owner, "SELECT count(*) FROM pg_stat_statements"), 1000)
        owner.execute("SELECT pg_stat_statements_reset()")
        self.assertEqual(one(self.db, "SELECT count(*) FROM pg_stat_statements WHERE query LIKE '%early'"), 2)
        kept = "SELECT count(*), count(*) FILTER (WHERE query_text LIKE '%early') FROM cluster_schema.sql_history"
        self.assertEqual(one(self.db, kept), (1000, 2))


class Nodes(PodTest):
    def load(self, pods):
        start(*pods)
        db = pods[0].connect()
        for statement in "CREATE DATABASE d WITH SHARD 2 REPLICA 2 VNODE_DURATION '1d'", CPU, "COMPACT DATABASE d":
            db.execute(statement)
        return db

    def assert_incomplete(self, db, pod):
        self.assertRegex(overview(db, "cpu", "row_count || advice"), f"^3000Incomplete: node {pod.id} ")
        self.assertEqual(one(db, "SELECT node_id::text FROM cluster_schema.disk_usage WHERE bytes IS NULL"), pod.id)

    def test_rows_count_once_and_bytes_for_each_replica_and_a_stopped_node_is_named(self):
        pods = self.pods(3)
        db = self.load(pods)
        self.assertEqual(overview(db, "cpu", "row_count, series_count, advice"), (3000, 12, None))
        self.assertEqual(overview(db, "cpu", "total_bytes"), file_bytes(self.cluster.folder, "*.tsm", "*.series"))
        pods[2].stop()
        self.assert_incomplete(db, pods[2])


if __name__ == "__main__":
    main()
