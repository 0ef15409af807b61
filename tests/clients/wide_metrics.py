"""Metrics with many labels or fields, integers among doubles, and the patterns of remote read.

wide_metrics.py BINARY
"""

import sys

import remote
from node import run_tests, started


def write(node, series):
    body = remote.write([(labels, [(1000, 1.0)]) for labels in series])
    node.post(204, "/api/v1/prom/write", body, headers=remote.HEADERS)


def read(node, patterns, kind=2):
    answer = node.post(200, "/api/v1/prom/read", remote.read(patterns, kind=kind), headers=remote.HEADERS)
    return remote.labels_read(answer.content)


def test_remote_read_takes_patterns_as_prometheus_does(node):
    cities = ["Bonn", "Köln", "a.b", "axb", "x\ny"]
    write(node, [{"__name__": "heat", "city": city} for city in cities] + [{"__name__": "heat"}])
    for pattern, expected in [(r"\w+", ["Bonn", "axb"]), (r"\Qa.b\E", ["a.b"]), ("x.y|", ["", "x\ny"]), ("none", [])]:
        found = read(node, {"__name__": r"\Qhea\E\w", "city": pattern})
        assert sorted(labels.get("city", "") for labels in found) == expected, pattern
        others = read(node, {"city": pattern}, kind=3)
        assert sorted(labels.get("city", "") for labels in others) == sorted({"", *cities} - {*expected}), pattern
    node.post(422, "/api/v1/prom/read", remote.read({"city": "("}), headers=remote.HEADERS)


def test_a_metric_has_more_than_256_label_names(node):
    series = [{"__name__": "many", f"label_{number}": "x"} for number in range(300)]
    write(node, series[:280])
    write(node, series[280:])
    assert sorted(read(node, {"__name__": "many"}), key=str) == sorted(series, key=str)
    answer = node.post(200, "/api/v1/query", {"query": 'many{label_299="x"}', "time": 1}).json()
    assert [one["metric"] for one in answer["data"]["result"]] == series[299:]


def test_a_field_of_doubles_takes_integers_that_it_does_not_round(node):
    node.post(204, "/write?precision=s", "power v=1.5 1\npower v=0i 2")
    refused = node.post(400, "/write?precision=s", f"power v=7u 3\npower v={2**53 + 1}i 4\npower v=-2i 5")
    assert "field type conflict" in refused.text and "would round" in refused.text, refused.text
    assert node.influxql("SELECT v FROM power")[0]["values"] == [[1, 1.5], [2, 0], [3, 7], [5, -2]]
    node.post(400, "/write", "count n=1i 1\ncount n=1.5 2")


def test_aggregates_of_many_sparse_fields_are_read_by_queries_of_bounded_width(node):
    count = 150
    lines = (f"wide,host=h{n % 4} f{n % count:03}={n} {n}" for n in range(count * 3))
    node.post(204, "/write?precision=s", "\n".join(lines))
    assert node.influxql("SELECT last(*) FROM wide")[0]["values"] == [[0, *range(count * 2, count * 3)]]
    query = "SELECT first(*), sum(*) FROM wide WHERE time >= 0 AND time < 450s GROUP BY time(200s), host"
    assert node.influxql(query) == node.influxql(query, pushdown="off")
    plan = [line for (line,) in node.influxql("EXPLAIN SELECT last(*) FROM wide")[0]["values"]]
    assert max(line.count("last_value") for line in plan) == 64, plan


if __name__ == "__main__":
    with started(sys.argv[1]) as server:
        run_tests(globals(), server)
    print("ok")
