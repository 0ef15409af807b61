"""Names the cause of a difference between two answers, and prints differences grouped by cause."""

import collections
import json
import math
import re

from psycopg import postgres

FLOAT8 = 701
# The OIDs from this one on are those of users' types, which each server numbers by itself.
FIRST_USER_OID = 16384
# Sums and variances depend on the order in which partial results are merged.
FLOAT_TOLERANCE = 1e-12
LINE_LENGTH_MAX = 260


def type_name(oid, modifier=-1):
    info = postgres.types.get(oid)
    name = str(oid) if info is None else info.name.replace('"', "") + ("[]" if oid == info.array_oid else "")
    if modifier < 0:
        return name
    if name == "numeric":
        return f"numeric({(modifier - 4) >> 16},{(modifier - 4) & 0xFFFF})"
    return f"{name}({modifier - 4 if name in ('varchar', 'bpchar') else modifier})"


def show(answer, message=True):
    """Returns an answer as one line."""
    if answer.sqlstate:
        return f"ERROR {answer.sqlstate}" + (" " + " ".join(answer.message.split()) if message else "")

    def heading(columns):
        return "(" + ", ".join(f"{name} {type_name(*kind)}" for name, *kind in columns) + ")"

    parts = [f"${at} {type_name(oid)}" for at, oid in enumerate(answer.parameters or [], 1)]
    if answer.described is not None and answer.described != answer.sent:
        parts.append("described " + heading(answer.described))
    if answer.sent:
        parts.append(heading(answer.sent))
    if answer.sent and answer.rows is not None:
        parts.append(json.dumps([row[0] if len(row) == 1 else row for row in answer.rows], ensure_ascii=False))
    return " ".join([*parts, *filter(None, [answer.tag])]).replace("\n", " ") or "done"


def blanked(message):
    """Returns the first line of an error without its names and numbers."""
    message = re.sub(r"\"[^\"]*\"|'[^']*'|`[^`]*`", "_", message.partition("\n")[0])
    message = re.sub(r"\b(function|column|named) [\w.]+(?=\(| does|\.)", r"\1 _", message)
    message = re.sub(r"(operator [a-z ]+:|Valid fields).*", r"\1 _", message)
    return re.sub(r"\b\d+(\.\d+)?\b", "#", re.sub(r"\(.*\)", "(_)", message))[:140]


def same_value(want, got, oid):
    if want == got or oid != FLOAT8 or want is None or got is None:
        return want == got
    # Equal numbers in different spellings, such as 0 and -0, are a difference.
    return float(want) != float(got) and math.isclose(float(want), float(got), rel_tol=FLOAT_TOLERANCE)


def portable(columns):
    """Returns the columns of a heading with one OID for all types of users."""
    return [[name, min(oid, FIRST_USER_OID), modifier] for name, oid, modifier in columns]


def cause(want, got):
    """Returns why `got` is not the successful answer `want`, or None. What `want` lacks is not compared."""
    if got.sqlstate:
        return f"fails: {got.sqlstate} {blanked(got.message)}"
    headings = [(word, portable(getattr(want, word)), portable(getattr(got, word))) for word in ("sent", "described") if getattr(want, word) is not None]
    for word, wanted, gotten in headings:
        if len(wanted) != len(gotten):
            return "other number of columns"
        for (_, *old), (_, *new) in zip(wanted, gotten):
            if old != new:
                return f"type {word}: {type_name(*old)} -> {type_name(*new)}"
    if want.parameters is not None and [min(oid, FIRST_USER_OID) for oid in want.parameters] != [min(oid, FIRST_USER_OID) for oid in got.parameters]:
        pairs = (f"{type_name(old)} -> {type_name(new)}" for old, new in zip(want.parameters, got.parameters) if old != new)
        return "type of a parameter: " + next(pairs, "other number")
    if want.rows is not None and want.rows != got.rows:
        if len(want.rows) != len(got.rows):
            return "other number of rows"
        if sorted(want.rows, key=repr) == sorted(got.rows, key=repr):
            return "other order of rows"
        for wanted, gotten in zip(want.rows, got.rows):
            for old, new, (_, oid, _) in zip(wanted, gotten, want.sent):
                if not same_value(old, new, oid):
                    return f"other values of {type_name(oid)}"
    if any(wanted != gotten for _, wanted, gotten in headings):
        return "other names"
    return "other command tag" if want.tag != got.tag else None


class Report:
    def __init__(self):
        self.groups = collections.defaultdict(list)

    def add(self, cause, title, want, got):
        self.groups[cause].append((title, want, got))

    def __len__(self):
        return sum(map(len, self.groups.values()))

    def print(self, examples, groups=None):
        ordered = sorted(self.groups.items(), key=lambda group: (-len(group[1]), group[0]))
        for name, members in ordered[:groups]:
            print(f"{len(members):5} {name}")
            for title, want, got in sorted(members, key=lambda member: (len(member[0]), member[0]))[:examples]:
                print(f"        {title[: 2 * LINE_LENGTH_MAX]}")
                print(f"          want {want[:LINE_LENGTH_MAX]}\n          got  {got[:LINE_LENGTH_MAX]}")
        if groups is not None and (rest := ordered[groups:]):
            print(f"and {sum(len(members) for _, members in rest)} in {len(rest)} smaller groups")
