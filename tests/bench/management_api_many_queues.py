#!/usr/bin/env python3
"""What answers of the management API and of /metrics take on a node with very many queues.

    management_api_many_queues.py [--queues 100000] [--rounds 5] [--named 0] [--policies 0]

Printed are, a request: the medians of its time and of the server's processor time, the size of the
answer, and the most memory that the server has had so far. Run it in a build directory. Not part of
any check: it measures.
"""

import argparse
import base64
import http.client
import json
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "compat-tests" / "lib"))
from servers import Gomsgd

LOGIN = {"Authorization": "Basic " + base64.b64encode(b"bench:bench").decode()}
PATHS = [
    "/metrics",
    "queues/%2F/q5",
    "queues?page=1",
    "queues?page=1&name=q9.*9&use_regex=true",
    "queues?page=1&sort=messages&sort_reverse=true",
    "overview",
    "vhosts",
    "queues?columns=name,messages",
    "queues",
    "bindings",
    "definitions",
]


def ask(node: Gomsgd, path: str, body: str | None = None) -> bytes:
    """A GET, or with a body a POST. A path without a slash in front is under /api."""
    connection = http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=300)
    connection.request("GET" if body is None else "POST", path if path[0] == "/" else f"/api/{path}", body, LOGIN)
    answer = connection.getresponse()
    said = answer.read()
    connection.close()
    if answer.status >= 300:
        raise RuntimeError(f"{path}: {answer.status} {said[:200]!r}")
    return said


def fill(node: Gomsgd, count: int, named: str, policy_count: int) -> None:
    """Returns when all queues are open."""
    ctl = ["./gomsgctl", "-d", f"{node.dir}/data"]
    subprocess.run([*ctl, "user", "add", "bench", "bench", "administrator"], stdout=subprocess.DEVNULL, check=True)
    subprocess.run([*ctl, "config", "set", "http.metrics_objects", named], stdout=subprocess.DEVNULL, check=True)
    queues = [{"name": f"q{i}", "vhost": "/", "durable": True} for i in range(count)]
    rule = {"vhost": "/", "apply-to": "queues", "priority": 0, "definition": {"max-length": 1000}}
    policies = [{"name": f"p{i}", "pattern": f"q{i}[0-4]", **rule} for i in range(policy_count)]
    ask(node, "definitions", json.dumps({"queues": queues, "policies": policies}))
    while "messages" not in json.loads(ask(node, "overview"))["queue_totals"]:
        time.sleep(0.5)


def measure(node: Gomsgd, path: str) -> tuple[float, ...]:
    """Milliseconds, those of the server's processor, and MB."""
    clock = ~node.pid << 3 | 2  # clock_getcpuclockid(3)
    began, cpu = time.monotonic(), time.clock_gettime(clock)
    size = len(ask(node, path))
    return (time.monotonic() - began) * 1e3, (time.clock_gettime(clock) - cpu) * 1e3, size / 1e6


def main() -> None:
    """One row for each path."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--queues", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--named", default="0", help="http.metrics_objects")
    parser.add_argument("--policies", type=int, default=0, help="each for some of the queues")
    args = parser.parse_args()
    node = Gomsgd(str(Path("gomsgd").resolve()))
    try:
        node.start()
        fill(node, args.queues, args.named, args.policies)
        print(f"{'':48}{'ms':>8}{'cpu ms':>8}{'MB':>8}{'peak MiB':>10}")
        for path in PATHS:
            took, cpu, size = map(statistics.median, zip(*(measure(node, path) for _ in range(args.rounds))))
            peak = int(Path(f"/proc/{node.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) >> 10
            print(f"{path:48}{took:8.0f}{cpu:8.0f}{size:8.1f}{peak:10}", flush=True)
    finally:
        print(node.stop() or "", end="")


if __name__ == "__main__":
    main()
