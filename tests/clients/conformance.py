"""Sends the same messages to a server and to PostgreSQL 15, and compares the answers: names, types, rows, tags, SQLSTATEs.

    conformance.py URL      starts a PostgreSQL of its own; prints what differs, and fails if anything does

Statements are in conformance.sql, one a line. Those with parameters are described, the others run.
"""

import pathlib
import re
import socket
import struct
import sys

from psycopg.conninfo import conninfo_to_dict

from servers import postgres

# Words of the planner and of Arrow, which no message may show.
INTERNAL = re.compile(rb"Internal error|Field \{|Utf8|Int64|Float64|DataFusion|Arrow|signature|__[a-z]")
# After this, PostgreSQL makes an ordinary table for `USING series`.
SERIES_AS_HEAP = "CREATE ACCESS METHOD series TYPE TABLE HANDLER heap_tableam_handler"


def text(value):
    return (value if isinstance(value, bytes) else value.encode()) + b"\0"


def message(kind, body=b""):
    return kind + struct.pack("!i", len(body) + 4) + body


def parse(sql, name="", oids=()):
    return message(b"P", text(name) + text(sql) + struct.pack(f"!h{len(oids)}i", len(oids), *oids))


def bind(name="", values=(), is_binary=False):
    sent = b"".join(struct.pack("!i", len(value)) + value.encode() for value in values)
    return message(b"B", b"\0" + text(name) + struct.pack("!hh", 0, len(values)) + sent + struct.pack("!hh", 1, is_binary))


def execute(portal="", rows=0):
    return message(b"D", b"P" + text(portal)) + message(b"E", text(portal) + struct.pack("!i", rows))


class Connection:
    """The bare protocol, so that no driver hides a difference."""

    def __init__(self, dsn, **options):
        where = conninfo_to_dict(dsn)
        host, port = where["host"], int(where.get("port", 5432))
        self.socket = socket.socket(socket.AF_UNIX if host.startswith("/") else socket.AF_INET)
        self.socket.settimeout(120)
        self.socket.connect(f"{host}/.s.PGSQL.{port}" if host.startswith("/") else (host, port))
        self.file, self.settings, self.position = self.socket.makefile("rb"), {}, None
        pairs = {"user": where["user"], "database": where["dbname"], **options}.items()
        self.greeting = self.send(message(b"", struct.pack("!hh", 3, 0) + b"".join(text(k) + text(v) for k, v in pairs) + b"\0"))

    def send(self, request, copied=b""):
        self.socket.sendall(request)
        answers = []
        while head := self.file.read(5):
            kind, body = chr(head[0]), self.file.read(struct.unpack("!i", head[1:])[0] - 4)
            if kind == "S":
                self.settings.update([body.decode().split("\0")[:2]])
            elif kind == "G" and copied is not None:
                self.socket.sendall(message(b"d", copied) + message(b"c"))
            elif kind not in "GKNR":
                answers.append((kind, self.compared(kind, body)))
            if kind == "Z":
                break
        return answers

    def compared(self, kind, body):
        """Returns the part of a message that must be the same."""
        if kind == "T":
            return [(name, int.from_bytes(oid, "big")) for name, oid in re.findall(rb"([^\0]*)\0.{6}(.{4}).{8}", body[2:], re.S)]
        if kind == "t":
            return struct.unpack(f"!{len(body) // 4}i", body[2:])
        if kind == "E":
            fields = {field[:1]: field[1:] for field in body.split(b"\0")}
            self.position = fields.get(b"P")
            return fields[b"C"], fields[b"M"] if INTERNAL.search(fields[b"M"]) else b""
        # Without the process id of a notification, and the newest version that the server knows.
        return body[4:] if kind in "Av" else body

    def query(self, sql, copied=b""):
        answers = self.send(message(b"Q", text(sql)), copied)
        # An error may be found before or after the columns are described.
        return answers[-2:] if any(kind == "E" for kind, _ in answers) else answers

    def extended(self, *messages):
        return self.send(b"".join(messages) + message(b"S"))


def statements(dsn):
    connection = Connection(dsn)
    for sql in pathlib.Path(__file__).with_suffix(".sql").read_text().splitlines():
        if "$1" in sql:
            yield sql, connection.extended(parse(sql), message(b"D", b"S\0"))
        elif sql and not sql.startswith("--"):
            yield sql, connection.query(sql)


def startup(dsn):
    connection = Connection(dsn, **{"_pq_.unknown": "1"})
    yield "an unknown option of the protocol", connection.greeting
    yield "reported settings", sorted(connection.settings.keys() - {"search_path"})
    for encoding, letter in [("'utf-8'", "é".encode()), ("LATIN1", b"\xe9"), ("WIN1252", b"\x80"), ("SQL_ASCII", b"e")]:
        connection = Connection(dsn, client_encoding=encoding)
        yield encoding, connection.settings["client_encoding"]
        yield encoding, connection.query(b"SELECT '%s' AS \"%s\", ascii('%s')" % (letter, letter, letter))
        yield encoding, connection.query("SELECT chr(26085)")
    yield from resets(dsn)


def resets(dsn):
    options = r"-c statement_timeout=7s -c default_transaction_read_only=on -c my.own=first -c search_path=a"
    connection = Connection(dsn, TimeZone="Asia/Tokyo", DateStyle="ISO, DMY", application_name="pool", options=options)
    others = {"TimeZone": "UTC", "DateStyle": "ISO, MDY", "application_name": "other", "statement_timeout": "1min"}
    others |= {"default_transaction_read_only": "off", "my.own": "second", "search_path": "b", "lock_timeout": "3s"}
    shown = "SELECT " + ", ".join(f"current_setting('{name}') AS s" for name in others)
    each = ["RESET {}", "SET {} TO DEFAULT", "SELECT set_config('{}', NULL, false)"]
    for reset in [["RESET ALL"], ["DISCARD ALL"], *([form.format(name) for name in others] for form in each)]:
        for statement in [*(f"SET {name} = '{value}'" for name, value in others.items()), *reset]:
            connection.query(statement)
        yield reset[0], connection.query(shown)
        yield f"the reports after {reset[0]}", [connection.settings.get(name) for name in others if name != "search_path"]
    yield "RESET that is rolled back", connection.query(f"SET my.own = 'kept'; COMMIT; BEGIN; RESET ALL; ROLLBACK; {shown}")[-3]
    yield "reset_val", connection.query("SELECT reset_val, source FROM pg_catalog.pg_settings WHERE name = 'statement_timeout'")


def parameters(dsn):
    connection = Connection(dsn)
    declared = {2950: "00000000-0000-0000-0000-000000000005", 1083: "04:05:06.5", 114: '{"a":1}', 3802: '{"a":1}', 1082: "2024-01-05"}
    cases = [("SELECT $1", [oid], [value]) for oid, value in declared.items()] + [
        ("SELECT coalesce($1, 5)", [], ["7"]),
        ("SELECT coalesce($1, v), n FROM m WHERE n = $2 OR $2 IS NULL", [], ["1.5", "2"]),
        ("SELECT g FROM generate_series(1, 2) g", [], []),
        ("SELECT g FROM generate_series(1, $1) g", [], ["2"]),
        ("SELECT g FROM generate_series($1::timestamptz, $2, '1 day') g", [], ["2024-01-05Z", "2024-01-06Z"]),
        ("SELECT * FROM json_to_recordset($1) AS r (a int, b text)", [], ['[{"a": 1, "b": "x"}]']),
        ("SELECT $1::timestamptz, $2::interval, $3::numeric(5, 2)", [], ["2024-01-05 01:02:03.456789Z", "1 day 02:00", "1.5"]),
        ("SELECT $1::date, $2::date", [], ["January 8, 1999", "2024-01-05 +02"]),
        ("SELECT $1 + 1, json_build_array(1), jsonb_build_array(1)", [], ["2"]),
        ("SELECT count(*) FROM m WHERE time BETWEEN $1 AND $2 AND time < $3", [], ["-infinity", "infinity", "9999-12-31"]),
        ("SELECT '{{1,2},{3,4}}'::int[]", [], []),
    ]
    for sql, oids, values in cases:
        for is_binary in (False, True):
            yield (sql, values), connection.extended(parse(sql, oids=oids), bind("", values, is_binary), execute())
    connection.query("SET datestyle = 'ISO, DMY'")
    yield "DateStyle", connection.extended(parse("SELECT $1::date, $2::timestamptz"), bind("", ["1/2/2024"] * 2), execute())


def named_statements(dsn):
    connection = Connection(dsn)
    for forget in ("DEALLOCATE s", "DEALLOCATE ALL", "DISCARD ALL"):
        yield "a name in use", [connection.extended(parse("SELECT $1::int", "s")) for _ in range(2)]
        yield forget, [connection.query(sql) for sql in ("PREPARE s AS SELECT 1", "EXECUTE s (4)", forget)]
        yield forget, connection.extended(bind("s", ["1"]))
    connection.query("BEGIN; DECLARE c CURSOR FOR SELECT n FROM m ORDER BY n")
    yield "a cursor is a portal", [connection.extended(execute("c", rows)) for rows in (1, 0)]


def positions(dsn):
    connection = Connection(dsn)
    for sql in ("SELECT 1 FROM nope", "SELECT n,\n nope FROM m", "SELECT 'é', nope(1)", "SELEC 1", "SELECT 1 FROM m WHERE )"):
        yield sql, (connection.query(sql), connection.position)


def copies(dsn):
    connection = Connection(dsn)
    connection.query("CREATE TABLE c (time timestamptz PRIMARY KEY, s text) USING series")
    for options, rows in [
        ("FORCE_NULL (s)", b'2024-01-01,""\n'),
        ("FORCE_NOT_NULL (s)", b"2024-01-02,\n"),
        ("HEADER MATCH", b"time,s\n2024-01-03,a\n"),
        ("HEADER MATCH", b"time,other\n2024-01-04,a\n"),
        ("ENCODING 'LATIN1'", b"2024-01-05,\xe9\n"),
    ]:
        yield options, connection.query(f"COPY c FROM STDIN (FORMAT csv, {options})", rows)
    for options in ("FORCE_QUOTE (s)", "FORCE_QUOTE *, HEADER", "ENCODING 'LATIN1'"):
        yield options, connection.query(f"COPY (SELECT * FROM c ORDER BY time) TO STDOUT (FORMAT csv, {options})")
    pipeline = [parse("COPY c FROM STDIN"), bind(), execute(), message(b"d", b"2024-02-01\tcopied\n"), message(b"c")]
    pipeline += [parse("INSERT INTO c VALUES ('2024-02-02', 'inserted')"), bind(), execute(), message(b"S")]
    yield "a statement after COPY in a pipeline", connection.send(b"".join(pipeline), copied=None)
    yield "the rows of that pipeline", connection.query("SELECT s FROM c WHERE time >= '2024-02-01' ORDER BY time")
    connection.query("CREATE TABLE piped (id int PRIMARY KEY)")
    for table, row in ("c", b"2024-03-01\tundone\n"), ("piped", b"2\n"):
        pipeline = [parse("INSERT INTO piped VALUES (1)"), bind(), execute()]
        pipeline += [parse(f"COPY {table} FROM STDIN"), bind(), execute(), message(b"d", row), message(b"c")]
        pipeline += [parse("INSERT INTO piped VALUES (1)"), bind(), execute(), message(b"S")]
        yield "an error after COPY in a pipeline", connection.send(b"".join(pipeline), copied=None)
        yield "it undoes the pipeline", connection.query("SELECT id::text FROM piped UNION ALL SELECT s FROM c WHERE s = 'undone'")


def compare(url, judge):
    Connection(judge).query(SERIES_AS_HEAP)
    differences = 0
    for checks in (statements, startup, parameters, named_statements, positions, copies):
        for (what, expected), (_, found) in zip(checks(judge), checks(url), strict=True):
            if found != expected:
                differences += 1
                print(f"{what}\n    PostgreSQL: {expected}\n    here:       {found}", file=sys.stderr)
    return differences


if __name__ == "__main__":
    with postgres() as started:
        if count := compare(sys.argv[1], started):
            sys.exit(f"{count} answers differ")
    print("ok")
