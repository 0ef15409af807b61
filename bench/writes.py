#!/usr/bin/env python3
"""Every way to write, into each kind of table: the rate and the server's CPU time for a row, beside PostgreSQL's.

    bench/writes.py CNOSDB_BINARY [--replicas 3] [--shards 3] [--seconds 3] [--ways PART ...] [--kinds KIND ...]

write_clients.py has the ways. All servers are started here and sync each commit. PostgreSQL's table has one index, which
is unique if ours has a key. With several replicas it has as many servers, and one standby must confirm each commit.
Afterwards the stored rows must match those that were acknowledged. Run `. scripts/test-env.sh` first.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import sys
from collections.abc import Iterator

from side_by_side import cpu_seconds
from small_statements import postmaster, rows
from write_clients import WAYS, Way

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import clusters
import node
import servers

COLUMNS = "time timestamptz NOT NULL, host text NOT NULL, a float8, b float8, c float8"
KEYED = f"CREATE TABLE readings ({COLUMNS}, PRIMARY KEY (host, time))"
INDEX = "CREATE INDEX ON readings (host, time)"
TABLES = {
    "series": "CREATE TABLE readings (a DOUBLE, b DOUBLE, c DOUBLE, TAGS(host))",
    "hypertable": f"CREATE TABLE readings ({COLUMNS}) WITH (tsdb.hypertable); {INDEX}",
    "keyed": f"{KEYED} WITH (tsdb.hypertable)",
    "ordinary": f"{KEYED} USING heap",
}


@dataclasses.dataclass(frozen=True)
class System:
    url: str
    pids: list[int]

    def cpu_seconds(self) -> float:
        return float(sum(cpu_seconds(pid) for pid in self.pids))


@contextlib.contextmanager
def cnosdb(binary: str, replicas: int, shards: int) -> Iterator[System]:
    with contextlib.ExitStack() as stack:
        if replicas == 1:
            nodes = [stack.enter_context(node.started(binary))]
        else:
            cluster = stack.enter_context(clusters.Cluster(binary))
            nodes = [cluster.add() for _ in range(replicas)]
        rows(nodes[0].url, f"CREATE DATABASE bench WITH SHARD {shards} REPLICA {replicas}")
        yield System(f"{nodes[0].url}.bench", [one.process.pid for one in nodes])


@contextlib.contextmanager
def postgresql(replicas: int) -> Iterator[System]:
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(servers.postgres(fsync="on"))
        standbys = [stack.enter_context(servers.postgres(fsync="on", primary=primary)) for _ in range(replicas - 1)]
        if standbys:
            rows(primary, "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")
            rows(primary, "SELECT pg_reload_conf()")
            confirming = "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'quorum'"
            clusters.until(lambda: len(rows(primary, confirming)) == len(standbys))
        yield System(primary, [postmaster(url) for url in [primary, *standbys]])


@contextlib.contextmanager
def new_table(url: str, definition: str) -> Iterator[None]:
    """Creates `readings` for the time of the block. Two rows of the host `first` set up the buckets that clients write to."""
    rows(url, definition)
    rows(url, "INSERT INTO readings (time, host, a) VALUES ('2026-01-01 00:00Z', 'first', 0), (now(), 'first', 0)")
    try:
        yield
    finally:
        rows(url, "DROP TABLE readings")


def measure(system: System, definition: str, way: Way, seconds: int) -> tuple[float, float]:
    """Returns the rows of a second, and the servers' CPU seconds for each."""
    with new_table(system.url, definition):
        before = system.cpu_seconds()
        written = way.write(system.url, seconds)
        cpu = system.cpu_seconds() - before
        [(stored,)] = rows(system.url, "SELECT count(*) FROM readings WHERE host <> 'first'")
    if stored != written.distinct_rows:
        sys.exit(f"{way.name}: {written.distinct_rows} rows were acknowledged, and {stored} stored")
    return written.sent_rows / written.seconds, cpu / written.sent_rows


def add_choices(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("binary")
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--ways", nargs="+", default=[""], help="parts of their names")
    parser.add_argument("--kinds", nargs="+", default=list(TABLES), choices=TABLES)


def chosen(wanted: argparse.Namespace) -> Iterator[tuple[Way, str]]:
    """Yields each way with each kind of table. A hypertable without a key has no conflicts."""
    for way in WAYS:
        if any(part in way.name for part in wanted.ways):
            yield from ((way, kind) for kind in wanted.kinds if not (way.conflict and kind == "hypertable"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add_choices(parser)
    parser.add_argument("--replicas", type=int, default=1)
    parser.add_argument("--shards", type=int, default=1)
    wanted = parser.parse_args()
    with cnosdb(wanted.binary, wanted.replicas, wanted.shards) as ours, postgresql(wanted.replicas) as theirs:
        print(f"{'rows a second':38}{'CnosDB':>10}{'PostgreSQL':>12}{'rate':>7}{'CPU':>7}{'our µs':>8}")
        peer_figures: dict[tuple[Way, str], tuple[float, float]] = {}
        for way, kind in chosen(wanted):
            has_key = bool(way.conflict) or kind in ("keyed", "ordinary")
            peer_table = KEYED if has_key else f"CREATE TABLE readings ({COLUMNS}); {INDEX}"
            if (way, peer_table) not in peer_figures:
                peer_figures[way, peer_table] = measure(theirs, peer_table, way, wanted.seconds)
            (own, own_cpu), (other, other_cpu) = measure(ours, TABLES[kind], way, wanted.seconds), peer_figures[way, peer_table]
            print(f"{way.name:26}{kind:12}{own:10,.0f}{other:12,.0f}{own / other:7.2f}{own_cpu / other_cpu:7.2f}{own_cpu * 1e6:8.1f}", flush=True)


if __name__ == "__main__":
    main()
