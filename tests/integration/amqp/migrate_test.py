#!/usr/bin/env python3
"""gomsgctl import rabbitmq and export rabbitmq. The peer is a second gomsgd; with --real, Debian's
rabbitmq-server. --long adds kills at random in a cluster."""

import contextlib
import glob
import os
import random
import shutil
import signal
import site
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import confirmed_to, formed, move_leader
from local_cluster import partition_of_queue
from management import Api
from migration import Move, Relay
from node import UNREACHABLE, Node, eventually, free_port
from runner import LONG, Skip, run_tests, test
from tls_nodes import Authority, secure_node
from wire import Amqp, longstr, shortstr

REAL = "--real" in sys.argv
SMALL = "--node.threads=1", "--cluster.total_partitions=2"
PUBLISH, ACK = struct.pack(">HHH", 60, 40, 0), struct.pack(">IHH", 13, 60, 80)
ALL = {"configure": ".*", "write": ".*", "read": ".*"}
STREAM = {"x-queue-type": "stream"}


class Rabbit:
    """rabbitmq-server with its management plugin, and the administrator `boss`."""

    def __init__(self) -> None:
        self.root = tempfile.mkdtemp(prefix="gomsg-it-rabbit-")
        self.ports = {name: free_port() for name in ("amqp", "http", "dist", "epmd")}
        with open(self.root + "/rabbitmq.conf", "w") as f:
            f.write(
                "listeners.tcp.1 = 127.0.0.1:%(amqp)d\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %(http)d\n"
                "default_user = boss\ndefault_pass = word\ndisk_free_limit.absolute = 50MB\n" % self.ports
            )
        with open(self.root + "/plugins", "w") as f:
            f.write("[rabbitmq_management].")
        self.epmd = subprocess.Popen(["epmd", "-address", "127.0.0.1", "-port", str(self.ports["epmd"])])
        env = {
            "HOME": self.root,
            "ERL_EPMD_PORT": str(self.ports["epmd"]),
            "RABBITMQ_NODENAME": "moving@localhost",
            "RABBITMQ_CONFIG_FILE": self.root + "/rabbitmq",
            "RABBITMQ_CONF_ENV_FILE": "/dev/null",
            "RABBITMQ_MNESIA_BASE": self.root + "/data",
            "RABBITMQ_LOG_BASE": self.root + "/log",
            "RABBITMQ_DIST_PORT": str(self.ports["dist"]),
            "RABBITMQ_ENABLED_PLUGINS_FILE": self.root + "/plugins",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 1 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}",
        }
        self.process = subprocess.Popen(
            ["/usr/lib/rabbitmq/bin/rabbitmq-server"],
            env=dict(os.environ, **env),
            stdout=subprocess.DEVNULL,
            start_new_session=True,
        )

    def stop(self) -> None:
        os.killpg(self.process.pid, signal.SIGKILL)
        self.epmd.kill()
        shutil.rmtree(self.root, ignore_errors=True)


rabbit: Rabbit | None = None


def api(server: Any) -> Any:
    return Api(server.ports["http"], "boss", "word", getattr(server, "host", "127.0.0.1"))


def client(server: Any, vhost: str = "shop") -> Any:
    return Amqp(server.ports["amqp"], "boss", "word", vhost, host=getattr(server, "host", "127.0.0.1"), timeout=60)


def with_boss(node: Any) -> Any:
    Move(node, "user", "add", "boss", "word", "administrator").end()
    return node


@contextlib.contextmanager
def peer_server() -> Iterator[Any]:
    if rabbit is None:
        with Node(*SMALL).start() as node:
            yield with_boss(node)
        return
    eventually(lambda: api(rabbit).get("/overview") and client(rabbit, "/"), 300, 1, retry=UNREACHABLE)
    api(rabbit).ask("DELETE", "/vhosts/shop")
    yield rabbit


def define(server: Any, queues: dict[str, Any], **more: Any) -> None:
    rows = [
        {"vhost": "shop", "name": n, "durable": True, "auto_delete": n == "brief", "arguments": a}
        for n, a in queues.items()
    ]
    rights = [{"user": "boss", "vhost": "shop", **ALL}]
    api(server)("POST", "/definitions", {"vhosts": [{"name": "shop"}], "permissions": rights, "queues": rows, **more})


def send(server: Any, queue: str, bodies: list[bytes]) -> None:
    c = client(server)
    c.confirm_select()
    c.send(b"".join(c.publish_bytes(queue, body) for body in bodies))
    assert confirmed_to(c, len(bodies)) == []


def numbered(count: int, first: int = 0) -> list[bytes]:
    return [b"%d" % i for i in range(first, first + count)]


def depth(server: Any, queue: str) -> int:
    return int(client(server).declare(queue, passive=True)[1])


def drain(server: Any, queue: str) -> list[bytes]:
    c = client(server)
    count = c.declare(queue, passive=True)[1]
    c.consume(queue, no_ack=True)
    return [c.delivery()[2] for _ in range(count)]


def stream(server: Any, queue: str) -> list[bytes]:
    """Up to an end that is appended here."""
    end = os.urandom(8)
    send(server, queue, [end])
    c = client(server)
    c.qos(60000)
    first = longstr(shortstr("x-stream-offset") + b"S" + longstr("first"))
    c.method(1, 60, 20, b"\0\0" + shortstr(queue) + shortstr("") + b"\0" + first)
    return list(iter(lambda: c.delivery()[2], end))


def move(node: Any, verb: str, peer: Any, *more: Any, address: str = "") -> Move:
    where = address or "127.0.0.1:%d" % peer.ports["amqp"], "--management", "127.0.0.1:%d" % peer.ports["http"]
    logins = "--peer-user", "boss", "-u", "boss"
    return Move(node, verb, "rabbitmq", *where, *logins, *more, GOMSG_PEER_PASSWORD="word", GOMSG_PASSWORD="word")


def by_queue(rows: Any) -> dict[str, Any]:
    return {row["queue"]: row for row in rows}


@test("slow", "long-form")
def all_moves_in_and_out_again() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        kinds = {"orders": {}, "copy": {}, "brief": {}, "log": STREAM, "safe": {"x-queue-type": "quorum"}}
        binding = {"source": "events", "destination": "orders", "destination_type": "queue", "routing_key": "order.#"}
        define(
            peer,
            kinds,
            users=[{"name": "ada", "password": "hers", "tags": "management"}],
            policies=[{"vhost": "shop", "name": "p", "pattern": "^x", "definition": {"max-length": 9}}],
            exchanges=[{"vhost": "shop", "name": "events", "type": "topic", "durable": True, "arguments": {}}],
            bindings=[{"vhost": "shop", "arguments": {}, **binding}],
        )
        properties = {"message_id": "m", "priority": 3, "timestamp": 7, "delivery_mode": 2}
        headers = {"CC": ["copy"], "n": 1}
        assert api(peer).publish("shop", "events", "order.new", "first", headers=headers, **properties)
        bodies = [*numbered(1500 if LONG or REAL else 100), b"", b"x" * 100000]
        for queue in ("brief", "log", "safe"):
            send(peer, queue, bodies)
        with move(node, "import", peer, "--verify") as moving:
            moving.wait_for("the backlog is migrated")
            send(peer, "orders", numbered(3))
            eventually(lambda: depth(node, "orders") == 4)
            define(peer, {"late": {}})
            send(peer, "late", [b"late"])
            rows = by_queue(moving.cut_over())
        assert {q: r["moved"] for q, r in rows.items()} == {
            "orders": 4,
            "late": 1,
            **dict.fromkeys(("brief", "log", "safe"), len(bodies)),
        }
        assert all(r["source_checksum"] == r["target_checksum"] != "0" * 16 for r in rows.values()), rows
        assert [depth(peer, q) for q in ("orders", "brief", "safe")] == [0, 0, 0] and depth(node, "copy") == 0
        assert Api(node.ports["http"], "ada", "hers").get("/whoami") and api(node).get("/policies/shop/p")
        assert not [x for x in api(node).get("/exchanges") if x["name"].startswith("gomsg.")]
        assert api(node).publish("shop", "events", "order.paid", "last")
        send(node, "log", [b"new"])
        define(node, {"ours": {}})
        send(node, "ours", [b"ours"])
        move(node, "export", peer, "--once", "--verify").end()
        first = api(peer).take("shop", "orders", count=1)[0]
        got = first["properties"].pop("headers")
        assert (first["payload"], first["routing_key"], first["properties"]) == ("first", "order.new", properties), (
            first
        )
        assert got.pop("x-deduplication-header") and got == {**headers, "x-moved-from-exchange": "events"}, got
        assert drain(peer, "orders") == [*numbered(3), b"last"] and drain(peer, "ours") == [b"ours"]
        got = {"safe": drain(peer, "safe"), "brief": drain(peer, "brief"), "log": stream(peer, "log")}
        shown = {queue: (len(them), [body[:5] for body in them[:40]]) for queue, them in got.items()}
        assert got == {"safe": bodies, "brief": bodies, "log": [*bodies, b"new"]}, shown


@test("slow")
def kills_at_each_step_lose_and_repeat_nothing() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        source, target = Relay(peer.ports["amqp"]), Relay(node.ports["amqp"])

        def drain_after(moving: Move) -> list[bytes]:
            assert by_queue(moving.cut_over())["work"]["maybe_twice"] == 0
            assert not [x for x in api(peer).get("/exchanges") if x["name"].startswith("gomsg.")]
            return drain(node, "work")

        steps = [(target, PUBLISH, True), (target, ACK, False), (source, ACK, True)]
        for queue, arguments in ("work", {"x-queue-type": "quorum"}), ("log", STREAM):
            define(peer, {queue: arguments})
            send(peer, queue, numbered(900))
            for relay, pattern, upwards in steps:
                relay.set_trap(pattern, upwards, 1 if pattern == ACK and REAL else 0)
                with move(node, "import", peer, "--address", target.address, address=source.address):
                    relay.wait()
            with move(node, "import", peer, "--address", target.address, address=source.address) as moving:
                eventually(lambda queue=queue: depth(node, queue) >= 900, 60)
                if queue == "work":
                    assert drain_after(moving) == numbered(900)
        # The servers die under a move that lives on.
        send(peer, "work", numbered(900, 900))
        target.set_trap(ACK, False)
        source.set_trap(ACK, True, 2)
        with move(node, "import", peer, "--address", target.address, address=source.address) as moving:
            target.wait()
            node.restart()
            source.wait()
            source.cut() if REAL else peer.restart()
            moving.wait_for("the backlog is migrated")
            assert drain_after(moving) == numbered(900, 900)
        assert stream(node, "log") == numbered(900)


@test
def equal_messages_are_rather_repeated_than_lost() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        define(peer, {"ticks": {}})
        bodies = [*numbered(8), b"0", *numbered(31, 8)]  # the second flight begins like the first
        send(peer, "ticks", bodies)
        c = client(peer)
        c.consume("ticks")
        [c.delivery() for _ in range(40)]  # so that all come as redelivered
        c.sock.close()
        eventually(lambda: client(peer).declare("ticks", passive=True)[1:] == (40, 0))
        source = Relay(peer.ports["amqp"])
        source.set_trap(struct.pack(">HH", 50, 11) + shortstr("ticks") + struct.pack(">I", 32), False)
        with move(node, "import", peer, address=source.address):
            source.wait()  # the first flight is acknowledged, and gomsgctl does not learn it
        row = move(node, "import", peer, "--once", address=source.address).end()[0]
        assert drain(node, "ticks") == bodies and row["maybe_twice"] == 8, row


@test
def repeats_behind_higher_priorities_are_counted() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        define(peer, {"work": {"x-max-priority": 5}})
        send(peer, "work", numbered(2))
        target = Relay(node.ports["amqp"])
        target.set_trap(ACK, False)
        with move(node, "import", peer, "--address", target.address):
            target.wait()
        for body in "ab":
            api(peer).publish("shop", "amq.default", "work", body, priority=5)
        row = move(node, "import", peer, "--once").end()[0]
        got = drain(node, "work")
        assert set(got) == {b"a", b"b", b"0", b"1"} and len(got) - 4 <= row["maybe_twice"], (got, row)


@test
def limits_of_the_target_drop_nothing() -> None:
    def policy(name: str, pattern: str, priority: int, definition: Any) -> Any:
        return {"vhost": "shop", "name": name, "pattern": pattern, "priority": priority, "definition": definition}

    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        bodies = [*numbered(10), b"x" * 20, *numbered(9, 10)]
        queues = "bytes", "ruled", "ruled-not", "capped"
        define(peer, dict.fromkeys((*queues, "foreign"), {}))
        cap = {"pattern": "^cap", "priority": 0, "apply-to": "queues", "definition": {"max-length": 3}}
        define(
            node,
            dict.fromkeys(("bytes", "foreign"), {"x-max-length-bytes": 25}),
            policies=[policy("a", "^ruled", 0, {"max-length": 5}), policy("b", "-not$", 1, {"max-length": 99})],
            parameters=[{"vhost": "shop", "component": "operator_policy", "name": "c", "value": cap}],
        )
        for queue in *queues, "foreign":
            send(peer, queue, bodies)
        send(node, "foreign", [b"y" * 25])  # larger than the move can guess
        rows = by_queue(move(node, "import", peer, "--once").end(1))
        for queue in queues:
            assert drain(node, queue) + drain(peer, queue) == bodies, rows
        assert [rows[queue]["moved"] for queue in queues] == [10, 5, 20, 3], rows
        assert "may be full" in rows["foreign"]["note"] and rows["foreign"]["moved"] == 0, rows
        assert drain(node, "foreign") == [b"y" * 25] and drain(peer, "foreign") == bodies


@test
def a_task_of_celery_can_be_retried() -> None:
    """A retry goes to the exchange and the key of the delivery, with its headers."""
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        binding = {"source": "amq.topic", "destination": "tasks", "destination_type": "queue", "routing_key": "#"}
        define(peer, {"tasks": {}}, bindings=[{"vhost": "shop", "arguments": {}, **binding}])
        for exchange, key in ("amq.default", "tasks"), ("amq.topic", "mail.send"):
            assert api(peer).publish("shop", exchange, key, "[]", headers={"lang": "py", "task": "t", "id": key})
        move(node, "import", peer, "--once", "--verify").end()
        for m in api(node).take("shop", "tasks"):
            assert api(node).publish("shop", m["exchange"] or "amq.default", m["routing_key"], "[]", **m["properties"])
        assert depth(node, "tasks") == 2


@test("long")
def a_quorum_queue_moves_at_once() -> None:
    """For --real: RabbitMQ still counts the consumer of the last flight."""
    if not REAL:
        raise Skip("needs --real")
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        define(peer, {"safe": {"x-queue-type": "quorum"}})
        send(peer, "safe", numbered(5000))
        assert move(node, "import", peer, "--once").end()[0]["at_target"] == 5000


@test
def what_is_held_or_has_vanished_fails_the_cut_over() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        define(peer, {"held": {}, "fleeting": {}, "shy": {"x-queue-type": "quorum"}})
        send(peer, "shy", [b"there"])
        source = Relay(peer.ports["amqp"])  # as a quorum queue of RabbitMQ answers after a restart
        source.swap = b"\3shy\0\0\0\1", b"\3shy\0\0\0\0"
        define(node, {"fleeting": {"x-message-ttl": 0}})
        send(peer, "fleeting", [b"gone"])
        c = client(peer)
        send(peer, "held", [b"unacknowledged"])
        c.consume("held")
        c.delivery()
        rows = by_queue(move(node, "import", peer, "--once", address=source.address).end(1))
        assert rows["shy"]["left"] == 1 and drain(peer, "shy") == [b"there"], rows
        assert "consumers" in rows["held"]["note"] and "fewer" in rows["fleeting"]["note"], rows


@test
def what_cannot_move_stays_and_is_named() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        refusing = {"x-max-length-bytes": 5, "x-overflow": "reject-publish"}
        define(peer, {"busy": {"x-single-active-consumer": True}, "short": {}, "small": {}})
        define(node, {"short": {"x-max-length": 4}, "small": refusing})
        for queue in "busy", "short", "small":
            send(peer, queue, numbered(10))
        c = client(peer)
        c.declare("mine", durable=False, exclusive=True)
        c.qos(1)
        c.consume("busy")
        c.delivery()
        rows = by_queue(move(node, "import", peer, "--once").end(1))
        assert set(rows) == {"busy", "short", "small"} and rows["busy"]["moved"] == 0, rows
        assert (
            "consumers" in rows["busy"]["note"]
            and "full" in rows["short"]["note"]
            and "refuses" in rows["small"]["note"]
        )
        for queue in "short", "small":
            eventually(lambda queue=queue: depth(peer, queue) == 10 - rows[queue]["moved"])
            assert drain(node, queue) + drain(peer, queue) == numbered(10)
        with move(node, "import", peer) as moving:
            moving.wait_for("it has consumers")
            again = move(node, "import", peer, "--once", "--journal", "other", "--timeout", "300ms")
            assert again.end(3) is None and "giving up" in again.said()
            c.sock.close()
            eventually(lambda: depth(node, "busy") == 10)
            moving.cut_over(0)
        assert drain(node, "busy") == numbered(10)


@test("long")
def a_stream_that_is_still_written_fails_the_cut_over() -> None:
    with peer_server() as peer, Node(*SMALL).start() as node:
        with_boss(node)
        define(peer, {"log": STREAM})
        c = client(peer)
        c.publish("log", b"first")
        with move(node, "import", peer, "--once") as moving:
            while moving.process.poll() is None:
                c.publish("log", b"more")
                time.sleep(0.005)
            assert "still arriving" in moving.end(1)[0]["note"]


@test
def logins_tls_and_strange_answers() -> None:
    with Authority("127.0.0.1") as ca, secure_node(ca).start() as peer, Node(*SMALL).start() as node:
        with_boss(peer), with_boss(node)
        define(peer, {"q": {}})
        send(peer, "q", [b"secret"])
        plain = "127.0.0.1:%d" % peer.ports["amqp"], "--management", "127.0.0.1:%d" % peer.ports["http"]
        wrong = Move(node, "import", "rabbitmq", *plain, "--peer-user", "boss", GOMSG_PEER_PASSWORD="no")
        assert wrong.end(1) is None and "401" in wrong.said()
        secured = "--management", "127.0.0.1:%d" % peer.ports["http_tls"], "--peer-cacert", ca.file("ca.crt")
        move(
            node, "import", peer, "--once", "--rate", "1m", *secured, address="127.0.0.1:%d" % peer.ports["amqp_tls"]
        ).end()
        assert drain(node, "q") == [b"secret"] and not glob.glob(node.root + "/*.journal")
        with Authority("127.0.0.1") as other:
            for api, authority, text in (
                (secured[1], other, "certificate is not trusted"),
                ("127.1:%d" % peer.ports["http_tls"], ca, "not trusted: hostname mismatch"),
                (plain[2], ca, "is that a TLS port?"),
            ):
                refused = move(node, "import", peer, "--management", api, "--peer-cacert", authority.file("ca.crt"))
                assert refused.end(3) is None and text in refused.said(), refused.said()
        for answer in b"\1\0\0\xff\xff\xff\xff", b"\1\0\0\0\0\0\2ab\xce", b"HTTP/1.1 400 \x1b[2J\r\n\r\n":
            with socket.create_server(("127.0.0.1", 0)) as listener:
                address = "127.0.0.1:%d" % listener.getsockname()[1]
                with move(node, "import", peer, "--once", address=address) as moving, listener.accept()[0] as s:
                    s.sendall(answer)
                    assert "frame" in moving.end(1)[0]["note"]


@test
def management_api_failures_are_reported() -> None:
    chunked = b'Transfer-Encoding: chunked\r\n\r\n5\r\n{"rea\r\na\r\nson":"no"}\r\n0\r\n\r\n'
    with Node(*SMALL).start() as node, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        address = "127.0.0.1:%d" % listener.getsockname()[1]
        for answer, code, text in (
            (b"HTTP/1.1 403 Forbidden\r\n" + chunked, 1, "returned 403: no\n"),
            (b"HTTP/1.1 302 Found\r\nLocation: /other\r\n\r\n", 1, "returned 302"),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{", 3, "incomplete definitions"),
            (b"-ERR unknown command\r\n", 3, "the answer is not HTTP"),
            (b"", 3, "closed the connection"),
            (None, 3, "no answer within 2 s"),
        ):
            words = (
                "import",
                "rabbitmq",
                address,
                "--management",
                address,
                "--timeout",
                "2s" if answer is None else "60s",
            )
            with Move(node, *words, http_proxy=address, no_proxy="") as moving, listener.accept()[0] as s:
                assert s.recv(4096).startswith(b"GET /api/definitions HTTP/1.1\r\nHost: " + address.encode())
                if answer is not None:
                    s.sendall(answer)
                    s.close()
                assert moving.end(code) is None and text in moving.said(), moving.said()


@test("slow", "long-form", "faults")
def a_cluster_takes_and_gives_each_message_once() -> None:
    count, chance = (20000 if LONG else 600), random.Random()
    with peer_server() as peer, formed() as cluster:
        door = with_boss(cluster.nodes[1])
        queue = "work"
        # The rig finds leaders by a queue of the vhost /.
        beside = next(q for q in map(str, range(9999)) if partition_of_queue(q) == partition_of_queue(queue, "shop"))
        define(peer, {queue: {}})
        define(door, {queue: {}})
        send(peer, queue, numbered(count))
        relay = Relay(door.ports["amqp"], door.host)
        relay.set_trap(ACK, False, 1)
        with move(door, "import", peer, "--address", relay.address, "--rate", "8k" if LONG else "1m") as moving:
            relay.wait()
            leader = cluster.leader_of_queue(beside)
            leader.kill()
            relay.cut()
            leader.start().wait_ready()
            while LONG and depth(peer, queue) > 0:
                time.sleep(chance.random() * 2)
                victim = chance.choice(cluster.living())
                victim.kill()
                victim.start().wait_ready()
                cluster.wait_healthy(60)
            moving.wait_for("the backlog is migrated")
            cluster.wait_healthy(60)
            assert by_queue(moving.cut_over())[queue]["at_target"] == count
        with move(door, "export", peer, "--once", "--rate", "100k" if LONG else "20k") as moving:
            eventually(lambda: depth(peer, queue) > 0, retry=UNREACHABLE)
            move_leader(cluster, beside, next(n for n in cluster.living() if n is not cluster.leader_of_queue(beside)))
            moving.end()
        assert drain(peer, queue) == numbered(count)


@contextlib.contextmanager
def real_rabbitmq():
    global rabbit
    rabbit = Rabbit()
    try:
        yield
    finally:
        rabbit.stop()


if __name__ == "__main__":
    run_tests(real_rabbitmq if REAL else None)
