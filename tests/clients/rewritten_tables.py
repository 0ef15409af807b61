"""Each form of write keeps its effect, or fails, while another session rewrites its table.

    rewritten_tables.py CNOSDB_BINARY [CLASS]…

CNOSDB_REWRITES is the number of rewrites for each kind of table.
"""

import itertools
import os
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import clusters
import psycopg
from hypertables import outcome
from node import has_to_wait
from pods import eventually, main

REWRITES = int(os.environ.get("CNOSDB_REWRITES", "2"))
# A writer's rounds beside one rewrite. Without a limit, a slow machine's queue of writes grows faster than it drains.
ROUNDS_MAX = 20
REWRITE = "ALTER TABLE d.t ALTER n TYPE bigint USING n + 0"
COLUMNS = "time timestamptz NOT NULL, k text, n bigint"
KEYED = ["(n BIGINT, TAGS(k))", f"({COLUMNS}, PRIMARY KEY (time, k)) WITH (tsdb.hypertable)"]
KEYLESS = [f"({COLUMNS}) USING series", f"({COLUMNS}) WITH (tsdb.hypertable)"]
INSERT = "INSERT INTO d.t (time, k, n) VALUES {rows}"
MERGE = "MERGE INTO d.t USING (VALUES {rows}) AS v(a, b, c) ON k = b WHEN NOT MATCHED THEN INSERT (time, k, n) VALUES (a, b, c)"
UPDATE, DELETE = "UPDATE d.t SET n = 2 WHERE k IN ({keys})", "DELETE FROM d.t WHERE k IN ({keys})"
# Messages, and the values that they leave under each key.
WRITES = [
    ([INSERT, UPDATE], [2]),
    ([f"BEGIN; {INSERT}; COMMIT"], [1]),
    ([f"{INSERT}; SELECT 1", f"BEGIN; {UPDATE}; COMMIT"], [2]),
    ([INSERT, f"BEGIN; {DELETE}; COMMIT"], []),
    ([MERGE], [1]),
]
KEYED_WRITES = [
    ([f"{INSERT} ON CONFLICT (time, k) DO UPDATE SET n = 2"], [1]),
    (["SET consistency = 'any'", INSERT], [1]),
    (["SET consistency = 'any'", f"{INSERT}; SELECT 1"], [1]),
]


class Writer:
    def __init__(self, db, name, messages, values):
        self.db, self.name, self.messages, self.values = db, name, messages, values
        self.acknowledged, self.has_written = [], threading.Event()
        self.rounds = threading.Semaphore(0)

    def run(self, stop):
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            keys = [f"{self.name}_{number}_{row}" for row in range(3)]
            rows = ", ".join(f"(timestamptz '2020-01-01Z', '{key}', 1)" for key in keys)
            try:
                for message in self.messages:
                    self.db.execute(message.format(rows=rows, keys=str(keys)[1:-1]))
            except (psycopg.errors.SerializationFailure, psycopg.errors.StatementCompletionUnknown, psycopg.errors.LockNotAvailable):
                self.db.execute("ROLLBACK")
            else:
                self.acknowledged += keys
                self.has_written.set()
                self.rounds.acquire()


class OneNode(unittest.TestCase):
    node_count = 1

    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.nodes = [cluster.add() for _ in range(cls.node_count)]
        cls.db = cls.nodes[0].connect()
        cls.db.execute(f"CREATE DATABASE d WITH SHARD 2 REPLICA {cls.node_count}")

    def create(self, definition):
        self.db.execute("DROP TABLE IF EXISTS d.t")
        self.db.execute(f"CREATE TABLE d.t {definition}")

    def test_a_rewrite_waits_for_a_copy_that_has_begun(self):
        for definition in reversed(KEYED + KEYLESS):
            self.create(definition)
            with self.subTest(definition), self.nodes[-1].connect() as db:
                with db.transaction(), db.cursor().copy("COPY d.t (time, k, n) FROM STDIN") as copy:
                    self.assertTrue(has_to_wait(self.db, REWRITE))
                    copy.write("2020-01-01\ta\t1\n")
                self.db.execute(REWRITE)
                self.assertEqual(self.db.execute("SELECT n FROM d.t").fetchall(), [(1,)])

    def test_ddl_waits_for_a_change_that_has_begun(self):
        waits = "WHERE k IN (SELECT 'a' WHERE pg_advisory_xact_lock(1)::text IS DISTINCT FROM 'x')"
        is_waiting = "SELECT 1 FROM pg_locks WHERE NOT granted"
        cases = [("UPDATE d.t SET n = 2", REWRITE), ("DELETE FROM d.t", REWRITE), ("UPDATE d.t SET n = -1", "ALTER TABLE d.t ADD CHECK (n > 0)")]
        for definition, (change, ddl) in itertools.product(KEYED, cases):
            self.create(definition)
            self.db.execute("INSERT INTO d.t (time, k, n) VALUES ('2020-01-01Z', 'a', 1); SELECT pg_advisory_lock(1)")
            with self.subTest(definition, change=change), self.nodes[0].connect() as db, ThreadPoolExecutor(1) as pool:
                changed = pool.submit(outcome, db, f"BEGIN; {change} {waits}; COMMIT")
                try:
                    eventually(lambda changed=changed: changed.done() or self.db.execute(is_waiting).fetchall())
                    self.assertTrue(has_to_wait(self.db, ddl))
                finally:
                    self.db.execute("SELECT pg_advisory_unlock(1)")
                self.assertEqual(changed.result(), "BEGIN")

    def test_a_truncate_and_the_first_row_of_a_bucket_outlast_a_rewrite(self):
        self.create(KEYED[0])
        db = self.enterContext(self.nodes[0].connect())
        db.execute("SET consistency = 'any'")
        for number in range(min(REWRITES, 20)):
            for write, rows in (INSERT.format(rows=f"('{1980 + 2 * number}-01-01Z', 'a', 1)"), 1), ("TRUNCATE d.t", 0):
                # The open transaction holds the change locks for a second.
                self.db.execute(f"BEGIN; {REWRITE}")
                with ThreadPoolExecutor(1) as pool:
                    written = pool.submit(outcome, db, write)
                    outcome(self.db, "COMMIT")
                if written.result() in ("40001", "40003"):
                    db.execute(write)
                eventually(lambda rows=rows: db.execute("SELECT count(*) FROM d.t").fetchone() == (rows,), 10)

    def test_acknowledged_writes_outlast_rewrites(self):
        for definition in KEYED + KEYLESS:
            self.create(definition)
            writes = zip(itertools.cycle(self.nodes), WRITES + KEYED_WRITES * (definition in KEYED))
            writers = [Writer(self.enterContext(node.connect()), name, *write) for name, (node, write) in enumerate(writes)]
            self.rewrite_beside(writers)
            stored = dict(self.db.execute("SELECT k, array_agg(n) FROM d.t GROUP BY k", prepare=False))
            for writer in writers:
                with self.subTest(definition, messages=writer.messages):
                    self.assertEqual([key for key in writer.acknowledged if stored.get(key, []) != writer.values], [])

    def rewrite_beside(self, writers):
        stop = threading.Event()
        with ThreadPoolExecutor(len(writers)) as pool:
            runs = [pool.submit(writer.run, stop) for writer in writers]
            try:
                for _ in range(REWRITES):
                    self.assertTrue(all(writer.has_written.wait(60) for writer in writers))
                    for writer in writers:
                        writer.has_written.clear()
                        writer.rounds.release(ROUNDS_MAX)
                    # Queued writes refuse it for a moment.
                    eventually(lambda: outcome(self.db, REWRITE) == "ALTER TABLE")
            finally:
                stop.set()
                for writer in writers:
                    writer.rounds.release()
                for run in runs:
                    run.result()
        eventually(lambda: not self.db.execute("SELECT * FROM cluster_schema.hand_off").fetchall())


class Nodes(OneNode):
    node_count = 3


if __name__ == "__main__":
    main()
