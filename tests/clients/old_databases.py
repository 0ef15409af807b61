"""PostgreSQL, MariaDB and MySQL as databases to move from, each on a free port and in a directory of its own."""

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
MYSQL = pathlib.Path.home() / ".cache/cnosdb/mysql"


@contextlib.contextmanager
def installed_postgres(version):
    """Yields the programs of a version of PostgreSQL, which micromamba installs, or else those of the system."""
    with tempfile.TemporaryDirectory() as folder:
        if version:
            os.chmod(folder, 0o755)
            create = ["micromamba", "create", "-y", "-q", "-p", f"{folder}/pg", "--override-channels", "-c", "conda-forge"]
            subprocess.run([*create, f"postgresql={version}"], check=True)
        yield f"{folder}/pg/bin" if version else servers.postgres_binaries()


@contextlib.contextmanager
def publisher(fsync="off", version=None):
    """Starts a PostgreSQL that asks the user `reader` for a password. Yields a connection of root."""
    settings = ["wal_level=logical", "max_replication_slots=20", "max_wal_senders=20"]
    with installed_postgres(version) as programs, servers.postgres(fsync, settings, programs) as url, psycopg.connect(url, autocommit=True) as db:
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
    SERVER, CLIENT = "sbin/mariadbd", "bin/mariadb"

    def __init__(self, stack, *options):
        self.base = self.find()
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        reserved = stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        self.port, self.socket = reserved.getsockname()[1], f"{folder}/socket"
        common = ["--no-defaults", f"--basedir={self.base}", f"--datadir={folder}/data", f"--tmpdir={folder}"]
        common += ["--innodb-use-native-aio=0", "--skip-name-resolve"]
        common += self.initialize(common)
        listen = ["--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={self.socket}", f"--user={getpass.getuser()}"]
        server = stack.enter_context(subprocess.Popen([self.base / self.SERVER, *common, *listen, *options], stderr=subprocess.PIPE, text=True))
        stack.callback(server.kill)
        assert any("ready for connections" in line for line in server.stderr)
        threading.Thread(target=server.stderr.read, daemon=True).start()

    def find(self):
        installer = shutil.which("mariadb-install-db", path=f"{os.environ['PATH']}:{servers.UNPACKED}/usr/bin")
        assert installer, "make test-all installs MariaDB"
        return pathlib.Path(installer).resolve().parent.parent

    def initialize(self, common):
        """Makes the data directory. Returns further options of the server."""
        own = ["--innodb-log-file-size=4M"]
        options = ["--auth-root-authentication-method=normal", "--skip-test-db", "--force"]
        subprocess.run([self.base / "bin/mariadb-install-db", *common, *own, *options], check=True, capture_output=True)
        return own

    def execute(self, statements):
        client = [self.base / self.CLIENT, "--no-defaults", f"--socket={self.socket}", "--user=root", "--default-character-set=utf8mb4"]
        subprocess.run(client, input=statements.encode(), check=True)


class Mysql(Mariadb):
    SERVER, CLIENT = "bin/mysqld", "bin/mysql"

    def find(self):
        if not (MYSQL / self.SERVER).exists():
            channel = ["--override-channels", "-c", "conda-forge"]
            subprocess.run(["micromamba", "create", "-y", "-q", "-p", MYSQL, *channel, "mysql-server", "mysql-client"], check=True)
        return MYSQL

    def initialize(self, common):
        subprocess.run([self.base / self.SERVER, *common, "--initialize-insecure"], check=True, capture_output=True)
        return ["--mysqlx=off", "--sql-mode="]
