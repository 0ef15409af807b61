"""Leads move between nodes of this release and of 0.5.0, which CNOSDB_LAST_BINARY names.

    mixed_releases.py CNOSDB_BINARY
"""

import itertools
import signal

from clusters import last_binary, rows
from health_kit import ThreeNodes
from pods import eventually, main


class MixedReleases(ThreeNodes):
    def prepare(self, pod):
        self.own_binary, pod.binary = pod.binary, last_binary()

    def restart(self, pod, binary, how):
        """Also makes the node miss entries that the others purge."""
        pod.stop(how)
        others = [other for other in self.all if other is not pod]
        self.serve(*others)
        for other in others:
            other.stop(signal.SIGTERM)
            other.launch()
        pod.binary = binary
        pod.launch()
        for each in self.all:
            each.wait_until_started()
        eventually(lambda: all(each.is_ready() for each in self.all))

    def hand_over_between_all(self):
        db = self.a.connect()
        self.serve(*self.all)
        sets = [row["replica_id"] for row in rows(db, "SHOW REPLICAS") if row["database"] == "d"]
        for heir in itertools.chain(*itertools.permutations(self.all, 2)):
            for replica_set in sets:
                db.execute(f"REPLICA PROMOTE REPLICA_ID {replica_set} NODE_ID {heir.id}")
            self.write(db)
        self.check(db)

    def found_sets_through_each_node(self):
        for pod in self.all:
            db = pod.connect()
            db.execute("CREATE DATABASE fresh WITH REPLICA 3 SHARD 3; CREATE TABLE fresh.s (n BIGINT, TAGS(k))")
            db.execute("INSERT INTO fresh.s SELECT now(), 'k' || n, n FROM generate_series(1, 30) g(n)")
            self.assertEqual(db.execute("SELECT count(*) FROM fresh.s").fetchone(), (30,))
            db.execute("DROP DATABASE fresh")

    def test_leads_move_in_both_directions_at_each_step_of_an_upgrade(self):
        for pod, how in zip(self.all, [signal.SIGKILL, signal.SIGTERM, signal.SIGTERM], strict=True):
            self.restart(pod, self.own_binary, how)
            self.hand_over_between_all()
            self.found_sets_through_each_node()
            self.assertNotIn("panicked", "".join(each.log() for each in self.all))


main()
