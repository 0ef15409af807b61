"""Random schemas survive pg_dump with psql, and our own dump, with default settings: the same catalog and the same rows.

    random_dumps.py CNOSDB_BINARY [SCHEMAS [SEED]]

The dump of the schemas that use nothing of CnosDB's own is restored into PostgreSQL too.
"""

import difflib
import pathlib
import random
import shutil
import subprocess
import sys

import node
import psycopg
import servers

TOOLS = pathlib.Path(servers.postgres_binaries())
TEXTS = ["'a'", "'it''s'", r"E'tab\t\\ é\n'", "'*/ %2A /*'"]
# The types of fields of all series tables, with values.
PLAIN = {
    "bigint": ["-9223372036854775808", "7"],
    "integer": ["3"],
    "double precision": ["0.1", "1e-300", "'NaN'"],
    "boolean": ["true", "false"],
    "text": [*TEXTS, "''"],
    "varchar(20)": TEXTS,
}
EXACT = {
    "numeric(8, 2)": ["1.5", "-0.01"],
    "numeric(30, 12)": ["'123456789012345678.000000000001'"],
    "numeric": ["1.50", "-3"],
    "cnosdb_numeric": ["'1.50'", "'0.000000000014'"],
    "jsonb": ["""'{"a": [1, null]}'"""],
    "json": ["""'{"b":1,  "a":2}'"""],
    "date": ["'2026-02-28'"],
    "uuid": ["'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"],
    "bytea": [r"'\x00ff'"],
    "interval": ["'1 mon -2 days 03:00:00.5'"],
    "time": ["'12:30:00.25'"],
    "integer[]": ["'{1,NULL}'", "'{}'"],
    "text[]": [r"""'{"a,b","c\\d"}'"""],
}
OF_SERIES = {"BIGINT UNSIGNED": ["18446744073709551615"], "GEOMETRY(POINT, 0)": ["'POINT(1 2)'"], "BIGINT CODEC(DELTA)": ["5"]}
OF_DEFINED = {
    "smallint": ["-2"],
    "real": ["0.1"],
    "char(3)": ["'ab'"],
    "timestamp": ["'2026-03-29 02:30:00.123456'"],
    "timestamptz(3)": ["'2026-10-25 00:30:00.123Z'"],
    "numeric[]": ["'{1.50,2}'"],
    "numeric(50, 20)": ["'1e29'"],
    "mood": ["'low'", "'it''s'"],
    "mood[]": ["'{low}'"],
}
OF_ORDINARY = {"numeric": ["1.50", "1.4e-11", "'NaN'"], "timestamptz": ["'infinity'", "'9999-01-01 00:00Z'"], "timestamp[]": ["'{1000-01-01}'"]}
# It gives an expression the rules of 0.5.0, whose indexes keep the settings of their creator.
OLD = "/* cnosdb.dialect = cnosdb */"
NAMES = ["{}", "{}", "Up {}", 'q"{}', "b\\{}", "{}*/%"]
CATALOG = """
SELECT table_schema, table_name, column_name, ordinal_position, data_type, udt_name, numeric_precision, numeric_scale,
  character_maximum_length, is_nullable, is_identity FROM information_schema.columns WHERE table_schema LIKE 's\\_%';
SELECT relnamespace::regnamespace::text, relname, relkind, reloptions::text, obj_description(oid, 'pg_class') FROM pg_class
  WHERE relnamespace::regnamespace::text LIKE 's\\_%';
SELECT pubname, schemaname, tablename FROM pg_publication_tables;
SELECT schemaname, sequencename, last_value FROM pg_sequences
"""


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


class Schema:
    """The statements that make one schema. It `is_portable` if PostgreSQL has all that it uses."""

    def __init__(self, draw, number):
        self.draw, self.name, self.count = draw, f"s_{number}", 0
        self.is_portable = number % 2 == 0
        self.tables, self.parent = [], None
        self.statements = [f"CREATE SCHEMA {self.name}", f"SET search_path = {self.name}"]
        self.add("SET TIME ZONE 'Europe/Berlin'" if draw.random() < 0.5 else "RESET TIME ZONE")
        self.add("CREATE TYPE mood AS ENUM ('low', 'it''s')")
        self.add("CREATE FUNCTION third(n numeric) RETURNS text LANGUAGE sql AS $$SELECT (n / 3.0)::text$$")
        self.add("CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RETURN NEW; END$$")
        kinds = [self.series, self.keyless, self.plain, self.hypertable, self.ordinary, self.ordinary]
        for kind in kinds + draw.choices(kinds, k=2):
            kind(self.new_name("t"))
        for table in draw.sample(self.tables, 2):
            self.add(f"COMMENT ON TABLE {table} IS {draw.choice(TEXTS)}", f"GRANT {draw.choice(['READ', 'ALL'])} ON {table} TO clerk")
        self.add(f"CREATE PUBLICATION {self.name} FOR TABLE {self.parent}")
        self.add("CREATE SEQUENCE tickets INCREMENT BY -2 CYCLE", "SELECT setval('tickets', -7)")

    def add(self, *statements):
        self.statements += statements

    def maybe(self, text, chance=0.4):
        return text if self.draw.random() < chance else ""

    def new_name(self, prefix):
        self.count += 1
        return quoted(self.draw.choice(NAMES).format(f"{prefix}{self.count}"))

    def columns(self, types):
        """Returns some columns: the definition of each, and its values, by name."""
        chosen = {}
        for kind in self.draw.sample(sorted(types), self.draw.randint(1, 4)):
            chosen[self.new_name("c")] = kind, types[kind]
        return chosen

    def create(self, table, fixed, columns, rest="", keys=None):
        """Creates and fills a table. `keys` has the values of each row for the columns among `fixed`."""
        listed = [f"{name} {kind}" for name, (kind, _) in columns.items()]
        self.add(f"CREATE TABLE {table} ({', '.join(fixed[:-1] + listed + fixed[-1:])}) {rest}")
        self.tables.append(table)
        for row in range(self.draw.choice([0, 3, 3]) if keys else 0):
            values = keys(row) | {name: self.draw.choice([*all, "NULL"][: len(all) + bool(at)]) for at, (name, (_, all)) in enumerate(columns.items())}
            self.add(f"INSERT INTO {table} ({', '.join(values)}) VALUES ({', '.join(values.values())})")

    def instant(self, row):
        return f"'2026-01-0{row + 1} 00:00:00.{'123456' if self.is_portable else '123456789'}Z'"

    def series(self, table):
        columns = self.columns(PLAIN | self.draw.choice([{}, EXACT, OF_SERIES]))
        tags = self.draw.choice([["TAGS(k)"], ["TAGS(k, other)"], ["k bigint", "CONSTRAINT named_" + str(self.count) + " PRIMARY KEY (time, k)"]])
        tags = ["TAGS(k)"] if self.is_portable and "other" in tags[0] else tags
        self.create(table, tags, columns, "USING series", lambda row: {"time": self.instant(row), "k": "'1'"})
        if not self.is_portable and self.maybe("view"):
            query = f"SELECT time_bucket('1 day', time) AS day, k, count({next(iter(columns))}) AS n FROM {table} GROUP BY 1, 2"
            self.add(f"CREATE MATERIALIZED VIEW {self.new_name('m')} AS {query}")

    def keyless(self, table):
        columns = self.columns(PLAIN | self.draw.choice([{}, EXACT, OF_SERIES]))
        self.create(table, ["time timestamptz"], columns, "USING series", lambda row: {"time": self.instant(row // 2)})

    def plain(self, table):
        """Makes a table whose kind may follow from its columns alone."""
        time = self.draw.choice([[], ["time timestamptz"]])
        self.create(table, time, self.columns(PLAIN), self.draw.choice(["", "", "USING heap", "USING series"]))

    def hypertable(self, table):
        time, key = self.new_name("ts"), self.maybe("key", 0.5)
        options = ["tsdb.hypertable", f"tsdb.partition_column = '{time[1:-1].replace(chr(34) * 2, chr(34))}'"]
        options += filter(None, map(self.maybe, ["tsdb.segmentby = 'k'", "tsdb.chunk_interval = '1 day'", "tsdb.drop_after = '200 years'"]))
        fixed = [f"{time} {self.draw.choice(['timestamptz', 'timestamp', 'date'])} NOT NULL", "k text NOT NULL"]
        fixed += [f"PRIMARY KEY ({time}, k)"] if key else ["CHECK (k <> '')"]
        columns = self.columns(PLAIN | EXACT | OF_DEFINED)
        self.create(table, fixed, columns, f"WITH ({', '.join(options)})", lambda row: {time: f"'2026-01-0{row + 1}'", "k": "'a'"})

    def ordinary(self, table):
        columns = self.columns(PLAIN | EXACT | OF_DEFINED | OF_ORDINARY)
        number = self.draw.choice(["serial", "bigint GENERATED BY DEFAULT AS IDENTITY (START WITH 5)"])
        fixed = [f"id {number}", "n numeric DEFAULT 1 / 8.0 CHECK (n * 0.1 > 0)", "day text"]
        fixed += filter(None, map(self.maybe, ["time timestamptz", "g text GENERATED ALWAYS AS (to_hex(-id)) STORED"]))
        fixed += [f"parent bigint REFERENCES {self.parent} ON DELETE SET NULL"] if self.parent else []
        self.create(table, [*fixed, "PRIMARY KEY (id)"], columns, "USING heap", lambda row: {"day": f"'2026-01-0{row + 1}'"})
        self.parent = table
        key = self.draw.choice(["lower(day)", "n DESC NULLS LAST, id"] + ([] if self.is_portable else [f"{OLD} (day::date)"]))
        self.add(f"CREATE UNIQUE INDEX {self.new_name('i')} ON {table} ({key}) {self.maybe('WHERE n > 0.01')}")
        self.add(f"CREATE VIEW {self.new_name('v')} AS SELECT id, n * 1.50 AS more, third(n), 1.50 AS fixed FROM {table}")
        if self.maybe("trigger"):
            self.add(f"CREATE TRIGGER keeps BEFORE UPDATE ON {table} FOR EACH ROW EXECUTE FUNCTION keep()")


def run(*command, given=None):
    done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done.stdout


def psql(url, script):
    return run(TOOLS / "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose", "-f", "-", url, given=script)


def cli(server, *arguments, given=None):
    return run(server.cli, "-h", "127.0.0.1", "-p", str(server.port), *arguments, given=given)


def tables_of(schemas):
    return [f"{one.name}.{table}" for one in schemas for table in one.tables]


def contents(server, schemas):
    """Returns the catalog, our dump of it without what only it has, and the rows of all tables and views."""
    with server.connect() as db:
        lines = [line for (line,) in db.execute("SHOW DDL") if not line.startswith(("ALTER TENANT", "CREATE USER"))]
        # pg_dump adds parentheses to expressions.
        lines = [line.replace("(", "").replace(")", "") for line in lines]
        views = db.execute(r"SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('v', 'm') AND relnamespace::regnamespace::text LIKE 's\_%'")
        relations = tables_of(schemas) + [name for (name,) in views]
    rows = "".join(f"SELECT {psycopg.sql.quote(name)}, * FROM {name};" for name in relations)
    script = f"SET timestamp_precision = 9; {CATALOG}; {rows}"
    return sorted(lines + psql(server.url, script).splitlines())


def same(what, found, wanted):
    assert found == wanted, "\n".join([what, *difflib.unified_diff(wanted, found, "wanted", "found", n=0, lineterm="")])


def through_pg_dump(source, target):
    psql(target.url, "CREATE ROLE clerk;" + run(TOOLS / "pg_dump", source.url))


def through_own_dump(source, target, tables):
    """Goes the way of docs/operate/backup.md."""
    psql(source.url, "".join(f"COPY INTO 'dump/{at}.parquet' FROM {table};" for at, table in enumerate(tables)))
    cli(target, "restore-dump-ddl", "-", given=cli(source, "dump-ddl"))
    shutil.copytree(source.folder / "data/files", target.folder / "data/files", dirs_exist_ok=True)
    psql(target.url, "".join(f"COPY INTO {table} FROM 'dump/{at}.parquet';" for at, table in enumerate(tables)))


def check_in_postgresql(source, schemas):
    counts = "".join(f"SELECT count(*) FROM {table};" for table in tables_of(schemas))
    with servers.postgres() as judge:
        psql(judge, "CREATE ROLE clerk;" + run(TOOLS / "pg_dump", *(f"--schema={one.name}" for one in schemas), source.url))
        assert psql(judge, counts) == psql(source.url, counts)


def main(binary, count="4", seed="1"):
    draw = random.Random(int(seed))
    schemas = [Schema(draw, number) for number in range(int(count))]
    with node.started(binary) as source:
        with source.connect() as db:
            db.execute("CREATE ROLE clerk")
            for statement in (statement for one in schemas for statement in one.statements):
                try:
                    db.execute(statement)
                except psycopg.Error as error:
                    raise AssertionError(statement) from error
        wanted = contents(source, schemas)
        with node.started(binary) as target:
            through_pg_dump(source, target)
            same("pg_dump", contents(target, schemas), wanted)
        with node.started(binary) as target:
            through_own_dump(source, target, tables_of(schemas))
            same("our dump", contents(target, schemas), wanted)
        check_in_postgresql(source, [one for one in schemas if one.is_portable])
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
