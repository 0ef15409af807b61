#!/usr/bin/env python3
"""How work grows with the catalog, and how query nodes share one query.

    bench/scale.py CNOSDB_BINARY catalog [REPLICA_SETS]   CPU of CREATE TABLE, without and with so many sets
    bench/scale.py CNOSDB_BINARY shuffles [ROWS]          CPU of three query nodes, without and with shuffles
"""

import os
import pathlib
import sys
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "tests/clients"))

from clusters import Cluster, until

SHARDS = 1_000
TABLES = 200
RUNS = 3
QUERIES = {
    "GROUP BY": "SELECT count(*), sum(s) FROM (SELECT n, sum(v) AS s FROM d.m GROUP BY n) AS g",
    "self-join": "SELECT count(*), sum(a.v * b.v) FROM d.m a JOIN d.m b USING (time)",
}


def cpu_seconds(node: Any) -> float:
    fields = pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def catalog(cluster: Cluster, sets: int = 100_000) -> None:
    node = cluster.add()
    db = node.connect()
    db.execute(f"CREATE DATABASE d WITH SHARD {SHARDS} VNODE_DURATION '1d'; CREATE TABLE d.m (v BIGINT) USING series")
    for count in 0, sets:
        for day in range(count // SHARDS):
            db.execute("INSERT INTO d.m (time, v) VALUES (to_timestamp(%s), 1)", (day * 86_400,))
        before = cpu_seconds(node)
        for number in range(TABLES):
            db.execute(f"CREATE TABLE t_{count}_{number} (v BIGINT, TAGS(k))")
        print(f"{count} replica sets: {(cpu_seconds(node) - before) * 1_000 / TABLES:.2f} ms of CPU for CREATE TABLE")


def shuffles(cluster: Cluster, rows: int = 2_000_000) -> None:
    cluster.add("meta,data")
    nodes = [cluster.add("query") for _ in range(3)]
    db = nodes[0].connect(options="-c min_shuffle_rows=1")
    db.execute("CREATE DATABASE d WITH SHARD 2; CREATE TABLE d.m (v DOUBLE, n BIGINT, TAGS(host))")
    values = f"i, 'h' || i % 100, i % 7, i % {rows // 3}"
    db.execute(f"INSERT INTO d.m (time, host, v, n) SELECT {values} FROM generate_series(1, {rows}) AS g(i)")
    until(lambda: "input_tasks=3" in str(db.execute("EXPLAIN " + QUERIES["GROUP BY"]).fetchall()))
    for name, query in QUERIES.items():
        answers: set[object] = set()
        for rows_min in 0, 1:
            db.execute(f"SET min_shuffle_rows = {rows_min}")
            before, start = [cpu_seconds(node) for node in nodes], time.monotonic()
            answers.update(db.execute(query).fetchone() for _ in range(RUNS))
            seconds = (time.monotonic() - start) / RUNS
            used = [f"{(cpu_seconds(node) - earlier) / RUNS:.2f}" for node, earlier in zip(nodes, before)]
            print(f"{name}, min_shuffle_rows = {rows_min}: {seconds:.2f} s; CPU-seconds of the query nodes: {', '.join(used)}")
        assert len(answers) == 1, answers


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[2] not in ("catalog", "shuffles"):
        sys.exit(__doc__)
    with Cluster(os.path.abspath(sys.argv[1])) as started:
        (catalog if sys.argv[2] == "catalog" else shuffles)(started, *map(int, sys.argv[3:]))
