"""Hypertables give the answers of PostgreSQL 15, keep their constraints under writers, and survive restarts and dumps.

    hypertables.py CNOSDB_BINARY [CLASS]…

CNOSDB_HYPERTABLE_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparison.
"""

import datetime
import decimal
import math
import os
import pathlib
import random
import shutil
import subprocess
import sys
import threading
import unittest

import node
import psycopg
import servers
from pods import PodTest, eventually, main, start

ROUNDS = int(os.environ.get("CNOSDB_HYPERTABLE_ROUNDS", "20"))
SEED = int(os.environ.get("CNOSDB_RANDOM_SEED", "1"))

# A backup of a database `stored` with the table of `BesidePostgres.fill_with_every_type`, in catalog version 5.
FIXTURE = pathlib.Path(__file__).parent / "fixtures" / "hypertable"

# Each type with values at its limits, and values that it refuses.
TYPES = {
    "boolean": (["true", "false"], ["'maybe'"]),
    "smallint": (["-32768", "32767", "2.5"], ["32768"]),
    "integer": (["-2147483648", "2147483647", "0"], ["2147483648", "'1.5'"]),
    "bigint": (["-9223372036854775808", "9223372036854775807"], ["9223372036854775808"]),
    "real": (["0.1", "'NaN'", "'-Infinity'", "3.4e38", "1e-40"], ["1e39"]),
    "double precision": (["0.1", "'NaN'", "1.7976931348623157e308"], ["'x'"]),
    "numeric(12, 2)": (["-9999999999.99", "1.005", "0"], ["1e10"]),
    "numeric(18, 0)": (["999999999999999999", "-1"], ["1e18"]),
    "numeric(30, 5)": (["1234567890123456789012345.12345", "-0.00001", "100"], ["1e25"]),
    "numeric": (["1.5", "-123456789012345678.0000000001", "1000"], ["'x'"]),
    "text": (["''", "'it''s \"so\", \\ ü'"], []),
    "varchar(3)": (["'abc'", "'ab   '"], ["'abcd'"]),
    "bytea": (["'\\x00ff'", "''"], ["'\\xzz'"]),
    "date": (["'0001-01-01'", "'2026-02-28'", "'9999-12-31'"], ["'2026-02-30'"]),
    "time": (["'00:00'", "'23:59:59.999999'"], ["'25:00'"]),
    "timestamp": (["'1700-01-01'", "'2026-03-29 02:30:00.1234567'"], ["'x'"]),
    "timestamptz": (["'2026-03-29 03:30'", "'1969-12-31 23:59:59.5Z'"], ["'x'"]),
    "interval": (["'1 year 2 mons -3 days 04:05:06.7'", "'0'", "'-1 microsecond'"], ["'x'"]),
    "uuid": (["'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'"], ["'x'"]),
    "json": (["'{\"b\": 1,  \"a\": [null]}'"], ["'{'"]),
    "jsonb": (["'{\"b\": 1,  \"a\": [null]}'", "'\"x\"'"], ["'{'"]),
    "integer[]": (["'{1,NULL,3}'", "'{}'"], ["'{x}'"]),
    "text[]": (["'{\"a,b\",\"NULL\",NULL,\"\",\"\\\\\"}'"], []),
    "timestamptz[]": (["'{\"2026-01-01 10:00\"}'"], []),
    "numeric(6, 2)[]": (["'{1.005,-3}'"], []),
    "boolean[]": (["'{t,f}'"], []),
}
COLUMNS = ", ".join(f"c{at} {name}" for at, name in enumerate(TYPES))


def plain(value):
    if isinstance(value, (list, tuple)):
        return [plain(one) for one in value]
    if isinstance(value, (float, decimal.Decimal)):
        return "NaN" if math.isnan(value) else value if isinstance(value, decimal.Decimal) else float(f"{value:.6g}")
    return value


def outcome(db, statement, params=None, with_types=True):
    """Returns the SQLSTATE of a statement, or its tag, types and rows."""
    try:
        cursor = db.execute(statement, params)
    except psycopg.Error as error:
        return error.sqlstate
    if cursor.description is None:
        return cursor.statusmessage
    return [column.type_code for column in cursor.description if with_types], plain(cursor.fetchall())


def notices_of(db):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    return notices


class Beside(unittest.TestCase):
    """PostgreSQL gets the same statements, without those of TimescaleDB."""

    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))
        cls.judge_url = cls.enterClassContext(servers.postgres())

    def setUp(self):
        self.ours = self.enterContext(self.node.connect())
        self.judge = self.enterContext(psycopg.connect(self.judge_url, autocommit=True))
        self.both("SET TIME ZONE 'Europe/Berlin'")

    def both(self, *statements, params=None, with_types=True):
        for statement in statements:
            expected = outcome(self.judge, statement, params, with_types)
            self.assertEqual(outcome(self.ours, statement, params, with_types), expected, statement)

    def create(self, name, columns, time="ts", segment_by=None):
        self.both(f"CREATE TABLE {name} ({columns})")
        self.ours.execute("SELECT create_hypertable(%s, by_range(%s))", (name, time))
        self.judge.execute(f"ALTER TABLE {name} ALTER {time} SET NOT NULL")
        if segment_by:
            self.ours.execute(f"ALTER TABLE {name} SET (timescaledb.compress, timescaledb.compress_segmentby = '{segment_by}')")


class BesidePostgres(Beside):
    def fill_with_every_type(self):
        self.both("DROP TABLE IF EXISTS typed")
        self.create("typed", f"ts timestamptz, time integer, {COLUMNS}")
        row = 0
        for at, (values, refused) in enumerate(TYPES.values()):
            for value in [*values, "NULL", *refused]:
                row += 1
                self.both(f"INSERT INTO typed (ts, time, c{at}) VALUES (to_timestamp({row}), {row}, {value}) RETURNING c{at}")
            self.both(f"UPDATE typed SET c{at} = {values[0]} WHERE time <= 2 RETURNING time > 0, c{at}")

    def test_a_stored_hypertable_opens_with_its_values(self):
        self.fill_with_every_type()
        with node.started(sys.argv[1], "[stores.old]\nurl = 'FOLDER/old'") as other:
            shutil.copytree(FIXTURE, other.folder / "old", dirs_exist_ok=True)
            self.ours = self.enterContext(other.connect())
            self.ours.execute("RESTORE DATABASE stored FROM 'old'")
            self.ours.execute("USE stored")
            self.both("SELECT * FROM typed ORDER BY ts")

    def test_every_type_keeps_its_values_on_every_way_in_and_out(self):
        self.fill_with_every_type()
        self.ours.execute(f"CREATE TABLE tagged ({COLUMNS}, TAGS(k))")
        everything = "SELECT * FROM typed ORDER BY ts"
        self.both(everything)
        for form in "text", "csv", "binary":
            with self.judge.cursor().copy(f"COPY ({everything}) TO STDOUT (FORMAT {form})") as rows:
                sent = b"".join(rows)
            self.ours.execute("TRUNCATE typed")
            with self.ours.cursor().copy(f"COPY typed FROM STDIN (FORMAT {form})") as rows:
                rows.write(sent)
            self.both(everything)
        self.node.process.kill()
        self.node.process.wait()
        self.node.start()
        self.setUp()
        self.both(everything)
        self.ours.execute("COMPACT DATABASE public")
        self.both(everything)
        dumped = subprocess.check_output(["pg_dump", "--no-owner", "--clean", "--table=public.typed", self.node.url])
        subprocess.run(["psql", "-qX", "-v", "ON_ERROR_STOP=1", self.node.url], check=True, input=dumped, stdout=subprocess.DEVNULL)
        self.both(everything)
        # Beside TAGS, the types that series tables had before stay wide.
        exact = [f"c{at}" for at, name in enumerate(TYPES) if name not in ("smallint", "integer", "real", "varchar(3)", "numeric(18, 0)")]
        names = ", ".join(exact)
        self.ours.execute(f"INSERT INTO tagged (time, k, {names}) SELECT ts, 'k', {names} FROM typed")
        self.assertEqual(outcome(self.ours, f"SELECT {names} FROM tagged ORDER BY time"), outcome(self.judge, f"SELECT {names} FROM typed ORDER BY ts"))

    def test_keys_checks_and_identities_are_enforced(self):
        self.create("keyed", "ts timestamptz, device int NOT NULL, v numeric(5, 1) CHECK (v < 100) DEFAULT 1, n serial, PRIMARY KEY (device, ts)")
        self.create("events", "id bigint GENERATED ALWAYS AS IDENTITY, ts timestamp, kind text, PRIMARY KEY (id, ts)")
        self.create("loose", "ts date, a int, b text, UNIQUE (ts, a)")
        self.both(
            "INSERT INTO keyed (ts, device) VALUES ('2026-01-01', 1), ('2026-01-01', 2) RETURNING *",
            "INSERT INTO keyed (ts, device, n) VALUES ('2026-01-02', 1, 0), ('2026-01-01', 1, 0)",
            "INSERT INTO keyed (ts, device, n) VALUES ('2026-01-03', 1, 0), ('2026-01-03', 1, 0)",
            "INSERT INTO keyed VALUES ('2026-01-04', 1, 100, 0)",
            "INSERT INTO keyed VALUES (NULL, 1, 1, 0)",
            "INSERT INTO keyed VALUES ('2026-01-01', 1, 5, 0), ('2026-01-05', 1, 6, 0) ON CONFLICT DO NOTHING RETURNING v",
            "INSERT INTO keyed VALUES ('2026-01-01', 1, 5, 0) ON CONFLICT (ts, device) DO UPDATE SET v = keyed.v + excluded.v RETURNING *",
            "INSERT INTO keyed VALUES ('2026-01-01', 1, 99, 0) ON CONFLICT ON CONSTRAINT keyed_pkey DO UPDATE SET v = keyed.v + excluded.v",
            "INSERT INTO keyed VALUES ('2026-01-01', 1, 5, 0) ON CONFLICT (device) DO NOTHING",
            "UPDATE keyed SET v = v * 50",
            "UPDATE keyed SET v = NULL, device = 3 WHERE device = 2",
            "UPDATE keyed SET device = 1 WHERE device = 3",
            "BEGIN", "INSERT INTO keyed VALUES ('2026-02-01', 1, 1, 0)", "INSERT INTO keyed VALUES ('2026-02-01', 1, 2, 0)", "ROLLBACK",
            "BEGIN", "DELETE FROM keyed WHERE device = 3", "INSERT INTO keyed VALUES ('2026-01-01', 3, 7, 0)", "COMMIT",
            "SELECT * FROM keyed ORDER BY ts, device",
            "INSERT INTO events (ts, kind) VALUES ('2026-01-01', 'a'), ('2026-01-01', 'a') RETURNING id",
            "INSERT INTO events VALUES (1, '2026-01-01', 'b')",
            "INSERT INTO events OVERRIDING SYSTEM VALUE VALUES (1, '2026-01-01', 'b')",
            "UPDATE events SET kind = 'c' WHERE id = 2",
            "SELECT * FROM events ORDER BY id",
            "INSERT INTO loose VALUES ('2026-01-01', NULL, 'a'), ('2026-01-01', NULL, 'b'), ('2026-01-01', 1, 'c')",
            "INSERT INTO loose VALUES ('2026-01-01', 1, 'd'), ('2026-01-02', 1, 'e'), ('2026-01-02', 1, 'f') ON CONFLICT DO NOTHING",
            "INSERT INTO loose VALUES ('2026-01-02', 1, 'g')",
            "DELETE FROM loose WHERE b = 'a'",
            "SELECT * FROM loose WHERE ts >= '2026-01-01' ORDER BY b",
        )
        self.assertEqual(self.ours.execute("SHOW TAG KEYS FROM keyed").fetchall(), [("keyed", "device")])
        self.assertEqual(self.ours.execute("SHOW TAG KEYS FROM events").fetchall(), [])

    def test_foreign_keys_hold_and_act(self):
        self.both("CREATE TABLE sites (id int PRIMARY KEY, code text UNIQUE)", "INSERT INTO sites SELECT g, 'c' || g FROM generate_series(1, 6) g")
        self.create("held", "ts timestamptz, site int REFERENCES sites, v real")
        self.create("follows", "ts timestamptz, site int REFERENCES sites ON DELETE CASCADE ON UPDATE CASCADE, code text REFERENCES sites (code) ON DELETE SET NULL", segment_by="site")
        self.create("late", "ts timestamptz, site int REFERENCES sites DEFERRABLE INITIALLY DEFERRED")
        self.both(
            "INSERT INTO held VALUES ('2026-01-01', 1, 1), ('2026-01-01', NULL, 2)",
            "INSERT INTO held VALUES ('2026-01-01', 9, 1)",
            "UPDATE held SET site = 9",
            "INSERT INTO follows VALUES ('2026-01-01', 2, 'c3'), ('2026-01-01', 4, 'c3'), ('2026-01-02', 5, 'c2')",
            "DELETE FROM sites WHERE id = 1", "UPDATE sites SET id = 11 WHERE id = 1", "DELETE FROM sites WHERE id = 6",
            "DELETE FROM sites WHERE id = 2", "UPDATE sites SET id = 14 WHERE id = 4", "DELETE FROM sites WHERE id = 3",
            "BEGIN", "INSERT INTO late VALUES ('2026-01-01', 20)", "INSERT INTO sites VALUES (20)", "COMMIT",
            "BEGIN", "INSERT INTO late VALUES ('2026-01-01', 21)", "COMMIT",
            "DROP TABLE sites", "TRUNCATE sites",
            "SELECT * FROM follows ORDER BY ts, site", "SELECT * FROM held ORDER BY v", "SELECT * FROM late",
            "ALTER TABLE held DROP CONSTRAINT held_site_fkey", "INSERT INTO held VALUES ('2026-01-01', 9, 3)",
            "ALTER TABLE held ADD FOREIGN KEY (site) REFERENCES sites", "DELETE FROM held WHERE site = 9",
            "ALTER TABLE held ADD FOREIGN KEY (site) REFERENCES sites", "DELETE FROM sites WHERE id = 1",
            "TRUNCATE sites CASCADE", "SELECT count(*) FROM held",
        )

    def test_actions_move_each_row_once_and_by_each_of_its_keys(self):
        self.both("CREATE TABLE stop (id int PRIMARY KEY)", "INSERT INTO stop VALUES (2), (1)")
        key = "int REFERENCES stop ON UPDATE CASCADE ON DELETE SET NULL"
        self.create("ride", f"ts timestamptz, a {key}, b {key}, fare int CHECK (fare > 0)")
        self.both("INSERT INTO ride VALUES ('2026-01-01', 1, 1, 1), ('2026-01-01', 1, 2, 2), ('2026-01-01', 2, 1, 3)")
        for change in "UPDATE stop SET id = id + 1", "DELETE FROM stop WHERE id = 2", "DELETE FROM ride WHERE fare = 1":
            self.both(change, "SELECT * FROM ride ORDER BY fare")

    def test_a_skipped_row_takes_no_key_from_a_later_one(self):
        self.create("twice", "ts timestamptz, a int, b int, id int GENERATED ALWAYS AS IDENTITY, UNIQUE (a, ts), UNIQUE (b, ts)")
        for rows in "('2026-01-01', 1, 1)", "('2026-01-01', 2, 1), ('2026-01-01', 2, 2), ('2026-01-01', 3, 2)":
            self.both(f"INSERT INTO twice VALUES {rows} ON CONFLICT DO NOTHING RETURNING a, b")
        self.both("UPDATE twice SET id = 7")

    def test_a_write_reads_its_instants_in_the_zone_of_the_session(self):
        columns = "ts timestamptz, wall timestamp, day date"
        self.create("zoned_series", columns)
        self.both(f"CREATE TABLE zoned_rows ({columns.replace('ts ', 'at ')})")
        midnight = {"at": datetime.datetime(2026, 1, 1, 23, tzinfo=datetime.UTC)}
        for table, time in ("zoned_series", "ts"), ("zoned_rows", "at"):
            # The later runs use cached plans.
            for _ in range(3):
                self.both(
                    f"INSERT INTO {table} VALUES ('2026-01-01 12:00', '2026-01-02', %(at)s::date) RETURNING day",
                    f"DELETE FROM {table} WHERE {time} >= date_trunc('day', %(at)s)",
                    f"UPDATE {table} SET day = %(at)s::date + 1 WHERE day = %(at)s RETURNING day",
                    f"DELETE FROM {table} WHERE wall = %(at)s",
                    params=midnight,
                )
            self.both(
                f"PREPARE of_{table} (timestamptz[]) AS INSERT INTO {table} SELECT t, t, t::date FROM unnest($1) t RETURNING day",
                f"EXECUTE of_{table} ('{{2026-01-01 23:00+00}}')",
            )
        self.both("PREPARE of_array (timestamptz[]) AS SELECT ($1)[1]::date", *["EXECUTE of_array ('{2026-01-01 23:00+00}')"] * 3)

    def test_schema_changes_keep_the_rows(self):
        self.both(
            "CREATE TABLE grown (id serial, at timestamptz NOT NULL, host text NOT NULL, n smallint)",
            "INSERT INTO grown (at, host, n) SELECT to_timestamp(g / 2), 'h' || g % 2, g FROM generate_series(1, 20) g",
        )
        self.assertEqual(outcome(self.ours, "SELECT create_hypertable('grown', 'at')"), "0A000")
        self.ours.execute("SELECT create_hypertable('grown', 'at', migrate_data => true)")
        for change in (
            "ADD COLUMN price numeric(8, 2) DEFAULT 1.5 NOT NULL", "ADD COLUMN note text NOT NULL", "ADD COLUMN note text",
            "ALTER n TYPE integer", "ALTER n TYPE numeric(10, 1) USING n / 2.0", "ALTER price TYPE smallint", "ALTER note SET NOT NULL",
            "ADD CHECK (n < 5)", "ADD CHECK (n < 500)", "ADD UNIQUE (at)", "ADD PRIMARY KEY (at, host)", "RENAME at TO taken",
            "RENAME host TO machine", "DROP COLUMN price", "DROP CONSTRAINT grown_pkey", "DROP COLUMN machine",
        ):
            self.both(f"ALTER TABLE grown {change}", "SELECT * FROM grown ORDER BY id")
        self.both("INSERT INTO grown (taken) VALUES (to_timestamp(1)) RETURNING id > 20", "SELECT count(*) FROM grown", "CREATE INDEX ON grown (n, taken DESC)")
        self.both("SELECT indexdef FROM pg_indexes WHERE tablename = 'grown'", "DROP TABLE grown", "SELECT to_regclass('grown_id_seq') IS NULL")

    def test_window_states_answer_for_exact_types(self):
        self.create("dense", "ts timestamptz, dev int, n smallint, p numeric(9, 2), seen timestamptz, PRIMARY KEY (ts, dev)")
        self.both("INSERT INTO dense SELECT to_timestamp(g / 2), g % 2, g % 99, (g % 2001 - 1000) * 0.01::numeric(3, 2), to_timestamp(g % 997) FROM generate_series(1, 30000) g")
        self.ours.execute("COMPACT DATABASE public")
        query = "SELECT dev, date_trunc('hour', ts), min(n), sum(n), max(p), sum(p), round(avg(p), 4), max(seen), count(p) FROM dense GROUP BY 1, 2 ORDER BY 1, 2"
        self.both(query, with_types=False)
        self.assertIn("window_states=", str(self.ours.execute(f"EXPLAIN {query}").fetchall()))

    def test_the_statistics_of_row_groups_answer_for_exact_types(self):
        self.create("known", "ts timestamptz, dev int, n smallint, r real, p numeric(9, 2), seen date, nothing numeric(5, 1)", segment_by="dev")
        self.both("""INSERT INTO known SELECT to_timestamp(g), g % 2, nullif(g % 99, 3), g % 64 / 4.0, (g % 2001 - 1500) * 0.01::numeric(3, 2), date '2026-01-01' + g % 9
            FROM generate_series(1, 140000) g""")
        self.ours.execute("COMPACT DATABASE public")
        totals = "min(n), sum(n), avg(n)::float8, max(r), avg(r), min(p), sum(p), round(avg(p), 4), max(seen), count(seen), avg(nothing)"
        for query in f"SELECT {totals} FROM known", f"SELECT dev, {totals} FROM known GROUP BY 1 ORDER BY 1":
            self.both(query, with_types=False)
            self.assertIn("RowGroupStatisticsExec", str(self.ours.execute(f"EXPLAIN {query}").fetchall()))

    def test_random_queries_and_changes_agree(self):
        chance = random.Random(SEED)
        shapes = [("timestamptz", "", "dev"), ("timestamp", ", PRIMARY KEY (ts, dev)", None), ("date", "", "dev, site"), ("timestamp", "", None)]
        for number, (time, key, segment_by) in enumerate(shapes):
            table = f"random_{number}"
            self.create(table, f"ts {time}, dev smallint NOT NULL, site text, time int, r real, p numeric(9, 2), w numeric(25, 3), seen timestamptz{key}", segment_by=segment_by)
            self.both(
                f"""INSERT INTO {table} SELECT timestamp '2025-12-20' + g / 4 * interval '7 min', g % 4, 's' || g % 4 / 2, nullif(g * 7919 % 101, 3) - 50,
                g % 64 / 4.0, (g * 31 % 2001 - 1000) * 0.01::numeric(3, 2), (g * 17 % 301) * 0.125::numeric(4, 3), to_timestamp(g * 13 % 997) FROM generate_series(1, 20000) g"""
            )
            self.ours.execute("COMPACT DATABASE public")
            for _ in range(ROUNDS):
                day = f"'2026-01-{chance.randint(1, 12):02}{chance.choice(['', ' 05:00'] if time != 'date' else [''])}'"
                sign = chance.choice(["<", "<=", "=", ">=", ">"])
                where = chance.choice([
                    "true", f"ts {sign} {day}", f"ts {sign} timestamptz {day}", f"ts::date {sign} {day}::date", f"dev {sign} 2", "dev IN (1, 3)", "site = 's1'",
                    f"time {sign} 7", f"time {sign} 7.5", f"time::bigint {sign} 7", f"r {sign} 2.25", f"p {sign} 1.5", f"p {sign} 2", f"p::int {sign} 2",
                    f"w {sign} 9.125", f"seen {sign} to_timestamp(500)", f"date_trunc('day', ts) {sign} {day}",
                ])
                value = chance.choice(["time", "r", "p", "w"])
                group = chance.choice(["dev", "site", "date_trunc('day', ts)", "date_trunc('month', ts)", "ts::date", "date_bin('6 hours', ts::timestamp, '2020-01-01')", "1 = 1"])
                total = chance.choice([f"sum({value}::float8)", f"sum({value})", f"min({value}), max({value})", f"count({value})", "max(ts), min(seen)", "avg(time)::float8, avg(r)"])
                self.both(f"SELECT {group}, {total} FROM {table} WHERE {where} GROUP BY 1 ORDER BY 1", with_types=False)
                self.both(f"SELECT DISTINCT ON (dev) dev, ts{', ' + value if time != 'date' else ''} FROM {table} WHERE {where} ORDER BY dev, ts DESC")
                if chance.random() < 0.15:
                    change = chance.choice([f"UPDATE {table} SET p = p + 1, r = NULL", f"DELETE FROM {table}", f"UPDATE {table} SET site = 's0'"])
                    self.both(f"{change} WHERE {where} AND time = {chance.randint(-50, 50)}")
            self.both(f"SELECT * FROM {table} ORDER BY 1, 2, 3, 4, 5, 6, 7, 8")

    def test_an_index_changes_no_answer_under_upserts_and_deletes(self):
        chance = random.Random(SEED)
        self.both("CREATE TABLE wanted (n int PRIMARY KEY)", "INSERT INTO wanted VALUES (3), (70), (99999)")
        for table, key in ("indexed_keyed", ", PRIMARY KEY (ts, dev)"), ("indexed", ""):
            self.create(table, f"ts timestamptz NOT NULL, dev int NOT NULL, n int, s text, u uuid, p numeric(8, 2){key}")
            for step in range(ROUNDS // 3):
                first, n = chance.randrange(5) * 100, chance.randrange(100)
                rows = f"SELECT to_timestamp(g), g % 3, g % 7 + {n}, 's' || g % 5 + {n}, md5('{n}')::uuid, {n}.5 FROM generate_series({first}, {first + 150}) g"
                upsert = " ON CONFLICT (ts, dev) DO UPDATE SET n = excluded.n, u = excluded.u" if key else ""
                self.both(f"INSERT INTO {table} {rows}{upsert}", chance.choice([
                    f"UPDATE {table} SET s = 's{n}' WHERE n = {n + 1}", f"DELETE FROM {table} WHERE n IN ({n + 2}, {n + 3})",
                ]))
                if step == 2:
                    self.both(*(f"CREATE INDEX ON {table} ({columns})" for columns in ("dev, n", "s", "u, ts", "p")))
                if step % 3 == 0:
                    self.ours.execute("COMPACT DATABASE public")
                for v in n, chance.randrange(100), chance.randrange(100):
                    for condition in (
                        f"n = {v}", f"n = {v}::bigint OR n = 5", f"n IN ({v}, 1, 2, 3, NULL) AND dev = 1", f"s = 's{v}'", f"s IN ('s{v}', 's1') OR n = 2",
                        f"u = md5('{v}')::uuid", f"p = {v}.50", "n IN (SELECT n FROM wanted)",
                    ):
                        self.both(f"SELECT * FROM {table} WHERE {condition} ORDER BY 1, 2, 3, 4, 5, 6")


class Functions(unittest.TestCase):
    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1]))
        self.db = self.enterContext(self.node.connect())
        self.db.execute("SET TIME ZONE 'UTC'")
        self.db.execute("CREATE TABLE m (ts timestamptz NOT NULL, dev text NOT NULL, n int, p numeric(6, 2), id serial, j jsonb, PRIMARY KEY (ts, dev)) WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day')")
        self.db.execute("INSERT INTO m (ts, dev, n, p) SELECT timestamptz '2026-01-01Z' + g * interval '12 hours', 'a', g, g * 1.25 FROM generate_series(0, 9) g")

    def column(self, query, db=None):
        return [row[0] for row in (db or self.db).execute(query)]

    def test_chunks_are_listed_and_dropped_whole(self):
        self.assertEqual(self.column("SELECT count(*) FROM show_chunks('m')"), [5])
        self.assertEqual(len(self.column("SELECT compress_chunk(c::regclass) FROM show_chunks('m', older_than => '2026-01-03 12:00'::timestamptz) c")), 2)
        self.assertEqual(self.column("SELECT min(range_start)::text FROM timescaledb_information.chunks"), ["2026-01-01 00:00:00+00"])
        self.assertEqual(len(self.column("SELECT drop_chunks('m', older_than => '2026-01-03 18:00'::timestamptz)")), 2)
        self.assertEqual(self.column("SELECT min(n) FROM m"), [4])
        self.assertEqual(outcome(self.db, "SELECT drop_chunks('m')"), "22023")
        self.db.execute("SELECT set_chunk_time_interval('m', INTERVAL '1 year')")
        self.assertEqual(self.column("SELECT num_chunks FROM timescaledb_information.hypertables"), [1])

    def test_no_row_goes_before_it_is_asked_for(self):
        self.db.execute("EXPLAIN SELECT drop_chunks('m', older_than => now())")
        self.assertEqual(outcome(self.db, "SELECT add_retention_policy('m', 100)"), "22023")
        self.assertEqual(self.column("SELECT count(*) FROM m UNION ALL SELECT count(*) FROM timescaledb_information.jobs ORDER BY 1"), [0, 10])
        self.db.execute("SELECT add_retention_policy('m', INTERVAL '1 day', schedule_interval => '1 second', initial_start => now() + INTERVAL '1 day')")
        self.assertEqual(self.column("SELECT next_start > now() + INTERVAL '23 hours' FROM timescaledb_information.jobs"), [True])

    def test_a_restored_database_takes_its_policy_again(self):
        self.db.execute("ALTER TABLE m SET (timescaledb.drop_after = '100 years')")
        self.db.execute("BACKUP DATABASE public TO 'backups/'")
        self.db.execute("RESTORE DATABASE public AS copy FROM 'backups/'")
        self.assertGreater(self.column("SELECT add_retention_policy('copy.m', INTERVAL '100 years')")[0], 0)
        self.assertEqual(outcome(self.db, "SELECT add_retention_policy('copy.m', INTERVAL '100 years')"), "42710")

    def test_retention_drops_the_old_rows_of_its_table_alone(self):
        self.db.execute("CREATE TABLE other (LIKE m INCLUDING ALL); INSERT INTO other SELECT * FROM m; SELECT create_hypertable('other', 'ts', migrate_data => true)")
        self.db.execute("INSERT INTO m (ts, dev) VALUES (now(), 'new')")
        self.db.execute("SELECT add_retention_policy('m', INTERVAL '2 days', schedule_interval => INTERVAL '1 second')")
        self.assertEqual(outcome(self.db, "SELECT add_retention_policy('m', INTERVAL '3 days')"), "42710")
        eventually(lambda: self.column("SELECT dev FROM m") == ["new"])
        self.assertEqual(self.column("SELECT count(*) FROM other"), [10])
        self.assertEqual(self.column("SELECT config::jsonb ->> 'drop_after' FROM timescaledb_information.jobs"), ["2 days"])
        self.db.execute("SELECT remove_retention_policy('m')")
        self.assertEqual(self.column("SELECT job_id FROM timescaledb_information.jobs"), [])

    def test_gaps_are_filled_from_start_to_finish(self):
        for arguments in (
            "'2025-12-31Z', '2026-01-03Z'", "start => '2025-12-31Z', finish => timestamptz '2026-01-02Z' + interval '1 day'",
            "'UTC', '2025-12-31', '2026-01-03'", "'2025-12-31Z'",
        ):
            query = f"SELECT sum(n), time_bucket_gapfill('1 day', ts, {arguments}) FROM m WHERE ts >= '2026-01-02Z' AND ts < '2026-01-03Z' GROUP BY 2 ORDER BY 2"
            self.assertEqual(self.column(query), [None, None, 5], arguments)

    def test_what_has_no_effect_says_so(self):
        notices = notices_of(self.db)
        self.assertEqual(self.column("SELECT installed_version FROM pg_available_extensions WHERE name = 'timescaledb'"), [None])
        for statement in (
            "CREATE EXTENSION IF NOT EXISTS timescaledb CASCADE", "CREATE INDEX ON m USING gin (j)", "ALTER TABLE m SET (timescaledb.compress)",
            "SELECT add_compression_policy('m', INTERVAL '7 days')", "CALL add_columnstore_policy('m', after => INTERVAL '1 day', if_not_exists => true)",
            "SELECT add_dimension('m', by_hash('dev', 4))", "SELECT create_hypertable('m', 'ts', if_not_exists => true)",
        ):
            notices.clear()
            self.db.execute(statement)
            self.assertEqual(len(notices), 1, statement)
        self.assertEqual(self.column("SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'"), ["2.21.0-cnosdb"])

    def test_line_protocol_and_influxql_call_its_time_column_time(self):
        self.node.post(204, "/write?db=public&precision=s", b"m,dev=b n=3i,p=1.5 100")
        for line in b"m,dev=b n=4i 100", b"m,dev=b n=3000000000i 200", b"m,dev=b other=1 300":
            self.node.post(400, "/write?db=public&precision=s", line)
        (series,) = self.node.influxql("SELECT n, p FROM m WHERE dev = 'b' AND time < 200s")
        self.assertEqual(series["values"], [[100, 3, 1.5]])

    def test_dumps_and_backups_restore_a_hypertable(self):
        describe = "SELECT reloptions::text FROM pg_class WHERE relname = 'm'"
        before = [self.db.execute(query).fetchall() for query in ("SELECT * FROM m ORDER BY ts", describe)]
        dumped = subprocess.run(["pg_dump", "--no-owner", "--table=public.m", self.node.url], check=True, capture_output=True).stdout
        self.db.execute("DROP TABLE m")
        subprocess.run(["psql", "-qX", "-v", "ON_ERROR_STOP=1", self.node.url], check=True, input=dumped, stdout=subprocess.DEVNULL)
        self.assertEqual([self.db.execute(query).fetchall() for query in ("SELECT * FROM m ORDER BY ts", describe)], before)
        self.assertEqual(outcome(self.db, "INSERT INTO m (ts, dev) VALUES ('2026-01-01Z', 'a')"), "23505")
        statements = self.column("SHOW CREATE TABLE m")
        self.db.execute("ALTER TABLE m RENAME TO old; ALTER TABLE old DROP CONSTRAINT m_pkey")
        self.db.execute(";".join(statements))
        self.assertEqual(self.db.execute(describe).fetchall(), before[1])

    def test_a_lookup_reads_only_the_row_groups_with_its_value(self):
        self.db.execute("CREATE TABLE e (ts timestamptz, id text) WITH (tsdb.hypertable)")
        self.db.execute("INSERT INTO e SELECT to_timestamp(1767225600 + g), md5(g::text) FROM generate_series(1, 50000) g")
        self.db.execute("CREATE INDEX ON e (id)")
        self.assertEqual(self.column("SELECT count(*) FROM e WHERE id = md5('30000')"), [1])
        plan = " ".join(map(str, self.db.execute("EXPLAIN ANALYZE SELECT * FROM e WHERE id = md5('30000')")))
        self.assertRegex(plan, "index=id.*row_groups_all=7, row_groups_read=1,")

    def test_a_query_of_many_parts_is_inserted_whole_or_not_at_all(self):
        self.db.execute("CREATE TABLE hyper (time timestamptz, n int, s text) WITH (tsdb.hypertable); CREATE TABLE plain (n BIGINT, s STRING, TAGS(t))")
        rows = "SELECT to_timestamp(1767225600 + g), 1 / ({} - g), repeat('x', 2000) FROM generate_series(1, 80000) g"
        for table in "hyper", "plain":
            self.assertEqual(outcome(self.db, f"INSERT INTO {table} (time, n, s) {rows.format(80000)}"), "22012")
            self.assertEqual(self.column(f"SELECT count(*) FROM {table}"), [0])
            self.assertEqual(outcome(self.db, f"INSERT INTO {table} (time, n, s) {rows.format(0)}"), "INSERT 0 80000")
            self.assertEqual(self.column(f"SELECT count(*) FROM {table}"), [80000])


class Aggregates(unittest.TestCase):
    VIEWS = ("daily", "monthly", "of_daily", "by_site")

    def setUp(self):
        self.node = self.enterContext(node.started(sys.argv[1], "[stores.here]\nurl = 'FOLDER/here'"))
        self.db = self.enterContext(self.node.connect())
        self.db.execute("""
            CREATE TABLE m (ts timestamptz NOT NULL, dev int, p numeric(6, 2)) WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day');
            CREATE TABLE site (dev int PRIMARY KEY, name text);
            INSERT INTO site VALUES (0, 'north'), (1, 'south');
            INSERT INTO m SELECT timestamptz '2026-01-01Z' + g * interval '7 hours', g % 2, g * 1.25 FROM generate_series(0, 299) g;
            CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', ts) AS day, dev, count(*), avg(p), last(p, ts) FROM m GROUP BY 1, 2;
            CREATE MATERIALIZED VIEW monthly AS SELECT sum(p), time_bucket('1 month', m.ts, 'Europe/Berlin') AS month FROM m GROUP BY month;
            CREATE MATERIALIZED VIEW of_daily AS SELECT time_bucket('1 week', day) AS week, sum(count) FROM daily GROUP BY 1;
            CREATE MATERIALIZED VIEW by_site AS SELECT time_bucket('2 days', ts) AS t, name, max(p) FROM site JOIN m USING (dev) GROUP BY 1, 2""")
        self.before = self.answers()

    def answers(self, db=None, views=VIEWS):
        return [outcome(db or self.db, f"SELECT * FROM {view} ORDER BY 1, 2") for view in views]

    def oldest(self):
        return self.db.execute("SELECT (min(ts) AT TIME ZONE 'UTC')::date::text FROM m").fetchone()[0]

    def drop(self, until):
        self.db.execute("SELECT drop_chunks('m', older_than => %s::timestamptz)", (until,))

    def test_views_answer_as_before_once_their_chunks_are_dropped(self):
        # The month that has not ended keeps its rows; it begins an hour before midnight.
        for until, oldest in ("2026-01-20Z", "2026-01-01"), ("2026-02-10Z", "2026-01-31"), ("2026-02-11Z", "2026-01-31"), ("2026-03-05Z", "2026-02-28"):
            self.drop(until)
            self.assertEqual((self.oldest(), self.answers()), (oldest, self.before))
        self.node.process.kill()
        self.node.process.wait()
        self.node.start()
        self.assertEqual(self.answers(self.enterContext(self.node.connect())), self.before)

    def test_a_drop_that_is_rolled_back_stores_nothing(self):
        with self.db.transaction(force_rollback=True):
            self.drop("2026-03-05Z")
            self.assertEqual(self.answers(), self.before)
        self.assertEqual((self.oldest(), outcome(self.db, "TABLE _sealed_daily")), ("2026-01-01", "42P01"))

    def test_drops_at_once_store_each_window_once(self):
        self.drop("2026-02-10Z")
        other = self.enterContext(self.node.connect())
        other.execute("BEGIN; SELECT drop_chunks('m', older_than => timestamptz '2026-03-05Z')")
        self.drop("2026-03-05Z")
        self.assertEqual((outcome(other, "COMMIT"), self.answers()), ("40001", self.before))

    def test_a_policy_keeps_the_windows(self):
        self.db.execute("SELECT add_retention_policy('m', INTERVAL '1 day', schedule_interval => INTERVAL '1 second')")
        eventually(lambda: self.oldest() is None)
        self.assertEqual(self.answers(), self.before)

    def test_dumps_and_backups_keep_the_windows(self):
        self.drop("2026-03-05Z")
        self.db.execute("BACKUP DATABASE public TO 'here'")
        self.db.execute("RESTORE DATABASE public AS copied FROM 'here'")
        self.assertEqual(self.answers(views=[f"copied.{view}" for view in self.VIEWS]), self.before)
        dumped = subprocess.run(["pg_dump", "--no-owner", "--schema=public", self.node.url], check=True, capture_output=True).stdout
        with node.started(sys.argv[1]) as other:
            subprocess.run(["psql", "-qX", other.url], check=True, input=dumped, capture_output=True)
            self.assertEqual(self.answers(self.enterContext(other.connect())), self.before)

    def test_the_windows_follow_the_name_and_the_readers_of_their_view(self):
        self.drop("2026-03-05Z")
        self.db.execute("ALTER MATERIALIZED VIEW daily RENAME TO days; ALTER TABLE m RENAME ts TO at")
        self.db.execute("CREATE ROLE r; CREATE USER u; GRANT r TO u; GRANT READ ON days, of_daily TO r")
        reader = self.enterContext(self.node.connect(user="u"))
        self.assertEqual(self.answers(reader, ["days", "of_daily", "_sealed_days"]), [self.before[0], self.before[2], "42501"])
        self.db.execute("REVOKE READ ON days FROM r; SELECT drop_chunks('m', older_than => now())")
        self.assertEqual((self.answers(reader, ["days"]), self.answers(views=["days"])), (["42501"], self.before[:1]))
        self.db.execute("DROP MATERIALIZED VIEW monthly")
        self.assertEqual(outcome(self.db, "TABLE _sealed_monthly"), "42P01")

    def test_the_chunks_of_a_view_are_its_stored_windows(self):
        self.assertEqual(self.db.execute("SELECT show_chunks('by_site')").fetchall(), [])
        self.drop("2026-03-05Z")
        self.db.execute("SELECT drop_chunks('by_site', older_than => timestamptz '2026-02-01Z')")
        self.assertEqual(self.db.execute("SELECT min(t) >= '2026-02-01Z' AND min(t) < '2026-02-03Z' FROM by_site").fetchone(), (True,))

    def test_the_rest_of_a_stored_window_makes_no_row(self):
        self.db.execute("CREATE MATERIALIZED VIEW thin AS SELECT time_bucket('1 month', ts, 'Europe/Berlin'), count(*) FROM m GROUP BY 1 HAVING count(*) < 10")
        for until in "2026-02-10Z", "2026-03-05Z":
            self.drop(until)
            self.assertEqual(self.db.execute("SELECT * FROM thin").fetchall(), [])

    def test_a_window_that_has_not_ended_is_not_stored(self):
        self.db.execute("INSERT INTO m VALUES (now() + interval '3 days', 0, 1); SELECT drop_chunks('m', older_than => now() + interval '1 year')")
        self.assertEqual(self.db.execute("SELECT count(*) FROM m").fetchone(), (1,))

    def test_a_table_with_the_name_of_a_history_is_none(self):
        self.db.execute("CREATE TABLE _history_monthly (ts timestamptz, n int) WITH (tsdb.hypertable)")
        self.assertEqual(self.answers(), self.before)
        self.db.execute("DROP MATERIALIZED VIEW monthly; SELECT * FROM _history_monthly")

    def test_chunks_stay_for_a_view_that_cannot_seal_them(self):
        for query in (
            "SELECT dev, median(p) FROM m GROUP BY 1", "SELECT time_bucket('1 day', ts), sum(p) FROM m GROUP BY ROLLUP (1)",
            "SELECT ts, p FROM m", "SELECT time_bucket('1 day', ts), count(*) FROM site LEFT JOIN m USING (dev) GROUP BY 1",
            "SELECT time_bucket('1 day', ts), count(*) FROM m WHERE p > (SELECT avg(p) FROM m) GROUP BY 1",
        ):
            self.db.execute(f"CREATE MATERIALIZED VIEW mixed WITH (late_rows = 'skip') AS {query}")
            for call in "drop_chunks('m', INTERVAL '1 day')", "add_retention_policy('m', INTERVAL '1 day')":
                self.assertEqual(outcome(self.db, f"SELECT {call}"), "0A000", query)
            self.db.execute("DROP MATERIALIZED VIEW mixed")


class Writers(PodTest):
    def test_an_index_and_stored_windows_serve_other_nodes(self):
        pods = self.pods(3)
        start(*pods)
        first, second, third = (pod.connect() for pod in pods)
        first.execute("CREATE DATABASE d WITH SHARD 3 REPLICA 2")
        first.execute("CREATE TABLE d.m (ts timestamptz, dev int, id text) WITH (tsdb.hypertable, tsdb.segmentby = 'dev')")
        first.execute("INSERT INTO d.m SELECT to_timestamp(1767225600 + g * 3600), g % 9, md5(g::text) FROM generate_series(0, 999) g")
        first.execute("CREATE MATERIALIZED VIEW d.daily AS SELECT time_bucket('1 day', ts), count(*) FROM d.m GROUP BY 1")
        second.execute("CREATE INDEX ON d.m (id)")
        second.execute("SELECT drop_chunks('d.m', older_than => timestamptz '2026-01-20Z')")
        found = "SELECT count(*), (SELECT sum(count) FROM d.daily) FROM d.m WHERE id IN (md5('1'), md5('900'), md5('901'))"
        eventually(lambda: third.execute(found).fetchone() == (2, 1000))

    def test_writers_on_three_nodes_leave_no_duplicate_and_no_orphan(self):
        pods = self.pods(3)
        start(*pods)
        db = pods[0].connect()
        db.execute("CREATE TABLE site (id int PRIMARY KEY)")
        db.execute("CREATE TABLE m (ts timestamptz, site int REFERENCES site ON DELETE CASCADE, n int, UNIQUE (ts, n)) WITH (tsdb.hypertable)")
        db.execute("CREATE TABLE k (ts timestamptz, dev int, writer int, PRIMARY KEY (ts, dev)) WITH (tsdb.hypertable)")
        won, unexpected = [], []

        def write(number):
            chance, own = random.Random(number), pods[number % 3].connect()
            for turn in range(ROUNDS // 2):
                site = chance.randrange(3)
                for statement in (
                    f"INSERT INTO k VALUES (to_timestamp({turn}), 1, {number})",
                    f"INSERT INTO site VALUES ({site})",
                    f"INSERT INTO m VALUES (to_timestamp({turn}), {site}, {chance.randrange(2)})",
                    f"DELETE FROM site WHERE id = {chance.randrange(6)}",
                ):
                    result = outcome(own, statement)
                    if result == "40003":
                        # After a stall it was sent twice, and the second copy was refused. The keys allow a repeat.
                        result = outcome(own, statement)
                    if statement.startswith("INSERT INTO k") and result == "INSERT 0 1":
                        won.append((turn, number))
                    if result[0].isdigit() and result not in ("23505", "23503", "40001", "40P01"):
                        unexpected.append((statement, result))

        threads = [threading.Thread(target=write, args=(number,)) for number in range(6)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        pods[0].stop()
        pods[0].start()
        db = pods[0].connect()
        self.assertEqual(unexpected, [])
        self.assertEqual(db.execute("SELECT extract(epoch FROM ts)::int, writer FROM k ORDER BY ts").fetchall(), sorted(won))
        self.assertEqual(len(won), ROUNDS // 2)
        self.assertEqual(db.execute("SELECT ts, n FROM m GROUP BY 1, 2 HAVING count(*) > 1").fetchall(), [])
        self.assertEqual(db.execute("SELECT * FROM m WHERE site NOT IN (SELECT id FROM site)").fetchall(), [])

    def test_a_conversion_under_writers_loses_no_acknowledged_row(self):
        pods = self.pods(3)
        start(*pods)
        db, acknowledged, stop = pods[0].connect(), set(), threading.Event()
        db.execute("CREATE TABLE m (time timestamptz, dev text, n int) USING series")

        def write(number):
            own, value = pods[number].connect(), number
            while not stop.wait(0.05):
                value += 3
                if outcome(own, f"INSERT INTO m VALUES (to_timestamp({value}), 'd{value % 2}', {value})") == "INSERT 0 1":
                    acknowledged.add(value)

        threads = [threading.Thread(target=write, args=(number,)) for number in (1, 2)]
        for thread in threads:
            thread.start()
        try:
            for change in "SELECT create_hypertable('m', 'time', migrate_data => true)", "ALTER TABLE m SET (tsdb.segmentby = 'dev')":
                count = len(acknowledged)
                eventually(lambda count=count: len(acknowledged) > count + 4)
                eventually(lambda change=change: outcome(db, change) != "40001")
            count = len(acknowledged)
            eventually(lambda: len(acknowledged) > count + 4)
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        self.assertEqual(db.execute("SHOW TAG KEYS FROM m").fetchall(), [("m", "dev")])
        self.assertEqual(acknowledged - {value for (value,) in db.execute("SELECT n FROM m")}, set())


if __name__ == "__main__":
    main()
