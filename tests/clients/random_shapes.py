"""Random nested queries (`shapes.py`) give PostgreSQL's rows: this looks for rules of the optimizer that change an answer.

The seed of a query also chooses its type and the kind of its series. A refusal with 0A000 is only counted.
So is one with 53200, if `--pool` makes the memory of queries small.
"""

import argparse
import collections
import contextlib
import itertools
import re
import sys

import psycopg
import servers
from clusters import Cluster
from shapes import KINDS, Shapes

STORAGES = {"series": "USING series", "hyper": "WITH (tsdb.hypertable)"}
CASES = [("series", name) for name in KINDS] + [("hyper", name) for name in ("int", "text", "date", "timestamptz")]
#: Queries of larger tables are left out if PostgreSQL estimates more.
COST_MAX = 5_000


def answer(connection, query):
    """Returns the rows of a query, in their order if it has one, or its error. A change before it is rolled back."""
    *changes, query = query.split("; ")
    try:
        with connection.transaction(force_rollback=True) if changes else contextlib.nullcontext():
            counts = [(connection.execute(change).rowcount,) for change in changes]
            found = counts + connection.execute(query).fetchall()
    except psycopg.Error as error:
        return f"{error.sqlstate} {error}"
    found = [tuple("NaN" if str(value) == "nan" else value for value in row) for row in found]
    return found if re.search(r"ORDER BY 1[^()]*$", query) else collections.Counter(found)


def is_out_of_memory(found):
    return isinstance(found, str) and found.startswith("53200")


def is_cheap(judge, query):
    plan = answer(judge, f"EXPLAIN {query.split('; ')[0]}")
    return isinstance(plan, str) or int(re.search(r"\.\.(\d+)", next(iter(plan))[0])[1]) < COST_MAX


@contextlib.contextmanager
def sessions(binary, nodes, rows, pool_mib=0):
    """Yields a function that returns our session and PostgreSQL's for a storage and a type."""
    with Cluster(binary) as cluster, servers.postgres() as judge_url:
        writer, *_ = started = [cluster.add(settings=f"[query]\nmemory_bytes = {pool_mib << 20}\n") for _ in range(nodes)]
        known = {}

        def of(storage, name):
            schema = f"{storage}_{name}"
            if schema not in known:
                both = f"-c search_path={schema} -c timezone=UTC"
                judge = psycopg.connect(judge_url, autocommit=True, options=f"{both} -c statement_timeout=10s")
                options = f"{both} -c min_remote_stage_rows=1"
                own = writer.connect(options=options)
                judge.execute(f"CREATE SCHEMA {schema}")
                own.execute(f"CREATE DATABASE {schema} WITH SHARD {nodes}")
                for db, clause in (own, STORAGES[storage]), (judge, ""):
                    for statement in KINDS[name].tables(rows, clause):
                        db.execute(statement)
                if rows:
                    own.execute(f"COMPACT DATABASE {schema}")
                    judge.execute("ANALYZE keyed, loose, indexed, nothing, points")
                known[schema] = started[-1].connect(options=f"{options} -c statement_timeout=5min"), judge
            return known[schema]

        yield of


def case_of(seed, shift=0):
    storage, name = CASES[seed % len(CASES)]
    shapes = Shapes(seed, KINDS[name], shift)
    return storage, name, shapes.query([], 1 if seed % 3 else 2) if seed % 7 else shapes.change()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("count", type=int, nargs="?", default=100)
    parser.add_argument("seed", type=int, nargs="?", default=1)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rows", type=int, default=0, help="further rows of each table")
    parser.add_argument("--rounds", type=int, default=1, help="runs with other constants, for cached plans")
    parser.add_argument("--pool", type=int, default=0, help="MiB of memory for queries")
    options, outcomes = parser.parse_args(), collections.Counter()
    with sessions(options.binary, options.nodes, options.rows, options.pool) as sessions_of:
        for seed, shift in itertools.product(range(options.seed, options.seed + options.count), range(options.rounds)):
            storage, name, query = case_of(seed, shift)
            own, judge = sessions_of(storage, name)
            if options.rows and not is_cheap(judge, query):
                outcomes["costly"] += 1
            elif isinstance(wanted := answer(judge, query), str):
                outcomes["costly" if wanted.startswith("57014") else "invalid"] += 1
            elif (got := answer(own, query)) == wanted:
                outcomes["equal"] += 1
            elif str(got).startswith("0A000"):
                outcomes["refused"] += 1
            elif options.pool and is_out_of_memory(got):
                outcomes["out of memory"] += 1
            else:
                outcomes["different"] += 1
                print(f"seed {seed}: {query}\n  wanted {wanted!s:.200}\n  got {got!r:.300}")
    print(dict(outcomes))
    share = 0.9 if options.pool else 0.95
    return outcomes["different"] > 0 or outcomes["equal"] <= share * (outcomes.total() - outcomes["costly"])


if __name__ == "__main__":
    sys.exit(main())
