"""Backups at random moments under eight writers while nodes are killed; each is restored and compared with what was
acknowledged.

    moments.py CNOSDB_BINARY BACKUPS SEED

Every fourth backup loses the node that takes it.
"""

import collections
import concurrent.futures
import dataclasses
import datetime
import math
import random
import sys
import tempfile
import threading
import time

import psycopg
from kit import Cluster, records, rows, store_settings, wait_until

DAY = 86_400 * 10**9
WRITERS = 8
# Writers below INSERTING write one row at a time, the last one runs DDL, the others run transactions.
INSERTING, DEFINING = 3, WRITERS - 1
PARTS = 4


@dataclasses.dataclass
class Write:
    begun: float
    acknowledged: float = math.inf


def event(writer, number, part):
    # The parts lie in several buckets and shards. Now and then a new bucket begins.
    day = part % 2 * (1 + number // 150 % 3)
    return f"({day * DAY + number * PARTS + part}, 'w{writer}p{part}', {writer}, {number})"


def statements(writer, number):
    parts = range(PARTS) if writer >= INSERTING else [number % PARTS]
    insert = "INSERT INTO d.events (time, k, writer, number) VALUES " + ", ".join(event(writer, number, part) for part in parts)
    if writer < INSERTING:
        return insert
    if writer == DEFINING:
        other = f"CREATE TABLE d.t{number} (v BIGINT, TAGS(k)); INSERT INTO d.t{number} (time, k, v) VALUES (1, 'a', {number})"
    else:
        other = f"INSERT INTO d.ledger (writer, number) VALUES ({writer}, {number})"
    return f"BEGIN; {insert}; {other}; COMMIT"


def write(cluster, writer, history, stop):
    number, node = 0, writer
    while not stop.is_set():
        node = (node + 1) % 3
        try:
            with cluster.connect(node) as db:
                while not stop.wait(0.2 if writer == DEFINING else 0.01):
                    number += 1
                    history[writer, number] = noted = Write(time.time())
                    db.execute(statements(writer, number))
                    noted.acknowledged = time.time()
        except psycopg.Error:
            stop.wait(0.1)


def back_up(cluster, pool, chance, loses_own_node):
    """Returns the row of a backup during which a node was killed; None if that was its own and it failed."""
    node = chance.randrange(3)
    victim = node if loses_own_node else (node + chance.choice([1, 2])) % 3
    with cluster.connect(node) as db:
        taking = pool.submit(records, db, "BACKUP ALL TO 'archive'")
        concurrent.futures.wait([taking], timeout=chance.random() ** 2)
        cluster.kill(victim)
        try:
            return taking.result()[0]
        except psycopg.OperationalError as error:
            assert loses_own_node and error.sqlstate is None, error
            return None
        finally:
            cluster.start(victim)


def check(db, database, backup, history):
    found = collections.Counter(rows(db, f"SELECT writer, number FROM {database}.events"))
    halves = {write: count for write, count in found.items() if count != (1 if write[0] < INSERTING else PARTS)}
    assert not halves, halves
    ledger = rows(db, f"SELECT writer, number FROM {database}.ledger")
    assert sorted(ledger) == sorted(write for write in found if INSERTING <= write[0] < DEFINING)
    tables = {name for name, in rows(db, f"SHOW TABLES ON {database}")} - {"events", "ledger"}
    assert tables == {f"t{number}" for writer, number in found if writer == DEFINING}
    for table in sorted(tables, key=lambda name: int(name[1:]))[-3:]:
        assert rows(db, f"SELECT v FROM {database}.{table}") == [(int(table[1:]),)]
    # All nodes have this machine's clock.
    moment = datetime.datetime.fromisoformat(backup["taken_at"][:26] + "+00:00").timestamp()
    lost = [write for write, noted in history.items() if noted.acknowledged < moment and write not in found]
    early = [write for write in found if history[write].begun > moment]
    assert not lost and not early, (backup, lost, early)
    # The sequence is not behind its rows, and a new row takes the place of no other.
    db.execute(f"INSERT INTO {database}.ledger (writer, number) VALUES (-1, -1)")
    assert rows(db, f"SELECT count(*) FROM {database}.ledger") == [(len(ledger) + 1,)]
    return len(found)


def main(binary, count, seed):
    chance, history, stop = random.Random(seed), {}, threading.Event()
    with tempfile.TemporaryDirectory() as store, Cluster(binary, 3, store_settings(store)) as cluster:
        with cluster.connect() as db:
            db.execute("CREATE DATABASE d WITH SHARD 2 REPLICA 3 VNODE_DURATION '1d'")
            db.execute("CREATE TABLE d.events (writer BIGINT, number BIGINT, TAGS(k))")
            db.execute("CREATE TABLE d.ledger (id bigserial PRIMARY KEY, writer bigint, number bigint)")
        taken = []
        with concurrent.futures.ThreadPoolExecutor(WRITERS + 1) as pool:
            writers = [pool.submit(write, cluster, writer, history, stop) for writer in range(WRITERS)]
            try:
                for attempt in range(2 * count):
                    since = time.time()
                    wait_until(lambda: len({writer for (writer, _), noted in history.copy().items() if since < noted.acknowledged < math.inf}) == WRITERS)
                    if backup := back_up(cluster, pool, chance, attempt % 4 == 3):
                        taken.append(backup)
                    if len(taken) == count:
                        break
            finally:
                stop.set()
            for writer in writers:
                writer.result()
        with cluster.connect() as db:
            # One whose node was killed may have been finished unseen.
            listed = records(db, "SHOW BACKUPS FROM 'archive'")
            assert len(taken) == count and all(backup in listed for backup in taken)
            for backup in listed:
                db.execute(f"RESTORE DATABASE d AS copy FROM 'archive' BACKUP '{backup['backup_name']}'")
                print(backup["backup_name"], check(db, "copy", backup, history), "writes,", backup["sent_bytes"], "of", backup["bytes"], "bytes sent")
                db.execute("DROP DATABASE copy CASCADE")
        with Cluster(binary, 1, store_settings(store)) as single, single.connect() as db:
            db.execute("RESTORE ALL FROM 'archive'")
            check(db, "d", listed[-1], history)
    print("ok")


main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
