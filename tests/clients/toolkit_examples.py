"""Runs the examples in the manual of TimescaleDB's Toolkit, of which 90 % must give their printed results.

    toolkit_examples.py BINARY CHECKOUT

CHECKOUT is a clone of github.com/timescale/timescaledb-toolkit. An example counts if the Toolkit's own tests compare
its rows, and it calls a stable function. It does not count if it is a pipeline, names the experimental schema, or reads
rows that came from there. Cells are compared as text, to the length that the example names. Rows are compared in order
if the query has ORDER BY. The server runs in PostgreSQL mode.
"""

import dataclasses
import pathlib
import re
import sys

import node
import psycopg

SHARE_MIN = 0.9
PIPELINES = "timeseries_pipeline_elements.md"


@dataclasses.dataclass
class Example:
    line: int
    sql: str
    rows: list | None = None
    lengths: dict = dataclasses.field(default_factory=dict)


def examples_of(text):
    examples, is_compared = [], False
    for block in re.finditer(r"```([^\n]*)\n(.*?) *```", text, re.DOTALL):
        tags = {tag.strip().lower() for tag in block[1].split(",")}
        is_run = "sql" in tags and "ignore" not in tags
        if is_run:
            examples.append(Example(text.count("\n", 0, block.start()) + 1, block[2]))
        elif "output" in tags and is_compared and "--" in block[2]:
            lines = [line for line in block[2].split("\n")[2:] if line]
            examples[-1].rows = [[cell.strip() for cell in line.split("|")] for line in lines]
            examples[-1].lengths = {int(at): int(length) for at, length in re.findall(r"(\d+): *(\d+)", block[1])}
        is_compared = is_run and "ignore-output" not in tags
    return examples


def is_experimental(sql, earlier):
    """Returns whether a statement names that schema, or a relation whose rows came from it."""
    if "toolkit_experimental" in sql:
        return True
    for source in earlier:
        filled = re.search(r"(?:INSERT INTO|VIEW) (\w+)", source)
        others = [other for other in earlier if other != source]
        if filled and re.search(rf"FROM\s+{filled[1]}\b", sql) and is_experimental(source, others):
            return True
    return False


def difference(connection, example):
    """Runs an example, and returns what is wrong, or None."""

    def compared(rows):
        rows = [[cell[: example.lengths.get(at)] for at, cell in enumerate(row)] for row in rows]
        return rows if "ORDER BY" in example.sql.upper() else sorted(rows)

    try:
        result = connection.execute(example.sql).pgresult
    except psycopg.Error as error:
        return f"{error.sqlstate} {error.diag.message_primary}"
    if example.rows is None:
        return None
    columns, rows = range(result.nfields), range(result.ntuples)
    found = compared([(result.get_value(row, at) or b"").decode() for at in columns] for row in rows)
    if len(found) != len(example.rows):
        return f"{len(found)} rows instead of {len(example.rows)}"
    pairs = zip(found, compared(example.rows), strict=True)
    return next((f"{own} instead of {printed}" for own, printed in pairs if own != printed), None)


def outcomes_of(page, url, stable):
    """Yields for each example that counts whether it gives its result."""
    with psycopg.connect(url, autocommit=True) as connection:
        schema = "page_" + re.sub(r"\W", "_", page.stem.lower())
        for setup in f"CREATE SCHEMA {schema}", f"SET search_path = {schema}":
            connection.execute(setup)
        earlier = []
        for example in examples_of(page.read_text()):
            if not is_experimental(example.sql, earlier):
                wrong = difference(connection, example)
                counts = example.rows is not None and stable & set(re.findall(r"(\w+)\(", example.sql))
                if wrong:
                    print(f"{page.name}:{example.line}{'' if counts else ' (not counted)'}: {wrong}")
                if counts:
                    yield not wrong
            earlier.append(example.sql)


def main():
    binary, checkout = sys.argv[1], pathlib.Path(sys.argv[2])
    stable = set(re.findall(r"(\w+)\(", (checkout / "extension/src/stabilization_info.rs").read_text()))
    pages = sorted(page for page in checkout.glob("docs/*.md") if page.name != PIPELINES)
    with node.started(binary, "postgres = true\n") as server:
        url = server.url.replace("/cnosdb", "/postgres")
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute("CREATE EXTENSION timescaledb")
            connection.execute("CREATE EXTENSION timescaledb_toolkit")
        outcomes = [outcome for page in pages for outcome in outcomes_of(page, url, stable)]
    print(f"{sum(outcomes)} of {len(outcomes)} examples give their printed results")
    assert sum(outcomes) >= SHARE_MIN * len(outcomes) > 0


if __name__ == "__main__":
    main()
