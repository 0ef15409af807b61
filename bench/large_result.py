#!/usr/bin/env python3
"""A large result into a file: the time and the memory of `cnosdb-cli` beside psql's.

    bench/large_result.py CNOSDB_BINARY [ROWS]

Both clients ask the same server, which is started here.
"""

import filecmp
import os
import pathlib
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import node


def measure(command: list[str]) -> str:
    began = time.monotonic()
    _, status, usage = os.wait4(os.posix_spawnp(command[0], command, os.environ), 0)
    assert status == 0, command
    return f"{time.monotonic() - began:.1f} s, {usage.ru_utime + usage.ru_stime:.1f} s of CPU, {usage.ru_maxrss >> 10} MiB"


def main(binary: str, rows: str = "10000000") -> None:
    query = f"SELECT to_timestamp(i) AS time, 'host_' || i % 100 AS host, i AS n FROM generate_series(1, {int(rows)}) i"
    with node.started(binary) as server:
        files = {client: str(server.folder / pathlib.Path(client).name) for client in (server.cli, "psql")}
        for flags in ["-At"], ["--csv"], []:
            for client, file in files.items():
                print(pathlib.Path(client).name, *flags, measure([client, "-X", *flags, "-o", file, "-c", query, server.url]))
            assert not flags or filecmp.cmp(files[server.cli], files["psql"], shallow=False), "the files differ"


if __name__ == "__main__":
    main(*sys.argv[1:])
