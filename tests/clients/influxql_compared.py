"""Sends the same requests to CnosDB and to InfluxDB 1.x, and compares statuses, types and bodies.

    influxql_compared.py HTTP_PORT

The requests of Grafana, Chronograf, Telegraf and Home Assistant are written after their sources. The `influx` shell
and influxdb-python are run.
"""

import random
import struct
import subprocess
import sys
import urllib.parse

import influxdb
import requests
import servers

http = requests.Session()
# Looking for proxies takes longer than a request.
http.trust_env = False
differences = []

LINES = r"""
cpu,host=a,region=eu usage=1.5,cores=8i 1700000000000000000
cpu,host=a,region=eu usage=25,cores=8i 1700000060000000000
cpu,host=b,region=us usage=3 1700000000123456789
cpu,host=b-2 usage=4,up=true 1700000120000000000
disk,host=a,path=/var free=7i 1700000000000000000
odd\ name\,s,a\=b=c\,d\ e note="<a href=\"x\">&\\ é,",lead=" x" 1700000000000000000
same,core=1 core=2 1700000000000000000
bare value=1 -1500000000
"""
PANEL = "time >= 1700000000000ms and time <= 1700000180000ms"


def compare(what, results):
    ours, theirs = results
    if ours != theirs:
        differences.append(f"{what}\n  ours   {ours!r:.1500}\n  theirs {theirs!r:.1500}")


def same(path, method="POST", **options):
    answers = [http.request(method, url + path, **options) for url in URLS]
    compare((method, path, options), [(one.status_code, one.text and one.headers["Content-Type"], one.text) for one in answers])


def statements(script, db="d", **options):
    for text in filter(None, map(str.strip, script.splitlines())):
        same("/query", params={"db": db, "q": text, **options})


def test_telegraf_and_home_assistant_start():
    # Only CnosDB starts with a database.
    http.post(URLS[1] + "/query", {"q": "CREATE DATABASE public"})
    same("/query", data={"q": 'CREATE DATABASE "d"'})
    same("/write?db=d", data="\n")
    same("/query", "GET", params={"q": "SHOW DATABASES;", "db": "d"})
    same("/write?db=d", data=LINES.encode())


def test_retention_policies_are_defined_and_written():
    statements("""
        CREATE RETENTION POLICY long ON d DURATION 5200w REPLICATION 2 SHARD DURATION 2d
        CREATE RETENTION POLICY long ON d DURATION 5200w REPLICATION 2 SHARD DURATION 2d
        CREATE RETENTION POLICY long ON d DURATION 1d REPLICATION 2
        CREATE RETENTION POLICY short ON d DURATION 2h REPLICATION 1 SHARD DURATION 3h
        CREATE RETENTION POLICY "a/b" ON d DURATION 2h REPLICATION 1
        ALTER RETENTION POLICY long ON d DURATION 1d
        ALTER RETENTION POLICY long ON d DURATION 1m
        ALTER RETENTION POLICY none ON d DEFAULT
        CREATE DATABASE e WITH DURATION 3d NAME three
        CREATE DATABASE e WITH DURATION 3d NAME three
        CREATE DATABASE e WITH DURATION 3d
        CREATE DATABASE e
        CREATE DATABASE "d/long"
        SHOW RETENTION POLICIES ON e
        ALTER RETENTION POLICY three ON e DURATION INF REPLICATION 3
        SHOW RETENTION POLICIES ON e
        DROP RETENTION POLICY three ON e
        SHOW RETENTION POLICIES ON e
        SELECT * FROM e..cpu
        CREATE DATABASE e WITH NAME again
        SHOW RETENTION POLICIES ON e; SHOW RETENTION POLICIES; SHOW DATABASES
        DROP DATABASE e
    """)
    same("/write?db=d&rp=long", data="cpu,host=c,region=eu usage=9i 1700000000000000000\nkept,host=c v=1 1700000000000000000")
    statements("SELECT * FROM long.cpu\nSELECT * FROM none.cpu\nSELECT * FROM none..cpu\nSELECT * FROM _series")
    statements("SELECT * FROM cpu\nSHOW FIELD KEYS", rp="long")


def test_grafana_fills_its_editor_and_draws():
    for text in [
        "SHOW measurements",
        'SHOW RETENTION POLICIES on "d"',
        "SHOW MEASUREMENTS WITH MEASUREMENT =~ /(?i)CP/ LIMIT 100",
        """SHOW MEASUREMENTS WHERE "host"::tag = 'a' LIMIT 100""",
        "SHOW FIELD KEYS",
        'SHOW FIELD KEYS FROM "long"."cpu"',
        'SHOW TAG KEYS FROM "autogen"."cpu"',
        'SHOW TAG KEYS FROM "cpu" WHERE time > now() - 1h',
        'SHOW TAG VALUES FROM "cpu" WITH KEY = "host"',
        """SHOW TAG VALUES FROM "autogen"."cpu" WITH KEY = "host" WHERE "region"::tag =~ /^(eu|us)$/""",
        f"""SELECT mean("usage") FROM "autogen"."cpu" WHERE ("host"::tag =~ /^(a|b\\-2)$/) AND {PANEL} GROUP BY time(1m), "host"::tag fill(null) ORDER BY time ASC""",
        f"""SELECT non_negative_derivative(max("usage"), 1s) * 100 AS "rate" FROM "cpu" WHERE {PANEL} GROUP BY time(1m) fill(previous) tz('Europe/Berlin');SELECT last("free") FROM "disk" WHERE {PANEL}""",
    ]:
        same("/query", "GET", params={"db": "d", "epoch": "ms", "q": text})
        same("/query", params={"db": "d", "epoch": "ms", "rp": "autogen"}, data={"q": text})


def test_chronograf_sends_everything_in_the_url():
    for url in URLS:
        ping = http.get(url + "/ping")
        assert ping.status_code == 204 and "-c" not in ping.headers["X-Influxdb-Version"]
    for text in ["SHOW DATABASES", 'SHOW RETENTION POLICIES ON "d"', 'SHOW MEASUREMENTS ON "d"', "SHOW SUBSCRIPTIONS",
                 'SHOW TAG VALUES ON "d" WITH KEY = "host"', 'SELECT mean("usage") AS "mean_usage" FROM "d"."autogen"."cpu"']:
        parameters = {"db": "", "rp": "", "epoch": "ms", "q": text}
        same("/query", params=parameters, headers={"Content-Type": "application/json"})


def test_the_index_is_listed_and_counted():
    statements("""
        SHOW SERIES
        SHOW SERIES LIMIT 2 OFFSET 1
        SHOW SERIES FROM cpu WHERE region = '' OR host != 'a'
        SHOW SERIES WHERE time > 0 AND host =~ /^(a|b)$/
        SHOW SERIES WHERE usage > 1
        SHOW SERIES ON none
        SHOW MEASUREMENTS ON none
        SHOW MEASUREMENTS LIMIT 2 OFFSET 2
        SHOW MEASUREMENTS WHERE host = 'a' AND host = 'b'
        SHOW MEASUREMENTS WHERE host != 'a' OR _name = 'bare'
        SHOW MEASUREMENTS WHERE region = ''
        SHOW TAG KEYS
        SHOW TAG KEYS LIMIT 1 OFFSET 1
        SHOW TAG KEYS WHERE host = 'b-2'
        SHOW TAG VALUES WITH KEY != host
        SHOW TAG VALUES WITH KEY IN (host, region, core) LIMIT 2 OFFSET 1
        SHOW TAG VALUES WITH KEY = host WHERE region = ''
        SHOW TAG VALUES WITH KEY = host WHERE region =~ /^(eu|)$/
        SHOW TAG VALUES WITH KEY = host WHERE _name = 'kept'
        SHOW FIELD KEYS LIMIT 1 OFFSET 1
        SHOW SERIES CARDINALITY
        SHOW SERIES EXACT CARDINALITY GROUP BY host
        SHOW MEASUREMENT CARDINALITY
        SHOW MEASUREMENT EXACT CARDINALITY GROUP BY host
        SHOW TAG KEY CARDINALITY
        SHOW TAG VALUES CARDINALITY WITH KEY = host
        SHOW TAG VALUES CARDINALITY WITH KEY = host WHERE region != 'us' OR host = 'b-2'
        SHOW FIELD KEY CARDINALITY FROM cpu, disk
    """)
    statements("SHOW SERIES\nSHOW MEASUREMENTS\nSHOW RETENTION POLICIES\nSELECT * FROM cpu\nDELETE FROM cpu", db="")


def test_results_have_the_same_bytes_in_each_format():
    script = 'SELECT * FROM /./ GROUP BY region; SELECT * FROM none; SELECT usage FROM cpu GROUP BY *; SHOW DATABASES'
    for options in [{}, {"pretty": "true"}, *({"epoch": unit} for unit in ("h", "m", "s", "ms", "u", "ns"))]:
        statements(script, **options)
        same("/query", params={"db": "d", "q": script, **options}, headers={"Accept": "application/csv"})
    for size in ("1", "2", "3", "0"):
        statements("SELECT usage FROM cpu; SELECT * FROM none; SELECT usage FROM cpu GROUP BY host", chunked="true", chunk_size=size)
    statements("SELECT usage FROM cpu\nSELECT * FROM none.cpu", chunked="true", chunk_size="3", pretty="true")
    statements("SELECT usage FROM cpu tz('Asia/Kolkata')\n;\nSELEC 1\nSELECT a FROM", pretty="true")
    same("/query", params={"q": "SELEC"}, headers={"Accept": "text/csv"})


def test_floats_are_written_as_go_writes_them():
    seeded = random.Random(1)
    numbers = [seeded.random() * 10.0 ** seeded.randint(-9, 23) for _ in range(2000)]
    numbers += [struct.unpack("d", struct.pack("Q", seeded.getrandbits(62)))[0] for _ in range(200)]
    numbers += [sign * 10.0**power for power in range(-8, 23) for sign in (1, -1)] + [0.0, 1.7976931348623157e308]
    same("/write?db=d", data="\n".join(f"floats v={number!r} {at}" for at, number in enumerate(numbers)))
    for accepted in ("application/json", "text/csv"):
        same("/query", params={"db": "d", "q": "SELECT v FROM floats"}, headers={"Accept": accepted})


def test_statements_come_in_the_url_a_form_or_a_file():
    same("/query")
    same("/query?db=none", data={"db": "d", "q": "SHOW TAG KEYS", "epoch": "s"})
    same("/query?db=d", files={"q": ("queries.txt", "SHOW TAG KEYS;\r\nSELECT usage\nFROM cpu -- all\n")})
    same("/query", files={"db": (None, "d"), "q": (None, "SHOW FIELD KEYS")})
    text = "SELECT usage FROM cpu WHERE host = $host AND usage > $least"
    statements(text, params='{"host": "a", "least": 1.5}')
    statements(text, params='{"host": "a\' OR true", "least": 1}')
    statements(text, params='{"host": "a"}')
    for text in ("CREATE DATABASE d", "SELECT usage INTO copied FROM cpu", "DROP MEASUREMENT copied"):
        same("/query", "GET", params={"db": "d", "q": text})


def test_rows_are_copied_and_deleted():
    statements("""
        SELECT * INTO flat FROM cpu; SELECT * FROM flat GROUP BY *; SHOW FIELD KEYS FROM flat
        SELECT * INTO copy FROM cpu GROUP BY *; SELECT * FROM copy GROUP BY *; SHOW SERIES FROM copy
        SELECT max(*) INTO long.:MEASUREMENT FROM /disk|same/ GROUP BY *; SELECT * FROM long./disk|same/
        SELECT * INTO none.copy FROM cpu
        SELECT * INTO long.copy FROM cpu GROUP BY *
        DELETE FROM copy WHERE host = 'a' AND time <= '2023-11-14T22:13:20Z'; SELECT * FROM copy, long.copy
        DELETE FROM copy WHERE time > 1700000000123456788 AND time < 1700000000123456789; SELECT count(*) FROM copy
        DELETE FROM copy WHERE time = 1700000000123456789; SELECT count(*) FROM copy
        DROP SERIES FROM /copy/ WHERE region = '' OR host =~ /z/; SELECT * FROM long.copy
        DROP SERIES FROM copy WHERE none = 'x'; SELECT * FROM copy
        DROP SERIES FROM copy WHERE time > 0
        DROP MEASUREMENT copy; SELECT * FROM copy, long.copy
    """)


def test_users_and_continuous_queries_are_defined():
    statements("""
        CREATE USER ann WITH PASSWORD 'secret'
        CREATE USER ann WITH PASSWORD 'secret'
        CREATE USER ann WITH PASSWORD 'other'
        GRANT ALL ON d TO ann; SHOW GRANTS FOR ann; REVOKE WRITE ON d FROM ann; SHOW GRANTS FOR ann
        GRANT WRITE ON d TO ann; SHOW GRANTS FOR ann; GRANT READ ON d TO ann; SHOW GRANTS FOR ann
        GRANT READ ON none TO ann
        GRANT READ ON d TO none
        SET PASSWORD FOR none = 'x'
        DROP USER ann; CREATE USER ann WITH PASSWORD 'new'; SHOW GRANTS FOR ann
        KILL QUERY 999999
        CREATE CONTINUOUS QUERY c ON d RESAMPLE EVERY 1h FOR 2h BEGIN SELECT mean(usage) INTO long.m FROM cpu GROUP BY time(30m), * END
        CREATE CONTINUOUS QUERY c ON d RESAMPLE EVERY 1h FOR 2h BEGIN SELECT mean(usage) INTO long.m FROM cpu GROUP BY time(30m), * END
        CREATE CONTINUOUS QUERY c ON d BEGIN SELECT max(usage) INTO m FROM cpu GROUP BY time(1h) END
        CREATE CONTINUOUS QUERY b ON d BEGIN SELECT max(usage) INTO none.m FROM cpu GROUP BY time(1h) END
        SHOW CONTINUOUS QUERIES
        DROP CONTINUOUS QUERY c ON d; DROP CONTINUOUS QUERY c ON d; SHOW CONTINUOUS QUERIES
    """)


def test_the_shell_prints_the_same():
    script = "SHOW DATABASES\nSHOW RETENTION POLICIES\nSELECT * FROM cpu GROUP BY host\nSHOW TAG KEYS\nSELECT * FROM none.m"
    for options in (["-format", "column", "-precision", "rfc3339"], ["-format", "csv"]):
        def shell(url):
            command = ["influx", "-host", "127.0.0.1", "-port", str(urllib.parse.urlsplit(url).port), *options, "-execute"]
            lines = "USE d\nINSERT INTO long typed v=1 1700000000000000000\nSELECT * FROM long.typed\n" + script
            return subprocess.run([*command, lines], capture_output=True, text=True).stdout

        printed = [shell(url) for url in URLS]
        assert "b-2" in printed[0], printed[0]
        compare(options, printed)


def test_influxdb_python_returns_the_same():
    def session(url):
        client = influxdb.InfluxDBClient("127.0.0.1", urllib.parse.urlsplit(url).port, database="py")
        client.create_database("py")
        client.create_retention_policy("century", "5200w", 1, default=True)
        points = [{"measurement": "m", "tags": {"k": str(at % 2)}, "time": 1700000000 + at, "fields": {"v": at / 2}} for at in range(5)]
        client.write_points(points, time_precision="s")
        client.delete_series(measurement="m", tags={"k": "1"})
        client.alter_retention_policy("autogen", duration="30d")
        found = [
            client.get_list_database(), client.get_list_retention_policies(), client.get_list_measurements(),
            client.get_list_series(), client.get_list_continuous_queries(),
            list(client.query("SELECT v FROM m WHERE k = $k", bind_params={"k": "0"}, epoch="s").get_points()),
        ]
        client.drop_database("py")
        return found

    compare("influxdb-python", [session(url) for url in URLS])


with servers.influxdb() as reference:
    URLS = [f"http://127.0.0.1:{sys.argv[1]}", reference]
    for name, test in list(globals().items()):
        if name.startswith("test_"):
            test()
assert not differences, "\n".join(differences)
print("ok")
