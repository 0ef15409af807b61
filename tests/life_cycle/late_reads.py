"""Subqueries and functions count each row once, although rows expire or are rewritten during their statement.

    late_reads.py CNOSDB_BINARY [TEST…]
"""

import concurrent.futures

import clusters
import psycopg
from life_kit import CHUNKS, COLUMNS, DAYS, LifeTest, create_database, drop, fill, run
from log_kit import one
from pods import main

ROWS = 20
AGAIN = "40001"
#: What depends on this row runs once the lock is free.
WAITED = "(SELECT length(pg_advisory_xact_lock(1)::text) AS g) AS waited"
SUBQUERY = f"SELECT (SELECT sum(n) + g FROM daily WHERE n > g LIMIT 1) FROM {WAITED}"
FUNCTION = f"SELECT total(g) FROM {WAITED}"
READERS = [("READ COMMITTED", SUBQUERY), ("REPEATABLE READ", SUBQUERY), ("READ COMMITTED", FUNCTION)]
BESIDE_CHANGES = [
    ("REPEATABLE READ", f"WITH i AS (INSERT INTO sink VALUES (0) RETURNING x) {SUBQUERY}"),
    ("READ COMMITTED", f"WITH i AS (INSERT INTO sink SELECT count(*) FROM u a, u b RETURNING x) {FUNCTION}"),
    ("READ COMMITTED", f"WITH i AS (INSERT INTO sink SELECT count(*) + g FROM sink, {WAITED} GROUP BY g RETURNING x) SELECT total(0)"),
]
REWRITE = "ALTER TABLE u ALTER w TYPE text"


def by_ttl(age):
    return f"ALTER DATABASE d SET TTL '{age}d'", "COMPACT DATABASE d"


def by_chunks(age):
    return [drop(age, "u")]


def function(name, query):
    return f"CREATE FUNCTION {name}(g int) RETURNS bigint STABLE LANGUAGE plpgsql AS 'BEGIN RETURN ({query}); END'"


def from_time(source, value, column):
    """Returns a subquery whose buckets are known only when it runs."""
    since = "timestamptz '2000-01-01' + g * INTERVAL '1 day'"
    return f"SELECT (SELECT {value} + g FROM {source} WHERE {column} > {since} LIMIT 1) FROM {WAITED}"


class LateReads(LifeTest):
    def setUp(self):
        super().setUp()
        # The buckets of 16 days that `t` has left would expire on some dates only.
        create_database(self.db)
        # Without a key, a row that is read beside its own state counts twice. The condition keeps window states out.
        run(
            self.db,
            "ALTER DATABASE d SET VNODE_DURATION '2d'",
            f"CREATE TABLE u ({COLUMNS}) {CHUNKS}",
            "CREATE TABLE sink (x bigint) USING heap",
            "INSERT INTO sink VALUES (0)",
            f"CREATE MATERIALIZED VIEW daily WITH (ttl = 'INF') AS {DAYS.format('u WHERE v >= 0')}",
            function("total", "SELECT sum(n) + g FROM daily"),
            fill(table="u"),
        )

    def total(self, level, query):
        with self.edge.pods[-1].connect(options="-c search_path=d") as db:
            if level:
                db.execute(f"BEGIN ISOLATION LEVEL {level}")
            try:
                return one(db, query)
            except psycopg.errors.SerializationFailure:
                return AGAIN
            finally:
                db.execute("ROLLBACK")

    def totals_beside(self, statements, readers=READERS):
        with concurrent.futures.ThreadPoolExecutor(len(readers)) as pool:
            run(self.db, "SELECT pg_advisory_lock(1)")
            try:
                totals = [pool.submit(self.total, *reader) for reader in readers]
                clusters.until(lambda: one(self.db, "SELECT count(*) FROM pg_locks WHERE NOT granted") == len(readers))
                run(self.db, *statements)
            finally:
                run(self.db, "SELECT pg_advisory_unlock(1)")
            return [total.result() for total in totals]

    def add_old_buckets(self):
        """Makes buckets that a statement opens only while it runs."""
        run(self.db, fill(days="60, 140, 2", table="u"))

    def use_window_states(self):
        run(self.db, "DROP MATERIALIZED VIEW daily CASCADE", f"CREATE MATERIALIZED VIEW daily AS {DAYS.format('u')}")

    def check(self, expire, in_snapshot):
        # The plan of the first subquery knows of no sealed states yet.
        self.assertEqual(self.totals_beside(expire(35)), [AGAIN, in_snapshot, ROWS])
        readers = READERS + BESIDE_CHANGES
        expected = [in_snapshot if level == "REPEATABLE READ" else ROWS for level, _ in readers]
        self.assertEqual(self.totals_beside(expire(3), readers), expected)
        self.assertEqual(one(self.db, "SELECT count(*) FROM u"), 1)

    def test_buckets_expire_by_the_ttl(self):
        # A snapshot ends with its buckets.
        self.check(by_ttl, in_snapshot=AGAIN)

    def test_chunks_are_dropped(self):
        self.check(by_chunks, in_snapshot=ROWS)

    def test_buckets_are_downsampled(self):
        run(self.db, "ALTER DATABASE d SET DOWNSAMPLE '1d:10y'", *by_ttl(35))
        self.assertEqual(self.totals_beside(by_ttl(3)), [ROWS, AGAIN, ROWS])

    def test_a_function_reads_the_rows_of_a_rewritten_table(self):
        run(self.db, function("rows_count", "SELECT count(*) + g FROM u"))
        readers = [("READ COMMITTED", FUNCTION), ("READ COMMITTED", f"SELECT rows_count(g) FROM {WAITED}")]
        self.assertEqual(self.totals_beside([REWRITE], readers), [ROWS, ROWS])

    def test_a_view_is_not_read_anew_from_a_replaced_table(self):
        run(self.db, *by_chunks(35))
        self.assertEqual(self.totals_beside([REWRITE, *by_chunks(3)]), [ROWS] * len(READERS))

    def test_a_subquery_reads_the_old_buckets_of_a_replaced_table(self):
        self.add_old_buckets()
        readers = [("READ COMMITTED", from_time("u", "count(*)", "time"))]
        count = one(self.db, "SELECT count(*) FROM u")
        self.assertEqual(self.totals_beside([REWRITE, "COMPACT DATABASE d"], readers), [count])

    def test_new_states_are_not_taken_for_those_that_they_replace(self):
        run(self.db, *by_chunks(35))
        totals = self.totals_beside(["DROP TABLE _sealed_daily", *by_chunks(11)], [("READ COMMITTED", FUNCTION)])
        self.assertEqual(totals, [ROWS - 3])

    def test_a_transaction_reads_a_view_whose_states_it_has_dropped(self):
        self.use_window_states()
        self.add_old_buckets()
        run(self.db, *by_chunks(139), "BEGIN", "DROP TABLE _sealed_daily")
        self.addCleanup(run, self.db, "ROLLBACK")
        self.assertEqual(one(self.db, from_time("daily", "sum(n)", "day")), one(self.db, "SELECT count(*) FROM u"))

    def test_a_view_of_window_states_is_read_as_it_was_before_its_first_seal(self):
        self.use_window_states()
        self.add_old_buckets()
        readers = [("READ COMMITTED", from_time("daily", "sum(n)", "day"))]
        count = one(self.db, "SELECT count(*) FROM u")
        self.assertEqual(self.totals_beside(by_chunks(11), readers), [count])

    def test_an_insert_whose_query_must_run_again_stores_its_row_once(self):
        run(self.db, "CREATE TABLE totals (x bigint)")
        self.assertEqual(self.totals_beside(by_chunks(11), [(None, f"INSERT INTO totals {SUBQUERY} RETURNING x")]), [ROWS])
        self.assertEqual(one(self.db, "SELECT array_agg(x) FROM totals"), [ROWS])


if __name__ == "__main__":
    main()
