"""Every Redis command, Kafka API, AMQP method, HTTP route and read-only subcommand at a large size.

The node may serve or reject each request, but its anonymous memory stays within node.memory_limit. The
requests come from the server's tables (tests/lib/large_requests.py), so a new row is covered. The short form
has fewer sizes and a fifth of the Redis commands."""

import base64
import contextlib
import json
import select
import site
import socket
import struct
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import large_requests as large
from admin_tools import admin
from amqp_methods import bind
from console_fixtures import commit, fill
from node import Node, eventually
from peak_memory import MIB, PeakMemory
from runner import KEEPS_FREED_MEMORY, LONG, run_tests, skip_if_sanitized, test
from wire import Amqp, RespError, Stream, batch

LIMIT = 64 * MIB
OBSERVE_S = 10 if LONG else 4
SIZES = [n * MIB for n in ((6, 13) if LONG else (13,))]
OPTIONS = (f"--node.memory_limit={LIMIT}", "--cluster.total_partitions=2", "--node.threads=1", "--log.fsync=never")


class Sweep:
    """A node that is replaced when earlier requests have filled it, so that they hide nothing."""

    def __init__(self, prepare=lambda _: None):
        skip_if_sanitized(KEEPS_FREED_MEMORY)
        self.prepare, self.stack, self.failures, self.requests = prepare, contextlib.ExitStack(), [], 0

    def __enter__(self):
        self.restart()
        return self

    def __exit__(self, kind, *rest):
        print(f"# {self.requests} requests")
        self.stack.__exit__(kind, *rest)
        assert kind is not None or not self.failures, f"{len(self.failures)} requests exceeded the limit"

    def restart(self):
        self.stack.close()
        self.node = self.stack.enter_context(Node(*OPTIONS)).start()
        self.memory = self.stack.enter_context(PeakMemory(self.node))
        self.redis = self.node.resp(60)
        self.prepare(self.node)
        self.baseline = self.settled()

    def settled(self):
        self.redis.call("MEMORY", "PURGE")
        return self.memory.now()

    def is_filled(self):
        return self.memory.now() > self.baseline + 12 * MIB and self.settled() > self.baseline + 12 * MIB

    def check(self, what):
        self.requests += 1
        if (peak := self.memory.take()) > LIMIT:
            print(f"# over the limit: {what}: {peak / MIB:.0f} MiB")
            self.failures.append(what)
            self.restart()

    def send(self, protocol, what, request):
        """Waits for the beginning of the response, which is complete in the node by then. A request that waits,
        for example for one Raft commit per argument, is observed for a few seconds. Returns false then."""
        finished = True
        with contextlib.closing(Stream(self.node.ports[protocol])) as c, contextlib.suppress(ConnectionError):
            c.send(request)
            if not (finished := bool(select.select([c.sock], [], [], OBSERVE_S)[0])):
                print(f"# still running: {what}")
        self.check(what)
        return finished


# ---- Redis ----


@contextlib.contextmanager
def redis_commands(writes_only):
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        commands = large.redis_commands(closed_port.getsockname()[1])
        yield [c for c in commands[:: 1 if LONG else 5] if c.name != "SHUTDOWN" and (c.writes or not writes_only)]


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
