#!/usr/bin/env python3
"""Compares the CPU time that two binaries take to load the whole workloads and to answer their queries.

    bench/releases.py BEFORE AFTER [--scale 0.5] [--runs 5] [--inputs INPUTS] [--only NAME ...]

The servers take turns, and each time of a query is the least of its runs. `tpch` and `clickbench` need the INPUTS of
figures.py. against.py compares TSBS and single writes.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import statistics
import sys
import time
from collections.abc import Callable

import access_paths
import analytics
import duckdb
import numpy as np
import public_workloads
import workloads
from shop import Connection, run

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node

# A server is idle if it takes at most so much CPU time within so many seconds.
IDLE_CPU_MS, IDLE_SECONDS = 2, 0.1
AGGREGATES = ["sum(x * 0.1)", "sum(n * 0.1)", "avg(n)", "sum(n)", "max(n * 1.8 + 32)", "sum(n / 10.0)"]
ARITHMETIC = {aggregate: f"SELECT {aggregate} FROM m" for aggregate in AGGREGATES} | {
    # The filter keeps statistics and window states from answering.
    "avg(n) of filtered rows": "SELECT avg(n) FROM m WHERE x <> 7",
    "sum(n) of filtered rows": "SELECT sum(n) FROM m WHERE x <> 7",
    "Grafana's $__timeGroup": "SELECT floor(extract(epoch FROM time) / 60) * 60, avg(x) FROM m GROUP BY 1 ORDER BY 1",
}


@dataclasses.dataclass(frozen=True)
class Job:
    load: Callable[[Connection], object]
    queries: dict[str, str]


def arithmetic(scale: float) -> Job:
    """Returns numeric literals and results over bigints and doubles."""
    values = "to_timestamp(1767225600 + i / 100), 'k' || i % 100, i * 7919 % 100003, (i * 104729 % 1000003)::float8 / 8"
    numbers = f"generate_series(0::bigint, {int(8e6 * scale) - 1}) AS numbers (i)"
    script = f"CREATE TABLE m (n BIGINT, x DOUBLE, TAGS(k)); INSERT INTO m (time, k, n, x) SELECT {values} FROM {numbers}"
    return Job(lambda db: run(db, script), ARITHMETIC)


def of_sql(workload: workloads.Workload) -> Job:
    """Returns a workload whose rows DuckDB makes."""
    for table in workload.tables:
        duckdb.execute(f"DROP TABLE IF EXISTS {table}")
    workload.generate()
    return Job(lambda db: workloads.load(db, workload, True), workload.queries)


def of_arrays(workload: analytics.Workload) -> Job:
    """Returns a workload whose rows NumPy has made."""

    def load(db: Connection) -> None:
        for name, table in workload.tables.items():
            analytics.load(db, name, table)

    return Job(load, {name: analytics.spelled(query, "cnosdb") for name, query in workload.queries.items()})


def jobs(scale: float, inputs: pathlib.Path) -> dict[str, Callable[[], Job]]:
    return {
        "arithmetic": lambda: arithmetic(scale),
        "historian": lambda: of_sql(workloads.historian(scale)),
        "meters": lambda: of_sql(workloads.meters(scale)),
        "history": lambda: of_sql(access_paths.history(scale)),
        "fleet": lambda: of_sql(access_paths.fleet(scale)),
        "logs": lambda: of_sql(access_paths.logs(scale)),
        "market": lambda: of_arrays(analytics.market(int(1e6 * scale), np.random.default_rng(1))),
        "sensors": lambda: of_arrays(analytics.sensors(int(2e5 * scale), np.random.default_rng(1))),
        "tpch": lambda: of_sql(public_workloads.tpch(inputs / "datafusion-benchmarks", scale)),
        "clickbench": lambda: of_sql(public_workloads.clickbench(inputs / "ClickBench", scale)),
    }


def cpu_ms[**Arguments](server: node.Node, work: Callable[Arguments, object], *arguments: Arguments.args, **options: Arguments.kwargs) -> float:
    before = server.cpu_seconds()
    work(*arguments, **options)
    return float(server.cpu_seconds() - before) * 1e3


def settle(servers: list[node.Node]) -> None:
    """Waits for the flushes and merges of the servers, whose CPU time would count as that of a query."""
    for server in servers:
        while cpu_ms(server, time.sleep, IDLE_SECONDS) > IDLE_CPU_MS:
            pass


def report(name: str, before: float, after: float) -> float:
    print(f"{name:34}{before:10.1f}{after:10.1f}{after / before:7.2f}", flush=True)
    return after / before


def compare(job: Job, binaries: list[str], runs: int) -> None:
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(node.started(binary)) for binary in binaries]
        sessions = [(server, stack.enter_context(server.connect())) for server in servers]
        report("loading", *(cpu_ms(server, job.load, db) for server, db in sessions))
        ratios = []
        for name, query in job.queries.items():
            # The first runs are planned, and may start a flush.
            if len({run(db, query).rowcount for _, db in sessions * 2}) != 1:
                sys.exit(f"The numbers of rows differ: {query}")
            settle(servers)
            times = [[cpu_ms(server, run, db, query) for server, db in sessions] for _ in range(runs)]
            ratios.append(report(name, *map(min, zip(*times, strict=True))))
        print(f"{'queries: geometric mean; worst':47}{statistics.geometric_mean(ratios):7.2f}{max(ratios):7.2f}\n", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs=2)
    parser.add_argument("--scale", type=float, default=0.5)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--inputs", type=pathlib.Path, default=".")
    parser.add_argument("--only", nargs="+")
    wanted = parser.parse_args()
    available = jobs(wanted.scale, wanted.inputs)
    for name in wanted.only or available:
        print(f"{name + ', ms of CPU':34}{'before':>10}{'after':>10}{'ratio':>7}")
        compare(available[name](), wanted.binaries, wanted.runs)


if __name__ == "__main__":
    main()
