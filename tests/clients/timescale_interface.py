"""What TimescaleDB 2.28 refuses, and how it answers at the edges of its interface, in PostgreSQL mode.

    timescale_interface.py CNOSDB_BINARY [CLASS]…
"""

from lent_privileges import outcome
from pods import main
from postgres_mode import WithApplication

READINGS = """CREATE TABLE m (at timestamptz NOT NULL, id int); SELECT create_hypertable('m', 'at');
CREATE TABLE plain (n int); INSERT INTO m VALUES ('2020-01-01Z', 1)"""


class Interface(WithApplication):
    def check(self, answers):
        for query, answer in answers:
            self.assertEqual(outcome(self.app, query), answer, query)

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
            ("SHOW timescaledb.restoring", [("off",)]),
        ])

    def test_a_refresh_policy_needs_two_windows_of_its_own(self):
        self.app.execute(f"{READINGS}; CREATE MATERIALIZED VIEW daily WITH (tsdb.continuous) AS SELECT time_bucket('1 day', at), count(*) FROM m GROUP BY 1")
        add = "SELECT add_continuous_aggregate_policy('daily', {}, '1 hour') > 0".format
        self.check([
            (add("10, 1"), "22023"),
            (add("'47 hours', '0 hours'"), "22023"),
            (add("'3 days', '1 day'"), [(True,)]),
            (add("'9 days', '2 days'"), "42710"),
            (add("NULL, '3 days'"), [(True,)]),
            ("SELECT add_compression_policy('m', 10)", "22023"),
            ("""SELECT alter_job(job_id, config => '{"end_offset": "soon"}') FROM timescaledb_information.jobs""", "22023"),
        ])

    def test_what_would_be_ignored_is_refused(self):
        self.app.execute(f"{READINGS}; GRANT ALL ON m TO guest")
        self.assertEqual(outcome(self.guest, "SELECT drop_chunks('m', now())"), "42501")
        self.check([
            ("CREATE TABLE t (at timestamptz, v int) WITH (tsdb.partition_column = 'at')", "22023"),
            ("SELECT add_dimension('m', 'missing', 2)", "42703"),
            ("SELECT add_dimension('m', 'id')", "22023"),
            ("SELECT set_number_partitions('m', 0)", "22023"),
            ("SELECT time_bucket_gapfill('1 day', at) FROM m WHERE at > '2019-12-01Z' GROUP BY 1", "22023"),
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
            ("ALTER TABLE m SET (timescaledb.compress, timescaledb.compress_segmentby = 'id')", None),
            (settings, [(True, "id")]),
        ])

    def test_the_width_of_a_bucket_takes_the_type_that_its_time_needs(self):
        self.app.execute(READINGS)
        for time, width, answer in ("id + 14", "10", "10"), ("at", "1 year", "2020-01-01 00:00:00+00"):
            self.assertEqual(self.app.execute(f"SELECT time_bucket(%s, {time})::text FROM m", [width]).fetchall(), [(answer,)])
        self.check([("SELECT date_bin(NULL, at, '2020-01-01Z') FROM m", [(None,)])])


if __name__ == "__main__":
    main()
