"""CPU time and memory beside Valkey and Redis, under valkey-benchmark."""

import contextlib
import csv
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial

from bench_report import Row, Sample, measure_row, titled
from bench_servers import Server, Settings, free_port, gomsg_builds
from peer_packages import conda_prefix

# Like GoMsg, the peers fsync once a second. They do not rewrite their logs during a run.
PERSISTENCE = ["--save", "", "--appendonly", "yes", "--appendfsync", "everysec", "--auto-aof-rewrite-percentage", "0"]
PEERS = {"Valkey": ("valkey", "valkey-server"), "Redis": ("redis8", "redis-server")}


@dataclass
class Load:
    title: str
    command: str  # with # for a key's number and $ for a value
    count: int
    pipeline: int = 1
    keys: int = 300_000
    size: int = 32
    clients: int = 50
    ack: str = "leader"  # GoMsg's kv.ack; beside "synced", the peers have appendfsync always

    @property
    def sharded(self) -> bool:
        """Whether several GoMsg nodes run in cluster mode instead of primary mode."""
        return "{tag}" in self.command


LOADS = {
    1: [
        Load("SET", "SET key:# $", 40_000),
        Load("GET", "GET key:#", 40_000),
        Load("SET, pipelines of 16", "SET key:# $", 250_000, 16),
        Load("GET, pipelines of 16", "GET key:#", 300_000, 16),
        Load("SET, 64 KiB", "SET large:# $", 4000, keys=1000, size=65536),
        Load("GET, 64 KiB", "GET large:#", 10_000, keys=1000, size=65536),
    ],
    3: [
        Load("SET", "SET key:{tag}:# $", 40_000),
        Load("SET, pipelines of 16", "SET key:{tag}:# $", 200_000, 16),
        Load("quorum SET", "SET key:{tag}:# $", 40_000, ack="quorum"),
        Load("quorum SET, primary mode", "SET key:# $", 40_000, ack="quorum"),
    ],
}
SYNCED = [
    Load("synced SET, 1 client", "SET key:# $", 3000, keys=100_000, clients=1, ack="synced"),
    Load("synced SET", "SET key:# $", 40_000, keys=100_000, ack="synced"),
    Load("synced SET, pipelines of 16", "SET key:# $", 250_000, 16, keys=100_000, ack="synced"),
]
PRIMARY_MODE = "--resp.mode=primary", "--resp.sentinel_port=0"
VALUES = [
    Load("string of 32 bytes", "SET key:# $", 1_000_000, 100),
    Load("set of 10 integers", "SADD key:#" + "".join(f" {1000 + i}" for i in range(10)), 400_000, 100),
    Load("sorted set of 5", "ZADD key:#" + "".join(f" {i} member{i}" for i in range(5)), 400_000, 100),
    Load("list of 5 times 12 bytes", "RPUSH key:#" + " $" * 5, 400_000, 100, size=12),
    Load("list of 100 times 32 bytes", "RPUSH key:#" + " $" * 100, 20_000, 10),
    Load("hash of 300 times 12 bytes", "HSET key:#" + "".join(f" field{i} $" for i in range(300)), 5000, size=12),
]


def is_serving(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"INFO replication\r\n")
        info = connection.recv(65536)
    return b"role:master" in info or b"master_link_status:up" in info


def primary_port(server: Server) -> int:
    with socket.create_connection(("127.0.0.1", server.port)) as connection:
        connection.sendall(b"SENTINEL get-master-addr-by-name mymaster\r\n")
        return int(connection.recv(1024).split()[-1])


@contextlib.contextmanager
def redis_peer(settings: Settings, name: str, nodes: int, *options: str) -> Iterator[Server]:
    package, program = PEERS[name]
    with Server(name) as server:
        for i in range(nodes):
            port = free_port() if i else server.port
            role = ["--replicaof", "127.0.0.1", str(server.port)] if i else ["--repl-diskless-sync-delay", "0"]
            (server.folder / str(i)).mkdir()
            path = conda_prefix(settings.peers, package) / "bin" / program
            server.spawn([path, "--bind", "127.0.0.1", "--port", port, "--dir", i, *PERSISTENCE, *options, *role])
            server.wait_until(is_serving, port)
        yield server


@contextlib.contextmanager
def redis_servers(settings: Settings, nodes: int, ack: str = "leader", sharded: bool = False) -> Iterator[list[Server]]:
    mode = PRIMARY_MODE if nodes > 1 and not sharded else ()
    fsync = ("--appendfsync", "always") if ack == "synced" else ()
    builds = gomsg_builds(settings, "resp", nodes, *mode, f"--kv.ack={ack}", default_acks=ack == "synced")
    with builds as ours, contextlib.ExitStack() as stack:
        for server in ours if mode else ():
            server.port = primary_port(server)
        yield [*ours, *(stack.enter_context(redis_peer(settings, name, nodes, *fsync)) for name in PEERS)]


def run_load(settings: Settings, load: Load, server: Server, *flags: str) -> float:
    """Returns the rate once the server has finished its background work."""
    if server.name not in PEERS and load.sharded:
        flags += ("--cluster",)
    options = f"-h 127.0.0.1 -p {server.port} --csv -n {load.count} -P {load.pipeline} -r {load.keys} -d {load.size}"
    command = load.command.replace("#", "__rand_int__").replace("$", "__data__")
    program = str(conda_prefix(settings.peers, "valkey") / "bin/valkey-benchmark")
    argv = [program, *options.split(), "-c", str(load.clients), *flags, "--", *command.split()]
    output = subprocess.run(argv, capture_output=True, text=True, check=True, timeout=300).stdout
    for _ in range(40):
        before = server.cpu_seconds()
        time.sleep(0.04)
        if server.cpu_seconds() - before < 0.004:
            break
    return float(next(csv.reader(output.splitlines()[-1:]))[1])


def measure_cpu(settings: Settings, load: Load, server: Server) -> Sample:
    load = replace(load, count=int(load.count * settings.scale))
    os.sync()
    before = server.cpu_seconds()
    rate = run_load(settings, load, server)
    return Sample((server.cpu_seconds() - before) / load.count * 1e6, rate)


def operations(settings: Settings) -> Iterator[Row]:
    for nodes in settings.sizes:
        for load in (load for load in LOADS[nodes] + SYNCED if settings.rows.search(load.title)):
            fill = replace(load, command=f"SET {load.command.split()[1]} $", count=load.keys)
            with redis_servers(settings, nodes, load.ack, load.sharded) as servers:
                for server in servers:
                    run_load(settings, replace(fill, pipeline=100), server, "--sequential", "-c", "3")
                yield measure_row(titled(load.title, nodes), servers, 3, partial(measure_cpu, settings, load))


def measure_memory(settings: Settings, load: Load, server: Server) -> Sample:
    """A first batch of other keys takes the fixed costs out of the result."""
    other = replace(load, command=load.command.replace("key:", "old:"), count=load.count // 4, keys=load.count)
    run_load(settings, other, server, "--sequential", "-c", "2")
    before = server.anonymous_bytes()
    run_load(settings, replace(load, keys=load.count), server, "--sequential", "-c", "2")
    return Sample((server.anonymous_bytes() - before) / load.count)


def memory(settings: Settings) -> Iterator[Row]:
    for load in (load for load in VALUES if settings.rows.search(load.title)):
        with redis_servers(settings, 1) as servers:
            yield measure_row(load.title, servers, 1, partial(measure_memory, settings, load))
