"""Deletes from a wide, sparse table whose rows are still in memory: sparse_deletes.py CNOSDB_BINARY"""

import pathlib
import re
import sys
import unittest

import node
from pods import main


def allocated_mib(server):
    status = pathlib.Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) / 1024


class SparseDeletes(unittest.TestCase):
    def test_deletes_do_not_give_each_row_a_cell_for_every_field(self):
        with node.started(sys.argv[1]) as server, server.connect() as db:

            def write(fields, seconds):
                values = ",".join(f"f{field}=1" for field in fields)
                server.post(204, "/write?db=public&precision=s", "\n".join(f"w,h=a {values} {second}" for second in seconds))

            write(range(2000), [20_000])
            for batch in range(200):
                write(range(batch % 50 * 40, batch % 50 * 40 + 40), range(batch * 100, batch * 100 + 100))
            before = allocated_mib(server)
            for second in range(17):
                db.execute(f"DELETE FROM w WHERE h = 'a' AND time = to_timestamp({second})")
            # Those cells would take 305 MiB.
            self.assertLess(allocated_mib(server) - before, 150)
            self.assertEqual(db.execute("SELECT count(*) FROM w").fetchone(), (20_001 - 17,))


if __name__ == "__main__":
    main()
