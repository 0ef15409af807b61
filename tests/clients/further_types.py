"""Ranges, exclusion constraints, domains, composite types, text search and the small extensions, beside PostgreSQL.

Usage: further_types.py BINARY [NODES]
"""

import contextlib
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import psycopg
import servers
from addresses_and_spellings import answer, copied
from clusters import Cluster
from node import refusal
from psycopg.types.range import DateRange, Int4Range, NumericRange, TimestamptzRange
from text_search import random_searches_give_the_answers_of_postgresql

LINES = [line for line in Path(__file__).with_suffix(".sql").read_text().splitlines() if line[:2] not in ("", "--")]
OPTIONS = {"options": "-c timezone=Europe/Berlin", "prepare_threshold": None}
TABLES = ["spans", "stays", "shifts", "people", "orders", "diary", "probes", "samples", "notes"]
#: Each fails, also in a restored database.
VIOLATIONS = [
    "INSERT INTO stays VALUES (99, 2, '(,)')",
    "UPDATE shifts SET is_off = false",
    "INSERT INTO people VALUES ('ALICE')",
    "UPDATE orders SET b = -1",
    "UPDATE diary SET g = 'sad'",
    "UPDATE samples SET s = 'a'",
    "INSERT INTO evens VALUES (1)",
]
DAY = datetime(2026, 1, 5, tzinfo=UTC)
WITH_PARAMETERS = [
    ("SELECT k FROM spans WHERE i = %b ORDER BY k", [Int4Range(8, 9, "(]")]),
    ("SELECT k FROM spans WHERE n && %b ORDER BY k", [NumericRange(Decimal("9.5"), None)]),
    ("SELECT k FROM stays WHERE during && %b ORDER BY k", [TimestamptzRange(DAY, DAY, "[]")]),
    ("SELECT k FROM stays WHERE during @> %b AND during && tstzrange(%s, NULL) ORDER BY k", [DAY, "2026-01-01"]),
    ("UPDATE stays SET days = %b WHERE k = 2 RETURNING days", [DateRange(None, date(1999, 1, 1))]),
    ("SELECT name FROM people WHERE name = %s", ["ALICE"]),
    ("SELECT name FROM people WHERE name = %s", ["bob"]),
    ("SELECT name FROM people WHERE name = %b", ["bob"]),
    ("SELECT name FROM people WHERE name = ANY (%b)", [["bob", "alice"]]),
    ("SELECT name FROM people WHERE name = ANY (%t)", [["bob"]]),
    ("UPDATE people SET team = team WHERE name = %b RETURNING name", ["bob"]),
    ("UPDATE people SET team = team WHERE name = %b RETURNING name", ["Bob"]),
    ("UPDATE people SET team = team WHERE name = %t RETURNING name", ["bob"]),
    ("SELECT name FROM people WHERE tags @> %s", ["a=>1"]),
]
NAMESAKES = [
    "CREATE SCHEMA west; CREATE DOMAIN west.size AS text; CREATE TYPE west.spot AS (y text, x text)",
    "CREATE SCHEMA east; CREATE DOMAIN east.size AS int CHECK (VALUE > 0); CREATE TYPE east.spot AS (x int, y int)",
    "SET search_path = east",
    "CREATE TABLE boxes (k int, s size, label text DEFAULT '05'::size) PARTITION BY LIST (k)",
    "CREATE FUNCTION shown(s size) RETURNS text LANGUAGE sql AS 'SELECT s::text'",
    "CREATE FUNCTION across(s spot) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN s.x; END'",
    "CREATE TYPE west.gauge AS (n int, m int)",
    "CREATE FUNCTION measured() RETURNS west.gauge LANGUAGE sql AS 'SELECT 1, 2'",
    "SET search_path = west",
    "SELECT east.shown('05'), east.across('(1,2)'), n FROM east.measured()",
    "SELECT east.shown('-1')",
    "CREATE TABLE crates (LIKE east.boxes)",
    "INSERT INTO crates VALUES (1, '-1')",
    "CREATE TABLE rest PARTITION OF east.boxes DEFAULT",
    "INSERT INTO east.boxes VALUES (1, 1) RETURNING label",
    "ALTER TABLE east.boxes DETACH PARTITION rest",
    "INSERT INTO rest VALUES (1, '-1')",
    "RESET search_path",
]
FIRST_OWN_OID = 16_000


def shown(db, *arguments, **options):
    """Returns an answer without the OIDs that each server chooses for itself."""
    columns = answer(db, *arguments, **options)
    return [(min(one[0], FIRST_OWN_OID), one[1]) if isinstance(one, tuple) else one for one in columns]


def observed(db, is_cnosdb):
    for line in LINES:
        yield line, shown(db, line)
        if line.startswith("SELECT"):
            yield line, shown(db, line, binary=True)
        if line.startswith("CREATE TABLE samples") and is_cnosdb:
            db.execute("SELECT create_hypertable('samples', 'time')")
    for statement, parameters in WITH_PARAMETERS * 2:
        yield statement, shown(db, statement, parameters)


def state(db):
    for table in TABLES:
        yield table, sorted(copied(db, f"COPY {table} TO STDOUT").splitlines())
    for statement in VIOLATIONS:
        yield statement, answer(db, statement)


def assert_same(found, expected):
    wrong = {
        f"{statement[:90]}, column {at}:\n  {str(ours)[:300]}, not\n  {str(theirs)[:300]}": None
        for (statement, own), (_, other) in zip(found, expected, strict=True)
        for at, (ours, theirs) in enumerate(zip(own, other, strict=True) if len(own) == len(other) else [(own, other)])
        if ours != theirs
    }
    assert not wrong, "\n".join(wrong)


def address(db):
    return f"host={db.info.host} port={db.info.port} user={db.info.user} dbname={db.info.dbname}"


def move(source, target):
    programs = servers.postgres_binaries()
    dump = subprocess.check_output([f"{programs}/pg_dump", "--no-owner", address(source)])
    restore = [f"{programs}/psql", "-qX", "-v", "ON_ERROR_STOP=1", address(target)]
    subprocess.run(restore, input=dump, stdout=subprocess.DEVNULL, check=True)


def binary_copy_reads_the_rows_of_postgresql(db, judge):
    for table in "spans", "stays", "people", "samples", "notes":
        db.execute(f"DELETE FROM {table}")
        with db.cursor().copy(f"COPY {table} FROM STDIN (FORMAT binary)") as copy:
            copy.write(copied(judge, f"COPY {table} TO STDOUT (FORMAT binary)"))
    assert_same(state(db), state(judge))


def dumps_move_there_and_back(db, judge, node, url):
    db.execute("CREATE DATABASE back")
    judge.execute("CREATE DATABASE there")
    with psycopg.connect(url, dbname="there", autocommit=True, **OPTIONS) as there:
        back = node.connect(dbname="back", **OPTIONS)
        for source, target in (db, there), (there, back):
            move(source, target)
            assert_same(state(target), state(judge))


def a_backup_restores_types_and_constraints(db, judge):
    db.execute("BACKUP DATABASE public TO 'backups/'")
    db.execute("RESTORE DATABASE public AS restored FROM 'backups/'")
    db.execute("SET search_path = restored")
    assert_same(state(db), state(judge))
    db.execute("RESET search_path")


def a_type_is_not_taken_for_one_of_another_schema(db, judge):
    def answers(one):
        return [(statement, shown(one, statement)) for statement in NAMESAKES]

    assert_same(answers(db), answers(judge))
    assert answer(db, "CREATE FUNCTION west.f(east.size) RETURNS int LANGUAGE sql AS 'SELECT 1'") == ["0A000"]
    assert answer(db, "CREATE DOMAIN more AS numeric CHECK (VALUE > 1::amount)") == ["0A000"]


def records_and_filled_gaps_compare_values_and_not_their_texts(db):
    rows = "(VALUES (0, 'a'::citext, int4range(10, 11)), (1, 'A', int4range(9, 11))) AS t (k, c, r)"
    db.execute("CREATE TYPE level AS ENUM ('low', 'high'); CREATE TYPE mark AS (l level, n int)")
    db.execute("CREATE TABLE marks (k int PRIMARY KEY, m mark); INSERT INTO marks VALUES (0, '(high,1)'), (1, '(low,1)')")
    for query, expected in [
        ("SELECT k FROM marks ORDER BY m", [(1,), (0,)]),
        ("SELECT k FROM (SELECT * FROM marks) s WHERE m > '(low,1)'", [(0,)]),
        ("SELECT k FROM marks WHERE m > ROW('low', 1)::mark", [(0,)]),
        ("SELECT k FROM marks WHERE m > ROW('low'::level, 1)", [(0,)]),
        (f"SELECT count(DISTINCT ROW(c, 1)) FROM {rows}", [(1,)]),
        (f"SELECT k FROM {rows} ORDER BY ROW(r, k)", [(1,), (0,)]),
        (f"SELECT k FROM {rows} WHERE c = ANY (ARRAY['A'])", [(1,)]),
        (f"SELECT count(*) FROM {rows} GROUP BY time_bucket_gapfill(1, k, 0, 2), c", [(1,), (1,)]),
        ("SELECT to_jsonb(t)::text FROM (SELECT 'a=>1'::hstore AS h) AS t", [('{"h": {"a": "1"}}',)]),
    ]:
        assert db.execute(query).fetchall() == expected, query


def a_long_chain_of_words_is_read_once(db):
    with db.transaction():
        db.execute("SET LOCAL statement_timeout = '30s'")
        assert db.execute("SELECT strip(to_tsvector('simple', repeat('a_', 100000)))::text").fetchone() == ("'a'",)


def only_citext_itself_takes_the_type_of_its_place(db):
    db.execute('PREPARE folded (public."citext") AS SELECT $1 = \'a\'::citext')
    assert db.execute("EXECUTE folded ('A')").fetchone() == (True,)
    assert refusal(db, "PREPARE other (no_citext) AS SELECT $1") == "42704"


def a_headline_has_bounded_memory(db):
    assert answer(db, "SELECT ts_headline(repeat('x ', 3000), (repeat('x|', 900) || 'x')::tsquery)") == ["54000"]


def racing_writers_never_overlap(sessions):
    first, second, _ = sessions
    first.execute("CREATE TABLE booked (r int4range, EXCLUDE USING gist (r WITH &&))")
    first.execute("BEGIN; INSERT INTO booked VALUES ('[-9,-5)')")
    second.execute("INSERT INTO booked VALUES ('[-6,-1)')")
    assert answer(first, "COMMIT") == ["40001"]

    def book(seed):
        rng, count = random.Random(seed), 0
        for start in range(0, 120, 4):
            with contextlib.suppress(psycopg.errors.ExclusionViolation, psycopg.errors.SerializationFailure):
                wanted = Int4Range(start + rng.randrange(3), start + rng.randrange(3, 6))
                count += sessions[seed].execute("INSERT INTO booked VALUES (%s)", [wanted]).rowcount
        return count

    with ThreadPoolExecutor() as pool:
        count = 1 + sum(pool.map(book, range(len(sessions))))
    assert count > 10
    assert first.execute("SELECT count(*) FROM booked a JOIN booked b ON a.r && b.r").fetchone() == (count,)


def main(binary, node_count="1"):
    with Cluster(binary) as cluster, servers.postgres() as url, psycopg.connect(url, autocommit=True, **OPTIONS) as judge:
        nodes = [cluster.add() for _ in range(int(node_count))]
        nodes[0].connect().execute("CREATE TENANT works WITH mode = 'postgresql'")
        db = nodes[-1].connect(dbname="works", **OPTIONS)
        assert_same(observed(db, is_cnosdb=True), observed(judge, is_cnosdb=False))
        random_searches_give_the_answers_of_postgresql(db, judge)
        a_headline_has_bounded_memory(db)
        a_long_chain_of_words_is_read_once(db)
        only_citext_itself_takes_the_type_of_its_place(db)
        binary_copy_reads_the_rows_of_postgresql(db, judge)
        dumps_move_there_and_back(db, judge, nodes[0], url)
        a_backup_restores_types_and_constraints(db, judge)
        a_type_is_not_taken_for_one_of_another_schema(db, judge)
        for one in db, nodes[0].connect():
            records_and_filled_gaps_compare_values_and_not_their_texts(one)
        racing_writers_never_overlap([node.connect(dbname="works") for node in (nodes * 3)[:3]])
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
