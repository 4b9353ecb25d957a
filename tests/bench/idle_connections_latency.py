#!/usr/bin/env python3
"""The p99 latency of PING among 100 active clients, without and with 10,000 idle connections.

Run it in a build directory. Idle connections should not double the p99.
"""

import site
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from node import Node, eventually
from reconnecting_idle_client_pool import Crowd

IDLE, ACTIVE, ROUNDS = 10000, 100, 5


def p99_ms(node: Node) -> float:
    """The best of several rounds."""
    clients, rounds = [node.resp() for _ in range(ACTIVE)], []
    for _ in range(ROUNDS):
        took = []
        for client in clients * 5:
            sent = time.perf_counter()
            client.call("PING")
            took.append(time.perf_counter() - sent)
        rounds.append(sorted(took)[len(took) * 99 // 100])
    for client in clients:
        client.close()
    return min(rounds) * 1000


def main() -> None:
    """Prints both figures and their ratio."""
    with Node().start() as node:
        node.ctl("user", "add", "rig", "rig", "administrator")  # the idle AMQP clients log in
        quiet = p99_ms(node)
        with Crowd([node], IDLE) as crowd:
            eventually(lambda: crowd.counts()[0] == IDLE, 120)
            crowded = p99_ms(node)
    print(f"p99 {quiet:.2f} ms alone, {crowded:.2f} ms beside idle connections: {crowded / quiet:.2f} times")


if __name__ == "__main__":
    main()
