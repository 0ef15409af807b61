"""The container's start script gives root a password, and serves both IPv6 and IPv4: first_password.py CNOSDB_BINARY"""

import contextlib
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

from pods import main

START = pathlib.Path(__file__).resolve().parents[2] / "packaging/container-start.sh"


class Container(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {
            "PATH": f"{pathlib.Path(sys.argv[1]).resolve().parent}:{os.environ['PATH']}",
            "HOME": self.home,
            "CNOSDB_DATA_DIR": self.home,
            "CNOSDB_CONFIG": START.with_name("container.toml"),
            "CNOSDB_PG_ADDR": "[::]:0",
            "CNOSDB_HTTP_ADDR": "127.0.0.1:0",
            "CNOSDB_LOG": "error",
        }

    @contextlib.contextmanager
    def running(self, *command):
        with subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as server:
            try:
                self.port = re.search(r" -p (\d+)", next(line for line in server.stdout if line.startswith("Ready")))[1]
                yield
            finally:
                server.terminate()

    def admits(self, host="127.0.0.1", **variables):
        command = [START, "cnosdb-cli", "-h", host, "-p", self.port, "-wc", "SELECT 1"]
        return subprocess.run(command, env=self.environment | variables, capture_output=True, check=False).returncode == 0

    def test_a_new_volume_gets_a_password_that_only_the_containers_user_knows(self):
        for command in [START, "cnosdb", "run", "--log", "error"], [START]:
            with self.running(*command):
                file = self.home / "root-password"
                self.assertEqual(file.stat().st_mode & 0o777, 0o600)
                self.assertEqual([self.admits(), self.admits(PGPASSFILE=os.devnull)], [True, False])
                self.assertTrue(self.admits(PGPASSFILE=os.devnull, PGPASSWORD=file.read_text()))

    def test_an_existing_volume_keeps_its_logins_and_loopback_counts_as_local(self):
        with self.running("cnosdb", "run"):
            pass
        with self.running(START):
            self.assertTrue(self.admits())
            self.assertFalse((self.home / "root-password").exists())


if __name__ == "__main__":
    main()
