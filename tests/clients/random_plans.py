"""Random queries give the same rows by every plan: with and without the optimizer, new and cached, whole and in parts.

The parts of a query are its rows for which a condition is true, false and NULL (M. Rigger and Z. Su, "Finding Bugs in
Database Systems via Query Partitioning", OOPSLA 2020). PostgreSQL tells which rows are right, so a fault that all plans
share is found too. A binary without the setting `cnosdb.optimizer` is checked in the other ways.

The queries are those of `shapes.py`, but smaller, and with more of what rules look for: limits, constants and lists.
With `--pool` the memory of queries is small, so an answer may also be 53200. `--rows` then gives the tables enough to fill it.
"""

import argparse
import collections
import re
import sys

import random_shapes
from random_shapes import answer, is_cheap, is_out_of_memory, sessions
from shapes import KINDS, Shapes

#: Integers have the most forms.
CASES = [*random_shapes.CASES, *[("series", "int"), ("hyper", "int")] * 2]
#: Each value occurs several times in each column, and in no order.
MIXED = [(2, 3), (3, 0), (0, None), (3, 2), (None, 1), (1, 2), (2, 0), (0, 1), (1, 3), (None, None), (2, 2), (0, 0)]
#: What maps several values to one, so that a condition on its result tells little about its argument.
COARSE = {
    "int": ("{x} / 2", "{x} / 2", "{x} / 3", "({x} / 2.0)::int", "({x} > 1)::int"),
    "float8": ("{x} + 1e17 - 1e17", "{x} * 1e-18 + 1"),
    "numeric": ("{x}::int", "{x}::numeric(2, 0)"),
    "timestamptz": ("{x}::date",),
}
FRAMES = ("", " ROWS 1 PRECEDING", " ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING")


class Plans(Shapes):
    def bare(self):
        """Returns a constant without its cast, which a cached plan has a slot for."""
        return self.constant().removesuffix(f"::{self.kind.name}")

    def relation(self, outer, depth):
        text, name = super().relation(outer, depth)
        return (f"mixed {name}" if text[0] != "(" and self.random() < 0.4 else text), name

    def among(self, x):
        constants = [self.bare() for _ in range(self.choice([1, 1, 2, 2, 4]))] + ["NULL"] * (self.random() < 0.1)
        chain = " OR ".join(f"{x} = {constant}" for constant in constants)
        listed = f"IN ({', '.join(constants)})"
        return self.choice([f"{x} {listed}", f"{x} NOT {listed}", f"{x} NOT {listed}", f"NOT {x} {listed}", f"({chain})"])

    def condition(self, names, depth):
        if not names or self.random() < 0.5:
            return super().condition(names, depth)
        x, operator = self.column(names), self.choice(["=", "=", "=", "<", ">="])
        if self.random() < 0.15:
            return f"{x} {operator} (SELECT b FROM keyed WHERE a = {self.bare()})"
        return self.choice([f"{x} {operator} {self.bare()}", f"{self.coarse(x)} {operator} {self.constant()}", self.lists(x)])

    def lists(self, x):
        return f"({self.among(x)} {self.choice(['AND', 'OR', 'OR'])} {self.among(x)})"

    def coarse(self, x):
        return self.choice(COARSE.get(self.kind.name, ("{x}",))).format(x=x)

    def statistic(self, names):
        if self.kind.name != "int":
            return self.aggregate(names)
        # The second argument is as large as a time in seconds. No result lies near a half.
        call = self.choice(["corr", "corr", "covar_pop", "regr_slope", "regr_sxx"])
        return f"round({call}({self.column(names)}, {self.column(names)} + 1767225600) * 10 + 0.0123)::int"

    def order(self):
        return self.choice(["", " DESC"]) + self.choice(["", " NULLS FIRST", " NULLS LAST"])

    def first_rows(self, keys):
        keys = ", ".join(f"{key}{self.order()}" for key in keys)
        return f" ORDER BY {keys}{self.choice(['', ' LIMIT 1', ' LIMIT 1', ' LIMIT 2', ' LIMIT 2 OFFSET 1'])}"

    def branch(self):
        table, name = self.relation([], 0)
        return f"SELECT {self.constant()} AS a, {self.column([name])} AS b FROM {table}{self.where([name], 0)}"

    def outer_join(self):
        (left, one), (right, other) = self.relation([], 0), self.relation([], 0)
        fixed, operator = self.column([other]), self.choice(["=", "<", ">="])
        on = f"{self.column([one])} {operator} {self.column([other])} AND {fixed} = {self.bare()}"
        join = self.choice([f"{left} LEFT JOIN {right}", f"{right} RIGHT JOIN {left}"])
        return f"SELECT {fixed} AS a, {self.column([one])} AS b FROM {join} ON {on}"

    def pipeline(self, steps):
        """Returns steps that each may keep the order of the one below, and whether `a` decides `b` in their rows."""
        if steps == 0:
            return f"SELECT a, b FROM {self.choice(['series', 'series', 'series', 'mixed', 'indexed', 'keyed'])}", False
        query, is_keyed = self.pipeline(steps - 1)
        rows, count = f"FROM ({query}) s", self.kind.of_number.format("count(*) {}")
        over = self.choice(["OVER ()", "OVER (PARTITION BY a)", "OVER (ORDER BY a)", "OVER (ORDER BY a DESC)"])
        limit = self.choice(["", " LIMIT 2", " LIMIT 3", " LIMIT 7", " LIMIT 3 OFFSET 1", " OFFSET 1"])
        return self.pick(
            lambda: (f"SELECT a, {self.choice([count, 'max(a) {}', 'max(b) {}']).format(over)} AS b {rows}", True),
            lambda: (f"SELECT a, {self.choice([count.format(''), 'a', 'max(b)'])} AS b {rows} GROUP BY a", True),
            lambda: (f"SELECT DISTINCT a, b {rows}", is_keyed),
            lambda: (f"SELECT DISTINCT ON (a) a, b {rows} ORDER BY a, b", True),
            lambda: (f"SELECT a, b {rows} WHERE {self.choice('ab')} {self.choice(['>', '<>'])} {self.constant()}", is_keyed),
            lambda: (f"SELECT a, b {rows} ORDER BY {self.total_order(is_keyed)}{limit}", is_keyed),
            lambda: (f"SELECT a, b {rows} ORDER BY {self.total_order(is_keyed)}{limit}", is_keyed),
            lambda: (f"SELECT a, unnest(ARRAY[a, b]) AS b {rows}", False),
            lambda: (f"SELECT a, u AS b {rows}, unnest(ARRAY[a, b]) u", False),
            lambda: (f"SELECT a, u AS b {rows} LEFT JOIN unnest(ARRAY[a, b]) WITH ORDINALITY f (u, n) ON u > a AND n > 1", is_keyed),
            lambda: (f"SELECT s.a, k.b {rows} {self.choice(['JOIN', 'LEFT JOIN'])} keyed k ON k.a = s.b", is_keyed),
            lambda: (f"({query}) UNION ALL ({self.pipeline(self.randrange(steps))[0]})", False),
        )

    def total_order(self, is_keyed):
        return self.choice(["1", "1", "1 DESC", "1, 2"] if is_keyed else ["1, 2", "1, 2", "1 DESC, 2", "1, 2 DESC"])

    def statement(self):
        """Returns a query whose rows, and their order if it ends with one, are the same however ties are broken."""
        if self.random() < 0.25:
            query, is_keyed = self.pipeline(self.randint(1, 4))
            return f"SELECT a, b FROM ({query}) s ORDER BY {self.total_order(is_keyed)}{self.choice(['', ' LIMIT 1', ' LIMIT 2'])}"
        if self.random() < 0.3:
            return self.query([], self.choice([0, 0, 1]))
        source, own = self.source([], self.choice([0, 0, 0, 1]))
        rows, key, of_number = f"FROM {source}{self.where(own, 0)}", self.column(own), self.kind.of_number.format
        call = self.choice([of_number("count(*) {over}"), f"max({key}) {{over}}", f"min({key}) {{over}}"])
        over_groups = call.format(over=self.choice(["OVER ()", f"OVER (ORDER BY {key}{self.order()}{self.choice(FRAMES)})"]))
        direction = self.order()
        over = f"OVER (ORDER BY a{direction}{self.choice(FRAMES)})"
        framed = f"SELECT a, max(a) {over} AS b FROM (SELECT DISTINCT {key} AS a {rows}) d"
        narrowed = f"{self.coarse(key)} = {self.constant()}"
        return self.pick(
            lambda: f"SELECT {key} AS a, {over_groups} AS b {rows} GROUP BY {key}{self.first_rows('1')}",
            lambda: f"SELECT {key} AS a, {self.aggregate(own)} AS b {rows} GROUP BY {key}{self.first_rows('1')}",
            lambda: f"SELECT min({key}) AS a, {self.statistic(own)} AS b {rows} GROUP BY {self.condition(own, 0)}",
            lambda: f"SELECT {key} AS a, {key} AS b FROM {source} WHERE {narrowed}{self.first_rows('1')}",
            lambda: f"SELECT {key} AS a, {self.column(own)} AS b FROM {source} WHERE {narrowed}{self.first_rows('12')}",
            lambda: f"SELECT {key} AS a, {self.column(own)} AS b {rows}{self.first_rows('12')}",
            lambda: f"SELECT a, max(b) {over} AS b FROM ({framed}) f ORDER BY 1{direction} LIMIT {self.choice('12')}",
            lambda: self.outer_join() + self.first_rows("12"),
            lambda: f"{self.branch()} UNION ALL {self.branch()}{self.first_rows('12')}",
        )


class Servers:
    """The sessions of each storage and type: ours, ours without the optimizer if it has that setting, and PostgreSQL's."""

    def __init__(self, sessions_of):
        self.sessions_of, self.known = sessions_of, {}

    def of(self, case):
        if case not in self.known:
            own, judge = self.sessions_of(*case)
            kind = KINDS[case[1]]
            for session in own, judge:
                # The server's cache is tested, not the driver's.
                session.prepare_threshold = None
                session.execute(f"CREATE TABLE mixed (a {kind.name}, b {kind.name}) USING heap")
                session.execute(f"INSERT INTO mixed {kind.rows(MIXED)}")
            plain = None
            if own.execute("SELECT 1 FROM pg_settings WHERE name = 'cnosdb.optimizer'").fetchall():
                options = f"{own.info.options} -c cnosdb.optimizer=off"
                plain = type(own).connect(own.info.dsn, options=options, autocommit=True, prepare_threshold=None)
            self.known[case] = own, plain, judge
        return self.known[case]


def in_parts(own, query, condition):
    """Returns all rows of the three parts of a query, or the first error."""
    tests = condition, f"NOT ({condition})", f"({condition}) IS NULL"
    parts = [answer(own, f"SELECT a, b FROM ({query}) p WHERE {test}") for test in tests]
    return next((part for part in parts if isinstance(part, str)), None) or sum(parts, collections.Counter())


def check(servers, seed, options, outcomes):
    """Runs the query of a seed in all ways, and prints each answer that is not PostgreSQL's."""
    case = CASES[seed % len(CASES)]
    own, plain, judge = servers.of(case)
    plans = Plans(seed, KINDS[case[1]])
    query = plans.statement()
    condition = plans.lists(plans.column(["p"])) if plans.random() < 0.4 else plans.condition(["p"], 0)
    if options.rows and not is_cheap(judge, query):
        outcomes["costly"] += 1
        return
    if isinstance(wanted := answer(judge, query), str):
        outcomes["invalid"] += 1
        return
    answers = {"new plan": answer(own, query)}
    if str(answers["new plan"]).startswith("0A000"):
        outcomes["refused"] += 1
        return
    if plain and re.search(r"(ROLLUP|CUBE) .* ORDER BY ", query):
        # PostgreSQL 15 does not sort by a key that WHERE makes a constant, though it is NULL in a total.
        wanted = answer(plain, query)
    elif plain:
        answers["without the optimizer"] = answer(plain, query)
    if " WHERE " in query:
        # The second query of a kind makes the cached plan, and the third uses it.
        answer(own, Plans(seed, KINDS[case[1]], shift=1).statement())
        answers["cached plan"] = answer(own, query)
        outcomes["cached"] += seed % 5 == 0 and is_cached(own, query)
    wrong = {way: got for way, got in answers.items() if got != wanted}
    got = in_parts(own, query, condition)
    if got != collections.Counter(wanted) and not isinstance(in_parts(judge, query, condition), str):
        wrong[f"parts by {condition}"] = got
    if options.pool and wrong and all(map(is_out_of_memory, wrong.values())):
        outcomes["out of memory"] += 1
        return
    outcomes["different" if wrong else "equal"] += 1
    if wrong:
        print(f"seed {seed}, {case[0]}: {query}\n  wanted {wanted!s:.300}", flush=True)
    for way, got in wrong.items():
        print(f"  {way}: {got!s:.300}", flush=True)


def is_cached(own, query):
    return "Plan Cached: true" in str(answer(own, f"EXPLAIN ANALYZE {query}"))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("count", type=int, nargs="?", default=100)
    parser.add_argument("seed", type=int, nargs="?", default=1, help="the first seed")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rows", type=int, default=0, help="further rows of each table")
    parser.add_argument("--pool", type=int, default=0, help="MiB of memory for queries")
    options, outcomes = parser.parse_args(), collections.Counter()
    with sessions(options.binary, options.nodes, options.rows, options.pool) as sessions_of:
        servers = Servers(sessions_of)
        for seed in range(options.seed, options.seed + options.count):
            check(servers, seed, options, outcomes)
    print(dict(outcomes))
    return outcomes["different"] > 0 or outcomes["equal"] < 0.9 * (options.count - outcomes["costly"]) or outcomes["cached"] == 0


if __name__ == "__main__":
    sys.exit(main())
