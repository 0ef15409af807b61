"""Checks that the definitions and grants which 0.5.0 stored keep their meaning. released_services.py runs this."""

import contextlib
import json

import psycopg
import released
from psycopg import errors
from released import assert_equal, connect_as, refused, text_rows

# A user who must change the password can log in, but gets the second error for each statement.
REFUSALS = (errors.InsufficientPrivilege, errors.InvalidPassword)


def check(site):
    views_keep_their_meanings(site)
    keeps_privileges_of_tenants(site)
    grant_on_a_database_covers_later_tables(site.server.url)
    with site.server.connect() as db:
        db.execute("SET timezone = 'UTC'; SET search_path = terms")
        computes_and_refuses_rows(db)
        site.wait(lambda: text_rows(db, "SELECT name, detail FROM cluster_schema.problems WHERE kind = 'view'"), [])
        site.wait(lambda: text_rows(db, "SELECT definition ->> 'format' FROM cnosdb_dashboards WHERE id = 'means'"), [["2"]])
        computes_and_refuses_rows(db)
        dashboard_gives_its_rows(db)
        job_and_source_give_their_values(site, db)
        alert_and_view_follow_their_table(site, db)
        seals_and_merges_means(site, db)
        writes_undecided_tables(site, db)


def views_keep_their_meanings(site):
    """Compares each view with a query that says the same in PostgreSQL mode, over copies of its tables."""
    with connect_as(site.server.url, "chief", "chief") as chief:
        chief.execute("CREATE DATABASE meanings")
    with connect_as(site.server.url, "chief", "meanings") as mode, site.server.connect() as db:
        for connection in mode, db:
            connection.execute("SET timezone = 'UTC'")
        labels = text_rows(db, "SELECT unnest(enum_range(NULL::terms.level))")
        mode.execute(f"CREATE TYPE level AS ENUM ({', '.join(repr(label) for (label,) in labels)})")
        mode.execute("CREATE EXTENSION IF NOT EXISTS timescaledb")
        mode.execute(
            "CREATE TABLE facts (id int, n int, b bigint, d float8, r real, p numeric(10, 2), t text, c char(5), y bytea,"
            " j jsonb, a int[], words text[], ts timestamptz, day date, flag boolean, span interval, e level)"
        )
        mode.execute("CREATE TABLE flow (time timestamptz, k text, n int, v float8)")
        for table in "facts", "flow":
            with mode.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                for row in text_rows(db, f"SELECT * FROM terms.{table}"):
                    copy.write_row(row)
        for view, meaning in site.read_json("meanings").items():
            stored, wanted = text_rows(db, f"SELECT * FROM terms.{view}"), text_rows(mode, meaning["in PostgreSQL mode"])
            assert_equal((view, sorted(stored, key=str)), (view, sorted(wanted, key=str)))


def keeps_privileges_of_tenants(site):
    for login, verdicts in site.read_json("privileges").items():
        found = dict.fromkeys(verdicts, "refused")
        with contextlib.ExitStack() as stack:
            try:
                db = stack.enter_context(connect_as(site.server.url, *login.split("@")))
            except psycopg.OperationalError:
                db = None
            for statement in verdicts if db else []:
                with contextlib.suppress(*REFUSALS), db.transaction(force_rollback=True):
                    db.execute(statement)
                    found[statement] = "allowed"
        assert_equal((login, found.items() - verdicts.items()), (login, set()))


def grant_on_a_database_covers_later_tables(url):
    with connect_as(url, "kim", "north") as kim, connect_as(url, "olaf", "north") as olaf:
        kim.execute("CREATE TABLE open.later (id int PRIMARY KEY)")
        olaf.execute("CREATE VIEW open.later_peek AS SELECT * FROM closed.wages")
    with connect_as(url, "fred", "north") as fred, connect_as(url, "nina", "north") as nina:
        fred.execute("INSERT INTO open.later VALUES (1)")
        assert_equal(text_rows(nina, "SELECT * FROM open.later"), [["1"]])
        for statement in "DELETE FROM open.later", "SELECT * FROM open.later_peek":
            refused(nina, errors.InsufficientPrivilege, statement)


def computes_and_refuses_rows(db):
    values = r"3, '{-1,9000}', 'badge', '\xc3bc'"
    computed = "RETURNING truth, price, third, latest, tenth, letters"
    of_cnosdb = [["true", "1.5", "3", "9000", "0.30000000000000004", "1"]]
    for statement, rows in [
        (f"INSERT INTO parts (id, n, a, t, y) VALUES (9000, {values}) {computed}", of_cnosdb),
        (f"INSERT INTO timed_parts (at, n, a, t, y) VALUES ('2020-10-01', {values}) {computed}", of_cnosdb),
        (f"INSERT INTO twin_parts (id, n, a, t, y) VALUES (9000, {values}) {computed}", [["t", "1.50", None, None, "0.3", "2"]]),
        # As doubles, 7 * 0.1 is not 0.7.
        ("INSERT INTO parts (id, n) VALUES (9000, 7) RETURNING tenth", [["0.7000000000000001"]]),
        ("INSERT INTO dosed (id, a) VALUES (9000, '{2,1}') RETURNING dose, marked", [["7", "t"]]),
    ]:
        with db.transaction(force_rollback=True):
            assert_equal(text_rows(db, statement), rows)
    for error, statement in [
        (errors.CheckViolation, "INSERT INTO parts (id, a) VALUES (9000, '{1,-2}')"),
        (errors.CheckViolation, "INSERT INTO parts (id, t) VALUES (9000, 'too bad')"),
        (errors.CheckViolation, "INSERT INTO timed_parts (at, t) VALUES ('2020-10-01', 'too bad')"),
        (errors.CheckViolation, "INSERT INTO checked (time, k, note) VALUES ('2020-10-01', 'a', 'too bad')"),
        (errors.CheckViolation, "INSERT INTO twin_parts (id, n) VALUES (9000, 7)"),
        (errors.CheckViolation, "INSERT INTO dosed (id, dose) VALUES (9000, -1)"),
        (errors.UniqueViolation, "INSERT INTO parts (id, a) VALUES (9000, '{7,2}')"),
        (errors.UniqueViolation, "INSERT INTO parts (id, n, t) VALUES (9000, 3, 'the key')"),
    ]:
        refused(db, error, statement)


def dashboard_gives_its_rows(db):
    (definition,) = db.execute("SELECT definition FROM cnosdb_dashboards WHERE id = 'means'").fetchone()
    assert_equal(text_rows(db, definition["charts"][0]["text"]), [["5.5", "5", "1.5", "7"]])
    assert_equal(text_rows(db, definition["variables"][0]["query"]), [["3"], ["5"], ["-1"], [None]])


def job_and_source_give_their_values(site, db):
    """Their texts are not rewritten, so `last(time, n)` of a hypertable and an origin of months follow TimescaleDB."""
    job = "timescaledb_information.jobs WHERE proc_name = 'close_day'"
    db.execute(f"""SELECT alter_job(job_id, config => '{{"note": "again"}}', next_start => now()) FROM {job}""")
    site.broker.send("heard", [json.dumps({"id": 1, "n": 3, "at": "2020-10-14T00:00:00Z"})], retain=True)
    db.execute("ALTER SOURCE listener ENABLE")
    site.wait(lambda: text_rows(db, "SELECT x FROM closings WHERE note = 'again'"), [["2020-10-25 03:30:00+00 5.5"]])
    site.wait(lambda: text_rows(db, "SELECT * FROM heard"), [["1", "0.3", "3", "5.5", "2020-10-01 00:00:00+00", "true"]])
    db.execute("ALTER SOURCE listener DISABLE")


def alert_and_view_follow_their_table(site, db):
    db.execute("INSERT INTO gauge VALUES (3, 'second', 3, '{5,6}'), (4, 'second', 8, '{7,1}')")
    assert_equal(text_rows(db, "SELECT * FROM current_mean, kept_mean"), [["4.5", "6", "3.5", "4"]])
    site.wait(lambda: ("firing", None, "second: 0.30000000000000004 6 7 5.5") in site.alerts)


def seals_and_merges_means(site, db):
    assert text_rows(db, "SELECT drop_chunks('lots', older_than => TIMESTAMPTZ '2020-10-29')")
    names = ["sealed sums of integers", "sealed sums in the dialect postgresql", "sealed hour that clocks repeat"]
    assert_equal(released.differences(site.server.url, site.version, names), [])
    db.execute("ALTER MATERIALIZED VIEW lot_days SET (late_rows = 'merge')")
    db.execute("INSERT INTO lots VALUES ('2020-10-24 23:59:59Z', 'late', 55, 4, '{1,500}')")
    # The day had 48 rows, whose sums are 141 and 226.
    first_day = "SELECT mean, total, tenth, latest FROM lot_days ORDER BY day LIMIT 1"
    assert_equal(text_rows(db, first_day), [["4", "230", "5.5", "500"]])


def writes_undecided_tables(site, db):
    optional = "SELECT count(*) FROM information_schema.columns WHERE table_name LIKE '%unwritten' AND table_schema = 'loose'"
    site.wait(lambda: text_rows(db, f"{optional} AND column_name = 'time' AND is_nullable = 'YES'"), [["2"]])
    db.execute("INSERT INTO loose.unwritten (a, b) VALUES (1, 'x')")
    db.execute("INSERT INTO loose.narrow_unwritten (a, b, c) VALUES (1, 'x', 0.5)")
    db.execute("INSERT INTO loose.timed_unwritten (time, n) VALUES ('2020-09-14', 1)")
    written = "SELECT u.b, c, n FROM loose.of_unwritten u, loose.narrow_unwritten, loose.timed_unwritten"
    assert_equal(text_rows(db, written), [["x", "0.5", "1"]])
    db.execute("INSERT INTO loose.keyed (time, k, n) VALUES ('2020-09-14 00:00:00.000000001Z', 'a', 7)")
    assert_equal(text_rows(db, "SELECT n, m FROM loose.keyed WHERE k = 'a' ORDER BY time"), [["7", "1"], ["5000000000", "2"]])
