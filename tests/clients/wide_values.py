"""Far and infinite times, records, arrays and `char(n)` reach drivers, dumps, backups and other nodes as in PostgreSQL 15.

    wide_values.py CNOSDB_BINARY [CLASS]…
"""

import datetime
import pathlib
import shutil
import sys

import node
import requests
from hypertables import Beside
from pods import PodTest, eventually, main, start
from psycopg.types.enum import EnumInfo, register_enum

# The type of a column that 0.5.0 made, as its dumps name it.
NARROW = "/* cnosdb.dialect = cnosdb */ timestamptz"
COLUMNS = "id int PRIMARY KEY, ends timestamptz UNIQUE, wall timestamp(3), day date, marks timestamp[]"
TIMES = ["-infinity", "0044-03-15 12:00 BC", "0001-01-01", "2024-07-01 10:00:00.123456", "9999-12-31", "infinity"]
ROWS = ", ".join(f"({at}, '{time}', '{time}', '{time}', '{{{time}}}')" for at, time in enumerate(TIMES))
# A backup of the database `wide`, which STORED made.
FIXTURE = pathlib.Path(__file__).parent / "fixtures" / "wide"
STORED = [
    "CREATE TYPE mood AS ENUM ('sad', 'glad')",
    f"CREATE TABLE t ({COLUMNS}, amount numeric UNIQUE, moods mood[] DEFAULT '{{glad,NULL}}')",
    "CREATE UNIQUE INDEX ON t (date_trunc('day', wall))",
    f"INSERT INTO t (id, ends, wall, day, marks) VALUES {ROWS}",
    "UPDATE t SET amount = ('{-Infinity,-1.50,0.0,1e50,Infinity,NaN}'::numeric[])[id + 1]",
]


def sent(db, statement, params=None, binary=False):
    """Returns the types and the bytes of an answer."""
    result = db.execute(statement, params, binary=binary).pgresult
    return [[(result.ftype(at), result.get_value(row, at)) for at in range(result.nfields)] for row in range(result.ntuples)]


class Drivers(Beside):
    def alike(self, statement, params=None):
        for binary in False, True:
            self.assertEqual(sent(self.ours, statement, params, binary), sent(self.judge, statement, params, binary), statement)

    def fill(self, name):
        self.both(f"CREATE TABLE {name} ({COLUMNS})", f"INSERT INTO {name} VALUES {ROWS}")

    def test_parameters_of_any_year_are_stored_and_found(self):
        self.both(f"CREATE TABLE given ({COLUMNS})")
        for mark in "%t", "%b":
            self.both("DELETE FROM given")
            for year in 2020, 2021, 1, 9999, 2022:
                wall = datetime.datetime(year, 1, 2)
                instant = wall.replace(tzinfo=datetime.UTC)
                self.both(f"INSERT INTO given VALUES ({', '.join([mark] * 5)})", params=(year, instant, wall, wall.date(), [wall]))
                self.both(f"UPDATE given SET wall = {mark}::timestamp + interval '1 day' WHERE ends = {mark}", params=(wall, instant))
                self.alike(f"SELECT *, {mark} FROM given WHERE ends <= {mark} ORDER BY id", (wall, instant))
                self.alike(f"SELECT id FROM given WHERE ends = ANY ({mark})", ([instant],))
        self.alike("SELECT count(*), %s::timestamp FROM given WHERE ends < %s AND day < %s", ("infinity",) * 3)

    def test_copy_reads_far_times_in_each_format(self):
        self.fill("copied")
        for form in "text", "csv", "binary":
            with self.judge.cursor().copy(f"COPY copied TO STDOUT (FORMAT {form})") as rows:
                data = b"".join(rows)
            self.ours.execute("TRUNCATE copied")
            with self.ours.cursor().copy(f"COPY copied FROM STDIN (FORMAT {form})") as rows:
                rows.write(data)
            self.alike("SELECT * FROM copied ORDER BY id")

    def test_wide_columns_are_computed_with(self):
        self.fill("shared")
        self.both("INSERT INTO shared VALUES (9, '3000-01-01', 'infinity'::timestamp)")
        self.alike("SELECT *, ends + interval '1 day', day - 1, isfinite(ends), ends::date, date_trunc('month', wall) FROM shared ORDER BY id")
        self.alike("SELECT id FROM shared WHERE ends > now() AND ends < 'infinity'::timestamptz ORDER BY id")

    def test_a_narrow_column_becomes_wide_and_keeps_its_keys(self):
        self.both(f"CREATE TABLE older (ends {NARROW} PRIMARY KEY, n int) USING heap", "INSERT INTO older VALUES ('1960-01-01 00:00:00.5')", "SELECT * FROM older")
        self.assertEqual(node.refusal(self.ours, "INSERT INTO older VALUES ('infinity')"), "22008")
        self.both(
            "CREATE TABLE newer (id int PRIMARY KEY, ends timestamptz REFERENCES older ON DELETE CASCADE)",
            "INSERT INTO newer SELECT 1, ends FROM older", "INSERT INTO newer VALUES (2, 'infinity')",
            "ALTER TABLE older ALTER ends TYPE timestamptz", "SELECT * FROM older", "INSERT INTO older SELECT ends FROM newer",
            "INSERT INTO older VALUES ('infinity')", "INSERT INTO newer VALUES (2, 'infinity')", "DELETE FROM older WHERE ends < now()",
        )
        self.alike("SELECT * FROM newer")

    def test_a_hypertable_refuses_far_times_and_takes_the_others(self):
        self.fill("growing")
        self.both("ALTER TABLE growing DROP CONSTRAINT growing_pkey")
        convert = "SELECT create_hypertable('growing', 'ends', migrate_data => true)"
        self.assertEqual(node.refusal(self.ours, convert), "22008")
        self.both("DELETE FROM growing WHERE id <> 3")
        self.ours.execute(convert)
        self.assertEqual(node.refusal(self.ours, "INSERT INTO growing SELECT 7, 'infinity'::timestamptz"), "22008")
        self.alike("SELECT * FROM growing")

    def test_gaps_of_a_wide_column_are_filled_up_to_its_bounds(self):
        self.fill("gaps")
        days = "SELECT time_bucket_gapfill('1 day', ends) AS b, max(id) FROM gaps WHERE ends >= '2024-06-30Z' AND ends < '2024-07-03Z' GROUP BY b"
        self.assertEqual([row[1] for row in self.ours.execute(f"{days} ORDER BY b")], [None, 3, None])

    def test_a_row_is_sent_as_a_record_and_a_char_with_its_blanks(self):
        self.both("CREATE TABLE coded (id int PRIMARY KEY, code char(4))", "INSERT INTO coded VALUES (1, 'é1'), (2, NULL)")
        self.alike("SELECT ROW(id, 'a b'::text, NULL::date, 1.50), code FROM coded ORDER BY id")
        self.alike("SELECT code FROM coded WHERE id = %s", (1,))

    def test_a_unique_document_has_one_spelling(self):
        self.both("CREATE TABLE documents (doc jsonb PRIMARY KEY)", """INSERT INTO documents VALUES ('[10, "1.0"]')""")
        self.assertEqual(node.refusal(self.ours, """INSERT INTO documents VALUES ('[10.0, "1.0"]')"""), "0A000")

    def test_a_document_has_one_spelling_in_each_kind_of_key(self):
        self.both(
            "CREATE TABLE keyed (own jsonb UNIQUE, parent jsonb REFERENCES keyed (own), many jsonb[] UNIQUE, doc jsonb)",
            "CREATE UNIQUE INDEX ON keyed ((doc -> 'a'))", "CREATE UNIQUE INDEX ON keyed ((doc ->> 'b'))",
            "CREATE UNIQUE INDEX ON keyed (doc) WHERE own IS NOT NULL", """INSERT INTO keyed VALUES ('1', '1', '{1}', '{"a": 1, "b": 1}')""",
            """INSERT INTO keyed (doc) VALUES ('{"a": "1.0", "b": 1.0}')""",
        )
        for column, value in ("parent", "1.0"), ("many", "{1.0}"), ("doc", '{"a": 1.0}'):
            self.assertEqual(node.refusal(self.ours, f"INSERT INTO keyed ({column}) VALUES ('{value}')"), "0A000")
        self.assertEqual(node.refusal(self.ours, "CREATE UNIQUE INDEX ON keyed ((doc -> 'b'))"), "0A000")

    def test_arrays_have_their_own_types(self):
        self.alike("SELECT '{{int},{float8}}'::regtype[], ARRAY['pg_class'::regclass, NULL], '{pg_catalog}'::regnamespace[], ARRAY['(1,2)'::tid], '(1,2)'::tid")
        self.both("CREATE TABLE listed (id int PRIMARY KEY, a uuid[], b jsonb[], c json[], d varchar[], e time[])")
        insert = "INSERT INTO listed VALUES (%s, %s, '{1.0,NULL}', '{[]}', '{}', '{10:00}') ON CONFLICT (id) DO UPDATE SET a = excluded.a RETURNING *"
        statements = [(insert, (1, "{" + "a" * 32 + "}")), ("SELECT * FROM listed WHERE id = %s", (1,))]
        for statement in statements:
            self.alike(*statement)

    def test_a_driver_finds_the_array_of_an_enum_and_sends_it_in_each_format(self):
        self.both("CREATE TYPE duty AS ENUM ('watch', 'repair')", "CREATE TABLE workers (duties duty[])")
        found = EnumInfo.fetch(self.ours, "duty")
        register_enum(found, self.ours)
        duties = [found.enum.repair, None, found.enum.watch]
        for mark, binary in ("%t", False), ("%b", True):
            for statement in f"INSERT INTO workers VALUES ({mark}) RETURNING *", f"SELECT * FROM workers WHERE duties = {mark}":
                self.assertEqual(self.ours.execute(statement, (duties,), binary=binary).fetchone(), (duties,))

    def test_a_float_parameter_rounds_to_even_in_a_bigint(self):
        self.both("CREATE TABLE counted (id serial PRIMARY KEY, n bigint)")
        for db, storage in (self.ours, "USING series"), (self.judge, ""):
            db.execute(f"CREATE TABLE measured (time timestamptz, n bigint, PRIMARY KEY (time)) {storage}")
        for mark in "%t", "%b":
            for number in 2.5, 3.5, -0.5:
                self.alike(f"INSERT INTO counted (n) VALUES ({mark}) RETURNING n", (number,))
                self.alike(f"INSERT INTO measured VALUES (now(), {mark}) RETURNING n", (number,))


class Nodes(PodTest):
    def test_stored_cells_and_keys_of_wide_values_open(self):
        with node.started(sys.argv[1], "[stores.old]\nurl = 'FOLDER/old'") as server, server.connect() as db:
            shutil.copytree(FIXTURE, server.folder / "old", dirs_exist_ok=True)
            for statement in "RESTORE DATABASE wide FROM 'old'", *STORED:
                db.execute(statement)
            rows = "SELECT t::text FROM {}.t ORDER BY ends LIMIT 9"
            self.assertEqual(sent(db, rows.format("wide")), sent(db, rows.format("public")))
            for key in "ends", "wall", "amount":
                again = f"INSERT INTO wide.t (id, {key}) SELECT id + 10, {key} FROM public.t ON CONFLICT DO NOTHING"
                self.assertEqual(db.execute(again).rowcount, 0, key)

    def test_a_backup_and_a_dump_keep_far_times(self):
        with node.started(sys.argv[1], "[stores.kept]\nurl = 'FOLDER/kept'") as server, server.connect() as db:
            for statement in "CREATE DATABASE d", f"CREATE TABLE d.t ({COLUMNS})", f"INSERT INTO d.t VALUES {ROWS}":
                db.execute(statement)
            rows = sent(db, "SELECT * FROM d.t ORDER BY id")
            for statement in "BACKUP DATABASE d TO 'kept'", "DROP DATABASE d", "RESTORE DATABASE d FROM 'kept'":
                db.execute(statement)
            self.assertEqual(sent(db, "SELECT * FROM d.t ORDER BY id"), rows)
            [create] = [line for line in requests.get(f"{server.http}/api/v1/dump/sql/ddl", auth=("root", "")).text.splitlines() if '"d"."t"' in line]
            db.execute("COPY INTO 'rows/' FROM d.t FILE_FORMAT = (TYPE = 'parquet')")
            for statement in "DROP TABLE d.t", create, "COPY INTO d.t FROM 'rows/' FILE_FORMAT = (TYPE = 'parquet')":
                db.execute(statement)
            self.assertEqual(sent(db, "SELECT * FROM d.t ORDER BY id"), rows)

    def test_other_nodes_compute_with_far_times_after_a_kill(self):
        nodes = self.pods(3)
        start(*nodes)
        db = nodes[0].connect()
        for statement in f"CREATE TABLE t ({COLUMNS})", "CREATE DATABASE s WITH SHARD 6", "CREATE TABLE s.m (n bigint, TAGS(k))":
            db.execute(statement)
        db.execute("INSERT INTO s.m (time, k, n) SELECT to_timestamp(g), g::text, g % 2 FROM generate_series(1, 12) g")
        nodes[1].connect().execute(f"INSERT INTO t VALUES {ROWS}")
        nodes[2].process.kill()
        nodes[2].process.wait()
        nodes[2].start()
        eventually(lambda: nodes[2].connect().execute("SELECT count(*) FROM t, s.m"))
        other = nodes[2].connect()
        self.assertEqual(sent(other, "SELECT * FROM t ORDER BY ends"), sent(db, "SELECT * FROM t ORDER BY id"))
        found = other.execute("SELECT max(time + interval '1000 years')::text, count(DISTINCT (n, n # 1)) FROM s.m WHERE time < 'infinity'")
        self.assertEqual(found.fetchall(), [("2970-01-01 00:00:12+00", 2)])
        sums = "SELECT sum(n) OVER (PARTITION BY k ORDER BY time ROWS 1 PRECEDING EXCLUDE TIES) AS own FROM s.m"
        self.assertEqual(other.execute(f"SELECT sum(own) FROM ({sums}) w").fetchall(), [(6,)])


if __name__ == "__main__":
    main()
