"""What a cluster does by default: its replicas, its founding, and a node that is cut off.

    cluster_defaults.py CNOSDB_BINARY [CLASS]

`Upgrade` needs CNOSDB_LAST_BINARY, the binary of 0.5.0.
"""

import base64
import functools
import json
import os
import signal
import subprocess
import sys
import tempfile
import unittest
import urllib.error
import urllib.parse
import urllib.request

import psycopg
from clusters import Cluster, last_binary, rows, until
from pods import Pod, PodTest, eventually, main, start

BINARY = os.path.abspath(sys.argv[1])
DEFAULT = "default_replicas = 0\n"
FILL = "CREATE TABLE {0}.s (v BIGINT) USING series; INSERT INTO {0}.s VALUES ('2020-01-01', 1); CREATE TABLE {0}.o (id int PRIMARY KEY); INSERT INTO {0}.o VALUES (1)"


def fill(db, database):
    for statement in FILL.format(database).split(";"):
        db.execute(statement)


def replicas(db, database):
    return int(rows(db, f'DESCRIBE DATABASE "{database}"')[0]["replica"])


def set_sizes(db, database):
    return {row["location"].count(",") + 1 for row in rows(db, "SHOW REPLICAS") if row["database"] == database}


def problems(db):
    return dict(db.execute("SELECT database_name, detail FROM cluster_schema.problems WHERE kind = 'replicas'").fetchall())


def outcome(db, statement):
    try:
        cursor = db.execute(statement)
    except psycopg.Error as error:
        return error.sqlstate
    return cursor.fetchall() if cursor.description else None


def status(node, path, body=None, user="root:"):
    headers = {"Authorization": f"Basic {base64.b64encode(user.encode()).decode()}"}
    try:
        with urllib.request.urlopen(urllib.request.Request(node.http + path, body, headers)) as response:
            return response.status
    except urllib.error.HTTPError as error:
        with error:
            return error.code


class Replicas(PodTest):
    def test_databases_follow_the_cluster_both_ways(self):
        cluster = self.enterContext(Cluster(BINARY))
        db = cluster.add(settings=DEFAULT).connect()
        db.execute("CREATE DATABASE one WITH REPLICA 1")
        fill(db, "public")
        cluster.add(settings=DEFAULT)
        self.assertEqual(replicas(db, "public"), 1)
        third = cluster.add(settings=DEFAULT)
        self.assertEqual((replicas(db, "public"), replicas(db, "one")), (3, 1))
        until(lambda: set_sizes(db, "public") == {3} and not problems(db))

        db.execute("ALTER NODE 3 CORDON")
        db.execute("INSERT INTO s VALUES ('2022-01-01', 2)")
        self.assertEqual(set_sizes(db, "public"), {3})
        db.execute("ALTER NODE 3 UNCORDON")

        third.stop()
        until(lambda: rows(db, "SHOW NODES")[2]["state"] == "silent")
        db.execute("INSERT INTO s VALUES ('2024-01-01', 4)")
        self.assertEqual((replicas(db, "public"), set_sizes(db, "public")), (3, {3}))
        db.execute("ALTER NODE 3 RETIRE")
        self.assertEqual(replicas(db, "public"), 1)
        until(lambda: set_sizes(db, "public") == {1})
        self.assertEqual(outcome(db, "SELECT sum(v), (SELECT id FROM o) FROM s"), [(7, 1)])

    def test_three_nodes_keep_three_replicas_of_every_new_database(self):
        pods = self.pods(3, f"[stores.store]\nurl = '{self.enterContext(tempfile.TemporaryDirectory())}'", default_replicas=0)
        start(*pods)
        db = pods[1].connect()
        statements = ["CREATE DATABASE influx", "CREATE DATABASE daily WITH DURATION 1d REPLICATION 1"]
        for statement in *statements, "ALTER RETENTION POLICY autogen ON influx REPLICATION 1":
            self.assertEqual(status(pods[1], "/query", urllib.parse.urlencode({"q": statement}).encode()), 200)
        self.assertEqual(status(pods[1], "/api/v2/buckets", json.dumps({"name": "bucket"}).encode()), 201)
        db.execute("CREATE DATABASE plain")
        self.assertEqual({replicas(db, name) for name in ("public", "plain", "influx", "daily", "bucket")}, {3})
        self.assertEqual(outcome(db, "CREATE DATABASE unsynced WITH WAL_SYNC 'false'"), "22023")
        tenants = {"free": ("", 3), "pg": ("WITH mode = 'postgresql'", 3), "two": ("WITH object_config max_replicate_number = 2", 1)}
        for name, (options, count) in tenants.items():
            db.execute(f"CREATE TENANT {name} {options}")
            found = pods[1].connect(dbname=name).execute("SELECT replica::int FROM information_schema.databases WHERE database_name = 'public'")
            self.assertEqual(found.fetchall(), [(count,)], name)

        fill(db, "plain")
        db.execute("BACKUP DATABASE plain TO 'store'")
        db.execute("RESTORE DATABASE plain AS restored FROM 'store'")
        self.assertEqual((set_sizes(db, "plain"), set_sizes(db, "restored")), ({3}, {3}))
        for count, size in ("1", 1), ("3", 3), ("2", 2), ("'auto'", 3), ("1", 1):
            db.execute(f"ALTER DATABASE restored SET REPLICA {count}")
            self.assertEqual((set_sizes(db, "restored"), problems(db), db.warnings), ({size}, {}, []), count)
        with db.transaction():
            db.execute("ALTER DATABASE restored SET REPLICA 3")
        eventually(lambda: set_sizes(db, "restored") == {3} and not problems(db))
        with urllib.request.urlopen(f"{pods[1].http}/api/v1/dump/sql/ddl?tenant=cnosdb") as dump:
            fixed = [line for line in dump.read().decode().splitlines() if " REPLICA " in line]
        self.assertEqual(["restored" in line for line in fixed], [True])

        # A dump of 0.5.0 names its default.
        fill(db, "public")
        pods[1].connect(options="-c cnosdb.restoring=on").execute("ALTER DATABASE public SET REPLICA 1")
        self.assertEqual((set_sizes(db, "public"), list(problems(db))), ({3}, ["public"]))

        pods[1].stop()
        db = pods[0].connect()
        eventually(lambda: outcome(db, "SELECT v, id FROM plain.s, restored.o") == [(1, 1)])


class Founding(unittest.TestCase):
    def test_an_empty_node_founds_no_second_cluster(self):
        cluster = self.enterContext(Cluster(BINARY))
        command = [BINARY, "run", "--data-dir", cluster.folder / "empty", "--cluster-secret-file", cluster.folder / "secret"]
        command += [f"--{port}-addr=127.0.0.1:0" for port in ("pg", "http", "rpc")]
        refused = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        self.assertNotEqual(refused.returncode, 0)
        self.assertRegex(refused.stderr, "--join.*--found")

        first, *others = pods = [Pod(cluster) for _ in range(3)]
        for pod in others:
            pod.seeds = [first]
        start(*pods)
        first.connect().execute("CREATE TENANT kept")
        # It still has --found, but the others call it. On a busy machine their call may come too late.
        for _ in range(5):
            first.wipe()
            first.start()
            if first.id != "1":
                break
        self.assertEqual(first.id, "4")
        first.connect().execute("DROP TENANT kept")


class CutOff(unittest.TestCase):
    def test_a_dropped_user_reads_nothing_on_a_node_that_is_cut_off(self):
        cluster = self.enterContext(Cluster(BINARY, link=(1e9, 0)))
        keeper, lonely = cluster.add("meta,query"), cluster.add("data,query")
        db, admin = keeper.connect(), lonely.connect()
        fill(db, "public")
        db.execute("CREATE FUNCTION peek() RETURNS bigint LANGUAGE sql AS 'SELECT max(v) FROM s'")
        db.execute("CREATE USER ann WITH password = 'a-long-secret'")
        db.execute("ALTER TENANT cnosdb ADD USER ann AS owner")
        log_in = functools.partial(lonely.connect, user="ann", password="a-long-secret")
        ann = log_in()
        ann.execute("SELECT v FROM s", prepare=True)
        keeper.link.is_lost = lambda _: True
        db.execute("DROP USER ann")

        self.assertRaises(psycopg.errors.CannotConnectNow, ann.execute, "SELECT v FROM s", prepare=True)
        self.assertRaisesRegex(psycopg.OperationalError, "cannot reach a leader", log_in)
        writer = log_in(options="-c consistency=any -c read_from=unconfirmed")
        self.assertEqual(outcome(writer, "INSERT INTO s VALUES ('2020-01-02', 2)"), None)
        for statement in "SELECT v FROM s", "INSERT INTO s SELECT * FROM s", "INSERT INTO s VALUES (now(), peek())", "DELETE FROM s":
            self.assertEqual(outcome(writer, statement), "57P03", statement)
        requests = {"/api/v1/sql?consistency=any": b"SELECT v FROM s", "/query?db=public": b"q=SELECT v FROM s"}
        requests["/api/v1/login"] = json.dumps({"user": "ann", "password": "a-long-secret"}).encode()
        for path, body in requests.items():
            self.assertEqual(status(lonely, path, body, "ann:a-long-secret"), 503, path)
        self.assertEqual(status(lonely, "/write?db=public&consistency=any", b"s v=4i 1578100000000000000", "ann:a-long-secret"), 204)

        self.assertEqual(len(rows(lonely.connect(), "SHOW NODES")), 2)
        self.assertEqual(outcome(admin, "SELECT v FROM s"), "57P03")
        admin.execute("SET read_from = 'unconfirmed'")
        self.assertEqual(outcome(admin, "SELECT sum(v) FROM s"), [(7,)])

    def test_each_of_two_voters_serves_while_the_other_is_down(self):
        cluster = self.enterContext(Cluster(BINARY))
        nodes = [cluster.add(), cluster.add()]
        for survivor, lost in nodes, reversed(nodes):
            db = survivor.connect()
            db.execute("CREATE OR REPLACE VIEW v AS SELECT 1")
            lost.stop()
            # A change that cannot commit must not end that.
            db.execute("SET statement_timeout = '3s'")
            self.assertIsNotNone(outcome(db, "CREATE USER IF NOT EXISTS u" + str(lost.number)))
            self.assertEqual(outcome(survivor.connect(), "SELECT * FROM v"), [(1,)])
            lost.start()


class Upgrade(unittest.TestCase):
    def test_auto_waits_for_the_last_node_and_stored_databases_keep_their_number(self):
        cluster = self.enterContext(Cluster(last_binary()))
        nodes = [cluster.add() for _ in range(3)]
        fill(nodes[0].connect(), "public")
        for node in nodes:
            node.stop(signal.SIGTERM)
            node.binary = BINARY
            (node.folder / "settings.toml").write_text("[cluster]\nstale_catalog = 'warn'")
            node.start()
            node.connect().execute("INSERT INTO s VALUES ('2020-01-02', 1)")
            if node is not nodes[-1]:
                for statement in "CREATE DATABASE early WITH REPLICA 'auto'", "ALTER DATABASE public SET REPLICA 'auto'":
                    self.assertEqual(outcome(node.connect(), statement), "55000", statement)
        db = nodes[0].connect()
        until(lambda: "could have 3" in problems(db).get("public", ""))
        db.execute("CREATE DATABASE later")
        self.assertEqual((replicas(db, "later"), replicas(db, "public"), set_sizes(db, "public")), (3, 1, {1}))
        db.execute("ALTER DATABASE public SET REPLICA 'auto'")
        self.assertEqual((set_sizes(db, "public"), problems(db)), ({3}, {}))


main()
