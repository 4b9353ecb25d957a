"""Stream queues through pika, unchanged. All of it holds for RabbitMQ, too."""

import datetime
import decimal

import pika
from compat import contains, main, raises, same, test, unique, until
from pika import exceptions
from pika_client import Opened, counts, drain, queue_of
from version_skips import needs_version

STREAM = {"x-queue-type": "stream"}
FIRST = {"x-stream-offset": "first"}


def stream_of(ch, *bodies, arguments=None):
    name = unique("s")
    ch.queue_declare(name, durable=True, arguments=STREAM | (arguments or {}))
    if bodies:
        ch.confirm_delivery()
    for body in bodies:
        ch.basic_publish("", name, body)
    return name


class Reader:
    """A consumer on a channel of its own."""

    def __init__(self, ch, queue, arguments, prefetch=100):
        self.ch, self.got = ch.connection.channel(), []
        self.ch.basic_qos(prefetch_count=prefetch)
        self.tag = self.ch.basic_consume(queue, lambda _, *m: self.got.append(m), arguments=arguments)

    def wait(self, done):
        until("deliveries", lambda: self.ch.connection.process_data_events(0.01) or done(), 20)
        return [body for _, _, body in self.got]

    def up_to(self, body):
        return self.wait(lambda: self.got and self.got[-1][2] == body)


def refusal(t, do):
    with Opened(t) as ch:
        closed = (exceptions.ChannelClosedByBroker, exceptions.ConnectionClosedByBroker)
        e = raises(closed, None, do, ch)
        return e.reply_code, e.reply_text.split(" - ", 1)[1]


@test
def declarations_that_are_refused(t):
    needs_version(t, 4, 0)
    name = unique("s")
    q = f"queue '{name}' in vhost '/'"
    for flags, arguments, text in [
        ({"durable": False}, {}, f"invalid property 'non-durable' for {q}"),
        ({"exclusive": True}, {}, f"invalid property 'exclusive-owner' for {q}"),
        ({"auto_delete": True}, {}, f"invalid property 'auto-delete' for {q}"),
        ({"queue": ""}, {}, "Cannot declare a server-named queue for type rabbit_stream_queue"),
        ({}, {"x-max-age": "7"}, f"invalid arg 'x-max-age' for {q}: invalid_max_age"),
        ({}, {"x-max-age": "0s"}, f"invalid arg 'x-max-age' for {q}: invalid_max_age"),
        ({}, {"x-max-age": 7}, f"invalid arg 'x-max-age' for {q}: {{unacceptable_type,signedint}}"),
        ({}, {"x-max-length-bytes": -1}, f"invalid arg 'x-max-length-bytes' for {q}: {{value_negative,-1}}"),
        ({}, {"x-message-ttl": 1}, f"invalid arg 'x-message-ttl' for {q} of queue type rabbit_stream_queue"),
        ({}, {"x-stream-filter-size-bytes": 15}, "Invalid value for  x-stream-filter-size-bytes"),
        ({}, {"x-stream-max-segment-size-bytes": 4 << 30}, "Exceeded max value for x-stream-max-segment-size-bytes"),
    ]:
        asked = {"queue": name, "durable": True, "arguments": STREAM | arguments} | flags
        same(refusal(t, lambda ch, asked=asked: ch.queue_declare(**asked)), (406, text))


@test
def declaring_again_compares(t):
    with Opened(t) as ch:
        s = stream_of(ch, arguments={"x-max-age": "1D"})
        ch.queue_declare(s, durable=True, arguments=STREAM | {"x-max-age": "1D"})
        same(
            refusal(t, lambda c: c.queue_declare(s, durable=True, arguments=STREAM | {"x-max-age": "2D"})),
            (406, f"inequivalent arg 'x-max-age' for queue '{s}' in vhost '/': received '2D' but current is '1D'"),
        )
        text = refusal(t, lambda c: c.queue_declare(s, durable=True, arguments={"x-max-age": "1D"}))[1]
        contains(text, "inequivalent arg 'x-queue-type'")
        ch.queue_delete(s)


@test
def what_a_stream_does_not_do(t):
    def consume(c, prefetch=1, shared=0, **kw):
        c.basic_qos(prefetch_count=prefetch)
        if shared:
            c.basic_qos(prefetch_count=shared, global_qos=True)
        c.basic_consume(s, print, **kw)

    with Opened(t) as ch:
        needs_version(t, 4, 0)
        s = stream_of(ch)
        q = f"queue '{s}' in vhost '/'"
        same(refusal(t, lambda c: c.basic_get(s)), (540, f"basic.get not supported by stream queues {q}"))
        same(refusal(t, lambda c: c.queue_purge(s)), (540, f"queue.purge not supported by stream queues {q}"))
        same(refusal(t, lambda c: consume(c, 0)), (406, f"consumer prefetch count is not set for stream {q}"))
        same(
            refusal(t, lambda c: consume(c, auto_ack=True)),
            (540, f"automatic acknowledgement not supported by stream {q}"),
        )
        same(refusal(t, lambda c: consume(c, shared=5)), (540, f"{q} does not support global qos"))
        same(
            refusal(t, lambda c: consume(c, arguments={"x-stream-offset": "5"})),
            (406, f"invalid arg 'x-stream-offset' for {q}: " + '{invalid_stream_offset_arg,{longstr,<<"5">>}}'),
        )
        ch.queue_delete(s)


@test
def every_form_of_offset(t):
    old = [b"0", b"1", b"2"]
    with Opened(t) as ch:
        s = stream_of(ch, *old)
        new = [b"3", b"4", b"5"]
        forms = [
            ("first", old + new),
            ("last", [b"2", *new]),
            ("next", new),
            (1, old[1:] + new),
            (-1, old + new),
            (5, [b"5"]),
            ("1h", old + new),
            (datetime.datetime(2020, 1, 1), old + new),
            (datetime.datetime(2200, 1, 1), new),
        ]
        readers = [(Reader(ch, s, {"x-stream-offset": o}), want, o) for o, want in forms]
        readers.append((Reader(ch, s, {}), new, "none"))
        for body in new:
            ch.basic_publish("", s, body)
        for reader, want, form in readers:
            same(reader.up_to(b"5"), want, repr(form))
            same([p.headers["x-stream-offset"] for _, p, _ in reader.got], [int(b) for b in want])
        ch.queue_delete(s)


@test
def a_message_comes_back_as_it_was(t):
    headers = {"text": "ä", "n": 5, "yes": True, "list": [1, "a"], "table": {"a": 1}, "bytes": b"\xff"}
    if not t.real:  # RabbitMQ keeps streams in AMQP 1.0, which lacks these
        headers |= {"decimal": decimal.Decimal("1.5"), "x-amqp": "mine", "x-stream-key": "k"}
    sent = {"content_type": "text/plain", "correlation_id": "c", "message_id": "m", "reply_to": "r", "app_id": "a"}
    sent |= {"type": "t", "timestamp": 1700000000, "user_id": "guest", "delivery_mode": 2, "priority": 3}
    with Opened(t) as ch:
        if t.real:
            del headers["list"], headers["table"], headers["bytes"]
            needs_version(t, 3, 13)
        s = stream_of(ch, b"")
        q = queue_of(ch)
        ch.queue_bind(s, "amq.topic", s + ".#")
        ch.queue_bind(q, "amq.topic", s + ".#")
        body = bytes(range(256)) * 8192
        properties = pika.BasicProperties(headers=headers | {"x-stream-offset": 9}, **sent)
        ch.basic_publish("amq.topic", s + ".eu", body, properties)
        reader = Reader(ch, s, FIRST)
        assert reader.up_to(body) == [b"", body]
        method, properties, _ = reader.got[1]
        same((method.exchange, method.routing_key, method.redelivered), ("amq.topic", s + ".eu", False))
        same(properties.headers, headers | {"x-stream-offset": 1})
        same({name: getattr(properties, name) for name in sent}, sent)
        assert drain(ch, q) == [body]
        ch.queue_delete(s)


@test
def settling_is_credit_and_takes_nothing_away(t):
    needs_version(t, 4, 0)
    bodies = [b"%d" % i for i in range(8)]
    with Opened(t) as ch:
        s = stream_of(ch, *bodies)
        r = Reader(ch, s, FIRST, prefetch=2)
        r.up_to(b"1")
        Reader(ch, s, FIRST).up_to(b"7")
        same(len(r.got), 2, "without credit")
        r.ch.basic_ack(2, multiple=True)
        r.up_to(b"3")
        r.ch.basic_nack(3, requeue=True)
        r.ch.basic_reject(4, requeue=False)
        same(r.up_to(b"5"), bodies[:6])
        r.ch.basic_cancel(r.tag)
        r.ch.basic_ack(5)
        r.ch.close()
        until("the count", lambda: counts(ch, s) == (8, 0))
        same(Reader(ch, s, FIRST).up_to(b"7"), bodies)
        same(ch.queue_delete(s).method.message_count, 0)


@test
def transactions(t):
    with Opened(t) as ch:
        s, q = stream_of(ch), queue_of(ch)
        ch.basic_publish("", q, b"order")
        method = until("the order", lambda: ch.basic_get(q)[0])
        ch.tx_select()
        ch.basic_publish("", s, b"rolled back")
        ch.tx_rollback()
        ch.basic_publish("", s, b"a")
        ch.basic_publish("", s, b"b")
        ch.basic_ack(method.delivery_tag)
        ch.tx_commit()
        same(Reader(ch, s, FIRST).up_to(b"b"), [b"a", b"b"])
        ch.basic_recover(requeue=True)
        same(counts(ch, q)[0], 0)
        ch.queue_delete(s)


@test
def filters(t):
    with Opened(t) as ch:
        needs_version(t, 3, 13)
        s = stream_of(ch, b"plain")
        for value in "red", "green", "blue", "end":
            ch.basic_publish("", s, value, pika.BasicProperties(headers={"x-stream-filter-value": value}))
        for arguments, want in [
            ({"x-stream-filter": "end"}, [b"end"]),
            ({"x-stream-filter": ["red", "blue", "end"]}, [b"red", b"blue", b"end"]),
            ({"x-stream-filter": "end", "x-stream-match-unfiltered": True}, [b"plain", b"end"]),
        ]:
            same(Reader(ch, s, FIRST | arguments).up_to(b"end"), want)
        ch.queue_delete(s)


@test
def deleting_cancels_consumers_and_forgets(t):
    with Opened(t) as ch, Opened(t) as other:
        s = stream_of(ch, b"a", b"b")
        cancelled = []
        readers = [Reader(other, s, FIRST, prefetch=n) for n in (1, 10)]
        for r in readers:
            r.ch.add_on_cancel_callback(cancelled.append)
        readers[1].up_to(b"b")
        ch.queue_delete(s)
        readers[0].wait(lambda: len(cancelled) == 2)
        ch.queue_declare(s, durable=True, arguments=STREAM)
        ch.basic_publish("", s, b"new")
        same(Reader(ch, s, FIRST).up_to(b"new"), [b"new"])
        ch.queue_delete(s)


if __name__ == "__main__":
    main()
