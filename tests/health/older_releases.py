"""A cluster of a release before the last is upgraded while it is stopped, and not node by node.

    older_releases.py CNOSDB_BINARY [TEST…]

It needs 0.4.0 as CNOSDB_OLD_BINARY.
"""

import signal

from clusters import old_binary
from health_kit import ThreeNodes
from pods import Pod, eventually, main, rows, start


def lines_with(pod, words):
    return "\n".join(line for line in pod.log().splitlines() if words in line)


class OlderRelease(ThreeNodes):
    def prepare(self, pod):
        self.old_binary = pod.binary = old_binary("0.4.0")

    def upgrade_all_but_c(self):
        """Stops all nodes, and launches two with this release. They must wait for the third."""
        for pod in self.all:
            pod.stop(signal.SIGTERM)
            pod.binary = self.cluster.binary
        for pod in self.a, self.b:
            pod.launch()
        for pod in self.a, self.b:
            eventually(lambda pod=pod: pod.process.poll() is not None or self.c.name in lines_with(pod, "waits for the upgrade of"))
        for pod in self.a, self.b:
            self.assertIsNone(pod.process.poll(), pod.log())
            self.assertFalse(pod.is_ready(), pod.log())

    def assert_all_serve(self):
        eventually(lambda: all(pod.is_ready() for pod in self.all))
        self.serve(*self.all)
        self.assertNotIn("panicked", "".join(pod.log() for pod in self.all))

    def start_c(self):
        self.c.launch()
        for pod in self.all:
            pod.wait_until_started()

    def test_a_stopped_cluster_serves_all_rows_once_its_last_node_has_started(self):
        self.upgrade_all_but_c()
        self.start_c()
        self.assert_all_serve()

    def test_an_empty_node_with_its_name_replaces_a_lost_one(self):
        self.upgrade_all_but_c()
        self.c.wipe()
        self.start_c()
        self.assert_all_serve()

    def test_the_older_release_opens_the_directories_of_nodes_that_have_waited(self):
        self.upgrade_all_but_c()
        for pod in self.all:
            pod.stop(signal.SIGTERM)
            pod.binary = self.old_binary
        start(*self.all)
        self.assert_all_serve()

    def test_a_node_beside_older_ones_exits_names_one_and_can_go_back(self):
        pod = self.c
        pod.stop(signal.SIGTERM)
        pod.binary = self.cluster.binary
        pod.launch()
        self.assertNotEqual(pod.process.wait(60), 0, pod.log())
        self.assertRegex(lines_with(pod, "runs a release before 0.5.0"), f"{self.a.name}|{self.b.name}", pod.log())
        pod.stop()
        self.serve(self.a, self.b)
        pod.binary = self.old_binary
        pod.start()
        self.assert_all_serve()

    def test_a_new_node_does_not_join_older_ones(self):
        pod = Pod(self.cluster)
        pod.seeds = self.all
        pod.launch()
        self.assertNotEqual(pod.process.wait(60), 0, pod.log())
        self.assertIn("runs a release before 0.5.0", pod.log())
        self.assertEqual(len(rows(self.a.connect(), "SHOW NODES")), 3)


main()
