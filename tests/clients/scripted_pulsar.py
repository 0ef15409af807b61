"""A broker with one topic, for what pulsar-lite lacks: TLS, tokens, redirects, a proxy, and entries in a chosen order.

It follows Pulsar's binary protocol. Tests also read it with Apache's client, which is the judge.
"""

import contextlib
import socketserver
import ssl
import threading
import zlib

from scripted_kafka import sized

CONNECT, CONNECTED, SUBSCRIBE, MESSAGE, ACK, FLOW, UNSUBSCRIBE, SUCCESS, ERROR = 2, 3, 4, 9, 10, 11, 12, 13, 14
CLOSE, PING, PARTITIONS, LOOKUP, STATISTICS = 16, 18, 21, 23, 25
LEDGER, PUBLISH_MS, ZLIB = 7, 1_700_000_000_000, 2


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def encode(fields):
    """Protobuf, from a value for each field number."""
    out = b""
    for number, value in fields.items():
        if isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            data = encode(value) if isinstance(value, dict) else value.encode()
            out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


def decode(data):
    rest, fields = iter(data), {}

    def take_varint():
        byte = next(rest, 0)
        return byte if byte < 128 else byte & 127 | take_varint() << 7

    while key := take_varint():
        value = take_varint()
        fields[key >> 3] = bytes(next(rest) for _ in range(value)) if key & 7 else value
    return fields


class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError), self.server.tls.wrap_socket(self.request, server_side=True) as self.stream:
            reader = self.stream.makefile("rb")
            while length := reader.read(4):
                envelope = decode(reader.read(int.from_bytes(length))[4:])
                self.answer(envelope[1], decode(envelope[envelope[1]]))

    def send(self, kind, fields, entry=b""):
        self.stream.sendall(sized(sized(encode({1: kind, kind: fields})) + entry))

    def answer(self, kind, command):
        broker = self.server
        if kind == CONNECT:
            if (command.get(5), command.get(3)) != (b"token", broker.token.encode()):
                self.send(ERROR, {1: 0, 2: 3, 3: "wrong token"})
                raise PermissionError
            self.proxy_to = command.get(6, b"").decode()
            self.send(CONNECTED, {1: "scripted", 2: 12})
        elif kind == PARTITIONS:
            self.send(kind + 1, {1: 0, 2: command[2], 3: 0})
        elif kind == LOOKUP:
            # First a redirect, then a broker behind the proxy. Both are this server.
            is_final = command.get(3, 0)
            url = broker.url.replace("127.0.0.1", "localhost") if is_final else broker.url
            self.send(kind + 1, {2: url, 3: is_final, 4: command[2], 5: 1, 8: is_final})
        elif kind == SUBSCRIBE:
            assert self.proxy_to == f"localhost:{broker.server_address[1]}"
            self.next_entry, self.permits = broker.acknowledged, 0
            self.send(SUCCESS, {1: command[5]})
        elif kind == FLOW:
            self.permits += command[2]
            while self.permits > 0 and self.next_entry < len(broker.entries):
                count, entry = broker.entries[self.next_entry]
                self.send(MESSAGE, {1: command[1], 2: {1: LEDGER, 2: self.next_entry}}, entry)
                self.next_entry, self.permits = self.next_entry + 1, self.permits - count
        elif kind == ACK:
            broker.acknowledged = max(broker.acknowledged, decode(command[3])[2] + 1)
        elif kind == STATISTICS:
            self.send(kind + 1, {1: command[1], 15: len(broker.entries) - broker.acknowledged})
        elif kind == PING:
            self.send(kind + 1, {})
        elif kind in (UNSUBSCRIBE, CLOSE):
            self.send(SUCCESS, {1: command[2]})


class ScriptedPulsar(socketserver.ThreadingTCPServer):
    """Sends entries only when it gets permits. All subscriptions share what is acknowledged."""

    daemon_threads = True

    def __init__(self, stack, certificate, token):
        super().__init__(("127.0.0.1", 0), Handler)
        self.tls, self.token, self.entries, self.acknowledged = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), token, [], 0
        self.tls.load_cert_chain(*certificate)
        self.url = f"pulsar+ssl://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=stack.enter_context(self).serve_forever, daemon=True).start()
        stack.callback(self.shutdown)

    def append(self, payload, header):
        header = {1: "producer", 2: len(self.entries), 3: PUBLISH_MS} | header
        self.entries.append((header.get(11, 1), sized(encode(header)) + payload))

    def append_batch(self, messages):
        payload = b"".join(sized(encode({3: len(message)})) + message for message in messages)
        self.append(zlib.compress(payload), {8: ZLIB, 9: len(payload), 11: len(messages)})

    def append_chunk(self, message, index):
        """Each byte of the message is a chunk."""
        size = len(message)
        self.append(message[index : index + 1], {9: size, 26: message.decode(), 27: size, 28: size, 29: index})
