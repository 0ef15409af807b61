"""Declarative partitions: beside PostgreSQL, through dumps and restores, and beside writers on other nodes.

partitions.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import node
import postgres_mode
import psycopg
import servers
from clusters import until
from lent_privileges import outcome
from pods import PodTest, main, start
from postgres_mode import HERE, MODE, WithApplication, tool
from pyiceberg.table import StaticTable

TABLES = """
CREATE TABLE t (ts bigint NOT NULL, v int) PARTITION BY RANGE (ts) {};
CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF t FOR VALUES FROM (10) TO (MAXVALUE);
INSERT INTO t VALUES (1, 1), (11, 2)
"""


def after_commit(writer, db, change):
    """Returns the outcome of a change that waits for the open transaction of a writer."""
    with ThreadPoolExecutor(1) as pool:
        changed = pool.submit(outcome, db, change)
        try:
            until(lambda: outcome(writer, f"SELECT cardinality(pg_blocking_pids({db.info.backend_pid}))") == [(1,)])
        finally:
            writer.execute("COMMIT")
        return changed.result()


class BesidePostgresql(unittest.TestCase):
    maxDiff = None

    def test_statements_have_the_same_outcomes_and_dumps_go_both_ways(self):
        own = self.enterContext(node.started(sys.argv[1], MODE)).url.removesuffix("cnosdb")
        judge = self.enterContext(servers.postgres()).removesuffix("cnosdb")
        lines = [line for line in (HERE / "partitions.sql").read_text().splitlines() if line[:2] not in ("", "--")]
        both = [postgres_mode.BesidePostgresql.outcomes(url + "postgres", lines) for url in (own, judge)]
        pairs = zip(lines, *both, strict=True)
        differences = [f"{line}\n  {found}, not {wanted}" for line, found, wanted in pairs if found[0] != wanted[0]]
        with self.subTest("outcomes"):
            self.assertFalse(len(differences), "\n" + "\n".join(differences))
        with self.subTest("psql"):
            shown = tool("psql", own + "trial", "-v", "ON_ERROR_STOP=1", script="\\d+ numbers\n\\d+ small\n\\d nordic")
            self.assertIn("Partition key: RANGE (n)", shown)
            self.assertIn("Partition of: numbers FOR VALUES FROM ('-1') TO (9)", shown)
        for name, origin in ("theirs", judge), ("ours", own):
            with self.subTest(name):
                for source, target in (origin + "trial", own), (own + name, judge):
                    tool("psql", target + "postgres", "-c", f"CREATE DATABASE {name}")
                    tool("psql", "-v", "ON_ERROR_STOP=1", target + name, script=tool("pg_dump", source))
                self.assertEqual(self.dump(judge + name), self.dump(judge + "trial"))

    @staticmethod
    def dump(url):
        return sorted(line for line in tool("pg_dump", "--inserts", url).splitlines() if "restrict " not in line)


class OneNode(WithApplication):
    def setUp(self):
        super().setUp()
        self.app.execute(TABLES.format(""))

    def test_no_open_transaction_escapes_a_new_key_of_a_partition(self):
        self.app.execute("CREATE TABLE u (k int, v int) PARTITION BY LIST (k); CREATE TABLE rest PARTITION OF u DEFAULT")
        self.app.execute("CREATE TABLE one (k int, v int UNIQUE)")
        writer = self.connect("app")
        for k, change in enumerate(["CREATE UNIQUE INDEX ON rest (v) WHERE k = 0", "ALTER TABLE u ATTACH PARTITION one FOR VALUES IN (1)"]):
            writer.execute(f"BEGIN; INSERT INTO u VALUES ({k}, 1), ({k}, 1)")
            self.assertEqual(after_commit(writer, self.app, change), "23505" if k == 0 else "23514")
        self.app.execute(f"DELETE FROM u; {change}; CREATE TABLE known (v int PRIMARY KEY)")
        self.assertEqual(outcome(self.app, "ALTER TABLE one ADD FOREIGN KEY (v) REFERENCES known ON DELETE CASCADE"), "0A000")
        self.assertEqual(outcome(self.app, "CREATE SCHEMA s; ALTER TABLE u SET SCHEMA s"), "0A000")

    def test_what_is_not_built_is_refused(self):
        self.app.execute("CREATE VIEW few AS SELECT * FROM low; CREATE TABLE strict (ts bigint NOT NULL, v int UNIQUE)")
        self.app.execute("CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'")
        self.app.execute("CREATE SCHEMA other; SELECT * FROM t; SELECT * FROM t; SELECT * FROM t")
        for statement in (
            "CREATE TABLE u (a int) PARTITION BY HASH (a)",
            "CREATE TABLE u (a int, b int) PARTITION BY RANGE (a, b)",
            "CREATE TABLE u (a int) PARTITION BY LIST (abs(a))",
            "CREATE TABLE u (a float8) PARTITION BY RANGE (a)",
            "CREATE TEMP TABLE u (a int) PARTITION BY LIST (a)",
            "CREATE TABLE u PARTITION OF t DEFAULT PARTITION BY LIST (v)",
            "CREATE TABLE u PARTITION OF t (CHECK (v > 0)) DEFAULT",
            "CREATE TABLE u (ts bigint REFERENCES low (ts))",
            "ALTER TABLE t ATTACH PARTITION strict DEFAULT",
            "ALTER TABLE low ADD CHECK (v > 0)",
            "ALTER TABLE low ALTER v SET DEFAULT 1",
            "ALTER TABLE low ALTER v SET NOT NULL",
            "ALTER TABLE low SET SCHEMA other",
            "CREATE UNIQUE INDEX ON low (v)",
            "CREATE TRIGGER own BEFORE INSERT ON low FOR EACH ROW EXECUTE FUNCTION f()",
            "CREATE PUBLICATION p FOR TABLE low",
            "SELECT create_hypertable('low', by_range('ts', 10))",
            "MERGE INTO low USING strict ON false WHEN MATCHED THEN DELETE",
            "DELETE FROM few",
            "SHOW CREATE TABLE t",
            "SELECT * FROM ONLY t",
            "CREATE VIEW u AS SELECT * FROM ONLY public.t",
            "DO 'BEGIN DELETE FROM ONLY t; END'",
            "TRUNCATE ONLY t",
        ):
            with self.subTest(statement):
                self.assertEqual(outcome(self.app, statement), "0A000")
        self.assertEqual(outcome(self.app, "SELECT * FROM t ORDER BY 1"), [(1, 1), (11, 2)])

    def test_copy_and_prepared_statements_keep_to_the_bounds(self):
        def copy(table, ts):
            with self.app.cursor().copy(f"COPY {table} FROM STDIN") as rows:
                rows.write_row((ts, 0))

        copy("low", 2)
        self.assertRaises(psycopg.errors.CheckViolation, copy, "low", 12)
        self.assertRaises(psycopg.errors.CheckViolation, copy, "t", -1)
        changes = "DETACH PARTITION low", "ATTACH PARTITION low DEFAULT", "ADD w int"
        for count, change in enumerate(changes, 3):
            self.app.execute("INSERT INTO low VALUES (%s, %s)", (count, 0), prepare=True)
            for _ in range(3):
                found = self.app.execute("SELECT count(*) FROM low WHERE ts > %s", (0,), prepare=True)
                self.assertEqual(found.fetchall(), [(count,)])
            self.connect("app").execute("ALTER TABLE t " + change)

    def test_a_snapshot_does_not_show_a_moved_partition_as_empty(self):
        reader = self.connect("app")
        for change in "DETACH PARTITION low", "ATTACH PARTITION low DEFAULT":
            reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT * FROM low")
            self.app.execute("ALTER TABLE t " + change)
            self.assertEqual(outcome(reader, "SELECT * FROM high"), [(11, 2)])
            self.assertEqual(outcome(reader, "SELECT * FROM low"), "40001")
            reader.execute("ROLLBACK")

    def test_a_dump_replaces_the_tables_that_it_was_taken_of(self):
        self.app.execute("ALTER TABLE t ADD PRIMARY KEY (ts); CREATE INDEX ON t (v)")
        url = self.node.url.removesuffix("cnosdb") + "shop"
        tool("psql", "-v", "ON_ERROR_STOP=1", url, script=tool("pg_dump", "--clean", url))
        self.assertEqual(outcome(self.app, "SELECT * FROM low, high"), [(1, 1, 11, 2)])

    def test_a_publication_of_all_tables_has_each_row_once(self):
        self.connect("postgres").execute("CREATE PUBLICATION everything FOR ALL TABLES")
        self.assertEqual(outcome(self.app, "SELECT tablename FROM pg_publication_tables"), [("t",)])

    def test_subscribers_copies_and_views_keep_the_rows_of_a_dropped_partition(self):
        def subscribed():
            return outcome(pg, "SELECT v FROM days ORDER BY 1")

        admin, columns = self.connect("postgres"), "ts timestamptz PRIMARY KEY, v int"
        self.app.execute(f"CREATE TABLE days ({columns}) PARTITION BY RANGE (ts); CREATE TABLE rest PARTITION OF days DEFAULT")
        for n in 1, 2, 3:
            self.app.execute(f"CREATE TABLE d{n} PARTITION OF days FOR VALUES FROM ('2020-01-0{n}Z') TO ('2020-01-0{n + 1}Z')")
        self.app.execute("""CREATE MATERIALIZED VIEW weeks WITH (timescaledb.continuous)
            AS SELECT time_bucket('7 days', ts), sum(v) FROM days GROUP BY 1""")
        admin.execute("CREATE PUBLICATION p FOR TABLE days")
        pg = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        pg.execute(f"CREATE TABLE days ({columns})")
        address = f"host=127.0.0.1 port={self.node.port} user=postgres dbname=shop"
        pg.execute(f"CREATE SUBSCRIPTION s CONNECTION '{address}' PUBLICATION p WITH (copy_data = false)")
        self.app.execute("INSERT INTO days SELECT timestamptz '2019-12-31Z' + n * interval '1 day', n FROM generate_series(1, 4) n")
        copy = "COPY INTO STORE 'safe' FROM public.days FILE_FORMAT = (type = 'ICEBERG') COPY_OPTIONS = (keep_expired = true)"
        admin.execute(copy)
        self.app.execute("DROP TABLE d2")
        self.assertEqual(outcome(self.app, "DROP TABLE rest"), "0A000")
        self.app.execute("TRUNCATE d3, rest; DROP TABLE d3, rest")
        admin.execute(copy)
        self.assertEqual(outcome(self.app, "SELECT v, sum FROM days, weeks"), [(1, 3)])
        until(lambda: subscribed() == [(1,), (2,)])
        (lake,) = pathlib.Path(self.store.split("'")[1]).glob("**/public/days")
        self.assertEqual(sorted(StaticTable.from_metadata(str(lake)).scan().to_arrow()["v"].to_pylist()), [1, 2])

    def test_a_dropped_list_of_times_leaves_the_rows_between_its_values(self):
        self.app.execute("""CREATE TABLE l (day int NOT NULL, v int) PARTITION BY LIST (day) USING series;
            CREATE TABLE odd PARTITION OF l FOR VALUES IN (1, 3); CREATE TABLE even PARTITION OF l FOR VALUES IN (2);
            INSERT INTO l VALUES (1, 1), (2, 2), (3, 3)""")
        self.app.execute("DROP TABLE odd")
        self.assertEqual(outcome(self.app, "SELECT v FROM l"), [(2,)])

    def test_influxql_refuses_the_name_of_a_partition(self):
        for query in "SELECT * FROM low", "DELETE FROM low":
            answer = self.node.post(200, "/query?tenant=shop&db=public", {"q": query}, auth=("app", ""))
            self.assertIn('the partition \\"low', answer.text)

    def test_a_large_partition_is_detached_and_dropped(self):
        self.app.execute("INSERT INTO t SELECT n, 1 FROM generate_series(100, 100099) n")
        self.app.execute("ALTER TABLE t DETACH PARTITION high")
        self.assertEqual(outcome(self.app, "SELECT count(*), (SELECT count(*) FROM t) FROM high"), [(100001, 1)])
        self.app.execute("CREATE TABLE again PARTITION OF t FOR VALUES FROM (10) TO (200000)")
        self.app.execute("INSERT INTO again SELECT * FROM high")
        self.app.execute("DROP TABLE again")
        self.assertEqual(outcome(self.app, "SELECT * FROM t"), [(1, 1)])

    def test_partitions_survive_a_restart_and_restores(self):
        def check(schema):
            app = self.connect("app")
            self.assertEqual(outcome(app, f"SELECT * FROM {schema}.low"), [(1, 1)])
            self.assertEqual(outcome(app, f"INSERT INTO {schema}.t VALUES (-1)"), "23514")
            self.assertEqual(outcome(app, f"SELECT * FROM {schema}.spread, far.away"), [(5, 5)])

        self.app.execute("CREATE SCHEMA far; CREATE TABLE spread (n int) PARTITION BY LIST (n)")
        self.app.execute("CREATE TABLE far.away PARTITION OF spread DEFAULT; INSERT INTO spread VALUES (5)")
        self.node.stop()
        self.node.start()
        check("public")
        admin = self.connect("postgres")
        admin.execute("BACKUP ALL TO 'safe'")
        admin.execute("DELETE FROM t")
        admin.execute("RESTORE DATABASE public AS again FROM 'safe'")
        check("again")
        admin.execute("RESTORE DATABASE far AS alone FROM 'safe'")
        self.assertEqual(outcome(admin, "SELECT * FROM alone.away"), "55000")
        admin.execute("DROP TABLE alone.away")
        admin.execute("RESTORE TABLE public.t AS former FROM 'safe'")
        self.assertEqual(outcome(admin, "SELECT count(*) FROM former"), [(2,)])
        with self.assertRaisesRegex(psycopg.Error, "restore its partitioned table"):
            admin.execute("RESTORE TABLE public.low AS lower FROM 'safe'")
        self.node = self.enterContext(node.started(sys.argv[1], self.store))
        self.connect("root", "cnosdb").execute("RESTORE ALL FROM 'safe'")
        check("public")


class ThreeNodes(PodTest):
    def test_a_write_beside_a_detach_leaves_no_row_without_a_partition(self):
        pods = self.pods(3)
        for pod in pods:
            settings = pod.folder / "settings.toml"
            settings.write_text(MODE + settings.read_text())
        start(*pods)
        owner, writer, reader = (pod.connect(user="postgres", dbname="postgres") for pod in pods)
        for db in owner, writer:
            until(lambda db=db: outcome(db, "SELECT pg_blocking_pids(1)") != "0A000")
        for kind in "USING series", "USING heap":
            owner.execute(TABLES.format(kind))
            writer.execute("BEGIN; INSERT INTO t VALUES (2, 0)")
            owner.execute("CREATE TABLE below PARTITION OF t FOR VALUES FROM (-9) TO (0)")
            writer.execute("INSERT INTO t VALUES (-1, 0); COMMIT")

            writer.execute("BEGIN; INSERT INTO t VALUES (3, 0)")
            self.assertIsNone(after_commit(writer, owner, "ALTER TABLE t DETACH PARTITION low"), kind)
            self.assertEqual(outcome(writer, "INSERT INTO t VALUES (3, 0)"), "23514", kind)
            self.assertEqual(outcome(reader, "SELECT ts FROM low ORDER BY 1"), [(1,), (2,), (3,)], kind)

            # The second row needs a new bucket.
            for change, ts in ("ALTER TABLE t DETACH PARTITION below", -2), ("DROP TABLE high", 2**60):
                owner.execute("BEGIN; " + change)
                insert = f"SET LOCAL lock_timeout = '200ms'; INSERT INTO t VALUES ({ts}, 0)"
                outcomes = outcome(writer, insert), outcome(owner, "COMMIT")
                self.assertEqual(outcomes, ("55P03", None), kind)
            owner.execute("DROP TABLE IF EXISTS t, low, below")
            self.assertEqual(outcome(reader, "SELECT * FROM high"), "42P01")


if __name__ == "__main__":
    main()
