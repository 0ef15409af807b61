"""Applications for PostgreSQL, set up by their guides, and run on three nodes as a user without privileges.

applications.py CNOSDB_BINARY [CLASS]…

It installs them under ~/.cache/cnosdb. With `postgres` for the binary, PostgreSQL takes the place of CnosDB.
Zabbix and Home Assistant write for CNOSDB_APPLICATION_SECONDS (600), while one node is killed.
"""

import contextlib
import gzip
import json
import os
import pathlib
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

import psycopg
import servers
from clusters import until
from pods import PodTest, main, start
from postgres_mode import HERE, tool

CACHE = pathlib.Path.home() / ".cache/cnosdb/applications"
SECONDS = int(os.environ.get("CNOSDB_APPLICATION_SECONDS", "600"))
PASSWORD = "a-long-secret"


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
    return done.stdout


def from_pypi(name, *packages):
    if not (CACHE / name / "installed").exists():
        # These releases of dbt and Home Assistant do not run on Python 3.14, so they get that of Debian.
        run("/usr/bin/python3", "-m", "venv", "--clear", CACHE / name)
        run(CACHE / name / "bin/pip", "install", *packages)
        (CACHE / name / "installed").touch()
    return CACHE / name / "bin"


def from_npm(name, *packages):
    run("npm", "install", "--prefer-offline", "--no-audit", "--prefix", CACHE / name, *packages)
    return CACHE / name / "node_modules"


class Application(PodTest):
    def setUp(self):
        self.folder, self.nodes = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())), []
        if sys.argv[1] == "postgres":
            url = self.enterContext(servers.postgres(fsync="on"))
        else:
            self.nodes = self.pods(3)
            start(*self.nodes)
            url = self.nodes[-1].url
        self.port = urllib.parse.urlsplit(url).port
        setup = f"CREATE USER app PASSWORD '{PASSWORD}';\nCREATE DATABASE app OWNER app ENCODING 'Unicode' TEMPLATE template0"
        tool("psql", "-v", "ON_ERROR_STOP=1", url.replace("/cnosdb", "/postgres"), script=setup)
        self.url = f"postgresql://app:{PASSWORD}@127.0.0.1:{self.port}/app"
        self.admin = self.enterContext(psycopg.connect(url, dbname="app", autocommit=True))
        self.db = self.enterContext(psycopg.connect(self.url, autocommit=True))

    def value(self, query):
        return self.db.execute(query).fetchone()[0]

    def free_port(self):
        """Zabbix takes none of the ports that the system hands out."""
        reserved = self.enterContext(socket.socket())
        for port in range(20_000, 32_768):
            with contextlib.suppress(OSError):
                reserved.bind(("127.0.0.1", port))
                reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                return port
        raise AssertionError("no port is free")

    def serve(self, port, *command, **options):
        """Starts a program, and waits until it listens."""
        with open(self.folder / "log", "a") as log:
            process = self.enterContext(subprocess.Popen(command, stdout=log, stderr=log, **options))
        self.addCleanup(process.terminate)

        def listens():
            self.assertIsNone(process.poll(), self.log())
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                return True

        until(listens, 300)

    def log(self):
        return (self.folder / "log").read_text()

    def rounds(self):
        """Counts from 1 while the time lasts. A node is dead during its second third."""
        count = 0
        for action in "stop", "start", None:
            end = time.monotonic() + SECONDS / 3
            while time.monotonic() < end:
                yield (count := count + 1)
            if action and self.nodes:
                getattr(self.nodes[0], action)()


class Zabbix(Application):
    # The hosts of its sample data would be polled.
    HOST = """UPDATE hosts SET status = 1 WHERE status = 0;
    INSERT INTO hosts (hostid, host, name) VALUES (900000, 'boiler', 'boiler');
    INSERT INTO items (itemid, hostid, type, key_, value_type) VALUES (900000, 900000, 2, 'heat', 3);
    INSERT INTO item_rtdata (itemid) VALUES (900000);
    INSERT INTO history_uint VALUES (900000, 1000000000, 0, 0)"""

    def test_it_keeps_each_value_through_the_kill_of_a_node_and_drops_old_ones(self):
        scripts = pathlib.Path(shutil.which("zabbix_server")).parent.parent / "share/zabbix-server-pgsql"
        if self.nodes:
            self.admin.execute("CREATE EXTENSION IF NOT EXISTS timescaledb CASCADE")
        for name in ["schema", "images", "data"] + ["timescaledb"] * bool(self.nodes):
            began, script = time.monotonic(), gzip.decompress((scripts / f"{name}.sql.gz").read_bytes()).decode()
            tool("psql", "-v", "ON_ERROR_STOP=1", self.url, script=script)
            print(f"{name}.sql: {time.monotonic() - began:.0f} s", flush=True)
        self.db.execute(self.HOST)
        port, settings = self.free_port(), self.folder / "zabbix.conf"
        lines = f"""DBHost=127.0.0.1 DBPort={self.port} DBName=app DBUser=app DBPassword={PASSWORD} LogType=console
            ListenIP=127.0.0.1 ListenPort={port} PidFile={self.folder}/pid SocketDir={self.folder} AllowRoot=1
            StartPollers=0 StartPingers=0 StartDiscoverers=0 StartHTTPPollers=0 AllowUnsupportedDBVersions=1"""
        settings.write_text("\n".join(lines.split()))
        self.serve(port, "zabbix_server", "--foreground", "--config", settings)
        for count in self.rounds():
            self.send(port, count)
            until(lambda sent=count: self.value("SELECT max(value) FROM history_uint") == sent)
        run("zabbix_server", "--config", settings, "--runtime-control", "housekeeper_execute")
        until(lambda: "housekeeper [deleted" in self.log())
        self.assertEqual([line[:400] for line in self.log().splitlines() if "query failed" in line], [])
        self.assertEqual(self.value("SELECT array_agg(value ORDER BY value) FROM history_uint"), [*range(1, count + 1)])

    def send(self, port, value):
        body = json.dumps({"request": "sender data", "data": [{"host": "boiler", "key": "heat", "value": str(value)}]})
        with socket.create_connection(("127.0.0.1", port), timeout=120) as link, link.makefile("rb") as answer:
            link.sendall(b"ZBXD\1" + struct.pack("<Q", len(body)) + body.encode())
            self.assertIn(b"processed: 1", answer.read(), self.log())


class HomeAssistant(Application):
    def test_it_keeps_each_state_through_the_kill_of_a_node_and_purges_them(self):
        needed = "SQLAlchemy==2.0.27 psycopg2-binary fnv-hash-fast psutil-home-assistant josepy<2 pycares<4.9"
        python = from_pypi("home_assistant", "homeassistant==2024.3.3", *needed.split()) / "python"
        command = [python, HERE / "applications/home_assistant.py", self.url, self.folder]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            for count in self.rounds():
                print(count, file=process.stdin, flush=True)
                self.assertEqual(process.stdout.readline(), "stored\n")
        self.assertEqual(process.returncode, 0)


class Tools(Application):
    def test_pgbouncer_looks_passwords_up_as_a_user_without_privileges(self):
        self.admin.execute(f"""CREATE USER pool PASSWORD '{PASSWORD}';
            CREATE FUNCTION secret(who text, OUT login text, OUT hash text) LANGUAGE plpgsql SECURITY DEFINER AS
            'BEGIN SELECT usename, passwd FROM pg_catalog.pg_shadow WHERE usename = who INTO login, hash; END';
            REVOKE ALL ON FUNCTION secret FROM PUBLIC; GRANT EXECUTE ON FUNCTION secret TO pool""")
        port, settings = self.free_port(), self.folder / "pgbouncer.ini"
        (self.folder / "users").write_text(f'"pool" "{PASSWORD}"\n')
        settings.write_text(f"""[databases]\napp = host=127.0.0.1 port={self.port} auth_user=pool\n[pgbouncer]
            listen_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\npool_mode = transaction
            auth_type = scram-sha-256\nauth_file = {self.folder}/users\nauth_query = SELECT * FROM secret($1)\n""")
        self.serve(port, "pgbouncer", *(["--user=nobody"] if os.getuid() == 0 else []), settings)
        with psycopg.connect(self.url, port=port) as pooled:
            self.assertEqual(pooled.execute("SELECT current_user").fetchone(), ("app",))
        self.assertRaises(psycopg.OperationalError, psycopg.connect, self.url, port=port, password="another")

    def test_postgres_exporter_counts_transactions(self):
        self.admin.execute("GRANT pg_monitor TO app")
        port, environment = self.free_port(), {**os.environ, "DATA_SOURCE_NAME": self.url + "?sslmode=disable"}
        self.serve(port, "prometheus-postgres-exporter", f"--web.listen-address=127.0.0.1:{port}", env=environment)
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
            metrics = answer.read().decode()
        self.assertEqual([line for line in self.log().splitlines() if "err=" in line and "config" not in line], [])
        self.assertRegex(metrics, r'pg_stat_database_xact_commit\{.*"app".*\} \d')

    def test_dbt_builds_each_kind_of_model_twice(self):
        dbt = from_pypi("dbt", "dbt-core~=1.11.0", "dbt-postgres") / "dbt"
        target = {"type": "postgres", "host": "127.0.0.1", "port": self.port, "schema": "marts", "threads": 4}
        target |= {"user": "app", "password": PASSWORD, "dbname": "app"}
        files = {
            "profiles.yml": json.dumps({"plant": {"target": "own", "outputs": {"own": target}}}),
            "dbt_project.yml": "{name: plant, profile: plant, models: {+grants: {select: [public]}}}",
            "seeds/readings.csv": "id,time,v\n1,2026-01-01 10:00:00,1.5\n2,2026-01-02 10:00:00,2.5",
            "snapshots/past.sql": "{% snapshot past %}{{ config(unique_key='id', strategy='timestamp', updated_at='time') }}"
            "SELECT * FROM {{ ref('readings') }}{% endsnapshot %}",
        }
        kinds = "view", "table", "materialized_view", "incremental"
        for kind in kinds:
            options = f"materialized='{kind}', incremental_strategy='merge', unique_key='id', indexes=[{{'columns': ['id']}}]"
            files[f"models/as_{kind}.sql"] = "{{ config(" + options + ") }} SELECT * FROM {{ ref('readings') }}"
        for name, text in files.items():
            (self.folder / name).parent.mkdir(exist_ok=True)
            (self.folder / name).write_text(text)
        for command in ["build"], ["build"], ["docs", "generate"]:
            run(dbt, "--no-send-anonymous-usage-stats", *command, cwd=self.folder)
        self.assertEqual({self.value(f"SELECT sum(v) FROM marts.as_{kind}") for kind in kinds}, {4})

    def test_pg_boss_runs_a_job(self):
        environment = {**os.environ, "NODE_PATH": from_npm("pg_boss", "pg-boss@10.4.2")}
        run("node", HERE / "applications/jobs.js", self.url, env=environment, timeout=300)
        self.assertEqual(self.value("SELECT state::text FROM pgboss.job WHERE name = 'mail'"), "completed")

    def test_a_second_push_of_drizzle_finds_nothing_to_do(self):
        modules = from_npm("drizzle", "drizzle-kit@0.31", "drizzle-orm@0.44", "pg@8")
        (self.folder / "node_modules").symlink_to(modules)
        (self.folder / "schema.ts").write_text("""import { index, pgTable, real, timestamp } from "drizzle-orm/pg-core";
            export const t = pgTable("t", { time: timestamp().notNull(), v: real() }, (t) => [index().on(t.time.desc())]);""")
        push = [modules / ".bin/drizzle-kit", "push", "--dialect=postgresql", "--schema=schema.ts", f"--url={self.url}"]
        self.assertIn("Changes applied", run(*push, cwd=self.folder))
        self.assertIn("No changes detected", run(*push, cwd=self.folder))


if __name__ == "__main__":
    run(HERE.parent.parent / "scripts/install-test-tools.sh", "--applications")
    main()
