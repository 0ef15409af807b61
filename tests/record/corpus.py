"""The queries of sqllogictest/cases and of the docs, with the definitions that they need."""

import re

from cases import DESCRIBED, Case
from wire import HERE

ROOT = HERE.parent.parent
DEFINITION = re.compile(
    r"(create|alter|drop) (or replace |temp |temporary |materialized )*(table|view|type|sequence)\b|(create|drop) (database|schema)\b|use\b|set time ?zone",
    re.IGNORECASE,
)
# Other servers and files stay untouched, and so does the database of tables.sql.
OUTSIDE = re.compile(r"://|\bfrom\s+'[^']*[./]|\bread_\w+\(|^(use|(drop|create) (database|schema))\b.*\b(public|cnosdb)\b", re.IGNORECASE)


def of_test(text):
    for block in re.sub(r"(?m)^#.*\n", "", text).split("\n\n"):
        if match := re.search(r"(?ms)^(?:query(?! error)|statement (?:ok|count))[^\n]*\n(.*?)(?:\n----|\Z)", block):
            yield match[1]


def of_page(text):
    for block in re.findall(r"(?ms)^```sql\n(.*?)^```", text):
        yield from re.split(r";[ \t]*(?:--.*)?\n", re.sub(r"(?m)^--.*\n", "", block))
    if "`SELECT example FROM metrics`" in text:
        for example in re.findall(r"(?m)\| `([^`]+)` \| `[^`]+` \|$", text):
            yield "SELECT " + example.replace("\\|", "|") + " FROM metrics"


def files():
    """Yields the cases of each file. Rows are not written, because the queries are only described."""
    for pattern, statements in ("sqllogictest/cases/*.slt", of_test), ("docs/**/*.md", of_page):
        for path in sorted(ROOT.glob(pattern)):
            found, seen = [], set()
            for sql in map(str.strip, statements(path.read_text())):
                is_write = re.match("insert|update|delete", sql, re.IGNORECASE) and "returning" not in sql.lower()
                is_query = DESCRIBED.match(sql) and not is_write and sql not in seen
                if (is_query or DEFINITION.match(sql)) and not OUTSIDE.search(sql):
                    found.append(Case([sql], source=str(path.relative_to(ROOT))))
                    seen.add(sql)
            if any(DESCRIBED.match(case.texts[0]) for case in found):
                yield found
