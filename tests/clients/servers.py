"""Servers for a test, each on a free port and in a folder of its own. Both have the user root and the database cnosdb."""

import contextlib
import glob
import os
import pwd
import re
import shutil
import socket
import subprocess
import tempfile
import threading
import urllib.request

# Where scripts/install-test-tools.sh unpacks the servers that the machine lacks.
UNPACKED = os.path.expanduser("~/.cache/cnosdb/servers")


def url_of(port):
    return f"postgresql://root@127.0.0.1:{port}/cnosdb"


def postgres_binaries():
    """Returns the directory of PostgreSQL's programs, installed or else unpacked, or None."""
    pattern = "/usr/lib/postgresql/*/bin/initdb"
    found = glob.glob(pattern) or glob.glob(glob.escape(UNPACKED) + pattern)
    return max(map(os.path.dirname, found), default=None)


@contextlib.contextmanager
def postgres(fsync="off", settings=(), binaries=None, primary=None):
    """Starts PostgreSQL and yields its URL. With the URL of a `primary`, it is a standby of that."""
    binaries = binaries or postgres_binaries()
    assert binaries, "make test-all installs PostgreSQL"
    with tempfile.TemporaryDirectory() as folder:
        become = []
        if os.getuid() == 0:
            # It refuses to be run by root.
            if binaries.startswith(UNPACKED):
                # There is no user postgres then, and other users cannot enter root's home.
                user = pwd.getpwnam("nobody")
                for part in "usr/lib/postgresql", "usr/share/postgresql":
                    shutil.copytree(f"{UNPACKED}/{part}", f"{folder}/{part}", symlinks=True)
                binaries = folder + binaries.removeprefix(UNPACKED)
            else:
                user = pwd.getpwnam("postgres")
            os.chown(folder, user.pw_uid, user.pw_gid)
            become = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]

        def run(program, *arguments):
            command = [*become, os.path.join(binaries, program), *arguments]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL, cwd=folder)

        if primary:
            run("pg_basebackup", "-D", "data", "-d", primary, "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
        else:
            run("initdb", "-D", "data", "--locale=C.UTF-8", "-U", "root", "--auth=trust", "--no-sync")
        # The port stays bound until the server has it, so that nobody else is given it.
        with socket.socket() as reserved:
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            port = reserved.getsockname()[1]
            options = f"-h 127.0.0.1 -p {port} -k {folder} -c fsync={fsync} -c timezone=UTC -c jit=off"
            options += "".join(f" -c {setting}" for setting in settings)
            run("pg_ctl", "-D", "data", "-w", "-l", "log", "-o", options, "start")
        try:
            if not primary:
                run("createdb", "-h", folder, "-p", str(port), "-U", "root", "cnosdb")
            yield url_of(port)
        finally:
            run("pg_ctl", "-D", "data", "-w", "-m", "immediate", "stop")


@contextlib.contextmanager
def cnosdb_http(binary):
    """Starts CnosDB and yields the URL of its HTTP API."""
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        with cnosdb(binary, address):
            yield f"http://{address}"


@contextlib.contextmanager
def cnosdb(binary, http_address="127.0.0.1:0"):
    """Starts CnosDB and yields its URL."""
    with tempfile.TemporaryDirectory() as folder:
        addresses = ["--pg-addr", "127.0.0.1:0", "--http-addr", http_address]
        command = [binary, "run", *addresses, "--log", "error,openraft=off", "--data-dir", folder]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            try:
                ready = next(line for line in server.stdout if line.startswith("Ready"))
                yield url_of(re.search(r" -p (\d+)", ready)[1])
            finally:
                server.kill()


@contextlib.contextmanager
def influxdb(folder=None, backup_port=0):
    """Starts InfluxDB 1.x without usage reporting and yields its URL. It keeps its files in `folder`, if one is given."""
    with contextlib.nullcontext(folder) if folder else tempfile.TemporaryDirectory() as folder:
        settings = {
            "REPORTING_DISABLED": "true",
            "BIND_ADDRESS": f"127.0.0.1:{backup_port}",
            "HTTP_BIND_ADDRESS": "127.0.0.1:0",
            "HTTP_LOG_ENABLED": "false",
            "DATA_QUERY_LOG_ENABLED": "false",
            "COORDINATOR_WRITE_TIMEOUT": "2m",
            "MONITOR_STORE_ENABLED": "false",
            "META_DIR": f"{folder}/meta",
            "DATA_DIR": f"{folder}/data",
            "DATA_WAL_DIR": f"{folder}/wal",
        }
        environment = {**os.environ, **{f"INFLUXDB_{name}": value for name, value in settings.items()}}
        command = ["influxd", "run", "-config", os.devnull]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as server:
            try:
                listening = next(line for line in server.stdout if "Listening on HTTP" in line)
                # It would stop once nobody reads its log.
                threading.Thread(target=server.stdout.read, daemon=True).start()
                yield "http://" + re.search(r"127\.0\.0\.1:\d+", listening)[0]
            finally:
                server.kill()


@contextlib.contextmanager
def http_server(command, ready):
    """Starts `command(folder, address)`, waits until the path `ready` answers, and yields its URL."""
    with tempfile.TemporaryDirectory() as folder, socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        with subprocess.Popen(command(folder, address), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=folder) as server:
            try:
                for _ in range(1_200):
                    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{address}{ready}"):
                        break
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        raise RuntimeError(f"{server.args[0]} ended with {server.wait(0.05)}")
                yield f"http://{address}"
            finally:
                server.kill()


def cnosdb_http(binary):
    """Starts CnosDB and yields the URL of its HTTP port."""
    binary = os.path.abspath(binary)
    return http_server(lambda folder, address: [binary, "run", "--pg-addr", "127.0.0.1:0", "--http-addr", address, "--data-dir", folder], "/ping")


def prometheus():
    """Starts a Prometheus that scrapes nothing and takes remote writes, and yields its URL."""
    options = [f"--config.file={os.devnull}", "--web.enable-remote-write-receiver"]
    return http_server(lambda folder, address: ["prometheus", *options, f"--storage.tsdb.path={folder}", f"--web.listen-address={address}"], "/-/ready")
