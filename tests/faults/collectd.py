#!/usr/bin/env python3
"""collectd writes to OpenTSDB's port. Its rows arrive, and arrive again after CnosDB was stopped or killed.

    tests/faults/collectd.py CNOSDB_BINARY [ROOT]

ROOT is where Debian's package collectd-core is installed or unpacked (`dpkg -x`); / by default.
"""

import json
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

from remote_write import free_port

# collectd puts the names with a blank or a backslash in quotes, and sends -nan, which is refused.
NAMES, REFUSED = ["plain", "Core 0", "a\\b"], "odd,-nan\n"
SETTINGS = """
Hostname "box"
FQDNLookup false
BaseDir "{folder}"
PluginDir "{root}/usr/lib/collectd"
TypesDB "{root}/usr/share/collectd/types.db"
Interval 0.2
LoadPlugin table
LoadPlugin write_tsdb
<Plugin table>
  <Table "{folder}/values">
    Instance "t"
    Separator ","
    <Result>
      Type gauge
      InstancesFrom 0
      ValuesFrom 1
    </Result>
  </Table>
</Plugin>
<Plugin write_tsdb>
  <Node "cnosdb">
    Host "127.0.0.1"
    Port "{port}"
  </Node>
</Plugin>
"""


def wait_for(address, values):
    """Waits until each metric has exactly these values."""
    tables = [f"SELECT DISTINCT value FROM \"table.t.gauge.{name}\" WHERE fqdn = 'box'" for name in NAMES]
    request = urllib.request.Request(f"http://{address}/api/v1/sql", " UNION ALL ".join(tables).encode(), {"Accept": "application/json"})
    deadline, found = time.monotonic() + 60, None
    while found != sorted(values * len(NAMES)):
        assert time.monotonic() < deadline, found
        time.sleep(0.5)
        try:
            with urllib.request.urlopen(request) as answer:
                found = sorted(row["value"] for row in json.load(answer))
        except OSError as error:
            found = error


def main(binary, root, folder):
    def measure(value):
        (folder / "next").write_text("".join(f"{name},{value}\n" for name in NAMES) + REFUSED)
        (folder / "next").replace(folder / "values")

    def start(*command):
        with open(folder / f"{command[0].name}.log", "a") as log:
            running.append(subprocess.Popen(command, cwd=folder, stdout=log, stderr=log))
        return running[-1]

    address, port, running = f"127.0.0.1:{free_port()}", free_port(), []
    addresses = ["--pg-addr", "127.0.0.1:0", "--http-addr", address, "--opentsdb-addr", f"127.0.0.1:{port}"]
    (folder / "collectd.conf").write_text(SETTINGS.format(folder=folder, root=root, port=port))
    measure(0)
    try:
        start(root / "usr/sbin/collectd", "-f", "-C", "collectd.conf")
        for value, ending in enumerate([signal.SIGTERM, signal.SIGKILL, signal.SIGTERM]):
            server = start(binary, "run", "--data-dir", "cnosdb", *addresses)
            wait_for(address, list(range(value + 1)))
            server.send_signal(ending)
            server.wait(60)
            # Times are whole seconds: the next value must not replace this one.
            time.sleep(1)
            measure(value + 1)
        assert "is no number" in (folder / f"{binary.name}.log").read_text(), "the refused value is not in the log"
        print("ok: collectd wrote before and after a stop and a kill")
    finally:
        for process in running:
            process.kill()
            process.wait()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(sys.argv[2] if sys.argv[2:] else "/").resolve(), pathlib.Path(temporary))
