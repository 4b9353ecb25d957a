#!/usr/bin/env python3
"""Measures the failover of a topic partition of a given size. Run it in a build directory.

Fills one topic partition on three loopback nodes, which needs three times the size in TMPDIR, and ends its
leader. Prints the time until the next acks=all write succeeds, and what the other nodes read meanwhile.
"""

import argparse
import signal
import site
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from kafka_cluster import KafkaCluster
from kafka_txn import Brokers
from local_cluster import healthy
from node import Node
from wire import batch

BATCH_BYTES = 500_000


def bytes_read(members: list[Node]) -> int:
    return sum(int(Path(f"/proc/{m.pid}/io").read_text().split()[1]) for m in members)


def produce(brokers: Brokers, data: bytes) -> None:
    code, _ = brokers.insist("t", lambda k: k.produce("t", 0, data))
    assert code == 0, code


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gb", type=float, default=1)
    parser.add_argument("--how", choices=["kill", "stop"], default="kill")
    args = parser.parse_args()
    with KafkaCluster(3) as cluster:
        healthy(cluster)
        cluster.create("t", 1)
        brokers, data = Brokers(cluster.ports()), batch([b"x" * 1000] * (BATCH_BYTES // 1000))
        for _ in range(int(args.gb * 1e9 / BATCH_BYTES)):
            produce(brokers, data)
        healthy(cluster)
        leader = cluster.member(cluster.leaders("t")[0])
        others = [m for m in cluster.members if m is not leader]
        before, begin = bytes_read(others), time.monotonic()
        leader.signal(signal.SIGKILL if args.how == "kill" else signal.SIGTERM)
        produce(Brokers(m.ports["kafka"] for m in others), batch([b"next"]))
        seconds, read = time.monotonic() - begin, bytes_read(others) - before
        print(f"{args.gb:g} GB, {args.how}: first write after {seconds * 1000:.0f} ms, {read / 1e6:.1f} MB read")
        leader.wait()


if __name__ == "__main__":
    main()
