"""Large outages, many rules, and a store without conditional writes: fleet_alerts.py CNOSDB_BINARY [TEST…]"""

import logging
import sys
import threading
import unittest

import boto3
import node
import stores
from alerts import Inbox, receiver
from clusters import until
from moto.server import DomainDispatcherApplication, create_backend_app
from pods import main
from werkzeug.serving import make_server


class Alerts(unittest.TestCase):
    def start(self, settings=""):
        self.chat, self.ops = Inbox(self), Inbox(self)
        settings += receiver("chat", "webhook", self.chat.url) + receiver("ops", "alertmanager", self.ops.url)
        self.node = self.enterContext(node.started(sys.argv[1], settings))
        self.db = self.enterContext(self.node.connect())

    def problems(self):
        return [detail for (detail,) in self.db.execute("SELECT detail FROM cluster_schema.problems WHERE kind = 'alert'")]

    def test_an_outage_of_1001_hosts_fires_for_each(self):
        self.start()
        self.node.post(204, "/write?db=public", "\n".join(f"up,station={n} value=0" for n in range(1_001)))
        self.db.execute("CREATE ALERT down EVERY '1s' NOTIFY chat AS PROMQL 'up == 0'")
        until(lambda: self.chat.messages or self.problems())
        self.assertEqual(len(set(self.chat.events())), 1_001)

    def test_beyond_the_limit_the_rest_is_counted_and_nothing_resolves_falsely(self):
        self.start("[query]\nmemory_bytes = 32000000\n")
        self.db.execute("CREATE TABLE down (station text PRIMARY KEY); INSERT INTO down VALUES ('z')")
        self.db.execute("CREATE ALERT down EVERY '2s' NOTIFY chat, ops AS SELECT station FROM down")
        until(lambda: self.chat.messages)
        self.db.execute("INSERT INTO down SELECT n::text FROM generate_series(1, 2499) t(n)")
        until(self.problems)
        self.assertIn("1500 results", self.problems()[0])
        self.assertEqual([status for _, status in set(self.chat.events())], ["firing"] * 1_000)
        self.assertEqual(self.chat.messages[-1]["truncatedAlerts"], 1_500)
        self.assertEqual([it["annotations"] for it in self.ops.messages[-1]], [{"truncated_alerts": "1500"}] * 1_000)
        self.db.execute("DELETE FROM down WHERE station <> '999'")
        until(lambda: not self.problems())
        self.assertEqual([name for name, status in dict(self.chat.events()).items() if status == "firing"], ["999"])

    def test_a_tenant_has_more_than_1000_rules(self):
        self.start()
        for first in range(0, 1_050, 50):
            self.db.execute(";".join(f"CREATE RULE r{n} EVERY '3000 days' AS PROMQL 'up'" for n in range(first, first + 50)))
        self.assertEqual(len(self.db.execute("SHOW SCHEDULES").fetchall()), 1_050)


class Stores(unittest.TestCase):
    def test_a_store_that_ignores_conditions_has_one_backup_at_a_time(self):
        moto, rivals = DomainDispatcherApplication(create_backend_app), []
        logging.getLogger("werkzeug").setLevel(logging.ERROR)

        def serve(request, respond):
            # The write of a rival arrives just before the backup reads its own lease back.
            if rivals and request["REQUEST_METHOD"] == "GET" and request["PATH_INFO"].endswith("/leases/2"):
                key = request["PATH_INFO"].removeprefix("/bucket/")
                stores.client(boto3, store.port).put_object(Bucket="bucket", Key=key, Body=rivals.pop())
            return moto({name: it for name, it in request.items() if name != "HTTP_IF_NONE_MATCH"}, respond)

        store = make_server("127.0.0.1", 0, serve, threaded=True)
        threading.Thread(target=store.serve_forever, daemon=True).start()
        self.addCleanup(store.shutdown)
        stores.client(boto3, store.port).create_bucket(Bucket="bucket")
        endpoint = f"http://127.0.0.1:{store.port}"
        server = self.enterContext(node.started(sys.argv[1], f"[files]\nurls = ['s3://bucket/']\nendpoints = ['{endpoint}']"))
        db = self.enterContext(server.connect())
        backup = f"BACKUP DATABASE public TO 's3://bucket/b/' CONNECTION = ({stores.KEYS} endpoint_url = '{endpoint}')"
        db.execute(backup)
        rivals.append(b"held rival 0\n")
        self.assertEqual(node.refusal(db, backup), "55P03")


if __name__ == "__main__":
    main()
