"""APPLY REJECTS, and the view and the metric of problems: problems.py CNOSDB_BINARY [TEST…]"""

import feed_kit
import requests
from feed_kit import HYPERTABLE, TABLES, TYPED, TYPES, change, contents, create_tables
from node import refusal
from subscriptions import COLUMNS, RETAIN, Servers, bulk

CHECKED = ["hyper", "events", "plain"]


def problems(db):
    return db.execute("SELECT kind, database_name, state FROM cluster_schema.problems").fetchall()


class Rejects(Servers):
    def refuse(self, tables, condition):
        """Lets the cloud create tables, and gives them a check."""
        for table in tables:
            self.db.execute(f"INSERT INTO {table} (time, k) VALUES ('2023-12-18', '0')")
        self.subscribe()
        self.drain()
        for table in tables:
            self.cloud.execute(f"ALTER TABLE {table} ADD CONSTRAINT picky CHECK ({condition})")

    def accept(self, tables, options=""):
        self.drain()
        for table in tables:
            self.cloud.execute(f"ALTER TABLE {table} DROP CONSTRAINT picky")
        self.cloud.execute(f"APPLY REJECTS ON d {options}")

    def count(self):
        return self.cloud.execute("SELECT count(*) FROM cnosdb_changes_rejects").fetchone()[0]

    def test_rejects_undo_no_later_write_or_delete_through_renames_and_rewrites(self):
        create_tables(self.db)
        self.refuse(CHECKED, "n % 3 = 0")
        for seed in range(3):
            change(self.db, seed, 20)
            self.drain()
            action = ["RENAME k TO renamed", "RENAME renamed TO k", "ALTER n TYPE bigint USING n + 0"][seed]
            for table in CHECKED if seed == 2 else ["hyper", "plain"]:
                self.cloud.execute(f"ALTER TABLE {table} {action}")
        self.assertNotEqual(contents(self.cloud, TABLES, COLUMNS), contents(self.db, TABLES, COLUMNS))
        self.accept(CHECKED)
        self.assert_arrives()
        self.assertEqual(self.count(), 0)

    def test_a_reject_keeps_each_type_and_stays_while_it_is_refused(self):
        self.db.execute(f"CREATE TABLE a ({TYPED}) USING heap; CREATE TABLE b ({TYPED}) {HYPERTABLE}")
        self.refuse("ab", "k = 0")
        for table in "ab":
            feed_kit.insert_typed(self.db, table, 1)
        self.accept("", "TABLE a")
        self.assertIn("left in cnosdb_changes_rejects: 2", self.cloud.warnings[-1])
        self.assertEqual(refusal(self.cloud, "APPLY REJECTS ON d TABLE c"), "42P01")
        self.assertEqual(refusal(self.cloud_node.connect(), "BEGIN; APPLY REJECTS ON d"), "25001")
        self.assertEqual(problems(self.cloud), [("rejects", "d", "rejecting")])
        self.wait(lambda: 'cnosdb_problems{state="rejecting"} 1' in requests.get(f"{self.cloud_node.http}/metrics").text)
        self.wait(lambda: problems(self.db), [("subscription", "d", "rejecting")])
        self.accept("ab")
        self.assert_arrives("ab", "time, k, " + ", ".join(f"c{at}::text" for at in range(len(TYPES))))
        self.assertEqual(problems(self.cloud), [])

    def test_a_rejected_series_row_gets_only_the_fields_that_were_not_written_since(self):
        self.db.execute("CREATE TABLE m (n BIGINT, s STRING, TAGS(k))")
        self.cloud.execute("CREATE TABLE m (n BIGINT UNSIGNED, s STRING, TAGS(k, site))")
        self.subscribe()
        for values in "(time, k, n, s) VALUES ('2024-01-01', 'a', -1, 'kept')", "(time, k, n) VALUES ('2024-01-01', 'a', 2)":
            self.drain()
            self.db.execute(f"INSERT INTO m {values}")
        self.accept([])
        self.assertEqual(self.cloud.execute("SELECT n, s FROM m").fetchall(), [(2, "kept")])

    def test_a_truncate_outdates_the_rejects_of_a_table_with_children(self):
        create_tables(self.db)
        self.refuse(["plain"], "n <> 2")
        self.cloud.execute("CREATE TABLE child (time timestamptz, k text, site text, FOREIGN KEY (time, k, site) REFERENCES plain) USING heap")
        self.db.execute(bulk("plain", 1, 3))
        self.drain()
        self.db.execute("TRUNCATE plain; " + bulk("plain", 4, 1))
        self.accept(["plain"])
        self.assert_arrives(["plain"])

    def test_the_rejects_of_an_earlier_version_need_force(self):
        create_tables(self.db)
        self.refuse(["hyper"], "n < 0")
        self.db.execute(bulk("hyper", 1, 20))
        self.drain()
        self.cloud.execute("ALTER TABLE cnosdb_changes_rejects DROP place, DROP tracking")
        self.accept(["hyper"])
        self.assertIn("20 may be outdated", self.cloud.warnings[-1])
        self.cloud.execute("APPLY REJECTS ON d FORCE")
        self.assert_arrives(["hyper"])

    def test_an_unreachable_cloud_and_the_expiry_that_waits_for_it_are_problems_until_it_is_back(self):
        create_tables(self.db)
        self.db.execute(bulk("hyper", 1, 5))
        with self.relay.offline():
            self.subscribe()
            self.db.execute(RETAIN.format("hyper"))
            self.wait(lambda: problems(self.db), [("expiry", "d", "held"), ("subscription", "d", "failing")])
        self.wait(lambda: problems(self.db), [])


if __name__ == "__main__":
    feed_kit.main()
