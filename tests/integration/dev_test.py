"""gomsgctl dev: a cluster on this machine comes up, is broken and mended, and goes; gomsgctl doctor sees what is wrong with it."""
import glob
import json
import os
import re
import shutil
import signal
import site
import socket
import subprocess
import tempfile
import urllib.request

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from node import BUILD, PATIENCE, CtlError, eventually, free_port
from runner import run_tests, test
from server_checks import check_dev_logs
from wire import Amqp

GOMSGCTL = os.path.join(BUILD, "gomsgctl")


class Dev:
    def __init__(self):
        self.dir = os.path.join(tempfile.mkdtemp(prefix="gomsg-dev-"), "cluster")

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        if kind is not None:
            for path in self.diags():
                print("---- %s\n%s" % (path, "".join(open(path).readlines()[-10:])))
        subprocess.run([GOMSGCTL, "dev", "down", "--delete", "--dir", self.dir], timeout=60 * PATIENCE, capture_output=True)
        shutil.rmtree(os.path.dirname(self.dir), ignore_errors=True)

    def diags(self):
        return [p for p in (os.path.join(self.dir, "n%d" % n, "gomsgd.log") for n in (1, 2, 3)) if os.path.exists(p)]

    def run(self, *args, code=0):
        r = subprocess.run([GOMSGCTL, "--json", "dev"] + [str(a) for a in args] + ["--dir", self.dir], capture_output=True, text=True,
                           timeout=90 * PATIENCE)
        assert r.returncode == code, (args, r)
        return r.stdout if code == 0 else r.stderr

    def states(self):
        return [row["state"] for row in json.loads(self.run("status"))]

    def ctl(self, node, *args):
        r = subprocess.run([GOMSGCTL, "-d", os.path.join(self.dir, "n%d" % node, "data"), "--json"] + list(args), capture_output=True, text=True,
                           timeout=60 * PATIENCE)
        if not r.stdout:
            raise CtlError(r.stderr)
        answer = json.loads(r.stdout)
        assert r.returncode == (0 if args != ("cluster", "health") or answer["healthy"] else 1), r
        return answer

    def is_alone(self):
        """No other cluster of this kind runs on the machine, so that this one needs no name."""
        files = set()
        for path in glob.glob("/proc/[0-9]*/cmdline"):
            try:
                with open(path) as f:
                    files |= set(re.findall("\0--config=(.*)/gomsg.yaml\0--node.name=n", f.read()))
            except OSError:
                pass
        return files == {os.path.realpath(self.dir)} and "GOMSG_DEV_DIR" not in os.environ

    def healthy(self, node=1):
        return self.ctl(node, "cluster", "health")["healthy"]


def serves(http):
    try:
        return urllib.request.urlopen("http://%s/readyz" % http, timeout=5).status == 200
    except OSError:
        return False


def queues_of_others_are_not_counted(dev, rows):
    """Who asks one node sees who leads a queue, never an empty one that is not empty."""
    c = Amqp(int(rows[0]["amqp"].rsplit(":", 1)[1]))
    c.confirm_select()
    for i in range(12):
        c.declare("queue%d" % i)
        c.publish("queue%d" % i, b"m")
        assert c.confirmed()[0]
    c.close()
    r = subprocess.run([GOMSGCTL, "-d", os.path.join(dev.dir, "n1", "data"), "--no-header", "queues", "--local"], capture_output=True, text=True,
                       timeout=60 * PATIENCE)
    lines = [line.split() for line in r.stdout.splitlines()]
    assert len(lines) == 12, r
    own = [line for line in lines if "led" not in line]
    assert 0 < len(own) < 12 and all(line[2] == "1" for line in own), r.stdout
    assert all(line[2] == "D" and line[4:7] == ["led", "by", "node"] for line in lines if "led" in line), r.stdout


@test("slow", "faults")
def a_cluster_comes_up_is_broken_and_mended():
    with Dev() as dev:
        assert "create one with gomsgctl dev up" in dev.run("status", code=1)
        rows = json.loads(dev.run("up", "-n", 3, "--base-port", "auto"))
        assert [r["node"] for r in rows] == [1, 2, 3] and all(r["state"] == "running" for r in rows), rows
        eventually(dev.healthy, retry=CtlError)
        if dev.is_alone():
            with tempfile.TemporaryDirectory() as elsewhere:
                r = subprocess.run([GOMSGCTL, "--json", "dev", "status"], capture_output=True, text=True, cwd=elsewhere)
            assert json.loads(r.stdout) == rows, r
        redis = rows[0]["resp"].rsplit(":", 1)[1]
        r = subprocess.run(["redis-cli", "-c", "-p", redis, "SET", "k", "v"], capture_output=True, text=True, timeout=20 * PATIENCE)
        assert r.stdout.strip() == "OK", r
        dev.run("kill", 2)
        eventually(lambda: dev.states() == ["running", "stopped", "running"])
        eventually(lambda: not dev.healthy(), retry=CtlError)
        # Unhealthy may mean that the controller is gone; the partitions change when the next one has fenced it.
        eventually(lambda: dev.ctl(1, "cluster", "health")["active"] == 2, retry=CtlError)
        findings = dev.ctl(1, "doctor")
        assert any(f["check"] == "peers" and f["level"] == "bad" for f in findings), findings
        assert any(f["check"] == "partitions" and f["level"] == "warn" for f in findings), findings
        dev.run("start", 2)
        eventually(dev.healthy, retry=CtlError)
        # connections and clocks are heard of with the first heartbeats after the start
        eventually(lambda: not any(f["check"] in ("peers", "partitions", "addresses", "clocks") and f["level"] != "ok" for f in dev.ctl(1, "doctor")), every=0.2, retry=CtlError)
        queues_of_others_are_not_counted(dev, rows)
        os.kill(json.loads(dev.run("status"))[1]["pid"], signal.SIGTERM)
        eventually(lambda: not serves(rows[1]["http"]))
        dev.run("start", 2)  # it may not have ended yet
        assert serves(rows[1]["http"]) and dev.states() == ["running"] * 3
        eventually(dev.healthy, retry=CtlError)
        dev.run("pause", 3)
        eventually(lambda: dev.states() == ["running", "running", "paused"])
        dev.run("resume", 3)
        eventually(lambda: dev.states() == ["running"] * 3)
        assert "must be 1 to 3" in dev.run("kill", 9, code=2)
        assert "has a cluster of 3 nodes" in dev.run("up", "-n", 2, code=1)
        dev.run("down")
        assert dev.states() == ["stopped"] * 3
        dev.run("up")
        r = subprocess.run(["redis-cli", "-c", "-p", redis, "GET", "k"], capture_output=True, text=True, timeout=20 * PATIENCE)
        assert r.stdout.strip() == "v", r
        dev.run("down")
        assert len(dev.diags()) == 3
        check_dev_logs(dev.dir)
        dev.run("down", "--delete")
        assert not os.path.exists(dev.dir)


@test
def only_what_was_made_is_deleted():
    with Dev() as dev:
        os.makedirs(os.path.join(dev.dir, "notes"))
        dev.run("up", "-n", 1, "--base-port", "auto", "--tls")
        dev.run("down")
        check_dev_logs(dev.dir)
        dev.run("down", "--delete")
        assert os.listdir(dev.dir) == ["notes"]


@test
def a_refused_start_leaves_no_folder():
    """One would hide the service's node from the other verbs."""
    with Dev() as dev, socket.create_server(("127.0.0.1", free_port())) as taken:
        assert "is in use" in dev.run("up", "--base-port", taken.getsockname()[1], code=1)
        assert not os.path.exists(dev.dir)


if __name__ == "__main__":
    run_tests()
