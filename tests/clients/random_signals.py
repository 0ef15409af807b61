"""Runs, sessions, averages, scores, tolerances, lookbacks and pivots of random readings agree with their judges.

    random_signals.py CNOSDB_BINARY [--nodes=3] [--seeds N [--record]]

With `--seeds` it asks the judges of signal_judges.py, which need pandas. Otherwise it takes their recorded answers.
Six seeds cover three kinds of tables twice. Every third query runs as a view.
"""

import argparse
import datetime as dt
import json
import lzma
import math
import os
import pathlib

from clusters import Cluster

RECORD = pathlib.Path(__file__).parent.parent / "data/signals.json.xz"
COLUMNS = "time timestamptz NOT NULL, device text, state text, x float8, y float8"
KINDS = [
    "CREATE TABLE t (state text, x float8, y float8, TAGS(device))",
    f"CREATE TABLE t ({COLUMNS}) USING heap",
    f"CREATE TABLE t ({COLUMNS}); SELECT create_hypertable('t', 'time')",
]


def is_same(found, wanted):
    if isinstance(wanted, float) and found is not None:
        return math.isclose(found, wanted, rel_tol=1e-9, abs_tol=1e-9)
    return (str(found) if isinstance(found, dt.datetime) else found) == wanted


def check(db, seed, rows, cases):
    db.execute(KINDS[seed % 3])
    with db.cursor().copy("COPY t (time, device, state, x, y) FROM STDIN") as copy:
        for row in rows:
            copy.write_row(row)
    for at, (query, wanted, names) in enumerate(cases):
        if (at + seed // 2) % 3:
            cursor = db.execute(query)
        else:
            db.execute(f"CREATE VIEW v AS {query}")
            cursor = db.execute("SELECT * FROM v")
            db.execute("DROP VIEW v")
        assert names in (None, [column.name for column in cursor.description]), (query, cursor.description, names)
        assert cursor.rowcount == len(wanted), (seed, query, cursor.rowcount, len(wanted))
        for own, judged in zip(cursor, wanted, strict=True):
            assert all(map(is_same, own, judged)), (seed, query, own, judged)
    db.execute("DROP TABLE t")


def trials_of(options):
    if not options.seeds:
        return json.loads(lzma.decompress(RECORD.read_bytes()))
    import signal_judges

    text = json.dumps(list(signal_judges.trials(options.seeds)), default=str)
    if options.record:
        RECORD.write_bytes(lzma.compress(text.encode()))
    return json.loads(text)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--seeds", type=int)
    parser.add_argument("--record", action="store_true")
    options = parser.parse_args()
    trials = trials_of(options)
    with Cluster(options.binary) as cluster:
        nodes = [cluster.add() for _ in range(options.nodes)]
        db = nodes[0].connect(prepare_threshold=None)
        db.execute(f"CREATE DATABASE signals WITH SHARD {options.nodes}")
        db.execute("USE signals")
        for seed, (rows, cases) in enumerate(trials):
            check(db, seed, rows, cases)
    print(f"{sum(len(cases) for _, cases in trials)} queries agree\nok")


if __name__ == "__main__":
    main()
