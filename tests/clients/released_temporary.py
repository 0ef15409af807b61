"""Temporary tables answer as those of 0.2.0 did, in the default dialect.

    CNOSDB_OLD_BINARY=BINARY_OF_0.2.0 released_temporary.py CNOSDB_BINARY

Both servers run the same statements: each kind of value goes into each type of column by VALUES,
SELECT, UPDATE and a parameter. What succeeds in the release must give the same tag, columns and
rows. `sqllogictest/cases/temporary.slt` has a case of each kind, which needs no released binary.
The catalogs of 0.2.0 left out UNIQUE and the given names of keys, so these are not compared.
"""

import re
import sys

import psycopg
import servers
from clusters import old_binary

TYPES = """smallint; int; bigint; tinyint; int unsigned; bigint unsigned; real; double; float;
    float(10); numeric; numeric(8,2); numeric(50,5); bool; text; string; varchar; varchar(4); char;
    char(4); name; oid; date; time; timestamp; timestamp(0); timestamp(3); timestamp(6);
    timestamptz; interval"""
# These types of columns come only from queries.
COMPUTED = """ARRAY[1]; ARRAY['a']; ARRAY[1.5]; 'a'::bytea; NULL; '{}'::jsonb; gen_random_uuid();
    to_timestamp_micros(1); now() - now(); 'a'::char(3); ROW(1, 'a')"""
VALUES = r"""NULL; 0; 7; -7; 1700000000; 1700000000000000000; 2.5; 1.005; 1.50; 1e3; 007; 3 + 4;
    7::smallint; 7::int; 7::bigint; 7::bigint unsigned; length('abc'); 2.5::real; 2.5::float8;
    1.7e18::float8; 1.005::float8; 0.1::real; 'NaN'::float8; 2.5::numeric(4,1); true; '7'; ' 7 ';
    '2.5'; '1e3'; ''; 'ab '; 'yes'; '7'::text; '2026-01-02'; '2026-01-02 03:04:05.678912345+05';
    '03:04:05.678912345'; '1 day'; '{1,2}'; '[1,2]'; '\x41'; date '2026-01-02'; time '03:04:05.6';
    timestamp '2026-01-02 03:04:05.678912345'; timestamptz '2026-01-02 23:04:05.678912345Z';
    interval '1 day 2 hours'; 'A'::bytea; ARRAY[1,2]; ARRAY[2.7]; ARRAY[true]; '7'::jsonb;
    ROW(2, 'b')"""
FORMS = "INSERT INTO t VALUES ({})", "INSERT INTO t SELECT {}", "UPDATE t SET a = {}"
# The OID of a type, and a text.
PARAMETERS = [(0, "7"), (0, "2.5"), (0, "2026-01-02 03:04"), (21, "7"), (23, "7"), (20, "7")]
PARAMETERS += [(701, "2.5"), (1700, "2.5"), (25, "7"), (16, "t"), (1184, "2026-01-02 23:04Z")]
# Where 0.2.0 stored a wrong value: patterns of the column and of the value. docs/upgrade.md has each.
CORRECTED = [
    (r"a (smallint|int|bigint|bigint unsigned|oid)\)", r"\(701"),  # Halves round to even.
    (r"a numeric(\(8,2\))?\)", r"1\.005|1\.7e18|0\.1::real"),  # A float gets no further digits.
    (r"a (date|time)\)", r"\(1184"),  # The session's zone counts.
    (r"interval|now\(\) -", r"(\(0, )?'2026"),  # A date is no interval.
    (r"ARRAY", r"'[^']*'(::text|::jsonb)?$|\((0|25|1700),"),  # A text is read as an array.
    (r"ARRAY\[1\]", r"ARRAY\[2\.7"),  # Elements are rounded.
    (r"bytea", r"-?\d|length|\(2[013],"),  # An integer is no bytes.
]
CATALOGS = """
    SELECT attname, atttypid, atttypmod, attnotnull, format_type(atttypid, atttypmod)
      FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0;
    SELECT column_name, data_type, is_nullable, character_maximum_length, numeric_precision,
      datetime_precision FROM information_schema.columns WHERE table_name = 't';
    DESCRIBE t; SELECT * FROM t"""
DEFINITIONS = """(a int PRIMARY KEY, b text UNIQUE NOT NULL); (a int, b text, PRIMARY KEY (b, a));
    (a int CONSTRAINT k PRIMARY KEY, b text, CONSTRAINT u UNIQUE (a, b)); (a int NULL, "B b" text);
    (a int UNIQUE DEFERRABLE, b text); (a int, b text, UNIQUE (a), UNIQUE (a));
    (a int, b text, CONSTRAINT t UNIQUE (a)); (a int, b text, UNIQUE (a DESC));
    (a int, b text, UNIQUE KEY k (a)); (a int NULL NOT NULL, b text); (a int, b text,);
    (a int PRIMARY KEY, b text PRIMARY KEY); (a int, b text, UNIQUE (a, a));
    (a int, ctid text); (a int, time text); (a int, tags text); (a int, xmin text);
    (a int(11), b character varying(3)) ON COMMIT PRESERVE ROWS; (LIKE plain); (LIKE series);
    (LIKE viewed); AS SELECT * FROM plain; AS SELECT * FROM series; AS VALUES (5, 'e');
    AS (SELECT 5 AS a, 'e'); AS TABLE plain; AS SELECT count(*) AS a, max(b) FROM plain;
    AS SELECT g AS a, 'x' AS b FROM generate_series(5, 9) g ORDER BY g DESC;
    AS SELECT g AS a, 'x' AS b, to_timestamp(g) FROM generate_series(5, 9) g ORDER BY g % 3, -g"""
USES = """INSERT INTO t VALUES (3, 'c'), (1, 'a'), (2, 'b'); UPDATE t SET a = a + 1; SELECT * FROM t;
    SELECT * FROM t WHERE a IN (2, 3, 4); SELECT * FROM t WHERE a > 0 LIMIT 1;
    UPDATE t x SET x.a = 0 WHERE x.a = 2; BEGIN; DELETE FROM pg_temp.t WHERE a = 3; SAVEPOINT s;
    TRUNCATE t; ROLLBACK TO s; SELECT * FROM t; ROLLBACK; SELECT * FROM t;
    SELECT relname FROM pg_class WHERE relpersistence = 't' AND relkind = 'r';
    SELECT conkey FROM pg_constraint WHERE conrelid = 't'::regclass AND contype = 'p'"""
SETUP = """SET TIME ZONE 'Europe/Berlin'; SET timestamp_precision = 9;
    CREATE TABLE plain (a int PRIMARY KEY, b varchar(3), c char(2), j jsonb, n numeric, u uuid);
    INSERT INTO plain VALUES (8, 'h', 'i', '1', 1.5); CREATE VIEW viewed AS SELECT a, b FROM plain;
    CREATE TABLE series (a bigint unsigned, TAGS(b)); INSERT INTO series VALUES (1, 'x', 9)"""
OTHERS = """CREATE TEMP TABLE k (a int PRIMARY KEY, b int UNIQUE); CREATE TEMP TABLE k_pkey (a int);
    CREATE TABLE k_b_key (a int PRIMARY KEY); SELECT * FROM k_b_key; DROP TABLE k_b_key;
    CREATE TEMP TABLE k1 (a int, CONSTRAINT pk PRIMARY KEY (a));
    CREATE TEMP TABLE k2 (a int, CONSTRAINT pk PRIMARY KEY (a));
    CREATE TEMP TABLE k3 (a int, CONSTRAINT plain UNIQUE (a)); SELECT a FROM plain;
    CREATE TEMP TABLE IF NOT EXISTS pk (z int); SELECT * FROM pk; DROP TABLE k1, k2, k3;
    CREATE LOCAL TEMPORARY TABLE l (a int); CREATE GLOBAL TEMP TABLE pg_temp.g (a int);
    INSERT INTO l (l.a) VALUES (1); INSERT l VALUES (2); INSERT INTO TABLE l VALUES (3);
    INSERT INTO l VALUES (5), (4) ORDER BY 1 LIMIT 1; INSERT INTO l (SELECT a + 10 FROM l);
    WITH w AS (SELECT 20) INSERT INTO l SELECT * FROM w; INSERT INTO l VALUES ((SELECT 21));
    UPDATE l SET a = (SELECT max(a) FROM l) WHERE a = 1; UPDATE l SET a = row_number() OVER ();
    SELECT * FROM l FOR UPDATE; COPY l TO STDOUT; COPY l (a) TO STDOUT (FORMAT csv, HEADER);
    PREPARE p AS INSERT INTO l VALUES ($1); EXECUTE p(2.5); EXECUTE p('4'); SELECT * FROM l;
    BEGIN READ ONLY; INSERT INTO l VALUES (1); DELETE FROM l; COMMIT;
    BEGIN; DROP TABLE l; CREATE TEMP TABLE l (b text); ROLLBACK; SELECT * FROM l;
    BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO l SELECT a FROM series;  COMMIT;
    SELECT 1 AS a INTO TEMP i; ANALYZE l; VACUUM l; SHOW TABLES; SHOW COLUMNS FROM l;
    SHOW CREATE TABLE l; SHOW DATABASES; TRUNCATE l, g RESTART IDENTITY CASCADE;
    SELECT nspname FROM pg_namespace ORDER BY 1; SELECT current_schemas(true);
    SELECT * FROM pg_tables WHERE tablename = 'l';
    SELECT * FROM information_schema.tables WHERE table_name = 'l';
    CREATE TABLE from_temporary (LIKE l); DESCRIBE from_temporary;
    CREATE TEMP TABLE plain AS SELECT a FROM plain; DROP TABLE plain; SELECT b FROM plain;
    DROP TABLE IF EXISTS g, nothing, from_temporary; DISCARD TEMP; DROP TABLE IF EXISTS l"""


def split(text):
    return [" ".join(one.split("\n")).strip() for one in text.split(";")]


def answer(connection, sql, parameter):
    """Returns the tag, the columns and the rows, or the SQLSTATE."""
    wire, copied = connection.pgconn, []
    if parameter == "described":
        result = wire.prepare(b"", sql.encode())
        if result.status == psycopg.pq.ExecStatus.COMMAND_OK:
            return [wire.describe_prepared(b"").param_type(0)]
    elif parameter:
        result = wire.exec_params(sql.encode(), [parameter[1].encode()], [parameter[0]])
    else:
        result = wire.exec_(sql.encode())
    if result.status == psycopg.pq.ExecStatus.COPY_OUT:
        while (line := wire.get_copy_data(0))[0] > 0:
            copied.append(bytes(line[1]))
        [result] = iter(wire.get_result, None)
        return result.command_status, [], copied
    if state := result.error_field(psycopg.pq.DiagnosticField.SQLSTATE):
        return state.decode()
    places = range(result.nfields)
    columns = [(result.fname(at), result.ftype(at), result.fmod(at)) for at in places]
    rows = [[result.get_value(row, at) for at in places] for row in range(result.ntuples)]
    return result.command_status, columns, rows


class Comparison:
    def __init__(self, released, present):
        self.servers = [psycopg.connect(url, autocommit=True) for url in (released, present)]
        self.count = self.differences = 0

    def run(self, sql, about="", parameter=None):
        """Returns whether the statement succeeds in both, with one answer."""
        old = answer(self.servers[0], sql, parameter)
        if isinstance(old, str):
            return False
        new = answer(self.servers[1], sql, parameter)
        self.count += 1
        if old != new:
            self.differences += 1
            parts = new if isinstance(new, str) else [it for it in zip(old, new) if it[0] != it[1]]
            print(about, sql[:60], parameter or "", parts, sep=" | ")
        return old == new

    def run_all(self, text, about=""):
        for sql in split(text):
            self.run(sql, about)

    def assignments(self, definition):
        self.run_all(CATALOGS, definition)
        # 0.2.0 read the parameter of an array as one element, and that of a numeric as a double.
        if not re.search(r"ARRAY|a numeric", definition):
            for form in FORMS:
                self.run(form.format("$1"), definition, "described")
        given = [(value, None) for value in split(VALUES)] + [("$1", it) for it in PARAMETERS]
        for value, parameter in given:
            if any(re.search(of, definition) and re.match(it, str(parameter or value)) for of, it in CORRECTED):
                continue
            for form in FORMS:
                if form.startswith("UPDATE"):
                    self.run("INSERT INTO t VALUES (NULL)")
                if self.run(form.format(value), definition, parameter):
                    self.run("SELECT * FROM t", f"{definition} | {form.format(value)} {parameter or ''}")
                self.run("TRUNCATE t")

    def tables(self, definitions):
        for definition in definitions:
            if self.run(f"CREATE TEMP TABLE t {definition}"):
                yield definition
            self.run("DISCARD TEMP")


def main():
    with servers.cnosdb(old_binary("0.2.0")) as released, servers.cnosdb(sys.argv[1]) as present:
        both = Comparison(released, present)
        both.run_all(SETUP)
        for definition in both.tables(split(DEFINITIONS)):
            both.run_all(f"{CATALOGS}; {USES}", definition)
        both.run_all(OTHERS)
        columns = [f"(a {name})" for name in split(TYPES)]
        columns += [f"AS SELECT {value} AS a LIMIT 0" for value in split(COMPUTED)]
        for definition in both.tables(columns):
            both.assignments(definition)
    print(f"{both.differences} of {both.count} statements differ")
    sys.exit(both.differences > 0 or both.count == 0)


if __name__ == "__main__":
    main()
