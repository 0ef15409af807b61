"""An OR or a CASE may have a branch for each row of a batch: long_expressions.py CNOSDB_BINARY [BRANCHES]"""

import os
import sys

from clusters import Cluster

KINDS = "USING heap", "WITH (tsdb.hypertable, tsdb.segmentby = 'k')"


def check(db, count):
    def value(query):
        return db.execute(query).fetchone()[0]

    numbers = range(0, 2 * count, 2)
    pairs = " OR ".join(f"k = '{n % 5}' AND id = {n}" for n in numbers)
    assert value(f"SELECT count(*) > 1 OR false FROM t WHERE {pairs} HAVING false OR count(*) = 50")
    assert value(f"SELECT count(*) FROM t WHERE {pairs} OR 1 / (id % 2) = 2") == 50
    flags = " ".join(f"WHEN id = {n} THEN {n in (4, numbers[-1])}" for n in numbers)
    assert value(f"SELECT count(*) FROM t WHERE CASE {flags} ELSE false END") == 1
    branches = " ".join(f"WHEN t.id = {n} THEN {n or 'NULL'}" for n in numbers)
    db.execute(f"UPDATE t SET v = (CASE {branches} ELSE CASE WHEN id = 1 THEN -1 END END)::int")
    assert value("SELECT sum(v) FROM t") == sum(range(0, 100, 2)) - 1


def main():
    with Cluster(os.path.abspath(sys.argv[1])) as cluster:
        db = cluster.add().connect()
        for kind in KINDS:
            db.execute(f"CREATE TABLE t (time timestamptz NOT NULL, k text NOT NULL, id int, v int) {kind}")
            db.execute("INSERT INTO t SELECT to_timestamp(n), (n % 5)::text, n FROM generate_series(0, 99) g (n)")
            check(db, int(sys.argv[2]) if sys.argv[2:] else 1_100)
            db.execute("DROP TABLE t")
    print("ok")


if __name__ == "__main__":
    main()
