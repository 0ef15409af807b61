"""Files as people and programs save them, by COPY, COPY INTO and external tables.

Usage: files.py URL FOLDER, where FOLDER holds the files of the tenant.
"""

import gzip
import itertools
import json
import pathlib
import sys
import unittest

import psycopg

db = psycopg.connect(sys.argv[1], autocommit=True, prepare_threshold=None)
folder = pathlib.Path(sys.argv[2])
numbers = itertools.count()
notices = []
db.add_notice_handler(lambda notice: notices.append(notice.message_primary))

HEADER = "time,room,temperature,n,note\n"
BODY = "2024-01-31 06:00:00,hall,21.5,1200,ok\n2024-01-31 07:00:00,attic,-3.25,1300,Zürich\n"
CLEAN = HEADER + BODY
GERMAN = CLEAN.replace(",", ";").replace(".", ",")
ROWS = [("2024-01-31 06:00:00+00", "hall", 21.5, 1200, "ok"), ("2024-01-31 07:00:00+00", "attic", -3.25, 1300, "Zürich")]
OBJECTS = [dict(zip(HEADER.strip().split(","), row)) for row in ROWS]
LINES = "".join(json.dumps(one) + "\n" for one in OBJECTS)
DECLARED = "(time TIMESTAMPTZ, room TEXT, temperature DOUBLE, n INT, note TEXT)"


def encoded(content):
    return content.encode() if isinstance(content, str) else content


def save(content, ending="csv"):
    """Saves a file, or a list of them as a folder. Returns its location."""
    name = f"{next(numbers)}.{ending}"
    files = {f"{name}/{at}": one for at, one in enumerate(content)} if isinstance(content, list) else {name: content}
    for path, one in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(encoded(one))
    return name


def query(text):
    return db.execute(text).fetchall()


def rows(table="air"):
    return query(f"SELECT time::timestamptz::text AS t, room, temperature, n, note FROM {table} ORDER BY 1")


def reset():
    db.execute("TRUNCATE air")
    notices.clear()


def copy(content, options=""):
    reset()
    with db.cursor().copy(f"COPY air ({HEADER}) FROM STDIN (FORMAT csv, HEADER{options and ', '}{options})") as sink:
        sink.write(encoded(content))
    return rows()


def load(content, options="", ending="csv", columns=""):
    reset()
    db.execute(f"COPY INTO air {columns} FROM '{save(content, ending)}' WITH ({options})")
    return rows()


def external(content, options="", ending="csv", columns=""):
    name = f"e{next(numbers)}"
    db.execute(f"CREATE EXTERNAL TABLE {name} {columns} STORED AS {ending} WITH HEADER ROW "
               f"LOCATION '{save(content, ending)}' OPTIONS ({options})")
    return name


def inferred(content, options="", ending="csv"):
    return rows(external(content, options, ending))


def declared(content, options="", ending="csv"):
    return rows(external(content, options, ending, DECLARED))


def at(*times):
    return HEADER + "".join(f'"{time}",hall,1,1,x\n' for time in times)


def prefixed(*prefixes):
    return "".join(prefix + line for prefix, line in zip(prefixes, CLEAN.splitlines(True)))


class Files(unittest.TestCase):
    def same(self, ways, contents, **arguments):
        for way, content in itertools.product(ways, contents):
            with self.subTest(way=way.__name__, content=content):
                self.assertEqual(way(content, **arguments), ROWS)

    def refused(self, pattern, way, *arguments, **named):
        with self.subTest(pattern), self.assertRaisesRegex(psycopg.Error, "(?s)" + pattern):
            way(*arguments, **named)

    def noticed(self, pattern):
        self.assertRegex("\n".join(notices), pattern)

    def test_clean_input_gets_no_notice(self):
        for way in copy, load, inferred, declared:
            self.assertEqual((way(CLEAN), notices), (ROWS, []))

    def test_marks_line_ends_and_empty_lines_do_not_matter(self):
        ends = [CLEAN.replace("\n", end) for end in ("\r", "\r\n\r\n")]
        self.same([copy, load, inferred, declared], ends + ["\ufeff" + CLEAN + " \n", CLEAN.replace("1200", "1200.0")])
        self.same([copy, load, inferred, declared], [CLEAN + ",,,,\n", HEADER + '"","", ,,\n' + BODY])

    def test_a_row_of_empty_fields_is_kept_only_by_copy_or_on_request(self):
        content = "n,note\n1,a\n,\n,b\n"
        db.execute("CREATE TABLE timeless (time TIMESTAMPTZ DEFAULT now(), n BIGINT, note TEXT) USING series")
        for options, count in [("", 2), ("auto_detect 'false'", 3)]:
            self.assertEqual(query(f"SELECT count(*) FROM {external(content, options)}"), [(count,)])
            self.assertEqual(db.execute(f"COPY INTO timeless (n, note) FROM '{save(content)}' WITH ({options})").rowcount, count)
        with db.cursor().copy("COPY timeless (n, note) FROM STDIN (FORMAT csv, HEADER)") as sink:
            sink.write(content)
        self.assertEqual(query("SELECT count(*) FROM timeless"), [(8,)])

    def test_the_form_of_a_file_is_found(self):
        self.same([load, inferred, declared], [
            CLEAN.replace(",", "\t").encode("utf-16"),
            "sep=;\n" + GERMAN.replace("1200", "1.200,0"),
            CLEAN.replace("1200", '"1,200"'),
            "Rooms,,,,\nExported,2024-02-01,,,\n\n# by hand\n" + CLEAN + "# end\n",
            CLEAN.replace(",", ", "),
            HEADER + BODY.replace("\n", ",\n"),
            prefixed(",", "0,", "1,"),
            prefixed("", '"1",', '"2",'),
            HEADER.title().replace(",", ", ") + BODY,
            [HEADER + BODY.splitlines()[0], "N;note;time;room;temperature\n1300;Zürich;2024-01-31 07:00;attic;-3.25"],
        ])
        self.same([load], [CLEAN.replace(",", "\t")], ending="tsv", options=r"delimiter = '\t'")
        self.same([load], [GERMAN.split("\n", 1)[1]], options="header false", columns=f"({HEADER})")
        self.assertEqual([row[4] for row in load(HEADER + BODY.replace("\n", '"\n'))], ['ok"', 'Zürich"'])

    def test_an_error_names_the_option_that_reads_the_file(self):
        for ways, content, pattern, options in [
            ([copy, load, declared], CLEAN.encode("cp1252"), "0xfc.*line 3.*encoding 'WIN1252'", "encoding 'WIN1252'"),
            ([copy], GERMAN.replace(",", "."), "line 2.*delimiter ';'", "delimiter ';'"),
            ([copy], CLEAN.replace("1200", '"1,200"'), "column n.*line 2.*thousands ','", "thousands ','"),
            ([copy, load, declared], prefixed("", "", "# a, b\n"), "line 3.*comment '#'", "comment '#'"),
            ([load], CLEAN.replace("room", "Raum"), "names = 'Raum=room'", "names = 'Raum=room'"),
        ]:
            for way in ways:
                self.refused(pattern, way, content)
            self.same(ways, [content], options=options)
        self.refused("UTF-16.*iconv", copy, CLEAN.encode("utf-16"))
        self.refused("Excel.*CSV UTF-8", load, b"PK\x03\x04\x14\0\0\0")
        self.refused("gzip", load, gzip.compress(CLEAN.encode()))
        self.refused("header = false", load, BODY)
        self.refused("header = false", load, BODY + CLEAN)
        self.refused("null 'NA'", load, CLEAN.replace("21.5", "NA"))
        self.refused("as 1.234;.*as 1234", load, "time;temperature\n2024-01-31;1,234\n")
        self.refused('"1200.5", column n', load, CLEAN.replace("1200", "1200.5"))
        self.refused('"21.5", column temperature', load, CLEAN, "decimal_separator ','")
        self.refused("does not exist", load, GERMAN, "auto_detect off")
        self.refused("only for reading", db.execute, "COPY INTO 'out.csv' FROM air WITH (decimal_separator ',')")

    def test_an_error_names_file_line_and_column(self):
        bad = CLEAN.replace("ok", '"o\nk"').replace("1300", "1x")
        self.refused(r'file "\d+.csv/1".*"1x", column n.*line 4', load, [CLEAN, bad])
        self.refused(r'file "\d+.csv/1".*"1x".*column n, line 4', declared, [CLEAN, bad])
        self.refused('"time".*line 4', load, CLEAN + ",a,1,1,x")

    def test_names_are_matched_if_that_is_unambiguous(self):
        self.same([load], ["Zeitpunkt,Room,Temperature (°C),N %,note\n" + BODY])
        self.noticed('"Zeitpunkt" is read as the time')
        self.same([load], ["Date," + CLEAN.replace("2024-01-31 ", "31.01.2024,")])
        self.same([load], [prefixed("id,", "a,", "b,")], columns=f"({HEADER})")
        self.same([load], [prefixed("id,", "a,", "b,")], options="names 'id='")
        self.refused('no column "room"', load, CLEAN.replace("room", "Raum"), columns=f"({HEADER})")
        self.refused("names =", load, "time,n (min),n (max)\n2024-01-31,1,2\n")
        self.refused("names =", load, "from,to,n\n2024-01-31,2024-02-01,2\n")
        copy("time,note,temperature,n,room\n" + BODY)
        self.noticed("by position")
        self.refused("by position", copy, "time,temperature,room,n,note\n2024-01-31,21.5,hall,1,x\n")

    def test_copy_warns_of_blanks_that_it_keeps(self):
        padded = CLEAN.replace(",", ", ")
        self.assertEqual(copy(padded)[0][1], " hall")
        self.noticed('blanks around " room".*option trim')
        self.assertEqual((copy(padded, "trim"), notices), (ROWS, []))

    def test_names_may_have_the_signs_of_units(self):
        columns = '"wind m/s", "rain %", "°C", "µg/m³"'
        content = "time,wind m/s,rain %,°C,µg/m³\n2024-01-31,1,2,3,4\n"
        db.execute(f"CREATE TABLE \"km/h\" ({columns.replace(',', ' BIGINT,')} BIGINT) USING series")
        db.execute(f"COPY INTO \"km/h\" FROM '{save(content)}'")
        for table in '"km/h"', external(content):
            self.assertEqual(query(f"SELECT {columns} FROM {table}"), [(1, 2, 3, 4)])

    def test_a_table_without_a_key_keeps_rows_of_one_time(self):
        content = at("2024-01-31", "2024-01-31")
        db.execute(f"CREATE TABLE keyless {DECLARED} USING series")
        db.execute(f"COPY INTO keyless FROM '{save(content)}'")
        with db.cursor().copy("COPY keyless FROM STDIN (FORMAT csv, HEADER)") as sink:
            sink.write(content)
        self.assertEqual(len(rows("keyless")), 4)

    def test_times_are_read_in_all_usual_forms(self):
        six = ["1706680800", "1706680800000", "1706680800000000", "1706680800000000000", "202401310600", "20240131060000",
               "20240131T060000", "31-Jan-2024 06:00:00", "1/31/2024 6:00 AM", "31.1.2024 08:00+02"]
        for text, options, time in [(text, "", "01-31 06:00:00") for text in six] + [
            ("20240131", "", "01-31 00:00:00"),
            ("1706680800.25", "", "01-31 06:00:00.25"),
            ("2024-01-31 06:00:00,25", "", "01-31 06:00:00.25"),
            ("2024-07-01 06:00:00 CET", "", "07-01 05:00:00"),
            ("45322.25", "timestampformat 'excel'", "01-31 06:00:00"),
            ("1/2/2024 06:00", "dateformat '%d/%m/%Y'", "02-01 06:00:00"),
            ("31/Jan/2024:08:00:00 +0200", "timestampformat '%d/%b/%Y:%H:%M:%S %z'", "01-31 06:00:00"),
        ]:
            for way in copy, load:
                with self.subTest(text, way=way.__name__):
                    self.assertEqual(way(at(text), options)[0][0], f"2024-{time}+00")

    def test_ambiguous_times_are_not_guessed(self):
        db.execute("SET datestyle = 'ISO'")
        for way in copy, load, declared:
            self.assertEqual(way(at("1/2/2024", "13/2/2024"))[0][0][:10], "2024-02-01")
            self.refused("ambiguous.*dateformat", way, at("1/2/2024"))
            self.refused("ambiguous", way, at("24-01-31"))
            self.refused("read as DMY", way, at("13/2/2024", "2/14/2024"))
            self.refused("serial number for 2024-01-31.*excel", way, at(45322))
            self.refused("dropped digits", way, at("1.70668E+09"))
            self.refused("milliseconds.*seconds.*precision", way, at(1706680800, 1706680800000))
        db.execute("SET datestyle = 'ISO, DMY'")
        self.addCleanup(db.execute, "RESET datestyle")
        self.assertEqual(copy(at("1/2/2024"))[0][0][:10], "2024-02-01")

    def test_numbers_in_the_precision_of_the_database_still_load(self):
        second = "1970-01-01 00:00:01+00"
        self.assertEqual(copy(at(0, 10**9))[1][0], second)
        self.noticed("database's precision")
        self.assertEqual(copy(at(10**9), "precision ns")[0][0], second)
        db.execute("SET auto_detect = off")
        self.addCleanup(db.execute, "RESET auto_detect")
        self.assertEqual(copy(at(10**9))[0][0], second)
        db.execute("INSERT INTO air (time, n) VALUES (1000000000, 1)")
        self.noticed("lies in 1970")

    def test_json_is_lines_or_an_array(self):
        timed = lambda first: json.dumps([{**one, "time": first + 3600 * hour} for hour, one in enumerate(OBJECTS)])
        forms = ["\ufeff" + LINES, json.dumps(OBJECTS, indent=1), LINES.replace("room", "Room"), timed(1706680800), timed(1706680800.0)]
        self.same([load, inferred, declared], forms, ending="json")
        self.assertEqual(str(load(LINES.replace("21.5", "NaN"), ending="json")[0][2]), "nan")
        self.assertEqual(load(LINES + '{"time": 1706680800, "room": "hall", "n": 1200}', ending="json"), ROWS)
        self.refused("not closed", load, json.dumps(OBJECTS)[:-1], ending="json")
        self.refused("1300.5.*column n, line 2", load, LINES.replace("1300", "1300.5"), ending="json")
        nested = external('{"a": [1, 2]}', ending="json")
        self.assertEqual(query(f"SELECT a[2] FROM {nested}"), [(2,)])

    def test_parquet_follows_the_rules_for_names_and_times(self):
        load(CLEAN)
        db.execute("""COPY INTO 'seconds.parquet' FROM (SELECT extract(epoch FROM time)::bigint AS ts, room AS "Room",
                      temperature, n, note FROM air) WITH (overwrite)""")
        self.same([load], [(folder / "seconds.parquet").read_bytes()], ending="parquet")

    def test_one_odd_value_or_name_changes_no_other(self):
        self.refused('"21,5"', load, "time;temperature\n2024-01-30;21.375\n2024-01-31;21,5\n")
        table = external("id,v\n1,10,\n2,20,\n")
        self.assertEqual(query(f"SELECT id, v FROM {table} ORDER BY 1"), [(1, 10), (2, 20)])
        self.same([declared], [LINES.replace('"n"', '"_n": "x", "N": "y", "n"')], ending="json")
        db.execute("COPY INTO 'indexed.parquet' FROM (SELECT now() AS time, 'hall' AS __index_level_0__) WITH (overwrite)")
        self.refused("names =", db.execute, "COPY INTO air FROM 'indexed.parquet'")

    def test_empty_quotes_are_null_except_for_texts(self):
        for way in copy, load, declared:
            self.assertEqual(way(HEADER + '"2024-01-31","hall","","",""')[0][2:], (None, None, ""))

    def test_invalid_rows_are_skipped_on_request(self):
        bad = HEADER + "2024-01-30,cellar,,x,y\n" * 2 + BODY
        for way in copy, load:
            self.assertEqual(way(bad, "on_error ignore"), ROWS)
            self.noticed("skipped line 3.*\n.*invalid values: 2")
            self.refused("reject_limit", way, bad, "on_error ignore, reject_limit 1")
            self.refused("ambiguous", way, at("1/2/2024"), "on_error ignore")

    def test_types_from_files_lose_nothing(self):
        db.execute("SET TIME ZONE 'Europe/Berlin'")
        self.addCleanup(db.execute, "RESET timezone")
        table = external("a,b,c,d,e,f,g,h,i\n007,1,1.0,true,9999-12-31,2024-01-31 08:00+02,2024-01-31 08:00,31.1.2024,1.2.10\n")
        found = db.execute(f"SELECT * FROM {table}")
        types = "text int8 float8 bool date timestamptz timestamp date text".split()
        self.assertEqual([column.type_display for column in found.description], types)
        self.assertEqual("|".join(map(str, found.fetchone())),
                         "007|1|1.0|True|9999-12-31|2024-01-31 07:00:00+01:00|2024-01-31 08:00:00|2024-01-31|1.2.10")

    def test_doubtful_types_get_a_notice(self):
        external("date,v\n45322,1\n45323,n/a\n45324,2\n")
        self.noticed('"date" is read as numbers.*\n.*"v" is read as text, because "n/a"')
        external(CLEAN + "Total,,18.25,2500,\n")
        self.noticed('"time" is read as text, because "Total" is not a time')

    def test_a_point_beside_decimal_commas_is_not_taken_for_a_decimal_point(self):
        content = "a;b;c\n21,5;1.200;7\n"
        self.assertEqual(query(f"SELECT * FROM {external(content)}"), [("21,5", "1.200", 7)])
        self.noticed('"b" is read as text.*thousands')
        table = external(content, "decimal_separator ','")
        self.assertEqual(query(f"SELECT * FROM {table}"), [(21.5, 1200, 7)])

    def test_a_listed_numeric_without_digits_is_read_as_a_number(self):
        table = external("v;note\n1,5;a\n", columns="(v numeric, note text)")
        self.assertEqual(query(f"SELECT v + 1 FROM {table}"), [(2.5,)])

    def test_an_external_table_reads_each_file_by_name(self):
        table = external(["Low,High\n1,9\n", "High,Low\n8,2\n", "Low,mean\n3,5\n", ""])
        self.assertEqual(query(f'SELECT * FROM {table} ORDER BY "Low"'), [(1, 9, None), (2, 8, None), (3, None, 5)])
        self.assertEqual(query(f"SELECT count(*) FROM {table}"), [(3,)])
        self.same([declared], ["a,b,c,d,e\n" + BODY])
        self.refused("its header has", declared, "a,note,c,d,e\n" + BODY)

    def test_files_longer_than_the_sample_are_read_to_their_end(self):
        many = [{**OBJECTS[0], "time": 1706680800 + n, "n": n, "note": "x" * 150} for n in range(9000)]
        text = HEADER + "".join(",".join(map(str, one.values())) + "\n" for one in many)
        for way, (content, ending) in itertools.product([load, declared], [(text, "csv"), (json.dumps(many), "json")]):
            self.assertEqual([row[3] for row in way(content, ending=ending)], list(range(9000)))

    def test_a_preview_tells_all_and_stores_nothing(self):
        reset()
        location = save([GERMAN.replace("time", "Date"), at("1/2/2024")])
        found = db.execute(f"COPY INTO air FROM '{location}' WITH (preview)", prepare=True, binary=True).fetchall()
        self.assertEqual(found[2][1:5], ("temperature", "temperature", "double precision", "21.5, -3.25"))
        remarks = " ".join(row[5] or "" for row in found)
        self.assertRegex(remarks, "delimiter = ';', decimal_separator = ','.*Date.*rows to load: 2.*ambiguous")
        self.assertEqual(query(f"COPY INTO air FROM '{save(LINES, 'json')}' WITH (preview)")[-1][5], "rows to load: 2")
        self.assertEqual(rows(), [])


db.execute("CREATE TABLE air (temperature DOUBLE, n BIGINT, note STRING, TAGS(room))")
if not unittest.main(argv=sys.argv[:1] + sys.argv[3:], exit=False).result.wasSuccessful():
    sys.exit(1)
print("ok")
