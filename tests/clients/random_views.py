"""Random materialized views equal their query in a PostgreSQL that forgets nothing.

There, expiry only sets a row aside. No change reaches it afterwards, and it keeps the device that it had then.
The exceptions are the manual's: a late row is not written if a view would leave it out, and a view that cannot merge
sets all rows of a window aside with the first that expires.
"""

import argparse
import contextlib
import dataclasses
import decimal
import math
import os
import random
import re
import sys
import tempfile

import psycopg
import servers
from clusters import rows
from feed_kit import SESSION, eventually
from log_kit import text_of
from sites import Site

HOUR, DAY = 3_600, 86_400
#: From 25 March 2024 on, so that a month ends and Berlin changes its clocks.
FIRST, DAYS = 1_711_324_800, 12
CHUNKS = "WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.chunk_interval = '1 day'{})"
#: The key and the options of each kind of table.
KINDS = {
    "series": (", PRIMARY KEY (time, k)", "USING series"),
    "keyless": ("", "USING series"),
    "hyper": (", PRIMARY KEY (time, k)", CHUNKS.format("")),
    "events": ("", CHUNKS.format("")),
    "segments": ("", CHUNKS.format(", tsdb.segmentby = 'k'")),
    "integer": (", PRIMARY KEY (time, k)", f"USING heap; SELECT create_hypertable('t', by_range('time', {DAY}))"),
}
COLUMNS = "time {} NOT NULL, k text NOT NULL, n int, x float8, price numeric(9, 2), label text"
#: Each window with those that are made of it.
WINDOWS = {
    "time_bucket('1 hour', {})": ["time_bucket('6 hours', {})", "time_bucket('1 day', {}, 'Europe/Berlin')"],
    "date_trunc('hour', {})": ["time_bucket('1 day', {})"],
    "time_bucket('6 hours', {})": ["time_bucket('1 day', {})", "date_trunc('week', {})"],
    "date_bin('7 hours', {}, timestamptz '2024-01-01 00:20Z')": [],
    "time_bucket('1 day', {})": ["time_bucket('1 month', {})", "date_trunc('week', {})"],
    "time_bucket('1 day', {}, 'Europe/Berlin')": ["time_bucket('1 month', {}, 'Europe/Berlin')"],
    "date_trunc('day', {}, 'Asia/Kolkata')": [],
    "time_bucket('1 month', {})": [],
}
INTEGER_WINDOWS = {"time_bucket(5000, {})": ["time_bucket(20000, {})"], "time_bucket(20000, {})": ["time_bucket(100000, {})"]}
FILTERS = ["true", "true", "n > 20", "x < 8 OR label IS NULL", "k <> 'b'"]
GROUPS = ["k", "label", "n % 3", "upper(k)"]
MERGING = [
    "count(x)", "sum(n)", "avg(x)", "avg(n)", "sum(price * n)", "avg(price)", "min(label)", "max(x - n)", "max(time)",
    "stddev(x)", "var_pop(n)", "covar_pop(x, n)", "bool_or(n > 80)", "count(*) FILTER (WHERE x > 5)",
    "first(x, time)", "last(label, time)", "max(x) - min(x)",
]
UNMERGING = ["percentile_cont(0.5) WITHIN GROUP (ORDER BY x)", "count(DISTINCT label)"]
FUNCTIONS = """
CREATE FUNCTION time_bucket(step interval, at timestamptz, zone text DEFAULT 'UTC') RETURNS timestamptz RETURN
  CASE step WHEN '1 month' THEN date_trunc('month', at, zone)
  ELSE date_bin(make_interval(secs => extract(epoch FROM step)), at AT TIME ZONE zone, '2000-01-03') AT TIME ZONE zone END;
CREATE FUNCTION time_bucket(step int, at bigint) RETURNS bigint RETURN at - at % step;
"""
WEIGHTS = {
    "write": 4, "late": 4, "update": 2, "move": 1, "delete": 2, "devices": 3, "transaction": 2, "create": 1,
    "drop_chunks": 3, "drop_windows": 2, "refresh": 5, "compact": 1, "kill": 1, "restore": 1,
}


@dataclasses.dataclass
class View:
    name: str
    window: str
    groups: list
    merges: bool = True
    #: Its own windows before this second may have been dropped.
    kept_from: int = 0


def in_postgres(query):
    query = re.sub(r"first\((\w+), (\w+)\)", r"(array_agg(\1 ORDER BY \2))[1]", query)
    query = re.sub(r"last\((\w+), (\w+)\)", r"(array_agg(\1 ORDER BY \2 DESC))[1]", query)
    query = query.replace("t JOIN devices USING (k)", "(SELECT * FROM joined WHERE has_device) j")
    return query.replace("t LEFT JOIN devices USING (k)", "joined").replace("FROM t ", "FROM joined ")


def is_close(ours, theirs):
    if all(isinstance(value, float | decimal.Decimal) for value in (ours, theirs)):
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-6)
    return ours == theirs


class Story(random.Random):
    """Its methods in `WEIGHTS` are the events."""

    def begin(self, site, pg, kind):
        self.site, self.pg, self.kind, self.lines, self.views = site, pg, kind, [], []
        self.now, self.used, self.sealed_until, self.windows_dropped_until = FIRST + (DAYS - 3) * DAY, set(), 0, 0
        self.windows = INTEGER_WINDOWS if kind == "integer" else WINDOWS
        (self.key, options), columns = KINDS[kind], COLUMNS.format("bigint" if kind == "integer" else "timestamptz")
        if options == "USING series":
            columns = columns.replace("numeric(9, 2)", "float8")
        pg.execute(f"DROP SCHEMA IF EXISTS d CASCADE; CREATE SCHEMA d; {FUNCTIONS}")
        replicas = self.choice([1, len(site.pods)])
        self.run(f"CREATE DATABASE d WITH VNODE_DURATION '5d' SHARD {self.randint(1, 2)} REPLICA {replicas}")
        self.run(f"CREATE TABLE t ({columns}{self.key}) {options}")
        self.both("CREATE TABLE devices (k text PRIMARY KEY, site text, factor int, seen int)")
        self.both("INSERT INTO devices VALUES ('a', 'north', 1, 0), ('b', 'north', 2, 0), ('c', 'south', 3, 0)")
        pg.execute(f"""CREATE TABLE t ({columns});
            CREATE VIEW live AS SELECT t.*, site, factor, d.k IS NOT NULL AS has_device FROM t LEFT JOIN devices d USING (k);
            CREATE TABLE expired (LIKE live);
            CREATE VIEW joined AS TABLE live UNION ALL TABLE expired""")
        self.insert(FIRST, self.now, 120)
        for _ in range(3):
            self.create()

    def run(self, statement):
        self.lines.append(f"{statement};")
        return self.site.db.execute(statement)

    def both(self, statement):
        counts = self.run(statement).rowcount, self.pg.execute(statement).rowcount
        assert statement.startswith("DELETE") or counts[0] == counts[1], counts

    def time(self, second):
        return str(second) if self.kind == "integer" else f"timestamptz '{text_of(second)}'"

    def create(self):
        """A view knows nothing of what expired before it."""
        if self.sealed_until:
            return
        name, lowers = f"v{len(self.views)}", [view for view in self.views if self.windows.get(view.window)]
        if lowers and self.random() < 0.45:
            lower = self.choice(lowers)
            groups = lower.groups[: self.randint(0, 2)]
            view, keys = View(name, self.choice(self.windows[lower.window]), groups), groups
            values = ["sum(c) AS c", "sum(s) AS s", self.choice(["max(s)", "avg(c)", "count(*)", "stddev(s)"]) + " AS a0"]
            window, source = view.window.format("w"), lower.name
        else:
            join = self.choice(["", "", " JOIN devices USING (k)", " LEFT JOIN devices USING (k)"])
            keys = self.sample(GROUPS + ["site"] * bool(join), self.randint(0, 2))
            view = View(name, self.choice(list(self.windows)), [f"g{at}" for at in range(len(keys))], self.random() < 0.85)
            more = self.sample(MERGING, 3) + self.sample(UNMERGING, not view.merges)
            # With an expression, no window set can serve it.
            values = ["count(*) AS c", f"sum(x * {'factor' if join else 2}) AS s"]
            values += [f"{value} AS a{at}" for at, value in enumerate(more)]
            window, source = view.window.format("time"), f"t{join} WHERE {self.choice(FILTERS)}"
        listed = [f"{window} AS w", *(f"{key} AS {group}" for key, group in zip(keys, view.groups, strict=True)), *values]
        query = f"SELECT {', '.join(listed)} FROM {source} GROUP BY {', '.join('123'[: len(keys) + 1])}"
        query += self.choice(["", "", "", " HAVING count(*) > 1"])
        self.run(f"CREATE MATERIALIZED VIEW {name} WITH (timescaledb.continuous) AS {query}")
        query = in_postgres(query)
        if not view.merges:
            self.pg.execute(f"""CREATE TABLE {name}_sealed (LIKE live);
                CREATE VIEW {name}_open AS SELECT * FROM joined WHERE {window} NOT IN (SELECT {window} FROM {name}_sealed)""")
            query = f"WITH joined AS (TABLE {name}_sealed UNION ALL TABLE {name}_open) {query}"
        self.pg.execute(f"CREATE VIEW {name} AS {query}")
        self.views.append(view)

    def new_second(self, k, start, end):
        """Returns a time that no row has, so that `first` has no ties. None if a view may leave it out."""
        second = self.randrange(start, end)
        second -= self.choice([0, 0, second % HOUR, second % HOUR + 1])
        if second in self.used or second < self.windows_dropped_until:
            return None
        self.used.add(second)
        if not self.sealed_until:
            return second
        time = self.time(second)
        tests = [f"bool_or({v.window.format('time')} = {v.window.format(time)})" for v in self.views if not v.merges]
        if self.key:
            # Only a pause of more than a chunk surely lies outside the sealed times of a series.
            before, after = (f"FILTER (WHERE k = '{k}' AND time {op} {time})" for op in ("<=", ">="))
            tests.append(f"min(time) {after} - max(time) {before} <= {self.time(DAY)} - {self.time(0)}")
        return None if tests and any(self.pg.execute(f"SELECT {', '.join(tests)} FROM expired").fetchone()) else second

    def insert(self, start, end, count):
        values = []
        for k in self.choices("abcd", k=count):
            fields = self.randrange(100), self.randrange(100) / 8, self.randrange(999) / 4, f"'{self.choice('pqr')}'"
            fields = ", ".join("NULL" if self.random() < 0.1 else str(field) for field in fields)
            if second := self.new_second(k, start, end):
                values.append(f"({self.time(second)}, '{k}', {fields})")
        if values:
            self.both(f"INSERT INTO t (time, k, n, x, price, label) VALUES {', '.join(values)}")

    def write(self):
        self.now += 6 * HOUR
        self.insert(self.now - 7 * HOUR, self.now, 6)

    def late(self):
        self.insert(FIRST - 3 * DAY, self.now, self.choice([1, 1, 8]))

    def condition(self):
        start = self.randrange(FIRST, self.now)
        times = f"time >= {self.time(start)} AND time < {self.time(start + self.choice([3 * HOUR, DAY]))}"
        return self.choice([times, f"{times} AND k = 'a'", f"n % 17 = {self.randrange(17)}"])

    def update(self):
        change = self.choice(["x = x + 1", "n = 100 - n", "label = 'z'", "x = NULL"])
        self.both(f"UPDATE t SET {change} WHERE {self.condition()}")

    def move(self):
        found = self.pg.execute("SELECT time, k FROM t ORDER BY 1").fetchall()
        time, k = self.choice(found or [(0, "")])
        sealed = (f"SELECT FROM {view.name}_sealed WHERE time >= '{time}'" for view in self.views if not view.merges)
        if not found or any(self.pg.execute(query).rowcount for query in sealed):
            return
        if second := self.new_second(k, FIRST, self.now):
            self.both(f"UPDATE t SET time = {self.time(second)} WHERE time = '{time}'")

    def delete(self):
        self.both(f"DELETE FROM t WHERE {self.condition()}")

    def devices(self):
        k = self.choice("abcd")
        self.both(self.choice([
            f"UPDATE devices SET {self.choice(['factor = factor + 1', 'site = k', 'site = NULL'])} WHERE k = '{k}'",
            "UPDATE devices SET seen = seen + 1",
            f"DELETE FROM devices WHERE k = '{k}'",
            f"INSERT INTO devices VALUES ('{k}', 'west', 5, 0) ON CONFLICT (k) DO UPDATE SET factor = 7",
        ]))

    def transaction(self):
        self.both("BEGIN")
        for change in self.sample([self.write, self.late, self.update, self.delete, self.devices], 2):
            change()
        self.compare(self.site.db)
        self.both(self.choice(["COMMIT", "COMMIT", "ROLLBACK"]))

    def drop_chunks(self):
        """With one bound, rows stay until their window has ended, so the table tells which are gone."""
        if KINDS[self.kind][1] == "USING series":
            return
        end = FIRST + self.randrange(1, DAYS - 3) * DAY
        cuts_windows = all(view.merges for view in self.views) and self.random() < 0.6
        start = f", newer_than => {self.time(FIRST - 9 * DAY)}" if cuts_windows else ""
        self.run(f"SELECT drop_chunks('t', older_than => {self.time(end)}{start})")
        self.sealed_until = max(self.sealed_until, end)
        left = [time for (time,) in self.site.db.execute(f"SELECT time FROM t WHERE time < {self.time(end)}")]
        assert not (left and cuts_windows), f"{len(left)} rows have not expired"
        gone = f"WHERE time < {self.time(end)} AND time <> ALL(%s)"
        self.pg.execute(f"INSERT INTO expired SELECT * FROM live {gone}", [left])
        self.pg.execute(f"DELETE FROM t {gone}", [left])
        for name, window in ((view.name, view.window.format("time")) for view in self.views if not view.merges):
            self.pg.execute(f"INSERT INTO {name}_sealed SELECT * FROM {name}_open WHERE {window} IN (SELECT {window} FROM expired)")

    def drop_windows(self):
        """The views above keep what this one forgets."""
        if self.sealed_until:
            view, end = self.choice(self.views), self.sealed_until - self.randrange(3) * DAY
            self.run(f"SELECT drop_chunks('{view.name}', older_than => {self.time(end)})")
            view.kept_from = max(view.kept_from, end)
            self.windows_dropped_until = max(self.windows_dropped_until, end)

    def refresh(self):
        for view in self.views:
            self.run(f"REFRESH MATERIALIZED VIEW {view.name}")
            plan = str(self.any_node().execute(f"EXPLAIN SELECT * FROM {view.name}").fetchall())
            has_rows = self.site.db.execute(f"SELECT FROM {view.name} LIMIT 1").rowcount
            assert re.search(rf"ViewScanExec: view={view.name}, blocks=[{has_rows}-9]\d*, changed=0", plan), plan
        states = rows(self.site.db, "SELECT * FROM information_schema.materialized_views")
        found = {state["view_name"]: (state["changed_windows"], state["last_error"]) for state in states}
        assert found == {view.name: (0, None) for view in self.views}, states

    def compact(self):
        self.run("COMPACT DATABASE d")

    def kill(self):
        self.late()
        with self.site.without(self.choice(self.site.pods)):
            self.lines.append("-- A node is killed and started.")

    def restore(self):
        """The log goes back, and then grows with other entries."""
        self.run("BACKUP DATABASE d TO 'backups'")
        self.run("UPDATE t SET x = -1")
        self.run("DROP DATABASE d")
        self.run("RESTORE DATABASE d FROM 'backups'")
        self.late()

    def any_node(self):
        pod = self.choice(self.site.pods)
        return self.site.db if pod is self.site.pods[0] else pod.connect(options=SESSION)

    def compare(self, db):
        for view in self.views:
            bound = self.time(self.randrange(FIRST, self.now, HOUR))
            parts = [f"w >= {bound}", f"w < {bound}", f"w = {view.window.format(bound)}", "c > 1"]
            part = self.choice(parts + [f"{group} IS NOT NULL" for group in view.groups])
            kept = f"w >= {self.time(view.kept_from)}" if view.kept_from else "true"
            # The first is the same each time, so its plan is cached.
            for where in [kept, f"{kept} AND {part}"][: self.choice([1, 1, 2])]:
                query = f"SELECT * FROM {view.name} WHERE {where} ORDER BY {', '.join(['w', *view.groups])}"
                ours, theirs = db.execute(query).fetchall(), self.pg.execute(query).fetchall()
                for own, other in zip(ours, theirs, strict=False):
                    assert all(map(is_close, own, other)), f"{query}\n{own} instead of\n{other}"
                assert len(ours) == len(theirs), f"{query}\n{len(ours)} rows instead of {len(theirs)}"

    def catch_up(self):
        """Without any REFRESH, the stores follow a write."""
        self.write()
        changed = "SELECT max(changed_windows) FROM information_schema.materialized_views"
        eventually(lambda: self.site.db.execute(changed).fetchone()[0], 0)

    def tell(self, events, count):
        chosen = self.choices(events, [WEIGHTS[name] for name in events], k=count)
        if "drop_chunks" in events:
            chosen[count // 3] = "drop_chunks"
        for event in ["refresh", *chosen, "catch_up"] if "refresh" in events else chosen:
            getattr(self, event)()
            self.compare(self.any_node())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--events", type=int, default=25, help="of each seed")
    parser.add_argument("--without", nargs="+", choices=WEIGHTS, default=[], help="kinds of events")
    options, failed = parser.parse_args(), []
    with servers.postgres() as postgres_url:
        for seed in range(options.seed, options.seed + options.count):
            with contextlib.ExitStack() as stack:
                folder = stack.enter_context(tempfile.TemporaryDirectory())
                site, story = Site(stack, options.binary, options.nodes, f"[stores.backups]\nurl = '{folder}'\n"), Story(seed)
                pg = stack.enter_context(psycopg.connect(postgres_url, autocommit=True, options="-c search_path=d"))
                try:
                    story.begin(site, pg, list(KINDS)[seed % len(KINDS)])
                    story.tell([name for name in WEIGHTS if name not in options.without], options.events)
                except (AssertionError, psycopg.Error) as error:
                    failed.append(seed)
                    print(*story.lines, f"seed {seed} fails: {error}", sep="\n", flush=True)
    print(f"failed: {failed}" if failed else "ok")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
