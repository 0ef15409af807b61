"""Each kind of ALTER TABLE leaves the old table or the new one, whoever or whatever ends it.

    schema_jobs.py CNOSDB_BINARY [CLASS]…
"""

import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import node
from hypertables import outcome
from pods import PodTest, eventually, main, start
from schema_changes import LARGE, copies

# It takes minutes for all rows, and yields between batches.
SLOW = " || ".join(f"md5(repeat({{0}}::text, {300 + more}))" for more in range(40))
# The tables whose changes are jobs: how each is made, a change, and one that takes long.
KINDS = {
    "hyper": ("(time timestamptz, n int) WITH (tsdb.hypertable)", "ALTER n TYPE text", "ALTER n TYPE text USING " + SLOW.format("n")),
    "plain": ("(time timestamptz, n int PRIMARY KEY) USING heap", "ALTER n TYPE text", "ALTER n TYPE text USING " + SLOW.format("n")),
    "series": ("(n BIGINT, TAGS(k))", "ALTER n TYPE text, ADD CHECK (n <> '')", "ALTER n TYPE text USING " + SLOW.format("n")),
    "keyless": ("(time timestamptz, n bigint, v float8) USING series", "ADD PRIMARY KEY (time, n)", None),
}


def create_tables(db):
    for name, (definition, *_) in KINDS.items():
        db.execute(f"CREATE TABLE {name} {definition}")
        count = LARGE if name == "plain" else 5000
        db.execute(f"INSERT INTO {name} (time, n) SELECT to_timestamp(g), g FROM generate_series(1, {count}) AS s(g)")


def state(db):
    """Returns the definitions of all tables, and a digest of their rows."""
    digests = [db.execute(f"SELECT count(*), sum(n::bigint) FROM {name}").fetchone() for name in KINDS]
    return [line for (line,) in db.execute("SHOW DDL") if "TABLE" in line], digests


def jobs(db):
    """Returns the name and the detail of each job of a table, by the table's name."""
    return {table.removeprefix("table public."): (job, detail) for job, kind, table, detail in db.execute("SHOW JOBS") if kind == "alter"}


def stage_all(server):
    """Leaves a change of each table before its COMMIT, and returns their sessions."""
    sessions = {name: server.connect() for name in KINDS}
    for name, session in sessions.items():
        session.execute(f"BEGIN; ALTER TABLE {name} {KINDS[name][1]}")
    return sessions


class OneNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))
        with cls.node.connect() as db:
            create_tables(db)
            cls.before = state(db)

    def setUp(self):
        self.db, self.threads = self.node.connect(), self.enterContext(ThreadPoolExecutor(4))

    def crash(self):
        self.node.process.kill()
        self.node.process.wait()
        self.node.start()
        self.db = self.node.connect()

    def assert_undone(self):
        eventually(lambda: not jobs(self.db) and not copies(self.node))
        self.assertEqual(state(self.db), self.before)

    def test_a_crash_while_a_default_is_written_leaves_no_column(self):
        add = "ALTER TABLE filled ADD COLUMN r STRING NOT NULL DEFAULT "
        self.db.execute("CREATE TABLE filled (v DOUBLE, TAGS(k))")
        self.db.execute(f"INSERT INTO filled (time, k, v) SELECT to_timestamp(g), 'a', g FROM generate_series(1, {LARGE}) AS s(g)")
        began = self.node.cpu_seconds()
        self.threads.submit(outcome, self.node.connect(), f"{add} md5({SLOW.format('random()')})")
        eventually(lambda: self.node.cpu_seconds() > began + 1)
        self.assertEqual(outcome(self.db, "SELECT r FROM filled"), "42703")
        self.crash()
        self.db.execute(add + "random()::text")
        self.assertEqual(self.db.execute("SELECT count(r) FROM filled").fetchone(), (LARGE,))
        self.db.execute("DROP TABLE filled")

    def test_a_crash_before_the_commit_leaves_no_check_policy_or_generated_column(self):
        self.db.execute("BEGIN; ALTER TABLE series ADD CHECK (n > 0), SET (drop_after = '1 day')")
        self.db.execute("ALTER TABLE hyper ADD twice int GENERATED ALWAYS AS (n * 2) STORED")
        self.crash()
        self.assert_undone()

    def test_a_default_that_is_null_for_one_row_leaves_no_column_that_is_not_null(self):
        self.db.execute("CREATE TABLE holed (v DOUBLE, TAGS(k))")
        self.db.execute("INSERT INTO holed (time, v) SELECT to_timestamp(g), g FROM generate_series(1, 30000) AS s(g)")
        add = "ALTER TABLE holed ADD COLUMN r DOUBLE NOT NULL DEFAULT CASE WHEN random() < 0.001 THEN NULL ELSE 1 END"
        self.assertEqual([outcome(self.db, add), outcome(self.db, "SELECT r FROM holed")], ["23502", "42703"])
        self.db.execute("DROP TABLE holed")

    def test_a_job_that_is_killed_while_it_copies_fails_its_statement(self):
        for name in "hyper", "plain", "series":
            altering = self.threads.submit(outcome, self.node.connect(), f"ALTER TABLE {name} {KINDS[name][2]}")
            eventually(lambda name=name: name in jobs(self.db))
            job, detail = jobs(self.db)[name]
            self.assertRegex(detail, r"^copying: \d+ rows on node 1$")
            self.db.execute(f"KILL JOB '{job}'")
            self.assertEqual(altering.result(), "57014")
        self.assert_undone()

    def test_a_job_that_is_killed_before_its_commit_fails_that(self):
        sessions = stage_all(self.node)
        expected = {name: f"waiting for its commit: {rows} rows on node 1" for name, (rows, _) in zip(KINDS, self.before[1], strict=True)}
        eventually(lambda: {name: detail for name, (_, detail) in jobs(self.db).items()} == expected)
        self.assertEqual(state(self.db), self.before)
        for name, (job, _) in jobs(self.db).items():
            self.db.execute(f"KILL JOB '{job}'")
            self.assertEqual(outcome(sessions[name], "COMMIT"), "40001")
        self.assert_undone()

    def test_a_node_undoes_the_jobs_of_its_last_start(self):
        sessions = stage_all(self.node)
        self.assertEqual(jobs(self.db).keys(), sessions.keys())
        self.crash()
        self.assert_undone()


class ThreeNodes(PodTest):
    def test_the_leader_undoes_the_jobs_of_a_node_that_never_returns(self):
        first, second, _ = nodes = self.pods(3, "silence_seconds = 3\nrebuild_seconds = 2")
        start(*nodes)
        db = second.connect()
        create_tables(db)
        before, sessions = state(db), stage_all(first)
        self.assertEqual(jobs(db).keys(), sessions.keys())
        first.stop()
        eventually(lambda: not jobs(db) and not copies(second))
        self.assertEqual(state(db), before)
        for name, (_, change, _) in KINDS.items():
            eventually(lambda name=name, change=change: outcome(db, f"ALTER TABLE {name} {change}") == "ALTER TABLE")
        self.assertEqual((state(db)[1], jobs(db)), (before[1], {}))


if __name__ == "__main__":
    main()
