"""MERGE, changes within WITH, temporary tables and SET ROLE: with parameters, privileges, hypertables and other writers.

    statements.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import sys
import unittest

import node
from hypertables import Beside, outcome
from pods import PodTest, main, start


class BesidePostgres(Beside):
    def test_hypertables_are_merged_with_and_without_a_key(self):
        for name, key in ("keyed", ", PRIMARY KEY (dev, ts)"), ("keyless", ""):
            self.create(name, f"ts timestamptz, dev text, v int DEFAULT 7 CHECK (v < 100){key}", segment_by="dev")
            merge = f"MERGE INTO {name} m USING generate_series(2, 6) g ON ts = to_timestamp(g) AND dev = 'a'"
            self.both(
                f"INSERT INTO {name} SELECT to_timestamp(g), d, g FROM generate_series(1, 4) g, unnest(ARRAY['a', 'b']) d",
                f"INSERT INTO {name} VALUES (to_timestamp(3), 'a', 3)",
                f"""{merge} WHEN MATCHED AND v = 2 THEN DELETE WHEN MATCHED AND v = 4 THEN UPDATE SET dev = 'c'
                    WHEN MATCHED THEN UPDATE SET v = v * g WHEN NOT MATCHED THEN INSERT VALUES (to_timestamp(g), 'a')""",
                f"{merge} WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (to_timestamp(g), 'a', 100)",
                f"{merge} OR true WHEN MATCHED THEN DELETE",
                f"""MERGE INTO {name} m USING (SELECT to_timestamp(g) AS ts, 'b' AS dev FROM generate_series(3, 5) g) s ON m.ts = s.ts AND s.dev = m.dev
                    WHEN MATCHED THEN UPDATE SET ts = m.ts + interval '1 day' WHEN NOT MATCHED THEN INSERT VALUES (ts, dev)""",
                "BEGIN",
                f"{merge} WHEN MATCHED THEN UPDATE SET v = v + 1",
                f"{merge} WHEN MATCHED THEN UPDATE SET v = v + 1",
                f"SELECT * FROM {name} ORDER BY 1, 2, 3",
                "ROLLBACK",
                f"SELECT * FROM {name} ORDER BY 1, 2, 3",
            )

    def test_rows_move_between_hypertables_and_ordinary_tables(self):
        self.create("recent", "ts timestamptz, v int")
        self.both(
            "CREATE TABLE archive (v int PRIMARY KEY, at timestamptz)",
            "WITH i AS (INSERT INTO recent SELECT to_timestamp(g), g FROM generate_series(1, 5) g RETURNING v) SELECT sum(v), (SELECT count(*) FROM recent) FROM i",
            "WITH d AS (DELETE FROM recent WHERE v < 3 RETURNING *) INSERT INTO archive SELECT v, ts FROM d",
            "WITH d AS (DELETE FROM recent RETURNING *) INSERT INTO archive SELECT 1, ts FROM d",
            "WITH d AS (DELETE FROM archive WHERE v = 1 RETURNING *) INSERT INTO recent SELECT at, -v FROM d",
            "WITH u AS (UPDATE recent SET v = v * 2 RETURNING *) SELECT u.v, r.v FROM u JOIN recent r USING (ts) ORDER BY 1",
            "SELECT * FROM recent UNION ALL SELECT at, v FROM archive ORDER BY 1",
        )

    def test_foreign_keys_of_hypertables_match_fully_and_clear_some_columns(self):
        self.both("CREATE TABLE room (site int, nr int, PRIMARY KEY (site, nr))", "INSERT INTO room VALUES (1, 1)")
        for name, option in ("whole", "MATCH FULL ON DELETE CASCADE"), ("partial", "ON DELETE SET NULL (nr)"):
            self.create(name, f"ts timestamptz, site int, nr int, FOREIGN KEY (site, nr) REFERENCES room {option}")
            self.both(*(f"INSERT INTO {name} VALUES (to_timestamp(1), {key})" for key in ("1, 1", "2, NULL", "NULL, NULL")))
        self.both("DELETE FROM room", "TABLE whole UNION ALL TABLE partial ORDER BY 2")

    def test_parameters_take_their_types_from_all_parts(self):
        self.both("CREATE TABLE typed (id int PRIMARY KEY, day date, doc jsonb)")
        self.ours.prepare_threshold = 0
        for number in "1", "2", "2":
            self.both(
                "WITH i AS (INSERT INTO typed VALUES (%s, %s, %s) RETURNING *) SELECT * FROM i WHERE day > %s",
                "MERGE INTO typed USING (SELECT 1) s ON id = %s WHEN MATCHED AND day = %s THEN UPDATE SET doc = %s, day = %s",
                params=(number, "2026-03-01", '{"a":1}', "2026-01-01"),
            )
        self.both("SELECT * FROM typed ORDER BY id")

    def test_a_client_finds_a_row_again_by_its_ctid(self):
        self.both("CREATE TABLE twins (v int)", "DELETE FROM twins WHERE ctid NOT IN (SELECT min(ctid) FROM twins)", "INSERT INTO twins VALUES (1), (1), (1)")
        for db in self.ours, self.judge:
            with db.cursor().copy("COPY (SELECT ctid FROM twins) TO STDOUT") as copy:
                copied = list(copy.rows())
            self.assertEqual(db.execute("SELECT ctid FROM twins").fetchall(), copied)
            db.execute("UPDATE twins SET v = 2 WHERE ctid = %s", copied[0])
            db.execute("DELETE FROM twins WHERE ctid = %s", copied[1])
        self.both("SELECT * FROM twins ORDER BY v", "SELECT ctid FROM twins WHERE false")

    def test_copy_fills_a_temporary_table_that_no_other_session_sees(self):
        self.both("CREATE TEMP TABLE loaded (id serial, name text UNIQUE)")
        for db in self.ours, self.judge:
            with db.cursor().copy("COPY loaded (name) FROM STDIN") as copy:
                copy.write("b\na\n")
        self.both("SELECT * FROM loaded")
        with self.node.connect() as other:
            self.assertEqual(outcome(other, "SELECT * FROM pg_temp.loaded"), "42P01")


class Rights(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))
        db = cls.enterClassContext(cls.node.connect())
        db.execute("""
            CREATE TABLE open (id int PRIMARY KEY); CREATE TABLE closed (id serial PRIMARY KEY); CREATE TABLE own (id int PRIMARY KEY);
            INSERT INTO open VALUES (1); INSERT INTO closed VALUES (2)""")
        db.execute("""
            CREATE ROLE clerk; GRANT READ ON open TO clerk; GRANT WRITE ON own TO clerk; CREATE USER ann; GRANT clerk TO ann;
            CREATE ROLE auditor; GRANT READ ON closed TO auditor""")

    def setUp(self):
        self.root, self.ann = self.enterContext(self.node.connect()), self.enterContext(self.node.connect(user="ann"))

    def test_each_part_of_a_statement_needs_its_privilege(self):
        self.root.execute("SET ROLE clerk")
        for db in self.ann, self.root:
            db.execute("CREATE TEMP TABLE mine (id serial PRIMARY KEY); CREATE INDEX ON mine (id); ALTER TABLE mine ADD v int")
            for statement in (
                "WITH d AS (DELETE FROM open RETURNING id) SELECT * FROM d",
                "WITH i AS (INSERT INTO own VALUES (1)) SELECT * FROM closed",
                "WITH i AS (INSERT INTO own VALUES (1)) DELETE FROM open",
                "WITH open AS (INSERT INTO mine DEFAULT VALUES RETURNING id) DELETE FROM open",
                "MERGE INTO open USING own ON true WHEN MATCHED THEN DELETE",
                "MERGE INTO own USING closed c ON false WHEN NOT MATCHED THEN INSERT VALUES (c.id)",
                "MERGE INTO mine USING open ON false WHEN NOT MATCHED THEN INSERT VALUES ((SELECT id FROM closed))",
                "SELECT ctid FROM closed",
                "CREATE TEMP TABLE copied AS SELECT * FROM closed",
                "CREATE TEMP VIEW shown AS SELECT * FROM closed",
                "CREATE TEMP TABLE drawn (id int DEFAULT nextval('closed_id_seq')); INSERT INTO drawn DEFAULT VALUES",
                "DROP TABLE mine, open",
                "TRUNCATE mine, open",
                "ALTER TABLE own DISABLE TRIGGER ALL",
                "CREATE USER eve",
            ):
                with self.subTest(statement):
                    self.assertEqual(outcome(db, statement), "42501")
            self.assertEqual(outcome(db, "MERGE INTO own USING open o ON false WHEN NOT MATCHED THEN INSERT VALUES (o.id)"), "MERGE 1")
            self.assertEqual(outcome(db, "WITH d AS (DELETE FROM own RETURNING id) INSERT INTO mine SELECT * FROM d"), "INSERT 0 1")

    def test_a_role_never_adds_rights(self):
        for statement in "SET ROLE auditor", "SET ROLE root", "SET role = 'owner'", "SELECT set_config('role', 'auditor', false)":
            self.assertEqual(outcome(self.ann, statement), "42501", statement)
        self.assertEqual(outcome(self.root, "SET ROLE nobody"), "22023")
        self.root.execute("CREATE USER bob; GRANT auditor TO bob")
        with self.node.connect(user="bob") as bob:
            bob.execute("SET ROLE auditor; SELECT * FROM closed")
            self.root.execute("REVOKE auditor FROM bob")
            self.assertEqual(outcome(bob, "SELECT * FROM closed"), "42501")

    def test_a_role_lasts_as_long_as_a_setting(self):
        self.root.prepare_threshold = 0
        for statement, role in (
            ("SELECT 1", "root"),
            ("SET ROLE clerk", "clerk"),
            ("RESET ALL", "clerk"),
            ("RESET ROLE", "root"),
            ("BEGIN; SET LOCAL ROLE auditor", "auditor"),
            ("COMMIT", "root"),
            ("BEGIN; SET ROLE clerk; ROLLBACK", "root"),
            ("SET ROLE ann", "ann"),
            ("SET ROLE NONE", "root"),
        ):
            self.root.execute(statement, prepare=False)
            self.assertEqual(self.root.execute("SELECT current_user, session_user").fetchone(), (role, "root"), statement)
            self.assertEqual(outcome(self.root, "SELECT * FROM closed WHERE id = 2") == "42501", role in ("clerk", "ann"), statement)


class Writers(PodTest):
    def test_writers_on_three_nodes_lose_and_repeat_nothing(self):
        pods, rounds = self.pods(3), 5
        start(*pods)
        db = pods[0].connect()
        db.execute("CREATE TABLE queue (n int); CREATE TABLE taken (n int); CREATE TABLE tally (id int PRIMARY KEY, n int, each int[])")
        db.execute("CREATE TABLE meter (ts timestamptz PRIMARY KEY, n int); SELECT create_hypertable('meter', 'ts')")
        db.execute("INSERT INTO queue SELECT generate_series(1, %s)", (3 * rounds,))
        db.execute("INSERT INTO tally VALUES (1, 0, '{0,0,0}'); INSERT INTO meter VALUES (to_timestamp(1), 0)")

        def write(number):
            with pods[number].connect() as own:
                for _ in range(rounds):
                    for statement in (
                        """WITH d AS (DELETE FROM queue WHERE ctid IN (SELECT ctid FROM queue LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING n)
                           INSERT INTO taken SELECT n FROM d""",
                        "MERGE INTO tally USING (SELECT 1 AS k) s ON id = k WHEN MATCHED THEN UPDATE SET n = n + 1",
                        "MERGE INTO meter USING (SELECT 1 AS k) s ON ts = to_timestamp(k) WHEN MATCHED THEN UPDATE SET n = n + 1",
                        f"WITH u AS (UPDATE tally SET each[{number + 1}] = each[{number + 1}] + 1 RETURNING id) SELECT * FROM u",
                    ):
                        self.assertEqual(own.execute(statement).rowcount, 1, statement)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(write, range(3)))
        self.assertEqual(db.execute("SELECT count(*), count(DISTINCT n) FROM taken").fetchone(), (3 * rounds, 3 * rounds))
        self.assertEqual(db.execute("SELECT t.n, m.n, each FROM tally t, meter m").fetchall(), [(3 * rounds, 3 * rounds, [rounds] * 3)])


if __name__ == "__main__":
    main()
