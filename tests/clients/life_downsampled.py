"""The part of the life of data that lies in the downsampled database `w`, whose dropped and expired rows still count in windows."""

import collections
import contextlib
import dataclasses
import time

import psycopg
from life_places import CHUNKS, COLUMNS, ICEBERG
from log_kit import text_of

DAY = 86_400
KEYS = {"hyper": ", PRIMARY KEY (time, k)", "events": ""}
DAYS = "SELECT time_bucket('1 day', time) AS day, count(*) AS copies, sum(n) AS total FROM w.{} GROUP BY 1"
STEPS = {"write": 4, "update": 2, "delete": 2, "drop_chunks": 3, "overtake": 1, "rewrite": 1, "restore_table": 1, "thin": 1, "compact": 1}


@dataclasses.dataclass
class Row:
    table: str
    second: int
    n: int
    is_visible: bool = True


def read_rows(db, name):
    return [(int(moment.timestamp()), n) for moment, n in db.execute(f"SELECT time, n FROM w.{name}", prepare=False)]


def read(db):
    """Counts the rows of both tables, their days, and those of their views."""
    found = collections.Counter()
    with contextlib.suppress(psycopg.errors.UndefinedTable, psycopg.errors.InvalidSchemaName):
        for table in KEYS:
            found.update((table, *row) for row in read_rows(db, table))
            for place, query in ("days", DAYS.format(table)), ("view", f"TABLE w.{table}_days"):
                found.update((table, place, int(day.timestamp()), n, int(total)) for day, n, total in db.execute(query, prepare=False))
    return found


class Downsampled:
    """Its methods in `STEPS` are the kinds of one event. Rows have few times, so that late ones meet dropped ones."""

    def __init__(self, life, buckets):
        self.life, self.rows, self.serial = life, [], 0
        #: The first day of each bucket that takes rows.
        self.starts = [life.first_day + bucket * 2 * DAY for bucket in range(buckets)]
        replicas = len(life.places.edge.pods)
        life.run(f"CREATE DATABASE w WITH TTL '1000d' DOWNSAMPLE '1d:INF' VNODE_DURATION '2d' REPLICA {replicas}")
        for table, key in KEYS.items():
            life.run(f"CREATE TABLE w.{table} ({COLUMNS.format('int')}{key}) {CHUNKS}")
            life.run(f"CREATE MATERIALIZED VIEW w.{table}_days AS {DAYS.format(table)}")
            self.write(table)

    def wanted(self):
        found, days = collections.Counter(), collections.defaultdict(list)
        for row in self.rows:
            found[row.table, row.second, row.n] += row.is_visible
            days[row.table, row.second - row.second % DAY].append(row.n)
        found.update((table, place, day, len(values), sum(values)) for (table, day), values in days.items() for place in ("days", "view"))
        return +found

    def step(self):
        """The Iceberg copy has no schedule, and runs between any two steps."""
        life, table = self.life, self.life.choice(list(KEYS))
        self.check_lake()
        for name in life.choices(list(STEPS), STEPS.values(), k=3):
            getattr(self, name)(table)
            life.expect("the downsampled database", lambda: read(life.places.edge.db), self.wanted(), seconds=0)
            self.check_lake()

    def check_lake(self):
        self.life.places.run(ICEBERG.replace(" d ", " w "))
        wanted = collections.Counter((row.table, row.second, row.n) for row in self.rows)
        self.life.expect("the Iceberg copy of w", lambda: self.life.places.rows_in_lake("w"), wanted, seconds=0)

    def visible(self, table):
        return [row for row in self.rows if row.table == table and row.is_visible]

    def write(self, table):
        seconds, values = [start + DAY + offset for start in self.starts for offset in range(3)], []
        for second in self.life.sample(seconds, len(seconds) // 2):
            if KEYS[table]:
                self.rows = [row for row in self.rows if (row.table, row.second) != (table, second)]
            self.serial += 1
            self.rows.append(Row(table, second, self.serial))
            values.append(f"('{text_of(second)}', 'a', {self.serial})")
        conflict = " ON CONFLICT (time, k) DO UPDATE SET n = excluded.n" if KEYS[table] else ""
        self.life.run(f"INSERT INTO w.{table} VALUES {', '.join(values)}{conflict}")

    def update(self, table):
        self.life.run(f"UPDATE w.{table} SET n = n + 1001 WHERE n % 2 = 0")
        for row in self.visible(table):
            row.n += 1001 * (row.n % 2 == 0)

    def delete(self, table):
        self.life.run(f"DELETE FROM w.{table} WHERE n % 3 = 0")
        self.rows = [row for row in self.rows if not (row.table == table and row.is_visible and row.n % 3 == 0)]

    def drop_chunks(self, table):
        end = self.life.choice(self.starts) + DAY // 2
        self.life.run(f"SELECT drop_chunks('w.{table}', older_than => timestamptz '{text_of(end)}')")
        for row in self.visible(table):
            row.is_visible = row.second >= end

    def overtake(self, table):
        """A drop commits between a write and its COMMIT, which may fail, but must not lose the rows."""
        edge, before = self.life.places.edge, list(self.rows)
        with edge.db as writer:
            self.life.run("BEGIN")
            self.write(table)
            written, self.rows = self.rows, before
            edge.connect()
            self.drop_chunks(table)
            with contextlib.suppress(psycopg.errors.SerializationFailure):
                writer.execute("COMMIT")
                self.rows = written

    def rewrite(self, table):
        self.life.run(f"ALTER TABLE w.{table} ALTER n TYPE bigint USING n + 0")

    def restore_table(self, table):
        self.life.run(f"RESTORE TABLE w.{table} AS w.restored FROM 'archive' TO LATEST")
        wanted = sorted((row.second, row.n) for row in self.visible(table))
        self.life.expect("a restored table of w", lambda: sorted(read_rows(self.life.places.edge.db, "restored")), wanted, seconds=0)
        self.life.run("DROP TABLE w.restored")

    def thin(self, table):
        """Downsamples the oldest bucket for good."""
        if len(self.starts) > 3:
            del self.starts[0]
            self.life.run(f"ALTER DATABASE w SET TTL '{int(time.time()) - self.starts[0] - DAY // 2}s'")
            for row in self.rows:
                row.is_visible &= row.second >= self.starts[0]
        self.compact(table)

    def compact(self, _table):
        self.life.run("COMPACT DATABASE w")
