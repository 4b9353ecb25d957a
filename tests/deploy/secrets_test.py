"""No render of the chart replaces the cluster secret or a password. These tests need only helm."""

import base64
import json
import re
import shutil
import site
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import TOP, run_tests, test

CHART = TOP / "conf/helm/gomsg"
# Replaces `lookup API KIND NAMESPACE NAME` with a search in the file objects.json of the chart.
LOOKUP = (
    re.compile(r'lookup "[^"]+" ("\w+") \S+ (\([^()]*\)|[^\s()]+)'),
    r'(get ($.Files.Get "objects.json" | fromJson) (print \1 "/" \2) | default dict)',
)
EMPTY_NAMESPACE = {"Secret/": {"kind": "SecretList", "items": []}}
VOLUME = {"PersistentVolumeClaim/data-gomsg-0": {"kind": "PersistentVolumeClaim"}}


def statefulset(secret):
    volumes = [{"name": "chart", "configMap": {}}, {"name": "secrets", "secret": {"secretName": secret}}]
    return {"StatefulSet/gomsg": {"spec": {"replicas": 3, "template": {"spec": {"volumes": volumes}}}}}


def render(values, objects=None):
    """Runs helm template. With `objects`, the chart sees them as those of an API server."""
    with tempfile.TemporaryDirectory() as directory:
        chart = shutil.copytree(CHART, Path(directory) / "gomsg")
        if objects is not None:
            (chart / "objects.json").write_text(json.dumps({**EMPTY_NAMESPACE, **objects}))
            for template in (chart / "templates").iterdir():
                template.write_text(LOOKUP[0].sub(LOOKUP[1], template.read_text()))
        argv = ["helm", "template", "gomsg", chart, "--values=-"]
        return subprocess.run(argv, input=json.dumps(values), capture_output=True, text=True, timeout=60)


def secret_of(values, objects):
    done = render(values, objects)
    assert done.returncode == 0, done.stderr
    (manifest,) = [m for m in done.stdout.split("\n---\n") if "\nkind: Secret\n" in m]
    return dict(re.findall(r'^  (\S+): "(.*)"$', manifest.split("\ndata:\n")[1], re.MULTILINE))


def assert_refused(objects, reason):
    done = render({}, objects)
    assert done.returncode != 0 and reason in done.stderr, done.stderr or "the chart was rendered"


@test
def a_render_without_an_api_server_generates_no_secret():
    assert_refused(None, "auth.existingSecret is required")
    values = {"auth": {"existingSecret": "own"}, "serviceMonitor": {"enabled": True}, "backup": {"url": "s3://b/p"}}
    first, second = render(values), render(values)
    assert first.returncode == 0, first.stderr
    assert first.stdout == second.stdout and "\nkind: Secret\n" not in first.stdout


@test
def each_installation_gets_its_own_values():
    first, second = secret_of({}, {}), secret_of({}, {})
    assert sorted(first) == ["admin-password", "app-password", "cluster-secret"]
    values = [*first.values(), *second.values()]
    assert len(set(values)) == 6 and {len(base64.b64decode(value)) for value in values} == {32}


@test
def an_upgrade_only_adds_keys():
    before = secret_of({}, {})
    values = {"auth": {"users": [{"name": "admin"}, {"name": "new"}]}, "serviceMonitor": {"enabled": True}}
    after = secret_of(values, {"Secret/gomsg": {"data": before}, **statefulset("gomsg"), **VOLUME})
    assert before.items() <= after.items()
    assert sorted(after.keys() - before.keys()) == ["metrics-password", "metrics-username", "new-password"]
    assert secret_of({}, {"Secret/gomsg": {"data": after}, **VOLUME}) == after, "an installation on kept volumes"


@test
def a_lost_secret_is_not_generated_again():
    assert_refused(statefulset("gomsg"), "restore the Secret")
    assert_refused(VOLUME, "restore the Secret")


@test
def an_upgrade_that_omits_the_existing_secret_fails():
    assert_refused(statefulset("own"), "the pods use the Secret own")
    assert_refused({"Secret/gomsg": {"data": secret_of({}, {})}, **statefulset("own")}, "the pods use the Secret own")


if __name__ == "__main__":
    run_tests()
