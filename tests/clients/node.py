"""One CnosDB process for a test that needs its ports, its log or its pid."""

import contextlib
import ctypes
import pathlib
import re
import subprocess
import tempfile
import time

import psycopg
import requests


class Node:
    """Keeps its data in `folder`, also across `stop` and `start`."""

    def __init__(self, binary, folder):
        self.binary, self.folder = binary, pathlib.Path(folder)
        self.cli = str(pathlib.Path(binary).with_name("cnosdb-cli"))

    def start(self, wrapper=()):
        """Starts the server, through a command such as `prlimit` if one is given."""
        command = [*wrapper, self.binary, "run", "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"]
        command += ["--log", "info,openraft=off", "--data-dir", self.folder / "data", "--config", self.folder / "settings"]
        with open(self.folder / "log", "w") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        for line in self.process.stdout:
            if line.startswith("HTTP"):
                self.http = "http://127.0.0.1:" + line.rsplit(":", 1)[1].strip()
            if line.startswith("Ready"):
                self.port = int(re.search(r" -p (\d+)", line)[1])
                self.url = f"postgresql://root@127.0.0.1:{self.port}/cnosdb"
                return
        raise RuntimeError(self.log())

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0, self.log()

    def cpu_seconds(self):
        """Returns the CPU time of the process so far, finer than /proc has it."""
        clock = ctypes.c_int()
        assert ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)) == 0
        return time.clock_gettime(clock.value)

    def log(self):
        return (self.folder / "log").read_text()

    def connect(self, **options):
        return psycopg.connect(self.url, autocommit=True, **options)

    def post(self, status, path, body, **options):
        body = body.encode() if isinstance(body, str) else body
        answer = requests.post(self.http + path, body, **options)
        assert answer.status_code == status, (path, body[:200], options, answer.status_code, answer.text)
        return answer

    def influxql(self, text, db="public", **parameters):
        """Returns the series of one statement."""
        answer = requests.post(f"{self.http}/query", params={"db": db, "epoch": "s", **parameters}, data={"q": text})
        (result,) = answer.json()["results"]
        assert "error" not in result, (text, result)
        return result.get("series", [])


@contextlib.contextmanager
def started(binary, settings="", wrapper=()):
    """Yields a running node. `FOLDER` in its settings stands for its folder."""
    with tempfile.TemporaryDirectory() as folder:
        node = Node(binary, folder)
        (node.folder / "settings").write_text(settings.replace("FOLDER", folder))
        node.start(wrapper)
        try:
            yield node
        finally:
            node.process.kill()
            node.process.wait()


def refusal(connection, statement):
    """Returns the SQLSTATE that a statement fails with."""
    try:
        connection.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate
    raise AssertionError(f"not refused: {statement}")


def has_to_wait(connection, statement):
    """Returns whether a statement waits for the lock of another session, in which case it gives up."""
    connection.execute("SET lock_timeout = 50")
    try:
        connection.execute(statement)
    except psycopg.errors.LockNotAvailable:
        return True
    finally:
        connection.execute("RESET lock_timeout")
    return False


def run_tests(names, *arguments):
    """Calls the functions `test_…` among a module's globals."""
    for name, test in list(names.items()):
        if name.startswith("test_"):
            test(*arguments)
