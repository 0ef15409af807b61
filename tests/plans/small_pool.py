"""Joins, groupings and sorts give the right rows when the memory of queries is full.

small_pool.py CNOSDB_BINARY [--nodes=N] [CLASS]…
"""

import sys
import unittest

import psycopg
from clusters import Cluster

MIB = 1 << 20
NODES = next((int(word.removeprefix("--nodes=")) for word in sys.argv if word.startswith("--nodes=")), 1)


class Pool(unittest.TestCase):
    settings = ""

    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(Cluster(sys.argv[1]))
        *_, cls.node = (cluster.add(settings=cls.settings) for _ in range(NODES))
        cls.db = cls.node.connect(options="-c statement_timeout=5min")

    @classmethod
    def fill(cls, table, row_count, text):
        cls.db.execute(f"CREATE TABLE {table} (time timestamptz NOT NULL, host text NOT NULL, s text, PRIMARY KEY (time, host)) USING series")
        for start in range(0, row_count, 5_000):
            row = f"timestamptz '2024-01-01' + i * interval '1 s', 'h' || i % 10, {text}"
            cls.db.execute(f"INSERT INTO {table} SELECT {row} FROM generate_series({start + 1}, {start + 5_000}) i")

    def count(self, rows):
        return self.db.execute(f"SELECT count(*) FROM {rows}").fetchone()[0]

    def assert_sorted(self, table, row_count, db=None):
        texts = [text for (text,) in (db or self.db).execute(f"SELECT s FROM {table} ORDER BY s")]
        self.assertEqual(len(texts), row_count)
        self.assertTrue(texts == sorted(texts))


class Joins(Pool):
    settings = f"[query]\nmemory_bytes = {8 * MIB}\n"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.fill("m", 60_000, "i || repeat('x', 200)")

    def test_each_type_of_join_takes_a_side_that_exceeds_the_pool(self):
        # 22,222 strings begin with 1 or 2, and none with -1 or 0.
        numbers, begins = "generate_series(-1, 2) g", "s LIKE g || '%'"
        for rows, count in [
            (f"m JOIN {numbers} ON {begins}", 22_222),
            (f"m LEFT JOIN {numbers} ON {begins}", 60_000),
            (f"m RIGHT JOIN {numbers} ON {begins} WHERE s IS NULL", 2),
            (f"m FULL JOIN {numbers} ON {begins}", 60_002),
            (f"m WHERE EXISTS (SELECT FROM {numbers} WHERE {begins})", 22_222),
            (f"m WHERE NOT EXISTS (SELECT FROM {numbers} WHERE {begins})", 37_778),
            (f"m WHERE host = 'none' OR EXISTS (SELECT FROM {numbers} WHERE {begins})", 22_222),
            (f"{numbers} WHERE NOT EXISTS (SELECT FROM m WHERE {begins})", 2),
            (f"(SELECT s, count(*) FROM m GROUP BY s) x JOIN {numbers} ON {begins}", 22_222),
            ("m LEFT JOIN unnest(ARRAY['1%', '2%']) p ON s LIKE p", 60_000),
        ]:
            # The third run has a cached plan.
            for _ in range(3):
                with self.subTest(rows):
                    self.assertEqual(self.count(rows), count)

    def test_the_columns_of_both_sides_keep_their_places(self):
        query = "SELECT g, min(length(s)), count(host) FROM m RIGHT JOIN generate_series(0, 2) g ON s LIKE g || '%' GROUP BY g ORDER BY g"
        self.assertEqual(self.db.execute(query).fetchall(), [(0, None, 0), (1, 201, 11_111), (2, 201, 11_111)])

    def test_two_sides_that_exceed_the_pool_are_refused(self):
        with self.assertRaises(psycopg.errors.OutOfMemory):
            self.count("m a LEFT JOIN m b ON a.s LIKE b.s")

    def test_a_sort_of_wide_rows_spills(self):
        self.assert_sorted("m", 60_000)

    def test_a_sort_spills_within_the_quota_of_a_tenant(self):
        self.db.execute(f"CREATE TENANT small WITH object_config max_query_memory = {2 * MIB}")
        numbers = "(SELECT md5(g::text) AS s FROM generate_series(1, 100000) g) x"
        self.assert_sorted(numbers, 100_000, self.node.connect(dbname="small"))


class Groups(Pool):
    settings = f"[query]\nmemory_bytes = {3 * MIB}\n"
    runs = 2

    def test_a_grouping_that_spills_ends(self):
        self.fill("spans", 300_000, "md5(i::text)")
        for _ in range(self.runs):
            self.assertEqual(self.count("(SELECT s, count(*) FROM spans GROUP BY s) x"), 300_000)


class ManyGroups(Groups):
    runs = 200


class Sorts(Pool):
    settings = f"[memory]\nbytes = {256 * MIB}\n"
    row_counts, runs = (400_000,), 1

    def test_large_sorts_spill(self):
        for row_count in self.row_counts:
            self.fill(f"t{row_count}", row_count, "repeat(md5(i::text), 12)")
            for _ in range(self.runs):
                self.assert_sorted(f"t{row_count}", row_count)


class ManySorts(Sorts):
    row_counts, runs = (200_000, 300_000, 400_000, 500_000, 600_000), 4


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *(word for word in sys.argv[2:] if not word.startswith("--nodes="))])
