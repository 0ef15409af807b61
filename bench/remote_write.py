#!/usr/bin/env python3
"""Prometheus remote write by one connection: requests of 2,000 samples, of as many metrics or of one.

    bench/remote_write.py CNOSDB_BINARY…

Prints a line for each binary.
"""

import http.client
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

from nodes import free_port

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import remote  # noqa: E402

SAMPLES = 2_000


def bodies(count, label):
    """Returns requests whose series differ in one label."""
    series = [{"__name__": "load", "job": "node", "instance": "a", label: f"n{number}"} for number in range(SAMPLES)]
    return [remote.write((labels, [(1_700_000_000_000 + 15_000 * at, at / 7)]) for labels in series) for at in range(count)]


def seconds(connection, body):
    begun = time.perf_counter()
    connection.request("POST", "/api/v1/prom/write", body, remote.HEADERS)
    answer = connection.getresponse()
    assert answer.read() == b"" and answer.status == 204
    return time.perf_counter() - begun


def main():
    of_many, of_one = bodies(6, "__name__"), bodies(100, "instance")
    for binary in sys.argv[1:]:
        with tempfile.TemporaryDirectory() as folder:
            address = f"127.0.0.1:{free_port()}"
            command = [binary, "run", "--data-dir", folder, "--pg-addr", "127.0.0.1:0", "--http-addr", address]
            with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as server:
                try:
                    next(line for line in server.stdout if line.startswith("Ready"))
                    connection = http.client.HTTPConnection(address)
                    first, *later = [seconds(connection, body) for body in of_many]
                    rate = SAMPLES * len(of_one) / sum(seconds(connection, body) for body in of_one)
                finally:
                    server.terminate()
        print(f"{binary}: new metrics {first:.3f} s, again {statistics.median(later):.3f} s; one metric {rate:,.0f} samples a second")


if __name__ == "__main__":
    main()
