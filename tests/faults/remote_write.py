#!/usr/bin/env python3
"""Prometheus writes 2,000 metrics of 5 targets. It is killed and goes on, then CnosDB is; both must have the same samples.

    tests/faults/remote_write.py CNOSDB_BINARY [MINUTES]

Prometheus never sends what it scraped before its own restart. The targets therefore pause until its queue is empty
before it is killed. CnosDB is killed at any moment.
"""

import http.server
import json
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request

METRICS, TARGETS, SCRAPE_SECONDS = 2_000, 5, 30
paused = threading.Event()


class Target(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        if not paused.is_set():
            self.wfile.write("".join(f"m{number} {time.time()}\n" for number in range(METRICS)).encode())

    def log_message(self, *_):
        pass


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def post(url, body):
    with urllib.request.urlopen(urllib.request.Request(url, body.encode())) as answer:
        return answer.read().decode()


def drain():
    paused.set()
    time.sleep(SCRAPE_SECONDS)


def main(binary, minutes, folder):
    targets = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Target)
    threading.Thread(target=targets.serve_forever, daemon=True).start()
    ours, theirs = (f"127.0.0.1:{free_port()}" for _ in range(2))
    scraped = [{"targets": [f"127.0.0.1:{targets.server_port}"]}]
    settings = {
        "global": {"scrape_interval": f"{SCRAPE_SECONDS}s"},
        "scrape_configs": [{"job_name": f"job{number}", "static_configs": scraped} for number in range(TARGETS)],
        "remote_write": [{"url": f"http://{ours}/api/v1/write"}],
    }
    pathlib.Path(folder, "prometheus.yml").write_text(json.dumps(settings))
    commands = [
        [binary, "run", "--data-dir", "cnosdb", "--pg-addr", "127.0.0.1:0", "--http-addr", ours],
        ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={theirs}"],
    ]

    def start(command):
        return subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def restart(at, seconds):
        running[at].kill()
        running[at].wait()
        time.sleep(seconds)
        running[at] = start(commands[at])

    running = [start(command) for command in commands]
    try:
        time.sleep(minutes * 20)
        drain()
        restart(1, 0)
        paused.clear()
        time.sleep(minutes * 20)
        restart(0, SCRAPE_SECONDS)
        time.sleep(minutes * 20)
        drain()
        total = 0
        for metric in (f"m{number}" for number in range(METRICS)):
            asked = urllib.parse.urlencode({"query": f"sum(count_over_time({metric}[1d]))"})
            expected = int(json.loads(post(f"http://{theirs}/api/v1/query", asked))["data"]["result"][0]["value"][1])
            found = int(post(f"http://{ours}/api/v1/sql", f"SELECT count(value) FROM {metric}").split()[1])
            assert found == expected, (metric, found, expected)
            total += found
        print(f"ok: both have {total:,} samples")
    finally:
        for process in running:
            process.kill()
            process.wait()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(pathlib.Path(sys.argv[1]).resolve(), float(sys.argv[2]) if sys.argv[2:] else 10, temporary)
