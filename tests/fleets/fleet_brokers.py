"""Bad metrics and other types cost no other messages: fleet_brokers.py CNOSDB_BINARY [TEST…]

CNOSDB_FLEET_NODES sets the number of nodes.
"""

import base64
import itertools
import os
import time

import psycopg
import sources
from clusters import until
from google.protobuf import descriptor_pb2
from pods import main
from pysparkplug._protobuf import Payload

NOW_MS, HOUR_MS = int(time.time()) * 1_000, 3_600_000


def metric(name, alias, value, ms):
    return {"name": name, "alias": alias, "datatype": 4, "long_value": value, "timestamp": NOW_MS + ms}


class Brokers(sources.Sources):
    node_count = int(os.environ.get("CNOSDB_FLEET_NODES", "1"))

    def test_a_protobuf_message_of_another_type_is_rejected(self):
        fields = [{"name": "n", "number": 1, "type": "TYPE_INT32", "label": "LABEL_OPTIONAL"}]
        types = [{"name": "Pump", "field": fields, "nested_type": [{"name": "Part", "field": fields}]}, {"name": "Alarm", "field": fields}]
        descriptor = base64.b64encode(descriptor_pb2.FileDescriptorSet(file=[{"name": "p", "message_type": types}]).SerializeToString()).decode()
        paths = {"Pump": "00", "Alarm": "0202", "Pump.Part": "040000"}
        for wanted, sent in itertools.product(paths, paths):
            trial = rf"TRY SOURCE ON '\x0000000001{paths[sent]}0807' WITH (format = protobuf, message_type = '{wanted}', descriptor = '{descriptor}')"
            if wanted == sent:
                self.assertEqual(self.query(trial), [({"n": 7},)])
            else:
                self.assertRaisesRegex(psycopg.DataError, f"is {sent}, not {wanted}", self.query, trial)

    def test_a_descriptor_may_order_its_types_unlike_the_senders_schema(self):
        def message(name, kind):
            return {"name": name, "field": [{"name": "n", "number": 1, "type": kind, "label": "LABEL_OPTIONAL"}]}

        file = {"name": "p", "message_type": [message("Alarm", "TYPE_STRING"), message("Pump", "TYPE_INT32")]}
        descriptor = base64.b64encode(descriptor_pb2.FileDescriptorSet(file=[file]).SerializeToString()).decode()
        trial = rf"TRY SOURCE ON '\x0000000001000807' WITH (format = protobuf, message_type = 'Pump', descriptor = '{descriptor}')"
        self.assertEqual(self.query(trial), [({"n": 7},)])

    def follow_sparkplug(self):
        self.sent_count = 0
        self.db.execute("ALTER DATABASE d SET TTL '30d'")
        self.db.execute("CREATE TABLE t (value DOUBLE, text TEXT, event TEXT, TAGS(group_id, node, device, metric))")
        self.db.execute(f"CREATE SOURCE s FROM 'mqtt' INTO t WITH (topic = 'spBv1.0/{self.id()}/#', format = sparkplug, rebirth = wait)")
        until(lambda: self.shown("s")["position"] not in ("", "[]"))

    def publish(self, kind, ms, sequence, *metrics):
        """Returns the newest value of each metric afterwards."""
        payload = Payload(timestamp=NOW_MS + ms, seq=sequence, metrics=metrics).SerializeToString()
        self.mqtt.send(f"spBv1.0/{self.id()}/{kind}/n" + "/d" * kind.startswith("D"), [payload])
        self.sent_count += 1
        self.wait(messages=self.sent_count)
        return dict(self.query("SELECT metric, value FROM t ORDER BY time"))

    def test_a_birth_after_a_death_gives_an_unchanged_metric_its_value_again(self):
        self.follow_sparkplug()
        unchanged = metric("a", 1, 5, -HOUR_MS)
        for kind, ms in ("DBIRTH", -9), ("DDEATH", -8), ("DBIRTH", -7):
            self.publish(kind, ms, None, unchanged)
        stored = self.query(f"SELECT round(extract(epoch FROM time) * 1000) - {NOW_MS}, value FROM t ORDER BY time")
        self.assertEqual(stored, [(-HOUR_MS, 5), (-8, None), (-7, 5)])
        # These arrive late, so a node's death gets a later time than all of them.
        self.assertEqual(self.publish("NDEATH", -6, None), {"a": None})
        self.assertEqual(self.publish("DBIRTH", -5, None, unchanged), {"a": 5})
        self.assertEqual(self.publish("DDATA", -4, None, metric(None, 1, 6, -4)), {"a": 6})
        self.assertEqual(self.publish("DDEATH", -3, None), {"a": None})

    def test_an_old_or_bad_metric_costs_no_other(self):
        self.follow_sparkplug()
        never, expired_ms = metric("never", 3, 2**63 - 1, 0) | {"datatype": 13}, -1_000 * HOUR_MS
        self.assertEqual(self.publish("NBIRTH", 0, 0, metric("a", 1, 1, 0), never, metric("set", 2, 2, expired_ms)), {"a": 1, "set": 2})
        self.assertIn('"never"', self.rejects("error")[0][0])
        self.assertEqual(self.publish("NDATA", 1, 1, metric(None, 2, 9, expired_ms), metric(None, 1, 3, 1)), {"a": 3, "set": 2})
        self.publish("NBIRTH", 2, 0, metric("a", 1, 4, 2), metric("b", 1, 5, 2), metric("set", 2, 2, 2))
        self.assertEqual(self.publish("NDATA", 3, 1, metric(None, 1, 9, 3), metric(None, 2, 6, 3)), {"a": 4, "b": 5, "set": 6})
        self.assertEqual(len(self.rejects()), 4)

    def test_data_from_before_the_birth_is_trusted_only_in_an_unbroken_sequence(self):
        self.follow_sparkplug()
        self.publish("NBIRTH", 0, 0, metric("a", 1, 0, 0))
        for sequence in 1, 2, 7, 8:
            self.publish("NDATA", sequence - HOUR_MS, sequence, metric(None, 1, sequence, sequence - HOUR_MS))
        self.assertEqual((self.query("SELECT value FROM t ORDER BY 1"), len(self.rejects())), ([(0,), (1,), (2,)], 2))


if __name__ == "__main__":
    main()
