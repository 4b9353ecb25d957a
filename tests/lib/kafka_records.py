"""Builds, produces and reads Kafka records with keys, mainly for compacted topics."""

import gzip
import os
import struct
import time

from wire import FetchError, crc32c, unvarint, varint

QUICK, IDLE = "--log.cleaner_interval=20ms", "--log.cleaner_interval=1h"
EAGER = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
INVALID_TIMESTAMP, POLICY_VIOLATION, INVALID_RECORD = 32, 44, 87
LATEST, EARLIEST, MAX_TIME, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = range(-1, -7, -1)


def nullable(data):
    data = data.encode() if isinstance(data, str) else data
    return varint(-1) if data is None else varint(len(data)) + data


def keyed(records, producer=(-1, -1, -1), codec=0, pack=bytes, zipped=False, ms=None):
    """A batch of (key, value) or (key, value, headers); headers are a dict or a list of pairs."""
    if zipped:
        codec, pack = 1, gzip.compress
    out, now = b"", int(time.time() * 1000) if ms is None else ms
    for i, (key, value, *more) in enumerate(records):
        headers = more[0] if more else []
        headers = headers.items() if isinstance(headers, dict) else headers
        body = b"\0\0" + varint(i) + nullable(key) + nullable(value) + varint(len(headers))
        body += b"".join(nullable(name) + nullable(v) for name, v in headers)
        out += varint(len(body)) + body
    tail = struct.pack(">hiqqqhii", codec, len(records) - 1, now, now, *producer, len(records)) + pack(out)
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


def parse(data):
    """(offset, key, value) of the records in whole batches, and where the last batch ends."""
    out, at, end = [], 0, None
    while at + 61 <= len(data):
        base, length, _, _, _, attributes, delta = struct.unpack(">qiibIhi", data[at : at + 27])
        if length == 0 or at + 12 + length > len(data):
            break
        body, p = data[at + 61 : at + 12 + length], 0
        body = gzip.decompress(body) if attributes & 7 else body
        while p < len(body) and not attributes & 32:
            size, p = unvarint(body, p)
            _, q = unvarint(body, p + 1)
            place, q = unvarint(body, q)
            n, q = unvarint(body, q)
            key = body[q : q + n]
            n, q = unvarint(body, q + n)
            out.append((base + place, key, None if n < 0 else body[q : q + n]))
            p += size
        at, end = at + 12 + length, base + delta + 1
    return out, end


def read(k, topic, offset=0):
    out = []
    while True:
        error, hw, data = k.fetch(topic, 0, offset)
        if error != 0:
            raise FetchError(error)
        if offset >= hw:
            return out
        records, end = parse(data)
        out += [r for r in records if r[0] >= offset]
        offset = end


def create(k, topic, configs):
    pairs = b"".join(k.string(name) + k.string(value) for name, value in configs.items())
    body = struct.pack(">i", 1) + k.string(topic) + struct.pack(">ihii", 1, -1, 0, len(configs))
    k.request(19, 2, body + pairs + struct.pack(">ib", 10000, 0))
    assert k.response()[10 + len(topic) : 12 + len(topic)] == b"\0\0"


def put(k, topic, *pairs, **how):
    error, offset = k.produce(topic, 0, keyed(pairs, **how))
    assert error == 0, error
    return offset


def on_disk(node, topic):
    """Keys and values of a replica's files, oldest first."""
    out = []
    for top, _, names in os.walk(node.data):
        if top.endswith("/topic/%s-0" % topic):
            for name in sorted(n for n in names if n.endswith(".log")):
                try:
                    with open(os.path.join(top, name), "rb") as f:
                        out += [r[1:] for r in parse(f.read())[0]]
                except FileNotFoundError:  # compaction merged it into a file that may have been read already
                    return on_disk(node, topic)
    return out
