"""MERGE, changes within WITH, temporary tables and SET ROLE: with parameters, privileges, hypertables and other writers.

    statements.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import sys
import unittest

import node
import psycopg
from hypertables import Beside, notices_of, outcome
from pods import PodTest, eventually, main, start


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

    def test_copy_stores_the_rows_that_pass_its_condition(self):
        columns = "id serial, ts timestamptz DEFAULT '2026-01-01', v int NOT NULL"
        self.create("sifted_series", columns)
        self.both(f"CREATE TABLE sifted ({columns}, g int GENERATED ALWAYS AS (6 / v) STORED)", "CREATE TABLE sifted_bare (v int)")

        def copied(db, statement):
            try:
                with db.cursor().copy(statement) as copy:
                    copy.write("1\n\\N\n0\n3\n")
            except psycopg.Error as error:
                return error.sqlstate
            return copy.cursor.rowcount

        for name, listed in ("sifted", "(v)"), ("sifted_series", "(v)"), ("sifted_bare", ""):
            for condition in f"{name}.v > 0", "id % 4 = 0", "NULL", "nothing", "v", "v IN (SELECT 1)", "sum(v) > 0":
                statement = f"COPY {name} {listed} FROM STDIN WHERE {condition}"
                self.assertEqual(copied(self.ours, statement), copied(self.judge, statement), statement)
            self.both(f"SELECT * FROM {name} ORDER BY 1")
        self.ours.execute("CREATE TABLE sifted_plain (v double, TAGS(k))")
        self.assertEqual(copied(self.ours, "COPY sifted_plain (time) FROM STDIN WHERE false"), "0A000")

    def test_included_columns_are_listed_and_are_no_part_of_the_key(self):
        listed = """SELECT pg_get_indexdef(indexrelid), pg_get_indexdef(indexrelid, 2, true), indnatts, indnkeyatts, indkey::text, indoption::text
            FROM pg_index WHERE indrelid IN ('covered'::regclass, 'covered_too'::regclass) ORDER BY indrelid, indkey::text"""
        self.both(
            "CREATE TABLE covered (a int, b int, c int, d json, PRIMARY KEY (a) INCLUDE (b), UNIQUE (b) INCLUDE (d))",
            "CREATE UNIQUE INDEX ON covered (c DESC) INCLUDE (a, d) WHERE a > 0",
            "CREATE INDEX ON covered (c) INCLUDE (nothing)",
            *(f"INSERT INTO covered VALUES ({row})" for row in ("1, NULL, 1", "1, 2, 2", "2, 2, 1")),
            "INSERT INTO covered VALUES (1, 5) ON CONFLICT (a) DO UPDATE SET b = 5 RETURNING b",
            "CREATE TABLE covered_too (LIKE covered INCLUDING ALL); ALTER TABLE covered RENAME d TO e",
            "SELECT conname, conkey, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'covered'::regclass ORDER BY 1",
            listed,
            "ALTER TABLE covered DROP e",
            listed,
            "CREATE INDEX ON covered (b) WITH (fillfactor = 70)",
        )

    def test_stored_chars_keep_their_blanks_through_any_query(self):
        self.create("padded_series", "id int, c char(3), d char(5), ts timestamptz DEFAULT '2026-01-01'")
        self.both("CREATE TABLE padded (id int, c char(3), d char(5)) USING heap", "CREATE TEMP TABLE padded_own (LIKE padded)")
        for name in "padded", "padded_own", "padded_series":
            self.both(
                f"INSERT INTO {name} VALUES (1, 'a', 'b') RETURNING c",
                f"UPDATE {name} SET c = 'x' RETURNING c, c::text, c || '.', d",
                f"SELECT b.c, count(*) FROM {name} a LEFT JOIN {name} b USING (id) GROUP BY 1",
                f"SELECT c, rank() OVER (ORDER BY id) FROM {name} UNION SELECT c, 1 FROM padded",
                f"SELECT count(DISTINCT c) FROM (SELECT c FROM {name} UNION ALL SELECT d FROM {name}) u GROUP BY c",
                f"WITH u AS (UPDATE {name} SET id = 2 RETURNING *) SELECT c, d FROM u",
            )

    def test_a_temporary_table_follows_the_type_that_another_session_renames(self):
        self.both("CREATE TYPE mood AS ENUM ('z', 'a')", "CREATE TEMP TABLE felt (m mood DEFAULT 'a'::mood)")
        with self.node.connect() as ours, psycopg.connect(self.judge_url, autocommit=True) as judge:
            for other in ours, judge:
                other.execute("ALTER TYPE mood RENAME TO was; CREATE TYPE mood AS ENUM ('q', 'z'); ALTER TYPE was ADD VALUE 'b'")
        self.both("CREATE INDEX ON felt (m)", *(f"INSERT INTO felt VALUES ({value})" for value in ("'q'", "'b'", "DEFAULT", "'z'")))
        self.both("ALTER TYPE was RENAME TO had", "SELECT m::text AS label, pg_typeof(m)::text FROM felt ORDER BY m")

    def test_a_table_is_made_of_the_rows_that_its_query_deletes(self):
        self.both("CREATE TABLE pile AS SELECT generate_series(1, 4) AS n")
        for n, (table, items) in enumerate((("TABLE p1", "n"), ("TEMP TABLE p2", "n"), ("TABLE p3", "to_timestamp(n) AS time, n")), 1):
            create = f"CREATE {table} AS WITH d AS (DELETE FROM pile WHERE n = {n} RETURNING n) SELECT {items} FROM d"
            self.both(f"{create} WHERE 1 / (n - {n}) = 1", create, f"TABLE p{n}", with_types=False)
        self.both("CREATE TABLE p4 AS WITH d AS (DELETE FROM pile RETURNING n) SELECT n FROM d WITH NO DATA", "SELECT n::int FROM pile")

    def test_merge_reads_the_shared_column_of_a_joined_source(self):
        self.both("CREATE TABLE sums (id int PRIMARY KEY, n int)")
        for kind in "INNER", "LEFT", "RIGHT", "FULL":
            self.both(
                f"""MERGE INTO sums USING (VALUES (1), (2)) a (k) {kind} JOIN (VALUES (2), (3)) b (k) USING (k) ON id = k
                    WHEN MATCHED AND k > 0 THEN UPDATE SET n = n + k WHEN NOT MATCHED THEN INSERT VALUES (k, 0)""",
                "SELECT * FROM sums ORDER BY 1",
            )
        self.both("MERGE INTO sums USING sums a JOIN sums b USING (n) ON sums.id = a.id WHEN MATCHED THEN UPDATE SET n = n")

    def test_like_copies_generated_columns_only_if_asked(self):
        self.both("CREATE TABLE doubled (a int, b int GENERATED ALWAYS AS (a * 2) STORED)")
        for kind in "TABLE", "TEMP TABLE":
            for what in "GENERATED", "ALL EXCLUDING GENERATED":
                self.both(f"CREATE {kind} alike (LIKE doubled INCLUDING {what})", "INSERT INTO alike VALUES (1) RETURNING b", "DROP TABLE alike")

    def test_cursors_are_listed_while_they_are_open(self):
        declared = (f"DECLARE {name} NO SCROLL CURSOR {hold} FOR SELECT 1" for name, hold in (("a", "WITH HOLD"), ("b", "")))
        for statement in "BEGIN", *declared, "COMMIT", "CLOSE a":
            self.both(statement, "SELECT name, statement, is_holdable, is_binary, is_scrollable FROM pg_cursors ORDER BY 1")

    def test_a_void_function_in_sql_gives_null_or_no_rows(self):
        for name, returns in ("no_value", "void"), ("no_rows", "SETOF void"):
            self.both(f"CREATE FUNCTION {name}() RETURNS {returns} LANGUAGE sql AS 'SELECT 1'", f"SELECT * FROM {name}()", with_types=False)

    def test_a_handler_that_hides_a_refusal_warns(self):
        notices = notices_of(self.ours)
        self.ours.execute("DO $$ BEGIN PERFORM xmlcomment('a'); EXCEPTION WHEN others THEN NULL; END $$")
        self.assertRegex(notices[0], "a handler has caught: .*xmlcomment")

    def test_cascade_drops_the_views_of_a_sequence(self):
        self.both("CREATE SEQUENCE shown; CREATE VIEW of_shown AS SELECT * FROM shown", "DROP SEQUENCE shown CASCADE", "DROP VIEW of_shown")

    def test_a_view_of_a_temporary_function_ends_with_its_session(self):
        self.ours.execute("CREATE FUNCTION pg_temp.one() RETURNS int LANGUAGE sql AS 'SELECT 1'")
        for name, query in ("called", "SELECT pg_temp.one()"), ("scanned", "SELECT * FROM pg_temp.one()"):
            self.ours.execute(f"CREATE VIEW {name} AS {query}")
            self.assertEqual(self.ours.execute(f"TABLE pg_temp.{name}").fetchall(), [(1,)])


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
            bob.execute("RESET ROLE")
            self.assertEqual([outcome(bob, "SELECT * FROM closed"), outcome(bob, "SET ROLE auditor")], ["42501"] * 2)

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
            shown = self.root.execute("SHOW is_superuser").fetchone()[0], self.root.info.parameter_status("is_superuser")
            self.assertEqual(shown, ("on", "on") if role == "root" else ("off", "off"), statement)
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

    def test_the_parts_of_a_statement_see_no_row_that_comes_between_them(self):
        pods = self.pods(3)
        start(*pods)
        mover, writer = pods[0].connect(), pods[1].connect()
        mover.execute("CREATE DATABASE moved WITH SHARD 3 REPLICA 1")
        mover.execute("USE moved; CREATE TABLE gate (passed text) USING heap")
        writer.execute("USE moved")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for name, columns in ("keyed", "(v bigint, TAGS(k))"), ("keyless", "(time timestamptz, k text, v bigint) USING series"):
                mover.execute(f"CREATE TABLE {name} {columns}; CREATE TABLE {name}_old {columns}; CREATE VIEW {name}_all AS SELECT * FROM {name}")
                insert = f"INSERT INTO {name} SELECT to_timestamp(%s), g::text, g FROM generate_series(1, 6) g"
                mover.execute(insert, (1_700_000_000,))
                writer.execute("SELECT pg_advisory_lock(1)")
                # The INSERT runs first and the DELETE last.
                moved = pool.submit(
                    mover.execute,
                    f"""WITH d AS (DELETE FROM {name}), g AS (INSERT INTO gate SELECT pg_advisory_xact_lock(1)::text)
                        INSERT INTO {name}_old SELECT * FROM {name}_all""",
                )
                try:
                    eventually(lambda: writer.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())
                    for seconds in 1_700_000_001, 1_500_000_000 if name == "keyed" else 1_300_000_000:
                        with writer.transaction():
                            writer.execute(insert, (seconds,))
                finally:
                    writer.execute("SELECT pg_advisory_unlock(1)")
                moved.result()
                self.assertEqual(writer.execute(f"SELECT count(*), (SELECT count(*) FROM {name}_old) FROM {name}").fetchone(), (12, 6), name)


if __name__ == "__main__":
    main()
