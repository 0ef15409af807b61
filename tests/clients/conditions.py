"""Conditions reach the scan however they are written, and choose the rows that they choose in PostgreSQL.

    conditions.py CNOSDB_BINARY [CLASS]…

CNOSDB_CONDITION_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparisons.
"""

import datetime
import itertools
import os
import random
import re

from hypertables import SEED, Beside, outcome
from pods import main

ROUNDS = int(os.environ.get("CNOSDB_CONDITION_ROUNDS", "60"))
# Days on which the clocks of a zone change: at midnight, by half an hour, or by a whole day.
CHANGES = [
    ("UTC", "2024-02-29"),
    ("UTC", "1970-01-01"),
    ("Europe/Berlin", "2024-03-31"),
    ("Europe/Berlin", "2024-10-27"),
    ("America/Havana", "2024-11-03"),
    ("Australia/Lord_Howe", "2024-10-06"),
    ("Pacific/Apia", "2011-12-30"),
]
TABLES = {"instants": "timestamptz", "walls": "timestamp", "days": "date"}
TAGS = [-1000, -100, -99, -19, -10, -9, -1, 0, 1, 9, 10, 19, 20, 99, 100, 101, 190, 1000]
OPERATORS = "<", "<=", "=", ">=", ">"
OF_ANY_TIME = [
    "ts::date {op} '{day}'",
    "ts::date IN ('{day}', '{other}', '{other}'::date + 2, '{day}'::date - 3)",
    "ts {op} timestamptz '{time}'",
    "ts {op} date '{day}' + interval '{span}'",
    "(ts, k) {op} ('{day}', {k})",
    "(ts BETWEEN '{day}' AND '{other}' OR ts {op} '{other}' AND k > {k})",
]
OF_TIMESTAMPS = [
    "date_trunc('{unit}', ts) {op} '{day}'",
    "date_bin('3 hours', ts, '2000-01-01 01:00') {op} '{time}'",
    "(ts AT TIME ZONE '{zone}')::date {op} '{day}'",
    "ts + interval '{span}' {op} '{time}'",
    "ts - interval '{span}' {op} '{time}'",
    "interval '{span}' {op} {type} '{time}' - ts",
    "extract(epoch FROM ts) {op} {seconds}",
]


def conditions_of(table):
    return OF_ANY_TIME + OF_TIMESTAMPS * (table != "days")


def constants(chance, day):
    """Returns values for the fields of a condition, near a day."""
    time, other = (datetime.datetime.fromisoformat(f"{day} 00:00Z") + datetime.timedelta(minutes=30 * chance.randint(-70, 100)) for _ in range(2))
    return {
        "op": chance.choice(OPERATORS),
        "day": time.date(),
        "other": other.date(),
        "time": time.replace(tzinfo=None),
        "seconds": int(time.timestamp()),
        "span": chance.choice(["30 minutes", "1 day", "-25 hours", "1 month", "1 month -30 days"]),
        "unit": chance.choice(["minute", "hour", "day", "day", "week", "month"]),
        "zone": chance.choice(CHANGES)[0],
        "k": chance.choice(TAGS),
    }


class Conditions(Beside):
    def setUp(self):
        super().setUp()
        if self.judge.execute("SELECT to_regclass('names')").fetchone()[0]:
            return
        self.both("SET TIME ZONE 'UTC'", "CREATE TABLE names (id int PRIMARY KEY, name text, since timestamptz)")
        self.both("INSERT INTO names SELECT n, 'n' || n, '2024-10-20Z' FROM generate_series(1, 5000) AS g(n)")
        days = ", ".join(f"(timestamptz '{day}')" for _, day in CHANGES)
        for table, of_type in TABLES.items():
            self.create(table, f"ts {of_type}, k int, n int", segment_by="k")
            self.both(f"""INSERT INTO {table} SELECT (day + n * interval '30 minutes' - early * interval '1 microsecond')::{of_type},
                (ARRAY{TAGS})[abs(n) % {len(TAGS) + 1}], n FROM (VALUES {days}) AS d(day), generate_series(-150, 150) AS g(n), generate_series(0, 1) AS e(early)""")

    def planned(self, query, figure):
        """Returns a figure of the first scan in a plan."""
        return int(re.search(rf"{figure}=(\d+)", str(self.ours.execute(f"EXPLAIN {query}").fetchall()))[1])

    def test_each_spelling_of_a_range_of_time_prunes_buckets(self):
        for zone, table in itertools.product(["UTC", "Europe/Berlin"], TABLES):
            self.ours.execute(f"SET TIME ZONE '{zone}'")
            for condition in conditions_of(table):
                condition = condition.format(**{**constants(random.Random(1), "2024-06-15"), "op": ">=", "type": TABLES[table]})
                with self.subTest(condition, zone=zone, table=table):
                    self.assertLessEqual(self.planned(f"SELECT n FROM {table} WHERE {condition}", "buckets"), 1)

    def test_a_condition_on_the_time_chooses_the_rows_for_which_it_is_true(self):
        chance = random.Random(SEED)
        for _ in range(ROUNDS):
            (zone, day), table = chance.choice(CHANGES), chance.choice(list(TABLES))
            self.both(f"SET TIME ZONE '{zone}'")
            template, first = chance.choice(conditions_of(table)), constants(chance, day)
            # The third has a cached plan.
            for _ in range(3):
                values = constants(chance, day) | {name: first[name] for name in ("op", "span", "unit", "zone")}
                query = f"SELECT count(*), sum(n)::int FROM {table} WHERE {template.format(**values, type=TABLES[table])}"
                with self.subTest(query, zone=zone):
                    self.both(query, with_types=False)

    def test_a_range_of_an_integer_tag_reads_only_its_series(self):
        for op, number in itertools.product(OPERATORS, [*TAGS, -11, 189, 2**31 - 1]):
            rows = f"FROM instants WHERE k {op} {number} AND ts > '2024-10-20'"
            self.both(f"SELECT count(*), sum(k) {rows}", with_types=False)
            self.assertEqual((self.planned(f"SELECT n {rows}", "series"),), self.judge.execute(f"SELECT count(DISTINCT k) {rows}").fetchone(), rows)

    def test_a_page_by_tag_and_time_begins_at_its_series(self):
        for op in OPERATORS:
            self.both(f"SELECT k, ts FROM instants WHERE (k, ts, n) {op} (101, '2024-10-06', 0) ORDER BY 1, 2")
        # Two series are opened for the times up to that of the page, and three for the later ones.
        self.assertEqual(self.planned("SELECT n FROM instants WHERE (k, ts) > (101, '2024-10-27') AND ts > '2024-10-20'", "series"), 2 + 3)

    def test_the_value_of_a_subquery_chooses_series_and_times(self):
        for since in "(SELECT since FROM names WHERE id = 1)", "(SELECT max(ts) FROM instants) - interval '2 days'":
            query = f"SELECT ts, n FROM instants WHERE k = (SELECT id FROM names WHERE name = 'n19') AND ts > {since} ORDER BY 1"
            self.both(*[query] * 3)
            self.assertEqual([self.planned(f"ANALYZE {query}", figure) for figure in ("buckets", "series")], [1, 1])

    def test_a_subquery_keeps_its_meaning_with_any_number_of_rows(self):
        values = "id FROM names WHERE id < 0", "id FROM names WHERE id < 3", "NULL::int FROM names LIMIT 1", "1 / (id - 1) FROM names WHERE id = 1"
        for value, rows in itertools.product(values, ["instants WHERE k =", "instants WHERE k IS NOT DISTINCT FROM", "names WHERE id <>"]):
            self.both(f"SELECT count(*) FROM {rows} (SELECT {value})")

    def test_a_subquery_sees_the_changes_of_its_transaction(self):
        chosen = "FROM instants WHERE k = (SELECT min(id) FROM names)"
        self.both(*[f"SELECT sum(k) {chosen}"] * 3, "BEGIN", "DELETE FROM names WHERE id < 9", f"SELECT sum(k) {chosen}", f"DELETE {chosen}")
        self.both("SELECT sum(k) FROM instants", "ROLLBACK", f"SELECT sum(k) {chosen}")

    def test_a_condition_holds_that_is_rewritten_after_it_has_reached_the_scan(self):
        self.both("SELECT count(*) FROM instants WHERE date_part('epoch', ts) IN (0, 1711843200, 5, 6)")
        kinds = "(SELECT ts, 1 AS kind FROM walls UNION ALL SELECT ts, 2 FROM walls) AS u"
        self.both(f"SELECT count(*) FROM {kinds} WHERE kind = 1 AND ts > '2024-04-01' OR kind = 3 AND ts < '2000-01-01'")

    def test_both_zeros_are_one_constant(self):
        self.create("floats", "ts timestamptz, v float8")
        self.both("INSERT INTO floats VALUES ('2024-10-27', 0), ('2024-10-27', '-0'), ('2024-10-27', 1)")
        for zero, one, other in itertools.product(["'-0'::float8", "(SELECT -max(v) FROM floats WHERE v < 1)"], OPERATORS, OPERATORS):
            self.both(f"SELECT count(*) FROM floats WHERE v {one} 0 AND v {other} {zero}")

    def test_a_date_is_compared_with_a_constant_date(self):
        self.assertNotIn("Filter", str(outcome(self.ours, "EXPLAIN SELECT n FROM days WHERE ts < date '2024-03-01' + interval '1 month'")))
        dates = "(VALUES (date 'infinity'), ('-infinity'), (NULL), ('2024-03-31'), ('2024-04-01'), ('300000-01-01')) AS v(d)"
        for op, time in itertools.product([*OPERATORS, "<>", "IS DISTINCT FROM"], ["2024-03-31", "2024-03-31 23:00", "infinity"]):
            self.both(f"SELECT d {op} timestamp '{time}', timestamptz '{time}' {op} d FROM {dates} ORDER BY d")


if __name__ == "__main__":
    main()
