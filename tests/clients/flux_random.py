"""Random Flux over random rows: aggregateWindow beside InfluxQL's GROUP BY time(), and pushdown on beside off.

    flux_random.py BINARY NODES QUERIES [SEED]
"""

import datetime
import math
import random
import sys

from clusters import Cluster
from flux_kit import ask, http, rows, rows_of, sql, write

# Six days that have the end of a month, and a change of the clocks in Berlin.
START, LENGTH = 1_711_584_000, 6 * 86_400
FUNCTIONS = ["count", "sum", "mean", "min", "max", "first", "last"]
TAG_TESTS = [
    ("true", "true"),
    ('r.host == "a"', "host = 'a'"),
    ('r.host != "a"', "host != 'a'"),
    ('(r.host == "b" or r["dc"] == "x1")', "(host = 'b' OR dc = 'x1')"),
    ("r.host =~ /^(a|c)$/", "host =~ /^(a|c)$/"),
    (r"r.dc =~ /x\d/", r"dc =~ /x\d/"),
    ("r.dc !~ /y/", "dc !~ /y/"),
    ("not exists r.dc", "dc = ''"),
    ('contains(value: r.host, set: ["b", "c"])', "(host = 'b' OR host = 'c')"),
]
FILTERS = [
    *(flux for flux, _ in TAG_TESTS),
    "r._value > 10",
    "r._value <= -2.5 or r._value == 7",
    '(r._field == "f" and r._value > 0.0) or r.host == "b"',
    'r.host == ""',
    '"a" != r.host',
    'not (r.host == "a" or r.dc == "y")',
    'r.nothing != "a" and r._time > 2024-03-30T00:00:00Z',
    'if 1 < 2 then r.host != "b" else true',
]
FIELDS = ['r._field == "f"', 'r._field == "i"', 'r._field == "u"', 'r._field == "f" or r._field == "g"', "r._field =~ /[fgi]/", "true"]
REGROUPINGS = [
    *[""] * 5,
    "|> group()",
    '|> group(columns: ["dc"])',
    '|> group(columns: ["host", "_field"])',
    '|> group(columns: ["_start", "_stop", "_measurement", "_field"])',
    '|> group(columns: ["_time", "_value", "host"], mode: "except")',
    '|> keep(columns: ["_time", "_value", "_field", "dc"])',
    '|> drop(columns: ["host"])',
]
PIVOT = '|> pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")'
ENDINGS = [
    PIVOT,
    f"{PIVOT} |> filter(fn: (r) => r.f > 45.0)",
    f"|> last() {PIVOT}",
    "|> limit(n: 1)",
    "|> limit(n: 7, offset: 30)",
    "|> tail(n: 1)",
    '|> sort(columns: ["_time"], desc: true) |> limit(n: 1)',
    '|> keep(columns: ["host"]) |> group() |> distinct(column: "host")',
    "|> keys()",
]


def load(url, source):
    """Series lack tags, rows lack fields, and some rows are written after the window states."""
    sql(url, "CREATE DATABASE d WITH SHARD 3 VNODE_DURATION '4d'")
    for count in 70, 10:
        sql(url, "COMPACT DATABASE d")
        lines = []
        for series in "m", "m,host=a", "m,host=a,dc=x1", "m,host=b,dc=y", "m,host=c,dc=x1", "m,dc=y", "n,host=a", "n,zone=z,host=d":
            for _ in range(count):
                number = source.randrange(-50, 50)
                others = [f"g={number / 8}", f"i={number}i", f"u={abs(number)}u", f's="{number}"', f"b={number > 0}"]
                fields = [f"f={source.randrange(-200, 200) / 4}", *source.sample(others, source.randrange(6))]
                lines.append(f"{series} {','.join(fields)} {START + source.randrange(LENGTH // 60) * 60}")
        write(url, "d", "\n".join(lines))


def times(source):
    start = START + source.choice([0, -86_400, source.randrange(LENGTH)])
    return start, start + source.choice([LENGTH, 86_400, source.randrange(1, LENGTH)])


def same(one, other):
    if isinstance(one, float) and isinstance(other, int | float):
        return math.isclose(one, other, rel_tol=1e-12, abs_tol=1e-9)
    return one == other


def compare_with_influxql(url, source):
    (start, stop), (flux, influxql) = times(source), source.choice(TAG_TESTS)
    function, field, fills = source.choice(FUNCTIONS), source.choice("fgiu"), source.random() < 0.5
    every, offset = source.choice([7_200, 10_007, 21_600, 86_400, 604_800]), source.choice([0, 0, 900, -77])
    # After group(), first and last go by the order of the tables, and not by time.
    tags = source.choice([["dc", "host"]] + ([] if function in ("first", "last") else [["dc"], []]))
    group = "" if len(tags) == 2 else f"|> group(columns: {tags})".replace("'", '"')
    if source.random() < 0.2:
        flux, influxql = f"{flux} and r._value > 3", f"{influxql} AND {field} > 3"
    text = f"""from(bucket: "d") |> range(start: {start}, stop: {stop})
        |> filter(fn: (r) => r._measurement == "m" and r._field == "{field}" and {flux}) {group}
        |> aggregateWindow(every: {every}s, offset: {offset}s, fn: {function}, createEmpty: {str(fills).lower()})"""
    select = f"""SELECT {function}({field}) FROM m WHERE time >= {start}s AND time < {stop}s AND {influxql}
        GROUP BY {", ".join([f"time({every}s, {offset}s)", *tags])} fill({"null" if fills else "none"})"""
    (result,) = http.post(f"{url}/query", {"q": select, "db": "d", "epoch": "s"}).json()["results"]
    assert "error" not in result, (select, result)
    expected = sorted(
        ([series["tags"][tag] for tag in tags], min(time + every, stop), value)
        for series in result.get("series", [])
        for time, value in series["values"]
    )
    found = sorted(
        ([row.get(tag) or "" for tag in tags], datetime.datetime.fromisoformat(row["_time"]).timestamp(), row["_value"])
        for row in rows(url, text)
    )
    assert len(found) == len(expected), (text, found[:3], expected[:3])
    for one, other in zip(found, expected):
        assert one[:2] == other[:2] and same(one[2], other[2]), (text, one, other)
    return bool(found)


def compare_pushdown(url, source):
    (start, stop), function = times(source), source.choice(FUNCTIONS)
    zone = source.choice(["UTC", "UTC", "Europe/Berlin", "Asia/Kathmandu"])
    window = f"every: {source.choice(['7h', '1d', '1w', '1mo', '40000000000001ns'])}"
    window += source.choice(["", "", ", offset: 90m", ", offset: -1h", ", period: 2d"])
    window += f", createEmpty: {source.choice(['true', 'false'])}"
    endings = [f"|> aggregateWindow({window}, fn: {function})", f"|> window({window}) |> {function}()", f"|> {function}()"]
    tests = [source.choice(FIELDS), *source.sample(FILTERS, source.randrange(3))]
    text = f"""import "timezone" option location = timezone.location(name: "{zone}")
        from(bucket: "d") |> range(start: {start}, stop: {stop}) {" ".join(f"|> filter(fn: (r) => {one})" for one in tests)}
        {source.choice(REGROUPINGS)} {source.choice([*endings, source.choice(ENDINGS)])}"""
    on, off = (ask(url, text, pushdown=pushdown) for pushdown in ("on", "off"))
    assert on.status_code == off.status_code < 500, (text, on.text[:500], off.text[:500])
    if on.ok and on.text != off.text:
        found, expected = rows_of(on), rows_of(off)
        assert len(found) == len(expected), (text, found[:2], expected[:2])
        for one, other in zip(found, expected):
            assert list(one) == list(other) and all(same(one[name], other[name]) for name in one), (text, one, other)
    return on.ok and bool(on.text.strip())


def main(binary, nodes, queries, seed="1"):
    source = random.Random(int(seed))
    with Cluster(binary) as cluster:
        urls = [cluster.add().http for _ in range(int(nodes))]
        load(urls[0], source)
        for compare in compare_with_influxql, compare_pushdown:
            with_rows = sum(compare(source.choice(urls), source) for _ in range(int(queries)))
            print(f"{compare.__name__}: {with_rows} of {queries} have rows")
            assert with_rows > int(queries) / 3
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
