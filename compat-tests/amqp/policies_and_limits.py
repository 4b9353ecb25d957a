"""What an administrator sets and clients feel: policies, limits, permissions, a vhost's queue type.

GoMsg is told by gomsgctl. RabbitMQ is told by its HTTP API, whose port is $RABBITMQ_HTTP_PORT; it looks
for overdue deliveries once a minute unless its channel_tick_interval is lower. Its alarms need $RABBITMQCTL.
"""

import base64
import contextlib
import json
import os
import re
import time
import urllib.request

import pika
from compat import Skip, command, contains, main, raises, same, test, unique, until
from dead_letters import next_of
from extensions import args
from pika import exceptions
from pika_client import Opened, connect, counts, drain, get, queue_of
from version_skips import is_before, needs_version


class Place:
    """A vhost and a user of one test's own, both of this name."""

    def __init__(self, t):
        self.t, self.name = t, unique("place")
        if ("RABBITMQ_HTTP_PORT" if t.real else "GOMSG_DATA_DIR") not in os.environ:
            raise Skip("the server cannot be administered from here")

    def do(self, verb, path, body=None):
        if not self.t.real:
            program = os.path.join(os.path.dirname(os.environ["GOMSGD"]), "gomsgctl")
            command([program, *map(str, verb)])
            return
        request = urllib.request.Request(
            "http://%s:%s/api/%s" % (self.t.host, os.environ["RABBITMQ_HTTP_PORT"], path),
            None if body is None else json.dumps(body).encode(),
            {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()},
            method="DELETE" if body is None else "PUT",
        )
        request.add_header("Content-Type", "application/json")
        urllib.request.urlopen(request, timeout=30).close()

    def __enter__(self):
        self.do(["vhost", "add", self.name], "vhosts/" + self.name, {})
        self.user("")
        self.permit(".*", ".*", ".*")
        return self

    def __exit__(self, *_):
        self.do(["user", "delete", self.name], "users/" + self.name)
        self.do(["vhost", "delete", self.name], "vhosts/" + self.name)

    def user(self, tags):
        verb = ["user", "add", self.name, "a-long-password", *tags.split()]
        self.do(verb, "users/" + self.name, {"password": "a-long-password", "tags": tags})

    def permit(self, configure, write, read):
        n, body = self.name, {"configure": configure, "write": write, "read": read}
        self.do(["permission", "set", n, n, configure, write, read], f"permissions/{n}/{n}", body)

    def policy(self, name, pattern, definition, priority=0, to="all", kind="policy"):
        verb = [kind, "set", self.name, name, pattern, json.dumps(definition), priority, to]
        body = {"pattern": pattern, "definition": definition, "priority": priority, "apply-to": to}
        self.do(verb, f"{kind[:-1]}ies/{self.name}/{name}", body)

    def clear(self, name):
        self.do(["policy", "clear", self.name, name], f"policies/{self.name}/{name}")

    def limit(self, of, limit, value):
        verb = ["limit", "set", of, self.name, limit, value]
        self.do(verb, f"{of}-limits/{self.name}/{limit}", {"value": value})

    def memory(self, short):
        """Of the whole node."""
        if self.t.real:
            command([os.environ["RABBITMQCTL"], "set_vm_memory_high_watermark", "0" if short else "0.4"])
        else:
            self.do(["config", "set", "node.memory_limit", int(short)], None)

    def connect(self):
        return connect(self.t, self.name, self.name, "a-long-password")

    @contextlib.contextmanager
    def channel(self):
        with Opened(self.t, vhost=self.name, user=self.name, password="a-long-password") as ch:
            ch.confirm_delivery()
            yield ch

    def refuses(self, code, text, func):
        if is_before(self.t, 3, 12):
            text = re.sub(r"\w+ access to", "access to", text)
        with self.channel() as ch:
            exc = raises(exceptions.ChannelClosedByBroker, None, func, ch)
            same((exc.reply_code, exc.reply_text), (code, text))


def fill(ch, queue, n=10):
    for i in range(n):
        ch.basic_publish("", queue, b"%d" % i)


def holds(ch, queue, n):
    until("%s holds %d" % (queue, n), lambda: counts(ch, queue)[0] == n)


@test
def a_policy_reaches_queues_that_are_there_and_those_to_come(t):
    with Place(t) as p, p.channel() as ch:
        for name in ("old", "spared"):
            ch.queue_declare(name, durable=True)
            fill(ch, name)
        p.policy("short", r"^(?!spared)\w+$", {"max-length": 3})
        holds(ch, "old", 3)
        ch.queue_declare("new")
        fill(ch, "new")
        same([drain(ch, q) for q in ("old", "new")], [[b"7", b"8", b"9"]] * 2)
        same(counts(ch, "spared")[0], 10)
        ch.queue_declare("old", durable=True)  # the policy is no part of the declaration
        p.clear("short")
        until("no limit", lambda: fill(ch, "old") or len(drain(ch, "old")) == 10)


@test
def of_numbers_the_lowest_holds_and_of_policies_the_highest_priority(t):
    with Place(t) as p, p.channel() as ch:
        p.policy("all", "", {"max-length": 2})
        p.policy("over", "^[abc]", {"max-length": 6}, priority=1)
        if not is_before(t, 3, 12):
            p.policy("quorum", "", {"max-length": 1}, priority=9, to="quorum_queues")
        p.policy("unfit", "", {"max-length": 1, "max-age": "1D"}, priority=9)
        p.policy("cap", "^c", {"max-length": 5}, kind="operator-policy")
        for name, declared, kept in (("a", 4, 4), ("b", 8, 6), ("c", 8, 5), ("d", 8, 2)):
            ch.queue_declare(name, arguments=args(x_max_length=declared))
            fill(ch, name)
            same(counts(ch, name)[0], kept, name)


@test
def a_declared_overflow_beats_the_policy(t):
    with Place(t) as p, p.channel() as ch:
        p.policy("full", "", {"max-length": 1, "overflow": "reject-publish"})
        raises(exceptions.NackError, None, fill, ch, queue_of(ch))
        q = queue_of(ch, arguments=args(x_overflow="drop-head"))
        fill(ch, q)
        same(drain(ch, q), [b"9"])


@test
def policies_let_messages_and_queues_expire(t):
    with Place(t) as p, p.channel() as ch:
        ch.queue_declare("brief", durable=True)
        ch.queue_declare("unused", durable=True)
        p.policy("brief", "^brief", {"message-ttl": 100})
        p.policy("unused", "^unused", {"expires": 100})
        fill(ch, "brief")
        holds(ch, "brief", 0)

        def gone():  # publishing is no use of a queue
            try:
                ch.basic_publish("", "unused", b"", mandatory=True)
            except exceptions.UnroutableError:
                return True
            return False

        until("the queue is gone", gone)


@test
def a_policy_names_the_alternate_exchange(t):
    with Place(t) as p, p.channel() as ch:
        queues = {name: queue_of(ch) for name in ("rest", "own")}
        for name, q in queues.items():
            ch.exchange_declare(name, "fanout")
            ch.queue_bind(q, name)
        ch.exchange_declare("x1")
        ch.exchange_declare("x2", arguments={"alternate-exchange": "own"})
        ch.basic_publish("x1", "k", b"before")
        p.policy("ae", r"^x\d", {"alternate-exchange": "rest"}, to="exchanges")
        ch.basic_publish("x1", "k", b"1", mandatory=True)
        ch.basic_publish("x2", "k", b"2", mandatory=True)
        p.clear("ae")
        ch.basic_publish("x1", "k", b"after")
        same([drain(ch, q) for q in queues.values()], [[b"1"], [b"2"]])


@test
def what_a_new_policy_drops_goes_to_its_dead_letter_exchange(t):
    with Place(t) as p, p.channel() as ch:
        for name in ("work", "dead"):
            ch.queue_declare(name, durable=True)
        fill(ch, "work", 3)
        p.policy("dlx", "^work", {"max-length": 1, "dead-letter-exchange": "", "dead-letter-routing-key": "dead"})
        holds(ch, "dead", 2)
        same((drain(ch, "dead"), drain(ch, "work")), ([b"0", b"1"], [b"2"]))


@test
def a_policy_trims_a_stream(t):
    needs_version(t, 4, 0)
    with Place(t) as p, p.channel() as ch:
        p.policy("small", "", {"max-length-bytes": 1 << 20, "stream-max-segment-size-bytes": 1 << 20})
        ch.queue_declare("s", durable=True, arguments=args(x_queue_type="stream"))
        for _ in range(12):
            ch.basic_publish("", "s", bytes(1 << 19))
        ch.basic_qos(prefetch_count=1)

        def first_offset():
            _, properties, _ = next(ch.consume("s", arguments=args(x_stream_offset="first")))
            ch.cancel()
            time.sleep(0.2)
            return properties.headers["x-stream-offset"]

        until("the oldest are gone", lambda: first_offset() >= 6)


@test
def a_consumer_that_keeps_a_delivery_loses_its_channel(t):
    needs_version(t, 3, 12)
    with Place(t) as p, p.channel() as by_policy, p.channel() as by_argument, p.channel() as patient:
        p.policy("hurry", "^a", {"consumer-timeout": 300})
        by_policy.queue_declare("a", durable=True)
        by_argument.queue_declare("b", durable=True, arguments=args(x_consumer_timeout=300))
        patient.queue_declare("c", durable=True)
        for ch, q in ((by_policy, "a"), (by_argument, "b"), (patient, "c")):
            fill(ch, q, 1)
            ch.basic_consume(q, lambda *_: None)
        for ch, q in ((by_policy, "a"), (by_argument, "b")):
            exc = raises(exceptions.ChannelClosedByBroker, None, ch.start_consuming)
            same(exc.reply_code, 406)
            same(
                exc.reply_text,
                "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value "
                "used: 300 ms. This timeout value can be configured, see consumers doc guide to learn more",
            )
            same(until("it is back", lambda q=q: get(patient, q)), b"0")


@test
def a_vhost_has_so_many_queues_and_connections(t):
    with Place(t) as p:
        p.limit("vhost", "max-connections", 1)
        with p.channel():
            contains(
                str(raises(exceptions.ProbableAccessDeniedError, None, p.connect)),
                f"NOT_ALLOWED - access to vhost '{p.name}' refused for user '{p.name}': "
                "connection limit (1) is reached",
            )
        p.limit("vhost", "max-connections", -1)
        p.limit("vhost", "max-queues", 1)
        with p.channel() as ch:
            ch.queue_declare("a")
            ch.queue_declare("a")
            text = f"cannot declare queue 'b': queue limit in vhost '{p.name}' (1) is reached"
            p.refuses(406, "PRECONDITION_FAILED - " + text, lambda c: c.queue_declare("b"))
            stream = {"durable": True, "arguments": args(x_queue_type="stream")}
            p.refuses(406, "PRECONDITION_FAILED - " + text, lambda c: c.queue_declare("b", **stream))
            ch.queue_delete("a")
            ch.queue_declare("b")


@test
def a_user_has_so_many_connections_and_channels(t):
    with Place(t) as p:
        p.limit("user", "max-connections", 2)
        p.limit("user", "max-channels", 1)
        with p.channel():
            second = p.connect()
            contains(
                str(raises(exceptions.ProbableAccessDeniedError, None, p.connect)),
                f"NOT_ALLOWED - connection refused for user '{p.name}': user connection limit (2) is reached",
            )
            time.sleep(0.5 if t.real else 0)  # RabbitMQ counts a channel a moment later
            exc = raises(exceptions.ConnectionClosedByBroker, None, second.channel)
            same(exc.reply_code, 530)
            contains(exc.reply_text, "NOT_ALLOWED - number of channels opened for user '")
            contains(exc.reply_text, "' has reached the maximum allowed user limit of (1)")


@test
def queues_without_a_type_get_that_of_their_vhost(t):
    needs_version(t, 3, 11)
    with Place(t) as p, p.channel() as ch:
        p.do(["vhost", "queue-type", p.name, "quorum"], "vhosts/" + p.name, {"default_queue_type": "quorum"})
        ch.queue_declare("durable", durable=True)
        ch.queue_declare("durable", durable=True)
        ch.queue_declare("durable", durable=True, arguments=args(x_queue_type="quorum"))
        ch.queue_declare("transient")
        ch.queue_declare("transient", arguments=args(x_queue_type="classic"))


@test
def permissions_are_patterns_of_names(t):
    with Place(t) as p:
        with p.channel() as ch:
            ch.queue_declare("theirs", durable=True)
        p.permit(r"^(?!theirs)", r"^amq\.default$", r"^mine\d+$")
        with p.channel() as ch:
            ch.queue_declare("mine1")
            fill(ch, "mine1", 1)
            same(get(ch, "mine1"), b"0")
        for what, func in (
            ("configure access to queue 'theirs'", lambda c: c.queue_delete("theirs")),
            ("read access to queue 'theirs'", lambda c: c.basic_get("theirs")),
            ("read access to queue 'theirs'", lambda c: c.queue_purge("theirs")),
            ("write access to exchange 'amq.topic'", lambda c: c.basic_publish("amq.topic", "k", b"")),
            ("write access to queue 'mine1'", lambda c: c.queue_bind("mine1", "amq.topic", "k")),
        ):
            p.refuses(403, f"ACCESS_REFUSED - {what} in vhost '{p.name}' refused for user '{p.name}'", func)
        exc = raises(exceptions.ProbableAccessDeniedError, None, connect, t, p.name + "-not")
        contains(str(exc), f"NOT_ALLOWED - vhost {p.name}-not not found")
        p.do(["permission", "clear", p.name, p.name], f"permissions/{p.name}/{p.name}")
        exc = raises(exceptions.ProbableAccessDeniedError, None, p.connect)
        contains(str(exc), f"NOT_ALLOWED - access to vhost '{p.name}' refused for user '{p.name}'")


@test
def topic_permissions_are_patterns_of_routing_keys(t):
    with Place(t) as p:
        n = p.name
        body = {"exchange": "amq.topic", "write": "^w", "read": "^r"}
        p.do(["permission", "set-topic", n, n, "amq.topic", "^w", "^r"], f"topic-permissions/{n}/{n}", body)
        with p.channel() as ch:
            ch.basic_publish("amq.topic", "w", b"")
            ch.queue_bind(queue_of(ch), "amq.topic", "r")
        text = f"ACCESS_REFUSED - %s access to topic 'k' in exchange 'amq.topic' in vhost '{n}' refused for user '{n}'"
        p.refuses(403, text % "write", lambda c: c.basic_publish("amq.topic", "k", b""))
        p.refuses(403, text % "read", lambda c: c.queue_bind(queue_of(c), "amq.topic", "k"))


@test
def an_impersonator_may_name_another_user(t):
    with Place(t) as p:
        p.user("impersonator")
        with p.channel() as ch:
            q = queue_of(ch)
            ch.basic_publish("", q, b"", pika.BasicProperties(user_id="eve"))
            same(ch.basic_get(q)[1].user_id, "eve")


@test
def the_firehose_copies_what_is_published_and_delivered(t):
    with Place(t) as p:
        p.do(["vhost", "trace", "on", p.name], "vhosts/" + p.name, {"tracing": True})
        with p.channel() as ch:
            q, published, delivered = (queue_of(ch) for _ in range(3))
            ch.queue_bind(q, "amq.direct", "k")
            ch.queue_bind(published, "amq.rabbitmq.trace", "publish.amq.direct")
            ch.queue_bind(delivered, "amq.rabbitmq.trace", "deliver." + q)
            ch.basic_publish("amq.direct", "k", b"m", pika.BasicProperties(message_id="id"))
            next_of(ch, q)
            both = {"exchange_name": "amq.direct", "routing_keys": ["k"], "vhost": p.name, "user": p.name}
            for queue, want in ((published, {**both, "routed_queues": [q]}), (delivered, {**both, "redelivered": 0})):
                _, copy, body = next_of(ch, queue)
                same((body, copy.headers["properties"]["message_id"]), (b"m", "id"))
                same({name: copy.headers[name] for name in want}, want)


@test
def a_publisher_is_blocked_while_memory_is_short(t):
    if t.real and "RABBITMQCTL" not in os.environ:
        raise Skip("no rabbitmqctl is known")
    with Place(t) as p, p.connect() as c:
        ch, told = c.channel(), []
        q = queue_of(ch)
        fill(ch, q, 1)
        holds(ch, q, 1)
        c.add_on_connection_blocked_callback(lambda _, frame: told.append(frame.method.reason))
        c.add_on_connection_unblocked_callback(lambda *_: told.append("unblocked"))
        p.memory(short=True)
        try:
            ch.basic_publish("", "nowhere", b"")  # RabbitMQ tells a client at its next publish
            until("connection.blocked", lambda: c.process_data_events() or told)
        finally:
            p.memory(short=False)
        until("connection.unblocked", lambda: c.process_data_events() or len(told) > 1)
        same(told, ["low on memory", "unblocked"])
        fill(ch, q, 1)
        holds(ch, q, 2)


@test
def the_delay_levels_of_nservicebus_add_up(t):
    """A routing key spells seconds in 28 bits; each 1 leads through a queue whose time to live is its value."""
    with Place(t) as p, p.channel() as ch:
        below, end = "amq.topic", queue_of(ch, True)
        ch.queue_bind(end, below, "#.endpoint")
        safe = args(x_queue_type="quorum", x_dead_letter_strategy="at-least-once", x_overflow="reject-publish")
        for bit in range(28):
            level, higher = f"level-{bit}", "*." * (27 - bit)
            waits = args(x_message_ttl=1000 << bit, x_dead_letter_exchange=below)
            ch.exchange_declare(level, "topic", durable=True)
            ch.queue_declare(level, durable=True, arguments=safe | waits)
            ch.queue_bind(level, level, higher + "1.#")
            ch.exchange_bind(below, level, higher + "0.#")
            below = level
        for seconds in (1 << 27, 0, 3):
            ch.basic_publish(below, ".".join(f"{seconds:028b}") + ".endpoint", b"%d" % seconds)
        same(next_of(ch, end)[2], b"0")
        _, properties, body = next_of(ch, end)
        same((body, [d["queue"] for d in properties.headers["x-death"]]), (b"3", ["level-0", "level-1"]))
        holds(ch, "level-27", 1)


if __name__ == "__main__":
    main()
