"""Bad metrics, other types and changing topics cost no other messages: fleet_brokers.py CNOSDB_BINARY [TEST…]

CNOSDB_FLEET_NODES sets the number of nodes.
"""

import base64
import itertools
import os
import re
import time
from struct import pack, unpack_from

import brokers
import psycopg
import scripted_kafka as kafka
import sources
from clusters import until
from google.protobuf import descriptor_pb2
from pods import main
from pysparkplug._protobuf import Payload

NOW_MS, HOUR_MS = int(time.time()) * 1_000, 3_600_000
MESSAGE_TOO_LARGE, UNSUPPORTED_CODEC = 10, 76


def compact(*items):
    """An array in a flexible version of a response."""
    return bytes([len(items) + 1]) + b"".join(items)


def compact_string(text):
    return bytes([len(text) + 1]) + text.encode()


class ChangingTopic(kafka.Handler):
    """Gives the scripted topic an id, more partitions to write to, and a largest batch."""

    def answer(self, key, version, body):
        broker, topic = self.server, kafka.string(kafka.TOPIC)
        if key == kafka.VERSIONS:
            return bytes(2) + kafka.array(*(pack(">hhh", api, 0, top) for api, top in (kafka.KNOWN | {kafka.METADATA: 11}).items()))
        if key == kafka.METADATA:
            one = pack(">i", 1)
            node = one + compact_string("127.0.0.1") + pack(">i", broker.server_address[1]) + bytes(2)
            partitions = (pack(">hiii", 0, index, 1, 0) + 2 * compact(one) + compact() + b"\0" for index in range(broker.partitions))
            described = bytes(2) + compact_string(kafka.TOPIC) + broker.topic_id.to_bytes(16) + b"\0" + compact(*partitions) + bytes(5)
            return bytes(5) + compact(node) + b"\0" + one + compact(described) + b"\0"
        if key == kafka.PRODUCE:
            at = body.index(topic) + len(topic)
            (index,), batch = unpack_from(">i", body, at + 4), body[at + 12 :]
            code = UNSUPPORTED_CODEC if batch[22] & 7 else MESSAGE_TOO_LARGE if len(batch) > 2_000 else 0
            broker.produced += [] if code else [(index, int(n)) for n in re.findall(rb" n=(\d+)i", batch)]
            return kafka.array(topic + kafka.array(pack(">ihqq", index, code, 0, -1))) + bytes(4)
        return super().answer(key, version, body)


def metric(name, alias, value, ms):
    return {"name": name, "alias": alias, "datatype": 4, "long_value": value, "timestamp": NOW_MS + ms}


class Brokers(sources.Sources):
    node_count = int(os.environ.get("CNOSDB_FLEET_NODES", "1"))

    @classmethod
    def further_settings(cls):
        cls.topic = kafka.ScriptedKafka(cls.cluster.stack, (cls.mqtt.certificate, cls.mqtt.key), sources.PASSWORD)
        cls.topic.RequestHandlerClass, cls.topic.topic_id = ChangingTopic, 1
        return [brokers.connection("changing", f"kafka://{cls.topic.address}", sasl="PLAIN", keys_file=cls.keys, ca_file=cls.mqtt.certificate)]

    def create_topic(self, numbers=()):
        with self.topic.grown:
            self.topic.topic_id += 1
            self.topic.batches, self.topic.produced, self.topic.end, self.topic.partitions = [], [], 0, 1
            for message in sources.numbered(numbers):
                self.topic.append([message.encode()])

    def test_a_topic_that_is_created_again_is_never_read_at_the_old_offset(self):
        self.create_topic(range(10))
        self.db.execute(sources.KEYLESS.format("t"))
        self.db.execute("CREATE SOURCE s FROM 'changing' INTO t WITH (topic = scripted, on_gap = stop)")
        self.wait(messages=10)
        self.create_topic(range(10, 40))
        self.wait(error="created again")
        self.assertEqual(self.numbers(), list(range(10)))
        self.db.execute("ALTER SOURCE s SET (on_gap = 'skip')")
        until(lambda: 39 in self.numbers())
        self.create_topic(range(40, 80))
        until(lambda: 79 in self.numbers())
        self.assertEqual(self.numbers(), list(range(80)))

    def subscribe(self):
        self.create_topic()
        self.db.execute("CREATE TABLE t (n BIGINT, note STRING, TAGS(k))")
        self.db.execute("CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'changing' WITH (topic = 'scripted', format = 'line_protocol')")

    def test_a_subscription_halves_its_batches_and_rejects_only_what_never_fits(self):
        self.subscribe()
        note = "CASE n WHEN 7 THEN repeat('x', 3000) END"
        self.db.execute(f"INSERT INTO t (time, k, n, note) SELECT to_timestamp(n), 'a', n, {note} FROM generate_series(0, 299) g(n)")
        until(lambda: (0, 299) in self.topic.produced)
        self.assertEqual([n for _, n in self.topic.produced[:299]], [n for n in range(300) if n != 7])
        until(lambda: self.query("SELECT 1 FROM cluster_schema.problems WHERE kind = 'rejects'"))
        self.assertIn("max.message.bytes", self.query("SELECT error FROM cnosdb_changes_rejects")[0][0])

    def test_a_subscription_uses_added_partitions(self):
        self.subscribe()
        numbers = itertools.count()

        def reaches_all():
            self.db.execute("INSERT INTO t (time, k, n) VALUES (now(), %s, 1)", [str(next(numbers))])
            return len({index for index, _ in self.topic.produced}) == self.topic.partitions

        until(reaches_all)
        self.topic.partitions = 3
        until(reaches_all)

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
