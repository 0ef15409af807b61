"""Policies, privileges on columns and the options of views: row_security.py CNOSDB_BINARY [TEST…]

`row_security.sql` and random statements are compared with PostgreSQL. SEED and CNOSDB_POLICY_ROUNDS
choose the latter. NODES=3 runs the tests on a cluster.
"""

import itertools
import os
import pathlib
import random
import re
import subprocess
import sys
import unittest

import clusters
import psycopg
import requests
import servers

COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, s text, v bigint"
KEYED = f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY (time, k))"
HYPERTABLE = "WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.segmentby = 'k')"
# Each kind of table, and whether it has a key.
KINDS = {
    f"{KEYED} USING heap": True,
    f"{KEYED} {HYPERTABLE}": True,
    f"CREATE TABLE t ({COLUMNS}) {HYPERTABLE}": False,
    f"{KEYED} USING series": True,
    f"CREATE TABLE t ({COLUMNS}) USING series": False,
}
DAILY = """CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 day', time) AS day, k, sum(v)::bigint AS v FROM t GROUP BY 1, 2"""
NODES, POSTGRES, NUMBERS = [], [], itertools.count()


def setUpModule():
    cluster = unittest.enterModuleContext(clusters.Cluster(sys.argv[1]))
    NODES.extend(cluster.add() for _ in range(int(os.environ.get("NODES", "1"))))
    POSTGRES.append(unittest.enterModuleContext(servers.postgres()))


def run(db, *statements):
    for statement in statements:
        db.execute(statement)
    return db


def instance():
    name = f"mode{next(NUMBERS)}"
    run(NODES[0].connect(), f"CREATE DATABASE {name} OWNER root")
    return run(NODES[-1].connect(dbname=name), "CREATE EXTENSION IF NOT EXISTS timescaledb")


def plain_tenant():
    """Returns a connection to a new tenant that is like the default one."""
    name = f"plain{next(NUMBERS)}"
    run(NODES[0].connect(), f"CREATE TENANT {name}")
    return NODES[-1].connect(dbname=name)


def outcome(db, statement, **options):
    """Returns the sorted rows of a statement or else its count, or the SQLSTATE that it fails with."""
    try:
        cursor = db.execute(statement, **options)
    except psycopg.Error as error:
        assert "secret" not in str(error), (statement, str(error))
        return error.sqlstate
    return sorted(cursor.fetchall(), key=repr) if cursor.description else max(cursor.rowcount, 0)


def output(program, db, *arguments):
    address = ["-h", db.info.host, "-p", str(db.info.port), "-U", "root", "-d", db.info.dbname]
    done = subprocess.run([program, *address, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return re.sub(r"(?m)^\\(un)?restrict .*", "", done.stdout)


def with_sorted_rows(dump):
    """Buckets are read at the same time, so their rows come in any order."""
    return re.sub(r"(?ms)(?<=FROM stdin;\n).*?(?=^\\\.$)", lambda rows: "".join(sorted(rows[0].splitlines(keepends=True))), dump)


class Generator:
    """Makes policies and statements over `t`. Rows whose `s` is no number are hidden from all."""

    def __init__(self, seed, is_keyed):
        self.random, self.is_keyed, self.minutes = random.Random(seed), is_keyed, itertools.count()
        self.roles = [f"r{next(NUMBERS)}" for _ in range(4)]
        self.keys = []

    def pick(self, *choices):
        return self.random.choice(choices)

    def tag(self):
        return f"'{self.pick(*self.roles[:3])}'"

    def row(self, s="7"):
        key = f"TIMESTAMPTZ '2024-01-01 00:00Z' + INTERVAL '{next(self.minutes) * 97} minutes', {self.tag()}"
        self.keys.append(key)
        return f"({key}, '{s}', {self.pick(*range(10), 'NULL')})"

    def setup(self):
        owner, member, _, group = self.roles
        rows = [self.row() for _ in range(9)] + [self.row("secret") for _ in range(3)]
        return [
            *(f"CREATE ROLE {role}" for role in self.roles),
            f"GRANT {group} TO {member}",
            f"INSERT INTO t VALUES {', '.join(rows)}",
            f"CREATE TABLE a (who text, k text); INSERT INTO a VALUES {', '.join(f'({self.tag()}, {self.tag()})' for _ in range(4))}",
            "CREATE VIEW w WITH (security_invoker) AS SELECT * FROM t WHERE v < 8 WITH CHECK OPTION",
            "GRANT ALL ON t, a, w TO PUBLIC",
            f"ALTER TABLE t OWNER TO {owner}",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
            "CREATE POLICY hide ON t AS RESTRICTIVE USING (s <> 'secret')",
            "CREATE POLICY p0 ON t USING (k = current_user)",
        ]

    def condition(self):
        number = self.random.randrange(10)
        return self.pick(
            "true",
            "k = current_user",
            f"k <> {self.tag()}",
            "k = current_setting('app.k')",
            f"v > {number}",
            f"v < {number} OR k = current_user",
            "v % 2 = 0",
            "k IN (SELECT k FROM a WHERE who = current_user)",
            "NOT EXISTS (SELECT 1 FROM a WHERE a.k = t.k AND who = current_user)",
        )

    def definition(self):
        name, command = f"p{self.random.randrange(5)}", self.pick("ALL", "ALL", "SELECT", "INSERT", "UPDATE", "DELETE")
        using = f"USING ({self.condition()})" if command != "INSERT" else ""
        check = f"WITH CHECK ({self.condition()})" if command not in ("SELECT", "DELETE") and self.pick(0, 1) else ""
        kind, role = self.pick("PERMISSIVE", "PERMISSIVE", "RESTRICTIVE"), self.pick("PUBLIC", "PUBLIC", *self.roles)
        create = f"DROP POLICY IF EXISTS {name} ON t; CREATE POLICY {name} ON t AS {kind} FOR {command} TO {role} {using} {check}"
        return self.pick(
            create,
            create,
            create,
            f"ALTER POLICY {name} ON t TO {role} USING ({self.condition()})",
            f"SET app.k = {self.tag()}",
            self.pick(f"GRANT {self.roles[3]} TO {self.roles[2]}", f"REVOKE {self.roles[3]} FROM {self.roles[2]}"),
        )

    def query(self):
        where = self.pick("true", "s::int = 7", f"k = {self.tag()}", "v > 3 AND s::int > 0", "time > '2024-01-01 09:00Z'")
        return self.pick(
            f"SELECT k, v FROM {self.pick('t', 'w')} WHERE {where}",
            f"SELECT k, count(*), sum(s::int)::int, max(v) FROM t WHERE {where} GROUP BY k",
            f"SELECT DISTINCT ON (k) k, v FROM t WHERE {where} ORDER BY k, time DESC",
            f"SELECT v FROM t WHERE {where} ORDER BY time DESC, k LIMIT 2",
            "SELECT who, v FROM a LEFT JOIN t ON t.k = a.k AND s::int = 7",
            "SELECT who, (SELECT max(s::int) FROM t WHERE t.k = a.k) FROM a",
            f"SELECT v FROM t WHERE {where} FOR UPDATE",
        )

    def write(self):
        table, returning = self.pick("t", "t", "w"), self.pick("", "", "RETURNING k, v")
        where = self.pick("", "WHERE s::int = 7", f"WHERE k = {self.tag()}", "WHERE v = (SELECT min(v) FROM t)")
        known, number = self.pick(*self.keys), self.random.randrange(10)
        all_kinds = [
            f"INSERT INTO {table} VALUES {self.row()} {returning}",
            f"UPDATE t SET v = {self.pick(number, '(v + 1) % 10')} {where} {returning}",
            f"UPDATE {table} SET v = {number} WHERE time = (SELECT max(time) FROM t) AND k = {self.tag()} {returning}",
            f"UPDATE t SET k = {self.tag()} WHERE time = (SELECT min(time) FROM t) {returning}",
            f"DELETE FROM {table} {where or f'WHERE v = {number}'} {returning}",
            f"DELETE FROM t WHERE k = {self.tag()} AND time > '2024-01-01 12:00Z'",
            f"MERGE INTO t USING (SELECT {known}) AS n (time, k) ON (t.time, t.k) = (n.time, n.k) WHEN MATCHED THEN "
            + self.pick(f"UPDATE SET v = {number}", "DELETE"),
        ]
        action = self.pick("NOTHING", f"UPDATE SET v = excluded.v + {number}")
        upsert = f"INSERT INTO t VALUES ({known}, '7', 1) ON CONFLICT (time, k) DO {action} {returning}"
        return self.pick(*all_kinds, *[upsert] * (2 * self.is_keyed))


class Compared(unittest.TestCase):
    def setUp(self):
        self.history, self.differences = [], []

    def connect(self, open_ours=instance):
        name = f"twin{next(NUMBERS)}"
        with psycopg.connect(POSTGRES[0], autocommit=True) as db:
            db.execute(f"CREATE DATABASE {name}")
        self.ours, self.theirs = open_ours(), self.enterContext(psycopg.connect(POSTGRES[0], dbname=name, autocommit=True))

    def both(self, statement, **options):
        ours, theirs = (outcome(db, statement, **options) for db in (self.ours, self.theirs))
        if ours != theirs:
            self.differences.append(f"{statement}\n    CnosDB: {ours}\n    PostgreSQL: {theirs}")
        return theirs

    def test_fixed_statements_get_the_answers_of_postgresql(self):
        self.connect()
        for line in pathlib.Path(__file__).with_suffix(".sql").read_text().splitlines():
            # A query runs often enough to get a cached plan.
            for _ in range(3 if line.startswith("SELECT") else int(bool(line) and not line.startswith("--"))):
                self.both(line, prepare=False)
        self.assertFalse(self.differences, "\n".join(dict.fromkeys(self.differences)))

    def test_random_statements_get_the_answers_of_postgresql(self):
        seed, outcomes = int(os.environ.get("SEED", "1")), set()
        for create, is_keyed in KINDS.items():
            self.connect(plain_tenant)
            self.ours.execute(create)
            self.theirs.execute(KEYED if is_keyed else f"CREATE TABLE t ({COLUMNS})")
            made = Generator(f"{seed} {create}", is_keyed)
            for statement in [*made.setup(), "SET app.k = ''"]:
                self.assertNotIsInstance(self.both(statement), str, statement)
            # The same texts come back under other roles and policies, also as prepared statements.
            texts = [made.query() for _ in range(6)] + [made.write() for _ in range(4)]
            texts = [text for text in texts if not text.startswith("INSERT")]
            for _ in range(int(os.environ.get("CNOSDB_POLICY_ROUNDS", "10"))):
                for statement in made.definition(), made.definition():
                    self.both(statement)
                for statement in made.pick(*texts), made.pick(*texts), made.query(), made.write(), made.write():
                    self.both(f"SET ROLE {made.pick(*made.roles[:3])}")
                    self.both("BEGIN")
                    self.both(statement, prepare=True)
                    self.both("ROLLBACK")
                    result = self.both(statement, prepare=made.pick(False, True))
                    outcomes.add(result if isinstance(result, str) else bool(result))
                self.both("RESET ROLE")
                self.both("SELECT * FROM t")
                if self.differences:
                    self.differences.insert(0, f"{create}: {outcome(self.theirs, 'SELECT * FROM pg_policies')}")
                    self.history += self.differences
                    self.differences = []
                    break
        self.assertFalse(self.history, "\n".join(self.history))
        self.assertLessEqual({True, False, "42501"}, outcomes)


class OwnFeatures(unittest.TestCase):
    def shared_table(self, create=f"{KEYED} {HYPERTABLE}"):
        """Returns connections of the superuser, of the table's owner, and of a customer."""
        db, number = instance(), next(NUMBERS)
        self.owner, self.customer = f"owner{number}", f"customer{number}"
        run(db, f"CREATE ROLE {self.owner} LOGIN", f"CREATE ROLE {self.customer} LOGIN PASSWORD 'password'")
        run(db, "GRANT CREATE ON SCHEMA public TO PUBLIC")
        owner = run(NODES[0].connect(dbname=db.info.dbname, user=self.owner), create, "GRANT ALL ON t TO PUBLIC")
        run(owner, f"INSERT INTO t VALUES ('2020-01-01Z', '{self.customer}', '1', 1), ('2020-01-01Z', 'secret', '2', 2), (now(), 'secret', '3', 3)")
        run(owner, "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON t USING (k = current_user)")
        return db, owner, self.as_customer(db)

    def as_customer(self, db):
        return NODES[0].connect(dbname=db.info.dbname, user=self.customer, password="password")

    def test_a_continuous_view_has_policies_of_its_own_also_for_expired_windows(self):
        db, owner, customer = self.shared_table()
        run(owner, "ALTER TABLE t FORCE ROW LEVEL SECURITY", DAILY, "GRANT SELECT ON daily TO PUBLIC")
        run(owner, "ALTER MATERIALIZED VIEW daily ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON daily USING (k = current_user)")
        for _ in range(2):
            self.assertEqual(outcome(customer, "SELECT v FROM daily WHERE 1 / (v - 2) < 0"), [(1,)])
            self.assertEqual(outcome(db, "SELECT v FROM daily"), [(1,), (2,), (3,)])
            run(owner, "SELECT drop_chunks('t', older_than => INTERVAL '1 year')")
        self.assertEqual(outcome(db, "SELECT v FROM t"), [(3,)])
        self.assertEqual(outcome(customer, "INSERT INTO t VALUES ('2020-01-01 12:00Z', current_user, '4', 4), (now(), current_user, '5', 5)"), 2)
        self.assertEqual(outcome(customer, "DELETE FROM t WHERE v > 1"), 2)
        self.assertEqual(outcome(customer, "SELECT * FROM _sealed_daily"), "42501")
        self.assertEqual(outcome(customer, DAILY.replace("daily", "stolen")), "42501")

    def test_a_forced_owner_keeps_all_rows_through_a_rewrite(self):
        db, owner, customer = self.shared_table(f"{KEYED} USING heap")
        run(owner, "ALTER TABLE t FORCE ROW LEVEL SECURITY", "SELECT create_hypertable('t', 'time', migrate_data => true)")
        run(owner, "ALTER TABLE t ALTER s TYPE int USING s::int", "ALTER TABLE t ADD n int DEFAULT 4")
        run(owner, "CREATE MATERIALIZED VIEW seen WITH (refresh = 'manual') AS SELECT v FROM t")
        self.assertEqual(outcome(db, "SELECT s, n FROM t"), [(1, 4), (2, 4), (3, 4)])
        self.assertEqual([outcome(one, "SELECT s FROM t") for one in (owner, customer)], [[], [(1,)]])
        self.assertEqual(outcome(db, "SELECT v FROM seen"), [])

    def test_a_write_to_a_view_reads_no_field_of_a_column_that_it_hides(self):
        db, _, customer = self.shared_table()
        run(db, "CREATE TYPE address AS (city text)", "CREATE TABLE people (n int, addr address) USING heap")
        run(db, "INSERT INTO people VALUES (1, ROW('Oslo'))", "CREATE VIEW counts AS SELECT n FROM people")
        run(db, "GRANT SELECT, UPDATE ON counts TO PUBLIC")
        self.assertEqual(outcome(customer, "UPDATE counts SET n = 2 RETURNING counts.n"), [(2,)])
        for field in "addr.city", "counts.addr.city":
            self.assertEqual(outcome(customer, f"UPDATE counts SET n = 3 RETURNING {field}"), "0A000", field)

    def test_a_prepared_insert_needs_select_only_to_return_a_column(self):
        db, _, customer = self.shared_table()
        run(db, "CREATE TABLE inbox (n int) USING heap", "GRANT INSERT ON inbox TO PUBLIC")
        insert = "INSERT INTO inbox VALUES (%s) RETURNING "
        self.assertEqual(customer.execute(insert + "1", [7]).fetchall(), [(1,)])
        for returned in "n + 1", "(SELECT count(*) FROM inbox)":
            self.assertRaises(psycopg.errors.InsufficientPrivilege, customer.execute, insert + returned, [8])

    def test_a_new_row_of_series_replaces_no_hidden_one(self):
        db, owner, customer = self.shared_table(f"{KEYED} USING series")
        run(owner, "ALTER POLICY own ON t USING (v <> 2)")
        self.assertEqual(outcome(customer, "INSERT INTO t (time, k, v) VALUES ('2020-01-01Z', 'secret', 5) RETURNING s"), "42501")
        self.assertEqual(outcome(customer, f"INSERT INTO t (time, k, v) VALUES ('2020-01-01Z', '{self.customer}', 5) RETURNING s"), [("1",)])
        self.assertEqual(outcome(db, "SELECT v FROM t"), [(2,), (3,), (5,)])

    def test_no_extension_of_sql_gets_past_a_policy_or_a_column(self):
        _, owner, customer = self.shared_table(f"{KEYED} USING series")
        run(owner, "ALTER POLICY own ON t USING (k IN (SELECT current_user) AND time >= '2020-01-01Z')")
        run(owner, f"INSERT INTO t VALUES ('2019-12-31 23:00Z', '{self.customer}', '0', -1000), ('2020-01-01 01:00Z', '{self.customer}', '1', 1)")
        pivot = "SELECT * FROM (SELECT s, v FROM t WHERE replace(k, current_user, '1')::int = 1) AS u PIVOT (count(v) FOR s IN (ANY))"
        self.assertEqual(outcome(customer, pivot), [(2,)])
        run(owner, "ALTER POLICY own ON t USING (k = current_user AND time >= '2019-12-31 23:30Z')")
        across = "SELECT time_avg(time, v) FROM t GROUP BY time_bucket('1 day', time), k"
        self.assertEqual(outcome(customer, across), "0A000")
        run(owner, "REVOKE UPDATE, INSERT ON t FROM PUBLIC", "GRANT UPDATE (s), INSERT (time, k, s) ON t TO PUBLIC")
        for statement in "UPDATE t SET s.v = 1", "INSERT INTO t (time, k, t.v) VALUES (now(), current_user, 1)":
            self.assertEqual(outcome(customer, statement), "42501", statement)

    def test_a_policy_on_a_tag_reaches_the_scan(self):
        _, _, customer = self.shared_table(f"{KEYED} USING series")
        for query in "SELECT max(v) FROM t WHERE time > '2019-01-01Z'", "SELECT v FROM t WHERE s::int > 0 AND time > '2019-01-01Z'":
            (scan,) = [line for (line,) in customer.execute(f"EXPLAIN {query}") if "TableScan" in line]
            self.assertRegex(scan, rf'full_filters=\[[^]]*k = \w+\("{self.customer}"\)')
            self.assertRegex(scan, r"full_filters=\[[^]]*time > ")

    def test_no_statistic_and_no_plan_changes_with_hidden_rows(self):
        statistics = [
            "SELECT relname, reltuples FROM pg_class WHERE relname IN ('t', 't_pkey')",
            "SELECT n_live_tup, n_tup_ins, n_tup_upd, n_tup_del FROM pg_stat_user_tables WHERE relname = 't'",
            "SELECT n_live_tup FROM pg_stat_all_tables WHERE relname = 't'",
            "SELECT pg_relation_size('t'), pg_table_size('t'), pg_total_relation_size('t'), hypertable_size('t')",
        ]
        chunks = ["SELECT num_chunks FROM timescaledb_information.hypertables", "SELECT range_start FROM timescaledb_information.chunks"]
        plans = [
            "EXPLAIN SELECT * FROM t",
            "EXPLAIN (FORMAT JSON) SELECT * FROM t",
            "EXPLAIN (FORMAT YAML) SELECT * FROM t",
            "EXPLAIN SELECT * FROM t WHERE time = '2021-01-02Z' AND k = 'secret1'",
            "EXPLAIN SELECT * FROM invoked",
            "EXPLAIN EXECUTE all_rows",
            "EXPLAIN INSERT INTO other SELECT v FROM t",
        ]
        for kind in "USING heap", "USING series", HYPERTABLE:
            db, owner, customer = self.shared_table(f"{KEYED} {kind}")
            # No scan can apply this policy by itself.
            run(owner, "ALTER POLICY own ON t USING (k = current_user OR v < 0)", "CREATE TABLE other (v bigint)")
            run(owner, "CREATE VIEW invoked WITH (security_invoker) AS SELECT * FROM t", "GRANT ALL ON other, invoked TO PUBLIC")
            run(customer, "PREPARE all_rows AS SELECT * FROM t")
            owner = run(db, f"SET ROLE {self.owner}")
            counting = statistics + chunks * (kind == HYPERTABLE)
            before = {query: (outcome(customer, query), outcome(owner, query)) for query in counting + plans}
            run(owner, "INSERT INTO t SELECT '2021-01-01Z'::timestamptz + n * INTERVAL '1 day', 'secret' || n, '', n FROM generate_series(1, 50) AS n")
            for query, (of_customer, of_owner) in before.items():
                with self.subTest(kind=kind, query=query):
                    self.assertIsInstance(of_customer, list)
                    self.assertEqual(outcome(customer, query), of_customer)
                    if query in counting:
                        self.assertNotEqual(outcome(owner, query), of_owner)
            for query in "EXPLAIN ANALYZE SELECT * FROM t", "EXPLAIN (ANALYZE, FORMAT JSON) SELECT * FROM invoked", "EXPLAIN ANALYZE EXECUTE all_rows":
                self.assertEqual(outcome(customer, query), "42501", query)
            self.assertIsInstance(outcome(customer, "EXPLAIN ANALYZE SELECT * FROM other"), list)
            run(db, "RESET ROLE", f"GRANT pg_read_all_stats TO {self.customer}")
            self.assertEqual(outcome(customer, statistics[2]), [(53,)])

    def test_every_other_way_applies_the_policy_or_refuses(self):
        db, _, customer = self.shared_table(f"{KEYED} USING series")
        with customer.cursor().copy("COPY t (v) TO STDOUT") as copy:
            self.assertEqual(list(copy.rows()), [("1",)])
        with self.assertRaises(psycopg.errors.FeatureNotSupported), customer.cursor().copy("COPY t FROM STDIN"):
            pass
        self.assertEqual(outcome(customer, "SELECT approximate_row_count('t')"), [(1,)])
        for statement in "SHOW TAG VALUES FROM t WITH KEY = k", "SHOW SERIES FROM t":
            self.assertEqual(len(outcome(customer, statement)), 1, statement)
        run(db, f"ALTER DATABASE {db.info.dbname} OWNER TO {self.customer}", f"ALTER SCHEMA public OWNER TO {self.customer}")
        for statement in (
            "SELECT * FROM promql('t_v', now() - INTERVAL '1 hour', now(), INTERVAL '1 minute')",
            "BACKUP DATABASE public TO 'saved/'",
            "CREATE PUBLICATION all_rows FOR TABLE t",
            "COPY INTO 'lake/' FROM t FILE_FORMAT = (TYPE = 'iceberg')",
        ):
            self.assertEqual(outcome(customer, statement), "42501", statement)
        flux = 'from(bucket: "public") |> range(start: 0) |> filter(fn: (r) => r._measurement == "t")'
        for path, parameters, body in (
            ("/query", {"q": "SELECT * FROM t"}, None),
            ("/query", {"q": "SHOW TAG VALUES FROM t WITH KEY = k"}, None),
            ("/query", {"q": "DELETE FROM t"}, None),
            ("/api/v2/query", {}, flux),
            ("/api/v1/query", {"query": "t_v[1h]"}, None),
            ("/write", {}, "t,k=other v=1i"),
        ):
            answer = requests.post(
                NODES[0].http + path,
                body,
                params={"db": "public", "tenant": db.info.dbname, **parameters},
                auth=(self.customer, "password"),
                headers={"Content-Type": "application/vnd.flux"} if body == flux else {},
                timeout=60,
            )
            self.assertIn("row-level security", answer.text, (path, parameters))
        self.assertEqual(outcome(db, "SELECT v FROM t"), [(1,), (2,), (3,)])

    def test_restrictions_survive_a_dump_a_backup_and_a_restart(self):
        db, owner, _ = self.shared_table()
        run(owner, DAILY, "GRANT SELECT (k, v) ON daily TO PUBLIC", "ALTER MATERIALIZED VIEW daily ENABLE ROW LEVEL SECURITY")
        run(owner, "CREATE TABLE a AS SELECT 'secret' AS k", "GRANT SELECT ON a TO PUBLIC")
        run(owner, f"CREATE POLICY own ON daily TO {self.customer} USING (k NOT IN (SELECT k FROM a) AND k <> 'it''s */')")
        run(owner, "CREATE VIEW w WITH (security_invoker, security_barrier) AS SELECT * FROM t WHERE v < 5 WITH CHECK OPTION", "GRANT ALL ON w TO PUBLIC")
        self.assertIn('POLICY "own"', output("psql", db, "-c", r"\d t"))
        self.assertIn("CREATE POLICY", str(db.execute("SHOW CREATE TABLE t").fetchall()))
        file = NODES[0].folder / "dump"
        file.write_text(output("pg_dump", db))
        run(db, "CREATE DATABASE restored", f"BACKUP DATABASE public TO '{db.info.dbname}/'", f"RESTORE DATABASE public AS second FROM '{db.info.dbname}/'")
        run(db, "GRANT USAGE ON SCHEMA second TO PUBLIC")
        copy = NODES[0].connect(dbname="restored")
        output("psql", copy, "-v", "ON_ERROR_STOP=1", "-f", file)
        self.assertEqual(with_sorted_rows(output("pg_dump", copy)), with_sorted_rows(file.read_text()))
        places = [(db.info.dbname, "public"), (db.info.dbname, "second"), ("restored", "public")]
        NODES[0].stop()
        NODES[0].start()
        for name, schema in places:
            customer = run(NODES[0].connect(dbname=name, user=self.customer, password="password"), f"SET search_path = {schema}")
            for query in "SELECT v FROM t", "SELECT v FROM w", "SELECT v FROM daily":
                self.assertEqual(outcome(customer, query), [(1,)], (name, schema, query))
            self.assertEqual(outcome(customer, "SELECT day FROM daily"), "42501")
            self.assertEqual(outcome(customer, "UPDATE w SET v = 5"), "44000")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
