"""A table stays the same object to clients when its rows are copied: table_identity.py CNOSDB_BINARY [TEST…]

`Upgrade` needs 0.5.0 as CNOSDB_LAST_BINARY.
"""

import contextlib
import itertools
import os
import pathlib
import shutil
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
from clusters import last_binary
from log_kit import LogTest, archive, one
from pods import eventually, main

COLUMNS = "at timestamptz NOT NULL, k int NOT NULL, v int CONSTRAINT positive CHECK (v > 0)"
HYPERTABLE = f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY (k, at)) WITH (tsdb.hypertable)"
ORDINARY = f"CREATE TABLE t ({COLUMNS}, n serial, PRIMARY KEY (k, at)) USING heap"
ROWS = "INSERT INTO t (at, k, v) VALUES ('2020-01-01Z', 1, 10), ('2020-01-01Z', 2, 20)"
RETYPE = "ALTER TABLE t ALTER v TYPE bigint USING v + 0"
CONVERT = "SELECT create_hypertable('t', 'at', migrate_data => true, create_default_indexes => false)"
MOVE = "ALTER TABLE t SET SCHEMA other"
CHILD = """CREATE TABLE child (k int, at timestamptz, CONSTRAINT up FOREIGN KEY (k, at) REFERENCES t ON DELETE CASCADE) USING heap;
    INSERT INTO child VALUES (1, '2020-01-01Z')"""
ATTACHMENTS = """CREATE INDEX by_value ON t (v); COMMENT ON TABLE t IS 'whole'; COMMENT ON COLUMN t.v IS 'part';
    CREATE VIEW values_of_t AS SELECT k FROM t; GRANT SELECT ON t TO reader"""
# What a client can find by the OID of a table.
BY_OID = [
    "SELECT oid, relname, reltype, relacl::text FROM pg_class WHERE oid = {0}",
    "SELECT indexrelid FROM pg_index WHERE indrelid = {0}",
    "SELECT oid, conname, conindid FROM pg_constraint WHERE conrelid = {0}",
    "SELECT oid, conname, conindid FROM pg_constraint WHERE confrelid = {0}",
    "SELECT objsubid, description FROM pg_description WHERE objoid = {0}",
    "SELECT classid, objid, refobjsubid FROM pg_depend WHERE refobjid = {0}",
    "SELECT oid, tgname FROM pg_trigger WHERE tgrelid = {0}",
    "SELECT oid, prpubid FROM pg_publication_rel WHERE prrelid = {0}",
    "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relid = {0}",
]


def oid_of(db, name="t"):
    return one(db, f"SELECT '{name}'::regclass::oid::bigint")


def storage_of(db, oid):
    return one(db, f"SELECT relfilenode FROM pg_class WHERE oid = {oid}")


def found_by(db, oid):
    return {query: sorted(db.execute(query.format(oid)), key=repr) for query in BY_OID}


def fetch(db, query):
    return db.execute(query, prepare=False).fetchall()


def connect_to(node, tenant):
    return psycopg.connect(node.url, dbname=tenant, autocommit=True)


class IdentityTest(LogTest):
    def assert_keeps_oid(self, db, statement, name="t"):
        """Runs a statement that must copy a table, and returns the OID that it has before and after."""
        oid = oid_of(db)
        storage = storage_of(db, oid)
        db.execute(statement)
        self.assertEqual(oid_of(db, name), oid)
        self.assertNotEqual(storage_of(db, oid), storage)
        return oid


class PostgresMode(IdentityTest):
    def setUp(self):
        super().setUp()
        (self.node,) = self.cluster()
        self.node.connect().execute("CREATE TENANT plant WITH mode = 'postgresql'")
        self.db = self.enterContext(connect_to(self.node, "plant"))
        self.db.execute("CREATE EXTENSION IF NOT EXISTS timescaledb; CREATE SCHEMA other; CREATE ROLE reader")

    def assert_keeps_everything(self, statement, name="t"):
        before = found_by(self.db, oid_of(self.db))
        oid = self.assert_keeps_oid(self.db, statement, name)
        # A background task records again which columns the view uses.
        with contextlib.suppress(AssertionError):
            eventually(lambda: found_by(self.db, oid) == before)
        self.assertEqual(found_by(self.db, oid), before)
        self.assertEqual(fetch(self.db, f"SELECT k, v FROM {name} ORDER BY k"), [(1, 10), (2, 20)])
        self.assertEqual(one(self.db, f"SELECT {oid}::oid::regclass::text"), name)
        self.assertTrue(one(self.db, f"SELECT has_table_privilege('reader', {oid}::oid, 'SELECT')"))
        self.assertGreater(one(self.db, f"SELECT pg_total_relation_size({oid}::oid)"), 0)
        self.assertEqual(one(self.db, f"SELECT n_live_tup FROM pg_stat_user_tables WHERE relid = {oid}"), 2)
        self.assertEqual(one(self.db, "SELECT count(*) FROM values_of_t"), 2)

    def test_create_hypertable_and_later_rewrites_keep_all_that_hangs_on_the_oid(self):
        self.db.execute(f"{ORDINARY}; {ROWS}; {ATTACHMENTS}; CREATE PUBLICATION p FOR TABLE t")
        self.db.execute("""CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
            CREATE TRIGGER passing BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION pass()""")
        for statement in CONVERT, RETYPE, RETYPE:
            with self.subTest(statement):
                self.assert_keeps_everything(statement)

    def test_set_schema_keeps_the_oids_of_a_table_and_its_sequence(self):
        self.db.execute(f"{ORDINARY}; {ROWS}; {ATTACHMENTS}")
        sequence = oid_of(self.db, "t_n_seq")
        self.assert_keeps_everything(MOVE, "other.t")
        self.assertEqual(one(self.db, f"SELECT nextval({sequence}::oid::regclass)"), 3)

    def test_set_schema_keeps_the_oid_of_a_hypertable(self):
        self.db.execute(f"{HYPERTABLE}; {ROWS}; {ATTACHMENTS}")
        self.assert_keeps_everything(MOVE, "other.t")

    def test_an_index_that_names_the_series_keeps_the_oid(self):
        self.db.execute(f"CREATE TABLE t ({COLUMNS}); {CONVERT}")
        self.assert_keeps_oid(self.db, "CREATE INDEX ON t (k, at)")

    def test_chunks_and_policies_keep_their_names_and_ids(self):
        self.db.execute(f"{HYPERTABLE}; {ROWS}; SELECT add_retention_policy('t', interval '100 years')")
        queries = [
            "SELECT show_chunks('t')::text",
            "SELECT id, associated_table_prefix FROM _timescaledb_catalog.hypertable",
            "SELECT job_id, config::text FROM timescaledb_information.jobs",
            "SELECT compress_chunk(chunk, if_not_compressed => true)::text FROM show_chunks('t') AS chunk",
        ]
        self.db.execute("ALTER TABLE t SET (timescaledb.compress)")
        before = [fetch(self.db, query) for query in queries]
        self.assert_keeps_oid(self.db, RETYPE)
        self.assertEqual([fetch(self.db, query) for query in queries], before)

    def test_results_name_the_same_table_and_row_type(self):
        self.db.execute(f"{HYPERTABLE}; {ROWS}")
        row_type = self.db.execute("SELECT t FROM t").pgresult.ftype(0)
        oid = self.assert_keeps_oid(self.db, RETYPE)
        self.assertEqual(self.db.execute("SELECT v FROM t").pgresult.ftable(0), oid)
        self.assertEqual(self.db.execute("SELECT t FROM t").pgresult.ftype(0), row_type)

    def test_a_restarted_sequence_keeps_its_oid(self):
        self.db.execute(f"{ORDINARY}; {ROWS}")
        oid = oid_of(self.db, "t_n_seq")
        for statement, first in ("ALTER SEQUENCE t_n_seq RESTART 7", 7), ("TRUNCATE t RESTART IDENTITY", 1):
            self.db.execute(statement)
            self.assertEqual(one(self.db, f"SELECT nextval({oid}::oid::regclass)"), first)

    def test_a_rollback_returns_to_the_old_storage_and_a_new_table_gets_a_new_oid(self):
        self.db.execute(f"{HYPERTABLE}; {ROWS}")
        oid = self.assert_keeps_oid(self.db, RETYPE)
        storage = storage_of(self.db, oid)
        self.db.execute("BEGIN")
        self.assert_keeps_oid(self.db, RETYPE)
        self.assert_keeps_oid(self.db, MOVE, "other.t")
        self.db.execute("ROLLBACK")
        self.assertEqual((oid_of(self.db), storage_of(self.db, oid)), (oid, storage))
        self.db.execute(f"DROP TABLE t; {HYPERTABLE}")
        self.assertNotEqual(oid_of(self.db), oid)
        self.assertEqual(fetch(self.db, f"SELECT 1 FROM pg_class WHERE oid = {oid}"), [])

    def test_the_copy_of_a_template_has_oids_of_its_own(self):
        self.db.execute(f"{HYPERTABLE}; {ROWS}")
        oid = self.assert_keeps_oid(self.db, RETYPE)
        self.db.execute("CREATE DATABASE twin TEMPLATE plant")
        twin = self.enterContext(psycopg.connect(self.node.url, dbname="twin", autocommit=True))
        self.assertNotEqual(self.assert_keeps_oid(twin, RETYPE), oid)
        self.assertEqual(one(self.db, f"SELECT n_live_tup FROM pg_stat_user_tables WHERE relid = {oid}"), 2)


class Referenced(IdentityTest):
    def setUp(self):
        super().setUp()
        (self.node,) = self.cluster()
        self.db = self.node.connect()
        self.db.execute(f"{HYPERTABLE}; {ROWS}; {CHILD}")

    def test_a_foreign_key_holds_and_acts_after_its_parent_has_changed_a_type(self):
        keys = "SELECT oid, confrelid, conindid, convalidated FROM pg_constraint WHERE conname = 'up'"
        before = fetch(self.db, keys)
        for statement in RETYPE, "ALTER TABLE t ALTER k TYPE bigint USING k + 0":
            self.assert_keeps_oid(self.db, statement)
            self.assertEqual(fetch(self.db, keys), before)
            self.refused(self.db, "INSERT INTO child VALUES (3, '2020-01-01Z')", "23503")
        self.db.execute("INSERT INTO child VALUES (2, '2020-01-01Z'); DELETE FROM t WHERE k = 1")
        self.assertEqual(fetch(self.db, "SELECT k FROM child"), [(2,)])

    def test_a_conversion_that_leaves_a_row_without_its_parent_is_refused(self):
        self.refused(self.db, "ALTER TABLE t ALTER k TYPE bigint USING k + 1", "23503", '"up"')
        self.refused(self.db, "ALTER TABLE t ALTER k TYPE text", "42804")
        self.assertEqual(fetch(self.db, "SELECT k FROM t ORDER BY k"), [(1,), (2,)])
        self.db.execute("ALTER TABLE t ALTER k TYPE bigint USING k * k")
        self.assertEqual(fetch(self.db, "SELECT k FROM t ORDER BY k"), [(1,), (4,)])

    def test_a_child_that_found_its_parent_in_the_old_storage_does_not_commit(self):
        other = self.node.connect()
        other.execute("BEGIN; INSERT INTO child VALUES (2, '2020-01-01Z')")
        self.db.execute("ALTER TABLE t ALTER k TYPE bigint USING k * k")
        self.refused(other, "COMMIT", "40001")

    def test_the_key_goes_with_its_foreign_keys(self):
        self.assert_keeps_oid(self.db, "ALTER TABLE t DROP CONSTRAINT t_pkey CASCADE")
        self.db.execute("INSERT INTO child VALUES (3, '2020-01-01Z')")


class Lasting(IdentityTest):
    def rewritten(self):
        (node,) = self.cluster()
        db = node.connect()
        db.execute(f"{HYPERTABLE}; {ROWS}")
        return node, db, self.assert_keeps_oid(db, RETYPE)

    def test_tables_that_change_their_kind_or_get_a_key_keep_their_oids(self):
        db = self.cluster()[0].connect()
        row = "INSERT INTO t VALUES (now(), 'a', 1)"
        for kind, key, rows in ("USING series", "time, k", row), ("", "time, k", row), ("", "k", ""):
            db.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t (time timestamptz, k text, v bigint) {kind}; {rows}")
            self.assert_keeps_oid(db, f"ALTER TABLE t ADD PRIMARY KEY ({key})")

    def test_the_oid_outlasts_a_crash(self):
        node, _, oid = self.rewritten()
        node.stop()
        node.start()
        self.assertEqual(self.assert_keeps_oid(node.connect(), RETYPE), oid)

    def test_restored_copies_get_other_oids_and_a_restored_cluster_the_same(self):
        _, db, oid = self.rewritten()
        for statement in "BACKUP ALL TO", "RESTORE DATABASE public AS twin FROM", "RESTORE TABLE public.t AS public.u FROM":
            db.execute(f"{statement} 'archive'")
        self.assertEqual(len({oid, oid_of(db, "twin.t"), oid_of(db, "u")}), 3)
        self.assertEqual(one(db, f"SELECT {oid}::oid::regclass::text"), "t")
        restored = self.cluster()[0].connect()
        restored.execute("RESTORE ALL FROM 'archive' PAUSED")
        self.assertEqual(self.assert_keeps_oid(restored, RETYPE), oid)

    def test_a_stored_backup_has_the_object_id(self):
        shutil.unpack_archive(pathlib.Path(__file__).parent / "fixtures/object-ids.tar.xz", self.store)
        db = self.cluster()[0].connect()
        db.execute("RESTORE ALL FROM 'archive' PAUSED")
        self.assertEqual(fetch(db, "SELECT k, v FROM t ORDER BY k"), [(1, 10), (2, 20)])
        self.assertEqual(oid_of(db), 16_388)
        self.assertNotEqual(storage_of(db, 16_388), 16_388)

    def test_a_standby_has_the_oids_of_its_primary(self):
        _, db, oid = self.rewritten()
        archive(db)
        standby = self.cluster()[0].connect()
        standby.execute("RESTORE ALL FROM 'archive' FOLLOW")
        self.assert_keeps_oid(db, RETYPE)
        eventually(lambda: fetch(standby, f"SELECT relfilenode FROM pg_class WHERE oid = {oid}") == [(storage_of(db, oid),)])
        db.execute("ALTER SYSTEM DEMOTE")
        standby.execute("ALTER SYSTEM PROMOTE")
        self.assertEqual(self.assert_keeps_oid(standby, RETYPE), oid)


def write_families(db, keys, stop, kept):
    """Gives each key a parent and a child, and deletes every second parent. `kept` gets the other keys."""
    while not stop.is_set():
        key = next(keys)
        try:
            db.execute(f"INSERT INTO t VALUES ('2020-01-01Z', {key}, 1)")
            db.execute(f"INSERT INTO child VALUES ({key}, '2020-01-01Z')")
            if key % 2:
                db.execute(f"DELETE FROM t WHERE k = {key}")
            else:
                kept.append(key)
        except (psycopg.errors.SerializationFailure, psycopg.errors.StatementCompletionUnknown, psycopg.errors.LockNotAvailable):
            continue


class Nodes(IdentityTest):
    def test_rewrites_beside_writers_keep_the_oid_and_every_parent(self):
        nodes = self.cluster(3)
        db = nodes[0].connect()
        db.execute("ALTER DATABASE public SET REPLICA 3")
        db.execute(f"{HYPERTABLE}; {ROWS}; {CHILD}")
        oid, keys, stop, kept = oid_of(db), itertools.count(3), threading.Event(), []
        with ThreadPoolExecutor(len(nodes)) as pool:
            runs = [pool.submit(write_families, node.connect(), keys, stop, kept) for node in nodes]
            try:
                for node in nodes:
                    count = len(kept)
                    eventually(lambda count=count: len(kept) > count + 2 or any(run.done() for run in runs))
                    self.assert_keeps_oid(node.connect(), RETYPE)
            finally:
                stop.set()
                for run in runs:
                    run.result()
        self.assertEqual({oid_of(node.connect()) for node in nodes}, {oid})
        parents, children = ({key for (key,) in db.execute(f"SELECT k FROM {table}")} for table in ("t", "child"))
        self.assertEqual((set(kept) - children, children - parents), (set(), set()))


class Upgrade(IdentityTest):
    def test_rewrites_keep_the_oid_at_each_step_of_a_rolling_upgrade(self):
        nodes = self.cluster(3, binary=last_binary())
        db = nodes[0].connect()
        db.execute("ALTER DATABASE public SET REPLICA 3")
        db.execute(f"{HYPERTABLE}; {ROWS}; {CHILD}; COMMENT ON TABLE t IS 'whole'")
        for node in nodes:
            node.stop(signal.SIGTERM)
            node.binary = os.path.abspath(sys.argv[1])
            node.start()
            db = node.connect()
            self.assert_keeps_oid(db, RETYPE)
            for other in (each.connect() for each in nodes):
                self.assertEqual(oid_of(other), oid_of(db))
                self.assertEqual(fetch(other, "SELECT k, v FROM t ORDER BY k"), [(1, 10), (2, 20)])
                self.assertEqual(one(other, "SELECT obj_description('t'::regclass, 'pg_class')"), "whole")
                self.refused(other, "INSERT INTO child VALUES (3, '2020-01-01Z')", "23503")
                other.execute("INSERT INTO child VALUES (2, '2020-01-01Z')")


if __name__ == "__main__":
    main()
