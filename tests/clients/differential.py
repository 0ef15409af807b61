"""Random statements put to a server and to PostgreSQL 15: each answer is the same, or an error says what is not supported.

    differential.py URL SEED COUNT      starts a PostgreSQL of its own; prints what differs, and fails where anything does

Joins, subqueries with NULLs, frames of windows, grouping sets and sorts, over NaN, infinities, NULL and extreme numbers.
"""

import datetime
import decimal
import itertools
import math
import random
import sys

import psycopg
from servers import postgres

DOUBLES = ["NULL", "'NaN'", "'Infinity'", "'-Infinity'", "0", "1.5", "2", "2.5", "-3.25", "1e17", "1e-300", "7"]
SMALL = ["NULL", "0", "1", "2", "3", "-1", "10"]
LARGE = ["NULL", "9223372036854775807", "-9223372036854775808", "9007199254740993", "9007199254740992", "0"]
TEXTS = ["NULL", "''", "'a'", "'b'", "'B'", "'a b'", "'é'"]
KEYS = ["x", "y", "z", "w"]
COLUMNS = "time timestamptz, k text, v double precision, n bigint, g bigint, s text, PRIMARY KEY (time, k)"
# Each kind of table has a schema, and the statements take turns among them.
KINDS = {"series": "USING series", "hyper": "WITH (tsdb.hypertable)", "plain": "USING heap"}
# What a refusal of ours says: not supported, out of the range of a bigint.
REFUSALS = {"0A000", "22003"}


class Statements:
    """Makes statements over the tables a and b."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def one(self, *choices):
        return self.random.choice(choices)

    def chance(self, percent):
        return self.random.randrange(100) < percent

    def rows(self, count):
        for at in range(count):
            time = f"'2026-01-{1 + at // 8:02} {at % 8:02}:00Z'"
            values = [self.one(*pool) for pool in (DOUBLES, SMALL, LARGE, TEXTS)]
            yield f"({time}, '{self.one(*KEYS)}', {', '.join(values)})"

    def whole(self, t, depth=2):
        if depth == 0 or self.chance(40):
            return self.one(f"{t}.n", f"{t}.n", "1", "2", "-1")
        a, b = self.whole(t, depth - 1), self.whole(t, depth - 1)
        return self.one(
            f"({a} {self.one('+', '-', '*')} {b})",
            f"coalesce({a}, {b})",
            f"nullif({a}, {b})",
            f"CASE WHEN {self.truth(t, depth - 1)} THEN {a} ELSE {b} END",
            f"abs({a})",
            f"greatest({a}, {b})",
            f"least({a}, {b})",
        )

    def double(self, t):
        return self.one(f"{t}.v", f"{t}.v", f"coalesce({t}.v, 1.5)", f"greatest({t}.v, 2)", f"least({t}.v, 0)", f"({t}.v * 2)", f"(-{t}.v)")

    def value(self, t):
        return self.one(self.whole(t), self.double(t), f"{t}.g", f"{t}.s", f"{t}.k", f"{t}.time")

    def truth(self, t, depth=2):
        if depth > 0 and self.chance(35):
            a, b = self.truth(t, depth - 1), self.truth(t, depth - 1)
            return self.one(f"({a} AND {b})", f"({a} OR {b})", f"(NOT {a})", f"(({a}) IS NOT TRUE)")
        compare = self.one("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM", "IS NOT DISTINCT FROM")
        return self.one(
            f"{t}.n {compare} {self.one(*SMALL[1:])}",
            f"{t}.v {compare} {self.one(*DOUBLES[1:])}::float8",
            f"{t}.g {compare} {self.one(*LARGE[1:])}",
            f"{t}.s {compare} {self.one(*TEXTS[1:])}",
            f"{t}.{self.one('n', 'v', 'g', 's')} IS {self.one('', 'NOT ')}NULL",
            f"{t}.n {self.one('', 'NOT ')}IN ({', '.join(self.random.sample(SMALL, 3))})",
            f"{t}.n BETWEEN {self.one(*SMALL[1:])} AND {self.one(*SMALL[1:])}",
            f"{t}.k = '{self.one(*KEYS)}'",
        )

    def joined(self):
        on = self.one("a.k = b.k", "a.n = b.n", "a.k = b.k AND a.n = b.n", "a.time = b.time", "a.g = b.g", "a.v = b.v")
        kind = self.one("JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")
        if kind != "FULL JOIN" and self.chance(30):
            on += f" AND {self.truth(self.one('a', 'b'), 1)}"
        return f"a {kind} b ON {on}"

    def source(self):
        return (self.joined(), ["a", "b"]) if self.chance(50) else ("a", ["a"])

    def order(self, count, limits=True):
        keys = [f"{at + 1}{self.one('', '', ' DESC')}{self.one('', '', ' NULLS FIRST', ' NULLS LAST')}" for at in range(count)]
        limit = f" LIMIT {self.one(1, 3, 10)}" if limits and self.chance(30) else ""
        return f" ORDER BY {', '.join(keys)}{limit}{self.one('', '', ' OFFSET 2') if limit else ''}"

    def plain(self):
        source, tables = self.source()
        count = self.random.randint(1, 4)
        values = [self.value(self.one(*tables)) for _ in range(count)]
        where = f" WHERE {self.truth(self.one(*tables))}" if self.chance(60) else ""
        return f"SELECT {self.one('', '', 'DISTINCT ')}{', '.join(values)} FROM {source}{where}" + self.order(count)

    def aggregate(self, t):
        inner = self.one(
            f"count({self.one('', 'DISTINCT ')}{t}.{self.one('n', 'v', 's', 'g')})",
            "count(*)",
            f"sum({t}.n)",
            f"avg({t}.n)",
            f"{self.one('min', 'max')}({t}.{self.one('n', 'v', 'g', 's', 'time')})",
            f"bool_{self.one('and', 'or')}({self.truth(t, 1)})",
            f"sum(DISTINCT {t}.n)",
        )
        return inner + (f" FILTER (WHERE {self.truth(t, 1)})" if self.chance(20) else "")

    def grouped(self):
        source, tables = self.source()
        keys = self.random.sample([f"{t}.{c}" for t in tables for c in ("k", "n", "s")], 2)
        groups = self.one(
            f"{keys[0]}, {keys[1]}",
            f"ROLLUP ({keys[0]}, {keys[1]})",
            f"CUBE ({keys[0]}, {keys[1]})",
            f"GROUPING SETS (({keys[0]}), ({keys[1]}), ())",
        )
        found = [self.aggregate(self.one(*tables)) for _ in range(self.random.randint(1, 3))]
        where = f" WHERE {self.truth(self.one(*tables), 1)}" if self.chance(40) else ""
        having = f" HAVING {self.one('count(*) > 1', 'count(*) < 3')}" if self.chance(25) else ""
        return f"SELECT {', '.join(keys + found)} FROM {source}{where} GROUP BY {groups}{having}" + self.order(len(found) + 2, not sets_of(groups))

    def windowed(self):
        call = self.one(
            "row_number()", "rank()", "dense_rank()", "ntile(3)", "count(*)", "sum(a.n)", "avg(a.n)", "sum(a.v)", "avg(a.v)",
            "min(a.v)", "max(a.v)", "max(a.g)", "lag(a.n)", "lead(a.v, 2)", "lag(a.s, 1, 'none')", "first_value(a.v)",
            "last_value(a.n)", "nth_value(a.n, 2)", "count(a.v)",
        )  # fmt: skip
        partition = self.one("", "PARTITION BY a.k ", "PARTITION BY a.n ")
        ends = ["UNBOUNDED PRECEDING", "2 PRECEDING", "CURRENT ROW", "1 FOLLOWING", "UNBOUNDED FOLLOWING"]
        first, last = sorted(self.random.sample(range(5), 2))
        frame = self.one("", f" ROWS BETWEEN {ends[first]} AND {ends[last]}")
        window = f"{partition}ORDER BY a.time{self.one('', ' DESC')}, a.k{frame}"
        return f"SELECT a.time, a.k, {call} OVER ({window}) FROM a WHERE {self.truth('a', 1)}" + self.order(3)

    def subquery(self):
        inner = f" WHERE {self.truth('b', 1)}" if self.chance(60) else ""
        and_inner = f" AND {self.truth('b', 1)}" if self.chance(40) else ""
        column = self.one("n", "g", "s", "v")
        test = self.one(
            f"a.{column} {self.one('', 'NOT ')}IN (SELECT b.{column} FROM b{inner})",
            f"{self.one('', 'NOT ')}EXISTS (SELECT 1 FROM b WHERE b.k = a.k{and_inner})",
            f"a.n {self.one('<', '>', '=')} (SELECT {self.one('max', 'min', 'count')}(b.n) FROM b{inner})",
            f"a.n {self.one('<', '>', '=')} (SELECT {self.one('max', 'min', 'sum')}(b.n) FROM b WHERE b.k = a.k{and_inner})",
        )
        listed = self.one("a.v", "a.n", f"(SELECT {self.one('max', 'count', 'min')}(b.n) FROM b WHERE b.k = a.k{and_inner})")
        return f"SELECT a.time, a.k, {listed} FROM a WHERE {test}" + self.order(3)

    def combined(self):
        halves = []
        for t in ("a", "b"):
            where = f" WHERE {self.truth(t, 1)}" if self.chance(50) else ""
            halves.append(f"SELECT {t}.n, {t}.{self.one('s', 's', 'k')}, {t}.v FROM {t}{where}")
        operator = self.one("UNION", "UNION ALL", "INTERSECT", "EXCEPT", "INTERSECT ALL", "EXCEPT ALL")
        return f"{halves[0]} {operator} {halves[1]}" + self.order(3)

    def statement(self):
        return self.one(self.plain, self.grouped, self.windowed, self.subquery, self.combined)()


def sets_of(text):
    """Tells statements with grouping sets: PostgreSQL 15 does not sort by a key that WHERE makes constant, though it is NULL in some sets."""
    return any(word in text for word in ("ROLLUP", "CUBE", "GROUPING SETS"))


def in_any_order(rows):
    def key(value):
        return f"{float(value):.9g}" if isinstance(value, (int, float, decimal.Decimal)) else str(value)

    return sorted(rows, key=lambda row: [key(value) for value in row])


def same(one, other):
    numbers = (int, float, decimal.Decimal)
    if isinstance(one, bool) or isinstance(other, bool) or not (isinstance(one, numbers) and isinstance(other, numbers)):
        return one == other
    if isinstance(one, int) and isinstance(other, int):
        return one == other
    one, other = float(one), float(other)
    return one == other or (math.isnan(one) and math.isnan(other)) or math.isclose(one, other, rel_tol=1e-9)


def equal(one, other):
    return len(one) == len(other) and all(len(a) == len(b) and all(map(same, a, b)) for a, b in zip(one, other))


def asked(connection, statement):
    try:
        return connection.execute(statement).fetchall(), None
    except psycopg.Error as error:
        return None, error


def told(rows):
    shown = [tuple(str(value) if isinstance(value, datetime.datetime) else value for value in row) for row in rows[:12]]
    return f"{len(rows)} rows {shown}"


def main():
    url, seed, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    random_statements = Statements(seed)
    different, refused, failed = 0, 0, 0
    with postgres() as judge_at, psycopg.connect(judge_at, autocommit=True) as judge, psycopg.connect(url, autocommit=True) as ours:
        for connection in (judge, ours):
            connection.execute("SET TIME ZONE 'UTC'; " + "".join(f"CREATE SCHEMA {kind}{seed};" for kind in KINDS))
        for table, rows in (("a", 40), ("b", 25)):
            filled = ", ".join(random_statements.rows(rows))
            for connection, (kind, clause) in itertools.product((judge, ours), KINDS.items()):
                connection.execute(f"CREATE TABLE {kind}{seed}.{table} ({COLUMNS}) {clause if connection is ours else ''}")
                connection.execute(f"INSERT INTO {kind}{seed}.{table} (time, k, v, n, g, s) VALUES {filled}")
        for number, kind in zip(range(count), itertools.cycle(KINDS)):
            for connection in (judge, ours):
                connection.execute(f"SET search_path = {kind}{seed}")
            statement = random_statements.statement()
            (expected, wrong), (found, error) = asked(judge, statement), asked(ours, statement)
            if sets_of(statement) and expected and found:
                expected, found = in_any_order(expected), in_any_order(found)
            if wrong and error:
                failed += 1
            elif error and error.sqlstate in REFUSALS:
                refused += 1
            elif error or wrong or not equal(expected, found):
                different += 1
                print(f"{number}, {kind}: {statement}")
                print(f"  PostgreSQL: {str(wrong).strip() if wrong else told(expected)}")
                print(f"  CnosDB:     {error.sqlstate + ' ' + str(error).strip() if error else told(found)}", flush=True)
    print(f"{count} statements of seed {seed}: {different} differ, {refused} were refused, {failed} failed in both")
    assert different == 0
    assert refused + failed < count / 4, "hardly anything was compared"
    print("ok")


if __name__ == "__main__":
    main()
