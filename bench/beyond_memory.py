#!/usr/bin/env python3
"""Scans of files three times as large as the server's memory, beside the same scans from the page cache and a plain read of the files.

    bench/beyond_memory.py CNOSDB_BINARY CGROUP

CGROUP is the folder of an empty control group with a memory limit, of version 1 or 2. The data is in a temporary folder, which must be on a disk.
"""

import contextlib
import mmap
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

import psycopg

FIELDS = [f"f{number}" for number in range(8)]
ROW_BYTES = 53
BATCH = 500_000
RUNS = 3
QUERIES = {
    "all fields": f"SELECT {', '.join(f'sum({field} * {field})' for field in FIELDS)} FROM cpu",
    "one field": "SELECT sum(f0 * f0) FROM cpu",
}
SMALL = "SELECT sum(f0 * f1) FROM cpu WHERE host = 'h1' AND time < to_timestamp(50000)"


@contextlib.contextmanager
def server(binary, folder, group=None):
    def enter():
        if group:
            (group / "cgroup.procs").write_text(str(os.getpid()))

    command = [binary, "run", "--data-dir", folder, "--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, preexec_fn=enter) as process:
        try:
            ready = next(line for line in process.stdout if line.startswith("Ready")).split()
            with psycopg.connect(f"postgresql://root@127.0.0.1:{ready[ready.index('-p') + 1]}/cnosdb", autocommit=True) as db:
                yield db
        finally:
            process.terminate()


def timed(work):
    begun = time.perf_counter()
    work()
    return time.perf_counter() - begun


def read_directly(files):
    buffer = mmap.mmap(-1, 4 << 20)
    for file in files:
        descriptor = os.open(file, os.O_RDONLY | os.O_DIRECT)
        while os.readv(descriptor, [buffer]) == len(buffer):
            pass
        os.close(descriptor)


def evict(files):
    for file in files:
        with open(file, "rb") as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(name, db):
    db.execute(SMALL).fetchall()
    for kind, query in QUERIES.items():
        runs = [(timed(lambda: db.execute(query)), timed(lambda: db.execute(SMALL))) for _ in range(RUNS)]
        scan, small = map(statistics.median, zip(*runs))
        print(f"{name}, {kind}: {scan:.2f} s; a small query after it {small * 1000:.1f} ms", flush=True)


def main(binary, group):
    limit = next(int(file.read_text()) for file in (group / "memory.max", group / "memory.limit_in_bytes") if file.exists())
    with tempfile.TemporaryDirectory() as folder:
        with server(binary, folder) as db:
            db.execute(f"CREATE TABLE cpu ({', '.join(f'{field} DOUBLE' for field in FIELDS)}, TAGS(host))")
            for start in range(0, 3 * limit // ROW_BYTES, BATCH):
                db.execute(
                    f"INSERT INTO cpu (time, host, {', '.join(FIELDS)}) SELECT to_timestamp(value / 10), 'h' || value % 10"
                    f"{', random()' * len(FIELDS)} FROM generate_series({start}, {start + BATCH - 1}) AS g(value)"
                )
            db.execute("COMPACT DATABASE public")
            measure("from the page cache", db)
        files = list(pathlib.Path(folder).rglob("*.tsm"))
        size = sum(file.stat().st_size for file in files)
        plain = statistics.median(timed(lambda: read_directly(files)) for _ in range(RUNS))
        print(f"{size / 1e6:,.0f} MB of files, a limit of {limit / 1e6:,.0f} MB; read by direct IO in {plain:.2f} s", flush=True)
        evict(files)
        with server(binary, folder, group) as db:
            measure("under the limit", db)


if __name__ == "__main__":
    main(sys.argv[1], pathlib.Path(sys.argv[2]))
