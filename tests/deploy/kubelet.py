"""Stands in for the scheduler, the kubelet, kube-proxy and the cluster DNS.

It takes commands, environment, mounts, probes and hooks from the pods that the StatefulSet controller creates.
"""

import base64
import functools
import itertools
import os
import random
import re
import time
import traceback
import urllib.request

from container_network import ADDRESSES, GATEWAY, WORK, Dns, PublishedPort, background, run
from container_runtime import Container, image_layer, volume
from control_plane import CORE, NAMESPACE, PORT, ApiError, api

DOMAIN = NAMESPACE + ".svc.cluster.local"
ZONES = ["zone-a", "zone-b", "zone-c"]


def secret_data(name):
    return {key: base64.b64decode(value).decode() for key, value in api(CORE + "secrets/" + name)["data"].items()}


class Pod:
    def __init__(self, manifest, address):
        self.metadata, self.spec, self.address = manifest["metadata"], manifest["spec"], address
        self.name = self.metadata["name"]
        (self.definition,) = self.spec["containers"]
        self.node = ZONES[int(self.name.rsplit("-", 1)[1]) % len(ZONES)]
        self.container = None
        self.ready = self.deleted = self.killed = self.gone = False

    def port(self, name):
        return next(p["containerPort"] for p in self.definition["ports"] if name in (p["name"], p["containerPort"]))

    def value_from(self, source):
        if key := source.get("configMapKeyRef"):
            return api(CORE + "configmaps/" + key["name"])["data"][key["key"]]
        path = source["fieldRef"]["fieldPath"]
        if label := re.fullmatch(r"metadata.labels\['(.*)'\]", path):
            return self.metadata["labels"].get(label[1], "")
        return {"status.hostIP": GATEWAY, "spec.nodeName": self.node}.get(path) or self.metadata[path.split(".")[1]]

    def command_and_environment(self, definition):
        env = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": str(PORT)}
        expand = functools.partial(re.sub, r"\$\((\w+)\)", lambda match: env[match[1]])
        for entry in definition["env"]:
            env[entry["name"]] = expand(entry["value"]) if "value" in entry else self.value_from(entry["valueFrom"])
        return list(map(expand, definition["command"] + definition["args"])), env

    def files_of(self, source):
        if "configMap" in source:
            return api(CORE + "configmaps/" + source["configMap"]["name"])["data"]
        if "secret" in source:
            return secret_data(source["secret"]["secretName"])
        token = api(CORE + "serviceaccounts/%s/token" % self.spec["serviceAccountName"], "POST", {"spec": {}})
        return {"token": token["status"]["token"], **api(CORE + "configmaps/kube-root-ca.crt")["data"]}

    def write_volume(self, source):
        """Uses the kubelet's layout: each file is a link through ..data, which is replaced atomically."""
        if claim := source.get("persistentVolumeClaim"):
            return volume(claim["claimName"])
        path = WORK / "pods" / self.metadata["uid"] / source["name"]
        if "emptyDir" in source:
            path.mkdir(parents=True, exist_ok=True)
            path.chmod(0o777)
            return path
        version = path / ("..%d" % time.time_ns())
        version.mkdir(parents=True)
        for name, text in self.files_of(source).items():
            (version / name).write_text(text)
            (version / name).chmod(source.get("secret", {}).get("defaultMode", 0o644))
            os.chown(version / name, 0, self.spec["securityContext"]["fsGroup"])
            if not (path / name).is_symlink():
                (path / name).symlink_to("..data/" + name)
        (path / "..new").symlink_to(version.name)
        (path / "..new").rename(path / "..data")
        return path

    def sync_volumes(self):
        return {source["name"]: self.write_volume(source) for source in self.spec["volumes"]}

    def start_container(self, definition):
        paths = self.sync_volumes()
        mounts = [(paths[m["name"]], m["mountPath"], not m.get("readOnly")) for m in definition["volumeMounts"]]
        names = [self.name, "%s.%s.%s" % (self.name, self.spec["subdomain"], DOMAIN)]
        user = self.spec["securityContext"]["runAsUser"]
        read_only = definition["securityContext"]["readOnlyRootFilesystem"]
        return Container(names, self.address, *self.command_and_environment(definition), mounts, user, read_only)

    def set_ready(self, ready):
        self.ready = ready
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
        api(CORE + "pods/%s/status" % self.name, "PATCH", {"status": {"phase": "Running", "conditions": [condition]}})

    def passes(self, probe):
        url = "http://%s:%d%s" % (self.address, self.port(probe["httpGet"]["port"]), probe["httpGet"]["path"])
        try:
            with urllib.request.urlopen(url, timeout=probe["timeoutSeconds"]):
                return True
        except OSError:
            return False

    def probe_until_deleted(self):
        due, failures = {"startupProbe": 0}, {}
        while not self.deleted and not self.killed:
            assert self.container.is_running() or self.killed, "%s exited by itself" % self.name
            for kind in [kind for kind in due if due[kind] <= time.monotonic()]:
                probe = self.definition[kind]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                failures[kind] = 0 if self.passes(probe) else failures.get(kind, 0) + 1
                passed, failed = failures[kind] == 0, failures[kind] >= probe["failureThreshold"]
                assert not failed or kind == "readinessProbe", "%s failed its %s" % (self.name, kind)
                if kind == "startupProbe" and passed:
                    due = {"readinessProbe": 0, "livenessProbe": 0}
                elif kind == "readinessProbe" and (failed if self.ready else passed):
                    self.set_ready(passed)
            time.sleep(0.2)
        self.ready = False

    def terminate(self):
        grace = self.spec["terminationGracePeriodSeconds"]
        self.container.exec(*self.definition["lifecycle"]["preStop"]["exec"]["command"], timeout=grace)
        status = self.container.stop(grace)
        assert status == 0, "%s stopped with status %d" % (self.name, status)

    def kill(self, silently=False):
        """The pod stays down until it is deleted. `silently`: its peers get no TCP reset."""
        self.killed = True
        if silently:
            self.container.disconnect()
        self.container.stop(0)

    def delete(self):
        api(CORE + "pods/" + self.name, "DELETE")

    def run(self):
        binding = {"metadata": {"name": self.name}, "target": {"name": self.node}}
        api(CORE + "pods/%s/binding" % self.name, "POST", binding)
        for definition in self.spec.get("initContainers", []):
            container = self.start_container(definition)
            container.process.wait(120)
            assert container.stop(0) == 0, "%s: the init container %s failed" % (self.name, definition["name"])
        self.container = self.start_container(self.definition)
        self.set_ready(False)
        self.probe_until_deleted()
        while not self.deleted:
            time.sleep(0.2)
        if not self.killed:
            self.terminate()
        self.gone = True
        api(CORE + "pods/" + self.name, "DELETE", {"gracePeriodSeconds": 0})


class Kubelet:
    def __init__(self):
        self.dns = Dns("search %s svc.cluster.local cluster.local\noptions ndots:5\n" % DOMAIN)
        self.all_pods, self.published, self.services = {}, {}, {}
        self.next_address = {}  # by pod name; other pods get an unused address
        self.addresses = itertools.cycle(ADDRESSES)
        self.errors = []
        image_layer()
        run("ip", "route", "add", "local", "10.97.0.0/24", "dev", "lo")
        for zone in ZONES:
            api("/api/v1/nodes", "POST", {"metadata": {"name": zone, "labels": {"topology.kubernetes.io/zone": zone}}})
        background(self.record_errors, self.sync_forever)

    def record_errors(self, function):
        try:
            function()
        except Exception:
            self.errors.append(traceback.format_exc())

    def pods(self):
        return sorted((p for p in list(self.all_pods.values()) if not p.gone), key=lambda p: p.name)

    def sync_pod(self, manifest):
        name, uid = manifest["metadata"]["name"], manifest["metadata"]["uid"]
        used = {p.address for p in self.pods()}
        if uid in self.all_pods:
            self.all_pods[uid].deleted = "deletionTimestamp" in manifest["metadata"]
        elif self.next_address.get(name) not in used:
            used |= set(self.next_address.values())
            address = self.next_address.pop(name, None) or next(a for a in self.addresses if a not in used)
            self.all_pods[uid] = Pod(manifest, address)
            background(self.record_errors, self.all_pods[uid].run)

    def endpoints(self, service):
        pods = [p for p in self.pods() if service["selector"].items() <= p.metadata["labels"].items()]
        return [p for p in pods if p.ready or service.get("publishNotReadyAddresses")]

    def choose_endpoint(self, address):
        service, port = self.services[address]
        if not (pods := self.endpoints(service)):
            raise ApiError(503, "no endpoints")
        pod = random.choice(pods)
        return pod.address, pod.port(port["targetPort"])

    def sync_service(self, manifest):
        """Yields its DNS records."""
        name, service = manifest["metadata"]["name"], manifest["spec"]
        if service["clusterIP"] == "None":
            for pod in self.endpoints(service):
                yield pod.address, "%s.%s" % (name, DOMAIN)
                yield pod.address, "%s.%s.%s" % (pod.name, name, DOMAIN)
            return
        yield service["clusterIP"], "%s.%s" % (name, DOMAIN)
        for port in service["ports"]:
            address = (GATEWAY, port["nodePort"]) if "nodePort" in port else (service["clusterIP"], port["port"])
            self.services[address] = service, port
            if address not in self.published:
                self.published[address] = PublishedPort(address, functools.partial(self.choose_endpoint, address))

    def sync_forever(self):
        while True:
            for manifest in api(CORE + "pods")["items"]:
                self.sync_pod(manifest)
            self.dns.publish([r for manifest in api(CORE + "services")["items"] for r in self.sync_service(manifest)])
            time.sleep(0.5)
