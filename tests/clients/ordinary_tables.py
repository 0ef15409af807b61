"""Ordinary tables under several connections: waits, conflicts and constraints; also parameters, COPY and error fields.

    ordinary_tables.py URL [URL OF ANOTHER NODE]
"""

import concurrent.futures
import contextlib
import datetime
import decimal
import random
import sys
import threading
import uuid

import psycopg
from node import has_to_wait
from psycopg.types.json import Jsonb

SCENARIOS = []
scenario = SCENARIOS.append


def connect(url):
    return psycopg.connect(url, autocommit=True, options="-c search_path=plain")


@contextlib.contextmanager
def fails(sqlstate, **fields):
    try:
        yield
    except psycopg.Error as error:
        assert error.sqlstate == sqlstate, (error.sqlstate, error)
        found = {name: getattr(error.diag, name) for name in fields}
        assert found == fields, found
    else:
        raise AssertionError(f"{sqlstate} was expected")


def rows(connection, query):
    return connection.execute(query).fetchall()


def value(connection, query):
    return rows(connection, query)[0][0]


def together(count, work):
    """Runs `work(connection, number)` for so many connections at once. Returns the results."""
    start = threading.Barrier(count)

    def run(number):
        with connect(sys.argv[-1] if number % 2 else sys.argv[1]) as connection:
            start.wait()
            return work(connection, number)

    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(run, range(count)))


def succeeds(connection, statement, *allowed):
    try:
        connection.execute(statement)
        return True
    except psycopg.Error as error:
        assert error.sqlstate in allowed, (statement, error.sqlstate, error)
        return False


def index_equals_table(connection, table, column):
    """Each value finds through the index the rows that a scan finds."""
    scanned = rows(connection, f"SELECT {column}, id FROM {table}")
    values = ", ".join(str(number) for number in range(-1, 200))
    found = rows(connection, f"SELECT {column}, id FROM {table} WHERE {column} IN ({values})")
    assert sorted(found) == sorted(scanned), set(found) ^ set(scanned)


@scenario
def ten_clients_count_without_an_error(one, other):
    one.execute("INSERT INTO counter SELECT g, 0 FROM generate_series(10, 109) g")

    def count(connection, _):
        for _ in range(5):
            connection.execute("UPDATE counter SET n = n + 1 WHERE id = 1")
            # Too many rows to lock: conflicts are retried.
            connection.execute("UPDATE counter SET n = n + 1 WHERE id >= 10")
            connection.execute("INSERT INTO counter VALUES (3, 1) ON CONFLICT (id) DO UPDATE SET n = counter.n + 1")
            with connection.transaction():
                connection.execute("UPDATE counter SET n = n + 1 WHERE id = 1 RETURNING n")
                seen = value(connection, "SELECT n FROM counter WHERE id = 2 FOR UPDATE")
                connection.execute("UPDATE counter SET n = %s WHERE id = 2", (seen + 1,))

    together(10, count)
    assert rows(one, "SELECT id, n FROM counter WHERE id < 10 ORDER BY id") == [(1, 100), (2, 50), (3, 50)]
    assert rows(one, "SELECT DISTINCT n FROM counter WHERE id >= 10") == [(50,)]


@scenario
def each_key_goes_to_one_of_many_clients(one, other):
    def insert(connection, number):
        alone = [succeeds(connection, f"INSERT INTO counter VALUES ({key}, {number})", "23505") for key in range(10, 25)]
        within = [succeeds(connection, f"INSERT INTO counter VALUES ({key}, {number}); SELECT 1", "23505") for key in range(25, 40)]
        return [(key, number) for key, is_mine in enumerate(alone + within, 10) if is_mine]

    won = sorted(sum(together(8, insert), []))
    assert rows(one, "SELECT id, n FROM counter WHERE id >= 10 ORDER BY id") == won and len(won) == 30, won


@scenario
def no_child_outlives_its_parent(one, other):
    one.execute("CREATE TABLE follower (id serial PRIMARY KEY, parent int REFERENCES counter ON DELETE CASCADE)")

    def work(connection, number):
        draw, added = random.Random(number), 0
        for _ in range(40):
            key = draw.randrange(1, 5)
            connection.execute(f"INSERT INTO counter VALUES ({key}, 0) ON CONFLICT DO NOTHING")
            added += succeeds(connection, f"INSERT INTO {draw.choice(['child', 'follower'])} (parent) VALUES ({key})", "23503")
            connection.execute(f"DELETE FROM child WHERE parent = {draw.randrange(1, 5)}")
            succeeds(connection, f"DELETE FROM counter WHERE id = {draw.randrange(1, 5)}", "23503")
            children = "SELECT parent FROM child UNION ALL SELECT parent FROM follower"
            assert value(connection, f"SELECT count(*) FROM ({children}) c WHERE parent NOT IN (SELECT id FROM counter)") == 0
        return added

    assert sum(together(6, work)) > 0
    index_equals_table(one, "child", "parent")
    index_equals_table(one, "follower", "parent")


@scenario
def statements_that_start_again_with_more_rows_do_not_deadlock(one, other):
    def work(connection, _):
        deleted = 0
        for _ in range(15):
            connection.execute("INSERT INTO child (parent) VALUES (1), (1)")
            deleted += connection.execute("DELETE FROM child").rowcount
        return deleted

    assert sum(together(6, work)) == 6 * 15 * 2


@scenario
def a_child_and_its_parents_key_wait_for_each_other(one, other):
    child, delete = "INSERT INTO child (parent) VALUES (1)", "DELETE FROM counter WHERE id = 1"
    other.execute("SET lock_timeout = '20ms'")
    one.execute("BEGIN; " + child)
    other.execute(f"UPDATE counter SET n = 7; INSERT INTO counter VALUES (1, 0) ON CONFLICT DO NOTHING; {child}; DELETE FROM child")
    for waiter in (delete, "UPDATE counter SET id = 5 WHERE id = 1"):
        with fails("55P03"):
            other.execute(waiter)
    one.execute("ROLLBACK; BEGIN; " + delete)
    with fails("55P03"):
        other.execute(child)
    one.execute("ROLLBACK")
    other.execute("RESET lock_timeout")
    for holder, waiter in ((child, delete), (delete, child)):
        one.execute("DELETE FROM child")
        one.execute("BEGIN; " + holder)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            waited = pool.submit(other.execute, waiter)
            one.execute("COMMIT")
            with fails("23503"):
                waited.result()


@scenario
def a_statement_that_runs_again_for_a_new_table_counts_once(one, other):
    other.execute("BEGIN")
    for number in range(10):
        one.execute(f"CREATE VIEW new{number} AS SELECT 1")
        other.execute(f"UPDATE counter SET n = n + 1 WHERE id = 1 RETURNING (SELECT * FROM new{number})")
        one.execute(f"DROP VIEW new{number}")
    # This one has written its row when it fails.
    other.execute("SAVEPOINT p")
    with fails("42P01"):
        other.execute("UPDATE counter SET n = n + 1 WHERE id = 1 RETURNING (SELECT * FROM unknown)")
    other.execute("ROLLBACK TO p; COMMIT")
    assert value(one, "SELECT n FROM counter WHERE id = 1") == 10


@scenario
def explain_names_the_index_and_how_few_rows_it_reads(one, other):
    one.execute("INSERT INTO counter SELECT n, n FROM generate_series(3, 300) AS g(n); INSERT INTO child (parent) SELECT id FROM counter")
    for query, read in (
        ("SELECT * FROM counter WHERE id = 7", "index=counter_pkey, rows=1"),
        ("SELECT * FROM counter WHERE n % 2 = 1 ORDER BY id DESC LIMIT 3", "index=counter_pkey, rows=3"),
        ("SELECT max(id) FROM child", "index=child_pkey, rows=1"),
        ("SELECT * FROM counter JOIN child ON child.id = counter.id WHERE n IN (5, 6)", "index=child_pkey, rows=2"),
        ("SELECT (SELECT count(*) FROM child WHERE id = c.n) FROM counter c WHERE id > 296", "index=child_pkey, rows=4"),
    ):
        plan = str(rows(one, "EXPLAIN ANALYZE " + query))
        assert read + "," in plan, plan


@scenario
def a_new_foreign_key_or_index_waits_for_older_transactions(one, other):
    for definition in ("CREATE INDEX ON counter (n)", "CREATE TABLE follower (parent int REFERENCES counter)"):
        one.execute("BEGIN; DELETE FROM counter WHERE id = 1")
        assert has_to_wait(other, definition)
        one.execute("ROLLBACK")
        other.execute(definition)
    assert value(one, "SELECT count(*) FROM counter") == 2


@scenario
def indexes_and_rewrites_beside_writers_lose_no_row(one, other):
    is_done = threading.Event()

    def work(connection, number):
        if number == 0:
            try:
                for _ in range(3):
                    connection.execute("DROP INDEX IF EXISTS by_n")
                    connection.execute("ALTER TABLE counter ALTER n TYPE bigint USING n + 0")
                    connection.execute("CREATE INDEX by_n ON counter (n)")
            finally:
                is_done.set()
            return []
        keys = []
        while not is_done.is_set() or len(keys) < 5:
            keys.append(number * 100_000 + len(keys))
            connection.execute(f"INSERT INTO counter VALUES ({keys[-1]}, 0)")
            connection.execute(f"UPDATE counter SET n = n + {keys[-1] % 7} WHERE id = {keys[-1]}")
        return [(key, key % 7) for key in keys]

    written = sum(together(5, work), [])
    assert rows(one, "SELECT id, n FROM counter WHERE id > 2 ORDER BY id") == written
    index_equals_table(one, "counter", "n")


@scenario
def a_locked_row_makes_others_wait(one, other):
    other.execute("SET lock_timeout = '20ms'")
    for holder in ("UPDATE counter SET n = 1 WHERE id = 1", "SELECT n FROM counter WHERE id = 1 FOR UPDATE"):
        one.execute("BEGIN; INSERT INTO counter VALUES (3, 0);" + holder)
        for waiter in ("DELETE FROM counter", "INSERT INTO counter VALUES (3, 0); SELECT 1", "SELECT * FROM counter FOR UPDATE NOWAIT; SELECT 1"):
            with fails("55P03"):
                other.execute(waiter)
        modes = ["RowExclusiveLock", "RowShareLock"] if "FOR UPDATE" in holder else ["RowExclusiveLock"]
        listed = rows(other, f"SELECT locktype, mode FROM pg_locks WHERE pid = {one.info.backend_pid} ORDER BY mode")
        assert listed == [("relation", mode) for mode in modes], listed
        other.execute("UPDATE counter SET n = n + 1 WHERE id = 2")
        one.execute("ROLLBACK")
    other.execute("RESET lock_timeout; DELETE FROM counter")


@scenario
def undone_statements_release_their_rows(one, other):
    other.execute("SET lock_timeout = '5s'")
    one.execute("BEGIN; DELETE FROM counter WHERE id = 1; SAVEPOINT p; DELETE FROM counter WHERE id = 2; ROLLBACK TO p")
    other.execute("UPDATE counter SET n = 1 WHERE id = 2")
    one.execute("RELEASE p")
    with fails("55P03"):
        other.execute("SELECT * FROM counter FOR UPDATE NOWAIT; SELECT 1")
    with fails("22012"):
        one.execute("SELECT 1 / 0")
    other.execute("UPDATE counter SET n = 1 WHERE id = 1")
    one.execute("ROLLBACK")


@scenario
def one_of_two_deadlocked_transactions_goes_on(one, other):
    both = threading.Barrier(2)

    def work(connection, number):
        connection.execute(f"BEGIN; UPDATE counter SET n = n + 1 WHERE id = {1 + number}")
        both.wait()
        survived = succeeds(connection, f"UPDATE counter SET n = n + 1 WHERE id = {2 - number}", "40P01")
        connection.execute("COMMIT")
        return survived

    assert sorted(together(2, work)) == [False, True]
    assert rows(one, "SELECT n FROM counter") == [(1,), (1,)]


@scenario
def series_and_ordinary_rows_commit_together(one, other):
    both = "BEGIN; INSERT INTO readings VALUES (now(), 1); INSERT INTO child (parent) VALUES ({})"
    counts = "SELECT (SELECT count(*) FROM readings), (SELECT count(*) FROM child)"
    one.execute(both.format(1) + "; SAVEPOINT p; DELETE FROM child; DELETE FROM readings; ROLLBACK TO p")
    assert rows(other, counts) == [(0, 0)]
    one.execute("COMMIT;" + both.format(2) + "; INSERT INTO child (id, parent) VALUES (-1, 1)")
    # COPY locks no key.
    with other.cursor().copy("COPY child (id, parent) FROM STDIN") as copy:
        copy.write_row((-1, 1))
    with fails("40001"):
        one.execute("COMMIT")
    assert rows(other, counts) == [(1, 2)]


@scenario
def keys_are_unique_at_the_end_of_a_statement(one, other):
    one.execute("UPDATE counter SET id = id + 1, n = id")
    one.execute("UPDATE counter SET id = 5 - id")
    assert [rows(one, f"SELECT n FROM counter WHERE id = {key}") for key in (1, 2, 3)] == [[], [(2,)], [(1,)]]


@scenario
def violations_name_their_constraint_and_key(one, other):
    one.execute("ALTER TABLE counter ADD CONSTRAINT small CHECK (n < 9); INSERT INTO child (parent) VALUES (1)")
    for statement, sqlstate, constraint, detail in (
        ("INSERT INTO counter VALUES (1, 0)", "23505", "counter_pkey", "Key (id)=(1) already exists."),
        ("INSERT INTO counter VALUES (3, 9)", "23514", "small", "Failing row contains (3, 9)."),
        ("UPDATE counter SET n = NULL WHERE id = 2", "23502", None, "Failing row contains (2, null)."),
        ("UPDATE child SET parent = 5", "23503", "child_parent_fkey", 'Key (parent)=(5) is not present in table "counter".'),
        ("DELETE FROM counter", "23503", "child_parent_fkey", 'Key (id)=(1) is still referenced from table "child".'),
        ("CREATE UNIQUE INDEX by_n ON counter (n)", "23505", "by_n", "Key (n)=(0) is duplicated."),
    ):
        with fails(sqlstate, constraint_name=constraint, message_detail=detail):
            one.execute(statement)


@scenario
def values_of_all_types_arrive_by_parameters_and_copy(one, other):
    utc = datetime.timezone.utc
    columns = {
        "int2": -2, "int8": 2**62, "float4": 1.5, "float8": 0.1, "bool": True, "varchar": "a\t\"b\\", "bytea": b"\0\xff",
        "numeric": decimal.Decimal("-12345678901234567890123.0123456789"), "uuid": uuid.UUID(int=7), "jsonb": {"a": [1]},
        "date": datetime.date(1999, 12, 31), "time": datetime.time(1, 2, 3, 4), "timestamp": datetime.datetime(1969, 1, 2, 3, 4, 5, 6),
        "timestamptz": datetime.datetime(2026, 1, 2, 3, 4, 5, 6, utc), "interval": datetime.timedelta(-3, 7, 9),
        "int4[]": [1, None], "text[]": ["a\"", "NULL"],
    }  # fmt: skip
    one.execute(f"CREATE TABLE everything ({', '.join(f'c{at} {name}' for at, name in enumerate(columns))}) USING heap")
    full, empty = tuple(columns.values()), (None,) * len(columns)
    sent = [Jsonb(item) if isinstance(item, dict) else item for item in full]
    for mark in ("%t", "%b"):
        assert one.execute(f"INSERT INTO everything VALUES ({', '.join([mark] * len(sent))}) RETURNING *", sent).fetchall() == [full]
    for form in ("text", "csv", "binary"):
        with one.cursor().copy(f"COPY everything TO STDOUT (FORMAT {form})") as copy:
            data = b"".join(copy)
        one.execute("DELETE FROM everything")
        with one.cursor().copy(f"COPY everything FROM STDIN (FORMAT {form})") as copy:
            copy.write(data)
        one.execute("INSERT INTO everything DEFAULT VALUES")
    one.execute("COPY INTO 'everything.parquet' FROM everything COPY_OPTIONS = (overwrite = true)")
    one.execute("DELETE FROM everything")
    one.execute("COPY INTO everything FROM 'everything.parquet'")
    assert rows(one, "SELECT * FROM everything ORDER BY c0") == [full] * 2 + [empty] * 3
    assert one.execute("UPDATE counter SET n = %(n)s WHERE id = 1 RETURNING %(n)s + 1", {"n": 7}).fetchall() == [(8,)]
    wire = one.pgconn
    wire.prepare(b"typed", b"UPDATE everything SET c7 = $1, c8 = $2, c1 = c1 + $3 WHERE c10 = $4 RETURNING c9, c0")
    described = wire.describe_prepared(b"typed")
    assert [described.param_type(at) for at in range(4)] == [1700, 2950, 20, 1082]
    assert [described.ftype(at) for at in range(2)] == [3802, 21]


@scenario
def a_numeric_of_an_old_release_refuses_digits_that_it_cannot_keep(one, other):
    fixed = "/* cnosdb.dialect = cnosdb */ numeric"
    one.execute(f"CREATE TABLE everything (exact numeric(30, 15), loose {fixed}) USING heap; INSERT INTO everything VALUES (1e-15, 0)")
    with fails("22003"):
        one.execute("UPDATE everything SET loose = 1e-15")
    one.execute("ALTER TABLE everything ALTER exact TYPE numeric, ALTER loose TYPE numeric; UPDATE everything SET loose = exact")
    assert rows(other, "SELECT * FROM everything") == [(decimal.Decimal("1e-15"),) * 2]


@scenario
def copy_stores_all_rows_or_none(one, other):
    good = "".join(f"{key}\t0\n" for key in range(10, 20_010))
    for last, sqlstate, message in (
        ("10\t0\n", "23505", 'duplicate key value violates unique constraint "counter_pkey"'),
        ("x\t0\n", "22P02", 'invalid input syntax for type integer: "x", column id, COPY counter, line 20001'),
    ):
        with fails(sqlstate, message_primary=message), one.cursor().copy("COPY counter FROM STDIN") as copy:
            copy.write(good + last)
    with one.cursor().copy("COPY counter FROM STDIN") as copy:
        copy.write(good)
    assert value(other, "SELECT count(*) FROM counter") == 20_002


@scenario
def an_insert_with_a_time_is_told_how_to_get_a_series_table(one, _other):
    hint = (
        "this is an ordinary table, which has only the columns that were declared; for a series table, "
        "which has an implicit time, create it with TAGS(…) or USING series"
    )
    with fails("42703", message_hint=hint):
        one.execute("INSERT INTO counter (time, id, n) VALUES (now(), 3, 0)")
    with fails("42601", message_hint=hint):
        one.execute("INSERT INTO counter VALUES (now(), 3, 0)")


for run in SCENARIOS:
    with connect(sys.argv[1]) as one, connect(sys.argv[-1]) as other:
        one.execute(
            """CREATE DATABASE IF NOT EXISTS plain; DROP TABLE IF EXISTS follower, child, counter, readings, everything;
            CREATE TABLE counter (id int PRIMARY KEY, n int NOT NULL); INSERT INTO counter VALUES (1, 0), (2, 0);
            CREATE TABLE child (id serial PRIMARY KEY, parent int REFERENCES counter);
            CREATE TABLE readings (time timestamptz, n bigint) USING series"""
        )
        # An unknown name makes the other node fetch the newest catalog.
        with fails("42P01"):
            other.execute("SELECT * FROM unknown")
        run(one, other)
print("ok")
