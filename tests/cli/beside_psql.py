"""`cnosdb-cli` takes psql's connections, flags and scripts: beside_psql.py CNOSDB_BINARY [TEST…]

A case of scripts.txt is `== sentence: flags`, and then its script, which is standard input and `script.sql`.
"""

import json
import os
import pathlib
import re
import shlex
import signal
import socket
import subprocess
import sys
import unittest

import node
from clusters import until
from pods import main

CASES = re.findall(r"(?m)^== (.*?): (-.*)\n((?:(?!== ).*\n)*)", pathlib.Path(__file__).with_name("scripts.txt").read_text())
METERS = "CREATE TABLE meters (id int PRIMARY KEY, name text); INSERT INTO meters VALUES (1, 'hall'), (2, 'Zürich | 2'), (3, NULL)"
WHO = "SELECT current_user, current_schema(), current_setting('application_name'), current_setting('timezone')"


class Clients(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1]))
        self.db = self.enterContext(self.node.connect())

    def call(self, *command, typed="", **variables):
        known = {"PATH": os.environ["PATH"], "HOME": str(self.node.folder), "PGHOST": "127.0.0.1", "PGPORT": str(self.node.port)}
        known |= {"PGUSER": "root", "PGDATABASE": "cnosdb"}
        return subprocess.run(command, input=typed, env=known | variables, cwd=self.node.folder, capture_output=True, text=True, check=False)

    def cli(self, *arguments, **options):
        done = self.call(self.node.cli, *arguments, **options)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def outcome(self, client, flags, script):
        self.db.execute('DROP TABLE IF EXISTS meters, t, hall, "Zürich | 2" CASCADE')
        self.db.execute("DROP VIEW IF EXISTS v")
        self.db.execute(METERS)
        (self.node.folder / "script.sql").write_text(script)
        done = self.call(client, "-X", "-v", "ON_ERROR_STOP=1", *shlex.split(flags), typed=script, PGCLIENTENCODING="UTF8")
        return done.stdout, done.returncode == 0, self.db.execute("TABLE meters ORDER BY id").fetchall()

    def test_scripts_give_the_output_and_the_rows_of_psql(self):
        self.db.execute("CREATE TABLE fine (v DOUBLE, TAGS(k)); INSERT INTO fine VALUES ('2026-01-01 00:00:00.123456789', 'a', 1)")
        windows = ("a file of Windows", "-Atf script.sql", "\ufeff\\set a 1\r\nSELECT :a;\r\nCOPY meters FROM stdin;\r\n4\tx\r\n\\.\r\nSELECT 2")
        self.assertGreater(len(CASES), 30)
        for sentence, *case in [*CASES, windows]:
            with self.subTest(sentence):
                self.assertEqual(self.outcome(self.node.cli, *case), self.outcome("psql", *case))

    def test_connections_are_those_of_libpq(self):
        self.db.execute("CREATE DATABASE plant; CREATE USER ann PASSWORD 'top secret'; ALTER TENANT cnosdb ADD USER ann AS owner")
        closed, silent = (self.enterContext(socket.socket()) for _ in range(2))
        for one in closed, silent:
            one.bind(("127.0.0.1", 0))
        silent.listen()
        port, closed, silent = self.node.port, closed.getsockname()[1], silent.getsockname()[1]
        (self.node.folder / ".pg_service.conf").write_text("[other]\nuser=x\n[plant]\n# Ours.\ndbname=plant\napplication_name=served\n")
        (self.node.folder / "passwords").write_text(f"127.0.0.1:{port}:*:ann:top secret\n")
        (self.node.folder / "passwords").chmod(0o600)
        for succeeds, arguments, variables in [
            (True, ["plant", "ann"], {"PGPASSWORD": "top secret"}),
            (True, ["-d", "plant", "ann"], {"PGPASSWORD": "top secret"}),
            (True, ["user=ann password='top secret' dbname = plant sslmode=prefer"], {}),
            (True, ["-d", "user=ann passfile=passwords sslmode=allow options='-c timezone=Asia/Tokyo'"], {}),
            (True, [f"postgres://ann:top%20secret@127.0.0.1:{closed},127.0.0.1:{port}/plant?application_name=a%20b"], {}),
            (True, [f"host=127.0.0.1,127.0.0.1 port={silent},{port} connect_timeout=5 target_session_attrs=read-write"], {}),
            (True, ["host=db.invalid hostaddr=127.0.0.1 target_session_attrs=prefer-standby keepalives=1"], {}),
            (True, ["service=plant dbname=public"], {}),
            (True, [], {"PGSERVICE": "plant", "PGTZ": "Europe/Berlin", "PGDATESTYLE": "ISO, DMY"}),
            (True, [], {"PGOPTIONS": "-c timezone=Asia/Tokyo", "PGTZ": "default"}),
            (True, [], {"PGOPTIONS": "-c timezone=Asia/Tokyo", "PGTZ": "Europe/Berlin", "PGGEQO": "off"}),
            (True, ["-U", "ann"], {"PGPASSWORD": "", "PGPASSFILE": "passwords"}),
            (True, ["keepalives_idle=5 keepalives_interval=1 keepalives_count=2 tcp_user_timeout=9000"], {}),
            (False, ["keepalives_idle=soon"], {}),
            (False, [], {"PGSERVICE": "missing"}),
            (False, [], {"PGOPTIONS": "-c timezone=Asia/Tokio"}),
            (False, [], {"PGTARGETSESSIONATTRS": "standby"}),
            (False, [], {"PGGSSENCMODE": "require"}),
            (False, [], {"PGREQUIRESSL": "1"}),
            (False, ["service=missing"], {}),
            (False, ["target_session_attrs=standby"], {}),
            (False, ["channel_binding=require"], {}),
            (False, ["-wU", "ann"], {}),
            (False, [], {"PGSSLMODE": "require"}),
        ]:
            with self.subTest(arguments=arguments, variables=variables):
                clients = [self.node.cli], ["psql"]
                ours, theirs = (self.call(*one, "-XAtc", WHO, *arguments, PGAPPNAME="test", **variables) for one in clients)
                self.assertEqual((ours.stdout, ours.returncode), (theirs.stdout, theirs.returncode), ours.stderr)
                self.assertEqual(ours.returncode == 0, succeeds, ours.stderr)

    def test_without_a_host_the_password_of_localhost_is_used(self):
        self.db.execute("CREATE USER ann PASSWORD 'secret'; ALTER TENANT cnosdb ADD USER ann AS owner")
        (self.node.folder / ".pgpass").write_text("localhost:*:*:ann:secret\n*:*:*:*:wrong\n")
        (self.node.folder / ".pgpass").chmod(0o600)
        self.assertEqual(self.cli("-U", "ann", "-Atc", "SELECT current_user", PGHOST=""), "ann\n")

    def test_a_script_reads_times_in_the_zone_of_pgtz_and_refuses_an_unknown_one(self):
        query = "SELECT extract(epoch FROM timestamptz '1970-01-02 09:00')::int"
        self.assertEqual(self.cli("-Atc", query, PGTZ="Asia/Tokyo"), "86400\n")
        self.assertEqual(self.call(self.node.cli, "-c", query, PGTZ="Asia/Tokio").returncode, 2)

    def test_a_plain_dump_runs_as_a_script(self):
        self.db.execute(METERS)
        self.db.execute("CREATE TENANT copy; CREATE TABLE air (v DOUBLE, TAGS(k)); CREATE VIEW total AS SELECT sum(v) FROM air")
        self.db.execute("INSERT INTO air SELECT to_timestamp(i), 'a', 1 FROM generate_series(1, 20000) i")
        self.assertEqual(self.call("pg_dump", "-f", "dump.sql").stderr, "")
        self.cli("copy", "-f", "dump.sql")
        self.assertEqual(self.cli("copy", "-Atc", "SELECT * FROM total, meters WHERE id = 2"), "20000|2|Zürich | 2\n")

    def test_commands_are_read_as_in_psql_without_any_of_its_flags(self):
        script = "\\echo 'a  b'  :USER \\echo c\n\\x off\nCREATE DATABASE ready;\n\\format csv\nSELECT current_setting('timezone') AS zone, '' AS e;"
        self.assertEqual(self.cli(typed=script), 'a  b root\nc\nExpanded display is off.\nOK, 0 rows\nzone,e\nUTC,""\n')
        self.assertEqual(self.cli("-f", "-", "-c", "\\echo 1", typed="\\echo 2"), "2\n1\n")
        self.assertEqual(self.cli("ready", typed="SELECT 1"), "")
        self.assertEqual(self.call(self.node.cli, "-d", "", "-c", "SELECT 1").returncode, 2)

    def test_ctrl_c_ends_even_a_lenient_script(self):
        command = [self.node.cli, self.node.url, "-Atv", "ON_ERROR_STOP=off", "-c", "SELECT 1", "-c", "SELECT pg_sleep(600)", "-c", "SELECT 2"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as client:
            until(lambda: self.db.execute("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'").fetchone())
            client.send_signal(signal.SIGINT)
            self.assertEqual((client.stdout.read(), client.wait()), (b"1\n", 1))

    def test_ctrl_c_ends_a_script_also_while_no_statement_runs(self):
        # The rows overflow the pipe, so the client is still printing them.
        script = ["-c", "SELECT repeat('x', 1000) FROM generate_series(1, 2000)", "-c", "SELECT pg_sleep(5)"]
        for flag in "-At", "--format=csv":
            with subprocess.Popen([self.node.cli, self.node.url, flag, *script], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as client:
                client.stdout.readline()
                client.send_signal(signal.SIGINT)
                client.stdout.read()
                self.assertEqual(client.wait(), 1, flag)

    def test_a_long_result_is_whole_with_or_without_a_temporary_file(self):
        query = "SELECT i, nullif(repeat('ü', i % 30), '') AS t FROM generate_series(1, 60000) i ORDER BY i"
        wanted = [{"i": str(i), "t": "ü" * (i % 30) or None} for i in range(1, 60_001)]
        for folder in ".", "missing":
            self.assertTrue(json.loads(self.cli("--format=json", "-c", query, TMPDIR=folder)) == wanted, folder)
        self.assertEqual(self.cli("-c", query).splitlines()[-2:], [f"| 60000 | {'NULL':29} |", "(60000 rows)"])

    def test_an_unknown_command_names_the_nearest_known_one(self):
        for typed, nearest in ("tenant", "tenants"), ("improt", "import"), ("timming", "timing"), ("DT", "dt"):
            self.assertIn(f"try \\{nearest},", self.call(self.node.cli, "-c", f"\\{typed}").stderr)

    def test_a_file_that_includes_itself_fails(self):
        (self.node.folder / "again.sql").write_text("\\i again.sql")
        self.assertIn("files include each other", self.call(self.node.cli, "-f", "again.sql").stderr)


if __name__ == "__main__":
    main()
