"""Cold storage beside the same rows on disk: cold.py CNOSDB_BINARY [MILLIONS_OF_VALUES]

Three nodes with REPLICA 3, and a store behind a proxy that adds 30 ms to each request. Set CNOSDB_MINIO to a directory
for MinIO; without it the store is moto, which is slow.
"""

import pathlib
import re
import statistics
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import buckets
import clusters

FIELDS, DAYS, STEP_SECONDS = 10, 10, 10
SERIES_ROWS = DAYS * 86_400 // STEP_SECONDS
DAILY = "SELECT date_bin('1 day', time), round(avg(f0)) FROM {} GROUP BY 1 ORDER BY 1"
NEWEST = "SELECT DISTINCT ON (host) host, time, f0 FROM {} ORDER BY host, time DESC"
LATEST = "SELECT * FROM {} WHERE host = 'h0' ORDER BY time DESC LIMIT 1"
ONE_SERIES = "SELECT time, f0 FROM {} WHERE host = 'h0' AND time >= '1970-01-03' AND time < '1970-01-04' ORDER BY time"
ONE_FIELD = "SELECT count(*) FROM {} WHERE f1 * f1 > 25"


def timed(work: Callable[[], object]) -> float:
    start = time.perf_counter()
    work()
    return time.perf_counter() - start


def report(what: str, value: float, goal: str = "") -> None:
    print(f"{what:<64}{value:>10.3f}  {goal}", flush=True)


class Bench:
    def __init__(self, cluster: clusters.Cluster) -> None:
        self.bucket = buckets.Bucket(cluster.stack, delay_seconds=0.03)
        settings = f'[cold]\nkeep_seconds = 0\n[stores.backups]\nurl = "{cluster.folder}/backups"\n'
        settings += self.bucket.store("archive") + self.bucket.store("lake")
        self.nodes = [cluster.add(settings=settings) for _ in range(3)]
        self.db, self.written = self.nodes[0].connect(), 0

    def load(self, series: int) -> None:
        columns = ", ".join(f"f{n} DOUBLE" for n in range(FIELDS))
        self.db.execute(f"CREATE DATABASE d WITH REPLICA 3; CREATE TABLE d.m ({columns}, TAGS(host))")
        self.db.execute("CREATE DATABASE hot WITH REPLICA 3; CREATE TABLE hot.m (v DOUBLE, TAGS(host))")
        names = ", ".join(f"f{n}" for n in range(FIELDS))
        values = ", ".join(f"floor(n / {500 + n} % 100 + 8 * random()) / 10" for n in range(FIELDS))
        for host in range(series):
            self.db.execute(
                f"INSERT INTO d.m (time, host, {names}) SELECT to_timestamp(n * {STEP_SECONDS}), 'h{host}', {values} "
                f"FROM generate_series(0, {SERIES_ROWS - 1}) AS g(n)"
            )
        self.db.execute("COMPACT DATABASE d")

    def restart(self) -> None:
        """Empties the caches of the node that is queried, and opens its replica."""
        self.nodes[0].stop()
        self.nodes[0].start()
        self.db = self.nodes[0].connect(options="-c read_from=any")
        self.db.execute("SELECT count(*) FROM d.m; SELECT count(*) FROM plain.m")

    def first_run(self, sql: str, table: str) -> tuple[float, int]:
        """Returns the seconds, and the number of requests."""
        self.bucket.requests.clear()
        return timed(partial(self.db.execute, sql.format(table))), len(self.bucket.requests)

    def first_scan(self) -> tuple[float, float]:
        """Returns the seconds with empty caches, and those of the copy on disk plus a download."""
        self.restart()
        (plain, _), (cold, _) = self.first_run(ONE_FIELD, "plain.m"), self.first_run(ONE_FIELD, "d.m")
        return cold, plain + self.download()

    def warm_ratio(self, sql: str) -> float:
        """Takes turns with the copy on disk, so that both meet the same machine."""
        cold, plain = (partial(self.db.execute, sql.format(table)) for table in ("d.m", "plain.m"))
        return statistics.median(timed(cold) / timed(plain) for _ in range(100))

    def answers(self) -> list[object]:
        return [self.db.execute(sql.format("d.m")).fetchall() for sql in (DAILY, NEWEST, ONE_SERIES, ONE_FIELD)]

    def ingest(self, meanwhile: Callable[[], object]) -> float:
        """Returns rows a second."""
        db, before, start = self.nodes[1].connect(), self.written, time.perf_counter()
        with ThreadPoolExecutor(1) as thread:
            other = thread.submit(meanwhile)
            while not other.done():
                rows = f"generate_series({self.written}, {self.written + 4999}) AS g(n)"
                insert = f"INSERT INTO hot.m (time, host, v) SELECT to_timestamp(n / 100), 'h' || n % 100, n FROM {rows}"
                self.written += db.execute(insert).rowcount
            other.result()
        return float(self.written - before) / (time.perf_counter() - start)

    def disk_bytes(self, name: str) -> int:
        self.db.execute(f"SELECT count(*) FROM {name}.m")
        listed = clusters.rows(self.db, "SHOW COMPACTIONS")
        return max(int(row["file_bytes"]) for row in listed if row["database_name"] == name)

    def download(self) -> float:
        s3, names = buckets.client(self.bucket.endpoint), self.bucket.sizes("archive/")

        def get(name: str) -> int:
            return len(s3.get_object(Bucket="bucket", Key=name)["Body"].read())

        with ThreadPoolExecutor(4) as threads:
            return timed(lambda: list(threads.map(get, names)))

    def resident_mb(self) -> float:
        status = pathlib.Path(f"/proc/{self.nodes[0].process.pid}/status").read_text()
        return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) / 1000


def run(bench: Bench, series: int) -> None:
    report(f"seconds to load {series * SERIES_ROWS * FIELDS:,} values", timed(partial(bench.load, series)))
    answers, plain_bytes = bench.answers(), bench.disk_bytes("d")
    bench.db.execute("BACKUP DATABASE d TO 'backups'; RESTORE DATABASE d AS plain FROM 'backups'")
    copy = "COPY INTO STORE 'lake' FROM d.m FILE_FORMAT = (type = 'ICEBERG')"
    report("seconds for the Iceberg copy", timed(partial(bench.db.execute, copy)))
    wait = partial(threading.Event().wait, 1)
    bench.ingest(wait)
    usual, away = [bench.ingest(wait) for _ in range(3)], []
    move = "ALTER DATABASE d SET COLD_STORE 'archive'; ALTER DATABASE d SET COLD_AFTER '1d'; COMPACT DATABASE d"
    moving = bench.ingest(partial(bench.db.execute, move))
    for _ in range(3):
        usual.append(bench.ingest(wait))
        with bench.bucket.intercepted(lambda *_: 503):
            away.append(bench.ingest(wait) / usual[-1])
    report("ingest during the move / before and after", moving / statistics.median(usual), "at least 0.8")
    report("ingest while the store is away / before", statistics.median(away), "1")
    bench.db.execute("DROP DATABASE hot")
    report("MB of one replica", plain_bytes / 1e6)
    report("store / one replica", sum(bench.bucket.sizes("archive/").values()) / plain_bytes, "at most 1.05")
    report("disk / before", bench.disk_bytes("d") / plain_bytes, "at most 0.12")

    bench.restart()
    small = [("daily means", DAILY, 0, 1.2), ("newest", NEWEST, 0, 1.2), ("latest of one", LATEST, 0, 1.2)]
    for name, sql, most, ratio in [*small, ("one series", ONE_SERIES, 4, 1.5)]:
        report(f"{name}: requests", bench.first_run(sql, "d.m")[1], f"at most {most}")
        report(f"{name}: time / plain", bench.warm_ratio(sql), f"at most {ratio}")
    cold, allowed = map(statistics.median, zip(*(bench.first_scan() for _ in range(5)), strict=True))
    assert bench.answers() == answers
    report("one field, empty cache: seconds", cold)
    report("  / (plain + download)", cold / allowed, "at most 1.5")
    duckdb, scan = buckets.duckdb_at(bench.bucket.endpoint), "iceberg_scan('s3://bucket/lake/cnosdb/d/m')"
    report("  / DuckDB on the copy", cold / timed(partial(duckdb.execute, ONE_FIELD.format(scan))), "at most 1.5")
    assert duckdb.fetchall() == answers[3]
    report("resident MB after these queries", bench.resident_mb())

    bench.db.execute("BACKUP DATABASE d TO 'backups'")
    bench.restart()
    bench.bucket.requests.clear()
    bench.db.execute("BACKUP DATABASE d TO 'backups'")
    report("second backup: requests", len(bench.bucket.requests), "0")
    bench.db.execute("RESTORE DATABASE d AS again FROM 'backups'")
    report("disk after a restore / original", bench.disk_bytes("again") / bench.disk_bytes("d"), "1")
    bench.db.execute("DROP DATABASE d; DROP DATABASE again")
    report("seconds until only the marker is left", timed(lambda: clusters.until(lambda: len(bench.bucket.sizes("archive/")) == 1)))


if __name__ == "__main__":
    millions = float(sys.argv[2]) if len(sys.argv) > 2 else 100
    with clusters.Cluster(sys.argv[1]) as started:
        run(Bench(started), max(1, round(millions * 1e6 / FIELDS / SERIES_ROWS)))
