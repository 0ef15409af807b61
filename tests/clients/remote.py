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


def read(patterns, chunks=False, kind=2):
    """Asks for all samples of the series whose labels match. The kinds 0 to 3 are =, !=, =~ and !~."""
    matchers = b"".join(field(3, field(1, kind) + field(2, name) + field(3, pattern)) for name, pattern in patterns.items())
    return snappy.compress(field(1, field(2, 1 << 42) + matchers) + field(2, int(chunks)))


def parts(message, wanted):
    """Returns the values of a field of bytes."""
    found, rest = [], iter(message)

    def number(byte):
        return byte if byte < 128 else byte & 127 | number(next(rest)) << 7

    for key in rest:
        size = {0: 0, 1: 8}[key & 7] if key & 7 != 2 else number(next(rest))
        if key & 7 == 0:
            number(next(rest))
        value = bytes(next(rest) for _ in range(size))
        if key >> 3 == wanted:
            found.append(value)
    return found


def labels_read(answer):
    """Returns the labels of each series in the answer to a read."""
    (result,) = parts(snappy.decompress(answer), 1)
    pairs = ([(*parts(label, 1), *parts(label, 2)) for label in parts(series, 1)] for series in parts(result, 1))
    return [{name.decode(): value.decode() for name, value in labels} for labels in pairs]
