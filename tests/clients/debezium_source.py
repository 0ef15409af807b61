"""The real Debezium's events give the same rows as a copy of their table: debezium_source.py CNOSDB_BINARY [TEST…]

It installs Debezium by pip, and MySQL by micromamba.
"""

import json
import sys
import unittest

import brokers
import debezium_engine
from clusters import Cluster, rows
from old_databases import PASSWORD, Mysql, publisher
from pods import eventually, main

POSTGRES = {
    "boolean": ["t", "f"], "smallint": ["-32768"], "bigint": ["9223372036854775807"], "real": ["0.1", "NaN"],
    "float8": ["5e-324", "-Infinity"], "numeric(20,3)": ["-1.5"], "numeric": ["1.5", "-1e20"],
    "text": ["", "a\t\\😀"], "char(3)": ["a"], "bytea": ["\\x00ff"], "uuid": ["f" * 32], "json": ['{"b":  1}'], "jsonb": ['"a"', "[1.10]"],
    "date": ["infinity", "-infinity", "1969-12-31", "12345-01-01"], "time": ["23:59:59.999999"], "time(3)": ["01:02:03.4"],
    "timestamp": ["infinity", "-infinity", "1700-01-01 00:00:00.000001"], "timestamp(3)": ["infinity", "-infinity", "2024-01-01"],
    "timestamptz": ["infinity", "-infinity", "2024-01-01 00:00+05:30"], "interval": ["1 year 2 days 03:00:00.5", "-1 hour"],
    "bit(1)": ["1", "0"], "bit(10)": ["1000000001", "0000000000"], "varbit": ["101"], "point": ["(1,-2.5)"], "inet": ["::1/64"],
    "int4range": ["[1,5)"], "int[]": ["{1,NULL}", "{}"], "text[]": ['{"a,b",""}'], "date[]": ["{2024-01-01}"],
}  # fmt: skip
LARGE = {"int": "(random() * 1e9)", "bigint": "(random() * 1e18)", "date": "(current_date - (random() * 9999)::int)"}
LARGE |= {"uuid": "gen_random_uuid()", "bytea": "md5(n::text)", "text": "md5(n::text)"}
MYSQL = {
    "tinyint": ["-128"], "boolean": ["1"], "int unsigned": ["4294967295"], "bigint unsigned": ["~0"], "decimal(20,3)": ["-1.5"],
    "float": ["0.1"], "double": ["1e308"], "bit(1)": ["1", "0"], "bit(10)": ["513", "0"], "bit(64)": ["~0"], "varchar(9)": ["'😀'"],
    "enum('a')": ["'a'"], "set('a','b')": ["'a,b'"], "blob": ["x'00ff'"], "json": ["'[1,  2]'"], "year": ["2155"], "date": ["'1969-12-31'"],
    "datetime(6)": ["'2200-01-01 01:02:03.456789'"], "timestamp(3) NULL": ["'2026-01-01 05:30:00.001'"],
    "time(6)": ["'-838:59:58'", "'25:00:00.5'", "'01:02:03'"],
    "point": ["POINT(1, 0.1e0 + 0.2e0)", "ST_GeomFromText('POINT(52.5 13.4)', 4326)"],
    "geometry": [f"ST_GeomFromText('{it}')" for it in ("LINESTRING(0 0,1 1)", "MULTIPOINT((0 0),(1 1))", "POLYGON((0 0,1 1,1 0,0 0))")],
}  # fmt: skip


def filled(types, literal):
    """Returns the statements that create the table `t`, and add its rows from an id on."""
    columns = ", ".join(f"c{index} {name}" for index, name in enumerate(types))
    values = [", ".join(literal(given[row]) if row < len(given) else "NULL" for given in types.values()) for row in range(6)]
    return (
        f"CREATE TABLE t (id int PRIMARY KEY, n int, {columns})",
        lambda first: "INSERT INTO t VALUES " + ", ".join(f"({first + at}, 0, {row})" for at, row in enumerate(values)),
    )


class Debezium(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.cluster = self.enterContext(Cluster(sys.argv[1]))
        self.file, self.keys = self.cluster.folder / "events", self.cluster.folder / "keys"
        self.keys.write_text(f'password = "{PASSWORD}"')
        self.file.touch()

    def events(self, count):
        def read():
            return [line for line in self.file.read_text().split("\n")[:-1] if "op" in json.loads(line)["payload"]]

        eventually(lambda: len(read()) >= count, 300)
        return read()

    def compare(self, properties, change, types, **origin):
        """Follows a snapshot, inserts and updates. Then copies the table, and compares each column."""
        with debezium_engine.running(properties, self.file):
            self.events(6)
            change()
            events = self.events(24)
        broker = brokers.Mosquitto(self.cluster.stack, PASSWORD)
        settings = brokers.connection("bus", broker.url) + brokers.connection("old", keys_file=self.keys, **origin)
        db = self.cluster.add(settings=settings).connect()
        for name in "copied", "followed":
            db.execute(f"COPY INTO DATABASE {name} FROM 'old'")
        db.execute("DELETE FROM followed.t; CREATE SOURCE s FROM 'bus' INTO DATABASE followed WITH (topic = t, format = debezium, shapes = text)")
        eventually(lambda: rows(db, "SHOW SOURCES")[0]["state"] == "running")
        broker.send("t", events)
        eventually(lambda: rows(db, "SHOW SOURCES")[0]["messages"] == str(len(events)))
        self.assertEqual(db.execute("SELECT DISTINCT error FROM followed.s_rejects").fetchall(), [])
        for index, name in enumerate(types):
            with self.subTest(name):
                self.assertEqual(*(db.execute(f"SELECT n, c{index}::text FROM {it}.t ORDER BY id").fetchall() for it in ("followed", "copied")))

    def test_postgresql_arrives_with_the_large_arrays_that_an_update_has_not_changed(self):
        old = self.enterContext(publisher())
        create, insert = filled(POSTGRES, "'{}'".format)
        old.execute(f"{create}; {insert(0)}")
        for index, (name, item) in enumerate(LARGE.items(), len(POSTGRES)):
            old.execute(f"ALTER TABLE t ADD c{index} {name}[]")
            old.execute(f"UPDATE t SET c{index} = ARRAY(SELECT {item}::{name} FROM generate_series(1, 3000) n) WHERE id = 5")
        properties = {"database.port": str(old.info.port), "database.dbname": old.info.dbname, "interval.handling.mode": "string"}
        properties["datatype.propagate.source.type"] = ".*[.]bit"
        url = f"postgres://reader@127.0.0.1:{old.info.port}/{old.info.dbname}"
        self.compare(properties, lambda: old.execute(f"{insert(10)}; UPDATE t SET n = 1"), [*POSTGRES, *LARGE], url=url)

    def test_mysql_arrives_and_is_copied_with_the_certificate_that_it_generates(self):
        old = Mysql(self.cluster.stack, "--default-time-zone=+00:00")
        create, insert = filled(MYSQL, str)
        old.execute(f'CREATE DATABASE d; USE d; {create}; {insert(0)}; CREATE USER reader IDENTIFIED BY "{PASSWORD}"; GRANT ALL ON *.* TO reader')
        properties = {"connector.class": "io.debezium.connector.mysql.MySqlConnector", "database.server.id": "7"}
        properties |= {"database.port": str(old.port), "database.user": "reader", "database.password": PASSWORD}
        properties |= {"schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory", "bigint.unsigned.handling.mode": "precise"}
        origin = {"url": f"mysql://reader@127.0.0.1:{old.port}/d?sslmode=verify-ca", "ca_file": old.socket.replace("/socket", "/data/ca.pem")}
        self.compare(properties, lambda: old.execute(f"USE d; {insert(10)}; UPDATE t SET n = 1"), MYSQL, **origin)


if __name__ == "__main__":
    main()
