"""A default goes only into new rows of a series table, by every way in."""

import concurrent.futures
import sys
import unittest

import node
import requests
from clusters import Cluster
from pods import main

TABLE = "CREATE TABLE air (temperature DOUBLE DEFAULT 0, humidity DOUBLE NOT NULL DEFAULT -1, TAGS(room))"
START = 1_767_225_600


def post_lines(server, lines):
    requests.post(f"{server.http}/write?db=public&precision=s", lines).raise_for_status()


class OneNode(unittest.TestCase):
    def start(self):
        return [self.enterContext(node.started(sys.argv[1]))] * 2

    def setUp(self):
        self.nodes = self.start()
        self.db, self.other = (self.enterContext(one.connect()) for one in self.nodes)
        self.db.execute(TABLE)

    def rows(self):
        return self.db.execute("SELECT room, temperature, humidity FROM air ORDER BY room, time").fetchall()

    def insert(self, db, field, room, value, second=0):
        db.execute(f"INSERT INTO air (time, room, {field}) VALUES (to_timestamp(%s), %s, %s)", (START + second, room, value))

    def copy(self, db, field, room, value, second=0):
        with db.cursor().copy(f"COPY air (time, room, {field}) FROM STDIN") as copy:
            copy.write_row(((START + second) * 10**9, room, value))

    def select(self, db, field, room, value, second=0):
        db.execute(f"INSERT INTO air (time, room, {field}) SELECT to_timestamp({START + second}), '{room}', {value}")

    def line(self, db, field, room, value, second=0):
        post_lines(self.nodes[db is self.other], f"air,room={room} {field}={value} {START + second}")

    def test_a_stored_row_keeps_the_fields_that_a_write_omits(self):
        for write in self.insert, self.copy, self.select, self.line:
            with self.subTest(write.__name__):
                self.db.execute("DELETE FROM air")
                write(self.db, "temperature", "a", 21.5)
                write(self.other, "humidity", "a", 40)
                write(self.other, "humidity", "b", 50)
                self.assertEqual(self.rows(), [("a", 21.5, 40), ("b", 0, 50)])

    def test_the_lines_of_one_request_see_each_other(self):
        lines = "a temperature=21.5", "b humidity=50", "a humidity=40", "c temperature=1,humidity=2", "c temperature=3"
        post_lines(self.nodes[0], "\n".join(f"air,room={line} {START}" for line in lines))
        self.assertEqual(self.rows(), [("a", 21.5, 40), ("b", 0, 50), ("c", 3, 2)])

    def test_returning_and_checks_see_the_stored_value_and_default_resets_it(self):
        self.insert(self.db, "temperature", "a", 21.5)
        self.db.execute("ALTER TABLE air ADD CHECK (humidity < 90 OR temperature > 5)")
        insert = f"INSERT INTO air (time, room, {{}}) VALUES (to_timestamp({START}), 'a', {{}}) RETURNING temperature, humidity"
        self.assertEqual(self.db.execute(insert.format("humidity", 95)).fetchall(), [(21.5, 95)])
        self.assertEqual(self.db.execute(insert.format("humidity", "DEFAULT")).fetchall(), [(21.5, -1)])
        self.assertEqual(self.rows(), [("a", 21.5, -1)])

    def test_a_commit_keeps_what_others_wrote_meanwhile(self):
        for write in self.insert, self.copy, self.select:
            with self.subTest(write.__name__):
                self.db.execute("DELETE FROM air")
                with self.db.transaction():
                    write(self.db, "temperature", "a", 21.5)
                    write(self.db, "temperature", "b", 1)
                    write(self.db, "humidity", "b", 2)
                    self.assertEqual(self.rows(), [("a", 21.5, -1), ("b", 1, 2)])
                    self.line(self.other, "humidity", "a", 40)
                self.assertEqual(self.rows(), [("a", 21.5, 40), ("b", 1, 2)])

    def test_two_writers_of_the_same_rows_lose_nothing(self):
        def write_all(write, db, field):
            for second in range(30):
                write(db, field, "a", 7, second)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writers = pool.submit(write_all, self.insert, self.db, "temperature"), pool.submit(write_all, self.line, self.other, "humidity")
            for writer in writers:
                writer.result()
        self.assertEqual(self.rows(), [("a", 7, 7)] * 30)


class Large(unittest.TestCase):
    def test_a_load_that_spills_keeps_the_stored_fields(self):
        with node.started(sys.argv[1]) as server, server.connect() as db:
            db.execute("CREATE TABLE notes (body STRING, quality BIGINT DEFAULT 0, TAGS(k))")
            rows = f"SELECT to_timestamp({START} + n), 'a', {{}} FROM generate_series(1, 30000, {{}}) AS g(n)"
            db.execute(f"INSERT INTO notes (time, k, quality) {rows.format(192, 3)}")
            with db.transaction(), server.connect() as other:
                db.execute(f"INSERT INTO notes (time, k, body) {rows.format("repeat('x', 1000) || n", 1)}")
                db.execute(f"INSERT INTO notes (time, k, body) VALUES (to_timestamp({START + 29998}), 'a', 'again')")
                other.execute(f"UPDATE notes SET quality = 7 WHERE time = to_timestamp({START + 29998})")
            found = db.execute("SELECT quality, count(body) FROM notes GROUP BY 1 ORDER BY 1").fetchall()
            self.assertEqual(found, [(0, 20_000), (7, 1), (192, 9_999)])


class ThreeNodes(OneNode):
    def start(self):
        cluster = self.enterContext(Cluster(sys.argv[1]))
        return [cluster.add() for _ in range(3)][1:]


if __name__ == "__main__":
    main()
