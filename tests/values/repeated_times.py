"""Rows that an import numbers by the tag `occurrence` belong to one meter: repeated_times.py CNOSDB_BINARY"""

import pathlib
import shutil
import sys
import unittest

import node
from pods import main

# A backup by 0.4.0. Its meter has gained 100 kWh, and its view has sealed 197.
FIXTURE = pathlib.Path(__file__).parent / "fixtures/occurrences.tar.xz"


class Sealed(unittest.TestCase):
    def test_windows_that_an_earlier_version_sealed_count_the_meter_once(self):
        server = self.enterContext(node.started(sys.argv[1]))
        db = self.enterContext(server.connect())
        shutil.unpack_archive(FIXTURE, server.folder / "data/files/cnosdb/old")
        db.execute("RESTORE DATABASE public AS old FROM 'old/'")
        for statement, kwh in (
            ("USE old", 100),
            ("INSERT INTO autumns VALUES ('2025-10-26 02:00Z', 149, 1, 'a'), ('2025-10-26 02:00Z', 150, 2, 'a')", 150),
            ("SELECT drop_chunks('autumns', older_than => timestamptz '2026-06-01')", 150),
        ):
            db.execute(statement)
            self.assertAlmostEqual(db.execute("SELECT sum(kwh) FROM autumn_years").fetchone()[0], kwh, msg=statement)


if __name__ == "__main__":
    main()
