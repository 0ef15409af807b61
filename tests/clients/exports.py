"""Exports of loggers, meters and portals become the right table by each way in. Argument: the server's binary.

Each made-up file in exports/ stands for a kind of export, and right.tsv has its rows, times and sums.
"""

import csv
import json
import socket
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from pathlib import Path

import psycopg
import servers

BINARY = Path(sys.argv[1]).resolve()
EXPORTS = Path(__file__).resolve().parent / "exports"


def cli(command, succeeds=True):
    done = subprocess.run([BINARY.with_name("cnosdb-cli"), url, "-c", command], cwd=folder, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    assert (done.returncode == 0) == succeeds, done
    return done.stdout


def load(name, text, arguments="tidy=true", succeeds=True):
    Path(folder, name).write_text(text)
    return cli(f"\\import {name} {arguments}", succeeds)


def post(path, **parameters):
    query = urllib.parse.urlencode({"name": path.name, **parameters})
    with urllib.request.urlopen(f"http://{address}/api/v1/import?{query}", path.read_bytes()) as answer:
        lines = [json.loads(line) for line in answer]
    assert "error" not in lines[-1], (path, lines)
    return lines


def expect(query, *wanted):
    found = db.execute(query).fetchall()
    assert found == list(wanted), (query, found)


def contents(table):
    rows = db.execute(f"SELECT * FROM {table} ORDER BY 1")
    return {column.name: values for column, values in zip(rows.description, zip(*rows, strict=True), strict=True)}


def is_right(table, right):
    columns = contents(table)
    times = [str(time)[:19] for time in columns.get("time", [None])]
    sums = [sum(filter(None, values)) for values in columns.values() if isinstance(values[0], int | float)]
    return ([str(len(times)), times[0], times[-1]] == [right["rows"], right["first"], right["last"]]
            and all(float(total) in sums for total in right["sums"].split()))


def logged(serial, *hours):
    head = f'"Plot Title: {serial}"\n"#","Date Time, GMT+02:00","Temp, °C (LGR S/N: {serial})"\n'
    return head + "".join(f"{at},03/14/2024 0{hour}:00:00 AM,2{hour}.5\n" for at, hour in enumerate(hours, 1))


def each_kind_of_export_is_right_by_the_client_and_by_http():
    for at, right in enumerate(csv.DictReader((EXPORTS / "right.tsv").read_text().splitlines(), delimiter="\t")):
        path = EXPORTS / right["file"]
        cli(f"\\import '{path}' typed_{at} tidy=true")
        assert is_right(f"typed_{at}", right), (path, contents(f"typed_{at}"))
        for _ in range(2):
            post(path, table=f"sent_{at}", create="true")
        assert contents(f"sent_{at}") == contents(f"typed_{at}"), path
        said = cli(f"\\import '{path}' script_{at}")
        assert is_right(f"script_{at}", right) or "WARNING:  the option tidy=true gives" in said, (path, said)


def loggers_share_a_table_and_overlaps_double_no_row():
    Path(folder, "north_2024-03-14.csv").write_text(logged(1, 6, 7))
    Path(folder, "south_2024-03-14.csv").write_text(logged(2, 6, 7))
    cli("\\import *_2024-*.csv halls")
    assert "1 of the rows replaced" in load("north_2024-03-15.csv", logged(1, 7, 8), "halls tidy=true")
    expect("SELECT file, count(temp_c), min(time)::text FROM halls GROUP BY 1 ORDER BY 1",
           ("north", 3, "2024-03-14 04:00:00+00"), ("south", 2, "2024-03-14 04:00:00+00"))
    expect("SELECT col_description('halls'::regclass, 2)", ("Temp, °C (LGR S/N: 1)",))
    load("log_17_a.csv", logged(3, 6, 7), "named file_tag=logger file_pattern=log_{}_ constants='site=x'")
    expect("SELECT DISTINCT logger, site FROM named", ("17", "x"))
    assert "named" not in cli("\\dt *.hal?s") and "halls" in cli("\\dt+ *.hal?s")


def a_load_into_a_downsampled_table_gets_no_advice_on_queries():
    db.execute("CREATE DATABASE thinned WITH DOWNSAMPLE '1h:100y'")
    db.execute("CREATE TABLE thinned.air (v DOUBLE, TAGS(site))")
    db.execute("INSERT INTO thinned.air (time, site, v) VALUES ('2020-01-01', 'a', 1)")
    db.execute("ALTER DATABASE thinned SET TTL '30d'")
    (now,) = db.execute("INSERT INTO thinned.air (time, site, v) VALUES (date_trunc('hour', now()), 'a', 2) RETURNING time").fetchone()
    assert "is downsampled" in cli("SELECT count(*) FROM thinned.air")
    said = load("air.csv", f"time,site,v\n{now},a,3\n", "thinned.air tidy=true")
    assert "1 of the rows replaced" in said and "is downsampled" not in said, said


def a_script_keeps_its_table_and_is_told_of_the_better_one():
    text = "Time (UTC+2);Energy (kWh)\n2024-03-14 06:00;1,5\n"
    assert "tidy=true gives times in the zone" in load("kept.csv", text, "")
    assert "42P07" in load("kept.csv", text, "", succeeds=False)
    said = load("kept.csv", text, "tidy=false")
    db.execute("CREATE TABLE numbered (ts timestamptz, kwh float8, id serial PRIMARY KEY)")
    assert "only a serial one" in load("numbered.csv", "ts,kwh\n2024-03-14 06:00,1.5\n")
    assert "has no key" in said, said
    expect('SELECT time::text, sum("energy_(kwh)") FROM kept GROUP BY 1', ("2024-03-14 06:00:00+00", 3))
    assert "names a zone" in str(post(Path(folder, "kept.csv"), table="kept"))
    preview = post(Path(folder, "kept.csv"), preview="true")[0]["preview"]
    assert preview["columns"][1]["name"] == "energy_(kwh)" and "tidy=true" in preview["doubts"][0], preview


def a_footer_with_digits_leaves_the_times_of_day_alone():
    rows = "".join(f"14.03.2024;{hour:02}:00;{hour},50\n" for hour in range(6, 16))
    for number, footer in enumerate(["https://example.com/app/id123;;", "Exported at 09:00;;", "Page 1 of 1;;"]):
        load(f"footer{number}.csv", f"Datum;Zeit;Stand\n{rows};;\n{footer}\n")
        expect(f"SELECT count(DISTINCT time), max(time)::text, sum(stand) FROM footer{number}",
               (10, "2024-03-14 15:00:00+00", 110))


def by_each_way(name, text, query, wanted, **options):
    """Loads a file by the client, over HTTP and by COPY. Returns what each has said."""
    table, said = name.split(".")[0], []
    typed = " ".join(f"{option}='{value}'" for option, value in options.items())
    said.append(load(name, text, f"{table}_typed tidy=true {typed}"))
    said.append(str(post(Path(folder, name), table=f"{table}_sent", create="true", **options)).replace("\\'", "'"))
    with psycopg.connect(url, autocommit=True) as own:
        notices = []
        own.add_notice_handler(lambda notice: notices.append(f"{notice.severity}: {notice.message_primary}"))
        listed = "".join(f", {option} '{value}'" for option, value in options.items())
        with own.cursor().copy(f"COPY {table}_copied FROM STDIN (file '{name}', create{listed})") as copy:
            copy.write(text.encode())
        said.append("\n".join(notices))
    for way in "typed", "sent", "copied":
        expect(query.format(f"{table}_{way}"), wanted)
        db.execute(f"DROP TABLE {table}_{way}")
    return said


def a_warning_names_the_option_that_gives_the_right_rows():
    days = "".join(f"2024-03-1{day};2024-03-1{day + 1};{day},5\n" for day in range(1, 5))
    states = "".join(f"a,{state},2024-03-14T0{at}:00Z\n" for at, state in enumerate([1, "unavailable", 2, "unknown"]))
    hours = ";".join(f"{hour:02}:00-{hour + 1:02}:00" for hour in range(24))
    wide = f"Day;{hours};Total\n" + "".join(f"{day}/03/2024;{'0,5;' * 24}12\n" for day in (14, 15)) + "Exported at 09:00\n"
    for name, text, count, remedy, options, right in [
        ("kwh.csv", f"From;To;kWh\n{days}2024-03-11;2024-03-15;12\n", 5, "footer=1", {"footer": 1}, (4, 12, "03-14 00")),
        ("state.csv", f"id,state,at\n{states}", 4, "null 'unavailable,unknown'", {"null": "unavailable,unknown"}, (4, 3, "03-14 03")),
        ("value.csv", wide, 2, "unpivot=true", {"unpivot": "true"}, (48, 24, "03-15 23")),
        ("p.csv", "time,p\n2024-03-14,950 W\n2024-03-15,1.005 kW\n", 2, "units=W", {"units": "W"}, (2, 1955, "03-15 00")),
    ]:
        for said in by_each_way(name, text, "SELECT count(*) FROM {}", (count,)):
            assert remedy in said, (name, said)
        query = f"SELECT count(*), sum({name[:-4]}), to_char(max(time), 'MM-DD HH24') FROM {{}}"
        assert "WARNING" not in str(by_each_way(name, text, query, right, **options)), name
    db.execute("CREATE TABLE watts (p DOUBLE, TAGS(k))")
    assert "units=W" in cli("\\import p.csv watts tidy=true", succeeds=False)
    numbered = "Date," + ",".join(f"H{hour}" for hour in range(1, 26)) + "\n2024-03-14," + "1," * 24 + "\n"
    assert "end of its hour" in load("numbered_hours.csv", numbered, "unpivot=true")
    expect("SELECT count(*), max(time)::text FROM numbered_hours", (24, "2024-03-15 00:00:00+00"))
    load("ends.csv", "Date,12:00,23:30,00:00\n2024-03-14,1,2,3\n", "unpivot=true")
    expect("SELECT time::text FROM ends WHERE value = 3", ("2024-03-15 00:00:00+00",))
    assert "next day" in load("gas_day.csv", "Date,12:00,23:00,00:00,01:00\n2024-03-14,1,2,3,4\n", "unpivot=true")
    text = "time,meter,v,s\n2024-03-14,a,1,no\n2024-03-14,b,1,no\n2024-03-15,a,1,no\n2024-03-15,b,3,no\n"
    assert "WARNING" not in load("by_chance.csv", text, "tidy=true null='no, data'")
    expect("SELECT count(s) FROM by_chance", (4,))
    for option in "unpivot=true", "footer=51", "units=horse":
        assert option.split("=")[0] in load("plain.csv", "time,v\n2024-03-14,1\n", option, succeeds=False)


def descriptions_line_protocol_and_nordic_hours_need_no_option():
    query = "SELECT count(*), sum(v), min(time)::text FROM {}"
    described = "Source,Site,City,Latitude,Longitude,Height,Unit,Version,F0,F1,F2,F3\nModel,17,-,40.5,8.5,21,w,v3,a,b,c,d\nYear,Month,Day,Hour,v,,,,,,,\n"
    for name, head, row in [
        ("described.csv", described, "2024,3,14,{0},{0},,,,,,,"),
        ("points.lp", "# a comment\n", 'air,room=a\\ b v={0},s="x,y" 17103{2}000000000'),
        ("joined.csv", "Dato/klokkeslett;v\n", "2024-03-14 Kl. 0{0}-0{1};{0}"),
        ("beside.csv", "Dato;Periode;v\n", "14.03.2024;kl 0{0}-0{1};{0}"),
        ("bare.csv", "Datum;Stunde;v\n", "14.03.2024;0{0} - 0{1};{0}"),
    ]:
        text = head + "".join(row.format(hour, hour + 1, 74400 + 3600 * hour) + "\n" for hour in range(1, 5))
        assert "WARNING" not in str(by_each_way(name, text, query, (4, 10, "2024-03-14 01:00:00+00"))), name
    assert "tags: room" in cli("\\import points.lp")
    expect("SELECT DISTINCT room, s FROM points", ("a b", "x,y"))
    for text in "a v=1 1710374400\nb v=1 1710374400\n", "# DDL\nCREATE DATABASE d\n", "a,v=1 v=1 1710374400\n":
        assert "COPY INTO DATABASE" in load("several.lp", text, "", succeeds=False)
    assert "no timestamp" in load("several.lp", "a v=1\n", "", succeeds=False)
    load("autumn_hours.csv", "Dato;v\n" + "".join(f"2023-10-29 Kl. {hours};1\n" for hours in ("01-02", "02-02", "02-03", "03-04")), "timezone=Europe/Oslo")
    expect("SELECT count(DISTINCT time), min(time)::text FROM autumn_hours", (4, "2023-10-28 23:00:00+00"))
    load("seasons.csv", "Date,Season,v\n2024-03-14,23-24,1\n2024-03-14,23-24,2\n")
    expect("SELECT DISTINCT time::text, season FROM seasons", ("2024-03-14 00:00:00+00", "23-24"))


def a_file_without_a_time_gets_a_warning_by_each_way():
    assert "WARNING: no time was found" in by_each_way("none.csv", "a,b\nx,1\n", "SELECT count(*) FROM {}", (1,))[2]
    text = "period,v\n" + "".join(f"2024-03-1{day} 06:00,1\n" + "Detailed usage,\n" * (day % 3 == 1) for day in range(1, 9))
    assert "time=period on_error=ignore" in load("blocks.csv", text, "tidy=true preview=true")
    load("blocks.csv", text, "tidy=true time=period on_error=ignore")
    expect("SELECT count(time) FROM blocks", (8,))


def bare_hexadecimal_digits_for_a_bytea_get_a_warning():
    db.execute("CREATE TABLE blobs (b bytea, k int)")
    for name, text, warns in ("b.csv", "b,k\n00ff,1\n", True), ("b.json", '[{"b": "00ff"}]', True), ("b.csv", "b,k\n\\x00ff,1\n", False):
        Path(folder, name).write_text(text)
        assert ("hexadecimal digits" in str(post(Path(folder, name), table="blobs"))) == warns, text


def an_id_is_a_tag_and_a_repeated_time_loses_no_row():
    rows = [f"2024-03-14 0{hour}:00,{ship},{'ab'[hour % 2]},15.03.2024 08:00,{hour}\n"
            for hour in range(6) for ship in (7, 8)]
    text = "time,mmsi,status,eta,speed\n" + "".join(rows) + "2024-03-14 05:00,8,b,,9\n"
    assert "tags: mmsi, occurrence" in load("ships.csv", text)
    load("ships.csv", text)
    expect("SELECT count(*), max(eta)::text FROM ships", (13, "2024-03-15 08:00:00+00"))
    assert "replaced another" in load("last.csv", text, "key=true")


def zones_are_read_as_exports_mean_them():
    rows = "".join(f"27.10.2024 0{hour}:00,1\n" for hour in (1, 2, 2, 3))
    load("autumn.csv", "MTU (CET/CEST),v\n" + rows)
    load("given.csv", "MTU,v\n" + rows, "timezone=Europe/Berlin")
    for table in "autumn", "given":
        expect(f"SELECT extract(hour FROM time)::int FROM {table} ORDER BY time", (23,), (0,), (1,), (2,))
    load("east.csv", "t,v\n2024-06-01 06:00:00 GMT+0200,1\n")
    expect("SELECT time::text FROM east", ("2024-06-01 04:00:00+00",))


def no_part_of_a_time_is_dropped_in_silence():
    for at, (header, rest) in enumerate([
        ("date,time,half", ",01:00,PM"),
        ("time,timezone", " 15:00,UTC+02:00"),
        ("date,time", ",15:00:00 UTC+2"),
        ("date,time", ",08:00 GMT-05:00"),
        ("time", " 15:00:00GMT+02:00"),
        ("date,timezone", ",UTC-13:00"),
        ("date", " GMT-13"),
        ("Time (UTC\N{EN DASH}5)", " 08:00"),
        ("Time (Etc/GMT+5)", " 08:00"),
        ("Time (+02:00)", " 15:00"),
        ("Time UTC(+8)", " 21:00"),
    ]):
        load(f"part_{at}.csv", f"{header},v\n2024-03-14{rest},1\n")
        expect(f"SELECT time::text FROM part_{at}", ("2024-03-14 13:00:00+00",))
    for header, rest, option in [
        ("time,utc_offset", " 0{}:00,-300", "timezone"),
        ("time", " 0{}:00 - 2024-03-14 09:00 +02:00", "timezone"),
        ("date,time", ",0{}:00-05:00", "timezone"),
        ("date,time", ",{0}:00 - {0}:30 PM", "timezone"),
        ("date,time", ",1{}3000", "time=date,time"),
    ]:
        rows = "".join(f"2024-03-14{rest.format(hour)},1\n" for hour in (6, 7))
        said = load("doubt.csv", f"{header},v\n{rows}", "tidy=true preview=true")
        assert f"the option {option}" in said, (rest, said)


def a_second_export_keeps_columns_and_units_apart():
    load("grid.csv", "time,A+ (kWh),A- (kWh),p\n2024-03-14,20,1,900 W\n")
    assert "WARNING" not in load("grid.csv", "time,A- (kWh),A+ (kWh),p\n2024-03-15,1,20,900 W\n")
    assert 'made for "p (W)"' in load("grid.csv", "time,A- (kWh),p\n2024-03-16,1,1.2 kW\n")
    expect("SELECT sum(a_kwh), sum(a_kwh_2) FROM grid", (40, 3))
    assert "option thousands" in load("grid.csv", "time;p\n2024-03-17;1.236\n")


def ids_and_rising_values_are_kept():
    load("gas.csv", "line,time,NO,device_id\n1,2024-03-14,11,12E3\n2,2024-03-14,12,1.10\n")
    expect("SELECT line, no, device_id FROM gas ORDER BY 1", (1, 11, "12E3"), (2, 12, "1.10"))
    text = "time,Firmware Version,app,v\n2024-03-14,1.10,2.9,9.80\n2024-03-15,1.10,2.10,10.1\n"
    said = load("fleet.csv", text)
    assert '"app" holds numbers' in said and '"v" holds' not in said, said
    expect("SELECT DISTINCT firmware_version FROM fleet", ("1.10",))
    assert "labels such as 1.10" in load("fleet.csv", text, "preview=true")
    load("tagged.csv", text, "tidy=true tags=app")
    expect("SELECT app FROM tagged ORDER BY time", ("2.9",), ("2.10",))


def rows_are_found_within_json():
    day = "2024-03-14"
    point = {"type": "Feature", "geometry": {"type": "Point", "coordinates": [1.5, 2]}, "properties": {"t": day}}
    for at, document in enumerate([
        {"type": "FeatureCollection", "features": [point]},
        {"hourly": {"time": [day], "longitude": [1.5]}},
        {"columns": ["t", "longitude"], "values": [[1710374400000, "1.5"]]},
        {"series": {day: {"longitude": 1.5}}},
    ]):
        load(f"api_{at}.json", json.dumps(document), "tidy=true" + " time=t precision=ms" * (at == 2))
        expect(f"SELECT time::date::text, longitude FROM api_{at}", (day, 1.5))


def a_damaged_row_stops_the_load_or_is_counted():
    text = "time,v\n2024-03-14,1\n2024-03-15,2\nrestart,3\n2024-03-16,4\n"
    assert "line 4" in load("damaged.csv", text, succeeds=False)
    assert "skipped line 4" in load("damaged.csv", text, "on_error=ignore")
    assert "dateformat" in load("open.csv", "day,v\n01/02/2024,1\n01/03/2024,1\n", succeeds=False)


def copy_into_tidies_for_each_kind_of_table():
    for name in "ab":
        db.execute(f"""COPY INTO 'in/{name}.csv' FROM (SELECT '14.03.2024' AS "Tag", '06:00' AS "Zeit", '1,5' AS v)""")
    db.execute("CREATE TABLE heap (ts timestamptz, v numeric)")
    db.execute("CREATE TABLE hyper (time timestamptz, v numeric)")
    for table, time in ("made", "time"), ("heap", "ts"), ("hyper", "time"):
        db.execute(f"COPY INTO {table} FROM 'in' WITH (type = 'CSV', create)")
        expect(f"SELECT {time}::text, sum(v) FROM {table} GROUP BY 1", ("2024-03-14 06:00:00+00", 3))


def a_file_needs_the_privileges_of_its_table():
    db.execute("CREATE USER guest PASSWORD 'a long password'; GRANT member TO guest")
    with psycopg.connect(url, user="guest", password="a long password", autocommit=True) as guest:
        for table, option in ("halls", "tidy"), ("other", "propose"), ("other", "create"):
            try:
                with guest.cursor().copy(f"COPY {table} FROM STDIN (file 'a.csv', {option})"):
                    raise AssertionError(option)
            except psycopg.errors.InsufficientPrivilege:
                pass


with socket.socket() as reserved, tempfile.TemporaryDirectory() as folder:
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    address = f"127.0.0.1:{reserved.getsockname()[1]}"
    with servers.cnosdb(BINARY, address) as url, psycopg.connect(url, autocommit=True) as db:
        each_kind_of_export_is_right_by_the_client_and_by_http()
        loggers_share_a_table_and_overlaps_double_no_row()
        a_load_into_a_downsampled_table_gets_no_advice_on_queries()
        a_script_keeps_its_table_and_is_told_of_the_better_one()
        an_id_is_a_tag_and_a_repeated_time_loses_no_row()
        a_footer_with_digits_leaves_the_times_of_day_alone()
        a_warning_names_the_option_that_gives_the_right_rows()
        descriptions_line_protocol_and_nordic_hours_need_no_option()
        a_file_without_a_time_gets_a_warning_by_each_way()
        bare_hexadecimal_digits_for_a_bytea_get_a_warning()
        zones_are_read_as_exports_mean_them()
        no_part_of_a_time_is_dropped_in_silence()
        a_second_export_keeps_columns_and_units_apart()
        ids_and_rising_values_are_kept()
        rows_are_found_within_json()
        a_damaged_row_stops_the_load_or_is_counted()
        copy_into_tidies_for_each_kind_of_table()
        a_file_needs_the_privileges_of_its_table()
print("ok")
