"""Subscribers, sources and alerts go on through DDL, or say why not: readers.py CNOSDB_BINARY [TEST…]"""

import json
from urllib.parse import urlsplit

import brokers
import psycopg
import servers
from clusters import rows
from life_kit import (
    CHUNKS,
    COLUMNS,
    KEY,
    SUBSCRIPTION,
    TABLE,
    VIEW,
    LifeTest,
    count,
    counted,
    create_database,
    day,
    downsample,
    drop,
    fill,
    link_to,
    problems,
    run,
    site,
    wait_for,
)
from log_kit import one
from pods import main

ALERT = "CREATE ALERT hot EVERY '1s' AS SELECT max(v) AS value FROM t HAVING max(v) > {}"


def alert_state(db):
    return rows(db, "SHOW ALERTS")[0]["state"]


def expire_and_rewrite(db):
    """Writes old rows, drops them and rewrites their table, mostly within one cut. Yields how many rows were written."""
    for rounds in range(1, 4):
        # The first drop waits for the readers, so that the second need not.
        run(db, fill(f"early{rounds}"), drop())
        run(db, fill(f"late{rounds}"), drop(), "ALTER TABLE t ALTER v TYPE int USING v + 1")
        yield 20 + 40 * rounds


class Cloud(LifeTest):
    @classmethod
    def settings(cls):
        cls.cloud, cls.broker = site(cls.stack), brokers.Mosquitto(cls.stack, "unused")
        return link_to(cls.stack, cls.cloud)[1] + brokers.connection("mqtt", cls.broker.url)

    def setUp(self):
        super().setUp()
        create_database(self.cloud.db)

    def subscribe(self, statement=SUBSCRIPTION):
        run(self.db, statement)
        wait_for(lambda: count(self.cloud.db), 20)

    def test_rejects_past_the_ttl_join_the_windows_if_asked(self):
        self.subscribe()
        cloud = self.cloud.db
        downsample(cloud)
        run(self.db, fill(hours="13, 13"))
        wait_for(lambda: (count(cloud), count(cloud, "cnosdb_changes_rejects")), (10, 15))
        for option, windows, left in ("", 25, 15), ("DOWNSAMPLE", 40, 0):
            run(cloud, f"APPLY REJECTS ON d {option}")
            self.assertEqual((counted(cloud), count(cloud, "cnosdb_changes_rejects")), (windows, left))

    def test_a_table_without_a_key_is_sent(self):
        self.subscribe()
        run(self.db, "CREATE TABLE notes (n int) USING heap", "INSERT INTO notes VALUES (1), (1), (2)")
        wait_for(lambda: (count(self.cloud.db, "notes"), problems(self.db)), (3, []))
        changes = "INSERT INTO notes VALUES (1)", "UPDATE notes SET n = n + 1", "DELETE FROM notes WHERE n = 3"
        for change in *changes, "ALTER TABLE notes ALTER n TYPE bigint USING n + 1", "TRUNCATE notes":
            run(self.db, change)
            notes = "SELECT n FROM notes ORDER BY n"
            wait_for(lambda notes=notes: self.cloud.db.execute(notes).fetchall(), self.db.execute(notes).fetchall())

    def test_either_side_may_rename_a_key_together_with_a_rewrite(self):
        self.subscribe()
        migration = "BEGIN; ALTER TABLE t ALTER v TYPE bigint USING v + 1; ALTER TABLE t RENAME k TO {}; COMMIT"
        run(self.db, migration.format("name"))
        wait_for(lambda: count(self.cloud.db, "t WHERE k = 'a' AND v = 2"), 20)
        run(self.cloud.db, migration.format("label"))
        run(self.db, "INSERT INTO t VALUES (now(), 'b')")
        wait_for(lambda: count(self.cloud.db, "t WHERE label = 'b'"), 1)

    def test_rows_that_expire_just_before_a_rewrite_reach_the_cloud(self):
        self.subscribe()
        for written in expire_and_rewrite(self.db):
            wait_for(lambda: count(self.cloud.db), written)

    def test_the_cloud_gets_the_history_of_an_alert_but_not_its_state(self):
        self.subscribe(SUBSCRIPTION.split(" WITH")[0])
        run(self.cloud.db, ALERT.format(100))
        run(self.db, ALERT.format(0))
        wait_for(lambda: (count(self.cloud.db, '"ALERTS"') or 0) > 1)
        self.assertEqual(alert_state(self.cloud.db), "inactive")

    def test_a_source_and_an_alert_follow_renames(self):
        run(self.db, "CREATE SOURCE s FROM 'mqtt' INTO t WITH (topic = 'plant')", ALERT.format(5))
        wait_for(lambda: rows(self.db, "SHOW SOURCES")[0]["state"], "running")
        run(self.db, "BEGIN; ALTER TABLE t RENAME v TO y; ALTER TABLE t RENAME y TO x; COMMIT")
        self.broker.send("plant", ['{"time": "2026-01-01 00:00Z", "k": "b", "v": 9}'])
        wait_for(lambda: (count(self.db, "t WHERE x = 9"), alert_state(self.db)), (1, "firing"))
        run(self.db, "ALTER TABLE t RENAME TO u", "DELETE FROM u")
        self.assert_warned("keeps the old name")
        wait_for(lambda: alert_state(self.db), "inactive")
        run(self.db, TABLE, fill(v="6"))
        wait_for(lambda: alert_state(self.db), "firing")

    def test_a_rename_warns_of_the_jobs_and_rules_that_cannot_follow(self):
        run(self.db, "CREATE PROCEDURE p(id int, config jsonb) LANGUAGE plpgsql AS $$ BEGIN PERFORM max(v) FROM d.t; END $$")
        job = one(self.db, "SELECT add_job('p', '1 day', scheduled => false)")
        run(self.db, "CREATE RULE r EVERY '1d' AS PROMQL 'sum(t_w)'")
        for rename, readers in ("k TO c", []), ("v TO x", [f"job job_{job}"]), ("TO u", [f"job job_{job}", "rule r"]):
            self.db.warnings.clear()
            run(self.db, f"ALTER TABLE t RENAME {rename}")
            self.assertEqual(sorted(text.split(" keeps the old name")[0] for text in self.db.warnings), readers)
        listed = "SELECT kind, name FROM cluster_schema.problems WHERE detail LIKE '%\"t\", which was renamed%'"
        self.assertEqual(self.db.execute(listed).fetchall(), [("rule", "r")])
        run(self.db, "ALTER TABLE u RENAME TO t")
        self.assertEqual(self.db.execute(listed).fetchall(), [])

    def test_only_series_tables_decide_whether_a_rule_has_missed_a_rename(self):
        run(self.db, "CREATE TABLE k (id int PRIMARY KEY)", "CREATE RULE r EVERY '1d' AS PROMQL 'sum by (k) (t_w)'")
        run(self.db, "ALTER TABLE k RENAME TO keys")
        self.assertNotIn(("rule", "r"), problems(self.db))
        run(self.db, "ALTER TABLE t RENAME TO u", "CREATE VIEW t AS SELECT * FROM u")
        self.assertIn(("rule", "r"), problems(self.db))

    def test_a_rule_is_a_problem_until_all_its_names_are_back(self):
        run(self.db, "CREATE RULE r EVERY '1d' AS PROMQL 'sum(t_v) + sum(t_w)'")
        for rename, is_listed in ("v TO x", True), ("w TO y", True), ("x TO v", True), ("y TO w", False):
            run(self.db, f"ALTER TABLE t RENAME {rename}")
            self.assertEqual(("rule", "r") in problems(self.db), is_listed, rename)

    def test_a_rename_warns_of_the_dashboards_that_have_the_old_name(self):
        charts = {"format": 1, "charts": [{"text": "SELECT v\nFROM\nt", "database": ""}, {"text": "SELECT w FROM t", "database": "other"}]}
        run(self.db, "CREATE TABLE cnosdb_dashboards (id text PRIMARY KEY, definition jsonb) USING heap")
        self.db.execute("INSERT INTO cnosdb_dashboards VALUES ('1', %s), ('2', '[]')", [json.dumps(charts)])
        for rename, warnings_count in ("w TO y", 0), ("v TO x", 1), ("TO u", 1):
            self.db.warnings.clear()
            run(self.db, f"ALTER TABLE t RENAME {rename}")
            self.assertEqual(sum('a dashboard of database "d" keeps' in text for text in self.db.warnings), warnings_count, rename)


class WithSubscriber(LifeTest):
    database = "cnosdb"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        url = cls.enterClassContext(servers.postgres(settings=["wal_retrieve_retry_interval=200"]))
        cls.pg = cls.enterClassContext(psycopg.connect(url, autocommit=True, options="-c search_path=d"))

    def subscribe(self, tables="TABLE t", key=f", {KEY}"):
        run(self.db, f"CREATE PUBLICATION p FOR {tables}")
        self.addCleanup(run, self.db, "DROP PUBLICATION p")
        address = f"host=127.0.0.1 port={urlsplit(self.edge.pods[0].url).port} dbname={self.database} user=root"
        run(self.pg, f"CREATE SCHEMA d; CREATE TABLE t ({COLUMNS}{key})", f"CREATE SUBSCRIPTION s CONNECTION '{address}' PUBLICATION p")
        self.addCleanup(run, self.pg, "DROP SUBSCRIPTION s", "DROP SCHEMA d CASCADE")
        wait_for(lambda: one(self.pg, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel"))

    def assert_subscriber_has(self, wanted):
        """A further row shows that it still follows."""
        mark = one(self.db, "INSERT INTO t VALUES (now(), 'mark') RETURNING time")
        wait_for(lambda: count(self.pg, f"t WHERE time = '{mark}'"), 1)
        self.assertEqual(count(self.pg, "t WHERE k <> 'mark'"), wanted)


class Slots(WithSubscriber):
    def test_a_type_that_keeps_all_values_stops_no_slot(self):
        run(self.db, "DROP TABLE t", f"CREATE TABLE t ({COLUMNS}) {CHUNKS}", fill())
        self.subscribe(key="")
        run(self.db, drop(), "ALTER TABLE t ALTER v TYPE numeric(12)")
        self.assert_subscriber_has(20)
        run(self.db, "BEGIN; ALTER TABLE t ALTER w TYPE float8 USING w::float8; COMMIT")
        self.assert_subscriber_has(20)

    def test_rows_that_expire_just_before_a_rewrite_reach_the_subscriber(self):
        self.subscribe()
        for written in expire_and_rewrite(self.db):
            self.assert_subscriber_has(written)

    def test_the_first_alert_stops_no_subscriber_of_all_tables(self):
        self.subscribe("ALL TABLES")
        run(self.db, ALERT.format(0))
        wait_for(lambda: bool(count(self.db, '"ALERTS_STATE"') and count(self.db, '"ALERTS"') and count(self.db, '"ALERTS_FOR_STATE"')))
        self.assert_subscriber_has(20)
        run(self.db, "CREATE PUBLICATION later FOR ALL TABLES")
        listed = self.db.execute("SELECT tablename FROM pg_publication_tables WHERE pubname = 'later'")
        self.assertEqual(sorted(listed), [("ALERTS",), ("ALERTS_FOR_STATE",), ("t",)])


class Housekeeping(WithSubscriber):
    database = "app"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        run(cls.edge.db, "CREATE TENANT app WITH mode = 'postgresql'")
        cls.edge.db = cls.edge.pods[0].connect(dbname="app", options="-c search_path=d", prepare_threshold=None)

    def setUp(self):
        run(self.db, "DROP SCHEMA IF EXISTS d CASCADE", "CREATE SCHEMA d")

    def test_a_detached_partition_expires_and_can_return(self):
        bound = day(11).removeprefix("timestamptz")
        old = f"FOR VALUES FROM (MINVALUE) TO ({bound})"
        run(self.db, f"CREATE TABLE t ({COLUMNS}, {KEY}) PARTITION BY RANGE (time)", f"CREATE TABLE past PARTITION OF t {old}")
        run(self.db, f"CREATE TABLE present PARTITION OF t FOR VALUES FROM ({bound}) TO (MAXVALUE)", fill(), VIEW)
        self.subscribe("TABLE t WITH (publish_via_partition_root)")
        detach = "ALTER TABLE t DETACH PARTITION past"
        for change in detach, f"ALTER TABLE t ATTACH PARTITION past {old}", f"{detach}; DROP TABLE past":
            run(self.db, change)
            self.assert_subscriber_has(20)
            self.assertEqual(one(self.db, "SELECT sum(n) FROM daily WHERE top = 1"), 20)

    def test_a_detached_partition_leaves_its_downsampled_windows(self):
        bound = day(7).removeprefix("timestamptz")
        old = f"FOR VALUES FROM (MINVALUE) TO ({bound})"
        run(self.db, f"CREATE TABLE t ({COLUMNS}, {KEY}) PARTITION BY RANGE (time)", f"CREATE TABLE past PARTITION OF t {old}")
        run(self.db, f"CREATE TABLE present PARTITION OF t FOR VALUES FROM ({bound}) TO (MAXVALUE)", fill())
        run(self.db, "ALTER SCHEMA d SET DOWNSAMPLE '1d:10y'", "ALTER SCHEMA d SET TTL '11d'", "COMPACT DATABASE d")
        for change, windows in ("DETACH PARTITION past", 18), (f"ATTACH PARTITION past {old}", 20):
            run(self.db, f"ALTER TABLE t {change}")
            self.assertEqual((counted(self.db), count(self.db, "past")), (windows, 2))

    def test_a_detached_default_partition_leaves_the_windows_between_its_rows(self):
        run(self.db, f"CREATE TABLE t ({COLUMNS}, {KEY}) PARTITION BY RANGE (time)", "CREATE TABLE rest PARTITION OF t DEFAULT", fill())
        run(self.db, "ALTER SCHEMA d SET DOWNSAMPLE '1d:10y'", "ALTER SCHEMA d SET TTL '99d'")
        run(self.db, f"CREATE TABLE future PARTITION OF t FOR VALUES FROM ({day(0).removeprefix('timestamptz')}) TO (MAXVALUE)")
        run(self.db, drop(), fill("late", days="41, 41"))
        # Chunks are a week long, so the weekday decides how many rows are left.
        left = count(self.db)
        self.assertIn(left, range(6, 10))
        run(self.db, "ALTER TABLE t DETACH PARTITION rest")
        self.assertEqual((counted(self.db), count(self.db, "rest")), (21 - left, left))

    def test_a_view_keeps_pruned_rows_if_asked(self):
        policy = "SELECT add_continuous_aggregate_policy('daily', INTERVAL '5 days', NULL, INTERVAL '1 day')"
        run(self.db, TABLE, fill(), VIEW, policy, f"DELETE FROM t WHERE time < {day(39)}", "ALTER MATERIALIZED VIEW daily SET (keep_pruned)")
        for condition, left in (f"time < {day(37)} AND k = 'a'", 18), ("time < now() - INTERVAL '11 days'", 18), (f"time < {day(3)}", 17):
            run(self.db, f"DELETE FROM t WHERE {condition}")
            self.assertEqual(count(self.db, "daily"), left, condition)
        self.assertEqual(count(self.db), 1)


if __name__ == "__main__":
    main()
