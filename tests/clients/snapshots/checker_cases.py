"""The checker finds each kind of anomaly in a small history, and none in a correct one: checker_cases.py"""

import unittest

from checker import Anomaly, Commit, Outcome, Read, check

FIRST = Commit(1, start=10, end=20, outcome=Outcome.OK, row_count=2)
CONCURRENT = Commit(2, start=15, end=35, outcome=Outcome.OK, row_count=1)
LATER = Commit(3, start=30, end=40, outcome=Outcome.OK, row_count=1)
FAILED = Commit(4, start=1, end=2, outcome=Outcome.FAILED, row_count=1)
UNKNOWN = Commit(5, start=1, end=2, outcome=Outcome.UNKNOWN, row_count=2)


def kinds(*reads):
    return set(check([LATER, CONCURRENT, FIRST, FAILED, UNKNOWN], reads))


class Checker(unittest.TestCase):
    def test_prefixes_of_one_order_are_correct(self):
        prefixes = [{}, {2: 1}, {2: 1, 1: 2}, {2: 1, 1: 2, 3: 1}]
        self.assertEqual(kinds(*(Read(5, 50, prefix) for prefix in prefixes), Read(45, 50, prefixes[-1])), set())

    def test_an_unknown_commit_may_appear_late_but_only_whole(self):
        self.assertEqual(kinds(Read(21, 22, {1: 2}), Read(23, 24, {1: 2, 5: 2})), set())
        self.assertEqual(kinds(Read(3, 4, {5: 1})), {Anomaly.TORN})

    def test_a_read_that_misses_an_acknowledged_commit_is_stale(self):
        self.assertEqual(kinds(Read(21, 22, {})), {Anomaly.STALE})
        self.assertEqual(kinds(Read(41, 42, {1: 2, 2: 1})), {Anomaly.STALE})

    def test_a_read_of_a_part_of_a_commit_is_torn(self):
        self.assertEqual(kinds(Read(11, 12, {1: 1})), {Anomaly.TORN})

    def test_a_read_of_a_later_commit_without_an_earlier_one_is_disordered(self):
        self.assertEqual(kinds(Read(5, 50, {2: 1, 3: 1})), {Anomaly.DISORDERED})

    def test_reads_that_disagree_about_concurrent_commits_are_a_long_fork(self):
        self.assertEqual(kinds(Read(16, 17, {1: 2}), Read(16, 17, {2: 1})), {Anomaly.LONG_FORK})
        self.assertEqual(kinds(Read(16, 17, {1: 2, 5: 2}), Read(5, 6, {}), Read(16, 17, {2: 1})), {Anomaly.LONG_FORK})

    def test_a_failed_commit_must_not_be_seen(self):
        self.assertEqual(kinds(Read(3, 4, {4: 1})), {Anomaly.FAILED_COMMIT})

    def test_doubled_foreign_and_future_rows_are_invented(self):
        for read in Read(11, 12, {1: 3}), Read(11, 12, {9: 1}), Read(5, 6, {1: 2}):
            self.assertEqual(kinds(read), {Anomaly.INVENTED}, read)


if __name__ == "__main__":
    unittest.main()
