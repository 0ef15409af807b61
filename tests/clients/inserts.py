"""psycopg 3: INSERTs in pipelines, RETURNING and ON CONFLICT with parameters."""

import datetime
import sys

import psycopg

start = datetime.datetime(2026, 1, 1, tzinfo=datetime.timezone.utc)
seconds = lambda n: start + datetime.timedelta(seconds=n)

with psycopg.connect(sys.argv[1], autocommit=True) as connection, connection.cursor() as cursor:
    cursor.execute("CREATE TABLE p (time timestamptz, host text, n bigint DEFAULT 7, s text, PRIMARY KEY (time, host)) USING series")
    insert = "INSERT INTO p (time, host, n) VALUES (%s, %s, %s)"

    # All rows of a pipeline are there when it ends; of two with one key the later stays.
    cursor.executemany(insert, [(seconds(n % 1500), "a", n) for n in range(2000)])
    assert cursor.rowcount == 2000, cursor.rowcount
    found = cursor.execute("SELECT count(*), min(n), max(n) FROM p").fetchone()
    assert found == (1500, 500, 1999), found

    # A query in a pipeline sees the rows before it; other columns and tables keep their order.
    with connection.pipeline():
        cursor.execute(insert, (seconds(0), "b", 1))
        cursor.execute("INSERT INTO p (time, host, s) VALUES (%s, 'b', 'x')", (seconds(0),))
        cursor.execute("INSERT INTO p (time, host, n) VALUES (%s, 'b', 2)", (seconds(0),))
        read = connection.execute("SELECT n, s FROM p WHERE host = 'b'")
        cursor.execute(insert, (seconds(1), "b", 3))
        assert read.fetchone() == (2, "x")
    assert cursor.execute("SELECT sum(n) FROM p WHERE host = 'b'").fetchone() == (5,)

    # An error ends a pipeline: nothing of it is kept.
    try:
        cursor.executemany(insert, [(seconds(0), "c", 1), (None, "c", 2), (seconds(2), "c", 3)])
    except psycopg.errors.NotNullViolation:
        pass
    else:
        raise AssertionError("a row without a time is refused")
    assert cursor.execute("SELECT max(n) FROM p WHERE host = 'c'").fetchone()[0] is None

    # An INSERT that follows is stored before its answer, for others too.
    cursor.execute("INSERT INTO p (time, host, n) VALUES ('2026-01-01Z', 'e', 1)")
    with psycopg.connect(sys.argv[1], autocommit=True) as other:
        assert other.execute("SELECT count(*) FROM p WHERE host = 'e'").fetchone() == (1,)

    returning = "INSERT INTO p (time, host, s) VALUES (%s, %s, %s) RETURNING n, s, time"
    assert cursor.execute(returning, (seconds(0), "d", "y")).fetchone() == (7, "y", seconds(0))
    cursor.executemany(returning, [(seconds(n), "d", str(n)) for n in range(1, 4)], returning=True)
    rows = [cursor.fetchone()]
    while cursor.nextset():
        rows.append(cursor.fetchone())
    assert rows == [(7, str(n), seconds(n)) for n in range(1, 4)], rows

    upsert = """INSERT INTO p (time, host, n) VALUES (%s, %s, %s) ON CONFLICT (time, host)
        DO UPDATE SET n = p.n + %s, s = %s WHERE p.n < %s RETURNING n, s, n * %s AS more"""
    parameters = (seconds(0), "d", 1, 10, "up", 100, 2)
    assert cursor.execute(upsert, parameters).fetchone() == (17, "up", 34)
    with connection.cursor(binary=True) as binary:
        assert binary.execute(upsert, parameters).fetchone() == (27, "up", 54)
        update = binary.execute("UPDATE p SET n = %s WHERE host = %s RETURNING time, n", (5, "b"))
        assert sorted(update.fetchall()) == [(seconds(0), 5), (seconds(1), 5)]
    deleted = cursor.execute("DELETE FROM p WHERE host = %s RETURNING *", ("b",))
    assert [column.name for column in deleted.description] == ["time", "host", "n", "s"]
    assert deleted.statusmessage == "DELETE 2" and len(deleted.fetchall()) == 2
print("ok")
