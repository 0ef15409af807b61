"""Large tables change their definition beside writers, within little memory, and as in PostgreSQL 15.

    schema_changes.py CNOSDB_BINARY [CLASS]…
"""

import contextlib
import itertools
import pathlib
import re
import shutil
import sys
import threading

import node
import requests
from hypertables import TYPES, Beside, outcome
from pods import PodTest, eventually, main, start

# A backup of a database `stored` with tombstones 2, ordinary rows 2, and a page of UUIDs.
FIXTURE = pathlib.Path(__file__).parent / "fixtures" / "filled"
# More than `LARGE_ROWS` of ordinary tables, and more than one part of their rewrite.
LARGE = 70_000


class Defaults(Beside):
    def test_older_rows_get_a_default_of_every_type(self):
        self.create("loose", "ts timestamptz, dev int NOT NULL")
        self.create("keyed", "ts timestamptz, dev int NOT NULL, v int, PRIMARY KEY (ts, dev)")
        self.both("CREATE TABLE plain (ts timestamptz, dev int PRIMARY KEY)")
        for table in "loose", "keyed", "plain":
            rows = f"INSERT INTO {table} (ts, dev) VALUES (to_timestamp({{0}} * 4e7), {{0}})"
            self.both(rows.format(1))
            self.ours.execute("COMPACT DATABASE public")
            self.both(rows.format(2))
            self.both(*(f"ALTER TABLE {table} ADD c{at} {name} DEFAULT {values[0]}" for at, (name, (values, _)) in enumerate(TYPES.items())))
            self.both(rows.format(3), f"ALTER TABLE {table} " + ", ".join(f"ALTER c{at} DROP DEFAULT" for at in range(len(TYPES))), rows.format(4))
            self.both(f"UPDATE {table} SET c1 = NULL, c2 = 5 WHERE dev = 1", f"SELECT * FROM {table} ORDER BY dev")
            self.ours.execute("COMPACT DATABASE public")
            self.both(f"SELECT * FROM {table} ORDER BY dev")

    def test_times_are_rounded_to_the_digits_of_their_column(self):
        columns = "ts timestamptz(3) NOT NULL, id int, a timestamp(0), b time(1), c timestamp(2)[], d timestamp"
        self.create("rounded_series", columns)
        self.both(f"CREATE TABLE rounded ({columns})")
        for table in "rounded", "rounded_series":
            for at, time in enumerate(["2026-01-01 10:00:00.5", "1999-01-01 10:00:00.5", "1960-01-01 10:00:59.99951"]):
                self.both(f"INSERT INTO {table} VALUES ('{time}', {at}, '{time}', '{time[11:]}', '{{{time}}}', '{time}') RETURNING *")
            self.both(
                f"UPDATE {table} SET a = a + interval '0.7 s' WHERE id = 1", f"ALTER TABLE {table} ALTER d TYPE timestamp(1)",
                f"ALTER TABLE {table} ADD e timestamp(0) DEFAULT '2026-01-01 00:00:00.9'", f"SELECT * FROM {table} ORDER BY id",
                f"SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = '{table}'::regclass AND attnum > 0 ORDER BY attnum",
            )

    def test_every_way_to_read_sees_a_default(self):
        self.create("dense", "ts timestamptz, dev int NOT NULL, v int", segment_by="dev")
        self.both("INSERT INTO dense SELECT to_timestamp(g), g % 2, g FROM generate_series(1, 40000) g")
        self.ours.execute("COMPACT DATABASE public")
        self.both("INSERT INTO dense VALUES (to_timestamp(40001), 2, 0)", "SELECT count(*) FROM dense WHERE v > 5")
        self.both("ALTER TABLE dense ADD n int NOT NULL DEFAULT 7", "CREATE INDEX CONCURRENTLY ON dense (n)", "INSERT INTO dense VALUES (to_timestamp(9), 0, 0, 8)")
        for _ in "from the fill", "from the rows":
            self.both(
                "SELECT count(n), sum(n), min(n), max(n) FROM dense", "SELECT date_trunc('hour', ts), sum(n), max(v) FROM dense GROUP BY 1 ORDER BY 1",
                "SELECT DISTINCT ON (dev) dev, n FROM dense ORDER BY dev, ts DESC", "SELECT count(*) FROM dense WHERE n = 7",
                "SELECT count(*) FROM dense WHERE n < 8", "SELECT sum(n) FROM dense WHERE v < 100", with_types=False,
            )
            self.ours.execute("COMPACT DATABASE public")

    def test_a_default_is_part_of_its_transaction(self):
        self.create("late", "ts timestamptz, v int")
        self.both("CREATE TABLE late_plain (ts timestamptz, v int)")
        for table, end in itertools.product(("late", "late_plain"), ("ROLLBACK", "COMMIT")):
            self.both(
                f"INSERT INTO {table} VALUES (to_timestamp(1), 1)", "BEGIN", f"INSERT INTO {table} VALUES (to_timestamp(9e8), 2)",
                f"ALTER TABLE {table} ADD s text DEFAULT '{end}'", f"INSERT INTO {table} VALUES (to_timestamp(3), 3, NULL)",
                f"SELECT * FROM {table} ORDER BY v", end, f"SELECT * FROM {table} ORDER BY v",
            )

    def test_a_writer_waits_for_a_new_default_and_gets_it(self):
        self.ours.execute("CREATE TABLE busy (id int PRIMARY KEY); INSERT INTO busy VALUES (1)")
        with self.node.connect() as other:
            with self.ours.transaction():
                self.ours.execute("ALTER TABLE busy ADD n int NOT NULL DEFAULT 7")
                self.assertTrue(node.has_to_wait(other, "INSERT INTO busy VALUES (2)"))
            other.execute("INSERT INTO busy VALUES (2)")
        self.assertEqual(self.ours.execute("SELECT sum(n) FROM busy").fetchone(), (14,))

    def test_a_volatile_default_differs_from_row_to_row(self):
        self.create("chance", "ts timestamptz, v int")
        self.both("CREATE TABLE chance_plain (ts timestamptz, v int)")
        for table in "chance", "chance_plain":
            self.both(f"INSERT INTO {table} SELECT to_timestamp(g), g FROM generate_series(1, 50) g")
            self.both(f"ALTER TABLE {table} ADD id uuid DEFAULT gen_random_uuid(), ADD at timestamptz DEFAULT now()")
            self.ours.execute("COMPACT DATABASE public")
            self.both(f"SELECT count(DISTINCT id), count(DISTINCT at) FROM {table}")

    def test_wider_numbers_keep_their_values_and_indexes(self):
        self.both("CREATE TABLE wide (id smallint PRIMARY KEY, r real UNIQUE, p numeric(4, 2))", "INSERT INTO wide VALUES (-32768, 0.1, -1.25), (7, 'NaN', NULL)")
        self.both("ALTER TABLE wide ADD n smallint DEFAULT -3")
        for change in "id TYPE int", "id TYPE bigint", "r TYPE float8", "p TYPE numeric(9, 2)", "n TYPE bigint", "n TYPE text", "id TYPE int":
            self.both(f"ALTER TABLE wide ALTER {change}", "SELECT * FROM wide ORDER BY id", "SELECT n FROM wide WHERE id = -32768", "INSERT INTO wide VALUES (8, 0.1::real)")

    def test_stored_defaults_and_uuids_open(self):
        with node.started(sys.argv[1], "[stores.old]\nurl = 'FOLDER/old'") as server, server.connect() as db:
            shutil.copytree(FIXTURE, server.folder / "old", dirs_exist_ok=True)
            db.execute("RESTORE DATABASE stored FROM 'old'")
            series = db.execute("SELECT count(*), sum(n) FROM stored.series WHERE id = md5(extract(epoch FROM ts)::int::text)::uuid")
            self.assertEqual(series.fetchone(), (100, 700))
            self.assertEqual(db.execute("SELECT * FROM stored.plain ORDER BY id").fetchall(), [(-1, "old"), (2**40, None)])


class Rewrites(Beside):
    def test_a_large_ordinary_table_is_indexed_and_rewritten_in_parts(self):
        self.both("CREATE TABLE big (id int PRIMARY KEY, n int, s text)", f"INSERT INTO big SELECT g, g % {LARGE - 1}, 's' || g FROM generate_series(1, {LARGE}) g")
        for change in "ALTER TABLE big ADD UNIQUE (n)", "ALTER TABLE big ALTER n TYPE smallint", "CREATE UNIQUE INDEX ON big (s)", "ALTER TABLE big ALTER n TYPE text USING now()":
            self.both(change, "UPDATE big SET s = s || '!' WHERE id = 5", "INSERT INTO big (id, s) VALUES (0, 's69999')", "DELETE FROM big WHERE id = 0")
        self.ours.execute("COMPACT DATABASE public")
        self.both("SELECT count(*), count(DISTINCT n) FROM big", "SELECT id, s FROM big WHERE s IN ('s1', 's5!!!!', 's70000') ORDER BY id")

    def test_a_large_table_changes_within_a_transaction_that_has_written_it(self):
        self.both("CREATE TABLE kinds (id int PRIMARY KEY)", "INSERT INTO kinds VALUES (0), (1)", "CREATE TABLE items (id int, kind int)")
        self.both(f"INSERT INTO items (id, kind) SELECT g, g % 3 FROM generate_series(1, {LARGE}) g")
        self.both("BEGIN", "INSERT INTO items VALUES (-1, 1)", "ALTER TABLE items ADD FOREIGN KEY (kind) REFERENCES kinds", "ROLLBACK")
        self.both(
            "BEGIN", "ALTER TABLE items ADD note text", "INSERT INTO kinds VALUES (2)", "INSERT INTO items VALUES (0, 1, 'own')", "CREATE UNIQUE INDEX ON items (id)",
            "ALTER TABLE items ADD FOREIGN KEY (kind) REFERENCES kinds", "DELETE FROM items WHERE id = 2",
            "SAVEPOINT s", "CREATE UNIQUE INDEX ON items (kind)", "ROLLBACK TO s", "COMMIT",
        )
        self.ours.execute("COMPACT DATABASE public")
        self.both("SELECT * FROM items WHERE id IN (-1, 0, 1, 2) ORDER BY id", "INSERT INTO items VALUES (9, 1)", "INSERT INTO kinds VALUES (3)", "DELETE FROM kinds WHERE id = 2")

    def test_a_hypertable_is_copied_twice_in_a_transaction_that_has_written_it(self):
        self.create("twice", "ts timestamptz, a int, b int")
        self.both("INSERT INTO twice VALUES (to_timestamp(1), 1, 1)")
        for end in "ROLLBACK", "COMMIT":
            self.both(
                "BEGIN", "INSERT INTO twice VALUES (to_timestamp(2), 2, 2)", "ALTER TABLE twice ADD c int DEFAULT 3", "ALTER TABLE twice ALTER a TYPE text, ALTER b TYPE float8",
                "UPDATE twice SET a = a || '!'", end, "SELECT * FROM twice ORDER BY ts",
            )
        self.both("CREATE TABLE parents (id int PRIMARY KEY)", "ALTER TABLE twice ADD p int REFERENCES parents INITIALLY DEFERRED")
        self.assertEqual(outcome(self.ours, "INSERT INTO twice (ts, p) VALUES (now(), 9); ALTER TABLE twice ALTER b TYPE text"), "23503")
        self.both("ALTER TABLE twice ADD id serial", "SELECT count(DISTINCT id) FROM twice")
        eventually(lambda: not copies(self.node))

    def test_a_table_with_tags_becomes_a_hypertable_that_may_upsert(self):
        self.ours.execute("CREATE TABLE tagged (v double, n bigint unsigned, TAGS(host)); INSERT INTO tagged (time, host, v, n) VALUES ('2026-01-01', 'a', 1, 2)")
        self.ours.execute("SELECT create_hypertable('tagged', 'time', migrate_data => true)")
        self.ours.execute("CREATE TABLE restored (ts timestamptz, v int) WITH (tsdb.hypertable, upsert); ALTER TABLE restored ADD PRIMARY KEY (ts)")
        self.ours.execute("ALTER TABLE tagged RENAME time TO ts")
        self.assertEqual(self.ours.execute("SELECT host, v, n FROM tagged").fetchall(), [("a", 1, 2)])
        for option, expected in ("SET (upsert = true)", "INSERT 0 1"), ("RESET (upsert)", "23505"):
            self.ours.execute(f"ALTER TABLE tagged {option}")
            self.assertEqual(outcome(self.ours, "INSERT INTO tagged (ts, host, v) VALUES ('2026-01-01', 'a', 5)"), expected)
        self.assertEqual(self.ours.execute("SELECT host, v, n FROM tagged").fetchall(), [("a", 5, None)])

    def test_a_constraint_that_is_not_valid_holds_only_for_new_rows(self):
        self.both("CREATE TABLE owners (id int PRIMARY KEY)", "INSERT INTO owners VALUES (1)", "CREATE TABLE lax (ts timestamptz NOT NULL, n int)")
        self.create("lax_series", "ts timestamptz, n int")
        for table, rule in itertools.product(("lax", "lax_series"), ("CHECK (n > 0)", "FOREIGN KEY (n) REFERENCES owners")):
            bad, validate = f"INSERT INTO {table} VALUES (now(), 0)", f"ALTER TABLE {table} VALIDATE CONSTRAINT late"
            shown = "SELECT convalidated, pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'late'"
            self.both(bad, f"ALTER TABLE {table} ADD CONSTRAINT late {rule} NOT VALID", f"ALTER TABLE {table} ALTER ts TYPE timestamptz(0)" if "KEY" in rule else f"ALTER TABLE {table} ADD id serial", bad, shown, validate, f"UPDATE {table} SET n = 1", validate, shown)
            self.both(f"ALTER TABLE {table} DROP CONSTRAINT late", validate)

    def test_a_generated_column_follows_every_change(self):
        self.both("CREATE TABLE made (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (n * 2) STORED UNIQUE, n int)")
        with self.ours.cursor() as cursor, cursor.copy("COPY made TO STDOUT CSV HEADER") as copy:
            self.assertEqual(b"".join(copy), b"id,n\n")
        for change in (
            "INSERT INTO made VALUES (1, DEFAULT, 1), (2, DEFAULT, NULL) RETURNING *", "INSERT INTO made VALUES (3, 3, 3)", "UPDATE made SET twice = 1", "UPDATE made SET n = 1",
            "INSERT INTO made (id, n) VALUES (1, 7) ON CONFLICT (id) DO UPDATE SET n = excluded.twice", "ALTER TABLE made RENAME n TO m", "UPDATE made SET m = id + 4",
            "ALTER TABLE made ADD s text GENERATED ALWAYS AS (m::text || '!') STORED", "ALTER TABLE made ADD r float8 GENERATED ALWAYS AS (random()) STORED",
            "ALTER TABLE made ADD FOREIGN KEY (twice) REFERENCES made ON DELETE SET NULL",
            "ALTER TABLE made ADD r int GENERATED ALWAYS AS (twice) STORED", "ALTER TABLE made ALTER m TYPE bigint", "ALTER TABLE made DROP m", "ALTER TABLE made DROP m CASCADE",
        ):
            self.both(change, "SELECT * FROM made ORDER BY id")

    def test_no_other_session_or_backup_sees_a_copy(self):
        with node.started(sys.argv[1], "[stores.kept]\nurl = 'FOLDER/kept'") as server, server.connect() as db, server.connect() as other:
            db.execute("CREATE TABLE h (ts timestamptz, dev int, n int, PRIMARY KEY (ts, dev)) WITH (tsdb.hypertable); INSERT INTO h VALUES ('2026-01-01', 1, 1)")
            listings = "SELECT relname FROM pg_class ORDER BY 1", "SHOW TABLES", "SELECT count(*) FROM timescaledb_information.hypertables"
            before = [outcome(other, listing) for listing in listings]
            db.execute("BEGIN; INSERT INTO h VALUES ('2026-01-01', 2, 777); ALTER TABLE h ALTER n TYPE text")
            self.assertEqual((copies(server), [outcome(other, listing) for listing in listings]), (1, before))
            self.assertEqual([series["name"] for series in server.influxql("SELECT * FROM /.*/")], ["h"])
            names = [f"__rewrite_{table}_1_1" for table in range(30)]
            self.assertEqual({outcome(other, f"{verb} {name}") for name in names for verb in ("SELECT * FROM", "DELETE FROM", "DROP TABLE")}, {"42P01"})
            self.assertIn("42P07", (outcome(other, f"CREATE VIEW {name} AS SELECT 1; DROP VIEW {name}") for name in names))
            other.execute("BACKUP DATABASE public TO 'kept'")
            db.execute("COMMIT")
            other.execute("RESTORE DATABASE public AS earlier FROM 'kept'")
            self.assertEqual(other.execute("SELECT tablename, (SELECT sum(n) FROM earlier.h) FROM pg_tables WHERE schemaname = 'earlier'").fetchall(), [("h", 1)])
            self.assertEqual(outcome(db, "ALTER TABLE h ALTER dev TYPE text USING 'same'"), "23505")

    def test_a_failed_copy_names_its_table_and_leaves_none(self):
        self.create("narrow", "ts timestamptz, n int CONSTRAINT small CHECK (n < 5)")
        self.both("INSERT INTO narrow VALUES (to_timestamp(1), 1)")
        with self.assertRaisesRegex(Exception, 'relation "narrow" violates check constraint "small"'):
            self.ours.execute("ALTER TABLE narrow ALTER n TYPE bigint USING n + 5")
        eventually(lambda: not copies(self.node))


def copies(server):
    metrics = requests.get(f"{server.http}/metrics").text
    return float(re.search(r'catalog_objects\{.*"table_copy".* (\S+)', metrics)[1])


class Writers(PodTest):
    def setUp(self):
        super().setUp()
        self.nodes = self.pods(3)
        start(*self.nodes)
        self.db = self.nodes[0].connect()

    @contextlib.contextmanager
    def changing(self, table, time="ts", is_keyed_series=False):
        """Inserts, updates and deletes through two nodes. Afterwards the table must have what was acknowledged."""
        rows, failures, stop = {}, [], threading.Event()

        def write(number):
            own = self.nodes[number].connect()
            # How long writers wait depends on the machine; bench/schema_changes.py measures it.
            own.execute("SET lock_timeout = '2min'")
            for turn in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
                # Some rows come late, in other buckets too.
                new, old = -2 * turn - number, -2 * (turn - 3) - number
                changes = [(f"INSERT INTO {table} ({time}, id, n) VALUES (to_timestamp({LARGE - new if turn % 4 else new * 86400}), {new}, '1')", new, 1)]
                if old in rows and turn % 3:
                    changes.append((f"UPDATE {table} SET n = '2' WHERE id = {old}", old, 2) if turn % 3 == 1 else (f"DELETE FROM {table} WHERE id = {old}", old, None))
                for statement, key, value in changes:
                    result = outcome(own, statement)
                    if is_keyed_series and result in ("40001", "40003") and statement.startswith("INSERT"):
                        # It met the commit of the change. With the key, repeating it stores no second row.
                        result = outcome(own, statement)
                    if result.endswith(" 1"):
                        rows[key] = value
                    else:
                        failures.append((statement, result))

        def go_on():
            count = len(rows)
            eventually(lambda: len(rows) > count + 6)

        threads = [threading.Thread(target=write, args=(number,)) for number in (1, 2)]
        for thread in threads:
            thread.start()
        try:
            go_on()
            yield go_on
            go_on()
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        self.assertEqual(failures, [])
        stored = self.db.execute(f"SELECT id, n::int FROM {table} WHERE id < 0 ORDER BY id").fetchall()
        self.assertEqual(stored, sorted(row for row in rows.items() if row[1]))

    def test_a_hypertable_is_filled_and_copied_without_a_failed_or_lost_write(self):
        self.db.execute("CREATE TABLE m (ts timestamptz, id int, n int) WITH (tsdb.hypertable)")
        self.db.execute(f"INSERT INTO m SELECT to_timestamp(g), g, 1 FROM generate_series(1, {LARGE}) g")
        with self.changing("m") as go_on:
            for change in "ADD site int DEFAULT 7", "ALTER n TYPE numeric(5, 1)", "SET (tsdb.segmentby = 'site'); SELECT 1":
                # On a stalled machine, the writers stop waiting for its commit.
                results = (outcome(self.db, f"ALTER TABLE m {change}") for _ in range(3))
                self.assertEqual(next((result for result in results if result != "40001"), "40001"), "ALTER TABLE")
                go_on()
        self.assertEqual(self.db.execute("SELECT count(*) FILTER (WHERE id > 0), bool_and(site IS NOT DISTINCT FROM 7) FROM m").fetchone(), (LARGE, True))
        eventually(lambda: not copies(self.nodes[0]))

    def test_a_series_table_gets_a_default_and_a_key_without_a_lost_write(self):
        self.db.execute("CREATE TABLE s (time timestamptz, id bigint, n text) USING series")
        self.db.execute("INSERT INTO s SELECT to_timestamp(g), g % 9 + 1, '1' FROM generate_series(1, 5000) g")
        with self.changing("s", "time", is_keyed_series=True) as go_on:
            for change in "ADD r float8 NOT NULL DEFAULT random()", "ADD PRIMARY KEY (time, id)":
                self.db.execute(f"ALTER TABLE s {change}")
                go_on()
        self.assertEqual(self.db.execute("SELECT count(*) FILTER (WHERE id > 0), count(*) - count(r) FROM s").fetchone(), (5000, 0))

    def test_a_series_table_gets_a_check_and_a_type_without_a_lost_write(self):
        self.db.execute("CREATE TABLE s (n BIGINT, TAGS(id BIGINT))")
        self.db.execute("INSERT INTO s SELECT to_timestamp(g), g % 9 + 1, 1 FROM generate_series(1, 5000) g")
        with self.changing("s", "time", is_keyed_series=True) as go_on:
            for change in "ADD CHECK (n > 0)", "ALTER n TYPE DOUBLE":
                self.db.execute(f"ALTER TABLE s {change}")
                go_on()
        self.assertEqual(self.db.execute("SELECT sum(n) FROM s WHERE id > 0").fetchone(), (5000,))

    def test_an_ordinary_table_is_rewritten_without_a_failed_or_lost_write(self):
        self.db.execute("CREATE TABLE t (id int PRIMARY KEY, ts timestamptz, n int)")
        self.db.execute(f"INSERT INTO t SELECT g, to_timestamp(g), 1 FROM generate_series(1, {LARGE}) g")
        with self.changing("t"):
            self.db.execute("BEGIN; ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE t ALTER n TYPE text; COMMIT")
            self.db.execute("SELECT create_hypertable('t', 'ts', migrate_data => true)")

    def test_a_kill_leaves_the_tables_as_they_were(self):
        self.db.execute("CREATE TABLE m (ts timestamptz, n int) WITH (tsdb.hypertable); CREATE TABLE t (id int PRIMARY KEY, n int)")
        self.db.execute(f"INSERT INTO m SELECT to_timestamp(g), g FROM generate_series(1, {LARGE}) g; INSERT INTO t SELECT g, g FROM generate_series(1, {LARGE}) g")
        other = self.nodes[1].connect()
        other.execute("SET lock_timeout = '10ms'")
        # Each takes minutes.
        slow = "TYPE text USING " + " || ".join(f"md5(repeat(n::text, {1000 + more}))" for more in range(40))
        threads = [threading.Thread(target=outcome, args=(self.nodes[0].connect(), f"ALTER TABLE {table} ALTER n {slow}")) for table in "mt"]
        for thread in threads:
            thread.start()
        eventually(lambda: copies(self.nodes[1]) and outcome(other, "UPDATE t SET n = 1 WHERE id = 1") == "55P03")
        self.nodes[0].process.kill()
        self.nodes[0].process.wait()
        for thread in threads:
            thread.join()
        self.nodes[0].start()
        eventually(lambda: not copies(self.nodes[1]) and outcome(other, "UPDATE t SET n = 2 WHERE id = 1") == "UPDATE 1")
        self.assertEqual(other.execute("SELECT (SELECT count(n + 1) FROM m), (SELECT count(DISTINCT n + 1) FROM t)").fetchone(), (LARGE, LARGE - 1))


if __name__ == "__main__":
    main()
