"""The faults and the changes of definitions that `history.py` runs during its workload, one at a time."""

import collections
import contextlib
import datetime
import itertools

import psycopg
from clusters import rows, until
from workload import COLUMNS, FIRST_DAY, HYPERTABLE, KEYS, SIDE_NUMBER, TABLES, insert

#: A fault lasts, and the next action waits, for this many successful operations.
OPERATIONS_PER_STEP = 15
#: This ends a step if the clients are stuck, as they are without their only node.
STEP_SECONDS_MAX = 3


class Nemesis:
    def __init__(self, downtimes, history, random):
        """`downtimes` maps each node to the lock that keeps clients from connecting to it."""
        self.downtimes, self.nodes, self.history, self.random = downtimes, list(downtimes), history, random
        self.serials, self.completed = itertools.count(1), collections.Counter()

    def actions(self, with_faults):
        """Returns one round of all actions, in a random order."""
        actions = [self.drop_chunks, self.add_column, self.create_and_drop_table]
        if with_faults:
            actions += [self.kill, self.pause]
        if with_faults and len(self.nodes) > 1:
            actions += [self.move_leader, self.move_replica]
        return self.random.sample(actions, len(actions))

    def run(self, action):
        self.let_clients_work()
        try:
            action(self.random.choice(self.nodes))
            self.completed[action.__name__] += 1
        except psycopg.Error as error:
            self.history.add_error("nemesis", action.__name__, error)

    def let_clients_work(self):
        self.history.wait_for_successes(OPERATIONS_PER_STEP, STEP_SECONDS_MAX)

    def kill(self, node):
        with self.downtimes[node]:
            node.stop()
            self.let_clients_work()
            node.start()

    def pause(self, node):
        with node.paused():
            self.let_clients_work()

    def choose_vnode(self, db):
        """Returns a replica that is in use, and the nodes of its set."""
        vnodes = [vnode for vnode in rows(db, "SHOW VNODES") if vnode["database"] == "d"]
        followers = [vnode for vnode in vnodes if vnode["role"] == "follower"] or vnodes
        # One draw, whatever the length of the list, keeps the later choices of a seed the same.
        chosen = followers[int(self.random.random() * len(followers))]
        return chosen, {int(vnode["node_id"]) for vnode in vnodes if vnode["replica_id"] == chosen["replica_id"]}

    def move_leader(self, node):
        with node.connect() as db:
            vnode, _ = self.choose_vnode(db)
            db.execute(f"REPLICA PROMOTE REPLICA_ID {vnode['replica_id']} NODE_ID {vnode['node_id']}")

    def move_replica(self, node):
        """Moves a replica to a node without one. If every node has one, it removes a replica and adds it again."""
        with node.connect() as db:
            vnode, holders = self.choose_vnode(db)
            if free := {int(row["node_id"]) for row in rows(db, "SHOW NODES")} - holders:
                db.execute(f"MOVE VNODE {vnode['vnode_id']} TO NODE {min(free)}")
            else:
                replica = f"REPLICA_ID {vnode['replica_id']} NODE_ID {vnode['node_id']}"
                db.execute(f"REPLICA REMOVE {replica}")
                # The cluster refills a set of ordinary tables by itself.
                with contextlib.suppress(psycopg.errors.DuplicateObject):
                    db.execute(f"REPLICA ADD {replica}")
            until(lambda: all(row["state"] == "joined" for row in rows(db, "SHOW VNODES")))

    def drop_chunks(self, node):
        timestamp = FIRST_DAY - datetime.timedelta(days=self.random.randint(1, 3))
        with node.connect() as db:
            insert(db, "side", [(timestamp.isoformat(), key, SIDE_NUMBER) for key in KEYS])
            self.let_clients_work()
            db.execute(f"SELECT drop_chunks('d.side', older_than => timestamptz '{FIRST_DAY.isoformat()}')")

    def add_column(self, node):
        table = self.random.choice(TABLES)
        with node.connect() as db:
            db.execute(f"ALTER TABLE d.{table} ADD COLUMN added_{next(self.serials)} bigint")

    def create_and_drop_table(self, node):
        table, kind = f"scratch_{next(self.serials)}", self.random.choice(["USING heap", HYPERTABLE])
        with node.connect() as db:
            db.execute(f"CREATE TABLE d.{table} ({COLUMNS}) {kind}")
            insert(db, table, [(FIRST_DAY.isoformat(), key, SIDE_NUMBER) for key in KEYS])
            db.execute(f"DROP TABLE d.{table}")
