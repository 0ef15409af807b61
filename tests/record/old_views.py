"""Checks that views which 0.5.0 stored by its default rules keep their names, types and values.

    old_views.py make BINARY_OF_0.5.0 ARCHIVE [--sample N]
    old_views.py check BINARY ARCHIVE [--accept]

`make` stores the queries of the records 0.2.0 and 0.4.0 as views, and packs the data directory with their answers.
`check` opens it, and waits for the upgrade. A view may differ only as the archive's `.intended.txt` says, and one that
cannot be analyzed stays in `cluster_schema.problems`.
"""

import argparse
import collections
import dataclasses
import json
import pathlib
import random
import re
import sys
import tarfile
import tempfile

import cases
import report
from check import read_intended
from clusters import until
from node import Node
from records import OLD_RECORDS
from wire import Answer, Connection, definitions

QUERY = re.compile(r"[(\s]*(select|with|values)\b", re.IGNORECASE)
# Temporary tables are not stored, and the names of types are PostgreSQL's now.
LEFT_OUT = re.compile(r"\b(tmp|pg_typeof)\b")
TEXT, TEXT_ARRAY = 25, 1009
# 0.5.0 sent these as texts, such as a `uuid` or an enum.
KINDS_OF_TEXT = {"bpchar", "char", "json", "jsonb", "name", "record", "time", "uuid", "varchar"}


def queries():
    found = {}
    for case in (case for record in OLD_RECORDS for case in cases.load(record.answers)):
        sql = cases.packed([case]) if case.frame else case.texts[0]
        is_one_query = (case.frame or len(case.texts) == 1) and QUERY.match(sql)
        if is_one_query and not (case.types or case.source or LEFT_OUT.search(sql)) and case.answers[0].rows is not None:
            found[sql] = None
    return list(found)


def start(binary, folder):
    node = Node(binary, folder)
    (node.folder / "settings").touch()
    node.start()
    return node, Connection(node.url)


def read_view(connection, view):
    answer = connection.run(f"SELECT * FROM {view}")
    if answer.rows:
        answer.rows.sort(key=repr)
    return answer


def make(options, folder):
    chosen = queries()
    chosen = random.Random(1).sample(chosen, min(len(chosen), options.sample or len(chosen)))
    node, connection = start(options.binary, folder)
    try:
        for statement in definitions("cnosdb"):
            connection.require(statement)
        views = {}
        for number, sql in enumerate(chosen):
            view = f"v{number}"
            if connection.run(f"CREATE VIEW {view} AS {sql}").sqlstate:
                continue
            if (answer := read_view(connection, view)).sqlstate:
                connection.require(f"DROP VIEW {view}")
            else:
                views[view] = [sql, answer.sent, answer.rows]
    finally:
        node.stop()
    (folder / "views.json").write_text(json.dumps(views))
    with tarfile.open(options.archive, "w:xz") as archive:
        for name in "data", "views.json":
            archive.add(folder / name, name)
    print(f"{len(views)} views")


def comparable(answer):
    """Returns an answer without modifiers, and with all kinds of text as `text`."""

    def oid_of(oid):
        name = report.type_name(oid)
        if name.removesuffix("[]") in KINDS_OF_TEXT or name.isdigit():
            return TEXT_ARRAY if name.endswith("[]") else TEXT
        return oid

    return dataclasses.replace(answer, sent=answer.sent and [[name, oid_of(oid), -1] for name, oid, _ in answer.sent])


def check(options, folder):
    with tarfile.open(options.archive) as archive:
        archive.extractall(folder, filter="data")
    views = json.loads((folder / "views.json").read_text())
    path = options.archive.with_name(options.archive.name.removesuffix(".tar.xz") + ".intended.txt")
    intended = {} if options.accept else read_intended(path)
    differences, entries, counts = report.Report(), [], collections.Counter()
    node, connection = start(options.binary, folder)
    try:
        connection.require("ALTER SYSTEM CONFIRM CLOCK")
        # The last views are upgraded last, so most of these are still rewritten by their reader.
        count = "SELECT count(*) FROM cluster_schema.problems WHERE kind = 'view'"
        early = {view: read_view(connection, view) for view in reversed(views)}
        failing = {view for view, answer in early.items() if answer.sqlstate}
        until(lambda: int(connection.run(count).rows[0][0]) <= len(failing))
        counts["listed"] = int(connection.run(count).rows[0][0])
        for view, (sql, sent, rows) in views.items():
            want, got = comparable(Answer(sent=sent, rows=rows)), comparable(read_view(connection, view))
            assert report.show(got) == report.show(comparable(early[view])), f"its stored text changes the answer: {sql}"
            cause, title = report.cause(want, got), sql.replace("\n", " ")
            now = report.show(got, message=False) if cause else ""
            counts["equal" if not cause else "failing" if got.sqlstate else "changed"] += 1
            if now != intended.get(title, ""):
                differences.add(cause or "not as intended", title, report.show(want), report.show(got))
                entries.append(f"{title}\n  was {report.show(want)}\n  now {now}\n")
    finally:
        node.stop()
    differences.print(options.examples)
    if options.accept:
        path.write_text("".join(entries))
    print(f"{dict(counts)}, {len(differences)} different")
    return not differences


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("action", choices=["make", "check"])
    parser.add_argument("binary")
    parser.add_argument("archive", type=pathlib.Path)
    parser.add_argument("--sample", type=int, metavar="N", help="store N of the queries")
    parser.add_argument("--examples", type=int, default=3, metavar="N", help="examples to print of each group")
    parser.add_argument("--accept", action="store_true", help="list the differences as intended")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        if options.action == "make":
            make(options, pathlib.Path(folder))
        elif not check(options, pathlib.Path(folder)):
            sys.exit(1)


if __name__ == "__main__":
    main()
