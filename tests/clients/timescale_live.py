"""A real TimescaleDB moves while it is written, compressed, updated and expired, and while CnosDB is killed once.

    timescale_live.py CNOSDB_BINARY postgresql://SUPERUSER@HOST:PORT/DATABASE ROWS [SEED]

The server needs `wal_level = logical`, and no password. The test creates a database and a role beside the named one, and
drops them. It runs the jobs there in turn, by `run_job`. None may fail, and every table and aggregate must end up equal.
"""

import concurrent.futures
import contextlib
import random
import subprocess
import sys
import threading
import uuid

import psycopg
from clusters import Cluster, until
from moving_in import texts

DAYS, DEVICES, WAIT_SECONDS = 40, 20, 7_200
LATER = "initial_start => now() + '1 day'"
SCHEMA = """CREATE EXTENSION timescaledb
    CREATE TABLE devices (id int PRIMARY KEY, hall text)
    INSERT INTO devices SELECT i, 'hall ' || i % 3 FROM generate_series(1, {devices}) i
    CREATE TABLE keyed (at timestamptz NOT NULL, device int NOT NULL, heat numeric(8, 2), PRIMARY KEY (device, at))
    CREATE TABLE keyless (at timestamptz NOT NULL, device int, note text, twice int GENERATED ALWAYS AS (device * 2) STORED)
    CREATE TABLE counted (second bigint NOT NULL, device int NOT NULL, n int, PRIMARY KEY (device, second))
    CREATE FUNCTION present() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT extract(epoch FROM now())::bigint'
    SELECT create_hypertable('keyed', 'at', chunk_time_interval => interval '2 days')
    SELECT create_hypertable('keyless', 'at', 'device', 2, chunk_time_interval => interval '5 days', associated_schema_name => 'parts')
    SELECT create_hypertable('counted', 'second', chunk_time_interval => 400000), set_integer_now_func('counted', 'present')
    INSERT INTO keyed SELECT now() - i * interval '{days} days' / {rows}, i % {devices} + 1, i % 977 / 8.0 FROM generate_series(1, {rows}) i
    INSERT INTO keyless SELECT at, device, 'note ' || heat FROM keyed WHERE device <= {devices} / 2
    INSERT INTO counted SELECT extract(epoch FROM at), device, heat FROM keyed WHERE device <= {devices} / 2 ON CONFLICT DO NOTHING
    CREATE PROCEDURE tidy(job int, config jsonb) LANGUAGE plpgsql AS 'BEGIN DELETE FROM devices WHERE id < 0; END'
    SELECT add_job('tidy', '1 day', config => '{{"n": 1}}', initial_start => now() + '1 day')
    CREATE ROLE {name} LOGIN PASSWORD 'a-long-secret'"""
AGGREGATES = {
    "hourly": "SELECT time_bucket('1 hour', at) AS hour, device, count(*) AS n, sum(heat), last(heat, at) FROM keyed GROUP BY 1, 2",
    "weekly": "SELECT time_bucket('1 week', hour) AS week, sum(n) AS n FROM hourly GROUP BY 1",
    "halls": "SELECT time_bucket('1 day', at, 'Europe/Berlin') AS day, hall, max(heat) FROM keyed JOIN devices ON id = device GROUP BY 1, 2",
    "totals": "SELECT time_bucket(86400, second) AS day, sum(n) FROM counted GROUP BY 1",
}
# The step of docs/moving-in.md.
PREPARE = """SELECT format('ALTER TABLE %I.%I REPLICA IDENTITY FULL', materialization_hypertable_schema, materialization_hypertable_name)
    FROM timescaledb_information.continuous_aggregates"""
# They stay within the times that the aggregates still refresh.
CHANGES = [
    "INSERT INTO keyed VALUES (now(), {device}, 1), (now() - {age}, {device}, 2)",
    "INSERT INTO keyless VALUES (now(), {device}, 'new'), (now() - {age}, {device}, 'late'), (now() - {age}, {device}, 'late')",
    "INSERT INTO counted VALUES (extract(epoch FROM now() - {age}), {device}, 1) ON CONFLICT (device, second) DO UPDATE SET n = counted.n + 1",
    "INSERT INTO keyed SELECT at, device, 0 FROM keyed WHERE device = {device} AND at > now() - {age} LIMIT 1 ON CONFLICT (device, at) DO UPDATE SET heat = 7",
    "UPDATE keyed SET heat = heat + 1 WHERE device = {device} AND at BETWEEN now() - {age} AND now() - {age} + interval '20 min'",
    "UPDATE keyless SET note = note || '!' WHERE device = {device} AND at BETWEEN now() - {age} AND now() - {age} + interval '10 min'",
    "DELETE FROM keyless WHERE device = {device} AND at BETWEEN now() - {age} AND now() - {age} + interval '10 min'",
]
RARE_CHANGES = [
    "DELETE FROM keyed WHERE device = {device} AND at BETWEEN now() - {age} AND now() - {age} + interval '5 days'",
    "DELETE FROM keyless WHERE device = {device}",
    "SELECT decompress_chunk(c) FROM show_chunks('keyed', newer_than => {age}) c LIMIT 1",
    "WITH old AS (SELECT * FROM keyed WHERE device = {device} AND at > now() - {age}) INSERT INTO keyless SELECT at, device, 'copy' FROM old LIMIT 50",
]


def create(old, name, rows_count):
    for statement in SCHEMA.format(name=name, days=DAYS, devices=DEVICES, rows=rows_count // 2).splitlines():
        old.execute(statement)
    for view, query in AGGREGATES.items():
        old.execute(f"CREATE MATERIALIZED VIEW {view} WITH (timescaledb.continuous) AS {query}")
        old.execute(f"SELECT add_continuous_aggregate_policy('{view}', {span(view, 25)}, NULL, '1 day', {LATER}); GRANT SELECT ON {view} TO {name}")
    for table in "keyed", "keyless", "counted":
        old.execute(f"ALTER TABLE {table} SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')")
        old.execute(f"SELECT add_compression_policy('{table}', {span(table, 2)}, {LATER})")
        old.execute(f"SELECT add_retention_policy('{table}', {span(table, 34)}, {LATER})")
    old.execute("ALTER TABLE keyless REPLICA IDENTITY FULL")
    for (statement,) in old.execute(PREPARE).fetchall():
        old.execute(statement)
    old.execute("CREATE PUBLICATION cnosdb FOR ALL TABLES WITH (publish_via_partition_root)")
    run_jobs(old)


def run_jobs(db):
    for (job,) in db.execute("SELECT job_id FROM timescaledb_information.jobs WHERE job_id >= 1000 ORDER BY 1").fetchall():
        db.execute(f"CALL run_job({job})")


def keep_running_jobs(url, stop):
    with psycopg.connect(url, autocommit=True) as db:
        while not stop.wait(2):
            run_jobs(db)


def span(relation, days):
    return str(days * 86_400) if relation in ("counted", "totals") else f"interval '{days} days'"


def change(url, source, stop, done):
    """Changes rows until it is stopped. A statement that meets a job's lock is given up, so that no job is the victim of a deadlock."""
    with psycopg.connect(url, autocommit=True, options="-c lock_timeout=300ms -c timescaledb.max_tuples_decompressed_per_dml_transaction=0") as db:
        while not stop.wait(0.1):
            statement = source.choice(RARE_CHANGES if len(done) % 25 == 24 else CHANGES)
            with contextlib.suppress(psycopg.errors.LockNotAvailable, psycopg.errors.SerializationFailure):
                db.execute(statement.format(device=source.randint(1, DEVICES), age=f"interval '{source.randint(60, 15 * 1_440)} min'"))
                done.append(statement)


def move(old, url, name, source):
    with Cluster(sys.argv[1]) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        node = cluster.add(settings=f"[connections.old]\nurl = '{url.replace('postgresql:', 'postgres:')}'")
        node.connect().execute("CREATE TENANT moved WITH mode = 'postgresql'")

        def command(*options):
            return [f"{sys.argv[1]}-cli", f"--port={node.connect().info.port}", "--dbname=moved", "move", "old", *options]

        stop, done = threading.Event(), []
        writer = pool.submit(change, url, source, stop, done)
        jobs = pool.submit(keep_running_jobs, url, stop)
        try:
            with subprocess.Popen(command(), stdout=subprocess.PIPE, text=True) as first:
                assert any("Chunks: " in line and "Chunks: 0" not in line for line in first.stdout)
                node.stop()
            node.start()
            subprocess.run(command(), check=True)
            for job, table in old.execute("SELECT job_id, hypertable_name FROM timescaledb_information.jobs WHERE proc_name = 'policy_retention'").fetchall():
                age = span(table, 29) if table == "counted" else "'29 days'::text"
                old.execute(f"SELECT alter_job(job_id, config => config || jsonb_build_object('drop_after', {age})) FROM timescaledb_information.jobs WHERE job_id = {job}")
            wanted_count = len(done) + 200
            until(lambda: writer.done() or len(done) > wanted_count, WAIT_SECONDS)
        finally:
            stop.set()
        writer.result()
        jobs.result()
        run_jobs(old)
        new = node.connect(dbname="moved")
        # The subscription alone makes the tables equal, before the checksums could repair them.
        sums = [f"SELECT device, count(*), sum({value}) FROM {table} GROUP BY 1" for table, value in (("keyed", "heat"), ("keyless", "length(note)"), ("counted", "n"))]
        until(lambda: all(texts(new, query) == texts(old, query) for query in sums) or threading.Event().wait(2), WAIT_SECONDS)
        for _ in range(2):
            subprocess.run(command("--finish"), check=True)
        compare(old, new, node.connect(dbname="moved", user=name, password="a-long-secret"))
        print(f"{len(done)} changes; {rows_of(new, 'keyed') + rows_of(new, 'keyless') + rows_of(new, 'counted')} rows")


def rows_of(db, table):
    return db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def compare(old, new, reader):
    for db in old, new, reader:
        db.execute("SET TIME ZONE 'UTC'")
    for table in "devices", "keyed", "keyless", "counted":
        for device in range(1, DEVICES + 1):
            query = f"SELECT * FROM {table} WHERE {'id' if table == 'devices' else 'device'} = {device}"
            assert texts(new, query) == texts(old, query), query
    for view in AGGREGATES:
        ours, theirs = (texts(db, f"SELECT * FROM {view}") for db in (reader, old))
        assert ours == theirs, (view, list(ours - theirs)[:5], list(theirs - ours)[:5])
    assert old.execute("SELECT min(hour) < (SELECT min(at) FROM keyed) - interval '8 days' FROM hourly").fetchone()[0], "no chunk has expired"
    jobs = "SELECT proc_name::text, config ->> 'drop_after' FROM timescaledb_information.jobs WHERE proc_name IN ('policy_retention', 'tidy')"
    assert texts(new, jobs) == texts(old, jobs), texts(new, jobs)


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
