"""Dead letters, delivery limits and delays through pika, unchanged. What RabbitMQ 4.2 lacks is skipped there."""

import datetime
import time

import pika
from compat import Skip, contains, main, raises, same, test, unique, until
from extensions import args, take
from pika import exceptions
from pika_client import Opened, counts, drain, queue_of
from version_skips import is_before, needs_version


def publish(ch, key, body, exchange="", **properties):
    ch.basic_publish(exchange, key, body, pika.BasicProperties(delivery_mode=2, **properties))


def next_of(ch, queue, auto_ack=True):
    """(method, properties, body), once there is a message."""
    return until("a message in " + queue, lambda: (m := ch.basic_get(queue, auto_ack))[0] and m)


def bodies(ch, queue, n):
    return [next_of(ch, queue)[2] for _ in range(n)]


def into(ch, target, **more):
    """A durable queue whose dead go to that one."""
    return queue_of(ch, True, arguments=args(x_dead_letter_exchange="", x_dead_letter_routing_key=target, **more))


def exchange_of(ch, kind="direct", **kw):
    name = unique("x")
    ch.exchange_declare(name, kind, durable=True, **kw)
    return name


def bound(ch, exchange, key, **kw):
    queue = queue_of(ch, True, **kw)
    ch.queue_bind(queue, exchange, key)
    return queue


def reject(ch, queue):
    ch.basic_reject(next_of(ch, queue, False)[0].delivery_tag, requeue=False)


def deaths(properties):
    return [(d["queue"], d["reason"], d["count"]) for d in properties.headers["x-death"]]


def only_here(t, what):
    if t.real:
        raise Skip("RabbitMQ 4.2 has no " + what)


@test
def a_rejected_message_tells_its_death(t):
    with Opened(t) as ch:
        x, dlx = exchange_of(ch), exchange_of(ch, internal=True)
        dead = bound(ch, dlx, "k")
        q = bound(ch, x, "k", arguments=args(x_dead_letter_exchange=dlx))
        publish(ch, "k", b"m", x, headers={"mine": 1}, expiration="600000", priority=3, message_id="id")
        reject(ch, q)
        method, p, body = next_of(ch, dead)
        same((method.exchange, method.routing_key, method.redelivered, body), (dlx, "k", False, b"m"))
        same((p.expiration, p.priority, p.message_id, p.delivery_mode), (None, 3, "id", 2))
        when = p.headers["x-death"][0].pop("time").replace(tzinfo=datetime.UTC)
        assert abs(when.timestamp() - time.time()) < 600, when
        death = {"count": 1, "reason": "rejected", "queue": q, "exchange": x, "routing-keys": ["k"]}
        want = {"mine": 1, "x-death": [{**death, "original-expiration": "600000"}]}
        for which in ("first",) if is_before(t, 3, 13) else ("first", "last"):
            want.update({f"x-{which}-death-{k}": death[k] for k in ("reason", "queue", "exchange")})
        same(p.headers, want)
        same(counts(ch, q)[0], 0)


@test
def letters_keep_the_order_of_their_deaths(t):
    with Opened(t) as ch:
        dead = queue_of(ch, True)
        q = into(ch, dead)
        for i in range(5):
            publish(ch, q, b"%d" % i)
        tags = [next_of(ch, q, False)[0].delivery_tag for _ in range(5)]
        ch.basic_reject(tags[3], requeue=False)
        ch.basic_ack(tags[1])
        ch.basic_nack(tags[4], multiple=True, requeue=False)
        same(bodies(ch, dead, 4), [b"3", b"0", b"2", b"4"])


@test
def a_retry_loop_counts_its_rounds(t):
    with Opened(t) as ch:
        work = unique("q")
        wait = into(ch, work, x_message_ttl=20)
        ch.queue_declare(work, durable=True, arguments=args(x_dead_letter_exchange="", x_dead_letter_routing_key=wait))
        publish(ch, work, b"m")
        for _ in range(3):
            reject(ch, work)
        p = next_of(ch, work)[1]
        same(deaths(p), [(wait, "expired", 3), (work, "rejected", 3)])
        if is_before(t, 4, 0):
            return
        same((p.headers["x-first-death-queue"], p.headers["x-last-death-queue"]), (work, wait))
        publish(ch, work, b"again", headers=p.headers)
        reject(ch, work)
        same(deaths(next_of(ch, work)[1]), [(wait, "expired", 1), (work, "rejected", 1)], "published anew")


@test
def expiry_and_limits_are_reasons(t):
    cases = (
        ("expired", dict(x_message_ttl=0), None),
        ("expired", dict(x_message_ttl=10), None),
        ("expired", dict(x_max_priority=2), "10"),
        ("maxlen", dict(x_max_length=0), None),
        ("maxlen", dict(x_max_length_bytes=0), None),
    )
    with Opened(t) as ch:
        dead = queue_of(ch)
        for reason, more, expiration in cases:
            for durable in (True, False):
                arguments = args(x_dead_letter_exchange="", x_dead_letter_routing_key=dead, **more)
                q = queue_of(ch, durable, arguments=arguments)
                publish(ch, q, b"a", expiration=expiration)
                publish(ch, q, b"b", expiration=expiration)
                for body in (b"a", b"b"):
                    _, p, got = next_of(ch, dead)
                    same((got, deaths(p)), (body, [(q, reason, 1)]))


@test
def a_refused_publish_is_dead_lettered_and_nacked(t):
    with Opened(t) as ch:
        dead = queue_of(ch, True)
        q = into(ch, dead, x_max_length=1, x_overflow="reject-publish-dlx")
        ch.confirm_delivery()
        publish(ch, q, b"kept")
        raises(exceptions.NackError, None, publish, ch, q, b"refused")
        _, p, body = next_of(ch, dead)
        same((body, deaths(p)), (b"refused", [(q, "maxlen", 1)]))
        same(drain(ch, q), [b"kept"])


@test
def a_cycle_without_a_rejection_ends(t):
    with Opened(t) as ch:
        dlx = exchange_of(ch, "fanout")
        q = bound(ch, dlx, "", arguments=args(x_dead_letter_exchange=dlx, x_message_ttl=5))
        witness = bound(ch, dlx, "")
        for body in (b"a", b"b", b"c"):
            publish(ch, q, body)
            same(next_of(ch, witness)[2], body)
        same((counts(ch, q)[0], drain(ch, witness)), (0, []))


@test
def copies_go_on_with_the_letter(t):
    with Opened(t) as ch:
        x, dlx = exchange_of(ch), exchange_of(ch)
        targets = [bound(ch, dlx, key) for key in ("k", "cc", "bcc")]
        q = bound(ch, x, "k", arguments=args(x_dead_letter_exchange=dlx))
        publish(ch, "k", b"m", x, headers={"CC": ["cc"], "BCC": ["bcc"]})
        reject(ch, q)
        for target in targets:
            headers = next_of(ch, target)[1].headers
            same((headers["CC"], "BCC" in headers), (["cc"], False))
            same(headers["x-death"][0]["routing-keys"], ["k", "cc"])
        q = bound(ch, x, "j", arguments=args(x_dead_letter_exchange=dlx, x_dead_letter_routing_key="k"))
        publish(ch, "j", b"m", x, headers={"CC": [7, "cc"], "BCC": ["bcc", True]})  # only strings are keys
        reject(ch, q)
        headers = next_of(ch, targets[0])[1].headers
        assert t.real or "CC" not in headers  # RabbitMQ has kept it since 3.13, against its manual
        same(headers["x-death"][0]["routing-keys"], ["j", "cc"])
        same([drain(ch, target) for target in targets], [[], [], []])


@test
def letters_are_routed_as_publishes(t):
    with Opened(t) as ch:
        spare = exchange_of(ch, "fanout")
        dlx = exchange_of(ch, "headers", arguments={"alternate-exchange": spare})
        rest, expired = bound(ch, spare, ""), queue_of(ch, True)
        ch.queue_bind(expired, dlx, arguments={"x-match": "all-with-x", "x-first-death-reason": "expired"})
        q = queue_of(ch, True, arguments=args(x_dead_letter_exchange=dlx))
        publish(ch, q, b"rejected")
        reject(ch, q)
        publish(ch, q, b"expired", expiration="1")
        same(bodies(ch, expired, 1) + bodies(ch, rest, 1), [b"expired", b"rejected"])
        ring = exchange_of(ch, "x-consistent-hash")
        only = bound(ch, ring, "1")
        publish(ch, queue_of(ch, True, arguments=args(x_dead_letter_exchange=ring, x_message_ttl=0)), b"m")
        same(bodies(ch, only, 1), [b"m"])


@test
def a_stream_takes_letters(t):
    needs_version(t, 4, 0)
    with Opened(t) as ch:
        stream = queue_of(ch, True, arguments=args(x_queue_type="stream"))
        q = into(ch, stream, x_message_ttl=0)
        for i in range(50):
            publish(ch, q, b"%d" % i)
        ch.basic_qos(prefetch_count=100)
        got = take(ch, stream, 50, arguments=args(x_stream_offset="first"))
        same([body for _, _, body in got], [b"%d" % i for i in range(50)])
        same(got[0][1].headers["x-first-death-queue"], q)


@test
def without_its_exchange_a_letter_is_dropped(t):
    def attempt(ch, pause):
        dlx, more = unique("x"), dict(x_queue_type="quorum", x_dead_letter_strategy="at-most-once")
        q = queue_of(ch, True, arguments=args(x_dead_letter_exchange=dlx, **more))
        publish(ch, q, b"lost")
        reject(ch, q)
        same(counts(ch, q)[0], 0)
        time.sleep(pause)
        ch.exchange_declare(dlx, "fanout")
        dead = bound(ch, dlx, "")
        publish(ch, q, b"found")
        reject(ch, q)
        return bodies(ch, dead, 1) == [b"found"]

    with Opened(t) as ch:
        assert any(attempt(ch, pause) for pause in (0, 0.3, 3))  # nothing tells when a letter has been routed


@test
def at_least_once_waits_for_room(t):
    with Opened(t) as ch:
        only_here(t, "quick second try")
        dead = unique("q")
        more = dict(x_queue_type="quorum", x_overflow="reject-publish", x_dead_letter_strategy="at-least-once")
        q = into(ch, dead, x_message_ttl=0, **more)
        for i in range(5):
            publish(ch, q, b"%d" % i)
        same(counts(ch, q)[0], 0)
        ch.queue_declare(dead, durable=True, arguments=args(x_max_length=2, x_overflow="reject-publish"))
        same(bodies(ch, dead, 5), [b"%d" % i for i in range(5)])


@test
def a_letter_without_a_route_holds_up_no_other(t):
    with Opened(t) as ch:
        x, dlx = exchange_of(ch, "fanout"), exchange_of(ch)
        more = dict(x_queue_type="quorum", x_overflow="reject-publish", x_dead_letter_strategy="at-least-once")
        bound(ch, x, "", arguments=args(x_dead_letter_exchange=dlx, x_message_ttl=1, **more))
        dead = bound(ch, dlx, "known")
        for key in ("known", "unknown", "known", "unknown", "known"):
            publish(ch, key, key.encode(), x)
        same(bodies(ch, dead, 3), [b"known"] * 3)
        if not t.real:  # its second try comes after minutes
            ch.queue_bind(dead, dlx, "unknown")
            same(bodies(ch, dead, 2), [b"unknown"] * 2)


def reject_many(ch, queue, n):
    for _ in range(n):
        publish(ch, queue, b"m")
    for method, _, _ in ch.consume(queue):
        if method.delivery_tag == n:
            break
    ch.basic_nack(n, multiple=True, requeue=False)


@test
def the_rejected_arrive_though_their_queue_goes_at_once(t):
    with Opened(t) as ch:
        for ending in ("delete", "close"):
            dead = queue_of(ch, True)
            with Opened(t) as own:
                q = unique("q")
                arguments = args(x_dead_letter_exchange="", x_dead_letter_routing_key=dead)
                own.queue_declare(q, exclusive=True, arguments=arguments)
                reject_many(own, q, 1500)
                if ending == "delete":
                    own.queue_delete(q)
            until("all after " + ending, lambda dead=dead: counts(ch, dead)[0] == 1500)


@test
def the_last_cancel_leaves_letters_that_wait(t):
    with Opened(t) as ch:
        only_here(t, "waiting for a classic queue's target")
        dead, q = queue_of(ch, True, arguments=args(x_max_length=1, x_overflow="reject-publish")), unique("q")
        arguments = args(x_dead_letter_exchange="", x_dead_letter_routing_key=dead)
        arguments.update(args(x_dead_letter_strategy="at-least-once"))
        ch.queue_declare(q, durable=True, auto_delete=True, arguments=arguments)
        reject_many(ch, q, 3)
        ch.cancel()
        same(bodies(ch, dead, 3), [b"m"] * 3)


@test
def at_most_once_does_not(t):
    with Opened(t) as ch:
        dlx = exchange_of(ch, "fanout")
        full = bound(ch, dlx, "", arguments=args(x_max_length=1, x_overflow="reject-publish"))
        more = dict(x_queue_type="quorum", x_dead_letter_strategy="at-most-once", x_expires=300)
        q = queue_of(ch, True, arguments=args(x_dead_letter_exchange=dlx, x_message_ttl=0, **more))
        for i in range(5):
            publish(ch, q, b"%d" % i)
        ch.confirm_delivery()

        def gone():
            try:
                ch.basic_publish("", q, b"probe", mandatory=True)
            except exceptions.UnroutableError:
                return True
            return time.sleep(0.05)

        until("its letters have left, so that it expires", gone)
        same(drain(ch, full), [b"0"])


@test
def a_letter_outlives_its_queue(t):
    with Opened(t) as ch:
        dead = queue_of(ch, True)
        q = into(ch, dead)
        publish(ch, q, b"deleted")
        reject(ch, q)
        ch.queue_delete(q)
        with Opened(t) as brief:
            q = queue_of(brief, arguments=args(x_dead_letter_exchange="", x_dead_letter_routing_key=dead))
            publish(brief, q, b"closed")
            reject(brief, q)
        publish(ch, into(ch, dead, x_message_ttl=100, x_expires=300), b"expired")
        same(bodies(ch, dead, 3), [b"deleted", b"closed", b"expired"])


@test
def wrong_arguments_are_named(t):
    cases = (
        (dict(x_dead_letter_routing_key="k"), "x-dead-letter-routing-key", "routing_key_but_no_dlx_defined"),
        (dict(x_dead_letter_routing_key=True), "x-dead-letter-routing-key", "{unacceptable_type,bool}"),
        (dict(x_queue_type="quorum", x_dead_letter_strategy="x"), "x-dead-letter-strategy", "invalid_dlx_strategy"),
    )
    for arguments, name, why in cases:
        with Opened(t) as ch:
            q = unique("q")
            exc = raises(
                exceptions.ChannelClosedByBroker, None, ch.queue_declare, q, False, True, arguments=args(**arguments)
            )
            same(exc.reply_text, f"PRECONDITION_FAILED - invalid arg '{name}' for queue '{q}' in vhost '/': {why}")
    with Opened(t) as ch:
        q = queue_of(ch, True, arguments=args(x_queue_type="quorum", x_delivery_limit=1))
        other = args(x_queue_type="quorum", x_delivery_limit=2)
        exc = raises(exceptions.ChannelClosedByBroker, None, ch.queue_declare, q, False, True, arguments=other)
        contains(exc.reply_text, "inequivalent arg 'x-delivery-limit'")


@test
def returns_are_counted_up_to_the_limit(t):
    with Opened(t) as ch:
        dead = queue_of(ch, True)
        q = into(ch, dead, x_queue_type="quorum", x_delivery_limit=2)
        publish(ch, q, b"poison")
        method, p, _ = next_of(ch, q, False)
        same(p.headers, {"x-delivery-count": 0} if is_before(t, 4, 0) else None)
        ch.basic_nack(method.delivery_tag)
        with Opened(t) as dies:
            method, p, _ = next(dies.consume(q))
            same((method.redelivered, p.headers["x-delivery-count"]), (True, 1))
        method, p, _ = next_of(ch, q, False)
        same(p.headers["x-delivery-count"], 2)
        ch.basic_reject(method.delivery_tag)
        p = next_of(ch, dead)[1]
        assert "x-delivery-count" not in p.headers
        same(deaths(p), [(q, "delivery_limit", 1)])


@test
def a_quorum_queue_gives_up_after_twenty_returns_unless_told(t):
    needs_version(t, 4, 0)
    with Opened(t) as ch:
        dead = queue_of(ch, True)
        limited = into(ch, dead, x_queue_type="quorum")
        endless = into(ch, dead, x_queue_type="quorum", x_delivery_limit=-1)
        for q in (limited, endless):
            publish(ch, q, b"m")
            for _ in range(21):
                ch.basic_reject(next_of(ch, q, False)[0].delivery_tag)
        same(deaths(next_of(ch, dead)[1]), [(limited, "delivery_limit", 1)])
        same(next_of(ch, endless)[1].headers["x-delivery-count"], 21)


@test
def a_retry_waits_and_others_pass_it(t):
    only_here(t, "delayed retries")
    with Opened(t) as ch:
        more = dict(x_queue_type="quorum", x_delayed_retry_type="failed")
        q = queue_of(ch, True, arguments=args(x_delayed_retry_min=3600000, **more))
        publish(ch, q, b"waits")
        ch.basic_nack(next_of(ch, q, False)[0].delivery_tag)
        method, p, _ = next_of(ch, q, False)
        same(p.headers, {"x-acquired-count": 1}, "a nack is no failure")
        ch.basic_reject(method.delivery_tag)
        publish(ch, q, b"passes")
        same(drain(ch, q), [b"passes"])
        same(ch.queue_purge(q).method.message_count, 1)
        q = queue_of(ch, True, arguments=args(x_delayed_retry_min=20, x_delayed_retry_max=50, **more))
        publish(ch, q, b"soon")
        for _ in range(3):
            ch.basic_reject(next_of(ch, q, False)[0].delivery_tag)
        same(next_of(ch, q)[1].headers, {"x-acquired-count": 3, "x-delivery-count": 3})


@test
def a_message_expires_behind_one_that_does_not(t):
    only_here(t, "expiry but at the head")
    with Opened(t) as ch:
        dead = queue_of(ch, True)
        q = into(ch, dead)
        for body, expiration in ((b"stays", None), (b"later", "3600000"), (b"goes", "10")):
            publish(ch, q, body, expiration=expiration)
        same(bodies(ch, dead, 1), [b"goes"])
        same(drain(ch, q), [b"stays", b"later"])


@test
def a_delayed_exchange_routes_when_the_time_has_come(t):
    only_here(t, "x-delayed-message")
    with Opened(t) as ch:
        x = exchange_of(ch, "x-delayed-message", arguments=args(x_delayed_type="topic"))
        q, other = bound(ch, x, "a.*"), bound(ch, x, "b.*")
        ch.confirm_delivery()
        publish(ch, "a.1", b"in a century", x, headers={"x-delay": 100 * 365 * 86400000})
        publish(ch, "a.1", b"now", x)
        publish(ch, "a.1", b"soon", x, headers={"x-delay": 20, "mine": 1}, expiration="600000")
        publish(ch, "a.1", b"later", x, headers={"x-delay": "200", "BCC": ["b.1"]})
        same(bodies(ch, q, 1), [b"now"])
        method, p, body = next_of(ch, q)
        same((method.exchange, method.routing_key, body), (x, "a.1", b"soon"))
        same((p.headers, p.expiration), ({"x-delay": -20, "mine": 1}, "600000"))
        same(bodies(ch, q, 1) + bodies(ch, other, 1), [b"later", b"later"])
        same(drain(ch, q), [])
        ch.exchange_delete(x)
    for arguments in (None, args(x_delayed_type="nothing"), args(x_delayed_type="x-delayed-message")):
        with Opened(t) as ch:
            exc = raises(
                exceptions.ChannelClosedByBroker, None, exchange_of, ch, "x-delayed-message", arguments=arguments
            )
            same(exc.reply_code, 406)
            contains(exc.reply_text, "Invalid argument, 'x-delayed-type'")


if __name__ == "__main__":
    main()
