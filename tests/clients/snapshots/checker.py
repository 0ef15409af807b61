"""Checks that the reads of a history are prefixes of one order of its commits.

The check is a pure function. Apart from two sorts, it visits each commit that a read saw a fixed number of times.
All times come from one monotonic clock of the test, never from a server.
"""

import enum
import itertools
from dataclasses import dataclass


class Outcome(enum.StrEnum):
    OK = "ok"
    FAILED = "failed"
    #: The commit may take effect at any time after its start, or never.
    UNKNOWN = "unknown"


class Anomaly(enum.StrEnum):
    STALE = "stale read"
    TORN = "torn read"
    DISORDERED = "disordered read"
    LONG_FORK = "long fork"
    FAILED_COMMIT = "read of a failed commit"
    INVENTED = "read of rows that nobody had written"


@dataclass(frozen=True)
class Commit:
    """An attempt to write `row_count` rows, each of which holds the unique `number`."""

    number: int
    start: float
    end: float
    outcome: Outcome
    row_count: int
    label: str = "write"

    def __str__(self):
        return f"commit {self.number} ({self.label}, {self.start:.4f} to {self.end:.4f} s, {self.outcome})"


@dataclass(frozen=True)
class Read:
    """A successful read of all tables. `row_counts` maps the number of a commit to the rows that were seen of it."""

    start: float
    end: float
    row_counts: dict[int, int]
    label: str = "read"

    def __str__(self):
        return f"{self.label} ({self.start:.4f} to {self.end:.4f} s)"


def check(commits, reads):
    """Returns the descriptions of the anomalies by kind, with at most one of a kind for each read."""
    by_number = {commit.number: commit for commit in commits}
    assert len(by_number) == len(commits), "two commits have the same number"
    acknowledged = sorted((commit for commit in commits if commit.outcome is Outcome.OK), key=lambda commit: commit.end)
    anomalies = {}
    for read in reads:
        # A dictionary keeps one description of each kind.
        for kind, description in dict([*check_rows(read, by_number), *check_order(read, by_number, acknowledged)]).items():
            anomalies.setdefault(kind, []).append(f"{read} {description}")
    if forks := list(find_forks(reads)):
        anomalies[Anomaly.LONG_FORK] = forks
    return anomalies


def check_rows(read, by_number):
    """Yields the commits that a read should not have seen, or saw in part."""
    for number, row_count in read.row_counts.items():
        commit = by_number.get(number)
        if commit is None or commit.start > read.end or row_count > commit.row_count:
            yield Anomaly.INVENTED, f"sees {row_count} rows of {commit or number}"
        elif commit.outcome is Outcome.FAILED:
            yield Anomaly.FAILED_COMMIT, f"sees {row_count} rows of {commit}"
        elif row_count < commit.row_count:
            yield Anomaly.TORN, f"sees {row_count} of the {commit.row_count} rows of {commit}"


def check_order(read, by_number, acknowledged):
    """Yields what is wrong with the absence of commits. A commit that is seen in part counts as present."""
    # If any absent commit was acknowledged too early, then the earliest one was.
    absent = next((commit for commit in acknowledged if commit.number not in read.row_counts), None)
    if absent is None:
        return
    if absent.end < read.start:
        yield Anomaly.STALE, f"misses {absent}"
    present = (by_number[number] for number in read.row_counts if number in by_number)
    latest = max(present, key=lambda commit: commit.start, default=None)
    if latest is not None and absent.end < latest.start:
        yield Anomaly.DISORDERED, f"sees {latest}, but not {absent}"


def find_forks(reads):
    """Yields pairs of reads that are not nested. Sets are all nested if each is within the next larger one."""
    for smaller, larger in itertools.pairwise(sorted(reads, key=lambda read: len(read.row_counts))):
        if only_smaller := smaller.row_counts.keys() - larger.row_counts.keys():
            only_larger = larger.row_counts.keys() - smaller.row_counts.keys()
            yield f"only {smaller} sees commit {min(only_smaller)}, and only {larger} sees commit {min(only_larger)}"
