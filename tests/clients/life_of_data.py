"""Each place holds what a model says, through writes, deletes, schema changes, expiry, downsampling, outages, kills, restores and switches.

A seed fixes the events, but not how far each copy has come when the next one begins. A feature that stores or removes data
gets an event in `life_statements.py`, or a place in `life_places.py`.
"""

import argparse
import collections
import contextlib
import functools
import operator
import os
import random
import sys
import time

import life_downsampled
import life_migrated
import life_statements
import psycopg
import servers
from feed_kit import eventually
from life_places import TABLES, VIEWED, Places, read, read_views
from log_kit import text_of
from sites import Site

DAY = 86_400
#: Buckets have two days. Rows lie in the second, and bounds of expiry in the first, so the clock decides nothing.
BUCKETS = 5
HYPERTABLES = ["hyper", "events"]
WIDER = {"int": "bigint", "bigint": "float8", "float8": "float8"}
#: What makes a value too large or too fine for the type before.
ADDENDS = {"int": 0, "bigint": 5_000_000_000, "float8": 0.5}
WEIGHTS = life_statements.weights()


class Model:
    """Each row has a second of its own. Its key is that second with its table."""

    def __init__(self):
        self.live, self.expired = {}, {}
        #: The expired rows that views have lost too, because a TTL removed them.
        self.past_ttl = set()
        #: What happened since all copies were last up to date.
        self.deleted, self.copied_again = set(), set()
        #: A table that is copied again loses the deletes that were not sent, wherever rows have expired.
        self.may_stay = set()

    def keys(self, table, start=0, end=float("inf")):
        return [key for key in self.live if key[0] == table and start <= key[1] < end]

    def delete(self, keys):
        self.deleted.update(keys)
        for key in keys:
            del self.live[key]

    def expire(self, keys):
        self.expired.update((key, self.live.pop(key)) for key in keys)

    def at_edge(self):
        return collections.Counter((*key, value) for key, value in self.live.items())

    def in_archives(self):
        return self.at_edge() + collections.Counter((*key, value) for key, value in self.expired.items())

    def in_views(self):
        return collections.Counter(row for row in self.in_archives() if row[0] in VIEWED and row[:2] not in self.past_ttl)

    def settle(self):
        self.may_stay |= {key for key in self.deleted if key[0] in self.copied_again}
        self.deleted, self.copied_again = set(), set()

    def certain(self, found):
        return collections.Counter({row: count for row, count in found.items() if row[:2] not in self.may_stay})


class Life(random.Random):
    """Its methods in `WEIGHTS` are the events."""

    def begin(self, places, seconds):
        self.places, self.seconds, self.model, self.story = places, seconds, Model(), []
        self.types, self.serial, self.outages = dict.fromkeys(TABLES, "int"), 0, contextlib.ExitStack()
        self.parts = []
        self.first_day = (int(time.time()) // (2 * DAY) - BUCKETS - 1) * 2 * DAY
        for table in TABLES:
            self.write(table)
        self.downsampled = life_downsampled.Downsampled(self, BUCKETS)
        self.check()

    @functools.cached_property
    def migrated(self):
        self.check()
        self.parts.append(life_migrated.Migrated(self))
        return self.parts[-1]

    @functools.cached_property
    def copied(self):
        self.parts.append(life_migrated.Copied(self))
        return self.parts[-1]

    def run(self, statement):
        self.story.append(f"  {statement:.130}")
        return self.places.run(statement)

    def bound(self):
        return self.first_day + self.randrange(1, BUCKETS) * 2 * DAY + DAY // 2

    def value(self, table):
        return self.randrange(1000) + ADDENDS[self.types[table]]

    def some_rows(self):
        table = self.choice(list(TABLES))
        keys = [key for key in self.model.keys(table) if hash((key[1] % DAY, self.serial)) % 4 == 0]
        return table, keys, " OR ".join([f"time = '{text_of(second)}'" for _, second in keys] or ["false"])

    def write(self, table=None):
        """Writes to any bucket, also to those whose rows have expired."""
        table, values = table or self.choice(list(TABLES)), []
        for _ in range(6):
            self.serial += 1
            second = self.first_day + (self.randrange(BUCKETS) * 2 + 1) * DAY + self.serial
            self.model.live[table, second] = value = self.value(table)
            values.append(f"('{text_of(second)}', '{self.choice('abc')}', {value})")
        self.run(f"INSERT INTO {table} (time, k, n) VALUES {', '.join(values)}")

    def update(self):
        table, keys, condition = self.some_rows()
        value = self.value(table)
        self.run(f"UPDATE {table} SET n = {value} WHERE {condition}")
        self.model.live.update(dict.fromkeys(keys, value))

    def move(self):
        table, keys, condition = self.some_rows()
        self.run(f"UPDATE {table} SET time = time + INTERVAL '1000 seconds' WHERE {condition}")
        moved = {(table, second + 1000): self.model.live[table, second] for _, second in keys}
        self.model.delete(keys)
        self.model.live.update(moved)

    def delete(self):
        table, keys, condition = self.some_rows()
        self.run(f"DELETE FROM {table} WHERE {condition}")
        self.model.delete(keys)

    def delete_within(self):
        table, keys, condition = self.some_rows()
        self.run(f"WITH gone AS (DELETE FROM {table} WHERE {condition} RETURNING n) SELECT count(*) FROM gone")
        self.model.delete(keys)

    def merge(self):
        table, keys, condition = self.some_rows()
        value, chosen = self.value(table), f"(SELECT time AS moment FROM {table} WHERE {condition}) AS chosen"
        self.run(f"MERGE INTO {table} USING {chosen} ON time = moment WHEN MATCHED THEN UPDATE SET n = {value}")
        self.model.live.update(dict.fromkeys(keys, value))

    def delete_range(self):
        table, end = self.choice(list(TABLES)), self.bound()
        self.run(f"DELETE FROM {table} WHERE time >= '{text_of(end - 4 * DAY)}' AND time < '{text_of(end)}'")
        self.model.delete(self.model.keys(table, end - 4 * DAY, end))

    def add_column(self):
        self.serial += 1
        statement = f"ALTER TABLE {self.choice(list(TABLES))} ADD COLUMN c{self.serial} text"
        self.places.pg.execute(statement)
        self.run(statement)

    def widen(self):
        table = self.choice(["hyper", "hyper", "plain"])
        self.types[table] = WIDER[self.types[table]]
        statement = f"ALTER TABLE {table} ALTER n TYPE {self.types[table]}"
        if self.types[table] == "float8":
            # It cannot hold every bigint, so the subscription waits whenever only one side has it.
            self.check()
            self.places.cloud.db.execute(statement)
        self.run(statement)
        self.model.copied_again.add(table)
        self.write(table)

    def rewrite(self):
        self.run(f"ALTER TABLE hyper ALTER n TYPE {self.types['hyper']} USING n + 0")
        self.model.copied_again.add("hyper")

    def retype(self):
        self.serial += 1
        table, column = self.choice(HYPERTABLES), f"c{self.serial}"
        self.places.pg.execute(f"ALTER TABLE {table} ADD {column} numeric")
        self.run(f"ALTER TABLE {table} ADD {column} int")
        self.run(f"ALTER TABLE {table} ALTER {column} TYPE numeric(12)")
        self.model.copied_again.add(table)

    def alert(self):
        """The edge and the cloud have an alert of one name, and only one of them fires."""
        self.serial += 1
        name, cloud = f"a{self.serial}", self.places.cloud.db
        cloud.execute(f"CREATE ALERT {name} EVERY '1h' AS SELECT 1 AS value WHERE false")
        self.run(f"CREATE ALERT {name} EVERY '1s' AS SELECT 1 AS value")
        self.expect("an alert", lambda: life_migrated.alert_state(self.places.edge.db, name), "firing")
        self.run(f"DROP ALERT {name}")
        self.write()
        self.outages.close()
        self.model.settle()
        self.expect("the cloud", lambda: self.model.certain(read(cloud)), self.model.in_archives())
        self.expect("the cloud's alert", lambda: life_migrated.alert_state(cloud, name), "inactive", seconds=0)

    def note_expired(self, tables, end):
        """Expiry may wait for a copy, so the edge tells which of the old rows are gone."""
        left = {row[:2] for row in read(self.places.edge.db)}
        self.model.expire([key for table in tables for key in self.model.keys(table, end=end) if key not in left])

    def drop_chunks(self):
        table, end = self.choice(HYPERTABLES), self.bound()
        self.run(f"SELECT drop_chunks('{table}', older_than => timestamptz '{text_of(end)}')")
        self.note_expired([table], end)

    def policy(self):
        """With all copies in reach, nothing may hold expiry back for long."""
        self.outages.close()
        table, end = self.choice(HYPERTABLES), self.bound()
        age = f"INTERVAL '{int(time.time()) - end} seconds'"
        self.run(f"SELECT add_retention_policy('{table}', {age}, schedule_interval => INTERVAL '1 second')")
        self.model.expire(self.model.keys(table, end=end))
        self.expect("the edge", lambda: read(self.places.edge.db), self.model.at_edge())
        self.run(f"SELECT remove_retention_policy('{table}')")

    @contextlib.contextmanager
    def short_ttl(self):
        end = self.bound()
        self.run(f"ALTER DATABASE d SET TTL '{int(time.time()) - end}s'")
        shown = collections.Counter(row for row in self.model.at_edge() if row[0] == "plain" or row[1] >= end)
        self.expect("the edge under a TTL", lambda: read(self.places.edge.db), shown, seconds=0)
        yield end
        self.run("ALTER DATABASE d SET TTL 'INF'")

    def undone_ttl(self):
        with self.short_ttl():
            self.rewrite()

    def ttl(self):
        with self.short_ttl() as end:
            self.cool()
        before = set(self.model.expired)
        self.note_expired(["series", *HYPERTABLES], end)
        self.model.past_ttl |= set(self.model.expired) - before

    def cool(self):
        self.run("COMPACT DATABASE d")

    def downsample(self):
        self.downsampled.step()

    def outage(self):
        name = self.choice(["uplink", "slot_link"])
        self.story.append(f"  of the {name}")
        self.outages.enter_context(getattr(self.places, name).offline())

    def kill(self):
        name = self.choice(["edge", "edge", "standby", "cloud"])
        self.story.append(f"  in the {name}")
        site = getattr(self.places, name)
        with site.without(self.choice(site.pods)):
            if name != "edge" or len(site.pods) > 1:
                self.write()

    def restore_table(self):
        table = self.choice(list(TABLES))
        self.run(f"RESTORE TABLE d.{table} AS public.{table} FROM 'archive' TO LATEST")
        wanted = collections.Counter(row for row in self.model.at_edge() if row[0] == table)
        self.expect("a restored table", lambda: read(self.places.edge.db, "public"), wanted, seconds=0)
        self.run(f"DROP TABLE public.{table}")

    def trial_restore(self):
        """Another cluster with the same settings gets the rows, and destroys them."""
        self.check()
        with contextlib.ExitStack() as stack:
            trial = Site(stack, self.places.binary, len(self.places.edge.pods), self.places.settings)
            trial.db.execute("RESTORE ALL FROM 'archive' TO LATEST")
            self.expect("a restored cluster", lambda: read(trial.db), self.model.at_edge(), seconds=0)
            self.expect("restored views", lambda: read_views(trial.db), self.model.in_views(), seconds=0)
            self.expect("restored windows", lambda: life_downsampled.read(trial.db), self.downsampled.wanted(), seconds=0)
            for statement in "UPDATE plain SET n = -1", "UPDATE hyper SET n = -1", "COMPACT DATABASE d":
                trial.db.execute(statement)
            self.write()
            self.check()
            trial.db.execute("DROP DATABASE d")

    def switch(self):
        self.places.switch()

    def expect(self, place, ask, wanted, seconds=None):
        def state():
            return f"in {place}\n{self.places.states()}"

        eventually(ask, wanted, state, self.seconds if seconds is None else seconds)

    def check(self):
        places, model = self.places, self.model
        self.outages.close()
        model.settle()
        self.expect("the standby", lambda: read(places.standby.db), model.at_edge())
        self.expect("the standby's views", lambda: read_views(places.standby.db), model.in_views())
        for site in places.edge, places.standby:
            self.expect("the downsampled database", lambda db=site.db: life_downsampled.read(db), self.downsampled.wanted())
        for table in VIEWED:
            self.run(f"REFRESH MATERIALIZED VIEW {table}_seconds")
        self.expect("the cloud", lambda: model.certain(read(places.cloud.db)), model.in_archives())
        self.expect("PostgreSQL", lambda: model.certain(read(places.pg)), model.in_archives())
        self.expect("the Iceberg copy", places.read_lake, model.in_archives())
        for part in self.parts:
            part.check_copies()

    def live(self, events, count):
        # The last row shows that each copy still follows.
        for event in [*self.choices(events, [WEIGHTS[name] for name in events], k=count), "write", "check"]:
            self.story.append(event)
            operator.attrgetter(event)(self)()
            for part in self.parts:
                part.check()
            self.expect("the edge", lambda: read(self.places.edge.db), self.model.at_edge(), seconds=0)
            self.expect("the views", lambda: read_views(self.places.edge.db), self.model.in_views(), seconds=0)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1, help="of the edge")
    parser.add_argument("--events", type=int, default=25, help="of each seed")
    parser.add_argument("--only", nargs="+", choices=WEIGHTS, default=list(WEIGHTS), help="the kinds of events")
    parser.add_argument("--seconds", type=int, default=120, help="how long a copy may take to catch up")
    parser.add_argument("--without-views", action="store_true", help="for version 0.3.0, which lacks their options")
    options, failed, longest = parser.parse_args(), [], 0
    if options.without_views:
        VIEWED.clear()
    settings = ["wal_retrieve_retry_interval=200", "wal_receiver_status_interval=1"]
    with servers.postgres(settings=settings) as postgres_url:
        for seed in range(options.seed, options.seed + options.count):
            with contextlib.ExitStack() as stack:
                places, life = Places(stack, options.binary, postgres_url, options.nodes), Life(seed)
                try:
                    life.begin(places, options.seconds)
                    life.live(options.only, options.events)
                except (AssertionError, psycopg.Error) as error:
                    failed.append(seed)
                    print(*life.story, f"seed {seed} fails: {error}", sep="\n", flush=True)
                longest = max(longest, places.longest_write)
    print(f"the longest INSERT took {longest:.1f} s\n{f'failed: {failed}' if failed else 'ok'}")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
