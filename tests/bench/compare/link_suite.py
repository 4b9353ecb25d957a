"""A standby cluster: CPU time beside two warm Kafka clusters with MirrorMaker 2, and lag at half load."""

import contextlib
import json
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from bench_report import Row, Sample, medians, titled
from bench_servers import Server, Settings, accepts, gomsg
from java_tools import Tools, java_tools
from kafka_suite import JVM_OPTIONS, LOADS, Load, kafka, payload_file
from peer_packages import class_path

TOPIC = "mirrored"
DELAY_MS = 40  # in each direction
LAG_SECONDS = 15
WARM_UP_S = 120


def link(settings: Settings, server: Server, *words: str) -> Any:
    command = [str(settings.build / "gomsgctl"), "--json", "-d", str(server.folder / "n0"), "link", *words]
    return json.loads(subprocess.check_output(command))


@contextlib.contextmanager
def linked(settings: Settings, nodes: int, delay_ms: int = 0) -> Iterator[list[Server]]:
    """A source and its standby."""
    options = ["--kafka.standalone_fsync=false", f"--cluster.link_secret={'0' * 32}"]
    with Server("relay") as relay:
        advertise = [f"--cluster.link_advertise=127.0.0.1:{relay.port}"] if delay_ms else []
        with (
            gomsg(settings, "kafka", nodes, *options, *advertise, with_link=True) as source,
            gomsg(settings, "kafka", nodes, *options, with_link=True) as standby,
        ):
            if delay_ms:
                program = Path(__file__).with_name("delay_relay.py")
                relay.spawn([sys.executable, program, relay.port, source.link_port, delay_ms])
                relay.wait_until(accepts, relay.port)
            link(settings, standby, "create", "dr", f"127.0.0.1:{relay.port if delay_ms else source.link_port}")
            yield [source, standby]


@contextlib.contextmanager
def mirrored(jars: str, nodes: int) -> Iterator[list[Server]]:
    """A source, a target and MirrorMaker."""
    with kafka(jars, nodes) as source, kafka(jars, nodes) as target, Server("MirrorMaker") as mirror:
        topics = ["checkpoints.topic", "heartbeats.topic", "offset-syncs.topic"]
        topics += ["offset.storage", "status.storage", "config.storage"]
        properties = {
            "clusters": "a,b",
            "a.bootstrap.servers": f"127.0.0.1:{source.port}",
            "b.bootstrap.servers": f"127.0.0.1:{target.port}",
            "a->b.enabled": "true",
            "a->b.topics": TOPIC,
            "refresh.topics.interval.seconds": 10,
            "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "replication.factor": nodes,
        } | {f"{topic}.replication.factor": nodes for topic in topics}
        path = mirror.folder / "mirror.properties"
        path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        mirror.spawn(["java", *JVM_OPTIONS.split(), "-cp", jars, "org.apache.kafka.connect.mirror.MirrorMaker", path])
        yield [source, target, mirror]


def record_count(tools: Tools, server: Server) -> int:
    return int(re.findall(r"records: (\d+)", "".join(tools(f"count 127.0.0.1:{server.port} {TOPIC}")))[0])


def produce(tools: Tools, source: Server, load: Load, count: int, rate: int = -1) -> None:
    command = f"produce --bootstrap-server 127.0.0.1:{source.port} --topic {TOPIC} --num-records {count}"
    payload = f"--payload-file {payload_file(source.folder, load.size)}"
    list(tools(f"{command} --throughput {rate} {payload} --command-property compression.type={load.codec}"))


def replicate(tools: Tools, servers: list[Server], load: Load) -> Sample:
    """From the first produced record until the last is readable in the second cluster."""

    def cpu_seconds() -> float:
        return sum(server.cpu_seconds() - server.jit_seconds() for server in servers)

    source, target = servers[:2]
    goal = record_count(tools, source) + load.count
    before, begun = cpu_seconds(), time.monotonic()
    produce(tools, source, load, load.count)
    target.wait_until(lambda: record_count(tools, target) >= goal)
    return Sample((cpu_seconds() - before) / load.count * 1e6, load.count / (time.monotonic() - begun))


def lag_at_half_load(settings: Settings, tools: Tools, nodes: int, load: Load) -> str:
    with linked(settings, nodes, DELAY_MS) as servers, ThreadPoolExecutor() as pool:
        list(tools(f"create 127.0.0.1:{servers[0].port} {TOPIC}"))
        burst = Load(load.title, load.size, load.codec, 4 * load.count)
        rate = int(replicate(tools, servers, burst).rate / 2)
        producer, lags = pool.submit(produce, tools, servers[0], load, rate * LAG_SECONDS, rate), []
        while not producer.done():
            time.sleep(0.1)
            lags.append(link(settings, servers[1], "list")[0]["lag_us"] / 1e6)
        producer.result()
    return f"{titled(load.title, nodes)} at {rate}/s: lag {statistics.median(lags):.2f} s, at most {max(lags):.2f} s"


def records(settings: Settings) -> Iterator[Row]:
    """The compared clusters have one node each, because seven JVMs on one core do not get warm."""
    jars = class_path(settings.peers, "mirrormaker4")
    loads = [load for load in LOADS if settings.rows.search(load.title)]
    with java_tools(jars, "KafkaTools.java") as tools:
        with mirrored(jars, 1) as peer, linked(settings, 1) as ours:
            for servers in ours, peer:
                list(tools(f"create 127.0.0.1:{servers[0].port} {TOPIC}"))
                replicate(tools, servers, loads[0])
            warm_at = time.monotonic() + WARM_UP_S * settings.scale
            while time.monotonic() < warm_at:
                for load in loads:
                    replicate(tools, peer, load)
            for load in loads:
                rounds = [{s[0].name: replicate(tools, s, load) for s in (ours, peer)} for _ in range(3)]
                yield Row(load.title, {name: medians(r[name] for r in rounds) for name in rounds[0]})
        for load in loads:
            print("\n" + lag_at_half_load(settings, tools, max(settings.sizes), load))
