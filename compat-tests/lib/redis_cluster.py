"""A real Redis Cluster, with the fault steps of cross/failover/trial.py."""

import os
import shutil
import subprocess
import tempfile
import time

from servers import PEERS, free_port

TIMEOUT_MS = 750  # the default of cluster.failure_timeout


class Redis:
    """Redis Cluster: six servers, three of them masters. `program` is a redis-server other than Debian's."""

    steps = ("kill", "restart", "transfer", "pause")

    def __init__(self, build, rng, program=None):
        self.rng, self.root, self.killed = rng, tempfile.mkdtemp(prefix="redis-failover-"), None
        self.base, self.running = free_port(12), {}
        peers = os.path.join(build, "peers")
        if program is None:
            subprocess.run([PEERS, "install", "redis"], env=dict(os.environ, PEERS_DIR=peers), check=True)
        self.program = program or os.path.join(peers, "redis-server")

    def __enter__(self):
        try:
            for i in range(6):
                self.start(i)
            nodes = ["127.0.0.1:%d" % (self.base + i) for i in range(6)]
            subprocess.run(
                ["redis-cli", "--cluster", "create", *nodes, "--cluster-replicas", "1", "--cluster-yes"],
                check=True,
                stdout=subprocess.DEVNULL,
                timeout=60,
            )
            self.heal()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for p in self.running.values():
            p.kill()
            p.wait()
        shutil.rmtree(self.root, ignore_errors=True)

    def start(self, i):
        at = os.path.join(self.root, str(i))
        os.makedirs(at, exist_ok=True)
        argv = [
            self.program,
            "--port",
            str(self.base + i),
            "--cluster-port",
            str(self.base + i + 6),
            "--bind",
            "127.0.0.1",
            "--cluster-enabled",
            "yes",
            "--appendonly",
            "yes",
            "--save",
            "",
            "--cluster-node-timeout",
            str(TIMEOUT_MS),
            "--dir",
            at,
        ]
        with open(os.path.join(at, "log"), "ab") as log:
            self.running[i] = subprocess.Popen(argv, stdout=log, stderr=log)
        end = time.monotonic() + 30
        while self.cli(i, "ping") != "PONG":
            assert time.monotonic() < end, "redis-server does not start"
            time.sleep(0.05)

    def cli(self, i, *args):
        return subprocess.run(
            ["redis-cli", "-p", str(self.base + i), *args], capture_output=True, text=True, timeout=30
        ).stdout.strip()

    def addresses(self, _):
        return ",".join("127.0.0.1:%d" % (self.base + i) for i in range(6))

    def masters(self):
        return [i for i in self.running if "role:master" in self.cli(i, "info", "replication")]

    def heal(self):
        if self.killed is not None:
            self.start(self.killed)
            self.killed = None
        end = time.monotonic() + 60
        while True:
            seen = [self.cli(i, "cluster", "nodes") for i in self.running]
            told = [self.cli(i, "info", "replication") for i in self.running]
            if (
                len(self.masters()) == 3
                and not any("fail" in s for s in seen)
                and all("cluster_state:ok" in self.cli(i, "cluster", "info") for i in self.running)
                and not any("link_status:down" in t for t in told)
            ):
                return
            assert time.monotonic() < end, "the real cluster does not become healthy"
            time.sleep(0.1)

    def kill_node(self, i):
        self.killed = i
        self.running[i].kill()
        self.running.pop(i).wait()

    def kill(self):
        self.kill_node(self.rng.choice(self.masters()))
        return "a master"

    def restart(self):
        self.heal()
        return "as a replica"

    def transfer(self):
        self.heal()
        done, end = 0, time.monotonic() + 5
        while time.monotonic() < end:
            replica = self.rng.choice([i for i in self.running if i not in self.masters()])
            done += self.cli(replica, "cluster", "failover") == "OK"
            time.sleep(0.5)
        return "%d failovers" % done

    def pause(self):
        p = self.running[self.rng.choice(self.masters())]
        p.send_signal(19)
        time.sleep(3)
        p.send_signal(18)
        self.heal()
        return "a master for 3 s"
