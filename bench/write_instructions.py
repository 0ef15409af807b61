#!/usr/bin/env python3
"""The instructions that one server runs for a row, in each way to write. They hardly depend on the machine's load.

    bench/write_instructions.py CNOSDB_BINARY [--seconds 3] [--ways PART ...] [--kinds KIND ...] [--keep FOLDER]

It needs valgrind, whose tool callgrind counts all threads but not the kernel. writes.py has the ways and the tables.
With --keep, the profile of each case is left in that folder for callgrind_annotate.
"""

import argparse
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from writes import TABLES, add_choices, chosen, new_table

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node


def control(pid: int, option: str) -> None:
    subprocess.run(["callgrind_control", option, str(pid)], check=True, capture_output=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add_choices(parser)
    parser.add_argument("--keep", type=pathlib.Path)
    wanted = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        callgrind = ["valgrind", "--tool=callgrind", "--fair-sched=yes", f"--callgrind-out-file={folder}/profile"]
        with node.started(wanted.binary, wrapper=callgrind) as server:
            print(f"{'':38}{'rows':>8}{'instructions for each':>24}")
            for number, (way, kind) in enumerate(chosen(wanted), start=1):
                with new_table(server.url, TABLES[kind]):
                    control(server.process.pid, "--zero")
                    written = way.write(server.url, wanted.seconds)
                    control(server.process.pid, "--dump")
                profile = pathlib.Path(folder, f"profile.{number}")
                instructions = int(re.findall(r"^totals: (\d+)", profile.read_text(), re.MULTILINE)[0])
                print(f"{way.name:26}{kind:12}{written.sent_rows:8,}{instructions / written.sent_rows:24,.0f}", flush=True)
                if wanted.keep:
                    shutil.move(profile, wanted.keep / f"{way.name}, {kind}")


if __name__ == "__main__":
    main()
