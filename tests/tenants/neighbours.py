"""What the tests of tenants that share a node have in common."""

import re
import unittest

import psycopg
import requests


class Neighbours(unittest.TestCase):
    """Needs a running `node.Node` as `server`."""

    def tenant(self, name, options=""):
        """Creates a tenant, and returns a session in it."""
        with self.server.connect() as root:
            root.execute(f"CREATE TENANT {name} {options}")
        return self.session(name)

    def session(self, tenant, user="root"):
        url = f"postgresql://{user}@127.0.0.1:{self.server.port}/{tenant}"
        return self.enterContext(psycopg.connect(url, autocommit=True))

    def metrics(self):
        return requests.get(self.server.http + "/metrics", auth=("root", "")).text

    def metric(self, name, label=""):
        return float(re.search(rf"^cnosdb_{name}(?:{{[^}}]*{label}[^}}]*}})? (\S+)$", self.metrics(), re.MULTILINE)[1])
