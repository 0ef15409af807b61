"""Plays a record against a binary, and prints the differences that are not listed as intended."""

import argparse
import collections
import dataclasses
import pathlib
import random
import re
import sys
import tempfile

import cases
import report
from records import RECORDS

PACK_SIZE = 32
# A query that fails is divided into so many. Halves would be slower where many expressions fail.
PACK_PARTS = 4
# A sample takes its queries from few files, because each file needs its definitions.
SAMPLE_SOURCES = 3


def kind_of(case):
    return "expressions" if case.frame else "sources" if case.source else "scripts"


def first_difference(case, answers):
    """Returns the cause, the recorded answer and the new one of the first step that differs, or None."""
    return next(((cause, want, got) for want, got in zip(case.answers, answers) if (cause := report.cause(want, got))), None)


def play_pack(server, pack):
    """Yields each case with its answers. A difference counts only if the expression also shows it alone."""
    answers = cases.play_expressions(server, pack)
    if answers is None:
        size = -(-len(pack) // PACK_PARTS)
        for at in range(0, len(pack), size):
            yield from play_pack(server, pack[at : at + size])
        return
    for case, answer in zip(pack, answers):
        differs = len(pack) > 1 and first_difference(case, [answer])
        yield case, cases.play_alone(server, case) if differs else [answer]


def play(server, chosen, record):
    """Yields each chosen case with its answers, and each definition of `record` that one of them needs."""
    frames = collections.defaultdict(list)
    for case in chosen:
        if case.frame:
            # Expressions without parameters stay apart, so that they go by the simple protocol as when recorded.
            frames[case.frame, bool(case.types)].append(case)
        elif not case.source:
            yield case, cases.play_script(server, case)
    for members in frames.values():
        for at in range(0, len(members), PACK_SIZE):
            yield from play_pack(server, members[at : at + PACK_SIZE])
    wanted = {id(case) for case in chosen}
    for source in dict.fromkeys(case.source for case in chosen if case.source):
        steps = [case for case in record if case.source == source and (id(case) in wanted or not cases.DESCRIBED.match(case.texts[0]))]
        while id(steps[-1]) not in wanted:
            steps.pop()
        for case, answer in cases.play_source(server, steps):
            yield case, [answer]


def outcome(case, answers):
    """Returns the answers that differ from the record, as the list of intended ones has them."""
    shown = []
    for want, got in zip(case.answers, answers):
        if report.cause(want, got):
            shown.append(report.show(dataclasses.replace(got, rows=None) if want.rows is None else got, message=False))
    return cases.STEP_SEPARATOR.join(shown)


def read_intended(path):
    if not path.exists():
        return {}
    lines = [line for line in path.read_text().split("\n") if line and not line.startswith(("#", "  was "))]
    return {title: now.removeprefix("  now ") for title, now in zip(lines[::2], lines[1::2], strict=True)}


def choose(record, options, failed):
    chosen = [case for case in record if kind_of(case) in (options.kind or [kind_of(case)])]
    if options.only:
        chosen = [case for case in chosen if re.search(options.only, case.title(), re.IGNORECASE)]
    if options.failed_last_time:
        chosen = [case for case in chosen if case.title() in failed]
    if options.sample is not None and options.sample < len(chosen):
        generator = random.Random(options.seed)
        sources = sorted({case.source for case in chosen if case.source})
        kept = {None, *generator.sample(sources, min(len(sources), SAMPLE_SOURCES))}
        chosen = [case for case in chosen if case.source in kept]
        chosen = [chosen[at] for at in sorted(generator.sample(range(len(chosen)), min(len(chosen), options.sample)))]
    return chosen


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("record", choices=RECORDS)
    parser.add_argument("--sample", type=int, metavar="N", help="play N cases, chosen by the seed")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", metavar="REGEX", help="play the cases whose statement or file matches")
    parser.add_argument("--kind", action="append", choices=["expressions", "scripts", "sources"])
    parser.add_argument("--failed-last-time", action="store_true", help="play the cases that differed when last played")
    parser.add_argument("--failures", type=pathlib.Path, default=pathlib.Path(tempfile.gettempdir(), "cnosdb-record-failures"), help="the file that lists them")
    parser.add_argument("--cause", default="", metavar="REGEX", help="print and accept only the groups that match")
    parser.add_argument("--examples", type=int, default=3, metavar="N", help="examples to print of each group")
    parser.add_argument("--groups", type=int, metavar="N", help="print only the N largest groups")
    parser.add_argument("--accept", metavar="REASON", help="list the differences as intended, under this heading")
    return parser.parse_args()


def main():
    options = arguments()
    released = RECORDS[options.record]
    record, intended = cases.load(released.answers), read_intended(released.intended)
    if unknown := intended.keys() - {case.title() for case in record}:
        sys.exit(f"{released.intended.name} lists what the record lacks: {sorted(unknown)}")
    failed = set(options.failures.read_text().split("\n")) if options.failures.exists() else set()
    chosen = choose(record, options, failed)
    if not chosen:
        sys.exit("no case is chosen")
    differences, entries, counts = report.Report(), [], collections.Counter()
    with released.server(options.binary) as server:
        for case, answers in play(server, chosen, record):
            title, now = case.title(), outcome(case, answers)
            failed.discard(title)
            if now == intended.get(title, ""):
                counts["intended" if now else "equal"] += 1
                continue
            failed.add(title)
            counts["different"] += 1
            if title in intended:
                cause, want, got = "not as intended", intended[title], now or f"the answer of {released.release}"
            else:
                cause, *pair = first_difference(case, answers)
                want, got = map(report.show, pair)
            if re.search(options.cause, cause):
                differences.add(cause, title, want, got)
                entries += [] if title in intended else [f"{title}\n  was {want}\n  now {now}\n"]
    options.failures.write_text("\n".join(sorted(failed)))
    differences.print(options.examples, options.groups)
    if options.accept and entries:
        with released.intended.open("a") as file:
            file.write(f"\n# {options.accept}\n" + "".join(dict.fromkeys(entries)))
    print(f"{counts['equal']} equal, {counts['intended']} intended, {counts['different']} different")
    sys.exit(bool(counts["different"]))


if __name__ == "__main__":
    main()
