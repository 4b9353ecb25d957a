#!/usr/bin/env python3
"""The hit rate of an LRU cache on three nodes beside Redis Cluster's, before and after a failover.

    ../tests/bench/cache_hit_rate.py PATH/TO/redis-server

Run it in the build directory. Redis has three primaries and three replicas. Every process has the same room for
keys, and both clusters get the same requests at the same time: GET of a Zipf-distributed key, SET after a miss.
"""

import binascii
import contextlib
import itertools
import random
import re
import site
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
sys.dont_write_bytecode = True
from node import UNREACHABLE, eventually, free_port
from noisy_neighbour import deployment
from wire import Resp

ROOM, VALUE, KEYS, SKEW = 16 << 20, bytes(1100), 200_000, 0.9
BATCH, BATCHES, BATCH_SECONDS = 500, 300, 0.05
NO_PRIMARY = (AssertionError, UNREACHABLE)  # from Cache()


class Cache:
    """A pipelining cluster client."""

    def __init__(self, ports: list[int]) -> None:
        """Fails while a slot has no primary among these ports."""
        self.nodes = {port: Resp(port) for port in ports}
        rows = self.nodes[ports[0]].call("CLUSTER", "SLOTS")
        self.owners = {slot: row[2][1] for row in rows for slot in range(row[0], row[1] + 1)}
        assert len(self.owners) == 16384 and set(self.owners.values()) <= set(ports)
        assert all(b"cluster_state:ok" in node.call("CLUSTER", "INFO") for node in self.nodes.values())

    def limit(self) -> None:
        """Gives each process ROOM bytes above what it uses empty."""
        for node in self.nodes.values():
            used = int(re.findall(rb"used_memory:(\d+)", node.call("INFO", "memory"))[0])
            node.call("CONFIG", "SET", "maxmemory", used + ROOM, "maxmemory-policy", "allkeys-lru")

    def hits(self, keys: list[bytes]) -> int:
        """Reads the keys, and sets those that are missing."""
        misses = 0
        for port, node in self.nodes.items():
            own = [key for key in keys if self.owners[binascii.crc_hqx(key, 0) % 16384] == port]
            values = node.pipeline([("GET", key) for key in own])
            missing = [key for key, value in zip(own, values, strict=True) if value != VALUE]
            answers = set(node.pipeline([("SET", key, VALUE) for key in missing]))
            assert answers <= {b"OK"}, answers
            misses += len(missing)
        return len(keys) - misses


def start_redis(stack: contextlib.ExitStack, server: str) -> dict[int, Any]:
    """The processes by port; the first three are primaries."""
    processes = {}
    for _ in range(6):
        port, folder = free_port(), stack.enter_context(tempfile.TemporaryDirectory())
        options = f"""--bind 127.0.0.1 --port {port} --cluster-port {free_port()} --cluster-enabled yes
                      --cluster-node-timeout 3000 --repl-backlog-size 64kb --repl-diskless-sync-delay 0"""
        processes[port] = subprocess.Popen(
            [server, *options.split(), "--save", ""], cwd=folder, stdout=subprocess.DEVNULL
        )
        stack.callback(processes[port].wait)
        stack.callback(processes[port].kill)
        eventually(lambda port=port: Resp(port).call("PING"), retry=UNREACHABLE)
    addresses = [f"127.0.0.1:{port}" for port in processes]
    create = ["--cluster", "create", *addresses, "--cluster-replicas", "1", "--cluster-yes"]
    subprocess.run([re.sub("server$", "cli", server), *create], check=True, capture_output=True)
    return processes


def measure(phase: str, caches: list[Cache], chance: random.Random) -> None:
    """Prints both hit rates."""
    weights = list(itertools.accumulate(1 / rank**SKEW for rank in range(1, KEYS + 1)))
    hits = [0] * len(caches)
    for _ in range(BATCHES):
        end = time.monotonic() + BATCH_SECONDS
        keys = [b"page:%d" % k for k in chance.choices(range(KEYS), cum_weights=weights, k=BATCH)]
        hits = [n + cache.hits(keys) for n, cache in zip(hits, caches, strict=True)]
        time.sleep(max(0, end - time.monotonic()))
    print(f"| {phase} |", " | ".join(f"{100 * n / (BATCH * BATCHES):.1f} %" for n in hits), "|", flush=True)


def main() -> None:
    """Runs both clusters."""
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    chance = random.Random(1)
    with contextlib.ExitStack() as stack:
        clusters = [{n.ports["resp"]: n for n in stack.enter_context(deployment(3))}, start_redis(stack, sys.argv[1])]
        caches = eventually(lambda: [Cache(list(c)) for c in clusters], every=0.5, retry=NO_PRIMARY)
        for cache in caches:
            cache.limit()
        print("| phase | GoMsg | Redis Cluster |")
        measure("warming up", caches, chance)
        measure("steady", caches, chance)
        for cluster in clusters:
            cluster.pop(next(iter(cluster))).kill()
        caches = eventually(lambda: [Cache(list(c)) for c in clusters], 60, every=0.5, retry=NO_PRIMARY)
        measure("just after a failover", caches, chance)
        measure("later", caches, chance)


if __name__ == "__main__":
    main()
