"""PostgreSQL mode: its databases, roles, snapshots and dumps, on every protocol and through a restore.

postgres_mode.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import os
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import unittest

import node
import psycopg
import servers
from clusters import until
from lent_privileges import outcome
from pods import PodTest, main, start

MODE = "postgres = true\n"
HERE = pathlib.Path(__file__).parent
READINGS = """
CREATE TABLE devices (id text PRIMARY KEY);
INSERT INTO devices VALUES ('a'), ('b');
CREATE TABLE readings (time timestamptz NOT NULL, id text REFERENCES devices ON DELETE CASCADE, v float8,
                       PRIMARY KEY (id, time));
SELECT create_hypertable('readings', 'time');
INSERT INTO readings VALUES ('2020-01-01', 'a', 1)
"""
DAILY = """CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
SELECT time_bucket('1 day', time) AS day, sum(v) AS v FROM readings WHERE v > 0 GROUP BY 1"""


def tool(name, *arguments, script=None):
    command = [os.path.join(servers.postgres_binaries(), name), *arguments]
    done = subprocess.run(command, input=script, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


class WithApplication(unittest.TestCase):
    """A server on which `app` owns the database `shop`, and `guest` has been granted nothing."""

    def setUp(self):
        self.store = f"[stores.safe]\nurl = '{self.enterContext(tempfile.TemporaryDirectory())}'"
        self.node = self.enterContext(node.started(sys.argv[1], MODE + self.store))
        where = ["-h", "127.0.0.1", "-p", str(self.node.port), "-U", "postgres"]
        tool("createuser", *where, "app")
        tool("createuser", *where, "guest")
        tool("createdb", *where, "-O", "app", "-E", "UTF8", "-T", "template0", "shop")
        self.admin, self.app, self.guest = self.connect("postgres", "postgres"), self.connect("app"), self.connect("guest")

    def connect(self, user, dbname="shop", **options):
        return self.enterContext(self.node.connect(user=user, dbname=dbname, **options))

    def refuses(self, reason, *arguments, **options):
        self.assertRaisesRegex(psycopg.OperationalError, reason, self.connect, *arguments, **options)


class BesidePostgresql(unittest.TestCase):
    def test_extra_float_digits_round_texts_and_no_binary_values(self):
        numbers = "0,-0,100,2.5,0.30000000000000004,-123456.78901234567,999999.9,0.000099996,1e-5,1e15,3e38,NaN,-inf,NULL"

        def values(url):
            with psycopg.connect(url.replace("/cnosdb", "/postgres"), autocommit=True) as db:
                for digits, binary in (0, False), (-3, False), (-12, False), (-15, False), (1, False), (-3, True):
                    db.execute(f"SET extra_float_digits = {digits}")
                    result = db.execute(f"SELECT x, x::real FROM unnest('{{{numbers}}}'::float8[]) x", binary=binary).pgresult
                    yield [result.get_value(row, at) for row in range(result.ntuples) for at in (0, 1)]

        with node.started(sys.argv[1], MODE) as own, servers.postgres() as judge:
            self.assertEqual(list(values(own.url)), list(values(judge)))

    def test_statements_have_the_same_outcomes_and_dumps_go_both_ways(self):
        own = self.enterContext(node.started(sys.argv[1], MODE)).url.replace("/cnosdb", "/postgres")
        judge = self.enterContext(servers.postgres()).replace("/cnosdb", "/postgres")
        tool("psql", judge, "-c", "DROP DATABASE cnosdb")
        lines = [line for line in (HERE / "postgres_mode.sql").read_text().splitlines() if line[:2] not in ("", "--")]
        pairs = zip(lines, self.outcomes(own, lines), self.outcomes(judge, lines), strict=True)
        differences = [f"{line}\n  {found}, not {wanted}" for line, found, wanted in pairs if found[0] != wanted[0]]
        with self.subTest("outcomes"):
            self.assertFalse(differences, "\n" + "\n".join(differences))

        here = self.enterContext(node.started(sys.argv[1], MODE)).url.replace("/cnosdb", "/postgres")
        back = self.enterContext(servers.postgres()).replace("/cnosdb", "/postgres")
        tool("psql", "-v", "ON_ERROR_STOP=1", here, script=tool("pg_dumpall", "-d", judge))
        script = tool("pg_dumpall", "-d", here).replace("CREATE ROLE root;", "")
        tool("psql", "-v", "ON_ERROR_STOP=1", back, script=script)
        self.assertEqual(self.dump(back), self.dump(judge))

    @staticmethod
    def outcomes(url, lines):
        tool("psql", url, "-c", "CREATE DATABASE trial", "-c", "ALTER DATABASE trial SET work_mem = '8MB'")
        with psycopg.connect(url, dbname="trial", autocommit=True) as db:
            for line in lines:
                try:
                    cursor = db.execute(line)
                    yield ((cursor.statusmessage, cursor.description and cursor.fetchall()),)
                except psycopg.Error as error:
                    yield error.sqlstate, str(error)

    @staticmethod
    def dump(url):
        text = tool("pg_dump", "--create", url.removesuffix("postgres") + "trial") + tool("pg_dumpall", "-r", "-d", url)
        return {line for line in text.splitlines() if not re.search("restrict |ROLE postgres|COMMENT ON ROLE root", line)}


class Databases(WithApplication):
    def test_two_databases_share_no_schema(self):
        self.admin.execute("CREATE DATABASE trial OWNER app TTL '30d'")
        self.app.execute("CREATE SCHEMA shop; CREATE TABLE shop.t (k int); CREATE TABLE c (k int)")
        trial = self.connect("app", "trial")
        self.assertEqual(outcome(trial, "SELECT * FROM public.c"), "42P01")
        trial.execute("DROP SCHEMA IF EXISTS shop CASCADE; DROP SCHEMA public CASCADE; CREATE SCHEMA public")
        self.assertIn("30d", str(outcome(trial, "DESCRIBE SCHEMA public")))
        self.assertEqual(outcome(self.app, "SELECT * FROM shop.t, c"), [])
        self.assertEqual(outcome(self.connect("postgres", "template1"), "CREATE TABLE t (k int)"), "0A000")

    def test_a_template_gives_its_objects_rows_and_grants_to_a_separate_copy(self):
        self.admin.execute("ALTER ROLE app CREATEDB; ALTER ROLE guest CREATEDB")
        self.app.execute(f"CREATE EXTENSION timescaledb; CREATE EXTENSION ltree; {READINGS}")
        self.app.execute(DAILY)
        self.app.execute("""CREATE SCHEMA s; GRANT CREATE ON SCHEMA public TO guest;
            ALTER DEFAULT PRIVILEGES IN SCHEMA s GRANT SELECT ON TABLES TO guest;
            ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
            CREATE TABLE s.notes (n serial PRIMARY KEY, id text REFERENCES devices); INSERT INTO s.notes (id) VALUES ('b')""")
        self.assertEqual(outcome(self.guest, "CREATE DATABASE trial TEMPLATE shop"), "42501")
        self.app.execute("SELECT add_retention_policy('readings', interval '90 years')")
        self.app.execute("CREATE DATABASE trial TEMPLATE Shop")
        dumps = [tool("pg_dump", self.node.url.replace("/cnosdb", name)) for name in ("/shop", "/trial")]
        self.assertEqual(*[re.sub(".*(restrict |setval).*", "", dump) for dump in dumps])
        trial = self.connect("app", "trial")
        trial.execute("INSERT INTO readings VALUES ('2020-01-01', 'b', 2); INSERT INTO s.notes (id) VALUES ('b')")
        self.assertEqual(outcome(trial, "DELETE FROM devices"), "23503")
        self.assertIn("retention policies", str(outcome(trial, "SHOW SCHEDULES")))
        self.assertEqual([outcome(db, "SELECT v FROM daily") for db in (self.app, trial)], [[(1,)], [(3,)]])

    def test_applications_find_timescaledb_and_its_catalog(self):
        offered = "SELECT installed_version FROM pg_available_extensions WHERE name = 'timescaledb'"
        self.assertEqual(outcome(self.app, offered), [(None,)])
        self.app.execute(READINGS)
        self.app.execute(DAILY)
        self.app.execute("SELECT remove_retention_policy('daily', if_exists => true), set_chunk_time_interval('readings', interval '1h')")
        listed = """SELECT table_name, column_name, interval_length FROM _timescaledb_catalog.hypertable h
            JOIN _timescaledb_catalog.dimension ON hypertable_id = h.id WHERE schema_name = 'public'"""
        self.assertEqual(outcome(self.app, listed), [("readings", "time", 3_600_000_000)])

    def test_a_statement_on_a_database_may_follow_blanks_and_comments(self):
        for tenant, name in ("shop", "separate"), ("cnosdb", "a_schema"):
            db = self.connect("root", tenant)
            statements = f"\n CREATE DATABASE {name}", f"-- now\nDROP DATABASE {name}"
            self.assertEqual([db.execute(one).statusmessage for one in statements], ["CREATE DATABASE", "DROP DATABASE"])

    def test_show_ddl_has_the_instances_and_for_one_database_only_its_roles(self):
        root = self.connect("root", "cnosdb")
        self.assertIn('CREATE USER IF NOT EXISTS "guest" NOLOGIN', str(root.execute("SHOW DDL").fetchall()))
        dump = str(root.execute("SHOW DDL FOR TENANT shop").fetchall())
        self.assertIn('ALTER DATABASE "shop" OWNER TO', dump)
        self.assertNotIn("granted_admin = true", dump)

    def test_a_longer_ttl_is_refused_for_rows_that_break_a_constraint(self):
        self.app.execute(READINGS + "; INSERT INTO readings VALUES (now(), 'a', 2)")
        for statement in "ALTER SCHEMA public SET TTL '10d'", "DELETE FROM devices WHERE id = 'a'":
            self.app.execute(statement)
        self.assertEqual(outcome(self.app, "ALTER SCHEMA public SET TTL 'INF'"), "23503")
        self.assertEqual(outcome(self.app, "SELECT ttl FROM information_schema.databases"), [("10d",)])

    def test_the_statement_that_a_warning_names_brings_expired_rows_back(self):
        self.app.execute("CREATE TABLE old (at timestamptz) WITH (tsdb.hypertable); INSERT INTO old VALUES ('2020-01-01')")
        warnings = []
        self.app.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        self.app.execute("ALTER SCHEMA public SET TTL '10d'")
        self.app.execute(warnings[0].split("For one day, ")[1].split(" brings")[0])
        self.assertEqual(outcome(self.app, "SELECT count(*) FROM old"), [(1,)])

    def test_no_backup_is_taken_of_partitions_without_their_rows(self):
        self.app.execute("CREATE TABLE t (k int) PARTITION BY LIST (k); CREATE SCHEMA s")
        self.app.execute("CREATE TABLE s.p PARTITION OF t DEFAULT")
        self.assertEqual(outcome(self.app, "BACKUP DATABASE s TO 'own/'"), "0A000")

    def test_a_schema_is_replaced_whole_or_not_at_all(self):
        self.app.execute(READINGS)
        replace = "DROP SCHEMA public CASCADE; CREATE SCHEMA public;" + READINGS + "; UPDATE readings SET v = 2"
        self.assertEqual(outcome(self.app, replace + "; SELECT 1 / 0"), "22012")
        self.assertEqual(outcome(self.app, "SELECT v FROM readings"), [(1,)])
        self.app.execute(f"BEGIN; {replace}; COMMIT")
        self.assertEqual(outcome(self.app, "SELECT v FROM readings"), [(2,)])
        self.assertEqual(outcome(self.app, "SELECT nspname FROM pg_namespace WHERE nspname ~ 'new'"), [])

    def test_only_a_superuser_takes_the_replica_role(self):
        self.admin.execute("SET session_replication_role = replica")
        self.admin.execute("RESET session_replication_role")
        self.assertEqual(outcome(self.app, "SET session_replication_role = replica"), "42501")
        self.assertEqual(outcome(self.app, "SELECT set_config('session_replication_role', 'replica', false)"), "42501")

    def test_transactions_and_rows_are_counted_for_each_database(self):
        self.app.execute("CREATE TABLE t (k int); INSERT INTO t VALUES (1), (2); DELETE FROM t WHERE k = 1")
        self.app.execute("BEGIN; UPDATE t SET k = 3; ROLLBACK")
        columns = "numbackends, xact_commit, xact_rollback, tup_inserted, tup_updated, tup_deleted"
        counts = outcome(self.admin, f"SELECT {columns} FROM pg_stat_database WHERE datname = 'shop'")
        self.assertEqual(counts, [(2, 1, 1, 2, 1, 1)])

    def test_the_nanoseconds_of_a_key_make_no_series(self):
        self.app.execute("CREATE TABLE t (item bigint, clock int, v real, ns int, PRIMARY KEY (item, clock, ns))")
        self.app.execute("SELECT create_hypertable('t', 'clock'); INSERT INTO t VALUES (1, 1, 1, 1), (1, 1, 2, 2)")
        self.assertEqual(outcome(self.app, "INSERT INTO t VALUES (1, 1, 3, 2)"), "23505")
        self.assertEqual(outcome(self.app, "SELECT sum(v) FROM t"), [(3,)])
        self.assertEqual(len(outcome(self.app, "SHOW SERIES FROM t")), 1)

    def test_a_dump_keeps_the_kinds_of_views_and_the_grants_on_sequences(self):
        self.app.execute(READINGS + "; CREATE TABLE c (id serial); GRANT ALL ON c, c_id_seq TO guest")
        self.app.execute(DAILY)
        self.app.execute("SELECT drop_chunks('readings', now())")
        self.app.execute("CREATE MATERIALIZED VIEW once AS SELECT count(*) FROM readings")
        self.admin.execute("CREATE DATABASE copy OWNER app")
        url = self.node.url.removesuffix("cnosdb")
        tool("psql", "-v", "ON_ERROR_STOP=1", url + "copy", script=tool("pg_dump", url + "shop"))
        copy = self.connect("app", "copy")
        copy.execute("INSERT INTO readings VALUES (now(), 'a', 2)")
        self.assertEqual(outcome(copy, "SELECT sum(v), max(count) FROM daily, once"), [(3, 0)])
        self.connect("guest", "copy").execute("INSERT INTO c DEFAULT VALUES")

    def test_a_function_of_timescaledb_is_called_for_each_listed_table(self):
        for name in "abc":
            self.app.execute(f"CREATE TABLE {name} (time date, v int) WITH (tsdb.hypertable, tsdb.segmentby = $$$$)")
            self.app.execute(f"INSERT INTO {name} VALUES ('2020-01-01', 1)")
        listing, call = "timescaledb_information.hypertables", "drop_chunks(hypertable_name::regclass, now())"
        self.assertEqual(len(outcome(self.app, f"SELECT {call} FROM {listing} WHERE hypertable_name = 'a'")), 1)
        self.assertEqual(outcome(self.app, f"SELECT count(*) FROM {listing}, {call}"), [(2,)])

    def test_postgres_fdw_reads_the_estimate_of_a_plan(self):
        self.app.execute("CREATE TABLE t AS SELECT generate_series(1, 500) AS k")
        other = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        other.execute(f"""CREATE EXTENSION postgres_fdw; CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw
            OPTIONS (host '127.0.0.1', port '{self.node.port}', dbname 'shop', use_remote_estimate 'on');
            CREATE USER MAPPING FOR root SERVER s OPTIONS (user 'app');
            IMPORT FOREIGN SCHEMA public FROM SERVER s INTO public""")
        self.assertEqual(outcome(other, "SELECT count(*) FROM t JOIN generate_series(1, 3) k USING (k)"), [(3,)])

    def test_a_database_is_renamed_and_dropped_once_its_sessions_have_ended(self):
        self.assertEqual(outcome(self.admin, "DROP DATABASE shop"), "55006")
        self.admin.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'shop'")
        self.admin.execute("ALTER DATABASE shop RENAME TO store")
        self.connect("app", "store")
        self.admin.execute("DROP DATABASE store WITH (FORCE)")
        self.admin.execute("DROP ROLE app")
        self.refuses("does not exist", "guest", "store")

    def test_a_renamed_database_finds_its_backups(self):
        with self.node.connect(user="postgres", dbname="shop") as admin:
            for n, what in enumerate(["ALL", "DATABASE public"]):
                admin.execute(f"CREATE TABLE t{n} AS SELECT {n}; ALTER TABLE t{n} OWNER TO guest; BACKUP {what} TO 'safe'; DROP TABLE t{n}")
        self.admin.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'shop'")
        self.admin.execute("ALTER DATABASE shop RENAME TO store")
        for n in 0, 1:
            self.connect("postgres", "store").execute(f"RESTORE TABLE public.t{n} FROM 'safe'")
            self.assertEqual(outcome(self.connect("guest", "store"), f"TABLE t{n}"), [(n,)])

    def test_a_hypertable_with_only_a_time_can_be_altered_after_a_restore_outside_of_the_mode(self):
        admin, root = self.connect("postgres"), self.connect("root", "cnosdb")
        admin.execute("CREATE TABLE t (time timestamptz NOT NULL) WITH (tsdb.hypertable); INSERT INTO t VALUES (now())")
        backup = admin.execute("BACKUP DATABASE public TO 'safe'").fetchone()[0]
        root.execute(f"RESTORE DATABASE public AS e FROM 'safe' BACKUP '{backup}'")
        root.execute("ALTER TABLE e.t RENAME time TO at; ALTER TABLE e.t ADD PRIMARY KEY (at); ALTER TABLE e.t ADD v int")
        steps = "SELECT v FROM e.t", "ALTER TABLE e.t DROP v", "SELECT count(at) FROM e.t"
        self.assertEqual([outcome(root, sql) for sql in steps], [[(None,)], None, [(1,)]])

    def test_the_most_specific_stored_setting_wins(self):
        self.admin.execute("""ALTER DATABASE shop SET timezone = 'Asia/Tokyo'; ALTER ROLE app SET timezone TO 'UTC';
            ALTER ROLE app IN DATABASE shop SET TIME ZONE 'Europe/Oslo'; ALTER ROLE app SET cnosdb.server_version = '16.7'""")
        app, guest = self.connect("app"), self.connect("guest")
        self.assertEqual([outcome(db, "SHOW timezone") for db in (app, guest)], [[("Europe/Oslo",)], [("Asia/Tokyo",)]])
        self.assertEqual([db.info.server_version for db in (app, guest)], [160007, 150000])

    def test_first_and_last_take_the_value_first(self):
        query = "SELECT last(at, n), first(n, -n) FROM (VALUES (timestamp '2026-01-02', 1), ('2026-01-01', 2)) t (at, n)"
        ((at, n),) = outcome(self.app, query)
        self.assertEqual((at.day, n), (1, 2))


class Roles(WithApplication):
    def test_each_option_of_a_login_keeps_its_role_out(self):
        for change, reason in [
            ("ALTER ROLE guest CONNECTION LIMIT 1", "too many connections for role"),
            ("REVOKE CONNECT ON DATABASE shop FROM PUBLIC", "permission denied for database"),
            ("ALTER ROLE guest NOLOGIN", "not permitted to log in"),
            ("ALTER ROLE guest PASSWORD 'secret' VALID UNTIL '2020-01-01'", "authentication failed"),
            ("ALTER ROLE guest PASSWORD NULL VALID UNTIL 'infinity'", "authentication failed"),
        ]:
            self.admin.execute(change)
            self.refuses(reason, "guest", password="secret")

    def test_the_first_password_protects_both_administrators(self):
        self.admin.execute("ALTER USER postgres PASSWORD 'first'")
        self.admin.execute("ALTER USER postgres PASSWORD 'second'")
        self.refuses("password", "root")
        self.connect("root", password="first")

    def test_a_customer_reaches_nothing_of_another(self):
        root = self.connect("root", "cnosdb")
        root.execute("CREATE USER boss; CREATE USER stranger; ALTER TENANT cnosdb ADD USER stranger AS owner")
        root.execute("CREATE DATABASE firm OWNER boss")
        root.execute("ALTER TENANT firm SET object_config max_databases = 2")
        self.connect("root", "firm").execute("ALTER ROLE boss CREATEDB CREATEROLE")
        boss = self.connect("boss", "firm")
        boss.execute("CREATE USER clerk; CREATE USER shared; CREATE DATABASE books; ALTER ROLE clerk PASSWORD 'x'")
        self.assertEqual(outcome(self.admin, "ALTER DATABASE shop OWNER TO shared"), "42704")
        self.admin.execute("ALTER TENANT shop ADD USER shared AS member")
        self.refuses("does not exist", "root", "template1")
        self.assertEqual(outcome(self.connect("boss", "books"), "SHOW BACKUPS FROM 'safe'"), "42501")
        for statement, wanted in {
            "SELECT datname FROM pg_database ORDER BY 1": [("books",), ("firm",)],
            "SELECT rolname FROM pg_roles WHERE rolname IN ('app', 'stranger')": [],
            f"SELECT pg_terminate_backend({self.app.info.backend_pid})": [(False,)],
            "ALTER ROLE app PASSWORD 'x'": "42704",
            "ALTER ROLE shared PASSWORD 'x'": "42501",
            "ALTER ROLE root PASSWORD 'x'": "42501",
            "CREATE ROLE chief SUPERUSER": "42501",
            "GRANT pg_read_all_data TO clerk": "42501",
            "GRANT root TO boss": "42501",
            "GRANT CONNECT ON DATABASE firm TO stranger": "42704",
            "ALTER TENANT firm ADD USER stranger AS member": "42501",
            "DROP DATABASE shop": "3D000",
            "CREATE DATABASE root": "42501",
            "CREATE DATABASE third": "53400",
        }.items():
            self.assertEqual(outcome(boss, statement), wanted, statement)
        for user, database in ("boss", "shop"), ("app", "firm"), ("stranger", "shop"), ("app", "cnosdb"):
            self.refuses("does not exist", user, database)

    def test_a_superuser_has_all_of_its_instance_and_nothing_else(self):
        self.app.execute("CREATE TABLE t (k int)")
        self.admin.execute("CREATE USER chief SUPERUSER; CREATE USER shared PASSWORD 'x'; ALTER TENANT cnosdb ADD USER shared AS owner")
        self.admin.execute("CREATE TENANT firm WITH mode = 'postgresql'")
        chief, root = self.connect("chief"), self.connect("root")
        chief.execute("DROP TABLE t; CREATE DATABASE more OWNER app; ALTER ROLE guest SUPERUSER PASSWORD 'x'")
        chief.execute("SET SESSION AUTHORIZATION app; RESET SESSION AUTHORIZATION")
        self.assertEqual(outcome(chief, "SELECT usename, usesuper FROM pg_shadow WHERE passwd IS NOT NULL"), [("guest", True)])
        for database in "cnosdb", "firm":
            self.refuses("does not exist", "chief", database)
        root.execute("CREATE VIEW v AS SELECT user_name FROM cluster_schema.users")
        for name, security in ("lent", "DEFINER"), ("visited", "INVOKER"):
            root.execute(f"CREATE PROCEDURE {name}(s text) SECURITY {security} LANGUAGE plpgsql AS 'BEGIN EXECUTE s; END'")
        for statement in "SET ROLE root", "SET SESSION AUTHORIZATION postgres", "SELECT * FROM v", "DROP TENANT firm", "BACKUP ALL TO 'safe'":
            self.assertEqual(outcome(chief, statement), "42501", statement)
        for statement in (
            "ALTER ROLE root PASSWORD 'x'",
            "ALTER ROLE shared PASSWORD 'y'",
            "ALTER ROLE postgres NOSUPERUSER",
            "ALTER ROLE chief granted_admin = true",
            "GRANT postgres TO chief",
            "SELECT * FROM cluster_schema.tenants",
        ):
            for db, text in (chief, statement), (chief, f"CALL lent($${statement}$$)"), (root, f"CALL visited($${statement}$$)"):
                self.assertEqual(outcome(db, text), "42501", text)
        root.execute("ALTER ROLE chief NOSUPERUSER")
        self.assertEqual(outcome(chief, "DROP DATABASE more"), "42501")

    def test_the_view_or_default_of_a_customer_shows_an_administrator_no_other_tenant(self):
        root = self.connect("root")
        root.execute("CREATE TENANT gone; DROP TENANT gone AFTER '1d'")
        self.app.execute("CREATE VIEW dropped AS SELECT name FROM information_schema.resource_status")
        self.assertEqual(outcome(root, "SELECT name FROM information_schema.resource_status"), [("gone",)])
        self.assertEqual(outcome(root, "TABLE dropped"), [])
        names = "SELECT max(user_name) FROM cluster_schema.users"
        root.execute(f"CREATE VIEW v AS {names}; ALTER VIEW v OWNER TO app")
        self.app.execute(f"CREATE FUNCTION f() RETURNS text LANGUAGE sql AS '{names}'")
        self.assertEqual([outcome(root, query) for query in ("TABLE v", "SELECT f()")], ["42501"] * 2)
        with_default = "CREATE FUNCTION g(s text DEFAULT ({})) RETURNS text LANGUAGE sql AS 'SELECT s'"
        self.assertEqual(outcome(self.app, with_default.format(names)), "0A000")
        self.app.execute(with_default.format("user_name"))
        self.assertEqual(outcome(root, "SELECT g() FROM cluster_schema.users"), "42703")

    def test_http_has_the_same_privileges(self):
        def write(status, user, line):
            self.node.post(status, "/api/v1/write?tenant=shop&db=public", line, auth=(user, ""))

        def read(status):
            self.node.post(status, "/api/v1/sql?tenant=shop&db=public", "SELECT * FROM air", auth=("guest", ""))

        write(403, "guest", "air t=1")
        self.app.execute("ALTER DEFAULT PRIVILEGES GRANT INSERT ON TABLES TO guest")
        write(200, "app", "air t=1")
        write(200, "guest", "air t=2")
        write(403, "guest", "air more=2")
        read(403)
        self.app.execute("GRANT SELECT ON air TO guest")
        read(200)

    def test_keys_are_checked_for_a_role_that_cannot_read(self):
        self.app.execute(READINGS + "; GRANT INSERT ON readings TO guest; GRANT DELETE ON devices TO guest")
        with self.guest.transaction(), self.guest.cursor().copy("COPY readings FROM STDIN") as copy:
            copy.write("2020-01-02\ta\t2\n")
        self.guest.execute("INSERT INTO readings VALUES (now(), %s, %s)", ("b", 3))
        self.assertEqual(outcome(self.guest, "INSERT INTO readings VALUES ('2020-01-02', 'a', 4)"), "23505")
        self.assertEqual(outcome(self.app, "SELECT sum(v) FROM readings"), [(6,)])
        self.guest.execute("DELETE FROM devices")
        self.assertEqual(outcome(self.app, "SELECT * FROM readings"), [])

    def test_the_action_of_a_foreign_key_runs_as_the_owner_of_its_table(self):
        self.app.execute(READINGS + """; GRANT DELETE ON devices TO guest;
            CREATE TABLE notes (id text REFERENCES devices ON DELETE CASCADE); INSERT INTO notes VALUES ('a');
            CREATE TABLE seen (tg text, who text); GRANT INSERT ON seen TO guest;
            CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO seen VALUES (TG_WHEN, current_user); RETURN OLD; END'""")
        for table in "notes", "readings":
            for when in "BEFORE", "AFTER":
                self.app.execute(f"CREATE TRIGGER {when}_it {when} DELETE ON {table} FOR EACH ROW EXECUTE FUNCTION see()")
        self.guest.execute("DELETE FROM devices")
        self.assertEqual(outcome(self.app, "SELECT * FROM seen ORDER BY 1"), [("AFTER", "guest")] * 2 + [("BEFORE", "app")] * 2)
        self.assertEqual(outcome(self.guest, "SELECT * FROM notes"), "42501")

    def test_a_transaction_refreshes_the_view_of_another_role_with_its_privileges(self):
        self.app.execute("CREATE TABLE t AS SELECT 1 AS n; CREATE MATERIALIZED VIEW who AS SELECT n, current_user::text FROM t")
        archive, url = self.enterContext(tempfile.NamedTemporaryFile()), self.node.url.removesuffix("cnosdb") + "shop"
        tool("pg_dump", "-Fc", "-f", archive.name, url)
        tool("pg_restore", "-1", "--clean", "-d", url, archive.name)
        self.assertEqual(outcome(self.app, "SELECT * FROM who"), [(1, "app")])
        self.app.execute("CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'")
        self.app.execute("CREATE MATERIALIZED VIEW calls AS SELECT f()")
        admin = self.connect("postgres")
        self.assertEqual(outcome(admin, "DELETE FROM t; REFRESH MATERIALIZED VIEW calls"), "25001")
        self.assertEqual(outcome(admin, "ALTER TABLE t OWNER TO guest; REFRESH MATERIALIZED VIEW who"), "42501")
        self.assertEqual(outcome(admin, "SELECT current_user"), [("postgres",)])

    def test_an_owner_needs_only_create_for_hypertables_views_and_retention(self):
        self.app.execute("GRANT CREATE ON SCHEMA public TO guest")
        self.guest.execute(READINGS)
        self.guest.execute(DAILY)
        self.guest.execute("GRANT SELECT ON daily TO app")
        self.guest.execute("SELECT add_retention_policy('readings', interval '1 day', schedule_interval => '1 second')")
        until(lambda: outcome(self.guest, "SELECT * FROM readings") == [])
        self.assertEqual(outcome(self.app, "SELECT v FROM daily"), [(1,)])
        for statement in "SELECT * FROM readings", "SELECT * FROM _sealed_daily", "BACKUP DATABASE public TO 'own/'":
            self.assertEqual(outcome(self.app, statement), "42501", statement)
        self.admin.execute("GRANT pg_read_all_data TO app")
        self.app.execute("BACKUP DATABASE public TO 'own/'")

    def test_no_role_gets_a_hold_on_the_retention_of_another(self):
        self.app.execute(READINGS + "; GRANT CREATE ON SCHEMA public TO guest; GRANT SELECT ON readings TO guest")
        self.assertEqual(outcome(self.guest, DAILY), "42501")
        self.app.execute(DAILY)
        self.assertEqual(outcome(self.guest, "CREATE TABLE _sealed_daily (id bigint)"), "42501")

    def test_the_upkeep_of_an_administrator_runs_a_function_as_its_owner(self):
        self.app.execute("""CREATE FUNCTION top() RETURNS int LANGUAGE plpgsql STABLE
            AS $$ BEGIN RETURN CASE current_user WHEN 'app' THEN 50 ELSE 500 END; END $$""")
        admin = self.connect("postgres")
        admin.execute("CREATE TABLE t (n int, v int); SELECT create_hypertable('t', by_range('n', 10))")
        admin.execute("INSERT INTO t VALUES (1, 1), (100, 1); SELECT set_integer_now_func('t', 'top')")
        admin.execute("SELECT add_retention_policy('t', 10, schedule_interval => '1 second')")
        until(lambda: outcome(admin, "SELECT n FROM t") == [(100,)])

    def test_owners_and_grants_survive_a_rewrite_a_restart_and_restores(self):
        def check(table):
            guest = self.connect("guest")
            self.assertEqual(outcome(guest, f"SELECT count(*) FROM {table}"), [(1,)], table)
            self.assertEqual(outcome(guest, f"DELETE FROM {table}"), "42501", table)
            self.connect("app").execute(f"COMMENT ON TABLE {table} IS 'mine'")

        self.app.execute(READINGS + "; GRANT SELECT ON readings, devices TO guest; DELETE FROM devices WHERE id = 'b'")
        self.app.execute("ALTER TABLE readings ALTER COLUMN v TYPE text")
        self.node.stop()
        self.node.start()
        check("readings")
        admin = self.connect("postgres")
        admin.execute("BACKUP ALL TO 'safe'")
        admin.execute("RESTORE DATABASE public AS again FROM 'safe'")
        check("again.readings")
        admin.execute("RESTORE TABLE public.devices AS former FROM 'safe'")
        self.assertEqual(outcome(self.connect("guest"), "SELECT * FROM former"), "42501")
        self.connect("app").execute("GRANT SELECT ON former TO guest")
        check("former")
        self.node = self.enterContext(node.started(sys.argv[1], self.store))
        root = self.connect("root", "cnosdb")
        root.execute("CREATE USER shifts_ids; DROP USER shifts_ids")
        root.execute("ALTER USER root PASSWORD 'secret'")
        root.execute("RESTORE ALL FROM 'safe'")
        self.refuses("password", "postgres")
        root.execute("ALTER USER guest PASSWORD 'secret'; ALTER USER app PASSWORD 'secret'")
        self.node.url += "?password=secret"
        check("readings")


class Transactions(WithApplication):
    def test_repeatable_read_has_one_snapshot_that_others_can_import(self):
        self.app.execute(READINGS)
        self.app.execute(DAILY)
        first, second = self.connect("app"), self.connect("app")
        first.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        ((name,),) = outcome(first, "SELECT pg_export_snapshot()")
        self.app.execute("""INSERT INTO devices VALUES ('c'); UPDATE readings SET v = 5;
            INSERT INTO readings VALUES ('2020-01-02', 'c', 1), ('2030-01-01', 'c', 1)""")
        self.app.execute("CALL refresh_continuous_aggregate('daily', NULL, NULL)")
        second.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION SNAPSHOT '{name}'")
        queries = "SELECT count(*) FROM devices", "SELECT sum(v) FROM readings", "SELECT sum(v) FROM daily"
        for db in first, second:
            db.execute("DO 'BEGIN PERFORM 1; END'")
            self.assertEqual([outcome(db, query) for query in queries], [[(2,)], [(1,)], [(1,)]])

    def test_a_shared_snapshot_loses_no_rows_to_a_later_attach_or_delete(self):
        self.app.execute("CREATE TABLE t (k int, v int) PARTITION BY LIST (k); CREATE TABLE n AS SELECT 1 AS k, 1 AS v")
        first = self.connect("app")
        first.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        ((name,),) = outcome(first, "SELECT pg_export_snapshot()")
        for table, change in {
            "n": "ALTER TABLE t ATTACH PARTITION n FOR VALUES IN (1)",
            "m": "ALTER TABLE n RENAME TO m",
            "s.a": "CREATE SCHEMA s; CREATE TABLE s.a AS SELECT 1 AS k",
        }.items():
            self.app.execute(change)
            second = self.connect("app")
            second.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{name}'")
            self.assertEqual(outcome(second, f"TABLE {table}"), "40001", table)
        self.assertEqual(outcome(first, "DELETE FROM t"), "25006")

    def test_a_write_after_an_outdated_read_cannot_commit(self):
        self.app.execute(READINGS)
        for time in "2020-01-02", "2030-01-01":
            db = self.connect("app")
            db.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1")
            self.app.execute(f"INSERT INTO readings VALUES ('{time}', 'a', 1)")
            db.execute("SELECT v FROM readings")
            self.assertEqual(outcome(db, "INSERT INTO devices VALUES ('c'); COMMIT"), "40001", time)

    def test_a_write_of_nothing_leaves_reads_repeatable(self):
        self.app.execute(READINGS)
        db = self.connect("app")
        for table, change in ("devices", "INSERT INTO devices VALUES ('c')"), ("readings", "UPDATE readings SET v = 2"):
            begin = f"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM {table}; DELETE FROM devices WHERE id = ''"
            db.execute(begin + "; COMMIT")
            db.execute(begin)
            before = outcome(db, f"SELECT * FROM {table}")
            self.app.execute(change)
            self.assertEqual(outcome(db, f"SELECT * FROM {table}; COMMIT"), before, table)

    def test_a_snapshot_refuses_a_table_that_was_rewritten(self):
        self.app.execute(READINGS)
        db = self.connect("app")
        db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        self.app.execute("ALTER TABLE readings ALTER COLUMN v TYPE text")
        self.assertEqual(outcome(db, "SELECT * FROM readings"), "40001")

    def test_lock_table_keeps_out_writers_and_other_lockers(self):
        def count_up(db):
            for _ in range(5):
                with db.transaction():
                    db.execute("LOCK t")
                    ((count,),) = db.execute("SELECT count(*) FROM t")
                    db.execute("INSERT INTO t VALUES (%s)", (count,))

        self.app.execute("CREATE TABLE t (n bigint)")
        other = self.connect("app", options="-c lock_timeout=200")
        with self.app.transaction(force_rollback=True):
            self.app.execute("LOCK t IN SHARE MODE")
            self.assertEqual(outcome(other, "INSERT INTO t VALUES (0)"), "55P03")
            self.assertEqual(outcome(other, "DO 'BEGIN LOCK t NOWAIT; END'"), "55P03")
        with concurrent.futures.ThreadPoolExecutor() as threads:
            list(threads.map(count_up, [self.connect("app") for _ in range(3)]))
        self.assertEqual(outcome(other, "SELECT count(DISTINCT n) FROM t"), [(15,)])

    def test_call_takes_parameters_and_commits(self):
        self.app.execute("CREATE PROCEDURE bump(INOUT n int) LANGUAGE plpgsql AS 'BEGIN COMMIT; n := n + 1; END'")
        self.assertEqual(self.app.execute("CALL bump(%s)", (1,), prepare=True).fetchall(), [(2,)])


class ThreeNodes(PodTest):
    def test_grants_snapshots_and_drops_hold_on_every_node(self):
        pods = self.pods(3)
        for pod in pods:
            settings = pod.folder / "settings.toml"
            settings.write_text(MODE + settings.read_text())
        start(*pods)
        admin = pods[0].connect(user="postgres", dbname="postgres")
        admin.execute("CREATE USER app; CREATE USER guest; CREATE DATABASE shop OWNER app")
        app, guest = pods[1].connect(user="app", dbname="shop"), pods[2].connect(user="guest", dbname="shop")
        app.execute(READINGS + "; GRANT SELECT ON readings TO guest")
        guest.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1")
        app.execute("UPDATE readings SET v = 2")
        self.assertEqual(outcome(guest, "SELECT v FROM readings"), [(1,)])
        guest.execute("COMMIT")
        app.execute("REVOKE ALL ON readings FROM guest")
        self.assertEqual(outcome(guest, "SELECT v FROM readings"), "42501")
        admin.execute("DROP DATABASE shop WITH (FORCE)")
        self.assertRaises(psycopg.OperationalError, guest.execute, "SELECT 1")


class Container(unittest.TestCase):
    def test_the_entry_script_sets_up_once_what_the_variables_of_postgresql_name(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "1.sql").write_text("CREATE TABLE t (n int); INSERT INTO t VALUES (1)")
        (folder / "2.sh").write_text('psql -U "$POSTGRES_USER" -d "$POSTGRES_DB" -c "INSERT INTO t VALUES (2)"')
        reserved = self.enterContext(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port, binaries = reserved.getsockname()[1], os.path.dirname(os.path.abspath(sys.argv[1]))
        environment = {
            "PATH": f"{binaries}:{servers.postgres_binaries()}:{os.environ['PATH']}",
            "POSTGRES_PASSWORD": "secret",
            "POSTGRES_USER": "app",
            "POSTGRES_DB": "shop",
            "CNOSDB_INIT_DIR": folder,
            "CNOSDB_DATA_DIR": folder / "data",
            "CNOSDB_PG_ADDR": f"127.0.0.1:{port}",
            "CNOSDB_HTTP_ADDR": "127.0.0.1:0",
            "CNOSDB_LOG": "error",
        }
        for _ in range(2):
            with subprocess.Popen(HERE / "../../packaging/container-start.sh", env=environment, stdout=subprocess.PIPE, text=True) as server:
                try:
                    self.assertIn("-U app -d postgres", next(line for line in server.stdout if line.startswith("Ready")))
                    with psycopg.connect(f"postgresql://app:secret@127.0.0.1:{port}/shop") as db:
                        self.assertEqual(outcome(db, "SELECT n FROM t ORDER BY n"), [(1,), (2,)])
                finally:
                    server.terminate()

    def test_a_data_directory_of_postgresql_is_refused(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "data").mkdir()
        (folder / "data/PG_VERSION").write_text("15\n")
        (folder / "settings").write_text(MODE)
        self.assertRaisesRegex(RuntimeError, "moving-in", node.Node(sys.argv[1], folder).start)


if __name__ == "__main__":
    main()
