"""Candidates for the record: operators, casts and calls over operands of all types, and the scripts of statements.txt.

Each generator yields a list of candidates and how many of those that succeed are to be kept.
"""

import itertools
import re
import zlib

from cases import PARAMETER, STEP_SEPARATOR, Case
from wire import HERE

UNSIGNED = "i8::bigint unsigned"
COLUMNS = [*re.split(" ", "i2 i4 i8 f4 f8 n82 bo tx tn byt da tm ts tz iv uu jb en ia ta"), f"({UNSIGNED})"]
RARE_COLUMNS = ["num", "vc", "ch", "js", "fa"]
SERIES = ["time", "s_tag", "s_i", "s_u", "s_f", "s_b", "s_t", "s_d", "s_uu", "s_g"]
TEMPORARY = ["t_i2", "t_i4", "t_f4", "t_n", "t_vc", "t_d", "t_tm", "t_ts", "t_tz", "t_iv"]
TYPED = ["2", "1.5", "true", "DATE '2024-01-31'", "INTERVAL '90 minutes'"]
RARE_TYPED = ["3000000000", "18446744073709551615", "(-3)", "1e3", "2.50::numeric(5, 2)", "TIMESTAMP '2024-01-31 10:00'"]
RARE_TYPED += ["TIMESTAMPTZ '2024-01-31 10:00+01'", "TIME '10:20:30'", "ARRAY[1, 2]", "ARRAY['a', 'b']", "ROW(1, 'a')", "X'6162'"]
# ? is a parameter without a type, ?23 one that is declared with this OID.
UNTYPED = ["'2'", "'abc'", "NULL", "?"]
DECLARED = ["?21", "?23", "?20", "?701", "?1700", "?25", "?1043", "?16", "?1082", "?1114", "?1184", "?1186", "?2950", "?3802", "?1007"]
# A quoted literal that is a value of the column's type.
QUOTED = {
    "'1.5'": "i4 f4 f8 n82 num s_f s_i t_n t_f4",
    "'t'": "bo s_b",
    "'2024-01-31'": "da ts tz time s_d t_d t_ts",
    "'2024-01-31 10:00:00+00'": "da ts tz time t_tz",
    "'10:20:30'": "tm t_tm iv",
    "'1 day'": "iv t_iv da ts tz time tm",
    "'00000000-0000-0000-0000-000000000001'": "uu s_uu",
    "'{\"abc\": 1}'": "jb js",
    "'ok'": "en",
    "'{1,2}'": "ia fa",
    "'{a,b}'": "ta jb js",
    "'\\x6162'": "byt",
    "'POINT(1 2)'": "s_g",
}
CASTS = """boolean, tinyint, smallint, integer, bigint, bigint unsigned, int unsigned, real, float, double, numeric,
numeric(6, 1), text, string, varchar, varchar(2), char(2), bytea, date, time, timestamp, timestamp(0), timestamptz, interval, uuid,
json, jsonb, mood, integer[], text[], float8[], oid"""
UNARY = """-@; +@; ~@; NOT @; |/ @; ||/ @; @ IS NULL; @ IS TRUE; @ IS NOT FALSE; @ IS UNKNOWN; @; (@); @[1]; @[-1]; @[1:2]; @['a']; ARRAY[@]; ROW(@, 1);
CASE WHEN @ THEN 1 ELSE 0 END; CASE WHEN true THEN @ END; pg_typeof(@); @ AT TIME ZONE 'Asia/Tokyo'; @ COLLATE "C"; to_json(@); @ || '';
extract(year FROM @); extract(epoch FROM @); extract(second FROM @); substring(@ FROM 2 FOR 2); substring(tx FROM @); position('2' IN @);
trim(BOTH '2' FROM @); overlay(@ PLACING 'x' FROM 1); ia[@]; @ = ANY (ia); @ <> ALL (ta); @ > ANY (ARRAY[1, 5]); @ = ANY ('{1,2}'); i4 = ANY (@);
TRY_CAST(@ AS bigint); TRY_CAST(@ AS double); TRY_CAST(@ AS timestamp); TRY_CAST(@ AS boolean); TRY_CAST(@ AS text)"""
# Each form is tried on this percentage of the pairs of operands.
BINARY = {
    100: ["@ = @", "@ + @", "@ - @", "@ * @", "@ / @", "coalesce(@, @)"],
    40: ["@ < @", "@ % @", "CASE WHEN id = 1 THEN @ ELSE @ END", "@ -> @", "@ @> @", "@ AND @"],
    25: ["@ || @", "@ ^ @", "@ & @", "@ LIKE @", "@ ~ @", "@ IN (@, NULL)", "nullif(@, @)", "greatest(@, @)", "ARRAY[@, @]", "@ && @", "@ ->> @"],
    8: """@ <> @; @ >= @; @ == @; @ <=> @; @ IS DISTINCT FROM @; @ IS NOT DISTINCT FROM @; @ | @; @ # @; @ XOR @; @ << @; @ >> @; @ OR @; @ ILIKE @; @ NOT LIKE @;
@ ~~ @; @ !~~* @; @ ~* @; @ !~ @; @ SIMILAR TO @; @ ^@ @; @ <@ @; @ #> @; @ #>> @; @ #- @; @ ? @; @ ?| @; @ ?& @; @ NOT IN (@); least(@, @); nvl(@, @);
CASE @ WHEN @ THEN 1 ELSE 0 END""".replace("\n", " ").split("; "),
}
UNION = "SELECT id, {0} FROM TABLE UNION ALL SELECT id + 5, {1} FROM TABLE"
VALUES = "VALUES (1, {0}), (2, {1})"
ALL = 1_000_000
KEPT_OF_AN_ARGUMENT = 11


def digest(*words):
    """Returns a number that stands for chance, and is the same in each run."""
    return zlib.crc32(zlib.crc32(repr(words).encode()).to_bytes(4, "big").hex().encode())


def shuffled(items, seed):
    return sorted(items, key=lambda item: digest(seed, item))


def table_of(*texts):
    """Returns the table whose columns the texts name, '' if they name none, or None if they name those of several."""
    words = set(re.findall(r"(?<!::)\b\w+", re.sub(r"'[^']*'|AS \w+", "", " ".join(texts))))
    tables = [name for name, own in (("o", COLUMNS + RARE_COLUMNS), ("s", SERIES), ("tmp", TEMPORARY)) if words & set(own)]
    return None if len(tables) > 1 else tables[0] if tables else "o" if "id" in words else ""


def numbered(texts):
    """Returns the texts with $1, $2 for their parameters, and the declared types."""
    types = []

    def number(match):
        types.append(int(match[1] or 0))
        return f"${len(types)}"

    return [re.sub(r"¿(\d*)", number, text) for text in texts], types


def filled(form, *operands):
    operands = iter(operand.replace("?", "¿") for operand in operands)
    return re.sub(r"(?<![<^@])@(?![>@?])", lambda _: next(operands), form)


def expression(*texts, frame="SELECT id, {0} FROM TABLE"):
    table = table_of(*texts)
    if table is None:
        return None
    if not table and frame == "SELECT id, {0} FROM TABLE":
        frame = "SELECT 0 AS id, {0}"
    texts, types = numbered(texts)
    return Case(texts, frame.replace("TABLE", table or "o"), types=types)


def script(text):
    texts, types = numbered(text.split(STEP_SEPARATOR))
    # The parameters of PREPARE are not those of the protocol.
    count = 0 if text.startswith("PREPARE") else max(map(int, PARAMETER.findall(text)), default=0)
    return Case(texts, types=types or [0] * count)


def pairs():
    """Returns unordered pairs of operands that one table can supply."""
    found = list(itertools.combinations_with_replacement(COLUMNS + TYPED + UNTYPED, 2))
    found += [(column, literal) for literal, columns in QUOTED.items() for column in columns.split()]
    found += itertools.product(SERIES, ["2", "1.5", "'2'", "?", "s_u"])
    rare = [*itertools.product(RARE_COLUMNS + RARE_TYPED + DECLARED, COLUMNS + TYPED + UNTYPED)]
    rare += itertools.product(TEMPORARY, TEMPORARY + TYPED + UNTYPED)
    rare += itertools.product(SERIES, SERIES + RARE_TYPED + DECLARED)
    return found, rare


def chosen_pairs(form, percent):
    common, rare = pairs()
    for members, share in (common, percent), (rare, percent / 8):
        for pair in members:
            if digest(form, pair) % 1000 < share * 10:
                yield pair if digest(pair, form) % 2 else pair[::-1]


def operators():
    for percent, forms in BINARY.items():
        for form in forms:
            both = [*chosen_pairs(form, percent)]
            if form in ("@ - @", "@ / @", "@ -> @"):
                both += [pair[::-1] for pair in both]
            # Operators of JSON and arrays take few operands, which a sample would miss.
            if re.search(r"->|#[>-]|\?|@>|<@|&&|\|\||@ - ", form):
                both += itertools.product(["jb", "js", "ia", "ta"], ["2", "'a'", "'{a,b}'", "'{1}'", "tx", "ta", "ia", "jb", "?", "NULL"])
            yield [expression(filled(form, *pair)) for pair in both], ALL
    yield [expression(filled("@ BETWEEN @ AND @", a, b, b)) for a, b in chosen_pairs("BETWEEN", 25)], ALL
    yield [expression(filled("@ IN (@, @, @, @)", a, b, a, b, b)) for a, b in chosen_pairs("IN", 15)], ALL
    yield [expression(filled("@", a), filled("@", b), frame=UNION) for a, b in chosen_pairs(UNION, 70)], ALL
    constants = TYPED + RARE_TYPED + UNTYPED + ["2::smallint", "2::real", "2::bigint unsigned", "'2024-01-31'", "'{}'::jsonb", "'ok'::mood"]
    yield [expression(filled("@", a), filled("@", b), frame=VALUES) for a, b in itertools.product(constants, repeat=2)], ALL
    everything = COLUMNS + RARE_COLUMNS + TYPED + RARE_TYPED + UNTYPED + SERIES + TEMPORARY + DECLARED
    for form in re.split(r";\s", UNARY):
        operands = COLUMNS + UNTYPED + shuffled(everything, form)
        yield [expression(filled(form, operand)) for operand in operands], ALL if form in ("@", "pg_typeof(@)") else 24
    for name in re.split(r"(?<!\d),\s", CASTS):
        operands = COLUMNS + TYPED + UNTYPED + [*QUOTED] + shuffled(everything, name)[:16]
        yield [expression(filled(f"@::{name}", operand)) for operand in operands], ALL


def conditions():
    """Comparisons where the planner moves or rewrites them: in WHERE, in joins and with subqueries."""
    others = TYPED + UNTYPED + [*QUOTED] + DECLARED[:7]
    for column in SERIES + ["i4", "n82", "f4", "tx", "da", "ts", "en", "uu", "jb"]:
        forms = itertools.cycle(["@ = @", "@ >= @", "@ IN (@)", "@ < @"])
        yield [script(filled(f"SELECT id FROM {table_of(column)} WHERE {next(forms)}", column, other)) for other in shuffled(others, column)], 7
    columns = COLUMNS[:-1]
    for form in (
        "SELECT l.id, r.id FROM o l JOIN o r ON l.@ = r.@",
        "SELECT id FROM o WHERE @ IN (SELECT @ FROM o)",
        "SELECT * FROM (SELECT @ AS c FROM o) l FULL JOIN (SELECT @ AS c FROM o) r USING (c)",
        "SELECT @ FROM o INTERSECT SELECT @ FROM o",
        "SELECT @ FROM o UNION SELECT @ FROM o",
    ):
        yield [script(filled(form, *pair)) for pair in shuffled(itertools.product(columns, repeat=2), form)], 25


def assignments():
    sources = TYPED + RARE_TYPED + UNTYPED + ["1 + 1", "'1' || '2'", "?25", "?23", "?701"]
    for column in COLUMNS[:-1] + RARE_COLUMNS + SERIES[1:] + TEMPORARY:
        table = table_of(column)
        key, value = ("time, id", "'2024-03-01', 9") if table == "s" else ("id", "9")
        own = [literal for literal, columns in QUOTED.items() if column in columns.split()]
        undo = ("DELETE FROM tmp WHERE id = 9" if table == "tmp" else "ROLLBACK")
        begin = "" if table == "tmp" else "BEGIN ;; "
        read = f"SELECT {column} FROM {table} WHERE id = 9"
        form = f"{begin}INSERT INTO {table} ({key}, {column}) VALUES ({value}, @) ;; {read} ;; {undo}"
        yield [script(filled(form, source)) for source in own + ["?"] + shuffled(sources, column)], 4
        if table == "o":
            form = f"BEGIN ;; UPDATE o SET {column} = @ RETURNING id, {column} ;; ROLLBACK"
            yield [script(filled(form, source)) for source in shuffled(COLUMNS, column)], 4


def sections(name):
    section = None
    for line in (HERE / name).read_text().splitlines():
        if line.startswith("[") and line.endswith("]"):
            section = line[1:-1]
        elif line and not line.startswith("#"):
            yield section, line


def calls():
    frames = {"scalar": "SELECT id, {0} FROM TABLE", "aggregate": "SELECT 0 AS id, {0} FROM TABLE", "window": "SELECT id, {0} FROM TABLE"}
    operands = [*COLUMNS, "2", "1.5", "time", "s_u", "s_g", "js", "fa", "?23", "?701"]
    for section, line in sections("calls.txt"):
        names, arguments, rest = re.fullmatch(r"([^(]+) \((.*?)\)((?: [A-Z].*)?)", line).groups()
        names, _, aliases = names.partition(" = ")
        arguments = re.findall(r"(?:'[^']*'|\([^()]*\)|\[[^\]]*\]|[^,])+", arguments)
        arguments = [argument.strip() for argument in arguments]

        def call(name, arguments, rest=rest, frame=frames[section]):
            return expression(f"{name}({', '.join(arguments)}){rest}", frame=frame)

        for name in names.split() + aliases.split():
            yield [call(name, arguments)], ALL
            if section == "aggregate":
                yield [call(name, arguments, frame="SELECT grp, {0} FROM TABLE GROUP BY grp")], ALL
                yield [call(name, arguments, rest + " FILTER (WHERE id > 1)"), call(name, arguments, " OVER (ORDER BY id)", frames["window"])], ALL
                yield [call(name, ["DISTINCT " + arguments[0], *arguments[1:]])], ALL
        for name, (at, argument) in itertools.product(names.split(), enumerate(arguments)):
            quoted = [literal for literal, columns in QUOTED.items() if argument in columns.split()]
            others = [*quoted[:1], "'2'", "NULL", "?", *shuffled(operands, (name, at))]
            kept = KEPT_OF_AN_ARGUMENT if len(arguments) == 1 else KEPT_OF_AN_ARGUMENT // 2
            yield [call(name, [*arguments[:at], filled("@", other), *arguments[at + 1 :]]) for other in others], kept


def alternatives(line):
    """Returns the line once for each choice among «a¦b»."""
    parts = [part.split("¦") for part in re.split("[«»]", line)]
    return ["".join(choice) for choice in itertools.product(*parts)]


def statements():
    for section, line in sections("statements.txt"):
        for text in alternatives(line):
            if section == "expressions":
                yield [expression(text)], ALL
            else:
                yield [script(f"BEGIN ;; {text} ;; ROLLBACK" if section == "writes" else text)], ALL


def nested(recorded):
    """Expressions that succeeded, once more in a subquery, a view and a new table, where some have other types."""
    plain = [case.texts[0] for case in recorded if case.frame in ("SELECT id, {0} FROM o", "SELECT 0 AS id, {0}") and not case.types]
    plain = shuffled(plain, "nested")
    yield [expression(f"{text} AS c0", frame="SELECT * FROM (SELECT id, {0} FROM TABLE) AS q") for text in plain[:500]], ALL
    for at in range(500, 900, 5):
        items = ", ".join(f"{text} AS c{number}" for number, text in enumerate(plain[at : at + 5]))
        kind = "VIEW" if at % 20 else "TABLE"
        yield [script(f"CREATE {kind} made AS SELECT id, {items} FROM o ;; SELECT * FROM made ;; DROP {kind} IF EXISTS made")], ALL
