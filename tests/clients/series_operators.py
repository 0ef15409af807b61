"""The operators that use the order of series give the answers of PostgreSQL 15.

    series_operators.py CNOSDB_BINARY [CLASS]…

CNOSDB_OPERATOR_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparison.
"""

import os
import random

import psycopg
import servers
from hypertables import SEED, Beside
from pods import PodTest, main, start

ROUNDS = int(os.environ.get("CNOSDB_OPERATOR_ROUNDS", "25"))
COLUMNS = "time timestamptz, host text, disk text, id bigint, n bigint, v float8, s text, PRIMARY KEY (time, host, disk)"
# Irregular times around a change of the clocks, series of very different lengths, NULLs and ties. All sums are exact.
ROWS = """INSERT INTO {0} SELECT to_timestamp(1774600000 + i * 20 + i * i % 17), 'h' || CASE WHEN i % 5 < 3 THEN 50 ELSE i * i % 97 END,
    'd' || {1}, i, nullif(i * 7 % 101, 3), CASE WHEN i % 11 > 1 THEN (i * 31 % 1009)::float8 / 4 END, nullif('s' || i % 13, 's0')
    FROM generate_series({2}::bigint, {3}) i"""
# A scan of so many rows is split.
SPLIT = 140_000
AGGREGATES = ["count(*)", "count(s)", "sum(n)", "sum(v)", "avg(v)", "min(v)", "max(v)", "min(n::int)", "max(n)", "sum(n::numeric(9, 2))", "stddev(v)"]
SHIFTS = ["lag(v)", "lead(n)", "lag(n, 3, -1::bigint)", "lead(v, 2, 0.5::float8)", "lag(id, -2)", "lead(id, 9000)", "lag(id, 8192)", "row_number()"]


def checksums(calls, table):
    """Sums that tell whether each row has its own result."""
    inner = ", ".join(f"round(({call})::float8 * 997 + 0.013)::bigint % 100003 AS x{at}" for at, call in enumerate(calls))
    outer = ", ".join(f"count(x{at}), sum(x{at} * (id % 1013))::bigint" for at in range(len(calls)))
    return f"SELECT {outer} FROM (SELECT id, {inner} FROM {table}) t"


def random_frame(rng, units, key):
    offsets = ["interval '40 s'", "interval '30 min'"] if (units, key) == ("RANGE", "time") else ["0", "2", "70"]
    bounds = ["UNBOUNDED PRECEDING", *(f"{one} PRECEDING" for one in offsets[::-1]), "CURRENT ROW", *(f"{one} FOLLOWING" for one in offsets)]
    first = rng.randrange(len(bounds))
    return f"{units} BETWEEN {bounds[first]} AND {rng.choice(bounds[max(first, 1):])}"


def random_calls(rng):
    key = rng.choice(["time", "time", "id", "tied"])
    has_ties = key == "tied"
    window = rng.choice(["", "PARTITION BY host", "PARTITION BY host, disk", "PARTITION BY s", "PARTITION BY pair"])
    window += f" ORDER BY {key} {rng.choice(['', '', 'DESC', 'NULLS FIRST', 'DESC NULLS LAST'])}"
    calls = [f"{rng.choice(['rank()', 'dense_rank()'] if has_ties else SHIFTS)} OVER ({window})"]
    for _ in range(2):
        frame = random_frame(rng, rng.choice(["RANGE", "GROUPS"] if has_ties else ["ROWS", "RANGE"]), key)
        calls.append(f"{rng.choice(AGGREGATES)} {rng.choice(['', '', 'FILTER (WHERE n > 40)'])} OVER ({window} {frame})")
    return calls


def plan(db, query):
    return "".join(f"{line}\n" for (line,) in db.execute("EXPLAIN " + query))


def compare_by_series(test, table, tags):
    """Compares bars, a window and the first rows of each series. Each is planned anew, and then kept."""
    bars = f"""SELECT count(*), sum(o), sum(c * k), count(l), min(l), sum(b)::bigint, sum(f) FROM (SELECT count(*) AS k, {{}} AS o, {{}} AS c, {{}} AS l,
        {{}} AS f, sum(n) FILTER (WHERE s > 's5') AS b FROM {table} WHERE time > '2026-01-01' GROUP BY {tags}, date_bin('7 hours', time, '2026-01-01')) t"""
    ends = [("v", "", ""), ("v", "DESC", ""), ("s", "DESC", ""), ("v", "", "FILTER (WHERE n > 90)")]
    own = bars.format(*(f"{'last' if order else 'first'}_value({value} ORDER BY time) {where}" for value, order, where in ends))
    judged = bars.format(*(f"(array_agg({value} ORDER BY time {order}) {where})[1]" for value, order, where in ends))
    window = checksums([f"lag(v) OVER (PARTITION BY {tags} ORDER BY time)"], f"{table} WHERE time > '2026-01-01'")
    top = f"SELECT id, r FROM (SELECT id, rank() OVER (PARTITION BY {tags} ORDER BY v) AS r FROM {table}) t WHERE r <= 3 ORDER BY id"
    for query, of_judge in (own, judged), (window, window), (top, top):
        expected = test.judge.execute(of_judge).fetchall()
        for _ in range(3):
            test.assertEqual(test.ours.execute(query).fetchall(), expected, query)
    return [plan(test.ours, query) for query in (own, window, top)]


class Operators(Beside):
    def create_series(self, table, columns):
        self.ours.execute(f"CREATE TABLE {table} ({columns}) USING series")
        self.judge.execute(f"CREATE TABLE {table} ({columns})")

    def fill(self, table, rows, disk="i % 2"):
        self.create_series(table, COLUMNS)
        self.both(ROWS.format(table, disk, 1, rows))

    def test_random_windows_are_those_of_postgresql(self):
        self.fill("small", 17_000)
        rng, with_kernels = random.Random(SEED), 0
        for _ in range(ROUNDS):
            query = checksums(random_calls(rng), "(SELECT *, id / 2 AS pair, CASE WHEN id % 200 > 0 THEN id / 3 END AS tied FROM small) s")
            self.assertEqual(self.ours.execute(query).fetchall(), self.judge.execute(query).fetchall(), query)
            with_kernels += "SortedWindowExec" in plan(self.ours, query)
        self.assertGreater(with_kernels, ROUNDS / 2)

    def test_days_of_a_frame_follow_the_zone_and_bounds_of_ranks_keep_ties(self):
        self.fill("days", 12_000)
        for frame in "RANGE '1 day' PRECEDING", "DESC RANGE '1 day' PRECEDING", "RANGE BETWEEN '1 month' PRECEDING AND '1 day' FOLLOWING", "RANGE BETWEEN UNBOUNDED PRECEDING AND '1 day' PRECEDING":
            self.both(checksums([f"{call} OVER (PARTITION BY host ORDER BY time {frame})" for call in ("count(*)", "first_value(id)", "avg(n)")], "days"))
        for call, order, bound in [("rank", "n DESC", "= 1"), ("row_number", "s, id", "< 40"), ("dense_rank", "v", "<= 2"), ("row_number", "time DESC", "= 2")]:
            self.both(f"SELECT id, r FROM (SELECT id, {call}() OVER (PARTITION BY host ORDER BY {order}) AS r FROM days) t WHERE r {bound} ORDER BY id")
        self.both("SELECT sum(9223372036854775807 - id) OVER (ORDER BY time ROWS 1 PRECEDING) FROM days ORDER BY time LIMIT 9")

    def test_every_function_has_the_right_frame_when_clocks_change(self):
        self.both("CREATE TABLE hours AS SELECT to_timestamp(day + i * 1300) AS t, i, i % 2 AS part FROM generate_series(1, 300) i, (VALUES (1774560000), (1792700000)) d (day)")
        self.both("INSERT INTO hours VALUES (NULL, 0, 0)")
        calls = "first_value(i) OVER w, last_value(i) OVER w, nth_value(i, 2) OVER w, count(*) OVER w, bit_xor(i) OVER w, ntile(3) OVER w, array_agg(i) FILTER (WHERE i % 3 = 0) OVER w"
        for frame in "'1 day' PRECEDING AND CURRENT ROW", "'1 day' PRECEDING AND UNBOUNDED FOLLOWING", "UNBOUNDED PRECEDING AND '1 day' FOLLOWING", "'1 day' FOLLOWING AND '2 days' FOLLOWING":
            for order in "t", "t DESC":
                self.both(f"SELECT {calls} FROM hours WINDOW w AS (PARTITION BY part ORDER BY {order} RANGE BETWEEN {frame}) ORDER BY t", with_types=False)

    def test_joins_give_the_same_rows_in_any_written_order_and_begin_with_small_results(self):
        self.both("CREATE TABLE events (id bigint PRIMARY KEY, n bigint, s text)", "CREATE TABLE hosts (host text, id bigint PRIMARY KEY, n bigint)")
        self.both("INSERT INTO events SELECT g, nullif(g * 7 % 101, 3), 'h' || g % 2 FROM generate_series(1, 1200) g")
        self.both("INSERT INTO hosts SELECT 'h' || g % 2, g, g % 60 FROM generate_series(1, 96) g")
        self.create_series("many", "time timestamptz, host text, id bigint, PRIMARY KEY (time, host)")
        self.both("INSERT INTO many SELECT to_timestamp(1774600000 + g), 'h' || g % 3, nullif(g, 7) FROM generate_series(1, 1500) g")
        crowded = "SELECT a.id, b.id, e.s FROM many a JOIN many b ON a.host = b.host JOIN events e ON e.id = a.id AND e.n = b.id WHERE e.id > 9 ORDER BY 1"
        self.both(*[crowded] * 3)
        joins = [line for line in plan(self.ours, crowded).splitlines() if "HashJoinExec" in line]
        self.assertNotIn("(host@", joins[-1])
        star = plan(self.ours, crowded.replace("WHERE", "JOIN hosts h ON h.id = b.id AND h.host = e.s WHERE"))
        self.assertNotRegex(star, r"on=\[\((s|host)@\d+, (s|host)@\d+\)\]")
        rng = random.Random(SEED)
        for _ in range(ROUNDS // 3):
            rest = rng.sample(["events e", "hosts h"], 2)
            equal = ["a.host = b.host", f"a.id = e.{rng.choice(['id', 'n'])}", f"b.id = h.{rng.choice(['id', 'n'])}"]
            equal += rng.sample(["e.n = h.n", "h.n = b.id", "a.id = e.n", "h.host = a.host", "e.id > 20"], 2)
            self.both(f"SELECT count(*), sum(a.id * b.id + h.id)::bigint, max(e.s) FROM many a, many b, {', '.join(rest)} WHERE {' AND '.join(equal)}")

    def test_lookups_of_several_values_find_all_their_rows(self):
        self.both("CREATE TABLE sought (time timestamptz PRIMARY KEY, id int, name text)")
        self.ours.execute("SELECT create_hypertable('sought', 'time', if_not_exists => true)")
        self.both("CREATE INDEX ON sought (id)", "CREATE INDEX ON sought (name)")
        self.both("INSERT INTO sought SELECT to_timestamp(1774600000 + g), nullif(g / 3, 1), nullif('n' || g / 5, 'n1') FROM generate_series(1, 42000) g")
        self.ours.execute("COMPACT DATABASE public")
        for change in "UPDATE sought SET id = 13000, name = 'n0' WHERE id = 5000", "DELETE FROM sought WHERE id = 0", "SELECT 1":
            for condition in "id IN (0, 2, 5000, 13000)", "id = 13000", "name IN ('', 'n0', 'n3000')", "name = 'n0' AND id > 2", "id = -1":
                self.both(f"SELECT * FROM sought WHERE {condition} ORDER BY time")
            self.both(change)

    def test_series_stay_in_their_partitions_only_while_the_keys_tell_them_apart(self):
        self.fill("large", SPLIT, disk="0")
        self.ours.execute("COMPACT DATABASE public")
        bars, window, top = compare_by_series(self, "large", "host")
        self.assertIn("SortedWindowExec", window)
        self.assertIn("RankFilterExec", top)
        for one in bars, window, top:
            self.assertTrue("RoundRobin" in one or "Hash(" not in one, one)
        # One host now has most of the series, so that it lies in several partitions.
        self.both("INSERT INTO large SELECT time + interval '1 ms', 'h50', 'e' || id, -id, n, v, s FROM large WHERE id < 200")
        compare_by_series(self, "large", "host")
        self.both("SELECT id FROM large ORDER BY time DESC LIMIT 50")


class Nodes(PodTest):
    def test_shards_on_three_nodes_give_the_same_answers(self):
        pods = self.pods(3)
        start(*pods)
        self.judge = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        writer, self.ours = (self.enterContext(psycopg.connect(pod.url, autocommit=True)) for pod in pods[:2])
        writer.execute("CREATE DATABASE spread WITH SHARD 3 REPLICA 1")
        self.judge.execute("CREATE SCHEMA spread")
        for db, storage in (writer, "USING series"), (self.judge, ""):
            db.execute(f"CREATE TABLE spread.m ({COLUMNS}) {storage}")
            db.execute(ROWS.format("spread.m", "i % 2", 1, SPLIT))
        for tags in "host", "host, disk":
            compare_by_series(self, "spread.m", tags)


if __name__ == "__main__":
    main()
