"""The parts amqp-wide and amqp-cluster of tests/bench/run.

The drivers pause between their phases, so that declaring, filling and draining each have their own server CPU.
Every round starts its servers again: memory that an earlier load has left would hide what a backlog takes.
"""

import argparse
import contextlib
import itertools
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

Measures = dict[str, float]

SECONDS_MAX = 1.0  # of one row: there are thirty for each server
BATCHED = ["write=50", "ack=50"]
SIZES = {"16 B": ["size=16"], "1 KiB": ["size=1024"]}
MODES = {"transient": [], "persistent": ["persistent=1"]}
CONFIRMS = {"": [], ", confirms": ["confirm=100"]}
CLIENTS = {"1+1": [], "10+10": ["clients=10"]}  # on one queue

FLOWS = {
    f"{size} {mode}{confirms}, {clients}": SIZES[size] + MODES[mode] + CONFIRMS[confirms] + CLIENTS[clients]
    for clients, mode, confirms, size in itertools.product(CLIENTS, MODES, CONFIRMS, SIZES)
} | {f"{size} transient, 50 a write, 1+1": SIZES[size] + BATCHED for size in SIZES}
HALVED = ("16 B transient, 1+1", "1 KiB persistent, confirms, 10+10")
CALLS = {
    "RPC, 1 caller": [],
    "RPC, 10 callers": ["clients=10"],
    "RPC, a reply queue a call, 10 callers": ["fresh=1", "clients=10"],
    "declare+bind+delete, 1 client": ["fresh=1", "call=0"],
    "declare+bind+delete, 10 clients": ["fresh=1", "call=0", "clients=10"],
    "declare+bind+delete, 100 clients": ["fresh=1", "call=0", "clients=100"],
}
# RabbitMQ would need many minutes for ours. The rows show each server's number.
BACKLOG = {"gomsg": 10_000_000, "rabbitmq": 100_000}
DURABLE_QUEUES = {"gomsg": 10_000, "rabbitmq": 1_000}
TRANSIENT_QUEUES = 10_000

FORWARDED = {
    "16 B transient": [],
    "16 B transient, 50 a write": BATCHED,
    "1 KiB persistent, confirms": ["size=1024", "persistent=1", "confirm=100"],
    "16 B transient at 2000 a second": ["rate=2000"],
}


def cpu_s(pids: Sequence[int]) -> float:
    """By the CPU clocks of the processes (clock_getcpuclockid): the ticks of /proc are too coarse for short runs."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def rss_bytes(pids: Sequence[int]) -> int:
    """Without the pages of files, which are the page cache's."""
    total = 0
    for pid in pids:
        with open(f"/proc/{pid}/status") as status:
            total += sum(int(line.split()[1]) * 1024 for line in status if line.startswith("RssAnon:"))
    return total


@dataclass
class Phase:
    """What a driver did between two pauses, and what the server took for it."""

    said: dict[str, Any]
    cpu_s: float
    grown_bytes: int

    def speed(self) -> Measures:
        return {"rate": self.said["rate"], "cpu us/op": self.cpu_s / self.said["operations"] * 1e6}

    def latency(self) -> Measures:
        return {f"p{q} ms": self.said["latency"][q] / 1e3 for q in ("50", "99")}

    def memory(self) -> Measures:
        return {"count": self.said["operations"], "RAM B each": self.grown_bytes / self.said["operations"]}


@dataclass
class Target:
    """A port to load, and the processes whose work counts."""

    name: str
    port: int
    pids: Sequence[int]
    args: argparse.Namespace
    load_cpu: str

    def drive(self, options: Sequence[str], program: str = "bench-amqp-load") -> dict[str, Phase]:
        argv = ["taskset", "-c", self.load_cpu, os.path.join(self.args.build, program), "127.0.0.1", str(self.port)]
        argv += ["phases=1", f"seconds={min(self.args.seconds, SECONDS_MAX)}", *options]
        phases = {}
        cpu, rss = cpu_s(self.pids), rss_bytes(self.pids)
        with subprocess.Popen(["timeout", "300", *argv], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as driver:
            assert driver.stdin is not None and driver.stdout is not None
            for said in map(json.loads, driver.stdout):
                cpu_before, rss_before = cpu, rss
                cpu, rss = cpu_s(self.pids), rss_bytes(self.pids)
                phases[said["phase"]] = Phase(said, cpu - cpu_before, rss - rss_before)
                os.write(driver.stdin.fileno(), b"\n")
        if driver.returncode != 0:
            raise RuntimeError(f"{' '.join(argv)} ended with {driver.returncode}")
        return phases

    def timed(self, options: Sequence[str], program: str = "bench-amqp-load") -> Measures:
        """For a load whose latencies matter."""
        run = self.args.hiccups.undisturbed(lambda: self.drive(options, program))["run"]
        return run.speed() | run.latency()


def rows_of(t: Target) -> Iterator[tuple[str, Measures]]:
    """The backlog is first, for its memory. The many queues are last, and stay: deleting them takes RabbitMQ long."""
    t.drive(["persistent=1", "confirm=100", "seconds=0.5"])
    backlog = t.drive([f"backlog={BACKLOG[t.name]}", "persistent=1", "confirm=10000", *BATCHED])
    yield "backlog of 16 B persistent: filling", backlog["fill"].memory() | backlog["fill"].speed()
    yield "backlog of 16 B persistent: draining", backlog["run"].speed()
    for case, options in FLOWS.items():
        speed = t.drive(options)["run"].speed()
        yield case, speed
        if case in HALVED:
            yield f"{case}, half load", t.timed([*options, f"rate={speed['rate'] / 2}"])
    for case, options in CALLS.items():
        run = t.drive(options, "bench-amqp-rpc")["run"]
        yield case, run.speed() | run.latency()
    for kind, count, options in (
        ("durable", DURABLE_QUEUES[t.name], ["persistent=1", "confirm=100"]),
        ("transient", TRANSIENT_QUEUES, []),
    ):
        many = t.drive([f"spread={count}", "clients=10", "keep=1", "warm=1", *options])
        yield f"many {kind} queues: declaring", many["declare"].memory() | many["declare"].speed()
        yield f"many {kind} queues: the first message", many["warm"].speed()
        yield f"many {kind} queues: 16 B{', confirms' if options else ''}, 10+10", many["run"].speed()


@contextlib.contextmanager
def alone(server: Any, servers: Sequence[Any]) -> Iterator[None]:
    """The others stand still meanwhile: an idle BEAM is not idle."""
    others = [s.pid for s in servers if s is not server]
    try:
        for pid in others:
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in others:
            os.kill(pid, signal.SIGCONT)


def bench_wide(args: argparse.Namespace, results: Any, new_server: Callable[..., Any], load_cpu: str) -> None:
    """Each row on one server and then on the other."""
    cases = set()
    for _ in range(args.rounds):
        with contextlib.ExitStack() as stack:
            servers = [new_server(name, "amqp", args) for name in ["gomsg"] * args.us + ["rabbitmq"] * args.peers]
            for s in servers:
                stack.callback(s.start().stop)
            rows = [(s, rows_of(Target(s.name, s.port, [s.pid], args, load_cpu))) for s in servers]
            for s, its_rows in itertools.cycle(rows):
                with alone(s, servers):
                    row = next(its_rows, None)
                if row is None:
                    break
                cases.add(row[0])
                results.add(row[0], s.name, **row[1])
    results.show(cases, "rabbitmq")


def leads(three: Any, node: int, queue: str) -> bool:
    data = f"{three.dir}/c/n{node + 1}/data"
    rows = json.loads(subprocess.check_output([three.ctl, "--json", "-d", data, "queues", "--local"], timeout=20))
    return any(row["name"] == queue and not row["error"] for row in rows)


def bench_forwarding(args: argparse.Namespace, results: Any, three: Any, load_cpu: str) -> None:
    """The CPU of all three nodes when the clients are at a gateway, beside that when they are at the queue's leader."""
    cases = {f"forwarded: {case}": options for case, options in FORWARDED.items()}
    try:
        three.start()
        ports = [int(row["amqp"].rpartition(":")[2]) for row in three.rows]
        for number, (case, options) in enumerate(cases.items()):
            options = [*options, f"name={number}", "keep=1"]
            Target("", ports[0], three.pids, args, load_cpu).drive([*options, "seconds=0.2"])
            leaders = [node for node in range(3) if leads(three, node, f"load-{number}-000000")]
            if len(leaders) != 1:
                raise RuntimeError(f"{len(leaders)} nodes say that they lead the queue")
            for _ in range(args.rounds):
                for name, node in (("gomsg", (leaders[0] + 1) % 3), ("at leader", leaders[0])):
                    t = Target(name, ports[node], three.pids, args, load_cpu)
                    paced = any(option.startswith("rate=") for option in options)
                    results.add(case, name, **(t.timed(options) if paced else t.drive(options)["run"].speed()))
    finally:
        three.stop()
    results.show(cases, "at leader")
