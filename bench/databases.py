#!/usr/bin/env python3
"""Moving in from PostgreSQL: a copy beside a pipe of two \\copy, and a subscription beside PostgreSQL's own.

    bench/databases.py CNOSDB_BINARY [PGBENCH_SCALE]

Each unit of the scale (10) is 100,000 rows of each table, and 5,000 transactions that wait for both subscribers.
"""

import pathlib
import statistics
import subprocess
import sys
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "tests/clients"))

import psycopg
import servers
from clusters import Cluster
from old_databases import pgbench, publisher

RUNS = 3
READINGS = """CREATE TABLE readings AS SELECT to_timestamp(1.7e9 + i / 100) AS ts, 'device ' || i % 100 AS device,
    random() AS a, i % 977 AS b FROM generate_series(1, {}) i"""
TABLES = "pgbench_accounts, pgbench_branches, pgbench_tellers, pgbench_history, marks"
SUMS = "SELECT (SELECT sum(abalance) FROM pgbench_accounts), sum(delta), count(*) FROM pgbench_history"


def compare_copies(old: Any, new: Any, table: str, options: str) -> None:
    copy = f"COPY INTO DATABASE public FROM 'old' WITH (tables = '{table}' {options}"
    definition = new.execute(f"{copy}, preview)").fetchone()[1]
    count = f"SELECT count(*) FROM {table}"

    def pipe() -> None:
        new.execute(definition)
        with subprocess.Popen(["psql", "-X", servers.url_of(old.info.port), "-c", f"\\copy {table} TO STDOUT"], stdout=subprocess.PIPE) as reader:
            subprocess.run(["psql", "-Xq", servers.url_of(new.info.port), "-c", f"\\copy {table} FROM STDIN"], stdin=reader.stdout, check=True)

    def seconds(load: Any) -> float:
        begun = time.monotonic()
        load()
        took = time.monotonic() - begun
        assert new.execute(count).fetchone() == old.execute(count).fetchone()
        new.execute(f"DROP TABLE {table}")
        return took

    runs = [(seconds(lambda: new.execute(f"{copy})")), seconds(pipe)) for _ in range(RUNS)]
    ours, piped = map(statistics.median, zip(*runs))
    print(f"{table}: copy {ours:.2f} s, pipe {piped:.2f} s, {ours / piped:.2f} of its time", flush=True)


def wait_for(db: Any, query: str, pause: float = 0.02) -> float:
    """Returns the time at which a query first has a row."""
    deadline = time.monotonic() + 600
    while time.monotonic() < deadline:
        try:
            if db.execute(query).fetchone():
                return time.monotonic()
        except psycopg.errors.UndefinedTable:
            pass
        time.sleep(pause)
    raise TimeoutError(query)


def compare_subscribers(old: Any, new: Any, peer: Any, transactions: int) -> None:
    subprocess.run(pgbench(peer, "-i", "-Itp"), check=True, capture_output=True)
    for db in old, peer:
        db.execute("CREATE TABLE marks (n int PRIMARY KEY)")
    old.execute(f"CREATE PUBLICATION p FOR TABLE {TABLES}")
    new.execute("CREATE SUBSCRIPTION s CONNECTION 'old' PUBLICATION p")
    peer.execute(f"CREATE SUBSCRIPTION s CONNECTION '{servers.url_of(old.info.port)}' PUBLICATION p")
    wait_for(new, "SELECT count(*) FROM cnosdb_copies WHERE state = 'indexed' HAVING count(*) = 5", 0.5)
    wait_for(peer, "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate = 'r' HAVING count(*) = 5", 0.5)
    for db in new, peer:
        db.execute("ALTER SUBSCRIPTION s DISABLE")
    wait_for(old, "SELECT 1 FROM pg_replication_slots HAVING NOT bool_or(active)")
    subprocess.run(pgbench(old, "-n", "-Mprepared", "-c2", f"-t{transactions // 2}"), check=True, capture_output=True)
    old.execute("INSERT INTO marks VALUES (1)")
    rates = []
    for db, is_own in (new, "<>"), (peer, "="):
        db.execute("ALTER SUBSCRIPTION s ENABLE")
        begun = wait_for(old, f"SELECT 1 FROM pg_replication_slots WHERE active AND slot_name {is_own} 's'")
        rates.append(transactions / (wait_for(db, "SELECT 1 FROM marks") - begun))
        assert db.execute(SUMS).fetchone() == old.execute(SUMS).fetchone()
    print(f"following: {rates[0]:,.0f} transactions/s, PostgreSQL {rates[1]:,.0f}, {rates[0] / rates[1]:.2f} of its rate")


def main() -> None:
    scale = int(sys.argv[2]) if len(sys.argv) > 2 else 10
    with publisher() as old, servers.postgres("on") as peer_url, Cluster(sys.argv[1]) as cluster:
        new = cluster.add(settings=f"[connections.old]\nurl = '{servers.url_of(old.info.port)}'").connect(prepare_threshold=None)
        subprocess.run(pgbench(old, "-iq", f"-s{scale}"), check=True, capture_output=True)
        old.execute(READINGS.format(scale * 100_000))
        compare_copies(old, new, "pgbench_accounts", "")
        compare_copies(old, new, "readings", ", series = 'readings(ts; device)'")
        with psycopg.connect(peer_url, autocommit=True) as peer:
            compare_subscribers(old, new, peer, scale * 5_000)


if __name__ == "__main__":
    main()
