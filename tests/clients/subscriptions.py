"""Subscriptions send changes to CnosDB, InfluxDB, Kafka and Pulsar: subscriptions.py CNOSDB_BINARY [TEST…]

`make test-all` runs the class Quick. CNOSDB_FEED_KILLS sets how often `Kills` kills a node (10).
CNOSDB_FEED_CUTS sets the length of a backlog (1,200); beyond 11,000 the log merges its cuts.
"""

import contextlib
import datetime
import itertools
import json
import os
import pathlib
import random
import sys
import tempfile
import unittest
from urllib.parse import urlsplit

import brokers
import clusters
import confluent_kafka
import feed_kit
import pulsar
import requests
import servers
import zstandard
from authorities import Authority
from feed_kit import (
    HYPERTABLE,
    SESSION,
    TABLES,
    TYPED,
    TYPES,
    Relay,
    change,
    contents,
    create_tables,
    eventually,
)
from node import refusal

FIXTURE = pathlib.Path(__file__).parent / "fixtures/changes_v1.bin"
COLUMNS = "time, k, n, s"
MARKS = itertools.count()
RETAIN = "SELECT add_retention_policy('{}', INTERVAL '7 days', schedule_interval => INTERVAL '1 second')"


def bulk(table, first, count, start="2023-12-18"):
    """Returns an INSERT of rows a second apart, which compress badly."""
    values = f"timestamptz '{start}' + i * interval '1 second', 'k' || i % 7, i, md5(i::text)"
    return f"INSERT INTO {table} ({COLUMNS}) SELECT {values} FROM generate_series({first}, {first + count - 1}) i"


class Servers(unittest.TestCase):
    node_count, settings, seconds = 1, "", 60

    @classmethod
    def setUpClass(cls):
        cloud = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.cloud_node = cloud.add(settings=f'[stores.backups]\nurl = "{cloud.folder}/backups"\n')
        cls.stack, cls.relay = cloud.stack, Relay(cloud.stack, lambda: [cls.cloud_node.http])
        cls.kafka, keys = brokers.Kafka(cls.stack), cloud.folder / "keys"
        cls.cloud_node.connect().execute("CREATE USER edge PASSWORD 'secret'; GRANT owner TO edge")
        keys.write_text('user = "edge"\npassword = "secret"')
        cls.connections = brokers.connection("cloud", f"cnosdb://127.0.0.1:{cls.relay.port}", keys_file=keys)
        cls.connections += brokers.connection("bus", cls.kafka.url) + f'[connections.closed]\nurl = "{cls.kafka.url}"\n'
        edge = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        store = f'[stores.backups]\nurl = "{edge.folder}/backups"\n'
        cls.nodes = [edge.add(settings=cls.connections + store + cls.settings) for _ in range(cls.node_count)]

    def setUp(self):
        self.nodes[0].connect().execute("DROP DATABASE IF EXISTS d")
        self.nodes[0].connect().execute(f"CREATE DATABASE d WITH SHARD 2 REPLICA {self.node_count}")
        self.cloud_node.connect().execute("DROP DATABASE IF EXISTS d; CREATE DATABASE d")
        self.connect()

    def connect(self):
        self.db, self.cloud = (node.connect(options=SESSION) for node in (self.nodes[-1], self.cloud_node))

    @contextlib.contextmanager
    def disabled(self):
        self.db.execute("ALTER SUBSCRIPTION up ON d DISABLE")
        yield
        self.db.execute("ALTER SUBSCRIPTION up ON d ENABLE")

    def drain(self):
        """Waits until all changes and copies so far have arrived."""
        self.db.execute("CREATE TABLE IF NOT EXISTS marks (n int PRIMARY KEY)")
        for _ in range(2):
            self.db.execute(f"INSERT INTO marks VALUES ({(mark := next(MARKS))})")
            self.wait(lambda mark=mark: bool(contents(self.cloud, ["marks"], where=f"n = {mark}")))
            self.wait(lambda: self.shown()["state"], "running")

    def numbers(self, table):
        return [n for (n,) in self.cloud.execute(f"SELECT n FROM {table} ORDER BY n", prepare=False)]

    def rejects(self):
        return str(list(contents(self.cloud, ["cnosdb_changes_rejects"], "topic, error")))

    def subscribe(self, rest="'cloud' WITH (tags = 'site=a')"):
        self.db.execute(f"CREATE SUBSCRIPTION up ON d DESTINATIONS ALL {rest}")

    def shown(self):
        return clusters.rows(self.db, "SHOW SUBSCRIPTIONS ON d")[0]

    def wait(self, ask, wanted=True):
        eventually(ask, wanted, lambda: (self.shown(), list(contents(self.cloud, ["cnosdb_changes_rejects"]))[:3]), self.seconds)

    def wait_for_error(self, text):
        self.wait(lambda: text in self.shown()["last_error"])

    def assert_arrives(self, tables=TABLES, columns=COLUMNS, where="true"):
        self.wait(lambda: contents(self.cloud, tables, columns, where), contents(self.db, tables, columns))

    def consume(self, topic, count, partitions=1):
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.kafka.addresses, "group.id": "g", "check.crcs": True})
        self.addCleanup(consumer.close)
        consumer.assign([confluent_kafka.TopicPartition(topic, index, 0) for index in range(partitions)])
        messages = consumer.consume(count, 60)
        self.assertEqual(len(messages), count, self.shown())
        return messages


class Quick(Servers):
    def test_tables_of_every_kind_arrive_once_although_answers_are_lost(self):
        create_tables(self.db)
        change(self.db, 1, 10)
        self.subscribe()
        self.assert_arrives()
        self.relay.answers_to_lose = 2
        change(self.db, 2, 40)
        self.assert_arrives()

    def test_a_copy_and_a_backlog_pass_a_proxy_that_refuses_large_bodies(self):
        proxy = feed_kit.nginx(self.stack, self.cloud_node.http, 40_000)
        create_tables(self.db)
        self.db.execute(bulk("keyless", 0, 4_000))
        self.subscribe(f"'cnosdb://{proxy}'")
        self.assert_arrives(["keyless"])
        with self.disabled():
            self.db.execute(bulk("keyless", 4_000, 4_000))
        self.assert_arrives(["keyless"])
        self.assertIn("413", self.shown()["last_warning"])

    def test_lines_pass_a_proxy_that_refuses_large_bodies_and_a_line_beyond_its_limit_is_rejected(self):
        proxy = feed_kit.nginx(self.stack, self.cloud_node.http, 40_000)
        create_tables(self.db)
        self.db.execute(bulk("series", 0, 2_000))
        self.db.execute("INSERT INTO series VALUES ('2023-12-18', 'long', -1, repeat('x', 50000))")
        self.subscribe(f"'http://{proxy}'")
        self.wait(lambda: contents(self.cloud, ["series"], "n"), contents(self.db, ["series"], "n", "n >= 0"))
        self.wait(lambda: ["413" in one for one in contents(self.db, ["cnosdb_changes_rejects"], "error")], [True])

    def test_values_of_every_type_arrive_unchanged(self):
        self.db.execute(f"CREATE TABLE a ({TYPED}) USING heap; CREATE TABLE b ({TYPED}) {HYPERTABLE}")
        for key in 1, 2:
            for table in "ab":
                feed_kit.insert_typed(self.db, table, key)
            self.db.execute("CREATE SUBSCRIPTION IF NOT EXISTS up ON d DESTINATIONS ALL 'cloud'")
            self.assert_arrives("ab", "*")

    def test_a_body_of_version_1_is_stored_once_and_damaged_ones_are_refused(self):
        def post(body):
            return requests.post(f"{self.cloud_node.http}/api/v1/changes?db=d", body)

        body, chance = FIXTURE.read_bytes(), random.Random(1)
        self.assertEqual([post(body).json()["serial"] for _ in range(2)], [1, 1])
        self.assertEqual(self.cloud.execute("SELECT k, n, site FROM keyless").fetchall(), [("b", 2, "a")])
        self.assertEqual(self.cloud.execute("SELECT k, n, s FROM series").fetchall(), [("b", 2, "x")])
        same = " AND ".join(f"c{at} = '{value}'" for at, value in enumerate(TYPES.values()))
        self.assertEqual(self.cloud.execute(f"SELECT k FROM typed WHERE {same}").fetchall(), [(1,)])
        for _ in range(60):
            plain = bytearray(zstandard.decompress(body[5:]))
            plain[-chance.randrange(chance.choice([600, len(plain)]))] ^= 1 << chance.randrange(8)
            answer = post(body[:5] + zstandard.compress(plain))
            self.assertLess(answer.status_code, 500, answer.text)
        self.assertEqual([post(bad).status_code for bad in (b"", body[:-9], b"CNCH\2" + body[5:])], [400] * 3)

    def test_kafka_gets_the_filtered_rows_in_the_partitions_of_javas_client(self):
        self.kafka.create("hot", 5)
        self.db.execute("CREATE TABLE air (degrees double, other double, TAGS(station))")
        self.subscribe("'bus' ON air (degrees) FILTER_BY degrees > 30 WITH (topic = 'hot', copy_data = false)")
        self.db.execute("INSERT INTO air SELECT '2024-01-01', repeat('s', i), 28 + i, 0 FROM generate_series(1, 12) i")
        self.db.execute("UPDATE air SET degrees = 0 WHERE station = 'sss'")
        messages = self.consume("hot", 11, 5)
        own = [json.loads(message.value()) for message in messages if message.key() == b"air,station=sss"]
        key = {"time": "2024-01-01T00:00:00Z", "station": "sss"}
        self.assertEqual([(one["op"], one["row"]) for one in own], [("upsert", {**key, "degrees": 31}), ("delete", key)])
        self.assertLess(*((one["cut"], one["seq"]) for one in own))
        judge, chosen = confluent_kafka.Producer({"bootstrap.servers": self.kafka.addresses, "partitioner": "murmur2"}), {}
        for message in messages:
            judge.produce("hot", b"", message.key(), on_delivery=lambda _, sent: chosen.update({sent.key(): sent.partition()}))
        judge.flush()
        self.assertEqual({message.key(): message.partition() for message in messages}, chosen)

    def test_nothing_is_sent_after_a_revoke_and_nothing_is_missing_after_a_grant(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY); CREATE USER ann PASSWORD 'p'; CREATE ROLE r; GRANT r TO ann")
        ann, create = self.nodes[0].connect(user="ann", password="p"), "CREATE SUBSCRIPTION up ON d DESTINATIONS ALL "
        self.assertEqual(refusal(ann, create + "'cloud'"), "42501")
        self.db.execute("GRANT ALL ON DATABASE d TO r; INSERT INTO t VALUES (1)")
        self.assertEqual([refusal(ann, create + one) for one in ("'closed'", f"'{self.cloud_node.http}'")], ["42704", "42501"])
        ann.execute(create + "'cloud'")
        self.assert_arrives("t", "n")
        self.db.execute("REVOKE ALL ON DATABASE d FROM r; INSERT INTO t VALUES (2)")
        self.wait_for_error("42501")
        self.assertEqual(self.cloud.execute("SELECT n FROM t").fetchall(), [(1,)])
        self.db.execute("GRANT ALL ON DATABASE d TO r")
        self.assert_arrives("t", "n")

    def test_bad_definitions_are_refused_and_good_ones_are_dumped(self):
        self.db.execute("CREATE TABLE t (v double, TAGS(k)); CREATE TABLE heap (n int) USING heap")
        for rest, sqlstate in {
            "'nowhere'": "42704",
            "'bus'": "22023",
            "'cloud', 'cloud'": "22023",
            "'cloud' WITH (tags = 'a')": "22023",
            "'cloud' WITH (colour = 'red')": "22023",
            f"'{self.cloud_node.http}/write?p=secret'": "22023",
            "'cloud' ON missing": "42P01",
            "'cloud' ON heap WITH (row_ids = false)": "42809",
            "'cloud' ON t (missing)": "42703",
            "'cloud' ON t FILTER_BY v + 1": "42804",
        }.items():
            self.assertEqual(refusal(self.db, f"CREATE SUBSCRIPTION up ON d DESTINATIONS ALL {rest}"), sqlstate, rest)
        self.subscribe('"cloud" WITH (enabled = false, row_ids = false)')
        self.assertEqual([self.shown()[key] for key in ("state", "skipped_tables")], ["disabled", "heap"])
        self.db.execute("ALTER SUBSCRIPTION up ON d DESTINATIONS ALL 'cloud' ON t (v) FILTER_BY WHERE k = 'it''s'")
        definition = self.shown()["definition"]
        self.assertIn(definition, "".join(line for (line,) in self.db.execute("SHOW DDL")))
        self.db.execute("DROP SUBSCRIPTION up ON d")
        self.assertEqual(self.db.execute("SHOW READERS").fetchall(), [])
        self.db.execute(definition)
        self.assertEqual(self.shown()["definition"], definition)


class Thorough(Servers):
    def test_refused_rows_are_kept_and_hold_up_no_others(self):
        self.cloud.execute("CREATE TABLE p (n int PRIMARY KEY); CREATE TABLE c (n int PRIMARY KEY REFERENCES p CHECK (n <> 7))")
        self.db.execute("CREATE TABLE c (n int PRIMARY KEY); CREATE TABLE p (n int PRIMARY KEY)")
        self.subscribe("'cloud'")
        self.db.execute("INSERT INTO c SELECT generate_series(1, 40); INSERT INTO p SELECT n FROM c")
        self.wait(lambda: len(contents(self.cloud, "c")), 39)
        rejects = self.cloud.execute("SELECT topic, sqlstate, message FROM cnosdb_changes_rejects").fetchall()
        self.assertEqual(rejects, [("c", "23514", b'{"Write":{"n":7}}')])
        self.wait(lambda: self.shown()["rejects"], "1")
        self.db.execute("INSERT INTO p VALUES (41); UPDATE c SET n = 41 WHERE n = 1; DELETE FROM p WHERE n = 1")
        self.assert_arrives("pc", "min(n), max(n)")

    def test_values_that_only_the_cloud_still_has_stay_there(self):
        create_tables(self.db)
        self.db.execute(bulk("hyper", 1, 1))
        self.subscribe()
        self.assert_arrives()
        self.db.execute("ALTER SUBSCRIPTION up ON d DISABLE")
        for statement in "UPDATE hyper SET n = 5", "DROP TABLE hyper", "ALTER SUBSCRIPTION up ON d ENABLE":
            self.db.execute(statement)
        self.db.execute("CREATE TABLE hyper ({}) {}; ".format(*TABLES["hyper"]) + bulk("hyper", 2, 1))
        self.wait(lambda: sorted(contents(self.cloud, ["hyper"], "n, length(s)")), ["hyper (2, 32)", "hyper (5, 32)"])
        self.db.execute("ALTER TABLE hyper ADD extra int DEFAULT 77777")
        self.wait(lambda: "77777" in str(contents(self.cloud, ["hyper"])))
        self.assertEqual(len(contents(self.cloud, ["hyper"])), 2)

    def test_a_row_without_fields_and_a_column_with_the_name_of_a_tag_arrive(self):
        self.subscribe("'cloud' WITH (tags = 'site=a', copy_data = false)")
        self.db.execute("CREATE TABLE t (n bigint, TAGS(site)); INSERT INTO t (time, site) VALUES (now(), 'own')")
        self.wait(lambda: list(contents(self.cloud, "t", "site, site_")), ["t ('a', 'own')"])

    def test_a_key_that_is_renamed_on_either_side_doubles_no_row(self):
        create_tables(self.db)
        self.subscribe("'cloud'")
        for table in TABLES:
            self.db.execute(bulk(table, 1, 3))
        self.drain()
        keyed = "series", "hyper", "plain"
        for step, (db, name) in enumerate([(self.db, "machine"), (self.cloud, "device")]):
            for table in keyed:
                db.execute(f"ALTER TABLE {table} RENAME COLUMN k TO {name}")
                self.db.execute(f"UPDATE {table} SET n = n * 10; DELETE FROM {table} WHERE machine = 'k{step + 1}'")
            self.assert_arrives(keyed, "*")

    def test_the_cloud_may_rename_the_added_tag_and_the_edge_may_rewrite_a_renamed_key(self):
        create_tables(self.db)
        self.db.execute(f"{bulk('series', 1, 2)}; {bulk('hyper', 1, 2)}")
        self.subscribe()
        self.drain()
        self.cloud.execute("ALTER TABLE series RENAME COLUMN site TO plant")
        self.db.execute("ALTER TABLE hyper RENAME COLUMN k TO host; UPDATE series SET n = n + 5")
        self.drain()
        self.db.execute("ALTER TABLE hyper ALTER n TYPE bigint USING n + 1")
        self.assert_arrives(columns="n")

    def test_a_delete_just_before_a_rewrite_arrives_without_tags(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY, u int); INSERT INTO t VALUES (1, 1), (2, 2)")
        self.subscribe("'cloud'")
        self.drain()
        self.db.execute("DELETE FROM t WHERE n = 1; ALTER TABLE t ALTER u TYPE bigint USING u + 1")
        self.assert_arrives("t", "*")
        self.assertIn("deleted rows may stay", self.shown()["last_warning"])

    def test_a_delete_frees_its_unique_value_although_another_delete_is_refused(self):
        self.db.execute("CREATE TABLE p (n int PRIMARY KEY, u text); INSERT INTO p VALUES (1, 'a'), (2, 'b')")
        self.subscribe("'cloud'")
        self.drain()
        self.cloud.execute("CREATE UNIQUE INDEX ON p (u); CREATE TABLE c (n int PRIMARY KEY REFERENCES p); INSERT INTO c VALUES (1)")
        self.db.execute("DELETE FROM p WHERE n < 3; INSERT INTO p VALUES (3, 'b')")
        self.wait(lambda: self.numbers("p"), [1, 3])

    def test_a_new_tag_with_the_old_name_of_another_stops_until_that_is_renamed_there(self):
        self.db.execute("CREATE TABLE t (n bigint, TAGS(k)); INSERT INTO t VALUES (0, 'a', 1)")
        self.subscribe()
        self.drain()
        for statement in "ALTER TABLE t RENAME COLUMN k TO host", "ALTER TABLE t ADD TAG k", "UPDATE t SET n = 2":
            self.db.execute(statement)
        self.wait_for_error("rename it at the destination")
        self.cloud.execute("ALTER TABLE t RENAME COLUMN k TO host")
        self.assert_arrives("t", "host, n")

    def test_lines_are_not_sent_twice_after_a_tag_is_renamed(self):
        self.db.execute("CREATE TABLE t (n bigint, TAGS(k)); INSERT INTO t VALUES (0, 'a', 1)")
        self.subscribe(f"'{self.cloud_node.http}/write?db=d'")
        self.assert_arrives("t", "n")
        self.db.execute("ALTER TABLE t RENAME COLUMN k TO host")
        self.wait(lambda: "keep the old name" in self.shown()["last_warning"])
        self.db.execute("INSERT INTO t VALUES (1, 'a', 2)")
        self.assert_arrives("t", "n")

    def test_a_table_that_gets_its_name_back_has_missed_no_delete(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
        self.subscribe()
        for statement in "ALTER TABLE t RENAME TO u", "DELETE FROM u WHERE n = 1", "ALTER TABLE u RENAME TO t":
            self.drain()
            self.db.execute(statement)
        self.assert_arrives("t", "n")

    def test_the_last_rows_of_the_one_table_arrive_after_it_is_dropped(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY)")
        self.subscribe("'cloud' ON t WITH (copy_data = false, enabled = false)")
        for statement in "INSERT INTO t VALUES (1)", "DROP TABLE t", "ALTER SUBSCRIPTION up ON d ENABLE":
            self.db.execute(statement)
        self.wait(lambda: list(contents(self.cloud, "t")), ["t (1,)"])

    def test_a_table_that_is_dropped_before_its_copy_sends_its_new_rows_and_a_warning(self):
        create_tables(self.db)
        self.db.execute(bulk("keyless", 1, 1))
        self.subscribe("'cloud' WITH (enabled = false)")
        for statement in bulk("keyless", 2, 1), "DROP TABLE keyless", "ALTER SUBSCRIPTION up ON d ENABLE":
            self.db.execute(statement)
        self.drain()
        self.assertEqual(self.numbers("keyless"), [2])
        self.assertIn('"keyless" were removed', self.shown()["last_warning"])

    def test_a_table_that_the_cloud_has_lost_is_reported_with_a_remedy_that_works(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.subscribe()
        self.drain()
        self.cloud.execute("DROP TABLE t")
        self.db.execute("INSERT INTO t VALUES (2)")
        self.wait(lambda: self.shown()["rejects"], "1")
        self.assertIn("delete the sender", self.rejects())
        self.cloud.execute("DELETE FROM cnosdb_senders")
        self.db.execute("INSERT INTO t VALUES (3)")
        self.assert_arrives("t", "n")

    def test_a_subscription_that_replaces_another_doubles_no_row(self):
        create_tables(self.db)
        self.db.execute("; ".join(bulk(table, 1, 3) for table in TABLES))
        self.subscribe()
        self.drain()
        self.db.execute("ALTER TABLE series RENAME COLUMN k TO host")
        self.drain()
        old = self.shown()["reader"]
        self.db.execute("DROP SUBSCRIPTION up ON d")
        self.subscribe()
        self.wait_for_error(old)
        self.cloud.execute("DELETE FROM cnosdb_senders WHERE sender = %s", [old])
        self.drain()
        self.assert_arrives(columns="n")

    def test_a_copy_deletes_the_old_keys_of_a_table_that_has_more_than_fit_a_body(self):
        edge = self.enterContext(clusters.Cluster(sys.argv[1])).add(settings=f"{self.connections}[query]\nmemory_bytes = 8000000\n")
        edge.connect().execute("CREATE DATABASE d")
        self.db = edge.connect(options=SESSION)
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY)")
        for first in range(0, 18_000, 2_000):
            self.db.execute(f"INSERT INTO t SELECT generate_series({first}, {first + 1_999})")
        self.subscribe()
        self.drain()
        self.cloud.execute("INSERT INTO t SELECT -i, 'a' FROM generate_series(1, 100) i; DELETE FROM cnosdb_senders")
        self.drain()
        self.assert_arrives("t", "count(*), sum(n)::text")

    def test_a_destination_with_tls_needs_a_certificate_of_the_connections_authority(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        own, other = (Authority(folder, name) for name in ("own", "other"))
        file, clouds, edges = own.issue("cloud"), *(self.enterContext(clusters.Cluster(sys.argv[1])) for _ in range(2))
        cloud = clouds.add(settings=f'[security]\ncertificate = "{file}"\nprivate_key = "{file}"\n')
        address, trusted = urlsplit(cloud.http).netloc, folder / "trusted"
        trusted.write_bytes(other.file.read_bytes())
        settings = brokers.connection("lines", f"https://{address}/write?db=public", ca_file=trusted)
        edge = edges.add(settings=settings + brokers.connection("cloud", f"cnosdb://{address}", ca_file=trusted) + "tls = true\n")
        for node in edge, cloud:
            node.connect().execute("CREATE DATABASE d")
        self.db, self.cloud = (node.connect(options=SESSION) for node in (edge, cloud))
        self.db.execute("CREATE TABLE t (n bigint, TAGS(k)); INSERT INTO t VALUES (0, 'a', 1)")
        self.subscribe("'cloud', 'lines'")
        self.wait(lambda: all("certificate" in one["last_error"] for one in clusters.rows(self.db, "SHOW SUBSCRIPTIONS ON d")))
        self.assertFalse(contents(self.cloud, ["t", "public.t"]))
        trusted.write_bytes(own.file.read_bytes())
        self.wait(lambda: list(contents(self.cloud, ["t", "public.t"], "n")), ["t (1,)", "public.t (1,)"])

    def test_no_kind_of_destination_gets_a_copy_or_a_change_after_a_revoke(self):
        broker = brokers.Pulsar(self.stack, partitions=2)
        consumer = broker.client.subscribe("secret", "test", initial_position=pulsar.InitialPosition.Earliest)
        self.kafka.create("secret")
        kafka = confluent_kafka.Consumer({"bootstrap.servers": self.kafka.addresses, "group.id": "g"})
        self.addCleanup(kafka.close)
        settings = brokers.connection("lines", f"{self.cloud_node.http}/write?db=public") + brokers.connection("pulsar", broker.url)
        edge, messages = self.enterContext(clusters.Cluster(sys.argv[1])).add(settings=self.connections + settings), []
        edge.connect().execute("CREATE DATABASE d; CREATE USER eve PASSWORD 'p'; CREATE ROLE r; GRANT r TO eve")
        self.db, grant = edge.connect(options=SESSION), "GRANT ALL ON DATABASE d TO r"
        self.db.execute(f"CREATE TABLE secret (n bigint, TAGS(k)); {grant}")
        rest = "'cloud', 'lines', 'bus', 'pulsar' WITH (topic = 'secret', enabled = false)"
        edge.connect(user="eve", password="p").execute(f"CREATE SUBSCRIPTION up ON d DESTINATIONS ALL {rest}")
        kafka.assign([confluent_kafka.TopicPartition("secret", 0, 0)])

        def counts():
            broker.nudge("secret")
            messages.extend(("pulsar", one.data()) for one in consumer.batch_receive() if one.data())
            messages.extend(("kafka", one.value()) for one in kafka.consume(10, 0.5))
            sets = [{json.loads(text)["row"]["n"] for way, text in messages if way == own} for own in ("pulsar", "kafka")]
            return list(map(len, [*sets, contents(self.cloud, ["secret"]), contents(self.cloud, ["public.secret"])]))

        def errors():
            return {one["last_error"][:5] for one in clusters.rows(self.db, "SHOW SUBSCRIPTIONS ON d")}

        for number in 0, 1:
            self.db.execute(f"REVOKE ALL ON DATABASE d FROM r; INSERT INTO secret VALUES ({number}, 'a', {number})")
            if number == 0:
                self.db.execute("ALTER SUBSCRIPTION up ON d ENABLE")
            self.wait(errors, {"42501"})
            self.assertEqual(counts(), [number] * 4)
            self.db.execute(grant)
            self.wait(counts, [number + 1] * 4)
            self.wait(errors, {""})

    def test_a_renamed_table_is_waited_for(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY)")
        self.subscribe("'cloud' ON t")
        self.db.execute("INSERT INTO t VALUES (1); ALTER TABLE t RENAME TO u")
        self.wait_for_error("42704")
        self.db.execute("ALTER SUBSCRIPTION up ON d DESTINATIONS ALL 'cloud' ON u")
        self.assert_arrives("u", "n")

    def test_a_backlog_of_more_cuts_than_a_reader_may_run_ahead_arrives(self):
        create_tables(self.db)
        self.subscribe("'cloud' WITH (tags = 'site=a', copy_data = false, enabled = false)")
        # While there is a slot, asking for the LSN makes a cut.
        self.db.execute("SELECT pg_create_logical_replication_slot('cuts', 'pgoutput')")
        for number in range(int(os.environ.get("CNOSDB_FEED_CUTS", "1200"))):
            self.db.execute(f"INSERT INTO keyless (time, n) VALUES ('2023-12-18', {number})")
            self.db.execute(feed_kit.random_statement(random.Random(number), "series") if number % 20 == 0 else "")
            self.db.execute("SELECT pg_current_wal_lsn()")
        self.db.execute("SELECT pg_drop_replication_slot('cuts')")
        self.db.execute("ALTER SUBSCRIPTION up ON d ENABLE")
        self.assert_arrives()

    def test_restored_tables_arrive(self):
        create_tables(self.db)
        self.db.execute(f"{bulk('plain', 1, 9_000)}; {bulk('series', 1, 9_000)}")
        self.db.execute("BACKUP DATABASE d TO 'backups'")
        self.subscribe("'cloud' WITH (copy_data = false)")
        for old, new in ("plain", "a"), ("series", "b"):
            self.db.execute(f"RESTORE TABLE d.{old} AS d.{new} FROM 'backups'")
        self.assert_arrives("ab", "count(*)")
        self.assertEqual(sorted(self.cloud.execute("SHOW TABLES")), [("a",), ("b",), ("cnosdb_sender_tables",), ("cnosdb_senders",)])

    def test_a_table_with_another_key_stops_the_subscription_until_it_is_gone(self):
        for db in self.db, self.cloud:
            db.execute("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.subscribe()
        self.wait_for_error("the key (n, site)")
        self.cloud.execute("DROP TABLE t")
        self.assert_arrives("t", "n")
        self.wait(lambda: self.shown()["state"], "running")

    def test_new_columns_renames_and_rewrites_follow_but_drops_do_not(self):
        create_tables(self.db)
        self.subscribe()
        change(self.db, 3, 30)
        for table in TABLES:
            self.db.execute(f"ALTER TABLE {table} ADD COLUMN extra bigint DEFAULT 7")
        change(self.db, 4, 10)
        self.db.execute("ALTER TABLE events SET (timescaledb.compress_segmentby = 'k')")
        self.db.execute("ALTER TABLE hyper ALTER n TYPE bigint USING n + 1; ALTER TABLE plain ALTER n TYPE bigint USING n + 1")
        change(self.db, 5, 20)
        self.db.execute("ALTER TABLE plain RENAME TO renamed")
        self.assert_arrives(["renamed"])
        self.assert_arrives([*TABLES.keys() - {"plain"}, "renamed"], f"{COLUMNS}, extra")
        self.db.execute(bulk("series", 1, 3))
        last = contents(self.db, ["series"], COLUMNS)
        self.db.execute("DROP TABLE series")
        self.wait(lambda: contents(self.cloud, ["series"], COLUMNS), last)

    def test_without_tags_a_truncate_leaves_the_clouds_rows(self):
        create_tables(self.db)
        self.subscribe("'cloud' WITH (copy_data = false)")
        for table in TABLES:
            for statement in bulk(table, 1, 3), f"TRUNCATE {table}", bulk(table, 4, 1):
                self.db.execute(statement)
        self.wait(lambda: contents(self.cloud, TABLES).total(), 4 * len(TABLES))

    def test_a_retention_policy_deletes_only_at_the_edge(self):
        create_tables(self.db)
        self.subscribe("'cloud' WITH (tags = 'site=a', copy_data = false)")
        self.db.execute(bulk("hyper", 1, 3))
        self.db.execute(RETAIN.format("hyper"))
        self.wait(lambda: len(contents(self.db, ["hyper"])), 0)
        self.db.execute("INSERT INTO hyper VALUES (now(), 'a', 1)")
        self.wait(lambda: len(contents(self.cloud, ["hyper"])), 4)

    def test_a_retention_policy_that_is_removed_as_it_runs_deletes_only_at_the_edge(self):
        create_tables(self.db)
        self.subscribe()
        self.db.execute("SELECT add_retention_policy('hyper', INTERVAL '7 days')")
        self.drain()
        self.db.execute(bulk("hyper", 1, 1))
        self.drain()
        self.db.execute("SELECT drop_chunks('hyper', INTERVAL '7 days'); SELECT remove_retention_policy('hyper')")
        self.drain()
        self.assertEqual(self.numbers("hyper"), [1])

    def test_a_chain_passes_rows_on_and_a_circle_is_refused(self):
        self.db.execute("CREATE DATABASE far; CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.subscribe()
        self.assert_arrives("t", "n")
        edge = f"cnosdb://{urlsplit(self.nodes[0].http).netloc}"
        self.cloud.execute(f"CREATE SUBSCRIPTION onward ON d DESTINATIONS ALL '{edge}/d', '{edge}/far'")
        self.wait(lambda: list(contents(self.db, ["far.t"])), ["far.t (1, 'a')"])
        self.wait(lambda: "circle" in clusters.rows(self.cloud, "SHOW SUBSCRIPTIONS ON d")[0]["last_error"])

    def test_a_cloud_that_is_restored_from_a_backup_gets_what_it_has_lost(self):
        create_tables(self.db)
        self.subscribe()
        change(self.db, 6, 15)
        self.assert_arrives()
        self.cloud.execute("BACKUP DATABASE d TO 'backups'")
        change(self.db, 7, 15)
        self.assert_arrives()
        self.db.execute("ALTER SUBSCRIPTION up ON d SET (flush_interval = '1ms')")
        self.wait(lambda: self.shown()["kept_bytes"], "0")
        self.cloud.execute("DROP DATABASE d")
        self.cloud.execute("RESTORE DATABASE d FROM 'backups'")
        change(self.db, 8, 3)
        self.assert_arrives()

    def test_a_large_copy_and_a_large_transaction_go_on_after_a_kill(self):
        create_tables(self.db)
        for first in 0, 400_000:
            with self.relay.offline(after_bytes=5_500_000):
                self.db.execute(bulk("keyless", first, 400_000))
                self.db.execute("CREATE SUBSCRIPTION IF NOT EXISTS up ON d DESTINATIONS ALL 'cloud'")
                self.wait_for_error("does not answer")
                self.assertIn(self.cloud.execute("SELECT count(*) FROM keyless").fetchone()[0] - first, range(1, 400_000))
                self.nodes[0].stop()
            self.nodes[0].start()
            self.connect()
            self.assert_arrives(["keyless"], "count(*), sum(n)")
            self.wait(lambda: self.shown()["state"], "running")

    def test_influxdb_gets_lines_by_influxqls_spelling_from_whichever_address_answers(self):
        def ask(url, text):
            (result,) = requests.post(f"{url}/query", {"db": "d", "q": text}).json()["results"]
            self.assertNotIn("error", result)
            return result.get("series")

        influx, own, down = self.enterContext(servers.influxdb()), self.nodes[0].http, Relay(self.stack, list).port
        ask(influx, "CREATE DATABASE d")
        requests.post(f"{influx}/write?db=d", 'clash v="text" 1')
        ask(own, f"CREATE SUBSCRIPTION up ON d.autogen DESTINATIONS ANY 'http://127.0.0.1:{down}', '{influx}'")
        self.assertEqual(ask(own, "SHOW SUBSCRIPTIONS")[0]["values"], [["autogen", "up", "ANY", [f"http://127.0.0.1:{down}", influx]]])
        requests.post(f"{own}/write?db=d", 'm,a\\ b=c\\,d f=1e300,i=2i,b=t,s="q\\"\\\\" 1\nm f=2 2\nclash v=1 2')
        self.wait(lambda: ask(influx, "SELECT * FROM m"), ask(own, "SELECT * FROM m"))
        self.wait(lambda: "field type conflict" in str(contents(self.db, ["cnosdb_changes_rejects"])))
        ask(own, "DROP SUBSCRIPTION up ON d.autogen")
        self.assertIsNone(ask(own, "SHOW SUBSCRIPTIONS"))

    def test_influxdb_1_gets_unsigned_fields_as_signed_ones(self):
        influx = self.enterContext(servers.influxdb())
        requests.post(f"{influx}/query", {"q": "CREATE DATABASE d"})
        requests.post(f"{self.nodes[0].http}/write?db=d", "m u=5u,f=1.5 1")
        self.subscribe(f"'{influx}' WITH (unsigned_integers = false)")
        self.wait(lambda: "[[1,1.5,5]]" in requests.post(f"{influx}/query", {"db": "d", "q": "SELECT * FROM m", "epoch": "ns"}).text)

    def test_pulsar_gets_the_changes_of_a_key_in_order(self):
        broker = brokers.Pulsar(self.stack, partitions=2)
        consumer = broker.client.subscribe("out", "test", initial_position=pulsar.InitialPosition.Earliest)
        self.db.execute("CREATE TABLE t (k int PRIMARY KEY, n int)")
        self.subscribe(f"'{broker.url}' WITH (topic = 'out', copy_data = false)")
        for statement in "INSERT INTO t VALUES (1, 0), (2, 0)", "UPDATE t SET n = 1", "DELETE FROM t":
            self.db.execute(statement)
        seen = {}

        def receive():
            broker.nudge("out")
            for message in filter(pulsar.Message.data, consumer.batch_receive()):
                seen.setdefault(message.partition_key(), []).append(json.loads(message.data())["op"])
            return seen

        self.wait(receive, {f"t,k={key}": ["insert", "update", "delete"] for key in (1, 2)})

    def test_kafkas_messages_rebuild_the_tables(self):
        self.kafka.create("all")
        create_tables(self.db)
        change(self.db, 9, 10)
        self.subscribe("'bus' WITH (topic = 'all')")
        for seed in 10, 11, 12:
            change(self.db, seed, 20)
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.kafka.addresses, "group.id": "g"})
        self.addCleanup(consumer.close)
        consumer.assign([confluent_kafka.TopicPartition("all", 0, 0)])
        tables = {name: {} for name in ("series", "hyper", "plain")}

        def rebuild():
            for message in consumer.consume(10_000, 0.2):
                event = json.loads(message.value())
                rows, row = tables.get(event["table"], {}), event.get("row")
                for time, k in [] if row else list(rows):
                    is_within = any(one["min"] <= int(time.timestamp()) * 10**9 <= one["max"] for one in event["times"])
                    if event["op"] == "truncate" or (is_within and k in event["where"].get("k", [k])):
                        del rows[time, k]
                if row:
                    key = datetime.datetime.fromisoformat(row.pop("time")), row.pop("k", None)
                    rows.setdefault(key, {"n": None, "s": None}).update(row)
                    if event["op"] == "delete":
                        del rows[key]
            return tables

        stored = {name: self.db.execute(f"SELECT {COLUMNS} FROM {name}") for name in tables}
        self.wait(rebuild, {name: {(t, k): {"n": n, "s": s} for t, k, n, s in rows} for name, rows in stored.items()})


class Rewrites(Servers):
    def recent_rows(self):
        self.db.execute("CREATE TABLE t (time timestamptz NOT NULL, k text NOT NULL, n int, w numeric(8, 1), PRIMARY KEY (time, k)) WITH (tsdb.hypertable)")
        self.subscribe()
        self.drain()
        self.db.execute("INSERT INTO t SELECT date_trunc('day', now()) - i * interval '1 day', 'a', i, 1 FROM generate_series(1, 20) i")
        self.drain()

    def test_the_cloud_follows_wider_types_and_waits_for_others(self):
        self.recent_rows()
        self.db.execute("CREATE TABLE o (n int PRIMARY KEY, w numeric(8, 1)); INSERT INTO o VALUES (1, 1)")
        self.drain()
        for table in "to":
            self.db.execute(f"ALTER TABLE {table} ALTER n TYPE bigint, ALTER w TYPE numeric(10, 3)")
        self.db.execute("INSERT INTO t VALUES (now(), 'a', 5000000000, 2.345); INSERT INTO o VALUES (5000000000, 2.345)")
        self.assert_arrives("to", "n, w")
        self.db.execute("ALTER TABLE t ALTER n TYPE double precision")
        self.wait_for_error("double precision at the sender")
        self.assertEqual(len(self.numbers("t")), 21)
        self.cloud.execute("ALTER TABLE t ALTER n TYPE double precision")
        self.db.execute("INSERT INTO t VALUES (now(), 'b', 0.5, 1)")
        self.assert_arrives("t", "n, w")
        self.assertEqual(self.rejects(), "[]")

    def test_a_copy_keeps_the_values_that_only_the_cloud_has(self):
        self.recent_rows()
        self.cloud.execute("ALTER TABLE t ADD note text")
        self.cloud.execute("UPDATE t SET note = 'checked'")
        self.db.execute("ALTER TABLE t DROP w")
        self.db.execute("ALTER TABLE t ALTER n TYPE bigint USING n + 1")
        self.drain()
        self.assertEqual(self.cloud.execute("SELECT sum(n)::int, count(w), count(note) FROM t").fetchone(), (230, 20, 20))
        self.assertIn("which the sender lacks", self.rejects())

    def test_a_copy_keeps_the_downsampled_windows_of_the_cloud(self):
        self.recent_rows()
        self.cloud.execute("ALTER DATABASE d SET DOWNSAMPLE '1h:10y'")
        self.cloud.execute("ALTER DATABASE d SET TTL '11d'")
        self.db.execute("ALTER TABLE t ALTER n TYPE int USING n + 0")
        self.drain()
        self.assertEqual(len(self.cloud.execute("SELECT time_bucket('1 day', time), count(*) FROM t GROUP BY 1").fetchall()), 20)


class Gaps(Servers):
    settings = "[changes]\nbytes_max = 100000\n"

    def overflow(self):
        self.db.execute("CREATE TABLE filler (s text, TAGS(k))")
        self.db.execute("INSERT INTO filler (time, s) SELECT clock_timestamp(), md5(i::text) FROM generate_series(1, 15000) i")
        self.db.execute("COMPACT DATABASE d")
        self.wait(lambda: {one["state"] for one in clusters.rows(self.db, "SHOW READERS")}, {"lost"})
        self.db.execute("DROP TABLE filler")

    @contextlib.contextmanager
    def gap(self):
        self.drain()
        with self.relay.offline():
            self.overflow()
            yield
        self.drain()

    def fill(self, *numbers):
        self.db.execute("; ".join(bulk(table, number, 1) for table in TABLES for number in numbers))

    def assert_numbers(self, numbers, tables=TABLES):
        self.assertEqual({table: self.numbers(table) for table in tables}, dict.fromkeys(tables, numbers), self.rejects())

    def expire(self):
        self.db.execute("ALTER DATABASE d SET TTL '7d'")
        self.db.execute("COMPACT DATABASE d")

    def test_the_ttl_waits_for_a_first_copy_and_for_one_after_a_gap(self):
        create_tables(self.db)
        self.fill(1)
        with self.relay.offline():
            self.subscribe()
            self.expire()
        self.drain()
        self.assert_numbers([1])
        self.db.execute("ALTER DATABASE d SET TTL 'INF'")
        with self.gap():
            self.fill(2)
            self.expire()
        self.assert_numbers([1, 2])
        self.assertEqual(self.shown()["expired_before"], "")

    def test_a_retention_policy_waits_for_a_copy(self):
        create_tables(self.db)
        self.subscribe()
        with self.gap():
            self.fill(1)
            self.db.execute(f"{RETAIN.format('hyper')}; {RETAIN.format('events')}")
            runs = "SELECT min(total_runs) > 2 FROM timescaledb_information.job_stats"
            self.wait(lambda: self.db.execute(runs).fetchone()[0])
        self.assert_numbers([1])
        self.wait(lambda: len(contents(self.db, ["hyper", "events"])), 0)

    def test_expired_rows_whose_records_then_overflow_are_reported(self):
        create_tables(self.db)
        self.subscribe()
        self.drain()
        with self.relay.offline(), self.disabled():
            self.fill(1)
            self.db.execute(RETAIN.format("hyper"))
            self.wait(lambda: len(contents(self.db, ["hyper"])), 0)
            self.overflow()
        self.wait(lambda: bool(self.shown()["expired_before"]))

    def test_a_copy_keeps_what_an_earlier_policy_or_ttl_has_removed(self):
        create_tables(self.db)
        self.fill(2)
        self.subscribe()
        self.drain()
        self.db.execute(RETAIN.format("events"))
        self.wait(lambda: len(contents(self.db, ["events"])), 0)
        self.db.execute("SELECT remove_retention_policy('events')")
        with self.gap():
            self.fill(1, 3)
        self.assert_numbers([1, 2, 3])
        self.wait(lambda: self.shown()["kept_bytes"], "0")
        self.expire()
        self.db.execute("ALTER DATABASE d SET TTL 'INF'")
        self.assertFalse(contents(self.db, ["series"]))
        with self.gap():
            self.fill(0, 4)
        self.assert_numbers([0, 1, 2, 3, 4])

    def test_a_copy_keeps_the_rows_of_a_dropped_table_and_deletes_later_ones(self):
        create_tables(self.db)
        self.fill(1)
        self.subscribe()
        self.drain()
        self.db.execute(f"DROP TABLE {', '.join(TABLES)}")
        create_tables(self.db)
        self.fill(0, 2, 3)
        with self.gap():
            self.db.execute("; ".join(f"DELETE FROM {table} WHERE n = 2" for table in TABLES))
        self.assert_numbers([0, 1, 3], TABLES.keys() - {"plain"})
        self.assert_numbers([0, 1, 2, 3], ["plain"])
        self.assertRegex(self.rejects(), r"plain\W+a copy keeps")
        self.assertNotIn("a copy without a key", self.rejects())

    def test_a_protected_row_that_a_copy_without_a_key_replaces_is_kept_among_the_rejects(self):
        self.subscribe()
        for word in "former", "present":
            self.db.execute("DROP TABLE IF EXISTS e")
            self.db.execute(f"CREATE TABLE e (time timestamptz NOT NULL, word text) {HYPERTABLE}")
            self.db.execute("INSERT INTO e VALUES ('2024-01-01', %s)", [word])
            self.drain()
        with self.gap():
            pass
        self.assertEqual(self.cloud.execute("SELECT word FROM e").fetchall(), [("present",)])
        saved = self.cloud.execute("SELECT message FROM cnosdb_changes_rejects WHERE error ~ 'protected row'")
        self.assertEqual([b"former" in message for (message,) in saved], [True])

    def test_an_edge_that_is_put_back_to_an_older_state_deletes_nothing_in_the_cloud(self):
        create_tables(self.db)
        self.fill(1)
        self.subscribe()
        self.drain()
        self.db.execute("BACKUP ALL TO 'backups'")
        self.fill(2)
        self.drain()
        self.db.execute("DROP DATABASE d")
        store = f'[stores.backups]\nurl = "{self.nodes[0].cluster.folder}/backups"\n'
        edge = self.enterContext(clusters.Cluster(sys.argv[1])).add(settings=self.connections + store + self.settings)
        edge.connect().execute("RESTORE ALL FROM 'backups'")
        edge.connect().execute("ALTER SYSTEM RESUME")
        self.db = edge.connect(options=SESSION)
        with self.gap():
            self.fill(3)
        self.assert_numbers([1, 2, 3])

    def test_without_tags_a_copy_keeps_the_clouds_own_rows_and_says_so(self):
        create_tables(self.db)
        self.fill(1)
        self.subscribe("'cloud' WITH (deletes = true)")
        with self.gap():
            self.cloud.execute("; ".join(bulk(table, 2, 1) for table in TABLES))
            self.fill(3)
        self.assert_numbers([1, 2, 3])
        self.assertIn("no tags", self.rejects())

    def test_a_copy_keeps_the_rows_of_another_sender_with_its_tags(self):
        self.db.execute("CREATE TABLE t (n int PRIMARY KEY); INSERT INTO t VALUES (1)")
        self.subscribe()
        self.drain()
        self.db.execute("CREATE SUBSCRIPTION wing ON d DESTINATIONS ALL 'cloud' ON t WITH (tags = 'site=a')")
        self.wait(lambda: len(contents(self.cloud, ["cnosdb_senders"], where="serial > 0")), 2)
        self.db.execute("DROP SUBSCRIPTION wing ON d")
        with self.gap():
            self.cloud.execute("INSERT INTO t VALUES (2, 'a')")
        self.assert_numbers([1, 2], "t")
        self.assertIn("wing_", self.rejects())

    def test_only_parents_that_are_really_deleted_cascade(self):
        create = "CREATE TABLE {} (n int PRIMARY KEY, up int)"
        self.db.execute("; ".join(f"{create.format(t)}; INSERT INTO {t} VALUES (1, 1), (2, 2), (3, 3)" for t in "pc"))
        self.subscribe()
        self.drain()
        self.cloud.execute("CREATE TABLE notes (n int PRIMARY KEY, up int, site text); INSERT INTO notes SELECT * FROM c")
        for child, parent in ("c", "p"), ("notes", "c"):
            self.cloud.execute(f"ALTER TABLE {child} ADD FOREIGN KEY (up, site) REFERENCES {parent} ON DELETE CASCADE")
        with self.gap():
            self.db.execute("DELETE FROM p WHERE n = 3; DELETE FROM c WHERE n = 3")
        for statement in [
            "UPDATE c SET up = 1; DELETE FROM p WHERE n = 2",
            "ALTER TABLE p ALTER up TYPE int USING up + 1",
            "ALTER TABLE p ALTER n TYPE bigint USING n + 0",
        ]:
            self.db.execute(statement)
            self.drain()
            self.assertEqual((self.numbers("notes"), self.rejects()), ([1, 2], "[]"), statement)
        self.assert_arrives("pc", "n, up")

    def test_keys_of_every_type_are_told_apart_from_deleted_ones(self):
        self.db.execute("CREATE TYPE mood AS ENUM ('ok')")
        types = {**TYPES, "mood": "ok", "char(3)": "a"}
        tables = [f"t{at}" for at in range(len(types))]
        for table, (name, value) in zip(tables, types.items()):
            self.db.execute(f"CREATE TABLE {table} (k {name}, n int, PRIMARY KEY (k, n)) USING heap")
            self.db.execute(f"INSERT INTO {table} VALUES ('{value}', 1), ('{value}', 2)")
        self.subscribe()
        with self.gap():
            self.db.execute("; ".join(f"DELETE FROM {table} WHERE n = 2" for table in tables))
        self.assert_numbers([1], tables)

    def test_a_tag_that_is_renamed_within_a_gap_doubles_no_row(self):
        self.db.execute("CREATE TABLE t (n bigint, TAGS(k)); INSERT INTO t VALUES (0, 'a', 1)")
        self.subscribe("'cloud'")
        with self.gap():
            self.db.execute("ALTER TABLE t RENAME COLUMN k TO host")
        self.assert_numbers([1], "t")


class GapsOnThreeNodes(Gaps):
    node_count, seconds = 3, 180


class Edges(Servers):
    settings = "[changes]\nbytes_max = 500000\n"

    def test_the_cloud_has_the_union_of_two_edges_after_three_days_offline_and_an_overflow(self):
        other_node = self.enterContext(clusters.Cluster(sys.argv[1])).add(settings=self.connections)
        other_node.connect().execute("CREATE DATABASE d")
        edges = {"a": self.db, "b": other_node.connect(options=SESSION)}
        for site, self.db in edges.items():
            create_tables(self.db)
            self.db.execute("CREATE TABLE load (n bigint, s text, TAGS(k))")
            self.db.execute(bulk("load", 0, 20_000, "2023-11-01"))
            change(self.db, site, 20)
            self.subscribe(f"'cloud' WITH (tags = 'site={site}')")
            self.wait(lambda: self.shown()["state"], "running")
        self.cloud.execute("UPDATE load SET s = 'marked' WHERE n = 1")
        with self.relay.offline():
            for day in range(3):
                for site, db in edges.items():
                    db.execute(bulk("load", day * 86_400, 20_000))
                    change(db, f"{site}{day}", 20)
                    db.execute("COMPACT DATABASE d")
            self.db = edges["a"]
            self.wait(lambda: self.shown()["state"], "lost")
            change(self.db, "unrecorded", 20)
            other_node.stop()
            other_node.start()
            edges["b"] = other_node.connect(options=SESSION)
        for site, self.db in edges.items():
            self.assert_arrives(["load"], "count(*), sum(n)", f"site = '{site}'")
            self.assert_arrives(where=f"site = '{site}'")
            self.assertEqual(self.shown()["gaps"], str(int(site == "a")))
        # The rows of November were sent once.
        self.assertEqual(len(contents(self.cloud, ["load"], where="s = 'marked'")), 2)


class Kills(Servers):
    node_count = 3

    def test_no_row_is_lost_or_doubled_while_nodes_of_both_sides_are_killed(self):
        create_tables(self.db)
        self.db.execute("CREATE TABLE ticks (time timestamptz NOT NULL, n bigint) USING series")
        chance = random.Random(1)
        with feed_kit.writing(self.nodes):
            self.subscribe()
            for number in range(int(os.environ.get("CNOSDB_FEED_KILLS", "10"))):
                self.db.execute(f"INSERT INTO ticks VALUES ('2023-12-20', {number})")
                sent = self.relay.bytes
                self.wait(lambda sent=sent: self.relay.bytes > sent + 2_000)
                victim = chance.choice([*self.nodes, self.cloud_node])
                victim.stop()
                victim.start()
                self.connect()
        self.assert_arrives()
        self.assert_arrives(["ticks"], "n")
        self.assertEqual(self.shown()["gaps"], "0")


if __name__ == "__main__":
    feed_kit.main()
