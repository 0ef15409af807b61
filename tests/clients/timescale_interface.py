"""What TimescaleDB 2.28 refuses, and how it answers at the edges of its interface, in PostgreSQL mode.

    timescale_interface.py CNOSDB_BINARY [CLASS]…
"""

from lent_privileges import outcome
from pods import main
from postgres_mode import WithApplication, tool

READINGS = """CREATE TABLE m (at timestamptz NOT NULL, id int); SELECT create_hypertable('m', 'at');
CREATE TABLE plain (n int); INSERT INTO m VALUES ('2020-01-01Z', 1)"""


class Interface(WithApplication):
    def check(self, answers):
        for query, answer in answers:
            self.assertEqual(outcome(self.app, query), answer, query)

    def check_notices(self, patterns):
        notices = []
        self.app.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        for query, pattern in patterns:
            notices.clear()
            self.app.execute(query)
            self.assertRegex(" ".join(notices), pattern, query)

    def test_a_hypertable_of_times_alone_keeps_each_row(self):
        self.app.execute("""CREATE TABLE ticks (at timestamptz NOT NULL) WITH (tsdb.hypertable);
            INSERT INTO ticks VALUES ('2020-01-01Z'), ('2020-01-01Z'), ('2020-01-02Z'), ('2021-01-01Z');
            CREATE MATERIALIZED VIEW days WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at) AS day, count(*) FROM ticks GROUP BY 1;
            CREATE TABLE once (n int PRIMARY KEY, note text); SELECT create_hypertable('once', 'n'); INSERT INTO once VALUES (1, 'a')""")
        self.app.execute("ALTER TABLE once DROP note")
        self.app.execute("UPDATE ticks SET at = '2020-01-03Z' WHERE at = '2020-01-02Z'")
        self.app.execute("DELETE FROM ticks WHERE extract(year FROM at) = 2021")
        counts = [("SELECT day::date::text, count FROM days ORDER BY 1", [("2020-01-01", 2), ("2020-01-03", 1)])]
        self.check([*counts, ("INSERT INTO once VALUES (1)", "23505"), ("INSERT INTO once VALUES (1), (2) ON CONFLICT DO NOTHING RETURNING n", [(2,)])])
        self.connect("postgres").execute("COMPACT DATABASE public")
        self.node.stop()
        self.node.start()
        self.app = self.connect("app")
        self.app.execute("ALTER TABLE ticks ADD v int DEFAULT 7")
        self.check([*counts, ("SELECT count(*), sum(v) FROM ticks", [(3, 21)]), ("SELECT n FROM once ORDER BY 1", [(1,), (2,)])])

    def tags(self, table):
        return [row[-1] for row in self.app.execute(f"SHOW TAG KEYS FROM {table}")]

    def test_an_index_names_the_series_only_by_a_column_that_may_repeat(self):
        convert, index = "SELECT create_hypertable('t', 'at', migrate_data => true)", "CREATE INDEX ON t (k, at DESC)"
        fill = "INSERT INTO t SELECT '2020-01-01Z', {} FROM generate_series(1, 40) n".format
        for column, steps, tags in (
            ("text", [convert, index], ["k"]),
            ("int", ["BEGIN", convert, index, fill("n"), "COMMIT"], ["k"]),
            ("text", [index, fill("n % 2"), convert], ["k"]),
            ("int", [index, fill("n"), convert], []),
            ("int", [convert, fill("1"), index], []),
            ("serial", [convert, index], []),
            ("uuid", [convert, index], []),
            ("int", [convert, "CREATE INDEX ON t (k)", f"{index} WHERE v > 0"], []),
            ("int", [convert, index, "ALTER TABLE t SET (tsdb.segmentby = '')", index], []),
        ):
            for statement in f"DROP TABLE IF EXISTS t; CREATE TABLE t (at timestamptz NOT NULL, k {column}, v int)", *steps:
                self.app.execute(statement)
            self.assertEqual(self.tags("t"), tags, (column, steps))
        self.app.execute(f"DROP TABLE t; CREATE TABLE t (at timestamptz NOT NULL, k text, v int); {convert}; {index}; {fill('n % 2')}")
        url = self.node.url.replace("/cnosdb", "/shop")
        tool("psql", "-v", "ON_ERROR_STOP=1", url, script="DROP TABLE t;\n" + tool("pg_dump", "-t", "t", url))
        self.assertEqual(self.tags("t"), ["k"], "a dump keeps the tag")
        self.admin.execute("ALTER TENANT postgres SET object_config max_series = 5")
        self.app.execute(f"DROP TABLE t; CREATE TABLE t (at timestamptz NOT NULL, k int, v int); {convert}; {index}")
        self.assertEqual(self.tags("t"), [])

    def test_a_restored_table_keeps_the_series_that_an_index_names(self):
        self.app = self.connect("postgres")
        for statement in (
            "CREATE TABLE t (at timestamptz NOT NULL, k text, v int); SELECT create_hypertable('t', 'at'); CREATE INDEX ON t (k, at)",
            "INSERT INTO t SELECT '2020-01-01Z', unnest(ARRAY['a', 'a', '', NULL]), 1",
            "BACKUP DATABASE public TO 'safe'",
            "RESTORE TABLE public.t AS public.back FROM 'safe'",
        ):
            self.app.execute(statement)
        self.assertIn("indexed_series = 'k'", self.app.execute("SHOW CREATE TABLE back").fetchone()[0])
        self.check([("SELECT k, count(*) FROM back GROUP BY 1 ORDER BY 1", [("", 1), ("a", 2), (None, 1)])])

    def test_a_table_whose_series_an_index_names_changes_like_an_ordinary_one(self):
        rows = "INSERT INTO {0} SELECT to_timestamp(n / 6), (ARRAY['1', '2', '', NULL])[n % 4 + 1], n FROM generate_series(1, 20) n"
        for changes in (
            ["UPDATE {0} SET k = CASE WHEN k IS NULL THEN '1' END WHERE v < 9", "DELETE FROM {0} WHERE k = ''", "DROP INDEX {0}_k",
             "ALTER TABLE {0} ALTER k TYPE int USING k::int", "ALTER TABLE {0} ALTER k TYPE float8"],
            ["ALTER TABLE {0} DROP k"],
            ["ALTER TABLE {0} DROP v"],
            ["ALTER TABLE {0} ADD UNIQUE (k, at)", "ALTER TABLE {0} ADD PRIMARY KEY (v, at)"],
        ):
            self.app.execute("""DROP TABLE IF EXISTS t, plain; CREATE TABLE plain (at timestamptz NOT NULL, k text, v int);
                CREATE TABLE t (LIKE plain); SELECT create_hypertable('t', 'at'); CREATE INDEX plain_k ON plain (k, at)""")
            self.check_notices([("CREATE INDEX t_k ON t (k, at)", "^$")])
            self.assertEqual(self.tags("t"), ["k"])
            self.assertNotIn("segmentby", str(outcome(self.app, "SHOW CREATE TABLE t")))
            for change in rows, *changes:
                for query in change, "SELECT r::text FROM {0} r ORDER BY 1":
                    self.check([(query.format("t"), outcome(self.app, query.format("plain")))])

    def test_a_setting_gives_new_hypertables_their_chunks(self):
        self.app.execute(f"""SET timescaledb.default_chunk_time_interval = '2 days'; {READINGS}; SELECT create_hypertable('plain', 'n');
            CREATE TABLE own (at date, v int) WITH (tsdb.hypertable, tsdb.chunk_interval = '3 days')""")
        self.check([
            ("SELECT time_interval::text, integer_interval FROM timescaledb_information.dimensions ORDER BY hypertable_name",
             [("2 days", None), ("3 days", None), (None, 100000)]),
            ("SET timescaledb.default_chunk_time_interval = 'soon'", "22023"),
            ("SET timescaledb.enable_chunk_skipping = perhaps", "22023"),
            ("SELECT set_config('timescaledb.enable_chunk_skipping', 'true', false)", [("on",)]),
            ("SET timescaledb.restoring = on", None),
            ("RESET timescaledb.restoring", None),
            ("SHOW timescaledb.enable_skipscan", [("on",)]),
            ("SHOW timescaledb.restoring", [("off",)]),
        ])

    def test_a_refresh_policy_needs_two_windows_of_its_own(self):
        self.app.execute(f"{READINGS}; CREATE MATERIALIZED VIEW daily WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at), count(*) FROM m GROUP BY 1")
        add = "SELECT add_continuous_aggregate_policy('daily', {}, '1 hour') > 0".format
        self.check([
            (add("10, 1"), "22023"),
            (add("'47 hours', '0 hours'"), "22023"),
            (add("'9000 years', '8000 years'"), "22023"),
            (add("'3 days', '1 day'"), [(True,)]),
            (add("'9 days', '2 days'"), "42710"),
            (add("NULL, '3 days'"), [(True,)]),
            ("""SELECT alter_job(job_id, config => '{"mat_hypertable_id": 0}') FROM timescaledb_information.jobs""", "22023"),
            ("SELECT count(*) FROM (SELECT alter_job(job_id, config => config) FROM timescaledb_information.jobs) AS own", [(2,)]),
            ("SELECT add_compression_policy('m', 10)", "22023"),
            ("""SELECT alter_job(job_id, config => '{"end_offset": "soon"}') FROM timescaledb_information.jobs""", "22023"),
        ])

    def test_what_would_be_ignored_is_refused(self):
        self.app.execute(f"{READINGS}; GRANT ALL ON m TO guest")
        self.assertEqual(outcome(self.guest, "SELECT drop_chunks('m', now())"), "42501")
        self.check([
            ("CREATE TABLE t (at timestamptz, v int) WITH (tsdb.partition_column = 'at')", "22023"),
            ("ALTER TABLE ONLY m ADD doc json", "0A000"),
            ("ALTER TABLE ONLY m ALTER id SET DEFAULT 1; ALTER TABLE ONLY plain ADD v int; ALTER TABLE m ADD doc json", None),
            ("ALTER TABLE m SET (tsdb.orderby = 'doc')", "42883"),
            ("ALTER TABLE m RESET (tsdb.compress)", "0A000"),
            ("ALTER TABLE m RESET (tsdb.compress, tsdb.segmentby)", None),
            ("SELECT by_range('at', 'soon')", "22007"),
            ("SELECT time_bucket_gapfill('1 day', at) FROM m WHERE extract(dow FROM at) = 3 GROUP BY 1", "22023"),
            ("SELECT add_dimension('m', 'missing', 2)", "42703"),
            ("SELECT add_dimension('m', 'id')", "22023"),
            ("SELECT set_number_partitions('m', 0)", "22023"),
            ("SELECT time_bucket_gapfill('1 day', at) FROM m WHERE at > '2019-12-01Z' GROUP BY 1", "22023"),
            ("SELECT time_bucket_gapfill('1 day', at, NULL, '2020-01-01Z', '2020-01-03Z') FROM m GROUP BY 1", "22023"),
            ("SELECT time_bucket_gapfill(2, id) FROM m WHERE id > (SELECT min(n) FROM plain) AND id < 9 GROUP BY 1", "22023"),
            ("SELECT time_bucket_gapfill(2, id, 0, (SELECT max(n) FROM plain)) FROM m GROUP BY 1", "22023"),
            ("SELECT time_bucket_gapfill(2, id, NULL, 3) FROM m WHERE id > 0 GROUP BY 1 ORDER BY 1", [(0,), (2,)]),
            ("SELECT count(*) FROM m WHERE at > '2020-01-01Z' GROUP BY time_bucket_gapfill('1 day', at, finish => '2020-01-02Z')", [(None,)]),
            ("CREATE MATERIALIZED VIEW v WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at) FROM m GROUP BY 1 FOR SHARE", "0A000"),
        ])

    def test_only_hypertables_have_sizes_and_settings_are_listed_as_set(self):
        self.app.execute(READINGS)
        settings = """SELECT compression_enabled, segmentby FROM timescaledb_information.hypertables,
            timescaledb_information.hypertable_compression_settings"""
        self.check([
            ("SELECT relname FROM pg_class, hypertable_detailed_size(oid) WHERE relname IN ('m', 'plain')", [("m",)]),
            ("SELECT hypertable_size('plain'), approximate_row_count(NULL), hypertable_approximate_size(0)", [(None, None, None)]),
            ("CREATE INDEX by_id ON m (id)", None),
            ("SELECT hypertable_index_size('by_id'::regclass::oid)", [(0,)]),
            (settings, [(False, None)]),
            ("SELECT total_chunks FROM hypertable_compression_stats('m')", []),
            ("ALTER TABLE m SET (timescaledb.compress, timescaledb.compress_segmentby = 'id')", None),
            (settings, [(True, "id")]),
            ("SELECT total_chunks FROM hypertable_compression_stats('m')", [(1,)]),
            ("CREATE TABLE packed (at timestamptz, v int) WITH (tsdb.hypertable); INSERT INTO packed VALUES (now())", None),
            ("CREATE TABLE loose (at timestamptz, v int) WITH (tsdb.hypertable, tsdb.columnstore = false)", None),
            ("SELECT total_chunks FROM hypertable_compression_stats('packed')", [(1,)]),
            ("SELECT hypertable_name FROM timescaledb_information.hypertables WHERE NOT compression_enabled", [("loose",)]),
            ("DROP TABLE packed, loose", None),
        ])
        self.check_notices([
            ("SELECT * FROM chunk_compression_stats('m')", "each chunk counts as compressed"),
            ("SELECT range_end FROM timescaledb_information.chunks WHERE is_compressed", "each chunk counts as compressed"),
            ("SELECT range_end, show_chunks('m') FROM timescaledb_information.chunks", "^$"),
        ])
        self.check([("ALTER TABLE m SET (timescaledb.compress = false)", None), (settings, [(False, None)])])

    def test_further_dimensions_are_listed_for_every_role_and_follow_their_columns(self):
        self.app.execute("CREATE TABLE d (at timestamptz, id int, n smallint, v int); SELECT create_hypertable('d', 'at', 'id', 2)")
        self.check([
            ("SELECT add_dimension('d', by_range('n', 40000))", "22023"),
            ("SELECT created FROM add_dimension('d', by_range('n', 10))", [(True,)]),
            ("SELECT add_dimension('d', 'id', 4)", "42710"),
            ("SELECT created FROM add_dimension('d', 'id', 4, if_not_exists => true)", [(False,)]),
            ("SELECT set_number_partitions('d', 3, 'n')", "22023"),
        ])
        self.app.execute("""SELECT set_number_partitions('d', 3), set_partitioning_interval('d', 20, 'n');
            ALTER TABLE d RENAME id TO device; ALTER TABLE d SET (tsdb.segmentby = 'device')""")
        listed = "SELECT column_name, num_partitions, integer_interval FROM timescaledb_information.dimensions ORDER BY dimension_number"
        self.assertEqual(outcome(self.guest, listed), [("at", None, None), ("device", 3, None), ("n", None, 20)])
        self.check([
            ("ALTER TABLE d DROP n", "42P16"),
            ("SELECT num_dimensions FROM timescaledb_information.hypertables NATURAL JOIN _timescaledb_catalog.hypertable", [(3,)]),
            ("SELECT column_name FROM _timescaledb_catalog.dimension WHERE num_slices = 3", [("device",)]),
        ])
        self.check_notices([("SELECT show_chunks('d')", "only the time divides chunks")])

    def test_orderby_is_checked_and_follows_its_columns(self):
        self.app.execute(f"{READINGS}; ALTER TABLE m ADD v int; ALTER TABLE m SET (tsdb.segmentby = 'id', tsdb.orderby = 'at')")
        order = "ALTER TABLE m SET (timescaledb.compress_orderby = '{}')".format
        self.check([
            *((order(keys), "42601") for keys in ("", "missing", "v, v", "v + 1", "v nulls")),
            ("ALTER TABLE m SET (tsdb.segmentby = 'id', tsdb.orderby = 'id')", "42601"),
            (order("V desc nulls last"), None),
            ("ALTER TABLE m RENAME v TO w", None),
            ("SELECT orderby FROM timescaledb_information.hypertable_compression_settings", [("w DESC NULLS LAST,at DESC",)]),
            ("SELECT attname, orderby_asc FROM timescaledb_information.compression_settings ORDER BY 1", [("at", False), ("id", None), ("w", False)]),
        ])

    def test_a_transaction_sees_the_chunks_of_its_own_rows(self):
        for kind, time in ("timestamptz", "2020-01-01"), ("timestamp", "2020-01-01"), ("date", "2020-01-01"), ("int", "5000000"):
            self.app.execute(f"CREATE TABLE of_{kind} (at {kind}, v int); SELECT create_hypertable('of_{kind}', 'at')")
            with self.app.transaction():
                self.app.execute(f"INSERT INTO of_{kind} VALUES ('{time}', 1)")
                within = outcome(self.app, f"SELECT show_chunks('of_{kind}')")
            self.check([(f"SELECT show_chunks('of_{kind}')", within)])

    def test_a_transaction_drops_a_chunk_once_beside_a_writer_of_later_times(self):
        self.app.execute(READINGS)
        drop = "SELECT count(*) FROM drop_chunks('m', timestamptz '2021-01-01Z')"
        with self.app.transaction():
            self.check([(drop, [(1,)]), (drop, [(0,)])])
            self.connect("app").execute("INSERT INTO m VALUES ('2022-01-01Z', 2)")
        self.check([("SELECT id FROM m", [(2,)]), ("SELECT set_config('timezone', 'us/central', false)", [("US/Central",)])])

    def test_a_statement_lists_the_chunks_that_it_drops(self):
        self.app.execute(READINGS)
        # The argument of show_chunks needs the result of drop_chunks, so it runs second.
        both = "SELECT gone = show_chunks(left('m' || gone, 1)) FROM drop_chunks('m', now()) AS gone"
        self.check([(both, [(True,)]), ("SELECT show_chunks('m')", [])])
        self.check_notices([(both, "its own statement drops")])

    def test_rows_of_one_time_keep_their_order_for_last_and_get_serial_numbers_without_a_gap(self):
        self.app.execute(f"{READINGS}, ('2020-01-01Z', 2)")
        self.check([
            ("SELECT first(id, at), last(id, at) FROM m", [(1, 1)]),
            ("SELECT last(v, k) FROM (VALUES ('a', 1), ('b', 2), ('c', 2), ('d', NULL)) AS t (v, k)", [("b",)]),
            ("ALTER TABLE m ADD n serial", None),
            ("INSERT INTO m VALUES ('2020-01-02Z') RETURNING n", [(3,)]),
        ])

    def test_first_and_last_take_the_same_tied_row_after_compaction_and_expiry(self):
        ends, day = "first(v, at), last(v, at)", "time_bucket('1 day', at)"
        for name, key in ("loose", ""), ("keyed", ", PRIMARY KEY (id, at)"):
            self.app.execute(f"""CREATE TABLE {name} (at timestamptz NOT NULL, id int, v int{key}) WITH (tsdb.hypertable);
                CREATE MATERIALIZED VIEW {name}_ends WITH (tsdb.continuous) AS SELECT {day}, {ends}, count(*) FROM {name} GROUP BY 1;
                CREATE MATERIALIZED VIEW {name}_each WITH (tsdb.continuous) AS SELECT {day}, id, {ends} FROM {name} GROUP BY 1, 2;
                CREATE MATERIALIZED VIEW {name}_sums WITH (tsdb.continuous) AS SELECT {day}, sum(v) FROM {name} GROUP BY 1;
                INSERT INTO {name} SELECT timestamptz '2020-01-01Z' + n / 3 * interval '1 min', n % 3, nullif(n, 0) FROM generate_series(0, 2999) n""")
            of_view = [(f"SELECT first, last, count FROM {name}_ends", [(None, 2997, 3000)])]
            of_rows = [(f"SELECT {ends} FROM {name} {groups}", [(None, 2997)]) for groups in ("", f"GROUP BY {day}")]
            self.check(of_view + of_rows)
            self.app.execute("COMPACT DATABASE public")
            self.check(of_view + of_rows)
            self.assertEqual("window_states" in str(outcome(self.app, f"EXPLAIN SELECT * FROM {name}_each")), bool(key))
            self.check([(f"SELECT count(*) FROM drop_chunks('{name}', now())", [(1,)]), *of_view])

    def test_a_sequence_follows_the_options_that_come_with_a_new_owner(self):
        self.app.execute(f"{READINGS}; CREATE SEQUENCE s OWNED BY m.id; SELECT nextval('s')")
        self.check([("ALTER SEQUENCE s INCREMENT 5 OWNED BY plain.n", None), ("SELECT abs(nextval('s') - nextval('s'))", [(5,)])])

    def test_an_aggregate_needs_buckets_that_can_hold_a_row(self):
        self.app.execute(READINGS)
        view = "CREATE MATERIALIZED VIEW v WITH (tsdb.continuous) AS SELECT time_bucket({}), count(*) FROM m GROUP BY 1 WITH NO DATA".format
        invalid = "'-5 min', at", "interval '1 day' * 0, at", "'-2 years', at", "NULL, at", "2 - 2, id", "'1 day', at, 'Europe/Nowhere'"
        self.check([(view(arguments), "22023") for arguments in invalid])
        self.check([(view("'1 month 1 day', at"), "0A000"), (view("id * interval '1 day', at"), "0A000")])

    def test_an_aggregate_that_would_store_nothing_is_refused_unless_timescaledb_takes_it(self):
        self.app.execute(READINGS)
        view, days = "CREATE MATERIALIZED VIEW {} WITH (tsdb.continuous{}) AS SELECT {}".format, "time_bucket('1 day', at) AS day, count(*)"
        unstored = "count(*) FROM m", "n FROM plain", f"{days} FROM m GROUP BY ROLLUP (1)", f"{days} FROM m FULL JOIN plain ON n = id GROUP BY 1"
        self.check([
            *((view("v", "", query), "0A000") for query in (*unstored, f"{days} FROM ONLY m GROUP BY 1")),
            (view("v", ", tsdb.compress", f"{days} FROM m GROUP BY 1"), "0A000"),
            (view("v", "", f"{days} FROM (SELECT * FROM m WHERE id > 0) AS own GROUP BY 1"), None),
            (view("recent", "", f"{days} FROM m WHERE at < now() GROUP BY 1"), None),
            (f"CREATE MATERIALIZED VIEW aliased WITH (tsdb.continuous) AS (SELECT {days.replace('at', 'x')} FROM m AS q (x) WHERE x < now() GROUP BY 1)", None),
            (view("joined", "", f"{days} FROM plain LEFT JOIN m ON n = id GROUP BY 1"), None),
            (view("total", ", ttl = 'INF'", "count(*) FROM m"), None),
            (view("off", " = false", f"{days} FROM m GROUP BY 1"), "22023"),
            ("ALTER MATERIALIZED VIEW v SET (tsdb.materialized_only = maybe)", "22023"),
            ("ALTER MATERIALIZED VIEW v SET (tsdb.create_group_indexes = false)", "0A000"),
            *((f"ALTER MATERIALIZED VIEW v SET (tsdb.segmentby = '{name}')", end) for name, end in (("gone", "42601"), ("day", "42601"), ("count", None))),
        ])

    def test_each_session_hears_once_that_an_aggregate_is_current(self):
        self.app.execute(f"""{READINGS}; CREATE MATERIALIZED VIEW daily WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at), count(*) FROM m GROUP BY 1;
            CREATE VIEW above AS SELECT * FROM daily; CREATE VIEW beside AS SELECT * FROM m""")
        for _ in range(3):
            self.app = self.connect("app")
            heard = ("daily", "no refresh"), ("daily", "^$"), ("above", "no refresh"), ("beside", "^$")
            self.check_notices([(f"SELECT * FROM {name}", pattern) for name, pattern in heard])

    def test_a_shorter_ttl_warns_only_of_the_aggregates_that_lose_times(self):
        view = "CREATE MATERIALIZED VIEW {} WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at) AS at, last(id, at) AS id FROM {} GROUP BY 1;".format
        self.app.execute(f"{READINGS}; {view('kept', 'm')} {view('kept_too', 'kept')} {view('lost', 'm WHERE id > 0')}")
        self.app.execute("ALTER SCHEMA public SET DOWNSAMPLE '1h:INF'")
        self.check_notices([("ALTER SCHEMA public SET TTL '30d'", '^(?!.*"kept).*"lost" loses')])
        self.check([("SELECT id FROM kept", [(1,)]), ("SELECT id FROM kept_too", [(1,)]), ("SELECT id FROM lost", [])])

    def test_first_and_last_take_the_earliest_tied_row_of_a_frame(self):
        rows = "(VALUES (1, 1, 'm'), (2, 1, 'a'), (3, 2, 'c'), (4, 2, 'z'), (5, NULL, 'q')) AS t (n, k, v)"
        for call, frame, values in (
            ("first(v, k)", "", "mmmmm"), ("last(v, k)", "", "mmccc"), ("last(v, k)", "ROWS 1 PRECEDING", "mmccz"),
            ("last(v, k)", "ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING", "cccz-"),
            ("last(v, k)", "ROWS 2 PRECEDING EXCLUDE CURRENT ROW", "-mmcc"),
            ("first(v, k) FILTER (WHERE n <> 2)", "ROWS 1 PRECEDING", "mmccz"),
        ):
            self.check([(f"SELECT coalesce({call} OVER (ORDER BY n {frame}), '-') FROM {rows} ORDER BY n", list(zip(values)))])
        for low, high, last in ("interval '1 month'", "'40 days'", 2), ("'-0'::float8", "0", 1), ("'inf'::float8 - 'inf'", "0", 1):
            self.check([(f"SELECT DISTINCT last(v, k) OVER () FROM (VALUES (1, {low}), (2, {high})) AS t (v, k)", [(last,)])])

    def test_a_constraint_trigger_fires_unless_it_is_disabled(self):
        self.app.execute(f"{READINGS}; CREATE FUNCTION veto() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$")
        create, insert = "CREATE CONSTRAINT TRIGGER t {} INSERT ON m {} FOR EACH ROW EXECUTE FUNCTION veto()".format, "INSERT INTO m VALUES (now())"
        self.check([
            (create("BEFORE", ""), "42601"), (create("AFTER", "INITIALLY DEFERRED"), "0A000"),
            (create("AFTER", "NOT DEFERRABLE INITIALLY IMMEDIATE"), None), (insert, "P0001"),
            ("BEGIN; SET CONSTRAINTS t IMMEDIATE", None), ("SET CONSTRAINTS t DEFERRED", "42809"), ("ROLLBACK", None),
            ("ALTER TABLE m DISABLE TRIGGER t", None), (insert, None), ("ALTER TABLE m ENABLE ALWAYS TRIGGER t", None), (insert, "P0001"),
        ])

    def test_a_function_of_a_user_comes_before_one_that_postgresql_lacks(self):
        self.app.execute(f"""{READINGS}; CREATE VIEW older AS SELECT nvl(id, 0) FROM m; ALTER TABLE plain ADD d int DEFAULT nvl(1, 0);
            CREATE MATERIALIZED VIEW ends WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at), last(id, at) FROM m GROUP BY 1;
            SELECT drop_chunks('m', now()); INSERT INTO m VALUES ('2021-01-01Z', 1)""")
        create = "CREATE FUNCTION {} RETURNS int LANGUAGE sql AS 'SELECT 7'".format
        self.check([("SELECT nvl(id, 0) FROM m", [(1,)])])
        self.check_notices([*((create(one), "^$") for one in ("low()", "median(int)", "nvl(int, int)", "last(int[])")), (create("abs(int)"), "comes first")])
        self.check([
            ("SELECT nvl(id, 0) FROM m", [(7,)]),
            ("SELECT low(), median(1), last(ARRAY[1]), abs(1), pg_extension.nvl(1, 0), * FROM low()", [(7, 7, 7, 1, 1, 7)]),
            ("CREATE VIEW newer AS SELECT nvl(1, 0), last(id, at) FROM m", None),
            ("SELECT * FROM older, newer", [(1, 7, 1)]),
            ("SELECT last FROM ends", [(1,), (1,)]),
            ("INSERT INTO plain VALUES (1) RETURNING d", [(1,)]),
            ("UPDATE plain SET n = median(n) RETURNING n", [(7,)]), ("CREATE INDEX ON plain (nvl(n, 0))", "0A000"),
            ("INSERT INTO plain VALUES (nvl(1, 0)) RETURNING n, nvl(d, 0)", [(7, 7)]),
            ("DO $$ BEGIN IF nvl(1, 0) <> 7 THEN RAISE 'hidden'; END IF; END $$", None),
            ("DROP FUNCTION nvl CASCADE", None), ("TABLE older", [(1,)]), ("TABLE newer", "42P01"),
        ])

    def test_views_defaults_triggers_and_grants_follow_a_renamed_function(self):
        self.app.execute(f"""{READINGS}; CREATE FUNCTION f(int) RETURNS int LANGUAGE sql AS 'SELECT 1'; REVOKE ALL ON FUNCTION f FROM PUBLIC;
            CREATE FUNCTION f(date) RETURNS int LANGUAGE sql AS 'SELECT 2'; ALTER TABLE plain ALTER n SET DEFAULT f(0);
            CREATE VIEW one AS SELECT f(0); CREATE VIEW other AS SELECT f(current_date); CREATE VIEW mixed AS SELECT f(0) + f(current_date) AS n;
            CREATE FUNCTION veto() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$;
            CREATE TRIGGER t AFTER INSERT ON m FOR EACH ROW EXECUTE FUNCTION veto()""")
        rename = "ALTER FUNCTION {} RENAME TO {}".format
        self.assertEqual(outcome(self.guest, rename("veto", "mine")), "42501")
        self.check([
            (rename("f(int)", "f"), "42723"), (rename("f(int)", "g"), "2BP01"), ("DROP VIEW mixed", None), (rename("f(int)", "g"), None),
            ("SELECT g(0), one.f, other.f FROM one, other", [(1, 1, 2)]), ("SELECT f(0)", "42883"), ("DROP FUNCTION g", "2BP01"),
            ("INSERT INTO plain DEFAULT VALUES RETURNING n", [(1,)]),
            (rename("veto", "forbid"), None), ("INSERT INTO m VALUES (now())", "P0001"),
        ])
        self.assertEqual(outcome(self.guest, "SELECT g(0)"), "42501")

    def test_an_aggregate_counts_reloaded_chunks_once_and_tells_of_removed_rows(self):
        self.app.execute(f"""{READINGS}; CREATE MATERIALIZED VIEW daily WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at), count(*) FROM m GROUP BY 1;
            SELECT drop_chunks('m', now())""")
        self.check_notices([("INSERT INTO m VALUES ('2020-01-01Z', 1)", "leaves out late rows"), ("INSERT INTO m VALUES ('2019-01-01Z', 1)", "^$")])
        self.check([("SELECT count FROM daily", [(1,), (1,)])])
        delete = "DELETE FROM m WHERE at < '2019-06-01Z'"
        self.check_notices([(delete, "lose these rows"), (delete, "^$"), ("TRUNCATE m", "lose these rows"), ("TRUNCATE plain", "^$")])
        self.app.execute("ALTER MATERIALIZED VIEW daily SET (late_rows = 'merge')")
        self.check([("INSERT INTO m VALUES ('2020-01-01Z', 1)", None), ("SELECT count FROM daily", [(2,)])])

    def test_gap_filling_finds_its_bounds_within_boolean_expressions(self):
        query = "SELECT time_bucket_gapfill(2, n) FROM (VALUES (4), (99)) AS v (n) WHERE ({}) AND n < 7 GROUP BY 1 ORDER BY 1".format
        starts = "(n >= 2) = true", "false = (n < 2)", "(n < 2) <> true", "n >= 2 AND (n >= 4) IS TRUE", "NULL OR n >= 2", "NOT (n < 2 OR n > 50)", "n >= 2 OR 1 = 0", "CASE WHEN 1 = 0 THEN n > 3 WHEN NULL THEN n > 5 ELSE n >= 2 END"
        self.check([(query(start), [(2,), (4,), (6,)]) for start in starts])
        self.check([(query(none), "22023") for none in ("(n >= 2) = false", "n >= 2 OR 1 = 1", "NOT (n < 2 AND n > 0)")])
        for start in 2, 4, 0:
            rows = self.app.execute(query("%(n)s::int IS NULL OR n >= %(n)s"), {"n": start}, prepare=True).fetchall()
            self.assertEqual(rows, list(zip(range(start, 7, 2))))

    def test_a_partitioning_function_must_exist_and_give_a_hash(self):
        self.app.execute(f"""{READINGS}; CREATE FUNCTION spelled(int) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1::text';
            CREATE FUNCTION halved(int) RETURNS INT4 IMMUTABLE LANGUAGE sql AS 'SELECT $1 / 2'""")
        add = "SELECT created FROM add_dimension('m', by_hash('id', 2, '{}'), if_not_exists => true)".format
        self.check([(add("missing"), "42883"), (add("spelled"), "22023"), (add("halved"), [(True,)]), (add("hashint4"), [(False,)])])
        self.check([(add("halved").replace("'id'", "'at'"), "22023")])

    def test_a_hypertable_creates_its_associated_schema(self):
        self.app.execute("CREATE TABLE t (at date, v int); SELECT create_hypertable('t', 'at', associated_schema_name => 'parts')")
        self.check([("GRANT USAGE ON SCHEMA parts TO guest", None)])

    def test_an_aggregate_tells_of_ignored_options_and_of_the_chunks_that_it_keeps(self):
        notices = []
        self.app.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        self.app.execute(f"""{READINGS}; INSERT INTO m VALUES ('2020-02-01Z', 1);
            CREATE MATERIALIZED VIEW yearly WITH (tsdb.continuous) AS SELECT time_bucket('1 year', at), count(*) FROM m GROUP BY 1""")
        self.check([("SELECT drop_chunks('m', timestamptz '2020-06-01Z')", [])])
        self.assertRegex(" ".join(notices), "materialized_only.*keeps 2 of these chunks")
        spelled = """ SELECT time_bucket('1 year'::interval, m.at) AS time_bucket,
    count(*) AS count
   FROM m
  GROUP BY (time_bucket('1 year'::interval, m.at));"""
        self.check([("SELECT view_definition FROM timescaledb_information.continuous_aggregates", [(spelled,)])])
        self.check_notices([
            ("SELECT show_chunks('yearly')", "no hypertable of its own"),
            ("SELECT * FROM timescaledb_information.dimensions", "no hypertable of its own"),
            ("SELECT materialized_only FROM timescaledb_information.continuous_aggregates", "always current"),
            ("SELECT drop_chunks('m', now())", "^$"),
            ("CALL refresh_continuous_aggregate('yearly', NULL, NULL)", "keeps the windows of dropped chunks"),
        ])

    def test_a_function_repeats_a_single_row_of_values(self):
        self.app.execute("CREATE TABLE s (id serial, n int, note text, twice bigint)")
        self.check([
            ("INSERT INTO s VALUES (DEFAULT, generate_series(5, 6), 'a', 1 + 1) RETURNING *", [(1, 5, "a", 2), (2, 6, "a", 2)]),
            ("INSERT INTO s (n, note) VALUES (generate_series(1, 0), 'a') RETURNING n", []),
            ("INSERT INTO s (n) VALUES (generate_series(1, 2)), (3)", "0A000"),
        ])

    def test_gap_filling_takes_a_range_without_values_and_a_cast_to_record(self):
        rows = "FROM (VALUES (4)) AS v (n)"
        self.check([
            (f"SELECT time_bucket_gapfill(5, n) {rows} WHERE n > 1 AND n < 2 GROUP BY 1", [(0,)]),
            (f"SELECT time_bucket_gapfill(5, n) {rows} WHERE n > 4 AND n < 5 GROUP BY 1", []),
            (f"SELECT time_bucket_gapfill(2, n, 2, 5), interpolate(min(n), (0, 0)::record) {rows} GROUP BY 1 ORDER BY 1", [(2, 2), (4, 4)]),
            (f"SELECT time_bucket_gapfill(2, n, 2, 5), interpolate(min(n), (0, 0.5::float8)) {rows} GROUP BY 1", "42804"),
            (f"""SELECT time_bucket_gapfill((SELECT 3), n, 3, 7), locf(min(n), treat_null_as_missing => 1 > 0) {rows}
                WHERE time_bucket_gapfill(3, n) = 3 GROUP BY 1 ORDER BY 1""", [(3, 4), (6, 4)]),
            ("CREATE FUNCTION my_start() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 4; END'", None),
            *((f"SELECT time_bucket_gapfill(2, n) {rows} WHERE {start} AND n < 8 GROUP BY 1 ORDER BY 1", [(4,), (6,)])
              for start in ("n >= my_start()", "n >= (SELECT my_start())", "CASE WHEN 1 > 0 THEN n >= 4 END")),
            (f"SELECT time_bucket_gapfill(2, n, 6, 8), locf(nullif(min(n), 4), 9, true) {rows} GROUP BY 1 ORDER BY 1", [(4, None), (6, 9)]),
        ])

    def test_the_width_of_a_bucket_takes_the_type_that_its_time_needs(self):
        self.app.execute(READINGS)
        for time, width, answer in ("id + 14", "10", "10"), ("at", "1 year", "2020-01-01 00:00:00+00"):
            self.assertEqual(self.app.execute(f"SELECT time_bucket(%s, {time})::text FROM m", [width]).fetchall(), [(answer,)])
        self.check([("SELECT date_bin(NULL, at, '2020-01-01Z') FROM m", [(None,)])])


if __name__ == "__main__":
    main()
