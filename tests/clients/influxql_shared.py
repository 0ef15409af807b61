"""What InfluxQL shares with SQL: databases, rights, limits, schedules. Each `test_` function is run.

    influxql_shared.py HTTP_PORT
"""

import json
import sys
import time

import requests

URL = f"http://127.0.0.1:{sys.argv[1]}"
http = requests.Session()
# Looking for proxies takes longer than a request.
http.trust_env = False


def results(text, db="", **options):
    return http.post(URL + "/query", {"q": text, "db": db}, **options).json()["results"]


def run(text, db="", **options):
    """Returns the rows of the last statement."""
    found = results(text, db, **options)
    assert not any("error" in one for one in found), (text, found)
    return [row for series in found[-1].get("series", []) for row in series.get("values", [])]


def write(path, lines, status=204, **options):
    answer = http.post(URL + path, lines, **options)
    assert answer.status_code == status, (path, answer.text)
    return answer.text


def sql(text):
    answer = http.post(URL + "/api/v1/sql", text)
    assert answer.status_code == 200, (text, answer.text)
    return answer.text.splitlines()[1:]


def test_a_policy_is_a_database_with_its_own_ttl():
    run("CREATE DATABASE plant; CREATE RETENTION POLICY day ON plant DURATION 1d REPLICATION 1")
    write("/write?db=plant", "m v=1")
    write("/write?db=plant&rp=day", "m v=2")
    write("/api/v2/write?bucket=plant/day", "m v=3")
    assert "beyond retention policy" in write("/write?db=plant&rp=day", "m v=4 1", 400)
    assert "retention policy not found: week" in write("/write?db=plant&rp=week", "m v=5", 404)
    run("ALTER RETENTION POLICY day ON plant DEFAULT")
    write("/write?db=plant", "m v=6")
    assert (sql("SELECT sum(v) FROM plant.m"), sql('SELECT sum(v) FROM "plant/day".m')) == (["1.0"], ["11.0"])
    assert [row[2] for row in run("SHOW SHARDS") if row[1] == "plant"][-1] == "day"
    sql("DROP DATABASE plant AFTER '1d'")
    assert not [name for name in sql("SHOW DATABASES") if "plant" in name]
    sql("RECOVER DATABASE plant")
    assert run("SELECT sum(v) FROM m", "plant")[0][1] == 11
    run("DROP DATABASE plant; CREATE DATABASE plant")
    assert [row[0] for row in run("SHOW RETENTION POLICIES ON plant")] == ["autogen"]


def test_a_database_without_defined_policies_takes_rows_for_any():
    write("/write?db=public&rp=anything", "legacy v=1")
    write("/api/v2/write?bucket=public/other", "legacy v=2")
    assert sql("SELECT count(*) FROM legacy") == ["2"]


def test_dropping_the_first_policy_keeps_the_others_and_ordinary_tables():
    run("CREATE DATABASE mixed; CREATE RETENTION POLICY other ON mixed DURATION INF REPLICATION 1")
    sql("CREATE TABLE mixed.site (id serial PRIMARY KEY, name text)")
    write("/write?db=mixed", "m v=1")
    write("/write?db=mixed&rp=other", "m v=2")
    run("DROP RETENTION POLICY autogen ON mixed")
    write("/write?db=mixed", "m v=1", 404)
    run("CREATE RETENTION POLICY autogen ON mixed DURATION INF REPLICATION 1")
    assert [row[1] for row in run("SELECT v FROM m, other.m", "mixed")] == [2]
    assert sql("SELECT count(*) FROM mixed.site") == ["0"]


def test_a_dump_restores_the_policies():
    run("CREATE DATABASE dumped WITH DURATION 3d NAME raw; CREATE RETENTION POLICY year ON dumped DURATION 52w REPLICATION 1 DEFAULT")
    before = run("SHOW RETENTION POLICIES ON dumped")
    lines = [line for line in http.get(URL + "/api/v1/dump/sql/ddl").text.splitlines() if '"dumped' in line]
    run("DROP DATABASE dumped")
    for line in lines:
        sql(line)
    assert run("SHOW RETENTION POLICIES ON dumped") == before


def test_each_statement_needs_the_rights_of_sql():
    run("CREATE DATABASE d; CREATE RETENTION POLICY p ON d DURATION INF REPLICATION 1")
    write("/write?db=d&rp=p", "m,k=a v=1 1\nother,k=b v=1 1")
    users = ["all", "write", "read", "nobody"]
    for user in users:
        run(f"CREATE USER \"{user}\" WITH PASSWORD 'secret'" + (f'; GRANT {user} ON d TO "{user}"' if user != "nobody" else ""))
    # Who may run it, in the order of `users`.
    for allowed, text in [
        ("++++", "SHOW DATABASES; SHOW MEASUREMENTS; SHOW TAG KEYS; SHOW FIELD KEYS; SHOW RETENTION POLICIES; SHOW QUERIES"),
        ("++++", "SET PASSWORD FOR \"{}\" = 'secret'"),
        ("++++", 'SHOW GRANTS FOR "{}"'),
        ("+++-", "SELECT v FROM p.m"),
        ("+++-", "SHOW SERIES FROM m"),
        ("+++-", "SHOW TAG VALUES FROM m WITH KEY = k"),
        ("+++-", "SHOW SERIES CARDINALITY FROM p.m"),
        ("++--", "SELECT v INTO p.copy FROM p.m"),
        ("++--", "SELECT v INTO autogen.:MEASUREMENT FROM p.m"),
        ("++--", "DELETE FROM m WHERE time < 0"),
        ("++--", "DROP SERIES WHERE k = 'z'"),
        ("+---", "DROP MEASUREMENT copy"),
        ("+---", "ALTER RETENTION POLICY p ON d REPLICATION 1"),
        ("+---", "CREATE CONTINUOUS QUERY c ON d BEGIN SELECT max(v) INTO n FROM m GROUP BY time(1d) END"),
        ("+---", "DROP CONTINUOUS QUERY c ON d"),
        ("----", "CREATE DATABASE e"),
        ("----", "CREATE RETENTION POLICY q ON d DURATION INF REPLICATION 1"),
        ("----", "CREATE USER u WITH PASSWORD 'x'"),
        ("----", "SET PASSWORD FOR root = 'x'"),
        ("----", 'GRANT ALL TO "{}"'),
        ("----", 'GRANT ALL ON d TO "{}"'),
        ("----", "DROP USER root"),
        ("----", "SHOW USERS"),
        ("----", "SHOW GRANTS FOR root"),
        ("----", "SHOW SHARDS"),
        (" ---", "DROP DATABASE d"),
        (" ---", "DROP RETENTION POLICY p ON d"),
    ]:
        for mark, user in reversed(list(zip(allowed, users))):
            if mark != " ":
                answer = http.post(URL + "/query", {"q": text.format(user), "db": "d"}, auth=(user, "secret"))
                assert (answer.status_code, "error" in answer.text) == ((200, False) if mark == "+" else (403, True)), (user, text, answer.text)
    write("/write?db=d&rp=p", "m v=1", auth=("write", "secret"))
    write("/write?db=d&rp=p", "m v=1", 403, auth=("read", "secret"))
    # Tables that only a pattern names are left out.
    sql('CREATE ROLE one')
    sql('GRANT READ ON TABLE "d/p".other TO one')
    sql('GRANT one TO "nobody"')
    assert run("SHOW TAG VALUES WITH KEY = k", "d", auth=("nobody", "secret")) == [["k", "b"]]
    sql("GRANT WRITE ON DATABASE d TO one")
    assert "use GRANT and REVOKE of SQL" in results('GRANT READ ON d TO "nobody"')[0]["error"]
    assert http.get(URL + "/query?q=SHOW+DATABASES&u=read&p=wrong").status_code == 401


def test_tags_of_declared_types_are_texts():
    sql("CREATE TABLE typed (v DOUBLE, TAGS(sensor BIGINT, day DATE, id UUID))")
    uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
    write("/write?db=public", f"typed,sensor=7,day=2026-01-01,id={uuid} v=1 1\ntyped,sensor=8 v=2 1\ntyped v=4 1")
    assert run("SHOW SERIES FROM typed WHERE sensor =~ /^(7|x)$/", "public") == [[f"typed,day=2026-01-01,id={uuid},sensor=7"]]
    run("DROP SERIES FROM typed WHERE sensor != '8' AND day != 'x' AND id != 'x'", "public")
    assert sql("SELECT v FROM typed") == ["2.0"]


def test_web_pages_change_nothing():
    drop, browser = {"q": "DROP DATABASE mixed"}, {"User-Agent": "Mozilla/5.0"}
    assert http.post(URL + "/query", drop, headers={"Origin": "https://example.com"}).status_code == 403
    assert http.get(URL + "/query", params=drop, headers={"Sec-Fetch-Site": "cross-site"}).status_code == 403
    assert http.get(URL + "/query", params=drop, headers=browser).status_code == 403
    assert "mixed" in http.get(URL + "/query?q=SHOW+DATABASES", headers=browser).text


def test_an_error_is_kept_and_later_statements_do_not_run():
    assert results("SHOW SERIES ON none; CREATE DATABASE later") == [
        {"statement_id": 0, "error": "database not found: none"}, {"statement_id": 1, "error": "not executed"}]
    assert ["later"] not in run("SHOW DATABASES")
    assert http.post(URL + "/query", {"q": "SHOW SERIES ON none"}, headers={"Accept": "text/csv"}).text == "error\ndatabase not found: none\n"
    for text in ("DROP SHARD 1", "SHOW STATS"):
        assert "not supported" in results(text)[0]["error"]
    assert http.post(URL + "/query", "--x\r\nno end", headers={"Content-Type": "multipart/form-data; boundary=x"}).status_code == 400


def test_a_large_answer_is_streamed_and_can_be_killed():
    write("/write?db=public", "wide v=1 0")
    text = "SELECT max(v) AS killed FROM wide WHERE time >= 0 AND time < 900000s GROUP BY time(1s)"
    with requests.post(URL + "/query", {"q": text, "db": "public"}, stream=True, headers={"Accept-Encoding": "identity"}) as answer:
        (number,) = [row[0] for row in run("SHOW QUERIES") if "killed" in row[1]]
        run(f"KILL QUERY {number}")
        (result,) = json.loads(answer.content)["results"]
    assert result["error"] == "query interrupted" and 0 < len(result["series"][0]["values"]) < 900000


def test_a_continuous_query_writes_its_windows_and_resamples_them():
    def wait_for(text, wanted):
        deadline = time.monotonic() + 60
        while [row[1:] for row in run(text, "live")] != wanted:
            assert time.monotonic() < deadline, (run(text, "live"), sql("SHOW SCHEDULES"))
            time.sleep(0.1)

    run("CREATE DATABASE live; CREATE RETENTION POLICY sums ON live DURATION INF REPLICATION 1")
    run("CREATE CONTINUOUS QUERY c ON live RESAMPLE EVERY 1s FOR 10m BEGIN SELECT sum(v) INTO sums.m FROM m WHERE k != 'no' GROUP BY time(1m), k END")
    run("CREATE CONTINUOUS QUERY z ON live RESAMPLE EVERY 1s FOR 2d BEGIN SELECT count(v) INTO sums.z FROM m GROUP BY time(1d) fill(none) tz('Asia/Kolkata') END")
    minute = int(time.time()) // 60 * 60 - 120
    write("/write?db=live&precision=s", f"m,k=a v=1 {minute}\nm,k=no v=1 {minute}\nm,k=a v=100 {minute - 3600}")
    wait_for("SELECT * FROM sums.m", [["a", 1]])
    write("/write?db=live&precision=s", f"m,k=a v=2 {minute + 59}")
    wait_for("SELECT * FROM sums.m", [["a", 3]])
    wait_for("SELECT sum(count) FROM sums.z", [[4]])
    assert all(row[0].endswith("T18:30:00Z") for row in run("SELECT * FROM sums.z", "live"))
    run("DROP DATABASE live")
    assert not [line for line in sql("SHOW SCHEDULES") if "live" in line]


for name, test in list(globals().items()):
    if name.startswith("test_"):
        test()
        print(f"{name}: ok")
