"""One node of three has a fault that lasts. The others serve, and name it.

    sick_nodes.py CNOSDB_BINARY [CLASS]

Each test prints how long after the fault the nodes had written and read all tables.
"""

import concurrent.futures
import contextlib
import signal
import subprocess

import psycopg
from clusters import rows
from health_kit import Line, ThreeNodes
from pods import eventually, main


class Disks(ThreeNodes):
    def test_a_node_whose_fsync_hangs_is_not_ready(self):
        (self.a.folder / "stalled").touch()
        print(f"stalled disk: {self.serve(self.b, self.c):.1f} s")
        self.wait_for_problem(self.b, self.a, "does not return")
        self.assertEqual([pod.is_ready() for pod in (self.a, self.b, self.c)], [False, True, True])
        (self.a.folder / "stalled").unlink()
        eventually(self.a.is_ready)
        self.serve(self.a)

    def test_a_cluster_whose_fsyncs_all_take_400_ms_writes_and_elects(self):
        for pod in self.all:
            (pod.folder / "slow").touch()
        print(f"slow disks: {self.serve(self.b):.1f} s")
        self.wait_for_problem(self.b, self.a, "disk is slow", meanwhile=lambda: self.serve(self.b))
        self.assertTrue(all(pod.is_ready() for pod in self.all))
        self.a.stop()
        print(f"slow disks and a lost leader: {self.serve(self.b):.1f} s")


class FullDisk(ThreeNodes):
    def prepare(self, pod):
        (pod.folder / "data").mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=128m,mode=700", "tmpfs", pod.folder / "data"], check=True)
        self.addCleanup(subprocess.run, ["umount", "-l", pod.folder / "data"], check=True)
        self.addCleanup(pod.stop)

    def fill(self, pod):
        with contextlib.suppress(OSError), open(pod.folder / "data/others", "wb") as file:
            while True:
                file.write(bytes(1 << 16))

    def test_one_full_disk_stops_no_write_and_three_stop_no_query(self):
        self.fill(self.a)
        print(f"full disk: {self.serve(self.b, self.c, self.a):.1f} s")
        self.wait_for_problem(self.b, self.a, "disk is full")
        for pod in self.b, self.c:
            self.fill(pod)
            self.wait_for_problem(self.a, pod, "disk is full")
        db = self.b.connect()
        self.assertRaises(psycopg.errors.DiskFull, self.write, db)
        self.check(db)
        db.execute("DROP TABLE d.series")
        self.assertTrue(all(pod.is_ready() for pod in self.all))


class Links(ThreeNodes):
    def prepare(self, pod):
        pod.link = Line(pod)
        pod.address = f"127.0.0.1:{pod.link.port}"

    def test_a_node_behind_a_firewall_steps_down_and_is_not_ready(self):
        self.a.link.dropped = {self.b, self.c}
        print(f"firewall: {self.serve(self.b, self.c):.1f} s")
        self.wait_for_problem(self.b, self.a, "does not answer")
        eventually(lambda: not self.a.is_ready() and self.b.is_ready() and self.c.is_ready())
        self.a.link.dropped = set()
        eventually(self.a.is_ready)
        self.serve(self.a)

    def test_two_nodes_without_a_link_serve_through_the_third(self):
        self.a.link.dropped, self.b.link.dropped = {self.b}, {self.a}
        print(f"one link: {self.serve(self.b, self.a, self.c):.1f} s")
        self.wait_for_problem(self.c, self.a, f"node {self.b.id} only through")
        # So many rows come as a stream, and would be worth a stage.
        db = self.b.connect(options="-c min_remote_stage_rows=1")
        db.execute("INSERT INTO d.series (time, k, n) SELECT to_timestamp(i), 'x' || i % 12, -i FROM generate_series(1, 9000) g(i)")
        self.assertEqual(db.execute("SELECT count(DISTINCT n) FROM d.series WHERE n < 0").fetchone(), (9000,))
        self.assertTrue(all(pod.is_ready() for pod in self.all))

    def test_a_node_with_round_trips_of_300_ms_gives_its_leads_away(self):
        self.a.link.delays = {self.b: 0.15, self.c: 0.15}
        self.b.link.delays = self.c.link.delays = {self.a: 0.15}
        print(f"slow links: {self.serve(self.b, self.c):.1f} s")
        self.wait_for_problem(self.b, self.a, "round trips")
        db = self.b.connect()
        eventually(lambda: all(f"{self.a.id}*" not in row["location"] for row in rows(db, "SHOW REPLICAS")))
        self.serve(self.a)


class Sessions(ThreeNodes):
    def test_setval_ends_the_blocks_of_all_nodes(self):
        loader, writer = self.b.connect(), self.c.connect()
        loader.execute("CREATE TABLE d.loaded (id serial PRIMARY KEY)")
        writer.execute("INSERT INTO d.loaded DEFAULT VALUES")
        loader.execute("INSERT INTO d.loaded SELECT generate_series(2, 100)")
        loader.execute("SELECT setval('d.loaded_id_seq', 100)")
        self.assertEqual(writer.execute("INSERT INTO d.loaded DEFAULT VALUES RETURNING id").fetchone(), (101,))

    def test_advisory_locks_outlive_a_planned_stop_of_their_keeper(self):
        holders = [self.b.connect(), self.c.connect()]
        for key, holder in enumerate(holders):
            holder.execute("SELECT pg_advisory_lock(%s)", [key])
        self.a.stop(signal.SIGTERM)
        other = self.c.connect()
        for key, holder in enumerate(holders):
            self.assertEqual(other.execute("SELECT pg_try_advisory_lock(%s)", [key]).fetchone(), (False,))
            self.assertEqual(holder.execute("SELECT pg_advisory_unlock(%s)", [key]).fetchone(), (True,))
            other.execute("SELECT pg_advisory_lock(%s)", [key])

    def test_a_query_stops_waiting_for_a_leader_when_its_database_is_dropped(self):
        db, reader, query = self.a.connect(), self.b.connect(), "SELECT sum(n) FROM pairs.m"
        db.execute("CREATE DATABASE pairs WITH REPLICA 2 SHARD 3; CREATE TABLE pairs.m (n BIGINT, TAGS(k))")
        db.execute("INSERT INTO pairs.m (time, k, n) SELECT now(), 'k' || n, n FROM generate_series(1, 30) AS g(n)")
        self.c.stop()
        self.serve(self.a, self.b)
        waits = "SELECT 1 FROM pg_stat_activity WHERE query = %s AND state = 'active' AND now() - query_start > '1 s'"
        with concurrent.futures.ThreadPoolExecutor() as pool, self.b.connect() as observer:
            answer = pool.submit(reader.execute, query)
            eventually(lambda: answer.done() or observer.execute(waits, [query]).fetchone())
            db.execute("DROP DATABASE pairs")
            # The search for a leader would last 15 s.
            self.assertRegex(str(answer.exception(timeout=8)), "dropped meanwhile|does not exist")


main()
