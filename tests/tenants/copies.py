"""Policies, quotas and sizes still hold in a restored cluster and in a promoted standby: copies.py CNOSDB_BINARY"""

import sys
import tempfile
import unittest

import clusters
import node
import psycopg
from pods import main

DEFINITIONS = [
    "CREATE SCHEMA sized",
    "ALTER SCHEMA sized SET MAX_SIZE '64MiB'",
    "ALTER SCHEMA sized SET MAX_FUTURE '1h'",
    "CREATE TABLE sized.t (time timestamptz NOT NULL, k text, v bigint) WITH (tsdb.hypertable, tsdb.segmentby = 'k')",
    "CREATE ROLE acme LOGIN",
    "GRANT USAGE ON SCHEMA sized TO acme",
    "GRANT SELECT (k), INSERT ON sized.t TO acme",
    "ALTER TABLE sized.t ENABLE ROW LEVEL SECURITY",
    "CREATE POLICY own ON sized.t USING (k = current_user)",
]


def connect(server, user="root"):
    return psycopg.connect(server.url, dbname="shop", user=user, autocommit=True)


class Copies(unittest.TestCase):
    def setUp(self):
        settings = f'[stores.archive]\nurl = "{self.enterContext(tempfile.TemporaryDirectory())}"\n'
        self.original, self.copy = (self.enterContext(node.started(sys.argv[1], settings)) for _ in range(2))
        self.root = self.enterContext(self.original.connect())

    def define(self):
        self.root.execute("CREATE TENANT shop WITH mode = 'postgresql'")
        self.root.execute("ALTER TENANT shop SET object_config max_tables = 1")
        with connect(self.original) as db:
            for statement in DEFINITIONS:
                db.execute(statement)

    def check(self):
        with connect(self.copy) as db, connect(self.copy, "acme") as customer:
            db.execute("INSERT INTO sized.t VALUES (now(), 'acme', 1), (now(), 'other', 2)")
            self.assertEqual(customer.execute("SELECT k FROM sized.t").fetchall(), [("acme",)])
            self.assertEqual(node.refusal(customer, "SELECT v FROM sized.t"), "42501")
            self.assertEqual(node.refusal(customer, "INSERT INTO sized.t VALUES (now(), 'other', 3)"), "42501")
            self.assertEqual(node.refusal(db, "CREATE TABLE second (id int)"), "53400")
            self.assertEqual(node.refusal(db, "INSERT INTO sized.t VALUES (now() + INTERVAL '2 hours', 'acme', 4)"), "22008")
            size = db.execute("SELECT max_size FROM information_schema.databases WHERE database_name = 'sized'")
            self.assertEqual(size.fetchone(), ("64 MiB",))

    def test_they_hold_after_a_backup(self):
        self.define()
        self.root.execute("BACKUP ALL TO 'archive'")
        with self.copy.connect() as root:
            root.execute("RESTORE ALL FROM 'archive'")
        self.check()

    def test_they_reach_a_standby_through_the_log_and_hold_after_its_promotion(self):
        self.root.execute("BACKUP ALL TO 'archive' EVERY '1 day' LOG '1s'")
        clusters.until(lambda: self.root.execute("SHOW RESTORE POINTS FROM 'archive'").fetchall())
        with self.copy.connect() as root:
            root.execute("RESTORE ALL FROM 'archive' FOLLOW")
        self.define()
        self.root.execute("ALTER SYSTEM DEMOTE")
        with self.copy.connect() as root:
            root.execute("ALTER SYSTEM PROMOTE")
        self.check()


if __name__ == "__main__":
    main()
