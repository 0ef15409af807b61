"""A text that repeats, also with other literals, is not parsed again, and answers as a new one does.

    repeated_texts.py CNOSDB_BINARY
"""

import concurrent.futures
import random
import sys
import unittest

from clusters import until
from node import started
from pods import main
from prepared_plans import MODE, TENANTS, outcome, phases

TABLE = "CREATE TABLE items (id int PRIMARY KEY, n smallint, big bigint, s varchar(4), c char(3), d numeric(6, 2), day date)"
ROWS = "INSERT INTO items SELECT g, g, g, 's' || g, 's' || g, 1.01 FROM generate_series(1, 20) g"
# `#` stands for an integer, and `?` for the content of a string.
TEMPLATES = [
    "SELECT * FROM items WHERE id = #",
    "SELECT id FROM items WHERE (n BETWEEN -# AND # OR s IN ('?', 'é')) AND big <> # ORDER BY 1 LIMIT 3",
    "UPDATE items SET n = n + -#, big = big - #, s = '?' WHERE id = # RETURNING n, big, s",
    "INSERT INTO items (id, c, day)\nVALUES (#, '?', '2026-01-#') ON CONFLICT (id) DO UPDATE SET c = excluded.c RETURNING *",
    "DELETE FROM items WHERE id = -#",
]
OTHERS = [
    "SELECT id + # FROM items WHERE c = '?' ORDER BY 1 LIMIT #",
    "SELECT count(*) FROM items WHERE d BETWEEN '1.01#' AND '9'",
    "UPDATE items SET s = #, big = n + # WHERE id = # RETURNING s, big",
]
INTEGERS = ["0", "007", "32767", "32768", "2147483648", "9223372036854775807", "9223372036854775808", "1.5"]
STRINGS = ["", "s1 ", "it''s", "too long", "$1", "--", "\\", "now"]
CHANGES = ["ALTER TABLE items ALTER n TYPE numeric(8, 1)", "ALTER TABLE items ADD more int", "ALTER TABLE items DROP big", TABLE.replace("TABLE", "TEMP TABLE")]
RUNS_TO_WARM = 10


def filled(text, draw, odd_share=0.0):
    def literal(mark):
        usual = str(draw.randint(10, 20))
        if draw.random() < odd_share:
            return draw.choice(INTEGERS if mark == "#" else STRINGS)
        return usual if mark == "#" else f"s{usual}"

    return "".join(literal(letter) if letter in "#?" else letter for letter in text).encode()


class RepeatedTexts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(started(sys.argv[1], MODE))

    def session(self, tenant, schema):
        db = self.enterContext(self.node.connect(dbname=tenant))
        for statement in f"CREATE SCHEMA {schema}", f"SET search_path = {schema}", TABLE, ROWS:
            db.execute(statement)
        return db

    def assert_comes_to_parse_nothing(self, send):
        """A change of the catalog in the background may outdate a statement once more."""
        for _ in range(6):
            before = phases(self.node)
            for _ in range(RUNS_TO_WARM):
                self.assertIsInstance(outcome(send()), tuple)
            if phases(self.node) == before:
                return
        self.fail(f"{before} became {phases(self.node)}")

    def test_a_repeated_text_is_not_parsed_in_either_protocol(self):
        draw = random.Random(1)
        for tenant in TENANTS:
            db = self.session(tenant, "counted").pgconn
            for text in TEMPLATES:
                with self.subTest(text, tenant=tenant):
                    self.assert_comes_to_parse_nothing(lambda db=db, text=text: db.exec_(filled(text, draw)))
            for text in b"SELECT n + abs($1) FROM items WHERE id = 1", b"UPDATE items SET n = n + $1 WHERE id = 1":
                with self.subTest(text, tenant=tenant):
                    self.assert_comes_to_parse_nothing(lambda db=db, text=text: db.exec_params(text, [b"1"]))

    def test_odd_literals_and_changed_tables_give_the_answers_of_a_new_text(self):
        draw = random.Random(2)
        for tenant in TENANTS:
            cached, fresh = self.session(tenant, "cached"), self.session(tenant, "fresh")
            fresh.execute("SET plan_cache_mode = force_custom_plan")
            texts = [filled(text, draw, share) for text in TEMPLATES + OTHERS for share in [0] * 6 + [0.4] * 14]
            for change in CHANGES:
                repeated = [filled(text, draw) for text in TEMPLATES[:3]]
                texts += [*repeated * 5, change.encode(), *repeated]
            for text in texts:
                self.assertEqual(outcome(cached.pgconn.exec_(text)), outcome(fresh.pgconn.exec_(text)), (tenant, text))

    def test_a_repeated_text_loses_a_revoked_privilege(self):
        admin = self.session("postgres", "guarded")
        admin.execute("CREATE ROLE reader; GRANT USAGE ON SCHEMA guarded TO reader; GRANT SELECT, UPDATE ON items TO reader")
        with self.node.connect(dbname="postgres") as db:
            db.execute("SET ROLE reader")
            texts = b"SELECT n FROM guarded.items WHERE id = 1", b"UPDATE guarded.items SET n = 1 WHERE id = 1"

            def send():
                return [outcome(result) for text in texts for result in (db.pgconn.exec_(text), db.pgconn.exec_params(text, []))]

            for _ in range(RUNS_TO_WARM):
                self.assertNotIn(b"42501", send())
            admin.execute("REVOKE ALL ON items FROM reader")
            self.assertEqual(send(), [b"42501"] * 4)

    def test_a_running_statement_is_listed_with_its_own_literals(self):
        db, text = self.session("cnosdb", "listed"), "UPDATE items SET s = 'a{0}' WHERE id = {0}"
        for key in range(RUNS_TO_WARM):
            db.execute(text.format(key))
        with concurrent.futures.ThreadPoolExecutor() as pool, self.node.connect() as holder, holder.transaction():
            holder.execute("UPDATE listed.items SET n = 0 WHERE id = 17")
            pool.submit(db.execute, text.format(17))
            until(lambda: any(text.format(17) in row for row in holder.execute("SHOW QUERIES")))


if __name__ == "__main__":
    main()
