"""The three kinds of cases, how each is played, and the file that stores them with their answers."""

import dataclasses
import itertools
import json
import lzma
import re

from wire import LOST, Answer

STEP_SEPARATOR = " ;; "
DESCRIBED = re.compile(r"[(\s]*(select|with|values|table|from|insert|update|delete)\b", re.IGNORECASE)
PARAMETER = re.compile(r"(?<!['\w])\$(\d+)")


@dataclasses.dataclass
class Case:
    """One of three kinds:

    - An expression: `texts` fill the slots {0}, {1} of `frame`, a query whose first column identifies each row.
      Many expressions share one query. The answer has the expression's column alone.
    - A script: `texts` are statements, each with an answer. It leaves the tables as it found them.
    - A statement of the file `source`. A query is described and not run; a definition is run and has no answer.
    """

    texts: list
    frame: str | None = None
    source: str | None = None
    types: list = dataclasses.field(default_factory=list)
    values: list = dataclasses.field(default_factory=list)
    answers: list = dataclasses.field(default_factory=list)

    def title(self):
        """Returns one line that identifies the case."""
        sql = packed([self]) if self.frame else STEP_SEPARATOR.join(self.texts)
        notes = [self.source] if self.source else []
        notes += [f"declared {self.types}"] if any(self.types) else []
        notes += [f"with {json.dumps(self.values, ensure_ascii=False)}"] if self.values else []
        return " -- ".join([sql.replace("\n", " "), *notes])


def packed(cases):
    """Returns one query for expressions of the same frame. Their parameters and the aliases c0 are numbered through."""
    slots, before = [], 0
    for at, case in enumerate(cases):
        texts = [PARAMETER.sub(lambda match, before=before: f"${int(match[1]) + before}", text) for text in case.texts]
        slots.append([text.replace(" AS c0", f" AS c{at}") for text in texts])
        before += len(case.types)
    return cases[0].frame.format(*(", ".join(slot) for slot in zip(*slots)))


def play_expressions(server, cases, values=None):
    """Returns an answer for each case, or None if several cases got no answer that can be divided among them."""
    types = [oid for case in cases for oid in case.types]
    whole = server.ask(packed(cases), types, values or [value for case in cases for value in case.values])
    if whole.sqlstate or {len(whole.sent), len(whole.described)} != {len(cases) + 1} or len(whole.parameters) != len(types):
        return [whole] if len(cases) == 1 else None
    rows = sorted(whole.rows, key=repr)
    parameters = iter(whole.parameters)

    def column(columns, at):
        name, *kind = columns[at]
        return [[re.sub(r"^(c|column)\d+$", r"\1#", name), *kind]]

    return [
        Answer(list(itertools.islice(parameters, len(case.types))), column(whole.described, at), column(whole.sent, at), [[row[at]] for row in rows])
        for at, case in enumerate(cases, 1)
    ]


def is_ordered(sql):
    if "/* ordered */" in sql:
        return True
    while (flat := re.sub(r"\([^()]*\)", "", sql)) != sql:
        sql = flat
    return "ORDER BY" in sql


def play_script(server, case, values=None):
    """Runs every step, also after an error, because the last ones clean up."""
    answers = []
    for sql in case.texts:
        bound = (case.types, values or case.values) if case.types and PARAMETER.search(sql) else ()
        answer = server.ask(sql, *bound, describe=bool(DESCRIBED.match(sql)))
        if answer.rows and not is_ordered(sql):
            answer.rows.sort(key=repr)
        answers.append(answer)
    return answers


def play_alone(server, case, values=None):
    return play_expressions(server, [case], values) if case.frame else play_script(server, case, values)


def play_source(server, cases):
    """Yields each case of one file with its answer. The file gets a database of its own."""
    databases = ["source"]
    server.connection.require("CREATE DATABASE source")
    connection = server.connect("source")
    for case in cases:
        (sql,) = case.texts
        is_query = bool(DESCRIBED.match(sql))
        answer = connection.ask(sql, describe=is_query, execute=not is_query)
        yield case, answer
        if answer.sqlstate == LOST:
            server.start()
            return
        if not answer.sqlstate:
            databases += re.findall(r'(?i)^create (?:database|schema) (?:if not exists )?(\w+|"(?:[^"]|"")+")', sql)
    connection.pg.finish()
    for name in databases:
        server.connection.run(f"DROP DATABASE IF EXISTS {name}" + " WITH (FORCE)" * server.is_postgresql_mode)


def save(path, cases):
    with lzma.open(path, "wt", encoding="utf-8") as file:
        for case in cases:
            fields = {name: value for name, value in vars(case).items() if value}
            fields["answers"] = [[a.parameters, a.described, "=" if a.sent == a.described else a.sent, a.rows, a.tag] for a in case.answers]
            print(json.dumps(fields, ensure_ascii=False, separators=(",", ":")), file=file)


def load(path):
    with lzma.open(path, "rt", encoding="utf-8") as file:
        cases = [Case(**json.loads(line)) for line in file]
    for case in cases:
        case.answers = [Answer(parameters, described, described if sent == "=" else sent, *rest) for parameters, described, sent, *rest in case.answers]
    return cases
