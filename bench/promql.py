#!/usr/bin/env python3
"""PromQL beside Prometheus and VictoriaMetrics: rate() over counters of 11 hours, scraped every 15 seconds, at a step of a minute.

    bench/promql.py CNOSDB_BINARY [SERIES [HOURS]]

Starts each system in turn, loads the same samples by remote write, and prints the median time until the last byte of each answer.
Needs numpy and python-snappy. A peer that is not installed is left out. VictoriaMetrics runs without its cache of answers.
"""

import gzip
import http.client
import json
import pathlib
import shutil
import statistics
import sys
import time
import urllib.parse

import numpy
import snappy

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import remote  # noqa: E402
import servers  # noqa: E402

INTERVAL = 15
RUNS = 5
# A request holds half an hour of so many series: Prometheus refuses samples that are an hour older than its newest.
SCRAPES_AT_ONCE, SERIES_AT_ONCE = 120, 1_000
QUERIES = {
    "sum by (job)": "sum by (job) (rate(http_requests_total[5m]))",
    "100 series": 'rate(http_requests_total{group="0"}[5m])',
}
# A sample as a protocol buffer. Times of this century take six bytes.
SAMPLE = numpy.dtype([("head", "S3"), ("value", "<f8"), ("tag", "S1"), ("time", "u1", 6)])


def victoria_metrics():
    options = ["-search.disableCache", "-search.maxQueryDuration=5m"]
    return servers.http_server(lambda folder, address: ["victoria-metrics", *options, f"-storageDataPath={folder}", f"-httpListenAddr={address}"], "/health")


def bodies(series, start, hours):
    def labels(number):
        pairs = dict(__name__="http_requests_total", group=str(number // 100), instance=f"host{number}:80", job=f"job{number % 10}")
        return b"".join(remote.field(1, remote.field(1, name) + remote.field(2, value)) for name, value in pairs.items())

    named, draw = [labels(number) for number in range(series)], numpy.random.default_rng(34)
    samples, totals = numpy.zeros((series, SCRAPES_AT_ONCE), SAMPLE), numpy.zeros((series, 1))
    samples["head"], samples["tag"] = b"\x12\x10\x09", b"\x10"
    for first in range(0, hours * 3_600 // INTERVAL, SCRAPES_AT_ONCE):
        samples["value"] = totals + draw.integers(0, 200, samples.shape).cumsum(axis=1)
        totals = samples["value"][:, -1:].copy()
        # Each target has its own phase, as in Prometheus.
        times = (start + INTERVAL * numpy.arange(first, first + SCRAPES_AT_ONCE)) * 1_000 + numpy.arange(series)[:, None] * 7_919 % 15_000
        for byte in range(6):
            samples["time"][:, :, byte] = times >> 7 * byte & 127 | (128 if byte < 5 else 0)
        for low in range(0, series, SERIES_AT_ONCE):
            numbers = range(low, min(low + SERIES_AT_ONCE, series))
            yield snappy.compress(b"".join(remote.field(1, named[number] + samples[number].tobytes()) for number in numbers))


def request(url, path, body=None, headers=None):
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc)
    connection.request("GET" if body is None else "POST", path, body, headers or {})
    answer = connection.getresponse()
    data = answer.read()
    assert answer.status in (200, 204), (path, answer.status, data[:300])
    return data


def timed(url, path):
    """Returns the median of the seconds after a first run, and the result. Like Grafana it asks for gzip."""
    seconds = []
    for _ in range(1 + RUNS):
        begun = time.perf_counter()
        data = request(url, path, headers={"Accept-Encoding": "gzip"})
        seconds.append(time.perf_counter() - begun)
        # Runs that take seconds vary little.
        if len(seconds) > 2 and sum(seconds) > 15:
            break
    return statistics.median(seconds[1:]), json.loads(gzip.decompress(data) if data[:2] == b"\x1f\x8b" else data)["data"]["result"]


def main(binary, series="10000", hours="11"):
    series, hours = int(series), int(hours)
    end = int(time.time()) // 3_600 * 3_600 - 3_600
    start = end - hours * 3_600
    loaded = list(bodies(series, start, hours))
    systems = [("CnosDB", lambda: servers.cnosdb_http(binary), ("/ping",))]
    systems += [("VictoriaMetrics", victoria_metrics, ("/internal/force_flush",))] if shutil.which("victoria-metrics") else []
    systems += [("Prometheus", servers.prometheus, ("/-/ready",))] if shutil.which("prometheus") else []
    print(f"{series:,} series, {series * hours * 3_600 // INTERVAL:,} samples")
    ours = {}
    for system, run, settle in systems:
        with run() as url:
            for body in loaded:
                request(url, "/api/v1/write", body, remote.HEADERS)
            request(url, *settle)
            for name, query in QUERIES.items():
                seconds, result = timed(url, "/api/v1/query_range?" + urllib.parse.urlencode(dict(query=query, start=start, end=end, step=60)))
                total = sum(float(value) for one in result for _, value in one["values"])
                our_seconds, our_total = ours.setdefault(name, (seconds, total))
                # VictoriaMetrics does not extrapolate.
                assert abs(total / our_total - 1) < 0.02, f"{system} answers {total}, not {our_total}"
                print(f"{name:14}{system:17}{seconds * 1_000:9.1f} ms {seconds / our_seconds:6.2f} × CnosDB's time", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
