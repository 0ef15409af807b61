"""Downsampled and sealed windows survive copies, drops and DDL: windows.py CNOSDB_BINARY [TEST…]"""

import json

import psycopg
import servers
from life_kit import (
    CHUNKS,
    COLUMNS,
    DAYS,
    VIEW,
    LifeTest,
    count,
    counted,
    create_database,
    day,
    downsample,
    drop,
    fill,
    problems,
    run,
    stores,
    tool,
)
from log_kit import one
from pods import main

ALL_PARTS = """SELECT time_bucket('1 day', time), k, count(*), count(v), sum(v)::float8, min(v)::float8, max(v)::float8,
    first(v, time)::float8, last(v, time)::float8, min(time), max(time) FROM {} GROUP BY 1, 2 ORDER BY 1, 2"""
KINDS = {
    "series": "(v DOUBLE, w BIGINT, note STRING, ok BOOLEAN, TAGS(k))",
    "devices": f"({COLUMNS}, id int DEFAULT 7, note text DEFAULT 'x', PRIMARY KEY (id, k, time)) {CHUNKS}",
    "events": f"({COLUMNS.replace('v int', 'v numeric(9, 2)')}) {CHUNKS[:-1]}, tsdb.segmentby = 'k')",
}


class Downsampled(LifeTest):
    @classmethod
    def settings(cls):
        return stores(cls.stack, "vault")[1]

    def windows(self, *tables):
        return [self.db.execute(ALL_PARTS.format(table)).fetchall() for table in tables or ["t", *KINDS]]

    def downsample_all_kinds(self):
        run(self.db, *(f"CREATE TABLE {name} {columns}" for name, columns in KINDS.items()))
        run(self.db, *(fill('b\\"', "nullif(n * (5 - h), 8) / 4.0", hours="1, 9, 2", table=name) for name in ["t", *KINDS]))
        before = self.windows()
        downsample(self.db, "6h:1y, 1d:10y")
        return before

    def dump(self, *options):
        return tool("pg_dump", "--schema=d", *options, self.edge.pods[-1].url)

    def restore(self, dump, url=None):
        tool("psql", "-qX", "-v", "ON_ERROR_STOP=1", url or self.edge.pods[0].url, given=dump)

    def test_a_dump_and_the_dump_of_its_restore_have_all_windows(self):
        before = self.downsample_all_kinds()
        for options in [], ["--rows-per-insert=1000"]:
            dump = self.dump(*options)
            run(self.db, "DROP DATABASE d")
            self.restore(dump)
            self.assertEqual((self.windows(), count(self.db)), (before, 30))
        downsample(self.db)
        self.restart()
        self.assertEqual(self.windows(), before)

    def test_a_dump_without_a_downsampled_table_restores_the_others(self):
        run(self.db, "CREATE TABLE u AS SELECT 1 AS id")
        downsample(self.db)
        dump = self.dump("--exclude-table=d.t")
        run(self.db, "DROP DATABASE d")
        self.restore(dump)
        self.assertEqual(count(self.db, "u"), 1)

    def test_postgresql_restores_such_a_dump(self):
        downsample(self.db)
        with servers.postgres() as url, psycopg.connect(url) as pg:
            self.restore(self.dump("--no-owner", "--no-acl"), url)
            self.assertEqual((count(pg, "d.t"), count(pg, "d._downsampled_t")), (5, 15))

    def test_pg_restore_brings_windows_into_postgresql_mode(self):
        run(self.db, "CREATE TENANT p WITH mode = 'postgresql'")
        url = psycopg.conninfo.make_conninfo(self.edge.pods[0].url, dbname="p")
        with psycopg.connect(url, autocommit=True) as db:
            run(db, "CREATE SCHEMA d", "SET search_path = d", f"CREATE TABLE t {KINDS['devices']}", fill())
            run(db, "ALTER SCHEMA d SET DOWNSAMPLE '1d:10y'", "ALTER SCHEMA d SET TTL '11d'", "COMPACT DATABASE d")
            dump = tool("pg_dump", "--format=custom", "--schema=d", url)
            run(db, "DROP SCHEMA d CASCADE")
            tool("pg_restore", "--single-transaction", "--dbname", url, given=dump)
            self.assertEqual((count(db), counted(db)), (5, 20))

    def test_a_dump_has_the_sketches_of_a_view(self):
        query = "SELECT time_bucket('1 day', time) AS day, count(*) AS n, approx_distinct(v) AS kinds FROM t GROUP BY 1"
        run(self.db, fill("b", "h", hours="2, 4"), f"CREATE MATERIALIZED VIEW daily WITH (ttl = '10y') AS {query}")
        downsample(self.db)
        dump = self.dump()
        run(self.db, "DROP DATABASE d")
        self.restore(dump)
        self.assertEqual((count(self.db, "daily WHERE n = 4 AND kinds = 4"), counted(self.db)), (20, 80))

    def test_a_restored_table_has_its_windows_and_passes_them_on(self):
        before = self.downsample_all_kinds()
        run(self.db, "ALTER TABLE t ALTER v TYPE numeric(12, 1)", drop(5), "BACKUP DATABASE d TO 'vault'")
        for table in "t", *KINDS:
            run(self.db, f"DROP TABLE {table}", f"RESTORE TABLE d.{table} FROM 'vault'")
        self.assertEqual(self.windows(), before)
        run(self.db, "ALTER TABLE t ALTER v TYPE float8", "COMPACT DATABASE d", "BACKUP DATABASE d TO 'vault'")
        run(self.db, "DROP DATABASE d", "RESTORE DATABASE d FROM 'vault'")
        self.assertEqual(self.windows(), before)
        self.assert_fails("0A000", "ALTER TABLE t ALTER v TYPE int USING v * 2")

    def test_dropped_chunks_keep_their_windows_and_can_be_loaded_again(self):
        downsample(self.db)
        run(self.db, drop(5))
        self.assertEqual((count(self.db), counted(self.db)), (2, 20))
        run(self.db, fill(v="7", days="8, 8"), fill(days="6, 6", hours="3, 3"))
        for _ in range(2):
            self.assertEqual((counted(self.db), max(top for *_, top in self.db.execute(DAYS.format("t")))), (21, 7))
            run(self.db, drop(5), "COMPACT DATABASE d")
        self.assertEqual(count(self.db), 2)

    def test_late_rows_around_a_dropped_window_add_to_it(self):
        run(self.db, fill(days="8, 8", hours="9, 11"))
        downsample(self.db)
        run(self.db, drop(5), fill(days="8, 8", hours="0, 23, 23"))
        for _ in range(2):
            self.assertEqual(counted(self.db), 25)
            run(self.db, drop(5))

    def test_such_windows_follow_renames_deletes_and_rollbacks(self):
        run(self.db, fill("b"))
        downsample(self.db)
        run(self.db, "BEGIN", drop(3), "ROLLBACK", drop(5), "ALTER TABLE t RENAME k TO name", "ALTER TABLE t DROP w")
        self.assertEqual(counted(self.db), 40)
        for change, left in ("DELETE FROM t WHERE name = 'b'", 20), (f"DELETE FROM t WHERE time < {day(7)}", 3), ("TRUNCATE t", 0):
            run(self.db, change)
            self.assertEqual(counted(self.db), left, change)

    def test_windows_are_copied_by_sql_and_bad_ones_are_refused(self):
        downsample(self.db)
        run(self.db, f"CREATE TABLE u {KINDS['series']}", "INSERT INTO _downsampled_u SELECT * FROM _downsampled_t")
        good = json.loads(one(self.db, "SELECT * FROM _downsampled_t"))
        faults = {"layer": 1, "rows": 0, "last_ns": 0, "layers": [{"step_ns": 0}], "tags": {"v": ""}, "fields": {"v": {"count": "1"}}}
        for member, value in faults.items():
            self.assert_fails("22023", f"INSERT INTO _downsampled_u VALUES ('{json.dumps({**good, member: value})}')")
        self.assert_fails("22P02", "INSERT INTO _downsampled_u VALUES ('{')")
        self.assertEqual(counted(self.db, "u"), 15)

    def test_windows_need_the_privileges_of_their_table(self):
        run(self.db, "CREATE USER guest", "CREATE ROLE nobody", "ALTER TENANT cnosdb ADD USER guest AS nobody")
        guest = self.edge.pods[0].connect(user="guest")
        for statement in "SELECT * FROM d._downsampled_t", "INSERT INTO d._downsampled_t VALUES ('')":
            self.assertRaises(psycopg.errors.InsufficientPrivilege, guest.execute, statement)

    def test_a_window_of_version_1_is_read(self):
        create_database(self.db)
        run(self.db, f"CREATE TABLE t {KINDS['series']}", """INSERT INTO _downsampled_t VALUES ('{"layers":[{"step_ns":3600000000000}],
            "layer":0,"tags":{"k":"a"},"first_ns":0,"last_ns":9,"rows":3,"fields":{"v":{"count":"2","first":"150","first_ns":"0",
            "last":"-25","last_ns":"9","max":"150","min":"-25","scale":"2","sum":"125"}}}')""")
        self.assertEqual(self.windows("t")[0][0][1:9], ("a", 3, 2, 1.25, -0.25, 1.5, 1.5, -0.25))


class Sealed(LifeTest):
    def test_rows_that_fill_a_gap_stay_as_rejects_and_are_a_problem(self):
        old = [fill("b", days="21, 21", hours=hours) for hours in ("0, 8", "12, 23")]
        run(self.db, VIEW, *old, drop(), *old, drop())
        self.assertEqual(problems(self.db), [])
        run(self.db, fill("b", days="21, 21", hours="9, 11"), drop())
        self.assertEqual(problems(self.db), [("rejects", "_sealed_daily")])
        self.assertEqual(one(self.db, "DELETE FROM _sealed_daily WHERE kind = 'rejected' RETURNING row_count"), 3)
        self.assertEqual(problems(self.db), [])

    def test_a_refresh_takes_the_rows_that_were_loaded_again(self):
        run(self.db, VIEW, drop(), "TRUNCATE t", drop(31, "daily"), fill(v="2"))
        run(self.db, f"CALL refresh_continuous_aggregate('daily', {day(50)}, NULL)")
        self.assertEqual(count(self.db, "daily WHERE n = 1 AND top = 2"), 20)

    def test_only_a_forced_refresh_replaces_a_window_by_a_part_of_its_rows(self):
        run(self.db, fill(hours="13, 14"), VIEW, drop(), fill(v="2", days="20, 22, 2"))
        for force, replaced in ("false", 0), ("true", 1):
            run(self.db, f"CALL refresh_continuous_aggregate('daily', {day(21)}, NULL, force => {force})")
            self.assertEqual((count(self.db, "daily WHERE n = 1 AND top = 2"), count(self.db, "daily WHERE n = 3")), (replaced, 20 - replaced))

    def test_the_retention_of_a_view_changes_no_consumption_that_stays(self):
        run(self.db, "TRUNCATE t", fill(v="2000 - 40 * n + (h - 3) / 6 * 10", days="1, 30", hours="3, 21, 6"))
        run(self.db, "CREATE MATERIALIZED VIEW daily AS SELECT time_bucket('1 day', time) AS day, k, consumption(time, v) AS used FROM t GROUP BY 1, 2")
        days = "SELECT day, used FROM daily ORDER BY day"
        before = self.db.execute(days).fetchall()
        for age in 21, 15, 11:
            run(self.db, drop(), drop(age, "daily"), "REFRESH MATERIALIZED VIEW daily")
            self.assertEqual(self.db.execute(days).fetchall(), before[-age:])


if __name__ == "__main__":
    main()
