"""Random nestings of joins, groups, windows, set operations and subqueries give PostgreSQL's rows.

    random_shapes.py BINARY [COUNT [SEED]]

Every relation has the integer columns a and b, so any query can read any other, and none depends on the order of ties.
The tables are tiny: this looks for rules of the optimizer that change an answer. A refusal with 0A000 is only counted.
"""

import collections
import random
import sys

import psycopg
import servers

TABLES = """
CREATE TABLE keyed (a int PRIMARY KEY, b int UNIQUE);
INSERT INTO keyed VALUES (0, NULL), (1, 2), (2, 1), (3, NULL);
CREATE TABLE loose (a int, b int) USING heap;
INSERT INTO loose VALUES (1, 1), (1, 1), (1, NULL), (2, 0), (NULL, 2), (NULL, NULL);
CREATE TABLE nothing (a int NOT NULL, b int) USING heap;
CREATE TABLE series (time timestamptz, a int, b bigint, PRIMARY KEY (time, a));
INSERT INTO series VALUES ('2024-01-01Z', 1, 1), ('2024-01-02Z', 1, 3), ('2024-01-01Z', 2, 1), ('2025-01-01Z', 0, 2)
"""


class Shapes(random.Random):
    """`names` are the relations whose columns an expression may read."""

    aliases = 0

    def pick(self, *makers):
        return self.choice(makers)()

    def column(self, names):
        return f"{self.choice(names)}.{self.choice('ab')}" if names else self.choice("012")

    def value(self, names, depth):
        if self.random() < 0.6:
            return self.column(names)
        if depth > 0 and self.random() < 0.3:
            source, own = self.source(names, depth - 1)
            end = self.choice(["", "", f" HAVING {self.condition(names, 0)}", " HAVING count(*) < 2"])
            where = self.where(own + names, 0)
            return self.choice([
                f"(SELECT {self.aggregate(own)} FROM {source}{where}{end})",
                f"(SELECT {self.value(own + names, 0)} FROM {source}{where} ORDER BY 1 LIMIT 1)",
            ])
        x, y = self.column(names), self.column(names)
        return self.choice([
            "1", "2", "NULL::int", f"({x} + 1)", f"({x} - {y})", f"coalesce({x}, 0)", f"nullif({x}, {y})",
            f"CASE WHEN {x} IS NULL THEN 1 ELSE {y} END", f"({x} % 2)", f"(- {x})",
        ])

    def aggregate(self, names):
        x = self.column(names)
        return self.choice([
            "count(*)", f"count({x})", f"count(DISTINCT {x})", f"min({x})", f"max({x})", f"sum({x})::int",
            f"count(*) FILTER (WHERE {x} > 1)", f"coalesce(max({x}), 1)", f"sum({x} + 1)::int",
        ])

    def condition(self, names, depth):
        x, operator = self.value(names, depth), self.choice(["=", "=", "=", "<>", "<", ">="])
        no = self.choice(["", "NOT "])
        if depth > 0 and self.random() < 0.3:
            query = self.query(names, depth - 1)
            source, own = self.source([], depth - 1)
            one = f"SELECT {self.value(own, 0)} FROM {source}{self.where(own + names, 0)}"
            every = self.choice(["ANY", "ALL"])
            return self.choice([f"{no}EXISTS ({query})", f"{x} {no}IN ({one})", f"{x} {operator} {every} ({one})"])
        return self.pick(
            lambda: f"{x} {operator} {self.value(names, 0)}",
            lambda: f"{x} {operator} {self.choice('012')}",
            lambda: self.choice([f"{x} IS {no}NULL", f"{x} {no}IN (1, 2)", f"{x} IS {no}DISTINCT FROM 1"]),
            lambda: f"{no}({self.condition(names, depth)} {self.choice(['AND', 'OR'])} {self.condition(names, 0)})",
        )

    def where(self, names, depth):
        return f" WHERE {self.condition(names, depth)}" if self.random() < 0.5 else ""

    def relation(self, outer, depth):
        self.aliases += 1
        name = f"t{self.aliases}"
        if depth > 0 and self.random() < 0.7:
            return f"({self.query(outer, depth - 1)}) {name}", name
        if self.random() < 0.1:
            return f"(VALUES (1, 2), (2, NULL)) {name} (a, b)", name
        return f"{self.choice(['keyed', 'loose', 'series'] * 3 + ['nothing'])} {name}", name

    def source(self, outer, depth):
        text, first = self.relation(outer, depth)
        names = [first]
        while len(names) < 3 and self.random() < 0.25:
            kind = self.choice(["INNER", "LEFT", "LEFT", "RIGHT", "FULL"])
            is_lateral = kind in ("INNER", "LEFT") and self.random() < 0.3
            right, name = self.relation(outer + names if is_lateral else outer, depth)
            key, more = f"{self.column(names)} = {self.column([name])}", self.condition([*names, name], 0)
            on = self.choice([key, f"{key} AND {more}", "true", key if kind == "FULL" else more])
            text += f" {kind} JOIN {'LATERAL ' if is_lateral and right[0] == '(' else ''}{right} ON {on}"
            names.append(name)
        return text, names

    def query(self, outer, depth):
        if self.random() < 0.15:
            operator = self.choice(["UNION", "UNION", "INTERSECT", "EXCEPT"]) + self.choice(["", " ALL"])
            return f"({self.query(outer, depth - 1)}) {operator} ({self.query(outer, depth - 1)})"
        if depth > 0 and self.random() < 0.1:
            kind, key = self.choice(["INNER", "LEFT", "RIGHT", "FULL"]), self.choice("ab")
            right, name = self.choice([("w AS v", "v"), self.relation(outer, 0)])
            return (
                f"WITH w AS ({self.query(outer, depth - 1)}) SELECT {key} AS a, {self.value(['w', name], 0)} AS b"
                f" FROM w {kind} JOIN {right} USING ({key}){self.where(['w', name], 0)}"
            )
        source, own = self.source(outer, depth)
        rows = f"FROM {source}{self.where(own + outer, depth)}"
        x, y, total = self.value(own + outer, depth), self.value(own, 0), self.aggregate(own)
        key, other = self.column(own), self.column(own)
        groups = self.choice([key, key, f"{key}, {other}", f"ROLLUP ({key})", f"CUBE ({key}, {other})"])
        having = self.choice(["", "", f" HAVING {self.aggregate(own)} > 1", f" HAVING {self.condition(outer, depth)}"])
        function = self.choice(["rank()", "count(*)", f"max({y})"])
        window = self.choice(["", f"PARTITION BY {key}"]) + self.choice(["", f" ORDER BY {other}"])
        order = f" ORDER BY 1{self.choice(['', ' DESC'])}, 2{self.choice(['', ' NULLS FIRST'])}"
        if self.random() < 0.05:
            function = self.choice(["row_number()", f"lag({key})", f"lead({key}, 2)", f"first_value({key})"])
            return f"SELECT {key} AS a, {function} OVER (ORDER BY {key}{self.choice(['', ' DESC'])}) AS b {rows}"
        if self.random() < 0.1:
            top = f"ORDER BY 1{self.choice(['', ' DESC', ' DESC NULLS LAST'])} LIMIT {self.choice('12')}"
            return self.choice([
                f"SELECT {total} AS a, 1 AS b {rows} GROUP BY {key} {top}",
                f"SELECT {self.choice(['', 'DISTINCT '])}{key} AS a, {key} AS b {rows} {top}",
            ])
        if self.random() < 0.05:
            return f"SELECT DISTINCT ON (1) {key} AS a, {x} AS b {rows}{order}"
        return self.choice([
            f"SELECT {x} AS a, {y} AS b {rows}",
            f"SELECT {key} AS a, {other} AS b {rows}",
            f"SELECT DISTINCT {x} AS a, {y} AS b {rows}",
            f"SELECT {self.choice(['1', self.aggregate(own)])} AS a, {total} AS b {rows}{having}",
            f"SELECT {key} AS a, {total} AS b {rows} GROUP BY {groups}{having}",
            f"SELECT {x} AS a, {function} OVER ({window}) AS b {rows}",
        ]) + self.choice([""] * 5 + [order, f"{order} LIMIT 2", f"{order} LIMIT 3 OFFSET 1"])


def answer(connection, query):
    try:
        return sorted(connection.execute(query).fetchall(), key=str)
    except psycopg.Error as error:
        return f"{error.sqlstate} {error}"


def main(binary, count="100", seed="1"):
    outcomes = collections.Counter()
    with servers.cnosdb(binary) as own_url, servers.postgres() as judge_url:
        own, judge = (psycopg.connect(url, autocommit=True) for url in (own_url, judge_url))
        judge.execute("SET jit = off")
        for statement in TABLES.split(";"):
            own.execute(statement)
            judge.execute(statement)
        for number in range(int(seed), int(seed) + int(count)):
            dialect = "cnosdb" if number % 2 else "postgresql"
            own.execute("SELECT set_config('cnosdb.dialect', %s, false)", [dialect])
            query = Shapes(number).query([], 1 if number % 3 else 2)
            wanted = answer(judge, query)
            if isinstance(wanted, str):
                outcomes["invalid"] += 1
            elif (got := answer(own, query)) == wanted:
                outcomes["equal"] += 1
            elif got[:5] == "0A000":
                outcomes["refused"] += 1
            else:
                outcomes["different"] += 1
                print(f"seed {number}: {query}\n  wanted {wanted!s:.200}\n  got {got!r:.300}")
    print(dict(outcomes))
    return outcomes["different"] > 0 or outcomes["equal"] < 0.95 * int(count)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
