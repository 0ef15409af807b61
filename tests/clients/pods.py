"""Nodes as an orchestrator runs them: with names, equal arguments and readiness probes, and started all at once."""

import contextlib
import itertools
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import unittest
import urllib.request

import psycopg
import servers
from clusters import Cluster, Link, Node, environment, rows

TAG = "a-tag-that-must-stay-secret"
#: Paces the loops that wait for something. Nobody sets it.
NEVER = threading.Event()


def eventually(is_done, seconds=60):
    for _ in range(seconds * 20):
        if is_done():
            return
        NEVER.wait(0.05)
    raise AssertionError(f"not within {seconds} s")


class Tap(Link):
    """A link that keeps all that it carries."""

    def __init__(self, *arguments):
        self.seen = bytearray()
        super().__init__(*arguments)

    async def carry(self, reader, *arguments):
        read = reader.read

        async def read_and_keep(size):
            piece = await read(size)
            self.seen += piece
            return piece

        reader.read = read_and_keep
        await super().carry(reader, *arguments)


class Pod(Node):
    def __init__(self, cluster, roles="meta,data,query", settings="", zone=""):
        super().__init__(cluster, roles, settings)
        self.name, self.zone, self.seeds = f"db-{self.number - 1}", zone, []
        self.secret_file, self.status_port = cluster.folder / "secret", self.reserve_port()
        cluster.nodes.append(self)
        cluster.stack.callback(self.stop)

    def reserve_port(self):
        reserved = self.cluster.stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return reserved.getsockname()[1]

    def put_behind_link(self, round_trip_seconds=0):
        self.link = Tap(self.rpc_port, 1e9, round_trip_seconds)
        self.address = f"127.0.0.1:{self.link.port}"

    def launch(self):
        command = [self.binary, "run", "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--roles", self.roles]
        command += ["--rpc-addr", f"127.0.0.1:{self.rpc_port}", "--advertised-addr", self.address, "--zone", self.zone]
        command += ["--config", self.folder / "settings.toml", "--data-dir", self.folder / "data", "--node-name", self.name]
        command += ["--cluster-secret-file", self.secret_file, "--join", ",".join(seed.address for seed in self.seeds)]
        with open(self.folder / "log", "w") as log:
            variables = {**environment(not self.seeds), "CNOSDB_STATUS_ADDR": f"127.0.0.1:{self.status_port}"}
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=variables)

    def wait_until_started(self):
        watchdog, said = threading.Timer(60, self.process.kill), ""
        watchdog.start()
        for line in self.process.stdout:
            said += line
            if line.startswith("Ready"):
                break
        watchdog.cancel()
        if "Ready" not in said:
            raise RuntimeError(f"{self.name} ended with {self.process.wait()}: {self.log()[-3000:]}")
        self.id = re.search(r"^Node (\d+)", said, re.MULTILINE)[1]
        self.url = servers.url_of(re.search(r" -p (\d+)", said)[1])
        self.http = "http://" + re.search(r"^HTTP.*?(127\.0\.0\.1:\d+)", said, re.MULTILINE)[1]

    def start(self):
        start(self)

    def is_ready(self):
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{self.status_port}/health/ready"):
            return True
        return False

    def log(self):
        return (self.folder / "log").read_text()

    def add_settings(self, lines):
        with open(self.folder / "settings.toml", "a") as settings:
            print(lines, file=settings)

    def wipe(self):
        self.stop()
        shutil.rmtree(self.folder / "data")

    def reload(self, message):
        """Sends SIGHUP, and waits until the log has a message once more."""
        before = self.log().count(message)
        self.process.send_signal(signal.SIGHUP)
        eventually(lambda: self.log().count(message) > before)

    def nodes(self):
        with psycopg.connect(self.url, autocommit=True) as db:
            return rows(db, "SHOW NODES")


def start(*pods):
    for pod in pods:
        pod.launch()
    for pod in pods:
        pod.wait_until_started()


class PodTest(unittest.TestCase):
    def pods(self, count, settings="", zones=(), default_replicas=3):
        """Returns nodes that have not started, and whose seeds are the first three."""
        self.cluster = self.enterContext(Cluster(os.path.abspath(sys.argv[1])))
        zones = itertools.chain(zones, itertools.repeat(""))
        pods = [Pod(self.cluster, settings=f"default_replicas = {default_replicas}\n{settings}\n", zone=next(zones)) for _ in range(count)]
        for pod in pods:
            pod.seeds = pods[:3]
        return pods

    @contextlib.contextmanager
    def writing(self, pods):
        """Writes to the table `t` through all nodes. Afterwards each node that runs must have every acknowledged row."""
        pods[0].connect().execute("CREATE TABLE t (v BIGINT, TAGS(k))")
        acknowledged, failures, stop, values = set(), [], threading.Event(), itertools.count()

        def write(pod):
            while not stop.wait(0.05):
                try:
                    with psycopg.connect(pod.url, autocommit=True) as db:
                        while not stop.wait(0.05):
                            value = next(values)
                            db.execute("INSERT INTO t (time, k, v) VALUES (to_timestamp(%s), %s, %s)", (value, TAG, value))
                            acknowledged.add(value)
                except psycopg.Error as error:
                    failures.append(error)

        def go_on():
            count = len(acknowledged)
            eventually(lambda: len(acknowledged) >= count + 2 * len(pods))

        self.go_on, self.failures = go_on, failures
        threads = [threading.Thread(target=write, args=(pod,)) for pod in pods]
        for thread in threads:
            thread.start()
        try:
            go_on()
            yield
            go_on()
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        for pod in pods:
            if pod.process:
                self.assertEqual(acknowledged - {value for (value,) in pod.connect().execute("SELECT v FROM t")}, set())


def main():
    if not unittest.main(argv=sys.argv[:1] + sys.argv[2:], exit=False).result.wasSuccessful():
        sys.exit(1)
    print("ok")
