"""Disk space comes back by itself after deletes and drops: space.py CNOSDB_BINARY [TEST…]

`FullDisk` mounts a tmpfs, which needs root.
"""

import contextlib
import pathlib
import shutil
import signal
import subprocess
import sys
import unittest

import clusters
import feed_kit
from feed_kit import SESSION, contents, eventually
from node import refusal

TABLE = "CREATE TABLE {} (time timestamptz NOT NULL, k text, n int, s text) WITH (tsdb.hypertable, tsdb.segmentby = 'k', tsdb.chunk_interval = '1 day')"
SUMS = "count(*), count(DISTINCT k), sum(n), sum(ascii(s))"


class Disks(unittest.TestCase):
    node_count, idle_seconds = 1, 1

    def setUp(self):
        self.cluster = self.enterContext(clusters.Cluster(sys.argv[1]))
        settings = f"[storage]\nidle_seconds = {self.idle_seconds}\n[stores.far]\nurl = '{self.cluster.folder}/far'\n"
        self.nodes = [self.add_node(settings) for _ in range(self.node_count)]
        self.nodes[0].connect().execute(f"CREATE DATABASE d WITH REPLICA {self.node_count}")
        self.db = self.nodes[0].connect(options=SESSION)

    def add_node(self, settings):
        return self.cluster.add(settings=settings)

    def fill(self, table, rows, key="(i % 7)::text", hashes=1):
        """Writes rows that compress badly, over the first ten days of February."""
        time = f"timestamptz '2024-02-01' + i * interval '{864_000 // rows} seconds'"
        text = " || ".join(f"md5((i + {at * rows})::text)" for at in range(hashes))
        self.db.execute(f"INSERT INTO {table} SELECT {time}, {key}, i, {text} FROM generate_series(0, {rows - 1}) i")

    def create(self, table, rows, **options):
        self.db.execute(TABLE.format(table))
        self.fill(table, rows, **options)

    def size(self, extension):
        """Returns the bytes of one kind of file on all nodes, with those that are removed but still open."""
        while True:
            with contextlib.suppress(FileNotFoundError):
                opened = [file for node in self.nodes for file in pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir()]
                removed = [file for file in opened if file.readlink().name.endswith(f".{extension} (deleted)")]
                return sum(file.stat().st_size for file in [*removed, *self.cluster.folder.glob(f"node*/data/**/*.{extension}")])

    @contextlib.contextmanager
    def shrinking(self, **shares):
        """Waits until each kind of file has shrunk to a share of its size."""
        self.db.execute("COMPACT DATABASE d")
        limits = {extension: self.size(extension) * share for extension, share in shares.items()}
        yield
        eventually(lambda: {extension: self.size(extension) for extension, limit in limits.items() if self.size(extension) >= limit}, {})

    def cool(self):
        self.db.execute("ALTER DATABASE d SET COLD_STORE 'far'; ALTER DATABASE d SET COLD_AFTER '1d'; COMPACT DATABASE d")

    def restart(self, how=signal.SIGKILL):
        self.nodes[0].stop(how)
        self.nodes[0].start()
        self.db = self.nodes[0].connect(options=SESSION)


class OneNode(Disks):
    def test_sleeping_buckets_give_up_dropped_tables_columns_and_series(self):
        self.create("t", 2_000)
        self.create("gone", 3_000, key="md5(i::text)")
        self.db.execute("CREATE TABLE plain (n int PRIMARY KEY, s text); INSERT INTO plain SELECT n, s FROM t")
        with self.shrinking(tsm=0.5, series=0.05, rows=0.1):
            eventually(lambda: clusters.rows(self.db, "SHOW COMPACTIONS"), [])
            self.db.execute("DROP TABLE gone; DROP TABLE plain")
        with self.shrinking(tsm=0.3):
            self.db.execute("ALTER TABLE t DROP s")
            self.restart()
        self.assertEqual(self.db.execute("SELECT count(*), count(DISTINCT k) FROM t").fetchone(), (2_000, 7))

    def test_one_delete_frees_the_space_of_a_bucket_that_is_being_written(self):
        self.create("t", 24_000, hashes=5)
        self.db.execute("CREATE TABLE plain (n int, s text) USING heap; INSERT INTO plain SELECT n, s FROM t WHERE n < 12000")
        self.db.execute("COMPACT DATABASE d")
        self.restart()
        limit = (self.size("tsm") + self.size("rows")) / 4
        self.db.execute("DELETE FROM plain WHERE n > 9")
        self.db.execute("SELECT drop_chunks('t', older_than => timestamptz '2024-02-10')")
        writes = "INSERT INTO t VALUES ('2024-02-20'); INSERT INTO plain VALUES (0)"
        eventually(lambda: self.db.execute(writes) and self.size("tsm") + self.size("rows") < limit)
        self.assertEqual(self.db.execute("SELECT count(n) FROM t").fetchone(), (2_400,))


class ThreeNodes(Disks):
    node_count = 3

    def test_series_leave_each_index_and_return_with_the_same_rows_everywhere(self):
        self.create("t", 2_000, key="md5(i::text)")
        self.db.execute("CREATE MATERIALIZED VIEW daily AS SELECT date_bin('1 day', time, '2024-01-01') AS day, sum(n) AS n FROM t GROUP BY 1")
        with self.shrinking(series=0.2):
            self.db.execute("DELETE FROM t WHERE n % 10 < 9")
        self.restart(signal.SIGTERM)
        self.fill("t", 1_000, key="md5(i::text)")
        self.db.execute("BACKUP DATABASE d TO 'far'")
        self.db.execute("RESTORE DATABASE d AS e FROM 'far'")
        # All replicas read the series of one file now, each by its own index.
        self.cool()
        total = sum(range(1_000)) + sum(range(9, 2_000, 10))
        for node in self.nodes:
            db = node.connect(options=f"{SESSION} -c read_from=any")
            for name in "d", "e":
                found = db.execute(f"SELECT count(*), count(DISTINCT k) FROM {name}.t WHERE k = md5(n::text)").fetchone()
                self.assertEqual((found, db.execute(f"SELECT sum(n) FROM {name}.daily").fetchone()), ((1_200, 1_100), (total,)))


class FullDisk(Disks):
    """One file of about 10 MiB, and 2 MiB of free space."""

    idle_seconds = 300

    def add_node(self, settings):
        node = clusters.Node(self.cluster, "meta,data,query", settings.replace("[storage]", "[storage]\nreserve_bytes = 0"))
        self.disk = node.folder / "data"
        self.disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m,mode=700", "tmpfs", self.disk], check=True)
        self.addCleanup(subprocess.run, ["umount", "-l", self.disk], check=True)
        self.addCleanup(node.stop)
        node.start()
        return node

    def setUp(self):
        super().setUp()
        # The commit of the load needs room for several times its rows. The log keeps the segments of a small disk.
        subprocess.run(["mount", "-o", "remount,size=192m", self.disk], check=True)
        self.create("t", 120_000, hashes=5)
        self.db.execute("CREATE INDEX ON t (n)")
        self.db.execute("COMPACT DATABASE d")
        self.db.execute("INSERT INTO t VALUES ('2024-02-20')")
        size = shutil.disk_usage(self.disk).used + (2 << 20)
        subprocess.run(["mount", "-o", f"remount,size={size}", self.disk], check=True)
        self.assertEqual(refusal(self.db, "INSERT INTO t VALUES ('2024-02-20')"), "53100")

    def test_dropped_chunks_are_freed_without_room_for_a_copy(self):
        kept, limit = contents(self.db, ["t"], SUMS, "time >= '2024-02-04'"), self.size("tsm") * 0.8
        self.db.execute("SELECT drop_chunks('t', older_than => timestamptz '2024-02-04')")
        self.db.execute("COMPACT DATABASE d")
        self.assertLess(self.size("tsm"), limit)
        self.assertEqual(contents(self.db, ["t"], SUMS), kept)
        self.assertEqual(self.db.execute("SELECT n FROM t WHERE n IN (5, 50000)").fetchall(), [(50_000,)])
        eventually(lambda: self.db.execute("SELECT kind, state FROM cluster_schema.problems").fetchall(), [("node", "rejecting")])

    def test_the_bucket_moves_to_a_cold_store_without_room_for_a_merge(self):
        kept = contents(self.db, ["t"], SUMS)
        self.cool()
        self.assertLess(self.size("tsm"), 1 << 20)
        self.assertEqual(contents(self.db, ["t"], SUMS), kept)


if __name__ == "__main__":
    feed_kit.main()
