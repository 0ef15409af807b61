"""Cold storage gives the answers of a database on disk: cold.py CNOSDB_BINARY [TEST…]"""

import os
import pathlib
import random
import sys
import tarfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import buckets
import clusters
from psycopg import errors

FIXTURE = pathlib.Path(__file__).parent / "fixtures/cold-1.tar.gz"
ROWS = 16_000
COLD = "COLD_AFTER '30d' COLD_STORE 'archive'"
ALL_ROWS = "SELECT * FROM {}.m ORDER BY k, time"
DAILY = "SELECT date_bin('1 day', time), count(*), max(v) FROM {}.m GROUP BY 1 ORDER BY 1"
NEWEST = "SELECT DISTINCT ON (k) k, time, v FROM {}.m ORDER BY k, time DESC"
LATEST = "SELECT * FROM {}.m WHERE k = 'k1' ORDER BY time DESC LIMIT 1"
WITHOUT_STORE = [
    DAILY,
    NEWEST,
    LATEST,
    "SELECT v + 1 FROM {}.m ORDER BY time DESC, k DESC LIMIT 1",
    "SELECT DISTINCT k FROM {}.m ORDER BY k",
    "SELECT count(*), count(v), min(v), max(v) FROM {}.m",
]
CHECKSUM = "SELECT k, count(*), sum(v % 1009), max(time) FROM {}.m WHERE v % 7 <> 9 GROUP BY 1 ORDER BY 1"


class Twins(unittest.TestCase):
    """The databases `cold` and `plain` get the same statements."""

    node_count, quiet_seconds = 1, 3600

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.bucket = buckets.Bucket(cls.cluster.stack)
        cls.backups = f'[stores.backups]\nurl = "{cls.cluster.folder}/backups"\n'
        settings = f"[cold]\nkeep_seconds = 0\nquiet_seconds = {cls.quiet_seconds}\n"
        settings += cls.bucket.store("archive") + cls.bucket.store("second") + cls.backups
        cls.nodes = [
            cls.cluster.add(settings=f'{settings}[stores.own]\nurl = "{cls.cluster.folder}/own{number}"')
            for number in range(cls.node_count)
        ]

    def setUp(self):
        self.db = self.nodes[-1].connect()
        self.both("DROP DATABASE IF EXISTS {}")
        self.db.execute(f"CREATE DATABASE cold WITH REPLICA {self.node_count} {COLD}")
        self.db.execute("CREATE DATABASE plain WITH VNODE_DURATION '30d'")
        self.both("CREATE TABLE {}.m (v BIGINT, TAGS(k))")
        self.both(
            "INSERT INTO {}.m (time, k, v) SELECT to_timestamp(n / 4 * 10), 'k' || n % 4, (sin(n * n) * 1e18)::bigint "
            f"FROM generate_series(0, {ROWS - 1}) AS g(n)"
        )

    def both(self, statement):
        for name in "cold", "plain":
            self.db.execute(statement.format(name))

    def check(self, *queries, name="cold", db=None):
        for query in queries or [CHECKSUM, *WITHOUT_STORE]:
            found = (db or self.db).execute(query.format(name)).fetchall()
            self.assertTrue(found == self.db.execute(query.format("plain")).fetchall(), query)

    def bases(self, name="cold"):
        listed = clusters.rows(self.db, "SHOW COLD STORAGE")
        return [row for row in listed if row["database_name"] == name and row["location"]]

    def compact(self):
        """Returns the base, and the name of its first chunk."""
        self.db.execute("COMPACT DATABASE cold")
        (base,) = [base for base in self.bases() if base["state"] == "cold"]
        return base, min(self.bucket.sizes(f"{base['store']}/{base['location']}/"))

    def disk_bytes(self, name="cold"):
        listed = clusters.rows(self.db, "SHOW COMPACTIONS")
        return [int(row["file_bytes"]) for row in listed if row["database_name"] == name]

    def is_store_empty(self):
        """A node that is killed may leave its probe."""
        return all(name.endswith(("/marker", "/probe")) for name in self.bucket.sizes(""))

    def restart(self):
        self.nodes[-1].stop()
        self.nodes[-1].start()
        self.db = self.nodes[-1].connect()


class OneNode(Twins):
    def test_a_failing_store_fails_only_queries_of_its_rows(self):
        base, chunk = self.compact()
        with self.bucket.intercepted(lambda *_: 403):
            self.restart()
            self.check(*WITHOUT_STORE)
            self.both("INSERT INTO {}.m (time, k, v) VALUES (5, 'late', 1)")
            self.assertRaises(errors.InsufficientPrivilege, self.db.execute, "DELETE FROM cold.m WHERE v > 0")
            self.assertRaisesRegex(errors.InsufficientPrivilege, 'store "archive"', self.check)
        with self.bucket.intercepted(lambda *_: 400):
            self.assertRaisesRegex(errors.IoError, 'store "archive"', self.check)
            self.assertRaises(errors.IoError, self.compact)
            self.assertIn("unavailable", self.bases()[0]["last_error"])
        content = self.bucket.s3.get_object(Bucket="bucket", Key=chunk)["Body"].read()
        self.bucket.s3.put_object(Bucket="bucket", Key=chunk, Body=content[::-1])
        self.assertRaisesRegex(errors.DataCorrupted, base["location"], self.check)
        self.bucket.s3.delete_object(Bucket="bucket", Key=chunk)
        self.assertRaisesRegex(errors.DataCorrupted, base["location"], self.check)
        self.bucket.s3.put_object(Bucket="bucket", Key=chunk, Body=content)
        self.check(ALL_ROWS)
        for block in (self.nodes[0].folder / "data/cold-cache").iterdir():
            block.write_bytes(block.read_bytes()[::-1])
        _, chunk = self.compact()
        self.check()
        # A lost chunk stops nothing once its table is dropped.
        self.bucket.s3.delete_object(Bucket="bucket", Key=chunk)
        self.assertRaises(errors.DataCorrupted, self.compact)
        self.db.execute("DROP TABLE cold.m; COMPACT DATABASE cold; BACKUP DATABASE cold TO 'backups'")

    def test_a_long_scan_fetches_several_blocks_in_a_request(self):
        self.db.execute("CREATE TABLE cold.texts (s STRING CODEC(NULL), TAGS(k))")
        rows = "SELECT to_timestamp(n), repeat(md5(n::text), 10) FROM generate_series(1, 60000) AS g(n)"
        self.db.execute(f"INSERT INTO cold.texts (time, s) {rows}")
        scan = "SELECT sum(ascii(s)), max(s) FROM cold.texts"
        expected = self.db.execute(scan).fetchall()
        blocks = int(self.compact()[0]["cold_bytes"]) >> 20
        self.bucket.requests.clear()
        self.assertEqual(self.db.execute(scan).fetchall(), expected)
        self.assertLess(sum("/00000" in path for _, path in self.bucket.requests), blocks)

    def test_a_hanging_store_holds_up_neither_inserts_nor_a_cancel(self):
        self.db.execute("CREATE TABLE cold.h (time timestamptz, k text, v bigint, PRIMARY KEY (k, time))")
        self.db.execute("SELECT create_hypertable('cold.h', 'time')")
        self.db.execute("INSERT INTO cold.h SELECT time, k, v FROM cold.m")
        self.both("INSERT INTO {}.m (time, k, v) VALUES ('2100-01-01', 'k1', 1)")
        self.compact()
        asked, answers, other = threading.Event(), threading.Event(), self.nodes[0].connect()
        self.addCleanup(answers.set)
        with self.bucket.intercepted(lambda *_: asked.set() or (answers.wait() and 400)), ThreadPoolExecutor() as thread:
            delete = thread.submit(other.execute, "DELETE FROM cold.m WHERE v % 2 = 0")
            self.assertTrue(asked.wait(60))
            self.both("INSERT INTO {}.m (time, k, v) VALUES ('2100-01-02', 'k1', 2), (5, 'late', 3)")
            self.check(LATEST)
            late = "INSERT INTO cold.h VALUES (to_timestamp(%s), 'k0', 1)"
            self.db.execute(late % 15)
            self.assertRaises(errors.UniqueViolation, self.db.execute, late % 20)
            other.cancel()
            self.assertRaises(errors.QueryCanceled, delete.result, 20)

    def test_a_backup_needs_no_cold_store_and_restores_straight_to_one(self):
        _, chunk = self.compact()
        self.both("UPDATE {0}.m SET v = 1 WHERE v % 100 = 0; DELETE FROM {0}.m WHERE v % 100 = 2")
        self.db.execute("BACKUP DATABASE cold TO 'backups'")
        self.assertTrue((self.cluster.folder / "backups/chunks" / chunk.rsplit("-")[-1]).exists())
        with self.bucket.intercepted(lambda *_: 403):
            self.restart()
            self.db.execute("BACKUP DATABASE cold TO 'backups'")
        self.db.execute("RESTORE DATABASE cold AS again FROM 'backups'")
        self.db.execute("DROP DATABASE cold")
        with clusters.Cluster(sys.argv[1]) as other:
            db = other.add(settings=self.backups).connect()
            db.execute("RESTORE DATABASE cold FROM 'backups'")
            self.check(db=db)
        clusters.until(lambda: not self.bucket.sizes(chunk))
        self.check(name="again")
        self.assertLess(3 * self.disk_bytes("again")[0], int(self.bases("again")[0]["cold_bytes"]))
        self.db.execute("COMPACT DATABASE again")
        self.check(name="again")
        self.db.execute("DROP DATABASE again")

    def test_rows_follow_the_options_to_another_store_to_the_disk_and_into_windows(self):
        self.compact()
        for option, store in ("COLD_STORE 'second'", ["second"]), ("COLD_AFTER 'off'", []), ("COLD_AFTER '1d'", ["second"]):
            self.db.execute(f"ALTER DATABASE cold SET {option}")
            self.db.execute("COMPACT DATABASE cold")
            self.assertEqual([base["store"] for base in self.bases() if base["state"] == "cold"], store)
            self.assertEqual(self.disk_bytes()[0] > 7 * ROWS, not store)
            self.check()
        self.both("ALTER DATABASE {0} SET DOWNSAMPLE '1m:inf'; ALTER DATABASE {0} SET TTL '1y'; COMPACT DATABASE {0}")
        clusters.until(self.is_store_empty)
        self.check(DAILY)
        self.assertEqual(self.db.execute(DAILY.format("cold")).fetchone()[1], ROWS)

    def test_a_directory_that_is_not_mounted_gets_no_rows(self):
        self.db.execute("ALTER DATABASE cold SET COLD_STORE 'own'")
        self.db.execute("COMPACT DATABASE cold")
        mounted = self.cluster.folder / "own0"
        away = mounted.rename(self.cluster.folder / "away")
        self.both("INSERT INTO {}.m (time, k, v) VALUES ('1960-01-01', 'k0', 1)")
        for statement in "COMPACT DATABASE cold", ALL_ROWS.format("cold"), "ALTER DATABASE cold SET COLD_STORE 'own'":
            self.assertRaisesRegex(errors.IoError, "mounted", self.db.execute, statement)
        away.rename(mounted)
        self.check()

    def test_a_stored_stub_and_its_base_are_read(self):
        with clusters.Cluster(sys.argv[1]) as other, tarfile.open(FIXTURE) as fixture:
            node = clusters.Node(other, "meta,data,query", f'[stores.archive]\nurl = "{other.folder}/node1/archive"')
            other.stack.callback(node.stop)
            fixture.extractall(node.folder)
            node.start()
            found = node.connect().execute("SELECT count(*), sum(v % 1009) FROM cold.m").fetchall()
            self.assertEqual(found, [(2999, 0)])


class ThreeNodes(Twins):
    node_count, quiet_seconds = 3, 0

    def check_each_replica(self):
        for node in self.nodes:
            self.check(db=node.connect(options="-c read_from=any"))

    def test_replicas_share_one_base_through_changes_and_a_rebuild_until_it_expires(self):
        for sqlstate, options in ("22023", "COLD_AFTER '1d'"), ("42704", "COLD_STORE 'no'"), ("58030", "COLD_STORE 'own'"):
            self.assertRaises(errors.lookup(sqlstate), self.db.execute, f"CREATE DATABASE bad WITH {options}")
        clusters.until(lambda: [0 < size < 2 * ROWS for size in self.disk_bytes()] == [True] * 3)
        with self.bucket.intercepted(lambda *_: 400):
            self.restart()
            db = self.nodes[-1].connect(options="-c read_from=any")
            self.assertRaisesRegex(errors.IoError, 'store "archive"', self.check, db=db)
        draw = random.Random(int(os.environ.get("CNOSDB_RANDOM_SEED", "1")))
        for step in range(int(os.environ.get("CNOSDB_COLD_STEPS", "8"))):
            key, second = f"'k{draw.randrange(5)}'", draw.randrange(0, ROWS * 10 // 4, 5)
            within = f"time BETWEEN to_timestamp({second}) AND to_timestamp({second + draw.randrange(500)})"
            changes = [
                f"INSERT INTO {{0}}.m (time, k, v) VALUES (to_timestamp({second}), {key}, {step})",
                f"UPDATE {{0}}.m SET v = v / 2 WHERE {within}",
                f"DELETE FROM {{0}}.m WHERE k = {key} AND {within}",
                f"DELETE FROM {{0}}.m WHERE v % 3 = 0 AND {within}",
            ]
            self.both("; ".join(draw.sample(changes, 2)))
            if draw.random() < 0.3:
                clusters.until(self.try_to_compact)
            self.check(CHECKSUM, *WITHOUT_STORE, f"SELECT * FROM {{}}.m WHERE {within} ORDER BY k, time")
        gone = self.vnodes()[1]
        self.db.execute(f"REPLICA REMOVE REPLICA_ID {gone['replica_id']} NODE_ID {gone['node_id']}")
        clusters.until(lambda: len(self.vnodes()) == 2)
        self.db.execute(f"REPLICA ADD REPLICA_ID {gone['replica_id']} NODE_ID {gone['node_id']}")
        clusters.until(lambda: [vnode["state"] for vnode in self.vnodes()] == ["joined"] * 3)
        clusters.until(self.try_to_compact)
        self.check_each_replica()
        self.assertLess(max(self.disk_bytes()), 2 * ROWS)
        self.db.execute("ALTER DATABASE cold SET TTL '1y'")
        self.db.execute("COMPACT DATABASE cold")
        clusters.until(self.is_store_empty)

    def vnodes(self):
        return [row for row in clusters.rows(self.db, "SHOW VNODES") if row["database"] == "cold"]

    def try_to_compact(self):
        """Two nodes may move a set at once while one of them has just started. One of them then gives way."""
        try:
            return self.db.execute("COMPACT DATABASE cold")
        except (errors.CannotConnectNow, errors.ObjectInUse):
            return None


if __name__ == "__main__":
    if not unittest.main(argv=[sys.argv[0], *sys.argv[2:]], exit=False).result.wasSuccessful():
        sys.exit(1)
    print("ok")
