"""The process, as service managers, containers and scrapers expect it.

service.py BINARY
"""

import os
import resource
import signal
import socket
import subprocess
import sys
import time

import requests
from node import run_tests, started

SHARDS = 200


def test_the_limit_of_open_files_is_raised_and_logged(node):
    assert resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE) == (1024, 1024)
    assert "limit=1024" in node.log()


def test_sighup_is_logged_and_ends_nothing(node):
    node.process.send_signal(signal.SIGHUP)
    deadline = time.monotonic() + 30
    while "SIGHUP" not in node.log():
        assert requests.get(f"{node.http}/ping").ok and time.monotonic() < deadline
    node.connect().close()


def test_the_health_check_needs_no_login(node):
    def ready(port):
        command = [node.cli, "-h", "127.0.0.1", "-p", str(port), "-U", "nobody", "ready"]
        return subprocess.run(command, capture_output=True, check=False).returncode

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert (ready(node.port), ready(closed.getsockname()[1])) == (0, 1)


def test_metrics_come_in_the_format_that_is_asked_for(node):
    def scrape(accept):
        return requests.get(f"{node.http}/metrics", headers={"Accept": accept})

    prometheus = "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,"
    for accept in [None, "*/*", prometheus + "text/plain;version=0.0.4;q=0.5,*/*;q=0.1", "text/plain;q=0"]:
        answer = scrape(accept)
        assert answer.headers["Content-Type"].startswith("application/openmetrics-text"), accept
        assert answer.text.endswith("# EOF\n")
    telegraf = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.7,"
    for accept in ["text/plain, */*", "text/plain;version=0.0.4;q=1,*/*;q=0.1", telegraf + "text/plain;version=0.0.4;q=0.3"]:
        answer = scrape(accept)
        assert answer.headers["Content-Type"] == "text/plain; version=0.0.4; charset=utf-8", accept
        assert "# TYPE cnosdb_http_requests_total counter\n" in answer.text and "# EOF" not in answer.text
    subprocess.run(["promtool", "check", "metrics"], input=answer.content, check=True)


def test_a_backup_closes_the_vnodes_that_it_opened(node):
    def open_files():
        return len(os.listdir(f"/proc/{node.process.pid}/fd"))

    with node.connect() as connection:
        connection.execute(f"CREATE DATABASE d WITH SHARD {SHARDS // 4} VNODE_DURATION '1d'; CREATE TABLE d.t (v BIGINT, TAGS(k))")
        connection.execute("INSERT INTO d.t SELECT to_timestamp(n % 4 * 86400), n::text, n FROM generate_series(1, 2000) AS g(n)")
        connection.execute("BACKUP DATABASE d TO 'store'")
    node.stop()
    node.start()
    with node.connect() as connection:
        before = open_files()
        connection.execute("BACKUP DATABASE d TO 'store'")
        # An open vnode holds three files.
        assert open_files() - before < SHARDS * 3 // 2, (before, open_files())
        assert connection.execute("SELECT count(*) FROM d.t").fetchone() == (2000,)


if __name__ == "__main__":
    with started(sys.argv[1], "[stores.store]\nurl = 'FOLDER/store'", ["prlimit", "--nofile=256:1024"]) as server:
        run_tests(globals(), server)
    print("ok")
