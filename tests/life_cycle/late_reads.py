"""Subqueries and functions count each row of a view once, although rows expire during their statement.

    late_reads.py CNOSDB_BINARY [TEST…]
"""

import concurrent.futures

import clusters
import psycopg
from life_kit import CHUNKS, COLUMNS, DAYS, LifeTest, drop, fill, run
from log_kit import one
from pods import main

ROWS = 20
#: What depends on this row runs once the lock is free.
WAITED = "(SELECT length(pg_advisory_xact_lock(1)::text) AS g) AS waited"
SUBQUERY = f"SELECT (SELECT sum(n) + g FROM daily WHERE n > g LIMIT 1) FROM {WAITED}"
FUNCTION = f"SELECT total(g) FROM {WAITED}"
READERS = [("READ COMMITTED", SUBQUERY), ("REPEATABLE READ", SUBQUERY), ("READ COMMITTED", FUNCTION)]


def by_ttl(age):
    return f"ALTER DATABASE d SET TTL '{age}d'", "COMPACT DATABASE d"


def by_chunks(age):
    return [drop(age, "u")]


class LateReads(LifeTest):
    def setUp(self):
        super().setUp()
        # Without a key, a row that is read beside its own state counts twice. The condition keeps window states out.
        run(
            self.db,
            "ALTER DATABASE d SET VNODE_DURATION '2d'",
            "DROP TABLE t",
            f"CREATE TABLE u ({COLUMNS}) {CHUNKS}",
            f"CREATE MATERIALIZED VIEW daily WITH (ttl = 'INF') AS {DAYS.format('u WHERE v >= 0')}",
            "CREATE FUNCTION total(g int) RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT sum(n) + g FROM daily); END'",
            fill(table="u"),
        )

    def total(self, level, query):
        with self.edge.pods[-1].connect(options="-c search_path=d") as db:
            db.execute(f"BEGIN ISOLATION LEVEL {level}")
            try:
                return one(db, query)
            except psycopg.errors.SerializationFailure:
                return "again"
            finally:
                db.execute("ROLLBACK")

    def totals_beside(self, statements):
        with concurrent.futures.ThreadPoolExecutor(len(READERS)) as pool:
            run(self.db, "SELECT pg_advisory_lock(1)")
            try:
                totals = [pool.submit(self.total, *reader) for reader in READERS]
                clusters.until(lambda: one(self.db, "SELECT count(*) FROM pg_locks WHERE NOT granted") == len(READERS))
                run(self.db, *statements)
            finally:
                run(self.db, "SELECT pg_advisory_unlock(1)")
            return [total.result() for total in totals]

    def check(self, expire):
        # The plan of the first subquery knows of no sealed states yet.
        self.assertEqual(self.totals_beside(expire(35)), ["again", ROWS, ROWS])
        self.assertEqual(self.totals_beside(expire(3)), [ROWS] * len(READERS))
        self.assertEqual(one(self.db, "SELECT count(*) FROM u"), 1)

    def test_buckets_expire_by_the_ttl(self):
        self.check(by_ttl)

    def test_chunks_are_dropped(self):
        self.check(by_chunks)


if __name__ == "__main__":
    main()
