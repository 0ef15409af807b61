"""Bit strings, arrays of several dimensions and the options of indexes, by every route: further_columns.py CNOSDB_BINARY"""

import pathlib
import shutil
import subprocess
import sys
import unittest

import node
from pods import main

# A backup of the tables of CREATE.
FIXTURE = pathlib.Path(__file__).parent / "fixtures/further-columns.tar.xz"
CREATE = """
CREATE TABLE panels (
  name varchar(9) COLLATE "C", site integer, flags bit(4) DEFAULT B'0001', cells integer[][],
  UNIQUE NULLS NOT DISTINCT (name, site)
) USING heap;
CREATE INDEX panels_like ON panels (name varchar_pattern_ops);
INSERT INTO panels VALUES ('a', NULL, B'1010', '{{1,2},{3,NULL}}');
CREATE TABLE words (word bit varying(8), TAGS(line));
INSERT INTO words (time, line, word) VALUES ('2026-01-01', 'a', B'101')
"""
CELLS = [[1, 2], [3, None]]


class Kept(unittest.TestCase):
    def started(self, *arguments):
        server = self.enterContext(node.started(sys.argv[1], *arguments))
        return server, self.enterContext(server.connect())

    def check(self, db):
        self.assertEqual(db.execute("SELECT flags, cells FROM panels").fetchall(), [("1010", CELLS)])
        self.assertEqual(db.execute("SELECT word, word::integer FROM words").fetchall(), [("101", 5)])
        self.assertEqual(node.refusal(db, "INSERT INTO panels (name) VALUES ('a')"), "23505")
        self.assertEqual(node.refusal(db, "INSERT INTO panels (name, flags) VALUES ('b', B'1')"), "22026")
        self.assertEqual(db.execute("INSERT INTO panels (name) VALUES ('b') RETURNING flags").fetchall(), [("0001",)])
        (index,) = db.execute("SELECT indexdef FROM pg_indexes WHERE indexname = 'panels_like'").fetchone()
        self.assertIn("(name varchar_pattern_ops)", index)
        collations = "SELECT DISTINCT column_name, collation_name FROM information_schema.columns WHERE table_name = 'panels'"
        self.assertIn(("name", "C"), db.execute(collations).fetchall())

    def test_a_stored_backup_has_them(self):
        server, db = self.started()
        shutil.unpack_archive(FIXTURE, server.folder / "data/files/cnosdb/old")
        db.execute("RESTORE DATABASE public AS old FROM 'old/'")
        db.execute("USE old")
        self.check(db)

    def test_pg_dump_has_them(self):
        (source, db), (target, restored) = self.started(), self.started()
        db.execute(CREATE)
        dump = subprocess.check_output(["pg_dump", source.url])
        subprocess.run(["psql", "-q", "-v", "ON_ERROR_STOP=1", target.url], input=dump, check=True, stdout=subprocess.DEVNULL)
        self.check(restored)

    def test_a_declared_bit_string_is_cast_as_bits(self):
        _, db = self.started()
        db.execute("PREPARE number (bit) AS SELECT $1::integer")
        self.assertEqual(db.execute("EXECUTE number (B'101')").fetchone(), (5,))

    def test_parameters_and_copy_carry_them_in_both_formats(self):
        _, db = self.started()
        db.execute(CREATE)
        for site, marker in enumerate(["%t", "%b"]):
            db.execute(f"INSERT INTO panels VALUES ('b', {site}, %s, {marker})", ["1010", CELLS])
        for form in "text", "binary", "csv":
            db.execute(f"CREATE TABLE by_{form} (LIKE panels)")
            with db.cursor().copy(f"COPY panels TO STDOUT (FORMAT {form})") as out:
                data = b"".join(bytes(part) for part in out)
            with db.cursor().copy(f"COPY by_{form} FROM STDIN (FORMAT {form})") as into:
                into.write(data)
            for binary in False, True:
                found = db.execute(f"SELECT flags::text, cells FROM by_{form}", binary=binary).fetchall()
                self.assertEqual(found, [("1010", CELLS)] * 3)


if __name__ == "__main__":
    main()
