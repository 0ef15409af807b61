"""Makes random nestings of joins, groups, windows, set operations and subqueries, and the tables that they read.

Every relation has two columns a and b of one type, so any query can read any other. None depends on the order of ties.
"""

import dataclasses
import random


@dataclasses.dataclass(frozen=True)
class Kind:
    """A type of the columns. `values` stand for 0 to 3; `series` are the columns of the table with series."""

    name: str
    values: tuple
    of_number: str
    computed: tuple
    totals: tuple = ()
    series: str = "a {0}, b {0}, PRIMARY KEY (time, a)"

    def constant(self, number):
        if number is None:
            return f"NULL::{self.name}"
        return str(number) if self.name == "int" else f"'{self.values[number]}'::{self.name}"

    def rows(self, pairs):
        return "VALUES " + ", ".join(f"({self.constant(a)}, {self.constant(b)})" for a, b in pairs)

    def tables(self, further_rows=0, storage=""):
        """Yields the statements that make and fill the tables. `storage` names the kind of the one with series."""
        name, number = self.name, self.of_number.format
        yield f"CREATE TABLE keyed (a {name} PRIMARY KEY, b {name} UNIQUE) USING heap"
        yield f"INSERT INTO keyed {self.rows([(0, None), (1, 2), (2, 1), (3, None)])}"
        yield f"CREATE TABLE loose (a {name}, b {name}) USING heap"
        yield f"INSERT INTO loose {self.rows([(1, 1), (1, 1), (1, None), (2, 0), (None, 2), (None, None)])}"
        many = f"FROM generate_series(5, {further_rows}) g"
        yield f"INSERT INTO keyed SELECT {number('g')}, {number(f'({further_rows} + 9 - g)')} {many}"
        yield f"INSERT INTO loose SELECT {number('(g * 7 % 5003)')}, {number('nullif(g % 997, 5)')} {many}"
        yield f"CREATE TABLE indexed (a {name}, b {name}) USING heap"
        yield "CREATE INDEX ON indexed (a, b DESC)"
        yield "CREATE INDEX ON indexed (b)"
        yield "INSERT INTO indexed SELECT b, a FROM loose"
        yield f"CREATE TABLE nothing (a {name} NOT NULL, b {name}) USING heap"
        yield f"CREATE TABLE points (time timestamptz, {self.series.format(name)}) {storage}"
        for day, a, b in ("2024-01-01", 1, 1), ("2024-01-02", 1, 3), ("2024-01-03", 2, None), ("2025-01-01", 0, 2):
            yield f"INSERT INTO points (time, a, b) VALUES ('{day}Z', {self.constant(a)}, {self.constant(b)})"
        time = "'2024-01-01Z'::timestamptz + g * interval '1 hour' + interval '1 second'"
        yield f"INSERT INTO points (time, a, b) SELECT {time}, {number('(g % 500)')}, {number('(g / 3)')} {many}"
        yield f"CREATE VIEW series AS SELECT {'time' if name == 'timestamptz' else 'a'} AS a, b FROM points"


ARITHMETIC = ("({x} + 1)", "({x} - {y})", "(- {x})", "abs({x} - 2)")
FIELDS = "k text DEFAULT 'k', a {0}, b {0}, PRIMARY KEY (time, k)"
DAYS = ("2023-12-31", "2024-01-01", "2024-01-02", "2024-01-03")
KINDS = {
    kind.name: kind
    for kind in (
        Kind("int", (), "{}", (*ARITHMETIC, "({x} % 2)"), ("sum({x})::int", "sum({x} + 1)::int")),
        Kind("text", ("", "1", "2", "2é"), "({})::text", ("({x} || {y})", "left({x}, 1)", "concat({x}, '')")),
        Kind("float8", ("-0", "1", "2.5", "NaN"), "({})::float8", (*ARITHMETIC, "floor({x})"), ("sum({x})",), FIELDS),
        Kind("numeric", ("0.0", "1.00", "2", "2.5"), "({})::numeric", (*ARITHMETIC, "round({x})"), ("sum({x})",), FIELDS),
        Kind("date", DAYS, "(date '2023-12-31' + ({})::int)", ("({x} + 1)", "date_trunc('month', {x})::date")),
        Kind(
            "timestamptz", DAYS, "(timestamptz '2023-12-31' + ({}) * interval '1 day')",
            ("({x} + interval '1 day')", "date_trunc('month', {x})", "({x} - interval '1 month')"), (), FIELDS,
        ),
    )
}


class Shapes(random.Random):
    """`names` are the relations whose columns an expression may read. `shift` changes only the constants."""

    def __init__(self, seed, kind=KINDS["int"], shift=0):
        super().__init__(seed)
        self.kind, self.shift, self.aliases = kind, shift, 0

    def constant(self):
        return self.kind.constant((self.randrange(3) + self.shift * self.randrange(3)) % 3)

    def pick(self, *makers):
        return self.choice(makers)()

    def column(self, names):
        return f"{self.choice(names)}.{self.choice('ab')}" if names else self.constant()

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
            self.constant(), self.constant(), self.kind.constant(None), f"coalesce({x}, {self.constant()})",
            f"nullif({x}, {y})", f"CASE WHEN {x} IS NULL THEN {self.constant()} ELSE {y} END", f"least({x}, {y})",
            *(form.format(x=x, y=y) for form in self.kind.computed),
        ])

    def aggregate(self, names):
        x = self.column(names)
        counts = ["count(*)", f"count({x})", f"count(DISTINCT {x})", f"count(*) FILTER (WHERE {x} > {self.constant()})"]
        return self.choice([
            *map(self.kind.of_number.format, counts), *(form.format(x=x) for form in self.kind.totals),
            f"min({x})", f"max({x})", f"coalesce(max({x}), {self.constant()})",
            self.choice(self.kind.computed).format(x=f"max({x})", y=self.kind.of_number.format("count(*)")),
            f"(array_agg({x} ORDER BY {x}{self.choice(['', ' DESC'])}))[{self.choice('112')}]",
        ])

    def condition(self, names, depth):
        x, operator = self.value(names, depth), self.choice(["=", "=", "=", "<>", "<", ">="])
        no = self.choice(["", "NOT "])
        if depth > 0 and self.random() < 0.3:
            query = self.query(names, depth - 1)
            source, own = self.source([], depth - 1)
            one = f"SELECT {self.value(own, 0)} FROM {source}{self.where(own + names, 0)}"
            every = self.choice(["ANY", "ALL"])
            return self.choice([
                f"{no}EXISTS ({query})", f"{x} {no}IN ({one})", f"{x} {operator} {every} ({one})",
                self.choice([f"({x}, {self.column(names)}) {no}IN ({query})", f"{x} = ANY (ARRAY({one}))"]),
            ])
        y, z = self.value(names, 0), self.constant()
        return self.pick(
            lambda: f"{x} {operator} {y}",
            lambda: f"{x} {operator} {z}",
            lambda: self.choice([
                f"{x} IS {no}NULL", f"{x} {no}IN ({z}, {self.constant()})", f"{x} IS {no}DISTINCT FROM {y}",
                f"{x} {no}BETWEEN {z} AND {y}", f"({x} {operator} {y}) IS {no}TRUE", f"{x} {no}IN ({y}, {z})",
                f"({x}, {y}) {operator} ({z}, {self.constant()})",
            ]),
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
            return f"({self.kind.rows([(1, 2), (2, None)])}) {name} (a, b)", name
        return f"{self.choice(['keyed', 'loose', 'indexed', 'series', 'series'] * 2 + ['nothing'])} {name}", name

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
        groups += f", {self.condition(own, 0)}" if self.random() < 0.1 else ""
        one, of_number = self.kind.constant(1), self.kind.of_number.format
        having = self.choice([f" HAVING {self.aggregate(own)} > {one}", f" HAVING {self.condition(outer, depth)}"])
        having = self.choice(["", having])
        part, sort = (self.choice([column, column, y, self.condition(own, 0)]) for column in (key, other))
        window = self.choice(["", f"PARTITION BY {part}"]) + self.choice(["", f" ORDER BY {sort}"])
        ranked = of_number(f"{self.choice(['rank()', 'dense_rank()', 'count(*)'])} OVER ({window})")
        windowed = self.choice([ranked, ranked, f"max({y}) OVER ({window})"])
        order = f" ORDER BY 1{self.choice(['', ' DESC'])}, 2{self.choice(['', ' NULLS FIRST'])}"
        if self.random() < 0.05:
            over = f"OVER (ORDER BY {key}{self.choice(['', ' DESC'])})"
            calls = [f"{call} {over}" for call in (f"lag({key})", f"lead({key}, 2)", f"first_value({key})")]
            return f"SELECT {key} AS a, {self.choice([*calls, of_number(f'row_number() {over}')])} AS b {rows}"
        if self.random() < 0.05:
            step = f"SELECT r.b, s.b FROM r JOIN keyed s ON s.a = r.b{self.where(['r', 's'], 0)}"
            first = f"SELECT ({x})::{self.kind.name}, ({y})::{self.kind.name} {rows}"
            return self.choice([
                f"SELECT {key} AS a, unnest(ARRAY[{y}, {other}]) AS b {rows}",
                f"SELECT {windowed} AS a, min({key}) OVER (ORDER BY {other} DESC) AS b {rows}",
                f"WITH RECURSIVE r (a, b) AS ({first} UNION {step}) SELECT a, b FROM r{self.where(['r'], 0)}",
            ])
        if self.random() < 0.1:
            top = f"ORDER BY 1{self.choice(['', ' DESC', ' DESC NULLS LAST'])} LIMIT {self.choice('12')}"
            return self.choice([
                f"SELECT {total} AS a, {one} AS b {rows} GROUP BY {key} {top}",
                f"SELECT {self.choice(['', 'DISTINCT '])}{key} AS a, {key} AS b {rows} {top}",
            ])
        if self.random() < 0.05:
            return f"SELECT DISTINCT ON (1) {key} AS a, {x} AS b {rows}{order}"
        return self.choice([
            f"SELECT {x} AS a, {y} AS b {rows}",
            f"SELECT {key} AS a, {other} AS b {rows}",
            f"SELECT DISTINCT {x} AS a, {y} AS b {rows}",
            f"SELECT {self.choice([one, self.aggregate(own)])} AS a, {total} AS b {rows}{having}",
            f"SELECT {key} AS a, {total} AS b {rows} GROUP BY {groups}{having}",
            f"SELECT {x} AS a, {windowed} AS b {rows}",
        ]) + self.choice([""] * 5 + [order, f"{order} LIMIT 2", f"{order} LIMIT 3 OFFSET 1"])

    def change(self):
        """Returns a statement that changes a table, and after a semicolon the query of that table."""
        table, query = self.choice(["loose", "indexed", "points"]), self.query([], 1)
        value, condition = self.value(["t"], 1), self.condition(["t"], 1)
        grouped = f"(SELECT a, max(b) AS b FROM ({query}) q GROUP BY a) s"
        of_ordinary_tables = [
            f"INSERT INTO {table} (a, b) {query}",
            (f"MERGE INTO {table} t USING {grouped} ON t.a = s.a WHEN MATCHED AND {condition} THEN DELETE"
            f" WHEN MATCHED THEN UPDATE SET a = s.b, b = {value} WHEN NOT MATCHED THEN INSERT VALUES (s.b, s.a)"),
        ]
        return self.choice([
            f"UPDATE {table} t SET b = {value} WHERE {condition}",
            f"UPDATE {table} t SET b = {self.value(['t', 's'], 0)} FROM {grouped} WHERE t.a = s.a AND {condition}",
            f"DELETE FROM {table} t WHERE {condition}",
            f"DELETE FROM {table} t USING ({query}) s WHERE {self.condition(['t', 's'], 0)}",
            *([] if table == "points" else of_ordinary_tables),
        ]) + f"; SELECT a, b FROM {table}"
