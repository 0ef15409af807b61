"""Sources store the messages of Kafka, Pulsar and MQTT: sources.py CNOSDB_BINARY [TEST…]

CNOSDB_SOURCE_KILLS sets how often `Kills` kills a node.
"""

import base64
import datetime
import json
import os
import random
import sys
import threading
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import brokers
import clusters
import confluent_kafka
import pulsar
import scripted_kafka
import scripted_pulsar
from brokers import connection
from clusters import until
from psycopg import errors
from table_rules import TRIGGERED

PASSWORD = "planted_password"
MECHANISMS = {"plain": "PLAIN", "scram256": "SCRAM-SHA-256", "scram512": "SCRAM-SHA-512"}
KEYLESS = "CREATE TABLE {} (time timestamptz NOT NULL, n bigint) USING series"


def numbered(numbers):
    return [json.dumps({"time": 1_700_000_000, "n": n}) for n in numbers]


class Sources(unittest.TestCase):
    node_count = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        stack, folder = cls.cluster.stack, cls.cluster.folder
        cls.kafka, cls.mqtt = brokers.Kafka(stack), brokers.Mosquitto(stack, PASSWORD)
        cls.pulsar, cls.keys = brokers.Pulsar(stack, partitions=2), folder / "keys"
        cls.scripted = scripted_kafka.ScriptedKafka(stack, (cls.mqtt.certificate, cls.mqtt.key), PASSWORD)
        cls.proxied = scripted_pulsar.ScriptedPulsar(stack, (cls.mqtt.certificate, cls.mqtt.key), PASSWORD)
        secure = {"keys_file": cls.keys, "ca_file": cls.mqtt.certificate}
        settings = [connection(name, getattr(cls, name).url) for name in ("kafka", "mqtt", "pulsar")]
        settings += [connection(name, f"kafka://{cls.scripted.address}", sasl=it, **secure) for name, it in MECHANISMS.items()]
        bare = brokers.make_certificate(folder, "bare", extensions=())
        cls.hosted = scripted_kafka.ScriptedKafka(stack, bare, PASSWORD, remote_read_ms=500)
        settings += [
            connection("hosted", f"kafka://{cls.hosted.address}", sasl="PLAIN", keys_file=cls.keys, ca_file=bare[0]),
            connection("namesake", f"kafka://{cls.hosted.address}", sasl="PLAIN", **secure),
            connection("mqtts", cls.mqtt.secure_url, cert_file=cls.mqtt.certificate, key_file=cls.mqtt.key, **secure),
            connection("proxied", cls.proxied.url, **secure),
            connection("untrusted", cls.mqtt.secure_url),
            f'[connections.closed]\nurl = "{cls.kafka.url}"\n[stores.backups]\nurl = "{folder}/backups"\n',
        ]
        settings += cls.further_settings()
        cls.nodes = [cls.cluster.add(settings="".join(settings)) for _ in range(cls.node_count)]

    @classmethod
    def further_settings(cls):
        return []

    def setUp(self):
        self.set_password(PASSWORD)
        self.nodes[0].connect().execute(f"DROP DATABASE IF EXISTS d; CREATE DATABASE d WITH REPLICA {self.node_count}")
        self.db = self.connect(self.nodes[-1])

    def connect(self, node, **options):
        return node.connect(options="-c search_path=d", **options)

    def set_password(self, password):
        self.keys.with_suffix(".new").write_text(f'user = "reader"\npassword = "{password}"\ntoken = "{password}"')
        self.keys.with_suffix(".new").replace(self.keys)

    def query(self, sql):
        return self.db.execute(sql).fetchall()

    def shown(self, name):
        return next(row for row in clusters.rows(self.db, "SHOW SOURCES") if row["source_name"] == name)

    def wait(self, name="s", error="", **wanted):
        def is_so():
            row = self.shown(name)
            return error in row["last_error"] and all(row[key] == str(value) for key, value in wanted.items())

        try:
            until(is_so)
        except AssertionError:
            self.fail(f"{self.shown(name)} instead of {error} {wanted}")

    def rejects(self, columns="position, sqlstate"):
        return sorted(self.query(f"SELECT {columns} FROM s_rejects"))

    def numbers(self, table="t"):
        return sorted(n for (n,) in self.query(f"SELECT n FROM {table}"))

    def read(self, topic, messages, into, options=""):
        """Creates a topic of Kafka and the source `s`, and waits for the messages."""
        self.kafka.create(topic)
        self.kafka.send(topic, messages, timestamp=1_700_000_000_000)
        self.db.execute(f"CREATE SOURCE s FROM 'kafka' INTO {into} WITH (topic = '{topic}', {options})")
        self.wait(messages=len(messages))


class OneNode(Sources):
    def test_a_message_of_line_protocol_is_stored_or_rejected_whole(self):
        messages = ["m,k=a n=1i 1\nm,k=b n=2i 1", "m n=9i 2\nbad", 'm s="open', 'm n=9i" 3', "m n=9i 4\nm n=true 5", None]
        messages += ["\ufeffm n=3i", "m n=4i", b"\xff\0", 'm,new=x n=5i,s="two\nlines" 6']
        self.read("lines", messages + [f"m n={n}i {n + 10}" for n in range(6, 300)], "DATABASE d")
        self.assertEqual(self.numbers("m"), list(range(1, 300)))
        self.assertEqual(self.rejects("position"), [(f"0:{offset}",) for offset in (1, 2, 3, 4, 8)])
        self.assertIn(("lines", b"\xff\0"), self.rejects("topic, message"))
        self.assertEqual(self.query("SELECT count(*) FROM m WHERE time::date = '2023-11-14'"), [(2,)])
        self.wait(state="running", rejects=5, lag=0)
        metrics = urllib.request.Request(self.nodes[0].http + "/metrics", headers={"Authorization": "Basic cm9vdDo="})
        until(lambda: 'source="s"} 304' in urllib.request.urlopen(metrics).read().decode())

    def test_lines_meet_the_checks_and_triggers_of_their_tables(self):
        self.db.execute(f"CREATE TABLE m (n BIGINT CHECK (n > 0), TAGS(k)); {TRIGGERED}")
        self.read("ruled", ["m n=1i 1", "m n=0i 2", "h,k=b n=13i 1", "h,k=b n=2i 1"], "DATABASE d")
        self.assertEqual((self.numbers("m"), self.numbers("h"), self.rejects("sqlstate")), ([1], [1, 2], [("23514",), ("P0001",)]))

    def test_json_meets_the_types_defaults_and_constraints_of_a_table(self):
        self.db.execute(
            "CREATE TABLE t (id int PRIMARY KEY, at timestamptz, price numeric(30, 2) CHECK (price > 0), "
            "note text DEFAULT 'none', doc jsonb, list int[])"
        )
        messages = [
            r'{"ID": 1.0, "at": 1700000000.5, "price": 12345678901234567890.12, "note": "a\t\\.\n", "doc": {"a": 1}}',
            '[{"id": 2, "ts": 1700000000000, "note": null, "skip": 1, "doc": "1"}, {"id": 3, "more": {"list": [1, null]}}]',
            *['{"id": 4} {"id": 1}', '{"id": 5, "price": -1}', '{"id": 6, "other": 1}', '{"id": "id"}', '{"id": 7', "{}"],
        ]
        self.read("json", messages, "t", "names = 'ts=at, skip='")
        expected = [
            (1, "2023-11-14 22:13:20.5+00", "12345678901234567890.12", "a\t\\.\n", {"a": 1}, None),
            (2, "2023-11-14 22:13:20+00", None, None, "1", None),
            (3, None, None, "none", None, [1, None]),
        ]
        self.assertEqual(self.query("SELECT id, at::text, price::text, note, doc, list FROM t ORDER BY id"), expected)
        self.assertEqual([code for _, code in self.rejects()], ["23505", "23514", "42703", "22P02", "22P02", "42703"])

    def test_a_source_that_stops_on_errors_goes_on_once_the_cause_is_gone(self):
        self.db.execute("CREATE TABLE t (time timestamptz NOT NULL, n bigint); SELECT create_hypertable('t', 'time')")
        self.read("csv", ["n;time\r\n1;2024-01-01\r\n"], "t", "format = csv, header, delimiter = ';', on_error = stop")
        self.kafka.send("csv", ['n;note\n2;"a;b"', "n\n3"])
        self.wait(state="failing", error='message 0:1 of "csv"')
        self.db.execute("ALTER TABLE t ADD COLUMN note text")
        self.wait(state="running", messages=3)
        self.assertEqual(self.query("SELECT n, note FROM t ORDER BY n"), [(1, None), (2, "a;b"), (3, None)])

    def test_csv_may_quote_its_nulls_and_a_small_number_is_no_time(self):
        self.db.execute("CREATE TABLE t (at timestamptz, n int, note text) USING heap")
        messages = [' at , n , note\n"1700000000","",""', "at\n45366.4375", "at\n20240315", "at\n20240315103000"]
        self.read("typed", messages, "t", "format = csv, header")
        self.assertEqual(self.query("SELECT at::date::text, n, note FROM t"), [("2023-11-14", None, "")])
        self.assertEqual(self.rejects("sqlstate"), [("22007",)] * 3)

    def test_rows_without_a_time_get_different_ones(self):
        self.db.execute("CREATE TABLE t (time timestamptz, k text DEFAULT 'a', n bigint, PRIMARY KEY (k, time))")
        self.db.execute("SELECT create_hypertable('t', 'time')")
        self.read("timeless", ["n\n" + "\n".join(map(str, range(1500))), "n\n1500"], "t", "format = csv, header")
        self.db.execute("ALTER SOURCE s DISABLE")
        self.db.execute("ALTER SOURCE s ENABLE")
        self.kafka.send("timeless", ["n,time\n1501,", "1502"], timestamp=1_700_000_000_001)
        self.wait(messages=4)
        self.assertEqual((self.numbers(), self.rejects()), (list(range(1502)), [("0:3", "22P04")]))

    def test_a_partition_that_lags_replaces_no_row_of_the_same_millisecond(self):
        self.kafka.create("lagging", 2)
        producer = confluent_kafka.Producer({"bootstrap.servers": self.kafka.addresses, "linger.ms": 1000})
        self.db.execute("CREATE SOURCE s FROM 'kafka' INTO DATABASE d WITH (topic = lagging)")
        for partition in 1, 0:
            for n in range(100):
                producer.produce("lagging", f"t n={2 * n + partition}i", partition=partition, timestamp=1_000 + n)
            producer.flush(60)
            self.wait(messages=200 - 100 * partition)
            self.db.execute("ALTER SOURCE s DISABLE")
            self.db.execute("ALTER SOURCE s ENABLE")
        self.assertEqual(self.numbers(), list(range(200)))

    def test_events_of_debezium_change_rows_in_their_order(self):
        self.db.execute(
            "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, price numeric(9, 2), day date, "
            "at timestamp, doc text NOT NULL)"
        )
        self.db.execute("CREATE TABLE m (n BIGINT, TAGS(k))")
        fields = [
            {"field": "price", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
            {"field": "day", "name": "io.debezium.time.Date"},
            {"field": "at", "name": "io.debezium.time.MicroTimestamp"},
        ]

        unavailable = "__debezium_unavailable_value"

        def event(op, table="t", **row):
            payload = {"op": op, "source": {"table": table}, "before" if op == "d" else "after": row or None}
            schema = {"fields": [{"field": "after", "fields": fields}]}
            return json.dumps({"schema": schema, "payload": payload} if table == "t" else payload)

        messages = [event("r", id=9, doc=""), event("t"), *(event("c", id=n // 2, doc=f"it's {n}") for n in range(6))]
        messages += [event("d", id=0), None, event("c", id=5, doc=None), event("c", id=6, doc=unavailable)]
        messages += [event("u", id=1, price="z8c=", day=-1, at=5, doc=unavailable)]
        changes = enumerate([("c", "a"), ("c", None), ("u", "a"), ("d", None)])
        messages += [event(op, "m", time="2024-01-01T00:00:00Z", k=k, n=n) for n, (op, k) in changes]
        self.read("changes", messages, "DATABASE d", "format = debezium")
        self.assertEqual(self.rejects(), [("0:10", "23502"), ("0:11", "22000")])
        expected = [(1, "-123.45", "1969-12-31", "1970-01-01 00:00:00.000005", "it's 3"), (2, None, None, None, "it's 5")]
        self.assertEqual(self.query("SELECT id, price::text, day::text, at::text, doc FROM t ORDER BY id"), expected)
        self.assertEqual(self.numbers("m"), [2])
        self.kafka.send("changes", [event("c", "m", time=86_400_000_000, k="a", n=7)])
        self.wait(error='unit of "time"')
        self.db.execute("ALTER SOURCE s SET (precision = us)")
        until(lambda: self.query("SELECT n FROM m WHERE time = '1970-01-02'") == [(7,)])

    def test_a_shape_of_debezium_stays_json_unless_text_is_asked_for(self):
        point = {"x": 1.0, "y": 2.0, "wkb": "AQEAAAAAAAAAAADwPwAAAAAAAABA"}
        schema = {"fields": [{"field": "after", "fields": [{"field": "p", "name": "io.debezium.data.geometry.Point"}]}]}
        event = {"op": "c", "source": {"connector": "postgresql"}, "after": {"id": 1, "p": point}}
        for name, option in ("kept", ""), ("written", ", shapes = text"):
            self.db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, p text)")
            self.read(name, [json.dumps({"schema": schema, "payload": event})], name, "format = debezium" + option)
            self.db.execute("DROP SOURCE s")
        self.assertEqual(self.db.execute("SELECT k.p::json, w.p FROM kept k, written w").fetchall(), [(point, "(1,2)")])

    def test_debezium_finds_keys_as_they_are_stored_and_leaves_generated_columns_alone(self):
        self.db.execute(
            "CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE t (a char(4), b timestamptz(0), c numeric(4, 1), d real, "
            "e timestamp, f uuid, g mood, h bytea, i bool, j date, n int, "
            "id int GENERATED ALWAYS AS IDENTITY, twice int GENERATED ALWAYS AS (2 * n) STORED, "
            "PRIMARY KEY (a, b, c, d, e, f, g, h, i, j))"
        )
        rest = {"b": "2024-01-01T00:00:00.7Z", "c": "1.26", "d": 0.1, "e": "2024-01-01T00:00:00.123456789", "twice": 0}
        rest |= {"f": "A" * 32, "g": "ok", "h": "AP8=", "i": True, "j": 19000}
        changes = enumerate([("c", "x   ", 5), ("c", "y   ", 6), ("u", "y   ", 7), ("u", "y   ", 7), ("d", "x   ", 5)])
        events = [{"op": op, "before" if op == "d" else "after": {"a": a, "id": id, "n": n} | rest} for n, (op, a, id) in changes]
        self.read("keys", list(map(json.dumps, events)), "t", "format = debezium")
        self.assertEqual((self.rejects("error"), self.query("SELECT id, n, twice FROM t")), ([], [(7, 3, 6)]))

    def test_large_arrays_that_an_update_has_not_changed_keep_their_items(self):
        self.db.execute("CREATE TABLE t (id int PRIMARY KEY, n int, a bigint[], b date[], c uuid[], d bytea[], e float8[], f jsonb)")
        word = "__debezium_unavailable_value"
        first = {"id": 1, "n": 0, "a": [1], "b": ["2024-01-01"], "c": ["0" * 32], "d": [], "e": [1.5], "f": '{"k": "v"}'}
        unchanged = {"a": list(word.encode()), "b": list(word.encode()), "c": ["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]}
        unchanged |= {"d": [base64.b64encode(word.encode()).decode()], "e": list(map(float, word.encode())), "f": json.dumps({word: word})}
        events = [{"op": "c", "after": first}, {"op": "c", "after": first | {"id": 2, "n": 1}}, {"op": "u", "after": {"id": 1, "n": 1} | unchanged}]
        self.read("toast", list(map(json.dumps, events)), "t", "format = debezium")
        updated, inserted = self.query("SELECT n, a, b, c, d, e, f FROM t ORDER BY id")
        self.assertEqual((self.rejects("error"), updated), ([], inserted))

    def test_the_nearest_key_gets_a_column_and_values_in_an_array_are_not_skipped_in_silence(self):
        self.db.execute("CREATE TABLE t (at timestamptz, state text, n int) USING heap")
        messages = [{"update": {"state": "idle"}, "state": "ON", "n": 1}, {"n": 0, "meta": {"count": 2}, "at": "2024-07-01T12:00:00"}]
        messages += [{"a": {"n": 3}, "b": {"n": 4}}, {"at": 1700000000, "values": [{"n": 5}]}, {"at": "1.7E12", "n": 6, "values": [{}]}]
        self.read("near", list(map(json.dumps, messages)), "t", "names = 'meta.count=n', unknown_keys = ignore, timezone = 'Europe/Berlin'")
        expected = [(None, "ON", 1), ("2024-07-01 10:00:00+00", None, 2), ("2023-11-14 22:13:20+00", None, 6)]
        self.assertEqual(self.query("SELECT at::text, state, n FROM t ORDER BY n"), expected)
        self.assertEqual(self.rejects(), [("0:2", "42701"), ("0:3", "42703")])
        self.assertRaises(errors.InvalidParameterValue, self.db.execute, "ALTER SOURCE s SET (timezone = 'Europe/Bonn')")

    def test_the_head_of_a_schema_registry_and_the_end_of_a_string_of_c_are_skipped(self):
        self.db.execute("CREATE TABLE t (n int) USING heap")
        self.read("framed", [b'\0\0\0\0\xfe{"n": 1}', b'{"n": 2}\0', b"\0\0\0\0\1\2\6"], "t", "format = json")
        self.assertEqual((self.numbers(), self.rejects("position")), ([1, 2], [("0:2",)]))

    def test_filters_of_mqtt_that_overlap_get_a_warning(self):
        self.db.execute("CREATE TABLE t (n int) USING heap")
        self.db.execute("CREATE SOURCE s FROM 'mqtt' INTO t WITH (topic = 'p/+/temp, p/hall, q/#', enabled = false)")
        self.assertEqual(self.db.warnings, [])
        self.db.execute("ALTER SOURCE s SET (topic = 'p/+/temp, p/hall/#')")
        self.assertRegex(str(self.db.warnings), r'twice .* "p/\+/temp" and "p/hall/#"')

    def test_a_message_that_matches_two_filters_of_mqtt_is_stored_once(self):
        self.db.execute("CREATE TABLE t (n int) USING heap; CREATE SOURCE s FROM 'mqtt' INTO t WITH (topic = 'p/+/temp, p/hall/#', format = csv)")
        until(lambda: "hall" in self.shown("s")["position"])
        for topic, messages in ("p/hall/temp", "112"), ("p/hall/wet", "22"), ("p/yard/temp", "23"):
            self.mqtt.send(topic, messages)
        until(lambda: 3 in self.numbers())
        self.assertEqual(self.numbers(), [1, 1, 2, 2, 2, 2, 3])

    def test_a_pattern_finds_whole_names_and_later_topics_are_read_from_their_start(self):
        self.db.execute(KEYLESS.format("t"))
        for n, topic in enumerate(["site.a", "site.b", "site.bb", "site.c"]):
            self.kafka.create(topic)
            self.kafka.send(topic, numbered([n]))
            self.db.execute(r"CREATE SOURCE IF NOT EXISTS s FROM 'kafka' INTO t WITH (topic_pattern = 'site\.[a-z]', start = latest)")
            self.wait(state="running")
        self.db.execute("ALTER SOURCE s ENABLE")
        self.wait(messages=2, lag=0)
        self.assertEqual(self.numbers(), [1, 3])

    def test_expired_offsets_stop_a_source_until_it_may_skip_them(self):
        self.db.execute(KEYLESS.format("t"))
        self.read("expiring", numbered([0]), "t")
        self.db.execute("ALTER SOURCE s DISABLE")
        self.kafka.send("expiring", numbered([1, 2, 3]))
        brokers.results(self.kafka.admin.delete_records([confluent_kafka.TopicPartition("expiring", 0, 3)]))
        self.db.execute("ALTER SOURCE s ENABLE")
        self.wait(state="failing", error="offset 1 of partition 0")
        self.db.execute("ALTER SOURCE s SET (on_gap = 'skip')")
        self.wait(state="running", messages=3)
        self.assertEqual((self.numbers(), self.rejects()), ([0, 3], [("0:1", "22000")]))

    def test_only_committed_transactions_are_stored_after_each_kind_of_login(self):
        broker, draw = self.scripted, random.Random(1)
        for n in range(0, 400, 4):
            producer = draw.randrange(-1, 3)
            broker.append([b"%d" % (n + at) if draw.random() < 0.7 else None for at in range(draw.randint(1, 4))], producer)
            if producer >= 0 and draw.random() < 0.5:
                broker.finish(producer, commits=draw.random() < 0.5)
        for producer in list(broker.open):
            broker.finish(producer, commits=False)
        broker.append([b"1000", None])
        broker.append([b"2000"], producer=7)
        settings = {"bootstrap.servers": broker.address, "group.id": "judge", "enable.auto.commit": False, "log_level": 0}
        settings |= {"security.protocol": "SASL_SSL", "ssl.ca.location": str(self.mqtt.certificate), "check.crcs": True}
        settings |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "reader", "sasl.password": PASSWORD}
        judge, expected = confluent_kafka.Consumer(settings), []
        judge.assign([confluent_kafka.TopicPartition(scripted_kafka.TOPIC, 0, 0)])
        while 1000 not in expected:
            expected.append(int(judge.poll(60).value()))
        judge.close()
        self.set_password(PASSWORD + "?")
        for name in MECHANISMS:
            self.db.execute(f"CREATE TABLE {name} (n int) USING heap")
            self.db.execute(f"CREATE SOURCE {name} FROM '{name}' INTO {name} WITH (topic = scripted, format = csv)")
            self.wait(name, error="28000")
        self.assertNotIn(PASSWORD, str(self.query("SHOW SOURCES")))
        self.set_password(PASSWORD)
        for name in MECHANISMS:
            self.wait(name, state="running", lag=0)
            self.assertEqual(self.numbers(name), expected)

    def test_a_backlog_in_tiered_storage_is_read_from_each_start_of_a_broker_whose_own_certificate_is_trusted(self):
        for n in range(5):
            self.hosted.append([b"%d" % n])
        self.db.execute("CREATE TABLE t (n int) USING heap")
        for name, origin in ("other", "namesake"), ("s", "hosted"):
            self.db.execute(f"CREATE SOURCE {name} FROM '{origin}' INTO t WITH (topic = scripted, format = csv)")
        self.wait("other", error="put the server's own certificate into ca_file")
        self.wait(messages=5)
        self.assertEqual(self.numbers(), list(range(5)))
        starts = {"start_time = '1970-01-01 01:00:01.003+01'": [3, 4], "start_time = '2000-01-01'": [], "start_offsets = '0:4'": [4]}
        for start, expected in starts.items():
            self.db.execute(f"DROP SOURCE s; TRUNCATE t; CREATE SOURCE s FROM 'hosted' INTO t WITH (topic = scripted, format = csv, {start})")
            self.wait(lag=0)
            self.assertEqual(self.numbers(), expected)

    def test_pulsar_starts_at_a_time(self):
        self.pulsar.send("timed", numbered([1]))
        start = datetime.datetime.now(datetime.UTC) + datetime.timedelta(milliseconds=1)
        self.db.execute(f"{KEYLESS.format('t')}; CREATE SOURCE s FROM 'pulsar' INTO t WITH (topic = timed, start_time = '{start}')")
        self.pulsar.send("timed", numbered([2]))
        until(lambda: (self.numbers() and self.shown("s")["position"].count("ledger") == 2) or self.pulsar.nudge("timed"))
        self.assertEqual(self.numbers(), [2])

    def test_a_broker_that_refuses_compression_gets_plain_batches(self):
        self.db.execute("CREATE TABLE t (note text PRIMARY KEY); INSERT INTO t VALUES (repeat('x', 99))")
        self.db.execute("CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'hosted' WITH (topic = 'scripted')")
        until(lambda: any(b'{"note":"%s"}' % (b"x" * 99) in batch for batch in self.hosted.produced))

    def test_mqtt_keeps_messages_for_a_source_that_is_away_and_a_lost_session_is_reported(self):
        self.db.execute("CREATE TABLE t (n BIGINT, TAGS(site, meter))")
        self.db.execute("CREATE SOURCE stranger FROM 'untrusted' INTO t WITH (topic = 'site')")
        self.wait("stranger", error="certificate")
        for name, version in ("mqtts", "5"), ("mqtt", "3.1.1"):
            self.db.execute("DROP SOURCE IF EXISTS s; TRUNCATE t")
            self.mqtt.send(f"{name}/a/1", ["1"], retain=True)
            options = f"topic = '{name}/+/#', topic_columns = 'site, meter', format = csv, columns = n"
            self.db.execute(f"CREATE SOURCE s FROM '{name}' INTO t WITH ({options}, mqtt_version = '{version}')")
            self.wait(messages=1)
            self.db.execute("ALTER SOURCE s DISABLE")
            self.mqtt.send(f"{name}/b/2/x", [str(n) for n in range(50)])
            self.db.execute("ALTER SOURCE s ENABLE")
            counts = "SELECT site, meter, count(DISTINCT n) FROM t GROUP BY 1, 2 ORDER BY 1"
            until(lambda counts=counts: self.query(counts) == [("a", "1", 1), ("b", "2/x", 50)])
        self.mqtt.send("mqtt/c/3", [bytes(17 << 20), "99"])
        until(lambda: 99 in self.numbers())
        self.mqtt.stop()
        self.wait(state="failing")
        self.mqtt.start()
        self.wait(state="running", rejects=2)
        self.assertRegex(str(self.rejects("error")), "lost the session.*more than 16 MiB")
        self.assertEqual(self.db.warnings, [])

    def test_a_further_filter_of_mqtt_brings_only_its_own_retained_messages(self):
        self.db.execute("CREATE TABLE t (n int) USING heap")
        for n in 1, 2:
            self.mqtt.send(f"kept/{n}", [str(n)], retain=True)
        self.db.execute("CREATE SOURCE s FROM 'mqtt' INTO t WITH (topic = 'kept/1', format = csv, mqtt_version = '3.1.1')")
        self.wait(messages=1)
        # Once a later message is stored, the first has been acknowledged.
        self.mqtt.send("kept/1", [""])
        self.wait(messages=2)
        self.db.execute("ALTER SOURCE s SET (topic = 'kept/1, kept/2')")
        until(lambda: 2 in self.numbers())
        self.assertEqual(self.numbers(), [1, 2])

    def test_pulsar_behind_tls_goes_on_within_an_entry_and_between_chunks_in_little_memory(self):
        broker = self.proxied
        broker.append_batch([b"0"])
        broker.append_batch([b"%d" % n for n in range(1, 6_000)])
        for index in range(4):
            broker.append_chunk(b"7000", index)
            broker.append_chunk(b"7111", index)
        judge = pulsar.Client(
            broker.url,
            pulsar.AuthenticationToken(PASSWORD),
            tls_trust_certs_file_path=str(self.mqtt.certificate),
            logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error),
        )
        consumer = judge.subscribe("t", "judge")
        expected = [int(consumer.receive(60_000).data()) for _ in range(6_002)]
        judge.close()
        last_chunk = broker.entries.pop()

        self.db.execute("CREATE TENANT small; ALTER TENANT small SET object_config max_query_memory = '2MiB'")
        self.addCleanup(self.db.execute, "DROP TENANT small")
        self.db = self.nodes[0].connect(dbname="small")
        self.db.execute("CREATE TABLE t (n int CONSTRAINT halt CHECK (n <> 5000)) USING heap")
        self.set_password(PASSWORD + "?")
        self.db.execute("CREATE SOURCE s FROM 'proxied' INTO t WITH (topic = t, format = csv, on_error = stop)")
        self.wait(error="28000")
        self.set_password(PASSWORD)
        self.wait(error="message 7:1:4999")
        self.assertGreater(len(self.numbers()), 1)
        self.db.execute("ALTER TABLE t DROP CONSTRAINT halt")
        self.wait(messages=6_001)
        until(lambda: broker.acknowledged == 3)
        self.db.execute("ALTER SOURCE s DISABLE")
        broker.entries.append(last_chunk)
        self.db.execute("ALTER SOURCE s ENABLE")
        until(lambda: broker.acknowledged == len(broker.entries))
        self.assertEqual(self.numbers(), expected)

    def test_pulsar_is_read_in_each_codec_in_batches_and_in_chunks(self):
        self.db.execute(KEYLESS.format("t"))
        self.pulsar.send("codecs", numbered([0]) + ["bad"])
        self.db.execute("CREATE SOURCE s FROM 'pulsar' INTO t WITH (topic = codecs)")
        for step, codec in enumerate(pulsar.CompressionType.__members__.values()):
            messages = numbered(range(1 + 50 * step, 51 + 50 * step))
            self.pulsar.send("codecs", messages, compression_type=codec, batching_enabled=True)
        self.pulsar.send("codecs", [" " * (6 << 20) + '{"n": 251}'], chunking_enabled=True)
        until(lambda: len(self.numbers()) >= 252 or self.pulsar.nudge("codecs"))
        # A new subscription gets again what the broker has kept.
        self.db.execute("ALTER SOURCE s SET (client_id = 'again')")
        self.pulsar.send("codecs", numbered([252]))
        until(lambda: 252 in self.numbers() or self.pulsar.nudge("codecs"))
        self.assertEqual(self.rejects("message"), [(b"bad",)])
        self.assertEqual(self.numbers(), list(range(253)))
        # To the source, this looks like a broker that numbers its ledgers anew.
        self.db.execute("ALTER SOURCE s DISABLE")
        ahead = {topic: {"ledger": 999, "entry": 0, "latest_ms": 1} for topic in json.loads(self.shown("s")["position"])["@broker"]}
        self.db.execute("UPDATE cnosdb_sources SET position = %s", [json.dumps(ahead)])
        self.db.execute("ALTER SOURCE s ENABLE")
        until(lambda: "before the position" in self.shown("s")["last_error"] or self.pulsar.nudge("codecs"))
        self.db.execute("DROP SOURCE s")

    def test_a_restored_database_goes_on_from_the_position_of_its_rows(self):
        self.db.execute(KEYLESS.format("t"))
        self.read("restored", numbered([0, 1]), "t")
        self.db.execute("BACKUP DATABASE d TO 'backups'")
        self.kafka.send("restored", numbered([2]))
        self.wait(messages=3)
        definition = self.shown("s")["definition"]
        self.assertIn(definition, "".join(row[0] for row in self.query("SHOW DDL")))
        self.nodes[0].connect().execute("DROP DATABASE d; RESTORE DATABASE d FROM 'backups'")
        self.db.execute(definition)
        self.wait(messages=3)
        self.assertEqual(self.numbers(), [0, 1, 2])

    def test_wrong_definitions_and_missing_rights_are_refused(self):
        self.db.execute(KEYLESS.format("t") + "; CREATE USER u; ALTER TENANT cnosdb ADD USER u AS owner")
        user = self.connect(self.nodes[0], user="u")
        for sqlstate, rest in [
            ("42704", "'closed' INTO t WITH (topic = a)"),
            ("22023", f"'{self.kafka.url}' INTO t WITH (topic = a)"),
            ("22023", "'kafka' INTO t"),
            ("22023", "'kafka' INTO t WITH (topic = a, password = 'x')"),
            ("22023", "'kafka' INTO DATABASE d WITH (topic = a, format = json)"),
            ("22023", "'mqtt' INTO t WITH (topic = 'a/#/b')"),
            ("22023", "'mqtt' INTO t WITH (topic = '+/+', topic_columns = n)"),
            ("42703", "'mqtt' INTO t WITH (topic = '+', topic_columns = x)"),
            ("42501", "'mqtt' INTO t WITH (topic = a, client_id = other)"),
            ("42P01", "'kafka' INTO none WITH (topic = a)"),
            ("55000", "'kafka' INTO t WITH (topic = a, format = debezium)"),
        ]:
            self.assertRaises(errors.lookup(sqlstate), user.execute, f"CREATE SOURCE s FROM {rest}")
        self.kafka.create("rights")
        create = "CREATE SOURCE s FROM 'kafka' INTO t WITH (topic = rights)"
        user.execute(f"BEGIN; {create}; ROLLBACK; {create}")
        self.assertRaises(errors.DuplicateObject, user.execute, create)
        self.wait(state="running", owner="u")
        self.db.execute("ALTER TENANT cnosdb SET USER u AS member")
        self.kafka.send("rights", numbered([1]))
        self.wait(error="42501", messages=0)
        self.db.execute("GRANT USAGE ON SCHEMA d TO u")
        for statement in create, "ALTER SOURCE s DISABLE", "DROP SOURCE s":
            self.assertRaises(errors.InsufficientPrivilege, user.execute, statement)
        self.db.execute("ALTER SOURCE s ENABLE")
        self.wait(owner="root", messages=1)


class Kills(Sources):
    """Nodes die while they store. Tables without a key show each message that is stored twice."""

    def strike(self, _step):
        self.nodes[0].stop()
        self.nodes[0].start()
        self.db = self.connect(self.nodes[0])

    def catch_up(self, name, count):
        """Waits as long as messages arrive."""

        def stored():
            return self.query(f"SELECT count(DISTINCT n) FROM {name}")[0][0]

        while (before := stored()) < count:
            try:
                until(lambda before=before: stored() > before or self.pulsar.nudge("kills"))
            except AssertionError:
                self.fail(f"{before} of {count} messages: {self.shown(name)}")

    def test_no_message_is_lost_and_only_mqtt_repeats_any(self):
        names, kills, count = ["kafka", "pulsar", "mqtt"], int(os.environ.get("CNOSDB_SOURCE_KILLS", "3")), 0
        self.kafka.create("kills", 4)
        for name in names:
            self.db.execute(f"{KEYLESS.format(name)}; CREATE SOURCE {name} FROM '{name}' INTO {name} WITH (topic = kills)")
            self.wait(name, state="running")
        draw, done = random.Random(1), threading.Event()

        def produce():
            nonlocal count
            while not done.wait(0.1):
                for name in names:
                    getattr(self, name).send("kills", numbered(range(count, count + 10)))
                count += 10

        producer = self.enterContext(ThreadPoolExecutor(1)).submit(produce)
        self.addCleanup(done.set)
        for step in range(kills):
            name = draw.choice(names)
            before = self.shown(name)["messages"]
            until(lambda name=name, before=before: self.shown(name)["messages"] not in (before, "") or producer.done())
            done.wait(draw.random() / 4)
            self.strike(step)
        done.set()
        producer.result()
        for name in names:
            self.catch_up(name, count)
            print(f"{name}: {count} messages, {len(self.numbers(name)) - count} repeated after {kills} kills")
        self.assertEqual([len(self.numbers(name)) for name in names[:2]], [count, count])


class ThreeNodes(Kills):
    node_count = 3

    def strike(self, step):
        """The node of a source dies and returns at once, or later, or wakes up after another has taken over."""
        until(lambda: self.shown("kafka")["node_id"])
        victim = self.nodes[int(self.shown("kafka")["node_id"]) - 1]
        self.db = self.connect(self.nodes[victim.number % 3])

        def has_moved():
            return self.shown("kafka")["node_id"] not in ("", str(victim.number))

        if step % 10 == 1:
            with victim.paused():
                return until(has_moved)
        victim.stop()
        if step % 10 == 0:
            until(has_moved)
        return victim.start()


if __name__ == "__main__":
    if not unittest.main(argv=[sys.argv[0], *sys.argv[2:]], exit=False).result.wasSuccessful():
        sys.exit(1)
    print("ok")
