"""What the change log costs: changes.py CNOSDB_BINARY [MILLIONS_OF_LINES] [BINARY_WITHOUT_THE_LOG]

Two clients send lines of ten fields. The store is a directory on the same disk, and the standby shares the machine.
A load ends when its rows are in files, and in the archive if there is one. Each rate is the best of three loads.
"""

import http.client
import os
import pathlib
import random
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import clusters
from log_kit import ARCHIVE, archive, one, reader
from pods import eventually

REQUEST_LINES, SERIES, CLIENTS, LOADS = 10_000, 1_000, 2, 3


def make_bodies(count: int) -> list[bytes]:
    chance = random.Random(1)
    fields = [",".join(f"f{n}={chance.randrange(100)}i" for n in range(10)).encode() for _ in range(50_000)]

    def line(n: int) -> bytes:
        return b"cpu,host=h%d %s %d000000000" % (n % SERIES, chance.choice(fields), 1_700_000_000 + n // SERIES)

    return [b"\n".join(map(line, range(first, first + REQUEST_LINES))) for first in range(0, count, REQUEST_LINES)]


def send(node: clusters.Node, body: bytes) -> None:
    client = http.client.HTTPConnection(node.http.removeprefix("http://"))
    client.request("POST", "/write?db=public&u=root&p=", body)
    assert client.getresponse().read() == b""
    client.close()


def cpu_seconds(node: clusters.Node) -> float:
    assert node.process
    ticks = pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().split()[13:15]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def settings(store: str) -> str:
    return f'[stores.archive]\nurl = "{store}"\n'


def load(binary: str, bodies: list[bytes], mode: str) -> tuple[float, float, float]:
    """Returns the seconds and the CPU-seconds of a load, and the seconds of its replay."""
    with clusters.Cluster(binary) as cluster:
        node = cluster.add(settings=settings(f"{cluster.folder}/store"))
        if mode != "none":
            archive(node.connect())
        if mode == "away":
            node.stop()
            (node.folder / "settings.toml").write_text("")
            node.start()
        db, start, cpu = node.connect(), time.perf_counter(), cpu_seconds(node)
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(lambda body: send(node, body), bodies))
        db.execute("COMPACT DATABASE public")
        if mode == "archive":
            db.execute("ALTER SYSTEM DEMOTE")
        seconds, cpu = time.perf_counter() - start, cpu_seconds(node) - cpu
        if mode != "archive":
            assert mode == "none" or int(reader(db)["kept_bytes"]) > 0
            return seconds, cpu, 0
        db.execute("ALTER SYSTEM PROMOTE")
        start = time.perf_counter()
        db.execute("RESTORE DATABASE public AS again FROM 'archive' TO LATEST")
        replay = time.perf_counter() - start
        assert one(db, "SELECT count(*) FROM again.cpu") == len(bodies) * REQUEST_LINES
        return seconds, cpu, replay


def switch(binary: str, bodies: list[bytes], seconds: float) -> None:
    """Spreads the lines over so many seconds, beside a standby that then takes over."""
    with tempfile.TemporaryDirectory() as store, clusters.Cluster(binary) as first, clusters.Cluster(binary) as second:
        node = first.add(settings=settings(store))
        old, new = node.connect(), second.add(settings=settings(store)).connect()
        archive(old, ARCHIVE)
        new.execute("RESTORE ALL FROM 'archive' FOLLOW")
        start, lags = time.perf_counter(), []
        with ThreadPoolExecutor(CLIENTS) as pool:
            for number, body in enumerate(bodies):
                time.sleep(max(0, start + seconds * number / len(bodies) - time.perf_counter()))
                pool.submit(send, node, body)
                if number % 10 == 0:
                    lags.append(float(reader(new)["lag_seconds"]))
        rate = len(bodies) * REQUEST_LINES / (time.perf_counter() - start)
        print(f"standby at {rate:,.0f} lines/s: lag at most {max(lags):.1f} s (goal 5)")
        start = time.perf_counter()
        old.execute("ALTER SYSTEM DEMOTE")
        new.execute("ALTER SYSTEM PROMOTE")
        print(f"DEMOTE and PROMOTE: {time.perf_counter() - start:.1f} s (goal 10)")
        assert one(new, "SELECT count(*) FROM cpu") == len(bodies) * REQUEST_LINES
        eventually(lambda: reader(old)["state"] == "fenced")
        print(f"fenced after {time.perf_counter() - start:.1f} s (goal 60)")


def main(binary: str, millions: str = "4", plain: str = "") -> None:
    bodies = make_bodies(int(float(millions) * 1e6))
    cases = {"without the log": (plain, "none", 1.0)} if plain else {}
    cases |= {"no reader": (binary, "none", 0.98), "archive": (binary, "archive", 0.85), "reader away": (binary, "away", 0.8)}
    rounds = [{name: load(program, bodies, mode) for name, (program, mode, _) in cases.items()} for _ in range(LOADS)]
    best = {name: min(loads[name] for loads in rounds) for name in cases}
    base, count = next(iter(best.values()))[0], len(bodies) * REQUEST_LINES
    for name, (seconds, cpu, _) in best.items():
        print(f"{name:<16}{count / seconds:>12,.0f} lines/s{cpu:>7.1f} CPU-seconds{base / seconds:>6.2f} (goal {cases[name][2]})")
    replay = best["archive"][2]
    print(f"{'replay':<16}{count / replay:>12,.0f} lines/s{base / replay:>25.2f} (goal 1)", flush=True)
    switch(binary, bodies, 2 * base)


if __name__ == "__main__":
    main(*sys.argv[1:])
