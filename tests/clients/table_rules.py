"""Checks, retention, triggers and generated columns hold on every way in, and in every copy of their table.

    table_rules.py CNOSDB_BINARY [CLASS]…
"""

import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import node
import psycopg
import requests
import subscriptions
from hypertables import outcome
from pods import eventually, main

SERIES = "CREATE TABLE s (v DOUBLE CHECK (v > 0), n BIGINT, TAGS(k)) WITH (drop_after = '100 years', chunk_interval = '1 day')"
# It counts each call, and refuses the number 13.
TRIGGERED = """
CREATE TABLE calls (event text) USING heap;
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF TG_OP = 'INSERT' THEN IF NEW.n = 13 THEN RAISE EXCEPTION 'unlucky'; END IF; END IF;
  INSERT INTO d.calls VALUES (TG_OP); RETURN NULL;
END $$;
CREATE TABLE h (time timestamptz, k text, n int, twice int GENERATED ALWAYS AS (n * 2) STORED, PRIMARY KEY (time, k)) USING heap;
CREATE TRIGGER each_row AFTER INSERT OR UPDATE OR DELETE ON h FOR EACH ROW EXECUTE FUNCTION note();
INSERT INTO h VALUES (to_timestamp(1), 'a', 1);
SELECT create_hypertable('h', 'time', migrate_data => true);
CREATE TRIGGER emptied AFTER TRUNCATE ON h EXECUTE FUNCTION note()
"""
KINDS = {
    "ordinary": [
        "(a bigint) USING heap", "(time timestamptz, a int) WITH (fillfactor='100')", "(ts date, a int) WITH (tsdb.hypertable = false)",
        "(id serial PRIMARY KEY, time timestamptz)", "(time timestamptz, a text UNIQUE, PRIMARY KEY (time, a))", "(time bigint, at timestamptz)",
        "(a bigint DEFAULT 1)", "(a bigint CHECK (a > 0))", "(a bigint, made timestamp)", "(a date)", "(a bigint NOT NULL)", '(a text COLLATE "C")',
        "(v double, s string)", "(a bigint NULL, b varchar(9))",
    ],
    "series": [
        "(a text, v double, PRIMARY KEY (a)) USING series", "(a text, v double, TAGS(b), PRIMARY KEY (a))", "(a bigint DEFAULT 1 CODEC(DELTA))",
        "(a bytea, TAGS(b))", "(a text, v double, PRIMARY KEY (time, a)) USING series", "(a bigint unsigned) USING series",
        "(time timestamptz, a uuid, v real, PRIMARY KEY (time, a)) USING series", "(a int(11) NOT NULL) USING series",
    ],
    "hypertable": [
        "(ts date, a int) WITH (tsdb.hypertable)", "(time timestamptz, a jsonb)", "(time timestamptz, a int CHECK (a > 0))",
        "(time timestamptz, a int, PRIMARY KEY (time) INCLUDE (a))", "(time timestamptz DEFAULT now(), v double NOT NULL)",
        "(time timestamptz, a uuid, v real, PRIMARY KEY (time, a))",
    ],
    "0A000": ["(a bigint unsigned)"],
    "42703": ["(a text, v double, PRIMARY KEY (time, a))"],
    "42704": ["(a bigint) USING other"],
    "22023": ["(ts date, a int) WITH (tsdb.hypertable, tsdb.other)"],
    "42601": ["(a date, b)", "(a date, TAGS(b)) USING heap"],
}


def column(db, query):
    return [row[0] for row in db.execute(query, prepare=False)]


class OneNode(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1], "[stores.own]\nurl = 'FOLDER/own'"))

    def setUp(self):
        self.db = self.enterContext(self.node.connect())
        for statement in "DROP DATABASE IF EXISTS d", "CREATE DATABASE d", "USE d":
            self.db.execute(statement)

    def write(self, status, lines):
        self.node.post(status, "/write?db=d&precision=s", lines)

    def test_the_first_rule_that_applies_decides_the_kind(self):
        for wanted, rest in ((kind, rest) for kind, rests in KINDS.items() for rest in rests):
            if (kind := outcome(self.db, f"CREATE TABLE t {rest}")) == "CREATE TABLE":
                (text,) = column(self.db, "SHOW CREATE TABLE t; DROP TABLE t")
                kind = "ordinary" if "USING heap" in text else "hypertable" if "hypertable" in text else "series"
            self.assertEqual(kind, wanted, rest)

    def test_tag_and_field_are_names_where_they_can_be(self):
        self.db.execute("CREATE TABLE s (v DOUBLE, TAGS(k)); CREATE TABLE o (id int PRIMARY KEY)")
        self.db.execute("ALTER TABLE s ADD tag text, ADD FIELD date date, ADD TAG n bigint, DROP FIELD v")
        self.db.execute("ALTER TABLE o ADD tag text, ADD field date NOT NULL; ALTER TABLE o DROP field CASCADE")
        self.assertEqual([column(self.db, f"DESCRIBE TABLE {name}") for name in "so"], [["time", "k", "text", "date", "n"], ["id", "tag"]])

    def test_sessions_add_columns_side_by_side(self):
        self.db.execute("CREATE TABLE s (v DOUBLE, TAGS(k))")
        with ThreadPoolExecutor(8) as pool:
            results = set(pool.map(lambda at: outcome(self.enterContext(self.node.connect()), f"ALTER TABLE d.s ADD a{at} DOUBLE, ADD TAG b{at}"), range(16)))
        self.assertEqual(results, {"ALTER TABLE"})

    def test_a_check_refuses_rows_on_every_way_in(self):
        self.db.execute(SERIES)
        self.write(400, "s,k=a v=1 1\ns,k=a v=-1 2\ns,k=b v=2,new=1 3")
        with self.assertRaises(psycopg.errors.CheckViolation), self.db.cursor().copy("COPY s (time, v) FROM STDIN") as copy:
            copy.write("2024-01-01\t-1\n")
        for kind in "CSV", "JSON", "PARQUET":
            place, form = f"'{kind}/'", f"FILE_FORMAT = (type = '{kind}')"
            self.db.execute(f"COPY INTO {place} FROM (SELECT time, k, -v AS v FROM s) {form}")
            self.assertEqual(outcome(self.db, f"COPY INTO s FROM {place} {form}"), "23514", kind)
        self.assertEqual(column(self.db, "SELECT v FROM s ORDER BY v"), [1, 2])

    def test_a_line_with_some_fields_of_a_check_is_refused(self):
        self.db.execute(f"{SERIES}; ALTER TABLE s ADD CHECK (v < n)")
        self.write(204, "s v=1,n=2i 1\ns other=1 1")
        self.write(422, "s v=3 1")

    def test_a_new_rule_waits_for_the_writers_that_do_not_know_it(self):
        self.db.execute(f"{SERIES}; {TRIGGERED}; ALTER TABLE h DISABLE TRIGGER each_row")
        other = self.enterContext(self.node.connect())
        for table, change in ("s", "ADD CHECK (n < 9)"), ("h", "ENABLE TRIGGER each_row"), ("h", "ADD g int GENERATED ALWAYS AS (n) STORED"):
            other.execute(f"BEGIN; INSERT INTO d.{table} (time, k, n) VALUES (now(), 'a', 10)")
            self.assertTrue(node.has_to_wait(self.db, f"ALTER TABLE {table} {change}"), change)
            other.execute("COMMIT")
        for change in "ADD CHECK (n < 50)", "ALTER n TYPE DOUBLE":
            with other.cursor().copy("COPY d.s (time, n) FROM STDIN") as copy:
                self.assertTrue(node.has_to_wait(self.db, f"ALTER TABLE s {change}"), change)
                copy.write("2024-01-01\t1\n")
        self.assertEqual(outcome(self.db, "ALTER TABLE s ADD CHECK (n < 9)"), "23514")

    def test_a_line_waits_for_a_new_check_and_is_then_refused_by_it(self):
        self.db.execute(SERIES)
        self.db.execute("BEGIN; ALTER TABLE s ADD CHECK (n < 9)")
        with ThreadPoolExecutor(1) as pool:
            written = pool.submit(self.write, 400, "s n=10i 1")
            eventually(lambda: column(self.db, "SELECT pid FROM pg_locks WHERE NOT granted"))
            self.db.execute("COMMIT")
            written.result()

    def test_a_new_type_keeps_nanoseconds_and_takes_lines(self):
        self.node.post(204, "/write?db=d", "s,k=01 v=1i,u=18446744073709551615u 1\ns,k=1 v=2i 1")
        self.db.execute("ALTER DATABASE d SET TTL '36500d'")
        self.assertEqual(outcome(self.db, "ALTER TABLE s ALTER k TYPE BIGINT USING k::bigint"), "23505")
        self.db.execute("ALTER TABLE s ALTER v SET CODEC(DELTA); ALTER TABLE s ALTER v TYPE DOUBLE")
        self.node.post(204, "/write?db=d", "s,k=01 v=1.5 1")
        self.assertEqual(self.db.execute("SELECT v, u FROM s ORDER BY k").fetchall(), [(1.5, 2**64 - 1), (2, None)])

    def test_a_view_keeps_the_nanoseconds_of_dropped_chunks(self):
        self.node.post(204, "/write?db=d", "s v=1 1")
        self.db.execute("CREATE MATERIALIZED VIEW daily AS SELECT time_bucket('1 day', time) AS day, max(time) FROM s GROUP BY 1")
        self.assertEqual(self.db.execute("SELECT drop_chunks('s', INTERVAL '1 year')").rowcount, 1)
        self.assertEqual(self.db.execute("SELECT max > day FROM daily").fetchall(), [(True,)])

    def test_lines_fire_triggers_and_rewrites_and_expiry_do_not(self):
        self.db.execute(TRIGGERED)
        self.write(400, "h,k=a n=2i,twice=0i 2\nh,k=a n=13i 3")
        self.db.execute("ALTER TABLE h ADD r float8 DEFAULT random(), ADD g int GENERATED ALWAYS AS (n + 1) STORED")
        self.db.execute("ALTER TABLE h ALTER r TYPE text")
        self.assertEqual(self.db.execute("SELECT twice, g FROM h ORDER BY n").fetchall(), [(2, 2), (4, 3)])
        self.db.execute("SELECT drop_chunks('h', older_than => now()); TRUNCATE h")
        self.assertEqual(column(self.db, "SELECT * FROM calls ORDER BY 1"), ["INSERT", "INSERT", "TRUNCATE"])

    def test_a_request_whose_trigger_never_ends_can_be_killed(self):
        self.db.execute(TRIGGERED.replace("RAISE EXCEPTION 'unlucky'", "LOOP PERFORM pg_sleep(0.1); END LOOP"))
        running = "SELECT query_id FROM information_schema.queries WHERE query_text LIKE 'INSERT%'"
        with ThreadPoolExecutor(1) as pool:
            answer = pool.submit(requests.post, f"{self.node.http}/write?db=d", b"h,k=a n=13i", timeout=120)
            eventually(lambda: column(self.db, running))
            self.db.execute(f"KILL QUERY {column(self.db, running)[0]}")
            self.assertIn("57014", answer.result().text)

    def test_dumps_and_backups_keep_the_rules(self):
        def definitions():
            return [column(self.db, f"SHOW CREATE TABLE d.{name}") for name in "sh"]

        self.db.execute(f"{SERIES}; {TRIGGERED}; INSERT INTO s VALUES (now(), 'a', 1, 1); ALTER TABLE s ADD CHECK (n > 1) NOT VALID")
        before, script = definitions(), ";".join(line for line in column(self.db, "SHOW DDL") if '"d"' in line or "FUNCTION" in line)
        self.assertRegex(str(before[0]), "v. > 0.*100 years.*NOT VALID")
        dumped = subprocess.run(["pg_dump", "--no-owner", "--schema=d", self.node.url], check=True, capture_output=True, text=True).stdout
        self.db.execute("BACKUP DATABASE d TO 'own'")
        # Outside of a restore, WITH (tsdb.hypertable) sets columnstore.
        for restore in f"SET cnosdb.restoring = on; {script}", dumped, "RESTORE DATABASE d FROM 'own'":
            self.db.execute("DROP DATABASE d")
            subprocess.run(["psql", "-qXo", "/dev/null", "-v", "ON_ERROR_STOP=1", self.node.url], check=True, input=restore, text=True)
            self.assertEqual(definitions(), before)
        for statement in "RESTORE TABLE d.s AS d.restored FROM 'own'", "CREATE TABLE alike (LIKE s INCLUDING ALL)":
            self.db.execute(statement)
        self.db.execute("SELECT create_hypertable('s', 'time', migrate_data => true)")
        for name in "restored", "alike", "s":
            self.assertEqual(outcome(self.db, f"INSERT INTO {name} (time, k, v) VALUES (now(), 'a', -1)"), "23514", name)
        self.db.execute("RESTORE TABLE d.h AS public.untriggered FROM 'own'")
        self.assertEqual(column(self.db, "INSERT INTO public.untriggered VALUES (now(), 'a', 13) RETURNING twice"), [26])
        self.assertIn("100 years", str(definitions()))


class Receiver(subscriptions.Servers):
    def test_received_rows_meet_the_checks_and_triggers_of_their_table(self):
        self.cloud.execute(f"{SERIES}; {TRIGGERED}")
        self.db.execute("CREATE TABLE s (v DOUBLE, n BIGINT, TAGS(k))")
        self.db.execute("CREATE TABLE h (time timestamptz, k text, n int, twice int, PRIMARY KEY (time, k)) WITH (tsdb.hypertable)")
        self.subscribe("'cloud' WITH (deletes = true)")
        self.db.execute("INSERT INTO s VALUES (now(), 'a', 1, 1), (now(), 'b', -1, 2); INSERT INTO h VALUES (now(), 'a', 2, 0), (now(), 'b', 3, 0)")
        self.drain()
        self.db.execute("DELETE FROM h WHERE n = 3")
        self.drain()
        self.assertEqual((self.numbers("s"), column(self.cloud, "SELECT twice FROM h ORDER BY n")), ([1], [2, 4]))
        self.assertIn("DELETE", column(self.cloud, "SELECT * FROM calls"))

    def test_a_series_table_follows_the_new_types_of_its_sender(self):
        self.db.execute("CREATE TABLE s (n BIGINT, TAGS(k BIGINT)); INSERT INTO s VALUES (now(), 1, 1)")
        self.subscribe()
        self.drain()
        self.db.execute("ALTER TABLE s ALTER n TYPE STRING USING n || ' m', ALTER k TYPE STRING; INSERT INTO s VALUES (now(), 'b', 'far')")
        self.drain()
        self.assertEqual(self.numbers("s"), ["1 m", "far"])

    def test_new_values_of_a_tag_warn_of_views_and_subscribers(self):
        self.db.execute("CREATE TABLE s (n BIGINT, TAGS(k)); CREATE VIEW v AS SELECT k FROM s")
        self.subscribe("'cloud'")
        self.db.execute("ALTER TABLE s ALTER k TYPE text USING upper(k)")
        self.assertRegex(" ".join(self.db.warnings), 'view "v" reads.*subscription "up"')


if __name__ == "__main__":
    main()
