"""A client that sends the messages of the extended protocol exactly as a test lists them."""

import socket
import struct
import urllib.parse

SYNC, FLUSH = b"S\0\0\0\4", b"H\0\0\0\4"


def message(kind, body):
    return kind + struct.pack("!i", len(body) + 4) + body


def parse(text, name=""):
    return message(b"P", f"{name}\0{text}\0".encode() + b"\0\0")


def bind(values=(), statement=""):
    """Binds the unnamed portal. Bytes are sent in the binary format, and all other values as text."""
    formats = b"".join(struct.pack("!h", isinstance(value, bytes)) for value in values)
    sent = [value if value is None or isinstance(value, bytes) else str(value).encode() for value in values]
    fields = b"".join(struct.pack("!i", -1) if value is None else struct.pack("!i", len(value)) + value for value in sent)
    count = struct.pack("!h", len(values))
    return message(b"B", f"\0{statement}\0".encode() + count + formats + count + fields + b"\0\0")


def describe():
    return message(b"D", b"P\0")


def execute(rows_max=0):
    return message(b"E", b"\0" + struct.pack("!i", rows_max))


def once(text):
    return parse(text) + bind() + execute()


def repeated(text, rows):
    """Returns the messages that run a statement for each row, as a driver's batch does."""
    return parse(text) + b"".join(bind(row) + execute() for row in rows)


def shown(kind, body):
    """Returns what two servers must agree on of an answer."""
    match kind:
        case b"E":
            return "error", next(field[1:].decode() for field in body.split(b"\0") if field.startswith(b"C"))
        case b"C":
            return "tag", body[:-1].decode()
        case b"T":
            return "columns", body[:2]
        case _:
            return kind.decode(), body


class Pipeline:
    def __init__(self, url):
        address = urllib.parse.urlsplit(url)
        self.socket = socket.create_connection((address.hostname, address.port), timeout=120)
        self.incoming = self.socket.makefile("rb")
        options = f"user\0{address.username}\0database\0{address.path[1:]}\0TimeZone\0UTC\0\0".encode()
        self.send(message(b"", struct.pack("!i", 3 << 16) + options))
        self.answers()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.incoming.close()
        self.socket.close()

    def send(self, messages):
        self.socket.sendall(messages)

    def receive(self):
        """Returns the next answer that is no notice and no setting."""
        while True:
            header = self.incoming.read(5)
            if len(header) < 5:
                raise ConnectionError("the server has closed the connection")
            kind, length = struct.unpack("!ci", header)
            body = self.incoming.read(length - 4)
            if kind not in b"NS":
                return shown(kind, body)

    def answers(self):
        """Returns all answers up to the next ReadyForQuery."""
        answers = []
        while not answers or answers[-1][0] != "Z":
            answer = self.receive()
            # PostgreSQL refuses a bad parameter at Bind, and CnosDB at the Execute of the same row.
            while answer[0] == "error" and answers and answers[-1][0] in ("2", "n", "columns"):
                answers.pop()
            answers.append(answer)
        return answers

    def run(self, messages):
        self.send(messages + SYNC)
        return self.answers()

    def query(self, text):
        self.send(message(b"Q", text.encode() + b"\0"))
        return self.answers()


def of_kind(kind, answers):
    return [value for own, value in answers if own == kind]
