"""Restores and dumps bring back policies, alerts, rules and instances, and what affects others waits for RESUME.

    complete.py CNOSDB_BINARY [NODES]
"""

import pathlib
import re
import socket
import subprocess
import sys
import tempfile

from kit import Cluster, records, refused, rows, store_settings, wait_until

sys.path.append(str(pathlib.Path(__file__).parents[1]))
import servers

PLAIN = """
CREATE DATABASE d
CREATE USER ada
GRANT owner TO ada
CREATE TABLE d.air (v DOUBLE, TAGS(k))
INSERT INTO d.air (time, k, v) VALUES (now(), 'a', 50)
CREATE TABLE d.heard (n int PRIMARY KEY)
CREATE TABLE d.closings (n int PRIMARY KEY)
CREATE SOURCE d.listener FROM 'broker' INTO d.heard WITH (topic = t, format = csv)
CREATE PROCEDURE d.closer(id int, config jsonb) LANGUAGE sql AS 'INSERT INTO d.closings VALUES (1) ON CONFLICT DO NOTHING'
SELECT add_job('d.closer', '1 second')
CREATE MATERIALIZED VIEW d.saved WITH (refresh = '1 hour') AS SELECT n FROM d.heard
SET cnosdb.owner = 'ada'
CREATE ALERT d.hot EVERY '1s' AS SELECT k, max(v) AS value FROM d.air GROUP BY k HAVING max(v) > 40
CREATE RULE d.one EVERY '1s' AS PROMQL 'vector(1)'
"""
INSTANCE = """
CREATE ROLE boss LOGIN CREATEROLE CREATEDB CONNECTION LIMIT 9
SET ROLE boss
CREATE ROLE readers
CREATE ROLE north LOGIN IN ROLE readers
CREATE ROLE former LOGIN PASSWORD 'a secret' VALID UNTIL '2020-01-01'
RESET ROLE
ALTER DATABASE shop OWNER TO boss
CREATE DATABASE annex WITH OWNER boss TTL '30d'
ALTER DATABASE annex CONNECTION LIMIT 3
ALTER ROLE north SET search_path = s, public
ALTER DATABASE shop SET timezone = 'Europe/Berlin'
REVOKE TEMPORARY ON DATABASE shop FROM PUBLIC
SET ROLE boss
CREATE SCHEMA s
GRANT USAGE ON SCHEMA s TO readers
CREATE TYPE s.mood AS ENUM ('low', 'high')
CREATE TABLE s.bills (id serial PRIMARY KEY, customer text, mood s.mood, at timestamp DEFAULT now(), total numeric)
CREATE TABLE s.members (name text)
INSERT INTO s.bills (customer) VALUES ('north'), ('south')
INSERT INTO s.members VALUES ('north')
ALTER TABLE s.bills ENABLE ROW LEVEL SECURITY
CREATE POLICY own ON s.bills TO readers USING (EXISTS (SELECT FROM s.members m WHERE m.name = bills.customer))
GRANT SELECT ON s.bills, s.members TO readers WITH GRANT OPTION
GRANT UPDATE (total) ON s.bills TO north
GRANT USAGE ON SEQUENCE s.bills_id_seq TO north
CREATE TABLE s.parts (day date, n int, PRIMARY KEY (day, n)) PARTITION BY RANGE (day)
CREATE TABLE s.parts_2026 PARTITION OF s.parts FOR VALUES FROM ('2026-01-01') TO ('2027-01-01')
CREATE TABLE parts_rest PARTITION OF s.parts DEFAULT
INSERT INTO s.parts VALUES ('2026-02-02', 1), ('2030-01-01', 2)
CREATE TABLE s.readings (time timestamptz NOT NULL, customer text, v float8) WITH (tsdb.hypertable)
INSERT INTO s.readings VALUES (now(), 'north', 1), (now(), 'south', 2)
ALTER TABLE s.readings ENABLE ROW LEVEL SECURITY
CREATE POLICY own ON s.readings USING (customer = current_user)
CREATE TABLE s.ticks (v bigint) USING series
CREATE MATERIALIZED VIEW s.hourly WITH (timescaledb.continuous) AS SELECT time_bucket('1h', time) AS hour, sum(v) FROM s.ticks GROUP BY 1
SELECT add_continuous_aggregate_policy('s.hourly', NULL, '1 hour', '1 day'), add_retention_policy('s.readings', INTERVAL '1 year')
CREATE FUNCTION s.moods(s.mood) RETURNS bigint LANGUAGE sql SECURITY DEFINER AS 'SELECT count(*) FROM s.bills WHERE mood = $1'
REVOKE ALL ON FUNCTION s.moods FROM PUBLIC
CREATE VIEW s.halves WITH (security_barrier) AS SELECT id / 2 AS half FROM s.bills
CREATE MATERIALIZED VIEW s.names AS SELECT name FROM s.members
CREATE ALERT s.any_bill EVERY '1h' AS SELECT count(*) AS value FROM s.members
ALTER DEFAULT PRIVILEGES IN SCHEMA s GRANT SELECT ON TABLES TO readers
ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC
RESET ROLE
SET ROLE readers
GRANT SELECT ON s.members TO former
"""
PAUSED = "SELECT name FROM cluster_schema.problems WHERE detail LIKE '%ALTER SYSTEM RESUME%' AND kind <> 'job' ORDER BY 1"


def run(db, script):
    with db:
        for statement in script.strip().splitlines():
            db.execute(statement)


def notices(db, statement):
    said = []
    db.add_notice_handler(lambda notice: said.append(notice.message_primary))
    db.execute(statement)
    return "\n".join(said)


def output(*command, given=None):
    done = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "ERROR" not in done.stderr, (command, done.stderr[-2000:])
    # A partitioned table gets this option, which has no effect, only from a dump.
    return done.stdout.replace(", timescaledb.columnstore = 'true'", "")


def client(cluster, *arguments, given=None):
    program = pathlib.Path(cluster.binary).with_name("cnosdb-cli")
    return output(program, "-h", "127.0.0.1", "-p", cluster.ports[0], *arguments, given=given)


def pg_tool(cluster, name, *arguments, given=None):
    program = pathlib.Path(servers.postgres_binaries(), name)
    dump = output(program, "-h", "127.0.0.1", "-p", cluster.ports[0], "-U", "root", *arguments, given=given)
    return re.sub(r"(?m)^\\(un)?restrict .*$", "", dump)


def firing(db, database):
    return [one for one in records(db, "SHOW ALERTS") if one["database_name"] == database and one["state"] == "firing"]


def restored_table_keeps_its_policies(cluster):
    with cluster.connect(tenant="shop") as root, cluster.connect(user="north", tenant="shop") as north:
        root.execute("DROP TABLE s.readings")
        for old, new in ("s.bills", "s.copy"), ("s.readings", "s.readings"), ("s.readings", "public.moved"):
            root.execute(f"RESTORE TABLE {old} AS {new} FROM 'archive'")
            root.execute(f"GRANT SELECT ON {new} TO north")
            assert rows(north, f"SELECT customer FROM {new}") == [("north",)], new


def restored_database_has_its_alerts_and_rules(cluster):
    with cluster.connect() as root:
        said = notices(root, "RESTORE DATABASE d AS e FROM 'archive'")
        assert 'alert "hot" of cnosdb.e is paused' in said and re.findall(r'(\w+)" is not restored', said) == ["listener"], said
        copies = [one for one in records(root, "SHOW SCHEDULES") if one["database_name"] == "e" and one["kind"] != "job"]
        assert sorted((one["schedule_name"], one["owner"]) for one in copies) == [("hot", "ada"), ("one", "ada"), ("saved", "root")]
        assert rows(root, PAUSED) == [("hot",)]
        root.execute("DROP DATABASE d")
        root.execute("ALTER SYSTEM RESUME")
        root.execute("INSERT INTO e.air (time, k, v) VALUES (now(), 'b', 60)")
        wait_until(lambda: len(firing(root, "e")) == 2)


def restored_cluster_waits_for_resume(cluster):
    with cluster.connect() as root:
        said = notices(root, "RESTORE ALL FROM 'archive'")
        assert sorted(re.findall(r'(\w+)" of \S+ is paused', said)) == ["any_bill", "hot", "listener"], said
        assert rows(root, PAUSED) == [("any_bill",), ("hot",), ("listener",)]
        root.execute("ALTER SYSTEM RESUME")
        assert rows(root, PAUSED) == []


def dump_restores_instances_and_takes_the_rows_of_sources_and_jobs(original, copy):
    # The first alert that fires creates this table, which must not happen between the two dumps.
    with original.connect() as root:
        wait_until(lambda: rows(root, "SELECT 1 FROM pg_class WHERE relname = 'ALERTS'"))
    definitions = client(original, "dump-ddl")
    client(copy, "restore-dump-ddl", "-", given=definitions)
    for tenant in "cnosdb", "shop":
        dump = pg_tool(original, "pg_dump", "--data-only", tenant)
        pg_tool(copy, "psql", "-Xqv", "ON_ERROR_STOP=1", tenant, given=dump)
    copy.connect(tenant="shop").execute("REFRESH MATERIALIZED VIEW s.names")
    assert pg_tool(copy, "pg_dump", "--create", "shop") == pg_tool(original, "pg_dump", "--create", "shop")
    roles = [pg_tool(one, "pg_dumpall", "--roles-only", "-l", "shop") for one in (original, copy)]
    assert sorted(roles[0].splitlines()) == sorted(roles[1].splitlines()), roles
    steady = lambda text: [line for line in text.splitlines() if "alter_job" not in line and "setval" not in line]
    assert steady(client(copy, "dump-ddl")) == steady(definitions)
    with copy.connect() as root, copy.connect(user="north", tenant="shop") as north:
        assert rows(north, "SELECT customer FROM bills") == [("north",)]
        # Its creator still manages a role.
        copy.connect(user="boss", tenant="shop").execute("ALTER ROLE north CONNECTION LIMIT 5")
        assert rows(root, PAUSED) == [("any_bill",), ("hot",), ("listener",)]
        root.execute("DELETE FROM d.closings; DELETE FROM d.cnosdb_sources")
        root.execute("ALTER SYSTEM RESUME")
        assert rows(root, "SELECT source_name FROM d.cnosdb_sources") == [("listener",)]
        wait_until(lambda: rows(root, "SELECT n FROM d.closings"))
    # It may be run again, also the part of one database.
    client(copy, "restore-dump-ddl", "-", given=client(original, "dump-ddl", "--tenant", "shop"))


def dump_takes_over_no_other_user(original, copy):
    copy.connect().execute("CREATE USER boss WITH granted_admin = true; CREATE USER ada PASSWORD 'of another'")
    for tenant, name in ("annex", "boss"), ("cnosdb", "ada"):
        try:
            client(copy, "restore-dump-ddl", "-", given=client(original, "dump-ddl", "--tenant", tenant))
        except AssertionError as error:
            assert f'"{name}" already exists' in str(error), error
        else:
            raise AssertionError("the dump was restored")
    copy.connect().execute("DROP TENANT annex; DROP TENANT shop; DROP USER boss; DROP USER ada")


def default_tenant_takes_tables_with_their_policies(cluster):
    with cluster.connect(tenant="shop") as root:
        root.execute("ALTER TABLE s.parts DETACH PARTITION parts_rest")
        (backup,) = records(root, "BACKUP DATABASE s TO 'archive'")
    db, restore = cluster.connect(), f"RESTORE DATABASE s FROM 'archive' BACKUP '{backup['backup_name']}'"
    refused(db, restore, "42704")
    db.execute("GRANT member TO boss")
    db.execute(restore)
    assert rows(db, "SELECT relrowsecurity FROM pg_class WHERE oid = 's.bills'::regclass") == [(True,)]


def main(binary, count):
    with tempfile.TemporaryDirectory() as store, socket.socket() as broker:
        # It never listens, so the source only tries to connect.
        broker.bind(("127.0.0.1", 0))
        settings = store_settings(store) + f'[connections.broker]\nurl = "mqtt://127.0.0.1:{broker.getsockname()[1]}"\n'
        with Cluster(binary, count, settings) as original:
            original.connect().execute("CREATE TENANT shop WITH mode = 'postgresql'")
            run(original.connect(), PLAIN)
            run(original.connect(tenant="shop"), INSTANCE)
            wait_until(lambda: rows(original.connect(), "SELECT n FROM d.closings"))
            original.connect().execute("BACKUP ALL TO 'archive'")
            with Cluster(binary, count, settings) as copy:
                dump_restores_instances_and_takes_the_rows_of_sources_and_jobs(original, copy)
            with Cluster(binary, count, settings) as copy:
                dump_takes_over_no_other_user(original, copy)
                restored_cluster_waits_for_resume(copy)
            restored_table_keeps_its_policies(original)
            restored_database_has_its_alerts_and_rules(original)
            default_tenant_takes_tables_with_their_policies(original)
    print("ok")


main(sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else 1)
