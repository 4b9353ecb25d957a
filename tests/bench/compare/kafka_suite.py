"""CPU time beside a warm Kafka, under Kafka's performance tools with the clients' default settings."""

import contextlib
import itertools
import json
import os
import random
import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench_report import Row, Sample, medians, titled
from bench_servers import Server, Settings, accepts, free_port, gomsg_builds
from java_tools import Tools, java_tools
from peer_packages import class_path

WARM_UP_S = {1: 75, 3: 150}
RETENTION_TIMEOUT_S = 150
# Those of kafka-server-start.sh. The last keeps compiler threads alive, so that their time can be subtracted.
JVM_OPTIONS = """-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35
    -XX:MaxInlineLevel=15 -XX:-UseDynamicNumberOfCompilerThreads"""
PRODUCED = r"(\d+) records sent, ([\d.]+) records/sec.* ms 99th"
SENT = r"sent (\d+) at ([\d.]+)"
CONSUMED = r"(?m)^(?:[^,\n]+, ){4}(\d+), .*, ([\d.]+)$"


@dataclass
class Load:
    title: str
    size: int
    codec: str
    count: int
    rate: int = -1  # records per second; -1: unlimited


LOADS = [
    Load("100 B", 100, "none", 700_000),
    Load("1 KiB", 1024, "none", 100_000),
    Load("1 KiB, lz4", 1024, "lz4", 100_000),
]


@contextlib.contextmanager
def kafka(jars: str, nodes: int) -> Iterator[Server]:
    with Server("Kafka") as server:
        ports = [(free_port(), free_port()) for _ in range(nodes)]
        server.port = ports[0][0]
        for i, (client_port, controller_port) in enumerate(ports):
            properties = {
                "process.roles": "broker,controller",
                "node.id": i,
                "controller.quorum.voters": ",".join(f"{k}@127.0.0.1:{pair[1]}" for k, pair in enumerate(ports)),
                "controller.listener.names": "CONTROLLER",
                "listeners": f"PLAINTEXT://127.0.0.1:{client_port},CONTROLLER://127.0.0.1:{controller_port}",
                "log.dirs": server.folder / f"data{i}",
                "default.replication.factor": nodes,
                "min.insync.replicas": nodes // 2 + 1,
                "offsets.topic.replication.factor": nodes,
                "offsets.topic.num.partitions": 4,
                "group.initial.rebalance.delay.ms": 0,
                "log.segment.delete.delay.ms": 100,
                "log.initial.task.delay.ms": 500,
                "log.retention.check.interval.ms": 5000,
            }
            path = server.folder / f"{i}.properties"
            path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
            storage_tool = ["java", "-XX:TieredStopAtLevel=1", "-cp", jars, "kafka.tools.StorageTool"]
            subprocess.run(
                [*storage_tool, "format", "-t", "AAAAAAAAQACAAAAAAAAAAw", "-c", path], check=True, capture_output=True
            )
            server.spawn(
                ["java", *JVM_OPTIONS.split(), f"-Djava.io.tmpdir={server.folder}", "-cp", jars, "kafka.Kafka", path]
            )
        for client_port, _ in ports:
            server.wait_until(accepts, client_port)
        yield server


def payload_file(folder: Path, size: int) -> Path:
    """Lines of JSON-like text, which compresses as application data does."""
    path = folder / f"payload-{size}"
    if not path.exists():
        rand = random.Random(1)
        words = ["".join(rand.choices("etaoinshrdlucmfw", k=rand.randint(3, 9))) for _ in range(300)]
        items = [{"id": rand.getrandbits(30), "text": " ".join(rand.choices(words, k=6))} for _ in range(size * 40)]
        text = json.dumps(items)
        path.write_text("".join(text[at : at + size] + "\n" for at in range(0, len(text) - size, size)))
    return path


def measure(tools: Tools, server: Server, command: str, summary: str) -> Sample:
    cpu, jit = server.cpu_seconds(), server.jit_seconds()
    output = "".join(tools(command))
    cpu, jit = server.cpu_seconds() - cpu, server.jit_seconds() - jit
    found = re.search(summary, output)
    if not found or "Exception" in output or "WARNING" in output:
        raise RuntimeError(f"{server.name}: {command}: {output[-2000:]}")
    return Sample((cpu - jit) / int(found[1]) * 1e6, float(found[2]), jit / int(found[1]) * 1e6)


class Topic:
    """A topic for one round of a load."""

    def __init__(self, settings: Settings, tools: Tools, server: Server, load: Load) -> None:
        self.tools, self.server, self.load, self.count = tools, server, load, int(load.count * settings.scale)
        self.address, self.name = f"127.0.0.1:{server.port}", f"t{time.time_ns()}"
        self.flags = f"--bootstrap-server {self.address} --topic {self.name} --num-records {self.count}"

    def admin(self, command: str, arguments: str = "") -> str:
        return "".join(self.tools(f"{command} {self.address} {self.name} {arguments}"))

    def start_offset(self) -> int:
        return int(re.findall(r"offset: (\d+)", self.admin("start"))[0])

    def produce(self) -> Sample:
        payload = payload_file(self.server.folder, self.load.size)
        flags = f"--payload-file {payload} --command-property compression.type={self.load.codec}"
        command = f"produce {self.flags} --throughput {self.load.rate} {flags}"
        return measure(self.tools, self.server, command, PRODUCED)

    def consume(self) -> Sample:
        command = f"consume {self.flags} --group {self.name} --timeout 60000 --hide-header"
        return measure(self.tools, self.server, command, CONSUMED)


Steps = dict[str, Sample]  # by the first word of the row's title


def produce_and_consume(topic: Topic) -> Steps:
    return {"produce": topic.produce(), "consume": topic.consume()}


def produce_only(topic: Topic) -> Steps:
    return {"produce": topic.produce()}


def send(topic: Topic, producers: int = 1, keyed: bool = False) -> Steps:
    command = f"send {topic.address} {topic.name} {topic.count} {topic.load.size} {producers} {keyed}"
    return {"produce": measure(topic.tools, topic.server, command, SENT)}


def produce_until_deletion(topic: Topic) -> Iterator[Sample]:
    start, deadline = topic.start_offset(), time.monotonic() + RETENTION_TIMEOUT_S
    while time.monotonic() < deadline:
        yield topic.produce()
        if topic.start_offset() > start:
            yield topic.produce()  # the files are unlinked in the background
            return
    raise RuntimeError(f"{topic.server.name} deleted no segment")


def produce_at_retention_limit(topic: Topic) -> Steps:
    """Fills the topic, and measures until retention has deleted the excess. GoMsg does that once a minute."""
    topic.produce()
    costs, rates, jit_costs = zip(*produce_until_deletion(topic), strict=True)
    return {"produce": Sample(statistics.mean(costs), statistics.harmonic_mean(rates), statistics.mean(jit_costs))}


def drain_backlog(topic: Topic) -> Steps:
    topic.produce()
    topic.server.evict_page_cache()
    before = topic.server.bytes_read_from_disk()
    consumed = topic.consume()
    share = (topic.server.bytes_read_from_disk() - before) / (topic.count * topic.load.size)
    if share < 0.8:
        raise RuntimeError(f"{topic.server.name} read only {share:.0%} of the backlog from disk; is TMPDIR on a disk?")
    return {"consume": consumed}


@dataclass
class Scenario:
    load: Load
    steps: Callable[[Topic], Steps]
    topic_settings: str = ""
    rounds: int = 3
    default_fsync: bool = False  # a standalone GoMsg fsyncs before it responds; Kafka never does


SCENARIOS = [
    *(Scenario(load, produce_and_consume) for load in LOADS),
    Scenario(Load("1 KiB, keyed", 1024, "none", 100_000), partial(send, keyed=True)),
    Scenario(Load("1 KiB, 50 producers", 1024, "none", 100_000), partial(send, producers=50)),
    Scenario(
        Load("1 KiB, retention limit, 25,000/s", 1024, "none", 100_000, rate=25_000),
        produce_at_retention_limit,
        f"retention.bytes={16 << 20} segment.bytes={16 << 20}",
        rounds=1,
    ),
    Scenario(Load("1 KiB, backlog on disk", 1024, "none", 400_000), drain_backlog),
    Scenario(Load("100 B, default fsync", 100, "none", 700_000), produce_only, default_fsync=True),
    Scenario(Load("1 KiB, default fsync", 1024, "none", 100_000), produce_only, default_fsync=True),
]


def run_round(settings: Settings, tools: Tools, server: Server, scenario: Scenario) -> Steps:
    topic = Topic(settings, tools, server, scenario.load)
    topic.admin("create", scenario.topic_settings)
    os.sync()
    steps = scenario.steps(topic)
    topic.admin("delete")
    return steps


def compare(settings: Settings, tools: Tools, peer: Server, scenarios: list[Scenario]) -> Iterator[Row]:
    nodes = len(peer.pids)
    warm_at = time.monotonic() + WARM_UP_S[nodes] * settings.scale
    for scenario in itertools.cycle(scenarios):
        run_round(settings, tools, peer, scenario)
        if time.monotonic() > warm_at:
            break
    for default_fsync, group in itertools.groupby(scenarios, lambda scenario: scenario.default_fsync):
        options = [] if default_fsync else ["--kafka.standalone_fsync=false"]
        with gomsg_builds(settings, "kafka", nodes, "--kafka.group_initial_rebalance_delay=0", *options) as ours:
            for scenario in group:
                rounds = [
                    {s.name: run_round(settings, tools, s, scenario) for s in (*ours, peer)}
                    for _ in range(scenario.rounds)
                ]
                for step in rounds[0][peer.name]:
                    samples = {name: medians(result[name][step] for result in rounds) for name in rounds[0]}
                    yield Row(titled(f"{step} {scenario.load.title}", nodes), samples)


def records(settings: Settings) -> Iterator[Row]:
    jars = class_path(settings.peers, "kafka4")
    selected = [scenario for scenario in SCENARIOS if settings.rows.search(scenario.load.title)]
    with java_tools(jars, "KafkaTools.java") as tools:
        for nodes in settings.sizes:
            if scenarios := [scenario for scenario in selected if nodes == 1 or not scenario.default_fsync]:
                with kafka(jars, nodes) as peer:
                    yield from compare(settings, tools, peer, scenarios)
