"""The fast paths of numerics and of regular expressions give the answers of PostgreSQL 15.

    kernels.py CNOSDB_BINARY [CLASS]…

CNOSDB_OPERATOR_ROUNDS and CNOSDB_RANDOM_SEED set the length and the seed of the random comparisons.
"""

import random

from hypertables import SEED, Beside
from pods import main
from series_operators import ROUNDS, plan

OPERANDS = ["a", "b", "a", "b", "fixed::numeric", "whole::numeric", "v::numeric", "v::real::numeric", "0.23", "-7.0"]
CALLS = [
    *("({} + {})", "({} - {})", "({} * {})", "({} / nullif({}, 0))", "({} % nullif({}, 0))", "(- {})"),
    *("round({}, id % 30 - 8)", "trunc({}, id % 9 - 4)", "round({})", "ceil({})", "floor({})", "sqrt(abs({}))"),
    *("least({}, {})", "greatest({}, {})", "power(round({} % 1000, 5), 2)", "({} % 1e8)::numeric(12, 3)"),
]


def number(rng):
    """Returns a number near a half, a power of ten, or the limit of 64 or 128 bits."""
    power = 10 ** rng.choice([0, 1, 2, 3, 4, 5, 8, 16, 18, 19, 22, 37, 38])
    digits = rng.choice([*(rng.randrange(power) for _ in range(5)), power, power - 1, 5 * power, 2 ** rng.choice([63, 64, 127])])
    return f"{rng.choice('+-')}{digits}e-{rng.choice([0, 0, 1, 2, 3, 4, 7, 17, 38, 130])}"


def double(rng):
    near_power = 10.0 ** rng.randint(-20, 17) * (1 - rng.randrange(9) * 2**-53)
    half = rng.randrange(10 ** rng.choice([6, 15])) + 0.5
    return rng.choice([near_power, half, round(rng.uniform(-99, 99), 2), rng.uniform(-1, 1) * near_power])


def expression(rng, depth):
    if depth == 0:
        return rng.choice(OPERANDS)
    return rng.choice(CALLS).format(expression(rng, depth - 1), expression(rng, rng.randrange(depth)))


def pattern(rng):
    groups = ["(ab)", "(?:ab)", "(a|ab)", "(b|bc|a.c)", "(ab+)", "([ab]c|a)", "(a|[ab]c)", "(b*)", "(a?(ab)?)", "(c|)"]
    atoms = rng.choices(["a", "b", ".", "[^c]", *groups], k=rng.randint(1, 4))
    parts = "".join(atom + rng.choice(["", "", "?", "?", "*", "+", "{1,2}"]) for atom in atoms)
    return rng.choice(["", "^"]) + parts + rng.choice(["", "", "$", "(.*)"])


class Kernels(Beside):
    def same(self, query):
        for ours, expected in zip(self.ours.execute(query), self.judge.execute(query), strict=True):
            self.assertEqual(repr(ours), repr(expected), query)

    def test_random_expressions_and_their_aggregates_have_the_same_digits(self):
        rng = random.Random(SEED)
        rows = [
            (at, number(rng), number(rng), rng.randrange(-(10**7), 10**7) / 1000, rng.getrandbits(at % 64), repr(double(rng)))
            for at in range(1, 300)
        ]
        self.both("CREATE TABLE t (id int PRIMARY KEY, a numeric, b numeric, fixed numeric(10, 3), whole bigint, v float8)")
        self.both(f"INSERT INTO t VALUES (0, NULL, 1, NULL, NULL, NULL), {str(rows)[1:-1]}")
        self.same("SELECT v::numeric, v::real::numeric, a::float8, (a % 1e9)::int, a::text::numeric FROM t ORDER BY id")
        for value in [call.format("a", "b") for call in CALLS] + [expression(rng, 3) for _ in range(ROUNDS)]:
            self.same(f"SELECT id, {value}, {value} = b FROM t ORDER BY id")
        self.both("INSERT INTO t (id, a, b) VALUES (300, 'NaN', 1), (301, 'Infinity', 2)")
        for value in "a", "a * b", "fixed / 0.23", "round(v::numeric, 2)":
            calls = f"sum({value}), avg({value}) FILTER (WHERE id % 4 > 1), var_pop({value}), trim_scale(max({value}))"
            self.same(f"SELECT {calls} FROM t")
            self.same(f"SELECT id / 3, {calls} FROM t GROUP BY 1 ORDER BY 1")
            self.same(f"SELECT sum({value}) OVER (ORDER BY id), avg({value}) OVER (ORDER BY id ROWS 2 PRECEDING) FROM t ORDER BY id")
        self.assertIn("_words(", plan(self.ours, "SELECT a * b + a FROM t"))

    def test_random_greedy_patterns_have_the_same_matches_and_groups(self):
        rng = random.Random(SEED)
        strings = ["".join(rng.choices(["a", "b", "c", "ab", "é"], k=rng.randrange(7))) for _ in range(40)]
        self.both(f"CREATE TABLE strings AS SELECT * FROM unnest(ARRAY{strings}) WITH ORDINALITY u (s, id)")
        for one in ["a?(?:ab)?(.*)", "a*b(?:ab)?(.*)", *(pattern(rng) for _ in range(3 * ROUNDS))]:
            self.same(f"SELECT s, regexp_match(s, '{one}'), regexp_replace(s, '{one}', '<\\&>', 'g') FROM strings ORDER BY id")


if __name__ == "__main__":
    main()
