"""Runs the statements of several connections in a given order, also while some of them wait for locks."""

import time
from concurrent.futures import ThreadPoolExecutor, wait

import psycopg

POLL_SECONDS = 0.02
REFUSAL_SECONDS = 5


def results(db, statements):
    """Returns the SQLSTATE of some statements, or for each its sorted rows as text or its number of rows."""
    try:
        cursor, found = db.execute(statements, prepare=False), []
    except psycopg.Error as error:
        db.last_error = str(error)
        return error.sqlstate
    while True:
        result = cursor.pgresult
        rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
        found.append(sorted(rows, key=repr) if result.nfields else cursor.rowcount)
        if not cursor.nextset():
            return found


class Schedule:
    """`observer` is one more connection, which asks who waits."""

    def __init__(self, connections, observer, timeout_seconds=60):
        self.timeout_seconds = timeout_seconds
        self.connections, self.observer, self.running = connections, observer, {}
        self.pids = [db.info.backend_pid for db in connections]
        self.threads = ThreadPoolExecutor(len(connections))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for at in self.running:
            self.connections[at].cancel()
        self.threads.shutdown()

    def step(self, at, statements):
        """Starts statements. Once all sessions are idle or wait, returns the results of those that have ended."""
        self.running[at] = self.threads.submit(results, self.connections[at], statements)
        if "NOWAIT" in statements or "SKIP LOCKED" in statements:
            # Their request shows as a wait for a moment.
            wait([self.running[at]], REFUSAL_SECONDS)
        return self.settle()

    def settle(self):
        ended, deadline, last = {}, time.monotonic() + self.timeout_seconds, None
        while True:
            done = wait(self.running.values(), POLL_SECONDS).done
            ended |= {at: self.running.pop(at).result() for at, future in list(self.running.items()) if future in done}
            waits = {self.pids[at]: self.blockers(at) for at in self.running}
            # A release may be on its way, so the same waits must be seen twice.
            if not waits or (waits == last and all(waits.values()) and not has_cycle(waits)):
                return ended
            if time.monotonic() > deadline:
                raise TimeoutError(f"statements neither end nor wait: {waits}")
            last = waits

    def blockers(self, at):
        return self.observer.execute("SELECT pg_blocking_pids(%s)", (self.pids[at],)).fetchone()[0]


def has_cycle(waits):
    rest = {pid: blockers for pid, blockers in waits.items() if any(blocker in waits for blocker in blockers)}
    return bool(rest) if len(rest) == len(waits) else has_cycle(rest)
