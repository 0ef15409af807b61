#!/usr/bin/env python3
"""Moving in and out: InfluxDB 1.x stores the rows of TSBS cpu-only. COPY INTO DATABASE loads its folder, COPY INTO writes the rows
as line protocol, and these lines are loaded by COPY INTO DATABASE and, as the plain way, over HTTP.
Prints field values per second, server CPU-seconds per million values, and the speed relative to HTTP.

    bench/move_in.py BINARY [HOSTS [HOURS]]

Needs influxd and psycopg.
"""

import contextlib
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

import psycopg

from peers import lines
from side_by_side import cpu_seconds
from tsbs import CPU, FIELDS, batches

sys.path.append(str(pathlib.Path(__file__).parent.parent / "tests/clients"))
import influx_folder
import servers

REQUEST_BYTES = 4 << 20


def fill_influxdb(folder, hosts, hours):
    """Leaves TSM files in `folder`. Returns the number of values."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
    rows = 0
    with servers.influxdb(folder, port) as url, tempfile.TemporaryDirectory() as backup:
        influx_folder.query(url, "CREATE DATABASE tsbs")
        for text in batches(hosts, hours):
            body = lines(CPU, text, "0" * 9)
            rows += body.count(b"\n")
            urllib.request.urlopen(f"{url}/write?db=tsbs", body).close()
        # A backup makes InfluxDB write what it has in memory to TSM files.
        subprocess.run(["influxd", "backup", "-host", f"127.0.0.1:{port}", "-database", "tsbs", backup], check=True, capture_output=True)
    return rows * len(FIELDS)


@contextlib.contextmanager
def cnosdb(binary, folder):
    """Yields a connection, the URL of the HTTP port, and the process id."""
    addresses = ["--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"]
    with subprocess.Popen([binary, "run", *addresses, "--log", "error", "--data-dir", folder], stdout=subprocess.PIPE, text=True) as server:
        try:
            http = next(line for line in server.stdout if line.startswith("HTTP")).split()[-1]
            port = re.search(r" -p (\d+)", next(line for line in server.stdout if line.startswith("Ready")))[1]
            yield psycopg.connect(servers.url_of(port), autocommit=True), http, server.pid
        finally:
            server.kill()


def post(url, path):
    with open(path, "rb") as file:
        while body := file.read(REQUEST_BYTES) + file.readline():
            urllib.request.urlopen(urllib.request.Request(url, body, {"Authorization": "Basic cm9vdDo="})).close()


def main():
    binary, *size = sys.argv[1:]
    hosts, hours = [*map(int, size), *[100, 24][len(size) :]]
    with tempfile.TemporaryDirectory() as folder:
        files = pathlib.Path(folder, "files/cnosdb")
        values = fill_influxdb(files / "influxdb", hosts, hours)
        with cnosdb(binary, folder) as (db, http, pid):
            db.execute("CREATE DATABASE posted")
            copy = lambda what: lambda: db.execute(f"COPY INTO {what} FILE_FORMAT = (type = 'LINE_PROTOCOL')")
            ways = [
                ("in: folder of InfluxDB", copy("DATABASE tsbs FROM 'influxdb'")),
                ("out: line protocol", copy("'lines' FROM DATABASE tsbs")),
                ("in: line protocol", copy("DATABASE copied FROM 'lines'")),
                ("in: line protocol over HTTP", lambda: post(f"{http}/write?db=posted", files / "lines")),
            ]
            measured = []
            for name, run in ways:
                begin, cpu = time.monotonic(), cpu_seconds(pid)
                run()
                measured.append((name, time.monotonic() - begin, cpu_seconds(pid) - cpu))
                if len(measured) == 1:
                    peak_mb = int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) // 1024
            count = " + ".join(f"count({field})" for field in FIELDS)
            for database in ["tsbs", "copied", "posted"]:
                assert db.execute(f"SELECT {count} FROM {database}.cpu").fetchone() == (values,), database
        print(f"{values:,} values; the server's peak memory after loading the folder: {peak_mb} MB")
        for name, took, cpu in measured:
            print(f"{name:30}{values / took:14,.0f} values/s{cpu / values * 1e6:8.3f} CPU-s per M{measured[-1][1] / took:8.1f} x HTTP")


main()
