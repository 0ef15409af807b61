"""Parameters, described types, portals and the fields of errors, beside PostgreSQL.

    wire_protocol.py CNOSDB_BINARY [CLASS]…
"""

import asyncio
import struct
import sys
import unittest
from decimal import Decimal

import asyncpg
import node
import psycopg
import servers
from conformance import Connection, message, parse, text
from extremes import BINARY, cells, run
from pods import main

NUMERIC = 1700
TABLES = """
CREATE TABLE p (time timestamptz PRIMARY KEY, v numeric(9,2), n numeric, u numeric(20,0), s varchar(3), r real, t time);
INSERT INTO p VALUES ('2026-01-01', 1.01, 9007199254740992, 2, 'abc', 1, '01:02:03');
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TYPE pair AS (n numeric, s text, at timestamptz, ids uuid[]);
CREATE TABLE o (id uuid PRIMARY KEY, m mood, p pair, c char(2), at timestamp(0), i smallint);
INSERT INTO o VALUES (md5('')::uuid, 'glad', ROW(1.5, 'a "b"', '2026-01-01', ARRAY[md5('')::uuid]), 'ab', '2026-01-01', 1)
"""


def bind(statement, portal, formats=()):
    return message(b"B", text(portal) + text(statement) + struct.pack(f"!hhh{len(formats)}h", 0, 0, len(formats), *formats))


def execute(portal, rows=0):
    return message(b"E", text(portal) + struct.pack("!i", rows))


def errors(answers):
    return [body[0] for kind, body in answers if kind == "E"]


def type_name(db, oid):
    return db.execute(f"SELECT typname FROM pg_type WHERE oid = {oid}").fetchone()[0]


class SeriesTable(unittest.TestCase):
    series = " USING series"

    @classmethod
    def setUpClass(cls):
        cls.url = cls.enterClassContext(node.started(sys.argv[1])).url
        cls.judge_url = cls.enterClassContext(servers.postgres())
        cls.db, cls.judge = (cls.enterClassContext(psycopg.connect(url, autocommit=True)) for url in (cls.url, cls.judge_url))
        cls.judge.execute(TABLES)
        for statement in TABLES.replace(";", f"{cls.series};", 1).split(";"):
            cls.db.execute(statement)

    def alike(self, ask, *arguments):
        with self.subTest(arguments):
            self.assertEqual(ask(self.db, *arguments), ask(self.judge, *arguments))

    def bare(self, url):
        connection = Connection(url)
        self.addCleanup(connection.socket.close)
        self.addCleanup(connection.file.close)
        return connection

    def test_a_parameter_is_not_rounded_to_the_column_beside_it(self):
        def matches(db, table, condition, values, oid):
            # The first value is repeated until its plan is cached.
            values = [values[0], values[0], *values]
            counts = [run(db, f"SELECT 1 FROM {table} WHERE {condition}", [value], [oid]).ntuples for value in values]
            with db.transaction(force_rollback=True):
                return counts, run(db, f"DELETE FROM {table} WHERE {condition}", values[-1:], [oid]).command_tuples

        for condition in "v <= $1", "v IN ($1, 7)", "v * $1 > 1.02", "u <= $1 + u - v", "v <= $1::numeric", "u > $1":
            for oid in 0, NUMERIC:
                self.alike(matches, "p", condition, [b"1.01", b"1e12", b"-1", b"1.6", b"1.00" + b"9" * 45, b"1.005"], oid)
        for condition in "n = $1", "n = coalesce($1, n)", "$1 BETWEEN n AND n":
            self.alike(matches, "p", condition, [b"9007199254740992", b"9007199254740993"], NUMERIC)
        self.alike(matches, "p", "v = ANY ($1)", [b"{1.01,1e30}", b"{1.005}"], 0)
        self.alike(matches, "p", "n = ANY ($1::numeric[])", [b"{9007199254740992}", b"{9007199254740993}"], 0)
        self.alike(matches, "p", "s = $1", [b"abc", b"abcd"], 0)
        self.alike(matches, "o", "c = $1", [b"ab", b"abc"], 0)
        self.alike(matches, "o", "i = $1", [b"1", b"1.4"], NUMERIC)
        self.alike(matches, "o", "at >= $1", [b"2026-01-01", b"2026-01-01 00:00:00.4"], 0)
        self.alike(lambda db: db.execute("SELECT v * %s FROM p", ["1.075"]).fetchall())
        self.alike(lambda db: db.execute("PREPARE below AS SELECT v FROM p WHERE v <= $1").execute("EXECUTE below (1.005)").fetchall())

    def test_an_assignment_rounds_a_parameter_and_drops_the_offset_of_a_time(self):
        def stored(db):
            with db.transaction(force_rollback=True):
                sql = "INSERT INTO p (time, v, n, u, t) VALUES ('2026-01-02', %s, %s, %s, %s) RETURNING v, round(n, 10), u, t"
                return db.execute(sql, ["1.005", Decimal(1) / 3, Decimal("1.5"), "01:02:03+01"]).fetchall()

        self.alike(stored)
        self.alike(lambda db: db.execute("SELECT t = %s FROM p", ["01:02:03+01"]).fetchall())

    def test_an_array_may_have_dimensions_and_the_standard_spelling(self):
        for mark in "%t", "%b":
            self.alike(lambda db, sql: db.execute(sql, [[[1, 2], [3, 4]]]).fetchall(), f"SELECT {mark}::float8[]")
        self.alike(lambda db: db.execute("SELECT CAST(ARRAY['x'] AS varchar ARRAY), CAST(%s AS int ARRAY)", ["{1}"]).fetchall())

    def test_a_composite_parameter_may_be_binary(self):
        value = run(self.judge, "SELECT p FROM o", received=BINARY).get_value(0, 0)
        oid = self.db.execute("SELECT 'pair'::regtype::oid").fetchone()[0]
        self.assertEqual(cells(run(self.db, "SELECT $1::pair", [value], [oid], BINARY)), cells(run(self.db, "SELECT p FROM o")))
        self.assertRaises(psycopg.errors.InvalidBinaryRepresentation, run, self.db, "SELECT $1::pair", [value[:-1]], [oid], BINARY)

    def test_a_failed_portal_fails_again(self):
        def states(connection):
            connection.query("BEGIN")
            connection.extended(parse("SELECT 1 / (3 - i) FROM generate_series(1, 5) i"), bind("", "bad"))
            connection.extended(parse("SELECT generate_series(1, 5)"), bind("", "good"), execute("good", 1))
            connection.query("SAVEPOINT s")
            yield [errors(connection.extended(execute(portal, 4))) for portal in ("bad", "bad", "good")]
            connection.query("ROLLBACK TO s")
            yield [errors(connection.extended(execute(portal, 4))) for portal in ("good", "bad")]

        self.assertEqual(list(states(self.bare(self.url))), list(states(self.bare(self.judge_url))))

    def test_drivers_recover_from_a_new_column_and_write_once(self):
        async def use():
            db = await asyncpg.connect(self.url)
            for count in 1, 2:
                await db.fetch("INSERT INTO growing (time, v) VALUES (clock_timestamp(), 1) RETURNING *")
                self.assertEqual([len(row) for row in await db.fetch("SELECT * FROM growing")], [count + 1] * count)
                self.db.execute(f"ALTER TABLE growing ADD COLUMN c{count} bigint")
            await db.close()

        self.db.execute(f"CREATE TABLE growing (time timestamptz PRIMARY KEY, v bigint) {self.series}")
        connection = self.bare(self.url)
        connection.extended(parse("SELECT * FROM growing", "old"))
        asyncio.run(use())
        self.assertEqual(errors(connection.extended(bind("old", "", [1, 0]), execute(""))), [b"0A000"])

    def test_errors_name_their_routine_and_schema(self):
        def field(db, sql, name):
            with self.assertRaises(psycopg.Error) as raised:
                db.execute(sql)
            return getattr(raised.exception.diag, name)

        self.alike(field, "INSERT INTO o (id) SELECT id FROM o", "schema_name")
        self.alike(field, "UPDATE o SET i = true", "source_function")
        self.alike(field, "EXECUTE absent", "source_function")

    def test_a_fast_path_call_is_refused_and_the_connection_goes_on(self):
        connection = self.bare(self.url)
        self.assertEqual(errors(connection.send(message(b"F", struct.pack("!ihhh", 957, 0, 0, 1)))), [b"0A000"])
        self.assertIn(("C", b"SELECT 1\0"), connection.query("SELECT 1"))

    def test_a_procedure_with_an_output_returns_a_record(self):
        create = "CREATE PROCEDURE q (INOUT a int) LANGUAGE plpgsql AS 'BEGIN END'"
        self.alike(lambda db: db.execute(create).execute("SELECT prorettype FROM pg_proc WHERE proname = 'q'").fetchall())

    def test_times_and_intervals_are_assigned_to_each_other(self):
        insert = "INSERT INTO spans SELECT 1, time '01:02:03.5', interval '-1 hour' RETURNING *"
        self.alike(lambda db: db.execute("CREATE TABLE spans (id int PRIMARY KEY, i interval, t time)").execute(insert).fetchall())


class OrdinaryTable(SeriesTable):
    series = " USING heap"

    def test_parameters_and_columns_are_described_by_their_own_types(self):
        def described(db, sql):
            db.pgconn.prepare(b"", sql.encode())
            result = db.pgconn.describe_prepared(b"")
            return [type_name(db, oid) for oid in [*map(result.param_type, range(result.nparams)), *map(result.ftype, range(result.nfields))]]

        self.alike(described, "SELECT o, p, ARRAY[p] FROM o WHERE id = ANY ($1) AND m = $2 AND m = ANY ($3)")
        self.alike(described, "SELECT $1::uuid[], $2::pair, $3::jsonb[], $4::time[], $5::o")
        self.alike(described, "UPDATE o SET m = $1, p = $2, c = $3 WHERE id = $4 RETURNING p")

    def test_a_declared_parameter_has_its_type(self):
        def selected(db, name, value):
            oid = db.execute(f"SELECT '{name}'::regtype::oid").fetchone()[0]
            result = run(db, "SELECT $1, pg_typeof($1)::text", [value], [oid])
            return result.ftype(0) == oid, result.fname(0), cells(result)

        self.alike(lambda db: db.execute("CREATE EXTENSION hstore").statusmessage)
        for name, value in {"mood": b"sad", "mood[]": b"{sad}", "hstore": b"a=>1", "inet[]": b"{::1}", "jsonb": b"[1,2]"}.items():
            self.alike(selected, name, value)

    def test_a_driver_reads_and_writes_rows_in_binary(self):
        async def use(url):
            db = await asyncpg.connect(url)
            row = await db.fetchrow("SELECT o, p, ARRAY[p] FROM o")
            again = await db.fetchrow("UPDATE o SET p = $1 WHERE id = ANY ($2) RETURNING p, o", row["p"], [row["o"]["id"]])
            await db.close()
            return repr([row, again])

        self.assertEqual(asyncio.run(use(self.url)), asyncio.run(use(self.judge_url)))

    def test_the_simple_protocol_names_the_table_of_a_column(self):
        result = self.db.pgconn.exec_(b"SELECT m, 'o'::regclass::oid FROM o")
        self.assertEqual((result.ftable(0), result.ftablecol(0)), (int(result.get_value(0, 1)), 2))

    def test_a_text_with_a_zero_byte_stays_accepted(self):
        self.assertEqual(run(self.db, "SELECT $1::text", [b"a\0b"], [25], BINARY).get_value(0, 0), b"a\0b")


class LenientParameters(unittest.TestCase):
    """Parameters that PostgreSQL refuses or reads otherwise."""

    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(node.started(sys.argv[1]))
        cls.db = cls.enterClassContext(cls.server.connect())
        cls.db.execute("CREATE TABLE t (id int PRIMARY KEY, s text, n numeric(9,2), r real, j jsonb)")
        cls.db.execute("""INSERT INTO t VALUES (1, '2.5', 1.1, 1, '{"p": 120}'), (2, '2.54', 1, 1, NULL), (3, '3', 1, 1, NULL)""")

    def test_a_string_is_not_rounded_to_the_digits_of_a_numeric_parameter(self):
        for condition, wanted in ("s = %s", 3), ("s = ANY (ARRAY[%s])", 3), ("s IN (%s)", 3), ("j->>'p' > %s", 1):
            with self.subTest(condition), self.db.transaction(force_rollback=True):
                deleted = self.db.execute(f"DELETE FROM t WHERE {condition} RETURNING id", [Decimal(3)])
                self.assertEqual(deleted.fetchall(), [(wanted,)])

    def test_a_string_is_not_rounded_to_the_digits_of_a_literal_in_restored_sql(self):
        for condition in "s = 2.5", "s::varchar = 2.5", "s = ANY ('{2.5}'::numeric(2, 1)[])", "j->>'p' > 2.5":
            with self.subTest(condition), self.db.transaction():
                self.db.execute("SET LOCAL check_function_bodies = off")
                self.assertEqual(self.db.execute(f"SELECT id FROM t WHERE {condition}").fetchall(), [(1,)])

    def test_a_later_place_gives_a_parameter_its_type(self):
        for later in "$1::timestamptz", "date_trunc('day', $1)":
            result = run(self.db, f"SELECT $1 - interval '1 hour' < now(), {later}", [b"2020-01-01"], [0])
            self.assertEqual(result.get_value(0, 0), b"t")

    def test_a_real_that_underflows_is_stored_as_zero(self):
        self.assertEqual(self.db.execute("UPDATE t SET r = %s WHERE id = 2 RETURNING r", ["1e-50"]).fetchall(), [(0,)])


if __name__ == "__main__":
    main()
