"""PostgreSQL, pg_recvlogical and Debezium subscribe to publications: publications.py CNOSDB_BINARY [TEST…]

`make test-all` runs the class Quick. CNOSDB_FEED_KILLS sets how often `Kills` kills (10). With CNOSDB_SUBSCRIBER=18,
micromamba installs that version of PostgreSQL. `Debezium` installs its jars by pip.
"""

import collections
import contextlib
import datetime
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import unittest

import clusters
import debezium_engine
import feed_kit
import old_databases
import psycopg
import servers
from feed_kit import (
    HYPERTABLE,
    SESSION,
    TABLES,
    TYPED,
    Relay,
    change,
    contents,
    create_tables,
    eventually,
)
from node import refusal


class Publisher(unittest.TestCase):
    node_count, settings, seconds = 1, "", 60

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.nodes = [cls.cluster.add(settings=cls.settings) for _ in range(cls.node_count)]
        cls.relay = Relay(cls.cluster.stack, lambda: [node.url for node in cls.nodes if node.process])
        cls.programs = cls.enterClassContext(old_databases.installed_postgres(os.environ.get("CNOSDB_SUBSCRIBER")))
        settings = ["wal_retrieve_retry_interval=100", "max_sync_workers_per_subscription=8", "wal_receiver_status_interval=1"]
        settings += ["max_logical_replication_workers=10", "max_worker_processes=16", "max_replication_slots=20"]
        cls.subscriber = cls.enterClassContext(servers.postgres(settings=settings, binaries=cls.programs))

    def setUp(self):
        self.nodes[0].connect().execute("DROP PUBLICATION IF EXISTS p; DROP DATABASE IF EXISTS d")
        self.nodes[0].connect().execute(f"CREATE DATABASE d WITH SHARD 2 REPLICA {self.node_count}")
        self.connect()
        self.pg.execute("DROP SCHEMA IF EXISTS d CASCADE; CREATE SCHEMA d")
        self.log_file = pathlib.Path(self.pg.execute("SHOW data_directory").fetchone()[0]).with_name("log")
        self.log_start = self.log_file.stat().st_size

    def tearDown(self):
        self.pg.execute("DROP SUBSCRIPTION IF EXISTS s")
        for (slot,) in self.db.execute("SELECT slot_name FROM pg_replication_slots").fetchall():
            with contextlib.suppress(psycopg.errors.UndefinedObject):
                self.db.execute(f"SELECT pg_drop_replication_slot('{slot}')")

    def connect(self):
        self.db = self.nodes[-1].connect(options=SESSION)
        self.pg = psycopg.connect(self.subscriber, autocommit=True, options="-c search_path=d")
        self.addCleanup(self.pg.close)

    def log(self):
        return self.log_file.read_bytes()[self.log_start :].decode()

    def both(self, statement, own=""):
        self.pg.execute(statement)
        self.db.execute(f"{statement} {own}")

    def create_tables(self):
        for name, (columns, kind) in TABLES.items():
            self.both(f"CREATE TABLE {name} ({columns})", kind)

    def subscribe(self, publication="FOR TABLES IN SCHEMA d", login="user=root"):
        self.db.execute(f"CREATE PUBLICATION p {publication}")
        address = f"host=127.0.0.1 port={self.relay.port} dbname=cnosdb {login}"
        self.pg.execute(f"CREATE SUBSCRIPTION s CONNECTION '{address}' PUBLICATION p")

    def wait(self, ask, wanted=True):
        eventually(ask, wanted, lambda: self.log()[-1500:], self.seconds)

    def assert_arrives(self, tables=TABLES, columns="*"):
        self.wait(lambda: contents(self.pg, tables, columns), contents(self.db, tables, columns))
        self.assertNotRegex(self.log(), "duplicate key|insert_exists|update_missing|update_exists")

    def wait_for_copies(self):
        self.wait(lambda: self.pg.execute("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel").fetchone()[0])

    @contextlib.contextmanager
    def paused(self):
        self.wait_for_copies()
        self.pg.execute("ALTER SUBSCRIPTION s DISABLE")
        self.wait(lambda: self.db.execute("SELECT active FROM pg_replication_slots").fetchall(), [(False,)])
        yield
        self.pg.execute("ALTER SUBSCRIPTION s ENABLE")

    def run_in_cuts(self, *statements):
        for statement in statements:
            self.db.execute(statement)
            self.db.execute("SELECT pg_current_wal_lsn()")

    def recvlogical(self, *arguments):
        command = [f"{self.programs}/pg_recvlogical", "-d", self.nodes[0].url, "-S", "tail", "--no-loop", *arguments]
        return subprocess.run(command, capture_output=True, timeout=60, check=False)

    def tail(self):
        (end,) = self.db.execute("SELECT pg_current_wal_lsn()").fetchone()
        return self.recvlogical("--start", "-f", "-", "-E", end, "-o", "proto_version=1", "-o", "publication_names=p")


class Quick(Publisher):
    def test_postgresql_has_equal_tables_of_every_kind_and_type(self):
        self.create_tables()
        self.both(f"CREATE TABLE a ({TYPED})", "USING heap")
        self.both(f"CREATE TABLE b ({TYPED})", HYPERTABLE)
        change(self.db, 1, 10)
        self.subscribe()
        for key in 1, 2:
            change(self.db, 1 + key, 20)
            for table in "ab":
                feed_kit.insert_typed(self.db, table, key)
            self.assert_arrives([*TABLES, *"ab"])

    def test_pg_recvlogical_gets_each_change_once(self):
        self.db.execute("CREATE TABLE t (s text); CREATE TABLE other (s text); CREATE PUBLICATION p FOR TABLE t")
        self.assertEqual(self.recvlogical("--create-slot", "-P", "pgoutput").stderr, b"")
        words = [b"first", b"second", b"unpublished"]
        for word in words[:2]:
            self.db.execute(f"INSERT INTO t VALUES ('{word.decode()}'); INSERT INTO other VALUES ('unpublished')")
            done = self.tail()
            self.assertEqual(([one for one in words if one in done.stdout], done.returncode), ([word], 0), done.stderr)
        self.assertEqual(self.recvlogical("--drop-slot").returncode, 0)

    def test_a_slot_stops_at_a_revoke_and_misses_nothing_after_a_grant(self):
        self.both("CREATE TABLE t (n int PRIMARY KEY)")
        self.db.execute("CREATE USER ann PASSWORD 'p'; CREATE ROLE r; GRANT r TO ann; GRANT READ ON t TO r")
        with self.assertRaisesRegex(psycopg.OperationalError, "permission denied"):
            self.nodes[0].connect(user="ann", password="p", replication="database")
        self.db.execute("ALTER USER ann REPLICATION; INSERT INTO t VALUES (1)")
        self.subscribe(login="user=ann password=p")
        self.assert_arrives("t")
        self.db.execute("REVOKE READ ON t FROM r; INSERT INTO t VALUES (2)")
        self.wait(lambda: 'permission denied for table t' in self.log())
        self.assertEqual(self.pg.execute("SELECT n FROM t").fetchall(), [(1,)])
        self.db.execute("GRANT READ ON t TO r")
        self.assert_arrives("t")
        self.db.execute("SELECT * FROM pg_create_logical_replication_slot('roots', 'pgoutput')")
        ann = self.nodes[0].connect(user="ann", password="p", replication="database")
        for statement in "DROP_REPLICATION_SLOT roots", "DROP PUBLICATION p", "CREATE PUBLICATION q FOR TABLE d.t":
            self.assertEqual(refusal(ann, statement), "42501")

    def test_publications_are_defined_and_listed_as_in_postgresql(self):
        self.both("CREATE TABLE a (n int PRIMARY KEY); CREATE TABLE b (n int PRIMARY KEY, s text)")
        views = {
            "pg_publication_tables": "*",
            "pg_publication": "pubname, puballtables, pubinsert, pubupdate, pubdelete, pubtruncate",
            "pg_publication_rel": "prrelid::regclass::text",
            "pg_publication_namespace": "count(*)",
        }
        for statement in [
            "CREATE PUBLICATION q FOR TABLE ONLY a WITH (publish = 'insert, delete')",
            "ALTER PUBLICATION q ADD TABLE d.b",
            "ALTER PUBLICATION q RENAME TO p",
            "ALTER PUBLICATION p SET TABLES IN SCHEMA d, TABLE b",
            "ALTER PUBLICATION p DROP TABLES IN SCHEMA d",
        ]:
            self.both(statement)
            for view, columns in views.items():
                self.assertEqual(contents(self.db, [view], columns), contents(self.pg, [view], columns), statement)
        for rest in "q SET TABLE a", "p ADD TABLE b", "p DROP TABLE a", "p ADD TABLE c", "p SET (publish = 'x')", "p RENAME TO p":
            self.assertEqual(*(refusal(db, f"ALTER PUBLICATION {rest}") for db in (self.db, self.pg)), rest)
        self.both("DROP PUBLICATION p")

    def test_an_exported_snapshot_stays_and_a_temporary_slot_goes(self):
        self.db.execute("CREATE TABLE a (n int PRIMARY KEY); CREATE TABLE b (n bigint, TAGS(k)); CREATE PUBLICATION p")
        write = "INSERT INTO a VALUES ({0}); INSERT INTO b VALUES ('202{0}-01-01', 'k', {0})".format
        self.db.execute(write(1))
        with self.assertRaisesRegex(psycopg.OperationalError, "dbname=cnosdb"):
            self.nodes[-1].connect(replication="database", dbname="d")
        self.db.execute("CREATE USER bob PASSWORD 'p' REPLICATION; GRANT member TO bob")
        with self.nodes[-1].connect(replication="database", user="bob", password="p") as bob:
            for number, read in enumerate(["SELECT n FROM d.a", "COPY d.b TO STDOUT"]):
                bob.execute("ROLLBACK; BEGIN")
                bob.execute(f"CREATE_REPLICATION_SLOT bob{number} TEMPORARY LOGICAL pgoutput (SNAPSHOT 'use')")
                self.assertEqual(refusal(bob, read), "42501")
        with self.nodes[-1].connect(replication="database") as sender:
            name = sender.execute("CREATE_REPLICATION_SLOT t TEMPORARY LOGICAL pgoutput").fetchone()[2]
            self.db.execute(write(2))
            with self.db.transaction():
                self.db.execute(f"SET TRANSACTION SNAPSHOT '{name}'")
                self.assertEqual(sorted(contents(self.db, "ab", "n")), ["a (1,)", "b (1,)"])
                self.assertFalse(contents(self.db, "ab", "n", "n = 2"))
                self.nodes[0].connect().execute("TRUNCATE d.a")
                self.assertEqual(self.db.execute("SELECT n FROM a").fetchall(), [])
                self.assertEqual(self.db.execute("SELECT n FROM b").fetchall(), [(1,)])
            for command, sqlstate in {
                "CREATE_REPLICATION_SLOT t LOGICAL pgoutput": "42710",
                "CREATE_REPLICATION_SLOT u LOGICAL wal2json": "0A000",
                "CREATE_REPLICATION_SLOT u PHYSICAL": "0A000",
                'CREATE_REPLICATION_SLOT "U" LOGICAL pgoutput': "42602",
                "START_REPLICATION SLOT t LOGICAL 0/0 (publication_names 'q')": "42704",
                "START_REPLICATION SLOT t LOGICAL FFFFFFFF/0 (publication_names 'p')": "55000",
                "START_REPLICATION SLOT t LOGICAL 0/0 (publication_names 'p": "42601",
            }.items():
                self.assertEqual(refusal(sender, command), sqlstate, command)
            self.assertEqual(refusal(self.db, f"SET TRANSACTION SNAPSHOT '{name}'"), "22023")
        self.wait(lambda: self.db.execute("SELECT * FROM pg_replication_slots").fetchall(), [])


class Thorough(Publisher):
    def test_rows_within_a_microsecond_become_one_and_a_missing_tag_is_empty(self):
        self.pg.execute("CREATE TABLE t (time timestamptz, k text, n bigint, PRIMARY KEY (time, k))")
        self.db.execute("CREATE TABLE t (n bigint, TAGS(k)); INSERT INTO t (time, n) VALUES (1001, 1), (1999, 2)")
        self.subscribe()
        self.wait(lambda: list(contents(self.pg, "t", "k, n")), ["t ('', 2)"])
        self.db.execute("INSERT INTO t (time, n) VALUES (2001, 3), (2999, 4)")
        self.wait(lambda: sorted(contents(self.pg, "t", "k, n")), ["t ('', 2)", "t ('', 4)"])
        self.db.execute("DELETE FROM t WHERE n IN (1, 2, 4)")
        self.wait(lambda: list(contents(self.pg, "t", "k, n")), ["t ('', 3)"])

    def test_a_row_in_the_microsecond_of_an_earlier_deleted_one_is_no_duplicate(self):
        self.pg.execute("CREATE TABLE t (time timestamptz, k text, n bigint, PRIMARY KEY (time, k))")
        self.db.execute("CREATE TABLE t (n bigint, TAGS(k)); INSERT INTO t VALUES (1001, 'a', 1)")
        self.subscribe()
        with self.paused():
            self.run_in_cuts("DELETE FROM t WHERE n = 1", "COMPACT DATABASE d")
            self.nodes[0].stop(signal.SIGTERM)
            self.nodes[0].start()
            self.connect()
            self.run_in_cuts("INSERT INTO t VALUES (1002, 'a', 2)", "INSERT INTO t VALUES (5000, 'a', 3)")
        self.assert_arrives("t", "n")

    def test_a_row_without_a_key_that_is_deleted_just_before_a_new_default_is_found(self):
        self.create_tables()
        self.subscribe()
        self.wait_for_copies()
        for table in "keyless", "events":
            self.db.execute(f"INSERT INTO {table} (time, n) VALUES ('2024-01-01', 1), ('2024-01-02', 2)")
            self.assert_arrives()
            self.pg.execute(add := f"ALTER TABLE {table} ADD extra bigint DEFAULT 7")
            self.db.execute(f"DELETE FROM {table} WHERE n = 1; {add}")
            self.assert_arrives()

    def test_a_dropped_table_sends_its_last_rows_to_whoever_could_read_it_then(self):
        self.db.execute("CREATE USER dora PASSWORD 'p' REPLICATION; CREATE ROLE r; GRANT r TO dora")
        for table in "abc":
            self.both(f"CREATE TABLE {table} (n int PRIMARY KEY)")
            self.db.execute(f"GRANT READ ON {table} TO r")
        self.subscribe("FOR TABLE a, b, c", "user=dora password=p")
        with self.paused():
            self.run_in_cuts("INSERT INTO a VALUES (1)", "DROP TABLE a", "INSERT INTO b VALUES (2)")
            self.run_in_cuts("REVOKE READ ON b FROM r; DROP TABLE b", "INSERT INTO c VALUES (3)")
        self.wait(lambda: 'permission denied for the dropped table "b"' in self.log())
        self.db.execute("ALTER PUBLICATION p SET TABLE c")
        self.wait(lambda: list(contents(self.pg, "abc")), ["a (1,)", "c (3,)"])

    def test_rows_between_a_rewrite_and_a_drop_arrive(self):
        self.create_tables()
        self.db.execute("INSERT INTO hyper VALUES ('2024-01-01', 'a', 1)")
        self.subscribe()
        with self.paused():
            self.run_in_cuts("ALTER TABLE hyper ALTER n TYPE bigint USING n + 0")
            self.run_in_cuts("INSERT INTO hyper VALUES ('2024-01-02', 'a', 2)", "DROP TABLE hyper")
        self.wait(lambda: len(contents(self.pg, ["hyper"])), 2)

    def test_a_rewrite_keeps_the_subscribers_rows_that_have_expired_here(self):
        self.create_tables()
        self.subscribe("FOR TABLE hyper, events")
        with self.paused():
            for table in "hyper", "events":
                self.db.execute(f"INSERT INTO {table} (time, k, n) VALUES ('2020-01-01', 'a', 1), (now(), 'a', 2)")
                self.db.execute(f"SELECT add_retention_policy('{table}', INTERVAL '7 days', schedule_interval => INTERVAL '1s')")
            self.wait(lambda: len(contents(self.db, TABLES)), 2)
        self.db.execute("ALTER TABLE hyper ALTER n TYPE bigint USING n + 1")
        self.wait(lambda: sorted(contents(self.pg, ["hyper"], "n")), ["hyper (1,)", "hyper (3,)"])
        self.assertIn("without TRUNCATE", self.log())
        self.db.execute("ALTER TABLE events ALTER n TYPE bigint USING n + 1")
        self.wait(lambda: '"events" has no key' in self.log())
        self.db.execute("ALTER PUBLICATION p DROP TABLE events; INSERT INTO hyper VALUES (now(), 'b', 4)")
        self.wait(lambda: contents(self.pg, TABLES).total(), 5)

    def test_a_publication_that_came_late_and_a_dropped_database_give_warnings(self):
        self.db.execute("CREATE DATABASE gone; CREATE TABLE gone.t (n int)")
        self.recvlogical("--create-slot", "-P", "pgoutput")
        insert = "INSERT INTO gone.t VALUES (1)"
        self.run_in_cuts(insert, "CREATE PUBLICATION p FOR ALL TABLES", insert, "DROP DATABASE gone")
        self.assertRegex(self.tail().stderr.decode(), '(?s)before it was created.*"gone" was dropped')

    def test_exchanged_keys_equal_rows_enums_and_foreign_keys_cause_no_conflict(self):
        self.both("CREATE TYPE mood AS ENUM ('ok')")
        self.both("CREATE TABLE a (k int PRIMARY KEY, u int UNIQUE, m mood, g int GENERATED ALWAYS AS (u * 2) STORED)")
        self.both("CREATE TABLE b (k int REFERENCES a, n int)")
        fill = "INSERT INTO a VALUES (1, 1, 'ok'), (2, 2, NULL); INSERT INTO b VALUES (1, 1), (1, 1), (2, NULL)"
        self.db.execute(fill)
        self.subscribe("FOR ALL TABLES")
        exchange = "UPDATE a SET u = -u; UPDATE a SET u = 3 + u"
        rewrite = "ALTER TABLE a ALTER m TYPE text USING 'ok'"
        for statement in "SELECT 1", exchange, rewrite, "UPDATE b SET n = 5", f"TRUNCATE a, b; {fill}", "DELETE FROM b; UPDATE a SET k = -k":
            self.db.execute(statement)
            self.assert_arrives("ab")

    def test_new_columns_and_rewrites_beside_writers_keep_the_tables_equal(self):
        self.create_tables()
        self.subscribe(f"FOR TABLE {', '.join(TABLES)}")
        change(self.db, 1, 30)
        for table in TABLES:
            # PostgreSQL would not find a row without a key by a delete that lacks the new column.
            self.assert_arrives()
            self.both(f"ALTER TABLE {table} ADD COLUMN extra bigint DEFAULT 7")
            change(self.db, table, 5)
        with feed_kit.writing(self.nodes):
            self.db.execute("ALTER TABLE events SET (timescaledb.compress_segmentby = 'k')")
            for table in "hyper", "plain":
                self.db.execute(f"ALTER TABLE {table} ALTER n TYPE bigint USING n + 1")
        change(self.db, 2, 10)
        self.assert_arrives()

    def test_a_backlog_survives_a_renamed_publication_and_rows_that_are_gone(self):
        self.both("CREATE TABLE t (time timestamptz, k text, a int, b int NOT NULL, PRIMARY KEY (time, k))", HYPERTABLE)
        self.db.execute("INSERT INTO t VALUES ('2024-01-01', 'x', 1, 1), ('2024-01-01', 'y', 1, 1)")
        self.subscribe()
        self.assert_arrives("t")
        self.pg.execute("ALTER SUBSCRIPTION s DISABLE")
        self.wait(lambda: self.db.execute("SELECT active FROM pg_replication_slots").fetchall(), [(False,)])
        self.db.execute("ALTER PUBLICATION p RENAME TO q; CREATE TABLE unknown_there (n int PRIMARY KEY)")
        for statement in "UPDATE t SET a = 2", "DELETE FROM t WHERE k = 'x'", "SELECT pg_current_wal_lsn()":
            self.db.execute(statement)
        self.db.execute("ALTER PUBLICATION q RENAME TO p")
        self.pg.execute("ALTER SUBSCRIPTION s ENABLE")
        self.assert_arrives("t")

    def test_a_publication_of_inserts_keeps_deleted_rows(self):
        self.both("CREATE TABLE t (k int PRIMARY KEY, n int); INSERT INTO t SELECT 0, 0 WHERE version() LIKE '%CnosDB%'")
        self.subscribe("FOR TABLE t WITH (publish = 'insert')")
        self.assert_arrives("t")
        for statement in "INSERT INTO t VALUES (1, 1), (2, 1)", "UPDATE t SET n = 9", "TRUNCATE t", "INSERT INTO t VALUES (3, 2)":
            self.db.execute(statement)
        self.wait(lambda: sorted(contents(self.pg, "t")), ["t (0, 0)", "t (1, 1)", "t (2, 1)", "t (3, 2)"])
        self.assertEqual(refusal(self.db, "SELECT pg_drop_replication_slot('s')"), "55006")

    def test_a_delete_of_too_many_rows_to_name_sends_the_rest_again(self):
        self.db.execute("CREATE TABLE t (s text, TAGS(k)); INSERT INTO t VALUES (0, 'stays', 'x')")
        self.db.execute("INSERT INTO t (time, k, s) SELECT i, 'goes', 'x' FROM generate_series(0, 1000000) i")
        self.db.execute("CREATE PUBLICATION p FOR TABLE t")
        self.recvlogical("--create-slot", "-P", "pgoutput")
        self.db.execute("DELETE FROM t WHERE k = 'goes'")
        self.wait(lambda: b"stays" in self.tail().stdout)

    def test_pg_dump_writes_publications_that_can_be_restored(self):
        self.db.execute("CREATE TABLE t (n int); CREATE PUBLICATION p FOR TABLE t, TABLES IN SCHEMA d WITH (publish = 'insert')")
        before = self.db.execute("SHOW DDL").fetchall()
        dump = subprocess.check_output([f"{self.programs}/pg_dump", "-s", self.nodes[0].url], text=True)
        self.db.execute("DROP PUBLICATION p")
        self.db.execute("".join(line for line in dump.splitlines() if "PUBLICATION p " in line and line.endswith(";")))
        self.assertEqual(self.db.execute("SHOW DDL").fetchall(), before)


class Overflow(Publisher):
    settings = "[changes]\nbytes_max = 100000\n"

    def test_a_slot_that_is_too_far_behind_is_lost_and_says_so(self):
        self.db.execute("CREATE TABLE t (s text, TAGS(k)); CREATE PUBLICATION p FOR TABLE t")
        self.recvlogical("--create-slot", "-P", "pgoutput")
        self.db.execute("INSERT INTO t (time, s) SELECT i, md5(i::text) FROM generate_series(1, 20000) i; COMPACT DATABASE d")
        self.wait(lambda: self.db.execute("SELECT wal_status FROM pg_replication_slots").fetchall(), [("lost",)])
        self.assertIn(b"can no longer get changes", self.tail().stderr)


class Kills(Publisher):
    node_count = 3

    def reconnects(self):
        with contextlib.suppress(psycopg.OperationalError):
            self.connect()
            return self.pg.execute("SELECT count(received_lsn) > 0 FROM pg_stat_subscription").fetchone()[0]

    def has_crashed(self):
        with contextlib.suppress(psycopg.OperationalError):
            self.pg.execute("SELECT 1")
        return self.pg.closed

    def test_no_row_is_lost_or_doubled_while_both_sides_are_killed(self):
        self.create_tables()
        self.both("CREATE TABLE ticks (time timestamptz NOT NULL, n bigint)", "USING series")
        chance = random.Random(1)
        with feed_kit.writing(self.nodes):
            self.subscribe()
            for number in range(int(os.environ.get("CNOSDB_FEED_KILLS", "10"))):
                self.db.execute(f"INSERT INTO ticks VALUES ('2023-12-20', {number})")
                self.assert_arrives(["ticks"])
                if victim := chance.choice([*self.nodes, None, None]):
                    victim.stop()
                    victim.start()
                else:
                    # PostgreSQL drops the slot of a table's copy before the end of that copy is on its disk.
                    self.wait_for_copies()
                    self.pg.execute("CREATE TABLE flushed (); DROP TABLE flushed")
                    # PostgreSQL then ends all its processes, and recovers as after a crash.
                    os.kill(self.pg.info.backend_pid, signal.SIGKILL)
                    self.wait(self.has_crashed)
                self.wait(self.reconnects)
        self.assert_arrives([*TABLES, "ticks"])


class Debezium(Publisher):
    seconds = 180

    def engine(self, events):
        self.log_file, self.log_start = events.with_name("debezium.log"), 0
        properties = {"publication.name": "p", "database.port": str(self.relay.port), "database.dbname": "cnosdb"}
        return debezium_engine.running(properties | {"converter.schemas.enable": "false"}, events)

    def test_its_snapshot_and_its_stream_rebuild_the_tables_across_a_kill(self):
        events, names = self.cluster.folder / "events", ("series", "hyper", "plain")
        events.touch()

        def read():
            return [event for event in map(json.loads, events.read_text().split("\n")[:-1]) if "op" in event]

        def rebuild():
            tables = {name: {} for name in names}
            for event in (one for one in read() if one["source"]["table"] in names):
                rows, row = tables[event["source"]["table"]], event["after"] or event["before"]
                if event["op"] == "t":
                    rows.clear()
                elif event["op"] == "d":
                    rows.pop((datetime.datetime.fromisoformat(row["time"]), row["k"]), None)
                else:
                    rows[datetime.datetime.fromisoformat(row["time"]), row["k"]] = row["n"], row["s"]
            return collections.Counter((name, *key, *rest) for name in names for key, rest in tables[name].items())

        def stored():
            return collections.Counter((name, *row) for name in names for row in self.db.execute(f"TABLE {name}"))

        create_tables(self.db)
        self.db.execute(f"CREATE TABLE typed ({TYPED}) {HYPERTABLE}")
        feed_kit.insert_typed(self.db, "typed", 1)
        change(self.db, 1, 20)
        with self.engine(events):
            with feed_kit.writing(self.nodes):
                self.wait(lambda: any(event["op"] == "c" for event in read()))
            self.wait(rebuild, stored())
            change(self.db, 2, 10)
        feed_kit.insert_typed(self.db, "typed", 2)
        change(self.db, 3, 20)
        with self.engine(events):
            self.wait(rebuild, stored())
        typed = [{**event["after"], "k": 0} for event in read() if event["source"]["table"] == "typed" and event["after"]]
        self.assertEqual(typed[:2], typed[2:], "the snapshot and the stream give the same values")


if __name__ == "__main__":
    feed_kit.main()
