"""The chart passes helm lint, and a real API server accepts its installation and upgrades. No pod runs."""

from container_network import run
from control_plane import CORE, NAMESPACE, api, helm, start_control_plane
from node import eventually
from runner import run_tests, test

VARIANTS = [
    {},
    {
        "backup": {"url": "s3://b/p"},
        "config": {"s3": {"path_style": True}},
        "serviceAccount": {"annotations": {"a": "b"}},
    },
    {"redis": {"mode": "primary"}, "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}}},
    {"external": {"enabled": True, "type": "NodePort"}, "spread": {"rackFromNode": True, "zones": "DoNotSchedule"}},
    {
        "external": {"enabled": True, "host": "n{ordinal}.example.com", "loadBalancerSourceRanges": ["10.0.0.0/8"]},
        "tls": {"existingSecret": "tls", "plaintext": False},
        "backup": {"url": "s3://b/p"},
        "auth": {"existingSecret": "passwords"},
        "definitions": {"existingSecret": "definitions"},
        "serviceMonitor": {"enabled": True},
        "image": {"pullSecrets": [{"name": "registry"}]},
        "extraEnv": [{"name": "GOMSG_DIAG_FORMAT", "value": "json"}],
        "podLabels": {"team": "a"},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"operator": "Exists"}],
    },
]
INVALID = [
    ({"backup": {"url": "/backup"}}, "s3://"),
    ({"replicas": 2}, "tolerate no failure"),
    ({"replicaCount": 3}, "replicaCount"),
    ({"redis": {"mode": "sentinel"}}, "primary"),
    ({"tls": {"plaintext": False}}, "needs tls.existingSecret"),
    ({"external": {"enabled": True}}, "must contain {ordinal}"),
    ({"shutdown": {"gracePeriodSeconds": 60}}, "must be at least"),
]


def error_of(*argv, values):
    try:
        helm(*argv, values=values)
    except AssertionError as error:
        return str(error)
    return ""


@test
def every_variant_passes_lint_and_installs():
    for values in VARIANTS:
        helm("lint", "--strict", values=values)
        helm("upgrade", "--install", "variants", values=values)
    eventually(lambda: len(api(CORE + "pods")["items"]) == 3, 60, 1, retry=OSError)  # the restricted policy admits them
    run("helm", "uninstall", "variants")


@test
def a_backup_is_scheduled_for_a_pod_that_serves_no_clients():
    helm("install", "b-gomsg", values={"replicas": 0, "backup": {"url": "s3://b/p", "keep": 3}})
    cronjob = api("/apis/batch/v1/namespaces/%s/cronjobs/b-gomsg-backup" % NAMESPACE)
    pod = cronjob["spec"]["jobTemplate"]["spec"]["template"]
    assert pod["spec"]["containers"][0]["args"][-3:] == ["backup", "s3://b/p", "--keep=3"]
    assert not api(CORE + "services/b-gomsg")["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
    run("helm", "uninstall", "b-gomsg")


@test
def invalid_values_are_explained():
    for values, expected in INVALID:
        assert expected in error_of("template", values=values), values


@test
def scaling_keeps_the_secrets_and_the_pod_template():
    def state():
        statefulset = api("/apis/apps/v1/namespaces/%s/statefulsets/gomsg" % NAMESPACE)
        return api(CORE + "secrets/gomsg")["data"], statefulset["spec"]["template"]

    helm("install", "gomsg", values={})
    before = state()
    probe = before[1]["spec"]["containers"][0]["livenessProbe"]
    assert probe["periodSeconds"] * probe["failureThreshold"] + probe["terminationGracePeriodSeconds"] <= 90, probe
    helm("upgrade", "gomsg", values={"replicas": 5})
    assert state() == before
    assert "cannot scale down" in error_of("upgrade", "gomsg", values={"replicas": 1})


if __name__ == "__main__":
    start_control_plane()
    run_tests()
