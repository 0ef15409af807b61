"""Privileges, dumps, locks and the expired windows of views: guarded_objects.py CNOSDB_BINARY [TEST…]

NODES=3 runs them on a cluster.
"""

import concurrent.futures
import itertools
import os
import pathlib
import re
import socket
import subprocess
import sys
import unittest

import clusters
import requests
from lent_privileges import outcome

TABLE = "CREATE TABLE h (ts timestamptz NOT NULL, k text, v float8) WITH (tsdb.hypertable, tsdb.segmentby = 'k')"
ROWS = "INSERT INTO h VALUES ('2020-01-01 10:00Z', 'a', 1), ('2020-01-01 10:00Z', 'b', 4), ('2020-01-02 10:00Z', 'b', 2)"
DAILY = """CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 day', ts) AS day, k, sum(v) AS v FROM h GROUP BY 1, 2"""
DROP = "SELECT drop_chunks('h', older_than => INTERVAL '1 year')"
WINDOWS = "SELECT k, v FROM daily ORDER BY day, k"
NODES, NUMBERS = [], itertools.count()


def setUpModule():
    cluster = unittest.enterModuleContext(clusters.Cluster(sys.argv[1]))
    broker = unittest.enterModuleContext(socket.socket())
    broker.bind(("127.0.0.1", 0))
    settings = f"[connections.bus]\nurl = 'mqtt://127.0.0.1:{broker.getsockname()[1]}'\ntenants = ['cnosdb']"
    NODES.extend(cluster.add(settings=settings) for _ in range(int(os.environ.get("NODES", "1"))))


def connect(**options):
    return NODES[next(NUMBERS) % len(NODES)].connect(**options)


def run(db, *statements):
    for statement in statements:
        db.execute(statement)
    return db


def plain_tenant():
    name = f"plain{next(NUMBERS)}"
    run(connect(), f"CREATE TENANT {name}")
    return connect(dbname=name)


def instance():
    name = f"mode{next(NUMBERS)}"
    run(connect(), f"CREATE DATABASE {name} OWNER root")
    return run(connect(dbname=name), "CREATE EXTENSION IF NOT EXISTS timescaledb")


def role(db, name, options=""):
    run(db, f"CREATE ROLE {name} LOGIN {options}")
    return connect(dbname=db.info.dbname, user=name)


def output(program, db, *arguments):
    address = ["-h", db.info.host, "-p", str(db.info.port), "-U", "root", "-d", db.info.dbname]
    done = subprocess.run([program, *address, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return re.sub(r"(?m)^\\(un)?restrict .*", "", done.stdout)


class Case(unittest.TestCase):
    def expect(self, db, wanted, *statements):
        for statement in statements:
            self.assertEqual(outcome(db, statement), wanted, statement)


class Privileges(Case):
    def test_only_an_administrator_shares_the_role_of_an_instance(self):
        chief, admin = role(instance(), "chief", "SUPERUSER"), plain_tenant()
        tenant = admin.info.dbname
        run(chief, "CREATE ROLE grafana LOGIN")
        run(admin, "CREATE USER olga", "CREATE USER free", "GRANT owner TO olga")
        owner = connect(dbname=tenant, user="olga")
        self.expect(owner, "42501", "GRANT member TO free, grafana", f"ALTER TENANT {tenant} ADD USER grafana AS member")
        grant = {"q": "GRANT READ ON public TO grafana", "tenant": tenant}
        self.assertIn("another tenant", requests.post(f"{NODES[0].http}/query", params=grant, auth=("olga", "")).text)
        run(chief, "ALTER ROLE grafana NOLOGIN")
        run(admin, "GRANT member TO grafana")
        run(owner, "GRANT owner TO free, grafana")

    def test_expired_windows_have_the_privileges_of_their_view(self):
        db = instance()
        app = role(db, "app")
        run(db, "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app", TABLE, ROWS, DAILY, DROP)
        run(db, "SELECT add_retention_policy('daily', INTERVAL '100 years')")
        run(db, "GRANT ALL ON ALL TABLES IN SCHEMA public TO app", "REVOKE ALL ON h, daily FROM app")
        self.expect(app, "42501", "TRUNCATE _sealed_daily", "TRUNCATE _history_daily", "DELETE FROM daily")
        self.expect(app, "42501", "INSERT INTO _sealed_daily VALUES (1, '', 0, 0, 0, 0, 0, '')")
        self.expect(app, [(False,)], "SELECT has_table_privilege('_sealed_daily', 'TRUNCATE')")
        run(db, "GRANT ALL ON daily TO app")
        self.expect(app, "42501", "TRUNCATE _sealed_daily", "DELETE FROM daily")
        run(db, "REVOKE ALL ON _sealed_daily FROM app", "GRANT SELECT ON h TO app")
        self.expect(app, [(True,)], "SELECT count(*) > 0 FROM _sealed_daily")

    def test_an_owner_drops_chunks_without_create_on_the_schema(self):
        db = instance()
        keeper = role(db, "keeper")
        run(db, TABLE, ROWS, DAILY, "ALTER TABLE h OWNER TO keeper", "ALTER MATERIALIZED VIEW daily OWNER TO keeper")
        run(keeper, DROP, "SELECT add_retention_policy('daily', INTERVAL '100 years')", "DELETE FROM daily WHERE k = 'a'")
        self.expect(keeper, [("b", 4), ("b", 2)], WINDOWS)

    def test_a_return_body_keeps_the_objects_that_it_was_created_with(self):
        db = instance()
        for schema, rate in ("b", 7), ("a", 19):
            run(db, f"CREATE SCHEMA {schema}", f"SET search_path = {schema}", f"CREATE TABLE rates AS SELECT {rate} AS r")
            run(db, f"CREATE FUNCTION base() RETURNS int RETURN {rate}00")
        run(db, "CREATE FUNCTION public.rate(n int) RETURNS int SECURITY DEFINER RETURN (SELECT rates.r + n - $1 FROM rates) + base()")
        run(db, "CREATE FUNCTION public.late() RETURNS int LANGUAGE sql AS 'SELECT r FROM rates'", "SET search_path = b")
        self.expect(db, [(1919, 7)], "SELECT public.rate(1), public.late()")
        for change in (
            "CREATE TEMP TABLE rates AS SELECT 0 AS r",
            "ALTER TABLE a.rates RENAME TO taxes",
            "ALTER FUNCTION a.base RENAME TO ground",
            "ALTER SCHEMA a RENAME TO c",
            "ALTER TABLE c.taxes SET SCHEMA b",
            "ALTER FUNCTION c.ground SET SCHEMA b",
        ):
            self.assertEqual(outcome(run(db, change), "SELECT public.rate(1)"), [(1919,)], change)
        warnings = []
        db.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        run(db, "DROP TABLE b.taxes")
        self.expect(db, [(1907,)], "SELECT public.rate(1)")
        run(db, "DROP TABLE b.rates")
        self.assertEqual(warnings, [
            'function rate now reads "rates" instead of "taxes"',
            'function rate is bound to "rates", and fails until that exists again',
        ])

    def test_a_return_body_outlives_the_swap_of_its_table(self):
        db = run(instance(), "CREATE TABLE rates AS SELECT 1 AS r", "CREATE FUNCTION rate() RETURNS int RETURN (SELECT own.r FROM rates own)")
        for rate in 2, 3:
            run(db, f"CREATE TABLE fresh AS SELECT {rate} AS r")
            with db.transaction():
                run(db, "ALTER TABLE rates RENAME TO stale", "ALTER TABLE fresh RENAME TO rates")
                self.expect(db, [(rate - 1,)], "SELECT rate()")
                run(db, "DROP TABLE stale")
            self.expect(db, [(rate,)], "SELECT rate()")

    def test_a_write_through_a_view_reads_only_its_subqueries_as_the_owner(self):
        db = instance()
        writer, _ = role(db, "writer"), role(db, "author")
        run(db, "CREATE TABLE allowed AS SELECT 1 AS id", "CREATE VIEW listed AS TABLE allowed")
        for name, kind, source in ("t", "", "allowed"), ("s", "WITH (tsdb.hypertable)", "listed"):
            run(db, f"CREATE TABLE {name} (ts timestamptz NOT NULL DEFAULT now(), id int, n int) {kind}", f"INSERT INTO {name} (id) VALUES (1), (2)")
            run(db, f"CREATE VIEW below AS SELECT * FROM {name} WHERE id IN (TABLE {source})", "CREATE VIEW v AS TABLE below", "GRANT ALL ON v TO writer")
            with writer.transaction():
                self.assertEqual(writer.execute("UPDATE v SET n = %s RETURNING id", [5]).fetchall(), [(1,)])
            self.expect(writer, "42501", f"UPDATE v SET n = (SELECT id FROM {source})", f"DELETE FROM v USING public.{source}", f"TABLE {source}")
            self.expect(writer, "42501", f"INSERT INTO v (id) SELECT id FROM {source}", f"WITH a AS (TABLE {source}) DELETE FROM v RETURNING (SELECT id FROM a)")
            run(db, "ALTER VIEW below OWNER TO author", f"GRANT ALL ON {name} TO author")
            self.expect(writer, "42501", "DELETE FROM v")
            run(db, f"GRANT SELECT ON {source} TO author")
            self.expect(writer, [(1, 5)], "DELETE FROM v RETURNING id, n")
            run(db, "DROP VIEW v, below")

    def test_a_read_only_or_isolated_request_resets_no_statistics(self):
        for option in "read_only", "isolated":
            for query in "SELECT pg_stat_statements_reset()", "SELECT pg_stat_statements_reset(0, 0, n) FROM generate_series(1, 2) g (n)":
                self.assertIn("25006", requests.post(f"{NODES[0].http}/api/v1/sql?{option}=true", query, auth=("root", "")).text)


class Dumps(Case):
    def test_the_client_restores_our_own_dump_as_psql_does(self):
        series = ["CREATE TABLE m (v DOUBLE, TAGS(k))", "INSERT INTO m (time, k, v) VALUES ('2020-01-01', 'a', 1)", "CREATE TABLE c (u BIGINT UNSIGNED, TAGS(k))"]
        parts = ["CREATE TABLE p (n int) PARTITION BY LIST (n)", "CREATE TABLE p1 PARTITION OF p DEFAULT", "INSERT INTO p VALUES (1)"]
        for tenant, own in (plain_tenant, series), (instance, parts):
            db = run(tenant(), TABLE, ROWS, DAILY, DROP, "CREATE TABLE o (time timestamptz, id serial) USING heap", "INSERT INTO o DEFAULT VALUES", *own)
            file, copy = NODES[0].folder / "dump", tenant()
            file.write_text(output("pg_dump", db))
            output(pathlib.Path(sys.argv[1]).with_name("cnosdb-cli"), copy, "restore-pg-dump", file)
            self.assertEqual(output("pg_dump", copy), file.read_text())
            self.expect(copy, [("a", 1), ("b", 4), ("b", 2)], WINDOWS)

    def test_a_setting_takes_each_form_of_string(self):
        db = run(instance(), r'CREATE SCHEMA "a\b"', 'CREATE SCHEMA "c,d"', "CREATE ROLE walker LOGIN SUPERUSER")
        run(db, r"ALTER ROLE walker SET search_path TO E'a\\b', $$c,d$$", r"ALTER ROLE walker SET my.folder TO E'C:\\x'")
        walker = connect(dbname=db.info.dbname, user="walker")
        self.expect(walker, [([r"a\b", "c,d"], r"C:\x")], "SELECT current_schemas(false), current_setting('my.folder')")


class ExpiredWindows(Case):
    def test_a_row_that_may_count_twice_is_left_out_unless_an_option_decides(self):
        db = run(plain_tenant(), TABLE, ROWS, DAILY, DROP, "INSERT INTO h VALUES ('2020-01-01 10:00Z', 'c', 9)")
        self.assertEqual(db.warnings, [])
        self.assertIn("leaves out late rows", "".join(run(db, ROWS).warnings))
        self.expect(db, [("a", 1), ("b", 4), ("c", 9), ("b", 2)], WINDOWS)
        self.assertEqual(len(run(db, "ALTER MATERIALIZED VIEW daily SET (late_rows = 'merge')", ROWS).warnings), 1)
        self.expect(db, [("a", 3), ("b", 12), ("c", 9), ("b", 6)], WINDOWS)

    def test_windows_are_deleted_by_their_keys_and_can_be_loaded_again(self):
        median = DAILY.replace("sum(v)", "percentile_cont(0.5) WITHIN GROUP (ORDER BY v)")
        for tenant, view in (plain_tenant, DAILY), (instance, DAILY), (plain_tenant, median):
            above = DAILY.replace("daily", "weekly").replace("'1 day', ts", "'7 days', day").replace("FROM h", "FROM daily")
            db = run(tenant(), TABLE, ROWS, view, above, DROP, "ALTER MATERIALIZED VIEW daily SET (late_rows = 'refuse')")
            run(db, "REFRESH MATERIALIZED VIEW daily", "REFRESH MATERIALIZED VIEW weekly", "BEGIN", "DELETE FROM daily", "ROLLBACK")
            self.expect(db, "0A000", "DELETE FROM daily WHERE v > 1", "DELETE FROM daily RETURNING k", "DELETE FROM daily WHERE count(*) > 0")
            self.assertEqual(db.execute("DELETE FROM daily AS d WHERE d.k = %s AND day < %s", ["b", "2020-01-02"]).rowcount, 1)
            self.expect(db, [("a", 1), ("b", 2)], WINDOWS, WINDOWS.replace("daily", "weekly"))
            self.expect(db, "22008", "INSERT INTO h VALUES ('2020-01-01 10:00Z', 'a', 1)", "INSERT INTO h VALUES ('2020-01-02 10:00Z', 'b', 1)")
            run(db, "INSERT INTO h VALUES ('2020-01-01 10:00Z', 'b', 5)", DROP)
            self.expect(db, [("a", 1), ("b", 5), ("b", 2)], WINDOWS)
            self.assertEqual(db.execute("DELETE FROM daily").rowcount, 3)
            self.expect(db, [], WINDOWS)


class Concurrency(Case):
    def test_for_update_locks_the_rows_that_its_limit_leaves(self):
        for tenant, count in (plain_tenant, 3), (instance, 3000):
            one = run(tenant(), "CREATE TABLE jobs (id int PRIMARY KEY, n int)", f"INSERT INTO jobs SELECT n, n FROM generate_series(1, {count}) g (n)")
            other = connect(dbname=one.info.dbname)
            first = "SELECT id FROM jobs WHERE n > 0 ORDER BY id LIMIT 1 FOR UPDATE"
            for query in f"{first} NOWAIT", first.replace("LIMIT 1", "FETCH FIRST ROW ONLY"), f"SELECT ctid FROM jobs WHERE n = {count} FOR UPDATE NOWAIT":
                run(one, "BEGIN", query)
                self.expect(run(other, "BEGIN", "SET LOCAL lock_timeout = 1"), "55P03", query)
                run(one, "ROLLBACK"), run(other, "ROLLBACK")
            run(one, "BEGIN", first, "UPDATE jobs SET n = 0 WHERE id = 1")
            last = run(other, "BEGIN").execute("SELECT j.id FROM jobs j ORDER BY 1 DESC LIMIT %s FOR UPDATE OF j NOWAIT", [1])
            self.assertEqual(last.fetchall(), [(count,)])
            run(other, f"DELETE FROM jobs WHERE id = {count}")
            with concurrent.futures.ThreadPoolExecutor() as pool:
                waiting = pool.submit(outcome, other, first)
                run(one, "COMMIT")
                self.assertEqual(waiting.result(), [(2,)])
            run(other, "COMMIT")

    def test_a_source_gives_no_advice_on_its_own_tables(self):
        db, notices = run(connect(), "CREATE DATABASE quiet WITH TTL '30d'", "CREATE TABLE quiet.m (v DOUBLE, TAGS(k))"), []
        db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        run(db, "CREATE SOURCE s FROM bus INTO quiet.m WITH (topic = 't', format = 'json', enabled = false)")
        self.assertNotIn("ordinary table", str(notices))
        run(db, "CREATE TABLE quiet.events (at timestamptz, v int)")
        self.assertIn('"events" is an ordinary table', notices[-1])

    def test_sessions_that_create_a_missing_object_at_once_all_succeed(self):
        sessions = [connect() for _ in range(4)]
        statements = (
            "CREATE DATABASE IF NOT EXISTS {0}",
            "CREATE TABLE IF NOT EXISTS {0}.m (v DOUBLE, TAGS(k))",
            "CREATE SOURCE s{1} FROM bus INTO {0}.m WITH (topic = 't', format = 'json', enabled = false)",
            "CREATE TABLE IF NOT EXISTS {0}.t (id int PRIMARY KEY)",
            "CREATE SEQUENCE IF NOT EXISTS {0}.q",
        )
        with concurrent.futures.ThreadPoolExecutor(len(sessions)) as pool:
            for (database, prepare), statement in itertools.product([("d1", False), ("d2", True), ("d3", False)], statements):
                with self.subTest(database=database, statement=statement):
                    runs = [pool.submit(db.execute, statement.format(database, at), prepare=prepare) for at, db in enumerate(sessions)]
                    self.assertEqual([one.exception() for one in runs], [None] * len(sessions))
        self.expect(sessions[0], "42P07", "CREATE TABLE d1.t (id int PRIMARY KEY)")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
