"""Recovery to a point in time, and standby clusters: recovery.py CNOSDB_BINARY [CLASS]…

CNOSDB_RESTORES sets to how many times `Kills` restores.
"""

import contextlib
import os
import pathlib
import random
import shutil
import subprocess
import tarfile
import time
import urllib.error
import urllib.request

import psycopg
from clusters import rows
from log_kit import (
    ARCHIVE,
    Bank,
    LogTest,
    archive,
    contents,
    one,
    points,
    reader,
    text_of,
)
from pods import eventually, main

FIXTURE = pathlib.Path(__file__).parent / "fixtures/log-1.tar.gz"
FOLLOW = "RESTORE ALL FROM 'archive' FOLLOW"
BACKUPS = "SHOW BACKUPS FROM 'archive'"
FILL = "INSERT INTO d.m (time, k, v) SELECT to_timestamp(n), 'k' || n % 7, (sin(n) * 1e18)::bigint FROM generate_series({}, {}) g(n)"
SETUP = [
    "CREATE DATABASE d WITH SHARD 2 VNODE_DURATION '1d'",
    "CREATE TABLE d.m (v BIGINT, TAGS(k))",
    "CREATE TABLE d.site (id SERIAL PRIMARY KEY, name TEXT UNIQUE)",
    FILL.format(1, 50),
    "INSERT INTO d.site (name) VALUES ('a'), ('b')",
]
#: Each kind of record, and of row in the catalog.
CHANGES = [
    FILL.format(86_390, 86_410),
    "UPDATE d.m SET v = 1 WHERE k = 'k1'",
    "UPDATE d.m SET k = 'moved' WHERE k = 'k2'",
    "DELETE FROM d.m WHERE k = 'k3'",
    "DELETE FROM d.m WHERE v < 0",
    "ALTER TABLE d.m ADD COLUMN w BIGINT DEFAULT 7",
    "UPDATE d.site SET name = 'c' WHERE id = 1; DELETE FROM d.site WHERE id = 2; INSERT INTO d.site (name) VALUES ('d')",
    "CREATE INDEX ON d.site (name, id)",
    "CREATE TABLE d.events (time TIMESTAMP, what TEXT) USING series; INSERT INTO d.events VALUES ('1970-01-01', 'x'), ('1970-01-01', 'x')",
    "CREATE TABLE d.h (ts TIMESTAMPTZ NOT NULL, device INT, v INT); INSERT INTO d.h VALUES ('1970-01-01Z', 1, 1)",
    "SELECT create_hypertable('d.h', 'ts', migrate_data => true)",
    "ALTER TABLE d.h ALTER COLUMN v TYPE BIGINT",
    "INSERT INTO d.h VALUES ('1970-01-02Z', 2, 2)",
    "CREATE TABLE d.emptied (n INT PRIMARY KEY); INSERT INTO d.emptied VALUES (1)",
    "TRUNCATE d.emptied",
    "CREATE VIEW d.total AS SELECT count(*) FROM d.m",
]


def run(db, statements):
    for statement in statements:
        db.execute(statement)


@contextlib.contextmanager
def unreachable(store):
    """Makes the link to a store point into a file, in one step."""

    def point_to(target):
        store.with_name("next").symlink_to(target)
        store.with_name("next").rename(store)

    real = store.readlink()
    store.with_name("file").touch()
    point_to(store.with_name("file"))
    yield
    point_to(real)


class Recovery(LogTest):
    def test_an_encrypted_log_brings_back_a_table_a_database_and_a_cluster(self):
        (self.folder / "key").write_text("k" * 32)
        self.store_settings += f'key_file = "{self.folder}/key"\n'
        db = self.cluster()[0].connect()
        run(db, SETUP)
        archive(db)
        run(db, [*CHANGES, "CREATE USER late"])
        expected = contents(db, "d")
        db.execute("RESTORE TABLE d.site AS public.site FROM 'archive' TO LATEST")
        before = text_of(time.time())
        db.execute("DELETE FROM d.m")
        db.execute(f"RESTORE TABLE d.m AS public.m FROM 'archive' TO TIME '{before}'")
        self.assertEqual(contents(db, "public"), {name: expected[name] for name in ("m", "site")})
        for when in "TIME '2001-01-01'", "TIME '2201-01-01'", "CUT 999999":
            self.refused(db, f"RESTORE DATABASE d AS e FROM 'archive' TO {when}", "55000", "it can restore from 2")
        db.execute("VERIFY BACKUP FROM 'archive'")
        self.assertFalse(any(b"emptied" in path.read_bytes() for path in self.store.glob("log/*/*")))

        db.execute("INSERT INTO d.site (name) VALUES ('last')")
        at_drop = contents(db, "d")
        db.execute("DROP DATABASE d")
        self.refused(db, "RESTORE DATABASE d FROM 'archive' TO LATEST", "42704", "did not exist")
        (drop,) = [point for point in points(db, "ddl") if "drop database d" in point["description"]]
        db.execute(f"RESTORE DATABASE d FROM 'archive' TO CUT {int(drop['cut']) - 1}")
        self.assertEqual(contents(db, "d"), at_drop)
        eventually(lambda: [point["description"] for point in points(db, "last")] == ["a gap follows", ""])

        other = self.cluster()[0].connect()
        other.execute(f"RESTORE ALL FROM 'archive' TO TIME '{before}'")
        self.assertEqual(contents(other, "d"), expected)
        run(other, ["DROP USER late", "INSERT INTO d.site (name) VALUES ('new')", FILL.format(86_400, 86_401)])
        self.refused(other, "INSERT INTO d.site (name) VALUES ('c')", "23505")

    def test_only_administrators_reach_the_log(self):
        (pod,) = self.cluster()
        db = pod.connect()
        run(db, [*SETUP, "CREATE USER ann PASSWORD 'long-enough'", "ALTER TENANT cnosdb ADD USER ann AS owner"])
        run(db, ["CREATE TABLE secret_table (v BIGINT, TAGS(k))"])
        self.refused(db, "BACKUP ALL TO 'archive' EVERY '1 day' LOG '1 hour'", "22023")
        archive(db, ARCHIVE.replace("ALL", "DATABASE d"))
        eventually(lambda: bool(rows(db, "SHOW SCHEDULES")[0]["last_run"]))
        ann = pod.connect(user="ann", password="long-enough")
        denied = [ARCHIVE, FOLLOW, "SHOW RESTORE POINTS FROM 'archive'", "RESTORE TABLE d.m AS d.n FROM 'archive' TO LATEST"]
        for statement in *denied, "ALTER SYSTEM DEMOTE", "ALTER SYSTEM PROMOTE FORCE", "SELECT pg_promote()":
            self.refused(ann, statement, "42501")
        self.assertEqual((rows(ann, "SHOW READERS"), reader(db)["databases"]), ([], "d"))
        run(db, ["ALTER TABLE secret_table ADD COLUMN w BIGINT", "CREATE USER secret_user", "DROP DATABASE d"])
        self.assertFalse(any(b"secret_" in path.read_bytes() for path in [*self.store.glob("log/*/*"), *self.store.glob("chunks/*")]))
        self.assertEqual(rows(db, "SHOW READERS"), [])

    def test_a_stored_log_is_read_and_each_damaged_object_is_refused_before_anything_changes(self):
        with tarfile.open(FIXTURE) as fixture:
            fixture.extractall(self.folder)
        db = self.cluster()[0].connect()
        last = points(db, "last")[0]["cut"]
        restore = f"RESTORE DATABASE d AS e FROM 'archive' TO CUT {last}"
        objects = sorted(self.store.glob("log/*/*"))
        for path in objects[1:-1]:
            whole = path.read_bytes()
            for damaged in whole[:-9] + bytes([whole[-9] ^ 1]) + whole[-8:], objects[0].read_bytes(), None:
                path.write_bytes(damaged) if damaged else path.unlink()
                for statement in restore, "VERIFY BACKUP FROM 'archive'":
                    self.refused(db, statement, "XX001", path.name)
            path.write_bytes(whole)
        run(db, [restore, *SETUP, *CHANGES])
        self.assertEqual(contents(db, "e"), contents(db, "d"))
        db.execute(f"DROP BACKUP '{one(db, BACKUPS)}' FROM 'archive'")
        self.assertEqual(sorted(self.store.glob("log/*/*")), objects[-1:])


class Switch(LogTest):
    def test_a_standby_follows_takes_over_without_loss_and_hands_back(self):
        (first,), (second,) = self.cluster(), self.cluster()
        old, new = first.connect(), second.connect()
        self.refused(new, FOLLOW, "55000", "no backup")
        run(old, SETUP)
        archive(old)
        new.execute(FOLLOW)
        run(old, CHANGES)
        self.wait_until_equal(new, old, "d")
        for statement in FILL.format(1, 1), "DROP TABLE d.m", "CREATE USER u", "SELECT nextval('d.site_id_seq')":
            self.refused(new, statement, "25006")
        for line in b"m,k=a v=1i 1", b"m,k=a other=1i 1", b"new v=1i 1", b"h v=1i 1":
            with self.assertRaises(urllib.error.HTTPError) as raised:
                urllib.request.urlopen(f"{second.http}/write?db=d&u=root&p=", line)
            self.assertEqual(raised.exception.code, 503, raised.exception.read())
        self.assertEqual((one(new, "SELECT pg_is_in_recovery()"), one(new, "SHOW transaction_read_only")), (True, "on"))
        both = f"postgresql://root@127.0.0.1:{new.info.port},127.0.0.1:{old.info.port}/cnosdb?target_session_attrs=read-write"
        with psycopg.connect(both) as found:
            self.assertEqual(found.info.port, old.info.port)

        run(old, ["ALTER SYSTEM DEMOTE", "ALTER SYSTEM PROMOTE", "DROP DATABASE d", *SETUP])
        with Bank([first], 2) as bank:
            bank.go_on()
            old.execute("ALTER SYSTEM DEMOTE")
            self.assertIs(one(new, "SELECT pg_promote()"), True)
        self.assertEqual(Bank.audit(new), set(bank.acknowledged))
        self.assertEqual((new.info.parameter_status("in_hot_standby"), one(new, "SELECT pg_is_in_recovery()")), ("off", False))
        self.refused(old, "ALTER SYSTEM PROMOTE", "55000", "was promoted")

        eventually(lambda: len(points(new, "first")) == 2)
        old.execute(FOLLOW)
        run(new, CHANGES)
        self.wait_until_equal(old, new, "d")


class Gaps(LogTest):
    def linked_primary(self, settings=""):
        """Returns a node that reaches the store through a link."""
        self.store.mkdir()
        (link := self.folder / "link").symlink_to(self.store)
        shared, self.store_settings = self.store_settings, f'[stores.archive]\nurl = "{link}/"\n'
        (pod,) = self.cluster(settings=settings)
        self.store_settings = shared
        run(pod.connect(), SETUP)
        archive(pod.connect())
        return pod, link

    def test_records_wait_through_a_restart_and_beyond_their_limit_the_standby_reloads(self):
        pod, link = self.linked_primary("[changes]\nbytes_max = 50000")
        standby = self.cluster()[0].connect()
        standby.execute(FOLLOW)
        with unreachable(link):
            pod.stop()
            pod.start()
            run(pod.connect(), [*CHANGES, "COMPACT DATABASE d", FILL.format(100, 110)])
            pod.stop()
            files = list(pod.folder.rglob("*.changes"))
            self.assertIn("| write ", subprocess.check_output([pod.binary, "inspect", "changes", min(files)], text=True))
            pod.start()
            db = pod.connect()
            eventually(lambda: reader(db)["last_error"])
        self.wait_until_equal(standby, db, "d")
        eventually(lambda: not any(path.exists() for path in files))
        self.assertEqual(len(points(db, "first")), 1)
        with unreachable(link):
            pod.stop()
            pod.start()
            db = pod.connect()
            run(db, [FILL.format(1_000, 11_000), "COMPACT DATABASE d"])
            eventually(lambda: reader(db)["state"] == "lost")
            self.assertIn("changes.bytes_max", reader(db)["last_error"])
            in_gap = text_of(time.time())
            db.execute("DELETE FROM d.m WHERE k <> 'k1'")
        self.wait_until_equal(standby, db, "d")
        self.refused(db, f"RESTORE DATABASE d AS e FROM 'archive' TO TIME '{in_gap}'", "55000", ", and from")
        db.execute(FILL.format(20_000, 30_000))
        self.wait_until_equal(standby, db, "d")
        db.execute("DROP SCHEDULE backup_all_to_archive")
        eventually(lambda: not rows(db, "SHOW READERS"))

    def test_a_primary_that_was_cut_off_meets_the_fence_and_keeps_its_rows(self):
        pod, link = self.linked_primary()
        winner, loser = (self.cluster()[0].connect() for _ in range(2))
        for standby in winner, loser:
            standby.execute(FOLLOW)
        with unreachable(link):
            winner.execute("ALTER SYSTEM PROMOTE")
            pod.stop()
            pod.start()
            db = pod.connect()
            db.execute("INSERT INTO d.site (name) VALUES ('unsent')")
        eventually(lambda: reader(db)["state"] == "fenced")
        self.refused(db, FILL.format(1, 1), "25006", "fenced")
        self.refused(db, FOLLOW, "55000", "in no archive")
        self.assertEqual(one(db, "SELECT count(*) FROM d.site"), 3)
        db.execute("BACKUP DATABASE d TO 'rescued/'")
        eventually(lambda: "another standby" in reader(loser)["last_error"])
        eventually(lambda: len(points(winner, "first")) == 2)
        loser.execute(FOLLOW)
        run(winner, CHANGES[:3])
        self.wait_until_equal(loser, winner, "d")
        for forced in db, loser:
            run(forced, ["ALTER SYSTEM PROMOTE FORCE", FILL.format(1, 1)])

    def test_keep_removes_the_log_before_the_oldest_backup_and_a_standby_that_was_away_reloads(self):
        db, (pod,) = self.cluster()[0].connect(), self.cluster()
        run(db, SETUP)
        archive(db, "BACKUP ALL TO 'archive' EVERY '3s' LOG '1s' KEEP '7s'")
        pod.connect().execute(FOLLOW)
        pod.stop()
        early = text_of(time.time())
        run(db, [*CHANGES, "RESTORE TABLE d.m AS public.m FROM 'archive' TO LATEST"])
        needed = max(self.store.glob("log/*/*"))
        eventually(lambda: not needed.exists())
        self.refused(db, f"RESTORE DATABASE d AS e FROM 'archive' TO TIME '{early}'", "55000")
        first = points(db, "first")[0]["time"]
        self.assertTrue(one(db, f"SELECT '{first}'::timestamptz < now() - interval '6s'"), "all of KEEP can be restored")
        pod.start()
        self.wait_until_equal(pod.connect(), db, "d")


class Endings(LogTest):
    def setUp(self):
        super().setUp()
        (self.pod,), self.new = self.cluster(), self.cluster()[0].connect()
        self.old = self.pod.connect()
        run(self.old, SETUP)
        archive(self.old)
        self.new.execute(FOLLOW)

    def test_a_demotion_right_after_a_gap_waits_for_the_next_backup(self):
        run(self.old, ["RESTORE DATABASE d AS e FROM 'archive' TO LATEST", CHANGES[0], "ALTER SYSTEM DEMOTE"])
        self.pod.stop()
        eventually(lambda: contents(self.new, "e"))
        self.new.execute("ALTER SYSTEM PROMOTE")
        self.assertEqual(one(self.new, "SELECT count(*) FROM d.m"), 71)

    def test_a_replaced_schedule_leaves_no_gap_and_a_dropped_one_shows_on_the_standby(self):
        run(self.old, [ARCHIVE.replace("'1s'", "'1 minute'"), CHANGES[0], "DROP SCHEDULE backup_all_to_archive"])
        eventually(lambda: "dropped its archive" in reader(self.new)["last_error"])
        self.assertEqual((contents(self.new, "d"), len(points(self.new, "first"))), (contents(self.old, "d"), 1))
        self.refused(self.old, "RESTORE DATABASE d AS e FROM 'archive' TO LATEST", "55000", "ends before")
        self.refused(self.new, "ALTER SYSTEM PROMOTE", "55000", "dropped its archive")
        run(self.old, [CHANGES[1], ARCHIVE])
        self.wait_until_equal(self.new, self.old, "d")

    def test_a_primary_does_not_follow_a_standby_that_has_not_applied_its_whole_log(self):
        self.new.execute("ALTER SYSTEM PROMOTE FORCE")
        archive(self.new, "ALTER SYSTEM RESUME")
        run(self.old, [CHANGES[0], "ALTER SYSTEM DEMOTE"])
        self.refused(self.old, FOLLOW, "55000", "no standby has taken over")

    def test_an_archive_replaces_its_only_backup_when_that_is_dropped(self):
        run(self.old, [f"DROP BACKUP '{one(self.old, BACKUPS)}' FROM 'archive'", CHANGES[0]])
        eventually(lambda: points(self.old, "first"), 120)
        self.old.execute("RESTORE DATABASE d AS e FROM 'archive' TO LATEST")
        self.assertEqual(contents(self.old, "e"), contents(self.old, "d"))


class Rivals(LogTest):
    def test_the_log_of_a_trial_restore_is_not_taken_for_that_of_the_original(self):
        db, trial, new = (self.cluster()[0].connect() for _ in range(3))
        run(db, SETUP)
        archive(db)
        trial.execute("RESTORE ALL FROM 'archive' TO LATEST")
        archive(trial, "ALTER SYSTEM RESUME")
        run(db, [*CHANGES[:3], "ALTER SYSTEM DEMOTE"])
        for statement in FOLLOW, "RESTORE ALL FROM 'archive' TO LATEST":
            self.refused(new, statement, "55000", "several clusters")
        new.execute(f"{FOLLOW} BACKUP '{one(db, BACKUPS)}'")
        self.wait_until_equal(new, db, "d")


class Identity(LogTest):
    def test_a_restore_takes_the_backup_of_its_own_cluster_before_a_newer_one_of_a_trial(self):
        db, trial = (self.cluster()[0].connect() for _ in range(2))
        run(db, [*SETUP, "BACKUP ALL TO 'archive'"])
        trial.execute("RESTORE ALL FROM 'archive'")
        run(db, [CHANGES[0], "BACKUP ALL TO 'archive'"])
        trial.execute("BACKUP ALL TO 'archive'")
        db.execute("RESTORE DATABASE d AS e FROM 'archive'")
        self.assertEqual(contents(db, "e"), contents(db, "d"))

    def test_an_old_primary_that_starts_takes_no_write(self):
        (pod,), standby = self.cluster(), self.cluster()[0].connect()
        run(pod.connect(), SETUP)
        archive(pod.connect())
        standby.execute(FOLLOW)
        self.wait_until_equal(standby, pod.connect(), "d")
        pod.stop()
        standby.execute("ALTER SYSTEM PROMOTE")
        pod.start()
        self.refused(pod.connect(), FILL.format(1, 1), "25006", "fenced")

    def test_an_archive_waits_for_a_share_that_is_not_mounted_and_leaves_no_hole(self):
        db = self.cluster()[0].connect()
        run(db, SETUP)
        archive(db)
        share = self.store.rename(self.folder / "share")
        self.store.mkdir(exist_ok=True)
        run(db, CHANGES[:1])
        eventually(lambda: "is it mounted" in reader(db)["last_error"])
        shutil.rmtree(self.store)
        share.rename(self.store)
        run(db, [CHANGES[1], "RESTORE DATABASE d AS e FROM 'archive' TO LATEST"])
        self.assertEqual(contents(db, "e"), contents(db, "d"))


class InBucket(LogTest):
    def setUp(self):
        import buckets

        super().setUp()
        self.bucket = buckets.Bucket(self.enterContext(contextlib.ExitStack()))
        # moto keeps its objects for as long as the process runs.
        for key in self.bucket.sizes(""):
            self.bucket.s3.delete_object(Bucket="bucket", Key=key)
        self.store_settings = self.bucket.store("archive") + self.bucket.store("cold")

    def test_a_promotion_fences_a_primary_that_is_still_written(self):
        (pod,), new = self.cluster(), self.cluster()[0].connect()
        old = pod.connect()
        with Bank([pod], 2) as bank:
            archive(old)
            new.execute(FOLLOW)
            bank.go_on()
            early = set(bank.acknowledged)
            eventually(lambda: early <= Bank.audit(new))
            new.execute("ALTER SYSTEM PROMOTE")
            eventually(lambda: reader(old)["state"] == "fenced")
        self.refused(old, "INSERT INTO bank.ledger VALUES (0)", "25006", "fenced")
        self.assertLessEqual(set(bank.acknowledged), Bank.audit(old))
        new.execute(f"RESTORE DATABASE bank AS fenced FROM 'archive' BACKUP '{one(old, BACKUPS)}' TO LATEST")
        self.assertEqual(Bank.audit(new, "fenced"), Bank.audit(new))

    def test_a_table_is_seen_by_nobody_while_it_is_restored(self):
        (pod,), seen = self.cluster(), set()
        db, other = pod.connect(), pod.connect()
        run(db, SETUP)
        archive(db)

        def look(method, path):
            if method == "GET" and "/chunks/" in path:
                seen.update(other.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'"))

        with self.bucket.intercepted(look):
            db.execute("RESTORE TABLE d.m AS public.m FROM 'archive' TO LATEST")
        self.assertEqual((seen, contents(db, "public")), (set(), {"m": contents(db, "d")["m"]}))
        db.execute("ALTER SYSTEM DEMOTE")
        (named,) = points(db, "ddl")
        self.assertEqual(named["description"], "create table public.m")
        run(db, ["ALTER SYSTEM PROMOTE", f"RESTORE DATABASE public AS e FROM 'archive' TO CUT {int(named['cut']) - 1}"])
        self.assertEqual(contents(db, "e"), {})

    def test_cold_downsampled_and_expired_rows_reach_a_standby_and_a_restore_through_s3(self):
        db, standby = (self.cluster()[0].connect() for _ in range(2))
        run(db, [*SETUP, FILL.format(100, 16_000), "ALTER DATABASE d SET COLD_STORE 'cold'", "ALTER DATABASE d SET COLD_AFTER '30d'", "COMPACT DATABASE d"])
        archive(db)
        standby.execute(FOLLOW)
        run(db, [*CHANGES, FILL.format(20_000, 36_000), "SELECT drop_chunks('d.h', older_than => '2000-01-01'::timestamptz)"])
        self.wait_until_equal(standby, db, "d")
        for each in db, standby:
            each.execute("COMPACT DATABASE d")
            self.assertIn("cold", [row["state"] for row in rows(each, "SHOW COLD STORAGE")])
        self.wait_until_equal(standby, db, "d")

        run(db, ["CREATE DATABASE old WITH VNODE_DURATION '1d'", "CREATE TABLE old.m (v BIGINT, TAGS(k))", FILL.format(1, 9_000).replace("d.m", "old.m")])
        hourly = "SELECT date_bin('1 hour', time), count(*), max(v) FROM {}.m GROUP BY 1 ORDER BY 1"
        expected = db.execute(hourly.format("old")).fetchall()
        run(db, ["ALTER DATABASE old SET DOWNSAMPLE '1h:INF'", "ALTER DATABASE old SET TTL '1d'", "COMPACT DATABASE old", "ALTER SYSTEM DEMOTE"])
        standby.execute("ALTER SYSTEM PROMOTE")
        self.assertEqual(standby.execute(hourly.format("old")).fetchall(), expected)
        other = self.cluster()[0].connect()
        other.execute(f"RESTORE ALL FROM 'archive' BACKUP '{one(db, BACKUPS)}' TO LATEST")
        self.assertEqual((contents(other, "d"), other.execute(hourly.format("old")).fetchall()), (contents(db, "d"), expected))


class Stalls(LogTest):
    def test_a_set_without_a_majority_shows_as_an_error_holds_up_no_archive_of_another_database_and_loses_nothing(self):
        pods = self.cluster(3)
        db = pods[0].connect()
        run(db, [SETUP[0].replace("SHARD 2", "SHARD 3 REPLICA 1"), *SETUP[1:]])
        run(db, ["CREATE DATABASE other WITH REPLICA 3", "CREATE TABLE other.t (n INT PRIMARY KEY)"])
        archive(db)
        archive(db, ARCHIVE.replace("ALL", "DATABASE other"))

        def cut_while_held_up():
            db.execute(f"BEGIN; {FILL.format(1, 60).replace('% 7', '% 60')}; COMMIT")
            with pods[2].paused():
                try:
                    eventually(lambda: "does not answer" in reader(db)["last_error"], 45)
                except AssertionError:
                    # The archive was faster than the pause.
                    return None
                before = int(rows(db, "SHOW READERS")[1]["cut"])
                db.execute("INSERT INTO other.t VALUES (1)")
                eventually(lambda: int(rows(db, "SHOW READERS")[1]["cut"]) > before)
                eventually(lambda: not rows(db, "SHOW READERS")[1]["last_error"])
                eventually(lambda: float(reader(db)["lag_seconds"]) > 5)
                return rows(db, "SHOW READERS")[1]["cut"]

        cut = next(filter(None, (cut_while_held_up() for _ in range(5))))
        eventually(lambda: not reader(db)["last_error"])
        db.execute(FILL.format(61, 62))
        eventually(lambda: int(reader(db)["cut"]) > int(cut))
        db.execute(f"RESTORE TABLE other.t AS public.t FROM 'archive' TO CUT {cut}")
        self.assertEqual(contents(db, "public"), {"t": ["(1,)"]})
        db.execute("RESTORE DATABASE d AS e FROM 'archive' TO LATEST")
        self.assertEqual(contents(db, "e"), contents(db, "d"))


class Large(LogTest):
    def test_a_transaction_beyond_all_buffers_reaches_a_standby_and_a_restore_whole(self):
        db, standby = (self.cluster()[0].connect() for _ in range(2))
        db.execute("CREATE TABLE t (s TEXT, TAGS(k))")
        archive(db)
        standby.execute(FOLLOW)
        chance = random.Random(1)
        with db.transaction():
            for first in range(0, 800, 10):
                insert = "INSERT INTO t (time, k, s) SELECT to_timestamp(n), 'k', n || %s FROM generate_series(%s::int, %s::int) g(n)"
                db.execute(insert, (chance.randbytes(50_000).hex(), first, first + 9))
        eventually(lambda: one(standby, "SELECT count(*) FROM t"), 180)
        summary = "SELECT count(*), min(md5(s)), max(md5(s)) FROM {}.t"
        found = standby.execute(summary.format("public")).fetchone()
        db.execute("RESTORE DATABASE public AS e FROM 'archive' TO LATEST")
        self.assertEqual([db.execute(summary.format(name)).fetchone() for name in ("public", "e")], [found, found])

    def test_a_standby_passes_more_ordinary_rows_than_its_memory_holds_and_is_promoted(self):
        db, (pod,) = self.cluster()[0].connect(), self.cluster(settings="[storage]\nmemcache_bytes = 33554432")
        db.execute("CREATE TABLE t (n INT PRIMARY KEY, s TEXT)")
        archive(db)
        standby = pod.connect()
        standby.execute(FOLLOW)
        run(db, ["INSERT INTO t SELECT n, repeat(md5(n::text), 200) FROM generate_series(1, 22000) g(n)", "ALTER SYSTEM DEMOTE"])
        standby.execute("ALTER SYSTEM PROMOTE")
        self.assertIn("changes exceed storage.memcache_bytes", pod.log())
        self.assertEqual(one(standby, "SELECT sum(length(s)) FROM t"), 22_000 * 6_400)


class Kills(LogTest):
    def test_restores_under_writers_and_killed_nodes_match_the_acknowledged_writes(self):
        pods, count, chance, times = self.cluster(3), int(os.environ.get("CNOSDB_RESTORES", "20")), random.Random(1), []
        slack = float(os.environ.get("CNOSDB_RESTORE_SLACK_SECONDS", "0.5"))
        with Bank(pods, 8) as bank:
            archive(pods[1].connect())
            for turn in range(count):
                # Twice with two nodes, and twice with three.
                if turn % 4 == 0:
                    pods[turn // 4 % 3].stop()
                if turn % 4 == 2:
                    pods[turn // 4 % 3].start()
                bank.go_on(chance.randrange(80, 120))
                times.append(time.time())
                bank.go_on(25)
        next(pod for pod in pods if pod.process).connect().execute("ALTER SYSTEM DEMOTE")
        db, oldest_missing = self.cluster()[0].connect(), []
        self.assertEqual(len(points(db, "first")), 1, "the log has no gap")
        for at in times:
            db.execute(f"RESTORE DATABASE bank FROM 'archive' TO TIME '{text_of(at)}'")
            found = Bank.audit(db)
            self.assertEqual({n for n in found if bank.began[n] > at}, set())
            oldest_missing.append(round(max(0, *(at - done for n, done in bank.acknowledged.items() if n not in found)), 2))
            db.execute("DROP DATABASE bank")
        print("seconds before each time from which on writes are missing:", oldest_missing)
        db.execute("RESTORE DATABASE bank FROM 'archive' TO LATEST")
        self.assertEqual(set(bank.acknowledged) - Bank.audit(db), set())
        self.assertLessEqual(max(oldest_missing), slack)

    def test_a_standby_shows_whole_transactions_while_nodes_of_both_clusters_are_killed(self):
        primary, standby = self.cluster(3), self.cluster(3)
        with Bank(primary, 3) as bank:
            archive(primary[2].connect())
            standby[1].connect().execute(FOLLOW)
            for turn in range(3):
                db = standby[(turn + 1) % 3].connect()
                for pod in primary[turn], standby[turn]:
                    pod.stop()
                bank.go_on()
                wanted = set(bank.acknowledged)
                eventually(lambda db=db, wanted=wanted: wanted <= Bank.audit(db))
                for pod in primary[turn], standby[turn]:
                    pod.start()
            primary[1].connect().execute("ALTER SYSTEM DEMOTE")
            standby[2].connect().execute("ALTER SYSTEM PROMOTE")
        self.assertEqual(set(bank.acknowledged) - Bank.audit(db), set())
        self.assertEqual(Bank.audit(db), Bank.audit(primary[0].connect()))
        db.execute("INSERT INTO bank.ledger VALUES (0)")


class Privileges(LogTest):
    def test_neither_a_standby_nor_a_restore_shows_rows_after_a_revoke(self):
        (primary,), (standby,) = self.cluster(), self.cluster()
        db, copy = primary.connect(), standby.connect()
        run(db, [*SETUP, "CREATE USER ann PASSWORD 'long-enough'; CREATE ROLE r; GRANT r TO ann; GRANT READ ON d.m TO r"])
        archive(db)
        copy.execute(FOLLOW)
        self.wait_until_equal(copy, db, "d")
        here, there = (pod.connect(user="ann", password="long-enough") for pod in (primary, standby))
        self.assertEqual(one(there, "SELECT count(*) FROM d.m"), 50)
        self.refused(there, "SELECT * FROM d.site", "42501")
        run(db, ["REVOKE READ ON d.m FROM r", FILL.format(51, 52)])
        self.wait_until_equal(copy, db, "d")
        self.refused(there, "SELECT count(*) FROM d.m", "42501")
        for what, table in ("TABLE d.m AS d.n", "d.n"), ("DATABASE d AS e", "e.m"):
            self.refused(here, f"RESTORE {what} FROM 'archive' TO LATEST", "42501")
            db.execute(f"RESTORE {what} FROM 'archive'")
            self.refused(here, f"SELECT * FROM {table}", "42501")


if __name__ == "__main__":
    main()
