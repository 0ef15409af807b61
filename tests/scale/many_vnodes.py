"""Open vnodes stay within memory and descriptors, and no tenant waits for another's compaction or drop.

With `--large` after the binary, the sizes are for an optimized build.
"""

import contextlib
import random
import re
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import clusters
import node
import psycopg
import requests

BUDGET = 128 << 20
MEMORY = f"[memory]\nbytes = {BUDGET}\n"
SMALL_MEMCACHE = "[storage]\nmemcache_bytes = 262144\n"
DAY = 86_400
# Only 200 shorter buckets are created in a minute.
QUARTER = 90 * DAY


def fill(db, table, rows, seconds):
    db.execute(f"""INSERT INTO {table} (time, k, v) SELECT to_timestamp({seconds}), 'k' || n % 100, 1
                   FROM generate_series(0, {rows - 1}) AS g(n)""")


def create(db, name, options):
    db.execute(f"CREATE DATABASE {name} WITH {options}")
    db.execute(f"CREATE TABLE {name}.m (v DOUBLE, TAGS(k))")


def heap_bytes(server):
    metrics = requests.get(f"{server.http}/metrics").text
    return float(re.search(r"^cnosdb_heap_bytes\S* (\S+)", metrics, re.MULTILINE)[1])


class OpenVnodes(unittest.TestCase):
    def check_weeks(self, servers, weeks):
        db = self.enterContext(servers[0].connect())
        create(db, "d", f"SHARD 8 VNODE_DURATION '7d' REPLICA {len(servers)}")
        fill(db, "d.m", weeks * 100, f"n / 100 * {7 * DAY}")
        self.assertEqual(db.execute("SELECT avg(v), sum(v) FROM d.m").fetchone(), (1, weeks * 100))
        # A reader must not take the opening of these vnodes for a new commit.
        with db.transaction():
            db.execute("UPDATE d.m SET v = 2")
        with servers[-1].connect() as other:
            self.assertEqual(other.execute("SELECT sum(v) FROM d.m").fetchone(), (weeks * 200,))
        clusters.until(lambda: max(map(heap_bytes, servers)) < BUDGET * 3 // 4)
        clusters.until(lambda: len(clusters.rows(db, "SHOW COMPACTIONS")) < 100 * len(servers), seconds=120)

    def test_a_query_over_416_vnodes_is_answered_in_128_mib(self):
        with node.started(BINARY, MEMORY) as server:
            self.check_weeks([server], 52)

    def test_three_nodes_close_the_replicas_that_do_not_fit(self):
        # The heartbeats of a hundred near groups would take all the time of a debug build.
        settings = MEMORY if IS_LARGE else f"round_trip_ms = 300\n{MEMORY}"
        with clusters.Cluster(BINARY) as cluster:
            self.check_weeks([cluster.add(settings=settings) for _ in range(3)], 52 if IS_LARGE else 14)

    def test_a_query_reads_more_files_than_may_be_open(self):
        buckets, files = (1000, 1024) if IS_LARGE else (100, 192)
        with node.started(BINARY, wrapper=["prlimit", f"--nofile={files}"]) as server, server.connect() as db:
            create(db, "d", "SHARD 1 VNODE_DURATION '90d'")
            fill(db, "d.m", buckets, f"n::bigint * {QUARTER}")
            db.execute("COMPACT DATABASE d")
            with server.connect() as other:
                self.assertEqual(other.execute("SELECT sum(v) FROM d.m").fetchone(), (buckets,))

    def test_the_newest_row_is_found_among_many_buckets_of_many_measurements(self):
        buckets, tables = (365, 300) if IS_LARGE else (120, 5)
        fields = ",".join(f"f{n}=1" for n in range(10))
        with node.started(BINARY, MEMORY) as server, server.connect() as db:
            create(db, "d", "SHARD 1 VNODE_DURATION '90d'")
            for bucket in range(buckets):
                lines = (f"m{n},k=a v={bucket},{fields} {bucket * QUARTER}" for n in range(tables))
                server.post(204, "/write?db=d&precision=s", "\n".join(lines))
            self.assertEqual(db.execute("SELECT v FROM d.m3 ORDER BY time DESC LIMIT 1").fetchone(), (buckets - 1,))


class Drops(unittest.TestCase):
    def passes_compaction(self, server, replicas, rows):
        """Returns whether a drop, flushes and a merge of others have ended before a compaction of so many rows."""
        db, compacting = self.enterContext(server.connect()), self.enterContext(server.connect())
        for name, shards in ("large", 1), ("busy", 1), ("small", 8):
            create(db, name, f"SHARD {shards} REPLICA {replicas}")
        fill(db, "small.m", 100, "n")
        fill(db, "large.m", rows, "n")
        # Each view adds a pass over the rows to the compaction.
        for seconds in range(101, 117):
            db.execute(f"""CREATE MATERIALIZED VIEW large.v{seconds} AS
                SELECT time_bucket('{seconds} seconds', time), k, approx_percentile_cont(v, 0.5) FROM large.m GROUP BY 1, 2""")

        def vnodes(name):
            return [row for row in clusters.rows(db, "SHOW COMPACTIONS") if name in row.values()]

        with ThreadPoolExecutor(1) as pool:
            compaction = pool.submit(compacting.execute, "COMPACT DATABASE large")
            clusters.until(lambda: compaction.done() or any("running" in row.values() for row in vnodes("large")))
            for batch in range(16):
                fill(db, "busy.m", 15_000, f"n + {batch * 15_000}")
                if batch == 10:
                    db.execute("DROP DATABASE small")
            clusters.until(lambda: all(row["state"] == "idle" for row in vnodes("busy")))
            has_passed = not compaction.done()
            db.execute("DROP DATABASE large")
            with contextlib.suppress(psycopg.Error):
                compaction.result()
        self.assertEqual(db.execute("SELECT sum(v) FROM busy.m").fetchone(), (240_000,))
        db.execute("DROP DATABASE busy")
        clusters.until(lambda: not list((server.folder / "data").glob("*/*/*/*/*/tsm/*.tsm")))
        return has_passed

    def check(self, server, replicas):
        # On a slow disk the others need a longer compaction to pass.
        sizes = [3_000_000] if IS_LARGE else [200_000, 800_000, 3_000_000]
        self.assertTrue(any(self.passes_compaction(server, replicas, rows) for rows in sizes))

    def test_writers_go_on_through_a_drop_during_a_compaction(self):
        with node.started(BINARY, SMALL_MEMCACHE) as server:
            self.check(server, 1)

    def test_writers_of_three_nodes_go_on_through_a_drop_during_a_compaction(self):
        with clusters.Cluster(BINARY) as cluster:
            self.check([cluster.add(settings=SMALL_MEMCACHE) for _ in range(3)][-1], 3)


class Corrections(unittest.TestCase):
    def test_many_single_changes_leave_the_right_rows_in_memory_and_in_files(self):
        with node.started(BINARY) as server, server.connect() as db:
            for table, key in ("keyed", ", PRIMARY KEY (k, time)"), ("keyless", ""):
                db.execute(f"CREATE TABLE {table} (time timestamptz NOT NULL, k text, v float8{key})")
                db.execute(f"SELECT create_hypertable('{table}', 'time')")
                fill(db, table, 5000, "n")
                expected, dice = dict.fromkeys(range(5000), 1), random.Random(1)
                for step in range(1, 241):
                    self.change(db, table, expected, dice)
                    if step % 120 == 0:
                        db.execute("COMPACT DATABASE public")
                    if step % 20 == 0:
                        found = db.execute(f"SELECT extract(epoch FROM time)::int, v FROM {table} ORDER BY 1")
                        self.assertTrue(found.fetchall() == sorted(expected.items()), (table, step))

    def change(self, db, table, expected, dice):
        n, value = dice.randrange(30), dice.randrange(1000)
        row = f"k = 'k{n}' AND time = to_timestamp({n})"
        if n not in expected:
            db.execute(f"INSERT INTO {table} VALUES (to_timestamp({n}), 'k{n}', {value})")
            expected[n] = value
        elif value < 400:
            db.execute(f"UPDATE {table} SET v = {value} WHERE {row}")
            expected[n] = value
        elif value < 900:
            db.execute(f"DELETE FROM {table} WHERE {row}")
            del expected[n]
        else:
            db.execute(f"DELETE FROM {table} WHERE time BETWEEN to_timestamp({n}) AND to_timestamp({n + 1})")
            del expected[n]
            expected.pop(n + 1, None)


if __name__ == "__main__":
    BINARY, IS_LARGE = sys.argv.pop(1), "--large" in sys.argv
    unittest.main(argv=[argument for argument in sys.argv if argument != "--large"])
