"""The server's Unix socket: unix_socket.py CNOSDB_BINARY"""

import contextlib
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import unittest

import psycopg
from pods import main


class Socket(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        # The port stays bound, so that nobody else is given it between two starts.
        reserved = self.enterContext(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        self.port = reserved.getsockname()[1]
        self.path, self.lock = (self.folder / f".s.PGSQL.{self.port}{suffix}" for suffix in ("", ".lock"))
        self.address = f"host={self.folder} port={self.port} user=root dbname=cnosdb"
        (self.folder / "settings").write_text(f"[pg]\nsocket_dir = '{self.folder}'")
        self.command = [sys.argv[1], "run", "--pg-addr", f"127.0.0.1:{self.port}", "--http-addr", "127.0.0.1:0", "--log", "error"]
        self.command += ["--data-dir", self.folder / "data", "--config", self.folder / "settings"]

    @contextlib.contextmanager
    def server(self):
        with subprocess.Popen(self.command, stdout=subprocess.PIPE, text=True) as process:
            try:
                self.assertTrue(any(line.startswith("Ready") for line in process.stdout))
                yield process
            finally:
                process.kill()

    def test_logins_follow_the_rules_of_loopback_also_after_a_crash(self):
        with self.server(), psycopg.connect(self.address, autocommit=True) as db:
            db.execute("ALTER USER root PASSWORD 'long-enough'")
        with self.server() as process:
            self.assertRaisesRegex(psycopg.OperationalError, "password", psycopg.connect, self.address)
            command = [pathlib.Path(sys.argv[1]).with_name("cnosdb-cli"), f"{self.address} password=long-enough"]
            self.assertEqual(subprocess.check_output([*command, "-Atc", "SELECT 42"]), b"42\n")
            process.terminate()
            self.assertEqual((process.wait(), list(self.folder.glob(".s.*"))), (0, []))

    def test_the_socket_or_the_lock_of_a_running_server_is_not_taken(self):
        def refusal():
            return subprocess.run(self.command, capture_output=True, text=True, check=False, timeout=60).stderr

        with socket.socket(socket.AF_UNIX) as other:
            other.bind(str(self.path))
            other.listen()
            self.assertIn("another server has this socket", refusal())
        theirs = f"{os.getpid()}\n/var/lib/postgresql/data\n"
        self.lock.write_text(theirs)
        self.assertIn("another server has this socket", refusal())
        self.assertEqual((self.path.is_socket(), self.lock.read_text()), (True, theirs))


if __name__ == "__main__":
    main()
