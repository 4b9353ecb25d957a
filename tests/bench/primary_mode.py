#!/usr/bin/env python3
"""Primary mode beside Valkey with two replicas and three Sentinels. Run it in the build directory.

Both acknowledge a write before it is replicated, and keep a log that they fsync in the background.

cpu     CPU time of the three servers per pipelined GET and SET
outage  time without writes for a Sentinel client after the primary is killed or paused
stalls  the slowest SET on a healthy primary during a snapshot, a resync and after a failover
"""

import argparse
import contextlib
import re
import signal
import site
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
sys.dont_write_bytecode = True
from local_cluster import Cluster
from node import UNREACHABLE, eventually, free_port
from wire import Resp, RespError

VALUE_BYTES = 1000
CLIENT_TIMEOUT = 0.1


def info(port: int, section: str) -> dict[str, str]:
    """One section of INFO."""
    return dict(re.findall(r"(\w+):(.*)\r", Resp(port).call("INFO", section).decode()))


class Deployment:
    """Three servers, identified by their Redis ports."""

    processes: dict[int, Any]
    sentinels: list[int]

    def start(self, port: int) -> None:
        """Starts a server that is not running."""
        raise NotImplementedError

    def kill(self, port: int) -> None:
        """SIGKILL."""
        self.processes[port].kill()
        self.processes[port].wait()

    def primary(self, failed: int = 0) -> int:
        """The port that a running Sentinel reports."""
        sentinel = Resp(next(port for port in self.sentinels if port != failed))
        address = sentinel.call("SENTINEL", "get-master-addr-by-name", "mymaster")
        return int(address[1]) if address else failed

    def is_healthy(self) -> bool:
        """Both replicas are in sync, and every Sentinel knows all peers."""
        replicas = set(self.processes) - {self.primary()}
        peers = [
            row
            for port in self.sentinels
            for kind in ("replicas", "sentinels")
            for row in Resp(port).call("SENTINEL", kind, "mymaster")
        ]
        flags = [row[row.index(b"flags") + 1].removesuffix(b",master_down") for row in peers]
        links = [info(port, "replication").get("master_link_status") for port in replicas]
        return len(flags) == 12 and set(flags) == {b"slave", b"sentinel"} and links == ["up", "up"]

    def wait_until_healthy(self) -> None:
        """Allows for a full resync."""

        def check() -> bool:
            with contextlib.suppress(RespError):  # LOADING
                return self.is_healthy()
            return False

        eventually(check, 600, every=0.5, retry=UNREACHABLE)

    def cpu_seconds(self) -> float:
        """The total of the three servers' threads."""
        files = [f for p in self.processes.values() for f in Path(f"/proc/{p.pid}/task").glob("*/schedstat")]
        return sum(int(f.read_text().split()[0]) for f in files) / 1e9


class GoMsg(Deployment):
    """Three nodes with one worker each."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        cluster = stack.enter_context(Cluster(3, "--resp.mode=primary", "--kv.ack=leader", "--resp.sentinel_listen="))
        self.members = {m.ports["resp"]: m for m in cluster.members}
        self.processes = {port: m.process for port, m in self.members.items()}
        self.sentinels = list(self.members)
        for member in cluster.members:
            stack.callback(member.kill)

    def start(self, port: int) -> None:
        self.members[port].kill()
        self.processes[port] = self.members[port].begin().process


class Valkey(Deployment):
    """Automatic AOF rewrites are off, because cpu_seconds would miss their child processes."""

    def __init__(self, stack: contextlib.ExitStack, server: str) -> None:
        self.stack, self.server = stack, server
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.processes, self.sentinels = {}, [free_port() for _ in range(3)]
        first = free_port()
        for port in first, free_port(), free_port():
            lines = ['save ""', "appendonly yes", "auto-aof-rewrite-percentage 0", "repl-diskless-sync-delay 0"]
            self.configure(port, lines + ([] if port == first else [f"replicaof 127.0.0.1 {first}"]))
            self.start(port)
        eventually(lambda: info(first, "replication")["connected_slaves"] == "2", retry=UNREACHABLE)
        for port in self.sentinels:
            lines = [f"monitor mymaster 127.0.0.1 {first} 2", "down-after-milliseconds mymaster 1000"]
            self.configure(port, [f"sentinel {line}" for line in [*lines, "failover-timeout mymaster 5000"]])
            self.spawn(port, "--sentinel")

    def configure(self, port: int, lines: list[str]) -> None:
        """Creates a process' directory and configuration file."""
        (self.folder / str(port)).mkdir()
        (self.folder / str(port) / "conf").write_text("\n".join(["bind 127.0.0.1", f"port {port}", *lines, ""]))

    def spawn(self, port: int, *args: str) -> Any:
        """Starts a process that ends with the deployment."""
        process = subprocess.Popen([self.server, "conf", *args], cwd=self.folder / str(port), stdout=subprocess.DEVNULL)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def start(self, port: int) -> None:
        self.processes[port] = self.spawn(port)


def measure_cpu(system: Deployment, args: argparse.Namespace) -> dict[str, str]:
    """Medians after one round of warm-up."""
    requests, results = 2_000_000, {}
    for command in "SET", "GET":
        load = f"-p {system.primary()} -t {command} -n {requests} -P 16 -r 100000 -d 32".split()
        samples = []
        for _ in range(args.rounds + 1):
            before = system.cpu_seconds()
            subprocess.run([re.sub("server$", "benchmark", args.server), *load], check=True, capture_output=True)
            time.sleep(0.5)  # for the replicas
            samples.append((system.cpu_seconds() - before) / requests * 1e6)
        results[f"CPU per pipelined {command}"] = f"{statistics.median(samples[1:]):.2f} us"
    return results


def seconds_until_write(system: Deployment, failed: int) -> float:
    """Polls Sentinel until a new primary accepts a write."""
    begin = time.monotonic()
    while time.monotonic() < begin + 120:
        with contextlib.suppress(OSError, EOFError, RespError):
            if (port := system.primary(failed)) != failed:
                Resp(port, timeout=CLIENT_TIMEOUT).call("SET", "probe", 1)
                return time.monotonic() - begin
        time.sleep(0.005)
    raise TimeoutError("no failover")


def measure_outage(system: Deployment, args: argparse.Namespace) -> dict[str, str]:
    """Median and maximum."""
    results = {}
    for fault in signal.SIGKILL, signal.SIGSTOP:
        samples = []
        for _ in range(args.rounds):
            time.sleep(1 + Random().random())  # a random phase of the health checks
            old = system.primary()
            system.processes[old].send_signal(fault)
            samples.append(seconds_until_write(system, old))
            system.kill(old)
            system.start(old)
            system.wait_until_healthy()
        results[f"write outage after {fault.name}"] = f"{statistics.median(samples):.2f} s, {max(samples):.2f} s"
    return results


def fill(port: int, gigabytes: float) -> None:
    """Writes incompressible values, no faster than one replica takes them."""
    client, chance = Resp(port, timeout=120), Random(1)
    for first in range(0, int(gigabytes * 1e9 / VALUE_BYTES), 5000):
        commands = [("SET", f"key:{first + i}", chance.randbytes(VALUE_BYTES)) for i in range(5000)]
        replies = set(client.pipeline([*commands, ("WAIT", 1, 0)])[:-1])
        assert replies == {b"OK"}, replies


def snapshot(port: int) -> None:
    """Returns when it is complete."""
    Resp(port).call("BGSAVE")
    eventually(lambda: info(port, "persistence")["rdb_bgsave_in_progress"] == "0", 600, every=0.5, retry=UNREACHABLE)


def slowest_set(port: int, action: Callable[[], object]) -> str:
    """Sends one SET per millisecond during the action."""
    client, slowest = Resp(port), 0.0
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(action)
        while not running.done():
            begin = time.monotonic()
            client.call("SET", "probe", 1)
            slowest = max(slowest, time.monotonic() - begin)
            time.sleep(0.001)
        running.result()
    return f"{slowest * 1000:.0f} ms"


def measure_stalls(system: Deployment, args: argparse.Namespace) -> dict[str, str]:
    """One replica is down while the keys are written, so it needs all of them."""
    primary = system.primary()
    absent = next(port for port in system.processes if port not in (primary, system.sentinels[0]))
    system.kill(absent)
    fill(primary, args.gb)
    results = {"slowest SET during a snapshot": slowest_set(primary, lambda: snapshot(primary))}
    system.start(absent)
    results["slowest SET during a resync"] = slowest_set(primary, system.wait_until_healthy)
    time.sleep(10)
    system.processes[primary].kill()
    results[f"write outage after SIGKILL with {args.gb:g} GB"] = f"{seconds_until_write(system, primary):.2f} s"
    results["slowest SET in the next 10 s"] = slowest_set(system.primary(primary), lambda: time.sleep(10))
    return results


PARTS = {"cpu": measure_cpu, "outage": measure_outage, "stalls": measure_stalls}


def main() -> None:
    """Prints one table row per system and figure."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", help="the path of valkey-server")
    parser.add_argument("--parts", nargs="+", choices=list(PARTS), default=list(PARTS))
    parser.add_argument("--systems", nargs="+", choices=["GoMsg", "Valkey"], default=["GoMsg", "Valkey"])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--gb", type=float, default=4, help="data for stalls; needs four times as much memory")
    args = parser.parse_args()
    for part in args.parts:
        for name in args.systems:
            with contextlib.ExitStack() as stack:
                system = GoMsg(stack) if name == "GoMsg" else Valkey(stack, args.server)
                system.wait_until_healthy()
                for figure, value in PARTS[part](system, args).items():
                    print(f"| {name} | {figure} | {value} |", flush=True)


if __name__ == "__main__":
    main()
