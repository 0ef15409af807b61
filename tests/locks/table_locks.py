"""DDL, writers and LOCK TABLE wait for each other as in PostgreSQL 15: table_locks.py CNOSDB_BINARY [TEST…]

CNOSDB_LOCK_STEPS is the length of a random schedule. `Upgrade` needs 0.5.0 as CNOSDB_LAST_BINARY.
"""

import itertools
import os
import random
import re
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import node
import psycopg
import requests
import servers
from clusters import Cluster, last_binary, until
from lent_privileges import outcome
from pods import main

STEPS = int(os.environ.get("CNOSDB_LOCK_STEPS", "150"))
COLUMNS = "time timestamptz NOT NULL, k text, v bigint"
PLAIN = f"({COLUMNS})"
ORDINARY, HYPERTABLE, SERIES = f"{PLAIN} USING heap", f"{PLAIN} WITH (tsdb.hypertable)", "(v bigint, TAGS(k))"
MODES = "ACCESS SHARE,ROW SHARE,ROW EXCLUSIVE,SHARE UPDATE EXCLUSIVE,SHARE,SHARE ROW EXCLUSIVE,EXCLUSIVE,ACCESS EXCLUSIVE"
# The statements before a writer comes, and those after it.
SWAP = "ALTER TABLE t RENAME TO old; CREATE TABLE t AS SELECT * FROM old", "DROP TABLE old"
MOVE = "ALTER TABLE t ADD w bigint; UPDATE t SET w = v", "ALTER TABLE t DROP v; ALTER TABLE t RENAME w TO v"


def insert(value, table="t"):
    return f"INSERT INTO {table} (time, k, v) VALUES (to_timestamp({value}), 'k{value}', {value})"


def copy(db, value):
    with db.cursor().copy("COPY t (time, k, v) FROM STDIN") as rows:
        rows.write(f"2020-01-01Z\tk{value}\t{value}\n")


class LockTest(unittest.TestCase):
    """`connect` of a subclass opens the first, second or third connection."""

    kinds = ORDINARY, HYPERTABLE, SERIES

    def setUp(self):
        # The connections close first, so that no thread waits for their locks.
        self.threads = self.enterContext(ThreadPoolExecutor(4))
        self.open_connections()

    def open_connections(self):
        self.one, self.two, self.db = (self.enterContext(self.connect(at)) for at in range(3))
        for db in self.one, self.two:
            self.addCleanup(db.close)

    def each_kind(self):
        for kind in self.kinds:
            self.db.execute("DROP TABLE IF EXISTS t, old")
            self.db.execute(f"CREATE TABLE t {kind}")
            self.db.execute(insert(1))
            yield kind

    def values(self):
        return [value for (value,) in self.db.execute("SELECT v FROM t ORDER BY v", prepare=False)]

    def blockers(self, pid):
        return self.db.execute("SELECT pg_blocking_pids(%s)", (pid,)).fetchone()[0]

    def blocked(self, db, work):
        """Starts a statement or a function, and returns its future once it waits for a lock."""
        future = self.threads.submit(work) if callable(work) else self.threads.submit(outcome, db, work)
        until(lambda: future.done() or self.blockers(db.info.backend_pid if db else 0))
        self.assertFalse(future.done(), work)
        return future


class Schedules:
    """What PostgreSQL does too."""

    def test_a_row_that_is_written_during_a_migration_is_kept_with_its_value(self):
        for (first, last), expected in (SWAP, [1, 2]), (MOVE, [1, 2]), (("TRUNCATE t", "SELECT 1"), [2]):
            for kind in self.each_kind():
                self.one.execute(f"BEGIN; {first}")
                written = self.blocked(self.two, insert(2))
                self.one.execute(f"{last}; COMMIT")
                self.assertEqual((written.result(), self.values()), (None, expected), (kind, first))

    def test_copy_and_merge_wait_for_a_migration(self):
        merge = """MERGE INTO t USING (VALUES (2)) AS new(n) ON v = n
            WHEN NOT MATCHED THEN INSERT (time, k, v) VALUES ('2020-01-01Z', 'k2', n)"""
        for write in lambda: copy(self.two, 2), merge:
            for kind in self.each_kind():
                self.one.execute(f"BEGIN; {MOVE[0]}")
                written = self.blocked(self.two, write)
                self.one.execute(f"{MOVE[1]}; COMMIT")
                self.assertEqual((written.result(), self.values()), (None, [1, 2]), (kind, write))

    def test_ddl_waits_for_an_open_writer_and_neither_fails(self):
        for kind in self.each_kind():
            changes = ["ALTER TABLE t ADD n bigint DEFAULT 7", "ALTER TABLE t ALTER v TYPE float8 USING v + 0"]
            changes += ["CREATE INDEX CONCURRENTLY ON t (v)"] * (kind in (ORDINARY, PLAIN))
            for value, change in enumerate(changes, 2):
                self.one.execute(f"BEGIN; {insert(value)}")
                changed = self.blocked(self.two, change)
                self.one.execute("COMMIT")
                self.assertEqual((changed.result(), self.values()), (None, [*range(1, value + 1)]), (kind, change))
            self.assertEqual(outcome(self.db, "SELECT DISTINCT n FROM t"), [(7,)], kind)

    def test_a_block_with_a_new_index_commits_beside_an_insert(self):
        self.kinds = self.kinds[:2]
        for kind in self.each_kind():
            self.one.execute("BEGIN; CREATE INDEX ON t (v)")
            written = self.blocked(self.two, insert(2))
            self.one.execute("COMMIT")
            self.assertEqual((written.result(), self.values()), (None, [1, 2]), kind)

    def test_writers_queue_behind_a_waiting_lock_which_its_holder_overtakes(self):
        third = self.enterContext(self.connect(2))
        pids = [db.info.backend_pid for db in (self.one, self.two, third)]
        for kind in self.each_kind():
            self.one.execute(f"BEGIN; {insert(2)}")
            locked = self.blocked(self.two, "BEGIN; LOCK t IN SHARE MODE")
            written = self.blocked(third, insert(3))
            self.assertEqual([self.blockers(pid) for pid in pids], [[], [pids[0]], [pids[1]]], kind)
            query = "SELECT pid, mode, granted FROM pg_locks WHERE relation = 't'::regclass::oid"
            modes = "RowExclusiveLock", "ShareLock", "RowExclusiveLock"
            listed = set(zip(pids, modes, (True, False, False), strict=True))
            until(lambda query=query, listed=listed: set(outcome(self.db, query)) == listed)
            self.one.execute("LOCK t IN EXCLUSIVE MODE; COMMIT")
            self.assertEqual((locked.result(), self.values()), (None, [1, 2]), kind)
            self.two.execute("COMMIT")
            self.assertEqual((written.result(), self.values()), (None, [1, 2, 3]), kind)

    def test_a_wait_ends_by_nowait_lock_timeout_and_a_cancel(self):
        for kind in self.each_kind():
            self.one.execute("BEGIN; LOCK t IN EXCLUSIVE MODE")
            for statement in "LOCK t IN ROW SHARE MODE NOWAIT", f"SET LOCAL lock_timeout = 50; {insert(2)}":
                self.assertEqual(outcome(self.two, f"BEGIN; {statement}"), "55P03", kind)
                self.two.execute("ROLLBACK")
            dropped = self.blocked(self.two, "DROP TABLE t")
            self.db.execute(f"SELECT pg_cancel_backend({self.two.info.backend_pid})")
            self.assertEqual(dropped.result(), "57014", kind)
            self.one.execute("ROLLBACK")
            self.db.execute(insert(2))

    def test_an_error_and_a_rollback_to_a_savepoint_release_the_later_locks(self):
        next(self.each_kind())
        self.one.execute("BEGIN; LOCK t IN ROW EXCLUSIVE MODE; SAVEPOINT s")
        for value, end in enumerate(["ROLLBACK TO s", "SELECT 1 / 0"], 2):
            self.one.execute("LOCK t")
            written = self.blocked(self.two, insert(value))
            outcome(self.one, end)
            self.assertIsNone(written.result())
        self.assertEqual(outcome(self.two, "BEGIN; LOCK t IN SHARE MODE NOWAIT"), "55P03")

    def test_one_session_of_a_cycle_of_tables_or_advisory_locks_fails(self):
        next(self.each_kind())
        self.db.execute(f"CREATE TABLE old {self.kinds[-1]}")
        for held in "LOCK old", "SELECT pg_advisory_xact_lock(1)":
            self.one.execute(f"BEGIN; {insert(2)}")
            self.two.execute(f"BEGIN; {held}")

            def finish(db, statement):
                result = outcome(db, statement)
                db.execute("ROLLBACK")
                return result

            results = self.threads.map(finish, [self.one, self.two], [held, "TRUNCATE t"])
            self.assertEqual(list(results).count("40P01"), 1, held)

    def test_of_two_holders_that_strengthen_their_locks_of_a_table_the_later_fails(self):
        next(self.each_kind())
        for db in self.one, self.two:
            db.execute("BEGIN; LOCK t IN SHARE MODE")
        first = self.blocked(self.one, "LOCK t")
        self.assertEqual((outcome(self.two, "LOCK t"), first.result()), ("40P01", None))

    def test_a_cascade_waits_for_the_lock_of_its_child(self):
        self.db.execute("DROP TABLE IF EXISTS child, parent")
        self.db.execute("""CREATE TABLE parent (id int PRIMARY KEY);
            CREATE TABLE child (id int REFERENCES parent ON DELETE CASCADE); INSERT INTO parent VALUES (1)""")
        self.one.execute("BEGIN; LOCK child IN SHARE MODE")
        deleted = self.blocked(self.two, "DELETE FROM parent")
        self.one.execute("COMMIT")
        self.assertEqual((deleted.result(), outcome(self.db, "TABLE parent")), (None, []))

    def test_migrations_beside_writers_fail_nobody_and_lose_no_value(self):
        def write(db, values):
            acknowledged = []
            for value in itertools.takewhile(lambda _: not stop.is_set(), values):
                db.execute(f"BEGIN; {insert(value)}; COMMIT" if value % 3 else insert(value))
                acknowledged.append(value)
                has_written.set()
            return acknowledged

        for kind in self.each_kind():
            stop, has_written = threading.Event(), threading.Event()
            writers = [self.threads.submit(write, db, itertools.count(at, 2)) for at, db in enumerate((self.one, self.two), 2)]
            try:
                for steps in MOVE, ["ALTER TABLE t ALTER v TYPE bigint USING v + 0"], MOVE, SWAP:
                    has_written.clear()
                    self.assertTrue(has_written.wait(60))
                    self.db.execute(f"BEGIN; {'; '.join(steps)}; COMMIT")
            finally:
                stop.set()
            acknowledged = [value for writer in writers for value in writer.result()]
            self.assertEqual(self.values(), sorted([1, *acknowledged]), kind)


class Appends:
    """Where CnosDB differs from PostgreSQL, so that no forgotten transaction stops ingest."""

    def resumed(self, write):
        """Runs a write that has to wait, and checks that it goes on after 10 to 15 s."""
        begun = time.monotonic()
        self.assertIsNone(write())
        self.assertTrue(10 <= time.monotonic() - begun < 15)

    def test_ddl_that_waits_for_a_forgotten_writer_fails_and_ingest_resumes(self):
        self.kinds = (HYPERTABLE,)
        next(self.each_kind())
        self.one.execute(f"BEGIN; {insert(2)}")
        changed = self.blocked(self.two, "ALTER TABLE t RENAME TO old")
        self.resumed(lambda: copy(self.db, 3))
        self.one.execute("COMMIT")
        self.assertEqual((changed.result(), self.values()), ("55P03", [1, 2, 3]))

    def test_a_forgotten_migration_is_ended_and_ingest_resumes(self):
        self.kinds = (SERIES,)
        next(self.each_kind())
        spared = self.enterContext(self.connect(0))
        self.addCleanup(spared.close)
        self.db.execute(f"CREATE TABLE old {SERIES}")
        spared.execute("SET idle_in_transaction_session_timeout = '1h'; BEGIN; LOCK old")
        waiting = self.blocked(self.two, insert(2, "old"))
        self.one.execute(f"BEGIN; {MOVE[0]}")
        self.resumed(lambda: outcome(self.db, insert(2)))
        self.assertEqual((outcome(self.one, "COMMIT"), self.values()), ("25P03", [1, 2]))
        self.assertFalse(waiting.done())
        spared.execute("COMMIT")
        self.assertIsNone(waiting.result())


class Postgresql(Schedules, LockTest):
    kinds = (PLAIN,)

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(servers.postgres())

    def connect(self, _):
        return psycopg.connect(self.url, autocommit=True)


class OneNode(Schedules, Appends, LockTest):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))

    def connect(self, _):
        return self.node.connect()

    def test_for_update_locks_a_row_beyond_the_first_page_of_its_table(self):
        self.db.execute("CREATE TABLE seats (id int PRIMARY KEY, n int)")
        self.db.execute("INSERT INTO seats SELECT n, n FROM generate_series(1, 9000) n")
        lock = "BEGIN; SELECT id FROM seats WHERE n = 9000 FOR UPDATE"
        self.one.execute(lock)
        locked = self.blocked(self.two, lock)
        self.one.execute("COMMIT")
        self.assertIsNone(locked.result())

    def test_line_protocol_waits_for_a_migration(self):
        self.kinds = self.kinds[1:]
        for kind in self.each_kind():
            self.one.execute(f"BEGIN; {MOVE[0]}")
            written = self.blocked(None, lambda: self.node.post(204, "/write?db=public", "t,k=k2 v=2i 2000"))
            self.one.execute(f"{MOVE[1]}; COMMIT")
            written.result()
            self.assertEqual(self.values(), [1, 2], kind)


class PostgresMode(LockTest):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1], "postgres = true"))

    def connect(self, _):
        return self.node.connect(user="postgres", dbname="postgres")

    kinds = PLAIN, HYPERTABLE
    test_rows_are_kept = Schedules.test_a_row_that_is_written_during_a_migration_is_kept_with_its_value
    test_ddl_waits = Schedules.test_ddl_waits_for_an_open_writer_and_neither_fails


class RandomSchedules(unittest.TestCase):
    def test_random_schedules_have_the_outcomes_of_postgresql(self):
        judge = self.enterContext(servers.postgres())
        theirs = [self.enterContext(psycopg.connect(judge, autocommit=True)) for _ in range(3)]
        server = self.enterContext(node.started(sys.argv[1]))
        ours = [self.enterContext(server.connect()) for _ in range(3)]
        theirs[0].execute(f"CREATE TABLE a {PLAIN}; CREATE TABLE b {PLAIN}; CREATE TABLE c {PLAIN}")
        ours[0].execute(f"CREATE TABLE a {ORDINARY}; CREATE TABLE b {HYPERTABLE}; CREATE TABLE c {PLAIN} USING series")
        draw, history, refusals = random.Random(1), [], 0
        for step in range(STEPS):
            at, table = draw.randrange(3), draw.choice("abc")
            locks = [f"LOCK {table} IN {mode} MODE{draw.choice(['', ' NOWAIT'])}" for mode in MODES.split(",")]
            changes = [insert(step, table)] * 4 + [f"ALTER TABLE {table} ADD c{step} int", f"TRUNCATE {table}"]
            ends = ["SET LOCAL lock_timeout = 0; COMMIT"] * 3 + ["ROLLBACK", "SAVEPOINT s", "ROLLBACK TO s"]
            statement = draw.choice(locks + changes + ends)
            if theirs[at].info.transaction_status.name == "IDLE":
                statement = f"BEGIN; SET LOCAL lock_timeout = 20; {statement}"
            history.append((at, statement))
            expected = outcome(theirs[at], statement)
            self.assertEqual(outcome(ours[at], statement), expected, history)
            refusals += expected == "55P03"
            if expected:
                for db in theirs[at], ours[at]:
                    db.execute("ROLLBACK")
        self.assertGreater(refusals, STEPS // 20)
        for db in theirs + ours:
            db.execute("ROLLBACK")
        for query in (f"SELECT v FROM {table} ORDER BY v" for table in "abc"):
            self.assertEqual(outcome(ours[0], query), outcome(theirs[0], query), history)


class Limits(LockTest):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))

    def connect(self, _):
        return self.node.connect()

    def test_the_setting_of_earlier_releases_can_only_be_on(self):
        self.assertEqual(outcome(self.one, "SHOW cnosdb.strict_transactions"), [("on",)])
        self.assertIsNone(outcome(self.one, "SET cnosdb.strict_transactions = on"))
        with self.assertRaisesRegex(psycopg.errors.InvalidParameterValue, "lock_timeout"):
            self.one.execute("SET cnosdb.strict_transactions = off")

    def test_lock_table_makes_no_query_wait(self):
        self.two.execute("SET lock_timeout = 100")
        for kind in self.each_kind():
            self.one.execute("BEGIN; LOCK t")
            self.assertEqual((outcome(self.two, insert(2)), self.values()), ("55P03", [1]), kind)
            self.one.execute("COMMIT")

    def test_a_user_who_may_not_write_cannot_fail_a_migration(self):
        self.kinds = (SERIES,)
        next(self.each_kind())
        self.db.execute("CREATE USER ann; CREATE ROLE reader; GRANT reader TO ann; GRANT READ ON DATABASE public TO reader")
        ann = self.enterContext(self.node.connect(user="ann"))
        self.one.execute(f"BEGIN; {MOVE[0]}")
        for statement in insert(2), "DROP TABLE t", "ALTER TABLE t RENAME TO old":
            self.assertEqual(outcome(ann, statement), "42501")
        self.assertFalse(requests.post(f"{self.node.http}/write?db=public", "t,k=k2 v=2i", auth=("ann", "")).ok)
        self.assertIsNone(outcome(self.one, f"{MOVE[1]}; COMMIT"))


class NewCluster(unittest.TestCase):
    def test_the_first_statements_of_a_cluster_lock_tables_and_rows(self):
        founder = self.enterContext(Cluster(sys.argv[1])).add()
        one, two = founder.connect(), founder.connect(options="-c lock_timeout=50")
        one.execute(f"CREATE TABLE t {SERIES}")
        one.execute(insert(1))
        for held, refused in ("SELECT * FROM t FOR UPDATE",) * 2, ("ALTER TABLE t RENAME TO old", insert(2)):
            one.execute(f"BEGIN; {held}")
            self.assertEqual(outcome(two, refused), "55P03", held)
            one.execute("ROLLBACK")


def leads_catalog(member):
    metrics = requests.get(f"{member.http}/metrics", auth=("root", "")).text
    return bool(re.search(r"(?m)^cnosdb_meta_leads\S* 1", metrics))


class NodesTest(LockTest):
    #: An election ends all locks. With a long round trip, the stalls of a busy machine cause none.
    settings = "round_trip_ms = 300"

    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(Cluster(sys.argv[1]))
        cls.nodes = [cluster.add(settings=cls.settings) for _ in range(3)]
        cls.nodes[0].connect().execute("CREATE DATABASE d WITH REPLICA 3")

    def connect(self, at):
        return self.nodes[at].connect(options="-c search_path=d")

    def put_leader_first(self):
        """Makes the leader of the catalog the first node, and connects anew."""
        until(lambda: sum(map(leads_catalog, self.nodes)) == 1)
        self.nodes.sort(key=leads_catalog, reverse=True)
        self.open_connections()


class ThreeNodes(Schedules, Appends, NodesTest):
    pass


class LostNodes(NodesTest):
    kinds, settings = (SERIES,), ""

    def test_a_migration_whose_lock_has_ended_with_the_leader_or_its_lease_does_not_commit(self):
        self.put_leader_first()
        # The second node holds the lock.
        for lost in self.nodes[:2]:
            next(self.each_kind())
            self.two.execute(f"BEGIN; {MOVE[0]}")
            writer = self.connect(2)
            written = self.blocked(writer, insert(2))
            with lost.paused():
                self.assertIsNone(written.result())
            self.assertEqual((outcome(self.two, f"{MOVE[1]}; COMMIT"), self.values()), ("40001", [1, 2]))


class Upgrade(unittest.TestCase):
    def test_writers_wait_for_the_locks_of_the_other_release(self):
        cluster = self.enterContext(Cluster(last_binary()))
        nodes = [cluster.add() for _ in range(3)]
        nodes[0].connect().execute(f"CREATE TABLE t {ORDINARY}")
        for upgraded, member in enumerate(nodes, 1):
            member.stop()
            member.binary = sys.argv[1]
            member.start()
            one, two = nodes[0].connect(), nodes[2].connect(options="-c lock_timeout=1s")
            until(lambda one=one, upgraded=upgraded: outcome(one, insert(upgraded)) is None)
            for statement in "LOCK t", "ALTER TABLE t RENAME TO old":
                until(lambda one=one, statement=statement: outcome(one, f"ROLLBACK; BEGIN; {statement}") is None)
                self.assertEqual(outcome(two, insert(0)), "55P03", (upgraded, statement))
            one.execute("ROLLBACK")


if __name__ == "__main__":
    main()
