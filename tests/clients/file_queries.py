"""Queries of files give the answers that a stored table gives: file_queries.py CNOSDB_BINARY [TEST…]

With CNOSDB_FILE_NODES=3 they are asked of a node of a cluster.
"""

import contextlib
import datetime
import itertools
import json
import os
import random
import re
import struct
import sys
import unittest

import buckets
import clusters
import fastavro
import psycopg
import pyarrow as pa
import requests
from pyarrow import parquet
from released import text_rows

NAN, (SIGNED_NAN,) = float("nan"), struct.unpack("d", struct.pack("Q", 0xFFF8 << 48))
LATE = datetime.datetime(2024, 1, 1, 23, 30, tzinfo=datetime.UTC)
numbers = itertools.count()


class Files(unittest.TestCase):
    def setUp(self):
        self.db = self.enterContext(psycopg.connect(node.url, autocommit=True))
        self.name = f"f{next(numbers)}"

    def path(self, name):
        path = node.folder / "data/files/cnosdb" / self.name / name
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def save(self, name, columns, **options):
        parquet.write_table(pa.table(columns), self.path(name), **options)
        return f"read_parquet('{self.name}/{name}')"

    def save_json(self, name, objects):
        self.path(name).write_text("".join(json.dumps(one) + "\n" for one in objects))
        return f"read_json('{self.name}/{name}')"

    def external(self, kind, name="", columns="", more=""):
        table = f"e{next(numbers)}"
        self.db.execute(f"CREATE EXTERNAL TABLE {table} {columns} STORED AS {kind} {more} LOCATION '{self.name}/{name}'")
        return table

    def gives(self, query, *rows):
        self.assertEqual(text_rows(self.db, query), [list(row) for row in rows], query)

    def refused(self, query, sqlstate, pattern):
        with self.assertRaisesRegex(psycopg.Error, pattern) as raised:
            self.db.execute(query)
        self.assertEqual(raised.exception.sqlstate, sqlstate)


class Json(Files):
    def test_late_fractions_and_keys_are_read_beside_nested_values(self):
        early = {"tags": {"room": "a" * 100, "n": 1}, "v": 20, "list": [1]}
        late = {"tags": {"n": 1.5, "wing": "west"}, "v": 20.9, "alarm": "fire", "list": [2.5]}
        for count in 1_500, 15_000:
            call = self.save_json("a.json", [early] * count + [late])
            self.db.execute(f"CREATE TABLE {self.name}_{count} AS SELECT v, alarm FROM {call}")
            self.gives(f"SELECT max(v), max(alarm) FROM {self.name}_{count}", ("20.9", "fire"))
            for source in call, self.external("JSON", "a.json"):
                query = f"SELECT v, (tags).n, tags['wing'], (tags).room, list[1] FROM {source} WHERE alarm = 'fire'"
                self.gives(query, ("20.9", "1.5", "west", None, "2.5"))

    def test_a_value_that_does_not_fit_is_an_error_at_any_depth(self):
        self.save_json("a.json", [{"v": 1, "o": {"n": 1}, "l": [{"n": 1}]}])
        table = self.external("JSON", "a.json")
        for late, pattern in [
            ({"v": 1.5}, "1.5.*column v, line 2"),
            ({"o": {"n": 1.5}}, "1.5.*column o.n, line 2"),
            ({"l": [{"n": 1}, {"n": 1e30}]}, "column l.n, line 2"),
            ({"o": 5}, "not an object.*column o, line 2"),
            ({"l": {"n": 1}}, "not a list.*column l, line 2"),
        ]:
            self.save_json("a.json", [{}, late])
            with self.assertRaisesRegex(psycopg.DataError, pattern):
                self.db.execute(f"SELECT * FROM {table}")

    def test_values_without_a_common_type_stay_text(self):
        first = {"mixed": {"a": 1}, "list": [1, "a", [2]], "empty": {}, "grid": [[1], [], None], "o": {"n": None}}
        call = self.save_json("a.json", [first, {"mixed": 5, "o": None}])
        for source in call, self.external("JSON", "a.json"):
            query = f"SELECT mixed, list[3], empty, grid[1][1], o['n'] FROM {source}"
            self.gives(query, ('{"a": 1}', "[2]", "()", "1", None), ("5", None, None, None, None))

    def test_nested_values_take_the_forms_and_options_of_flat_ones(self):
        self.path("a.json").write_bytes('[\n{"Room": {"name": "Zürich",\n"v": NaN}}]'.encode("latin1"))
        call = f"read_json('{self.name}/a.json', encoding => 'LATIN1', normalize_names => true)"
        self.gives(f"SELECT room['name'], room['v'] FROM {call}", ("Zürich", "NaN"))

    def test_an_upload_is_tidied_unless_it_has_a_row_on_each_line(self):
        rows = [{"time": f"2024-01-01T0{n}:00:00Z", "tags": {"room": "a"}, "v": n, "empty": {}} for n in range(3)]
        for body, is_tidied in ("\n".join(map(json.dumps, rows)), False), (json.dumps({"n": 3, "data": rows}, indent=1), True):
            answer = requests.post(f"{node.http}/api/v1/import?name=a.json&preview=true", body, auth=("root", ""))
            preview = answer.json()["preview"]
            self.assertEqual((preview["tidy"], preview["examined_rows"]), (is_tidied, 3))
            self.assertTrue(is_tidied or [column["name"] for column in preview["columns"]] == ["tags_room", "time", "v"])

    def test_declared_arrays_are_read_or_refused(self):
        self.save_json("a.json", [{"a": [1, None]}, {}, {"a": [2]}])
        table = self.external("JSON", "a.json", "(a int[])")
        self.gives(f"SELECT a FROM {table}", ["{1,NULL}"], [None], ["{2}"])
        self.save_json("a.json", [{"a": [1, 2]}, {"a": [3, 2.5]}])
        self.refused(f"SELECT a FROM {table}", "22P02", "2.5.*line 2")
        self.db.execute(f"COPY INTO '{self.name}/a.csv' FROM (SELECT ARRAY[1, 2] AS a)")
        self.gives(f"SELECT a FROM {self.external('CSV', 'a.csv', '(a int[])', 'WITH HEADER ROW')}", ["{1,2}"])


class Zones(Files):
    def test_instants_have_the_zone_of_the_querying_session(self):
        self.db.execute("SET TimeZone = 'Asia/Tokyo'")
        call = self.save("a.parquet", {"z": pa.array([LATE], pa.timestamp("us", "America/New_York"))})
        self.path("a.csv").write_text("z\n2024-01-01 23:30:00Z\n")
        self.path("wall.csv").write_text("z\n2024-01-02 08:30:00\n")
        self.save_json("a.json", [{"z": "2024-01-01T23:30:00Z"}])
        with open(self.path("a.avro"), "wb") as file:
            field = {"name": "z", "type": {"type": "long", "logicalType": "timestamp-micros"}}
            fastavro.writer(file, {"type": "record", "name": "r", "fields": [field]}, [{"z": LATE}])
        sources = [call, f"read_csv('{self.name}/a.csv')", self.external("PARQUET", "a.parquet"), self.external("AVRO", "a.avro")]
        sources += [self.external("CSV", "a.csv", "", "WITH HEADER ROW"), self.external("JSON", "a.json", "(z timestamptz)")]
        sources += [self.external("CSV", "wall.csv", "(z timestamptz)", "WITH HEADER ROW")]
        self.db.execute(f"CREATE VIEW {self.name} AS SELECT z FROM {sources[2]}")
        for source, (zone, hour, day) in itertools.product([*sources, self.name], [("Europe/Berlin", 0, 2), ("UTC", 23, 1)]):
            self.db.execute(f"SET TimeZone = '{zone}'")
            parts = "extract(hour FROM z)::int, date_part('day', z)::int, z::date, to_char(z, 'HH24'), date_trunc('day', z)::date"
            date = f"2024-01-0{day}"
            query = f"SELECT {parts} FROM {source} WHERE z = '2024-01-01 23:30Z' AND extract(hour FROM z) = {hour}"
            self.gives(query, (str(hour), str(day), date, f"{hour:02}", date))

    def test_nested_instants_and_files_of_several_zones_have_it_too(self):
        for name, zone in ("a", "UTC"), ("b", "Asia/Tokyo"):
            instant = pa.timestamp("ns", zone)
            columns = {
                "s": pa.array([{"z": LATE}], pa.struct({"z": instant})),
                "l": pa.array([[{"z": LATE}]], pa.list_(pa.struct({"z": instant}))),
                "m": pa.array([[("k", LATE)]], pa.map_(pa.string(), instant)),
            }
            self.save(f"{name}.parquet", columns)
        table = self.external("PARQUET")
        self.db.execute("SET TimeZone = 'Europe/Berlin'")
        for source in table, f"read_parquet('{self.name}')":
            hours = ", ".join(f"extract(hour FROM {value})::int" for value in ("s['z']", "l[1]['z']", "m['k']"))
            self.gives(f"SELECT {hours} FROM {source}", "000", "000")

    def test_folders_with_instants_are_chosen_in_the_zone_of_the_session(self):
        self.save("z=2024-01-01T23:30:00Z/a.parquet", {"n": [1]})
        table = self.external("PARQUET", "", "(n bigint, z timestamptz)", "PARTITIONED BY (z)")
        self.db.execute("SET TimeZone = 'Europe/Berlin'")
        self.gives(f"SELECT n FROM {table} WHERE extract(hour FROM z) = 0 AND z > '2024-01-02 00:00'", "1")


class Parquet(Files):
    def skipped_groups(self, query):
        plan = "\n".join(row[-1] for row in text_rows(self.db, f"EXPLAIN ANALYZE {query}"))
        total, matched = re.search(r"row_groups_pruned_statistics=(\d+) total → (\d+) matched", plan).groups()
        return int(total) - int(matched) + int(re.search(r"row_groups_pruned_dynamic_filter=(\d+)", plan)[1])

    def test_nan_is_found_as_in_a_stored_table(self):
        choose = random.Random(1)
        values = [choose.choice([NAN, SIGNED_NAN, None]) if choose.random() < 0.03 else n // 3 - 20.0 for n in range(600)]
        values[60:63] = [-0.0] * 3
        conditions = ["v = 'NaN'", "v NOT BETWEEN -50 AND 500", "v > 150", "v <> 3", "v >= 'NaN'", "v < 5", "v = 0", "-v < -170"]
        conditions += ["v IN (1, 'NaN', 7, 9)", "v NOT IN (1, 2, 3, 4)", "v IN (0, 7, 8, 9)", "v > 170 OR id = 3", "v IS NULL"]
        conditions += ["v BETWEEN 3 AND 9 OR v > 178", "v > 100 AND id < 300", "v IS DISTINCT FROM 1", "NOT v < 170", "v <= 'NaN'"]
        queries = [f"SELECT id FROM {{}} WHERE {condition} ORDER BY id" for condition in conditions]
        for order in "v DESC NULLS LAST, id", "v DESC, id", "v, id", "v NULLS FIRST, id DESC":
            queries.append(f"SELECT id, v FROM {{}} ORDER BY {order} LIMIT 12")
        queries += ["SELECT min(v), max(v) FROM {}", "SELECT max(v) FROM {} WHERE id > 5", "SELECT count(DISTINCT v) FROM {}"]
        queries += ["SELECT id, v > 5 FROM {} ORDER BY id", "SELECT id FROM {} JOIN keys USING (v) ORDER BY id"]
        self.db.execute("CREATE TABLE keys (v float8 PRIMARY KEY); INSERT INTO keys VALUES (170), ('NaN')")
        for kind, layout in [
            ("float8", {"row_group_size": 20}),
            ("float4", {"row_group_size": 20}),
            ("float8", {"row_group_size": 200, "write_page_index": True, "max_rows_per_page": 10}),
            ("float8", {"row_group_size": 30, "bloom_filter_options": {"v": {"ndv": 10}}}),
        ]:
            floats = pa.array(values, pa.float64() if kind == "float8" else pa.float32())
            call, stored = self.save("a.parquet", {"id": range(600), "v": floats}, **layout), f"s{next(numbers)}"
            self.db.execute(f"CREATE TABLE {stored} (id bigint PRIMARY KEY, v {kind}); INSERT INTO {stored} SELECT * FROM {call}")
            # Our own writer, unlike pyarrow, keeps the bounds of pages that have NaN.
            self.db.execute(f"COPY INTO '{self.name}/own.parquet' FROM {stored} WITH (overwrite)")
            for query in queries:
                wanted = text_rows(self.db, query.format(stored))
                for source in call, f"read_parquet('{self.name}/own.parquet')":
                    self.gives(query.format(source), *wanted)

    def test_conditions_that_nan_cannot_meet_still_skip_row_groups(self):
        times = pa.array(range(1_000), pa.timestamp("s", "UTC"))
        self.save("a.parquet", {"v": [float(n) for n in range(1_000)], "n": range(1_000), "z": times}, row_group_size=100)
        table = self.external("PARQUET")
        self.db.execute("SET TimeZone = 'Europe/Berlin'")
        for rest in [
            "WHERE v < 50",
            "WHERE v = 550",
            "WHERE v BETWEEN 510 AND 520",
            "WHERE v IN (501, 502, 503, 504)",
            "WHERE v > 5 AND n > 950",
            "WHERE z > '1970-01-01 00:15:30Z'",
            "ORDER BY v LIMIT 3",
            "ORDER BY z DESC LIMIT 3",
            "ORDER BY n DESC LIMIT 3",
        ]:
            self.assertEqual(self.skipped_groups(f"SELECT * FROM {table} {rest}"), 9, rest)

    def test_bounds_do_not_decide_a_time_of_day(self):
        times = [LATE + datetime.timedelta(hours=hours) for hours in (0, 2, 23)]
        call = self.save("a.parquet", {"n": [1, 2, 3], "z": times, "t": pa.array(times).cast(pa.timestamp("us"))})
        self.gives(f"SELECT n FROM {call} WHERE z::time < '02:00' AND t::time < '02:00'", "2")

    def test_statistics_without_a_count_of_nulls_or_in_a_signed_order_are_not_used(self):
        def saved_with(statistics, values):
            call = self.save("a.parquet", {"s": values})
            # In Thrift's compact form: the count of NULLs, the maximum and the minimum.
            written = bytes([0x36, 2 * values.count(None), 0x28, 2]) + "é".encode() + b"\x18\x01a\x11\x11"
            content = self.path("a.parquet").read_bytes()
            self.assertIn(written, content)
            self.path("a.parquet").write_bytes(content.replace(written, statistics))
            return call

        # The count becomes that of distinct values.
        call = saved_with(b"\x46\x04\x18\x02" + "é".encode() + b"\x18\x01a\x11\x11", ["a", None, "é"])
        self.gives(f"SELECT count(*) FROM {call} WHERE s IS NULL", "1")
        # In the fields of early writers, é is less than a.
        call = saved_with(b"\x18\x01a\x18\x02" + "é".encode() + b"\x16\x00\x41\x11", ["a", "é"])
        self.gives(f"SELECT count(*) FROM {call} WHERE s = 'é'", "1")

    def test_a_column_or_a_field_that_a_file_lacks_is_null(self):
        def required(**types):
            return [pa.field(name, data_type, nullable=False) for name, data_type in types.items()]

        old, new = pa.struct(required(a=pa.int64())), pa.struct(required(a=pa.int64(), b=pa.int64()))
        first = pa.table({"id": [1], "s": [{"a": 1}]}, pa.schema(required(id=pa.int64(), s=old)))
        second = {"id": [2], "s": [{"a": 2, "b": 3}], "x": [4]}
        parquet.write_table(first, self.path("a.parquet"))
        parquet.write_table(pa.table(second, pa.schema(required(id=pa.int64(), s=new, x=pa.int64()))), self.path("b.parquet"))
        for source in f"read_parquet('{self.name}')", self.external("PARQUET"):
            self.gives(f"SELECT id FROM {source} WHERE x IS NULL AND s['b'] IS NULL", "1")
            self.gives(f"SELECT * FROM {source} ORDER BY id", ("1", "(1,)", None), ("2", "(2,3)", "4"))

    def test_a_column_that_had_only_nulls_shows_later_values(self):
        self.save("a.parquet", {"x": [None]})
        table = self.external("PARQUET")
        self.save("b.parquet", {"x": ["late"]})
        self.gives(f"SELECT x FROM {table} ORDER BY x", ["late"], [None])


class Folders(Files):
    def test_files_in_folders_below_are_read(self):
        for n, name in enumerate(["a", "2024/b", "2024/01/c", "_temporary/d"]):
            self.save(f"{name}.parquet", {"n": [n]})
        for source in f"read_parquet('{self.name}')", self.external("PARQUET"):
            self.gives(f"SELECT n FROM {source} ORDER BY n", "0", "1", "2")

    def test_a_file_outside_of_the_partitions_is_refused(self):
        query = f"SELECT n, year FROM read_parquet('{self.name}', partitioned_by => 'year')"
        self.save("year=2024/a.parquet", {"n": [1], "year": ["2024"]})
        self.gives(query, ("1", "2024"))
        self.save("b.parquet", {"n": [2]})
        self.refused(query, "22023", 'b.parquet" lies in no folder "year=')

    def test_keys_with_empty_segments_are_read(self):
        self.db.execute("CREATE TABLE loaded (n bigint PRIMARY KEY)")
        keys = f"endpoint_url = '{bucket.endpoint}', access_key_id = '{buckets.KEY}', secret_key = '{buckets.SECRET}'"
        for kind in "csv", "parquet":
            for n, key in enumerate(["2024/z", "/2024/z", "2024///z"]):
                self.save("a.parquet", {"n": [n]})
                body = f"n\n{n}\n" if kind == "csv" else self.path("a.parquet").read_bytes()
                bucket.s3.put_object(Bucket="bucket", Key=f"{kind}/{key}.{kind}", Body=body, ACL="public-read")
            for marker in "", "/", "/2024/", "empty//":
                bucket.s3.put_object(Bucket="bucket", Key=f"{kind}/{marker}", Body=b"")
            self.db.execute("TRUNCATE loaded")
            self.db.execute(f"COPY INTO loaded FROM 's3://bucket/{kind}' CONNECTION = ({keys}) FILE_FORMAT = (type = '{kind}')")
            self.gives("SELECT n FROM loaded ORDER BY n", "0", "1", "2")
            for place, rows in ("", "012"), ("//2024", "1"), (f"/2024///z.{kind}", "2"):
                self.gives(f"SELECT n FROM read_{kind}('s3://bucket/{kind}{place}', endpoint_url => '{bucket.endpoint}') ORDER BY n", *rows)


with contextlib.ExitStack() as stack:
    bucket, cluster = buckets.Bucket(stack), stack.enter_context(clusters.Cluster(sys.argv[1]))
    settings = f'[files]\nurls = ["s3://bucket/"]\nendpoints = ["{bucket.endpoint}"]\n'
    for _ in range(int(os.environ.get("CNOSDB_FILE_NODES", "1"))):
        node = cluster.add(settings=settings)
    if not unittest.main(argv=sys.argv[:1] + sys.argv[2:], exit=False).result.wasSuccessful():
        sys.exit(1)
print("ok")
