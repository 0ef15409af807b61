"""Joins and ORs read only the ranges of their keys, and give the rows of PostgreSQL 15: lookup_joins.py CNOSDB_BINARY [CLASS]…

access_paths.py has the random statements.
"""

import random
import re

import psycopg
from access_paths import read_by_us
from hypertables import Beside, outcome
from pods import main
from series_operators import plan

ROWS, DEVICES = 24_000, 20
START = "timestamptz '2026-03-20 00:00Z'"
SETUP = [
    "CREATE TABLE d (id int PRIMARY KEY, name text)",
    f"INSERT INTO d SELECT i, 'd' || i FROM generate_series(0, {DEVICES - 5}) i",
    "CREATE TABLE e (id int PRIMARY KEY, device int, at int, name text, v int)",
    f"INSERT INTO e SELECT i, i % {DEVICES}, i / {DEVICES}, 'N' || i, i % 977 FROM generate_series(1, {ROWS}) i",
    *(f"CREATE INDEX ON e {keys}" for keys in ["(device, at)", "(name)", "(lower(name))"]),
]
# The clocks change on 29 March.
READINGS = f"INSERT INTO m SELECT {START} + i / {DEVICES} * interval '1 hour', i % {DEVICES}, i FROM generate_series(0, {ROWS - 1}) i"
NEWEST = "(SELECT item FROM m WHERE device = 3 ORDER BY time DESC LIMIT 4) k"
RELATIONS = [
    "ST_Contains(area, spot)", "ST_Within(spot, area)", "ST_Touches(area, spot)", "area && spot", "ST_DWithin(spot, area, reach)",
    "ST_Covers(area::geography, spot::geography)", "ST_DWithin(area::geography, spot::geography, reach * 1e5)",
]


class Lookups(Beside):
    def setUp(self):
        super().setUp()
        self.ours.execute("CREATE TENANT IF NOT EXISTS app WITH mode = 'postgresql'")
        self.ours = self.enterContext(self.node.connect(dbname="app"))
        self.both("SET TIME ZONE 'Europe/Berlin'")
        if outcome(self.judge, "SELECT FROM d") == "42P01":
            self.create("m", "time timestamptz, device int, item int", time="time", segment_by="device")
            self.both(READINGS, *SETUP)

    def reads(self, rows_max, query):
        """Compares a fresh and a cached plan, and counts the rows that `e` and `m` yield."""
        self.both(*[f"SELECT * FROM ({query}) q ORDER BY 1"] * 3)
        self.assertLessEqual(read_by_us(self.ours, query), rows_max, query)

    def test_an_or_reads_the_times_of_each_series_apart(self):
        self.reads(50, "SELECT item FROM m WHERE device = 1 AND time < '2026-03-21' OR device = 2 AND time >= '2026-05-08'")
        self.reads(1_250, "SELECT item FROM m WHERE device = 1 OR time = '2026-04-01'")
        hours = ", ".join(f"{START} + interval '{hour * hour} hours'" for hour in range(30))
        self.reads(ROWS // 4, f"SELECT item FROM m WHERE time IN ({hours})")

    def test_each_outer_row_is_a_range_of_a_series(self):
        days = "(VALUES (7, date '2026-03-29'), (7, '2026-03-29'), (8, '2026-05-01'), (NULL, '2026-04-01'), (9, NULL)) k (id, day)"
        self.reads(60, f"SELECT item FROM m JOIN {days} ON device = id AND time::date = day")
        self.reads(60, f"SELECT count(item) FROM {days} LEFT JOIN m ON device = id AND time >= day AND time < day + 1 GROUP BY id, day")
        self.reads(60, f"SELECT id FROM {days} WHERE NOT EXISTS (SELECT FROM m WHERE device = id AND time::date = day)")
        self.both(f"SELECT count(*), count(id) FROM m LEFT JOIN {days} ON device = id AND time::date = day")

    def test_each_outer_row_is_a_range_of_an_index(self):
        pairs = "(VALUES " + ", ".join(f"({device}, {device * 70})" for device in range(15)) + ") k (a, b)"
        self.reads(15, f"SELECT id FROM e JOIN {pairs} ON device = a AND at = b")
        self.reads(45, f"SELECT id FROM e JOIN {pairs} ON device = a AND at BETWEEN b AND b + 2")
        self.reads(2, "SELECT id FROM e JOIN (VALUES ('n7'), ('n70'), (NULL)) k (key) ON lower(name) = key")

    def test_a_bound_beyond_the_type_of_its_column_passes_all_rows(self):
        self.reads(1_300, "SELECT id FROM e JOIN (VALUES (3, 1::bigint << 40)) k (a, b) ON device = a AND at < b")
        self.reads(1_300, "SELECT item FROM m JOIN (VALUES (3, timestamptz 'infinity')) k (a, b) ON device = a AND time < b")

    def test_a_group_by_a_function_of_time_stays_whole(self):
        days = "SELECT time::date AS day, 1 / (count(*) / 400) AS one FROM m WHERE time >= '2026-03-21' AND time < '2026-05-01' GROUP BY 1"
        self.both(f"SELECT one FROM ({days}) g JOIN (VALUES (date '2026-03-29')) k (day) USING (day)")

    def test_rows_of_series_look_their_partners_up(self):
        self.reads(1_300, f"SELECT name FROM {NEWEST} JOIN e ON id = item")
        self.reads(1_300, f"SELECT id FROM (SELECT 'N' || item AS key FROM {NEWEST}) k LEFT JOIN e ON name = key")

    def test_a_lookup_sees_earlier_writes_of_its_transaction_and_no_later_ones(self):
        query = f"SELECT id, v FROM {NEWEST} JOIN e ON id = item ORDER BY 1"
        change = f"UPDATE e SET v = v + 1 WHERE id > {ROWS - 30}"
        self.both("BEGIN", f"DECLARE early CURSOR FOR {query}", change, query, f"DECLARE late CURSOR FOR {query}", change)
        self.both("FETCH ALL early", "FETCH ALL late", "ROLLBACK")
        self.both("BEGIN", "CREATE INDEX ON e (v)", f"SELECT count(*) FROM {NEWEST} JOIN e ON v = item % 977 WHERE id > 0")
        self.both("SELECT count(*) FROM (SELECT item FROM m WHERE device = 3 ORDER BY time LIMIT 2) k JOIN e ON v = item", "ROLLBACK")

    def test_a_join_locks_the_rows_of_its_ranges_and_no_others(self):
        other = self.enterContext(self.node.connect(dbname="app"))
        self.ours.execute("BEGIN")
        self.ours.execute("UPDATE e SET v = 0 FROM (VALUES (1, 5), (2, 9)) k (a, b) WHERE device = a AND at BETWEEN b AND b + 1")
        free = other.execute("SELECT at FROM e WHERE device = 1 AND at BETWEEN 4 AND 9 ORDER BY at FOR UPDATE SKIP LOCKED")
        self.assertEqual(free.fetchall(), [(4,), (7,), (8,), (9,)])

    def test_a_policy_hides_rows_from_a_lookup(self):
        self.both("CREATE ROLE reader", "GRANT SELECT ON e, m TO reader", "BEGIN")
        for table in "e", "m":
            self.both(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY", f"CREATE POLICY some_rows ON {table} USING (device <> 2)")
        self.both("SET ROLE reader", f"SELECT id FROM {NEWEST} JOIN e ON id = item - 1")
        self.both("SELECT id FROM e JOIN (VALUES (1, 5), (2, 9)) k (a, b) ON device = a AND at = b")
        self.both("SELECT count(*) FROM m JOIN (VALUES (1, date '2026-04-01'), (2, '2026-04-09')) k (a, b) ON device = a AND time::date = b")
        self.both("ROLLBACK")

    def test_the_newest_rows_of_a_join_need_only_the_ends_of_series(self):
        newest = "SELECT item FROM m {} JOIN d ON d.id = device WHERE {} ORDER BY time DESC, device LIMIT {}"
        self.reads(30, newest.format("", "name = 'd7'", 10))
        self.reads(600, newest.format("", "true", 10))
        self.reads(600, newest.format("LEFT", "true", 10))


class ManyRows(Beside):
    def test_the_newest_rows_of_a_join_by_a_field_need_only_the_newest_times(self):
        self.create("m", "time timestamptz, device int, item int", time="time", segment_by="device")
        self.both(READINGS.replace(str(ROWS - 1), "69999"), *SETUP[:2])
        for condition, rows_max in ("item % 20", 10_000), ("item / 20", 80_000):
            query = f"SELECT item, name FROM m JOIN d ON d.id = {condition} ORDER BY time DESC, item LIMIT 30"
            self.both(query, query, query)
            self.assertLessEqual(read_by_us(self.ours, query), rows_max)


class Areas(Beside):
    def test_a_join_on_shapes_gives_the_pairs_of_nested_loops_and_tests_few(self):
        rng, plain = random.Random(1), self.enterContext(psycopg.connect(self.node.url, autocommit=True))
        plain.execute("SET cnosdb.optimizer = off")
        self.ours.execute("CREATE TABLE areas (id int PRIMARY KEY, area geometry, reach float8); CREATE TABLE spots (id int PRIMARY KEY, spot geometry)")
        corners = [(rng.randint(-30, 30), rng.randint(-30, 30)) for _ in range(40)]
        areas = [f"POLYGON(({x} {y},{x + 3} {y},{x + 3} {y + 3},{x} {y + 3},{x} {y}))" for x, y in corners]
        spots = [f"POINT({x + rng.randint(-1, 4)} {y + rng.randint(-1, 4)})" for x, y in corners * 4]
        cursor = self.ours.cursor()
        cursor.executemany("INSERT INTO areas VALUES (%s, %s, %s)", [(at, area, at % 2) for at, area in enumerate([*areas, None, "POLYGON EMPTY"])])
        cursor.executemany("INSERT INTO spots VALUES (%s, %s)", list(enumerate([*spots, None, "POINT EMPTY", "POINT(-0 0)"])))
        for relation in RELATIONS:
            query = f"SELECT s.id, a.id FROM spots s LEFT JOIN areas a ON {relation} ORDER BY 1, 2"
            pairs = self.ours.execute(query).fetchall()
            self.assertEqual(pairs, plain.execute(query).fetchall(), relation)
            self.assertGreater(sum(area is not None for _, area in pairs), 10)
            number, unit = re.search(r"RangeJoinExec.*pairs=([\d.]+) ?(K?)", plan(self.ours, f"ANALYZE {query}")).groups()
            self.assertLess(float(number) * (1e3 if unit else 1), len(areas) * len(spots) / 3, relation)


if __name__ == "__main__":
    main()
