"""What a reader has before trying a page of the manual: a server, the sample files, and what else the page presumes."""

import contextlib
import datetime
import os
import pathlib
import re
import shutil
import socket
import subprocess
import tempfile

import brokers
import psycopg
import servers
from clusters import until

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]


class Sandbox(contextlib.ExitStack):
    """A folder and a server. `replacements` lead the manual's ports and paths to them.

    `before` has what happens between two examples, by the first words of the second.
    """

    def __init__(self, binary):
        super().__init__()
        self.binary, self.server, self.flags, self.before = pathlib.Path(binary).resolve(), None, [], {}
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.port, self.http, self.data = self.reserve_port(), f"127.0.0.1:{self.reserve_port()}", self.folder / "data"
        self.replacements = {
            "127.0.0.1:5432": f"127.0.0.1:{self.port}",
            "127.0.0.1:8902": self.http,
            "127.0.0.1:8904": f"127.0.0.1:{self.reserve_port()}",
            "/var/lib/cnosdb": str(self.data),
            "/etc/cnosdb": str(self.folder),
            "/backup/cnosdb": str(self.folder / "copy"),
        }
        self.environment = {
            "PATH": f"{self.binary.parent}:{os.environ['PATH']}",
            "HOME": str(self.folder),
            "LANG": "C.UTF-8",
            "TERM": "dumb",
            "PGHOST": "127.0.0.1",
            "PGPORT": str(self.port),
            "CNOSDB_PG_ADDR": f"127.0.0.1:{self.port}",
            "CNOSDB_HTTP_ADDR": self.http,
            "CNOSDB_DATA_DIR": str(self.data),
            "CNOSDB_CONFIG": str(self.folder / "settings"),
            "CNOSDB_LOG": "error,openraft=off",
        }
        self.write(".curlrc", 'silent\nshow-error\nfail-with-body\nwrite-out = "\\n"\n')
        self.write("settings", "".join(f'[stores.{name}]\nurl = "{self.folder / name}"\n' for name in ("archive", "lake")))
        (self.folder / "docs").symlink_to(REPOSITORY / "docs")
        (self.folder / "cnosdb-cli").symlink_to(self.binary.with_name("cnosdb-cli"))

    def reserve_port(self):
        reserved = self.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return reserved.getsockname()[1]

    def write(self, name, text):
        """Appends to a file."""
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        with open(self.folder / name, "a") as file:
            file.write(text)

    def name_connection(self, name, url):
        self.write("settings", f'[connections.{name}]\nurl = "{url}"\ntenants = ["cnosdb"]\n')

    def localized(self, text):
        return re.sub("|".join(map(re.escape, self.replacements)), lambda found: self.replacements[found[0]], text)

    def spawn(self, *command, **options):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = self.enter_context(subprocess.Popen(command, cwd=self.folder, env=self.environment, text=True, **pipes | options))
        self.callback(process.kill)
        return process

    def start_node(self, *flags):
        node = self.spawn(self.binary, "run", *flags, stderr=None)
        assert any(line.startswith("Ready") for line in node.stdout), flags
        return node

    def start(self):
        self.server = self.server or self.start_node(*self.flags)

    def stop(self):
        if self.server:
            self.server.terminate()
            assert self.server.wait() == 0
        self.server = None

    def empty(self):
        """Stops the server, and removes all its data but the tenants' files."""
        self.stop()
        for entry in set(self.data.glob("*")) - {self.data / "files"}:
            (shutil.rmtree if entry.is_dir() else os.remove)(entry)

    def sql(self, *statements):
        """Returns the rows of the last statement."""
        self.start()
        with psycopg.connect(servers.url_of(self.port), autocommit=True) as db:
            cursor = [db.execute(statement) for statement in statements][-1]
            return cursor.fetchall() if cursor.description else []

    def restore_points(self):
        with contextlib.suppress(psycopg.Error):
            return self.sql("SHOW RESTORE POINTS FROM 'archive'")
        return []


def three_nodes(box, *zones):
    """The server becomes db-1. Returns the processes of the other nodes by their names."""
    box.write("nodes.secret", "s" * 32)
    first, secret = f"127.0.0.1:{box.reserve_port()}", "--cluster-secret-file=nodes.secret"
    box.replacements["[cluster]\n"] = f'[cluster]\nrpc_addr = "{first}"\nsecret_file = "nodes.secret"\n'
    box.flags = [secret, f"--rpc-addr={first}", "--found", f"--zone={zones[0]}", "--node-name=db-1"]
    box.start()
    others = {}
    for number, zone in enumerate(zones[1:], 2):
        name, ports = f"db-{number}", [f"--{port}-addr=127.0.0.1:{box.reserve_port()}" for port in ("pg", "http", "rpc")]
        others[name] = box.start_node(secret, *ports, f"--join={first}", f"--zone={zone}", f"--node-name={name}", f"--data-dir={name}")
    return others


def failing_nodes(box):
    """db-3 loses its disk and is replaced. Later only db-1 survives, and empty nodes join it."""
    others = three_nodes(box, "paris/a", "paris/b", "lyon/a")

    def lose(*names):
        for name in names:
            others[name].kill()
            others[name].wait()
            shutil.rmtree(box.folder / name)

    def start_empty(*names):
        box.start()
        for name in names:
            others[name] = box.start_node(*others[name].args[2:])

    def replace():
        lose("db-3")
        start_empty("db-3")

    def lose_the_majority():
        # The survivor must not be the replica that a write has not reached yet.
        box.sql("SET consistency = 'all'", "INSERT INTO turbines.power SELECT * FROM turbines.power")
        lose(*others)

    box.before["SHOW NODES"] = replace
    box.before["cnosdb recover /var/lib/cnosdb\n"] = lose_the_majority
    box.before["REPLICA GROW"] = lambda: start_empty(*others)


def exports(box):
    for name in "north.csv", "south.csv":
        for folder in ".", "exports", "data/files/cnosdb/exports":
            box.write(f"{folder}/{name}", (REPOSITORY / "docs/guide/data" / name).read_text())
    box.write("air.csv", "time,station,temperature\n2026-02-13 08:00,a,21.5\n")


def table_for_an_import(box):
    exports(box)
    box.sql("CREATE TABLE air (temperature DOUBLE, TAGS(station))")


def mqtt(box):
    broker = brokers.Mosquitto(box, "secret")
    box.name_connection("plant", broker.url)
    box.replacements["mosquitto_pub"] = f"mosquitto_pub -p {broker.port}"
    box.before["mosquitto_pub"] = lambda: until(lambda: "running" in box.sql("SHOW SOURCES")[0])


def kafka(box):
    broker = brokers.Kafka(box)
    for topic in "hot", "states":
        broker.create(topic)
    box.name_connection("bus", broker.url)


def brokers_of_sources(box):
    mqtt(box)
    kafka(box)
    box.sql("CREATE TABLE state (id text PRIMARY KEY, payload jsonb)")


def edge_and_cloud(box):
    """One server is both. The cloud's table refuses the row of the edge."""
    kafka(box)
    box.name_connection("cloud", f"cnosdb://{box.http}/plants")
    box.sql("CREATE DATABASE plant", "CREATE TABLE plant.air (degrees DOUBLE, TAGS(station))")
    box.sql("CREATE DATABASE plants", "CREATE TABLE plants.air (degrees DOUBLE CHECK (degrees < 30), TAGS(station, site))")
    box.sql("INSERT INTO plant.air (time, station, degrees) VALUES (now(), 'a', 31)")


def old_postgresql(box):
    url = box.enter_context(servers.postgres(settings=["wal_level=logical"]))
    with psycopg.connect(url, autocommit=True) as old:
        old.execute("CREATE TABLE orders (id int PRIMARY KEY, terms xml); INSERT INTO orders VALUES (1), (2)")
        old.execute("CREATE VIEW paid AS SELECT id FROM orders; CREATE PUBLICATION cnosdb FOR ALL TABLES")
    box.replacements["postgres://reader@old:5432/shop"] = url = url.replace("postgresql:", "postgres:")
    box.write("settings", f'[files]\nurls = ["{url.replace("root@", "").removesuffix("/cnosdb")}"]\n')
    box.name_connection("old", url)
    box.before["cnosdb-cli -d shop move old --check"] = lambda: box.sql("CREATE TENANT shop WITH mode = 'postgresql'")
    box.before["DROP SUBSCRIPTION"] = lambda: until(lambda: "running" in box.sql("USE shop", "SHOW SUBSCRIPTIONS")[0])


def old_prometheus(box):
    box.write("samples", 'up{job="a b"} 1 1767225600\n# EOF\n')
    assert box.spawn("promtool", "tsdb", "create-blocks-from", "openmetrics", "samples", "prometheus").wait() == 0
    (box.folder / "prometheus/wal").mkdir()
    box.replacements["/var/lib/prometheus"] = "prometheus"


def rule_files(box):
    box.write("rules/a.yml", "groups: [{name: a, rules: [{alert: Down, expr: up == 0}, {record: 'all:up', expr: sum(up)}]}]")
    box.write("settings", f'[receivers.ops]\nkind = "webhook"\nurl = "http://{box.http}"\ntenants = ["cnosdb"]\n')
    box.sql("CREATE DATABASE metrics")


def wrong_delete(box):
    def delete():
        until(box.restore_points)
        ((time,),) = box.sql("SELECT now()")
        box.replacements["2026-12-18 14:02:59+01"] = time.isoformat()
        box.sql("DELETE FROM metrics.cpu")
        until(lambda: any(datetime.datetime.fromisoformat(last[1]) > time for last in box.restore_points()[-1:]))

    def check_restored():
        assert box.sql("SELECT host, load FROM metrics.cpu") == [("db1", 1)]

    box.sql("CREATE DATABASE metrics", "CREATE TABLE metrics.cpu (load DOUBLE, TAGS(host))")
    box.sql("INSERT INTO metrics.cpu (time, host, load) VALUES (now(), 'db1', 1)")
    box.replacements["LOG '10s'"] = "LOG '1s'"
    box.before["RESTORE TABLE"] = delete
    box.before["SHOW RESTORE POINTS"] = check_restored


def backups(box):
    box.write("archive.toml", 'access_key_id = "a"\nsecret_key = "b"\n')
    box.before["BACKUP ALL TO 'archive' EVERY"] = lambda: box.sql("BACKUP ALL TO 'archive'")
    box.replacements["new-host"] = "127.0.0.1"


SETUPS = {
    "show/alerts.md": lambda box: box.write("tickets.token", "secret"),
    "operate/backup.md": backups,
    "reference/cli.md": exports,
    "operate/cluster.md": failing_nodes,
    "load/files.md": exports,
    "reference/http.md": table_for_an_import,
    "migrate/migration.md": old_prometheus,
    "migrate/moving-in.md": old_postgresql,
    "operate/recovery.md": wrong_delete,
    "operate/regions.md": lambda box: three_nodes(box, "paris/a", "lyon/a", "oslo/a"),
    "show/rule-files.md": rule_files,
    "load/sources.md": brokers_of_sources,
    "sql/statements.md": exports,
    "send/subscriptions.md": edge_and_cloud,
    "operate/troubleshooting.md": table_for_an_import,
}
