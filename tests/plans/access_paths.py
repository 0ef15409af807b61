"""Random selective statements on an ordinary table give PostgreSQL's rows, and read about as few:
access_paths.py CNOSDB_BINARY [COUNT [SEED]] [--nodes N] [--rows N]

PostgreSQL has the same indexes. Both say by EXPLAIN ANALYZE how many rows or index entries they have read.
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
    FROM generate_series(1, {rows}) g (i)"""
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

    def query(self):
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
        ])


def read_by_postgres(plan):
    own = plan["Actual Loops"] * (plan["Actual Rows"] + plan.get("Rows Removed by Filter", 0)) if plan.get("Relation Name") == "e" else 0
    return own + sum(map(read_by_postgres, plan.get("Plans", [])))


def read_by_us(db, query):
    total = 0
    for line in re.findall(r"RowScanExec: table=e\b.*", "\n".join(row[-1] for row in db.execute(f"EXPLAIN ANALYZE {query}"))):
        counts = re.findall(r"(?:output_rows|index_entries)=([\d.]+) ?([KM]?)", line)
        total += max(float(number) * {"": 1, "K": 1e3, "M": 1e6}[unit] for number, unit in counts)
    return total


def compare(ours, theirs, seeds, rows):
    """Returns the seeds whose rows differ, and those that read too much."""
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
            costly.append(seed)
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
        for db in ours, theirs:
            setup = SETUP.format(devices=DEVICES, rows=options.rows).split(";")
            for statement in "SET TIME ZONE 'Asia/Kolkata'", *setup, *(f"CREATE INDEX ON e {index}" for index in INDEXES), "ANALYZE":
                db.execute(statement)
        check_pages_without_an_order_fit_together(ours)
        wrong, costly = compare(ours, theirs, range(options.seed, options.seed + options.count), options.rows)
    print(f"{options.count} statements: {len(set(wrong))} wrong, {len(costly)} read too much")
    return bool(wrong) or len(costly) > (1 - SHARE_MIN) * options.count


if __name__ == "__main__":
    sys.exit(main())
