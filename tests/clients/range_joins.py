"""Joins that search ranges give the rows of PostgreSQL 15.

    range_joins.py CNOSDB_BINARY [CLASS]…

CNOSDB_OPERATOR_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparison.
"""

import random

import psycopg
from hypertables import SEED, Beside, outcome
from pods import PodTest, main, start
from series_operators import ROUNDS, plan

POINTS = "ts timestamptz, id int, k int, name text, n bigint, x numeric(9, 2)"
SPANS = "id int PRIMARY KEY, k int, name text, t0 timestamptz, t1 timestamptz, n0 bigint, n1 bigint"
# Ties, NULLs, extremes, and ranges that are empty, reversed, nested or endless.
POINT_ROWS = """INSERT INTO {} SELECT to_timestamp(1774600000 + i * i % 499 * 3600), i, nullif(i % 5, 4), 'n' || i % 2,
    CASE i % 50 WHEN 0 THEN NULL WHEN 1 THEN 9223372036854775807 - i % 4 WHEN 2 THEN -9223372036854775807 ELSE i % 211 END,
    i % 300 * 0.5 FROM generate_series(1, 600) i"""
SPAN_ROWS = """INSERT INTO spans SELECT i, nullif(i % 6, 3), nullif('n' || i % 3, 'n2'),
    CASE i % 71 WHEN 0 THEN NULL WHEN 1 THEN '-infinity' ELSE to_timestamp(1774600000 + i * 7 % 450 * 3600) END,
    CASE i % 97 WHEN 0 THEN NULL WHEN 5 THEN 'infinity' ELSE to_timestamp(1774600000 + (i * 7 % 450 + i % 9 - 2) * 3600) END,
    nullif(i % 190, 9), CASE i % 61 WHEN 0 THEN NULL WHEN 1 THEN 9223372036854775807 - i % 5 ELSE i % 190 + i % 7 - 1 END
    FROM generate_series(1, 300) i"""
PERIOD_ROWS = """INSERT INTO periods SELECT id, k, name, CASE WHEN id % 9 > 0 THEN tstzrange(t0, t1, ends) END,
    daterange(t0::date, t1::date, ends), int8range(n0, n1)
    FROM (SELECT *, CASE id % 4 WHEN 0 THEN '[]' WHEN 2 THEN '()' ELSE '[)' END AS ends FROM spans) s
    WHERE (t0 > t1 OR n0 > n1) IS NOT TRUE AND (id < 80 OR id % 97 < 6)"""
RANGE_CONDITIONS = ["times @> ts", "ts::date <@ days", "numbers @> n", "times && tstzrange(ts, ts + interval '2 hours')"]
BOUNDS = [
    "ts >{} t0 AND ts <{} t1",
    "t0 <{} ts AND (t1 >{} ts OR t1 IS NULL)",
    "ts >{} t0 AND ts <{} coalesce(t1, '2026-04-05')",
    "ts BETWEEN t0 AND t0 + interval '9 days'",
    "ts <{} t1 AND ts + interval '3 hours' >{} t0",
    "ts::date >{} t0::date AND ts::date <{} t1::date",
    "n >{} n0 AND n <{} n1",
    "(n0 IS NULL OR n >{} n0) AND (n IS NULL OR n <{} n1)",
    "x >{} n0 AND x <{} n1",
]
KEYS = ["true", "p.k = s.k", "p.name = s.name", "p.k = s.k AND p.name = s.name"]
# An EXISTS may seek in its series instead.
SEARCHES = "RangeJoinExec|ApplyExec.*seeks"
PAIRS = "SELECT count(*), count(p.id), count(s.id), sum(coalesce(p.id, 7) * coalesce(s.id, 11)), max(s.name) FROM"


def random_join(rng, points):
    bounds = rng.choice(BOUNDS).format(*rng.choices(["", "="], k=2))
    keys = rng.choice(KEYS)
    on = f"{keys} AND {bounds} AND {rng.choice(['true', 'true', '(p.id + s.id) % 3 > 0'])}"
    # The smaller side is the one in memory.
    few = rng.choice(["", "", "WHERE id % 3 = 0 ORDER BY id LIMIT 90"])
    one, other = rng.sample([f"(SELECT * FROM {points} {few}) p", "spans s"], 2)
    if rng.random() < 0.4:
        exists = rng.choice(["EXISTS", "NOT EXISTS", "id % 7 = 0 OR EXISTS"])
        return f"SELECT count(*), sum(id) FROM {one} WHERE {exists} (SELECT FROM {other} WHERE {on})"
    kind = rng.choice(["INNER", "LEFT"] + ["FULL"] * (keys != "true"))
    return f"{PAIRS} {one} {kind} JOIN {other} ON {on}"


class Ranges(Beside):
    def searched(self, query):
        self.both(query)
        self.assertRegex(plan(self.ours, query), SEARCHES, query)

    def test_random_joins_of_every_kind_give_the_same_rows(self):
        self.both("DROP TABLE IF EXISTS points, spans")
        self.create("points", POINTS, segment_by="k")
        self.both(POINT_ROWS.format("points"), f"CREATE TABLE spans ({SPANS})", SPAN_ROWS)
        rng = random.Random(SEED)
        for _ in range(2 * ROUNDS):
            self.searched(random_join(rng, "points"))
        cached = f"{PAIRS} points p FULL JOIN spans s ON p.k = s.k AND ts BETWEEN t0 AND t1"
        self.both(cached, cached, cached, "DELETE FROM spans WHERE id % 2 = 0", cached, "DELETE FROM spans", cached)

    def test_the_operators_of_range_types_search_too(self):
        self.both("DROP TABLE IF EXISTS points, spans")
        self.create("points", POINTS, segment_by="k")
        self.both(POINT_ROWS.format("points"), f"CREATE TABLE spans ({SPANS})", SPAN_ROWS)
        self.both("CREATE TABLE periods (id int, k int, name text, times tstzrange, days daterange, numbers int8range)", PERIOD_ROWS)
        for condition in RANGE_CONDITIONS:
            self.searched(f"{PAIRS} points p, periods s WHERE {condition}")
            self.searched(f"{PAIRS} points p FULL JOIN periods s ON p.k = s.k AND {condition}")
        for operator in "&&", "@>", "<@", "-|-":
            for column in "times", "numbers":
                self.searched(f"{PAIRS} periods p LEFT JOIN periods s ON p.{column} {operator} s.{column}")
        self.searched(f"{PAIRS} spans p JOIN periods s ON t0 <@ times")

    def test_a_bound_fails_only_for_rows_that_have_a_partner(self):
        self.both("CREATE TABLE parts AS SELECT i FROM generate_series(0, 20) i")
        query = "SELECT count(*) FROM parts a JOIN parts b ON a.i = b.i + {} AND b.i BETWEEN 20 / a.i AND 90 / a.i"
        self.searched(query.format(1))
        self.searched(query.format(0))

    def test_a_large_side_with_few_rows_for_each_key_is_joined_by_hash(self):
        self.both("CREATE TABLE rare AS SELECT i, CASE WHEN i % 9 > 0 THEN i END AS k FROM generate_series(1, 12000) i")
        on = "a.k = b.k + 1 AND a.i % 7 BETWEEN b.i % 3 AND b.i % 5"
        self.searched(f"SELECT count(*) FROM rare a WHERE NOT EXISTS (SELECT FROM rare b WHERE {on})")
        for kind in "INNER", "LEFT", "FULL":
            query = f"SELECT count(*), sum(a.i), sum(b.i) FROM rare a {kind} JOIN rare b ON {on}"
            self.both(query, query, query)
            self.assertRegex(plan(self.ours, f"ANALYZE {query}"), "RangeJoinExec.*pairs=0")

    def test_only_matching_pairs_are_made_and_a_limit_or_a_timeout_ends_them(self):
        self.ours.execute("CREATE TABLE many AS SELECT i, i % 2 AS k FROM generate_series(1, 140000) i")
        near = "FROM many a LEFT JOIN many b ON a.k = b.k AND b.i BETWEEN a.i + 1 AND a.i + "
        self.ours.execute("SET statement_timeout = '30 s'")
        self.assertEqual(self.ours.execute(f"SELECT count(*), count(b.i) {near} 2").fetchall(), [(140_000, 139_998)])
        self.assertEqual(len(self.ours.execute(f"SELECT b.i {near} 99999 LIMIT 5").fetchall()), 5)
        self.ours.execute("SET statement_timeout = 300")
        self.assertEqual(outcome(self.ours, f"SELECT count(*) {near} 99999"), "57014")


class Nodes(PodTest):
    def test_shards_on_three_nodes_give_the_rows_of_the_plain_plan(self):
        pods = self.pods(3)
        start(*pods)
        fast, plain = (self.enterContext(psycopg.connect(pod.url, autocommit=True)) for pod in pods[:2])
        plain.execute("SET cnosdb.optimizer = off")
        fast.execute("CREATE DATABASE spread WITH SHARD 3 REPLICA 1")
        options = "tsdb.hypertable, tsdb.partition_column = 'ts', tsdb.segmentby = 'k'"
        fast.execute(f"CREATE TABLE spread.p ({POINTS}) WITH ({options})")
        for statement in POINT_ROWS.format("spread.p"), f"CREATE TABLE spans ({SPANS})", SPAN_ROWS:
            fast.execute(statement)
        rng = random.Random(SEED)
        for query in (random_join(rng, "spread.p") for _ in range(ROUNDS)):
            self.assertEqual(fast.execute(query).fetchall(), plain.execute(query).fetchall(), query)
            self.assertRegex(plan(fast, query), SEARCHES)


if __name__ == "__main__":
    main()
