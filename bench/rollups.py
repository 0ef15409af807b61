#!/usr/bin/env python3
"""Window states: what they gain against rows, here and in DuckDB and ClickHouse, and what they cost.

    bench/rollups.py CNOSDB_BINARY [YEARS [HOSTS [DAYS]]]

One machine for YEARS (10), and HOSTS (40) for DAYS (30), with a row every 10 seconds. The goals are stated for 400 hosts.
Each is loaded twice, into a database with WINDOWS 'on' and one with 'off'. The peers run if their packages are installed.
Times are until the client has the answer. One of many rows is summed by the server.
"""

import math
import pathlib
import statistics
import sys
import tempfile
import time

import psycopg

from nodes import cpu_seconds, start

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers  # noqa: E402

START = 1_451_606_400
ROWS_A_DAY = 8_640
ROWS_AT_ONCE = 2_000_000
# A slow wave with noise, to one decimal, of the number n of a row.
USAGE = "round((50 + 30 * sin(n / 1375::double) + (n * n % 1009 + n * 7919 % 101) / 111::double) * 10) / 10"
BY_UNIT = "SELECT date_trunc('{unit}', time) AS w, avg(usage) AS a FROM {table} GROUP BY w"
BY_HOST = "SELECT count(*), sum(a) FROM (SELECT date_trunc('hour', time) AS w, host, avg(usage) AS a FROM {table} GROUP BY w, host) AS g"


def timed(ask, query):
    """Returns the median milliseconds of a query once it is warm, and its rows."""
    times, rows = [], None
    while len(times) < 5 or (len(times) < 25 and sum(times) < 1_000):
        begun = time.perf_counter()
        rows = ask(query)
        times.append(1e3 * (time.perf_counter() - begun))
    return statistics.median(times[2:]), list(rows)


def total(rows):
    return sum(float(row[-1]) for row in rows)


class Ours:
    """One of the two databases of a data set."""

    def __init__(self, server, connection, name, windows):
        self.server, self.connection, self.name, self.table = server, connection, name, f"{name}.cpu"
        connection.execute(f"CREATE DATABASE {name} WITH WINDOWS '{windows}'")
        connection.execute(f"CREATE TABLE {self.table} (usage DOUBLE, TAGS(host))")
        self.load_seconds = 0

    def ask(self, query):
        return self.connection.execute(query)

    def cpu_of(self, statement):
        before = cpu_seconds([self.server])
        self.connection.execute(statement)
        return cpu_seconds([self.server]) - before

    def load(self, hosts, first, end):
        self.load_seconds += self.cpu_of(f"""INSERT INTO {self.table} (time, host, usage)
            SELECT to_timestamp({START} + n / {hosts} * 10), 'host_' || n % {hosts}, {USAGE} FROM generate_series({first}, {end - 1}) AS g(n)""")

    def compact(self):
        return self.cpu_of(f"COMPACT DATABASE {self.name}")

    def bytes(self):
        return sum(int(line[4]) for line in self.ask("SHOW COMPACTIONS") if line[1] == self.name)


def peers(folder, hosts, rows):
    """Yields the name of each peer that is installed, and how to ask it for the same rows."""
    try:
        import duckdb
    except ImportError:
        print("  DuckDB is not installed")
    else:
        with duckdb.connect(f"{folder}/duckdb-{hosts}", config={"threads": 2}) as duck:
            duck.execute(f"""CREATE TABLE cpu AS SELECT make_timestamp(({START} + n // {hosts} * 10) * 1000000) AS time,
                'host_' || n % {hosts} AS host, {USAGE} AS usage FROM range({rows}) AS g(n); CHECKPOINT""")
            yield "DuckDB", lambda query: duck.execute(query).fetchall()
    try:
        from chdb import session
    except ImportError:
        print("  ClickHouse is not installed")
    else:
        with session.Session(f"{folder}/chdb-{hosts}") as click:
            click.query("CREATE TABLE cpu (time DateTime('UTC'), host LowCardinality(String), usage Float64) ENGINE = MergeTree ORDER BY (host, time)")
            click.query(f"""INSERT INTO cpu SELECT toDateTime({START} + intDiv(n, {hosts}) * 10), concat('host_', toString(n % {hosts})), {USAGE}
                FROM (SELECT number AS n FROM numbers({rows}))""")
            click.query("OPTIMIZE TABLE cpu FINAL")
            yield "ClickHouse", lambda query: [line.split(b"\t") for line in click.query(f"{query} SETTINGS max_threads = 2", "TSV").bytes().splitlines()]


def measure(server, connection, folder, hosts, days, queries):
    rows = hosts * days * ROWS_A_DAY
    print(f"{hosts} x {days} days, {rows:,} rows")
    on, off = (Ours(server, connection, f"{windows}_{hosts}_{days}", windows) for windows in ("on", "off"))
    for first in range(0, rows, ROWS_AT_ONCE):
        for ours in (on, off):
            ours.load(hosts, first, min(rows, first + ROWS_AT_ONCE))
    compacted, plain = on.compact(), off.compact()
    print(f"  states cost: disk {on.bytes() / off.bytes() - 1:+.1%}, CPU of loading {on.load_seconds / off.load_seconds - 1:+.1%},",
          f"CPU of COMPACT {compacted / plain - 1:+.1%} ({compacted:.2f} s against {plain:.2f} s)")
    fast = {name: timed(on.ask, query.replace("{table}", on.table)) for name, query in queries.items()}

    def compare(other, ask, table):
        for name, query in queries.items():
            (ms, answer), (other_ms, other_answer) = fast[name], timed(ask, query.replace("{table}", table))
            assert len(answer) == len(other_answer) and math.isclose(total(answer), total(other_answer), rel_tol=1e-4), (name, other)
            print(f"  {name}: {ms:.1f} ms from states, {other_ms:.1f} ms {other}: {other_ms / ms:.1f} times")

    compare("from rows", off.ask, off.table)
    for peer, ask in peers(folder, hosts, rows):
        compare(f"in {peer}", ask, "cpu")
    connection.execute(f"ALTER DATABASE {on.name} SET DOWNSAMPLE '1h:INF'; ALTER DATABASE {on.name} SET TTL '1d'; COMPACT DATABASE {on.name}")
    name, query = next(iter(queries.items()))
    ms, answer = timed(on.ask, query.replace("{table}", on.table))
    assert math.isclose(total(answer), total(fast[name][1]))
    print(f"  downsampled to hours: {on.bytes() / off.bytes():.1%} of the rows' bytes; {name} in {ms:.1f} ms")
    connection.execute(f"DROP DATABASE {on.name}; DROP DATABASE {off.name}")


def main():
    given = [int(number) for number in sys.argv[2:]]
    years, hosts, days = given + [10, 40, 30][len(given):]
    with tempfile.TemporaryDirectory() as folder:
        [server] = start(sys.argv[1], folder, 1)
        try:
            with psycopg.connect(servers.url_of(server[1]), autocommit=True) as connection:
                if years:
                    measure(server, connection, folder, 1, 365 * years, {f"by {unit}": BY_UNIT.replace("{unit}", unit) for unit in ("day", "month")})
                if hosts:
                    measure(server, connection, folder, hosts, days, {"by hour and host": BY_HOST})
        finally:
            server[0].terminate()
            server[0].wait()


if __name__ == "__main__":
    main()
