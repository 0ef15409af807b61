"""Pipelined Executes, long lists of VALUES and `unnest`: the answers and rows of PostgreSQL, also with bad rows.

    batches.py CNOSDB_BINARY [CLASS]…

CNOSDB_WRITE_NODES sets the number of nodes, CNOSDB_BATCH_ROUNDS how many random batches each table gets, and
CNOSDB_BATCH_SEED their seed.
"""

import concurrent.futures
import contextlib
import datetime
import itertools
import os
import random
import struct
import sys
import unittest

import psycopg
import servers
from clusters import Cluster, until
from clusters import rows as rows_of
from pipelines import (
    FLUSH,
    SYNC,
    Pipeline,
    bind,
    describe,
    execute,
    of_kind,
    once,
    parse,
    repeated,
)
from pods import main

ROUNDS = int(os.environ.get("CNOSDB_BATCH_ROUNDS", "10"))
SEED = int(os.environ.get("CNOSDB_BATCH_SEED", "1"))
HEAP, HYPERTABLE, SERIES = "USING heap", "WITH (tsdb.hypertable)", "USING series"
KEYED = "time timestamptz NOT NULL, k text NOT NULL, n bigint, x float8, PRIMARY KEY (time, k)"
INSERT = "INSERT INTO t (time, k, n, x) VALUES ($1, $2, $3, $4)"
CONFLICTS = [
    "ON CONFLICT DO NOTHING",
    "ON CONFLICT (time, k) DO UPDATE SET n = excluded.n, x = excluded.x",
    "ON CONFLICT (time, k) DO UPDATE SET n = t.n + excluded.n",
    "ON CONFLICT (time, k) DO UPDATE SET n = excluded.n WHERE t.n < excluded.n",
]
# These have the parameters of their own row.
BOUND_CONFLICTS = [
    "ON CONFLICT (time, k) DO UPDATE SET n = $3, x = $4",
    "ON CONFLICT (time, k) DO UPDATE SET n = t.n + $3 WHERE t.x < $4",
]
COUNTING_TRIGGER = """
    CREATE FUNCTION count_rows() RETURNS trigger LANGUAGE plpgsql AS
        $$ BEGIN NEW.x := (SELECT count(*) FROM t); RETURN NEW; END $$;
    CREATE TRIGGER counted BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION count_rows()"""
NODES, URLS = [], {}


def setUpModule():
    stack = contextlib.ExitStack()
    unittest.addModuleCleanup(stack.close)
    cluster = stack.enter_context(Cluster(sys.argv[1]))
    NODES.extend(cluster.add() for _ in range(int(os.environ.get("CNOSDB_WRITE_NODES", "1"))))
    with NODES[0].connect() as db:
        db.execute(f"CREATE DATABASE batches WITH SHARD 2 REPLICA {len(NODES)}")
    URLS["ours"], URLS["judge"] = f"{NODES[-1].url}.batches", stack.enter_context(servers.postgres())


def time_of(second):
    return f"2026-01-01 00:{second // 60:02}:{second % 60:02}+00"


def plain_rows(count, key="a"):
    return [(time_of(number), key, number, 0.5) for number in range(count)]


def random_rows(rng, keys):
    """Returns rows of which most batches have no fault, and others a repeated key or a bad value."""
    rows = [[time_of(key // 3), "abc"[key % 3], rng.choice([None, *range(20, 30)]), rng.randrange(40) / 4] for key in keys]
    for _ in range(rng.choice([0, 0, 0, 1, 2])):
        row = rng.choice(rows)
        place, value = rng.choice([(0, "never"), (1, None), (2, 13), (2, "x"), (2, 2**63), (slice(2), rng.choice(rows)[:2])])
        row[place] = value
    return rows


def literal(value):
    return "NULL" if value is None else f"'{value}'" if isinstance(value, str) else str(value)


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.ours, self.judge = (self.enterContext(Pipeline(URLS[name])) for name in ("ours", "judge"))
        self.db = self.enterContext(psycopg.connect(URLS["ours"], autocommit=True))

    @contextlib.contextmanager
    def table(self, columns, storage, then=""):
        for server, own in (self.ours, storage), (self.judge, ""):
            self.assertEqual(of_kind("error", server.query(f"CREATE TABLE t ({columns}) {own}; {then}")), [])
        with self.subTest(columns=columns, storage=storage, then=then):
            yield
        for server in self.ours, self.judge:
            server.query("ROLLBACK")
            server.query("DROP TABLE t CASCADE; DROP FUNCTION IF EXISTS count_rows")

    def compare(self, send, what):
        """Compares the answers that `send` gets of both servers, and their tables afterwards."""
        self.assertEqual(send(self.ours), send(self.judge), what)
        ours, wanted = (sorted(of_kind("D", server.query("SELECT * FROM t"))) for server in (self.ours, self.judge))
        self.assertEqual(ours, wanted, what)

    def value(self, query):
        return self.db.execute(query).fetchone()[0]


class Pipelines(Case):
    def compare_random_batch(self, rng, conflicts):
        first, count = rng.randrange(300), rng.choice([2, 5, 20, 40])
        rows = random_rows(rng, range(first, first + count))
        insert = rng.choice([INSERT, INSERT, INSERT.replace("$3", "$3::bigint * 1").replace("$4", "$4::float8")])
        text = f"{insert} {rng.choice(conflicts)} {rng.choice(['', '', 'RETURNING *', 'RETURNING n + 1'])}"
        parses_each, describes, is_binary, is_block = (rng.random() < 0.4 for _ in range(4))
        messages = (once("BEGIN") if is_block else b"") + parse(text)
        for *values, double in rows:
            messages += parse(text) if parses_each else b""
            messages += bind([*values, struct.pack("!d", double) if is_binary else double])
            messages += (describe() if describes else b"") + execute()
        self.compare(lambda server: server.run(messages) + (server.query("COMMIT") if is_block else []), (text, rows))

    def test_random_batches_get_the_answers_of_single_statements(self):
        rng = random.Random(SEED)
        checked = KEYED.replace("n bigint", "id serial, n bigint CHECK (n <> 13)")
        tables = [
            (checked, HEAP, "", ["", *CONFLICTS, *BOUND_CONFLICTS]),
            (checked, HYPERTABLE, "", ["", *CONFLICTS, *BOUND_CONFLICTS]),
            (KEYED, HYPERTABLE, "", ["", *CONFLICTS]),
            (checked.partition(", PRIMARY")[0], HYPERTABLE, "", [""]),
            (KEYED, SERIES, "", [*CONFLICTS, *BOUND_CONFLICTS]),
        ]
        for columns, storage, then, conflicts in tables:
            with self.table(columns, storage, then):
                for _ in range(ROUNDS):
                    self.compare_random_batch(rng, conflicts)

    def test_each_upsert_of_a_batch_has_its_own_parameters(self):
        rows = [(time_of(number), "a", number * 7 % 11, number % 3) for number in range(5, 25)]
        for storage, conflict in itertools.product([HEAP, HYPERTABLE, SERIES], BOUND_CONFLICTS):
            with self.table(KEYED, storage):
                messages = repeated(f"{INSERT} {CONFLICTS[0]}", plain_rows(20)) + repeated(f"{INSERT} {conflict}", rows)
                self.compare(lambda server, messages=messages: server.run(messages), conflict)

    def test_rows_that_depend_on_earlier_ones_see_only_these(self):
        with self.table(KEYED, HEAP, COUNTING_TRIGGER):
            self.compare(lambda server: server.run(repeated(INSERT, plain_rows(10))), "a trigger")
        with self.table(KEYED, HYPERTABLE):
            insert = INSERT.replace("$4", "$4::float8 + (SELECT count(*) FROM t)")
            self.compare(lambda server: server.run(repeated(insert, plain_rows(10))), "a subquery")
        with self.table("id int PRIMARY KEY, parent int REFERENCES t", HEAP):
            rows = [(1, None), (2, 3), (3, 1)]
            self.compare(lambda server: server.run(repeated("INSERT INTO t VALUES ($1, $2)", rows)), "a later parent")
        partial = "CREATE UNIQUE INDEX ON t (email) WHERE active; INSERT INTO t VALUES (1, 'a', true)"
        with self.table("id int PRIMARY KEY, email text, active bool", HEAP, partial):
            upsert = "INSERT INTO t VALUES ($1, $2, $3) ON CONFLICT (id) DO UPDATE SET active = excluded.active"
            rows = [(2, "a", "true"), (1, "a", "false")]
            self.compare(lambda server: server.run(repeated(upsert, rows)), "a key that a later row frees")

    def test_a_bind_finds_the_statement_that_has_its_name_by_then(self):
        with self.table(KEYED, HEAP):
            first, *others = plain_rows(5)
            messages = parse(INSERT) + bind(first) + parse(INSERT.replace("$3", "-$3::bigint")) + execute()
            messages += b"".join(bind(row) + execute() for row in others)
            self.compare(lambda server: server.run(messages), "replaced")

    def test_an_error_is_undone_by_a_savepoint_and_keeps_earlier_batches(self):
        def send(server):
            before = server.run(once("BEGIN") + repeated(INSERT, plain_rows(30)) + once("SAVEPOINT s"))
            failed = server.run(repeated(INSERT, plain_rows(20, "b") + plain_rows(1) + plain_rows(9, "c")))
            return before + failed + server.query("ROLLBACK TO s; COMMIT")

        for storage in HEAP, HYPERTABLE:
            with self.table(KEYED, storage):
                self.compare(send, "a duplicate")

    def test_each_row_of_a_series_table_has_a_later_now(self):
        self.db.execute("CREATE TABLE clock (time timestamptz DEFAULT now(), n bigint) USING series")
        self.addCleanup(self.db.execute, "DROP TABLE clock")
        inserts = ["(time, n) VALUES (now(), $1)", "(n) VALUES ($1)", "(time, n) VALUES (now() - interval '1 day', $1)"]
        for insert, begin in itertools.product(inserts, [b"", once("BEGIN")]):
            messages = begin + repeated(f"INSERT INTO clock {insert}", [[number] for number in range(200)]) + once("COMMIT")
            self.assertEqual(of_kind("tag", self.ours.run(messages)).count("INSERT 0 1"), 200)
            self.assertEqual(self.value("SELECT array_agg(n ORDER BY time) FROM clock"), list(range(200)))
            # Only the rows of one batch are so close.
            steps = "SELECT time - lag(time) OVER (ORDER BY time) AS step FROM clock"
            self.assertGreater(self.value(f"SELECT count(*) FROM ({steps}) s WHERE step = interval '1 microsecond'"), 100)
            self.db.execute("TRUNCATE clock")
        for messages in repeated("INSERT INTO clock VALUES ($1, 1)", [["now"]] * 10), repeated("INSERT INTO clock VALUES ('now', 1)", [[]] * 10):
            self.ours.run(messages)
        self.assertEqual(self.value("SELECT count(*) FROM clock"), 20)

    def test_each_row_is_counted_as_a_call(self):
        self.db.execute(f"CREATE TABLE counted ({KEYED}) {HEAP}")
        self.addCleanup(self.db.execute, "DROP TABLE counted")
        rows = plain_rows(40) + plain_rows(1)
        self.ours.run(repeated(f"{INSERT} {CONFLICTS[2]}".replace("INTO t", "INTO counted AS t"), rows))
        totals = "SELECT calls, rows FROM pg_stat_statements WHERE query LIKE 'INSERT INTO counted%'"
        self.assertEqual(self.db.execute(totals).fetchall(), [(41, 41)])

    def test_a_batch_that_runs_row_by_row_takes_its_rate_once(self):
        self.db.execute("CREATE TENANT metered")
        with Pipeline(URLS["ours"].rpartition("/")[0] + "/metered.public") as tenant:
            self.assertEqual(of_kind("error", tenant.query(f"CREATE TABLE t ({KEYED}) {HEAP}; {COUNTING_TRIGGER}")), [])
            self.db.execute("ALTER TENANT metered SET coord_writes remote_max = 30 remote_refill = 1 remote_interval = 3600000")
            answers = tenant.run(repeated(INSERT, plain_rows(25)))
            self.assertEqual((len(of_kind("tag", answers)), of_kind("error", answers)), (25, []))
            answers = tenant.run(repeated(INSERT, plain_rows(25, "b")))
            self.assertEqual(of_kind("error", answers), ["53400"])


class Writers(Case):
    def test_a_batch_waits_at_the_row_that_another_transaction_has_written(self):
        rows = plain_rows(100)
        for storage in HEAP, HYPERTABLE:
            with self.table(KEYED, storage), Pipeline(URLS["ours"]) as holder:
                holder.run(once("BEGIN") + repeated(INSERT, [rows[70], rows[90]]))
                self.ours.query("SET lock_timeout = 50")
                answers = self.ours.run(repeated(INSERT, rows))
                self.assertEqual((len(of_kind("tag", answers)), of_kind("error", answers)), (70, ["55P03"]))
                self.ours.query("RESET lock_timeout")
                self.ours.send(repeated(f"{INSERT} {CONFLICTS[0]}", rows) + SYNC)
                holder.query("COMMIT")
                skipped = [row for row, tag in enumerate(of_kind("tag", self.ours.answers())) if tag == "INSERT 0 0"]
                self.assertEqual((skipped, self.value("SELECT count(*) FROM t")), ([70, 90], 100))

    def test_batches_in_one_order_meet_no_deadlock(self):
        rows, upsert = plain_rows(40)[::-1], f"{INSERT} {CONFLICTS[2]}"
        for storage in HEAP, HYPERTABLE, SERIES:
            with self.table(KEYED, storage), Pipeline(URLS["ours"]) as first:
                first.run(once("BEGIN") + repeated(upsert, rows[:20]))
                self.ours.send(once("BEGIN") + repeated(upsert, rows) + FLUSH + once("COMMIT") + SYNC)
                until(lambda: self.value("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'INSERT%'"))
                answers = first.run(repeated(upsert, rows[20:]) + once("COMMIT")) + self.ours.answers()
                self.assertEqual((of_kind("error", answers), self.value("SELECT sum(n) FROM t")), ([], 2 * sum(range(40))))

    def test_large_batches_of_different_keys_all_commit(self):
        def write(key):
            with psycopg.connect(URLS["ours"], cursor_factory=psycopg.RawCursor) as db:
                db.cursor().executemany(INSERT, plain_rows(2_000, key))

        for storage in HEAP, HYPERTABLE:
            with self.table(KEYED, storage), concurrent.futures.ThreadPoolExecutor() as pool:
                list(pool.map(write, "abc"))
                self.assertEqual(self.value("SELECT count(*) FROM t"), 6_000)


class LongStatements(Case):
    def test_random_lists_of_literals_store_the_rows_of_postgresql(self):
        rng = random.Random(SEED)
        for storage, conflicts in (HEAP, ["", *CONFLICTS]), (HYPERTABLE, ["", *CONFLICTS]), (SERIES, CONFLICTS[:1]):
            with self.table(KEYED.replace("n bigint", "n bigint CHECK (n <> 13)"), storage):
                for _ in range(ROUNDS):
                    first, cast = rng.randrange(300), rng.choice(["", "::timestamptz", "::timestamp"])
                    rows = random_rows(rng, range(first, first + 12))
                    # Of several faults, PostgreSQL reports that of the first row, and CnosDB that of the first column.
                    values = ", ".join(f"('{time}'{cast}, {', '.join(map(literal, others))})" for time, *others in rows)
                    text = f"INSERT INTO t VALUES {values} {rng.choice(conflicts)} {rng.choice(['', 'RETURNING k, n'])}"
                    messages = rng.choice([None, parse(text) + bind() + describe() + execute()])

                    def send(server, text=text, messages=messages):
                        answers = server.run(messages) if messages else server.query(text)
                        return bool(of_kind("error", answers)), of_kind("tag", answers), of_kind("D", answers)

                    self.compare(send, text)

    def test_a_long_list_means_what_the_parser_reads(self):
        cells = ["007", "-1.50", "2.5", "1e3", "'1'", "'it''s'", "'é'", "''", "true", "NULL", "DEFAULT", "'12'::text", "'12'::int"]
        cells += ["'2026-01-02'", "'2026-01-02'::date", "'{1}'::int[]", "'{}'::json", "missing", "current_user"]
        columns = "i bigint DEFAULT 4, x float8, s text, b boolean, d date, j jsonb, m numeric(5, 1)"
        rng = random.Random(SEED)
        for storage in HEAP, SERIES:
            self.db.execute(f"CREATE TABLE typed (time timestamptz NOT NULL, {columns}) {storage}")
            for column, cell in rng.sample(list(itertools.product("ixsbdjm", cells)), min(3 * ROUNDS, 7 * len(cells))):
                values = ", ".join(f"('{time_of(second)}', {cell})" for second in range(8))
                split, parsed = (self.ours.query(f"INSERT {comment} INTO typed (time, {column}) VALUES {values} RETURNING {column}") for comment in ("", "/**/"))
                self.assertEqual(split, parsed, (storage, column, cell))
            self.db.execute("DROP TABLE typed")

    def test_arrays_are_rows_side_by_side(self):
        times, keys = "{" + ",".join(f'"{time_of(second)}"' for second in range(3)) + "}", "{a,b,c}"
        arrays = "$1::timestamptz[]", "$2::text[]", "$3::int[]", "$4::float8[]"
        sources = [
            f"SELECT * FROM unnest({', '.join(arrays)})",
            f"SELECT a, b, c, d FROM unnest({', '.join(arrays)}) AS u (a, b, c, d)",
            f"SELECT a, b, d, c FROM unnest({', '.join(arrays)}) AS u (a, b, c, d)",
            "SELECT " + ", ".join(f"unnest({array})" for array in arrays),
        ]
        runs = [(times, keys, "{1,NULL,3}", "{2.25}"), (times, "{d,e,f}", None, "{}"), ("{}", "{}", "{}", None), (times, "{g}", "{}", "{}")]
        for storage in HEAP, HYPERTABLE, SERIES:
            with self.table(KEYED, storage):
                for source in sources:
                    messages = repeated(f"INSERT INTO t {source} {CONFLICTS[2]} RETURNING k, n", runs[:3])
                    self.compare(lambda server, messages=messages: server.run(messages), source)
                self.compare(lambda server: server.run(repeated(f"INSERT INTO t {sources[0]}", runs[3:])), "a NULL key")
                self.assertIn(("  Rows: of arrays",), self.db.execute("EXPLAIN INSERT INTO t (time, k) SELECT * FROM unnest('{}'::timestamptz[], %s::text[])", [["a"]]).fetchall())

    def test_a_series_table_reads_a_constant_alike_beside_computed_values(self):
        self.db.execute("CREATE TABLE tagged (n BIGINT, s STRING DEFAULT 1.50, TAGS(k))")
        self.addCleanup(self.db.execute, "DROP TABLE tagged")
        self.db.execute("INSERT INTO tagged (time, k, n) VALUES ('2026-01-01', 007, 2.5), ('2026-01-02', 007, 1 + 1), (now(), 6 + 1, 0)")
        self.assertEqual(self.db.execute("SELECT k, n, s FROM tagged ORDER BY time").fetchall(), [("007", 3, "1.50"), ("007", 2, "1.50"), ("7", 0, "1.50")])

    def test_a_series_table_casts_parameters_of_other_types(self):
        self.db.execute("CREATE TABLE assigned (n BIGINT, u BIGINT UNSIGNED, s STRING, TAGS(k))")
        self.addCleanup(self.db.execute, "DROP TABLE assigned")
        insert, day = "INSERT INTO assigned (time, n, u, s) VALUES ('2026-01-01', %s, %s, %s)", datetime.date(2026, 1, 2)
        self.assertEqual(self.db.execute(f"{insert} RETURNING n, u, s", [2.5, 3.5, day]).fetchall(), [(2, 4, "2026-01-02")])
        for too_large in [1e30, 1.0, day], [1.0, -1.0, day], [float("nan"), 1.0, day]:
            self.assertRaises(psycopg.errors.NumericValueOutOfRange, self.db.execute, insert, too_large)

    def test_insert_and_copy_give_a_series_table_the_same_defaults(self):
        columns = "x DOUBLE DEFAULT 0.1 + 0.2, at timestamptz DEFAULT TIMESTAMP '2026-01-01 00:00+02', j jsonb"
        self.db.execute(f"CREATE TABLE filled ({columns}, TAGS(k))")
        self.addCleanup(self.db.execute, "DROP TABLE filled")
        self.db.execute("INSERT INTO filled (time, k, j) VALUES ('2026-01-01', 'insert', true)")
        with self.db.cursor().copy("COPY filled (time, k, j) FROM STDIN") as copy:
            copy.write_row(["2026-01-01", "copy", "true"])
        inserted, copied = self.db.execute("SELECT x, at, j FROM filled").fetchall()
        self.assertEqual((inserted, inserted[0]), (copied, 0.3))


class LeaderKills(unittest.TestCase):
    def test_each_batch_is_stored_once_or_not_at_all(self):
        cluster = self.enterContext(Cluster(sys.argv[1]))
        nodes = [cluster.add() for _ in range(3)]
        nodes[0].connect().execute("CREATE DATABASE d WITH REPLICA 3")
        columns = KEYED.partition(", PRIMARY")[0]
        for name, definition in ("keyed", f"({KEYED}) {HYPERTABLE}"), ("keyless", f"({columns}) {HYPERTABLE}"), ("plain", f"({columns}) {HEAP}"):
            with self.subTest(definition):
                nodes[0].connect().execute(f"CREATE TABLE d.{name} {definition}; INSERT INTO d.{name} VALUES ('{time_of(0)}', 'first')")
                self.kill_under_batches(nodes, name)

    def kill_under_batches(self, nodes, table):
        leader = nodes[self.leader_number(nodes[0].connect()) - 1]
        other, acknowledged = next(node for node in nodes if node is not leader), []

        def write():
            with Pipeline(f"{other.url}.d") as client:
                for number in itertools.takewhile(lambda _: len(acknowledged) < 20, range(1_000)):
                    answers = client.run(repeated(INSERT.replace("INTO t", f"INTO {table}"), plain_rows(200, f"b{number}")))
                    acknowledged.extend([] if of_kind("error", answers) else [f"b{number}"])

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writing = pool.submit(write)
            until(lambda: len(acknowledged) >= 5)
            leader.stop()
            writing.result()
        leader.start()
        db = other.connect()
        counts = dict(db.execute(f"SELECT k, count(*) FROM d.{table} WHERE k <> 'first' GROUP BY k").fetchall())
        self.assertEqual((set(counts.values()), set(acknowledged) - set(counts), len(acknowledged)), ({200}, set(), 20))
        for replica_set in self.replica_sets(db):
            sums = [row["checksum"] for row in rows_of(db, f"CHECKSUM GROUP {replica_set['replica_id']}")]
            self.assertEqual(sums, sums[:1] * 3)

    def replica_sets(self, db):
        return [row for row in rows_of(db, "SHOW REPLICAS") if row["database"] == "d"]

    def leader_number(self, db):
        """Returns the node that leads the newest replica set."""

        def leaders():
            newest = max(self.replica_sets(db), key=lambda row: row["replica_id"])
            return [int(place[:-1]) for place in newest["location"].split(",") if place.endswith("*")]

        until(leaders)
        return leaders()[0]


if __name__ == "__main__":
    main()
