#!/usr/bin/env python3
"""Times the SHOW statements that Grafana sends, beside InfluxDB 1.x with the same rows.

    influxql_show.py BINARY [SERIES [ROWS_PER_SERIES]]
"""

import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "tests/clients"))
import servers

BINARY, *SIZES = sys.argv[1:]
SERIES, ROWS = [*map(int, SIZES), *[20_000, 50][len(SIZES):]]
STATEMENTS = [
    "SHOW MEASUREMENTS LIMIT 100",
    "SHOW MEASUREMENTS WHERE region = 'r1' LIMIT 100",
    "SHOW TAG KEYS FROM cpu",
    "SHOW FIELD KEYS FROM cpu",
    "SHOW TAG VALUES FROM cpu WITH KEY = region",
    "SHOW TAG VALUES FROM cpu WITH KEY = host",
    "SHOW TAG VALUES FROM cpu WITH KEY = host WHERE region =~ /^(r1|r2)$/",
    "SHOW TAG VALUES FROM cpu WITH KEY = host WHERE time > now() - 1h",
]


def post(url, body):
    with urllib.request.urlopen(url, body.encode()) as answer:
        return answer.read()


def query(url, text):
    return post(url + "/query?db=bench", urllib.parse.urlencode({"q": text}))


def timed(url, text):
    start = time.perf_counter()
    query(url, text)
    return (time.perf_counter() - start) * 1000


def compare(urls):
    for url in urls:
        query(url, "CREATE DATABASE bench")
    now = int(time.time())
    for row in range(ROWS):
        lines = "\n".join(f"cpu,host=h{one // 4},core={one % 4},region=r{one // 4 % 10} v={row} {now - ROWS + row}" for one in range(SERIES))
        for url in urls:
            post(url + "/write?db=bench&precision=s", lines)
    print(f"{SERIES} series of {ROWS} rows; median of 9\n{'CnosDB ms':>10} {'InfluxDB ms':>12} {'ratio':>6}")
    for text in STATEMENTS:
        assert query(urls[0], text) == query(urls[1], text), text
        ours, theirs = (statistics.median(timed(url, text) for _ in range(9)) for url in urls)
        print(f"{ours:10.1f} {theirs:12.1f} {ours / theirs:6.2f}  {text}")


with tempfile.TemporaryDirectory() as folder, servers.influxdb() as reference:
    command = [BINARY, "run", "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--log", "error", "--data-dir", folder]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            listens = next(line for line in server.stdout if line.startswith("HTTP"))
            compare([re.search(r"http://\S+", listens)[0], reference])
        finally:
            server.kill()
