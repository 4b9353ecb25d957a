"""The stored state of feature levels 8 to 13. Directories from level 13 on hold it besides sample_data.py."""

import json
import site
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
import sample_data
from access_clients import Client
from admin_tools import admin
from amqp_methods import into, table
from kafka_admin import SET, TOPIC, alter
from kafka_streams import Member, describe, internal, subtopology
from node import eventually
from redis_mode import await_mode, change_mode
from sample_data import FAR, kafka, redis
from wire import Amqp, Resp

DATABASES = 1, 16, 200  # 16 has a number of its own on disk
RAISED_PARTITIONS = 12
THROTTLED = "leader.replication.throttled.replicas"
STREAMS_TOPOLOGY = [subtopology("0", ["events"], changelogs=[internal("counts")])]
SHOVEL = {"src-uri": "amqp://", "src-queue": "inbox", "dest-uri": "amqp://", "dest-queue": "moved"}


def fill_keys(nodes: list[Any], tag: str) -> None:
    """Each key begins with the hash tag."""
    for command in (
        f"SET {tag}old renamed",
        f"RENAME {tag}old {tag}new",
        f"RPUSH {tag}list a x b x c",
        f"LINSERT {tag}list BEFORE c inserted",
        f"LREM {tag}list 0 x",
        f'JSON.SET {tag}json $ {{"n":1,"list":[1],"gone":true}}',
        f"JSON.NUMINCRBY {tag}json $.n 41",
        f'JSON.ARRAPPEND {tag}json $.list "two"',
        f"JSON.DEL {tag}json $.gone",
        f"BF.RESERVE {tag}bloom 0.0001 4",
        f"BF.MADD {tag}bloom a b c d e f g h i j",  # more than one layer
        f"ZADD {tag}ranks 1.5 one 2 two",
        f"HSET {tag}fields timed 1 lasting 2",
        f"HPEXPIREAT {tag}fields {FAR} FIELDS 1 timed",
        f"XADD {tag}stream 1-1 f v",
        f"XGROUP CREATE {tag}stream g 0",
        f"XREADGROUP GROUP g c STREAMS {tag}stream >",
    ):
        redis(nodes, *command.split())


def check_keys(nodes: list[Any], tag: str) -> None:
    """What fill_keys wrote."""
    for command, reply in (
        (f"MGET {tag}old {tag}new", [None, b"renamed"]),
        (f"LRANGE {tag}list 0 -1", [b"a", b"b", b"inserted", b"c"]),
        (f"JSON.GET {tag}json", b'{"n":42,"list":[1,"two"]}'),
        (f"BF.MEXISTS {tag}bloom a e j absent", [1, 1, 1, 0]),
        (f"BF.CARD {tag}bloom", 10),
        (f"ZRANGE {tag}ranks 0 -1 WITHSCORES", [b"one", b"1.5", b"two", b"2"]),
        (f"HPEXPIRETIME {tag}fields FIELDS 2 timed lasting", [FAR, -1]),
        (f"XPENDING {tag}stream g", [1, b"1-1", b"1-1", [[b"c", b"1"]]]),
    ):
        assert (found := redis(nodes, *command.split())) == reply, (command, found)


def fill_queues(node: Any) -> None:
    """Failed deliveries, a dead letter, a non-durable queue and a shovel."""
    a = Amqp(node.ports["amqp"])
    a.confirm_select()
    for queue in "dead", "inbox", "moved":
        a.declare(queue)
    a.declare("transient", durable=False)
    a.declare("limited", arguments=into("dead", x_queue_type="quorum", x_delivery_limit=1))
    a.declare("quorum", arguments=table(x_queue_type="quorum"))
    for queue, body in ("limited", b"rejected"), ("limited", b"failed once"), ("quorum", b"kept"):
        a.publish(queue, body)
        assert a.confirmed()[0]
    a.nack(a.get("limited")[0], requeue=False)
    eventually(lambda: a.declare("dead", passive=True)[1] == 1)
    fail_delivery(node, b"failed once")
    eventually(lambda: a.declare("limited", passive=True)[1] == 1)
    a.close()
    parameter = {"component": "shovel", "name": "mover", "value": SHOVEL}
    admin(node, "definitions", "import", json.dumps({"parameters": [parameter]}), "/")
    eventually(lambda: admin(node, "shovel", "list")[0]["state"] == "running", 60)


def fail_delivery(node: Any, body: bytes) -> None:
    """Closes the connection that holds the message."""
    a = Amqp(node.ports["amqp"])
    assert a.get("limited")[3] == body
    a.close()


def check_queues(nodes: list[Any]) -> None:
    """A second failed delivery exceeds the limit only if the first was stored."""
    a = Amqp(nodes[0].ports["amqp"])
    assert a.get("quorum", no_ack=True)[3] == b"kept"
    assert a.get("dead", no_ack=True)[3] == b"rejected"
    fail_delivery(nodes[0], b"failed once")
    assert eventually(lambda: a.get("dead", no_ack=True), 60)[3] == b"failed once"
    if len(nodes) > 1:  # replicated
        assert a.declare("transient", passive=True)[1] == 0
    a.publish("inbox", b"shovelled")
    assert eventually(lambda: a.get("moved", no_ack=True), 60)[3] == b"shovelled"
    a.close()


def at_coordinator(nodes: list[Any], ask: Callable[[Client], Any]) -> Any:
    """The first answer that is no redirect. An answer begins with its error code."""
    by_port = {node.ports["kafka"]: node for node in nodes}
    return kafka(nodes, lambda k: ask(Client(by_port[k.sock.getpeername()[1]])), lambda a: a[0])


def fill(nodes: list[Any]) -> None:
    """Call after sample_data.fill. Keys are stored in a snapshot and in the log that follows it."""
    fill_keys(nodes, "{snapshot}")
    for node in nodes:
        admin(node, "snapshot")
    redis(nodes, "ACL", "SETUSER", "eve", "on", ">pw", "~*", "+@read", "db=1,200")
    assert alter(Client(nodes[0]), "events", (THROTTLED, SET, "*"), kind=TOPIC)[0] == 0
    joined = at_coordinator(nodes, lambda k: [Member(k, "m", STREAMS_TOPOLOGY, "app").beat()])
    assert joined == [0]
    fill_queues(nodes[0])
    time.sleep(2)  # no reply waits for the fsync of a failed delivery, which log.fsync_interval causes
    fill_keys(nodes, "{log}")


def check(nodes: list[Any]) -> None:
    """Consumes the messages."""
    check_keys(nodes, "{snapshot}")
    check_keys(nodes, "{log}")
    assert any(b"eve" in rules and b"db=1,200" in rules for rules in redis(nodes, "ACL", "LIST"))
    form = ["i", ["hsbs", ["ssbbb", ["ssb"]]]]
    configs = Client(nodes[0]).ask(32, 1, form, [(bytes([TOPIC]), "events", [THROTTLED])], b"\0")
    assert configs[1][0][4][0][1] == "*", configs
    code, _, members = at_coordinator(nodes, lambda k: describe(k, "app"))
    assert code == 0 and list(members) == ["m"], (code, members)
    check_queues(nodes)


# ---- clusters whose keys are stored differently: (fill, check), after sample_data.fill ----


def primary_of(nodes: list[Any]) -> Resp:
    """A connection to the node that takes writes."""
    clients = [Resp(node.ports["resp"]) for node in nodes]
    return eventually(lambda: [c for c in clients if c.call("ROLE")[0] == b"master"], 60)[0]


def fill_primary(nodes: list[Any]) -> None:
    """Moves the keys to partition 0, and uses more databases."""
    admin(nodes[0], "config", "set", "resp.databases", "256")
    change_mode(nodes, "primary")
    c = primary_of(nodes)
    for db in DATABASES:
        assert c.pipeline([("SELECT", db), ("SET", "db", db)]) == [b"OK", b"OK"]


def check_primary(nodes: list[Any]) -> None:
    """The mode is stored in the topology."""
    await_mode(nodes, "primary")
    c = primary_of(nodes)
    for db in DATABASES:
        assert c.pipeline([("SELECT", db), ("GET", "db")]) == [b"OK", b"%d" % db]
    sample_data.check(sorted(nodes, key=lambda n: n.ports["resp"] != c.sock.getpeername()[1]))


def fill_raised(nodes: list[Any]) -> None:
    """Splits partitions."""
    admin(nodes[0], "config", "set", "cluster.total_partitions", str(RAISED_PARTITIONS))
    done = {"phase": "done", "partitions": RAISED_PARTITIONS}
    eventually(lambda: admin(nodes[0], "partitions", "splits").items() >= done.items(), 120)


def check_raised(nodes: list[Any]) -> None:
    """Keys are found through the slot map."""
    assert admin(nodes[0], "partitions", "splits")["partitions"] == RAISED_PARTITIONS
    sample_data.check(nodes)


def fill_cache(nodes: list[Any]) -> None:
    """Leaves stubs in the main logs."""
    admin(nodes[0], "config", "set", "kv.persistence", "none")
    eventually(lambda: all(p["log_start"] for n in nodes for p in admin(n, "partitions") if p["keys"]), 60)
    fill_keys(nodes, "{log}")


def check_cache(nodes: list[Any]) -> None:
    """Only the keys are lost."""
    assert redis(nodes, "EXISTS", "string:0") == redis(nodes, "EXISTS", "{log}new") == 0
    assert b"aof_enabled:0" in redis(nodes, "INFO", "persistence")
    sample_data.check_topics_and_queues(nodes)


VARIANTS = {
    "three-primary": (fill_primary, check_primary),
    "three-raised": (fill_raised, check_raised),
    "three-cache": (fill_cache, check_cache),
}
