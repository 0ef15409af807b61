"""Names and strings with quotes, backslashes and line breaks stay what they are in statements, dumps and protocols.

odd_names.py BINARY [ROUNDS [SEED]]
"""

import json
import random
import subprocess
import sys

import remote
import requests
from node import refusal, run_tests, started

PIECES = ['"', '""', "\\", '\\"', "'", "''", "\\'", "\n", " --", ";", ",", ".", " ", "$1", "%", "=", "/*", "{0}", "Ü", ")"]
ROLES = ["db", "val", *"tgfxvmoceisknurw"]


def name(text):
    return '"' + text.replace('"', '""') + '"'


def literal(text):
    return "'" + text.replace("'", "''") + "'"


def influx(text, quote='"'):
    return quote + text.replace("\\", "\\\\").replace(quote, "\\" + quote).replace("\n", "\\n") + quote


class Round:
    """Draws a name for each role. In statements, `{t}` is that name as an identifier and `{t_}` as a string."""

    def __init__(self, node, draw, number):
        self.node, self.names = node, {}
        for role in ROLES:
            # Each round gives all names one of the forms that are hardest to quote.
            pieces = [['\\"', '""', "\\'", "''\n"][number % 4], *draw.choices(PIECES, k=3)]
            draw.shuffle(pieces)
            text = f"{role}{number}" + "".join(pieces)
            # The names of databases and roles have no slashes.
            self.names[role] = text if role in "tgf" else text.replace("/", "")
        self.names["label"] = self.names["val"].replace("\n", "")
        self.places = {role: name(text) for role, text in self.names.items()}
        self.places |= {f"{role}_": literal(text) for role, text in self.names.items()}
        self.connection = node.connect()

    def run(self, statement, expected=None, connection=None):
        statement = statement.format(**self.places)
        try:
            cursor = (connection or self.connection).execute(statement)
        except Exception as error:
            raise AssertionError(statement) from error
        if expected is not None:
            rows = cursor.fetchall()
            assert rows == expected, (statement, rows, expected)

    def copy_out(self, statement):
        with self.connection.cursor().copy(statement.format(**self.places)) as copy:
            return list(copy.rows())

    def series_tables(self):
        run, value = self.run, self.names["val"]
        run("CREATE DATABASE {db}; USE {db}")
        run("SELECT current_schema()", [(self.names["db"],)])
        run("RESET search_path; SET search_path = {db}, public")
        run("CREATE TABLE {t} ({f} DOUBLE, TAGS({g}))")
        run("INSERT INTO {t} (time, {g}, {f}) VALUES ('2024-01-01', {val_}, 1), ('2024-01-02', 'b', 2)")
        run("ALTER TABLE {t} ADD COLUMN {x} TEXT NOT NULL DEFAULT {val_}")
        # The third run has a cached plan.
        for _ in range(3):
            run("SELECT {g}, sum({t}.{f}), max({x}) FROM {t} WHERE {g} = {val_} GROUP BY {g}", [(value, 1, value)])
        run("SELECT {f} FROM {t} LATEST ON time PARTITION BY {g} ORDER BY 1", [(1,), (2,)])
        run("SELECT {f} FROM {t} EXCEPT ALL SELECT 1", [(2,)])
        run("WITH {w} ({c}) AS (SELECT {f} FROM {t}) SELECT sum({c}) OVER {w} FROM {w} WINDOW {w} AS ()", [(3,), (3,)])
        run("SHOW TAG VALUES FROM {t} WITH KEY = {g} WHERE {g} <> 'b'", [(self.names["g"], value)])
        run("SHOW SERIES FROM {t} WHERE {g} = 'b'", [(f"{self.names['t']},{self.names['g']}=b",)])
        assert sorted(self.copy_out("COPY {db}.{t} ({f}, {x}) TO STDOUT")) == [("1", value), ("2", value)]
        assert len(self.copy_out("COPY {t} TO STDOUT")) == 2
        with self.connection.cursor().copy("COPY {t} (time, {g}, {f}) FROM STDIN".format(**self.places)) as copy:
            copy.write_row(("2024-01-03", "c", 3))
        run("BEGIN; UPDATE {t} SET {f} = {f} + 1 WHERE {x} = {val_} AND {g} = 'c'; COMMIT")
        run("DELETE FROM {t} WHERE {f} = 4 RETURNING {g}", [("c",)])
        run("CREATE TABLE {k} USING series AS SELECT time, {g}, {f} FROM {t}")
        run("ALTER TABLE {k} ADD PRIMARY KEY (time, {g})")
        run("ALTER TABLE {k} RENAME COLUMN {f} TO {c}")
        run("CREATE VIEW {v} AS SELECT *, {val_} AS {c} FROM {t} AS {w} JOIN (SELECT {g} FROM {k}) AS {k} USING ({g})")
        run("CREATE MATERIALIZED VIEW {m} AS SELECT time_bucket('1 day', time) AS {w}, {g}, sum({f}) AS {c} FROM {t} GROUP BY 1, 2")
        run("COMMENT ON COLUMN {t}.{f} IS {val_}")

    def ordinary_tables(self):
        run = self.run
        run("CREATE TYPE {e} AS ENUM ({label_}, 'b')")
        run("CREATE SEQUENCE {s}")
        run(
            "CREATE TABLE {o} ({c} serial PRIMARY KEY, {x} text DEFAULT {val_} CONSTRAINT {k} CHECK ({x} <> {w_}), "
            "{e} {e} DEFAULT {label_}, {w} int REFERENCES {o} ({c}))"
        )
        run("CREATE UNIQUE INDEX {i} ON {o} (lower({x})) WHERE {x} <> {c_}")
        run("INSERT INTO {o} DEFAULT VALUES")
        run("INSERT INTO {o} ({w}) VALUES (1) ON CONFLICT (lower({x})) WHERE {x} <> {c_} DO UPDATE SET {w} = excluded.{w}")
        run("ALTER TABLE {o} RENAME COLUMN {x} TO {f}")
        run("ALTER TABLE {o} ALTER COLUMN {w} TYPE bigint USING {w} + 0")
        run("CREATE TABLE {n} (time timestamptz, {c} int)")
        run("DROP TABLE {n}; CREATE TABLE {n} ({c} int); INSERT INTO {n} VALUES (1); DROP TABLE {n}")
        run("CREATE TEMPORARY TABLE {n} AS SELECT {c} FROM {o}")
        run("SELECT {c} FROM {n}", [(1,)])
        run("DROP TABLE {n}")

    def users(self):
        self.run("CREATE USER {u} WITH PASSWORD = {val_}; CREATE ROLE {r} INHERIT member")
        self.run("ALTER TENANT cnosdb ADD USER {u} AS {r}; GRANT READ ON TABLE {db}.{t} TO ROLE {r}")
        self.check_user(self.node)

    def check_user(self, node):
        user, password = self.names["u"], self.names["val"]
        with node.connect(user=user, password=password) as own:
            self.run("SELECT current_user, count(*) FROM {db}.{t}", [(user, 2)], own)
            assert refusal(own, "SELECT * FROM {db}.{k}".format(**self.places)) == "42501"
        options = {"auth": (user.encode(), password.encode()), "params": {"db": self.names["db"]}}
        assert node.post(200, "/api/v1/sql", "SELECT count(*) AS n FROM {t}".format(**self.places), **options).text == "n\n2\n"

    def check_contents(self, connection):
        value = self.names["val"]
        self.run("SELECT {g}, {f}, {x}, {c} FROM {db}.{v} WHERE {f} = 1", [(value, 1, value, value)], connection)
        self.run("SELECT sum({c}) FROM {db}.{m}", [(3,)], connection)
        self.run("SELECT {c}, {f}, {e}::text, {w} FROM {db}.{o}", [(1, value, self.names["label"], 1)], connection)
        assert refusal(connection, "INSERT INTO {db}.{o} ({f}) VALUES ({w_})".format(**self.places)) == "23514"
        assert refusal(connection, "INSERT INTO {db}.{o} DEFAULT VALUES".format(**self.places)) == "23505"

    def protocols(self):
        node, db, value = self.node, self.names["db"], self.names["val"]
        metric, tag = self.names["n"], self.names["g"]
        at = {"params": {"db": db}}
        labels = {"__name__": metric, tag: value}
        node.post(204, "/api/v1/prom/write", remote.write([(labels, [(1000, 1.0)])]), headers=remote.HEADERS, **at)
        point = {"metric": metric, "timestamp": 2, "value": 2, "tags": {tag: value}}
        node.post(204, "/api/put", json.dumps(point), **at)
        read = node.post(200, "/api/v1/prom/read", remote.read(labels, kind=0), headers=remote.HEADERS, **at)
        assert remote.labels_read(read.content) == [labels]
        selector = "{" + ", ".join(f"{json.dumps(key)}={json.dumps(text)}" for key, text in labels.items()) + "}"
        (found,) = node.post(200, "/api/v1/query", {"query": selector, "time": 2}, **at).json()["data"]["result"]
        assert found == {"metric": labels, "value": [2, "2"]}, found
        table, key, text = influx(metric), influx(tag), influx(value, "'")
        (series,) = node.influxql(f"SELECT sum(value), last(value) FROM {table} WHERE {key} = {text} GROUP BY *", db)
        assert (series["name"], series["tags"], series["values"]) == (metric, {tag: value}, [[0, 3, 2]]), series
        (series,) = node.influxql(f"SHOW TAG VALUES FROM {table} WITH KEY = {key} WHERE {key} = {text}", db)
        assert series["values"] == [[tag, value]], series
        node.influxql(f"DELETE FROM {table} WHERE {key} = {text} AND time < 2s", db)
        self.run("SELECT value FROM {n}", [(2,)])
        # A line cannot have line breaks.
        field = self.names["f"].replace("\n", "").replace("\\", "")
        escaped = field.replace(",", "\\,").replace("=", "\\=").replace(" ", "\\ ")
        node.post(204, "/write", f"lines {escaped}=5 1", **at)
        assert node.influxql(f"SELECT {influx(field)} FROM lines", db)[0]["values"] == [[0, 5]]


def output(*command, given=None):
    done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    assert done.returncode == 0, (command, done.stderr)
    return done.stdout


def test_copy_reads_the_table_and_the_columns_that_it_names(node):
    with node.connect() as connection:
        for table, value in [("t\\", 2), ('t\\" WHERE v > 1 --', 1)]:
            connection.execute(f'CREATE TABLE {name(table)} (v BIGINT, "a""b" BIGINT, "a""""b" BIGINT, TAGS(k))')
            connection.execute(f"INSERT INTO {name(table)} VALUES ('2024-01-01', 'k', {value}, 3, 4)")
        with connection.cursor().copy(f'COPY {name(table)} (v, "a""""b") TO STDOUT') as copy:
            assert list(copy.rows()) == [("1", "4")]


def test_queries_that_differ_in_quotes_have_different_plans(node):
    with node.connect() as connection:
        connection.execute('CREATE TABLE plans ("a""b" BIGINT, "a""""b" BIGINT, TAGS(k))')
        connection.execute("INSERT INTO plans VALUES ('2024-01-01', 'k', 1, 2)")
        names = [(name('a"b'), 1), (name('a""b'), 2)]
        for item, value in names + [(f"k || {literal(text)}", f"k{text}") for text in ["a'b", "a''b"]]:
            for _ in range(3):
                assert connection.execute(f"SELECT {item} AS x FROM plans").fetchall() == [(value,)], item


def test_tenants_have_no_control_characters(node):
    with node.connect() as connection:
        assert refusal(connection, 'CREATE TENANT "a\nb"') == "42602"


def random_names(binary, node, count, seed):
    draw = random.Random(seed)
    rounds = [Round(node, draw, number) for number in range(count)]
    for one in rounds:
        one.series_tables()
        one.ordinary_tables()
        one.users()
        one.check_contents(one.connection)
        one.protocols()
    metrics = requests.get(f"{node.http}/metrics", headers={"Accept": "text/plain"}).text
    output("promtool", "check", "metrics", given=metrics)
    tenants = [' a"b\\;', '"c"']
    for tenant in tenants:
        rounds[0].connection.execute(f"CREATE TENANT {name(tenant)}")
        with node.connect(dbname=tenant) as connection:
            connection.execute("CREATE TABLE own (v DOUBLE, TAGS(k))")

    ddl = output(node.cli, "-h", "127.0.0.1", "-p", str(node.port), "dump-ddl")
    with started(binary) as other:
        output(other.cli, "-h", "127.0.0.1", "-p", str(other.port), "restore-dump-ddl", "-", given=ddl)
        assert output(other.cli, "-h", "127.0.0.1", "-p", str(other.port), "dump-ddl") == ddl
    with started(binary) as other, other.connect() as connection:
        dump = output("pg_dump", "--no-acl", node.url)
        output("psql", "-X", "-v", "ON_ERROR_STOP=1", other.url, given=dump)
        for one in rounds:
            one.check_contents(connection)
    rounds[0].run("BACKUP ALL TO 'store'")
    with started(binary, f"[stores.store]\nurl = '{node.folder}/store'") as other, other.connect() as connection:
        connection.execute("RESTORE ALL FROM 'store'")
        for one in rounds:
            one.check_user(other)
            one.run("RESTORE DATABASE {db} AS {w} FROM 'store'", None, connection)
            one.run("SELECT count(*) FROM {w}.{v}", [(2,)], connection)


def main(binary, count=4, seed=1):
    with started(binary, "[stores.store]\nurl = 'FOLDER/store'") as node:
        run_tests(globals(), node)
        random_names(binary, node, int(count), int(seed))
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
