#!/usr/bin/env python3
"""Measures the figures of docs/reference/performance.md in one run, with a file of output for each.

    bench/figures.py CNOSDB_BINARY FOLDER --inputs INPUTS [--cgroup CGROUP] [--only NAME ...]

Run it on an idle machine, with the Python of scripts/test-env.sh. That also needs chdb, adbc-driver-postgresql and
tpchgen-cli from PyPI. A name whose file is in FOLDER is skipped, so a second call repeats only what has failed.

INPUTS is a folder with what no package has:

    ClickBench, datafusion-benchmarks, rtabench   the checkouts that public_workloads.py and shop.py name
    timescaledb                                   the `bin` folder of a PostgreSQL with that extension
    questdb.jar                                   the Maven artifact org.questdb:questdb
    last                                          the binary of the last release

CGROUP is that of beyond_memory.py; the manual has 256 MiB. Set CNOSDB_MINIO as cold.py says, or `cold` measures moto.
`ss` and `java` must be on the path.
"""

import argparse
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Iterator

import psycopg

BENCH = pathlib.Path(__file__).resolve().parent
sys.path.append(str(BENCH.parent / "tests/clients"))
import node
import servers

#: Each `{name}` is a method of `Arguments`.
COMMANDS = {
    "historian": "workloads.py historian {binary} --timescaledb {timescaledb}",
    "meters": "workloads.py meters {binary} --timescaledb {timescaledb}",
    "logs": "access_paths.py logs {binary} --timescaledb {timescaledb}",
    "fleet": "access_paths.py fleet {binary} --timescaledb {timescaledb}",
    "history": "access_paths.py history {binary} --timescaledb {timescaledb}",
    "clickbench": "public_workloads.py clickbench {inputs}/ClickBench {binary} --timescaledb {timescaledb}",
    "tpch": "public_workloads.py tpch {inputs}/datafusion-benchmarks {binary} --timescaledb {timescaledb}",
    "rtabench": "shop.py {binary} {inputs}/rtabench 1000000",
    "market": "analytics.py {binary} market --rows 500000",
    "sensors": "analytics.py {binary} sensors --rows 100000",
    "devops": "tsbs.py 400 24 --runs 7 cnosdb={cnosdb} postgres={postgres} influxdb={influxdb} victoriametrics={victoriametrics} "
    "duckdb={folder}/duckdb chdb={folder}/chdb",
    "devops-questdb": "tsbs.py 100 24 --runs 9 cnosdb={cnosdb} questdb={questdb}",
    "devops-compacted": "tsbs.py 400 24 --runs 7 compacted={cnosdb}",
    "iot": "iot.py 100 24 --runs 5 cnosdb={cnosdb} postgres={postgres} influxdb={influxdb} duckdb={folder}/duckdb chdb={folder}/chdb",
    "restart": "restart.py {binary} 400 24 --runs 3",
    "bulk-load": "bulk_load.py {binary} --timescaledb {timescaledb}",
    "lines": "lines.py 100 12 cnosdb={cnosdb_lines} victoriametrics={victoriametrics_lines}",
    "remote-write": "remote_write.py {binary}",
    "monitoring": "monitoring.py {binary} --scrapes 6",
    "series": "series.py --binary {binary} --series 1000000",
    "small-statements": "small_statements.py {binary} 2 2",
    "writes": "writes.py {binary}",
    "writes-cluster": "writes.py {binary} --replicas 3",
    "ordinary": "ordinary.py {binary}",
    "forms": "forms.py {binary}",
    "growth": "access_growth.py {binary}",
    "growth-cluster": "access_growth.py {binary} --nodes 3",
    "busy-historian": "busy_historian.py {binary}",
    "aged": "aged.py --size 0.5 --pause 140 {binary}",
    "views": "views.py {binary} --timescaledb {timescaledb}",
    "nodes": "nodes.py {binary} 1",
    "join": "join.py {binary}",
    "stages": "stages.py {binary} 100 12",
    "neighbours": "tenants.py {binary} --parts noisy policy --rows 500000 --seconds 4",
    "influxql": "influxql.py {binary}",
    "influxql-show": "influxql_show.py {binary}",
    "flux": "flux.py {binary}",
    "move-in": "move_in.py {binary}",
    "promql": "promql.py {binary} 2000",
    "rollups": "rollups.py {binary} 2 40 30",
    "backup": "backup.py {binary}",
    "time-series": "time_series.py --binary {binary}",
    "timelines": "timelines.py {binary} --rows 10000000",
    "hypertables": "hypertables.py {binary} 10000000",
    "cold": "cold.py {binary} 20",
    "sources": "sources.py {binary} 3",
    "databases": "databases.py {binary} 5",
    "changes": "changes.py {binary} 1",
    "feeds": "feeds.py {binary} 200",
    "otlp": "otlp_write.py {binary}",
    "flight": "flight.py {binary}",
    "disk-usage": "operators.py {binary} disk",
    "answers": "answers.py 10000000 {pg_port} {http_port} {pid}",
    "large-result": "large_result.py {binary}",
    "stores": "stores.py {binary}",
    "beyond-memory": "beyond_memory.py {binary} {cgroup}",
    "last-release": "against.py {inputs}/last {binary} --runs 3",
    "last-workloads": "releases.py {inputs}/last {binary} --inputs {inputs}",
    "locks": "locks.py {inputs}/last {binary} --runs 3 --update-seconds 20",
    "tenants-cluster": "tenants.py {binary} --parts many --nodes 3 --tenants 1000 --seconds 4",
    "tenants": "tenants.py {binary} --parts many --seconds 4",
    "tenants-asleep": "tenants.py {binary} --parts asleep --seconds 60",
    "devops-4000-hosts": "tsbs.py 4000 3 --runs 3 compacted={cnosdb}",
    "series-ten-million": "series.py --binary {binary} --series 10000000",
}


def listener(url: str) -> str:
    """Returns the id of the process that serves a URL."""
    port = urllib.parse.urlsplit(url).port
    sockets = subprocess.run(["ss", "-Hltnp", f"sport = :{port}"], check=True, capture_output=True, text=True).stdout
    return str(re.findall(r"pid=(\d+)", sockets)[0])


def with_pid(url: str) -> str:
    return f"{url}@{listener(url)}"


class Arguments(contextlib.ExitStack):
    """What a command may name. It starts the servers among that, and stops them at its end."""

    def __init__(self, wanted: argparse.Namespace) -> None:
        super().__init__()
        self.wanted = wanted
        self.node: node.Node | None = None

    def __getitem__(self, name: str) -> object:
        return getattr(self, name)()

    def binary(self) -> object:
        return self.wanted.binary

    def inputs(self) -> object:
        return self.wanted.inputs

    def cgroup(self) -> object:
        return self.wanted.cgroup

    def folder(self) -> str:
        return self.enter_context(tempfile.TemporaryDirectory())

    def server(self) -> node.Node:
        self.node = self.node or self.enter_context(node.started(self.wanted.binary))
        return self.node

    def pg_port(self) -> int:
        return int(self.server().port)

    def http_port(self) -> object:
        return urllib.parse.urlsplit(self.server().http).port

    def pid(self) -> int:
        return int(self.server().process.pid)

    def cnosdb(self) -> str:
        return with_pid(self.server().url)

    def cnosdb_lines(self) -> str:
        return f"{self.server().http}/api/v1/write?db=public:{self.pid()}"

    def postgres(self) -> str:
        return with_pid(self.enter_context(servers.postgres(fsync="on")))

    def timescaledb(self) -> str:
        settings = ["shared_preload_libraries=timescaledb", "shared_buffers=2GB", "timescaledb.max_background_workers=0"]
        url: str = self.enter_context(servers.postgres("on", settings, str(self.wanted.inputs / "timescaledb")))
        with psycopg.connect(url, autocommit=True) as db:
            db.execute("CREATE EXTENSION timescaledb")
        return url

    def influxdb(self) -> str:
        return with_pid(self.enter_context(servers.influxdb()))

    def victoriametrics(self) -> str:
        def command(folder: str, address: str) -> list[str]:
            # With its default retention it drops the rows, which are old.
            return ["victoria-metrics", "-retentionPeriod=100y", f"-storageDataPath={folder}", f"-httpListenAddr={address}"]

        return with_pid(self.enter_context(servers.http_server(command, "/health")))

    def victoriametrics_lines(self) -> str:
        return self.victoriametrics().replace("@", "/write?db=bench:")

    def questdb(self) -> str:
        return with_pid(self.enter_context(questdb(self.wanted.inputs / "questdb.jar")))


@contextlib.contextmanager
def questdb(jar: pathlib.Path) -> Iterator[str]:
    """Starts QuestDB on loopback, and yields the URL of its port for PostgreSQL."""
    unused = [f"QDB_{name}_ENABLED=false" for name in ("TELEMETRY", "LINE_TCP", "LINE_UDP", "HTTP_MIN")]

    def command(folder: str, address: str) -> list[str]:
        # Only one port is reserved, so the second listener takes it on another address of loopback.
        settings = [f"QDB_HTTP_NET_BIND_TO={address}", f"QDB_PG_NET_BIND_TO={address.replace('127.0.0.1', '127.0.0.2')}"]
        return ["env", *unused, *settings, "java", "-p", str(jar), "-m", "io.questdb/io.questdb.ServerMain", "-d", folder]

    with servers.http_server(command, "/ping") as url:
        yield f"postgresql://admin:quest@127.0.0.2:{urllib.parse.urlsplit(url).port}/qdb"


def measure(name: str, wanted: argparse.Namespace) -> bool:
    """Returns whether it succeeded. The output of a failure stays in NAME.failed."""
    output, begun = wanted.folder / f"{name}.failed", time.monotonic()
    with Arguments(wanted) as arguments, output.open("w") as file:
        script, *words = (word.format_map(arguments) for word in COMMANDS[name].split())
        status = subprocess.run([sys.executable, BENCH / script, *words], stdout=file, stderr=subprocess.STDOUT, check=False).returncode
    print(f"{name}: {'failed' if status else 'done'} after {time.monotonic() - begun:.0f} s", flush=True)
    if status == 0:
        output.rename(wanted.folder / name)
    return status == 0


def main() -> None:
    def path(text: str) -> pathlib.Path:
        return pathlib.Path(text).absolute()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=path)
    parser.add_argument("folder", type=path)
    parser.add_argument("--inputs", type=path, required=True)
    parser.add_argument("--cgroup", type=path)
    parser.add_argument("--only", nargs="+", choices=COMMANDS, default=list(COMMANDS), metavar="NAME")
    wanted = parser.parse_args()
    # Some scripts start their own InfluxDB, which must have the same index.
    os.environ["INFLUXDB_DATA_INDEX_VERSION"] = "tsi1"
    wanted.folder.mkdir(parents=True, exist_ok=True)
    names = [name for name in wanted.only if not (wanted.folder / name).exists()]
    if "beyond-memory" in names and not wanted.cgroup:
        print("beyond-memory: skipped without --cgroup", flush=True)
        names.remove("beyond-memory")
    failed = [name for name in names if not measure(name, wanted)]
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
