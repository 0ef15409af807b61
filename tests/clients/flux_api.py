"""The API of InfluxDB 2 as its Python client, Grafana, Home Assistant and openHAB use it; privileges and limits.

    flux_api.py BINARY
"""

import contextlib
import datetime
import gzip
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import node
import requests
from clusters import until
from flux_kit import DIALECT, ask, column, http, rows, rows_of, sql, write
from influxdb_client import BucketRetentionRules, InfluxDBClient
from influxdb_client.client.flux_csv_parser import FluxQueryException
from influxdb_client.rest import ApiException

AIR = 'from(bucket: "home") |> range(start: 0, stop: 180) |> filter(fn: (r) => r._measurement == "air")'
# Two to the power of 60 calls, none deeper than the limit.
ENDLESS = 'import "array" f = (g, n) => if n == 0 then 1 else g(g: g, n: n - 1) + g(g: g, n: n - 1) array.from(rows: [{v: f(g: f, n: 60)}])'


def at(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC)


def everything(bucket):
    return f'from(bucket: "{bucket}") |> range(start: 0)'


def refused(answer, status, words):
    assert answer.status_code == status and words in answer.json()["message"], (answer.status_code, answer.text[:500])


@contextlib.contextmanager
def raises(kind, words):
    try:
        yield
    except kind as error:
        assert words in error.message, error.message
    else:
        raise AssertionError(f"no error with {words}")


def running(url):
    return [row for row in http.get(f"{url}/query?q=SHOW QUERIES").json()["results"][0]["series"][0]["values"] if "SHOW" not in row[1]]


def test_the_client_reads_tables_streams_and_csv(url, client):
    api = client.query_api()
    tables = api.query(AIR)
    assert [[record.get_value() for record in table] for table in tables] == [[9.0], [1.0, 3.0, 5.0], [7.5]]
    assert [one.label for one in tables[1].get_group_key()] == ["_start", "_stop", "_field", "_measurement", "room"]
    assert [record.get_time() for record in api.query_stream(f"{AIR} |> last()")] == [at(30), at(130), at(10)]
    assert list(api.query_csv(AIR))[-1][-1] == 'k,"ü"'


def test_the_client_sends_parameters_of_every_type(url, client):
    params = {"b": "home", "begin": at(15), "ago": -datetime.timedelta(days=1), "low": -0.5, "n": 1, "on": True, "rooms": ["hall", '${x}"']}
    text = """from(bucket: b) |> range(start: begin, stop: ago)
        |> filter(fn: (r) => on and r._value > low and contains(value: r.room, set: rooms)) |> limit(n: n)"""
    assert client.query_api().query(text, params=params).to_values(["_value"]) == [[3.0]]


def test_an_error_has_its_position_or_follows_the_rows_that_were_sent(url, client):
    with raises(ApiException, "2:6"):
        client.query_api().query(f"{AIR}\n  |> nothing()")
    refused(ask(url, everything("missing")), 404, 'could not find bucket "missing"')
    refused(ask(url, 'from(bucket: "home")'), 400, "range")
    sql(url, "CREATE DATABASE late")
    write(url, "late", "".join(f'a v="1" {second}\n' for second in range(10_000)) + 'b v="oops" 1')
    with raises(FluxQueryException, "oops"):
        client.query_api().query(f"{everything('late')} |> toInt()")


def test_the_client_creates_changes_lists_and_drops_buckets(url, client):
    api = client.buckets_api()
    bucket = api.create_bucket(bucket_name="Two words", retention_rules=BucketRetentionRules(every_seconds=864_000))
    week = api.create_bucket(bucket_name="Two words/week")
    assert api.find_bucket_by_name("Two words").id == bucket.id != week.id
    assert bucket.org_id == client.organizations_api().find_organizations()[0].id
    with raises(ApiException, "already exists"):
        api.create_bucket(bucket_name="Two words")
    bucket.retention_rules[0].every_seconds = 7200
    assert api.update_bucket(bucket).retention_rules[0].every_seconds == 7200
    assert sorted(one.name for one in api.find_buckets_iter(limit=1)) == column(url, "buckets()", "name")
    write(url, week.name, "m v=1 1")
    api.delete_bucket(bucket)
    assert column(url, f'from(bucketID: "{week.id}") |> range(start: 0)') == [1]
    api.delete_bucket(week)
    assert api.find_bucket_by_name("Two words") is None and api.find_bucket_by_name("home/typo") is None


def test_a_delete_takes_only_the_rows_that_it_names(url, client):
    for bucket in "gone", "gone/other":
        client.buckets_api().create_bucket(bucket_name=bucket)
        write(url, bucket, 'a,k=x v=1 1\na,k=x v=2 2\na,k=x v=3 3\na,k=y"z v=4 1\nb,k=x v=5 1\nc v=6 1')
    for predicate in 'k="x" OR k="y"', "k='x'", "k=~/x/", 'k="x', '(k="x"', "k=x AND", "()", '_field="v"':
        with raises(ApiException, "_field" if "_field" in predicate else "invalid predicate"):
            client.delete_api().delete(at(0), at(9), predicate, "gone")
    for predicate in "v!=1", "time!=1":
        with raises(ApiException, "deleting by"):
            client.delete_api().delete(at(0), at(9), predicate, "gone")
    misspelt = {"start": at(0).isoformat(), "stop": at(9).isoformat(), "Predicate": "k=x"}
    refused(http.post(f"{url}/api/v2/delete?bucket=gone", json=misspelt), 400, "unknown field")
    write(url, "gone", "b v=0 1")
    for predicate in 'kk=""', 'kk!="x"', 'k=""', "_measurement!=a AND k!=x":
        client.delete_api().delete(at(0), at(9), predicate, "gone")
    for predicate, left in ('_measurement="a" AND (k=x)', [3, 4, 0, 5, 6]), (r'"k" = "y\"z"', [3, 0, 5, 6]), ('_name="b"', [3, 0, 5, 6]), ("", [3]):
        client.delete_api().delete(at(1), at(2), predicate, "gone")
        assert column(url, everything("gone")) == left, predicate
    assert len(rows(url, everything("gone/other"))) == 6


def test_requests_have_a_dialect_a_time_and_parameters_or_are_plain_text(url, _):
    def post(**options):
        return http.post(f"{url}/api/v2/query", **options)

    text = 'import "array" array.from(rows: [{a: 1.5}])'
    plain = post(data=gzip.compress(text.encode()), headers={"Content-Type": "application/vnd.flux", "Content-Encoding": "gzip"})
    assert (plain.text, plain.headers["Content-Type"]) == (",result,table,a\r\n,_result,0,1.5\r\n\r\n", "text/csv; charset=utf-8")
    assert post(json={"query": text, "dialect": {"header": False, "delimiter": ";"}, "extern": None}).text.strip() == ";_result;0;1.5"
    body = {"query": "from(bucket: params.b) |> range(start: -1m)", "now": "1970-01-01T01:03:00+01:00", "params": {"b": "home"}}
    assert [row["_value"] for row in rows_of(post(json=body | {"dialect": DIALECT}))] == [5]
    for wrong in {"type": "sql"}, {"now": "today"}, {"query": " "}, {"dialect": {"delimiter": "ab"}}, {"extern": {"body": [{}]}}:
        refused(post(json={"query": text} | wrong), 400, "")


def test_grafana_checks_the_source_fills_variables_and_draws(url, _):
    assert {"name", "id", "organizationID", "retentionPolicy", "retentionPeriod"} <= rows(url, "buckets()")[0].keys()
    schema = 'import "influxdata/influxdb/schema"\nschema.'
    assert column(url, schema + 'measurementTagValues(bucket: "home", measurement: "air", tag: "room", start: 0)') == ["hall", 'k,"ü"']
    assert column(url, schema + 'measurements(bucket: "home", start: -1d)') == ["Lamp", "°C"]
    assert column(url, schema + 'measurementFieldKeys(bucket: "home", measurement: "°C")') == ["unit", "value"]
    panel = f'{AIR}\r\n  |> filter(fn: (r) => r["room"] =~ /^(hall|attic)$/)\r\n  |> aggregateWindow(every: 1m0s, fn: mean)\r\n  |> yield(name: "mean")'
    assert column(url, panel) == [2, None, 5]


def test_home_assistant_reads_a_sensor(url, client):
    begin = 'import "math" from(bucket:"home") |> range(start: -15m, stop: now()) |> filter(fn: (r) => r.entity_id == "t" and r._field == "value") |> '
    for end, value in ("limit(n: 1)", 20.0), ('mean(column: "_value")', 21.0):
        assert client.query_api().query(begin + end)[0].records[0].values["_value"] == value


def test_openhab_reads_the_history_of_an_item(url, _):
    begin = """from(bucket:"home/autogen")\n\t|> range(start:-100y, stop:100y)\n\t|> filter(fn: (r) => r["_measurement"] == "Lamp")
        |> keep(columns:["_measurement", "_time", "_value"])"""
    assert column(url, f'{begin} |> sort(desc:true, columns:["_time"]) |> limit(n:2, offset:0)') == [0, 1]
    assert column(url, f"{begin} |> last()") == [0]
    counts = 'from(bucket:"home") |> range(start:-365d) |> filter(fn: (r) => exists r.item) |> group(columns: ["item"], mode:"by") |> count() |> group()'
    assert [(row["item"], row["_value"]) for row in rows(url, counts)] == [("Lamp", 2)]


def test_a_missing_tag_is_empty_in_filters_that_influxdb_gives_to_its_storage(url, _):
    for tests, values in [
        (['r.room != "hall"'], [9, 7.5]),
        (['r.room != "hall" and r._value + 0.0 > 8.0'], [9]),
        (['r.room == ""'], []),
        (["contains(value: r.room, set: [])"], []),
        (["r._value =~ /9/"], []),
        (["r._value + 0.0 > 0.0", 'r.room != "hall"'], [7.5]),
    ]:
        text = AIR + "".join(f"|> filter(fn: (r) => {test})" for test in tests)
        assert column(url, text) == column(url, text, pushdown="off") == values, tests


def test_last_goes_by_time_only_where_influxdb_gives_the_group_to_its_storage(url, _):
    for end, value in ("group() |> last()", 5), ("group() |> first()", 1), ("toFloat() |> group() |> last()", 7.5):
        assert column(url, f"{AIR} |> {end}") == column(url, f"{AIR} |> {end}", pushdown="off") == [value], end


def test_a_pivot_has_nulls_where_a_field_lacks_a_value_also_after_a_filter(url, _):
    sql(url, "CREATE DATABASE gaps")
    write(url, "gaps", "m b=1i 1\nm a=2,b=3i 2\nm a=4 3")
    text = f'import "influxdata/influxdb/schema" {everything("gaps")} |> schema.fieldsAsCols()'
    for end, values in ("", [(None, 1), (2, 3), (4, None)]), ("|> filter(fn: (r) => r.a > 3.0)", [(4, None)]):
        assert [(row["a"], row["b"]) for row in rows(url, text + end)] == values


def test_tables_of_sql_are_read_and_large_integers_keep_their_mean(url, _):
    sql(url, "CREATE DATABASE typed", "CREATE TABLE typed.t (v BIGINT, TAGS(n BIGINT))", "CREATE TABLE typed.u (time TIMESTAMPTZ, v BIGINT) USING series")
    sql(url, f"INSERT INTO typed.t (time, n, v) VALUES (to_timestamp(1), 7, {2**62}), (to_timestamp(2), 7, {2**62})")
    sql(url, "INSERT INTO typed.u VALUES (to_timestamp(1), 1), (to_timestamp(1), 3)")
    assert column(url, f'{everything("typed")} |> filter(fn: (r) => r.n != "x") |> mean()') == [2**62, 2]
    assert column(url, f'{everything("typed")} |> aggregateWindow(every: 1h, fn: sum, createEmpty: false)') == [-(2**63), 4]
    assert column(url, everything("typed"), "n") == ["7", "7", None, None]


def test_aggregates_and_the_schema_include_downsampled_times(url, _):
    sql(url, "CREATE DATABASE old")
    write(url, "old", "m,k=a v=1 10\nm,k=a v=3 20\nm,k=a v=5 3610")
    sql(url, "ALTER DATABASE old SET DOWNSAMPLE '5m:INF'", "ALTER DATABASE old SET TTL '1d'", "COMPACT DATABASE old")
    assert column(url, everything("old")) == []
    for end, values in ("aggregateWindow(every: 1h, fn: mean, createEmpty: false)", [2, 5]), ("count()", [3]), ("last()", [5]):
        assert column(url, f"{everything('old')} |> {end}") == values, end
    assert column(url, 'import "influxdata/influxdb/schema" schema.tagValues(bucket: "old", tag: "k", start: 0)') == ["a"]


def test_to_writes_rows_unless_the_request_is_read_only(url, _):
    sql(url, "CREATE DATABASE hourly")
    text = f'{AIR} |> aggregateWindow(every: 1m, fn: sum) |> to(bucket: "hourly")'
    refused(ask(url, text, read_only="true"), 422, "read-only")
    assert rows(url, everything("hourly")) == []
    rows(url, text)
    assert [(row.get("room"), row["_value"]) for row in rows(url, everything("hourly"))] == [(None, 9), ("hall", 4), ("hall", 5), ('k,"ü"', 7.5)]


def test_ordinary_tables_outlive_the_last_bucket_of_their_database(url, client):
    api = client.buckets_api()
    bucket = api.create_bucket(bucket_name="mixed")
    write(url, "mixed", "m v=1 1")
    sql(url, "CREATE TABLE mixed.site AS SELECT 'roof' AS name")
    api.delete_bucket(bucket)
    assert api.find_bucket_by_name("mixed") is None and sql(url, "SELECT name FROM mixed.site") == [{"name": "roof"}]
    api.create_bucket(bucket_name="mixed")
    assert rows(url, everything("mixed")) == []
    sql(url, "DROP DATABASE mixed")


def test_a_user_sees_and_changes_only_what_is_granted(url, _):
    sql(url, "CREATE USER ann PASSWORD 'a-long-secret'", "CREATE ROLE airs", "GRANT READ ON TABLE home.air TO airs", "GRANT airs TO ann")
    ann, home = ("ann", "a-long-secret"), everything("home")
    assert set(column(url, home, "_measurement", auth=ann)) == {"air"}
    assert column(url, 'import "influxdata/influxdb/schema" schema.fieldKeys(bucket: "home", start: 0)', auth=ann) == ["t"]
    bucket = http.get(f"{url}/api/v2/buckets?name=home").json()["buckets"][0]["links"]["self"]
    for answer in (
        ask(url, f'{home} |> filter(fn: (r) => r._measurement == "Lamp")', auth=ann),
        ask(url, everything("public"), auth=ann),
        ask(url, f'{AIR} |> to(bucket: "home")', auth=ann),
        http.post(f"{url}/api/v2/delete?bucket=home", json={"start": at(0).isoformat(), "stop": at(99).isoformat()}, auth=ann),
    ):
        refused(answer, 403, "permission denied")
    for answer in (
        http.post(f"{url}/api/v2/buckets", json={"name": "anns"}, auth=ann),
        http.patch(url + bucket, json={"retentionRules": [{"everySeconds": 3600}]}, auth=ann),
        http.delete(url + bucket, auth=ann),
    ):
        refused(answer, 403, "must be owner")
    refused(ask(url, "buckets()", auth=("ann", "wrong")), 401, "authentication failed")


def test_a_prefix_of_the_url_chooses_the_tenant(url, client):
    sql(url, "CREATE TENANT shop")
    shop = f"{url}/tenant/shop"
    sql(shop, "CREATE DATABASE home")
    write(shop, "home", "till v=42 1")
    assert column(shop, everything("home")) == [42] and sql(f"{shop}/db/home", "SELECT v FROM till") == [{"v": "42.0"}]
    other = client.buckets_api().find_bucket_by_name("home").id
    refused(ask(shop, f'from(bucketID: "{other}") |> range(start: 0)'), 400, "no bucket")


def test_an_endless_script_ends_by_kill_by_its_timeout_or_with_its_client(url, _):
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(requests.post, f"{url}/api/v2/query", json={"query": ENDLESS}, timeout=60)
        until(lambda: running(url))
        http.post(f"{url}/query", {"q": f"KILL QUERY {running(url)[0][0]}"})
        refused(answer.result(), 408, "user request")
    refused(ask(url, ENDLESS, timeout="100ms"), 408, "timeout")
    with contextlib.suppress(requests.Timeout):
        requests.post(f"{url}/api/v2/query", json.dumps({"query": ENDLESS}), timeout=0.2)
    until(lambda: not running(url))


def test_a_script_that_grows_without_end_fails_and_gives_its_memory_back(url, _):
    for text in (
        "f = (g) => g(g: g) f(g: f)",
        'f = (g, s) => g(g: g, s: s + s) f(g: f, s: "x")',
        'import "array" f = (g, a) => g(g: g, a: array.concat(arr: a, v: a)) f(g: f, a: [1])',
        'import "strings" strings.repeat(v: "x", i: 1000000000000)',
        f"{AIR} |> aggregateWindow(every: 1ns, fn: count)",
        "(" * 100_000,
    ):
        answer = ask(url, text)
        assert answer.status_code in (400, 422) and answer.json()["message"], (text[:80], answer.text[:300])
    assert len(rows(url, AIR)) == 5


def test_rows_beyond_the_memory_of_queries_come_series_by_series(url, _):
    sql(url, "CREATE DATABASE wide")
    # One series is so large that it is read field by field.
    tables = ["m s", "m,a=1 s", "m,a=1,b=1 s", *(f"m,a=1,b=2 s{field}" for field in range(5)), "m,a=2,b=1 s", "m,a=2,b=2 s", "m,b=1 s"]
    for number, table in enumerate(tables):
        write(url, "wide", "".join(f'{table}="{"x" * 1000}{second}" {second}\n' for second in range(2000 + number)))
    assert column(url, f"{everything('wide')} |> elapsed() |> count()") == [1999 + number for number in range(len(tables))]
    refused(ask(url, f"{everything('wide')} |> group() |> sort()"), 422, "memory")


def load(url):
    now = int(time.time())
    sql(url, "CREATE DATABASE home")
    write(url, "home", 'air,room=hall t=1 10\nair,room=hall t=3 20\nair,room=hall t=5 130\nair,room=k\\,"ü" t=7.5 10\nair t=9 30')
    for age, degrees, state in (60, 20, 1), (30, 22, 0):
        write(url, "home", f'°C,entity_id=t value={degrees},unit="C" {now - age}\nLamp,item=Lamp value={state}i {now - age}')


if __name__ == "__main__":
    with node.started(sys.argv[1], "[query]\nmemory_bytes = 16777216\n") as server:
        load(server.http)
        with InfluxDBClient(server.http, token="root:", org="any", enable_gzip=True, timeout=60_000) as client:
            node.run_tests(globals(), server.http, client)
    print("ok")
