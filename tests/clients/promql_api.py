"""Prometheus' API for queries, as Grafana, promtool and vmalert ask it. Each `test_` function is run.

    promql_api.py HTTP_PORT
"""

import gzip
import json
import random
import struct
import subprocess
import sys
import tempfile
import time
import zlib
from concurrent.futures import ThreadPoolExecutor

import remote
import requests
import snappy

URL = f"http://127.0.0.1:{sys.argv[1]}"
T = 1_700_000_000
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]


def send(status, path, method="GET", **options):
    answer = requests.request(method, URL + path, **options)
    assert answer.status_code == status, (path, options.get("params"), answer.status_code, answer.text)
    return answer


def sql(text, where=""):
    return send(200, f"/api/v1/sql?{where}", "POST", data=text.encode()).text.splitlines()[1:]


def api(route, auth=None, **parameters):
    """Returns the data of an answer, which must be the same for GET and POST."""
    parameters = {name.replace("match", "match[]"): value for name, value in parameters.items()}
    answer = send(200, f"/api/v1/{route}", params=parameters, auth=auth).json()
    in_url = {name: parameters.pop(name) for name in ("db", "tenant") if name in parameters}
    assert answer == send(200, f"/api/v1/{route}", "POST", params=in_url, data=parameters, auth=auth).json()
    assert answer["status"] == "success"
    return answer["data"]


def values(query, time=T + 60, **more):
    """Returns the values of an instant query, by the values of their labels."""
    return {",".join(one["metric"].values()): one["value"][1] for one in api("query", query=query, time=time, **more)["result"]}


def fails(status, kind, words, route="query", auth=None, **parameters):
    answer = send(status, f"/api/v1/{route}", params=parameters, auth=auth).json()
    assert (answer["status"], answer["errorType"]) == ("error", kind) and words in answer["error"], answer


def write(series):
    send(204, "/api/v1/write", "POST", data=remote.write(series), headers=remote.HEADERS)


def set_up():
    steady = lambda rate: [((T + second) * 1_000, float(rate * second)) for second in range(0, 121, 15)]
    requests_of = lambda job, code: {"__name__": "requests_total", "job": job, "code": code}
    write([(requests_of("api", "200"), steady(2)), (requests_of("api", "500"), steady(1)), (requests_of("web", "200"), steady(4))])
    write([({"__name__": "up", "job": "api", "service.name": 'a"é'}, [(T * 1_000, 1.0), ((T + 90) * 1_000, STALE)])])
    write([({"__name__": "up", "job": "old", "value": "v"}, [((T - 9_000) * 1_000, 0.0)])])
    lines = f'cpu,host=a usage_idle=97.5,cores=8i,on=true,note="x" {T}\ncpu,host=a cores=16i {T + 30}\n'
    send(204, "/write?db=public&precision=s", "POST", data=lines)


def test_grafana_checks_the_source_and_draws_panels():
    assert api("query", query="1+1", time=4) == {"resultType": "scalar", "result": [4, "2"]}
    build = api("status/buildinfo")
    assert build["version"].startswith("3.") and "features" not in build
    form = dict(query="round(sum by (job) (rate(requests_total[1m0s])), 0.001)", start=T + 60, end=T + 75.5, step="15.5", timeout="60s")
    points = lambda value: f'"values":[[{T + 60},"{value}"],[{T + 75}.500,"{value}"]]'
    result = f'[{{"metric":{{"job":"api"}},{points(3)}}},{{"metric":{{"job":"web"}},{points(4)}}}]'
    text = send(200, "/api/v1/query_range", "POST", data=form).text
    assert text == f'{{"status":"success","data":{{"resultType":"matrix","result":{result}}}}}', text
    assert values("requests_total{job='web'}", time=f"{T + 60}.123456789") == {"requests_total,200,web": "240"}
    assert api("query_exemplars", query="up", start=T, end=T + 60) == []
    assert (api("rules"), api("alerts")) == ({"groups": []}, {"alerts": []})
    assert api("format_query", query="SUM(up)by(job)") == "sum by (job) (up)"


def test_grafana_fills_its_editor_and_its_variables():
    times = dict(start=T - 60, end=T + 600, limit=40_000)
    assert api("label/__name__/values", **times) == ["cpu_cores", "cpu_on", "cpu_usage_idle", "requests_total", "up"]
    assert api("labels", **times) == ["__name__", "code", "host", "job", "service.name", "value"]
    assert api("labels", match='{__name__="up",job="api"}', **times) == ["__name__", "job", "service.name"]
    assert api("label/job/values", **times) == ["api", "web"]
    assert api("label/job/values") == ["api", "old", "web"]
    assert api("label/job/values", match='requests_total{code!="200"}', **times) == ["api"]
    assert api("label/job/values", match=["up", "cpu_on"], start=T - 9_000, end=T - 9_000) == ["old"]
    assert api("label/__name__/values", match='{job="api"}') == ["requests_total", "up"]
    assert api("label/U__service_2e_name/values") == api("label/service.name/values") == ['a"é']
    assert api("label/nothing/values") == []
    assert len(api("series", match='{__name__!=""}', **times)) == 7
    assert api("series", match=['up{value="v"}', '{value=~".+"}']) == [{"__name__": "up", "job": "old", "value": "v"}]
    for route in ("series?match[]=requests_total", "labels?", f"query?query=requests_total&time={T}"):
        answer = send(200, f"/api/v1/{route}&limit=2").json()
        items = answer["data"]["result"] if "query" in route else answer["data"]
        assert len(items) == 2 and answer["warnings"] == ["results truncated due to limit"]


def test_metadata_of_remote_write_is_given_back():
    assert api("metadata") == {}
    described = remote.field(1, 2) + remote.field(2, "up") + remote.field(4, "Whether it's up.")
    for _ in range(2):
        send(204, "/api/v1/write", "POST", data=snappy.compress(remote.field(3, described)), headers=remote.HEADERS)
    body = remote.write2(["", "Jobs done.", "__name__", "jobs_total"], [2, 3], [(T * 1_000, 1.0)])
    send(204, "/api/v1/write", "POST", data=body, headers=remote.HEADERS_2)
    jobs = {"jobs_total": [{"type": "counter", "help": "Jobs done.", "unit": ""}]}
    assert api("metadata") == {**jobs, "up": [{"type": "gauge", "help": "Whether it's up.", "unit": ""}]}
    assert api("metadata", limit=1) == api("metadata", metric="jobs_total") == jobs
    assert sql("SELECT count(*) FROM metric_metadata") in (["2"], ["3"]), "the hour may have changed"


def test_promtool_queries_a_database_named_in_the_path():
    def promtool(*arguments):
        return subprocess.run(["promtool", "query", *arguments], capture_output=True, text=True, check=True).stdout

    sql('CREATE DATABASE "a b+c"')
    send(204, "/db/a%20b+c/write?precision=s", "POST", data=f"heat,room=x value=21.5 {T}")
    url, times = f"{URL}/db/a%20b+c", [f"--start={T}", f"--end={T + 30}"]
    assert promtool("instant", f"--time={T}", url, "heat") == f'heat{{room="x"}} => 21.5 @[{T}]\n'
    assert promtool("range", *times, "--step=30s", url, "0 - heat") == f'{{room="x"}} =>\n-21.5 @[{T}]\n-21.5 @[{T + 30}]\n'
    assert promtool("series", "--match=heat", *times, url) == '{__name__="heat", room="x"}\n'
    assert promtool("labels", *times, url, "room") == "x\n"
    send(200, "/-/healthy"), send(200, "/-/ready")


def test_vmalert_evaluates_rules_and_writes_their_results():
    answer = send(200, "/api/v1/query?query=up+%3D%3D+1&step=60s&time=2023-11-14T22:13:20Z&nocache=1", "POST").json()
    assert answer["data"]["result"][0]["value"] == [T, "1"]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as rules:
        rule = {"record": "job:requests:rate1m", "expr": "round(sum by (job) (rate(requests_total[1m])), 0.001)"}
        json.dump({"groups": [{"name": "jobs", "interval": "30s", "rules": [rule]}]}, rules)
        rules.flush()
        replay = ["-replay.timeFrom=2023-11-14T22:14:00Z", "-replay.timeTo=2023-11-14T22:15:20Z", "-replay.rulesDelay=0s", "-datasource.queryStep=30s"]
        command = ["vmalert", f"-rule={rules.name}", f"-datasource.url={URL}", f"-remoteWrite.url={URL}", "-httpListenAddr=127.0.0.1:0", *replay]
        subprocess.run(command, capture_output=True, check=True)
    assert values("job:requests:rate1m", time=T + 120) == {"job:requests:rate1m,api": "3", "job:requests:rate1m,web": "4"}


def test_fields_of_line_protocol_are_metrics():
    assert values('{__name__=~"cpu_.*"}') == {"cpu_cores,a": "16", "cpu_on,a": "1", "cpu_usage_idle,a": "97.5"}
    assert values('count_over_time(cpu{__field__=~"cores|usage.*"}[5m])') == {"cores,a": "2", "usage_idle,a": "1"}
    assert values("cpu") == values("cpu_note") == values('cpu_on{zone="x"}') == {}


def test_a_staleness_marker_or_the_lookback_ends_a_series():
    assert (len(values("up", T + 89)), len(values("up", T + 90))) == (1, 0)
    assert (len(values("cpu_on", T + 299.999)), len(values("cpu_on", T + 300))) == (1, 0)
    assert len(values("cpu_on", T + 300, lookback_delta="10m")) == 1
    assert api("query", query="up[5m]", time=T + 100)["result"][0]["values"] == [[T, "1"]]


def test_numbers_strings_and_notes_are_written_as_prometheus_writes_them():
    texts = "0 -0 0.1 25 1e-07 0.000001 0.00012 123456789012345680 100000000000000000000 1e+21 -1.5e+300 NaN +Inf -Inf"
    for text in texts.split():
        assert api("query", query=text, time=-1.5)["result"] == [-1.5, text]
    assert api("query", query=r'"a\n\""', time=1) == {"resultType": "string", "result": [1, 'a\n"']}
    answer = send(200, "/api/v1/query", params=dict(query="quantile(2, rate(cpu_cores[5m]))", time=T + 60)).json()
    assert answer["warnings"] == ["PromQL warning: quantile value should be between 0 and 1, got 2 (1:10)"]
    assert "might not be a counter" in answer["infos"][0]


def test_errors_have_the_shape_and_words_of_prometheus():
    fails(400, "bad_data", 'invalid parameter "query": 1:7: parse error: unclosed left parenthesis', query="sum(up")
    fails(400, "bad_data", "no expression found in input")
    fails(400, "bad_data", 'invalid parameter "time": cannot parse "noon" to a valid timestamp', query="up", time="noon")
    fails(400, "bad_data", 'invalid parameter "step"', "query_range", query="up", start=0, end=1, step=0)
    fails(400, "bad_data", 'invalid parameter "start"', "query_range", query="up", end=1, step=1)
    fails(400, "bad_data", "end timestamp must not be before start time", "query_range", query="up", start=2, end=1, step=1)
    fails(400, "bad_data", "11,000 points", "query_range", query="up", start=0, end=11_001, step=1)
    fails(400, "bad_data", "no match[] parameter provided", "series")
    fails(400, "bad_data", 'invalid parameter "match[]"', "labels", **{"match[]": "sum(up)"})
    fails(422, "execution", "found duplicate series for the match group", query="up * on (job) requests_total", time=T)
    fails(404, "not_found", '"nowhere" does not exist', query="1", db="nowhere")
    assert "in the URL" in send(400, "/api/v1/query", "POST", data=dict(query="up", db="other")).json()["error"]
    assert values("up", time=1e300) == values("up offset 290y", time=-1e300) == {}


def test_a_named_metric_needs_the_right_and_a_pattern_finds_only_what_may_be_read():
    sql("CREATE USER viewer PASSWORD 'secret'")
    sql("CREATE ROLE sees_up")
    sql("GRANT READ ON TABLE public.up TO sees_up")
    sql("ALTER TENANT cnosdb ADD USER viewer AS sees_up")
    viewer = ("viewer", "secret")
    assert list(values('count by (__name__) ({job="api"})', auth=viewer)) == ["up"]
    assert api("label/__name__/values", viewer) == ["up"] and "code" not in api("labels", viewer)
    assert api("label/host/values", viewer) == [] and api("metadata", viewer) == {}
    fails(403, "bad_data", "permission denied", auth=viewer, query="up + cpu_usage_idle")
    fails(403, "bad_data", "permission denied", "series", viewer, **{"match[]": "requests_total"})
    fails(401, "bad_data", "", auth=("viewer", "wrong"), query="up")


def test_a_long_query_is_listed_and_ends_by_kill_or_timeout():
    slow = dict(query="quantile_over_time(0.5, vector(time())[10d:1s])", start=0, end=11_000, step=1)
    fails(503, "timeout", "timed out", "query_range", **slow, timeout="50ms")
    with ThreadPoolExecutor() as pool:
        asked = pool.submit(fails, 499, "canceled", "canceling", "query_range", **slow)
        deadline = time.monotonic() + 30
        while not (rows := [row for row in sql("SHOW QUERIES") if "quantile_over_time" in row]):
            assert time.monotonic() < deadline and not asked.done()
        sql(f"KILL QUERY {rows[0].split(',')[0]}")
        asked.result()


def test_memory_counts_against_the_tenant():
    sql("CREATE TENANT small WITH object_config max_query_memory = '2MiB'")
    sql("CREATE DATABASE d", "tenant=small")
    assert values("count_over_time(vector(1)[1h:1s])", tenant="small", db="d") == {"": "3600"}
    fails(503, "unavailable", "memory", query="count_over_time(vector(1)[10d:1s])", tenant="small", db="d")


def test_a_query_that_reaches_into_downsampled_times_gets_a_warning():
    sql("CREATE DATABASE thinned WITH DOWNSAMPLE '1h:1y'")
    sql("CREATE TABLE thinned.up (value DOUBLE, TAGS(job))")
    sql("INSERT INTO thinned.up (time, job, value) VALUES (now() - INTERVAL '180 hours', 'a', 1)")
    sql("ALTER DATABASE thinned SET TTL '7d'")
    warnings = lambda query: send(200, "/db/thinned/api/v1/query", params=dict(query=query)).json().get("warnings", [])
    assert warnings("up[6d]") == [] and "downsampled" in warnings("up[8d]")[0]


def test_a_large_answer_is_one_member_of_gzip():
    # Values that hardly pack fill the buffers of the packer.
    draw = random.Random(34)
    numbers = [[draw.random() for _ in range(300)] for _ in range(200)]
    write([({"__name__": "many", "n": f"{n:03}"}, [((T + at) * 1_000, value) for at, value in enumerate(row)]) for n, row in enumerate(numbers)])
    ask = lambda coding: send(200, f"/api/v1/query_range?query=many&start={T}&end={T + 299}&step=1", headers={"Accept-Encoding": coding}, stream=True)
    plain, packed = ask("identity").raw.read(), ask("gzip").raw.read()
    member = zlib.decompressobj(31)
    assert member.decompress(packed) == plain == gzip.decompress(packed) and member.eof and not member.unused_data
    result = json.loads(plain)["data"]["result"]
    assert [[float(value) for _, value in one["values"]] for one in result] == numbers


set_up()
for name, test in list(globals().items()):
    if name.startswith("test_"):
        test()
        print(f"{name}: ok")
