"""Search paths, cursors, drops and writes to views have PostgreSQL's effect on three nodes.

    effects.py CNOSDB_BINARY [CLASS]…

Each line of `effects/*.sql` runs on both servers, and each paragraph in a new session on the next node.
A line that ends with `-- refused` runs only here, and must fail with 0A000.
"""

import itertools
import pathlib
import random
import subprocess
import sys
import unittest

import node
import psycopg
import servers
from conformance import SERIES_AS_HEAP
from hypertables import outcome
from pods import PodTest, main, start


def answer(db, statement):
    # A type of the tenant has another OID, and a schema is called a database.
    found = outcome(db, statement, with_types=False)
    return found.replace("DATABASE", "SCHEMA") if found in ("CREATE DATABASE", "DROP DATABASE") else found


class BesidePostgres(PodTest):
    def test_scripts_and_random_moves_of_a_cursor_give_the_same_answers(self):
        pods = self.pods(3)
        start(*pods)
        url, turns = self.enterContext(servers.postgres()), itertools.cycle(pods)
        with psycopg.connect(url, autocommit=True) as judge:
            judge.execute(SERIES_AS_HEAP)
        scripts = [path.read_text() for path in sorted(pathlib.Path(__file__).with_suffix("").glob("*.sql"))]
        for paragraph in "\n".join([*scripts, *random_moves()]).split("\n\n"):
            with next(turns).connect() as ours, psycopg.connect(url, autocommit=True) as judge:
                for line in paragraph.splitlines():
                    with self.subTest(line):
                        self.assertEqual(answer(ours, line), "0A000" if line.endswith("-- refused") else answer(judge, line))


class Dumps(unittest.TestCase):
    def test_postgresql_restores_defaults_checks_and_indexes_that_name_an_enum(self):
        tools = pathlib.Path(servers.postgres_binaries())
        with node.started(sys.argv[1]) as server, server.connect() as db, servers.postgres() as url:
            db.execute("CREATE TYPE state AS ENUM ('new', 'old')")
            db.execute("CREATE TABLE jobs (id int PRIMARY KEY, s state CHECK (s <> 'old'::state), past state[] DEFAULT ARRAY['new'::state])")
            db.execute("CREATE INDEX ON jobs (id) WHERE s = 'new'::state")
            dump = subprocess.check_output([tools / "pg_dump", server.url])
            subprocess.check_output([tools / "psql", "-Xv", "ON_ERROR_STOP=1", url], input=dump)
            with psycopg.connect(url, autocommit=True) as copy:
                self.assertEqual(copy.execute("INSERT INTO jobs VALUES (1) RETURNING past::text").fetchone(), ("{new}",))
                self.assertEqual(answer(copy, "INSERT INTO jobs VALUES (2, 'old')"), "23514")


def random_moves():
    rng = random.Random(1)
    for count in 0, 4, 20_000:
        yield f"DECLARE c{count} SCROLL CURSOR WITH HOLD FOR SELECT g FROM generate_series(1, {count}) g ORDER BY g"
        for _ in range(100):
            near, far = rng.randint(-5, 5), rng.choice([0, 8_192, count, -count])
            counted = [f"{word} {near}" for word in ("", "FORWARD", "BACKWARD", "RELATIVE")]
            direction = rng.choice([*counted, f"ABSOLUTE {near + far}", "NEXT", "PRIOR", "FIRST", "LAST", "ALL", "BACKWARD ALL"])
            verb = "MOVE" if rng.random() < 0.2 or ("ALL" in direction and count > 4) else "FETCH"
            yield f"{verb} {direction} FROM c{count}"


class Alone(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))

    def setUp(self):
        self.db = self.enterContext(self.node.connect())

    def test_a_view_keeps_its_function_under_an_empty_path(self):
        self.db.execute("CREATE FUNCTION one() RETURNS int RETURN 1; CREATE VIEW ones AS SELECT one()")
        self.db.execute("SET search_path = ''")
        self.assertEqual(self.db.execute("TABLE public.ones").fetchall(), [(1,)])

    def test_the_text_of_a_view_has_its_rows_where_names_look_built_in(self):
        self.db.execute("CREATE TABLE one (n int PRIMARY KEY, f float8); INSERT INTO one VALUES (7, 2.54)")
        self.db.execute("CREATE FUNCTION public.nvl(int, int) RETURNS int RETURN 42")
        self.db.execute("CREATE FUNCTION public.round(float8, int) RETURNS int RETURN 42; CREATE TYPE string AS ENUM ('b', 'a')")
        items = ["public.nvl(n, 1) FROM one", "round(f, 1) FROM one", "'a'::public.string < 'b'"]
        for item in [*items, 'count(*) FROM one AS "anti" JOIN one ON true']:
            with self.subTest(item), self.db.transaction(force_rollback=True):
                self.db.execute(f"CREATE VIEW shown AS SELECT {item}")
                (text,) = self.db.execute("SELECT pg_get_viewdef('shown')").fetchone()
                self.assertEqual(self.db.execute(text).fetchall(), self.db.execute("TABLE shown").fetchall())

    def test_the_text_of_a_generated_column_keeps_a_cast_that_matters(self):
        self.db.execute("CREATE TABLE years (d date PRIMARY KEY, a float8 GENERATED ALWAYS AS (date_part('year', d)::float8 / 4) STORED)")
        (text,) = self.db.execute("SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'years'::regclass").fetchone()
        self.db.execute(f"ALTER TABLE years ADD b float8 GENERATED ALWAYS AS ({text}) STORED")
        self.assertEqual(self.db.execute("INSERT INTO years VALUES ('2026-01-01') RETURNING a, b").fetchone(), (506.5, 506.5))

    def test_a_reset_returns_to_the_path_of_the_connection(self):
        with self.node.connect(options="-c search_path=a,b") as db:
            for reset in "RESET search_path", "RESET ALL", "DISCARD ALL":
                for statement in "SET search_path = c", reset:
                    db.execute(statement)
                self.assertEqual(db.execute("SHOW search_path").fetchone(), ("a,b",))

    def test_neither_a_path_nor_a_view_gives_a_privilege(self):
        self.db.execute("CREATE USER ann; CREATE ROLE clerk; GRANT clerk TO ann; CREATE SCHEMA ann")
        self.db.execute("CREATE TABLE ann.pay (id int PRIMARY KEY); CREATE TABLE pay (id int PRIMARY KEY)")
        self.db.execute("CREATE VIEW paid AS SELECT * FROM ann.pay; GRANT ALL ON DATABASE public TO clerk")
        self.db.execute("GRANT USAGE ON SCHEMA ann TO clerk")
        with self.node.connect(user="ann") as ann:
            ann.execute('SET search_path = "$user", public')
            statements = "TABLE pay", "INSERT INTO paid VALUES (1)", "UPDATE paid SET id = 2", "DELETE FROM paid"
            self.assertEqual([answer(ann, one) for one in statements], ["42501"] * 4)
            self.db.execute("GRANT WRITE ON TABLE ann.pay TO clerk")
            self.assertEqual([ann.execute(one).rowcount for one in statements], [0, 1, 1, 1])

    def test_copy_and_the_protocols_prepared_statements_follow_the_path(self):
        self.db.execute("CREATE SCHEMA near; CREATE TABLE notes (id int PRIMARY KEY); SET search_path = near, public")
        with self.db.cursor().copy("COPY notes FROM STDIN") as copy:
            copy.write("1\n")
        with self.db.cursor().copy("COPY notes TO STDOUT") as copy:
            self.assertEqual(list(copy.rows()), [("1",)])
        for count in 1, 0:
            for statement in ["SELECT id FROM notes WHERE id = %s", "UPDATE notes SET id = id WHERE id >= %s"] * 4:
                self.assertEqual(self.db.execute(statement, (1,), prepare=True).rowcount, count)
            with self.node.connect() as other:
                other.execute("CREATE TABLE IF NOT EXISTS near.notes (id int PRIMARY KEY)")

    def test_a_volatile_default_of_copy_sees_the_earlier_rows(self):
        for table, kind in ("tickets", "USING heap"), ("visits", "WITH (tsdb.hypertable)"):
            with self.subTest(kind):
                self.db.execute(f"CREATE TABLE {table} (time timestamptz NOT NULL, n int) {kind}")
                self.db.execute(f"CREATE FUNCTION next_of_{table}() RETURNS int RETURN (SELECT count(*) + 1 FROM {table})")
                self.db.execute(f"ALTER TABLE {table} ALTER n SET DEFAULT next_of_{table}()")
                with self.db.cursor().copy(f"COPY {table} (time) FROM STDIN") as copy:
                    copy.write("2026-01-01\n2026-01-02\n2026-01-03\n")
                self.assertEqual(self.db.execute(f"SELECT n FROM {table} ORDER BY time").fetchall(), [(1,), (2,), (3,)])

    def test_a_prepared_update_follows_its_cursor(self):
        self.db.execute("CREATE TABLE seats (id int PRIMARY KEY, n int); INSERT INTO seats VALUES (1, 0), (2, 0), (3, 0)")
        with self.db.transaction(), self.db.cursor("free") as cursor:
            cursor.execute("SELECT id FROM seats WHERE n = %s ORDER BY id FOR UPDATE", (0,))
            while row := cursor.fetchone():
                self.db.execute("UPDATE seats SET n = %s WHERE CURRENT OF free", (row[0] * 10,), prepare=True)
        self.assertEqual(self.db.execute("SELECT n FROM seats ORDER BY id").fetchall(), [(10,), (20,), (30,)])

    def test_a_cursor_names_its_row_under_a_policy(self):
        self.db.execute("CREATE USER bea; CREATE TABLE desks (id int PRIMARY KEY, owner text); INSERT INTO desks VALUES (1, 'al'), (2, 'bea')")
        self.db.execute("ALTER TABLE desks ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON desks USING (owner = current_user)")
        self.db.execute("GRANT SELECT, UPDATE ON desks TO bea")
        with self.node.connect(user="bea") as bea, bea.transaction():
            bea.execute("DECLARE c CURSOR FOR SELECT id FROM desks FOR UPDATE; MOVE c")
            self.assertEqual(bea.execute("UPDATE desks SET id = id + 1 WHERE CURRENT OF c RETURNING id").fetchall(), [(3,)])
            self.assertEqual(answer(bea, "DELETE FROM desks WHERE CURRENT OF c"), "42501")
            raise psycopg.Rollback

    def test_workers_lock_only_the_rows_that_they_get(self):
        self.db.execute("CREATE TABLE queue (id int PRIMARY KEY); INSERT INTO queue SELECT generate_series(1, 9)")
        take = "SELECT id FROM queue WHERE pg_try_advisory_lock(id) ORDER BY id DESC LIMIT %s"
        workers = [self.enterContext(self.node.connect()) for _ in range(3)]
        self.assertEqual([one.execute(take, (2,)).fetchall() for one in workers], [[(9,), (8,)], [(7,), (6,)], [(5,), (4,)]])

    def test_a_large_cursor_needs_scroll_to_move_backward(self):
        self.db.execute("DECLARE large CURSOR WITH HOLD FOR SELECT repeat('x', 200), g FROM generate_series(1, 10000) g")
        self.assertEqual([answer(self.db, f"MOVE {to} IN large") for to in ("ALL", "PRIOR")], ["MOVE 10000", "55000"])


if __name__ == "__main__":
    main()
