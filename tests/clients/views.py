"""Views follow the renames of what they read, and lend their owner's rights to those who are granted them.

    views.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import shutil
import subprocess
import sys
import unittest

import node
import psycopg
import servers
from hypertables import notices_of, outcome
from pods import PodTest, eventually, main, start

# A backup of all of a server, in catalog version 5 and TSM 6: see `Stored`.
FIXTURE = pathlib.Path(__file__).parent / "fixtures" / "views"


class Renames(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1]))
        self.db = self.enterContext(self.node.connect())

    def rows(self, query):
        return self.db.execute(query).fetchall()

    def test_a_view_answers_as_in_postgresql(self):
        judge = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        for statement in (
            "CREATE TABLE t (id int PRIMARY KEY, a int, b text); INSERT INTO t VALUES (1, 10, 'x'), (2, 20, 'y')",
            "CREATE TABLE u (id int PRIMARY KEY, c int); INSERT INTO u VALUES (1, 7)",
            "CREATE VIEW v AS SELECT public.t.id, a, b, c FROM t LEFT JOIN u USING (id) WHERE a IN (SELECT x.a FROM t x)",
            "CREATE VIEW w AS SELECT * FROM v",
            "ALTER TABLE t RENAME TO t2", "ALTER TABLE t2 RENAME a TO a2", "ALTER TABLE u RENAME id TO key",
            "CREATE TABLE t (id int PRIMARY KEY, a int, b text)", "ALTER TABLE t2 ADD a int", "ALTER TABLE t2 RENAME b TO c",
            "ALTER TABLE t2 RENAME a TO other",
            "BEGIN; ALTER TABLE t2 RENAME TO t3; ROLLBACK", "ALTER TABLE v RENAME TO v2", "ALTER TABLE t2 RENAME TO t3", "DROP TABLE t", "DROP TABLE t3",
        ):
            for step in statement, "SELECT * FROM w ORDER BY 1":
                self.assertEqual(outcome(self.db, step), outcome(judge, step), (statement, step))
        queries = (
            "SELECT * FROM u UNION ALL SELECT 2, 3", "SELECT b FROM (SELECT 5 AS b) s WHERE EXISTS (SELECT 1 FROM u WHERE b = 5)", "SELECT * FROM u, (SELECT 4 AS z) s",
            "SELECT c FROM u NATURAL JOIN (SELECT 7 AS c, 8 AS z) s", "SELECT row_to_json(s)::text FROM (SELECT x.* FROM u x) s", "SELECT u.*, max(z) FROM u, (SELECT 1 AS z) s GROUP BY key",
        )
        for db in self.db, judge:
            db.execute(";".join(f"CREATE VIEW later{at} AS {query}" for at, query in enumerate(queries)))
        for change in "ADD z int, ADD b int", "RENAME z TO y", "DROP b", "ADD z text":
            for step in f"ALTER TABLE u {change}", *(f"SELECT * FROM later{at} ORDER BY 1" for at in range(len(queries))):
                self.assertEqual(outcome(self.db, step), outcome(judge, step), (change, step))

    def test_a_view_reads_the_table_that_takes_its_old_name_only_once_it_is_replaced(self):
        self.db.execute("CREATE TABLE m (n BIGINT, TAGS(host)); INSERT INTO m VALUES (1, 'a', 1); CREATE VIEW v AS SELECT host, n FROM m")
        self.db.execute("CREATE TABLE new (n BIGINT, TAGS(host)); INSERT INTO new VALUES (1, 'b', 2)")
        notices = notices_of(self.db)
        self.db.execute("ALTER TABLE m RENAME TO old")
        self.db.execute("ALTER TABLE old RENAME COLUMN n TO count")
        self.assertEqual((self.rows("TABLE v"), notices), ([("a", 1)], []))
        self.db.execute("ALTER TABLE new RENAME TO m")
        self.assertEqual((self.rows("TABLE v"), outcome(self.db, "DROP TABLE old")), ([("a", 1)], "2BP01"))
        self.db.execute("CREATE OR REPLACE VIEW v AS SELECT host, n FROM m; DROP TABLE old")
        self.assertEqual((self.rows("TABLE v"), notices), ([("b", 2)], []))

    def test_a_dump_has_the_present_names(self):
        self.db.execute("CREATE TABLE t (id int PRIMARY KEY, a int); INSERT INTO t VALUES (1, 2); CREATE VIEW v AS SELECT a FROM t")
        self.db.execute("ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME a TO b; CREATE ROLE r; GRANT READ ON v TO r")
        dumped = subprocess.run(["pg_dump", "--no-owner", "--schema=public", self.node.url], check=True, capture_output=True).stdout
        with node.started(sys.argv[1]) as other, other.connect() as db:
            db.execute("CREATE ROLE r; CREATE USER ann; GRANT r TO ann")
            subprocess.run(["psql", "-qX", other.url], check=True, input=dumped, capture_output=True)
            self.assertEqual(self.enterContext(other.connect(user="ann")).execute("SELECT a FROM v").fetchall(), [(2,)])


class Grants(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1]))
        self.db = self.enterContext(self.node.connect())
        self.db.execute("CREATE DATABASE hidden")
        self.db.execute("""
            CREATE TABLE hidden.pay (id int PRIMARY KEY, amount int); INSERT INTO hidden.pay VALUES (1, 5), (2, 500);
            CREATE VIEW small AS SELECT id FROM hidden.pay WHERE amount < 10;
            CREATE ROLE reader; CREATE USER ann; GRANT reader TO ann""")
        self.ann = self.enterContext(self.node.connect(user="ann"))

    def test_a_grant_opens_the_view_and_nothing_else(self):
        self.db.execute("GRANT SELECT ON small TO reader; ALTER VIEW small RENAME TO little")
        self.assertEqual(self.ann.execute("TABLE little").fetchall(), [(1,)])
        for query in "TABLE hidden.pay", "SELECT * FROM little, hidden.pay", "SELECT (SELECT max(amount) FROM hidden.pay) FROM little":
            self.assertEqual(outcome(self.ann, query), "42501", query)

    def test_lent_rights_pass_through_views_that_the_user_cannot_exchange(self):
        self.db.execute("CREATE VIEW above AS SELECT id FROM small; CREATE VIEW whole AS SELECT amount AS id FROM hidden.pay; GRANT READ ON above TO reader")
        self.assertEqual(self.ann.execute("TABLE above").fetchall(), [(1,)])
        self.db.execute("GRANT ALL ON DATABASE public TO reader")
        self.ann.execute("ALTER VIEW small RENAME TO aside; ALTER VIEW whole RENAME TO small")
        self.assertEqual(self.ann.execute("TABLE above").fetchall(), [(1,)])
        self.assertEqual(outcome(self.ann, "TABLE small"), "42501")

    def test_a_revoke_reaches_a_prepared_statement(self):
        self.db.execute("GRANT SELECT ON small TO reader")
        self.ann.execute("PREPARE p AS SELECT * FROM small; EXECUTE p")
        self.db.execute("REVOKE SELECT ON small FROM reader")
        self.assertEqual(outcome(self.ann, "EXECUTE p"), "42501")

    def test_a_grant_on_the_database_lends_no_rights(self):
        self.db.execute("GRANT READ ON DATABASE public TO reader; CREATE ROLE other; GRANT READ ON small TO other")
        self.assertEqual(outcome(self.ann, "TABLE small"), "42501")

    def test_a_view_reads_no_more_than_its_owner_may(self):
        self.db.execute("CREATE ROLE author; CREATE USER bob; GRANT author TO bob; GRANT ALL ON DATABASE public TO author; GRANT READ ON hidden.pay TO author")
        self.enterContext(self.node.connect(user="bob")).execute("CREATE VIEW own AS SELECT count(*) FROM hidden.pay")
        self.db.execute("GRANT READ ON own TO reader")
        self.assertEqual(self.ann.execute("TABLE own").fetchall(), [(2,)])
        self.db.execute("REVOKE READ ON hidden.pay FROM author")
        self.assertEqual([outcome(self.ann, "TABLE own"), outcome(self.db, "DROP USER bob")], ["42501", "2BP01"])

    def test_a_new_view_of_the_same_name_has_no_grants(self):
        self.db.execute("GRANT READ ON small TO reader; DROP VIEW small; CREATE VIEW small AS SELECT * FROM hidden.pay")
        self.assertEqual(outcome(self.ann, "TABLE small"), "42501")


class Stored(unittest.TestCase):
    """The fixture has a hypertable with 9,000 ids `left(md5(n), 8)`, a minute apart, and an index of them. It was renamed
    from `m` to `events` under the view `hourly`, which `ann` is granted. Its first hour was dropped."""

    def test_a_stored_view_opens_with_its_owner_its_history_and_the_index_of_its_table(self):
        with node.started(sys.argv[1], "[stores.old]\nurl = 'FOLDER/old'") as server, server.connect() as db:
            shutil.copytree(FIXTURE, server.folder / "old", dirs_exist_ok=True)
            db.execute("RESTORE ALL FROM 'old'")
            self.assertEqual(self.enterContext(server.connect(user="ann")).execute("SELECT sum(count) FROM stored.hourly").fetchone(), (9000,))
            lookup = "SELECT count(*) FROM stored.events WHERE id IN (left(md5('8999'), 8), 'none')"
            self.assertEqual(db.execute(lookup).fetchone(), (1,))
            self.assertRegex(str(db.execute(f"EXPLAIN ANALYZE {lookup}").fetchall()), "index=id.*row_groups_all=2, row_groups_read=1,")


class ThreeNodes(PodTest):
    def test_a_rename_and_a_grant_hold_on_other_nodes(self):
        pods = self.pods(3)
        start(*pods)
        pods[0].connect().execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE VIEW v AS SELECT id FROM t")
        pods[1].connect().execute("CREATE ROLE r; CREATE USER ann; GRANT r TO ann; GRANT READ ON v TO r; ALTER TABLE t RENAME TO u")
        eventually(lambda: outcome(pods[2].connect(), "TABLE u") != "42P01")
        self.assertEqual(pods[2].connect(user="ann").execute("TABLE v").fetchall(), [(1,)])


if __name__ == "__main__":
    main()
