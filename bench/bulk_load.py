#!/usr/bin/env python3
"""COPY into a hypertable of 105 columns, with the types of ClickBench, and into an ordinary table.

    bench/bulk_load.py CNOSDB_BINARY… [--scale 1] [--only wide|ordinary] [--timescaledb URL]

A scale of 1 has 300,000 wide and a million ordinary rows. Without a URL the peer is PostgreSQL, with an index of the time.
"""

import argparse
import contextlib
import datetime
import pathlib
import random
import sys
import time

import psycopg

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node
import servers

ROWS_OF_COPY = 100_000
WIDE_TYPES = ["timestamp"] * 2 + ["date"] + ["bigint"] * 6 + ["integer"] * 19 + ["smallint"] * 48 + ["text"] * 28
WIDE = "CREATE TABLE loaded (ts timestamp NOT NULL, " + ", ".join(f"c{n} {kind} NOT NULL" for n, kind in enumerate(WIDE_TYPES)) + ")"
HYPERTABLE = WIDE + " WITH (tsdb.hypertable, tsdb.partition_column = 'ts', tsdb.segmentby = '', tsdb.chunk_interval = '3 days')"
ORDINARY = "CREATE TABLE loaded (id bigserial PRIMARY KEY, name text NOT NULL, site int, price float8)"


def wide_lines(count: int) -> list[str]:
    draw, start = random.Random(1), datetime.datetime(2013, 7, 1, tzinfo=datetime.UTC)
    small = ["\t".join(str(int(10 * draw.random() ** 3)) for _ in range(19 + 48 + 25)) for _ in range(1_000)]

    def line(number: int) -> str:
        stamp = str(start + datetime.timedelta(seconds=2 * number))[:19]
        ids = [str(draw.getrandbits(63)) for _ in range(6)]
        urls = [f"https://site{page[:3]}.example/pages/{page}" for page in ids[:3]]
        return "\t".join([stamp, stamp, stamp, stamp[:10], *ids, draw.choice(small), *urls]) + "\n"

    return [line(number) for number in range(count)]


def ordinary_lines(count: int) -> list[str]:
    return [f"item {n}\t{n % 1000}\t{n / 8}\n" for n in range(count)]


def rate(url: str, definition: str, lines: list[str]) -> float:
    """Returns rows a second."""
    parts = ["".join(lines[first : first + ROWS_OF_COPY]).encode() for first in range(0, len(lines), ROWS_OF_COPY)]
    columns = b"(name, site, price)" if definition == ORDINARY else b""
    with psycopg.connect(url, autocommit=True) as db:
        db.execute(definition.encode())
        begun = time.perf_counter()
        for part in parts:
            with db.cursor().copy(b"COPY loaded %s FROM STDIN" % columns) as copy:
                copy.write(part)
        seconds = time.perf_counter() - begun
        assert db.execute("SELECT count(*) FROM loaded").fetchone() == (len(lines),)
        db.execute("DROP TABLE loaded")
    return len(lines) / seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+")
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--only", choices=["wide", "ordinary"])
    parser.add_argument("--timescaledb")
    wanted = parser.parse_args()
    peers_wide = HYPERTABLE if wanted.timescaledb else WIDE + "; CREATE INDEX ON loaded (ts DESC)"
    loads = {"wide": (wide_lines, 300_000, HYPERTABLE, peers_wide), "ordinary": (ordinary_lines, 1_000_000, ORDINARY, ORDINARY)}
    for name in [wanted.only] if wanted.only else loads:
        generate, count, ours, theirs = loads[name]
        lines = generate(int(count * wanted.scale))
        with contextlib.ExitStack() as stack:
            peer = rate(wanted.timescaledb or stack.enter_context(servers.postgres(fsync="on")), theirs, lines)
        for binary in wanted.binaries:
            with node.started(binary) as server:
                own, cpu = rate(server.url, ours, lines), server.cpu_seconds() * 1e6 / len(lines)
            print(f"{name}, {binary}: {own:,.0f} rows a second, {own / peer:.2f} of the peer's; {cpu:.1f} µs of CPU each", flush=True)


if __name__ == "__main__":
    main()
