#!/usr/bin/env python3
"""Native histograms beside Prometheus: two hours of 40 buckets, scraped every 15 seconds, queried at a step of a minute.

    bench/histograms.py CNOSDB_BINARY [SERIES]

Loads the same samples into each system by remote write, and prints the median time of each query.
"""

import pathlib
import random
import sys
import time
import urllib.parse

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import native_histograms
import promql
import servers

SCRAPES, INTERVAL, BUCKETS = 480, 15, 40
# Prometheus refuses samples that are an hour older than its newest.
SCRAPES_AT_ONCE = 120
QUERIES = {
    "99th percentile": "histogram_quantile(0.99, sum by (job) (rate(wait_seconds[5m])))",
    "heat map": 'sum(rate(wait_seconds{job="job0"}[5m]))',
}


def samples(number: int, start: int) -> list[bytes]:
    draw, counts, found = random.Random(number), dict.fromkeys(range(-BUCKETS, 0), 1), []
    for scrape in range(SCRAPES):
        counts = {index: count + draw.getrandbits(3) for index, count in counts.items()}
        time_ms = (start + scrape * INTERVAL) * 1_000 + number
        found.append(native_histograms.histogram(time_ms, counts, total=scrape + draw.random(), schema=3))
    return found


def main(binary: str, series: str = "500") -> None:
    end = int(time.time()) // 3_600 * 3_600
    start = end - SCRAPES * INTERVAL
    loaded = [samples(number, start) for number in range(int(series))]
    print(f"{len(loaded):,} series, {len(loaded) * SCRAPES:,} histograms")
    for system, server in ("CnosDB", servers.cnosdb_http(binary)), ("Prometheus", native_histograms.prometheus()):
        with server as url:
            for first in range(0, SCRAPES, SCRAPES_AT_ONCE):
                for number, sent in enumerate(loaded):
                    native_histograms.write(url, "wait_seconds", sent[first : first + SCRAPES_AT_ONCE], job=f"job{number % 10}", pod=str(number))
            for name, query in QUERIES.items():
                parameters = urllib.parse.urlencode({"query": query, "start": start, "end": end, "step": 60})
                seconds, result = promql.timed(url, f"/api/v1/query_range?{parameters}")
                assert result, f"{system} has no result for {query}"
                print(f"{name:17}{system:12}{seconds * 1_000:9.1f} ms", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
