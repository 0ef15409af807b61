"""asyncpg: typed parameters, COPY, cursors, notifications, locks, and a pool that resets its connections."""

import asyncio
import datetime
import decimal
import sys
import uuid

import asyncpg

utc = datetime.timezone.utc
moment = datetime.datetime(2024, 5, 1, 12, 30, 15, 123456, tzinfo=utc)


async def types(connection):
    """Each parameter has PostgreSQL's type, and each value comes back as it was sent."""
    cases = [
        ("$1::int + 1", "int4", "int4", 2, 3),
        ("$1::bigint", "int8", "int8", 2, 2),
        ("$1::timestamptz", "timestamptz", "timestamptz", moment, moment),
        ("$1::date", "date", "date", moment.date(), moment.date()),
        ("$1::time", "time", "time", moment.time(), moment.time()),
        ("$1::numeric", "numeric", "numeric", decimal.Decimal("1.5"), decimal.Decimal("1.5")),
        ("$1::uuid", "uuid", "uuid", uuid.UUID(int=5), uuid.UUID(int=5)),
        ("($1)::text[]", "text[]", "text[]", ["a", None], ["a", None]),
        ("to_timestamp($1)", "float8", "timestamptz", 0.5, datetime.datetime.fromtimestamp(0.5, utc)),
        ("'{\"a\": 1}'::jsonb", None, "jsonb", None, '{"a": 1}'),
    ]
    for expression, parameter, column, sent, expected in cases:
        statement = await connection.prepare(f"SELECT {expression}")
        assert [one.name for one in statement.get_parameters()] == [parameter] * (parameter is not None), expression
        assert statement.get_attributes()[0].type.name == column, (expression, statement.get_attributes())
        found = await statement.fetchval(*([sent] if parameter else []))
        assert found == expected, (expression, found)
    # asyncpg asks the catalog how to read these.
    assert await connection.fetchval("SELECT ARRAY[1, 2]") == [1, 2]
    assert await connection.fetchval("SELECT array_agg(oid ORDER BY oid) FROM pg_type WHERE oid IN (16, 17)") == [16, 17]


async def rows(connection):
    """Rows go in one by one, by the hundred and by COPY, and come out by cursors."""
    await connection.execute("CREATE TABLE a (i BIGINT, f DOUBLE, TAGS(host))")
    insert = "INSERT INTO a (time, host, f) VALUES ($1::timestamptz, lower($2), $3::float8)"
    assert await connection.execute(insert, moment, "A", 1.5) == "INSERT 0 1"
    many = [(moment + datetime.timedelta(seconds=n), "b", n) for n in range(100)]
    await connection.executemany("INSERT INTO a (time, host, i) VALUES ($1, $2, $3)", many)
    copied = [(time, "c", n) for time, _, n in many]
    assert await connection.copy_records_to_table("a", records=copied, columns=["time", "host", "i"]) == "COPY 100"
    async with connection.transaction():
        cursor = connection.cursor("SELECT i FROM a WHERE host = $1 ORDER BY i", "c", prefetch=7)
        assert [row["i"] async for row in cursor] == list(range(100))
    query = "SELECT host, count(*) FROM a WHERE host = ANY($1::text[]) GROUP BY host ORDER BY host"
    assert [tuple(row) for row in await connection.fetch(query, ["a", "b"])] == [("a", 1), ("b", 100)]
    query = "SELECT count(*) FROM a WHERE host = 'c' AND i <= ALL($1)"
    for bounds, count in ([10, 2], 3), ([], 100), (None, 0):
        assert await connection.fetchval(query, bounds) == count


async def agreement(url, connection):
    """Sessions hear each other and wait for each other's locks."""
    heard = asyncio.Queue()
    await connection.add_listener("news", lambda *told: heard.put_nowait(told[2:]))
    other = await asyncpg.connect(url, server_settings={"lock_timeout": "50ms"})
    async with other.transaction():
        await other.execute("SELECT pg_notify('news', 'late')")
        await connection.execute("NOTIFY news, 'early'")
    assert [await heard.get(), await heard.get()] == [("news", "early"), ("news", "late")]
    await connection.execute("SELECT pg_advisory_lock(7)")
    assert await other.fetchval("SELECT pg_try_advisory_lock(7)") is False
    try:
        await other.execute("SELECT pg_advisory_lock(7)")
        raise AssertionError("the lock is held")
    except asyncpg.LockNotAvailableError:
        pass
    await connection.reset()
    assert await other.fetchval("SELECT pg_try_advisory_lock(7)") is True
    await other.close()


async def main(url):
    connection = await asyncpg.connect(url)
    await types(connection)
    await rows(connection)
    await agreement(url, connection)
    await connection.close()
    async with asyncpg.create_pool(url, min_size=1, max_size=2) as pool:
        doubled = await asyncio.gather(*(pool.fetchval("SELECT $1::int * 2", n) for n in range(20)))
        assert doubled == [2 * n for n in range(20)]
    print("ok")


asyncio.run(main(sys.argv[1]))
