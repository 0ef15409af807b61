"""Sequences rise in the order of the calls on all nodes: sequence_order.py CNOSDB_BINARY [TEST…]"""

import concurrent.futures
import itertools
import sys
import unittest

import psycopg
from clusters import Cluster
from pods import main


class ThreeNodes(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cluster = cls.enterClassContext(Cluster(sys.argv[1]))
        cls.nodes = [cluster.add() for _ in range(3)]
        cls.nodes[0].connect().execute("CREATE DATABASE d WITH REPLICA 3")

    def setUp(self):
        self.clients = [self.connect(client) for client in range(3)]
        self.clients[0].execute("DROP TABLE IF EXISTS t")
        self.clients[0].execute("CREATE TABLE t (id bigserial PRIMARY KEY, v int CHECK (v >= 0))")

    def connect(self, client):
        return self.enterContext(self.nodes[client % 3].connect(options="-c search_path=d"))

    def insert(self, db):
        return db.execute("INSERT INTO t (v) VALUES (0) RETURNING id").fetchone()[0]

    def test_clients_that_take_turns_get_rising_numbers_without_gaps(self):
        self.assertEqual([self.insert(db) for db in self.clients * 10], list(range(1, 31)))

    def test_a_node_drops_its_spare_numbers_when_another_takes_one(self):
        one, two, _ = self.clients
        numbers = [self.insert(db) for db in [one] * 60 + [two, one, two]]
        self.assertEqual(numbers[:60], list(range(1, 61)))
        self.assertEqual(numbers, sorted(set(numbers)))

    def test_the_numbers_of_a_refused_batch_do_not_come_after_later_ones(self):
        one, two, _ = self.clients
        with self.assertRaises(psycopg.errors.CheckViolation):
            one.cursor().executemany("INSERT INTO t (v) VALUES (%s)", [(v,) for v in [*range(50), -1, *range(50)]])
        numbers = [self.insert(db) for db in (two, one, two, one)]
        self.assertEqual(numbers, sorted(set(numbers)))

    def test_contending_nodes_keep_the_order_and_none_fails(self):
        clock = itertools.count()

        def draw(db):
            """Returns the start, the numbers and the end of each call."""
            query = "SELECT nextval('t_id_seq') FROM generate_series(1, 40)"
            return [(next(clock), [number for (number,) in db.execute(query)], next(clock)) for _ in range(25)]

        clients = [self.connect(client) for client in range(12)]
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            calls = list(itertools.chain(*pool.map(draw, clients)))
        self.assertEqual(len({number for _, numbers, _ in calls for number in numbers}), 40 * len(calls))
        for (_, earlier, ended), (started, later, _) in itertools.product(calls, calls):
            if ended < started:
                self.assertLess(max(earlier), min(later))


if __name__ == "__main__":
    main()
