"""postgres_fdw, in a PostgreSQL that this program starts: imported tables, remote joins and changes. See ../frameworks.py."""

import pathlib
import sys
from urllib.parse import urlsplit

import psycopg

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
import servers

url = urlsplit(sys.argv[1])
psycopg.connect(sys.argv[1], autocommit=True).execute("""
    CREATE TABLE sites (id int PRIMARY KEY, name varchar(20) NOT NULL);
    CREATE TABLE devices (id bigint PRIMARY KEY, site int REFERENCES sites, price numeric(10, 2) DEFAULT 1, settings jsonb,
                          labels text[], seen timestamptz)""")
with servers.postgres() as near, psycopg.connect(near, autocommit=True) as db:
    for statement in [
        "CREATE EXTENSION postgres_fdw",
        f"CREATE SERVER far FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{url.port}', dbname '{url.path[1:]}')",
        "CREATE USER MAPPING FOR root SERVER far OPTIONS (user 'root')",
        "IMPORT FOREIGN SCHEMA public FROM SERVER far INTO public OPTIONS (import_default 'true')",
        "INSERT INTO sites VALUES (1, 'Berlin'), (2, 'Bonn'), (1, 'again') ON CONFLICT DO NOTHING RETURNING *",
        """INSERT INTO devices (id, site, settings, labels, seen) SELECT i, i % 2 + 1, jsonb_build_object('rate', i), '{a}',
           timestamptz '2026-01-01Z' + i * interval '1 h' FROM generate_series(1, 250) i""",
        "UPDATE devices SET price = price * 1.5 FROM sites WHERE site = sites.id AND name = 'Bonn'",
        # A local table makes it change the rows one by one, by ctid.
        "CREATE TABLE chosen AS SELECT generate_series(1, 5) AS id",
        "UPDATE devices SET price = chosen.id FROM chosen WHERE chosen.id = devices.id",
        "DELETE FROM devices WHERE id IN (SELECT id * 2 FROM chosen)",
        "BEGIN; SAVEPOINT a; DELETE FROM devices; ROLLBACK TO a; COMMIT",
        "ANALYZE devices",
        "SELECT name, count(*), avg(price) FROM devices JOIN sites ON site = sites.id GROUP BY 1 ORDER BY 1",
        "SELECT * FROM devices WHERE settings @> '{\"rate\": 3}' AND 'a' = ANY (labels) FOR UPDATE",
        "SELECT d.id, s FROM devices d LEFT JOIN sites s ON s.id = d.id ORDER BY seen LIMIT 2",
        "TRUNCATE devices",
    ]:
        cursor = db.execute(statement)
        print(cursor.statusmessage, cursor.description and cursor.fetchall())
