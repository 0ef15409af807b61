"""The parts of the life of data that DDL and copies work on: the database `x`, and the downsampled database `y`.

They check rules instead of outcomes. Each row counts in its view or is kept as a reject. A copy answers as its original
does, and takes rows. A reader follows, or the statement warns. Retention changes no value that stays.
"""

import contextlib
import subprocess
import time

import psycopg
from clusters import rows
from life_places import CHUNKS
from log_kit import text_of

DAY = 86_400
DAYS = 12
COLUMNS = "time timestamptz NOT NULL, k text NOT NULL, v int, w int, id bigserial, PRIMARY KEY (time, k)"
BY_DAY = "SELECT time_bucket('1 day', time) AS day, {} FROM {} GROUP BY 1"
TOTALS = "count(*) AS n, sum(v)::bigint AS total"


def alert_state(db, name):
    return next(row["state"] for row in rows(db, "SHOW ALERTS") if row["alert_name"] == name)


def seconds_of(db, table):
    with contextlib.suppress(psycopg.errors.UndefinedTable):
        return {int(moment.timestamp()) for (moment,) in db.execute(f"SELECT time FROM {table}")}


class Part:
    """A table whose rows each have a second of their own."""

    def __init__(self, life, table):
        self.life, self.run, self.table, self.rows = life, life.run, table, {}
        self.key, self.value, self.first_day = "k", "v", (int(time.time()) // DAY - DAYS - 1) * DAY
        self.run(f"CREATE DATABASE {table[0]} WITH VNODE_DURATION '8d' REPLICA {len(life.places.edge.pods)}")
        self.run(f"CREATE TABLE {table} ({COLUMNS}) {CHUNKS}")
        self.insert([self.first_day + day * DAY + hour * 3600 for day in range(DAYS) for hour in (3, 21)])

    def ask(self, query):
        return sorted(self.life.places.edge.db.execute(query))

    def insert(self, seconds, value=None):
        new = {second: value or self.life.randrange(1000) for second in seconds}
        values = ", ".join(f"('{text_of(second)}', 'a', {value})" for second, value in new.items())
        self.run(f"INSERT INTO {self.table} (time, {self.key}, {self.value}) VALUES {values}")
        self.rows.update(new)

    def drop_chunks(self, relation=None):
        end = self.first_day + self.life.randrange(1, DAYS) * DAY
        self.run(f"SELECT drop_chunks('{relation or self.table}', older_than => timestamptz '{text_of(end)}')")

    def totals(self):
        return [(len(self.rows), sum(self.rows.values()))]


class Migrated(Part):
    """It has views, and is sent to the cloud."""

    def __init__(self, life):
        super().__init__(life, "x.t")
        self.has_w = True
        self.run(f"CREATE MATERIALIZED VIEW x.daily AS {BY_DAY.format(TOTALS, 'x.t')}")
        self.run(f"CREATE TABLE x.meter ({COLUMNS}) {CHUNKS}")
        self.run("INSERT INTO x.meter (time, k, v) SELECT time, k, sum(v) OVER (ORDER BY time) FROM x.t")
        self.run(f"CREATE MATERIALIZED VIEW x.used AS {BY_DAY.format('round(consumption(time, v)::numeric, 3) AS gain', 'x.meter')}")
        self.gains = self.ask("SELECT * FROM x.used")
        life.places.cloud.db.execute("CREATE DATABASE x")
        self.run("CREATE SUBSCRIPTION up ON x DESTINATIONS ALL 'cloud_x' WITH (tags = 'site=a')")
        self.check_copies()
        life.expect("the first copy", lambda: rows(life.places.edge.db, "SHOW SUBSCRIPTIONS ON x")[0]["state"], "running")
        self.drop_chunks()

    def new_name(self):
        self.life.serial += 1
        return f"c{self.life.serial}"

    def write(self, value=None):
        self.life.serial += 1
        self.insert([self.first_day + day * DAY + DAY // 2 + self.life.serial for day in self.life.sample(range(DAYS), 4)], value)

    def expire(self):
        self.write()
        self.drop_chunks()

    def migrate(self):
        """Changes columns in one transaction, under an alert."""
        limit = max(self.rows.values())
        self.run(f"CREATE ALERT x.high EVERY '1s' AS SELECT max({self.value}) AS value FROM x.t HAVING max({self.value}) > {limit}")
        changes = []
        for change in self.life.sample(["rewrite", "key", "value"], 2):
            if change == "rewrite":
                changes.append(f"ALTER {self.value} TYPE int USING {self.value} + 0")
            else:
                changes.append(f"RENAME {getattr(self, change)} TO {(name := self.new_name())}")
                setattr(self, change, name)
        self.run(f"BEGIN; {''.join(f'ALTER TABLE x.t {change}; ' for change in changes)}COMMIT")
        self.write(limit + 1)
        self.life.expect("an alert after DDL", lambda: alert_state(self.life.places.edge.db, "high"), "firing")
        self.run("DROP ALERT x.high")

    def toggle_column(self):
        self.run(f"ALTER TABLE x.t {'DROP w' if self.has_w else 'ADD w int'}")
        self.has_w = not self.has_w

    def create_table(self):
        name, places = self.new_name(), self.life.places
        places.edge.db.warnings.clear()
        self.run(f"CREATE TABLE x.{name} (time timestamptz {self.life.choice(['', 'PRIMARY KEY'])}) USING heap")
        self.run(f"INSERT INTO x.{name} VALUES ('{text_of(1)}')")
        if not places.edge.db.warnings:
            self.life.outages.close()
            self.life.expect("a new table in the cloud", lambda: seconds_of(places.cloud.db, f"x.{name}"), {1})
        self.run(f"DROP TABLE x.{name}")

    def reload(self):
        self.run("TRUNCATE x.t")
        self.insert(list(self.rows))
        self.run("DELETE FROM x._sealed_daily WHERE kind = 'rejected'")
        self.run("CALL refresh_continuous_aggregate('x.daily', NULL, NULL, force => true)")
        self.life.expect("a reloaded view", lambda: self.ask("SELECT sum(n), sum(total) FROM x.daily"), self.totals(), seconds=0)

    def expire_view(self):
        self.drop_chunks("x.meter")
        self.drop_chunks("x.used")

    def check(self):
        live = {second // DAY for second in seconds_of(self.life.places.edge.db, "x.t")}
        found = {int(day.timestamp()) // DAY: n for day, n in self.ask("SELECT day, n FROM x.daily")}
        rejects = "".join(bytes(lines).decode() for (lines,) in self.ask("SELECT content FROM x._sealed_daily WHERE kind = 'rejected'"))
        # A late row that the view leaves out is safe while its table has it.
        for day in {second // DAY for second in self.rows} - live:
            kept = found.get(day, 0) + rejects.count(text_of(day * DAY)[:10])
            assert kept == sum(second // DAY == day for second in self.rows), f"a view and its rejects have {kept} rows of a day"
        gains = self.ask("SELECT * FROM x.used")
        assert gains == self.gains[-len(gains) :], f"retention has changed a value: {gains[0]}"

    def check_copies(self):
        self.life.expect("a migrated table in the cloud", lambda: seconds_of(self.life.places.cloud.db, "x.t"), set(self.rows))


class Copied(Part):
    """It is downsampled without a view, and each copy takes its place."""

    def __init__(self, life):
        super().__init__(life, "y.t")
        self.run("ALTER DATABASE y SET DOWNSAMPLE '1h:10y'")
        self.run(f"ALTER DATABASE y SET TTL '{int(time.time()) - self.first_day - 8 * DAY}s'")

    def write(self):
        self.life.serial += 1
        self.insert([self.first_day + self.life.randrange(9, DAYS) * DAY + DAY // 2 + self.life.serial])

    def expire(self):
        self.drop_chunks()
        self.run("COMPACT DATABASE y")

    def restore(self):
        self.run("RESTORE TABLE y.t AS y.u FROM 'archive' TO LATEST")
        self.run("DROP TABLE y.t")
        self.run("ALTER TABLE y.u RENAME TO t")
        self.run("ALTER INDEX y.u_pkey RENAME TO t_pkey")
        self.run("ALTER SEQUENCE IF EXISTS y.u_id_seq RENAME TO t_id_seq")
        for step in self.life.sample([self.check, self.write], 2):
            step()

    def dump(self):
        url = self.life.places.edge.pods[0].url
        dump = subprocess.run(["pg_dump", "--table=y.*", "--no-publications", url], capture_output=True, check=True).stdout
        self.run("DROP TABLE y.t")
        done = subprocess.run(["psql", "-qX", "-v", "ON_ERROR_STOP=1", url], input=dump, capture_output=True, check=False)
        assert done.returncode == 0, done.stderr
        self.write()

    def windows(self, db):
        with contextlib.suppress(psycopg.errors.UndefinedTable, psycopg.errors.InvalidSchemaName):
            return db.execute(f"SELECT sum(n), sum(total) FROM ({BY_DAY.format(TOTALS, 'y.t')}) AS days").fetchall()

    def check(self):
        self.life.expect("copied windows", lambda: self.windows(self.life.places.edge.db), self.totals(), seconds=0)

    def check_copies(self):
        self.life.expect("copied windows on the standby", lambda: self.windows(self.life.places.standby.db), self.totals())
