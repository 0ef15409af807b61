"""Hypertables keep their constraints and their aggregates through kills at random moments.

    hypertable_kills.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import contextlib
import random
import sys
import threading
import time
import unittest

import node
import psycopg
from hypertables import SEED, outcome
from pods import PodTest, eventually, main, start

MONTHS = 24
WRITERS = 16


class Retention(unittest.TestCase):
    def test_aggregates_answer_as_before_and_the_space_returns(self):
        server, chance = self.enterContext(node.started(sys.argv[1])), random.Random(SEED)
        db = self.enterContext(server.connect())
        db.execute(f"""
            CREATE TABLE m (ts timestamptz, dev int, p numeric(9, 2), filler text) WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day', tsdb.segmentby = 'dev');
            CREATE TABLE other (ts timestamptz, n int) WITH (tsdb.hypertable);
            INSERT INTO m SELECT timestamptz '2020-01-01Z' + g * interval '10 min', g % 3, g * 1.25, md5(g::text) FROM generate_series(1, {MONTHS * 4400}) g;
            INSERT INTO other SELECT ts, dev FROM m WHERE p % 100 = 0;
            CREATE MATERIALIZED VIEW daily AS SELECT time_bucket('1 day', ts) AS day, dev, count(*), sum(p) FROM m GROUP BY 1, 2;
            CREATE MATERIALIZED VIEW monthly AS SELECT time_bucket('1 month', ts), sum(p) FROM m GROUP BY 1;
            CREATE MATERIALIZED VIEW nested AS SELECT time_bucket('1 week', day), sum(count) FROM daily GROUP BY 1""")

        def answers():
            return [db.execute(f"SELECT * FROM {name} ORDER BY 1, 2").fetchall() for name in ("daily", "monthly", "nested", "other")]

        def file_bytes():
            db.execute("COMPACT DATABASE public")
            return sum(file.stat().st_size for file in server.folder.rglob("*.tsm"))

        before, bytes_before, interrupted = answers(), file_bytes(), 0
        drop = "SELECT drop_chunks('m', older_than => timestamptz '2020-01-01Z' + interval '{} months')"
        for month in range(1, MONTHS, 2):
            begun = time.monotonic()
            db.execute(drop.format(month))
            threading.Timer(chance.uniform(0, time.monotonic() - begun), server.process.kill).start()
            interrupted += outcome(db, drop.format(month + 1)) is None
            server.process.wait()
            server.start()
            db = self.enterContext(server.connect())
            self.assertEqual(answers(), before, month)
        self.assertGreater(interrupted, 0)
        eventually(lambda: file_bytes() < bytes_before / 4)


class Constraints(PodTest):
    def test_writers_and_deletes_of_parents_leave_no_duplicate_and_no_orphan(self):
        pods, stop, acknowledged = self.pods(3), threading.Event(), []
        start(*pods)
        pods[0].connect().execute("""
            CREATE TABLE site (id int PRIMARY KEY);
            CREATE TABLE m (ts timestamptz, site int REFERENCES site ON DELETE CASCADE, n int, UNIQUE (ts, n)) WITH (tsdb.hypertable);
            CREATE TABLE k (ts timestamptz, dev int, writer int, PRIMARY KEY (ts, dev)) WITH (tsdb.hypertable);
            INSERT INTO site SELECT generate_series(0, 9999)""")

        def write(number):
            chance = random.Random(SEED * WRITERS + number)
            while not stop.is_set():
                with contextlib.suppress(psycopg.OperationalError), psycopg.connect(chance.choice([pod for pod in pods if pod.process]).url, autocommit=True) as db:
                    # All writers compete for the keys of one turn. A deleted parent never comes back.
                    turn = len(acknowledged)
                    outcome(db, f"INSERT INTO m VALUES (to_timestamp({turn}), {turn + chance.randrange(2)}, {chance.randrange(4)})")
                    outcome(db, f"DELETE FROM site WHERE id = {turn} AND id % 2 = 0")
                    key = turn, chance.randrange(4), number
                    if outcome(db, "INSERT INTO k VALUES (to_timestamp(%s), %s, %s)", key) == "INSERT 0 1":
                        acknowledged.append(key)

        def go_on():
            count = len(acknowledged)
            eventually(lambda: len(acknowledged) > count + 30, seconds=120)

        with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool, contextlib.ExitStack() as stack:
            stack.callback(stop.set)
            writers = pool.map(write, range(WRITERS))
            for pod in pods:
                go_on()
                pod.stop()
                pod.start()
            go_on()
        list(writers)
        db = pods[0].connect()
        self.assertLessEqual(set(acknowledged), set(db.execute("SELECT extract(epoch FROM ts)::int, dev, writer FROM k")))
        self.assertEqual(db.execute("SELECT max(n) FROM (SELECT count(*) AS n FROM m GROUP BY ts, m.n) c").fetchone(), (1,))
        self.assertEqual(db.execute("SELECT * FROM m WHERE site NOT IN (SELECT id FROM site)").fetchall(), [])


if __name__ == "__main__":
    main()
