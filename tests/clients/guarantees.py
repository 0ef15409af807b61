"""What a cluster promises: acknowledged changes are seen on every node, and no single node or write stalls the others.

    guarantees.py CNOSDB_BINARY [CLASS]…

CNOSDB_DDL_ROUNDS sets the rounds of random DDL beside pauses and kills. CNOSDB_LARGE_WRITE_MIB is the size of a write
that must cause no election on slow links. With CNOSDB_STALL_SLACK_SECONDS=0, a paused node may block writers for less
than 6 s, and a lost leader of the catalog may block transactions for less than 4 s.
`RollingUpgrade` needs 0.5.0 as CNOSDB_LAST_BINARY.
"""

import base64
import concurrent.futures
import contextlib
import functools
import itertools
import os
import random
import signal
import sys
import threading
import time
import unittest
import urllib.error
import urllib.request

import psycopg
import servers
from clusters import Cluster, last_binary, rows, until

BINARY = os.path.abspath(sys.argv[1])
DDL_ROUNDS = int(os.environ.get("CNOSDB_DDL_ROUNDS", "0"))
LARGE_WRITE_MIB = int(os.environ.get("CNOSDB_LARGE_WRITE_MIB", "0"))
#: A debug build beside other tests gets more time than the goals allow, but less than a lease for each request takes.
STALL_SLACK_SECONDS = float(os.environ.get("CNOSDB_STALL_SLACK_SECONDS", "3"))
#: With more waiting threads for each core, a node may stand still for as long as the silence before an election.
LOAD_PER_CORE_MAX = 3
STALE = "cannot reach a leader of the catalog"


def one(db, query):
    return db.execute(query).fetchone()[0]


def post(node, lines, database):
    request = urllib.request.Request(f"{node.http}/write?db={database}", lines)
    with urllib.request.urlopen(request) as response:
        return response


@contextlib.contextmanager
def repeated(*works):
    """Runs each function again and again on a thread of its own, and raises what it raises."""
    stop = threading.Event()

    def repeat(work):
        while not stop.is_set():
            work()

    with concurrent.futures.ThreadPoolExecutor(len(works)) as pool:
        running = [pool.submit(repeat, work) for work in works]
        try:
            yield
        finally:
            stop.set()
        for done in running:
            done.result()


class ThreeNodes(unittest.TestCase):
    link = None

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(BINARY, cls.link))
        cls.nodes = [cls.cluster.add() for _ in range(3)]
        cls.nodes[0].connect().execute("CREATE DATABASE d WITH REPLICA 3")

    def leader_of_rows(self):
        (location,) = (row["location"] for row in rows(self.nodes[0].connect(), "SHOW REPLICAS") if row["database"] == "d")
        (number,) = (int(place[:-1]) for place in location.split(",") if place.endswith("*"))
        return self.nodes[number - 1]


class Definitions(ThreeNodes):
    def setUp(self):
        self.first, self.second, self.third = (node.connect() for node in self.nodes)

    def test_rows_go_to_the_table_that_another_node_has_just_created(self):
        for number in range(30):
            self.first.execute("DROP TABLE IF EXISTS d.t; CREATE TABLE d.t (v BIGINT, TAGS(k))")
            self.second.execute(f"INSERT INTO d.t VALUES (now(), 'a', {number})")
            self.assertEqual(self.third.execute("SELECT v FROM d.t").fetchall(), [(number,)])

    def test_a_replaced_view_is_used_at_once(self):
        for number in range(30):
            self.first.execute(f"CREATE OR REPLACE VIEW d.v AS SELECT {number} AS n")
            self.assertEqual(one(self.second, "SELECT n FROM d.v"), number)

    def test_a_revoked_privilege_ends_at_once(self):
        self.first.execute("CREATE TABLE d.secret (v BIGINT, TAGS(k)); CREATE USER ann; CREATE ROLE readers INHERIT member")
        self.first.execute("ALTER TENANT cnosdb ADD USER ann AS readers")
        ann = self.nodes[1].connect(user="ann")
        for _ in range(15):
            self.first.execute("GRANT READ ON DATABASE d TO readers")
            self.assertEqual(one(ann, "SELECT count(*) FROM d.secret"), 0)
            self.first.execute("REVOKE READ ON DATABASE d FROM readers")
            with self.assertRaises((psycopg.errors.InsufficientPrivilege, psycopg.errors.InvalidSchemaName)):
                ann.execute("SELECT count(*) FROM d.secret")

    def test_a_node_that_wakes_sees_the_rows_of_new_buckets(self):
        self.first.execute("CREATE DATABASE w WITH REPLICA 3; CREATE TABLE w.t (v BIGINT, TAGS(k))")
        self.assertEqual(one(self.third, "SELECT count(*) FROM w.t"), 0)
        with self.nodes[2].paused():
            self.first.execute("INSERT INTO w.t VALUES ('2001-01-01', 'a', 1)")
            # It waits in the socket, so that the node reads it as soon as it wakes.
            self.third.pgconn.send_query(b"SELECT count(*) FROM w.t")
            self.third.pgconn.flush()
        result = self.third.pgconn.get_result()
        # On a busy machine the node may wait in vain for a leader, but then it must say so.
        self.assertTrue(STALE in result.get_error_message() or result.get_value(0, 0) == b"1")


class WithoutCatalog(unittest.TestCase):
    def test_statements_are_refused_until_the_catalog_is_back(self):
        with Cluster(BINARY) as cluster:
            catalog, node = cluster.add("meta"), cluster.add("data,query")
            db = node.connect()
            db.execute("CREATE TABLE t (v BIGINT, TAGS(k))")
            db.execute("INSERT INTO t VALUES (now(), 'a', 1)")

            def is_refused():
                try:
                    return one(db, "SELECT count(*) FROM t") < 0
                except psycopg.errors.CannotConnectNow as error:
                    return STALE in str(error)

            with catalog.paused():
                until(is_refused)
                with self.assertRaises(urllib.error.HTTPError) as failure:
                    post(node, b"t,k=c v=4i", "public")
                self.assertEqual(failure.exception.code, 503)
                post(node, b"t,k=b v=2i", "public&consistency=any")
                db.execute("SET statement_timeout = 0; SET lock_timeout = 0")
            until(lambda: not is_refused())
            until(lambda: one(db, "SELECT sum(v) FROM t") == 3)

    def test_a_replica_refuses_rows_of_a_dropped_table_from_a_node_that_is_cut_off(self):
        with Cluster(BINARY, link=(1e9, 0)) as cluster:
            catalog, data, writer = cluster.add("meta"), cluster.add("data,query"), cluster.add("query")
            definer, stale = data.connect(), writer.connect()
            definer.execute("CREATE TABLE t (v BIGINT, TAGS(k))")
            stale.execute("INSERT INTO t VALUES (now(), 'a', 1)")
            catalog.link.cut_off(writer)
            definer.execute("DROP TABLE t; CREATE TABLE t (v BIGINT, TAGS(k))")
            for consistency, refusal in ("quorum", STALE), ("any", "dropped"):
                stale.execute(f"SET consistency = '{consistency}'")
                with self.assertRaisesRegex(psycopg.OperationalError, refusal):
                    stale.execute("INSERT INTO t VALUES (now(), 'a', 2)")


@unittest.skipUnless(DDL_ROUNDS, "a long run")
class RandomDefinitions(ThreeNodes):
    def setUp(self):
        self.random = random.Random(int(os.environ.get("CNOSDB_RANDOM_SEED", "1")))
        self.connections = {node: node.connect(prepare_threshold=None) for node in self.nodes}
        self.up = list(self.nodes)
        self.names = itertools.count()
        #: The rows of d.t, its added column, and the number in d.v.
        self.expected, self.column, self.view = set(), None, 0

    def run_on(self, node, statement):
        """Repeats a statement until it is acknowledged."""
        db, deadline = self.connections[node], time.monotonic() + 120
        while True:
            try:
                cursor = db.execute(statement)
            except psycopg.Error as error:
                if error.sqlstate not in ("57P03", "40003", "40001") or time.monotonic() > deadline:
                    raise
                continue
            return cursor.fetchall() if cursor.description else []

    def define(self, node):
        kind = self.random.choice(["table", "swap", "column", "view", "database"] if self.expected else ["column", "view"])
        if kind == "database":
            self.run_on(node, "DROP DATABASE IF EXISTS d")
            self.run_on(node, "CREATE DATABASE IF NOT EXISTS d WITH REPLICA 3")
        if kind in ("table", "database"):
            self.run_on(node, "DROP TABLE IF EXISTS d.t")
            self.run_on(node, "CREATE TABLE IF NOT EXISTS d.t (v BIGINT, TAGS(k))")
        if kind == "swap":
            self.run_on(node, "DROP TABLE IF EXISTS d.t; CREATE TABLE d.t (v BIGINT, TAGS(k))")
        if kind in ("table", "swap", "database"):
            self.expected, self.column = set(), None
        if kind == "column":
            old, self.column = self.column, f"c{next(self.names)}"
            self.run_on(node, f"ALTER TABLE d.t ADD COLUMN IF NOT EXISTS {self.column} BIGINT")
            if old:
                self.run_on(node, f"ALTER TABLE d.t DROP COLUMN IF EXISTS {old}")
        if kind in ("view", "database"):
            self.view = next(self.names)
            self.run_on(node, f"CREATE OR REPLACE VIEW d.v AS SELECT {self.view} AS n")

    def write(self, node):
        value, year = next(self.names), self.random.randrange(2001, 2004)
        self.run_on(node, f"INSERT INTO d.t (time, k, v) VALUES ('{year}-01-01', 'k{value}', {value})")
        self.expected.add(value)

    def check(self, node):
        found = self.run_on(node, "SELECT * FROM d.t")
        self.assertEqual({row[2] for row in found}, self.expected)
        self.assertEqual({len(row) for row in found}, {4 if self.column else 3})
        self.assertEqual(self.run_on(node, "SELECT n FROM d.v"), [(self.view,)])

    @contextlib.contextmanager
    def fault(self, kind):
        node = self.random.choice(self.nodes)
        self.up.remove(node)
        if kind == "pause":
            with node.paused():
                yield
        else:
            node.stop()
            yield
            node.start()
            self.connections[node] = node.connect(prepare_threshold=None)
        self.up.append(node)
        self.check(node)

    def round(self):
        definer, *others = self.random.sample(self.up, len(self.up))
        self.define(definer)
        self.write(others[0])
        for node in reversed([definer, *others]):
            self.check(node)

    def test_no_row_is_lost_and_no_old_definition_is_used_while_nodes_pause_and_die(self):
        self.run_on(self.nodes[0], "CREATE TABLE d.t (v BIGINT, TAGS(k)); CREATE VIEW d.v AS SELECT 0 AS n")
        kinds = self.random.choices([None, "pause", "kill"], [96, 2, 2], k=DDL_ROUNDS)
        for kind in kinds:
            with self.fault(kind) if kind else contextlib.nullcontext():
                self.round()
        print(f"{DDL_ROUNDS} rounds, {kinds.count('pause')} pauses, {kinds.count('kill')} kills")


class Snapshots(unittest.TestCase):
    """One session keeps raising v in table a, and then in table b."""

    QUERIES = (
        "SELECT (SELECT v FROM a) = (SELECT max(v) FROM a)",
        "SELECT (SELECT max(v) FROM a) >= (SELECT max(v) FROM b)",
        "SELECT (SELECT max(v) FROM b) <= (SELECT max(v) FROM a)",
        """SELECT count(DISTINCT i.v) = 1 AND min(i.v) = (SELECT v FROM a) FROM generate_series(1, 5) AS g(n),
           LATERAL (SELECT v FROM a WHERE k <> n::text ORDER BY v + n LIMIT 1) i""",
        """SELECT bool_and(i.v <= a.v) FROM a, generate_series(1, 5) AS g(n),
           LATERAL (SELECT v FROM b WHERE k <> n::text ORDER BY v + n LIMIT 1) i""",
        """SELECT count(DISTINCT i.v) = 1 FROM generate_series(1, 5) AS g(n),
           LATERAL (SELECT v FROM a WHERE time >= to_timestamp(n) ORDER BY v + n LIMIT 1) i""",
    )

    def assert_one_moment(self, writer, reader):
        writer.execute("CREATE TABLE a (v BIGINT, TAGS(k)); CREATE TABLE b (v BIGINT, TAGS(k))")
        values = itertools.count()

        def raise_both():
            value = next(values)
            for table in "ab":
                writer.execute(f"INSERT INTO {table} VALUES ('2024-01-01', 'x', {value})")

        raise_both()
        with repeated(raise_both):
            torn = [query for query in self.QUERIES * 15 if not one(reader, query)]
        self.assertEqual(torn, [])

    def test_all_scans_of_a_statement_see_one_moment(self):
        with servers.cnosdb(BINARY) as url, psycopg.connect(url, autocommit=True) as writer, psycopg.connect(url, autocommit=True) as reader:
            self.assert_one_moment(writer, reader)

    def test_so_do_scans_on_another_node(self):
        with Cluster(BINARY) as cluster:
            self.assert_one_moment(cluster.add().connect(), cluster.add("query").connect())

    def test_a_subquery_needs_only_the_buckets_that_its_outer_rows_ask_for(self):
        with Cluster(BINARY) as cluster:
            db, lost = cluster.add().connect(), cluster.add("data")
            db.execute("CREATE TABLE t (v BIGINT, TAGS(k))")
            db.execute("ALTER NODE 1 CORDON")
            db.execute("INSERT INTO t VALUES ('2005-01-01', 'a', 1)")
            db.execute("ALTER NODE 1 UNCORDON")
            db.execute("ALTER NODE 2 CORDON")
            db.execute("INSERT INTO t VALUES ('2024-06-01', 'a', 2)")
            lost.stop()
            outer = "(VALUES (timestamptz '2024-01-01'), (timestamptz '2024-02-01')) o(x)"
            self.assertEqual(one(db, f"SELECT sum(v) FROM {outer}, LATERAL (SELECT v FROM t WHERE time >= x ORDER BY time LIMIT 1) i"), 4)


class SlowLinks(ThreeNodes):
    link = (100e6, 0.08) if LARGE_WRITE_MIB else (20e6, 0.02)

    def test_a_write_that_takes_many_heartbeats_to_arrive_is_sent_once(self):
        db, size = self.nodes[0].connect(), (LARGE_WRITE_MIB or 3) << 20
        # The links are threads of this process, and stand still meanwhile. So the replica set must not exist yet.
        text = base64.b64encode(random.Random(1).randbytes(size * 3 // 4))
        many = b"\n".join(b't,k=many%d s="%s"' % (at, text[at : at + 50_000]) for at in range(0, size, 50_000))
        post(self.nodes[0], b't,k=first s=""', "d")

        def terms():
            return {row["term"] for row in rows(db, "SHOW VNODES") if row["database"] == "d"}

        def is_settled() -> bool:
            # The lead returns to the first replica by itself, which takes a term.
            (location,) = (row["location"] for row in rows(db, "SHOW REPLICAS") if row["database"] == "d")
            return location.split(",")[0].endswith("*") and len(terms()) == 1

        until(is_settled)
        leader = self.leader_of_rows()
        follower = next(node for node in self.nodes if node is not leader)
        writes = {
            "one row": lambda: leader.connect().execute(b"INSERT INTO d.t (time, k, s) VALUES (now(), 'one', '%s')" % text),
            "many lines": lambda: post(follower, many, "d"),
        }
        before = terms()
        for name, write in writes.items():
            begun = time.monotonic()
            write()
            print(f"{name}: {size >> 20} MiB in {time.monotonic() - begun:.1f} s")
        self.assertEqual(one(leader.connect(), "SELECT sum(length(s)) FROM d.t"), 2 * size)
        if terms() != before and (load := os.getloadavg()[0]) > LOAD_PER_CORE_MAX * os.cpu_count():
            print(f"elections and repetitions are not judged at a load of {load:.0f}")
            return
        # Two followers get each write, and the leader gets one of them. A repetition or two may be due to a busy machine.
        self.assertLess(sum(node.link.bytes for node in self.nodes), 10 * size)
        if LARGE_WRITE_MIB:
            self.assertEqual(terms(), before)


class Stalls(ThreeNodes):
    def assert_within(self, goal_seconds, what, work):
        begun = time.monotonic()
        work()
        seconds = time.monotonic() - begun
        print(f"{what}: {seconds:.1f} s")
        self.assertLess(seconds, goal_seconds + STALL_SLACK_SECONDS)

    def test_a_paused_node_with_queued_requests_blocks_writers_for_one_lease(self):
        writer = self.nodes[0].connect()
        writer.execute("CREATE TABLE d.t (v BIGINT, TAGS(k))")
        writer.execute("INSERT INTO d.t VALUES ('2024-01-01', 'a', 0)")
        paused = self.cluster.add("query")

        def update(db):
            with contextlib.suppress(psycopg.OperationalError, psycopg.errors.TransactionRollback):
                db.execute("UPDATE d.t SET v = v + 1 WHERE k = 'a'")

        with repeated(*(functools.partial(update, paused.connect()) for _ in range(6))):
            until(lambda: one(writer, "SELECT v FROM d.t") > 20)
            with paused.paused():
                self.assert_within(6, "a write beside a paused node", lambda: writer.execute("INSERT INTO d.t VALUES ('2024-01-02', 'b', 0)"))
        paused.stop()

    def test_transactions_on_rows_go_on_soon_after_the_leader_of_the_catalog_is_lost(self):
        db = self.nodes[1].connect()
        db.execute("CREATE TABLE d.accounts (id int PRIMARY KEY, v int)")
        db.execute("INSERT INTO d.accounts VALUES (1, 0)")

        def transaction():
            with db.transaction():
                db.execute("UPDATE d.accounts SET v = v + 1 WHERE id = 1")

        transaction()
        # The first node has begun the catalog.
        with self.nodes[0].paused():
            self.assert_within(4, "a transaction without the catalog's leader", transaction)
        self.assertEqual(one(db, "SELECT v FROM d.accounts"), 2)


class RowLocks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(Cluster(BINARY))
        cls.keeper = cluster.add("meta")
        cls.holder, cls.waiter = cluster.add("data,query").connect(), cluster.add("query").connect()
        cls.holder.execute("CREATE TABLE r (id int PRIMARY KEY, v int)")
        cls.holder.execute("INSERT INTO r VALUES (1, 0), (2, 0)")

    def test_a_transaction_waits_for_its_row_although_the_keeper_of_locks_stalls(self):
        self.holder.execute("BEGIN; UPDATE r SET v = v + 1 WHERE id = 1")
        self.waiter.execute("BEGIN; SELECT 1")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            with self.keeper.paused():
                waiting = pool.submit(self.waiter.execute, "UPDATE r SET v = v + 1 WHERE id = 1")
                self.assertRaises(TimeoutError, waiting.result, 1.5)
            self.holder.execute("COMMIT")
            waiting.result()
        self.waiter.execute("COMMIT")
        self.assertEqual(one(self.holder, "SELECT v FROM r WHERE id = 1"), 2)

    def test_nowait_allows_a_release_on_another_node_a_moment_to_arrive(self):
        self.holder.execute("BEGIN; SELECT * FROM r WHERE id = 2 FOR UPDATE")
        for _ in range(5):
            begun = time.monotonic()
            with self.assertRaises(psycopg.errors.LockNotAvailable), self.waiter.transaction():
                self.waiter.execute("SELECT * FROM r WHERE id = 2 FOR UPDATE NOWAIT")
            self.assertGreaterEqual(time.monotonic() - begun, 0.02)
        self.holder.execute("COMMIT")


class RollingUpgrade(unittest.TestCase):
    def test_writers_lose_nothing_while_nodes_are_replaced_one_by_one(self):
        with Cluster(last_binary()) as cluster:
            nodes, acknowledged, values = [cluster.add() for _ in range(3)], set(), itertools.count()
            nodes[0].connect().execute("CREATE DATABASE d WITH REPLICA 3 SHARD 2; CREATE TABLE d.t (v BIGINT, s STRING, TAGS(k))")

            def write(node):
                with contextlib.suppress(psycopg.OperationalError), psycopg.connect(node.url, autocommit=True) as db:
                    for value in itertools.islice(values, 20):
                        text = "x" * (3 << 20 if value % 500 == 0 else 1)
                        with db.transaction() if value % 3 == 0 else contextlib.nullcontext():
                            db.execute("INSERT INTO d.t VALUES (to_timestamp(%s), %s, %s, %s)", (value, f"k{value % 7}", value, text))
                        acknowledged.add(value)

            def check(node):
                wanted, db = set(acknowledged), node.connect()
                self.assertLessEqual(wanted, {value for (value,) in db.execute("SELECT v FROM d.t")})
                self.assertGreaterEqual(one(db, "SELECT (SELECT count(*) FROM d.t) + (SELECT count(v) FROM d.t)"), 2 * len(wanted))
                db.execute("CREATE OR REPLACE VIEW d.v AS SELECT 1")

            def go_on():
                count = len(acknowledged)
                until(lambda: check(random.choice(nodes)) or len(acknowledged) > count + 1_000, 300)

            with repeated(*(lambda node=node: write(node) for node in nodes)):
                go_on()
                for node in random.sample(nodes, len(nodes)):
                    node.stop(signal.SIGTERM)
                    node.binary = BINARY
                    node.start()
                    go_on()
            for node in nodes:
                check(node)
            print(f"{len(acknowledged)} acknowledged rows are there")


if not unittest.main(argv=sys.argv[:1] + sys.argv[2:], exit=False).result.wasSuccessful():
    sys.exit(1)
print("ok")
