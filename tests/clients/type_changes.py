"""ALTER TYPE rewrites large tables atomically, beside other sessions, and for restarts, dumps and backups.

Usage: type_changes.py BINARY
"""

import subprocess
import sys

import servers
from node import refusal, run_tests, started

#: More than an ordinary table rewrites in one commit.
ROWS_COUNT = 70_000
RENAME = "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'"
TIMED = "(time timestamptz NOT NULL, m mood DEFAULT 'ok' CHECK (m <= 'ok'), v int)"
HOURS = """CREATE MATERIALIZED VIEW {} WITH (timescaledb.continuous) AS
    SELECT time_bucket('1 hour', time), {} FROM readings GROUP BY 1"""


def fresh(node, name):
    """Returns a connection to a new database with the type `mood`."""
    node.connect(dbname="postgres").execute(f"CREATE DATABASE {name}")
    db = node.connect(dbname=name)
    db.execute("CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')")
    return db


def counts(db, table):
    return dict(db.execute(f"SELECT m::text, count(*) FROM {table} GROUP BY 1").fetchall())


def test_large_tables_change_at_commit_and_stay_changed(node):
    db = fresh(node, "large")
    for table, kind in ("plain", "USING heap"), ("readings", "WITH (tsdb.hypertable)"):
        db.execute(f"CREATE TABLE {table} {TIMED} {kind}")
        times = f"SELECT to_timestamp(1767225600 + n), n FROM generate_series(1, {ROWS_COUNT}) n"
        db.execute(f"INSERT INTO {table} (time, v) {times}")
    db.execute("CREATE INDEX ON plain (m, v)")
    db.execute(HOURS.format("hours", "count(*) FILTER (WHERE m = 'ok') AS n"))
    with db.transaction():
        db.execute(RENAME)
        for table in "plain", "readings":
            assert counts(db, table) == {"fine": ROWS_COUNT}
            assert counts(node.connect(dbname="large"), table) == {"ok": ROWS_COUNT}
    node.stop()
    node.start()
    db = node.connect(dbname="large")
    assert counts(db, "plain") == counts(db, "readings") == {"fine": ROWS_COUNT}
    assert db.execute("SELECT v FROM plain WHERE m = 'fine' AND v = 7").fetchall() == [(7,)]
    assert db.execute("SELECT sum(n) FROM hours").fetchone() == (ROWS_COUNT,)


def test_a_dump_has_the_new_values(node):
    db = fresh(node, "dumped")
    db.execute("CREATE DOMAIN good AS mood CHECK (VALUE >= 'ok'); CREATE TYPE pair AS (x int, m mood)")
    db.execute("CREATE TABLE t (m mood DEFAULT 'ok', many good[], p pair DEFAULT '(1,ok)')")
    db.execute("INSERT INTO t (many) VALUES ('{ok}'); CREATE VIEW v AS SELECT (p).x FROM t WHERE m = 'ok'")
    db.execute(f"{RENAME}; ALTER TYPE pair RENAME ATTRIBUTE x TO y; ALTER TYPE pair ADD ATTRIBUTE z date")
    programs, url = servers.postgres_binaries(), node.url.removesuffix("cnosdb")
    dump = subprocess.check_output([f"{programs}/pg_dump", url + "dumped"])
    node.connect(dbname="postgres").execute("CREATE DATABASE restored")
    psql = [f"{programs}/psql", "-qv", "ON_ERROR_STOP=1", "-o/dev/null", url + "restored"]
    subprocess.run(psql, input=dump, check=True)
    db = node.connect(dbname="restored")
    assert db.execute("SELECT t::text, x FROM t, v").fetchall() == [('(fine,{fine},"(1,fine,)")', 1)]
    assert refusal(db, "UPDATE t SET many = '{sad}'") == "23514"


def test_a_table_that_gets_the_type_meanwhile_fails_the_later_commit(node):
    first = fresh(node, "racing")
    second = node.connect(dbname="racing")
    create = "CREATE TABLE t (m mood); INSERT INTO t VALUES ('ok')"
    first.execute(f"BEGIN; {RENAME}")
    second.execute(create)
    assert refusal(first, "COMMIT") == "40001"
    first.execute("DROP TABLE t")
    first.execute(f"BEGIN; {create}")
    second.execute(RENAME)
    assert refusal(first, "COMMIT") == "40001"


def test_the_owner_of_a_type_need_not_own_its_tables(node):
    db = fresh(node, "owned")
    db.execute("CREATE USER typist; ALTER TYPE mood OWNER TO typist; CREATE USER stranger")
    db.execute(f"CREATE TABLE plain {TIMED} USING heap; CREATE TABLE readings {TIMED}")
    for table in "plain", "readings":
        db.execute(f"INSERT INTO {table} (time) VALUES (now()); ALTER TABLE {table} ENABLE ROW LEVEL SECURITY")
    db.execute("CREATE POLICY content ON plain USING (m = 'ok'); GRANT SELECT ON plain TO stranger")
    stranger = node.connect(dbname="owned", user="stranger")
    assert refusal(stranger, RENAME) == "42501"
    node.connect(dbname="owned", user="typist").execute(RENAME)
    assert counts(stranger, "plain") == counts(db, "readings") == {"fine": 1}
    assert refusal(node.connect(dbname="owned", user="typist"), "TABLE readings") == "42501"


def test_sealed_windows_refuse_a_change_of_their_type(node):
    db = fresh(node, "sealed")
    db.execute(f"CREATE TABLE readings {TIMED} WITH (tsdb.hypertable)")
    db.execute("INSERT INTO readings (time, v) VALUES ('2020-01-01Z', 1), (now(), 2)")
    db.execute(HOURS.format("sums", "sum(v)"))
    db.execute(HOURS.format("content", "count(*) FILTER (WHERE m = 'ok')"))
    db.execute("SELECT drop_chunks('readings', older_than => INTERVAL '1 month')")
    assert refusal(db, RENAME) == "0A000"
    db.execute("DROP MATERIALIZED VIEW content")
    db.execute(RENAME)
    assert db.execute("SELECT sum(sum) FROM sums").fetchone() == (3,)


def test_a_view_that_cannot_follow_refuses_the_change(node):
    db = fresh(node, "expanded")
    db.execute("CREATE TYPE pair AS (x int, y int); CREATE TABLE t (p pair); CREATE VIEW v AS SELECT (p).* FROM t")
    assert refusal(db, "ALTER TYPE pair ADD ATTRIBUTE z int") == "2BP01"


def test_a_table_with_old_labels_is_not_restored_beside_the_new_type(node):
    db = node.connect()
    db.execute("CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE t (m mood); INSERT INTO t VALUES ('ok')")
    db.execute("BACKUP DATABASE public TO 'before/'")
    db.execute(RENAME)
    assert refusal(db, "RESTORE TABLE public.t AS public.u FROM 'before/'") == "55006"


with started(sys.argv[1]) as server:
    run_tests(globals(), server)
