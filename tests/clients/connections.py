"""Logins and connections, as libpq, browsers and issuers of tokens expect them.

connections.py BINARY
"""

import base64
import hashlib
import hmac
import json
import os
import pathlib
import socket
import subprocess
import sys
import time

from node import refusal, run_tests, started
from psycopg import sql

SETTINGS = "[http]\ncors_origins = ['https://panel.example.com']\ntoken_audience = 'plant'"


def add_user(node, user, option, value):
    with node.connect() as root:
        root.execute(sql.SQL(f"CREATE USER {user} WITH {option} = {{}}").format(value))
        root.execute(f"ALTER TENANT cnosdb ADD USER {user} AS member")


def test_passwords_are_normalized_as_libpq_does(node):
    # SASLprep changes the first two. It refuses the others, so they count as they are.
    for number, password in enumerate(["m\u00b2\uff0c\u00a0e\u0301\u00ad", "\u2168", "\u00b2\U0001f511", "\u00b2\u1d43", "\u00ad"]):
        add_user(node, f"odd{number}", "password", password)
        node.connect(user=f"odd{number}", password=password).close()
        node.post(200, "/api/v1/sql", "SELECT 1", auth=(f"odd{number}", password.encode()))
    node.post(401, "/api/v1/sql", "SELECT 1", auth=("odd3", "2a"))


def test_verifiers_of_passwords_that_were_not_normalized_work_over_http(node):
    password, salt = "m\u00b2-pass".encode(), b"0123456789abcdef"
    salted = hashlib.pbkdf2_hmac("sha256", password, salt, 4096)
    stored = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = [base64.b64encode(part).decode() for part in (salt, stored, hmac.digest(salted, b"Server Key", "sha256"))]
    add_user(node, "earlier", "hash_password", "SCRAM-SHA-256$4096:{}${}:{}".format(*parts))
    node.post(200, "/api/v1/sql", "SELECT 1", auth=("earlier", password))


def test_pages_of_other_sites_cannot_use_remembered_basic_credentials(node):
    add_user(node, "ann", "password", "secret")
    other = {"Origin": "https://example.com", "Sec-Fetch-Site": "cross-site"}
    for status, headers in [
        (403, other),
        (403, {"Origin": "https://example.com"}),
        (403, {"Origin": "null"}),
        (403, {"Sec-Fetch-Site": "cross-site"}),
        (403, {"Host": "db.example.com", "Origin": "https://blog.example.com", "Sec-Fetch-Site": "same-site"}),
        (200, {**other, "Origin": "https://panel.example.com"}),
        (200, {"Origin": "https://proxy.example.com", "Sec-Fetch-Site": "same-origin"}),
        (200, {"Host": "db.example.com"}),
    ]:
        node.post(status, "/api/v1/sql", "SELECT 1", auth=("ann", "secret"), headers=headers)
    node.post(200, "/api/v1/sql", "SELECT 1", headers={**other, "Authorization": "Token ann:secret"})


def test_signed_tokens_count_from_nbf_on_and_for_their_audience(node):
    def openssl(*arguments, given=None):
        return subprocess.run(["openssl", *arguments], input=given, capture_output=True, check=True).stdout

    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    key, now = node.folder / "key.pem", time.time()
    openssl("genrsa", "-out", key, "2048")
    add_user(node, "robot", "rsa_public_key", openssl("rsa", "-in", key, "-pubout").decode())
    for status, claims in [
        (200, {"aud": "plant", "nbf": now + 5}),
        (401, {"aud": "plant", "nbf": now + 1800}),
        (200, {"aud": ["office", "plant"]}),
        (401, {"aud": "office"}),
        (401, {}),
    ]:
        claims = json.dumps({"sub": "robot", "exp": now + 3600, **claims}).encode()
        signed = encode(b'{"alg":"RS256"}') + b"." + encode(claims)
        token = signed + b"." + encode(openssl("dgst", "-sha256", "-sign", key, given=signed))
        node.post(status, "/api/v1/sql", "SELECT 1", headers={"Authorization": b"Bearer " + token})


def test_a_backslash_escapes_blanks_in_options(node):
    with node.connect(options=r"-c default_transaction_isolation=repeatable\ read  --my.path=a\\b\ c") as connection:
        assert connection.execute("SHOW default_transaction_isolation").fetchone() == ("repeatable read",)
        assert connection.execute("SHOW my.path").fetchone() == ("a\\b c",)


def test_an_unknown_time_zone_refuses_the_login_instead_of_becoming_utc(node):
    for zone, shown in ("Asia/Calcutta", "05:30"), ("GMT-08:00", "08"), ("Europe/Berln", "invalid value"):
        command = ["psql", "-XAtc", "SELECT timestamptz '2026-01-01Z'", node.url]
        done = subprocess.run(command, env=os.environ | {"PGTZ": zone}, capture_output=True, text=True, check=False)
        assert shown in done.stdout + done.stderr, (zone, done)


def test_the_first_lines_of_newer_dumps_are_accepted(node):
    with node.connect() as connection:
        connection.execute("SET transaction_timeout = 0")
        assert refusal(connection, "SET transaction_timeout = '1s'") == "22023"


def test_idle_connections_are_probed_within_a_minute(node):
    with node.connect() as connection, socket.fromfd(connection.fileno(), socket.AF_INET, socket.SOCK_STREAM) as own:
        ends = [f"0100007F:{port:04X}" for port in (node.port, own.getsockname()[1])]
        deadline, timer = time.monotonic() + 30, "01:0"
        # Timer 1 runs until the server's last message is acknowledged. 2 is keepalive, in hundredths of a second.
        while timer.startswith("01") and time.monotonic() < deadline:
            sockets = (line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines())
            timer = next((fields[5] for fields in sockets if fields[1:3] == ends), timer)
        assert timer.startswith("02") and int(timer[3:], 16) <= 6000, timer


def test_a_listener_that_falls_behind_stays_and_senders_are_refused(node):
    notify = "SELECT count(pg_notify('news', n || repeat('x', {}))) FROM generate_series(1, {}) AS g(n)"
    with node.connect() as listener, node.connect() as sender:
        heard = []
        listener.add_notify_handler(lambda one: heard.append(len(one.payload)))
        listener.execute("LISTEN news")
        listener.execute("BEGIN")
        sender.execute(notify.format(1, 12_000))
        assert refusal(sender, notify.format(7_990, 11_000)) == "54000"
        sender.execute("CREATE TABLE told (id int PRIMARY KEY)")
        sender.execute("BEGIN; INSERT INTO told VALUES (1)")
        sender.execute(notify.format(7_990, 2))
        assert refusal(sender, "COMMIT") == "54000"
        assert sender.execute("SELECT count(*) FROM told").fetchone() == (0,)
        sender.execute("NOTIFY elsewhere")
        listener.execute("COMMIT")
        assert sum(length < 10 for length in heard) == 12_000
        sender.execute(notify.format(7_990, 2))


def test_db_is_one_name_and_an_empty_one_is_the_default(node):
    with node.connect() as connection:
        connection.execute('CREATE DATABASE a; CREATE DATABASE "a,b"')
        node.post(404, "/write?db=a,c", "m v=1 1")
        for number, db in enumerate(["a,b", '"a"', ""]):
            node.post(204, "/write", f"m v={number} {number}", params={"db": db})
        node.post(204, "/api/v2/write?bucket=", "m v=3 3")
        for db, values in [('"a,b"', [(0,)]), ("a", [(1,)]), ("public", [(2,), (3,)])]:
            assert connection.execute(f"SELECT v FROM {db}.m ORDER BY v").fetchall() == values
        assert node.influxql("SELECT v FROM m", "a,b")[0]["values"] == [[0, 0]]
        with node.connect(dbname="a,b") as entered:
            assert entered.execute("SELECT v FROM m").fetchall() == [(0,)]
        assert node.post(200, "/api/v1/sql?db=", "SELECT count(*) AS n FROM m").text == "n\n2\n"


if __name__ == "__main__":
    with started(sys.argv[1], SETTINGS) as server:
        run_tests(globals(), server)
    print("ok")
