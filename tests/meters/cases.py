"""Totals of meters from readings as they really come: cases.py CNOSDB_BINARY [TEST…]"""

import datetime
import decimal
import functools
import os
import subprocess
import sys
import unittest

import psycopg
from clusters import Cluster
from log_kit import LogTest, one
from pods import main
from spoiled import connect

START = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
COLUMNS = "time timestamptz NOT NULL, meter text NOT NULL, tariff text NOT NULL, state text, kwh float8"
KEY = "PRIMARY KEY (time, meter, tariff)"
TURNS = [0, 10, 11, 21, 22]
TOTAL = "SELECT consumption(time, kwh{}) FROM m"
EVENTS = "SELECT (unnest(consumption_events(time, kwh, max_rate => 50{}))).* FROM m"


def hour(number):
    return START + datetime.timedelta(hours=number)


def load(db, values, table="m", alternates=False):
    """Stores hourly readings of a machine that runs in every other hour."""
    rows = [(hour(at), "a", "xy"[at % 2 * alternates], ["run", "idle"][at % 2], kwh) for at, kwh in enumerate(values)]
    with db.cursor().copy(f"COPY {table} (time, meter, tariff, state, kwh) FROM STDIN") as copy:
        for row in rows:
            copy.write_row(row)


class Cases:
    """The cases. A subclass chooses the kind of table."""

    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(Cluster(os.path.abspath(sys.argv[1]))).add()

    def setUp(self):
        self.db = connect(self.node)
        for statement in "DROP DATABASE IF EXISTS d", "CREATE DATABASE d", "USE d":
            self.db.execute(statement)
        self.db.execute(f"CREATE TABLE m ({COLUMNS}, {KEY}) {self.storage}")

    def rows(self, query, parameters=None):
        """Returns the rows with rounded numbers, and keeps only the warnings of this query."""
        self.db.warnings.clear()
        rows = self.db.execute(query, parameters).fetchall()
        return [tuple(round(float(cell), 6) if isinstance(cell, float | decimal.Decimal) else cell for cell in row) for row in rows]

    def check(self, query, rows, warning=None):
        self.assertEqual(self.rows(query), rows, query)
        self.assertEqual([bool(warning) and warning in text for text in self.db.warnings], [True] * bool(warning), self.db.warnings)

    def refused(self, statement, sqlstate):
        with self.assertRaises(psycopg.Error) as caught:
            self.db.execute(statement)
        self.assertEqual(caught.exception.sqlstate, sqlstate, caught.exception)

    def replace(self, values):
        self.db.execute("DELETE FROM m")
        load(self.db, values)

    def test_a_bad_reading_warns_and_is_skipped_or_listed_with_a_largest_rate(self):
        for values, spoiled, event in [
            ([40480, 40481, 0, 40483, 40484], 40485, ("skipped", 40481, 0, 0)),
            ([35548, 35549, 355500, 35551, 35552], 355504, ("skipped", 35549, 355500, 0)),
            ([40480, 40481, 60000, 40483, 40484], 60004, ("skipped", 40481, 60000, 0)),
            ([8000, 8001, 7500, 7501, 7502, 7503], 1, ("exchange", 8001, 7500, 0)),
        ]:
            self.replace(values)
            self.check(TOTAL.format(""), [(spoiled,)], "max_rate")
            self.check(TOTAL.format(", max_rate => 50"), [(4,)])
            self.check(EVENTS.format(""), [(hour(2), hour(2), *event)])

    def test_two_different_bad_readings_warn_too(self):
        load(self.db, [40480, 40481, 0, -1, 40484])
        self.check(TOTAL.format(""), [(40486,)], "max_rate")

    def test_a_full_register_warns_also_where_the_counter_stands_at_zero(self):
        load(self.db, [0, 0, 65535, 0])
        self.check(TOTAL.format(""), [(65535,)], "max_rate")
        self.check(TOTAL.format(", max_rate => 50"), [(0,)])

    def test_resets_jitter_and_daily_counters_get_no_warning_and_keep_their_totals(self):
        for values, total in ([100, 136, 160, 9, 27, 39], 99), ([100, 97, 98, 104], 4), ([0, 1, 3, 7, 8] * 3, 24):
            self.replace(values)
            for options in "", ", max_rate => 50":
                self.check(TOTAL.format(options), [(total,)])
        self.replace([150, 160, 9, 27])
        self.check(EVENTS.format(""), [(hour(2), hour(2), "reset", 160, 9, 9)])

    def test_a_largest_rate_works_beside_the_other_options(self):
        for values, options, total in [
            ([35, 36, 80, 38, 39], "", 4),
            ([40480, 40481, 0, 1, 2, 40485, 40486], "", 6),
            ([96, 97, 340000, 1, 11, 40, 76, 0, 160], "", 161),
            ([500, 501, 502, 590, 591], "", 3),
            ([65530, 65532, 0, 65534, 30000, 2, 3], ", wraps_at => 65536", 9),
            ([500, 498, 0, 494, 9000, 9001], ", signed => true", -5),
            ([500, 501, 0, 0, 504, 505], ", max_gap => '2 hours'", 2),
            ([500, 600, 601], "", 1),
            ([500, 600, 601], ", per => '1 minute'", 101),
        ]:
            self.replace(values)
            self.check(TOTAL.format(f", max_rate => 50{options}"), [(total,)])
        self.assertEqual(self.rows(TOTAL.format(", max_rate => %s"), [200.0]), [(101,)])
        for query in TOTAL.format(", max_rate => 0"), TOTAL.format(", per => '1 day'"), "SELECT consumption_events(time, kwh) FROM m":
            self.refused(query, "22023")

    def test_events_have_the_windows_of_the_query_beside_other_aggregates(self):
        load(self.db, [500, 501, 0, 0, 504, 7, 8])
        query = """SELECT cardinality(consumption_events(time, kwh, max_rate => 50)), consumption(time, kwh, max_rate => 50), count(*)
            FROM m {} GROUP BY {} ORDER BY min(time)"""
        self.check(query.format("", "time_bucket('3 hours', time)"), [(1, 3, 3), (1, 9, 3), (None, 0, 1)])
        self.db.execute(f"CREATE TABLE p (began timestamptz PRIMARY KEY, ended timestamptz); INSERT INTO p VALUES ('{hour(1)}', '{hour(4)}')")
        self.check(query.format("JOIN p ON time >= began AND time < ended", "began"), [(1, 3, 3)])

    def test_a_table_declares_what_names_a_device(self):
        load(self.db, TURNS, alternates=True)
        self.db.execute("CREATE MATERIALIZED VIEW v AS SELECT time_bucket('1 day', time), meter, consumption(time, kwh) FROM m GROUP BY 1, 2")
        self.db.execute("REFRESH MATERIALIZED VIEW v")
        queries = TOTAL.format("") + " GROUP BY meter", "SELECT consumption FROM v"
        for statement, total, warning in [("SET (series = 'meter')", 22, None), ("RESET (series)", 33, "one counter"), ("SET (series = '')", 22, None)]:
            self.db.execute(f"ALTER TABLE m {statement}")
            for query in queries:
                self.check(query, [(total,)], warning)
        self.db.execute("ALTER TABLE m SET (series = 'meter')")
        by_tariff = "SELECT tariff, consumption(time, kwh{}) FROM m GROUP BY 1 ORDER BY 1"
        self.refused(by_tariff.format(""), "0A000")
        self.check(by_tariff.format(", by_step => true"), [("x", 20), ("y", 2)])
        self.check(TOTAL.format(", series => tariff"), [(33,)])

    def test_the_declaration_follows_its_columns(self):
        load(self.db, TURNS, alternates=True)
        for columns, sqlstate in ("nothing", "42703"), ("time", "22023"), ("meter, meter", "22023"):
            self.refused(f"ALTER TABLE m SET (series = '{columns}')", sqlstate)
        self.db.execute("ALTER TABLE m SET (series = 'meter, state')")
        self.refused("ALTER TABLE m DROP COLUMN state", "2BP01")
        self.db.execute("ALTER TABLE m SET (series = 'meter'); ALTER TABLE m RENAME COLUMN meter TO \"The Meter\"")
        self.db.execute("SELECT create_hypertable('m', 'time', migrate_data => true, if_not_exists => true)")
        self.check(TOTAL.format(""), [(22,)])
        self.db.execute("CREATE TABLE plain (id int PRIMARY KEY) USING heap")
        self.refused("ALTER TABLE plain SET (series = 'id')", "42809")

    def test_the_declaration_cannot_change_under_sealed_windows(self):
        load(self.db, TURNS, alternates=True)
        self.db.execute("CREATE MATERIALIZED VIEW v AS SELECT time_bucket('1 day', time), tariff, meter, consumption(time, kwh) FROM m GROUP BY 1, 2, 3")
        self.db.execute("SELECT drop_chunks('m', older_than => timestamptz '2026-02-01Z')")
        self.refused("ALTER TABLE m SET (series = 'meter')", "0A000")
        self.db.execute("ALTER TABLE m SET (series = 'meter, tariff')")
        self.assertEqual(self.rows("SELECT sum(consumption) FROM v"), [(33,)])

    def test_the_time_and_the_energy_of_states_add_up(self):
        load(self.db, TURNS)
        two_hours = datetime.timedelta(hours=2)
        query = "SELECT state, time_covered(time), consumption(time, kwh), count(*) FROM m {} GROUP BY state ORDER BY state"
        self.check(query.format(""), [("idle", two_hours, 2, 2), ("run", two_hours, 20, 3)], "several values")
        self.db.execute("ALTER TABLE m SET (series = 'meter, tariff')")
        self.check(query.format(""), [("idle", two_hours, 2, 2), ("run", two_hours, 20, 3)])
        within = f"WHERE time >= '{hour(1.5)}' AND time < '{hour(2.5)}'"
        self.check(query.format(within), [("idle", two_hours / 4, 0.5, 0), ("run", two_hours / 4, 5, 1)])

    def test_a_view_by_a_tag_or_a_steady_state_stores_runs_and_not_readings(self):
        self.db.execute("INSERT INTO m SELECT to_timestamp(1767225600 + n), 'a', 'x', 'run', 1e4 + sqrt(n) FROM generate_series(1, 5000) g (n)")
        for series, key in ("meter, tariff", "state"), ("meter", "tariff"):
            self.db.execute(f"ALTER TABLE m SET (series = '{series}')")
            self.db.execute(f"CREATE MATERIALIZED VIEW by_{key} AS SELECT time_bucket('1 day', time), {key}, consumption(time, kwh) FROM m GROUP BY 1, 2")
            self.db.execute(f"REFRESH MATERIALIZED VIEW by_{key}")
            self.assertIn(one(self.db, f"SELECT stored_bytes FROM information_schema.materialized_views WHERE view_name = 'by_{key}'"), range(1, 5000))

    def test_a_filter_chooses_steps_if_the_call_says_so(self):
        load(self.db, TURNS)
        query = "SELECT consumption(time, kwh{0}) FILTER (WHERE state = 'run'), consumption(time, kwh{0}) FILTER (WHERE state = 'idle'), count(*) FROM m"
        self.check(query.format(""), [(22, 11, 5)], "by_step")
        self.check(query.format(", by_step => false"), [(22, 11, 5)])
        self.check(query.format(", by_step => true"), [(20, 2, 5)])

    def test_a_state_in_where_warns_unless_the_call_says_that_it_chooses_readings(self):
        load(self.db, TURNS)
        self.check(TOTAL.format("") + " WHERE state = 'run'", [(22,)], "WHERE chooses readings")
        self.check(TOTAL.format(", by_step => false") + " WHERE state = 'run'", [(22,)])
        self.check(TOTAL.format("") + " WHERE kwh > 0 AND meter = 'a' AND state IS NOT NULL", [(12,)])

    def test_shifts_may_be_ranges(self):
        load(self.db, TURNS)
        self.db.execute("CREATE TABLE shifts (name text PRIMARY KEY, during tstzrange, days daterange)")
        self.db.execute(f"""INSERT INTO shifts VALUES ('early', '[{hour(0.5)},{hour(2)}]', '[2026-01-01,2026-01-01]'),
            ('late', '[{hour(2)},)', 'empty'), ('none', 'empty', NULL)""")
        query = "SELECT name, consumption(time, kwh), count(*) FROM m JOIN shifts ON {} GROUP BY 1 ORDER BY 1"
        for condition in "during @> time", "time <@ during":
            self.check(query.format(condition), [("early", 6, 2), ("late", 11, 3)])
        self.check(query.format("days @> time::date"), [("early", 22, 5)])

    def test_windows_may_be_texts_and_time_windows(self):
        load(self.db, range(100, 149))
        for key in "to_char(time, 'YYYY-MM-DD')", "time_window(time, interval '1 day')":
            self.check(f"SELECT consumption(time, kwh) FROM m GROUP BY {key} ORDER BY min(time)", [(24,), (24,), (0,)])
        local = "SELECT to_char(time AT TIME ZONE 'Asia/Kolkata', 'DD'), consumption(time, kwh) FROM m GROUP BY 1 ORDER BY 1"
        self.check(local, [("01", 18.5), ("02", 24), ("03", 5.5)])
        for key in "to_char(time, 'SS')", "time_window(time, interval '1 day', interval '1 hour')":
            self.refused(f"SELECT consumption(time, kwh) FROM m GROUP BY {key}", "0A000")

    def test_the_range_may_stand_in_a_with_query_but_not_in_a_view(self):
        load(self.db, TURNS)
        chosen = f"SELECT * FROM m WHERE time >= '{hour(0.5)}' AND time < '{hour(2.5)}' AND meter = 'a'"
        self.check(f"WITH r AS ({chosen}) SELECT consumption(time, kwh), count(*) FROM r", [(11, 2)])
        self.check(f"SELECT consumption(t, kwh) FROM (SELECT time AS t, * FROM ({chosen}) a) b WHERE t < '{hour(2)}'", [(6,)])
        self.db.execute(f"CREATE VIEW part AS {chosen}")
        self.refused("WITH r AS (SELECT * FROM part) SELECT consumption(time, kwh) FROM r", "0A000")

    def test_the_time_may_be_seconds_of_the_epoch(self):
        self.db.execute("CREATE TABLE e (ts float8 PRIMARY KEY, whole integer, ms bigint, kwh float8) USING heap")
        self.db.execute("INSERT INTO e SELECT t, t, t * 1000::bigint, t - 1761263000 FROM generate_series(1761263900, 1761264200, 150) g (t)")
        for time, condition in [("ts", "ts >= 1761264000"), ("whole", "1761264000 <= whole"), ("ms / 1000.0", "ms BETWEEN 1761264000000 AND 1761264200000")]:
            self.check(f"SELECT consumption(to_timestamp({time}), kwh, series => 1), count(*) FROM e WHERE {condition}", [(200, 2)])
        self.refused("SELECT consumption(to_timestamp(ms / -1000.0), kwh, series => 1) FROM e WHERE ms > 0", "0A000")

    def test_each_site_has_its_own_day(self):
        load(self.db, range(100, 149))
        self.db.execute("CREATE TABLE sites (zone text PRIMARY KEY, meter text)")
        self.db.execute("INSERT INTO sites VALUES ('Asia/Kathmandu', 'a'), ('America/New_York', 'a')")
        query = "SELECT zone, {} AS day, consumption(time, kwh) AS kwh FROM m JOIN sites USING (meter) GROUP BY 1, 2"
        wanted = [(5,), (24,), (19,), (18.25,), (24,), (5.75,)]
        for day in "(time AT TIME ZONE zone)::date", "time_bucket('1 day', time, zone)", "date_trunc('day', time, zone)":
            self.check(f"SELECT kwh FROM ({query.format(day)}) q ORDER BY zone, day", wanted)
        self.db.execute("CREATE MATERIALIZED VIEW v AS " + query.format("time_bucket('1 day', time, zone)"))
        self.db.execute("REFRESH MATERIALIZED VIEW v")
        self.check("SELECT stores FROM information_schema.materialized_views WHERE view_name = 'v'", [("results",)])
        self.check("SELECT kwh FROM v ORDER BY zone, day", wanted)
        self.refused(query.format("time_bucket('7 minutes', time, zone)"), "0A000")

    def test_a_view_by_each_sites_day_stores_its_results_and_follows_all_changes(self):
        self.db.execute("ALTER TABLE m SET (chunk_interval = '10 days')")
        self.db.execute("CREATE TABLE sites (meter text PRIMARY KEY, zone text)")
        self.db.execute("INSERT INTO sites VALUES ('1', 'Pacific/Kiritimati'), ('2', 'America/Adak'), ('3', NULL)")
        self.db.execute("INSERT INTO m SELECT to_timestamp(1772323200 + n * 3600), (n % 4)::text, 'x', 'run', n FROM generate_series(1, 900) g (n)")
        keys = [("time_bucket('1 day', time, zone)", ""), ("(time AT TIME ZONE zone)::date", "LEFT"), ("date_trunc('week', time, coalesce(zone, 'UTC'))", "LEFT")]
        views = {f"v{at}": f"SELECT {key} AS day, meter, sum(kwh) FROM m {side} JOIN sites USING (meter) GROUP BY 1, 2" for at, (key, side) in enumerate(keys)}
        for name, query in views.items():
            self.db.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")

        def answers(sources):
            return [self.rows(f"SELECT * FROM {source} q {where} ORDER BY 1, 2") for source in sources for where in ("", "WHERE day >= '2026-03-20'")]

        def refresh():
            self.db.execute(";".join(f"REFRESH MATERIALIZED VIEW {name}" for name in views))

        for change in [
            "INSERT INTO m SELECT '2026-03-20 09:30Z', n::text, 'x', 'run', 0.5 FROM generate_series(0, 3) g (n)",
            "UPDATE sites SET zone = CASE meter WHEN '3' THEN 'Asia/Kathmandu' END WHERE meter <> '1'",
            "INSERT INTO sites VALUES ('0', 'Europe/Berlin')",
        ]:
            refresh()
            self.db.execute(change)
            self.assertEqual(answers(views), wanted := answers(f"({query})" for query in views.values()), change)
        self.db.execute("SELECT drop_chunks('m', older_than => timestamptz '2026-03-25Z')")
        self.assertEqual(answers(views), wanted)
        refresh()
        self.assertEqual(answers(views), wanted)
        self.check("SELECT stores FROM information_schema.materialized_views", [("results",)] * len(views))

    def test_days_outlive_their_hours(self):
        self.db.execute("ALTER TABLE m SET (chunk_interval = '1 day')")
        load(self.db, [100 + at if at % 7 == 0 else None for at in range(78)])
        self.db.execute("CREATE MATERIALIZED VIEW hours AS SELECT time_bucket('1 hour', time) AS hour, consumption(time, kwh) AS kwh FROM m GROUP BY 1")
        self.db.execute("CREATE MATERIALIZED VIEW days AS SELECT time_bucket('1 day', hour) AS day, sum(kwh) AS kwh FROM hours GROUP BY 1")
        for name in "m", "hours":
            self.db.execute(f"SELECT add_retention_policy('{name}', interval '100 years')")
            self.db.execute(f"SELECT drop_chunks('{name}', older_than => timestamptz '{hour(48)}')")
        self.check("SELECT min(hour) FROM hours", [(hour(48),)])
        self.check("SELECT kwh FROM days ORDER BY day", [(24,), (24,), (24,), (5,)])
        self.refused("""CREATE OR REPLACE MATERIALIZED VIEW hours AS
            SELECT time_bucket('1 hour', time) AS hour, consumption(time, kwh) AS kwh, max(time) AS newest FROM m GROUP BY 1""", "0A000")

    def test_filling_leaves_long_outages_empty_and_goes_backwards(self):
        load(self.db, [1, None, 3, None, None, None, 7])
        self.db.execute("DELETE FROM m WHERE kwh IS NULL")
        query = "SELECT {} FROM m WHERE time >= '{}' AND time < '{}' GROUP BY time_bucket_gapfill('1 hour', time) ORDER BY time_bucket_gapfill('1 hour', time)"
        for call, start, end, wanted in [
            ("locf(avg(kwh), max_gap => '2 hours')", 0, 10, [1, 1, 3, None, None, None, 7, 7, 7, None]),
            ("interpolate(avg(kwh), max_gap => '2 hours')", 0, 8, [1, 2, 3, None, None, None, 7, None]),
            ("locf(avg(kwh), backward => true)", -1, 8, [1, 1, 3, 3, 7, 7, 7, 7, None]),
            ("locf(avg(kwh), backward => true, max_gap => '2 hours')", -3, 7, [None, 1, 1, 1, 3, 3, None, None, None, 7]),
            ("locf(avg(kwh), backward => true, lookback => '1 day')", 2, 5, [3, 7, 7]),
            ("locf(avg(kwh), lookback => '1 day', max_gap => '2 hours')", 1, 5, [1, 3, None, None]),
            ("interpolate(avg(kwh), lookback => '1 day', max_gap => '3 hours')", 1, 5, [2, 3, None, None]),
        ]:
            self.check(query.format(call, hour(start), hour(end)), [(value,) for value in wanted])
        self.refused(query.format("locf(avg(kwh), max_gap => 2)", hour(0), hour(1)), "22023")
        for option in "backward => true", "max_gap => '1 hour'":
            self.refused(query.format(f"locf(avg(kwh), 0, {option})", hour(0), hour(1)), "42883")

    def test_a_pivot_takes_its_columns_from_the_data(self):
        load(self.db, TURNS)
        query = "SELECT * FROM (SELECT meter, state, kwh FROM m) q PIVOT (max(kwh) FOR state IN ({}))"

        def columns(values):
            found = self.db.execute(query.format(values))
            return list(zip([column.name for column in found.description], found.fetchone(), strict=True))[1:]

        for _ in range(8):
            self.assertEqual(columns("ANY"), [("idle", 21), ("run", 22)])
        self.db.execute(f"INSERT INTO m VALUES ('{hour(5)}', 'a', 'x', 'it''s', 23), ('{hour(6)}', 'a', 'x', NULL, 24)")
        self.assertEqual(columns("SELECT state FROM m"), [("idle", 21), ("it's", 23), ("run", 22), ("NULL", 24)])
        self.assertEqual(columns("SELECT state FROM m WHERE kwh < 22 ORDER BY 1 DESC"), [("run", 22), ("idle", 21)])
        with self.assertRaisesRegex(psycopg.Error, "must not change result type"):
            columns("ANY")
        self.assertEqual(columns("SELECT state FROM m WHERE false"), [])
        self.refused("SELECT * FROM generate_series(0, 1000) g (n) PIVOT (count(*) FOR n IN (ANY))", "54000")
        self.refused("CREATE VIEW wide AS " + query.format("ANY"), "0A000")
        self.refused(f"SELECT (SELECT count(*) FROM ({query.format('SELECT n::text')}) p) FROM generate_series(0, 1) g (n)", "0A000")


class Series(Cases, unittest.TestCase):
    storage = "USING series"


class Hypertable(Cases, unittest.TestCase):
    storage = "WITH (tsdb.hypertable)"


class Lasting(LogTest):
    def test_the_declaration_outlasts_crashes_dumps_and_backups_on_all_nodes(self):
        nodes = self.cluster(3)
        db, tables = nodes[0].connect(), {"m": "USING series WITH (", "h": "WITH (tsdb.hypertable, "}
        for table, storage in tables.items():
            db.execute(f"CREATE TABLE {table} ({COLUMNS}, {KEY}) {storage}series = 'meter')")
            load(db, TURNS, table, alternates=True)

        def check(db, prefix=""):
            self.assertEqual([one(db, f"SELECT consumption(time, kwh) FROM {prefix}{table}") for table in tables], [22, 22])

        db.execute("BACKUP ALL TO 'archive'")
        db.execute("RESTORE DATABASE public AS twin FROM 'archive'")
        for table in tables:
            db.execute(f"RESTORE TABLE public.{table} AS public.copy_{table} FROM 'archive'")
        for prefix in "twin.", "copy_":
            check(db, prefix)
        run = functools.partial(subprocess.run, check=True, stdout=subprocess.PIPE)
        dump = run(["pg_dump", "--no-owner", "--table=public.m", "--table=public.h", nodes[0].url]).stdout
        db.execute("DROP TABLE m; DROP TABLE h")
        run(["psql", "-qX", "-v", "ON_ERROR_STOP=1", nodes[0].url], input=dump)
        nodes[2].stop()
        nodes[2].start()
        for node in nodes:
            check(node.connect())


if __name__ == "__main__":
    main()
