"""Quorum queues, and what clients seldom do: each with RabbitMQ's answer."""

import pika
from compat import main, raises, same, test, unique, until
from errors import channel_error
from extensions import args
from pika import exceptions
from pika_client import Opened, connect, drain, get, queue_of
from version_skips import needs_version

QUORUM = args(x_queue_type="quorum")


def refused(t, text, **declaration):
    q = unique("q")
    where = "queue '%s' in vhost '/'" % q
    declaration.setdefault("durable", True)
    channel_error(t, 406, "PRECONDITION_FAILED - " + text % where, lambda ch: ch.queue_declare(q, **declaration))


@test
def a_quorum_queue_is_durable_and_named(t):
    refused(t, "invalid property 'non-durable' for %s", durable=False, arguments=QUORUM)
    refused(t, "invalid property 'exclusive-owner' for %s", durable=False, exclusive=True, arguments=QUORUM)
    refused(t, "invalid property 'auto-delete' for %s", auto_delete=True, exclusive=True, arguments=QUORUM)
    needs_version(t, 4, 1)
    text = "PRECONDITION_FAILED - Cannot declare a server-named queue for type rabbit_quorum_queue"
    channel_error(t, 406, text, lambda ch: ch.queue_declare("", durable=True, arguments=QUORUM))


@test
def each_type_of_queue_has_its_arguments(t):
    needs_version(t, 4, 0)
    for kind, name, value, why in (
        ("quorum", "x-queue-mode", "lazy", " of queue type rabbit_quorum_queue"),
        ("quorum", "x-queue-version", 2, " of queue type rabbit_quorum_queue"),
        ("quorum", "x-quorum-initial-group-size", 0, ": {value_zero,0}"),
        ("quorum", "x-max-in-memory-length", -1, ": {value_negative,-1}"),
        ("classic", "x-quorum-initial-group-size", 3, " of queue type rabbit_classic_queue"),
        ("classic", "x-queue-mode", "x", ": \"unsupported queue mode 'x'\""),
        ("classic", "x-queue-version", 3, ": \"unsupported queue version '3'\""),
    ):
        refused(t, f"invalid arg '{name}' for %s{why}", arguments={"x-queue-type": kind, name: value})
    with Opened(t) as ch:
        ch.queue_delete(queue_of(ch, True, arguments=args(x_queue_mode="lazy", x_queue_version=2)))
        q = queue_of(ch, True, arguments=args(x_quorum_initial_group_size=1, **QUORUM))
        text = f"inequivalent arg 'x-queue-type' for queue '{q}' in vhost '/': "
        text += "received 'classic' but current is 'quorum'"
        channel_error(t, 406, "PRECONDITION_FAILED - " + text, lambda c: c.queue_declare(q, durable=True))
        ch.queue_delete(q)


@test
def a_single_active_consumer_of_a_quorum_queue_gives_way_to_a_higher_priority(t):
    needs_version(t, 4, 0)
    with Opened(t) as low, Opened(t) as high:
        q = queue_of(low, True, arguments=args(x_single_active_consumer=True, **QUORUM))
        got = {low: [], high: []}

        def pump():
            for ch in got:
                ch.connection.process_data_events(0.02)
            return [[body for _, body in each] for each in got.values()]

        low.confirm_delivery()
        low.basic_consume(q, lambda c, m, p, b: got[c].append((m.delivery_tag, b)))
        low.basic_publish("", q, b"1")
        until("the first", lambda: pump() == [[b"1"], []])
        high.basic_consume(q, lambda c, m, p, b: got[c].append((m.delivery_tag, b)), arguments=args(x_priority=5))
        low.basic_publish("", q, b"2")
        same(pump(), [[b"1"], []], "while the first is not acknowledged")
        low.basic_ack(got[low][0][0])
        until("the second", lambda: pump() == [[b"1"], [b"2"]])
        high.close()
        del got[high]
        until("it is back", lambda: pump() == [[b"1", b"2"]])
        low.queue_delete(q)


@test
def a_quorum_queue_has_priorities_without_asking(t):
    needs_version(t, 4, 0)
    with Opened(t) as ch:
        q = queue_of(ch, True, arguments=QUORUM)
        ch.confirm_delivery()
        for body, priority in ((b"first", 0), (b"a", 0), (b"b", 0), (b"urgent", 9)):
            ch.basic_publish("", q, body, pika.BasicProperties(priority=priority))
            if body == b"first":  # RabbitMQ before 4.3 lets every third go by
                same(get(ch, q), body)
        same(drain(ch, q), [b"urgent", b"a", b"b"])
        ch.queue_delete(q)


@test
def no_priority_is_four_on_a_quorum_queue(t):
    needs_version(t, 4, 3)
    with Opened(t) as ch:
        q = queue_of(ch, True, arguments=QUORUM)
        ch.confirm_delivery()
        ch.basic_publish("", q, b"back")
        ch.basic_publish("", q, b"none")
        held = ch.basic_get(q)[0]
        for priority in (0, 3, 4, 5):
            ch.basic_publish("", q, b"%d" % priority, pika.BasicProperties(priority=priority))
        same(get(ch, q), b"5")
        ch.basic_nack(held.delivery_tag)
        same(drain(ch, q), [b"back", b"none", b"4", b"3", b"0"])
        ch.queue_delete(q)


@test
def a_single_active_consumer_bars_get_on_quorum_queues_alone(t):
    with Opened(t) as ch:
        classic = queue_of(ch, True, arguments=args(x_single_active_consumer=True))
        quorum = queue_of(ch, True, arguments=args(x_single_active_consumer=True, **QUORUM))
        ch.confirm_delivery()
        ch.basic_publish("", classic, b"1")
        same(ch.basic_get(classic, auto_ack=True)[2], b"1")
        with Opened(t) as other:
            same(raises(exceptions.ChannelClosedByBroker, None, other.basic_get, quorum).reply_code, 405)
        ch.queue_delete(classic)
        ch.queue_delete(quorum)


@test
def a_single_active_consumer_is_not_exclusive(t):
    with Opened(t) as ch:
        q = queue_of(ch, True, arguments=args(x_single_active_consumer=True))
        text = "ACCESS_REFUSED - queue '%s' in vhost '/' in exclusive use" % q
        channel_error(t, 403, text, lambda c: c.basic_consume(q, print, exclusive=True))
        ch.queue_delete(q)


@test
def what_is_not_there_may_be_deleted_unbound_and_cancelled(t):
    with Opened(t) as ch:
        same(ch.queue_delete(unique("q")).method.message_count, 0)
        ch.exchange_delete(unique("x"))
        ch.queue_unbind(queue_of(ch), "amq.direct", "never bound")
        ch._impl._send_method(pika.spec.Basic.Cancel("no such tag", nowait=True))
        ch.basic_ack(0, multiple=True)
        ch.basic_qos(prefetch_count=1)


@test
def an_empty_name_is_the_queue_declared_last(t):
    with Opened(t) as ch:
        q = queue_of(ch)
        ch.confirm_delivery()
        ch.queue_bind("", "amq.direct", "")
        ch.basic_publish("amq.direct", q, b"x")
        same(get(ch, ""), b"x")


@test
def arguments_take_part_in_a_declaration(t):
    with Opened(t) as ch:
        q, x = queue_of(ch, True, arguments=args(x_max_length=5)), unique("x")
        ch.queue_declare(q, durable=True, arguments=args(x_max_length=5, unknown=1))
        ch.exchange_declare(x, arguments={"alternate-exchange": "a"})
        wrong = "PRECONDITION_FAILED - inequivalent arg '%s' for %s '%s' in vhost '/': received %s"
        text = wrong % ("x-max-length", "queue", q, "'6' but current is '5'")
        channel_error(t, 406, text, lambda c: c.queue_declare(q, durable=True, arguments=args(x_max_length=6)))
        text = wrong % ("alternate-exchange", "exchange", x, "none but current is the value 'a' of type 'longstr'")
        channel_error(t, 406, text, lambda c: c.exchange_declare(x))
        text = wrong % ("internal", "exchange", x, "'true' but current is 'false'")
        channel_error(t, 406, text, lambda c: c.exchange_declare(x, internal=True))
        ch.queue_delete(q)
        ch.exchange_delete(x)


@test
def copies_are_named_by_an_array(t):
    text = 'PRECONDITION_FAILED - invalid message: {unacceptable_type_in_header,"CC",longstr}'
    channel_error(t, 406, text, lambda ch: ch.basic_publish("", "k", b"", pika.BasicProperties(headers={"CC": "a"})))


@test
def a_message_has_a_greatest_size(t):
    needs_version(t, 4, 0)
    most = (16 if t.real else 128) << 20  # the defaults
    text = "PRECONDITION_FAILED - message size %d is larger than configured max size %d" % (most + 1, most)
    channel_error(t, 406, text, lambda ch: ch.basic_publish("", "k", bytes(most + 1)))


@test
def headers_that_begin_with_x_count_only_when_asked(t):
    with Opened(t) as ch:
        ch.confirm_delivery()
        plain, with_x = queue_of(ch), queue_of(ch)
        ch.queue_bind(plain, "amq.match", arguments={"x-match": "any", "x-a": 1})
        ch.queue_bind(with_x, "amq.match", arguments={"x-match": "any-with-x", "x-a": 1})
        ch.basic_publish("amq.match", "", b"m", pika.BasicProperties(headers={"x-a": 1}))
        same((drain(ch, plain), drain(ch, with_x)), ([], [b"m"]))
    text = 'PRECONDITION_FAILED - Invalid x-match field value <<"foo">>; expected all, any, all-with-x, or any-with-x'
    channel_error(t, 406, text, lambda ch: ch.queue_bind(queue_of(ch), "amq.match", arguments={"x-match": "foo"}))


@test
def a_connection_has_the_channels_it_agreed_on(t):
    needs_version(t, 4, 0)
    c = connect(t, channel_max=2)
    c.channel()
    c.channel()
    c._impl.params.channel_max = 3  # or pika refuses the channel before the server can
    exc = raises(exceptions.ConnectionClosedByBroker, None, c.channel, 3)
    same(exc.reply_text, "NOT_ALLOWED - number of channels opened (2) has reached the negotiated channel_max (2)")


@test
def the_server_names_a_consumer(t):
    with Opened(t) as ch:
        q, answers = queue_of(ch), []
        ch._impl._rpc(pika.spec.Basic.Consume(queue=q), answers.append, [pika.spec.Basic.ConsumeOk])
        until("consume-ok", lambda: ch.connection.process_data_events(0.02) or answers)
        tag = answers[0].method.consumer_tag
        same((tag[:9], len(tag)), ("amq.ctag-", 31))


@test
def server_properties_are_those_that_clients_parse(t):
    with Opened(t) as ch:
        properties = ch.connection._impl.server_properties
    same(properties["product"], "RabbitMQ")
    assert tuple(map(int, properties["version"].split("."))) >= (3, 8, 0)
    assert all(properties[name] for name in ("cluster_name", "platform", "copyright", "information"))
    for name in ("exchange_exchange_bindings", "connection.blocked", "consumer_priorities", "direct_reply_to"):
        same(properties["capabilities"][name], True, name)


@test
def empty_headers_are_not_missing_ones(t):
    with Opened(t) as ch:
        q = queue_of(ch)
        ch.confirm_delivery()
        for headers in {}, None:
            ch.basic_publish("", q, b"m", pika.BasicProperties(headers=headers))
            same(ch.basic_get(q, auto_ack=True)[1].headers, headers)


@test
def a_binding_is_known_by_its_arguments_in_any_order(t):
    with Opened(t) as ch:
        q = queue_of(ch)
        ch.confirm_delivery()
        ch.queue_bind(q, "amq.headers", "", {"a": 1, "b": q})
        ch.queue_bind(q, "amq.headers", "", {"b": q, "a": 1})
        for arguments, routed in ({}, [b"m"]), ({"a": q, "b": 1}, [b"m"]), ({"b": q, "a": 1}, []):
            ch.queue_unbind(q, "amq.headers", "", arguments)
            ch.basic_publish("amq.headers", "", b"m", pika.BasicProperties(headers={"a": 1, "b": q}))
            same(drain(ch, q), routed)


@test
def auto_delete_exchanges_go_in_a_chain(t):
    with Opened(t) as ch:
        q, first, second = queue_of(ch), unique("x"), unique("x")
        for name in first, second:
            ch.exchange_declare(name, auto_delete=True)
        ch.exchange_bind(second, first)
        ch.queue_bind(q, second)
        ch.queue_delete(q)
        same(raises(exceptions.ChannelClosedByBroker, None, ch.exchange_declare, first, passive=True).reply_code, 404)


@test
def recover_returns_what_a_cancelled_consumer_holds(t):
    with Opened(t) as ch:
        q, got = queue_of(ch), []
        ch.basic_publish("", q, b"m")
        tag = ch.basic_consume(q, lambda *delivery: got.append(delivery))
        until("the delivery", lambda: got or ch.connection.process_data_events(0.1))
        ch.basic_cancel(tag)
        same(get(ch, q), None)
        ch.basic_recover(requeue=True)
        same(until("its return", lambda: get(ch, q)), b"m")


@test
def a_malformed_death_of_the_publishers_does_not_stop_a_letter(t):
    with Opened(t) as ch:
        dead = queue_of(ch)
        q = queue_of(ch, arguments=args(x_dead_letter_exchange="", x_dead_letter_routing_key=dead))
        for death in "text", [{"queue": q, "reason": "rejected", "count": 1, "time": "noon"}]:
            ch.basic_publish("", q, b"m", pika.BasicProperties(headers={"x-death": death}))
            ch.basic_reject(until("the message", lambda: ch.basic_get(q)[0]).delivery_tag, requeue=False)
            same(until("the letter", lambda: ch.basic_get(dead, auto_ack=True)[1]).headers["x-death"][0]["queue"], q)


if __name__ == "__main__":
    main()
