"""Numerics have PostgreSQL's digits, and enums their own OIDs.

    numerics.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import random
import sys
import unittest
from decimal import Decimal

import psycopg
import servers
from pods import PodTest, eventually, main, start


def answer(db, statement, parameters=None, binary=False):
    """Returns the types and the texts of the rows, or the SQLSTATE."""
    try:
        cursor = db.execute(statement, parameters, binary=binary)
    except psycopg.Error as error:
        return error.sqlstate
    if not cursor.description:
        return None
    rows = [repr(row) for row in cursor]
    is_ordered = "ORDER BY" in statement.rsplit(")", 1)[-1]
    return [column.type_code for column in cursor.description], rows if is_ordered else sorted(rows)


class BesidePostgres(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(servers.cnosdb(sys.argv[1]))
        urls = cls.url, cls.enterClassContext(servers.postgres())
        cls.db, cls.judge = (cls.enterClassContext(psycopg.connect(url, autocommit=True)) for url in urls)
        for db in cls.db, cls.judge:
            db.execute("SET TIME ZONE 'UTC'")

    def compare(self, statement, *more):
        with self.subTest(statement[:200]):
            self.assertEqual(answer(self.db, statement, *more), answer(self.judge, statement, *more))

    def test_numerics_keep_their_scales_in_every_clause(self):
        for statement in pathlib.Path(__file__).with_suffix(".sql").read_text().splitlines()[1:]:
            self.compare(statement)

    def test_random_operands_give_the_same_digits(self):
        chance = random.Random(46)

        def number():
            digits = chance.choice([1, 2, 5, 12, 45])
            return f"{chance.choice('+-')}{chance.randint(1, 10**digits)}e{chance.randint(-digits - 6, 4)}"

        edges = ["NaN", "inf", "-inf", "1", "-0.50", "10000"]
        pairs = [(a, b) for a in [*edges, "0.0"] for b in edges] + [(number(), number()) for _ in range(200)]
        self.compare("CREATE TABLE pairs (id serial PRIMARY KEY, a numeric, b numeric)")
        self.compare("INSERT INTO pairs (a, b) VALUES " + ", ".join(map(repr, pairs)))
        for items in (
            "a + b, a - b, a * b, a / b, a % b, div(a, b), a < b, gcd(a, b), lcm(a, b), round(a, 3), trunc(a, -2)",
            "sqrt(abs(a)), ln(abs(b)), log(abs(b)), log(abs(b) + 1, abs(a) + 0.5)",
            "exp(a % 50 + 0.3), (b % 7 + 8) ^ (a % 9), (a % 100) ^ 3, (b % 7 + 8) ^ -2",
        ):
            self.compare(f"SELECT a, b, {items} FROM pairs")

    def test_aggregates_of_integers_over_a_constant_give_the_same_digits(self):
        chance = random.Random(126)
        bits = [3, 12, 20, 40, 63]
        rows = [(k, chance.choice(["NULL", *[chance.randint(-(2**most), 2**most - 1) >> chance.randrange(most)] * 9])) for k, most in enumerate(bits) for _ in range(120)]
        edges = [[0], ["NULL"], [-(2**63)] * 3 + [2**63 - 1], [2**63 - 1] * 40 + [0], [10, 11, -11], [109_999, 110_000], [110_000, 39_999, 40_000], [7, -7]]
        rows += [(k, n) for k, group in enumerate(edges, len(bits)) for n in group]
        self.compare("CREATE TABLE counted (at timestamptz NOT NULL, k int, id int, n bigint, small int)")
        self.db.execute("SELECT create_hypertable('counted', 'at'); ALTER TABLE counted SET (tsdb.segmentby = 'k')")
        self.compare("INSERT INTO counted VALUES " + ", ".join(f"(to_timestamp({at}), {k}, {at}, {n}, {n} % 100000)" for at, (k, n) in enumerate(rows)))
        for by in "10.0", "3.0", "60.0", "-0.25", "-7.0", "0.001", "1024.00", "9999.0", "86400000.0", "1e-30", "1e25", "0.0", "'NaN'::numeric":
            totals = f"sum(n / {by}), avg(n / {by}), min(n / {by}), max(n / {by}), sum(small / {by}), max(small / {by})"
            for query in (
                f"SELECT {totals} FROM counted",
                f"SELECT {totals} FROM counted WHERE id < 0",
                f"SELECT k, {totals} FROM counted GROUP BY k",
                f"SELECT id % 7, {totals} FROM counted WHERE k < 4 GROUP BY 1",
                f"SELECT k, sum(n / {by}) FILTER (WHERE small > 9), avg(n / {by}) FILTER (WHERE id % 3 = 0) FROM counted GROUP BY ROLLUP (k)",
                f"SELECT k, sum(DISTINCT small / {by}), stddev(small / {by}), sum(CASE WHEN id % 2 = 0 THEN n / {by} END) FROM counted GROUP BY k",
                f"SELECT id, sum(n / {by}) OVER (ORDER BY id ROWS 2 PRECEDING) FROM counted WHERE k > 3",
            ):
                self.compare(query)
        for call in "sum(n / 10.0)", "avg(small / 3.0) FILTER (WHERE id > 9)":
            self.assertIn("_of_quotients", str(answer(self.db, f"EXPLAIN SELECT {call} FROM counted")))

    def test_random_stored_texts_of_a_hypertable_give_the_same_aggregates(self):
        chance = random.Random(76)

        def number(digits_max):
            digits = chance.randint(1, digits_max)
            return "NULL" if chance.random() < 0.1 else f"{chance.choice('+-')}{chance.randrange(10**digits)}e-{chance.randint(0, digits)}"

        rows = [(k, number(digits_max)) for k, digits_max in enumerate([2, 7, 9, 15]) for _ in range(150)]
        rows += [(4, "'NaN'"), (4, 1), (5, "'-inf'"), (5, 2), (6, "NULL"), (7, "1e-16"), (7, "9" * 18), (8, "1e-40"), (8, "1e37")]
        self.compare("CREATE TABLE metered (at timestamptz NOT NULL, k int, n int, v numeric)")
        self.db.execute("SELECT create_hypertable('metered', 'at'); ALTER TABLE metered SET (tsdb.segmentby = 'k')")
        self.compare("INSERT INTO metered VALUES " + ", ".join(f"(to_timestamp({n * 600}), {k}, {n}, {v})" for n, (k, v) in enumerate(rows)))
        # The sum of this series exceeds 128 bits.
        self.compare(f"INSERT INTO metered SELECT to_timestamp(400000), 7, 0, {'9' * 18} FROM generate_series(1, 11000)")
        for query, takes_texts in (
            ("SELECT k, sum(v), avg(v), count(v), stddev(v) FROM metered WHERE k {} GROUP BY k", True),
            ("SELECT n % 7, avg(v) FILTER (WHERE n > 9), max(n) FROM metered WHERE n % 3 > 0 AND k {} GROUP BY 1", True),
            ("SELECT sum(v), var_pop(v) FROM metered WHERE k {}", True),
            ("SELECT k, sum(v), min(v), max(v) FROM metered WHERE k {} GROUP BY k", False),
            ("SELECT sum(v) FROM metered WHERE v > 1 AND k {}", False),
            ("SELECT sum(v) FILTER (WHERE v < 1) FROM metered WHERE k {}", False),
            ("SELECT sum(v * 2), count(DISTINCT v) FROM metered WHERE k {}", False),
        ):
            for series in "IN (0, 1, 2, 3)", "IN (4, 5, 6, 7)", "IN (1, 2, 7, 8)":
                self.compare(query.format(series))
            self.assertEqual("numeric_texts" in str(answer(self.db, "EXPLAIN " + query.format("> 0"))), takes_texts, query)

    def test_window_states_of_stored_texts_keep_digits_and_scales(self):
        def explained(query):
            return str(answer(self.db, f"EXPLAIN ANALYZE {query}"))

        self.compare("CREATE TABLE billed (at timestamptz NOT NULL, k int NOT NULL, n int, v numeric, PRIMARY KEY (k, at))")
        self.db.execute("SELECT create_hypertable('billed', 'at')")
        # By series: mixed scales, sums beyond 128 bits, long values, values that are no numbers, and none at all.
        values = f"""CASE g % 5 WHEN 0 THEN round((g * 7919 % 100003 - 50000) / 997.0, g % 7) WHEN 1 THEN {"9" * 37} - g
            WHEN 2 THEN CASE WHEN g % 400 = 2 THEN g * 1e-45 WHEN g % 9000 = 7 THEN g * -1e60 WHEN g % 3 > 0 THEN g END
            WHEN 3 THEN CASE WHEN g = 8 THEN 'NaN' WHEN g IN (8003, 16003) THEN 'inf' WHEN g IN (8008, 23003) THEN '-inf' ELSE g * 0.5 END END"""
        self.compare(f"INSERT INTO billed SELECT to_timestamp(g / 5 * 60), g % 5, g, {values} FROM generate_series(0, 29999) g")
        for db in self.db, self.judge:
            with db.cursor().copy("COPY billed FROM STDIN") as copy:
                for k, text in enumerate(["1e2", " +.50 ", "-0.000", "007.", "nan", "-inf", "1E-3"], 5):
                    copy.write(f"1970-01-02 00:00Z\t{k}\t0\t{text}\n")
        self.db.execute("COMPACT DATABASE public")
        daily = "SELECT k, at::date, count(v), sum(v), avg(v), min(v), max(v), max(n) FROM billed GROUP BY 1, 2"
        queries = [
            daily,
            "SELECT date_trunc('day', at), avg(v) FILTER (WHERE v IS NOT NULL) FROM billed WHERE k < 3 GROUP BY 1",
            "SELECT k, sum(v), max(v) FROM billed WHERE at >= '1970-01-01 07:30Z' AND at < '1970-01-04 01:00Z' GROUP BY 1",
            "SELECT avg(v), min(v) FROM billed WHERE k IN (0, 2, 4)",
        ]
        for query in queries:
            self.assertIn("window_states", explained(query))
        self.assertIn("row_groups_read=0", explained(daily))
        self.assertNotIn("window_states", explained("SELECT at::date, stddev(v) FROM billed GROUP BY 1"))
        for change in (
            "SELECT 1",
            "INSERT INTO billed VALUES ('1970-01-02 03:00:30Z', 0, 0, 1e-9), ('1970-01-09Z', 4, 0, 2.50)",
            "UPDATE billed SET v = 77.7700000001 WHERE k = 0 AND at = '1970-01-03 03:00Z'",
            "DELETE FROM billed WHERE k = 3 AND v IN ('NaN', '-inf')",
            "ALTER TABLE billed DROP v; ALTER TABLE billed ADD v numeric DEFAULT 0.10",
        ):
            for statement in change, *queries:
                self.compare(statement)

    def test_stored_texts_do_not_outlive_their_rows_as_doubles_do(self):
        with psycopg.connect(self.url, autocommit=True) as db:
            db.execute("CREATE DATABASE aged WITH TTL '30d' DOWNSAMPLE '1h:1y'")
            db.execute("USE aged")
            db.execute("CREATE TABLE t (at timestamptz NOT NULL, v numeric, f float8) WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day')")
            db.execute("INSERT INTO t SELECT date_trunc('day', now()) - g * interval '1 minute', 0.5, 0.5 FROM generate_series(1, 2880) g")
            db.execute("COMPACT DATABASE aged")
            db.execute("SELECT drop_chunks('t', older_than => (SELECT min(at) + interval '1 day' FROM t))")
            sums = [[str(row[0]) for row in db.execute(f"SELECT sum({name}) FROM t GROUP BY time_bucket('1 day', at)")] for name in "vf"]
            self.assertEqual(sums, [["720.0"], ["720.0", "720.0"]])

    def test_parameters_and_binary_results_keep_every_digit(self):
        self.compare("CREATE TABLE sent (id serial PRIMARY KEY, x numeric)")
        for text in "1.50", "-0.000", "NaN", "-Infinity", "1" * 70 + ".25", "1e-60":
            for slot in "%t", "%b":
                value = [Decimal(text)]
                self.compare(f"INSERT INTO sent (x) VALUES ({slot}) RETURNING x", value, True)
                self.compare(f"UPDATE sent SET x = x + {slot} WHERE id = 1 RETURNING x", value)
                self.compare(f"SELECT {slot} * 2, ARRAY[x] FROM sent WHERE x = {slot} OR id = {slot}", value * 3, True)

    def test_a_wide_column_is_computed_with_exactly(self):
        with psycopg.connect(self.url, autocommit=True) as db:
            for statement in (
                "CREATE TABLE wide (id int PRIMARY KEY, x decimal(65, 30))",
                "INSERT INTO wide VALUES (1, 0.1), (2, 12345678901234567890.123456789012345678901234567891)",
                "SELECT x * 1.19, x / 3, round(x, 2), coalesce(x, 0), x = 0.1 FROM wide",
                "SELECT sum(x), avg(x), max(x) FROM wide",
                "SELECT 0.1::decimal(65, 30)::text, '12345678901234567890123456789012345678901'::numeric(60, 2)::text",
            ):
                self.assertEqual(answer(db, statement), answer(self.judge, statement), statement)

    def test_a_dumped_column_keeps_its_digits(self):
        self.db.execute("CREATE TABLE dumped (id int PRIMARY KEY, x numeric)")
        definition = self.db.execute("SHOW CREATE TABLE dumped").fetchone()[-1]
        with psycopg.connect(self.url, autocommit=True) as db:
            db.execute("DROP TABLE dumped")
            db.execute(definition)
            self.assertEqual(db.execute("INSERT INTO dumped VALUES (1, 1.50) RETURNING x::text").fetchall(), [("1.50",)])

    def test_a_series_table_keeps_the_numerics_of_its_query(self):
        values = "123456789012345678.01::numeric(20, 2) AS long, 1::numeric(8, 2) AS short, 1 / 3.0 AS free"
        self.db.execute(f"CREATE TABLE kept USING series AS SELECT now() AS time, {values}")
        self.assertEqual(answer(self.db, "SELECT long, short, free FROM kept"), answer(self.judge, f"SELECT {values}"))

    def test_an_enum_is_sent_under_its_oid(self):
        self.db.execute("CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE moods (id serial PRIMARY KEY, m mood)")
        (oid,) = self.db.execute("SELECT oid FROM pg_type WHERE typname = 'mood'").fetchone()
        self.assertEqual(answer(self.db, "INSERT INTO moods (m) VALUES (%s) RETURNING m", ["sad"])[0], [oid])
        self.assertEqual(answer(self.db, "SELECT max(m), max(m)::text FROM moods")[0], [oid, 25])

    def test_a_timeout_ends_pg_sleep(self):
        with psycopg.connect(self.url, autocommit=True) as db:
            self.assertEqual(db.execute("SELECT pg_sleep(0), pg_sleep_for('-1 s')").fetchall(), [("", "")])
            db.execute("SET statement_timeout = 50")
            self.assertEqual(answer(db, "SELECT pg_sleep(30)"), "57014")


class ThreeNodes(PodTest):
    def test_other_nodes_read_every_digit_also_after_a_restart(self):
        pods = self.pods(3)
        start(*pods)
        db = pods[0].connect()
        eventually(lambda: answer(db, "CREATE TABLE t (k numeric PRIMARY KEY)") is None)
        db.execute("INSERT INTO t VALUES (1.50), (1e-40)")
        pods[0].stop()
        pods[0].start()
        wanted = [1700], [repr((Decimal("1.5" + "0" * 38 + "1"),))]
        eventually(lambda: answer(pods[2].connect(), "SELECT sum(k) FROM t") == wanted)
        self.assertEqual(answer(pods[1].connect(), "INSERT INTO t VALUES (1.5)"), "23505")


if __name__ == "__main__":
    main()
