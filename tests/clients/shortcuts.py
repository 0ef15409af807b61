"""Formulas, commit groups, cached columns, join keys and cached plans change no answer.

    shortcuts.py CNOSDB_BINARY [CLASS]…

CNOSDB_SHORTCUT_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparisons.
"""

import concurrent.futures
import os
import pathlib
import random
import re
import sys
import unittest

import psycopg
import requests
import servers
from hypertables import SEED, Beside, outcome
from node import started
from pods import PodTest, main, start

ROUNDS = int(os.environ.get("CNOSDB_SHORTCUT_ROUNDS", "3"))
# Enough for several segments, in memory and in a file.
ITEMS = 20_000

CONSTANTS = {
    "i": ["0", "1", "-7", "40000", "2147483647", "-2147483648", "5000000000"],
    "f": ["0.1", "2.5", "-3.5", "0.0", "1e3", "12.345678901234567890"],
    "s": ["'a'", "''", "'12'", "'it''s'", "NULL"],
    "t": ["'2026-03-29 02:30'", "'2026-01-01 10:00:00.1234567+02'", "'x'"],
}
# `%s` is a parameter.
VALUES = [
    "{i}", "{f}", "{s}", "{i} + {i}", "{f} * {i} + {f}", "'d' || {i}", "({i})::text", "{t}::timestamptz", "to_timestamp({i})",
    "{t}::timestamptz + {i} * interval '1 ms'", "round({f})", "({f})::int", "%s", "%s + 1", "%s::int", "round(%s)", "-%s", "coalesce(%s, {i})",
    "upper({s})", "1 / {i}", "%s * 1000000", "%s IN (1, 2)", "current_user", "CASE WHEN %s > 2 THEN {f} END", "random() * {i} * 0",
]  # fmt: skip
OVER_ROWS = [
    "r.n + {i}", "{i} - r.n", "r.b - {i}", "r.x * {f}", "r.x + {i}", "(r.x + {f})::int", "r.n * {i}", "r.n + {f}", "r.n + %s", "r.x / %s",
    "r.s || {s}", "greatest(r.n, %s)", "r.time::text", "date_trunc('day', r.time)::text", "(r.n + {i}) * 1000000", "nullif(r.b, {i})",
]  # fmt: skip
PARAMETERS = [0, 3, 70_000, 2.5, -0.5, 0.1, float("nan"), "7", None]

SHOP = [
    "CREATE TABLE makers (id int PRIMARY KEY, name text, region int)",
    "CREATE TABLE items (id bigint PRIMARY KEY, maker int, made timestamptz, n int)",
    "CREATE INDEX ON items (maker)",
    "INSERT INTO makers SELECT g, 'm' || g, nullif(g % 9, 0) FROM generate_series(1, 300) g",
    f"INSERT INTO items SELECT g, nullif(g / 60, 7), to_timestamp(g), g % 50 FROM generate_series(1, {ITEMS}) g",
    f"INSERT INTO sales SELECT to_timestamp(g * 60), g % 40, g * 2, g % 13 FROM generate_series(1, {ITEMS // 2}) g",
    "CREATE VIEW named AS SELECT i.id AS item, m.name, m.region, i.n FROM items i JOIN makers m ON m.id = i.maker",
]
SALES = "CREATE TABLE sales (ts timestamptz NOT NULL, maker int NOT NULL, item int, n int)"
HYPERTABLE = " WITH (tsdb.hypertable, tsdb.segmentby = 'maker')"
# Each of them keeps its plan.
QUERIES = [
    "SELECT count(*), sum(n) FROM items WHERE made >= '1970-01-01 0{r}:00Z' AND n < {m}",
    "SELECT count(*) FROM items",
    "SELECT count(*), count(i.id), sum(o.n) FROM sales s LEFT JOIN (items i JOIN items o ON o.id = i.id AND o.n > 9) ON i.id = s.item WHERE s.maker = {m}",
    "SELECT count(*), count(s.n) FROM items i LEFT JOIN (SELECT * FROM sales WHERE maker = {m}) s ON s.item = i.id",
    "SELECT count(*), sum(item) FROM sales WHERE n IN ({m}, {r}, {r})",
    "SELECT count(*), sum(n) FROM named WHERE region = {r}",
    "SELECT * FROM named WHERE item = {i}",
    "SELECT m.name, s.ts, s.n FROM makers m JOIN sales s ON s.maker = m.id WHERE m.name = 'm{m}' ORDER BY s.ts DESC, s.n LIMIT 3",
    "SELECT m.id, count(s.n) FROM makers m LEFT JOIN sales s ON s.maker = m.id WHERE m.region = {r} GROUP BY 1 ORDER BY 1",
    "SELECT count(*), sum(s.n) FROM sales s JOIN items i ON i.id = s.item JOIN makers m ON m.id = i.maker WHERE m.id = {m} AND s.n > {r}",
    "SELECT count(*) FROM items i WHERE maker = {m} AND NOT EXISTS (SELECT FROM sales s WHERE s.item = i.id AND s.n > {r})",
    "SELECT count(*) FROM makers WHERE id < {m} AND id NOT IN (SELECT maker FROM items WHERE id < {i})",
    "SELECT count(*), count(i.id) FROM (makers m LEFT JOIN items i ON i.maker = m.id) JOIN makers o ON o.id = i.n WHERE o.region = {r}",
    "SELECT count(*), sum(b.n) FROM items a JOIN items b ON b.id = a.maker WHERE a.id > {i}",
    "SELECT EXISTS (SELECT FROM sales s JOIN items i ON i.id = s.item WHERE i.id = {i})",
    "SELECT count(*) FROM makers WHERE EXISTS (SELECT FROM items WHERE id = {i} AND n < 25)",
    "SELECT ts, r FROM (SELECT ts, rank() OVER (PARTITION BY maker ORDER BY ts) r FROM sales WHERE maker = {m}) x WHERE r <= {r} ORDER BY 1, 2",
    "SELECT n FROM items WHERE id = {i} UNION ALL SELECT n FROM sales WHERE item = {i} ORDER BY 1",
    "SELECT count(*), sum(n) FROM sales WHERE maker = (SELECT max(id) FROM makers WHERE id <= 50 AND id <> {m} AND region <> {r}) - 20",
    "SELECT count(*) FROM items WHERE maker = (SELECT min(id) FROM makers WHERE id > {m}) AND id > (SELECT count(*) FROM makers WHERE region = {r})",
    "SELECT sum(n) FROM sales WHERE ts > (SELECT max(ts) FROM sales) - interval '1 hour' AND n > {r}",
    "SELECT count(*), count(item), min(n), max(ts) FROM sales",
]
WITHOUT_SLOTS = ["SELECT count(*) FROM makers m JOIN items i ON i.maker = m.id WHERE m.id IN (1, 2, 3, {r}) AND i.maker IN ({r}, 2, 1, 9)"]
CHANGES = [
    "UPDATE items SET n = n + {r}, made = to_timestamp({i}) WHERE id = {i}",
    "UPDATE items SET maker = {m} WHERE id = {i} AND n = {m}",
    "UPDATE items SET n = n - {r} WHERE maker = {m}",
    "UPDATE items SET id = {i} WHERE id = {i}",
    "UPDATE makers SET region = {r}, name = 'm{m}' WHERE id = {m}",
    "DELETE FROM items WHERE id = {i} RETURNING n",
    "DELETE FROM items WHERE maker = {m} AND n < {m}",
    "INSERT INTO items VALUES ({i}, {m}, to_timestamp({i}), {r} + 1) ON CONFLICT (id) DO UPDATE SET n = items.n + excluded.n",
    "INSERT INTO sales VALUES (to_timestamp({i} * 100), {m}, {i}, {r})",
]


def filled(rng, template, choices):
    return re.sub(r"\{(\w)\}", lambda hole: str(rng.choice(choices[hole[1]])), template)


def of_shop(rng, template):
    return filled(rng, template, {"i": range(ITEMS + 2_000), "m": range(50), "r": range(8)})


def counted(node, metric):
    return float(re.search(rf"^cnosdb_{metric} (\S+)", requests.get(f"{node.http}/metrics").text, re.MULTILINE)[1])


def plans(node, what):
    return counted(node, rf'cache_{what}\w*{{.*"plans".*}}')


def compare_under_changes(test, connections, judge):
    """Asks all queries between random changes, within transactions and outside of them."""
    rng = random.Random(SEED)

    def both(db, *statements):
        for statement in statements:
            test.assertEqual(outcome(db, statement, with_types=False), outcome(judge, statement, with_types=False), statement)

    for number in range(ROUNDS):
        writer = rng.choice(connections)
        both(writer, *(of_shop(rng, change) for change in CHANGES))
        for query in QUERIES + WITHOUT_SLOTS:
            both(rng.choice(connections), of_shop(rng, query), of_shop(rng, query))
        both(writer, "BEGIN", *(of_shop(rng, one) for one in rng.sample(CHANGES, 3) + rng.sample(QUERIES, 5)), rng.choice(["COMMIT", "ROLLBACK"]))
        if number % 3 == 1:
            writer.execute("COMPACT DATABASE public")


class Formulas(Beside):
    def test_a_formula_gives_what_a_query_gives(self):
        """A subquery among its values makes a statement use the planner."""
        rng, db = random.Random(SEED), self.ours
        columns = "time timestamptz NOT NULL, k text NOT NULL, n int, b bigint, x float8, s text, d numeric(20, 4), z int"
        kinds = {
            "plain": f"({columns}, UNIQUE (k), UNIQUE (time, k))",
            "hyper": f"({columns}, PRIMARY KEY (time, k)) WITH (tsdb.hypertable)",
            "series": "(n bigint, b bigint, x double, s string, d double, z bigint, TAGS(k))",
        }
        for table, definition in kinds.items():
            db.execute(f"CREATE TABLE {table} {definition}")
        for number in range(50 * ROUNDS):
            db.execute(f"SET TIME ZONE '{rng.choice(['UTC', 'Asia/Tokyo'])}'")
            table, column, is_new = rng.choice(list(kinds)), rng.choice("nbxssd"), rng.random() < 0.5
            value, by_update = filled(rng, rng.choice(VALUES if is_new else OVER_ROWS), CONSTANTS), table == "plain" and rng.random() < 0.5
            params, results = [rng.choice(PARAMETERS) for _ in range(value.count("%s"))], []
            for key, zero in (f"'f{number}'", "0 + 0"), (f"'q{number}'", "(SELECT 0)"):
                statement = f"INSERT INTO {table} (time, k, z, {column}) VALUES ('2026-01-01 20:00Z', {key}, {zero}, {value})"
                if not is_new:
                    first = f"INSERT INTO {table} AS r (time, k, n, b, x, s) VALUES ('2026-01-01 20:00Z', {key}, 5, 6, 2, 's')"
                    db.execute(first)
                    change = f"SET z = {zero}, {column} = {value}"
                    statement = f"UPDATE {table} r {change} WHERE k = {key}" if by_update else f"{first} ON CONFLICT (time, k) DO UPDATE {change} WHERE r.n > 4"
                results.append((outcome(db, statement, params), db.execute(f"SELECT {column}::text FROM {table} WHERE k = {key}").fetchall()))
            with self.subTest(statement=statement, params=params):
                self.assertEqual(*results)

    def test_counters_store_the_same_in_a_commit_group_and_alone(self):
        rng, plain = random.Random(SEED), self.enterContext(self.node.connect(options="-c cnosdb.optimizer=off -c lock_timeout=60s"))
        sessions = {"counted": self.ours, "written": plain}
        columns = "time timestamptz, k text, n int, b bigint, x float8, y float8 NOT NULL DEFAULT 2, PRIMARY KEY (time, k)"
        terms = ["r.@ + excluded.@", "r.@ - 3", "r.@ + %s", "greatest(r.@, excluded.@)", "least(excluded.@, 4)", "coalesce(r.@, 0) + 1", "r.x", "7"]
        values = {"k": ["'a'", "'b'", "'c'", "'d'"], "n": [1, -9, "NULL", 2**31 - 2], "b": [5, -2, "NULL", 2**63 - 2]}
        values["x"] = [0.1, -7, 0, "NULL"] * 3 + ["'NaN'", "'-0'", "1e308"]
        for storage in "USING series", "WITH (tsdb.hypertable)":
            for table, db in sessions.items():
                db.execute(f"DROP TABLE IF EXISTS {table}; CREATE TABLE {table} ({columns}) {storage}")
            for number in range(15 * ROUNDS):
                day, results = f"'2026-01-01 00:{number // 15 % 60}:00Z'", []
                rows = ", ".join(filled(rng, f"({day}, {{k}}, {{n}}, {{b}}, {{x}})", values) for _ in range(rng.randint(1, 2)))
                change = ", ".join(f"@ = {rng.choice(terms)}".replace("@", column) for column in rng.sample("nbxy", 2))
                rest = f"AS r (time, k, n, b, x) VALUES {rows} ON CONFLICT (time, k) DO UPDATE SET {change}"
                params = [rng.choice(PARAMETERS) for _ in range(change.count("%s"))]
                for table, db in sessions.items():
                    stored = f"SELECT k, n, b, x, y FROM {table} WHERE time = {day}"
                    results.append((outcome(db, f"INSERT INTO {table} {rest}", params), sorted(map(repr, self.ours.execute(stored)))))
                self.assertEqual(*results, (storage, rest, params))

    def test_single_writes_run_no_query_and_read_the_clock_anew(self):
        db = self.ours
        db.execute("CREATE TABLE s (v double, TAGS(k)); CREATE TABLE o (id int PRIMARY KEY, v float8, at timestamptz)")
        self.create("h", "ts timestamptz, k int, v float8, PRIMARY KEY (ts, k)")
        before = plans(self.node, "hits") + plans(self.node, "misses")
        for n in range(3):
            db.execute(f"INSERT INTO s (time, k, v) VALUES (now() - interval '1 s', 'k' || {n}, random() * 9) ON CONFLICT DO NOTHING")
            db.execute(f"INSERT INTO h VALUES (now(), 1, {n} * 0.5)")
            db.execute("INSERT INTO h VALUES ('2026-01-01', 1, %s) ON CONFLICT (ts, k) DO UPDATE SET v = h.v + excluded.v", [n])
            db.execute("INSERT INTO o VALUES (1, sqrt(%s)) ON CONFLICT (id) DO UPDATE SET v = coalesce(o.v, 0) + 1", [n])
            db.execute(f"UPDATE o SET v = v + {n}, at = now() + interval '1 day' WHERE id = 1")
        self.assertEqual(plans(self.node, "hits") + plans(self.node, "misses"), before)
        self.assertEqual(db.execute("SELECT count(DISTINCT time), count(DISTINCT v), (SELECT v FROM o) FROM s").fetchone(), (3, 3, 5))

    def test_formulas_keep_to_their_share_of_the_memory(self):
        with started(sys.argv[1], f"[memory]\nbytes = {128 << 20}") as server, server.connect() as db:
            db.execute(f"CREATE TABLE wide (id int PRIMARY KEY, {', '.join(f'c{n} int DEFAULT 1' for n in range(200))})")
            db.execute("INSERT INTO wide (id) VALUES (1)")
            taken = []
            for n in range(1, 30):
                db.execute(f"UPDATE wide SET c0 = c0 + c{n} WHERE id = 1")
                taken.append(counted(server, 'memory_bytes{consumer="formulas"}'))
            self.assertTrue((128 << 20) / 400 < max(taken) <= (128 << 20) / 200, taken)
            self.assertEqual(db.execute("SELECT c0 FROM wide").fetchall(), [(30,)])

    def test_a_whole_row_has_no_hidden_columns_and_a_computed_now_moves_on(self):
        change = "SET j = to_jsonb(whole), s = (SELECT 'x') RETURNING j"
        self.both("CREATE TABLE whole (id int PRIMARY KEY, j jsonb, s text)", "INSERT INTO whole VALUES (1)")
        self.both(f"UPDATE whole {change}", f"INSERT INTO whole VALUES (1) ON CONFLICT (id) DO UPDATE {change}")
        self.assertNotEqual(*(outcome(self.ours, "UPDATE whole SET s = ('no' || 'w')::timestamptz::text RETURNING s") for _ in range(2)))

    def test_a_row_is_found_by_its_key_as_in_postgresql(self):
        uuid = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"
        self.both("CREATE TABLE keyed (a smallint, b varchar(2), u uuid UNIQUE, n int, PRIMARY KEY (a, b))", f"INSERT INTO keyed VALUES (1, 'ab', '{uuid}', 0)")
        for key in "a = 1 AND b = 'ab'", "a = 1 AND b = 'ab '", "a = 1.4 AND b = 'ab'", "a = 65537 AND b = 'ab'", f"u = '{uuid}'", "u = 'x'", "u = NULL":
            for more in "", " AND n = 1", " AND a = 2", " AND lost = 1":
                self.both(f"UPDATE keyed SET n = n + 1 WHERE {key}{more} RETURNING n")
        self.both("UPDATE keyed SET n = lost + 1 WHERE a = 9 AND b = ''", "UPDATE keyed SET n = n / (n - n) WHERE a = 1 AND b = 'ab'")


class Reads(Beside):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        with cls.node.connect() as ours, psycopg.connect(cls.judge_url, autocommit=True) as judge:
            create_shop(ours, judge)

    def explained(self, query):
        return "\n".join(line for (line,) in self.ours.execute(f"EXPLAIN ANALYZE {query}"))

    def test_the_keys_of_series_narrow_the_scan_of_a_large_table(self):
        query = "SELECT count(*) FROM items i JOIN sales s ON s.item = i.id WHERE s.ts < '1970-01-01 {}Z'"
        few, many = query.format("00:10"), query.format("03:00")
        self.both(few, many)
        self.assertRegex(self.explained(few), r"table=items, .*output_rows=9, index_entries=9,")
        self.assertRegex(self.explained(many), r"table=items, .*output_rows=179, index_entries=0,.*segments_skipped=[1-9]")

    def test_a_plan_without_slots_serves_only_its_own_constants(self):
        queries = [WITHOUT_SLOTS[0].format(r=number) for number in (4, 7)]
        self.both(*queries * 6)
        self.assertIn("Plan Cached: true", self.explained(queries[0]))

    def test_joins_views_windows_and_changes_keep_their_plans(self):
        def reuses_a_plan(statement):
            before = plans(self.node, "hits")
            self.both(statement, with_types=False)
            return plans(self.node, "hits") > before

        # A change of the catalog in the background ends the plan of a view.
        for template in [*QUERIES, CHANGES[2], CHANGES[6]]:
            statement = of_shop(random.Random(SEED), template)
            self.assertTrue(any(reuses_a_plan(statement) for _ in range(6)), statement)

    def test_a_cached_plan_takes_the_sums_of_bigints_from_statistics(self):
        with started(sys.argv[1]) as server, server.connect() as db:
            db.execute("CREATE TABLE m (n BIGINT, TAGS(k))")
            db.execute("INSERT INTO m (time, k, n) SELECT to_timestamp(g), 'k' || g % 2, g FROM generate_series(1, 140000) g")
            db.execute("COMPACT DATABASE public")
            decoded = r'memory_bytes{consumer="decoded_cache"}'
            before = counted(server, decoded)
            for _ in range(4):
                self.assertEqual(db.execute("SELECT sum(n), avg(n) FROM m").fetchall(), [(9_800_070_000, 70_000.5)])
                self.assertEqual(db.execute("SELECT sum(n) FROM m GROUP BY k ORDER BY k").fetchall(), [(4_900_070_000,), (4_900_000_000,)])
            self.assertGreater(plans(server, "hits"), 0)
            self.assertEqual(counted(server, decoded), before)

    def test_a_cached_plan_runs_its_subquery_each_time(self):
        query = "SELECT count(*), sum(n) FROM sales WHERE maker = (SELECT maker FROM chosen WHERE n = {})"
        self.both("CREATE TABLE chosen (n int, maker int)", "INSERT INTO chosen VALUES (1, 5), (2, 6), (3, NULL), (4, 1), (4, 2)")
        self.both(*map(query.format, (1, 1, 2, 3, 4, 5)), "UPDATE chosen SET maker = 9 WHERE n = 1", query.format(1))
        self.assertIn("Plan Cached: true", self.explained(query.format(1)))

    def test_an_outdated_plan_is_replaced_by_the_next_run(self):
        query = "SELECT sum(n) FROM altered WHERE n > 1"
        self.both("CREATE TABLE altered (n int)", "INSERT INTO altered VALUES (2)", query, query, "ALTER TABLE altered ALTER n TYPE float8", query)
        before = plans(self.node, "hits")
        self.both(query)
        self.assertEqual(plans(self.node, "hits"), before + 1)

    def test_a_cached_plan_of_totals_follows_the_rows(self):
        query = "SELECT count(*), count(n), min(n), max(ts) FROM totals"
        self.create("totals", "ts timestamptz, n bigint")
        self.both("INSERT INTO totals SELECT to_timestamp(g) FROM generate_series(1, 9000) g")
        for change in "UPDATE totals SET n = 4 WHERE ts < to_timestamp(3)", "INSERT INTO totals VALUES (to_timestamp(1e6), 2)", "DELETE FROM totals":
            self.ours.execute("COMPACT DATABASE public")
            self.both(*[query] * 3)
            self.assertIn("Plan Cached: true", self.explained(query))
            self.both(change, query)

    def test_functions_in_from_run_for_many_rows_at_once(self):
        values = "g, nullif(g % 5, 3), CASE WHEN g % 7 > 0 THEN (ARRAY[g, NULL, 2])[1:g % 4] END, jsonb_build_object('k', jsonb_build_array(g, 'x'))"
        self.both("CREATE TABLE nested (id int PRIMARY KEY, n int, a int[], j jsonb)", f"INSERT INTO nested SELECT {values} FROM generate_series(1, 40) g")
        calls = "generate_series(1, n)", "unnest(a)", "unnest(a, ARRAY[n])", "jsonb_array_elements(j -> 'k')", "jsonb_each_text(j)", "generate_subscripts(a, 1)"
        for call in calls:
            for join in f", {call} f", f"LEFT JOIN {call} WITH ORDINALITY f ON ordinality < n":
                query = f"SELECT id, a, f.* FROM nested {join}"
                self.assertCountEqual(self.ours.execute(query), self.judge.execute(query), query)
                self.assertIn("inner_runs=0", self.explained(query))
        self.both("SELECT count(*) FROM nested, generate_series(1, 4 / n)", "SELECT sum(x) FROM nested, generate_series(1, 4 / n) x WHERE n <> 0", with_types=False)

    def test_long_series_after_short_ones_are_not_made_all_at_once(self):
        def peak_kib():
            return int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1])

        process = pathlib.Path(f"/proc/{self.node.process.pid}")
        for first, step in ("1", "1"), *((f"{kind} '2020-01-01'", "interval '1 s'") for kind in ("timestamp", "timestamptz")):
            series = f"generate_series({first}, {first} + i / 256 * 150000 * {step}, {step})"
            (process / "clear_refs").write_text("5")
            before = peak_kib()
            self.both(f"SELECT count(*) FROM (SELECT u FROM generate_series(1, 511) i, {series} u LIMIT 300) q")
            self.assertLess(peak_kib() - before, 150_000, series)

    def test_an_array_is_not_copied_for_each_of_its_elements(self):
        self.both("CREATE TABLE long AS SELECT array_agg(g) AS a, jsonb_agg(g) AS j FROM generate_series(1, 16000) g")
        for call in "unnest(a)", "jsonb_array_elements_text(j)":
            query = f"SELECT j ->> 1, max(x::int), count(j -> 2) FROM long, {call} x WHERE x::int > 3 GROUP BY 1"
            self.both(query)
            self.assertRegex(self.explained(query), "ApplyExec.*output_batches=2,")
        self.ours.execute("CREATE TABLE loose (a int[], j text); INSERT INTO loose VALUES ('{1}', '[7]'), ('{}', 'no document')")
        self.assertEqual(self.ours.execute("SELECT j ->> 0 FROM loose, unnest(a)").fetchall(), [("7",)])

    def test_constants_that_are_applied_after_an_aggregate_change_no_digit_and_no_error(self):
        rng, limits = random.Random(SEED), {"s": 2**15, "i": 2**31, "b": 2**63}
        plain = self.enterContext(self.node.connect(options="-c cnosdb.optimizer=off"))
        self.both("CREATE TABLE terms (k int, s smallint, i int, b bigint, d numeric(15, 3))")
        for k in range(12):
            integers = [rng.choice(["NULL", limit - 3, 2 - limit, 7, -9] if k % 4 > 1 else ["NULL", k, -5]) for limit in limits.values()]
            self.both(f"INSERT INTO terms VALUES ({k % 4}, {', '.join(map(str, integers))}, {rng.uniform(-1, 1) * 10**k:.3f})")
        for _ in range(10 * ROUNDS):
            x = rng.choice("sib")
            terms = [rng.choice(["{} + {}", "{} - {}", "{1} - {0}", "{} * {}"]).format(x, f"({c})::smallint") for c in rng.sample(range(-3, 4), 4)]
            sums = f"SELECT count(*), sum({'), sum('.join(terms)}) FROM terms WHERE k = {rng.randrange(5)}"
            quotient = f"{rng.choice('ddi')} / {rng.choice(['0.23', '-7.0', '1e9', '0.0'])}"
            extremes = f"SELECT k, min({quotient})::text, max({quotient})::text, max(d) FROM terms GROUP BY {rng.choice(['k', 'ROLLUP (k)'])} ORDER BY 1"
            for query in sums, extremes:
                self.assertEqual([outcome(db, query) for db in (self.ours, plain)], [outcome(self.judge, query)] * 2, query)
        self.assertIn("linear_sum", self.explained("SELECT sum(s + 1), sum(s + 2), sum(3 - s), sum(s * 4) FROM terms"))
        self.assertIn("aggr=[min(terms.d)", self.explained("SELECT max(d / -0.5) FROM terms"))

    def test_a_scan_decodes_only_what_was_written_and_skips_by_extremes(self):
        self.ours.execute(f"CREATE TABLE log (id int PRIMARY KEY, n int); INSERT INTO log SELECT g, g FROM generate_series(1, {ITEMS}) g")
        self.ours.execute("COMPACT DATABASE public")
        self.assertRegex(self.explained("SELECT sum(n) FROM log"), r"segments_cached=0(.|\n)*Planning Time: .* ms\n +Plan Cached: false")
        self.assertRegex(self.explained("SELECT sum(n) FROM log WHERE n < 9"), "segments_cached=1, segments_decoded=0, segments_skipped=[1-9]")
        self.ours.execute(f"UPDATE log SET n = 8 WHERE id = {ITEMS}")
        self.assertIn("segments_decoded=1", self.explained("SELECT sum(n) FROM log"))
        self.assertEqual(self.ours.execute("SELECT count(*) FROM log WHERE n < 9").fetchone(), (9,))

    def test_a_default_that_was_rolled_back_is_forgotten(self):
        for default in "int DEFAULT 1", "int DEFAULT 2", "text DEFAULT 'x'":
            self.both("BEGIN", f"ALTER TABLE makers ADD extra {default}", *["SELECT max(extra) FROM makers"] * 3, "ROLLBACK")

    def test_the_plan_of_a_view_ends_with_its_definition_and_its_grant(self):
        self.both("CREATE VIEW below AS SELECT id FROM makers", "CREATE VIEW above AS SELECT id FROM below")
        query = "SELECT count(*) FROM above WHERE id < 9"
        self.both(*[query] * 3, "CREATE OR REPLACE VIEW below AS SELECT id + 1 AS id FROM makers", *[query] * 3)
        self.both("CREATE TEMPORARY TABLE above (id int)", query, "DROP TABLE above")
        self.ours.execute("CREATE ROLE readers; CREATE USER reader; GRANT readers TO reader; GRANT SELECT ON above TO readers")
        with self.node.connect(user="reader") as reader:
            self.assertEqual([reader.execute(query).fetchone() for _ in range(3)], [(7,)] * 3)
            self.ours.execute("REVOKE SELECT ON above FROM readers")
            self.assertEqual(outcome(reader, query), "42501")


class ListedKeys(unittest.TestCase):
    def test_a_scan_gives_only_the_rows_of_listed_integers_from_a_plain_or_a_packed_cache(self):
        for cache_bytes in 64 << 20, 4 << 20:
            with started(sys.argv[1], f"[storage]\ndecoded_cache_bytes = {cache_bytes}") as server, server.connect() as db:
                db.execute("CREATE TABLE e (ts timestamptz, id int, n int) WITH (tsdb.hypertable)")
                db.execute("INSERT INTO e SELECT to_timestamp(g), nullif(g / 4 - 5000, 0), g FROM generate_series(0, 49999) g")
                db.execute("CREATE INDEX ON e (id)")
                chance = random.Random(SEED)
                for count in 2, 5, 60, 60:
                    ids = {0, -5000, *chance.sample(range(-5100, 7600), count)}
                    query = f"SELECT n FROM e WHERE id IN {tuple(ids)}"
                    expected = [(g,) for g in range(50_000) if g // 4 - 5000 in ids and g // 4 != 5000]
                    self.assertEqual(sorted(db.execute(query)), expected)
                    scanned = re.search(r"TskvScanExec.*?output_rows=(\d+),", str(db.execute(f"EXPLAIN ANALYZE {query}").fetchall()))
                    self.assertLessEqual(int(scanned[1]), 4 * len(ids))


def create_shop(ours, judge):
    for db, kind in (ours, HYPERTABLE), (judge, ""):
        for statement in SALES + kind, *SHOP:
            db.execute(statement)


class ThreeNodes(PodTest):
    def setUp(self):
        self.nodes = self.pods(3)
        start(*self.nodes)

    def test_each_node_sees_what_the_others_change(self):
        connections = [node.connect() for node in self.nodes]
        with servers.postgres() as url, psycopg.connect(url, autocommit=True) as judge:
            create_shop(connections[0], judge)
            compare_under_changes(self, connections, judge)

    def test_concurrent_writers_of_one_key_each_get_their_own_outcome(self):
        db, clients, rounds = self.nodes[0].connect(), 9, 2 * ROUNDS
        db.execute("CREATE TABLE o (id int PRIMARY KEY, n int); INSERT INTO o VALUES (1, 0); CREATE TABLE s (n bigint, first bigint, TAGS(k, other))")
        db.execute("CREATE TABLE h (ts timestamptz, k int REFERENCES o, n int CHECK (n > 0), PRIMARY KEY (ts, k)) WITH (tsdb.hypertable)")
        counters = [
            "INSERT INTO s (time, k, n, first) VALUES (to_timestamp(0), 'a', 1, 1) ON CONFLICT (time, k, other) DO UPDATE SET n = s.n + s.first RETURNING n",
            "INSERT INTO h VALUES (to_timestamp(0), 1, 1) ON CONFLICT (ts, k) DO UPDATE SET n = h.n + 1 RETURNING n",
            "UPDATE o SET n = n + 1 WHERE id = 1 RETURNING n",
        ]

        def write(client):
            own, seen = self.nodes[client % 3].connect(), []
            for number in range(1, rounds + 1):
                seen += [(counter, own.execute(counter).fetchone()[0]) for counter in counters]
                seen.append((outcome(own, f"INSERT INTO h VALUES (to_timestamp({number}), 1, 1)"), number))
                self.assertEqual(outcome(own, counters[1].replace("h.n + 1", "h.n * 0")), "23514")
                self.assertEqual(outcome(own, "INSERT INTO h VALUES (to_timestamp(0), 2, 1)"), "23503")
            return seen

        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            seen = [one for some in pool.map(write, range(clients)) for one in some]
        expected = [(counter, n + 1) for counter in counters for n in range(clients * rounds)]
        expected += [(result, n + 1) for result in ["INSERT 0 1"] + ["23505"] * (clients - 1) for n in range(rounds)]
        self.assertCountEqual(seen, expected)


if __name__ == "__main__":
    main()
