"""What the tests of `gomsgctl import kafka` and `export kafka` do to a cluster, and the verbs themselves."""

import contextlib
import gzip
import json
import os
import signal
import socket
import struct
import subprocess
import tempfile
import threading
import time
from typing import Any, NamedTuple

import kafka_txn
from kafka_records import nullable
from kafka_txn import Brokers, ask, fetch
from node import BUILD, PATIENCE, eventually, sanitizer_report
from wire import crc32c, unvarint, varint

kafka_txn.FLEXIBLE |= {8: 8, 10: 3, 19: 5, 20: 4, 32: 4, 37: 2}
kafka_txn.ASK_AGAIN |= {3}
NOW = int(time.time() * 1000)


class Record(NamedTuple):
    key: bytes | None
    value: bytes | None
    timestamp: int = NOW
    headers: bytes = b"\0"  # as on the wire, with their count


def batch_of(records: list[Record], zipped: bool = False) -> bytes:
    base, area = records[0].timestamp, b""
    for i, r in enumerate(records):
        body = b"\0" + varint(r.timestamp - base) + varint(i) + nullable(r.key) + nullable(r.value) + r.headers
        area += varint(len(body)) + body
    latest = max(r.timestamp for r in records)
    tail = struct.pack(">hiqqqhii", zipped, len(records) - 1, base, latest, -1, -1, -1, len(records))
    tail += gzip.compress(area) if zipped else area
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


def records_of(batch: bytes) -> list[tuple[int, Record]]:
    base, attributes, first, latest, count = struct.unpack(">q13xh4xqq14xi", batch[:61])
    area, at, out = gzip.decompress(batch[61:]) if attributes & 7 else batch[61:], 0, []
    for _ in range(count):
        size, at = unvarint(area, at)
        end = at + size
        later, at = unvarint(area, at + 1)
        delta, at = unvarint(area, at)
        fields = []
        for _ in range(2):
            n, at = unvarint(area, at)
            fields.append(None if n < 0 else area[at : at + n])
            at += max(n, 0)
        stamp = latest if attributes & 8 else first + later
        out.append((base + delta, Record(fields[0], fields[1], stamp, area[at:end])))
        at = end
    return out


class Side(Brokers):  # type: ignore[misc]
    def call(self, key: Any, request: tuple[int, int, str, Any, str], pick: Any) -> Any:
        """`pick` makes of the answer a list that begins with its code; returns the rest."""
        said = self.insist(key, lambda k: pick(ask(k, *request)))
        assert said[0] == 0, said
        return said[1:]

    def create(self, topic: str, partitions: int = 1, settings: dict[str, str] | None = None) -> None:
        values = ([(topic, partitions, -1, [], list((settings or {}).items()))], 10000, False)
        self.call(None, (19, 4, "[sih[i{i}][ss]]ib", values, "i[shs]"), lambda a: a[1][0][1:])
        for index in range(partitions):
            self.latest(topic, index, False)

    def delete(self, topic: str) -> None:
        self.call(None, (20, 3, "{s}i", ([topic], 10000), "i[sh]"), lambda a: a[1][0][1:])

    def grow(self, topic: str, count: int) -> None:
        def request(k: Any) -> list[int]:
            k.request(37, 1, b"\0\0\0\1" + k.string(topic) + struct.pack(">iiib", count, -1, 10000, 0))
            return list(struct.unpack_from(">h", k.response(), 10 + len(topic)))

        assert self.insist(None, request) == [0]

    def alter(self, topic: str, name: str, value: str) -> None:
        def request(k: Any) -> list[int]:
            setting = k.string(name) + b"\0" + k.string(value)
            k.request(44, 0, b"\0\0\0\1\2" + k.string(topic) + b"\0\0\0\1" + setting + b"\0")
            return list(struct.unpack_from(">h", k.response(), 8))

        assert self.insist(None, request) == [0]
        eventually(lambda: self.settings(topic)[name] == value)

    def settings(self, topic: str) -> dict[str, str]:
        def request(k: Any) -> Any:
            k.request(32, 2, b"\0\0\0\1\2" + k.string(topic) + struct.pack(">ib", -1, 0))
            return kafka_txn.Reader(k.response(), False).fields("i[hsbs[ssbbb[ssb]]]")[1][0]

        return {row[0]: row[1] for row in self.insist(None, request)[4]}

    def put(self, topic: str, index: int, records: list[Record], zipped: bool = False) -> None:
        data = batch_of(records, zipped)
        assert self.insist((topic, index), lambda k: k.produce(topic, index, data))[0] == 0

    def cut(self, topic: str, index: int, before: int) -> None:
        request = (21, 1, "[s[iq]]i", ([(topic, [(index, before)])], 10000), "i[s[iqh]]")
        self.call((topic, index), request, lambda a: a[1][0][1][0][2:])

    def commit(self, group: str, topic: str, offset: int, index: int = 0) -> None:
        self.call(None, (10, 2, "sb", (group, 0), "ihsisi"), lambda a: a[1:])
        values = (group, -1, "", [(topic, [(index, offset, "a note")])])
        self.call(group, (8, 5, "sis[s[iqs]]", values, "i[s[ih]]"), lambda a: a[1][0][1][0][1:])

    def read(self, topic: str, index: int = 0, offset: int = 0) -> list[tuple[int, Record]]:
        """With what was aborted, so that a copy of it would show."""
        end, out = self.latest(topic, index, False), []
        while offset < end:
            code, _, _, data = self.insist((topic, index), lambda k, at=offset: fetch(k, topic, index, at))
            assert code == 0, code
            while len(data) >= 12 and len(data) >= (length := 12 + struct.unpack(">i", data[8:12])[0]):
                base, attributes, delta = struct.unpack(">q13xhi", data[:27])
                out += [] if attributes & 32 else [r for r in records_of(data[:length]) if r[0] >= offset]
                offset, data = base + delta + 1, data[length:]
        return out

    def values(self, topic: str, index: int = 0, offset: int = 0) -> list[bytes | None]:
        return [r.value for _, r in self.read(topic, index, offset)]


class Between:
    """Passes a connection's requests on to a node, and its answers back; `hook` may change or keep them."""

    def __init__(self, port: int, hook: Any) -> None:
        self.port, self.hook, self.listener = port, hook, socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        def frame(s: socket.socket) -> bytes:
            return s.recv(struct.unpack(">i", s.recv(4, socket.MSG_WAITALL))[0], socket.MSG_WAITALL)

        def forward(request: bytes) -> bytes:
            with socket.create_connection(("127.0.0.1", self.port)) as node:
                node.sendall(struct.pack(">i", len(request)) + request)
                return frame(node)

        with client, contextlib.suppress(OSError, struct.error):
            while (answer := self.hook(frame(client), forward)) is not None:
                client.sendall(struct.pack(">i", len(answer)) + answer)


class Move:
    """A running gomsgctl."""

    def __init__(self, node: Any, verb: str, address: str, *words: str, env: dict[str, str] | None = None) -> None:
        self.errors = tempfile.TemporaryFile()  # noqa: SIM115
        where = [] if "-s" in words else ["-d", node.data]
        command = [os.path.join(BUILD, "gomsgctl"), *where, "--json", verb, "kafka", address, *words]
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=self.errors, env=os.environ | (env or {})
        )

    def __enter__(self) -> "Move":
        return self

    def __exit__(self, *unused: object) -> None:
        self.process.kill()
        self.process.communicate()
        self.errors.close()

    def said(self) -> str:
        return os.pread(self.errors.fileno(), 1 << 20, 0).decode()

    def until(self, check: Any) -> None:
        eventually(lambda: self.process.poll() is not None or check(), 90)
        assert self.process.poll() is None, self.said()

    def follows(self) -> None:
        self.until(lambda: "Ctrl-C" in self.said())

    def end(self, code: int = 0) -> dict[str, Any]:
        """The rows by their names."""
        out = self.process.communicate(timeout=120 * PATIENCE)[0]
        assert self.process.returncode == code, (self.process.returncode, self.said(), out)
        assert sanitizer_report(self.said()) is None, self.said()
        return {row["name"]: row for row in json.loads(out or "[]")}

    def cut_over(self, code: int = 0) -> dict[str, Any]:
        self.follows()
        self.process.send_signal(signal.SIGINT)
        return self.end(code)


def once(node: Any, verb: str, address: str, *words: str, code: int = 0, env: Any = None) -> tuple[Any, str]:
    """The rows, and what was said."""
    with Move(node, verb, address, "--once", *words, env=env) as move:
        return move.end(code), move.said()
