#!/usr/bin/env python3
"""What tiering costs, on three nodes beside SeaweedFS. Run it in a build directory that has bench-kafka-load.

It prints the producer's p99 with tiering on and off, the rate of a historical read beside a plain download of the
same objects, and the leader's memory at one and at ten times the history. `latency` or `history` selects one part.
"""

import json
import os
import re
import site
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
os.environ.setdefault("build", os.getcwd())
from buckets import NAME, Bucket, seaweedfs
from kafka_cluster import KafkaCluster
from kafka_txn import Brokers
from node import BUILD, eventually
from tiered_topics import NOTHING_LOCAL, TIERED, Topic
from topic_admin import Admin

ROUNDS, HISTORY_MIB = 3, 200
PLAIN, UPLOADING, HISTORY = 1, 2, 3


def load(c: KafkaCluster, topic: int, **options: int) -> Any:
    words = [f"{name}={value}" for name, value in {"topic": topic, "partitions": 1, "acks": -1, **options}.items()]
    return json.loads(subprocess.check_output([f"{BUILD}/bench-kafka-load", "127.0.0.1", str(c.ports()[0]), *words]))


def create(c: KafkaCluster, number: int, configs: dict[str, str]) -> Any:
    return Topic(Brokers(c.ports()), f"load-{number}").create(configs)


def report(what: str, pairs: list[tuple[float, float]]) -> None:
    rounds = "; ".join(f"{a:.1f} and {b:.1f}" for a, b in pairs)
    print(f"{what}: ratio {statistics.median(a / b for a, b in pairs):.2f} ({rounds})", flush=True)


def producer_p99_ms(c: KafkaCluster, topic: int) -> float:
    """8 MiB/s, so that two segments are sealed."""
    latency = load(c, topic, fetch=0, batch=16384, rate=500, seconds=18)["latency"]
    eventually(lambda: not any(t["upload_lag_bytes"] for t in c.members[0].ctl("topic", "list")), 120, 0.5)
    return float(latency["99"]) / 1000


def download_rate(bucket: Bucket) -> float:
    urls = [f"{bucket.endpoint}/{NAME}/{key}" for key in bucket.objects() if f"/load-{HISTORY}-" in key]
    start = time.monotonic()
    sizes = subprocess.check_output([*bucket.curl(), "-w", "%{size_download} ", *["-o", os.devnull] * len(urls), *urls])
    return sum(map(int, sizes.split())) / (1 << 20) / (time.monotonic() - start)


def read_rate(c: KafkaCluster, mib: int) -> float:
    return float(load(c, HISTORY, produce=0, mb=mib - 1, seconds=600)["rate"])


def measure_history(c: KafkaCluster, bucket: Bucket) -> None:
    topic, stored = create(c, HISTORY, NOTHING_LOCAL), 0
    admin = Admin(c)
    leader = admin.nodes[admin.leaders(topic.name)[0]]
    for mib in HISTORY_MIB, 10 * HISTORY_MIB:
        for _ in range(stored, mib, HISTORY_MIB):
            load(c, HISTORY, fetch=0, mb=HISTORY_MIB, seconds=600)
            topic.await_offload()
        stored = mib
        read_rate(c, mib)
        resident = re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{leader.pid}/status").read_text())[0]
        print(f"memory after reading {mib} MiB of history: {int(resident) >> 10} MiB", flush=True)
    report(
        "historical read and download, MiB/s", [(read_rate(c, stored), download_rate(bucket)) for _ in range(ROUNDS)]
    )


def measure_latency(c: KafkaCluster, bucket: Bucket) -> None:
    for thread in os.listdir(f"/proc/{bucket.process.pid}/task"):  # a real bucket does not use the nodes' CPUs
        os.sched_setscheduler(int(thread), os.SCHED_IDLE, os.sched_param(0))
    create(c, PLAIN, {})
    create(c, UPLOADING, TIERED)
    pairs = [(producer_p99_ms(c, UPLOADING), producer_p99_ms(c, PLAIN)) for _ in range(ROUNDS)]
    report("producer p99 with tiering on and off, ms", pairs)


def main() -> None:
    parts = {"latency": measure_latency, "history": measure_history}
    for name in sys.argv[1:] or parts:
        with seaweedfs() as bucket, KafkaCluster(3, f"--s3.bucket={NAME}") as c:
            parts[name](c, bucket)


if __name__ == "__main__":
    main()
