"""The extreme values of each type stay what they are on every way in and out of each kind of table.

    value_routes.py CNOSDB_BINARY [CLASS]…

A route takes some columns and returns their rows. It gets all columns at once, and fewer only to find those that fail.
"""

import contextlib
import functools
import itertools
import json
import sys
import unittest

import clusters
import node
import psycopg
import requests
import servers
from adbc_driver_flightsql import DatabaseOptions, dbapi
from extremes import (
    BINARY,
    COMMON,
    RELATIONAL,
    ROWS,
    TEXT,
    WIDE,
    Judge,
    array_text,
    cells,
    literal,
    run,
)
from feed_kit import HYPERTABLE, eventually
from pods import main
from postgres_mode import MODE, tool

STACK, NUMBERS = contextlib.ExitStack(), itertools.count(1)
#: The format of a parameter, and whether the client declares its type.
PARAMETERS = {"untyped": (TEXT, False), "text": (TEXT, True), "binary": (BINARY, True)}
tearDownModule = STACK.close


@functools.cache
def postgres():
    return STACK.enter_context(servers.postgres(settings=["wal_retrieve_retry_interval=100"]))


@functools.cache
def receiver(settings):
    return STACK.enter_context(node.started(sys.argv[1], settings))


@functools.cache
def server(settings, tenant, node_count):
    cluster = STACK.enter_context(clusters.Cluster(sys.argv[1]))
    url = receiver(settings).http.replace("http", "cnosdb") + f"?tenant={tenant}"
    settings += f'[connections.cloud]\nurl = "{url}"\ntenants = ["{tenant}"]\n'
    for _ in range(node_count):
        member = clusters.Node(cluster, "meta,data,query", "")
        (member.folder / "settings.toml").write_text(settings)
        cluster.nodes.append(member)
        cluster.stack.callback(member.stop)
        member.start()
    return member


def names(columns):
    return ", ".join(column.name for column in columns)


def time_of(row):
    return f"2026-01-01 00:00:0{row}+00"


class SqlRoutes:
    """The table `source` has the values, and each route in fills `target` under a key of its own."""

    settings, tenant, node_count = "", "cnosdb", 1
    types, kind, options = COMMON | RELATIONAL, "TABLE", "USING heap"
    lacking = ()

    @classmethod
    def setUpClass(cls):
        cls.schema, cls.node = cls.__name__.lower(), server(cls.settings, cls.tenant, cls.node_count)
        cls.pg = cls.enterClassContext(psycopg.connect(postgres(), autocommit=True))
        cls.db, cls.judge = cls.node.connect(dbname=cls.tenant), Judge(cls.pg)
        cls.columns = [column for column in cls.judge.columns(cls.types) if column.type not in cls.lacking]
        for db, kind, options in (cls.pg, "TABLE", ""), (cls.db, cls.kind, cls.options):
            db.execute(f"CREATE SCHEMA {cls.schema}")
            db.execute(f"SET search_path = {cls.schema}")
            for table in "source", "target":
                db.execute(f"CREATE {kind} {table} ({cls.definition()}) {options}")
            db.execute(f"INSERT INTO source VALUES {cls.literals(cls.columns, 'source')}")

    @classmethod
    def definition(cls, default=lambda column: ""):
        columns = "".join(f"{column.name} {column.type} {default(column)}, " for column in cls.columns)
        return f"time timestamptz, k text, {columns} PRIMARY KEY (k, time)"

    @staticmethod
    def literals(columns, key, write=lambda column, value: literal(value)):
        rows = (", ".join(write(column, column.values[TEXT][row]) for column in columns) for row in range(ROWS))
        return ", ".join(f"('{time_of(row)}', '{key}', {values})" for row, values in enumerate(rows))

    def canonical(self, column, text):
        return self.judge.convert(column.type, text)

    def faults(self, route, columns):
        try:
            found = list(zip(*route(columns))) or [()] * len(columns)
            return [
                f"{column.type}: {str(values)[:200]}"
                for column, values in zip(columns, found, strict=True)
                if [self.canonical(column, text) for text in values] != [self.canonical(column, text) for text in column.values[TEXT]]
            ]
        except (psycopg.Error, dbapi.Error, ValueError, OSError) as error:
            if len(columns) == 1:
                return [f"{columns[0].type}: {str(error)[:200]!r}"]
            half = len(columns) // 2
            return self.faults(route, columns[:half]) + self.faults(route, columns[half:]) or [repr(error)]

    def check(self, route, *arguments, columns=None):
        with self.subTest(route.__name__, arguments=arguments):
            faults = self.faults(lambda columns: route(columns, *arguments), columns or self.columns)
            if faults:
                self.fail("\n" + "\n".join(faults))

    def check_write(self, write, *arguments, columns=None, db=None):
        @functools.wraps(write)
        def route(columns, *arguments):
            key = f"k{next(NUMBERS)}"
            write(columns, key, *arguments)
            return self.read(columns, db, f"target WHERE k = '{key}'")

        self.check(route, *arguments, columns=columns)

    def read(self, columns, db=None, table="source"):
        return cells(run(db or self.db, f"SELECT {names(columns)} FROM {table} ORDER BY time"))

    def send(self, sql, columns, row, way):
        sent, is_declared = PARAMETERS[way]
        oids = [column.oid * is_declared for column in columns]
        return run(self.db, sql, [column.values[sent][row] for column in columns], oids, sent)

    def send_arrays(self, sql, columns, rows, way):
        """Sends the values of some rows as one array for each column."""
        sent, is_declared = PARAMETERS[way]
        texts = ([None if text is None else text.decode() for text in column.values[TEXT][rows]] for column in columns)
        values = [self.judge.convert(f"{column.type}[]", array_text(text).encode(), received=sent) for column, text in zip(columns, texts)]
        return run(self.db, sql, values, [self.judge.oid(f"{column.type}[]") * is_declared for column in columns], sent)

    def scalars(self):
        return [column for column in self.columns if not column.type.endswith("]")]

    def test_literals_are_stored_and_sent_as_text_and_binary(self):
        def binary(columns):
            result = run(self.db, f"SELECT {names(columns)} FROM source ORDER BY time", received=BINARY)
            return [[self.judge.convert("text", value, result.ftype(at), BINARY) for at, value in enumerate(row)] for row in cells(result)]

        def casts(columns, key):
            rows = self.literals(columns, key, lambda column, value: f"{literal(value)}::{column.type}")
            self.db.execute(f"INSERT INTO target (time, k, {names(columns)}) VALUES {rows}")

        def selected(columns, key):
            self.db.execute(f"INSERT INTO target (time, k, {names(columns)}) SELECT time, '{key}', {names(columns)} FROM source")

        self.check(self.read)
        self.check(binary)
        self.check_write(casts)
        self.check_write(selected)

    def test_parameters_are_stored(self):
        def insert(columns, key, way, source):
            marks = ", ".join(f"${at + 1}" for at in range(len(columns)))
            for row in range(ROWS):
                values = source.format(f"'{time_of(row)}', '{key}', {marks}")
                self.send(f"INSERT INTO target (time, k, {names(columns)}) {values}", columns, row, way)

        def update(columns, key, way):
            self.db.execute(f"INSERT INTO target (time, k, c0) SELECT time, '{key}', true FROM source")
            marks = ", ".join(f"{column.name} = ${at + 1}" for at, column in enumerate(columns))
            for row in range(ROWS):
                self.send(f"UPDATE target SET {marks} WHERE k = '{key}' AND time = '{time_of(row)}'", columns, row, way)

        def unnest(columns, key, way):
            arrays = ", ".join(f"${at + 1}::{column.type}[]" for at, column in enumerate(columns))
            times = f"'{array_text(map(time_of, range(ROWS)))}'::timestamptz[]"
            sql = f"INSERT INTO target (k, time, {names(columns)}) SELECT '{key}', * FROM unnest({times}, {arrays})"
            self.send_arrays(sql, columns, slice(None), way)

        for way in PARAMETERS:
            self.check_write(insert, way, "VALUES ({})")
            self.check_write(insert, way, "SELECT {}")
            self.check_write(update, way)
            self.check_write(unnest, way, columns=self.scalars())

    def test_arguments_of_execute_are_stored(self):
        def execute(columns, key, is_declared):
            types = f"(timestamptz, {', '.join(column.type for column in columns)})" * is_declared
            marks = ", ".join(f"${at + 1}" for at in range(len(columns) + 1))
            self.db.execute(f"PREPARE {key} {types} AS INSERT INTO target (k, time, {names(columns)}) VALUES ('{key}', {marks})")
            for row in range(ROWS):
                self.db.execute(f"EXECUTE {key} ('{time_of(row)}', {', '.join(literal(column.values[TEXT][row]) for column in columns)})")

        self.check_write(execute, False)
        self.check_write(execute, True)

    def test_variables_are_stored(self):
        def declare(columns, key):
            variables = ", ".join(f"v_{column.name}" for column in columns)
            for row in range(ROWS):
                declarations = " ".join(f"v_{column.name} {column.type} := {literal(column.values[TEXT][row])};" for column in columns)
                insert = f"INSERT INTO target (time, k, {names(columns)}) VALUES ('{time_of(row)}', '{key}', {variables})"
                self.db.execute(f"DO $body$ DECLARE {declarations} BEGIN {insert}; END $body$")

        self.check_write(declare)

    def test_a_parameter_equals_its_value_and_no_other(self):
        def compare(columns, way, is_array):
            tests = ", ".join(f"{column.name} = {'ANY' * is_array} (${at + 1})" for at, column in enumerate(columns))
            sql = f"SELECT {tests} FROM source ORDER BY time"
            for row in range(ROWS):
                result = self.send_arrays(sql, columns, slice(row, row + 1), way) if is_array else self.send(sql, columns, row, way)
                matches = ([text for text, holds in zip(column.values[TEXT], tests) if holds == b"t"] for column, tests in zip(columns, zip(*cells(result))))
                yield [texts[0] if len(texts) == 1 else None for texts in matches]

        # A series table holds a `real` as a double.
        skipped = {"json", "point", "real" * ("series" in self.options)}
        for way, is_array in itertools.product(PARAMETERS, (False, True)):
            columns = self.scalars() if is_array else self.columns
            self.check(compare, way, is_array, columns=[column for column in columns if column.type.rstrip("[]") not in skipped])

    def test_copy_reads_and_writes_each_format(self):
        def copy(columns, key, form, direction):
            source, target = {"in": (self.pg, self.db), "out": (self.db, self.pg), "both": (self.db, self.db)}[direction]
            with source.cursor().copy(f"COPY (SELECT time, '{key}', {names(columns)} FROM source) TO STDOUT (FORMAT {form})") as rows:
                data = b"".join(rows)
            with target.cursor().copy(f"COPY target (time, k, {names(columns)}) FROM STDIN (FORMAT {form})") as rows:
                rows.write(data)

        for form in "text", "csv", "binary":
            self.check_write(copy, form, "in")
            # PostgreSQL reads binary values only of its own types, and a series table holds some as others.
            if form != "binary" or "series" not in self.options:
                self.check_write(copy, form, "out", db=self.pg)
        self.check_write(copy, "binary", "both")


class AllRoutes(SqlRoutes):
    """Adds the routes that have sessions of their own."""

    def post(self, path, body, accept="*/*", **parameters):
        parameters |= {"tenant": self.tenant, "db": self.schema}
        answer = requests.post(self.node.http + path, body, params=parameters, headers={"Accept": accept})
        if not answer.ok or b'{"error":' in answer.content:
            raise ValueError(answer.text[-300:])
        return answer.content

    def test_http_sends_and_imports_them(self):
        def script(columns):
            lines = self.post("/api/v1/script", f"SELECT {names(columns)} FROM source ORDER BY time").splitlines()
            return [[None if text is None else text.encode() for text in row] for line in lines for row in json.loads(line).get("rows", [])]

        def export_and_import(columns, key, accept, name):
            data = self.post("/api/v1/sql", f"SELECT time, '{key}' AS k, {names(columns)} FROM source", accept)
            self.post("/api/v1/import", data, name=name, table="target")

        self.check(script)
        # `/api/v1/sql` has its own spelling of arrays, bytes and years BC.
        columns = [column for column in self.scalars() if column.type not in ("bytea", "pg_catalog.date")]
        self.check_write(export_and_import, "application/csv", "rows.csv", columns=columns)
        self.check_write(export_and_import, "application/nd-json", "rows.ndjson", columns=columns)

    def test_flight_takes_back_what_it_sends(self):
        prefix = DatabaseOptions.RPC_CALL_HEADER_PREFIX.value
        headers = {f"{prefix}tenant": self.tenant, f"{prefix}database": self.schema}
        connection = self.enterContext(dbapi.connect(self.node.http.replace("http", "grpc"), db_kwargs=headers, autocommit=True))

        def flight(columns, key, is_bound):
            with connection.cursor() as cursor:
                cursor.execute(f"SELECT time, '{key}' AS k, {names(columns)} FROM source")
                rows = cursor.fetch_arrow_table()
                if is_bound:
                    marks = ", ".join(f"${at + 1}" for at in range(rows.num_columns))
                    cursor.executemany(f"INSERT INTO target (time, k, {names(columns)}) VALUES ({marks})", rows)
                else:
                    cursor.adbc_ingest("target", rows, mode="append")

        self.check_write(flight, False)
        self.check_write(flight, True)

    def test_pg_dump_restores_them(self):
        url = psycopg.conninfo.make_conninfo(self.node.url, dbname=self.tenant)
        for style in [], ["--column-inserts"]:
            tool("pg_dump", "--data-only", *style, "-t", f"{self.schema}.source", "-f", self.node.folder / "dump", url)
            dump = (self.node.folder / "dump").read_bytes().decode().replace(f"{self.schema}.source", f"{self.schema}.target")
            for db, address in (self.pg, postgres()), (self.db, url):
                db.execute("DELETE FROM target WHERE k = 'source'")
                tool("psql", "-v", "ON_ERROR_STOP=1", address, script=dump)
                self.check(self.read, db, "target WHERE k = 'source'")

    def test_the_dump_of_definitions_keeps_them_as_defaults(self):
        for row in range(ROWS):
            columns = self.definition(lambda column, row=row: f"DEFAULT {literal(column.values[TEXT][row])}")
            self.db.execute(f"CREATE TABLE defaults{row} ({columns}) {self.options}")
        dump = requests.get(f"{self.node.http}/api/v1/dump/sql/ddl", params={"tenant": self.tenant}).content.decode()
        for row in range(ROWS):
            self.db.execute(f"DROP TABLE defaults{row}")
            self.db.execute(next(text for text in dump.split(";\n") if f'"{self.schema}"."defaults{row}"' in text))
            self.db.execute(f"INSERT INTO defaults{row} (time, k) VALUES (now(), 'k')")
        self.check(lambda columns: [self.read(columns, table=f"defaults{row}")[0] for row in range(ROWS)])
        self.db.execute("; ".join(f"DROP TABLE defaults{row}" for row in range(ROWS)))

    def test_subscribers_get_them_as_copies_and_as_changes(self):
        schema, cloud = f"{self.schema}_feed", self.enterContext(receiver(self.settings).connect(dbname=self.tenant))
        for db in self.db, self.pg, cloud:
            db.execute(f"CREATE SCHEMA {schema}")
        self.pg.execute(f"CREATE TABLE {schema}.t ({self.definition()})")
        self.db.execute(f"CREATE TABLE {schema}.t ({self.definition()}) {self.options}")
        for key in "copied", "changed":
            self.db.execute(f"INSERT INTO {schema}.t VALUES {self.literals(self.columns, key)}")
            if key == "copied":
                self.db.execute(f"CREATE PUBLICATION {schema} FOR TABLE {schema}.t")
                self.db.execute(f"CREATE SUBSCRIPTION up ON {schema} DESTINATIONS ALL 'cloud'")
                url = psycopg.conninfo.make_conninfo(self.node.url, dbname=self.tenant)
                self.pg.execute(f"CREATE SUBSCRIPTION {schema} CONNECTION '{url}' PUBLICATION {schema}")
                self.addCleanup(self.pg.execute, f"DROP SUBSCRIPTION {schema}")
            for db in self.pg, cloud:
                count = functools.partial(row_count, db, f"{schema}.t", key)
                eventually(count, ROWS, lambda: self.subscriber_errors(cloud, schema))
                self.check(self.read, db, f"{schema}.t WHERE k = '{key}'")

    def subscriber_errors(self, cloud, schema):
        with contextlib.suppress(psycopg.errors.UndefinedTable):
            return cloud.execute(f"SELECT error FROM {schema}.cnosdb_changes_rejects").fetchall()
        return self.pg.execute("SELECT right(pg_read_file(current_setting('data_directory') || '/../log'), 700)").fetchall()


def row_count(db, table, key):
    with contextlib.suppress(psycopg.errors.UndefinedTable):
        return db.execute(f"SELECT count(*) FROM {table} WHERE k = '{key}'").fetchone()[0]


class Series(AllRoutes, unittest.TestCase):
    types, options = COMMON, "USING series"


class Ordinary(AllRoutes, unittest.TestCase):
    pass


class Hypertable(AllRoutes, unittest.TestCase):
    options = HYPERTABLE


class Temporary(SqlRoutes, unittest.TestCase):
    types, kind, options = COMMON, "TEMP TABLE", ""


class InMode:
    settings, tenant, types = MODE, "postgres", COMMON | RELATIONAL | WIDE
    # Only pg_dump writes the definitions of such a tenant.
    test_the_dump_of_definitions_keeps_them_as_defaults = None


class OrdinaryInMode(InMode, Ordinary):
    pass


class HypertableInMode(InMode, Hypertable):
    lacking = "timestamp with time zone[]", "timestamp without time zone[]"


class TemporaryInMode(InMode, Temporary):
    pass


class SeriesOnThreeNodes(Series):
    node_count = 3


class HypertableOnThreeNodes(HypertableInMode):
    node_count = 3


if __name__ == "__main__":
    main()
