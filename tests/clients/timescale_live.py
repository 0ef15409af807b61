"""A real TimescaleDB moves while it is written, compressed, updated and expired, and while CnosDB is killed once.

    timescale_live.py CNOSDB_BINARY postgresql://SUPERUSER@HOST:PORT/DATABASE ROWS [SEED]

The server needs `wal_level = logical`, and no password. The test creates a database and a role beside the named one, and
drops them. The scheduler there runs the jobs throughout, but no others while retention drops chunks. None may fail, and
every table and aggregate must end up equal. The other jobs wait because they can deadlock with that drop.
"""

import collections
import concurrent.futures
import contextlib
import datetime
import random
import subprocess
import sys
import threading
import time
import uuid

import psycopg
import servers
from clusters import Cluster, until
from moving_in import texts

DAYS, KEPT_DAYS, DEVICES, WAIT_SECONDS = 40, 37, 20, 7_200
TABLES = "keyed", "keyless", "counted"
STARTED = time.monotonic()
SCHEMA = """CREATE EXTENSION timescaledb
    CREATE TABLE devices (id int PRIMARY KEY, hall text)
    INSERT INTO devices SELECT i, 'hall ' || i % 3 FROM generate_series(1, {devices}) i
    CREATE TABLE keyed (at timestamptz NOT NULL, device int NOT NULL, heat numeric(8, 2), PRIMARY KEY (device, at))
    CREATE TABLE keyless (at timestamptz NOT NULL, device int, note text, twice int GENERATED ALWAYS AS (device * 2) STORED)
    CREATE TABLE counted (second bigint NOT NULL, device int NOT NULL, n int, PRIMARY KEY (device, second))
    CREATE FUNCTION present() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT extract(epoch FROM now())::bigint'
    SELECT create_hypertable('keyed', 'at', chunk_time_interval => interval '2 days', create_default_indexes => false)
    SELECT create_hypertable('keyless', 'at', 'device', 2, chunk_time_interval => interval '5 days', associated_schema_name => 'parts')
    SELECT create_hypertable('counted', 'second', chunk_time_interval => 400000, create_default_indexes => false), set_integer_now_func('counted', 'present')
    INSERT INTO keyed SELECT now() - i * interval '{days} days' / {rows}, i % {devices} + 1, i % 977 / 8.0 FROM generate_series({rows}, 1, -1) i
    INSERT INTO keyless SELECT at, device, 'note ' || heat FROM keyed WHERE device <= {devices} / 2
    INSERT INTO counted SELECT extract(epoch FROM at), device, heat FROM keyed WHERE device <= {devices} / 2
    CREATE PROCEDURE tidy(job int, config jsonb) LANGUAGE plpgsql AS 'BEGIN DELETE FROM devices WHERE id < 0; END'
    CREATE ROLE {name} LOGIN PASSWORD 'a-long-secret'"""
AGGREGATES = {
    "hourly": "SELECT time_bucket('1 hour', at) AS hour, device, count(*) AS n, sum(heat), last(heat, at) FROM keyed GROUP BY 1, 2",
    "weekly": "SELECT time_bucket('1 week', hour) AS week, sum(n) AS n FROM hourly GROUP BY 1",
    "halls": "SELECT time_bucket('1 day', at, 'Europe/Berlin') AS day, hall, max(heat) FROM keyed JOIN devices ON id = device GROUP BY 1, 2",
    "totals": "SELECT time_bucket(86400, second) AS day, sum(n) FROM counted GROUP BY 1",
}
# The step of docs/migrate/moving-in.md.
PREPARE = """SELECT format('ALTER TABLE %I.%I REPLICA IDENTITY FULL', materialization_hypertable_schema, materialization_hypertable_name)
    FROM timescaledb_information.continuous_aggregates"""
# They stay within the times that the aggregates still refresh.
CHANGES = [
    "INSERT INTO keyed VALUES (now(), {device}, 1), ({at}, {device}, 2)",
    "INSERT INTO keyless VALUES (now(), {device}, 'new'), ({at}, {device}, 'late'), ({at}, {device}, 'late')",
    "INSERT INTO counted VALUES (extract(epoch FROM {at}), {device}, 1) ON CONFLICT (device, second) DO UPDATE SET n = counted.n + 1",
    "INSERT INTO keyed SELECT at, device, 0 FROM keyed WHERE device = {device} AND at > {at} LIMIT 1 ON CONFLICT (device, at) DO UPDATE SET heat = 7",
    "UPDATE keyed SET heat = heat + 1 WHERE device = {device} AND at BETWEEN {at} AND {minutes_later}",
    "UPDATE keyless SET note = note || '!' WHERE device = {device} AND at BETWEEN {at} AND {minutes_later}",
    "DELETE FROM keyless WHERE device = {device} AND at BETWEEN {at} AND {minutes_later}",
]
# Each is made once during the copy, and once after it.
LARGE_CHANGES = [
    "DELETE FROM keyed WHERE device = {device} AND at BETWEEN {at} AND {days_later}",
    "DELETE FROM keyless WHERE device = {device} / 2 + {device} % 2",
    "SELECT decompress_chunk(c) FROM show_chunks('keyed', newer_than => {at}) c LIMIT 1",
    "WITH old AS (SELECT * FROM keyed WHERE device = {device} AND at > {at}) INSERT INTO keyless SELECT at, device, 'copy' FROM old LIMIT 50",
]
JOBS = "timescaledb_information.job_stats WHERE job_id >= 1000"


def tell(text):
    print(f"[{time.monotonic() - STARTED:.0f} s] {text}", flush=True)


def create(old, name, rows_count):
    for statement in SCHEMA.format(name=name, days=DAYS, devices=DEVICES, rows=rows_count // 2 * DAYS // KEPT_DAYS + DEVICES).splitlines():
        old.execute(statement)
    for view, query in AGGREGATES.items():
        old.execute(f"CREATE MATERIALIZED VIEW {view} WITH (timescaledb.continuous) AS {query}")
        old.execute(f"GRANT SELECT ON {view} TO {name}")
    for table in TABLES:
        old.execute(f"ALTER TABLE {table} SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')")
    old.execute("ALTER TABLE keyless REPLICA IDENTITY FULL")
    for (statement,) in old.execute(PREPARE).fetchall():
        old.execute(statement)
    old.execute("CREATE PUBLICATION cnosdb FOR ALL TABLES WITH (publish_via_partition_root)")
    every = f"schedule_interval => interval '{max(2, rows_count // 1_000_000)} s'"
    kept_days = dict.fromkeys(TABLES, KEPT_DAYS) | {"hourly": 33}
    for relation, days in kept_days.items():
        old.execute(f"SELECT add_retention_policy('{relation}', {span(relation, days)}, {every})")
    expire(old, kept_days)
    for table in TABLES:
        old.execute(f"SELECT add_compression_policy('{table}', {span(table, 8 if table == 'keyed' else 2)}, {every})")
    for view in AGGREGATES:
        old.execute(f"SELECT add_continuous_aggregate_policy('{view}', {span(view, 25)}, NULL, {every})")
    old.execute(f"""SELECT add_job('tidy', {every}, config => '{{"n": 1}}')""")
    wait_for_jobs(old, "-infinity")
    assert rows_of(old) >= rows_count
    tell(f"TimescaleDB has {rows_of(old)} rows")


def wait_for_jobs(db, since=None, chosen="true"):
    """Waits until the scheduler has ended a run of each chosen job that began after some time, by default after now."""
    since, waiting = since or db.execute("SELECT now()::text").fetchone()[0], set(texts(db, f"SELECT job_id FROM timescaledb_information.jobs WHERE job_id >= 1000 AND {chosen}"))

    def is_done():
        assert not (failures := failures_of(db)), failures
        waiting.difference_update(texts(db, f"SELECT job_id FROM {JOBS} AND last_run_started_at > '{since}' AND last_successful_finish >= last_run_started_at"))
        return not waiting or threading.Event().wait(0.3)

    until(is_done, WAIT_SECONDS)


def failures_of(db):
    errors = db.execute("SELECT job_id, proc_name, sqlerrcode, err_message FROM timescaledb_information.job_errors WHERE sqlerrcode IS NOT NULL").fetchall()
    for job, routine, code, message in errors:
        # The message ends with its detail, which has only the OIDs of locked relations.
        names = db.execute("SELECT oid, oid::regclass::text FROM pg_class WHERE strpos(%s, 'relation ' || oid || ' ') > 0", [message]).fetchall()
        tell(f"job {job} ({routine}) has failed with {code}: {message}\nof these relations, there remain: {names}")
    return errors or db.execute(f"SELECT job_id, total_failures FROM {JOBS} AND total_failures > 0").fetchall()


def expire(old, kept_days):
    """Has the scheduler drop chunks while its other jobs wait. The writer and CnosDB go on.

    A drop and a refresh lock a chunk and its compressed rows in opposite orders, and compression fails for a dropped chunk.
    """
    retention = "proc_name = 'policy_retention'"
    others = f"{JOBS} AND job_id IN (SELECT job_id FROM timescaledb_information.jobs WHERE NOT {retention})"
    is_due = "next_start < now() + interval '12 hours'"

    def are_postponed():
        # `scheduled => false` would end a running job. A round of retention shows that the scheduler has read the change.
        old.execute(f"SELECT alter_job(job_id, next_start => now() + interval '1 day') FROM {others} AND {is_due}")
        wait_for_jobs(old, chosen=retention)
        return not texts(old, f"SELECT 1 FROM {others} AND ({is_due} OR last_successful_finish < last_run_started_at)")

    until(are_postponed, WAIT_SECONDS)
    # With a day more, no further chunk becomes due during the test.
    for spare_days in 0, 1:
        for relation, days in kept_days.items():
            set_age(old, "policy_retention", "drop_after", relation, days + spare_days)
        wait_for_jobs(old, chosen=retention)
    old.execute(f"SELECT alter_job(job_id, next_start => now()) FROM {others}")


def set_age(old, policy, member, table, days):
    age = span(table, days) if table == "counted" else f"'{days} days'::text"
    assert old.execute(f"""SELECT alter_job(job_id, config => config || jsonb_build_object('{member}', {age}))
        FROM timescaledb_information.jobs WHERE proc_name = '{policy}' AND hypertable_name = '{table}'""").rowcount == 1


def span(relation, days):
    return str(days * 86_400) if relation in ("counted", "totals") else f"interval '{days} days'"


def change(url, source, stop, large, done):
    """Changes rows until it is stopped. A statement that meets a job's lock is given up, so that no job is the victim of a deadlock."""
    options = "-c lock_timeout=300ms -c deadlock_timeout=5ms -c timescaledb.max_tuples_decompressed_per_dml_transaction=0"
    with psycopg.connect(url, autocommit=True, options=options) as db:
        while not stop.wait(0.1):
            is_large = bool(large) and len(done) % 25 == 24
            statement = large[0] if is_large else source.choice(CHANGES)
            at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=source.randint(60, 15 * 1_440))
            times = {name: f"timestamptz '{at + datetime.timedelta(minutes=minutes)}'" for name, minutes in (("at", 0), ("minutes_later", 10), ("days_later", 7_200))}
            with contextlib.suppress(psycopg.errors.LockNotAvailable, psycopg.errors.SerializationFailure, psycopg.errors.DeadlockDetected):
                db.execute(statement.format(device=source.randint(1, DEVICES), **times))
                done.append(large.popleft() if is_large else statement)


def move(old, url, name, source):
    with Cluster(sys.argv[1]) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        node = cluster.add(settings=f"[connections.old]\nurl = '{url.replace('postgresql:', 'postgres:')}'")
        node.connect().execute("CREATE TENANT moved WITH mode = 'postgresql'")

        def command(*options):
            return [f"{sys.argv[1]}-cli", f"--port={node.connect().info.port}", "--dbname=moved", "move", "old", *options]

        stop, large, done = threading.Event(), collections.deque(LARGE_CHANGES), []
        (runs_before,) = old.execute(f"SELECT sum(total_successes) FROM {JOBS}").fetchone()
        writer = pool.submit(change, url, source, stop, large, done)
        try:
            with subprocess.Popen(command(), stdout=subprocess.PIPE, text=True) as first:
                assert any("Chunks: " in line and "Chunks: 0" not in line for line in first.stdout)
                node.stop()
            node.start()
            tell("CnosDB was killed")
            set_age(old, "policy_compression", "compress_after", "keyed", 2)
            subprocess.run(command(), check=True)
            tell("the copy has caught up")
            expire(old, dict.fromkeys(TABLES, 29))
            large.extend(LARGE_CHANGES)
            wanted_count = len(done) + 200
            until(lambda: writer.done() or (len(done) > wanted_count and not large), WAIT_SECONDS)
        finally:
            stop.set()
        writer.result()
        tell(f"the writer has stopped after {len(done)} changes")
        # One aggregate is refreshed from another.
        for _ in range(2):
            wait_for_jobs(old)
        new = node.connect(dbname="moved")
        # The subscription alone makes the tables equal, before the checksums could repair them.
        for table, value in ("keyed", "heat"), ("keyless", "length(note)"), ("counted", "n"):
            wait_until_equal(old, new, f"SELECT device, count(*), sum({value}) FROM {table} GROUP BY 1")
        tell("the subscription has made the sums equal")
        for _ in range(2):
            subprocess.run(command("--finish"), check=True)
        tell("the move has ended")
        compare(old, new, node.connect(dbname="moved", user=name, password="a-long-secret"))
        wait_for_jobs(old)
        (runs_count,) = old.execute(f"SELECT sum(total_successes) FROM {JOBS}").fetchone()
        tell(f"{rows_of(new)} rows are equal; meanwhile the scheduler ran {runs_count - runs_before} jobs, and none failed")


def wait_until_equal(old, new, query):
    theirs = texts(old, query)
    until(lambda: texts(new, query) == theirs or threading.Event().wait(2), WAIT_SECONDS)


def rows_of(db):
    return sum(db.execute(f"SELECT count(*) FROM {table}").fetchone()[0] for table in TABLES)


def digest(db, table):
    """Returns the sum of the hashes of a table's rows, as the server writes them. It holds none of them."""
    copy = f"COPY (SELECT * FROM {table}) TO STDOUT"
    where = ["-h", db.info.host, "-p", str(db.info.port), "-U", db.info.user, "-d", db.info.dbname]
    with subprocess.Popen([f"{servers.postgres_binaries()}/psql", "-qX", *where, "-c", "SET TIME ZONE 'UTC'", "-c", copy], stdout=subprocess.PIPE) as psql:
        total = sum(map(hash, psql.stdout))
    assert psql.returncode == 0 and total != 0, table
    return total


def compare(old, new, reader):
    for db in old, new, reader:
        db.execute("SET TIME ZONE 'UTC'")
    for table in "devices", *TABLES:
        assert digest(new, table) == digest(old, table), table
    for view in AGGREGATES:
        ours, theirs = (texts(db, f"SELECT * FROM {view}") for db in (reader, old))
        assert ours == theirs, (view, list(ours - theirs)[:5], list(theirs - ours)[:5])
    assert old.execute("SELECT min(day) < (SELECT min(at) FROM keyed) - interval '8 days' FROM halls").fetchone()[0], "no chunk has expired"
    jobs = "SELECT proc_name::text, config ->> 'drop_after' FROM timescaledb_information.jobs WHERE proc_name IN ('policy_retention', 'tidy')"
    assert texts(new, jobs) == texts(old, jobs), texts(new, jobs)
    assert new.execute("SELECT drop_chunks('hourly', interval '1 day')").fetchall()
    assert texts(new, "TABLE weekly") == texts(old, "TABLE weekly")


def main():
    server, name = sys.argv[2], f"moved_{uuid.uuid4().hex[:8]}"
    url = f"{server.rsplit('/', 1)[0]}/{name}"
    with psycopg.connect(server, autocommit=True) as root:
        root.execute(f"CREATE DATABASE {name}")
        try:
            with psycopg.connect(url, autocommit=True) as old:
                create(old, name, int(sys.argv[3]))
                move(old, url, name, random.Random(int(sys.argv[4]) if len(sys.argv) > 4 else 1))
        finally:
            until(lambda: not texts(root, f"SELECT 1 FROM pg_replication_slots WHERE database = '{name}' AND active"))
            root.execute(f"DROP DATABASE {name} WITH (FORCE)")
            root.execute(f"DROP ROLE IF EXISTS {name}")
    print("ok")


main()
