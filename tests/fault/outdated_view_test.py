#!/usr/bin/env python3
"""A node that is cut off never denies an object that the majority has created (rule 17, metadata)."""

import contextlib
import itertools
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from amqp_methods import bind, delete_queue, exchange
from cluster_query_helpers import verb
from kafka_admin import TOPIC, alter
from local_cluster import FORMING
from management import Api
from node import UNREACHABLE, eventually
from refusals import refusal
from rig import fault_cluster
from runner import run_tests, test
from sasl_clients import SaslKafka
from wire import Amqp, batch

OUTDATED = "reaches no majority"
NOT_LEADER, CONNECTION_BLOCKED = 6, (10, 60)
LIBRARY = "#!lua name=new\nredis.register_function('new', function() return 1 end)"
HANDLES_BLOCKING = b"\x0ccapabilitiesF" + struct.pack(">I", 21) + b"\x12connection.blockedt\x01"
HANDLES_REFUSAL = b"\x0ccapabilitiesF" + struct.pack(">I", 31) + b"\x1cauthentication_failure_closet\x01"


def amqp(node, **how):
    return Amqp(node.ports["amqp"], "rig", "rig", host=node.host, **how)


def redis(node):
    client = node.resp()
    client.call("AUTH", "rig", "rig")
    return client


def is_disconnected(request, *args, **how):
    try:
        request(*args, **how)
    except EOFError, ConnectionError:
        return True
    return False


@contextlib.contextmanager
def three_nodes(config=None):
    """Yields the cluster, its controller and another node."""
    with fault_cluster(3, config={"cluster.total_partitions": 3, **(config or {})}, loopback=False) as cluster:
        cluster.start().wait_formed(60)
        cluster.wait_healthy()
        inside = eventually(cluster.controller, retry=FORMING)
        yield cluster, inside, next(n for n in cluster.living() if n is not inside)


def cut_off(cluster, node):
    """Refused connections make the controller fence the node before its lease ends."""
    cluster.net.split([node.index], [n.index for n in cluster.living() if n is not node], reject=True)


LONG_LEASE = {"cluster.lease": "8s", "cluster.failure_timeout": "10s"}  # a proposal times out after 5 s


@test(
    "slow",
    "faults",
    cases={"a_change_waits_under_the_default_lease": ({},), "a_change_waits_under_a_long_lease": (LONG_LEASE,)},
)
def a_change_waits_for_the_lease_of_a_node_that_was_fenced_early(config):
    with three_nodes(config) as (cluster, inside, outside):
        writer, reader = redis(inside), redis(outside)
        writer.sock.settimeout(60)
        cut_off(cluster, outside)
        assert writer.call("FT.CREATE", "new", "SCHEMA", "name", "TEXT") == b"OK"
        assert OUTDATED in refusal(reader.call, "FT.INFO", "new")


@test("slow", "faults")
def a_stopping_node_acknowledges_no_change_that_a_node_with_a_lease_lacks():
    with three_nodes({"cluster.lease": "60s", "cluster.failure_timeout": "80s"}) as (cluster, controller, outside):
        (stopping,) = (n for n in cluster.living() if n not in {controller, outside})
        writer, witness = redis(stopping), redis(stopping)
        cut_off(cluster, outside)
        writer.sock.sendall(b"FT.CREATE new SCHEMA name TEXT\r\n")
        eventually(lambda: witness.call("FT._LIST"))
        stopping.stop()
        assert not writer.sock.recv(100).startswith(b"+OK")


@test("slow", "faults")
def a_change_does_not_wait_for_the_lease_of_a_node_that_has_stopped():
    """Only within EXEC does a change fail if a node with a lease lacks it. The lease outlasts the test."""
    with three_nodes({"cluster.lease": "60s", "cluster.failure_timeout": "80s"}) as (cluster, controller, other):
        controller.stop()
        client, numbers = redis(other), itertools.count()

        def change():
            return client.pipeline([("MULTI",), ("ACL", "SETUSER", f"user{next(numbers)}"), ("EXEC",)])[-1]

        eventually(lambda: change() == [b"OK"], 10)


def check_redis_and_subcommands(node):
    client = redis(node)
    commands = "FT._LIST", "FT.ALIASDEL new", "FCALL new 0", "FUNCTION LIST", "FUNCTION DUMP"
    for command in *commands, "ACL USERS", "ACL GETUSER new", "ACL DELUSER new":
        assert (refusal(client.call, *command.split()) or "").startswith("CLUSTERDOWN"), command
    for words in "topics", "topics partitions new", "queues", "queue details new", "vhost list", "groups":
        assert OUTDATED in (refusal(verb, node, *words.split()) or ""), words
    assert verb(node, "cluster", "health")


def check_http(node):
    api = Api(node.ports["http"], "rig", "rig", node.host)
    for path in "/queues", "/queues/%2F/new", "/vhosts/new", "/bindings", "/console/topics", "/console/verbs/topics":
        assert OUTDATED in api.get(path, 503)["reason"], path
    api("DELETE", "/exchanges/%2F/new", status=503)
    assert api.get("/overview")


def check_kafka(node):
    for topic, index in ("new", 0), ("old", 1), ("old", -1):
        assert node.kafka().produce(topic, index, batch([b"x"]))[0] == NOT_LEADER
        assert node.kafka().fetch(topic, index, 0)[0] == NOT_LEADER
    assert is_disconnected(alter, node.kafka(), "new", ("retention.ms", 0, "1"), kind=TOPIC)


def check_amqp(node):
    def publish(c):
        c.confirm_select()
        c.publish("new", b"x", mandatory=True)
        c.confirmed()

    attempts = (
        lambda: amqp(node, vhost="new"),
        lambda: amqp(node).declare("new", passive=True),
        lambda: delete_queue(amqp(node), "new"),
        lambda: bind(amqp(node), "new", "amq.direct"),
        lambda: publish(amqp(node)),
    )
    for i, attempt in enumerate(attempts):
        assert (refusal(attempt) or "").startswith("320 "), i


@test("slow", "faults")
def every_interface_reports_unavailability():
    with three_nodes() as (cluster, inside, outside):
        verb(inside, "config", "set", "security.allow_unauthenticated", "true")
        verb(outside, "config", "set", "security.allow_unauthenticated", "true")
        c, publisher = amqp(inside), amqp(outside, properties=HANDLES_BLOCKING)
        exchange(c, "old", "fanout")
        verb(inside, "topics", "create", "old", "--partitions", "1")
        publisher.confirm_select()
        cut_off(cluster, outside)
        redis(inside).call("FUNCTION", "LOAD", LIBRARY)
        verb(inside, "topics", "create", "new")
        verb(inside, "vhost", "add", "new")
        eventually(lambda: amqp(inside).declare("new"), retry=UNREACHABLE)
        bind(c, "new", "old")
        publisher.publish("", b"routed by the new binding", exchange="old")
        assert publisher.step()[:2] == CONNECTION_BLOCKED
        for check in check_redis_and_subcommands, check_http, check_kafka, check_amqp:
            check(outside)
        cluster.net.heal()
        assert publisher.confirmed()[0]
        assert c.declare("new", passive=True)[1] == 1


@test("slow", "faults")
def a_new_user_or_right_is_not_refused_for_good():
    with three_nodes() as (cluster, inside, outside):
        verb(inside, "user", "add", "idle", "secret")
        verb(inside, "permission", "clear", "idle", "/")
        verb(inside, "user", "add", "reader", "secret")
        verb(inside, "permission", "set", "reader", "/", "^$", "^$", ".*")
        cut_off(cluster, outside)
        verb(inside, "user", "add", "new", "secret")
        for user in "idle", "reader":
            verb(inside, "permission", "set", user, "/", ".*", ".*", ".*")

        def amqp_as(user):
            return Amqp(outside.ports["amqp"], user, "secret", host=outside.host, properties=HANDLES_REFUSAL)

        assert refusal(outside.resp().call, "AUTH", "new", "secret").startswith("CLUSTERDOWN")
        assert OUTDATED in Api(outside.ports["http"], "new", "secret", outside.host).get("/whoami", 503)["reason"]
        assert is_disconnected(SaslKafka(outside.ports["kafka"], host=outside.host).login, "new", "secret")
        assert refusal(amqp_as, "new").startswith("320 ")
        assert refusal(amqp_as, "idle").startswith("320 ")
        assert refusal(amqp_as("reader").declare, "new").startswith("320 ")


if __name__ == "__main__":
    run_tests()
