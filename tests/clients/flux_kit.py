"""Asks a node in Flux, and reads its annotated CSV."""

import csv
import io

import requests

DIALECT = {"annotations": ["datatype", "group", "default"]}
READERS = {"double": float, "long": int, "unsignedLong": int, "boolean": lambda cell: cell == "true"}

http = requests.Session()
# Looking for proxies takes longer than a request.
http.trust_env = False


def ask(url, text, auth=None, **parameters):
    return http.post(f"{url}/api/v2/query", json={"query": text, "dialect": DIALECT}, params=parameters, auth=auth)


def rows_of(answer):
    """Returns the rows as dictionaries. `#key` has the names of the group key, `#types` the types."""
    assert answer.status_code == 200, (answer.request.body, answer.status_code, answer.text)
    found, notes, names = [], {}, None
    for cells in csv.reader(io.StringIO(answer.text, newline="")):
        if not cells:
            notes, names = {}, None
        elif cells[0]:
            notes[cells[0]] = cells
        elif names is None:
            names, types = cells, notes["#datatype"]
            key = [name for name, group in zip(names, notes["#group"]) if group == "true"]
        else:
            assert names[1] != "error", (answer.request.body, cells)
            row = {name: READERS.get(kind, str)(cell) if cell else None for name, kind, cell in zip(names, types, cells)}
            found.append(row | {"#key": key, "#types": types})
    return found


def rows(url, text, **options):
    return rows_of(ask(url, text, **options))


def column(url, text, name="_value", **options):
    return [row.get(name) for row in rows(url, text, **options)]


def sql(url, *statements, **parameters):
    for statement in statements:
        answer = http.post(f"{url}/api/v1/sql", statement.encode(), params=parameters)
        assert answer.ok, (statement, answer.text)
    return list(csv.DictReader(io.StringIO(answer.text)))


def write(url, bucket, lines, precision="s"):
    answer = http.post(f"{url}/api/v2/write", lines.encode(), params={"bucket": bucket, "precision": precision})
    assert answer.status_code == 204, answer.text
