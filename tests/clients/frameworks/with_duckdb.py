"""DuckDB's PostgreSQL scanner: ATTACH, definitions, scans and changes. See ../frameworks.py."""

import pathlib
import sys

import duckdb
import duckdb_extension_postgres_scanner as scanner

db = duckdb.connect(config={"autoinstall_known_extensions": False, "extension_directory": sys.argv[2]})
db.load_extension(str(next(pathlib.Path(scanner.__file__).parent.rglob("*.duckdb_extension"))))
db.execute(f"ATTACH '{sys.argv[1]}' AS far (TYPE postgres)")
for statement in [
    """CALL postgres_execute('far', $$CREATE TYPE state AS ENUM ('new', 'running');
       CREATE TABLE sites (id serial PRIMARY KEY, state state, settings jsonb, factor numeric);
       INSERT INTO sites (state, settings, factor) VALUES ('new', '{"a": 1}', 1.5), ('running', NULL, NULL)$$)""",
    "CALL pg_clear_cache()",
    """CREATE TABLE far.devices (id int PRIMARY KEY, site int, name text NOT NULL, price decimal(10, 2), seen timestamp,
       period interval, labels text[], token uuid, firmware blob, ratio real)""",
    """INSERT INTO far.devices SELECT i, i % 2 + 1, 'd' || i, i / 4, TIMESTAMP '2026-01-01' + to_hours(i), to_minutes(i),
       ['a', NULL], md5(i::text)::uuid, '\\x00'::blob, i / 2 FROM range(3000) t(i)""",
    "ALTER TABLE far.devices ADD COLUMN bought date",
    "CREATE INDEX by_site ON far.devices (site)",
    "UPDATE far.devices SET bought = seen::date, price = price * 2 WHERE id % 7 = 0",
    "DELETE FROM far.devices WHERE id > 2900",
    "CREATE TABLE far.totals AS SELECT site, sum(price) AS price FROM far.devices GROUP BY ALL",
    "SELECT name, column_names, column_types FROM (SHOW ALL TABLES) ORDER BY ALL",
    "FROM far.devices WHERE name IN ('d7', 'd8') AND seen > '2026-01-01' ORDER BY id",
    "FROM far.sites JOIN far.totals ON site = id ORDER BY id",
    "CALL postgres_execute('far', 'ANALYZE devices')",
    "CALL pg_clear_cache()",
    "SET pg_pages_per_task = 2",
    "SELECT count(*), count(DISTINCT id), max(bought) FROM far.devices",
    "FROM postgres_query('far', 'SELECT site, count(*), max(price) FROM devices GROUP BY 1 ORDER BY 1')",
    "DROP TABLE far.totals",
]:
    print(db.execute(statement).fetchall())
