"""Materialized views outlive their rows, and go on taking late ones: sealed_views.py CNOSDB_BINARY [TEST…]

A view of `t` is compared with its query over `whole`, which gets the same rows and never loses one.
`make test-all` runs the classes Local and Standby.
"""

import contextlib
import json
import pathlib
import subprocess
import sys
import unittest

import clusters
import feed_kit
import psycopg
from expiry import CHUNKS, COLUMNS, DROP, KEYED, POLICY, count, fill, run
from feed_kit import SESSION, eventually
from log_kit import archive

# A dump of views with sealed states of version 1, beside a table with all their rows.
FIXTURE = pathlib.Path(__file__).parent / "fixtures" / "sealed_views.sql"

DAILY = "SELECT time_bucket('1 day', time) AS day, count(*) AS n, max(v) AS top FROM t GROUP BY 1"
MEDIAN = "percentile_cont(0.5) WITHIN GROUP (ORDER BY v) AS middle, count(DISTINCT v) AS kinds"
# Each chunk ends within a window, and each window has two times of a series.
SHIFTED = "time_bucket('4 days', time, timestamptz '2000-01-01 18:00Z')"
SPREAD = f"SELECT {SHIFTED}, stddev(v) FROM t WHERE w > 0 GROUP BY 1"
KEYLESS = "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}) {CHUNKS}", fill(value="n")
BACKUP = "BACKUP DATABASE d TO 'backups'"
RESTORE = "RESTORE TABLE d.t AS d.u FROM 'backups'"
SET_ASIDE, DROP_OLD = "ALTER TABLE t RENAME TO old", "DROP TABLE old"
SWAP = RESTORE, SET_ASIDE, "ALTER TABLE u RENAME TO t"
# It is dumped between the states and the rows, and fills the pipe.
PADDING = "CREATE TABLE padding AS SELECT repeat('x', 2000000)"
MERGING = [
    "count(*)", "sum(v)", "sum(v * 2)", "avg(v)", "avg(v::float8)", "avg(v::numeric(8, 2))", "avg(v * INTERVAL '1 hour')",
    "avg(v) FILTER (WHERE k = 'none')", "stddev(v)", "var_pop(v::float8)", "corr(v, v * v)", "covar_pop(v, v)",
    "regr_slope(v * v, v)", "min(k)", "bool_or(v > 9)", "first(v, time)", "last(v, time) FILTER (WHERE k = 'a')",
]  # fmt: skip
MERGING_LIST = ", ".join(f"{call} AS a{at}" for at, call in enumerate(MERGING))


def rounded(rows):
    return sorted(([float(f"{value:.9g}") if isinstance(value, float) else value for value in row] for row in rows), key=str)


class Case(unittest.TestCase):
    node_count = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.stores = "".join(f'[stores.{name}]\nurl = "{cls.cluster.folder}/{name}"\n' for name in ("backups", "archive"))
        cls.nodes = [cls.cluster.add(settings=cls.stores) for _ in range(cls.node_count)]

    def setUp(self):
        self.db, self.queries = self.nodes[-1].connect(options=SESSION), {}
        self.addCleanup(self.db.close)
        run(self.db, "DROP DATABASE IF EXISTS e", "DROP DATABASE IF EXISTS d", "DROP TABLE IF EXISTS public.whole")
        run(self.db, f"CREATE DATABASE d WITH VNODE_DURATION '15d' REPLICA {min(self.node_count, 2)}", f"{KEYED} {CHUNKS}")
        run(self.db, "CREATE TABLE public.whole (time timestamptz, k text, v int, w int) WITH (tsdb.hypertable)")
        self.write(fill(value="n"))

    def write(self, statement):
        run(self.db, statement, statement.replace(" t ", " public.whole "))

    def create(self, name, query, options="timescaledb.continuous"):
        verb = "CREATE OR REPLACE" if name in self.queries else "CREATE"
        run(self.db, f"{verb} MATERIALIZED VIEW {name} WITH ({options}) AS {query}")
        self.queries[name] = query.replace(" t ", " public.whole AS t ")

    def swap(self, *steps):
        """Gives the name `t` to another table, and moves the views to that."""
        run(self.db, *steps)
        for name, query in self.queries.items():
            run(self.db, f"CREATE OR REPLACE MATERIALIZED VIEW {name} AS {query.replace(' public.whole AS t ', ' t ')}")
        run(self.db, DROP_OLD)

    def rows(self, query):
        return self.db.execute(query, prepare=False).fetchall()

    def assert_whole(self, prefix=""):
        for name, query in self.queries.items():
            self.assertEqual(rounded(self.rows(f"TABLE {prefix}{name}")), rounded(self.rows(query)), name)

    def assert_fails(self, sqlstate, statement, db=None):
        with self.assertRaises(psycopg.Error) as caught:
            run(db or self.db, statement)
        self.assertEqual(caught.exception.sqlstate, sqlstate, caught.exception)

    def assert_warned(self, text):
        self.assertIn(text, " ".join(self.db.warnings))
        self.db.warnings.clear()

    def rejects(self, view):
        blocks = self.rows(f"SELECT content FROM _sealed_{view} WHERE kind = 'rejected'")
        return [json.loads(line) for (block,) in blocks for line in block.splitlines()]

    def address(self, db=None):
        info = (db or self.db).info
        return [f"--host={info.host}", f"--port={info.port}", f"--username={info.user}", f"--dbname={info.dbname}"]

    def client(self, program, *arguments, text=None):
        done = subprocess.run([program, *self.address(), *arguments], input=text, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    @contextlib.contextmanager
    def paused_dump(self, db=None):
        """Runs the body while pg_dump is at PADDING. Afterwards the process has its `text` and `errors`."""
        command = ["pg_dump", *self.address(db), "--no-owner", "--schema=d"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as dump:
            start = dump.stdout.read(100_000)
            yield dump
            dump.text, dump.errors = start + dump.stdout.read(), dump.stderr.read()

    def restore(self, dump):
        run(self.db, "DROP DATABASE d")
        self.client("psql", "-qX", "-vON_ERROR_STOP=1", text=dump)


class Local(Case):
    def test_a_backfill_beside_a_policy_reaches_the_view(self):
        self.create("daily", DAILY)
        run(self.db, POLICY)
        eventually(lambda: count(self.db), 5)
        self.write(fill(days="51, 60"))
        self.assert_whole()
        eventually(lambda: count(self.db), 5)
        run(self.db, "REFRESH MATERIALIZED VIEW daily")
        self.assert_whole()

    def test_the_rows_of_an_outage_within_a_chunk_are_merged(self):
        self.create("daily", DAILY)
        run(self.db, "SELECT set_chunk_time_interval('t', INTERVAL '7 days')", DROP)
        self.write(fill(days="21, 39, 2"))
        self.assert_whole()

    def test_a_row_that_is_written_beside_a_drop_is_not_missed(self):
        self.create("daily", DAILY)
        other = self.nodes[0].connect(options=SESSION)
        run(other, "BEGIN", DROP)
        self.write(fill(days="15, 15"))
        self.assert_fails("40001", "COMMIT", other)
        run(self.db, DROP)
        self.assert_whole()

    def test_a_row_that_is_sent_again_is_skipped_or_refused_or_merged(self):
        self.create("daily", DAILY)
        again = fill(days="20, 20")
        run(self.db, DROP, again)
        self.assert_warned("leaves out late rows")
        self.assert_whole()
        run(self.db, DROP, "ALTER MATERIALIZED VIEW daily SET (late_rows = 'refuse')")
        self.assertEqual(self.rows("SELECT row_count FROM _sealed_daily WHERE kind = 'skipped'"), [(1,)])
        self.assert_fails("22008", again)
        self.write(fill("other", "20, 20"))
        run(self.db, "ALTER MATERIALIZED VIEW daily SET (late_rows = 'merge')")
        self.write(again)
        self.assert_whole()

    def test_a_median_stays_right_in_cut_windows_and_its_late_rows_are_kept(self):
        self.write(fill(days="3, 41, 2", value="n * n"))
        self.create("medians", f"SELECT {SHIFTED} AS day, k, {MEDIAN} FROM t GROUP BY 1, 2")
        run(self.db, DROP.replace("11", "20"), fill(days="35, 35", value=777))
        self.write(fill("other", "35, 35"))
        self.assert_whole()
        run(self.db, DROP)
        self.assert_whole()
        self.assertEqual([row["v"] for row in self.rejects("medians")], ["777"])

    def test_each_change_in_the_rest_of_a_sealed_window_is_reported(self):
        self.write("INSERT INTO t VALUES ('2000-01-01 20:00Z', 'a', 1, 1), ('2000-01-02 10:00Z', 'a', 2, 1), ('2000-01-02 11:00Z', 'b', 3, 1)")
        self.create("medians", f"SELECT {SHIFTED} AS day, {MEDIAN} FROM t GROUP BY 1")
        run(self.db, "SELECT drop_chunks('t', older_than => timestamptz '2000-01-02Z', newer_than => timestamptz '1999-01-01Z')")
        self.write("UPDATE t SET v = v + 1 WHERE time > '2001-01-01Z'")
        self.assertEqual(self.db.warnings, [])
        self.assert_fails("22008", "UPDATE t SET time = time + INTERVAL '9 days' WHERE k = 'b'")
        for change in "UPDATE t SET v = -1 WHERE time < '2001-01-01Z'", "DELETE FROM t WHERE k = 'b'", "DELETE FROM t WHERE v < 0":
            run(self.db, change)
            self.assert_warned("does not follow")
        run(self.db, "INSERT INTO t VALUES ('2000-01-04Z', 'c', 4, 1)")
        self.assert_warned("leaves out late rows")
        self.assert_whole()

    def test_each_change_of_a_table_that_is_joined_to_the_rest_of_a_sealed_window_is_reported(self):
        run(self.db, "INSERT INTO t VALUES ('2000-01-01 20:00Z', 'a', 1, 1), ('2000-01-02 10:00Z', 'a', 2, 1)")
        run(self.db, "CREATE TABLE sites (k text PRIMARY KEY, site int)", "INSERT INTO sites VALUES ('a', 1), ('b', 2)")
        self.create("medians", f"SELECT {SHIFTED} AS day, site, {MEDIAN} FROM t JOIN sites USING (k) GROUP BY 1, 2")
        run(self.db, "SELECT drop_chunks('t', older_than => timestamptz '2000-01-02Z', newer_than => timestamptz '1999-01-01Z')")
        for change in "UPDATE sites SET site = 3", "DELETE FROM sites WHERE k = 'b'", "TRUNCATE sites", "INSERT INTO sites VALUES ('a', 4)":
            run(self.db, change)
            self.assert_warned('does not follow changes of "sites"')
        run(self.db, "SELECT drop_chunks('t', older_than => timestamptz '2001-01-01Z')", "UPDATE sites SET site = 5")
        self.assertEqual(self.db.warnings, [])

    def test_a_row_that_moves_into_sealed_times_is_late(self):
        self.create("daily", DAILY, "late_rows = 'refuse'")
        run(self.db, DROP)
        self.assert_fails("22008", "UPDATE t SET time = time - INTERVAL '20 days'")
        self.assert_whole()

    def test_a_history_takes_a_backfill_a_ttl_and_a_further_aggregate(self):
        (until,) = self.rows("SELECT date_trunc('day', now() - INTERVAL '11 days')::text")[0]
        options = f"tsdb.hypertable, tsdb.stored_until = '{until}'"
        run(self.db, f"CREATE TABLE _history_daily (day timestamptz NOT NULL, n bigint, top int) WITH ({options})")
        run(self.db, f"INSERT INTO _history_daily SELECT * FROM ({DAILY}) d WHERE day < '{until}'", DROP)
        self.create("daily", DAILY)
        self.write(fill(days="51, 52"))
        run(self.db, fill("late", "20, 20"), DROP.replace("11", "5"))
        self.assert_whole()
        self.assertEqual([row["k"] for row in self.rejects("daily")], ["late"])
        run(self.db, "ALTER MATERIALIZED VIEW daily SET (ttl = '10y')", "ALTER DATABASE d SET TTL '1d'", "COMPACT DATABASE d")
        self.assert_whole()
        self.create("daily", DAILY.replace(" FROM", ", min(w) AS low FROM"))
        self.assertEqual(self.rows("SELECT count(*), min(low) FROM daily WHERE top > 4"), [(18, None)])

    def test_views_on_a_history_outlive_its_chunks(self):
        by_key = "SELECT k, time_bucket('1 day', time) AS day, avg(v) AS mean FROM t GROUP BY 2, 1"
        (until,) = self.rows("SELECT date_trunc('day', now() - INTERVAL '11 days')::text")[0]
        run(self.db, f"CREATE TABLE _history_daily (k text, day timestamptz NOT NULL, mean numeric) WITH (tsdb.hypertable, tsdb.stored_until = '{until}')")
        run(self.db, f"INSERT INTO _history_daily SELECT * FROM ({by_key}) d WHERE day < '{until}'", DROP)
        self.create("daily", by_key)
        self.write(fill(days="51, 52"))
        run(self.db, DROP.replace("11", "5"))
        uppers = {"merging": "count(*), sum(mean)", "closed": "count(DISTINCT mean)"}
        for view, values in uppers.items():
            run(self.db, f"CREATE MATERIALIZED VIEW {view} AS SELECT time_bucket('3 days', day), k, {values} FROM daily GROUP BY 1, 2")
        before, counts = [self.rows(f"TABLE {view} ORDER BY 1, 2") for view in uppers], [count(self.db, "daily")]
        for days in "20", "1":
            run(self.db, DROP.replace("'t'", "'daily'").replace("11", days))
            counts.append(count(self.db, "daily"))
            self.assertLess(counts[-1], counts[-2])
            self.assertEqual([self.rows(f"TABLE {view} ORDER BY 1, 2") for view in uppers], before)
        self.assertEqual(self.rejects("merging") + self.rejects("closed"), [])

    def test_a_history_below_another_view_keeps_the_windows_that_still_have_rows(self):
        (until,) = self.rows("SELECT date_trunc('day', now() - INTERVAL '11 days')::text")[0]
        run(self.db, f"CREATE TABLE _history_daily (day timestamptz NOT NULL, n bigint, top int) {CHUNKS[:-1]}, tsdb.stored_until = '{until}')")
        run(self.db, f"INSERT INTO _history_daily SELECT * FROM ({DAILY}) d WHERE day < '{until}'", DROP.replace("11", "31"))
        self.create("daily", DAILY)
        run(self.db, "CREATE MATERIALIZED VIEW upper AS SELECT time_bucket('1 day', day), avg(top) FROM daily GROUP BY 1")
        windows = DROP.replace("'t'", "'daily'").replace("11", "21")
        run(self.db, windows, DROP.replace("11", "25"), windows)
        self.assertEqual((count(self.db, "daily"), count(self.db, "upper"), self.rejects("upper")), (12, 20, []))

    def test_each_level_of_a_cascade_has_its_own_retention(self):
        self.create("daily", DAILY)
        self.create("weekly", "SELECT time_bucket('7 days', day) AS week, sum(n) AS n, avg(top) FROM daily GROUP BY 1")
        self.create("monthly", "SELECT time_bucket('28 days', week), median(n) FROM weekly GROUP BY 1")
        before = [self.rows(f"TABLE {view} ORDER BY 1") for view in ("weekly", "monthly")]
        run(self.db, DROP, POLICY.replace("'t'", "'daily'").replace("11", "15"))
        eventually(lambda: count(self.db, "daily"), 7)
        self.assertEqual(self.rows("TABLE weekly ORDER BY 1"), before[0])
        run(self.db, DROP.replace("'t'", "'weekly'"))
        self.assertLess(count(self.db, "weekly"), len(before[0]))
        self.assertEqual(self.rows("TABLE monthly ORDER BY 1"), before[1])

    def test_a_backfill_into_dropped_windows_reaches_the_views_above_that_can_add_it(self):
        sums = "sum(n) AS n, sum(total) AS total, sum(real) AS real, sum(exact) AS exact, max(top) AS top"
        self.create("daily", DAILY.replace(" FROM", ", sum(v) AS total, sum(v / 2.0::float8) AS real, sum(v::numeric) AS exact FROM"))
        days = self.queries.pop("daily")
        self.create("weekly", f"SELECT time_bucket('7 days', day) AS week, {sums} FROM daily GROUP BY 1")
        weeks = self.queries.pop("weekly").replace("daily", f"({days}) d")
        self.create("monthly", f"SELECT time_bucket('28 days', week), {sums} FROM weekly GROUP BY 1")
        self.queries["monthly"] = self.queries["monthly"].replace("weekly", f"({weeks}) w")
        drops = DROP, DROP.replace("'t'", "'daily'"), DROP.replace("'t'", "'weekly'")
        run(self.db, *drops)
        self.write(fill("b", "30, 36", 77))
        self.assertEqual(self.db.warnings, [])
        run(self.db, fill("a", "32, 32"))
        self.assert_warned('"daily" leaves out late rows')
        self.assert_whole()
        run(self.db, *drops, "REFRESH MATERIALIZED VIEW monthly")
        self.assert_whole()

    def test_a_backfill_into_dropped_windows_is_reported_where_it_would_falsify_the_view_above(self):
        self.create("daily", DAILY)
        ends = ["avg(n) FROM daily", "count(*) FROM daily", "max(n) FROM daily", "sum(top) FROM daily", "sum(n) FROM daily WHERE top > 1"]
        for at, end in enumerate(ends):
            self.create(f"v{at}", f"SELECT time_bucket('7 days', day), {end} GROUP BY 1")
        before = [self.rows(f"TABLE v{at} ORDER BY 1") for at in range(len(ends))]
        run(self.db, DROP, DROP.replace("'t'", "'daily'"), fill("b", "30, 30", 77))
        for at, rows in enumerate(before):
            self.assertIn(f'"v{at}" may leave out late rows', " ".join(self.db.warnings))
            self.assertEqual(self.rows(f"TABLE v{at} ORDER BY 1"), rows)

    def test_views_with_a_ttl_outlive_the_ttl_of_their_database(self):
        self.create("daily", DAILY)
        self.create("spread", f"SELECT {SHIFTED}, stddev(v) FROM t WHERE w > 0 GROUP BY 1", "ttl = '10y'")
        run(self.db, f"CREATE MATERIALIZED VIEW brief AS {DAILY.replace('max', 'stddev')}", DROP.replace("11", "33"))
        run(self.db, "ALTER MATERIALIZED VIEW daily SET (ttl = '10y')", "ALTER DATABASE d SET TTL '5d'")
        self.assertEqual(count(self.db, "brief"), 2)
        for step in "SELECT 1", "COMPACT DATABASE d", "ALTER DATABASE d SET TTL 'INF'":
            run(self.db, step)
            self.assert_whole()
        self.assertLessEqual(count(self.db), 10)

    def test_a_drop_that_meets_a_limit_commits_in_parts(self):
        body = "BEGIN IF nextval('d.calls') IN (1, 2) THEN RAISE SQLSTATE '54000'; END IF; RETURN v; END"
        run(self.db, "CREATE SEQUENCE calls", f"CREATE FUNCTION f(v int) RETURNS int LANGUAGE plpgsql AS $${body}$$")
        self.create("daily", DAILY.replace("max(v)", "max(f(v))"))
        self.assertEqual((len(self.rows(DROP)), count(self.db)), (15, 5))
        self.assertGreater(count(self.db, "_sealed_daily WHERE kind = 'states'"), 1)
        self.assert_whole()

    def test_a_repeatable_read_misses_no_rows_that_are_sealed_meanwhile(self):
        self.create("daily", DAILY)
        run(self.db, DROP.replace("11", "30"), "BEGIN ISOLATION LEVEL REPEATABLE READ", "TABLE daily")
        run(self.nodes[0].connect(options=SESSION), DROP)
        self.assert_whole()

    def test_an_enum_keeps_the_order_that_a_view_has_sealed(self):
        run(self.db, "CREATE TYPE level AS ENUM ('low', 'a')")
        self.create("daily", DAILY.replace("max(v)", "max(k::level)"))
        run(self.db, DROP, "ALTER TYPE level ADD VALUE 'top'")
        self.assert_fails("0A000", "ALTER TYPE level ADD VALUE 'middle' BEFORE 'a'")
        self.assert_whole()

    def test_a_view_that_fails_holds_back_expiry(self):
        self.create("broken", "SELECT time_bucket('1 day', time), sum(1 / (v - 40)) FROM t GROUP BY 1", "ttl = 'INF'")
        self.assert_fails("22012", DROP)
        run(self.db, "ALTER DATABASE d SET TTL '1d'", "COMPACT DATABASE d", "ALTER DATABASE d SET TTL 'INF'")
        self.assert_warned("22012")
        self.assertEqual(count(self.db), 20)

    def test_sealed_windows_follow_wider_types_and_refuse_a_narrower_one(self):
        self.create("daily", DAILY.replace(" FROM", ", avg(v), sum(v) FROM"))
        for form, value in ("bigint", 5_000_000_000), ("float8", 123456789.125):
            run(self.db, DROP)
            self.write(f"ALTER TABLE t ALTER v TYPE {form} USING v + 0")
            self.write(fill(form, "20, 21", value))
        run(self.db, DROP)
        self.assert_fails("0A000", "ALTER TABLE t ALTER v TYPE real")
        self.assert_whole()

    def test_a_further_aggregate_is_null_in_sealed_windows(self):
        self.create("daily", DAILY)
        run(self.db, DROP)
        self.create("daily", wider := DAILY.replace(" FROM", ", count(w) AS further, max(v + 1) FROM"))
        run(self.db, fill("late", "20, 20"), DROP.replace("11", "5"))
        self.assertEqual(self.rows("SELECT sum(n), count(top), count(further), count(max) FROM daily"), [(21, 20, 5, 5)])
        self.assertEqual(count(self.db, "daily WHERE further IS NULL"), 15)
        for old, new in ("GROUP", "WHERE v > 1 GROUP"), ("max(v)", "max(2 * v)"):
            self.assert_fails("0A000", f"CREATE OR REPLACE MATERIALIZED VIEW daily AS {wider.replace(old, new)}")

    def test_a_plain_view_below_sealed_windows_is_replaced_only_if_they_fit(self):
        below = "CREATE OR REPLACE VIEW scaled AS SELECT time, {} AS v FROM t {}"
        run(self.db, below.format("v", ""), f"CREATE MATERIALIZED VIEW daily AS {DAILY.replace(' t ', ' scaled ')}", DROP)
        self.assert_fails("0A000", below.format("v", "LIMIT 100"))
        self.assert_fails("0A000", below.format("k", ""))
        run(self.db, below.format("v * 100", "WHERE v = 2"))
        self.assertEqual(self.rows("SELECT count(*), min(top), max(top) FROM daily"), [(16, 12, 200)])

    def test_sealed_windows_survive_renames_a_backup_and_a_dump_in_their_zone(self):
        run(self.db, "SET timezone = 'Asia/Kolkata'")
        self.create("days", "SELECT date_trunc('day', time), k, sum(w) AS w, avg(v) FROM t GROUP BY 1, 2")
        run(self.db, "RESET timezone", "SELECT drop_chunks('t', newer_than => INTERVAL '21 days')", fill(days="20, 20"))
        self.assert_fails("55000", "TABLE days")
        run(self.db, "ALTER TABLE t RENAME v TO value", "ALTER MATERIALIZED VIEW days RENAME TO local_days")
        self.queries = {"local_days": self.queries["days"]}
        run(self.db, "BACKUP DATABASE d TO 'backups'", "RESTORE DATABASE d AS e FROM 'backups'")
        self.restore(self.client("pg_dump", "--no-owner", "--schema=d"))
        run(self.db, DROP, "SET timezone = 'Asia/Kolkata'")
        self.assert_whole()
        self.assert_whole("e.")

    def test_a_drop_waits_for_a_dump(self):
        self.create("daily", DAILY)
        run(self.db, done := DROP.replace("11", "30"), PADDING)
        other = self.nodes[0].connect(options=SESSION)
        with self.paused_dump() as dump:
            run(other, f"SET LOCAL lock_timeout = 50; {done}")
            self.assert_fails("55P03", f"SET LOCAL lock_timeout = 50; {DROP}", other)
        run(other, DROP)
        self.assertEqual((dump.returncode, count(self.db)), (0, 5))
        self.restore(dump.text)
        self.assert_whole()

    def test_a_dump_has_the_rows_past_the_ttl_that_a_view_needs(self):
        self.create("spread", f"SELECT {SHIFTED}, stddev(v) FROM t WHERE w > 0 GROUP BY 1", "ttl = '10y'")
        run(self.db, "ALTER DATABASE d SET TTL '21d'", "COMPACT DATABASE d", "ALTER DATABASE d SET TTL '5d'")
        self.restore(self.client("pg_dump", "--no-owner", "--schema=d"))
        run(self.db, "ALTER DATABASE d SET TTL '5d'", "COMPACT DATABASE d")
        self.assertEqual(count(self.db), 2)
        self.assert_whole()

    def test_a_new_definition_must_fit_the_hidden_rows_that_a_view_needs(self):
        self.create("spread", f"SELECT {SHIFTED}, stddev(v) FROM t WHERE w > 0 GROUP BY 1", "ttl = '10y'")
        run(self.db, "ALTER DATABASE d SET TTL '11d'")
        self.assert_fails("23514", "ALTER TABLE t ADD CHECK (v < 15)")
        self.assert_fails("22003", "ALTER TABLE t ALTER w TYPE smallint USING v * 1000")
        run(self.db, "BEGIN", "ALTER TABLE t ADD id uuid NOT NULL DEFAULT gen_random_uuid()", "COMMIT")
        run(self.nodes[0].connect(options=SESSION), fill("b", "2, 2", "NULL"))
        self.restore(self.client("pg_dump", "--no-owner", "--schema=d"))
        self.assert_whole()

    def test_a_view_gets_no_ttl_over_hidden_rows_that_break_a_constraint(self):
        self.write(fill("b", "30, 30", "NULL"))
        self.create("spread", SPREAD)
        run(self.db, "CREATE TABLE keys (k text PRIMARY KEY)", "INSERT INTO keys VALUES ('a')", "ALTER DATABASE d SET TTL '11d'")
        longer = "ALTER MATERIALIZED VIEW spread SET (ttl = '10y')"
        for sqlstate, add, drop in (
            ("23514", "ADD CONSTRAINT c CHECK (v < 15)", "DROP CONSTRAINT c"),
            ("23502", "ALTER v SET NOT NULL", "ALTER v DROP NOT NULL"),
            ("23503", "ADD CONSTRAINT c FOREIGN KEY (k) REFERENCES keys", "DROP CONSTRAINT c"),
        ):
            run(self.db, f"ALTER TABLE t {add}")
            self.assert_fails(sqlstate, longer)
            self.assert_fails(sqlstate, f"CREATE MATERIALIZED VIEW other WITH (ttl = 'INF') AS {SPREAD}")
            run(self.db, f"ALTER TABLE t {drop}")
        run(self.db, "ALTER TABLE t ADD CHECK (v < 15) NOT VALID, ADD CHECK (v > 0)", longer)
        self.restore(self.client("pg_dump", "--no-owner", "--schema=d"))
        self.assert_whole()

    def test_no_option_of_a_database_makes_a_view_need_rows_that_break_a_constraint(self):
        self.create("daily", DAILY, "ttl = '9d'")
        run(self.db, DROP.replace("11", "35"), "ALTER DATABASE d SET TTL '11d'", "ALTER TABLE t ADD CHECK (v < 15)")
        for option in "TTL '5d'", "DOWNSAMPLE '1d:10y'":
            self.assert_fails("23514", f"ALTER DATABASE d SET {option}")
        self.assert_fails("23514", "ALTER DATABASE d SET TTL 'INF'")
        run(self.db, "ALTER TABLE t DROP CONSTRAINT t_v_check", "ALTER DATABASE d SET TTL 'INF'", "DELETE FROM t WHERE v >= 15")
        run(self.db, "ALTER TABLE t ADD CHECK (v < 15)", "ALTER DATABASE d SET TTL '5d'")

    def test_the_sealed_rows_of_a_restored_table_without_a_key_count_once(self):
        run(self.db, *KEYLESS, BACKUP)
        self.create("daily", DAILY)
        self.create("medians", f"SELECT {SHIFTED} AS day, {MEDIAN} FROM t GROUP BY 1")
        for steps in SWAP, (SET_ASIDE, "RESTORE TABLE d.t FROM 'backups'"):
            self.swap(DROP, *steps)
            self.assertEqual(count(self.db), 20)
            self.assert_whole()
        run(self.db, DROP)
        self.assert_whole()
        self.assertEqual(self.rejects("daily"), [])

    def test_a_view_moves_to_another_table_together_with_its_states_or_not_at_all(self):
        run(self.db, *KEYLESS, BACKUP)
        self.create("daily", DAILY)
        run(self.db, DROP, SET_ASIDE, f"CREATE TABLE t ({COLUMNS}) USING heap")
        move = f"CREATE OR REPLACE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {DAILY}"
        self.assert_fails("55000", move)
        self.assert_fails("2BP01", DROP_OLD)
        self.swap("DROP TABLE t", "RESTORE TABLE d.t FROM 'backups'")
        self.assert_whole()

    def test_the_sealed_rows_of_a_restored_table_count_once_above_a_plain_view(self):
        below = "CREATE OR REPLACE VIEW below AS SELECT time, v FROM t"
        run(self.db, *KEYLESS, BACKUP, below, f"CREATE MATERIALIZED VIEW daily AS {DAILY.replace(' t ', ' below ')}")
        before = self.rows("TABLE daily ORDER BY 1")
        self.swap(DROP, *SWAP, below)
        self.assertEqual(self.rows("TABLE daily ORDER BY 1"), before)

    def test_the_late_rows_of_a_restored_table_without_a_key_go_on_counting(self):
        run(self.db, *KEYLESS)
        self.create("daily", DAILY, "late_rows = 'merge'")
        run(self.db, DROP)
        self.write(fill(days="20, 21"))
        self.swap(BACKUP, *SWAP)
        self.assert_whole()

    def test_views_keep_their_windows_past_the_ttl_over_a_restored_table(self):
        self.create("daily", DAILY, "ttl = '10y'")
        self.create("spread", SPREAD, "ttl = '10y'")
        self.swap("ALTER DATABASE d SET TTL '31d'", BACKUP, *SWAP)
        self.assert_whole()
        run(self.db, "ALTER DATABASE d SET TTL '1d'", "COMPACT DATABASE d")
        self.assert_whole()

    def test_no_table_takes_the_place_of_one_with_the_downsampled_windows_of_a_view(self):
        run(self.db, *KEYLESS)
        self.create("daily", DAILY, "ttl = '10y'")
        run(self.db, "ALTER DATABASE d SET TTL '11d'", "COMPACT DATABASE d", BACKUP, *SWAP)
        self.assert_fails("0A000", f"CREATE OR REPLACE MATERIALIZED VIEW daily AS {DAILY}")
        self.assert_whole()

    def test_a_table_with_sealed_rows_does_not_become_ordinary(self):
        # The chunk of the present week would stay.
        rows = fill(days="10, 40, 2", value="n")
        run(self.db, "DELETE FROM public.whole WHERE v < 10")
        run(self.db, "DROP TABLE t", "CREATE TABLE t (time timestamptz NOT NULL, k text, v bigint, w bigint)", rows)
        self.create("daily", DAILY.replace("GROUP", "WHERE w > 0 GROUP"))
        run(self.db, DROP.replace("11", "-30"))
        self.assertEqual(count(self.db), 0)
        self.assert_fails("42P16", "ALTER TABLE t ADD PRIMARY KEY (v)")
        self.assert_whole()

    def test_states_in_another_database_are_closed_to_those_who_may_not_read_the_rows(self):
        run(self.db, "CREATE DATABASE e", "CREATE ROLE r", "CREATE USER u", "GRANT r TO u", "GRANT ALL ON DATABASE e TO r")
        self.create("e.daily", DAILY)
        self.assert_fails("0A000", DROP)
        run(self.db, "REVOKE ALL ON DATABASE e FROM r", "GRANT READ ON DATABASE e TO r", DROP)
        self.assert_whole()
        reader = self.enterContext(self.nodes[-1].connect(user="u"))
        self.assert_fails("42501", "TABLE e._sealed_daily", reader)
        run(self.db, "GRANT ALL ON DATABASE e TO r")
        self.assert_fails("42501", "ALTER TABLE e._sealed_daily RENAME TO opened", reader)

    def test_states_that_are_damaged_or_of_another_query_give_an_error(self):
        self.create("daily", DAILY)
        run(self.db, DROP, "CREATE TABLE _sealed_other AS TABLE _sealed_daily")
        self.create("other", DAILY.replace("max", "min"))
        self.assert_fails("55000", "TABLE other")
        run(self.db, "UPDATE _sealed_daily SET content = '\\x01ffffffff', row_count = 0 WHERE kind = 'states'")
        self.assert_fails("XX001", "TABLE daily")

    def test_the_states_of_version_1_give_the_results_of_their_rows(self):
        self.client("psql", "-qX", "-vON_ERROR_STOP=1", f"--file={FIXTURE}")
        for view in "own", "pg", "medians":
            self.assertEqual(rounded(self.rows(f"TABLE e.{view}")), rounded(self.rows(f"TABLE e.{view}_whole")))


class Standby(Case):
    def test_a_dump_fails_rather_than_miss_what_the_primary_seals(self):
        self.create("daily", DAILY)
        run(self.db, PADDING)
        archive(self.db)
        standby = self.enterContext(clusters.Cluster(sys.argv[1])).add(settings=self.stores).connect(options=SESSION)
        run(standby, "RESTORE ALL FROM 'archive' FOLLOW")
        for drop in DROP.replace("11", "30"), DROP:
            with self.paused_dump(standby) as dump:
                run(self.db, drop)
                eventually(lambda: count(standby), count(self.db))
            self.assertIn('"daily" has sealed rows since the dump began', dump.errors)
        with self.paused_dump(standby) as dump:
            self.assertIsNone(dump.poll())
        self.restore(dump.text)
        self.assert_whole()


class ThreeNodes(Local):
    node_count = 3

    def test_each_kind_of_state_merges_by_the_current_rules_and_by_the_old_ones(self):
        for mark, key, days in ("/* cnosdb.dialect = cnosdb */", "b", "13, 29, 4"), ("", "c", "15, 31, 4"):
            run(self.db, "TRUNCATE t, public.whole")
            self.write(fill(value="n"))
            for name, query in ("windows", f"{SHIFTED} AS day, {MERGING_LIST} FROM t GROUP BY 1"), ("total", f"{MERGING_LIST} FROM t WHERE w = 1"):
                self.create(name, f"{mark} SELECT {query}", "keep_pruned = false")
                run(self.db, f"CREATE VIEW {name}_whole AS {self.queries[name]}")
                self.queries[name] = f"TABLE {name}_whole"
            before = self.rows(old := "SELECT * FROM windows ORDER BY day LIMIT 5")
            run(self.db, DROP)
            self.assertEqual(self.rows(old), before)
            self.write(fill(key, days, "n % 7"))
            self.assert_whole()
            run(self.db, "DROP MATERIALIZED VIEW windows, total", "DROP VIEW windows_whole, total_whole")

    def test_a_value_that_exceeds_a_row_is_sealed_in_parts(self):
        noise = "SELECT string_agg(md5(n::text), '' ORDER BY n) AS text FROM generate_series(1, 300000) g(n)"
        self.create("large", f"SELECT time_bucket('1 day', time), md5(max(text)) FROM t CROSS JOIN ({noise}) s WHERE v = 40 GROUP BY 1")
        run(self.db, DROP)
        self.assertGreater(count(self.db, "_sealed_large WHERE kind = 'more'"), 0)
        self.assert_whole()


if __name__ == "__main__":
    feed_kit.main()
