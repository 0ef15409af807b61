"""psql and pg_dump say of ordinary tables what they say on PostgreSQL, and both kinds of backup restore them.

    ordinary_dump.py URL
"""

import re
import sys

from frameworks import contents, psql, run, same, tenant
from servers import postgres

# `Device` and `site` refer to each other.
SOURCE = r"""
CREATE TABLE site (id serial PRIMARY KEY, code varchar(8) NOT NULL UNIQUE, kind text DEFAULT 'it''s', main bigint);
CREATE TABLE "Device" (
  id bigint GENERATED ALWAYS AS IDENTITY (START WITH 100) PRIMARY KEY, site integer REFERENCES site ON DELETE CASCADE,
  price numeric(8,2) DEFAULT 1.5, "order" smallint CHECK ("order" >= 0), tag char(3), day date DEFAULT '2026-01-01',
  options jsonb, token uuid, sizes integer[], note text, raw bytea, span interval, clock time, seen timestamp);
ALTER TABLE site ADD FOREIGN KEY (main) REFERENCES "Device" DEFERRABLE INITIALLY DEFERRED;
CREATE INDEX by_price ON "Device" (price DESC, site) WHERE site > 0;
CREATE UNIQUE INDEX by_note ON "Device" (lower(note));
CREATE SEQUENCE tickets INCREMENT BY -2 CYCLE;
CREATE TABLE event (id integer PRIMARY KEY, time timestamptz);
CREATE TABLE nothing (a bigint, b text) USING heap;
INSERT INTO site (code) VALUES ('north'), ('south');
INSERT INTO "Device" (site, tag, options, token, sizes, note, raw, span, clock, seen)
  VALUES (1, 'abc', '{"a": [1]}', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{1,NULL}', E'é\t\\.\n', '\x00ff', '1 day 2 hours', '12:30', '2026-01-01 12:00');
UPDATE site SET main = 100 WHERE id = 1;
INSERT INTO event VALUES (1, NULL), (2, '2026-01-01 00:00Z');
SELECT setval('site_id_seq', 40), setval('"Device_id_seq"', 200), setval('tickets', -7, false);
"""
DESCRIBE = ["d", "di", "ds", "dt", "d site", 'd "Device"', "d by_price", "d site_pkey", "d tickets", "d site_id_seq", 'd "Device_id_seq"']


def dump(url):
    """Returns pg_dump's lines. Ours names the kind of a table with a `time`, and rows come in another order."""
    text = re.sub(r"(?m)^(--.*|\\(un)?restrict .*|.*search_path.*|ALTER SCHEMA .*)?\n", "", run("pg_dump", url))
    text = text.replace(" /* cnosdb.table = USING heap */", "")
    return re.sub(r"(?m)(^\d.*\n)+", lambda rows: "".join(sorted(rows[0].splitlines(True))), text.replace("public.", ""))


ours = tenant(sys.argv[1], "ordinary")
with postgres() as theirs:
    for url in ours, theirs:
        psql(url, SOURCE)
    for command in DESCRIBE:
        same(f"\\{command}", *(run("psql", "-Xc", f"\\{command}", url) for url in [ours, theirs]))
    same("pg_dump", dump(ours), dump(theirs))

psql(ours, 'CREATE VIEW places AS SELECT code, note FROM ordinary.public.site JOIN "Device" d ON d.site = site.id')
wanted = contents(ours)
copy = tenant(sys.argv[1], "restored")
psql(copy, run("pg_dump", ours))
same("the restored dump", contents(copy), wanted)
assert psql(copy, "SELECT code FROM places; INSERT INTO site (code) VALUES ('east') RETURNING id") == "north\n41\n"

# The way of docs/operate/backup.md: files of rows, and the definitions.
TABLES = {"site": "site", "device": '"Device"', "event": "event"}
psql(ours, "".join(f"COPY INTO '{file}.parquet' FROM {table};" for file, table in TABLES.items()))
lines = psql(ours, "SHOW DDL FOR TENANT ordinary").splitlines()
lines = [line for line in lines[lines.index("\\change_tenant ordinary") :] if not line.startswith("\\")]
keys = [line for line in lines if "FOREIGN KEY" in line]
loads = [f"COPY INTO {table} FROM '{file}.parquet'" for file, table in TABLES.items()]
psql(ours, 'DROP VIEW places; DROP TABLE site, "Device", event, nothing; DROP SEQUENCE tickets')
psql(ours, ";".join([*(line for line in lines if line not in keys), *loads, *keys]))
same("the restored definitions and files", contents(ours), wanted)
# Running the definitions again sets no sequence back.
psql(ours, "SELECT setval('site_id_seq', 50);" + ";".join(lines))
assert psql(ours, "SELECT nextval('site_id_seq')") == "51\n"
print("ok")
