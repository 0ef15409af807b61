"""What the stores of the clouds are sent, seen by a mock that also plays their metadata servers.

    clouds.py CNOSDB_BINARY

The mock is the server's HTTP proxy too, so no request leaves this test, whichever host it names.
"""

import base64
import dataclasses
import hashlib
import http.server
import json
import os
import pathlib
import sys
import tempfile
import threading
import time
import unittest
import urllib.parse

from kit import Cluster, records, refused, rows

KEYS = "access_key_id = 'given_key', secret_key = 'given_secret'"
TOKEN = {"access_token": "machine_token", "expires_in": 3600, "expires_on": "4000000000"}
ROLE = {"AccessKeyId": "machine_key", "SecretAccessKey": "s", "Token": "t", "Expiration": "2100-01-01T00:00:00Z"}
METADATA = {
    "/computeMetadata/v1/instance/service-accounts/default/token": json.dumps(TOKEN),
    "/identity": json.dumps(TOKEN),
    "/latest/api/token": "session",
    "/latest/meta-data/iam/security-credentials/": "role",
    "/latest/meta-data/iam/security-credentials/role": json.dumps(ROLE),
}


@dataclasses.dataclass
class Request:
    method: str
    url: urllib.parse.SplitResult
    headers: dict
    body: bytes


class Mock(http.server.BaseHTTPRequestHandler):
    """A store with the XML interface of S3 and GCS, but without DeleteObjects. `fault` may answer instead."""

    objects, parts, requests, fault = {}, {}, [], None

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.command, urllib.parse.urlsplit(self.path), headers, body)
        Mock.requests.append(request)
        status, body, *more = (Mock.fault and Mock.fault(request)) or answer(request)
        self.send_response(status)
        usual = {"Content-Length": len(body), "ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}
        for name, value in {**usual, **dict(more)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def log_message(self, *_):
        pass


def answer(request):
    if request.url.path in METADATA:
        return 200, METADATA[request.url.path].encode()
    query = dict(urllib.parse.parse_qsl(request.url.query, keep_blank_values=True))
    host, path = request.headers["host"], urllib.parse.unquote(request.url.path)
    name = host.split(".")[0] + path if ".store.localhost" in host else path[1:]
    if "delete" in query or "restype" in query:
        return 403, b"<Error><Code>AccessDenied</Code></Error>"
    if "list-type" in query:
        return 200, listing(name.strip("/") + "/", query)
    if "uploads" in query:
        return 200, b"<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"
    if request.method == "PUT":
        (Mock.parts if "uploadId" in query else Mock.objects)[name] = request.body
        return 200, b""
    if request.method == "POST":
        Mock.objects[name] = Mock.parts.pop(name)
        return 200, b"<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>"
    if request.method == "DELETE":
        Mock.objects.pop(name, None)
        return 204, b""
    if name not in Mock.objects:
        return 404, b""
    whole = Mock.objects[name]
    if "range" not in request.headers:
        return 200, whole
    first, last = map(int, request.headers["range"].removeprefix("bytes=").split("-"))
    return 206, whole[first : last + 1], ("Content-Range", f"bytes {first}-{last}/{len(whole)}")


def listing(bucket, query):
    prefix, entries = query.get("prefix", ""), {}
    for name, content in sorted(Mock.objects.copy().items()):
        if not name.startswith(bucket + prefix):
            continue
        key = name.removeprefix(bucket)
        folder, slash, _ = key.removeprefix(prefix).partition("/")
        if slash and "delimiter" in query:
            entries[folder] = f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"
        else:
            time_and_size = f"<LastModified>2026-01-01T00:00:00Z</LastModified><Size>{len(content)}</Size>"
            entries[key] = f"<Contents><Key>{key}</Key>{time_and_size}</Contents>"
    return f"<ListBucketResult>{''.join(sorted(entries.values()))}</ListBucketResult>".encode()


def s3(path, options="", endpoint=None):
    return f"'s3://bucket/{path}' CONNECTION = ({KEYS}, endpoint_url = '{endpoint or ENDPOINT}'{options})"


def export(*place):
    return "COPY INTO " + s3(*place).replace(" CONNECTION", " FROM d.m CONNECTION")


def sent(header):
    return {request.headers.get(header) for request in Mock.requests}


class Clouds(unittest.TestCase):
    def setUp(self):
        Mock.fault = None
        Mock.requests.clear()

    def test_a_statement_without_keys_sends_and_fetches_no_credentials(self):
        for number, option in enumerate(["", ", disable_oauth = true"]):
            connection = f"CONNECTION = (gcs_base_url = '{ENDPOINT}'{option})"
            db.execute(f"BACKUP DATABASE d TO 'gcs://bucket/open{number}' {connection}")
        db.execute(f"COPY INTO 's3://bucket/open.csv' FROM d.m CONNECTION = (endpoint_url = '{ENDPOINT}')")
        connection = f"CONNECTION = (account = 'account', endpoint_url = '{ENDPOINT}/account')"
        refused(db, f"SHOW BACKUPS FROM 'azblob://bucket/open' {connection}", "42501")
        self.assertEqual(sent("authorization"), {None})
        self.assertFalse([request for request in Mock.requests if request.url.path in METADATA])

    def test_only_a_named_store_may_use_the_credentials_of_the_machine(self):
        message = refused(db, "BACKUP DATABASE d TO " + s3("machine", ", credentials = 'machine'"), "22023")
        self.assertIn("named stores", message)
        self.assertFalse(Mock.requests)
        db.execute("BACKUP DATABASE d TO 'machine_s3'")
        self.assertIn("Credential=machine_key/", str(sent("authorization")))
        for run in (
            lambda: db.execute("BACKUP DATABASE d TO 'machine_gcs'"),
            lambda: refused(db, "SHOW BACKUPS FROM 'machine_azure'", "42501"),
        ):
            Mock.requests.clear()
            run()
            self.assertIn("Bearer machine_token", sent("authorization"))

    def test_a_named_store_reads_its_keys_for_each_statement(self):
        for token in "first", "second":
            Mock.requests.clear()
            keys_file.write_text(f'access_key_id = "k"\nsecret_key = "s"\ntoken = "{token}"')
            db.execute("SHOW BACKUPS FROM 'rotated'")
            self.assertEqual(sent("x-amz-security-token"), {token})
        keys_file.write_text("planted")
        self.assertNotIn("planted", refused(db, "SHOW BACKUPS FROM 'rotated'", "58030"))

    def test_folder_markers_are_not_files(self):
        for kind in "parquet", "csv":
            markers = ["", "empty/", "k=a/", "old_$folder$"]
            Mock.objects.update({f"bucket/{kind}/{marker}": b"" for marker in markers})
            db.execute(export(f"{kind}/") + f" WITH (type = '{kind}')")
            db.execute(export(f"{kind}/k=a/more.{kind}"))
            self.assertEqual(db.execute(f"COPY INTO loaded FROM {s3(kind + '/')} WITH (type = '{kind}')").rowcount, 6)
            options = f"OPTIONS ('endpoint_url' '{ENDPOINT}')"
            header = "WITH HEADER ROW" * (kind == "csv")
            db.execute(f"CREATE EXTERNAL TABLE e_{kind} STORED AS {kind} {header} LOCATION 's3://bucket/{kind}/' {options}")
            self.assertEqual(rows(db, f"SELECT count(*) FROM e_{kind}"), [(6,)])
        Mock.objects["bucket/csv/nothing.csv"] = b""
        self.assertIn("nothing.csv", refused(db, f"COPY INTO loaded FROM {s3('csv/')} WITH (type = 'csv')", "22P04"))

    def test_a_restore_outlasts_seconds_of_slow_down(self):
        db.execute(f"BACKUP DATABASE d TO {s3('busy')}")
        ends = []

        def slow_down(request):
            if "/chunks/" in request.url.path:
                ends.append(time.monotonic() + 3.5)
                return time.monotonic() < ends[0] and (503, b"<Error><Code>SlowDown</Code></Error>")

        Mock.fault = slow_down
        db.execute(f"RESTORE DATABASE d AS restored FROM {s3('busy')}")
        self.assertEqual(rows(db, "SELECT count(*) FROM restored.m"), [(3,)])

    def test_retries_end_soon_for_a_wrong_address_and_on_request(self):
        for status, options in (502, ""), (503, ", retry_seconds = '0'"):
            Mock.requests.clear()
            Mock.fault = lambda _, status=status: (status, b"")
            refused(db, f"SHOW BACKUPS FROM {s3('away', options)}", "58030")
            self.assertLessEqual(len(Mock.requests), 6)

    def test_checksums_are_sent_to_a_store_that_asks_for_them(self):
        def object_lock(request):
            checksum = base64.b64encode(hashlib.sha256(request.body).digest()).decode()
            if request.method == "PUT" and request.headers.get("x-amz-checksum-sha256") != checksum:
                return 400, b"<Error><Message>Content-MD5 OR x-amz-checksum- HTTP header is required</Message></Error>"

        db.execute(f"BACKUP DATABASE d TO {s3('plain')}")
        self.assertEqual(sent("x-amz-checksum-sha256"), {None})
        Mock.fault = object_lock
        db.execute(f"BACKUP DATABASE d TO {s3('locked')}")
        db.execute(export("locked.csv", ", checksum = true"))
        refused(db, f"BACKUP DATABASE d TO {s3('locked', ', checksum = false')}", "58030")

    def test_a_backup_is_dropped_without_delete_objects(self):
        name = records(db, f"BACKUP DATABASE d TO {s3('dropped ä+')}")[0]["backup_name"]
        db.execute(f"DROP BACKUP '{name}' FROM {s3('dropped ä+')}")
        left = {name.split("/")[2] for name in Mock.objects if name.startswith("bucket/dropped ä+/")}
        self.assertEqual(left, {"leases"})
        self.assertNotIn(None, sent("authorization"))

    def test_no_endpoint_leads_to_another_bucket(self):
        virtual = ", virtual_hosted_style = true"
        db.execute(export("other/x.csv", virtual, NAMED_ENDPOINT))
        self.assertIn("bucket/other/x.csv", Mock.objects)
        refused(db, export("other/y.csv", virtual), "22023")
        for options in "", virtual:
            refused(db, export("z.csv", options, ENDPOINT + "/other"), "42501")

    def test_a_named_store_keeps_the_host_of_its_endpoint(self):
        db.execute("SHOW BACKUPS FROM 'own_host'")
        self.assertEqual(sent("host"), {NAMED_ENDPOINT.removeprefix("http://")})

    def test_a_line_break_in_a_token_is_refused(self):
        place = s3("x", ", token = 'a\nb'")
        self.assertIn("control character", refused(db, f"SHOW BACKUPS FROM {place}", "22023"))


mock = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Mock)
threading.Thread(target=mock.serve_forever, daemon=True).start()
ADDRESS = f"127.0.0.1:{mock.server_port}"
ENDPOINT, NAMED_ENDPOINT = f"http://{ADDRESS}", f"http://store.localhost:{mock.server_port}"

with tempfile.TemporaryDirectory() as home:
    for variable in list(os.environ):
        if variable.upper().endswith("_PROXY") or variable.startswith(("AWS_", "AZURE_", "GOOGLE_", "GCE_")):
            del os.environ[variable]
    os.environ.update(dict.fromkeys(["HTTP_PROXY", "HTTPS_PROXY", "AWS_METADATA_ENDPOINT"], ENDPOINT))
    os.environ.update(GCE_METADATA_HOST=ADDRESS, GCE_METADATA_IP=ADDRESS, IDENTITY_ENDPOINT=f"{ENDPOINT}/identity", HOME=home)
    keys_file = pathlib.Path(home, "keys.toml")
    keys_file.touch()
    settings = f"""
        [files]
        urls = ["s3://bucket/", "gcs://bucket/", "azblob://account/bucket/"]
        endpoints = ["{ENDPOINT}", "{NAMED_ENDPOINT}"]
        [stores]
        rotated = {{ url = "s3://bucket/rotated", connection = {{ endpoint_url = "{ENDPOINT}" }}, keys_file = "{keys_file}" }}
        own_host = {{ url = "s3://bucket/own", connection = {{ endpoint_url = "{NAMED_ENDPOINT}", virtual_hosted_style = "true" }} }}
        machine_s3 = {{ url = "s3://bucket/s3", connection = {{ endpoint_url = "{ENDPOINT}", credentials = "machine" }} }}
        machine_gcs = {{ url = "gcs://bucket/gcs", connection = {{ gcs_base_url = "{ENDPOINT}", credentials = "machine" }} }}
        [stores.machine_azure]
        url = "azblob://bucket/azure"
        connection = {{ account = "account", endpoint_url = "{ENDPOINT}", credentials = "machine" }}
    """
    with Cluster(sys.argv[1], 1, settings) as cluster, cluster.connect() as db:
        db.execute(f"SHOW BACKUPS FROM {s3('none')}")
        assert Mock.requests[0].url.netloc == ADDRESS, "the server must use the proxy before anything is tried without keys"
        db.execute("CREATE DATABASE d; CREATE TABLE d.m (n BIGINT) USING series; CREATE TABLE loaded (time TIMESTAMPTZ, n BIGINT) USING series")
        db.execute("INSERT INTO d.m (time, n) VALUES ('2026-01-01', 1), ('2026-01-02', 2), ('2026-01-03', 3)")
        if not unittest.main(argv=sys.argv[:1] + sys.argv[2:], exit=False).result.wasSuccessful():
            sys.exit(1)
print("ok")
