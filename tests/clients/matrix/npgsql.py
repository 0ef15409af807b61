"""Sends the messages that Npgsql sends at connection and for the example of docs/load/clients.md: npgsql.py URL

It reads the answers as strictly as Npgsql does, and prints the example's result.
"""

import re
import socket
import struct
import sys
from pathlib import Path
from urllib.parse import urlsplit

url = urlsplit(sys.argv[1])
wire = socket.create_connection((url.hostname, url.port)).makefile("rwb")
BINARY = struct.pack(">hh", 1, 1)


def send(*messages):
    wire.writelines(kind + struct.pack(">i", len(body) + 4) + body for kind, body in messages)
    wire.flush()


def answers(pattern):
    """Reads up to ReadyForQuery. The kinds of the messages must match the pattern."""
    found = []
    while not found or found[-1][0] != b"Z":
        kind, length = struct.unpack(">ci", wire.read(5))
        found.append((kind, wire.read(length - 4)))
    assert re.fullmatch(pattern, b"".join(kind for kind, _ in found)), found[-5:]
    return [body for _, body in found]


def command(sql, *parameters):
    """Returns the messages of a command, whose parameters and results are all binary."""
    count = struct.pack(">h", len(parameters))
    types = b"".join(struct.pack(">i", oid) for oid, _ in parameters)
    values = b"".join(struct.pack(">i", len(value)) + value for _, value in parameters)
    bind = b"\0\0" + (BINARY if parameters else b"\0\0") + count + values + BINARY
    return (b"P", b"\0%b\0" % sql + count + types), (b"B", bind), (b"D", b"P\0"), (b"E", bytes(5)), (b"S", b"")


send((b"", struct.pack(">hh", 3, 0) + b"user\0root\0client_encoding\0UTF8\0database\0cnosdb\0\0"))
assert b"integer_datetimes\0on\0" in answers(b"RS+KZ")
type_queries = (Path(__file__).parent / "tools/npgsql.sql").read_bytes().split(b";\n")[:3]
send((b"Q", b";\n".join([b"SELECT version()", *type_queries]) + b";\n\0"))
answers(b"TDCTD+C(TD*C){2}Z")

row = (1184, struct.pack(">q", 820_540_800_000_000)), (25, b"a"), (701, struct.pack(">d", 21.5))
send(*command(b"INSERT INTO air (time, station, temperature) VALUES ($1, $2, $3)", *row))
assert answers(b"12nCZ")[3] == b"INSERT 0 1\0"
# A connection from the pool is reset in the same packet as its next command.
send((b"Q", b"DISCARD ALL\0"), *command(b"SELECT max(temperature) FROM air"))
answers(b"S*CS*Z")
print(struct.unpack(">hid", answers(b"12TDCZ")[3])[2])
send((b"X", b""))
