"""The clients that Python drives. Each yields the steps that it has passed: see ../matrix.py."""

import asyncio
import io
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from urllib.parse import urlsplit

TABLE, URL, POSTGRES = sys.argv[1:]
PORT = urlsplit(URL).port
START = datetime(2026, 1, 1, tzinfo=timezone.utc)
NAMES = ["time", "host", "v", "n"]
TYPES = ["timestamptz", "text", "float8", "int8"]
OIDS = [1184, 25, 701, 20]
ROWS = [(START + timedelta(seconds=i), f"h{i % 2}", i / 2, i) for i in range(100)]
CREATE = f"CREATE TABLE {TABLE} (time timestamptz, host text NOT NULL, v float8, n bigint, PRIMARY KEY (time, host))"
INSERT = f"INSERT INTO {TABLE} VALUES (%s, %s, %s, %s)"
QUERY = f"SELECT * FROM {TABLE} WHERE host = %s AND time >= %s ORDER BY time"
ARGUMENTS, FOUND = ("h1", ROWS[96][0]), [ROWS[97], ROWS[99]]
DESCRIBE = """d da dA dAc dAf dAo dAp db dc dconfig dC dd dD ddp dE des det deu dew df dfa dfn dfp dft dfw dF dFd dFp dFt
    dg di dl dL dm dn do dO dp dP dPi dPt drds dRp dRs ds dt dT du dv dx dX dy l""".split()


def same(found, wanted):
    assert found == wanted, f"{found!r} is not {wanted!r}"


def tuples(rows):
    return [tuple(row) for row in rows]


def csv(rows):
    return "".join(",".join(map(str, row)) + "\n" for row in rows)


def psql():
    def run(script):
        done = subprocess.run(["psql", "-XAq", "-P", "pager=off", URL], input=script, text=True, capture_output=True)
        assert not done.returncode and "error" not in done.stderr.lower(), done.stderr
        return done.stdout

    assert "root" in run("SELECT current_user")
    yield "connect"
    run(f"{CREATE}; CREATE VIEW psql_view AS SELECT v FROM psql")
    yield "create"
    run(f"\\copy psql FROM stdin csv\n{csv(ROWS)}\\.\n")
    yield "load"
    same(run("\\t\n\\set FETCH_COUNT 7\nSELECT n FROM psql ORDER BY time;").split(), [str(i) for i in range(100)])
    yield "query"
    # \dF+ prints 29 configurations, each by a query.
    run("".join(f"\\{name}\n\\{name}+ {'simple' if name == 'dF' else ''}\n" for name in DESCRIBE))
    for command, line in {
        "\\d psql": 'psql_pkey" PRIMARY KEY, btree ("time", host)',
        "\\d+ psql": "host|text||not null||extended",
        "\\d+ psql_view": "v|double precision",
        "\\d psql_pkey": "host|text|yes|host",
        "\\d pg_am": "amname|name",
        "\\dt+": "public|psql|table|root|permanent|heap|",
        "\\df abs": "pg_catalog|abs|bigint|bigint|func",
        "\\sv psql_view": "CREATE OR REPLACE VIEW public.psql_view AS",
        "SELECT v FROM psql \\gdesc": "v|double precision",
        "CREATE TEMP TABLE scratch (a int NOT NULL);\n\\d scratch": "a|integer||not null",
        "CREATE ROLE psql_role; GRANT SELECT ON psql TO psql_role;\n\\z psql": "psql_role=r/root",
    }.items():
        text = run("\\pset format aligned\n" * (command == "\\d psql") + command)
        assert line in text, f"{command}: {text}"
    yield "reflect"


def dbapi(db, copy):
    """The steps that all drivers of Python's database API share."""
    yield "connect"
    cursor = db.cursor()
    cursor.execute(CREATE)
    db.commit()
    yield "create"
    cursor.executemany(INSERT, ROWS[:10])
    copy(cursor, ROWS[10:])
    db.commit()
    yield "load"
    cursor.execute(QUERY, ARGUMENTS)
    same(tuples(cursor.fetchall()), FOUND)
    yield "query"
    same([(column[0], column[1]) for column in cursor.description], list(zip(NAMES, OIDS)))
    cursor.execute("SELECT udt_name FROM information_schema.columns WHERE table_name = %s ORDER BY ordinal_position", (TABLE,))
    same([row[0] for row in cursor.fetchall()], TYPES)


def psycopg2():
    import psycopg2.extras

    db = psycopg2.connect(URL)
    yield from dbapi(db, lambda cursor, rows: cursor.copy_from(io.StringIO(csv(rows)), TABLE, sep=","))
    same(psycopg2.extras.register_composite(TABLE, db).atttypes, OIDS)
    yield "reflect"


def psycopg3():
    import psycopg
    from psycopg.types.composite import CompositeInfo

    def copy(cursor, rows):
        with cursor.copy(f"COPY {TABLE} FROM STDIN (FORMAT binary)") as stream:
            stream.set_types(TYPES)
            for row in rows:
                stream.write_row(row)

    db = psycopg.connect(URL)
    yield from dbapi(db, copy)
    same(psycopg.types.TypeInfo.fetch(db, "int8").array_oid, 1016)
    same(list(CompositeInfo.fetch(db, TABLE).field_types), OIDS)
    yield "reflect"


def pg8000():
    import pg8000

    db = pg8000.connect("root", host="127.0.0.1", port=PORT, database="cnosdb")
    yield from dbapi(db, lambda cursor, rows: cursor.execute(f"COPY {TABLE} FROM STDIN CSV", stream=io.StringIO(csv(rows))))
    yield "reflect"


def asyncpg():
    import asyncpg

    wait = asyncio.new_event_loop().run_until_complete
    db = wait(asyncpg.connect(URL))
    yield "connect"
    wait(db.execute(CREATE))
    yield "create"
    wait(db.executemany(INSERT % ("$1", "$2", "$3", "$4"), ROWS[:10]))
    wait(db.copy_records_to_table(TABLE, records=ROWS[10:]))
    yield "load"
    statement = wait(db.prepare(QUERY % ("$1", "$2")))
    same(tuples(wait(statement.fetch(*ARGUMENTS))), FOUND)
    yield "query"
    same([column.type.name for column in statement.get_attributes()], TYPES)
    # The driver looks the type of this array up in the catalog.
    same(wait(db.fetchval("SELECT conkey FROM pg_constraint WHERE conname = $1", "asyncpg_pkey")), [1, 2])
    yield "reflect"


def engine():
    import sqlalchemy

    made = sqlalchemy.create_engine(URL.replace("://", "+psycopg://"))
    made.connect().close()
    return made


def sqlalchemy():
    import sqlalchemy as sa
    from sqlalchemy import orm

    class Reading(orm.declarative_base()):
        __tablename__ = TABLE
        time = sa.Column(sa.DateTime(timezone=True), primary_key=True)
        host = sa.Column(sa.Text, primary_key=True)
        v = sa.Column(sa.Double)
        n = sa.Column(sa.BigInteger, server_default=sa.text("7"))

    db = engine()
    yield "connect"
    Reading.metadata.create_all(db)
    Reading.metadata.create_all(db)
    yield "create"
    with orm.Session(db) as session:
        extra = Reading(time=START, host="extra")
        session.add_all([extra, *(Reading(**dict(zip(NAMES, row))) for row in ROWS)])
        session.commit()
        same(extra.n, 7)
        extra.v = 1
        session.commit()
        session.delete(extra)
        session.commit()
        yield "load"
        found = session.scalars(sa.select(Reading).where(Reading.host == "h1", Reading.n > 95).order_by(Reading.time))
        same([(row.time, row.host, row.v, row.n) for row in found], FOUND)
    yield "query"
    with db.connect() as connection:
        reflected = sa.MetaData()
        reflected.reflect(connection, views=True)
        table = reflected.tables[TABLE]
        same([str(column.type) for column in table.c], ["TIMESTAMP", "TEXT", "DOUBLE PRECISION", "BIGINT"])
        same([column.name for column in table.primary_key], NAMES[:2])
        same(table.c.n.server_default.arg.text, "7")
        connection.exec_driver_sql("CREATE TEMP TABLE scratch (a int)")
        same(sa.inspect(connection).get_temp_table_names(), ["scratch"])
    yield "reflect"


def pandas():
    import pandas

    db, frame = engine(), pandas.DataFrame(ROWS, columns=NAMES)
    yield "connect"
    frame[:3].to_sql(TABLE, db, index=False)
    yield "create"
    frame[:10].to_sql(TABLE, db, index=False, if_exists="replace")
    frame[10:].to_sql(TABLE, db, index=False, if_exists="append", method="multi")
    yield "load"
    same(tuples(pandas.read_sql(QUERY, db, params=ARGUMENTS).values), FOUND)
    yield "query"
    same(tuples(pandas.read_sql_table(TABLE, db).sort_values("n").values), ROWS)
    yield "reflect"


def adbc():
    import pyarrow
    from adbc_driver_postgresql.dbapi import connect

    table = pyarrow.table(dict(zip(NAMES, map(list, zip(*ROWS)))))
    # The driver lists schemas only if pg_database has the name that it connected by.
    name = "cnosdb" if URL == POSTGRES else "public"
    with connect(URL.replace("/cnosdb", f"/{name}")) as db, db.cursor() as cursor:
        yield "connect"
        cursor.adbc_ingest(TABLE, table[:10], mode="create")
        db.commit()
        yield "create"
        cursor.adbc_ingest(TABLE, table[10:], mode="append")
        db.commit()
        yield "load"
        cursor.execute(QUERY % ("$1", "$2"), ARGUMENTS)
        same(cursor.fetchall(), FOUND)
        cursor.execute(f"SELECT * FROM {TABLE} ORDER BY time")
        same(cursor.fetch_arrow_table().to_pylist(), table.to_pylist())
        yield "query"
        same(db.adbc_get_table_schema(TABLE).types, table.schema.types)
        [found] = db.adbc_get_objects(catalog_filter=name, db_schema_filter="public", table_name_filter=TABLE).read_all().to_pylist()
        columns = found["catalog_db_schemas"][0]["db_schema_tables"][0]["table_columns"]
        same([column["column_name"] for column in columns], NAMES)
        yield "reflect"


def odbc():
    import pyodbc

    def naive(rows):
        return [(time.replace(tzinfo=None), *rest) for time, *rest in rows]

    db = pyodbc.connect(f"Driver=PostgreSQL Unicode;Server=127.0.0.1;Port={PORT};Database=cnosdb;Uid=root;CommLog=0")
    yield "connect"
    cursor = db.execute(CREATE)
    db.commit()
    yield "create"
    cursor.executemany(INSERT.replace("%s", "?"), naive(ROWS))
    db.commit()
    yield "load"
    same(tuples(cursor.execute(QUERY.replace("%s", "?"), ARGUMENTS)), naive(FOUND))
    yield "query"
    same([row.table_type for row in cursor.tables(TABLE)], ["TABLE"])
    same([row.type_name for row in cursor.columns(TABLE)], TYPES)
    same([row.column_name for row in cursor.primaryKeys(TABLE)], NAMES[:2])
    same([row.column_name for row in cursor.statistics(TABLE)], NAMES[:2])
    same(cursor.foreignKeys(TABLE).fetchall(), [])
    yield "reflect"


def postgres_fdw():
    import psycopg

    psycopg.connect(URL, autocommit=True).execute(CREATE)
    psycopg.connect(POSTGRES, autocommit=True).execute(f"CREATE DATABASE fdw_{PORT}")
    db = psycopg.connect(POSTGRES, dbname=f"fdw_{PORT}", autocommit=True)
    db.execute(f"""CREATE EXTENSION postgres_fdw;
        CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw
            OPTIONS (host '127.0.0.1', port '{PORT}', dbname 'cnosdb', batch_size '30');
        CREATE USER MAPPING FOR root SERVER far OPTIONS (user 'root');
        CREATE FOREIGN TABLE names (nspname name) SERVER far OPTIONS (schema_name 'pg_catalog', table_name 'pg_namespace')""")
    assert ("public",) in db.execute("TABLE names").fetchall()
    yield "connect"
    db.execute(f"IMPORT FOREIGN SCHEMA public LIMIT TO ({TABLE}) FROM SERVER far INTO public")
    yield "create"
    db.execute(f"INSERT INTO {TABLE} SELECT %s + i * interval '1 s', 'h' || i %% 2, i, i FROM generate_series(0, 100) i", (START,))
    same(db.execute(f"UPDATE {TABLE} SET v = v / 2").rowcount, 101)
    same(db.execute(f"DELETE FROM {TABLE} WHERE n = 100").rowcount, 1)
    yield "load"
    same(db.execute(QUERY, ARGUMENTS).fetchall(), FOUND)
    same(db.execute(f"SELECT host, sum(v) FROM {TABLE} GROUP BY 1 ORDER BY 1").fetchall(), [("h0", 1225), ("h1", 1250)])
    same(db.execute(f"SELECT count(*) FROM {TABLE} a JOIN {TABLE} b USING (n) WHERE a.n IN (1, 2)").fetchall(), [(2,)])
    yield "query"
    columns = db.execute(f"SELECT atttypid, attnotnull FROM pg_attribute WHERE attrelid = '{TABLE}'::regclass AND attnum > 0 ORDER BY attnum")
    same(columns.fetchall(), list(zip(OIDS, [True, True, False, False])))
    yield "reflect"


for step in globals()[TABLE]():
    print(step, flush=True)
