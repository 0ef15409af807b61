"""Three nodes whose disks and links can fail, and a workload over all kinds of table."""

import asyncio
import contextlib
import itertools
import os
import pathlib
import subprocess
import sys
import time
from unittest import mock

import psycopg
from clusters import PIECE_BYTES, Cluster, Link, rows
from pods import NEVER, Pod, PodTest, eventually, start

TABLES = {
    "ordinary": "(time timestamptz NOT NULL, k text, n bigint, id serial PRIMARY KEY)",
    "hyper": "(time timestamptz NOT NULL, k text, n bigint)",
    "series": "(n BIGINT, TAGS(k))",
}
#: The rows of one write. They reach all shards.
KEYS = 12


class Line(Link):
    """The proxy in front of a node. It drops or delays the connections of chosen callers."""

    def __init__(self, pod):
        self.nodes, self.dropped, self.delays = pod.cluster.nodes, set(), {}
        super().__init__(pod.rpc_port, 1e9, 0)

    async def carry(self, reader, writer, _, source_port):
        caller = next((node for node in self.nodes if node.has_socket(source_port)), None)
        due = 0
        with contextlib.suppress(OSError):
            while piece := await reader.read(PIECE_BYTES):
                if caller not in self.dropped:
                    due = max(due + 1e-6, self.loop.time() + self.delays.get(caller, 0))
                    self.loop.call_at(due, lambda piece=piece: writer.is_closing() or writer.write(piece))
        await asyncio.sleep(max(due - self.loop.time(), 0) + 0.01)
        writer.close()


class FaultyPod(Pod):
    def launch(self):
        with mock.patch.dict(os.environ, LD_PRELOAD=str(self.cluster.folder / "disk.so"), FAULTS=str(self.folder)):
            super().launch()


class ThreeNodes(PodTest):
    def prepare(self, pod):
        """Runs before a node's first start."""

    def setUp(self):
        self.cluster = self.enterContext(Cluster(os.path.abspath(sys.argv[1])))
        source = pathlib.Path(__file__).with_name("faulty_disk.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.cluster.folder / "disk.so", source], check=True)
        self.all = [FaultyPod(self.cluster) for _ in range(3)]
        for pod in self.all:
            pod.seeds = self.all
            self.prepare(pod)
        start(*self.all)
        # The founder leads the catalog.
        self.a, self.b, self.c = sorted(self.all, key=lambda pod: pod.id)
        self.numbers, self.acknowledged = itertools.count(), {table: set() for table in TABLES}
        db = self.a.connect()
        db.execute("CREATE DATABASE d WITH REPLICA 3 SHARD 3")
        for table, columns in TABLES.items():
            db.execute(f"CREATE TABLE d.{table} {columns}")
        db.execute("SELECT create_hypertable('d.hyper', 'time')")
        self.serve(self.a)
        (tables,) = (row["replica_id"] for row in rows(db, "SHOW REPLICAS") if row["start_time"] == "tables")
        db.execute(f"REPLICA PROMOTE REPLICA_ID {tables} NODE_ID {self.a.id}")
        eventually(lambda: all(pod.is_ready() for pod in self.all))

    def write(self, db):
        for table in TABLES:
            n = next(self.numbers)
            values = ", ".join(f"(to_timestamp({n}), 'k{key}', {n})" for key in range(KEYS))
            db.execute(f"INSERT INTO d.{table} (time, k, n) VALUES {values}")
            self.acknowledged[table].add(n)

    def check(self, db):
        """Fails if an acknowledged write is lost, doubled or torn."""
        for table, acknowledged in self.acknowledged.items():
            counts = dict(db.execute(f"SELECT n, count(*) FROM d.{table} GROUP BY n").fetchall())
            self.assertEqual({n: counts.get(n) for n in acknowledged}, dict.fromkeys(acknowledged, KEYS), table)

    def serve(self, *pods, seconds=90):
        """Waits until each node has written and read all tables. Returns how long that took."""
        begun = time.monotonic()

        def serves(pod):
            try:
                with pod.connect(options="-c statement_timeout=30s") as db:
                    self.write(db)
                    self.check(db)
            except psycopg.OperationalError:
                if time.monotonic() - begun > seconds:
                    raise
                return False
            return True

        for pod in pods:
            eventually(lambda pod=pod: serves(pod), seconds)
        return time.monotonic() - begun

    def wait_for_problem(self, asked, sick, words, meanwhile=lambda: None):
        db, query = asked.connect(), "SELECT detail FROM cluster_schema.problems WHERE kind = 'node' AND name = %s"
        deadline = time.monotonic() + 120
        while not any(words in detail for (detail,) in db.execute(query, [sick.id])):
            self.assertLess(time.monotonic(), deadline, words)
            meanwhile()
            NEVER.wait(0.5)
