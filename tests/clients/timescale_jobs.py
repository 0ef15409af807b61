"""TimescaleDB's jobs and management functions, and foreign keys to hypertables. The answers are those of TimescaleDB 2.28.

    timescale_jobs.py CNOSDB_BINARY [CLASS]…
"""

import subprocess
import sys
import tempfile
import unittest

import node
from clusters import rows
from lent_privileges import outcome
from pods import PodTest, eventually, main, start
from postgres_mode import WithApplication, tool

JOBS, STATS = "timescaledb_information.jobs", "timescaledb_information.job_stats"
NOTES = """CREATE TABLE notes (n serial PRIMARY KEY, job int, who text, note text);
CREATE PROCEDURE jot(job_id int, config jsonb) LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO notes (job, who, note) VALUES (job_id, current_user, config ->> 'note');
  COMMIT;
  IF config ->> 'fails' IS NOT NULL THEN
    INSERT INTO notes (note) VALUES ('lost');
    RAISE EXCEPTION 'as asked';
  END IF;
END $$"""
READINGS = """CREATE TABLE m (at timestamptz NOT NULL, id int NOT NULL, until timestamptz, PRIMARY KEY (id, at))
  WITH (tsdb.hypertable, tsdb.segmentby = 'id');
INSERT INTO m VALUES ('1990-01-01Z', 1), ('1990-01-01Z', 2), (date_trunc('day', now()), 1)"""
DAILY = "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', at), count(*) FROM m GROUP BY 1"


def value(db, query):
    ((only,),) = db.execute(query).fetchall()
    return only


class InPostgresMode(WithApplication):
    def test_a_job_commits_as_its_owner_and_keeps_its_failures(self):
        self.app.execute(NOTES)
        job = value(self.app, """SELECT add_job('jot', '1 hour', '{"note": "kept", "fails": true}', scheduled => false)""")
        for call in f"SELECT alter_job({job}, scheduled => true)", f"CALL run_job({job})", f"SELECT delete_job({job})":
            self.assertEqual(outcome(self.guest, call), "42501")
        self.app.execute(f"SELECT alter_job({job}, scheduled => true, retry_period => '1 ms', max_retries => 2)")
        stats = f"SELECT job_status, last_run_status, total_runs, total_failures FROM {STATS}"
        eventually(lambda: outcome(self.app, stats) == [("Paused", "Failed", 2, 2)])
        self.assertEqual(outcome(self.app, "SELECT job, who, note FROM notes"), [(job, "app", "kept")] * 2)
        errors = "SELECT proc_name, sqlerrcode, err_message FROM timescaledb_information.job_errors"
        self.assertEqual((outcome(self.app, errors), outcome(self.guest, errors)), ([("jot", "P0001", "as asked")] * 2, []))
        self.assertEqual(outcome(self.app, "DROP PROCEDURE jot"), "2BP01")
        self.app.execute("DROP PROCEDURE jot CASCADE")
        self.assertEqual(outcome(self.app, f"SELECT * FROM {JOBS}"), [])

    def test_a_job_changes_with_its_transaction_and_checks_its_config(self):
        self.app.execute(NOTES)
        self.app.execute("""CREATE FUNCTION noted(config jsonb) RETURNS void LANGUAGE plpgsql AS
            $$ BEGIN IF config ->> 'note' IS NULL THEN RAISE EXCEPTION 'no note'; END IF; END $$""")
        for call, answer in {
            "SELECT add_job('jot', '1 day', check_config => 'noted')": "P0001",
            "SELECT add_job('jot', '1 month 1 day')": "22023",
            "SELECT add_job('jot', '1 day', timezone => 'Nowhere')": "22023",
            "SELECT add_job('nosuch', '1 day')": "42883",
            "SELECT 1 / (add_job('jot', '1 day') * 0)": "22012",
            "SELECT alter_job(7)": "42704",
            f"SELECT * FROM {JOBS}": [],
        }.items():
            self.assertEqual(outcome(self.app, call), answer, call)
        job = value(self.app, "SELECT add_job('jot', '1 day', scheduled => false)")
        self.app.execute(f"BEGIN; SELECT delete_job({job}); ROLLBACK")
        monthly = f"alter_job({job}, '1 month', initial_start => '2001-01-31 23:00 Asia/Tokyo', timezone => 'Asia/Tokyo')"
        hour_later = "(next_start AT TIME ZONE 'Asia/Tokyo') + interval '1 hour'"
        is_due = f"{hour_later} = date_trunc('month', {hour_later}) AND next_start - now() BETWEEN '0 s' AND '32 days'"
        self.assertTrue(value(self.app, f"SELECT {is_due} FROM {monthly}"))

    def test_a_job_follows_the_name_of_a_schema_and_keeps_its_routines_there(self):
        self.admin.execute("""CREATE SCHEMA a; CREATE PROCEDURE a.run(int, jsonb) LANGUAGE sql AS 'SELECT 1';
            CREATE PROCEDURE a.checks(jsonb) LANGUAGE sql AS 'SELECT 1'""")
        job = value(self.admin, "SELECT add_job('a.run', '1 day', scheduled => false, check_config => 'a.checks')")
        self.admin.execute(f"ALTER SCHEMA a RENAME TO b; SELECT alter_job({job}, config => '{{}}'); CALL run_job({job})")
        for name in "run", "checks":
            self.assertEqual(outcome(self.admin, f"ALTER PROCEDURE b.{name} SET SCHEMA public"), "55006")
            self.assertEqual(outcome(self.admin, f"ALTER PROCEDURE b.{name} RENAME TO other"), "55006")

    def test_pg_dump_carries_a_job_that_waits_for_the_end_of_its_restore(self):
        self.app.execute(f"""{NOTES}; SELECT add_job('jot', '1 second', '{{"note": "*/"}}', '2100-01-01Z', fixed_schedule => false)""")
        where = ["-h", "127.0.0.1", "-p", str(self.node.port), "-U", "postgres"]
        self.admin.execute("CREATE DATABASE copy")
        tool("psql", "-qX", "-v", "ON_ERROR_STOP=1", *where, "copy", script=tool("pg_dump", *where, "shop"))
        copy = self.connect("postgres", "copy")
        self.assertEqual(outcome(copy, f"SELECT owner, scheduled, next_start FROM {JOBS}"), [("app", True, None)])
        copy.execute("SELECT timescaledb_post_restore()")
        eventually(lambda: outcome(copy, "SELECT DISTINCT who, note FROM notes") == [("app", "*/")])

    def test_pg_dump_carries_the_expired_windows_of_a_view_with_the_longest_name(self):
        name = "d" * 63
        self.app.execute(f"{READINGS}; {DAILY.replace('daily', name)}")
        self.app.execute(f"SELECT drop_chunks('m', interval '1 year'), add_retention_policy('{name}', interval '200 years')")
        where = ["-h", "127.0.0.1", "-p", str(self.node.port), "-U", "postgres"]
        self.admin.execute("CREATE DATABASE copy")
        tool("psql", "-qX", "-v", "ON_ERROR_STOP=1", *where, "copy", script=tool("pg_dump", *where, "shop"))
        self.assertEqual(value(self.connect("postgres", "copy"), f"SELECT sum(count) FROM {name}"), 3)

    def test_a_restored_schema_has_its_jobs_and_policies_with_their_owners(self):
        self.app.execute(f"{READINGS}; {DAILY}; {NOTES}")
        self.app.execute("""SELECT add_job('jot', '1 second', '{"note": "back"}', '2100-01-01Z', fixed_schedule => false),
            add_retention_policy('m', interval '100 years'), add_continuous_aggregate_policy('daily', interval '3 days', NULL, interval '1 hour')""")
        listed = f"SELECT proc_name, owner, hypertable_name, schedule_interval, scheduled, config ->> 'drop_after' FROM {JOBS} ORDER BY 1"
        before, admin = outcome(self.app, listed), self.connect("postgres", "shop")
        for statement in "BACKUP DATABASE public TO 'backups/'", "DROP SCHEMA public CASCADE", "RESTORE DATABASE public FROM 'backups/'":
            admin.execute(statement)
        self.assertEqual((len(before), outcome(self.app, listed)), (3, before))
        self.assertEqual(value(self.app, f"SELECT count(next_start) FROM {JOBS}"), 0)
        self.app.execute("SELECT timescaledb_post_restore()")
        eventually(lambda: outcome(self.app, "SELECT DISTINCT who, note FROM notes") == [("app", "back")])

    def test_policies_are_jobs_that_follow_their_tables(self):
        self.app.execute(f"{READINGS}; {DAILY}")
        job = value(self.app, "SELECT add_retention_policy('m', interval '10 years')")
        self.app.execute("""SELECT add_compression_policy('m', interval '7 days'), add_reorder_policy('m', 'm_pkey'),
            add_continuous_aggregate_policy('daily', interval '3 days', NULL, interval '1 hour')""")
        self.assertEqual(outcome(self.app, "SELECT add_compression_policy('m', interval '1 day')"), "42710")
        self.assertEqual(outcome(self.app, "SELECT add_compression_policy('daily', 'soon')"), "22007")
        self.assertEqual(outcome(self.guest, f"SELECT delete_job({job})"), "42501")
        self.assertEqual(outcome(self.app, f"SELECT count(alter_job(job_id, scheduled => false)) FROM {JOBS}"), [(4,)])
        self.assertNotIn("drop_after", value(self.app, "SELECT reloptions::text FROM pg_class WHERE relname = 'm'"))
        self.app.execute("DROP MATERIALIZED VIEW daily; ALTER TABLE m ALTER until TYPE text; ALTER TABLE m RENAME TO n")
        listed = f"SELECT proc_name, hypertable_name, owner, config ->> 'drop_after' FROM {JOBS} ORDER BY 1"
        self.assertEqual(outcome(self.app, listed), [
            ("policy_compression", "n", "app", None), ("policy_reorder", "n", "app", None), ("policy_retention", "n", "app", "10 years"),
        ])
        self.app.execute(f"SELECT alter_job({job}, scheduled => true, next_start => now())")
        eventually(lambda: outcome(self.app, f"SELECT total_successes FROM {STATS} WHERE job_id = {job}") == [(1,)])
        self.assertEqual(value(self.app, "SELECT count(*) FROM n"), 1)
        self.app.execute("DROP TABLE n")
        self.assertEqual(outcome(self.app, f"SELECT * FROM {JOBS}"), [])

    def test_endless_jobs_hold_up_no_policy_and_no_other_database(self):
        stall = "CREATE PROCEDURE stall(int, jsonb) LANGUAGE sql AS 'SELECT pg_sleep(1000)'; SELECT add_job('stall', '1 day') FROM generate_series(1, 8)"
        self.admin.execute("CREATE DATABASE third")
        for db in self.app, self.admin:
            db.execute(stall)
            eventually(lambda db=db: value(db, f"SELECT count(*) FROM {STATS} WHERE job_status = 'Running'") == 8)
        self.app.execute(f"{READINGS}; SELECT add_retention_policy('m', interval '10 years', initial_start => now())")
        third = self.connect("postgres", "third")
        third.execute(f"{NOTES}; SELECT add_job('jot', '1 day')")
        eventually(lambda: (value(self.app, "SELECT count(*) FROM m"), value(third, "SELECT count(*) FROM notes")) == (1, 1))

    def test_reassign_owned_hands_a_job_on(self):
        self.app.execute(NOTES)
        job = value(self.guest, "SELECT add_job('jot', '1 day', scheduled => false)")
        self.connect("postgres").execute("REASSIGN OWNED BY guest TO app; DROP ROLE guest")
        self.app.execute(f"SELECT alter_job({job}, scheduled => true)")
        eventually(lambda: outcome(self.app, "SELECT who FROM notes") == [("app",)])

    def test_functions_stand_anywhere_and_a_hypertable_has_no_rows_of_its_own(self):
        self.app.execute(f"{READINGS}; UPDATE m SET until = 'infinity' WHERE id = 2; UPDATE m SET until = at WHERE id = 1")
        for query, answer in {
            "SELECT count(compress_chunk(c)) FROM show_chunks('m') c": [(2,)],
            "SELECT (SELECT sum(total_bytes) FROM chunks_detailed_size('m')) = hypertable_approximate_size('m')": [(True,)],
            "SELECT (hypertable_compression_stats('m')).total_chunks": [(2,)],
            "SELECT hypertable, segmentby FROM timescaledb_information.chunk_columnstore_settings": [("m", "id")] * 2,
            "DO $$ DECLARE c regclass; BEGIN FOR c IN SELECT show_chunks('m') LOOP CALL convert_to_columnstore(c); END LOOP; END $$": None,
            "SELECT compress_chunk('m')": "42P01",
            "SELECT id, until::text FROM m WHERE until > now()": [(2, "infinity")],
            "SELECT count(*) FROM m WHERE until = '1990-01-01Z'": [(1,)],
            "DELETE FROM ONLY m WHERE true OR true RETURNING 1": [],
            "UPDATE ONLY m SET until = NULL RETURNING 1": [],
            "TRUNCATE ONLY m": "42809",
            "SELECT count(m.at), count(*) FROM m whole LEFT JOIN ONLY m ON true": [(0, 3)],
            "ALTER TABLE m REPLICA IDENTITY FULL; DROP INDEX m_at_idx": None,
            "DROP INDEX m_id_idx": "42704",
        }.items():
            self.assertEqual(outcome(self.app, query), answer, query)


class InEveryTenant(unittest.TestCase):
    def setUp(self):
        self.store = f"[stores.shared]\nurl = '{self.enterContext(tempfile.TemporaryDirectory())}'"
        self.node = self.enterContext(node.started(sys.argv[1], self.store))
        self.db = self.enterContext(self.node.connect())
        self.db.execute(f"{READINGS}; {NOTES}")

    def test_jobs_survive_a_restart_a_dump_and_a_backup(self):
        self.db.execute("""SELECT add_job('jot', '1 day', '{"note": "it''s"}', '2100-01-01Z', job_name => 'far'),
            alter_job(add_retention_policy('m', interval '100 years'), scheduled => false, next_start => '2100-01-01Z')""")
        listed = f"""SELECT split_part(application_name, '[', 1), proc_name, schedule_interval, scheduled, next_start, initial_start,
            hypertable_name, config::jsonb - 'hypertable_id' FROM {JOBS} ORDER BY 2"""
        before = outcome(self.db, listed)
        self.assertEqual(len(before), 2)
        dumped = "".join(f"{line['ddl']};\n" if line["ddl"][0] != "\\" else "" for line in rows(self.db, "SHOW DDL"))
        self.db.execute("BACKUP ALL TO 'shared'")
        self.node.stop()
        self.node.start()
        self.assertEqual(outcome(self.node.connect(), listed), before)
        with node.started(sys.argv[1]) as other:
            subprocess.run([other.cli, "-p", str(other.port)], input=dumped, text=True, check=True, capture_output=True)
            self.assertEqual(outcome(other.connect(), listed), before)
        with node.started(sys.argv[1], self.store) as other:
            other.connect().execute("RESTORE ALL FROM 'shared'")
            self.assertEqual(outcome(other.connect(), listed), before)

    def test_a_restored_copy_has_its_own_jobs_and_pauses_those_without_an_owner(self):
        self.db.execute("""CREATE USER ann; ALTER TENANT cnosdb ADD USER ann AS owner;
            CREATE FUNCTION sane(config jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN END';
            SELECT add_job('jot', '1 second', '{"note": "copy"}', '2100-01-01Z', fixed_schedule => false, check_config => 'sane')""")
        job = value(self.enterContext(self.node.connect(user="ann")), "SELECT add_job('jot', '1 day', initial_start => '2100-01-01Z')")
        for statement in "BACKUP DATABASE public TO 'shared'", f"SELECT delete_job({job})", "DROP USER ann", "RESTORE DATABASE public AS copy FROM 'shared'":
            self.db.execute(statement)
        listed = f"SELECT owner, scheduled, check_schema FROM {JOBS} WHERE proc_schema = 'copy' ORDER BY job_id"
        self.assertEqual(outcome(self.db, listed), [("root", True, "copy"), ("root", False, None)])
        self.db.execute("SELECT timescaledb_post_restore()")
        eventually(lambda: outcome(self.db, "SELECT DISTINCT note FROM copy.notes") == [("copy",)])
        self.assertEqual(value(self.db, "SELECT count(*) FROM public.notes"), 0)

    def test_a_view_has_no_effects_and_a_function_has_those_of_its_caller(self):
        call = "add_job('jot', '1 day', scheduled => false)"
        self.db.execute(f"""CREATE FUNCTION set_up() RETURNS int LANGUAGE sql AS $$ SELECT {call} $$;
            CREATE FUNCTION sly() RETURNS int STABLE LANGUAGE sql AS $$ SELECT {call} $$;
            CREATE VIEW peek AS SELECT drop_chunks('m', now())""")
        for statement in "SELECT sly()", "SELECT * FROM peek":
            self.assertEqual(outcome(self.db, statement), "0A000", statement)
        self.db.execute(f"SELECT set_up(); INSERT INTO notes (job) VALUES ({call})")
        self.assertEqual((value(self.db, "SELECT count(*) FROM m"), value(self.db, f"SELECT count(*) FROM {JOBS}")), (3, 2))

    def test_a_job_finds_the_tables_of_its_database_first_and_may_define_objects(self):
        self.db.execute("CREATE DATABASE chores")
        self.db.execute(f"""USE chores; {NOTES};
            CREATE PROCEDURE copy_rows(int, jsonb) LANGUAGE plpgsql AS $$ BEGIN CREATE TABLE copied AS SELECT id FROM m; END $$;
            SELECT add_job('jot', '1 day'), add_job('copy_rows', '1 day')""")
        eventually(lambda: outcome(self.db, "SELECT (SELECT count(*) FROM notes), count(*) FROM chores.copied") == [(1, 3)])
        self.assertEqual(value(self.db, "SELECT count(*) FROM public.notes"), 0)

    def test_only_who_may_alter_a_job_changes_its_routine(self):
        self.db.execute("""CREATE USER ann; CREATE ROLE builder INHERIT member; GRANT ALL ON DATABASE public TO ROLE builder;
            ALTER TENANT cnosdb ADD USER ann AS builder; SELECT add_job('jot', '1 day', scheduled => false)""")
        ann = self.enterContext(self.node.connect(user="ann"))
        replace = "CREATE OR REPLACE PROCEDURE jot(job_id int, config jsonb) LANGUAGE sql AS 'SELECT 1'"
        for statement in replace, "ALTER PROCEDURE jot SET search_path = other":
            self.assertEqual((outcome(ann, statement), outcome(self.db, statement)), ("42501", None), statement)

    def test_policies_without_work_are_jobs(self):
        add = "SELECT add_continuous_aggregate_policy('daily', interval '3 days', NULL, interval '1 hour') > 0"
        self.db.execute(DAILY)
        for statement, answer in (
            ("SELECT add_compression_policy('m', interval '7 days') > 0", [(True,)]),
            ("SELECT add_reorder_policy('m', 'm_pkey') > 0", [(True,)]),
            ("SELECT remove_columnstore_policy('m')", [(True,)]),
            (add, [(True,)]),
            (add, "42710"),
            ("SELECT count(compress_chunk(c)) FROM show_chunks('m') c", [(2,)]),
            (f"SELECT proc_name FROM {JOBS} ORDER BY 1", [("policy_refresh_continuous_aggregate",), ("policy_reorder",)]),
            ("BEGIN READ ONLY", None),
            ("SELECT remove_continuous_aggregate_policy('daily')", "25006"),
            ("ROLLBACK", None),
        ):
            self.assertEqual(outcome(self.db, statement), answer, statement)
        self.db.execute("CALL refresh_continuous_aggregate('daily', %s, %s)", ["2020-01-01", None])

    def test_a_table_with_a_time_gets_the_interface_by_create_hypertable(self):
        self.db.execute("CREATE TABLE plain (time timestamptz, device int); INSERT INTO plain VALUES (now(), 1)")
        for statement, answer in (
            ("SELECT count(*) FROM ONLY plain", [(1,)]),
            ("SELECT table_name, created FROM create_hypertable('plain', 'time', 'device', 4)", [("plain", True)]),
            ("SELECT count(*) FROM ONLY plain", [(0,)]),
            ("SELECT num_dimensions FROM _timescaledb_catalog.hypertable WHERE table_name = 'plain'", [(2,)]),
            ("SELECT compression_enabled FROM timescaledb_information.hypertables ORDER BY hypertable_name", [(True,), (False,)]),
            ("ALTER TABLE plain SET (timescaledb.compress_orderby = 'nosuch')", "42601"),
            ("SHOW timescaledb.restoring", [("off",)]),
        ):
            self.assertEqual(outcome(self.db, statement), answer, statement)

    def test_a_restore_takes_the_options_that_earlier_releases_did_not_check(self):
        self.db.execute("SET check_function_bodies = off")
        self.db.execute("CREATE TABLE old (at timestamptz, v int) WITH (tsdb.hypertable, tsdb.orderby = 'renamed')")

    def test_a_function_of_the_user_comes_first(self):
        self.db.execute("CREATE FUNCTION delete_job(int) RETURNS text LANGUAGE sql AS $$ SELECT 'own' $$")
        self.assertEqual(value(self.db, "SELECT delete_job(1)"), "own")

    def test_a_foreign_key_to_a_hypertable_holds(self):
        self.db.execute("""CREATE TABLE kept (id bigint, at timestamptz, FOREIGN KEY (id, at) REFERENCES m) USING heap;
            CREATE TABLE led (id int, at timestamptz, FOREIGN KEY (id, at) REFERENCES m ON UPDATE CASCADE ON DELETE CASCADE) USING heap;
            INSERT INTO kept VALUES (1, '1990-01-01Z'); INSERT INTO led VALUES (2, '1990-01-01Z')""")
        for statement, answer in {
            "INSERT INTO kept VALUES (3, '1990-01-01Z')": "23503",
            "INSERT INTO kept VALUES (1, '1990-01-01Z'), (5000000000, '1990-01-01Z')": "23503",
            "DELETE FROM m": "23503",
            "UPDATE m SET id = 9 WHERE id = 1": "23503",
            "INSERT INTO m VALUES ('1990-01-01Z', 1) ON CONFLICT (id, at) DO UPDATE SET id = 9": "23503",
            "MERGE INTO m USING kept ON m.id = kept.id WHEN MATCHED THEN DELETE": "23503",
            "TRUNCATE m": "0A000",
            "SELECT drop_chunks('m', now())": "2BP01",
            "UPDATE m SET id = 3 WHERE id = 2": None,
            "SELECT id FROM led": [(3,)],
        }.items():
            self.assertEqual(outcome(self.db, statement), answer, statement)
        self.db.execute("DELETE FROM m WHERE id = 3")
        self.assertEqual(value(self.db, "SELECT count(*) FROM led"), 0)

    def test_a_child_and_the_removal_of_its_parent_do_not_both_commit(self):
        self.db.execute("""CREATE TABLE child (id int, at timestamptz,
            FOREIGN KEY (id, at) REFERENCES m DEFERRABLE INITIALLY DEFERRED) USING heap""")
        other = self.enterContext(self.node.connect())
        add, remove = "INSERT INTO child VALUES ({}, '1990-01-01Z')", "DELETE FROM m WHERE id = {}"
        for key, (first, second) in enumerate([(add, remove), (remove, add)], 1):
            self.db.execute(f"BEGIN; {first.format(key)}; SET CONSTRAINTS ALL IMMEDIATE")
            other.execute(second.format(key))
            self.assertEqual(outcome(self.db, "COMMIT"), "40001")


class ThreeNodes(PodTest):
    def test_each_run_happens_once_and_the_next_leader_goes_on(self):
        nodes = self.pods(3)
        start(*nodes)
        db = nodes[1].connect()
        db.execute("ALTER DATABASE public SET REPLICA 3")
        db.execute(NOTES)
        db.execute("SELECT add_job('jot', '1 second')")
        successes = f"SELECT total_successes FROM {STATS}"
        eventually(lambda: value(db, successes) >= 2)
        nodes[0].stop()
        before = value(db, successes)
        eventually(lambda: value(db, successes) >= before + 2)
        db.execute(f"SELECT alter_job(job_id, scheduled => false) FROM {JOBS}")
        eventually(lambda: value(db, f"SELECT job_status FROM {STATS}") == "Paused")
        ((succeeded, runs),) = outcome(db, f"SELECT total_successes, total_runs FROM {STATS}")
        self.assertIn(value(db, "SELECT count(*) FROM notes"), range(succeeded, runs + 1))


if __name__ == "__main__":
    main()
