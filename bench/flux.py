#!/usr/bin/env python3
"""Flux beside InfluxQL on the TSBS devops queries; then memory and CPU for many rows, and the time that KILL takes.

    bench/flux.py BINARY [HOSTS [HOURS [RUNS [ROWS]]]]

Both languages are asked for the same values. Flux needs a range, so its groupby-orderby-limit names the five minutes.
"""

import csv
import http.client
import json
import math
import os
import pathlib
import random
import statistics
import sys
import time
import urllib.parse
from typing import Any

sys.path.append(str(pathlib.Path(__file__).parent.parent / "tests" / "clients"))
import node
from peers import SPANS, START, InfluxDb
from tsbs import CPU, FIELDS, Query, batches, questions

PIVOT = 'pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")'
ENDLESS = "f = (g, n) => if n == 0 then 1 else g(g: g, n: n - 1) + g(g: g, n: n - 1) f(g: f, n: 60)"
SERIES = 1_000


def one_of(column: str, values: list[str]) -> str:
    return "filter(fn: (r) => " + " or ".join(f'r.{column} == "{value}"' for value in values) + ")"


def flux_of(query: Query) -> str:
    start = query.end - 60 * query.limit if query.limit else query.start
    stop = START + query.end if query.end else "now()"
    steps = ['from(bucket: "bench")', f"range(start: {START + start}, stop: {stop})", one_of("_measurement", ["cpu"])]
    if query.hosts:
        steps.append(one_of("hostname", [f"host_{host}" for host in query.hosts]))
    if query.function == "last":
        steps += ["last()", PIVOT]
    elif query.function == "rows":
        steps += [PIVOT, "filter(fn: (r) => r.usage_user > 90.0)"]
    elif not query.function:
        steps += [one_of("_field", FIELDS[:1]), "group()", "count()"]
    else:
        kept = ["_time", "_value", "_field", *(["hostname"] if query.by_host else [])]
        function = {"max": "max", "avg": "mean"}[query.function]
        steps += [one_of("_field", FIELDS[: query.fields]), f"keep(columns: {json.dumps(kept)})"]
        steps.append(f"aggregateWindow(every: {SPANS[query.unit]}, fn: {function}, createEmpty: false)")
    return " |> ".join(steps)


def check_same(name: str, flux: bytes, influxql: bytes) -> None:
    rows = csv.DictReader(flux.decode().splitlines())
    ours = sorted(float(row[column]) for row in rows for column in ["_value", *FIELDS] if column in row)
    cells = (cell for one in json.loads(influxql)["results"][0].get("series", []) for row in one["values"] for cell in row[1:])
    theirs = sorted(cell for cell in cells if not isinstance(cell, str))
    if len(ours) != len(theirs) or not all(map(math.isclose, ours, theirs)):
        sys.exit(f"{name}: the answers differ")


def compare_languages(url: str, hosts: int, hours: int, runs: int) -> None:
    system = InfluxDb("CnosDB", url, None, [CPU])
    system.create()
    for text in batches(hosts, hours):
        system.load(CPU, system.batch(CPU, text))
    print(f"{'median, ms':28}{'Flux':>10}{'InfluxQL':>10}{'ratio':>8}{'of bytes':>10}")
    for kind in zip(*(questions(hosts, hours, random.Random(run)) for run in range(runs))):
        if kind[0].influxql() is None:
            continue
        times: list[list[float]] = [[], []]
        answers = [b"", b""]
        for run, query in enumerate(kind):
            form = urllib.parse.urlencode({"db": "bench", "q": query.influxql()})
            requests = [("/api/v2/query", json.dumps({"query": flux_of(query)}).encode()), ("/query", form)]
            for language in (run % 2, 1 - run % 2):
                begin = time.monotonic()
                answers[language] = system.request("POST", *requests[language])
                times[language].append((time.monotonic() - begin) * 1000)
        check_same(kind[0].name, *answers)
        flux, influxql = map(statistics.median, times)
        print(f"{kind[0].name:28}{flux:10.2f}{influxql:10.2f}{flux / influxql:8.2f}{len(answers[0]) / len(answers[1]):10.1f}", flush=True)


def send(url: str, text: str) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc)
    connection.request("POST", "/api/v2/query", json.dumps({"query": text}))
    return connection


def usage(pid: int) -> tuple[float, float]:
    """Returns the CPU seconds of a process, and the most megabytes that it has held."""
    process = pathlib.Path(f"/proc/{pid}")
    ticks = sum(map(int, (process / "stat").read_text().split()[13:15]))
    peak_kib = int((process / "status").read_text().split("VmHWM:")[1].split()[0])
    return ticks / os.sysconf("SC_CLK_TCK"), peak_kib * 1024 / 1e6


def stream_rows(server: Any, rows: int) -> None:
    server.post(200, "/api/v1/sql", "CREATE DATABASE many")
    lines = "".join(f"m,host=@ v={tick * 37 % 1000 / 10} {START + tick}\n" for tick in range(rows // SERIES))
    for first in range(0, SERIES, 10):
        server.post(204, "/write?db=many&precision=s", "".join(lines.replace("@", f"h{first + host}") for host in range(10)))
    for name, end in ("rows", ""), ("map", "|> map(fn: (r) => ({r with _value: r._value * 1.8 + 32.0}))"):
        # A new process has no freed memory that would hide the growth.
        server.stop()
        server.start()
        before = usage(server.process.pid)
        answer, count = send(server.http, f'from(bucket: "many") |> range(start: 0) {end}').getresponse(), 0
        while piece := answer.read(1 << 20):
            count += piece.count(b"\n")
        seconds, megabytes = (after - one for after, one in zip(usage(server.process.pid), before))
        if count != rows // SERIES * SERIES + 2:
            sys.exit(f"{name}: the answer has {count} lines")
        print(f"{name}: {rows:,} sent with {megabytes:.0f} MB more memory, {rows / seconds:,.0f} a CPU-second", flush=True)


def kill(server: Any) -> None:
    connection, deadline = send(server.http, ENDLESS), time.monotonic() + 10
    while not (ids := [row[0] for row in server.influxql("SHOW QUERIES")[0]["values"] if row[1] == ENDLESS]):
        if time.monotonic() > deadline:
            sys.exit("the endless script is not listed")
    begin = time.monotonic()
    server.influxql(f"KILL QUERY {ids[0]}")
    connection.getresponse().read()
    print(f"KILL ends an endless script in {(time.monotonic() - begin) * 1000:.0f} ms")


def main() -> None:
    given = [int(one) for one in sys.argv[2:]]
    hosts, hours, runs, rows = given + [100, 12, 21, 10_000_000][len(given) :]
    with node.started(sys.argv[1]) as server:
        compare_languages(server.http, hosts, hours, runs)
    with node.started(sys.argv[1]) as server:
        stream_rows(server, rows)
        kill(server)


if __name__ == "__main__":
    main()
