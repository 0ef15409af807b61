"""A backup of catalog version 6 with ranges, domains, composites and the types of extensions still opens.
So does one of PostgreSQL mode, with a superuser and further dimensions.

Usage: stored_types.py BINARY [--write] [--write-instance]
"""

import shutil
import sys
from pathlib import Path

from addresses_and_spellings import answer
from clusters import Cluster

FIXTURE = Path(__file__).parent / "fixtures/types"
INSTANCE = FIXTURE.with_name("instance")
VALUES = {
    "int4range": "[1,5)",
    "tstzrange": '["2026-01-05 00:00:00+00",)',
    "numrange": "(1.50,2]",
    "citext": "Ada",
    "hstore": '"a"=>"1"',
    "point": "(1,2.5)",
    "timetz": "10:00:00+05:30",
    "ltree": "plant.hall",
    "geography": "0101000020E6100000000000000000F03F0000000000000040",
    "tsvector": "'leak':2A 'pump'",
    "tsquery": "'pump' <-> !'leak':*B",
    "amount": "7",
    "pair": "(1,a)",
}
VIOLATIONS = {"(of_int4range) VALUES ('[4,9)')": "23P01", "(of_citext) VALUES ('ADA')": "23505", "(of_amount) VALUES (0)": "23514"}


def write(db, store):
    columns = ", ".join(f"of_{name} {name}" for name in VALUES)
    db.execute("CREATE DOMAIN amount AS int CHECK (VALUE > 0); CREATE TYPE pair AS (a int, b text)")
    db.execute(f"CREATE TABLE t ({columns}, UNIQUE (of_citext), EXCLUDE USING gist (of_int4range WITH &&)) USING heap")
    db.execute(f"INSERT INTO t VALUES ({', '.join(['%s'] * len(VALUES))})", list(VALUES.values()))
    db.execute("BACKUP DATABASE public TO 'old'")
    shutil.copytree(store, FIXTURE)


def write_instance(node, store):
    node.connect().execute("CREATE TENANT works WITH mode = 'postgresql'")
    db = node.connect(dbname="works")
    db.execute("CREATE USER chief SUPERUSER; CREATE USER clerk")
    db.execute("CREATE TABLE m (time timestamptz NOT NULL, id int, n int NOT NULL) WITH (tsdb.hypertable)")
    for dimension in "by_hash('id', 4)", "by_range('n', 1000)":
        db.execute(f"SELECT add_dimension('m', {dimension})")
    db.execute("BACKUP ALL TO 'instance'")
    shutil.copytree(store, INSTANCE, ignore=shutil.ignore_patterns("leases"))


def an_instance_keeps_its_superuser_and_dimensions(node, store):
    shutil.copytree(INSTANCE, store, dirs_exist_ok=True)
    node.connect().execute("RESTORE ALL FROM 'instance'")
    db = node.connect(dbname="works", user="chief")
    roles = db.execute("SELECT rolname, rolsuper FROM pg_authid WHERE rolname LIKE 'c%'")
    assert dict(roles.fetchall()) == {"chief": True, "clerk": False}
    dimensions = "SELECT column_name, num_partitions, integer_interval FROM timescaledb_information.dimensions ORDER BY 1"
    assert db.execute(dimensions).fetchall() == [("id", 4, None), ("n", None, 1000), ("time", None, None)]


with Cluster(sys.argv[1]) as cluster:
    store, of_instance = cluster.folder / "old", cluster.folder / "instance"
    node = cluster.add(settings=f"[stores.old]\nurl = '{store}'\n[stores.instance]\nurl = '{of_instance}'")
    if "--write-instance" in sys.argv:
        write_instance(node, of_instance)
    else:
        an_instance_keeps_its_superuser_and_dimensions(node, of_instance)
    db = node.connect()
    if "--write" in sys.argv:
        write(db, store)
    shutil.copytree(FIXTURE, store, dirs_exist_ok=True)
    db.execute("RESTORE DATABASE public AS old FROM 'old'")
    found = db.execute("SELECT * FROM old.t").pgresult
    assert [found.get_value(0, at).decode() for at in range(found.nfields)] == list(VALUES.values())
    for row, sqlstate in VIOLATIONS.items():
        assert answer(db, f"INSERT INTO old.t {row}") == [sqlstate], row
    assert answer(db, "DROP DOMAIN old.amount") == ["2BP01"]
print("ok")
