"""Files without DDL, and cnosdb-cli at a terminal. Arguments: the part to run, the port, the client, a folder."""

import re
import subprocess
import sys
from pathlib import Path

import psycopg
from terminal import Prompt

PART, PORT, CLI, FOLDER = sys.argv[1:]
LOCAL = Path(FOLDER)
FILES = LOCAL / "data/files/cnosdb"
AIR = (
    "Time;Station;Wind Speed\n"
    "31.01.2024 06:00;a;1,5\n31.01.2024 06:00;b;2,5\n01.02.2024 07:00;a;3,25\n01.02.2024 07:00;b;\n"
)


def connect(user="root", **more):
    return psycopg.connect(host="127.0.0.1", port=PORT, user=user, dbname="cnosdb", autocommit=True, **more)


db = connect()


def expect(query, wanted, **how):
    found = db.execute(query, **how).fetchall()
    assert found == wanted, (query, found)


def refused(query, sqlstate, words="", on=db, **how):
    try:
        on.execute(query, **how)
    except psycopg.Error as error:
        assert error.sqlstate == sqlstate and words in str(error), (query, error.sqlstate, str(error))
    else:
        raise AssertionError(f"not refused: {query}")


def read_files():
    FILES.mkdir(parents=True)
    (FILES / "air.csv").write_text(AIR)
    expect("""SELECT "Station", sum("Wind Speed") FROM read_csv('air.csv') GROUP BY 1 ORDER BY 1""",
           [("a", 4.75), ("b", 2.5)])
    expect("SELECT max(time)::text FROM read_csv('air.csv') WHERE read_csv.station = 'a'", [("2024-02-01 07:00:00",)])
    db.execute("CREATE TABLE air TAGS (station) AS SELECT * FROM read_csv('air.csv', normalize_names => true)")
    expect("SELECT count(*), sum(wind_speed) FROM air", [(4, 7.25)])
    db.execute("CREATE TABLE plain AS SELECT * FROM read_csv('air.csv') AS f (a, b, c)")
    db.execute("INSERT INTO plain SELECT * FROM read_csv('air.csv')")
    expect("SELECT count(*) FROM plain", [(8,)])
    (FILES / "bare.txt").write_text("1|NA\n2|5\n")
    expect("SELECT * FROM read_csv('bare.txt', header = false, delimiter => '|', null => 'NA')", [(1, None), (2, 5)])
    for kind in ["json", "parquet"]:
        db.execute(f"COPY INTO 'parts_{kind}/year=2024/a.{kind}' FROM air")
        query = f"SELECT year, sum(wind_speed) FROM read_{kind}('parts_{kind}', partitioned_by => 'year') GROUP BY 1"
        expect(query, [("2024", 7.25)])
        db.execute(f"COPY INTO 'parts_{kind}/year=2025/a.{kind}' FROM air")
        expect(query + " ORDER BY 1", [("2024", 7.25), ("2025", 7.25)])

    # Neither a cached plan nor a prepared statement keeps a file, even beside a table named as the function.
    db.execute("CREATE TABLE read_csv (v BIGINT, TAGS(t))")
    for number in range(6):
        (FILES / "n.csv").write_text(f"v\n{number}\n")
        expect("SELECT * FROM read_csv('n.csv') WHERE v >= %s", [(number,)], params=[0], prepare=True)
    (FILES / "n.csv").write_text("v,w\nx,1\n")
    db.execute("SELECT * FROM read_csv('n.csv')", prepare=True)
    (FILES / "n.csv").write_text("v\n1\n")
    refused("SELECT * FROM read_csv('n.csv')", "0A000", "result type", prepare=True)
    with db.transaction(), db.cursor("rows") as cursor:
        cursor.execute("SELECT v FROM read_csv('n.csv') UNION ALL SELECT count(*) FROM read_csv('air.csv') ORDER BY 1")
        assert cursor.fetchall() == [(1,), (4,)]

    (LOCAL / "outside.csv").write_text(AIR)
    refused(f"SELECT * FROM read_csv('{LOCAL}/outside.csv')", "42501")
    refused("SELECT * FROM read_csv('../../../outside.csv')", "42501")
    refused("SELECT * FROM read_csv('nosuch.csv')", "58P01")
    refused("SELECT * FROM read_csv()", "42883")
    refused("SELECT * FROM read_csv('air.csv', ';')", "42883")
    refused("SELECT * FROM read_csv('air.csv', colour => 1)", "0A000", "options are")
    refused("SELECT * FROM read_csv('air.csv', skip => 'x')", "22023")
    refused("SELECT * FROM read_csv(%s)", "0A000", "not a constant", params=["air.csv"])
    refused("CREATE VIEW v AS SELECT * FROM read_csv('air.csv')", "0A000", "CREATE EXTERNAL TABLE")
    db.execute("CREATE USER reader WITH password = 'a long password'")
    db.execute("ALTER TENANT cnosdb ADD USER reader AS member")
    reader = connect("reader", password="a long password")
    refused("SELECT * FROM read_csv('air.csv')", "42501", on=reader)
    refused("SELECT * FROM read_csv('nosuch.csv')", "42501", on=reader)


def load(name, text, arguments="", succeeds=True):
    (LOCAL / name).write_bytes(text if isinstance(text, bytes) else text.encode())
    command = [CLI, "-p", PORT, "-c", f"\\import '{name}' {arguments}"]
    done = subprocess.run(command, cwd=LOCAL, capture_output=True, text=True, check=False)
    assert (done.returncode == 0) == succeeds, done
    return done.stdout + done.stderr


def import_files():
    assert load("Air 2024.csv", AIR) == (
        '-- time: time; tags: station\nCREATE TABLE "air_2024" (\n  "time" TIMESTAMPTZ,\n  "station" TEXT,\n'
        '  "wind_speed" DOUBLE PRECISION,\n  PRIMARY KEY ("station", "time")\n) USING series;\nCOPY 4\n'
    )
    last = "SELECT max(time)::text, sum(wind_speed) FROM "
    expect(last + "air_2024", [("2024-02-01 07:00:00+00", 7.25)])
    load("wide.csv", AIR.encode("utf-16"), "public.Wide")
    expect(last + "wide", [("2024-02-01 07:00:00+00", 7.25)])
    assert "4 of the rows replaced" in load("wide.csv", AIR, "tidy=false")
    expect("SELECT count(*) FROM wide", [(4,)])

    assert "would replace each other" in load("twice.csv", AIR + "01.02.2024 07:00;b;9\n")
    expect("SELECT count(*) FROM twice", [(5,)])
    load("offsets.csv", "time,s,v\n2024-01-01T00:00:00Z,a,1\n2024-01-01T01:30:00+01:30,a,2\n")
    expect("SELECT count(*) FROM offsets", [(2,)])
    keys = '{"v": 1}\n' * 30_000 + '{"v": 1, "late": 5}\n'
    assert 'key "late"' in load("keys.ndjson", keys, "tidy=false", succeeds=False)
    assert "COPY 30001" in load("keys.ndjson", keys, "names='late='")
    load("split.csv", "Date,Time,v\n2024-01-31,06:00,1\n2024-01-31,07:30,2\n")
    expect("SELECT max(time)::text FROM split", [("2024-01-31 07:30:00+00",)])
    assert "tags: device_id" in load("epoch.ndjson", '{"ts": 1706680800, "device_id": 7, "v": 1.5}\n')
    expect("SELECT time::text, device_id, v FROM epoch", [("2024-01-31 06:00:00+00", 7, 1.5)])
    assert "USING heap" in load("sites.csv", 'site,note\na,"tab\there \\N\nnext"\n007,\n')
    expect("SELECT * FROM sites ORDER BY 1", [("007", None), ("a", "tab\there \\N\nnext")])
    load("late.csv", "v\n" + "1\n" * 30_000 + "0.5\n")
    expect("SELECT sum(v) FROM late", [(30_000.5,)])

    odd = 'x" TEXT); DROP TABLE wide; --'
    load("odd.csv", 'time,"{}",v\n2024-01-31 06:00,a,1\n'.format(odd.replace('"', '""')), "normalize_names=false")
    assert [column.name for column in db.execute("SELECT * FROM odd").description] == ["time", odd, "v"]

    unclear = "time,v\n01/02/2024 06:00,1\n"
    assert "dateformat" in load("unclear.csv", unclear, succeeds=False)
    assert "COPY" not in load("unclear.csv", unclear, "dateformat=DMY preview=true")
    assert "dateformat=excel" in load("serial.csv", "time,v\n45322.25,1\n", "guessed")
    load("serial.csv", "time,v\n45322.25,1\n", "time=time dateformat=excel")
    expect("SELECT time::text FROM serial", [("2024-01-31 06:00:00+00",)])
    assert "line 3" in load("ragged.csv", "a,b\n1,2\n1,2,3\n", succeeds=False)
    assert "dropped again" in load("forced.csv", "a,b\nx,2\n", "time=a", succeeds=False)
    for table in ["unclear", "ragged", "forced"]:
        refused(f"SELECT * FROM {table}", "42P01")
    load("unclear.csv", unclear, "dateformat=DMY")
    expect("SELECT time::text FROM unclear", [("2024-02-01 06:00:00+00",)])


def survive():
    prompt = Prompt([CLI, "-p", PORT], LOCAL)
    (LOCAL / "f.csv").write_text("1\nx\n")
    prompt.type("CREATE TABLE t (v INT PRIMARY KEY); SET application_name = 'before';")
    for failing in ["nosuch FROM 'f.csv'", "t FROM 'f.csv'", "t FROM 'nosuch.csv'", "t FROM '.'", "nosuch TO 'o.csv'"]:
        assert "lost" not in prompt.type(f"\\copy {failing}")
        prompt.type("SHOW application_name;", "before")

    terminate = "SELECT pg_terminate_backend(pg_backend_pid()) "
    terminate += "UNION ALL SELECT min(n) < 0 FROM generate_series(1, 1e12::int8) n;"
    prompt.type(f"{terminate} INSERT INTO t VALUES (1);", "is not repeated", "Connected again", "was not run")
    prompt.type("INSERT INTO t VALUES (2);", "INSERT 0 1")

    pid = re.search(r"\| (\d+) ", prompt.type("BEGIN; INSERT INTO t VALUES (3); SELECT pg_backend_pid();"))[1]
    db.execute(f"SELECT pg_terminate_backend({pid})")
    prompt.type("INSERT INTO t VALUES (4);", "The open transaction is lost", "Connected again")
    prompt.type("INSERT INTO t VALUES (5);", "25P02")
    prompt.type("\\copy t FROM 'f.csv'", "25P02")
    prompt.type("COMMIT;", "08006")
    prompt.type("INSERT INTO t VALUES (6);", "INSERT 0 1")
    expect("SELECT v FROM t ORDER BY v", [(2,), (6,)])
    prompt.leave()


def display():
    prompt = Prompt([CLI, "-p", PORT], LOCAL)
    time = "2024-01-31 06:00:00.123456+00"
    numbers = ", ".join(f"0.123456789012345::float8 AS n{at}" for at in range(3))
    said = prompt.type(f"SELECT '{time}'::timestamptz, {numbers}, repeat('word ', 40) AS words;", time)
    assert max(len(line) for line in said.splitlines()) <= 120, said
    prompt.type("SELECT * FROM (VALUES (1, 15.49300000001::float8), (2, 1234567.891234)) \\plot", " 15.493 ", " 1234568 ")
    assert "rows" not in prompt.type("CREATE DATABASE other; USE other;", "CREATE DATABASE", "cnosdb.other=> ")
    prompt.type("SELECT 20 * 2;")
    prompt.type("\\e", "42")
    (LOCAL / "typed.csv").write_text("Time,Energy (kWh)\n2024-03-14 06:00,1\n")
    prompt.type("\\import ~/typed.csv", '"energy_kwh"', 'PRIMARY KEY ("time")', "COPY 1")
    (LOCAL / "typed.csv").write_text("Time,Energy (kWh)\n2024-03-14 06:00,2\n")
    for answer, stored in ("n", 1), ("y", 2):
        prompt.type("\\import typed.csv", "1 of the rows", "Replace them?")
        prompt.type(answer)
        expect("SELECT energy_kwh FROM other.typed", [(stored,)])
    prompt.type("\\dt", "typed", "series table")
    prompt.leave()


def hints():
    db.execute("CREATE DATABASE weather; CREATE TABLE weather.air (t DOUBLE, TAGS(s)); CREATE TABLE m (t DOUBLE, TAGS(s))")
    refused("SELECT * FROM air", "42P01", "there is a table weather.air")
    refused("ALTER TABLE m SET TTL '7d'", "0A000", "add_retention_policy")
    refused("SELECT last(t) FROM m", "42883", "last(value, time)")
    refused("SELECT * FROM m WHERE time > 1700000000", "42883", "to_timestamp(")
    refused("SELECT now() - 1h", "42601", "INTERVAL '1 hour'")
    refused("SELECT 'ü' FROM m WHERE time > now() - 15m", "42601", "INTERVAL '15 minutes'")
    for grouping in "SAMPLE BY 1d", "GROUP BY time(1d)":
        refused(f"SELECT avg(t) FROM m {grouping}", "42601", "time_bucket('1 day', time)")


{"hints": hints, "read_files": read_files, "import_files": import_files, "survive": survive, "display": display}[PART]()
print("ok")
