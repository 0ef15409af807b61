"""A statement and a transaction keep their snapshot, on one node and on three.

    cases.py CNOSDB_BINARY [--nodes N] [CASE]…

Each case is a function of this file, and has a cluster of its own. On three nodes, the session that reads and
the session that writes use different nodes.
"""

import argparse
import signal
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor

import psycopg
from clusters import Cluster, rows, until
from workload import HYPERTABLE

SERIES = "(v bigint, TAGS(k))"
CHUNKS = f"(time timestamptz NOT NULL, k text, v bigint) {HYPERTABLE}"
#: More buckets than a statement could pin before it runs.
MANY_DAYS = 40
LOOP_WRITES = 60
REPEATABLE_READ = "BEGIN ISOLATION LEVEL REPEATABLE READ"
TOTAL = "SELECT sum(v) FROM d.t"
#: A call reads only the bucket of its account. A scan of all buckets would pin them for the next call.
ACCOUNT_TIME = "DECLARE stored_at timestamptz := CASE account WHEN 'a' THEN '2025-01-01Z' ELSE '2025-01-02Z' END;"
NAMED_TABLE = f"{ACCOUNT_TIME} BEGIN RETURN (SELECT v FROM d.t WHERE time = stored_at AND k = account); END"
COMPUTED_TABLE = f"""{ACCOUNT_TIME} balance bigint; BEGIN
    EXECUTE 'SELECT v FROM d.' || chr(116) || ' WHERE time = $1 AND k = $2' INTO balance USING stored_at, account;
    RETURN balance; END"""


def value(db, query):
    return db.execute(query).fetchone()[0]


def expect(actual, expected, subject):
    assert actual == expected, f"{subject}: {actual}, instead of {expected}"


def day(number):
    return f"timestamptz '2025-01-01Z' + ({number}) * INTERVAL '1 day'"


def create_database(cluster, shards=1, name="d"):
    """Returns a session for reading and one for writing."""
    reader, writer = cluster.nodes[-1].connect(), cluster.nodes[0].connect()
    writer.execute(f"CREATE DATABASE {name} WITH SHARD {shards} REPLICA {len(cluster.nodes)} VNODE_DURATION '1d'")
    return reader, writer


def create_accounts(db, definition, days):
    """Stores 100 for `a` in the oldest bucket, 100 for `b` in the next, and 0 in each later one."""
    db.execute(f"CREATE TABLE d.t {definition}")
    db.execute(f"INSERT INTO d.t (time, k, v) VALUES ({day(0)}, 'a', 100), ({day(1)}, 'b', 100)")
    db.execute(f"INSERT INTO d.t (time, k, v) SELECT {day('g')}, 'other', 0 FROM generate_series(2, {days - 1}) AS s(g)")


def transfer(db, amount=30):
    db.execute(f"BEGIN; UPDATE d.t SET v = v - {amount} WHERE k = 'a'; UPDATE d.t SET v = v + {amount} WHERE k = 'b'; COMMIT")


def read_during(write, read):
    """Repeats `read` while another thread calls `write` with each number up to a bound, and returns the results."""
    with ThreadPoolExecutor(1) as threads:
        writing = threads.submit(lambda: [write(number) for number in range(LOOP_WRITES)])
        results = [read()]
        while not writing.done():
            results.append(read())
        writing.result()
    return results


def sum_around(change, reader, writer, body):
    """Returns the sum of two calls of a STABLE function, between which `change` runs."""
    writer.execute(f"CREATE FUNCTION d.f(account text) RETURNS bigint STABLE LANGUAGE plpgsql AS $${body}$$")
    # The second call takes its argument from the pause, so that no plan can evaluate it earlier.
    pause = "BEGIN PERFORM pg_advisory_xact_lock(1); RETURN account; END"
    writer.execute(f"CREATE FUNCTION d.pause(account text) RETURNS text LANGUAGE plpgsql AS $${pause}$$")
    with ThreadPoolExecutor(1) as threads:
        writer.execute("SELECT pg_advisory_lock(1)")
        try:
            total = threads.submit(value, reader, "SELECT coalesce(d.f('a'), 0) + coalesce(d.f(d.pause('b')), 0)")
            until(lambda: total.done() or value(writer, "SELECT count(*) FROM pg_locks WHERE NOT granted"))
            assert not total.done(), f"the query did not pause, and returned {total.result()}"
            # The case fails instead of hanging if the change waits for the query.
            writer.execute("SET statement_timeout = '60s'")
            change(writer)
        finally:
            writer.execute("SELECT pg_advisory_unlock(1)")
        return total.result()


def restart(cluster, how):
    """Stops all nodes, and starts them together because none is ready without a majority."""
    with ThreadPoolExecutor(len(cluster.nodes)) as threads:
        list(threads.map(lambda node: node.stop(how), cluster.nodes))
        list(threads.map(lambda node: node.start(), cluster.nodes))


def no_reading_is_seen_without_its_device(cluster):
    reader, writer = create_database(cluster, shards=4)
    writer.execute("CREATE TABLE d.devices (id bigint PRIMARY KEY) USING heap; CREATE TABLE d.readings (device bigint, TAGS(k))")

    def add_device(number):
        writer.execute(f"INSERT INTO d.devices VALUES ({number})")
        writer.execute(f"INSERT INTO d.readings (time, k, device) VALUES ({day(0)}, 'k{number}', {number})")

    orphans = "SELECT count(*) FROM d.readings r WHERE NOT EXISTS (SELECT FROM d.devices WHERE id = r.device)"
    counts = read_during(add_device, lambda: value(reader, orphans))
    expect(sum(count > 0 for count in counts), 0, f"queries that saw a reading without its device, of {len(counts)}")
    expect(value(reader, "SELECT count(*) FROM d.readings"), LOOP_WRITES, "readings")


def a_late_scan_of_old_buckets_misses_a_later_transfer(cluster):
    reader, writer = create_database(cluster)
    create_accounts(writer, SERIES, MANY_DAYS)
    expect(sum_around(transfer, reader, writer, NAMED_TABLE), 200, "the sum")
    expect(value(reader, "SELECT d.f('b')"), 130, "the balance in the next statement")


def a_late_scan_of_a_computed_table_misses_a_later_transfer(cluster):
    reader, writer = create_database(cluster)
    create_accounts(writer, SERIES, days=3)
    expect(sum_around(transfer, reader, writer, COMPUTED_TABLE), 200, "the sum")
    expect(value(reader, "SELECT d.f('b')"), 130, "the balance in the next statement")


def a_late_scan_reads_chunks_that_were_dropped_later(cluster):
    reader, writer = create_database(cluster)
    create_accounts(writer, CHUNKS, MANY_DAYS)
    drop = f"SELECT drop_chunks('d.t', older_than => {day(2)})"
    expect(sum_around(lambda db: db.execute(drop), reader, writer, NAMED_TABLE), 200, "the sum")
    expect(value(reader, TOTAL), 0, "the sum in the next statement")


def a_transaction_repeats_its_sum(cluster):
    reader, writer = create_database(cluster)
    create_accounts(writer, SERIES, days=3)
    balance = f"{TOTAL} WHERE k = 'b'"
    for level in "REPEATABLE READ", "SERIALIZABLE":
        reader.execute(f"BEGIN ISOLATION LEVEL {level}")
        expect(value(reader, balance), 100, f"the first sum at {level}")
        transfer(writer)
        expect(value(reader, balance), 100, f"the second sum at {level}")
        reader.execute("COMMIT")
        expect(value(reader, balance), 130, f"the sum after {level}")
        transfer(writer, -30)


def totals_of_transactions_are_right_during_transfers(cluster):
    reader, writer = create_database(cluster)
    create_accounts(writer, SERIES, days=3)

    def read_total():
        reader.execute(REPEATABLE_READ)
        total = sum(value(reader, f"{TOTAL} WHERE k = '{account}'") for account in "ab")
        reader.execute("COMMIT")
        return total

    expect(set(read_during(lambda _: transfer(writer, 1), read_total)), {200}, "the totals")


def a_transaction_opens_no_vnode_that_it_does_not_read(cluster):
    _, writer = create_database(cluster, shards=2)
    create_accounts(writer, SERIES, days=8)
    create_database(cluster, name="awake")
    writer.execute("CREATE TABLE awake.settings (id int PRIMARY KEY) USING heap; INSERT INTO awake.settings VALUES (1)")
    restart(cluster, signal.SIGTERM)
    reader, observer = cluster.nodes[-1].connect(), cluster.nodes[0].connect()

    def closed_vnodes():
        return {row["vnode_id"] for row in rows(observer, "SHOW VNODES") if row["database"] == "d" and row["role"] == "closed"}

    closed = closed_vnodes()
    assert len(closed) >= 8 * len(cluster.nodes), f"only {len(closed)} vnodes are closed after a restart"
    reader.execute(REPEATABLE_READ)
    expect(value(reader, "SELECT id FROM awake.settings"), 1, "the row")
    expect(len(closed - closed_vnodes()), 0, f"vnodes that the transaction opened, of {len(closed)}")
    reader.execute("COMMIT")
    expect(value(reader, TOTAL), 200, "the sum")
    assert closed - closed_vnodes(), "SHOW VNODES does not show that a query has opened vnodes"


def a_transaction_right_after_a_restart_sees_all_rows_and_keeps_them(cluster):
    days = 6
    _, writer = create_database(cluster, shards=2)
    writer.execute(f"CREATE TABLE d.t {SERIES}; CREATE TABLE d.marks (id int PRIMARY KEY) USING heap")
    writer.execute("INSERT INTO d.marks VALUES (0)")
    fill = f"INSERT INTO d.t (time, k, v) SELECT {day('{}')}, '{{}}' || g, 25 FROM generate_series(1, 4) AS s(g)".format
    for number in range(days):
        writer.execute(fill(number, "old"))
    restart(cluster, signal.SIGKILL)
    reader, writer = cluster.nodes[-1].connect(), cluster.nodes[0].connect()
    reader.execute(REPEATABLE_READ)
    expect(value(reader, "SELECT count(*) FROM d.marks"), 1, "ordinary rows")
    # The writer is the first to open the odd buckets, and the reader the even ones.
    for number in range(days):
        if number % 2:
            writer.execute(fill(number, "new"))
            writer.execute(f"UPDATE d.t SET v = v + 1 WHERE time = {day(number)}")
        expect(value(reader, f"{TOTAL} WHERE time = {day(number)}"), 100, f"the sum of day {number}")
    writer.execute(fill(days, "new"))
    writer.execute("INSERT INTO d.marks VALUES (1)")
    expect(value(reader, TOTAL), 100 * days, "the sum of all days")
    expect(value(reader, "SELECT count(*) FROM d.marks"), 1, "ordinary rows")
    reader.execute("COMMIT")
    expect(value(reader, TOTAL), 100 * days + 108 * (days // 2) + 100, "the sum after the transaction")


CASES = {
    case.__name__: case
    for case in [
        no_reading_is_seen_without_its_device,
        a_late_scan_of_old_buckets_misses_a_later_transfer,
        a_late_scan_of_a_computed_table_misses_a_later_transfer,
        a_late_scan_reads_chunks_that_were_dropped_later,
        a_transaction_repeats_its_sum,
        totals_of_transactions_are_right_during_transfers,
        a_transaction_opens_no_vnode_that_it_does_not_read,
        a_transaction_right_after_a_restart_sees_all_rows_and_keeps_them,
    ]
}


def passes(name, binary, node_count):
    """Runs a case on a cluster of its own, so that a failure does not affect the next case."""
    with Cluster(binary) as cluster:
        for _ in range(node_count):
            cluster.add()
        try:
            CASES[name](cluster)
        except AssertionError, psycopg.Error:
            print(f"FAILED with {node_count} nodes: {name}\n{traceback.format_exc()}", file=sys.stderr)
            return False
    print(f"passed with {node_count} nodes: {name}", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("cases", nargs="*", choices=CASES, metavar="CASE")
    parser.add_argument("--nodes", type=int, choices=[1, 3])
    arguments = parser.parse_intermixed_args()
    node_counts = [arguments.nodes] if arguments.nodes else [1, 3]
    results = [passes(name, arguments.binary, count) for count in node_counts for name in arguments.cases or CASES]
    if not all(results):
        sys.exit(f"{results.count(False)} of {len(results)} cases failed")
    print("ok")


if __name__ == "__main__":
    main()
