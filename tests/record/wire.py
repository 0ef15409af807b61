"""Asks a server one statement, and returns all that a client learns from it."""

import contextlib
import dataclasses
import pathlib
import re
import select
import sys

import psycopg
from psycopg import pq

HERE = pathlib.Path(__file__).parent
sys.path.insert(0, str(HERE.parent / "clients"))
import servers

ANSWER_SECONDS_MAX = 60
# Stands for the SQLSTATE where the server ended the connection or did not answer.
LOST = "LOST"


@dataclasses.dataclass
class Answer:
    """A column is [name, OID, modifier]. `described` is what Describe said, `sent` what came with the rows."""

    parameters: list | None = None
    described: list | None = None
    sent: list | None = None
    rows: list | None = None
    tag: str | None = None
    sqlstate: str | None = None
    message: str | None = None


def text(value):
    return None if value is None else bytes(value).decode(errors="replace")


def columns(result):
    return [[text(result.fname(at)), result.ftype(at), result.fmod(at)] for at in range(result.nfields)]


def definitions(server):
    """Yields the statements of tables.sql for a kind of server."""
    for line in (HERE / "tables.sql").read_text().splitlines():
        only = re.match(r"([a-z, ]+): ", line)
        if not line.startswith("--") and (not only or server in only[1].split(", ")):
            yield line[only.end() :] if only else line


class Connection:
    def __init__(self, url):
        self.pg = pq.PGconn.connect(f"{url}?sslmode=disable".encode())
        if self.pg.status != pq.ConnStatus.OK:
            raise psycopg.OperationalError(text(self.pg.error_message))
        self.pg.notice_handler = lambda _: None

    def results(self, answer):
        """Returns the last result of the request that was sent, or None after putting its error into `answer`."""
        last = None
        while True:
            while self.pg.is_busy():
                if not select.select([self.pg.socket], [], [], ANSWER_SECONDS_MAX)[0]:
                    raise psycopg.OperationalError(f"no answer within {ANSWER_SECONDS_MAX} s")
                self.pg.consume_input()
            result = self.pg.get_result()
            if result is None:
                return None if answer.sqlstate else last
            last = result
            if result.status == pq.ExecStatus.FATAL_ERROR:
                answer.sqlstate = text(result.error_field(pq.DiagnosticField.SQLSTATE)) or LOST
                answer.message = text(result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or result.error_message)

    def describe(self, sql, types, answer):
        self.pg.send_prepare(b"", sql.encode(), types or None)
        if self.results(answer) is None:
            return
        self.pg.send_describe_prepared(b"")
        if (result := self.results(answer)) is not None:
            answer.parameters = [result.param_type(at) for at in range(result.nparams)]
            answer.described = columns(result)

    def execute(self, sql, values, answer):
        if values:
            self.pg.send_query_prepared(b"", [None if value is None else value.encode() for value in values])
        else:
            self.pg.send_query(sql.encode())
        if (result := self.results(answer)) is None:
            return
        answer.sent = columns(result)
        answer.rows = [[text(result.get_value(row, at)) for at in range(result.nfields)] for row in range(result.ntuples)]
        if re.match("INSERT|UPDATE|DELETE", tag := text(result.command_status) or ""):
            answer.tag = tag

    def ask(self, sql, types=(), values=(), describe=True, execute=True):
        """Runs a statement without parameters as a simple query. `values` may be a function of the described types."""
        answer = Answer()
        try:
            if describe:
                self.describe(sql, types, answer)
            if execute and not answer.sqlstate:
                self.execute(sql, values(answer.parameters) if callable(values) else values, answer)
        except psycopg.OperationalError as error:
            return Answer(sqlstate=LOST, message=str(error))
        return Answer(sqlstate=answer.sqlstate, message=answer.message) if answer.sqlstate else answer

    def run(self, sql):
        return self.ask(sql, describe=False)

    def require(self, sql):
        if (answer := self.run(sql)).sqlstate:
            raise SystemExit(f"the set-up failed: {sql}\n{answer.sqlstate} {answer.message}")


class Server(contextlib.ExitStack):
    """CnosDB, or PostgreSQL if there is no binary, with the tables of tables.sql. It is replaced when it is lost."""

    def __init__(self, binary=None, is_postgresql_mode=False):
        super().__init__()
        self.binary, self.is_postgresql_mode = binary, is_postgresql_mode

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def start(self):
        self.close()
        self.url = self.enter_context(servers.cnosdb(self.binary) if self.binary else servers.postgres())
        if self.is_postgresql_mode:
            administrator = Connection(self.url)
            administrator.require("CREATE TENANT app WITH mode = 'postgresql'")
            administrator.pg.finish()
        self.connection = self.connect("app" if self.is_postgresql_mode else "cnosdb")
        self.callback(self.connection.pg.finish)
        for statement in definitions("mode" if self.is_postgresql_mode else "cnosdb" if self.binary else "postgresql"):
            self.connection.require(statement)

    def connect(self, database):
        return Connection(self.url.removesuffix("cnosdb") + database)

    def ask(self, *arguments, **options):
        answer = self.connection.ask(*arguments, **options)
        if answer.sqlstate == LOST:
            self.start()
        return answer
