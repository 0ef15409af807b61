"""Health beside nodes of the last release, and on overloaded cores.

    long_runs.py CNOSDB_BINARY [CLASS]

`Upgrade` needs 0.5.0 as CNOSDB_LAST_BINARY. `Overload` takes CNOSDB_OVERLOAD_MINUTES, by default 60.
"""

import os
import signal
import subprocess
import sys
import time

from clusters import last_binary, rows
from health_kit import ThreeNodes
from pods import eventually, main


class Upgrade(ThreeNodes):
    def prepare(self, pod):
        pod.binary = last_binary()

    def upgrade(self, pod):
        pod.stop(signal.SIGTERM)
        pod.binary = self.cluster.binary
        pod.start()
        eventually(pod.is_ready)

    def use_all_subsystems(self, pod):
        self.serve(pod)
        db = pod.connect()
        with db.transaction():
            db.execute("UPDATE d.hyper SET k = k")
            self.write(db)
        db.execute("SELECT setval('d.ordinary_id_seq', (SELECT max(id) + 1000 FROM d.ordinary))")
        db.execute("SELECT pg_advisory_lock(1), pg_advisory_unlock(1), pg_total_relation_size('d.series')")
        db.execute("COMPACT DATABASE d")
        for row in rows(db, "SHOW REPLICAS"):
            checksums = rows(db, f"CHECKSUM GROUP {row['replica_id']}")
            self.assertEqual((len(checksums), len({one["checksum"] for one in checksums})), (3, 1))
        self.assertEqual(len({row["node_id"] for row in rows(db, "SHOW VNODES")}), 3)
        eventually(lambda: not rows(db, "SELECT * FROM cluster_schema.problems"))

    def test_both_releases_answer_each_other_and_old_nodes_take_the_leads_of_a_sick_one(self):
        a, b, c = self.a, self.b, self.c
        self.upgrade(a)
        for pod in a, b:
            self.use_all_subsystems(pod)
        (a.folder / "stalled").touch()
        self.serve(b, c)
        (a.folder / "stalled").unlink()
        self.serve(a)
        self.upgrade(b)
        for pod in a, c:
            self.use_all_subsystems(pod)
        self.assertNotIn("panicked", a.log() + b.log() + c.log())


class Overload(ThreeNodes):
    def terms(self):
        return {row["replica_id"]: int(row["term"]) for row in rows(self.b.connect(), "SHOW VNODES") if row["term"]}

    def test_no_leader_moves_more_than_once_a_minute(self):
        minutes = int(os.environ.get("CNOSDB_OVERLOAD_MINUTES", "60"))
        for _ in range(2 * os.cpu_count()):
            busy = subprocess.Popen([sys.executable, "-c", "while True: pass"])
            self.addCleanup(busy.wait)
            self.addCleanup(busy.kill)
        before, end = self.terms(), time.monotonic() + 60 * minutes
        while time.monotonic() < end:
            self.serve(*self.all)
        after = self.terms()
        elections = {replica_set: after[replica_set] - term for replica_set, term in before.items()}
        print(f"elections in {minutes} minutes: {elections}")
        self.assertLessEqual(max(elections.values()), minutes)


main()
