"""Declares and consumes AMQP stream queues."""

import struct
from pathlib import Path

from wire import Kafka, crc32c, longstr, shortstr

STREAM = shortstr("x-queue-type") + b"S" + longstr("stream")


def text(name, value):
    return shortstr(name) + b"S" + longstr(value)


def consume(c, queue, offset="first"):
    c.qos(1000)
    c.method(1, 60, 20, b"\0\0" + shortstr(queue) + b"\0\0" + longstr(text("x-stream-offset", offset)))
    c.expect(60, 21)
    return c


def take(c, n):
    out = []
    for _ in range(n):
        tag, _, body = c.delivery()
        out.append(body)
        if tag % 50 == 0:
            c.ack(tag, multiple=True)
    return out


def produce_unreadable(node, topic, data):
    """Earlier releases stored a batch that names a codec, and is not compressed. Now it gets so on disk."""
    code, offset = Kafka(node.ports["kafka"]).produce(topic, 0, data)
    assert code == 0
    (path,) = Path(node.data).glob(f"p-*/topic/{topic}-0/*.log")
    tail = b"\0\1" + data[23:]
    with path.open("r+b") as f:
        f.seek(f.read(1 << 20).index(data[17:]))
        f.write(struct.pack(">I", crc32c(tail)) + tail)
    return offset
