"""A tenant pays nothing for the objects of others, by the counts of metrics and EXPLAIN: flat_costs.py CNOSDB_BINARY"""

import os
import re
import sys

import clusters
import node
from neighbours import Neighbours
from pods import main

POSTGRESQL = "WITH mode = 'postgresql'"


class FlatCosts(Neighbours):
    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(node.started(sys.argv[1]))
        cls.root = cls.enterClassContext(cls.server.connect())

    def test_the_ddl_of_another_tenant_discards_no_system_table_and_no_plan(self):
        db, other = self.tenant("steady", POSTGRESQL), self.tenant("changing", POSTGRESQL)
        for session in db, other:
            session.execute("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0); CREATE VIEW w AS SELECT * FROM t")

        def counts():
            return self.metric("system_table_misses_total"), self.metric("statement_phases_total", "analyze")

        def work():
            """Returns how many caches have missed. A query of a system table is analyzed each time."""
            before = counts()
            self.assertEqual(db.execute("SELECT count(*) FROM w WHERE id = %s", [1], prepare=True).fetchone(), (1,))
            db.execute("UPDATE t SET v = v + 1 WHERE id = %s", [1], prepare=True)
            analyzed = counts()[1] - before[1]
            self.assertEqual(db.execute("SELECT relname FROM pg_class WHERE relname = 'w'", prepare=False).fetchall(), [("w",)])
            return counts()[0] - before[0], analyzed

        clusters.until(lambda: work() == (0, 0))
        of_tables = "CREATE TABLE u (id int)", "ALTER TABLE t ADD c text", "DROP TABLE u"
        of_roles = "CREATE ROLE clerk", "GRANT SELECT ON t TO clerk", "ALTER ROLE clerk RENAME TO typist", "DROP OWNED BY typist", "DROP ROLE typist"
        for ddl in *of_tables, *of_roles:
            other.execute(ddl)
            self.assertEqual(work(), (0, 0), ddl)
        db.execute("CREATE TABLE u (id int)")
        self.assertNotIn(0, work())

    def test_cached_plans_and_system_tables_follow_roles_from_another_database_of_the_instance(self):
        first = self.tenant("first", POSTGRESQL)
        first.execute("CREATE ROLE readers; CREATE ROLE ann LOGIN IN ROLE readers")
        first.execute("CREATE DATABASE second")
        second = self.session("second")
        second.execute("CREATE TABLE t (id int); CREATE VIEW w AS SELECT * FROM t; GRANT SELECT ON w TO readers")
        ann = self.session("second", "ann")
        acl = "SELECT relacl::text FROM pg_class WHERE relname = 'w'"
        for _ in range(4):
            ann.execute("SELECT * FROM w", prepare=True)
            self.assertIn("readers=r", second.execute(acl).fetchone()[0])
        first.execute("ALTER ROLE readers RENAME TO viewers")
        self.assertIn("viewers=r", second.execute(acl).fetchone()[0])
        for _ in range(4):
            ann.execute("SELECT * FROM w", prepare=True)
        first.execute("REVOKE viewers FROM ann")
        self.assertEqual(node.refusal(ann, "SELECT * FROM w"), "42501")

    def test_system_tables_read_only_the_rows_of_a_name_or_an_oid(self):
        for tenant, options in ("listed", POSTGRESQL), ("listed_classic", ""):
            db = self.tenant(tenant, options)
            db.execute("".join(f"CREATE TABLE t{number} (id int PRIMARY KEY, v text);" for number in range(20)))
            (oid,) = db.execute("SELECT 't7'::regclass::oid").fetchone()
            for table, condition, rows_max in [
                ("pg_class", "relname = 't7'", 1),
                ("pg_class", "relname OPERATOR(pg_catalog.~) '^(t7)$' COLLATE pg_catalog.default", 1),
                ("pg_class", f"oid = '{oid}'", 1),
                ("pg_class", "relname IN ('t7', 'pg_type', 'absent')", 2),
                ("pg_attribute", "attrelid = 't7'::regclass", 2),
                ("pg_index", f"indrelid = {oid}", 1),
                ("information_schema.columns", "table_name = 't7'", 2),
                ("information_schema.columns", "table_name IN ('t7', 'pg_am')", 6),
                ("information_schema.tables", "table_name = 't7'", 9),
                ("information_schema.key_column_usage", "table_name = 't7'", 1),
            ]:
                with self.subTest(tenant=tenant, table=table, condition=condition):
                    query = f"SELECT * FROM {table} WHERE {condition}"
                    walked = db.execute(f"SELECT * FROM {table} WHERE ({condition}) OR random() < 0").fetchall()
                    self.assertTrue(walked)
                    self.assertEqual(db.execute(query).fetchall(), walked)
                    plan = str(db.execute(f"EXPLAIN ANALYZE {query}").fetchall())
                    self.assertLessEqual(int(re.search(r"FilterExec.*?selectivity=[^(]*\(\d+/(\d+)\)", plan)[1]), rows_max, plan)

    def test_the_tables_of_roles_are_cached_and_follow_each_change_of_a_role(self):
        first = self.tenant("staffed", POSTGRESQL)
        first.execute("CREATE ROLE staff; CREATE ROLE bob LOGIN")
        first.execute("CREATE DATABASE branch")
        second = self.session("branch")
        second.execute("SELECT count(*) FROM pg_class")
        cached_before = self.metric("memory_bytes", "system_tables")
        query = """SELECT rolcanlogin, pg_get_userbyid(oid), (SELECT count(*) FROM pg_user WHERE usename = 'bob'),
            (SELECT count(*) FROM pg_auth_members WHERE member = 'bob'::regrole) FROM pg_roles WHERE rolname = 'bob'"""
        second.execute("SELECT * FROM pg_roles")
        self.assertGreater(self.metric("memory_bytes", "system_tables"), cached_before)
        self.assertEqual(second.execute(query).fetchall(), [(True, "bob", 1, 0)])
        first.execute("ALTER ROLE bob NOLOGIN")
        self.assertEqual(second.execute(query).fetchall(), [(False, "bob", 0, 0)])
        second.execute("BEGIN; GRANT staff TO bob")
        self.assertEqual(second.execute(query).fetchall(), [(False, "bob", 0, 1)])
        second.execute("ROLLBACK")
        self.assertEqual(second.execute(query).fetchall(), [(False, "bob", 0, 0)])
        (oid,) = second.execute("SELECT 'bob'::regrole::oid").fetchone()
        stranger = self.tenant("unstaffed", POSTGRESQL)
        self.assertEqual(stranger.execute(f"SELECT pg_get_userbyid({oid}), to_regrole('bob')").fetchone(), (f"unknown (OID={oid})", None))

    def test_the_idlest_tenants_lose_their_statement_statistics_when_all_have_too_many(self):
        self.server = self.enterContext(node.started(sys.argv[1], "[memory]\nbytes = 134217728\n"))
        sessions = [self.tenant(f"talking{number}") for number in range(12)]
        for db in sessions:
            for number in range(120):
                db.execute("SELECT 1" + "".join(f", 1 AS column_{number}_{'x' * 50}" for _ in range(68)))

        def kept(db):
            return db.execute("SELECT count(*) FROM pg_stat_statements WHERE query LIKE '%column%'").fetchone()[0]

        # The round that trims them writes this file. Asking the first tenant earlier would make it active.
        usage = self.server.folder / "data/usage"
        usage.unlink(missing_ok=True)
        clusters.until(lambda: kept(sessions[-1]) and usage.exists(), seconds=30)
        self.assertEqual(kept(sessions[0]), 0)
        self.assertGreater(kept(sessions[-1]), 100)

    def test_a_dropped_tenant_leaves_no_directory_metric_or_cache(self):
        def directories():
            """Unlike `rglob`, `walk` bears directories that vanish under it."""
            return {(parent, name) for parent, names, _ in os.walk(self.server.folder / "data") for name in names if name.isdigit()}

        def cached():
            return self.metric("memory_bytes", "system_tables"), self.metric("cache_keys", "plans")

        before = directories()
        db = self.tenant("leaving")
        db.execute("CREATE DATABASE d WITH SHARD 2")
        db.execute("CREATE TABLE d.m (v DOUBLE, TAGS(k)); CREATE TABLE t (id int PRIMARY KEY)")
        db.execute("INSERT INTO d.m (time, k, v) SELECT now(), 'k' || n, n FROM generate_series(1, 20) AS g(n); INSERT INTO t VALUES (1)")
        cached_before = cached()
        for _ in range(3):
            db.execute("SELECT sum(v) FROM d.m")
        db.execute("SELECT count(*) FROM pg_attribute")
        db.close()
        cached_with = cached()
        self.assertTrue(all(after > before for before, after in zip(cached_before, cached_with, strict=True)))
        self.assertGreater(directories(), before)
        self.assertIn('"leaving"', self.metrics())
        self.root.execute("DROP TENANT leaving")
        clusters.until(lambda: directories() == before and '"leaving"' not in self.metrics(), seconds=30)
        clusters.until(lambda: all(after <= before for before, after in zip(cached_before, cached(), strict=True)), seconds=30)


if __name__ == "__main__":
    main()
