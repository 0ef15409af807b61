"""The places of one plant's data: an edge with its standby, a cloud, PostgreSQL, a cold store and an Iceberg copy."""

import collections
import contextlib
import pathlib
import tempfile
import time

import psycopg
from clusters import rows
from feed_kit import Relay, eventually
from log_kit import archive, points
from pyiceberg.table import StaticTable
from sites import Site

CHUNKS = "WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.chunk_interval = '1 day')"
#: The key of each table, and its kind.
TABLES = {
    "series": (", PRIMARY KEY (time, k)", "USING series"),
    "hyper": (", PRIMARY KEY (time, k)", CHUNKS),
    "events": ("", CHUNKS),
    "plain": (", PRIMARY KEY (time, k)", "USING heap"),
}
COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, n {}"
VIEWED = ["series", "hyper", "events"]
VIEW = """CREATE MATERIALIZED VIEW {0}_seconds WITH (timescaledb.continuous, late_rows = 'merge') AS
    SELECT time_bucket('1 second', time) AS w, sum(n) AS total, count(*) AS copies FROM {0} WHERE n >= 0 GROUP BY 1"""
FOLLOW = "RESTORE ALL FROM 'archive' FOLLOW"
ICEBERG = "COPY INTO STORE 'lake' FROM DATABASE d FILE_FORMAT = (type = 'ICEBERG') COPY_OPTIONS = (keep_expired = true)"


def read(db, database="d"):
    """Counts the rows of all tables, as their table, second and value."""
    found = collections.Counter()
    for table in TABLES:
        with contextlib.suppress(psycopg.errors.UndefinedTable, psycopg.errors.InvalidSchemaName):
            stored = db.execute(f"SELECT time, n FROM {database}.{table}", prepare=False)
            found.update((table, int(moment.timestamp()), n) for moment, n in stored)
    return found


def read_views(db):
    """Counts the same in the views, which have a window for each row."""
    query = " UNION ALL ".join(f"SELECT '{table}', w, total::float8, copies FROM d.{table}_seconds" for table in VIEWED)
    found = collections.Counter()
    with contextlib.suppress(psycopg.errors.UndefinedTable, psycopg.errors.InvalidSchemaName):
        for table, moment, total, copies in db.execute(query) if query else []:
            found[table, int(moment.timestamp()), total] += copies
    return found


class Places:
    def __init__(self, stack, binary, postgres_url, node_count):
        self.binary, self.longest_write = binary, 0
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.cloud = Site(stack, binary, 1, "")
        self.uplink = Relay(stack, lambda: [pod.http for pod in self.cloud.pods if pod.process])
        self.settings = "".join(f"[stores.{name}]\nurl = '{self.folder / name}'\n" for name in ("archive", "cold", "lake"))
        for name, database in ("cloud", "d"), ("cloud_x", "x"):
            self.settings += f"[connections.{name}]\nurl = 'cnosdb://127.0.0.1:{self.uplink.port}/{database}'\ntenants = ['cnosdb']\n"
        self.edge, self.standby = (Site(stack, binary, count, self.settings) for count in (node_count, 1))
        self.slot_link = Relay(stack, lambda: [pod.url for pod in self.edge.pods if pod.process])
        self.pg = stack.enter_context(psycopg.connect(postgres_url, autocommit=True, options="-c search_path=d"))
        self.define(node_count)
        self.subscribe(stack)

    def define(self, node_count):
        self.cloud.db.execute("CREATE DATABASE d")
        self.pg.execute("DROP SCHEMA IF EXISTS d CASCADE; CREATE SCHEMA d")
        self.run(f"CREATE DATABASE d WITH VNODE_DURATION '2d' REPLICA {node_count} COLD_AFTER '6d' COLD_STORE 'cold'")
        for table, (key, kind) in TABLES.items():
            self.run(f"CREATE TABLE {table} ({COLUMNS.format('int')}{key}) {kind}")
            self.pg.execute(f"CREATE TABLE {table} ({COLUMNS.format('float8')}{key})")
        for table in VIEWED:
            self.run(VIEW.format(table))

    def subscribe(self, stack):
        archive(self.edge.db)
        self.standby.db.execute(FOLLOW)
        self.run("CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'cloud' WITH (tags = 'site=a')")
        self.run(f"{ICEBERG} EVERY '1 day'")
        self.run("CREATE PUBLICATION p FOR TABLES IN SCHEMA d")
        self.pg.execute(f"CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port={self.slot_link.port} dbname=cnosdb user=root' PUBLICATION p")
        for last in "DROP SUBSCRIPTION s", "ALTER SUBSCRIPTION s SET (slot_name = NONE)", "ALTER SUBSCRIPTION s DISABLE":
            stack.callback(self.pg.execute, last)
        eventually(lambda: self.pg.execute("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel").fetchone()[0])

    def run(self, statement):
        began = time.monotonic()
        cursor = self.edge.db.execute(statement)
        if statement.startswith("INSERT"):
            self.longest_write = max(self.longest_write, time.monotonic() - began)
        return cursor

    def switch(self):
        backups = len(points(self.edge.db, "first"))
        self.run("ALTER SYSTEM DEMOTE")
        self.edge, self.standby = self.standby, self.edge
        self.run("ALTER SYSTEM PROMOTE")
        eventually(lambda: len(points(self.edge.db, "first")) > backups, state=self.states)
        self.standby.db.execute(FOLLOW)

    def read_lake(self):
        # A regular run may commit first.
        with contextlib.suppress(psycopg.errors.SerializationFailure):
            self.run(ICEBERG)
        return self.rows_in_lake("d")

    def rows_in_lake(self, database):
        found = collections.Counter()
        for hint in self.folder.glob(f"lake/cnosdb/{database}/*/metadata/version-hint.text"):
            table = hint.parents[1]
            if table.name not in TABLES:
                continue
            for row in StaticTable.from_metadata(str(table)).scan().to_arrow().to_pylist():
                # Kept days have their values in a field of their own if Iceberg cannot widen the type.
                values = [value for name, value in row.items() if name.split("_")[0] == "n" and value is not None]
                found[table.name, int(row["time"].timestamp()), *values] += 1
        return found

    def states(self):
        """Tells what may explain a difference."""
        log = pathlib.Path(self.pg.execute("SHOW data_directory").fetchone()[0]).with_name("log").read_text()
        asked = (self.edge, "SHOW SUBSCRIPTIONS ON d"), (self.edge, "SHOW READERS"), (self.standby, "SHOW READERS")
        return "\n".join([*(str(row) for site, query in asked for row in rows(site.db, query)), log[-600:]])
