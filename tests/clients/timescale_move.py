"""A move from TimescaleDB keeps its rows and its aggregates, beside stand-ins for the extension in plain PostgreSQL.

    timescale_move.py CNOSDB_BINARY [CLASS]…

timescale_live.py moves a real one. `UpgradeAfterDrop` needs 0.3.0 as CNOSDB_OLD_BINARY.
"""

import subprocess
import sys

import psycopg
from clusters import old_binary
from moving_in import MoveTest, texts
from old_databases import PASSWORD
from pods import eventually, main
from psycopg import errors
from timescale_stand_in import AIR, chunk, empty_chunk

C1 = "_timescaledb_internal.c1"
AGGREGATE = """CREATE FUNCTION time_bucket(interval, timestamptz) RETURNS timestamptz RETURN date_bin($1, $2, '2000-01-03Z');
    ALTER EXTENSION plpgsql ADD FUNCTION time_bucket;
    CREATE FUNCTION twice(real) RETURNS float8 LANGUAGE sql IMMUTABLE AS 'SELECT $1 * 2';
    CREATE VIEW _timescaledb_internal.direct AS SELECT time_bucket('1 day', "At") AS day, "Site", sum(twice(v)) FROM air GROUP BY 1, 2;
    CREATE TABLE _timescaledb_internal.stored AS TABLE _timescaledb_internal.direct; CREATE VIEW daily AS TABLE _timescaledb_internal.stored;
    INSERT INTO _timescaledb_catalog.hypertable (schema_name, table_name, column_name, time_interval) VALUES ('_timescaledb_internal', 'stored', 'day', '10 days');
    INSERT INTO _timescaledb_catalog.continuous_agg VALUES (2, 1, 'daily', 'direct');
    INSERT INTO timescaledb_information.jobs (hypertable_name, config) VALUES ('air', '{"drop_after": "100 years"}'), ('daily', '{"drop_after": "200 years"}')"""
BLOCKS = """CREATE TABLE blocks (height bigint NOT NULL, fee int); CREATE FUNCTION top() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT 9::bigint';
    INSERT INTO _timescaledb_catalog.hypertable (schema_name, table_name, column_name, integer_interval, integer_now_func) VALUES ('public', 'blocks', 'height', 100, 'top');
    INSERT INTO timescaledb_information.jobs (hypertable_name, config) VALUES ('blocks', '{"drop_after": 5000}')"""
CONFIG = '{"id": 12345678901234567890123, "rate": 1.10}'
JOB = f"""CREATE PROCEDURE "it's"(id int, config jsonb) LANGUAGE plpgsql AS 'BEGIN END'; CREATE FUNCTION sane(config jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN END';
    INSERT INTO timescaledb_information.jobs (job_id, application_name, proc_schema, proc_name, config, next_start, timezone, check_name, max_runtime, max_retries, retry_period)
    VALUES (9, 'nightly [9]', 'public', 'it''s', '{CONFIG}', '2200-01-01Z', 'Europe/Berlin', 'sane', '1 h', 3, '1 min')"""


def assert_job(test, db):
    """Checks the job of `JOB`. Only `alter_job` tells its zone."""
    found = db.execute("""SELECT job_id, application_name, check_name, concat_ws(' ', config, max_runtime, max_retries, retry_period)
        FROM timescaledb_information.jobs WHERE proc_name = 'it''s'""").fetchall()
    test.assertEqual(found, [(found[0][0], f"nightly [{found[0][0]}]", "sane", f"{CONFIG} 01:00:00 3 00:01:00")])
    test.assertEqual(db.execute(f"SELECT timezone FROM alter_job({found[0][0]})").fetchone(), ("Europe/Berlin",))


def marked(kind, statements):
    """Returns statements between the messages by which TimescaleDB marks a compression or a decompression."""
    message = "SELECT pg_logical_emit_message(true, '::timescaledb-{}-{}', '')"
    return f"{message.format(kind, 'start')}; {statements}; {message.format(kind, 'end')}"


def unsent(statements):
    """Returns statements whose changes of the first chunk reach no subscriber, and which give it another file."""
    return f"ALTER TABLE {C1} SET UNLOGGED; {statements}; ALTER TABLE {C1} SET LOGGED"


def dropped(name):
    return f"DROP TABLE _timescaledb_internal.{name}; DELETE FROM _timescaledb_catalog.chunk WHERE table_name = '{name}'"


def assert_kept_rows_stay(test, count):
    """The first chunk was dropped unnoticed. It returns with one row, and gets another file, as by compression.

    Each unsent delete of the second chunk shows, once it arrives, that a survey has passed.
    """
    c2, second_day = "_timescaledb_internal.c2", """air WHERE "At" BETWEEN '2024-01-02Z' AND '2024-01-02 23:00Z'"""
    for v, change in enumerate([f"{empty_chunk('c1', 1)}; INSERT INTO {C1} VALUES ('2024-01-01 00:01Z', 'late', 0)", unsent("SELECT")]):
        test.old.execute(f"{change}; {unsent(f'DELETE FROM {c2} WHERE v = {v}').replace(C1, c2)}")
        test.wait_until_equal(second_day)
    test.assertEqual(test.new.execute("SELECT count(*) FROM air").fetchone(), (count,))


class Chunks(MoveTest):
    def test_rows_of_a_chunk_that_was_dropped_between_two_surveys_stay_when_it_returns(self):
        self.old.execute(f"{AIR}; {chunk('c2', 2)}; {dropped('c1')}")
        self.subscribe()
        self.wait_until_equal("air")
        self.old.execute(f"{chunk('_hyper_1_1_chunk', 1)}; {dropped('_hyper_1_1_chunk')}")
        assert_kept_rows_stay(self, 73 + 70)

    def test_a_chunk_that_no_survey_has_seen_is_copied_again_only_if_that_removes_no_kept_row(self):
        c2 = "_timescaledb_internal.c2"
        self.old.execute(f"{AIR}; {chunk('c2', 2)}")
        self.subscribe()
        self.wait_until_equal("air")
        states = "SELECT state FROM cnosdb_copied_chunks ORDER BY range_start"
        self.wait_until(lambda: self.new.execute(states).fetchall() == [("copied",)] * 2)
        self.new.execute("ALTER SUBSCRIPTION s DISABLE")
        eventually(lambda: not self.old.execute("SELECT FROM pg_replication_slots WHERE active AND database = current_database()").rowcount)
        # As version 0.3.0 leaves it.
        self.new.execute("DELETE FROM cnosdb_copied_chunks")
        more = unsent(f"INSERT INTO {C1} SELECT '2024-01-01Z', 'new' || i FROM generate_series(1, 80) i")
        self.old.execute(f"{dropped('c1')}; {empty_chunk('c1', 1)}; {more}; {more.replace(C1, c2).replace('01Z', '02Z')}")
        self.new.execute("ALTER SUBSCRIPTION s ENABLE")
        self.wait_until_equal("""air WHERE "At" >= '2024-01-02Z'""")
        self.assertEqual(self.new.execute("SELECT count(v) FROM air").fetchone(), (144,))
        self.assertEqual(self.new.execute(states).fetchone(), ("kept",))

    def test_rows_that_only_move_between_batches_are_no_changes(self):
        self.old.execute(AIR)
        self.subscribe()
        self.wait_until_equal("air")
        moves = marked("compression", f"CREATE TEMP TABLE batch AS TABLE {C1}; {marked('decompression', 'SELECT')}; DELETE FROM {C1}")
        self.old.execute(f"{moves}; INSERT INTO {C1} VALUES ('2024-01-01 00:01Z', 'late', 0)")
        self.wait_until_equal("""air WHERE "Site" = 'late'""")
        self.assertEqual(self.new.execute("SELECT count(*) FROM air").fetchone(), (73,))
        self.old.execute(f"{marked('decompression', f'INSERT INTO {C1} TABLE batch')}; UPDATE air SET v = -v WHERE v = 9")
        self.wait_until_equal("air")

    def test_chunks_of_an_associated_schema_and_merged_ones_reach_their_hypertable(self):
        self.old.execute(f"{AIR}; CREATE SCHEMA parts; {chunk('p2', 2, 'parts')}; SELECT lo_create(0)")
        self.subscribe()
        self.assertIn("large objects are left out: 1", self.notices)
        self.wait_until_equal("air")
        merged = marked("compression", f"INSERT INTO {C1} TABLE _timescaledb_internal._hyper_1_4_chunk; {dropped('_hyper_1_4_chunk')}")
        self.old.execute(f"{chunk('p3', 3, 'parts')}; {chunk('_hyper_1_4_chunk', 4)}; {merged}")
        self.wait_until_equal("air")
        self.assertRaises(errors.UndefinedTable, self.new.execute, "SELECT * FROM p2")

    def test_unsent_deletes_are_copied_again_and_dropped_chunks_stay(self):
        self.old.execute(f"""{AIR}; {chunk("c2", 2)}; CREATE TABLE t (n int) PARTITION BY LIST (n); CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1);
            CREATE TABLE t2 PARTITION OF t DEFAULT; INSERT INTO t VALUES (1), (2)""")
        self.subscribe("ALL TABLES WITH (publish_via_partition_root)")
        self.wait_until_equal("air", "t")
        self.old.execute(f"""{unsent("DELETE FROM air WHERE v < 9")}; TRUNCATE t1; INSERT INTO t VALUES (2); {dropped("c2")}""")
        self.wait_until_equal("""air WHERE "At" < '2024-01-02Z'""", "t")
        # The key of a row that is still here returns, and its change precedes the new copy.
        self.old.execute(f"{unsent('DELETE FROM air WHERE v = 9')}; INSERT INTO {C1} VALUES ('2024-01-01 03:00Z', 's0', -1)")
        self.wait_until_equal("""air WHERE "At" < '2024-01-02Z'""")
        self.old.execute(f"DELETE FROM air WHERE v = -1; INSERT INTO {C1} VALUES ('2024-01-01 03:30Z', 's0', -2)")
        self.wait_until_equal("""air WHERE "At" < '2024-01-02Z'""")
        self.assertEqual(self.new.execute("""SELECT count(*) FROM air WHERE "At" >= '2024-01-02Z'""").fetchone(), (72,))


class Aggregates(MoveTest):
    def create_aggregate(self):
        """Its first day has lost all rows, the second those of one site, and the third a few."""
        self.old.execute(f"""{AIR}; {"; ".join(chunk(f"c{day}", day) for day in range(2, 6))}; {AGGREGATE}; {BLOCKS}; {dropped("c1")};
            DELETE FROM air WHERE "Site" = 's1' AND "At" < '2024-01-03 09:00Z'""")

    def move(self, *options):
        command = [f"{self.nodes[0].binary}-cli", f"--port={self.new.info.port}", "--dbname=moved", "move", self.name, "--publication=p", *options]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return done.returncode, done.stdout

    def test_a_plain_copy_brings_aggregates_and_policies(self):
        self.create_aggregate()
        self.copy()
        self.assertEqual(self.new.warnings, [])
        aggregates = "SELECT view_name FROM timescaledb_information.continuous_aggregates WHERE view_schema = current_schema()"
        self.assertIn(("daily",), self.new.execute(aggregates).fetchall())
        self.assertTrue(self.new.execute("SELECT * FROM timescaledb_information.jobs WHERE hypertable_schema = current_schema()").fetchall())

    def test_a_stored_window_of_the_future_shuts_no_new_row_out(self):
        self.create_aggregate()
        self.old.execute("INSERT INTO _timescaledb_internal.stored VALUES ('2200-01-01Z', 's0', 1)")
        self.copy("everything")
        self.new.execute("INSERT INTO air VALUES (now(), 'new', 2)")
        self.assertEqual(self.new.execute("""SELECT sum FROM daily WHERE "Site" = 'new'""").fetchall(), [(4,)])

    def test_a_copy_of_everything_brings_stored_windows_policies_jobs_and_integer_times(self):
        self.create_aggregate()
        self.old.execute(f"INSERT INTO blocks VALUES (1, 1); {JOB}")
        self.copy("everything")
        self.assert_equal("air", "daily", "blocks")
        self.assertIn("""\"daily" keeps its stored windows before '2024-01-03 00:00:00.000001+00'""", self.notices)
        policies = "SELECT config ->> 'drop_after' FROM timescaledb_information.jobs WHERE proc_name = 'policy_retention' AND hypertable_schema = current_schema() ORDER BY 1"
        self.assertEqual(self.new.execute(policies).fetchall(), [("100 years",), ("200 years",), ("5000",)])
        self.new.execute("""SELECT remove_retention_policy('daily'); INSERT INTO air VALUES ('2024-01-04 00:01Z', 'late', 2)""")
        self.assertEqual(self.copy("everything").rowcount, 0)
        assert_job(self, self.new)
        self.assertEqual(len(self.new.execute(policies).fetchall()), 2)
        self.assertEqual(self.new.execute("""SELECT sum FROM daily WHERE "Site" = 'late'""").fetchall(), [(4,)])
        self.assertRaises(errors.ObjectNotInPrerequisiteState, self.new.execute, "ALTER MATERIALIZED VIEW daily ATTACH HISTORY")

    def test_an_aggregate_that_another_one_reads_keeps_its_retention_policy(self):
        self.create_aggregate()
        self.old.execute("""CREATE VIEW _timescaledb_internal.direct2 AS SELECT time_bucket('7 days', day) AS week, "Site", max(sum) FROM daily GROUP BY 1, 2;
            CREATE TABLE _timescaledb_internal.stored2 AS TABLE _timescaledb_internal.direct2; CREATE VIEW weekly AS TABLE _timescaledb_internal.stored2;
            INSERT INTO _timescaledb_catalog.hypertable (schema_name, table_name, column_name, time_interval) VALUES ('_timescaledb_internal', 'stored2', 'week', '70 days');
            INSERT INTO _timescaledb_catalog.continuous_agg VALUES (4, 2, 'weekly', 'direct2')""")
        self.copy("everything")
        self.assertEqual(self.new.execute("""SELECT count(*) FROM timescaledb_information.jobs
            WHERE config ->> 'drop_after' = '200 years' AND hypertable_schema = current_schema()""").fetchone(), (1,), self.notices)
        for relation in "air", "daily":
            self.new.execute(f"SELECT drop_chunks('{relation}', older_than => INTERVAL '1 day')")
        self.assertEqual(self.new.execute("SELECT count(*) FROM daily").fetchone(), (0,))
        self.assert_equal("weekly")

    def test_one_command_reports_follows_repairs_and_brings_functions_and_roles(self):
        self.create_aggregate()
        self.old.execute(f"""CREATE USER app PASSWORD $${PASSWORD}$$; CREATE ROLE keeper;
            CREATE TABLE notes (id serial PRIMARY KEY, note text, size float8 GENERATED ALWAYS AS (length(note) * 2) STORED, address inet, code char(3));
            CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.note = upper(NEW.note); RETURN NEW; END';
            CREATE TRIGGER loud BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION shout(); CREATE VIEW sites AS SELECT DISTINCT "Site" FROM daily;
            CREATE FUNCTION inner_abs(int) RETURNS int LANGUAGE internal AS 'int4abs'; INSERT INTO notes (note, address, code) VALUES ('a', '192.0.2.1', 'x');
            CREATE TABLE sizes (n real, doubled float8 GENERATED ALWAYS AS (twice(n)) STORED); INSERT INTO sizes VALUES (1);
            CREATE TABLE texts (body text, en tsvector GENERATED ALWAYS AS (setweight(to_tsvector('english', body), 'A')) STORED,
                de tsvector GENERATED ALWAYS AS (to_tsvector('german', body)) STORED); INSERT INTO texts VALUES ('pumps');
            ALTER TABLE notes OWNER TO keeper; GRANT INSERT, SELECT ON notes, daily TO app; GRANT USAGE ON notes_id_seq TO app""")
        self.new.execute("CREATE TENANT moved WITH mode = 'postgresql'")
        self.new = self.nodes[0].connect(dbname="moved")
        status, said = self.move()
        self.assertEqual(status, 1)
        self.assertRegex(said, "(?s)ALTER TABLE _timescaledb_internal.stored REPLICA IDENTITY FULL.*CREATE PUBLICATION")
        self.old.execute("CREATE PUBLICATION p FOR ALL TABLES")
        status, said = self.move()
        self.assertRegex(said, "(?s)WARNING: +TimescaleDB cannot refresh.*Chunks: 4 of 4.*--finish")
        self.old.execute(dropped("c2"))
        self.wait_until_equal("air")
        self.new.execute("""UPDATE air SET v = 0 WHERE "At" = '2024-01-05 01:00Z'""")
        status, said = self.move("--finish")
        self.assertEqual(status, 0, said)
        self.assertRegex(said, '(?s)"air": the checksums of 3 chunks are equal; .*: 1\n.*"notes": the checksums are equal\n.*public.inner_abs is left out')
        self.assert_equal("air", "daily", "sites", "sizes", "(SELECT id, note, size, address FROM notes) n")
        self.assert_equal("(SELECT en, en @@ to_tsquery('pump:A') FROM texts) t")
        app = self.nodes[0].connect(dbname="moved", user="app", password=PASSWORD)
        self.assertEqual(app.execute("INSERT INTO notes (note) VALUES ('bc') RETURNING id, note, size").fetchone(), (2, "BC", 4))
        self.assertEqual(texts(app, "SELECT * FROM daily"), texts(self.old, "SELECT * FROM daily"))
        self.assertRaises(errors.InsufficientPrivilege, app.execute, "DELETE FROM notes")
        self.assertRaises(psycopg.OperationalError, self.nodes[0].connect, dbname="moved", user="app", password="other")
        self.assertEqual(self.new.execute("SELECT tableowner FROM pg_tables WHERE tablename = 'notes'").fetchone(), ("keeper",))


class UpgradeAfterDrop(MoveTest):
    @classmethod
    def setUpClass(cls):
        cls.BINARY = old_binary("0.3.0")
        super().setUpClass()

    def test_rows_that_were_kept_stay_when_their_chunk_returns(self):
        self.old.execute(f"{AIR}; {chunk('c2', 2)}; {chunk('c3', 3)}")
        self.subscribe()
        self.wait_until_equal("air")
        self.old.execute(f"{dropped('c1')}; {dropped('c3')}; {empty_chunk('c3', 3)}")
        (node,) = self.nodes
        node.stop()
        node.binary = sys.argv[1]
        node.start()
        self.new = self.connect(node)
        self.wait_until(lambda: self.new.execute("SELECT 1 FROM cnosdb_copied_chunks WHERE state = 'copied'").fetchone())
        self.old.execute("TRUNCATE _timescaledb_internal.c3")
        assert_kept_rows_stay(self, 73 + 70 + 72)


if __name__ == "__main__":
    main()
