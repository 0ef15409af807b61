#!/usr/bin/env python3
"""Materialized views of the historian in `workloads.py`, beside TimescaleDB's continuous aggregates.

    bench/views.py CNOSDB_BINARY --timescaledb URL

The URL names an empty database with that extension.
"""

import argparse
import contextlib
import functools
import pathlib
import statistics
import sys

import psycopg
from shop import Connection, run, seconds
from workloads import Workload, agree, best_ms, create, fill, historian

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

VIEWS = {
    "days": "time_bucket('1 day', ts) AS day, tag, avg(value), stddev(value) FROM reading WHERE quality = 192 GROUP BY 1, 2",
    "hours": "time_bucket('1 hour', ts) AS hour, tag, avg(value), stddev(value) FROM reading WHERE quality = 192 GROUP BY 1, 2",
    "areas": "time_bucket('1 hour', ts) AS hour, area, count(*), avg(value) FROM reading JOIN tags ON id = tag GROUP BY 1, 2",
}
QUERIES = {
    "days of a tag": "SELECT * FROM days WHERE tag = 17 ORDER BY 1",
    "noisiest tags": "SELECT tag, max(stddev) FROM days GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10",
    "hours of a tag": "SELECT * FROM hours WHERE tag = 17 ORDER BY 1",
    "hours of the last day": "SELECT hour, avg(avg) FROM hours WHERE hour >= '2024-01-28' GROUP BY 1 ORDER BY 1",
    "hours of an area": "SELECT * FROM areas WHERE area = 'area3' ORDER BY 1",
    "totals of areas": "SELECT area, sum(count) FROM areas GROUP BY 1 ORDER BY 1",
}
# A row for each tag, on the day after the history.
WRITE = "INSERT INTO reading SELECT timestamptz '2024-01-29' + %s * interval '1 second', id, id %% 97, 192 FROM tags"
WRITES = 9


def load(db: Connection, workload: Workload, views: dict[str, str]) -> float:
    """Returns the seconds that the rows of the hypertable took."""
    create(db, workload, has_hypertables=True)
    fill(db, "tags")
    for name, query in views.items():
        run(db, f"CREATE MATERIALIZED VIEW {name} WITH (timescaledb.continuous) AS SELECT {query}")
    return fill(db, "reading")


def refresh(db: Connection) -> None:
    for name in VIEWS:
        run(db, f"CALL refresh_continuous_aggregate('{name}', NULL, NULL)")


def ms_amid_writes(db: Connection, query: str) -> float:
    """Returns the median of runs that each follow a write."""
    took = []
    for second in range(WRITES):
        db.execute(WRITE, [second])
        took.append(seconds(run, db, query))
    return 1e3 * statistics.median(took)


def compare(judge: Connection, ours: Connection) -> None:
    for is_writing in False, True:
        print(f"{'ms, amid writes' if is_writing else 'ms, refreshed':24}{'TimescaleDB':>12}{'CnosDB':>9}")
        for name in VIEWS:
            run(judge, f"ALTER MATERIALIZED VIEW {name} SET (timescaledb.materialized_only = {not is_writing})")
        for name, query in QUERIES.items():
            theirs, own = (ms_amid_writes(db, query) if is_writing else best_ms(functools.partial(run, db), query) for db in (judge, ours))
            assert agree(run(ours, query).fetchall(), run(judge, query).fetchall()), f"another answer: {query}"
            print(f"{name:24}{theirs:12.1f}{own:9.1f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--timescaledb", required=True)
    wanted, workload = parser.parse_args(), historian(1)
    workload.generate()
    with contextlib.ExitStack() as stack:
        urls = [wanted.timescaledb, *(stack.enter_context(servers.cnosdb(wanted.binary)) for _ in range(2))]
        judge, bare, ours = (stack.enter_context(psycopg.connect(url, autocommit=True)) for url in urls)
        without = load(bare, workload, {})
        run(bare, "DROP TABLE reading")
        print(f"COPY under three views keeps {without / load(ours, workload, VIEWS):.2f} of its rate")
        own = seconds(refresh, ours)
        load(judge, workload, VIEWS)
        print(f"The refresh takes {own:.1f} s, and {seconds(refresh, judge):.1f} s in TimescaleDB")
        run(judge, "VACUUM ANALYZE")
        compare(judge, ours)


if __name__ == "__main__":
    main()
