"""The exchanges of RabbitMQ's plugins, and deduplication, through pika. RabbitMQ needs the plugins enabled."""

import re
import sys

import pika
from compat import Skip, contains, main, raises, same, test, unique, until
from extensions import args
from pika import exceptions
from pika_client import Opened, counts, drain, get, queue_of


def exchange_of(ch, kind, **arguments):
    name = unique("x")
    try:
        ch.exchange_declare(name, kind, auto_delete=True, arguments=args(**arguments))
    except (exceptions.ChannelClosedByBroker, exceptions.ConnectionClosedByBroker) as e:  # the second before 4.0
        if "unknown exchange type" not in e.reply_text or "--real" not in sys.argv:
            raise
        raise Skip("the plugin is not enabled") from e
    return name


def bound(ch, exchange, key="", **kw):
    q = queue_of(ch, **kw)
    ch.queue_bind(q, exchange, key)
    return q


def with_headers(**headers):
    return pika.BasicProperties(headers=args(**headers))


def places(ch, queues, n):
    """Which queue has each of n bodies; none is in two."""
    until("all messages", lambda: sum(counts(ch, q)[0] for q in queues) == n)
    found = {}
    for q in queues:
        if count := counts(ch, q)[0]:
            for i, (_, _, body) in enumerate(ch.consume(q, auto_ack=True)):
                assert found.setdefault(body, q) == q, body
                if i + 1 == count:
                    break
            ch.cancel()
    return found


def by_key(ch, exchange, queues, n):
    for i in range(n):
        ch.basic_publish(exchange, "key%d" % i, b"%d" % i)
    return places(ch, queues, n)


def refused(t, text, step):
    with Opened(t) as ch:
        e = raises(exceptions.ChannelClosedByBroker, None, step, ch)
        same(e.reply_code, 406)
        contains(e.reply_text, text)


@test
def consistent_hash_follows_the_weights_and_moves_few_keys(t):
    with Opened(t) as ch:
        x = exchange_of(ch, "x-consistent-hash")
        queues = [bound(ch, x, weight) for weight in ("1", "1", "2")]
        first = by_key(ch, x, queues, 1000)
        for q, share in zip(queues, (250, 250, 500)):
            assert abs(list(first.values()).count(q) - share) < 90
        new = bound(ch, x, "1")
        second = by_key(ch, x, [*queues, new], 1000)
        moved = [key for key in first if first[key] != second[key]]
        assert 120 < len(moved) < 280 and {second[key] for key in moved} == {new}
        ch.queue_unbind(queues[0], x, "1")
        third = by_key(ch, x, [*queues, new], 1000)
        assert queues[0] not in third.values()
        if not t.real:  # RabbitMQ renumbers the others
            assert all(third[key] == q for key, q in second.items() if q != queues[0])


@test
def consistent_hash_of_a_header_or_a_property(t):
    cases = [
        ({"hash_header": "h"}, lambda i: with_headers(h="v%d" % i)),
        ({"hash_header": "h"}, lambda i: with_headers(h=i)),
        ({"hash_property": "message_id"}, lambda i: pika.BasicProperties(message_id=str(i))),
        ({"hash_property": "correlation_id"}, lambda i: pika.BasicProperties(correlation_id=str(i))),
        ({"hash_property": "timestamp"}, lambda i: pika.BasicProperties(timestamp=i + 1)),
    ]
    for arguments, properties in cases:
        with Opened(t) as ch:
            x = exchange_of(ch, "x-consistent-hash", **arguments)
            queues = [bound(ch, x, "1") for _ in range(2)]
            for i in range(40):
                for key in ("same", "other%d" % i):
                    ch.basic_publish(x, key, b"%d" % i, properties(i))
            same(set(places(ch, queues, 80).values()), set(queues))
            for i in range(10):
                ch.basic_publish(x, "key%d" % i, b"without")
            places(ch, queues, 10)


@test
def wrong_arguments_and_bindings(t):
    def declare(kind, **arguments):
        return lambda ch: exchange_of(ch, kind, **arguments)

    def bind(kind, key):
        def step(ch):
            x = exchange_of(ch, kind)
            bound(ch, x, "1" if "hash" in kind else "")
            bound(ch, x, key)

        return step

    hashed = "x-consistent-hash"
    refused(t, 'The binding key must be an integer: <<"1.5">>', bind(hashed, "1.5"))
    refused(t, "The binding key must be an integer: <<>>", bind(hashed, ""))
    refused(t, "The binding key must be greater than 0", bind(hashed, "-1"))
    refused(t, "are mutually exclusive", declare(hashed, hash_header="h", hash_property="message_id"))
    refused(t, "Unsupported property: foo", declare(hashed, hash_property="foo"))
    refused(t, "Non empty binding 'k' key not permitted", bind("x-local-random", "k"))
    text = "Invalid argument 0, 'x-recent-history-length' must be a positive integer"
    refused(t, text, declare("x-recent-history", x_recent_history_length=0))


@test
def modulus_hash_keeps_a_key_with_one_queue(t):
    with Opened(t) as ch:
        x = exchange_of(ch, "x-modulus-hash")
        queues = [bound(ch, x) for _ in range(3)]
        first = by_key(ch, x, queues, 100)
        same(set(first.values()), set(queues))
        same(by_key(ch, x, queues, 100), first)


@test
def random_exchanges_choose_for_each_message(t):
    for kind in ("x-random", "x-local-random"):
        with Opened(t) as ch:
            x = exchange_of(ch, kind)
            queues = [bound(ch, x) for _ in range(3)]
            for i in range(90):
                ch.basic_publish(x, "", b"%d" % i, with_headers(CC=["more"]) if i % 2 else None)
            same(set(places(ch, queues, 90).values()), set(queues))
            ch.tx_select()
            for i in range(20):
                ch.basic_publish(x, "", b"%d" % i)
                ch.tx_commit()
            same(len(places(ch, queues, 20)), 20)


@test
def recent_history_goes_to_a_new_binding(t):
    with Opened(t) as ch:
        ch.confirm_delivery()
        x = exchange_of(ch, "x-recent-history", x_recent_history_length=3)
        raises(exceptions.UnroutableError, None, ch.basic_publish, x, "", b"0", mandatory=True)
        first = bound(ch, x)
        for body in (b"1", b"2", b"3"):
            ch.basic_publish(x, "key", body)
        ch.basic_publish(x, "key", b"passing", with_headers(x_recent_history_no_store=True))
        same(drain(ch, first), [b"0", b"1", b"2", b"3", b"passing"])
        late = bound(ch, x)
        method, body = until("the history", lambda: get(ch, late, auto_ack=False))
        same((method.exchange, method.routing_key, body), (x, "key", b"1"))
        ch.queue_bind(late, x, "")  # not new
        ch.basic_publish(x, "", b"4")
        same(drain(ch, late), [b"2", b"3", b"4"])
        behind = exchange_of(ch, "fanout")
        last = bound(ch, behind)
        ch.exchange_bind(behind, x)
        until("the history", lambda: counts(ch, last)[0] == 3)
        same(drain(ch, last), [b"4", b"3", b"2"] if t.real else [b"2", b"3", b"4"])


@test
def an_exchange_drops_duplicates(t):
    with Opened(t) as ch:
        ch.confirm_delivery()
        x = exchange_of(ch, "x-message-deduplication", x_cache_size=3)
        a, b = bound(ch, x, "ignored"), bound(ch, x)
        for key in ("k", "k", 1, "1", 1):
            ch.basic_publish(x, "", repr(key).encode(), with_headers(x_deduplication_header=key))
        ch.basic_publish(x, "", b"plain")
        ch.basic_publish(x, "", b"plain")
        for q in (a, b):
            same(drain(ch, q), [b"'k'", b"1", b"'1'", b"plain", b"plain"])
        ch.basic_publish(x, "", b"x" * (1 << 20), with_headers(x_deduplication_header="k"))
        same(drain(ch, a), [], "the key outlives its message")
        if not t.real:  # the plugin forgets any, we the oldest
            for key in ("new", "1", "k"):
                ch.basic_publish(x, "", key.encode(), with_headers(x_deduplication_header=key))
            same(drain(ch, a), [b"new", b"k"])
    kind = "x-message-deduplication"
    refused(t, "'x-cache-size' must be an integer greater than 0", lambda ch: exchange_of(ch, kind))
    refused(t, "'x-cache-ttl' must be", lambda ch: exchange_of(ch, kind, x_cache_size="5", x_cache_ttl=0))


@test
def keys_end_with_their_time(t):
    for of_exchange, of_message in ((50, {}), (3600000, {"x_cache_ttl": 50})):
        with Opened(t) as ch:
            x = exchange_of(ch, "x-message-deduplication", x_cache_size=9, x_cache_ttl=of_exchange)
            q = bound(ch, x)
            properties = with_headers(x_deduplication_header="k", **of_message)

            def passed_twice(ch=ch, x=x, q=q, properties=properties):
                ch.basic_publish(x, "", b"m", properties)
                return counts(ch, q)[0] >= 2

            until("the end of the key", passed_twice)


@test
def only_the_way_through_the_exchange_drops_duplicates(t):
    with Opened(t) as ch:
        ch.confirm_delivery()
        x = exchange_of(ch, "x-message-deduplication", x_cache_size=9)
        front, back = exchange_of(ch, "fanout"), exchange_of(ch, "topic")
        ch.exchange_bind(x, front)
        ch.exchange_bind(back, x)
        once, beside, both = bound(ch, back, "#"), bound(ch, front), bound(ch, front)
        ch.queue_bind(both, x, "")
        for _ in range(2):
            ch.basic_publish(front, "a", b"m", with_headers(x_deduplication_header="k"))
        same([counts(ch, q)[0] for q in (once, beside, both)], [1, 2, 2])


@test
def a_queue_holds_a_key_once(t):
    with Opened(t) as ch:
        exchange_of(ch, "x-message-deduplication", x_cache_size=1)  # whether the plugin is there
        q = queue_of(ch, arguments=args(x_message_deduplication=True))

        def publish(body, key="k"):
            ch.basic_publish("", q, body, with_headers(x_deduplication_header=key))

        publish(b"first")
        publish(b"while it is ready")
        publish(b"other", "l")
        method, body = get(ch, q, auto_ack=False)
        publish(b"while it is delivered")
        same((body, drain(ch, q)), (b"first", [b"other"]))
        ch.basic_ack(method.delivery_tag)
        publish(b"after the ack")
        same(drain(ch, q), [b"after the ack"])
        publish(b"purged")
        ch.queue_purge(q)
        publish(b"after the purge")
        same(drain(ch, q), [b"after the purge"])


@test
def a_refused_message_is_no_duplicate(t):
    if t.real:
        raise Skip("the plugin takes it for one")
    with Opened(t) as ch:
        ch.confirm_delivery()
        x = exchange_of(ch, "x-message-deduplication", x_cache_size=9)
        roomy = bound(ch, x)
        narrow = bound(ch, x, arguments=args(x_max_length=1, x_overflow="reject-publish"))
        ch.basic_publish("", narrow, b"in the way")
        again = (x, "", b"m", with_headers(x_deduplication_header="k"))
        raises(exceptions.NackError, None, ch.basic_publish, *again)
        drain(ch, narrow)
        ch.basic_publish(*again)
        ch.basic_publish(*again)
        same([drain(ch, roomy), drain(ch, narrow)], [[b"m"], [b"m"]])


def selector(term):
    """$name stands for a header."""
    return {"rjms_erlang_selector": re.sub(r"\$(\w+)", r"""{'ident',<<"\1">>}""", term) + "."}


@test
def jms_selectors_choose_by_headers(t):
    messages = {b"a": {"n": 1, "s": "red", "b": True}, b"b": {"n": 7, "s": 'r_"d', "b": False}, b"c": None}
    cases = {
        "'true'": b"abc",
        "$b": b"a",
        "{'not',$b}": b"b",
        "{'or',$b,{'is_null',$n}}": b"ac",
        "{'not',{'and',$b,$none}}": b"b",
        "{'not_null',$s}": b"ab",
        "{'<>',$n,1.0}": b"b",
        "{'=',{'/',$n,2},3.5}": b"b",
        "{'<=',{'+',{'*',{'-',$n},2},1},-13}": b"b",
        "{'>',{'/',$n,0},1.0E9}": b"ab",
        "{'>',$s,$n}": b"ab",
        "{'=',$s,$n}": b"",
        "{'between',$n,1,6}": b"a",
        "{'not_between',$n,1,6}": b"b",
        "{'not_between',$n,5,$none}": b"",
        r'{in,$s,[<<"">>,<<"r_\"d">>]}': b"b",
        '{not_in,$s,[<<"red">>]}': b"b",
        '{like,$s,<<"r_%d">>,no_escape}': b"ab",
        '{like,$s,<<"r.d">>,no_escape}': b"",
        '{not_like,$s,<<"r!_%">>,<<"!">>}': b"a",
    }
    with Opened(t) as ch:
        front, x = exchange_of(ch, "topic"), exchange_of(ch, "x-jms-topic")
        ch.exchange_bind(x, front, "#")
        queues = {term: queue_of(ch) for term in cases}
        for term, q in queues.items():
            ch.queue_bind(q, x, "ignored", selector(term))
        ch.confirm_delivery()
        for exchange in (x, front):
            for body in (b"c", b"a", b"b"):  # one key: no route may be used again
                ch.basic_publish(exchange, "k", body, pika.BasicProperties(headers=messages[body]))
            same({term: b"".join(sorted(drain(ch, q))) for term, q in queues.items()}, cases)
        ch.queue_unbind(queues["$b"], x, "ignored", selector("$b"))
        ch.basic_publish(x, "k", b"a", with_headers(b=True))
        same(drain(ch, queues["$b"]), [])


@test
def jms_selectors_lead_dead_letters_to_an_exchange(t):
    with Opened(t) as ch:
        x, behind = exchange_of(ch, "x-jms-topic"), exchange_of(ch, "fanout")
        term = """{'and',$b,{'=',{ident,<<"x-first-death-reason">>},<<"expired">>}}"""
        ch.exchange_bind(behind, x, "", selector(term))
        q = bound(ch, behind)
        source = queue_of(ch, arguments=args(x_message_ttl=1, x_dead_letter_exchange=x))
        for i in range(4):
            ch.basic_publish("", source, b"%d" % i, with_headers(b=i % 2 == 1))
        same(set(places(ch, [q], 2)), {b"1", b"3"})


@test
def jms_selectors_that_are_malformed_are_refused(t):
    def bind(arguments, kind="x-jms-topic", **more):
        def step(ch):
            x, q = exchange_of(ch, kind, **more), queue_of(ch)
            ch.queue_bind(q, x, "", selector("true"))
            ch.queue_bind(q, x, "", arguments)

        return step

    if t.real:
        raise Skip("RabbitMQ takes them, or closes the connection")
    refused(t, "'rjms_erlang_selector' must be a string", bind({}))
    refused(t, "must be a string", bind({}, "x-delayed-message", x_delayed_type="x-jms-topic"))
    refused(t, "cannot parse selector: expected ',' at byte 6", bind(selector("{'=',1}")))
    refused(t, "unknown operator", bind(selector("{'xor',true,true}")))


@test
def a_message_passes_hundreds_of_exchanges(t):
    with Opened(t) as ch:
        front = exchange_of(ch, "fanout")
        for _ in range(300):
            last = exchange_of(ch, "fanout")
            ch.exchange_bind(last, front)
        q = bound(ch, last)
        ch.exchange_bind(front, last)  # a loop
        ch.confirm_delivery()
        ch.basic_publish(front, "", b"m")
        same(drain(ch, q), [b"m"])
        ch.exchange_delete(front)


if __name__ == "__main__":
    main()
