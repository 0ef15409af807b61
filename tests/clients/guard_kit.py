"""A server with a budget of 512 MiB that is watched from outside: its memory, and whether it still computes."""

import contextlib
import pathlib
import re
import threading
import time

import node
import psycopg

MIB = 1 << 20
BUDGET = 512 * MIB
# A server that takes more is killed, so that a fault does not harm the machine.
FATAL = 2048 * MIB
# How long an answer may take on a machine that other tests share. CPU time is bounded more tightly.
ANSWER_SECONDS = 60


class Watched:
    """`peak` is the most anonymous memory since `begin`. It leaves out the program's own pages."""

    def __init__(self, server):
        self.server, self.peak, self.deadline = server, 0, None
        self.proc, self.ended = pathlib.Path(f"/proc/{server.process.pid}"), threading.Event()

    def watch(self):
        while not self.ended.wait(0.01):
            self.peak = max(self.peak, self.memory())
            deadline = self.deadline
            if self.peak > FATAL or (deadline and time.monotonic() > deadline):
                self.server.process.kill()

    def memory(self):
        with contextlib.suppress(OSError):
            if found := re.search(r"RssAnon:\s*(\d+)", (self.proc / "status").read_text()):
                return int(found[1]) << 10
        return 0

    def is_computing(self):
        states = []
        with contextlib.suppress(OSError):
            for task in (self.proc / "task").iterdir():
                with contextlib.suppress(OSError):
                    states.append((task / "stat").read_text())
        return any(re.search(r"\((query|cnosdb)\) R", state) for state in states)

    def settle(self):
        """Waits until no thread of statements computes."""
        while self.is_computing() or (not self.ended.wait(0.002) and self.is_computing()):
            self.ended.wait(0.02)

    @contextlib.contextmanager
    def bounded(self, what, cpu_seconds=None, seconds=ANSWER_SECONDS):
        """Demands that the server survives the body within its memory, and then stops computing in time."""
        self.peak, self.deadline, began = 0, time.monotonic() + seconds, self.server.cpu_seconds()
        try:
            yield
            self.settle()
        except psycopg.OperationalError:
            # The connection is lost a moment before the process has ended.
            self.server.process.wait(ANSWER_SECONDS)
            raise
        finally:
            self.deadline = None
            assert self.server.process.poll() is None, (what, f"ended at {self.peak // MIB} MiB", self.server.log()[-500:])
        self.used = self.server.cpu_seconds() - began
        assert self.peak < BUDGET * 3 // 2, (what, f"{self.peak // MIB} MiB")
        assert cpu_seconds is None or self.used < cpu_seconds, (what, f"{self.used:.1f} s of CPU")

    def member(self, tenant="one", **options):
        """Connects as the owner of a tenant."""
        url = f"postgresql://of_{tenant}:secret-of-a-test@127.0.0.1:{self.server.port}/{tenant}"
        return psycopg.connect(url, autocommit=True, prepare_threshold=None, **options)


@contextlib.contextmanager
def watched(binary, settings=""):
    """Yields a server with the tenants `one` and `other`, whose tables `plain` and `series` have ten rows."""
    with node.started(binary, f"[memory]\nbytes = {BUDGET}\n{settings}") as server:
        guard = Watched(server)
        thread = threading.Thread(target=guard.watch)
        thread.start()
        try:
            for tenant in "one", "other":
                add_tenant(guard, tenant)
            yield guard
        finally:
            guard.ended.set()
            thread.join()


def add_tenant(guard, tenant):
    with guard.server.connect() as root:
        root.execute(f"CREATE TENANT {tenant}")
        root.execute(f"ALTER TENANT {tenant} SET object_config max_query_memory = '128MiB'")
        root.execute(f"CREATE USER of_{tenant} PASSWORD 'secret-of-a-test'")
        root.execute(f"ALTER TENANT {tenant} ADD USER of_{tenant} AS owner")
    with guard.member(tenant) as db:
        db.execute("CREATE DATABASE IF NOT EXISTS public")
        db.execute("CREATE TABLE plain (id int PRIMARY KEY, v int)")
        db.execute("CREATE TABLE series (v DOUBLE, TAGS(k))")
        db.execute("INSERT INTO plain SELECT n, n FROM generate_series(1, 10) AS g(n)")
        db.execute("INSERT INTO series (time, k, v) SELECT to_timestamp(n), 'a', n FROM generate_series(1, 10) AS g(n)")


def outcome(db, statements):
    """Runs statements up to the first error. Returns its SQLSTATE, or `ok`."""
    try:
        for statement in [statements] if isinstance(statements, str) else statements:
            db.execute(statement)
    except psycopg.Error as error:
        if not error.sqlstate:
            raise
        return error.sqlstate
    return "ok"
