#!/usr/bin/env python3
"""What moves cost clients.

    reassignment_cost.py [--megabytes 1024] [--value 1024] [--handovers 20] [--only handover,restart,join]

Three nodes on loopback with 32 partitions, of which one holds so many megabytes of keys. Four clients write to that
partition all the time, at level quorum, and follow redirects. Printed is the longest time that one of their writes
took: for each handover (median and maximum), while the leader is restarted and takes the partition back, and while
a fourth node joins; and the share of leaderships and replicas that the join moved. Run it in a build directory.
Not part of any check: it measures. The exit code is 1 when a write failed.
"""
import argparse
import os
import site
import statistics
import sys
import threading
import time
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
os.environ.setdefault("build", os.getcwd())
from history import OK
from load_resp import RespCluster, tag_of_partition
from local_cluster import FORMING, Cluster
from node import UNREACHABLE, Node, eventually
from reassignment_fixture import addresses, ids, join
from rig import fault_cluster

TAG = "{%s}" % tag_of_partition(0, 32)


class Writers:
    def __init__(self, cluster: Cluster, value: bytes) -> None:
        self.writes: list[tuple[float, float]] = []  # begin and end
        self.failed: list[str] = []
        self.stopping = False
        self.threads = [threading.Thread(target=self.run, args=(addresses(cluster, "resp"), i, value), daemon=True)
                        for i in range(4)]
        for t in self.threads:
            t.start()

    def run(self, nodes: list[tuple[str, int]], number: int, value: bytes) -> None:
        client, key = RespCluster(nodes, 60), "%swriter%d" % (TAG, number)
        while not self.stopping:
            begin = time.monotonic()
            while (answer := client.call(key, "SET", key, value))[0] != OK and not self.stopping:
                self.failed.append(answer[1])
                time.sleep(0.002)
            self.writes.append((begin, time.monotonic()))
            time.sleep(0.001)

    def longest_ms(self) -> float:
        """Since the last call, once each client has written again."""
        now = time.monotonic()
        eventually(lambda: sum(begin > now for begin, _ in self.writes[-100:]) >= 50, 120)
        writes, self.writes = self.writes, []
        return 1000 * max(end - begin for begin, end in writes)


def fill(cluster: Cluster, megabytes: int, value: bytes) -> None:
    client = RespCluster(addresses(cluster, "resp"), 120)
    batch = max(1, (1 << 20) // len(value))
    for n in range(megabytes):
        commands = [("SET", "%s%d:%d" % (TAG, n, i), value) for i in range(batch)]
        eventually(
            lambda commands=commands: client.together(TAG, commands, lambda r: r[-1])[0] == OK, 60, retry=FORMING
        )
    client.close()


def records(asked: Node) -> list[dict[str, Any]]:
    return asked.ctl("cluster", "partitions")


def handovers(cluster: Cluster, writers: Writers, count: int) -> None:
    asked, times = cluster.nodes[1], []
    for _ in range(count):
        cluster.wait_healthy(120)
        writers.longest_ms()
        eventually(lambda: asked.ctl("cluster", "transfer-leader", 0, timeout=30), 60, retry=UNREACHABLE)
        times.append(writers.longest_ms())
    print("parked writes, %d handovers: median %.1f ms, maximum %.1f ms"
          % (count, statistics.median(times), max(times)))


def restart(cluster: Cluster, writers: Writers) -> None:
    number = records(cluster.nodes[1])[0]["leader"]
    node = next(n for n in cluster.living() if ids(n)[n.name] == number)
    asked = next(n for n in cluster.living() if n is not node)
    node.stop(120)
    writers.longest_ms()
    writers.failed.clear()  # connections to the node that was stopped
    begin = time.monotonic()
    node.start()
    eventually(lambda: records(asked)[0]["leader"] == number, 600, retry=(AssertionError, UNREACHABLE))
    print("a restarted leader leads again after %.1f s; longest write %.1f ms"
          % (time.monotonic() - begin, writers.longest_ms()))


def grow(cluster: Cluster, writers: Writers) -> None:
    asked = cluster.nodes[1]
    asked.ctl("cluster", "rebalance", "--wait", timeout=600)
    before, begin = records(asked), time.monotonic()
    writers.longest_ms()
    _, number = join(cluster)
    asked.ctl("cluster", "rebalance", "--wait", timeout=3600)
    after = records(asked)
    leaders = sum(a["leader"] != b["leader"] for a, b in zip(before, after, strict=True))
    replicas = sum(str(number) in p["replicas"].split(",") for p in after)
    print("a fourth node has its share after %.1f s: %d of 32 leaders moved (%.0f %%), %d of 96 replicas; "
          "longest write %.1f ms" % (time.monotonic() - begin, leaders, leaders / 0.32, replicas, writers.longest_ms()))


def main() -> int:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--megabytes", type=int, default=1024)
    p.add_argument("--value", type=int, default=1024, help="bytes of a value")
    p.add_argument("--handovers", type=int, default=20)
    p.add_argument("--only", default="handover,restart,join")
    o = p.parse_args()
    with fault_cluster(3, loopback=True, spare=1, config={"kv.ack": "quorum"}) as cluster:
        cluster.start()
        cluster.wait_formed(60)
        fill(cluster, o.megabytes, os.urandom(o.value))
        writers = Writers(cluster, os.urandom(100))
        print("at rest: longest write %.1f ms" % writers.longest_ms())
        if "restart" in o.only:
            restart(cluster, writers)
        if "handover" in o.only:
            handovers(cluster, writers, o.handovers)
        if "join" in o.only:
            grow(cluster, writers)
        failed, writers.stopping = list(writers.failed), True
    print("%d writes failed %s" % (len(failed), sorted(set(failed))[:3] or ""))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
