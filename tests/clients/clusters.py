"""A cluster for a test: processes on loopback that can be paused and killed, with slow links between them if asked."""

import asyncio
import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess
import tempfile
import threading
import time

import psycopg
import servers

PIECE_BYTES = 64 << 10
#: What a link queues before it makes a sender wait.
QUEUE_SECONDS = 0.02
POLL_SECONDS = 0.03
SOCKET_SEARCHES = 5


class Link:
    """The line into a node. All its connections share one rate in each direction."""

    def __init__(self, target_port, bits_per_second, round_trip_seconds):
        self.target_port, self.bytes_per_second, self.delay = target_port, bits_per_second / 8, round_trip_seconds / 2
        self.free_at, self.bytes = {"in": 0.0, "out": 0.0}, 0
        self.shut_out = None
        self.loop = asyncio.new_event_loop()
        self.server = self.loop.run_until_complete(asyncio.start_server(self.connect, "127.0.0.1", 0))
        self.port = self.server.sockets[0].getsockname()[1]
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def cut_off(self, node):
        """Loses all that a node sends over this link, and all that is sent back."""
        self.shut_out = node

    def is_lost(self, source_port):
        return self.shut_out is not None and self.shut_out.has_socket(source_port)

    async def connect(self, reader, writer):
        port = writer.get_extra_info("peername")[1]
        with contextlib.suppress(OSError), contextlib.closing(writer):
            target_reader, target_writer = await asyncio.open_connection("127.0.0.1", self.target_port)
            await asyncio.gather(self.carry(reader, target_writer, "in", port), self.carry(target_reader, writer, "out", port))

    async def carry(self, reader, writer, direction, source_port):
        def deliver(piece):
            if not writer.is_closing() and not self.is_lost(source_port):
                writer.write(piece)

        with contextlib.suppress(OSError):
            while piece := await reader.read(PIECE_BYTES):
                self.bytes += len(piece)
                sent = max(self.loop.time(), self.free_at[direction]) + len(piece) / self.bytes_per_second
                self.free_at[direction] = sent
                self.loop.call_at(sent + self.delay, deliver, piece)
                await asyncio.sleep(sent - QUEUE_SECONDS - self.loop.time())
        self.loop.call_at(max(self.loop.time(), self.free_at[direction]) + 2 * self.delay, writer.close)


def released_binary(variable, release):
    path = os.environ.get(variable, "")
    assert os.path.isfile(path), f"set {variable} to the path of the binary of {release}"
    return os.path.abspath(path)


def last_binary():
    """Returns the only release whose nodes may run beside those of this one."""
    return released_binary("CNOSDB_LAST_BINARY", "0.5.0")


def old_binary(release):
    """Returns an earlier release, whose data this one opens."""
    return released_binary("CNOSDB_OLD_BINARY", release)


def environment(may_found):
    """Returns the variables of a node. Releases without `--found` would refuse the flag, but ignore its variable."""
    return {**os.environ, "CNOSDB_FOUND": "true" if may_found else "false"}


class Node:
    def __init__(self, cluster, roles, settings):
        self.cluster, self.binary, self.roles, self.process = cluster, cluster.binary, roles, None
        self.number = len(cluster.nodes) + 1
        self.folder = cluster.folder / f"node{self.number}"
        self.folder.mkdir()
        # Three replicas of every database would triple the cost of most tests.
        if "default_replicas" not in settings:
            settings = f"default_replicas = 1\n{settings}"
        (self.folder / "settings.toml").write_text(f"[cluster]\nbalance_seconds = 86400\n{settings}")
        # The port stays bound, so that nobody else is given it while the node is down.
        self.reserved = cluster.stack.enter_context(socket.socket())
        self.reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reserved.bind(("127.0.0.1", 0))
        self.rpc_port = self.reserved.getsockname()[1]
        self.link = Link(self.rpc_port, *cluster.link) if cluster.link else None
        self.address = f"127.0.0.1:{self.link.port if self.link else self.rpc_port}"

    def start(self):
        command = [self.binary, "run", "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--roles", self.roles]
        command += ["--rpc-addr", f"127.0.0.1:{self.rpc_port}", "--advertised-addr", self.address]
        command += ["--config", self.folder / "settings.toml", "--data-dir", self.folder / "data"]
        command += ["--cluster-secret-file", self.cluster.folder / "secret", "--log", "error,openraft=off"]
        if self.number > 1:
            command += ["--join", ",".join(node.address for node in self.cluster.nodes if node is not self)]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment(self.number == 1))
        said = ""
        for line in self.process.stdout:
            said += line
            if line.startswith("Ready"):
                break
        else:
            raise RuntimeError(f"node {self.number} ended with {self.process.wait()}")
        if "query" in self.roles:
            self.url = servers.url_of(re.search(r" -p (\d+)", said)[1])
            self.http = "http://" + re.search(r"^HTTP.*?(127\.0\.0\.1:\d+)", said, re.MULTILINE)[1]

    def connect(self, **options):
        """Opens a connection whose attribute `warnings` collects the warnings that it gets."""
        db = psycopg.connect(self.url, autocommit=True, **options)
        db.warnings = warnings = []
        db.add_notice_handler(lambda notice: notice.severity == "WARNING" and warnings.append(notice.message_primary))
        self.cluster.stack.callback(db.close)
        return db

    def has_socket(self, port):
        """Returns whether a port on loopback belongs to this node's process."""
        process = pathlib.Path(f"/proc/{self.process.pid}") if self.process else None
        # The list skips lines while sockets come and go, and other connections may have the same port.
        for _ in range(SOCKET_SEARCHES if process else 0):
            with contextlib.suppress(OSError):
                lines = [line.split() for line in (process / "net/tcp").read_text().splitlines() if f": 0100007F:{port:04X} " in line]
                if sockets := {f"socket:[{columns[9]}]" for columns in lines if columns[9] != "0"}:
                    return any(os.path.realpath(file).rsplit("/", 1)[-1] in sockets for file in (process / "fd").iterdir())
        return False

    @contextlib.contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        # Its other threads go on answering until one of them has had a turn to take the signal.
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def stop(self, how=signal.SIGKILL):
        if self.process:
            self.process.send_signal(how)
            self.process.communicate()
            self.process = None


class Cluster:
    """`link` is the rate in bits a second and the round trip in seconds of the line into each node."""

    def __init__(self, binary, link=None):
        self.binary, self.link, self.nodes, self.stack = binary, link, [], contextlib.ExitStack()
        self.folder = pathlib.Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        (self.folder / "secret").write_text("s" * 32)
        (self.folder / "secret").chmod(0o600)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stack.close()

    def add(self, roles="meta,data,query", settings=""):
        """Starts a node. `settings` are lines of the section [cluster]; `default_replicas = 0` gives the real default."""
        node = Node(self, roles, settings)
        self.nodes.append(node)
        self.stack.callback(node.stop)
        node.start()
        return node


def rows(db, query):
    """Returns the rows of a query as dictionaries."""
    cursor = db.execute(query)
    return [dict(zip((column.name for column in cursor.description), row)) for row in cursor]


def until(is_done, seconds=60):
    """Asks until something is so, and leaves the processor to the servers in between."""
    deadline = time.monotonic() + seconds
    while not is_done():
        assert time.monotonic() < deadline, f"not within {seconds} s"
        time.sleep(POLL_SECONDS)
