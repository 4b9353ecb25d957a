"""Starts server processes on one core, and reads their CPU time and memory."""

import contextlib
import itertools
import os
import re
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

SERVER_CPU, LOAD_CPU = sorted(os.sched_getaffinity(0))[:2]
START_TIMEOUT_S = 300
BASELINE = "GoMsg, baseline"
_ports = itertools.count(18000)
_server_cpus = {SERVER_CPU}


@dataclass
class Settings:
    build: Path
    peers: Path
    sizes: list[int]
    rows: re.Pattern[str]
    scale: float
    baseline: Path | None = None  # another build of GoMsg


@contextlib.contextmanager
def shared_cores() -> Iterator[None]:
    """Servers and loads that start in this context all use both cores."""
    before = os.sched_getaffinity(0)
    _server_cpus.add(LOAD_CPU)
    os.sched_setaffinity(0, _server_cpus)
    try:
        yield
    finally:
        _server_cpus.remove(LOAD_CPU)
        os.sched_setaffinity(0, before)


def free_port() -> int:
    while True:
        port = next(_ports)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port


def accepts(port: int) -> bool:
    with socket.create_connection(("127.0.0.1", port)):
        return True


def kill_group(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Server(contextlib.ExitStack):
    """A standalone server or a whole cluster. Clients connect to `port`."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self.name, self.port = name, free_port()
        self.link_port = 0
        self.protocol_ports: dict[str, int] = {}  # of GoMsg's first node
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="gomsg-bench-")))
        self.processes: list[subprocess.Popen[bytes]] = []
        self.pids: list[int] = []  # those that are measured

    def spawn(self, argv: Sequence[object], env: dict[str, str] | None = None) -> None:
        with open(self.folder / "output", "ab") as output:
            process = subprocess.Popen(
                ["taskset", "-c", ",".join(map(str, _server_cpus)), *map(str, argv)],
                cwd=self.folder,
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=0,
            )
        self.callback(kill_group, process)
        self.processes.append(process)
        self.pids.append(process.pid)

    def wait_until(self, ready: Callable[..., object], *args: object) -> None:
        deadline = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes):
            with contextlib.suppress(OSError):
                if ready(*args):
                    return
            time.sleep(0.1)
        raise RuntimeError(f"{self.name} did not start: {(self.folder / 'output').read_text()[-2000:]}")

    def cpu_seconds(self) -> float:
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)  # as clock_getcpuclockid(3)

    def jit_seconds(self) -> float:
        """The part of cpu_seconds that a JVM's compiler threads used."""
        nanoseconds = 0
        for task in (task for pid in self.pids for task in Path(f"/proc/{pid}/task").iterdir()):
            with contextlib.suppress(OSError):
                if "Compiler" in (task / "comm").read_text():
                    nanoseconds += int((task / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def thread_counters(self, file: str, pattern: str) -> Counter[str]:
        """A number from a file in /proc for each thread. Subtracting two results ignores threads that exited."""
        counters: Counter[str] = Counter()
        for task in (task for pid in self.pids for task in Path(f"/proc/{pid}/task").iterdir()):
            with contextlib.suppress(OSError):
                counters[task.name] = int(re.findall(pattern, (task / file).read_text())[0])
        return counters

    def bytes_read_from_disk(self) -> int:
        counters = "".join(Path(f"/proc/{pid}/io").read_text() for pid in self.pids)
        return sum(map(int, re.findall(r"read_bytes: (\d+)", counters)))

    def evict_page_cache(self) -> None:
        """Affects only this server's files."""
        os.sync()
        for path in (Path(folder, name) for folder, _, names in os.walk(self.folder) for name in names):
            if path.is_file():
                with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def anonymous_bytes(self) -> int:
        status = "".join(Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return 1024 * sum(map(int, re.findall(r"RssAnon:\s+(\d+)", status)))


# The peers do not wait for an fsync either.
PEER_DURABILITY = ["--kv.ack=leader", "--log.ack_level=quorum", "--amqp.early_transient_confirm=true"]


@contextlib.contextmanager
def gomsg(
    settings: Settings, protocol: str, nodes: int, *options: str, with_link: bool = False, default_acks: bool = False
) -> Iterator[Server]:
    with Server("GoMsg") as server:
        members = [{name: free_port() for name in ("resp", "kafka", "amqp", "cluster", "http")} for _ in range(nodes)]
        server.port, server.protocol_ports = members[0][protocol], members[0]
        if nodes > 1 or with_link:
            options += ("--cluster.seeds=" + ",".join(f"127.0.0.1:{ports['cluster']}" for ports in members),)
            options += ("--security.allow_unauthenticated=true",)  # no encryption between nodes, like the peers
        for i, ports in enumerate(members):
            own = [f"--{name}.listen=127.0.0.1:{port}" for name, port in ports.items()]
            own += [f"--node.data_dir=n{i}", f"--node.name=n{i}", "--node.threads=1"]
            own += [*(() if default_acks else PEER_DURABILITY), f"--node.machine=n{i}"]
            if with_link:
                server.link_port = free_port()
                own.append(f"--cluster.link_listen=127.0.0.1:{server.link_port}")
            server.spawn([settings.build / "gomsgd", *own, *options])
        for ports in members:
            server.wait_until(urllib.request.urlopen, f"http://127.0.0.1:{ports['http']}/readyz")
        health = [str(settings.build / "gomsgctl"), "-s", f"127.0.0.1:{members[0]['resp']}", "cluster", "health"]
        server.wait_until(lambda: subprocess.run(health, capture_output=True).returncode == 0)
        yield server


@contextlib.contextmanager
def gomsg_builds(
    settings: Settings, protocol: str, nodes: int, *options: str, default_acks: bool = False
) -> Iterator[list[Server]]:
    """The build under test, and the baseline if there is one."""
    with contextlib.ExitStack() as stack:
        servers = [
            stack.enter_context(
                gomsg(replace(settings, build=build), protocol, nodes, *options, default_acks=default_acks)
            )
            for build in (settings.build, settings.baseline)
            if build is not None
        ]
        for server in servers[1:]:
            server.name = BASELINE
        yield servers
