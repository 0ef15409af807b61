"""Backups in S3, as moto speaks it, behind a proxy that is slow, full, cut off, forgetful or refusing.

    s3.py CNOSDB_BINARY
"""

import concurrent.futures
import contextlib
import http.client
import http.server
import logging
import sys
import tempfile
import threading

from kit import Cluster, records, refused, rows, wait_until
from moto.server import ThreadedMotoServer

SUMS = "SELECT count(*), sum(n), max(s) FROM {}.m"
KEYS = {"access_key_id": "planted_key", "secret_key": "planted_secret"}


class Proxy(http.server.BaseHTTPRequestHandler):
    """Passes requests on. `fault` may take over those for chunks."""

    fault, port, sent = None, None, 0

    def answer(self, status, body=b"", headers=(), length=None):
        self.send_response(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "connection", "transfer-encoding", "date", "server"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body) if length is None else length))
        # The server hangs up on a request whose statement has ended.
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(body)

    def ask_store(self):
        store = http.client.HTTPConnection("127.0.0.1", Proxy.port)
        store.request(self.command, self.path, self.body, dict(self.headers))
        found = store.getresponse()
        return found.status, found.read(), found.getheaders(), found.getheader("Content-Length")

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_chunk = "/chunks/" in self.path
        Proxy.sent += len(self.body) * is_chunk
        if not (Proxy.fault and (is_chunk or Proxy.fault is refuse) and Proxy.fault(self)):
            self.answer(*self.ask_store())

    do_PUT = do_POST = do_HEAD = do_DELETE = do_GET

    def log_message(self, *_):
        pass


def refuse(request):
    request.answer(403, b"<Error><Code>AccessDenied</Code></Error>")
    return True


def on_put(status):
    return lambda request: request.command == "PUT" and not request.answer(status, headers=[("ETag", '"1"')])


def cut_off(request):
    return True


def cut_off_once():
    """Does what each request asks, and breaks off in the middle of its first answer."""
    seen = set()

    def fault(request):
        if (request.command, request.path) in seen:
            return False
        seen.add((request.command, request.path))
        status, body, headers, length = request.ask_store()
        if body:
            request.answer(status, body[: len(body) // 2], headers, length)
        return True

    return fault


def flip(request):
    status, body, headers, length = request.ask_store()
    is_file = request.command == "GET" and not body.startswith(b"{")
    request.answer(status, body[:-1] + bytes([body[-1] ^ 1]) if is_file else body, headers, length)
    return True


def add_rows(db, first, last):
    db.execute(f"INSERT INTO d.m (time, k, n, s) SELECT to_timestamp(value), 'k' || value % 10, value, md5(value::text) FROM generate_series({first}, {last}) AS g(value)")


def check_cancel(cluster, db, pool, text, doing, meanwhile=lambda: None):
    """Holds back a statement's files, finds it in the running list, and stops it."""
    release = threading.Event()

    def slow(request):
        if request.command == "PUT":
            return release.wait()
        status, body, headers, length = request.ask_store()
        return not body.startswith(b"{") and release.wait()

    Proxy.fault = slow
    with cluster.connect() as other:
        running = pool.submit(refused, other, text, "57014")
        try:
            found = wait_until(lambda: [one for one in records(db, "SHOW QUERIES") if one["state"].startswith(doing)])[0]
            assert "planted" not in str(found) + str(rows(db, "SELECT query FROM pg_stat_activity"))
            meanwhile()
            db.execute(f"KILL {found['query_id']}")
            running.result(30)
        finally:
            Proxy.fault = None
            release.set()


def check(cluster, db, pool, place):
    backup = f"BACKUP DATABASE d TO {place}"
    names = lambda: [one["backup_name"] for one in records(db, f"SHOW BACKUPS FROM {place}")]
    db.execute("CREATE DATABASE d; CREATE TABLE d.m (n BIGINT, s STRING, TAGS(k))")
    add_rows(db, 1, 20_000)
    check_cancel(cluster, db, pool, backup, "sending", lambda: refused(db, backup, "55P03"))
    for fault, sqlstate in [(refuse, "42501"), (on_put(507), "53100"), (on_put(200), "58030"), (cut_off, "58030")]:
        Proxy.fault = fault
        message = refused(db, backup.replace("CONNECTION = (", "CONNECTION = (retry_seconds = '1', "), sqlstate)
        Proxy.fault = None
        assert "planted" not in message and not names(), message
    Proxy.fault = cut_off_once()
    first = records(db, backup)[0]
    db.execute(f"RESTORE DATABASE d AS first FROM {place}")
    assert rows(db, SUMS.format("first")) == rows(db, SUMS.format("d"))

    # The same place by its name.
    add_rows(db, 20_001, 20_200)
    Proxy.fault, Proxy.sent = None, 0
    second = records(db, "BACKUP DATABASE d TO 'archive'")[0]
    print(Proxy.sent, "of", first["bytes"], "bytes were sent again")
    assert Proxy.sent == int(second["sent_bytes"]) <= 0.03 * int(first["bytes"])
    db.execute(f"DROP BACKUP '{first['backup_name']}' FROM 'archive'")
    assert names() == [second["backup_name"]]

    restore = f"RESTORE DATABASE d AS second FROM {place}"
    check_cancel(cluster, db, pool, restore, "restoring")
    Proxy.fault = flip
    for text in [restore, f"VERIFY BACKUP FROM {place}", f"RESTORE TABLE d.m AS d.n FROM {place}"]:
        refused(db, text, "XX001")
    Proxy.fault = None
    wait_until(lambda: not cluster.staged())
    assert rows(db, "SHOW DATABASES") == [("d",), ("first",), ("public",)] and rows(db, "SHOW TABLES ON d") == [("m",)]
    db.execute(restore)
    assert rows(db, SUMS.format("second")) == rows(db, SUMS.format("d"))

    refused(db, backup.replace("s3://bucket", "s3://other"), "42501")
    refused(db, backup + " EVERY '1d'", "22023")
    db.execute("BACKUP ALL TO 'archive' EVERY '1y'")
    assert b"BACKUP DATABASE" in (cluster.folder / "data0/audit.log").read_bytes()
    for path in [cluster.folder / "log0", cluster.folder / "data0/audit.log", *cluster.folder.glob("data0/meta/*")]:
        assert not path.is_file() or b"planted" not in path.read_bytes(), path


def main(binary):
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    moto = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    moto.start()
    Proxy.port = moto.get_host_and_port()[1]
    store = http.client.HTTPConnection("127.0.0.1", Proxy.port)
    store.request("PUT", "/bucket")
    assert store.getresponse().status == 200
    proxy = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    endpoint = f"http://127.0.0.1:{proxy.server_port}"
    options = ", ".join(f"{name} = '{value}'" for name, value in {**KEYS, "endpoint_url": endpoint}.items())
    with tempfile.NamedTemporaryFile("w") as keys:
        keys.write("".join(f'{name} = "{value}"\n' for name, value in KEYS.items()))
        keys.flush()
        settings = f"""
            [files]
            urls = ["s3://bucket/"]
            endpoints = ["{endpoint}"]
            [stores.archive]
            url = "s3://bucket/nightly"
            connection = {{ endpoint_url = "{endpoint}" }}
            keys_file = "{keys.name}"
        """
        with Cluster(binary, 1, settings) as cluster, cluster.connect() as db, concurrent.futures.ThreadPoolExecutor() as pool:
            check(cluster, db, pool, f"'s3://bucket/nightly' CONNECTION = ({options})")
    print("ok")


main(sys.argv[1])
