"""Options from GOMSG_* variables, and timers that derive from other timers."""

import os
import re
import signal
import site
import subprocess
import tempfile
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl
from local_cluster import Cluster, healthy
from node import BUILD, Node, eventually
from runner import run_tests, test

SHIPPED = Path(__file__).resolve().parents[3] / "conf" / "gomsg.yaml"


def gomsgd(*args, code=0, **variables):
    env = dict(os.environ, **{"GOMSG_" + name: str(value) for name, value in variables.items()})
    done = subprocess.run([BUILD + "/gomsgd", *args], env=env, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code, done
    return done.stdout + done.stderr


def values(*args, **variables):
    return dict(re.findall(r"^  (\w+): (.*)", gomsgd("--print-config", *args, **variables), re.MULTILINE))


@test
def the_environment_ranks_between_file_and_command_line():
    got = values("-c", SHIPPED, "--node.rack=b", NODE_RACK="a", KV_MAXMEMORY="512Mi", NODE_THREADS="", AUDIT_FILE="/a")
    assert [got[name] for name in ("rack", "maxmemory", "threads", "file")] == ["b", "512MiB", "0", "/a"]
    assert "GOMSG_NODE_THREADS: node.threads must be" in gomsgd("--check-config", code=2, NODE_THREADS="x")


@test
def files_are_read_and_never_shown():
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "value")
        assert "no such file" in gomsgd("--check-config", code=2, CLUSTER_SECRET_FILE=path)
        path.write_bytes(b"\xef\xbb\xbfhunter2\r\n")
        assert values(AUDIT_FILE_FILE=path)["file"] == "hunter2"
        assert "hunter2" not in gomsgd("--check-config", code=2, NODE_THREADS_FILE=path)
        assert "only one" in gomsgd("--check-config", code=2, CLUSTER_SECRET_FILE=path, CLUSTER_SECRET="x")


@test
def mistakes_get_a_warning_and_service_links_do_not():
    said = gomsgd("--check-config", KV_MAXMEMROY="1", CLUSTER_SECRET="${HUNTER}", NODE_NAME="$(POD)")
    assert "did you mean GOMSG_KV_MAXMEMORY?" in said
    assert said.count("unexpanded") == 2
    assert "HUNTER" not in said
    links = dict.fromkeys(("PORT", "PORT_6379_TCP", "RESP_SENTINEL_PORT"), "tcp://127.0.0.1:6379")
    links.update(SERVICE_HOST="127.0.0.1", X_SERVICE_PORT_AMQP=1, PORT_1_TCP_PORT=1, NODE_NAME="/web/gomsg-node")
    assert gomsgd("--check-config", PASSWORD="x", **links) == gomsgd("--check-config")
    assert values(**links) == values()


@test
def a_reload_reads_files_again_and_gomsgctl_finds_the_node():
    with Node("--node.threads=1", "--cluster.total_partitions=1", env={"GOMSG_AMQP_CHANNEL_MAX": "77"}) as node:
        path = Path(node.root, "limit")
        path.write_text("1Gi\n")
        node.start(env={"GOMSG_KV_MAXMEMORY_FILE": str(path)})
        path.write_text("100mb\n")
        node.signal(signal.SIGHUP)
        eventually(lambda: "100MiB" in ctl(node, "config", "get", "kv.maxmemory"))
        env = dict(os.environ, GOMSG_NODE_DATA_DIR=node.data)
        shown = ctl(None, "--json", "config", "get", "amqp.channel_max", env=env)
        assert "77" in shown
        assert "environment GOMSG_AMQP_CHANNEL_MAX" in shown


@test
def timers_derive_from_those_that_are_set():
    names = ("health_check_interval", "lease", "failure_timeout")
    for given, expected in {
        "5s - 30s": "5s 20s 30s",
        "5s - -": "5s 20s 30s",
        "5s - 6s": "5s 5500ms 6s",
        "- 2s -": "100ms 2s 3s",
        "- - 300ms": "50ms 200ms 300ms",
        "- - 30s": "100ms 600ms 30s",
    }.items():
        args = [f"--cluster.{name}={value}" for name, value in zip(names, given.split()) if value != "-"]
        for got in values(*args), values("-c", SHIPPED, *args):
            assert [got[name] for name in names] == expected.split(), given
    assert values(CLUSTER_RAFT_HEARTBEAT="1s")["raft_election_timeout"] == "10s"
    assert "must be shorter" in gomsgd("--check-config", code=2, CLUSTER_LEASE="1s", CLUSTER_FAILURE_TIMEOUT="1s")


@test("slow", "faults")
def an_interval_above_the_stored_lease_does_not_fence_the_node():
    with Cluster(3) as c:
        healthy(c)
        member = c.members[2]
        member.stop()
        member.args.append("--cluster.health_check_interval=10s")
        member.start()
        healthy(c)
        time.sleep(4)  # longer than the stored failure timeout
        eventually(member.is_ready)
        assert "heartbeat interval is too long" in member.log()


run_tests()
