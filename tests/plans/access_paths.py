"""Random selective statements on an ordinary table and a hypertable give PostgreSQL's rows, and read about as few:
access_paths.py CNOSDB_BINARY [COUNT [SEED]] [--nodes N] [--rows N]

PostgreSQL has the same indexes. Both say by EXPLAIN ANALYZE how many rows or index entries they have read. Of a
hypertable, those are the rows that leave its scan.
"""

import argparse
import os
import random
import re
import sys

import psycopg
import servers
from clusters import Cluster

DEVICES = 12
#: We may read so many times PostgreSQL's rows, and so many more for the first round of competing indexes.
FACTOR, ALLOWANCE = 10, 800
#: A segment of an ordinary table, which is read whole or not at all.
SEGMENT_ROWS = 8_192
#: The share of the statements that must stay within that.
SHARE_MIN = 0.95
SETUP = """
CREATE TABLE d (id int PRIMARY KEY, name text);
INSERT INTO d SELECT i, 'd' || i FROM generate_series(2, {devices} + 2) g (i);
CREATE TABLE e (id bigint PRIMARY KEY, device int, at int, ts timestamptz, v float8, n numeric, name text COLLATE "C", state text, doc jsonb);
INSERT INTO e SELECT i, nullif(i * 7 % {devices}, 0), CASE WHEN i % 997 > 0 THEN i / 3 END,
    CASE i WHEN 5 THEN '-infinity' WHEN 6 THEN '3000-01-01Z' ELSE to_timestamp(i * 3600.0) END,
    i * 37 % 2003 / 4.0 - 1, i * 11 % 3001 / 8.0, 'N' || i * 13 % 5003,
    CASE i % 400 WHEN 0 THEN 'new' WHEN 1 THEN 'held' ELSE 'done' END, jsonb_build_object('u', 'u' || i % 1009)
    FROM generate_series(1, {rows}) g (i);
CREATE TABLE m (time timestamptz NOT NULL, device int, item bigint, v float8) {series};
INSERT INTO m SELECT to_timestamp(i / {devices} * 3600), nullif(i % {devices}, 0), nullif(i * 7 % {rows}, 14), i % 977
    FROM generate_series(1, {rows}) g (i);
CREATE INDEX ON m (device, time)"""
INDEXES = ["(at)", "(device, at)", "(ts)", "(v)", "(n)", "(name, v)", "(lower(name))", "((doc ->> 'u'))", "(id) WHERE state <> 'done'"]


class Statements(random.Random):
    """`self` chooses the shape of a statement and `values` its constants, so that a cached plan meets other constants."""

    rows = values = None

    def constant(self, column):
        number = self.values.randrange
        return {
            "id": number(self.rows),
            "device": number(DEVICES + 1),
            "at": number(self.rows // 3),
            "v": number(2003) / 4 - 1,
            "n": number(3001) / 8,
            "name": f"'N{number(5003)}'",
            "lower(name)": f"'n{number(5003)}'",
            "doc ->> 'u'": f"'u{number(1009)}'",
            "time": f"timestamptz '1970-01-01Z' + interval '{number(self.rows // DEVICES)} hours'",
            "day": f"date '1970-01-01' + {number(self.rows // DEVICES // 24)}",
            "ts::date": f"'1970-{1 + number(12)}-{1 + number(28)}'",
        }[column]

    def narrow(self):
        column, value = self.choice(["id", "at", "v", "n", "name", "lower(name)", "doc ->> 'u'", "ts::date"]), self.constant
        number = self.choice(["id", "at", "v", "n"])
        low = value(number)
        return self.choice([
            f"{column} = {value(column)}",
            f"{column} IN ({', '.join(str(value(column)) for _ in range(self.randint(2, 5)))}{self.choice(['', ', NULL'])})",
            f"{number} {self.choice(['>', '>='])} {low} AND {number} {self.choice(['<', '<='])} {low + self.choice([-1, 0, 3, 2.5])}",
            f"{number} < {self.values.randrange(4)}",
            f"device = {value('device')} AND at {self.choice(['<', '>', '='])} {value('at')}",
            f"name LIKE 'N{self.values.randrange(100, 500)}{self.choice(['%', '_', '%1'])}'",
            self.choice(["at IS NULL", "device IS NULL AND at < 90", "ts > '2500-01-01Z'", "ts < '1000-01-01Z'"]),
        ])

    def wide(self):
        device, at = self.constant("device"), self.constant("at")
        return self.choice([
            "true", "true", "id % 3 = 0", "at IS NOT NULL", "state = 'done'", f"at < {at}", f"device <> {device}", f"device = {device}",
            f"device IN ({device}, 3)", f"(device, at) {self.choice(['>', '<='])} ({device}, {at})",
        ])

    def selective(self):
        branches = " OR ".join(self.narrow() for _ in range(self.choice([1, 1, 2, 3])))
        return f"({self.choice([branches] * 6 + ['state = $$new$$', 'state IN ($$new$$, $$held$$)'])}) AND {self.wide()}"

    def order(self, keys):
        way = self.choice(["", " DESC"])
        return ", ".join(key + way + self.choice(["", "", "", " NULLS FIRST", " NULLS LAST"]) for key in [*keys, "id"])

    def outer_rows(self, *columns):
        """Returns a relation `k (a, b)` of few rows, with NULLs and duplicates."""
        rows = [[str(self.constant(column)) for column in columns] for _ in range(self.randint(1, 4))]
        rows += self.choice([[], [], [rows[0]], [["NULL", rows[0][1]]], [[rows[0][0], "NULL"]]])
        if self.random() < 0.2 and len(rows) == 2:
            return f"({' UNION ALL '.join('SELECT ' + ', '.join(row) for row in rows)}) k (a, b)"
        return f"(VALUES ({'), ('.join(map(', '.join, rows))})) k (a, b)"

    def join(self):
        device, time, number = self.constant("device"), self.constant("time"), self.constant("id")
        readings = f"(SELECT item, device FROM m WHERE device = {device} AND time <= {time} ORDER BY time DESC LIMIT 5) k (a, b)"
        table, outer, on = self.choice([
            ("e", self.outer_rows("device", "at"), "device = a AND at = b"),
            ("e", self.outer_rows("device", "at"), f"device = a AND at {self.choice(['>', '>='])} b AND at < b + 40"),
            ("e", self.outer_rows("id", "at"), "at BETWEEN b AND b + 3::bigint"),
            ("e", self.outer_rows("lower(name)", "id"), "lower(name) = a"),
            ("e", self.outer_rows("device", "day"), "ts::date = b"),
            ("e", readings, "id = a"),
            ("e", f"(SELECT 'N' || a % 5003, b FROM {readings}) k (a, b)", "name = a"),
            ("e", f"(SELECT at, count(*) FROM e WHERE id BETWEEN {number} AND {number + 9} GROUP BY 1) k (a, b)", "at = a"),
            ("m", self.outer_rows("device", "time"), "device = a AND time = b"),
            ("m", self.outer_rows("device", "day"), "device = a AND time::date = b"),
            ("m", self.outer_rows("device", "time"), f"device = a AND time {self.choice(['>', '>='])} b AND time <= b + interval '5 hours'"),
            ("m", self.outer_rows("device", "time"), "time BETWEEN b - interval '1 hour' AND b"),
            ("m", f"(SELECT device, ts FROM e WHERE id IN ({number % 999}, 5, 6)) k (a, b)", "device = a AND time = b"),
        ])
        return self.choice([
            f"SELECT a, b::text, v FROM {table} JOIN {outer} ON {on}",
            f"SELECT a, count(v), sum(v) FROM {outer} LEFT JOIN {table} ON {on} GROUP BY a, b",
            f"SELECT a FROM {outer} WHERE {self.choice(['', 'NOT'])} EXISTS (SELECT FROM {table} WHERE {on})",
            f"SELECT v FROM {table} WHERE EXISTS (SELECT FROM {outer} WHERE {on})",
        ])

    def series_range(self):
        device, time = self.constant("device"), self.constant("time")
        return self.choice([
            f"device = {device} AND time {self.choice(['<', '<=', '=', '>', '>='])} {time}",
            f"device IN ({device}, 3) AND time::date = {self.constant('day')}",
            f"time BETWEEN {time} AND {time} + interval '{self.choice([-1, 0, 2, 30])} hours'",
            f"time IN ({time}, {self.constant('time')}, {self.constant('time')}, {self.constant('time')})",
            f"device IS NULL AND time > {time} AND v < 500",
            self.choice([f"device = {device}", f"(device, time) {self.choice(['>', '<='])} ({device}, {time})", f"item IN ({device}, 700) AND v < 900"]),
        ])

    def series_query(self):
        ranges = " OR ".join(self.series_range() for _ in range(self.randint(1, 4)))
        condition = self.choice([ranges, ranges, "true", f"device = {self.constant('device')}"])
        rows, way = f"(SELECT * FROM m WHERE {condition}) m", self.choice(["", " DESC"])
        devices = self.choice(["id > 0", "id > 5", f"name = 'd{self.constant('device')}'"])
        join = f"{self.choice(['', 'LEFT'])} JOIN (SELECT id, name FROM d WHERE {devices}) d (device, label) USING (device)"
        return self.choice([
            f"SELECT * FROM m WHERE {ranges}",
            f"SELECT device, count(*), sum(v), max(time) FROM m WHERE {ranges} GROUP BY 1",
            f"SELECT time, sum(v) OVER (PARTITION BY device ORDER BY time) FROM m WHERE {ranges}",
            f"SELECT min(time), max(time) FROM {rows}",
            f"SELECT DISTINCT ON (device) device, v FROM {rows} ORDER BY device, time{way}",
            f"SELECT time, v FROM {rows} {self.choice(['', join, join])} ORDER BY time{way}, device LIMIT {self.choice([1, 20])}",
            f"SELECT id FROM d WHERE {self.choice(['', 'NOT'])} EXISTS (SELECT FROM {rows} WHERE device = d.id)",
        ])

    def first_rows(self):
        """Returns a query that needs only the first rows of an order, of either kind of table, as `r (id, device, key, v)`."""
        key = self.choice(["at", "at", "ts", "v", "n", "name", "time", "time"])
        table = "m" if key == "time" else "e"
        condition = self.choice([self.series_range, lambda: "true", lambda: "v > 90"] if table == "m" else [self.selective, self.wide, self.wide, self.wide])
        rows = lambda: f"(SELECT {'item' if table == 'm' else 'id'}, device, {key}, v FROM {table} WHERE {condition()}) r (id, device, key, v)"
        devices = self.choice(["true", "id > 5", "id % 4 = 1", f"name = 'd{self.constant('device')}'", "name LIKE '%x'"])
        devices = f"(SELECT id, name FROM d WHERE {devices}) d (number, label)"
        on = self.choice(["device = number"] * 3 + ["device = number AND id % 5 < number % 4", "device > number + 7", "id % 50 = number"])
        joined = self.choice([
            f"{rows()} {self.choice(['', '', 'LEFT', 'RIGHT', 'FULL' if '>' not in on else ''])} JOIN {devices} ON {on}",
            f"{rows()} LEFT JOIN {devices} ON {on} WHERE {self.choice(['label IS NULL', 'coalesce(number, 1) + id % 3 < 4'])}",
            f"{rows()} WHERE {self.choice(['', 'NOT', 'v > 480 OR'])} EXISTS (SELECT FROM {devices} WHERE {on})",
        ])
        order, extreme = self.order(self.choice([["key"], ["key"], ["device", "key"]])), self.choice(["min", "max"])
        limit = f"LIMIT {self.choice([1, 3, 20])} OFFSET {self.choice([0, 0, 2])}"
        windows = {"at": ["key / 7", "key / 7 * 7"], "ts": ["date_trunc('day', key)"], "time": ["date_bin('1 day', key, '2000-01-01Z')"]}
        window, way = self.choice(["key", *windows.get(key, [])]), self.choice(["", " DESC", " DESC NULLS LAST"])
        rank = f"{self.choice(['row_number', 'rank'])}() OVER ({self.choice(['', 'PARTITION BY device'])} ORDER BY {order})"
        return self.choice([
            f"SELECT id FROM {joined} ORDER BY {order} {limit}",
            f"SELECT id FROM {joined} ORDER BY {order} {limit}",
            f"SELECT {extreme}(key)::text{self.choice(['', ', min(key)::text, max(id)'])} FROM {joined}",
            f"SELECT count(*), sum(id), max(v) FROM {self.choice([rows(), joined])} GROUP BY {window} ORDER BY {window}{way} {limit}",
            f"SELECT DISTINCT ON (device) id FROM {joined} ORDER BY device, {self.order(['key'])}",
            f"SELECT id, place FROM (SELECT id, {rank} place FROM {rows()}) q WHERE place <= {self.values.randrange(5)}",
            f"SELECT id FROM {rows()} WHERE (device, key) IN (SELECT device, {extreme}(key) FROM {rows()} GROUP BY 1)",
            f"SELECT id FROM (SELECT * FROM {rows()} UNION ALL SELECT id, device, key, v FROM {joined}) q ORDER BY {order} {limit}",
            f"SELECT number FROM {devices} WHERE EXISTS (SELECT FROM {rows()} WHERE device = number AND id {self.choice('<>')} number * 999)",
        ])

    def query(self):
        return self.choice([self.ordinary_query, self.ordinary_query, self.join, self.series_query, self.first_rows])()

    def ordinary_query(self):
        condition, column = self.choice([self.selective, self.wide, self.wide])(), self.choice(["id", "at", "v", "name"])
        rows = f"(SELECT * FROM e WHERE {condition}) e"
        order = self.order(self.choice([[], ["at"], ["device", "at"], ["ts"], ["v"], ["n"], ["name", "v"]]))
        first = f"ORDER BY {order} LIMIT {self.choice([1, 3, 20])} OFFSET {self.choice([0, 0, 2])}"
        keys = [str(self.constant(column)) for _ in range(3)]
        join = f"{self.choice(['', 'LEFT'])} JOIN (SELECT id, name FROM d WHERE id > {self.choice([0, 5])}) d (device, label) USING (device)"
        return self.choice([
            f"SELECT id FROM e WHERE {self.selective()}",
            f"SELECT count(*), sum(v) FROM e WHERE {self.selective()}",
            f"SELECT id FROM {rows} {first}",
            f"SELECT id, label FROM {rows} {join} {first}",
            f"SELECT min({column}), max(at), max(id) FROM {rows} {self.choice(['', join])}",
            f"SELECT device, {self.choice(['0', 'max(at)', 'min(at), max(at)'])} FROM {rows} GROUP BY device",
            f"SELECT DISTINCT ON (device) id FROM {rows} ORDER BY device, {self.order(['at'])}",
            f"SELECT id FROM d WHERE {self.choice(['', 'NOT'])} EXISTS (SELECT FROM {rows} WHERE device = d.id)",
            f"SELECT id FROM d WHERE id NOT IN (SELECT device FROM {rows})",
            f"SELECT id, (SELECT max(at) FROM {rows} WHERE device = d.id) FROM d",
            f"SELECT count(id) FROM (SELECT id FROM {rows} LIMIT 7) q",
            f"SELECT v FROM e WHERE id IN (SELECT id FROM {rows} {first})",
            f"SELECT id FROM e JOIN (VALUES ({'), ('.join(keys)})) k (key) ON {column} = key",
            f"SELECT id FROM e JOIN unnest(ARRAY[{', '.join(keys)}]) k (key) ON {column} = key",
        ])

    def change(self):
        condition = f"({self.narrow()}) AND id % 4 = 0"
        return self.choice([
            f"UPDATE e SET at = at * 2, state = 'new', name = name || '1' WHERE {condition} RETURNING id",
            f"UPDATE e SET device = key % 5 FROM (VALUES ({self.constant('id')}), (8)) k (key) WHERE id = key RETURNING id",
            f"DELETE FROM e WHERE id IN (SELECT id FROM e ORDER BY {self.order(['device', 'at'])} LIMIT 5) RETURNING id",
            f"UPDATE e SET v = 0, at = at + 1 FROM {self.outer_rows('device', 'at')} WHERE device = a AND at BETWEEN b AND b + 9 RETURNING id",
            f"UPDATE m SET v = -1 FROM {self.outer_rows('device', 'day')} WHERE device = a AND time::date = b RETURNING item",
            f"DELETE FROM m WHERE {self.series_range()} OR {self.series_range()} RETURNING item",
        ])


def read_by_postgres(plan):
    own = plan["Actual Loops"] * (plan["Actual Rows"] + plan.get("Rows Removed by Filter", 0)) if plan.get("Relation Name") in ("e", "m") else 0
    return own + sum(map(read_by_postgres, plan.get("Plans", [])))


def read_by_us(db, query):
    total = 0
    for line in re.findall(r"ScanExec: table=[em]\b.*", "\n".join(row[-1] for row in db.execute(f"EXPLAIN ANALYZE {query}"))):
        counts = re.findall(r"(?:output_rows|index_entries)=([\d.]+) ?([KM]?)", line)
        # A stage that was not needed has no counts.
        total += max((float(number) * {"": 1, "K": 1e3, "M": 1e6}[unit] for number, unit in counts), default=0)
    return total


def compare(ours, theirs, seeds, rows):
    """Returns the seeds whose rows differ, and how many rows too many the costly statements read."""
    wrong, costly, make = [], [], Statements()
    make.rows = rows

    def check(statement):
        found, wanted = (sorted(db.execute(statement).fetchall(), key=repr) for db in (ours, theirs))
        if found != wanted:
            wrong.append(seed)
            print(f"seed {seed}: {statement}\n  gives {found[:9]} instead of {wanted[:9]}", flush=True)

    for seed in seeds:
        make.values = random.Random(seed)
        for _ in range(3):
            make.seed(seed)
            check(query := make.query())
        own, other = read_by_us(ours, query), read_by_postgres(theirs.execute(f"EXPLAIN (ANALYZE, FORMAT JSON) {query}").fetchone()[0][0]["Plan"])
        if own > FACTOR * other + ALLOWANCE:
            costly.append(own - FACTOR * other)
            print(f"seed {seed} reads {own:.0f} rows, and PostgreSQL {other}: {query}", flush=True)
        if seed % 4 == 0:
            with ours.transaction(force_rollback=True), theirs.transaction(force_rollback=True):
                check(make.change())
                check(query)
    return wrong, costly


def check_pages_without_an_order_fit_together(db):
    query = "SELECT id FROM e WHERE device < 11 AND id % 97 = 0"
    wanted = sorted(db.execute(query))
    assert sorted(row for skipped in range(0, len(wanted), 25) for row in db.execute(f"{query} LIMIT 25 OFFSET {skipped}")) == wanted


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("count", type=int, nargs="?", default=100)
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rows", type=int, default=12_000)
    options = parser.parse_args()
    with Cluster(options.binary) as cluster, servers.postgres() as url, psycopg.connect(url, autocommit=True) as theirs:
        nodes = [cluster.add() for _ in range(options.nodes)]
        nodes[0].connect().execute("CREATE TENANT app WITH mode = 'postgresql'")
        ours = nodes[-1].connect(dbname="app")
        if options.nodes > 1:
            ours.execute("ALTER SCHEMA public SET SHARD 2; ALTER SCHEMA public SET VNODE_DURATION '14d'")
        for db, series in (ours, "WITH (tsdb.hypertable, tsdb.segmentby = 'device')"), (theirs, "; CREATE INDEX ON m (time)"):
            setup = SETUP.format(devices=DEVICES, rows=options.rows, series=series).split(";")
            for statement in "SET TIME ZONE 'Asia/Kolkata'", *setup, *(f"CREATE INDEX ON e {index}" for index in INDEXES), "ANALYZE":
                db.execute(statement)
        check_pages_without_an_order_fit_together(ours)
        wrong, costly = compare(ours, theirs, range(options.seed, options.seed + options.count), options.rows)
    print(f"{options.count} statements: {len(set(wrong))} wrong, {len(costly)} read too much, {sum(rows > SEGMENT_ROWS for rows in costly)} by more than a segment")
    return bool(wrong) or len(costly) > (1 - SHARE_MIN) * options.count


if __name__ == "__main__":
    sys.exit(main())
