"""`consumption` finds a true counter again in spoiled readings: spoiled.py CNOSDB_BINARY [COUNT [SEED]] [--nodes N]

The generator knows what each meter has gained in each step. It adds zeros, spikes, exchanges, resets, duplicates and
gaps, with a few true readings between them. Only the gain across an exchange is not determined, and counts as 0.
"""

import argparse
import collections
import datetime
import itertools
import math
import os
import random
import sys

import psycopg
from clusters import Cluster

HOUR, DAY, DAYS = 3_600, 86_400, 6
START = 1_704_067_200
MAX_RATE = 50
METERS = "abcd"
COLUMNS = "time timestamptz NOT NULL, meter text NOT NULL, state text, kwh float8"
CHUNKS = "tsdb.hypertable, tsdb.chunk_interval = '1 day'"
#: Storage yields the readings of the first two in order. The last two take duplicates.
KINDS = {
    "tags": "(state string, kwh double, TAGS(meter)) WITH (series = 'meter')",
    "segments": f"({COLUMNS}) WITH ({CHUNKS}, tsdb.segmentby = 'meter', series = 'meter')",
    "events": f"({COLUMNS}) WITH ({CHUNKS}, series = 'meter')",
}
CALL = f"consumption(time, kwh, max_rate => {MAX_RATE})"
Row = collections.namedtuple("Row", "time meter state kwh")
#: A true reading, and what the meter has gained since the last one.
Truth = collections.namedtuple("Truth", "row gain")


def instant(second):
    return datetime.datetime.fromtimestamp(second, datetime.UTC)


def connect(node):
    """Opens a connection whose `warnings` also has the notices with the SQLSTATE of a warning, as running queries send them."""
    db = node.connect()
    db.add_notice_handler(lambda one: (one.severity, one.sqlstate) == ("NOTICE", "01000") and db.warnings.append(one.message_primary))
    return db


class Meter:
    """`events` has the kind of each reading that `consumption_events` must cover."""

    def __init__(self, story, name, faults):
        self.story, self.name, self.truth, self.rows, self.events = story, name, [], [], {}
        self.time, self.kwh, self.state = START + story.randrange(HOUR), story.choice([20, 40_480]), "run"
        self.offsets = iter(story.sample(range(100_000, 900_000, 20_000), 30))
        self.pause = story.choice([300, HOUR])
        while True:
            for _ in range(story.randint(3, 25)):
                self.count_on()
            if self.time > START + DAYS * DAY:
                return
            story.choice(faults)(self)

    def wait(self):
        self.time += self.story.choice([self.story.randint(1, self.pause), self.pause - self.time % self.pause])

    def read(self, gain):
        if self.story.random() < 0.2:
            self.state = self.story.choice(["run", "idle", "off"])
        self.truth.append(Truth(Row(self.time, self.name, self.state, self.kwh), gain))
        self.rows.append(self.truth[-1].row)

    def count_on(self):
        self.wait()
        hours = (self.time - self.truth[-1].row.time) / HOUR if self.truth else 0
        gain = math.ceil(8 * hours * self.story.uniform(1, 20)) / 8 * (self.state != "off")
        self.kwh += gain
        self.read(gain)

    def send(self, values):
        for value in values:
            self.wait()
            self.rows.append(Row(self.time, self.name, self.state, value))
            self.events[self.time] = "skipped"

    def zeros(self):
        self.send([0] * self.story.choice([1, 1, 2, 9]))

    def spikes(self):
        wrong = [10 * self.kwh + 10_000_000, 4_294_967_295, -1, 0]
        self.send(self.story.choices(wrong, k=self.story.randint(1, 3)))

    def scaled(self):
        self.send([1_000 * self.kwh + 10_000_000 + step for step in range(3)])

    def exchange(self):
        self.wait()
        self.kwh, self.events[self.time] = next(self.offsets, self.kwh + 2_000_000), "exchange"
        self.read(0)

    def reset(self):
        # If a meter has stood low before, it might be that one which has come back.
        if min(row.kwh for row, _ in self.truth) > 1_000:
            self.wait()
            self.kwh, self.events[self.time] = self.story.randint(1, 8) / 8, "reset"
            self.read(self.kwh)

    def duplicate(self):
        self.rows.append(self.rows[-1]._replace(kwh=self.story.choice([0, self.kwh])))

    def gap(self):
        self.time += self.story.randint(HOUR, 10 * HOUR)

    def parts(self):
        """Yields the start of each part of a step within one hour, the state of that step, and the part's gain."""
        for (before, _), (after, gain) in itertools.pairwise(self.truth):
            cuts = [before.time, *range(before.time - before.time % HOUR + HOUR, after.time, HOUR), after.time]
            for start, end in itertools.pairwise(cuts):
                yield start, before.state, gain * (end - start) / (after.time - before.time)


FAULTS = [Meter.zeros, Meter.zeros, Meter.spikes, Meter.scaled, Meter.exchange, Meter.reset, Meter.gap]


class Story(random.Random):
    def insert(self, table, rows):
        with self.db.cursor().copy(f"COPY {table} ({', '.join(Row._fields)}) FROM STDIN") as copy:
            for row in rows:
                copy.write_row(row._replace(time=instant(row.time)))

    def check(self, query, key, low=0, high=math.inf):
        """Compares the rows of a meter, a key and a gain with the truth."""
        wanted = collections.Counter()
        for meter in self.meters:
            for start, state, gain in meter.parts():
                wanted[meter.name, key(start, state)] += gain * (low <= start < high)
        found = {(meter, own): gain for meter, own, gain in self.db.execute(query)}
        for group in found.keys() | wanted.keys():
            ours = found.get(group) or 0
            assert math.isclose(ours, wanted[group], abs_tol=1e-6), f"{query}: {group} has {ours} instead of {wanted[group]}"

    def check_events(self):
        query = f"SELECT meter, (unnest(consumption_events(time, kwh, max_rate => {MAX_RATE}))).* FROM t GROUP BY meter"
        listed = self.db.execute(query).fetchall()
        for meter in self.meters:
            spans = [(first.timestamp(), last.timestamp(), kind) for name, first, last, kind, *_ in listed if name == meter.name]
            found = {row.time: kind for row in meter.rows for first, last, kind in spans if first <= row.time <= last}
            assert found == meter.events, f"meter {meter.name} differs in {sorted(found.items() ^ meter.events.items())[:3]}"

    def check_windows(self, hours, days):
        self.check(hours, lambda time, _: instant(time - time % HOUR))
        self.check(days, lambda time, _: instant(time - time % DAY))

    def check_queries(self):
        by = "SELECT meter, {}, " + CALL + " FROM t {} GROUP BY 1, 2"
        self.check_windows(by.format("time_bucket('1 hour', time)", ""), by.format("time_bucket('1 day', time)", ""))
        self.check(by.format("state", ""), lambda _, state: state)
        # A range that begins beside a bad reading must see the true ones around it.
        low = self.choice([time - time % HOUR for meter in self.meters for time in meter.events])
        high = low + self.randint(1, 30) * HOUR
        within = f"WHERE time >= '{instant(low)}' AND time < '{instant(high)}'"
        self.check(f"SELECT meter, 0, {CALL} FROM t {within} GROUP BY 1", lambda *_: 0, low, high)
        self.check_events()

    def check_warnings(self, definition):
        self.db.execute(f"CREATE TABLE clean {definition}")
        self.insert("clean", [row for name in METERS for row in Meter(self, name, [Meter.reset, Meter.gap]).rows])
        for table, is_spoiled in ("clean", False), ("t", True):
            for window in "1 hour", "1 year":
                self.db.warnings.clear()
                self.db.execute(f"SELECT consumption(time, kwh) FROM {table} GROUP BY time_bucket('{window}', time)")
                has_warned = any("max_rate" in warning for warning in self.db.warnings)
                assert has_warned == is_spoiled and (is_spoiled or not self.db.warnings), f"{table}: {self.db.warnings}"

    def tell(self, nodes, kind):
        self.db = connect(self.choice(nodes))
        self.db.execute("DROP DATABASE IF EXISTS d")
        self.db.execute(f"CREATE DATABASE d WITH SHARD {self.choice([1, 2])} VNODE_DURATION '{self.choice(['2d', '365d'])}'")
        self.db.execute("USE d; SET min_remote_stage_rows = 1")
        self.db.execute(f"CREATE TABLE t {KINDS[kind]}")
        self.check_queries_and_views(kind)

    def check_queries_and_views(self, kind):
        self.meters = [Meter(self, name, FAULTS + [Meter.duplicate] * (kind != "tags")) for name in METERS]
        rows = [row for meter in self.meters for row in meter.rows]
        self.shuffle(rows)
        self.db.execute(f"CREATE MATERIALIZED VIEW hours AS SELECT meter, time_bucket('1 hour', time) AS hour, {CALL} AS kwh FROM t GROUP BY 1, 2")
        self.db.execute("CREATE MATERIALIZED VIEW days AS SELECT meter, time_bucket('1 day', hour), sum(kwh) FROM hours GROUP BY 1, 2")
        # The late rows change what the stored windows beside them must skip.
        for part in rows[40:], rows[:40]:
            self.db.execute("REFRESH MATERIALIZED VIEW hours; REFRESH MATERIALIZED VIEW days")
            self.insert("t", part)
        self.check_windows("SELECT * FROM hours", "SELECT * FROM days")
        self.check_warnings(KINDS[kind])
        self.check_queries()
        self.db.execute(f"SELECT drop_chunks('t', older_than => timestamptz '{instant(START + 4 * DAY)}')")
        self.check_windows("SELECT * FROM hours", "SELECT * FROM days")
        self.db.execute(f"SELECT drop_chunks('hours', older_than => timestamptz '{instant(START + 3 * DAY)}')")
        self.check("SELECT * FROM days", lambda time, _: instant(time - time % DAY))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("count", type=int, nargs="?", default=len(KINDS))
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1)
    options, failed = parser.parse_args(), []
    with Cluster(options.binary) as cluster:
        nodes = [cluster.add() for _ in range(options.nodes)]
        for seed in range(options.seed, options.seed + options.count):
            story = Story(seed)
            try:
                story.tell(nodes, list(KINDS)[seed % len(KINDS)])
            except (AssertionError, psycopg.Error) as error:
                failed.append(seed)
                print(f"seed {seed} fails: {error}", flush=True)
            story.db.close()
    print(f"failed: {failed}" if failed else "ok")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
