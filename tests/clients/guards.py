"""No statement takes the server beyond its memory, outlasts its timeout, or keeps others from theirs.

    guards.py BINARY [NAME ...]    runs the tests whose names contain one of the names
"""

import contextlib
import io
import json
import os
import socket
import sys
import threading
import time
import zipfile
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pyarrow
import pyarrow.parquet
import requests
from guard_kit import MIB, outcome, watched

ROWS = "FROM generate_series(1, 8000) AS g(n)"
WIDE = "(SELECT n, repeat('x', 1000) || n AS t FROM generate_series(1, 3000000) AS g(n)) AS wide"
DOC = "(SELECT repeat('x', 200000) || id AS doc FROM plain WHERE id = 1) AS one"
DEEP_PATH = (
    f"SELECT count(*) {ROWS} "
    "WHERE jsonb_path_exists((repeat('[', 100) || n || repeat(']', 100))::jsonb, 'strict $.**.**.** ? (@ == 0)')"
)
LEVENSHTEIN = "SELECT levenshtein(repeat('a', 300000) || n, repeat('b', 300000)) FROM generate_series(1, 1) AS g(n)"
SHORT = "SELECT count(*) FROM plain AS a JOIN plain AS b USING (v)"


def cursors(fetches):
    yield "BEGIN"
    for number in range(64):
        yield f"DECLARE c{number} CURSOR FOR SELECT t || t FROM {WIDE}"
        if fetches:
            yield f"FETCH 1 FROM c{number}"


def prepared():
    # The semicolon makes the server keep each tree, because the text may have several statements.
    numbers = ", ".join(map(str, range(1000)))
    return (f"PREPARE p{number} AS SELECT v, ';' FROM plain WHERE id IN ({numbers})" for number in range(9000))


def settings(count):
    return [f"SELECT length(set_config('my.s{number}', repeat('x', 20000000), false))" for number in range(count)]


HUNGRY = {
    "an INSERT of 20 MB": lambda: "INSERT INTO series VALUES " + "(1, 'a', 1), " * 1_500_000 + "(1, 'a', 1)",
    "an INSERT of calls": lambda: "INSERT INTO series VALUES " + "(now(),'a',1)," * 250_000 + "(now(), 'a', 1)",
    "the input of a window": lambda: f"SELECT max(t), max(c) FROM (SELECT t, count(*) OVER () AS c FROM {WIDE}) AS w",
    "the states of groups": lambda: f"SELECT cardinality(array_agg(t)) FROM {WIDE} GROUP BY n % 10",
    "the result of a window": lambda: "SELECT cardinality(array_agg(n) OVER (ORDER BY n)) FROM generate_series(1, 20000) AS g(n)",
    "a batch of a join": lambda: f"SELECT max(substr(doc, n, 1)) {ROWS}, {DOC}",
    "a batch of a projection": lambda: f"SELECT repeat('x', 60000) || n, repeat('y', 60000) || n, repeat('z', 60000) || n {ROWS}",
    "a parsed document": lambda: """SELECT length(('[' || repeat('{"a":1},', 4000000) || '1]')::jsonb::text)""",
    "a variable that doubles": lambda: "DO $$ DECLARE t text := 'x'; BEGIN LOOP t := t || t; END LOOP; END $$",
    "a constant for each row": lambda: f"SELECT max(CASE WHEN n > 1 THEN repeat('x', 100000) ELSE n::text END) {ROWS}",
    "settings": lambda: settings(200),
    "cursors": lambda: cursors(fetches=True),
    "cursors that are never read": lambda: cursors(fetches=False),
    "prepared statements": prepared,
}


def check_hungry(guard, name):
    with guard.member() as db:
        found = outcome(db, HUNGRY[name]())
    assert found in ("ok", "53200", "54000"), (name, found)
    return found


def test_memory_stays_below_the_ceiling_under_each_statement(binary):
    with watched(binary) as guard:
        for name in HUNGRY:
            with guard.bounded(name, seconds=300):
                found = check_hungry(guard, name)
            print(f"{name}: {found}, {guard.peak // MIB} MiB, {guard.used:.1f} s")
        with guard.member() as db:
            assert outcome(db, [*settings(2), *list(cursors(fetches=True))[:3]]) == "ok", "all memory was given back"


def test_eight_at_once_stay_below_the_ceiling_and_spare_a_short_query(binary):
    with watched(binary) as guard, guard.member("other") as other, ThreadPoolExecutor(8) as threads:
        names = list(HUNGRY)[1:9]
        with guard.bounded("eight at once", seconds=300):
            runs, slowest = [threads.submit(check_hungry, guard, name) for name in names], 0
            while not all(run.done() for run in runs):
                began = time.monotonic()
                assert other.execute(SHORT).fetchone() == (10,)
                slowest = max(slowest, time.monotonic() - began)
                guard.ended.wait(0.2)
            print([run.result() for run in runs], f"{guard.peak // MIB} MiB; the short query took up to {slowest:.2f} s")


def test_a_shared_query_larger_than_memory_stays_below_the_ceiling(binary):
    rows = "SELECT n, random() AS r, repeat('x', 1000) || n AS t FROM generate_series(1, 200000) AS g(n)"
    summary = "SELECT count(*), max(r), sum(length(t)) FROM w"
    with watched(binary) as guard, guard.member() as db, guard.bounded("200 MB for two readers"):
        first, second = db.execute(f"WITH w AS ({rows}) {summary} UNION ALL {summary}").fetchall()
        assert first == second, (first, second)
        assert (first[0], first[2]) == (200_000, sum(1000 + len(str(n)) for n in range(1, 200_001))), first


def workbook(text, count):
    main, relations = "http://schemas.openxmlformats.org/spreadsheetml/2006/main", "http://schemas.openxmlformats.org/package/2006/relationships"
    kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
    rows = "".join(f'<row r="{row}"><c r="A{row}" t="s"><v>{int(row > 1)}</v></c></row>' for row in range(1, count + 2))
    parts = {
        "_rels/.rels": f'<Relationships xmlns="{relations}"><Relationship Id="w" Type="{kinds}/officeDocument" Target="xl/workbook.xml"/></Relationships>',
        "xl/workbook.xml": f'<workbook xmlns="{main}" xmlns:r="{kinds}"><sheets><sheet name="a" sheetId="1" r:id="s"/></sheets></workbook>',
        "xl/_rels/workbook.xml.rels": f'<Relationships xmlns="{relations}"><Relationship Id="s" Type="{kinds}/worksheet" Target="worksheets/a.xml"/></Relationships>',
        "xl/sharedStrings.xml": f'<sst xmlns="{main}"><si><t>doc</t></si><si><t>{text}</t></si></sst>',
        "xl/worksheets/a.xml": f'<worksheet xmlns="{main}"><sheetData>{rows}</sheetData></worksheet>',
    }
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as packed:
        for name, part in parts.items():
            packed.writestr(name, part)
    return file.getvalue()


def test_small_files_of_repeated_texts_stay_below_the_ceiling(binary):
    with watched(binary, '[files]\nfolder = "FOLDER/files"') as guard, ThreadPoolExecutor(4) as threads:
        with guard.member() as db:
            db.execute("CREATE TABLE docs (id serial PRIMARY KEY, doc text)")
            db.execute("COPY INTO 'makes_the_folder.csv' FROM plain")
        (folder,) = (guard.server.folder / "files").glob("one.*")
        docs = pyarrow.DictionaryArray.from_arrays([0] * 8000, ["x" * 200_000])
        pyarrow.parquet.write_table(pyarrow.table({"doc": docs}), folder / "a.parquet", store_schema=False)
        (folder / "a.xlsx").write_bytes(workbook("x" * 30_000, 8000))
        (folder / "small.xlsx").write_bytes(workbook("x", 3))

        def load(name):
            with guard.member() as db:
                return outcome(db, f"COPY INTO docs (doc) FROM '{name}'")

        assert load("small.xlsx") == "ok"
        for names in ["a.parquet"], ["a.xlsx"] * 4:
            with guard.bounded(names, seconds=300):
                found = set(threads.map(load, names))
            print(f"{names}: {found}, {guard.peak // MIB} MiB, {guard.used:.1f} s")
            assert found <= {"ok", "53200", "54000"}, found


def doubled(first, step, count):
    steps = ", ".join(f"c{number + 1} AS ({step.format(f'c{number}')})" for number in range(count))
    return f"WITH c0 AS ({first}), {steps} SELECT count(*) FROM c{count} WHERE v > 0"


LONG = [
    DEEP_PATH,
    LEVENSHTEIN,
    f"SELECT max(factorial(20000 + n) % 7) {ROWS}",
    f"SELECT max(ln(n + 1e-900)) {ROWS}",
    "SELECT repeat('9', 2000000)::numeric",
    f"SELECT max(to_char(to_timestamp(n), repeat('b', 10000) || n)) {ROWS}",
    "SELECT jsonb_path_exists((repeat('[', 100) || repeat(']', 100))::jsonb, 'strict $" + ".**" * 8 + " ? (@ == 0)')",
    rf"SELECT count(*) {ROWS} WHERE (repeat('a', 300) || n) ~ '^(a*)*\1(a*)\2b'",
    f"SELECT count(*) {ROWS} WHERE md5(repeat('x', 1000) || n) IN (SELECT md5(m::text) FROM generate_series(1, 1000000000) AS h(m))",
    ["BEGIN", f"DECLARE c CURSOR FOR SELECT 1 UNION ALL {DEEP_PATH}", "FETCH ALL FROM c"],
    "DO $$ DECLARE r record; BEGIN SELECT 1 AS a INTO r; LOOP SELECT r AS a INTO r; END LOOP; END $$",
    "DO $$ DECLARE r record; BEGIN SELECT 1 AS a INTO r; LOOP SELECT r AS a, r AS b INTO r; END LOOP; END $$",
    f"DO $$ BEGIN LOOP BEGIN PERFORM ({LEVENSHTEIN}); EXCEPTION WHEN OTHERS THEN END; END LOOP; END $$",
    f"INSERT INTO plain SELECT 11, ({LEVENSHTEIN})",
    "UPDATE plain SET v = levenshtein(repeat('a', 300000) || id, repeat('b', 300000)) WHERE id = 1",
    doubled("SELECT 1 AS v", " UNION ALL ".join(["SELECT v FROM {0}"] * 4), 15),
    "SELECT " + "CAST(" * 40 + "1" + " AS)" * 40,
    "SELECT v" + " # v" * 4900 + " FROM plain",
    "SELECT v" + " OPERATOR(+) 1" * 2400 + " FROM plain",
    "SELECT ('1'::jsonb)" + "[0]" * 2400,
]


def test_long_work_ends_at_its_timeout(binary):
    with watched(binary) as guard:
        for statements in LONG:
            with guard.member() as db, guard.bounded(statements, cpu_seconds=3):
                db.execute("SET statement_timeout = '300ms'")
                found = outcome(db, statements)
            assert found == "57014" if statements in (DEEP_PATH, LEVENSHTEIN) else found != "XX000", (statements, found)


def test_texts_that_libraries_cannot_bear_are_refused(binary):
    """The numerics are just beyond the limit. With 50 MB, they overflow the stack of a server without it."""
    digits, pattern, names = "repeat('9', 2000000 + id)", "repeat('%a', 2000000 + id)", "List(" * 150_000
    cases = {
        "22003": [
            *[f"{digits}::numeric", f"try_cast({digits} AS numeric(9, 2))", f"ARRAY[{digits}]::numeric(9, 2)[]"],
            f"arrow_cast({digits}, 'Decimal128(9, 2)')",
            "('Can''t cast value x to type ' || repeat('List(', 2000000))::int",
        ],
        "42883": [f"{digits} = v::numeric(9, 2)"],
        "53200": [*(f"'a' {operator} {pattern}" for operator in ("LIKE", "SIMILAR TO", "~")), f"'a' LIKE ANY (ARRAY[{pattern}])"],
        "54001": [f"arrow_cast(NULL, '{names}')"],
    }
    with watched(binary) as guard, guard.member() as db:
        for wanted, values in cases.items():
            for value in values:
                with guard.bounded(value[:80]):
                    assert (found := outcome(db, f"SELECT {value} FROM plain WHERE id = 1")) == wanted, (value[:80], found)
        result = db.pgconn.exec_params(b"SELECT $1::numeric(9, 2)", [b"9" * 2_000_000])
        assert b"value overflows numeric format" in result.error_message, result.error_message[:80]
        # A parameter that is declared as text needs no cast.
        with guard.bounded("a parameter that is compared with a numeric"):
            result = db.pgconn.exec_params(b"SELECT $1 = v::numeric(9, 2) FROM plain", [b"9" * 2_000_000], [25])
        assert b"out of range for type numeric" in result.error_message, result.error_message[:80]


def test_the_rows_of_a_copy_are_under_the_guards(binary):
    slow = "levenshtein(repeat('a', 300000) || id, repeat('b', 300000)) > 0"
    cases = [
        (f"CREATE TABLE checked (id int PRIMARY KEY CHECK ({slow}))", "COPY checked FROM STDIN", "1\n", "57014"),
        ("CREATE TABLE filled (v double, t text DEFAULT repeat('x', 200000), TAGS(k))", "COPY filled (time, k, v) FROM STDIN",
         "".join(f"2026-01-01 00:00:00.{at:04}\ta\t1\n" for at in range(8000)), "53200"),
    ]
    with watched(binary) as guard:
        for table, statement, rows, expected in cases:
            with guard.member() as db, guard.bounded(statement, cpu_seconds=3):
                db.execute(table)
                db.execute("SET statement_timeout = '1s'")
                try:
                    with db.cursor().copy(statement) as copy:
                        copy.write(rows)
                    found = "stored"
                except psycopg.Error as error:
                    found = error.sqlstate
                assert found == expected, (statement, found)
        with guard.member() as db, guard.bounded("a default for many rows", cpu_seconds=3):
            found = outcome(db, "INSERT INTO filled (time, k, v) SELECT to_timestamp(g), 'a', 1 FROM generate_series(1, 8000) g")
            assert found == "53200", found


def test_views_that_multiply_are_refused(binary):
    with watched(binary) as guard, guard.member() as db:
        for name, first in ("rows", "SELECT v FROM plain"), ("constants", "SELECT 1 AS v"):
            db.execute(f"CREATE VIEW {name}0 AS {first}")
            branches = [" UNION ALL ".join([f"SELECT v FROM {name}{level}"] * 4) for level in range(15)]
            with guard.bounded(name, cpu_seconds=60, seconds=300):
                assert outcome(db, [f"CREATE VIEW {name}{level + 1} AS {query}" for level, query in enumerate(branches)]) == "54001"
            assert db.execute(f"SELECT count(*) FROM {name}2").fetchone()[0] in (16, 160)


def running_count(db):
    return len(db.execute("SHOW QUERIES").fetchall()) - 1


def test_long_work_lets_others_run_and_ends_at_a_cancel(binary):
    with watched(binary) as guard, guard.member() as one, guard.member("other") as other, ThreadPoolExecutor(64) as threads:
        count = 2 * len(os.sched_getaffinity(0))
        busy = [guard.member() for _ in range(min(count, 64))]
        with guard.bounded("long work beside a short query"):
            runs = [threads.submit(outcome, db, [DEEP_PATH, LEVENSHTEIN][at % 2]) for at, db in enumerate(busy)]
            while running_count(one) < len(busy):
                guard.ended.wait(0.05)
            for _ in range(5):
                assert other.execute(SHORT).fetchone() == (10,)
            assert not any(run.done() for run in runs)
            for db in busy:
                db.cancel()
            assert {run.result() for run in runs} == {"57014"}


def test_do_counts_as_a_running_statement(binary):
    with watched(binary) as guard, guard.member() as first, guard.member() as second, guard.server.connect() as root:
        root.execute("ALTER TENANT one SET object_config max_running_statements = 1")
        sleeper = threading.Thread(target=outcome, args=(first, "DO $$ BEGIN PERFORM pg_sleep(600); END $$"))
        sleeper.start()
        while running_count(second) < 1:
            guard.ended.wait(0.02)
        found = [outcome(second, text) for text in ("DO $$ BEGIN PERFORM 1; END $$", "SELECT 1")]
        first.cancel()
        sleeper.join()
        assert found == ["53400"] * 2, found


def test_long_work_in_a_loop_ends_when_its_client_has_gone(binary):
    with watched(binary) as guard, guard.member() as watcher:
        gone = guard.member()
        gone.pgconn.send_query(b"DO $$ BEGIN LOOP END LOOP; END $$")
        with guard.bounded("a loop without its client"):
            while running_count(watcher) < 1:
                guard.ended.wait(0.02)
            # As when its process is killed: `close` would first send a message.
            with socket.socket(fileno=os.dup(gone.pgconn.socket)) as line:
                line.shutdown(socket.SHUT_RDWR)
            while running_count(watcher) > 0:
                guard.ended.wait(0.05)


def refusal_of(connect):
    try:
        connect().close()
    except psycopg.OperationalError as error:
        return str(error)
    return ""


def test_sessions_are_kept_for_administrators_and_other_tenants(binary):
    settings = "[pg]\nconnections_max = 8\nadmin_connections = 1\ntenant_connections_max = 5"
    with watched(binary, settings) as guard, contextlib.ExitStack() as sessions, guard.bounded("sessions"):

        def keep(connect):
            # A session that was just closed may still have its place.
            while True:
                with contextlib.suppress(psycopg.OperationalError):
                    return sessions.enter_context(connect())

        for _ in range(5):
            keep(guard.member)
        assert "too many" in refusal_of(guard.member)
        for _ in range(3):
            keep(lambda: guard.member("other"))
        assert "too many clients" in refusal_of(lambda: guard.member("other"))
        keep(guard.server.connect)
        assert "too many clients" in refusal_of(guard.server.connect)


def test_flux_of_one_tenant_leaves_threads_to_another(binary):
    script = 'import "array"\ns = "' + "x" * 4000 + '"\narray.from(rows: [' + "{a: s}," * 4000 + "])"
    with watched(binary) as guard, contextlib.ExitStack() as sockets, guard.member() as db:
        with guard.server.connect() as root:
            root.execute("ALTER TENANT one SET object_config max_query_memory = '4GiB'")
        body = json.dumps({"query": script}).encode()
        head = f"POST /api/v2/query?org=one&tenant=one HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
        for _ in range(130):
            unread = sockets.enter_context(socket.socket())
            unread.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            unread.connect(("127.0.0.1", int(guard.server.http.rsplit(":", 1)[1])))
            unread.sendall(head.encode() + body)
        with guard.bounded("unread answers", seconds=180):
            while running_count(db) < 130:
                guard.ended.wait(0.05)
            short = {"query": 'import "array"\narray.from(rows: [{a: 4711}])'}
            assert "4711" in requests.post(f"{guard.server.http}/api/v2/query?org=other&tenant=other", json=short).text


def test_idle_connections_share_the_system_tables(binary):
    columns = ", ".join(f"c{number} DOUBLE" for number in range(40))
    query = "SELECT count(*) FROM pg_attribute WHERE attrelid = 't1'::regclass AND attnum > 0"
    with watched(binary) as guard, guard.server.connect() as db, contextlib.ExitStack() as sessions:
        for number in range(200):
            db.execute(f"CREATE TABLE t{number} ({columns}, TAGS(k))")
        idle = [sessions.enter_context(guard.server.connect()) for _ in range(60)]
        before = guard.memory()
        for number, other in enumerate(idle):
            assert other.execute(query).fetchone() == (42,)
            if number % 10 == 0:
                db.execute(f"CREATE TABLE later{number} (v DOUBLE, TAGS(k))")
        assert guard.memory() - before < 64 * MIB, (guard.memory() - before) // MIB
        listed = "SELECT relname FROM pg_class WHERE relname LIKE 'own%' ORDER BY 1"
        idle[0].execute("CREATE TEMPORARY TABLE own_temporary (v int)")
        idle[1].execute("BEGIN; CREATE TABLE own_uncommitted (id int PRIMARY KEY)")
        seen = [[name for (name,) in other.execute(listed) if not name.endswith("pkey")] for other in idle[:3]]
        assert seen == [["own_temporary"], ["own_uncommitted"], []], seen
        metrics = requests.get(guard.server.http + "/metrics").text
        for consumer in "system_tables", "plan_cache":
            assert float(metrics.split(f'cnosdb_memory_bytes{{consumer="{consumer}"}} ')[1].split()[0]) > 0, consumer


def test_prepared_statements_work_when_their_trees_do_not_fit(binary):
    numbers = ", ".join(map(str, range(1000)))
    with watched(binary) as guard, guard.member() as db, guard.member("other") as other:
        for number in range(300):
            db.execute(f"PREPARE p{number} (int) AS SELECT v FROM plain WHERE id = $1 AND id IN ({numbers})")
        assert [db.execute(f"EXECUTE p{number} (3)").fetchall() for number in (0, 299)] == [[(3,)]] * 2
        change = f"UPDATE plain SET v = v + $1 WHERE id = 1 AND id IN ({numbers}) RETURNING v"
        other.execute(f"PREPARE by_sql (int) AS {change}")
        other.pgconn.prepare(b"by_protocol", change.encode(), [23])
        for name, wanted in ("by_sql", b"3"), ("by_protocol", b"5"):
            assert other.execute(f"EXECUTE {name} (1)").statusmessage == "UPDATE 1"
            result = other.pgconn.exec_prepared(name.encode(), [b"1"])
            assert (result.command_status, result.get_value(0, 0)) == (b"UPDATE 1", wanted), result.error_message


def test_a_misspelled_label_is_never_accepted_in_silence(binary):
    with watched(binary) as guard, guard.member() as db:
        db.execute("CREATE TYPE level AS ENUM ('low', 'high'); CREATE TABLE alarm (id int PRIMARY KEY, l level)")
        for condition in "l IS DISTINCT FROM '{}'", "coalesce(l, 'low') <> '{}'", "l IN ('low', '{}')", "id = 1 AND l <> '{}'":
            for head in "SELECT id FROM alarm", "UPDATE alarm SET l = 'low'", "DELETE FROM alarm":
                for label in ["high"] * 3 + ["hihg"] * 3:
                    found = outcome(db, f"{head} WHERE {condition.format(label)}")
                    assert found == ("22P02" if label == "hihg" else "ok"), (head, condition, found)


if __name__ == "__main__":
    chosen = [test for name, test in list(globals().items()) if name.startswith("test_") and any(part in name for part in sys.argv[2:] or [""])]
    assert chosen
    for test in chosen:
        test(sys.argv[1])
    print("ok")
