"""Programs of 0.3.0 go on with the data that it wrote: earlier_programs.py CNOSDB_BINARY [TEST…]

`earlier_programs.py BINARY_OF_0_3_0 --write` makes the fixture.
"""

import pathlib
import sys
import tarfile
import tempfile
import unittest

import node
from guarded_objects import DAILY, DROP, ROWS, TABLE, WINDOWS, Case, run

FIXTURE = pathlib.Path(__file__).with_name("earlier_programs.tar.xz")
SHIFTS = DAILY.replace("'1 day', ts", "'8 hours', ts, TIMESTAMPTZ '2000-01-01 06:00'")
DMY, BERLIN = "SET DateStyle = 'ISO, DMY'", "SET timezone = 'Europe/Berlin'"
# The index of each table, and its rows after the settings of their writers.
INDEXES = {
    "days": ("((c::date))", [(DMY, "02/01/2020")]),
    "swapped": ("((c::date))", [(DMY, "02/01/2020"), (DMY, "01/02/2020")]),
    "partial": ("(c) WHERE c::date < '2020-01-31'", [(DMY, "02/01/2020")]),
    "zoned": ("((c AT TIME ZONE 'UTC'))", [(f"{DMY}; {BERLIN}", "02/01/2020"), (f"{DMY}; {BERLIN}", "02/07/2020")]),
    "mixed": ("((c::date))", [(DMY, "02/01/2020"), ("RESET ALL", "03/04/2020")]),
}


def write_fixture():
    with node.started(sys.argv[1]) as server:
        with server.connect() as db:
            for name, (index, rows) in INDEXES.items():
                run(db, f"CREATE TABLE {name} (c text) USING heap", f"CREATE UNIQUE INDEX ON {name} {index}")
                for settings, value in rows:
                    run(db, settings, f"INSERT INTO {name} VALUES ('{value}')", "RESET ALL")
            for name, view in ("plain", DAILY), ("shifts", SHIFTS):
                run(db, f"CREATE DATABASE {name}", f"USE {name}", TABLE, ROWS, ROWS.replace("2020", "2021"), view)
                run(db, "SELECT drop_chunks('h', older_than => TIMESTAMPTZ '2020-06-01')", BERLIN)
        server.stop()
        with tarfile.open(FIXTURE, "w:xz") as archive:
            archive.add(server.folder / "data", "data")


class Upgraded(Case):
    @classmethod
    def setUpClass(cls):
        cls.server = node.Node(sys.argv[1], cls.enterClassContext(tempfile.TemporaryDirectory()))
        with tarfile.open(FIXTURE) as archive:
            archive.extractall(cls.server.folder, filter="data")
        # No statement opens these connections.
        connection = "[connections.{0}]\nurl = 'postgresql://u@db.invalid/d?sslmode=verify-{0}'\nca_file = 'ca.pem'\ntenants = ['cnosdb']\n"
        (cls.server.folder / "settings").write_text("".join(map(connection.format, ["ca", "full"])))
        cls.server.start()
        cls.addClassCleanup(cls.server.stop)

    def setUp(self):
        self.db, self.said = run(self.enterContext(self.server.connect()), "ALTER SYSTEM CONFIRM CLOCK"), []
        self.db.add_notice_handler(lambda notice: self.said.append(notice.message_primary))

    def test_a_view_with_an_origin_takes_the_zone_of_the_dropping_session(self):
        query = "SELECT * FROM daily ORDER BY 1, 2"
        before = run(self.db, "USE shifts", "REFRESH MATERIALIZED VIEW daily", BERLIN).execute(query).fetchall()
        self.expect(run(self.db, DROP), before, query)
        self.expect(self.db, [], "TABLE h")
        self.assertIn("Europe/Berlin", "".join(self.said))

    def test_a_delete_reaches_the_history_and_the_sealed_windows(self):
        # The upgrade has let the view go on merging late rows.
        run(self.db, "USE plain", DROP, ROWS.replace("2020", "2021"), DROP, "DELETE FROM _history_daily WHERE v = 2")
        self.assertRegex("".join(self.said), "^a change .* does not reach the sealed windows")
        self.assertEqual(self.db.execute("DELETE FROM daily WHERE daily.k = %s", ["b"]).rowcount, 3)
        self.expect(self.db, [("a", 1), ("a", 2)], WINDOWS)

    def test_indexes_keep_the_settings_of_their_writers(self):
        for name, (_, rows) in INDEXES.items():
            self.expect(run(self.db, rows[0][0]), None, f"INSERT INTO {name} VALUES ('30/01/2020')")
            self.expect(self.db, "23505", f"INSERT INTO {name} VALUES ('02/01/2020')")
        self.expect(run(self.db, "RESET ALL"), None, "INSERT INTO mixed VALUES ('05/30/2020')")
        self.assertEqual(self.server.log().count("keeps the entries of an earlier version"), 1)

    def test_a_connection_that_checks_no_host_name_is_logged(self):
        (line,) = [line for line in self.server.log().splitlines() if "checks no host name" in line]
        self.assertRegex(line, 'WARN.*"ca"')


if __name__ == "__main__":
    write_fixture() if sys.argv[2:] == ["--write"] else unittest.main(argv=[sys.argv[0], *sys.argv[2:]])
