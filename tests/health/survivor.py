"""Recovery from one surviving node, and nodes that start on old copies of their directories.

    survivor.py CNOSDB_BINARY [CLASS]
"""

import shutil
import signal
import subprocess

import psycopg
from clusters import rows
from health_kit import ThreeNodes
from pods import NEVER, eventually, main, start


def recover(pod, *options):
    return subprocess.run([pod.binary, "recover", pod.folder / "data", *options], capture_output=True, text=True, check=False)


def copy(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def short_databases(db):
    return [name for (name,) in db.execute("SELECT database_name FROM cluster_schema.problems WHERE kind = 'replicas'")]


class Recovery(ThreeNodes):
    def test_the_survivor_keeps_every_row_shuts_the_old_members_out_and_grows(self):
        a, b, c, db = self.a, self.b, self.c, self.a.connect()
        db.execute(f"ALTER NODE {c.id} CORDON")
        db.execute("CREATE DATABASE single; CREATE TABLE single.s (n BIGINT) USING series; CREATE TABLE single.o (n int PRIMARY KEY)")
        db.execute("INSERT INTO single.s VALUES (now(), 1); INSERT INTO single.o VALUES (1)")
        db.execute("COMPACT DATABASE d")
        self.assertIn("stop it first", recover(c).stderr)
        # From now on nothing is acknowledged without the survivor, which does not learn of the last commits.
        b.stop()
        self.serve(a)
        with db.transaction():
            db.execute("CREATE TABLE d.late (n int PRIMARY KEY); INSERT INTO d.late VALUES (7)")
            self.write(db)
        c.stop()
        self.assertIn(f"node {a.id} still listens", recover(c, "--others-are-stopped").stderr)
        a.stop()
        plan = recover(c).stdout
        print(plan)
        self.assertEqual((plan.count("| kept"), plan.count("LOST"), "INCOMPLETE" in plan), (4, 2, False))
        self.assertIn("Recovered", recover(c, "--others-are-stopped").stdout)
        self.assertIn("only node", recover(c, "--others-are-stopped").stderr)

        c.start()
        db = c.connect()
        self.check(db)
        self.write(db)
        self.assertEqual(db.execute("SELECT n, (SELECT count(*) FROM single.s) FROM d.late").fetchall(), [(7, 0)])
        self.assertRaisesRegex(psycopg.Error, "a recovery has lost the table", db.execute, "SELECT n FROM single.o")
        db.execute("DROP TABLE single.o; CREATE TABLE single.o (n int PRIMARY KEY); INSERT INTO single.o VALUES (2)")
        eventually(c.is_ready)
        self.assertEqual(short_databases(db), ["d"])
        self.assertRaisesRegex(psycopg.errors.ObjectInUse, "4 replica sets cannot grow", db.execute, "REPLICA GROW")
        self.assertRaisesRegex(RuntimeError, "was removed", a.start)

        a.wipe()
        b.wipe()
        start(a, b)
        db.execute("REPLICA GROW")
        self.assertEqual(short_databases(db), [])
        db.execute("ALTER DATABASE single SET REPLICA 3")
        self.assertEqual(short_databases(db), [])
        db.execute("REPLICA GROW OF DATABASE single")
        self.assertEqual({row["location"].count(",") for row in rows(db, "SHOW REPLICAS")}, {2})
        c.stop()
        self.serve(a)
        self.assertEqual(b.connect().execute("SELECT n FROM single.o").fetchall(), [(2,)])

    def test_the_plan_names_a_commit_that_the_catalog_of_the_survivor_has_missed(self):
        self.c.stop()
        copy(self.c.folder / "data/meta", self.c.folder / "meta")
        self.c.start()
        self.b.stop()
        self.serve(self.a)
        with self.a.connect() as db, db.transaction():
            self.write(db)
        self.a.stop()
        self.c.stop()
        shutil.rmtree(self.c.folder / "data/meta")
        copy(self.c.folder / "meta", self.c.folder / "data/meta")
        self.assertIn("other parts and DDL may be lost", recover(self.c, "--others-are-stopped").stdout)
        self.c.start()
        self.check(self.c.connect())


class OldDirectory(ThreeNodes):
    def save(self, *pods):
        for pod in pods:
            pod.stop()
        for pod in pods:
            copy(pod.folder / "data", pod.folder / "copy")

    def restore(self, pod):
        pod.wipe()
        (pod.folder / "copy").rename(pod.folder / "data")

    def test_a_copy_forms_no_majority_with_a_node_that_has_missed_rows(self):
        a, b, c = self.a, self.b, self.c
        self.save(b)
        b.start()
        c.stop()
        self.serve(a)
        a.stop()
        self.restore(b)
        b.launch()
        c.launch()
        # The first attempt to register ends after 30 s, which is time for many elections.
        eventually(lambda: "waits for others" in c.log() or c.is_ready())
        self.assertFalse(b.is_ready() or c.is_ready())
        a.launch()
        for pod in self.all:
            pod.wait_until_started()
        eventually(lambda: "has caught up\n" in b.log())
        a.stop()
        self.serve(b, c)

        # Copies of all nodes start together, although they are of different moments.
        self.save(*self.all)
        for pod in self.all:
            self.restore(pod)
        start(*self.all)
        self.serve(a)

    def test_a_directory_that_is_restored_in_place_is_a_copy(self):
        b = self.b
        data, saved = f"{b.folder}/data", f"{b.folder}/copy"
        replacing = ["rsync", "-a", "--delete", f"{saved}/", f"{data}/"]
        overwriting = [*replacing, "--inplace"]
        # The copy is taken from a stopped node or a running one, which is then stopped or killed.
        cases = [(False, signal.SIGKILL, replacing), (True, signal.SIGKILL, replacing), (True, signal.SIGTERM, overwriting)]
        for is_running, how, command in cases:
            with self.subTest(is_running=is_running, how=how):
                shutil.rmtree(saved, ignore_errors=True)
                if is_running:
                    with b.paused():
                        copy(data, saved)
                else:
                    self.save(b)
                    b.start()
                    self.assertNotIn("is a copy", b.log())
                # rsync compares whole seconds.
                NEVER.wait(1)
                self.serve(b)
                b.stop(how)
                subprocess.run(command, check=True)
                b.start()
                self.assertIn("is a copy", b.log())
                eventually(lambda: "has caught up\n" in b.log())
                self.serve(b)

    def test_a_copy_of_the_catalog_finds_voters_that_it_has_never_known(self):
        a, b, c = self.a, self.b, self.c
        a.connect().execute("DROP DATABASE d")
        self.save(b)
        b.start()
        c.wipe()
        c.start()
        eventually(lambda: len(a.nodes()) == 3)
        a.connect().execute("CREATE TENANT later")
        self.restore(b)
        b.start()
        eventually(lambda: "has caught up\n" in b.log())
        a.stop()
        b.connect().execute("DROP TENANT later")

    def test_a_disk_that_is_rolled_back_in_place_catches_up(self):
        a, b, c = self.a, self.b, self.c
        self.save(b)
        b.start()
        eventually(b.is_ready)
        self.serve(b)
        self.restore(b)
        # After the rollback of a snapshot, nothing shows that the directory is a copy.
        (b.folder / "data/fingerprint").write_text("current\n")
        b.start()
        c.stop()
        self.serve(a)
        self.assertNotIn("panicked", a.log() + c.log())


main()
