"""Migrations lose no acknowledged row: migrations.py CNOSDB_BINARY [TEST…]

`Frameworks` runs those of Django and Alembic beside four writers. `Flyway` needs Maven, which fetches it.
"""

import functools
import itertools
import pathlib
import subprocess
import sys
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import django
import node
import sqlalchemy
from alembic.migration import MigrationContext
from alembic.operations import Operations
from clusters import Cluster, until
from django import conf
from django.db import connection, migrations, models
from django.db.migrations.state import ProjectState
from lent_privileges import outcome
from pods import main
from table_locks import (
    HYPERTABLE,
    MOVE,
    ORDINARY,
    PLAIN,
    SERIES,
    SWAP,
    insert,
)

WRITERS = 4
FLYWAY_PROJECT = """<project><modelVersion>4.0.0</modelVersion><groupId>t</groupId><artifactId>t</artifactId><version>1</version>
<dependencies><dependency><groupId>org.postgresql</groupId><artifactId>postgresql</artifactId><version>42.7.4</version>
</dependency></dependencies></project>"""


class BesideWriters(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1], "postgres = true"))

    def connect(self):
        return self.enterContext(self.node.connect(user="postgres", dbname="postgres"))

    def check(self, migrate):
        def write(db, first):
            for value in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count(first, WRITERS)):
                db.execute(f"BEGIN; {insert(value)}; COMMIT" if first % 2 else insert(value))
                acknowledged.append(value)

        def await_rows():
            count = len(acknowledged) + WRITERS
            until(lambda: len(acknowledged) >= count or any(writer.done() for writer in writers))

        db = self.connect()
        for kind in PLAIN, HYPERTABLE:
            db.execute(f"DROP TABLE IF EXISTS t, flyway_schema_history; CREATE TABLE t {kind}")
            stop, acknowledged = threading.Event(), []
            with ThreadPoolExecutor(WRITERS) as threads:
                writers = [threads.submit(write, self.connect(), first) for first in range(WRITERS)]
                try:
                    await_rows()
                    migrate()
                    await_rows()
                finally:
                    stop.set()
            self.assertEqual([writer.result() for writer in writers], [None] * WRITERS)
            expected = [(f"k{value}", value) for value in sorted(acknowledged)]
            self.assertEqual(outcome(db, "SELECT k, v FROM t ORDER BY v"), expected, kind)


class Frameworks(BesideWriters):
    def test_django_moves_a_column(self):
        def migrate():
            migration, state = migrations.Migration("move", "app"), ProjectState()
            fields = [("k", models.TextField(primary_key=True)), ("v", models.BigIntegerField(null=True))]
            migrations.CreateModel("T", fields, {"db_table": "t"}).state_forwards("app", state)
            migration.operations = [
                migrations.AddField("T", "w", models.BigIntegerField(null=True)),
                migrations.RunPython(lambda apps, _: apps.get_model("app", "T").objects.update(w=models.F("v"))),
                migrations.RemoveField("T", "v"),
                migrations.RenameField("T", "w", "v"),
                migrations.AddIndex("T", models.Index(fields=["v"], name="by_v")),
            ]
            with connection.schema_editor() as editor:
                migration.apply(state, editor)

        address = {"HOST": "127.0.0.1", "PORT": self.node.port, "USER": "postgres", "NAME": "postgres"}
        conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **address}})
        django.setup()
        self.addCleanup(connection.close)
        self.check(migrate)

    def test_alembic_changes_a_type_and_moves_a_column(self):
        def migrate():
            with engine.begin() as db:
                op = Operations(MigrationContext.configure(db))
                op.alter_column("t", "v", type_=sqlalchemy.Integer)
                op.add_column("t", sqlalchemy.Column("w", sqlalchemy.BigInteger))
                op.execute("UPDATE t SET w = v")
                op.drop_column("t", "v")
                op.alter_column("t", "w", new_column_name="v")

        engine = sqlalchemy.create_engine(f"postgresql+psycopg://postgres@127.0.0.1:{self.node.port}/postgres")
        self.addCleanup(engine.dispose)
        self.check(migrate)


class Flyway(BesideWriters):
    def test_flyway_moves_a_column_and_swaps_the_table(self):
        def migrate():
            subprocess.run(command, cwd=folder, check=True)
            self.assertEqual(outcome(self.connect(), "SELECT max(version) FROM flyway_schema_history WHERE success"), [("3",)])

        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "pom.xml").write_text(FLYWAY_PROJECT)
        for version, steps in enumerate([MOVE, SWAP], 2):
            (folder / f"V{version}__change.sql").write_text(";\n".join(steps))
        options = f"url=jdbc:postgresql://127.0.0.1:{self.node.port}/postgres", "user=postgres", "baselineOnMigrate=true"
        command = ["mvn", "-q", "-B", "org.flywaydb:flyway-maven-plugin:9.22.3:migrate", f"-Dflyway.locations=filesystem:{folder}"]
        command += [f"-Dflyway.{option}" for option in options]
        self.check(migrate)


class BesideReaders(unittest.TestCase):
    def test_a_query_does_not_fail_for_the_values_of_a_type_that_was_widened_meanwhile(self):
        server = self.enterContext(node.started(sys.argv[1]))
        db, *readers = (self.enterContext(server.connect()) for _ in range(4))
        for reader in readers:
            # As in PostgreSQL, a prepared statement fails once its result has another type.
            reader.prepare_threshold = None
        with ThreadPoolExecutor(len(readers)) as threads:
            for table in (f"t{number}" for number in range(20)):
                db.execute(f"CREATE TABLE {table} (time timestamptz NOT NULL, v int) WITH (tsdb.hypertable)")
                db.execute(f"INSERT INTO {table} VALUES (now(), 1)")

                def read(reader, table=table):
                    while (found := outcome(reader, f"SELECT max(v) FROM {table}")) == [(1,)]:
                        pass
                    return found

                reads = threads.map(read, readers)
                db.execute(f"ALTER TABLE {table} ALTER v TYPE bigint; INSERT INTO {table} VALUES (now(), 5000000000)")
                self.assertEqual(list(reads), [[(5_000_000_000,)]] * len(readers))


class CutOffWriter(unittest.TestCase):
    def test_a_node_without_the_keeper_fails_a_migration_or_is_refused_after_it(self):
        cluster = self.enterContext(Cluster(sys.argv[1], link=(1e9, 0)))
        keeper, holder, lonely = cluster.add("meta"), cluster.add("data,query"), cluster.add("query")
        db, writer = holder.connect(), lonely.connect()
        tables = {"ordinary": ORDINARY, "series": SERIES}
        for table, kind in tables.items():
            db.execute(f"CREATE TABLE {table} {kind}")
            writer.execute(insert(1, table))
        # A search for a socket can miss it, so only what is known to come from the holder passes.
        keeper.link.is_lost = functools.cache(lambda port: not holder.has_socket(port))
        until(lambda: outcome(writer, "SELECT 1") == "57P03")
        writer.execute("SET consistency = 'any'")
        for value, (first, last) in enumerate([SWAP, MOVE], 2):
            for table in tables:
                db.execute(f"BEGIN; {first}".replace(" t ", f" {table} "))
                writer.execute(insert(value, table))
                self.assertEqual(outcome(db, f"{last}; COMMIT".replace(" t ", f" {table} ")), "40001", (table, first))
                db.execute("ROLLBACK")
        db.execute("; ".join(MOVE).replace(" t ", " series "))
        writer.execute("SET consistency = 'quorum'")
        self.assertEqual(outcome(writer, insert(4, "series")), "57P03")
        for table in tables:
            self.assertEqual(outcome(db, f"SELECT v FROM {table} ORDER BY v"), [(1,), (2,), (3,)])

    def test_a_leader_without_the_keeper_refuses_its_own_rows_after_a_migration(self):
        cluster = self.enterContext(Cluster(sys.argv[1], link=(1e9, 0)))
        keeper, holder, lonely = cluster.add("meta"), cluster.add("query"), cluster.add("data,query")
        db, writer = holder.connect(), lonely.connect()
        db.execute(f"CREATE TABLE t {SERIES}")
        writer.execute(insert(1))
        keeper.link.is_lost = functools.cache(lambda port: not holder.has_socket(port))
        until(lambda: outcome(writer, "SELECT 1") == "57P03")
        writer.execute("SET consistency = 'any'")
        writer.execute(insert(2))
        db.execute("; ".join(MOVE))
        writer.execute("SET consistency = 'quorum'")
        refusal = outcome(writer, insert(3))
        db.execute(insert(4))
        self.assertEqual((refusal, outcome(db, "SELECT v FROM t ORDER BY v")), ("57P03", [(1,), (2,), (4,)]))


class CutOffFromLockTable(unittest.TestCase):
    def setUp(self):
        cluster = self.enterContext(Cluster(sys.argv[1], link=(1e9, 0)))
        self.keeper, self.holder, self.lonely = cluster.add("meta"), cluster.add("query"), cluster.add("data,query")
        self.db = self.holder.connect(options="-c idle_in_transaction_session_timeout=1h")
        self.writer = self.lonely.connect()

    def cut_off(self):
        self.keeper.link.is_lost = functools.cache(lambda port: not self.holder.has_socket(port))

    def reconnect(self):
        self.keeper.link.is_lost = lambda _: False
        until(lambda: outcome(self.writer, "SELECT 1") != "57P03")

    def test_an_update_without_the_keeper_or_the_holder_of_the_lock_fails(self):
        large = "INSERT INTO large SELECT to_timestamp(n), 'other', n FROM generate_series(2, 30000) n"
        for table, kind in ("small", ORDINARY), ("large", ORDINARY), ("series", SERIES), ("hyper", HYPERTABLE):
            with self.subTest(table):
                self.db.execute(f"CREATE TABLE {table} {kind}")
                if table == "large":
                    self.db.execute(large)
                self.writer.execute(insert(1, table))
                read = f"SELECT v FROM {table} WHERE k = 'k1'"
                self.db.execute(f"BEGIN; LOCK TABLE {table}")
                (before,) = self.db.execute(read).fetchone()
                self.cut_off()
                theirs = outcome(self.writer, f"UPDATE {table} SET v = v + 1 WHERE k = 'k1'")
                self.reconnect()
                ours = outcome(self.db, f"UPDATE {table} SET v = {before + 1} WHERE k = 'k1'; COMMIT")
                self.db.execute("ROLLBACK")
                self.assertEqual(self.db.execute(read).fetchone(), (before + [theirs, ours].count(None),))

    def test_a_holder_commits_its_own_writes_and_definitions(self):
        for table, kind in ("ordinary", ORDINARY), ("series", SERIES), ("hyper", HYPERTABLE):
            self.db.execute(f"CREATE TABLE {table} {kind}")
            self.db.execute(f"INSERT INTO {table} (time, k, v) SELECT to_timestamp(n), 'k', n FROM generate_series(9, 20000) n")
            for mode, statements in (
                ("SHARE", insert(1)),
                ("SHARE ROW EXCLUSIVE", "UPDATE t SET v = 2 WHERE v = 1; LOCK t ; DELETE FROM t WHERE v = 9"),
                ("EXCLUSIVE", f"SAVEPOINT s; TRUNCATE t ; ROLLBACK TO s; {insert(3)}"),
                ("EXCLUSIVE", "CREATE INDEX ON t (v); ALTER TABLE t ADD w bigint DEFAULT 1"),
                ("ACCESS EXCLUSIVE", "ALTER TABLE t ALTER w TYPE double precision"),
                ("ACCESS EXCLUSIVE", f"TRUNCATE t ; {insert(4)}"),
            ):
                block = f"BEGIN; LOCK t IN {mode} MODE; {statements}; COMMIT".replace(" t ", f" {table} ")
                self.assertIsNone(outcome(self.db, block), block)
            self.assertEqual(outcome(self.writer, f"SELECT v FROM {table}"), [(4,)])


if __name__ == "__main__":
    main()
