"""Shovels and federation (docs/rabbitmq/shovels.md).

--long adds the slower tests. --rabbitmq=AMQP_PORT,HTTP_PORT runs the tests between two brokers in both
directions against a local RabbitMQ with the management plugins for shovels and federation.
"""

import contextlib
import json
import signal
import site
import socket
import struct
import sys
import tempfile
import time
import uuid
from pathlib import Path
from urllib.parse import quote

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl, rows
from amqp_cluster import amqp, formed, roles
from amqp_methods import bind, count, delete_queue, exchange, publish, table
from backups import back_up, restored
from console_fixtures import user, visitor
from linked_clusters import regions
from management import Api
from mock_identity_provider import Provider
from node import PATIENCE, Node, eventually
from runner import Test, run_and_exit, run_tests, test
from tls_nodes import Authority, secure_node
from wire import Amqp, longstr, shortstr

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
SMALL = ("--node.threads=2", "--cluster.total_partitions=4")


def soon(check):
    return eventually(check, 90, 0.1, retry=AssertionError)


def dashed(**values):
    return {key.replace("_", "-"): value for key, value in values.items()}


class Vhost:
    """A new vhost of a broker."""

    def __init__(self, port, http_port, login=("ada", "s3cret"), host="127.0.0.1"):
        self.api, self.name = Api(http_port, *login, host), uuid.uuid4().hex[:8]
        self.api("PUT", f"/vhosts/{self.name}")
        self.api("PUT", f"/permissions/{self.name}/{login[0]}", ALL)
        self.local, self.uri = f"amqp:///{self.name}", f"amqp://{':'.join(login)}@{host}:{port}/{self.name}"
        self.c = Amqp(port, *login, self.name, timeout=90, host=host)

    def fill(self, queue, messages=0, **arguments):
        self.c.declare(queue, arguments=table(**arguments))
        assert publish(self.c, range(messages), key=queue) == 0

    def shovel(self, name, api=None, status=0, **value):
        value = dashed(src_uri=self.local, dest_uri=self.local, reconnect_delay=1) | dashed(**value)
        return (api or self.api)("PUT", f"/parameters/shovel/{self.name}/{name}", {"value": value}, status)

    def upstream(self, name, **value):
        self.api("PUT", f"/parameters/federation-upstream/{self.name}/{name}", {"value": dashed(**value)})

    def policy(self, pattern, **definition):
        self.api("PUT", f"/policies/{self.name}/p", {"pattern": pattern, "definition": dashed(**definition)})

    def list(self, kind):
        return self.api.get(f"/{kind}/{self.name}")

    def reports(self, text, kind="shovels"):
        def check():
            assert text in json.dumps(status := self.list(kind)), status
            return True

        soon(check)

    def holds(self, queue, messages):
        soon(lambda: count(self.c, queue) == messages)

    def has_link_bindings(self, *keys):
        def check():
            bindings = self.api.get(f"/exchanges/{self.name}/x/bindings/source")
            return sorted(b["routing_key"] for b in bindings if b["destination_type"] == "exchange") == list(keys)

        soon(check)

    def take(self, queue):
        return self.api.take(self.name, queue, count=1000)


def vhost_of(node):
    return Vhost(node.ports["amqp"], node.ports["http"])


@contextlib.contextmanager
def started(node=None):
    with node or Node(*SMALL) as running:
        user(running.start(), "ada", "administrator")
        yield running
        running.stop()
        assert "s3cret" not in running.log()


def numbers(messages):
    return [int(m["payload"]) for m in messages]


# ---- between two brokers: `here` runs the shovel or link ----


def shovels_pull_and_push(here, there):
    there.fill("out", 300)
    there.fill("back")
    here.shovel("pull", src_uri=there.uri, src_queue="out", dest_queue="via", dest_add_forward_headers=True)
    here.shovel("push", src_queue="via", dest_uri=there.uri, dest_queue="back", dest_publish_properties={"app_id": "a"})
    there.holds("back", 300)
    messages = there.take("back")
    properties = messages[0]["properties"]
    assert numbers(messages) == list(range(300)) and (properties["app_id"], properties["delivery_mode"]) == ("a", 2)
    assert properties["headers"]["x-shovelled"][0]["shovel-name"] == "pull"
    soon(lambda: [s["state"] for s in here.list("shovels")] == ["running"] * 2)
    assert "s3cret" not in json.dumps([properties, here.list("shovels")])
    for name in "pull", "push":
        here.api("DELETE", f"/shovels/vhost/{here.name}/{name}")
    soon(lambda: there.c.declare("out", passive=True) == ("out", 0, 0))


def exchanges_federate_both_ways(here, there):
    for v in here, there:
        exchange(v.c, "x", "topic")
        v.fill("q")
        bind(v.c, "q", "x", "a.*")
    for v, other in (here, there), (there, here):
        v.upstream("u", uri=other.uri)
        v.policy("^x$", federation_upstream_set="all")
    for v in here, there:
        v.reports('"status": "running"', "federation-links")
    bind(here.c, "q", "x", "b")
    there.has_link_bindings("a.*", "b")
    publish(there.c, [0], "x", "unbound")
    publish(there.c, [1], "x", "b")
    publish(there.c, [2], "x", "a.z")
    here.holds("q", 2)
    publish(here.c, [3], "x", "a.z")  # an echo of 2 would precede it
    there.holds("q", 2)
    received = here.take("q")
    assert numbers(received) == [1, 2, 3] and numbers(there.take("q")) == [2, 3]
    (hop,) = received[0]["properties"]["headers"]["x-received-from"]
    assert (hop["exchange"], hop["vhost"]) == ("x", there.name) and "@" not in hop["uri"], hop
    here.api("DELETE", f"/bindings/{here.name}/e/x/q/q/b")
    there.has_link_bindings("a.*")
    for v in here, there:
        v.api("DELETE", f"/policies/{v.name}/p")
    there.has_link_bindings()
    soon(lambda: [q["name"] for q in there.list("queues")] == ["q"])


def queues_federate_on_demand(here, there):
    there.fill("jobs", 60)
    here.fill("q")
    here.upstream("u", uri=there.uri, prefetch_count=5)
    members = [{"upstream": "u", "queue": "jobs"}]
    here.api("PUT", f"/parameters/federation-upstream-set/{here.name}/set", {"value": members})
    here.policy("^q$", federation_upstream_set="set")
    here.reports('"status": "running"', "federation-links")
    assert there.c.declare("jobs", passive=True) == ("jobs", 60, 0)
    here.c.qos(1)
    here.c.consume("q")
    for n in range(60):
        tag, _, body = here.c.delivery()
        assert int(body) == n
        if n == 0:  # the consumer is busy
            soon(lambda: there.c.declare("jobs", passive=True)[2] == 0)
            assert count(there.c, "jobs") > 0
        here.c.ack(tag)
    here.api("DELETE", f"/policies/{here.name}/p")


def an_exchange_is_read_through_a_durable_queue(here, there):
    def keys():
        return [b["routing_key"] for b in there.api.get(f"/exchanges/{there.name}/amq.direct/bindings/source")]

    here.fill("b")
    for key in "old", "k":
        value = {"src_uri": there.uri, "src_exchange": "amq.direct", "src_exchange_key": key, "dest_queue": "b"}
        here.shovel("s", **value)
        soon(lambda key=key: keys() == [key])
    here.shovel("s", dest_uri=here.uri + "-missing", **value)
    here.reports('"terminated"')
    publish(there.c, range(3), "amq.direct", "k")
    here.shovel("s", **value)
    here.holds("b", 3)
    here.shovel("s", dest_uri=here.uri + "-missing", **value)
    here.reports('"terminated"')
    here.api("DELETE", f"/shovels/vhost/{here.name}/s")
    soon(lambda: there.list("queues") == [])


PAIRS = [shovels_pull_and_push, exchanges_federate_both_ways, queues_federate_on_demand]
DURABLE = an_exchange_is_read_through_a_durable_queue


@test(cases={check.__name__: (check,) for check in PAIRS})
@test("long", cases={DURABLE.__name__: (DURABLE,)})
def between(check, rabbitmq=None, runs_here=True):
    with started() as node:
        ends = [vhost_of(node), Vhost(*rabbitmq, ("guest", "guest")) if rabbitmq else vhost_of(node)]
        check(*(ends if runs_here else reversed(ends)))


# ---- one node ----


@test
def a_move_ends_by_itself():
    with started() as node:
        v = vhost_of(node)
        v.fill("a", 50)
        v.fill("b")
        for limit, moved in (7, 7), (7, 14), ("queue-length", 50), ("queue-length", 50):
            v.shovel("move", src_queue="a", dest_queue="b", src_delete_after=limit)
            soon(lambda: v.list("parameters/shovel") == [])
            v.holds("a", 50 - moved)
        assert numbers(v.take("b")) == list(range(50))


def a_move_loses_nothing(v, uri, source="a", target="b"):
    v.c.declare(source, auto_delete=True)
    publish(v.c, range(10), key=source)
    v.fill(target, x_max_length=3)
    move = {"src_uri": uri, "dest_uri": uri, "src_queue": source, "src_delete_after": 8}
    v.shovel("move", dest_exchange="amq.direct", dest_exchange_key="k", **move)
    v.reports("NO_ROUTE")
    bind(v.c, target, "amq.direct", "k")
    v.reports('"blocked"')
    received = []
    soon(lambda: received.extend(numbers(v.take(target))) or len(received) >= 8)
    soon(lambda: v.list("parameters/shovel") == [])
    assert sorted(received) == list(range(8)) and numbers(v.take(source)) == [8, 9]


@test
def a_move_loses_nothing_to_a_missing_route_a_limit_or_auto_delete():
    with started() as node:
        v = vhost_of(node)
        a_move_loses_nothing(v, v.local)


@test
def a_shovel_drops_an_unroutable_message_only_with_another_ack_mode():
    with started() as node:
        v = vhost_of(node)
        v.fill("a", 3)
        v.shovel("s", src_queue="a", dest_exchange="amq.direct")
        v.reports("NO_ROUTE")
        v.shovel("s", src_queue="a", dest_exchange="amq.direct", ack_mode="on-publish")
        v.reports('"forwarded": 3,')


@test("slow")
def a_move_between_brokers_and_nodes_loses_nothing():
    with formed() as cluster:
        for node in cluster.living():
            user(node, node.name, "administrator")
            v = Vhost(node.ports["amqp"], node.ports["http"], (node.name, "s3cret"), node.host)
            a_move_loses_nothing(v, v.uri)
        v.fill("single", 2)
        v.c.declare("active", arguments=table(x_queue_type="quorum") + shortstr("x-single-active-consumer") + b"t\1")
        publish(v.c, range(2), key="active")
        v.shovel("move", src_uri=v.uri, src_queue="active", dest_queue="single", src_delete_after="queue-length")
        v.holds("single", 4)


@test
def the_queue_of_a_shovel_or_link_keeps_its_messages():
    def own_queues(prefix):
        return [q for q in v.list("queues") if q["name"].startswith(prefix)]

    def keys():
        return [b["routing_key"] for b in v.api.get(f"/exchanges/{v.name}/amq.direct/bindings/source")]

    with started() as node:
        v, downstream = vhost_of(node), vhost_of(node)
        for end in v, downstream:
            end.fill("full", x_max_length=0, x_overflow="reject-publish")
        for number, key in enumerate(("old", "new", "old")):
            v.shovel("s", src_exchange="amq.direct", src_exchange_key=key, dest_queue="full")
            soon(lambda key=key: keys() == [key])
            publish(v.c, [number], "amq.direct", key)
        v.api("DELETE", f"/shovels/vhost/{v.name}/s")
        soon(lambda: keys() == [] and "remains at its source" in node.log())
        (queue,) = own_queues("shovel: ")
        assert queue["arguments"].get("x-expires") is None and numbers(v.take(quote(queue["name"]))) == [0, 1, 2]

        exchange(downstream.c, "x", "direct")
        bind(downstream.c, "full", "x", "k")
        downstream.upstream("u", uri=v.local)
        downstream.policy("^x$", federation_upstream="u")
        downstream.reports('"status": "running"', "federation-links")
        publish(v.c, [3], "x", "k")
        downstream.api("DELETE", f"/policies/{downstream.name}/p")
        v.has_link_bindings()
        soon(lambda: node.log().count("remains at its source") == 2)
        assert numbers(v.take(quote(own_queues("federation: ")[0]["name"]))) == [3]


@test
def bad_values_are_refused():
    with started() as node:
        v = vhost_of(node)
        uris = ["http://", "amqp://u:1/s3cret@", "amqp://:0", "amqp://[::1", "amqp:///a/b", "amqp://?verify=x", [], 5]
        uris += ["amqp://u%3As3cret%40127.0.0.1", "amqp://u:s3cret@@", "amqp:///%00", "amqp:///" + "v" * 256]
        values = [{"ack_mode": "x"}, {"typo": 1}, {"src_exchange": "x"}, {"dest_queue": "q" * 256}]
        values += [{"src_delete_after": -1}, {"dest_publish_properties": {"priority": 256}}, {"src_queue_args": 1}]
        for value in values + [{"src_uri": uri} for uri in uris]:
            reason = v.shovel("s", status=400, src_queue="a", **value)["reason"]
            assert reason.startswith("Validation failed") and "s3cret" not in reason
        for component in "shovel", "federation-upstream", "federation-upstream-set":
            for value in {}, [{}], "text":
                v.api("PUT", f"/parameters/{component}/{v.name}/s", {"value": value}, 400)
        v.api("DELETE", f"/shovels/vhost/{v.name}/s/restart", None, 404)
        for noun in "shovel", "federation":
            for action in "enable", "restart", "show":
                assert "no such" in ctl(node, noun, action, "s", code=1)
        v.shovel("s", src_protocol="amqp10", src_address="a")
        assert "AMQP 1.0" in rows(node, "shovel", "show", "s", v.name)["notes"]
        assert "AMQP 1.0" in str(admin(node, "doctor"))
        ctl(node, "shovel", "delete", "s", v.name)
        assert v.list("shovels") == []


@test
def local_uris_have_the_rights_of_their_user():
    with started() as node:
        v, other, bob = vhost_of(node), vhost_of(node), user(node, "bob", "policymaker")
        v.api("PUT", f"/permissions/{v.name}/bob", ALL | {"read": "^own$"})
        v.fill("private", 1)
        v.fill("own", 1)
        for uri in other.local, f"amqp://ada@/{v.name}", v.uri + "?keyfile=node.key":
            v.shovel("s", bob, 400, src_uri=uri, src_queue="own")
        v.shovel("s", bob, src_queue="private", dest_queue="to")
        v.reports("ACCESS_REFUSED")
        v.shovel("s", bob, src_uri=f"amqp://127.0.0.1:{node.ports['amqp']}", src_queue="own")
        v.reports("only an administrator")
        v.shovel("s", bob, src_queue="own", dest_queue="to")
        v.holds("to", 1)
        v.api("PUT", f"/permissions/{v.name}/bob", ALL | {"read": ""})
        v.reports("may not read")
        assert count(v.c, "private") == 1 and "may not read" in str(admin(node, "doctor"))
        other.shovel("hidden", src_queue="q")
        assert [s["name"] for s in bob.get("/shovels")] == ["s"]
        user(node, "eve", "management").get("/shovels", 401)


@test("long")
def a_new_user_does_not_inherit_a_shovel():
    with started() as node:
        v, bob = vhost_of(node), user(node, "bob", "policymaker")
        v.api("PUT", f"/permissions/{v.name}/bob", ALL)
        v.fill("a", 1)
        v.shovel("s", bob, src_queue="a", dest_queue="b")
        v.shovel("remote", bob, src_uri=v.uri, src_queue="c", dest_uri=v.uri, dest_queue="b")
        v.shovel("other", src_queue="d", dest_queue="c")
        v.reports('"forwarded": 1,')
        v.api("DELETE", "/users/bob")
        user(node, "bob", "policymaker")
        v.api("PUT", f"/permissions/{v.name}/bob", ALL)
        v.reports("the user who set the parameter was deleted")
        v.fill("a", 1)
        v.fill("d", 2)
        v.holds("b", 3)
        assert count(v.c, "a") == 1 and "set it again" in ctl(node, "shovel", "enable", "s", v.name, code=1)
        v.shovel("s", bob, src_queue="a", dest_queue="b")
        v.holds("b", 4)


@test("long")
def lost_rights_end_open_connections():
    with started() as node:
        v, bob = vhost_of(node), user(node, "bob", "administrator")
        v.api("PUT", f"/permissions/{v.name}/bob", ALL)
        v.shovel("s", bob, src_queue="a", dest_queue="b")
        v.reports('"state": "running"')
        v.api("PUT", f"/permissions/{v.name}/bob", ALL | {"write": ""})
        v.fill("a", 1)
        v.reports("destination: ACCESS_REFUSED")
        assert count(v.c, "b") == 0
        v.shovel("s", bob, src_uri=f"amqp://127.0.0.1:{node.ports['amqp']}", src_queue="a")
        v.reports('"state": "running"')
        v.api("PUT", "/users/bob", {"password": "s3cret", "tags": "policymaker"})
        v.reports("only an administrator")


@test("long")
def scopes_end_with_their_token():
    with Authority("127.0.0.1") as ca, Provider(ca) as idp:
        options = *idp.options(), "--security.token_scopes=true"
        with started(Node(*SMALL, *options)) as node:
            soon(lambda: node.metric("gomsg_token_keys") == 1)
            v, scopes = vhost_of(node), "tag:policymaker read:*/* write:*/* configure:*/*"
            v.fill("a", 1)
            v.fill("b")
            v.policy("^b$", federation_upstream="u")
            api = visitor(node, "bob", idp.token(scopes, sub="bob", exp=time.time() + 10 * PATIENCE))
            v.shovel("s", api, src_queue="a", dest_queue="b")
            api("PUT", f"/parameters/federation-upstream/{v.name}/u", {"value": {"uri": v.uri, "queue": "a"}})
            v.holds("b", 1)
            for kind in "shovels", "federation-links":
                v.reports("has expired", kind)
            soon(lambda: v.c.declare("a", passive=True)[2] == 0)
            v.fill("a", 1)
            v.shovel("s", visitor(node, "bob", idp.token(scopes, sub="bob")), src_queue="a", dest_queue="b")
            v.holds("b", 2)


@test("long")
def a_restored_cluster_waits_to_be_enabled():
    with started() as remote, tempfile.TemporaryDirectory() as folder:
        source = vhost_of(remote)
        key = {"GOMSG_SECURITY_ENCRYPTION_KEY": "0123456789abcdef" * 2}  # a backup has no passwords without one
        with started(Node(*SMALL, env=key)) as node:
            v = vhost_of(node)
            v.fill("b")
            v.shovel("s", src_uri=source.uri, src_queue="a", dest_queue="b")
            v.upstream("u", uri=source.uri)
            v.policy("^b$", federation_upstream="u")
            back_up(node, folder + "/backup")
        source.fill("a", 3)
        with restored(folder + "/backup") as node:
            node.stop()
            node.env = key
            v.api = visitor(node.start(), "ada")
            for kind in "shovels", "federation-links":
                v.reports("restored from a backup", kind)
            assert count(source.c, "a") == 3 and "restored from a backup" in str(admin(node, "doctor"))
            ctl(node, "shovel", "enable", "s", v.name)
            ctl(node, "federation", "enable", "u", v.name)
            v.reports('"forwarded": 3,')
            v.reports('"status": "running"', "federation-links")
            v.api("DELETE", f"/permissions/{v.name}/ada")
            v.reports("may not connect")


@test("long")
def a_refused_message_does_not_multiply_its_predecessors():
    with started() as node:
        v, bob = vhost_of(node), user(node, "bob", "policymaker")
        v.api("PUT", f"/permissions/{v.name}/bob", ALL)
        v.fill("a", 5)
        v.api.publish(v.name, "amq.default", "a", "5", user_id="ada")
        v.shovel("s", bob, src_queue="a", dest_queue="b")
        v.reports("PRECONDITION_FAILED")
        v.reports('"forwarded": 5,')
        assert 5 <= count(v.c, "b") <= 10


def frame(kind, payload):
    return Amqp.frame(None, kind, 1, payload)


def method(class_id, method_id, fields=b""):
    return frame(1, struct.pack(">HH", class_id, method_id) + fields)


def malformed_answers():
    """Rows of the end, all that its server sends, and the expected error."""
    start = method(10, 10, b"\0\11" + longstr(b"") + longstr("PLAIN") + longstr("en_US"))
    opened = start + method(10, 30, struct.pack(">HIH", 0, 1, 0)) + method(10, 41, b"\0") + method(20, 11, bytes(4))
    declared = opened + method(50, 11, shortstr("q") + bytes(8))
    delivered = declared + method(60, 11) + method(60, 60, b"\0" + struct.pack(">Q", 1) + bytes(3))

    def header(size, properties=bytes(2)):
        return frame(2, struct.pack(">HHQ", 60, 0, size) + properties)

    return [
        ("src", b"HTTP/1.1 400 Bad Request\r\n\r\n", "not an AMQP"),
        ("src", frame(1, b""), "expected a method"),
        ("src", start + method(10, 30), "tune is malformed"),
        ("src", start + method(10, 50, b"\1\x93" + shortstr("%n\ninjected") + bytes(4)), "injected"),
        ("src", opened + method(50, 11), "declare-ok is malformed"),
        ("src", delivered + header(2**63), "larger than 512 MiB"),
        ("src", delivered + header(1) + frame(3, b"ab"), "its declared size"),
        ("src", delivered + header(0, b"\x20\0" + longstr(b"\1aF\xff")), "a message is malformed"),
        ("src", delivered + method(60, 60), "truncated"),
        ("dest", declared + method(85, 11) + method(60, 80), "a confirm is malformed"),
        ("dest", declared + method(85, 11) + method(60, 80, b"\xff" * 9), "matches no publish"),
    ]


@test("long", "faults")
def malformed_answers_are_reported():
    with started() as node, socket.create_server(("127.0.0.1", 0)) as listener:
        v, uri = vhost_of(node), f"amqp://u:s3cret@127.0.0.1:{listener.getsockname()[1]}"
        listener.settimeout(90)
        v.fill("a", 1)
        for n, (end, answer, error) in enumerate(malformed_answers()):
            v.shovel(n, src_queue="a", dest_queue="b", reconnect_delay=0, **{end + "_uri": uri})
            with listener.accept()[0] as peer:
                peer.sendall(answer)
                v.reports(error)
            assert "s3cret" not in str([v.list("shovels"), admin(node, "doctor")])
            v.api("DELETE", f"/shovels/vhost/{v.name}/{n}")
        v.holds("a", 1)
        assert count(v.c, "b") == 0 and "\ninjected" not in node.log()


@test("long")
def a_connection_blocked_during_setup_is_reported_and_retried():
    with started() as node, socket.create_server(("127.0.0.1", 0)) as listener:
        v, uri = vhost_of(node), f"amqp://u:s3cret@127.0.0.1:{listener.getsockname()[1]}?connection_timeout=2000"
        listener.settimeout(90)
        v.shovel("s", src_queue="a", dest_queue="b", dest_uri=uri)
        with contextlib.ExitStack() as peers:
            for _ in range(3):
                peers.enter_context(listener.accept()[0]).sendall(method(10, 60, shortstr("low on disk")))
            v.reports("has blocked the connection")


@test("long")
def a_failing_destination_loses_nothing():
    with started() as node:
        v, received = vhost_of(node), []
        v.fill("a", 20, x_queue_type="quorum", x_delivery_limit=0)
        v.fill("b", x_max_length=8, x_overflow="reject-publish")
        v.shovel("s", src_queue="a", dest_exchange="x")
        v.reports("NOT_FOUND")
        bind(v.c, "b", "amq.fanout")
        exchange(v.c, "x", "fanout", table(alternate_exchange="amq.fanout"))
        v.reports('"blocked"')
        soon(lambda: received.extend(numbers(v.take("b"))) or len(received) == 20)
        assert sorted(received) == list(range(20))
        v.shovel("s", src_exchange="amq.direct", src_exchange_key="k", dest_queue="b")
        v.reports('"amq.direct"', "bindings")
        delete_queue(v.c, "b")
        v.api.publish(v.name, "amq.direct", "k", "1")
        v.reports('"forwarded": 1,')
        assert numbers(v.take("b")) == [1]
        v.api("DELETE", f"/shovels/vhost/{v.name}/s/restart")
        v.reports('"forwarded": 0,')


@test("long", "faults")
def max_hops_limits_a_ring():
    with started() as node:
        ring = [vhost_of(node) for _ in range(3)]
        for v in ring:
            exchange(v.c, "x", "direct")
            v.fill("q")
            bind(v.c, "q", "x", "k")
            v.policy("^x$", federation_upstream_pattern="^prev")
        for hops, reach in (1, 2), (5, 3):
            for i, v in enumerate(ring):
                v.upstream("previous", uri=ring[i - 1].local, max_hops=hops)
            for v in ring:
                v.reports(f'"hops": {hops}', "bindings")
                v.has_link_bindings(*"k" * (reach - 1))
            ctl(node, "federation", "restart", rows(node, "federation", "list", ring[1].name)[0]["id"])
            ring[0].api.publish(ring[0].name, "x", "k", "1", user_id="ada")
            ring[reach - 1].holds("q", 1)
            time.sleep(0.5)  # for copies that must not arrive
            received = [v.take("q") for v in ring]
            assert [len(r) for r in received] == [1, 1, reach - 2] and "user_id" not in received[1][0]["properties"]
        assert ring[0].api.get("/cluster-name")["name"].startswith("gomsg-")


@test("long")
def amqps_verifies_the_server():
    with Authority("127.0.0.1") as ca, started(secure_node(ca)) as node:
        v, body = vhost_of(node), "x" * 3_000_000
        uri = f"amqps://ada:s3cret@127.0.0.1:{node.ports['amqp_tls']}/{v.name}"
        trusted = f"{uri}?cacertfile={ca.file('ca.crt')}"
        v.fill("a")
        v.api.publish(v.name, "amq.default", "a", body)
        for source, error in (uri, "not trusted"), (trusted + "&server_name_indication=other", "mismatch"):
            v.shovel("s", src_uri=source, src_queue="a", dest_queue="b")
            v.reports(error)
        v.shovel("s", src_uri=[uri, trusted], src_queue="a", dest_uri=uri + "?verify=verify_none", dest_queue="b")
        v.holds("b", 1)
        assert v.take("b")[0]["payload"] == body


@test("long")
def a_client_certificate_logs_in():
    with Authority("127.0.0.1") as ca, started(secure_node(ca, "--tls.client_certificates=required")) as node:
        v = vhost_of(node)
        v.fill("a", 1)
        ca.sign("ada", "/CN=ada", 1, "extendedKeyUsage=clientAuth")
        files = f"cacertfile={ca.file('ca.crt')}&certfile={ca.file('ada.crt')}&keyfile={ca.file('ada.key')}"
        uri = f"amqps://127.0.0.1:{node.ports['amqp_tls']}/{v.name}?{files}&auth_mechanism=external"
        v.shovel("s", src_uri=uri, src_queue="a", dest_queue="b")
        v.reports('"forwarded": 1,')


@test("long")
def a_silent_or_deleted_source_is_reported():
    with started() as node, started() as remote:
        v, source, local = vhost_of(node), vhost_of(remote), vhost_of(node)
        source.fill("a", 1)
        v.shovel("s", src_uri=source.uri + "?heartbeat=1", src_queue="a", dest_queue="b")
        v.reports('"forwarded": 1,')
        remote.signal(signal.SIGSTOP)
        v.reports("missed its heartbeats")
        remote.signal(signal.SIGCONT)
        publish(source.c, [1], key="a")
        soon(lambda: 1 in numbers(v.take("b")))
        local.fill("a", 5)
        v.shovel("s", src_uri=local.local, src_queue="a", dest_queue="b")
        v.reports('"forwarded": 5,')
        v.api("DELETE", f"/vhosts/{local.name}")
        v.reports('"terminated"')


# ---- clusters ----

A_TO_B = dashed(src_uri="amqp://", src_queue="a", dest_uri="amqp://", dest_queue="b", reconnect_delay=1)


def receive_all(node, queue, total):
    c, missing = amqp(node), set(range(total))
    c.sock.settimeout(90)
    c.consume(queue, no_ack=True)
    while missing:
        missing.discard(int(c.delivery()[2]))


FROM_EXCHANGE = A_TO_B | dashed(src_queue=None, src_exchange="amq.direct")


@test("long", "faults", cases={f"{kind}_survive_their_node": (kind,) for kind in ("shovels", "federation-links")})
@test("long", "faults", cases={"an_exchange_shovel_survives_its_node": ("shovels", FROM_EXCHANGE)})
def the_node_fails(kind, shovel=A_TO_B):
    """The destination is full, so the node dies with unconfirmed messages."""
    with formed() as cluster:
        api, c = visitor(cluster.nodes[1], "rig", "rig"), amqp(cluster.nodes[1])
        c.declare("b", arguments=table(x_max_length=100, x_overflow="reject-publish"))
        if kind == "shovels":
            c.declare("a")
            bind(c, "a", "amq.direct")
            api("PUT", "/parameters/shovel/%2F/s", {"value": shovel})
        else:
            bind(c, "b", "amq.fanout")
            upstream = dashed(uri="amqp://", exchange="amq.direct", reconnect_delay=1)
            api("PUT", "/parameters/federation-upstream/%2F/u", {"value": upstream})
            api("PUT", "/policies/%2F/p", {"pattern": "fanout", "definition": {"federation-upstream": "u"}})
        soon(lambda: api.get("/" + kind)[0]["state" if kind == "shovels" else "status"] == "running")
        assert publish(c, range(400), "amq.direct") == 0
        soon(lambda: api.get("/" + kind)[0]["blocked_status"] == "blocked")
        name = api.get("/" + kind)[0]["node"]
        next(n for n in cluster.living() if name == "gomsg@" + n.name).kill()
        survivor = cluster.living()[0]
        soon(lambda: visitor(survivor, "rig", "rig").get("/" + kind)[0]["pending"] > 0)
        receive_all(survivor, "b", 400)


@test("long", "faults", cases={f"a_count_of_{n}_survives": (n,) for n in (30, "queue-length")})
def a_count_survives_its_node(limit):
    with started() as remote, formed() as cluster:
        v, api, received = vhost_of(remote), visitor(cluster.nodes[1], "rig", "rig"), []
        v.fill("a", 30)
        v.fill("b", x_max_length=20, x_overflow="reject-publish")
        value = A_TO_B | dashed(src_uri=v.uri, dest_uri=v.uri, src_delete_after=limit, src_prefetch_count=5)
        api("PUT", "/parameters/shovel/%2F/s", {"value": value})
        v.holds("a", 5)
        publish(v.c, range(30, 80), key="a")
        name = api.get("/shovels")[0]["node"]
        next(n for n in cluster.living() if name == "gomsg@" + n.name).kill()
        api = visitor(cluster.living()[0], "rig", "rig")
        soon(lambda: api.get("/shovels")[0]["pending"] > 0)
        soon(lambda: received.extend(v.take("b")) or api.get("/parameters/shovel") == [])
        assert sorted(numbers(received + v.take("b"))) == list(range(30))
        v.holds("a", 50)


@test("long", "faults")
def a_queue_link_follows_its_leader():
    with started() as remote, formed() as cluster:
        v, (queue, leader, others) = vhost_of(remote), roles(cluster)
        api, c = visitor(others[0], "rig", "rig"), amqp(others[0])
        v.fill(queue, 1)
        c.declare(queue)
        api("PUT", "/parameters/federation-upstream/%2F/u", {"value": dashed(uri=v.uri, reconnect_delay=1)})
        api("PUT", "/policies/%2F/p", {"pattern": f"^{queue}$", "definition": {"federation-upstream": "u"}})
        c.consume(queue, no_ack=True)
        assert int(c.delivery()[2]) == 0 and api.get("/federation-links")[0]["node"] == "gomsg@" + leader.name
        leader.kill()
        publish(v.c, [1], key=queue)
        soon(lambda: int(c.delivery()[2]) == 1)


@test("long", "faults")
def a_standby_waits_for_its_promotion():
    with started() as remote, regions(1, 1) as (a, b):
        v = vhost_of(remote)
        v.fill("a", 1)
        shovel = {"vhost": "/", "component": "shovel", "name": "s", "value": A_TO_B | {"src-uri": v.uri}}
        a.gomsg("definitions", "import", json.dumps({"parameters": [shovel]}))
        soon(lambda: a.gomsg("shovel", "list")[0]["forwarded"] == 1)
        b.link("create", a.address)
        b.catch_up()
        a.kill()
        soon(lambda: v.c.declare("a", passive=True)[2] == 0)
        publish(v.c, [1], key="a")
        assert "standby" in b.gomsg("shovel", "list")[0]["notes"] and count(v.c, "a") == 1
        b.link("promote")
        receive_all(b.members[0], "b", 2)


def run_with_rabbitmq(ports):
    sides = {"gomsg": True, "rabbitmq": False}
    tests = [Test(f"{t.__name__}_in_{side}", between, (t, ports, sides[side])) for t in PAIRS for side in sides]
    run_and_exit([*tests, Test(DURABLE.__name__, between, (DURABLE, ports))])


if __name__ == "__main__":
    for option in sys.argv:
        if option.startswith("--rabbitmq="):
            run_with_rabbitmq([int(port) for port in option.split("=")[1].split(",")])
    run_tests()
