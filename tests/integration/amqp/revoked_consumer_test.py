#!/usr/bin/env python3
"""Consumers and bindings do not outlive the rights behind them (docs/security/authorization.md)."""

import json
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Rabbit
from amqp_methods import delete_queue, exchange
from local_cluster import Cluster
from node import Node, eventually
from refusals import refusal
from runner import run_tests, test
from wire import Amqp, longstr, shortstr

SMALL = "--cluster.total_partitions=2"
CAPABILITIES = shortstr("capabilities") + b"F" + longstr(shortstr("consumer_cancel_notify") + b"t\1")
BASIC_CANCEL = 60, 30


def text_argument(name, value):
    return shortstr(name) + b"S" + longstr(value)


def consumer(node, queue, no_ack):
    client = Amqp(node.ports["amqp"], "bob", PASSWORD, properties=CAPABILITIES)
    client.qos(0 if no_ack else 10)
    client.consume(queue, no_ack=no_ack)
    return client


def bodies_until_cancelled(client):
    while client.step()[:2] != BASIC_CANCEL:
        pass
    return [body for _, _, body in client.deliveries]


@test
def a_consumer_ends_with_its_permission():
    with Node(SMALL).start() as node:
        admin, publisher = Admin(node), Amqp(node.ports["amqp"])
        admin.user("bob")
        publisher.declare("q")
        publisher.declare("stream", arguments=text_argument("x-queue-type", "stream"))
        for change in "permission set bob / ^$ ^$ ^$", "permission clear bob /", "acl add --deny bob read queue:*":
            admin("permission set bob /")
            consumers = consumer(node, "q", True), consumer(node, "q", False), consumer(node, "stream", False)
            silent = Rabbit(node, "bob")
            silent.consume("q")
            admin(change)
            publisher.publish("q", b"private")
            publisher.publish("stream", b"private")
            assert [bodies_until_cancelled(c) for c in consumers] == [[], [], []], change
            assert "refused for user 'bob'" in refusal(silent.delivery)
            assert eventually(lambda: publisher.get("q", no_ack=True))


@test("slow")
def cancelling_consumers_on_other_nodes_loses_no_message():
    with Cluster(3, SMALL) as cluster:
        first = cluster.members[0]
        admin, publisher = Admin(first), Amqp(first.ports["amqp"])
        admin.user("bob")
        publisher.declare("q")
        consumers = [consumer(member, "q", True) for member in cluster.members]
        publisher.confirm_select()
        sent = [b"%d" % i for i in range(6000)]
        publisher.send(b"".join(publisher.publish_bytes("q", body) for body in sent[:-1]))
        admin("permission clear bob /")
        received = [body for c in consumers for body in bodies_until_cancelled(c)]
        publisher.publish("q", sent[-1])
        while publisher.confirmed()[1] < len(sent):
            pass
        assert sent[-1] not in received
        publisher.consume("q", no_ack=True)
        while sent[-1] not in received:
            received.append(publisher.delivery()[2])
        assert sorted(received) == sorted(sent)


@test
def a_cdc_binding_does_not_outlive_the_access_to_keys():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.user("bob")
        admin("cdc enable --match * --exchange changes")
        bob = Rabbit(node, "bob")
        dead_letters = text_argument("x-dead-letter-exchange", "") + text_argument("x-dead-letter-routing-key", "dead")
        bob.declare("bound", arguments=dead_letters)
        for queue in "dead", "other":
            bob.declare(queue)
        bob.bind("bound", "changes", "#")
        waiting = consumer(node, "bound", True)
        admin.call("ACL", "SETUSER", "bob", "resetkeys", "~own:*")
        admin.call("SET", "secret", "1")
        assert bodies_until_cancelled(waiting) == []
        assert [q for q in ("bound", "dead", "other") if refusal(Rabbit(node, "bob").get, q) is None] == ["other"]
        admin("acl add bob read exchange:changes")
        assert eventually(lambda: Rabbit(node, "bob").get("bound"))


@test
def dead_letters_do_not_bypass_a_topic_permission():
    with Node(SMALL).start() as node:
        admin, to_topics = Admin(node), text_argument("x-dead-letter-exchange", "amq.topic")
        admin.user("bob")
        admin("permission set-topic bob / amq.topic ^eu .*")
        assert "all topics" in refusal(Rabbit(node, "bob").declare, "us", arguments=to_topics)
        Rabbit(node, "bob").declare("keyed", arguments=to_topics + text_argument("x-dead-letter-routing-key", "eu"))
        admin("permission set-topic bob / amq.topic .* ^eu")
        Rabbit(node, "bob").declare("us", arguments=to_topics)


def delete_exchange(client, name):
    client.method(1, 40, 20, b"\0\0" + shortstr(name) + b"\0")
    client.expect(40, 21)


def bind_exchange(client, destination, source):
    client.method(1, 40, 30, b"\0\0" + shortstr(destination) + shortstr(source) + shortstr("#") + b"\0" + longstr(b""))
    client.expect(40, 31)


@test
def a_cdc_backlog_stays_closed_when_its_path_is_removed():
    with Node(SMALL).start() as node:
        admin, queues = Admin(node), ("behind", "direct", "dead", "later")

        def readable():
            return [q for q in queues if refusal(Rabbit(node, "bob").get, q) is None]

        def dead_letter(source, target):
            definition = json.dumps({"dead-letter-exchange": "", "dead-letter-routing-key": target})
            admin(f"policy set / {source} ^{source}$", definition)

        admin.user("bob")
        admin("cdc enable --name all --match * --exchange changes")
        bob = Rabbit(node, "bob")
        for queue in queues:
            bob.declare(queue)
        bob.declare_exchange("between")
        bind_exchange(bob, "between", "changes")
        bob.bind("behind", "between", "#")
        bob.bind("direct", "changes", "#")
        dead_letter("direct", "dead")
        admin.call("ACL", "SETUSER", "bob", "resetkeys", "~own:*")
        admin.call("SET", "secret", "1")
        eventually(lambda: Amqp(node.ports["amqp"]).get("behind"))
        delete_exchange(bob, "between")
        assert readable() == ["later"]
        admin("policy clear / direct")
        assert readable() == ["later"]
        admin("cdc disable all")
        assert readable() == ["later"]
        dead_letter("behind", "later")
        node.stop()
        admin = Admin(node.start())
        assert readable() == []
        admin("queue delete behind")
        Rabbit(node, "bob").declare("behind")
        assert readable() == ["behind"]
        admin("acl add bob read exchange:changes")
        assert readable() == list(queues)


@test
def the_history_of_an_exchange_stays_closed_when_its_capture_is_removed():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.user("bob")
        admin("cdc enable --name all --match * --exchange changes")
        bob = Rabbit(node, "bob")
        bob.method(1, 40, 10, b"\0\0" + shortstr("history") + shortstr("x-recent-history") + b"\2" + longstr(b""))
        bob.expect(40, 11)
        bind_exchange(bob, "history", "changes")
        admin.call("ACL", "SETUSER", "bob", "resetkeys", "~own:*")
        admin.call("SET", "secret", "1")
        admin("cdc disable all")
        bob.declare("late")
        bob.bind("late", "history", "")
        assert "refused" in (refusal(bob.get, "late") or "")


@test
def a_cdc_backlog_stays_closed_when_one_of_two_captures_is_removed():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.user("bob")
        for name in "secret", "public":
            admin(f"cdc enable --name {name} --match {name}:* --exchange changes")
        bob = Rabbit(node, "bob")
        bob.declare("q")
        bob.bind("q", "changes", "#")
        admin("acl add --deny * read key:secret:*")
        assert refusal(Rabbit(node, "bob").get, "q") is not None
        admin("cdc disable secret")
        assert refusal(Rabbit(node, "bob").get, "q") is not None


@test(cases={"dead_letters_keep_their_key": (b"",), "an_alternate_exchange_keeps_the_key": (b"x",)})
def a_queue_named_like_a_captured_key_is_restricted(dead_letter_exchange):
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.user("bob")
        admin("cdc enable --name all --match * --exchange changes")
        bob = Rabbit(node, "bob")
        exchange(bob, "x", "direct", text_argument("alternate-exchange", b""))
        bob.declare("work", arguments=text_argument("x-dead-letter-exchange", dead_letter_exchange))
        bob.bind("work", "changes", "#")
        for queue in "set.secret", "settings":
            bob.declare(queue)
        admin.call("ACL", "SETUSER", "bob", "resetkeys", "~own:*")
        assert refusal(Rabbit(node, "bob").get, "set.secret") is not None
        assert refusal(Rabbit(node, "bob").get, "settings") is None


@test
def a_queue_named_like_a_former_dead_letter_key_is_restricted():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.user("bob")
        admin("cdc enable --name all --match * --exchange changes")
        bob = Rabbit(node, "bob")
        to_fanout = text_argument("x-dead-letter-exchange", b"amq.fanout")
        bob.declare("keeps_the_record")
        bob.declare("by_policy", arguments=to_fanout)
        bob.declare("declared", arguments=to_fanout + text_argument("x-dead-letter-routing-key", b"first"))
        node.ctl("policy", "create", "/", "p", "^by_policy$", json.dumps({"dead-letter-routing-key": "second"}))
        for queue in "keeps_the_record", "by_policy", "declared":
            bob.bind(queue, "changes", "#")
        bob.declare("delay", arguments=text_argument("x-dead-letter-exchange", b""))
        bob.bind("delay", "amq.fanout", "")
        admin.call("ACL", "SETUSER", "bob", "resetkeys", "~own:*")
        node.ctl("policy", "delete", "/", "p")
        for queue in "declared", "keeps_the_record", "by_policy":
            delete_queue(bob, queue)
        node.restart()
        for queue in "first", "second", "third":
            Rabbit(node, "bob").declare(queue)
            assert (refusal(Rabbit(node, "bob").get, queue) is None) == (queue == "third"), queue


@test("slow")
def too_many_former_dead_letter_keys_restrict_every_queue():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.user("bob")
        admin("cdc enable --name all --match * --exchange changes")
        bob, to_default = Rabbit(node, "bob"), text_argument("x-dead-letter-exchange", b"")
        bob.declare("delay", arguments=to_default)
        bob.bind("delay", "changes", "#")
        bob.declare("unrelated")
        admin.user("eve")
        admin.call("ACL", "SETUSER", "eve", "resetkeys", "~own:*")
        for key in b"amq.*", *(b"%d" % i for i in range(1001)):  # the first is the name of the record for any key
            assert key not in {b"0", b"1000"} or refusal(Rabbit(node, "eve").get, "unrelated") is None
            bob.declare("temporary", arguments=to_default + text_argument("x-dead-letter-routing-key", key))
            bob.bind("temporary", "changes", "#")
            delete_queue(bob, "temporary")
        assert refusal(Rabbit(node, "eve").get, "unrelated") is not None


if __name__ == "__main__":
    run_tests()
