"""Runs PostgreSQL's isolation specs there and in a plain tenant: isolation_specs.py CNOSDB_BINARY SPECS [NAME…]

SPECS is the folder `src/test/isolation/specs` of PostgreSQL 15's source. A spec agrees if the same steps wait, and each
gives the same rows, count or SQLSTATE. CNOSDB_PERMUTATIONS of each spec are run, evenly spread; by default 3.
"""

import collections
import contextlib
import itertools
import os
import pathlib
import re
import sys
from concurrent.futures import wait

import node
import psycopg
import psycopg.sql
import servers
from schedules import Schedule, results

PERMUTATIONS = int(os.environ.get("CNOSDB_PERMUTATIONS", "3"))
INTERLEAVINGS_MAX = 5000
# How long a step waits for the earlier one of its session, which a timeout may end.
STUCK_SECONDS = 2
TOKEN = re.compile(r'#[^\n]*|\([^)]*\)|(\{[^}]*\}|"[^"]*"|\w+)')


class Spec:
    def __init__(self, text):
        self.setup, self.sessions, self.steps, self.listed = [], [], {}, []
        tokens = (token for token in TOKEN.findall(text) if token)
        for token in tokens:
            if token == "session":
                next(tokens)
                self.sessions.append({"setup": [], "teardown": [], "steps": []})
            elif token in ("setup", "teardown"):
                part = self.sessions[-1] if self.sessions else {"setup": self.setup, "teardown": []}
                part[token].append(next(tokens)[1:-1])
            elif token == "step":
                name = next(tokens).strip('"')
                self.steps[name] = len(self.sessions) - 1, next(tokens)[1:-1]
                self.sessions[-1]["steps"].append(name)
            elif token == "permutation":
                self.listed.append([])
            else:
                self.listed[-1].append(token.strip('"'))

    def permutations(self):
        every = interleavings([session["steps"] for session in self.sessions])
        listed = self.listed or list(itertools.islice(every, INTERLEAVINGS_MAX))
        count = min(PERMUTATIONS, len(listed))
        return [listed[number * len(listed) // count] for number in range(count)]


def interleavings(queues):
    if not any(queues):
        yield []
    for at, queue in enumerate(queues):
        for rest in interleavings([*queues[:at], queue[1:], *queues[at + 1 :]]) if queue else []:
            yield [queue[0], *rest]


def drop_shared_objects(db):
    for drop, names in ("DROP TABLESPACE {}", "SELECT spcname FROM pg_tablespace"), ("DROP ROLE {}", "SELECT rolname FROM pg_roles"):
        for (name,) in db.execute(names).fetchall():
            if name.startswith("regress"):
                db.execute(psycopg.sql.SQL(drop).format(psycopg.sql.Identifier(name)))


def events(url, spec, permutation):
    """Runs a permutation in a new database. Yields each step with the results that follow it, and their errors."""
    with contextlib.ExitStack() as stack:
        admin = stack.enter_context(psycopg.connect(url, autocommit=True))
        is_ours = "CnosDB" in admin.info.parameter_status("server_version")
        admin.execute("CREATE TENANT spec" if is_ours else "CREATE DATABASE spec")
        stack.callback(drop_shared_objects, admin)
        stack.callback(admin.execute, "DROP TENANT spec CASCADE" if is_ours else "DROP DATABASE spec WITH (FORCE)")
        opened = (psycopg.connect(url, dbname="spec", autocommit=True) for _ in range(len(spec.sessions) + 1))
        observer, *sessions = (stack.enter_context(contextlib.closing(db)) for db in opened)
        for db, setup in zip([observer, *sessions], [spec.setup, *(one["setup"] for one in spec.sessions)], strict=True):
            for statements in setup:
                if not isinstance(results(db, statements), list):
                    yield "setup", "fails", [db.last_error]
                    return
        schedule = stack.enter_context(Schedule(sessions, observer, timeout_seconds=15))
        for name in permutation:
            at, statements = spec.steps[name]
            if at in schedule.running:
                wait([schedule.running[at]], STUCK_SECONDS)
                yield f"before {name}", schedule.settle(), []
                if at in schedule.running:
                    return
            ended = schedule.step(at, statements)
            yield name, ended, [sessions[at].last_error for at, result in ended.items() if isinstance(result, str)]


def compare(judge, url, spec):
    """Returns the verdict on a spec, and its first difference."""
    for permutation in spec.permutations():
        with contextlib.closing(events(judge, spec, permutation)) as theirs, contextlib.closing(events(url, spec, permutation)) as ours:
            for (step, found, errors), (their_step, expected, _) in zip(ours, theirs, strict=False):
                reason = " ".join(error.splitlines()[0] for error in errors)
                if "setup" in (step, their_step):
                    return "not set up", reason
                if found != expected:
                    return "differs", f"at {step} of {' '.join(permutation)}: {found!s:.150} for {expected!s:.150} {reason}"
    return "agrees", ""


def main(binary, folder, *names):
    counts = collections.Counter()
    with servers.postgres() as judge, node.started(binary) as server:
        for path in sorted(pathlib.Path(folder).glob("*.spec")):
            if not names or path.stem in names:
                try:
                    verdict, difference = compare(judge, server.url, Spec(path.read_text()))
                except (TimeoutError, psycopg.Error) as error:
                    verdict, difference = "differs", str(error)
                counts[verdict] += 1
                print(f"{path.stem}: {verdict} {difference}", flush=True)
    assert counts, f"{folder} has no such specs"
    print(dict(counts))


if __name__ == "__main__":
    main(*sys.argv[1:])
