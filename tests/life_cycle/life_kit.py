"""What the cases of the life cycle share: a table of 20 days in the database `d`. A last argument may be --nodes=3."""

import contextlib
import datetime
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

import psycopg
from feed_kit import Relay, eventually
from log_kit import one
from sites import Site

NODES = int(sys.argv.pop().removeprefix("--nodes=")) if sys.argv[-1].startswith("--nodes=") else 1
COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, v int, w int"
KEY = "PRIMARY KEY (time, k)"
CHUNKS = "WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day')"
TABLE = f"CREATE TABLE t ({COLUMNS}, {KEY}) {CHUNKS}"
DAYS = "SELECT time_bucket('1 day', time) AS day, count(*) AS n, max(v) AS top FROM {} GROUP BY 1"
VIEW = f"CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {DAYS.format('t')}"
SUBSCRIPTION = "CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'cloud' WITH (tags = 'site=a')"
#: How long a copy may take to catch up.
PATIENCE = int(os.environ.get("CNOSDB_PATIENCE", "120"))
TODAY = datetime.datetime.now(datetime.UTC).replace(hour=0, minute=0, second=0, microsecond=0)


def day(age):
    """Returns the start of a day as SQL. It stays the same if the test runs past midnight."""
    return f"timestamptz '{TODAY - datetime.timedelta(days=age)}'"


def drop(age=11, table="t"):
    return f"SELECT drop_chunks('{table}', older_than => {day(age)})"


def fill(k="a", v="1", days="2, 40, 2", hours="12, 12", table="t"):
    return f"""INSERT INTO {table} (time, k, v, w) SELECT {day(0)} + h * INTERVAL '1 hour' - n * INTERVAL '1 day', '{k}', {v}, 1
        FROM generate_series({days}) AS days(n), generate_series({hours}) AS hours(h)"""


def run(db, *statements):
    for statement in statements:
        db.execute(statement)


def downsample(db, steps="1d:10y"):
    """Leaves the rows of the last five days that `fill` writes."""
    seconds = int((datetime.datetime.now(datetime.UTC) - TODAY).total_seconds()) + 11 * 86_400
    run(db, f"ALTER DATABASE d SET DOWNSAMPLE '{steps}'", f"ALTER DATABASE d SET TTL '{seconds}s'", "COMPACT DATABASE d")


def count(db, source="t"):
    with contextlib.suppress(psycopg.errors.UndefinedTable, psycopg.errors.UndefinedColumn):
        return one(db, f"SELECT count(*) FROM {source}")


def counted(db, table="t"):
    """Returns how many rows the daily windows count."""
    return sum(n for _, n, _ in db.execute(DAYS.format(table)))


def problems(db):
    return db.execute("SELECT kind, name FROM cluster_schema.problems WHERE kind NOT IN ('node', 'replicas')").fetchall()


def wait_for(ask, wanted=True):
    eventually(ask, wanted, seconds=PATIENCE)


def tool(*command, given=None):
    done = subprocess.run(command, input=given, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout


def site(stack, settings="", nodes=NODES):
    return Site(stack, os.path.abspath(sys.argv[1]), nodes, settings)


def stores(stack, *names):
    """Returns a new directory, and the settings of stores in it."""
    folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    return folder, "".join(f"[stores.{name}]\nurl = '{folder / name}'\n" for name in names)


def link_to(stack, cloud):
    """Returns a link that can be cut, and the settings of the connection 'cloud' over it."""
    link = Relay(stack, lambda: [pod.http for pod in cloud.pods if pod.process])
    return link, f"[connections.cloud]\nurl = 'cnosdb://127.0.0.1:{link.port}/d'\ntenants = ['cnosdb']\n"


def create_database(db, options=""):
    run(db, "DROP DATABASE IF EXISTS d", f"CREATE DATABASE d WITH VNODE_DURATION '16d' REPLICA {NODES} {options}")


class LifeTest(unittest.TestCase):
    """Its tests share a cluster, `edge`. Each begins with a new table."""

    @classmethod
    def settings(cls):
        return ""

    @classmethod
    def setUpClass(cls):
        cls.stack = cls.enterClassContext(contextlib.ExitStack())
        cls.edge = site(cls.stack, cls.settings())

    def setUp(self):
        self.edge.connect()
        create_database(self.db)
        run(self.db, TABLE, fill())

    @property
    def db(self):
        return self.edge.db

    def restart(self):
        with self.edge.without(self.edge.pods[0]):
            pass

    def assert_warned(self, words):
        self.assertIn(words, "\n".join(self.db.warnings))

    def assert_fails(self, sqlstate, statement, *values):
        with self.assertRaises(psycopg.Error) as raised:
            self.db.execute(statement, values or None)
        self.assertEqual(raised.exception.sqlstate, sqlstate, raised.exception)
