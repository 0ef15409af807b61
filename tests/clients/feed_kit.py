"""What the tests of subscriptions and publications share: tables of every kind, random changes, and a network."""

import collections
import contextlib
import random
import socket
import socketserver
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import psycopg
import servers

SESSION = "-c search_path=d"
HYPERTABLE = "WITH (timescaledb.hypertable, timescaledb.partition_column = 'time')"
#: The columns of each table, and what follows them in CnosDB.
TABLES = {
    "series": ("time timestamptz, k text, n bigint, s text, PRIMARY KEY (time, k)", "USING series"),
    "keyless": ("time timestamptz NOT NULL, k text, n bigint, s text", "USING series"),
    "hyper": ("time timestamptz, k text, n int, s text, PRIMARY KEY (time, k)", HYPERTABLE),
    "events": ("time timestamptz NOT NULL, k text, n int, s text", HYPERTABLE),
    "plain": ("time timestamptz, k text, n int, s text, PRIMARY KEY (time, k)", "USING heap"),
}
TYPES = {
    "boolean": "t",
    "smallint": "-3",
    "real": "1.1",
    "double precision": "NaN",
    "numeric(9, 2)": "1.50",
    "numeric(30, 4)": "12345678901234567890.5",
    "numeric": "0.1000000000000000000000000000000000000000010",
    "varchar(9)": 'é"\\\n',
    "bytea": "\\x00ff",
    "date": "2024-02-29",
    "time": "23:59:59.5",
    "timestamp": "1999-12-31 23:59:59.000001",
    "timestamptz": "2030-01-01 00:00:00+02",
    "interval": "1 day 02:03:04",
    "uuid": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
    "jsonb": '{"a": [1, null]}',
    "int[]": "{1,NULL}",
    "text[]": '{"a,b",""}',
}
TYPED = "time timestamptz, k int, " + "".join(f"c{at} {name}, " for at, name in enumerate(TYPES)) + "PRIMARY KEY (time, k)"


def insert_typed(db, table, key):
    values = ", ".join(f"'{value}'" for value in TYPES.values())
    db.execute(f"INSERT INTO {table} VALUES ('2024-01-01', {key}, {values})")
    db.execute(f"INSERT INTO {table} (time, k) VALUES ('2024-01-02', {key})")


def create_tables(db):
    db.execute("; ".join(f"CREATE TABLE {name} ({columns}) {kind}" for name, (columns, kind) in TABLES.items()))


def random_statement(chance, table):
    """Returns a change of few keys, on three days around the start of a bucket."""

    def moment():
        return f"'2023-12-{chance.randint(18, 20)} 0{chance.randrange(3)}:00:00+00'"

    def key():
        return f"'{chance.choice('abcdef')}'"

    number = chance.randrange(1000)
    rows = ", ".join(sorted({f"({moment()}, {key()}, '{number}')" for _ in range(8)}))
    field = chance.choice("ns")
    conflict = f"ON CONFLICT (time, k) DO UPDATE SET {field} = excluded.{field}" if table in ("hyper", "plain") else ""
    statements = {
        f"INSERT INTO {table} (time, k, {field}) VALUES {rows} {conflict}": 12,
        f"UPDATE {table} SET n = coalesce(n, 0) + 1 WHERE k = {key()}": 3,
        f"UPDATE {table} SET k = 'moved{chance.getrandbits(40)}' WHERE k = {key()}": 1,
        f"DELETE FROM {table} WHERE k = {key()} AND time > {moment()}": 2,
        f"DELETE FROM {table} WHERE time = {moment()}": 1,
        f"DELETE FROM {table} WHERE n % 5 = {number % 5}": 1,
        f"TRUNCATE {table}; INSERT INTO {table} (time, k, n) VALUES {rows}": 0.5,
    }
    return chance.choices(list(statements), list(statements.values()))[0]


def change(db, seed, count):
    """Runs random statements, some of them together in a transaction."""
    chance = random.Random(seed)
    for _ in range(count):
        db.execute("; ".join(random_statement(chance, chance.choice(list(TABLES))) for _ in range(chance.choice([1, 1, 3]))))


@contextlib.contextmanager
def writing(nodes):
    """Changes rows meanwhile, through whichever node is up."""
    stop = threading.Event()

    def write():
        seed = 0
        while not stop.wait(0.02):
            seed += 1
            url = nodes[seed % len(nodes)].url
            with contextlib.suppress(psycopg.OperationalError), psycopg.connect(url, autocommit=True, options=SESSION) as db:
                change(db, seed, 5)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()


def contents(db, tables, columns="*", where="true"):
    """Counts the rows of tables."""
    found = collections.Counter()
    for table in tables:
        with contextlib.suppress(psycopg.errors.UndefinedTable):
            found.update(f"{table} {row!r}" for row in db.execute(f"SELECT {columns} FROM {table} WHERE {where}", prepare=False))
    return found


def eventually(ask, wanted=True, state=str, seconds=60):
    """Asks until the answer is the wanted one. `state` tells more if it never is."""
    deadline = time.monotonic() + seconds
    while (found := ask()) != wanted:
        if time.monotonic() > deadline:
            if isinstance(wanted, collections.Counter):
                found, wanted = list(found - wanted)[:5], list(wanted - found)[:5]
            raise AssertionError(f"{found} instead of {wanted}\n{state()}")
        threading.Event().wait(0.1)


class Relay(socketserver.ThreadingTCPServer):
    """One port for whichever of some URLs answers. It counts the bytes towards them, and can fail."""

    daemon_threads = True

    def __init__(self, stack, urls):
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.urls, self.port = urls, self.server_address[1]
        self.bytes, self.answers_to_lose, self.offline_after = 0, 0, float("inf")
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        stack.callback(self.server_close)
        stack.callback(self.shutdown)

    @contextlib.contextmanager
    def offline(self, after_bytes=0):
        self.offline_after = self.bytes + after_bytes
        try:
            yield
        finally:
            self.offline_after = float("inf")

    def finish_request(self, client, _):
        for url in self.urls():
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", urlsplit(url).port)) as server:
                threading.Thread(target=self.carry, args=[client, server, self.counts], daemon=True).start()
                return self.carry(server, client, self.answers)

    def counts(self, piece):
        self.bytes += len(piece)
        return self.bytes <= self.offline_after

    def answers(self, _):
        self.answers_to_lose -= 1
        return self.answers_to_lose < 0

    @staticmethod
    def carry(source, target, passes):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (piece := source.recv(1 << 16)) and passes(piece):
                target.sendall(piece)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def nginx(stack, url, bytes_max):
    """Starts nginx in front of a URL, and returns its address. It answers 413 to a larger body."""

    def command(folder, address):
        paths = "".join(f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        server = f"listen {address}; client_max_body_size {bytes_max}; location / {{ proxy_pass {url}; }}"
        with open(f"{folder}/settings", "w") as file:
            file.write(f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} server {{ {server} }} }}")
        return ["nginx", "-p", folder, "-e", "stderr", "-c", "settings"]

    return stack.enter_context(servers.http_server(command, "/ping")).removeprefix("http://")


def main():
    if not unittest.main(argv=[sys.argv[0], *sys.argv[2:]], exit=False).result.wasSuccessful():
        sys.exit(1)
    print("ok")
