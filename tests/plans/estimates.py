"""EXPLAIN reads no rows, and lookups that estimates rule out read few entries: estimates.py CNOSDB_BINARY [CLASS]…"""

import re
import sys
import unittest

import node
import requests
from pods import main
from series_operators import plan

ROWS = 60_000


class Tables(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(node.started(sys.argv[1]))
        cls.db = cls.enterClassContext(cls.node.connect())
        for statement in [
            "CREATE TABLE e (id int PRIMARY KEY, device int, at int)",
            "CREATE INDEX ON e (at)",
            "CREATE INDEX ON e (device, at)",
            f"INSERT INTO e SELECT i, i % 200, i FROM generate_series(1, {ROWS}) i",
            "CREATE TABLE d (id int PRIMARY KEY, name text)",
            "INSERT INTO d SELECT i, 'd' || i FROM generate_series(0, 199) i",
            "CREATE TABLE m (v double precision, TAGS(name))",
            "INSERT INTO m (time, name, v) SELECT to_timestamp(i), 'd' || i % 200, i FROM generate_series(1, 2000) i",
            "COMPACT DATABASE public",
        ]:
            cls.db.execute(statement)


class Explain(Tables):
    def cached_bytes(self):
        """Returns a number that grows with each block or segment that is read for the first time."""
        metrics = requests.get(self.node.http + "/metrics", auth=("root", "")).text
        return sum(map(float, re.findall(r'^cnosdb_memory_bytes{.*"(?:decoded|column)_cache".*} (\S+)$', metrics, re.MULTILINE)))

    def test_explain_names_the_path_of_a_run_and_decodes_nothing(self):
        cases = {
            "SELECT * FROM e WHERE id = 7000": r"index=e_pkey, rows=1\n",
            "SELECT * FROM e WHERE at BETWEEN 20000 AND 20999": r"index=e_at_idx, rows=(9\d\d|10\d\d)\n",
            "SELECT * FROM e ORDER BY at DESC LIMIT 3": r"index=e_at_idx, rows=3\n",
            "SELECT * FROM e JOIN d ON d.id = device WHERE name = 'd77'": r"index=e_device_at_idx, lookup=\[device\]\n",
            "SELECT * FROM e WHERE id = (SELECT max(id) - 20000 FROM e)": r"index=e_pkey, lookup=\[id\]\n",
            "SELECT sum(id) FROM e WHERE at > 9": r"RowScanExec: table=e\n",
        }
        # The first statement reads the definitions of the tables.
        plan(self.db, "SELECT FROM e, d")
        for query, path in cases.items():
            before = self.cached_bytes()
            self.assertRegex(plan(self.db, query), path, query)
            self.assertEqual(self.cached_bytes(), before, query)
            run = plan(self.db, f"ANALYZE {query}")
            self.assertGreater(self.cached_bytes(), before, query)
            self.assertIn(re.match(r"[\w=]+", path)[0], run, query)

    def test_explain_expects_no_more_rows_than_a_range_has_whatever_the_limit(self):
        shown = plan(self.db, f"SELECT * FROM e WHERE id > {ROWS - 10} ORDER BY id LIMIT 500")
        self.assertLess(int(re.search(r"index=e_pkey, rows=(\d+)", shown)[1]), 250)

    def test_explain_shows_what_the_keys_of_a_run_would_narrow(self):
        query = "SELECT v FROM m JOIN d USING (name) WHERE id < 3"
        self.assertRegex(plan(self.db, query), r"series=200, lookup=\[name\]")
        self.assertRegex(plan(self.db, f"ANALYZE {query}"), r"(?s)series=3, .*Lookup Time: [\d.]+ ms")

    def test_explain_counts_no_scan_and_locks_no_row(self):
        scans = "SELECT idx_scan, seq_scan FROM pg_stat_user_tables WHERE relname = 'd'"
        before = self.db.execute(scans).fetchall()
        with self.db.transaction(), self.node.connect() as other:
            self.db.execute("EXPLAIN SELECT * FROM d WHERE id = 1 FOR UPDATE")
            self.db.execute("EXPLAIN UPDATE d SET name = 'x' WHERE id > 100")
            self.assertEqual(other.execute(scans).fetchall(), before)
            self.assertEqual(other.execute("SELECT id FROM d WHERE id = 1 FOR UPDATE NOWAIT").fetchall(), [(1,)])


class Lookups(Tables):
    def test_a_page_of_a_wide_range_reads_few_entries(self):
        query = "SELECT id FROM e WHERE at < 55000 LIMIT 100"
        self.assertLess(int(re.search(r"index_entries=(\d+),", plan(self.db, f"ANALYZE {query}"))[1]), 400)
        self.assertEqual(len(set(self.db.execute(query).fetchall())), 100)

    def test_an_ordered_scan_gives_way_to_a_lookup_of_a_few_hundred_rows(self):
        query = "SELECT device, max(at) FROM e WHERE id BETWEEN 100 AND 400 GROUP BY device"
        entries, unit = re.search(r"index_entries=([\d.]+) ?(K?)", plan(self.db, f"ANALYZE {query}")).groups()
        self.assertLess(float(entries) * (1000 if unit else 1), 3000)

    def test_a_range_whose_rows_were_deleted_is_still_read_by_its_index(self):
        self.db.execute("CREATE TABLE q (id int PRIMARY KEY, state int); CREATE INDEX ON q (state)")
        self.db.execute("INSERT INTO q SELECT i, 0 FROM generate_series(1, 30000) i")
        self.db.execute("COMPACT DATABASE public")
        self.db.execute("UPDATE q SET state = 1 WHERE id % 100 > 0")
        self.assertIn("index=q_state_idx, rows=300,", plan(self.db, "ANALYZE SELECT id FROM q WHERE state = 0 LIMIT 1000"))


if __name__ == "__main__":
    main()
