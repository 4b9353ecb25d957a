"""CPU time beside RabbitMQ, under PerfTest with one producer and one consumer per queue."""

import contextlib
import itertools
import os
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench_report import Row, Sample, measure_row, titled
from bench_servers import Server, Settings, accepts, free_port, gomsg_builds
from java_tools import Tools, java_tools
from peer_packages import class_path, conda_prefix

WARM_UP_S, RUN_S = 20, 7
# One scheduler without busy waiting, which would count as CPU time.
ERLANG_OPTIONS = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none +stbt u -kernel inet_dist_use_interface {127,0,0,1}"


@dataclass
class Load:
    title: str
    flags: str
    queues: int = 1


COMMON = [
    Load("quorum, 100 in flight", "--quorum-queue -c 100"),
    Load("quorum, 1 in flight", "--quorum-queue -c 1"),
    Load("non-durable, 100 in flight", "-c 100"),
]
LOADS = {
    1: [Load(f"classic, {n} in flight", f"-f persistent -ad false -c {n}") for n in (100, 1)] + COMMON,
    3: [Load("10 quorum, 1 in flight", "--quorum-queue -c 1", 10), *COMMON],
}


@contextlib.contextmanager
def rabbitmq(prefix: Path, nodes: int) -> Iterator[Server]:
    with Server("RabbitMQ") as server:
        folder, epmd_port = server.folder, free_port()
        (folder / "plugins").write_text("[].\n")
        server.spawn([prefix / "bin/epmd", "-address", "127.0.0.1", "-port", epmd_port])
        for i in range(nodes):
            port = free_port() if i else server.port
            lines = [f"listeners.tcp.1 = 127.0.0.1:{port}", "vm_memory_high_watermark.absolute = 2GB"]
            lines += [f"cluster_formation.classic_config.nodes.{k + 1} = n{k}@localhost" for k in range(i + 1) if i]
            (folder / f"{i}.conf").write_text("\n".join(lines) + "\n")
            variables = {
                "PATH": f"{prefix}/bin:{os.environ['PATH']}",
                "HOME": folder,
                "ERL_EPMD_ADDRESS": "127.0.0.1",
                "ERL_EPMD_PORT": epmd_port,
                "RABBITMQ_DIST_PORT": free_port(),
                "RABBITMQ_NODENAME": f"n{i}@localhost",
                "RABBITMQ_CONFIG_FILE": folder / f"{i}.conf",
                "RABBITMQ_CONF_ENV_FILE": os.devnull,
                "RABBITMQ_MNESIA_BASE": folder,
                "RABBITMQ_LOG_BASE": folder,
                "RABBITMQ_ENABLED_PLUGINS_FILE": folder / "plugins",
                "RABBITMQ_PID_FILE": folder / f"{i}.pid",
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": ERLANG_OPTIONS,
            }
            server.spawn([prefix / "lib/rabbitmq/sbin/rabbitmq-server"], {k: str(v) for k, v in variables.items()})
            server.wait_until(accepts, port)
            if i:
                server.wait_until(has_joined, folder, i)
        server.pids = [int((folder / f"{i}.pid").read_text()) for i in range(nodes)]
        yield server


def has_joined(folder: Path, node: int) -> bool:
    return f"node n{node}@localhost up" in (folder / "n0@localhost.log").read_text()


def measure(tools: Tools, load: Load, seconds: int, server: Server) -> Sample:
    """Uses PerfTest's report of each second, except the first two and the last."""
    queues = f"--queue-pattern q{time.time_ns()}-%d --queue-pattern-from 1 --queue-pattern-to {load.queues}"
    clients = f"-x {load.queues} -y {load.queues} -z {seconds} -s 1000 -q 300 {load.flags}"
    reports, output = [], ""
    os.sync()
    for line in tools(f"--uri amqp://guest:guest@127.0.0.1:{server.port} {queues} {clients}"):
        output += line
        found = re.search(r"time:? ([\d.]+) ?s.*received: ([\d.]+) msg/s", line)
        if found and 1.5 < float(found[1]) < seconds - 0.3:
            reports.append((float(found[1]), float(found[2]), server.cpu_seconds()))
    received = sum((end - start) * rate for (start, _, _), (end, rate, _) in itertools.pairwise(reports))
    if not received:
        raise RuntimeError(f"{server.name}, {load.title}: {output[-2000:]}")
    (start, _, cpu_before), (end, _, cpu_after) = reports[0], reports[-1]
    return Sample((cpu_after - cpu_before) / received * 1e6, received / (end - start))


def messages(settings: Settings) -> Iterator[Row]:
    prefix = conda_prefix(settings.peers, "rabbit4")
    warm_up, seconds = (max(5, int(s * settings.scale)) for s in (WARM_UP_S, RUN_S))
    with java_tools(class_path(settings.peers, "perftest"), "AmqpTools.java") as tools:
        for nodes in settings.sizes:
            with rabbitmq(prefix, nodes) as peer, gomsg_builds(settings, "amqp", nodes) as ours:
                measure(tools, COMMON[0], warm_up, peer)
                for load in (load for load in LOADS[nodes] if settings.rows.search(load.title)):
                    yield measure_row(
                        titled(load.title, nodes), [*ours, peer], 1, partial(measure, tools, load, seconds)
                    )
