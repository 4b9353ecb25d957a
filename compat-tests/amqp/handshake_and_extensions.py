"""The handshake's refusals, and the clauses of RabbitMQ's extensions that few programs meet."""

import struct

import pika
from compat import contains, main, raises, same, test, unique, until
from errors import Raw, channel_error
from extensions import args
from pika import exceptions, spec
from pika_client import Opened, counts, drain, get, queue_of
from policies_and_limits import Place, fill, holds
from version_skips import is_before, needs_version


def send(r, method, channel=1):
    r.sock.sendall(pika.frame.Method(channel, method).marshal())


def hear(r, kind, channel=1):
    return kind().decode(r.method(channel, divmod(kind.INDEX, 1 << 16)))


def opened(t):
    """Its client has named no capabilities."""
    r = Raw(t)
    r.login()
    r.open_channel()
    return r


def started(t, mechanism="PLAIN", response="\0guest\0guest"):
    r = Raw(t)
    r.sock.sendall(b"AMQP\0\0\x09\x01")
    same(hear(r, spec.Connection.Start, 0).locales, b"en_US")
    send(r, spec.Connection.StartOk({}, mechanism, response), 0)
    return r


def refusal(t, func):
    with Opened(t) as ch:
        return raises(exceptions.ChannelClosedByBroker, None, func, ch)


@test
def a_wrong_handshake_ends_the_connection(t):
    wrong = [(started(t, "NO-SUCH"), 503, "unknown authentication mechanism"), (started(t, response="x"), 502, "")]
    for channels, frame, text in (
        (1, 100, "frame_max = 100 is lower than the minimum allowed value"),
        (1, 131073, "frame_max = 131073 is higher than the maximum allowed value (131072)"),
        (0, 8192, "channel_max = 0 (no limit) is higher than the maximum allowed value (2047)"),
    ):
        r = started(t)
        hear(r, spec.Connection.Tune, 0)
        send(r, spec.Connection.TuneOk(channels, frame, 0), 0)
        wrong.append((r, 530, text))
    for r, code, text in wrong:
        if not t.real:  # RabbitMQ may tell only its log
            told = r.closed_with()
            same(told[0], code)
            contains(told[1], text)
            send(r, spec.Connection.CloseOk(), 0)
        same(r.ends(), True)


@test
def anonymous_logs_in(t):
    needs_version(t, 4, 0)
    hear(started(t, "ANONYMOUS", ""), spec.Connection.Tune, 0)


@test
def a_client_without_capabilities_is_told_nothing(t):
    raises((EOFError, ConnectionResetError), None, started(t, response="\0guest\0wrong").next)
    r, q = opened(t), unique("q")
    send(r, spec.Queue.Declare(queue=q, exclusive=True, nowait=True))
    send(r, spec.Basic.Consume(queue=q, consumer_tag="c", nowait=True))
    send(r, spec.Queue.Delete(queue=q))
    hear(r, spec.Queue.DeleteOk)
    send(r, spec.Basic.Cancel("c"))
    hear(r, spec.Basic.CancelOk)


@test
def a_failed_channel_names_the_method_and_is_deaf_until_it_is_opened_again(t):
    r, q = opened(t), unique("q")
    send(r, spec.Queue.Purge(queue="n" * 255, nowait=True))
    close = hear(r, spec.Channel.Close)
    same((close.reply_code, close.class_id, close.method_id), (404, 50, 30))
    same((len(close.reply_text), close.reply_text[-4:]), (255, "n..."))
    send(r, spec.Queue.Declare(queue=q, exclusive=True))
    send(r, spec.Channel.CloseOk())
    r.open_channel()
    send(r, spec.Queue.Declare(queue=q, passive=True))
    same(hear(r, spec.Channel.Close).reply_code, 404)


@test
def frames_out_of_place_are_unexpected(t):
    r = opened(t)
    r.frame(8, 1, b"")
    same(r.closed_with()[0], 505)
    r = opened(t)
    send(r, spec.Basic.Publish())
    r.frame(2, 1, struct.pack(">HHQH", 50, 0, 0, 0))
    same(r.closed_with()[0], 505)


@test
def a_table_keeps_its_types_order_and_repeats(t):
    sizes = {"t": 1, "b": 1, "B": 1, "s": 2, "u": 2, "I": 4, "i": 4, "l": 8, "T": 8, "f": 4, "d": 8, "D": 5, "V": 0}
    values = [kind.encode() + b"\1" * size for kind, size in sizes.items()]
    values += [b"S\0\0\0\1s", b"x\0\0\0\1\xff", b"A\0\0\0\1V", b"F\0\0\0\3\1kV"]
    table = b"".join(b"\1%c%s" % (b"za"[i % 2], value) for i, value in enumerate(values))
    header = struct.pack(">HHQHI", 60, 0, 0, 0x2000, len(table)) + table
    r = opened(t)
    send(r, spec.Queue.Declare(exclusive=True))
    send(r, spec.Basic.Publish(routing_key=hear(r, spec.Queue.DeclareOk).queue))
    r.frame(2, 1, header)
    send(r, spec.Basic.Get(no_ack=True))
    hear(r, spec.Basic.GetOk)
    same(r.next(), (2, 1, header))


@test
def a_prefetch_is_for_later_consumers(t):
    with Opened(t) as ch:
        earlier, later = queue_of(ch), queue_of(ch)
        ch.confirm_delivery()
        ch.basic_consume(earlier, lambda *_: None)
        ch.basic_qos(prefetch_count=1)
        ch.basic_consume(later, lambda *_: None)
        for q, left in ((earlier, 0), (later, 2)):
            fill(ch, q, 3)
            holds(ch, q, left)


@test
def one_full_queue_of_several_makes_a_nack(t):
    with Opened(t) as ch:
        free, full = queue_of(ch), queue_of(ch, arguments=args(x_max_length=1, x_overflow="reject-publish"))
        fill(ch, full, 2)  # without confirms nothing is said
        ch.confirm_delivery()
        both = pika.BasicProperties(headers={"CC": [full]})
        raises(exceptions.NackError, None, ch.basic_publish, "", free, b"m", both)
        same((drain(ch, free), drain(ch, full)), ([b"m"], [b"0"]))


@test
def a_length_limit_counts_ready_bodies_alone(t):
    with Opened(t) as ch:
        q = queue_of(ch, arguments=args(x_max_length_bytes=2, x_overflow="reject-publish"))
        ch.confirm_delivery()
        ch.basic_publish("", q, b"12", pika.BasicProperties(message_id="long" * 50))
        get(ch, q, auto_ack=False)
        fill(ch, q, 2)
        same(counts(ch, q)[0], 2)


@test
def a_requeued_message_keeps_its_expiry(t):
    with Opened(t) as ch:
        q = queue_of(ch, arguments=args(x_message_ttl=300))
        method, _ = until("a message", lambda: fill(ch, q, 1) or get(ch, q, auto_ack=False))
        ch.connection.sleep(0.4)
        ch.basic_reject(method.delivery_tag)
        same(get(ch, q), None)


@test
def an_expired_queue_sends_no_dead_letters(t):
    with Opened(t) as ch:
        dead = queue_of(ch)
        q = queue_of(ch, True, arguments=args(x_expires=300, x_dead_letter_exchange="", x_dead_letter_routing_key=dead))
        ch.confirm_delivery()
        raises(exceptions.UnroutableError, None, until, "its end", lambda: ch.basic_publish("", q, b"", mandatory=True))
        same(get(ch, dead), None)


@test
def both_ends_of_a_binding_of_exchanges_must_exist(t):
    x = unique("x")
    text = f"NOT_FOUND - no exchange '{x}' in vhost '/'"
    channel_error(t, 404, text, lambda ch: ch.exchange_bind(x, "amq.direct"))
    channel_error(t, 404, text, lambda ch: ch.exchange_bind("amq.direct", x))


@test
def only_the_source_of_a_binding_is_auto_deleted(t):
    with Opened(t) as ch:
        source, destination = unique("x"), unique("x")
        for x in (source, destination):
            ch.exchange_declare(x, auto_delete=True)
        ch.exchange_bind(destination, source)
        ch.exchange_unbind(destination, source)
        same(refusal(t, lambda c: c.exchange_declare(source, passive=True)).reply_code, 404)
        ch.exchange_declare(destination, passive=True)
        ch.exchange_delete(destination)


@test
def alternate_exchanges_form_a_chain_that_may_end_nowhere(t):
    with Place(t) as p, p.channel() as ch:
        for name, alternate in ("ab", "bc", "cd"):
            ch.exchange_declare(name, arguments=args(alternate_exchange=alternate))
        q = queue_of(ch)
        ch.queue_bind(q, "c", "k")
        ch.basic_publish("a", "k", b"m", mandatory=True)
        raises(exceptions.UnroutableError, None, ch.basic_publish, "a", "other", b"", mandatory=True)
        same(drain(ch, q), [b"m"])


@test
def sending_messages_on_needs_read_here_and_write_there(t):
    with Place(t) as p:
        text = f"ACCESS_REFUSED - %s access to %s in vhost '{p.name}' refused for user '{p.name}'"
        for kind, declare in (
            ("exchange", lambda c: c.exchange_declare("here", arguments=args(alternate_exchange="there"))),
            ("queue", lambda c: c.queue_declare("here", durable=True, arguments=args(x_dead_letter_exchange="there"))),
        ):
            p.permit(".*", ".*", "")
            p.refuses(403, text % ("read", f"{kind} 'here'"), declare)
            p.permit(".*", "", ".*")
            p.refuses(403, text % ("write", "exchange 'there'"), declare)


@test
def any_permission_does_for_a_passive_declaration(t):
    with Place(t) as p:
        p.permit("", "", ".*")
        with p.channel() as ch:
            ch.exchange_declare("amq.direct", passive=True)


@test
def the_type_of_a_delayed_retry_says_which_returns_wait(t):
    needs_version(t, 4, 3)
    with Opened(t) as ch:
        ch.confirm_delivery()
        for kind, at_once in (("disabled", [b"0", b"1"]), ("failed", [b"0"]), ("returned", [b"1"]), ("all", [])):
            retry = args(x_queue_type="quorum", x_delayed_retry_type=kind, x_delayed_retry_min=3600000)
            q = queue_of(ch, True, arguments=retry)
            fill(ch, q, 2)
            returned, failed = (ch.basic_get(q)[0].delivery_tag for _ in range(2))
            ch.basic_nack(returned)
            ch.basic_reject(failed)
            same(drain(ch, q), at_once, kind)
            ch.queue_delete(q)


@test
def the_priority_of_a_consumer_is_an_integer(t):
    exc = refusal(t, lambda ch: ch.basic_consume(queue_of(ch), print, arguments=args(x_priority="high")))
    contains(exc.reply_text, "PRECONDITION_FAILED - invalid arg 'x-priority'")


@test
def a_reply_address_ends_with_its_channel_and_is_never_bound(t):
    with Opened(t) as ch:
        q = queue_of(ch)
        ch.basic_consume("amq.rabbitmq.reply-to", print, auto_ack=True)
        ch.basic_publish("", q, b"", pika.BasicProperties(reply_to="amq.rabbitmq.reply-to"))
        address = until("the request", lambda: ch.basic_get(q)[1]).reply_to
        bound = refusal(t, lambda c: c.queue_bind(address, "amq.direct", "k"))
    same(refusal(t, lambda c: c.queue_declare(address)).reply_code, 404)
    same(bound.reply_code, 404 if is_before(t, 4, 2) else 403)


@test
def a_void_argument_asks_for_presence_and_none_for_nothing(t):
    with Place(t) as p, p.channel() as ch:
        queues = [queue_of(ch) for _ in range(3)]
        for q, arguments in zip(queues, ({"a": None}, args(x_match="all"), args(x_match="any")), strict=True):
            ch.queue_bind(q, "amq.headers", arguments=arguments)
        for name in "ab":
            ch.basic_publish("amq.headers", "", name, pika.BasicProperties(headers={name: 1}))
        same([drain(ch, q) for q in queues], [[b"a"], [b"a", b"b"], []])


@test
def the_ends_of_an_unbinding_may_be_absent(t):
    with Opened(t) as ch:
        ch.queue_unbind(unique("q"), "amq.direct", "k")
        ch.queue_unbind(queue_of(ch), unique("x"), "k")


if __name__ == "__main__":
    main()
