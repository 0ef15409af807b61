"""COPY INTO over a link to S3 that is slow or breaks: a proxy of this test stands in front of moto.

    links.py CNOSDB_BINARY SECONDS

A download and an upload are slowed down to SECONDS for one request; 0 leaves them out.
"""

import dataclasses
import http.client
import http.server
import logging
import math
import os
import sys
import tempfile
import threading
import time
import unittest

import boto3
import psycopg
import servers
import stores
from moto.server import ThreadedMotoServer

BINARY, SECONDS = sys.argv[1], float(sys.argv[2])
ROWS, NOTE = 3_000, "x" * 1_000
PIECE_BYTES = 16 << 10


@dataclasses.dataclass
class Transfer:
    """A request with a large body, or with a large answer."""

    method: str
    size: int
    #: The offset in the object at which a download begins.
    start: int
    is_cut: bool
    seconds: float = 0


class Link(http.server.BaseHTTPRequestHandler):
    """Passes requests on. It cuts the next `cuts` transfers in the middle, and each transfer takes `seconds`."""

    protocol_version = "HTTP/1.1"
    cuts, seconds, transfers = 0, 0, []
    #: The status and the code with which the next writes are refused.
    refusals = ()

    def forward(self):
        body = bytearray()
        if not self.move(int(self.headers.get("Content-Length", 0)), lambda _, size: body.extend(self.rfile.read(size))):
            return
        if self.command == "PUT" and Link.refusals:
            (status, code), *Link.refusals = Link.refusals
            content = f"<Error><Code>{code}</Code></Error>".encode()
            self.send_response_only(status)
            self.send_header("Content-Length", len(content))
            self.end_headers()
            self.wfile.write(content)
            return
        store = http.client.HTTPConnection(*moto.get_host_and_port())
        store.request(self.command, self.path, bytes(body), dict(self.headers))
        answer = store.getresponse()
        content = answer.read()
        store.close()
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            self.send_header(name, value)
        self.end_headers()
        self.move(len(content), lambda at, size: self.wfile.write(content[at : at + size]))

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    def move(self, size, move_piece):
        """Moves a body piece by piece. Returns whether it is whole."""
        if size < PIECE_BYTES:
            move_piece(0, size)
            return True
        start = int(self.headers.get("Range", "bytes=0-").removeprefix("bytes=").split("-")[0])
        transfer, begun = Transfer(self.command, size, start, Link.cuts > 0), time.monotonic()
        Link.cuts -= transfer.is_cut
        Link.transfers.append(transfer)
        end = size // 2 if transfer.is_cut else size
        for at in range(0, end, PIECE_BYTES):
            piece = min(PIECE_BYTES, end - at)
            time.sleep(max(0, begun + Link.seconds * (at + piece) / size - time.monotonic()))
            transfer.seconds = time.monotonic() - begun
            move_piece(at, piece)
        self.close_connection |= transfer.is_cut
        return not transfer.is_cut


def export(name, rows=ROWS):
    query = f"SELECT to_timestamp(value) AS time, value AS n, '{NOTE}' AS note FROM generate_series(1, {rows}) AS g(value)"
    return db.execute(f"COPY INTO 's3://bucket/{name}' FROM ({query}) {CONNECTION}").rowcount


def load(name):
    return db.execute(f"COPY INTO notes FROM 's3://bucket/{name}' {CONNECTION}").rowcount


class Links(unittest.TestCase):
    def setUp(self):
        Link.cuts, Link.seconds, Link.transfers = 0, 0, []
        db.execute("TRUNCATE notes")

    def assert_loads(self, name):
        self.assertEqual(load(name), ROWS)
        found = db.execute(f"SELECT count(*), sum(n) FROM notes WHERE note = '{NOTE}'").fetchone()
        self.assertEqual(found, (ROWS, ROWS * (ROWS + 1) // 2))

    def assert_holds(self, name, rows):
        lines = s3.get_object(Bucket="bucket", Key=name)["Body"].read().decode().splitlines()[1:]
        self.assertEqual(sorted(line.split(",", 1)[1] for line in lines), sorted(f"{n + 1},{NOTE}" for n in range(rows)))

    def assert_slow_and_not_repeated(self):
        self.assertGreaterEqual(max(one.seconds for one in Link.transfers), SECONDS)
        self.assertEqual(sum(one.size for one in Link.transfers), s3.head_object(Bucket="bucket", Key="notes.csv")["ContentLength"])

    def test_a_download_that_is_cut_goes_on_where_it_ended(self):
        Link.cuts = 2
        self.assert_loads("notes.csv")
        first, second, third = Link.transfers[:3]
        for cut, resumed in (first, second), (second, third):
            self.assertTrue(cut.start < resumed.start <= cut.start + cut.size // 2, Link.transfers)

    def test_a_download_that_is_always_cut_is_an_error_that_names_the_file(self):
        Link.cuts = math.inf
        with self.assertRaisesRegex(psycopg.errors.IoError, "notes.csv"):
            load("notes.csv")

    def test_parts_of_an_upload_have_one_size_and_a_cut_one_is_sent_again(self):
        Link.cuts = 1
        self.assertEqual(export("parts.csv", 34_000), 34_000)
        cut, *parts, last = (one.size for one in Link.transfers)
        self.assertEqual(parts, [cut, cut])
        self.assertTrue(last <= cut and cut >= 5 << 20, Link.transfers)
        self.assert_holds("parts.csv", 34_000)

    def test_only_refusals_that_pass_are_repeated(self):
        Link.refusals = [(400, "RequestTimeout"), (409, "ConditionalRequestConflict")]
        export("again.csv", 3)
        self.assert_holds("again.csv", 3)
        Link.refusals = [(400, "InvalidArgument")]
        with self.assertRaisesRegex(psycopg.Error, "InvalidArgument"):
            export("refused.csv", 3)

    @unittest.skipUnless(SECONDS, "a long run")
    def test_a_slow_download_is_not_cut(self):
        Link.seconds = SECONDS
        self.assert_loads("notes.csv")
        self.assert_slow_and_not_repeated()

    @unittest.skipUnless(SECONDS, "a long run")
    def test_a_slow_upload_is_not_cut(self):
        Link.seconds = SECONDS
        self.assertEqual(export("slow.csv"), ROWS)
        self.assert_slow_and_not_repeated()
        self.assert_holds("slow.csv", ROWS)


logging.getLogger("werkzeug").setLevel(logging.ERROR)
moto = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
moto.start()
s3 = stores.client(boto3, moto.get_host_and_port()[1])
s3.create_bucket(Bucket="bucket")
link = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Link)
threading.Thread(target=link.serve_forever, daemon=True).start()
ENDPOINT = f"http://127.0.0.1:{link.server_port}"
CONNECTION = f"CONNECTION = ({stores.KEYS} endpoint_url = '{ENDPOINT}')"

with tempfile.NamedTemporaryFile("w") as settings:
    print(f"[files]\nurls = ['s3://bucket/']\nendpoints = ['{ENDPOINT}']", file=settings, flush=True)
    os.environ["CNOSDB_CONFIG"] = settings.name
    with servers.cnosdb(BINARY) as url, psycopg.connect(url, autocommit=True) as db:
        db.execute("CREATE TABLE notes (n BIGINT, note STRING) USING series")
        export("notes.csv")
        if not unittest.main(argv=sys.argv[:1] + sys.argv[3:], exit=False).result.wasSuccessful():
            sys.exit(1)
print("ok")
