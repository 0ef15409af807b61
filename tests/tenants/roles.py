"""Each of a tenant's many roles and grants is a stored row of its own: roles.py CNOSDB_BINARY [CLASS…]

`Upgrade` needs 0.4.0 as CNOSDB_OLD_BINARY.
"""

import pathlib
import re
import shutil
import signal
import subprocess
import sys
import unittest

import clusters
import node
import psycopg
from neighbours import Neighbours
from pods import main

#: The options of each tenant, how it creates a role with a grant, and how it removes both.
TENANTS = {
    "classic": ("", "CREATE ROLE {0}; GRANT READ ON TABLE t TO {0}; CREATE USER {0}_user; GRANT {0} TO {0}_user;", "DROP USER {0}_user; REVOKE READ ON t FROM {0}; DROP ROLE {0};"),
    "modern": ("WITH mode = 'postgresql'", "CREATE ROLE {0} LOGIN; GRANT SELECT ON t TO {0};", "REVOKE SELECT ON t FROM {0}; DROP ROLE {0};"),
}


def session(server, tenant, user="root"):
    return psycopg.connect(server.url, dbname=tenant, user=user, autocommit=True)


def create_tenants(server):
    for tenant, (options, *_) in TENANTS.items():
        with server.connect() as root:
            root.execute(f"CREATE TENANT {tenant} {options}")
        with session(server, tenant) as db:
            db.execute("CREATE TABLE t (id int PRIMARY KEY)")


def change_roles(server, added=(), dropped=(), tenants=TENANTS):
    for tenant in tenants:
        _, add, drop = TENANTS[tenant]
        script = "".join(text.format(f"{tenant}{number}") for text, numbers in [(add, added), (drop, dropped)] for number in numbers)
        with session(server, tenant) as db:
            for statement in script.split(";")[:-1]:
                db.execute(statement)


def roles_and_grants(server):
    """The lists of grants are in the order that the server shows."""
    found = []
    for tenant in TENANTS:
        with session(server, tenant) as db:
            found += db.execute("SELECT rolname FROM pg_roles ORDER BY 1").fetchall()
            found += db.execute("SELECT member::regrole::text, roleid::regrole::text FROM pg_auth_members ORDER BY 1, 2").fetchall()
            found += db.execute("SELECT relacl::text FROM pg_class WHERE relname = 't'").fetchall()
    return found


def stored_parts_count(server):
    """Dumps the catalog of a stopped node."""
    dump = server.folder / "catalog.jsonl"
    dump.unlink(missing_ok=True)
    subprocess.run([server.binary, "catalog", "dump", server.folder / "data", dump], check=True, capture_output=True)
    return dump.read_text().count('{"Part":')


class OneNode(Neighbours):
    def setUp(self):
        self.server = self.enterContext(node.started(sys.argv[1]))
        create_tenants(self.server)

    def test_a_role_with_a_grant_writes_no_more_among_many_than_among_few(self):
        def written_bytes():
            return int(re.search(r"wchar: (\d+)", pathlib.Path(f"/proc/{self.server.process.pid}/io").read_text())[1])

        def cost(tenant, numbers):
            """The least of several, because the server also writes for itself."""
            costs = []
            for number in numbers:
                before = written_bytes()
                change_roles(self.server, [number], [number - 40], [tenant])
                costs.append(written_bytes() - before)
            return min(costs)

        for tenant in TENANTS:
            with self.subTest(tenant):
                change_roles(self.server, range(40), tenants=[tenant])
                few = cost(tenant, range(40, 45))
                change_roles(self.server, range(45, 160), tenants=[tenant])
                self.assertLess(cost(tenant, range(160, 165)), 1.2 * few)

    def test_many_roles_survive_a_crash_and_a_restore_and_go_with_their_tenant(self):
        change_roles(self.server, range(40, 0, -1), [40, 20, 1])
        expected = roles_and_grants(self.server)
        self.server.process.kill()
        self.server.process.wait()
        self.server.start()
        self.assertEqual(roles_and_grants(self.server), expected)
        with self.server.connect() as root:
            root.execute("BACKUP ALL TO 'kept/'")
        with node.started(sys.argv[1]) as other:
            shutil.copytree(self.server.folder / "data/files/_cluster/kept", other.folder / "data/files/_cluster/kept")
            with other.connect() as root:
                root.execute("RESTORE ALL FROM 'kept/'")
            self.assertEqual(roles_and_grants(other), expected)
        self.server.stop()
        self.assertGreater(stored_parts_count(self.server), 4 * 37)
        self.server.start()
        with self.server.connect() as root:
            root.execute("DROP TENANT classic")
            root.execute("DROP TENANT modern")
        self.server.stop()
        self.assertEqual(stored_parts_count(self.server), 0)


class Nodes(unittest.TestCase):
    def test_a_node_without_the_catalog_follows_each_grant_and_revocation(self):
        cluster = self.enterContext(clusters.Cluster(sys.argv[1]))
        member, cache = cluster.add(), cluster.add("query")
        create_tenants(member)
        change_roles(member, range(40, 0, -1), [40, 20, 1])
        with session(cache, "modern", "modern7") as reader, session(member, "modern") as owner:
            reader.execute("SELECT * FROM t")
            owner.execute("REVOKE SELECT ON t FROM modern7")
            self.assertEqual(node.refusal(reader, "SELECT * FROM t"), "42501")
        self.assertEqual(roles_and_grants(cache), roles_and_grants(member))


class Upgrade(unittest.TestCase):
    def test_roles_that_were_stored_whole_are_split_at_their_next_change(self):
        server = self.enterContext(clusters.Cluster(clusters.old_binary("0.4.0"))).add()
        create_tenants(server)
        change_roles(server, range(40))
        expected = roles_and_grants(server)
        server.stop(signal.SIGTERM)
        self.assertEqual(stored_parts_count(server), 0)
        server.binary = sys.argv[1]
        server.start()
        self.assertEqual(roles_and_grants(server), expected)
        change_roles(server, [40], [0])
        expected = roles_and_grants(server)
        server.stop(signal.SIGTERM)
        self.assertGreater(stored_parts_count(server), 4 * 40)
        server.start()
        self.assertEqual(roles_and_grants(server), expected)


if __name__ == "__main__":
    main()
