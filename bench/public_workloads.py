#!/usr/bin/env python3
"""The queries of TPC-H and of ClickBench on generated rows, measured as those of `workloads.py` are.

    bench/public_workloads.py tpch|clickbench FOLDER CNOSDB_BINARY… [--scale 1] [--timescaledb URL]

For TPC-H, the folder is a checkout of https://github.com/apache/datafusion-benchmarks, and `tpchgen-cli` from PyPI must
be on the path. For ClickBench it is one of https://github.com/ClickHouse/ClickBench. The results are not official ones.
"""

import argparse
import pathlib
import re
import subprocess
import tempfile
import zlib

import duckdb
from workloads import Workload, arguments, measure

# How many leading columns of each table are its key.
TPCH_KEYS = {"lineitem": 0, "orders": 1, "customer": 1, "part": 1, "partsupp": 2, "supplier": 1, "nation": 1, "region": 1}


def tpch(folder: pathlib.Path, scale: float) -> Workload:
    """A scale of 1 is TPC-H's 0.3, with 1.8 million line items."""
    tables, queries = {}, {}
    with tempfile.TemporaryDirectory() as files:
        subprocess.run(["tpchgen-cli", "parquet", f"--scale-factor={0.3 * scale}", f"--output-dir={files}"], check=True)
        for table, key_count in TPCH_KEYS.items():
            rows = duckdb.read_parquet(f"{files}/{table}.parquet")
            columns = [f"{name} {kind} NOT NULL" for name, kind in zip(rows.columns, rows.types, strict=True)]
            key = [f"PRIMARY KEY ({', '.join(rows.columns[:key_count])})"] if key_count else []
            rows.to_table(f"generated_{table}")
            tables[table] = ", ".join(columns + key), f"* FROM generated_{table}"
    for number in range(1, 23):
        text = " ".join(re.sub("--.*", "", (folder / f"tpch/queries/q{number}.sql").read_text()).split())
        queries[str(number)] = re.sub("create view (.*?) as (.*?);", r"with \1 as (\2)", text).split(";")[0]
    return Workload(tables, None, queries, "l_shipdate", ", tsdb.chunk_interval = '365 days'")


def skewed(count: int, salt: str) -> str:
    """Returns a number below the count for row `i`. Small ones are the most frequent."""
    return f"floor({count} * (hash(i + {zlib.crc32(salt.encode())}) % 1000000 / 1e6) ^ 3)::bigint"


def sometimes(percent: int, value: object, other: object, salt: str) -> str:
    return f"if(hash(i - {zlib.crc32(salt.encode())}) % 100 < {percent}, {value}, {other})"


def hits(rows: int) -> dict[str, str]:
    """Returns the columns that the queries read. They have the constants that the queries look for."""
    time = f"timestamp '2013-07-01' + to_seconds(i * {30 * 86400} // {rows})"
    page, source = skewed(rows // 3, "page"), skewed(rows // 3, "source")
    return {
        "watchid": "hash(i) >> 1",
        "eventtime": time,
        "eventdate": time,
        "counterid": sometimes(10, 62, skewed(6000, "counter"), "counter"),
        "userid": f"if(i % 100000 = 7, 435090932899640449, hash({skewed(rows // 4, 'user')}) >> 1)",
        "clientip": f"hash({skewed(rows // 8, 'user')}) >> 33",
        "regionid": skewed(9000, "user"),
        "url": f"'http://' || if({page} % 500 = 77, 'google', 'site' || {page} % 900) || '.example/pages/' || md5({page}::text)",
        "title": f"if({page} % 300 = 99, 'Google', 'Shop') || ': all about the article number ' || {page} // 2",
        "referer": sometimes(80, f"'https://www.host' || {source} // 5000 || '.example/from/' || md5({source}::text)", "''", "referer"),
        "searchphrase": sometimes(13, f"'where to buy ' || hash({skewed(rows // 10, 'phrase')})", "''", "phrase"),
        "mobilephonemodel": sometimes(6, f"'model ' || {skewed(160, 'model')}", "''", "model"),
        "advengineid": sometimes(1, skewed(18, "advert"), 0, "advert"),
        "traficsourceid": f"{skewed(10, 'traffic')} - 1",
        "refererhash": sometimes(12, 3594120000172545465, f"hash({source}) >> 1", "from"),
        "urlhash": sometimes(14, 2868770270353813622, f"hash({page}) >> 1", "to"),
        **{name: f"320 + {skewed(1600, name)}" for name in ("resolutionwidth", "windowclientwidth", "windowclientheight")},
        **{name: sometimes(8, 1, 0, name) for name in ("isrefresh", "islink", "isdownload", "dontcounthits")},
    }


def clickbench(folder: pathlib.Path, scale: float) -> Workload:
    """A scale of 1 is 1.5 million rows. With fewer, some queries have no result."""
    rows = int(1.5e6 * scale)
    columns, read = re.findall(r"(\w+) (\S+) not null", (folder / "timescaledb/create.sql").read_text().lower()), hits(rows)
    values = [read.get(name, read["eventtime"] if kind == "timestamp" else skewed(10, name)) for name, kind in columns]
    table = ", ".join(f"{name} {kind} NOT NULL" for name, kind in columns), f"{', '.join(values)} FROM range({rows}) AS r(i)"
    lines = (folder / "timescaledb/queries.sql").read_text().splitlines()
    queries = {str(number): line.rstrip(";") for number, line in enumerate(lines)}
    options = ", tsdb.chunk_interval = '3 days', tsdb.orderby = 'counterid, userid, eventtime'"
    return Workload({"hits": table}, None, queries, "eventtime", options)


def main() -> None:
    workloads = {"tpch": tpch, "clickbench": clickbench}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=workloads)
    parser.add_argument("folder", type=pathlib.Path)
    wanted = arguments(parser)
    measure(workloads[wanted.workload](wanted.folder, wanted.scale), wanted)


if __name__ == "__main__":
    main()
