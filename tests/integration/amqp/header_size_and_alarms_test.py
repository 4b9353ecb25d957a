"""AMQP at its limits: headers that outgrow a client's frames, keys of dead letters, alarms of other nodes."""

import signal
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_cluster import amqp, confirmed_to, formed, idle, queue_led_by, roles
from amqp_methods import bind, count, exchange, into, publish, table
from management import Api
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Notified, Resp, Stream, longstr, shortstr


def fields(data, named=True):
    """A table as a dict, an array as a list."""
    found = {}
    while data:
        name, data = (data[1 : 1 + data[0]].decode(), data[1 + data[0] :]) if named else (len(found), data)
        if data[:1] in b"lT":
            found[name], data = struct.unpack(">q", data[1:9])[0], data[9:]
            continue
        end = 5 + struct.unpack(">I", data[1:5])[0]
        found[name] = data[5:end].decode() if data[:1] == b"S" else fields(data[5:end], data[:1] == b"F")
        data = data[end:]
    return found if named else list(found.values())


class Strict(Amqp):
    """Takes no frame above its size, as rabbitmq-c. `headers` are those of the last message."""

    def __init__(self, port, frame_max=4096, **kwargs):
        self.frame_max = frame_max
        super().__init__(port, **kwargs)

    def method(self, channel, klass, method, args=b""):
        if (klass, method) == (10, 31):
            args = args[:2] + struct.pack(">I", self.frame_max) + args[6:]
        super().method(channel, klass, method, args)

    def read_frame(self):
        kind, channel, payload = super().read_frame()
        assert len(payload) + 8 <= self.frame_max, len(payload)
        if kind == 2:
            self.headers = fields(payload[18 : 18 + struct.unpack(">I", payload[14:18])[0]])
        return kind, channel, payload


@test
def what_the_server_adds_gives_way_first():
    with Node().start() as node:
        c = Strict(node.ports["amqp"])
        c.declare("q", arguments=into("q"))
        for size, summaries, time in ((3000, 1, 1), (3850, 0, 1), (3980, 0, 0)):
            assert not publish(c, [size], "", "q", lambda n: table(a="x" * n))
            for _ in range(3):
                c.nack(eventually(lambda: c.get("q"))[0], requeue=False)
            assert int(eventually(lambda: c.get("q", no_ack=True))[3]) == size
            (death,) = c.headers["x-death"]
            assert (death["count"], death["reason"], death["queue"]) == (3, "rejected", "q"), death
            seen = "x-last-death-queue" in c.headers, "time" in death
            assert seen == (summaries, time) and len(c.headers["a"]) == size, (size, seen)


@test("slow")
def a_channel_that_cancels_and_never_acknowledges_is_closed():
    """Each cancelled consumer is remembered for the sake of its message, and a channel has 65,536 places."""
    most, at_once = 65536, 1024
    with Node().start() as node:
        for ask in (Amqp.consume, Amqp.get):
            c, queues = Amqp(node.ports["amqp"]), [ask.__name__ + n for n in "01"]
            for queue in queues:
                c.declare(queue, durable=False)
                c.send(b"".join(c.publish_bytes(queue, f"{queue} {i}".encode()) for i in range(most // 2 + 1)))
            c.qos(1)
            tags = [shortstr(str(i)) for i in range(at_once)]
            asked = (shortstr(queues[i % 2]) + tag + b"\x08" + longstr(b"") for i, tag in enumerate(tags))  # no-wait
            consume = b"".join(c.frame(1, 1, b"\0\x3c\0\x14\0\0" + each) for each in asked)
            for _ in range(most // at_once):
                c.send(consume)
                for _ in tags:
                    c.delivery()
                c.send(b"".join(c.frame(1, 1, b"\0\x3c\0\x1e" + tag + b"\1") for tag in tags))
            try:
                ask(c, queues[0])
                raise AssertionError("it was given one more")
            except AmqpClosed as closed:
                assert closed.code == 406, closed
            other = Amqp(node.ports["amqp"])
            for queue in queues:
                eventually(lambda o=other, q=queue: o.declare(q, passive=True)[1] == most // 2 + 1)
                assert other.get(queue)[1:] == (True, most // 2, f"{queue} 0".encode())


@test
def what_the_publisher_wrote_is_never_cut():
    sent = {"trace": "\u20ac" * 40_000, "id": "7"}
    with Node().start() as node:
        large, small = Strict(node.ports["amqp"], 131072), Strict(node.ports["amqp"])
        large.declare("q")
        large.declare("dies", arguments=into("q", x_message_ttl=0))
        assert not publish(large, [1], "", "dies", lambda _: table(**sent))
        small.frame_max = 1 << 20  # it asked for 4 KiB, and is lenient
        assert eventually(lambda: small.get("q", no_ack=True))
        assert small.headers.items() >= sent.items() and "x-last-death-queue" in small.headers

        assert not publish(large, [2], "", "q", lambda _: table(**{"x-last-death-note": "y" * 5000}))
        assert small.get("q", no_ack=True) and "x-last-death-note" in small.headers

        assert not publish(large, [3], "", "dies", lambda _: table(a="x" * 130_950))
        (whole,) = eventually(lambda: Api(node.ports["http"], "guest", "guest").take("%2F", "q"))
        assert len(whole["properties"]["headers"]["a"]) == 130_950 and "x-last-death-queue" in str(whole)


@test
def the_key_of_dead_letters_needs_the_topic_permission():
    with Node().start() as node:
        admin(node, "user", "add", "u", "secret")
        exchange(Amqp(node.ports["amqp"]), "direct", "direct")
        for name in ("amq.topic", "later", "direct"):
            admin(node, "permission", "set-topic", "u", "/", name, "^mine$", ".*")

        def declare(name, key):
            arguments = table(x_dead_letter_exchange=name, x_dead_letter_routing_key=key)
            try:
                Amqp(node.ports["amqp"], user="u", password="secret").declare(name[4:] + key, arguments=arguments)
            except AmqpClosed as e:
                return str(e)
            return None

        for name in ("amq.topic", "later"):
            assert f"403 ACCESS_REFUSED - write access to topic 'other' in exchange '{name}'" in declare(name, "other")
            assert declare(name, "mine") is None
        assert declare("direct", "other") is None


class Anonymous(Amqp):
    def method(self, channel, klass, method, args=b""):
        if (klass, method) == (10, 11):
            args = longstr(b"") + shortstr("ANONYMOUS") + longstr(b"") + shortstr("en_US")
        super().method(channel, klass, method, args)


@test
def anonymous_is_guest_until_that_has_another_password():
    with Node().start() as node:
        assert b" ANONYMOUS" in Notified(node.ports["amqp"]).server_properties
        c = Anonymous(node.ports["amqp"])
        c.declare("q")
        seen = Api(node.ports["http"], "guest", "guest").get("/connections?columns=user,auth_mechanism")
        assert {"user": "guest", "auth_mechanism": "ANONYMOUS"} in seen, seen
        admin(node, "user", "password", "guest", "another")
        try:
            Anonymous(node.ports["amqp"])
        except (EOFError, ConnectionError):
            return
        raise AssertionError("it was let in")


@test("slow")
def the_alarm_of_a_queues_leader_blocks_publishers_on_other_nodes():
    with formed(amqp_non_durable_queues="memory") as cluster:
        q, leader, (gateway, _) = roles(cluster)
        login = {"host": gateway.host, "user": "rig", "password": "rig"}
        c = Notified(gateway.ports["amqp"], **login)
        c.declare(q, durable=False, arguments=into(q))
        assert not publish(c, [1], "", q, lambda _: table(a="x" * 3850))
        strict = Strict(gateway.ports["amqp"], **login)  # a letter is fitted when it is forwarded, too
        strict.nack(strict.get(q)[0], requeue=False)
        assert eventually(lambda: strict.get(q)) and "x-death" in strict.headers
        for limit, told in ((1, (10, 60, shortstr("low on memory"))), (0, (10, 61, b""))):
            cluster.write_config(**{"node.memory_limit": limit})
            leader.signal(signal.SIGHUP)
            assert c.expect(*told[:2]) == told[2]
            c.publish(q, b"m")
            c.sent += 1
            assert limit == 0 or (idle(c, 0.5) and count(strict, q) == 0)
        assert not confirmed_to(c, c.sent) and count(strict, q) == 2


@test
def a_full_disk_blocks_publishers():
    with Node().start() as node:
        Amqp(node.ports["amqp"]).declare("q")
        node.stop()
        node.args.append("--log.disk_reserve=%d" % (1 << 55))
        node.start()
        c = Notified(node.ports["amqp"])
        c.confirm_select()
        c.publish("q", b"m")
        assert c.expect(10, 60) == shortstr("low on disk")


def closing_text(call):
    try:
        call()
    except AmqpClosed as e:
        return str(e)
    return None


@test
def a_client_beyond_the_nodes_limit_is_told():
    with Node("--amqp.max_connections=2") as node:
        port, check = node.start().ports["amqp"], "/health/checks/below-node-connection-limit"
        api, first, second = Api(node.ports["http"], "guest", "guest"), Amqp(port), Amqp(port)
        text = closing_text(lambda: Amqp(port))
        assert text == "530 NOT_ALLOWED - connection refused: node connection limit (2) is reached", text
        assert api.get(check, 503)["connections"] == 2
        assert b"amqp.max_connections" in Resp(node.control).call("GOMSG", "why")
        api.get("/aliveness-test/%2F")  # needs no place
        second.close()
        eventually(lambda: api.ask("GET", check) == (200, {"status": "ok", "limit": 2, "connections": 1}))
        third, silent = Amqp(port), [Stream(port) for _ in range(32)]
        eventually(lambda: is_turned_away(port, silent))
        first.sync()
        third.sync()


def is_turned_away(port, kept):
    kept.append(Stream(port))
    try:
        kept[-1].send(b"AMQP\0\0\x09\x01")
        kept[-1].fill()
    except (EOFError, ConnectionError):
        return True
    assert len(kept) < 40
    return False


@test
def an_expiration_may_have_a_sign_and_zeros():
    def send(c, text, source=""):
        c.method(1, 60, 40, b"\0\0" + shortstr(source) + shortstr("q") + b"\0")
        c.send(c.frame(2, 1, struct.pack(">HHQH", 60, 0, 0, 0x2100) + longstr(table(x_delay=1)) + shortstr(text)))
        c.sync()

    with Node() as node:
        c = Amqp(node.start().ports["amqp"])
        c.declare("dead")
        c.declare("q", arguments=into("dead"))
        exchange(c, "later", "x-delayed-message", table(x_delayed_type="fanout"))  # reads it a second time
        bind(c, "q", "later")
        for text in ("+900000", "0" * 200 + "900000", "315360000000", "+5", "0" * 200 + "5", "-0"):
            send(c, text)
            send(c, text, "later")
        eventually(lambda: (count(c, "q"), count(c, "dead")) == (6, 6))
        for text, why in (
            ("+", "no_integer"),
            ("+-1", "no_integer"),
            ("-010", "{value_negative,-10}"),
            ("+0315360000001", "{value_too_large,315360000001}"),
            ("9" * 30, "{value_too_large," + "9" * 30 + "}"),
        ):
            assert closing_text(lambda text=text: send(c, text)).endswith(f"'{text}': {why}")
            c.open_channel(1)


@test
def consumers_that_lose_access_are_cancelled_and_can_still_settle():
    told = shortstr("capabilities") + b"F" + longstr(shortstr("consumer_cancel_notify") + b"t\1")
    with formed() as cluster:
        far, _, (node, _) = roles(cluster)
        near, root = queue_led_by(cluster, node), amqp(node)
        node.ctl("user", "add", "ada", "s3cret")
        c, probe = (Amqp(node.ports["amqp"], "ada", "s3cret", properties=told, host=node.host) for _ in range(2))
        for queue in (far, near, "kept", "empty"):
            c.declare(queue)
        c.declare("stream", arguments=table(x_queue_type="stream"))
        c.qos(5)
        lost = {shortstr(c.consume(queue)) + b"\1" for queue in (far, near, "stream")}
        c.consume("kept")
        for queue in (far, near):
            root.publish(queue, b"before")
            assert c.delivery()[2] == b"before"
        node.ctl("permission", "set", "ada", "/", ".*", ".*", "^kept$")
        eventually(lambda: closing_text(lambda: probe.get("empty")))
        assert {c.expect(60, 30) for _ in lost} == lost
        c.method(0, 10, 70, longstr("s3cret") + shortstr(""))
        c.expect(10, 71)
        c.ack(2, multiple=True)
        eventually(lambda: all(root.declare(queue)[1:] == (0, 0) for queue in (far, near)))
        for queue in (far, near, "stream", "kept"):
            root.publish(queue, queue.encode())
        assert c.delivery()[2] == b"kept"
        eventually(lambda: count(root, far) == count(root, near) == 1)


if __name__ == "__main__":
    run_tests()
