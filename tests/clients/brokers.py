"""Brokers for a test, on loopback: Apache Kafka, Mosquitto, Apache Pulsar and pulsar-lite, each with a real client."""

import contextlib
import functools
import getpass
import os
import pathlib
import queue
import socket
import socketserver
import subprocess
import tempfile
import threading
import urllib.request

import confluent_kafka
from clusters import until
from confluent_kafka import admin

# A broker of a test lives for seconds, so the optimizing compiler would only cost.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx1g"]


def java(library):
    return [*JAVA, "-cp", f"{os.environ['CNOSDB_JARS']}/{library}/*"]


class Process:
    """A broker that can stop, and start again on its port."""

    def __init__(self, stack):
        self.stack, self.process, self.command = stack, None, []
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.port = self.reserve_port()
        stack.callback(self.stop)

    def reserve_port(self):
        reserved = self.stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return reserved.getsockname()[1]

    def start(self):
        self.launch()
        self.await_port()

    def launch(self):
        self.process = subprocess.Popen(self.command, cwd=self.folder, stdout=subprocess.DEVNULL)

    def await_port(self):
        for _ in range(15_000):
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)):
                return
            with contextlib.suppress(subprocess.TimeoutExpired):
                raise RuntimeError(f"{self.command[0]} ended with {self.process.wait(0.02)}")
        raise TimeoutError(self.command[0])

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class KafkaBroker(Process):
    """A broker that is also a controller."""

    def __init__(self, stack, number):
        super().__init__(stack)
        self.number, self.controller_port, self.secure_port = number, self.reserve_port(), self.reserve_port()
        self.command = [*java("kafka"), "kafka.Kafka", "settings"]

    def prepare(self, peers, login):
        listeners = f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller_port}"
        settings = {
            "process.roles": "broker,controller",
            "node.id": self.number,
            "controller.quorum.voters": ",".join(f"{peer.number}@127.0.0.1:{peer.controller_port}" for peer in peers),
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
            "listeners": listeners + (f",SASL_SSL://127.0.0.1:{self.secure_port}" if login else ""),
            "log.dirs": "data",
            "log.retention.ms": -1,
            "log.cleaner.enable": "false",
            "auto.create.topics.enable": "false",
            "broker.heartbeat.interval.ms": 500,
            "broker.session.timeout.ms": 9_000 if len(peers) > 1 else 120_000,
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": len(peers),
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": len(peers),
            "transaction.state.log.min.isr": 1,
        }
        if login:
            (certificate, key), password = login
            (self.folder / "keys.pem").write_text(key.read_text() + certificate.read_text())
            module = "org.apache.kafka.common.security"
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": "keys.pem", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
            settings["listener.name.sasl_ssl.plain.sasl.jaas.config"] = f'{module}.plain.PlainLoginModule required user_reader="{password}";'
            for bits in 256, 512:
                settings[f"listener.name.sasl_ssl.scram-sha-{bits}.sasl.jaas.config"] = f"{module}.scram.ScramLoginModule required;"
        (self.folder / "settings").write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        tool = [*java("kafka"), "kafka.tools.StorageTool", "format", "-t", "Q25vc0RCIHRlc3QgS2FmaQ", "-c", "settings"]
        formatted = subprocess.run(tool, cwd=self.folder, capture_output=True, check=False)
        assert formatted.returncode == 0, formatted


class Kafka:
    """Apache Kafka, which starts at its first use. With a `login`, of certificate files and a password, `secure_url` takes `reader`."""

    def __init__(self, stack, count=1, login=None):
        self.brokers, self.login = [KafkaBroker(stack, number) for number in range(1, count + 1)], login
        self.addresses = ",".join(f"127.0.0.1:{broker.port}" for broker in self.brokers)
        self.url, self.secure_url = f"kafka://{self.addresses}", f"kafka://127.0.0.1:{self.brokers[0].secure_port}"
        self.settings = {"bootstrap.servers": self.addresses, "log_level": 0, "enable.metrics.push": False}

    @functools.cached_property
    def admin(self):
        for broker in self.brokers:
            broker.prepare(self.brokers, self.login)
            broker.launch()
        for broker in self.brokers:
            broker.await_port()
        client = admin.AdminClient(self.settings)
        until(lambda: len(client.list_topics(timeout=120).brokers) == len(self.brokers), 120)
        for mechanism in [admin.ScramMechanism.SCRAM_SHA_256, admin.ScramMechanism.SCRAM_SHA_512] if self.login else []:
            user = admin.UserScramCredentialUpsertion("reader", admin.ScramCredentialInfo(mechanism, 4096), self.login[1].encode(), b"salt")
            results(client.alter_user_scram_credentials([user]))
        return client

    def create(self, topic, partitions=1, replicas=None, settings=None):
        """`replicas` lists the brokers of each partition, the leader first."""
        placing = {"replica_assignment": replicas} if replicas else {"replication_factor": len(self.brokers)}
        results(self.admin.create_topics([admin.NewTopic(topic, partitions, config=settings or {}, **placing)], operation_timeout=60))
        until(lambda: [one.leader > 0 for one in self.partitions(topic)] == [True] * partitions)
        # A broker names itself the leader before it serves the partition. A sender that is refused would repeat the others.
        with contextlib.closing(confluent_kafka.Consumer(self.settings | {"group.id": "unused"})) as consumer:

            def are_served():
                with contextlib.suppress(confluent_kafka.KafkaException):
                    return all(consumer.get_watermark_offsets(confluent_kafka.TopicPartition(topic, at), 10) for at in range(partitions))

            until(are_served)

    def delete(self, topic):
        results(self.admin.delete_topics([topic], operation_timeout=60))
        until(lambda: not self.partitions(topic))

    def partitions(self, topic):
        """Among several brokers the question may go to a dead one. Then the list is soon returned empty."""
        seconds = 3 if len(self.brokers) > 1 else 120
        with contextlib.suppress(confluent_kafka.KafkaException):
            return sorted(self.admin.list_topics(topic, timeout=seconds).topics[topic].partitions.values(), key=lambda one: one.id)
        return []

    def send(self, topic, messages, compression="none", **options):
        settings = {"compression.type": compression, "queue.buffering.max.messages": 0, "sticky.partitioning.linger.ms": 0, "linger.ms": 1000}
        # A repeated batch must keep its place. A single broker refuses one only while it creates the partition.
        in_order = {"enable.idempotence": True} if len(self.brokers) > 1 else {"max.in.flight": 1}
        producer, failures = confluent_kafka.Producer(self.settings | settings | in_order), []
        for count, message in enumerate(messages, 1):
            producer.produce(topic, message, on_delivery=lambda error, _: error and failures.append(error), **options)
            if count % 500_000 == 0:
                producer.flush(60)
        assert (producer.flush(120), failures) == (0, [])


def results(futures):
    """Waits for the answers to a request of Kafka's admin client."""
    return [future.result(120) for future in futures.values()]


class Mosquitto(Process):
    """`secure_url` asks for TLS, for the certificate that the broker has itself, and for the password of `reader`."""

    def __init__(self, stack, password):
        super().__init__(stack)
        self.certificate, self.key = make_certificate(self.folder)
        subprocess.run(["mosquitto_passwd", "-b", "-c", self.folder / "users", "reader", password], check=True)
        secure_port = self.reserve_port()
        settings = ["per_listener_settings true", f"user {getpass.getuser()}", "log_dest none", "max_queued_messages 0"]
        settings += [f"listener {secure_port} 127.0.0.1", "password_file users", "require_certificate true"]
        settings += [f"cafile {self.certificate}", f"certfile {self.certificate}", f"keyfile {self.key}"]
        settings += [f"listener {self.port} 127.0.0.1", "allow_anonymous true", "set_tcp_nodelay true", ""]
        (self.folder / "settings").write_text("\n".join(settings))
        self.command = ["mosquitto", "-c", "settings"]
        self.url, self.secure_url = f"mqtt://127.0.0.1:{self.port}", f"mqtts://127.0.0.1:{secure_port}"
        self.start()

    def listen(self, settings):
        """Restarts with a further listener, and returns its port."""
        port = self.reserve_port()
        with open(self.folder / "settings", "a") as file:
            file.write(f"listener {port} 127.0.0.1\nallow_anonymous true\n{settings}")
        self.stop()
        self.start()
        return port

    def send(self, topic, messages, retain=False):
        from paho.mqtt import publish

        publish.multiple([(topic, message, 1, retain) for message in messages], "127.0.0.1", self.port)


class PulsarRelay(socketserver.BaseRequestHandler):
    """Turns a reset into a regular close: after a reset, pulsar-lite keeps the consumers of a socket for ever."""

    def handle(self):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.target)) as broker:
            threading.Thread(target=self.forward, args=[broker], daemon=True).start()
            ports = [b"127.0.0.1:%d" % port for port in (self.server.target, self.server.server_address[1])]
            with broker.makefile("rb") as frames:
                while length := frames.read(4):
                    with contextlib.suppress(OSError):
                        self.request.sendall(length + frames.read(int.from_bytes(length)).replace(*ports))

    def forward(self, broker):
        with contextlib.suppress(OSError):
            while piece := self.request.recv(1 << 16):
                broker.sendall(piece)
        with contextlib.suppress(OSError):
            broker.shutdown(socket.SHUT_WR)


class PulsarLite(Process):
    def __init__(self, stack, partitions=0):
        import pulsar
        import pulsar_lite

        super().__init__(stack)
        (self.folder / "pulsar-lite.toml").write_text(f"default_partitions = {partitions}\n[metrics]\nenabled = false\n")
        program = pathlib.Path(pulsar_lite.__file__).parent / "bin/pulsar-lite"
        self.command = [program, "--addr", f"127.0.0.1:{self.port}", "--db-path", "data", "--log-level", "off"]
        relay = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), PulsarRelay))
        relay.daemon_threads, relay.target = True, self.port
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        stack.callback(relay.shutdown)
        self.url, direct = (f"pulsar://127.0.0.1:{port}" for port in (relay.server_address[1], self.port))
        self.start()
        self.client = pulsar.Client(direct, logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))
        stack.callback(self.client.close)

    def send(self, topic, messages, **options):
        producer = self.client.create_producer(topic, block_if_queue_full=True, **options)
        results = queue.Queue()
        for message in messages:
            producer.send_async(message.encode(), lambda result, _: results.put(result.name))
        assert {results.get(timeout=60) for _ in messages} == {"Ok"}
        producer.close()

    def nudge(self, topic):
        """pulsar-lite sometimes misses a dispatch until the next message. Empty ones have no rows."""
        self.send(topic, ["", ""])


class ApachePulsar(PulsarLite):
    """A standalone broker with its bookie. scripts/install-test-tools.sh --applications downloads it."""

    def __init__(self, stack, partitions=0):
        import pulsar

        Process.__init__(self, stack)
        web_port, self.url = self.reserve_port(), f"pulsar://127.0.0.1:{self.port}"
        settings = ["clusterName=standalone", f"brokerServicePort={self.port}", f"webServicePort={web_port}", "bindAddress=127.0.0.1"]
        settings += ["advertisedAddress=127.0.0.1", "allowLoopback=true", "listeningInterface=lo", "journalSyncData=false", "diskUsageThreshold=0.999"]
        settings += [f"managedLedgerDefault{name}=1" for name in ("EnsembleSize", "WriteQuorum", "AckQuorum")]
        settings += ["defaultRetentionTimeInMinutes=-1", "defaultRetentionSizeInMB=-1", "loadBalancerEnabled=false", "maxMessageSize=1048576"]
        settings += ["allowAutoTopicCreationType=partitioned", f"defaultNumPartitions={partitions}"] if partitions else []
        (self.folder / "settings").write_text("\n".join(settings))
        opened = [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in ("java.io", "java.nio", "java.util.zip", "sun.net", "jdk.internal.misc")]
        self.command = [*java("pulsar"), *opened, "org.apache.pulsar.PulsarStandaloneStarter", "-c", "settings", "-nfw", "-nss"]
        self.start()
        self.client = pulsar.Client(self.url, logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))
        stack.callback(self.client.close)

        def has_namespace():
            with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{web_port}/admin/v2/namespaces/public") as answer:
                return b"public/default" in answer.read()
            return False

        until(has_namespace, 120)


Pulsar = ApachePulsar if os.environ.get("CNOSDB_PULSAR") == "apache" else PulsarLite


def make_certificate(folder, name="broker", extensions=("subjectAltName=IP:127.0.0.1", "basicConstraints=CA:FALSE")):
    """Returns the files of a self-signed certificate and of its key."""
    files = folder / f"{name}.pem", folder / f"{name}.key"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    command += [word for one in extensions for word in ("-addext", one)] + ["-subj", "/CN=broker"]
    subprocess.run([*command, "-out", files[0], "-keyout", files[1]], check=True, capture_output=True)
    return files


def connection(name, url, **more):
    """Returns the settings of a connection for the tenant cnosdb."""
    lines = "".join(f'{key} = "{value}"\n' for key, value in more.items())
    return f'[connections.{name}]\nurl = "{url}"\ntenants = ["cnosdb"]\n{lines}'
