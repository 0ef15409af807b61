"""Transactions of several connections: conflicts, pipelines, COPY, lost connections.

    transactions.py URL [URL OF ANOTHER NODE]

A plain INSERT locks no row of series, so it changes rows that an open transaction has locked.
"""

import concurrent.futures
import contextlib
import select
import sys

import psycopg
from clusters import until

SCENARIOS = []
scenario = SCENARIOS.append
INSERT = "INSERT INTO t (time, k, n) VALUES ('2026-01-01Z', %s, %s)"

#: COMMIT runs only a change of so many rows again. A smaller one fails if its rows have changed.
MANY = "INSERT INTO t (time, k) SELECT n, 'many' FROM generate_series(1, 10001) g(n)"


def connect(url=sys.argv[1]):
    return psycopg.connect(url, autocommit=True, options="-c search_path=tx")


@contextlib.contextmanager
def fails(sqlstate):
    try:
        yield
    except psycopg.Error as error:
        assert error.sqlstate == sqlstate, (error.sqlstate, error)
    else:
        raise AssertionError(f"{sqlstate} was expected")


def has(connection, **expected):
    found = dict(connection.execute("SELECT k, n FROM t").fetchall())
    assert found == expected, found


def value(connection, query):
    return connection.execute(query).fetchone()[0]


def conflicts(connection):
    with fails("40001"):
        connection.execute("COMMIT")
    assert connection.info.transaction_status.name == "IDLE"


@scenario
def ten_clients_count_without_an_error(one, other):
    def count(number):
        with connect(sys.argv[-1] if number % 2 else sys.argv[1]) as connection:
            for _ in range(10):
                with connection.transaction():
                    connection.execute("UPDATE t SET n = n + 1 WHERE k = 'a'")
                    connection.execute(INSERT + " ON CONFLICT (time, k) DO UPDATE SET n = t.n + 1", ("c", 1))

    with concurrent.futures.ThreadPoolExecutor(10) as pool:
        list(pool.map(count, range(10)))
    has(one, a=101, b=2, c=100)


@scenario
def a_statement_runs_again_with_its_own_settings_and_temporary_rows(one, other):
    one.execute(MANY)
    one.execute("BEGIN; CREATE TEMP TABLE step AS SELECT 10 AS n; SET LOCAL my.factor = 2")
    one.execute("UPDATE t SET n = n + (SELECT n FROM step) * current_setting('my.factor')::bigint")
    one.execute("DROP TABLE step; SET LOCAL my.factor = 3; SET search_path = public")
    other.execute(INSERT, ("a", 5))
    one.execute("COMMIT")
    has(other, a=25, b=22, many=None)
    assert value(one, "SHOW search_path") == "public"


@scenario
def a_statement_that_fails_when_it_runs_again_fails_the_commit(one, other):
    one.execute(MANY)
    one.execute("BEGIN; INSERT INTO log (time, n) VALUES ('2026-01-01Z', 1); UPDATE t SET n = 100 / n WHERE k <> 'b'")
    other.execute(INSERT, ("a", 0))
    with fails("22012"):
        one.execute("COMMIT")
    assert one.info.transaction_status.name == "IDLE" and value(one, "SELECT count(*) FROM log") == 0
    has(one, a=0, b=2, many=None)


@scenario
def set_not_null_waits_for_a_copy_and_sees_its_rows(one, other):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for table, key in (("t", "k"), ("log", "s")):
            with other.cursor().copy(f"COPY {table} (time, {key}, n) FROM STDIN") as copy:
                altered = pool.submit(one.execute, f"ALTER TABLE {table} ALTER n SET NOT NULL")
                with connect() as third:
                    until(lambda: value(third, f"SELECT pg_blocking_pids({one.info.backend_pid})"))
                copy.write("2026-01-01Z\tc\t\\N\n")
            with fails("23502"):
                altered.result()


@scenario
def a_value_that_the_client_has_seen_is_not_revised(one, other):
    for n, seen in enumerate([" RETURNING n", "; SELECT n FROM t", "; INSERT INTO log (time, n) SELECT time, n FROM t"], 2):
        one.execute("BEGIN; UPDATE t SET n = n + 100 WHERE k = 'a'" + seen)
        other.execute(INSERT, ("a", n))
        conflicts(one)
    has(one, a=4, b=2)


@scenario
def a_small_change_fails_if_its_row_was_replaced(one, other):
    one.execute("BEGIN; UPDATE t SET n = n + 7")
    other.execute(INSERT, ("a", 3))
    conflicts(one)
    has(one, a=3, b=2)


@scenario
def rows_that_come_to_match_are_left_alone(one, other):
    one.execute("BEGIN; UPDATE t SET s = now()::text RETURNING s; DELETE FROM t")
    other.execute(INSERT, ("c", 3))
    one.execute("COMMIT")
    assert one.execute("SELECT k, s FROM t").fetchall() == [("c", None)]


@scenario
def updates_of_old_rows_do_not_run_again_because_new_rows_arrive(one, other):
    # A second run would show: it gives random() another value, which the client has seen.
    one.execute("BEGIN")
    one.execute("UPDATE t SET n = (random() * 1e15)::bigint WHERE k = 'a'")
    seen = value(one, "SELECT n FROM t WHERE k = 'a'")
    for second in range(1, 40):
        other.execute(f"INSERT INTO t (time, k, n) VALUES ('2026-01-02 00:00:{second}Z', 'new', 0)")
    one.execute("COMMIT")
    has(other, a=seen, b=2, new=0)


@scenario
def a_random_value_is_stored_as_it_was_returned(one, other):
    one.execute("BEGIN")
    returned = value(one, "UPDATE t SET s = random()::text WHERE k = 'a' RETURNING s")
    other.execute("INSERT INTO log (time, n) VALUES ('2026-01-01Z', 1)")
    one.execute("COMMIT")
    assert value(other, "SELECT s FROM t WHERE k = 'a'") == returned


@scenario
def a_row_without_a_key_survives_a_change_of_its_time(one, other):
    one.execute("INSERT INTO log (time, n) VALUES ('2026-01-01Z', 1)")
    one.execute("BEGIN; UPDATE log SET n = 10 WHERE n = 1")
    other.execute("INSERT INTO log (time, n) VALUES ('2026-01-01Z', 2)")
    one.execute("COMMIT")
    assert sorted(one.execute("SELECT n FROM log")) == [(2,), (10,)]


@scenario
def for_update_protects_all_columns_of_its_rows_and_no_other_rows(one, other):
    locking = "BEGIN; SELECT k AS name FROM t ORDER BY name LIMIT 1 FOR UPDATE; INSERT INTO log (time, n) VALUES ('2026-01-01Z', 1)"
    one.execute(locking)
    other.execute("UPDATE t SET n = 9 WHERE k = 'b'")
    one.execute("COMMIT")
    one.execute(locking)
    other.execute(INSERT, ("a", 9))
    conflicts(one)
    assert value(one, "SELECT count(*) FROM log") == 1


@scenario
def serializable_refuses_write_skew(one, other):
    for read in ("SELECT sum(n) FROM t", "SAVEPOINT p; SELECT sum(n) FROM t; ROLLBACK TO p"):
        for connection, key in ((one, "a"), (other, "b")):
            connection.execute(f"BEGIN ISOLATION LEVEL SERIALIZABLE; {read}; UPDATE t SET n = n - 3 WHERE k = '{key}'")
        one.execute("COMMIT")
        conflicts(other)
    has(one, a=-5, b=2)


@scenario
def a_reader_that_has_left_its_snapshot_fails_if_its_reads_were_not_repeatable(one, other):
    one.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t; DROP TABLE IF EXISTS absent")
    other.execute("UPDATE t SET n = 0")
    has(one, a=0, b=0)
    conflicts(one)


@scenario
def a_repeatable_read_keeps_its_snapshot_under_its_own_changes(one, other):
    other.execute("CREATE TABLE kept (id int PRIMARY KEY)")
    one.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    assert value(one, "SELECT count(*) FROM kept") == 0
    other.execute("INSERT INTO kept VALUES (1); UPDATE t SET n = 0")
    one.execute("INSERT INTO kept VALUES (2)")
    assert value(one, "SELECT sum(id) FROM kept") == 2
    has(one, a=1, b=2)
    one.execute("COMMIT")
    assert value(one, "SELECT sum(id) FROM kept") == 3


@scenario
def a_conflict_at_the_end_of_a_pipeline_is_reported(one, other):
    # By libpq: psycopg loses its place after an error at Sync, with PostgreSQL too.
    wire, Status = one.pgconn, psycopg.pq.ExecStatus
    wire.enter_pipeline_mode()
    wire.send_query_params(b"UPDATE t SET n = n + 1 WHERE k = 'a' RETURNING n", None)
    wire.send_flush_request()
    assert wire.get_result().status == Status.TUPLES_OK and wire.get_result() is None
    other.execute(INSERT, ("a", 11))
    wire.pipeline_sync()
    assert wire.get_result().error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"40001"
    assert (wire.get_result() or wire.get_result()).status == Status.PIPELINE_SYNC
    wire.exit_pipeline_mode()
    has(one, a=11, b=2)


@scenario
def a_message_is_divided_at_a_statement_that_commits_by_itself(one, other):
    one.execute("CREATE DATABASE d; CREATE USER u; DROP DATABASE d; DROP USER u; CREATE USER u; CREATE DATABASE d")
    with fails("22012"):
        one.execute("DROP USER u; UPDATE t SET n = 5; DROP DATABASE d; DELETE FROM t; SELECT 1 / 0")
    has(other, a=5, b=5)


@scenario
def a_rollback_drops_a_new_user_and_tenant(one, other):
    one.execute("BEGIN; CREATE USER ann; CREATE TENANT firm; ALTER TENANT firm ADD USER ann AS member; ROLLBACK")
    for statement, sqlstate in (("DROP USER ann", "42704"), ("DROP TENANT firm", "3D000")):
        with fails(sqlstate):
            one.execute(statement)


@scenario
def a_copy_is_rolled_back(one, other):
    with one.transaction(force_rollback=True):
        with one.cursor().copy("COPY t (time, k, n) FROM STDIN") as copy:
            copy.write_row(("2020-01-01Z", "c", 3))
        has(one, a=1, b=2, c=3)
        has(other, a=1, b=2)
    has(one, a=1, b=2)


@scenario
def a_long_copy_without_a_key_keeps_all_rows_or_none(one, other):
    rows = f"2026-01-01Z\t1\t{'x' * 10_000}\n" * 1_000
    with fails("22P02"), one.cursor().copy("COPY log FROM STDIN") as copy:
        copy.write(rows + "2026-01-01Z\tbad\tx\n")
    with one.cursor().copy("COPY log FROM STDIN") as copy:
        copy.write(rows)
    assert value(other, "SELECT count(*) FROM log") == 1_000


@scenario
def a_new_column_is_private_and_then_filled_in_all_rows(one, other):
    one.execute("BEGIN; ALTER TABLE t ADD COLUMN c bigint NOT NULL DEFAULT 7")
    with fails("42703"):
        other.execute("SELECT c FROM t")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        written = pool.submit(other.execute, INSERT, ("c", 3))
        until(lambda: value(one, f"SELECT pg_blocking_pids({other.info.backend_pid})"))
        one.execute("COMMIT")
        written.result()
    assert value(other, "SELECT sum(c) FROM t") == 21


@scenario
def changes_of_a_table_wait_for_each_other_and_a_name_is_taken_once(one, other):
    other.execute("SET lock_timeout = 50")
    for own, others in (
        ("ALTER TABLE t ADD COLUMN c bigint", "ALTER TABLE t ADD COLUMN d text"),
        ("ALTER TABLE t ALTER n SET NOT NULL", "UPDATE t SET n = NULL"),
        ("INSERT INTO log (time) VALUES ('2026-01-01Z')", "ALTER TABLE log ALTER n SET NOT NULL"),
        ("INSERT INTO log (time, n) VALUES ('2026-01-01Z', 1)", "DROP TABLE log"),
    ):
        one.execute("BEGIN; " + own)
        with fails("55P03"):
            other.execute(others)
        one.execute("COMMIT")
    one.execute("DROP TABLE log")
    one.execute("BEGIN; CREATE TABLE log (n bigint)")
    with fails("42P01"):
        other.execute("SELECT * FROM unknown")
    other.execute("CREATE TABLE log (s text)")
    conflicts(one)


@scenario
def a_revocation_reaches_open_transactions(one, other):
    one.execute("CREATE USER eve WITH PASSWORD = 'secret'")
    for own, last in (("ALTER USER eve SET granted_admin = true", "SELECT * FROM tx.t"), ("CREATE USER mallory WITH granted_admin = true", "COMMIT")):
        one.execute("ALTER USER eve SET granted_admin = true")
        with psycopg.connect(sys.argv[1], user="eve", password="secret") as eve:
            eve.execute(own)
            one.execute("ALTER USER eve SET granted_admin = false")
            with fails("42501"):
                eve.execute(last)
    one.execute("DROP USER eve")
    has(one, a=1, b=2)


@scenario
def an_alter_table_that_times_out_leaves_no_column(one, other):
    one.execute("INSERT INTO t (time, k) SELECT n, 'c' FROM generate_series(1, 50000) g(n)")
    # No later statement could be sure to end in time, so the connection ends with this one.
    with connect() as hurried:
        hurried.execute("SET statement_timeout = 5")
        with fails("57014"):
            hurried.execute("ALTER TABLE t ADD COLUMN c double precision DEFAULT random()")
    with fails("42703"):
        one.execute("SELECT c FROM t")


@scenario
def a_change_waits_no_longer_than_lock_timeout(one, other):
    one.execute("BEGIN; UPDATE t SET n = 5 WHERE k = 'a'")
    other.execute("SET lock_timeout = '50ms'; UPDATE t SET n = 6 WHERE k = 'b'")
    with fails("55P03"):
        other.execute("UPDATE t SET n = 7")
    one.execute("COMMIT")
    has(other, a=5, b=6)


@scenario
def an_idle_transaction_is_ended_and_leaves_nothing(one, other):
    one.execute("SET idle_in_transaction_session_timeout = 10; BEGIN; UPDATE t SET n = 0")
    assert select.select([one], [], [], 60)[0]
    with contextlib.suppress(psycopg.Error):
        one.execute("COMMIT")
    assert one.closed
    has(other, a=1, b=2)


@scenario
def execute_answers_with_the_tag_of_its_statement(one, other):
    one.execute("PREPARE p AS INSERT INTO log (time, n) VALUES ('2026-01-01Z', 1) RETURNING n")
    assert one.execute("EXECUTE p").statusmessage == "INSERT 0 1"


@scenario
def named_statements_of_a_driver_are_limited(one, other):
    wire = one.pgconn
    wire.enter_pipeline_mode()
    for number in range(10_000):
        wire.send_prepare(b"s%d" % number, b"")
    wire.pipeline_sync()
    while (wire.get_result() or wire.get_result()).status == psycopg.pq.ExecStatus.COMMAND_OK:
        pass
    wire.exit_pipeline_mode()
    assert wire.prepare(b"more", b"").error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"53400"


for run in SCENARIOS:
    with connect() as one, connect(sys.argv[-1]) as other:
        one.execute(
            """CREATE DATABASE IF NOT EXISTS tx WITH SHARD 2; DROP TABLE IF EXISTS t, log;
            CREATE TABLE t (n bigint, s text, TAGS(k)); CREATE TABLE log (time timestamptz, n bigint, s text) USING series;
            INSERT INTO t (time, k, n) VALUES ('2026-01-01Z', 'a', 1), ('2026-01-01Z', 'b', 2)"""
        )
        # An unknown name makes the other node fetch the newest catalog.
        with fails("42P01"):
            other.execute("SELECT * FROM unknown")
        run(one, other)
print("ok")
