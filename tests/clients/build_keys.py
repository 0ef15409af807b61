"""Joins that hand their keys to scans and aggregations give the rows of PostgreSQL 15: build_keys.py CNOSDB_BINARY

CNOSDB_OPERATOR_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparison.
"""

import random

from hypertables import SEED, Beside
from pods import main
from series_operators import ROUNDS, plan

COLUMNS = "ts timestamptz, k int, n bigint, v int"
# Times repeat across row groups. The values of `n` lie so far apart that they share bits.
ROWS = """INSERT INTO events SELECT to_timestamp(1774600000 + i / 100), nullif(i % 1000, 7) - 20, (i % 900)::bigint << 19, i
    FROM generate_series(1, 30000) i"""
CHOSEN = ["v < 30", "v < 700", "v % 4001 = 0", "v < 0"]
PROBED = [
    "SELECT {0}, v FROM events",
    "SELECT {0}, sum(v) FROM events GROUP BY 1",
    "SELECT {0}, count(DISTINCT v % 7) FROM events GROUP BY v % 2, 1 HAVING min(v) > 9",
    "SELECT {0}, count(*) FROM events GROUP BY ROLLUP ({0})",
    "SELECT max({0}), count(*) FROM events GROUP BY v % 500",
    "SELECT {0}, max(v) FROM events GROUP BY 1 ORDER BY 2 DESC LIMIT 300",
    "SELECT {0}, rank() OVER (ORDER BY max(v)) FROM events GROUP BY 1",
    "SELECT a.{0}, b.v FROM events a JOIN events b ON a.v = b.v + 1",
]
JOINS = [
    "SELECT count(*), sum(total) FROM {0} JOIN {1} ON c.key = p.key",
    "SELECT count(*), sum(total) FROM {0} LEFT JOIN {1} ON c.key = p.key",
    "SELECT count(*), sum(total) FROM {0} FULL JOIN {1} ON c.key = p.key",
    "SELECT count(*), sum(total) FROM {1} WHERE key IN (SELECT key FROM {0})",
    "SELECT count(*) FROM {0} WHERE key NOT IN (SELECT key FROM {1})",
    "SELECT count(*) FROM {0} WHERE NOT EXISTS (SELECT FROM {1} WHERE c.key = p.key AND total > 50)",
]


class Keys(Beside):
    def setUp(self):
        super().setUp()
        self.both("DROP TABLE IF EXISTS events")
        self.create("events", COLUMNS)
        self.both(ROWS)

    def test_random_joins_give_the_same_rows(self):
        rng, is_narrowed = random.Random(SEED), False
        for _ in range(ROUNDS):
            key = rng.choice("kn")
            chosen = f"(SELECT {key} FROM events WHERE {rng.choice(CHOSEN)}) c (key)"
            query = rng.choice(JOINS).format(chosen, f"({rng.choice(PROBED).format(key)}) p (key, total)")
            self.both(query)
            is_narrowed = is_narrowed or "ProbeKeysExec" in plan(self.ours, f"ANALYZE {query}")
        self.assertTrue(is_narrowed)

    def test_an_aggregation_gets_only_the_whole_groups_of_each_run(self):
        groups = "SELECT k, 1 / (count(*) / 30) AS one FROM events GROUP BY k"
        query = f"SELECT count(*), sum(one) FROM events e LEFT JOIN ({groups}) g USING (k) WHERE e.v < {{}}"
        self.both(*map(query.format, [4, 5, 40, 0, 900]))
        self.assertRegex(plan(self.ours, f"ANALYZE {query.format(4)}"), r"ProbeKeysExec: key=k.*output_rows=90\b")


if __name__ == "__main__":
    main()
