"""Kafka's transactions on the wire, for one node or a cluster.

A form says the fields of a message: b h i q numbers, s a string, B bytes, u an id, [..] an array of
structures, {.} one of plain values.
"""

import struct
import time

from node import PATIENCE, eventually
from wire import Kafka, batch, batch_values, crc32c

FLEXIBLE = {0: 9, 1: 12, 2: 6, 3: 9, 9: 6, 22: 2, 24: 3, 25: 3, 26: 3, 27: 1, 28: 3, 61: 0, 65: 0, 66: 0}
FLEXIBLE |= {8: 8, 19: 5, 21: 2, 42: 2, 44: 1, 47: 1, 91: 0, 92: 0}
ASK_AGAIN = {5, 6, 7, 14, 15, 16, 19, 20, 51, 78}
OLD_EPOCH, BAD_STATE, OTHER_ID, FENCED, UNSTABLE, ABORTABLE = 47, 48, 49, 90, 88, 120


def parts(form):
    out, depth, start = [], 0, 0
    for i, c in enumerate(form):
        depth += (c in "[{") - (c in "]}")
        if depth == 0:
            out.append(form[start : i + 1])
            start = i + 1
    return out


def put_length(n, width, flexible):
    if not flexible:
        return struct.pack(">" + width, n)
    out, n = b"", n + 1
    while n >= 128:
        out, n = out + bytes([n & 127 | 128]), n >> 7
    return out + bytes([n])


def encode(form, values, flexible, tags=True):
    out = b""
    for f, v in zip(parts(form), values, strict=True):
        if f[0] in "[{":
            out += put_length(len(v), "i", flexible)
            out += b"".join(encode(f[1:-1], x if f[0] == "[" else [x], flexible, f[0] == "[") for x in v)
        elif f in "sB":
            data = v.encode() if isinstance(v, str) else v
            out += put_length(-1 if v is None else len(data), "h" if f == "s" else "i", flexible) + (data or b"")
        else:
            out += v if f == "u" else struct.pack(">" + f, v)
    return out + (b"\0" if flexible and tags else b"")


class Reader:
    def __init__(self, data, flexible):
        self.data, self.at, self.flexible = data, 0, flexible

    def take(self, n):
        self.at += n
        return self.data[self.at - n : self.at]

    def length(self, width):
        if not self.flexible:
            return self.field(width)
        n = shift = 0
        while (c := self.take(1)[0]) >= 128:
            n, shift = n | (c & 127) << shift, shift + 7
        return (n | c << shift) - 1

    def field(self, f):
        if f[0] in "[{":
            return [(self.fields if f[0] == "[" else self.field)(f[1:-1]) for _ in range(self.length("i"))]
        if f in "sB":
            data = self.take(max(self.length("h" if f == "s" else "i"), 0))
            return data.decode() if f == "s" else data
        return self.take(16) if f == "u" else struct.unpack(">" + f, self.take(struct.calcsize(f)))[0]

    def fields(self, form):
        out = [self.field(f) for f in parts(form)]
        for _ in range(self.length("i") + 1 if self.flexible else 0):
            self.length("i")
            self.take(self.length("i") + 1)
        return out


def ask(k, api, version, form, values, answer):
    flexible = version >= FLEXIBLE[api]
    k.request(api, version, b"\0" * flexible + encode(form, values, flexible))
    r = Reader(k.response()[flexible:], flexible)
    out = r.fields(answer)
    assert r.at == len(r.data), (api, version, r.data)
    return out


def transactional(data):
    tail = b"\0\x10" + data[23:]
    return data[:17] + struct.pack(">I", crc32c(tail)) + tail


class Brokers:
    """Asks the nodes in turn until one answers with a code that is final. A port may be (host, port)."""

    outage_max_s = 60

    def __init__(self, ports, timeout=10):
        self.ports, self.timeout, self.open, self.served = list(ports), timeout, {}, {}

    def at(self, port):
        if port not in self.open:
            host, number = port if isinstance(port, tuple) else ("127.0.0.1", port)
            self.open[port] = Kafka(number, host=host, timeout=self.timeout)
        return self.open[port]

    def insist(self, key, request):
        """request(connection) returns its code first."""
        deadline, said = time.monotonic() + self.outage_max_s * PATIENCE, None
        while time.monotonic() < deadline:
            port = self.ports[self.served.setdefault(key, 0) % len(self.ports)]
            try:
                said = request(self.at(port))
                if said[0] not in ASK_AGAIN:
                    return said
            except (OSError, EOFError) as e:
                said = e
                if port in self.open:
                    self.open.pop(port).close()
            self.served[key] += 1
            if self.served[key] % len(self.ports) == 0:
                time.sleep(0.03)
        raise AssertionError(f"nobody serves {key}: {said}")

    def offset(self, group, topic, index=0, stable=True):
        """(code, offset)"""

        def request(k):
            _, topics, code = ask(k, 9, 7, "s[s{i}]b", (group, [(topic, [index])], stable), "i[s[iqish]]h")
            return (code, -1) if code else (topics[0][1][0][4], topics[0][1][0][1])

        return self.insist(group, request)

    def latest(self, topic, index, committed):
        def request(k):
            return ask(k, 2, 2, "ib[s[iq]]", (-1, committed, [(topic, [(index, -1)])]), "i[s[ihqq]]")[1][0][1][0][1:]

        return self.insist((topic, index), request)[2]

    def describe(self, name):
        """[code, id, state, timeout, start, producer id, epoch, topics]"""
        return self.insist(name, lambda k: ask(k, 65, 0, "{s}", [[name]], "i[hssiqqh[s{i}]]")[1][0])


def fetch(k, topic, index, offset, wait_ms=0, max_bytes=1 << 20):
    """Of committed records, from any replica: (code, last stable offset, aborted, bytes)."""
    values = (-1, wait_ms, 1, max_bytes, 1, 0, -1, [(topic, [(index, -1, offset, -1, max_bytes)])], [], "")
    part = ask(k, 1, 11, "iiiibii[s[iiqqi]][s{i}]s", values, "ihi[s[ihqqq[qq]iB]]")[3][0][1][0]
    return part[1], part[3], part[5], part[7]


class Consumer:
    """Drops what was aborted, by the rule that Kafka's clients follow."""

    def __init__(self, topic, index, offset=0):
        self.topic, self.index, self.offset, self.values = topic, index, offset, []

    def poll(self, k, **how):
        """(code, whether it has all that is stable)"""
        code, stable, aborted, data = fetch(k, self.topic, self.index, self.offset, **how)
        aborted, dropped = sorted(aborted, key=lambda a: a[1]), set()
        while data:
            base, length, attributes, delta, producer = struct.unpack(">qi9xhi16xq", data[:51])
            one, data = data[: 12 + length], data[12 + length :]
            while aborted and aborted[0][1] <= base + delta:
                dropped.add(aborted.pop(0)[0])
            if attributes & 32:
                dropped -= {producer} if one[69] == 0 else set()
            elif not (attributes & 16 and producer in dropped):
                self.values += [v.decode() for _, v in batch_values(one)]
            self.offset = base + delta + 1
        return code, self.offset >= stable

    def read(self, brokers, **how):
        while not (said := brokers.insist((self.topic, self.index), lambda k: self.poll(k, **how)))[1]:
            assert said[0] == 0, said
        assert said[0] == 0, said
        return self.values

    def read_all(self, brokers):
        """What the leader calls stable now. After a handover a follower answers, which may know less."""
        end = brokers.latest(self.topic, self.index, True)
        eventually(lambda: self.read(brokers) is not None and self.offset >= end, 60)
        return self.values


class Producer:
    """With `renews`, by KIP-890's second part: no adding, and an epoch for each transaction."""

    def __init__(self, brokers, name, renews=False):
        self.brokers, self.name, self.renews = brokers, name, renews
        self.id, self.epoch, self.sequences = -1, -1, {}

    def who(self):
        return self.name, self.id, self.epoch

    def init(self, timeout_ms=60000, held=False):
        values = (self.name, timeout_ms, *(self.who()[1:] if held else (-1, -1)))
        code, *now = self.brokers.insist(self.name, lambda k: ask(k, 22, 4, "siqh", values, "ihqh")[1:])
        if code == 0:
            (self.id, self.epoch), self.sequences = now, {}
        return code

    def add(self, topic, *indexes):
        """The codes."""
        values = (*self.who(), [(topic, indexes)])
        return self.brokers.insist(
            self.name, lambda k: [p[1] for p in ask(k, 24, 2, "sqh[s{i}]", values, "i[s[ih]]")[1][0][1]]
        )

    def produce(self, topic, index, value):
        sequence = self.sequences.get((topic, index), 0)
        data = transactional(batch([value.encode()], producer=(self.id, self.epoch, sequence)))
        values = (self.name, -1, 5000, [(topic, [(index, data)])])

        def request(k):
            return ask(k, 0, 12 if self.renews else 8, "shi[s[iB]]", values, "[s[ihqqq[is]s]]i")[0][0][1][0][1:]

        code = self.brokers.insist((topic, index), request)[0]
        self.sequences[topic, index] = sequence + (code == 0)
        return code

    def send(self, topic, index, value):
        return (0 if self.renews else self.add(topic, index)[0]) or self.produce(topic, index, value)

    def add_group(self, group):
        return self.brokers.insist(self.name, lambda k: ask(k, 25, 2, "sqhs", (*self.who(), group), "ih")[1:])[0]

    def commit_offset(self, group, topic, offset, generation=-1, member=""):
        values = (self.name, group, self.id, self.epoch, generation, member, None, [(topic, [(0, offset, -1, "")])])

        def request(k):
            return ask(k, 28, 5 if self.renews else 3, "ssqhiss[s[iqis]]", values, "i[s[ih]]")[1][0][1][0][1:]

        return self.brokers.insist(group, request)[0]

    def send_offset(self, group, topic, offset, **member):
        return (0 if self.renews else self.add_group(group)) or self.commit_offset(group, topic, offset, **member)

    def end(self, commit):
        version, answer = (5, "ihqh") if self.renews else (2, "ih")
        values = (*self.who(), commit)
        code, *now = self.brokers.insist(self.name, lambda k: ask(k, 26, version, "sqhb", values, answer)[1:])
        if code == 0 and self.renews:
            (self.id, self.epoch), self.sequences = now, {}
        return code
