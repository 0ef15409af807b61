"""Loads that could lose rows, and files with more in them than a table: loggers, reports, workbooks, nested JSON.

Usage: loads.py URL FOLDER, where FOLDER holds the files of the tenant.
"""

import datetime
import io
import itertools
import json
import pathlib
import sys
import unittest
import zipfile
import zoneinfo
from xml.sax.saxutils import escape

import psycopg
import pyarrow
import pyarrow.parquet

db = psycopg.connect(sys.argv[1], autocommit=True, prepare_threshold=None)
folder = pathlib.Path(sys.argv[2])
numbers = itertools.count()
notices = []
db.add_notice_handler(lambda notice: notices.append(f"{notice.severity}: {notice.message_primary}"))

HEADER = "time,meter,kwh\n"
BODY = "2024-01-31 06:00:00,a,1.5\n2024-01-31 07:00:00,a,2.5\n"
ROWS = [("01-31 06:00", "a", 1.5), ("01-31 07:00", "a", 2.5)]
BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")


def save(content, ending="csv"):
    """Saves a file, or a dictionary of them as a folder. Returns its location."""
    name = f"{next(numbers)}.{ending}"
    files = {f"{name}/{path}": one for path, one in content.items()} if isinstance(content, dict) else {name: content}
    for path, one in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(one.encode() if isinstance(one, str) else one)
    return name


def rows(table="t"):
    time = "to_char(time AT TIME ZONE 'UTC', 'MM-DD HH24:MI')"
    return db.execute(f"SELECT {time} AS at, meter, kwh FROM {table} ORDER BY 1, 2, 3").fetchall()


def reset(table):
    db.execute(f"TRUNCATE {table}")
    notices.clear()


def load(content, ending="csv", options="", columns="", table="t"):
    reset(table)
    db.execute(f"COPY INTO {table} {columns} FROM '{save(content, ending)}' WITH ({options})")
    return rows(table)


def copy(content, table="t"):
    reset(table)
    with db.cursor().copy(f"COPY {table} (time, meter, kwh) FROM STDIN (FORMAT csv, HEADER)") as sink:
        sink.write(content)
    return rows(table)


def external(content, columns="(time TIMESTAMPTZ, meter TEXT, kwh DOUBLE)", options=""):
    name = f"e{next(numbers)}"
    db.execute(f"CREATE EXTERNAL TABLE {name} {columns} STORED AS CSV WITH HEADER ROW LOCATION '{save(content)}' {options}")
    return name


def count(table):
    return db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def parquet(**columns):
    sink = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table(columns), sink)
    return sink.getvalue()


def lines(*objects):
    return "".join(json.dumps(one) + "\n" for one in objects)


def workbook(padding=0, merged=(), **sheets):
    """Returns a workbook. A tuple is a number with a style: 1 for a date, 2 for a time of day.

    A text that begins with `=` is a formula without a result.
    """

    def cell(place, value):
        if isinstance(value, str) and value.startswith("="):
            return f'<c r="{place}"><f>{value[1:]}</f><v/></c>'
        if isinstance(value, str):
            return f'<c r="{place}" t="inlineStr"><is><t>{escape(value)}</t></is></c>'
        number, style = value if isinstance(value, tuple) else (value, 0)
        return f'<c r="{place}" s="{style}"><v>{number}</v></c>'

    def row(number, values):
        cells = (cell(f"{letter}{number}", value) for letter, value in zip("ABCDEF", values) if value is not None)
        return f'<row r="{number}">{"".join(cells)}</row>'

    def relations(kind, targets):
        kind = f"http://schemas.openxmlformats.org/officeDocument/2006/relationships/{kind}"
        each = (f'<Relationship Id="{name}" Type="{kind}" Target="{path}"/>' for name, path in targets.items())
        return f"<Relationships>{''.join(each)}</Relationships>"

    listed = "".join(f'<sheet name="{name}" r:id="{name}"/>' for name in sheets)
    parts = {
        "_rels/.rels": relations("officeDocument", {"book": "xl/workbook.xml"}),
        "xl/workbook.xml": f'<workbook xmlns:r="r"><sheets>{listed}</sheets></workbook>',
        "xl/_rels/workbook.xml.rels": relations("worksheet", {name: f"worksheets/{name}.xml" for name in sheets}),
        "xl/styles.xml": '<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="22"/><xf numFmtId="20"/></cellXfs></styleSheet>',
    }
    merges = "".join(f'<mergeCell ref="{cells}"/>' for cells in merged)
    for name, table in sheets.items():
        data = "".join(row(number, values) for number, values in enumerate(table, 1))
        parts[f"xl/worksheets/{name}.xml"] = f"<worksheet><sheetData>{data}</sheetData><mergeCells>{merges}</mergeCells></worksheet>"
    sink = io.BytesIO()
    with zipfile.ZipFile(sink, "w", zipfile.ZIP_DEFLATED) as archive:
        for path, text in parts.items():
            archive.writestr(path, text)
        with archive.open("xl/sharedStrings.xml", "w") as strings:
            strings.writelines([b"<sst>", *[b" " * 2**20] * padding, b"</sst>"])
    return sink.getvalue()


def night(minutes, meters="a"):
    """Returns the readings of the night in which Berlin's clocks go back, each with its number as the value."""
    start = datetime.datetime(2024, 10, 26, 23, tzinfo=datetime.UTC)
    instants = [start + datetime.timedelta(minutes=at) for at in range(0, 240, minutes)]
    return [(instant, meter, number) for number, instant in enumerate(instants) for meter in meters]


def local_csv(readings, form="%Y-%m-%d %H:%M"):
    return HEADER + "".join(f"{at.astimezone(BERLIN):{form}},{meter},{kwh}\n" for at, meter, kwh in readings)


def shown(readings):
    return sorted((f"{at:%m-%d %H:%M}", meter, kwh) for at, meter, kwh in readings)


class Case(unittest.TestCase):
    def told(self, pattern):
        self.assertRegex("\n".join(notices), pattern)

    def not_warned(self):
        self.assertNotIn("WARNING", str(notices))

    def refused(self, pattern, *arguments, **named):
        with self.assertRaisesRegex(psycopg.Error, "(?s)" + pattern):
            load(*arguments, **named)


class Replaced(Case):
    def test_rows_that_replace_each_other_are_counted_by_every_way_in(self):
        twice = HEADER + BODY + BODY.replace(",a,", ",b,") + BODY
        one = {"time": 1706680800, "kwh": 1}
        for run in (
            lambda: copy(twice),
            lambda: load(twice),
            lambda: load({"1": HEADER + BODY, "2": HEADER + BODY}),
            lambda: load(lines(one, one, {**one, "note": "x"}), "json"),
            lambda: load(parquet(time=[1706680800] * 3, kwh=[1.0] * 3), "parquet"),
        ):
            run()
            self.told("WARNING: 2 rows of this load replaced .* first at 2024-01-31 06:00:00 UTC.* without a key")
        preview = db.execute(f"COPY INTO t FROM '{save(twice)}' WITH (preview)").fetchall()
        self.assertRegex(preview[-1][5], "^2 rows of this load replaced")

    def test_rows_that_lose_nothing_get_no_warning(self):
        load(HEADER + BODY * 2, table="keyless")
        self.not_warned()
        load({"1": "time,kwh\n2024-01-31,1", "2": "time,note\n2024-01-31,x"})
        db.execute(f"COPY INTO t FROM '{save(HEADER + '2024-01-31,,2')}'")
        self.not_warned()


class Clocks(Case):
    def setUp(self):
        db.execute("SET TIME ZONE 'Europe/Berlin'")
        self.addCleanup(db.execute, "RESET timezone")

    def test_the_order_of_rows_tells_the_two_hours_apart(self):
        for minutes in 15, 60:
            readings = night(minutes, "ab")
            for ordered in readings, readings[::-1], sorted(readings, key=lambda reading: reading[1]):
                for way in load, copy:
                    self.assertEqual(way(local_csv(ordered)), shown(readings))
                    self.told("clocks go back")
                    self.not_warned()
        readings = night(30)
        self.assertEqual(load(local_csv(readings, "%d.%m.%Y %H:%M"), table="keyless"), shown(readings))
        objects = ({"time": f"{at.astimezone(BERLIN):%F %R}", "meter": meter, "kwh": kwh} for at, meter, kwh in readings)
        self.assertEqual(load(lines(*objects), "json"), shown(readings))

    def test_the_hours_are_told_apart_where_a_batch_would_end(self):
        readings = night(15)
        header, *body = local_csv(readings).splitlines()
        content = f"{header},note\n" + "".join(f"{line},{'x' * 600_000}\n" for line in body)
        self.assertEqual(load(content), shown(readings))

    def test_times_that_show_no_repeat_keep_the_reading_of_postgresql(self):
        readings = night(30)
        once, late = readings[:2] + readings[4:], [readings[4], readings[5], readings[4]]
        self.assertEqual(load(local_csv(once)), shown(once))
        self.assertEqual(load(local_csv(late, "%Y-%m-%d %H:%M%z")), shown(late[:2]))
        self.told("1 row of this load replaced")
        self.assertEqual(len({row[0] for row in copy(local_csv(readings), "keyless")}), 6)

    def test_a_corrected_row_of_a_daily_series_replaces_the_first(self):
        content = HEADER + "2024-10-27 02:30,a,1\n2024-10-27 02:30,a,2\n"
        self.assertEqual(load(content), [("10-27 01:30", "a", 2)])
        for way in load, copy:
            self.assertEqual(way(content + "2024-10-28 02:30,a,3\n"), [("10-27 01:30", "a", 2), ("10-28 01:30", "a", 3)])


class Columns(Case):
    def test_a_date_is_joined_with_the_start_of_a_period(self):
        content = "Date;To;From;meter;kWh\n31.01.2024;07:00;06:00;a;1,5\n31.01.2024;08:00;07:00;a;2,5\n"
        for columns in "", "(time, meter, kwh)":
            self.assertEqual(load(content, columns=columns), ROWS)
        self.assertEqual(load(content, options="names = 'Date=time, To=time, From='")[0][0], "01-31 07:00")
        load(content.replace("To;From", "A;B"), columns="(time, meter, kwh)")
        self.told("names = 'Date=time, A=time'(?s:.*)1 row of this load replaced")

    def test_the_date_of_daily_rows_stays_their_time(self):
        content = "Date,Start,End,kwh\n2024-01-30,06:00,07:00,1\n2024-01-31,06:00,07:00,2\n"
        self.assertEqual([row[0] for row in load(content, columns="(time, kwh)")], ["01-30 00:00", "01-31 00:00"])

    def test_the_date_stays_the_time_where_the_start_would_save_no_rows(self):
        days = [f"2024-01-{day},{meter},08:01,17:00,1\n" for day in (30, 31) for meter in ("a", "b", "")]
        for table, body in ("t", days), ("t", [*days, days[0].replace("08:01", "08:02")]), ("keyless", days):
            loaded = load("Date,meter,day_start,day_end,kwh\n" + "".join(body), columns="(time, meter, kwh)", table=table)
            self.assertEqual([row[0] for row in loaded], ["01-30 00:00"] * 3 + ["01-31 00:00"] * 3)

    def test_folders_in_the_location_give_no_values(self):
        name = save({"kwh=v2/meter=x/in/a.csv": "time,note\n2024-01-31 06:00,n\n"})
        for location in "kwh=v2/meter=x/in/a.csv", "kwh=v2/meter=x":
            reset("t")
            db.execute(f"COPY INTO t FROM '{name}/{location}' WITH (type = 'CSV')")
            self.assertEqual(rows(), [("01-31 06:00", None, None)])

    def test_folders_fill_a_field_or_a_column_with_a_default_only_if_it_is_listed(self):
        db.execute("CREATE TABLE sited (time TIMESTAMPTZ, meter TEXT DEFAULT 'main', kwh DOUBLE, PRIMARY KEY (time, meter)) USING series")
        content = "time\n2024-01-31 06:00\n"
        self.assertEqual(load({"meter=x/kwh=v2/0": content}, table="sited"), [("01-31 06:00", "main", None)])
        self.told('"meter=" are ignored, unless')
        listed = load({"meter=x/kwh=2/0": content}, columns="(time, meter, kwh)", table="sited")
        self.assertEqual(listed, [("01-31 06:00", "x", 2)])

    def test_folders_give_the_columns_that_files_lack(self):
        expected = [("01-31 06:00", meter, 1.5) for meter in ("a", "b/c", None)]
        time = datetime.datetime(2024, 1, 31, 6, tzinfo=datetime.UTC)
        for ending, content in [
            ("parquet", parquet(time=[time], kwh=[1.5])),
            ("csv", "time,kwh\n2024-01-31 06:00,1.5"),
            ("json", lines({"time": "2024-01-31 06:00", "kwh": 1.5})),
        ]:
            files = {f"year=2024/meter={name}/0": content for name in ("a", "b%2Fc", "__HIVE_DEFAULT_PARTITION__")}
            for table, columns in ("t", ""), ("t", "(time, meter, kwh)"), ("ordinary", "(time, meter, kwh)"):
                with self.subTest(ending, table=table, columns=columns):
                    self.assertEqual(load(files, ending, columns=columns, table=table), expected)
                    self.told('"meter=" fill column "meter"')
        self.assertEqual(load({"meter=other/0": HEADER + BODY}), ROWS)
        self.assertEqual(load({"Meter=a/0": BODY.replace(",a", "")}, options="header false", columns="(time, meter, kwh)"), ROWS)

    def test_objects_within_json_give_their_members(self):
        nested = lines(*({"timestamp": 1706680800 + 3600 * at, "tags": {"meter": "a"}, "m": {"f": {"kwh": 1.5 + at}}} for at in (0, 1)))
        self.assertEqual(load(nested, "json"), ROWS)
        renamed = nested.replace('"meter"', '"id"').replace('"f": {', '"other": [1], "f": {')
        self.assertEqual(load(renamed, "json", "names = 'tags.id=meter'", "(time, meter, kwh)"), ROWS)
        self.refused("names = 'tags.id=meter'", renamed, "json")
        self.refused('"m.g.kwh"', nested.replace('"f": {', '"g": {"kwh": 0}, "f": {'), "json", "names = 'm.f.kwh=kwh'")
        self.assertEqual(load(lines({"time": 1706680800, "kwh": 1, "old": {"kwh": 2}}), "json", columns="(time, kwh)")[0][2], 1)

    def test_a_member_that_may_mean_an_absent_column_is_not_skipped_silently(self):
        first, listed = {"time": 1706680800, "meter": "a", "kwh": 1.5}, "(time, meter, kwh)"
        last = {"time": 1706684400, "meter": "a", "f": {"g": {"kWh": 2.5}}}
        for count in 1, 1001:
            content = lines(*[first] * count, last)
            self.assertEqual(load(content, "json", columns=listed), [ROWS[0], ("01-31 07:00", "a", None)])
            self.told(f"WARNING.*line {count + 1}.*names = 'f.g.kWh=kwh'")
            self.assertEqual(load(content, "json", "names = 'f.g.kWh=kwh'", listed), ROWS)
            for skipped in "f", "f.g", "f.g.kWh":
                self.assertEqual(load(content, "json", f"names = '{skipped}='", listed), [ROWS[0], ("01-31 07:00", "a", None)])
        self.assertEqual(len(load(lines(first, last | {"f": {"other": 1, "kwh": None}}), "json", columns=listed)), 2)

    def test_a_path_may_begin_with_the_name_of_a_column(self):
        content = lines({"time": {"$date": "2024-01-31T06:00:00Z"}, "meter": "a", "kwh": {"value": 1.5}})
        for table in "t", "ordinary":
            self.assertEqual(load(content, "json", "names = 'time.$date=time, kwh.value=kwh'", table=table), ROWS[:1])

    def test_null_may_stand_for_an_object_at_any_depth(self):
        values = {"kwh": 1.5}, None
        content = lines(*({"time": 1706680800 + 3600 * at, "meter": "a", "m": {"f": f}} for at, f in enumerate(values)))
        self.assertEqual(load(content, "json"), [ROWS[0], ("01-31 07:00", "a", None)])

    def test_a_guessed_time_does_not_hide_one_within_an_object(self):
        content = lines({"installed": "2020-01-01", "data": {"time": 1706680800, "meter": "a", "kwh": 1.5}})
        listed = "(time, meter, kwh)"
        self.refused("names = 'data.time=time'", content, "json", columns=listed)
        self.assertEqual(load(content, "json", "names = 'data.time=time'", listed), ROWS[:1])
        self.assertNotIn("installed", str(notices))
        guessed = [("01-01 00:00", "a", 1.5)]
        self.assertEqual(load(content, "json", "names = 'installed=time'", listed), guessed)
        self.assertEqual(load(content.replace("1706680800", "12"), "json", columns=listed), guessed)
        self.told('"installed" is read as the time')


class Margins(Case):
    def test_lines_of_units_are_skipped(self):
        for content in HEADER + ",,kWh\n" + BODY, "When,meter,kwh\nUTC,,kWh\n,,Sum\n" + BODY:
            self.assertEqual(load(content), ROWS)
            self.told("skipped up to line")
        self.refused('"n/a".*line 2', HEADER + "n/a,a,0.5\n" + BODY)

    def test_a_file_of_a_campbell_logger_loads_without_options(self):
        content = (
            '"TOA5","Mast","CR300","7"\r\n"TIMESTAMP","RECORD","meter","kWh"\r\n"TS","RN","","1"\r\n"","","Smp","Tot"\r\n'
            '"2024-01-31 06:00:00",0,"a",1.5\r\n"2024-01-31 07:00:00",1,"a","NAN"\r\n'
        )
        for saved in content, "Mast\r\n" + content.replace('"', "").replace(",", ";"):
            self.assertEqual(load(saved, "dat", "type = 'CSV'"), [ROWS[0], ("01-31 07:00", "a", None)])

    def test_nan_of_a_campbell_logger_is_null_beside_another_mark(self):
        values = "NAN", '"NAN"', "-7999"
        body = "".join(f"2024-01-31 0{hour}:00:00,a,{value}\n" for hour, value in enumerate(values))
        loaded = load("TOA5,Mast,7\nTIMESTAMP,meter,kWh\n" + body, options="null = '-7999'")
        self.assertEqual([kwh for _, _, kwh in loaded], [None] * 3)

    def test_an_edited_file_of_a_campbell_logger_keeps_its_rows(self):
        body = "2024-01-31 06:00:00,a,1.5\n2024-01-31 07:00:00,a,NAN\n"
        for gap, units in itertools.product(("", "\r\n", ",,\n\n"), ("", "TS,,1\n", "TS,,1\n,,\n", "TS,,1\n,,Tot\n")):
            for options in "", "skip = 1":
                with self.subTest(gap=gap, units=units, options=options):
                    loaded = load(f"TOA5,Mast,7\n{gap}TIMESTAMP,meter,kWh\n{units}{body}", options=options)
                    self.assertEqual(loaded, [ROWS[0], ("01-31 07:00", "a", None)])

    def test_totals_and_notes_at_the_end_are_skipped(self):
        for footer in "Total,,4\n", ",Grand total,4\nAverage,,2", "\nExported 2024-02-01 by portal\n", "(2 rows)\n", "End,,\n":
            with self.subTest(footer):
                self.assertEqual(load(HEADER.replace("time", "When") + BODY + footer), ROWS)
                self.told("the footer from line [45] on is skipped")
        self.assertEqual(len(load("kwh,time\n1,2024-01-31\n1,Total")), 1)

    def test_an_external_table_skips_no_line(self):
        self.assertEqual(len(rows(external(HEADER + BODY + ",Max,4"))), 3)
        for content, columns, expected in [
            ("name,born\nalice,NA\ncarl,NA\nbob,2020-01-01\n", "(name text, born date)", 3),
            ("closed,note\n2024-01-01,a\nNA,\nNA,b\n,c\n", "(closed date, note text)", 4),
        ]:
            self.assertEqual(count(external(content, columns, "OPTIONS (null 'NA')")), expected)
        for content in HEADER + "UTC,,kWh\n" + BODY, HEADER + BODY + "Total,,4\n", HEADER + BODY + "c":
            with self.assertRaisesRegex(psycopg.Error, "line [24]"):
                rows(external(content))

    def test_a_line_with_the_mark_of_null_for_its_time_is_a_row(self):
        self.refused("line 2", HEADER + "NA,a,NA\n" + BODY, options="null 'NA'")
        self.refused("line 4", HEADER + BODY + "NA,,\n", options="null 'NA'")

    def test_a_file_that_is_cut_off_is_refused(self):
        content = "meter,time,kwh\na,2024-01-01 00:00,1\nb,2024-01-01 00:00,2\n"
        for end in "c", "c,", "c,,", "max", "c,x\n":
            with self.subTest(end):
                self.refused("line 4", content + end)

    def test_a_label_in_a_file_without_a_header_is_a_value(self):
        content = "2024-01-01,2024-01-31 06:00\nTotal,2024-01-31 07:00\n"
        self.assertEqual(len(load(content, options="header false", columns="(note, time)")), 2)

    def test_a_footer_is_found_beyond_the_sample(self):
        body = "".join(f"{1706680800 + at},a,1,{'x' * 1_000}\n" for at in range(1_500))
        self.assertEqual(len(load(f"time,meter,kwh,note\n{body}Total,,1500,\n")), 1_500)

    def test_a_damaged_row_is_not_taken_for_a_footer(self):
        for end in "2024-01-31 08:00:00,a", "2024-01-3", "n/a,a,3\n", ",a,3\n", "Total,,4\n" + BODY:
            with self.subTest(end):
                self.refused("line 4", HEADER + BODY + end)


class Workbooks(Case):
    TABLE = (["time", "meter", "kwh"], [(45322.25, 1), "a", 1.5], [(45322.29166666666, 1), "a", 2.5])

    def test_a_sheet_is_read_as_csv_is(self):
        self.assertEqual(load(workbook(Notes=[["hello"]], Data=self.TABLE, Empty=[]), "xlsx"), ROWS)
        self.assertEqual(load(workbook(Data=self.TABLE), "xlsx", table="ordinary"), ROWS)
        report = [
            [None, "Readings, January"],
            [],
            [None, "Date", "Time", "Meter", "kWh", "note"],
            [None, (45322, 1), (0.25, 2), "a", 1.5, 'a "b",\nc'],
            [None, (45322, 1), (7 / 24, 2), "a", 2.5],
            [None, "Total", None, None, 4],
        ]
        self.assertEqual(load(workbook(Data=report), "xlsx"), ROWS)
        self.assertEqual(db.execute("SELECT max(note) FROM t").fetchall(), [('a "b",\nc',)])

    def test_the_style_of_numbers_holds_only_for_cells_of_text(self):
        values = (1.5, 1.234), ("1,5", "2,5"), ("2.5", "1.234"), ("x", -99.9)
        content = workbook(Data=[self.TABLE[0], *([(45322.25, 1), meter, kwh] for meter, kwh in values)])
        for tidy in "false", "true":
            loaded = load(content, "xlsx", f"decimal_separator = ',', thousands = '.', null = '-99,9', tidy = {tidy}")
            self.assertEqual({meter: kwh for _, meter, kwh in loaded}, {"1.5": 1.234, "1,5": 2.5, "2.5": 1234, "x": None})

    def test_a_text_that_may_have_thousands_gets_a_warning(self):
        def loaded(values, options=""):
            rows = ([(45322 + day, 1), "a", kwh] for day, kwh in enumerate(values))
            return [kwh for *_, kwh in load(workbook(Data=[self.TABLE[0], *rows]), "xlsx", f"tidy = true{options}")]

        self.assertEqual(loaded(["950", "1.200", 1.5]), [950, 1.2, 1.5])
        self.told("WARNING: \"1.200\" is read as a fraction; the option thousands")
        for values, options, wanted in [
            (["950", "1.200", 1.236], ", thousands = '.'", [950, 1200, 1.236]),
            (["1.200"], ", decimal_separator = '.'", [1.2]),
            (["1.200", "1.25"], "", [1.2, 1.25]),
            ([1.236], "", [1.236]),
        ]:
            self.assertEqual(loaded(values, options), wanted)
            self.not_warned()

    def test_a_merged_cell_holds_for_each_of_its_rows(self):
        table = [
            ["Date", "Time", "kwh", "meter"],
            [(45322, 1), (0.25, 2), 1.5, "a"],
            [None, (7 / 24, 2), 2.5],
            [],
            [(45323, 1), (0.25, 2), 3],
        ]
        self.assertEqual(load(workbook(merged=["D2:D4", "A2:A3"], Data=table), "xlsx"), [*ROWS, ("02-01 06:00", None, 3)])
        self.assertEqual(load(workbook(merged=["D2:D3", "A2:A3"], Data=table[:3]), "xlsx"), ROWS)
        total = workbook(merged=["C2:C3"], Data=[*self.TABLE[:2], self.TABLE[2][:2]])
        self.refused("a number in column 3 is merged into row 3", total, "xlsx")

    def test_a_formula_without_a_result_is_not_null(self):
        self.refused('"=C2/2".*line 4', workbook(Data=[*self.TABLE, [(45323, 1), "a", "=C2/2"]]), "xlsx")
        self.assertEqual(load(workbook(Data=[*self.TABLE, ["Total", None, "=SUM(C2:C3)"]]), "xlsx"), ROWS)

    def test_one_of_several_sheets_must_be_named(self):
        content = workbook(Notes=[["made by", "me"]], Data=self.TABLE)
        self.refused('several sheets.*"Notes", "Data"', content, "xlsx")
        self.assertEqual(load(content, "xlsx", "sheet = 'data'"), ROWS)

    def test_a_damaged_or_inflated_workbook_is_refused(self):
        self.refused("cannot be read as an Excel workbook", workbook(Data=self.TABLE)[:-30], "xlsx")
        self.refused("unpacks to more than 256 MiB", workbook(257, Data=self.TABLE), "xlsx")


class Spark(unittest.TestCase):
    def test_int96_times_are_instants_for_every_reader(self):
        times = pyarrow.array([datetime.datetime(2024, 1, 31, hour, tzinfo=datetime.UTC) for hour in (6, 7)])
        table, file = pyarrow.table({"time": times, "meter": ["a", "a"], "kwh": [1.5, 2.5]}), io.BytesIO()
        pyarrow.parquet.write_table(table, file, use_deprecated_int96_timestamps=True, store_schema=False)
        name = save(file.getvalue(), "parquet")
        db.execute("SET TIME ZONE 'Asia/Tokyo'")
        self.addCleanup(db.execute, "RESET TIME ZONE")
        for target in "t", "keyless", "ordinary":
            self.assertEqual(load(file.getvalue(), "parquet", "type = 'parquet'", "(time, meter, kwh)", target), ROWS)
            reset(target)
            db.execute(f"INSERT INTO {target} (time, meter, kwh) SELECT * FROM read_parquet('{name}')")
            self.assertEqual(rows(target), ROWS)
        for at, columns in enumerate(["", "(time TIMESTAMPTZ, meter TEXT, kwh DOUBLE)"]):
            db.execute(f"CREATE EXTERNAL TABLE spark{at} {columns} STORED AS PARQUET LOCATION '{name}'")
            self.assertEqual(rows(f"(SELECT * FROM spark{at} WHERE time >= '2024-01-31 15:00') x"), ROWS)

    def int96_file(self, times):
        table, file = pyarrow.table({"until": times}), io.BytesIO()
        pyarrow.parquet.write_table(table, file, use_deprecated_int96_timestamps=True, store_schema=False)
        return file.getvalue()

    def test_int96_times_keep_far_years_and_nanoseconds(self):
        far = self.int96_file(pyarrow.array([None, datetime.datetime(1, 1, 1), datetime.datetime(9999, 12, 31, 23, 59, 59, 999999)]))
        fine = self.int96_file(pyarrow.array([1_000_000_000_123], pyarrow.timestamp("ns")))
        read = "SELECT until::text FROM read_parquet('{}') WHERE until IS NOT NULL ORDER BY until"
        found = db.execute(read.format(save(far, "parquet"))).fetchall()
        self.assertEqual(found, [("0001-01-01 00:00:00+00",), ("9999-12-31 23:59:59.999999+00",)])
        found = db.execute(f"SELECT until::bigint FROM read_parquet('{save(fine, 'parquet')}')").fetchall()
        self.assertEqual(found, [(1_000_000_000_123,)])

    def test_a_far_int96_time_that_its_column_cannot_hold_is_an_error(self):
        near, far = (self.int96_file(pyarrow.array([datetime.datetime(year, 1, 1)])) for year in (2024, 9999))
        name = save({"a.parquet": near, "b.parquet": far}, "parquet")
        db.execute(f"CREATE EXTERNAL TABLE narrow (until TIMESTAMPTZ) STORED AS PARQUET LOCATION '{name}'")
        with self.assertRaises(psycopg.DataError):
            db.execute("SELECT until FROM narrow")


db.execute("CREATE TABLE t (kwh DOUBLE, note STRING, TAGS(meter))")
db.execute("CREATE TABLE keyless (time TIMESTAMPTZ, meter TEXT, kwh DOUBLE) USING series")
db.execute("CREATE TABLE ordinary (id SERIAL PRIMARY KEY, time TIMESTAMPTZ, meter TEXT, kwh DOUBLE PRECISION)")
if not unittest.main(argv=sys.argv[:1] + sys.argv[3:], exit=False).result.wasSuccessful():
    sys.exit(1)
print("ok")
