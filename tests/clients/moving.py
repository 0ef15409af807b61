"""COPY INTO DATABASE from the files of a real InfluxDB, and COPY INTO a file of line protocol that InfluxDB loads.

Usage: moving.py URL HTTP_URL FOLDER, where FOLDER holds the files of the tenant. The server keeps backslashes.
"""

import gzip
import itertools
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest
import urllib.parse

import psycopg
from psycopg import sql

import influx_folder
import servers
from influx_folder import DAY, START

db = psycopg.connect(sys.argv[1], autocommit=True, prepare_threshold=None)
http_url = sys.argv[2]
folder = pathlib.Path(sys.argv[3])
notices = []
db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
names = (f"d{number}" for number in itertools.count())

folder.mkdir(parents=True, exist_ok=True)
EXPECTED = influx_folder.make(folder / "influxdb", 2400)
AUTOGEN = EXPECTED["telegraf", "autogen"]
TYPES = {"DOUBLE": "float", "BIGINT": "integer", "BIGINT UNSIGNED": "unsigned", "BOOLEAN": "boolean", "STRING": "string"}


def stored(database):
    """Returns what a database holds, in the form of `influx_folder.values`."""
    found = set()
    for (table,) in db.execute(sql.SQL("SHOW TABLES ON {}").format(sql.Identifier(database))).fetchall():
        name = sql.Identifier(database, table)
        columns = [column for column in db.execute(sql.SQL("DESCRIBE TABLE {}").format(name)) if column[2] != "TIME"]
        listed = sql.SQL(", ").join(sql.Identifier(column[0]) for column in columns)
        for at, *row in db.execute(sql.SQL("SELECT time::bigint, {} FROM {}").format(listed, name), binary=True):
            cells = [(column, value) for column, value in zip(columns, row) if value is not None]
            tags = tuple(sorted((column[0], value) for column, value in cells if column[2] == "TAG"))
            for (field, kind, role, _), value in cells:
                if role == "FIELD":
                    shown = influx_folder.bits(value) if kind == "DOUBLE" else str(value).lower() if kind == "BOOLEAN" else value
                    found.add((table, tags, field.removesuffix("::field"), at, f"{TYPES[kind]} {shown}"))
    return found


def load(location, options="", name=None):
    """Loads a location into a database, a new one unless it is named. Returns its name."""
    name = name or next(names)
    notices.clear()
    db.execute(f"COPY INTO DATABASE {name} FROM '{location}' FILE_FORMAT = (type = 'INFLUXDB' {options})")
    return name


def save(content):
    name = next(names)
    (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return name


def export(source, kind="LINE_PROTOCOL", ending="lp", on_error="stop"):
    name = f"{next(names)}.{ending}"
    notices.clear()
    db.execute(f"COPY INTO '{name}' FROM {source} FILE_FORMAT = (type = '{kind}') COPY_OPTIONS = (on_error = '{on_error}')")
    return folder / name


def policies(url, database):
    return sorted(influx_folder.query(url, f"SHOW RETENTION POLICIES ON {database}")[0]["values"])


def setUpModule():
    load("influxdb", name="telegraf")


class Case(unittest.TestCase):
    def same(self, found, expected):
        self.assertTrue(expected)
        self.assertEqual((sorted(found - expected)[:3], sorted(expected - found)[:3]), ([], []))

    def refused(self, sqlstate, words, run, *arguments):
        with self.assertRaises(psycopg.Error) as caught:
            run(*arguments)
        error = caught.exception.diag
        self.assertEqual(error.sqlstate, sqlstate, error.message_primary)
        self.assertRegex(f"{error.message_primary}\n{error.message_detail}\n{error.message_hint}", words)

    def told(self, words):
        self.assertRegex("\n".join(notices), words)


class Folders(Case):
    def test_each_policy_has_the_values_that_influxdb_answers(self):
        self.same(stored("telegraf"), AUTOGEN)
        for policy in ["week", "long term"]:
            self.same(stored(f"telegraf/{policy}"), EXPECTED["telegraf", policy])

    def test_policies_keep_their_durations_and_the_default(self):
        shown = [(name, duration, default) for name, duration, _, _, default in policies(http_url, "telegraf")]
        self.assertEqual(shown, [("autogen", "0s", True), ("empty", "2h0m0s", False), ("long term", "0s", False), ("week", "168h0m0s", False)])
        name = load("influxdb", ", database = 'other'")
        self.told("continuous query is not copied.*CREATE CONTINUOUS QUERY daily")
        self.assertEqual(policies(http_url, name), [["month", "720h0m0s", "24h0m0s", "1", True]])
        self.same(stored(name), EXPECTED["other", "month"])

    def test_the_folder_of_a_database_or_policy_finds_its_wal(self):
        self.same(stored(load("influxdb/data/other")), EXPECTED["other", "month"])
        name = load(f"file://{folder.resolve()}/influxdb/data/telegraf/week/")
        self.same(stored(name), EXPECTED["telegraf", "week"])
        self.assertEqual([policy[:2] for policy in policies(http_url, name)], [["week", "168h0m0s"]])

    def test_a_link_to_the_folder_is_followed(self):
        with tempfile.TemporaryDirectory() as elsewhere:
            shutil.copytree(folder / "influxdb", f"{elsewhere}/influxdb")
            (folder / "link").symlink_to(f"{elsewhere}/influxdb")
            self.same(stored(load("link", ", database = 'other'")), EXPECTED["other", "month"])

    def test_missing_wal_and_meta_are_reported(self):
        shutil.copytree(folder / "influxdb/data/telegraf/week", folder / "week")
        self.refused("58P01", "no WAL", load, "week")
        self.same(stored(load("week", ", wal = false")), EXPECTED["telegraf", "week"])
        self.told("no meta.db")

    def test_loading_twice_changes_nothing_and_keeps_other_fields(self):
        name = load(save(f"disk,host=kept used=1 {START}\n"))
        for _ in range(2):
            load("influxdb", ", database = 'telegraf', retention_policy = 'autogen'", name)
        self.same(stored(name), AUTOGEN | {("disk", (("host", "kept"),), "used", START, f"float {influx_folder.bits(1)}")})

    def test_rows_older_than_the_ttl_are_counted(self):
        name = next(names)
        db.execute(f"CREATE DATABASE {name} WITH TTL '1d'")
        load("influxdb/data/telegraf/autogen", name=name)
        self.told(r"\d{5} values are older than the TTL")

    def test_a_damaged_block_is_named(self):
        shutil.copytree(folder / "influxdb", folder / "damaged")
        path = max((folder / "damaged").rglob("*.tsm"), key=lambda path: path.stat().st_size)
        content = bytearray(path.read_bytes())
        content[12] ^= 1
        path.write_bytes(content)
        self.refused("22P04", f"{path.name}\", offset 5: a block has a wrong checksum", load, "damaged/data/telegraf")

    def test_what_is_ambiguous_or_missing_is_refused_before_anything_is_created(self):
        self.refused("22023", "name one of 'other', 'telegraf'", load, "influxdb", "", "nothing")
        self.refused("22023", 'no retention policy "x"', load, "influxdb/data/other", ", retention_policy = 'x'", "nothing")
        self.refused("58P01", "there is no file", load, "nowhere", "", "nothing")
        self.refused("22023", "part of a shard", load, next((folder / "influxdb").rglob("*.tsm")).relative_to(folder), "", "nothing")
        with db.transaction(force_rollback=True):
            self.refused("25001", "transaction block", load, "influxdb/data/other", "", "nothing")
        self.assertNotIn(("nothing",), db.execute("SHOW DATABASES").fetchall())


class Version2(Case):
    """The shards of the stored fixture, laid out as InfluxDB 2 does it."""

    @classmethod
    def setUpClass(cls):
        fixtures = pathlib.Path(__file__).resolve().parents[2] / "common/intake/tests/data"
        shutil.copytree(fixtures / "influxdb", folder / "one")
        shutil.copytree(fixtures / "influxdb2", folder / "two")
        for part, name, bucket in [("data", "telegraf", "a1"), ("wal", "telegraf", "a1"), ("wal", "other", "b2")]:
            shutil.copytree(folder / "one" / part / name, folder / "two/engine" / part / bucket.zfill(16))
        cls.expected = stored(load("one/data/telegraf"))

    def test_buckets_are_found_by_name_or_id_and_keep_their_retention(self):
        for bucket in "Home Assistant", "00000000000000a1":
            self.same(stored(load("two", f", database = '{bucket}'")), self.expected)
        self.assertEqual(policies(http_url, load("two", name="garden"))[0][1], "720h0m0s")
        self.refused("22023", "name one of 'Home Assistant', 'garden'", load, "two")

    def test_without_the_bolt_file_buckets_have_only_ids(self):
        self.same(stored(load("two/engine/data/00000000000000a1")), self.expected)
        self.told("known by their IDs.*influxd.bolt")

    def test_a_damaged_bolt_file_is_named(self):
        shutil.copytree(folder / "two", folder / "torn")
        for length in 0, 3000:
            (folder / "torn/influxd.bolt").write_bytes((folder / "two/influxd.bolt").read_bytes()[:length])
            self.refused("22P04", "(?s)influxd.bolt.*export-lp", load, "torn")


class Backups(Case):
    ODD = (influx_folder.ODD_LINES, r"a\=c v=1 1", r'a\"c v=1 1', r'a\\c,k\\l=\"\\\m f\\g=1 1')

    @classmethod
    def setUpClass(cls):
        with socket.socket() as reserved:
            reserved.bind(("127.0.0.1", 0))
            port = reserved.getsockname()[1]

        def backup(name):
            command = ["influxd", "backup", "-portable", "-host", f"127.0.0.1:{port}", "-database", "home", folder / name]
            subprocess.run(command, check=True, capture_output=True)

        with servers.influxdb(backup_port=port) as url:
            influx_folder.query(url, "CREATE DATABASE home; CREATE DATABASE unsaved")
            influx_folder.query(url, 'CREATE RETENTION POLICY "für immer" ON home DURATION 9999w REPLICATION 1')
            days = [f"m,k={day % 2} v={day},n={day}i {START + day * DAY}" for day in range(9)]
            influx_folder.write(url, [*days, *cls.ODD], "home")
            influx_folder.write(url, days[:2], "home", "für immer")
            backup("first")
            influx_folder.write(url, [f"m,k=0 v=-1 {START}"], "home")
            influx_folder.query(url, f"DELETE FROM m WHERE time = {START + 3 * DAY}", "home")
            backup("backup")
            cls.expected = {policy: influx_folder.values(url, "home", policy) for policy in ("autogen", "für immer")}

    def test_a_portable_backup_has_the_values_and_policies_that_influxdb_had(self):
        name = load("backup")
        self.told("two backslashes in a row.*keep_backslashes")
        self.assertNotRegex(str(notices), "WAL|ignored")
        self.same(stored(name), self.expected["autogen"])
        self.same(stored(f"{name}/für immer"), self.expected["für immer"])
        self.assertEqual([policy[1] for policy in policies(http_url, name)], ["0s", "1679832h0m0s"])

    def test_lines_that_are_sent_again_go_to_the_imported_series(self):
        name = load("backup")
        influx_folder.write(http_url, self.ODD, name)
        self.same(stored(name), self.expected["autogen"])

    def test_the_newest_of_several_backups_in_a_folder_counts(self):
        shutil.copytree(folder / "backup", folder / "both")
        for path in (folder / "first").iterdir():
            content = path.read_bytes()
            older = content.replace(b'"fileName": "2', b'"fileName": "1') if path.suffix == ".manifest" else content
            (folder / "both" / f"1{path.name[1:]}").write_bytes(older)
        name = load("both")
        self.told("archives are ignored")
        self.same(stored(name), self.expected["autogen"])

    def test_a_damaged_or_missing_archive_is_named(self):
        shutil.copytree(folder / "backup", folder / "cut")
        path = next((folder / "cut").glob("*.tar.gz"))
        path.write_bytes(path.read_bytes()[:-4])
        self.refused("58030", path.name, load, "cut")
        path.unlink()
        self.refused("58P01", path.name, load, "cut")


EXPORT = """# INFLUXDB EXPORT: 1677-09-21T00:12:43Z - 2262-04-11T23:47:16Z
# DDL
CREATE DATABASE a WITH NAME "long term"
CREATE DATABASE b WITH NAME autogen
CREATE DATABASE a WITH NAME autogen
# DML
# CONTEXT-DATABASE:a
# CONTEXT-RETENTION-POLICY:long term
m x=1i 1
# CONTEXT-DATABASE:b
# CONTEXT-RETENTION-POLICY:autogen
m x=2i 1
# CONTEXT-DATABASE:a
# CONTEXT-RETENTION-POLICY:autogen
m x=3i 1
m u=18446744073709551615u 1
"""


class Text(Case):
    def test_an_export_is_sorted_into_policies_also_if_it_is_compressed(self):
        for content in [EXPORT, gzip.compress(EXPORT.encode())]:
            name = load(save(content), ", database = 'a'")
            self.assertEqual(db.execute(f"SELECT x, u FROM {name}.m").fetchall(), [(3, 2**64 - 1)])
            self.assertEqual(db.execute(f'SELECT x FROM "{name}/long term".m').fetchall(), [(1,)])
        self.refused("22023", "name one of 'a', 'b'", load, save(EXPORT))
        self.refused("58030", "unexpected end of file", load, save(gzip.compress(EXPORT.encode())[:-20]), ", database = 'a'")

    def test_an_empty_file_gives_an_empty_database(self):
        self.assertEqual(stored(load(save(""))), set())

    def test_a_bad_line_is_named(self):
        self.refused("22P04", r'file "d\d+": a line has no timestamp, line 2', load, save("m x=1 1\nm x=2\n"))

    def test_seconds_need_the_option_precision(self):
        self.refused("22P04", "precision=s", load, save("m x=1 1700000000"))
        self.assertEqual({value[3] for value in stored(load(save("m x=1 1700000000"), ", precision = 's'"))}, {1700000000 * 10**9})

    def test_values_of_another_type_than_their_column_are_kept(self):
        name = load(save("m f=0.5,i=1i 1"))
        load(save('m f=2i,i=2.5 2\nm f="x" 3'), name=name)
        self.told('field "i" .* its float values are in the column "i_float"')
        rows = db.execute(f"SELECT f, i, i_float, f_string FROM {name}.m ORDER BY time").fetchall()
        self.assertEqual(rows, [(0.5, 1, None, None), (2.0, None, 2.5, None), (None, None, None, "x")])

    def test_refused_values_cost_no_others_and_end_in_an_error(self):
        name = next(names)
        self.refused("22001", "(?s)1 values .* were refused.*2 values are stored", load, save(f"m,k=a x=1 1\nm,k={'b' * 20000} x=2 1\nn x=3 1"), "", name)


class Out(Case):
    def test_a_database_with_its_policies_loads_again_here(self):
        name = load(export("DATABASE telegraf", "INFLUXDB", "lp.gz").name)
        self.same(stored(name), AUTOGEN)
        self.same(stored(f"{name}/week"), EXPECTED["telegraf", "week"])
        self.assertEqual([one[:2] for one in policies(http_url, name)], [one[:2] for one in policies(http_url, "telegraf")])

    def test_both_types_load_in_influxdb(self):
        with servers.influxdb() as url:
            influx_folder.query(url, "CREATE DATABASE plain")
            self.refused("22P05", "further retention policies", export, "DATABASE telegraf")
            influx_folder.write(url, [export("DATABASE telegraf", on_error="ignore").read_text()], "plain")
            self.same(influx_folder.values(url, "plain", "autogen"), AUTOGEN)
            path, port = export("DATABASE telegraf", "INFLUXDB"), str(urllib.parse.urlsplit(url).port)
            subprocess.run(["influx", "-host", "127.0.0.1", "-port", port, "-import", "-path", path], check=True, capture_output=True)
            # That program reads line by line, so it changes strings that have line ends.
            one_line = lambda values: {value for value in values if not value[4].startswith("string two")}
            for policy in ["autogen", "week", "long term"]:
                self.same(one_line(influx_folder.values(url, "telegraf", policy)), one_line(EXPECTED["telegraf", policy]))

    def test_where_selects_by_time_and_tag(self):
        path = export("telegraf.disk WHERE host = 'kept' AND time >= '2024-01-19'")
        self.assertEqual(sorted(path.read_text().splitlines()), [f"disk,host=kept free={day}.0 {START + day * DAY}" for day in (18, 19)])
        self.same(stored(load(export("DATABASE telegraf WHERE time < '2000-01-01'", on_error="ignore").name)), {value for value in AUTOGEN if value[3] < START})

    def test_what_lines_cannot_express_is_refused_and_leaves_no_file(self):
        db.execute("CREATE TABLE odd (v DOUBLE, TAGS(k))")
        db.execute(r"INSERT INTO odd (time, k, v) VALUES (1, 'a', 'NaN'), (2, 'a', 1), (3, 'C:\', 1)")
        self.refused("22P05", "NaN or infinity", export, "odd WHERE k = 'a'")
        db.execute("CREATE DATABASE mixed; CREATE TABLE mixed.notes (n int) USING heap")
        self.refused("22P05", 'ordinary table "notes"', export, "DATABASE mixed")
        path = export("odd WHERE k = 'a'", on_error="ignore")
        self.assertEqual(path.read_text(), "odd,k=a v=1.0 2\n")
        again = f"COPY INTO '{path.name}' FROM odd FILE_FORMAT = (type = 'LINE_PROTOCOL')"
        self.refused("42P07", "overwrite", db.execute, again)
        self.refused("22P05", "tag value", db.execute, again + " COPY_OPTIONS = (overwrite = true, on_error = 'ignore')")
        self.assertEqual(path.read_text(), "odd,k=a v=1.0 2\n")


if unittest.main(argv=sys.argv[:1], exit=False).result.wasSuccessful():
    print("ok")
else:
    sys.exit(1)
