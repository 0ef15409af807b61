"""A cluster for the tests that compare with a model."""

import contextlib

from clusters import Cluster
from feed_kit import SESSION, eventually
from pods import Pod, start


class Site:
    """A cluster, with a connection to a node that is up."""

    def __init__(self, stack, binary, node_count, settings):
        cluster = stack.enter_context(Cluster(binary))
        self.pods = [Pod(cluster, settings=settings) for _ in range(node_count)]
        self.pods[0].start()
        for pod in self.pods[1:]:
            pod.seeds = self.pods[:1]
        start(*self.pods[1:])
        eventually(lambda: node_count == 1 or "voters={1, 2, 3}" in self.pods[0].log())
        self.connect()

    def connect(self):
        self.db = next(pod for pod in self.pods if pod.process).connect(options=SESSION, prepare_threshold=None)

    @contextlib.contextmanager
    def without(self, pod):
        """Kills a node, and starts it again after the body."""
        pod.stop()
        if len(self.pods) > 1:
            self.connect()
        yield
        pod.start()
        self.connect()
