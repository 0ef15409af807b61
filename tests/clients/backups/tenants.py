"""What a tenant can read of backups and dumps, and what becomes of its folder, on one node and on three.

    tenants.py CNOSDB_BINARY
"""

import re
import shutil
import sys

from kit import Cluster, records, refused, rows, wait_until

SETUP = """
CREATE TENANT acme; CREATE TENANT rival; CREATE TENANT shop WITH mode = 'postgresql'
CREATE USER ada; CREATE USER amy PASSWORD 'a secret'; CREATE USER left_long_ago PASSWORD 'b secret'
CREATE USER rex PASSWORD 'c secret'; CREATE USER operator WITH PASSWORD = 'd secret', granted_admin = true
CREATE TOKEN own FOR amy; CREATE TOKEN foreign_one FOR rex; CREATE PLACEMENT POLICY of_rival WITH rule simple
ALTER TENANT acme ADD USER ada AS owner; ALTER TENANT acme ADD USER amy AS member
ALTER TENANT acme ADD USER operator AS owner; ALTER TENANT acme ADD USER left_long_ago AS owner
ALTER TENANT rival ADD USER rex AS owner
"""
OF_TENANT = "CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)"
READ = "SELECT * FROM read_csv('{}')"


def folder_of(cluster, node, tenant):
    return list(cluster.folder.glob(f"data{node}/files/{tenant}.*"))


def files_of(cluster, node, tenant):
    """A drop waits until the files are gone. Their empty folder may stay a moment longer."""
    return [name for folder in folder_of(cluster, node, tenant) for _, _, names in folder.walk() for name in names]


def dump_has_only_the_members_of_its_tenant(cluster):
    with cluster.connect() as root, cluster.connect(tenant="acme") as db, cluster.connect(tenant="shop") as shop:
        db.execute("SET cnosdb.owner = 'left_long_ago'; CREATE VIEW v AS SELECT n FROM t")
        db.execute("SET cnosdb.owner = 'operator'; CREATE VIEW w AS SELECT n FROM t")
        root.execute("ALTER TENANT acme REMOVE USER left_long_ago")
        shop.execute("CREATE ROLE clerk LOGIN PASSWORD 'e secret'")
        for tenant, users, secrets_count in ("acme", "ada amy left_long_ago", 2), ("shop", "clerk", 1), ("cnosdb", "", 0):
            dump = "\n".join(line for (line,) in rows(root, f"SHOW DDL FOR TENANT {tenant}"))
            assert re.findall(r'CREATE (?:USER|ROLE) IF NOT EXISTS "(\w+)"', dump) == users.split(), dump
            assert len(re.findall("SCRAM-SHA-256| HASH ", dump)) == secrets_count, dump
            # A random salt may spell a name.
            names = re.sub(r"SCRAM-SHA-256\S*", "", dump)
            assert not re.search("rex|operator|rival|granted_admin = true", names), dump


def backup_of_everything_is_no_file_of_a_tenant(cluster):
    with cluster.connect(tenant="acme") as root, cluster.connect(user="ada", tenant="acme") as owner:
        said = []
        root.add_notice_handler(lambda notice: said.append(notice.message_primary))
        owner.execute("BACKUP DATABASE public TO 'backups/'")
        root.execute("INSERT INTO t VALUES (2)")
        (whole,) = records(root, "BACKUP ALL TO 'backups/'")
        assert not said, said
        (folder,) = folder_of(cluster, 0, "acme")
        assert not any(b"SCRAM" in file.read_bytes() for file in folder.rglob("*") if file.is_file())
        assert [one["database_name"] for one in records(root, "SHOW BACKUPS FROM 'backups/'")] == ["public", ""]
        assert len(rows(owner, "SHOW BACKUPS FROM 'backups/'")) == 1
        assert records(cluster.connect(), "VERIFY BACKUP FROM 'backups/'") == [whole]
        root.execute("RESTORE TABLE t AS newest FROM 'backups/'")
        assert rows(root, "SELECT count(*) FROM newest") == [(2,)]

        # As 0.5.0 left it, or as an operator copies it there.
        shutil.copytree(cluster.folder / "data0/files/_cluster/backups", folder / "old")
        (chunk,) = (file for file in folder.glob("old/chunks/*") if b"SCRAM" in file.read_bytes())
        (log := folder / "old/log/0123456789abcdef").mkdir(parents=True)
        shutil.copy(chunk, log / "1")
        for path in chunk.relative_to(folder), chunk, "old/log/0123456789abcdef/1":
            refused(owner, READ.format(path), "42501")
        refused(owner, f"COPY INTO '{chunk.relative_to(folder)}' FROM t FILE_FORMAT = (type = 'csv')", "42501")
        for path in "old/chunks/", "old/log/":
            refused(owner, READ.format(path), "58P01")
        root.execute("RESTORE TABLE t AS oldest FROM 'old/'")
        assert rows(root, "SELECT count(*) FROM oldest") == [(2,)]
        root.execute(f"DROP BACKUP '{whole['backup_name']}' FROM 'backups/'")
        assert len(rows(root, "SHOW BACKUPS FROM 'backups/'")) == 1


def folder_goes_only_by_cascade_and_once_nothing_can_be_recovered(cluster):
    last = len(cluster.ports) - 1
    with cluster.connect() as root:
        with cluster.connect(last, tenant="rival") as db:
            db.execute("COPY INTO 'x.csv' FROM t")
        (folder,) = folder_of(cluster, last, "rival")
        for statement in "DROP TENANT rival", "DROP TENANT rival AFTER '1d'":
            assert folder.name in refused(root, statement, "2BP01")
        root.execute("DROP TENANT rival AFTER '1d' CASCADE")
        root.execute("DROP TENANT acme CASCADE")
        assert not files_of(cluster, 0, "acme") and (folder / "x.csv").exists()
        root.execute("RECOVER TENANT rival")
        refused(root, "DROP TENANT rival", "2BP01")
        # The folder of a tenant that 0.5.0 has dropped may hold its only backup.
        (kept := folder.with_name("former.99")).mkdir()
        # The deadlines of tenants are checked once a minute, so only one of the runs waits for that.
        root.execute("DROP TENANT rival AFTER '1s' CASCADE" if last else "DROP TENANT rival CASCADE")
        wait_until(lambda: not folder.exists())
        assert kept.exists()


def database_of_an_instance_keeps_its_folder_too(cluster):
    with cluster.connect(tenant="shop") as shop:
        shop.execute("CREATE DATABASE annex")
        with cluster.connect(tenant="annex") as db:
            db.execute("COPY INTO 'x.csv' FROM (SELECT 1 AS n)")
        refused(shop, "DROP DATABASE annex", "2BP01")
        shop.execute("DROP DATABASE annex WITH (FORCE)")
    assert not files_of(cluster, 0, "postgres")
    wait_until(lambda: not folder_of(cluster, 0, "postgres"))


def node_that_was_down_deletes_the_folder_when_it_returns(cluster):
    with cluster.connect() as root:
        root.execute("CREATE TENANT late")
        cluster.connect(tenant="late").execute(OF_TENANT)
        cluster.connect(2, tenant="late").execute("COPY INTO 'x.csv' FROM t")
        cluster.kill(2)
        root.execute("CREATE TENANT unused")
        root.execute("DROP TENANT unused")
        root.execute("DROP TENANT late CASCADE")
    assert folder_of(cluster, 2, "late")
    cluster.start(2)
    wait_until(lambda: not folder_of(cluster, 2, "late"))


def main(binary):
    for count in 1, 3:
        with Cluster(binary, count) as cluster:
            with cluster.connect() as root:
                for statement in re.split("; |\n", SETUP.strip()):
                    root.execute(statement)
            for tenant in "acme", "rival":
                cluster.connect(tenant=tenant).execute(OF_TENANT)
            dump_has_only_the_members_of_its_tenant(cluster)
            backup_of_everything_is_no_file_of_a_tenant(cluster)
            folder_goes_only_by_cascade_and_once_nothing_can_be_recovered(cluster)
            database_of_an_instance_keeps_its_folder_too(cluster)
            if count == 3:
                node_that_was_down_deletes_the_folder_when_it_returns(cluster)
    print("ok")


main(sys.argv[1])
