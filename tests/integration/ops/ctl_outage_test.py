"""What gomsgctl and the management API's health checks say when nodes or disks are lost."""

import json
import resource
import signal
import site
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import GOMSGCTL, api_user, ctl
from amqp_cluster import amqp, formed
from management import Api
from node import UNREACHABLE, Node, eventually
from runner import run_tests, test
from server_checks import DISK_FAILURE_ERRORS, expect_errors
from wire import Resp, RespError

CRITICAL = "/health/checks/node-is-quorum-critical"


def api_of(node):
    return Api(node.ports["http"], "rig", "rig", node.host)


@test("slow", "faults")
def a_node_is_needed_for_its_vote():
    with formed(cluster_total_partitions=3, cluster_min_insync=1) as cluster:
        first, _, third = cluster.living()
        eventually(lambda: ctl(first, "check", "quorum-critical"), retry=UNREACHABLE)
        third.kill()
        eventually(lambda: "is down" in ctl(first, "why", "nodes"), retry=UNREACHABLE)
        ctl(first, "check", "quorum-critical", code=1)
        eventually(lambda: "too few voters" in api_of(first).get(CRITICAL, 503)["reason"])


@test("slow", "faults")
def the_last_node_does_not_say_that_all_is_well():
    with formed(cluster_total_partitions=3) as cluster:
        first, *others = cluster.living()
        eventually(lambda: api_of(first).ask("GET", CRITICAL)[0] == 200)
        amqp(first).declare("q")
        for node in others:
            node.kill()
        api_of(first).get(CRITICAL, 503)
        eventually(
            lambda: {p["health"] for p in first.ctl("cluster", "partitions")} == {"unknown: no majority"},
            retry=UNREACHABLE,
        )
        api_of(first).get(CRITICAL, 503)
        missed = {n["name"] for n in first.ctl("cluster", "nodes") if "no connection" in n["notes"]}
        assert missed == {n.name for n in others}, missed
        assert sorted(n["running"] for n in api_of(first).get("/nodes")) == [False, False, True]
        assert api_of(first).get("/queues/%2F/q")["state"] == "minority"
        api_of(first).get("/queues", 503)
        said = subprocess.run([GOMSGCTL, "-d", first.data, "connections"], capture_output=True, check=True)
        assert said.stderr.count(b"may be missing") == 2, said


@test("faults")
def a_queue_without_a_leader_says_so():
    with formed(cluster_total_partitions=3, cluster_replication_factor=1, cluster_min_insync=1) as cluster:
        first, _, third = cluster.living()
        client = amqp(first)
        for i in range(12):
            client.declare(f"q{i}")
        third.kill()
        eventually(lambda: "has no leader" in ctl(first, "queues"), every=0.2, retry=UNREACHABLE)


@test
def a_failed_sync_is_an_alarm():
    expect_errors(*DISK_FAILURE_ERRORS)
    with Node() as node:
        node.start(env={"GOMSG_FAILPOINT": "sync:8:eio"})
        api, client = api_user(node, "ada", "management"), Resp(node.ports["resp"])
        ctl(node, "config", "set", "log.fsync", "always")
        try:
            while client.call("SET", "k", "v") == b"OK":
                pass
        except (RespError, OSError, EOFError):
            pass
        eventually(lambda: node.metric("gomsg_log_sync_failed") == 1)
        for check in ("alarms", "local-alarms"):
            assert [a["resource"] for a in api.get("/health/checks/" + check, 503)["alarms"]] == ["disk"]
        ctl(node, "check", "ready", code=1)
        ctl(node, "check", "alive")
        assert "sync" in Api(node.ports["http"], "guest", "guest").get("/aliveness-test/%2F", 503)["reason"]
        node.kill()


@test
def a_wrong_password_is_not_waited_out():
    with Node().start() as node:
        api_user(node, "ada", "management")
        login = "-s", f"127.0.0.1:{node.ports['resp']}", "-u", "ada", "--password-file", "-", "--timeout", "600"
        said = ctl(None, *login, "cluster", "health", "--wait", stdin="mistyped", code=1, timeout=60)
        assert said.count("invalid username-password") == 1, said


@test
def an_export_without_room_leaves_the_one_before():
    with Node().start() as node:
        file = Path(node.root, "definitions.json")
        file.write_text("x" * 10000)
        ctl(node, "definitions", "export", str(file))
        before = file.read_text()
        assert json.loads(before)["users"]

        def without_room():
            signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
            resource.setrlimit(resource.RLIMIT_FSIZE, (len(before), len(before)))

        ctl(node, "vhost", "add", "shop")
        ctl(node, "definitions", "export", str(file), code=1, preexec_fn=without_room)
        assert file.read_text() == before
        assert "shop" in ctl(node, "definitions", "export", "/dev/stdout")


@test
def a_saved_refusal_is_not_imported():
    with Node().start() as node:
        for text in ('{"error": "not_authorized", "reason": "Not_Authorized"}', '[{"name": "q"}]'):
            assert "instead of definitions" in ctl(node, "definitions", "import", "-", stdin=text, code=1)
        said = subprocess.run([GOMSGCTL, "-d", node.data, "policy", "list"], capture_output=True, check=True)
        assert said.stderr == b"gomsgctl: no policies\n"


if __name__ == "__main__":
    run_tests()
