#!/usr/bin/env python3
"""Market data and wide sensor tables, beside PostgreSQL (with indexes) and DuckDB: compares answers and times.

    bench/analytics.py CNOSDB_BINARY market|sensors [--rows N] [--seed N] [--only PATTERN]

A ratio is our time over that of the better peer. DuckDB runs in this process and sends no rows, so large results are
judged against PostgreSQL alone. All servers are started here. Needs the packages duckdb, numpy, pyarrow and pytz.
"""

import argparse
import dataclasses
import decimal
import io
import math
import pathlib
import re
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

import duckdb
import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.csv

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import servers

START_US = 1_767_225_600_000_000  # 2026-01-01
DAY_US = 86_400_000_000
SYMBOLS = 1_000
STATIONS = 10
SENSORS = 100
COPY_VALUES = 1_000_000
LARGE_RESULT_ROWS = 30_000
RUNS = 5
# A query is not repeated once it has taken so long in all.
RUNS_SECONDS = 0.7
SQL_TYPES = {"string": "text", "double": "double precision", "int64": "bigint", "timestamp[us, tz=UTC]": "timestamptz"}

# Each system's spelling of BIN(width), FIRST(x), LAST(x), and NEAREST(table): its newest row `q` for each trade `t`.
SPELLINGS = {
    "cnosdb": (r"date_bin('\1', time, '2026-01-01 00:00Z')", r"first(\1, time)", r"last(\1, time)",
        r"ASOF JOIN \1 q MATCH_CONDITION (t.time >= q.time) ON t.symbol = q.symbol"),
    "postgres": (r"date_bin('\1', time, '2026-01-01 00:00Z')", r"(array_agg(\1 ORDER BY time))[1]", r"(array_agg(\1 ORDER BY time DESC))[1]",
        r", LATERAL (SELECT * FROM \1 WHERE symbol = t.symbol AND time <= t.time ORDER BY time DESC LIMIT 1) q"),
    "duckdb": (r"time_bucket(INTERVAL '\1', time)", r"arg_min(\1, time)", r"arg_max(\1, time)",
        r"ASOF JOIN \1 q ON t.symbol = q.symbol AND t.time >= q.time"),
}


@dataclasses.dataclass
class Workload:
    """Tables whose first two columns are the time and the tag, and queries by their names."""

    tables: dict[str, pa.Table]
    queries: dict[str, str]


def timestamps(microseconds: Any) -> pa.Array:
    return pa.array(START_US + microseconds, pa.timestamp("us", "UTC"))


def market(rows: int, random: np.random.Generator) -> Workload:
    """Five days of trades and quotes at irregular times. The sizes of the symbols follow Zipf's law."""
    names = pa.array([f"S{n:04}" for n in random.permutation(SYMBOLS)])
    shares, levels = 1 / np.arange(1, SYMBOLS + 1), random.uniform(5, 500, SYMBOLS)

    def ticks(count: int, price: str) -> dict[str, Any]:
        symbols = random.choice(SYMBOLS, count, p=shares / shares.sum())
        times = np.cumsum(1 + random.exponential(5 * DAY_US / count, count).astype(np.int64))
        return {"time": timestamps(times), "symbol": names.take(symbols), price: (levels[symbols] * random.normal(1, 0.01, count)).round(2)}

    sides = pa.array(["buy", "sell"]).take(random.integers(0, 2, rows))
    trades = pa.table({**ticks(rows, "price"), "size": random.integers(1, 5_000, rows), "side": sides})
    one = f"symbol = '{names[int(random.integers(2, 6))]}'"
    bar = "FIRST(price) AS o, max(price) AS h, min(price) AS l, LAST(price) AS c, sum(size) AS v"
    series = "PARTITION BY symbol ORDER BY time"

    def summed(window: str) -> str:
        return f"SELECT count(x), sum(x), max(x) FROM (SELECT {window} AS x FROM trades) t"

    queries = {
        "bars of one symbol": f"SELECT BIN(5 minutes), {bar} FROM trades WHERE {one} GROUP BY 1 ORDER BY 1",
        "bars of all symbols": f"SELECT count(*), sum(c - o), sum(h - l), sum(v) FROM (SELECT symbol, BIN(5 minutes), {bar} FROM trades GROUP BY 1, 2) t",
        "daily bars with bought volume": f"SELECT symbol, BIN(1 day), {bar}, sum(size) FILTER (WHERE side = 'buy') FROM trades GROUP BY 1, 2 ORDER BY 1, 2",
        "weighted average": "SELECT symbol, sum(price * size) / sum(size) FROM trades GROUP BY 1 ORDER BY 1",
        "returns": summed(f"price / lag(price) OVER ({series})"),
        "volatility": f"SELECT symbol, stddev(r) FROM (SELECT symbol, price / lag(price) OVER ({series}) AS r FROM trades) t GROUP BY 1 ORDER BY 1",
        "moving average of rows": summed(f"avg(price) OVER ({series} ROWS 19 PRECEDING)"),
        "moving volume of minutes": summed(f"sum(size) OVER ({series} RANGE INTERVAL '5 minutes' PRECEDING)"),
        "drawdown": summed(f"1 - price / max(price) OVER ({series})"),
        "largest trades of each symbol": "SELECT symbol, time, size FROM (SELECT *, rank() OVER (PARTITION BY symbol ORDER BY size DESC) AS r FROM trades) t WHERE r <= 3 ORDER BY 1, 2",
        "largest trades": "SELECT * FROM trades ORDER BY price * size DESC, time LIMIT 10",
        "as-of join": "SELECT count(*), sum(t.price - q.bid) FROM trades t NEAREST(quotes) WHERE q.bid IS NOT NULL",
        "newest of each symbol": "SELECT DISTINCT ON (symbol) symbol, time, price FROM trades ORDER BY symbol, time DESC",
        "newest rows": "SELECT * FROM trades ORDER BY time DESC LIMIT 100",
        "ten seconds": "SELECT * FROM trades WHERE time >= '2026-01-03 12:00:00Z' AND time < '2026-01-03 12:00:10Z' ORDER BY time",
        "export": f"SELECT * FROM trades WHERE {one} ORDER BY time",
    }
    return Workload({"trades": trades, "quotes": pa.table(ticks(rows // 2, "bid"))}, queries)


def sensors(rows: int, random: np.random.Generator) -> Workload:
    """Few stations with many fields, and a row every ten seconds."""
    steps = rows // STATIONS
    stations = pa.array([f"st{n}" for n in range(STATIONS)]).take(np.tile(np.arange(STATIONS), steps))
    fields = {f"s{n}": np.cumsum(random.normal(0, 0.01, (steps, STATIONS)), axis=0).round(4).ravel() for n in range(SENSORS)}
    table = pa.table({"time": timestamps(np.repeat(np.arange(steps) * 10_000_000, STATIONS)), "station": stations, **fields})
    a, b, c = (f"s{n}" for n in random.choice(SENSORS, 3, replace=False))
    day = "FROM readings WHERE time >= '2026-01-01 06:00:00Z' AND time < '2026-01-02 06:00:00Z'"
    one = f"{day} AND station = 'st{random.integers(STATIONS)}'"
    queries = {
        "fetch": f"SELECT time, {a}, {b}, {c} {one} ORDER BY time",
        "filter": f"SELECT time, station, {a}, {b} {day} AND {a} > {np.quantile(fields[a][: 8_640 * STATIONS], 0.99):.4f} ORDER BY 2, 1",
        "average": f"SELECT station, avg({a}), avg({b}), avg({c}) {day} GROUP BY 1 ORDER BY 1",
        "downsample": f"SELECT station, BIN(1 hour), avg({a}), avg({b}), avg({c}) FROM readings GROUP BY 1, 2 ORDER BY 1, 2",
        "cross average": f"SELECT time, {a}, {b}, ({a} + {b}) / 2 {one} ORDER BY time",
        "correlate": f"SELECT corr({a}, {b}) {one}",
    }
    return Workload({"readings": table}, queries)


def load(db: psycopg.Connection[Any], name: str, table: pa.Table) -> None:
    columns = ", ".join(f"{field.name} {SQL_TYPES[str(field.type)]}" for field in table.schema)
    db.execute(f"CREATE TABLE {name} ({columns}, PRIMARY KEY ({table.schema[1].name}, time)) USING series".encode())
    for batch in table.to_batches(COPY_VALUES // table.num_columns):
        lines = io.BytesIO()
        pyarrow.csv.write_csv(batch, lines, pyarrow.csv.WriteOptions(include_header=False))
        with db.cursor().copy(f"COPY {name} FROM STDIN (FORMAT csv)".encode()) as copy:
            copy.write(lines.getvalue())


def spelled(query: str, system: str) -> str:
    for name, spelling in zip(("BIN", "FIRST", "LAST", "NEAREST"), SPELLINGS[system], strict=True):
        query = re.sub(rf"{name}\((.*?)\)", spelling, query)
    return query


def best(run: Callable[[str], Any], query: str) -> tuple[float, Any]:
    """Returns the milliseconds of the fastest run, and the result."""
    times: list[float] = []
    while len(times) < RUNS and sum(times) < RUNS_SECONDS:
        begun = time.perf_counter()
        result = run(query)
        times.append(time.perf_counter() - begun)
    return 1e3 * min(times), result


def is_close(one: Any, other: Any) -> bool:
    if isinstance(one, list | tuple):
        return len(one) == len(other) and all(map(is_close, one, other))
    if isinstance(one, float) and isinstance(other, float | decimal.Decimal):
        return math.isclose(one, other, rel_tol=1e-7, abs_tol=1e-9)
    return bool(one == other)


def compare(work: Workload, only: str, ours: psycopg.Connection[Any], judge: psycopg.Connection[Any], duck: Any) -> int:
    """Prints the times of the queries. Returns how many answers differ."""
    ratios, wrong = [], 0
    print(f"{'ms':32}{'CnosDB':>11}{'PostgreSQL':>11}{'DuckDB':>11}{'ratio':>7}")
    for name, query in work.queries.items():
        if not re.search(only, name):
            continue
        own, found = best(lambda text: ours.execute(text.encode(), prepare=False), spelled(query, "cnosdb"))
        other, expected = best(lambda text: judge.execute(text.encode(), prepare=False), spelled(query, "postgres"))
        third, _ = best(lambda text: duck.execute(text).to_arrow_table(), spelled(query, "duckdb"))
        ratios.append(own / (other if expected.rowcount > LARGE_RESULT_ROWS else min(other, third)))
        is_equal = is_close(found.fetchall(), expected.fetchall())
        wrong += not is_equal
        print(f"{name:32}{own:11.1f}{other:11.1f}{third:11.1f}{ratios[-1]:7.2f}{'' if is_equal else '  DIFFERENT'}", flush=True)
    print(f"geometric mean of {len(ratios)} queries: {statistics.geometric_mean(ratios):.2f}")
    return wrong


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("workload", choices=["market", "sensors"])
    parser.add_argument("--rows", type=int)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", default="")
    options = parser.parse_args()
    make, rows = (market, 2_000_000) if options.workload == "market" else (sensors, 400_000)
    work = make(options.rows or rows, np.random.default_rng(options.seed))
    with (
        servers.cnosdb(options.binary) as own_url,
        servers.postgres() as judge_url,
        psycopg.connect(own_url, autocommit=True) as ours,
        psycopg.connect(judge_url, autocommit=True) as judge,
        duckdb.connect(config={"autoinstall_known_extensions": False}) as duck,
    ):
        duck.execute("SET TimeZone = 'UTC'")
        judge.execute("SET work_mem = '256MB'")
        for name, table in work.tables.items():
            load(ours, name, table)
            load(judge, name, table)
            judge.execute(f"CREATE INDEX ON {name} (time)".encode())
            duck.from_arrow(table).create(name)
        judge.execute("VACUUM ANALYZE")
        return compare(work, options.only, ours, judge, duck)


if __name__ == "__main__":
    sys.exit(main())
