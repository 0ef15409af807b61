"""Compares random typed expressions with PostgreSQL: the same type and value, or an error.

Each expression stands in SELECT, WHERE, GROUP BY, VALUES, UNION and a view. Names and modifiers are not compared.
SQLSTATE 0A000 is counted, and is no difference. What PostgreSQL refuses may succeed only if the released binary takes
the expression, or the operator, function or cast that PostgreSQL names. Where both refuse with different SQLSTATEs,
that is printed and counted, but does not fail the run: an expression can have several faults.
"""

import argparse
import collections
import contextlib
import ctypes
import dataclasses
import random
import re
import sys

import report
from wire import LOST, Answer, Server

PACK_SIZE = 12
FLOAT4 = 700
# For each type: its column of the table o, and quoted literals.
LEAVES = {
    "int2": ("i2", "'0' '3' '-2' '32767'"),
    "int4": ("i4", "'1' '2' '-7' '2147483647'"),
    "int8": ("i8", "'4' '-1' '3000000000'"),
    "float4": ("f4", "'0.5' '-2.25' '3'"),
    "float8": ("f8", "'0' '1.5' '-2.5' '1e10' 'NaN'"),
    "numeric": ("n82", "'1.50' '-0.5' '10'"),
    "bool": ("bo", "'t' 'false'"),
    "text": ("tx", "'' 'abc' 'B' '12' 'a%'"),
    "varchar": ("vc", "'abc' '7'"),
    "bytea": ("byt", "'ab' '\\x00ff'"),
    "date": ("da", "'2024-02-29' '1999-12-31'"),
    "time": ("tm", "'00:00' '13:14:15.5'"),
    "timestamp": ("ts", "'2024-01-31 10:20:30.5' '2000-01-01'"),
    "timestamptz": ("tz", "'2024-01-31 10:00Z' '2021-07-01 12:00+02'"),
    "interval": ("iv", "'1 day' '-90 minutes' '1 month 2 days'"),
    "uuid": ("uu", "'00000000-0000-0000-0000-000000000001'"),
    "jsonb": ("jb", "'{\"a\": [1, 2]}' '[1, \"a\"]' '2'"),
    "mood": ("en", "'ok' 'glad'"),
    "int4[]": ("ia", "'{}' '{2,NULL,1}'"),
    "text[]": ("ta", "'{a}' '{abc,b}'"),
}
BARE = {"int4": ["0", "1", "2", "(-3)", "10"], "int8": ["5000000000"], "numeric": ["0.5", "2.50", "1e2"], "bool": ["true", "false"]}
INTEGERS = ["int2", "int4", "int8"]
NUMBERS = [*INTEGERS, "numeric", "float4", "float8"]
# Types that PostgreSQL casts implicitly to the key.
NARROWER = {name: NUMBERS[:at] for at, name in enumerate(NUMBERS)} | {"text": ["varchar"], "timestamp": ["date"], "timestamptz": ["date", "timestamp"]}
# <T> is the type of the result, <A> any one type, <X> any type.
OF_ALL = "coalesce(<T>, <T>); CASE WHEN <bool> THEN <T> ELSE <T> END; CASE <A> WHEN <A> THEN <T> END; nullif(<T>, <T>); greatest(<T>, <T>); least(<T>, <T>)"
OF_NUMBERS = "(<T> + <T>); (<T> - <T>); (<T> * <T>); (<T> / <T>); (- <T>); abs(<T>); CAST(<float8> AS TYPE); CAST(<numeric> AS TYPE)"
OF_INTEGERS = "(<T> % <T>); (<T> & <T>); (<T> | <T>); (<T> # <T>); (<T> >> 1); mod(<T>, <T>)"
FORMS = {
    "int4": "length(<text>); strpos(<text>, <text>); (<date> - <date>); cardinality(<int4[]>); (<int4[]>)[<int4>]; CAST(<bool> AS int4); gcd(<T>, <T>)",
    "numeric": "round(<T>); round(<T>, 1); trunc(<T>); ceil(<T>); sign(<T>); (<T> % <T>); extract(day FROM <timestamptz>); extract(epoch FROM <interval>)",
    "float8": "sqrt(<T>); floor(<T>); round(<T>); power(<T>, 2); (<T> ^ 2); sign(<T>); date_part('hour', <timestamp>)",
    "bool": "(<A> = <A>); (<A> < <A>); (<A> <> <A>); (<A> >= <A>); (<A> IS DISTINCT FROM <A>); (<A> IN (<A>, <A>)); (<A> NOT IN (<A>, <A>)); "
    "(<A> BETWEEN <A> AND <A>); (<X> IS NULL); (<T> AND <T>); (<T> OR <T>); (NOT <T>); (<T> IS NOT TRUE); (<text> LIKE <text>); (<text> ~ <text>); "
    "(<int4> = ANY (<int4[]>)); (<text> <> ALL (<text[]>)); (<int4[]> @> <int4[]>); (<text[]> && <text[]>); (<jsonb> @> <jsonb>); (<jsonb> ? <text>); "
    "((<A>, <int4>) < (<A>, <int4>)); starts_with(<text>, <text>)",
    "text": "(<T> || <T>); (<T> || <X>); CAST(<X> AS text); upper(<T>); btrim(<T>, <T>); substr(<T>, <int4>); left(<T>, <int4>); replace(<T>, <T>, <T>); "
    "concat(<X>, <X>); md5(<T>); (<jsonb> ->> <text>); (<text[]>)[<int4>]; array_to_string(<int4[]>, <T>); encode(<bytea>, 'hex'); "
    "to_char(<timestamp>, 'YYYY-MM-DD HH24'); jsonb_typeof(<jsonb>); CAST(pg_typeof(<X>) AS text)",
    "varchar": "CAST(<X> AS varchar); CAST(<text> AS varchar(2))",
    "bytea": "(<T> || <T>); sha256(<T>); convert_to(<text>, 'UTF8')",
    "date": "(<T> + <int2>); (<T> - <int2>); CAST(<timestamptz> AS date)",
    "time": "(<T> + <interval>); CAST(<timestamp> AS time)",
    "timestamp": "(<T> + <interval>); (<T> - <interval>); (<date> + <time>); date_trunc('month', <T>); (<timestamptz> AT TIME ZONE 'Asia/Tokyo')",
    "timestamptz": "(<T> + <interval>); (<interval> + <T>); date_trunc('day', <T>); date_bin('15 minutes', <T>, <T>); to_timestamp(<int4>)",
    "interval": "(<T> + <T>); (- <T>); (<T> * <int2>); (<T> / 2); (<timestamptz> - <timestamptz>); (<time> - <time>); age(<timestamp>, <timestamp>); justify_hours(<T>)",
    "jsonb": "(<T> -> <text>); (<T> -> <int4>); (<T> || <T>); (<T> - <text>); (<T> #> <text[]>); to_jsonb(<X>); jsonb_build_object('k', <X>)",
    "int4[]": "ARRAY[<int4>, <int4>]; (<T> || <T>); (<T> || <int4>); array_append(<T>, <int4>); array_remove(<T>, <int4>); (<T>)[1:2]",
    "text[]": "ARRAY[<text>, <text>]; (<T> || <T>); string_to_array(<text>, ','); CAST(<int4[]> AS text[])",
}


# PostgreSQL's refusals of types, and an expression that has only that fault.
REFUSALS = [
    (r"operator does not exist: (?P<a>.+?)? ?(?P<name>[-+*/%^&|#<>=~@?!]+) (?P<b>.+)", "{a} {name} {b}"),
    (r"function (?:pg_catalog\.)?extract\(unknown, (?P<a>.+)\) does not exist", "extract(day FROM {a})"),
    (r"function (?:pg_catalog\.)?(?P<name>\w+)\((?P<a>.+)\) does not exist", "{name}({a})"),
    (r"cannot cast type (?P<a>.+) to (?P<name>.+)", "CAST({a} AS {name})"),
    (r"cannot subscript type (?P<a>.+) because .*", "({a})[1]"),
    (r"argument of CASE/WHEN must be type boolean, not type (?P<a>.+)", "CASE WHEN {a} THEN 1 END"),
    (r"CASE types (?P<a>.+) and (?P<b>.+) cannot be matched", "CASE WHEN bo THEN {a} ELSE {b} END"),
    (r"ARRAY types (?P<a>.+) and (?P<b>.+) cannot be matched", "ARRAY[{a}, {b}]"),
    (r"(?P<name>\w+) types (?P<a>.+) and (?P<b>.+) cannot be matched", "{name}({a}, {b})"),
]
SHORT_NAMES = {
    "smallint": "int2",
    "integer": "int4",
    "bigint": "int8",
    "real": "float4",
    "double precision": "float8",
    "boolean": "bool",
    "character varying": "varchar",
    "time without time zone": "time",
    "timestamp without time zone": "timestamp",
    "timestamp with time zone": "timestamptz",
    "integer[]": "int4[]",
}


def operand_of(name: str) -> str:
    name = SHORT_NAMES.get(name, name)
    return LEAVES[name][0] if name in LEAVES else "NULL" if name == "unknown" else f"NULL::{name}"


def refused_part(message: str) -> str | None:
    """Returns a query of the operator, function or cast that an error names, on the row of NULLs."""
    for pattern, form in REFUSALS:
        if found := re.fullmatch(pattern, message):
            parts = found.groupdict("")
            operands = {key: ", ".join(map(operand_of, parts[key].split(", "))) for key in "ab" if parts.get(key)}
            return f"SELECT {form.format(**parts | operands)} FROM o WHERE id = 3"
    return None


class Generator:
    def __init__(self, seed, without):
        self.random, self.without = random.Random(seed), set(without)
        self.types = [name for name in LEAVES if name not in without]
        # The operands of each expression, and of those that SQL may compute in any order.
        self.parts, self.eager = {}, {}

    def expression(self, name, depth):
        forms = [OF_ALL, FORMS[name], FORMS[name]] if name in FORMS else [OF_ALL]
        forms += [OF_NUMBERS] * (name in NUMBERS) + [OF_INTEGERS] * (name in INTEGERS)
        forms = [form for form in "; ".join(forms).split("; ") if not self.without & set(re.findall(r"<([\w\[\]]+)>", form))]
        same = self.random.choice(self.types)

        operands = []

        def fill(hole):
            operands.append(self.operand({"T": name, "A": same, "X": self.random.choice(self.types)}.get(hole[1], hole[1]), depth - 1))
            return operands[-1]

        text = re.sub(r"<([\w\[\]]+)>", fill, self.random.choice(forms).replace("TYPE", name))
        self.parts[text] = operands
        if not text.startswith(("CASE", "coalesce")):
            self.eager[text] = operands
        elif text.startswith("CASE"):
            self.eager[text] = operands[:1]
        return text

    def operand(self, name, depth):
        """Returns mostly a value of the type, sometimes one of a narrower type, and rarely one of any type."""
        chance = self.random.random()
        narrower = [other for other in NARROWER.get(name, []) if other in self.types]
        if chance < 0.03:
            name = self.random.choice(self.types)
        elif chance < 0.3 and narrower:
            name = self.random.choice(narrower)
        if depth > 0 and self.random.random() < 0.6:
            return self.expression(name, depth)
        column, literals = LEAVES[name]
        quoted = self.random.choice(re.findall("'[^']*'", literals))
        typed = f"{quoted}::{name}"
        bare = self.random.choice(BARE.get(name, [typed]))
        return self.random.choices([column, typed, bare, quoted, "NULL", f"NULL::{name}"], [40, 15, 20, 18, 4, 3])[0]

    def expressions(self, count, depth):
        results = self.types + [name for name in ["bool"] * 4 + ["text", "int4", "float8"] * 2 if name in self.types]
        distinct = {}
        while len(distinct) < count:
            distinct[self.expression(self.random.choice(results), self.random.randint(1, depth))] = None
        return list(distinct)


def without_columns(expression):
    for name, (column, literals) in LEAVES.items():
        literal = re.match("'[^']*'", literals)[0]
        expression = f"{literal}::{name}".join(re.split(rf"\b{column}\b", expression))
    return expression


def condition(expression, answer):
    """Returns a condition that holds in the first row, where PostgreSQL's answer gives an exact value for one."""
    oid, value = answer.sent[1][1], answer.rows[0][1]
    if report.type_name(oid) == "bool":
        return expression
    if value is None or report.type_name(oid) in ("float4", "float8", "numeric"):
        return f"{expression} IS NOT NULL"
    return expression + " = '" + value.replace("'", "''") + "'"


def statements(position, pack, conditions):
    """Returns the statements that put the expressions in a position. The last query among them has the answer."""
    items = ", ".join(pack)
    if position == "a view":
        named = ", ".join(f"{expression} AS c{at}" for at, expression in enumerate(pack))
        return [f"CREATE VIEW made AS SELECT id, {named} FROM o", "SELECT * FROM made", "DROP VIEW IF EXISTS made"]
    if position == "WHERE":
        return [" UNION ALL ".join(f"SELECT id + {10 * at} FROM o WHERE {conditions[expression]}" for at, expression in enumerate(pack))]
    forms = {
        "SELECT": f"SELECT id, {items} FROM o",
        "GROUP BY": f"SELECT id + 0, {items} FROM o GROUP BY id + 0, {items}",
        "VALUES": f"VALUES (1, {without_columns(items)}), (2{', NULL' * len(pack)})",
        "UNION": f"SELECT id, {items} FROM o UNION SELECT 0{', NULL' * len(pack)}",
    }
    return [forms[position]]


def ask(server, steps):
    answers = [server.ask(sql, describe=False) for sql in steps]
    answer = next((answer for answer in answers[:2] if answer.sqlstate), answers[:2][-1])
    if answer.sqlstate:
        return answer
    # A real may have two shortest spellings: 3e+10 and 3.0000001e+10.
    for at in [at for at, column in enumerate(answer.sent) if column[1] == FLOAT4]:
        for row in answer.rows:
            row[at] = row[at] and repr(ctypes.c_float(float(row[at])).value)
    return Answer(sent=[["", min(oid, report.FIRST_USER_OID), -1] for _, oid, _ in answer.sent], rows=sorted(answer.rows, key=repr))


@dataclasses.dataclass
class Comparison:
    ours: Server
    postgres: Server
    released: Server | None
    parts: dict[str, list[str]]
    eager: dict[str, list[str]]
    conditions: dict = dataclasses.field(default_factory=dict)
    counts: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    differences: report.Report = dataclasses.field(default_factory=report.Report)
    other_errors: report.Report = dataclasses.field(default_factory=report.Report)

    def operands(self, position: str, expression: str, parts: dict[str, list[str]]) -> list[Answer]:
        """Returns PostgreSQL's answers for an expression and for its parts."""
        own = ask(self.postgres, statements("VALUES" if position == "VALUES" else "SELECT", [expression], {}))
        return [own, *(answer for part in parts.get(expression, []) for answer in self.operands(position, part, parts))]

    def has_failing_operand(self, expression: str, sqlstate: str) -> bool:
        """Returns whether CnosDB has an error for a part of an expression by itself."""
        return any(
            ask(self.ours, statements(position, [part], {})).sqlstate == sqlstate or self.has_failing_operand(part, sqlstate)
            for part in self.parts.get(expression, [])
            for position in ("SELECT", "VALUES")
        )

    def is_far(self, position: str, expression: str) -> bool:
        values = (row[1] or "" for answer in self.operands(position, expression, self.parts) for row in answer.rows or [])
        return any((year := re.match(r"(\d+)-\d\d-\d\d", value)) and ("BC" in value or not 1677 < int(year[1]) < 2262) for value in values)

    def is_released(self, steps: list[str], refusal: Answer) -> bool:
        part = refused_part(refusal.message)
        return bool(self.released) and any(not ask(self.released, one).sqlstate for one in ([[part], steps] if part else [steps]))

    def cause(self, want, got):
        if not want.sqlstate:
            return report.cause(want, got)
        if not got.sqlstate:
            return f"succeeds instead of {want.sqlstate} {report.blanked(want.message)}"
        return None if got.sqlstate == want.sqlstate else f"{got.sqlstate} instead of {want.sqlstate} {report.blanked(want.message)}"

    def compare(self, position, pack, want=None):
        """Returns the expressions that are answered alike, and notes the others."""
        steps = statements(position, pack, self.conditions)
        want = want or ask(self.postgres, steps)
        if len(pack) > 1 and (want.sqlstate or self.cause(want, ask(self.ours, steps))):
            size = -(-len(pack) // 3)
            return [equal for at in range(0, len(pack), size) for equal in self.compare(position, pack[at : at + size])]
        if len(pack) > 1 or not (cause := self.cause(want, got := ask(self.ours, steps))):
            return pack
        if got.sqlstate == "0A000":
            self.counts["not supported"] += 1
        elif not want.sqlstate and got.message == "timestamp out of range" and self.is_far(position, pack[0]):
            self.counts["beyond the years 1677 to 2262"] += 1
        elif not want.sqlstate and got.sqlstate and any(one.sqlstate == got.sqlstate for one in self.operands(position, pack[0], self.eager)):
            self.counts["failed in an operand that PostgreSQL skips"] += 1
        elif (want.sqlstate or "").startswith("22") and not got.sqlstate and self.has_failing_operand(pack[0], want.sqlstate):
            self.counts["skipped an operand that fails"] += 1
        elif want.sqlstate and self.is_released(steps, want):
            self.counts["accepted as released"] += 1
        elif want.sqlstate and got.sqlstate not in (None, "XX000", LOST):
            self.counts["refused with another SQLSTATE"] += 1
            self.other_errors.add(cause, steps[0], report.show(want), report.show(got))
        else:
            self.differences.add(cause + ("" if position == "SELECT" else f", only in {position}"), steps[0], report.show(want), report.show(got))
        return []

    def run(self, expressions):
        valid = []
        for expression in expressions:
            answer = ask(self.postgres, statements("SELECT", [expression], {}))
            if answer.sqlstate:
                self.counts["refused alike"] += len(self.compare("SELECT", [expression], answer))
            else:
                self.conditions[expression] = condition(expression, answer)
                valid.append(expression)
        # An expression is reported in the first position where it differs.
        for position in "SELECT", "WHERE", "GROUP BY", "VALUES", "UNION", "a view":
            valid = [equal for at in range(0, len(valid), PACK_SIZE) for equal in self.compare(position, valid[at : at + PACK_SIZE])]
        self.counts["equal"] = len(valid)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--count", type=int, default=500)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--depth", type=int, default=2, help="the most operators and calls within each other")
    parser.add_argument("--only", default="", metavar="REGEX", help="compare only the expressions that match")
    parser.add_argument("--without", action="append", default=[], choices=LEAVES, metavar="TYPE", help="write no operands of this type")
    parser.add_argument("--released", metavar="BINARY", help="allow what PostgreSQL refuses if this binary accepts it too")
    parser.add_argument("--examples", type=int, default=3, metavar="N", help="examples to print of each group")
    parser.add_argument("--groups", type=int, metavar="N", help="print only the N largest groups")
    options = parser.parse_args()
    generator = Generator(options.seed, options.without)
    expressions = generator.expressions(options.count, options.depth)
    released = Server(options.released) if options.released else contextlib.nullcontext()
    with Server(options.binary) as ours, Server() as postgres, released as earlier:
        comparison = Comparison(ours, postgres, earlier, generator.parts, generator.eager)
        comparison.run([expression for expression in expressions if re.search(options.only, expression)])
    comparison.other_errors.print(1, options.groups)
    comparison.differences.print(options.examples, options.groups)
    print(*(f"{count} {name}," for name, count in sorted(comparison.counts.items())), len(comparison.differences), "different")
    sys.exit(bool(comparison.differences))


if __name__ == "__main__":
    main()
