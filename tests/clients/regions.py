"""Clusters that span regions: where sets are led and read, and what long round trips cost.

    regions.py CNOSDB_BINARY [CLASS]…

The class Distance takes up to two minutes, and prints its figures. CNOSDB_ROUND_TRIP_MS (250) is its round trip.
"""

import concurrent.futures
import contextlib
import os
import statistics
import time

import psycopg
from clusters import rows
from pods import NEVER, Pod, PodTest, eventually, main, start

ROUND_TRIP_MS = int(os.environ.get("CNOSDB_ROUND_TRIP_MS", "250"))


def leaders(db):
    return [vnode for vnode in rows(db, "SHOW VNODES") if vnode["role"] == "leader"]


def lead_of_new_table(pods):
    """Creates the table t with one row. Returns the node that leads it, and then the others."""
    db = pods[0].connect()
    db.execute("CREATE TABLE t (v BIGINT) USING series; INSERT INTO t VALUES (now(), 0)")
    eventually(lambda: rows(db, "SHOW REPLICAS")[0]["location"].split(",")[0].endswith("*"))
    (vnode,) = leaders(db)
    return sorted(pods, key=lambda pod: pod.id != vnode["node_id"])


class Preferences(PodTest):
    def test_leads_return_to_their_region_and_stale_reads_take_the_nearest_replica(self):
        pods = paris, lyon, nice = self.pods(3, zones=["paris/a", "lyon/a", "nice/a"])
        readers = [Pod(self.cluster, "query", zone=f"{city}/b") for city in ("paris", "lyon", "nice")]
        for pod in pods + readers:
            pod.seeds = [] if pod is nice else [nice]
        start(*pods, *readers)
        db = lyon.connect()
        with self.assertRaisesRegex(psycopg.errors.InvalidParameterValue, "leader"):
            db.execute("CREATE PLACEMENT POLICY home WITH dc 'lyon,nice' leader 'paris'")
        db.execute("CREATE PLACEMENT POLICY home WITH rule dc_aware leader 'paris'")
        self.assertIn("leader 'paris'", "".join(line for (line,) in db.execute("SHOW DDL")))
        db.execute("CREATE DATABASE d WITH SHARD 4 PLACEMENT_POLICY home; CREATE TABLE d.t (v BIGINT, TAGS(k))")
        insert = "INSERT INTO d.t (time, k, v) SELECT now(), 'k' || i, i FROM generate_series(1, 40) AS g(i)"
        db.execute(insert)
        eventually(lambda: [vnode["node_id"] for vnode in leaders(db)] == [paris.id] * 4)
        for reader, nearest in zip(readers, pods):
            near = reader.connect()
            near.execute("SELECT v FROM d.t; SET read_from = 'any'; SET max_staleness = '60s'")
            eventually(lambda: f"rows_of_nodes=[{nearest.id}]" in str(near.execute("EXPLAIN ANALYZE SELECT v FROM d.t").fetchall()))  # noqa: B023
        paris.stop()
        db.execute(insert)
        paris.start()
        eventually(lambda: [vnode["node_id"] for vnode in leaders(db)] == [paris.id] * 4, 30)


class Distance(PodTest):
    def test_distant_nodes_hold_no_election_and_fail_over_in_time(self):
        pods, round_trip = self.pods(3, f"round_trip_ms = {ROUND_TRIP_MS}"), ROUND_TRIP_MS / 1_000
        for pod in pods:
            pod.put_behind_link(round_trip)
        start(*pods)
        leader, db = lead_of_new_table(pods)[0], pods[0].connect()
        (before,) = leaders(db)

        def write(pod, count, pause=0):
            own, times = pod.connect(), []
            for _ in range(count):
                NEVER.wait(pause)
                begun = time.monotonic()
                own.execute("INSERT INTO t VALUES (clock_timestamp(), 1)")
                times.append(time.monotonic() - begun)
            return statistics.median(times)

        lone, in_a_row = write(leader, 7, 2 * round_trip), write(leader, 15)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            crowded = statistics.median(pool.map(write, [leader] * 8, [10] * 8))
        self.assertEqual([vnode["term"] for vnode in leaders(db)], [before["term"]])
        leader.stop()
        begun = time.monotonic()
        write(next(pod for pod in pods if pod is not leader), 1)
        failover = time.monotonic() - begun
        print(f"{ROUND_TRIP_MS} ms: write {lone:.3f} s, in a row {in_a_row:.3f} s, 8 writers {crowded:.3f} s, failover {failover:.1f} s")
        # A debug build needs some time of its own.
        self.assertLess(max(lone, in_a_row, crowded), 1.5 * round_trip + 0.03)
        self.assertLess(failover, 4 + 20 * round_trip)

    def test_a_follower_reads_all_acknowledged_rows_in_two_round_trips(self):
        pods, round_trip = self.pods(3, f"round_trip_ms = {ROUND_TRIP_MS}"), ROUND_TRIP_MS / 1_000
        for pod in pods:
            pod.put_behind_link(round_trip)
        start(*pods)
        leader, follower, _ = lead_of_new_table(pods)
        writer, total = leader.connect(), 0
        for source in "any", "leader":
            reader, times = follower.connect(options=f"-c read_from={source}"), []
            for value in range(1, 8):
                writer.execute("INSERT INTO t VALUES (clock_timestamp(), %s)", [value])
                begun, total = time.monotonic(), total + value
                self.assertEqual(reader.execute("SELECT sum(v) FROM t").fetchone(), (total,))
                times.append(time.monotonic() - begun)
            print(f"{ROUND_TRIP_MS} ms: a follower reads from {source} in {statistics.median(times):.3f} s")
            self.assertLess(statistics.median(times), 2.5 * round_trip + 0.03)

    def test_one_distant_replica_keeps_up_and_slows_no_write(self):
        zones, round_trip = ["paris/a", "lyon/a", "sydney/a"], ROUND_TRIP_MS / 1_000
        pods = paris, lyon, sydney = self.pods(3, f"round_trip_ms = {ROUND_TRIP_MS}", zones)
        for pod in pods:
            pod.seeds = [] if pod is paris else [paris]
        sydney.put_behind_link(round_trip)
        start(*pods)
        db, times = paris.connect(), []
        db.execute("CREATE PLACEMENT POLICY home WITH rule dc_aware leader 'paris'")
        db.execute("CREATE DATABASE d WITH PLACEMENT_POLICY home; CREATE TABLE d.t (v BIGINT) USING series; INSERT INTO d.t VALUES (now(), 0)")
        eventually(lambda: [vnode["node_id"] for vnode in leaders(db)] == [paris.id])
        (before,), end = leaders(db), time.monotonic() + 10
        while (begun := time.monotonic()) < end:
            first = 100 * len(times)
            db.execute(f"INSERT INTO d.t SELECT current_date::timestamp + i * interval '1 microsecond', 1 FROM generate_series({first}, {first + 99}) g(i)")
            times.append(time.monotonic() - begun)
        # Now a write commits only once the distant replica has all earlier ones.
        lyon.stop()
        db.execute("INSERT INTO d.t VALUES (now(), 0)")
        behind = time.monotonic() - begun
        print(f"one replica at {ROUND_TRIP_MS} ms: {len(times)} writes of {statistics.median(times):.4f} s, all there after {behind:.2f} s")
        self.assertLess(statistics.median(times), round_trip)
        self.assertLess(behind, 1 + 8 * round_trip)
        self.assertEqual([vnode["term"] for vnode in leaders(db)], [before["term"]])
        paris.stop()
        lyon.start()
        self.assertEqual(sydney.connect().execute("SELECT sum(v) FROM d.t").fetchone(), (100 * len(times),))

    def test_a_distant_leader_that_is_cut_off_answers_no_read_while_it_sends_writes(self):
        pods = self.pods(3, f"round_trip_ms = {ROUND_TRIP_MS}")
        for pod in pods:
            pod.put_behind_link(ROUND_TRIP_MS / 1_000)
        start(*pods)
        leader, *others = lead_of_new_table(pods)
        own, insert = leader.connect(options="-c statement_timeout=3s"), "INSERT INTO t VALUES (clock_timestamp(), %s)"
        for _ in range(10):
            own.execute(insert, [1])
        self.assertEqual(own.execute("SELECT max(v) FROM t").fetchone(), (1,))
        own.execute("SET consistency = 'one'")
        leader.link.is_lost = lambda _: True
        for pod in others:
            pod.link.cut_off(leader)
        # At first it has no successor. Then one has acknowledged a row that it lacks.
        for value in 2, 3:
            # Once it has stepped down, it takes no write either.
            with contextlib.suppress(psycopg.errors.QueryCanceled):
                own.execute(insert, [1])
            self.assertRaises(psycopg.OperationalError, own.execute, "SELECT max(v) FROM t")
            others[0].connect().execute(insert, [value])


main()
