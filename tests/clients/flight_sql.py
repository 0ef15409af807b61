"""Flight SQL by ADBC beside the PostgreSQL wire, and by pyarrow for the calls that ADBC does not make.

    flight_sql.py CNOSDB_BINARY [CLASS]…
"""

import concurrent.futures
import datetime
import decimal
import random
import uuid

import grpc
import grpc_kit
import psycopg
import pyarrow as pa
from adbc_driver_flightsql import DatabaseOptions, dbapi
from lifecycle import until
from psycopg.types.string import TextLoader
from pyarrow import flight
from remote import field

NOON = datetime.datetime(2026, 1, 5, 12, tzinfo=datetime.UTC)
ENDLESS = "SELECT g AS endless FROM generate_series(1, 1000000000000) g"
VALUES = {
    "boolean": True,
    "smallint": -7,
    "bigint": 2**63 - 1,
    "real": 1.5,
    "double precision": 0.1,
    "numeric(30, 2)": decimal.Decimal("1234567890123456789012345.25"),
    "text": "it's ü",
    "bytea": b"\0\xff",
    "date": NOON.date(),
    "time": datetime.time(1, 2, 3, 4),
    "timestamp": NOON.replace(tzinfo=None),
    "timestamptz": NOON,
    "uuid": "00000000-0000-0000-0000-000000000001",
    "jsonb": '{"a": [1]}',
    "bigint[]": [1, None],
    "text[]": ["a,b", ""],
}


def readings(*values):
    times = pa.array([NOON] * len(values), pa.timestamp("ms", "Europe/Berlin"))
    return pa.table({"time": times, "room": pa.array([f"r{value}" for value in values]).dictionary_encode(), "v": values})


def command(name, *fields):
    return field(1, f"type.googleapis.com/arrow.flight.protocol.sql.{name}") + field(2, b"".join(fields))


def ingest(table, if_exists=2):
    return command("CommandStatementIngest", field(1, field(1, 1) + field(2, if_exists)), field(2, table))


class FlightTest(grpc_kit.ServerTest):
    def connect(self, username="ada", password="secret", **headers):
        options = {DatabaseOptions.RPC_CALL_HEADER_PREFIX.value + name: value for name, value in ({"database": self.database} | headers).items()}
        options |= {DatabaseOptions.TLS_ROOT_CERTS.value: self.authority.read_text()} if self.authority else {}
        options |= {"username": username, "password": password}
        return self.enterContext(dbapi.connect(self.url("grpc", "grpc+tls"), db_kwargs=options, autocommit=True))

    def cursor(self, **options):
        return self.enterContext(self.connect(**options).cursor())

    def fetch(self, query, parameters=None, **options):
        return self.cursor(**options).execute(query, parameters).fetchall()

    def client(self, **options):
        authority = self.authority and self.authority.read_bytes()
        return self.enterContext(flight.connect(self.url("grpc", "grpc+tls"), tls_root_certs=authority, **options))

    def options(self, write_options=None, **headers):
        pairs = [(name.encode(), value.encode()) for name, value in (self.headers | headers).items()]
        return flight.FlightCallOptions(headers=pairs, write_options=write_options)

    def info(self, *words):
        return self.client().get_flight_info(flight.FlightDescriptor.for_command(command(*words)), self.options())

    def table(self, *words):
        info = self.info(*words)
        table = self.client().do_get(info.endpoints[0].ticket, self.options()).read_all()
        self.assertEqual(info.schema, table.schema)
        return table

    def is_running(self, word):
        with self.nodes[0].connect() as db:
            return word in str(db.execute("SHOW QUERIES").fetchall())

    def refused(self, sqlstate):
        return self.assertRaisesRegex((dbapi.Error, pa.ArrowException), f"SQLSTATE {sqlstate}")


class Adbc(FlightTest):
    def test_answers_equal_those_of_the_postgresql_wire(self):
        for name in "uuid", "jsonb":
            self.db.adapters.register_loader(name, TextLoader)
        self.cursor().execute(f"CREATE TABLE every ({', '.join(f'c{at} {name}' for at, name in enumerate(VALUES))})")
        rows = [tuple(VALUES.values()), (None,) * len(VALUES)]
        self.cursor().executemany(f"INSERT INTO every VALUES ({', '.join(f'${at + 1}' for at in range(len(VALUES)))})", rows)
        self.assertEqual(self.rows("SELECT * FROM every ORDER BY 1"), rows)
        self.cursor().adbc_ingest("air", readings(1.5, 2.5, None))
        queries = [
            ("SELECT * FROM every ORDER BY 1", None),
            ("SELECT * FROM air ORDER BY room", None),
            ("SELECT * FROM air WHERE v > 9", None),
            ("SELECT time_bucket('1 day', time), count(*), avg(v), array_agg(room ORDER BY room) FROM air GROUP BY 1", None),
            ("SELECT 1 AS a, 2 AS a, NULL, 'air'::regclass, length('x')", None),
            ("SHOW TABLES", None),
            ("SELECT room FROM air WHERE time > $1 AND v > $2 ORDER BY 1 LIMIT $3", ["2026-01-05", 1, 1]),
            ("SELECT room FROM air WHERE time = $1 + $2 AND room = ANY($3)", [NOON - datetime.timedelta(1), datetime.timedelta(1), ["r1.5"]]),
            ("SELECT $1, $2, $3, $4::bigint, repeat('a', $5), round(1.25::numeric, $5)", [1, 0.5, "x", None, 1]),
            ("SELECT count(*) FROM every WHERE c1 > $1 AND c1 > $2", [-7.2, decimal.Decimal("-7.2")]),
            *((f"SELECT c0 FROM every WHERE c{at} = $1", [value]) for at, value in enumerate(VALUES.values()) if at != 5),
        ]
        cursors = [self.cursor() for _ in self.nodes]
        for at, (query, parameters) in enumerate(queries):
            with self.subTest(query):
                wire, own = psycopg.RawCursor(self.db).execute(query, parameters), cursors[at % len(cursors)].execute(query, parameters)
                self.assertEqual([column[0] for column in own.description], [column.name for column in wire.description])
                self.assertEqual(own.fetchall(), wire.fetchall())

    def test_a_change_has_run_once_when_execute_returns(self):
        cursor = self.cursor()
        cursor.executescript("CREATE TABLE log (time timestamptz, n bigint) USING series; CREATE SEQUENCE ids")
        for count in range(1, 4):
            cursor.execute("INSERT INTO log VALUES ($1, $2)", [NOON, count])
            self.assertEqual(self.rows("SELECT count(*), max(n) FROM log"), [(count, count)])
        cursor.execute("SELECT setval('ids', 7)")
        self.assertEqual(self.rows("SELECT nextval('ids')"), [(8,)])
        self.assertEqual(self.fetch("DELETE FROM log WHERE n = 2 RETURNING n"), [(2,)])

    def test_executemany_changes_all_rows_or_none(self):
        self.db.execute("CREATE TABLE ids (id int PRIMARY KEY)")
        cursor = self.cursor()
        cursor.executemany("INSERT INTO ids VALUES ($1)", [[1], [2], [3]])
        self.assertEqual(cursor.rowcount, 3)
        with self.refused("23505"):
            self.cursor().executemany("INSERT INTO ids VALUES ($1)", [[4], [1]])
        self.cursor().executemany("DELETE FROM ids WHERE id = $1", [[1], [3]])
        self.assertEqual(self.rows("SELECT * FROM ids"), [(2,)])

    def test_the_four_modes_of_ingest_work_for_each_kind_of_table(self):
        for name, columns in {"keyed": ["time", "room", "v"], "keyless": ["v", "time"], "ordinary": ["room", "v"]}.items():

            def load(mode, *values, name=name, columns=columns):
                self.assertEqual(self.cursor().adbc_ingest(name, readings(*values).select(columns), mode), len(values))
                return [v for (v,) in self.rows(f"SELECT v FROM {name} ORDER BY v")]

            with self.refused("42P01"):
                load("append", 1)
            self.assertEqual(load("create", 1, 2), [1, 2])
            with self.refused("42P07"):
                load("create", 3)
            self.assertEqual(load("append", 2), [1, 2] if name == "keyed" else [1, 2, 2])
            self.assertEqual(load("replace", "x"), ["x"])
            self.assertEqual(load("create_append", "y"), ["x", "y"])
            self.db.execute(f"DROP TABLE {name}")
            self.assertEqual(load("create_append", 5), [5])

    def test_metadata_lists_tables_columns_and_keys(self):
        self.db.execute("CREATE TABLE site (b int, a text, PRIMARY KEY (a, b)); CREATE VIEW names AS SELECT a FROM site")
        self.db.execute("CREATE TABLE probe (x int, y text, FOREIGN KEY (y, x) REFERENCES site ON DELETE CASCADE)")
        self.db.execute("CREATE TABLE air (v DOUBLE, TAGS(room))")
        self.assertEqual(self.connect().adbc_get_info()["vendor_name"], "CnosDB")
        self.assertEqual(self.connect().adbc_get_table_types(), ["TABLE", "VIEW"])
        (catalog,) = self.connect().adbc_get_objects(db_schema_filter=self.database).read_all().to_pylist()
        (schema,) = catalog["catalog_db_schemas"]
        found = {one["table_name"]: [one["table_type"], *(it["column_name"] for it in one["table_columns"])] for one in schema["db_schema_tables"]}
        self.assertEqual(found, {"air": ["TABLE", "time", "room", "v"], "names": ["VIEW", "a"], "probe": ["TABLE", "x", "y"], "site": ["TABLE", "b", "a"]})
        self.assertEqual(self.connect().adbc_get_table_schema("site").types, [pa.int32(), pa.string()])
        self.assertEqual(self.cursor().adbc_execute_schema("SELECT time FROM air").types, [pa.timestamp("ns", "UTC")])
        self.assertEqual(self.cursor().adbc_prepare("SELECT 1 FROM air WHERE v > $1").types, [pa.float64()])
        self.assertEqual(self.table("CommandGetPrimaryKeys", field(3, "site"))["column_name"].to_pylist(), ["a", "b"])
        self.assertCountEqual(self.table("CommandGetPrimaryKeys", field(3, "air"))["column_name"].to_pylist(), ["time", "room"])
        wanted = {"pk_column_name": ["a", "b"], "fk_column_name": ["y", "x"], "key_sequence": [1, 2], "update_rule": [3, 3], "delete_rule": [0, 0]}
        for name, tables in {"ImportedKeys": field(3, "probe"), "ExportedKeys": field(3, "site"), "CrossReference": field(3, "site") + field(6, "probe")}.items():
            self.assertEqual(self.table(f"CommandGet{name}", tables).select(list(wanted)).to_pydict(), wanted)
        self.assertIn("bigint", self.table("CommandGetXdbcTypeInfo")["type_name"].to_pylist())

    def test_errors_have_a_code_and_the_sqlstate(self):
        cases = [("SELEC", "INVALID_ARGUMENT.*42601"), ('SELECT * FROM "ü%"', "NOT_FOUND.*ü%.*42P01"), ("SELECT 1 / 0", "22012"), ("SELECT $1", "08P01")]
        cases += [("SELECT 1 / (g - 50000) FROM generate_series(1, 60000) g", "22012"), (f"SELECT '{'ü' * 9000}'::int", "22P02")]
        for query, error in cases + [(query, "NOT_IMPLEMENTED.*0A000") for query in ["BEGIN", "COMMIT", "USE public", "COPY t FROM STDIN"]]:
            with self.assertRaisesRegex(dbapi.Error, error):
                self.fetch(query)

    def test_a_cancelled_or_abandoned_query_ends(self):
        cursor = self.cursor()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            running = pool.submit(lambda: cursor.execute(f"{ENDLESS} WHERE md5(g::text) = ''").fetchall())
            try:
                until(lambda: self.is_running("endless"))
                cursor.adbc_cancel()
                self.assertIn("CANCELLED", str(running.exception(60)))
            finally:
                if not running.done():
                    self.nodes[0].kill()
        until(lambda: not self.is_running("endless"))
        cursor.execute(ENDLESS).fetchone()
        self.assertTrue(self.is_running("endless"))
        cursor.close()
        until(lambda: not self.is_running("endless"))

    def test_any_node_takes_the_token_and_the_ticket_of_another(self):
        _, token = self.client().authenticate_basic_token("ada", "secret")
        self.assertTrue(token.startswith(b"Bearer cnosdb-login."))
        self.headers["authorization"] = token.decode()
        self.assertEqual(self.table("CommandStatementQuery", field(1, "SELECT current_user AS u, 1 AS n")).to_pylist(), [{"u": "ada", "n": 1}])
        (partition,), _ = self.cursor().adbc_execute_partitions("SELECT current_schema(), $1", [7])
        other = self.cursor(database="public")
        other.adbc_read_partition(partition)
        self.assertEqual(other.fetchall(), [(self.database, 7)])


class AdbcOnThreeNodesWithTls(Adbc):
    is_cluster = True


class Calls(FlightTest):
    def put(self, name, table, **options):
        writer, reader = self.client().do_put(flight.FlightDescriptor.for_command(ingest(name)), table.schema, self.options(**options))
        with writer:
            writer.write_table(table)
            writer.done_writing()
            reader.read()

    def test_a_ticket_runs_with_the_privileges_of_who_brings_it(self):
        self.db.execute("CREATE TABLE ids (id int PRIMARY KEY)")
        ticket, reader = self.info("CommandStatementQuery", field(1, "INSERT INTO ids VALUES (1)")).endpoints[0].ticket, self.add_user("READ")
        with self.refused("42501"):
            self.client().do_get(ticket, self.options(**reader))
        for name in "ids", "new":
            with self.refused("42501"):
                self.put(name, pa.table({"id": [1]}), **reader)
        self.assertEqual(self.rows("SELECT * FROM ids"), [])

    def test_only_a_right_password_is_exchanged_for_a_login_token(self):
        self.db.execute("CREATE USER bob WITH password = 'secret'")
        with self.refused("28P01"):
            self.client().authenticate_basic_token("bob", "wrong")
        token = self.rows("CREATE TOKEN own FOR ada")[0][0]
        self.assertEqual(self.client().authenticate_basic_token("bob", token)[1].decode(), f"Bearer {token}")
        self.assertEqual(self.fetch("SELECT current_user", username="root", password=""), [("root",)])

    def test_the_header_timezone_is_the_zone_of_a_statement(self):
        self.assertEqual(self.fetch("SELECT '2026-01-05 21:00'::timestamptz", timezone="Asia/Tokyo"), [(NOON,)])

    def test_decimals_keep_their_digits_and_uuids_their_type(self):
        self.db.execute("CREATE TABLE sums (d numeric(30, 2), TAGS(way))")
        insert, number, large = "INSERT INTO sums (time, way, d) VALUES ($1, $2, $3)", decimal.Decimal("123456789012345678.25"), VALUES["numeric(30, 2)"]
        psycopg.RawCursor(self.db).execute(insert, [NOON, "a", number])
        self.fetch(insert, [NOON, "b", number])
        self.fetch(insert, [NOON, "c", large])
        for value, ways in (number, [("a",), ("b",)]), (large, [("c",)]):
            self.assertEqual(self.fetch("SELECT way FROM sums WHERE d = $1 ORDER BY 1", [value]), ways)
        one = uuid.UUID(int=0xAB)
        self.put("ids", pa.table({"id": pa.array([one.bytes, None], pa.uuid())}))
        self.assertEqual(self.fetch("SELECT id FROM ids WHERE id = $1", [one]), [(str(one),)])
        self.assertEqual(self.db.execute("SELECT id FROM ids").description[0].type_display, "uuid")

    def test_an_empty_batch_replaces_a_table_and_no_batch_is_an_error(self):
        self.put("air", readings(1))
        with self.refused("08P01"):
            self.cursor().adbc_ingest("air", readings(1).slice(0, 0), "replace")
        self.assertEqual(self.cursor().adbc_ingest("air", readings(1).to_batches()[0].slice(0, 0), "replace"), 0)
        self.assertEqual(self.rows("SELECT * FROM air"), [])

    def test_rows_that_replace_each_other_are_not_counted_and_fail_a_new_table(self):
        trades = pa.table({"time": [NOON] * 2, "side": pa.array(["buy"] * 2).dictionary_encode(), "v": [1, 2]})
        with self.assertRaisesRegex(Exception, "1 of the rows would replace"):
            self.cursor().adbc_ingest("trades", trades)
        self.assertEqual(self.cursor().adbc_ingest("trades", trades, "create_append"), 1)
        self.assertEqual(self.cursor().adbc_ingest("trades", trades, "append"), 1)

    def test_each_layout_of_arrow_is_ingested(self):
        columns = {name: [value, None] for name, value in VALUES.items() if name != "time"} | {"nothing": [None, None]}
        layouts = [("x" * 20, pa.string_view()), ("y", pa.large_string()), (2**64 - 1, pa.uint64()), (-1, pa.int8()), (b"ab", pa.binary(2))]
        layouts += [([0.5], pa.list_(pa.float32(), 1)), (["z"], pa.large_list(pa.large_string())), (NOON.time(), pa.time32("s"))]
        layouts += [(5, pa.dictionary(pa.int8(), pa.int32())), ("k", pa.dictionary(pa.uint32(), pa.large_string()))]
        columns |= {f'"{at}': pa.array([value, None], layout) for at, (value, layout) in enumerate(layouts)}
        for codec, more in {"lz4": {}, "zstd": {"time": [NOON, NOON]}}.items():
            table = pa.table(columns | more)
            self.put(codec, table, write_options=pa.ipc.IpcWriteOptions(compression=codec))
            self.assertEqual(self.table("CommandStatementQuery", field(1, f'SELECT * FROM {codec} ORDER BY "real"')).to_pylist(), table.to_pylist())
        with self.refused("0A000"):
            self.put("nested", pa.table({"s": [{"a": 1}]}))

    def test_ingest_has_the_casts_defaults_and_constraints_of_copy(self):
        self.db.execute("CREATE TABLE trades (ts timestamptz, price numeric(6, 2) CHECK (price > 0), id serial) WITH (tsdb.hypertable)")
        self.put("trades", pa.table({"price": [1.5], "ts": ["2026-01-05 12:00Z"]}))
        with self.refused("23514"):
            self.put("trades", pa.table({"price": [1, -1], "ts": [NOON, NOON]}))
        self.assertEqual(self.rows("SELECT * FROM trades"), [(NOON, 1.5, 1)])
        self.put("air", readings(1))
        with self.assertRaisesRegex(pa.ArrowInvalid, 'column "v".*row 2.*22P02'):
            self.put("air", readings(2.0, 2.5))

    def test_an_error_reaches_a_client_that_is_still_sending(self):
        with self.refused("42P01"):
            self.cursor().adbc_ingest("none", pa.concat_tables([pa.table({"n": range(100_000)})] * 30), "append")

    def test_an_error_reaches_a_client_that_is_still_sending_dictionaries(self):
        tables = [pa.table({"room": pa.array([str(n) * 500_000]).dictionary_encode()}) for n in range(30)]
        for sqlstate, database in {"42P01": self.database, "3F000": "none"}.items():
            with self.subTest(sqlstate), self.refused(sqlstate):
                cursor = self.cursor()
                cursor.adbc_statement.set_options(**{DatabaseOptions.RPC_CALL_HEADER_PREFIX.value + "database": database})
                cursor.adbc_ingest("none", pa.concat_tables(tables), "append")

    def test_a_replace_that_fails_or_is_abandoned_keeps_the_table(self):
        self.put("air", readings(1))
        with self.refused("23502"):
            self.cursor().adbc_ingest("air", pa.table({"time": [NOON, None], "v": [2, 3]}), "replace")
        cancelled = concurrent.futures.Future()

        def messages():
            yield from self.messages(ingest("air", if_exists=3), pa.record_batch({"v": [2]}))
            cancelled.result()

        call = self.raw_put(messages())
        until(lambda: self.is_running("COPY"))
        cancelled.set_result(call.cancel())
        until(lambda: not self.is_running("COPY"))
        self.assertEqual(self.rows("SELECT v FROM air"), [(1,)])
        self.assertEqual(self.cursor().adbc_ingest("air", readings(4), "replace"), 1)

    def test_many_rows_of_unequal_size_fit_the_default_limit_of_a_client(self):
        texts = ["x" * 100_000] * 60 + ["y"] * 70_000
        table = pa.table({"time": pa.array(range(len(texts)), pa.timestamp("ns", "UTC")), "t": texts})
        self.cursor().adbc_ingest("texts", table.to_reader(max_chunksize=997))
        ticket = self.info("CommandStatementQuery", field(1, "SELECT * FROM texts ORDER BY time")).endpoints[0].ticket
        client = self.client(generic_options=[("grpc.max_receive_message_length", 4 << 20)])
        self.assertTrue(client.do_get(ticket, self.options()).read_all().equals(table))

    def test_a_batch_that_would_expand_beyond_the_limit_is_refused(self):
        for column in pa.DictionaryArray.from_arrays([0] * 10_000, ["x" * 100_000]), pa.nulls(10**9):
            with self.refused("54000"):
                self.put("large", pa.table({"c": column}))

    def test_a_damaged_message_gives_an_error_of_the_client(self):
        head, rows = self.messages(ingest("damaged"), pa.record_batch({"n": [1, None], "t": ["a", "b"]}))
        numbers, codes = random.Random(56), set()
        for _ in range(60):
            damaged = bytearray(rows)
            damaged[numbers.randrange(len(rows))] ^= 1 << numbers.randrange(8)
            try:
                list(self.raw_put(iter([head, bytes(damaged)])))
            except grpc.RpcError as error:
                codes.add(error.code().name)
        self.assertEqual(codes - {"RESOURCE_EXHAUSTED"}, {"INVALID_ARGUMENT"})

    def messages(self, descriptor, batch):
        schema, rows = (pa.ipc.read_message(part.serialize()) for part in (batch.schema, batch))
        head = field(1, field(1, 2) + field(2, descriptor)) + field(2, schema.metadata.to_pybytes())
        return head, field(2, rows.metadata.to_pybytes()) + field(1000, rows.body.to_pybytes())

    def raw_put(self, messages):
        return self.channel().stream_stream("/arrow.flight.protocol.FlightService/DoPut")(messages, metadata=list(self.headers.items()))


grpc_kit.main()
