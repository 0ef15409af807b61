"""Many agents, wide measurements, bad bytes and piped settings: fleet_agents.py CNOSDB_BINARY [TEST…]"""

import http.client
import pathlib
import re
import resource
import shutil
import socket
import sys
import unittest

import node
import psycopg
import pyarrow as pa
import remote
import requests
from adbc_driver_flightsql import dbapi
from clusters import until
from pods import main

FILES_MAX = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (FILES_MAX, FILES_MAX))


def status(agent):
    answer = agent.getresponse()
    answer.read()
    return answer.status


def write_fields(server, numbers):
    """Writes ten fields in each line, and returns the status."""
    lines = ("wide,host=a " + ",".join(f"f{n}={n}" for n in numbers[at : at + 10]) + " 1" for at in range(0, len(numbers), 10))
    return requests.post(f"{server.http}/write?db=public", "\n".join(lines)).status_code


class Agents(unittest.TestCase):
    def start(self, settings="", wrapper=()):
        self.node = self.enterContext(node.started(sys.argv[1], settings, wrapper))
        self.db = self.enterContext(self.node.connect())

    def query(self, sql):
        return self.db.execute(sql).fetchall()

    def agent(self):
        agent = http.client.HTTPConnection(self.node.http.removeprefix("http://"), timeout=120)
        self.addCleanup(agent.close)
        return agent

    def test_5000_agents_with_lasting_connections_write_while_a_query_is_answered(self):
        self.start()
        self.node.post(204, "/write?db=public", "cpu,host=0 v=1 1")
        agents = [self.agent() for _ in range(5_000)]
        # In waves, so that no write times out on a busy machine. All connections stay open.
        for first in range(0, 5_000, 500):
            wave = agents[first : first + 500]
            for host, agent in enumerate(wave, first):
                agent.request("POST", "/write?db=public", f"cpu,host={host} v=1 1")
            self.assertTrue(self.node.influxql("SELECT count(v) FROM cpu"))
            self.assertEqual({status(agent) for agent in wave}, {204})
        self.assertEqual(self.query("SELECT count(*) FROM cpu"), [(5_000,)])
        if FILES_MAX >= 2 * 5_100:
            self.assertNotIn("too many connections", self.node.log())

    def test_a_full_port_closes_the_longest_idle_connection_and_no_busy_one(self):
        self.start("[http]\nconnections_max = 4")
        self.db.execute("SELECT pg_advisory_lock(1)")
        busy, *others = (self.agent() for _ in range(12))
        busy.request("POST", "/api/v1/sql", "SELECT pg_advisory_lock(1)")
        until(lambda: len(self.query("SHOW QUERIES")) > 1)
        for host, agent in enumerate(others):
            agent.request("GET", "/ping")
            self.assertEqual(status(agent), 204)
            if host >= 3:
                others[host - 3].sock.settimeout(30)
                self.assertEqual(others[host - 3].sock.recv(1), b"")
        self.db.execute("SELECT pg_advisory_unlock(1)")
        self.assertEqual(status(busy), 200)
        busy.request("GET", "/ping")
        self.assertEqual(status(busy), 204)

    def test_connections_that_never_send_make_room_too(self):
        self.start("[http]\nconnections_max = 2")
        for _ in range(2):
            self.agent().connect()
        self.node.post(204, "/write?db=public", "cpu v=1")

    def full_ports(self):
        return self.query("SELECT state FROM cluster_schema.problems WHERE detail LIKE 'a port is full%'")

    def test_a_refused_sender_of_opentsdb_is_a_problem(self):
        address = self.start_opentsdb("connections_max = 1")
        first = self.enterContext(socket.create_connection(address, 120))
        first.sendall(b"version\n")
        self.assertEqual((first.recv(6), self.full_ports()), (b"CnosDB", []))
        self.assertEqual(self.enterContext(socket.create_connection(address, 120)).recv(1), b"")
        until(lambda: self.full_ports() == [("rejecting",)])

    def test_a_refused_client_of_postgresql_is_a_problem(self):
        self.start("[pg]\nconnections_max = 1\nadmin_connections = 0")
        self.assertRaisesRegex(psycopg.OperationalError, "too many clients", self.node.connect)
        until(lambda: self.full_ports() == [("rejecting",)])

    def start_opentsdb(self, settings=""):
        reserved = self.enterContext(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        self.start(f"[opentsdb]\naddr = '127.0.0.1:{reserved.getsockname()[1]}'\n{settings}")
        return reserved.getsockname()

    def test_300_senders_of_opentsdb_write(self):
        address = self.start_opentsdb()
        senders = [self.enterContext(socket.create_connection(address, 120)) for _ in range(300)]
        for host, sender in enumerate(senders):
            sender.sendall(b"put cpu 1700000000 1 host=%d\nversion\n" % host)
        self.assertEqual({sender.recv(6) for sender in senders}, {b"CnosDB"})
        self.assertEqual(self.query("SELECT count(*) FROM cpu"), [(300,)])

    def test_a_measurement_has_6000_fields_also_after_a_restart(self):
        self.start()
        self.assertEqual([write_fields(self.node, it) for it in (range(4_500), range(4_500, 6_000))], [204, 204])
        self.db.execute("ALTER TABLE wide ADD CHECK (f1 > 0)")
        self.node.stop()
        self.node.start()
        self.assertEqual(self.node.influxql("SELECT f1, f4500, f5999 FROM wide")[0]["values"], [[0, 1, 4_500, 5_999]])

    def test_sparse_rows_reach_their_files_without_a_cell_for_each_field(self):
        self.start("[memory]\nbytes = 268435456")
        self.node.post(204, "/write?db=public", "\n".join(f"m,k={n} f{n}={time} {time}" for n in range(2_000) for time in range(30)))
        self.node.post(204, "/write?db=public", "m,k=7 f7=1000,f8=1 0")
        self.db.execute("COMPACT DATABASE public")
        self.assertEqual(self.query("SELECT count(*), sum(f7), sum(f8), sum(f1999) FROM m"), [(60_000, 1_435, 436, 435)])
        # All cells would take 960 MB.
        peak_kib = re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{self.node.process.pid}/status").read_text())[1]
        self.assertLess(int(peak_kib), 700_000)

    def test_bytes_that_are_not_utf8_cost_no_other_value(self):
        self.start()
        line = b'm,site=\xe4 other=2,place="K\xf6ln" 1'
        self.node.post(400, "/write?db=public&strict=true", line)
        self.assertIn("not UTF-8", self.node.post(204, "/write?db=public", line).headers["cnosdb-warning"])
        self.assertEqual(self.query("SELECT site, other, place FROM m"), [("\ufffd", 2, "K\ufffdln")])
        self.node.post(204, "/api/put", b'{"metric": "o", "timestamp": 1700000000, "value": 1, "tags": {"site": "\xe4"}}')
        self.node.post(400, "/api/v1/prom/write", remote.write([({"__name__": "p", "site": it}, [(1, 1.0)]) for it in (b"\xe4", "a")]))
        self.assertEqual(self.query("SELECT o.site, p.site FROM o, p"), [("\ufffd", "a")])

    def test_a_value_of_another_type_can_get_a_field_of_its_own(self):
        self.start("[http]\nseparate_types = true\n")
        self.node.post(204, "/write?db=public", 'm n=1i,other=1 1\nm n=1.5,other=2 2')
        self.node.post(204, "/write?db=public", 'm n="high",other=3i 3\nm n=4i,other=4 4')
        self.node.post(400, "/write?db=public", "m n=5.5,n_float=6 5")
        expected = [(1, None, None, 1), (None, 1.5, None, 2), (None, None, "high", 3), (4, None, None, 4)]
        self.assertEqual(self.query("SELECT n, n_float, n_string, other FROM m ORDER BY time"), expected)

    def test_a_write_of_influxdb_3_creates_its_database_if_its_user_may(self):
        self.start()
        self.db.execute("CREATE USER agent PASSWORD 'p'; GRANT member TO agent")
        self.node.post(404, "/api/v3/write_lp?db=new", "m n=1", auth=("agent", "p"))
        self.node.post(404, "/api/v2/write?bucket=new", "m n=1")
        self.node.post(204, "/api/v3/write_lp?db=new", "m n=2")
        self.assertEqual(self.query("SELECT n FROM new.m"), [(2,)])

    def test_copy_can_leave_out_the_rows_that_have_expired(self):
        self.start()
        self.db.execute("CREATE DATABASE d WITH TTL '1d'")
        (now,) = self.query("SELECT localtimestamp")[0]

        def load(db, *years):
            with (cursor := db.cursor()).copy("COPY d.m FROM STDIN BINARY") as copy:
                copy.set_types(["timestamp", "text", "int8"])
                for n, year in enumerate(years):
                    copy.write_row([now if year is None else now.replace(year, 1, 1), str(n), n])
            return cursor.rowcount

        lenient, warnings = self.enterContext(self.node.connect(options="-c cnosdb.skip_expired=on")), []
        lenient.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        for kind in "USING series", "":
            self.db.execute(f"DROP TABLE IF EXISTS d.m; CREATE TABLE d.m (time timestamp, host text, n bigint) {kind}")
            warnings.clear()
            self.assertRaises(psycopg.errors.DatetimeFieldOverflow, load, self.db, None, 2000)
            self.assertEqual((load(lenient, None, 2000, None), load(lenient, 2000)), (2, 0))
            self.assertEqual(self.query("SELECT host, n FROM d.m ORDER BY n"), [("0", 0), ("2", 2)])
            self.assertEqual(sum("older than the TTL" in warning for warning in warnings), 2)

    def test_the_tags_of_a_panel_are_listed_despite_its_conditions_on_fields(self):
        self.start()
        self.node.post(204, "/write?db=public", 'cpu,host=a,site=x state="on" 1\ncpu,host=b,site=y state="off" 1')
        condition = """WHERE "state"::field = 'on' AND "site"::tag = 'y'"""
        self.assertEqual(self.node.influxql(f"SHOW TAG VALUES FROM cpu WITH KEY = host {condition}")[0]["values"], [["host", "b"]])
        self.assertEqual(self.node.influxql(f"SHOW TAG KEYS FROM cpu {condition}")[0]["values"], [["host"], ["site"]])

    def test_only_a_listed_user_gets_the_types_and_casts_of_influxdb_3(self):
        self.start('[http]\ninfluxdb3_users = ["grafana"]\n')
        self.db.execute("CREATE USER grafana PASSWORD 'p'; GRANT owner TO grafana")
        self.node.post(204, "/write?db=public&precision=s", "m,host=a n=2u,v=1.5 1772325000\nm,host=a n=3u 1772328600")
        total = "SELECT sum(n) FROM m WHERE time >= cast('2026-03-01T01:30:00+01:00' as timestamp)"
        columns = "SELECT column_name, data_type FROM information_schema.columns WHERE table_schema = 'iox' AND table_name = 'm' ORDER BY column_name"

        def ask(user, password, sql):
            login = {"username": user, "password": password, "adbc.flight.sql.rpc.call_header.database": "public"}
            with dbapi.connect(self.node.http.replace("http", "grpc"), db_kwargs=login, autocommit=True) as db, db.cursor() as cursor:
                return cursor.execute(sql).fetch_arrow_table().columns[-1]

        self.assertEqual(ask("grafana", "p", total), pa.chunked_array([[5.0]]))
        self.assertEqual(ask("root", "", total), pa.chunked_array([[3]], pa.decimal128(38, 0)))
        self.assertEqual(ask("grafana", "p", columns).to_pylist(), ["Utf8", "UInt64", "Timestamp(Nanosecond, None)", "Float64"])

    def test_a_variable_of_grafana_lists_thousands_of_hosts(self):
        self.start()
        self.node.post(204, "/write?db=public", "cpu,host=web-2999.prod.example.org v=1 1\ncpu,host=other v=2 1")
        names = [rf"web-{n:04}\.prod\.example\.org" for n in range(3_000)]
        pattern = f"/^({'|'.join(names)})$/"
        self.assertEqual(self.node.influxql(f"SELECT v FROM cpu WHERE host =~ {pattern}")[0]["values"], [[0, 1]])
        self.assertEqual(self.node.influxql(f"SHOW TAG VALUES WITH KEY = host WHERE host !~ {pattern}")[0]["values"], [["host", "other"]])
        script = f'from(bucket: "public") |> range(start: 0) |> filter(fn: (r) => r.host =~ {pattern})'
        found = self.node.post(200, "/api/v2/query", script, headers={"Content-Type": "application/vnd.flux"}).text
        self.assertEqual(("web-2999" in found, "other" in found), (True, False))
        match = {"match[]": f"{{host=~`{'|'.join(names[-1_500:])}`}}", "start": 0, "end": 1}
        self.assertEqual(requests.get(f"{self.node.http}/api/v1/label/host/values", match).json()["data"], ["web-2999.prod.example.org"])

    def test_a_backup_of_version_7_of_the_catalog_opens_whole(self):
        self.start()
        shutil.unpack_archive(pathlib.Path(__file__).parent / "fixtures/catalog-7.tar.xz", self.node.folder / "data/files/cnosdb/old")
        self.db.execute("RESTORE DATABASE public AS old FROM 'old/'")
        self.assertEqual(self.query("SELECT f1, f4099 FROM old.wide"), [(1, 4_099)])

    def test_settings_from_a_pipe_hold_with_a_memory_budget(self):
        # The last argument is the file of settings.
        piped = ["bash", "-c", 'exec "${@:1:$#-1}" /dev/stdin < <(cat "${@: -1}")', "bash"]
        self.start("[memory]\nbytes = 536870912\n[http]\nconsole = 'off'", piped)
        self.assertEqual(requests.get(f"{self.node.http}/console/").status_code, 404)


if __name__ == "__main__":
    main()
