"""Tenants share the processors by weight, and the one with the most memory pays: shares.py CNOSDB_BINARY"""

import collections
import contextlib
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import clusters
import node
import psycopg
from neighbours import Neighbours
from pods import main

#: A weight counts only while its tenant has work waiting, so a report must outlast its round trip by far.
REPORT_CPU_SECONDS_MIN = 0.04


def report_of(rounds):
    """Returns a report over so many times 77 rows, and its answer."""
    answer = rounds * sum(n % 7 + n % 11 for n in range(77))
    return f"SELECT sum(n % 7 + n % 11) FROM generate_series(1, {77 * rounds}) AS g(n)", (answer,)


class Shares(Neighbours):
    @classmethod
    def setUpClass(cls):
        # With one processor, one session can use its tenant's whole share on any machine.
        one_processor = ("taskset", "-c", str(max(os.sched_getaffinity(0))))
        cls.server = cls.enterClassContext(node.started(sys.argv[1], "[query]\nmemory_bytes = 33554432\n", one_processor))
        with cls.server.connect() as db:
            rounds, used = 1_000, 0
            db.execute(report_of(rounds)[0])
            while used < REPORT_CPU_SECONDS_MIN:
                rounds *= 2
                cls.report, cls.answer = report_of(rounds)
                before = cls.server.cpu_seconds()
                db.execute(cls.report)
                used = cls.server.cpu_seconds() - before

    @contextlib.contextmanager
    def reports(self, **sessions):
        """Runs the same report in so many sessions of each tenant. Yields how often each tenant has had it."""
        counts, stop = collections.Counter(), threading.Event()

        def repeat(tenant, db):
            while not stop.is_set():
                self.assertEqual(db.execute(self.report).fetchone(), self.answer)
                counts[tenant] += 1

        opened = [(tenant, self.session(tenant)) for tenant, count in sessions.items() for _ in range(count)]
        with ThreadPoolExecutor(len(opened)) as threads:
            running = [threads.submit(repeat, *session) for session in opened]
            try:
                yield counts
            finally:
                stop.set()
        for session in running:
            session.result()

    def ratio(self, **sessions):
        """Returns the reports of the first tenant for each one of the second."""
        with self.reports(**sessions) as counts:
            clusters.until(lambda: counts.total() >= 48, seconds=180)
            first, second = (counts[tenant] for tenant in sessions)
        return first / max(second, 1)

    def test_one_session_gets_as_much_as_the_eight_of_another_tenant(self):
        self.tenant("quiet")
        self.tenant("noisy")
        # Without shares it is an eighth. The eight have unfinished reports too.
        self.assertTrue(0.6 < (ratio := self.ratio(quiet=1, noisy=8)) < 2.5, ratio)

    def test_a_weight_of_three_gives_three_times_the_reports(self):
        self.tenant("gold", "WITH object_config cpu_weight = 300")
        self.tenant("plain")
        self.assertTrue(2 < (ratio := self.ratio(gold=2, plain=2)) < 5, ratio)

    def test_a_tenant_alone_waits_for_no_turn(self):
        self.tenant("alone")

        def has_not_waited():
            before = self.metric("turn_waits_total")
            with self.reports(alone=4) as counts:
                clusters.until(lambda: counts.total() >= 4)
            return self.metric("turn_waits_total") == before

        # The first attempt follows the work of another tenant.
        clusters.until(has_not_waited, seconds=30)

    def test_nested_blocking_and_stopped_statements_end_while_others_hold_all_turns(self):
        self.tenant("busy")
        db = self.tenant("nested", "WITH mode = 'postgresql'")
        db.execute("CREATE TABLE t (id serial PRIMARY KEY, v bigint)")
        db.execute("""CREATE FUNCTION fill(k int) RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
                        INSERT INTO t (v) SELECT sum(n % 3) FROM generate_series(1, 30000) AS g(n);
                        PERFORM pg_total_relation_size('t');
                        RETURN (SELECT count(*) FROM t);
                      END $$""")
        before = self.metric("turn_waits_total")
        with self.reports(busy=3):
            self.assertEqual(db.execute("SELECT fill(k) FROM generate_series(1, 3) AS g(k)").fetchall(), [(1,), (2,), (3,)])
            with db.transaction():
                db.execute("DECLARE unread CURSOR FOR SELECT n FROM generate_series(1, 10000000) AS g(n)")
                self.assertEqual(db.execute("FETCH 1 FROM unread").fetchall(), [(1,)])
                self.assertEqual(db.execute(self.report).fetchone(), self.answer)
            db.execute("SET statement_timeout = '300ms'")
            self.assertEqual(node.refusal(db, "DO $$ BEGIN LOOP END LOOP; END $$"), "57014")
        self.assertGreater(self.metric("turn_waits_total"), before)

    def test_a_pool_that_one_tenant_has_filled_refuses_only_that_tenant(self):
        small, _ = self.tenant("small"), self.tenant("greedy")

        def hold(db, rows):
            """Leaves a cursor open whose join holds so many rows."""
            db.execute("BEGIN")
            db.execute(f"""DECLARE held CURSOR FOR SELECT a.n FROM generate_series(1, {rows}) AS a(n)
                           CROSS JOIN generate_series(1, 100000000) AS b(n)""")
            db.execute("FETCH 1 FROM held")

        for rows in 1_000_000, 100_000:
            with self.assertRaises(psycopg.errors.OutOfMemory):
                for _ in range(20):
                    hold(self.session("greedy"), rows)
        hold(small, 200_000)


if __name__ == "__main__":
    main()
