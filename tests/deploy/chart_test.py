"""The chart's pods run with their rendered commands, hooks and probes, and serve real clients."""

import base64
import json
import ssl
import urllib.request

import redis
from client_load import Endpoints, Load, check_clients
from container_network import GATEWAY, WORK, run
from container_runtime import volume
from control_plane import CORE, NAMESPACE, ApiError, api, start_control_plane
from helm_release import TEST_VALUES, Release, ctl
from kubelet import DOMAIN, ZONES, Kubelet
from runner import run_tests, test


def evict(pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}}
    try:
        return api(CORE + "pods/%s/eviction" % pod.name, "POST", eviction)["code"]
    except ApiError as error:
        return error.errno


@test
def only_a_scale_down_removes_nodes():
    # With four nodes, the cluster would accept a mistaken decommission.
    with Release(KUBELET, "gomsg", replicas=4) as release:
        release.settle()
        members = release.node_ids()
        with Load(release.endpoints()):
            first, *_, last = release.pods()
            release.wait_until(lambda: evict(last) == 201)
            assert evict(first) == 429, "the disruption budget allows one"
            release.wait_until(lambda: last.gone)
            assert "draining this node" in (WORK / "gomsg-3.log").read_text()
            for change in ({"podAnnotations": {"rolling": "update"}}, {"replicas": 0}, {"replicas": 4}):
                release.settle()
                release.upgrade(**change)
            release.settle()
            release.uninstall()
            release.upgrade()
            release.settle()
            assert release.node_ids() == members
            for replicas in (3, 4):
                release.upgrade(replicas=replicas)
                release.settle()
            assert release.node_ids() == {**members, "gomsg-3": 5}
            release.wait_until(lambda: not (volume("data-gomsg-3") / "data.removed").exists())


@test
def the_autoscaler_removes_a_pod_without_loss():
    autoscaling = {"enabled": True, "scaleDown": True}
    with Release(KUBELET, "gomsg-auto", replicas=4, autoscaling=autoscaling) as release:
        release.settle()
        with Load(release.endpoints()):
            # Helm keeps four pods. Without metrics, the autoscaler acts only on a size outside its bounds.
            release.upgrade(replicas=3, autoscaling={**autoscaling, "maxReplicas": 3})
            release.settle()
        assert sorted(release.node_ids()) == ["gomsg-auto-%d" % i for i in range(3)]
        assert "SuccessfulRescale" in [event["reason"] for event in api(CORE + "events")["items"]]


@test
def one_pod_grows_to_three_with_external_access():
    external = {"enabled": True, "type": "NodePort", "advertiseRedis": True}
    with Release(KUBELET, "gomsg-grow", replicas=1, external=external, spread={"rackFromNode": True}) as release:
        release.settle()
        with Load(Endpoints(GATEWAY, release.password("app"), 30099, 30199, 30299, sharded=True)):
            release.upgrade(replicas=3)
            release.settle()
        nodes = sorted(ctl(release.pods()[0], "cluster", "nodes"), key=lambda n: n["name"])
        assert [n["rack"] for n in nodes] == ZONES, nodes
        assert [n["resp"] for n in nodes] == ["%s:%d" % (GATEWAY, 30100 + i) for i in range(3)], nodes


def issue_certificate(name):
    """Returns the TLS Secret of a release, with the names that the manual requires."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90"
    if not (WORK / "ca.crt").exists():
        authority = " -subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=critical,keyCertSign"
        run(*(request + authority).split(), cwd=WORK)
    headless = "%s-headless.%s" % (name, DOMAIN)
    request += " -subj /CN=node -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt"
    request += " -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth"
    request += f" -addext subjectAltName=DNS:{name}.{DOMAIN},DNS:{headless},DNS:*.{headless},IP:{GATEWAY}"
    run(*request.split(), cwd=WORK)
    files = {file: (WORK / file).read_text() for file in ("ca.crt", "tls.crt", "tls.key")}
    return {"metadata": {"name": "certificate"}, "stringData": files}


def https_get(url, user, password):
    login = base64.b64encode(("%s:%s" % (user, password)).encode()).decode()
    request = urllib.request.Request(url, headers={"Authorization": "Basic " + login})
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile=WORK / "ca.crt")) as response:
        return response.read().decode()


def check_service_monitor(release):
    monitor = api("/apis/monitoring.coreos.com/v1/namespaces/%s/servicemonitors/%s" % (NAMESPACE, release.name))
    (scrape,) = monitor["spec"]["endpoints"]
    port = release.pods()[0].port(scrape["port"])
    url = "https://%s:%d%s" % (scrape["tlsConfig"]["serverName"], port, scrape["path"])
    assert "gomsg_bus_up" in https_get(url, "metrics", release.password("metrics"))


def check_certificate_renewal(release):
    renewed, pod = issue_certificate(release.name), release.pods()[0]
    api(CORE + "secrets/certificate", "PUT", renewed)
    pod.sync_volumes()
    release.wait_until(lambda: ssl.get_server_certificate((pod.address, 6380)) == renewed["stringData"]["tls.crt"])


@test
def primary_mode_with_tls_definitions_and_metrics():
    api(CORE + "secrets", "POST", issue_certificate("gomsg-tls"))
    files = {"rabbitmq.json": json.dumps({"vhosts": [{"name": "declared"}]})}
    api(CORE + "secrets", "POST", {"metadata": {"name": "declared"}, "stringData": files})
    values = {
        "redis": {"mode": "primary"},
        "tls": {"existingSecret": "certificate", "plaintext": False},
        "definitions": {**TEST_VALUES["definitions"], "existingSecret": "declared"},
        "serviceMonitor": {"enabled": True},
        "external": {"enabled": True, "type": "NodePort"},
    }
    with Release(KUBELET, "gomsg-tls", **values) as release:
        release.settle()
        password, ca = release.password("app"), str(WORK / "ca.crt")
        check_clients(Endpoints(release.host, password, 6380, 9093, 5671, ca=ca))
        check_clients(Endpoints(GATEWAY, password, 30099, 30199, 30299, ca=ca))
        tls = {"ssl": True, "ssl_ca_certs": ca}
        sentinel = redis.Sentinel([(release.host, 26380)], sentinel_kwargs=tls)
        assert sentinel.master_for("mymaster", username="app", password=password, **tls).set("key", 1)
        assert "declared" in https_get("https://%s:15671/api/vhosts" % release.host, "admin", release.password("admin"))
        for port in ("6379", "9092", "5672", "26379"):
            assert ctl(release.pods()[0], "check", "listener", port)[0]["state"] == "failed", port
        check_service_monitor(release)
        check_certificate_renewal(release)


if __name__ == "__main__":
    start_control_plane()
    KUBELET = Kubelet()
    run_tests()
