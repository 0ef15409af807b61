"""Random InfluxQL SELECTs over the same points in CnosDB and in InfluxDB 1.6; the answers must be equal.

    influxql_selects.py HTTP_URL SEED COUNT

CnosDB is asked twice: as usual, and with pushdown=off. Floats may differ in their last digits, as sums depend on their order. The
statements avoid what docs/show/influxql.md lists under "Differences from InfluxDB".
"""

import http.client
import json
import math
import random
import sys
import urllib.parse

from servers import influxdb

SECOND = 10**9
# 2021-10-30 22:00 UTC. Three hours later, Berlin's clocks go back.
START = 1_635_631_200
LENGTH = 6 * 3600
HOSTS = ["a", "b", "c", "web-1"]
NUMBERS = ["f", "f", "g", "i", "i"]
FIELDS = [*NUMBERS, "s", "b"]
FOLDS = ["count", "sum", "mean", "min", "max", "first", "last", "spread"]


def points(source):
    """Returns line protocol. In `cpu` and `mem` no two points have the same time, f, g or i; in `tied` most do."""
    lines = []
    for name, count in [("cpu", 240), ("mem", 60)]:
        times, floats, sparse, integers = (source.sample(range(size), count) for size in [LENGTH // 30, 800, 800, 400])
        for time, f, g, i in zip(times, floats, sparse, integers):
            host = source.choice(HOSTS)
            region = source.choice([",region=east", ",region=west", ""] if host == "c" else [",region=east", ",region=west"])
            fields = [f"f={f / 4 - 50}", f"g={g / 10}", f"i={i - 100}i", f's="{source.choice("xyz")}"', f"b={source.choice('tf')}"]
            shares = [0.95, 0.3 * (host != "b"), 0.8, 0.6 * (name == "cpu"), 0.6]
            kept = [field for field, share in zip(fields, shares) if source.random() < share] or fields[:1]
            lines.append(f"{name},host={host}{region} {','.join(kept)} {(START + time * 30) * SECOND}")
    for time in range(0, LENGTH, 900):
        for host in HOSTS:
            values = f"f={source.randrange(5)},g={source.randrange(9) / 10},i={source.randrange(5)}i,b={source.choice('tf')}"
            lines.append(f'tied,host={host},region=east {values},s="{source.choice("xyz")}" {(START + time) * SECOND}')
    return "\n".join(lines)


class Statements:
    """Makes random statements."""

    def __init__(self, source):
        self.source = source

    def pick(self, *choices):
        return self.source.choice(choices)

    def maybe(self, share, text):
        return text if self.source.random() < share else ""

    def several(self, make, most=3):
        return ", ".join(make() for _ in range(self.source.randint(1, most)))

    def number(self):
        return self.pick(*NUMBERS)

    def test(self):
        host, compare = self.pick(*HOSTS, "", "none"), self.pick("=", "!=", "<", "<=", ">", ">=")
        equal, match = self.pick("=", "=", "!=", "<>"), self.pick("=~", "=~", "!~")
        pattern = self.pick("^a$", "^(a|b)$", "^$", ".*", ".+", "[ab]", r"web\-\d", "(?i)A|C", r"\bweb\b", "e.t", r"^\w$", "st$|^$")
        return self.pick(
            f"host {equal} '{host}'",
            f"'{host}' {equal} host",
            f"region {equal} '{self.pick('east', 'west', '')}'",
            f"{self.pick('host', 'host', 'region', 's', 'nothing')} {match} /{pattern}/",
            f"{self.number()} {compare} {self.pick(0, 20, 20.5, -10, 60.25)}",
            f"{self.number()} {compare} {self.pick(0, 20, 20.5, -10, 60.25)}",
            f"{self.pick(30, 7.5)} {compare} {self.number()}",
            f"s {equal} '{self.pick('x', 'y', '')}'",
            f"b {equal} {self.pick('true', 'false')}",
            f"{self.number()} {self.pick('+', '*', '/', '%')} {self.pick(3, 2.5, 'i')} {compare} {self.pick(1, 20, 'f')}",
            self.pick("f > i", "nothing = ''", "nothing > 1", "host > 'a'", "f = 'x'", "s = 1", "sqrt(g) > 4", "i::float > 3", "host = region"),
        )

    def condition(self, depth=2):
        if depth == 0 or self.source.random() < 0.6:
            return self.test()
        return f"({self.condition(depth - 1)} {self.pick('AND', 'OR')} {self.condition(depth - 1)})"

    def where(self, bounded, step=1, tests=None):
        low = START + self.source.randrange(-3600, LENGTH // 2, step)
        high = low + self.source.randrange(3600, LENGTH, step)
        parts = [
            self.maybe(1 if bounded else 0.5, f"time {self.pick('>=', '>') if step == 1 else '>='} {low}s"),
            self.maybe(1 if bounded else 0.5, f"time {self.pick('<', '<=')} {high * SECOND}"),
            self.maybe(0.5, tests or self.condition()),
        ]
        return " WHERE " + " AND ".join(filter(None, parts)) if any(parts) else ""

    def tags(self):
        return self.pick("", "", "", "host", "host", "region", "host, region", "*", "/^h/", "nothing")

    def windows(self):
        return f"time({self.pick('10m', '17m', '30m', '1h', '2h', '1d')}{self.maybe(0.2, ', ' + self.pick('5m', '-7m', '90m'))})"

    def fill(self):
        return self.maybe(0.6, f" fill({self.pick('null', 'none', 'previous', 'linear', 0, -1, 2.5)})")

    @staticmethod
    def group(*dimensions):
        return " GROUP BY " + ", ".join(filter(None, dimensions)) if any(dimensions) else ""

    def page(self, descending=0.25):
        limit = f" LIMIT {self.pick(1, 1, 3, 5, 20)}{self.maybe(0.3, f' OFFSET {self.pick(1, 2, 7)}')}"
        return self.maybe(descending, " ORDER BY time DESC") + self.maybe(0.3, limit)

    def zone(self, windows=""):
        changing = ["Europe/Berlin"] * 2 if windows in ("", "time(10m)", "time(30m)", "time(1h)", "time(1d)") else []
        return self.maybe(0.2, f" tz('{self.pick(*changing, 'Asia/Kolkata', 'America/Chicago')}')")

    def table(self):
        return self.pick("cpu", "cpu", "cpu", "mem", "cpu, mem", "/^(cpu|mem)$/", "db..cpu", "autogen.mem, missing")

    def arithmetic(self, operand):
        return self.pick(
            operand(),
            operand(),
            operand(),
            f"{operand()} AS {self.pick('x', 'f', 'mean')}",
            f"{operand()} {self.pick('+', '-', '*', '/', '%')} {self.pick(operand(), 2, 0.5, 0)}",
            f"-{operand()}",
            f"(100 - {operand()}) / 3",
            f"{self.pick('floor', 'ceil', 'round', 'sqrt', 'sin', 'atan')}({operand()})",
            f"{self.pick('pow', 'atan2')}({operand()}, 2)",
        )

    def fold(self, numeric=False):
        function = self.pick(*FOLDS)
        takes_any = function == "count" or function in ("first", "last") and not numeric
        return f"{function}({self.pick(*FIELDS) if takes_any else self.number()})"

    def aggregate(self):
        number = self.number()
        others = [f"median({number})", f"stddev({number})", f"mode({number})", f"percentile({number}, {self.pick(50, 90, 99.9)})"]
        return self.pick(*[self.fold(True)] * 9, *others, f"count(distinct({self.pick(*FIELDS)}))", "mean(nothing)", "sum(f::integer)")

    def transformation(self, argument):
        period = self.pick(2, 3, 5)
        warmup = self.pick("", "", ", 1", ", -1, 'simple'", ", 2, 'exponential'")
        averages = [f"{depth}exponential_moving_average" for depth in ["", "double_", "triple_"]]
        return self.pick(
            f"{self.pick('', 'non_negative_')}derivative({argument}{self.pick('', ', 1s', ', 1h')})",
            f"{self.pick('', 'non_negative_')}derivative({argument}{self.pick('', ', 1s', ', 1h')})",
            f"{self.pick('', 'non_negative_')}difference({argument})",
            f"cumulative_sum({argument})",
            f"moving_average({argument}, {period})",
            f"elapsed({argument}{self.pick('', ', 1m')})",
            f"{self.pick(*averages, 'relative_strength_index', 'chande_momentum_oscillator')}({argument}, {period}{warmup})",
            f"kaufmans_{self.pick('efficiency_ratio', 'adaptive_moving_average')}({argument}, {period}{self.pick('', ', 0')})",
        )

    def rows(self):
        plain = lambda: self.pick(*FIELDS, "host", "region", "*", "*::field", "/^[fh]/", "nothing", "i::float", "time AS t, f", "i & 6")
        fields = self.several(lambda: self.pick(plain(), self.arithmetic(self.number)))
        fill = self.maybe(0.1, self.pick(" fill(0)", " fill(previous)"))
        return f"SELECT {fields} FROM {self.table()}{self.where(False)}{self.group(self.tags())}{fill}{self.page()}{self.zone()}"

    def aggregates(self):
        fields = self.several(lambda: self.pick(self.fold(), self.arithmetic(self.aggregate), self.arithmetic(self.aggregate)))
        fields = self.pick(*[fields] * 6, f"{self.pick(*FOLDS, 'median')}({self.pick('*', '/^[fi]/')})")
        windows = self.maybe(0.7, self.windows())
        rest = f"{self.where(bool(windows))}{self.group(windows, self.tags())}{self.fill()}{self.page()}{self.zone(windows)}"
        return f"SELECT {fields} FROM {self.table()}{rest}"

    def ties(self):
        rest = f"{self.where(True)}{self.group(self.windows(), self.tags())}{self.fill()}{self.page()}"
        return f"SELECT {self.several(self.fold)} FROM tied{rest}"

    def series_page(self):
        page = f"SLIMIT {self.pick(1, 2, 9)}{self.maybe(0.5, f' SOFFSET {self.pick(1, 3, 9)}')}"
        return f"SELECT {self.pick('f', '*', self.fold())} FROM tied GROUP BY {self.pick('host', '*')}{self.page()} {page}"

    def selector(self):
        number, ranking = self.number(), self.pick("top", "bottom")
        function = self.pick(
            f"{self.pick('min', 'max', 'first', 'last')}({number})",
            f"{self.pick('first', 'last')}({self.pick(*FIELDS)})",
            f"percentile({number}, 75)",
            f"{ranking}({number}, {self.pick(1, 3)})",
            f"{ranking}({number}, {self.pick('host', 'region', 'host, region')}, {self.pick(1, 2)})",
            f"sample({number}, 1000)",
        )
        beside = self.maybe(0.6, ", " + self.several(lambda: self.pick(*FIELDS, "host", "region", "*", "f + i"), 2))
        function = self.pick(*[function + beside] * 6, f"distinct({self.pick(*FIELDS)})", "DISTINCT s")
        windows = self.maybe(0.4, self.windows())
        rest = f"{self.where(bool(windows))}{self.group(windows, self.tags())}{self.fill()}"
        rest += self.maybe(0.25, " ORDER BY time DESC") if function.startswith(ranking) else self.page()
        return f"SELECT {function} FROM {self.table()}{rest}"

    def transformations(self):
        if self.source.random() < 0.35:
            fields = self.several(lambda: self.transformation(self.number()), 2)
            return f"SELECT {fields} FROM {self.table()}{self.where(False)}{self.group(self.tags())}{self.page()}"
        fields = self.several(lambda: self.pick(*[self.transformation(self.fold(True))] * 3, self.aggregate()), 2)
        windows = self.windows()
        rest = f"{self.where(True)}{self.group(windows, self.tags())}{self.fill()}{self.page()}{self.zone(windows)}"
        return f"SELECT {fields} FROM {self.table()}{rest}"

    def integral(self):
        windows = self.maybe(0.5, self.windows())
        return f"SELECT integral({self.number()}{self.pick('', ', 1m')}) FROM cpu{self.where(bool(windows))}{self.group(windows)}"

    def forecast(self):
        function = f"holt_winters{self.pick('', '_with_fit')}({self.pick('max', 'first', 'count')}({self.number()}), 3, {self.pick(0, 2, 4)})"
        return f"SELECT {function} FROM cpu{self.where(True)} GROUP BY time(30m){self.maybe(0.5, ' fill(none)')}"

    def subquery(self):
        test = self.pick("v > 10", "v < 50 OR w > 0", "host = 'a'", "host =~ /[bc]/", "w != 3", "nothing = ''")
        tags, windows = self.pick("", "host", "host, region", "*"), self.maybe(0.5, self.pick("time(1h)", "time(30m)"))
        number = self.number()
        inner = self.pick(
            f"SELECT {self.number()} AS v, {self.pick('i', 'f * 2', 'i / 2', 'g')} AS w{self.maybe(0.5, ', host')} FROM {self.table()}",
            f"SELECT {self.pick('difference', 'cumulative_sum')}({self.number()}) AS v FROM cpu",
            f"SELECT {self.pick(*FOLDS)}({number}) AS v, {self.pick(*FOLDS)}({number}) AS w FROM {self.table()}",
            f"SELECT {self.pick('max', 'last')}(f) AS v, i AS w FROM cpu",
            "SELECT top(f, host, 2) AS v FROM cpu",
        )
        own_windows = self.maybe(0.7 * ("(" in inner.split(" AS")[0] and "difference" not in inner and "cumul" not in inner), "time(10m)")
        inner += self.maybe(0.3, f" WHERE {self.test()}") + self.group(own_windows, tags)
        folds = self.several(lambda: f"{self.pick(*FOLDS, 'median')}({self.pick('v', 'v', 'w')})", 2)
        fields = self.pick(folds, folds, "mean(*)", "count(distinct(host))") if windows else self.pick(folds, "v", "*", "v + w, host", "top(v, 2)")
        inner = self.pick(inner, inner, f"SELECT * FROM ({inner}) GROUP BY *") if fields == folds else inner
        rest = f"{self.where(True, 1800, test)}{self.group(windows, self.pick('', '', 'host', '*'))}{self.fill() if windows else ''}"
        return f"SELECT {fields} FROM ({inner}){rest}{self.page()}"

    def mistake(self):
        """Returns a statement with a word left out or replaced, or with parts that may not fit together."""
        if self.source.random() < 0.5:
            # Cut off before its windows, a statement on `tied` has no defined answer.
            words = self.pick(self.rows, self.ties)().replace("FROM tied", "FROM cpu").split(" ")
            at = self.source.randrange(len(words))
            wrong = self.pick("(", ")", ",", "FROM", "'", '"', "1x", "$", "!", "a.b.c.d", "BY", "::", "=~ /(/", "'\\q'")
            return " ".join(self.pick(words[:at], [*words[:at], wrong, *words[at + 1 :]], [*words[:at], wrong]) or ["SELECT"])
        names = [*FOLDS, "top", "percentile", "distinct", "derivative", "moving_average", "holt_winters", "integral", "sample", "pow", "foo"]
        argument = lambda: self.pick("f", "f", "s", "1", "0", "-1s", "'x'", "mean(f)", "f + 1")
        call = lambda: f"{self.pick(*names)}({self.several(argument)})"
        group = self.pick("", "", "time", "time()", "time(1)", "time(1h)", "time(1h), time(2h)", "f + 1", "sin(f)", "time(1h, 'x')")
        where = self.pick(*[""] * 6, " AND f", " AND time != 0", " AND time > 'x'", " AND time > '2021-13-01'", " AND mean(f) > 1")
        fields = self.several(lambda: self.pick(call(), call(), "f", "s + 1", "1", "* + 1", "time"), 2)
        return f"SELECT {fields} FROM cpu WHERE time >= {START}s AND time < {START + 90}s AND host = 'none'{where}{self.group(group)}"

    def any(self):
        kinds = [self.rows, self.aggregates, self.ties, self.series_page, self.selector, self.transformations]
        kinds += [self.integral, self.forecast, self.subquery, self.mistake]
        return self.source.choices(kinds, [15, 25, 5, 2, 13, 15, 2, 0.5, 13, 10])[0]()


class Server:
    def __init__(self, url):
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc, timeout=60)

    def post(self, path, body="", **parameters):
        self.connection.request("POST", f"{path}?{urllib.parse.urlencode({'db': 'db', **parameters})}", body)
        return self.connection.getresponse().read().decode()

    def load(self, lines):
        # One shard, as InfluxDB applies some clauses to each.
        assert "error" not in self.post("/query", q="CREATE DATABASE db WITH SHARD DURATION 520w NAME autogen")
        assert self.post("/write", lines) == ""

    def ask(self, text, **parameters):
        return json.loads(self.post("/query", q=text, **parameters))


def same(left, right):
    if isinstance(left, dict) and isinstance(right, dict):
        return list(left) == list(right) and all(same(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(same, left, right))
    if {type(left), type(right)} in ({float}, {int, float}):
        return math.isclose(left, right, rel_tol=1e-9, abs_tol=1e-9)
    return type(left) is type(right) and left == right


def main():
    url, seed, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    source = random.Random(seed)
    lines, statements = points(source), Statements(source)
    differing = with_rows = 0
    with influxdb() as judge_url:
        ours, judge = Server(url), Server(judge_url)
        ours.load(lines)
        judge.load(lines)
        for _ in range(count):
            text = statements.any()
            expected = judge.ask(text)
            with_rows += "series" in expected.get("results", [{}])[0]
            for pushdown in ["on", "off"]:
                answer = ours.ask(text, pushdown=pushdown)
                if not same(answer, expected):
                    differing += 1
                    print(f"{text}\n  pushdown={pushdown}: {json.dumps(answer)[:600]}\n  InfluxDB: {json.dumps(expected)[:600]}")
                    break
    print(f"{count} statements, {with_rows} with rows, {differing} differ")
    assert differing == 0 and with_rows > count / 2
    print("ok")


if __name__ == "__main__":
    main()
