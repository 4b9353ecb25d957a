"""The part kafka-loads of tests/bench/run: Kafka's loads on one node and on three, beside Apache Kafka.

All nodes of a server share core 0; the load has core 1. Processor time is that of all nodes while the driver's
clock runs: making topics and connections is not in it, nor are Java's compilers. A row at half load has the
same rate at both servers, half of what the slower one reached in the row that it names, and its latency is
from when a batch was due until a consumer has it. In other rows it is that of Produce's answer.
"""

import argparse
import contextlib
import json
import mmap
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from servers import DevCluster, Gomsgd, Peer

SERVER_CPU, LOAD_CPU = 0, 1
MIB = 1 << 20
RUN_MIB = 400  # the most that a run writes, all replicas together: more would measure the disk
COLD_TOPIC, WARM_TOPIC = 1000, 1001
WARM_COMPILERS_S = 0.2  # Kafka is warm when its compilers take less in a pass of the warm-up
WARM_UP_S = 150  # the most
# Kafka stands still while GoMsg is measured, which its brokers must not hold against each other.
KAFKA_PROPERTIES = """
broker.session.timeout.ms=3600000
replica.lag.time.max.ms=3600000
controller.quorum.fetch.timeout.ms=3600000
max.incremental.fetch.session.cache.slots=100000
"""


class Results(Protocol):
    """What the rows use of run's table."""

    def add(self, case: str, server: str, **measures: float) -> None:
        """One sample of each measure."""

    def median(self, case: str, name: str, server: str) -> float | None:
        """Of the samples so far."""

    def show(self, cases: Sequence[str], peer: str) -> None:
        """Prints these rows."""


@dataclass(frozen=True)
class Row:
    """One load. An operation is a MiB produced and fetched, or a record where a batch has only one."""

    title: str
    options: str = ""  # of bench-kafka-load
    half_of: "Row | None" = None
    beside: str = ""  # "cold reads" or "busy disk"
    unsynced: bool = False  # with log.fsync: never, under which a node alone promises what Kafka does

    def words(self) -> list[str]:
        """The driver's options, but for the rate."""
        return (self.half_of.words() if self.half_of else []) + self.options.split()

    def batches_an_operation(self) -> float:
        """A batch of 63 records has 65,140 bytes."""
        return 1 if "batch=1" in self.words() else MIB / 65140


def basic_rows(prefix: str, options: str) -> list[Row]:
    """Both sizes of batch with both kinds of acks, at full and at half load."""
    full = [
        Row(f"{prefix}{size}, acks={acks}", f"{options} {batch} acks={number}")
        for size, batch in (("64 KiB", ""), ("one record", "batch=1"))
        for acks, number in (("1", 1), ("all", -1))
    ]
    return full + [Row(row.title + ", half load", half_of=row) for row in full]


ONE_NODE = basic_rows("", "")
BATCHES, BATCHES_ALL, RECORDS = ONE_NODE[:3]
ONE_NODE += [
    Row("one record, acks=all, flush.messages=1", "batch=1 acks=-1 flush=1"),
    Row("one record, half load, cold reads", half_of=RECORDS, beside="cold reads"),
    Row("64 KiB, acks=all, half load, busy disk", half_of=BATCHES_ALL, beside="busy disk"),
    Row("the same with 1,000 requests in flight", "depth=1000", half_of=BATCHES_ALL, beside="busy disk"),
    Row("the same with flush.messages=1", "flush=1", half_of=BATCHES_ALL, beside="busy disk"),
    Row("the same with log.fsync: never", half_of=BATCHES_ALL, beside="busy disk", unsynced=True),
    Row("1,000 consumers of 4 partitions, one record", "batch=1 fetch=1000 window=0.004"),
    Row("1,000 partitions, 64 KiB", "partitions=1000"),
    Row("1,000 partitions, one record", "partitions=1000 batch=1"),
    Row("1,000 partitions and consumers, one record", "partitions=1000 batch=1 fetch=1000"),
]
THREE_NODES = basic_rows("3 nodes, ", "partitions=6 replicas=3")


@dataclass(frozen=True)
class Brokers:
    """The nodes of one server."""

    name: str
    port: int
    pids: list[int]
    folders: list[Path]

    def cpu_s(self) -> float:
        """Without Java's compilers. By the clocks of clock_getcpuclockid(3): /proc counts hundredths."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids) - self.compilers_s()

    def compilers_s(self) -> float:
        """What Java's compiler threads have taken: a broker that has run for long spends nothing there."""
        ticks = 0
        for stat in (stat for pid in self.pids for stat in Path(f"/proc/{pid}/task").glob("*/stat")):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                name, _, fields = stat.read_text().rpartition(")")
                if "CompilerThre" in name:
                    ticks += sum(map(int, fields.split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def tell(self, what: signal.Signals) -> None:
        """Sends a signal to every node."""
        for pid in self.pids:
            os.kill(pid, what)

    def drop_cache(self) -> None:
        """Writes the large files back and takes them out of the page cache, so that every run begins alike."""
        for path in (path for folder in self.folders for path in folder.rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                if path.stat().st_blocks * 512 >= 8 * MIB:
                    with path.open("rb") as file:
                        os.fdatasync(file.fileno())
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def start_gomsg(stack: contextlib.ExitStack, args: argparse.Namespace, nodes: int) -> Brokers:
    """A node alone or a cluster of three, with one worker each."""
    if nodes == 1:
        node = Gomsgd(args.gomsgd, ["--node.threads=1", *args.option], ["taskset", "-a", "-c", str(SERVER_CPU)])
        stack.callback(lambda: print(node.stop() or "", end="", file=sys.stderr))
        node.start()
        return Brokers("gomsg", node.ports["kafka"], [node.pid], [Path(node.dir)])
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {SERVER_CPU})
    try:
        cluster = stack.enter_context(DevCluster(os.path.join(args.build, "gomsgctl")))
        cluster.dev("down")
        with Path(cluster.root, "c", "gomsg.yaml").open("a") as config:
            config.write("node:\n  threads: 1\n")
        nodes_up = json.loads(cluster.dev("up"))
    finally:
        os.sched_setaffinity(0, cores)
    port = int(nodes_up[0]["kafka"].rpartition(":")[2])
    return Brokers("gomsg", port, [row["pid"] for row in nodes_up], [Path(cluster.root)])


def start_kafka(stack: contextlib.ExitStack, args: argparse.Namespace, nodes: int) -> Brokers:
    """The first broker is the controller, too."""
    peers: list[Peer] = []
    for number in range(1, nodes + 1):
        peer = Peer("kafka", args.build, str(SERVER_CPU))
        peer.env["KAFKA_PROPERTIES"] = KAFKA_PROPERTIES + f"min.insync.replicas={min(nodes, 2)}\n"
        if peers:
            peer.env["KAFKA_PROPERTIES"] += (
                f"process.roles=broker\nnode.id={number}\nlisteners=PLAINTEXT://127.0.0.1:{peer.port}\n"
                f"controller.quorum.voters=1@127.0.0.1:{peers[0].port + 1}\ncontrolled.shutdown.enable=false\n"
            )
        peer.start()
        stack.callback(peer.stop)
        peers.append(peer)
    folders = [Path(peer.env["PEERS_DIR"], f"kafka-{peer.port}") for peer in peers]
    brokers = Brokers("kafka", peers[0].port, [peer.pid for peer in peers], folders)
    stack.callback(brokers.tell, signal.SIGCONT)
    return brokers


class Driver:
    """bench-kafka-load, which waits before and after its timed part."""

    def __init__(self, stack: contextlib.ExitStack, build: str, port: int, words: list[str], nice: int = 0) -> None:
        argv = ["nice", f"-n{nice}", "taskset", "-c", str(LOAD_CPU), os.path.join(build, "bench-kafka-load")]
        self.words = ["127.0.0.1", str(port), "hold=1", "session=1", *words]
        pipe = subprocess.PIPE
        self.process = stack.enter_context(subprocess.Popen(argv + self.words, stdin=pipe, stdout=pipe, bufsize=0))
        stack.callback(self.process.kill)
        self.line()

    def line(self) -> bytes:
        """The next one that it prints."""
        assert self.process.stdout
        line: bytes = self.process.stdout.readline()
        if not line:
            raise RuntimeError("bench-kafka-load " + " ".join(self.words) + " failed")
        return line

    def go(self) -> "Driver":
        """Starts its clock."""
        assert self.process.stdin
        self.process.stdin.write(b"\n")
        return self

    def figures(self) -> dict[str, Any]:
        """Waits for the end."""
        return dict(json.loads(self.line()))


@contextlib.contextmanager
def busy_disk() -> Iterator[None]:
    """Somebody else writes 32 MiB and syncs them, again and again."""
    over = threading.Event()

    def write() -> None:
        os.sched_setaffinity(0, {LOAD_CPU})
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), 10)
        block = os.urandom(MIB)
        with tempfile.TemporaryFile(prefix="gomsg-bench-") as file:
            while not over.is_set():
                for at in range(32):
                    os.pwrite(file.fileno(), block, at * MIB)
                os.fdatasync(file.fileno())

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        over.set()
        writer.join()


def drive(build: str, brokers: Brokers, words: list[str]) -> None:
    """A load that is not measured."""
    with contextlib.ExitStack() as stack:
        Driver(stack, build, brokers.port, words).go().figures()


def touch_free_memory() -> None:
    """A virtual machine may hand free pages to its host within seconds. Getting one back costs more than a
    broker's work on it, and whether a run meets such pages would be luck. Only for the row that is held
    against the floor: the disk may stall while the host takes them again."""
    mmap.mmap(-1, 4 * RUN_MIB * MIB, mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()


def measure(build: str, brokers: Brokers, row: Row, words: list[str], seconds: str) -> dict[str, float]:
    """One run. Beside cold reads all processor time is laid on a MiB of those; the latency is the tail's."""
    with contextlib.ExitStack() as stack:
        brokers.drop_cache()
        driver, cold = Driver(stack, build, brokers.port, [*words, seconds]), None
        if row.beside == "cold reads":
            cold = Driver(stack, build, brokers.port, [f"topic={COLD_TOPIC}", "produce=0", seconds], nice=10)
        elif row.beside == "busy disk":
            stack.enter_context(busy_disk())
        if row is BATCHES:
            touch_free_memory()
        before = brokers.cpu_s()
        driver.go()
        read = cold.go().figures() if cold else None
        got = driver.figures()
        used = brokers.cpu_s() - before
    operations = got["batches"] / row.batches_an_operation()
    figures = {"rate": operations / got["seconds"]}
    if read:
        figures["cold MiB/s"], operations = read["rate"], read["operations"]
    figures["cpu us/op"] = used / max(operations, 1e-3) * 1e6
    return figures | {f"p{share} ms": us / 1e3 for share, us in got["latency"].items()}


def floor(build: str, brokers: Brokers) -> dict[str, float]:
    """What the system alone takes for the row BATCHES, on the disk of these brokers."""
    brokers.drop_cache()
    touch_free_memory()
    argv = ["taskset", "-c", str(SERVER_CPU), os.path.join(build, "bench-kafka-floor")]
    words = [str(brokers.folders[0] / "floor"), f"mb={RUN_MIB}", f"load_cpu={LOAD_CPU}"]
    return dict(json.loads(subprocess.check_output(argv + words, timeout=300)))


def take_turn(servers: list[Brokers], whose: Brokers) -> None:
    """An idle JVM is not idle, so it is stopped. Our nodes are, and would hold an election after a stop."""
    for brokers in servers:
        if brokers.name == "kafka":
            brokers.tell(signal.SIGCONT if brokers is whose else signal.SIGSTOP)


@contextlib.contextmanager
def syncing_as_asked(build: str, brokers: Brokers, row: Row) -> Iterator[None]:
    """Gives our node alone the row's log.fsync, and then its own again."""
    if not row.unsynced or brokers.name != "gomsg":
        yield
        return
    config = [os.path.join(build, "gomsgctl"), "-d", str(brokers.folders[0] / "data"), "--json", "config"]
    own = json.loads(subprocess.check_output([*config, "get", "log.fsync"]))[0]["value"]
    subprocess.check_output([*config, "set", "log.fsync", "never"])
    yield
    subprocess.check_output([*config, "set", "log.fsync", own])


def warm_up(args: argparse.Namespace, brokers: Brokers, rows: list[Row]) -> None:
    """Lets Java compile both paths, and writes what the cold reads will read."""
    if brokers.name == "kafka":
        shape = [f"replicas={len(brokers.pids)}", "partitions=6", f"topic={WARM_TOPIC}", "seconds=1.5", "mb=100"]
        end, compiles = time.monotonic() + WARM_UP_S, True
        while compiles and time.monotonic() < end:
            before = brokers.compilers_s()
            for words in (["acks=-1"], ["acks=-1", "batch=1"], ["batch=1"]):
                drive(args.build, brokers, shape + words)
            compiles = brokers.compilers_s() - before > WARM_COMPILERS_S
        if compiles:
            print("\nWARNING: Java still compiles after the warm-up: Kafka will look slower than it is", flush=True)
    if any(row.beside == "cold reads" for row in rows):
        drive(args.build, brokers, [f"topic={COLD_TOPIC}", "fetch=0", f"mb={2 * RUN_MIB}", "seconds=60"])


def bench_rows(args: argparse.Namespace, results: Results, rows: list[Row], nodes: int) -> None:
    """Row after row, so that the partitions of the last ones are not there for the first."""
    with contextlib.ExitStack() as stack:
        servers = [start(stack, args, nodes) for start, on in ((start_gomsg, args.us), (start_kafka, args.peers)) if on]
        for brokers in servers:
            warm_up(args, brokers, rows)
        for topic, row in enumerate(rows, 1):
            words = [*row.words(), f"topic={topic}", f"mb={RUN_MIB // nodes}"]
            if row.half_of:
                slower = min(results.median(row.half_of.title, "rate", brokers.name) or 0 for brokers in servers)
                words.append(f"rate={slower / 2 * row.batches_an_operation()}")
            for number in range(args.rounds):
                for brokers in servers if number % 2 == 0 else servers[::-1]:
                    take_turn(servers, brokers)
                    with syncing_as_asked(args.build, brokers, row):
                        if number == 0:
                            drive(args.build, brokers, [*words, "seconds=0.5", "mb=50"])
                        got = measure(args.build, brokers, row, words, f"seconds={args.seconds}")
                    results.add(row.title, brokers.name, **got)
                    if row is BATCHES and brokers.name == "gomsg":
                        results.add(row.title, "floor", **floor(args.build, brokers))
            results.show([row.title], "kafka")
            if row is BATCHES and args.us:
                results.show([row.title], "floor")


def bench(args: argparse.Namespace, results: Results) -> None:
    """The rows that KAFKA_ROWS matches, and those that their rates come from."""
    pattern = re.compile(os.environ.get("KAFKA_ROWS", ""))
    for nodes, rows in ((1, ONE_NODE), (3, THREE_NODES)):
        wanted = [row for row in rows if pattern.search(row.title)]
        if wanted:
            needed = [row for row in rows if any(row in (other, other.half_of) for other in wanted)]
            bench_rows(args, results, needed, nodes)
