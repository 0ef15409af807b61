#!/usr/bin/env python3
"""Ordinary tables beside PostgreSQL: a bulk load, reads by key, single-row commits. Then joins of CnosDB's series with one.

    bench/ordinary.py CNOSDB_BINARY [ROWS]

Both servers are started here, and both sync each commit. Commits are sent by pgbench.
"""

import pathlib
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time

import psycopg

from nodes import start

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers  # noqa: E402

CLIENTS = 16
DEVICES = 4_000
JOINED = "SELECT avg(value) FROM readings r JOIN sensors s ON s.name = r.sensor WHERE s.building = 7"
WRITTEN_OUT = "SELECT avg(value) FROM readings WHERE sensor IN ({})".format(", ".join(f"'s{n}'" for n in range(7, DEVICES, 100)))
NEWEST = """SELECT s.sensor, n.value FROM (SELECT DISTINCT sensor FROM readings) s,
    LATERAL (SELECT value FROM readings r WHERE r.sensor = s.sensor ORDER BY time DESC LIMIT 1) n"""


def median_ms(work, runs):
    def once():
        begun = time.perf_counter()
        work()
        return 1e3 * (time.perf_counter() - begun)

    return statistics.median(once() for _ in range(runs))


def measure(name, url, rows):
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE items (id bigserial PRIMARY KEY, name text NOT NULL, site int, price float8)")
        text = "".join(f"item {n}\t{n % 1000}\t{n / 8}\n" for n in range(rows)).encode()

        def load():
            with connection.cursor().copy("COPY items (name, site, price) FROM STDIN") as copy:
                copy.write(text)

        loaded = rows / median_ms(load, 1) * 1e3
        read = median_ms(lambda: connection.execute("SELECT * FROM items WHERE id = %s", [random.randint(1, rows)]).fetchone(), 1_000)
    script = "INSERT INTO items (name, site, price) VALUES ('one', :client_id, 1.5);"
    command = ["pgbench", "-n", "-M", "prepared", "-c", str(CLIENTS), "-T", "5", "-f", "-", url]
    commits = float(re.search(r"tps = ([\d.]+)", subprocess.run(command, input=script, text=True, capture_output=True, check=True).stdout)[1])
    print(f"{name}: COPY {loaded:,.0f} rows a second; a read by key {read:.2f} ms; {commits:,.0f} commits a second")


def joins(url):
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE TABLE sensors (name text PRIMARY KEY, building int)")
        connection.execute(f"INSERT INTO sensors SELECT 's' || n, n % 100 FROM generate_series(0, {DEVICES - 1}) g(n)")
        connection.execute("CREATE TABLE readings (value DOUBLE, TAGS(sensor))")
        connection.execute(f"""INSERT INTO readings SELECT to_timestamp(1767225600 + n / {DEVICES} * 60), 's' || n % {DEVICES}, n % 97
            FROM generate_series(0, {DEVICES * 500 - 1}) g(n)""")
        assert connection.execute(JOINED).fetchall() == connection.execute(WRITTEN_OUT).fetchall()
        for name, query in (("join with a building", JOINED), ("its sensors written out", WRITTEN_OUT), ("newest row of each, by LATERAL", NEWEST)):
            print(f"{name}: {median_ms(lambda: connection.execute(query).fetchall(), 21):.1f} ms")


def main():
    rows = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
    with servers.postgres(fsync="on") as url:
        measure("PostgreSQL", url, rows)
    with tempfile.TemporaryDirectory() as folder:
        [(server, port)] = start(sys.argv[1], folder, 1)
        try:
            measure("CnosDB", servers.url_of(port), rows)
            joins(servers.url_of(port))
        finally:
            server.terminate()
            server.wait()


if __name__ == "__main__":
    main()
