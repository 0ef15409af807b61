"""Series and indexes are read by the ranges of a filter, and at their ends: key_ranges.py CNOSDB_BINARY [CLASS]…

PostgreSQL 15 judges the rows.
"""

import random
import re

from access_paths import read_by_us
from hypertables import Beside, outcome
from pods import main
from series_operators import plan

START = "timestamptz '2026-01-01 00:00Z'"
CONSTANTS = {
    "device": ["-11", "-1", "0", "2", "9", "10", "100"],
    "site": ["''", "'a'", "'ab'", "'b'", "'z'"],
    "n": ["-9223372036854775807", "-3", "0", "4", "9223372036854775807"],
    "v": ["'-Infinity'", "-1.5", "'-0'", "0", "2", "'Infinity'", "'NaN'"],
    "time": [f"{START} + interval '{hours} hours'" for hours in (0, 1, 40, 41, 150)],
}


def random_filter(shape, values, depth=2):
    """`shape` chooses the operators and `values` the constants, so that a cached plan meets other constants."""
    if depth and shape.random() < 0.8:
        parts = [random_filter(shape, values, depth - 1) for _ in range(shape.randint(2, 3))]
        return f"({(' OR ' if depth == 2 else ' AND ').join(parts)})"
    column = shape.choice(list(CONSTANTS))
    some = [values.choice(CONSTANTS[column]) for _ in range(4)]
    comparison = f"{column} {shape.choice(['=', '=', '<', '<=', '>', '>='])} {some[0]}"
    return shape.choice([comparison] * 4 + [f"{column} IN ({', '.join(some)})", f"{column} IS NULL"])


class Series(Beside):
    def setUp(self):
        super().setUp()
        if outcome(self.judge, "SELECT FROM m") != "42P01":
            return
        self.create("m", "time timestamptz, device int, site text, n bigint, v float8, id int", time="time", segment_by="device, site")
        cells = [f"(ARRAY[{', '.join(CONSTANTS[name])}]::{form}[])[1 + i % {period}]" for name, form, period in
                 [("device", "int", 8), ("site", "text", 3), ("n", "bigint", 7), ("v", "float8", 11)]]
        self.both(f"INSERT INTO m SELECT {START} + i / 5 * interval '1 hour', {', '.join(cells)}, i FROM generate_series(0, 999) i")

    def scan(self, condition):
        query = f"SELECT id FROM m WHERE {condition} ORDER BY 1"
        self.both(query)
        return plan(self.ours, query)

    def test_random_filters_of_tags_times_and_fields_lose_no_row(self):
        for seed in range(70):
            values, branches = random.Random(seed), seed % 2
            for _ in range(3):
                shape = random.Random(seed)
                # Branches that all restrict one column are the ones that reach storage.
                column = shape.choice(list(CONSTANTS))
                shared = [f"{column} {shape.choice(['=', '=', '<', '>='])} {values.choice(CONSTANTS[column])}" for _ in range(3)]
                condition = " OR ".join(f"{one} AND {random_filter(shape, values, 0)}" if shape.random() < 0.6 else one for one in shared)
                self.both(f"SELECT count(*), sum(id) FROM m WHERE {condition if branches else random_filter(shape, values)}")

    def test_branches_that_bound_one_tag_or_field_reach_storage(self):
        self.assertIn("series=6,", self.scan("device > 9 AND id < 500 OR device >= 100"))
        self.assertIn("series=8,", self.scan("site > 'a' AND id < 500 OR site = 'b'"))
        self.assertRegex(self.scan("n < -3 OR n = 0 AND id > 9"), r"values=\[n <= 0\]")

    def test_a_range_of_a_tag_narrows_the_times_that_no_other_branch_has(self):
        late = f"{START} + interval '195 hours'"
        for condition, rows_max in (f"device > 10 OR time >= {late}", 150), (f"site > 'a' AND time < {late} OR time >= {late} AND device IS NULL", 350):
            query = f"SELECT id FROM m WHERE {condition} ORDER BY 1"
            self.both(query, query, query)
            self.assertLessEqual(read_by_us(self.ours, query), rows_max, query)

    def test_a_cached_plan_keeps_a_filter_that_equal_constants_made_needless(self):
        for second in 2, 2, 2, 9:
            self.both(f"SELECT count(*) FROM m WHERE device = 2 OR device = {second} AND id < 100")


class Ends(Beside):
    def test_the_oldest_and_the_newest_time_need_only_the_ends_of_series(self):
        self.create("m", "time timestamptz, device int, v int", time="time", segment_by="device")
        rows = f"INSERT INTO m SELECT {START} + i * interval '1 minute', i % 10, i FROM generate_series({{}}, 19999, 2) i"
        # The two writes overlap, so no statistics know the answer.
        self.both(rows.format(0), rows.format(1), "DELETE FROM m WHERE v < 13 OR v > 19990")
        for query in [
            "SELECT min(time), max(time) FROM m",
            "SELECT max(time) - min(time) FROM m WHERE device = 3 AND time > '2026-01-02'",
            "SELECT device, max(time), min(time) FROM m GROUP BY 1 ORDER BY 1",
        ]:
            self.both(query, query, query)
            self.assertLessEqual(read_by_us(self.ours, query), 20, query)
        self.both(
            "SELECT min(time), max(time), count(*) FROM m",
            "SELECT min(time), max(time) FROM m WHERE v % 1000 = 7",
            "SELECT min(time), max(time) FROM m WHERE device = 77",
            f"SELECT min(time), max(time) FROM m JOIN (VALUES (1, {START} + interval '1 day')) k (id, since) ON device = id AND time > since",
        )

    def test_below_a_filter_both_ends_are_read_in_steps(self):
        self.create("f", "time timestamptz, device int, v int", time="time", segment_by="device")
        self.both(f"INSERT INTO f SELECT {START} + i * interval '1 second', i % 10, i FROM generate_series(0, 49999) i")
        query = "SELECT min(time), max(time) FROM f WHERE {}"
        # Each end, or both, may have no row that passes.
        for condition in "v % 1000 = 7", "v % 40000 = 7", "v % 50000 > 30000", "v % 50000 = 25000", "v % 2 = 5":
            self.both(*[query.format(condition)] * 3)
        self.assertLess(read_by_us(self.ours, query.format("v % 1000 = 7 OR device = 3")), 10_000)

    def test_they_open_only_the_buckets_at_both_ends(self):
        self.ours.execute("CREATE DATABASE days WITH VNODE_DURATION '1d'")
        self.ours.execute("USE days")
        self.create("d", "time timestamptz, device int, v int", time="time", segment_by="device")
        self.both(f"INSERT INTO d SELECT {START} + i * interval '6 hours', i / 16, i FROM generate_series(0, 47) i")
        query = "SELECT min(time), max(time) FROM d WHERE device {}"
        self.both(*(query.format(test) for test in ["< 9", "= 0", "= 1", "= 2", "= 3"]))
        self.assertIn("buckets=2 of 12", plan(self.ours, query.format("< 9")))


class Indexes(Beside):
    def setUp(self):
        super().setUp()
        if outcome(self.judge, "SELECT FROM e") == "42P01":
            self.both(
                "CREATE TABLE e (id int PRIMARY KEY, device int, at int)",
                "INSERT INTO e SELECT i, i % 300, i FROM generate_series(1, 90000) i",
                "CREATE INDEX ON e (at)",
                "CREATE INDEX ON e (device)",
            )

    def test_many_neighbouring_rows_are_read_with_their_segments(self):
        query = "SELECT count(*), sum(id) FROM e WHERE at BETWEEN 30000 AND 38500"
        self.assertRegex(plan(self.ours, f"ANALYZE {query}"), r"index=e_at_idx, segments=\d")
        changes = "UPDATE e SET at = 30001 WHERE id = 40000", "DELETE FROM e WHERE id = 31000", "INSERT INTO e VALUES (0, 0, 30002)"
        self.both(query, query, "BEGIN", *changes, query, "ROLLBACK")

    def test_a_group_whose_first_row_fails_the_filter_is_searched_further(self):
        for condition in "true", "id % 900 > 200", "id % 300 <> 5":
            self.both(f"SELECT DISTINCT device FROM e WHERE {condition} ORDER BY 1")
        entries = re.search(r"index_entries=([\d.]+) K", plan(self.ours, "ANALYZE SELECT DISTINCT device FROM e"))
        self.assertLess(float(entries[1]), 1.5)

    def test_a_join_with_values_has_a_cached_plan_that_computes_no_cell_only_once(self):
        query = "SELECT at FROM e JOIN (VALUES (17), (1700)) k (id) USING (id) ORDER BY 1"
        self.both(query, query, query)
        self.assertIn("Plan Cached: true", plan(self.ours, f"ANALYZE {query}"))
        self.assertEqual(len({self.ours.execute("VALUES (random())").fetchone() for _ in range(5)}), 5)


if __name__ == "__main__":
    main()
