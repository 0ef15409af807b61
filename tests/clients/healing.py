"""Nodes found a cluster, replace lost ones, move and leave, without statements by hand.

    healing.py CNOSDB_BINARY [CLASS]…

Shrinking and Founding are long runs. With CNOSDB_WHOLE_REPLACEMENT=1, every directory is replaced instead of two, and an
old one rejoins.
"""

import os
import random
import re
import signal
import time
import urllib.error
import urllib.parse
import urllib.request

import psycopg
from clusters import rows
from pods import NEVER, Pod, PodTest, eventually, main, start

IS_WHOLE = bool(os.environ.get("CNOSDB_WHOLE_REPLACEMENT"))
SOON_LOST = "silence_seconds = 2\nrebuild_seconds = 0"


class Replacement(PodTest):
    def assert_default_replicas(self, pod):
        db = pod.connect()
        db.execute("CREATE DATABASE plain; CREATE DATABASE single WITH REPLICA 1")
        for statement in "CREATE DATABASE influx", "CREATE DATABASE influx_with WITH DURATION 1d":
            urllib.request.urlopen(f"{pod.http}/query", urllib.parse.urlencode({"q": statement}).encode()).close()
        for name in "public", "plain", "influx", "influx_with", "single":
            self.assertEqual(int(rows(db, f"DESCRIBE DATABASE {name}")[0]["replica"]), 1 if name == "single" else 3, name)

    def test_each_directory_is_replaced_when_the_last_successor_is_ready(self):
        pods = self.pods(3)
        start(*pods)
        self.assert_default_replicas(pods[1])
        pods.sort(key=lambda pod: pod.id)
        self.assertEqual([pod.id for pod in pods], ["1", "2", "3"])
        with self.writing(pods):
            for pod in pods if IS_WHOLE else pods[:2]:
                pod.stop()
                (pod.folder / "data").rename(pod.folder / "old")
                pod.start()
                eventually(pod.is_ready)
            self.assertEqual([node["node_id"] for node in pod.nodes()], sorted(one.id for one in pods))
            pods[2].stop()
            eventually(lambda: all(node["state"] != "unknown" for node in pods[0].nodes()))
            pods[0].connect().execute("CREATE TABLE after (v BIGINT) USING series")
            if IS_WHOLE:
                pods[2].start()
                pods[0].wipe()
                (pods[0].folder / "old").rename(pods[0].folder / "data")
                pods[0].add_settings("rejoin = true")
                pods[0].start()
                eventually(pods[0].is_ready)
                self.assertEqual([node["node_id"] for node in pods[0].nodes()], ["5", "6", "7"])
                pods[1].stop()

    def test_a_node_says_why_it_founds_nothing(self):
        first, second = self.pods(2)
        second.seeds = [*second.seeds, Pod(self.cluster)]
        second.launch()
        eventually(lambda: f"{second.seeds[2].address} does not answer" in second.log())
        first.launch()
        eventually(lambda: f"{second.address} has another cluster.join" in first.log())


class Leaving(PodTest):
    def test_a_retired_node_is_refused_or_rejoins(self):
        *pods, fourth = self.pods(4)
        start(*pods, fourth)
        db, old_id = pods[0].connect(), fourth.id
        db.execute("CREATE DATABASE wide WITH SHARD 4; CREATE TABLE wide.t (v BIGINT) USING series; INSERT INTO wide.t VALUES (now(), 1)")
        with self.writing(pods):
            fourth.connect().execute("ALTER NODE 'db-3' RETIRE")
            fourth.stop()
        self.assertEqual(len(pods[0].nodes()), 3)
        self.assertEqual(db.execute("SELECT v FROM wide.t").fetchall(), [(1,)])
        db.execute("ALTER NODE IF EXISTS 'db-3' RETIRE")
        with self.assertRaises(psycopg.errors.UndefinedObject):
            db.execute("ALTER NODE 'db-3' RETIRE")
        with self.assertRaisesRegex(psycopg.errors.ObjectInUse, "cannot retire"):
            db.execute("ALTER NODE 'db-2' RETIRE")
        self.assertEqual({node["state"] for node in pods[0].nodes()}, {"ready"})
        with self.assertRaisesRegex(RuntimeError, "was removed"):
            fourth.start()
        fourth.stop()
        fourth.add_settings("rejoin = true")
        fourth.start()
        self.assertGreater(fourth.id, old_id)
        self.assertTrue((fourth.folder / "data/removed/1/wal").is_dir())

    def test_a_node_leaves_only_when_it_has_delivered_the_writes_that_it_keeps(self):
        self.pods(0)
        first, data, *keepers = (Pod(self.cluster, roles) for roles in ("meta,query", "data,query", "query", "query", "query"))
        for pod in data, *keepers:
            pod.seeds = [first]
        start(first, data, *keepers)
        db = first.connect()
        db.execute("CREATE TABLE t (v BIGINT) USING series; INSERT INTO t (time, v) VALUES (0, 0)")
        data.stop()
        for number, pod in enumerate(keepers):
            writer = pod.connect(options="-c consistency=any")
            writer.execute(f"INSERT INTO t (time, v) VALUES ({number + 1}, {10**number})")
        stopped, removed, retired = keepers
        statements = {removed: f"REMOVE NODE {removed.id}", retired: f"ALTER NODE {retired.id} RETIRE"}
        for statement in statements.values():
            with self.assertRaisesRegex(psycopg.errors.ObjectInUse, "keeps writes"):
                db.execute(statement)
        with stopped.paused():
            data.start()
            eventually(lambda: any(node["node_id"] == data.id and node["state"] == "ready" for node in first.nodes()))
            for pod, statement in statements.items():
                db.execute(statement)
                pod.stop()
            stopped.process.send_signal(signal.SIGTERM)
        stopped.process.wait()
        self.assertEqual(db.execute("SELECT sum(v) FROM t").fetchone(), (111,))

    def test_removing_a_silent_node_warns_of_the_writes_that_it_may_keep(self):
        self.pods(0)
        first, *others = (Pod(self.cluster, roles, "silence_seconds = 1") for roles in ("meta,data,query", "query", "query"))
        for pod in others:
            pod.seeds = [first]
        start(first, *others)
        db, warnings = first.connect(), []
        db.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        living, silent = others
        db.execute(f"REMOVE NODE {living.id}")
        self.assertEqual(warnings, [])
        with silent.paused():
            db.execute(f"REMOVE NODE {silent.id}")
        self.assertRegex("".join(warnings), f"node {silent.id} did not answer")

    def test_a_query_node_is_listed_while_it_runs(self):
        (first,) = self.pods(1, SOON_LOST)
        first.seeds = []
        query = Pod(self.cluster, "query", SOON_LOST)
        query.seeds = [first]
        start(first, query)
        query.stop(signal.SIGTERM)
        self.assertEqual(len(first.nodes()), 1)
        first.connect().execute("ALTER NODE 2 DRAIN")
        first.connect().execute("REMOVE NODE 2")
        with self.assertRaises(psycopg.errors.UndefinedObject):
            first.connect().execute("REMOVE NODE 3")
        query.start()
        with query.paused():
            eventually(lambda: len(first.nodes()) == 1)
        eventually(lambda: [node["node_id"] for node in first.nodes()] == ["1", "2"])


class Shrinking(PodTest):
    def test_a_third_node_may_fail_once_the_votes_of_two_have_moved(self):
        pods = self.pods(6, SOON_LOST)
        start(*pods)
        pods.sort(key=lambda pod: pod.id)
        with self.writing(pods):
            for pod in pods[3:5]:
                pod.stop()
            left = pods[:3] + pods[5:]
            eventually(lambda: any("voters={1, 2, 3, 6}" in pod.log() for pod in left))
            db = pods[1].connect()
            eventually(lambda: all(one["node_id"] not in "45" and one["state"] == "joined" for one in rows(db, "SHOW VNODES")))
            pods[0].stop()
            eventually(lambda: any(node["state"] != "unknown" for node in pods[1].nodes()))
            db.execute("CREATE TABLE after (v BIGINT NOT NULL) USING series")

    def test_five_nodes_retire_down_to_one_beginning_with_the_leader(self):
        pods = self.pods(5)
        start(*pods)
        pods.sort(key=lambda pod: pod.id)
        with self.writing(pods):
            for pod in pods[:4]:
                if pod is pods[2]:
                    pod.connect().execute("ALTER DATABASE public SET REPLICA 1")
                pod.connect().execute(f"ALTER NODE '{pod.name}' RETIRE")
                pod.stop()
        with self.assertRaisesRegex(psycopg.errors.ObjectInUse, "cannot retire"):
            pods[4].connect().execute("ALTER NODE 5 RETIRE")
        pods[4].connect().execute("CREATE TABLE after (v BIGINT) USING series")

    def test_a_last_copy_keeps_the_old_node_listed_until_its_directory_returns(self):
        pods = self.pods(3)
        start(*pods)
        db = pods[0].connect()
        db.execute("CREATE DATABASE single WITH REPLICA 1 SHARD 3; CREATE TABLE single.t (v BIGINT, TAGS(k))")
        db.execute("INSERT INTO single.t (time, k, v) SELECT now(), 'k' || i, i FROM generate_series(1, 30) AS g(i)")
        with self.writing(pods):
            lost = pods[2]
            old_id = lost.id
            lost.stop()
            (lost.folder / "data").rename(lost.folder / "old")
            lost.start()
            eventually(lost.is_ready)
            self.assertEqual(len(lost.nodes()), 4)
            eventually(lambda: any(node["state"] == "silent" for node in lost.nodes()))
            with self.assertRaisesRegex(psycopg.errors.ObjectInUse, "no majority"):
                db.execute(f"ALTER NODE {old_id} RETIRE")
            found = Pod(self.cluster)
            found.seeds = pods
            (lost.folder / "old").rename(found.folder / "data")
            found.start()
        self.assertEqual(db.execute("SELECT count(*) FROM single.t").fetchone(), (30,))

    def test_a_successor_is_unready_until_the_other_of_two_copies_is_saved(self):
        pods = self.pods(3)
        start(*pods)
        db = pods[0].connect()
        db.execute("CREATE DATABASE two WITH REPLICA 2; CREATE TABLE two.t (v BIGINT) USING series; SET consistency = 'all'")
        db.execute("INSERT INTO two.t VALUES (now(), 7)")
        lost, left = (pod for pod in pods if pod.id in [vnode["node_id"] for vnode in rows(db, "SHOW VNODES")])
        lost.wipe()
        lost.start()

        def remedy():
            with self.assertRaises(urllib.error.HTTPError) as unready:
                urllib.request.urlopen(f"http://127.0.0.1:{lost.status_port}/health/ready")
            return re.search(r"REPLICA DESTROY REPLICA_ID \d+", unready.exception.read().decode())

        eventually(remedy)
        self.assertEqual(left.connect(options="-c read_from=unconfirmed").execute("SELECT v FROM two.t").fetchall(), [(7,)])
        left.connect().execute(remedy()[0])
        eventually(lost.is_ready)


class Founding(PodTest):
    def test_equal_nodes_that_start_in_any_order_and_are_killed_found_one_cluster(self):
        slowest = 0
        for seed in range(int(os.environ.get("CNOSDB_FOUNDINGS", "20"))):
            pods, source = self.pods(3), random.Random(seed)
            for pod in source.sample(pods, 3) + source.choices(pods, k=seed % 4):
                NEVER.wait(source.uniform(0, 0.6))
                pod.stop()
                pod.launch()
            begun = time.monotonic()
            for pod in pods:
                pod.wait_until_started()
                eventually(pod.is_ready)
            slowest = max(slowest, time.monotonic() - begun)
            for pod in pods:
                self.assertEqual([node["node_id"] for node in pod.nodes()], sorted(one.id for one in pods), seed)
            self.doCleanups()
        print(f"ready at most {slowest:.1f} s after the last start")
        self.assertLess(slowest, 20)


class Addresses(PodTest):
    def test_nodes_recover_from_swapped_and_from_all_new_addresses(self):
        pods = first, second, third = self.pods(3)
        for pod in pods:
            pod.seeds = [] if pod is first else [first]
            pod.put_behind_link()
        start(*pods)
        with self.writing(pods):
            # A link stands for a name, and its target for an IP address.
            for pod in second, third:
                pod.stop()
            second.rpc_port, third.rpc_port = third.rpc_port, second.rpc_port
            carried = [pod.link.bytes for pod in (second, third)]
            for pod in second, third:
                pod.launch()
            eventually(lambda: all(pod.link.bytes > before + 4_000 for pod, before in zip((second, third), carried)))
            for pod in second, third:
                pod.link.target_port = pod.rpc_port
            for pod in second, third:
                pod.wait_until_started()
            self.go_on()
            for pod in pods:
                pod.stop()
                pod.rpc_port = pod.reserve_port()
                pod.address = f"127.0.0.1:{pod.rpc_port}"
            start(*pods)
        self.assertEqual({node["address"] for node in third.nodes()}, {pod.address for pod in pods})


main()
