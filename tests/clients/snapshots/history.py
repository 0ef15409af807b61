"""Clients write and read through all nodes during faults, and every read must be a prefix of one order of commits.

    history.py CNOSDB_BINARY [--seconds N] [--seed N] [--nodes N] [--no-faults]

`workload.py` has the clients, `nemesis.py` the faults, and `checker.py` the rules. The seed fixes the choices of each
client and of the nemesis, but not their timing. With `--no-faults`, chunks still expire and definitions still change,
and no read may fail. A run lasts longer than `--seconds` until each action of the nemesis has been tried and each kind
of operation has succeeded a few times.
"""

import argparse
import collections
import sys
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from random import Random

from checker import Anomaly, check
from clusters import Cluster, until
from nemesis import Nemesis
from workload import LOST_CONNECTION, OPERATIONS, Client, History, create_tables

CLIENTS_MIN = 3
SUCCESSES_PER_OPERATION_MIN = 3
OVERTIME_SECONDS_MAX = 60
#: With all nodes up, a client must finish its last operation within this time.
FINISH_TIMEOUT_SECONDS = 60
EXAMPLES_MAX = 2
#: The errors after which the manual tells a program to try again, apart from those of exhausted resources.
TRANSIENT_ERRORS = {"40001", "40003", "55006", "55P03", "57P01", "57P03", LOST_CONNECTION}
SERIALIZATION_FAILURE = "40001"


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--seconds", type=float, default=15)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--no-faults", dest="with_faults", action="store_false")
    return parser.parse_args()


def repeat(operation, is_over):
    try:
        while not is_over.is_set():
            operation()
    finally:
        is_over.set()


def rare_operations(history):
    return [operation for operation in OPERATIONS if history.successes[operation] < SUCCESSES_PER_OPERATION_MIN]


def disturb(nemesis, history, arguments, is_over):
    """Runs rounds of the nemesis until the history is long enough, or a client has crashed."""
    is_first_round = True
    while True:
        for action in nemesis.actions(arguments.with_faults):
            seconds = arguments.seconds + (OVERTIME_SECONDS_MAX if rare_operations(history) else 0)
            if is_over.is_set() or (not is_first_round and history.now() > seconds):
                return
            nemesis.run(action)
        is_first_round = False


def record(arguments):
    """Runs the clients and the nemesis on a new cluster, and returns the history."""
    # The cluster ends first, which frees a client that hangs.
    client_count = max(CLIENTS_MIN, arguments.nodes)
    with ThreadPoolExecutor(2 * client_count) as threads, Cluster(arguments.binary) as cluster:
        downtimes = {cluster.add(): threading.Lock() for _ in range(arguments.nodes)}
        create_tables(cluster.nodes[0].connect(), min(3, arguments.nodes))
        history, is_over = History(), threading.Event()

        def new_client(role, index):
            node = cluster.nodes[index % arguments.nodes]
            return Client(node, downtimes[node], history, Random(f"{arguments.seed} {role} {index}"))

        writers = [new_client("writer", index) for index in range(client_count)]
        readers = [new_client("reader", index) for index in range(client_count)]
        operations = [writer.write for writer in writers] + [reader.read for reader in readers]
        futures = [threads.submit(repeat, operation, is_over) for operation in operations]
        nemesis = Nemesis(downtimes, history, Random(f"{arguments.seed} nemesis"))
        try:
            disturb(nemesis, history, arguments, is_over)
        finally:
            is_over.set()
        assert not wait(futures, FINISH_TIMEOUT_SECONDS).not_done, "a client hangs although all nodes run"
        for future in futures:
            future.result()
        # A last read through each node shows lost commits, and the remains of failed ones.
        for reader in readers:
            until(reader.read)
        print(f"nemesis: {dict(nemesis.completed)}")
        return history


def is_expected(activity, sqlstate, with_faults):
    if with_faults:
        return sqlstate in TRANSIENT_ERRORS
    # A write may conflict with a change of its table.
    return activity == "write" and sqlstate == SERIALIZATION_FAILURE


def report(history, with_faults):
    """Prints the counts and some examples, and returns the reasons for which the run fails."""
    outcomes = collections.Counter(str(commit.outcome) for commit in history.commits)
    print(f"{history.now():.1f} s, commits: {dict(outcomes)}, reads: {len(history.reads)}")
    print(f"successes: {dict(history.successes)}")
    failures = [f"too few successes of {operation}" for operation in rare_operations(history)]
    for (activity, sqlstate), messages in sorted(history.errors.items()):
        print(f"errors of {activity}, {sqlstate}: {len(messages)}")
        if not is_expected(activity, sqlstate, with_faults):
            failures += [f"unexpected {sqlstate}: {message}" for message in messages[:EXAMPLES_MAX]]
    anomalies = check(history.commits, history.reads)
    for kind in Anomaly:
        descriptions = anomalies.get(kind, [])
        print(f"{kind}: {len(descriptions)}")
        failures += [f"{kind}: {description}" for description in descriptions[:EXAMPLES_MAX]]
    return failures


def main():
    arguments = parse_arguments()
    print(f"seed {arguments.seed}")
    if failures := report(record(arguments), arguments.with_faults):
        sys.exit("\n".join(failures))
    print("ok")


if __name__ == "__main__":
    main()
