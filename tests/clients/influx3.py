"""InfluxDB 3's clients for Python and JavaScript, and its routes for queries.

    influx3.py CNOSDB_BINARY [CLASS]…
"""

import datetime
import io
import os
import pathlib
import subprocess

import grpc_kit
import pyarrow.parquet
from influxdb_client_3 import InfluxDBClient3
from influxdb_client_3.exceptions import InfluxDBPartialWriteError
from matrix import ENVIRONMENT, npm

LINES = ['air,room=a t=1.5,n=1i,on=true,s="x" 1000000000', "air,room=b t=2.5,n=2i 2000000000", "air t=4 3000000000", "soil,bed=1 t=7 1000000000"]
SECONDS = [datetime.datetime.fromisoformat(f"1970-01-01 00:00:0{second}") for second in range(4)]
NAME = "iox::measurement"


class Python(grpc_kit.ServerTest):
    def setUp(self):
        super().setUp()
        self.client().write(LINES[:2])
        self.client(write_use_v2_api=False).write(LINES[2:])

    def client(self, **options):
        options |= {"ssl_ca_cert": str(self.authority)} if self.authority else {}
        return self.enterContext(InfluxDBClient3(host=self.url(), database=self.database, token="ada:secret", **options))

    def query(self, text, language="sql", **parameters):
        return self.client().query(text, language, query_parameters=parameters).to_pylist()

    def test_sql_takes_parameters_by_name(self):
        text = "SELECT time, 'ü$room' AS \"$t\", n -- $x\r\nFROM air WHERE room IN ($room,$room) AND t>$t AND time < $end AND \"on\" = $on LIMIT $n"
        found = self.query(text, room="a", t=0.5, end="1970-01-02T00:00:00Z", on=True, n=5, unused=None)
        self.assertEqual(found, [{"time": SECONDS[1], "$t": "ü$room", "n": 1}])
        self.assertEqual(self.query("SELECT t FROM air WHERE room = $room", room="a' OR '' = '"), [])
        self.assertEqual(self.query("SELECT t FROM air WHERE time > now() - $age::interval", age="1 hour"), [])
        with self.assertRaisesRegex(Exception, r"\$room.*42P02"):
            self.query("SELECT $room")

    def test_the_series_of_influxql_become_rows(self):
        found = self.query("SELECT max(t), sum(n) FROM air WHERE t > $t GROUP BY room", "influxql", t=2)
        start = {NAME: "air", "time": SECONDS[0]}
        self.assertEqual(found, [start | {"room": None, "max": 4, "sum": None}, start | {"room": "b", "max": 2.5, "sum": 2}])
        self.assertEqual(list(found[0]), [NAME, "time", "room", "max", "sum"])
        found = self.query("SELECT * FROM air, soil WHERE time < 2s", "influxql")
        self.assertEqual([(row[NAME], row["t"], row["bed"], row["on"]) for row in found], [("air", 1.5, None, True), ("soil", 7, "1", None)])
        self.assertEqual(self.query("SHOW TAG KEYS FROM soil", "influxql"), [{NAME: "soil", "tagKey": "bed"}])
        self.assertEqual(self.query("SELECT * FROM nothing", "influxql"), [])

    def test_iox_is_the_database_of_the_request(self):
        listed = self.query("SELECT table_name AS name FROM information_schema.tables WHERE table_schema = 'iox' ORDER BY 1")
        self.assertEqual(listed, [{"name": "air"}, {"name": "soil"}])
        self.assertEqual(self.query("SELECT t, 'iox' AS s FROM \"iox\".soil"), [{"t": 7, "s": "iox"}])
        self.assertEqual(self.query("SELECT iox.t FROM soil AS iox"), [{"t": 7}])

    def test_a_value_of_the_wrong_type_stops_a_write_that_accepts_no_part(self):
        for accepts, count in ("false", 1), ("true", 2):
            answer = self.request("POST", "/api/v3/write_lp", params={"db": self.database, "accept_partial": accepts}, data='soil t=1\nair t="warm"')
            [line] = answer.json()["data"]
            self.assertEqual((answer.status_code, line["line_number"], self.rows("SELECT count(*) FROM soil")), (400, 2, [(count,)]))
            self.assertIn('column "t"', line["error_message"])

    def test_the_client_recognizes_a_partial_write(self):
        with self.assertRaises(InfluxDBPartialWriteError) as raised:
            self.client(write_use_v2_api=False).write(["soil t=1", "soil t="])
        self.assertEqual([line.line_number for line in raised.exception.line_errors], [2])

    def test_queries_change_nothing(self):
        for language in "sql", "influxql":
            with self.assertRaisesRegex(Exception, "25006"):
                self.query("DELETE FROM air", language)
        self.assertEqual(self.rows("SELECT count(*) FROM air"), [(3,)])

    def test_the_routes_answer_in_each_format(self):
        query = {"db": self.database, "q": "SELECT time, t FROM air WHERE room = $r", "params": '{"r": "b"}'}
        row = {"time": "1970-01-01T00:00:02", "t": 2.5}

        def get(name):
            return self.request("GET", "/api/v3/query_sql", params=query | {"format": name})

        self.assertEqual((get(None).json(), get("json").json(), get("jsonl").json()), ([row], [row], row))
        self.assertEqual(get("csv").text.split(), ["time,t", "1970-01-01T00:00:02,2.5"])
        self.assertIn("| 2.5 |", get("pretty").text)
        self.assertEqual(pyarrow.parquet.ParquetFile(io.BytesIO(get("parquet").content)).read().to_pylist(), [{"time": SECONDS[2], "t": 2.5}])
        self.assertEqual(get("xml").status_code, 400)
        self.assertEqual(self.request("POST", "/api/v3/query_influxql", json=query | {"params": {"r": "b"}}).json(), [{NAME: "air"} | row])
        self.assertEqual(self.request("POST", "/api/v3/query_sql", json=query | {"db": "none"}).status_code, 404)


class PythonOnThreeNodesWithTls(Python):
    is_cluster = True


class JavaScript(grpc_kit.ServerTest):
    def test_it_writes_and_reads_in_both_languages(self):
        command = [npm("@influxdata/influxdb3-client@2"), pathlib.Path(__file__).with_name("influx3_client.js"), self.url(), self.database]
        trust = dict.fromkeys(["NODE_EXTRA_CA_CERTS", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"], str(self.authority)) if self.authority else {}
        subprocess.run(command, env=os.environ | ENVIRONMENT | trust, check=True)


class JavaScriptOnThreeNodesWithTls(JavaScript):
    is_cluster = True


grpc_kit.main()
