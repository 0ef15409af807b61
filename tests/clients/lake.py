"""Iceberg copies, as pyiceberg and DuckDB read them: lake.py CNOSDB_BINARY [TEST…]"""

import collections
import datetime
import os
import pathlib
import shutil
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import buckets
import clusters
import psycopg
from pyiceberg import exceptions
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable

ICEBERG = "FILE_FORMAT = (type = 'ICEBERG')"
FIXTURE = pathlib.Path(__file__).parent / "fixtures/iceberg-1"
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


class Copies(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.bucket = buckets.Bucket(cls.cluster.stack)
        cls.nodes = [cls.cluster.add(settings=cls.bucket.store("lake")) for _ in range(3)]
        cls.duckdb = buckets.duckdb_at(cls.bucket.direct)
        cls.keys = {
            "s3.endpoint": cls.bucket.direct,
            "s3.region": buckets.REGION,
            "s3.resolve-region": "false",
            "s3.access-key-id": buckets.KEY,
            "s3.secret-access-key": buckets.SECRET,
        }

    def create(self, name, options="", days=12):
        """Creates the table `m` with rows on both sides of 1970, through another node than copies it."""
        self.name, self.db, self.copier = name, self.nodes[0].connect(), self.nodes[2].connect()
        self.db.execute(f"CREATE DATABASE {name} WITH REPLICA 3 {options}")
        self.addCleanup(lambda: self.nodes[0].connect().execute(f"DROP DATABASE {name}"))
        self.db.execute(f"SET search_path = {name}")
        self.db.execute("CREATE TABLE m (v DOUBLE, u BIGINT UNSIGNED, s STRING, TAGS(k))")
        self.db.execute(
            "INSERT INTO m (time, k, v, u, s) SELECT to_timestamp((n - 48) * 3600), 'k' || n % 3, n / 4.0, n, "
            f"nullif('s' || n % 5, 's0') FROM generate_series(0, {days * 24 - 1}) AS g(n)"
        )

    def copy(self, more=""):
        return self.copier.execute(f"COPY INTO STORE 'lake' FROM DATABASE {self.name} {ICEBERG} {more}").rowcount

    def table(self, name="m"):
        return StaticTable.from_metadata(f"s3://bucket/lake/cnosdb/{self.name}/{name}", self.keys)

    def check(self, query="SELECT * FROM m", name="m", url=None):
        cursor, url = self.db.execute(query), url or f"s3://bucket/lake/cnosdb/{self.name}/{name}"
        names, ours = [column.name for column in cursor.description], collections.Counter(cursor)
        read = StaticTable.from_metadata(url, self.keys).scan().to_arrow()
        self.assertEqual([name for name in read.column_names if name != "time_ns"], names)
        self.assertEqual(collections.Counter(tuple(row.values()) for row in read.select(names).to_pylist()), ours)
        rows = self.duckdb.execute("FROM iceberg_scan(?)", [url]).fetchall()
        self.assertEqual(collections.Counter(row[: len(names)] for row in rows), ours)

    def refused(self, sqlstate, statement):
        with self.assertRaises(psycopg.Error, msg=statement) as caught:
            self.db.execute(statement)
        self.assertEqual(caught.exception.sqlstate, sqlstate, caught.exception)

    def test_a_run_writes_only_the_days_that_have_changed(self):
        self.create("changes", "SHARD 2")
        self.assertEqual([self.copy(), self.copy()], [288, 0])
        self.check()
        self.assertEqual(len(self.table().scan("time >= '1970-01-09T00:00:00+00:00'").plan_files()), 2)
        for statement, written in [
            ("INSERT INTO m (time, k, u) VALUES ('1970-01-03 00:30', 'late', 18446744073709551615)", 25),
            ("UPDATE m SET v = -1 WHERE u = 3", 24),
            ("DELETE FROM m WHERE time >= '1970-01-05' AND time < '1970-01-06 12:00'", 12),
            ("ALTER TABLE m RENAME COLUMN k TO host; ALTER TABLE m DROP COLUMN s; ALTER TABLE m ADD FIELD s BIGINT", 0),
            ("TRUNCATE m", 0),
            ("DROP TABLE m; CREATE TABLE m (v STRING, TAGS(k)); INSERT INTO m (time, v) VALUES (0, 'new')", 1),
        ]:
            self.db.execute(statement)
            self.assertEqual(self.copy(), written, statement)
            self.check()
        self.assertEqual(len(self.table().scan(snapshot_id=1).to_arrow()), 288)

    def test_snapshots_say_what_they_add_and_remove(self):
        self.create("steps", days=2)
        row = "INSERT INTO m (time, k, u) VALUES ('1971-01-01', '{}', 1)"
        for statement in "SELECT 1", row.format("new"), row.format("late"), "DELETE FROM m WHERE time < '1970-01-01'", "TRUNCATE m":
            self.db.execute(statement)
            self.copy()
            self.check()
        table = self.table()
        self.assertEqual([one.summary.operation.value for one in table.snapshots()], ["append", "append", "overwrite", "delete", "delete"])
        appended = table.incremental_append_scan(from_snapshot_id_exclusive=1, to_snapshot_id_inclusive=2)
        self.assertEqual(appended.to_arrow()["k"].to_pylist(), ["new"])
        entries = [(one["status"], one["snapshot_id"], one["data_file"]["record_count"]) for one in table.inspect.entries(3).to_pylist()]
        self.assertCountEqual(entries, [(0, 1, 24), (0, 1, 24), (1, 3, 2), (2, 3, 1)])

    def test_manifests_have_the_counts_and_bounds_of_columns(self):
        self.create("bounds", days=0)
        self.db.execute("CREATE TABLE b (time timestamptz, i int, d numeric(7, 2), w numeric(30, 1), f float8, n float8, s text) USING heap")
        self.db.execute("INSERT INTO b VALUES (now(), -5, -1.28, -1e20, -0.5, 1, 'b'), (now(), 300, 1.28, 12.8, 2, 'NaN', 'é'), (now(), 1, 0, 0, 0, 2, NULL)")
        self.copy()
        [metrics] = self.table("b").inspect.files()["readable_metrics"].to_pylist()
        found = [" ".join(str(metrics[name][key]) for key in ("value_count", "null_value_count", "lower_bound", "upper_bound")) for name in "idwfns"]
        self.assertEqual(found, ["3 0 -5 300", "3 0 -1.28 1.28", f"3 0 {-10**20}.0 12.8", "3 0 -0.5 2.0", "3 0 None None", "3 1 b é"])
        self.assertEqual([len(self.table("b").scan(row_filter=f"i > {bound}").plan_files()) for bound in (299, 300)], [1, 0])

    def test_all_types_and_odd_names_arrive(self):
        self.create("types", days=0)
        self.db.execute("INSERT INTO m (time, v) VALUES (-1, 1), (9223372036854775000, 2)")
        columns = "a int2, b real, c numeric(7, 2), d numeric, e bytea, f time, g timestamp, h bool, i uuid, j int[]"
        values = "1, 1.5, 2.25, 0.1, 'x', '01:02', '2020-01-01', true, gen_random_uuid(), '{1,2}', '1 day', '2020-01-02'"
        for table in '"a/b %"', "hyper":
            self.db.execute(f'CREATE TABLE {table} ({columns}, "k l" interval, day date PRIMARY KEY)')
            self.db.execute(f"INSERT INTO {table} VALUES ({values}); INSERT INTO {table} (day) VALUES ('1960-01-01')")
        self.db.execute("SELECT create_hypertable('hyper', 'day', migrate_data => true)")
        self.assertEqual(self.copy(), 6)
        self.assertEqual(sorted(self.table().scan().to_arrow()["time_ns"].to_pylist()), [-1, 9223372036854775000])
        for table, name in ('"a/b %"', "a!2Fb!20!25"), ("hyper", "hyper"):
            self.db.execute(f"ALTER TABLE {table} ADD n int DEFAULT 7")
            self.db.execute(f"ALTER TABLE {table} ALTER a TYPE int8")
            self.copy()
            self.check(f'SELECT a, b, c, d::text, e, f, g, h, i::text, j::text, "k l"::text, day, n FROM {table}', name)
        self.assertEqual(len(self.table("hyper").scan("day = '2020-01-02'").plan_files()), 1)

    def test_a_killed_run_leaves_the_last_version_and_a_restart_forgets_nothing(self):
        self.create("killed")
        self.copy()
        self.db.execute("INSERT INTO m (time, k, v) VALUES ('1970-01-03 00:30', 'late', 1)")
        self.db.execute("COMPACT DATABASE killed")

        def kill(method, path):
            if method == "PUT" and path.endswith("metadata.json"):
                for node in self.nodes:
                    node.stop()
                return 500
            return None

        with self.bucket.intercepted(kill), self.assertRaises(psycopg.OperationalError):
            self.copy()
        self.assertEqual(len(self.table().scan().to_arrow()), 288)
        with ThreadPoolExecutor(3) as threads:
            list(threads.map(clusters.Node.start, self.nodes))
        self.db, self.copier = self.nodes[0].connect(), self.nodes[2].connect()
        self.assertEqual(self.copy(), 25)
        self.check("SELECT * FROM killed.m")
        self.assertEqual(len(self.bucket.sizes("lake/cnosdb/killed/m/data/")), 12 + 1)

    def test_a_transaction_during_a_run_arrives_whole_and_of_two_runs_one_commits(self):
        self.create("busy")
        meanwhile = ["UPDATE m SET v = 7 WHERE u IN (0, 287)"]

        def interfere(method, _):
            if method == "PUT" and meanwhile:
                self.db.execute(meanwhile.pop())

        with self.bucket.intercepted(interfere):
            self.copy()
            self.check()
            self.db.execute("DELETE FROM m WHERE u = 1")
            meanwhile.append(f"COPY INTO STORE 'lake' FROM m {ICEBERG}")
            self.assertRaises(psycopg.errors.SerializationFailure, self.copy)
        self.check()

    def test_expired_days_leave_the_copy_unless_they_are_kept(self):
        self.create("expiring", days=2)
        self.db.execute("INSERT INTO m (time, v) VALUES (%s, 1)", [datetime.datetime.now(datetime.UTC)])
        self.copy("COPY_OPTIONS = (keep_expired = true)")
        for ttl in "30d", "inf":
            self.db.execute(f"ALTER DATABASE expiring SET TTL '{ttl}'")
            self.db.execute("UPDATE m SET v = 0")
            self.copy()
        self.check()
        self.db.execute("ALTER DATABASE expiring SET TTL '30d'")
        self.db.execute("COMPACT DATABASE expiring")
        self.copy()
        self.db.execute("ALTER DATABASE expiring SET TTL 'inf'")
        self.copy()
        self.assertEqual(len(self.table().scan().to_arrow()), 49)
        self.copy("COPY_OPTIONS = (keep_expired = false)")
        self.check()

    def kept_rows(self, *columns):
        """Makes a run. Returns how many rows of table `h` in the copy have each combination of values, by both readers."""
        self.copy("COPY_OPTIONS = (keep_expired = true)")
        read = self.table("h").scan().to_arrow().select(columns)
        found = collections.Counter(tuple(row.values()) for row in read.to_pylist())
        scanned = self.duckdb.execute(f"SELECT {', '.join(columns)} FROM iceberg_scan(?)", [f"s3://bucket/lake/cnosdb/{self.name}/h"])
        self.assertEqual(collections.Counter(scanned.fetchall()), found)
        return found

    def test_kept_days_keep_their_columns_through_each_change_of_the_table(self):
        self.create("changing", days=1)
        table = "CREATE TABLE h (time timestamptz NOT NULL, v {}, {} PRIMARY KEY (time))"
        fill = "INSERT INTO h (time, v) SELECT date_trunc('day', now()) - n * interval '2 days', 7 FROM generate_series(1, {}) AS g(n)"
        self.db.execute(table.format("int", "w int DEFAULT 2,") + " WITH (tsdb.hypertable)")
        self.db.execute(fill.format(20))
        self.kept_rows("v")
        for statement in "ALTER DATABASE changing SET TTL '11d'", "ALTER TABLE h ALTER v TYPE bigint":
            self.db.execute(statement)
            self.assertEqual(self.kept_rows("v", "w"), {(7, 2): 20}, statement)
        self.db.execute("ALTER TABLE h RENAME w TO x")
        self.db.execute("ALTER TABLE h ALTER v TYPE bigint USING v + 0")
        self.assertEqual(self.kept_rows("v", "x"), {(7, 2): 20})
        self.db.execute("DROP TABLE h")
        self.db.execute(table.format("bigint", "") + " USING heap")
        self.db.execute(fill.format(7))
        self.assertEqual(self.kept_rows("v", "x"), {(7, 2): 15, (7, None): 5})
        self.db.execute("DELETE FROM h WHERE time < now() - interval '11 days'")
        self.db.execute("SELECT create_hypertable('h', 'time', migrate_data => true)")
        self.db.execute("ALTER TABLE h ADD x int DEFAULT 3")
        self.assertEqual(self.kept_rows("v", "x"), {(7, 2): 15, (7, 3): 5})
        self.db.execute("ALTER TABLE h ALTER v TYPE text")
        self.assertEqual(self.kept_rows("v", "v_2"), {(None, 7): 15, ("7", None): 5})

    def test_the_rest_catalog_shows_what_a_schedule_copies_to_those_who_may_read_it(self):
        self.create("regular", days=1)
        self.copy("EVERY '1 second'")
        uri = f"{self.nodes[1].http}/iceberg"
        token = clusters.rows(self.db, "CREATE TOKEN lake")[0]["token"]
        catalog = RestCatalog("lake", uri=uri, warehouse="lake", token=token, **self.keys)
        clusters.until(lambda: catalog.table_exists("regular.m"))
        self.db.execute("DELETE FROM m WHERE k = 'k0'")
        clusters.until(lambda: len(catalog.load_table("regular.m").scan().to_arrow()) == 16)
        self.assertEqual((catalog.list_namespaces(), catalog.list_tables("regular")), ([("regular",)], [("regular", "m")]))
        self.assertRaises(exceptions.NoSuchTableError, catalog.load_table, "regular.nothing")
        self.assertRaises(exceptions.NoSuchNamespaceError, catalog.list_tables, "nothing")
        options = f"TYPE iceberg, ENDPOINT '{uri}', TOKEN '{token}', ACCESS_DELEGATION_MODE 'none'"
        self.duckdb.execute(f"ATTACH 'lake' AS lake ({options})")
        self.assertEqual(self.duckdb.execute("SELECT count(v) FROM lake.regular.m").fetchall(), [(16,)])
        self.db.execute("CREATE USER guest; ALTER TENANT cnosdb ADD USER guest AS member")
        token = clusters.rows(self.db, "CREATE TOKEN lake FOR guest")[0]["token"]
        catalog = RestCatalog("lake", uri=uri, warehouse="lake", token=token, **self.keys)
        self.assertEqual(catalog.list_tables("regular"), [])
        self.assertRaises(exceptions.ForbiddenError, catalog.load_table, "regular.m")
        with self.assertRaisesRegex(exceptions.UnauthorizedError, "^NotAuthorizedException"):
            RestCatalog("lake", uri=uri, warehouse="lake", token="cnosdb_" + "0" * 64)
        self.db.execute("DROP SCHEDULE iceberg_regular_to_lake")

    def test_a_stored_copy_is_continued_only_on_request_and_old_snapshots_expire(self):
        self.create("stored", days=1)
        directory = self.nodes[0].folder / "data/files/cnosdb/old/m"
        shutil.copytree(FIXTURE, directory)
        (directory / "data/notes.txt").touch()
        statement = f"COPY INTO 'old/' FROM m {ICEBERG}"
        self.refused("42P07", statement)
        self.db.execute(f"{statement} COPY_OPTIONS = (overwrite = true)")
        self.check(url=str(directory))
        self.assertEqual(sorted(path.name[:2] for path in (directory / "data").iterdir()), ["no", "v2", "v3"])
        (directory / "metadata/00004-other.metadata.json").touch()
        self.refused("55000", statement)

    def test_bad_statements_are_refused(self):
        self.create("bad", "TTL '1d'", days=0)
        for sqlstate, statement in [
            ("42704", f"COPY INTO STORE 'nothing' FROM m {ICEBERG}"),
            ("42P01", f"COPY INTO 'x/' FROM nothing {ICEBERG}"),
            ("22023", f"COPY INTO 'x/' FROM m {ICEBERG} EVERY '1h'"),
            ("22023", "COPY INTO STORE 'lake' FROM m FILE_FORMAT = (type = 'CSV')"),
            ("22023", f"COPY INTO 'x/' FROM m {ICEBERG} WITH (header)"),
            ("22023", f"COPY INTO 'x/' FROM m {ICEBERG} WITH (keep_expired)"),
            ("0A000", f"COPY INTO 'x/' FROM m WHERE v > 0 {ICEBERG}"),
            ("22023", f"COPY INTO STORE 'lake' FROM m {ICEBERG} WITH (overwrite) EVERY '1h'"),
            ("0A000", f"COPY INTO m FROM 'x/' {ICEBERG}"),
            ("25001", f"BEGIN; COPY INTO 'x/' FROM m {ICEBERG}"),
        ]:
            self.refused(sqlstate, statement)


if __name__ == "__main__":
    if not unittest.main(argv=[sys.argv[0], *sys.argv[2:]], exit=False).result.wasSuccessful():
        sys.exit(1)
    print("ok")
