"""A real control plane of Kubernetes: etcd, the API server and the controllers, from conda-forge.

Start it only in a network namespace of its own: it takes fixed ports and makes a bridge.
"""

import contextlib
import json
import os
import pathlib
import secrets
import shutil
import subprocess
import time
from collections.abc import Callable
from typing import Any

import requests

PACKAGES = ["kubernetes-server=1.34", "kubernetes-client=1.34", "kubernetes-helm=4", "etcd"]
PROGRAMS = pathlib.Path(os.environ.get("CNOSDB_KUBERNETES", "~/.cache/cnosdb/kubernetes")).expanduser() / "bin"
CONTROLLERS = "statefulset,deployment,replicaset,job,disruption,endpointslice,serviceaccount,garbagecollector,pvc-protection"
BRIDGE, SUBNET = "pods", "10.77.0"
NAMESPACE = "db"
SERVER = "https://127.0.0.1:6443"

#: An object of the API, or a part of one, as JSON.
Object = dict[str, Any]
#: A service, the pod's host name, and its address.
Endpoint = tuple[str, str | None, str]


def install() -> None:
    if not (PROGRAMS / "helm").exists():
        assert shutil.which("micromamba"), "install micromamba, which fetches Kubernetes and Helm from conda-forge"
        channel = ["--override-channels", "-c", "conda-forge"]
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", PROGRAMS.parent, *channel, *PACKAGES], check=True)


def ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True)


def until[Result](what: str, is_done: Callable[[], Result | None], seconds: float = 300) -> Result:
    deadline = time.monotonic() + seconds
    while not (result := is_done()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.25)
    return result


class ControlPlane:
    """Its processes end with the namespace of processes that the test makes."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.token = folder, secrets.token_hex()
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "KUBECONFIG": str(folder / "config")}
        self.session = requests.Session()
        self.session.trust_env, self.session.verify = False, str(folder / "certs/apiserver.crt")
        self.session.headers["Authorization"] = f"Bearer {self.token}"

    def start(self) -> None:
        # Without an address of its own, the bridge would take that of one pod after another.
        ip(f"link add {BRIDGE} address 02:00:00:00:00:01 type bridge")
        for words in ["link set lo up", f"addr add {SUBNET}.1/24 dev {BRIDGE}", f"link set {BRIDGE} up"]:
            ip(words)
        (self.folder / "tokens").write_text(f"{self.token},admin,1,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", self.folder / "sa.key"], check=True, capture_output=True)
        self.write_config()
        etcd = "http://127.0.0.1:2379"
        self.spawn(f"etcd --data-dir etcd --listen-client-urls {etcd} --advertise-client-urls {etcd}")
        self.spawn(
            f"kube-apiserver --etcd-servers {etcd} --bind-address 127.0.0.1 --advertise-address {SUBNET}.1 --cert-dir certs"
            " --token-auth-file tokens --authorization-mode RBAC --service-cluster-ip-range 10.78.0.0/24"
            " --service-account-key-file sa.key --service-account-signing-key-file sa.key --service-account-issuer https://issuer.test"
        )
        until("the API server is ready", self.is_ready)
        self.spawn(f"kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 --controllers {CONTROLLERS}")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}}).raise_for_status()
        until("the controllers run", lambda: self.items("serviceaccounts"))

    def write_config(self) -> None:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": self.session.verify}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
        }
        (self.folder / "config").write_text(json.dumps(config))
        (self.folder / "config").chmod(0o600)

    def spawn(self, command: str) -> subprocess.Popen[bytes]:
        program, *arguments = command.split()
        with open(self.folder / f"{program}.log", "w") as log:
            return subprocess.Popen([PROGRAMS / program, *arguments], cwd=self.folder, env=self.environment, stdout=log, stderr=log)

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError):
            return self.call("GET", "/readyz").ok
        return False

    def call(self, method: str, path: str, body: Object | None = None) -> requests.Response:
        """A path that does not start with a slash is one of the core API in the test's namespace."""
        path = path if path.startswith("/") else f"/api/v1/namespaces/{NAMESPACE}/{path}"
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        return self.session.request(method, SERVER + path, json=body, headers={"Content-Type": kind}, timeout=60)

    def items(self, path: str) -> dict[str, Object]:
        answer = self.call("GET", path)
        answer.raise_for_status()
        return {item["metadata"]["name"]: item for item in answer.json()["items"]}

    def endpoints(self) -> list[Endpoint]:
        """Returns the endpoints that are ready."""
        return [
            (piece["metadata"]["labels"]["kubernetes.io/service-name"], endpoint.get("hostname"), endpoint["addresses"][0])
            for piece in self.items(f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices").values()
            for endpoint in piece["endpoints"] or []
            if endpoint["conditions"]["ready"]
        ]

    def run(self, program: str, *arguments: str | pathlib.Path, stdin: str | None = None, fails: bool = False) -> str:
        """Runs helm or kubectl. Returns its output, or its errors if it is meant to fail."""
        command = [PROGRAMS / program, *arguments]
        done = subprocess.run(command, env=self.environment, input=stdin, capture_output=True, text=True, check=False)
        assert (done.returncode != 0) == fails, (command, done.stdout, done.stderr)
        return done.stderr if fails else done.stdout
