"""No restore, clone or switch loses the last copy of rows: last_copies.py CNOSDB_BINARY [TEST…]"""

import contextlib
import os
import shutil
import signal
import time
import unittest

import buckets
from clusters import rows
from life_kit import (
    SUBSCRIPTION,
    TABLE,
    count,
    create_database,
    drop,
    fill,
    link_to,
    problems,
    run,
    site,
    stores,
    wait_for,
)
from log_kit import archive, one, points, reader, text_of
from pods import main

COLD = "COLD_AFTER '1d' COLD_STORE 'cold'"


class OwnSites(unittest.TestCase):
    def setUp(self):
        self.stack = self.enterContext(contextlib.ExitStack())
        self.folder, self.stores = stores(self.stack, "archive", "vault", "cold")

    def filled(self, settings="", options="", table=TABLE):
        edge = site(self.stack, self.stores + settings)
        create_database(edge.db, options)
        run(edge.db, table, fill())
        return edge

    def cold_bytes(self):
        return sum(file.stat().st_size for file in self.folder.glob("cold/cold/*/*/0*-*"))


class Restores(OwnSites):
    def test_a_restored_hypertable_has_its_sequences(self):
        db = self.filled(table=TABLE.replace("w int", "w int, id bigserial, n int GENERATED ALWAYS AS IDENTITY")).db
        run(db, "BACKUP DATABASE d TO 'vault'", "DROP TABLE t")
        for name in "d.t", "public.u":
            run(db, f"RESTORE TABLE d.t AS {name} FROM 'vault'")
            self.assertGreater(one(db, f"INSERT INTO {name} (time, k) VALUES (now(), 'b') RETURNING least(id, n)"), 20)
            run(db, f"DROP TABLE {name}")
        self.assertEqual(count(db, "pg_sequences"), 0)

    def test_the_old_rows_of_a_restored_table_go_to_the_cold_store_at_once(self):
        db = self.filled(options=COLD).db
        run(db, fill("b", "n * h", days="18, 40", hours="0, 23"), "COMPACT DATABASE d", "BACKUP DATABASE d TO 'vault'")
        before = self.cold_bytes()
        run(db, "RESTORE TABLE d.t AS d.u FROM 'vault'")
        self.assertGreater(self.cold_bytes(), before)
        self.assertEqual(count(db, "u"), count(db))

    def test_an_archive_stores_what_precedes_a_restore_once_its_store_is_back(self):
        db = self.filled().db
        run(db, "BACKUP DATABASE d TO 'vault'")
        archive(db)
        log = self.folder / "archive/log"
        log.rename(self.folder / "away")
        run(db, fill("b", days="1, 1"))
        wait_for(lambda: bool(reader(db)["last_error"]))
        between = text_of(time.time())
        run(db, "RESTORE DATABASE d AS e FROM 'vault'")
        shutil.copytree(self.folder / "away", log, dirs_exist_ok=True, copy_function=os.link)
        wait_for(lambda: len(points(db, "first")), 2)
        run(db, f"RESTORE TABLE d.t AS d.u FROM 'archive' TO TIME '{between}'", "RESTORE TABLE e.t AS d.v FROM 'archive' TO LATEST")
        self.assertEqual((count(db, "u"), count(db, "v")), (21, 20))

    def test_dropping_a_backup_relieves_a_full_store(self):
        bucket = buckets.Bucket(self.stack)
        db = self.filled(bucket.store("small").replace("{", '{ retry_seconds = "1",')).db
        name = one(db, "BACKUP DATABASE d TO 'small'")
        run(db, "TRUNCATE t", fill(days="1, 1"), "COMPACT DATABASE d", "BACKUP DATABASE d TO 'small'")
        room = len(bucket.sizes("small/chunks"))
        bucket.intercept = lambda method, _: 507 if method == "PUT" and len(bucket.sizes("small/chunks")) >= room else None
        run(db, f"DROP BACKUP '{name}' FROM 'small'", "RESTORE TABLE d.t AS d.u FROM 'small'")
        self.assertEqual((len(rows(db, "SHOW BACKUPS FROM 'small'")), count(db, "u")), (1, 1))


class Clones(OwnSites):
    def test_a_clone_removes_no_cold_rows_of_its_original(self):
        """Each has one node, because the nodes of a cloned cluster would need a network of their own."""
        settings = f"{self.stores}[cold]\nkeep_seconds = 0\n"
        image, original, clone = (site(self.stack, settings, nodes=1) for _ in range(3))
        run(image.db, f"CREATE DATABASE d WITH VNODE_DURATION '16d' {COLD}", TABLE, fill(), "COMPACT DATABASE d")
        disk, before = image.pods[0].folder / "data", self.cold_bytes()
        image.pods[0].stop(signal.SIGTERM)
        for machine in original, clone:
            with machine.without(machine.pods[0]):
                own = machine.pods[0].folder / "data"
                shutil.rmtree(own)
                shutil.copytree(disk, own)
                # Like the image of a disk, a link keeps the time at which the file was created.
                (own / "format").unlink()
                os.link(disk / "format", own / "format")
        run(clone.db, "DROP DATABASE d")
        wait_for(lambda: "cold storage" in dict(problems(clone.db)))
        self.assertEqual((self.cold_bytes(), count(original.db, "t WHERE v + w = 2")), (before, 20))


class Switches(OwnSites):
    def switch_while_cloud_is_away(self, steps):
        cloud = site(self.stack, nodes=1)
        link, settings = link_to(self.stack, cloud)
        edge, standby = self.filled(settings), site(self.stack, self.stores + settings, nodes=1)
        run(cloud.db, "CREATE DATABASE d")
        with contextlib.ExitStack() as outage:
            actions = {
                "archive": lambda: archive(edge.db),
                "follow": lambda: run(standby.db, "RESTORE ALL FROM 'archive' FOLLOW"),
                "subscribe": lambda: (run(edge.db, SUBSCRIPTION), wait_for(lambda: rows(edge.db, "SHOW SUBSCRIPTIONS ON d")[0]["state"], "running")),
                "outage": lambda: outage.enter_context(link.offline()),
                "restart": lambda: (edge.pods[0].stop(), edge.pods[0].start(), edge.connect()),
                "write": lambda: run(edge.db, fill("b")),
                "expire": lambda: run(edge.db, drop()),
            }
            for step in steps.split():
                actions[step]()
            run(edge.db, "ALTER SYSTEM DEMOTE")
            run(standby.db, "ALTER SYSTEM PROMOTE")
        wait_for(lambda: count(cloud.db), 40)

    def test_unsent_rows_pass_to_a_standby_that_has_just_begun(self):
        self.switch_while_cloud_is_away("subscribe archive follow outage write expire")

    def test_unsent_rows_pass_to_a_standby_whose_archive_began_during_the_outage(self):
        self.switch_while_cloud_is_away("subscribe outage write archive follow expire")

    def test_rows_that_expire_as_they_arrive_pass_to_a_standby_whose_archive_began_while_nothing_was_unsent(self):
        self.switch_while_cloud_is_away("subscribe outage restart archive follow write expire")


if __name__ == "__main__":
    main()
