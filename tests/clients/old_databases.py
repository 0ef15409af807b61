"""PostgreSQL and MariaDB as databases to move from, each on a free port and in a directory of its own."""

import contextlib
import getpass
import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import threading

import psycopg
import servers

PASSWORD = "it's s3cret"


@contextlib.contextmanager
def publisher(fsync="off"):
    """Starts a PostgreSQL that asks the user `reader` for a password. Yields a connection of root."""
    settings = ["wal_level=logical", "max_replication_slots=20", "max_wal_senders=20"]
    with servers.postgres(fsync, settings) as url, psycopg.connect(url, autocommit=True) as db:
        db.execute(f"CREATE USER reader REPLICATION PASSWORD $${PASSWORD}$$ IN ROLE pg_read_all_data")
        rules = pathlib.Path(db.execute("SHOW hba_file").fetchone()[0])
        rules.write_text("host all reader 127.0.0.1/32 scram-sha-256\n" + rules.read_text())
        db.execute("SELECT pg_reload_conf()")
        yield db


def pgbench(db, *arguments):
    """Returns the command that runs pgbench in the database of a connection."""
    login = ["-h", "127.0.0.1", "-p", str(db.info.port), "-U", "root"]
    return [f"{servers.postgres_binaries()}/pgbench", *login, *arguments, db.info.dbname]


class Mariadb:
    def __init__(self, stack, *options):
        installer = shutil.which("mariadb-install-db", path=f"{os.environ['PATH']}:{servers.UNPACKED}/usr/bin")
        assert installer, "make test installs MariaDB"
        self.base = pathlib.Path(installer).resolve().parent.parent
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        reserved = stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        self.port, self.socket = reserved.getsockname()[1], f"{folder}/socket"
        common = ["--no-defaults", f"--basedir={self.base}", f"--datadir={folder}/data", f"--tmpdir={folder}"]
        common += ["--innodb-log-file-size=4M", "--innodb-use-native-aio=0", "--skip-name-resolve"]
        subprocess.run([installer, *common, "--auth-root-authentication-method=normal", "--skip-test-db", "--force"], check=True, capture_output=True)
        listen = ["--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={self.socket}", f"--user={getpass.getuser()}"]
        server = stack.enter_context(subprocess.Popen([self.base / "sbin/mariadbd", *common, *listen, *options], stderr=subprocess.PIPE, text=True))
        stack.callback(server.kill)
        assert any("ready for connections" in line for line in server.stderr)
        threading.Thread(target=server.stderr.read, daemon=True).start()

    def execute(self, statements):
        client = [self.base / "bin/mariadb", "--no-defaults", f"--socket={self.socket}", "--user=root", "--default-character-set=utf8mb4"]
        subprocess.run(client, input=statements.encode(), check=True)
