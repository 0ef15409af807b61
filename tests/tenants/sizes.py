"""MAX_SIZE and MAX_FUTURE: sizes.py CNOSDB_BINARY [CLASS…]

CNOSDB_SIZE_MIB sets the size of the database that takes ten times as much.
"""

import base64
import collections
import concurrent.futures
import contextlib
import os
import random
import socket
import sys
import threading
import time
import unittest

import clusters
import node
import psycopg
import requests
from pods import main

MIB = 1 << 20
LONG_SIZE_MIB = int(os.environ.get("CNOSDB_SIZE_MIB", "0"))
#: No compression makes a row smaller.
ROW_BYTES = 3000
#: 2024-01-01. All rows lie in one bucket of the default length.
FIRST_SECOND = 1_704_067_200
DAY = 86_400
DAYS = 20
SERIES = 4
DAILY = "SELECT time_bucket('1 day', time) AS day, k, count(v) AS n, sum(v) AS total FROM d.m"


def value(db, query):
    return db.execute(query).fetchone()[0]


def write(server, lines):
    return requests.post(f"{server.http}/write", "\n".join(lines), params={"db": "d", "precision": "s"})


def load(server, size_bytes, times):
    """Writes a multiple of a size in the order of time. Returns the count and sum of each day and series."""
    rows_count = times * size_bytes // ROW_BYTES
    batch_count = min(1000, size_bytes // 30 // ROW_BYTES)
    expected = collections.defaultdict(lambda: [0, 0])
    for first in range(0, rows_count, batch_count):
        lines = []
        for number in range(first, min(first + batch_count, rows_count)):
            second, key = FIRST_SECOND + number * DAYS * DAY // rows_count, f"k{number % SERIES}"
            lines.append(f'm,k={key} v={number}i,s="{base64.b64encode(random.randbytes(ROW_BYTES)).decode()}" {second}')
            expected[second // DAY, key][0] += 1
            expected[second // DAY, key][1] += number
        answer = write(server, lines)
        assert answer.status_code == 204, answer.text
    return dict(expected)


def stored_bytes(server):
    """Returns the bytes of the files of the first tenant on a node."""
    total = 0
    for directory, _, names in os.walk(server.folder / "data/1"):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(directory, name)).st_size
    return total


def highest_bytes(servers, stop):
    highest = 0
    while not stop.wait(clusters.POLL_SECONDS):
        highest = max(highest, *map(stored_bytes, servers))
    return highest


def windows(db, relation):
    rows = db.execute(f"SELECT day, k, n, total FROM {relation}").fetchall()
    return {(int(day.timestamp()) // DAY, key): [count, total] for day, key, count, total in rows}


def problems(db):
    return [detail for (detail,) in db.execute("SELECT detail FROM cluster_schema.problems WHERE name = 'MAX_SIZE' AND state = 'held'")]


class Sizes:
    """The tests that run on one node and on three."""

    def create(self, options, db=None):
        db = db or self.db
        db.execute("SET TIME ZONE 'UTC'")
        db.execute(f"CREATE DATABASE d WITH REPLICA {len(self.servers)} {options}")
        self.addCleanup(db.execute, "DROP DATABASE d")
        db.execute("CREATE TABLE d.m (v BIGINT, s STRING, TAGS(k))")

    def test_a_database_takes_many_times_its_size_and_its_daily_views_stay_whole(self):
        self.create(f"MAX_SIZE '{self.size_mib}MiB'")
        # Window states serve the first view. The second seals its rows, because it tests a field.
        self.db.execute(f"CREATE MATERIALIZED VIEW d.daily WITH (ttl = 'INF') AS {DAILY} GROUP BY 1, 2")
        self.db.execute(f"CREATE MATERIALIZED VIEW d.sealed WITH (ttl = 'INF') AS {DAILY} WHERE v >= 0 GROUP BY 1, 2")
        stop = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            highest = pool.submit(highest_bytes, self.servers, stop)
            try:
                expected = load(self.servers[-1], self.size_mib * MIB, self.times)
            finally:
                stop.set()
        print(f"at most {highest.result() / (self.size_mib * MIB):.2f} times the size", file=sys.stderr)
        self.assertLessEqual(highest.result(), 1.3 * self.size_mib * MIB)
        for view in "d.daily", "d.sealed":
            self.assertEqual(windows(self.db, view), expected, view)
        kept = [number for (number,) in self.db.execute("SELECT v FROM d.m ORDER BY v")]
        rows_count = sum(count for count, _ in expected.values())
        self.assertEqual(kept, list(range(rows_count - len(kept), rows_count)), "the newest rows stay, without a gap")
        self.assertGreater(len(kept) * ROW_BYTES, 0.15 * self.size_mib * MIB)
        self.assertIn("MAX_SIZE", write(self.servers[0], [f"m,k=k0 v=1i {FIRST_SECOND}"]).text)


class OneNode(Sizes, unittest.TestCase):
    size_mib, times = LONG_SIZE_MIB or 5, 10

    @classmethod
    def setUpClass(cls):
        # A port that is bound and does not listen stands for an absent subscriber.
        absent = cls.enterClassContext(socket.socket())
        absent.bind(("127.0.0.1", 0))
        settings = f'[connections.absent]\nurl = "cnosdb://127.0.0.1:{absent.getsockname()[1]}/d"\ntenants = ["cnosdb"]\n'
        cls.server = cls.enterClassContext(node.started(sys.argv[1], settings))
        cls.servers, cls.db = [cls.server], cls.enterClassContext(cls.server.connect())

    def test_downsampled_windows_outlive_the_rows_and_a_restart(self):
        with node.started(sys.argv[1]) as server:
            with server.connect() as db:
                db.execute("CREATE DATABASE d WITH MAX_SIZE '1MiB' DOWNSAMPLE '1d:INF'")
                expected = load(server, MIB, 2)
            server.stop()
            server.start()
            with server.connect(options="-c timezone=UTC") as db:
                self.assertLess(value(db, "SELECT count(*) FROM (SELECT s FROM d.m) AS kept WHERE s <> ''"), MIB // ROW_BYTES)
                self.assertEqual(windows(db, f"({DAILY} GROUP BY 1, 2) AS days"), expected)
                db.execute("ALTER DATABASE d SET MAX_SIZE 'off'")
                self.assertEqual(windows(db, f"({DAILY} GROUP BY 1, 2) AS days"), expected)

    def test_an_absent_subscriber_keeps_its_rows_and_problems_says_so(self):
        self.create("MAX_SIZE '1MiB'")
        self.db.execute("CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'absent'")
        expected = load(self.server, MIB, 2)
        clusters.until(lambda: problems(self.db))
        self.assertRegex(problems(self.db)[0], 'subscription "up.*" may not have sent the rows')
        rows_count = sum(count for count, _ in expected.values())
        self.assertLess(value(self.db, "SELECT count(*) FROM d.m"), rows_count)
        self.db.execute("ALTER DATABASE d SET MAX_SIZE 'off'")
        self.assertEqual(value(self.db, "SELECT count(*) FROM d.m"), rows_count)
        self.db.execute("DROP SUBSCRIPTION up ON d")

    def test_a_row_of_the_future_keeps_a_bucket_from_expiring_and_problems_says_so(self):
        self.create("MAX_SIZE '1MiB' VNODE_DURATION '100y'")
        self.assertEqual(write(self.server, [f"m,k=wrong v=0i {int(time.time()) + DAY}"]).status_code, 204)
        expected = load(self.server, MIB, 2)
        clusters.until(lambda: problems(self.db))
        self.assertIn("MAX_FUTURE", problems(self.db)[0])
        self.assertEqual(value(self.db, "SELECT count(*) FROM d.m"), 1 + sum(count for count, _ in expected.values()))

    def test_max_future_refuses_later_rows_and_creates_nothing_for_them(self):
        self.create("MAX_FUTURE '1h'")
        now = int(time.time())
        answer = write(self.server, [f"m,k=a v=1i {now + 60}", f"m,k=a v=2i {now + 7200}", f"other v=1 {now + 900 * DAY}"])
        self.assertEqual(answer.status_code, 400)
        self.assertIn("MAX_FUTURE", answer.text)
        self.db.execute("CREATE TABLE d.h (time timestamptz NOT NULL, v integer) WITH (tsdb.hypertable, tsdb.partition_column = 'time')")
        for table in "d.m", "d.h":
            self.assertEqual(node.refusal(self.db, f"INSERT INTO {table} (time, v) VALUES (now() + INTERVAL '2 hours', 3)"), "22008")
            self.assertEqual(node.refusal(self.db, f"INSERT INTO {table} (time, v) VALUES (now() + INTERVAL '2 hours', 3) RETURNING v"), "22008")
            self.assertEqual(value(self.db, f"INSERT INTO {table} (time, v) VALUES (now(), 4) RETURNING v"), 4)
            self.assertEqual(value(self.db, f"UPDATE {table} SET v = 5 WHERE v = 4 RETURNING v"), 5)
            self.db.execute(f"ALTER TABLE {table} ALTER v TYPE bigint USING v + 0")
            self.assertEqual(value(self.db, f"DELETE FROM {table} WHERE v = 5 RETURNING v"), 5)
        self.assertEqual(self.db.execute("SELECT v FROM d.m").fetchall(), [(1,)])
        self.assertEqual(node.refusal(self.db, "SELECT * FROM d.other"), "42P01")
        self.db.execute("ALTER DATABASE d SET MAX_FUTURE 'off'")
        self.db.execute("INSERT INTO d.m (time, v) VALUES (now() + INTERVAL '2 hours', 3)")

    def test_a_size_warns_of_a_view_without_a_ttl_and_refuses_what_it_cannot_keep(self):
        self.create("MAX_SIZE '1MiB'")
        with self.server.connect() as db:
            notices = []
            db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
            db.execute(f"CREATE MATERIALIZED VIEW d.daily AS {DAILY} GROUP BY 1, 2")
        self.assertIn("unless it gets the option ttl", " ".join(notices))
        self.assertEqual(node.refusal(self.db, "ALTER DATABASE d SET MAX_SIZE '1KiB'"), "22023")
        self.db.execute("CREATE TABLE d.i (n bigint NOT NULL, v integer)")
        with self.assertRaisesRegex(psycopg.Error, "MAX_SIZE and the integer time"):
            self.db.execute("SELECT create_hypertable('d.i', 'n', chunk_time_interval => 10)")


class ThreeNodes(Sizes, unittest.TestCase):
    size_mib, times = (LONG_SIZE_MIB, 10) if LONG_SIZE_MIB else (2, 2)

    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.servers = [cluster.add() for _ in range(3)]
        cls.db = cls.servers[0].connect()


if __name__ == "__main__":
    main()
