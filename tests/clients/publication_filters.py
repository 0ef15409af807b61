"""Row filters and column lists, with PostgreSQL as subscriber and judge: publication_filters.py CNOSDB_BINARY [TEST…]"""

import subprocess

import feed_kit
from feed_kit import HYPERTABLE, TABLES, change, contents
from node import refusal
from publications import Publisher


class Filters(Publisher):
    def assert_has(self, tables, columns, condition):
        self.wait(lambda: contents(self.pg, tables), contents(self.db, tables, columns, condition))
        self.assertNotIn("duplicate key", self.log())

    def test_each_kind_of_table_sends_the_rows_that_pass_any_filter(self):
        self.create_tables()
        for table in TABLES:
            self.pg.execute(f"ALTER TABLE {table} DROP n")
        change(self.db, 0, 20)
        filters = {"p": "upper(k) IN ('A', 'B') AND time > '2023-12-19 02:00'", "q": "mod(n, 2) = 0"}
        self.db.execute("SET timezone = 'Europe/Berlin'")
        self.pg.execute("SET timezone = 'Europe/Berlin'")
        for name, condition in filters.items():
            self.db.execute(f"CREATE PUBLICATION {name} FOR TABLE " + ", ".join(f"{table} (s, k, time) WHERE ({condition})" for table in TABLES))
        self.addCleanup(self.db.execute, "DROP PUBLICATION q")
        self.pg.execute(f"CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port={self.relay.port} dbname=cnosdb user=root' PUBLICATION p, q")
        self.wait_for_copies()
        for seed in range(3):
            change(self.db, seed, 20 * seed)
            self.assert_has(TABLES, "time, k, s", " OR ".join(filters.values()))

    def test_a_filter_follows_renames_and_rewrites_and_can_be_corrected(self):
        self.both("CREATE TABLE t (time timestamptz, k int, PRIMARY KEY (time, k))", HYPERTABLE)
        self.db.execute("ALTER TABLE t ADD n int")
        insert = "INSERT INTO t SELECT '2024-01-0{}', i, i FROM generate_series({}, 5) i".format
        self.subscribe("FOR TABLE t (time, k) WHERE (6 / t.n > 2)")
        self.wait_for_copies()
        self.run_in_cuts(insert(1, 1), "ALTER TABLE t RENAME n TO m", insert(2, 1), "ALTER TABLE t ALTER m TYPE bigint USING m + 1", insert(3, 1))
        self.assert_has("t", "time, k", "m < 3")
        self.assertRegex(str(self.db.execute("SHOW DDL").fetchall()), r'FOR TABLE \S+ \(.*k"?\) WHERE \(6 / "m" > 2\)')
        self.db.execute(insert(4, 0))
        self.wait(lambda: "division by zero" in self.log())
        self.db.execute("ALTER PUBLICATION p SET TABLE t (time, k) WHERE (m < 3)")
        self.assert_has("t", "time, k", "m < 3")

    def test_an_update_arrives_although_the_tested_field_has_expired_since(self):
        self.both("CREATE TABLE t (time timestamptz, k int, v int, w int, PRIMARY KEY (time, k))", HYPERTABLE)
        self.db.execute("INSERT INTO t VALUES ('2024-01-01', 1, 1, 0), ('2024-01-01', 2, 0, 0)")
        self.subscribe("FOR TABLE t WHERE (v > 0)")
        with self.paused():
            self.run_in_cuts("UPDATE t SET w = 7", "SELECT drop_chunks('t', older_than => INTERVAL '1 day')")
        self.wait(lambda: self.pg.execute("SELECT k, w FROM t").fetchall(), [(1, 7)])

    def test_definitions_are_shown_and_refused_as_in_postgresql(self):
        self.both("CREATE TABLE a (id int PRIMARY KEY, n int, s text, g int GENERATED ALWAYS AS (n + 1) STORED)")
        self.both("CREATE FUNCTION own(int) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT true'")
        self.both("CREATE PUBLICATION p FOR TABLE a (s, id) WHERE (n > 5 AND s LIKE 'it''s%')")
        self.addCleanup(self.pg.execute, "DROP PUBLICATION p")
        wrong = ["(x)", "(id, id)", "(id, g)", "(id), a", "(id), TABLES IN SCHEMA d", "WHERE n > 0", "WHERE (n > 0), a WHERE (n > 1)"]
        wrong += [f"WHERE ({it})" for it in ("x > 0", "n", "n > random()", "now() IS NULL", "s = current_user", "own(n)", "n IN (SELECT 1)", "sum(n) > 0")]
        statements = [f"ALTER PUBLICATION p SET TABLE a {rest}" for rest in wrong]
        for statement in *statements, "ALTER PUBLICATION p DROP TABLE a WHERE (n > 5)", "ALTER TABLE a DROP s":
            self.assertEqual(refusal(self.db, statement), refusal(self.pg, statement), statement)
        self.assertEqual(refusal(self.db, "ALTER PUBLICATION p SET TABLE a (n)"), "42P10")
        self.assertEqual(refusal(self.db, "ALTER PUBLICATION p SET TABLE a WHERE (n = $1)"), "0A000")
        for statement in 'ALTER TABLE a RENAME s TO "S"', 'ALTER TABLE a DROP "S" CASCADE':
            self.both(statement)
            for view, columns in ("pg_publication_tables", "*"), ("pg_publication_rel", "prattrs::text, pg_get_expr(prqual, prrelid)"):
                self.assertEqual(contents(self.db, [view], columns), contents(self.pg, [view], columns))
            self.assertEqual(self.dumped(self.nodes[0].url), self.dumped(self.subscriber))

    def dumped(self, url):
        dump = subprocess.run([f"{self.programs}/pg_dump", "-s", url], capture_output=True, text=True, check=True).stdout
        return [line.split(" WHERE ")[0] for line in dump.splitlines() if " ADD TABLE " in line]


if __name__ == "__main__":
    feed_kit.main()
