"""Writers and locking queries wait for rows as in PostgreSQL 15: row_locks.py CNOSDB_BINARY [TEST…]

CNOSDB_LOCK_STEPS is the length of a random schedule, CNOSDB_RANDOM_SEED its seed, and CNOSDB_LOCK_ROUNDS the number of
transactions of each client in a workload. `Upgrade` needs 0.5.0 as CNOSDB_LAST_BINARY.
"""

import itertools
import os
import random
import sys
import unittest

import node
import psycopg
import servers
from clusters import Cluster, last_binary
from lent_privileges import outcome
from pods import main
from schedules import Schedule
from table_locks import (
    COLUMNS,
    SERIES,
    STEPS,
    LockTest,
    NodesTest,
    insert,
)
from table_locks import HYPERTABLE as KEYLESS

SEED = int(os.environ.get("CNOSDB_RANDOM_SEED", "1"))
ROUNDS = int(os.environ.get("CNOSDB_LOCK_ROUNDS", "3"))
PLAIN = f"({COLUMNS}, PRIMARY KEY (time, k))"
ORDINARY, HYPERTABLE = f"{PLAIN} USING heap", f"{PLAIN} WITH (tsdb.hypertable)"
STRENGTHS = "KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"
ADD_UP = "ON CONFLICT (time, k) DO UPDATE SET v = t.v + 1"


def fill(first, last, value="n", tag="'k' || n"):
    return f"INSERT INTO t (time, k, v) SELECT to_timestamp(n), {tag}, {value} FROM generate_series({first}, {last}) n"


def bump(number):
    return f"UPDATE t SET v = v + 1 WHERE k = 'k{number}'"


class RowTest(LockTest):
    kinds = ORDINARY, HYPERTABLE, SERIES

    def refusal(self, statement):
        """Returns the SQLSTATE of a statement that may not wait, if it fails."""
        result = outcome(self.two, f"BEGIN; SET LOCAL lock_timeout = 1; {statement}")
        self.two.execute("ROLLBACK")
        return result


class AcrossNodes:
    """What PostgreSQL does too, and what is worth a run on three nodes."""

    def test_of_two_transactions_that_lock_a_seat_only_one_books_it(self):
        book = "INSERT INTO old SELECT 1 WHERE NOT EXISTS (SELECT 1 FROM old)"
        for kind in self.each_kind():
            self.db.execute(f"CREATE TABLE old (n int) USING heap; {fill(2, 100)}")
            for lock in "SELECT v FROM t FOR UPDATE", "UPDATE t SET v = v WHERE k = 'k1'":
                self.one.execute(f"BEGIN; {lock}; {book}")
                second = self.blocked(self.two, f"BEGIN; {lock}; {book}; COMMIT")
                self.one.execute("COMMIT")
                self.assertEqual((second.result(), self.db.execute("DELETE FROM old").rowcount), (None, 1), (kind, lock))

    def test_one_session_of_a_cycle_of_rows_fails_and_pg_locks_shows_the_wait(self):
        for kind in self.each_kind():
            self.db.execute(insert(5))
            self.one.execute(f"BEGIN; {bump(1)}")
            self.two.execute(f"BEGIN; {bump(5)}")
            first = self.blocked(self.one, bump(5))
            waits = outcome(self.db, "SELECT pid, locktype, pg_blocking_pids(pid) FROM pg_locks WHERE NOT granted")
            self.assertEqual(waits, [(self.one.info.backend_pid, "transactionid", [self.two.info.backend_pid])])
            self.assertCountEqual([outcome(self.two, bump(1)), first.result()], ["40P01", None], kind)
            for db in self.one, self.two:
                db.execute("COMMIT")
            self.assertEqual(self.values(), [2, 6], kind)

    def test_skip_locked_takes_the_next_row_and_nowait_fails(self):
        take = "SELECT v FROM t ORDER BY time LIMIT 1 FOR UPDATE"
        for kind in self.each_kind():
            self.db.execute(fill(2, 3))
            self.one.execute(f"BEGIN; {take}")
            self.assertEqual(outcome(self.two, f"{take} NOWAIT"), "55P03", kind)
            self.assertEqual(outcome(self.two, f"DELETE FROM t WHERE v = ({take} SKIP LOCKED) RETURNING v"), [(2,)], kind)
            self.one.execute("COMMIT")
            self.assertEqual(outcome(self.two, f"{take} SKIP LOCKED"), [(1,)], kind)


class Schedules(AcrossNodes):
    """What PostgreSQL does too."""

    def test_a_row_that_is_drawn_at_random_is_locked_and_its_table_can_then_be_dropped(self):
        self.db.execute("CREATE TABLE drawn (id int PRIMARY KEY) USING heap; INSERT INTO drawn SELECT generate_series(1, 200)")
        self.one.execute("BEGIN; SELECT * FROM drawn WHERE id = 1 FOR UPDATE")
        draw = "SELECT * FROM drawn WHERE id = (SELECT id FROM drawn ORDER BY random() LIMIT 1) LIMIT 1 FOR UPDATE"
        self.assertEqual(self.one.execute(draw).rowcount, 1)
        self.one.execute("DROP TABLE drawn; COMMIT")

    def test_a_waiting_statement_decides_on_the_newest_row(self):
        merge = "MERGE INTO t USING (VALUES ('k1')) AS s(name) ON k = name WHEN MATCHED THEN UPDATE SET v = v * 2"
        for kind in self.each_kind():
            for statement, expected, value in [
                ("UPDATE t SET v = v * 10 RETURNING v", [(20,)], 20),
                ("DELETE FROM t WHERE v = 20 RETURNING v", [], 21),
                ("SELECT v FROM t FOR SHARE", [(22,)], 22),
                ("SELECT v FROM (SELECT v FROM t WHERE v = 22 FOR UPDATE) AS locked", [], 23),
                (f"{insert(1)} {ADD_UP} RETURNING v", [(25,)], 25),
                (merge, None, 52),
            ]:
                self.one.execute(f"BEGIN; {bump(1)}")
                waiting = self.blocked(self.two, statement)
                self.one.execute("COMMIT")
                self.assertEqual((waiting.result(), self.values()), (expected, [value]), (kind, statement))

    def test_a_row_that_is_locked_for_key_share_can_be_updated_but_not_deleted(self):
        for kind in self.each_kind():
            self.one.execute(f"BEGIN; SELECT v FROM t FOR KEY SHARE; {insert(7)}")
            for statement in "DELETE FROM t", "UPDATE t SET k = 'other'", "SELECT v FROM t FOR UPDATE FOR UPDATE":
                self.assertEqual(self.refusal(statement), "55P03", (kind, statement))
            self.two.execute(f"SELECT v FROM t FOR NO KEY UPDATE; {bump(1)}")
            self.assertEqual((outcome(self.one, "COMMIT"), self.values()), (None, [2, 7]), kind)

    def test_a_new_index_neither_waits_for_locked_rows_nor_fails_their_transaction(self):
        next(self.each_kind())
        self.one.execute("BEGIN; SELECT v FROM t FOR UPDATE")
        self.two.execute("CREATE INDEX ON t (v)")
        self.assertEqual((outcome(self.one, f"{bump(1)}; COMMIT"), self.values()), (None, [2]))

    def test_rows_that_are_locked_through_a_subquery_exclude_writers(self):
        for kind in self.each_kind():
            self.one.execute("BEGIN; SELECT * FROM (SELECT v FROM t) AS rows FOR SHARE")
            self.assertEqual(self.refusal(bump(1)), "55P03", kind)
            self.one.execute("COMMIT")

    def test_no_transaction_of_four_clients_on_the_same_rows_fails(self):
        def collect(db, _, turn):
            db.execute(f"{fill(1000 + 10 * turn, 1009 + 10 * turn, 1)} ON CONFLICT DO NOTHING")

        def count_up(db, *_):
            ((value,),) = db.execute("SELECT v FROM t WHERE k = 'k1' FOR UPDATE")
            db.execute("UPDATE t SET v = %s WHERE k = 'k1'", (value + 1,))

        def upsert(db, client, _):
            db.execute(f"{fill(1 + 20 * client, 100 + 20 * client)} {ADD_UP}")

        def update(db, client, _):
            db.execute(bump(client) if client else "UPDATE t SET v = v + 1 WHERE time <= to_timestamp(200)")

        def repeat(work, client):
            for turn in range(ROUNDS):
                with clients[client].transaction():
                    work(clients[client], client, turn)

        clients = [self.enterContext(self.connect(at % 3)) for at in range(4)]
        for kind in self.each_kind():
            self.db.execute(fill(2, 200))
            for work, growth in (collect, 10), (count_up, 4), (upsert, 400), (update, 203):
                before = sum(self.values())
                list(self.threads.map(repeat, [work] * 4, range(4)))
                self.assertEqual(sum(self.values()) - before, growth * ROUNDS, (kind, work))


class Postgresql(Schedules, RowTest):
    kinds = (PLAIN,)

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(servers.postgres())

    def connect(self, _):
        return psycopg.connect(self.url, autocommit=True)


class OneNode(Schedules, RowTest):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))

    def connect(self, _):
        return self.node.connect()

    def test_a_view_keeps_the_strength_of_its_locking_clause(self):
        self.db.execute("CREATE TABLE viewed (id int PRIMARY KEY)")
        for clause in "FOR KEY SHARE", "FOR NO KEY UPDATE SKIP LOCKED", "FOR UPDATE NOWAIT":
            self.db.execute(f"CREATE OR REPLACE VIEW locking AS SELECT id FROM viewed {clause}")
            self.assertIn(clause, outcome(self.db, "SELECT pg_get_viewdef('locking')")[0][0])

    def test_a_join_condition_that_may_fail_does_not_lock_the_rows_that_another_excludes(self):
        self.db.execute("CREATE TENANT joins WITH mode = 'postgresql'")
        holder, other = (self.enterContext(self.node.connect(dbname="joins")) for _ in range(2))
        holder.execute(
            "CREATE TABLE e (id int PRIMARY KEY, device int, at timestamptz); CREATE INDEX ON e (device, at);"
            "INSERT INTO e SELECT i, i % 10, timestamptz '2026-01-01Z' + i * interval '1 hour' FROM generate_series(1, 200) i;"
            "CREATE VIEW v AS SELECT * FROM e"
        )
        holder.execute("BEGIN")
        holder.execute("SELECT id FROM v JOIN (VALUES (3, date '2026-01-02')) k (x, day) ON device = x AND at::date = day FOR UPDATE")
        free = other.execute("SELECT id FROM e WHERE id IN (33, 50) FOR UPDATE SKIP LOCKED").fetchall()
        self.assertEqual(free, [(50,)])

    def test_a_table_without_a_key_locks_its_rows_too(self):
        self.kinds = (KEYLESS,)
        self.test_of_two_transactions_that_lock_a_seat_only_one_books_it()
        self.test_skip_locked_takes_the_next_row_and_nowait_fails()

    def test_a_large_change_of_series_locks_its_times_and_leaves_newer_rows_free(self):
        self.kinds = HYPERTABLE, SERIES
        for kind in self.each_kind():
            self.db.execute(fill(2, 10_002, tag="'many'"))
            self.two.execute(f"BEGIN; {bump(1)}")
            changed = self.blocked(self.one, "BEGIN; UPDATE t SET v = -v")
            self.two.execute("COMMIT")
            self.assertEqual((changed.result(), self.refusal("DELETE FROM t WHERE v = 10002")), (None, "55P03"), kind)
            self.assertIsNone(self.refusal(f"{insert(10_003)} {ADD_UP}"), kind)
            self.one.execute("COMMIT")
            self.assertEqual(outcome(self.db, "SELECT max(v) FROM t"), [(-2,)], kind)

    def test_all_selected_rows_are_locked(self):
        for kind in self.each_kind():
            self.db.execute(fill(2, 100))
            self.one.execute("BEGIN; SELECT v FROM t FOR UPDATE")
            self.assertEqual(self.refusal(bump(100)), "55P03", kind)
            self.one.execute("COMMIT")

    def test_an_append_fails_the_holder_of_its_row_instead_of_losing_its_value(self):
        self.kinds = (SERIES,)
        next(self.each_kind())
        self.one.execute("BEGIN; SELECT v FROM t WHERE k = 'k1' FOR UPDATE")
        self.node.post(204, "/write?db=public", "t,k=k1 v=6i 1000000000")
        self.one.execute("UPDATE t SET v = 2 WHERE k = 'k1'")
        self.assertEqual((outcome(self.one, "COMMIT"), self.values()), ("40001", [6]))

    def test_a_long_update_delays_no_write_to_another_table(self):
        self.kinds = (HYPERTABLE,)
        self.db.execute("CREATE FUNCTION stalled(n bigint) RETURNS bigint LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN n; END'")
        next(self.each_kind())
        self.two.execute(f"CREATE TABLE old {HYPERTABLE}; SELECT pg_advisory_lock(1); SET statement_timeout = '60s'")
        updated = self.blocked(self.one, "UPDATE t SET v = stalled(v) + 1")
        for write in insert(1, "old"), "UPDATE old SET v = 2", f"BEGIN; {insert(2, 'old')}; COMMIT":
            self.two.execute(write)
        self.node.post(204, "/write?db=public", "lines v=1 1000000000", timeout=60)
        self.two.execute("SELECT pg_advisory_unlock(1)")
        self.assertEqual((updated.result(), self.values()), (None, [2]))


class RandomSchedules(unittest.TestCase):
    """Three connections draw statements, of which one at a time may wait."""

    def test_the_same_statements_wait_and_give_the_same_results_as_in_postgresql(self):
        judge, server = self.enterContext(servers.postgres()), self.enterContext(node.started(sys.argv[1]))
        urls, draw = [judge, server.url], random.Random(SEED)
        for kind in ORDINARY, HYPERTABLE, f"{PLAIN} USING series":
            schedules = []
            for url, definition in zip(urls, [PLAIN, kind], strict=True):
                observer, *sessions = (self.enterContext(psycopg.connect(url, autocommit=True)) for _ in range(4))
                observer.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t {definition}; {fill(1, 3)}")
                schedules.append(self.enterContext(Schedule(sessions, observer)))
            self.compare(draw, *schedules)

    def compare(self, draw, theirs, ours):
        history, waits_count, has_deleted = [], 0, [False] * 3
        for step in itertools.count():
            states = [db.info.transaction_status.name for db in theirs.connections]
            if step >= STEPS and set(states) == {"IDLE"}:
                break
            at = draw.choice([at for at in range(3) if at not in theirs.running])
            statement = "COMMIT" if step >= STEPS else self.statement(draw, step, states[at], may_wait=not theirs.running)
            if set(states) == {"IDLE"} and draw.random() < 0.3:
                statement = f"BEGIN; CREATE INDEX i{step} ON t (v)"
            has_deleted[at] = states[at] != "IDLE" and (has_deleted[at] or statement.startswith("DELETE"))
            if has_deleted[at] and statement.startswith("INSERT"):
                # A known difference: a waiter finds a row that was deleted and inserted again, but not in PostgreSQL.
                continue
            history.append((at, statement))
            ended = theirs.step(at, statement)
            self.assertEqual(ours.step(at, statement), ended, history[-25:])
            # A known difference: PostgreSQL always keeps the lock of a row that no longer matches after a wait.
            for waiter in [other for other, results in ended.items() if other != at and results in ([0], [[]])]:
                history.append((waiter, "COMMIT"))
                self.assertEqual(ours.step(waiter, "COMMIT"), theirs.step(waiter, "COMMIT"), history[-25:])
            waits_count += at in theirs.running
        self.assertGreater(waits_count, STEPS // 50)
        self.assertEqual(ours.step(0, "SELECT k, v FROM t"), theirs.step(0, "SELECT k, v FROM t"))

    def statement(self, draw, step, state, may_wait):
        if state != "INTRANS":
            return "BEGIN; SAVEPOINT s" if state == "IDLE" else draw.choice(["ROLLBACK", "ROLLBACK TO s"])
        row, strength = draw.randint(1, 3), draw.choice(STRENGTHS)
        lock = f"SELECT v FROM t WHERE k = 'k{row}' FOR {strength}"
        free = ["COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT s", "ROLLBACK TO s", "SELECT k, v FROM t", "LOCK t IN SHARE MODE NOWAIT"]
        # PostgreSQL's KEY SHARE waits for the later versions of a row, even if it is told not to wait.
        if strength != "KEY SHARE":
            free += [f"{lock} NOWAIT", f"SELECT k FROM t ORDER BY k LIMIT 1 FOR {strength} SKIP LOCKED"]
        waiting = [lock, f"{bump(row)} RETURNING v", f"UPDATE t SET v = {step} WHERE k = 'k{row}' AND v % 2 = 0"]
        waiting += [f"{insert(row)} {ADD_UP} RETURNING v", f"DELETE FROM t WHERE k = 'k{row}' AND v % 3 = 0"]
        return draw.choice(free + waiting * 3 * may_wait)


class ThreeNodes(AcrossNodes, NodesTest, RowTest):
    kinds = ORDINARY, SERIES


class AllOnThreeNodes(Schedules, NodesTest, RowTest):
    pass


class LostNodes(NodesTest, RowTest):
    kinds, settings = (SERIES,), ""

    def test_a_transaction_whose_row_lock_has_ended_with_its_lease_or_the_leader_does_not_commit(self):
        def lock_and_wait():
            self.two.execute(f"BEGIN; SELECT v FROM t FOR UPDATE; {insert(2)}")
            return self.blocked(self.connect(2), "SELECT v FROM t FOR UPDATE")

        next(self.each_kind())
        locked = lock_and_wait()
        with self.nodes[1].paused():
            self.assertEqual(locked.result(), [(1,)])
        self.assertEqual(outcome(self.two, "COMMIT"), "40001")
        self.put_leader_first()
        locked = lock_and_wait()
        self.nodes[0].stop()
        self.assertEqual((locked.result(), outcome(self.two, "COMMIT"), self.values()), ([(1,)], "40001", [1]))


class Upgrade(unittest.TestCase):
    def test_old_and_new_nodes_wait_for_the_rows_of_each_other(self):
        cluster = self.enterContext(Cluster(last_binary()))
        nodes = [cluster.add() for _ in range(3)]
        for statement in f"CREATE TABLE t {ORDINARY}", f"CREATE TABLE s {SERIES}", insert(1), insert(0, "s"):
            nodes[0].connect().execute(statement)
        for upgraded, member in enumerate(reversed(nodes), 1):
            member.stop()
            member.binary = sys.argv[1]
            member.start()
            ends = [nodes[at].connect(options="-c lock_timeout=3s") for at in (0, 2)]
            for holder, waiter in ends, reversed(ends):
                holder.execute("UPDATE s SET v = v + 1")
                holder.execute(f"BEGIN; {bump(1)}")
                self.assertEqual(outcome(waiter, f"BEGIN; {bump(1)}"), "55P03", upgraded)
                waiter.execute("ROLLBACK")
                holder.execute("COMMIT")
        self.assertEqual(outcome(ends[0], "SELECT t.v, s.v FROM t, s"), [(7, 6)])


if __name__ == "__main__":
    main()
