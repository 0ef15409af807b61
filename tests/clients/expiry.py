"""Expiry loses nothing that windows, copies and subscribers must keep: expiry.py CNOSDB_BINARY [TEST…]

`make test-all` runs all classes but ThreeNodes.
"""

import shutil
import subprocess
import sys
import unittest

import clusters
import feed_kit
import node
import psycopg
import publications
import subscriptions
from feed_kit import SESSION, contents, eventually

COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, v int, w int"
KEYED = f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY (time, k))"
CHUNKS = "WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day')"
SERIES = "DROP TABLE t; CREATE TABLE t (v BIGINT, w BIGINT, TAGS(k)) WITH (chunk_interval = '1 day')"
POLICY = "SELECT add_retention_policy('t', INTERVAL '11 days', schedule_interval => INTERVAL '1 second')"
DROP = "SELECT drop_chunks('t', older_than => INTERVAL '11 days')"
VIEW = "CREATE MATERIALIZED VIEW daily AS SELECT time_bucket('1 day', time) AS day, count(*) AS n, max(v) FROM t GROUP BY 1"
REWRITE = "ALTER TABLE t ALTER v TYPE bigint USING v + 0"
NARROW = "ALTER TABLE t ALTER v TYPE smallint"
# A TTL of three days hides such a row in a moment.
EXPIRING = "now() - INTERVAL '72 hours' + INTERVAL '3 seconds'"
DOWNSAMPLE = "ALTER DATABASE d SET DOWNSAMPLE '1d:10y'", "ALTER DATABASE d SET TTL '21d'", "COMPACT DATABASE d"
KEEP = "COPY INTO STORE 'lake' FROM DATABASE d FILE_FORMAT = (type = 'ICEBERG') COPY_OPTIONS = (keep_expired = true)"


def fill(key="a", days="2, 40, 2", value=1):
    """Returns an INSERT of a row for each of some past days: by default 20, of which 5 are newer than 11 days."""
    time = "date_trunc('day', now()) + INTERVAL '12 hours' - n * INTERVAL '1 day'"
    return f"INSERT INTO t (time, k, v, w) SELECT {time}, '{key}', {value}, 1 FROM generate_series({days}) AS g(n)"


def run(db, *statements):
    for statement in statements:
        db.execute(statement, prepare=False)


def count(db, source="t"):
    return db.execute(f"SELECT count(*) FROM {source}", prepare=False).fetchone()[0]


class Local(unittest.TestCase):
    node_count = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        stores = "".join(f'[stores.{name}]\nurl = "{cls.cluster.folder}/{name}"\n' for name in ("lake", "backups", "cold", "whole"))
        cls.nodes = [cls.cluster.add(settings=stores) for _ in range(cls.node_count)]

    def setUp(self):
        options = f"VNODE_DURATION '10d' REPLICA {min(self.node_count, 2)}"
        run(self.nodes[0].connect(), "DROP DATABASE IF EXISTS d", "DROP DATABASE IF EXISTS e", f"CREATE DATABASE d WITH {options}")
        self.lake = self.cluster.folder / "lake/cnosdb/d/t"
        shutil.rmtree(self.lake, ignore_errors=True)
        self.db = self.nodes[-1].connect(options=SESSION)
        run(self.db, f"{KEYED} {CHUNKS}", fill())

    def days(self, table="t"):
        query = f"SELECT sum(v), min(v), avg(v), last(v, time) FROM {table} GROUP BY time_bucket('1 day', time)"
        return self.db.execute(query, prepare=False).fetchall()

    def copied(self):
        """Returns the number of rows in the Iceberg copy, and the sum of `v`."""
        from pyiceberg.table import StaticTable

        rows = StaticTable.from_metadata(str(self.lake)).scan().to_arrow()
        return len(rows), sum(rows["v"].to_pylist())

    def assert_warned(self, text):
        self.assertIn(text, " ".join(self.db.warnings))

    def test_a_policy_keeps_the_downsampled_days_until_downsampling_is_off(self):
        run(self.db, *DOWNSAMPLE, POLICY)
        eventually(lambda: count(self.db), 5)
        run(self.db, "COMPACT DATABASE d", "ALTER DATABASE d SET TTL 'INF'", fill("late", "12, 12"))
        eventually(lambda: count(self.db), 5)
        self.assertEqual(len(self.days()), 20)
        run(self.db, "SELECT remove_retention_policy('t')", "ALTER DATABASE d SET DOWNSAMPLE 'off'")
        self.assertEqual(count(self.db), 5)
        run(self.db, DROP, fill("late", "19, 19"))
        self.assertEqual(count(self.db), 6)

    def test_a_drop_keeps_the_days_that_a_policy_has_hidden_and_a_restored_table_lacks_their_rows(self):
        run(self.db, *DOWNSAMPLE, POLICY)
        eventually(lambda: count(self.db), 5)
        run(self.db, "SELECT remove_retention_policy('t')", POLICY.replace("1 second", "1 day"))
        run(self.db, fill("late", "19, 19"), DROP.replace("11", "9"))
        self.assertEqual((count(self.db), len(self.days())), (4, 21))
        run(self.db, "BACKUP DATABASE d TO 'backups'", "RESTORE TABLE d.t AS d.u FROM 'backups'")
        self.assertEqual(count(self.db, "u"), 4)

    def test_the_policy_of_a_series_table_spares_its_view_and_other_tables(self):
        run(self.db, SERIES, fill(), "CREATE TABLE other USING series AS SELECT * FROM t", VIEW, POLICY)
        eventually(lambda: count(self.db), 5)
        self.assertEqual([count(self.db, name) for name in ("daily", "other", "timescaledb_information.jobs")], [20, 20, 1])
        run(self.db, "SELECT remove_retention_policy('t')", DROP.replace("11", "5"))
        self.assertEqual((count(self.db), count(self.db, "daily")), (2, 20))

    def test_a_series_table_refuses_rows_for_its_hidden_chunks(self):
        run(self.db, SERIES, fill(), *DOWNSAMPLE, POLICY)
        eventually(lambda: count(self.db), 5)
        for conflict in "", " ON CONFLICT DO NOTHING":
            self.assertRaises(psycopg.errors.DatetimeFieldOverflow, self.db.execute, fill("late", "15, 15") + conflict)
        self.assertEqual(len(self.days()), 20)
        run(self.db, "SELECT remove_retention_policy('t')", "ALTER DATABASE d SET DOWNSAMPLE 'off'", "BEGIN", DROP, fill("late", "15, 15"), "COMMIT")
        self.assertEqual(count(self.db), 6)

    def test_a_drop_spares_the_downsampled_days_and_its_chunks_can_be_loaded_again(self):
        run(self.db, *DOWNSAMPLE, DROP, fill(days="12, 12"))
        self.assertEqual((count(self.db), len(self.days())), (6, 20))

    def test_a_drop_keeps_the_downsampled_days_of_a_view_and_shows_late_rows(self):
        run(self.db, VIEW, *DOWNSAMPLE, DROP)
        self.assertEqual((count(self.db), count(self.db, "daily")), (5, 20))
        run(self.db, fill("late", "15, 15"))
        self.assertEqual((count(self.db), count(self.db, "t WHERE k = 'late'"), count(self.db, "daily")), (6, 1, 21))
        run(self.db, DROP, fill(days="12, 20, 2"), DROP)
        self.assertRaises(psycopg.errors.DatetimeFieldOverflow, self.db.execute, "UPDATE t SET time = time - INTERVAL '5 days'")
        run(self.db, "ALTER DATABASE d SET DOWNSAMPLE 'off'")
        self.assert_warned("visible until the next drop")
        self.assertEqual(count(self.db, "daily WHERE n = 1"), 11)

    def hide(self, table=None):
        """Leaves 5 of the 20 rows visible, and 5 hidden within the TTL."""
        if table:
            run(self.db, "DROP TABLE t", table, fill())
        run(self.db, VIEW, *DOWNSAMPLE, DROP)

    def totals(self):
        """Returns the number of visible rows, and the sum of `v` in all windows."""
        return count(self.db), sum(day[0] for day in self.days())

    def test_late_rows_show_no_dropped_ones_by_any_way_of_writing_and_go_with_the_next_drop(self):
        self.hide()
        (day,) = self.db.execute("SELECT date_trunc('day', now()) - INTERVAL '19 days'").fetchone()
        with self.db.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write_row((day, "copied", 10, 1))
        run(self.db, f"INSERT INTO t VALUES ('{day}', 'one', 10, 1)", fill("a", "18, 18", 11) + " ON CONFLICT DO NOTHING")
        run(self.db, "BEGIN", fill("own", "16, 16", 10), "UPDATE t SET time = time - INTERVAL '1 hour' WHERE k = 'own'", "COMMIT")
        for change in "SELECT 1", "COMPACT DATABASE d", "ALTER DATABASE d SET TTL '22d'", REWRITE, f"BEGIN; {REWRITE}; COMMIT":
            run(self.db, change)
            self.assertEqual((self.totals(), count(self.db, "show_chunks('t')")), ((9, 60), 8), change)
        self.assertEqual(self.db.execute("SELECT k FROM t ORDER BY time, k LIMIT 2").fetchall(), [("copied",), ("one",)])
        self.assertEqual(count(self.db, "(SELECT DISTINCT ON (k) k FROM t ORDER BY k, time DESC) s"), 4)
        self.assertEqual(count(self.db, "(SELECT stddev(v) FROM t GROUP BY time_bucket('1 day', time)) s"), 8)
        run(self.db, "BACKUP DATABASE d TO 'backups'", "RESTORE TABLE d.t AS d.u FROM 'backups'", "RESTORE DATABASE d AS e FROM 'backups'")
        self.assertEqual((count(self.db, "u"), count(self.db, "e.t")), (9, 9))
        run(self.db, DROP.replace("11", "17"), fill("later", "20, 20"))
        self.assertEqual(self.totals(), (7, 61))

    def test_changes_of_late_rows_without_a_key_leave_the_dropped_rows_of_their_time_in_the_windows(self):
        self.hide(f"CREATE TABLE t ({COLUMNS}) {CHUNKS}")
        run(self.db, fill("a", "14, 16, 2", 10), "UPDATE t SET v = 100 WHERE v = 10")
        self.assertEqual(self.totals(), (7, 220))
        run(self.db, "DELETE FROM t WHERE v = 100 AND time < now() - INTERVAL '15 days'", "ALTER MATERIALIZED VIEW daily SET (ttl = 'INF')")
        run(self.db, "ALTER TABLE t ADD id uuid DEFAULT gen_random_uuid()")
        self.assertEqual((self.totals(), count(self.db, "t WHERE id IS NULL")), ((6, 120), 0))

    def test_a_late_row_replaces_the_dropped_one_with_its_key_although_storage_has_no_key(self):
        self.hide(f"CREATE TABLE t ({COLUMNS}, r float8 DEFAULT 0, UNIQUE (time, r)) {CHUNKS}")
        run(self.db, fill("b", "14, 14", 10), fill("c", "14, 16, 2", 100) + " ON CONFLICT DO NOTHING")
        self.assertEqual(self.totals(), (7, 128))
        self.assertRaises(psycopg.errors.UniqueViolation, self.db.execute, "UPDATE t SET time = time - INTERVAL '2 days' WHERE k = 'c'")

    def test_a_drop_takes_no_row_that_an_open_transaction_has_moved_to_hidden_chunks(self):
        self.hide()
        run(self.db, fill("late", "15, 15"), "BEGIN", "UPDATE t SET time = time - INTERVAL '15 days' WHERE time::date = current_date - 2")
        run(self.nodes[0].connect(options=SESSION), DROP)
        self.assertRaises(psycopg.errors.SerializationFailure, self.db.execute, "COMMIT")
        self.assertEqual(self.totals(), (5, 21))

    def test_a_block_fails_if_a_drop_has_hidden_the_times_of_its_rows(self):
        run(self.db, VIEW, KEEP, *DOWNSAMPLE)
        other = self.nodes[0].connect(options=SESSION)
        for days, statements in {
            19: [fill("late", "20, 20")],
            17: ["UPDATE t SET v = 7 WHERE time < now() - INTERVAL '17 days'"],
            15: [fill("late", "16, 16"), REWRITE],
            13: [REWRITE, fill("late", "14, 14")],
        }.items():
            with self.subTest(days):
                run(self.db, "BEGIN", *statements)
                run(other, DROP.replace("11", str(days)))
                self.assertRaises(psycopg.errors.SerializationFailure, self.db.execute, "COMMIT")
        run(self.db, "BEGIN", fill("new", "1, 1"))
        run(other, DROP)
        run(self.db, fill("late", "20, 20"), "COMMIT", KEEP)
        self.assertEqual((self.totals(), self.copied()), ((7, 22), (22, 22)))

    def test_a_copy_that_a_drop_overtakes_has_visible_rows_or_fails(self):
        other = self.nodes[0].connect(options=SESSION)

        def copy_beside_drop():
            with self.db.cursor().copy("COPY t (time, k, v) FROM STDIN") as copy:
                copy.write_row(other.execute("SELECT now() - INTERVAL '15 days', 'late', 1").fetchone())
                run(other, DROP)

        run(self.db, VIEW, *DOWNSAMPLE)
        copy_beside_drop()
        self.assertEqual(count(self.db), 6)
        run(self.db, "DROP MATERIALIZED VIEW daily", SERIES, fill(days="2, 20, 2"), VIEW)
        self.assertRaises(psycopg.errors.SerializationFailure, copy_beside_drop)

    def test_many_drops_within_hidden_chunks_take_only_their_late_rows(self):
        run(self.db, VIEW, DOWNSAMPLE[0], "ALTER DATABASE d SET TTL '100d'", DROP, fill("late", "12, 40"))
        for day in range(12, 29):
            run(self.db, f"SELECT drop_chunks('t', older_than => INTERVAL '{day - 1} days', newer_than => INTERVAL '{day + 1} days')")
        self.assertEqual(count(self.db, "t WHERE k = 'late'"), 12)

    def test_a_call_drops_late_rows_after_their_policy_is_gone_and_other_steps_show_no_dropped_rows(self):
        run(self.db, *DOWNSAMPLE, POLICY)
        eventually(lambda: count(self.db), 5)
        run(self.db, "SELECT remove_retention_policy('t')", fill("late", "15, 15"))
        run(self.db, "ALTER DATABASE d SET DOWNSAMPLE '1d:20y'")
        self.assertEqual(self.totals(), (6, 21))
        run(self.db, DROP)
        self.assertEqual(self.totals(), (5, 21))

    def test_two_first_late_rows_cannot_take_one_key_and_a_drop_takes_no_uncommitted_one(self):
        self.hide()
        other = self.nodes[0].connect(options=SESSION)
        run(self.db, "BEGIN", fill("x", "15, 15"))
        # A small INSERT waits for the key, as in PostgreSQL. COPY takes no row locks, so it overtakes the transaction.
        run(other, "SET lock_timeout = '100ms'")
        self.assertRaises(psycopg.errors.LockNotAvailable, run, other, fill("x", "15, 15"))
        run(other, "RESET lock_timeout")
        with other.cursor().copy("COPY t (time, k, v, w) FROM STDIN") as copy:
            copy.write_row(self.db.execute("SELECT time, k, v, w FROM t WHERE k = 'x'").fetchone())
        self.assertRaises((psycopg.errors.SerializationFailure, psycopg.errors.UniqueViolation), self.db.execute, "COMMIT")
        run(self.db, "BEGIN", fill("y", "15, 15"))
        run(other, DROP)
        self.assertRaises((psycopg.errors.SerializationFailure, psycopg.errors.UniqueViolation), self.db.execute, "COMMIT")
        self.assertEqual(self.totals(), (5, 21))

    def test_windows_have_the_late_rows_that_are_older_than_their_step(self):
        run(self.db, VIEW, "ALTER DATABASE d SET DOWNSAMPLE '1m:15d, 1d:10y'", *DOWNSAMPLE[1:], DROP, fill("late", "19, 19", 7))
        self.assertEqual(count(self.db, "(SELECT sum(v) AS v FROM t GROUP BY time_bucket('1 minute', time)) s WHERE v = 7"), 1)

    def test_a_dump_warns_of_the_windows_of_hidden_chunks(self):
        run(self.db, VIEW, DOWNSAMPLE[0], "ALTER DATABASE d SET TTL '100d'", DROP)
        dump = subprocess.run(["pg_dump", "--schema=d", self.nodes[0].url], capture_output=True, text=True, check=True)
        self.assertIn('schema "d" has downsampled history, which a dump holds only if', dump.stderr)

    def test_a_drop_in_a_transaction_takes_its_own_rows_and_none_of_later_writers(self):
        run(self.db, "BEGIN", fill("own", "51, 51"), DROP)
        self.assertEqual(count(self.db), 5)
        run(self.nodes[0].connect(options=SESSION), fill("late", "15, 15"))
        self.assertRaises(psycopg.errors.SerializationFailure, self.db.execute, "COMMIT")
        self.assertEqual(count(self.db), 21)

    def test_a_rewrite_keeps_the_rows_that_the_ttl_hides(self):
        run(self.db, "CREATE TABLE plain (time timestamptz, k text, v bigint) USING series", "INSERT INTO plain SELECT time, k, v FROM t")
        run(self.db, "ALTER DATABASE d SET TTL '11d'", REWRITE, "ALTER TABLE t ALTER time TYPE timestamp")
        shift = "ALTER TABLE t ALTER time TYPE timestamp USING time - INTERVAL '{}'"
        self.assertRaises(psycopg.errors.DatetimeFieldOverflow, self.db.execute, shift.format("5 days"))
        run(self.db, shift.format("1 hour"), "ALTER TABLE plain ADD PRIMARY KEY (time, k)")
        self.assertEqual(count(self.db), 5)
        run(self.db, "ALTER DATABASE d SET TTL 'INF'")
        self.assertEqual((count(self.db), count(self.db, "plain")), (20, 20))

    def test_no_change_of_a_table_removes_the_rows_that_a_longer_ttl_is_to_bring_back(self):
        run(self.db, "CREATE TABLE u (time timestamptz, id bigint)", "INSERT INTO u SELECT time, row_number() OVER () FROM t")
        run(self.db, fill("large", "30, 30", 100_000), "ALTER DATABASE d SET TTL '11d'")
        self.assertRaises(psycopg.errors.NumericValueOutOfRange, self.db.execute, NARROW)
        self.assertRaises(psycopg.errors.InvalidTableDefinition, self.db.execute, "ALTER TABLE u ADD PRIMARY KEY (id)")
        eventually(lambda: self.db.execute("SHOW JOBS").fetchall(), [])
        run(self.db, "ALTER DATABASE d SET TTL 'INF'")
        self.assertEqual((count(self.db), count(self.db, "u")), (21, 20))

    def test_a_new_index_leaves_the_rows_that_a_longer_ttl_is_to_bring_back(self):
        run(self.db, "CREATE TABLE u USING series AS TABLE t", "ALTER DATABASE d SET TTL '11d'", "CREATE INDEX ON t (v)")
        run(self.db, "ALTER DATABASE d SET TTL 'INF'")
        self.assertEqual((count(self.db, "t WHERE v = 1"), count(self.db, "u")), (20, 20))

    def test_expired_rows_that_nothing_needs_and_that_do_not_fit_go_with_a_warning(self):
        run(self.db, "CREATE DATABASE e WITH TTL '3d'", "USE e", f"{KEYED} {CHUNKS}", "CREATE TABLE u (time timestamptz, id bigint)")
        run(self.db, f"INSERT INTO u VALUES ({EXPIRING}, 1)", f"INSERT INTO t VALUES ({EXPIRING}, 'a', 100000), (now(), 'a', 1)")
        eventually(lambda: count(self.db), 1)
        run(self.db, KEEP.replace(" d ", " e ") + " EVERY '1 day'")
        self.assertRaises(psycopg.errors.NumericValueOutOfRange, self.db.execute, NARROW)
        run(self.db, "DROP SCHEDULE iceberg_e_to_lake", "CREATE TABLE other (v BIGINT, TAGS(k))")
        run(self.db, KEEP.replace("DATABASE d", "e.other") + " EVERY '1 day'", NARROW)
        self.assert_warned("do not fit")
        # Its only row has expired, but it does not count as empty.
        self.assertRaises(psycopg.errors.InvalidTableDefinition, self.db.execute, "ALTER TABLE u ADD PRIMARY KEY (id)")

    def test_a_longer_ttl_is_refused_for_each_constraint_that_its_rows_break(self):
        run(self.db, fill("b", "30, 30", "NULL"), fill("a", "31, 31", 99), fill("c", "31, 31", 99), "CREATE TABLE u (v BIGINT, TAGS(k))")
        run(self.db, "INSERT INTO u (time, k, v) SELECT time, k, v FROM t WHERE v > 0", "ALTER DATABASE d SET TTL '11d'")
        run(self.db, "CREATE TABLE keys (k text PRIMARY KEY)", "INSERT INTO keys VALUES ('a')", "ALTER TABLE u ADD CONSTRAINT low CHECK (v < 9)")
        run(self.db, "ALTER TABLE t ADD CONSTRAINT small CHECK (v < 9), ADD CONSTRAINT positive CHECK (v > 0), ALTER v SET NOT NULL")
        run(self.db, "ALTER TABLE t ADD CONSTRAINT fails CHECK (1 / (99 - v) >= 0), ADD UNIQUE (time, v)")
        run(self.db, "ALTER TABLE t ADD CONSTRAINT known FOREIGN KEY (k) REFERENCES keys", "ALTER DATABASE d SET TTL '25d'")
        invalid = "SELECT conname FROM pg_constraint WHERE NOT convalidated ORDER BY 1"
        self.assertEqual((count(self.db), self.db.execute(invalid).fetchall()), (12, []))
        longer = "ALTER DATABASE d SET TTL 'INF'"
        for sqlstates, drop in (
            (("23514", "23502", "23505"), "ALTER TABLE u DROP CONSTRAINT low; ALTER TABLE t DROP CONSTRAINT small, DROP CONSTRAINT fails"),
            (("23502", "23505"), "ALTER TABLE t ALTER v DROP NOT NULL"),
            (("23505",), "ALTER TABLE t DROP CONSTRAINT t_time_v_key"),
            (("23503",), "ALTER TABLE t DROP CONSTRAINT known"),
        ):
            self.assertIn(node.refusal(self.db, longer), sqlstates)
            self.assertEqual(count(self.db), 12)
            run(self.db, drop)
        run(self.db, longer)
        self.assertEqual((count(self.db), self.db.execute(invalid).fetchall()), (23, []))
        self.assertRaises(psycopg.errors.CheckViolation, self.db.execute, fill("a", "1, 1", -1))

    def test_a_new_cluster_restores_the_downsampled_windows_of_a_rewritten_table(self):
        run(self.db, *DOWNSAMPLE, "ALTER TABLE t ALTER v TYPE numeric(12, 2)", "BACKUP ALL TO 'whole'")
        with node.started(sys.argv[1], f'[stores.whole]\nurl = "{self.cluster.folder}/whole"') as other:
            run(other.connect(), "RESTORE ALL FROM 'whole'")
            total = "SELECT sum(v) FROM d.t GROUP BY time_bucket('1 day', time)"
            self.assertEqual(other.connect().execute(total).fetchall(), [(1,)] * 20)

    def test_downsampled_windows_follow_wider_types_restores_and_deletes(self):
        run(self.db, fill("b"), "UPDATE t SET w = 1000 WHERE time < now() - INTERVAL '35 days'", *DOWNSAMPLE)
        self.assertRaises(psycopg.errors.NumericValueOutOfRange, self.db.execute, "ALTER TABLE t ALTER w TYPE numeric(5, 2)")
        for wider in "bigint USING v + 0", "numeric(12, 2)", "double precision":
            run(self.db, f"ALTER TABLE t ALTER v TYPE {wider}", "COMPACT DATABASE d")
            self.assertEqual(self.days(), [(2, 1, 1, 1)] * 20, wider)
        for other in "text", "double precision USING v * 2":
            self.assertRaises(psycopg.errors.FeatureNotSupported, self.db.execute, f"ALTER TABLE t ALTER v TYPE {other}")
        run(self.db, "BACKUP DATABASE d TO 'backups'", "RESTORE DATABASE d AS e FROM 'backups'", "COMPACT DATABASE e")
        run(self.db, "DELETE FROM t WHERE k = 'b'")
        self.assertEqual((self.days(), self.days("e.t")), ([(1, 1, 1, 1)] * 20, [(2, 1, 1, 1)] * 20))
        run(self.db, "BEGIN", "ALTER TABLE t ALTER w TYPE float8", "TRUNCATE t", "COMMIT")
        self.assertEqual(self.days(), [])
        run(self.db, "DROP TABLE t", f"{KEYED} {CHUNKS}", fill(days="2, 2"), "ALTER TABLE t ALTER v TYPE text")

    def test_a_rewrite_sends_each_cold_bucket_back_before_it_commits(self):
        def locations():
            return {one["location"] for one in clusters.rows(self.db, "SHOW COLD STORAGE") if one["state"] == "cold"}

        run(self.db, "INSERT INTO t SELECT time, 'k' || n, n, n FROM t, generate_series(1, 50) AS g(n)")
        run(self.db, "ALTER DATABASE d SET COLD_STORE 'cold'", "ALTER DATABASE d SET COLD_AFTER '15d'", "COMPACT DATABASE d")
        before = locations()
        run(self.db, REWRITE)
        self.assertEqual((bool(before), before & locations(), count(self.db)), (True, set(), 1020))

    def test_a_restored_policy_rests_until_it_is_added_again(self):
        run(self.db, "BEGIN", "ALTER TABLE t SET (drop_after = '11 days')", "DROP SCHEDULE retention", "COMMIT")
        run(self.db, "BACKUP DATABASE d TO 'backups'", "RESTORE DATABASE d AS e FROM 'backups'")
        run(self.db, f"CREATE TABLE e.u ({COLUMNS}) {CHUNKS}", "INSERT INTO e.u SELECT * FROM t", POLICY.replace("'t'", "'e.u'"))
        eventually(lambda: count(self.db, "e.u"), 5)
        self.assertEqual(count(self.db, "e.t"), 20)
        self.assert_warned("may be past its retention policy")
        run(self.db, "SELECT remove_retention_policy('e.t')", POLICY.replace("'t'", "'e.t'"))
        eventually(lambda: count(self.db, "e.t"), 5)

    def test_an_iceberg_copy_keeps_dropped_chunks_and_takes_late_rows_once(self):
        run(self.db, fill("b"), KEEP, DROP, KEEP)
        self.assertEqual(self.copied(), (40, 40))
        run(self.db, fill("a", "20, 21", 10), REWRITE, KEEP, DROP, KEEP)
        self.assertEqual(self.copied(), (41, 59))
        run(self.db, "TRUNCATE t", KEEP)
        self.assertEqual(self.copied(), (31, 49))
        run(self.db, KEEP.replace("true", "false"))
        self.assertEqual(self.copied(), (0, 0))

    def test_an_iceberg_copy_keeps_hidden_chunks_once(self):
        run(self.db, "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}) {CHUNKS}", fill(), VIEW, KEEP, *DOWNSAMPLE, DROP, KEEP)
        run(self.db, "ALTER TABLE t ADD z int", fill("late", "14, 14"), KEEP, DROP, "TRUNCATE t", fill("later", "16, 16"), KEEP)
        self.assertEqual(self.copied(), (17, 17))

    def test_an_iceberg_copy_has_each_row_without_a_key_once_when_late_ones_change(self):
        run(self.db, "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}) {CHUNKS}", fill(), VIEW, KEEP, *DOWNSAMPLE, DROP, KEEP)
        run(self.db, fill("late", "15, 15"), "UPDATE t SET v = 2", KEEP)
        self.assertEqual(self.copied(), (21, 27))

    def test_an_iceberg_copy_without_keep_expired_has_late_rows_until_they_are_dropped(self):
        plain = KEEP.replace("true", "false")
        run(self.db, VIEW, *DOWNSAMPLE, plain, DROP, fill("late", "16, 16"), plain, fill("new", "1, 1"), plain)
        self.assertEqual(self.copied(), (7, 7))
        run(self.db, DROP, plain)
        self.assertEqual(self.copied(), (6, 6))

    def test_a_day_of_an_iceberg_copy_goes_on_changing_after_a_part_is_dropped(self):
        run(self.db, "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}) {CHUNKS.replace('day', 'hour')}")
        run(self.db, "INSERT INTO t SELECT to_timestamp(n * 3600), 'a', 1, 1 FROM generate_series(0, 23) AS g(n)", KEEP)
        run(self.db, "SELECT drop_chunks('t', older_than => timestamptz '1970-01-01 10:00Z')", "UPDATE t SET v = 2", KEEP)
        self.assertEqual(self.copied(), (24, 38))

    def test_a_drop_runs_a_regular_iceberg_copy_first_and_waits_while_that_fails(self):
        run(self.db, KEEP, f"{KEEP} EVERY '3000 days'", fill("b"))
        foreign = self.lake / "metadata/foreign.metadata.json"
        foreign.write_text("{}")
        self.assertEqual((self.db.execute(DROP).fetchall(), count(self.db)), ([], 40))
        self.assert_warned("cannot copy the rows")
        foreign.unlink()
        run(self.db, POLICY)
        eventually(lambda: count(self.db), 10)
        run(self.db, "DROP TABLE t", f"{KEYED} {CHUNKS}", fill(days="1, 10"), KEEP)
        self.assertEqual(self.copied(), (40, 40))

    def test_the_ttl_waits_for_a_regular_iceberg_copy(self):
        run(self.db, KEEP, f"{KEEP} EVERY '3000 days'", fill("b"), "ALTER DATABASE d SET TTL '11d'", "COMPACT DATABASE d", KEEP)
        self.assertEqual(self.copied(), (40, 40))
        # Within the grace period only COMPACT meets the hold, and the next round of expiry clears its note.
        eventually(lambda: run(self.db, "COMPACT DATABASE d") or count(self.db, "cluster_schema.problems WHERE kind = 'expiry'"), 1)
        run(self.db, "DROP SCHEDULE iceberg_d_to_lake", "COMPACT DATABASE d", "ALTER DATABASE d SET TTL 'INF'", KEEP)
        self.assertEqual((self.copied(), count(self.db) < 40), ((40, 40), True))


class ThreeNodes(Local):
    node_count = 3


class Absent(unittest.TestCase):
    def test_the_writes_of_a_node_that_has_missed_a_drop_are_late_rows(self):
        cluster = self.enterContext(clusters.Cluster(sys.argv[1]))
        first, data, writer = map(cluster.add, ["meta,query", "data", "query"])
        db = first.connect(options=SESSION)
        run(db, "CREATE DATABASE d WITH TTL '100d' DOWNSAMPLE '1d:10y'", f"{KEYED} {CHUNKS}", "ALTER TABLE t SET (upsert = true)", fill(), VIEW)
        late = writer.connect(options=SESSION)
        with writer.paused():
            run(db, DROP.replace("11", "31"))
            late.pgconn.send_query(fill("stale", "32, 32").encode())
        self.assertEqual([result.command_tuples for result in iter(late.pgconn.get_result, None)], [1])
        self.assertEqual(count(db, "t WHERE k = 'stale'"), 1)
        data.stop()
        run(late, "SET consistency = 'any'", fill("queued", "20, 20"))
        self.assertEqual(count(db, "cluster_schema.problems WHERE kind = 'hand-off' AND state = 'behind'"), 1)
        writer.stop()
        data.start()
        run(db, DROP)
        writer.start()
        eventually(lambda: (count(db), count(db, "t WHERE k = 'queued'")), (6, 1))


class Edge(subscriptions.Servers):
    def setUp(self):
        super().setUp()
        run(self.db, f"{KEYED} {CHUNKS}", fill())

    def assert_cloud_has(self, rows):
        self.drain()
        self.assertEqual(count(self.cloud), rows)

    def test_drops_are_not_sent_and_deletes_reach_only_the_rows_of_the_edge(self):
        self.subscribe()
        self.drain()
        run(self.db, DROP)
        self.assert_cloud_has(20)
        for delete in "DELETE FROM t WHERE k = 'a'", "TRUNCATE t":
            run(self.db, fill(days="3, 15, 12"), delete)
            self.assert_cloud_has(15)
        run(self.db, "BEGIN", fill("b", "2, 8, 6"), DROP.replace("11", "5"), "TRUNCATE t", "COMMIT")
        self.assert_cloud_has(16)

    def test_changes_of_late_rows_without_a_key_leave_the_expired_rows_of_their_time(self):
        run(self.db, "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}, j json DEFAULT '1', r real DEFAULT 0.1, n date) {CHUNKS}", fill())
        self.subscribe()
        self.drain()
        run(self.db, DROP, fill("b", "20, 20"), fill("c", "20, 20"), "UPDATE t SET v = 2", "DELETE FROM t WHERE k = 'b'")
        self.assert_cloud_has(21)
        run(self.db, REWRITE, fill("after", "1, 1"))
        self.wait(lambda: "late rows" in self.shown()["last_warning"] and count(self.cloud, "t WHERE k = 'after'"), 1)
        self.assert_cloud_has(22)
        run(self.db, "TRUNCATE t")
        self.assert_cloud_has(15)

    def test_a_late_row_is_visible_in_the_hidden_chunks_of_the_cloud(self):
        self.subscribe()
        self.drain()
        run(self.cloud, VIEW, *DOWNSAMPLE, DROP.replace("11", "5"))
        left = count(self.cloud)
        run(self.db, fill("late", "19, 19"))
        self.wait(lambda: count(self.cloud, "t WHERE k = 'late'"), 1)
        self.assertEqual(count(self.cloud), left + 1)

    def test_the_cloud_follows_the_late_rows_of_hidden_chunks_and_keeps_the_dropped_ones(self):
        run(self.db, "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}) {CHUNKS}", fill())
        self.subscribe()
        self.drain()
        run(self.cloud, "DELETE FROM t WHERE time::date = current_date - 14")
        run(self.db, VIEW, *DOWNSAMPLE, DROP, fill("a", "14, 16, 2", 10), "UPDATE t SET v = 100 WHERE v = 10")
        self.assert_cloud_has(21)
        self.assertEqual(count(self.cloud, "t WHERE v = 100"), 2)
        for delete in "DELETE FROM t", "ALTER DATABASE d SET TTL '35d'; TRUNCATE t":
            run(self.db, fill("b", "15, 15"), *delete.split(";"))
            self.assert_cloud_has(14)

    def test_a_drop_waits_for_the_copy_that_an_unread_rewrite_will_need(self):
        self.subscribe()
        self.drain()
        with self.relay.offline():
            run(self.db, fill("first", "1, 1"))
            self.wait(lambda: bool(self.shown()["last_error"]), True)
            run(self.db, REWRITE, fill("b"), DROP)
            self.assertEqual(count(self.db), 41)
        self.assert_cloud_has(41)
        self.wait(lambda: self.db.execute(DROP) and count(self.db), 11)

    def test_a_drop_right_after_an_alter_waits_for_its_copy(self):
        self.subscribe()
        for number, (alter, copied) in enumerate([
            (REWRITE.replace("+ 0", "+ 1"), "t WHERE v = 2"),
            ("ALTER TABLE t ADD COLUMN c int DEFAULT 7", "t WHERE c = 7"),
            ("ALTER TABLE t RENAME c TO e", "t WHERE e = 7"),
        ]):
            run(self.db, fill(number))
            self.drain()
            run(self.db, alter)
            self.wait(lambda: self.db.execute(DROP) and count(self.db), 10 + 5 * number)
            self.drain()
            self.assertEqual(count(self.cloud, f"{copied} AND k = '{number}'"), 20, alter)

    def test_the_ttl_waits_for_the_copy_that_an_unread_rewrite_will_need(self):
        run(self.db, fill("old", "800, 1600, 800"))
        self.subscribe()
        self.drain()
        with self.relay.offline():
            run(self.db, fill("first", "1, 1"))
            self.wait(lambda: bool(self.shown()["last_error"]), True)
            run(self.db, REWRITE.replace("+ 0", "+ 1"), fill("b", "800, 800", 2), "ALTER DATABASE d SET TTL '11d'", "COMPACT DATABASE d")
        self.assert_cloud_has(24)
        self.assertEqual(count(self.cloud, "t WHERE v = 2"), 24)
        expire = "ALTER DATABASE d SET TTL '11d'", "COMPACT DATABASE d", "ALTER DATABASE d SET TTL 'INF'"
        self.wait(lambda: run(self.db, *expire) or count(self.db, "t WHERE k = 'old'"), 0)

    def test_a_drop_waits_for_the_copy_that_its_own_transaction_causes(self):
        self.subscribe()
        self.drain()
        run(self.db, "BEGIN", REWRITE.replace("+ 0", "+ 1"), DROP, "COMMIT")
        self.drain()
        self.assertEqual(count(self.cloud, "t WHERE v = 2"), 20)

    def test_the_ttl_waits_for_the_copy_that_an_unread_rename_will_need(self):
        run(self.db, fill("old", "800, 1600, 800"))
        self.subscribe()
        self.drain()
        with self.relay.offline():
            run(self.db, fill("first", "1, 1"))
            self.wait(lambda: bool(self.shown()["last_error"]), True)
            run(self.db, "ALTER TABLE t RENAME TO u", "ALTER DATABASE d SET TTL '100d'", "COMPACT DATABASE d")
        self.drain()
        self.assertEqual(count(self.cloud, "u WHERE k = 'old'"), 2)

    def test_a_drop_waits_for_the_copy_of_a_restored_table(self):
        self.subscribe()
        self.drain()
        run(self.db, "BACKUP DATABASE d TO 'backups'")
        with self.relay.offline():
            run(self.db, fill("first", "1, 1"))
            self.wait(lambda: bool(self.shown()["last_error"]), True)
            run(self.db, "RESTORE TABLE d.t AS d.u FROM 'backups'", DROP.replace("'t'", "'u'"))
        self.drain()
        self.assertEqual(count(self.cloud, "u"), 20)

    def test_a_drop_waits_for_the_copy_of_a_table_that_the_reader_has_not_seen_yet(self):
        self.subscribe()
        self.drain()
        # With a slot, asking for the position ends a cut.
        run(self.db, "SELECT pg_create_logical_replication_slot('cuts', 'pgoutput')")
        self.addCleanup(run, self.db, "SELECT pg_drop_replication_slot('cuts')")
        with self.relay.offline():
            run(self.db, fill("first", "1, 1"))
            self.wait(lambda: bool(self.shown()["last_error"]), True)
            run(self.db, *(sql.replace(" t (", " u (") for sql in (f"{KEYED} {CHUNKS}", fill())), "SELECT pg_current_wal_lsn()")
            run(self.db, "ALTER TABLE u RENAME TO w", DROP.replace("'t'", "'w'"))
        self.drain()
        self.assertEqual(count(self.cloud, "w"), 20)

    def test_rows_that_wait_for_the_cloud_outlast_a_drop_and_a_rewrite(self):
        with self.relay.offline():
            self.subscribe()
            run(self.db, DROP, "ALTER DATABASE d SET TTL '11d'", REWRITE)
        self.assert_cloud_has(20)
        run(self.db, "TRUNCATE t")
        self.assert_cloud_has(15)


class Subscriber(publications.Publisher):
    def test_a_new_slot_knows_what_has_expired(self):
        self.both(KEYED, CHUNKS)
        run(self.db, fill())
        self.subscribe()
        self.wait_for_copies()
        run(self.db, POLICY)
        self.wait(lambda: count(self.db), 5)
        (address,) = self.pg.execute("SELECT subconninfo FROM pg_subscription").fetchone()
        run(self.pg, "DROP SUBSCRIPTION s", f"CREATE SUBSCRIPTION s CONNECTION '{address}' PUBLICATION p WITH (copy_data = false)")
        run(self.db, REWRITE.replace("+ 0", "+ 1"))
        self.wait(lambda: count(self.pg, "t WHERE v = 2"), 5)
        self.assertEqual(count(self.pg), 20)
        run(self.db, "TRUNCATE t")
        self.assertIn("also lose the rows that have expired", " ".join(self.db.warnings))

    def test_expiry_waits_for_the_copy_that_an_unread_rewrite_will_need(self):
        self.both(KEYED, CHUNKS)
        run(self.db, fill(), fill("old", "800, 800"))
        self.subscribe()
        self.wait_for_copies()
        run(self.pg, "ALTER SUBSCRIPTION s DISABLE")
        self.wait(lambda: count(self.db, "pg_replication_slots WHERE active"), 0)
        run(self.db, REWRITE.replace("+ 0", "+ 1"), fill("b", value=2), DROP, "ALTER DATABASE d SET TTL '100d'", "COMPACT DATABASE d")
        self.assertIn('slot "s" may not have sent', " ".join(self.db.warnings))
        run(self.pg, "ALTER SUBSCRIPTION s ENABLE")
        self.wait(lambda: dict(contents(self.pg, "t", "v")), {"t (2,)": 41})
        self.wait(lambda: self.db.execute(DROP) and count(self.db), 10)

    def test_a_publication_of_all_tables_leaves_out_those_of_a_view(self):
        self.both(KEYED, CHUNKS)
        self.subscribe("FOR ALL TABLES")
        self.wait_for_copies()
        run(self.db, fill(), VIEW, DROP, "SELECT add_retention_policy('daily', INTERVAL '1 year')", fill("after", "1, 1"))
        run(self.pg, "ALTER SUBSCRIPTION s REFRESH PUBLICATION")
        self.wait(lambda: count(self.pg), 21)

    def test_new_tags_of_a_table_without_a_key_send_no_row_again(self):
        self.both(f"CREATE TABLE t ({COLUMNS})", CHUNKS)
        self.subscribe()
        self.wait_for_copies()
        run(self.db, fill(), DROP, fill("b", "1, 2"))
        run(self.db, "BEGIN", "ALTER TABLE t SET (timescaledb.compress_segmentby = 'k')", fill("c", "1, 1"), "COMMIT")
        run(self.db, "DELETE FROM t WHERE k = 'b'", fill("d", "1, 1"))
        self.wait(lambda: dict(contents(self.pg, "t", "k")), {"t ('a',)": 20, "t ('c',)": 1, "t ('d',)": 1})


if __name__ == "__main__":
    feed_kit.main()
