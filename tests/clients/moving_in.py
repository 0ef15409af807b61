"""COPY INTO DATABASE from PostgreSQL, MariaDB and MySQL, and subscriptions to PostgreSQL.

    moving_in.py CNOSDB_BINARY [CLASS]…

The class Kills runs three nodes, and kills one CNOSDB_SUBSCRIPTION_KILLS times (10). FromMysql and FromPostgres18 install their servers by micromamba.
"""

import collections
import concurrent.futures
import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import sys
import unittest

import psycopg
from authorities import Authority
from clusters import Cluster, rows
from old_databases import PASSWORD, Mariadb, Mysql, pgbench, publisher
from pods import eventually, main
from psycopg import errors
from timescale_stand_in import AIR, chunk

LOGIN = "CONNECTION = (password = '{}')".format(PASSWORD.replace("'", "''"))
SAME_TYPES = {
    "boolean": ["t", "f"],
    "smallint": ["-32768", "32767"],
    "integer": ["-2147483648", "2147483647"],
    "bigint": ["-9223372036854775808", "9223372036854775807"],
    "real": ["1e-45", "3.4028235e38", "NaN", "-Infinity"],
    "double precision": ["5e-324", "1.7976931348623157e308", "0.30000000000000004", "-0"],
    "numeric(38,10)": ["-" + "9" * 28 + "." + "9" * 10, "0.0000000001"],
    "numeric": ["1.5000000001", "-1234567890123456789012345678.0123456789"],
    "text": ["", "\\N", "a\tb\r\n\\.\n\b\f\v'\"", "😀 ß"],
    "varchar(3)": ["äöü", " a "],
    "char(2)": ["ab"],
    "bytea": ["\\x", "\\x00ff5c"],
    "date": ["4713-01-01 BC", "5874897-12-31"],
    "time(3)": ["00:00", "23:59:59.999"],
    "timestamp": ["1678-01-01", "2262-01-01 01:02:03.456789"],
    "timestamptz(3)": ["1800-01-01 00:00 Europe/Amsterdam", "2026-10-25 02:30:00.001+02", "2026-10-25 02:30-09:30"],
    "interval": ["-178000000 years", "-1 years 3 days -838:59:59.000001"],
    "uuid": ["ffffffff-ffff-ffff-ffff-ffffffffffff"],
    "json": ['{"b": 1,  "a": "\\n", "b": 2}', "null"],
    "jsonb": ['{"a": [1.10, null, "é"]}'],
    "integer[]": ["{}", "{1,NULL}"],
    "text[]": ['{"a,b","NULL","","\\"\\\\"}'],
    "timestamptz[]": ['{"2026-01-01 00:00+05"}'],
    "mood": ["it's", "sad"],
    "tsvector": ["a b"],
    "tsquery": ["a & b"],
}
CHANGED_TYPES = {
    "inet": ["::1/64"], "cidr": ["10.0.0.0/8"], "macaddr": ["08:00:2b:01:02:03"], "macaddr8": ["08:00:2b:01:02:03:04:05"],
    "money": ["12.5"], "bit(3)": ["101"], "varbit": [""], "timetz": ["10:00+05:30"], "xml": ["<a/>"], "point": ["(1,2)"],
    "line": ["{1,2,3}"], "lseg": ["((0,0),(1,1))"], "box[]": ["{(1,1),(0,0);(2,2),(0,0)}"], "path": ["[(0,0),(1,1)]"],
    "polygon": ["((0,0),(1,1),(1,0))"], "circle": ["<(0,0),1>"], "jsonpath": ["$.a"],
    "int4range": ["[1,5)"], "tstzmultirange": ["{[2026-01-01,)}"], "pg_lsn": ["1/A"], "oid": ["4294967295"], "name": ["n"],
    '"char"': ["c"], "regtype": ["integer"], "int2vector": ["1 2"], "bpchar": ["a"], "interval day": ["3 days"],
    "numeric(50,10)": ["1.5000000001"], "mood[]": ["{sad}"], "positive": ["7"], "pair": ["(1,a)"],
}  # fmt: skip
OWN_TYPES = "CREATE TYPE mood AS ENUM ('sad', 'it''s'); CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE pair AS (a int, b text)"
#: A type, values in MariaDB's SQL, and how they read here.
MARIADB_TYPES = [
    *((f"{name}", {str(n): str(n) for n in (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)}) for name, bits in [("tinyint", 8), ("smallint", 16), ("mediumint", 24), ("int", 32), ("bigint", 64)]),
    *((f"{name} unsigned", {str(2**bits - 1): str(2**bits - 1)}) for name, bits in [("tinyint", 8), ("smallint", 16), ("mediumint", 24), ("int", 32), ("bigint", 64)]),
    ("int(5) zerofill", {"8": "8"}),
    ("decimal(38,2)", {"-" + "9" * 36 + ".99": "-" + "9" * 36 + ".99"}),
    ("decimal(65,10)", {"1.0000000001": "1.0000000001"}),
    ("float", {"1.2345678": "1.2345678", "3.402823466e38": "3.4028235e+38"}),
    ("double", {"1.7976931348623157e308": "1.7976931348623157e+308", "0.1e0 + 0.2e0": "0.30000000000000004"}),
    ("bit(64)", {"~0": str(2**64 - 1)}),
    ("bit(1)", {"1": "1"}),
    ("char(3) CHARACTER SET latin1", {"'é€'": "é€"}),
    ("varchar(9)", {r"'😀\t\n\\N'": "😀\t\n\\N", "''": ""}),
    *((name, {"'a'": "a"}) for name in ("tinytext", "text", "mediumtext", "longtext", "enum('a')", "set('a')")),
    *((name, {"x'00ff'": "\\x00ff"}) for name in ("binary(2)", "varbinary(9)", "tinyblob", "blob", "mediumblob", "longblob")),
    ("date", {"'1000-01-01'": "1000-01-01", "'9999-12-31'": "9999-12-31"}),
    ("datetime(6)", {"'2200-01-01 01:02:03.456789'": "2200-01-01 01:02:03.456789"}),
    ("timestamp(3) NULL", {"'2026-01-01 05:30:00.001'": "2026-01-01 00:00:00.001+00"}),
    ("time(6)", {"'-838:59:58.999999'": "-838:59:58.999999", "'-00:00:01'": "-00:00:01"}),
    ("year", {"2155": "2155"}),
    ("json", {"'[1,  2]'": "[1,  2]"}),
    ("uuid", {"'123e4567-e89b-12d3-a456-426655440000'": "123e4567-e89b-12d3-a456-426655440000"}),
    ("inet6", {"'::1'": "::1"}),
    ("point", {"POINT(1, 2)": "POINT(1 2)"}),
]
SHOP = """CREATE TYPE state AS ENUM ('new', 'paid'); CREATE SEQUENCE tickets INCREMENT 5; SELECT setval('tickets', 40, false);
    CREATE TABLE "Cu""st; omer" (id serial PRIMARY KEY, "e'mail" varchar(40) UNIQUE, tags jsonb, twice int GENERATED ALWAYS AS (id * 2) STORED);
    CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, time timestamptz DEFAULT now(), state state DEFAULT 'new',
        customer int REFERENCES "Cu""st; omer" ON DELETE CASCADE, total numeric(8, 2) CHECK (total > 0));
    CREATE UNIQUE INDEX one_open ON orders (customer) INCLUDE (total) WHERE state = 'new'; CREATE INDEX by_tags ON "Cu""st; omer" USING gin (tags);
    CREATE VIEW paid AS SELECT * FROM orders; COMMENT ON TABLE orders IS 'what''s sold';
    INSERT INTO "Cu""st; omer" ("e'mail") VALUES ('a'), ('b'); INSERT INTO orders (customer, total) VALUES (1, 5)"""


def texts(db, query):
    """Returns the rows of a query as the server writes them, in no order."""
    found = db.execute(query).pgresult
    return collections.Counter(tuple(found.get_value(row, column) for column in range(found.nfields)) for row in range(found.ntuples))


class MoveTest(unittest.TestCase):
    """Each test has a database on both sides, and a connection, all of one name."""

    NODES, SETTINGS, BINARY, VERSION = 1, "", None, None
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.root, cls.cluster = cls.enterClassContext(publisher(version=cls.VERSION)), cls.enterClassContext(Cluster(cls.BINARY or sys.argv[1]))
        cls.tests, cls.address = unittest.defaultTestLoader.getTestCaseNames(cls), f"127.0.0.1:{cls.root.info.port}"
        keys = cls.cluster.folder / "keys"
        keys.write_text(f'password = "{PASSWORD}"')
        settings = f"default_replicas = {cls.NODES}\n[files]\nurls = ['postgres://{cls.address}']\n"
        for number in range(len(cls.tests)):
            settings += f"[connections.d{number}]\nurl = 'postgres://reader@{cls.address}/d{number}'\nkeys_file = '{keys}'\n"
        cls.settings = f"{settings}[stores.archive]\nurl = '{cls.cluster.folder}/archive'\n{cls.SETTINGS}"
        cls.nodes = [cls.cluster.add(settings=cls.settings) for _ in range(cls.NODES)]

    def setUp(self):
        self.name, self.notices = f"d{self.tests.index(self._testMethodName)}", []
        self.root.execute(f"CREATE DATABASE {self.name}")
        self.old = self.enterContext(psycopg.connect(self.root.info.dsn, dbname=self.name, autocommit=True))
        for setting in "TimeZone = 'Asia/Kolkata'", "DateStyle = 'German'", "extra_float_digits = -3", "IntervalStyle = sql_standard":
            self.root.execute(f"ALTER DATABASE {self.name} SET {setting}")
        self.new, self.url = self.connect(self.nodes[-1]), f"postgres://reader@{self.address}/{self.name}"

    def connect(self, node):
        db = node.connect(options=f"-c search_path={self.name}", prepare_threshold=None)
        db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))
        return db

    def copy(self, options=""):
        return self.new.execute(f"COPY INTO DATABASE {self.name} FROM '{self.url}' {LOGIN} WITH ({options})")

    def subscribe(self, publication="ALL TABLES", options=""):
        self.old.execute(f"CREATE PUBLICATION p FOR {publication}")
        self.new.execute(f"CREATE DATABASE IF NOT EXISTS {self.name}")
        self.new.execute(f"CREATE SUBSCRIPTION s CONNECTION '{self.name}' PUBLICATION p {options}")

    def status(self):
        return str([row for row in rows(self.new, "SHOW SOURCES") if self.name in row.values()])

    def assert_equal(self, *tables):
        for table in tables:
            self.assertEqual(texts(self.new, f"SELECT * FROM {table}"), texts(self.old, f"SELECT * FROM {table}"))

    def wait_until(self, is_done):
        def ask():
            with contextlib.suppress(errors.UndefinedTable):
                return is_done()

        try:
            eventually(ask, int(os.environ.get("CNOSDB_WAIT_SECONDS", "90")))
        except AssertionError:
            self.fail(self.status())

    def wait_until_equal(self, *tables, columns="*"):
        self.wait_until(lambda: all(texts(self.new, f"SELECT {columns} FROM {t}") == texts(self.old, f"SELECT {columns} FROM {t}") for t in tables))

    def create_all_types(self):
        columns = ", ".join(f"c{index} {name}" for index, name in enumerate(SAME_TYPES | CHANGED_TYPES))
        self.old.execute(f"{OWN_TYPES}; CREATE TABLE kinds (id serial, ts timestamptz NOT NULL DEFAULT now(), {columns})")

    def insert_all_types(self):
        for row in range(5):
            values = [own[row] if row < len(own) else None for own in (SAME_TYPES | CHANGED_TYPES).values()]
            self.old.execute(f"INSERT INTO kinds VALUES (DEFAULT, DEFAULT{', %s' * len(values)})", values)

    def assert_shop_works(self):
        self.assertEqual(self.new.execute('INSERT INTO "Cu""st; omer" DEFAULT VALUES RETURNING id').fetchone(), (3,))
        self.assertEqual(self.new.execute("INSERT INTO orders (customer) VALUES (3) RETURNING id, state, time IS NULL").fetchone(), (2, "new", False))
        self.assertEqual(self.new.execute("SELECT nextval('tickets'), obj_description('orders'::regclass)").fetchone(), (40, "what's sold"))
        for values, error in ("9, 1", errors.ForeignKeyViolation), ("2, 0", errors.CheckViolation), ("1, 1", errors.UniqueViolation):
            with self.assertRaises(error):
                self.new.execute(f"INSERT INTO orders (customer, total) VALUES ({values})")
        self.new.execute('DELETE FROM "Cu""st; omer"')
        self.assertFalse(texts(self.new, "SELECT * FROM orders"))


class Copies(MoveTest):
    def test_every_type_arrives_equal_and_each_changed_one_is_named(self):
        self.create_all_types()
        self.insert_all_types()
        for options in "", "series = 'kinds(ts)'":
            self.notices.clear()
            self.assertEqual(self.copy(options).rowcount, 5)
            self.assert_equal("kinds")
            named = [name for index, name in enumerate(SAME_TYPES | CHANGED_TYPES) if f'column "c{index}" of type' in str(self.notices)]
            self.assertEqual(named, list(CHANGED_TYPES))
            self.new.execute("DROP TABLE kinds")

    def test_every_type_has_the_same_checksum_on_both_sides(self):
        self.create_all_types()
        self.insert_all_types()
        self.copy("verify")
        self.assertIn('table "kinds": the checksums are equal', self.notices)

    def test_keys_indexes_defaults_and_sequences_work_and_the_rest_is_named(self):
        self.old.execute(SHOP)
        self.assertIn("ON DELETE CASCADE", str(self.copy("preview").fetchall()))
        self.assertNotIn(self.name, str(self.new.execute("SHOW DATABASES").fetchall()))
        self.copy()
        self.assert_equal("orders", '"Cu""st; omer"')
        self.assertRegex("\n".join(self.notices), r"^.*twice.*not generated\n(.*by_tags.*no entries.*\n)?view public.paid is left out$")
        self.assert_shop_works()
        self.assertEqual(self.copy().rowcount, 0)
        self.assertGreater(self.new.execute("SELECT nextval('tickets')").fetchone(), (40,))

    def test_hypertables_stay_and_partitions_become_one_table(self):
        self.old.execute(f"""{AIR}; CREATE TABLE parts (n int) PARTITION BY LIST (n); CREATE TABLE p1 PARTITION OF parts DEFAULT;
            CREATE TABLE log (id serial PRIMARY KEY, ts timestamp, host text); INSERT INTO parts VALUES (1), (1);
            INSERT INTO log (ts, host) VALUES (now(), 'a'), (now(), NULL)""")
        self.assertEqual(self.copy("series = 'log(ts; host)'").rowcount, 76)
        self.assert_equal("air", "parts", "log")
        self.assertRegex(str([self.new.execute(f"SHOW TAG KEYS FROM {table}").fetchall() for table in ("air", "log")]), "Site.*host")

    def test_a_value_that_does_not_fit_stops_the_copy_which_then_resumes(self):
        self.old.execute("""CREATE TABLE a AS SELECT 1 AS n; CREATE TABLE b AS SELECT repeat('x', 99999) AS pad, localtime AS ts FROM generate_series(1, 50);
            INSERT INTO b VALUES ('', '24:00')""")
        with self.assertRaisesRegex(psycopg.DataError, "(?s)column ts.*as_text = 'b."):
            self.copy()
        self.assertEqual(self.new.execute("SELECT state, row_count FROM cnosdb_copies ORDER BY table_name").fetchall(), [("loaded", 1), ("loading", 42)])
        self.assertEqual(self.copy("as_text = 'b.ts'").rowcount, 51)
        self.assert_equal("a", "b")

    def test_all_tables_are_of_one_moment_and_a_copy_can_be_cancelled(self):
        self.old.execute("CREATE TABLE a AS SELECT 1 AS n; CREATE TABLE b AS SELECT 1 AS n")
        waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted"
        with concurrent.futures.ThreadPoolExecutor() as pool, self.old.transaction():
            self.old.execute("LOCK b; UPDATE a SET n = 2; UPDATE b SET n = 2")
            cancelled = pool.submit(self.copy)
            eventually(lambda: self.root.execute(waiting).fetchone() == (1,))
            self.assertTrue(texts(self.connect(self.nodes[0]), "SELECT * FROM pg_stat_progress_copy"))
            self.new.cancel()
            self.assertIsInstance(cancelled.exception(), errors.QueryCanceled)
            copied = pool.submit(self.copy)
            eventually(lambda: self.root.execute(waiting).fetchone() == (2,))
        copied.result()
        self.assertEqual(self.new.execute("SELECT * FROM a, b").fetchall(), [(1, 1)])

    def test_a_table_that_is_rewritten_under_the_snapshot_is_not_copied_empty(self):
        self.old.execute("CREATE TABLE a AS SELECT 1 AS n")
        with concurrent.futures.ThreadPoolExecutor() as pool, self.old.transaction():
            self.old.execute("ALTER TABLE a ALTER n TYPE bigint")
            copied = pool.submit(self.copy)
            eventually(lambda: texts(self.root, "SELECT 1 FROM pg_locks WHERE NOT granted"))
        self.assertIsInstance(copied.exception(), errors.SerializationFailure)

    def test_bad_input_is_refused_and_no_file_has_the_password(self):
        self.old.execute("""CREATE TABLE t (n int); CREATE SCHEMA s; CREATE TABLE s.t (n int);
            CREATE TABLE hidden (n int); ALTER TABLE hidden ENABLE ROW LEVEL SECURITY""")
        self.new.execute(f"CREATE DATABASE {self.name}; CREATE TABLE t (own int PRIMARY KEY); CREATE USER guest; ALTER TENANT cnosdb ADD USER guest AS member")
        for source, said in {
            f"'{self.url}'": "asks for a password",
            f"'{self.url}' CONNECTION = (password = 's3cret')": "authentication failed",
            f"'postgres://reader:s3cret@{self.address}/d'": "without a password",
            f"'postgresql+psycopg://reader:s3cret@{self.address}/d'": "without a password",
            "'user=reader password=s3cret'": "without a password",
            f"'{self.url}?password=s3cret'": "without a password",
            f"'{self.url}?sslmode=verify-full'": "offers no TLS",
            f"'{self.url}x' {LOGIN}": "does not exist",
            f"'postgres://{self.address}'": "names no database",
            f"'mysql://{self.address}/d'": "files.urls",
            f"'{self.name}'": "both of the schemas",
            f"'{self.name}' WITH (tables = 's.*')": "exists here already",
            f"'{self.name}' WITH (tables = 'hidden')": "row-level security",
            f"'{self.name}' WITH (tables = 'x*')": "no table",
            f"'{self.name}' WITH (series = 't(')": "series cannot be",
            f"'{self.name}' WITH (colour = 1)": "unknown option",
        }.items():
            with self.subTest(source):
                with self.assertRaisesRegex(psycopg.Error, said) as refused:
                    self.new.execute(f"COPY INTO DATABASE {self.name} FROM {source}")
                self.assertNotIn("s3cret", str(refused.exception))
        with self.assertRaises(errors.InsufficientPrivilege):
            self.nodes[0].connect(user="guest").execute(f"COPY INTO DATABASE {self.name} FROM '{self.url}' {LOGIN}")
        self.assertEqual(subprocess.run(["grep", "-rls", "s3cret", self.nodes[0].folder], capture_output=True, check=False).stdout, b"")


class Subscriptions(MoveTest):
    def test_every_type_is_followed_also_without_a_key(self):
        self.create_all_types()
        self.old.execute("ALTER TABLE kinds REPLICA IDENTITY FULL")
        self.subscribe()
        self.wait_until_equal("kinds")
        self.insert_all_types()
        self.old.execute("INSERT INTO kinds SELECT * FROM kinds; UPDATE kinds SET id = -id WHERE ctid IN (SELECT min(ctid) FROM kinds GROUP BY id)")
        self.wait_until_equal("kinds")

    def test_random_changes_of_keys_and_large_values_arrive(self):
        self.old.execute("""CREATE TABLE t (a int, b char(5), v int, large text, PRIMARY KEY (a, b)); ALTER TABLE t ALTER large SET STORAGE EXTERNAL;
            CREATE TABLE u (LIKE t INCLUDING ALL); ALTER TABLE u REPLICA IDENTITY FULL""")
        self.subscribe()
        source = random.Random(1)
        for step in range(400):
            table, a, b = source.choice("tu"), source.randrange(9), source.choice(["''", "'x''\\'"])
            insert = f"INSERT INTO {table} VALUES ({a}, {b}, 0, repeat('{step}\t', 2000))"
            changes = [f"UPDATE {table} SET {change} WHERE a = {a}" for change in ("v = v + 1", "a = a + 1", f"b = {b}")]
            with contextlib.suppress(errors.UniqueViolation):
                self.old.execute(source.choice([insert, insert, *changes, f"DELETE FROM {table} WHERE a = {a}"] * 15 + [f"TRUNCATE {table}; {insert}"]))
            if step % 57 == 0:
                self.wait_until_equal("t", "u", columns="a, b::text, v, large")

    def test_new_tables_columns_and_labels_follow_and_a_changed_type_needs_a_new_copy(self):
        self.old.execute("CREATE TYPE e AS ENUM ('b'); CREATE TABLE t (id int PRIMARY KEY, gone int NOT NULL, e e); INSERT INTO t VALUES (1, 1)")
        self.subscribe()
        self.wait_until_equal("t")
        self.old.execute("ALTER TYPE e ADD VALUE 'a' BEFORE 'b'")
        self.old.execute("""INSERT INTO t VALUES (2, 2, 'a'); ALTER TABLE t ADD z text NOT NULL DEFAULT 'o''ld', ADD n int; INSERT INTO t VALUES (3, 3);
            CREATE TABLE late (n int); INSERT INTO late VALUES (1)""")
        self.wait_until_equal("t", "late")
        self.old.execute("ALTER TABLE t DROP gone; INSERT INTO t VALUES (4); INSERT INTO late VALUES (1)")
        self.wait_until_equal("t", "late")
        self.old.execute("ALTER TABLE t ALTER n TYPE text USING 'n'; INSERT INTO t VALUES (5)")
        self.wait_until(lambda: 'column "n"' in self.status())
        self.new.execute("DROP TABLE t")
        self.wait_until_equal("t", "late")

    def test_chunks_go_to_their_hypertable(self):
        self.old.execute(AIR)
        self.subscribe()
        self.wait_until_equal("air")
        self.old.execute(f"{chunk('c2', 2)}; UPDATE air SET v = -v WHERE v < 30; DELETE FROM air WHERE v > 60")
        self.wait_until_equal("air")

    def test_row_filters_and_column_lists_hold_and_a_gap_is_noticed(self):
        self.old.execute("CREATE TABLE t (id int PRIMARY KEY, secret text); INSERT INTO t VALUES (1), (7)")
        self.subscribe("TABLE t (id) WHERE (id > 5)")
        self.wait_until(lambda: self.new.execute("SELECT * FROM t").fetchall() == [(7,)])
        self.old.execute("UPDATE t SET id = 10 - id")
        self.wait_until(lambda: self.new.execute("SELECT * FROM t").fetchall() == [(9,)])
        self.new.execute(f"ALTER SUBSCRIPTION {self.name}.s DISABLE")
        self.old.execute("DELETE FROM t")
        advance = "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM pg_replication_slots WHERE database = current_database() AND NOT active"
        self.wait_until(lambda: texts(self.old, advance))
        self.new.execute(f"ALTER SUBSCRIPTION {self.name}.s ENABLE")
        self.wait_until(lambda: "no longer has the changes" in self.status())

    def test_a_move_ends_with_foreign_keys_and_sequences_and_without_a_slot(self):
        self.old.execute(SHOP)
        self.subscribe()
        with self.assertRaisesRegex(psycopg.Error, "no publication"):
            self.new.execute(f"CREATE SUBSCRIPTION other CONNECTION '{self.name}' PUBLICATION q")
        self.wait_until_equal("orders")
        self.old.execute("""UPDATE "Cu""st; omer" SET tags = '1'; UPDATE orders SET total = 6""")
        self.wait_until_equal("orders")
        with self.assertRaises(errors.ObjectInUse):
            self.copy()
        self.new.execute(f"DROP SUBSCRIPTION {self.name}.s")
        self.assertFalse(texts(self.old, "SELECT 1 FROM pg_replication_slots WHERE database = current_database()"))
        self.assertRaisesRegex(psycopg.Error, "omer.*columns differ", self.copy)
        self.new.execute('DROP TABLE "Cu""st; omer"')
        self.old.execute("ALTER TABLE orders ADD CHECK (total < 99)")
        self.assertEqual(self.copy().rowcount, 2)
        self.assertRaises(errors.CheckViolation, self.new.execute, "UPDATE orders SET total = 99")
        self.assert_shop_works()

    def test_the_names_of_publications_keep_their_commas_quotes_and_blanks(self):
        names = ['"a,b"', '"c "', '"""d"', '"e""f"']
        for at, name in enumerate(names):
            self.old.execute(f"CREATE TABLE t{at} (id int PRIMARY KEY); CREATE PUBLICATION {name} FOR TABLE t{at}")
        self.new.execute(f"CREATE DATABASE IF NOT EXISTS {self.name}")
        self.new.execute(f"CREATE SUBSCRIPTION s CONNECTION '{self.name}' PUBLICATION {', '.join(names)}")
        for value in 1, 2:
            self.old.execute("".join(f"INSERT INTO t{at} VALUES ({value});" for at in range(len(names))))
            self.wait_until_equal("t0", "t1", "t2", "t3")

    def test_a_renamed_label_and_a_replaced_column_stop_the_subscription(self):
        self.old.execute("CREATE TYPE e AS ENUM ('a'); CREATE TABLE t AS SELECT 'a'::e AS e, 1 AS n")
        self.subscribe()
        self.wait_until_equal("t")
        self.old.execute("ALTER TYPE e RENAME VALUE 'a' TO 'z'; INSERT INTO t VALUES ('z')")
        self.wait_until(lambda: "of an enum was renamed" in self.status())
        self.old.execute("ALTER TABLE t DROP n, ADD n int")
        self.wait_until(lambda: "was replaced" in self.status())

    def test_of_equal_rows_without_a_key_the_one_that_was_deleted_goes(self):
        twins = {"numeric": ("1.0", "1.00"), "float8": ("0", "-0"), "interval": ("1 day", "24 hours"), "jsonb": ("1.0", "1.00"), "numeric[]": ("{1.0}", "{1.00}")}
        self.old.execute(f"CREATE TABLE t ({', '.join(f'c{index} {name}' for index, name in enumerate(twins))}); ALTER TABLE t REPLICA IDENTITY FULL")
        for index, values in enumerate(twins.values()):
            self.old.execute(f"INSERT INTO t (c{index}) VALUES (%s), (%s)", values)
        self.subscribe()
        self.wait_until_equal("t")
        self.old.execute("DELETE FROM t WHERE (ctid::text::point)[1]::int % 2 = 1")
        self.wait_until_equal("t")

    def test_many_rows_with_and_without_a_key_are_deleted_together(self):
        self.old.execute("""CREATE TABLE t (a int, b int, note text, PRIMARY KEY (a, b)); CREATE TABLE u (LIKE t); ALTER TABLE u REPLICA IDENTITY FULL;
            INSERT INTO t SELECT least(i % 300, 150), i, (ARRAY['NULL', NULL, '","'])[i % 3 + 1] FROM generate_series(1, 3000) i;
            INSERT INTO u SELECT a, b % 1100, note FROM t, generate_series(1, 2) twice WHERE twice = 1 OR b % 7 = 0""")
        self.subscribe()
        self.wait_until_equal("t", "u")
        self.old.execute("""DELETE FROM t WHERE b % 10 > 0; UPDATE u SET a = a + 1 WHERE b < 20; UPDATE u SET a = a - 1 WHERE b < 10;
            DELETE FROM u WHERE (ctid::text::point)[1]::int % 2 = 1""")
        self.wait_until_equal("t", "u")


class Definitions(MoveTest):
    TABLE = "CREATE TYPE e AS ENUM ('x', 'y'); CREATE TABLE t (id serial PRIMARY KEY, a int, b int, e e[]) {}; INSERT INTO t VALUES (0, 1, 2, '{{x}}')"
    PARTITIONED = TABLE.format("PARTITION BY LIST (id); CREATE TABLE t1 PARTITION OF t DEFAULT")
    VIA_ROOT = "ALL TABLES WITH (publish_via_partition_root)"
    INSERT = "INSERT INTO t (a) VALUES (7)"
    SWAP = "ALTER TABLE t RENAME a TO z; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME z TO b"

    def assert_stops(self, change, reason):
        """No row that follows the change arrives before the table is copied again."""
        before = texts(self.new, "SELECT * FROM t")
        self.old.execute(f"{change}; {self.INSERT}")
        self.wait_until(lambda: reason in self.status())
        self.assertEqual(texts(self.new, "SELECT * FROM t"), before)
        self.new.execute("DROP TABLE t")
        self.wait_until_equal("t")
        self.wait_until(lambda: reason not in self.status())

    def assert_unsent_changes_stop(self, table):
        self.old.execute(table)
        self.subscribe(self.VIA_ROOT)
        self.wait_until_equal("t")
        for change, reason in {
            "ALTER TABLE t ADD c uuid DEFAULT gen_random_uuid(); ALTER TABLE t ALTER c DROP DEFAULT": "was added, and",
            "ALTER TABLE t DROP c, ADD c uuid": "was replaced",
            self.SWAP: "was replaced",
            f"{self.SWAP}; {self.INSERT}; {self.SWAP}": "was replaced",
            "ALTER TABLE t ALTER a TYPE int USING a * 1000": "was altered, and",
            f"ALTER TABLE t ADD d int DEFAULT 1; {self.INSERT}; ALTER TABLE t DROP d, ADD d int": "added twice",
            "ALTER TYPE e RENAME VALUE 'x' TO 'z'; ANALYZE t": "was renamed",
        }.items():
            self.assert_stops(change, reason)

    def test_values_that_change_unsent_stop_a_table(self):
        self.assert_unsent_changes_stop(self.TABLE.format(""))

    def test_values_that_change_unsent_stop_a_partitioned_table(self):
        self.assert_unsent_changes_stop(self.PARTITIONED)
        self.old.execute("CREATE SCHEMA s; CREATE UNLOGGED TABLE s.t2 (LIKE t); INSERT INTO s.t2 VALUES (99)")
        self.assert_stops("ALTER TABLE s.t2 SET LOGGED; ALTER TABLE t ATTACH PARTITION s.t2 FOR VALUES IN (99)", "was attached")
        self.assert_stops("DROP TABLE s.t2", "detached or dropped")

    def test_the_end_of_a_move_counts_rows_and_catches_up_with_constraints(self):
        self.old.execute("CREATE TABLE t (a int DEFAULT 1, b int NOT NULL UNIQUE, c int); INSERT INTO t VALUES (1, 1, 1)")
        self.subscribe()
        self.wait_until(lambda: texts(self.new, "SELECT 1 FROM cnosdb_copies WHERE state = 'indexed'"))
        self.new.execute(f"DROP SUBSCRIPTION {self.name}.s")
        self.old.execute("""ALTER TABLE t ALTER a DROP DEFAULT, ALTER b DROP NOT NULL, ALTER c SET NOT NULL, DROP CONSTRAINT t_b_key;
            INSERT INTO t VALUES (2, 2, 2)""")
        self.assertRaisesRegex(errors.ObjectNotInPrerequisiteState, "1 rows here, and 2", self.copy)
        self.copy("uncounted = 't'")
        self.assertIn('index "t_b_key" stays', str(self.notices))
        self.assertEqual(self.new.execute("INSERT INTO t (c) VALUES (3) RETURNING a, b").fetchone(), (None, None))
        self.assertRaises(errors.NotNullViolation, self.new.execute, "INSERT INTO t VALUES (4, 4)")

    def test_a_changed_publication_stops_its_table(self):
        self.old.execute(self.TABLE.format(""))
        self.subscribe("TABLE t (id, a)")
        self.wait_until_equal("t", columns="a")
        self.assert_stops("ALTER PUBLICATION p SET TABLE t", "publication has changed")
        self.assert_stops("ALTER PUBLICATION p DROP TABLE t; DELETE FROM t; ALTER PUBLICATION p ADD TABLE t", "publication has changed")

    def test_a_rewrite_is_noticed_without_a_later_row_and_at_the_end_of_the_move(self):
        self.old.execute(self.TABLE.format(""))
        self.subscribe()
        self.old.execute(self.INSERT)
        self.wait_until_equal("t")
        self.old.execute("ALTER TABLE t ALTER a TYPE int USING -a")
        self.wait_until(lambda: "rewritten" in self.status())
        self.new.execute(f"DROP SUBSCRIPTION {self.name}.s")
        self.assertIn("was failing", str(self.new.warnings))
        self.assertRaisesRegex(errors.ObjectNotInPrerequisiteState, "rewritten", self.copy)

    def test_usual_migrations_and_maintenance_are_followed(self):
        self.old.execute(self.PARTITIONED)
        self.subscribe(self.VIA_ROOT)
        self.wait_until_equal("t")
        for change in (
            "VACUUM FULL t",
            "ALTER TABLE t ADD c int DEFAULT 5; ALTER TABLE t ALTER c DROP DEFAULT",
            "ALTER TABLE t ADD d float8; UPDATE t SET d = id; ALTER TABLE t ALTER d SET NOT NULL, ALTER d SET DEFAULT random()",
            "CREATE INDEX ON t (a); CREATE TABLE t2 PARTITION OF t FOR VALUES IN (99); ALTER TABLE t DROP b",
            "TRUNCATE t",
        ):
            self.old.execute(change)
            self.old.execute(self.INSERT)
            self.wait_until_equal("t")


class Operations(MoveTest):
    NODES = 3

    def test_expired_rows_are_left_out_and_their_changes_block_nothing(self):
        self.old.execute("""CREATE TABLE keyed (id int PRIMARY KEY, ts timestamptz NOT NULL, v int, large text);
            ALTER TABLE keyed ALTER large SET STORAGE EXTERNAL; CREATE TABLE keyless (LIKE keyed); ALTER TABLE keyless REPLICA IDENTITY FULL;
            INSERT INTO keyed SELECT i, now() - i * interval '1 day', 0, repeat('x', 9999) FROM generate_series(0, 5) i;
            INSERT INTO keyless SELECT * FROM keyed; CREATE TABLE plain AS SELECT * FROM keyed""")
        self.new.execute(f"CREATE DATABASE {self.name} WITH TTL '60h'")
        self.subscribe(options="WITH (series = 'keyed(ts), keyless(ts)')")
        changes = """UPDATE {0} SET v = 1; DELETE FROM {0} WHERE id IN (1, 5); UPDATE {0} SET ts = '2001-01-01' WHERE id = 2;
            INSERT INTO {0} VALUES (6, '2001-01-01'), (7, now())"""
        for change in "SELECT 1", changes:
            for table in "keyed", "keyless":
                self.old.execute(change.format(table))
                self.wait_until_equal(f"{table} WHERE ts > now() - interval '60 hours'")
        self.wait_until_equal("plain")

    def test_parts_that_are_stored_side_by_side_arrive_once_also_after_an_error(self):
        self.old.execute("""CREATE TABLE t AS SELECT now() - i * interval '1 s' AS ts, repeat('x', 99999) AS pad,
            CASE i WHEN 100 THEN 'infinity' ELSE now() END AS until FROM generate_series(1, 250) i""")
        self.assertRaisesRegex(psycopg.DataError, "column until", self.copy, "series = 't(ts)'")
        self.assertEqual(self.copy("series = 't(ts)', as_text = 't.until'").rowcount, 250)
        self.assertEqual(self.new.execute("SELECT state, row_count FROM cnosdb_copies").fetchall(), [("done", 250)])
        self.assert_equal("t")

    def test_a_restored_subscription_goes_on_unless_its_slot_is_ahead(self):
        self.old.execute("CREATE TABLE t (n serial); CREATE TABLE log (ts timestamptz NOT NULL, v int)")
        insert = "INSERT INTO t DEFAULT VALUES; INSERT INTO log VALUES (now())"
        self.subscribe(options="WITH (series = 'log(ts)')")
        self.old.execute(insert)
        self.wait_until_equal("t", "log")
        self.new.execute(f"ALTER SUBSCRIPTION {self.name}.s DISABLE")
        self.connect(self.nodes[0]).execute("BACKUP ALL TO 'archive'")
        self.old.execute(insert)
        (end,) = self.old.execute("SELECT pg_current_wal_lsn()").fetchone()
        for is_ahead in False, True:
            with Cluster(sys.argv[1]) as other:
                self.new = self.connect(other.add(settings=self.settings.replace("default_replicas = 3", "")))
                self.new.execute("RESTORE ALL FROM 'archive'")
                self.new.execute(f"ALTER SUBSCRIPTION {self.name}.s ENABLE")
                if is_ahead:
                    self.wait_until(lambda: "no longer has the changes" in self.status())
                    self.assertEqual(self.new.execute("SELECT n FROM t, log").fetchall(), [(1,)])
                else:
                    self.wait_until_equal("t", "log")
                    self.wait_until(lambda: texts(self.old, f"SELECT 1 FROM pg_replication_slots WHERE database = current_database() AND confirmed_flush_lsn >= '{end}'"))

    def test_postgresql_is_copied_and_followed_over_tls_with_each_kind_of_login(self):
        cluster = self.enterContext(Cluster(sys.argv[1]))
        authority, stranger = Authority(cluster.folder, "authority"), Authority(cluster.folder, "stranger")
        rules = pathlib.Path(self.root.execute("SHOW hba_file").fetchone()[0])
        for setting, file in dict.fromkeys(["ssl_cert_file", "ssl_key_file"], authority.issue("server")).items() | {("ssl_ca_file", authority.file)}:
            shutil.chown(shutil.copy(file, rules.parent / setting), rules.stat().st_uid)
            self.root.execute(f"ALTER SYSTEM SET {setting} = '{setting}'")
        self.root.execute("ALTER SYSTEM SET ssl = on")
        methods, client = ["scram-sha-256", "md5", "password", "cert"], authority.issue("cert")
        settings = f"[connections.stranger]\nurl = '{self.url}'\nca_file = '{stranger.file}'\n"
        for method in methods:
            self.old.execute(f"""SET password_encryption = '{"md5" if method == "md5" else methods[0]}';
                CREATE USER "{method}" REPLICATION PASSWORD $${PASSWORD}$$ IN ROLE pg_read_all_data""")
            rules.write_text(f"hostssl all {method} 127.0.0.1/32 {method}\nhost all {method} 127.0.0.1/32 reject\n{rules.read_text()}")
            login = f"cert_file = '{client}'\nkey_file = '{client}'" if method == "cert" else f"keys_file = '{self.cluster.folder}/keys'"
            name = self.name if method == "cert" else method
            settings += f"[connections.{name}]\nurl = '{self.url.replace('reader', method)}'\nca_file = '{authority.file}'\n{login}\n"
        self.old.execute("CREATE TABLE t AS SELECT 1 AS n; SELECT pg_reload_conf()")
        eventually(lambda: self.old.execute("SHOW ssl").fetchone() == ("on",))
        self.new = self.connect(cluster.add(settings=settings))
        self.assertRaisesRegex(psycopg.Error, "certificate", self.new.execute, "COPY INTO DATABASE d FROM 'stranger'")
        for number, method in enumerate(methods[:3]):
            self.assertEqual(self.new.execute(f"COPY INTO DATABASE copy{number} FROM '{method}'").rowcount, 1)
        self.subscribe()
        self.wait_until_equal("t")
        self.old.execute("INSERT INTO t SELECT generate_series(1, 9999)")
        self.wait_until_equal("t")


class LittleMemory(MoveTest):
    SETTINGS = f"[memory]\nbytes = {128 << 20}"

    def test_tables_and_backlogs_beyond_the_budget_arrive(self):
        insert = "INSERT INTO t (pad) SELECT repeat(md5(i::text), 300) FROM generate_series(1, {}) i"
        self.old.execute(f"CREATE TABLE t (id serial PRIMARY KEY, pad text); {insert.format(15_000)}")
        self.subscribe()
        self.wait_until(lambda: texts(self.new, "SELECT 1 FROM cnosdb_copies"))
        for _ in range(150):
            self.old.execute(insert.format(100))
        self.wait_until_equal("t", columns="max(id)")
        self.wait_until_equal("t", columns="count(*)")

    def test_the_buffers_of_a_copy_count_as_memory_of_queries(self):
        self.old.execute("CREATE TABLE t AS SELECT repeat('x', 40 << 20) AS pad")
        self.assertRaises(errors.OutOfMemory, self.copy)


class Kills(MoveTest):
    NODES = 3
    SUMS = """SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
        (SELECT sum(bbalance) FROM pgbench_branches), (SELECT coalesce(sum(delta), 0) FROM pgbench_history)"""

    def test_the_balances_of_pgbench_are_equal_in_every_query_while_nodes_die(self):
        subprocess.run(pgbench(self.old, "-iq", "--foreign-keys"), check=True, capture_output=True)
        self.old.execute("ALTER TABLE pgbench_accounts DROP filler")
        writer = self.enterContext(subprocess.Popen(pgbench(self.old, "-n", "-c2", "-R50", "-T9999"), stdout=subprocess.DEVNULL))
        self.addCleanup(writer.kill)
        self.subscribe()
        self.wait_until(lambda: texts(self.new, "SELECT 1 FROM cnosdb_copies"))
        for node in self.nodes:
            self.restart(node)
        self.wait_until(lambda: texts(self.new, "SELECT state FROM cnosdb_copies") == {(b"indexed",): 4})
        self.catch_up(lambda: None)
        for kill in range(int(os.environ.get("CNOSDB_SUBSCRIPTION_KILLS", "10"))):
            if kill % 4 == 3:
                self.old.execute("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
            self.restart(self.nodes[kill % 3])
            self.catch_up(lambda: self.assertEqual(len(set(self.new.execute(self.SUMS).fetchone())), 1))
        writer.kill()
        self.wait_until_equal("pgbench_history", "pgbench_tellers", "pgbench_branches", "pgbench_accounts")

    def restart(self, node):
        node.stop()
        node.start()
        self.new = self.connect(node)

    def catch_up(self, check):
        count = "SELECT count(*) FROM pgbench_history"
        wanted = self.old.execute(count).fetchone()
        eventually(lambda: check() or self.new.execute(count).fetchone() > wanted)


class FromPostgres18(MoveTest):
    VERSION = 18

    def test_its_timeout_and_its_new_constraints_stop_no_copy(self):
        self.old.execute("""CREATE TABLE t (room int4range, stay int4range, n int, PRIMARY KEY (room, stay WITHOUT OVERLAPS));
            INSERT INTO t VALUES ('[1,2)', '[1,5)', NULL); ALTER TABLE t ADD CONSTRAINT later NOT NULL n NOT VALID;
            CREATE TABLE many AS SELECT generate_series(1, 500000) AS n""")
        self.old.execute(f"ALTER ROLE reader IN DATABASE {self.name} SET transaction_timeout = 300")
        self.assertEqual(self.copy().rowcount, 500_001)
        self.assertRegex(str(sorted(self.notices)), "NOT VALID, is left out.*WITHOUT OVERLAPS., is left out")

    def test_published_generated_columns_are_followed(self):
        for table, key in ("keyed", "PRIMARY KEY"), ("keyless", ""):
            self.old.execute(f"CREATE TABLE {table} (twice int GENERATED ALWAYS AS (n * 2) STORED, id int {key}, n int)")
            self.old.execute(f"INSERT INTO {table} (id, n) VALUES (1, 1), (2, 2)")
        self.old.execute("ALTER TABLE keyless REPLICA IDENTITY FULL")
        self.subscribe("ALL TABLES WITH (publish_generated_columns = stored)")
        self.wait_until_equal("keyed", "keyless")
        for table in "keyed", "keyless":
            self.old.execute(f"INSERT INTO {table} (id, n) VALUES (3, 3); UPDATE {table} SET n = n + 5; DELETE FROM {table} WHERE id = 1")
        self.wait_until_equal("keyed", "keyless")


class FromMariadb(unittest.TestCase):
    SERVER, TYPES = Mariadb, MARIADB_TYPES

    def test_types_keys_and_counters_arrive_over_tls(self):
        cluster = self.enterContext(Cluster(sys.argv[1]))
        authority, keys = Authority(cluster.folder, "authority"), cluster.folder / "keys"
        own = authority.issue("server")
        old = self.SERVER(cluster.stack, "--default-time-zone=+05:30", f"--ssl-cert={own}", f"--ssl-key={own}")
        columns = ", ".join(f"c{index} {name}" for index, (name, _) in enumerate(self.TYPES))
        values = "), (".join(", ".join([*given, "NULL", "NULL"][row] for _, given in self.TYPES) for row in range(3))
        old.execute(f"""CREATE DATABASE shop CHARACTER SET utf8mb4; USE shop; CREATE TABLE kinds ({columns}); INSERT INTO kinds VALUES ({values});
            CREATE TABLE `a"b` (id serial PRIMARY KEY, name varchar(9) DEFAULT 'it''s' UNIQUE, at datetime DEFAULT now(), FULLTEXT words (name)) AUTO_INCREMENT 7;
            CREATE TABLE child (id bigint unsigned, day date, CONSTRAINT up FOREIGN KEY (id) REFERENCES `a"b` (id) ON DELETE CASCADE);
            INSERT INTO `a"b` (name) VALUES ('a'); INSERT INTO child VALUES (7, '0000-00-00'); CREATE VIEW v AS SELECT 1;
            CREATE USER reader IDENTIFIED BY "{PASSWORD}" REQUIRE SSL; GRANT SELECT ON shop.* TO reader""")
        keys.write_text(f'password = "{PASSWORD}"')
        url = f"mysql://reader@127.0.0.1:{old.port}/shop"
        settings = f"[files]\nurls = ['mysql://127.0.0.1:{old.port}']\n[connections.old]\nurl = '{url}'\nkeys_file = '{keys}'\nca_file = '{authority.file}'"
        db, notices = cluster.add(settings=settings).connect(options="-c search_path=shop"), []
        db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        for source, said in (f"'{url}?sslmode=disable' {LOGIN}", "Access denied"), (f"'{url}?sslmode=verify-full' {LOGIN}", "certificate"), ("'old'", "as_text"):
            with self.assertRaisesRegex(psycopg.Error, said):
                db.execute(f"COPY INTO DATABASE shop FROM {source}")
        db.execute("COPY INTO DATABASE shop FROM 'old' WITH (as_text = '*.day')")
        for index, (name, given) in enumerate(self.TYPES):
            with self.subTest(name):
                wanted = [(text.encode(),) for text in given.values()] + [(None,)] * (3 - len(given))
                self.assertEqual(texts(db, f"SELECT c{index} FROM kinds"), collections.Counter(wanted))
        for said in "point becomes text", "time(6) becomes interval", 'index "words" is left out', 'view "v" is left out':
            self.assertIn(said, "\n".join(notices))
        insert = 'INSERT INTO "a""b" DEFAULT VALUES RETURNING id, name, at IS NULL'
        self.assertEqual(db.execute(insert).fetchone(), (8, "it's", False))
        self.assertRaises(errors.UniqueViolation, db.execute, insert)
        db.execute('DELETE FROM "a""b"')
        self.assertFalse(texts(db, "SELECT * FROM child"))
        old.execute(f'ALTER USER reader IDENTIFIED BY "{PASSWORD}" REQUIRE NONE')
        self.assertEqual(db.execute(f"COPY INTO DATABASE plain FROM '{url}' {LOGIN} WITH (tables = 'kinds')").rowcount, 3)


class FromMysql(FromMariadb):
    SERVER = Mysql
    TYPES = (*(one for one in MARIADB_TYPES if one[0] not in ("uuid", "inet6", "json")), ("json", {"'[1,  2]'": "[1, 2]"}))


if __name__ == "__main__":
    main()
