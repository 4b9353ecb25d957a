#!/usr/bin/env python3
"""Measures both effects of the cluster's timers: how long a failover takes, and how often one is false.

    failover_timers.py times [--rounds 5] [--cluster.OPTION=VALUE ...]
    failover_timers.py pauses [--rounds 5] [--cluster.OPTION=VALUE ...]
    failover_timers.py false [--seconds 10] [--busy CORES] [--cluster.OPTION=VALUE ...]

`times` kills or pauses the controller or another node. It prints the longest gap between two acknowledged writes
to a partition, for each protocol. An AMQP write also includes its delivery. The clients stop using the failed node
at once; tests/fault/failover_bench.py measures client libraries with their own timeouts.

`pauses` prints the same for a node that leads nothing and is paused for a second, and for a graceful stop. Each
client waits 5 ms between its writes, which the gaps include.

`false` runs each storm and flood beside processes that keep the cores busy, and counts what no failure explains.
The storms are those of tests/integration/cluster/storm_test.py, which always use the default timers.

Three nodes on loopback. Run it in a build directory on a quiet machine. Not part of any check: it measures.
"""

import argparse
import contextlib
import itertools
import json
import os
import signal
import site
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
TESTS = Path(__file__).resolve().parents[1]
site.addsitedir(str(TESTS / "lib"))
from load_resp import slot_of
from local_cluster import QUEUE_PARTITIONS, Cluster, healthy, node_id, partition_of_queue, partitions
from node import Node, eventually
from noisy_neighbour import NOISES
from storm import DISTURBANCE
from wire import Amqp, Kafka, Resp, RespError, batch

LANES, SLOTS = 4, 16384  # the partitions divide QUEUE_PARTITIONS, so partition_of_queue applies
ATTEMPT_S, PAUSE_S, WARM_UP_S, OBSERVE_S = 0.3, 0.005, 1, 3
STORM_TEST = TESTS / "integration" / "cluster" / "storm_test.py"
SYMPTOMS = {
    "fenced": "will be declared down",
    "leases lost": "reaches a majority of the cluster again",
    "elections": "this node is the controller",
}


@contextlib.contextmanager
def running_cluster(*options: str) -> Iterator[Cluster]:
    """Has the server's own timers, not those of the tests."""
    with Cluster(3, "--kv.ack=synced", "--node.threads=2", *options, start=False) as cluster:
        cluster.long_timers = cluster.forbids_fencing = False
        cluster.form()
        cluster.learn()
        healthy(cluster)
        yield cluster


# ---- failover times


def longest_gap(acknowledged: list[float], failure: float, end: float) -> float:
    first = max((t for t in acknowledged if t < failure), default=failure)
    return max(b - a for a, b in itertools.pairwise([first, *(t for t in acknowledged if t >= failure), end]))


class Trial:
    """One failure, and the clients that observe it."""

    def __init__(self, cluster: Cluster, victim: Node) -> None:
        self.nodes, self.victim = cluster.members, victim
        self.failed, self.over = threading.Event(), threading.Event()

    def find_leader(self, connect: Callable, write: Callable) -> Iterator[float]:
        """Yields the time of each acknowledgement, and moves to the next node after anything else."""
        for node in itertools.cycle(self.nodes):
            if self.over.wait(0.001):
                return
            if node is self.victim and self.failed.is_set():
                continue
            with contextlib.suppress(OSError, EOFError, RespError), contextlib.closing(connect(node)) as client:
                while write(client):
                    yield time.monotonic()
                    if self.over.wait(PAUSE_S):
                        return

    def redis(self, lane: int) -> Iterator[float]:
        key = next(key for key in map(str, itertools.count()) if slot_of(key) * LANES // SLOTS == lane)
        return self.find_leader(lambda n: Resp(n.ports["resp"], timeout=ATTEMPT_S), lambda c: c.call("SET", key, 1))

    def kafka(self, lane: int) -> Iterator[float]:
        return self.find_leader(
            lambda n: Kafka(n.ports["kafka"], timeout=ATTEMPT_S),
            lambda c: c.produce("probes", lane, batch([b"1"]))[0] == 0,
        )

    def amqp(self, lane: int) -> Iterator[float]:
        gateways = [n for n in self.nodes if n is not self.victim]
        queue = next(name for name in map(str, itertools.count()) if partition_of_queue(name) % LANES == lane)
        with contextlib.closing(Amqp(gateways[lane % len(gateways)].ports["amqp"])) as client:
            client.declare(queue)
            client.confirm_select()
            client.consume(queue)
            while not self.over.wait(PAUSE_S):
                client.publish(queue, b"1")
                if client.confirmed()[0]:
                    client.ack(client.delivery()[0])
                    yield time.monotonic()

    def run(self, how: signal.Signals, resumes: bool = False) -> dict[str, float]:
        """The longest gap of each protocol, in seconds."""
        probes = {"Redis": self.redis, "Kafka": self.kafka, "AMQP": self.amqp}
        with ThreadPoolExecutor(len(probes) * LANES) as pool:
            runs = {name: [pool.submit(list, probe(i)) for i in range(LANES)] for name, probe in probes.items()}
            time.sleep(WARM_UP_S)
            self.failed.set()
            failure = time.monotonic()
            if how == signal.SIGKILL:
                self.victim.kill()
            else:
                self.victim.signal(how)
            if resumes:
                time.sleep(1)
                self.victim.resume()
            time.sleep(OBSERVE_S)
            self.over.set()
            end = time.monotonic()
        if how == signal.SIGTERM:
            self.victim.wait()
        return {name: max(longest_gap(lane.result(), failure, end) for lane in lanes) for name, lanes in runs.items()}


def measure_failover(options: list[str], how: signal.Signals, of_controller: bool, follows: bool) -> dict[str, float]:
    with running_cluster(f"--cluster.total_partitions={LANES}", *options) as cluster:
        first = cluster.members[0]
        Kafka(first.ports["kafka"]).create_topic("probes", LANES)
        eventually(lambda: {p["leader"] for p in partitions(first)} == set(map(node_id, cluster.members)), 60)
        controller = cluster.controller()
        victim = controller if of_controller else next(n for n in cluster.members if n is not controller)
        if follows:
            first.ctl("cluster", "drain", node_id(victim))
            eventually(lambda: node_id(victim) not in {p["leader"] for p in partitions(first)}, 60)
        gaps = Trial(cluster, victim).run(how, resumes=follows)
        for node in cluster.members:
            node.kill()
        return gaps


# The signal, whether the node is the controller, and whether it only follows.
TRIALS = {
    "times": list(itertools.product((signal.SIGKILL, signal.SIGSTOP), (True, False), [False])),
    "pauses": [(signal.SIGSTOP, False, True), (signal.SIGTERM, False, False), (signal.SIGTERM, True, False)],
}


def print_times(what: str, rounds: int, options: list[str]) -> None:
    for how, of_controller, follows in TRIALS[what]:
        rows = [measure_failover(options, how, of_controller, follows) for _ in range(rounds)]
        columns = {name: [row[name] * 1000 for row in rows] for name in rows[0]}
        figures = "  ".join(f"{name} {statistics.median(ms):.0f} ({max(ms):.0f})" for name, ms in columns.items())
        victim = "a follower" if follows else "the controller" if of_controller else "another node"
        print(f"{how.name} of {victim:14}  {figures} ms, median (worst)")


# ---- false failovers


@contextlib.contextmanager
def busy_cores(count: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            process = stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"]))
            stack.callback(process.kill)
        yield


def count_symptoms(cluster: Cluster) -> dict[str, int]:
    logs = "".join(node.log() for node in cluster.members)
    return {name: logs.count(line) for name, line in SYMPTOMS.items()}


def run_flood(noise: type, seconds: float, options: list[str]) -> str:
    with running_cluster(f"--cluster.total_partitions={QUEUE_PARTITIONS}", *options) as cluster:
        before, outcome = count_symptoms(cluster), ""
        try:
            noise(cluster.members).cpu(seconds)
        except Exception as error:  # a false failover can end the load
            outcome = f"  the load failed: {error!r:.100}"
        return "  ".join(f"{what} {n - before[what]}" for what, n in count_symptoms(cluster).items()) + outcome


def run_storm_test(argument: str) -> subprocess.CompletedProcess:
    command = [sys.executable, STORM_TEST, argument]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def run_storm(name: str) -> str:
    """The test fails at any fence, lost majority or change of an ISR, and then prints the log lines."""
    done = run_storm_test(name)
    if done.returncode == 0:
        return "undisturbed"
    return "failed:\n    " + "\n    ".join(DISTURBANCE.findall(done.stdout)[:5] or done.stdout.splitlines()[-5:])


def print_false_failovers(seconds: float, busy: int, options: list[str]) -> None:
    with busy_cores(busy):
        for name, noise in NOISES.items():
            print(f"{'flood_of_' + name:30} {run_flood(noise, seconds, options)}", flush=True)
        for name in json.loads(run_storm_test("--list").stdout):
            if name.startswith("storm_of_"):
                print(f"{name:30} {run_storm(name)}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=[*TRIALS, "false"])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--busy", type=int, default=len(os.sched_getaffinity(0)))
    args, options = parser.parse_known_args()
    if args.what in TRIALS:
        print_times(args.what, args.rounds, options)
    else:
        print_false_failovers(args.seconds, args.busy, options)


if __name__ == "__main__":
    main()
