#!/usr/bin/env python3
"""What many tenants cost each other: small operations among few and among many, and beside a noisy tenant.

    bench/tenants.py CNOSDB_BINARY [--parts many asleep noisy policy] [--tenants 10000] [--nodes 1] [--seconds 10]

`many` asks two clusters in turn, one with few tenants and one with many. `asleep` measures the CPU of as many tenants
whose vnodes have closed. `noisy` times a quiet tenant before and beside each noise.
`policy` compares a policy on a tag with the same WHERE.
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
from functools import partial
from typing import Any

import psycopg
from nodes import cpu_seconds, free_port

type Connection = psycopg.Connection[tuple[Any, ...]]
Server = tuple[subprocess.Popen[str], int]

PARTS = ["many", "asleep", "noisy", "policy"]
MEMORY_BYTES = 2 << 30
FEW_TENANTS = 100
REPEATS = 101
SHORT_IDLE_SECONDS = 10
# A closed vnode would open for its compaction two minutes later. Each is also surveyed for garbage once, 32 in a second.
SETTLING_SECONDS = SHORT_IDLE_SECONDS + 320
LOADING_SESSIONS = 4
NOISY_SESSIONS = 8
REPORT = "SELECT k, avg(v), stddev(v) FROM d.m WHERE abs(v) >= 0 GROUP BY k"
numbers = itertools.count()


@contextlib.contextmanager
def started(binary: str, count: int, settings: str = "") -> Iterator[list[Server]]:
    servers: list[Server] = []
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "settings").write_text(f"[memory]\nbytes = {MEMORY_BYTES}\n{settings}")
        pathlib.Path(folder, "secret").write_text("s" * 32)
        first = free_port()
        try:
            for number in range(count):
                port = free_port()
                command = [binary, "run", "--config", f"{folder}/settings", "--data-dir", f"{folder}/n{number}"]
                command += ["--pg-addr", f"127.0.0.1:{port}", "--http-addr", "127.0.0.1:0"]
                if count > 1:
                    command += ["--rpc-addr", f"127.0.0.1:{free_port() if number else first}", "--cluster-secret-file", f"{folder}/secret"]
                    command += ["--join", f"127.0.0.1:{first}"] if number else ["--found"]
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


def medians_in_turn(*works: Callable[[], object]) -> list[float]:
    """Alternates, so that other load on the machine slows all of them alike."""
    rounds = [[milliseconds(work) for work in works] for _ in range(REPEATS)]
    return [statistics.median(times) for times in zip(*rounds, strict=True)]


def small_operations(stack: contextlib.ExitStack, servers: list[Server]) -> dict[str, Callable[[], object]]:
    db, tables = stack.enter_context(connect(servers, "t0")), stack.enter_context(connect(servers, "t1"))
    command = ["psql", "-XAq", url(servers, "t0")]
    psql = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def describe() -> None:
        print("\\d d.m\n\\echo end", file=psql.stdin, flush=True)
        if len(list(itertools.takewhile(lambda line: line != "end\n", psql.stdout or []))) < 3:
            raise RuntimeError("\\d has not shown the columns")

    return {
        "login": lambda: connect(servers, "t0").close(),
        "CREATE TABLE": lambda: tables.execute(f"CREATE TABLE d.t{next(numbers)} (v DOUBLE, TAGS(k))"),
        "\\d": describe,
        "small query": lambda: db.execute(REPORT).fetchall(),
    }


def write_again(servers: list[Server], name: str) -> None:
    with connect(servers, name) as db:
        insert(db, "d.m", 10, "'later' || n")
        if db.execute("SELECT count(*) FROM d.m").fetchone() != (20,):
            raise RuntimeError(f"{name} has lost rows")


def load_tenants(servers: list[Server], count: int) -> None:
    """Each tenant writes and reads twice, so that its vnode may have been closed in between."""
    names, began = [f"t{number}" for number in range(count)], time.monotonic()
    with ThreadPoolExecutor(LOADING_SESSIONS) as threads:
        list(threads.map(lambda name: add_tenant(servers, name, 10), names))
        list(threads.map(lambda name: write_again(servers, name), names))
    print(f"{count} tenants: {time.monotonic() - began:.0f} s, {cpu_seconds(servers):.0f} CPU-s", flush=True)


def share_of_a_core(servers: list[Server], seconds: float) -> float:
    before = cpu_seconds(servers)
    time.sleep(seconds)
    return float(cpu_seconds(servers) - before) / seconds


def many_tenants(few: list[Server], many: list[Server], count: int, seconds: float) -> None:
    few_count = min(FEW_TENANTS, max(count // 10, 2))
    load_tenants(few, few_count)
    load_tenants(many, count)
    with contextlib.ExitStack() as stack:
        among_few, among_many = small_operations(stack, few), small_operations(stack, many)
        for name in among_few:
            before, after = medians_in_turn(among_few[name], among_many[name])
            print(f"{name}: {before:.2f} ms among {few_count} tenants, {after:.2f} ms among {count} ({after / before:.2f} times)")
    print(f"at rest, with open vnodes: {share_of_a_core(many, seconds):.1%} of a core")
    for process, _ in many:
        status = pathlib.Path(f"/proc/{process.pid}/status").read_text().split()
        print(f"peak memory of a node: {int(status[status.index('VmHWM:') + 1]) >> 10} MiB")


def policy_on_a_tag(servers: list[Server], rows: int) -> None:
    with connect(servers, "cnosdb") as root:
        root.execute("CREATE TENANT shared WITH mode = 'postgresql'")
    with connect(servers, "shared") as owner, connect(servers, "shared") as customer:
        owner.execute("CREATE TABLE m (time timestamptz NOT NULL, k text, v float8) WITH (tsdb.hypertable, tsdb.segmentby = 'k')")
        insert(owner, "m", rows)
        owner.execute("CREATE ROLE k3; GRANT SELECT ON m TO k3; CREATE POLICY own ON m USING (k = current_user)")
        owner.execute("ALTER TABLE m ENABLE ROW LEVEL SECURITY")
        customer.execute("SET ROLE k3")
        for name, query in {
            "newest row": "SELECT v FROM m WHERE {} ORDER BY time DESC LIMIT 1",
            "means by minute": "SELECT time_bucket('1 minute', time), avg(v) FROM m WHERE {} GROUP BY 1 ORDER BY 1",
            "a condition that can fail": "SELECT count(*) FROM m WHERE {} AND sqrt(v) > 100",
        }.items():
            by_where, by_policy = partial(owner.execute, query.format("k = 'k3'")), partial(customer.execute, query.format("true"))
            if by_where().fetchall() != by_policy().fetchall():
                raise RuntimeError(f"the policy gives other rows: {query}")
            where, policy = medians_in_turn(by_where, by_policy)
            print(f"{name}: {where:.2f} ms with WHERE, {policy:.2f} ms with a policy ({policy / where:.2f} times)")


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
    small_query = "SELECT sum(n % 7 + n % 11) FROM generate_series(1, 100000) AS g(n)"
    noises: dict[str, tuple[int, Callable[[Connection], object]]] = {
        "large queries": (NOISY_SESSIONS, lambda db: db.execute(REPORT).fetchall()),
        "small queries": (NOISY_SESSIONS, lambda db: db.execute(small_query).fetchall()),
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
        for name, (sessions, noise) in noises.items():
            report, write = quiet_times(quiet, seconds / 2)
            stop.clear()
            with ThreadPoolExecutor(sessions) as threads:
                running = [threads.submit(repeat, noise) for _ in range(sessions)]
                try:
                    slowed = quiet_times(quiet, seconds)
                finally:
                    stop.set()
            for session in running:
                session.result()
            print(f"beside {name}: a report of {report:.1f} ms takes {slowed[0] / report:.1f} times as long, ", end="")
            print(f"a write of {write:.1f} ms {slowed[1] / write:.1f} times", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--tenants", type=int, default=10_000)
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    parser.add_argument("--seconds", type=float, default=10, help="the length of each measurement")
    parser.add_argument("--rows", type=int, default=1_000_000, help="of the quiet tenant; the noisy one has ten times as many")
    options = parser.parse_args()
    start = partial(started, options.binary, options.nodes)
    if "many" in options.parts:
        with start() as few, start() as many:
            many_tenants(few, many, options.tenants, options.seconds)
    if "asleep" in options.parts:
        with start(f"[storage]\nidle_seconds = {SHORT_IDLE_SECONDS}\n") as servers:
            load_tenants(servers, options.tenants)
            time.sleep(SETTLING_SECONDS)
            print(f"asleep: {share_of_a_core(servers, options.seconds):.2%} of a core")
    if "noisy" in options.parts:
        with start() as servers:
            noisy_neighbour(servers, options.rows, options.seconds)
    if "policy" in options.parts:
        with start() as servers:
            policy_on_a_tag(servers, options.rows)


if __name__ == "__main__":
    main()
