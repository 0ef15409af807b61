"""Compares the answers to tests/data/dashboards.promql with those of Prometheus, over the same samples.

    promql_dashboards.py URL [EVERY]

URL is the HTTP address of an empty CnosDB. Each expression is asked as a range and at an instant; with EVERY only each so
many are. Prometheus 3 left the start out of windows and changed the extrapolation of young counters. So that version 2 can
be the judge, no sample and no step of a subquery lies on the border of a window, and new counters begin at zero.
"""

import itertools
import math
import pathlib
import random
import re
import struct
import sys

import remote
import requests
import servers

START = 1_700_000_000 // 3_600 * 3_600
SCRAPES, INTERVAL = 480, 15
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
draw = random.Random(34)


def counter(rate, start=1e6, reset=None):
    value = start
    for scrape in range(SCRAPES):
        value = 0.0 if scrape == reset else value
        yield value
        value += rate * INTERVAL * draw.uniform(0.2, 1.8)


def gauge(level, drift=0.0):
    return [level * (1 + drift * scrape / SCRAPES + 0.3 * math.sin(scrape / 40 + level) + draw.uniform(-0.2, 0.2)) for scrape in range(SCRAPES)]


def constant(value):
    return [value] * SCRAPES


def node(number):
    """Yields names, labels and values. The second node restarts."""
    reset = 200 if number == 1 else None
    for cpu, (mode, share) in itertools.product("01", dict(idle=0.6, user=0.25, system=0.1, iowait=0.04, steal=0.01).items()):
        yield "node_cpu_seconds_total", dict(cpu=cpu, mode=mode), counter(share, reset=reset)
    for minutes in (1, 5, 15):
        yield f"node_load{minutes}", {}, gauge(2 + draw.random() / 9)
    yield "node_memory_MemTotal_bytes", {}, constant(2.0**34)
    for name in ("MemFree", "MemAvailable", "Cached", "Buffers"):
        yield f"node_memory_{name}_bytes", {}, gauge(draw.uniform(1e9, 3e9))
    for device, fstype, mountpoint in [("sda", "ext4", "/"), ("nvme0n1", "xfs", "/var/lib"), ("tmpfs", "tmpfs", "/run")]:
        labels = dict(device=device, fstype=fstype, mountpoint=mountpoint)
        yield "node_filesystem_size_bytes", labels, constant(1e11)
        yield "node_filesystem_avail_bytes", labels, gauge(draw.uniform(3e10, 5e10), drift=-0.4)
        yield "node_filesystem_readonly", labels, constant(0.0)
        for name, rate in dict(read_bytes=1e6, written_bytes=3e6, io_time_seconds=0.2).items():
            yield f"node_disk_{name}_total", dict(device=device), counter(rate, 1e12, reset)
    for device, way in itertools.product(("eth0", "lo", "veth12"), ("receive", "transmit")):
        yield f"node_network_{way}_bytes_total", dict(device=device), counter(1e5, 1e12, reset)
    yield "node_boot_time_seconds", {}, constant(START - 86_400.0 * 97 * (number + 1) - 4_321)
    yield "node_uname_info", dict(nodename=f"host{number}", release=f"6.{number % 2}"), constant(1.0)


def pod(number):
    for container in ("app", "sidecar", ""):
        labels = dict(container=container, image=container and f"registry/{container}:1", node=f"host{number % 3}")
        yield "container_cpu_usage_seconds_total", labels, counter(draw.uniform(0.05, 0.5), 0.0)
        yield "container_memory_working_set_bytes", labels, gauge(draw.uniform(1e8, 9e8))
        yield "container_cpu_cfs_periods_total", labels, counter(10, 0.0)
        yield "container_cpu_cfs_throttled_periods_total", labels, counter(draw.uniform(0.1, 2), 0.0)
    for container, kind, (resource, amount) in itertools.product(("app", "sidecar"), ("requests", "limits"), dict(cpu=0.5, memory=1e9).items()):
        yield f"kube_pod_container_resource_{kind}", dict(container=container, resource=resource), constant(amount * len(kind))
    yield "kube_pod_container_status_restarts_total", dict(container="app"), [float(scrape // (70 + number)) for scrape in range(SCRAPES)]
    yield "kube_pod_info", dict(node=f"host{number % 3}", created_by_kind="ReplicaSet"), constant(1.0)
    for phase in ("Pending", "Running", "Failed"):
        yield "kube_pod_status_phase", dict(phase=phase), [float(phase == ("Pending" if scrape < 6 else "Running")) for scrape in range(SCRAPES)]


def application():
    for handler in ("/api/orders", "/api/cart", "/users/{id}"):
        for method, (code, rate) in itertools.product(("GET", "POST"), {"200": 40, "404": 3, "500": 2}.items()):
            yield "http_requests_total", dict(handler=handler, method=method, code=code), map(float, map(int, counter(rate)))
        below = constant(0.0)
        for bound in ("0.005", "0.025", "0.1", "0.5", "2.5", "+Inf"):
            below = [total + int(more) for total, more in zip(below, counter(0.05 if bound == "+Inf" else draw.uniform(1, 20)))]
            yield "http_request_duration_seconds_bucket", dict(handler=handler, le=bound), below
        yield "http_request_duration_seconds_count", dict(handler=handler), below
        yield "http_request_duration_seconds_sum", dict(handler=handler), counter(7)
    for quantile in ("0.5", "1"):
        yield "go_gc_duration_seconds", dict(quantile=quantile), [math.nan if at % 150 < 20 else value for at, value in enumerate(gauge(1e-7))]


def all_series():
    """Yields labels and samples. Pods come and go, and the fourth node is away twice: with staleness markers and without."""
    everything = range(SCRAPES)
    away = [scrape for scrape in everything if not 150 < scrape < 190 and not 300 < scrape < 340]
    targets = [(dict(job="node", instance=f"node{number}:9100"), node(number), away if number == 3 else everything) for number in range(4)]
    lives = [everything, everything, range(260), range(250, SCRAPES), range(100, 400), everything]
    for number, life in enumerate(lives):
        targets.append((dict(namespace=("shop", "billing")[number % 2], pod=f"web{number % 3}-{number:04x}"), pod(number), life))
    targets += [(dict(job="api", instance=f"api{number}:80"), application(), everything) for number in range(2)]
    for target, metrics, scrapes in targets:
        times = [(START + scrape * INTERVAL) * 1_000 + 3_100 + draw.randrange(40) for scrape in range(SCRAPES + 1)]
        ends = [(times[end], STALE) for end in (151, scrapes[-1] + 1) if end not in scrapes and end - 1 in scrapes]
        if "job" in target:
            metrics = [*metrics, ("up", {}, [float(draw.random() > 0.1) for _ in everything])]
        for name, labels, values in metrics:
            labels = {label: value for label, value in {"__name__": name, **target, **labels}.items() if value}
            yield labels, sorted([(times[scrape], value) for scrape, value in zip(scrapes, values)] + ends)


def load(urls):
    series = list(all_series())
    # Prometheus refuses samples that are an hour older than its newest.
    for start in range(START * 1_000, (START + (SCRAPES + 1) * INTERVAL) * 1_000, 1_800_000):
        body = remote.write((labels, [sample for sample in samples if start <= sample[0] < start + 1_800_000]) for labels, samples in series)
        for url in urls:
            requests.post(f"{url}/api/v1/write", body, headers=remote.HEADERS).raise_for_status()


def expressions():
    for line in (pathlib.Path(__file__).parent.parent / "data/dashboards.promql").read_text().splitlines():
        if line and not line.startswith("#"):
            parts = re.split("[«»]", line)
            yield from map("".join, itertools.product(*(part.split("¦") for part in parts)))


def ask(url, route, parameters):
    """Returns the type of an answer and its points by series."""
    answer = requests.post(f"{url}/api/v1/{route}", parameters)
    assert answer.ok, (url, parameters, answer.text)
    kind, result = answer.json()["data"]["resultType"], answer.json()["data"]["result"]
    result = [{"metric": {}, "value": result}] if kind == "scalar" else result
    series = [(sorted(one["metric"].items()), one.get("values") or [one["value"]]) for one in result]
    is_ordered = kind == "matrix" or parameters["query"].startswith("sort")
    return kind, series if is_ordered else sorted(series)


def difference(ours, theirs):
    shape = lambda answer: (answer[0], [(labels, [time for time, _ in points]) for labels, points in answer[1]])
    if shape(ours) != shape(theirs):
        return f"{str(shape(ours))[:400]} is not {str(shape(theirs))[:400]}"
    for (labels, points), (_, others) in zip(ours[1], theirs[1]):
        for (time, one), (_, other) in zip(points, others):
            if one != other and (float(one) == float(other) or not math.isclose(float(one), float(other), rel_tol=1e-9)):
                return f"{labels} at {time}: {one} is not {other}"
    return None


def main(url, every="1"):
    asked = list(expressions())
    assert len(set(asked)) >= 300, len(set(asked))
    requests.post(f"{url}/api/v1/sql", "CREATE DATABASE dashboards WITH SHARD 2 VNODE_DURATION '1h'").raise_for_status()
    url, failures = f"{url}/db/dashboards", 0
    with servers.prometheus() as judge:
        load([url, judge])
        for query in asked[:: int(every)]:
            over_range = "query_range", dict(query=query, start=START - 292.5, end=START + 7_800, step=97)
            for route, parameters in (over_range, ("query", dict(query=query, time=START + 4_007.25))):
                ours, theirs = ask(url, route, parameters), ask(judge, route, parameters)
                problem = difference(ours, theirs) if theirs[1] or route == "query" else "Prometheus has no result"
                if problem:
                    failures += 1
                    print(f"{route} {query}: {problem}", file=sys.stderr)
    print(f"{len(asked[:: int(every)])} expressions, {failures} differences")
    sys.exit(failures > 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
