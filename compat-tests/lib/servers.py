"""Starting and stopping servers for tests and benchmarks: one gomsgd, or one of the real ones."""

import json
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

TOP = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(TOP, "tests", "integration"))
from node import PROTOCOLS, Node, StartError, WaitTimeout, eventually
from server_checks import ServerProblem, fail_on, problems_in

PEERS = os.path.join(TOP, "tests", "bench", "peers")


class NotReady(Exception):
    pass


def free_port(n: int = 1) -> int:
    """The first of n free ports in a row. Below the range from which the kernel takes the ports of outgoing
    connections: there one that was free a moment ago may be taken, or wait in TIME_WAIT, when the server binds
    it."""
    with open("/proc/sys/net/ipv4/ip_local_port_range") as f:
        low = int(f.read().split()[0])
    while True:
        first = random.randrange(20000, max(low, 22000) - n)  # above the blocks of tests/integration/node.py
        sockets = [socket.socket() for _ in range(n)]
        try:
            for i, s in enumerate(sockets):
                s.bind(("127.0.0.1", first + i))
            return first
        except OSError:
            continue
        finally:
            for s in sockets:
                s.close()


class DevCluster:
    """Three nodes made by gomsgctl dev for the length of a block; `rows` are their addresses."""

    def __init__(self, ctl, *options):
        self.ctl, self.options = ctl, options

    def __enter__(self):
        self.root = tempfile.mkdtemp(prefix="gomsg-cluster-")
        try:
            self.rows = json.loads(self.dev("up", "-n", "3", "--base-port", "auto", *self.options))
        except Exception:
            self.__exit__(None)
            raise
        return self

    def __exit__(self, *_):
        try:
            self.dev("down")
            logs = [log.read_text(errors="replace") for log in Path(self.root).glob("c/*/gomsgd.log")]
            fail_on([problem for log in logs for problem in problems_in(log)])
        finally:
            shutil.rmtree(self.root, ignore_errors=True)

    def dev(self, *args):
        r = subprocess.run(
            [self.ctl, "--json", "dev"] + list(args) + ["--dir", os.path.join(self.root, "c")],
            capture_output=True,
            text=True,
            timeout=120,
        )
        if r.returncode != 0:
            raise AssertionError("gomsgctl dev %s: %s" % (" ".join(args), r.stderr))
        return r.stdout


class Gomsgd(Node):
    """A Node that, like a Peer, is removed by stop(), which returns what was wrong instead of raising it."""

    def __init__(self, program, args=(), prefix=()):
        first = free_port(len(PROTOCOLS))  # separate calls could return a port twice
        super().__init__(*args, prefix=prefix, ports={name: first + i for i, name in enumerate(PROTOCOLS)})
        self.program, self.dir = program, self.root

    def start(self, limit_s=60):
        try:
            super().start(timeout=limit_s)
            eventually(self.is_ready, limit_s, every=0.005)
        except (StartError, WaitTimeout) as why:
            raise NotReady("gomsgd did not become ready:\n%s" % why) from None

    def end(self):
        """Asks the node to end and returns what was wrong with it, or None; its data stays."""
        try:
            super().stop()
        except (AssertionError, ServerProblem) as wrong:
            self.kill()
            return str(wrong)
        return None

    def stop(self):
        """Ends the node and removes its data."""
        wrong = self.end()
        self.close()
        return wrong


class Peer:
    """A real server, started and stopped by tests/bench/peers."""

    def __init__(self, name, build, cpu=""):
        self.name = name
        self.port = free_port(3)  # RabbitMQ and Kafka take the next ones too
        self.cpu = cpu
        self.env = dict(os.environ, PEERS_DIR=os.path.join(build, "peers"))
        self.pid = 0

    def start(self):
        subprocess.run([PEERS, "install", self.name], check=True, env=self.env)
        argv = [PEERS, "start", self.name, str(self.port)] + ([self.cpu] if self.cpu else [])
        # The server inherits our stdout unless it goes to a file: a pipe would stay open for as long as it lives.
        with tempfile.TemporaryFile() as out:
            done = subprocess.run(argv, env=self.env, stdout=out, check=False)
            if done.returncode != 0:
                self.stop(keep=True)
                raise NotReady("%s did not start on port %d" % (self.name, self.port))
            out.seek(0)
            self.pid = int(out.read().split()[-1])

    def stop(self, keep=False):
        subprocess.run([PEERS, "stop", self.name, str(self.port)], check=False, env=self.env)
        if not keep:
            shutil.rmtree(os.path.join(self.env["PEERS_DIR"], "%s-%d" % (self.name, self.port)), ignore_errors=True)
        return None
