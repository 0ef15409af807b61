"""Clusters that share the store 'archive', and writers whose acknowledgements are timed."""

import contextlib
import datetime
import itertools
import os
import pathlib
import random
import sys
import tempfile
import threading
import time
import unittest

import psycopg
from clusters import Cluster, rows
from pods import Pod, eventually, start

ARCHIVE = "BACKUP ALL TO 'archive' EVERY '3650 days' LOG '1s'"


def text_of(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).isoformat()


def one(db, query):
    return db.execute(query).fetchone()[0]


def points(db, kind):
    return [row for row in rows(db, "SHOW RESTORE POINTS FROM 'archive'") if row["kind"] == kind]


def reader(db):
    return next(iter(rows(db, "SHOW READERS")), {"state": "", "last_error": "", "kept_bytes": ""})


def archive(db, statement=ARCHIVE):
    """Starts an archive, and waits until it can restore something."""
    before = len(points(db, "first"))
    db.execute(statement)
    eventually(lambda: len(points(db, "first")) > before)


def contents(db, database):
    """Returns all rows of all tables; None if one was dropped meanwhile."""
    listing = "SELECT table_name FROM information_schema.tables WHERE table_schema = %s"
    with contextlib.suppress(psycopg.errors.UndefinedTable, psycopg.errors.InvalidSchemaName):
        names = [name for (name,) in db.execute(listing, (database,))]
        return {name: sorted(map(repr, db.execute(f"SELECT * FROM {database}.{name}", prepare=False))) for name in names}


class LogTest(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.store = self.folder / "archive"
        self.store_settings = f'[stores.archive]\nurl = "{self.store}"\n'

    def cluster(self, count=1, settings="", binary=None):
        cluster = self.enterContext(Cluster(os.path.abspath(binary or sys.argv[1])))
        pods = [Pod(cluster, settings=f"{self.store_settings}{settings}\n") for _ in range(count)]
        pods[0].start()
        for pod in pods[1:]:
            pod.seeds = pods[:1]
        start(*pods[1:])
        # Before all vote, the catalog would not outlive the first node.
        eventually(lambda: count == 1 or "voters={1, 2, 3}" in pods[0].log())
        return pods

    def refused(self, db, statement, sqlstate, words=""):
        with self.assertRaises(psycopg.Error, msg=statement) as raised:
            db.execute(statement)
        self.assertEqual(raised.exception.sqlstate, sqlstate, f"{statement}: {raised.exception}")
        self.assertIn(words, str(raised.exception))

    def wait_until_equal(self, copy, original, database):
        expected = contents(original, database)
        self.assertTrue(expected)
        with contextlib.suppress(AssertionError):
            eventually(lambda: contents(copy, database) == expected)
        self.assertEqual(contents(copy, database), expected, reader(copy))


class Bank:
    """Writes numbered transfers to the database `bank`: an even one is a transaction over shards and an ordinary table."""

    def __init__(self, pods, writers):
        self.pods, self.stop, self.numbers = pods, threading.Event(), itertools.count(1)
        self.began, self.acknowledged = {}, {}
        db = pods[0].connect()
        db.execute(f"CREATE DATABASE bank WITH SHARD 3 REPLICA {len(pods)}")
        db.execute("CREATE TABLE bank.moves (n BIGINT, amount BIGINT, TAGS(account))")
        db.execute("CREATE TABLE bank.ledger (n BIGINT PRIMARY KEY)")
        self.threads = [threading.Thread(target=self.write, args=(random.Random(seed),)) for seed in range(writers)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.join()

    def go_on(self, count=10):
        before = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) >= before + count)

    def write(self, chance):
        while not self.stop.wait(0.05):
            with contextlib.suppress(psycopg.Error), psycopg.connect(chance.choice(self.pods).url, autocommit=True) as db:
                while not self.stop.wait(0.02 * len(self.threads)):
                    n, (giver, taker) = next(self.numbers), chance.sample(range(20), 2)
                    move = f"INSERT INTO bank.moves (time, n, account, amount) VALUES (to_timestamp({n}), {n}, '{{}}', {{}});"
                    transfer = f"{move.format(giver, -n)} {move.format(taker, n)} INSERT INTO bank.ledger VALUES ({n})"
                    self.began[n] = time.time()
                    db.execute(move.format(giver, 0) if n % 2 else transfer)
                    self.acknowledged[n] = time.time()

    @staticmethod
    def audit(db, database="bank"):
        """Asserts that a database has whole transfers, and returns their numbers."""
        both = f"SELECT n, amount FROM {database}.moves UNION ALL SELECT n, 0 FROM {database}.ledger"
        found = db.execute(f"SELECT n, count(*), sum(amount) FROM ({both}) t GROUP BY n").fetchall()
        broken = [row for row in found if row[1:] != (1 if row[0] % 2 else 3, 0)]
        assert not broken, broken
        return {row[0] for row in found}
