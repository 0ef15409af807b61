"""`consumption` and the time-weighted aggregates equal a reference that walks each series step by step.

The reference knows no query: it cuts all steps at each quarter of an hour, and a query's answer is a sum of those parts.
So windows must add up to the whole, and the range must not change a window.
"""

import argparse
import collections
import datetime
import itertools
import math
import os
import random
import sys
import zoneinfo

import psycopg
from clusters import Cluster

QUARTER, HOUR, DAY = 900, 3_600, 86_400
BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")
#: Two days before Berlin puts its clocks forward, and back.
STARTS, DAYS = [1_711_670_400, 1_729_814_400], 5
COLUMNS = "time timestamptz NOT NULL, dev text NOT NULL, site text NOT NULL, kwh float8, degrees float8, state text, good int"
CHUNKS = "WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day')"
#: The definition of each kind of table, and the argument that it needs.
KINDS = {
    "tags": ("(kwh double, degrees double, state string, good bigint, TAGS(dev, site))", ""),
    "hyper": (f"({COLUMNS}, PRIMARY KEY (time, dev)) {CHUNKS}", ""),
    "events": (f"({COLUMNS}) {CHUNKS}", ", series => dev"),
    "keyless": (f"({COLUMNS}) USING series", ", series => dev"),
    "heap": (f"({COLUMNS}, PRIMARY KEY (dev, time)) USING heap", ""),
}
SITES = {"a": "north", "b": "north", "c": "south", "d": "south"}
Row = collections.namedtuple("Row", "time dev site kwh degrees state good")


def instant(second):
    return datetime.datetime.fromtimestamp(second, datetime.UTC)


def clock(second):
    return instant(second).astimezone(BERLIN).replace(tzinfo=None)


def midnight(second):
    return datetime.datetime.combine(clock(second).date(), datetime.time(), BERLIN).astimezone(datetime.UTC)


def literal(second):
    return f"timestamptz '{instant(second)}'"


LOCAL = "time AT TIME ZONE 'Europe/Berlin'"
#: The windows that a view can store, and others.
STORED_WINDOWS = {
    "time_bucket('1 hour', time)": lambda t: instant(t - t % HOUR),
    "time_bucket('1 day', time, 'Europe/Berlin')": midnight,
    "date_trunc('day', time, 'Europe/Berlin')": midnight,
    "date_bin('7 hours', time, timestamptz '1970-01-01 00:15Z')": lambda t: instant(t - (t - QUARTER) % (7 * HOUR)),
    f"({LOCAL})::date": lambda t: clock(t).date(),
}
WINDOWS = STORED_WINDOWS | {
    f"date_bin('15 minutes', {LOCAL}, timestamp '2000-01-01')": lambda t: clock(t - t % QUARTER),
    "date_trunc('hour', time, 'Asia/Kolkata')": lambda t: instant(t - (t - 2 * QUARTER) % HOUR),
    f"extract(hour FROM {LOCAL})": lambda t: clock(t).hour,
    f"({LOCAL} - interval '6 hours')::date": lambda t: (clock(t) - datetime.timedelta(hours=6)).date(),
    f"({LOCAL})::time < '02:30'": lambda t: clock(t).time() < datetime.time(2, 30),
    "floor(extract(epoch FROM time) / 7200) * 7200": lambda t: t - t % 7_200,
}


def gains(values, tolerance=0.1, wraps_at=None, signed=False):
    mark = values[0]
    for old, new in itertools.pairwise(values):
        if signed:
            yield new - old
        elif new < old and (old - new) / old >= tolerance:
            yield new + max((wraps_at or 0) - mark, 0)
            mark = new
        else:
            yield max(new - mark, 0)
            mark = max(mark, new)


class Call:
    def __init__(self, story):
        self.name, arguments, self.value, options = story.choice([
            ("consumption", "kwh", lambda row: row.kwh, [{}, {}, {"tolerance": 0}, {"wraps_at": 4096}, {"signed": True}]),
            ("time_avg", "degrees", lambda row: row.degrees, [{}, {"method": "linear"}]),
            ("time_integral", "degrees, '1 hour'", lambda row: row.degrees, [{}, {"method": "linear"}]),
            ("time_in", "state = 'on'", lambda row: row.state and float(row.state == "on"), [{}]),
            ("time_covered", "state", lambda row: row.state and 1.0, [{}]),
        ])
        self.options, self.max_gap = story.choice(options), story.choice([None, None, HOUR, 9 * HOUR])
        self.until = story.choice([None, None, story.quarter()])
        arguments += "".join(f", {name} => {value!r}" for name, value in self.options.items())
        arguments += f", max_gap => '{self.max_gap} seconds'" if self.max_gap else ""
        arguments += f", until => {literal(self.until)}" if self.until else ""
        self.sql = f"{self.name}(time, {arguments}{story.series})"

    def parts(self, rows):
        """Yields the start, the amount and the length of each part of one series."""
        readings = dict(sorted((row.time, self.value(row)) for row in rows if self.value(row) is not None))
        yield from ((time, 0, 0) for time in readings)
        if readings and self.until and self.until > max(readings):
            readings[self.until] = readings[max(readings)]
        gained = gains(list(readings.values()), **self.options) if self.name == "consumption" else itertools.repeat(None)
        for ((began, old), (ended, new)), gain in zip(itertools.pairwise(readings.items()), gained, strict=False):
            cuts = [began, *range(began - began % QUARTER + QUARTER, ended, QUARTER), ended]
            for start, end in itertools.pairwise(cuts if ended - began <= (self.max_gap or math.inf) else []):
                rise = (new - old) * ((start + end) / 2 - began) / (ended - began) if "method" in self.options else 0
                yield start, (old + rise if gain is None else gain / (ended - began)) * (end - start), end - start

    def result(self, parts):
        amount, covered = sum(part[0] for part in parts), sum(part[1] for part in parts)
        if self.name == "time_covered":
            return covered
        if self.name == "time_avg":
            return amount / covered if covered else None
        return amount / (HOUR if self.name == "time_integral" else 1) if parts else None


class Query:
    def __init__(self, story, is_view=False):
        self.calls, self.has_others = [Call(story) for _ in range(story.randint(1, 3))], story.random() < 0.6
        self.shifts = story.shifts if not is_view and story.random() < 0.25 else None
        windows = story.sample(list(STORED_WINDOWS if is_view else WINDOWS), 1 if is_view else story.choice([0, 1, 1, 1, 2]))
        self.keys = {sql: lambda t, _, window=WINDOWS[sql]: window(t) for sql in windows}
        groups = {"t.dev": lambda _, dev: dev, "t.site": lambda _, dev: SITES[dev], "m.hall": lambda _, dev: SITES[dev].upper()}
        self.keys |= story.sample(list(groups.items()), story.choice([0, 1, 1, 2]))
        low, high = sorted([story.quarter(), story.quarter()])
        terms = {
            f"time >= {literal(low)}": lambda t, _: t >= low,
            f"time < {literal(high)}": lambda t, _: t < high,
            "t.dev <> 'b'": lambda _, dev: dev != "b",
        }
        rare = {
            f"extract(hour FROM {LOCAL}) BETWEEN 2 AND 13": lambda t, _: 2 <= clock(t).hour <= 13,
            f"(time < {literal(low)} OR time >= {literal(high)})": lambda t, _: not low <= t < high,
            f"({LOCAL})::date = '{clock(low).date()}'": lambda t, _: clock(t).date() == clock(low).date(),
        }
        self.terms = {sql: test for sql, test in terms.items() if story.random() < 0.6}
        self.terms |= {sql: test for sql, test in rare.items() if story.random() < 0.1 and not is_view}
        self.only_good = story.random() < 0.2
        keys = [*self.keys, *["s.name"] * bool(self.shifts)]
        columns = [*keys, *(call.sql for call in self.calls), *["count(*)", "max(state)"] * self.has_others]
        self.keys_count = len(keys)
        self.sql = f"SELECT {', '.join(f'{sql} AS c{at}' for at, sql in enumerate(columns))} FROM t"
        self.sql += " JOIN machines m ON m.id = t.dev" * ("m.hall" in keys)
        self.sql += " JOIN shifts s ON s.place = t.site AND time >= began AND time < ended" * bool(self.shifts)
        self.sql += f" WHERE {' AND '.join([*self.terms, 'good = 1' if self.only_good else 'true'])}"
        self.sql += f" GROUP BY {', '.join(str(at + 1) for at in range(len(keys)))}" if keys else ""

    def groups(self, time, dev):
        if not all(test(time, dev) for test in self.terms.values()):
            return []
        key = tuple(key(time, dev) for key in self.keys.values())
        if not self.shifts:
            return [key]
        return [(*key, name) for name, site, began, ended in self.shifts if site == SITES[dev] and began <= time < ended]

    def answer(self, rows):
        rows = [row for row in rows if row.good or not self.only_good]
        groups = collections.defaultdict(lambda: collections.defaultdict(list))
        for row in rows:
            for key in self.groups(row.time, row.dev):
                groups[key]["states"].append(row.state)
        for call, dev in itertools.product(self.calls, SITES):
            for time, *part in call.parts([row for row in rows if row.dev == dev]):
                for key in self.groups(time, dev):
                    groups[key][call].append(part)
        answer = {}
        for key in list(groups) if self.keys_count else [()]:
            states = groups[key]["states"]
            others = [len(states), max(filter(None, states), default=None)] * self.has_others
            answer[key] = [call.result(groups[key][call]) for call in self.calls] + others
        return answer


def is_close(ours, wanted):
    ours = ours.total_seconds() if isinstance(ours, datetime.timedelta) else ours
    return math.isclose(ours, wanted, abs_tol=1e-6) if isinstance(ours, float) and wanted is not None else ours == wanted


class Story(random.Random):
    def quarter(self):
        return self.randrange(self.start - 6 * HOUR, self.start + DAYS * DAY + 6 * HOUR, QUARTER)

    def readings(self, dev, has_ties):
        time, kwh, nulls = self.start + self.randrange(DAY), 1_000, self.choice([0, 0, 0.3])
        changes = self.choice([[1], [1] * 6 + [0.97], [1] * 30 + [0.97] * 9 + [0.01]])
        while time < self.start + DAYS * DAY:
            kwh = round(kwh * self.choice(changes)) + self.randrange(1, 30)
            values = [kwh, self.randrange(-80, 400) / 4, self.choice(["on", "off"])]
            yield Row(time, dev, SITES[dev], *(None if self.random() < nulls else one for one in values), int(self.random() < 0.8))
            steps = [self.randint(1, QUARTER)] * 8 + [QUARTER - time % QUARTER, HOUR - time % HOUR] + [0] * has_ties
            time += self.randint(HOUR, DAY) if self.random() < 0.04 else self.choice(steps)

    def run(self, sql):
        self.lines.append(f"{sql};")
        return self.db.execute(sql)

    def insert(self, rows):
        with self.db.cursor().copy(f"COPY t ({', '.join(Row._fields)}) FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row._replace(time=instant(row.time)))
        self.rows += rows

    def check(self, query, sql=None):
        found, wanted = self.run(sql or query.sql).fetchall(), query.answer(self.rows)
        ours = {row[: query.keys_count]: row[query.keys_count :] for row in found}
        assert (len(found), ours.keys()) == (len(wanted), wanted.keys()), f"other groups: {list(ours.keys() ^ wanted.keys())[:3]}"
        for key, values in wanted.items():
            assert all(map(is_close, ours[key], values)), f"{key} has {ours[key]} instead of {values}"
        self.lines.pop()

    def tell(self, nodes, kind, queries_count):
        self.lines, self.rows, self.start, self.db = [], [], self.choice(STARTS), self.choice(nodes).connect()
        self.run("DROP DATABASE IF EXISTS d")
        self.run(f"CREATE DATABASE d WITH SHARD {self.choice([1, 2])} VNODE_DURATION '{self.choice(['12h', '365d'])}'")
        self.run("USE d; SET min_remote_stage_rows = 1")
        definition, self.series = KINDS[kind]
        self.run(f"CREATE TABLE t {definition}")
        self.run("CREATE TABLE machines (id text PRIMARY KEY, hall text)")
        self.run("INSERT INTO machines VALUES " + ", ".join(f"('{dev}', '{site.upper()}')" for dev, site in SITES.items()))
        starts = [self.quarter() for _ in range(12)]
        self.shifts = [(self.choice("xyz"), SITES[self.choice("ac")], t, t + self.randint(0, 40) * QUARTER) for t in starts]
        self.run("CREATE TABLE shifts (name text, place text, began timestamptz, ended timestamptz) USING heap")
        self.run("INSERT INTO shifts VALUES " + ", ".join(f"('{n}', '{p}', {literal(b)}, {literal(e)})" for n, p, b, e in self.shifts))
        rows = [row for dev in SITES for row in self.readings(dev, kind in ("events", "keyless"))]
        self.shuffle(rows)
        view = Query(self, is_view=True)
        self.run(f"CREATE {'VIEW' if kind == 'heap' else 'MATERIALIZED VIEW'} v AS {view.sql}")
        for part in rows[9:], rows[:9]:
            self.insert(part)
            self.check(view, "SELECT * FROM v")
            for _ in range(queries_count // 2):
                self.db.execute(f"SET cnosdb.optimizer = {self.random() < 0.85}")
                self.check(Query(self))
            self.run("RESET cnosdb.optimizer")
            self.run("COMPACT DATABASE d")
            if kind != "heap":
                self.run("REFRESH MATERIALIZED VIEW v")
                assert self.run("SELECT stores FROM information_schema.materialized_views").fetchall() == [("results",)]
        for day in (2, 4) if CHUNKS in definition else ():
            self.run(f"SELECT drop_chunks('t', older_than => {literal(self.start + day * DAY)})")
            self.check(view, "SELECT * FROM v")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("count", type=int, nargs="?", default=len(KINDS))
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--queries", type=int, default=20, help="of each seed")
    options, failed = parser.parse_args(), []
    with Cluster(options.binary) as cluster:
        nodes = [cluster.add() for _ in range(options.nodes)]
        for seed in range(options.seed, options.seed + options.count):
            story = Story(seed)
            try:
                story.tell(nodes, list(KINDS)[seed % len(KINDS)], options.queries)
            except (AssertionError, psycopg.Error) as error:
                failed.append(seed)
                print(*story.lines, f"seed {seed} fails: {error}", sep="\n", flush=True)
            story.db.close()
    print(f"failed: {failed}" if failed else "ok")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
