"""Writes a record: asks the binary of its release every candidate, and keeps those that succeed."""

import argparse
import datetime
import itertools
import re

import cases
import check
import corpus
import generated
from records import RECORDS

# Only the names and types of these are kept.
VOLATILE = re.compile(
    r"\b(now|today|rand|random|uuid|gen_random_uuid|sample|version|current_(date|time\w*)|localtime\w*|\w+_timestamp\(\)|txid_current"
    r"|pg_backend_pid|pg_postmaster_start_time|pg_\w+_size|explain|arrow_(typeof|field|metadata))(?!\w)(?<!:uuid)|\bage\([^,]*$|/\* volatile \*/",
    re.IGNORECASE,
)
# The value of a parameter by the OID of its type. Other types get 2.
VALUES = {
    16: "t", 17: "\\x6162", 114: '{"a": 1}', 700: "1.5", 701: "1.5", 1082: "2024-01-31", 1083: "10:20:30",
    1114: "2024-01-31 10:00:00", 1184: "2024-01-31 10:00:00+00", 1186: "1 day", 1700: "1.25",
    2950: "00000000-0000-0000-0000-000000000001", 3802: '{"a": 1}', 1000: "{t}",
    **dict.fromkeys([1005, 1007, 1009, 1015, 1016, 1021, 1022, 1231], "{1,2}"),
}  # fmt: skip


def record(server, case):
    """Gives the case its answers and the values of its parameters, and returns whether it succeeded."""

    def values(types):
        case.values = [VALUES.get(oid, "2") for oid in types]
        return case.values

    case.answers = cases.play_alone(server, case, values if case.types else None)
    today = datetime.datetime.now(datetime.UTC).date().isoformat()
    for answer in case.answers:
        if VOLATILE.search(" ".join(case.texts)) or today in repr(answer.rows):
            answer.rows = None
    if case.frame and not case.answers[0].sqlstate and len(case.answers[0].sent) != 1:
        return False
    return not any(answer.sqlstate for answer in case.answers)


def record_all(server, groups, seen):
    for candidates, limit in groups:
        kept = 0
        for case in filter(None, candidates):
            if kept < limit and (title := case.title()) not in seen:
                seen.add(title)
                if record(server, case):
                    kept += 1
                    yield case


def record_sources(server):
    for found in corpus.files():
        for case, answer in cases.play_source(server, found):
            if not answer.sqlstate:
                case.answers = [answer]
                yield case


def uncalled(server, recorded):
    called = set(re.findall(r"(\w+)\(", " ".join(text for case in recorded for text in case.texts).lower()))
    return sorted({name for (name,) in server.ask("SELECT routine_name FROM information_schema.routines").rows} - called)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("record", choices=RECORDS)
    parser.add_argument("--add", action="store_true", help="keep the record, and add what is new in statements.txt")
    options = parser.parse_args()
    chosen = RECORDS[options.record]
    old = cases.load(chosen.answers) if options.add else []
    seen = {cases.Case(case.texts, case.frame, case.source, case.types).title() for case in old}
    with chosen.server(options.binary) as server:
        if f"CnosDB {chosen.release})" not in server.ask("SELECT version()").rows[0][0]:
            parser.error(f"{options.binary} is not version {chosen.release}")
        new = list(record_all(server, generated.statements(), seen))
        if not options.add:
            groups = itertools.chain(generated.operators(), generated.calls(), generated.conditions(), generated.assignments())
            new += record_all(server, groups, seen)
            new += record_all(server, generated.nested([case for case in new if case.answers[0].rows]), seen)
            new += record_sources(server)
        print("never called with success:", *uncalled(server, old + new))
    # A second server shows what depends on chance.
    with chosen.server(options.binary) as server:
        played = check.play(server, [case for case in new if not case.source], new)
        unstable = {id(case) for case, answers in played if check.first_difference(case, answers)}
    cases.save(chosen.answers, old + [case for case in new if id(case) not in unstable])
    print(f"{len(new) - len(unstable)} cases were recorded, and {len(unstable)} left out because their answers vary")


if __name__ == "__main__":
    main()
