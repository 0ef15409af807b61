"""Sources and subscriptions beside Apache Kafka: apache_kafka.py CNOSDB_BINARY [TEST…]

CNOSDB_KAFKA_KILLS sets how often `Kills` kills a broker and a node.
"""

import contextlib
import itertools
import json
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import brokers
import clusters
import confluent_kafka
import sources
from brokers import connection, results
from clusters import until
from confluent_kafka import TopicPartition, admin
from pods import main
from sources import KEYLESS, MECHANISMS, PASSWORD, numbered


class Servers(sources.Sources):
    broker_count = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(clusters.Cluster(sys.argv[1]))
        cls.keys, files = cls.cluster.folder / "keys", brokers.make_certificate(cls.cluster.folder)
        cls.kafka = brokers.Kafka(cls.cluster.stack, cls.broker_count, (files, PASSWORD) if cls.broker_count == 1 else None)
        settings = [connection(name, cls.kafka.secure_url, sasl=it, keys_file=cls.keys, ca_file=files[0]) for name, it in MECHANISMS.items()]
        cls.nodes = [cls.cluster.add(settings=connection("kafka", cls.kafka.url) + "".join(settings)) for _ in range(cls.node_count)]

    def follow(self, topic, options=""):
        self.db.execute(f"{KEYLESS.format('t')}; CREATE SOURCE s FROM 'kafka' INTO t WITH (topic = {topic}{options})")

    def subscribe(self, topic):
        self.db.execute("CREATE TABLE sent (n BIGINT, note STRING, TAGS(k))")
        self.db.execute(f"CREATE SUBSCRIPTION up ON d DESTINATIONS ALL 'kafka' ON sent WITH (topic = '{topic}')")

    def reader(self, topic):
        """Returns a function that gives the partition and the number of each row that has arrived so far."""
        consumer, rows = confluent_kafka.Consumer(self.kafka.settings | {"group.id": "judge", "enable.auto.commit": False}), []
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition(topic, one.id, 0) for one in self.kafka.partitions(topic)])

        def read():
            events = [(one.partition(), json.loads(one.value())) for one in consumer.consume(1_000, 0.2) if not one.error()]
            rows.extend((index, event["row"]["n"]) for index, event in events if event.get("row"))
            return rows

        return read

    def reported(self, topic):
        """Returns the offsets of the group that has the topic's name."""
        settings = self.kafka.settings | {"group.id": topic, "enable.auto.commit": False}
        with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer, contextlib.suppress(confluent_kafka.KafkaException):
            found = consumer.committed([TopicPartition(topic, one.id) for one in self.kafka.partitions(topic)], 60)
            return {one.partition: one.offset for one in found if one.offset >= 0}
        # The coordinator is still loading.
        return {None: 0}


class OneBroker(Servers):
    def test_only_committed_transactions_are_stored_after_each_kind_of_login(self):
        self.kafka.create("ledger")
        first, second = (confluent_kafka.Producer(self.kafka.settings | {"transactional.id": name}) for name in "ab")
        for producer in first, second:
            producer.init_transactions(120)
        for step in range(4):
            for n, producer in enumerate([first, second], 2 * step):
                producer.begin_transaction()
                producer.produce("ledger", str(n))
                producer.flush(60)
            committed, aborted = (first, second) if step % 2 else (second, first)
            committed.commit_transaction(60)
            aborted.abort_transaction(60)
        self.kafka.send("ledger", ["100"])
        first.begin_transaction()
        first.produce("ledger", "101")
        first.flush(60)
        self.addCleanup(first.abort_transaction, 60)
        for name in MECHANISMS:
            self.db.execute(f"CREATE TABLE {name} (n int) USING heap")
            self.db.execute(f"CREATE SOURCE {name} FROM '{name}' INTO {name} WITH (topic = ledger, format = csv)")
            self.wait(name, messages=5, lag=0)
            self.assertEqual(self.numbers(name), [1, 2, 5, 6, 100])

    def test_a_topic_that_is_created_again_is_never_read_at_the_old_offset(self):
        def create_again(numbers):
            self.kafka.delete("again")
            self.kafka.create("again")
            self.kafka.send("again", numbered(numbers))

        self.db.execute(KEYLESS.format("t"))
        self.read("again", numbered(range(10)), "t", "on_gap = stop")
        create_again(range(10, 40))
        self.wait(error="created again")
        self.assertEqual(self.numbers(), list(range(10)))
        self.db.execute("ALTER SOURCE s SET (on_gap = 'skip')")
        until(lambda: 39 in self.numbers())
        create_again(range(40, 80))
        until(lambda: 79 in self.numbers())
        self.assertEqual(self.numbers(), list(range(80)))

    def test_a_subscription_halves_its_batches_and_rejects_only_what_never_fits(self):
        self.kafka.create("small", settings={"max.message.bytes": 2_000})
        self.subscribe("small")
        note = "CASE n WHEN 7 THEN (SELECT string_agg(md5(i::text), '') FROM generate_series(1, 200) g(i)) END"
        self.db.execute(f"INSERT INTO sent (time, k, n, note) SELECT to_timestamp(n), 'a', n, {note} FROM generate_series(0, 299) g(n)")
        read = self.reader("small")
        until(lambda: (0, 299) in read())
        self.assertEqual([n for _, n in read()[:299]], [n for n in range(300) if n != 7])
        until(lambda: self.query("SELECT 1 FROM cluster_schema.problems WHERE kind = 'rejects'"))
        self.assertIn("max.message.bytes", self.query("SELECT error FROM cnosdb_changes_rejects")[0][0])

    def test_a_subscription_uses_added_partitions(self):
        self.kafka.create("growing")
        self.subscribe("growing")
        numbers = itertools.count()
        for count in 1, 3:
            if count > 1:
                results(self.kafka.admin.create_partitions([admin.NewPartitions("growing", count)]))
            until(lambda count=count: len(self.kafka.partitions("growing")) == count)

            def reaches_all(read=self.reader("growing"), count=count):  # noqa: B008
                self.db.execute("INSERT INTO sent (time, k, n) VALUES (now(), %s, 1)", [str(next(numbers))])
                return len({index for index, _ in read()}) == count

            until(reaches_all)

    def test_a_group_has_only_stored_offsets_and_ends_with_its_source(self):
        self.kafka.create("lagging", 2)
        for partition in 0, 1:
            self.kafka.send("lagging", numbered(range(partition + 2)), partition=partition)
        self.follow("lagging", ", report_offsets = true, client_id = lagging, on_error = stop")
        until(lambda: self.reported("lagging") == {0: 2, 1: 3})
        self.kafka.send("lagging", ["bad"], partition=0)
        self.wait(error="message 0:2")
        self.assertEqual(self.reported("lagging"), {0: 2, 1: 3})
        self.db.execute("ALTER SOURCE s SET (on_error = reject)")
        until(lambda: self.reported("lagging") == {0: 3, 1: 3})
        self.wait(state="running")
        self.db.execute("DROP SOURCE s")
        until(lambda: self.reported("lagging") == {})


class ThreeBrokers(Servers):
    broker_count = 3

    def has_replicas(self, topic, numbers):
        return {frozenset(one.isrs) for one in self.kafka.partitions(topic)} == {frozenset(numbers)}

    def test_each_codec_is_read_while_leaders_move_and_a_log_that_is_cut_is_a_gap(self):
        first, second, _ = self.kafka.brokers
        self.kafka.create("cut", 1, [[1, 2]], {"unclean.leader.election.enable": "true"})
        self.kafka.create("codecs", 3, [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        self.kafka.send("codecs", numbered([-1]))
        self.db.execute(KEYLESS.format("codecs") + "; CREATE SOURCE codecs FROM 'kafka' INTO codecs WITH (topic = codecs, start = latest)")
        self.wait("codecs", state="running", lag=0)
        self.follow("cut")
        self.kafka.send("cut", numbered(range(5)))
        self.kafka.send("codecs", numbered(range(100)), "gzip")

        second.stop()
        until(lambda: self.has_replicas("cut", [1]))
        self.kafka.send("cut", numbered(range(5, 10)))
        self.kafka.send("codecs", numbered(range(100, 200)), "snappy")
        self.wait(messages=10)
        self.db.execute("ALTER SOURCE s DISABLE")

        # The broker that lacks five messages takes over, and gives their offsets to others.
        first.stop()
        second.start()
        until(lambda: self.has_replicas("cut", [2]) and self.has_replicas("codecs", [2, 3]), 180)
        self.kafka.send("cut", numbered(range(10, 20)))
        for start, codec in (200, "lz4"), (300, "zstd"):
            self.kafka.send("codecs", numbered(range(start, start + 100)), codec)
        self.db.execute("ALTER SOURCE s ENABLE")
        self.wait(error="was cut to offset 5 after it was read up to 10")
        self.db.execute("ALTER SOURCE s SET (on_gap = 'skip')")
        until(lambda: 19 in self.numbers())
        self.assertEqual((self.numbers(), self.rejects()), (list(range(20)), [("0:5", "22000")]))
        self.wait("codecs", messages=400)
        self.assertEqual(self.numbers("codecs"), list(range(400)))


class Kills(ThreeBrokers):
    node_count = 3
    test_each_codec_is_read_while_leaders_move_and_a_log_that_is_cut_is_a_gap = None

    def test_each_message_is_stored_once_and_each_change_is_delivered(self):
        for topic in "incoming", "outgoing":
            self.kafka.create(topic, 3, settings={"min.insync.replicas": 2})
        self.follow("incoming", ", report_offsets = true, client_id = incoming")
        self.subscribe("outgoing")
        done, count, written = threading.Event(), 0, []

        def produce():
            nonlocal count
            while not done.wait(0.1):
                self.kafka.send("incoming", numbered(range(count, count + 10)))
                count += 10

        producer = self.enterContext(ThreadPoolExecutor(1)).submit(produce)
        self.addCleanup(done.set)
        for step in range(int(os.environ.get("CNOSDB_KAFKA_KILLS", "3"))):
            self.db = self.connect(self.nodes[(step + 1) % 3])
            for victim in self.kafka.brokers[step % 3], self.nodes[step % 3]:
                numbers = range(len(written), len(written) + 100)
                self.db.execute("INSERT INTO sent (time, k, n) SELECT now(), n::text, n FROM unnest(%s::int[]) n", [list(numbers)])
                written += numbers
                victim.stop()
                before = len(self.numbers())
                until(lambda before=before: len(self.numbers()) > before + 20, 120)
                victim.start()
            until(lambda: self.has_replicas("incoming", [1, 2, 3]) and self.has_replicas("outgoing", [1, 2, 3]), 120)
        done.set()
        producer.result()
        until(lambda: len(set(self.numbers())) == count, 120)
        self.assertEqual(self.numbers(), list(range(count)))
        read = self.reader("outgoing")
        until(lambda: {n for _, n in read()} == set(written), 120)
        until(lambda: sum(self.reported("incoming").values()) == count, 120)
        print(f"{count} messages, {len(written)} changes, {len(read()) - len(written)} delivered twice")


if __name__ == "__main__":
    main()
