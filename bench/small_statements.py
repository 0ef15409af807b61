#!/usr/bin/env python3
"""Single writes, pgbench, prepared queries and a dashboard beside long scans: rates and CPU beside PostgreSQL's.

    bench/small_statements.py CNOSDB_BINARY [SECONDS] [SCALE] [PART_OF_NAME]

pgbench is the client. Both servers are started here and sync each commit. Each workload runs for SECONDS on each.
A unit of SCALE is 100,000 accounts and 200,000 readings. Afterwards the stored rows must match what was acknowledged.
"""

import contextlib
import dataclasses
import pathlib
import re
import statistics
import subprocess
import sys
import threading
from collections.abc import Iterator

import psycopg
from side_by_side import cpu_seconds

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node
import servers

DEVICES = 1_000
VARIABLES = f"\\set d random(1, {DEVICES})\n\\set v random(1, 1000000)\n"
NEWEST = "SELECT d.site, r.time, r.v FROM devices d JOIN readings r ON r.device = d.name WHERE d.id = :d ORDER BY r.time DESC LIMIT 10"
DASHBOARD = "SELECT date_trunc('minute', time), max(v) FROM readings WHERE device = 'd7' AND time < '2026-01-01 00:30Z' GROUP BY 1 ORDER BY 1"
MEANS = "SELECT date_bin({}, time, '2026-01-01'), avg(v) FROM readings WHERE device = :device GROUP BY 1"
CONSTANTS = ["--define=keys={3,141,592}", "--define=width=1 hour", "--define=device=d7"]
FUNCTIONS = [
    "site_of(k int) RETURNS int AS $$ DECLARE s int; BEGIN SELECT site INTO s FROM devices WHERE id = k; RETURN s; END $$",
    "fahrenheit(c float8) RETURNS float8 AS $$ BEGIN RETURN c * 1.8 + 32; END $$",
]
LONG_SCAN = "SELECT count(*) FROM readings WHERE sin(v) > cos(v * 3) AND md5(device) > '1'"
UPSERT = "INSERT INTO {0} (time, device, v) VALUES ('2026-01-01', 'd' || :d, 1) ON CONFLICT (time, device) DO UPDATE SET v = {0}.v + excluded.v"
INSERT = "INSERT INTO {} (time, device, v) VALUES (now(), 'd' || :client_id, {})"
BALANCED = "SELECT count(*) FROM pgbench_history HAVING sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts) AND sum(delta) = (SELECT sum(bbalance) FROM pgbench_branches)"


@dataclasses.dataclass
class Workload:
    name: str
    # SQL, or the name of a script of pgbench.
    script: str
    # A query whose value grows by one with each transaction.
    counter: str | None = None
    clients: int = 32
    protocol: str = "prepared"
    long_scans: int = 0


WORKLOADS = [
    Workload("INSERT with now()", INSERT.format("plain", ":v"), "SELECT count(*) FROM plain"),
    Workload("INSERT with arithmetic, unprepared", INSERT.format("plain", ":v * 1.8 + 32"), "SELECT count(*) FROM plain", protocol="simple"),
    Workload("ON CONFLICT DO NOTHING", INSERT.format("plain", "random()") + " ON CONFLICT DO NOTHING", "SELECT count(*) FROM plain"),
    Workload("ON CONFLICT DO UPDATE", UPSERT.format("counters"), "SELECT sum(v) FROM counters"),
    Workload("INSERT into a hypertable with a key", INSERT.format("keyed", ":v"), "SELECT count(*) FROM keyed"),
    Workload("pgbench", "tpcb-like", BALANCED, clients=8, protocol="simple"),
    Workload("pgbench -S", "select-only", clients=8, protocol="simple"),
    Workload("prepared: SELECT 1", "SELECT 1", clients=4),
    Workload("prepared: a parameter and now()", "SELECT :v + 1, now()", clients=4),
    Workload("prepared: by key", "SELECT site FROM devices WHERE id = :d", clients=4),
    Workload("prepared: by key, computed", "SELECT site + :v FROM devices WHERE id = :d", clients=4),
    Workload("prepared: by key, LIMIT $2", "SELECT site FROM devices WHERE id = :d LIMIT :d", clients=4),
    Workload("prepared: = ANY($1)", "SELECT site FROM devices WHERE id = ANY(:keys)", clients=4),
    Workload("prepared: by key, FOR UPDATE", "SELECT site FROM devices WHERE id = :d FOR UPDATE", clients=4),
    Workload("prepared: by a second index", "SELECT site FROM devices WHERE name = :device", clients=4),
    Workload("prepared: a range of keys", "SELECT site FROM devices WHERE id >= :d ORDER BY id LIMIT 10", clients=4),
    Workload("prepared: a join by key", "SELECT d.name, t.n FROM devices d JOIN totals t ON t.id = d.site + 1 WHERE d.id = :d", clients=4),
    Workload("prepared: by key in PL/pgSQL", "SELECT site_of(:d)", clients=4),
    Workload("prepared: PL/pgSQL over 1,000 rows", "SELECT sum(fahrenheit(site)) FROM devices", clients=4),
    Workload("prepared: the newest reading", "SELECT time, v FROM readings WHERE device = :device ORDER BY time DESC LIMIT 1", clients=4),
    Workload("prepared: hourly means", MEANS.format("'1 hour'"), clients=4),
    Workload("prepared: means, width as $1", MEANS.format(":width"), clients=4),
    Workload("prepared: INSERT", "INSERT INTO events VALUES (:d, :v)", "SELECT count(*) FROM events", clients=4),
    Workload("prepared: INSERT with RETURNING", "INSERT INTO events VALUES (:d, :v) RETURNING v + 1", "SELECT count(*) FROM events", clients=4),
    Workload("prepared: INSERT with a subquery", "INSERT INTO events VALUES ((SELECT site FROM devices WHERE id = :d), :v)", "SELECT count(*) FROM events", clients=4),
    Workload("prepared: UPDATE by key", "UPDATE totals SET n = n + 1 WHERE id = :d", "SELECT sum(n) FROM totals", clients=4),
    Workload("prepared: UPDATE with a join", "UPDATE totals t SET n = n + 1 FROM devices d WHERE d.id = :d AND t.id = d.id", "SELECT sum(n) FROM totals", clients=4),
    Workload("prepared: upsert", "INSERT INTO totals VALUES (:d, 1) ON CONFLICT (id) DO UPDATE SET n = totals.n + 1", "SELECT sum(n) FROM totals", clients=4),
    Workload("prepared: UPDATE of a hypertable", "UPDATE keyed SET v = :v WHERE device = :device AND time = '2026-01-01'", clients=4),
    Workload("join of one device with its series", NEWEST),
    Workload("dashboard beside two long scans", DASHBOARD, clients=1, long_scans=2),
]


def rows(url: str, statement: str) -> list[tuple[object, ...]]:
    with psycopg.connect(url, autocommit=True) as db:
        cursor = db.execute(statement.encode())
        return cursor.fetchall() if cursor.description else []


def pgbench(url: str, *arguments: str, script: str = "") -> str:
    done = subprocess.run([f"{servers.postgres_binaries()}/pgbench", *arguments, url], input=script, text=True, capture_output=True, check=False)
    if done.returncode:
        sys.exit(done.stderr)
    return done.stdout


def load(url: str, scale: int, *, is_ours: bool) -> None:
    keyed = "(time timestamptz, device text, v float8, PRIMARY KEY (device, time))"
    for table in "plain", "counters", "readings":
        rows(url, f"CREATE TABLE {table} {'(v double, TAGS(device))' if is_ours else keyed}")
    rows(url, f"CREATE TABLE keyed {keyed} {'WITH (tsdb.hypertable)' if is_ours else ''}")
    rows(url, "CREATE TABLE devices (id int PRIMARY KEY, name text, site int); CREATE INDEX ON devices (name)")
    rows(url, f"INSERT INTO devices SELECT g, 'd' || g, g % 17 FROM generate_series(1, {DEVICES}) g")
    rows(url, "CREATE TABLE events (device int, v int) USING heap; CREATE TABLE totals (id int PRIMARY KEY, n bigint)")
    rows(url, "INSERT INTO totals SELECT id, 0 FROM devices; INSERT INTO keyed VALUES ('2026-01-01', 'd7', 0)")
    for function in FUNCTIONS:
        rows(url, f"CREATE FUNCTION {function} LANGUAGE plpgsql")
    readings = f"to_timestamp(1767225600 + g / {DEVICES} * 10), 'd' || (g % {DEVICES} + 1), g % 977 FROM generate_series(1, {200_000 * scale}) g"
    rows(url, f"INSERT INTO readings (time, device, v) SELECT {readings}")
    pgbench(url, "--initialize", f"--scale={scale}")
    if not is_ours:
        rows(url, "VACUUM ANALYZE")


@contextlib.contextmanager
def scanning(url: str, count: int) -> Iterator[None]:
    stop = threading.Event()

    def scan() -> None:
        while not stop.is_set():
            rows(url, LONG_SCAN)

    threads = [threading.Thread(target=scan) for _ in range(count)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def measure(url: str, pid: int, workload: Workload, seconds: int, scale: int) -> tuple[float, float]:
    """Returns the transactions of a second, and the server's CPU seconds for each."""

    def counted() -> float:
        return sum(float(str(value or 0)) for (value,) in rows(url, workload.counter)) if workload.counter else 0

    script = "--file=-" if " " in workload.script else f"--builtin={workload.script}"
    options = [f"--time={seconds}", f"--client={workload.clients}", f"--protocol={workload.protocol}", f"--scale={scale}", "--random-seed=1"]
    before, cpu_before = counted(), cpu_seconds(pid)
    with scanning(url, workload.long_scans):
        report = pgbench(url, "--no-vacuum", script, *options, *CONSTANTS, script=f"{VARIABLES}{workload.script};\n")
    cpu = cpu_seconds(pid) - cpu_before
    acknowledged = int(re.findall(r"actually processed: (\d+)", report)[0])
    if workload.counter and counted() - before != acknowledged:
        sys.exit(f"{workload.name}: {acknowledged} were acknowledged, and {counted() - before} stored")
    return float(re.findall(r"tps = ([\d.]+)", report)[0]), cpu / acknowledged


def postmaster(url: str) -> int:
    [(text,)] = rows(url, "SELECT pg_read_file('postmaster.pid')")
    return int(str(text).split()[0])


def main() -> None:
    binary, seconds, scale, wanted = [*sys.argv[1:], *["4", "5", ""][len(sys.argv) - 2 :]]
    with node.started(binary) as server, servers.postgres(fsync="on") as judge:
        ours, prepared_ratios = server.url, []
        pids = {ours: server.process.pid, judge: postmaster(judge)}
        load(ours, int(scale), is_ours=True)
        load(judge, int(scale), is_ours=False)
        for query in DASHBOARD, *(NEWEST.replace(":d", str(device)) for device in range(1, 6)):
            if rows(ours, query) != rows(judge, query):
                sys.exit(f"the answers differ: {query}")
        print(f"{'transactions a second':40}{'CnosDB':>10}{'PostgreSQL':>12}{'rate':>7}{'CPU':>7}{'our µs':>8}")
        for workload in (one for one in WORKLOADS if wanted in one.name):
            (own, own_cpu), (other, other_cpu) = (measure(url, pid, workload, int(seconds), int(scale)) for url, pid in pids.items())
            print(f"{workload.name:40}{own:10,.0f}{other:12,.0f}{own / other:7.2f}{own_cpu / other_cpu:7.2f}{own_cpu * 1e6:8.0f}", flush=True)
            if workload.name.startswith("prepared"):
                prepared_ratios.append(own_cpu / other_cpu)
        if prepared_ratios:
            print(f"CPU of the prepared ones: geometric mean {statistics.geometric_mean(prepared_ratios):.1f}, worst {max(prepared_ratios):.1f}")


if __name__ == "__main__":
    main()
