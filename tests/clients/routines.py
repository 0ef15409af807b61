"""Functions, triggers and DO answer as in PostgreSQL 15, and keep their limits.

    routines.py CNOSDB_BINARY [CLASS]…
"""

import subprocess

import servers
from hypertables import Beside, notices_of, outcome
from pods import PodTest, eventually, main, start


def plpgsql(head, body):
    return f"CREATE OR REPLACE FUNCTION {head} LANGUAGE plpgsql AS $$ {body} $$"


class Routines(Beside):
    def each(self, *statements):
        for statement in statements:
            with self.subTest(statement):
                self.both(statement, with_types=False)

    def test_blocks_branch_loop_and_raise(self):
        own, expected = notices_of(self.ours), notices_of(self.judge)
        self.each(*(f"DO $$ {body} $$" for body in (
            "DECLARE n int := 0; BEGIN <<o>> FOR i IN 1..4 LOOP FOR j IN REVERSE i..1 BY 2 LOOP CONTINUE o WHEN j = 2; n := n + j; END LOOP; END LOOP o; RAISE NOTICE '% %% %', n, FOUND; END",
            "DECLARE s text; a text[] := '{x,y}'; BEGIN FOREACH s IN ARRAY a LOOP CASE s WHEN 'x', 'z' THEN RAISE NOTICE 'one'; ELSE RAISE WARNING '% %', s, NULL; END CASE; END LOOP; END",
            "DECLARE r record; BEGIN FOR r IN SELECT g, '{\"a\": 1}'::jsonb AS j FROM generate_series(1, 2) g LOOP RAISE NOTICE '% %', r.g / 2, r.j ->> 'a'; END LOOP; END",
            "DECLARE p numeric(5, 2) := 1.005; BEGIN WHILE p < 3 LOOP p = p * 2; END LOOP; EXECUTE 'SELECT $1 + 1' INTO p USING p; RAISE NOTICE '%', p; END",
            "BEGIN PERFORM 1 / 0; EXCEPTION WHEN data_exception THEN RAISE NOTICE '% %', SQLSTATE, SQLERRM; RAISE; END",
            "BEGIN RAISE 'no' USING ERRCODE = 'AB123'; END", "BEGIN ASSERT 1 > 2; END", "BEGIN SELECT 1; END", "BEGIN EXIT; END", "BEGIN IF true THEN",
            "DECLARE s varchar(2) := 'abc'; BEGIN END", "DECLARE n int; BEGIN SELECT 1 INTO STRICT n WHERE false; END",
            "DECLARE g int; BEGIN PERFORM g FROM generate_series(1, 2) g; END",
        )))
        self.assertEqual(own, expected)

    def test_a_handler_undoes_only_its_block(self):
        enum = "DO 'BEGIN CREATE TYPE mood AS ENUM (''ok''); EXCEPTION WHEN duplicate_object THEN null; END'"
        self.each(
            enum, enum, "DO $$ BEGIN IF NOT EXISTS (SELECT 1 FROM pg_class WHERE relname = 'kept') THEN CREATE TABLE kept (id int PRIMARY KEY, m mood); END IF; END $$",
            "DO $$ BEGIN INSERT INTO kept VALUES (1); BEGIN INSERT INTO kept VALUES (2); INSERT INTO kept VALUES (1); EXCEPTION WHEN unique_violation THEN UPDATE kept SET m = 'ok'; END; END $$",
            "DO $$ BEGIN DELETE FROM kept; RAISE 'no'; END $$", "SELECT * FROM kept",
            'CREATE EXTENSION "uuid-ossp"', 'CREATE EXTENSION "uuid-ossp"', "SELECT length(uuid_generate_v4()::text)", "SELECT extname FROM pg_extension ORDER BY 1", 'DROP EXTENSION "uuid-ossp"',
        )

    def test_functions_take_arguments_and_return_values_and_rows(self):
        self.each(
            "CREATE TABLE stock (id int PRIMARY KEY, n int)", "CREATE FUNCTION plus(a int, b int DEFAULT 1) RETURNS int STRICT IMMUTABLE LANGUAGE sql AS 'SELECT a + $2'",
            "CREATE FUNCTION plus(text) RETURNS text LANGUAGE sql RETURN $1 || '+'", "SELECT plus(1), plus(b => 2, a => 3), plus('x'), plus(NULL, 1), plus(plus(1))", "SELECT plus(true)",
            plpgsql("fact(n int) RETURNS bigint", "BEGIN IF n < 2 THEN RETURN 1; END IF; RETURN n * fact(n - 1); END"), "SELECT fact(10)",
            plpgsql("put(k int, OUT total int)", "BEGIN INSERT INTO stock VALUES (k, 6 / k) RETURNING n INTO total; END"),
            "SELECT put(g) FROM generate_series(1, 3) g", "SELECT put(4), put(0)", "SELECT CASE WHEN id > 9 THEN put(5) END FROM stock", "UPDATE stock SET n = plus(n) WHERE plus(id) = 2",
            "SELECT sum(plus(n)) FROM stock", "SELECT id FROM stock ORDER BY plus(n)", "SELECT plus(n), count(*) FROM stock GROUP BY 1 ORDER BY 1",
            "CREATE FUNCTION above(n int) RETURNS SETOF stock STABLE LANGUAGE sql AS 'SELECT * FROM stock WHERE n > above.n ORDER BY id'", "SELECT * FROM above(0)",
            plpgsql("pairs(k int) RETURNS TABLE (id int, label text)", "BEGIN id := 0; RETURN NEXT; RETURN QUERY SELECT s.id, 'x' FROM stock s WHERE s.id < k ORDER BY id; END"),
            "SELECT * FROM pairs(3)", "SELECT s.id, p.id FROM stock s, pairs(s.id) p ORDER BY 1, 2", "DROP FUNCTION plus", "DROP FUNCTION plus(text)", "DROP FUNCTION IF EXISTS plus(text)",
        )
        self.both("SELECT plus(%s, %s)", params=(1, 2))

    def test_return_query_sets_the_row_count(self):
        body = "DECLARE n int; BEGIN PERFORM 1; RETURN QUERY SELECT 7 UNION ALL SELECT 7; GET DIAGNOSTICS n = ROW_COUNT; RETURN NEXT n; END"
        self.each(plpgsql("counted() RETURNS SETOF int", body), "SELECT * FROM counted() ORDER BY 1")

    def test_triggers_change_skip_and_log_rows(self):
        self.each(
            "CREATE TABLE lists (id int PRIMARY KEY)", "CREATE TABLE tasks (id int PRIMARY KEY, list int REFERENCES lists ON DELETE CASCADE, place int, at timestamptz)",
            "CREATE TABLE log (id serial PRIMARY KEY, op text, doc jsonb)", "INSERT INTO lists VALUES (1)",
            plpgsql("placed() RETURNS trigger", "BEGIN IF NEW.id < 0 THEN RETURN NULL; END IF; SELECT count(*) INTO NEW.place FROM tasks; RETURN NEW; END"),
            plpgsql("touched() RETURNS trigger", "BEGIN IF NEW IS DISTINCT FROM OLD THEN NEW.at = '2026-01-01'; END IF; RETURN NEW; END"),
            plpgsql("logged() RETURNS trigger", "BEGIN INSERT INTO log (op, doc) VALUES (TG_ARGV[0] || TG_OP, to_jsonb(coalesce(NEW, OLD))); RETURN NULL; END"),
            "CREATE TRIGGER a BEFORE INSERT ON tasks FOR EACH ROW EXECUTE FUNCTION placed()",
            "CREATE TRIGGER b BEFORE UPDATE OF place ON tasks FOR EACH ROW WHEN (OLD.* IS DISTINCT FROM NEW.*) EXECUTE PROCEDURE touched()",
            "CREATE TRIGGER c AFTER INSERT OR UPDATE OR DELETE ON tasks FOR EACH ROW EXECUTE FUNCTION logged('t')",
            "INSERT INTO tasks VALUES (1, 1), (-1, 1), (2, 1) RETURNING *", "UPDATE tasks SET place = 1 RETURNING *",
            "INSERT INTO tasks VALUES (2, 1), (3, 1) ON CONFLICT (id) DO UPDATE SET place = excluded.place RETURNING *",
        )
        for db in self.ours, self.judge:
            with db.cursor().copy("COPY tasks (id) FROM STDIN") as copy:
                copy.write("4\n-4\n")
        self.each(
            "DELETE FROM lists", "SELECT op, doc FROM log ORDER BY id", "SELECT tgtype, tgname FROM pg_trigger WHERE tgname < 'd' AND NOT tgisinternal ORDER BY 2",
            "ALTER TABLE tasks DISABLE TRIGGER a", "DROP FUNCTION logged", "DROP FUNCTION logged CASCADE", "INSERT INTO tasks VALUES (-1) RETURNING *",
        )

    def test_a_function_changes_definitions_and_may_run_as_its_owner(self):
        self.each(
            plpgsql("founded() RETURNS int SECURITY DEFINER", "BEGIN CREATE TABLE founded (n int); INSERT INTO founded VALUES (1); RETURN 2; END"),
            "SELECT founded()", "SELECT * FROM founded",
        )

    def test_a_function_comes_before_one_that_only_cnosdb_has_and_may_be_in_a_check(self):
        self.each(
            "CREATE FUNCTION median(n int) RETURNS int IMMUTABLE LANGUAGE sql RETURN n - 1", "SELECT median(5)",
            "CREATE TABLE checked (n int CHECK (median(n) > 0))", "INSERT INTO checked VALUES (2)", "INSERT INTO checked VALUES (1)",
        )

    def test_checks_and_indexes_keep_the_built_in_function_that_a_later_one_hides(self):
        self.ours.execute("CREATE TABLE words (w text CHECK (levenshtein(w, 'x') < 5)); CREATE UNIQUE INDEX ON words (levenshtein(w, 'x'))")
        self.ours.execute("CREATE FUNCTION levenshtein(text, text) RETURNS int LANGUAGE sql RETURN 99")
        self.assertEqual(self.ours.execute("INSERT INTO words VALUES ('x'), ('xy') RETURNING levenshtein(w, 'x')").fetchall(), [(99,)] * 2)
        self.assertEqual([outcome(self.ours, f"INSERT INTO words VALUES ('{word}')") for word in ("xz", "too long")], ["23505", "23514"])

    def test_a_return_body_follows_its_table(self):
        self.each(
            "CREATE TABLE earlier (n int)", "INSERT INTO earlier VALUES (7)",
            "CREATE FUNCTION highest() RETURNS int LANGUAGE sql RETURN (SELECT max(n) FROM earlier)",
            "ALTER TABLE earlier RENAME TO later", "SELECT highest()",
        )

    def test_endless_work_is_stopped(self):
        self.ours.execute("CREATE TABLE echo (n int) USING heap")
        self.ours.execute(plpgsql("again() RETURNS trigger", "BEGIN INSERT INTO echo VALUES (NEW.*); RETURN NEW; END"))
        self.ours.execute("CREATE TRIGGER echo AFTER INSERT ON echo FOR EACH ROW EXECUTE FUNCTION again()")
        self.assertEqual(outcome(self.ours, "INSERT INTO echo VALUES (1)"), "54001")
        self.assertEqual(self.ours.execute("SELECT count(*) FROM echo").fetchone(), (0,))
        self.ours.execute("SET statement_timeout = 200")
        self.assertEqual(outcome(self.ours, "DO 'BEGIN LOOP END LOOP; EXCEPTION WHEN others THEN END'"), "57014")

    def test_what_only_postgresql_has_is_no_error_of_syntax(self):
        self.both("CREATE TABLE visited (k int)", "INSERT INTO visited VALUES (1)")
        cursor = "DECLARE c CURSOR FOR SELECT * FROM visited FOR UPDATE;"
        for body in (
            "DECLARE x int[]; BEGIN FOREACH x SLICE 1 IN ARRAY ARRAY[[1]] LOOP END LOOP; END",
            "DECLARE x int[]; BEGIN x[1] := 2; END",
            "DECLARE r visited[]; BEGIN r[1].k := 1; END",
            'DECLARE x text COLLATE "C"; BEGIN END',
            "DECLARE x int ARRAY; BEGIN END",
            "<<a>> DECLARE x int; BEGIN DECLARE y ALIAS FOR a.x; BEGIN END; END",
            f"<<a>> {cursor} BEGIN OPEN a.c; END",
            "#variable_conflict use_column BEGIN END",
            "#print_strict_params on BEGIN END",
            "BEGIN $1 := 2; END",
        ):
            with self.subTest(body):
                statements = plpgsql("lacking(int) RETURNS void", body), "SELECT lacking(1)"
                for statement in statements:
                    self.judge.execute(statement)
                self.assertEqual(outcome(self.ours, "; ".join(statements)), "0A000")
        self.each(*(f"DO $$ {body} $$" for body in (
            "DECLARE x int; BEGIN FOREACH x SLICE 0 IN ARRAY ARRAY[1] LOOP END LOOP; END",
            "DECLARE x int; BEGIN FOREACH x SLICE IN ARRAY ARRAY[1] LOOP END LOOP; END",
            "DECLARE c SCROLL CURSOR FOR SELECT 1; d refcursor; BEGIN OPEN d NO SCROLL FOR SELECT 1; END",
            "DECLARE c CURSOR FOR SELECT 1; x int; BEGIN OPEN c; FETCH 1 FROM c INTO x; END",
            "DECLARE c refcursor; BEGIN DECLARE c int; BEGIN c := 1; END; END",
            "DECLARE get int; BEGIN get := 1; END",
            "#variable_conflict error BEGIN END",
            "#variable_conflict none BEGIN END",
        )))

    def test_a_function_has_the_privileges_of_its_caller(self):
        self.ours.execute("CREATE TABLE private (id int PRIMARY KEY); CREATE FUNCTION wipe() RETURNS void LANGUAGE sql AS 'DELETE FROM private'")
        self.ours.execute("CREATE USER guest PASSWORD 'secret'; ALTER TENANT cnosdb ADD USER guest AS member")
        with self.node.connect(user="guest", password="secret") as guest:
            self.assertEqual([outcome(guest, one) for one in ("SELECT wipe()", "DROP FUNCTION wipe")], ["42501"] * 2)
        self.ours.execute("SELECT wipe()")

    def test_a_dump_has_functions_and_triggers(self):
        self.ours.execute("CREATE DATABASE dumped; CREATE TABLE dumped.t (id int PRIMARY KEY, n int GENERATED ALWAYS AS (id + 1) STORED)")
        self.ours.execute(plpgsql("dumped.twice() RETURNS trigger", "BEGIN NEW.id := NEW.id * 2; RETURN NEW; END"))
        self.ours.execute("CREATE TRIGGER twice BEFORE INSERT ON dumped.t FOR EACH ROW EXECUTE FUNCTION dumped.twice(); INSERT INTO dumped.t VALUES (1)")
        dump = subprocess.check_output([f"{servers.postgres_binaries()}/pg_dump", "-Oxn", "dumped", self.node.url])
        self.ours.execute("DROP DATABASE dumped")
        for url in self.node.url, self.judge_url:
            subprocess.check_output([f"{servers.postgres_binaries()}/psql", "-v", "ON_ERROR_STOP=1", url], input=dump)
        self.each("INSERT INTO dumped.t VALUES (5)", "SELECT * FROM dumped.t ORDER BY id")


class Nodes(PodTest):
    def test_a_trigger_runs_on_other_nodes_and_after_a_kill(self):
        nodes = self.pods(3)
        start(*nodes)
        db = nodes[0].connect()
        db.execute("CREATE TABLE t (id int PRIMARY KEY)")
        db.execute(plpgsql("twice() RETURNS trigger", "BEGIN NEW.id := NEW.id * 2; RETURN NEW; END"))
        db.execute("CREATE TRIGGER twice BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION twice()")
        nodes[1].connect().execute("INSERT INTO t VALUES (1)")
        nodes[2].process.kill()
        nodes[2].process.wait()
        nodes[2].start()
        eventually(lambda: nodes[2].connect().execute("INSERT INTO t VALUES (2) ON CONFLICT DO NOTHING"))
        self.assertEqual(db.execute("SELECT id FROM t ORDER BY id").fetchall(), [(2,), (4,)])


if __name__ == "__main__":
    main()
