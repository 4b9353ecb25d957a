"""AMQP field tables, exchanges, bindings and confirmed publishing."""

import struct

from amqp_cluster import confirmed_to
from wire import longstr, shortstr


def table(**values):
    return b"".join(
        shortstr(k.replace("_", "-")) + (b"l" + struct.pack(">q", v) if isinstance(v, int) else b"S" + longstr(v))
        for k, v in values.items()
    )


def into(target, **more):
    return table(x_dead_letter_exchange="", x_dead_letter_routing_key=target, **more)


def exchange(c, name, kind, arguments=b""):
    c.method(1, 40, 10, b"\0\0" + shortstr(name) + shortstr(kind) + b"\2" + longstr(arguments))
    c.expect(40, 11)


def publish_confirmed(c, source, messages):
    """Publishes persistent (routing key, body, headers); returns how many were refused."""
    if not hasattr(c, "sent"):
        c.confirm_select()
        c.sent = 0
    frames = (
        c.frame(1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr(source) + shortstr(key) + b"\0")
        + c.frame(2, 1, struct.pack(">HHQH", 60, 0, len(body), 0x3000) + longstr(headers) + b"\2")
        + b"".join(c.frame(3, 1, body[at : at + 65536]) for at in range(0, max(len(body), 1), 65536))
        for key, body, headers in messages
    )
    c.send(b"".join(frames))
    c.sent += len(messages)
    return len(confirmed_to(c, c.sent))


def publish(c, numbers, source="", key="", headers=lambda _: b""):
    """Publishes one message for each number; returns how many were refused."""
    return publish_confirmed(c, source, [(key, b"%8d" % n, headers(n)) for n in numbers])


def delete_queue(c, queue):
    c.method(1, 50, 40, b"\0\0" + shortstr(queue) + b"\0")
    c.expect(50, 41)


def count(c, queue):
    return c.declare(queue, passive=True)[1]


def bind(c, queue, source, key="", arguments=b""):
    c.method(1, 50, 20, b"\0\0" + shortstr(queue) + shortstr(source) + shortstr(key) + b"\0" + longstr(arguments))
    c.expect(50, 21)


def bind_durable_queues(clients, source, count, key=""):
    """Declares the queues q0, q1 and so on. Each declaration waits for an fsync, which many clients share."""
    durable_no_wait = bytes([2 | 16])
    for i in range(count):
        c, name = clients[i % len(clients)], shortstr(f"q{i}")
        c.method(1, 50, 10, b"\0\0" + name + durable_no_wait + longstr(b""))
        c.method(1, 50, 20, b"\0\0" + name + shortstr(source) + shortstr(key) + b"\1" + longstr(b""))
    for c in clients:
        c.sync()
