"""A query for the first rows of an order reads few rows of either kind of table: first_rows.py CNOSDB_BINARY [CLASS]…

PostgreSQL 15 judges the rows.
"""

from access_paths import read_by_us
from hypertables import Beside, outcome
from pods import main
from series_operators import plan

ROWS, FEW = 40_000, 2_000
TABLES = [
    "CREATE TABLE d (id int PRIMARY KEY, site text, since_at int, since_ts timestamptz)",
    "INSERT INTO d SELECT i, CASE i % 4 WHEN 0 THEN 'x' ELSE 'y' END, i * 999, to_timestamp(i * 59999) FROM generate_series(1, 44) i",
    "CREATE TABLE e (id int PRIMARY KEY, device int, at int, ts timestamptz, v float8)",
    f"INSERT INTO e SELECT i, i % 40, i, to_timestamp(i * 60), CASE WHEN i = 8 THEN '-NaN' WHEN i > 8 THEN (i % 9973)::float8 END FROM generate_series(1, {ROWS}) i",
    *(f"CREATE INDEX ON e ({keys})" for keys in ("at", "device, at", "ts", "v")),
]
FILTERED = "JOIN d ON d.id = device WHERE site = 'x'"
#: An index gives these from few rows.
OF_INDEXES = [
    f"SELECT e.id FROM e {FILTERED} ORDER BY at DESC LIMIT 10",
    f"SELECT e.id FROM e {FILTERED} AND device < 30 ORDER BY device, at LIMIT 10 OFFSET 3",
    f"SELECT e.id FROM e {FILTERED} ORDER BY v DESC NULLS LAST, site, e.id LIMIT 10",
    f"SELECT min(at), max(at), max(e.id), max(v)::text FROM e {FILTERED}",
    "SELECT e.id FROM e JOIN d ON d.id = device AND at % 50 < d.id ORDER BY at, e.id LIMIT 10",
    "SELECT e.id, d.id FROM e JOIN d ON d.id > device + 30 ORDER BY at DESC, 1, 2 LIMIT 10",
    "SELECT e.id FROM e LEFT JOIN d ON d.id = device WHERE site IS DISTINCT FROM 'y' ORDER BY at, e.id LIMIT 10",
    "SELECT id FROM e WHERE NOT EXISTS (SELECT FROM d WHERE id = device AND site = 'y') ORDER BY at DESC LIMIT 10",
    "SELECT d.id, at FROM d LEFT JOIN e ON d.id = device ORDER BY at DESC, 1 LIMIT 3",
    "SELECT at / 60 * 60, count(*), avg(id)::float8 FROM e GROUP BY 1 ORDER BY 1 DESC LIMIT 5",
    "SELECT at / 60, max(id) FROM e GROUP BY 1 HAVING max(id) % 7 > 0 ORDER BY 1 LIMIT 5",
    "SELECT DISTINCT at / 60 FROM e ORDER BY 1 DESC LIMIT 3",
    "SELECT date_trunc('hour', ts), count(*) FROM e GROUP BY 1 ORDER BY 1 DESC LIMIT 3",
    "SELECT date_bin('1 hour', ts, '2000-01-01Z'), count(*) FROM e GROUP BY 1 ORDER BY 1 LIMIT 3",
    "SELECT id FROM (SELECT id, at FROM e WHERE device = 1 UNION ALL SELECT -id, at FROM e) q ORDER BY at DESC, id LIMIT 50",
]
#: Either kind of table gives these from the ends of its devices.
OF_DEVICES = [
    "SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY device ORDER BY {key} DESC) n FROM {table}) q WHERE n <= 2 ORDER BY 1",
    "SELECT id FROM {table} WHERE (device, {key}) IN (SELECT device, max({key}) FROM {table} GROUP BY 1) ORDER BY 1",
    "SELECT DISTINCT ON (site) r.id FROM {table} r JOIN d ON d.id = device ORDER BY site, {key} DESC",
    "SELECT device, max({key}) FROM (SELECT device, {key} FROM {table} UNION ALL SELECT 1, {key} FROM {table} WHERE device = 2) q GROUP BY 1 ORDER BY 1",
    "SELECT id FROM d WHERE EXISTS (SELECT FROM {table} WHERE device = d.id AND {key} > since_{key}) ORDER BY 1",
]


class FirstRows(Beside):
    def setUp(self):
        super().setUp()
        self.both("SET TIME ZONE 'UTC'")
        if outcome(self.judge, "SELECT FROM e") != "42P01":
            return
        self.create("m", "ts timestamptz, device int, id int, v float8", segment_by="device")
        self.both(*TABLES, "INSERT INTO m SELECT ts, device, id, v FROM e")

    def check(self, query, rows_max):
        with self.subTest(query=query):
            # The third run has a cached plan.
            self.both(query, query, query)
            self.assertLessEqual(read_by_us(self.ours, query), rows_max, plan(self.ours, f"ANALYZE {query}"))

    def test_a_filter_a_join_or_a_grouping_above_an_index_stops_early(self):
        for query in OF_INDEXES:
            self.check(query, FEW)

    def test_both_kinds_of_table_serve_the_same_demands(self):
        for query in OF_DEVICES:
            self.check(query.format(table="e", key="at"), FEW)
            self.check(query.format(table="m", key="ts"), FEW)
        self.check("SELECT max(ts) FROM m WHERE id % 7 = 0 AND v > 9", ROWS / 8)

    def test_steps_that_find_too_few_rows_cost_little_beside_the_scan(self):
        for condition in "at + d.id BETWEEN 900 AND 905", "e.id + d.id < 0":
            query = f"SELECT e.id FROM e JOIN d ON d.id = device % 7 WHERE {condition} ORDER BY at DESC LIMIT 10"
            self.check(query, ROWS + FEW)
            self.assertRegex(plan(self.ours, f"ANALYZE {query}"), r"in steps.*index_entries=[12]\.\d+ K")

    def test_a_filter_that_leaves_few_rows_spares_most_of_a_large_partner(self):
        self.both("CREATE TABLE b (id int PRIMARY KEY)", "INSERT INTO b SELECT generate_series(1, 30000)")
        query = "SELECT e.id FROM e JOIN b ON b.id = device WHERE at > 39800 ORDER BY at DESC LIMIT 10"
        self.check(query, FEW)
        self.assertNotRegex(plan(self.ours, f"ANALYZE {query}"), r"table=b,.*output_rows=30.00 K")

    def test_a_cached_plan_takes_the_rank_of_each_run(self):
        for rank in 1, 1, 1, 3, 0, 2:
            self.both(OF_DEVICES[0].format(table="e", key="at").replace("<= 2", f"<= {rank}"))

    def test_steps_see_the_changes_before_their_statement_and_no_later_ones(self):
        newest = OF_INDEXES[0]
        self.both("BEGIN", "DELETE FROM e WHERE at > 39900 AND id % 8 = 0", "UPDATE e SET at = 50000 WHERE id = 4")
        self.check(newest, FEW)
        self.both(f"DECLARE c CURSOR FOR {newest}", "INSERT INTO e (id, device, at) VALUES (0, 4, 60000)", "DELETE FROM e WHERE id = 4")
        self.both("FETCH ALL FROM c", newest, "ROLLBACK")

    def test_a_serializable_transaction_depends_on_the_rows_of_its_steps_alone(self):
        other = self.enterContext(self.node.connect())
        for at, end in (-1, "COMMIT"), (70_000, "40001"):
            self.both("BEGIN ISOLATION LEVEL SERIALIZABLE", OF_INDEXES[0], "UPDATE d SET since_at = since_at WHERE id = 1")
            other.execute(f"INSERT INTO e (id, device, at) VALUES (-1, 4, {at})")
            self.assertEqual(outcome(self.ours, "COMMIT"), end)
            self.judge.execute("COMMIT")
            other.execute("DELETE FROM e WHERE id = -1")

    def test_a_row_policy_hides_rows_from_the_steps_too(self):
        self.ours.execute("CREATE TENANT app WITH mode = 'postgresql'")
        self.ours = self.enterContext(self.node.connect(dbname="app"))
        for statement in TABLES:
            self.ours.execute(statement)
        self.both("CREATE ROLE reader", "GRANT SELECT ON e, d TO reader", "ALTER TABLE e ENABLE ROW LEVEL SECURITY")
        self.both("CREATE POLICY odd ON e USING (id % 8 > 0)")
        query = OF_INDEXES[0].replace("WHERE", "WHERE 8 / (e.id % 8) > 0 AND")
        scans = "SELECT seq_scan, idx_scan FROM pg_stat_user_tables WHERE relname = 'e'"
        whole, by_index = self.ours.execute(scans).fetchone()
        self.both("SET ROLE reader", query, query, query, "RESET ROLE")
        after = self.ours.execute(scans).fetchone()
        self.assertEqual((after[0], after[1] > by_index), (whole, True))


if __name__ == "__main__":
    main()
