"""Archives, standbys, slots and subscriptions have all rows after a rolling upgrade.

    upgraded_readers.py CNOSDB_BINARY [CLASS]…

It needs 0.5.0 as CNOSDB_LAST_BINARY.
"""

import os
import signal
import sys

import psycopg
import servers
from clusters import last_binary
from feed_kit import contents, eventually
from log_kit import Bank, LogTest, archive
from pods import main
from switches import FOLLOW, Plant


def upgrade(pod):
    pod.stop(signal.SIGTERM)
    pod.binary = os.path.abspath(sys.argv[1])
    pod.start()


def upgrade_under_writers(pods, bank):
    for pod in pods:
        bank.go_on()
        upgrade(pod)


class Archive(LogTest):
    def test_the_log_begins_after_a_rolling_upgrade_under_writers_and_has_the_old_rows(self):
        pods = self.cluster(3, binary=last_binary())
        with Bank(pods, 3) as bank:
            upgrade_under_writers(pods, bank)
            db, standby = pods[0].connect(), self.cluster()[0].connect()
            archive(db)
            standby.execute(FOLLOW)
            bank.go_on()
        self.wait_until_equal(standby, db, "bank")
        db.execute("RESTORE DATABASE bank AS again FROM 'archive' TO LATEST")
        self.assertEqual(set(bank.acknowledged) - Bank.audit(pods[1].connect(), "again"), set())


class Feeds(LogTest):
    def test_postgresql_and_a_cloud_get_old_and_new_rows_after_a_rolling_upgrade_under_writers(self):
        pods, (cloud_pod,) = self.cluster(3, binary=last_binary()), self.cluster()
        pg = self.enterContext(psycopg.connect(self.enterContext(servers.postgres()), autocommit=True))
        pg.execute("CREATE SCHEMA bank; CREATE TABLE bank.ledger (n bigint PRIMARY KEY)")
        pg.execute("CREATE TABLE bank.moves (time timestamptz, account text, n bigint, amount bigint, PRIMARY KEY (time, account))")
        cloud = cloud_pod.connect()
        cloud.execute("CREATE DATABASE bank")
        address = cloud_pod.http.replace("http", "cnosdb")
        feeds = ["CREATE PUBLICATION p FOR TABLES IN SCHEMA bank", f"CREATE SUBSCRIPTION up ON bank DESTINATIONS ALL '{address}'"]
        with Bank(pods, 3) as bank:
            upgrade_under_writers(pods, bank)
            db = pods[0].connect()
            for statement in feeds:
                db.execute(statement)
            pg.execute(f"CREATE SUBSCRIPTION s CONNECTION '{pods[1].url}' PUBLICATION p")
            eventually(lambda: all(contents(copy, [table]) for copy in (pg, cloud) for table in ("bank.moves", "bank.ledger")))
            bank.go_on()
        self.assertLessEqual(set(bank.acknowledged), Bank.audit(db))
        db.execute("UPDATE bank.moves SET amount = 7 WHERE n < 9; DELETE FROM bank.moves WHERE n < 5; DELETE FROM bank.ledger WHERE n < 5")

        def rows_of(side):
            return contents(side, ["bank.moves"], "time, account, n, amount") + contents(side, ["bank.ledger"])

        for copy in pg, cloud:
            eventually(lambda copy=copy: rows_of(copy), rows_of(db))


class Switch(Plant):
    def test_readers_of_the_last_release_go_on_after_both_clusters_are_upgraded(self):
        self.begin(binary=last_binary())
        self.publish()
        self.add_standby(last_binary())
        for pod in self.standby + self.pods:
            self.change()
            self.wait_for_standby()
            upgrade(pod)
        self.use(self.pods)
        self.switch_with_a_backlog()


main()
