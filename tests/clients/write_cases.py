"""The statements of write_cases.sql have PostgreSQL's effect on every kind of table: write_cases.py BINARY [NODES]"""

import collections
import contextlib
import pathlib
import sys
from concurrent.futures import ThreadPoolExecutor

import psycopg
import servers
from clusters import Cluster
from feed_kit import HYPERTABLE, SESSION
from node import has_to_wait, refusal

COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, n bigint CHECK (n < 1000), s text DEFAULT 'usual'"
KEYED, KEYLESS = f"TABLE t ({COLUMNS}, PRIMARY KEY (time, k))", f"TABLE t ({COLUMNS})"
GENERATED = ", twice bigint GENERATED ALWAYS AS (n * 2) STORED)"
SEGMENTED = "WITH (tsdb.hypertable, tsdb.segmentby = 'k')"
KINDS = {
    "series": (KEYED, "USING series"),
    "series without a check": (KEYED.replace(" CHECK (n < 1000)", ""), "USING series"),
    "keyless": (KEYLESS, "USING series"),
    "hypertable": (KEYED, HYPERTABLE),
    "hypertable with two keys": (KEYED[:-1] + ", UNIQUE (time, n)" + GENERATED, HYPERTABLE),
    "hypertable with triggers": (KEYED[:-1] + GENERATED, HYPERTABLE),
    "keyless hypertable": (KEYLESS, SEGMENTED),
    "keyless hypertable with triggers": (KEYLESS, SEGMENTED),
    "ordinary": (KEYED, "USING heap"),
    "temporary": (f"TEMPORARY {KEYLESS}", ""),
}
FUNCTIONS = """CREATE TABLE fired (id serial, what text);
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF NEW.s = 'skip' THEN RETURN NULL; END IF; NEW.s := NEW.s || '!'; RETURN NEW; END $$;
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF TG_LEVEL = 'ROW' THEN INSERT INTO fired (what) VALUES (concat_ws(' ', TG_OP, OLD.k, OLD.n, NEW.k, NEW.s));
    ELSE INSERT INTO fired (what) VALUES (TG_OP); END IF; RETURN NULL; END $$"""
TRIGGERS = """CREATE TRIGGER a BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION mark();
CREATE TRIGGER b AFTER INSERT OR UPDATE OR DELETE ON t FOR EACH ROW EXECUTE FUNCTION note();
CREATE TRIGGER c AFTER INSERT OR UPDATE OR DELETE OR TRUNCATE ON t EXECUTE FUNCTION note()"""
ROWS = "('2024-01-01', 'a', 1, 'p'), ('2024-01-01', 'b', 2, 'q'), ('2024-01-02', 'a', 3, NULL), ('2025-06-01', 'c', NULL, 'p')"
REPEATS = ", ('2024-01-01', 'a', 1, 'p'), ('2024-01-01', 'a', 5, 'r')"
OTHER = "CREATE TABLE u (k text PRIMARY KEY, n bigint, name text); INSERT INTO u VALUES ('a', 10, 'one'), ('c', 30, 'three')"


def effect(db, rows, statement, is_in_block):
    db.execute(f"TRUNCATE t; INSERT INTO t VALUES {rows}")
    try:
        with db.transaction() if is_in_block else contextlib.nullcontext():
            cursor = db.execute(statement)
        answer = cursor.statusmessage, cursor.description and collections.Counter(cursor)
    except psycopg.Error as error:
        answer = error.sqlstate
    return answer, collections.Counter([*db.execute("SELECT * FROM t"), *db.execute("DELETE FROM fired RETURNING what")])


def differences(own, judge, is_long):
    lines = pathlib.Path(__file__).with_suffix(".sql").read_text().splitlines()
    for number, (kind, (table, storage)) in enumerate(KINDS.items()):
        judge.execute(f"CREATE {table}")
        own.execute(f"CREATE {table} {storage}")
        if "triggers" in kind:
            judge.execute(TRIGGERS)
            own.execute(TRIGGERS)
        rows = ROWS if "KEY" in table else ROWS + REPEATS
        for turn, statement in enumerate((line for line in lines if not line.startswith("--")), number):
            wanted = effect(judge, rows, statement, False)
            for is_in_block in (False, True) if is_long else (turn % 2 == 1,):
                if (got := effect(own, rows, statement, is_in_block)) != wanted:
                    yield f"{kind}: {statement}\n  wanted {wanted[0]} {wanted[1] - got[1]}\n  got {got[0]} {got[1] - wanted[1]}"
        for db in own, judge:
            db.execute("DROP TABLE t")


def check_equal_rows_get_their_own_random_values(db):
    db.execute(f"CREATE {KEYLESS} USING series; INSERT INTO t VALUES {ROWS}{REPEATS}")
    db.execute("UPDATE t SET n = generate_series(7, 8); UPDATE t SET s = gen_random_uuid()::text FROM u")
    assert db.execute("SELECT count(*), count(DISTINCT s) FROM t; DROP TABLE t").fetchone() == (6, 6)


def check_other_types_of_time(own, judge):
    for kind in "date", "timestamp", "timestamptz(0)":
        for db, storage in (own, HYPERTABLE), (judge, ""):
            db.execute(f"CREATE {KEYED.replace('timestamptz', kind)} {storage}")
        for statement in "UPDATE t SET time = time + interval '2 days 1.3 s'", "MERGE INTO t USING u ON u.k = t.k WHEN MATCHED THEN DELETE":
            assert effect(own, ROWS, statement, False) == effect(judge, ROWS, statement, False), (kind, statement)
        for db in own, judge:
            db.execute("DROP TABLE t")


def check_commit_moves_no_other_row(db, other):
    db.execute(f"CREATE {KEYED} USING series; INSERT INTO t VALUES {ROWS}")
    db.execute("BEGIN; UPDATE t SET time = time + interval '1 hour' WHERE n = 1")
    other.execute("INSERT INTO t SELECT time, k, 3 - n, s FROM t")
    assert refusal(db, "COMMIT") == "40001"
    db.execute("DROP TABLE t")


def check_concurrent_moves_lose_no_row(nodes, db):
    """Four sessions move their rows to one key in a new bucket, which one of them gets."""
    sessions = [nodes[at % len(nodes)].connect(options=SESSION) for at in range(4)]
    db.execute(f"CREATE {KEYED} USING series")

    def move(at, year):
        with contextlib.suppress(psycopg.errors.UniqueViolation, psycopg.errors.SerializationFailure):
            sessions[at].execute(f"UPDATE t SET time = '{year}-06-01' WHERE time = '{2021 + at}-06-01'")

    for year in range(2010, 2014):
        db.execute("TRUNCATE t; INSERT INTO t (time, k, n) SELECT make_date(2021 + n, 6, 1), 'a', n FROM generate_series(0, 3) AS g(n)")
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(move, range(4), [year] * 4))
        assert db.execute("SELECT count(*), count(*) FILTER (WHERE time < '2020-01-01') FROM t").fetchone() == (4, 1)
    db.execute("ALTER DATABASE d SET TTL '36500d'")
    assert refusal(db, "UPDATE t SET time = time - interval '200 years'") == "22008"


def check_listed_differences(db):
    """The table of docs/design/table-kinds.md, for a series table and a hypertable."""
    listed = {
        "INSERT INTO t (time, k, n) VALUES ('2024-01-01', 'a', 9)": ("INSERT 0 1", "23505"),
        "UPDATE t SET n = true": ("UPDATE 4", "42804"),
        "WITH one AS (DELETE FROM t WHERE n = 1) DELETE FROM t WHERE n = 2": ("0A000", "0A000"),
    }
    for at, storage in enumerate(("USING series", HYPERTABLE)):
        db.execute(f"CREATE {KEYED} {storage}")
        for statement, wanted in listed.items():
            assert effect(db, ROWS, statement, False)[0] in (wanted[at], (wanted[at], None)), (storage, statement)
        db.execute("DROP TABLE t")


def check_triggers_see_earlier_rows(own, judge):
    for db, storage in (own, HYPERTABLE), (judge, ""):
        db.execute(f"""CREATE {KEYED} {storage};
            CREATE FUNCTION look() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF NEW.s = 'self' THEN DELETE FROM t; END IF; NEW.n := (SELECT count(*) FROM t); RETURN NEW; END $$;
            CREATE TRIGGER a BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION look()""")
    for statement in "UPDATE t SET s = 'x' WHERE k = 'b'", "UPDATE t SET s = 'self'":
        assert effect(own, ROWS, statement, False) == effect(judge, ROWS, statement, False), statement
    for db in own, judge:
        db.execute("DROP TABLE t")


def check_concurrent_increments_fire_once(nodes, db):
    sessions = [nodes[at % len(nodes)].connect(options=SESSION) for at in range(4)]
    upsert = "INSERT INTO t VALUES ('2024-01-01', 'b', 1) ON CONFLICT (time, k) DO UPDATE SET n = t.n + 1"
    update = "UPDATE t SET n = n + 1 WHERE k = 'b'"
    joined = "UPDATE t SET n = t.n + 1 FROM u WHERE t.k = 'b'"
    for table, storage, statements in (KEYED, HYPERTABLE, [update, upsert] * 2), (KEYLESS, SEGMENTED, [update, joined] * 2):
        db.execute(f"CREATE {table} {storage}; INSERT INTO t VALUES {ROWS}; {TRIGGERS}")
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda session, statement: [session.execute(statement) for _ in range(5)], sessions, statements))
        seen = "SELECT count(*), count(DISTINCT what), (SELECT max(n) FROM t) FROM fired WHERE what LIKE 'UPDATE %'"
        assert db.execute(f"{seen}; DROP TABLE t; TRUNCATE fired").fetchone() == (20, 20, 22)


def check_commit_of_merge_loses_no_other_write(db, other):
    merge = "BEGIN; MERGE INTO t USING u ON u.k = t.k AND t.n = 3 WHEN MATCHED THEN UPDATE SET s = u.name"
    # Without a key, the INSERT adds a row instead of replacing the merged one.
    for table, refused in (KEYED, True), (KEYLESS, False):
        db.execute(f"CREATE {table} USING series; INSERT INTO t VALUES {ROWS}")
        db.execute(merge)
        other.execute("INSERT INTO t (time, k, n) VALUES ('2024-01-02', 'b', 4)")
        db.execute("COMMIT")
        db.execute(merge)
        assert has_to_wait(other, "UPDATE t SET n = 5 WHERE n = 3")
        other.execute("INSERT INTO t VALUES ('2024-01-02', 'a', 5, 'new')")
        if refused:
            assert refusal(db, "COMMIT") == "40001"
        else:
            db.execute("COMMIT")
        expected = [(3, "one")] * (not refused) + [(4, "usual"), (5, "new")]
        assert db.execute("SELECT n, s FROM t WHERE n > 2 ORDER BY n; DROP TABLE t").fetchall() == expected


def check_on_conflict_keeps_what_it_has_met(db, other):
    insert = "INSERT INTO t VALUES ('2024-01-01', 'b', 2, 'no parent') ON CONFLICT"
    for constraint, statements in (
        ("FOREIGN KEY (s) REFERENCES u INITIALLY DEFERRED", f"BEGIN; {insert} (time, k) DO UPDATE SET n = 1"),
        ("UNIQUE (time, n)", f"BEGIN ISOLATION LEVEL SERIALIZABLE; {insert} DO NOTHING; UPDATE u SET n = n"),
    ):
        db.execute(f"CREATE {KEYED[:-1]}, {constraint}) {HYPERTABLE}; INSERT INTO t VALUES ('2024-01-01', 'b', 2, 'a')")
        db.execute(statements)
        assert has_to_wait(other, "DELETE FROM t"), statements
        db.execute("COMMIT")
        assert db.execute("SELECT s FROM t; DROP TABLE t").fetchall() == [("a",)]


def main():
    with Cluster(sys.argv[1]) as cluster, servers.postgres() as url, psycopg.connect(url, autocommit=True) as judge:
        nodes = [cluster.add() for _ in range(int(sys.argv[2]) if sys.argv[2:] else 1)]
        nodes[0].connect().execute(f"CREATE DATABASE d WITH SHARD 2 REPLICA {len(nodes)}")
        own = nodes[-1].connect(options=SESSION)
        for db in own, judge:
            db.prepare_threshold = None
            db.execute(f"{OTHER}; {FUNCTIONS}")
        found = dict.fromkeys(differences(own, judge, len(nodes) > 1))
        assert not found, "\n".join(found)
        check_listed_differences(own)
        check_on_conflict_keeps_what_it_has_met(own, nodes[0].connect(options=SESSION))
        check_triggers_see_earlier_rows(own, judge)
        check_concurrent_increments_fire_once(nodes, own)
        check_commit_of_merge_loses_no_other_write(own, nodes[0].connect(options=SESSION))
        check_equal_rows_get_their_own_random_values(own)
        check_other_types_of_time(own, judge)
        check_commit_moves_no_other_row(own, nodes[0].connect(options=SESSION))
        check_concurrent_moves_lose_no_row(nodes, own)
    print("ok")


if __name__ == "__main__":
    main()
