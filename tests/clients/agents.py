"""The requests of agents, and what their protocols promise. Each `test_` function is run.

    agents.py HTTP_PORT OPENTSDB_PORT
"""

import gzip
import http.client
import random
import re
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import influxdb
import influxdb_client
import remote
import requests
import snappy
from influxdb_client.client.write_api import SYNCHRONOUS

PORT, OPENTSDB_PORT = map(int, sys.argv[1:])
URL = f"http://127.0.0.1:{PORT}"


def send(status, path, body=b"", method="POST", **options):
    answer = requests.request(method, URL + path, data=body.encode() if isinstance(body, str) else body, **options)
    assert answer.status_code == status, (path, answer.status_code, answer.text)
    return answer


def sql(text):
    return send(200, "/api/v1/sql", text).text.splitlines()[1:]


def expect(text, *rows):
    assert sql(text) == list(rows), (text, sql(text))


def test_telegraf_creates_the_database_that_is_not_found():
    def write(status):
        lines = gzip.compress(b"cpu,cpu=cpu0,host=a usage_idle=97.5 1700000000000000000\nmem,host=a used=5i 1700000000000000000\n")
        return send(status, "/write?db=Telegraf&rp=autogen", iter([lines]), headers={"Content-Encoding": "gzip"})

    missing = write(404)
    assert "database not found" in missing.json()["error"] and "database not found" in missing.headers["X-Influxdb-Error"]
    for _ in range(2):
        assert send(200, "/query", {"q": 'CREATE DATABASE "Telegraf"'}).json() == {"results": [{"statement_id": 0}]}
    write(204)
    expect('SELECT usage_idle, used FROM "Telegraf".cpu JOIN "Telegraf".mem USING (host)', "97.5,5")
    assert send(400, "/write?db=Telegraf", "mem,host=a used=0.5").json()["error"].startswith("partial write")
    assert send(404, "/api/v2/write?bucket=nowhere", "m f=1").json()["code"] == "not found"


def test_home_assistant_tries_an_empty_write_and_names_tables_by_units():
    send(404, "/write?db=nowhere", "\n")
    client = influxdb.InfluxDBClient("127.0.0.1", PORT, database="public")
    assert client.write_points([]) and {"name": "public"} in client.get_list_database()
    for unit in ["km/h", "µg/m³", "°C", "%"]:
        tags = {"domain": "sensor", "drive": "C:\\", "entity_id": "roof"}
        client.write_points([{"measurement": unit, "tags": tags, "fields": {"value": 1.5, "time": 7.0, 'size 5"': 2.0}}])
        expect(f'SELECT trim(drive), value, "time::field", "size 5""" FROM "{unit}"', "C:\\,1.5,7.0,2.0")


def test_proxmox_has_a_tag_and_a_field_of_one_name_and_fields_twice():
    assert send(200, "/health", method="GET").json()["status"] == "pass"
    storage = '{},object=storages,host=local,type=dir type="d",used=1,used=2 1700000000000000000\n'
    guest = '{},object=lxc,host=web type="lxc" 1700000000000000000\n'
    for _ in range(2):
        send(204, "/api/v2/write?org=proxmox&bucket=public", (storage + guest + guest + storage).format(*"aabb"))
    expect('SELECT type, "type::field", used FROM a ORDER BY host', "dir,d,2.0", ",lxc,")
    expect('SELECT "type::tag", type, used FROM b ORDER BY host', "dir,d,2.0", ",lxc,")


def test_vector_sends_an_empty_token_beside_its_password():
    sql("CREATE USER vector PASSWORD 'secret'")
    sql("ALTER TENANT cnosdb ADD USER vector AS owner")
    send(204, "/ping", method="GET")
    for status, password in [(204, "secret"), (401, "wrong")]:
        path = f"/write?consistency=any&db=public&rp=autogen&p={password}&u=vector&precision=ns"
        headers = {"Authorization": "Token ", "Content-Type": "text/plain"}
        send(status, path, "vector.up,metric_type=gauge value=1 1700000000000000000", headers=headers)
    expect('SELECT metric_type, value FROM "vector.up"', "gauge,1.0")


def test_vector_escapes_backslashes_and_sends_logs_of_several_lines():
    lines = (
        "vector.a\\=b,disk=C:\\\\,metric_type=histogram bucket_0.5=1u,bucket_inf=2u,count=3u,sum=4 1700000000000000000\n"
        'vector-logs,host=a,metric_type=logs message="one\n# \\"two\\" \\\\",time="noon" 1700000000000000000'
    )
    send(204, "/api/v2/write?org=any&bucket=public&precision=ns", lines, headers={"Authorization": "Token root:"})
    expect('SELECT disk, "bucket_0.5", count, sum FROM "vector.a=b"', "C:\\,1,3,4.0")
    logs = send(200, "/api/v1/sql", 'SELECT message FROM "vector-logs"', headers={"Accept": "application/json"})
    assert logs.json() == [{"message": 'one\n# "two" \\'}]


def test_vector_checks_the_route_of_remote_write_with_get():
    for status, query in [(200, "db=public"), (404, "db=nowhere"), (401, "u=nobody")]:
        send(status, f"/api/v1/prom/write?{query}", method="GET", headers=remote.HEADERS)
    send(400, "/api/v1/prom/write", remote.write([({"__name__": "got"}, [(1, 1.0)])]), method="GET", headers=remote.HEADERS)


def test_openhab_asks_whether_the_server_is_ready_and_names_a_retention_policy():
    assert "unknown" not in send(204, "/ping", method="GET").headers["X-Influxdb-Version"]
    assert send(200, "/ping?verbose=true", method="GET").json()["version"]
    lines = "Lamp,item=Lamp,label=Hall\\ lamp value=0i 1700000000000000000\n"
    send(204, "/write?db=public&rp=autogen&precision=n&consistency=one", lines, auth=("root", ""))
    # With version 2, its setting `db` is the organization, and `retentionPolicy` the bucket.
    with influxdb_client.InfluxDBClient(URL, token="root:", org="openhab") as client:
        assert client.ready().status == "ready"
        client.write_api(SYNCHRONOUS).write("public/autogen", record="Lamp,item=Lamp value=1i 1700000001000", write_precision="ms")
    expect('SELECT label, value FROM "Lamp" ORDER BY time', "Hall lamp,0", ",1")


def test_the_java_client_finds_the_words_after_which_it_does_not_repeat_a_write():
    sql("CREATE DATABASE recent WITH TTL '1d'")
    send(204, "/write?db=recent", "m f=1")
    for line, words in [("m f=", "unable to parse"), ("m f=true", "field type conflict"), ("m f=1 1", "points beyond retention policy")]:
        assert words in send(400, "/write?db=recent", line).json()["error"]


def test_collectd_ends_lines_with_blanks_and_quotes_some_names():
    with socket.create_connection(("127.0.0.1", OPENTSDB_PORT)) as wire:
        wire.sendall(
            b"put load.load.shortterm 1700000000 0.25 fqdn=a  \r\n"
            b'put "table.gauge.Core 0" 1700000000 41.5 fqdn=a  \r\n'
            b'put "table.gauge.a\\\\b" 1700000000 1e-05 fqdn=a  rack=1\r\n'
        )
        wire.shutdown(socket.SHUT_WR)
        assert wire.makefile().read() == ""
    expect('SELECT fqdn, value FROM "load.load.shortterm" UNION ALL SELECT fqdn, value FROM "table.gauge.Core 0" ORDER BY 2', "a,0.25", "a,41.5")
    expect('SELECT rack FROM "table.gauge.a\\b" WHERE value = 0.00001', "1")


def test_collectd_never_reads_its_refusals_and_is_not_held_up_by_them():
    with socket.create_connection(("127.0.0.1", OPENTSDB_PORT), timeout=60) as wire:
        # More than the buffers of the sockets hold in both directions.
        for _ in range(4_000):
            wire.sendall(b"put odd 1700000000 -nan fqdn=" + b"a" * 16_000 + b"  \r\n")
        wire.sendall(b"put unread 1700000000 1 fqdn=a  \r\n")
        wire.shutdown(socket.SHUT_WR)
        assert all(line.startswith('put: "-nan" is no number') for line in wire.makefile())
    expect("SELECT value FROM unread", "1.0")


def test_a_time_on_the_telnet_port_may_have_a_fraction():
    with socket.create_connection(("127.0.0.1", OPENTSDB_PORT)) as wire:
        wire.sendall(b"put fraction 1700000000.500 1 host=a\nexit\n")
        assert wire.makefile().read() == ""
    expect("SELECT time FROM fraction", "2023-11-14T22:13:20.500")


def test_opentsdb_returns_refused_points_and_error_objects():
    good, bad = ({"metric": "quoted", "timestamp": time, "value": "1", "tags": {"core": 0}} for time in ["1700000000", "soon"])
    details = send(400, "/api/put?details", json=[good, bad]).json()
    assert (details["success"], details["failed"], details["errors"][0]["datapoint"]) == (1, 1, bad), details
    assert send(400, "/api/put", "[").json()["error"]["code"] == 400
    expect("SELECT time, core FROM quoted", "2023-11-14T22:13:20,0")


def test_all_units_of_time_name_the_same_instant():
    for path, time in [
        ("/write?precision=H", 472_222),
        ("/write?precision=S&rp=&consistency=", 1_699_999_200),
        ("/write?precision=m", 28_333_320),
        ("/api/v3/write_lp?precision=second", 1_699_999_200),
        *(("/api/v3/write_lp", 1_699_999_200 * 1_000**power) for power in range(4)),
    ]:
        send(204, path, f"units f=1 {time}", headers={"Authorization": "Bearer root:"})
    expect("SELECT time FROM units", "2023-11-14T22:00:00")


def test_a_time_whose_unit_was_forgotten_is_refused_instead_of_stored_in_1970():
    for path in ["/write", "/api/v2/write", "/api/v1/write"]:
        for unit, time in ("s", 1_700_000_000), ("ms", 1_700_000_000_000), ("us", 1_700_000_000_000_000):
            assert f"precision={unit}," in send(400, path, f"unguessed f=1 {time}").json()["message"]
    send(204, "/write?precision=ns", "unguessed f=1 1700000000")
    expect("SELECT time FROM unguessed", "1970-01-01T00:00:01.700")


def test_a_rate_limit_has_the_status_after_which_each_agent_sends_again():
    sql("CREATE TENANT slow WITH http_writes remote_max = 1 remote_refill = 1 remote_interval = 3600000")
    send(204, "/write?tenant=slow", "m f=1")
    for status, path in [(503, "/write"), (429, "/api/v2/write"), (429, "/api/v3/write_lp"), (429, "/api/v1/prom/write"), (429, "/api/put")]:
        assert send(status, f"{path}?tenant=slow", "m f=1").headers["Retry-After"]


def test_a_byte_order_mark_is_no_part_of_a_metric():
    send(204, "/api/v1/opentsdb/write", "\ufeffmarked 1700000000 1")
    send(204, "/api/put", '\ufeff{"metric": "marked", "timestamp": 1700000001, "value": 2}')
    expect("SELECT value FROM marked ORDER BY time", "1.0", "2.0")


def test_headers_are_read_by_weight_and_in_any_case():
    headers = {"Accept": "text/csv;q=0.5, Application/JSON", "Accept-Encoding": "gzip;q=0.1, DEFLATE", "Authorization": "TOKEN root:"}
    answer = send(200, "/api/v1/sql", gzip.compress(b"SELECT repeat('x', 9000) AS x"), headers={**headers, "Content-Encoding": "GZip"})
    assert (answer.json(), answer.headers["Content-Encoding"]) == ([{"x": "x" * 9000}], "deflate")


def test_lines_are_read_as_windows_and_old_macs_save_them():
    for number, (encoding, end) in enumerate([("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r")]):
        send(204, "/write", f"saved,t=é f=1 {number}0{end}saved,t=é f=1 {number}1{end}".encode(encoding))
    expect("SELECT t, count(*) FROM saved GROUP BY t", "é,6")


def test_the_last_line_of_a_row_wins_whatever_its_fields():
    draw, rows, lines = random.Random(1), {}, []
    for number in range(600):
        time, fields = draw.randrange(60), draw.sample("abc", draw.randint(1, 3))
        rows.setdefault(time, {}).update(dict.fromkeys(fields, str(number)))
        lines.append(f"merged {','.join(f'{field}={number}i' for field in fields)} {time}")
    send(204, "/write", "\n".join(lines))
    expect("SELECT a, b, c FROM merged ORDER BY time", *(",".join(rows[time].get(field, "") for field in "abc") for time in sorted(rows)))
    sql("CREATE TABLE keyless (time TIMESTAMPTZ, v FLOAT8, w FLOAT8) USING series")
    send(204, "/write", "keyless v=1\nkeyless v=2,w=0\nkeyless v=3")
    expect("SELECT v FROM keyless ORDER BY v", "1.0", "2.0", "3.0")


def test_many_metrics_share_their_syncs_and_a_wrong_one_costs_no_other():
    def syncs():
        return int(re.search(r"^cnosdb_wal_syncs_total\S* (\d+)", send(200, "/metrics", method="GET").text, re.M)[1])

    def write(shard, status=204):
        series = [({"__name__": f"m{number}", f"label{shard}": "a"}, [(1_700_000_000_000, 1.0)]) for number in range(200)]
        return send(status, "/api/v1/write", remote.write(series), headers=remote.HEADERS)

    before = syncs()
    list(ThreadPoolExecutor(4).map(write, range(4)))
    assert syncs() - before < 50
    sql("DROP TABLE m7")
    sql("CREATE TABLE m7 (value STRING) USING series")
    assert write(4, 400).headers["X-Prometheus-Remote-Write-Samples-Written"] == "199"
    expect("SELECT count(*) FROM m199", "5")


def test_series_over_the_quota_are_not_sent_again_whatever_the_shards():
    sql("CREATE TENANT small WITH object_config max_series = 3")
    send(200, "/api/v1/sql?tenant=small", "CREATE DATABASE wide WITH SHARD 4")
    lines = "".join(f"m,host=h{host} f=1 1\n" for host in range(12))
    assert len(send(400, "/write?tenant=small&db=wide", lines).json()["lines"]) == 9
    send(400, "/api/v1/write?tenant=small&db=wide", remote.write([({"__name__": "up"}, [(1, 1.0)])]), headers=remote.HEADERS)


def test_remote_write_2_is_counted_and_a_dot_matches_a_line_break():
    def write(status, proto, references):
        headers = {**remote.HEADERS_2, "Content-Type": f"application/x-protobuf;proto=io.prometheus.write.{proto}.Request"}
        body = remote.write2(["", "__name__", "second", "text", "a\nb"], references, [(1, 1.0), (2, 2.0)])
        return send(status, "/api/v1/write", body, headers=headers)

    assert write(204, "v2", [1, 2, 3, 4]).headers["X-Prometheus-Remote-Write-Samples-Written"] == "2"
    write(400, "v2", [1, 2, 3, 5])
    write(400, "v2", [1, 2, 3])
    write(415, "v3", [1, 2])
    assert b"a\nb" in snappy.uncompress(send(200, "/api/v1/read", remote.read({"__name__": "second", "text": "a.b"})).content)


def test_remote_write_2_is_no_success_if_anything_is_dropped():
    for time, (more, words) in enumerate([(remote.HISTOGRAM_2, "the count is 1"), (remote.EXEMPLAR_2, "1 exemplars")]):
        body = remote.write2(["", "__name__", "größe.total"], [1, 2], [(time, 1.0)], more)
        answer = send(400, "/api/v1/prom/write", body, headers=remote.HEADERS_2)
        written = [answer.headers[f"X-Prometheus-Remote-Write-{kind}-Written"] for kind in ["Samples", "Histograms", "Exemplars"]]
        assert written == ["1", "0", "0"] and words in answer.json()["message"], answer.text
    expect('SELECT count(*) FROM "größe.total"', "2")
    send(415, "/api/v1/prom/write", body, headers={**remote.HEADERS_2, "Content-Encoding": "other"})


def test_streamed_chunks_have_the_bytes_that_prometheus_sends():
    times = [0, 1_000, 2_000, 11_192, 12_192, 13_000, 60_000, 500_000, 2_000_000, 3_500_000]
    values = [1.0, 1.0, 1.5, 1.0, 1.0000000000000002, -0.1, 1e300, 0.0, 7.25, 7.25]
    pairs = [(1_700_000_000_000 + time, value) for time, value in zip(times, values)]
    send(204, "/api/v1/write", remote.write([({"__name__": "xor"}, pairs)]), headers=remote.HEADERS)
    frames = send(200, "/api/v1/read", remote.read({"__name__": "xor"}, chunks=True)).content
    of_prometheus_2_42 = (
        "7975ee53d60a770a0f0a085f5f6e616d655f5f1203786f7212640880d095ffbc3110e09feb80bd3118012252000a80a0abfef9623ff0000000000000"
        "e8073603a000bbc001fe100000000dfa06002012666666666666f2d1c2c18e7da51199ec06e5ff289f8df90f22001d673c000000000040b282401d00"
        "000000000000"
    )
    assert frames.hex() == of_prometheus_2_42, frames.hex()


def test_a_refusal_reaches_a_sender_that_reads_after_its_last_byte():
    for status, path, megabytes in [(401, "/write?u=nobody&p=x", 20), (413, "/write", 70)]:
        for connection_header in ["keep-alive", "close"]:
            connection = http.client.HTTPConnection("127.0.0.1", PORT)
            connection.request("POST", path, b"#" * (megabytes << 20), {"Connection": connection_header})
            assert connection.getresponse().status == status
            connection.close()


def test_listed_origins_may_read_answers_and_still_need_a_password():
    listed = {"Origin": "https://panel.example.com", "Access-Control-Request-Headers": "authorization"}
    allowed = send(204, "/api/v1/sql", method="OPTIONS", headers=listed).headers
    assert (allowed["Access-Control-Allow-Origin"], allowed["Access-Control-Allow-Headers"]) == tuple(listed.values())
    other = send(204, "/write", method="OPTIONS", headers={"Origin": "https://example.org"}).headers
    assert "Access-Control-Allow-Origin" not in other and other["Allow"] == "POST"
    send(403, "/api/v1/sql", "SELECT 1", headers=listed)


for name, test in list(globals().items()):
    if name.startswith("test_"):
        test()
        print(f"{name}: ok")
