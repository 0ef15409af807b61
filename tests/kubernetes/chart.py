"""The Helm chart under a real API server, with a writer that must lose no acknowledged row. Needs root.

chart.py BINARY
"""

import base64
import contextlib
import itertools
import json
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from typing import Any, NoReturn

import control_plane
import psycopg
import requests
import scheduling
import yaml
from control_plane import ControlPlane, until
from kubelet import Kubelet

CHART = pathlib.Path(__file__).resolve().parents[2] / "packaging/helm/cnosdb"
INIT_SQL = """CREATE DATABASE plant WITH SHARD 2; CREATE TABLE plant.air (n BIGINT, TAGS(station));
    CREATE TABLE founded (n integer PRIMARY KEY); INSERT INTO founded VALUES (1)"""
WRITE_PAUSE_SECONDS = 0.1
SCRAPED = "monitoring.podMonitor=true,monitoring.prometheusRule=true"

Row = tuple[Any, ...]


class Release:
    def __init__(self, api: ControlPlane, kubelet: Kubelet) -> None:
        self.api, self.kubelet, self.values = api, kubelet, {"initSql": INIT_SQL}
        self.acknowledged, self.failures, self.password = [], [], None

    def apply(self, fails: bool = False, **values: Any) -> str:
        values = {**self.values, **values}
        self.values = self.values if fails else values
        arguments = ["upgrade", "--install", "cnosdb", CHART, "--values=-", "--wait", "--timeout=10m"]
        return self.api.run("helm", *arguments, stdin=json.dumps(values), fails=fails)

    def root_password(self) -> str:
        return base64.b64decode(self.api.items("secrets")["cnosdb"]["data"]["root-password"]).decode()

    def connect(self, **options: str) -> psycopg.Connection[Row]:
        """Connects to a pod that the clients' Service would choose."""
        hosts = until("a pod is ready", lambda: [address for service, _, address in self.kubelet.endpoints if service == "cnosdb"])
        login = {"user": "root", "password": self.password, "dbname": "cnosdb", "connect_timeout": 10}
        return psycopg.connect(host=random.choice(hosts), autocommit=True, **login, **options)

    def query(self, text: str) -> list[Row]:
        """Asks again while the cluster is unavailable, as it may be when all nodes share a busy machine."""

        def ask() -> list[list[Row]] | None:
            try:
                with self.connect() as db:
                    return [db.execute(text).fetchall()]
            except (psycopg.errors.CannotConnectNow, psycopg.errors.ConnectionTimeout) as error:
                print(f"{text}: {error}", flush=True)
                return None

        return until(text, ask, seconds=120)[0]

    def write(self) -> None:
        numbers = itertools.count()
        while True:
            try:
                with self.connect() as db:
                    for number in itertools.islice(numbers, 10):
                        db.execute("INSERT INTO plant.air VALUES (to_timestamp(%s), %s, %s)", (number, f"s{number % 16}", number))
                        self.acknowledged.append(number)
                        time.sleep(WRITE_PAUSE_SECONDS)
            except psycopg.Error as error:
                self.failures.append(f"{error.sqlstate} {error}")
                time.sleep(WRITE_PAUSE_SECONDS)

    def ready_pods(self) -> dict[str, str]:
        return {
            name: pod["metadata"]["uid"]
            for name, pod in self.api.items("pods").items()
            if "deletionTimestamp" not in pod["metadata"]
            and any(one["type"] == "Ready" and one["status"] == "True" for one in pod["status"].get("conditions", []))
        }

    def wait_for_successor(self, name: str, uid: str) -> None:
        until(f"{name} is replaced", lambda: self.ready_pods().get(name, uid) != uid)

    def evict(self, name: str) -> requests.Response:
        return self.api.call("POST", f"pods/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})

    def check(self, nodes: int) -> None:
        """Waits for one cluster of so many nodes, in which writes go on and no row is missing."""
        names = [f"cnosdb-{number}" for number in range(nodes)]
        until(f"the nodes are {names}", lambda: sorted(row[1] for row in self.query("SHOW NODES") if "data" in row[4]) == names)
        written = len(self.acknowledged)
        until("writes go on", lambda: len(self.acknowledged) > written + 10)
        acknowledged = set(self.acknowledged)
        assert not acknowledged - {number for (number,) in self.query("SELECT n FROM plant.air")}
        assert self.query("SELECT n FROM founded") == [(1,)]
        assert all(len(row[1].split(",")) >= 3 for row in self.query("SHOW REPLICAS"))
        assert self.root_password() == self.password and not self.kubelet.faults, self.kubelet.faults


def step_all_forms_of_the_chart_are_valid(release: Release) -> None:
    api = release.api
    api.run("helm", "lint", "--strict", CHART)
    options = "zones={a,b,c},replicas=4,query.replicas=1,query.maxReplicas=3,networkPolicy.enabled=true,tls.existingSecret=own"
    manifests = api.run("helm", "template", "other", CHART, "--set", options)
    api.run("kubectl", "apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename=-", stdin=manifests)
    assert [one["spec"]["replicas"] for one in yaml.safe_load_all(manifests) if one["kind"] == "StatefulSet"] == [2, 1, 1]
    # The definitions of these kinds are not at hand.
    manifests = api.run("helm", "template", "other", CHART, "--set", f"{SCRAPED},tls.issuerRef.name=issuer")
    kinds = {one["kind"]: one.get("spec") for one in yaml.safe_load_all(manifests)}
    assert kinds["PrometheusRule"] == yaml.safe_load((CHART.parents[1] / "monitoring/alerts.yaml").read_text())
    assert kinds["Certificate"]["secretName"] == "other-cnosdb-tls" and "PodMonitor" in kinds
    assert "replica" in api.run("helm", "template", CHART, "--set", "replica=5", fails=True)
    assert "defaultReplicas" in api.run("helm", "template", CHART, "--set", "replicas=1", fails=True)


def step_install(release: Release) -> None:
    release.apply()
    release.password = release.root_password()
    threading.Thread(target=release.write, daemon=True).start()
    release.check(3)


def step_upgrade_to_tls_with_a_query_node(release: Release) -> None:
    certificate, key = release.api.folder / "tls.crt", release.api.folder / "tls.key"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=cnosdb", "-keyout", key, "-out", certificate]
    subprocess.run(command, check=True, capture_output=True)
    release.api.run("kubectl", "create", "secret", "tls", "own", "--cert", certificate, "--key", key)
    before = release.ready_pods()
    release.apply(tls={"existingSecret": "own"}, query={"replicas": 1}, settings={"memory": {"bytes": 1 << 30}})
    for name, uid in before.items():
        release.wait_for_successor(name, uid)
    release.check(3)
    assert len(release.query("SHOW NODES")) == 4
    try:
        release.connect(sslmode="disable")
    except psycopg.OperationalError as error:
        assert "requires TLS" in str(error)
    else:
        raise AssertionError("a plain session was let in")
    release.apply(query={"replicas": 0})
    until("the query node has left", lambda: len(release.ready_pods()) == len(release.api.items("pods")) == 3)
    until("the query node is not listed", lambda: len(release.query("SHOW NODES")) == 3, seconds=30)
    assert "zones cannot be changed" in release.apply(zones=["a", "b", "c"], fails=True)


def step_the_budget_allows_one_eviction_at_a_time(release: Release) -> None:
    before = release.ready_pods()
    until("an eviction is allowed", lambda: release.evict("cnosdb-1").ok)
    assert release.evict("cnosdb-2").status_code == 429
    release.wait_for_successor("cnosdb-1", before["cnosdb-1"])
    release.check(3)


def step_each_claim_is_lost_as_soon_as_the_last_pod_is_ready(release: Release) -> None:
    for name, uid in sorted(release.ready_pods().items()):
        release.api.run("kubectl", "delete", "--wait=false", f"pvc/data-{name}", f"pod/{name}")
        release.wait_for_successor(name, uid)
    release.check(3)


def step_three_pods_become_five(release: Release) -> None:
    release.apply(replicas=5)
    release.check(5)
    # So that a node that is retired has rows to give away.
    holders = {row[0] for row in release.query("SHOW NODES") if row[1] == "cnosdb-4"}
    with release.connect() as db:
        db.execute("CREATE DATABASE wide WITH SHARD 5; CREATE TABLE wide.t (n BIGINT, TAGS(k))")
        db.execute("INSERT INTO wide.t SELECT now(), n::text, n FROM generate_series(1, 100) AS g(n)")
    assert any(str(node) in row[1].replace("*", "").split(",") for node in holders for row in release.query("SHOW REPLICAS"))


def step_five_pods_become_three(release: Release) -> None:
    release.apply(replicas=3)
    until("two pods are gone", lambda: len(release.api.items("pods")) == 3)
    release.check(3)
    assert release.query("SELECT count(*) FROM wide.t") == [(100,)]


def step_a_pod_returns_with_the_volume_of_a_retired_node(release: Release) -> None:
    release.apply(replicas=4)
    release.check(4)


def step_too_few_pods_are_refused_and_none_is_removed(release: Release) -> None:
    before = release.ready_pods()
    # The fourth retires. The third cannot, because databases have three replicas.
    assert "cnosdb-retire" in release.apply(replicas=2, defaultReplicas=2, fails=True)
    assert before.keys() <= release.api.items("pods").keys()
    release.check(3)
    release.api.run("kubectl", "delete", "--wait=false", "pod/cnosdb-3")
    release.wait_for_successor("cnosdb-3", before["cnosdb-3"])
    release.check(4)


def main(binary: str, folder: pathlib.Path) -> None:
    # Names of network namespaces are files below /run, which must not be the machine's.
    # Volumes are in memory, because all nodes and etcd would wait for the same disk.
    for place in ["/run", folder]:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", place], check=True)
    api = ControlPlane(folder)
    api.start()
    scheduling.check_replicas_get_machines_of_their_own(api, CHART)
    kubelet = Kubelet(api, folder / "pods", pathlib.Path(binary).resolve().parent)
    threading.Thread(target=kubelet.run, daemon=True).start()
    release = Release(api, kubelet)
    for name, step in list(globals().items()):
        if name.startswith("step_"):
            begun, failed = time.monotonic(), len(release.failures)
            step(release)
            counts = f"{len(release.acknowledged)} rows acknowledged so far, failed writes: {release.failures[failed:]}"
            print(f"{name[5:].replace('_', ' ')}: {time.monotonic() - begun:.0f} s, {counts}", flush=True)


def fail(folder: pathlib.Path, error: BaseException) -> NoReturn:
    """Ends the test, from any thread."""
    for log in sorted(folder.glob("pods/*/log")):
        with contextlib.suppress(OSError):
            print(f"--- {log.parent.name}", *log.read_text().splitlines()[-12:], sep="\n", flush=True)
    traceback.print_exception(error)
    os._exit(1)


if __name__ == "__main__":
    if os.getpid() != 1:
        control_plane.install()
        with tempfile.TemporaryDirectory() as scratch:
            isolated = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child", sys.executable, __file__]
            sys.exit(subprocess.run([*isolated, sys.argv[1], scratch], check=False).returncode)
    os.umask(0o022)
    scratch = pathlib.Path(sys.argv[2])
    threading.excepthook = lambda failure: fail(scratch, failure.exc_value)
    sys.excepthook = lambda _kind, error, _trace: fail(scratch, error)
    main(sys.argv[1], scratch)
    print("ok")
