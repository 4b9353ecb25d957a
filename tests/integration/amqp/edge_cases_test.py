#!/usr/bin/env python3
"""What other AMQP servers were publicly reported to get wrong, mostly where two features meet. All but the last
test share one node."""

import contextlib
import itertools
import json
import site
import struct
import time
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import confirmed_to, formed, queue_led_by
from local_cluster import partition_of_queue
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Notified, Resp, longstr, shortstr

REPLY_TO = "amq.rabbitmq.reply-to"
QUORUM: dict[str, Any] = {"x_queue_type": "quorum"}
node: Any = None


def table(**fields: bool | int | str) -> bytes:
    def value(v: bool | int | str) -> bytes:
        if isinstance(v, bool):
            return b"t" + bytes([v])
        return b"I" + struct.pack(">i", v) if isinstance(v, int) else b"S" + bytes(longstr(v))

    return b"".join(shortstr(name.replace("_", "-")) + value(v) for name, v in fields.items())


def message(
    key: str, body: bytes, exchange: str = "", headers: bytes = b"", priority: int = 0, reply_to: str = ""
) -> bytes:
    """Persistent and mandatory."""
    properties = struct.pack(">H", 0x3A00 if reply_to else 0x3800) + longstr(headers) + bytes([2, priority])
    frames = [
        (1, struct.pack(">HHH", 60, 40, 0) + shortstr(exchange) + shortstr(key) + b"\1"),
        (2, struct.pack(">HHQ", 60, 0, len(body)) + properties + (shortstr(reply_to) if reply_to else b"")),
        (3, body),
    ]
    return b"".join(struct.pack(">BHI", kind, 1, len(part)) + part + b"\xce" for kind, part in frames)


def numbered(count: int) -> list[bytes]:
    return [b"%03d" % i for i in range(count)]


class Client(Amqp):
    def __init__(self, at: Any = None) -> None:
        if at is None:
            super().__init__(node.ports["amqp"])
        else:
            super().__init__(at.ports["amqp"], "rig", "rig", host=at.host)
        self.sent = 0

    def read_frame(self) -> Any:
        kind, channel, payload = super().read_frame()
        if kind == 2:
            self.header = payload
        return kind, channel, payload

    def call(self, klass: int, method: int, arguments: bytes = b"") -> Any:
        self.method(1, klass, method, arguments)
        return self.expect(klass, 51 if (klass, method) == (50, 50) else method + 1)

    def queue(self, name: str, **arguments: Any) -> str:
        self.declare(name, arguments=table(**arguments))
        return name

    def exchange(self, name: str, kind: str, auto_delete: bool = False, **arguments: Any) -> None:
        flags = bytes([2 | auto_delete << 2])
        self.call(40, 10, b"\0\0" + shortstr(name) + shortstr(kind) + flags + longstr(table(**arguments)))

    def bind(self, queue: str, exchange: str, key: str = "", **arguments: Any) -> None:
        names = shortstr(queue) + shortstr(exchange) + shortstr(key)
        self.call(50, 20, b"\0\0" + names + b"\0" + longstr(table(**arguments)))

    def subscribe(self, queue: str, tag: str, **arguments: Any) -> None:
        self.call(60, 20, b"\0\0" + shortstr(queue) + shortstr(tag) + b"\0" + longstr(table(**arguments)))

    def put(self, key: str, bodies: list[bytes], **more: Any) -> list[int]:
        """In one write. Returns the numbers of those that were refused."""
        if self.sent == 0:
            self.confirm_select()
        self.send(b"".join(message(key, body, **more) for body in bodies))
        self.sent += len(bodies)
        return list(confirmed_to(self, self.sent))

    def depth(self, queue: str) -> int:
        return int(self.declare(queue, passive=True)[1])

    def bodies(self, count: int) -> list[bytes]:
        return [self.delivery()[2] for _ in range(count)]

    def drain(self, queue: str) -> list[bytes]:
        return [got[3] for got in iter(lambda: self.get(queue, no_ack=True), None)]

    def reopen(self) -> None:
        self.call(20, 40, b"\0\xc8\0\0\0\0\0")
        self.open_channel(1)
        self.sent = self.answered = 0

    def leave(self) -> None:
        self.method(0, 10, 50, b"\0\xc8\0\0\0\0\0")
        self.expect(10, 51)
        self.close()


def policy(queue: str, definition: dict[str, Any], name: str = "", priority: int = 0) -> None:
    words = "/", name or queue, "^%s$" % queue, json.dumps(definition), priority
    Resp(node.control).call("GOMSG", "policy", "set", *words)


def is_missing(c: Client, klass: int, name: str) -> bool:
    """Of an exchange (class 40) or a queue (50)."""
    try:
        c.call(klass, 10, b"\0\0" + shortstr(name) + (b"\0" if klass == 40 else b"") + b"\1" + longstr(b""))
    except AmqpClosed as e:
        assert e.code == 404, e
        c.open_channel(1)
        return True
    return False


def check_burst(publisher: Client, consumer: Client, queue: str, **limit: Any) -> None:
    consumer.qos(50)
    consumer.consume(consumer.queue(queue, **limit))
    assert publisher.put(queue, numbered(50)) == []
    assert consumer.bodies(1) == [b"000"]
    assert consumer.bodies(49) == numbered(50)[1:]


@test
def a_length_limit_spares_what_a_consumer_has_room_for() -> None:
    limits: list[dict[str, Any]] = [
        {"x_max_length": 2},
        {"x_max_length": 0},
        {"x_max_length_bytes": 6},
        {"x_max_length": 2, "x_max_priority": 3},
        {"x_max_length": 2, "x_overflow": "reject-publish"},
        {"x_max_length_bytes": 6, "x_overflow": "reject-publish"},
    ]
    for i, limit in enumerate(limits):
        check_burst(Client(), Client(), "burst%d" % i, **limit)


@test
def drop_head_takes_the_highest_priority() -> None:
    """As RabbitMQ 4.2.5 does."""
    kinds: list[dict[str, Any]] = [{"x_max_priority": 9}, {"x_queue_type": "quorum"}]
    for i, kind in enumerate(kinds):
        c = Client()
        q = c.queue("ranked%d" % i, x_max_length=3, **kind)
        for body, priority in (b"a", 9), (b"b", 9), (b"c", 9), (b"d", 1), (b"e", 1):
            c.put(q, [body], priority=priority)
        assert c.drain(q) == [b"c", b"d", b"e"]


@test
def only_a_quorum_queue_takes_the_message_that_crosses_its_bytes() -> None:
    """The answers of RabbitMQ 4.2.5."""
    for i, (kind, sizes, refused) in enumerate(
        [
            ("classic", (4, 4, 4, 4, 1, 1, 1), [3, 4, 7]),
            ("classic", (11, 1), [1]),
            ("quorum", (4, 4, 4, 4, 1), [4, 5]),
            ("quorum", (5, 5, 1, 1), [4]),
        ]
    ):
        c = Client()
        q = c.queue("crossed%d" % i, x_queue_type=kind, x_max_length_bytes=10, x_overflow="reject-publish")
        assert c.put(q, [bytes(size) for size in sizes]) == refused, (kind, sizes)


@test
def a_dead_letter_that_can_never_fit_does_not_hold_up_others() -> None:
    c = Client()
    target = c.queue("narrow", x_max_length_bytes=10, x_overflow="reject-publish")
    waits = {"x_dead_letter_strategy": "at-least-once", "x_dead_letter_exchange": ""}
    q = c.queue("wide", x_max_length=0, **waits, x_dead_letter_routing_key=target)
    c.put(q, [bytes(11), b"next"])
    for body in bytes(11), b"next":
        eventually(lambda: c.depth(target) == 1)
        assert c.get(target, no_ack=True)[3] == body


def check_refusals_are_true(c: Client, queue: str) -> None:
    """However the messages were cut into batches on their way."""
    dead = c.queue(queue + "-dead")
    to_dead = {"x_dead_letter_exchange": "", "x_dead_letter_routing_key": dead}
    c.queue(queue, x_max_length_bytes=10, x_overflow="reject-publish-dlx", **to_dead)
    assert c.put(queue, [bytes(11)]) == [1]
    bodies = [b"12345678", b"abcd", b"x", b"y", b"z"]
    refused = c.put(queue, bodies)
    assert refused and c.drain(queue) == [body for n, body in enumerate(bodies, 2) if n not in refused]


@test
def a_length_limit_holds_behind_a_slow_consumer() -> None:
    for shared in False, True:
        for overflow, refused, kept in ("drop-head", 0, [b"008", b"009"]), ("reject-publish", 5, [b"003", b"004"]):
            c, slow = Client(), Client()
            q = c.queue("%s-%d" % (overflow, shared), x_max_length=2, x_overflow=overflow)
            slow.call(60, 10, struct.pack(">IHB", 0, 3, shared))
            slow.consume(q)
            assert len(c.put(q, numbered(10))) == refused
            assert slow.bodies(3) == numbered(3)
            eventually(lambda: c.depth(q) == 2)  # noqa: B023
            assert c.drain(q) == kept


@test
def a_length_limit_holds_behind_a_consumer_that_does_not_read() -> None:
    for overflow in "drop-head", "reject-publish":
        c, deaf = Client(), Client()
        q = c.queue(overflow, x_max_length=2, x_overflow=overflow)
        deaf.consume(q, no_ack=True)
        for _ in range(120):
            c.put(q, [bytes(100000)])
        eventually(lambda: c.get(q, no_ack=True) and c.depth(q) < 2)  # noqa: B023
        c.put(q, numbered(10))
        assert c.depth(q) == 2
        deaf.close()


@test
def a_ttl_of_zero_heeds_a_shared_prefetch() -> None:
    c, slow = Client(), Client()
    slow.call(60, 10, struct.pack(">IHB", 0, 2, 1))
    slow.consume(c.queue("instant", x_message_ttl=0))
    c.put("instant", numbered(10))
    assert slow.bodies(2) == numbered(2) and c.depth("instant") == 0


@test
def a_short_ttl_ends_what_no_consumer_has_room_for() -> None:
    c, slow = Client(), Client()
    q = c.queue("short", x_message_ttl=1, x_dead_letter_exchange="", x_dead_letter_routing_key=c.queue("late"))
    slow.qos(3)
    slow.consume(q)
    c.put(q, numbered(10))
    assert slow.bodies(3) == numbered(3)
    eventually(lambda: c.depth("late") == 7)


@test
def what_comes_back_to_a_full_queue_that_refuses_is_kept() -> None:
    c = Client()
    q = c.queue("refusing", x_max_length=2, x_overflow="reject-publish")
    c.put(q, [b"a", b"b"])
    assert c.get(q) and c.get(q)
    assert c.put(q, [b"c", b"d", b"e"]) == [5]
    c.reopen()
    assert c.drain(q) == [b"a", b"b", b"c", b"d"]


def check_declared_again(c: Client, queue: str) -> None:
    for _ in range(5):
        c.declare(queue, durable=False, auto_delete=True)
        c.bind(queue, "amq.direct", queue)
        c.consume(queue, no_ack=True)
        c.put(queue, [b"kept"], exchange="amq.direct")
        assert c.returns == [] and c.bodies(1) == [b"kept"]
        c.reopen()
    assert is_missing(c, 50, queue)


@test
def an_auto_delete_queue_may_be_declared_again_once_its_channel_is_closed() -> None:
    check_declared_again(Client(), "again")


@test
def an_auto_delete_queue_is_gone_once_its_connection_is_closed() -> None:
    other = Client()
    for _ in range(5):
        c = Client()
        c.consume(c.declare("brief", durable=False, auto_delete=True)[0])
        c.leave()
        assert is_missing(other, 50, "brief")


def check_exchange_goes_with_queue(c: Client, queue: str) -> None:
    for cancels in False, True, False, True:
        c.exchange("fleeting", "fanout", auto_delete=True)
        c.declare(queue, durable=False, auto_delete=True)
        c.bind(queue, "fleeting")
        tag = c.consume(queue)
        if cancels:
            c.cancel(tag)
        else:
            c.reopen()
        assert is_missing(c, 40, "fleeting")


@test
def so_is_an_auto_delete_exchange_whose_last_queue_it_was() -> None:
    c = Client()
    c.put(c.queue("beside"), [b"held"])
    for _ in range(5):
        assert c.get("beside")[2:] == (0, b"held")
        c.exchange("passing", "fanout", auto_delete=True)
        c.declare("passing", durable=False, auto_delete=True)
        c.bind("passing", "passing")
        c.consume("passing")
        c.reopen()
        assert is_missing(c, 40, "passing")


@test
def a_declaration_does_not_find_a_queue_that_is_being_deleted() -> None:
    c = Client()
    for _ in range(5):
        c.declare("going", durable=False, auto_delete=True)
        c.bind("going", "amq.direct")
        c.method(1, 60, 30, shortstr(c.consume("going")) + b"\1")  # basic.cancel with nowait


@test
def a_new_ttl_reaches_messages_behind_a_higher_priority() -> None:
    c = Client()
    q = c.queue("ranked", x_max_priority=5, x_dead_letter_exchange="", x_dead_letter_routing_key=c.queue("old"))
    c.put(q, [b"low"])
    time.sleep(0.1)  # its age is the subject
    c.put(q, [b"high"], priority=5)
    policy(q, {"message-ttl": 100})
    eventually(lambda: c.depth("old") == 2)
    assert c.drain("old") == [b"low", b"high"]


@test
def a_higher_policy_takes_the_limit_of_a_lower_one_away() -> None:
    c = Client()
    policy(c.queue("limited"), {"max-length-bytes": 6})
    eventually(lambda: c.put("limited", numbered(5)) == [] and c.depth("limited") == 2)
    policy("limited", {"max-length": 8}, "higher", 1)
    eventually(lambda: c.put("limited", numbered(9)) == [] and c.drain("limited") == numbered(9)[1:])


@test
def a_consumer_that_only_requeues_gives_way_to_a_higher_priority() -> None:
    low, high = Client(), Client()
    q = low.queue("single", x_single_active_consumer=True, x_delivery_limit=-1, **QUORUM)
    low.put(q, numbered(3))
    low.qos(1)
    low.subscribe(q, "low")
    low.nack(low.delivery()[0])
    tag = low.delivery()[0]
    high.subscribe(q, "high", x_priority=100)
    low.nack(tag)
    assert high.bodies(3) == [b"002", b"000", b"001"]  # without a delivery limit, requeues go to the back


@test
def a_tag_is_used_again_while_its_deliveries_are_out() -> None:
    c = Client()
    q = c.queue("tagged", **QUORUM)
    c.put(q, numbered(6))
    c.qos(2)
    c.subscribe(q, "same")
    assert c.bodies(2) == [b"000", b"001"]
    c.cancel("same")
    c.subscribe(q, "same")
    assert c.bodies(2) == [b"002", b"003"]
    c.nack(2, multiple=True)
    assert c.depth(q) == 4 and c.deliveries == []
    c.ack(4, multiple=True)
    assert c.bodies(2) == [b"000", b"001"]


@test
def a_shared_prefetch_may_fall_below_what_is_out() -> None:
    c = Client()
    c.put(c.queue("shared"), numbered(8))
    c.call(60, 10, struct.pack(">IHB", 0, 4, 1))
    c.consume("shared")
    c.bodies(4)
    c.call(60, 10, struct.pack(">IHB", 0, 2, 1))
    c.ack(2, multiple=True)
    assert c.depth("shared") == 4
    c.ack(3)
    assert c.bodies(1) == [b"004"] and c.depth("shared") == 3
    c.call(60, 10, struct.pack(">IHB", 0, 0, 1))
    assert c.bodies(3) == numbered(8)[5:]


@test
def a_purge_leaves_no_publish_unconfirmed() -> None:
    c = Client()
    c.confirm_select()
    c.send(message(c.queue("purged"), b"x") * 200)
    assert Client().purge("purged") + c.purge("purged") == 200
    assert confirmed_to(c, 200) == []


@test
def a_channel_follows_a_queue_that_comes_back_as_another_type() -> None:
    c, admin = Client(), Client()
    c.put(admin.queue("retyped"), [b"old"])
    tag = c.get("retyped")[0]
    admin.call(50, 40, b"\0\0" + shortstr("retyped") + b"\0")
    assert c.put(admin.queue("retyped", **QUORUM), [b"new"]) == []
    assert admin.get("retyped")[3] == b"new"
    c.ack(tag)
    c.sync()
    admin.reopen()
    assert c.drain("retyped") == [b"new"]


@test
def a_hash_exchange_routes_by_the_bindings_that_are_left() -> None:
    c = Client()
    c.exchange("hash", "x-consistent-hash", auto_delete=True)
    c.exchange("branch", "fanout")
    c.call(40, 30, b"\0\0" + shortstr("branch") + shortstr("hash") + shortstr("9") + b"\0" + longstr(b""))
    c.bind(c.queue("hashed"), "hash", "3")
    c.bind("hashed", "hash", "3", second=True)
    c.call(50, 50, b"\0\0" + shortstr("hashed") + shortstr("hash") + shortstr("3") + longstr(table(second=True)))
    c.call(40, 20, b"\0\0" + shortstr("branch") + b"\0")
    c.send(b"".join(message("key%d" % i, b"x", "hash") for i in range(20)))
    eventually(lambda: c.depth("hashed") == 20)
    c.call(50, 40, b"\0\0" + shortstr("hashed") + b"\0")
    assert is_missing(c, 40, "hash")


@test
def a_transaction_is_not_cut_short_by_the_memory_for_its_keys() -> None:
    c, other, control = Client(), Notified(node.ports["amqp"]), Resp(node.control)
    queues = c.queue("keyed", x_message_deduplication=True), c.queue("unkeyed")
    c.call(90, 10)
    control.call("GOMSG", "config", "set", "node.memory_limit", "1MiB")
    try:
        for q, i in itertools.product(queues, range(30)):
            c.send(message(q, b"m", headers=table(x_deduplication_header=i)))
        c.call(90, 20)
        assert [c.depth(q) for q in queues] == [30, 30]
        new = table(x_deduplication_header="new")
        other.send(message(queues[0], b"m", headers=new))
        assert other.expect(10, 60) == shortstr("low on memory") and c.depth(queues[0]) == 30
    finally:
        control.call("GOMSG", "config", "set", "node.memory_limit", "0")
    eventually(lambda: c.depth(queues[0]) == 31)


@test
def a_key_is_free_however_its_message_has_left() -> None:
    c = Client()
    q = c.queue("unique", x_message_deduplication=True, x_max_length=1)
    same = table(x_deduplication_header="same")
    for leave in (
        lambda: c.purge(q),
        lambda: c.nack(c.get(q)[0], requeue=False),
        lambda: c.put(q, [b"pushes it out"]),
        lambda: None,
    ):
        c.put(q, [b"first", b"second", b"third"], headers=same)
        tag, _, left, body = c.get(q)
        assert (body, left) == (b"first", 0)
        c.nack(tag)
        leave()
        c.sync()


@test
def purges_counts_and_delays_outlive_a_kill() -> None:
    c = Client()
    for q in c.queue("plain"), c.queue("prior", x_max_priority=2):
        c.put(q, numbered(6))
        acked, requeued, _held = (c.get(q)[0] for _ in range(3))
        c.ack(acked)
        c.nack(requeued)
        assert c.purge(q) == 4
    c.put(c.queue("poison", x_delivery_limit=1, **QUORUM), [b"x"])
    c.nack(c.get("poison")[0])
    c.exchange("later", "x-delayed-message", x_delayed_type="fanout")
    c.bind(c.queue("due"), "later")
    c.put("", [b"far"], exchange="later", headers=table(x_delay=3600000))
    c.put("", [b"near"], exchange="later", headers=table(x_delay=200))
    c.sync()
    node.restart()
    c = Client()
    assert c.drain("plain") == c.drain("prior") == [b"002"]
    tag, redelivered, _, _ = c.get("poison")
    c.nack(tag)
    assert redelivered and c.depth("poison") == 0
    eventually(lambda: c.depth("due"))
    assert c.drain("due") == [b"near"]


def check_direct_replies(asker: Client, server: Client) -> str:
    assert asker.declare(REPLY_TO, passive=True) == (REPLY_TO, 0, 1)
    asker.consume(REPLY_TO, no_ack=True)
    server.consume(server.queue("calls"), no_ack=True)
    asker.put("calls", [b"call"], reply_to=REPLY_TO)
    server.delivery()
    name: str = server.header[server.header.index(REPLY_TO.encode()) :].decode()
    assert server.declare(name, passive=True) == (name, 0, 1)
    replies = [number * 30000 for number in numbered(100)]  # more than the sockets hold
    server.put(name, replies)
    assert server.returns == [] and asker.bodies(100) == replies
    asker.reopen()
    server.put(name, [b"too late"])
    assert asker.depth("calls") == 0 and asker.deliveries == []
    return name


@test
def direct_replies_all_arrive_in_order_and_end_with_their_channel() -> None:
    assert is_missing(Client(), 50, check_direct_replies(Client(), Client()))


@test("slow")
def the_same_holds_through_other_nodes() -> None:
    with formed() as cluster:
        a, b, leader = cluster.living()
        check_direct_replies(Client(a), Client(b))
        partition = partition_of_queue(queue_led_by(cluster, leader))
        names = (q for q in map("led{}".format, itertools.count()) if partition_of_queue(q) == partition)
        check_declared_again(Client(a), next(names))
        check_exchange_goes_with_queue(Client(a), next(names))
        check_refusals_are_true(Client(a), next(names))
        for at in b, leader:
            for overflow in "drop-head", "reject-publish":
                check_burst(Client(a), Client(at), next(names), x_max_length=2, x_overflow=overflow)
            check_burst(Client(a), Client(at), next(names), x_message_ttl=1)


@contextlib.contextmanager
def shared_node():
    global node
    with Node("--node.threads=2", "--cluster.total_partitions=2").start() as node:
        yield


if __name__ == "__main__":
    run_tests(shared_node)
