"""Columns of multiranges, and tables without columns, in backups and dumps: rare_columns.py CNOSDB_BINARY"""

import pathlib
import shutil
import subprocess
import sys
import unittest

import node
from pods import main
from psycopg.types.multirange import Multirange
from psycopg.types.range import Range

# A backup of the tables of CREATE.
FIXTURE = pathlib.Path(__file__).parent / "fixtures/multiranges.tar.xz"
CREATE = """
CREATE TABLE plans (hours int4multirange, limits nummultirange UNIQUE) USING heap;
INSERT INTO plans VALUES ('{[6,14),[18,22)}', '{[1.0,2)}');
CREATE TABLE shifts (hours int4multirange, TAGS(line));
INSERT INTO shifts (time, line, hours) VALUES ('2026-01-01', 'a', '{[6,14),[18,22)}');
CREATE TABLE bare ();
INSERT INTO bare DEFAULT VALUES;
INSERT INTO bare DEFAULT VALUES
"""
HOURS = Multirange([Range(6, 14), Range(18, 22)])


class Kept(unittest.TestCase):
    def check(self, db):
        for table in "plans", "shifts":
            for binary in False, True:
                found = db.execute(f"SELECT hours FROM {table} WHERE hours @> 20", binary=binary).fetchall()
                self.assertEqual(found, [(HOURS,)])
        self.assertEqual(node.refusal(db, "INSERT INTO plans (limits) VALUES ('{[1.00,2)}')"), "23505")
        self.assertEqual(db.execute("SELECT count(*) FROM bare").fetchone(), (2,))

    def test_a_stored_backup_has_them(self):
        server = self.enterContext(node.started(sys.argv[1]))
        db = self.enterContext(server.connect())
        shutil.unpack_archive(FIXTURE, server.folder / "data/files/cnosdb/old")
        db.execute("RESTORE DATABASE public AS old FROM 'old/'")
        db.execute("USE old")
        self.check(db)

    def test_pg_dump_has_them(self):
        source, target = (self.enterContext(node.started(sys.argv[1])) for _ in range(2))
        with source.connect() as db:
            db.execute(CREATE)
        dump = subprocess.check_output(["pg_dump", source.url])
        subprocess.run(["psql", "-q", "-v", "ON_ERROR_STOP=1", target.url], input=dump, check=True, stdout=subprocess.DEVNULL)
        with target.connect() as db:
            self.check(db)


if __name__ == "__main__":
    main()
