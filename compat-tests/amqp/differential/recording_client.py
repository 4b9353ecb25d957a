"""An AMQP connection that records what the server sends, in a form that two servers can agree on."""

import socket
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from pika import frame, spec

Method = Any
CONTROL = 99  # the channel for queue counts
UNSOLICITED = (spec.Basic.Deliver, spec.Basic.Return, spec.Basic.Cancel)


@dataclass
class Channel:
    unacked: list[int] = field(default_factory=list)
    fetched: set[int] = field(default_factory=set)  # the tags that are not of the current consumer
    consuming: bool = False
    no_ack: bool = False
    confirmed: int = 0


def comparable(properties: spec.BasicProperties) -> dict[str, Any]:
    headers = properties.headers or {}
    headers.pop("x-acquired-count", None)  # of RabbitMQ 4.3
    for death in headers.get("x-death", []):
        del death["time"]
        headers.pop("CC", None)  # RabbitMQ 4 keeps it despite x-dead-letter-routing-key
    return {name: value for name, value in vars(properties).items() if value not in (None, {})}


class RecordingClient:
    """`events` has a list per channel and method, because only the order within those is defined."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.channels: dict[int, Channel] = {}
        self.events: dict[str, list[Any]] = defaultdict(list)
        self.socket.sendall(frame.ProtocolHeader().marshal())
        self.read()
        properties = {"capabilities": {"consumer_cancel_notify": True}}
        self.send(0, spec.Connection.StartOk(properties, "PLAIN", "\0guest\0guest"))
        self.read()
        self.send(0, spec.Connection.TuneOk(CONTROL, 131072, 0))
        self.send(0, spec.Connection.Open())
        self.read()

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def send(self, number: int, method: Method) -> None:
        self.socket.sendall(frame.Method(number, method).marshal())

    def read(self) -> Any:
        head = self.input.read(7)
        if not head:
            raise ConnectionError("the server closed the socket")
        return frame.decode_frame(head + self.input.read(int.from_bytes(head[3:], "big") + 1))[1]

    def wait_for_reply(self, number: int) -> Method:
        while True:
            received = self.read()
            at, method = received.channel_number, received.method
            if isinstance(method, spec.Connection.Close):
                raise ConnectionError(method.reply_text)
            if isinstance(method, (spec.Basic.Ack, spec.Basic.Nack)):
                self.record_confirm(at, method)
                continue
            self.record(at, method)
            if at == number and not isinstance(method, UNSOLICITED):
                return method

    def record_confirm(self, number: int, method: Method) -> None:
        channel = self.channels[number]
        first = channel.confirmed + 1 if method.multiple else method.delivery_tag
        self.events[f"{number} {method.NAME}"] += range(first, method.delivery_tag + 1)
        channel.confirmed = method.delivery_tag

    def record(self, number: int, method: Method) -> None:
        channel, fields = self.channels[number], dict(vars(method))
        if spec.has_content(method.INDEX):
            fields |= comparable(self.read().properties) | {"body": self.read().fragment}
        if isinstance(method, spec.Basic.Deliver) and not channel.no_ack:
            channel.unacked.append(method.delivery_tag)
        elif isinstance(method, (spec.Basic.ConsumeOk, spec.Basic.Cancel, spec.Basic.CancelOk)):
            channel.consuming = isinstance(method, spec.Basic.ConsumeOk)
        elif isinstance(method, (spec.Channel.Close, spec.Channel.CloseOk)):
            del self.channels[number]
            if isinstance(method, spec.Channel.Close):
                self.send(number, spec.Channel.CloseOk())
                fields["reply_text"] = method.reply_text.replace('<<"quorum">>', "quorum")
        elif isinstance(method, spec.Queue.DeclareOk):
            del fields["consumer_count"]  # see observe
        if number != CONTROL:
            self.events[f"{number} {method.NAME}"].append(fields)

    def call(self, number: int, method: Method, properties: dict[str, Any] | None = None, body: bytes = b"") -> Method:
        """Opens the channel if necessary, and returns when the server has processed the method."""
        if number not in self.channels:
            self.channels[number] = Channel()
            self.call(number, spec.Channel.Open())
        channel = self.channels[number]
        self.send(number, method)
        if properties is not None:
            header = frame.Header(number, len(body), spec.BasicProperties(**properties))
            self.socket.sendall(header.marshal() + frame.Body(number, body).marshal())
        if isinstance(method, spec.Basic.Consume):
            channel.no_ack = method.no_ack
            channel.fetched.update(channel.unacked)
        elif isinstance(method, spec.Basic.Recover):
            channel.unacked = []
        elif hasattr(method, "delivery_tag"):
            first = 0 if getattr(method, "multiple", False) else method.delivery_tag
            channel.unacked = [tag for tag in channel.unacked if not first <= tag <= method.delivery_tag]
        if not method.synchronous:
            self.send(number, spec.Channel.Flow(True))
        reply = self.wait_for_reply(number)
        if isinstance(reply, spec.Basic.GetOk) and not method.no_ack:
            channel.unacked.append(reply.delivery_tag)
            channel.fetched.add(reply.delivery_tag)
        return reply

    def observe(self, queues: list[str], quorum: list[str]) -> dict[str, Any]:
        """The queues' counts, and the events so far."""
        counts = {name: vars(self.call(CONTROL, spec.Queue.Declare(queue=name, passive=True))) for name in queues}
        for name in quorum:  # a known difference
            counts[name].pop("consumer_count", None)
        return counts | {key: list(events) for key, events in self.events.items()}
