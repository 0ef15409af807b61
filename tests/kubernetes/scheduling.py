"""Where Kubernetes' own scheduler puts the pods of the chart. Its machines are only objects of the API."""

import pathlib

import yaml
from control_plane import ControlPlane, Object, until

PODS = "/api/v1/namespaces/default/pods"
MACHINES = ["empty", "busy-1", "busy-2"]


def check_replicas_get_machines_of_their_own(api: ControlPlane, chart: pathlib.Path) -> None:
    """The machines have no zones, and two are a quarter full."""

    def add_pod(name: str, pod: Object) -> None:
        metadata = {"name": name, "labels": pod.get("metadata", {}).get("labels")}
        api.call("POST", PODS, {"metadata": metadata, "spec": pod["spec"]}).raise_for_status()

    until("the namespace has its account", lambda: api.items("/api/v1/namespaces/default/serviceaccounts"))
    for name in MACHINES:
        room = {"cpu": "32", "memory": "128Gi", "pods": "100"}
        machine = {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}, "status": {"capacity": room}}
        api.call("POST", "/api/v1/nodes", machine).raise_for_status()
        api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}}).raise_for_status()
    for name in MACHINES[1:]:
        other = {"name": "other", "image": "other", "resources": {"requests": {"cpu": "8", "memory": "32Gi"}}}
        add_pod(name, {"spec": {"nodeName": name, "containers": [other]}})
    manifests = yaml.safe_load_all(api.run("helm", "template", "placed", chart))
    (pod,) = [one["spec"]["template"] for one in manifests if one["kind"] == "StatefulSet"]
    pod["spec"]["volumes"].append({"name": "data", "emptyDir": {}})
    scheduler = api.spawn("kube-scheduler --kubeconfig config --leader-elect=false --secure-port 0")
    chosen = []
    for name in "abc":
        add_pod(name, pod)
        chosen.append(until("a pod has a machine", lambda name=name: api.items(PODS)[name]["spec"].get("nodeName")))
    scheduler.kill()
    api.call("DELETE", f"{PODS}?gracePeriodSeconds=0").raise_for_status()
    api.call("DELETE", "/api/v1/nodes").raise_for_status()
    assert sorted(chosen) == sorted(MACHINES), chosen
