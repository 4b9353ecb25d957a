"""An installed release of the chart, whose pods the test's kubelet runs."""

import json
import shutil

from client_load import Endpoints
from container_network import WORK, run
from control_plane import NAMESPACE, api, helm
from kubelet import DOMAIN, secret_data
from node import eventually

CLUSTER = {"total_partitions": 8, "replace_after": "10s"}
TEST_VALUES = {
    "config": {"node": {"threads": 1}, "cluster": CLUSTER},
    "shutdown": {"delaySeconds": 1},
    "definitions": {"topics": [{"name": "load", "partitions": 6}]},
}


def ctl(pod, *words):
    return json.loads(pod.container.exec("gomsgctl", "--json", *words).stdout)


class Release:
    def __init__(self, kubelet, name, **values):
        self.kubelet, self.name, self.values = kubelet, name, {**TEST_VALUES, "replicas": 3, **values}
        self.pods = kubelet.pods
        self.host = "%s.%s" % (name, DOMAIN)
        self.statefulset = "/apis/apps/v1/namespaces/%s/statefulsets/%s" % (NAMESPACE, name)

    def __enter__(self):
        self.upgrade()
        return self

    def __exit__(self, *error):
        if error[0] is not None:
            for pod in self.pods():
                print(pod.name, pod.address, pod.container.exec("gomsgctl", "cluster", "nodes").stdout, sep="\n")
            for pod in self.pods():
                pod.kill()
        self.uninstall()
        if error[0] is None:
            shutil.rmtree(WORK / "volumes")

    def upgrade(self, **changes):
        self.values.update(changes)
        helm("upgrade", "--install", self.name, values=self.values)

    def uninstall(self):
        run("helm", "uninstall", self.name)
        self.wait_until(lambda: not self.pods())

    def scale(self, replicas):
        """As kubectl scale does."""
        self.values["replicas"] = replicas
        api(self.statefulset + "/scale", "PATCH", {"spec": {"replicas": replicas}})

    def wait_until(self, condition):
        eventually(lambda: self.kubelet.errors or condition(), 180, 0.5, retry=(AssertionError, OSError))
        assert not self.kubelet.errors, "\n".join(self.kubelet.errors)

    def is_settled(self):
        """All pods are current, ready and undrained, and they are the only members of one healthy cluster."""
        pods, statefulset = self.pods(), api(self.statefulset)
        assert statefulset["status"].get("observedGeneration") == statefulset["metadata"]["generation"]
        assert [p.ready for p in pods] == [True] * self.values["replicas"], [(p.name, p.ready) for p in pods]
        for pod in pods:
            assert pod.metadata["labels"]["controller-revision-hash"] == statefulset["status"]["updateRevision"]
            health = ctl(pod, "cluster", "health")
            assert health["healthy"] and health["nodes"] == len(pods), (pod.name, health)
        nodes = ctl(pods[0], "cluster", "nodes") if pods else []
        assert sorted((n["name"], n["state"]) for n in nodes) == [(p.name, "active") for p in pods], nodes
        return True

    def settle(self):
        self.wait_until(self.is_settled)

    def node_ids(self):
        return {n["name"]: n["node"] for n in ctl(self.pods()[0], "cluster", "nodes")}

    def password(self, user):
        return secret_data(self.name)[user + "-password"]

    def endpoints(self):
        sharded = self.values.get("redis", {}).get("mode") != "primary"
        return Endpoints(self.host, self.password("app"), sharded=sharded)
