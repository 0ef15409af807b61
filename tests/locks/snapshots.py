"""A statement, a transaction above READ COMMITTED and a dump read one moment: snapshots.py CNOSDB_BINARY [TEST…]"""

import random
import sys
import unittest

import node
import psycopg
import servers
from clusters import until
from lent_privileges import outcome
from pods import main
from row_locks import ADD_UP, ORDINARY, PLAIN, RowTest, bump, fill
from table_locks import SERIES, NodesTest, insert

REPEATABLE = "BEGIN ISOLATION LEVEL REPEATABLE READ"
TOTAL = "SELECT sum(v) FROM t"
# In seconds: a time of another bucket.
LATER = 400_000_000


class Schedules:
    """What PostgreSQL does too."""

    def test_subqueries_and_stable_functions_read_the_moment_of_their_statement(self):
        # The query stands still in `stalled` while another session changes both tables.
        self.db.execute("CREATE FUNCTION stalled(s text) RETURNS text LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN s; END'")
        for name in "stable", "volatile":
            self.db.execute(f"CREATE FUNCTION {name}_v(s text) RETURNS bigint {name} LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT v FROM t WHERE k = s); END'")
        latest = "(SELECT v FROM t WHERE k = o.k AND time <= o.time ORDER BY time DESC LIMIT 1)"
        for kind in self.each_kind():
            self.db.execute(f"CREATE TABLE old {ORDINARY}; {insert(1, 'old')}")
            for value, difference in (latest, 0), ("stable_v(k)", 0), ("volatile_v(k)", 1):
                self.two.execute("SELECT pg_advisory_lock(1)")
                read = self.blocked(self.one, f"SELECT {value} - v FROM (SELECT time, stalled(k) AS k, v FROM old OFFSET 0) o")
                self.two.execute(f"{bump(1)}; UPDATE old SET v = v + 1")
                self.two.execute("SELECT pg_advisory_unlock(1)")
                self.assertEqual(read.result(), [(difference,)], (kind, value))

    def test_a_snapshot_lasts_through_own_writes_and_commits_beside_ingest(self):
        for number, kind in enumerate(self.each_kind(), 1):
            self.db.execute(f"CREATE TABLE old (n bigint) USING heap; {insert(2)}")
            self.one.execute(f"{REPEATABLE}; {insert(10)}")
            self.two.execute(f"{insert(100)}; {bump(2)}; {fill(LATER * number, LATER * number, 200)}")
            self.one.execute(f"{bump(1)}; {fill(LATER * number + 1, LATER * number + 1, 20)}; INSERT INTO old {TOTAL}")
            self.assertEqual((outcome(self.one, TOTAL), outcome(self.one, "COMMIT")), ([(34,)], None), kind)
            self.assertEqual((outcome(self.db, "TABLE old"), self.values()), ([(34,)], [2, 3, 10, 20, 100, 200]), kind)

    def test_a_row_that_has_changed_since_the_snapshot_is_neither_written_nor_locked(self):
        for kind in self.each_kind():
            for statement in bump(1), "DELETE FROM t", "SELECT k FROM t FOR SHARE", f"{insert(1)} {ADD_UP}":
                self.one.execute(f"{REPEATABLE}; SELECT 1")
                self.two.execute(bump(1))
                self.assertEqual(outcome(self.one, statement), "40001", (kind, statement))
                self.one.execute("ROLLBACK")

    def test_constraints_see_the_rows_that_the_snapshot_lacks(self):
        self.kinds = [kind for kind in self.kinds if kind != SERIES]
        for kind in self.each_kind():
            self.one.execute(f"{REPEATABLE}; SELECT 1")
            self.two.execute(insert(2))
            self.assertEqual(outcome(self.one, insert(2)), "23505", kind)
            self.one.execute("ROLLBACK")

    def test_a_serializable_transaction_that_has_seen_a_key_free_is_told_to_run_again(self):
        next(self.each_kind())
        for db in self.one, self.two:
            db.execute(f"BEGIN ISOLATION LEVEL SERIALIZABLE; {TOTAL}")
        self.two.execute(f"{insert(2)}; COMMIT")
        self.assertEqual(outcome(self.one, insert(2)), "40001")

    def test_only_serializable_refuses_write_skew(self):
        for kind in self.each_kind():
            self.db.execute(insert(2))
            for level, expected in ("REPEATABLE READ", None), ("SERIALIZABLE", "40001"):
                for row, db in enumerate([self.one, self.two], 1):
                    db.execute(f"BEGIN ISOLATION LEVEL {level}; {TOTAL}; {bump(row)}")
                self.assertEqual([outcome(db, "COMMIT") for db in (self.one, self.two)], [None, expected], (kind, level))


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

    def test_after_ddl_a_transaction_commits_only_if_its_queries_still_give_the_same(self):
        for kind in self.each_kind():
            for change, expected in (bump(1), "40001"), ("SELECT 1", None):
                self.one.execute(f"{REPEATABLE}; {TOTAL}; {insert(5)}")
                self.two.execute(change)
                self.one.execute("CREATE TABLE old (n int PRIMARY KEY)")
                self.assertEqual(outcome(self.one, "COMMIT"), expected, kind)

    def test_a_dump_fails_instead_of_reading_a_table_at_another_moment(self):
        dump = self.enterContext(self.node.connect(options="-c synchronize_seqscans=off"))
        for kind in self.each_kind():
            dump.execute("BEGIN; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY; SELECT 1")
            self.two.execute(f"{bump(1)}; CREATE TABLE old {kind}; {insert(3, 'old')}")
            self.assertEqual((outcome(dump, TOTAL), outcome(dump, "SELECT v FROM old")), ([(1,)], "40001"), kind)
            dump.execute("ROLLBACK")


class PinnedMemory(unittest.TestCase):
    def test_beyond_the_budget_a_snapshot_fails_and_the_others_keep_their_rows(self):
        server = self.enterContext(node.started(sys.argv[1], "[storage]\nmemcache_bytes = 4194304\nflush_bytes = 4194304"))
        db, readers = self.enterContext(server.connect()), []
        db.execute("CREATE TABLE t (v bigint, s string, TAGS(k))")
        for number in range(6):
            db.execute(f"INSERT INTO t (time, k, v, s) VALUES (to_timestamp({number}), 'k', 1, %s)", (random.Random(number).randbytes(500_000).hex(),))
            readers.append(self.enterContext(server.connect()))
            readers[-1].execute(f"{REPEATABLE} READ ONLY; {TOTAL}")
            db.execute("COMPACT DATABASE public")

        def has_ended_one():
            found = [outcome(reader, TOTAL) for reader in readers]
            for count, result in enumerate(found, 1):
                self.assertIn(result, ([(count,)], "40001"))
            self.assertLess(found.count("40001"), len(found))
            return "40001" in found

        until(has_ended_one)


class ThreeNodes(Schedules, NodesTest, RowTest):
    pass


if __name__ == "__main__":
    main()
