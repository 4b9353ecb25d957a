#!/usr/bin/env python3
"""How long other clients wait beside long requests.

    head_of_line_blocking.py [--rounds 3] [NAME...]

One node with one worker, on which everything runs; while a long request is answered, another connection sends
PINGs. Printed are, a request: its time, and the median and the worst round of the longest PING, in milliseconds.
Run it in a build directory. Not part of any check: it measures.
"""
import argparse
import multiprocessing
import site
import statistics
import struct
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from amqp_cluster import publish_bytes
from node import Node
from wire import Amqp, Kafka, Resp, batch, longstr, shortstr

MB = 1 << 20
FAN = 10000


def ping(port: int, over: Any, worst: Any) -> None:
    """A process of its own: threads of one interpreter wait for each other."""
    client = Resp(port, timeout=60)
    while not over.is_set():
        sent = time.perf_counter()
        client.call("PING")
        worst.value = max(worst.value, time.perf_counter() - sent)
        time.sleep(0.0005)


def swallow(client: Resp | Kafka, size: int) -> None:
    """A long answer, which nobody wants to see."""
    while size > 0:
        got = len(client.sock.recv(MB))
        assert got > 0, "the server hung up"
        size -= got


class Requests:
    """One method a request; what it needs is made by `prepare`."""

    def __init__(self, node: Node) -> None:
        self.resp = Resp(node.ports["resp"], timeout=120)
        self.amqp = Amqp(node.ports["amqp"], timeout=120)
        self.kafka = Kafka(node.ports["kafka"], timeout=120)
        self.batch = b""

    def prepare(self, fan: bool, kafka: bool) -> None:
        self.amqp.declare("q")
        self.amqp.confirm_select()
        for i in range(FAN if fan else 0):
            name = shortstr("fan%d" % i)
            self.amqp.method(1, 50, 10, b"\0\0" + name + b"\x12" + longstr(b""))
            self.amqp.method(1, 50, 20, b"\0\0" + name + shortstr("amq.fanout") + shortstr("") + b"\1" + longstr(b""))
        self.amqp.sync()
        if kafka:
            self.kafka.create_topic("t", 1)
            self.kafka.produce("t", 0, batch([b"first"]))
            self.batch = batch([b"k" * (95 * MB)])

    def set_200_mb(self) -> None:
        self.resp.call("SET", "long", b"v" * (200 * MB))

    def get_200_mb(self) -> None:
        self.resp.send(self.resp.encode("GET", "long"))
        swallow(self.resp, len("$%d\r\n\r\n" % (200 * MB)) + 200 * MB)

    def mset_64_of_1_mb(self) -> None:
        self.resp.call("MSET", *[x for i in range(64) for x in ("m%d" % i, b"v" * MB)])

    def exec_set_100_mb(self) -> None:
        self.resp.pipeline([("MULTI",), ("SET", "e", b"v" * (100 * MB)), ("EXEC",)])

    def eval_set_100_mb(self) -> None:
        self.resp.call("EVAL", "return redis.call('set', KEYS[1], ARGV[1])", "1", "s", b"v" * (100 * MB))

    def publish_60_mb(self) -> None:
        self.amqp.send(publish_bytes("q", b"m" * (60 * MB)))
        self.amqp.confirmed()

    def basic_get_60_mb(self) -> None:
        self.amqp.get("q", no_ack=True)

    def publish_to_10000_queues(self) -> None:
        self.amqp.publish("", b"m" * 100, exchange="amq.fanout")
        self.amqp.confirmed()

    def produce_95_mb(self) -> None:
        error, _ = self.kafka.produce("t", 0, self.batch)
        assert error == 0, error

    def fetch_95_mb(self) -> None:
        self.kafka.request(1, 4, struct.pack(">iiiibi", -1, 1, 1, 200 * MB, 0, 1) + Kafka.string("t")
                           + struct.pack(">iiqi", 1, 0, 1, 200 * MB))
        swallow(self.kafka, struct.unpack(">i", self.kafka.read(4))[0] - len(self.kafka.buffer))
        self.kafka.buffer = type(self.kafka.buffer)()


def measure(node: Node, request: Callable[[], None]) -> tuple[float, float]:
    over, worst = multiprocessing.Event(), multiprocessing.Value("d", 0.0)
    pings = multiprocessing.Process(target=ping, args=(node.ports["resp"], over, worst))
    pings.start()
    time.sleep(0.3)
    began = time.perf_counter()
    request()
    took = time.perf_counter() - began
    over.set()
    pings.join()
    return took, worst.value


def main() -> None:
    names = [n for n, f in vars(Requests).items() if callable(f) and n not in ("__init__", "prepare")]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("names", nargs="*", metavar="NAME", choices=[[], *names], help=", ".join(names))
    args = parser.parse_args()
    wanted = args.names or names
    with Node("--node.threads=1", "--kafka.message_max_bytes=%d" % (200 * MB)) as node:
        node.start()
        requests = Requests(node)
        requests.prepare("publish_to_10000_queues" in wanted, any(n.endswith("_95_mb") for n in wanted))
        print("%-26s %9s %9s %9s" % ("milliseconds", "request", "PING", "worst"))
        for name in wanted:
            rounds = []
            for _ in range(args.rounds):
                if name == "basic_get_60_mb":
                    requests.publish_60_mb()
                rounds.append(measure(node, getattr(requests, name)))
            took, pings = zip(*rounds)
            print("%-26s %9.0f %9.1f %9.1f" % (name, statistics.median(took) * 1000, statistics.median(pings) * 1000,
                                               max(pings) * 1000), flush=True)


main()
