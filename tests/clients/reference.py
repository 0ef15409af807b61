"""Generates the manual's tables of functions, settings and system views, and fails if a page is out of date.

    reference.py CNOSDB_BINARY            compares
    reference.py CNOSDB_BINARY --write    rewrites the pages

The code gives the names, defaults, columns and results. Descriptions and examples are edited in the pages and kept.
"""

import difflib
import pathlib
import re
import subprocess
import sys

import psycopg
import servers

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The planner calls these in place of operators, casts and other functions.
INTERNAL = {
    "counter_rate", "cube_contained", "cube_contains", "cube_overlap", "difference", "earlier_in_zone", "exists_all",
    "exists_any", "fetchval", "gauge_delta", "geo_distance", "geography", "geometry", "instant_of_time",
    "later_in_zone", "lquery", "ltree", "slice_array", "unsigned_zero",
}
INTERNAL_PREFIXES = ("__", "geography_", "geometry_", "hs_", "ltq_", "ltree_", "point_")
BEYOND_POSTGRESQL = """SELECT routine_name, syntax_example, description FROM information_schema.routines
WHERE function_type IS NOT NULL AND routine_name NOT IN (SELECT proname FROM pg_proc) ORDER BY 1"""
# The catalog does not list all of these, so their names are read from the source.
VIEWS = [
    ("cluster_schema", "catalog/src/system_schemas.rs", r"const CLUSTER:.*?=(.*?);"),
    ("information_schema", "catalog/src/information_schema.rs", r"const OWN:.*?=(.*?);"),
    ("usage_schema", "catalog/src/system_schemas.rs", r"const LISTINGS:.*?=(.*?);"),
    ("usage_schema", "catalog/src/system_schemas.rs", r"const VNODES:.*?=(.*?);"),
    ("usage_schema", "runtime/src/database/usage.rs", r"impl Counted (.*?)\n}"),
]


def read(path):
    return (ROOT / path).read_text()


def with_tables(text, header, change):
    """Passes the rows of each table whose header matches through `change`."""

    def table(found):
        rows = change([line[2:-2].split(" | ") for line in found[2].splitlines()])
        return found[1] + "".join(f"| {' | '.join(row)} |\n" for row in rows)

    text, count = re.subn(rf"(?m)^(\| {' [|] '.join(header)} \|\n\|[-|]+\n)((?:\|.*\n)*)", table, text)
    assert count, f"no table has the header {header}"
    return text


def rounded(number):
    """Drops the last digits, which depend on the order of sums and on the machine's library."""
    short = f"{number:.6f}"
    return short.rstrip("0").rstrip(".") if abs(float(short) - number) < 1e-10 else f"{short}…"


def result_of(db, example):
    query = example.strip("`").replace("\\|", "|")
    try:
        result = db.execute(query if query.startswith("SELECT") else f"SELECT {query} FROM metrics").pgresult
    except psycopg.Error as error:
        raise AssertionError(f"{query}: {error}") from None
    rows = [[result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples)]
    lines = [", ".join("NULL" if cell is None else cell.decode() for cell in row) for row in rows]
    text = "; ".join(lines[:1] if len(set(lines)) == 1 else lines)
    text = re.sub(r"2026-01-01 (\d\d:\d\d):00\+00", r"\1", text)
    return "`" + re.sub(r"\d+\.\d{7,}", lambda it: rounded(float(it[0])), text) + "`"


def with_results(db, text):
    def run(rows):
        for row in rows:
            needs_toolkit = row[0].endswith("†")
            if needs_toolkit:
                db.execute("CREATE EXTENSION timescaledb_toolkit")
            yield [*row[:-1], result_of(db, row[-2])]
            if needs_toolkit:
                db.execute("DROP EXTENSION timescaledb_toolkit")

    return with_tables(text, ["function", "result", "example", "gives"], run)


def functions_of_extensions():
    """Returns the names that two crates declare, which are not in information_schema.routines."""
    files = [file for crate in ("toolkit", "geography") for file in ROOT.glob(f"query/functions/{crate}/src/**/*.rs")]
    declaration = r'\b(?:accessor|aggregate|function|set)\(\s*(?:&\[)?"(\w+)"|"(st_\w+)"'
    names = {"".join(groups) for file in files for groups in re.findall(declaration, file.read_text())}
    assert len(names) > 100, names
    return {name for name in names if not name.startswith(INTERNAL_PREFIXES)}


def functions(db, text):
    routines = db.execute(BEYOND_POSTGRESQL).fetchall()
    ours = {name for name, syntax, _ in routines if not syntax} | functions_of_extensions()

    def name_of(row):
        return re.search(r"\w+", row[0])[0].lower()

    def complete(rows):
        missing = ours - INTERNAL - {name_of(row) for row in rows if f"{name_of(row)}(" in row[2].lower()}
        assert not missing, f"add a row with an example for each of {sorted(missing)}"
        return sorted(rows, key=name_of)

    def inherited(_):
        synonyms = {}
        for name, syntax, description in routines:
            if syntax:
                synonyms.setdefault((" ".join(syntax.split()), description), []).append(name)
        rows = []
        for (syntax, description), names in synonyms.items():
            usual, arguments = re.fullmatch(r"(\w*)(.*)", syntax).groups()
            first, *others = sorted(dict.fromkeys(names), key=usual.__ne__)
            summary = re.split(r"(?<!e\.g)(?<!i\.e)\.\s|\n\s*\n", description.strip())[0].rstrip(".")
            summary = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", " ".join(summary.split()))
            calls = ", ".join(f"`{call}`" for call in (first + arguments, *others))
            rows.append([cell.replace("|", "\\|") for cell in (calls, f"{summary}.")])
        return sorted(rows, key=name_of)

    text = with_results(db, with_tables(text, ["function", "result", "example", "gives"], complete))
    return with_tables(text, ["function", "description"], inherited)


def defaults(binary):
    """Yields the name, default and comment of each setting. A section of named entries is one name such as `stores.`."""
    section, comment = "", ""
    for line in subprocess.check_output([binary, "config"], text=True).splitlines():
        if found := re.fullmatch(r"\[(\w+)\]", line):
            section = f"{found[1]}."
            yield section, None, ""
        elif found := re.fullmatch(r"(\w+) = (.*)", line):
            yield section + found[1], found[2], comment.strip()
        comment = comment + line[1:] if line.startswith("#") else ""


def settings(binary, text):
    def rows_of(old):
        meanings = {name.strip("`"): meaning for name, _, meaning in old}
        for name, default, comment in defaults(binary):
            if default is None:
                yield from (row for row in old if row[0].startswith(f"`{name}NAME."))
            else:
                yield [f"`{name}`", f"`{default}`", meanings.get(name, comment)]

    return with_tables(text, ["key", "default", "meaning"], rows_of)


def views(db, text):
    names = []
    for schema, file, pattern in VIEWS:
        listed = re.search(pattern, read(f"query/engine/{file}"), re.DOTALL)[1]
        names += [f"{schema}.{name}" for name in re.findall(r'"(\w+)"', listed)]

    def columns_of(name):
        return ", ".join(f"`{column.name}`" for column in db.execute(f"SELECT * FROM {name} LIMIT 0").description)

    def rows_of(old):
        """Views with the same columns may share a row."""
        listed = [re.findall(r"`(.*?)`", row[0]) for row in old]
        differing = set(names).symmetric_difference(name for group in listed for name in group)
        assert not differing, f"add or remove the rows that describe {sorted(differing)}"
        for group, (cell, meaning, _) in sorted(zip(listed, old, strict=True)):
            columns = {columns_of(name) for name in group}
            assert len(columns) == 1, f"{group} have different columns"
            yield [cell, meaning, *columns]

    return with_tables(text, ["view", "shows", "columns"], rows_of)


def generated(binary):
    """Yields the path of each page, and the text that it should have."""
    with servers.cnosdb(binary) as url, psycopg.connect(url, autocommit=True) as db:
        yield (path := "docs/reference/configuration.md"), settings(binary, read(path))
        yield (path := "docs/reference/system-views.md"), views(db, read(path))
        text = read(path := "docs/sql/function-list.md")
        for statement in re.search(r"(?s)```sql\n(.*?);\n```", text)[1].split(";\n"):
            db.execute(statement)
        yield path, functions(db, text)


def main():
    differences = []
    for path, text in generated(sys.argv[1]):
        if sys.argv[2:] == ["--write"]:
            (ROOT / path).write_text(text)
        differences += difflib.unified_diff(read(path).splitlines(True), text.splitlines(True), path, "generated", n=0)
    assert not differences, f"if this is right, run tests/clients/reference.py BINARY --write:\n{''.join(differences)}"
    print("ok")


if __name__ == "__main__":
    main()
