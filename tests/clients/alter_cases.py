"""The actions of alter_cases.sql have PostgreSQL's effect on every kind of table: alter_cases.py BINARY [NODES]"""

import collections
import pathlib
import sys

import psycopg
import servers
from clusters import Cluster
from feed_kit import SESSION

COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, n bigint CONSTRAINT small CHECK (n < 100), s text DEFAULT 'usual'"
KEYED, KEYLESS = f"TABLE t ({COLUMNS}, PRIMARY KEY (time, k))", f"TABLE t ({COLUMNS})"
KINDS = {
    "series": (KEYED, "USING series"),
    "keyless": (KEYLESS, "USING series"),
    "hypertable": (KEYED, "WITH (tsdb.hypertable)"),
    "keyless hypertable": (KEYLESS, "WITH (tsdb.hypertable, tsdb.segmentby = 'k')"),
    "ordinary": (KEYED, "USING heap"),
    "temporary": (f"TEMPORARY {KEYLESS}", ""),
}
ROWS = "('2024-01-01', 'a', 1, 'p'), ('2024-01-01', 'b', 2, 'q'), ('2024-01-02', 'a', 3, NULL), ('2024-06-01', 'c', NULL, 'p')"
STATE = (
    "SELECT * FROM t",
    "SELECT conname::text, convalidated FROM pg_constraint WHERE conrelid = 't'::regclass",
)


def state(db):
    cursors = [db.execute(query) for query in STATE]
    return [(column.name, column.type_code) for column in cursors[0].description], [collections.Counter(rows) for rows in cursors]


def create(db, table, storage):
    db.execute(f"DROP TABLE IF EXISTS t; CREATE {table} {storage}; INSERT INTO t VALUES {ROWS}")
    return state(db)


def effect(db, actions):
    try:
        db.execute(f"ALTER TABLE t {actions}")
    except psycopg.Error as error:
        return error.sqlstate, state(db)
    return None, state(db)


def differences(own, judge):
    lines = pathlib.Path(__file__).with_suffix(".sql").read_text().splitlines()
    for kind, (table, storage) in KINDS.items():
        is_changed = True
        for actions, _, remark in (line.partition(" -- ") for line in lines if not line.startswith("--")):
            if is_changed:
                before, _ = create(judge, table, ""), create(own, table, storage)
            sqlstate, _, refusing = remark.partition(" ")
            wanted = (sqlstate, before) if kind in refusing.split(", ") else effect(judge, actions)
            if (got := effect(own, actions)) != wanted:
                yield f"{kind}: {actions}\n  wanted {wanted}\n  got {got}"
            is_changed = None in (got[0], wanted[0])


def main():
    with Cluster(sys.argv[1]) as cluster, servers.postgres() as url, psycopg.connect(url, autocommit=True) as judge:
        nodes = [cluster.add() for _ in range(int(sys.argv[2]) if sys.argv[2:] else 1)]
        nodes[0].connect().execute(f"CREATE DATABASE d WITH REPLICA {len(nodes)}")
        own = nodes[-1].connect(options=SESSION)
        own.prepare_threshold = judge.prepare_threshold = None
        found = list(differences(own, judge))
        assert not found, "\n".join(found)
    print("ok")


if __name__ == "__main__":
    main()
