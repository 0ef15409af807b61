"""Queries for the newest or oldest rows of keys give PostgreSQL's answers, and read few rows.

    seeks.py CNOSDB_BINARY [CLASS]…

CNOSDB_SEEK_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparison.
"""

import os
import random
import re

import psycopg
import servers
from hypertables import SEED, Beside, outcome
from pods import PodTest, main, start

ROUNDS = int(os.environ.get("CNOSDB_SEEK_ROUNDS", "1"))
# Enough for several row groups.
ROWS = 18_000

# Types, and their values for a number.
KEYS = {"int": "({})::int", "text": "'k' || {}", "uuid": "md5(({})::text)::uuid", "smallint": "({})::smallint"}
TIMES = {
    "timestamptz": "timestamptz '2020-11-01Z' + {} * interval '1 hour'",
    "timestamp": "timestamp '2020-11-01' + {} * interval '1 hour'",
    "date": "date '2020-11-01' + ({})::int",
}
KINDS = {
    "keyless": ") WITH (tsdb.hypertable, tsdb.partition_column = 'ts', tsdb.segmentby = 'k, site')",
    "keyed": ", PRIMARY KEY (k, site, ts)) WITH (tsdb.hypertable, tsdb.partition_column = 'ts')",
    "indexed": ") WITH (tsdb.hypertable, tsdb.partition_column = 'ts'); CREATE INDEX ON r (k, ts DESC)",
}
# Without a condition in `{w}`, the scans of these read only the ends of series.
ENDS = [
    "SELECT DISTINCT ON (k) k, id, n FROM r WHERE {w} ORDER BY k, ts {dir}, id",
    "SELECT DISTINCT ON (d.id) d.id, r.id FROM d LEFT JOIN r ON r.k = d.k AND {w} ORDER BY d.id, ts {dir}, r.id DESC",
    "SELECT id, v, p FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY ts {dir}, id) p FROM r WHERE {w}) x WHERE p = {n}",
    "SELECT id, p FROM (SELECT *, rank() OVER (PARTITION BY k ORDER BY ts {dir}) p FROM r WHERE {w}) x WHERE p <= {n}",
    "SELECT id, n FROM r JOIN (SELECT k, {max}(ts) m FROM r WHERE {w} GROUP BY k) x ON x.k = r.k AND m = ts",
    "SELECT id FROM r WHERE {w} AND ts = (SELECT {max}(ts) FROM r o WHERE k = r.k)",
    "SELECT id FROM r WHERE (k, ts) IN (SELECT k, {max}(ts) FROM r WHERE {w} GROUP BY k)",
    "SELECT k, {last}(ts::date, ts), {max}(ts) FROM r WHERE {w} GROUP BY k",
    "SELECT d.id % 5, {last}(ts::date, ts) FROM d LEFT JOIN r ON r.k = d.k AND {w} GROUP BY 1",
    "SELECT DISTINCT k FROM r WHERE {w}",
    "SELECT id FROM d WHERE {not} EXISTS (SELECT FROM r WHERE k = d.k AND ts {op} d.t AND {w})",
]
# These need no run for each outer row.
PROBES = [
    "SELECT d.id, x.* FROM d LEFT JOIN LATERAL (SELECT id, n FROM r WHERE k = d.k AND {w} ORDER BY ts {dir}, id LIMIT {n}) x ON true",
    "SELECT d.id, x.* FROM d, LATERAL (SELECT id + d.id, v FROM r WHERE k = d.k AND ts {op} d.t AND {w} ORDER BY ts {dir}, v DESC, id LIMIT {n}) x",
    "SELECT id, (SELECT id FROM r WHERE k = {k} AND d.t {op} ts AND {w} ORDER BY ts {dir}, id LIMIT 1 OFFSET {n}) FROM d",
    "SELECT id, ARRAY(SELECT id FROM r WHERE k = d.k AND site = d.id % 3 AND ts BETWEEN d.t AND d.u AND {w} ORDER BY ts {dir}, id LIMIT {n}) FROM d",
    "SELECT id, CASE WHEN id > 9 THEN (SELECT {max}(ts) FROM r WHERE k = d.k AND ts {op} d.t AND {w}) END FROM d",
    "SELECT id, (SELECT {last}(coalesce(ts, d.u)::date, ts) FROM r WHERE k = d.k AND ts {op} d.t AND {w}) FROM d",
    "SELECT id FROM d WHERE {not} EXISTS (SELECT FROM r WHERE k = d.k AND ts > d.t AND ts <= d.u AND {w})",
]
# These look alike, but need other rows.
OTHERS = [
    "SELECT k, max(ts), min(ts) FROM r WHERE {w} GROUP BY k",
    "SELECT k, {max}(ts) FILTER (WHERE {w}) FROM r GROUP BY k",
    "SELECT id FROM r WHERE ts IN (SELECT {max}(ts) FROM r WHERE {w} GROUP BY k)",
    "SELECT id FROM r WHERE (k, ts) IN (SELECT k, {max}(ts) FROM r GROUP BY k, v)",
    "SELECT count(*) FROM r LEFT JOIN (SELECT k, {max}(ts) m FROM r GROUP BY k) x ON x.k = r.k AND m = ts",
    "SELECT r.k, d.id, {max}(ts) FROM r LEFT JOIN d ON d.k = r.k AND ts {op} d.t AND d.id < 9 GROUP BY 1, 2",
]
CONDITIONS = ["true", "true", "ts {op} {t}", "ts {op} {t}", "r.k <> {k}", "site = 1", "q = 1", "v = {n}", "n = 7.5", "r.id % 997 = {n}"]
CHANGES = [
    "DELETE FROM r WHERE k = {k} AND ts {op} {t}",
    "DELETE FROM r WHERE id % 2 = 0 AND (k, ts) IN (SELECT k, {max}(ts) FROM r GROUP BY k)",
    "UPDATE r SET v = {n}, q = 1 - q WHERE id % 7 = 0 AND k = {k}",
]


class Readings:
    """Readings `r` with a busy key, and questions `d` with NULLs and unknown keys, in CnosDB and in PostgreSQL."""

    def __init__(self, test, ours, judge, rng):
        self.test, self.ours, self.judge, self.rng = test, ours, judge, rng

    def create(self, kind, key, time, flushed="g % 31 > 1"):
        self.kind, self.key, self.time = kind, KEYS[key].format, TIMES[time].format
        self.both("DROP TABLE IF EXISTS r, d", f"CREATE TABLE d (id bigint, k {key}, t {time}, u {time})")
        table = f"CREATE TABLE r (ts {time} NOT NULL, k {key}, site int, id int, v float8, n numeric(8, 1), q smallint"
        for statement in (table + KINDS[kind]).split(";"):
            self.ours.execute(statement)
        self.judge.execute(f"{table}); CREATE INDEX ON r (k, ts)")
        times = f"{self.time('nullif(g * 23 - 30, 62)')}, {self.time('(g * 23 - 30 + g % 7)')}"
        self.both(f"INSERT INTO d SELECT g, {self.key('nullif(g % 14, 5)')}, {times} FROM generate_series(0, 44) g")
        self.insert(flushed)
        self.ours.execute("COMPACT DATABASE public")

    def insert(self, which):
        key, site = ("g % 10", "g / 10 % 2") if self.kind == "keyed" else ("nullif(least(g % 23, 11), 3)", "g % 29 / 28")
        values = f"{self.time('(g / 20)')}, {self.key(key)}, {site}, g, nullif(g % 11, 4), g % 101 * 0.5, nullif(g % 3, 2)"
        self.both(f"INSERT INTO r SELECT {values} FROM generate_series(1, {ROWS}) g WHERE {which}")

    def both(self, *statements):
        for statement in statements:
            self.test.assertEqual(self.ours.execute(statement).statusmessage, self.judge.execute(statement).statusmessage, statement)

    def filled(self, template, condition):
        rng = self.rng
        holes = dict(zip(("dir", "max", "last"), rng.choice([("DESC", "max", "last")] * 2 + [("ASC", "min", "first")]), strict=True))
        holes |= {"op": rng.choice(["<", "<=", ">", ">="]), "not": rng.choice(["", "NOT"]), "n": rng.choice([1, 1, 2, 5])}
        holes |= {"k": self.key(rng.randrange(12)), "t": self.time(rng.randrange(920))}
        return template.replace("{w}", condition).format(**holes)

    def compare(self, query):
        expected = self.judge.execute(re.sub(r"(last|first)\((.*?), ts\)", lambda call: f"{'max' if call[1] == 'last' else 'min'}({call[2]})", query))
        with self.test.subTest(kind=self.kind, query=query):
            self.test.assertCountEqual(self.ours.execute(query).fetchall(), expected.fetchall())

    def ask(self, count):
        for template in self.rng.sample(ENDS + PROBES + OTHERS, count):
            self.compare(self.filled(template, self.rng.choice(CONDITIONS)))

    def ask_amid_changes(self, count):
        self.ask(count)
        self.insert("g % 31 = 1")
        self.both(*(self.filled(change, "") for change in CHANGES))
        self.ask(count)
        self.both("BEGIN", self.filled(CHANGES[0], ""))
        self.insert("g % 31 = 0")
        self.ask(count)
        self.both("COMMIT")

    def check_reads_little(self, template):
        query = self.filled(template, "true")
        plan = "\n".join(str(row) for row in self.ours.execute(f"EXPLAIN ANALYZE {query}"))
        with self.test.subTest(kind=self.kind, query=query):
            self.test.assertRegex(plan, "last_rows|first_rows|, seeks")
            self.test.assertNotRegex(plan, "inner_runs=[^0]")
            for count, thousands in re.findall(r"(?:TskvScanExec[^\\]*?output_rows|rows_sought)=([\d.]+)( K)?", plan):
                self.test.assertLess(float(count) * (1000 if thousands else 1), ROWS / 6, plan)


class OneNode(Beside):
    def test_each_spelling_reads_few_rows_and_gives_the_answers_of_postgres(self):
        rng = random.Random(SEED)
        for kind in list(KINDS) * ROUNDS:
            readings = Readings(self, self.ours, self.judge, rng)
            readings.create(kind, rng.choice(list(KEYS)), rng.choice(list(TIMES)))
            for template in ENDS + (PROBES[:1] if kind == "indexed" else PROBES):
                readings.check_reads_little(template)
            if kind != "indexed":
                for template in ENDS[0], PROBES[2]:
                    readings.check_reads_little(template.replace("{w}", "q = 1").replace("{n}", "0"))
            readings.ask_amid_changes(6)
            # The rank becomes a slot of a cached plan.
            for rank in 1, 1, 3, 0, 2:
                readings.compare(ENDS[2].format(w="true", dir="DESC", n=rank))

    def test_all_rows_of_the_last_time_count_if_they_fill_several_row_groups(self):
        self.create("tied", "ts timestamptz, k int, id int", segment_by="k")
        self.both(f"INSERT INTO tied SELECT to_timestamp(least(g, 9)), 1, g FROM generate_series(1, {ROWS}) g")
        self.ours.execute("COMPACT DATABASE public")
        probe = "SELECT (SELECT id FROM tied WHERE k = 1 AND ts <= to_timestamp(g) ORDER BY ts DESC, id LIMIT 1) FROM generate_series(8, 10) g ORDER BY g"
        self.both("SELECT DISTINCT ON (k) id FROM tied ORDER BY k, ts DESC, id", probe)
        self.both(*(f"SELECT DISTINCT ON (k) id FROM tied ORDER BY k, ts DESC, {key}" for key in ("id::float8", "id % 7, -id")))
        self.ours.execute("INSERT INTO tied VALUES (to_timestamp(2.5), 1, -1)")
        late = "SELECT (SELECT last(id, ts) FROM tied WHERE k = 1 AND ts < to_timestamp(g)) FROM generate_series(2, 3) g ORDER BY g"
        self.assertEqual(self.ours.execute(late).fetchall(), [(1,), (-1,)])
        # Of rows with one time, `last` takes the earlier one, and `last_value` the later one.
        self.ours.execute("INSERT INTO tied VALUES (to_timestamp(3), 1, -3)")
        for call, at_three in ("last(id, ts)", 3), ("last_value(id ORDER BY ts)", -3):
            tied = f"SELECT (SELECT {call} FROM tied WHERE k = 1 AND ts <= to_timestamp(g)) FROM generate_series(2, 3) g ORDER BY g"
            self.assertEqual(self.ours.execute(tied).fetchall(), [(2,), (at_three,)])

    def test_a_condition_on_a_field_reads_few_of_the_rows_that_are_not_flushed(self):
        rng = random.Random(SEED)
        for kind in "keyless", "keyed":
            readings = Readings(self, self.ours, self.judge, rng)
            readings.create(kind, "text", "timestamptz", flushed="false")
            good = ENDS[0].replace("{w}", "q = 1")
            for half in range(2):
                readings.insert(f"g / {ROWS // 2} = {half}")
                readings.check_reads_little(good)
                readings.compare(readings.filled(good, ""))
            for change in reversed(CHANGES):
                readings.both(readings.filled(change, ""))
                for template in ENDS[0], ENDS[3]:
                    readings.compare(readings.filled(template, rng.choice(["q = 1", "q = 0 AND ts {op} {t}"])))

    def test_only_rows_that_a_subquery_reaches_can_fail_it(self):
        self.create("parts", "ts timestamptz, k int, n int")
        self.both("INSERT INTO parts SELECT to_timestamp(g), g % 3, g % 3 FROM generate_series(1, 9) g")
        query = "SELECT (SELECT n FROM parts WHERE k = g AND 6 / n > 1 ORDER BY ts DESC LIMIT {}) FROM generate_series({}, 2) g ORDER BY g"
        self.both(query.format(1, 1))
        self.assertEqual([outcome(self.ours, query.format(*numbers)) for numbers in ((1, 0), (2, 1))], ["22012", "21000"])


class ThreeNodes(PodTest):
    def test_other_nodes_seek_in_their_shards(self):
        nodes, rng = self.pods(3), random.Random(SEED)
        start(*nodes)
        ours = nodes[0].connect()
        ours.execute("ALTER DATABASE public SET SHARD 3")
        with servers.postgres() as url, psycopg.connect(url, autocommit=True) as judge:
            for kind in (list(KINDS) * ROUNDS)[:ROUNDS]:
                readings = Readings(self, ours, judge, rng)
                readings.create(kind, "int", "timestamp")
                readings.ours = nodes[1].connect()
                for template in ENDS[0], PROBES[kind != "indexed"]:
                    readings.check_reads_little(template)
                readings.ask_amid_changes(4)
            self.check_pages_and_steps(readings)

    def check_pages_and_steps(self, readings):
        ours = readings.ours
        ours.execute("CREATE TABLE p (v BIGINT, TAGS(k))")
        readings.judge.execute("CREATE TABLE p (time timestamptz, k text, v bigint)")
        readings.both("INSERT INTO p (time, k, v) SELECT to_timestamp(g), 'k' || g % 1100, g FROM generate_series(1, 44000) g")
        page = "SELECT v FROM p WHERE {} ORDER BY time {}, k LIMIT 9"
        steps = "SELECT sum(step) FROM (SELECT v - lag(v) OVER (PARTITION BY k ORDER BY time) step FROM p) s"
        for rows in 0, 10**6:
            ours.execute(f"SET min_remote_stage_rows = {rows}")
            # No range at an end has the rows of the last condition.
            for condition in "true", "v % 3 = 1", "v / 100 = 220":
                for direction in "ASC", "DESC":
                    readings.compare(page.format(condition, direction))
            readings.compare(steps)
            self.assertIn("WideningExec", str(ours.execute("EXPLAIN ANALYZE " + page.format("v % 3 = 1", "")).fetchall()))
            self.assertNotIn("Hash(", str(ours.execute(f"EXPLAIN {steps}").fetchall()))


if __name__ == "__main__":
    main()
