"""Resident memory with a tenth of some cold rows, and with all: cold_memory.py CNOSDB_BINARY [GB] [FIELDS]

The rows are copies of one restored backup, in a directory. Each measurement starts the node, and queries all copies
within one statement, so all stubs are open. Below 10 GB the growth is extrapolated.
"""

import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests/clients"))
import clusters

FIELDS = int(sys.argv[3]) if len(sys.argv) > 3 else 10
SERIES, SERIES_ROWS = 80, 864_000 // FIELDS


def load(node: clusters.Node) -> int:
    """Returns the cold bytes of one copy. Its values have three random digits."""
    db, names = node.connect(), [f"f{n}" for n in range(FIELDS)]
    db.execute("CREATE DATABASE d0 WITH COLD_AFTER '30d' COLD_STORE 'archive'")
    db.execute(f"CREATE TABLE d0.m ({' DOUBLE, '.join(names)} DOUBLE, TAGS(host))")
    values = ", ".join(["floor(1000 * random()) / 10"] * FIELDS)
    for host in range(SERIES):
        db.execute(
            f"INSERT INTO d0.m (time, host, {', '.join(names)}) SELECT to_timestamp(n * 10), 'h{host}', {values} "
            f"FROM generate_series(1, {SERIES_ROWS}) AS g(n)"
        )
    db.execute("COMPACT DATABASE d0; BACKUP DATABASE d0 TO 'backups'")
    return sum(int(row["cold_bytes"]) for row in clusters.rows(db, "SHOW COLD STORAGE"))


def resident_mb(node: clusters.Node, copies: int) -> float:
    node.stop()
    node.start()
    db, daily = node.connect(), "SELECT date_bin('1 day', time), avg(f0) FROM d{}.m GROUP BY 1"
    for copy in range(copies):
        db.execute(daily.format(copy))
        db.execute(f"SELECT DISTINCT ON (host) * FROM d{copy}.m ORDER BY host, time DESC")
    db.execute(" UNION ALL ".join(f"SELECT max(f0) FROM d{copy}.m" for copy in range(copies)))
    assert node.process
    status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) / 1000


def run(cluster: clusters.Cluster, gb: float) -> None:
    stores = [f'[stores.{name}]\nurl = "{cluster.folder}/{name}"\n' for name in ("archive", "backups")]
    node = cluster.add(settings="".join(stores))
    copy_gb, copies, points = load(node) / 1e9, 1, []
    for wanted in gb / 10, gb:
        db = node.connect()
        while copies * copy_gb < wanted:
            db.execute(f"RESTORE DATABASE d0 AS d{copies} FROM 'backups'")
            copies += 1
        points.append((copies * copy_gb, resident_mb(node, copies)))
        print(f"{points[-1][0]:.2f} GB in {copies} databases: {points[-1][1]:.0f} MB", flush=True)
    (small_gb, small_mb), (large_gb, large_mb) = points
    print(f"growth from 1 to 10 GB: {9 * (large_mb - small_mb) / (large_gb - small_gb):.0f} MB (goal 100)")


if __name__ == "__main__":
    with clusters.Cluster(sys.argv[1]) as started:
        run(started, float(sys.argv[2]) if len(sys.argv) > 2 else 10)
