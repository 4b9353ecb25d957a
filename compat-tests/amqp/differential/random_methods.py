"""Generates a random topology and random AMQP methods on it."""

import random
from collections.abc import Iterator
from typing import Any

from pika.spec import Basic, Confirm, Exchange, Queue, Tx
from pika.spec import Channel as ChannelClass
from recording_client import Channel

Step = tuple[Any, ...]  # the arguments of RecordingClient.call
ADMIN, CONFIRMED, TRANSACTED, FIRST_WORKER = 1, 2, 3, 10
KEYS = ["a", "a.b", "b.c.a", ""]
PATTERNS = [*KEYS, "#", "*", "a.*", "#.a", "*.#"]
# Situations that are avoided unless --include names them; ../KNOWN.md explains each.
KNOWN = ["quorum-bulk-requeue", "quorum-priority", "quorum-reject-publish", "returned-bcc"]


class Sequence:
    """Each worker channel uses one queue, and consumers differ in priority, so the results are deterministic."""

    def __init__(self, seed: int, prefix: str, include: list[str]) -> None:
        self.random, self.include = random.Random(seed), include
        self.queues = [f"{prefix}.q{i}" for i in range(3)]
        self.exchanges = [f"{prefix}.x{i}" for i in range(2)]
        self.arguments = {name: self.queue_arguments(i) for i, name in enumerate(self.queues)}
        self.bindings: list[dict[str, Any]] = []
        self.tags: dict[int, str] = {}
        self.published = 0

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def some(self, probability: float, choices: dict[str, list[Any]]) -> dict[str, Any]:
        return {name: self.random.choice(values) for name, values in choices.items() if self.chance(probability)}

    def is_quorum(self, queue: str) -> bool:
        return bool(self.arguments[queue]["x-queue-type"] == "quorum")

    def queue_arguments(self, index: int) -> dict[str, Any]:
        arguments = self.some(0.15, {"x-max-length": [0, 1, 4], "x-max-length-bytes": [30]})
        arguments |= self.some(0.15, {"x-single-active-consumer": [True]})
        if self.chance(0.5):
            arguments |= {"x-queue-type": "quorum"} | self.some(0.7, {"x-delivery-limit": [-1, -1, 0, 2]})
            if "quorum-reject-publish" in self.include:
                arguments |= self.some(0.5, {"x-overflow": ["reject-publish"]})
        else:
            arguments |= {"x-queue-type": "classic"} | self.some(0.1, {"x-message-ttl": [0, 600000]})
            arguments |= self.some(0.4, {"x-max-priority": [3], "x-overflow": ["reject-publish", "reject-publish-dlx"]})
        if self.chance(0.6):
            target = self.queues[(index + 1) % len(self.queues)]
            arguments |= {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
        return arguments

    def declare(self, queue: str) -> Step:
        return ADMIN, Queue.Declare(queue=queue, durable=True, arguments=self.arguments[queue])

    def setup(self) -> Iterator[Step]:
        yield CONFIRMED, Confirm.Select()
        yield TRANSACTED, Tx.Select()
        yield from map(self.declare, self.queues)
        for name, other in zip(self.exchanges, reversed(self.exchanges), strict=True):
            kind = self.random.choice(["direct", "fanout", "topic", "headers"])
            arguments = self.some(0.3, {"alternate-exchange": [other]})
            yield ADMIN, Exchange.Declare(exchange=name, type=kind, arguments=arguments)
        for _ in range(3):
            yield from self.bind()

    def bind(self) -> Iterator[Step]:
        source, other = self.random.sample(self.exchanges, 2)
        arguments = self.some(0.5, {"h": [1, "1"], "k": [True], "x-match": ["all", "any", "any-with-x"], "x-h": [1]})
        binding = {"routing_key": self.random.choice(PATTERNS), "arguments": arguments}
        # A routed copy and a dead letter that the same publish causes would reach a queue in either order.
        queues = [q for q in self.queues if not self.may_dead_letter_on_publish(q)]
        if self.chance(0.2) or not queues:
            yield ADMIN, Exchange.Bind(destination=other, source=source, **binding)
        elif self.bindings and self.chance(0.2):
            yield ADMIN, Queue.Unbind(**self.random.choice(self.bindings))
        else:
            self.bindings.append(binding | {"queue": self.random.choice(queues), "exchange": source})
            yield ADMIN, Queue.Bind(**self.bindings[-1])

    def may_dead_letter_on_publish(self, queue: str) -> bool:
        names = self.arguments[queue].keys()
        return "x-dead-letter-exchange" in names and bool(
            names & {"x-max-length", "x-max-length-bytes", "x-message-ttl"}
        )

    def publish(self) -> Iterator[Step]:
        self.published += 1
        exchange, key = "", self.random.choice(self.queues)
        headers = self.some(0.3, {"h": [1, "1"], "k": [True], "x-h": [1]}) | self.some(0.05, {"x-delivery-count": [7]})
        if self.chance(0.3):
            exchange, key = self.random.choice(self.exchanges), self.random.choice(KEYS)
            headers |= self.some(0.2, {"CC": [KEYS[:1]], "BCC": [KEYS[1:3]]})
        properties = {"headers": headers} | self.some(0.3, {"delivery_mode": [1, 2], "expiration": ["600000"]})
        if "quorum-priority" in self.include or not any(map(self.is_quorum, self.queues)):
            properties |= self.some(0.6, {"priority": [0, 1, 3, 9]})
        mandatory = self.chance(0.5) and ("BCC" not in headers or "returned-bcc" in self.include)
        number = TRANSACTED if self.chance(0.1) else CONFIRMED
        body = b"m%d" % self.published + b"." * self.random.randrange(12)
        if number == TRANSACTED:
            yield number, Tx.Select()  # a failed commit closes the channel
        yield number, Basic.Publish(exchange=exchange, routing_key=key, mandatory=mandatory), properties, body
        if number == TRANSACTED:
            yield number, Tx.Commit() if self.chance(0.7) else Tx.Rollback()

    def administer(self) -> Iterator[Step]:
        queue = self.random.choice(self.queues)
        action = self.random.choice(["purge", "replace", "redeclare", "missing"])
        if action == "purge":
            yield ADMIN, Queue.Purge(queue=queue)
        elif action == "replace":
            conditions = {} if self.is_quorum(queue) else self.some(0.4, {"if_unused": [True], "if_empty": [True]})
            yield ADMIN, Queue.Delete(queue=queue, **conditions)
            yield self.declare(queue)
        elif action == "redeclare":
            name = self.random.choice(["x-max-length", "x-expires", "x-message-ttl", "x-overflow", "x-other"])
            arguments = self.arguments[queue] | {name: self.random.choice([-1, 4, "drop-head"])}
            yield ADMIN, Queue.Declare(queue=queue, durable=True, arguments=arguments)
        else:
            yield ADMIN, self.random.choice([Basic.Get, Queue.Purge, Queue.Delete])(queue=queue + ".missing")

    def settle(self, queue: str, channel: Channel) -> Any:
        mixed = len(channel.unacked) > 1 and channel.fetched.intersection(channel.unacked)
        if mixed and self.is_quorum(queue) and "quorum-bulk-requeue" not in self.include:
            return self.random.choice([Basic.Reject, Basic.Ack])(self.random.choice(channel.unacked), self.chance(0.6))
        tag = self.random.choice(channel.unacked) if self.chance(0.97) else 9999
        multiple, requeue = self.chance(0.3), self.chance(0.6)
        methods = [Basic.Ack(tag, multiple), Basic.Nack(tag, multiple, requeue), Basic.Reject(tag, requeue)]
        return self.random.choices([*methods, Basic.Recover(True), ChannelClass.Close(200, "", 0, 0)], [3, 5, 5, 1, 1])[
            0
        ]

    def work(self, channels: dict[int, Channel]) -> Iterator[Step]:
        worker = self.random.randrange(2 * len(self.queues))
        number, queue = FIRST_WORKER + worker, self.queues[worker // 2]
        channel = channels.get(number, Channel())
        if channel.unacked and self.chance(0.7):
            yield number, self.settle(queue, channel)
        elif self.chance(0.7):
            yield number, Basic.Get(queue=queue, no_ack=self.chance(0.15))
        elif channel.consuming:
            yield number, Basic.Cancel(self.tags[number])
        else:
            self.tags[number] = f"c{self.random.randrange(10**6)}"
            prefetch, no_ack = self.random.choice([0, 1, 1, 3]), self.chance(0.1)
            yield number, Basic.Qos(prefetch_count=0 if no_ack and self.is_quorum(queue) else prefetch)
            options = {"no_ack": no_ack, "arguments": {"x-priority": worker % 2}}
            yield number, Basic.Consume(queue=queue, consumer_tag=self.tags[number], **options)

    def steps(self, count: int, channels: dict[int, Channel]) -> Iterator[Step]:
        """`channels` is the client's state, which the caller updates by running each step."""
        yield from self.setup()
        for _ in range(count):
            actions = [self.publish(), self.work(channels), self.bind(), self.administer()]
            yield from self.random.choices(actions, [30, 62, 3, 5])[0]
