"""A stand-in for the scheduler, the kubelet, volumes and DNS, which runs pods without a container engine.

A pod gets a network namespace with a new address, a read-only root with this machine's /usr, and its own user. A claim is
a directory named by its uid. Names come from a hosts file that is made from the real EndpointSlices.
It does not enforce resources, capabilities or seccomp, and runs no liveness probe.
"""

import base64
import contextlib
import itertools
import os
import pathlib
import re
import shlex
import subprocess
import time
import urllib.request

from control_plane import BRIDGE, NAMESPACE, SUBNET, ControlPlane, Object, ip

MACHINE = "machine"
ROUND_SECONDS = 0.4
RESTART_SECONDS = 2

#: What pods mount, by kind and name.
Objects = dict[str, dict[str, Object]]


def write_if_changed(path: pathlib.Path, content: bytes, mode: int = 0o644, group: int = 0) -> None:
    if not path.exists() or path.read_bytes() != content:
        fresh = path.with_name("fresh")
        fresh.write_bytes(content)
        fresh.chmod(mode)
        os.chown(fresh, 0, group)
        fresh.replace(path)


class Pod:
    def __init__(self, kubelet: Kubelet, description: Object, number: int) -> None:
        self.kubelet, self.api, self.spec = kubelet, kubelet.api, description["spec"]
        self.name, self.uid = description["metadata"]["name"], description["metadata"]["uid"]
        (self.container,) = self.spec["containers"]
        self.address, self.network = f"{SUBNET}.{number}", f"pod{number}"
        self.folder = kubelet.folder / f"{self.name}.{number}"
        self.process = self.ended_at = self.deleted_at = self.status = None
        self.was_terminated = False
        self.folder.mkdir()
        ip(f"netns add {self.network}")
        ip(f"link add {self.network} type veth peer name eth0 netns {self.network}")
        ip(f"link set {self.network} master {BRIDGE} up")
        for words in [f"addr add {self.address}/24 dev eth0", "link set eth0 up", "link set lo up"]:
            ip(f"-n {self.network} {words}")

    def volume(self, volume: Object, objects: Objects) -> pathlib.Path:
        """Returns the directory of a volume, with the present content of its secret or config map."""
        group = self.spec["securityContext"]["fsGroup"]
        folder, files, source = self.folder / volume["name"], {}, None
        if claim := volume.get("persistentVolumeClaim"):
            folder = self.kubelet.folder / objects["persistentvolumeclaims"][claim["claimName"]]["metadata"]["uid"]
        elif source := volume.get("secret"):
            files = {name: base64.b64decode(text) for name, text in objects["secrets"][source["secretName"]]["data"].items()}
        elif source := volume.get("configMap"):
            files = {name: text.encode() for name, text in objects["configmaps"][source["name"]]["data"].items()}
        else:
            assert "emptyDir" in volume, volume
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2775)
        for name, content in files.items():
            write_if_changed(folder / name, content, source["defaultMode"], group)
        return folder

    def variable(self, variable: Object, objects: Objects) -> str:
        source = variable.get("valueFrom", {})
        if field := source.get("fieldRef"):
            return {"metadata.name": self.name, "status.podIP": self.address}[field["fieldPath"]]
        if key := source.get("secretKeyRef"):
            return base64.b64decode(objects["secrets"][key["name"]]["data"][key["key"]]).decode()
        return variable["value"]

    def start(self, volumes: dict[str, pathlib.Path], objects: Objects) -> None:
        root = self.folder / "root"
        mounts = [(path, path, True) for path in ["/usr", "/lib", "/lib64"] if os.path.exists(path)]
        mounts += [(self.kubelet.binaries, "/usr/local/bin", True), (self.kubelet.etc, "/etc", True), ("/proc", "/proc", False)]
        mounts += [(volumes[one["name"]], one["mountPath"], one.get("readOnly")) for one in self.container.get("volumeMounts", [])]
        for _, target, _ in mounts:
            (self.kubelet.etc.parent if target.startswith("/etc/") else root).joinpath(target[1:]).mkdir(parents=True, exist_ok=True)
        steps = [["mount", "--bind", "-o", "ro", root, root]]
        steps += [["mount", "--bind", "-o", "ro" if is_fixed else "rw", source, f"{root}{target}"] for source, target, is_fixed in mounts]
        variables = {one["name"]: self.variable(one, objects) for one in self.container["env"]}
        words = [re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], word) for word in self.container["command"] + self.container["args"]]
        user = "{runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        environment = [f"{name}={value}" for name, value in {"PATH": "/usr/local/bin:/usr/bin", **variables}.items()]
        steps.append(["exec", "chroot", f"--userspec={user}", root, "/usr/bin/env", "-i", *environment, *words])
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        with open(self.folder / "log", "a") as log:
            self.process = subprocess.Popen(["ip", "netns", "exec", self.network, "sh", "-c", script], stdout=log, stderr=log)
        self.ended_at = None

    def passes_probe(self) -> bool:
        probe = self.container.get("readinessProbe", {}).get("httpGet")
        if not probe:
            return True
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == probe["port"])
        with contextlib.suppress(OSError), self.kubelet.opener.open(f"http://{self.address}:{port}{probe['path']}", timeout=2):
            return True
        return False

    def report(self, phase: str, is_ready: bool) -> None:
        if self.status != (phase, is_ready):
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]
            status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": conditions}
            if self.api.call("PATCH", f"pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": status}).ok:
                self.status = (phase, is_ready)

    def run(self, objects: Objects) -> None:
        volumes = {one["name"]: self.volume(one, objects) for one in self.spec.get("volumes", [])}
        if not self.process or (self.ended_at and time.monotonic() > self.ended_at + RESTART_SECONDS):
            self.start(volumes, objects)
        if self.process.poll() is None:
            self.report("Running", self.passes_probe())
        elif self.spec["restartPolicy"] == "Never":
            self.report("Failed" if self.process.returncode else "Succeeded", False)
        elif not self.ended_at:
            self.ended_at = time.monotonic()
            self.kubelet.faults.append(f"{self.name} ended with {self.process.returncode}")
            self.report("Running", False)

    def stop(self) -> None:
        self.deleted_at = self.deleted_at or time.monotonic()
        waited = time.monotonic() - self.deleted_at
        if self.process.poll() is not None:
            if self.process.returncode:
                self.kubelet.faults.append(f"{self.name} stopped with {self.process.returncode}")
            self.api.call("DELETE", f"pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
        elif waited > self.spec["terminationGracePeriodSeconds"]:
            self.process.kill()
        elif not self.was_terminated and waited >= self.container["lifecycle"]["preStop"]["sleep"]["seconds"]:
            self.was_terminated = True
            self.process.terminate()

    def remove(self) -> None:
        self.process.kill()
        self.process.wait()
        ip(f"link delete {self.network}")
        ip(f"netns delete {self.network}")


class Kubelet:
    """`faults` lists the servers that ended unasked, or not with 0."""

    def __init__(self, api: ControlPlane, folder: pathlib.Path, binaries: pathlib.Path) -> None:
        self.api, self.folder, self.binaries, self.etc = api, folder, binaries, folder / "etc"
        self.pods, self.faults, self.numbers, self.endpoints = {}, [], itertools.count(10), []
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        self.etc.mkdir(parents=True)
        (self.etc / "nsswitch.conf").write_text("hosts: files\n")
        api.call("POST", "/api/v1/nodes", {"metadata": {"name": MACHINE}}).raise_for_status()

    def run(self) -> None:
        while True:
            self.write_hosts()
            self.tend_pods()
            time.sleep(ROUND_SECONDS)

    def write_hosts(self) -> None:
        self.endpoints = self.api.endpoints()
        lines = [f"{address} {host}.{service}.{NAMESPACE}.svc.cluster.local\n" for service, host, address in self.endpoints if host]
        write_if_changed(self.etc / "hosts", "".join(lines).encode())

    def tend_pods(self) -> None:
        described = {pod["metadata"]["uid"]: pod for pod in self.api.items("pods").values()}
        objects = {kind: self.api.items(kind) for kind in ["persistentvolumeclaims", "configmaps"]}
        # Helm's records of its releases are large.
        objects["secrets"] = self.api.items("secrets?labelSelector=owner!=helm")
        for uid in self.pods.keys() - described.keys():
            self.pods.pop(uid).remove()
        for uid, description in described.items():
            is_deleted = "deletionTimestamp" in description["metadata"]
            if uid not in self.pods and not is_deleted and self.schedule(description, objects):
                self.pods[uid] = Pod(self, description, next(self.numbers))
            if uid in self.pods and is_deleted:
                self.pods[uid].stop()
            elif uid in self.pods:
                self.pods[uid].run(objects)

    def schedule(self, description: Object, objects: Objects) -> bool:
        """Binds a pod to the machine, once all that it mounts is there."""
        kinds = {"persistentVolumeClaim": "claimName", "secret": "secretName", "configMap": "name"}
        for volume, (kind, field) in itertools.product(description["spec"].get("volumes", []), kinds.items()):
            if kind in volume:
                found = objects[f"{kind.lower()}s"].get(volume[kind][field])
                if not found or "deletionTimestamp" in found["metadata"]:
                    return False
        name = description["metadata"]["name"]
        return self.api.call("POST", f"pods/{name}/binding", {"metadata": {"name": name}, "target": {"name": MACHINE}}).ok
