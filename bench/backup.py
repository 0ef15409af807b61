#!/usr/bin/env python3
"""BACKUP and RESTORE beside a plain copy of the files, what a second backup sends, and how long a writer waits.

    bench/backup.py CNOSDB_BINARY [ROWS]

A row takes about 60 bytes in files. The store is a folder on the same disk.
"""

import os
import pathlib
import shutil
import sys
import tempfile
import threading
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients/backups"))
from kit import Cluster, records, rows, store_settings  # noqa: E402

FIELDS = [f"f{number}" for number in range(8)]
BATCH = 500_000
SUMS = "SELECT count(*), min(f0), max(f7) FROM {}"


def load(db, first, last):
    for start in range(first, last, BATCH):
        db.execute(
            f"INSERT INTO d.cpu (time, host, {', '.join(FIELDS)}) SELECT to_timestamp(value / 10), 'h' || value % 10"
            f"{', random()' * len(FIELDS)} FROM generate_series({start}, {min(start + BATCH, last) - 1}) AS g(value)"
        )


def timed(work):
    begun = time.perf_counter()
    result = work()
    return time.perf_counter() - begun, result


def copy_and_sync(source, target):
    def copy(old, new):
        shutil.copyfile(old, new)
        with open(new, "rb") as written:
            os.fsync(written.fileno())

    shutil.copytree(source, target, copy_function=copy)


def longest_wait(cluster, work):
    """Returns the seconds of the slowest INSERT while `work` runs."""
    waits, done = [], threading.Event()

    def write():
        with cluster.connect() as db:
            while not done.is_set():
                waits.append(timed(lambda: db.execute("INSERT INTO d.live (time, v) VALUES (0, 1)"))[0])

    writer = threading.Thread(target=write)
    writer.start()
    work()
    done.set()
    writer.join()
    return max(waits)


def main(binary, count):
    with tempfile.TemporaryDirectory() as folder:
        store, take = f"{folder}/store", lambda db: records(db, "BACKUP ALL TO 'archive'")[0]
        with Cluster(binary, 1, store_settings(store)) as cluster, cluster.connect() as db:
            db.execute("CREATE DATABASE d WITH SHARD 2 VNODE_DURATION '1d'")
            db.execute(f"CREATE TABLE d.cpu ({', '.join(f'{field} DOUBLE' for field in FIELDS)}, TAGS(host))")
            db.execute("CREATE TABLE d.live (v DOUBLE, TAGS(host))")
            load(db, 0, count)
            db.execute("COMPACT DATABASE d")
            seconds, first = timed(lambda: take(db))
            size = int(first["bytes"])
            plain = timed(lambda: copy_and_sync(f"{store}/chunks", f"{folder}/copy"))[0]
            print(f"{count:,} rows, {size / 1e6:.0f} MB of files; a synced copy runs at {size / 1e6 / plain:.0f} MB/s")
            tell = lambda name, seconds: print(f"{name:22}{seconds:7.2f} s {size / 1e6 / seconds:7.0f} MB/s {seconds / plain:6.1f} x the copy")
            tell("BACKUP", seconds)
            tell("VERIFY BACKUP", timed(lambda: db.execute("VERIFY BACKUP FROM 'archive'"))[0])
            expected = rows(db, SUMS.format("d.cpu"))
            for what, copy in [("DATABASE d AS e", "e.cpu"), ("TABLE d.cpu AS public.cpu", "public.cpu")]:
                tell("RESTORE " + what.split()[0], timed(lambda: db.execute(f"RESTORE {what} FROM 'archive'"))[0])
                assert rows(db, SUMS.format(copy)) == expected
            db.execute("DROP DATABASE e CASCADE; DROP TABLE public.cpu")
            with Cluster(binary, 1, store_settings(store)) as empty, empty.connect() as other:
                tell("RESTORE ALL", timed(lambda: other.execute("RESTORE ALL FROM 'archive'"))[0])
                assert rows(other, SUMS.format("d.cpu")) == expected
            load(db, count, count + count // 100)
            again = lambda: records(db, "BACKUP DATABASE d TO 'archive'")[0]
            seconds, second = timed(again)
            print(f"after 1 % of new rows: {seconds:.2f} s, {100 * int(second['sent_bytes']) / size:.2f} % of the bytes sent")
            alone = longest_wait(cluster, lambda: time.sleep(1))
            beside = longest_wait(cluster, lambda: [again() for _ in range(10)])
            print(f"slowest INSERT: {1e3 * alone:.0f} ms alone, {1e3 * beside:.0f} ms beside ten backups")


main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 5_000_000)
