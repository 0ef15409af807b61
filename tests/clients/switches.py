"""Slots, subscriptions and copies across a switch, and beside a trial cluster: switches.py CNOSDB_BINARY [TEST…]

`make test-all` runs the class Quick.
"""

import contextlib
import itertools
import pathlib
import shutil
import signal

import brokers
import psycopg
import servers
from clusters import rows
from feed_kit import SESSION, TABLES, Relay, change, contents, eventually, main, writing
from log_kit import ARCHIVE, LogTest, archive, one, points
from pyiceberg.table import StaticTable

FOLLOW = "RESTORE ALL FROM 'archive' FOLLOW"
COLUMNS = "time, k, n, s"
ICEBERG = "COPY INTO STORE 'lake' FROM d.hyper FILE_FORMAT = (type = 'ICEBERG')"


def notices(db, statement):
    said = []
    db.add_notice_handler(lambda notice: said.append(notice.message_primary))
    db.execute(statement)
    return "\n".join(said)


class Plant(LogTest):
    """`db` is the primary, which sends tables of every kind to a cloud, and may publish them to PostgreSQL."""

    node_count = 1

    def begin(self, options="WITH (tags = 'site=a')", settings="", binary=None):
        self.stack, self.seeds, self.pg = self.enterContext(contextlib.ExitStack()), itertools.count(), None
        (cloud,) = self.cluster()
        self.cloud, self.uplink = cloud.connect(options=SESSION), Relay(self.stack, lambda: [cloud.http])
        self.cloud.execute("CREATE DATABASE d; CREATE USER edge PASSWORD 'secret'; GRANT owner TO edge")
        (keys := self.folder / "keys").write_text('user = "edge"\npassword = "secret"')
        self.store_settings += brokers.connection("cloud", f"cnosdb://127.0.0.1:{self.uplink.port}", keys_file=keys)
        self.store_settings += f'[stores.lake]\nurl = "{self.folder}/lake"\n{settings}\n'
        self.use(self.cluster(self.node_count, binary=binary))
        self.db.execute(f"CREATE DATABASE d WITH SHARD 2 REPLICA {self.node_count}")
        for name, (columns, kind) in TABLES.items():
            self.db.execute(f"CREATE TABLE {name} ({columns}) {kind}")
        self.db.execute(f"CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'cloud' {options}")

    def resume_copy(self):
        self.wait(lambda: "paused until" in self.pods[0].log())
        self.wait(lambda: self.shown()["state"], "paused")
        self.db.execute("ALTER SYSTEM RESUME")

    def use(self, pods):
        self.pods, self.db = pods, pods[-1].connect(options=SESSION)

    def publish(self):
        settings = ["wal_retrieve_retry_interval=100", "wal_receiver_status_interval=1"]
        url = self.stack.enter_context(servers.postgres(settings=settings))
        self.pg = self.stack.enter_context(psycopg.connect(url, autocommit=True, options="-c search_path=d"))
        self.pg.execute("CREATE SCHEMA d; " + "; ".join(f"CREATE TABLE {name} ({it[0]})" for name, it in TABLES.items()))
        self.db.execute("CREATE PUBLICATION p FOR TABLES IN SCHEMA d")
        port = Relay(self.stack, lambda: [self.pods[-1].url]).port
        address = f"host=127.0.0.1 port={port} dbname=cnosdb user=root"
        self.pg.execute(f"CREATE SUBSCRIPTION s CONNECTION '{address}' PUBLICATION p WITH (copy_data = false)")

    def pg_log(self):
        return pathlib.Path(one(self.pg, "SHOW data_directory")).with_name("log").read_text() if self.pg else ""

    def add_standby(self, binary=None):
        archive(self.db)
        self.standby = self.cluster(self.node_count, binary=binary)
        self.standby[0].connect().execute(FOLLOW)

    def promote(self):
        said, old = notices(self.standby[0].connect(), "ALTER SYSTEM PROMOTE"), self.pods
        self.use(self.standby)
        self.standby = old
        return said

    def switch(self):
        self.db.execute("ALTER SYSTEM DEMOTE")
        return self.promote()

    def follow_successor(self, promotions=1):
        self.wait(lambda: len(points(self.db, "first")), promotions + 1)
        return notices(self.standby[0].connect(), FOLLOW)

    @contextlib.contextmanager
    def destinations_away(self):
        self.pg.execute("ALTER SUBSCRIPTION s DISABLE")
        self.wait(lambda: one(self.pg, "SELECT pid FROM pg_stat_subscription"), None)
        with self.uplink.offline():
            yield
        self.pg.execute("ALTER SUBSCRIPTION s ENABLE")

    def change(self):
        change(self.db, next(self.seeds), 12)

    def insert(self, n, tables=TABLES):
        self.db.execute("; ".join(f"INSERT INTO {name} ({COLUMNS}) VALUES (to_timestamp({n}), 'k{n}', {n}, '')" for name in tables))

    def shown(self, db=None):
        return rows(db or self.db, "SHOW SUBSCRIPTIONS ON d")[0]

    def wait(self, ask, wanted=True):
        eventually(ask, wanted, lambda: (rows(self.db, "SHOW READERS"), self.pg_log()[-1500:]))

    def assert_arrives(self, expected=None):
        for place in filter(None, [self.cloud, self.pg]):
            self.wait(lambda place=place: contents(place, TABLES, COLUMNS), expected or contents(self.db, TABLES, COLUMNS))

    def wait_for_standby(self):
        """Waits until the standby has all rows, and all that the readers still need."""
        standby = self.standby[0].connect(options=SESSION)
        self.wait(lambda: contents(standby, TABLES), contents(self.db, TABLES))
        self.wait(lambda: len(rows(standby, "SHOW READERS")), 1)

    def switch_with_a_backlog(self, meanwhile=lambda: None):
        self.change()
        self.assert_arrives()
        self.wait_for_standby()
        with self.destinations_away():
            self.change()
            # A standby commits these together, and must still know the former value of each.
            self.insert(n := next(self.seeds))
            self.db.execute(f"UPDATE plain SET s = 'updated' WHERE k = 'k{n}'")
            self.db.execute(f"UPDATE plain SET k = 'moved{n}' WHERE k = 'k{n}'")
            meanwhile()
            lsn = one(self.db, "SELECT pg_current_wal_lsn()::text")
            self.assertEqual(self.switch(), "")
            self.assertTrue(one(self.db, f"SELECT pg_current_wal_lsn() > '{lsn}'"))
            self.assertIn("goes on", notices(self.db, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')"))
        self.assert_arrives()
        self.change()
        self.assert_arrives()
        self.assertEqual([self.shown()[name] for name in ("gaps", "last_warning")], ["0", ""])
        self.assertNotRegex(self.pg_log(), "duplicate key|old primary")

    def copy_directory(self):
        """Returns a node that is not started, with a copy of the files of the primary, which is stopped."""
        (copy,), (original,) = self.cluster(), self.pods
        copy.wipe()
        original.stop(signal.SIGTERM)
        shutil.copytree(original.folder / "data", copy.folder / "data")
        return copy

    def restart(self):
        self.pods[0].start()
        self.use(self.pods)


class Quick(Plant):
    def test_unsent_changes_arrive_exactly_once_after_a_switch_and_an_iceberg_copy_goes_on(self):
        self.begin()
        self.publish()
        self.add_standby()
        self.db.execute(ICEBERG)
        standby = self.standby[0].connect()
        self.refused(standby, ICEBERG, "42P07")
        self.switch_with_a_backlog()
        self.db.execute(ICEBERG)
        copied = StaticTable.from_metadata(f"{self.folder}/lake/cnosdb/d/hyper").scan().to_arrow()
        self.assertCountEqual([(row["k"], row["n"]) for row in copied.to_pylist()], self.db.execute("SELECT k, n FROM hyper"))
        self.refused(self.standby[0].connect(), ICEBERG, "42P07")

    def test_destinations_miss_nothing_of_several_switches_during_one_outage(self):
        self.begin()
        self.publish()
        self.add_standby()
        self.change()
        self.assert_arrives()
        self.wait_for_standby()
        with self.destinations_away():
            for promotions in 1, 2:
                self.change()
                self.assertEqual(self.switch(), "")
                self.change()
                self.follow_successor(promotions)
        self.assert_arrives()
        self.wait_for_standby()
        self.assertEqual([self.shown()[name] for name in ("gaps", "last_warning")], ["0", ""])

    def test_an_old_primary_with_a_change_of_its_own_loads_a_backup(self):
        self.begin()
        self.add_standby()
        self.insert(1)
        self.wait_for_standby()
        self.pods[0].stop(signal.SIGTERM)
        self.promote()
        self.wait(lambda: len(points(self.db, "first")), 2)
        (old,) = self.standby
        settings = old.folder / "settings.toml"
        settings.write_text(settings.read_text().replace("[stores.archive]", "[stores.away]"))
        old.start()
        old.connect().execute("CREATE TYPE unarchived AS ENUM ('a')")
        old.stop(signal.SIGTERM)
        settings.write_text(settings.read_text().replace("[stores.away]", "[stores.archive]"))
        old.start()
        self.assertNotIn("no backup is loaded", self.follow_successor())
        self.assertEqual(one(old.connect(), "SELECT count(*) FROM pg_type WHERE typname = 'unarchived'"), 0)

    def test_destinations_that_are_ahead_of_a_promoted_standby_keep_their_rows_and_skip_none(self):
        self.begin("")
        self.add_standby()
        self.publish()
        self.insert(1)
        self.assert_arrives()
        self.wait_for_standby()
        self.standby[0].stop()
        shutil.copytree(self.store / "log", self.folder / "earlier")
        self.insert(2)
        self.assert_arrives()
        self.pods[0].stop()
        shutil.rmtree(self.store / "log")
        (self.folder / "earlier").rename(self.store / "log")
        self.standby[0].start()
        self.promote()
        self.insert(2, ["plain"])
        self.insert(3)
        self.assert_arrives(contents(self.db, TABLES, COLUMNS) | contents(self.pg, TABLES, COLUMNS, "n = 2"))
        self.assertEqual(contents(self.pg, TABLES).total(), 3 * len(TABLES))
        self.assertIn("lost with the old primary", self.shown()["last_warning"])
        self.assertIn("lost with the old primary", self.pg_log())

    def test_a_restored_database_loses_only_a_slot_that_may_send_it_and_says_so(self):
        db = self.cluster()[0].connect()
        db.execute("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
        db.execute("CREATE PUBLICATION p FOR TABLE t")
        db.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        db.execute("BACKUP ALL TO 'archive'")
        db.execute("RESTORE DATABASE public AS e FROM 'archive'")
        self.assertEqual(rows(db, "SHOW READERS")[0]["state"], "active")
        db.execute("CREATE PUBLICATION everything FOR ALL TABLES")
        self.assertIn('slot "s" needs a new copy', notices(db, "RESTORE DATABASE public AS f FROM 'archive'"))

    def test_a_trial_restore_leaves_the_cloud_and_the_broker_to_the_original_until_it_is_resumed(self):
        broker = brokers.Mosquitto(self.enterContext(contextlib.ExitStack()), "unused")
        self.begin(settings=brokers.connection("mqtt", broker.url))
        self.db.execute("CREATE TABLE public.got (n int) USING heap")
        self.db.execute("CREATE SOURCE public.m FROM 'mqtt' INTO public.got WITH (topic = t, format = csv)")
        self.wait(lambda: rows(self.db, "SHOW SOURCES")[0]["state"], "running")
        self.insert(1)
        self.db.execute("BACKUP ALL TO 'archive'")
        self.db.execute("UPDATE hyper SET n = 2; DELETE FROM plain")
        self.db.execute("ALTER SOURCE public.m DISABLE")
        broker.send("t", map(str, range(20)))
        (pod,) = self.cluster()
        trial = pod.connect()
        self.assertIn('source "m" of cnosdb.public is paused', notices(trial, "RESTORE ALL FROM 'archive'"))
        self.assertEqual([rows(trial, "SHOW SOURCES")[0]["state"], self.shown(trial)["state"]], ["paused", "paused"])
        trial.execute("ALTER SOURCE public.m DISABLE")
        trial.execute("DROP SOURCE public.m")
        self.db.execute("ALTER SOURCE public.m ENABLE")
        self.wait(lambda: one(self.db, "SELECT count(DISTINCT n) FROM public.got"), 20)
        self.assert_arrives()
        self.assertEqual(rows(trial, "SHOW READERS"), [])
        self.pods[0].stop()
        trial.execute("ALTER SYSTEM RESUME")
        self.wait(lambda: one(self.cloud, "SELECT n FROM hyper"), 1)

    def test_a_trial_restore_from_a_folder_leaves_the_cloud_to_an_idle_original(self):
        # Dumps of 0.5.0 may have the option lease.
        self.begin("WITH (tags = 'site=a', lease = true)")
        self.insert(1)
        self.db.execute("BACKUP ALL TO 'folder/'")
        self.db.execute("UPDATE hyper SET n = 2; DELETE FROM plain")
        self.assert_arrives()
        (pod,), (folder,) = self.cluster(), self.pods[0].folder.glob("**/folder")
        shutil.copytree(folder, pod.folder / folder.relative_to(self.pods[0].folder))
        trial = pod.connect()
        self.assertIn('"up" of cnosdb.d is paused', notices(trial, "RESTORE ALL FROM 'folder/'"))
        trial.execute("UPDATE d.hyper SET n = 3")
        self.assertEqual((self.shown(trial)["state"], self.shown()["gaps"]), ("paused", "0"))
        self.assert_arrives()

    def test_a_copy_of_a_data_directory_leaves_the_cold_rows_and_the_cloud_to_the_original(self):
        self.begin(settings="[cold]\nkeep_seconds = 0")
        self.db.execute("CREATE DATABASE old WITH COLD_STORE 'lake' COLD_AFTER '30d'")
        self.db.execute("CREATE TABLE old.m (v TEXT, TAGS(k))")
        self.db.execute("INSERT INTO old.m (time, k, v) SELECT to_timestamp(n), 'k', md5(n::text) FROM generate_series(1, 9000) g(n)")
        self.db.execute("COMPACT DATABASE old")
        pod = self.copy_directory()
        self.restart()
        pod.start()
        copy = pod.connect()
        copy.execute("DROP DATABASE old")
        self.wait(lambda: all("RESUME" in row["last_error"] for row in rows(copy, "SHOW COLD STORAGE")))
        self.assertEqual(one(self.db, "SELECT count(DISTINCT v) FROM old.m"), 9000)
        self.assertEqual(self.shown(copy)["state"], "paused")
        self.pods[0].stop()
        self.use([pod])
        copy.execute("ALTER SYSTEM RESUME")
        self.wait(lambda: list(self.folder.glob("lake/cold/*/*/stub-*")), [])

    def test_a_standby_takes_regular_backups_beside_the_schedules_of_its_primary(self):
        self.store_settings += f'[stores.second]\nurl = "{self.folder}/second"\n'
        db, standby = (self.cluster()[0].connect() for _ in range(2))
        archive(db)
        standby.execute(FOLLOW)
        self.refused(standby, ARCHIVE, "25006")
        standby.execute("BACKUP ALL TO 'second' EVERY '1s'")
        db.execute("BACKUP ALL TO 'second' EVERY '3650 days'")
        db.execute("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (7)")
        eventually(lambda: bool(contents(standby, ["t"])))
        before = len(rows(db, "SHOW BACKUPS FROM 'second'"))
        eventually(lambda: len(rows(db, "SHOW BACKUPS FROM 'second'")) > before + 1)
        eventually(lambda: bool(rows(standby, "SHOW SCHEDULES")[0]["last_run"]))
        self.refused(standby, "DROP SCHEDULE backup_all_to_second", "25006")
        standby.execute("DROP SCHEDULE standby_backup_all_to_second")
        self.assertEqual(rows(standby, "SHOW SCHEDULES"), [])
        db.execute("RESTORE DATABASE public AS e FROM 'second'")
        self.assertEqual(one(db, "SELECT n FROM e.t"), 7)


class Backlogs(Plant):
    def test_destinations_that_leave_in_the_midst_of_writes_go_on_through_a_new_column_and_a_rewrite(self):
        self.begin()
        self.publish()
        self.add_standby()
        with contextlib.ExitStack() as away:
            with writing(self.pods):
                first = int(rows(self.db, "SHOW READERS")[0]["cut"])
                self.wait(lambda: int(rows(self.db, "SHOW READERS")[0]["cut"]) > first + 12)
                away.enter_context(self.destinations_away())
            for db in self.pg, self.db:
                db.execute("ALTER TABLE plain ADD extra int")
                db.execute("ALTER TABLE hyper ALTER n TYPE bigint USING n + 0")
            self.change()
            self.assertEqual(self.switch(), "")
        self.assert_arrives()
        self.assertEqual(self.shown()["gaps"], "0")

    def test_unsent_rows_arrive_after_a_switch_although_they_expired_before_the_standby_began(self):
        self.begin()
        archive(self.db)
        self.insert(1)
        self.assert_arrives()
        self.wait(lambda: self.shown()["kept_bytes"], "0")
        with self.uplink.offline():
            self.insert(2)
            self.db.execute("DELETE FROM hyper WHERE n = 1")
            expected = contents(self.db, TABLES, COLUMNS)
            self.db.execute("SELECT add_retention_policy('hyper', INTERVAL '7 days', schedule_interval => INTERVAL '1 second')")
            self.wait(lambda: one(self.db, "SELECT count(*) FROM hyper"), 0)
            self.db.execute("ALTER SYSTEM DEMOTE")
            self.standby = self.cluster()
            self.standby[0].connect().execute(FOLLOW)
            self.assertEqual(contents(self.standby[0].connect(options=SESSION), TABLES), contents(self.db, TABLES))
            self.switch()
        self.assert_arrives(expected)

    def test_a_promotion_names_the_readers_whose_changes_are_older_than_the_archive(self):
        self.begin()
        self.db.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        self.insert(1)
        self.assert_arrives()
        with self.uplink.offline():
            self.insert(2)
            self.db.execute("DELETE FROM hyper WHERE n = 1")
            self.add_standby()
            standby = self.standby[0].connect()
            self.assertEqual([row["kind"] for row in rows(standby, "SHOW READERS")], ["standby", "subscription", "slot"])
            self.refused(standby, "SELECT pg_drop_replication_slot('s')", "25006")
            self.assertIn('slot "s" needs a new copy', self.switch())
        self.db.execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        self.assertEqual(one(self.db, "SELECT wal_status FROM pg_replication_slots"), "reserved")
        self.assert_arrives()


class ThreeNodes(Plant):
    node_count = 3

    def test_readers_go_on_through_restarts_of_the_standby_a_switch_and_a_switch_back(self):
        def restart_standby():
            for pod in self.standby:
                pod.stop()
                self.change()
                pod.start()

        self.begin()
        self.add_standby()
        self.publish()
        self.switch_with_a_backlog(restart_standby)
        self.follow_successor()
        self.switch_with_a_backlog()


class Successors(Plant):
    def test_a_restore_of_a_lost_cluster_runs_with_later_lsns_once_it_is_resumed(self):
        self.begin()
        self.db.execute("BACKUP ALL TO 'archive'")
        lsn = one(self.db, "SELECT pg_current_wal_lsn()::text")
        self.pods[0].stop()
        trial = self.cluster()[0].connect()
        trial.execute("RESTORE ALL FROM 'archive' PAUSED")
        self.use(self.cluster())
        self.db.execute("RESTORE ALL FROM 'archive'")
        self.assertEqual(self.shown()["state"], "paused")
        self.db.execute("ALTER SYSTEM RESUME")
        self.insert(1)
        self.assert_arrives()
        self.assertTrue(one(self.db, f"SELECT pg_current_wal_lsn() > '{lsn}'"))
        self.assertEqual(self.shown(trial)["state"], "paused")
        trial.execute("ALTER SUBSCRIPTION up ON d ENABLE")
        self.assertNotEqual(self.shown(trial)["state"], "paused")

    def test_the_backup_of_a_standby_counts_as_one_of_its_primary(self):
        self.begin()
        self.add_standby()
        self.insert(1)
        self.wait_for_standby()
        self.standby[0].connect().execute("BACKUP ALL TO 'archive'")
        self.db.execute("RESTORE TABLE d.hyper AS public.h FROM 'archive'")
        self.assertEqual(one(self.db, "SELECT count(*) FROM public.h"), 1)

    def test_a_forced_promotion_takes_the_destinations_only_once_it_is_resumed(self):
        self.begin()
        self.add_standby()
        self.db.execute(ICEBERG)
        drill = self.cluster()[0].connect()
        drill.execute(FOLLOW)
        self.assertIn('"up" of cnosdb.d is paused', notices(drill, "ALTER SYSTEM PROMOTE FORCE"))
        self.assertEqual(self.shown(drill)["state"], "paused")
        self.refused(drill, ICEBERG, "42P07")
        self.pods[0].stop()
        self.use(self.standby)
        self.db.execute("ALTER SYSTEM PROMOTE FORCE")
        self.db.execute("ALTER SYSTEM RESUME")
        self.insert(1)
        self.assert_arrives()
        self.db.execute(ICEBERG)

    def test_a_moved_directory_goes_on_once_it_is_resumed_and_a_copy_beside_it_pauses(self):
        self.begin()
        archive(self.db)
        self.pods = [self.copy_directory()]
        self.restart()
        self.resume_copy()
        self.insert(1)
        self.assert_arrives()
        further = self.copy_directory()
        self.restart()
        further.start()
        copy = further.connect()
        self.wait(lambda: self.shown(copy)["state"], "paused")
        copy.execute("DROP SCHEDULE backup_all_to_archive")
        self.insert(2)
        self.db.execute("ALTER SYSTEM DEMOTE")
        self.assertEqual(len(points(self.db, "first")), 1)

    def test_an_older_directory_that_is_put_back_again_uses_no_position_twice(self):
        self.begin()
        self.publish()
        archive(self.db)
        first, older = self.copy_directory(), self.copy_directory()
        self.pods = [first]
        self.restart()
        self.resume_copy()
        for n in range(5):
            self.insert(n)
            self.assert_arrives()
        self.db.execute("ALTER SYSTEM DEMOTE")
        self.pods[0].stop()
        self.pods = [older]
        self.restart()
        self.resume_copy()
        self.insert(5)
        self.wait(lambda: "not in the log of this server" in self.pg_log())
        self.wait(lambda: contents(self.cloud, TABLES).total(), 6 * len(TABLES))
        self.wait(lambda: len(points(self.db, "first")), 2)


if __name__ == "__main__":
    main()
