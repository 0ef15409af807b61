"""Changes on their way out: feeds.py CNOSDB_BINARY [THOUSANDS_OF_ROWS]

PostgreSQL applies a backlog from CnosDB, and the same from another PostgreSQL. Then an edge sends the rows to a cloud,
and its bytes, HTTP included, are compared with the same requests of line protocol under gzip. All share the machine.
"""

import contextlib
import datetime
import gzip
import pathlib
import random
import statistics
import sys
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import feed_kit
import node
import psycopg
import servers

BATCH_ROWS, SERIES, LAG_SAMPLES = 5_000, 100, 21
TABLE = "CREATE TABLE cpu (time timestamptz, host text, load float8, degrees float8, packets bigint, PRIMARY KEY (time, host))"
Batch = list[tuple[int, str, float, float, int]]


def batches(count: int) -> Iterator[Batch]:
    """Yields random walks with two decimals, noise with one, and counters."""
    chance, loads, packets = random.Random(1), [50.0] * SERIES, [0] * SERIES
    for first in range(0, count, BATCH_ROWS):
        batch = []
        for tick, host in (divmod(n, SERIES) for n in range(first, first + BATCH_ROWS)):
            loads[host] += chance.gauss(0, 1)
            packets[host] += chance.randrange(1000)
            degrees = round(chance.gauss(40, 2), 1)
            batch.append((1_700_000_000 + 10 * tick, f"host{host}", round(loads[host], 2), degrees, packets[host]))
        yield batch


def wait(db: psycopg.Connection, query: str) -> float:
    """Returns the seconds until a query has a row."""
    start = time.perf_counter()
    while True:
        with contextlib.suppress(psycopg.errors.UndefinedTable):
            if db.execute(query).fetchone():
                return time.perf_counter() - start
        assert time.perf_counter() - start < 600, query
        time.sleep(0.01)


def subscribe(name: str, url: str, kind: str, rows: list[Batch]) -> float:
    """Returns the rows a second that a subscriber applies."""
    with (
        servers.postgres(settings=["wal_retrieve_retry_interval=10"]) as other,
        psycopg.connect(url, autocommit=True) as publisher,
        psycopg.connect(other, autocommit=True) as subscriber,
    ):
        publisher.execute(f"{TABLE} {kind}; CREATE PUBLICATION p FOR TABLE cpu")
        subscriber.execute(TABLE)
        subscriber.execute(f"CREATE SUBSCRIPTION s CONNECTION '{url}' PUBLICATION p WITH (enabled = false, copy_data = false)")
        for batch in rows:
            with publisher.cursor().copy("COPY cpu FROM STDIN") as copy:
                for second, *rest in batch:
                    copy.write_row((datetime.datetime.fromtimestamp(second, datetime.UTC), *rest))
        subscriber.execute("ALTER SUBSCRIPTION s ENABLE")
        count, last, lags = len(rows) * BATCH_ROWS, rows[-1][-1][0], []
        rate = count / wait(subscriber, f"SELECT 1 FROM cpu WHERE time = to_timestamp({last})")
        assert subscriber.execute("SELECT count(*) FROM cpu").fetchone() == (count,)
        for second in range(last + 1, last + 1 + LAG_SAMPLES):
            publisher.execute(f"INSERT INTO cpu VALUES (to_timestamp({second}), 'host0', 0, 0, 0)")
            lags.append(wait(subscriber, f"SELECT 1 FROM cpu WHERE time = to_timestamp({second})"))
    print(f"{name:<24}{rate:>10,.0f} rows/s, median lag {statistics.median(lags):.2f} s", flush=True)
    return rate


def send(rows: list[Batch], is_backlog: bool) -> None:
    """Prints the bytes of a subscription in those of gzipped lines. Without a backlog each batch goes alone."""
    with contextlib.ExitStack() as stack:
        edge, cloud = (stack.enter_context(node.started(sys.argv[1])) for _ in range(2))
        relay, db, packed, count = feed_kit.Relay(stack, lambda: [cloud.http]), cloud.connect(), 0, 0
        options = f"tags = 'site=berlin', copy_data = false, enabled = {not is_backlog}"
        edge.connect().execute(f"CREATE SUBSCRIPTION up ON public DESTINATIONS ALL '127.0.0.1:{relay.port}' WITH ({options})")
        for batch in rows:
            lines = "".join(f"cpu,host={h} load={a},degrees={b},packets={c}i {t}000000000\n" for t, h, a, b, c in batch)
            edge.post(204, "/write?db=public", lines)
            packed, count = packed + len(gzip.compress(lines.encode(), 6)), count + len(batch)
            if not is_backlog:
                wait(db, f"SELECT 1 FROM cnosdb_senders WHERE changes = {count}")
        name = f"edge, {len(rows[0]):,} rows at a time"
        if is_backlog:
            edge.connect().execute("ALTER SUBSCRIPTION up ON public ENABLE")
            name = f"edge, backlog at {count / wait(db, f'SELECT 1 FROM cnosdb_senders WHERE changes = {count}'):,.0f} rows/s"
        assert db.execute("SELECT count(*) FROM cpu").fetchone() == (count,)
        print(f"{name}: {relay.bytes / count:.1f} bytes a row, {relay.bytes / packed:.2f} of gzip", flush=True)


def main() -> None:
    rows = list(batches(1000 * int(sys.argv[2] if len(sys.argv) > 2 else 1000)))
    with servers.postgres(settings=["wal_level=logical"]) as url:
        reference = subscribe("PostgreSQL", url, "", rows)
    for kind in "USING series", "USING heap":
        with servers.cnosdb(sys.argv[1]) as url:
            print(f"  {subscribe(f'CnosDB, {kind}', url, kind, rows) / reference:.2f} of PostgreSQL (goal: 0.7)")
    send(rows, is_backlog=True)
    send(rows[:10], is_backlog=False)
    send([batch[:SERIES] for batch in rows[:20]], is_backlog=False)


if __name__ == "__main__":
    main()
