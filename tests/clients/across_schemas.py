"""Foreign keys across schemas and functions of whole rows behave as PostgreSQL's do.

    across_schemas.py CNOSDB_BINARY [--nodes=3]
"""

import argparse
import concurrent.futures
import os
import random
import subprocess

import psycopg
import servers
from clusters import Cluster

SCHEMA = """
CREATE SCHEMA plant; CREATE SCHEMA staff;
CREATE TABLE sites (id int PRIMARY KEY, up int);
CREATE TABLE plant.machines (id int PRIMARY KEY, up int REFERENCES sites ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE staff.duties (id int PRIMARY KEY, up int REFERENCES plant.machines ON DELETE SET NULL ON UPDATE RESTRICT);
CREATE TABLE notes (id int PRIMARY KEY, up int REFERENCES staff.duties DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE plant.loads (time timestamptz NOT NULL DEFAULT '2026-01-01', id int,
                          up int REFERENCES plant.machines ON DELETE CASCADE);
CREATE FUNCTION label(site sites, VARIADIC marks text[]) RETURNS text LANGUAGE plpgsql
    AS $$ BEGIN RETURN coalesce(site.id, -1) || ':' || cardinality(marks); END $$;
CREATE FUNCTION twice(site sites) RETURNS int LANGUAGE sql STRICT AS 'SELECT coalesce(site.up, 7) * 2'
"""
TABLES = ["sites", "plant.machines", "staff.duties", "notes", "plant.loads"]
ROWS = " UNION ALL ".join(f"SELECT {at}, id, up FROM {table}" for at, table in enumerate(TABLES)) + " ORDER BY 1, 2, 3"
KEYS = "SELECT conname::text, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'f' ORDER BY 1"
CALLS = """SELECT label(s, 'a', 'b'), twice(s), twice(NULL), twice(ROW(n, n))
           FROM generate_series(0, 9) n LEFT JOIN sites s ON s.id = n ORDER BY n"""
ORPHAN = "INSERT INTO plant.machines VALUES (-1, -1)"
DEFINITIONS = [
    "SELECT twice(1)",
    "TRUNCATE sites",
    "DROP TABLE staff.duties",
    "ALTER TABLE sites DROP CONSTRAINT sites_pkey",
    "ALTER TABLE staff.duties ALTER id TYPE bigint USING id + 100",
    "ALTER TABLE staff.duties ALTER id TYPE bigint",
    "ALTER TABLE staff.duties ADD FOREIGN KEY (id) REFERENCES sites",
    "ALTER TABLE staff.duties ADD FOREIGN KEY (up) REFERENCES sites NOT VALID",
    "TRUNCATE staff.duties CASCADE",
    "DROP SCHEMA staff CASCADE",
    "INSERT INTO notes VALUES (-1, -1)",
    "DELETE FROM sites",
]


def outcome(db, statement):
    try:
        cursor = db.execute(statement)
        return cursor.fetchall() if cursor.description else None
    except psycopg.Error as error:
        return error.sqlstate


def compare(db, judge, *statements):
    for statement in statements:
        found, wanted = outcome(db, statement), outcome(judge, statement)
        assert found == wanted, (statements, found, wanted)


def change(rng):
    table, one, other = rng.choice(TABLES), rng.randrange(4), rng.randrange(4)
    updates = [f"UPDATE {table} SET {column} = {other} WHERE id = {one}" for column in ("id", "up")]
    inserts = [f"INSERT INTO {table} (id, up) VALUES ({one}, {other})"] * 4
    return rng.choice([*inserts, *updates, f"DELETE FROM {table} WHERE id = {one}"])


def racing_writers_leave_no_orphans(one, other):
    """A deferred key takes no locks, so only the conditions of the commits keep the two apart."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for key in range(100, 112):
            one.execute(f"INSERT INTO staff.duties VALUES ({key})")
            one.execute(f"BEGIN; DELETE FROM staff.duties WHERE id = {key}")
            other.execute(f"BEGIN; INSERT INTO notes VALUES ({key}, {key})")
            ends = list(pool.map(outcome, [one, other], ["COMMIT"] * 2))
            assert set(ends) <= {None, "23503", "40001"} and any(ends), ends
    one.execute("DELETE FROM notes WHERE id >= 100; DELETE FROM staff.duties WHERE id >= 100")


def copies_keep_what_they_can(node, db):
    db.execute("CREATE DATABASE copied")
    copy, programs = node.connect(dbname="copied"), servers.postgres_binaries()
    url = f"postgresql://root@127.0.0.1:{db.info.port}"
    dump = subprocess.check_output([f"{programs}/pg_dump", f"{url}/works"])
    subprocess.check_output([f"{programs}/psql", "-X", "-v", "ON_ERROR_STOP=1", f"{url}/copied"], input=dump)
    compare(copy, db, ROWS, KEYS, CALLS, ORPHAN)
    db.execute("BACKUP DATABASE staff TO 'backups/'")
    db.execute("RESTORE DATABASE staff AS alone FROM 'backups/'")
    db.execute("INSERT INTO alone.duties VALUES (-1, -1)")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--nodes", type=int, default=1)
    options, rng = parser.parse_args(), random.Random(1)
    with Cluster(options.binary) as cluster, servers.postgres() as url:
        nodes = [cluster.add() for _ in range(options.nodes)]
        nodes[0].connect().execute("CREATE TENANT works WITH mode = 'postgresql'")
        db = nodes[0].connect(dbname="works", prepare_threshold=None)
        judge = psycopg.connect(url, autocommit=True, prepare_threshold=None)
        judge.execute(SCHEMA)
        db.execute(SCHEMA + "; SELECT create_hypertable('plant.loads', 'time')")
        for _ in range(25 * options.nodes):
            compare(db, judge, *(change(rng) for _ in range(6)), f"{change(rng)}; {change(rng)}", ROWS)
        compare(db, judge, "INSERT INTO staff.duties VALUES (9); INSERT INTO notes VALUES (9, 9)", KEYS, CALLS)
        racing_writers_leave_no_orphans(db, nodes[-1].connect(dbname="works"))
        copies_keep_what_they_can(nodes[0], db)
        for refused in [
            "ALTER TABLE plant.loads ADD FOREIGN KEY (id) REFERENCES sites",
            "CREATE TABLE late (time timestamptz, up int REFERENCES staff.duties); SELECT create_hypertable('late', 'time')",
        ]:
            assert outcome(db, refused) == "0A000", (refused, outcome(db, refused))
        db.execute("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE staff.b (id int REFERENCES a)")
        assert outcome(db, "ALTER TABLE a SET SCHEMA plant") == "55006"
        db.execute("DROP TABLE staff.b; ALTER TABLE a SET SCHEMA plant")
        for statement in DEFINITIONS:
            compare(db, judge, statement, KEYS)
        compare(db, judge, "SELECT count(*) FROM plant.machines", "SELECT count(*) FROM plant.loads", "TABLE notes")
    print("ok")


if __name__ == "__main__":
    main()
