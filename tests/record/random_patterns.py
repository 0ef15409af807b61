"""Compares the matches and groups of random regular expressions with PostgreSQL's."""

import argparse
import random
import sys

import report
from wire import Server

QUANTIFIERS = ["", "", "", "", "*", "+", "?", "*?", "+?", "{2}", "{1,2}"]


def pattern(chance: random.Random, depth: int) -> str:
    def piece() -> str:
        kind = chance.random()
        if depth and kind < 0.12:
            return f"({chance.choice(['?=', '?!', '?<=', '?<!'])}{pattern(chance, 0)})"
        if depth and kind < 0.45:
            return f"({pattern(chance, depth - 1)}){chance.choice(QUANTIFIERS)}"
        if kind > 0.93:
            return chance.choice(["^", "$", r"\y", r"\1"])
        return chance.choice(["a", "b", "c", ".", "[ab]"]) + chance.choice(QUANTIFIERS)

    return "|".join("".join(piece() for _ in range(chance.randint(1, 3))) for _ in range(chance.choice([1, 1, 1, 2])))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--count", type=int, default=500)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    chance, differences = random.Random(options.seed), report.Report()
    with Server(options.binary) as ours, Server() as postgres:
        for _ in range(options.count):
            text = "".join(chance.choices("aabbc ", k=chance.randint(0, 8)))
            arguments = f"'{text}', '{pattern(chance, 1)}'"
            sql = f"SELECT regexp_replace({arguments}, '<\\&>', 'g'), regexp_match({arguments})"
            want, got = (server.ask(sql, describe=False) for server in (postgres, ours))
            if (want.sqlstate, want.rows) != (got.sqlstate, got.rows):
                differences.add("other matches", arguments, str(want.rows or want.message), str(got.rows or got.message))
    differences.print(20)
    print(len(differences), "of", options.count, "different")
    sys.exit(bool(differences))


if __name__ == "__main__":
    main()
