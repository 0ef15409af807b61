"""Random transactions of two connections, on a server and on PostgreSQL 15: the same rows, tags, errors and states.

    transaction_scripts.py URL SEED COUNT

It runs with series tables, and then with hypertables in their place. Both runs also have ordinary tables.
A statement for which PostgreSQL would wait is replaced by an error on both; `transactions.py` tests such conflicts.
"""

import random
import sys

import psycopg

sys.dont_write_bytecode = True
from differential import postgres

TABLES = """CREATE TABLE keyed (time timestamptz, k text, n bigint, s text, PRIMARY KEY (time, k)) USING series;
    CREATE TABLE keyless (time timestamptz, k text, n bigint, s text) USING series;
    CREATE TABLE plain (who int, k text, n int CHECK (n < 12), PRIMARY KEY (who, k));
    CREATE TABLE child (who int, k text, n int, UNIQUE (who, n),
        FOREIGN KEY (who, k) REFERENCES plain ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED);
    CREATE TABLE shared (id int PRIMARY KEY, n int); CREATE INDEX ON shared (n);
    CREATE TABLE refers (who int, id int REFERENCES shared, PRIMARY KEY (who, id));
    INSERT INTO shared SELECT n, n FROM generate_series(0, 5) AS g(n)"""
FAILING = "SELECT 1 / 0"


class Script:
    """Makes the statements of one connection."""

    def __init__(self, seed, who):
        self.random, self.who = random.Random(seed * 2 + who), who

    def one(self, *choices):
        return self.random.choice(choices)

    def time(self, day):
        return f"'{self.one(2020, 2023)}-01-0{day} 0{self.one(0, 1)}:00Z'"

    def row(self, day):
        return f"({self.time(day)}, '{self.one(*'abc')}', {self.random.randrange(9)}, '{self.one(*'xy')}')"

    def condition(self):
        tag, number = f"k = '{self.one(*'abc')}'", self.random.randrange(9)
        return self.one(tag, f"{tag} AND time = {self.time(1)}", f"n > {number}", f"n = {number}", "time < '2021-01-01Z'")

    def write(self):
        returning = self.one("", "", " RETURNING k, n, s")
        upsert = f"INSERT INTO keyed VALUES {self.row(1)} ON CONFLICT (time, k) DO "
        # Rows without a key conflict if they share a time, so each connection changes those of its own day.
        table, day = self.one("keyless", "keyless", "scratch", f"own{self.who}"), self.who + 1
        own = f"extract(day FROM time) = {day} AND {self.condition()}"
        return self.one(
            upsert + "UPDATE SET n = excluded.n, s = excluded.s" + returning,
            upsert + "UPDATE SET n = keyed.n + excluded.n" + returning,
            upsert + "NOTHING" + returning,
            f"UPDATE keyed SET {self.one('n = n + 1', 's = NULL', 'n = 8 - n')} WHERE {self.condition()}{returning}",
            f"DELETE FROM keyed WHERE {self.condition()}{returning}",
            f"INSERT INTO {table} (time, k, n, s) VALUES {self.row(day)}, {self.row(day)}",
            f"INSERT INTO {table} (time, k, n, s) SELECT {self.time(day)}::timestamptz, k, n, s FROM keyed WHERE {self.condition()}",
            f"UPDATE {table} SET n = n + 1 WHERE {own}",
            f"DELETE FROM {table} WHERE {own}",
        )

    def ordinary(self):
        # Deferred foreign keys conflict at COMMIT where PostgreSQL waits, so each connection changes its own rows, and reads all.
        key, number = self.one(*"abc"), self.random.randrange(9)
        row, own = f"({self.who}, '{key}', {number})", f"who = {self.who} AND {self.one(f'n > {number}', f'k = {key!r}')}"
        return self.one(
            f"INSERT INTO plain VALUES {row}",
            f"INSERT INTO plain VALUES {row} ON CONFLICT (who, k) DO UPDATE SET n = plain.n + excluded.n RETURNING *",
            f"INSERT INTO child VALUES {row} ON CONFLICT DO NOTHING",
            f"INSERT INTO child SELECT who, k, {number} FROM plain WHERE {own}",
            f"UPDATE plain SET n = n + 2 WHERE {own} RETURNING k, n",
            f"UPDATE {self.one('plain', 'child')} SET k = '{self.one(*'abc')}' WHERE {own}",
            f"DELETE FROM {self.one('plain', 'child')} WHERE {own} RETURNING *",
            "SELECT * FROM plain FULL JOIN child USING (who, k)",
            f"SELECT * FROM child WHERE {own}",
        )

    def shared(self):
        """Both connections change the same rows and refer to them."""
        key, number = self.random.randrange(6), self.one("NULL", *"1234")
        order = f"n {self.one('', 'DESC', 'NULLS FIRST', 'DESC NULLS LAST')}, id {self.one('', 'DESC')}"
        return self.one(
            f"INSERT INTO shared VALUES ({key}, {number}) ON CONFLICT (id) DO UPDATE SET n = excluded.n",
            f"UPDATE shared SET n = {number} WHERE id = {key}",
            f"DELETE FROM shared WHERE id = {key}",
            f"INSERT INTO refers SELECT {self.who}, id FROM shared WHERE id = {key}",
            f"DELETE FROM refers WHERE who = {self.who}",
            f"SELECT * FROM shared ORDER BY {order} LIMIT {key + 1}",
            f"SELECT {self.one('min', 'max')}(n) FROM shared",
            f"SELECT * FROM shared LEFT JOIN refers USING (id) WHERE n = {number}",
        )

    def read(self):
        table = self.one("keyed", "keyed", "keyless", "scratch", f"own{self.who}")
        return self.one(
            f"SELECT * FROM {table}",
            f"SELECT * FROM {table} WHERE {self.condition()}",
            f"SELECT count(*), min(time), max(n) FROM {table}",
            f"SELECT k, count(s), sum(n) FROM {table} GROUP BY k",
            "SELECT DISTINCT ON (k) k, time, n FROM keyed ORDER BY k, time DESC",
            "SELECT a.k, (SELECT n FROM keyed b WHERE b.k = a.k ORDER BY time LIMIT 1) FROM keyless a",
            f"SELECT k FROM keyed WHERE {self.condition()} FOR UPDATE",
        )

    def define(self):
        table = f"own{self.who}"
        create = f"CREATE TABLE IF NOT EXISTS {table} (time timestamptz, k text, n bigint, s text) USING series"
        return self.one(
            create,
            f"DROP TABLE IF EXISTS {table}; {create}",
            f"TRUNCATE {table}",
            f"ALTER TABLE {table} ADD COLUMN IF NOT EXISTS more bigint NOT NULL DEFAULT 7",
            f"ALTER TABLE {table} DROP COLUMN IF EXISTS more",
        )

    def next(self, state):
        if state == "INERROR":
            return self.one("ROLLBACK", "COMMIT", "ROLLBACK TO p", "ROLLBACK TO p", "SELECT 1")
        draw = self.random.randrange(100)
        if state == "IDLE" and draw < 50:
            return self.one("BEGIN", "BEGIN; SAVEPOINT p", f"{self.write()}; {self.one(self.write(), FAILING, 'BEGIN')}")
        if draw < 22:
            return self.one("COMMIT", "COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT p", "SAVEPOINT p", "ROLLBACK TO p", "RELEASE p")
        if self.random.randrange(3) == 0:
            return self.one(self.ordinary, self.shared)()
        return self.write() if draw < 68 else self.read() if draw < 95 else self.define()


def in_postgres(statement):
    return statement.replace(" USING series", "")


def answer(connection, statement):
    try:
        cursor = connection.execute(statement)
        outcome = (cursor.statusmessage, sorted([str(value) for value in row] for row in cursor) if cursor.description else None)
    except psycopg.Error as error:
        outcome = error.sqlstate
    return outcome, connection.info.transaction_status.name


def play(url, seed, count, clause):
    with postgres() as reference:
        ours, theirs = ([psycopg.connect(to, autocommit=True) for _ in range(2)] for to in (url, reference))
        ours[0].execute(f"CREATE DATABASE scripts{seed} WITH SHARD 2")
        theirs[0].execute(f"CREATE SCHEMA scripts{seed}")
        for who in range(2):
            theirs[who].execute("SET lock_timeout = '10ms'")
            columns = "(time timestamptz, k text, n bigint, s text)"
            tables = f"SET search_path = scripts{seed}; CREATE TEMP TABLE scratch {columns}; CREATE TABLE own{who} {columns} USING series"
            ours[who].execute(tables.replace("USING series", clause))
            theirs[who].execute(in_postgres(tables))
        ours[0].execute(TABLES.replace("USING series", clause))
        theirs[0].execute(in_postgres(TABLES))
        scripts, turns, history = [Script(seed, 0), Script(seed, 1)], random.Random(-seed), []

        def step(who, statement):
            expected = answer(theirs[who], in_postgres(statement))
            if expected[0] == "55P03":
                statement, expected = FAILING, ("22012", expected[1])
            history.append(f"{who}: {statement}")
            found = answer(ours[who], statement.replace("USING series", clause))
            assert found == expected, "\n".join(history[-40:] + [f"found    {found}", f"expected {expected}"])

        for _ in range(count):
            who = turns.randrange(2)
            step(who, scripts[who].next(theirs[who].info.transaction_status.name))
        for statement in ("COMMIT", "SELECT * FROM keyed", "SELECT * FROM keyless", "SELECT * FROM own0", "SELECT * FROM own1", "SELECT * FROM plain", "SELECT * FROM child", "SELECT * FROM shared", "SELECT * FROM refers"):
            step(0, statement)
            step(1, statement)
        for connection in ours:
            connection.close()


for offset, kind in enumerate(["USING series", "WITH (tsdb.hypertable)"]):
    play(sys.argv[1], int(sys.argv[2]) + offset, int(sys.argv[3]), kind)
print("ok")
