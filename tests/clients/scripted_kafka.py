"""A broker with one partition, for what Apache Kafka cannot be made to do on demand: batches with holes, fetches that
end within a transaction, tiered storage, and the refusals of Event Hubs.

It follows Kafka's protocol guide. Tests also read it with librdkafka's consumer, which is the judge.
"""

import base64
import contextlib
import hashlib
import hmac
import socketserver
import ssl
import threading
from struct import pack, unpack, unpack_from

PRODUCE, FETCH, OFFSETS, METADATA, HANDSHAKE, VERSIONS, AUTHENTICATE = 0, 1, 2, 3, 17, 18, 36
KNOWN = {PRODUCE: 3, FETCH: 4, OFFSETS: 2, METADATA: 4, HANDSHAKE: 1, VERSIONS: 0, AUTHENTICATE: 0}
TRANSACTIONAL, CONTROL, TOPIC = 16, 32, "scripted"


def string(text):
    return pack(">h", len(text)) + text.encode()


def sized(data):
    return pack(">i", len(data)) + data


def array(*items):
    return pack(">i", len(items)) + b"".join(items)


def short(data):
    """Bytes after their length as a varint."""
    assert len(data) < 64
    return bytes([2 * len(data)]) + data


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        self.is_known = False
        with contextlib.suppress(OSError), self.server.tls.wrap_socket(self.request, server_side=True) as stream:
            reader = stream.makefile("rb")
            while length := reader.read(4):
                request = reader.read(*unpack(">i", length))
                key, version, number, skipped = unpack_from(">hhih", request)
                stream.sendall(sized(pack(">i", number) + self.answer(key, version, request[10 + skipped :])))

    def answer(self, key, version, body):
        broker = self.server
        if key == VERSIONS:
            return pack(">h", 35 if version else 0) + array(*(pack(">hhh", api, 0, top) for api, top in KNOWN.items()))
        if key == HANDSHAKE:
            self.mechanism = body[2:].decode()
            return pack(">h", 0) + array(string(self.mechanism))
        if key == AUTHENTICATE:
            reply = self.authenticate(body[4:].decode())
            return pack(">hh", 58 if reply is None else 0, -1) + sized((reply or "").encode())
        if not self.is_known:
            raise PermissionError
        if key == METADATA:
            node = pack(">i", 1) + string("127.0.0.1") + pack(">ih", broker.server_address[1], -1)
            partition = pack(">hii", 0, 0, 1) + 2 * array(pack(">i", 1))
            topic = pack(">h", 0) + string(TOPIC) + b"\0" + array(partition)
            return pack(">i", 0) + array(node) + string("cluster") + pack(">i", 1) + array(topic)
        if key == PRODUCE:
            # As Azure Event Hubs does, it refuses a batch with a codec.
            batch = body[body.index(string(TOPIC)) + len(string(TOPIC)) + 12 :]
            code = 43 if batch[22] & 7 else 0
            broker.produced += [] if code else [batch]
            return array(string(TOPIC) + array(pack(">ihqq", 0, code, 0, -1))) + pack(">i", 0)
        if key == OFFSETS:
            (ms,) = unpack(">q", body[-8:])
            timed = next((offset for offset in range(broker.end) if 1000 + offset >= ms), -1)
            partition = pack(">ihqq", 0, 0, -1, {-2: 0, -1: broker.end}.get(ms, timed))
        elif unpack_from(">i", body, 4)[0] < broker.remote_read_ms:
            partition = pack(">ihqq", 0, 0, broker.end, broker.end) + array() + sized(b"")
        else:
            partition = broker.fetch(*unpack(">q", body[-12:-4]), is_committed=body[16] == 1)
        return pack(">i", 0) + array(string(TOPIC) + array(partition))

    def authenticate(self, message):
        """Returns the reply, or None for a wrong password."""
        if self.mechanism == "PLAIN":
            self.is_known = message == f"\0reader\0{self.server.password}"
            return "" if self.is_known else None
        if message.startswith("n,,n=reader,r="):
            challenge = message.split(",")[-1] + "server,s=c2FsdA==,i=4096"
            self.exchange = f"{message[3:]},{challenge}"
            return challenge
        name, (unproved, proof) = f"sha{self.mechanism[-3:]}", message.split(",p=")
        salted = hashlib.pbkdf2_hmac(name, self.server.password.encode(), b"salt", 4096)
        key, exchange = hmac.digest(salted, b"Client Key", name), f"{self.exchange},{unproved}".encode()
        signature = hmac.digest(hashlib.new(name, key).digest(), exchange, name)
        self.is_known = base64.b64decode(proof) == bytes(a ^ b for a, b in zip(key, signature, strict=True))
        own = hmac.digest(hmac.digest(salted, b"Server Key", name), exchange, name)
        return "v=" + base64.b64encode(own).decode() if self.is_known else None


class ScriptedKafka(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, 64

    def __init__(self, stack, certificate_files, password, remote_read_ms=0):
        """A fetch that allows less time than `remote_read_ms` gets nothing, as from tiered storage."""
        super().__init__(("127.0.0.1", 0), Handler)
        self.tls, self.password = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), password
        self.tls.load_cert_chain(*certificate_files)
        self.batches, self.aborted, self.open, self.end, self.grown = [], [], {}, 0, threading.Condition()
        self.remote_read_ms, self.produced = remote_read_ms, []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=stack.enter_context(self).serve_forever, daemon=True).start()
        stack.callback(self.shutdown)

    def append(self, values, producer=-1, key=b"", attributes=0):
        """Adds a batch, of a transaction if it has a producer. None is a record that compaction has removed."""
        with self.grown:
            if producer >= 0:
                attributes |= TRANSACTIONAL
                self.open.setdefault(producer, self.end)
            kept = [(index, value) for index, value in enumerate(values) if value is not None]
            records = [short(bytes([0, 0, 2 * index]) + short(key) + short(value) + b"\0") for index, value in kept]
            body = pack(">hiqqqhi", attributes, len(values) - 1, 1000 + self.end, 1000 + self.end, producer, 0, 0) + array(*records)
            batch = pack(">q", self.end) + sized(pack(">ibI", 0, 2, crc32c(body)) + body)
            self.end += len(values)
            self.batches.append((self.end, batch))
            self.grown.notify_all()

    def finish(self, producer, commits):
        with self.grown:
            self.append([bytes(6)], producer, pack(">hh", 0, commits), CONTROL)
            first = self.open.pop(producer)
            if not commits:
                self.aborted.append((self.end, pack(">qq", producer, first)))

    def fetch(self, offset, is_committed):
        """Answers with three batches and the start of the next, so that transactions span fetches."""
        with self.grown:
            self.grown.wait_for(lambda: min(self.open.values(), default=self.end) > offset, 0.2)
            stable = min(self.open.values(), default=self.end) if is_committed else self.end
            batches = [batch for end, batch in self.batches if offset < end <= stable]
            aborted = [one for end, one in self.aborted if offset < end and is_committed]
            records = b"".join(batches[:3]) + b"".join(batches[3:4])[:30]
            return pack(">ihqq", 0, 0, self.end, stable) + array(*aborted) + sized(records)
