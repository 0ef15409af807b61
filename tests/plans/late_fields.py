"""Scans that decode some fields late, and filters that search the bytes of JSON, give PostgreSQL's rows:
late_fields.py CNOSDB_BINARY [COUNT [SEED]] [--nodes N]

The tables have rows in files, and newer versions, late rows and deletes above them.
"""

import argparse
import json
import os
import random
import re

import psycopg
import servers
from clusters import Cluster
from node import refusal

ROWS = 30_000
COLUMNS = 'time timestamptz NOT NULL, device int NOT NULL, id int, v float8, r real, n numeric(9, 2), free numeric, day date, note text COLLATE "C", doc json, bin jsonb'
KEYS = {"keyed": ", PRIMARY KEY (device, time)", "keyless": ""}
LAYOUT = "WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.segmentby = 'device', tsdb.chunk_interval = '1 day')"
INSERT = """INSERT INTO {table} SELECT to_timestamp(i * 55 + {shift}), i % 7, i + {shift} * 100000,
    CASE i % 9973 WHEN 1 THEN 'NaN' WHEN 2 THEN '-0' WHEN 3 THEN NULL ELSE (i * 7919 % 20011 - 50)::float8 / 4 END, i * 31 % 1009 / 8.0,
    nullif(i * 13 % 30011, 77) / 100.0, round(i * 17 % 5003 / 8.0, 3), date '2000-01-01' + i * 3 % 9001, CASE WHEN i % 5000 > 0 THEN md5(i::text) END,
    doc::json, doc::jsonb
    FROM (SELECT i, format('{{"u": "u%s", "n": %s}}', i % 1009, i % 503) AS doc FROM generate_series(1, {rows}, {step}) g (i)) s"""
CHANGES = [
    "UPDATE {table} SET v = 6000 + id % 3, note = 'abc' || id WHERE id % 1013 = 5",
    "UPDATE {table} SET v = 1, note = 'old' WHERE v BETWEEN 4985 AND 5900 OR note LIKE '%abcd%'",
    "DELETE FROM {table} WHERE id % 211 = 0 OR device = 3 AND time < '1970-01-03Z'",
]
#: Values that spell, or only seem to spell, what the filters look for.
ODD_JSON = [
    r'{"u": "\u00757"}', r'{"\u0075": "u7"}', '{"u": "u7", "u": "u8"}', '{"u": "u8", "u": "u7"}', '{"x": "u7"}', '{"u": {"u": "u7"}}', '["u7", "x"]',
    '"u7"', '{"u" : 7}', '{"u": "7"}', '{"n": 7.0}', '{"n": 0.7e1}', '{"u": null}', '{"u": "null"}', '{"u": true}', '{"u": ""}', r'{"u": "a\/b"}',
    '{"u": "a/b"}', r'{"u": "a\"b"}', r'{"u": "a\nb"}', r'{"u": "\u00e9"}', '{"u": "é"}', '{"u": ["u7", 7]}', r'{"\u0078": 1}', None,
]
WANTED = ["u7", "u8", "7", "7.0", "null", "true", "", "a/b", 'a"b', "a\nb", "é", "x", '["u7", 7]', '{"u": "u7"}']


class Queries(random.Random):
    def json_term(self):
        one, other, column = self.choice(WANTED), self.choice(WANTED), self.choice(["doc", "bin"])
        part = json.dumps(self.choice([{"u": one}, {"u": [one]}, {"u": {"u": one}}, [one], one, {"n": 7}, {"x": 1}, {"u": "u7", "n": 7}]))
        member = self.choice([f"{column} ->> 'u'"] * 3 + [f"{column} ->> 'n'", f"{column} -> 'u' ->> 'u'", f"{column} #>> '{{u,0}}'", f"{column} ->> 0"])
        return self.choice([
            f"{member} = '{one}'", f"'{one}' = {member}", f"{member} IN ('{one}', '{other}', 'u1', 'u2')", f"bin @> '{part}'", f"bin ? '{one}'",
            f"bin -> 'u' ? '{one}'", f"bin ?| ARRAY['x', '{one}']", "bin ?& ARRAY['u', 'n'] AND id % 900 = 0", f"({member} = '{one}') IS NULL AND id % 9 = 0",
            f"NOT ({member} = '{one}') AND (id < 0 OR id % 900 = 0)", f"CASE WHEN {member} = '{one}' THEN false ELSE id < 0 END",
        ])

    def term(self):
        return self.choice([
            self.json_term(), self.json_term(), self.json_term(), f"note LIKE '%{self.randrange(16**3):03x}%'", "note LIKE 'abc%'", "note IS NULL",
            f"note = md5('{self.randrange(ROWS)}')", f"v > {self.choice([4950, 5999])}", "v = 0", f"n BETWEEN {self.randrange(3)} AND 3", "free < 0.5",
            "note ~ '^0+1'", "r <> 0 AND 100 / r > 500", f"id % 499 = {self.randrange(499)}",
        ])

    def condition(self):
        wide = self.choice(["true", "true", "v < 4000", "device <> 2", "device + id > 9", "time > '1970-01-04Z'", "note LIKE '%a%'"])
        return f"({' OR '.join(self.term() for _ in range(self.choice([1, 1, 2])))}) AND {wide}"

    def query(self):
        table, key = self.choice(list(KEYS)), self.choice(["v", "v", "r", "n", "free", "day", "note"])
        order = key + self.choice(["", " DESC"]) + self.choice(["", "", " NULLS FIRST", " NULLS LAST"])
        rows = f"{table} WHERE {self.choice(['true', 'true', 'id % 3 = 0', 'device > 1', self.condition()])}"
        limit = f"LIMIT {self.choice([1, 3, 10, 60])} OFFSET {self.choice([0, 0, 2])}"
        return self.choice([
            f"SELECT id, time, v::text, note, doc::text FROM {table} WHERE {self.condition()} ORDER BY id",
            f"SELECT device, count(*), sum(n), max(note) FROM {table} WHERE {self.condition()} GROUP BY 1 ORDER BY 1",
            f"SELECT id, note FROM {table} WHERE {self.condition()} ORDER BY time DESC, id {limit}",
            # Only a key that is unique among equal zeros has one right answer.
            f"SELECT id, device, upper(note), n FROM (SELECT * FROM {rows}) s WHERE v IS DISTINCT FROM 0 ORDER BY {order}, id {limit}",
            f"SELECT ({key})::text FROM (SELECT * FROM {rows} ORDER BY {order} {limit}) s WHERE v IS DISTINCT FROM 0 OR '{key}' <> 'v' ORDER BY {order}",
        ])


def run_on_both(ours, theirs, statement, values=None):
    for table in KEYS:
        for db in ours, theirs:
            db.execute(statement.replace("{table}", table), values)


def compare(ours, theirs, seeds):
    for seed in seeds:
        query = Queries(seed).query()
        wanted = theirs.execute(query).fetchall()
        # The third run has a cached plan.
        for _ in range(3 if seed % 5 == 0 else 1):
            found = ours.execute(query).fetchall()
            assert found == wanted, f"seed {seed}: {query}\n  gives {found[:9]} instead of {wanted[:9]}"


def rows_of_scans(db, query):
    plan = "\n".join(row[-1] for row in db.execute(f"EXPLAIN ANALYZE {query}"))
    counts = re.findall(r"(?:TskvScanExec|DistributedLeafExec).*?output_rows=([\d.]+) ?(K?)", plan)
    assert counts, plan
    return sum(float(number) * (1000 if unit else 1) for number, unit in counts)


def check_scans_leave_out_most_rows(db):
    for table in KEYS:
        for rest in "WHERE note LIKE '%abc1%'", "WHERE doc ->> 'u' = 'u7'", """WHERE bin @> '{"u": "u7"}'""":
            assert rows_of_scans(db, f"SELECT * FROM {table} {rest}") < ROWS / 10, (table, rest)
        for order in "v DESC", "note":
            # The scan's thread may run ahead of the sort that gives it a bound.
            counts = (rows_of_scans(db, f"SELECT * FROM {table} ORDER BY {order} LIMIT 3") for _ in range(20))
            assert any(count < ROWS * 0.7 for count in counts), (table, order)


def check_errors_and_volatile_terms_meet_all_rows(db):
    assert refusal(db, "SELECT * FROM keyed WHERE 1 / (id - 20001) > 1") == "22012"
    assert refusal(db, "SELECT * FROM keyed WHERE note ->> 'u' = 'u7'") in ("22P02", "42883")
    db.execute("CREATE SEQUENCE calls")
    db.execute("SELECT * FROM keyed WHERE nextval('calls') + id < -9999 ORDER BY v LIMIT 1")
    assert db.execute("SELECT currval('calls') = count(*) FROM keyed").fetchone() == (True,)


def check_a_policy_hides_its_rows_from_conditions(db):
    db.execute("CREATE ROLE reader; GRANT SELECT ON keyed TO reader; ALTER TABLE keyed ENABLE ROW LEVEL SECURITY")
    db.execute("CREATE POLICY odd ON keyed USING (id % 2 = 0)")
    queries = ["SELECT id, note FROM {} WHERE 1000 / (id - 20001) > 5 ORDER BY id", "SELECT id, note FROM {} ORDER BY v DESC, id LIMIT 9"]
    wanted = [db.execute(query.format("(SELECT * FROM keyed WHERE id % 2 = 0 OFFSET 0) s")).fetchall() for query in queries]
    db.execute("SET ROLE reader")
    assert all(wanted) and [db.execute(query.format("keyed")).fetchall() for query in queries] == wanted
    db.execute("RESET ROLE")


def check_runs_of_times_are_formatted_as_single_times(ours, theirs):
    times = "SELECT nullif(timestamptz '2024-10-05 09:00Z' + i * interval '7 minutes', '2024-10-05 10:10Z') AS time FROM generate_series(0, 6000) g (i)"
    for zone in "Australia/Lord_Howe", "Europe/Berlin":
        for pattern in "YYYY-MM", "Dy DD", "YYYY-MM-DD HH24", "HH24:MI", "HH24 TZ":
            query = f"SELECT to_char(time, '{pattern}'), to_char(time::timestamp, '{pattern}') FROM ({times}) t ORDER BY time"
            found, wanted = (db.execute(f"SET TIME ZONE '{zone}'") and db.execute(query).fetchall() for db in (ours, theirs))
            assert found == wanted, (zone, pattern)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("count", type=int, nargs="?", default=80)
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1)
    options = parser.parse_args()
    with Cluster(options.binary) as cluster, servers.postgres() as url, psycopg.connect(url, autocommit=True) as theirs:
        nodes = [cluster.add() for _ in range(options.nodes)]
        nodes[0].connect().execute("CREATE TENANT app WITH mode = 'postgresql'")
        ours = nodes[-1].connect(dbname="app")
        for table, key in KEYS.items():
            ours.execute(f"CREATE TABLE {table} ({COLUMNS}{key}) {LAYOUT}")
            theirs.execute(f"CREATE TABLE {table} ({COLUMNS}{key})")
        run_on_both(ours, theirs, INSERT.format(table="{table}", shift=0, rows=ROWS, step=1))
        odd = "INSERT INTO {table} (time, device, id, doc, bin) SELECT to_timestamp(i * 50001 + 0.5), 1, -i, doc::json, doc::jsonb FROM unnest(%s::text[]) WITH ORDINALITY u (doc, i)"
        run_on_both(ours, theirs, odd, [ODD_JSON])
        ours.execute("COMPACT DATABASE public")
        middle, end = options.seed + options.count // 3, options.seed + options.count
        compare(ours, theirs, range(options.seed, middle))
        for statement in INSERT.format(table="{table}", shift=1, rows=ROWS, step=29), *CHANGES:
            run_on_both(ours, theirs, statement)
        compare(ours, theirs, range(middle, end))
        check_scans_leave_out_most_rows(ours)
        check_errors_and_volatile_terms_meet_all_rows(ours)
        check_a_policy_hides_its_rows_from_conditions(ours)
        check_runs_of_times_are_formatted_as_single_times(ours, theirs)
    print(f"{options.count} queries agree")


if __name__ == "__main__":
    main()
