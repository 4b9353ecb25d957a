#!/usr/bin/env python3
"""The console's files and routes, without a browser. --long: a million keys and 100,000 queues, with times."""

import base64
import gzip
import http.client
import re
import site
import socket
import struct
from collections import Counter
from pathlib import Path
from urllib.parse import quote, urlencode

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_cluster import formed
from console_fixtures import commit, fill, timed, user, visitor
from node import Node, eventually
from runner import TOP, run_tests, test
from wire import Amqp, Kafka, Resp, batch, crc32c

ROUTES = ("session", "pulse", "verbs/status", "keys", "key?name=k", "topics?page=1", "topics/t/messages", "queues")


def ask(api, route, status=200, **values):
    return api.get(f"/console/{route}?{urlencode(values, quote_via=quote)}", status)


def raw(value):
    return base64.b64decode(value["base64"])


def windows(api, route, **values):
    """All answers, each asked for with the `next` of the one before."""
    while True:
        answer = ask(api, route, **values)
        yield answer
        if answer["next"] is None:
            return
        values["from"] = answer["next"]


def browse(api, prefix=b"", **values):
    keys, folders = {}, Counter()
    for page in windows(api, "keys", prefix=prefix, **values):
        assert page["missing"] == [] and len(page["keys"]) < 200 and len(page["folders"]) < 500
        keys.update({raw(k["name"]): k for k in page["keys"]})
        folders.update({base64.b64decode(name): count for name, count in page["folders"].items()})
    return keys, folders


def items(api, name):
    pages = list(windows(api, "key", name=name))
    assert all(len(page["items"]) < 200 for page in pages)
    return [item for page in pages for item in page["items"]]


def zipped(values):
    plain = batch(values)
    tail = struct.pack(">h", 1) + plain[23:61] + gzip.compress(plain[61:])
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


@test
def the_files_are_served_under_a_strict_policy():
    with Node().start() as node:
        c = http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=30)
        folder = TOP / "protocols" / "http" / "console"
        for path, file in [("/", folder / "index.html"), *((f"/console/{f.name}", f) for f in folder.iterdir())]:
            c.request("GET", path)
            answer = c.getresponse()
            assert (answer.status, answer.read()) == (200, file.read_bytes()), path
            policy = answer.headers["Content-Security-Policy"]
            assert "default-src 'none'" in policy and "trusted-types 'none'" in policy and "unsafe" not in policy
            assert not re.search(r"innerHTML|https?://(?!www.w3.org/2000/svg)", file.read_text()), path
        c.request("GET", "/console/none.js")
        assert c.getresponse().status == 404


@test
def keys_are_folded_and_values_come_in_windows():
    with Node().start() as node:
        r, api, many = Resp(node.ports["resp"]), visitor(node), [b"%d" % i for i in range(700)]
        fill(node, 3000, 0)
        odd, long = b"\xff\0<b>+ &:", b"n" * 5000
        r.call("MSET", odd + b"\xfe", "odd", "", "", long, "v", "user:1:seen", "v")
        r.call("SET", "big", b"x" * 100000 + b"y" * 100000, "EX", 1000)
        r.call("RPUSH", "t:list", *many, b"z" * 100000)
        r.call("SADD", "t:set", *many)
        r.call("HSET", "t:hash", *(w for m in many for w in (m, m + b"v")))
        r.call("ZADD", "t:zset", "-inf", "least", *(w for m in many for w in (m, m)))
        r.pipeline([("XADD", "t:stream", b"%d-1" % (2**63 + int(m)), "n", m) for m in many])
        keys, folders = browse(api)
        assert folders == {b"user:": 3001, b"t:": 5, odd: 1} and set(keys) == {b"", b"big", long[:1024]}
        assert 0 < keys[b"big"]["ttl_ms"] <= 1000000 and keys[b"big"]["length"] == 200000
        assert keys[b""]["ttl_ms"] is None and keys[long[:1024]]["name"]["size"] == 5000
        keys, folders = browse(api, b"user:1")
        assert len(keys) == 1111 and folders == {b"user:1:": 1}
        assert set(browse(api, odd)[0]) == {odd + b"\xfe"} and raw(items(api, odd + b"\xfe")[0]["value"]) == b"odd"
        assert raw(items(api, "")[0]["value"]) == b""

        parts = [raw(item["value"]) for item in items(api, "big")]
        assert len(parts) == 4 and b"".join(parts) == r.call("GET", "big")
        *small, large = (item["value"] for item in items(api, "t:list"))
        assert [raw(v) for v in small] == many and (len(raw(large)), large["size"]) == (4096, 100000)
        assert {raw(i["value"]) for i in items(api, "t:set")} == set(many)
        assert {raw(i["field"]): raw(i["value"]) for i in items(api, "t:hash")} == {m: m + b"v" for m in many}
        assert [i["score"] for i in items(api, "t:zset")] == ["-inf", *range(700)]
        assert [raw(i["fields"][0][1]) for i in items(api, "t:stream")] == many

        r.call("SWAPDB", 0, 3)
        assert browse(api) == ({}, {}) and browse(api, db=3)[1][b"t:"] == 5
        ask(api, "key", 404, name="big")
        ask(api, "key", 400)
        for bad in ({"db": 16}, {"db": "x"}, {"from": "7"}, {"from": "1-"}, {"from": "0-" + "9" * 30}):
            ask(api, "keys", 400, **bad)
        for name in ("big", "t:list", "t:set", "t:hash", "t:zset", "t:stream"):
            assert ask(api, "key", name=name, db=3, **{"from": f"{2**64 - 1}-{2**64 - 1}"})["next"] is None


@test
def topics_messages_groups_and_counters():
    with Node().start() as node:
        k, ada = Kafka(node.ports["kafka"]), user(node, "ada")
        values = [b"m%d" % i for i in range(60)]
        k.create_topic("orders", 2)
        k.produce("orders", 1, batch(values[:30]))
        k.produce("orders", 1, zipped(values[30:]))
        k.produce("orders", 0, batch([b"x" * 20000]))
        commit(k, "billing", "orders", {1: 20})
        (topic,) = ask(ada, "topics", page=1)["items"]
        assert (topic["name"], topic["partitions"], topic["records"]) == ("orders", 2, 61)
        last = ask(ada, "topics/orders/messages", partition=1)
        assert [raw(m["value"]) for m in last["messages"]] == values[35:] and last["next"] == last["end"] == 60
        some = ask(ada, "topics/orders/messages", partition=1, offset=10)
        assert [m["offset"] for m in some["messages"]] == list(range(10, 35)) and some["next"] == 35
        (m,) = ask(ada, "topics/orders/messages")["messages"]
        assert (len(raw(m["value"])), m["value"]["size"], m["key"]) == (16384, 20000, None)
        assert ask(ada, "topics/orders/messages", offset=2**63 - 1)["messages"] == []
        ask(ada, "topics/orders/messages", 400, partition=2)
        ask(ada, "topics/none/messages", 404)
        ask(ada, "topics", 400)
        assert [g["lag"] for g in ask(ada, "verbs/groups")] == [40]
        assert ask(ada, "verbs/groups.lag", argument="billing")[0]["committed"] == 20

        (before,) = ask(ada, "pulse")["nodes"]
        Resp(node.ports["resp"]).pipeline([("SET", f"k{i}", "v") for i in range(7)])
        a = Amqp(node.ports["amqp"])
        a.declare("q")
        a.publish("q", b"m")
        eventually(lambda: a.get("q", no_ack=True))
        (now,) = ask(ada, "pulse")["nodes"]
        for pulse in (before, now):
            pulse["commands"] = pulse["protocols"]["resp"]["requests"]
        grown = {name: now[name] - before[name] for name in ("commands", "keys", "published", "delivered")}
        assert grown == {"commands": 7, "keys": 7, "published": 1, "delivered": 1} and now["records_in"] == 61


@test
def without_a_login_it_shows_no_more_than_the_redis_port():
    with Node().start() as node:
        r, nobody, ada = Resp(node.ports["resp"]), visitor(node), user(node, "ada")
        r.call("SET", "k", "v")
        Kafka(node.ports["kafka"]).create_topic("t", 1)
        Amqp(node.ports["amqp"]).declare("q")

        def open_routes(api=nobody, **headers):
            return {route for route in ROUTES if api.ask("GET", "/console/" + route, **headers)[0] == 200}

        usual = set(ROUTES) - {"topics/t/messages"}
        assert open_routes() == open_routes(Host="localhost:1") == open_routes(Host="[::1]:1") == usual
        assert "arguments" not in ask(nobody, "queues", columns="arguments")["items"][0]
        nobody("PUT", "/queues/%2F/other", {}, 401)
        for verb in ("shutdown", "partitions.hash", "groups.delete", "definitions.export"):
            ask(nobody, "verbs/" + verb, 404)
        ask(nobody, "verbs/partitions", 400, argument="hash")

        # A name that is not the node's, and a page of another site.
        guest = visitor(node, "guest", "guest")
        for api in (nobody, guest, visitor(node, "default", "any")):
            assert open_routes(api, Host="shop.example") == open_routes(api, Host="127.0.0.1.example") == set()
        assert "keys" in open_routes(ada, Host="shop.example")
        assert open_routes(ada, Sec_Fetch_Site="cross-site") == open_routes(Origin="http://shop.example") == set()
        guest("DELETE", "/queues/%2F/q", None, 401, Origin="http://shop.example")
        guest("DELETE", "/queues/%2F/q", None, 401, Origin="http://shop.example", Host="shop.example")
        guest("DELETE", "/queues/%2F/q/contents", None, 204, Origin="http://localhost:1", Host="localhost:1")

        r.call("ACL", "SETUSER", "default", "-gomsg")
        assert open_routes() == {"session", "keys", "key?name=k"}
        admin(node, "acl", "add", "default", "run", "command:gomsg")
        admin(node, "config", "set", "security.trust_loopback", "false")
        assert open_routes() == open_routes(visitor(node, "default", "any")) == set()
        assert "WWW-Authenticate" not in nobody.headers
        assert open_routes(ada) == {"session", "keys", "key?name=k", "topics?page=1", "topics/t/messages"}
        admin(node, "config", "set", "security.allow_unauthenticated", "true")
        assert open_routes() == {"session", "keys", "key?name=k"} and open_routes(Host="shop.example") == set()
        admin(node, "config", "set", "security.trust_loopback", "true")
        Resp(node.ports["resp"]).call("CONFIG", "SET", "requirepass", "s3cret")
        assert open_routes() == open_routes(visitor(node, "default", "wrong")) == set()
        assert open_routes(visitor(node, "default")) == set(ROUTES)


@test
def the_clients_of_a_proxy_are_not_local():
    with Node().start() as node:
        nobody, guest, ada = visitor(node), visitor(node, "guest", "guest"), user(node, "ada")
        Amqp(node.ports["amqp"]).declare("q")
        for mark in ("X_Forwarded_For", "Forwarded", "X_Real_IP", "Via"):
            nobody("GET", "/console/keys", None, 401, **{mark: "192.0.2.1"})
        for version, status in ((b"1.0", b"401"), (b"1.1", b"200")):
            with socket.create_connection(("127.0.0.1", node.ports["http"])) as s:
                s.sendall(b"GET /api/console/keys HTTP/%s\r\nHost: 127.0.0.1\r\n\r\n" % version)
                assert s.makefile("rb").readline().split()[1] == status
        guest("GET", "/overview", None, 401, X_Forwarded_For="192.0.2.1")
        manager = user(node, "manager", "management")
        for page, status in (("http://shop.example", 401), ("http://mq.example", 204)):
            manager("DELETE", "/queues/%2F/q/contents", None, status, Origin=page, X_Forwarded_Host="mq.example")
        for api, route, status in ((ada, "keys", 200), (ada, "queues", 401), (guest, "keys", 401)):
            api("GET", "/console/" + route, None, status, Via="1.1 proxy")


@test
def a_users_rules_hold_for_keys_topics_and_verbs():
    with Node().start() as node:
        r, k, ada = Resp(node.ports["resp"]), Kafka(node.ports["kafka"]), user(node, "ada")
        r.call("MSET", "shop:a", 1, "shop:secret", 2, "bank:a", 3, "drop:a", 4)
        r.call("HSET", "shop:h", "f", "v")
        r.call("ACL", "SETUSER", "ada", "resetkeys", "~shop:*", "%W~drop:*", "-hgetall", "-pttl", "-select")
        admin(node, "acl", "add", "--deny", "ada", "all", "key:shop:secret")
        assert browse(ada)[1] == {b"shop:": 2}
        assert "ttl_ms" not in ask(ada, "key", name="shop:a")
        for name in ("shop:secret", "bank:a", "bank:absent", "drop:a", "shop:h"):
            ask(ada, "key", 401, name=name)
        ask(ada, "keys", 401, db=1)
        r.call("ACL", "SETUSER", "ada", "-scan")
        ask(ada, "keys", 401)

        for topic in ("open", "seen", "shut"):
            k.create_topic(topic, 1)
        admin(node, "acl", "add", "ada", "describe", "topic:seen")
        admin(node, "acl", "add", "guest", "all", "topic:shut")
        assert [t["name"] for t in ask(ada, "topics", page=1)["items"]] == ["seen"]
        admin(node, "user", "tags", "ada", "kafka")
        assert [t["name"] for t in ask(ada, "topics", page=1)["items"]] == ["open", "seen"]
        for topic, status in (("open", 200), ("seen", 401), ("shut", 401)):
            ask(ada, f"topics/{topic}/messages", status)

        admin(node, "acl", "add", "--deny", "ada", "run", "verb:queues")
        admin(node, "acl", "add", "--deny", "ada", "run", "verb:status")
        for route, status in (("queues", 401), ("pulse", 401), ("verbs/status", 401), ("verbs/doctor", 200)):
            ask(ada, route, status)
        admin(node, "user", "disable", "ada")
        ask(ada, "session", 401)


def on_leaders(cluster, attempt):
    """Until it is true on some node: the one that leads."""
    eventually(lambda: any(attempt(node) for node in cluster.living()))


@test("slow", "faults")
def any_node_shows_the_whole_cluster():
    with formed() as cluster:
        names = {b"k%d" % i for i in range(300)}
        for node in cluster.living():
            node.resp(20).pipeline([("SET", name, name) for name in names])
        assert cluster.nodes[1].kafka(20).create_topic("t", 3) == 0
        for p in range(3):
            on_leaders(cluster, lambda node, p=p: node.kafka(20).produce("t", p, batch([b"%d" % p]))[0] == 0)
        api = visitor(cluster.nodes[2], "rig", "rig")
        assert eventually(lambda: set(browse(api)[0]) == names, retry=AssertionError)
        assert all(raw(items(api, name)[0]["value"]) == name for name in sorted(names)[:20])
        assert eventually(lambda: ask(api, "topics", page=1)["items"][0].get("records") == 3)
        for p in range(3):
            assert raw(ask(api, "topics/t/messages", partition=p)["messages"][0]["value"]) == b"%d" % p
        assert eventually(lambda: sum(n["keys"] for n in ask(api, "pulse")["nodes"]) == 300)
        cluster.nodes[1].kill()
        cluster.nodes[3].kill()
        assert eventually(lambda: not ask(api, "pulse")["whole"] and ask(api, "keys")["missing"])
        eventually(lambda: b"cluster_state:fail" in cluster.nodes[2].resp().call("CLUSTER", "INFO"))
        for p in range(3):  # another node may lead by now, and have deleted the messages
            ask(api, "topics/t/messages", status=503, partition=p)


@test("long")
def a_million_keys_and_100000_queues():
    with Node().start() as node:
        fill(node, 1000000, 100000)
        root = user(node, "root", "administrator")
        assert timed("all keys, folded", lambda: browse(root))[1] == {b"user:": 1000000}
        assert len(timed("a rare prefix", lambda: browse(root, b"user:99999"))[0]) == 11
        assert 100 <= len(timed("a page of keys", lambda: ask(root, "keys", prefix="user:"))["keys"]) < 200
        for values in ({"page": 1}, {"page": 2000}, {"name": "q999"}, {"sort": "messages_ready"}):
            page = timed(f"queues {values}", lambda values=values: ask(root, "queues", page_size=50, **values))
            assert len(page["items"]) == 50
        for route in ("pulse", "verbs/cluster.health", "verbs/doctor"):
            timed(route, lambda route=route: ask(root, route))


if __name__ == "__main__":
    run_tests()
