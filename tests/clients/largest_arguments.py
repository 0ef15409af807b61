"""Calls every function with its largest arguments. Each call gets an answer or an error in time.

    largest_arguments.py BINARY [long]

The forms of the calls are those of tests/record/calls.txt. A registered function without one is tried with some
usual lists of arguments. `long` adds longer values, and whole batches of them.
"""

import pathlib
import re
import sys

from guard_kit import outcome, watched

IS_LONG = "long" in sys.argv[2:]
CPU_SECONDS = 4
# Bytes of a text, and rows. The first is enough to show a time that grows with the square of a length.
SIZES = [(400_000, 1), (16_000_000, 1), (20_000, 8000)] if IS_LONG else [(400_000, 1)]
# The first two are beyond most limits, and the last is just within them.
NUMBERS = ["2147483647", "-9223372036854775808", "8000000"]
USUAL = ["", "tx", "i8", "f8", "ia", "tz", "jb", "tx, tx", "tx, 2", "ia, 2", "ia, ia", "f8, 2", "tz, f8", "tx, 2, tx", "tx, tx, tx"]
# It would take long by design.
LEFT_OUT = {"pg_sleep"}


def operands(size, place):
    """Returns the largest value of each column of calls.txt. Those in later places almost match the first."""
    length, count = (size, min(size // 8, 1_000_000)) if place == 0 else (size // 2, min(size // 16, 500_000))
    text = f"(repeat('a', {length}) || n)" if place == 0 else f"(repeat('b', {length}) || 'a' || -n)"
    numbers = f"range({place * size} + n, {place * size + count})"
    ring = f"array_to_string(range(n, {count // 4}), ' {place},') || ' 9,' || n || ' {place}'"
    return {
        **dict.fromkeys(["tx", "vc"], text),
        **dict.fromkeys(["js", "jb"], f"to_jsonb({numbers})"),
        **dict.fromkeys(["i2", "i4"], "(2147483647 - n)::int"),
        **dict.fromkeys(["ts", "tz"], "(timestamptz '2262-04-11' - n * interval '1 s')"),
        "tn": f"(repeat('9', {length}) || n)",
        "byt": f"convert_to({text}, 'UTF8')",
        "i8": "(9223372036854775807 - n)",
        "id": "n",
        "bo": "(n > 0)",
        "f8": "(1.7e308::float8 / n)",
        "n82": "(repeat('9', 28) || n)::numeric",
        "da": "(date '2262-04-11' - n::int)",
        "iv": "(interval '170000000 years' / n)",
        "ia": numbers,
        "fa": f"{numbers}::float8[]",
        "ta": f"{numbers}::text[]",
        "s_g": f"('POLYGON((' || {ring} || '))')",
    }


def forms(db):
    """Yields each function with a list of arguments, and what follows the call."""
    named = set()
    for line in (pathlib.Path(__file__).parent.parent / "record" / "calls.txt").read_text().splitlines():
        if found := re.fullmatch(r"([^(#]+) \((.*?)\)((?: [A-Z].*)?)", line):
            for name in found[1].replace("=", " ").split():
                named.add(name)
                yield name, found[2], found[3].replace("grp, ", "")
    registered = "SELECT routine_name, function_type FROM information_schema.routines WHERE function_type IS NOT NULL"
    for name, kind in db.execute(registered).fetchall():
        if name not in named | LEFT_OUT:
            yield from ((f'"{name}"', arguments, " OVER ()" if kind == "WINDOW" else "") for arguments in USUAL)


def calls(name, arguments, rest, size):
    """Yields a call with its columns at their largest, and then with its constants too."""
    arguments = [one.strip() for one in re.findall(r"(?:'[^']*'|\([^()]*\)|\[[^\]]*\]|[^,])+", arguments)]

    def enlarged(text, place):
        largest = operands(size, place)
        return re.sub(r"'[^']*'|\w+", lambda word: largest.get(word[0], word[0]), text)

    def call(constant):
        chosen = [constant(one, place) or enlarged(one, place) for place, one in enumerate(arguments)]
        return f"{name}({', '.join(chosen)}){enlarged(rest, 0)}"

    def large(one, place):
        column = "tx" if one.startswith("'") else "ia" if one.startswith("ARRAY") else None
        return column and operands(size, place)[column]

    variants = [call(lambda *_: None), call(large)]
    for number in NUMBERS:
        variants.append(call(lambda one, _, number=number: re.sub(r"\d+", number, one) if re.fullmatch(r"\d+|ARRAY\[\d\]", one) else None))
    return dict.fromkeys(variants)


def main():
    failures, answered = [], set()
    with watched(sys.argv[1]) as guard, guard.member() as db:
        all_forms = list(forms(db))
        db.execute("SET statement_timeout = '300ms'")
        for size, rows in SIZES:
            for name, arguments, rest in all_forms:
                for call in calls(name, arguments, rest, size):
                    with guard.bounded(call):
                        found = outcome(db, f"SELECT count(v) FROM (SELECT {call} AS v FROM generate_series(1, {rows}) AS g(n)) AS c")
                    if found == "ok":
                        answered.add(name)
                    if found == "XX000" or guard.used > CPU_SECONDS:
                        failures.append(f"{call}: {found} after {guard.used:.1f} s of CPU")
    assert not failures, "\n".join(failures)
    assert len(answered) > 250, f"only {len(answered)} functions were reached"
    print("ok")


if __name__ == "__main__":
    main()
