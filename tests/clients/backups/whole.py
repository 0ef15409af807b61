"""Everything of a single node comes back on three, and a schedule keeps its store tidy.

    whole.py CNOSDB_BINARY
"""

import pathlib
import sys
import tempfile

from kit import Cluster, records, refused, rows, store_settings, wait_until

OF_CLUSTER = """
CREATE TENANT acme; CREATE USER ada; CREATE USER bob WITH PASSWORD = 'a secret word'
ALTER TENANT acme ADD USER bob AS owner
CREATE TABLE air (v DOUBLE, TAGS(k)); INSERT INTO air (time, k, v) VALUES (1, 'a', 1)
"""
OF_TENANT = """
CREATE DATABASE d WITH SHARD 3 VNODE_DURATION '1d'
CREATE TABLE d.cpu (v DOUBLE, note STRING DEFAULT 'none', TAGS(host))
CREATE TABLE d.hidden (v DOUBLE, TAGS(host))
INSERT INTO d.cpu (time, host, v) SELECT to_timestamp(value * 300), 'h' || value % 7, value FROM generate_series(1, 800) AS g(value)
COMPACT DATABASE d
DELETE FROM d.cpu WHERE host = 'h3'
CREATE TABLE d.sites (id serial PRIMARY KEY, host text UNIQUE)
INSERT INTO d.sites (host) VALUES ('h1'), ('h2')
CREATE VIEW d.busy AS SELECT c.host, max(v) AS v FROM d.cpu c JOIN d.sites s ON s.host = c.host GROUP BY 1
CREATE ROLE reader; GRANT READ ON d.cpu TO reader; GRANT reader TO ada
"""
QUERIES = ["SELECT * FROM d.cpu ORDER BY time", "SELECT * FROM d.sites ORDER BY id", "SELECT * FROM d.busy ORDER BY host"]


def answers(cluster, node):
    with cluster.connect(node) as root, cluster.connect(node, tenant="acme") as db:
        # A restored sequence goes on after the numbers that a node had taken.
        definitions = [line for line, in rows(root, "SHOW DDL") if "setval" not in line and "RESTART" not in line]
        return definitions, rows(root, "SELECT * FROM air"), [rows(db, query) for query in QUERIES]


def check_schedule(cluster, store):
    with cluster.connect() as db:
        db.execute("BACKUP DATABASE public TO 'archive' EVERY '1s' KEEP '2s'")
        refused(db, "BACKUP DATABASE public TO 'archive' EVERY '1h'", "42710")
        own = lambda: [one["backup_name"] for one in records(db, "SHOW BACKUPS FROM 'archive'") if one["schedule_name"]]
        first = wait_until(own)[0]
        wait_until(lambda: first not in own())
        assert records(db, "SHOW SCHEDULES")[0]["last_error"] == ""
        db.execute("DROP SCHEDULE backup_public_to_archive")
        assert own() and len(list(pathlib.Path(store).glob("backups/*"))) > len(own()), "the backup of everything stays"


def main(binary):
    with tempfile.TemporaryDirectory() as store:
        with Cluster(binary, 1, store_settings(store)) as single:
            for tenant, lines in [("cnosdb", OF_CLUSTER), ("acme", OF_TENANT)]:
                with single.connect(tenant=tenant) as db:
                    for line in lines.strip().splitlines():
                        db.execute(line)
            with single.connect() as db:
                db.execute("BACKUP ALL TO 'archive'")
                assert "empty cluster" in refused(db, "RESTORE ALL FROM 'archive'", "55006")
            expected = answers(single, 0)
            check_schedule(single, store)
        with Cluster(binary, 3, store_settings(store)) as cluster:
            with cluster.connect(1) as db:
                db.execute("RESTORE ALL FROM 'archive'")
            wait_until(lambda: ("acme", "") in rows(cluster.connect(2), "SHOW TENANTS"))
            assert answers(cluster, 2) == expected
            with cluster.connect(2, "ada", "acme") as db:
                assert rows(db, QUERIES[0]) == expected[2][0]
                refused(db, "SELECT * FROM d.hidden", "42501")
            # The first row of each node has the place that the first row of the original had.
            for node in range(3):
                with cluster.connect(node, tenant="acme") as db:
                    db.execute(f"INSERT INTO d.sites (host) VALUES ('new{node}')")
                    assert rows(db, "SELECT count(*) FROM d.sites") == [(3 + node,)]
            assert not cluster.staged()
    print("ok")


main(sys.argv[1])
