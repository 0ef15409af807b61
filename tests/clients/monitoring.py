"""The alert rules and the dashboard of packaging/monitoring, against Prometheus and the metrics of a real cluster.

monitoring.py BINARY
"""

import contextlib
import json
import pathlib
import re
import subprocess
import sys

import lifecycle
import requests
import servers

FILES = pathlib.Path(__file__).resolve().parents[2] / "packaging/monitoring"
SETTINGS = "[security]\ncertificate = 'FOLDER/tls.pem'\nprivate_key = 'FOLDER/tls.key'"


def start_cluster(stack):
    """Returns two nodes that have something to tell of each metric."""
    first = lifecycle.Server(stack, "[stores.archive]\nurl = 'FOLDER/store'").join().start().ready()
    second = lifecycle.Server(stack, SETTINGS).join(first, roles="query")
    lifecycle.make_certificate(second.folder, "tls", 30)
    second.start().ready()
    assert requests.post(f"http://{first.address('http')}/write?db=public", b"air t=1").ok
    first.connect().execute("BACKUP ALL TO 'archive' EVERY '1 second'")
    return first, second


def start_prometheus(nodes):
    job = {"job_name": "cnosdb", "scrape_interval": "500ms", "static_configs": [{"targets": [node.address("status") for node in nodes]}]}
    config = nodes[0].folder / "prometheus.json"
    config.write_text(json.dumps({"scrape_configs": [job]}))

    def command(folder, address):
        return ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={folder}", f"--web.listen-address={address}"]

    return servers.http_server(command, "/-/ready")


def main(stack):
    rules = (FILES / "alerts.yaml").read_text()
    subprocess.run(["promtool", "test", "rules", FILES / "alerts-test.yaml"], check=True)
    for alert in re.findall(r"alert: (\w+)", rules):
        assert f"alertname: {alert}\n" in (FILES / "alerts-test.yaml").read_text(), f"{alert} has no test"

    prometheus = stack.enter_context(start_prometheus(start_cluster(stack)))
    panels = json.loads((FILES / "dashboard.json").read_text())["panels"]
    queries = [target["expr"].replace("$job", "cnosdb").replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
    for query in [*queries, "cnosdb_build_info", *re.findall(r"cnosdb_\w+", rules)]:
        print(query, flush=True)
        lifecycle.until(lambda query=query: requests.get(f"{prometheus}/api/v1/query", {"query": query}).json()["data"]["result"])


if __name__ == "__main__":
    lifecycle.BINARY = sys.argv[1]
    with contextlib.ExitStack() as resources:
        main(resources)
    print("ok")
