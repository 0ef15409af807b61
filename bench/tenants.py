#!/usr/bin/env python3
"""What many tenants cost each other: small operations among few and among many, and beside a noisy tenant.

    bench/tenants.py CNOSDB_BINARY [--tenants 10000] [--nodes 1] [--seconds 10]

Each node has 2 GiB. With three nodes, each tenant has REPLICA 3. Times are medians by the clock. It needs psql.
"""

import argparse
import contextlib
import itertools
import pathlib
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeAlias

import psycopg
from nodes import cpu_seconds, free_port

Connection: TypeAlias = psycopg.Connection[tuple[Any, ...]]
Server = tuple[subprocess.Popen[str], int]

MEMORY_BYTES = 2 << 30
FEW_TENANTS = 100
REPEATS = 21
NOISY_SESSIONS = 8
REPORT = "SELECT k, avg(v), stddev(v) FROM d.m WHERE abs(v) >= 0 GROUP BY k"
numbers = itertools.count()


@contextlib.contextmanager
def started(binary: str, count: int) -> Iterator[list[Server]]:
    servers: list[Server] = []
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "settings").write_text(f"[memory]\nbytes = {MEMORY_BYTES}\n")
        pathlib.Path(folder, "secret").write_text("s" * 32)
        first = free_port()
        try:
            for number in range(count):
                port = free_port()
                command = [binary, "run", "--config", f"{folder}/settings", "--data-dir", f"{folder}/n{number}"]
                command += ["--pg-addr", f"127.0.0.1:{port}", "--http-addr", "127.0.0.1:0"]
                if count > 1:
                    command += ["--rpc-addr", f"127.0.0.1:{free_port() if number else first}", "--cluster-secret-file", f"{folder}/secret"]
                    command += ["--join", f"127.0.0.1:{first}"] if number else []
                process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
                servers.append((process, port))
                if not any(line.startswith("Ready") for line in process.stdout or []):
                    raise RuntimeError("a node has ended")
            yield servers
        finally:
            for process, _ in servers:
                process.kill()
                process.wait()


def url(servers: list[Server], tenant: str) -> str:
    return f"postgresql://root@127.0.0.1:{servers[0][1]}/{tenant}"


def connect(servers: list[Server], tenant: str) -> Connection:
    return psycopg.connect(url(servers, tenant), autocommit=True)


def insert(db: Connection, table: str, rows: int, key: str = "'k' || n % 10") -> None:
    db.execute(f"""INSERT INTO {table} (time, k, v) SELECT now() - n * INTERVAL '1 millisecond', {key}, n
                   FROM generate_series(1, {rows}) AS g(n)""")


def add_tenant(servers: list[Server], name: str, rows: int) -> None:
    with connect(servers, "cnosdb") as root:
        root.execute(f"CREATE TENANT {name}")
    with connect(servers, name) as db:
        db.execute(f"CREATE DATABASE d WITH REPLICA {len(servers)}")
        db.execute("CREATE TABLE d.m (v DOUBLE, TAGS(k))")
        insert(db, "d.m", rows)
        if db.execute("SELECT count(*) FROM d.m").fetchone() != (rows,):
            raise RuntimeError(f"{name} has lost rows")


def milliseconds(work: Callable[[], object]) -> float:
    begin = time.perf_counter()
    work()
    return (time.perf_counter() - begin) * 1000


def small_operations(servers: list[Server], tenant: str) -> dict[str, float]:
    with connect(servers, tenant) as db:
        operations: dict[str, Callable[[], object]] = {
            "login": lambda: connect(servers, tenant).close(),
            "CREATE TABLE": lambda: db.execute(f"CREATE TABLE d.t{next(numbers)} (v DOUBLE, TAGS(k))"),
            "\\d": lambda: subprocess.run(["psql", "-X", url(servers, tenant), "-c", "\\d d.m"], capture_output=True, check=True),
            "small query": lambda: db.execute(REPORT).fetchall(),
        }
        return {name: statistics.median(milliseconds(work) for _ in range(REPEATS)) for name, work in operations.items()}


def many_tenants(servers: list[Server], count: int, seconds: float) -> None:
    few, costs = min(FEW_TENANTS, max(count // 10, 1)), []
    for begin, end in (0, few), (few, count):
        for number in range(begin, end):
            add_tenant(servers, f"t{number}", 10)
        costs.append(small_operations(servers, f"t{end - 1}"))
    for name, before in costs[0].items():
        after = costs[1][name]
        print(f"{name}: {before:.1f} ms among {few} tenants, {after:.1f} ms among {count} ({after / before:.1f} times)")
    before = cpu_seconds(servers)
    time.sleep(seconds)
    print(f"at rest: {(cpu_seconds(servers) - before) / seconds:.1%} of a core")
    for process, _ in servers:
        status = pathlib.Path(f"/proc/{process.pid}/status").read_text().split()
        print(f"peak memory of a node: {int(status[status.index('VmHWM:') + 1]) >> 10} MiB")


def compact(db: Connection) -> None:
    insert(db, "d.m", 1_000)
    db.execute("COMPACT DATABASE d")


def drop(db: Connection, replicas: int) -> None:
    name = f"d{next(numbers)}"
    db.execute(f"CREATE DATABASE {name} WITH SHARD 8 REPLICA {replicas}")
    db.execute(f"CREATE TABLE {name}.m (v DOUBLE, TAGS(k))")
    insert(db, f"{name}.m", 1_000, "'k' || n")
    db.execute(f"DROP DATABASE {name}")


def quiet_times(db: Connection, seconds: float) -> tuple[float, ...]:
    """Returns the times of a report and of a write. A statement that fails ends the benchmark."""
    end, times = time.monotonic() + seconds, []
    while time.monotonic() < end:
        times.append((milliseconds(lambda: db.execute(REPORT).fetchall()), milliseconds(lambda: insert(db, "d.w", 10))))
    return tuple(map(statistics.median, zip(*times, strict=True)))


def noisy_neighbour(servers: list[Server], rows: int, seconds: float) -> None:
    add_tenant(servers, "quiet", rows)
    add_tenant(servers, "noisy", 10 * rows)
    noises: dict[str, tuple[int, Callable[[Connection], object]]] = {
        "large queries": (NOISY_SESSIONS, lambda db: db.execute(REPORT).fetchall()),
        "compactions": (1, compact),
        "new series": (NOISY_SESSIONS, lambda db: insert(db, "d.m", rows // 50, f"'s{next(numbers)}-' || n")),
        "new tables": (NOISY_SESSIONS, lambda db: db.execute(f"CREATE TABLE d.t{next(numbers)} (v DOUBLE, TAGS(k))")),
        "drops": (1, lambda db: drop(db, len(servers))),
    }
    stop = threading.Event()

    def repeat(noise: Callable[[Connection], object]) -> None:
        with connect(servers, "noisy") as db:
            while not stop.is_set():
                noise(db)

    with connect(servers, "quiet") as quiet:
        quiet.execute("CREATE TABLE d.w (v DOUBLE, TAGS(k))")
        report, write = quiet_times(quiet, seconds)
        print(f"quiet tenant alone: report {report:.1f} ms, write {write:.1f} ms")
        for name, (sessions, noise) in noises.items():
            stop.clear()
            with ThreadPoolExecutor(sessions) as threads:
                running = [threads.submit(repeat, noise) for _ in range(sessions)]
                try:
                    slowed = quiet_times(quiet, seconds)
                finally:
                    stop.set()
            for session in running:
                session.result()
            print(f"beside {name}: report {slowed[0] / report:.1f} times as long, write {slowed[1] / write:.1f} times")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--tenants", type=int, default=10_000)
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    parser.add_argument("--seconds", type=float, default=10, help="the length of each measurement")
    parser.add_argument("--rows", type=int, default=1_000_000, help="of the quiet tenant; the noisy one has ten times as many")
    options = parser.parse_args()
    with started(options.binary, options.nodes) as servers:
        many_tenants(servers, options.tenants, options.seconds)
    with started(options.binary, options.nodes) as servers:
        noisy_neighbour(servers, options.rows, options.seconds)


if __name__ == "__main__":
    main()
