"""The store of a view is used only while the replica sets have the rows that it was computed from."""

import shutil
import signal
import subprocess

from pods import PodTest, eventually, main

QUERY = "SELECT time_bucket('1 hour', time) AS w, sum(v * 2) AS s FROM d.t GROUP BY 1"


class Positions(PodTest):
    def write(self, *hours):
        for hour in hours:
            self.db.execute(f"INSERT INTO d.t (time, k, v) SELECT to_timestamp({hour} * 3600), 'k' || i, 1 FROM generate_series(1, 20) i")

    def whole_hours(self):
        """Compares the view with its query, and returns whether each hour has all its rows."""
        found = self.db.execute("SELECT * FROM d.m ORDER BY 1").fetchall()
        self.assertEqual(found, self.db.execute(f"{QUERY} ORDER BY 1").fetchall())
        self.db.execute("REFRESH MATERIALIZED VIEW d.m")
        return [total == 40 for _, total in found]

    def test_a_store_outlasts_a_restart_but_neither_lost_rows_nor_its_view(self):
        first, second = self.pods(2)
        first.seeds, second.seeds, second.roles = [], [first], "data,query"
        first.start()
        self.db = first.connect()
        # The store lies on the node that loses nothing.
        self.db.execute("CREATE DATABASE d WITH SHARD 2 REPLICA 1")
        self.db.execute("CREATE TABLE d.plain AS SELECT 1 AS i")
        second.start()
        self.db.execute("CREATE TABLE d.t (v DOUBLE, TAGS(k))")
        self.db.execute(f"CREATE MATERIALIZED VIEW d.m AS {QUERY}")
        self.write(1)
        self.assertEqual(self.whole_hours(), [True])

        data, copy = second.folder / "data", second.folder / "copy"
        second.stop(signal.SIGTERM)
        shutil.copytree(data, copy, ignore=shutil.ignore_patterns("reserve"))
        second.start()
        self.assertIn("changed=0", str(self.db.execute("EXPLAIN SELECT * FROM d.m").fetchall()))
        self.write(3)
        self.assertEqual(self.whole_hours(), [True, True])

        second.wipe()
        copy.rename(data)
        second.start()
        self.write(5, 7)
        self.assertEqual(self.whole_hours(), [True, False, True, True])

        self.db.execute("COMPACT DATABASE d")
        second.stop(signal.SIGTERM)
        for file in data.rglob("*.tsm"):
            file.write_bytes(b"damaged")
        subprocess.run([second.binary, "repair", data], check=True, capture_output=True)
        second.start()
        self.assertEqual(self.whole_hours(), [False] * 4)

        def stored_bytes():
            self.db.execute("COMPACT DATABASE d")
            return sum(file.stat().st_size for file in first.folder.rglob("*.rows"))

        before = stored_bytes()
        self.db.execute("DROP MATERIALIZED VIEW d.m")
        eventually(lambda: stored_bytes() < before / 2)


if __name__ == "__main__":
    main()
