#!/usr/bin/env python3
"""The console's routes that change or search keys, topics and group offsets."""

import base64
import site
from pathlib import Path
from urllib.parse import quote, urlencode

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from console_fixtures import commit, user, visitor
from local_cluster import Cluster, healthy, key_of
from node import Node, eventually
from node_stats_readers import audit_events, with_audit_file
from runner import run_tests, test
from wire import Kafka, Resp, batch

BINARY = b"\0\xff\r\n :name"
TOPIC = "/console/topics/t"


def b64(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


def raw(value):
    return value and base64.b64decode(value["base64"])


def post(api, route, body, status=200):
    """Retries while the partition is unavailable, as it can be on a loaded machine."""

    def attempt():
        response = api.ask("POST", route, body)
        assert response[0] != 503, response
        return response

    got, answer = eventually(attempt, retry=AssertionError)
    assert got == status, (body, got, answer)
    return answer


def edit(api, action, name, status=204, **members):
    encoded = {k: v if isinstance(v, int) else b64(v) for k, v in members.items()}
    return post(api, "/console/key", {"action": action, "name": b64(name), **encoded}, status)


def shown(api, name):
    return raw(api.get("/console/key?name=" + quote(name))["items"][0]["value"])


def find_keys(api, pattern):
    names, cursor = set(), "0-0"
    while cursor:
        page = api.get(f"/console/keys?match={quote(pattern)}&from={cursor}")
        names |= {raw(k["name"]) for k in page["keys"]}
        cursor = page["next"]
    return names


def search(api, text):
    found, cursor = [], {}
    while cursor is not None:
        page = api.get(f"{TOPIC}/search?text={quote(text)}&{urlencode(cursor)}")
        assert len(page["messages"]) < 50
        found += [(m["partition"], m["offset"]) for m in page["messages"]]
        cursor = page["next"]
    return found


def reset(api, to, status=200, **more):
    return api("POST", "/console/group/reset", {"group": "g", "topic": "t", "to": to, **more}, status)


def committed(node):
    return [row["committed"] for row in admin(node, "groups", "lag", "g")]


@test
def keys_of_every_type_are_edited():
    with Node().start() as node:
        r, api = Resp(node.ports["resp"]), user(node, "root", "administrator")
        for kind in ("string", "hash", "list", "set", "zset", "stream", "json", "bloom"):
            edit(api, kind + ".create", kind, field="1", value="7", ttl_ms=900000)
            edit(api, kind + ".create", kind, 409, field="2", value="8")
        for kind in ("hash", "list", "set", "zset", "stream", "bloom"):
            edit(api, kind + ".add", kind, field="2", value=BINARY)
        for kind in ("hash", "zset"):
            edit(api, kind + ".add", kind, 409, field="2", value="7")
        edit(api, "string.edit", "string", value=BINARY, previous="7")
        r.call("HEXPIRE", "hash", 800, "FIELDS", 1, "2")
        edit(api, "hash.edit", "hash", field="2", value="", previous=BINARY)
        assert 0 < r.call("HTTL", "hash", "FIELDS", 1, "2")[0] <= 800
        edit(api, "hash.remove", "hash", field="1")
        edit(api, "list.add", "list", value="7")
        edit(api, "list.remove", "list", 409, field="1", previous="7")
        edit(api, "list.remove", "list", field="2", previous="7")
        edit(api, "list.edit", "list", field="0", value="x", previous="7")
        edit(api, "set.remove", "set", value="7")
        edit(api, "zset.edit", "zset", field="-inf", value=BINARY)
        edit(api, "zset.remove", "zset", value="7")
        edit(api, "zset.edit", "zset", 409, field="1", value="7")
        edit(api, "stream.remove", "stream", field=r.call("XRANGE", "stream", "-", "+")[0][0])
        edit(api, "json.edit", "json", value='{"é\\n": [1.0, 1e30]}', previous="7")
        edit(api, "json.edit", "json", value='{"id": 9007199254740993}', previous=shown(api, "json"))
        edit(api, "json.add", "json", field="$.a", value="[]")
        edit(api, "json.add", "json", 409, field="$.b.c", value="1")
        assert r.call("GET", "string") == BINARY and r.call("HGETALL", "hash") == [b"2", b""]
        assert r.call("LRANGE", "list", 0, -1) == [b"x", BINARY] and r.call("SMEMBERS", "set") == [BINARY]
        assert r.call("ZRANGE", "zset", 0, -1, "WITHSCORES") == [BINARY, b"-inf"]
        assert [fields for _, fields in r.call("XRANGE", "stream", "-", "+")] == [[b"2", BINARY]]
        assert r.call("JSON.GET", "json") == b'{"id":9007199254740993,"a":[]}'
        assert r.call("BF.EXISTS", "bloom", BINARY) == 1
        assert all(0 < r.call("TTL", name) <= 900 for name in r.call("KEYS", "*"))
        edit(api, "persist", "set")
        edit(api, "expire", "hash", ttl_ms=5000000)
        assert r.call("TTL", "set") == -1 and r.call("TTL", "hash") > 900

        edit(api, "string.create", BINARY, value="")
        edit(api, "string.create", BINARY, value="other", db=3)
        assert find_keys(api, b"*\xff*") == {BINARY} and find_keys(api, "str*") == {b"string", b"stream"}
        edit(api, "delete", BINARY)
        edit(api, "delete", BINARY, 409)
        assert r.pipeline([("SELECT", 3), ("GET", BINARY)])[1] == b"other"


@test
def truncated_stale_and_invalid_edits_change_nothing():
    with Node().start() as node:
        r, api, long = Resp(node.ports["resp"]), user(node, "root", "administrator"), b"x" * 70000
        r.pipeline([("SET", "string", long), ("HSET", "hash", "0", long), ("RPUSH", "list", long)])
        r.call("JSON.SET", "json", "$", b'[1,"%s"]' % long)
        for kind in ("string", "hash", "list", "json"):
            before = r.call("DUMP", kind)
            edit(api, kind + ".edit", kind, 409, field="0", value="1", previous=shown(api, kind) or "")
            edit(api, kind + ".edit", kind, 400, field="0", value="1")
            assert r.call("DUMP", kind) == before
        edit(api, "string.edit", "gone", 409, value="1", previous="")
        edit(api, "json.create", "new", 400, value="{", ttl_ms=5000)
        edit(api, "zset.create", "new", 400, field="high", value="m")
        edit(api, "string.create", "new", 400)
        edit(api, "list.add", "string", 400, value="v")
        edit(api, "flushall", "string", 400)
        for members in ({}, {"ttl_ms": 0}, {"ttl_ms": -1}, {"ttl_ms": 1, "db": 9999}):
            edit(api, "expire", "string", 400, **members)
        api("POST", "/console/key", {"action": "delete", "name": "string"}, 400)
        api.get("/console/keys?match=" + "*" * 257, 400)
        assert r.call("DBSIZE") == 4


@test
def topics_are_managed_searched_and_offsets_reset():
    with Node().start() as node:
        k, api = Kafka(node.ports["kafka"]), user(node, "root", "administrator")

        def overrides():
            return {c["name"]: c["value"] for c in api.get(TOPIC + "/configs") if c["overridden"]}

        for configs in ({"nonsense": "1"}, {"retention.ms": 5}, {"retention.ms": "1" * 40000}, []):
            api("PUT", TOPIC, {"configs": configs}, 400)
        api("PUT", TOPIC + "%20%FF", {}, 400)
        api("PUT", TOPIC, {"partitions": 2, "configs": {"retention.ms": "-1"}}, 201)
        api("PUT", TOPIC, {}, 409)
        api("POST", TOPIC + "/configs", {"configs": {"max.message.bytes": "50000"}})
        assert overrides() == {"retention.ms": "-1", "max.message.bytes": "50000"}
        api("POST", TOPIC + "/configs", {"configs": {"retention.ms": None}})
        assert overrides() == {"max.message.bytes": "50000"}
        api("POST", TOPIC + "/partitions", {"partitions": 1}, 400)
        api("POST", TOPIC + "/partitions", {"partitions": 4})

        record = {"key": b64("foobar"), "headers": [{"name": b64("h"), "value": b64(BINARY)}]}
        assert api("POST", TOPIC + "/messages", record) == {"partition": 2, "offset": 0}  # as Kafka's partitioner
        (m,) = api.get(TOPIC + "/messages?partition=2")["messages"]
        assert [raw(v) for v in (m["key"], m["value"], *m["headers"][0])] == [b"foobar", None, b"h", BINARY]
        for bad in ({"partition": 4}, {"value": "?"}, {"headers": [1]}, {"value": b64("x" * 60000)}):
            api("POST", TOPIC + "/messages", bad, 400)
        api("POST", TOPIC + "/messages", {"partition": 3, "value": b64("x" * 20000 + "hit")})
        for p in (0, 1):
            k.produce("t", p, batch([b"a hit", b"miss"] * 60))
        assert search(api, "hit") == [(p, i) for p in (0, 1) for i in range(0, 120, 2)] + [(3, 0)]
        assert search(api, "oba") == search(api, b"\0\xff") == [(2, 0)]
        api.get(TOPIC + "/search", 400)

        commit(k, "g", "t", {0: 5})
        assert [row["after"] for row in reset(api, "latest", dry_run=True)] == [120, 120, 1, 1]
        reset(api, "soon", 400)
        api("PUT", "/console/topics/--dry-run", {})
        reset(api, "latest", 400, topic="--dry-run")
        assert committed(node) == [5]
        reset(api, "latest")
        reset(api, "-20", partition=1)
        assert committed(node) == [120, 100, 1, 1]
        api("DELETE", TOPIC)
        for method, route in (("DELETE", ""), ("GET", "/configs"), ("POST", "/messages")):
            api(method, TOPIC + route, None, 404)


# Requests in an order in which they succeed, and the rules that each needs.
KAFKA_WRITES = (
    ("PUT", TOPIC, {"partitions": 1}, ["create topic:t"]),
    ("POST", TOPIC + "/configs", {"configs": {"retention.ms": "-1"}}, ["alter-configs topic:t"]),
    ("POST", TOPIC + "/partitions", {"partitions": 2}, ["alter topic:t"]),
    ("POST", TOPIC + "/messages", {"value": b64("private")}, ["write topic:t"]),
    ("POST", "/console/group/reset", {"group": "g", "topic": "t", "to": "0"}, ["read group:g", "read topic:t"]),
    ("POST", "/console/group/reset", {"group": "h", "topic": "t", "to": "0"}, ["read group:h"]),
    ("DELETE", TOPIC, None, ["delete topic:t"]),
)


@test
def writes_need_the_native_rights_and_are_audited():
    node, audit = with_audit_file()
    with node.start():
        r, ada = Resp(node.ports["resp"]), user(node, "ada")
        r.call("SET", "bank:a", "1")
        r.call("ACL", "SETUSER", "ada", "resetkeys", "~shop:*", "-@all", "+get", "+set", "+type", "+scan")
        edit(ada, "string.create", "shop:a", value="1")
        edit(ada, "string.edit", "shop:a", value="private", previous="1")
        edit(ada, "string.edit", "shop:a", 409, value="stale", previous="1")
        edit(ada, "string.edit", "bank:a", 401, value="2", previous="a guess")
        edit(ada, "string.create", "shop:b", 401, value="1", ttl_ms=900000)
        edit(ada, "string.create", "shop:b", 401, value="1", db=1)
        edit(ada, "delete", "shop:a", 401)
        assert find_keys(ada, "*") == {b"shop:a"} and r.call("MGET", "shop:a", "bank:a") == [b"private", b"1"]
        r.pipeline([("ACL", "SETUSER", "ada", "+hget", "+hset"), ("HSET", "shop:h", "f", "1")])
        edit(ada, "hash.edit", "shop:h", field="f", value="2", previous="1")
        r.call("ACL", "SETUSER", "ada", "+@all", "db=3")
        edit(ada, "delete", "shop:h", 401)
        assert r.call("HGET", "shop:h", "f") == b"2"
        r.pipeline([("SELECT", 3), ("HSETEX", "shop:h", "EX", 800, "FIELDS", 1, "f", "1")])
        edit(ada, "hash.edit", "shop:h", field="f", value="2", previous="1", db=3)
        assert r.call("HTTL", "shop:h", "FIELDS", 1, "f")[0] > 0
        assert raw(ada.get("/console/key?db=3&name=shop:h")["items"][0]["value"]) == b"2"
        assert eventually(lambda: ada.get("/console/keys?db=3&match=*")["keys"])
        ada.get("/console/key?name=shop:h", 401)
        ada.get("/console/keys?match=*", 401)
        ada.get(TOPIC + "/search?text=a", 401)
        admin(node, "acl", "add", "guest", "read", "group:h")  # a group without rules is open
        for method, route, body, rules in KAFKA_WRITES:
            for rule in rules:
                ada(method, route, body, 401)
                admin(node, "acl", "add", "ada", *rule.split())
            ada(method, route, body)
        expected = {
            "verb | http | ada | console.key | string.edit db0 shop:a | ok",
            "verb | http | ada | console.key | delete db0 shop:a | denied",
            "verb | http | ada | console.produce | t | ok",
            "verb | http | ada | groups.reset | g 0 t | ok",
            "change | kafka | ada | topic-delete | topic:t | ok",
        }
        eventually(lambda: expected <= set(audit_events(audit.read_text().split("\n")[:-1])))
        assert "private" not in audit.read_text()


@test
def writes_need_a_login_and_the_same_site():
    with Node("--security.max_user_connections=5").start() as node:
        r, root = Resp(node.ports["resp"]), user(node, "root", "administrator")
        r.call("SET", "k", "v")
        r.call("ACL", "SETUSER", "default", "on", "nopass")
        delete = ("POST", "/console/key", {"action": "delete", "name": b64("k")}, [])
        for method, route, body, _ in (*KAFKA_WRITES, delete):
            visitor(node)(method, route, body, 401)
            visitor(node, "default", "any")(method, route, body, 401)
            root(method, route, body, 401, Sec_Fetch_Site="cross-site")
            root(method, route, body, 401, Origin="http://other.example")

        # A refused native login must not continue as the anonymous user.
        held = [Resp(node.ports["resp"]) for _ in range(5)]
        for connection in held:
            connection.call("AUTH", "root", "s3cret")
        edit(root, "delete", "k", 401)
        root("PUT", TOPIC, {}, 401)
        r.call("CONFIG", "SET", "requirepass", "closed")
        edit(visitor(node, "guest", "guest"), "delete", "k", 401)
        assert held[0].call("GET", "k") == b"v"


def write_through_every_node(mode):
    with Cluster(3, "--resp.mode=" + mode) as cluster:
        cluster.learn()
        healthy(cluster)
        first, names = cluster.members[0], [key_of(p) for p in range(8)]
        user(first, "root", "administrator")("PUT", TOPIC, {"partitions": 3})
        user(first, "ada")
        admin(first, "acl", "add", "--deny", "ada", "all", "key:*")
        for turn, node in enumerate(cluster.members):
            api, ada = visitor(node, "root"), visitor(node, "ada")
            for name in names:
                edit(api, "string.create", name, value="1", ttl_ms=900000)
                edit(api, "string.edit", name, value=BINARY, previous="1")
                edit(ada, "delete", name, 401)
                assert eventually(lambda api=api, name=name: shown(api, name), retry=AssertionError) == BINARY
            eventually(lambda api=api: len(find_keys(api, "?*")) == len(names))
            for name in names:
                edit(api, "delete", name)
            api("POST", TOPIC + "/configs", {"configs": {"retention.ms": f"900000{turn}"}})
            for p in range(3):
                assert post(api, TOPIC + "/messages", {"partition": p, "value": b64(node.name)})["offset"] == turn
            eventually(lambda a=api, n=node, t=turn: search(a, n.name) == [(p, t) for p in range(3)])
            eventually(lambda api=api: reset(api, "latest"))
            eventually(lambda turn=turn: committed(first) == [turn + 1] * 3)
        api("DELETE", TOPIC)


@test("slow")
def any_node_writes_in_cluster_mode():
    write_through_every_node("cluster")


@test
def any_node_writes_in_primary_mode():
    write_through_every_node("primary")


if __name__ == "__main__":
    run_tests()
