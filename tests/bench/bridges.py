#!/usr/bin/env python3
"""bridges.py: what goes between keys, queues and streams in GoMsg, beside the bridge that it replaces.

A bridge is the real Redis, Kafka or RabbitMQ and a relay in C (bridge_relay.c: batches of up to 1,000, at least once);
for a move it is MirrorMaker or the shovel. The same applications write and read on both sides: values of 100 bytes, 500
in a pipeline, one topic partition or queue, persistent messages, acks=all. Every server has its default durability;
Redis syncs its AOF each second. Servers and relays share core 0, the applications have core 1. Each message is counted,
and one that is lost or comes twice ends its row.

    rate         messages a second from writer to reader (the median of the rounds)
    cpu us/msg   of the servers and the relay
    + clients    and of the two applications
    p50, p99     from writer to reader at 200 messages a second

--only outbox,capture,sink,shared,move   beside the bridges
--only clients   GoMsg alone: each client on a shared stream, beside a stream of its own kind
--only set       GoMsg alone: SET with a capture, beside SET without

The default run is short, and leaves a JVM little time to compile. Take figures to quote with --seconds 3.
"""

import argparse
import contextlib
import functools
import itertools
import json
import os
import runpy
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
RUN = runpy.run_path(str(HERE / "run"))  # it also adds the folder of node.py to the path
from amqp_workloads import Measures, cpu_s
from servers import Gomsgd, NotReady, Peer, free_port

ON_SERVER_CPU = ["taskset", "-a", "-c", RUN["SERVER_CPU"]]
ON_LOAD_CPU = ["taskset", "-c", RUN["LOAD_CPU"]]
LOW_RATE = 200
COLD_JVM_ROUNDS = 12  # so long a JVM is warmed up; all else for one round
BACKLOG = 100_000  # entries that a client writes, and then reads, in a turn; all keys of bridge_relay.c
FAILURES = (NotReady, RuntimeError, OSError, subprocess.SubprocessError)
NUMBERS = itertools.count(1)


class Heavy:
    """The Kafka and the RabbitMQ that all rows share: they take long to start."""

    def __init__(self, stack: contextlib.ExitStack, args: argparse.Namespace) -> None:
        self.stack, self.args = stack, args
        self.running: dict[str, Peer] = {}

    def get(self, name: str) -> Peer:
        if name not in self.running:
            self.running[name] = started(self.stack, Peer(name, self.args.build, RUN["SERVER_CPU"]))
            if name == "kafka":
                warm_up_broker(self.args, self.running[name].port)
        return self.running[name]


def warm_up_broker(args: argparse.Namespace, port: int) -> None:
    """By many small requests: a JVM compiles what it has run often."""
    options = ["partitions=1", "record=100", "batch=2048", "acks=-1", f"seconds={COLD_JVM_ROUNDS * args.seconds}"]
    RUN["load"]([os.path.join(args.build, "bench-kafka-load"), "127.0.0.1", str(port), *options])


def started(stack: contextlib.ExitStack, server: Any) -> Any:
    stack.callback(server.stop)
    server.start()
    return server


class Rig(contextlib.ExitStack):
    """The processes of one side of a row. An end is KIND@PLACE: a kind of bridge_relay.c, and a peer or our port."""

    def __init__(self, args: argparse.Namespace) -> None:
        super().__init__()
        self.args = args
        self.name = f"load-{next(NUMBERS)}"  # of its stream, topic and queue
        self.pids: set[int] = set()  # of servers and relays
        self.ports: dict[str, int] = {}

    def program(self, name: str) -> str:
        return os.path.join(self.args.build, name)

    @functools.cached_property
    def node(self) -> Gomsgd:
        node = started(self, Gomsgd(self.program("gomsgd"), ["--node.threads=1", *self.args.option], ON_SERVER_CPU))
        self.pids.add(node.pid)
        return node

    def add_peer(self, place: str, peer: Peer) -> None:
        self.pids.add(peer.pid)
        self.ports[place] = peer.port

    def new_peer(self, place: str, name: str, **env: str) -> None:
        peer = Peer(name, self.args.build, RUN["SERVER_CPU"])
        peer.env.update(env)
        self.add_peer(place, started(self, peer))

    def port(self, place: str) -> int:
        if place.startswith("gomsg."):
            return self.node.ports[place.removeprefix("gomsg.")]
        if place == "redis" and place not in self.ports:
            self.new_peer(place, place)
        elif place not in self.ports:
            self.add_peer(place, self.args.heavy.get(place))
        return self.ports[place]

    def address(self, place: str) -> str:
        return f"127.0.0.1:{self.port(place)}"

    def end(self, text: str) -> str:
        kind, place = text.split("@")
        return f"{kind}:{self.port(place)}:{self.name}"

    def ctl_argv(self, words: str) -> list[str]:
        return [self.program("gomsgctl"), "-d", f"{self.node.dir}/data", *words.replace("NAME", self.name).split()]

    def ctl(self, words: str) -> None:
        RUN["load"](self.ctl_argv(words))

    def spawn(self, argv: Sequence[str], **pipes: Any) -> subprocess.Popen[str]:
        process = self.enter_context(subprocess.Popen(argv, text=True, **pipes))
        self.callback(process.kill)
        return process

    def spawn_copier(self, argv: Sequence[str]) -> None:
        self.pids.add(self.spawn([*ON_SERVER_CPU, *argv], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL).pid)

    def pump(self, cpu: Sequence[str], role: str, *ends: str) -> subprocess.Popen[str]:
        argv = [*cpu, self.program("bench-pump"), role, *map(self.end, ends)]
        process = self.spawn(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=1)
        answer_of(process)
        return process

    def file(self, text: str, suffix: str) -> str:
        file = self.enter_context(tempfile.NamedTemporaryFile("w", prefix="gomsg-bench-", suffix=suffix))
        print(text, file=file, flush=True)
        return file.name


def answer_of(pump: Any) -> dict[str, Any]:
    line = pump.stdout.readline()
    if not line:
        raise RuntimeError(f"{' '.join(pump.args[-3:])} ended with {pump.wait()}")
    return json.loads(line)


class Load:
    """The writing and the reading application."""

    def __init__(self, rig: Rig, write: str, read: str) -> None:
        self.rig = rig
        self.pump: Any = rig.pump(ON_LOAD_CPU, "load", write, read)

    def ask(self, command: str) -> dict[str, Any]:
        print(command, file=self.pump.stdin)
        return answer_of(self.pump)

    def speed(self, command: str) -> Measures:
        groups = (list(self.rig.pids), [*self.rig.pids, self.pump.pid])
        before = [cpu_s(pids) for pids in groups]
        said = self.ask(command)
        servers, with_clients = ((cpu_s(pids) - s) / said["operations"] * 1e6 for pids, s in zip(groups, before))
        return {"rate": said["rate"], "cpu us/msg": servers, "+ clients": with_clients}

    def latency(self, seconds: float) -> Measures:
        said = self.ask(f"flow {seconds} {LOW_RATE}")
        return {f"p{q} ms": said["latency"][q] / 1e3 for q in ("50", "99")}


# ---- beside the bridges ----

Side = Callable[[Rig], Load]


def ours(write: str, read: str, *verbs: str) -> Side:
    def build(rig: Rig) -> Load:
        for words in verbs:
            rig.ctl(words)
        return Load(rig, write, read)

    return build


def relayed(write: str, relay_from: str, relay_to: str, read: str) -> Side:
    def build(rig: Rig) -> Load:
        load = Load(rig, write, read)
        rig.pids.add(rig.pump(ON_SERVER_CPU, "relay", relay_from, relay_to).pid)
        return load

    return build


def import_kafka(rig: Rig) -> Load:
    load = Load(rig, "produce@kafka", "fetch@gomsg.kafka")
    rig.spawn_copier(rig.ctl_argv(f"import kafka {rig.address('kafka')} --topics NAME"))
    return load


def mirror_maker(rig: Rig) -> Load:
    """The first of that name, which is in the broker's jar. It has no Connect around it, and so less to do."""
    rig.new_peer("new", "kafka")
    warm_up_broker(rig.args, rig.port("new"))
    Load(rig, "produce@new", "fetch@new")  # makes the topic there
    load = Load(rig, "produce@kafka", "fetch@new")
    consumer = f"bootstrap.servers={rig.address('kafka')}\ngroup.id=mirror\nauto.offset.reset=earliest"
    consumer += "\npartition.assignment.strategy=org.apache.kafka.clients.consumer.RoundRobinAssignor"
    producer = f"bootstrap.servers={rig.address('new')}\nbatch.size=262144"
    quiet = rig.file("log4j.rootLogger=OFF", ".properties")
    rig.spawn_copier(
        ["java", "-Xmx512m", f"-Dlog4j.configuration=file:{quiet}", "-cp", rig.program("peers/kafka/jars/*")]
        + ["kafka.tools.MirrorMaker", "--include", rig.name, "--consumer.config", rig.file(consumer, ".properties")]
        + ["--producer.config", rig.file(producer, ".properties")]
    )
    load.ask("flow 0 1")
    load.ask(f"flow {COLD_JVM_ROUNDS * rig.args.seconds} 0")
    return load


def rabbitmq_with(rig: Rig, place: str, plugin: str, settings: str) -> None:
    config = rig.file(f"[{{{plugin}, [{settings}]}}].", ".config")
    rig.new_peer(place, "rabbitmq", RABBITMQ_ENABLED_PLUGINS=plugin, RABBITMQ_ADVANCED_CONFIG_FILE=config)


def import_rabbitmq(rig: Rig) -> Load:
    http = free_port()
    rabbitmq_with(rig, "old", "rabbitmq_management", f'{{tcp_config, [{{ip, "127.0.0.1"}}, {{port, {http}}}]}}')
    load = Load(rig, "publish@old", "consume@gomsg.amqp")
    options = f"--management 127.0.0.1:{http} --journal {rig.node.dir}/journal"
    rig.spawn_copier(rig.ctl_argv(f"import rabbitmq {rig.address('old')} {options}"))
    return load


def shovel(rig: Rig) -> Load:
    """It runs in the new broker, and acknowledges what that has confirmed."""
    queue = f'{{queue, <<"{rig.name}">>}}'
    both = f"{{protocol, amqp091}}, {{declarations, [{{'queue.declare', [{queue}, durable]}}]}}"
    source = f'{{source, [{both}, {{uris, ["amqp://{rig.address("rabbitmq")}"]}}, {queue}, {{prefetch_count, 2000}}]}}'
    destination = f'{{destination, [{both}, {{uris, ["amqp://"]}}]}}'
    move = f"{{move, [{source}, {destination}, {{ack_mode, on_confirm}}, {{reconnect_delay, 1}}]}}"
    rabbitmq_with(rig, "new", "rabbitmq_shovel", f"{{shovels, [{move}]}}")
    return Load(rig, "publish@rabbitmq", "consume@new")


TOPIC = "topics create NAME --partitions 1"
SHARED = "topics create NAME --redis-stream"
CAPTURE = "cdc enable --match user:* --no-snapshot"
# A relay of changes sends the bare value, where a capture sends its whole record.
# The reader behind a sink learns of keys by keyspace notifications, on both sides.
ROWS: dict[str, tuple[Side, Side]] = {
    "outbox: MULTI to a topic": (
        ours("multi-produce@gomsg.resp", "fetch@gomsg.kafka", TOPIC),
        relayed("multi-xadd@redis", "outbox@redis", "produce@kafka", "fetch@kafka"),
    ),
    "outbox: MULTI to a queue": (
        ours("multi-publish@gomsg.resp", "consume@gomsg.amqp"),
        relayed("multi-xadd@redis", "outbox@redis", "publish@rabbitmq", "consume@rabbitmq"),
    ),
    "capture: SET to a topic": (
        ours("set@gomsg.resp", "fetch@gomsg.kafka", TOPIC, CAPTURE + " --topic NAME"),
        relayed("set@redis", "changes@redis", "produce@kafka", "fetch@kafka"),
    ),
    "capture: SET to an exchange": (
        ours("set@gomsg.resp", "consume-topic@gomsg.amqp", CAPTURE + " --exchange NAME"),
        relayed("set@redis", "changes@redis", "publish-topic@rabbitmq", "consume-topic@rabbitmq"),
    ),
    "sink: Produce to keys": (
        ours("produce@gomsg.kafka", "events@gomsg.resp", TOPIC, "keys sink NAME"),
        relayed("produce@kafka", "fetch@kafka", "set@redis", "events@redis"),
    ),
    "shared: XADD to Fetch": (
        ours("xadd@gomsg.resp", "fetch@gomsg.kafka", SHARED),
        relayed("xadd@redis", "xreadgroup@redis", "produce@kafka", "fetch@kafka"),
    ),
    "shared: Produce to XREADGROUP": (
        ours("produce@gomsg.kafka", "xreadgroup@gomsg.resp", SHARED),
        relayed("produce@kafka", "fetch@kafka", "xadd@redis", "xreadgroup@redis"),
    ),
    "shared: XADD to consume": (
        ours("xadd@gomsg.resp", "consume-stream@gomsg.amqp", SHARED),
        relayed("xadd@redis", "xreadgroup@redis", "publish-stream@rabbitmq", "consume-stream@rabbitmq"),
    ),
    "move: a live topic (MirrorMaker)": (import_kafka, mirror_maker),
    "move: a live queue (shovel)": (import_rabbitmq, shovel),
}


def measure_side(args: argparse.Namespace, case: str, side: str) -> None:
    with Rig(args) as rig:
        load = ROWS[case][side == "bridge"](rig)
        load.ask("flow 0 1")  # the first message may wait for a program to start
        load.ask(f"flow {args.seconds} 0")
        for _ in range(args.rounds):
            args.results.add(case, side, **load.speed(f"flow {args.seconds} 0"))
        args.results.add(case, side, **load.latency(2 * args.seconds))


# ---- GoMsg alone ----


def pumped(rig: Rig, write: str, read: str) -> Iterator[tuple[Measures, Measures]]:
    load = Load(rig, write, read)
    while True:
        yield load.speed(f"write {BACKLOG}"), load.speed("read")


def produced_and_fetched(rig: Rig) -> Iterator[tuple[Measures, Measures]]:
    """By bench-kafka-load: beside librdkafka the node has next to nothing to do. Each round reads the whole topic."""
    record, batch = 100, 16384
    each = (batch - 61) // (record + 10)  # as that program fills a batch
    argv = [rig.program("bench-kafka-load"), "127.0.0.1", str(rig.port("gomsg.kafka")), "partitions=1"]
    argv += [f"topic={rig.name.removeprefix('load-')}", f"record={record}", f"batch={batch}"]

    def speed(*options: str) -> Measures:
        before = cpu_s([rig.node.pid])
        said = json.loads(RUN["load"]([*argv, *options]))
        n = said["batches"] * each
        return {"rate": n / said["seconds"], "cpu us/msg": (cpu_s([rig.node.pid]) - before) / n * 1e6}

    while True:
        yield speed("fetch=0", "mb=50"), speed("produce=0")


CLIENTS: dict[tuple[str, str], Callable[[Rig], Iterator[tuple[Measures, Measures]]]] = {
    ("XADD", "XREAD"): lambda rig: pumped(rig, "xadd@gomsg.resp", "xread@gomsg.resp"),
    ("XADD", "XREADGROUP, XACK"): lambda rig: pumped(rig, "xadd@gomsg.resp", "xreadgroup@gomsg.resp"),
    ("Produce", "Fetch"): produced_and_fetched,
    ("publish", "consume"): lambda rig: pumped(rig, "publish-stream@gomsg.amqp", "consume-stream@gomsg.amqp"),
}


def measure_clients(args: argparse.Namespace, clients: tuple[str, str]) -> None:
    """Two nodes take turns. Its own kind is a Redis stream, a topic or a stream queue, which the load makes."""
    with Rig(args) as shared, Rig(args) as own:
        shared.ctl(SHARED)
        sides = {"gomsg": CLIENTS[clients](shared), "own kind": CLIENTS[clients](own)}
        for turn, (side, rounds) in itertools.product(range(-1, 5 * args.rounds), sides.items()):
            for client, measures in zip(clients, next(rounds)):
                if turn >= 0:
                    args.results.add(f"clients: {client}", side, **measures)


def measure_set(args: argparse.Namespace, pipeline: int) -> None:
    """Three nodes in slices of a tenth of a second. A capture may work on after its node's slice, unseen: the
    rows of `capture` have all that it costs."""
    with Rig(args) as other, Rig(args) as matching, Rig(args) as without:
        other.ctl("cdc enable --match user:* --topic NAME")
        matching.ctl("cdc enable --match key:* --topic NAME")
        rigs = {"other": other, "matching": matching, "without": without}
        nodes = [f"{name}:{rig.port('gomsg.resp')}:{rig.node.pid}" for name, rig in rigs.items()]
        options = [f"pipeline={pipeline}", f"rounds={round(5 * args.rounds * args.seconds)}"]
        said = json.loads(RUN["load"]([without.program("bench-resp-load"), "set", *nodes, *options]))
    for name in ("other", "matching"):
        for side, got in (("gomsg", said[name]), ("no capture", said["without"])):
            measures = {"rate": got["rate"], "cpu us/msg": got["cpu us/op"], "paired": got["ratio"]}
            args.results.add(f"set: capture of {name} keys, pipeline of {pipeline}", side, **measures)


# ---- the run ----

# What the second column of each part is.
PARTS = dict.fromkeys((case.partition(":")[0] for case in ROWS), "bridge")
PARTS |= {"clients": "own kind", "set": "no capture"}


def steps(args: argparse.Namespace) -> Iterator[tuple[str, Callable[[], None]]]:
    """Ours are first, while no idle JVM or BEAM shares their core."""
    if args.servers != "them":
        for clients in CLIENTS:
            yield f"clients: {' and '.join(clients)}", functools.partial(measure_clients, args, clients)
        for pipeline in (1, 16):
            yield f"set: pipeline of {pipeline}", functools.partial(measure_set, args, pipeline)
    for side in {"both": ["gomsg", "bridge"], "us": ["gomsg"], "them": ["bridge"]}[args.servers]:
        for case in ROWS:
            yield f"{case}, {side}", functools.partial(measure_side, args, case, side)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=0.7, help="of a round")
    parser.add_argument("--only", default="", help="parts, or the beginnings of titles, with commas between them")
    parser.add_argument("--build", type=os.path.abspath, default=str(HERE.parents[1] / "build"))
    parser.add_argument("--option", action="append", default=[], help="for gomsgd, as --option=--log.fsync=always")
    parser.add_argument("--servers", default="both", choices=["both", "us", "them"])
    parser.add_argument("--json", help="write every sample there")
    args = parser.parse_args()
    for word in args.only.split(","):
        if not any(title.startswith(word) for title, _ in steps(args)):
            parser.error(f"no row begins with {word!r}")
    return args


def main() -> int:
    args = arguments()
    args.results = RUN["Results"]()
    begun, failed, finished = time.monotonic(), 0, False
    print(f"load average {os.getloadavg()[0]:.1f}; {args.rounds} rounds of {args.seconds:g} s", flush=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # A run that is ended stops its servers, and shows what it has.
    with contextlib.suppress(KeyboardInterrupt), contextlib.ExitStack() as stack:
        args.heavy = Heavy(stack, args)
        for title, step in steps(args):
            if not title.startswith(tuple(args.only.split(","))):
                continue
            print(f"{time.monotonic() - begun:4.0f} s  {title}", file=sys.stderr, flush=True)
            try:
                step()
            except FAILURES as why:
                failed += 1
                print(f"{title}: not measured: {why}", flush=True)
        finished = True
    for beside in dict.fromkeys(PARTS.values()):
        cases = [case for case in args.results.order if PARTS[case.partition(":")[0]] == beside]
        if cases:
            args.results.show(cases, beside)
    if args.json:
        Path(args.json).write_text(json.dumps(args.results.samples, indent=1))
    print(f"\n{time.monotonic() - begun:.0f} s in all; load average at the end {os.getloadavg()[0]:.1f}")
    return 1 if failed or not finished else 0


if __name__ == "__main__":
    sys.exit(main())
