"""Late rows, old buckets and dead series cost a query little, by the counts of EXPLAIN: aged_storage.py CNOSDB_BINARY

CNOSDB_AGED_SEEDS sets how many random histories are compared with a list of rows.
"""

import os
import pathlib
import random
import re
import shutil
import sys
import unittest
from datetime import UTC, datetime

import clusters
import node
import requests
from pods import main

DAY = 86_400
SETTINGS = "[storage]\nflush_bytes = 200000\n"
COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, v float8"
KINDS = "series", "keyed", "keyless"


def counted(db, name, query):
    """Returns a number that EXPLAIN ANALYZE shows for the scan of a query."""
    return int(re.search(rf"TskvScanExec.*?\b{name}=(\d+)", str(db.execute(f"EXPLAIN ANALYZE {query}").fetchall()))[1])


class OneNode(unittest.TestCase):
    replicas = 1

    @classmethod
    def setUpClass(cls):
        cls.db = cls.enterClassContext(cls.enterClassContext(node.started(sys.argv[1], SETTINGS)).connect())

    def create(self, name, options=""):
        """Returns a table of each kind in a new database."""
        self.db.execute(f"CREATE DATABASE {name} WITH REPLICA {self.replicas} {options}")
        self.db.execute(f"CREATE TABLE {name}.series (v DOUBLE, TAGS(k))")
        for kind, key in ("keyed", ", PRIMARY KEY (k, time)"), ("keyless", ""):
            self.db.execute(f"CREATE TABLE {name}.{kind} ({COLUMNS}{key}) WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.segmentby = 'k')")
        return [f"{name}.{kind}" for kind in KINDS]

    def insert(self, table, seconds, key, first, count):
        self.db.execute(f"""INSERT INTO {table} (time, k, v) SELECT to_timestamp({seconds}), {key}, n
                            FROM generate_series({first}, {first + count - 1}) AS g(n)""")

    def rows(self, query):
        return self.db.execute(query).fetchall()

    def test_flushed_states_answer_with_late_and_corrected_rows(self):
        for table in self.create("late"):
            for batch in range(2):
                seconds = "CASE WHEN n % 100 = 99 THEN n / 100 * 10 + 1 ELSE n / 2 * 10 END"
                self.insert(table, seconds, "'k' || n % 2", batch * 12_000, 12_000)
            daily = f"SELECT date_trunc('day', time), k, count(*), sum(v), last(v, time) FROM {table} {{}} GROUP BY 1, 2 ORDER BY 1, 2"
            clusters.until(lambda daily=daily: "window_states" in str(self.rows("EXPLAIN " + daily.format(""))), seconds=30)
            self.db.execute(f"UPDATE {table} SET v = 7 WHERE k = 'k0' AND time = to_timestamp(5000)")
            self.insert(table, "n * 10 + 3", "'k1'", 0, 5)
            self.assertEqual(self.rows(daily.format("")), self.rows(daily.format("WHERE abs(v) >= 0")))

    def test_states_give_the_first_of_the_rows_with_one_time(self):
        table, dice, first_read = self.create("tied")[-1], random.Random(126), {}

        def write(rows):
            with self.db.cursor().copy(f"COPY {table} (time, k, v) FROM STDIN") as copy:
                for second, key, value in rows:
                    first_read.setdefault((key, second), value)
                    copy.write_row((datetime.fromtimestamp(second, UTC), key, value))

        def write_edges(count):
            """Writes rows at the first and last times of some hours, half of them with NULL."""
            seconds = (dice.randrange(60) * 3600 + dice.choice([0, 5, 3590, 3595]) for _ in range(count))
            write([(second, dice.choice("ab"), dice.choice([None, dice.random()])) for second in seconds])

        def check():
            for width in 3600, DAY, 100 * DAY:
                values = {}
                for (key, second), value in sorted(first_read.items()):
                    values.setdefault((key, second // width), []).append(value)
                window = f", date_bin('{width} s', time, 'epoch')" if width <= DAY else ""
                query = f"SELECT k, first(v, time), last(v, time), count(*) > 0 FROM {table} GROUP BY k{window} ORDER BY k{window}"
                clusters.until(lambda query=query: "window_states" in str(self.rows(f"EXPLAIN {query}")), seconds=30)
                self.assertEqual(self.rows(query), [(key, run[0], run[-1], True) for (key, _), run in values.items()])

        write_edges(40)
        write([(second, key, second) for key in "abc" for second in range(0, 60 * 3600, 10)])
        # These rows fill several row groups.
        write([(DAY - 1, "b", value or None) for value in range(20_000)])
        for _ in range(2):
            write_edges(40)
            check()
            self.db.execute("COMPACT DATABASE tied")
            check()
        hourly = f"SELECT date_trunc('hour', time), last(v, time) FROM {table} WHERE k = 'c' GROUP BY 1"
        self.assertIn("window_states", str(self.rows(f"EXPLAIN {hourly}")))
        if self.replicas == 1:
            self.assertEqual(counted(self.db, "row_groups_read", hourly), 0)

    def test_the_first_rows_by_time_open_only_the_nearest_buckets(self):
        self.db.execute("CREATE DATABASE plain")
        self.db.execute(f"CREATE TABLE plain.m ({COLUMNS}, PRIMARY KEY (k, v))")
        tables = self.create("days", "VNODE_DURATION '1d'")
        for table in *tables, "plain.m":
            self.insert(table, f"n * {DAY // 2}", "'a'", 0, 32)
            self.insert(table, f"n * {DAY // 2} + 1", "'paused'", 0, 28)
            self.insert(table, "n + 2", "'gone'", 0, 2)
        newest = "SELECT v FROM {} WHERE k = 'a' ORDER BY time DESC LIMIT 1"
        cases = [
            (1, newest),
            (1, "SELECT v FROM {} ORDER BY time LIMIT 3"),
            (1, "SELECT max(time) FROM {} WHERE k = 'a'"),
            (1, "SELECT DISTINCT ON (k) v FROM {} WHERE k = 'a' ORDER BY k, time DESC"),
            (1, "SELECT v FROM {} WHERE time < '1970-01-09 06:00Z' ORDER BY time DESC LIMIT 2"),
            (4, newest + " OFFSET 2"),
            (4, newest.replace("'a'", "'paused'")),
            (16, newest.replace("'a'", "'gone'")),
            (16, newest.replace("k = 'a'", "v < 3")),
            (16, newest.replace("k = 'a'", "length(k) = 4")),
            (16, "SELECT k, max(time) FROM {} GROUP BY k ORDER BY k"),
            (2, "SELECT min(time), max(time) FROM {} WHERE k = 'a'"),
        ]
        for table in tables:
            for buckets, query in cases:
                with self.subTest(query.format(table)):
                    self.assertEqual(self.rows(query.format(table)), self.rows(query.format("plain.m")))
                    self.assertEqual(counted(self.db, "buckets", query.format(table)), buckets)
            with self.db.transaction(force_rollback=True):
                self.db.execute(f"DELETE FROM {table} WHERE time >= to_timestamp({15 * DAY})")
                self.assertEqual(self.rows(newest.format(table)), [(29,)])
            self.assertEqual(self.rows(newest.format(table)), [(31,)])

    def test_series_that_had_gone_are_left_out(self):
        table = self.create("pods")[0]
        for day in range(8):
            # One series outlives all others.
            self.insert(table, f"{day * DAY} + n % 12", "CASE WHEN n % 8400 < 12 THEN 'node' ELSE 'pod-' || n / 12 END", day * 8400, 8400)
        for _ in range(2):
            for condition, rows in ("true", 8400), ("k ~ 'd.'", 8400), ("k LIKE 'pod-%'", 8388):
                query = f"SELECT count(v + 1) FROM {table} WHERE time >= to_timestamp({7 * DAY}) AND {condition}"
                self.assertEqual(self.rows(query), [(rows,)])
                self.assertLess(counted(self.db, "series", query), 2800, condition)
            self.db.execute("COMPACT DATABASE pods")


class ThreeNodes(OneNode):
    replicas = 2

    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.db = [cluster.add(roles, SETTINGS) for roles in ("meta,data", "meta,data", "meta,query")][-1].connect()

    def test_replicated_databases_always_sync(self):
        self.assertEqual(node.refusal(self.db, "CREATE DATABASE d WITH REPLICA 2 WAL_SYNC 'false'"), "22023")


class History:
    """The rows of a table whose pods come and go, by (second, pod)."""

    def __init__(self, db, table, seed):
        self.db, self.table, self.dice, self.rows = db, table, random.Random(seed), {}

    def live_a_day(self, day):
        """Writes new pods, one that never goes, and late rows of gone ones. Then it corrects some rows."""
        dice, now = self.dice, day * DAY
        keys = {(now + dice.randrange(DAY), f"p{day}-{n}") for n in range(dice.choice([20, 300]))} | {(now, "node")}
        for _, pod in dice.sample(list(self.rows), min(len(self.rows), 3)):
            keys.add((dice.randrange(now + DAY), pod))
        fresh = {key: dice.randrange(1000) for key in sorted(keys - self.rows.keys())}
        with self.db.cursor().copy(f"COPY {self.table} (time, k, v) FROM STDIN") as copy:
            for (second, pod), value in fresh.items():
                copy.write_row((datetime.fromtimestamp(second, UTC), pod, value))
        self.rows |= fresh
        second, pod = dice.choice(list(self.rows))
        self.db.execute(f"UPDATE {self.table} SET v = -1 WHERE k = '{pod}' AND time = to_timestamp({second})")
        self.rows[second, pod] = -1
        first = dice.choice([now, dice.randrange(now + DAY)])
        gone = range(first, first + dice.choice([600, DAY]))
        self.db.execute(f"DELETE FROM {self.table} WHERE time >= to_timestamp({gone.start}) AND time < to_timestamp({gone.stop}) AND k <> 'node'")
        self.rows = {key: value for key, value in self.rows.items() if key[0] not in gone or key[1] == "node"}

    def questions(self, day):
        """Yields queries with the rows that they must return."""
        dice = self.dice
        first = dice.randrange((day + 1) * DAY)
        times = range(first, first + dice.choice([3600, DAY, 30 * DAY]))
        pod = dice.choice(["node", dice.choice(list(self.rows))[1]])
        condition, passes = dice.choice([("true", lambda _: True), ("k ~ '1$'", lambda k: k.endswith("1")), (f"k = '{pod}'", pod.__eq__)])
        source = f"FROM {self.table} WHERE time >= to_timestamp({times.start}) AND time < to_timestamp({times.stop}) AND {condition}"
        rows = [(second, k, value) for (second, k), value in self.rows.items() if second in times and passes(k)]
        yield f"SELECT k, v {source} ORDER BY v, k", [(k, v) for v, k in sorted((v, k) for _, k, v in rows)]
        yield f"SELECT count(*), coalesce(sum(v), 0) {source}", [(len(rows), sum(v for *_, v in rows))]
        limit, is_backward = dice.choice([1, 3, 400]), dice.random() < 0.7
        seconds = sorted((second for second, k in self.rows if passes(k)), reverse=is_backward)[:limit]
        order = f"ORDER BY time {'DESC' * is_backward} LIMIT {limit}"
        yield f"SELECT time::timestamptz FROM {self.table} WHERE {condition} {order}", [(datetime.fromtimestamp(one, UTC),) for one in seconds]


class RandomHistories(unittest.TestCase):
    def test_pods_that_come_and_go_in_many_buckets_give_the_rows_of_a_list(self):
        for seed in range(int(os.environ.get("CNOSDB_AGED_SEEDS", "2"))):
            with self.subTest(seed=seed), node.started(sys.argv[1], "[storage]\nflush_bytes = 20000\n") as server:
                db = server.connect()
                db.execute(f"CREATE DATABASE d WITH VNODE_DURATION '{(365, 2)[seed % 2]}d'")
                key = ("", ", PRIMARY KEY (k, time)")[seed % 3 - 1]
                hypertable = f"({COLUMNS}{key}) WITH (tsdb.hypertable, tsdb.partition_column = 'time', tsdb.segmentby = 'k')"
                db.execute(f"CREATE TABLE d.m {hypertable if seed % 3 else '(v DOUBLE, TAGS(k))'}")
                history = History(db, "d.m", seed)
                for day in range(12):
                    history.live_a_day(day)
                    if history.dice.random() < 0.1:
                        history.db.execute("COMPACT DATABASE d")
                    if history.dice.random() < 0.1:
                        history.db.close()
                        server.process.kill()
                        server.process.wait()
                        server.start()
                        history.db = server.connect()
                    for query, expected in [*history.questions(day), *history.questions(day)]:
                        self.assertEqual(history.db.execute(query).fetchall(), expected, query)
                history.db.close()


class Dashboards(unittest.TestCase):
    def test_repeated_means_get_replaced_rows_flushed_and_merged(self):
        with node.started(sys.argv[1]) as server, server.connect() as db:
            db.execute("CREATE DATABASE d WITH SHARD 1")
            db.execute("CREATE TABLE d.m (v DOUBLE, TAGS(k))")
            insert = "INSERT INTO d.m (time, k, v) SELECT to_timestamp(n * 10), 'a', {} FROM generate_series(0, 43199, {}) AS g(n)"
            db.execute(insert.format(1, 1))
            db.execute("COMPACT DATABASE d")
            db.execute(insert.format(3, 2))

            def are_merged():
                for _ in range(5):
                    self.assertEqual(db.execute("SELECT avg(v) FROM d.m GROUP BY date_trunc('day', time)").fetchall(), [(2,)] * 5)
                return [row["compactions"] for row in clusters.rows(db, "SHOW COMPACTIONS") if row["database_name"] == "d"] == ["2"]

            clusters.until(are_merged, seconds=60)


class DeferredSync(unittest.TestCase):
    def test_a_stored_backup_keeps_the_option(self):
        with node.started(sys.argv[1]) as server, server.connect() as db:
            shutil.unpack_archive(pathlib.Path(__file__).parent / "fixtures/wal-sync-off.tar.xz", server.folder / "data/files/cnosdb/old")
            db.execute("RESTORE DATABASE d FROM 'old/'")
            self.assertEqual(db.execute("SELECT wal_sync FROM information_schema.databases WHERE database_name = 'd'").fetchone(), ("false",))

    def test_a_crash_between_a_flush_and_the_sync_of_its_entries_keeps_their_rows(self):
        with node.started(sys.argv[1]) as server:
            log, copy = server.folder / "data/wal", server.folder / "copy"
            with server.connect() as db:
                db.execute("CREATE DATABASE d WITH WAL_SYNC 'false'")
                for second in range(3):
                    server.post(204, "/write?db=d&precision=s", f"m,k=a v=1 {second}")
                shutil.copytree(log, copy)
                db.execute("COMPACT DATABASE d")
            for second in 3, 4:
                server.process.kill()
                server.process.wait()
                if copy.exists():
                    shutil.copytree(copy, log, dirs_exist_ok=True)
                    shutil.rmtree(copy)
                server.start()
                with server.connect() as db:
                    db.execute("ALTER DATABASE d SET WAL_SYNC 'true'")
                    server.post(204, "/write?db=d&precision=s", f"m,k=a v=1 {second}")
                    self.assertEqual(db.execute("SELECT count(*) FROM d.m").fetchone(), (second + 1,))

    def test_rows_share_a_sync_and_are_durable_after_the_interval_or_a_stop(self):
        with node.started(sys.argv[1]) as server:

            def syncs():
                return int(re.search(r"^cnosdb_wal_syncs_total\S* (\d+)", requests.get(f"{server.http}/metrics").text, re.MULTILINE)[1])

            def write(seconds):
                """Returns the syncs that single rows take."""
                before = syncs()
                for second in seconds:
                    server.post(204, "/write?db=d&precision=s", f"m,k=a v=1 {second}")
                return syncs() - before

            def run(statement):
                with server.connect() as db:
                    cursor = db.execute(statement)
                    return cursor.description and cursor.fetchone()[0]

            def crash():
                server.process.kill()
                server.process.wait()
                server.start()

            run("CREATE DATABASE d WITH WAL_SYNC 'false'")
            self.assertLess(write(range(50)), 25)
            server.stop()
            server.start()
            self.assertEqual(run("SELECT count(*) FROM d.m"), 50)
            before = syncs()
            write([50])
            clusters.until(lambda: syncs() > before)
            write(range(51, 60))
            crash()
            self.assertIn(run("SELECT count(*) FROM d.m"), range(51, 61))
            run("ALTER DATABASE d SET WAL_SYNC 'true'")
            self.assertGreaterEqual(write(range(51, 70)), 19)
            crash()
            self.assertEqual(run("SELECT count(*) FROM d.m"), 70)


if __name__ == "__main__":
    main()
