#!/usr/bin/env python3
"""Measures the share of a node's work that more cores cannot speed up. Run it in a build directory.

Loads three loopback nodes with gomsgctl bench, and subtracts each thread's idle CPU time. With --baseline-rate it
subtracts the CPU time at that low rate instead, which also removes the fixed cost of one fsync per log and second.
Prints for the worst node:

  busiest     the share of its busiest thread
  unsharded   the share of all threads whose number does not grow with node.threads
  locks       with perf, over all nodes: samples in any lock operation or in a function that holds a node-wide
              lock. This is an estimate for all locks together; it omits the callees of those functions.

Exits with 1 if a share exceeds its limit.
"""

import argparse
import collections
import contextlib
import re
import shutil
import site
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from local_cluster import Cluster, healthy
from node import BUILD, UNREACHABLE, Node, eventually

LOADS = {
    "redis": "resp --clients 32 --depth 1",
    "redis-pipeline": "resp --clients 32 --depth 16",
    "kafka": "kafka --clients 32 --size 1024 --batch 16",
    "kafka-single": "kafka --clients 32 --batch 1",
    "amqp": "amqp --clients 32 --size 1024",
    "amqp-single": "amqp --clients 32 --depth 1",
}
LIMITS = {"busiest": 20, "unsharded": 5, "locks": 20}  # percent
FETCHED = "gomsg_replica_fetched_bytes_total"
PATIENT = ["lease=8s", "failure_timeout=12s", "replica_lag_max=20s", "raft_election_timeout=3s"]
LOCK_SYMBOLS = re.compile(r"mutex|lll_lock|futex|spanning_|^calls_|inbox|^peer_link|^bg_submit|log_commit_|_dirty$")

Times = dict[tuple[str, str], float]  # CPU seconds by thread id and name


def thread_times(member: Node) -> Times:
    times = {}
    for task in Path(f"/proc/{member.pid}/task").iterdir():
        try:
            name = (task / "comm").read_text().strip()
            times[task.name, name] = int((task / "schedstat").read_text().split()[0]) / 1e9
        except OSError:
            continue  # the thread has ended
    return times


def cpu_rates(members: list[Node], seconds: int) -> list[Times]:
    before, begin = [thread_times(m) for m in members], time.monotonic()
    time.sleep(seconds)
    took = time.monotonic() - begin
    return [{t: (s - old.get(t, 0)) / took for t, s in thread_times(m).items()} for m, old in zip(members, before)]


def role(name: str, workers: int) -> str:
    if not name.startswith("worker-"):
        return name
    index = int(name.removeprefix("worker-"))
    return "worker" if index < workers else "control" if index == workers else "data"


def shares(busy: Times, idle: Times, workers: int) -> list[tuple[float, str]]:
    used = [(max(rate - idle.get(thread, 0), 0), role(thread[1], workers)) for thread, rate in busy.items()]
    total = sum(rate for rate, _ in used)
    return [(100 * rate / total, name) for rate, name in used]


def lock_share(members: list[Node]) -> float:
    with tempfile.TemporaryDirectory() as directory:
        profile, pids = f"{directory}/perf.data", ",".join(str(m.pid) for m in members)
        subprocess.run(["perf", "record", "-qNB", "-ecpu-clock", "-o", profile, "-p", pids, "sleep", "2"], check=True)
        lines = subprocess.check_output(["perf", "script", "-i", profile, "-F", "ip,sym"], text=True).splitlines()
    return 100 * sum(bool(LOCK_SYMBOLS.search(line.split()[-1])) for line in lines) / len(lines)


@contextlib.contextmanager
def steady_load(member: Node, words: str, seconds: int) -> Iterator[None]:
    """Excludes the creation and deletion of the load's topic or queues."""
    command = [f"{BUILD}/gomsgctl", "-s", f"127.0.0.1:{member.ports['resp']}", "bench", *words.split()]
    before = member.metric(FETCHED)
    with subprocess.Popen([*command, "--time", f"{seconds + 3}s"], stdout=subprocess.DEVNULL) as bench:
        eventually(lambda: member.metric(FETCHED) > before + 10000, 60, every=0.2, retry=UNREACHABLE)
        time.sleep(1.5)
        yield
    assert bench.returncode == 0, command


def measure(members: list[Node], load: str, idle: list[Times], args: argparse.Namespace) -> bool:
    if args.baseline_rate:
        with steady_load(members[0], f"{LOADS[load]} --rate {args.baseline_rate}", args.seconds):
            idle = cpu_rates(members, args.seconds)
    with steady_load(members[0], LOADS[load], args.seconds + (0 if args.no_perf else 3)):
        busy = cpu_rates(members, args.seconds)
        result = {} if args.no_perf else {"locks": lock_share(members)}
    nodes = [shares(b, i, args.workers) for b, i in zip(busy, idle)]
    result["busiest"], busiest = max(max(node) for node in nodes)
    result["unsharded"] = max(sum(s for s, name in node if name not in ("worker", "data", "bg")) for node in nodes)
    mean: dict[str, float] = collections.defaultdict(float)
    for node in nodes:
        for share, name in node:
            mean[name] += share / len(nodes)
    cells = "  ".join(f"{name} {result[name]:4.1f} %" for name in LIMITS if name in result)
    roles = ", ".join(f"{name} {share:.1f}" for name, share in sorted(mean.items()) if share >= 0.5)
    print(f"{load:15} {cells}  (busiest: {busiest}; mean by role: {roles})", flush=True)
    return all(share <= LIMITS[name] for name, share in result.items())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=LOADS)
    parser.add_argument("--workers", type=int, default=8)
    parser.add_argument("--data-threads", type=int, default=0)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--baseline-rate", type=int, help="operations per second")
    parser.add_argument("--no-perf", action="store_true", help="do not measure locks")
    args = parser.parse_args()
    if not args.no_perf and shutil.which("perf") is None:
        parser.error("perf is not installed; install linux-perf or pass --no-perf")
    options = [*PATIENT, "total_partitions=32", f"data_threads={args.data_threads}"]
    met = []
    for load in args.only or LOADS:  # each on a new cluster, which is not busy deleting the previous load's data
        with Cluster(3, f"--node.threads={args.workers}", *(f"--cluster.{o}" for o in options)) as cluster:
            healthy(cluster)
            time.sleep(2)  # for the first sync round
            met.append(measure(cluster.members, load, cpu_rates(cluster.members, args.seconds), args))
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())
