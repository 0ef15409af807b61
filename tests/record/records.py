"""The records: which release answered each, and in what kind of session."""

import dataclasses

from wire import HERE, Server


@dataclasses.dataclass(frozen=True)
class Record:
    name: str
    is_postgresql_mode: bool = False

    @property
    def release(self):
        return self.name.partition("-")[0]

    @property
    def answers(self):
        return HERE / "answers" / f"{self.name}.jsonl.xz"

    @property
    def intended(self):
        """The file of the answers that later versions have corrected. It need not exist."""
        return HERE / "answers" / f"{self.name}.intended.txt"

    def server(self, binary):
        return Server(binary, self.is_postgresql_mode)


# The records whose statements still get their answers.
RECORDS = {record.name: record for record in [Record("0.4.0-dialect"), Record("0.4.0-mode", is_postgresql_mode=True)]}
# Those of the old default rules, whose queries `old_views.py` stores as views.
OLD_RECORDS = [Record("0.2.0"), Record("0.4.0")]
