"""pg_dump of CnosDB is restored into CnosDB and into PostgreSQL, and PostgreSQL's dump of that into CnosDB again.

    dump.py URL
"""

import subprocess
import sys
import tempfile

from servers import postgres

ROLES = 'CREATE ROLE reader; CREATE ROLE "Writer 1";'
# The view `a_first` sorts before the view that it reads.
SOURCE = r"""
CREATE DATABASE plant WITH SHARD 2;
CREATE TABLE plant."Air 1" (v DOUBLE, n BIGINT NOT NULL DEFAULT 7, big BIGINT UNSIGNED, ok BOOLEAN, s STRING, TAGS(host, "Hall"));
INSERT INTO plant."Air 1" VALUES
  ('2020-01-01 00:00:00.000001Z', 'a', '', 'NaN', -9223372036854775808, 18446744073709551615, true, E'é\t\\.\n"'''),
  ('2026-01-01 00:00Z', 'a', 'x', 1e-300, 1, NULL, NULL, ''), ('2026-01-01 00:00Z', 'b', 'x', NULL, 2, 0, false, NULL);
CREATE TABLE orders (customer TEXT, time TIMESTAMPTZ DEFAULT now()) USING series;
INSERT INTO orders VALUES ('a', '2026-01-01 00:00Z'), ('a', '2026-01-01 00:00Z');
CREATE TABLE nothing (v DOUBLE, CONSTRAINT own_name PRIMARY KEY (time)) USING series;
CREATE VIEW plant.sums (name, total) AS SELECT host, count(*) FROM plant."Air 1" GROUP BY host;
CREATE VIEW plant.a_first AS SELECT * FROM plant.sums WHERE total > 1;
GRANT READ ON TABLE orders TO reader;
GRANT WRITE ON DATABASE plant TO "Writer 1";
"""
CONTENTS = """
COPY (SELECT * FROM plant."Air 1" ORDER BY n) TO STDOUT;
TABLE orders; TABLE nothing; TABLE plant.a_first;
SELECT table_name, column_name, data_type, column_default FROM information_schema.columns
  WHERE table_schema IN ('plant', 'public') ORDER BY 1, ordinal_position;
SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid >= 16384 ORDER BY 1;
SELECT relname, relacl FROM pg_class WHERE oid >= 16384 AND relkind = 'r' ORDER BY 1;
SELECT relname, reloptions FROM pg_class WHERE relkind = 'm';
"""


def run(*command, given=b""):
    done = subprocess.run(command, input=given, capture_output=True)
    assert done.returncode == 0 and b"WARNING" not in done.stderr, f"{command}: {done.stderr.decode()}"
    return done.stdout


def psql(url, script, *options):
    return run("psql", "-XAq", "-v", "ON_ERROR_STOP=1", *options, "-f", "-", url, given=script.encode()).decode()


def refused(url, script, why):
    done = subprocess.run(["psql", "-Xq", "-v", "ON_ERROR_STOP=1", url], input=script, capture_output=True)
    assert done.returncode != 0 and why in done.stderr, done.stderr


def tenant(name):
    psql(sys.argv[1], f"CREATE TENANT {name}")
    url = sys.argv[1].replace("/cnosdb", f"/{name}")
    psql(url, f"CREATE DATABASE IF NOT EXISTS public; {ROLES}")
    return url


def check(url, wanted):
    found = psql(url, CONTENTS)
    assert found == wanted, f"{url} has\n{found}\ninstead of\n{wanted}"


source = tenant("source")
psql(source, SOURCE)
wanted = psql(source, CONTENTS)
with postgres() as theirs:
    psql(theirs, ROLES)
    psql(theirs, run("pg_dump", source).decode())
    check(theirs, wanted)
    back = tenant("back")
    psql(back, run("pg_dump", "--column-inserts", theirs).decode(), "--single-transaction")
    check(back, wanted)
    psql(theirs, run("pg_dump", "--clean", source).decode())
    check(theirs, wanted)
    psql(back, run("pg_dump", "--clean", theirs).decode())
    check(back, wanted)
    # With --create a tenant becomes a database of PostgreSQL, and the other way round.
    psql(theirs, run("pg_dump", "--create", source).decode())
    created = theirs.replace("/cnosdb", "/source")
    check(created, wanted)
    psql(theirs, "ALTER DATABASE source RENAME TO created")
    script = run("pg_dump", "--create", "--clean", "--if-exists", "--no-privileges", theirs.replace("/cnosdb", "/created"))
    psql(sys.argv[1], script.decode())
    assert psql(sys.argv[1].replace("/cnosdb", "/created"), "TABLE orders") == psql(source, "TABLE orders")
    refused(sys.argv[1], script, b"DROP TENANT")
# What PostgreSQL cannot hold: nanoseconds, and NULL in a key.
psql(source, """INSERT INTO plant."Air 1" (time, n) VALUES (1, 3), (2, 4)""")
# A view can have a `ttl` only if its table has the tags that it groups by.
psql(source, """CREATE MATERIALIZED VIEW plant.daily WITH (ttl = '10y') AS
  SELECT time_bucket('1 day', time) AS day, host, max(v) FROM plant."Air 1" GROUP BY 1, 2""")
wanted = psql(source, CONTENTS)
psql(source, "CREATE TABLE left_out (v DOUBLE) USING series")
copy = tenant("restored")
run("pg_restore", "--exit-on-error", "-d", copy, given=run("pg_dump", "--format=custom", "--exclude-table=left_*", source))
check(copy, wanted)
with tempfile.TemporaryDirectory() as folder:
    run("pg_dump", "--format=directory", "--jobs=2", "--exclude-table=left_*", "-f", f"{folder}/dump", source)
    for url in (copy, tenant("empty")):
        run("pg_restore", "--exit-on-error", "--clean", "--if-exists", "--jobs=2", "-d", url, f"{folder}/dump")
        check(url, wanted)
# A restore does not drop what is not in the dump.
psql(copy, "CREATE TABLE plant.newer (v DOUBLE) USING series")
refused(copy, run("pg_dump", "--clean", "--if-exists", source), b"newer")
psql(copy, "TABLE plant.newer")
# pg_dump writes a view of a materialized view in two steps.
psql(source, "CREATE VIEW plant.days AS SELECT DISTINCT day FROM plant.daily ORDER BY 1")
viewed = tenant("viewed")
psql(viewed, run("pg_dump", source).decode())
assert psql(viewed, "TABLE plant.days") == psql(source, "TABLE plant.days")
print("ok")
