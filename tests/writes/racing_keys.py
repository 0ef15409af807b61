"""Writers that race for the keys of a table, or share a commit: one wins each key, and none harms another.

    racing_keys.py CNOSDB_BINARY [CLASS]…

CNOSDB_WRITE_NODES sets the number of nodes.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import os
import sys
import unittest

import psycopg
from clusters import Cluster, until
from clusters import rows as rows_of
from pods import main

COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, n bigint"
KEYED = f"({COLUMNS}, PRIMARY KEY (time, k)) WITH (tsdb.hypertable)"
SERIES = f"({COLUMNS}, PRIMARY KEY (time, k)) USING series"
HEAP = f"({COLUMNS}, PRIMARY KEY (time, k)) USING heap"
INSERT = "INSERT INTO t VALUES (to_timestamp(1767225600 + %s), %s, %s)"
SKIP = f"{INSERT} ON CONFLICT DO NOTHING"
REPLACE = f"{INSERT} ON CONFLICT (time, k) DO UPDATE SET n = excluded.n"
NODES = []


def setUpModule():
    stack = contextlib.ExitStack()
    unittest.addModuleCleanup(stack.close)
    cluster = stack.enter_context(Cluster(sys.argv[1]))
    NODES.extend(cluster.add() for _ in range(int(os.environ.get("CNOSDB_WRITE_NODES", "1"))))
    with NODES[0].connect() as db:
        db.execute(f"CREATE DATABASE races WITH SHARD 2 REPLICA {len(NODES)}")


def in_threads(count, work):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, range(count)))


def claim(db, client, second):
    """Inserts a key in the way of this client. Returns whether it got the key."""
    try:
        with db.transaction() if client % 2 else contextlib.nullcontext():
            return db.execute(SKIP if client % 4 < 2 else INSERT, (second, f"k{second % 3}", client)).rowcount == 1
    except psycopg.errors.UniqueViolation:
        return False


class Case(unittest.TestCase):
    def setUp(self):
        self.db = self.connect()

    def connect(self, client=0, database="cnosdb.races"):
        url = NODES[client % len(NODES)].url.rpartition("/")[0]
        return self.enterContext(psycopg.connect(f"{url}/{database}", autocommit=True))

    def create(self, definition=KEYED):
        self.db.execute(f"CREATE TABLE t {definition}")
        self.addCleanup(self.db.execute, "DROP TABLE IF EXISTS t")

    def load_without_locks(self, second, n):
        """Stores a row for a second. So many rows go with it that their keys are not locked; these are deleted again."""
        self.db.execute(
            f"INSERT INTO t SELECT to_timestamp(1767225600 + {second}), CASE s WHEN 0 THEN 'a' ELSE 'other' || s END, {n} FROM generate_series(0, 99) s"
        )
        self.db.execute("DELETE FROM t WHERE k <> 'a'")

    def stored(self):
        return dict(self.db.execute("SELECT extract(epoch FROM time)::int - 1767225600, n FROM t").fetchall())


class Keys(Case):
    def test_each_key_goes_to_one_of_its_writers(self):
        self.create()
        clients = [self.connect(client) for client in range(8)]
        won = in_threads(8, lambda client: [(second, client) for second in range(40) if claim(clients[client], client, second)])
        self.assertEqual(sorted(itertools.chain(*won)), sorted(self.stored().items()))
        self.assertEqual(len(self.stored()), 40)

    def test_a_single_insert_waits_for_the_transaction_that_has_written_its_key(self):
        self.create()
        holder, waiter = self.connect(1), self.connect(2)
        blockers = f"SELECT pg_blocking_pids({waiter.info.backend_pid})"
        cases = itertools.product([INSERT, SKIP, REPLACE], ["COMMIT", "ROLLBACK"])
        outcomes = []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for second, (insert, end) in enumerate(cases):
                holder.execute("BEGIN")
                holder.execute(INSERT, (second, "a", 1))
                waiting = pool.submit(waiter.execute, insert, (second, "a", 2))
                until(lambda: self.db.execute(blockers).fetchone()[0])
                holder.execute(end)
                outcomes.append(waiting.exception().sqlstate if waiting.exception() else waiting.result().rowcount)
        self.assertEqual((outcomes, self.stored()), (["23505", 1, 0, 1, 1, 1], {0: 1, 1: 2, 2: 1, 3: 2, 4: 2, 5: 2}))

    def test_a_commit_fails_for_a_key_that_an_unlocked_write_has_taken(self):
        self.create()
        loser = self.connect(1)
        loser.execute("BEGIN")
        loser.cursor().executemany(INSERT, [(second, "a", 1) for second in range(10)])
        self.db.execute("INSERT INTO t SELECT to_timestamp(1767225600 + s), 'a', 2 FROM generate_series(9, 108) s")
        self.assertRaises(psycopg.errors.SerializationFailure, loser.execute, "COMMIT")
        self.assertEqual(self.stored(), dict.fromkeys(range(9, 109), 2))

    def test_an_update_holds_the_key_that_it_gives_against_all_but_unlocked_writes(self):
        self.create()
        loser = self.connect(1)
        self.db.execute(INSERT, (0, "a", 1))
        loser.execute("BEGIN; UPDATE t SET time = time + interval '1s'")
        self.db.execute("SET lock_timeout = 20")
        self.assertRaises(psycopg.errors.LockNotAvailable, self.db.execute, INSERT, (1, "a", 2))
        self.db.execute("RESET lock_timeout")
        self.load_without_locks(1, 2)
        self.assertRaises(psycopg.errors.SerializationFailure, loser.execute, "COMMIT")
        self.assertEqual(self.stored(), {0: 1, 1: 2})

    def test_an_upsert_of_whole_rows_waits_for_their_locks_and_heeds_its_snapshot(self):
        other = self.connect(1)
        for definition in KEYED, SERIES:
            with self.subTest(definition):
                self.create(definition)
                self.db.execute(INSERT, (0, "a", 5))
                other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT n FROM t")
                self.db.execute("UPDATE t SET n = n + 10")
                self.assertRaises(psycopg.errors.SerializationFailure, other.execute, REPLACE, (0, "a", 6))
                other.execute("ROLLBACK; BEGIN; UPDATE t SET n = n + 10")
                self.db.execute("SET lock_timeout = 20")
                self.assertRaises(psycopg.errors.LockNotAvailable, self.db.execute, REPLACE, (0, "a", 6))
                other.execute("COMMIT")
                self.assertEqual(self.stored(), {0: 25})
                self.db.execute("RESET lock_timeout; DROP TABLE t")

    def test_an_upsert_in_a_snapshot_does_not_replace_a_row_that_comes_before_its_commit(self):
        other = self.connect(1)
        for definition, is_stored in (KEYED, False), (SERIES, False), (SERIES, True):
            with self.subTest(definition, is_stored=is_stored):
                self.create(definition)
                if is_stored:
                    self.db.execute(INSERT, (0, "a", 5))
                other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
                other.execute(REPLACE, (0, "a", 6))
                self.load_without_locks(0, 100)
                self.assertRaises(psycopg.errors.SerializationFailure, other.execute, "COMMIT")
                self.assertEqual(self.stored(), {0: 100})
                # Other keys of its time are no conflict.
                other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
                other.execute(REPLACE, (0, "a", 101))
                self.db.execute(INSERT, (0, "b", 101))
                other.execute("COMMIT")
                self.assertEqual(self.db.execute("SELECT n FROM t").fetchall(), [(101,), (101,)])
                self.db.execute("DROP TABLE t")

    def test_a_taken_key_is_reported_before_a_missing_parent(self):
        self.db.execute("CREATE TABLE parents (id bigint PRIMARY KEY); INSERT INTO parents VALUES (1)")
        self.addCleanup(self.db.execute, "DROP TABLE parents")
        self.create(f"({COLUMNS} REFERENCES parents, PRIMARY KEY (time, k)) WITH (tsdb.hypertable)")
        self.db.cursor().executemany(INSERT, [(0, "a", 1), (1, "a", 1)])
        self.assertRaises(psycopg.errors.UniqueViolation, self.db.execute, INSERT, (0, "a", 2))
        self.assertRaises(psycopg.errors.ForeignKeyViolation, self.db.execute, INSERT, (2, "a", 2))
        moved = "UPDATE t SET n = 2, time = time + %s * interval '1s' WHERE time = to_timestamp(1767225600)"
        self.assertRaises(psycopg.errors.UniqueViolation, self.db.execute, moved, [1])
        self.assertRaises(psycopg.errors.ForeignKeyViolation, self.db.execute, moved, [2])
        self.assertEqual(self.stored(), {0: 1, 1: 1})

    def test_returning_gives_the_rows_that_are_stored_with_their_type_modifiers(self):
        for storage in "WITH (tsdb.hypertable)", "USING heap":
            with self.subTest(storage):
                self.create(f"({COLUMNS}, price numeric(8, 2) DEFAULT 1.005, PRIMARY KEY (time, k)) {storage}")
                cursor = self.db.execute(f"{INSERT} RETURNING price", (0, "a", 1))
                (price,) = cursor.description
                self.assertEqual((str(cursor.fetchone()[0]), price.precision, price.scale), ("1.01", 8, 2))
                self.assertEqual(self.db.execute(f"{SKIP} RETURNING 1 / n", (0, "a", 0)).fetchall(), [])
                self.assertEqual(self.db.execute(f"{REPLACE}, price = excluded.price RETURNING n + 1", (0, "a", 2)).fetchall(), [(3,)])
                self.db.execute("DROP TABLE t")

    def test_a_key_is_free_again_after_its_delete_and_taken_in_a_file(self):
        self.create()
        self.db.cursor().executemany(INSERT, [(second, "a", 1) for second in range(4)])
        self.db.execute("COMPACT DATABASE races")
        self.assertRaises(psycopg.errors.UniqueViolation, self.db.execute, INSERT, (0, "a", 2))
        delete = "DELETE FROM t WHERE time = to_timestamp(1767225600 + %s)"
        self.db.execute(delete, (1,))
        self.db.execute(INSERT, (1, "a", 2))
        with self.db.transaction():
            self.db.execute(delete, (2,))
            self.db.execute(INSERT, (2, "a", 2))
        with self.db.transaction():
            self.db.execute(INSERT, (4, "a", 2))
            self.db.execute(REPLACE, (4, "a", 3))
            self.db.execute(REPLACE, (3, "a", 3))
        self.assertEqual(self.stored(), {0: 1, 1: 2, 2: 2, 3: 3, 4: 3})

    def test_one_statement_cannot_write_a_key_twice(self):
        self.create()
        twice = "INSERT INTO t VALUES ('2026-01-01 00:00Z', 'a', 1), ('2026-01-01 00:00Z', 'a', 2)"
        self.assertRaises(psycopg.errors.UniqueViolation, self.db.execute, twice)
        self.assertRaises(psycopg.errors.CardinalityViolation, self.db.execute, twice + REPLACE.removeprefix(INSERT))
        self.assertEqual((self.db.execute(twice + SKIP.removeprefix(INSERT)).rowcount, self.stored()), (1, {0: 1}))

    def test_a_commit_that_repeats_a_batch_of_upserts_keeps_the_parameters_of_each_row(self):
        self.create(SERIES)
        adder, seconds = self.connect(1), range(10)
        self.db.cursor().executemany(INSERT, [(second, "a", 100) for second in seconds])
        adder.execute("BEGIN")
        add = f"{INSERT} ON CONFLICT (time, k) DO UPDATE SET n = t.n + %s"
        adder.cursor().executemany(add, [(second, "a", 0, second) for second in seconds])
        self.db.cursor().executemany(INSERT, [(second, "a", 200) for second in seconds])
        adder.execute("COMMIT")
        self.assertEqual(self.stored(), {second: 200 + second for second in seconds})


class Groups(Case):
    def test_concurrent_small_writes_are_each_stored_once(self):
        clients = [self.connect(client) for client in range(8)]
        two_rows = "INSERT INTO t VALUES (to_timestamp(1767225600 + %(at)s), %(k)s, 1), (to_timestamp(1767225600 + %(at)s), %(k)s || 'b', 1)"

        def write(client):
            for second in range(20):
                clients[client].execute(INSERT, (second, f"one{client}", 1))
                clients[client].execute(two_rows, {"at": second, "k": f"two{client}"})

        for definition in KEYED, f"({COLUMNS}) WITH (tsdb.hypertable, tsdb.segmentby = 'k')", SERIES, HEAP, f"({COLUMNS}) USING heap":
            with self.subTest(definition):
                self.create(definition)
                in_threads(8, write)
                self.assertEqual(self.db.execute("SELECT count(*), count(DISTINCT (time, k)) FROM t").fetchone(), (480, 480))
                self.db.execute("DROP TABLE t")

    def test_a_refused_write_harms_no_other_of_its_group(self):
        self.db.execute("CREATE TENANT small; ALTER TENANT small SET max_series = 1")
        clients = [self.connect(client, "small.public") for client in range(6)]

        def write(client):
            outcomes = collections.Counter()
            for second in range(client * 20, client * 20 + 20):
                try:
                    clients[client].execute(INSERT, (second, "known" if client % 2 else "new", 1))
                    outcomes["stored"] += 1
                except psycopg.Error as error:
                    outcomes[error.sqlstate] += 1
            return outcomes

        clients[0].execute(f"CREATE TABLE t {SERIES}")
        clients[0].execute(INSERT, (1_000, "known", 1))
        self.assertEqual(in_threads(6, write), [{"53400": 20}, {"stored": 20}] * 3)
        self.assertEqual(clients[0].execute("SELECT k, count(*) FROM t GROUP BY k").fetchall(), [("known", 61)])


class OrdinaryTables(Case):
    def test_each_key_goes_to_one_writer_and_the_losers_harm_no_other_rows(self):
        self.create(HEAP)
        clients = [self.connect(client) for client in range(8)]

        def write(client):
            won = []
            for second in range(30):
                own = 100 * (client + 1) + second
                clients[client].execute(INSERT, (own, "own", client))
                won.append((own, client))
                with contextlib.suppress(psycopg.errors.UniqueViolation):
                    clients[client].execute(INSERT, (second, "shared", client))
                    won.append((second, client))
            return won

        won = sorted(itertools.chain(*in_threads(8, write)))
        self.assertEqual(won, sorted(self.stored().items()))
        self.assertEqual(self.db.execute("SELECT count(*) FROM t").fetchone(), (8 * 30 + 30,))

    def test_an_insert_that_waits_for_its_key_draws_one_number(self):
        self.create("(id serial PRIMARY KEY, k text UNIQUE) USING heap")
        holder, waiter = self.connect(), self.connect()
        insert = "INSERT INTO t (k) VALUES (%s) RETURNING id"
        blockers = f"SELECT pg_blocking_pids({waiter.info.backend_pid})"
        outcomes = []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for key, end in ("a", "ROLLBACK"), ("b", "COMMIT"):
                holder.execute("BEGIN")
                holder.execute(insert, [key])
                waiting = pool.submit(waiter.execute, insert, [key])
                until(lambda: self.db.execute(blockers).fetchone()[0])
                holder.execute(end)
                outcomes.append(waiting.exception().sqlstate if waiting.exception() else waiting.result().fetchone())
        outcomes.append(waiter.execute(insert, ["c"]).fetchone())
        self.assertEqual(outcomes, [(2,), "23505", (5,)])
        self.assertEqual(self.db.execute("SELECT id, k FROM t ORDER BY id").fetchall(), [(2, "a"), (3, "b"), (5, "c")])

    def test_single_inserts_heed_and_fill_every_index(self):
        self.create("(id int PRIMARY KEY, k text, n int CHECK (n > 0)) USING heap")
        self.db.execute("CREATE UNIQUE INDEX folded ON t (lower(k)) WHERE n < 10; CREATE INDEX by_n ON t (n)")
        for values in "(1, 'a', 1)", "(2, 'A', 10)", "(3, NULL, 1), (4, NULL, 1)":
            self.db.execute(f"INSERT INTO t VALUES {values}")
        refused = {"(1, 'b', 1)": "t_pkey", "(5, 'A', 1)": "folded", "(5, 'b', 1), (5, 'c', 1)": "t_pkey", "(5, 'b', 0)": "t_n_check"}
        for values, constraint in refused.items():
            with self.subTest(values), self.assertRaisesRegex(psycopg.IntegrityError, constraint):
                self.db.execute(f"INSERT INTO t VALUES {values}")
        self.assertEqual(self.db.execute("SELECT id FROM t WHERE n = 1 ORDER BY id").fetchall(), [(1,), (3,), (4,)])
        self.assertEqual(self.db.execute("SELECT count(*) FROM t").fetchone(), (4,))

    def test_an_index_that_is_built_beside_inserts_has_all_their_rows(self):
        self.create(HEAP)
        clients = [self.connect(client) for client in range(4)]

        def write(client):
            for number in range(client * 40, client * 40 + 40):
                clients[client].execute(INSERT, (number, "a", number))

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writing = pool.submit(in_threads, 4, write)
            until(self.stored)
            self.db.execute("CREATE UNIQUE INDEX ON t (n)")
            writing.result()
        again = "INSERT INTO t SELECT time, 'b', n FROM t WHERE k = 'a' ON CONFLICT (n) DO NOTHING"
        self.assertEqual((self.db.execute(again).rowcount, len(self.stored())), (0, 160))


class LeaderKills(unittest.TestCase):
    def test_no_key_is_won_twice_and_no_winner_is_lost(self):
        cluster = self.enterContext(Cluster(sys.argv[1]))
        nodes = [cluster.add() for _ in range(3)]
        nodes[0].connect().execute(f"CREATE DATABASE d WITH REPLICA 3; CREATE TABLE d.t {KEYED}; INSERT INTO d.t VALUES ('2026-01-01 12:00Z', 'first')")
        for first, victim in zip(range(0, 180, 60), nodes, strict=True):
            urls, won = [f"{node.url}.d" for node in nodes if node is not victim], []

            def race(client, first=first, urls=urls, won=won):
                with psycopg.connect(urls[client // 4], autocommit=True) as db:
                    for second in range(first, first + 60):
                        with contextlib.suppress(psycopg.OperationalError):
                            won.extend([(second, client)] if claim(db, client, second) else [])

            with concurrent.futures.ThreadPoolExecutor() as pool:
                racing = pool.submit(in_threads, 8, race)
                until(lambda won=won: len(won) >= 15)
                victim.stop()
                racing.result()
            victim.start()
            db = victim.connect()
            stored = db.execute("SELECT extract(epoch FROM time)::int - 1767225600, n FROM d.t").fetchall()
            self.assertEqual((set(won) - set(stored), len(dict(won))), (set(), len(won)))
            self.assertGreater(len(won), 50)
        for replica_set in (row for row in rows_of(db, "SHOW REPLICAS") if row["database"] == "d"):
            sums = [row["checksum"] for row in rows_of(db, f"CHECKSUM GROUP {replica_set['replica_id']}")]
            self.assertEqual(sums, sums[:1] * 3)


if __name__ == "__main__":
    main()
