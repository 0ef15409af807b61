"""Queries and formats of sources, with Mosquitto and independent encoders: source_formats.py CNOSDB_BINARY [TEST…]

CNOSDB_SOURCE_KILLS sets how often the node of a Sparkplug source is killed.
"""

import base64
import datetime
import decimal
import gzip
import io
import json
import os
import pathlib
import queue
import random
import re
import uuid

import authorities
import brokers
import cbor2
import fastavro
import msgpack
import psycopg
import pysparkplug as spb
import sources
from clusters import until
from google.protobuf import descriptor_pb2, json_format, message_factory
from paho.mqtt import client as paho
from paho.mqtt import subscribe
from pods import main
from psycopg import errors
from pysparkplug._protobuf import Payload

RECIPES = (pathlib.Path(__file__).resolve().parents[2] / "docs/recipes/devices.md").read_text()
DESCRIPTOR = re.search("descriptor = '(.*?)'", RECIPES)[1]
PUMP = message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(DESCRIPTOR)).file)["plant.Pump"]
MS, NOON = 1_719_828_000_000, datetime.datetime(2024, 7, 1, 12, 0, 0, 500_000, datetime.UTC)
METRICS = "CREATE TABLE t (value DOUBLE, text TEXT, event TEXT, TAGS(group_id, node, device, metric))"


def record(**fields):
    return {"type": "record", "name": "R", "fields": [{"name": name, "type": it} for name, it in fields.items()]}


def avro(schema, value, number=None):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return (b"" if number is None else number.to_bytes(5)) + out.getvalue()


TANK = record(time={"type": "long", "logicalType": "timestamp-millis"}, id="string", level=["null", "double"])
ENCODERS = {
    "gzip": lambda value: gzip.compress(json.dumps(value).encode()),
    "cbor": cbor2.dumps,
    "messagepack": msgpack.dumps,
    "avro": lambda value: avro(TANK, value, 1),
    "protobuf": lambda value: PUMP(**value).SerializeToString(),
    "sparkplug": lambda value: json_format.ParseDict(value, Payload()).SerializeToString(),
}


def session(number):
    return spb.Metric(None, "bdSeq", spb.DataType.INT64, value=number)


def birth(ms, name, number=0):
    return spb.NBirth(MS + ms, 0, (session(number), spb.Metric(MS + ms, name, spb.DataType.INT32, value=0, alias=1))).encode(include_dtypes=True)


def data(ms):
    """Has neither the name of its metric nor the type, which tells the sign."""
    return spb.NData(MS + ms, ms % 256, (spb.Metric(MS + ms, None, spb.DataType.INT32, value=-ms, alias=1),)).encode()


class Formats(sources.Sources):
    maxDiff = None

    @classmethod
    def further_settings(cls):
        authority = authorities.Authority(cls.cluster.folder, "registry")
        cls.registry = authorities.TokenService(cls.cluster.stack, authority)
        cls.registry.pages["/schemas/ids/1"] = json.dumps({"schema": json.dumps(TANK)})
        (keys := cls.cluster.folder / "registry.toml").write_text('bearer_token = "key"')
        return [brokers.connection("plant", cls.mqtt.url), brokers.connection("registry", cls.registry.url, ca_file=authority.file, keys_file=keys)]

    def follow(self, options, query="", connection="mqtt"):
        self.db.execute(f"CREATE SOURCE s FROM '{connection}' INTO t WITH ({options}) {query}")
        until(lambda: self.shown("s")["position"] not in ("", "[]"))

    def decoded(self, message, options):
        return [it for (it,) in self.db.execute(rf"TRY SOURCE ON '\x{message.hex()}' WITH ({options})", prepare=True)]

    def test_each_recipe_of_the_manual_gives_its_rows(self):
        recipes = re.findall(r"```pgsql\n(.*?)```\n\n```text\n(.*?)```\n\n((?:\|[^\n]*\n)+)", RECIPES, re.DOTALL)
        self.assertEqual(len(recipes), RECIPES.count("\n## "))
        for sql, messages, table in recipes:
            name, messages = sql.split()[2], messages.replace("\n ", "").splitlines()
            with self.subTest(name):
                self.db.execute(sql)
                until(lambda name=name: self.shown(name)["position"] not in ("", "[]"))
                encode = next((it for word, it in ENCODERS.items() if f"= {word}" in sql), None)
                for topic, _, text in (line.partition(" ") for line in messages):
                    self.mqtt.send(topic, [encode(json.loads(text)) if encode else text])
                self.wait(name, messages=len(messages))
                self.assertEqual(self.query(f"SELECT error FROM {name}_rejects"), [])
                columns, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
                found = self.db.execute(f"SELECT {', '.join(columns)} FROM {name}").pgresult
                self.assertCountEqual([[(found.get_value(row, at) or b"").decode() for at in range(len(columns))] for row in range(found.ntuples)], rows)

    def test_a_bad_message_is_rejected_alone_and_a_query_that_no_longer_fits_rejects_none(self):
        self.db.execute("CREATE TABLE t (n BIGINT, TAGS(k)); CREATE TABLE scale (k text PRIMARY KEY, factor int); INSERT INTO scale VALUES ('a', 10)")
        self.db.execute("CREATE FUNCTION same(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN n; END'")
        self.kafka.create("joined")
        self.kafka.send("joined", ['{"n": 1}', '{"n": "x"}', "{", '{"m": 1}', None, b'\0\0\0\0\7{"n": 2} {"n": 3}'], key="a")
        query = "SELECT k, same((payload->>'n')::int) * factor AS n FROM message m JOIN scale ON k = m.key"
        self.nodes[0].connect().execute(f"CREATE SOURCE s FROM 'kafka' INTO d.t WITH (topic = joined) AS {query}")
        self.wait(messages=6)
        self.assertEqual((self.numbers(), self.rejects()), ([10, 20, 30], [("0:1", "22P02"), ("0:2", "22P02"), ("0:3", "22000")]))
        self.db.execute("ALTER TABLE scale RENAME factor TO other")
        self.kafka.send("joined", ['{"n": 4}', '{"n": 5}'], key="a", timestamp=MS)
        self.wait(error="factor", rejects=3)
        self.db.execute("ALTER SOURCE s AS SELECT arrived_at AS time, 'it''s' AS k, payload FROM message")
        self.wait(messages=8)
        self.assertEqual(self.numbers(), [4, 5, 10, 20, 30])
        definition = self.shown("s")["definition"]
        self.db.execute(f"DROP SOURCE s; {definition}")
        self.assertEqual(self.shown("s")["definition"], definition)

    def test_a_compacted_topic_keeps_the_last_value_of_each_key(self):
        self.db.execute("CREATE TABLE t (id int PRIMARY KEY, n int)")
        self.kafka.create("states")
        for key, values in ("1", ['{"n": 1}', None, '{"n": 2}', '{"n": 3}']), ("2", ['{"n": 4}', None]), (None, [None]):
            self.kafka.send("states", values, key=key)
        self.follow("topic = states, on_conflict = update, tombstones = delete", "AS SELECT key AS id, payload FROM message", "kafka")
        self.wait(messages=7, rejects=1)
        self.assertEqual(self.query("SELECT * FROM t"), [(1, 3)])

    def read_at_once(self, topic, messages, options="", query=""):
        """Has the source meet all messages in one batch."""
        self.kafka.create(topic)
        self.kafka.send(topic, messages, timestamp=MS)
        self.db.execute(f"CREATE SOURCE s FROM 'kafka' INTO t WITH (topic = {topic}, {options}) {query}")
        until(lambda: (shown := self.shown("s"))["last_error"] or shown["messages"] == str(len(messages)))
        self.assertEqual(self.shown("s")["last_error"], "")

    def test_a_query_that_reads_its_own_table_sees_each_earlier_message(self):
        self.db.execute("CREATE TABLE t (k text PRIMARY KEY, n int); CREATE VIEW v AS SELECT * FROM t")
        self.read_at_once("own", ["1"] * 3, "on_conflict = update", "AS SELECT topic AS k, coalesce(n, 0) + 1 AS n FROM message LEFT JOIN v ON k = topic")
        self.assertEqual(self.numbers(), [3])

    def test_a_join_keeps_the_order_of_documents_and_of_order_by(self):
        self.db.execute("CREATE TABLE t (k int PRIMARY KEY, n int); CREATE TABLE known (id int PRIMARY KEY); INSERT INTO known VALUES (11), (21)")
        query = "AS SELECT n::int / 10 AS k, n FROM message, jsonb_array_elements_text(payload) WITH ORDINALITY item (n, place) LEFT JOIN known ON id = n::int"
        self.read_at_once("ordered", ["[19, 11]", "[28, 29] [21]"], "on_conflict = update", f"{query} ORDER BY place")
        self.assertEqual(self.numbers(), [11, 21])

    def test_a_large_message_is_unpacked_in_from(self):
        self.db.execute("CREATE TABLE t (n int) USING heap")
        messages = [json.dumps({"pad": "x" * 900_000, "all": list(range(2_400))}), '{"all": [2400]}']
        self.read_at_once("large", messages, query="AS SELECT n FROM message, jsonb_array_elements(payload->'all') n")
        self.assertEqual(self.numbers(), list(range(2_401)))

    def test_an_upsert_may_leave_out_a_required_column_and_spell_its_key_otherwise(self):
        self.db.execute("CREATE TABLE t (k interval PRIMARY KEY, a int NOT NULL, n int)")
        messages = ['{"k": "1 day", "a": 1}', '{"k": "24 hours", "a": 2}', '{"k": "1 day", "n": 3}', '{"k": "2 days", "n": 4}']
        self.read_at_once("partial", messages, "on_conflict = update")
        self.assertEqual((self.query("SELECT a, n FROM t"), self.rejects()), ([(2, 3)], [("0:3", "23502")]))

    def test_an_error_of_a_function_rejects_only_its_message(self):
        body = "BEGIN CASE n WHEN 1.25 THEN RETURN n * 100; WHEN 2 THEN RAISE SQLSTATE 'U0001'; WHEN 3 THEN NULL; END CASE; END"
        self.db.execute(f"CREATE TABLE t (n int) USING heap; CREATE FUNCTION f(n numeric) RETURNS numeric LANGUAGE plpgsql AS $${body}$$")
        self.read_at_once("raised", ["2", "3", "4", "1.25"], query="AS SELECT f(payload::numeric) AS n FROM message")
        self.assertEqual((self.numbers(), self.rejects()), ([125], [("0:0", "U0001"), ("0:1", "2F005"), ("0:2", "20000")]))

    def test_relative_times_of_senml_replace_no_row_of_another_message(self):
        self.db.execute("CREATE TABLE t (n DOUBLE, TAGS(name))")
        self.read_at_once("relative", [json.dumps([{"n": "a", "t": -5, "v": n}]) for n in range(3)], "format = senml, names = 'value=n'")
        self.assertEqual(self.numbers(), [0, 1, 2])

    def test_the_time_of_a_batch_is_refused_in_a_key(self):
        self.db.execute("CREATE TABLE t (seen TEXT, TAGS(k))")
        create = "CREATE SOURCE s FROM 'kafka' INTO t WITH (topic = a, enabled = false) AS SELECT {} AS time, now() AS seen FROM message"
        for time in "now()", "coalesce((payload->>'t')::timestamptz, CURRENT_TIMESTAMP)":
            self.assertRaisesRegex(errors.InvalidObjectDefinition, "arrived_at", self.db.execute, create.format(time))
        self.db.execute(create.format("arrived_at"))

    def test_keys_and_headers_arrive_from_each_broker(self):
        self.db.execute("CREATE TABLE t (key text, headers jsonb, payload text) USING heap")
        self.kafka.create("heads")
        self.kafka.send("heads", ["kafka"], key="k", headers={"a": "b", "raw": b"\xff"})
        for is_batched in False, True:
            self.pulsar.client.create_producer("heads", batching_enabled=is_batched).send(b"pulsar", {"a": "b"}, "k")
        properties = paho.Properties(paho.PacketTypes.PUBLISH)
        properties.UserProperty = ("a", "b")
        self.client().publish("heads", "mqtt", 1, True, properties).wait_for_publish()
        for name in "kafka", "pulsar", "mqtt":
            self.db.execute(f"CREATE SOURCE {name} FROM '{name}' INTO t WITH (topic = heads, format = text) AS SELECT key, headers, payload FROM message")
        until(lambda: len(self.query("SELECT 1 FROM t")) == 4 or self.pulsar.nudge("heads"))
        expected = [("k", {"a": "b", "raw": r"\xff"}, "kafka"), (None, {"a": "b"}, "mqtt"), *2 * [("k", {"a": "b"}, "pulsar")]]
        self.assertEqual(self.query("SELECT * FROM t ORDER BY payload"), expected)

    def test_a_source_waits_for_its_registry_and_rejects_what_fits_no_schema(self):
        self.db.execute("CREATE TABLE t (n int) USING heap")
        self.follow("topic = avro, format = avro, schema_registry = registry")
        schema = record(n="int", note=["null", "string"])
        good = avro(schema, {"n": 5}, 2)
        bad = [good[:-1], good + b"\0", avro(schema, {"n": 6}, 3), avro(schema, {"n": 7}, 2**31), b"{}"]
        self.mqtt.send("avro", [good, *bad, good])
        self.wait(error="gives no schema 2", messages=0)
        self.registry.pages.update({"/schemas/ids/2": json.dumps({"schema": json.dumps(schema)}), "/schemas/ids/3": '{"error_code": 40403}'})
        self.wait(messages=7)
        self.assertEqual((self.numbers(), self.rejects("message")), ([5, 5], [(it,) for it in sorted(bad)]))

    def test_a_schema_of_avro_may_refer_to_others_and_need_not_be_a_record(self):
        unit = {"type": "enum", "name": "Unit", "namespace": "plant", "symbols": ["bar", "psi"]}
        pump, alarm = ({**record(**fields), "name": name, "namespace": "plant"} for name, fields in [("Pump", {"unit": "Unit"}), ("Alarm", {"code": "int", "unit": "plant.Unit"})])

        def register(path, schema, *names):
            references = [{"name": f"plant.{name}", "subject": f"of {name}", "version": 1} for name in names]
            self.registry.pages[path] = json.dumps({"schema": json.dumps(schema), "references": references})

        for schema, *names in [unit], [pump, "Unit"], [alarm, "Unit"]:
            register(f"/subjects/of%20{schema['name']}/versions/1", schema, *names)
        register("/schemas/ids/9", ["plant.Pump", "plant.Alarm"], "Pump", "Alarm")
        inlined = [{**pump, "fields": [{"name": "unit", "type": unit}]}, alarm]
        for name, value in ("plant.Pump", {"unit": "psi"}), ("plant.Alarm", {"code": 7, "unit": "bar"}):
            message = avro(inlined, (name, value), 9)
            self.assertEqual(self.decoded(message, "format = avro, schema_registry = registry"), [value])
        self.assertIn("Bearer key", self.registry.requests[-1])
        for schema, value in ("double", 1.5), (["null", "string"], "a"), ({"type": "array", "items": "int"}, [1, 2]):
            self.assertEqual(self.decoded(avro(schema, value), f"format = avro, schema = '{json.dumps(schema)}'"), [value])

    def test_a_primary_host_tells_whether_it_is_online_and_gives_the_flags_of_metrics(self):
        def state():
            return json.loads(subscribe.simple("spBv1.0/STATE/historian", hostname="127.0.0.1", port=self.mqtt.port).payload)

        self.addCleanup(self.mqtt.send, "spBv1.0/STATE/historian", [""], retain=True)
        self.db.execute("CREATE TABLE t (metric text, is_historical bool) USING heap")
        query = "AS SELECT payload->>'metric' AS metric, payload->>'is_historical' AS is_historical FROM message WHERE payload->'is_transient' = 'false'"
        metrics = [{"name": name, "datatype": 4, "long_value": 1, name: True} for name in ("is_transient", "is_historical")]
        for version in "5", "3.1.1":
            self.follow(f"topic = 'spBv1.0/host/#', format = sparkplug, flags = true, primary_host = historian, mqtt_version = '{version}'", query)
            until(lambda: state()["online"])
            born = state()
            self.mqtt.send("spBv1.0/host/NBIRTH/n", [Payload(timestamp=MS, seq=0, metrics=metrics).SerializeToString()])
            self.wait(messages=1)
            self.assertEqual(self.query("DELETE FROM t RETURNING *"), [("is_historical", True)])
            self.db.execute("DROP SOURCE s")
            until(lambda born=born: state() == born | {"online": False})

    def test_binary_values_keep_their_meaning(self):
        common, shown = {1: b"\xff", "n": float("nan"), "u": 2**64 - 1, "l": [None, -0.1]}, {"1": r"\xff", "n": "NaN", "u": 2**64 - 1, "l": [None, -0.1]}
        self.assertEqual(self.decoded(cbor2.dumps(common) + cbor2.dumps([decimal.Decimal("-1.25"), NOON]), "format = cbor"), [shown, [-1.25, "2024-07-01T12:00:00.500000Z"]])
        self.assertEqual(self.decoded(msgpack.dumps([common, NOON], datetime=True), "format = messagepack"), [[shown, "2024-07-01T12:00:00.500Z"]])
        (resolved,) = self.decoded(cbor2.dumps([{-2: "a:", -5: 10}, {0: "b", 2: 1}]), "format = senml")
        self.assertEqual((resolved["name"], resolved["value"]), ("a:b", 11))
        framed = bytes(6) + PUMP(rpm=3).SerializeToString()
        self.assertEqual(self.decoded(framed, f"format = protobuf, message_type = 'plant.Pump', descriptor = '{DESCRIPTOR}'"), [{"id": "", "rpm": 3}])
        schema = record(
            d={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
            m={"type": "map", "values": {"type": "array", "items": ["null", "string", "float"]}},
            e={"type": "enum", "name": "E", "symbols": ["a", "b"]},
            u={"type": "string", "logicalType": "uuid"},
        )
        value = {"d": decimal.Decimal("-1.25"), "m": {"k": [None, "x", 0.1]}, "e": "b", "u": str(uuid.UUID(int=7))}
        (found,) = self.decoded(avro(schema, value), f"format = avro, schema = '{json.dumps(schema)}'")
        self.assertEqual(found, value)

    def test_each_type_of_sparkplug_is_read(self):
        values = {"INT8": -128, "INT16": -2, "INT64": -(2**63), "UINT32": 2**32 - 1, "UINT64": 2**64 - 1, "BOOLEAN": True, "STRING": "é"}
        values |= {"INT16_ARRAY": [-1, 2], "FLOAT_ARRAY": [0.1], "BOOLEAN_ARRAY": [True, False, False] * 3, "STRING_ARRAY": ["a", "b"]}
        metrics = tuple(spb.Metric(MS, name, spb.DataType[name], value=it) for name, it in values.items())
        payload = Payload.FromString(spb.DBirth(MS, 1, metrics).encode(include_dtypes=True))
        member = {"name": "rpm", "datatype": 3, "int_value": 7, "properties": {"keys": ["Quality"], "values": [{"type": 3, "int_value": 192}]}}
        payload.metrics.add(name="set", datatype=16, dataset_value={"columns": ["c"], "types": [1], "rows": [{"elements": [{"int_value": 255}]}]})
        for name in "Motor", "left":
            payload.metrics.add(name=name, datatype=19, template_value={"is_definition": name == "Motor", "metrics": [member]})
        packed = Payload(uuid="SPBV1.0_COMPRESSED", body=gzip.compress(payload.SerializeToString())).SerializeToString()
        found = self.decoded(packed, "format = sparkplug, topic = 'spBv1.0/g/DBIRTH/n/d'")
        self.assertEqual({it["metric"]: it["value"] or it["text"] for it in found}, values | {"set": {"columns": ["c"], "rows": [[-1]]}, "left/rpm": 7})
        self.assertEqual(found[-1]["quality"], 192)

    def test_decoders_refuse_what_is_too_deep_too_large_or_damaged(self):
        for message, options, said in [
            (b"\x81" * 9_999, "format = cbor", "Recursion"),
            (b"\xa1" * 9 + bytes(10), "format = cbor", "a key is"),
            (b"\x91" * 9_999, "format = messagepack", "depth"),
            (b"[" * 9_999, "format = json", "deeply"),
            (gzip.compress(bytes(17 << 20)), "compression = gzip", "16 MiB"),
            (b"\xfe\xff\xff\xff\7\0", f"format = avro, schema = '{json.dumps(record(a={'type': 'array', 'items': 'null'}))}'", "empty items"),
            (b"\0", f"format = avro, schema = '{json.dumps(record(a=['null', 'R']))}'", "schema of Avro"),
        ]:
            self.assertRaisesRegex(psycopg.Error, said, self.decoded, message, options)
        draw, value = random.Random(1), {"time": NOON, "id": "a", "level": 1.5}
        for options, good in {
            "cbor": cbor2.dumps(value),
            "messagepack": msgpack.dumps(value, datetime=True),
            f"avro, schema = '{json.dumps(TANK)}'": avro(TANK, value),
            "sparkplug, topic = 'spBv1.0/g/NBIRTH/n'": birth(0, "a"),
        }.items():
            for at in range(0, len(good), 2):
                try:
                    self.decoded(good[:at] + draw.randbytes(2) + good[at + 2 :], f"format = {options}")
                except psycopg.Error as error:
                    self.assertIsInstance(error, psycopg.DataError)

    def test_queries_that_combine_messages_or_miss_their_table_are_refused(self):
        self.db.execute("CREATE TABLE t (n int) USING heap")
        combining = ["count(*) AS n FROM message", "DISTINCT 1 AS n FROM message", "rank() OVER () AS n FROM message", "n FROM t"]
        combining += [f"1 AS n FROM message {it}" for it in ("LIMIT 1", "ORDER BY rank() OVER ()", "GROUP BY topic", "RIGHT JOIN t ON true", "UNION SELECT 2")]
        for sqlstate, rest in [
            *(("42P17", f") AS SELECT {it}") for it in combining),
            ("42P17", ") AS WITH message AS (SELECT 1) SELECT 1 AS n FROM message"),
            ("42703", ") AS SELECT topic FROM message"),
            ("42701", ") AS SELECT 1 AS n, 2 AS n FROM message"),
            ("22023", ", format = csv) AS SELECT 1 AS n FROM message"),
            *(("22023", f", {it})") for it in ("format = sparkplug", "format = avro", "tombstones = delete", "topic_pattern = b", "start_time = now")),
            ("55000", ", on_conflict = update)"),
        ]:
            with self.subTest(rest), self.assertRaises(errors.lookup(sqlstate)):
                self.db.execute(f"CREATE SOURCE s FROM 'kafka' INTO t WITH (topic = a{rest}")

    def client(self):
        client = paho.Client(paho.CallbackAPIVersion.VERSION2, protocol=paho.MQTTv5)
        client.connect("127.0.0.1", self.mqtt.port)
        client.loop_start()
        self.addCleanup(client.disconnect)
        return client

    def test_sparkplug_asks_for_a_rebirth_and_uses_no_alias_of_another_birth(self):
        client, heard = self.client(), queue.Queue()
        client.on_subscribe = client.on_message = lambda *arguments: heard.put(arguments[2])
        client.subscribe("spBv1.0/life/NCMD/n")
        heard.get(timeout=60)
        self.db.execute(METRICS)
        self.follow("topic = 'spBv1.0/life/#', format = sparkplug")
        self.mqtt.send("spBv1.0/life/NDATA/n", [data(1)])
        (asked,) = spb.NCmd.decode(heard.get(timeout=60).payload).metrics
        self.assertEqual((asked.name, asked.value), ("Node Control/Rebirth", True))
        deaths = [("NDEATH", spb.NDeath(None, session(number)).encode(include_dtypes=True)) for number in (0, 1)]
        steps = [("NBIRTH", birth(2, "old")), ("NBIRTH", birth(4, "new", 1)), ("NDATA", data(3)), deaths[0], ("NDATA", data(5)), deaths[1], ("NDATA", data(6))]
        for kind, message in steps:
            self.mqtt.send(f"spBv1.0/life/{kind}/n", [message])
        self.wait(rejects=3)
        expected = [("old", "birth", 0), ("new", "birth", 0), ("new", "data", -5), ("new", "death", None)]
        self.assertEqual((self.query("SELECT metric, event, value FROM t ORDER BY time"), self.query("SELECT 1 FROM cnosdb_births")), (expected, []))

    def test_sparkplug_loses_no_message_and_knows_its_aliases_after_kills(self):
        self.db.execute(METRICS)
        self.follow("topic = 'spBv1.0/kills/#', format = sparkplug, rebirth = wait")
        self.mqtt.send("spBv1.0/kills/NBIRTH/n", [birth(0, "heat")])
        count = 100 * int(os.environ.get("CNOSDB_SOURCE_KILLS", "2"))
        for first in range(1, count, 100):
            until(lambda first=first: self.query("SELECT count(*) FROM t") == [(first,)])
            self.mqtt.send("spBv1.0/kills/NDATA/n", map(data, range(first, first + 50)))
            self.nodes[0].stop()
            self.mqtt.send("spBv1.0/kills/NDATA/n", map(data, range(first + 50, first + 100)))
            self.nodes[0].start()
            self.db = self.connect(self.nodes[0])
        until(lambda: self.query("SELECT metric, value FROM t ORDER BY time") == [("heat", -n) for n in range(count + 1)])
        version_2 = '{"time_ms":1719828000000,"session":0,"aliases":{"1":"heat"},"types":{"heat":3}}'
        self.assertEqual(self.query("SELECT * FROM cnosdb_births"), [("s", "spBv1.0/kills/NBIRTH/n", version_2)])
        self.db.execute("DROP SOURCE s")
        self.assertEqual((self.rejects(), self.query("SELECT 1 FROM cnosdb_births")), ([], []))


if __name__ == "__main__":
    main()
