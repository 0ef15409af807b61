"""An INSERT, a COPY and an import store all their rows in a series table, or none."""

import concurrent.futures
import contextlib
import sys
import unittest

import node
import psycopg
import requests
from pods import main

DAY_SECONDS = 86_400
START = 1_767_225_600
#: More than a transaction keeps in memory.
LARGE_ROWS = 2_500
NOTE = "x" * 10_000


def values(seconds, hosts):
    rows = ", ".join(f"(to_timestamp({START + second}), 'h{host}', 1)" for second in seconds for host in range(hosts))
    return f"INSERT INTO d.t (time, host, v) VALUES {rows}"


def csv(count, last_value):
    rows = [f"{(START + row) * 10**9},h{row % 8},{1 if row < count - 1 else last_value},{NOTE}\n" for row in range(count)]
    return "time,host,v,note\n" + "".join(rows)


class AllOrNothing(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1]))
        self.db, self.other = (self.enterContext(self.node.connect()) for _ in range(2))
        self.db.execute("CREATE DATABASE d WITH SHARD 4 VNODE_DURATION '1d'")
        self.db.execute("CREATE TABLE d.t (v BIGINT, note STRING, TAGS(host))")
        self.pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))

    def count(self):
        return self.other.execute("SELECT count(*) FROM d.t").fetchone()[0]

    def copy(self, text):
        with self.db.cursor().copy("COPY d.t (time, host, v, note) FROM STDIN (FORMAT csv, HEADER)") as copy:
            copy.write(text)

    def test_no_query_sees_a_part_of_an_insert_into_several_shards(self):
        inserted = self.pool.submit(lambda: [self.db.execute(values([second], 8)) for second in range(200)])
        counts = set()
        while not inserted.done():
            counts.add(self.count())
        inserted.result()
        self.assertEqual(([count for count in counts if count % 8], self.count()), ([], 1_600))

    def test_an_insert_that_times_out_beside_a_slow_update_stores_nothing(self):
        # Only an UPDATE of many rows keeps other writers out while it computes.
        self.db.execute(f"INSERT INTO d.t (time, host, v) SELECT to_timestamp({START} + n), 'old', n FROM generate_series(1, 30000) g(n)")
        distance = "levenshtein(repeat('a', (v / 30000 * 300000)::int), repeat('b', (v / 30000 * 300000)::int))"
        slow = f"UPDATE d.t SET v = {distance} WHERE time < to_timestamp({START + DAY_SECONDS})"
        updater = self.enterContext(self.node.connect(options="-c statement_timeout=2s"))
        updated, expected, second = self.pool.submit(node.refusal, updater, slow), 30_000, 0
        self.db.execute("SET statement_timeout = 200")
        while not updated.done():
            second += 1
            with contextlib.suppress(psycopg.errors.QueryCanceled):
                expected += self.db.execute(values([second, 2 * DAY_SECONDS + second], 1)).rowcount
        self.assertEqual((updated.result(), self.count()), ("57014", expected))

    def test_a_copy_with_a_bad_last_line_stores_nothing(self):
        with self.assertRaises(psycopg.errors.InvalidTextRepresentation):
            self.copy(csv(LARGE_ROWS, "bad"))
        self.assertEqual(self.count(), 0)
        self.copy(csv(LARGE_ROWS, 1))
        self.assertEqual(self.count(), LARGE_ROWS)
        usage = self.db.execute("SELECT value FROM usage_schema.coord_rows_in WHERE database = 'd'")
        self.assertEqual(usage.fetchall(), [(LARGE_ROWS,)])

    def test_an_unsorted_copy_gives_defaults_to_more_rows_than_a_transaction_can_read_back(self):
        self.db.execute("CREATE TABLE wide (v BIGINT DEFAULT 7, note STRING, TAGS(host))")
        self.db.execute(f"INSERT INTO wide (time, host, v) VALUES (to_timestamp({START}), 'h59', 1)")
        with self.db.cursor().copy("COPY wide (time, host, note) FROM STDIN (FORMAT csv)") as copy:
            for host in range(60):
                copy.write("".join(f"{(START + second) * 10**9},h{host},{NOTE}\n" for second in range(100)))
        self.assertEqual(self.db.execute("SELECT v, count(*) FROM wide GROUP BY v ORDER BY v").fetchall(), [(1, 1), (7, 5_999)])

    def test_an_import_with_a_bad_last_line_stores_nothing(self):
        path = "/api/v1/import?db=d&table=t&name=t.csv"
        # The status is 200 once the answer has begun to report progress.
        self.assertIn("22P02", requests.post(self.node.http + path, csv(LARGE_ROWS, "bad")).text)
        self.assertEqual(self.count(), 0)
        self.node.post(200, path, csv(LARGE_ROWS, 1))
        self.assertEqual(self.count(), LARGE_ROWS)

    def test_a_copy_with_a_weak_consistency_stores_its_rows_as_they_come(self):
        self.db.execute("SET consistency = 'any'")
        with self.assertRaises(psycopg.errors.InvalidTextRepresentation):
            self.copy(csv(LARGE_ROWS, "bad"))
        self.assertGreater(self.count(), 0)


if __name__ == "__main__":
    main()
