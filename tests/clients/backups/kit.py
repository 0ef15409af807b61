"""A cluster whose nodes can be killed and started again, and what the tests of backups ask of it."""

import contextlib
import pathlib
import re
import socket
import subprocess
import tempfile
import time

import psycopg


class Cluster:
    """Nodes on free ports that share a text of settings."""

    def __init__(self, binary, count, settings=""):
        self.binary, self.kept = binary, tempfile.TemporaryDirectory()
        self.folder = pathlib.Path(self.kept.name)
        (self.folder / "secret").write_text("s" * 32)
        (self.folder / "settings").write_text(settings)
        self.processes, self.ports = [None] * count, [None] * count
        # A port stays bound, so that nobody else is given it while its node is down.
        self.reserved = [socket.socket() for _ in range(count if count > 1 else 0)]
        for reserved in self.reserved:
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            stack.push(self)
            for node in range(len(self.ports)):
                self.start(node)
            stack.pop_all()
        return self

    def __exit__(self, failure, *_):
        for node in range(len(self.ports)):
            self.kill(node)
            if failure and (log := self.folder / f"log{node}").exists():
                print(f"log of node {node}:", *log.read_text().splitlines()[-15:], sep="\n")
        for reserved in self.reserved:
            reserved.close()
        self.kept.cleanup()

    def start(self, node):
        command = [self.binary, "run", "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"]
        command += ["--data-dir", self.folder / f"data{node}", "--config", self.folder / "settings"]
        addresses = [f"127.0.0.1:{reserved.getsockname()[1]}" for reserved in self.reserved]
        if addresses:
            command += ["--rpc-addr", addresses[node], "--cluster-secret-file", self.folder / "secret"]
            command += ["--join", addresses[0]] if node else ["--found"]
        with open(self.folder / f"log{node}", "a") as log:
            self.processes[node] = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        ready = next(line for line in self.processes[node].stdout if line.startswith("Ready"))
        self.ports[node] = re.search(r" -p (\d+)", ready)[1]

    def kill(self, node):
        if self.processes[node]:
            self.processes[node].kill()
            self.processes[node].communicate()
            self.processes[node] = None

    def connect(self, node=0, user="root", tenant="cnosdb"):
        return psycopg.connect(f"postgresql://{user}@127.0.0.1:{self.ports[node]}/{tenant}", autocommit=True)

    def staged(self):
        return list(self.folder.glob("data*/restore/*"))


def store_settings(folder):
    return f'[stores.archive]\nurl = "{folder}"\n'


def rows(db, text):
    return db.execute(text).fetchall()


def records(db, text):
    answer = db.execute(text)
    return [dict(zip([column.name for column in answer.description], row)) for row in answer]


def refused(db, text, sqlstate):
    """Returns the message of a statement that must fail."""
    try:
        db.execute(text)
    except psycopg.Error as error:
        assert error.sqlstate == sqlstate, f"{text}: {error.sqlstate} {error}"
        return str(error)
    raise AssertionError(f"{text} did not fail")


def wait_until(holds, seconds=90):
    deadline = time.monotonic() + seconds
    while not (found := holds()):
        assert time.monotonic() < deadline, "the condition does not come true"
        time.sleep(0.05)
    return found
