"""The tables, writers and readers of `history.py`. Every row holds the number of the commit that wrote it."""

import collections
import datetime
import itertools
import threading
import time

import psycopg
from checker import Commit, Outcome, Read
from clusters import until

TABLES = ["plain", "series", "hyper"]
#: The rows of `side` expire. They hold this number, which the checker never sees.
SIDE_NUMBER = 0
READ_TABLES = [*TABLES, "side"]
FIRST_DAY = datetime.datetime(2025, 1, 1, tzinfo=datetime.UTC)
DAYS = 3
KEYS = [f"k{index}" for index in range(8)]
COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, number bigint"
HYPERTABLE = "WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.chunk_interval = '1 day')"
NUMBERS = "SELECT string_agg(number::text, ',') FROM d.{}"
UNION = " UNION ALL ".join(NUMBERS.format(table) for table in READ_TABLES)
#: The buckets of this subquery are known only when it runs.
CORRELATED = f"({NUMBERS} WHERE time > timestamptz '2000-01-01Z' + g * INTERVAL '1 day' LIMIT 1)"
STATEMENT_OUTCOME_UNKNOWN = "40003"
LOST_CONNECTION = "lost connection"


def create_tables(db, replica_count):
    db.execute(f"CREATE DATABASE d WITH SHARD 4 REPLICA {replica_count} VNODE_DURATION '1d'")
    db.execute(f"CREATE TABLE d.plain ({COLUMNS}, PRIMARY KEY (time, k)) USING heap")
    db.execute("CREATE TABLE d.series (number bigint, TAGS(k))")
    db.execute(f"CREATE TABLE d.hyper ({COLUMNS}) {HYPERTABLE}")
    db.execute(f"CREATE TABLE d.side ({COLUMNS}) {HYPERTABLE}")
    for table in READ_TABLES:
        body = f"BEGIN RETURN ({NUMBERS.format(table)}); END"
        db.execute(f"CREATE FUNCTION d.numbers_of_{table}() RETURNS text STABLE LANGUAGE plpgsql AS $${body}$$")


def make_rows(random, number, count):
    """Returns rows in random shards and buckets, whose keys no other commit has."""
    times = (FIRST_DAY + datetime.timedelta(days=random.randrange(DAYS), milliseconds=number) for _ in range(count))
    return [(timestamp.isoformat(), key, number) for timestamp, key in zip(times, random.sample(KEYS, count))]


def insert(db, table, rows):
    db.execute(f"INSERT INTO d.{table} (time, k, number) VALUES {', '.join(map(repr, rows))}")


def copy(db, table, rows):
    with db.cursor().copy(f"COPY d.{table} (time, k, number) FROM STDIN") as stream:
        for row in rows:
            stream.write_row(row)


def plan_write(kind, random, number):
    """Returns the statements of a commit, each as a function, a table and rows."""
    if kind == "transaction":
        tables = random.sample(TABLES, random.randint(2, len(TABLES)))
        return [(random.choice([insert, copy]), table, make_rows(random, number, random.randint(1, 4))) for table in tables]
    count = 1 if kind == "row" else random.randint(2, len(KEYS))
    return [(copy if kind == "copy" else insert, random.choice(TABLES), make_rows(random, number, count))]


def read_union(db, _random):
    return db.execute(UNION).fetchall()


def read_prepared(db, _random):
    return db.execute(UNION, prepare=True).fetchall()


def read_functions(db, random):
    calls = (f"d.numbers_of_{table}()" for table in random.sample(READ_TABLES, len(READ_TABLES)))
    return db.execute(f"SELECT {', '.join(calls)}").fetchall()


def read_subqueries(db, random):
    subqueries = (CORRELATED.format(table) for table in random.sample(READ_TABLES, len(READ_TABLES)))
    return db.execute(f"SELECT {', '.join(subqueries)} FROM generate_series(0, 0) AS s(g)").fetchall()


def read_transaction(db, random):
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    rows = [db.execute(NUMBERS.format(table)).fetchone() for table in random.sample(READ_TABLES, len(READ_TABLES))]
    db.execute("COMMIT")
    return rows


WRITES = ["row", "insert", "copy", "transaction"]
READS = [read_union, read_prepared, read_functions, read_subqueries, read_transaction]
OPERATIONS = [*WRITES, *(read.__name__ for read in READS)]


class History:
    """The record of all clients. `errors` has a message for each failure, by activity and SQLSTATE."""

    def __init__(self):
        self.commits, self.reads, self.errors = [], [], collections.defaultdict(list)
        self.successes = collections.Counter()
        self.numbers = itertools.count(SIDE_NUMBER + 1)
        self.progress = threading.Condition()
        self.origin = time.monotonic()

    def now(self):
        return time.monotonic() - self.origin

    def next_number(self):
        with self.progress:
            return next(self.numbers)

    def add_success(self, operation):
        with self.progress:
            self.successes[operation] += 1
            self.progress.notify_all()

    def add_error(self, activity, label, error):
        with self.progress:
            self.errors[activity, error.sqlstate or LOST_CONNECTION].append(f"{label} at {self.now():.4f} s: {error}")

    def wait_for_successes(self, count, seconds_max):
        with self.progress:
            goal = self.successes.total() + count
            self.progress.wait_for(lambda: self.successes.total() >= goal, seconds_max)


class Client:
    """A session on one node. The nemesis holds `downtime` while that node is down, and its port may be another's."""

    def __init__(self, node, downtime, history, random):
        self.node, self.downtime, self.history, self.random = node, downtime, history, random
        self.db = None

    def try_connect(self):
        if self.db is None or self.db.closed:
            try:
                with self.downtime:
                    self.db = psycopg.connect(self.node.url, autocommit=True)
            except psycopg.OperationalError as error:
                self.history.add_error("connect", f"node {self.node.number}", error)
                return False
            # Only `read_prepared` prepares its statement.
            self.db.prepare_threshold = 1 << 60
        return True

    def recover(self, activity, label, error):
        """Records an error, and ends the session if that is in a transaction."""
        if error.sqlstate is None and not self.db.closed:
            raise error
        self.history.add_error(activity, label, error)
        if self.db.info.transaction_status != psycopg.pq.TransactionStatus.IDLE:
            self.db.close()

    def write(self):
        until(self.try_connect)
        kind, number = self.random.choice(WRITES), self.history.next_number()
        statements = plan_write(kind, self.random, number)
        label = f"{kind} into {' and '.join(table for _, table, _ in statements)} through node {self.node.number}"
        may_commit, outcome, start = kind != "transaction", Outcome.OK, self.history.now()
        try:
            if kind == "transaction":
                self.db.execute("BEGIN")
            for send, table, rows in statements:
                send(self.db, table, rows)
            if kind == "transaction":
                may_commit = True
                self.db.execute("COMMIT")
        except psycopg.Error as error:
            is_unknown = may_commit and (error.sqlstate == STATEMENT_OUTCOME_UNKNOWN or self.db.closed)
            outcome = Outcome.UNKNOWN if is_unknown else Outcome.FAILED
            self.recover("write", label, error)
        row_count = sum(len(rows) for _, _, rows in statements)
        self.history.commits.append(Commit(number, start, self.history.now(), outcome, row_count, label))
        if outcome is Outcome.OK:
            self.history.add_success(kind)

    def read(self):
        """Reads all tables in a random way, and returns whether that succeeded."""
        until(self.try_connect)
        read = self.random.choice(READS)
        label, start = f"{read.__name__} through node {self.node.number}", self.history.now()
        try:
            rows = read(self.db, self.random)
        except psycopg.Error as error:
            self.recover("read", label, error)
            return False
        end = self.history.now()
        row_counts = collections.Counter(int(number) for row in rows for numbers in row if numbers for number in numbers.split(","))
        del row_counts[SIDE_NUMBER]
        self.history.reads.append(Read(start, end, row_counts, label))
        self.history.add_success(read.__name__)
        return True
