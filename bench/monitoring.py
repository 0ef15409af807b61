#!/usr/bin/env python3
"""Prometheus' remote write of many series, beside VictoriaMetrics: 200 metrics of each pod, 2,000 samples a request.

    bench/monitoring.py CNOSDB_BINARY… [--series 400000] [--scrapes 10] [--memory-mib 2048]

Four connections send each scrape to all systems in turn. A fiftieth of the pods is new in each. The first scrape, in
which all series are new, is reported by itself. VictoriaMetrics does not sync before it answers.
"""

import argparse
import concurrent.futures
import contextlib
import functools
import pathlib
import re
import sys
import time
import urllib.request

import requests
import snappy
from promql import victoria_metrics

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node
import remote

METRICS = 200
PODS_OF_REQUEST = 10
CONNECTIONS = 4
INTERVAL_MS = 15_000


def labels(**values: str) -> bytes:
    return b"".join(remote.field(1, remote.field(1, name) + remote.field(2, value)) for name, value in values.items())


def scrape(pods: range, ms: int) -> list[bytes]:
    """Returns its requests. All names of metrics are equally long, so the series of a pod differ in nothing else."""
    names: list[bytes] = [labels(__name__=f"container_metric_{number:03}_total") for number in range(METRICS)]

    def of_pod(pod: int) -> bytes:
        rest: bytes = labels(instance=f"10.1.{pod // 250}.{pod % 250}:9100", job="pods", namespace=f"team-{pod % 30}", pod=f"service-{pod:08x}")
        rest += remote.samples([(ms, float(ms // 1000 * pod % 100_003))])
        head: bytes = b"\x0a" + remote.varint(len(names[0] + rest))
        return head + (rest + head).join(names) + rest

    return [snappy.compress(b"".join(map(of_pod, pods[at : at + PODS_OF_REQUEST]))) for at in range(0, len(pods), PODS_OF_REQUEST)]


def post(url: str, body: bytes) -> None:
    with urllib.request.urlopen(urllib.request.Request(f"{url}/api/v1/write", body, remote.HEADERS)) as answer:
        assert answer.status == 204


def seconds(url: str, bodies: list[bytes]) -> float:
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        begun = time.perf_counter()
        list(pool.map(functools.partial(post, url), bodies))
        return time.perf_counter() - begun


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+")
    for name, default in ("--series", 400_000), ("--scrapes", 10), ("--memory-mib", 2048):
        parser.add_argument(name, type=int, default=default)
    wanted = parser.parse_args()
    pods, start_ms = wanted.series // METRICS, int(time.time() - 3600) * 1000
    with contextlib.ExitStack() as stack:
        ours = [stack.enter_context(node.started(one, f"memory.bytes = {wanted.memory_mib << 20}")) for one in wanted.binaries]
        peer = stack.enter_context(victoria_metrics())
        times: dict[str, list[float]] = {url: [] for url in [peer, *(one.http for one in ours)]}
        for number in range(wanted.scrapes):
            first = number * pods // 50
            bodies = scrape(range(first, first + pods), start_ms + number * INTERVAL_MS)
            for url, spent in times.items():
                spent.append(seconds(url, bodies))

        def report(name: str, url: str, cpu: float, peak: float) -> None:
            first, *later = times[url]
            print(f"{name}: {wanted.series / first:,.0f} new series and {wanted.series * len(later) / sum(later):,.0f} samples a second,")
            print(f"  {sum(times[peer][1:]) / sum(later):.2f} of the peer's; {cpu * 1e6 / wanted.series / wanted.scrapes:.1f} µs of CPU each; {peak / 2**20:,.0f} MiB")

        metrics = dict(line.rsplit(" ", 1) for line in requests.get(f"{peer}/metrics").text.splitlines())
        report("VictoriaMetrics", peer, float(metrics["process_cpu_seconds_total"]), float(metrics["process_resident_memory_peak_bytes"]))
        for one in ours:
            (kib,) = re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{one.process.pid}/status").read_text())
            report(one.binary, one.http, one.cpu_seconds(), int(kib) * 1024)
            with one.connect() as db:
                assert db.execute("SELECT count(*) FROM container_metric_007_total").fetchone() == (pods * wanted.scrapes,)


if __name__ == "__main__":
    main()
