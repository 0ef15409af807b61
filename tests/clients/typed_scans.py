"""Scans of declared types, and of many short series, give PostgreSQL's answers by their fast paths.

    typed_scans.py CNOSDB_BINARY [CLASS]…

CNOSDB_SCAN_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparisons.
"""

import os
import random
import sys
import unittest

import node
import psycopg
import servers
from hypertables import SEED, outcome
from pods import PodTest, eventually, main, start

ROUNDS = int(os.environ.get("CNOSDB_SCAN_ROUNDS", "1"))

# Each type with the value of a number `{}`. As strings, the integers and the labels would sort otherwise.
KEYS = {
    "int": "{} * 7 - 12",
    "smallint": "{} * 4 + 1",
    "bigint": "({} - 2) * 3000000000",
    "uuid": "md5(({})::text)::uuid",
    "label": "(ARRAY['z', 'b', 'y', 'a', 'm'])[{} + 1]::label",
}
TIMES = {
    "timestamptz": "to_timestamp(1767225600 + {} * 30)",
    "date": "date '2026-01-01' + ({} / 500)::int",
    "int": "{} - 100",
    "timestamp": "timestamp '2026-01-01' + {} * interval '30 s'",
}
FIELDS = ["smallint", "int", "bigint", "real", "numeric(10, 2)", "numeric(30, 2)"]

LAG = "SELECT count(*) FILTER (WHERE ts > before) FROM (SELECT ts, lag(ts) OVER (PARTITION BY {tags} ORDER BY ts) AS before FROM t) x"
TOTALS = "SELECT k, count(v), min(ts), max(ts) FROM t GROUP BY 1 ORDER BY 1"
DAILY = "SELECT k, {day}, count(*), count(v), min(ts) FROM t GROUP BY 1, 2 ORDER BY 1, 2"
TYPED = [
    LAG,
    TOTALS,
    DAILY,
    "SELECT DISTINCT {tags} FROM t ORDER BY {tags}",
    "SELECT count(v), min(v), max(v), min(ts), max(ts) FROM t",
    "SELECT k, sum(v), min(v), max(v), floor(avg(v) * 100)::int FROM t GROUP BY 1 ORDER BY 1 DESC",
    "SELECT k, {day}, sum(v), max(v), avg(v::float8), count(*) FILTER (WHERE v IS NOT NULL) FROM t GROUP BY 1, 2 ORDER BY 1, 2",
    "SELECT {day}, sum(v::bigint), max(v::int) FROM t GROUP BY 1 ORDER BY 1 DESC LIMIT 2",
    "SELECT j, k, sum(v) FROM t WHERE v > {n} % 20 GROUP BY 1, 2 ORDER BY 1, 2",
    "SELECT {tags}, ts FROM t ORDER BY {tags}, ts LIMIT 3 OFFSET {n}",
    "SELECT k FROM t ORDER BY k DESC LIMIT 1 OFFSET {n}",
    "SELECT ts, k, v FROM t ORDER BY ts {direction}, k, v LIMIT 7",
    "SELECT DISTINCT ON (k) k, ts FROM t ORDER BY k, ts DESC",
]

# More than storage puts in the order of their tags.
METERS = 17_000
NEWEST = "SELECT ts FROM usage ORDER BY ts {direction} LIMIT {few}"
CURVE = "SELECT date_trunc('hour', ts), count(*), sum(kwh) FROM usage WHERE kwh > {few} GROUP BY 1 ORDER BY 1"
LARGEST = "SELECT meter, sum(kwh), count(*) FROM usage GROUP BY 1 ORDER BY 3 {direction}, 2, 1 LIMIT {few}"
LOW = "SELECT count(DISTINCT meter), count(*) FROM usage WHERE volts <= 0.{few}"
SHORT = [
    LOW + " AND ts < {hour}",
    NEWEST,
    CURVE,
    LARGEST,
    "SELECT * FROM usage WHERE ts < {hour} ORDER BY ts {direction}, meter DESC, kwh LIMIT {few} OFFSET {few}",
    "SELECT * FROM usage WHERE kwh = {few} ORDER BY ts DESC, meter LIMIT 3",
    "SELECT count(*), sum(kwh), sum(meter * kwh) FROM usage WHERE ts = {hour}",
    "SELECT count(*), sum(kwh), max(ts) FROM usage WHERE ts = {hour}",
    "SELECT count(*), min(kwh), sum(kwh) FROM usage WHERE ts >= {hour} AND meter <> {few}",
]

# Rows that are enough for two threads to take turns at one series.
LONG_ROWS = 140_000
IN_TURNS = [
    "SELECT count(*), sum(id), min(s), sum(v) FROM long WHERE s <> ''",
    "SELECT id % 1000, avg(v), sum(id) FROM long WHERE v > -{n} GROUP BY 1 ORDER BY 3 {direction}, 1 LIMIT {few}",
    "SELECT date_trunc('hour', ts), count(*), sum(id) FROM long WHERE (s <> '') IS NOT FALSE GROUP BY 1 ORDER BY 1",
    "SELECT ts FROM long WHERE id % 9001 = {few} ORDER BY ts LIMIT 12",
]


class Comparison(unittest.TestCase):
    def connect(self, ours):
        self.rng, self.ours = random.Random(SEED), ours
        self.judge = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        self.both("SET TIME ZONE 'UTC'", "CREATE TYPE label AS ENUM ('z', 'b', 'y', 'a', 'm')")

    def both(self, *statements):
        for statement in statements:
            expected = outcome(self.judge, statement, with_types=False)
            self.assertNotRegex(str(expected), r"^\d\w{4}$", statement)
            self.assertEqual(outcome(self.ours, statement, with_types=False), expected, statement)

    def plan(self, query):
        return "\n".join(line for (line,) in self.ours.execute(f"EXPLAIN {query}"))

    def analyzed(self, query):
        return "\n".join(row[-1] for row in self.ours.execute(f"EXPLAIN ANALYZE {query}"))

    def create(self, name, columns, tags):
        self.both(f"DROP TABLE IF EXISTS {name}")
        self.judge.execute(f"CREATE TABLE {name} ({columns})")
        interval = "1000000" if "ts int" in columns else "'30 days'"
        options = f"tsdb.partition_column = 'ts', tsdb.segmentby = '{tags}', tsdb.chunk_interval = {interval}"
        self.ours.execute(f"CREATE TABLE {name} ({columns}) WITH (tsdb.hypertable, {options})")

    def create_typed(self, key, time):
        """Makes the table `t`, and returns an INSERT of `{}` rows."""
        self.tags = self.rng.choice(["k", "k, j", "j, k"])
        self.day = {"int": "ts / 1000", "date": "ts"}.get(time, "date_trunc('day', ts)")
        self.create("t", f"ts {time} NOT NULL, k {key}, j int, v {self.rng.choice(FIELDS)}", self.tags)
        values = f"{TIMES[time].format('(g / 5)')}, {KEYS[key].format('nullif(g % 5, 2)')}, 9 + g % 5 % 2, nullif(g % 97, 3) * 0.25::float8 - 2"
        return f"INSERT INTO t SELECT {values} FROM generate_series(1, {{}}) g"

    def filled(self, query, **more):
        return query.format(n=self.rng.randrange(20_000), few=self.rng.randrange(1, 40), direction=self.rng.choice(["ASC", "DESC"]), **more)

    def typed(self, query):
        return self.filled(query, tags=self.tags, day=self.day)


class OneNode(Comparison):
    def start(self, settings=""):
        self.connect(self.enterContext(self.enterContext(node.started(sys.argv[1], settings)).connect()))

    def test_declared_types_hide_no_order_statistics_or_states(self):
        self.start()
        for number in range(3 * ROUNDS):
            key, time = list(KEYS)[number % len(KEYS)], list(TIMES)[number % len(TIMES)]
            insert = self.create_typed(key, time)
            self.both(insert.format(35_000))
            self.ours.execute("COMPACT DATABASE public")
            self.both(*map(self.typed, TYPED))
            self.assertNotRegex(self.plan(self.typed(LAG)), "SortExec|from_stored")
            self.assertIn("RowGroupStatisticsExec", self.plan(TOTALS))
            self.assertEqual("window_states" in self.plan(self.typed(DAILY)), time != "int")
            self.both(insert.format(40), "DELETE FROM t WHERE v > 21.6 AND j = 10", "BEGIN", insert.format(9).replace("9 + g", "99 + g"))
            self.both(*map(self.typed, self.rng.sample(TYPED, 5)), "ROLLBACK")

    def test_many_short_series_are_read_without_a_merge_only_where_none_is_needed(self):
        def compare(queries):
            self.both(*(self.filled(query, hour=f"'1970-01-01 0{self.rng.randrange(1, 10)}:00Z'") for query in queries))

        def insert(first, last, step, change=""):
            time = f"to_timestamp(g / {METERS} * 3600 + CASE WHEN g % 1009 = 0 THEN g % 600 ELSE 0 END)"
            values = f"g % {METERS} * 7919 % {METERS}, {time}, nullif((g + {step}) % 401, 0) / 8.0, g % 503 / 10.0"
            self.both(f"INSERT INTO usage SELECT {values} FROM generate_series({first * METERS}, {last * METERS - 1}, {step}) g {change}")

        for number in range(ROUNDS):
            # The small cache holds packed rows.
            self.start(f"[storage]\ndecoded_cache_bytes = {[12 << 20, 200 << 20][number % 2]}")
            has_key = number % 3 < 2
            self.create("usage", "meter int NOT NULL, ts timestamptz NOT NULL, kwh numeric(10, 3), volts real" + ", PRIMARY KEY (meter, ts)" * has_key, "meter")
            insert(0, 8, 1)
            self.ours.execute("COMPACT DATABASE public")
            compare(SHORT)
            for query, path in (NEWEST, "top_times"), (CURVE, "any_order"), (LARGEST, "dictionaries"), (LOW, "values=[volts"):
                self.assertIn(path, self.plan(self.filled(query)))
            insert(8, 10, 11)
            compare([NEWEST, CURVE])
            insert(7, 9, 997, "ON CONFLICT (meter, ts) DO UPDATE SET kwh = excluded.kwh" * has_key)
            self.both("DELETE FROM usage WHERE meter IN (5, 7919, 16000)", "BEGIN", "INSERT INTO usage VALUES (-1, to_timestamp(99999), 50)")
            compare(SHORT)

    def test_short_series_in_several_files_and_in_memory_are_tested_and_totalled(self):
        def insert(hours, step=1, change=""):
            values = f"g, to_timestamp(hour * 3600), nullif((g + hour) % 401, 0) / 8.0 + hour, (g * 7 + hour * {step}) % 503 / 10.0"
            rows = f"unnest(ARRAY{hours}) hour, generate_series(1, {METERS}, {step}) g"
            self.both(f"INSERT INTO usage SELECT {values} FROM {rows} {change}")

        def compare():
            # The third run has a cached plan.
            self.both(totals, totals, totals, low, "SELECT * FROM usage ORDER BY kwh DESC, meter, ts LIMIT 70")
            self.both(*(self.filled(query, hour=f"'1970-01-01 0{self.rng.randrange(1, 10)}:00Z'") for query in SHORT))

        totals, low = "SELECT count(*), count(kwh), min(kwh), max(kwh), max(volts) FROM usage", LOW.format(few=2)
        self.start()
        self.create("usage", "meter int, ts timestamptz, kwh numeric(10, 3), volts real, PRIMARY KEY (meter, ts)", "meter")
        insert([2, 3, 4, 5, 6])
        self.ours.execute("COMPACT DATABASE public; ALTER DATABASE public SET MAX_MEMCACHE_SIZE '1MiB'")
        insert([7, 8, 9])
        eventually(lambda: "files_read=2" in self.analyzed("SELECT sum(kwh) FROM usage WHERE meter = 5"))
        self.ours.execute("ALTER DATABASE public SET MAX_MEMCACHE_SIZE '64MiB'")
        insert([10])
        insert([1], 3)
        self.assertRegex(self.analyzed(low), r"TskvScanExec.*output_rows=\d{3},")
        # It lies within the bounds of a row group, and replaces no row.
        self.both("INSERT INTO usage VALUES (9, to_timestamp(9000), -1, 7)")
        compare()
        self.assertNotIn("TskvScanExec", self.analyzed(totals))
        self.both("BEGIN", "INSERT INTO usage VALUES (1, to_timestamp(99999), NULL, 'NaN')", totals, "ROLLBACK")
        self.both("INSERT INTO usage VALUES (399, to_timestamp(7200), 3, 7) ON CONFLICT (meter, ts) DO UPDATE SET kwh = 3", totals)
        insert([4, 10], 97, "ON CONFLICT (meter, ts) DO UPDATE SET volts = excluded.volts, kwh = 1")
        self.both("DELETE FROM usage WHERE meter IN (5, 400, 16000)")
        compare()

    def test_threads_take_turns_at_one_series_and_read_each_row_once(self):
        cores = os.sched_getaffinity(0)
        os.sched_setaffinity(0, sorted(cores)[:2])
        self.addCleanup(os.sched_setaffinity, 0, cores)
        self.start(f"[storage]\ndecoded_cache_bytes = {12 << 20}")
        for _ in range(ROUNDS):
            self.create("long", "ts timestamptz NOT NULL, id int, v smallint, s text", "")
            values = f"to_timestamp(g / {self.rng.choice([3, 5, 700])}), g, nullif(g % 65536 - 32768, 7), (ARRAY['', 'a', ' '])[g % 4]"
            insert = f"INSERT INTO long SELECT {values} FROM generate_series(1, {LONG_ROWS}, {{}}) g"
            self.both(insert.format(1))
            self.ours.execute("COMPACT DATABASE public")
            self.both(*map(self.filled, IN_TURNS))
            self.assertRegex(self.plan("ANALYZE " + IN_TURNS[0]), rf"octet_length.*\n *TskvScanExec.* vnodes={min(len(cores), 2)}, series=1,")
            self.assertRegex(self.plan(self.filled(IN_TURNS[1])), r"numeric_/.*\n *SortExec")
            self.both(insert.format(997), "DELETE FROM long WHERE ts = to_timestamp(47)", *map(self.filled, IN_TURNS))

    def test_integers_and_times_are_read_alike_in_usual_and_other_spellings(self):
        self.start()
        self.both("CREATE TABLE spelt (n smallint, d date, t timestamp)")
        times = ["2024-02-29", "2023-02-29", "1500-01-01", "1969-12-31 23:59:59.25", "2024-01-01 24:00:00", "2024-01-01 10:61:00", "2024-01-01 01:02:03.000456"]
        for column, texts in ("n", ["-32768", "32768", "+7", " 8 ", "", "-"]), ("d", times), ("t", times):
            for insert in (f"INSERT INTO spelt ({column}) VALUES ('{text}'), (NULL) RETURNING {column}::text" for text in texts):
                self.assertEqual(outcome(self.ours, insert, with_types=False), outcome(self.judge, insert, with_types=False), insert)


class ThreeNodes(PodTest, Comparison):
    def test_other_nodes_yield_the_same_types_and_order_with_and_without_stages(self):
        nodes = self.pods(3)
        start(*nodes)
        nodes[0].connect().execute("CREATE DATABASE spread WITH SHARD 3 REPLICA 1")
        self.connect(nodes[0].connect(options="-c search_path=spread"))
        self.both(self.create_typed("int", "date").format(3_000))
        for rows in 1, 1_000_000:
            self.ours.execute(f"SET min_remote_stage_rows = {rows}")
            self.both(*map(self.typed, TYPED))
        self.assertNotIn("SortExec", self.plan(self.typed("SELECT * FROM t ORDER BY {tags}, ts")))


if __name__ == "__main__":
    main()
