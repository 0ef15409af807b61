"""Messages of Prometheus' remote write and remote read."""

import struct

import snappy

HEADERS = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(tag, value):
    """Encodes a field of a protocol buffer, by the type of its value."""
    if isinstance(value, int):
        return varint(tag << 3) + varint(value)
    if isinstance(value, float):
        return varint(tag << 3 | 1) + struct.pack("<d", value)
    value = value.encode() if isinstance(value, str) else value
    return varint(tag << 3 | 2) + varint(len(value)) + value


def samples(pairs):
    return b"".join(field(2, field(1, value) + field(2, ms)) for ms, value in pairs)


def write(series):
    """Encodes (labels, [(milliseconds, value)]) as version 1."""

    def named(labels):
        return b"".join(field(1, field(1, name) + field(2, value)) for name, value in sorted(labels.items()))

    return snappy.compress(b"".join(field(1, named(labels) + samples(pairs)) for labels, pairs in series))


HEADERS_2 = {
    **HEADERS,
    "Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request",
    "X-Prometheus-Remote-Write-Version": "2.0.0",
}
HISTOGRAM_2 = field(3, field(1, 1) + field(3, 0.5) + field(15, 1))
EXEMPLAR_2 = field(4, field(2, 0.5) + field(3, 1))


def write2(symbols, references, pairs, more=b""):
    """Encodes one counter as version 2, with its metadata and the start time of each sample."""
    started = b"".join(field(2, field(1, value) + field(2, ms) + field(3, 1)) for ms, value in pairs)
    series = field(1, b"".join(map(varint, references))) + started + more + field(5, field(1, 1) + field(3, 1))
    return snappy.compress(b"".join(field(4, symbol) for symbol in symbols) + field(5, series))


def read(patterns, chunks=False):
    """Asks for all samples of the series whose labels match regular expressions."""
    matchers = b"".join(field(3, field(1, 2) + field(2, name) + field(3, pattern)) for name, pattern in patterns.items())
    return snappy.compress(field(1, field(2, 1 << 42) + matchers) + field(2, int(chunks)))
