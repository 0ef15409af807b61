"""A source with a backlog in Kafka, beside HTTP with the same lines: sources.py CNOSDB_BINARY [MILLIONS [OLD_BINARY]]

Each message is one line. The broker is Apache Kafka, which shares the machine. HTTP has one client, which sends
10,000 lines a request. The memory of the source is the peak that it needs beyond that of HTTP. Both have a
memory budget: without one the allocator keeps freed memory for a while.

With OLD_BINARY, it compares sources of JSON instead: with a query, and without one in both binaries.
"""

import http.client
import os
import pathlib
import re
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import brokers
import clusters

REQUEST_LINES, SERIES, PARTITION_MESSAGES = 10_000, 1_000, 100_000
LINE = b"cpu,host=h%d user=%d.5,idle=%di %d000000000"
DOCUMENT = b'{"host":"h%d","user":%d.5,"idle":%d,"time":%d}'
QUERY = "AS SELECT " + ", ".join(f"payload->>'{key}' AS \"{key}\"" for key in ("host", "user", "idle", "time")) + " FROM message"
Load = Callable[[clusters.Node], None]


def body(line: bytes, first: int) -> bytes:
    numbers = range(first, first + REQUEST_LINES)
    return b"\n".join([line % (n % SERIES, n % 97, n % 89, 1_700_000_000 + n // SERIES) for n in numbers])


def measure(name: str, settings: str, count: int, load: Load, binary: str = sys.argv[1]) -> tuple[float, float]:
    """Returns the seconds, and the peak of resident memory in MB."""
    with clusters.Cluster(binary) as cluster:
        node = cluster.add(settings=settings)
        start = time.perf_counter()
        load(node)
        assert node.process
        seconds, process = time.perf_counter() - start, pathlib.Path(f"/proc/{node.process.pid}")
        highest, program = map(int, re.findall(r"(?:VmHWM|RssFile):\s*(\d+)", (process / "status").read_text()))
        peak = (highest - program) / 1000
        cpu = sum(map(int, (process / "stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")
        assert node.connect().execute("SELECT count(*) FROM cpu").fetchone() == (count,)
    print(f"{name:<6}{count / seconds:>12,.0f} lines/s{cpu:>8.1f} CPU-seconds{peak:>8.0f} MB", flush=True)
    return seconds, peak


def fill(kafka: brokers.Kafka, count: int, line: bytes) -> list[bytes]:
    bodies = [body(line, first) for first in range(0, count, REQUEST_LINES)]
    partitions = -(-count // PARTITION_MESSAGES)
    kafka.create("lines", partitions)
    for partition in range(partitions):
        kafka.send("lines", b"\n".join(bodies[partition::partitions]).split(b"\n"), "lz4", partition=partition)
    return bodies


def by_source(definition: str, count: int) -> Load:
    def load(node: clusters.Node) -> None:
        db = node.connect()
        db.execute(definition)
        while int((shown := clusters.rows(db, "SHOW SOURCES")[0])["messages"]) < count:
            assert not shown["last_error"], shown["last_error"]
            time.sleep(0.05)

    return load


def run_json(kafka: brokers.Kafka, count: int) -> None:
    fill(kafka, count, DOCUMENT)
    settings = brokers.connection("bus", kafka.url)
    flat = """CREATE TABLE cpu ("user" DOUBLE, idle BIGINT, TAGS(host)); CREATE SOURCE s FROM 'bus' INTO cpu WITH (topic = 'lines')"""
    old, _ = measure("old", settings, count, by_source(flat, count), sys.argv[3])
    new, _ = measure("flat", settings, count, by_source(flat, count))
    query, _ = measure("query", settings, count, by_source(f"{flat} {QUERY}", count))
    print(f"flat / old: {old / new:.2f}; query / old: {old / query:.2f} (goal 0.7)")


def run_lines(kafka: brokers.Kafka, count: int) -> None:
    bodies = fill(kafka, count, LINE)

    def by_http(node: clusters.Node) -> None:
        client = http.client.HTTPConnection(node.http.removeprefix("http://"))
        for lines in bodies:
            client.request("POST", "/write?db=public&u=root&p=", lines)
            assert client.getresponse().read() == b""

    by_kafka = by_source("CREATE SOURCE s FROM 'bus' INTO DATABASE public WITH (topic = 'lines')", count)
    settings = brokers.connection("bus", kafka.url) + f"\n[memory]\nbytes = {256 << 20}\n"
    plain, source = measure("HTTP", settings, count, by_http), measure("Kafka", settings, count, by_kafka)
    print(f"Kafka / HTTP: {plain[0] / source[0]:.2f} (goal 0.6); {source[1] - plain[1]:.0f} MB more (goal 32 MiB)")


if __name__ == "__main__":
    millions = float(sys.argv[2]) if len(sys.argv) > 2 else 10
    run = run_json if len(sys.argv) > 3 else run_lines
    with clusters.Cluster(sys.argv[1]) as owner:
        run(brokers.Kafka(owner.stack), max(1, round(millions * 1e6 / REQUEST_LINES)) * REQUEST_LINES)
