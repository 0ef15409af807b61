"""Snapshots, and views at subscribers and in Iceberg. `effects/snapshots.sql` compares with PostgreSQL.

snapshots.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import shutil
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import node
import psycopg
import servers
from clusters import rows
from effects import answer
from feed_kit import contents, eventually, main
from hypertables import notices_of
from log_kit import LogTest, archive, one
from publications import Publisher
from pyiceberg.table import StaticTable
from views import FIXTURE

TOOLS = pathlib.Path(servers.postgres_binaries())
SNAPSHOT = "CREATE MATERIALIZED VIEW {} WITH (refresh = 'manual') AS {}".format
TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 1)"
DAILY = """CREATE TABLE h (at timestamptz NOT NULL, k text, v int) WITH (tsdb.hypertable);
    INSERT INTO h VALUES ('2025-01-01Z', 'a', 1), ('2025-03-01Z', 'a', 2), ('2025-03-01Z', 'b', 3);
    CREATE MATERIALIZED VIEW daily WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at) AS day, k, max(v) FROM h GROUP BY 1, 2"""
DROP_CHUNKS = "SELECT drop_chunks('h', older_than => timestamptz '2025-02-01Z')"
ICEBERG = "COPY INTO STORE 'kept' FROM {} FILE_FORMAT = (type = 'ICEBERG')".format
#: More than a refresh holds in its transaction.
LARGE = "SELECT g, n, repeat('x', 9000) AS pad FROM t, generate_series(1, 2000) AS s(g) WHERE id = 1"


def psql(url, script):
    return subprocess.check_output([TOOLS / "psql", "-Xqv", "ON_ERROR_STOP=1", url], input=script, text=True)


class Alone(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1], "[stores.kept]\nurl = 'FOLDER/kept'"))
        self.db = self.enterContext(self.node.connect())

    def run_all(self, *statements):
        for statement in statements:
            self.db.execute(statement)

    def test_readers_see_whole_results_beside_competing_refreshes(self):
        self.run_all(TABLE, SNAPSHOT("s", "SELECT id, g, n FROM t, generate_series(1, 5) g"), "CREATE UNIQUE INDEX ON s (id, g)")

        def refresh(how):
            with self.node.connect() as db:
                for _ in range(6):
                    db.execute("UPDATE t SET n = n + 1")
                    db.execute(f"REFRESH MATERIALIZED VIEW {how} s")
                    self.assertEqual(db.execute("SELECT count(*), max(n) - min(n) FROM s").fetchone(), (10, 0))

        with ThreadPoolExecutor() as pool:
            list(pool.map(refresh, ["", "CONCURRENTLY", "CONCURRENTLY"]))
        self.assertEqual(one(self.db, "SELECT min(n) FROM s"), 19)

    def test_a_schedule_follows_its_view_keeps_its_zone_and_shows_its_error(self):
        query = "SELECT sum(2 / n), date_part('hour', timestamptz '2026-01-01Z') FROM t"
        self.run_all(TABLE, "SET timezone = 'Asia/Tokyo'", f"CREATE MATERIALIZED VIEW s WITH (refresh = '1 second') AS {query}")
        self.run_all("ALTER MATERIALIZED VIEW s RENAME TO r", "UPDATE t SET n = 0")
        eventually(lambda: "22012" in str(rows(self.db, "SHOW SCHEDULES")))
        self.assertEqual(one(self.db, "TABLE r"), 4)
        self.run_all("UPDATE t SET n = 2")
        eventually(lambda: self.db.execute("TABLE r").fetchall(), [(2, 9)])
        for action, count in ("RESET (refresh)", 0), ("SET (refresh = '1h')", 1):
            self.run_all(f"ALTER MATERIALIZED VIEW r {action}")
            self.assertEqual(len(rows(self.db, "SHOW SCHEDULES")), count)
        self.run_all("ALTER TABLE t ALTER n TYPE float8")
        self.assertEqual(answer(self.db, "REFRESH MATERIALIZED VIEW r"), "42804")
        self.run_all("ALTER MATERIALIZED VIEW r ALTER sum TYPE float8", "REFRESH MATERIALIZED VIEW r", "DROP TABLE t CASCADE")
        self.assertEqual(rows(self.db, "SHOW SCHEDULES"), [])

    def test_the_query_has_the_privileges_of_the_owner_and_readers_need_only_the_view(self):
        self.run_all(TABLE, SNAPSHOT("s", "TABLE t"), "CREATE USER ann; CREATE ROLE clerk; GRANT clerk TO ann; CREATE SCHEMA own")
        ann, refresh = self.enterContext(self.node.connect(user="ann")), "REFRESH MATERIALIZED VIEW"
        self.assertEqual(answer(ann, "TABLE s"), "42501")
        self.run_all("GRANT READ ON TABLE s TO clerk; INSERT INTO t VALUES (3, 3)")
        self.assertEqual((ann.execute("TABLE s").rowcount, answer(ann, f"{refresh} s")), (2, "42501"))
        self.run_all("GRANT ALTER ON TABLE s TO clerk; GRANT ALL ON DATABASE own TO clerk")
        self.assertEqual((answer(ann, f"{refresh} s"), ann.execute("TABLE s").rowcount), (refresh, 3))
        ann.execute("CREATE FUNCTION own.f() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM public.t); END'")
        ann.execute(SNAPSHOT("own.s", "SELECT own.f() WITH NO DATA"))
        self.assertEqual(answer(self.db, f"{refresh} own.s"), "42501")
        self.run_all("GRANT READ ON TABLE t TO clerk", f"{refresh} own.s")
        self.assertEqual((one(ann, "TABLE own.s"), answer(self.db, f"DELETE FROM t; {refresh} own.s")), (3, "25001"))
        self.run_all("CREATE MATERIALIZED VIEW own.c WITH (late_rows = 'skip') AS TABLE t", "ALTER MATERIALIZED VIEW own.c ADD PRIMARY KEY (id)")
        self.assertEqual([ann.execute("SELECT n FROM own._sent_c").rowcount for _ in range(3)], [3] * 3)
        self.run_all("REVOKE READ ON TABLE t FROM clerk")
        self.assertEqual(answer(ann, "SELECT n FROM own._sent_c"), "42501")

    def test_dumps_restore_it_here_and_in_postgresql(self):
        self.run_all("CREATE SCHEMA d; SET search_path = d", TABLE, "CREATE MATERIALIZED VIEW s (a) WITH (refresh = '1h') AS TABLE t")
        self.run_all("CREATE UNIQUE INDEX ON s (a); CREATE MATERIALIZED VIEW r AS SELECT count(*) FROM s")
        url, judge = self.node.url, self.enterContext(servers.postgres())
        dump = subprocess.check_output([TOOLS / "pg_dump", "-O", "-n", "d", url], text=True)
        own = "".join(f"{line};\n" for (line,) in self.db.execute("SHOW DDL") if not line.startswith("\\"))
        own += "INSERT INTO d.t VALUES (1, 1), (2, 1); REFRESH MATERIALIZED VIEW d.s; REFRESH MATERIALIZED VIEW d.r"
        (self.node.folder / "dump").write_text(dump)
        cli = [self.node.cli, "-h", "127.0.0.1", "-p", str(self.node.port), "-U", "root", "restore-pg-dump", self.node.folder / "dump"]
        shown = "DELETE FROM d.t; SELECT * FROM d.s, d.r ORDER BY 1;\n\\d d.s"
        psql(judge, dump)
        theirs = subprocess.check_output([TOOLS / "pg_dump", "-O", "-n", "d", judge], text=True)
        for restore in lambda: psql(url, dump), lambda: psql(url, own), lambda: subprocess.check_output(cli):
            self.run_all("DROP SCHEMA d CASCADE")
            restore()
            self.assertEqual((psql(url, shown), len(rows(self.db, "SHOW SCHEDULES"))), (psql(judge, shown), 1))
        self.assertEqual(psql(url, "\\dm d.*").count("materialized view"), 2)
        self.run_all("DROP SCHEMA d CASCADE")
        psql(url, theirs)
        self.assertEqual(one(self.db, "TABLE d.r"), 2)

    def test_a_snapshot_neither_holds_chunks_back_nor_loses_rows_with_them(self):
        self.run_all(DAILY, SNAPSHOT("s", "TABLE h WITH NO DATA"), "CREATE MATERIALIZED VIEW above WITH (late_rows = 'skip') AS SELECT count(*) FROM s")
        self.run_all("REFRESH MATERIALIZED VIEW s", DROP_CHUNKS)
        self.assertEqual((one(self.db, "SELECT count(*) FROM h"), one(self.db, "TABLE above")), (2, 3))
        self.assertEqual(self.db.execute("SELECT view_name FROM timescaledb_information.continuous_aggregates").fetchall(), [("daily",)])
        self.run_all("CREATE INDEX ON daily (k, day DESC) WITH (timescaledb.transaction_per_chunk)")

    def test_rounded_times_get_a_warning(self):
        self.run_all("CREATE TABLE m (v DOUBLE, TAGS(k)); INSERT INTO m (time, v) VALUES (1000, 1), (1001, 2)")
        notices = notices_of(self.db)
        self.run_all(SNAPSHOT("exact", "SELECT min(time) FROM m"), SNAPSHOT("s", "TABLE m"))
        self.assertEqual(notices, ['materialized view "s" rounds its times to microseconds'])

    def test_a_renamed_column_keeps_its_dropped_windows_and_its_readers(self):
        self.run_all(DAILY, "CREATE VIEW v AS SELECT sum(max) FROM daily", DROP_CHUNKS, "ALTER MATERIALIZED VIEW daily RENAME max TO top")
        self.assertEqual((one(self.db, "SELECT sum(top) FROM daily"), one(self.db, "TABLE v")), (6, 6))
        self.assertEqual([answer(self.db, f"ALTER MATERIALIZED VIEW daily RENAME {it}") for it in ("max TO x", "k TO top")], ["42703", "42701"])

    def test_an_old_history_follows_a_new_name_and_is_not_among_all_tables(self):
        shutil.copytree(FIXTURE, self.node.folder / "kept", dirs_exist_ok=True)
        self.run_all("RESTORE ALL FROM 'kept'", "CREATE PUBLICATION p FOR ALL TABLES")
        for column in self.db.execute("TABLE stored.hourly").description:
            self.run_all(f"ALTER MATERIALIZED VIEW stored.hourly RENAME {column.name} TO new_{column.name}")
        self.assertEqual(one(self.db, "SELECT sum(new_count) FROM stored.hourly"), 9000)
        self.assertEqual(self.db.execute("SELECT tablename FROM pg_publication_tables").fetchall(), [("events",)])

    def test_iceberg_gets_the_views_that_are_named(self):
        self.run_all(DAILY, SNAPSHOT("s", "TABLE daily"), DROP_CHUNKS, ICEBERG("DATABASE public"))
        copies = self.node.folder / "kept/cnosdb/public"
        self.assertEqual([path.name for path in copies.iterdir()], ["h"])
        for top in 3, 9:
            self.run_all(f"UPDATE h SET v = {top} WHERE k = 'b'", ICEBERG("daily"), "REFRESH MATERIALIZED VIEW s", ICEBERG("s"))
            for name in "daily", "s":
                self.assertEqual(sorted(StaticTable.from_metadata(str(copies / name)).scan().to_arrow()["max"].to_pylist()), [1, 2, top])

    def test_another_server_gets_a_view_that_has_a_key(self):
        cloud = self.enterContext(node.started(sys.argv[1]))
        there = self.enterContext(cloud.connect())
        subscribe = f"CREATE SUBSCRIPTION up ON public DESTINATIONS ALL '{cloud.http.replace('http://', 'cnosdb://')}' ON daily"
        self.run_all(DAILY)
        self.assertEqual((answer(self.db, f"{subscribe} WITH (row_ids = false)"), answer(self.db, "TABLE _sent_daily")), ("42809", "42P01"))
        self.run_all("ALTER MATERIALIZED VIEW daily ADD PRIMARY KEY (day, k)", subscribe)
        for change in "SELECT 1", "UPDATE h SET v = v + 1; DELETE FROM h WHERE k = 'b'":
            self.run_all(change, "REFRESH MATERIALIZED VIEW _sent_daily")
            eventually(lambda: contents(there, ["daily"]), contents(self.db, ["daily"]), lambda: rows(self.db, "SHOW SUBSCRIPTIONS ON public"))

    def test_another_server_keeps_no_earlier_rows_of_a_view_without_a_key(self):
        cloud = self.enterContext(node.started(sys.argv[1]))
        there = self.enterContext(cloud.connect())
        self.run_all(DAILY, SNAPSHOT("s", "SELECT k, max(v) FROM h GROUP BY k"))
        for view in "daily", "s":
            self.run_all(f"CREATE SUBSCRIPTION {view} ON public DESTINATIONS ALL '{cloud.http.replace('http://', 'cnosdb://')}' ON {view}")
        for change in "SELECT 1", "UPDATE h SET v = v + 1", "DELETE FROM h WHERE k = 'b'":
            self.run_all(change, "REFRESH MATERIALIZED VIEW _sent_daily", "REFRESH MATERIALIZED VIEW s")
            for query in "SELECT day, k, max FROM daily ORDER BY 1, 2", "SELECT k, max FROM s ORDER BY 1":
                eventually(lambda query=query: answer(there, query), answer(self.db, query), lambda: rows(self.db, "SHOW SUBSCRIPTIONS ON public"))


class Copies(LogTest):
    def test_a_large_result_appears_at_once_and_reaches_a_standby_and_a_restore(self):
        (pod,), standby = self.cluster(), self.cluster()[0].connect()
        db, other, summary = pod.connect(), pod.connect(), "SELECT sum(n) FROM s"
        db.execute(TABLE)
        archive(db)
        standby.execute("RESTORE ALL FROM 'archive' FOLLOW")
        with db.transaction():
            db.execute(f"{SNAPSHOT('s', LARGE)}; CREATE UNIQUE INDEX ON s (g)")
            other.execute("COMPACT DATABASE public")
            self.assertEqual((len(rows(other, "SHOW JOBS")), answer(other, summary)), (1, "42P01"))
        for is_undone in True, False:
            with db.transaction(force_rollback=is_undone):
                db.execute("UPDATE t SET n = n + 1; REFRESH MATERIALIZED VIEW s")
                self.assertEqual((one(db, summary), one(other, summary)), (4000, 2000))
        eventually(lambda: answer(standby, summary), answer(other, summary))
        self.assertRaises(psycopg.errors.ReadOnlySqlTransaction, standby.execute, "REFRESH MATERIALIZED VIEW s")
        for statement in "BACKUP DATABASE public TO 'archive'", "RESTORE DATABASE public AS copy FROM 'archive'", "SET search_path = copy":
            db.execute(statement)
        self.assertEqual((one(db, summary), one(db, "SELECT n FROM s WHERE g = 7")), (4000, 2))
        db.execute("DELETE FROM t; REFRESH MATERIALIZED VIEW s")
        self.assertEqual((one(db, summary), one(other, summary)), (None, 4000))


class ToPostgres(Publisher):
    def test_named_views_arrive_as_differences_and_no_table_of_the_server_does(self):
        self.db.execute(f"{DAILY}; {SNAPSHOT('s', 'SELECT k FROM h')}; {SNAPSHOT('unnamed', 'SELECT 1')}")
        self.pg.execute("CREATE TABLE h (at timestamptz, k text, v int); CREATE TABLE s (k text)")
        self.pg.execute("CREATE TABLE daily (day timestamptz, k text, max int, PRIMARY KEY (day, k))")
        self.subscribe("FOR TABLE daily, s, TABLES IN SCHEMA d")
        self.wait_for_copies()
        written_by = "SELECT xmin::text FROM daily WHERE max = 1"
        first = one(self.pg, written_by)
        for statement in DROP_CHUNKS, "UPDATE h SET v = v + 5", "DELETE FROM h WHERE k = 'b'":
            self.db.execute(statement)
            self.db.execute("REFRESH MATERIALIZED VIEW s; REFRESH MATERIALIZED VIEW _sent_daily")
            self.assert_arrives(["daily", "s"])
        self.assertEqual(one(self.pg, written_by), first)
        self.both("ALTER TABLE daily RENAME max TO top; ALTER TABLE daily RENAME TO days")
        self.db.execute("UPDATE h SET v = 0; REFRESH MATERIALIZED VIEW _sent_days")
        self.assert_arrives(["days"])

    def test_the_first_copy_of_a_view_has_the_columns_and_types_that_are_sent(self):
        view = "CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT time_bucket('1 day', at) AS day, sum(v::bigint){} FROM h GROUP BY 1"
        self.db.execute(f"{DAILY}; {view.format('')}")
        self.db.execute("CREATE PUBLICATION early FOR TABLE totals")
        self.db.execute(view.format(", min(v)"))
        self.pg.execute("CREATE TABLE totals (day timestamptz, sum numeric, min int)")
        self.subscribe("FOR TABLE totals")
        self.wait_for_copies()
        self.assertEqual(self.pg.execute("SELECT sum(sum), count(min) FROM totals").fetchone(), (6, 0))


if __name__ == "__main__":
    main()
