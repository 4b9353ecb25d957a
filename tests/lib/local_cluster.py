"""A cluster of gomsgd processes, with its timers and the queries that tests share.

    with Cluster(3, "--kv.ack=quorum") as cluster:
        cluster.nodes[1].stop()

By default, the nodes are small, use different ports of 127.0.0.1 and take their options from the command line. With
a `net` (see fault_cluster in tests/fault/rig.py), each has its own address, and all read the same gomsg.yaml.
"""

import atexit
import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time

from checkers import leaderships
from harness_settings import PATIENCE, TOP
from node import Node, free_port
from runner import Skip
from server_checks import declared, fail_on
from waiting import UNREACHABLE, eventually
from wire import Resp, RespError

PARTITIONS = 8
SMALL = ["--node.threads=1", f"--cluster.total_partitions={PARTITIONS}"]
USUAL_PORTS = {"resp": 6379, "kafka": 9092, "amqp": 5672, "http": 15672, "cluster": 9000}
# For tests without faults: a stall of a busy machine fences no node and shrinks no ISR. The lease is shorter, because
# the last node to stop waits for its end. The Raft election timeout stays, because formation waits for it.
LONG_TIMERS = {"cluster.failure_timeout": "120s", "cluster.replica_lag_max": "120s"}
LONG_TIMERS["cluster.lease"] = f"{min(4 * PATIENCE, 80):.0f}s"
# For tests with faults that move many megabytes or allow no failed request. Without sanitizers, the defaults.
DEFAULT_TIMERS_MS = {"raft_election_timeout": 200, "lease": 600, "failure_timeout": 750, "replica_lag_max": 2000}
SCALED_CONFIG = {f"cluster.{name}": f"{ms * PATIENCE:.0f}ms" for name, ms in DEFAULT_TIMERS_MS.items()}
SCALED_TIMERS = [f"--{name}={value}" for name, value in SCALED_CONFIG.items()]
FNV_OFFSET, FNV_PRIME = 0x811C9DC5, 0x01000193
QUEUE_PARTITIONS = 32  # the server's default of cluster.total_partitions


class NotFormed(Exception):
    pass


FORMING = (UNREACHABLE, NotFormed, "LOADING", "CLUSTERDOWN")


class Cluster:
    """`nodes` maps the numbers from 1 to the nodes. `independent` nodes have no seeds, so each is standalone."""

    def __init__(self, count=3, *args, start=True, net=None, config=None, independent=False, keep=False):
        self.net, self.keep, self.failed = net, keep, False
        self.long_timers = self.forbids_fencing = not declared.faults and not independent
        self.root = tempfile.mkdtemp(prefix="gomsg-cluster-")
        self.owned = contextlib.ExitStack()  # closed after the nodes
        self.nodes = {}
        if net is None:
            self.spare = [free_port() for _ in range(count + 2)]  # ports for the bus
            self.seeds = ["127.0.0.1:%d" % port for port in self.spare[:count]]
        else:
            self.ports = self._common_ports() if self.loopback else dict(USUAL_PORTS)
            self.seeds = ["%s:%d" % (net.address(i), self.ports["cluster"]) for i in range(1, count + 1)]
            self.seeds *= not independent
            self.config, self.config_path = dict(config or {}), os.path.join(self.root, "gomsg.yaml")
            self.write_config()
        for i in range(1, count + 1):
            self.add("n%d" % i, *args)
        atexit.register(self._release)
        if start:
            with contextlib.ExitStack() as if_it_fails:
                if_it_fails.enter_context(self).form()
                if_it_fails.pop_all()

    # ---- nodes and their options

    @property
    def members(self):
        return list(self.nodes.values())

    @property
    def loopback(self):
        return self.net is None or self.net.loopback

    def new_node(self, index, *args, name=None):
        """A node for the address with this number. It is not among `nodes` yet."""
        name = name or "n%d" % index
        root = tempfile.mkdtemp(prefix=name + "-", dir=self.root)
        node = Node(*args, data=root, keep=True, ports=None if self.net is None else dict(self.ports))
        node.cluster, node.index, node.name, node.seeds = self, index, name, self.seeds
        if self.net is None:
            node.bus = self.spare.pop(0)
        else:
            node.host, node.bus = self.net.address(index), self.ports["cluster"]
            node.prefix = self.net.inside(index)
            node.start_waits_for = None  # these tests start nodes that cannot reach a majority
        return node

    def add(self, name, *args, seeds=None):
        index = max(self.nodes, default=0) + 1
        node = self.nodes[index] = self.new_node(index, *args, name=name)
        node.seeds = self.seeds if seeds is None else seeds
        return node

    def timers(self, options):
        """The long timers that a test without faults gets. The lease and the failure timeout depend on each other."""
        named = {name for name in LONG_TIMERS if name in options}
        if named & {"cluster.lease", "cluster.failure_timeout"}:
            named |= {"cluster.lease", "cluster.failure_timeout"}
        return {name: value for name, value in LONG_TIMERS.items() if self.long_timers and name not in named}

    def options_of(self, node):
        options = ["--node.name=" + node.name]
        if self.net is None:
            options += [*node.listen_options(), "--cluster.listen=" + node.address, *SMALL]
            options += ["--%s=%s" % timer for timer in self.timers(" ".join(node.args)).items()]
            return [*options, "--cluster.seeds=" + ",".join(node.seeds)]
        if self.loopback:
            options += node.listen_options() + ["--cluster.listen=" + node.address] * bool(self.seeds)
        return ["--config=" + self.config_path, *options]

    def _common_ports(self):
        """A port for each protocol that is free on every node's address."""

        def is_free(port):
            try:
                for i in range(1, self.net.count + 1):
                    with socket.socket() as s:
                        s.bind((self.net.address(i), port))
            except OSError:
                return False
            return True

        return {protocol: next(filter(is_free, iter(free_port, None))) for protocol in USUAL_PORTS}

    def write_config(self, **changes):
        """Writes gomsg.yaml. An option whose value is None is left out."""
        self.config.update(changes)
        settings = {"security.allow_unauthenticated": True, "kafka.group_initial_rebalance_delay": "250ms"}
        settings["node.threads"] = declared.threads or None
        if self.seeds:
            settings |= {"cluster.secret": "the rig's", "cluster.seeds": self.seeds} | self.timers(self.config)
        if not self.loopback:
            listeners = [p for p in USUAL_PORTS if p != "cluster" or self.seeds]
            settings |= {p + ".listen": ["0.0.0.0:%d" % self.ports[p]] for p in listeners}
        sections = {}
        for name, value in (settings | self.config).items():
            section, key = name.split(".", 1)
            if value is not None:
                sections.setdefault(section, []).append("  %s: %s\n" % (key, json.dumps(value)))
        with open(self.config_path, "w") as f:
            f.writelines("%s:\n%s" % (section, "".join(lines)) for section, lines in sections.items())

    def shim(self, name):
        """Compiles the library that changes one process's clock, disk or threads, and returns its path."""
        path = os.path.join(self.root, name + "_shim.so")
        if not os.path.exists(path):
            source = TOP / "tests" / "fault" / (name + "_shim.c")
            try:
                subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", path, source], check=True)
            except FileNotFoundError:
                raise Skip("cc is not installed") from None
        return path

    # ---- starting and stopping

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        failed = True
        try:
            if kind is None:
                self._shut_down()
                failed = False
        finally:
            fail_on(self.close(failed))

    def _shut_down(self):
        """Every node must exit cleanly on SIGTERM, which also lets the sanitizers report leaks."""
        for node in self.members:
            node.check()
        self.forbids_fencing = False
        running = [node for node in self.members if node.alive()]
        for node in running:
            node._terminate()
        for node in running:
            node._await_clean_exit(60)

    def close(self, failed=False):
        """Kills the nodes and removes their files. Returns the problems that were not reported yet."""
        self.failed |= failed
        problems = self.problems()
        self.forbids_fencing = False
        problems += [problem for node in self.members for problem in node.close(show_log=failed)]
        self._release()
        return problems

    def _release(self):
        atexit.unregister(self._release)
        for node in self.members:
            node._kill()
        self.owned.close()
        if self.net is not None:
            self.net.close()
        if self.failed and self.keep:
            print("kept: %s" % self.root)
        else:
            shutil.rmtree(self.root, ignore_errors=True)

    def start(self, *indexes):
        """Starts these nodes, or all, and does not wait for them."""
        for i in indexes or self.nodes:
            self.nodes[i].start(wait=None)
        return self

    def form(self, order=None):
        """Starts the members at these positions, or all, and waits until all are ready."""
        for i in order or range(len(self.members)):
            self.members[i].begin()
        for m in self.members:
            eventually(m.is_ready)

    def stop(self):
        for node in self.members:
            node.stop()

    def living(self):
        return [n for n in self.members if n.alive() and not n.paused]

    def learn(self):
        """Waits until every protocol listens, and reads the ports from the logs."""
        for m in self.members:
            eventually(lambda m=m: "protocol=kafka" in m.log() and "protocol=amqp" in m.log())
            for p, port in re.findall(r'msg="listening" protocol=(\w+) address=\S+:(\d+)', m.log()):
                m.ports[p] = int(port)

    # ---- queries

    def formed(self, members=None):
        """True when every living node says that the cluster is ok and knows all members; else NotFormed."""
        members = members or len(self.nodes)
        if not self.seeds:
            return all('msg="ready"' in n.last_run() for n in self.living())
        for n in self.living():
            info = n.resp(2).call("CLUSTER", "INFO").decode()
            fields = dict(line.split(":", 1) for line in info.split("\r\n") if ":" in line)
            if fields.get("cluster_state") != "ok":
                raise NotFormed("%s: cluster_state:%s" % (n.name, fields.get("cluster_state")))
            if int(fields.get("cluster_known_nodes", 0)) < members:
                raise NotFormed("%s knows %s nodes" % (n.name, fields.get("cluster_known_nodes")))
            if int(fields.get("cluster_slots_ok", 0)) != 16384:
                raise NotFormed("%s: %s slots ok" % (n.name, fields.get("cluster_slots_ok")))
        return True

    def wait_formed(self, timeout=30, members=None):
        """Returns the seconds from the last node's first answer until the cluster was healthy."""
        for n in self.living():
            eventually(lambda n=n: n.check() or n.resp(2).call("PING") == b"PONG", timeout, retry=FORMING)
        begin = time.monotonic()
        eventually(lambda: self.formed(members), timeout, retry=FORMING)
        self.wait_healthy(timeout)
        took = time.monotonic() - begin
        eventually(lambda: self.add_user() is None, retry=UNREACHABLE)
        return took

    def add_user(self):
        """The user of the AMQP clients: guest may come from loopback only."""
        for n in self.living():
            if "rig" in json.dumps(n.ctl("user", "list")):
                continue
            n.ctl("user", "add", "rig", "rig", "administrator")

    def wait_healthy(self, timeout=30):
        """Until every partition has its leader and all its replicas in sync."""
        return eventually(self.healthy, timeout, every=0.05, retry=FORMING)

    def healthy(self):
        for n in self.living() if self.seeds else ():
            health = n.ctl("cluster", "health", check=False)
            # An emptied node's old id stays fenced until it is removed, so "healthy" would ask for too much.
            # A node reports no partitions until they are placed, or until it has heard from its cluster.
            if not 0 < health["whole"] == health["partitions"]:
                raise NotFormed("%s: %s" % (n.name, json.dumps(health)[:300]))
        return True

    def by_host(self, host):
        return next((n for n in self.nodes.values() if n.host == host), None)

    def leader_of_slot(self, slot):
        """The node that leads a slot, as the living nodes say; the first answer counts."""
        if not self.seeds:
            return self.nodes[1]
        for n in self.living():
            try:
                for row in n.resp(2).call("CLUSTER", "SLOTS"):
                    if row[0] <= slot <= row[1]:
                        return self.by_host(row[2][0].decode())
            except (OSError, EOFError, RespError):
                continue
        return None

    def leader_of_queue(self, queue):
        """The node that leads a queue's partition, as the first living node says; None: nobody does."""
        partition = partition_of_queue(queue)
        for n in self.living():
            names = {x["node"]: x["name"] for x in n.ctl("cluster", "nodes")}
            leader = next(x["leader"] for x in n.ctl("cluster", "partitions") if x["partition"] == partition)
            return next((m for m in self.nodes.values() if m.name == names.get(leader)), None)
        return None

    def cluster_ids(self):
        ids = set()
        for m in self.members:
            with open(os.path.join(m.data, "node.id")) as f:
                ids.add(re.search(r"cluster_id: (\w+)", f.read()).group(1))
        return ids

    def controller(self):
        """Waits until a living node leads the Raft group, and returns the one with the highest term."""

        def leader():
            terms = {}
            for node in self.living():
                with contextlib.suppress(*UNREACHABLE), contextlib.closing(Resp(node.control, timeout=5)) as c:
                    group = json.loads(c.call("GOMSG", "cluster", "group"))
                    if group["leader"] != 0 and group["leader"] == group["node_id"]:
                        terms[group["term"]] = node
            return terms and terms[max(terms)]

        return eventually(leader, retry="LOADING") if self.seeds else self.nodes[1]

    def problems(self):
        """Undeclared exits, crashes and errors since the last call (check C8)."""
        return [problem for node in self.members for problem in node.problems()]

    def opened(self):
        """(node, partition, epoch) of every leadership in the nodes' logs (check C6)."""
        return [x for n in self.members for x in leaderships(n.name, n.log().splitlines())]

    def resources(self):
        return {n.name: (n.open_sockets(), n.rss()) for n in self.living()}

    def states(self):
        """(node, partition, epoch, offset, hash) of every replica (check C5); None if a release lacks the command."""
        out = []
        for n in self.living():
            try:
                rows = n.ctl("partitions", "hash", timeout=30)
            except OSError as e:
                if re.search(r"[Uu]nknown|no such|usage", str(e)):
                    return None
                raise
            rows = rows.get("partitions", rows) if isinstance(rows, dict) else rows
            out += [(n.name, r["partition"], r["epoch"], r["offset"], r["hash"]) for r in rows]
        return out


def partition_of_queue(queue, vhost="/"):
    """By FNV-1a of its name, as src/partition/placement.c."""
    h = FNV_OFFSET
    for b in (vhost + "/" + queue).encode():
        h = (h ^ b) * FNV_PRIME & 0xFFFFFFFF
    return h % QUEUE_PARTITIONS


def add_vhost(member, name, timeout=10):
    """A change of the topology through this node; how long it took."""
    begin = time.monotonic()
    eventually(lambda: member.gomsg("vhost", "add", name) is not None, timeout=timeout)
    return time.monotonic() - begin


def vhosts(member):
    return {v["name"] for v in member.gomsg("vhost", "list")}


def slot_of(key):
    crc = 0
    for byte in key.encode():
        crc ^= byte << 8
        for _ in range(8):
            crc = (crc << 1 ^ 0x1021 if crc & 0x8000 else crc << 1) & 0xFFFF
    return crc % 16384


def key_of(partition):
    return next(k for k in ("k%d" % i for i in range(100000)) if slot_of(k) * PARTITIONS // 16384 == partition)


def partitions(member):
    return member.gomsg("cluster", "partitions")


def node_id(member):
    return member.gomsg("cluster", "status")["node_id"]


def is_healthy(member):
    return member.gomsg("cluster", "health")["healthy"]


def healthy(cluster):
    for m in cluster.members:
        healthy_member(m)
    eventually(lambda: all(map(is_healthy, cluster.members)))


def healthy_member(member):
    may_be_deposed = "--resp.mode=primary" in member.args  # it then disconnects clients that have sent nothing yet
    eventually(lambda: is_healthy(member), retry=(EOFError, ConnectionResetError) if may_be_deposed else ())
