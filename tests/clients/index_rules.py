"""All writers compute the same keys of an index, and an upgrade rebuilds the indexes of earlier versions.

index_rules.py CNOSDB_BINARY [CLASS]…
"""

import pathlib
import shutil
import subprocess
import sys
import tarfile
import tempfile
import unittest

import clusters
import node
import servers
from lent_privileges import outcome
from pods import main

FIXTURES = pathlib.Path(__file__).parent / "fixtures"
STORE = "[stores.kept]\nurl = 'FOLDER/kept'"
OTHER_SETTINGS = "SET TIME ZONE 'Asia/Tokyo'; SET DateStyle = 'ISO, DMY'; SET IntervalStyle = iso_8601"
# How dumps write an index that a release before 0.6.0 made under those settings.
OLD = "/* cnosdb.dialect = cnosdb */"
KEPT_SETTINGS = "WITH (cnosdb.time_zone = 'Asia/Tokyo', cnosdb.date_order = 'DMY', cnosdb.interval_style = 'iso_8601')"
# The type of a column, a key, and a value whose key follows a setting.
KEYS = [
    ("text", "c::date", "01/02/2026"),
    ("interval", "c::text", "1 day"),
    ("date", "c AT TIME ZONE 'UTC'", "2026-01-02"),
    ("text", "c AT TIME ZONE 'UTC'", "2026-01-02 10:00"),
]
LOCAL = "INSERT INTO old.days VALUES ({}, 7, '2026-01-02')"


def define_old(db):
    """Makes the database of `old_keys.tar.xz` with 0.2.0. Writers in three zones give `days` duplicates."""
    db.execute("CREATE DATABASE old")
    db.execute("CREATE TABLE old.o (id int PRIMARY KEY, flags boolean[])")
    db.execute("CREATE UNIQUE INDEX flags ON old.o (array_to_string(flags, ','))")
    db.execute("INSERT INTO old.o VALUES (1, '{t,f}')")
    db.execute("CREATE TABLE old.days (id int PRIMARY KEY, site int, day date)")
    db.execute("CREATE UNIQUE INDEX one_a_day ON old.days (site, (day AT TIME ZONE 'UTC'))")
    for number, zone in enumerate(["Asia/Tokyo", "America/Lima", "UTC"]):
        db.execute(f"SET TIME ZONE '{zone}'")
        db.execute(LOCAL.format(number))


class Settings(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1]))
        self.usual, self.other = (self.enterContext(self.node.connect()) for _ in range(2))
        self.other.execute(OTHER_SETTINGS)

    def test_writers_with_other_settings_meet_the_same_keys(self):
        for definer, writer in (self.usual, self.other), (self.other, self.usual):
            indexes = [(kind, f"({OLD} ({key})) {KEPT_SETTINGS}", value) for kind, key, value in KEYS]
            indexes += [(kind, f"(({key}))", value) for kind, key, value in KEYS if "ZONE" not in key]
            for kind, key, value in indexes:
                definer.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t (c {kind}) USING heap; CREATE UNIQUE INDEX ON t {key}")
                insert = f"INSERT INTO t VALUES ('{value}')"
                definer.execute(insert)
                self.assertEqual(outcome(writer, insert), "23505", key)
                writer.execute("DELETE FROM t")
                self.assertIsNone(outcome(definer, insert), key)
        self.assertEqual(outcome(self.other, "SHOW timezone"), [("Asia/Tokyo",)])

    def test_copies_and_dumps_keep_the_settings(self):
        self.usual.execute("CREATE TABLE t (c text) USING heap")
        self.usual.execute(f"CREATE UNIQUE INDEX i ON t ({OLD} (c::date)) {KEPT_SETTINGS} WHERE {OLD} c::date > '1/1/2000'")
        tools = pathlib.Path(servers.postgres_binaries())
        dump = subprocess.check_output([tools / "pg_dump", "--table=t", self.node.url])
        own = ";".join(line for (line,) in self.usual.execute("SHOW CREATE TABLE t"))
        remakes = [
            lambda: self.usual.execute("REINDEX INDEX i; ALTER TABLE t ALTER c TYPE varchar(20)"),
            lambda: self.usual.execute("ALTER TABLE t RENAME TO u; CREATE TABLE t (LIKE u INCLUDING ALL); DROP TABLE u"),
            lambda: self.usual.execute(f"DROP TABLE t; {own}"),
            lambda: self.usual.execute("DROP TABLE t") and subprocess.check_output([tools / "psql", "-X", self.node.url], input=dump),
        ]
        for remake in remakes:
            remake()
            self.usual.execute("DELETE FROM t; INSERT INTO t VALUES ('01/02/2026')")
            self.assertEqual(outcome(self.usual, "INSERT INTO t VALUES ('2026-02-01')"), "23505")

    def test_a_new_index_is_shown_without_the_old_mark(self):
        self.usual.execute("CREATE TABLE t (c text) USING heap; CREATE INDEX ON t (lower(c), (c || 'x')) WHERE c::date > '2000-01-01'")
        self.assertNotIn(OLD, str(outcome(self.usual, "SHOW CREATE TABLE t")))

    def test_a_duplicate_of_a_computed_instant_is_shown_as_a_time(self):
        self.usual.execute("CREATE TABLE t (c timestamp); CREATE UNIQUE INDEX ON t ((c AT TIME ZONE 'UTC'))")
        with self.assertRaisesRegex(Exception, r"=\(2026-01-01 00:00:00\+00\)"):
            self.usual.execute("INSERT INTO t VALUES ('2026-01-01'), ('2026-01-01')")

    def test_bad_settings_and_names_are_refused(self):
        self.usual.execute("CREATE TABLE t (c text) USING heap; CREATE TABLE m (v DOUBLE, TAGS(k))")
        for statement, wanted in {
            "CREATE INDEX ON t ((c::date)) WITH (cnosdb.time_zone = 'Mars')": "22023",
            "CREATE INDEX ON t ((c::date)) WITH (cnosdb.other = 'x')": "0A000",
            "CREATE INDEX ON t ((c AT TIME ZONE 'UTC'))": "42P17",
            "REINDEX INDEX nothing": "42704",
            "REINDEX INDEX t": "42809",
            "REINDEX DATABASE public": "0A000",
            "REINDEX TABLE m": None,
        }.items():
            self.assertEqual(outcome(self.usual, statement), wanted, statement)


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        with tarfile.open(FIXTURES / "old_keys.tar.xz") as archive:
            archive.extractall(self.folder, filter="data")

    def is_valid(self, db):
        return db.execute("SELECT indisvalid FROM pg_index WHERE indexrelid = 'old.one_a_day'::regclass").fetchone()[0]

    def check_rebuilt(self, db):
        """The duplicates stay and are found, and no new one comes while any of them is there."""
        self.assertEqual(outcome(db, "INSERT INTO old.o VALUES (2, '{t,f}')"), "23505")
        self.assertFalse(self.is_valid(db))
        self.assertEqual(outcome(db, "REINDEX INDEX old.one_a_day"), "23505")
        db.execute(OTHER_SETTINGS)
        for order in [0, 1, 2], [2, 1, 0], [1, 0, 2]:
            with db.transaction(force_rollback=True):
                for at, gone in enumerate(order):
                    self.assertEqual(outcome(db, "SELECT id FROM old.days WHERE site = 7 ORDER BY id"), sorted(zip(order[at:])))
                    self.assertEqual(db.execute(LOCAL.format(9) + " ON CONFLICT DO NOTHING").rowcount, 0)
                    db.execute(f"UPDATE old.days SET site = {gone} WHERE id = {gone}" if at else f"DELETE FROM old.days WHERE id = {gone}")
                db.execute(LOCAL.format(9))
        db.execute("DELETE FROM old.days WHERE id < 2; REINDEX TABLE old.days")
        self.assertEqual((self.is_valid(db), outcome(db, LOCAL.format(9))), (True, "23505"))

    def test_the_first_start_rebuilds_the_indexes_before_it_takes_clients(self):
        (self.folder / "settings").write_text("")
        server = node.Node(sys.argv[1], self.folder)
        for is_first in True, False:
            server.start()
            self.addCleanup(server.process.kill)
            # A start waits for ten seconds at most, which a busy debug build can exceed.
            if is_first and "rebuilt while clients are served" in server.log():
                clusters.until(lambda: "has duplicates" in server.log() and 'index="old.flags"' in server.log(), 300)
            self.assertEqual('unique index "old.one_a_day" has duplicates' in server.log(), is_first)
            self.assertEqual(server.log().count('"one_a_day" now computes its keys in UTC'), is_first)
            with server.connect() as db:
                self.assertEqual(outcome(db, "INSERT INTO old.o VALUES (2, '{t,f}')"), "23505")
                is_first or self.check_rebuilt(db)
            server.stop()

    def test_a_restore_rebuilds_them_and_a_backup_of_rebuilt_ones_opens(self):
        for store in self.folder / "kept", FIXTURES / "key_rules":
            with node.started(sys.argv[1], STORE) as server, server.connect() as db:
                shutil.copytree(store, server.folder / "kept", dirs_exist_ok=True)
                said = []
                db.add_notice_handler(lambda notice, said=said: said.append(notice.message_primary))
                db.execute("RESTORE DATABASE old FROM 'kept'")
                self.assertEqual(sum("has duplicates" in one for one in said), 1, said)
                db.execute("BACKUP DATABASE old TO 'rebuilt/'")
                self.check_rebuilt(db)
                said.clear()
                db.execute("DROP DATABASE old")
                db.execute("RESTORE DATABASE old FROM 'rebuilt/'")
                self.assertNotIn("has duplicates", str(said))
                self.assertFalse(self.is_valid(db))


if __name__ == "__main__":
    main()
