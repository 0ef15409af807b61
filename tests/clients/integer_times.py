"""An integer as the time of a hypertable is never taken for an instant: integer_times.py CNOSDB_BINARY [TEST…]"""

import pathlib
import shutil
import subprocess
import sys
import unittest

import clusters
import requests
import subscriptions
from expiry import KEEP, count, run
from feed_kit import SESSION, eventually
from node import refusal
from pods import main

# A backup of the database of `test_dumps_and_backups_keep_the_settings`, in catalog version 6.
FIXTURE = pathlib.Path(__file__).parent / "fixtures/integer_time"
TICKS = (
    "CREATE TABLE t (time bigint NOT NULL, k text NOT NULL DEFAULT 'a', n int, PRIMARY KEY (time, k))",
    "INSERT INTO t (time, n) VALUES (-5, 1), (10, 2), (20, 3), (250, 4), (1001, 5)",
    "SELECT create_hypertable('t', by_range('time', 100), migrate_data => true)",
)
NOW = "CREATE OR REPLACE FUNCTION ticks() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT max(time) FROM d.t'"
SET_NOW = "SELECT set_integer_now_func('t', 'ticks')"
STATEMENTS = [
    "INSERT INTO {} SELECT i * 7 - 300, 'k' || i % 3, i FROM generate_series(1, 200) i",
    "INSERT INTO {} VALUES (1, 'k1', 0), (2, 'k1', 0) ON CONFLICT (at, k) DO UPDATE SET n = -1 RETURNING at",
    "UPDATE {} SET n = n + 1 WHERE at BETWEEN -20 AND 15 RETURNING at",
    "DELETE FROM {} WHERE at > 995 AND at <= 1002",
    "UPDATE {} SET at = at + 1 WHERE at = 22 RETURNING at",
    "DELETE FROM {} WHERE n % 50 = 0",
    (
        "MERGE INTO {} a USING (VALUES (8), (9)) s (x) ON at = x"
        " WHEN MATCHED THEN UPDATE SET n = 0 WHEN NOT MATCHED THEN INSERT VALUES (x, 'm', 1)"
    ),
    "ALTER TABLE {} ALTER n TYPE bigint USING n * 2",
]
QUERIES = [
    "SELECT * FROM {}",
    "SELECT min(at), max(at), count(at), sum(at), first_value(n ORDER BY at) FROM {}",
    "SELECT k, min(at), max(at), count(*) FROM {} GROUP BY k",
    "SELECT k, last_value(n ORDER BY at) FROM {} GROUP BY k",
    "SELECT DISTINCT ON (k) * FROM {} ORDER BY k, at DESC",
    "SELECT at FROM {} ORDER BY at DESC LIMIT 3",
    "SELECT time_bucket(50, at), sum(n) FROM {} GROUP BY 1",
    "SELECT date_trunc('minute', to_timestamp(at)), count(*) FROM {} GROUP BY 1",
    "SELECT at FROM {} WHERE time_bucket(50, at, 3) = -47",
    "SELECT at FROM {} WHERE at < 8.5 AND at > -3000000000",
    "SELECT at FROM {} WHERE at IN (1, 15) OR at > 1090",
]


class Local(unittest.TestCase):
    node_count = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        names = "lake", "backups", "cold", "old"
        stores = "".join(f'[stores.{name}]\nurl = "{cls.cluster.folder}/{name}"\n' for name in names)
        *_, cls.node = [cls.cluster.add(settings=stores) for _ in range(cls.node_count)]

    def setUp(self):
        create = f"CREATE DATABASE d WITH SHARD 2 REPLICA {min(self.node_count, 2)}"
        run(self.node.connect(), "DROP DATABASE IF EXISTS d", "DROP DATABASE IF EXISTS e", create)
        self.db = self.node.connect(options=SESSION)
        run(self.db, *TICKS)

    def rows(self, statement):
        cursor = self.db.execute(statement, prepare=False)
        return sorted(cursor.fetchall()) if cursor.description else cursor.rowcount

    def test_it_answers_as_an_ordinary_table_does(self):
        for name, bits in ("smallint", 15), ("integer", 31), ("bigint", 63):
            run(self.db, *(f"CREATE TABLE {t} (at {name}, k text, n int, PRIMARY KEY (at, k))" for t in "ho"))
            run(self.db, "SELECT create_hypertable('h', 'at', chunk_time_interval => 10)")
            ends = f"INSERT INTO {{}} VALUES ('{-(2**bits)}', 'e', 1), ({2**bits - 1}, 'e', 1)"
            for statement in *STATEMENTS, "COMPACT DATABASE d", *QUERIES, ends, STATEMENTS[-1], QUERIES[0]:
                self.assertEqual(self.rows(statement.format("h")), self.rows(statement.format("o")), statement)
            self.assertEqual(self.rows("SELECT first(n, at), last(n, at) FROM h WHERE k = 'k0'"), [(12, 792)])
            run(self.db, "DROP TABLE h, o")

    def test_conditions_on_the_time_reach_the_scan(self):
        run(self.db, "CREATE TABLE s (time smallint, n int) WITH (tsdb.hypertable, tsdb.partition_column = 'time')")
        run(self.db, "INSERT INTO s SELECT time, n FROM t")
        for table in "ts":
            for condition in "time > 0 AND time < 100", "time_bucket(100, time) = 0":
                plan = str(self.rows(f"EXPLAIN ANALYZE SELECT n FROM {table} WHERE {condition}"))
                self.assertRegex(plan, r"TskvScan[^\\]*output_rows=2\b")

    def test_a_view_outlives_the_dropped_chunks(self):
        ranges = "SELECT range_start_integer, range_end_integer, range_end FROM timescaledb_information.chunks"
        self.assertEqual(self.rows(ranges), [(start, start + 100, None) for start in (-100, 0, 200, 1000)])
        self.assertEqual(len(self.rows("SELECT show_chunks('t', older_than => 299, newer_than => 0)")), 1)
        run(self.db, "CREATE MATERIALIZED VIEW v AS SELECT time_bucket(50, time), sum(n) FROM t GROUP BY 1")
        for bound, left in (150, 2), (900, 1), (1100, 0):
            run(self.db, f"SELECT drop_chunks('t', older_than => {bound})")
            self.assertEqual(count(self.db), left)
            self.assertEqual(self.rows("SELECT * FROM v"), [(-50, 1), (0, 5), (250, 4), (1000, 5)])

    def test_retention_counts_from_the_result_of_the_function(self):
        policy = "SELECT add_retention_policy('t', 800, schedule_interval => INTERVAL '1 second')"
        self.assertEqual(refusal(self.db, policy), "22023")
        run(self.db, NOW, SET_NOW, policy)
        eventually(lambda: self.rows("SELECT time FROM t"), [(250,), (1001,)], lambda: self.rows("SHOW SCHEDULES"))

    def test_intervals_and_unfit_functions_are_refused(self):
        for function in NOW.replace("STABLE", ""), NOW.replace("max(time)", "NULL::bigint"):
            run(self.db, function)
            self.assertEqual(refusal(self.db, SET_NOW), "22023")
        run(self.db, NOW, SET_NOW)
        for statement, code in {
            SET_NOW: "42710",
            "SELECT drop_chunks('t', INTERVAL '1 day')": "22023",
            "SELECT drop_chunks('t', now())": "22023",
            "SELECT add_retention_policy('t', INTERVAL '1 day')": "22023",
            "SELECT set_chunk_time_interval('t', INTERVAL '1 day')": "22023",
            "SELECT set_chunk_time_interval('t', 0)": "22023",
            "ALTER TABLE t ALTER time TYPE timestamptz USING to_timestamp(time)": "0A000",
        }.items():
            self.assertEqual(refusal(self.db, statement), code, statement)

    def test_a_database_whose_rows_age_is_refused_in_either_order(self):
        run(self.db, "BACKUP DATABASE d TO 'backups'", "ALTER DATABASE d SET COLD_STORE 'cold'")
        for option in "TTL '30d'", "COLD_AFTER '30d'":
            run(self.db, f"CREATE DATABASE e WITH COLD_STORE 'cold' {option}", "CREATE TABLE e.o AS SELECT * FROM t")
            for statement in (
                f"ALTER DATABASE d SET {option}",
                "CREATE TABLE e.t (at int, n int) WITH (tsdb.hypertable, tsdb.partition_column = 'at')",
                "SELECT create_hypertable('e.o', by_range('time', 100), migrate_data => true)",
                "RESTORE TABLE d.t AS e.t FROM 'backups'",
            ):
                self.assertRaisesRegex(Exception, "tells no age", run, self.db, statement)
            self.assertEqual(count(self.db, "e.o"), 5)
            run(self.db, "DROP DATABASE e")
        run(self.db, "ALTER DATABASE d SET DOWNSAMPLE '1h:1d'", "COMPACT DATABASE d")
        self.assertEqual(count(self.db), 5)

    def test_the_languages_of_instants_refuse_it_by_name_and_pass_it_by_otherwise(self):
        def post(path, **options):
            return requests.post(self.node.http + path, params={"db": "d", "bucket": "d"}, **options).text

        times = {"start": "1960-01-01T00:00:00Z", "stop": "2020-01-01T00:00:00Z"}
        flux = 'from(bucket: "d") |> range(start: 0) |> filter(fn: (r) => r._measurement == "t")'
        for answer in (
            post("/query", data={"q": "SELECT * FROM t"}),
            post("/query", data={"q": "DELETE FROM t WHERE time < now()"}),
            post("/write", data="t,k=a n=1i"),
            post("/api/v1/query", data={"query": "t_n", "time": "1"}),
            post("/api/v2/query", json={"query": flux}),
            post("/api/v2/delete", json={**times, "predicate": '_measurement="t"'}),
        ):
            self.assertIn("whose time is an integer", answer)
        self.assertNotIn("error", post("/query", data={"q": "DELETE WHERE time < now()"}))
        self.assertEqual((post("/api/v2/delete", json=times), count(self.db)), ("", 5))

    def test_an_iceberg_copy_follows_it_but_keeps_no_expired_rows(self):
        from pyiceberg.table import StaticTable

        copy = KEEP.replace("true", "false")
        run(self.db, copy, "DELETE FROM t WHERE time < 100", copy)
        rows = StaticTable.from_metadata(str(self.cluster.folder / "lake/cnosdb/d/t")).scan().to_arrow()
        self.assertEqual(sorted(rows["time"].to_pylist()), [250, 1001])
        self.assertEqual(refusal(self.db, KEEP), "0A000")

    def test_dumps_and_backups_keep_the_settings(self):
        run(self.db, NOW, SET_NOW, "SELECT add_retention_policy('t', 5000)")
        dump = subprocess.check_output(["pg_dump", "--no-owner", "--schema=d", self.node.url])
        run(self.node.connect(), "DROP DATABASE d")
        subprocess.check_output(["psql", "-qXv", "ON_ERROR_STOP=1", self.node.url], input=dump)
        self.assertEqual(self.rows("SELECT config -> 'drop_after' FROM timescaledb_information.jobs"), [(5000,)])
        shutil.copytree(FIXTURE, self.cluster.folder / "old", dirs_exist_ok=True)
        run(self.db, "RESTORE DATABASE d AS e FROM 'old'")
        settings = "SELECT integer_interval, integer_now_func FROM timescaledb_information.dimensions"
        self.assertEqual(self.rows(settings), [(100, "ticks")] * 2)
        self.assertEqual((count(self.db), self.rows("SELECT * FROM e.t")), (5, self.rows("SELECT * FROM t")))


class ThreeNodes(Local):
    """Not run by `make test-all`."""

    node_count = 3


class Subscription(subscriptions.Servers):
    def test_deletes_arrive_with_their_exact_bounds_and_dropped_chunks_stay(self):
        run(self.db, *TICKS)
        self.subscribe()
        self.drain()
        run(self.db, "SELECT drop_chunks('t', 0)", "DELETE FROM t WHERE time <= 10", "DELETE FROM t WHERE time > 250")
        run(self.db, "INSERT INTO t VALUES (21, 'b', 6)")
        self.wait(lambda: self.numbers("t"), [1, 3, 4, 6])

    def test_a_destination_with_instants_makes_the_sender_wait(self):
        run(self.cloud, "CREATE TABLE t (n bigint, TAGS (k))")
        run(self.db, *TICKS)
        self.subscribe()
        self.wait_for_error("an integer as its time on only one side")

    def test_a_destination_with_a_ttl_gets_the_rows_once_that_is_lifted(self):
        run(self.cloud, "ALTER DATABASE d SET TTL '30d'")
        run(self.db, *TICKS)
        self.subscribe()
        self.wait_for_error("tells no age")
        run(self.cloud, "ALTER DATABASE d SET TTL 'INF'")
        self.assert_arrives("t", "time, k, n")


if __name__ == "__main__":
    main()
