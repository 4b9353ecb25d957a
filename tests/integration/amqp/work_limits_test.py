"""The work of one message and the memory of one transaction are bounded, and a costly pipeline gives way."""

import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import bind, count, exchange, table
from node import Node, eventually
from runner import KEEPS_FREED_MEMORY, run_tests, skip_if_sanitized, test
from wire import Amqp, AmqpClosed, Resp, RespError, longstr, shortstr

TEXT = "a" * 2000
# True, after some 900,000 steps.
SLOW = '{not_like,{ident,<<"a">>},<<"%' + "a_" * 350 + 'b">>,no_escape}.'


def bind_all(c, source, keys, arguments=b"", queue="q"):
    for key in keys:
        bind(c, queue, source, key, arguments)


def selectors(c, name, count):
    exchange(c, name, "x-jms-topic")
    bind_all(c, name, map(str, range(count)), shortstr("rjms_erlang_selector") + b"S" + longstr(SLOW))


def message(c, source, headers, key=""):
    method = struct.pack(">HHH", 60, 40, 0) + shortstr(source) + shortstr(key) + b"\1"
    return c.frame(1, 1, method) + c.frame(2, 1, struct.pack(">HHQH", 60, 0, 0, 0x2000) + longstr(headers))


def copies(key, count):
    return shortstr("CC") + b"A" + longstr((b"S" + longstr(key)) * count)


def names(count):
    return b"".join(shortstr(str(i)) + b"V" for i in range(count))


def refusal(c, klass, method):
    try:
        c.expect(klass, method)
    except AmqpClosed as e:
        c.open_channel(1)
        return e.text
    raise AssertionError("it was taken")


@test
def a_message_that_takes_too_many_steps_reaches_no_queue():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("q")
        selectors(c, "jms", 15)
        bind_all(c, "amq.match", [""], names(4000) + table(x_match="all"))
        bind_all(c, "amq.match", [""])
        bind_all(c, "amq.topic", ["#." * 100 + "#"])
        for i in range(40):
            bind_all(c, "amq.direct", [""], table(n=str(i)))
        words = ".".join(map(str, range(80)))
        for source, cheap, costly in (
            ("jms", table(a="a"), table(a=TEXT)),
            ("amq.match", names(1000), names(4000)),
            ("amq.topic", copies(words, 1), copies(words, 20)),
            ("amq.direct", copies("", 1000), copies("", 20000)),
        ):
            c.send(message(c, source, costly))
            assert "too many steps" in refusal(c, 60, 50) and count(c, "q") == 0, source
            c.send(message(c, source, cheap))
            assert c.get("q", no_ack=True), source
        [answer] = Resp(node.ports["resp"]).pipeline([["GOMSG", "PUBLISH", "jms", "", "m", "HEADER", "a", TEXT]])
        assert isinstance(answer, RespError) and "too many steps" in str(answer), answer
        c.declare("dying", arguments=table(x_dead_letter_exchange="jms") + shortstr("x-message-ttl") + b"b\0")
        c.send(message(c, "", table(a=TEXT), "dying"))
        eventually(lambda: count(c, "q") == 1)  # it was taken before, and must not be lost


@test
def costly_messages_take_a_turn_each():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("q", durable=False)  # so that no confirm waits for an fsync
        selectors(c, "jms", 2)
        c.confirm_select()
        c.send(message(c, "jms", table(a=TEXT)) * 6)
        assert count(c, "q") == 6
        assert len(c.confirms) > 1, c.confirms  # those of a turn are joined
        c.declare("dying", arguments=table(x_dead_letter_exchange="jms") + shortstr("x-message-ttl") + b"b\0")
        c.send(message(c, "", table(a=TEXT), "dying") * 6)
        eventually(lambda: count(c, "q") == 12)
        leaving = Amqp(node.ports["amqp"])
        leaving.send(message(c, "jms", table(a=TEXT)) * 3)
        leaving.close()
        eventually(lambda: count(c, "q") == 15)
        t = Amqp(node.ports["amqp"])
        t.method(1, 90, 10)
        t.expect(90, 11)
        t.send(message(t, "jms", table(a=TEXT)) * 2)
        t.method(1, 90, 20)
        t.expect(90, 21)
        assert count(t, "q") == 17


@test
def a_wide_fan_out_takes_several_turns():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        for i in range(300):
            bind_all(c, "amq.fanout", [""], queue=c.declare(str(i), durable=False)[0])
        c.confirm_select()
        c.send(c.publish_bytes("", b"m", "amq.fanout") * 450)  # one segment of TCP
        assert count(c, "299") == 450
        assert len(c.confirms) > 1, c.confirms


def takes_several_turns(c, messages, count):
    """The confirms of one turn are joined, and the messages fit one segment of TCP."""
    c.confirm_select()
    c.send(messages)
    while not c.confirms:
        c.step()
    return c.confirms[0][1] < count


@test(cases={kind: (kind,) for kind in ("x-consistent-hash", "x-modulus-hash", "x-random", "x-local-random")})
def an_exchange_that_picks_one_binding_is_charged_for_all(kind):
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("q", durable=False)
        exchange(c, "x", kind)
        for i in range(200):
            bind(c, "q", "x", "" if kind == "x-local-random" else "1", table(n=i))
        assert takes_several_turns(c, b"".join(message(c, "x", b"", str(i)) for i in range(700)), 700)


@test
def the_search_of_a_headers_exchange_is_charged_without_a_match():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        c.declare("q", durable=False)
        for i in range(200):  # the message lacks one header of each binding
            chosen = b"".join(shortstr(str(bit)) + b"V" for bit in range(12) if (4095 - 13 * i) >> bit & 1)
            bind(c, "q", "amq.match", "", chosen + shortstr(f"missing {i}") + b"V")
        assert takes_several_turns(c, message(c, "amq.match", names(12)) * 300, 300)


@test
def the_bytes_of_each_copy_are_charged():
    with Node().start() as node:
        c = Amqp(node.ports["amqp"])
        for i in range(200):
            bind_all(c, "amq.fanout", [""], queue=c.declare(str(i), durable=False)[0])
        assert takes_several_turns(c, c.publish_bytes("", b"m" * 2000, "amq.fanout") * 28, 28)


@test
def a_transaction_is_refused_before_it_outgrows_the_memory():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    for queues, messages in ((0, 600_000), (50, 30_000)):
        with Node("--node.memory_limit=96MiB").start() as node:
            c = Amqp(node.ports["amqp"])
            for i in range(queues):
                bind_all(c, "amq.fanout", [""], queue=c.declare(str(i))[0])
            c.method(1, 90, 10)
            c.expect(90, 11)
            c.send(c.publish_bytes("", b"", "amq.fanout") * messages)
            end = 20 if queues else 30  # commit, or roll back
            c.method(1, 90, end)
            assert "no memory for the transaction" in refusal(c, 90, end + 1)
            assert queues == 0 or count(c, "0") == 0


if __name__ == "__main__":
    run_tests()
