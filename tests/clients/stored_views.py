"""Materialized views store their results, and compute only the windows that have changed.

    stored_views.py CNOSDB_BINARY [CLASS]…
"""

import re

from hypertables import Beside, notices_of, outcome
from pods import eventually, main

# Ten rows an hour, around the end of summer time in 2025.
ROWS = """INSERT INTO t SELECT timestamptz '2025-10-24Z' + i * interval '6 minutes', i % 4, i % 17
    FROM generate_series(0, 959) i"""
HOUR = "date_bin('1 hour', ts, '2000-01-01Z')"
HOURS = f"SELECT {HOUR} AS w, k, sum(x * 2) AS s FROM t WHERE x >= 0 GROUP BY 1, 2"
LATE = "INSERT INTO t VALUES ('2025-10-25 03:30Z', 9, 100)"


class Stores(Beside):
    def setUp(self):
        super().setUp()
        self.both("DROP TABLE IF EXISTS t, d CASCADE")
        self.create("t", "ts timestamptz, k int, x int", segment_by="k")
        self.both(ROWS, "CREATE TABLE d (id int PRIMARY KEY, site text, seen int)")
        self.both("INSERT INTO d VALUES (0, 'a', 0), (1, 'a', 0), (2, 'b', 0)")

    def view(self, query, name="v"):
        self.ours.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        self.judge.execute(f"CREATE VIEW {name} AS {query}")
        self.ours.execute(f"REFRESH MATERIALIZED VIEW {name}")

    def status(self, column, name="v"):
        return self.ours.execute(f"SELECT {column} FROM information_schema.materialized_views WHERE view_name = %s", [name]).fetchone()[0]

    def scan(self, query="SELECT * FROM v"):
        """Returns how many blocks a query reads, and how many ranges it computes."""
        plan = str(self.ours.execute(f"EXPLAIN {query}").fetchall())
        return tuple(map(int, re.search(r"blocks=(\d+), changed=(\d+)", plan).groups()))

    def change(self, *statements, name="v", query="SELECT * FROM {} ORDER BY 1, 2"):
        """Compares the view before and after its store catches up. Returns how many windows that has computed."""
        before, query = self.status("computed_windows", name), query.format(name)
        self.both(*statements, query)
        self.ours.execute(f"REFRESH MATERIALIZED VIEW {name}")
        self.both(query)
        self.assertEqual(self.scan(query)[1], 0)
        return self.status("computed_windows", name) - before

    def test_a_late_row_beside_a_new_one_computes_two_windows_of_each_level(self):
        self.view(f"{HOURS} ORDER BY 1")
        self.view("SELECT date_trunc('day', w) AS day, max(s), count(*) FROM v GROUP BY 1", "days")
        self.assertEqual(self.change(f"{LATE}, ('2025-10-29Z', 1, 1)", name="days"), 2)
        self.assertEqual(self.status("computed_windows"), 96 + 2)

    def test_a_view_on_a_window_set_has_a_store(self):
        self.view(f"SELECT {HOUR} AS w, k, max(x) FROM t GROUP BY 1, 2")
        self.view("SELECT w::date, min(max), count(*) FROM v GROUP BY 1", "days")
        self.assertEqual(self.change(LATE, name="days"), 1)

    def test_a_restart_changes_no_window(self):
        self.view(HOURS)
        self.ours.execute("COMPACT DATABASE public")
        self.node.stop()
        self.node.start()
        self.ours = self.enterContext(self.node.connect())
        self.assertEqual((self.scan()[1], self.status("computed_windows")), (0, 96))

    def test_the_store_catches_up_by_itself(self):
        self.view(HOURS)
        self.both(LATE)
        eventually(lambda: self.status("computed_windows") == 97)
        self.assertEqual(self.status("changed_windows"), 0)

    def test_a_joined_row_changes_only_the_windows_of_its_partners(self):
        self.both(LATE)
        self.view(f"SELECT {HOUR}, site, count(*) FROM t LEFT JOIN d ON id = k WHERE site IS DISTINCT FROM 'z' GROUP BY 1, 2")
        self.assertEqual(self.change("UPDATE d SET seen = 1", "INSERT INTO d VALUES (77, 'c', 0)"), 0)
        self.assertEqual(self.change("INSERT INTO d VALUES (9, 'z', 0)"), 1)
        self.assertEqual(self.change("DELETE FROM d WHERE id = 9"), 1)
        self.assertEqual(self.change("TRUNCATE d"), 96)

    def test_a_nearer_partner_of_an_asof_join_takes_rows_away(self):
        self.ours.execute("CREATE TABLE rates (id int PRIMARY KEY, since timestamptz, is_paid bool)")
        self.ours.execute("INSERT INTO rates VALUES (1, '2025-01-01Z', true)")
        self.ours.execute(f"CREATE MATERIALIZED VIEW v AS SELECT {HOUR}, count(*) FROM t ASOF JOIN rates MATCH_CONDITION (ts >= since) WHERE is_paid GROUP BY 1")
        self.ours.execute("REFRESH MATERIALIZED VIEW v")
        self.assertEqual(self.scan()[1], 0)
        self.ours.execute("INSERT INTO rates VALUES (2, '2025-10-25Z', false)")
        self.assertEqual(self.ours.execute("SELECT count(*) FROM v").fetchone(), (24,))

    def test_a_transaction_sees_its_own_rows_in_the_view(self):
        self.view(f"SELECT {HOUR}, site, sum(x) FROM t, d WHERE id = k GROUP BY 1, 2")
        read = "SELECT * FROM v ORDER BY 1, 2"
        changes = LATE, "INSERT INTO d VALUES (9, 'c', 0)", read, "DELETE FROM t WHERE k = 1", read
        self.assertEqual(self.change(read, read, "BEGIN", *changes, "ROLLBACK"), 0)

    def test_local_minutes_that_come_twice_are_exact(self):
        self.view("SELECT date_trunc('minute', ts AT TIME ZONE 'Europe/Berlin'), sum(x + 1) FROM t GROUP BY 1")
        self.change("DELETE FROM t WHERE ts BETWEEN '2025-10-26 00:45Z' AND '2025-10-26 01:15Z'")

    def test_another_zone_shares_the_store_only_if_the_view_does_not_follow_it(self):
        self.view(HOURS)
        self.view(f"SELECT {HOUR}, sum(x + 1) FROM t WHERE extract(hour FROM ts) < 6 GROUP BY 1", "nights")
        self.both("SET TIME ZONE 'Asia/Tokyo'", "SELECT * FROM nights ORDER BY 1", "SELECT w::text, k, s FROM v ORDER BY 1, 2")
        self.assertEqual(self.scan()[1], 0)

    def test_a_replaced_function_changes_all_windows(self):
        function = "CREATE OR REPLACE FUNCTION scaled(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT n * {}'"
        self.both(function.format(2))
        self.view(f"SELECT {HOUR}, sum(scaled(x)) FROM t WHERE k = 1 AND x < 3 GROUP BY 1")
        self.change(function.format(3))

    def test_many_blocks_are_pruned_and_replaced(self):
        self.both("INSERT INTO t SELECT timestamptz '2025-11-01Z' + i / 900 * interval '1 hour', i % 900, i FROM generate_series(0, 26999) i")
        self.view(HOURS)
        self.assertLess(self.scan("SELECT * FROM v WHERE w >= '2025-11-02Z'")[0], self.scan()[0])
        totals = "SELECT w, count(*), sum(s) FROM {} GROUP BY 1 ORDER BY 1"
        self.change("DELETE FROM t WHERE ts BETWEEN '2025-11-01 07:00Z' AND '2025-11-01 19:00Z' AND k = 5", query=totals)
        self.change("DELETE FROM t WHERE ts BETWEEN '2025-11-01 03:00Z' AND '2025-11-01 22:00Z'", query=totals)
        self.change(LATE, "UPDATE t SET x = 1 WHERE k = 1 AND x > 22000", query="SELECT * FROM {} WHERE k = 1 ORDER BY 1")
        self.assertEqual((self.status("stored_rows"),), self.judge.execute("SELECT count(*) FROM v").fetchone())

    def test_cached_plans_and_subqueries_see_each_change(self):
        self.view(HOURS)
        for k in range(4):
            self.both(f"INSERT INTO t VALUES ('2025-10-2{4 + k} 05:00Z', {k}, 500)")
            self.both(f"SELECT w, s FROM v WHERE k = {k} AND w >= '2025-10-2{4 + k}Z' ORDER BY 1")
            self.both("SELECT id, (SELECT w FROM v WHERE k = id ORDER BY s DESC, w LIMIT 1) FROM d ORDER BY 1")

    def test_the_cached_plan_of_a_changed_window_takes_other_constants_and_rows(self):
        self.view(f"SELECT {HOUR} AS w, k, site, sum(x) AS s FROM t JOIN d ON id = k GROUP BY 1, 2, 3")
        self.view("SELECT w::date, k, site, max(s) FROM v GROUP BY 1, 2, 3", "days")
        # No store catches up with the rows of an open transaction.
        self.both("BEGIN")
        for step in range(12):
            self.both(f"INSERT INTO t VALUES ('2025-10-25 03:{step:02}Z', {step % 3}, {500 + step})")
            for part in f"k = {step % 4}", f"site = '{'ab'[step % 2]}' AND w >= '2025-10-2{4 + step % 3}'":
                self.both(*(f"SELECT * FROM {name} WHERE {part} ORDER BY 1, 2" for name in ("v", "days")))
        self.both("ROLLBACK")

    def test_an_exact_percentile_stores_its_value(self):
        self.both("INSERT INTO t SELECT '2025-10-25Z', 1, i * 7919 % 100003 FROM generate_series(1, 5000) i")
        both = "percentile_cont(0.5) WITHIN GROUP (ORDER BY x), percentile_disc(0.9) WITHIN GROUP (ORDER BY x DESC) FILTER (WHERE k = 9)"
        self.view(f"SELECT ts::date, {both} FROM t GROUP BY 1")
        self.assertEqual(self.change(LATE), 1)
        self.assertLess(self.status("stored_bytes"), 5000)

    def test_the_ttl_hides_stored_windows_until_it_is_taken_back(self):
        self.both("TRUNCATE t")
        self.ours.execute("INSERT INTO t SELECT now() - (2 * i + 1) * interval '30 minutes', 1, 1 FROM generate_series(0, 99) i")
        self.view("SELECT date_trunc('day', ts), sum(x + 0) AS n FROM t GROUP BY 1")
        for ttl, count in ("2d", 48), ("INF", 100):
            self.ours.execute(f"ALTER DATABASE public SET TTL '{ttl}'")
            self.ours.execute("REFRESH MATERIALIZED VIEW v")
            self.assertEqual(self.ours.execute("SELECT sum(n) FROM v").fetchone(), (count,))

    def test_a_view_on_a_view_gains_the_window_that_the_ttl_cuts(self):
        self.both("TRUNCATE t")
        self.ours.execute("INSERT INTO t SELECT now() - i * interval '3 days', 1, 1 FROM generate_series(0, 1) i")
        self.view("SELECT date_bin('36500 days', ts, '2000-01-01Z') AS w, sum(x + 0) AS n FROM t GROUP BY 1")
        self.view("SELECT w, count(*) FROM v WHERE n < 2 GROUP BY 1", "thin")
        self.addCleanup(self.ours.execute, "ALTER DATABASE public SET TTL 'INF'")
        self.ours.execute("ALTER DATABASE public SET TTL '2d'")
        self.assertEqual(self.ours.execute("SELECT count FROM thin").fetchall(), [(1,)])

    def test_a_view_that_fails_shows_its_error_until_the_row_is_gone(self):
        self.view(f"SELECT {HOUR} AS w, sum(1000 / (100 - x)) FROM t GROUP BY 1")
        self.both(LATE, "SELECT * FROM v", "SELECT * FROM v WHERE w >= '2025-10-26Z' ORDER BY 1")
        self.ours.execute("REFRESH MATERIALIZED VIEW v")
        self.assertIn("22012", self.status("last_error"))
        self.assertIn("22012", str(outcome(self.ours, "SELECT * FROM cluster_schema.problems")))
        self.change("DELETE FROM t WHERE k = 9")
        self.assertIsNone(self.status("last_error"))

    def test_a_view_that_stores_nothing_says_why(self):
        notices = notices_of(self.ours)
        self.both("CREATE FUNCTION site_of(n int) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT site FROM d WHERE id = n'")
        for name, query, reason in [
            ("moving", f"SELECT {HOUR}, sum(x + 1) FROM t WHERE ts < now() GROUP BY 1", "now()"),
            ("looking", f"SELECT {HOUR}, site_of(k), count(*) FROM t GROUP BY 1, 2", "site_of()"),
            ("windowless", "SELECT extract(hour FROM ts), sum(x + 1) FROM t GROUP BY 1", "window"),
            ("twice", f"SELECT {HOUR}, count(*) FROM t WHERE x > (SELECT avg(x) FROM t) GROUP BY 1", "more than one"),
        ]:
            notices.clear()
            self.view(query, name)
            self.assertIn(reason, notices[0])
            self.assertEqual(self.status("stores", name), "nothing")


if __name__ == "__main__":
    main()
