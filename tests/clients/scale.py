"""More nodes give more capacity: replicas move side by side, shards grow, and query nodes share one query.

    scale.py CNOSDB_BINARY [CLASS]…

The classes Throttle and RandomShuffles are long runs; CNOSDB_RANDOM_SEED seeds the latter.
CNOSDB_MOVED_SETS is the number of replica sets of which a new node gets its share.
"""

import collections
import os
import random
import re
import time

import psycopg
from clusters import rows
from pods import Pod, PodTest, eventually, main, start

SETS = int(os.environ.get("CNOSDB_MOVED_SETS", "8"))
#: DataFusion partitions a join from 131,072 rows or 1 MiB on.
JOINED_ROWS = 140_000
FALLBACK = "once more, without stages"


class ScaleTest(PodTest):
    def add(self, roles="meta,data,query", settings="", zone=""):
        pod = Pod(self.cluster, roles, zone=zone)
        pod.seeds = self.cluster.nodes[:-1][:1]
        if "default_replicas" not in settings:
            settings = f"default_replicas = 1\n{settings}"
        (pod.folder / "settings.toml").write_text(f"[cluster]\n{settings}\n")
        return pod

    def setUp(self):
        self.pods(0)


class Moves(ScaleTest):
    def test_a_new_node_gets_its_share_and_retires_with_two_copies_at_a_time(self):
        *pods, fourth = (self.add(settings="balance_seconds = 1\nmoves_per_node = 2\ndefault_replicas = 3") for _ in range(4))
        start(*pods)
        db, peaks = pods[0].connect(), []
        db.execute(f"CREATE DATABASE d WITH SHARD {SETS - 1}; CREATE TABLE d.m (v BIGINT, TAGS(k))")
        db.execute("INSERT INTO d.m (time, k, v) SELECT now(), 'k' || i, i FROM generate_series(1, 500) AS g(i)")

        def holds(count):
            vnodes = rows(db, "SHOW VNODES")
            peaks.extend(collections.Counter(one["node_id"] for one in vnodes if one["state"] == "joining").values())
            return len(vnodes) == 3 * SETS and sum(one["node_id"] == fourth.id for one in vnodes) == count

        with self.writing(pods):
            start(fourth)
            began = time.monotonic()
            eventually(lambda: holds(3 * SETS // 4), 120)
            print(f"the fourth node had its share of {SETS} sets after {time.monotonic() - began:.1f} s")
            self.assertEqual(sum(pod.log().count("step=Move") for pod in self.cluster.nodes), 3 * SETS // 4)
            db.execute(f"ALTER NODE {fourth.id} DRAIN")
            eventually(lambda: holds(0), 120)
            eventually(lambda: not list(fourth.folder.glob("data" + "/[0-9]*" * 5)))
        self.assertEqual(max(peaks), 2)
        self.assertEqual(db.execute("SELECT count(*) FROM d.m").fetchone(), (500,))


class Throttle(ScaleTest):
    def test_all_copies_to_a_node_share_its_limit_of_bytes(self):
        first, second = self.add(), self.add("data,query", f"move_bytes_per_second = {2**20}")
        start(first)
        db = first.connect()
        db.execute("CREATE DATABASE d WITH SHARD 4; CREATE TABLE d.m (a DOUBLE, b DOUBLE, c DOUBLE, TAGS(k))")
        db.execute("INSERT INTO d.m (time, k, a, b, c) SELECT i, 'k' || i % 40, random(), random(), random() FROM generate_series(1, 600000) AS g(i)")
        db.execute("COMPACT DATABASE d")
        size = sum(int(one["file_bytes"]) for one in rows(db, "SHOW COMPACTIONS")) / 2**20
        start(second)
        began = time.monotonic()
        db.execute("ALTER NODE 1 DRAIN")
        eventually(lambda: {one["node_id"] for one in rows(db, "SHOW VNODES")} == {second.id})
        seconds = time.monotonic() - began
        print(f"{size:.1f} MiB took {seconds:.1f} s")
        self.assertGreater(seconds, size - 1)
        self.assertEqual(db.execute("SELECT count(*) FROM d.m").fetchone(), (600_000,))


class AutoShards(ScaleTest):
    def test_shards_double_under_writes_up_to_the_tenants_limit_and_keep_all_rows(self):
        pods = [self.add(settings="default_replicas = 3\n[storage]\nshard_series_max = 100") for _ in range(3)]
        start(*pods)
        pods[0].connect().execute("CREATE TENANT plant WITH object_config max_shard_number = 3")
        db, rounds = pods[1].connect(dbname="plant"), []
        series = {"grown": 150, "capped": 500, "fixed": 150}
        for name in series:
            db.execute(f"CREATE DATABASE {name} WITH SHARD 'auto'; CREATE TABLE {name}.m (v BIGINT, TAGS(k))")
        db.execute("ALTER DATABASE fixed SET SHARD 1")

        def shards_after_a_write():
            for name, count in series.items():
                db.execute(f"INSERT INTO {name}.m (time, k, v) SELECT now(), 'k' || i, 1 FROM generate_series(1, {count}) AS g(i)")
            rounds.append(collections.Counter((one["database"], one["start_time"]) for one in rows(db, "SHOW REPLICAS")))
            return [[count for (of, _), count in rounds[-1].items() if of == name] for name in series]

        eventually(lambda: shards_after_a_write() == [[1, 2], [1, 2, 3], [1]])
        other = pods[2].connect(dbname="plant")
        self.assertEqual([rows(other, f"DESCRIBE DATABASE {name}")[0]["shard"] for name in series], ["2 (auto)", "3 (auto)", "1"])
        for name, count in series.items():
            self.assertEqual(other.execute(f"SELECT sum(v) FROM {name}.m").fetchone(), (count * len(rounds),))
        dump = [line for (line,) in db.execute("SHOW DDL") if "grown" in line]
        for statement in "DROP DATABASE grown", *dump:
            db.execute(statement)
        self.assertEqual(rows(db, "DESCRIBE DATABASE grown")[0]["shard"], "2 (auto)")


class ShuffleTest(ScaleTest):
    def answer(self, db, query):
        found = db.execute(query).fetchall()
        return found if re.search(r"ORDER BY[^)]*$", query) else collections.Counter(map(str, found))

    def plan(self, db, query):
        return "\n".join(line for (line,) in db.execute(f"EXPLAIN {query}"))

    def load(self, asked):
        """Fills two tables. Returns a session without shuffles, and one whose queries three nodes share."""
        plain, shared = (asked.connect(options=f"-c search_path=d -c min_remote_stage_rows=1 -c min_shuffle_rows={n}") for n in (0, 1))
        plain.execute("CREATE DATABASE d WITH SHARD 3")
        for table, count in ("m", 3_000), ("large", JOINED_ROWS):
            plain.execute(f"CREATE TABLE {table} (v DOUBLE, n BIGINT, TAGS(host))")
            values = "to_timestamp(i * 10), nullif('h' || i % 20, 'h7'), i * 0.5, CASE WHEN i % 11 > 0 THEN i END"
            plain.execute(f"INSERT INTO {table} (time, host, v, n) SELECT {values} FROM generate_series(1, {count}) AS g(i)")
        query = "SELECT n, count(*) FROM m GROUP BY n"
        eventually(lambda: re.search(r"(?s)NetworkCoalesceExec[^\n]*input_tasks=3.*NetworkShuffleExec", self.plan(shared, query)))
        return plain, shared


class Shuffles(ShuffleTest):
    SHARED = (
        "SELECT n % 500, count(*), sum(n), avg(v), min(host) FROM m GROUP BY 1",
        "SELECT host, time, max(v) FROM m GROUP BY host, time ORDER BY host, time",
        "SELECT host, date_trunc('hour', time), sum(n) FROM m GROUP BY 1, 2 ORDER BY 1, 2 LIMIT 7 OFFSET 3",
        "SELECT n % 500, sum(v) FROM m GROUP BY 1 HAVING count(*) > 2 ORDER BY 2 DESC, 1 LIMIT 5",
        "SELECT a.host, count(*) FROM large a JOIN large b USING (host, time) GROUP BY 1 ORDER BY 1",
        "SELECT (n * 3 - 1) % 500, host || 'x', sum(n + 1) FROM m GROUP BY 1, 2",
        "SELECT host, count(DISTINCT n % 7) FROM m GROUP BY host",
        "SELECT host, n % 3, count(*) FROM m GROUP BY ROLLUP (host, n % 3)",
        "SELECT count(*), count(a.n), count(b.n), sum(a.v - b.v) FROM large a FULL JOIN large b ON a.n = b.n % 100000",
    )
    OTHERS = (
        "SELECT host, array_agg(n ORDER BY time DESC) FROM m GROUP BY host",
        "SELECT host, count(*) FROM (SELECT * FROM m ORDER BY time LIMIT 50) t GROUP BY host",
        "SELECT host, n % 3, sum(count(*)) OVER (PARTITION BY host) FROM m GROUP BY 1, 2",
        "SELECT * FROM (SELECT n, count(*) FROM m GROUP BY n) a JOIN (SELECT n, max(v) FROM m GROUP BY n) b USING (n)",
    )
    #: Whether the estimates favour a shuffle.
    ESTIMATED = (
        ("SELECT count(*) FROM large a JOIN large b USING (time)", True),
        ("SELECT count(*) FROM large a JOIN m b USING (time)", False),
        ("SELECT count(*) FROM large a JOIN large b USING (host, time) WHERE a.host = 'h1'", False),
        ("SELECT count(*) FROM large a JOIN large b USING (host, time) WHERE a.time < '1970-01-01 00:10'", False),
        ("SELECT sum(v) FROM large GROUP BY GROUPING SETS ((host, n % 3), (host, n % 5))", False),
        ("SELECT sum(v) FROM large GROUP BY GROUPING SETS ((host, time), (host, date_trunc('second', time)))", True),
        ("SELECT sum(v) FROM large GROUP BY GROUPING SETS (host, (host, date_trunc('day', time)))", False),
    )

    def test_query_nodes_share_aggregates_and_joins_and_give_the_same_answers(self):
        stores = [self.add(zone="west/a"), self.add("data,query", zone="west/b")]
        asked, *helpers = (self.add("query", zone="east/a") for _ in range(3))
        start(*stores, asked, *helpers)
        (plain, shared), first = self.load(asked), self.SHARED[1]
        self.assertNotIn("NetworkShuffleExec", self.plan(plain, first))
        for query in self.SHARED + self.OTHERS:
            with self.subTest(query):
                self.assertEqual(self.answer(shared, query), self.answer(plain, query))
                if query in self.SHARED:
                    self.assertIn("NetworkShuffleExec", self.plan(shared, query))
        sums = "SELECT sum(n + 1), sum(n + 2), sum(n * 3), sum(4 - n) FROM m"
        self.assertRegex(self.plan(plain, sums), "(?s)linear_sum.*NetworkCoalesceExec")
        estimated = asked.connect(options="-c search_path=d")
        for query, is_large in self.ESTIMATED:
            self.assertEqual("NetworkShuffleExec" in self.plan(estimated, query), is_large, query)
            self.assertNotIn("NetworkShuffleExec", self.plan(plain, query))
        self.assertEqual(estimated.execute(self.ESTIMATED[0][0]).fetchall(), [(JOINED_ROWS,)])
        self.assertNotIn(FALLBACK, asked.log())
        # Only the last pairs overflow, long after the first row.
        with self.assertRaises(psycopg.errors.NumericValueOutOfRange):
            shared.execute(f"SELECT a.n + b.n + {2**63 - 2 * JOINED_ROWS + 4} FROM large a JOIN large b USING (time)")
        with self.assertRaises(psycopg.errors.CannotConnectNow), shared.transaction():
            shared.execute("DECLARE c CURSOR FOR SELECT * FROM large a JOIN large b ON a.n % 50 = b.n % 50; FETCH 1 c")
            helpers[0].stop()
            shared.execute("MOVE ALL c")
        self.assertEqual(self.answer(shared, first), self.answer(plain, first))
        with self.assertRaises(psycopg.errors.DivisionByZero):
            shared.execute("SELECT n, 1 / (count(*) - 1) FROM m GROUP BY n")


def random_query(source):
    pick = source.choice

    def table():
        return f"(SELECT * FROM large WHERE {pick(['true'] * 4 + ['v > 9', 'n % 5 > 0', 'host IS NOT NULL', 'v = 0.1'])})"

    keys = pick(["a.n = b.n", "a.time = b.time AND a.host = b.host", "a.n = b.n % 99999", "a.v = b.v * 2", "a.n = b.n + 7"])
    join = f"{table()} a {pick(['', 'LEFT', 'RIGHT', 'FULL'])} JOIN {table()} b ON {keys}"
    rows_of = pick([
        "m",
        table(),
        "(SELECT * FROM large WHERE host = 'h3')",
        *[f"(SELECT {pick('ab')}.time, {pick('ab')}.host, a.v, b.n FROM {join})"] * 3,
        f"(SELECT * FROM {table()} a WHERE {pick(['', 'NOT'])} EXISTS (SELECT 1 FROM {table()} b WHERE {keys}))",
        "(SELECT max(time) AS time, host, sum(v) AS v, n % 900 AS n FROM large GROUP BY 2, 4)",
    ])
    groups = source.sample(["host", "date_trunc('day', time)", "n % 13", "v > 500"], pick([1, 2]))
    functions = ["count(*)", "sum(v)", "min(n)", "max(time)", "count(DISTINCT n % 9)", "avg(v) FILTER (WHERE n > 70)", "median(v)"]
    grouped = (groups + source.sample(functions, pick([0, 1, 2])), f"GROUP BY {pick(['{}'] * 4 + ['ROLLUP ({})']).format(', '.join(groups))}")
    columns, clause = pick([grouped] * 3 + [(["host", "time", "n", "v"], "")])
    order = ", ".join(f"{at + 1}{pick(['', '', ' DESC'])}" for at in range(len(columns))[:: pick([1, 1, -1])])
    end = pick([f"ORDER BY {order} LIMIT 9 OFFSET 2"] + ["", f"ORDER BY {order}"] * bool(clause))
    return f"SELECT {', '.join(columns)} FROM {rows_of} t {clause} {end}"


class RandomShuffles(ShuffleTest):
    def test_random_queries_have_the_same_answers_beside_unread_cursors_and_in_a_transaction(self):
        pods = [self.add() for _ in range(3)]
        start(*pods)
        plain, shared = self.load(pods[1])
        source, shuffled = random.Random(os.environ.get("CNOSDB_RANDOM_SEED", "1")), 0
        shared.execute("BEGIN")
        for number in range(2):
            shared.execute(f"DECLARE c{number} CURSOR FOR SELECT * FROM large a JOIN large b ON a.n % 500 = b.n % 500; FETCH 1 c{number}")
        for number in range(150):
            if number == 120:
                plain.execute("BEGIN")
                for db in plain, shared:
                    db.execute("INSERT INTO large (time, host, v, n) VALUES (to_timestamp(5), 'h3', 1, 1)")
            query = random_query(source)
            shuffled += "NetworkShuffleExec" in self.plan(shared, query)
            with self.subTest(query):
                self.assertEqual(self.answer(shared, query), self.answer(plain, query))
        print(f"{shuffled} queries had shuffles")
        self.assertGreater(shuffled, 50)
        self.assertEqual([line for line in pods[1].log().splitlines() if FALLBACK in line], [])


if __name__ == "__main__":
    main()
