"""The chart passes helm lint, and a real API server accepts its installation and upgrades. No pod runs."""

import json
import shutil

from container_network import WORK, run
from control_plane import CHART, CORE, NAMESPACE, api, helm, start_control_plane
from node import eventually
from runner import run_tests, test

AUTOSCALING = {"enabled": True}
POD_METRIC = {"type": "Pods", "pods": {"metric": {"name": "m"}, "target": {"type": "AverageValue", "averageValue": 1}}}
VARIANTS = [
    {"autoscaling": {**AUTOSCALING, "scaleDown": True, "cpuPercent": 0, "metrics": [POD_METRIC]}},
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
    ({"autoscaling": AUTOSCALING, "replicas": 1}, "at least 3"),
    ({"autoscaling": AUTOSCALING, "config": {"cluster": {"replication_factor": 5}}}, "replication_factor (5)"),
    ({"autoscaling": AUTOSCALING, "replicas": 7}, "at least replicas"),
    ({"autoscaling": AUTOSCALING, "resources": None}, "needs resources.requests.cpu"),
    ({"autoscaling": {**AUTOSCALING, "cpuPercent": 0}}, "needs cpuPercent or metrics"),
    ({"autoscaling": {**AUTOSCALING, "periodSeconds": 1801}}, "periodSeconds"),
]
# Replaces common.sh. Each sleep is one step of 5,000 seconds, and the server exits once it is decommissioned.
HOOK_MOCKS = """
ordinal=3 step=0 scaled_down_marker=scaled-down drained_marker=drained
GOMSG_NODE_NAME=gomsg-3 GOMSG_DATA_DIR=. GOMSG_POD_NAMESPACE=test GOMSG_POD_SCALE_DOWN_SECONDS=86400
GOMSG_POD_QUORUM_WAIT_SECONDS=0 GOMSG_POD_STOP_DELAY_SECONDS=0
log() { :; }
node_id() { echo 4; }
kubernetes_get() { cat "$step.json"; }
timeout() { "${@:2}"; }
sleep() { ((step++, SECONDS += 5000, step < 20)) && [[ ! -e scaled-down ]] || exit 0; }
gomsgctl() { [[ $1 == check ]] || { ((step >= refusals)) && echo "$2 at step $step" >>actions; }; }
"""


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
        assert expected in error_of("template", "--set=auth.existingSecret=own", values=values), values


@test
def a_deleted_secret_stops_the_upgrade():
    helm("install", "s-gomsg", values={"replicas": 0})
    api(CORE + "secrets/s-gomsg", "DELETE")
    assert "restore the Secret" in error_of("upgrade", "s-gomsg", values={"replicas": 0})
    helm("upgrade", "s-gomsg", values={"replicas": 0, "auth": {"existingSecret": "own"}})
    assert "the pods use the Secret own" in error_of("upgrade", "s-gomsg", values={"replicas": 0})
    run("helm", "uninstall", "s-gomsg")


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


@test
def upgrades_keep_the_size_that_the_autoscaler_chose():
    path = "/apis/apps/v1/namespaces/%s/statefulsets/a-gomsg" % NAMESPACE
    autoscalers = "/apis/autoscaling/v2/namespaces/%s/horizontalpodautoscalers" % NAMESPACE

    def upgrade(**values):
        helm("upgrade", "--install", "a-gomsg", values=values)
        return api(path)["spec"]

    before = upgrade(replicas=4)
    assert not api(autoscalers)["items"]
    assert upgrade(autoscaling=AUTOSCALING) == before
    spec = api(autoscalers + "/a-gomsg")["spec"]
    assert (spec["minReplicas"], spec["behavior"]["scaleDown"]["selectPolicy"]) == (3, "Disabled")
    for rules in spec["behavior"].values():
        assert rules["policies"] == [{"type": "Pods", "value": 1, "periodSeconds": 1800}]

    # Without metrics, the real autoscaler acts only on a size outside its bounds.
    api(path + "/scale", "PATCH", {"spec": {"replicas": 7}})
    eventually(lambda: api(path)["spec"]["replicas"] == 6, 60, 1)
    spec = upgrade(autoscaling={**AUTOSCALING, "scaleDown": True}, external={"enabled": True, "type": "NodePort"})
    assert (spec["replicas"], spec["template"]["spec"]["terminationGracePeriodSeconds"]) == (6, 86400)
    assert api(CORE + "services/a-gomsg-external-5")
    assert "one at a time" in error_of("upgrade", "a-gomsg", values={"autoscaling": {**AUTOSCALING, "maxReplicas": 4}})
    assert "number of pods (6)" in error_of("upgrade", "a-gomsg", values={"replicas": 3})
    assert upgrade(replicas=6)["replicas"] == 6
    assert not api(autoscalers)["items"]
    assert "conflict" in error_of("upgrade", "a-gomsg", values={"replicas": 5})
    helm("upgrade", "--force-conflicts", "a-gomsg", values={"replicas": 5})
    assert api(path)["spec"]["replicas"] == 5
    run("helm", "uninstall", "a-gomsg")


def actions_of_hook(sizes, refusals=0):
    """Runs the fourth pod's preStop hook. `sizes` has the desired and the actual number of pods at each step."""
    directory = WORK / "hook"
    shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(CHART / "scripts", directory)
    (directory / "common.sh").write_text(HOOK_MOCKS + "refusals=%d\n" % refusals)
    (directory / "actions").touch()
    for step, (desired, actual) in enumerate(sizes + sizes[-1:] * 20):
        statefulset = {"spec": {"replicas": desired}, "status": {"replicas": actual}}
        (directory / ("%d.json" % step)).write_text(json.dumps(statefulset, indent=2))
    run("bash", "./pre-stop.sh", cwd=directory)
    return (directory / "actions").read_text().strip()


@test
def autoscaled_pods_leave_one_at_a_time():
    assert actions_of_hook([(3, 4)]) == "decommission at step 0"
    assert actions_of_hook([(3, 5), (3, 5), (None, None), (3, 4)]) == "decommission at step 3"
    assert actions_of_hook([(3, 5)]) == "decommission at step 9", "the previous pod is stuck"
    assert actions_of_hook([(3, 4)], refusals=12) == "decommission at step 12"
    assert actions_of_hook([(3, 5), (4, 5)]) == "drain at step 1"
    assert actions_of_hook([(3, 5), (0, 5)]) == ""


if __name__ == "__main__":
    start_control_plane()
    run_tests()
