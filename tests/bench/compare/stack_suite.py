"""Three GoMsg nodes beside Valkey with two replicas, three Kafka brokers and three RabbitMQ nodes, at fixed rates.

GoMsg runs at the peers' durability, and again with its default ack levels. The sides run one after the other, because
idle servers also use the cores and the disk. A row with one load counts the CPU time of the server that receives it.
Disk bytes are those of the whole device. A node of the peers is one process of each server that is counted.
"""

import contextlib
import json
import os
import re
import statistics
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from amqp_suite import rabbitmq
from bench_report import SATURATED, figure, print_row
from bench_servers import Server, Settings, gomsg, shared_cores
from java_tools import Tools, java_tools
from kafka_suite import kafka
from peer_packages import class_path, conda_prefix
from redis_suite import PRIMARY_MODE, primary_port, redis_peer

NODES, ROUNDS, RUN_S, IDLE_S = 3, 3, 10, 2
RATES = {"Redis": 1000, "Kafka": 1000, "AMQP": 200}
WORKLOADS = {f"{name} alone": [name] for name in RATES} | {"all at once": list(RATES)}
WARM_UP_RATES = RATES | {"Kafka": 3000}
BUSY, WAITING = "both cores, % busy with clients", "server threads waiting for a core"
WAITING_MAX = 1  # on average
Figures = dict[str, float]


@dataclass
class Side:
    servers: dict[str, Server]  # both by the name of the load
    ports: dict[str, int]
    warm_up_s: int


@contextlib.contextmanager
def our_side(settings: Settings, default_acks: bool = False) -> Iterator[Side]:
    with gomsg(settings, "resp", NODES, *PRIMARY_MODE, default_acks=default_acks) as server:
        listeners = server.protocol_ports
        ports = {"Redis": primary_port(server), "Kafka": listeners["kafka"], "AMQP": listeners["amqp"]}
        yield Side(dict.fromkeys(RATES, server), ports, 40)  # for the clients' JVM


@contextlib.contextmanager
def peer_side(settings: Settings) -> Iterator[Side]:
    with (
        redis_peer(settings, "Valkey", NODES) as valkey,
        kafka(class_path(settings.peers, "kafka4"), NODES) as brokers,
        rabbitmq(conda_prefix(settings.peers, "rabbit4"), NODES) as rabbit,
    ):
        servers = {"Redis": valkey, "Kafka": brokers, "AMQP": rabbit}
        yield Side(servers, {name: server.port for name, server in servers.items()}, 150)


OUR_SIDES = {"GoMsg": our_side, "defaults": partial(our_side, default_acks=True)}


def disk_bytes(folder: Path) -> int:
    """Written to the folder's device. The counters of a process are too high with large folios."""
    device = folder.stat().st_dev
    path = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    if not path.exists():
        raise RuntimeError(f"{folder} is not directly on a block device; set TMPDIR")
    os.sync()
    return 512 * int(path.read_text().split()[6])


def idle_seconds_per_core() -> float:
    rows = {name: ticks for name, *ticks in map(str.split, Path("/proc/stat").read_text().splitlines())}
    idle_and_iowait = (sum(map(int, rows[f"cpu{cpu}"][3:5])) for cpu in os.sched_getaffinity(0))
    return statistics.mean(idle_and_iowait) / os.sysconf("SC_CLK_TCK")


class Usage:
    """The resources that servers use from now on."""

    def __init__(self, servers: set[Server]) -> None:
        self.servers = servers
        self.before = self.read()
        self.start, self.idle = time.monotonic(), idle_seconds_per_core()

    def read(self) -> tuple[float, Counter[str], Counter[str]]:
        return (
            sum(server.cpu_seconds() - server.jit_seconds() for server in self.servers),
            sum((s.thread_counters("status", r"\nvoluntary_ctxt_switches:\s+(\d+)") for s in self.servers), Counter()),
            sum((s.thread_counters("schedstat", r" (\d+) ") for s in self.servers), Counter()),
        )

    def figures(self) -> Figures:
        idle, idle_until = idle_seconds_per_core() - self.idle, time.monotonic()
        cpu, wakeups, waited_ns = self.read()
        seconds = time.monotonic() - self.start
        return {
            "CPU, % of a core": 100 * (cpu - self.before[0]) / seconds,
            "wakeups per node and second": (wakeups - self.before[1]).total() / NODES / seconds,
            WAITING: (waited_ns - self.before[2]).total() / 1e9 / seconds,
            BUSY: 100 * (1 - idle / (idle_until - self.start)),
        }


def run_loads(tools: Tools, rates: dict[str, int], seconds: float) -> Figures:
    output = "".join(tools(f"run {seconds} " + " ".join(f"{name}={rate}" for name, rate in rates.items())))
    latencies = dict(re.findall(r"(?m)^latency (\w+) (.*)$", output))
    return {
        f"{name} {percentile}, ms": float(value)
        for name in rates
        for percentile, value in zip(("p50", "p99", "p99.9"), latencies[name].split(), strict=True)
    }


def measure_loads(tools: Tools, side: Side, loads: list[str], seconds: float) -> Figures:
    folder = side.servers[loads[0]].folder
    list(tools("gc"))  # so that the clients rarely pause during the run
    written = disk_bytes(folder)
    usage = Usage({side.servers[name] for name in loads})
    figures = run_loads(tools, {name: RATES[name] for name in loads}, seconds) | usage.figures()
    return figures | {"disk writes, MiB/s": (disk_bytes(folder) - written) / seconds / 2**20}


def measure_idle(side: Side, seconds: float) -> Figures:
    servers = set(side.servers.values())
    usage = Usage(servers)
    time.sleep(seconds)
    return usage.figures() | {"memory, MiB": sum(server.anonymous_bytes() for server in servers) / 2**20}


def measure_side(settings: Settings, tools: Tools, side: Side, titles: list[str]) -> dict[str, list[Figures]]:
    rounds: dict[str, list[Figures]] = {title: [] for title in titles}
    list(tools("connect " + " ".join(str(side.ports[name]) for name in RATES)))
    # In short runs, so that a cold server builds up no long backlog.
    warm_at = time.monotonic() + side.warm_up_s * settings.scale
    while time.monotonic() < warm_at:
        run_loads(tools, WARM_UP_RATES, RUN_S / 2 * settings.scale)
    for title in [title for title in titles if title in WORKLOADS] * ROUNDS:
        rounds[title].append(measure_loads(tools, side, WORKLOADS[title], RUN_S * settings.scale))
    list(tools("close"))
    if "idle" in titles:
        time.sleep(IDLE_S)
        rounds["idle"] = [measure_idle(side, IDLE_S) for _ in range(ROUNDS)]
    return rounds


def print_workload(title: str, rounds: dict[str, list[Figures]]) -> None:
    medians = {side: {name: statistics.median(r[name] for r in rs) for name in rs[0]} for side, rs in rounds.items()}
    for i, (name, theirs) in enumerate(medians["peers"].items()):
        cells = {"median": name, "peers": figure(theirs)}
        for side in OUR_SIDES:
            ours = medians[side][name]
            ratio = "" if theirs <= 0 else f"**{ours / theirs:.2f}**" if ours > theirs else f"{ours / theirs:.2f}"
            cells |= {side: figure(ours), f"{side} / peers": ratio}
        print_row(cells, None if i else f"stack: {title}")
    if short := [side for side, m in medians.items() if m[BUSY] >= 100 * SATURATED or m[WAITING] >= WAITING_MAX]:
        print(f"\nShort of CPU, so more cores would lower the latency: {', '.join(short)}.")


def compare(settings: Settings, results: Path) -> None:
    titles = [title for title in (*WORKLOADS, "idle") if settings.rows.search(title)]
    if not titles or NODES not in settings.sizes:
        return
    jars = ":".join(class_path(settings.peers, name) for name in ("kafka4", "perftest"))
    sides = {}
    with shared_cores(), java_tools(jars, "StackLoad.java") as tools:
        for name, start in (*OUR_SIDES.items(), ("peers", peer_side)):
            print(f"stack: starting {name}", file=sys.stderr)
            with start(settings) as side:
                print(f"stack: warming up and measuring {name}", file=sys.stderr)
                sides[name] = measure_side(settings, tools, side, titles)
            (results / "stack.json").write_text(json.dumps(sides, indent=1))
    for title in titles:
        print_workload(title, {name: rounds[title] for name, rounds in sides.items()})
