"""Every Redis command, Kafka API, AMQP method, HTTP route and read-only subcommand at a large size.

The node may serve or reject each request, but its anonymous memory stays within node.memory_limit, and no
iteration of an event loop exceeds a bound of CPU time (src/io/loop_watch.h). Requests also run against many
small objects and against one large one. They come from the server's tables (tests/lib/large_requests.py), so a
new row is covered. The short form has fewer sizes and a fifth of the Redis commands."""

import base64
import contextlib
import itertools
import json
import re
import select
import site
import socket
import struct
import subprocess
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import large_requests as large
from admin_tools import admin
from amqp_methods import bind, exchange, publish_confirmed, table
from console_fixtures import commit, fill
from local_cluster import Cluster, healthy
from node import Node, eventually
from peak_memory import MIB, PeakMemory
from runner import KEEPS_FREED_MEMORY, LONG, run_tests, skip_if_sanitized, test
from wire import Amqp, RespError, Stream, batch

LIMIT = 64 * MIB
OBSERVE_S = 10 if LONG else 4
SIZES = [n * MIB for n in ((6, 13) if LONG else (13,))]
OPTIONS = ("--cluster.total_partitions=2", "--node.threads=1", "--log.fsync=never")
LOOP_CPU_MS = 500
SLOW_ITERATION = re.compile(r'exceeded its CPU time bound" cpu_ms=(\d+) .*?kind="(.*?)" handler="(.*?)"')


def slow_iterations(node, log):
    for cpu_ms, kind, handler in SLOW_ITERATION.findall(log):
        name = handler
        if handler.startswith("0x"):
            name = subprocess.check_output(["addr2line", "-fe", node.command()[0], handler], text=True).split()[0]
        yield f"{cpu_ms} ms in the {kind} {name}"


class Sweep:
    """A node that is replaced when earlier requests have filled it, so that they hide nothing."""

    def __init__(self, prepare=lambda _: None, limit=LIMIT, loop_cpu_ms=LOOP_CPU_MS, clustered=False):
        skip_if_sanitized(KEEPS_FREED_MEMORY)
        self.prepare, self.stack, self.failures, self.requests = prepare, contextlib.ExitStack(), [], 0
        self.clustered, self.limit, self.env = clustered, limit, {"GOMSG_TEST_LOOP_CPU_MS": str(loop_cpu_ms)}

    def __enter__(self):
        self.restart()
        return self

    def __exit__(self, kind, *rest):
        print(f"# {self.requests} requests")
        self.stack.__exit__(kind, *rest)
        assert kind is not None or not self.failures, f"{len(self.failures)} requests exceeded a limit"

    def start_nodes(self, *options):
        if not self.clustered:
            return [self.stack.enter_context(Node(*options, env=self.env)).start()]
        cluster = self.stack.enter_context(Cluster(3, *options, start=False))
        for node in cluster.members:
            node.env.update(self.env)
        cluster.form()
        healthy(cluster)
        return cluster.members

    def restart(self):
        self.stack.close()
        self.nodes = self.start_nodes(f"--node.memory_limit={self.limit}", *OPTIONS)
        self.memories = [self.stack.enter_context(PeakMemory(node)) for node in self.nodes]
        self.node, self.memory = self.nodes[0], self.memories[0]
        self.redis = self.node.resp(60)
        self.prepare(self.node)
        self.baseline = self.settled()
        self.skip_log()

    def skip_log(self):
        """An iteration is logged at its end, which precedes the reply to the next request."""
        self.redis.pipeline([("PING",)])
        self.logs_seen = [len(node.log()) for node in self.nodes]

    def settled(self):
        self.redis.call("MEMORY", "PURGE")
        return self.memory.now()

    def is_filled(self):
        return self.memory.now() > self.baseline + 12 * MIB and self.settled() > self.baseline + 12 * MIB

    def check(self, what):
        self.requests += 1
        seen = self.logs_seen
        self.skip_log()
        log = "".join(node.log()[start:end] for node, start, end in zip(self.nodes, seen, self.logs_seen, strict=True))
        for iteration in slow_iterations(self.node, log):
            print(f"# over the CPU time bound: {what}: {iteration}")
            self.failures.append(what)
        if (peak := max(memory.take() for memory in self.memories)) > self.limit:
            print(f"# over the limit: {what}: {peak / MIB:.0f} MiB")
            self.failures.append(what)
            self.restart()

    def send(self, protocol, what, request, observe_s=OBSERVE_S):
        """Waits for the beginning of the response, which is complete in the node by then. A request that waits,
        for example for one Raft commit per argument, is observed for a few seconds. Returns false then."""
        finished = True
        with contextlib.closing(Stream(self.node.ports[protocol])) as c, contextlib.suppress(ConnectionError):
            c.send(request)
            if not (finished := bool(select.select([c.sock], [], [], observe_s)[0])):
                print(f"# still running: {what}")
        self.check(what)
        return finished


# ---- Redis ----


@contextlib.contextmanager
def redis_commands(writes_only, every=1 if LONG else 5):
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        commands = large.redis_commands(closed_port.getsockname()[1])
        yield [c for c in commands[::every] if c.name != "SHUTDOWN" and (c.writes or not writes_only)]


def capture(node, pattern="*"):
    node.ctl("cdc", "create", "--match", pattern, "--topic", "changes")
    eventually(lambda: admin(node, "cdc", "list")[0]["state"] == "live")


def clear(sweep):
    if isinstance(sweep.redis.pipeline([("FLUSHALL", "SYNC")])[0], RespError) or sweep.is_filled():
        sweep.restart()


def large_arguments(sweep, writes_only):
    with sweep, redis_commands(writes_only) as commands:
        for size in SIZES[:1] if writes_only else SIZES:
            for command in commands:
                for what, request in command.with_large_arguments(size):
                    if not sweep.send("resp", f"{what}, {size // MIB} MiB", request):
                        sweep.node.kill()
                        sweep.restart()
                    clear(sweep)


@test("slow", "long-form")
def redis_commands_with_large_arguments():
    large_arguments(Sweep(), False)


@test("long")
def captured_redis_commands_with_large_arguments():
    large_arguments(Sweep(capture), True)


# For each group of commands, how to add an element v to the key k.
ADD = {
    "string": "'APPEND', k, v",
    "bitmap": "'APPEND', k, v",
    "hash": "'HSET', k, v, 1",
    "list": "'RPUSH', k, v",
    "set": "'SADD', k, v",
    "sorted-set": "'ZADD', k, 1, v",
    "geo": "'GEOADD', k, 1, 1, v",
    "stream": "'XADD', k, '*', 'f', v",
    "json": "'JSON.ARRAPPEND', k, '$', '\"' .. v .. '\"'",
}


def store(redis, group, size):
    script = f"""local k, pad = KEYS[1], string.rep('x', 1000)
                 for i = 1, 1000 do local v = ARGV[1] .. '.' .. i .. pad redis.call({ADD[group]}) end"""
    if group == "json":
        redis.call("JSON.SET", "stored", "$", "[]")
    if group == "stream":
        redis.call("XGROUP", "CREATE", "stored", "g", 0, "MKSTREAM")
    for part in range(size // MIB):
        eventually(
            lambda part=part: redis.call("EVAL", script, 1, "stored", part) is None, retry=("OOM", "ERR capture")
        )


def large_values(sweep, writes_only, sizes):
    with sweep, redis_commands(writes_only) as commands:
        for size, group in ((size, group) for size in sizes for group in ADD):
            clear(sweep)
            for command in (
                c for c in commands if c.group in (group, "generic" if group in ("string", "set", "json") else "")
            ):
                for what, request in command.on_stored_value():
                    if (sweep.redis.call("MEMORY", "USAGE", "stored") or 0) < size // 2:
                        clear(sweep)
                        store(sweep.redis, group, size)
                    sweep.send("resp", f"{what} on a {group} of {size // MIB} MiB", request)
                    sweep.redis.pipeline([("DEL", "target")])


@test("slow", "long-form")
def redis_commands_on_large_values():
    large_values(Sweep(), False, [24 * MIB])


@test("long")
def captured_redis_commands_on_large_values():
    large_values(Sweep(capture), True, [12 * MIB])


@test("slow")
def transactions_of_commands_that_need_more_than_their_arguments():
    commands = ("SETRANGE {} 60000 x", "SETBIT {} 480000 1", "BITFIELD {} SET u8 480000 1", "COPY stored {}")
    for sweep in (Sweep(), Sweep(capture)):
        with sweep:
            for command in (*commands, "BITOP NOT {} short", "BF.RESERVE {} 0.01 40000", "GET stored", "DUMP stored"):
                sweep.redis.call("MSET", "stored", b"x" * 50000, "short", b"x" * 15000)
                sweep.redis.pipeline([("MULTI",), *(command.format(i).split() for i in range(3000)), ("EXEC",)])
                sweep.check(command)
                sweep.restart()


@test("slow")
def commands_that_take_one_large_element():
    def capture_target(node):
        capture(node, "target")

    for add, commands, filled in (
        ("RPUSH stored", ["LMOVE stored target LEFT LEFT"], 0),
        ("RPUSH stored", ["LPOP stored", "BLPOP stored 1", "LMOVE stored other LEFT LEFT"], 56 * MIB),
        ("SADD stored", ["SPOP stored"], 56 * MIB),
        ("ZADD stored 1", ["ZPOPMIN stored", "BZPOPMIN stored 1"], 56 * MIB),
    ):
        with Sweep(capture_target) as sweep:
            sweep.redis.call(*add.split(), b'"' * (10 * MIB))
            for i in range(filled // 50000):
                sweep.redis.pipeline([("SET", i, bytes(50000))])
            for command in commands:
                sweep.send("resp", command, sweep.redis.encode(*command.split()))


ELEMENTS = 1000000 if LONG else 200000
ROOMY = {"limit": 2048 * MIB, "loop_cpu_ms": 200}  # the requests are small, and none is refused


def store_small_elements(redis, add):
    script = f"local k = KEYS[1] for i = ARGV[1], ARGV[1] + 9999 do local v = '' .. i redis.call({add}) end"
    for first in range(1000000, 1000000 + ELEMENTS, 10000):
        redis.call("EVAL", script, 1, "original", first)


@test("slow", "long-form", cases={f"redis_commands_on_one_large_{g.replace('-', '_')}": (g,) for g in ADD})
def redis_commands_on_many_elements(group):
    with Sweep(**ROOMY) as sweep, redis_commands(False, every=1) as commands:
        if group == "json":
            sweep.redis.call("JSON.SET", "original", "$", json.dumps([str(i) for i in range(ELEMENTS)]))
        else:
            store_small_elements(sweep.redis, ADD[group])
        if group == "stream":
            sweep.redis.call("XGROUP", "CREATE", "original", "g", 0)
            sweep.redis.call("XREADGROUP", "GROUP", "g", 1000000, "COUNT", ELEMENTS // 2, "STREAMS", "original", ">")
        size = sweep.redis.call("MEMORY", "USAGE", "original")
        for command in (c for c in commands if c.group == group or (c.group, group) == ("generic", "set")):
            for what, request in itertools.islice(command.on_stored_value(), None if LONG else 1):
                if (sweep.redis.call("MEMORY", "USAGE", "stored") or 0) < size // 2:
                    sweep.redis.call("COPY", "original", "stored", "REPLACE")
                sweep.send("resp", f"{what} on a {group} of {ELEMENTS} elements", request)
                sweep.redis.pipeline([("DEL", "target")])


@test("slow", "long-form")
def redis_commands_on_many_keys():
    with Sweep(**ROOMY) as sweep, redis_commands(False, every=1) as commands:
        for command in (c for c in commands if c.group == "generic" or "CMD_SPAN" in c.row):
            for what, request in command.on_many_keys(ELEMENTS if LONG else 20000):
                if sweep.redis.call("DBSIZE") < ELEMENTS // 2:
                    fill_keys(sweep.redis)
                sweep.send("resp", f"{what} among {ELEMENTS} keys", request)
        fill_keys(sweep.redis)
        sweep.redis.pipeline([("MULTI",), ("KEYS", "*9999"), ("EXEC",)])
        sweep.check("KEYS in a transaction")


def fill_keys(redis):
    for first in range(1000000, 1000000 + ELEMENTS, 10000):
        redis.call("MSET", *(word for i in range(first, first + 10000) for word in (i, 1)))


@test("slow")
def an_iteration_over_the_bound_names_its_handler():
    with Node(*OPTIONS, env={"GOMSG_TEST_LOOP_CPU_MS": "1"}).start() as node:
        fill_keys(node.resp())
        node.resp().call("SCAN", 0, "COUNT", ELEMENTS)
        eventually(lambda: any(i.endswith("the Redis command scan") for i in slow_iterations(node, node.log())))


@test("slow", cases={"messages_to_many_subscribers": (False,), "messages_to_subscribers_of_another_node": (True,)})
def pubsub_fan_out(clustered):
    with Sweep(clustered=clustered) as sweep:
        subscribers = [sweep.nodes[-1].resp(60) for _ in range(200)]
        for i, subscriber in enumerate(subscribers):
            subscriber.call("SUBSCRIBE", "stored")
            subscriber.pipeline([("PSUBSCRIBE", f"tenant{i}.{k}.*") for k in range(100)])
        for channel, count, size in (("other", 5000, 1), ("stored", 200, 1), ("stored", 1, MIB)):
            sweep.redis.pipeline([("PUBLISH", channel, bytes(size))] * count + [("PUBLISH", "stored", "end")])
            with contextlib.suppress(ConnectionError, EOFError):  # a node may close subscribers to save memory
                while subscribers[-1].reply()[-1] != b"end":
                    pass
            sweep.check(f"{count} messages of {size} bytes to {channel}, with 200 subscribers and 20,000 patterns")


# ---- Kafka and AMQP ----


def topic_and_group(node):
    kafka, records = node.kafka(), batch([b"x" * 50000])
    assert kafka.create_topic("stored", 200) == 0
    for _ in range(20):
        assert kafka.produce("stored", 0, records)[0] == 0
    commit(kafka, "stored", "stored", dict.fromkeys(range(200), 0))


@test("slow", "long-form")
def kafka_apis():
    with Sweep(topic_and_group) as sweep:
        for size in [MIB, SIZES[-1]] if LONG else [2 * MIB]:
            for what, request in large.kafka_requests(size):
                sweep.send("kafka", f"{what}, {size // MIB} MiB", request)
                assert "malformed body" not in sweep.node.log(), what
                if sweep.is_filled() or what.startswith(("delete_", "join_", "offset_delete")):
                    sweep.restart()


def many_topics_and_groups(node):
    kafka = node.kafka()
    topic_and_group(node)
    for i in range(500):
        assert kafka.create_topic(f"topic{i}", 4) == 0
        commit(kafka, f"group{i}", f"topic{i}", dict.fromkeys(range(4), 0))


def one_large_topic_and_group(node):
    assert node.kafka().create_topic("stored", 20000) == 0
    commit(node.kafka(), "stored", "stored", dict.fromkeys(range(20000), 0))


@test(
    "slow",
    cases={
        "kafka_apis_on_many_topics_and_groups": (many_topics_and_groups,),
        "kafka_apis_on_one_large_topic_and_group": (one_large_topic_and_group,),
    },
)
def small_kafka_requests(prepare):
    """A null array asks for all objects. Deletions come last."""
    with Sweep(prepare) as sweep:
        for what, request in sorted(large.kafka_requests(200), key=lambda r: "delete" in r[0]):
            sweep.send("kafka", what, request, 1)


def flood(amqp, frames):
    """Sends until the node closes the connection or stops reading, and discards what it sends."""
    close_ok = amqp.frame(1, 0, struct.pack(">HH", 10, 51))

    def discard():
        with contextlib.suppress(OSError):
            while (data := amqp.sock.recv(MIB)) and not data.endswith(close_ok):
                pass

    amqp.sock.settimeout(2)
    reader = threading.Thread(target=discard)
    reader.start()
    with contextlib.suppress(OSError):
        for frame in frames:
            amqp.send(frame)
        amqp.method(0, 10, 50, bytes(7))
    reader.join()
    amqp.close()


def content(amqp, size):
    part = amqp.frame(3, 1, bytes(65536))
    return amqp.frame(2, 1, struct.pack(">HHQH", 60, 0, size, 0)) + part * (size // 65536)


def backlog(node):
    amqp = Amqp(node.ports["amqp"])
    amqp.declare("stored")
    bind(amqp, "stored", "amq.direct", "stored")
    for _ in range(LIMIT // MIB if LONG else 8):
        amqp.method(1, 60, 40, b"\0\0\0\6stored\0")
        amqp.send(content(amqp, MIB))
    amqp.sync()


def repeated_method(amqp, row, body_size):
    name, klass, method, fields = row
    for i in range(6 if body_size != 0 else 1500):
        yield amqp.frame(
            1, 1 if klass != 10 else 0, struct.pack(">HH", klass, method) + large.amqp_arguments(name, fields, i, 60000)
        )
        if body_size != 0:
            yield content(amqp, body_size)


@test("slow", "long-form")
def amqp_methods():
    """A frame is small, so each method is repeated."""
    with Sweep(backlog) as sweep:
        for row in large.amqp_methods():
            for body_size in SIZES if row[0] == "basic.publish" else [0]:
                amqp = Amqp(sweep.node.ports["amqp"])
                flood(amqp, repeated_method(amqp, row, body_size))
                sweep.check(f"{row[0]} {body_size}")
                if sweep.is_filled() or row[0] == "queue.purge":
                    sweep.restart()


QUEUES = 250
EXCHANGES = {f"a_{k}_exchange_with_many_queues": (k, False) for k in ("fanout", "direct", "topic", "headers")}


@test("slow", cases={**EXCHANGES, "an_exchange_with_many_replicated_queues": ("fanout", True)})
def amqp_fan_out(kind, clustered):
    def bind_queues(node):
        fill(node, 0, QUEUES)
        amqp = Amqp(node.ports["amqp"])
        exchange(amqp, "stored", kind)
        for i in range(QUEUES):
            bind(amqp, f"q{i}", "stored", "#" if kind == "topic" else "stored", table(h=1) * (kind == "headers"))

    with Sweep(bind_queues, clustered=clustered) as sweep:
        for count, size in ((1, 100), (50, 100), (1, MIB // 2)):
            amqp = Amqp(sweep.node.ports["amqp"])
            publish_confirmed(amqp, "stored", [("stored", bytes(size), table(h=1))] * count)
            sweep.check(f"{count} messages of {size} bytes to {QUEUES} queues")


def many_bound_queues(node):
    fill(node, 0, QUEUES)
    amqp = Amqp(node.ports["amqp"])
    amqp.declare("stored")
    for i in range(QUEUES):
        bind(amqp, f"q{i}", "amq.direct", "stored")


def one_long_queue(node):
    amqp = Amqp(node.ports["amqp"])
    amqp.declare("stored")
    for _ in range(20):
        publish_confirmed(amqp, "", [("stored", b"x", b"")] * 5000)


@test(
    "slow",
    cases={"amqp_methods_on_many_queues": (many_bound_queues,), "amqp_methods_on_one_long_queue": (one_long_queue,)},
)
def single_amqp_methods(prepare):
    with Sweep(prepare) as sweep:
        for row in sorted(large.amqp_methods(), key=lambda r: r[0] == "queue.purge"):
            amqp, body_size = Amqp(sweep.node.ports["amqp"]), 65536 * (row[0] == "basic.publish")
            flood(amqp, itertools.islice(repeated_method(amqp, row, body_size), 2 if body_size != 0 else 1))
            sweep.check(row[0])


# ---- administration ----


def many_objects(node):
    topic_and_group(node)
    kafka = node.kafka()
    for group in range(400):
        commit(kafka, f"group{group}", "stored", dict.fromkeys(range(200), 0))
    fill(node, 1000, 4000)
    backlog(node)
    admin(node, "user", "add", "root", "s3cret", "administrator")
    admin(node, "permission", "set", "root", "/")
    admin(node, "exchange", "create", "stored")


def http_request(method, path, body):
    login = base64.b64encode(b"root:s3cret").decode()
    return (
        f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic {login}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    ).encode()


@test("slow", "long-form")
def subcommands_and_http_routes():
    fields = {"properties": {}, "routing_key": "stored", "payload_encoding": "string", "encoding": "auto"}
    fields.update(count=1000, ackmode="ack_requeue_true")
    bodies = [json.dumps({**fields, "payload": "x" * size}) for size in [MIB - 1000, *SIZES]]
    bodies.append(json.dumps({"arguments": {"many": [{}] * 50000}}))
    pages = [("GET", path) for path in ("/metrics", "/metrics/per-object", "/metrics/detailed")]
    with Sweep(many_objects) as sweep:
        for words in large.read_only_subcommands():
            sweep.send("resp", " ".join(words), sweep.redis.encode("GOMSG", *words))
        # Deletions come last, and that of the virtual host at the very end.
        for method, path in sorted([*pages, *large.http_routes()], key=lambda r: (r[0] == "DELETE", "vhosts" in r[1])):
            for body in bodies if method in ("PUT", "POST") else [""]:
                sweep.send("http", f"{method} {path} with {len(body)} bytes", http_request(method, path, body))


if __name__ == "__main__":
    run_tests()
