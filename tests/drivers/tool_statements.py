"""What administrators' tools and applications ask beside plain SQL, compared with PostgreSQL.

tool_statements.py CNOSDB_BINARY [CLASS]…
"""

import random
import sys
import unittest
import xml.etree.ElementTree

import node
import psycopg
import servers
import yaml

URLS = {}


def setUpModule():
    URLS["judge"] = unittest.enterModuleContext(servers.postgres())
    mode = unittest.enterModuleContext(node.started(sys.argv[1], "postgres = true\n"))
    URLS["mode"] = f"postgresql://postgres@127.0.0.1:{mode.port}/postgres"
    URLS["default"] = unittest.enterModuleContext(node.started(sys.argv[1])).url


def outcome(db, statement, values=None):
    """Returns the texts of the rows of the last statement, or the SQLSTATE."""
    try:
        cursor = db.execute(statement, values)
    except psycopg.Error as error:
        return error.sqlstate
    while cursor.nextset():
        pass
    result = cursor.pgresult
    return [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)]


def plpgsql(signature, body):
    return f"CREATE FUNCTION {signature} LANGUAGE plpgsql AS $$ {body} $$"


class Beside(unittest.TestCase):
    def setUp(self):
        self.judge, self.mode, self.default = (self.enterContext(psycopg.connect(url, autocommit=True)) for url in URLS.values())

    def alike(self, *statements, everywhere=True):
        for statement in statements:
            wanted = outcome(self.judge, statement)
            for db in (self.mode, self.default) if everywhere else (self.mode,):
                with self.subTest(statement, is_mode=db is self.mode):
                    self.assertEqual(outcome(db, statement), wanted)


class Plans(Beside):
    QUERY = "SELECT n % 3, count(*) FROM generate_series(1, 10) g (n) WHERE n::text <> '<&>' GROUP BY 1"

    def plan(self, db, options, statement=QUERY):
        return db.execute(f"EXPLAIN ({options}) {statement}").fetchall()[-1][-1]

    def test_options_are_accepted_and_refused_as_by_postgresql(self):
        for options in (
            "ANALYZE, BUFFERS", "ANALYSE, COSTS off", "SETTINGS", "ANALYZE, WAL, TIMING false, SUMMARY 0", "SUMMARY", "TIMING off",
            "VERBOSE, FORMAT TEXT", "FORMAT 'yaml', VERBOSE on", "WAL", "TIMING", "FORMAT csv", "COLOUR", "BUFFERS maybe",
            "FORMAT JSON, ANALYZE False, VERBOSE False, COSTS False, TIMING False, BUFFERS False, SUMMARY False, WAL False",
        ):  # fmt: skip
            results = [outcome(db, f"EXPLAIN ({options}) SELECT 1") for db in (self.judge, self.mode, self.default)]
            with self.subTest(options):
                self.assertEqual(len({one if isinstance(one, str) else bool(one) for one in results}), 1, results)

    def test_viewers_find_rows_costs_and_times_in_each_node(self):
        (root,) = self.plan(self.default, "ANALYZE, COSTS, VERBOSE, BUFFERS, FORMAT JSON")
        self.assertEqual(root["Plan"]["Actual Rows"], 3)
        self.assertLessEqual({"Planning Time", "Execution Time"}, set(root))
        waiting = [root["Plan"]]
        while waiting:
            plan = waiting.pop()
            self.assertLessEqual({"Plan Rows", "Total Cost", "Actual Rows", "Actual Loops"}, set(plan), plan)
            self.assertTrue(all(one["Actual Total Time"] <= plan["Actual Total Time"] for one in plan["Plans"]), plan)
            waiting += plan["Plans"]

    def test_yaml_and_xml_hold_the_plan_that_json_does(self):
        def node_types(plan):
            return [plan["Node Type"], *(name for one in plan.get("Plans", []) for name in node_types(one))]

        self.default.execute("CREATE TABLE explained (n int)")
        for statement in self.QUERY, "UPDATE explained SET n = 1 WHERE n < 5":
            document = self.plan(self.default, "FORMAT JSON", statement)
            self.assertEqual(yaml.safe_load(self.plan(self.default, "FORMAT YAML", statement)), document)
            tree = xml.etree.ElementTree.fromstring(self.plan(self.default, "FORMAT XML", statement))
            self.assertEqual([one.text for one in tree.iterfind("{*}Query//{*}Node-Type")], node_types(document[0]["Plan"]))

    def test_a_text_has_a_row_for_each_line_below_the_estimate_that_postgres_fdw_reads(self):
        self.default.execute("CREATE TABLE lined (v DOUBLE, TAGS(k)); INSERT INTO lined VALUES (now(), 'a', 1)")
        cursor = self.default.execute("EXPLAIN ANALYZE SELECT k, max(v + 1) FROM lined GROUP BY k")
        self.assertEqual([column.name for column in cursor.description], ["QUERY PLAN"])
        plan = "|".join(line for (line,) in cursor)
        self.assertRegex(plan, r"^Result  \(cost=0.00..[\d.]+ rows=1 width=\d+\)\|.*\| +TskvScanExec: table=lined[^|]*output_rows=1,")

    def test_a_drawing_has_no_estimate_above_it(self):
        drawing = "\n".join(line for (line,) in self.default.execute("EXPLAIN (FORMAT GRAPHVIZ) SELECT 1"))
        self.assertRegex(drawing, r"^(\s|//.*)*digraph")

    def test_a_plan_in_yaml_takes_parameters(self):
        text = "EXPLAIN (ANALYZE, FORMAT YAML) SELECT * FROM generate_series(1, 10) g (n) WHERE n > %s"
        self.assertEqual(yaml.safe_load(self.default.execute(text, [6]).fetchone()[0])[0]["Plan"]["Actual Rows"], 4)


class Trigrams(Beside):
    def test_functions_operators_and_thresholds_agree_on_random_strings(self):
        draw = random.Random(1)

        def text():
            return "".join(draw.choices("aaabbcA1é水²  -", k=draw.randrange(24)))

        pairs = [(n, text(), text()) for n in range(400)] + [(400, None, "a"), (401, "word", "two words")]
        self.alike("CREATE EXTENSION pg_trgm", "CREATE TABLE pairs (n int, a text, b varchar(30)) USING heap")
        for db in self.judge, self.mode, self.default:
            with db.cursor().copy("COPY pairs FROM STDIN") as copy:
                for pair in pairs:
                    copy.write_row(pair)
        tests = "SELECT a % b, a <% b, a %> b, a <<% b, a %>> b FROM pairs ORDER BY n"
        self.alike(
            "CREATE INDEX ON pairs USING gin (a gin_trgm_ops)",
            "CREATE INDEX ON pairs USING gist (b gist_trgm_ops (siglen = 32))",
            "SELECT similarity(a, b), word_similarity(a, b), public.strict_word_similarity(a, b), show_trgm(a) FROM pairs ORDER BY n",
            "SELECT a <-> b, a <<-> b, a <->> b, a <<<-> b, a <->>> b FROM pairs ORDER BY n",
            "SELECT n FROM pairs ORDER BY b <-> 'two word', n LIMIT 3",
            "SELECT 7 % 2, show_limit()",
            *[tests] * 3,
            "SET pg_trgm.word_similarity_threshold = 0.2",
            "SELECT set_limit(0.125)",
            tests,
            "SET pg_trgm.similarity_threshold = 2",
            "RESET pg_trgm.similarity_threshold",
            "SHOW pg_trgm.similarity_threshold",
        )
        found = [outcome(db, "SELECT n FROM pairs WHERE b %% %s", ["two word"]) for db in (self.mode, self.default)]
        self.assertEqual(found, [[[b"401"]]] * 2)


class Cursors(Beside):
    def test_functions_hand_cursors_to_clients_and_to_each_other(self):
        self.alike(
            plpgsql("counted(n int) RETURNS refcursor", "DECLARE c refcursor; BEGIN OPEN c FOR SELECT generate_series(1, n) AS k; RETURN c; END"),
            plpgsql("named(refcursor) RETURNS refcursor", "BEGIN OPEN $1 FOR EXECUTE 'SELECT $1' USING 'x'::text; RETURN $1; END"),
            plpgsql("bound() RETURNS refcursor", "DECLARE b CURSOR FOR SELECT 7; BEGIN OPEN b; RETURN b; END"),
            plpgsql("several() RETURNS SETOF refcursor", "DECLARE c refcursor; BEGIN FOR n IN 1..2 LOOP c := 'c' || n; OPEN c FOR SELECT n; RETURN NEXT c; END LOOP; END"),
            plpgsql("total(c refcursor) RETURNS int", "DECLARE k int; s int := 0; BEGIN LOOP FETCH c INTO k; EXIT WHEN NOT found; s := s + k; END LOOP; CLOSE c; RETURN s; END"),
            "SELECT named('mine')",
            "FETCH ALL FROM mine",
            "BEGIN", "SELECT named('mine')", "FETCH ALL FROM mine", "SELECT named('mine')", "ROLLBACK",
            "BEGIN", "SELECT * FROM several()", "FETCH c2", "FETCH c1", "SELECT bound()", "FETCH b", "COMMIT",
            "FETCH c1",
            "SELECT total(counted(4))",
            "BEGIN", "DECLARE own CURSOR FOR SELECT 5", "SELECT total('own')", "FETCH own", "ROLLBACK",
            "BEGIN", "DO $$ DECLARE c refcursor := 'kept'; BEGIN OPEN c FOR SELECT 1; END $$", "FETCH kept", "COMMIT",
            "BEGIN", "SAVEPOINT s", "SELECT named('undone')", "ROLLBACK TO s", "FETCH undone", "ROLLBACK",
            "SELECT total(NULL)",
            "DO $$ DECLARE a refcursor; b refcursor; k int; BEGIN OPEN a FOR SELECT 1; b := a; FETCH b INTO k; ASSERT k = 1; END $$",
        )  # fmt: skip

    def test_calls_for_many_rows_need_not_close_their_cursors(self):
        body = "DECLARE c refcursor; k int; BEGIN OPEN c FOR SELECT n; FETCH c INTO k; RETURN k; END"
        self.alike(plpgsql("unclosed(n int) RETURNS int", body), "SELECT sum(unclosed(n::int)) FROM generate_series(1, 70) g (n)")
        # Unlike PostgreSQL, CnosDB accepts the second call, although the cursor of that name is still open.
        self.default.execute(plpgsql("with_name(n int) RETURNS int", body.replace("refcursor", "refcursor := 'own'")))
        self.assertEqual(outcome(self.default, "SELECT sum(with_name(n::int)) FROM generate_series(1, 3) g (n)"), [[b"6"]])


class Statements(Beside):
    def test_definitions_take_the_spellings_of_tools_and_dumps(self):
        self.alike(
            "SET default_with_oids = false",
            "SET default_with_oids = true",
            "CREATE TABLE placed (id int, name text, PRIMARY KEY (id) USING INDEX TABLESPACE pg_default) WITH (OIDS = FALSE) TABLESPACE pg_default",
            "CREATE INDEX ON placed (name) WITH (deduplicate_items = True) TABLESPACE pg_default WHERE id > 0",
            "ALTER TABLE placed SET TABLESPACE pg_default",
            "CREATE FUNCTION swapped(a INOUT int, b IN OUT int) LANGUAGE sql AS 'SELECT b, a'",
            "SELECT * FROM swapped(1, 2)",
            "CREATE FUNCTION written(a anynonarray) RETURNS text LANGUAGE sql AS 'SELECT a::text'",
            "SELECT written(12), written(true)",
            "SELECT written(ARRAY[1])",
            "CREATE TABLE entrance (id int, name text) USING heap",
            plpgsql("routed() RETURNS trigger", "BEGIN EXECUTE 'INSERT INTO placed VALUES ($1.*)' USING NEW; RETURN NULL; END"),
            "CREATE TRIGGER routed BEFORE INSERT ON entrance FOR EACH ROW EXECUTE FUNCTION routed()",
            "INSERT INTO entrance VALUES (1, 'a'), (2, 'a'), (3, 'b')",
            "SELECT * FROM placed ORDER BY id OFFSET (1) ROWS FETCH FIRST (2 - 1) ROWS ONLY",
            "SELECT name FROM placed ORDER BY name FETCH NEXT (1::integer) ROW WITH TIES",
        )

    def test_the_catalog_answers_pgadmin_and_pg_activity(self):
        self.alike(
            "CREATE TYPE mood AS ENUM ('ok')",
            "CREATE FUNCTION listed(varchar, mood, mood[], int[]) RETURNS mood LANGUAGE sql AS 'SELECT $2'",
            "CREATE FUNCTION listed() RETURNS int LANGUAGE sql AS 'SELECT 1'",
            "SELECT oidvectortypes(proargtypes), format_type(prorettype, NULL) FROM pg_proc WHERE proname IN ('listed', 'int4pl') ORDER BY 1",
            "SELECT count(*) FROM pg_database WHERE datname = current_database() AND (oid > 16383 OR datname = 'postgres')",
            "SELECT has_table_privilege('absent.t', 'select') WHERE EXISTS (SELECT 1 FROM pg_class WHERE relname = 'absent')",
            "SELECT count(*), coalesce(sum(size), 0) FROM pg_tablespace t, LATERAL pg_catalog.pg_ls_tmpdir(t.oid) f WHERE spcname <> 'pg_global'",
        )
        self.alike("SET TIME ZONE 'gmt-3'", "SHOW TimeZone", everywhere=False)
        self.assertEqual(outcome(self.mode, "SHOW data_directory"), "42501")
        self.mode.execute("CREATE TABLE filled AS SELECT generate_series(1, 5) AS n")
        self.assertEqual(outcome(self.mode, "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 'filled'"), [[b"5"]])

    def test_what_stays_out_is_refused_as_unsupported_and_keeps_the_connection(self):
        self.alike("CREATE TABLE parent (n int) USING heap", "CREATE TABLE other (n int) USING heap")
        for statement in (
            "CREATE TABLE child (m int) INHERITS (parent)",
            "ALTER TABLE other INHERIT parent",
            "CREATE TABLE documents (body xml) USING heap",
            "SELECT '<a/>'::xml",
            "SELECT xmlelement(name a, 'b')",
            "SELECT xmlparse(document '<a/>') IS DOCUMENT",
            "SELECT xmlconcat('<a/>', '<b/>')",
            "SELECT xpath('/a', query_to_xml('SELECT 1', true, false, ''))",
            "CREATE OPERATOR === (leftarg = int, rightarg = int, function = int4eq)",
            "SELECT lo_from_bytea(0, 'a')",
            "CREATE EXTENSION intarray",
        ):
            self.judge.execute(statement)
            for db in self.mode, self.default:
                with self.subTest(statement):
                    self.assertEqual([outcome(db, statement), outcome(db, "SELECT 1")], ["0A000", [[b"1"]]])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], warnings="ignore")
