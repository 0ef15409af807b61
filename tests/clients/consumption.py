"""What `consumption` warns of, and how it works beside gap filling, downsampling and sealed views."""

import sys
import unittest

import psycopg
from clusters import Cluster

ROWS = "(time, dev, site, kwh) VALUES ('2020-01-01 12:00', 'a', 'x', 0), ('2020-01-03 12:00', 'a', 'x', 48)"


class Consumption(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = cls.enterClassContext(Cluster(BINARY)).add()

    def connect(self, options=""):
        self.db = self.node.connect()
        self.notices = []
        self.db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))
        for statement in "DROP DATABASE IF EXISTS d", f"CREATE DATABASE d {options}", "USE d":
            self.db.execute(statement)
        return self.db

    def warnings(self, query):
        self.notices.clear()
        self.db.execute(query)
        return " ".join(self.notices)

    def test_rows_that_may_be_of_several_series_get_a_warning(self):
        self.connect().execute("CREATE TABLE t (time timestamptz, dev text, site text, kwh float8) USING heap")
        self.db.execute(f"INSERT INTO t {ROWS}, ('2020-01-03 12:00', 'b', 'x', 7), ('2020-01-04', 'b', 'y', 8)")
        self.assertIn('whatever their "dev"', self.warnings("SELECT consumption(time, kwh) FROM t WHERE dev IN ('a', 'b')"))
        self.assertIn("at the same time", self.warnings("SELECT consumption(time, kwh, series => site) FROM t"))
        self.assertIn("several values", self.warnings("SELECT consumption(time, kwh, series => dev) FROM t GROUP BY site"))
        self.assertEqual("", self.warnings("SELECT consumption(time, kwh) FROM t WHERE site = 'x' GROUP BY dev"))

    def test_only_a_range_with_downsampled_times_is_warned_of_them(self):
        self.connect("WITH VNODE_DURATION '1d'").execute("CREATE TABLE t (kwh double, TAGS(dev, site))")
        self.db.execute(f"INSERT INTO t {ROWS}, (now(), 'a', 'x', 50)")
        self.db.execute("ALTER DATABASE d SET DOWNSAMPLE '1h:INF'")
        self.db.execute("ALTER DATABASE d SET TTL '3d'")
        self.assertIn("older times", self.warnings("SELECT consumption(time, kwh) FROM t"))
        self.assertEqual("", self.warnings("SELECT consumption(time, kwh) FROM t WHERE time > now() - interval '1 day'"))

    def test_sealed_series_are_not_joined_with_those_of_another_order_of_tags(self):
        db = self.connect()
        for table, tags in ("t", "dev text, site text"), ("other", "site text, dev text"):
            db.execute(f"CREATE TABLE {table} (time timestamptz, {tags}, kwh float8, PRIMARY KEY (time, dev, site)) "
                       "WITH (tsdb.hypertable, tsdb.chunk_interval = '1 day')")
        db.execute(f"INSERT INTO t {ROWS}")
        view = "MATERIALIZED VIEW v AS SELECT time_bucket('1 day', time), consumption(time, kwh) FROM t GROUP BY 1"
        db.execute(f"CREATE {view}")
        db.execute("SELECT drop_chunks('t', older_than => timestamptz '2020-01-02')")
        self.assertEqual([(48,)], db.execute("SELECT sum(consumption) FROM v").fetchall())
        with self.assertRaisesRegex(psycopg.Error, r"series by \(dev, site\)"):
            db.execute("ALTER TABLE t RENAME TO old; ALTER TABLE other RENAME TO t")
            db.execute(f"CREATE OR REPLACE {view}")
            db.execute("SELECT * FROM v")

    def test_a_spanned_window_is_still_a_gap_for_other_columns_in_postgresql_mode(self):
        self.connect().execute("CREATE TENANT plant WITH mode = 'postgresql'")
        query = """
            SELECT consumption(t, v), locf(avg(v)), interpolate(avg(v)) FROM (VALUES (0, 0::float8), (20, 4)) r (t, v)
            GROUP BY time_bucket_gapfill(10, t, 0, 30) ORDER BY 3"""
        self.assertEqual([(2, 0, 0), (2, 0, 2), (0, 4, 4)], self.node.connect(dbname="plant").execute(query).fetchall())


if __name__ == "__main__":
    BINARY = sys.argv.pop(1)
    if not unittest.main(exit=False).result.wasSuccessful():
        sys.exit(1)
    print("ok")
