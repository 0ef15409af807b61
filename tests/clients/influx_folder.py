"""Has InfluxDB 1.x write a folder with all that its files can hold, and asks it for all values.

Usage: influx_folder.py FOLDER writes the fixture of common/intake/tests/data/influxdb.
"""

import gzip
import json
import pathlib
import random
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request

import servers

SECOND = 10**9
DAY = 86_400 * SECOND
# A Monday, when a shard begins.
START = 1_704_067_200 * SECOND

ODD_LINES = r"""odd\ name\,x,tag\ key=va\,l\=ue\ x,Ünï=🌧 field\ key\,\==1,quo\"te="say \"hi\", a\\b" 1
paths,dir=C:\temp\new,share=\\host\x,comma=a\\,b v=1i 2
a=b,"quoted"="tag" a\b=2 3
same,name=tag name="field" 4
a/b.c,k=v value=1 5
prefix,k=a v=1 6
prefix,k=a,l=b v=2 6
prefix,k=a! v=3 6
prefix,k=a$ v=4 6
prefix v=5,v2=6 6
texts,k=v s="" 7
texts,k=v s="two
lines, # no comment" 8
extremes f=1.7976931348623157e308,i=9223372036854775807i 9
extremes f=5e-324,i=-9223372036854775808i 10
extremes f=-0.0,i=0i 11
before_1970 v=1 -1000000000000000
"""


def query(url, text, database=""):
    form = urllib.parse.urlencode({"q": text, "db": database, "epoch": "ns"}).encode()
    with urllib.request.urlopen(f"{url}/query", form) as answer:
        # A float may be written as "-0".
        result = json.load(answer, parse_int=str)["results"][0]
    assert "error" not in result, (text, result)
    return result.get("series", [])


def write(url, lines, database="telegraf", policy=""):
    place = urllib.parse.urlencode({"db": database, "rp": policy})
    try:
        urllib.request.urlopen(f"{url}/write?{place}", "\n".join(lines).encode()).close()
    except urllib.error.HTTPError as error:
        raise AssertionError(error.read().decode()) from None


def quoted(name):
    return '"' + name.replace("\\", "\\\\").replace('"', '\\"') + '"'


def bits(number):
    return struct.pack(">d", float(number)).hex()


def values(url, database, policy):
    """Returns a set of (measurement, tags, field, time, value). A value is text: its type, then its bits or digits."""
    found = set()
    for measurement in query(url, f"SHOW FIELD KEYS FROM {quoted(policy)}./.*/", database):
        for field, kind in measurement.get("values", []):
            text = f"SELECT {quoted(field)}::field FROM {quoted(policy)}.{quoted(measurement['name'])} GROUP BY *"
            for series in query(url, text, database):
                tags = tuple(sorted(tag for tag in series.get("tags", {}).items() if tag[1]))
                for at, value in series["values"]:
                    shown = bits(value) if kind == "float" else str(value).lower() if kind == "boolean" else value
                    found.add((measurement["name"], tags, field, int(at), f"{kind} {shown}"))
    return found


def first_rows(rng, count):
    for at in range(count):
        fields = f'usage={rng.randrange(200) / 2},steady=7,ticks={at * 3}i,up={rng.random() < 0.7},note="n{at % 5}"'
        # One field has gaps.
        yield f"cpu,host=a,region=eu {fields}{f',rare={at}i' if at % 7 == 0 else ''} {START + at * 10 * SECOND}"
        # All steps but one are equal.
        yield f"cpu,host=b ticks={at}i {START + (at + (at > 500)) * SECOND}"
    at = START
    for step in range(count // 4):
        at += rng.randrange(1, 2 ** rng.randrange(1, 40))
        width = step * 59 // (count // 4) + 1
        yield f"noise f={rng.gauss(0, 1e6)},wide={rng.randrange(-2**63, 2**63)}i,growing={rng.randrange(2**width) // 4}i {at}"
        yield f"sparse {','.join(f'f{n}={step}i' for n in rng.sample(range(9), 2))} {START + step}"
    for host in ["kept", "dropped", "cut"]:
        yield from (f"disk,host={host} free={day} {START + day * DAY}" for day in range(20))
    yield f"gone v=1 {START}"
    yield f"reborn v=1i {START}"
    yield ODD_LINES


def fill(url, flush, count):
    rng, now = random.Random(1), time.time_ns()
    query(url, "CREATE DATABASE telegraf")
    query(url, "CREATE RETENTION POLICY week ON telegraf DURATION 7d REPLICATION 1")
    query(url, 'CREATE RETENTION POLICY "long term" ON telegraf DURATION INF REPLICATION 1 SHARD DURATION 15000w')
    query(url, "CREATE RETENTION POLICY empty ON telegraf DURATION 2h REPLICATION 1")
    query(url, "CREATE DATABASE other WITH DURATION 30d NAME month")
    query(url, "CREATE CONTINUOUS QUERY daily ON other BEGIN SELECT max(v) INTO top FROM nothing GROUP BY time(520w) END")
    write(url, first_rows(rng, count))
    write(url, [f"cpu,host=a usage={hour} {now - hour * 3600 * SECOND}" for hour in range(25)], policy="week")
    # Steps of more than 2^60 nanoseconds.
    write(url, [f"ages v={step} {step * 1_200_000_000 * SECOND}" for step in [0, 1, 3]] + ["ages v=4 1", "ages v=5 3600000000000000001"], policy="long term")
    write(url, [f"m v=1 {now}"], "other")
    flush()
    # A second file overwrites some fields of the first.
    write(url, [f"cpu,host=a,region=eu usage=-1,late={at}i {START + at * 35 * SECOND}" for at in range(100, count // 4)])
    flush()
    write(url, [f"cpu,region=eu,host=a usage=-2 {START + at * 10 * SECOND}" for at in range(390, 420)])
    write(url, [f'fresh,k={at % 3} f={at}.5,i={at}i,b=t,s="{at}" {START + at}' for at in range(30)])
    # These leave tombstones, and deletes in the WAL.
    query(url, f"DELETE FROM cpu WHERE host = 'a' AND time >= {START + 4000 * SECOND} AND time < {START + 4500 * SECOND}", "telegraf")
    query(url, f"DELETE FROM disk WHERE host = 'cut' AND time > {START + 9 * DAY}", "telegraf")
    query(url, "DROP SERIES FROM disk WHERE host = 'dropped'; DROP MEASUREMENT gone; DROP MEASUREMENT reborn", "telegraf")
    query(url, "DROP SERIES FROM fresh WHERE k = '1'", "telegraf")
    write(url, [f"cpu,host=a,region=eu usage=-3 {START + 4100 * SECOND}", f'reborn v="text" {START}', f"fresh,k=1 f=0.25 {START + 1}"])


def make(folder, count):
    """Leaves in `folder` the files of an InfluxDB that was killed. Returns its values by database and policy."""
    with tempfile.TemporaryDirectory() as scratch:
        with socket.socket() as reserved:
            reserved.bind(("127.0.0.1", 0))
            port = reserved.getsockname()[1]

        def flush():
            # A backup makes InfluxDB write what it has in memory to TSM files.
            command = ["influxd", "backup", "-host", f"127.0.0.1:{port}", "-database", "telegraf", f"{scratch}/backup"]
            subprocess.run(command, check=True, capture_output=True)

        with servers.influxdb(f"{scratch}/live", port) as url:
            fill(url, flush, count)
        shutil.copytree(f"{scratch}/live", folder, ignore=shutil.ignore_patterns("_series"))
        with servers.influxdb(f"{scratch}/live") as url:
            places = [("telegraf", "autogen"), ("telegraf", "week"), ("telegraf", "long term"), ("other", "month")]
            return {place: values(url, *place) for place in places}


if __name__ == "__main__":
    target = pathlib.Path(sys.argv[1])
    shutil.rmtree(target, ignore_errors=True)
    lines = [json.dumps([*place, *value]) for place, all in make(target, 1200).items() for value in sorted(all)]
    (target / "values.jsonl.gz").write_bytes(gzip.compress("\n".join(lines).encode(), mtime=0))
    for index in target.rglob("fields.idx"):
        index.unlink()
