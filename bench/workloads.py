#!/usr/bin/env python3
"""A plant's historian and a utility's meters, beside DuckDB and TimescaleDB or PostgreSQL.

    bench/workloads.py historian|meters CNOSDB_BINARY… [--scale 1] [--timescaledb URL]

The URL names an empty database with that extension. Without it a PostgreSQL is started, with TimescaleDB's indexes.
TimescaleDB's chunks are compressed, unless it is the Apache edition.
Each time is the best of five runs, and each ratio is to the faster peer. All answers are compared with that server's, or
with DuckDB's if the server takes more than two seconds.
"""

import argparse
import contextlib
import dataclasses
import functools
import itertools
import math
import pathlib
import re
import statistics
import sys
import tempfile
from collections.abc import Callable
from decimal import Decimal

import duckdb
import psycopg
from shop import ROWS_OF_COPY, RUNS, Connection, Row, copy, run, seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

START = "timestamptz '2024-01-01'"


@dataclasses.dataclass
class Workload:
    # The columns of each table, and the query by which DuckDB makes its rows. The first is the hypertable.
    tables: dict[str, tuple[str, str]]
    series: str | None
    queries: dict[str, str]
    time: str = "ts"
    # Further options of the hypertable, each after a comma.
    options: str = ""
    # Whether the first table is an ordinary one instead, with the indexes of a hypertable.
    is_ordinary: bool = False

    def generate(self) -> None:
        duckdb.execute("SET TimeZone = 'UTC'")
        for table, (columns, rows) in self.tables.items():
            duckdb.execute(f"CREATE TABLE {table} ({columns}); INSERT INTO {table} SELECT {rows}")


def historian(scale: float) -> Workload:
    """Irregular rows of 2,000 tags, some far busier than others. The scale sets the length of the history."""
    rows = int(6e6 * scale)
    span = rows * 2 // 5
    newest = "SELECT value FROM reading r WHERE r.tag = t.id ORDER BY ts DESC LIMIT 1"
    tables = {
        "reading": (
            "ts timestamptz NOT NULL, tag int NOT NULL, value float8, quality smallint",
            f"""{START} + to_milliseconds(i * 400 + (hash(i) % 400)::int), floor(2000 * (hash(i, 1) % 100000 / 1e5) ^ 2),
            hash(i, 2) % 10000 / 100, if(hash(i, 3) % 50 = 0, 0, 192) FROM range({rows}) AS r(i)""",
        ),
        "tags": ("id int PRIMARY KEY, name text UNIQUE, area text", "i, 'tag' || i, 'area' || i % 20 FROM range(2010) AS r(i)"),
        "batches": (
            "id int PRIMARY KEY, tag int, began timestamptz, ended timestamptz",
            f"i, i % 40, {START} + to_seconds(i * {span} // 1000), {START} + to_seconds(i * {span} // 1000 + 7200) FROM range(1000) AS r(i)",
        ),
    }
    day = "ts >= '2024-01-02' AND ts < '2024-01-03'"
    queries = {
        "trend of a tag": f"SELECT ts, value FROM reading WHERE tag = 17 AND {day} ORDER BY ts",
        "hours of a tag by name": "SELECT date_trunc('hour', ts), avg(value) FROM reading WHERE tag = (SELECT id FROM tags WHERE name = 'tag17') GROUP BY 1 ORDER BY 1",
        "days of an area": "SELECT id, ts::date, max(value) FROM reading JOIN tags ON id = tag WHERE area = 'area3' GROUP BY 1, 2 ORDER BY 1, 2",
        "newest, DISTINCT ON": "SELECT DISTINCT ON (tag) tag, ts, value FROM reading ORDER BY tag, ts DESC",
        "newest, LATERAL": f"SELECT id, value FROM tags t, LATERAL ({newest}) n ORDER BY 1",
        "newest, subquery": f"SELECT id, ({newest}) FROM tags t ORDER BY 1",
        "newest, row_number": "SELECT tag, value FROM (SELECT *, row_number() OVER (PARTITION BY tag ORDER BY ts DESC) n FROM reading) r WHERE n = 1 ORDER BY 1",
        "newest, join with max": "SELECT tag, value FROM reading JOIN (SELECT tag, max(ts) ts FROM reading GROUP BY 1) m USING (tag, ts) ORDER BY 1",
        "newest good value": "SELECT DISTINCT ON (tag) tag, value FROM reading WHERE quality = 192 ORDER BY tag, ts DESC",
        "value at 1,000 times": "SELECT id, value FROM batches b, LATERAL (SELECT value FROM reading r WHERE r.tag = b.tag AND ts <= began ORDER BY ts DESC LIMIT 1) v ORDER BY 1",
        "means of batches": "SELECT id, count(*), avg(value) FROM batches b JOIN reading r ON r.tag = b.tag AND ts >= began AND ts < ended GROUP BY 1 ORDER BY 1",
        "silent tags": f"SELECT id FROM tags WHERE NOT EXISTS (SELECT 1 FROM reading WHERE tag = id AND ts > {START} + interval '{span - 7200} seconds') ORDER BY 1",
        "distinct tags": "SELECT count(DISTINCT tag) FROM reading",
        "bad values of a day": "SELECT count(*) FROM reading WHERE ts::date = '2024-01-02' AND quality <> 192",
        "pivot": f"""SELECT date_trunc('hour', ts), avg(value) FILTER (WHERE tag = 5), avg(value) FILTER (WHERE tag = 6)
            FROM reading WHERE tag IN (5, 6) AND {day} GROUP BY 1 ORDER BY 1""",
        "page": "SELECT * FROM reading WHERE (ts, tag) > (timestamptz '2024-01-02 12:00:00', 9) ORDER BY ts, tag LIMIT 500",
        "largest step": "SELECT max(step) FROM (SELECT value - lag(value) OVER (PARTITION BY tag ORDER BY ts) step FROM reading WHERE tag < 100) s",
    }
    return Workload(tables, "tag", queries)


def meters(scale: float) -> Workload:
    """24 rows for each meter, written an hour at a time. The scale sets the number of meters."""
    count = int(2e5 * scale)
    tables = {
        "usage": (
            "meter uuid, ts timestamptz, kwh numeric(10, 3), volts real, PRIMARY KEY (meter, ts)",
            f"md5((i % {count})::text)::uuid, {START} + to_hours(i // {count}), hash(i) % 5000 / 1000, 220 + hash(i, 1) % 80 / 4 FROM range({24 * count}) AS r(i)",
        ),
        "meters": ("id uuid PRIMARY KEY, tariff int", f"md5(i::text)::uuid, i % 5 FROM range({count}) AS r(i)"),
    }
    queries = {
        "one meter": "SELECT ts, kwh FROM usage WHERE meter = 'c4ca4238-a0b9-2382-0dcc-509a6f75849b' ORDER BY ts",
        "one hour": "SELECT count(*), sum(kwh) FROM usage WHERE ts = '2024-01-01 07:00:00'",
        "load curve": "SELECT ts, sum(kwh), avg(volts) FROM usage GROUP BY 1 ORDER BY 1",
        "tariffs": "SELECT tariff, sum(kwh * 0.31) FROM usage JOIN meters ON id = meter GROUP BY 1 ORDER BY 1",
        "largest consumers": "SELECT meter, sum(kwh) FROM usage GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10",
        "largest current": "SELECT max(kwh / 0.23) FROM usage",
        "low voltage": "SELECT count(DISTINCT meter) FROM usage WHERE volts < 220.2",
        "newest rows": "SELECT ts FROM usage ORDER BY ts DESC LIMIT 10",
    }
    return Workload(tables, "meter", queries)


def is_apache_edition(db: Connection) -> bool:
    return ("apache",) in run(db, "SELECT setting FROM pg_settings WHERE name = 'timescaledb.license'").fetchall()


def create(db: Connection, workload: Workload, has_hypertables: bool) -> None:
    run(db, "SET TIME ZONE 'UTC'; SET work_mem = '50MB'")
    series, time = workload.series, workload.time
    has_hypertables &= not workload.is_ordinary
    layout = "tsdb.columnstore = false" if is_apache_edition(db) else f"tsdb.segmentby = '{series or ''}'"
    for at, (table, (columns, _)) in enumerate(workload.tables.items()):
        options = f"WITH (tsdb.hypertable, tsdb.partition_column = '{time}', {layout}{workload.options})"
        run(db, f"CREATE TABLE {table} ({columns}) {options if has_hypertables and at == 0 else ''}")
        if series and ("KEY" not in columns or (workload.is_ordinary and at == 0)):
            run(db, f"CREATE INDEX ON {table} ({series}, {time} DESC)")
        if not has_hypertables and at == 0:
            run(db, f"CREATE INDEX ON {table} ({time} DESC)")


def fill(db: Connection, table: str) -> float:
    """Copies a table of DuckDB. Returns the seconds that the server took."""
    with tempfile.NamedTemporaryFile() as file:
        duckdb.table(table).to_csv(file.name, sep="\t", na_rep=r"\N", quotechar="", header=False, use_tmp_file=False)
        parts = iter(lambda: b"".join(itertools.islice(file.file, ROWS_OF_COPY)), b"")
        return sum(seconds(copy, db, table, lines) for lines in parts)


def load(db: Connection, workload: Workload, has_hypertables: bool) -> float:
    """Returns the seconds that the first table took."""
    create(db, workload, has_hypertables)
    first, *_ = (fill(db, table) for table in workload.tables)
    return first


def best_ms(ask: Callable[[str], object], query: str) -> float:
    first = seconds(ask, query)
    return 1e3 * (first if first > 1 else min(seconds(ask, query) for _ in range(RUNS)))


def is_same(ours: object, theirs: object) -> bool:
    if isinstance(ours, float | Decimal) and isinstance(theirs, float | Decimal) and float in (type(ours), type(theirs)):
        return math.isclose(ours, theirs)
    return ours == theirs


def agree(ours: list[Row], theirs: list[Row]) -> bool:
    pairs = zip(itertools.chain(*ours), itertools.chain(*theirs), strict=True)
    return len(ours) == len(theirs) and all(itertools.starmap(is_same, pairs))


def without_ties(query: str) -> str:
    """Makes all columns the last keys of its order, so that it has only one right answer."""
    body, limit, _ = re.split(r"(?i)((?:\sLIMIT \d+(?: OFFSET \d+)?)?)$", query, maxsplit=1)
    is_ordered = re.search(r"(?i)ORDER BY([^()]|\([^()]*\))*$", body)
    columns = ", ".join(str(at) for at, _ in enumerate(duckdb.sql(query).columns, 1))
    return f"{body}{',' if is_ordered else ' ORDER BY'} {columns}{limit}"


def compare(ours: list[Connection], judge: Connection, queries: dict[str, str]) -> None:
    print(f"{'ms':26}{'server':>9}{'DuckDB':>9}" + f"{'CnosDB':>9}{'ratio':>7}" * len(ours))
    ratios = []
    run(judge, "SET statement_timeout = '2s'")
    for name, query in queries.items():
        checked = without_ties(query)
        try:
            expected, theirs = run(judge, checked).fetchall(), best_ms(functools.partial(run, judge), query)
        except psycopg.errors.QueryCanceled:
            expected, theirs = duckdb.execute(checked).fetchall(), math.inf
        assert expected, f"no rows to compare at this scale: {checked}"
        assert all(agree(run(db, checked).fetchall(), expected) for db in ours), f"another answer: {checked}"
        peers = theirs, best_ms(lambda text: duckdb.execute(text).to_arrow_table(), query)
        times = [best_ms(functools.partial(run, db), query) for db in ours]
        ratios.append([one / min(peers) for one in times])
        print(f"{name:26}{peers[0]:9.1f}{peers[1]:9.1f}" + "".join(f"{one:9.1f}{one / min(peers):7.2f}" for one in times), flush=True)
    print(f"{'geometric mean':44}" + "".join(f"{statistics.geometric_mean(one):16.2f}" for one in zip(*ratios, strict=True)))


def arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    parser.add_argument("binaries", nargs="+")
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--timescaledb")
    return parser.parse_args()


def measure(workload: Workload, wanted: argparse.Namespace) -> None:
    workload.generate()
    with contextlib.ExitStack() as stack:
        urls = [wanted.timescaledb or stack.enter_context(servers.postgres(fsync="on"))]
        urls += [stack.enter_context(servers.cnosdb(binary)) for binary in wanted.binaries]
        judge, *ours = (stack.enter_context(psycopg.connect(url, autocommit=True)) for url in urls)
        theirs = load(judge, workload, bool(wanted.timescaledb))
        if wanted.timescaledb and not workload.is_ordinary and not is_apache_edition(judge):
            judge.execute("SELECT compress_chunk(chunk) FROM show_chunks(%s) chunk", [next(iter(workload.tables))])
        run(judge, "VACUUM ANALYZE")
        for db in ours:
            print(f"COPY at {theirs / load(db, workload, True):.2f} times the server's rate", flush=True)
        compare(ours, judge, workload.queries)


def main() -> None:
    workloads = {"historian": historian, "meters": meters}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=workloads)
    wanted = arguments(parser)
    measure(workloads[wanted.workload](wanted.scale), wanted)


if __name__ == "__main__":
    main()
