#!/usr/bin/env python3
"""One set of rules for all protocols (docs/security/authorization.md).

The matrix is made from cluster/topology/acl/resources.def: for each operation of each kind of resource a user who is
allowed only that and one who is denied only that, each held against every request that asks for an operation.
"""

import os
import re
import site
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import kafka_share as share
import kafka_streams as streams
from access_clients import (
    ALLOW,
    CLUSTER,
    DENY,
    GROUP,
    LITERAL,
    MATCH,
    NULL,
    NUMBERS,
    PREFIXED,
    READ,
    REFUSALS,
    TABLE,
    TOPIC,
    WRITE,
    Admin,
    Client,
    Rabbit,
    commit,
    compact,
    create,
    i8,
    i64,
    pack,
    redis,
    unpack,
    write,
)
from kafka_flexible import ask, describe_group, describe_partitions, heartbeat
from local_cluster import Cluster
from node import BUILD, Node, eventually
from refusals import refusal
from runner import TOP, run_tests, test
from wire import Resp, batch, longstr, shortstr

KINDS = {
    word: [name.lower().replace("_", "-") for name in re.findall(r"MAY_(\w+)", rest)]
    for word, rest in re.findall(r'^KIND\(\w+, \d+, "(.+?)",([^)]*)', TABLE, re.MULTILINE)
}
IMPLIED = {"read": "describe", "write": "describe", "delete": "describe", "alter": "describe"}
IMPLIED["alter-configs"] = "describe-configs"


def add_partition(k, name, topic):
    return k.code(24, 0, "iisii", name, i64(0), b"\0\0", [(topic, [0])])


def commit_in_transaction(k, name, group, topic):
    return k.code(28, 0, "iisii", name, group, i64(0), b"\0\0", [(topic, [(0, i64(0), "")])])


def listed_transactions(k):
    k.request(66, 0, b"\0\1\1\0")
    return k.response()


def delete_offset(k, group, topic):
    code, _, topics = k.ask(47, 0, ["hi", ["s", ["ih"]]], group, [(topic, [0])])
    return code or topics[0][1][0][1]


def share_fetch(k, group, topic):
    s = share.Session(k, "a", IDS[topic], group=group)
    s.fetch()
    return s.code


def share_ack(k, group, topic):
    s = share.Session(k, "a", IDS[topic], group=group)
    s.fetch(most=0)
    return s.ack((0, 0, share.ACCEPT))


IDS = {}
# For each kind: how rules name the resource, how a question does, and the requests, each behind the operations
# that it needs. Kafka's return a code, the others raise.
T, G = "m.topic", "m.group"
MATRIX = {
    "topic": ("topic:m.*", f"topic:{T}", [
        ("write", lambda k: write(k, T)),
        ("write", lambda k: write(k, "m.missing")),
        ("write", lambda k: add_partition(k, "open", T)),
        ("read", lambda k: commit_in_transaction(k, "open", "open", T)),
        ("read", lambda k: k.fetch(T, 0, 0)[0]),
        ("read", lambda k: commit(k, "open", T)),
        ("read", lambda k: delete_offset(k, "open", T)),
        ("read", lambda k: k.code(61, 0, "bibcbi", b"\0\2", compact(T), b"\2", 0, b"\0\0")),
        ("describe", lambda k: k.topics([T])[0][T][0]),
        ("describe", lambda k: 0 if T in k.topics()[0] else 29),
        ("describe", lambda k: k.code(2, 1, "isii", -1, [(T, [(0, i64(-1))])])),
        ("describe", lambda k: k.code(23, 2, "iisi", [(T, [(0, -1, 0)])])),
        ("describe", lambda k: k.code(9, 1, "isiiqs", "open", [(T, [0])])),
        ("describe", lambda k: 0 if k.ask(9, 2, "i", "kept", -1) == [1] else 29),
        ("describe", lambda k: describe_partitions(k, [T])[0][0][0]),
        ("describe", lambda k: 0 if T in [t[1] for t in describe_partitions(k, [])[0]] else 29),
        ("describe", lambda k: heartbeat(k, "named", "a", names=[T])[0]),
        ("describe", lambda k: 0 if heartbeat(k, os.urandom(8).hex(), "a", regex=T)[2] else 29),
        ("describe", lambda k: describe_group(k, "shown")[0]),
        ("describe", lambda k: share.beat(k, "sharing", "a", names=[T])[0]),
        ("describe", lambda k: share.describe(k, "sharing")[0]),
        ("describe", lambda k: streams.Member(k, "a", [streams.subtopology("0", [T])], "streaming").beat()),
        ("describe", lambda k: streams.describe(k, "streaming")[0]),
        ("describe", lambda k: share.offsets(k, "idle", [(T, [0])])[T, 0]),
        ("describe", lambda k: 0 if share.offsets(k, "moved") else 29),
        ("read", lambda k: share_fetch(k, "sharing", T)),
        ("read", lambda k: share_ack(k, "sharing", T)),
        ("read", lambda k: share.alter(k, "idle", T, {0: 0})),
        ("read", lambda k: share.forget(k, "idle", T)),
        ("create", lambda k: create(k, "m.new")),
        ("create describe", lambda k: k.topics(["m.auto"], create=True)[0]["m.auto"][0]),
        ("delete", lambda k: k.code(21, 0, "iisiiq", [(T, [(0, i64(0))])], 5000)),
        ("delete describe", lambda k: k.code(20, 1, "iis", ["m.doomed"], 5000)),
        ("alter", lambda k: k.code(37, 0, "iis", [(T, 2, -1)], 5000, i8(1))),
        ("describe-configs", lambda k: k.code(32, 1, "ii", [(i8(2), T, -1)], i8(0))),
        ("alter-configs", lambda k: k.code(33, 0, "ii", [(i8(2), T, [])], i8(1))),
        ("alter-configs", lambda k: k.code(44, 0, "ii", [(i8(2), T, [])], i8(1))),
    ]),
    "group": ("group:m.*", f"group:{G}", [
        ("read", lambda k: commit(k, G, "open")),
        ("read", lambda k: commit_in_transaction(k, "open", G, "open")),
        ("read", lambda k: k.code(25, 0, "i", "open", i64(0), b"\0\0", G)),
        ("read", lambda k: k.code(11, 0, "", G, 10000, "nobody", "consumer", [("range", 0)])),
        ("read", lambda k: k.code(12, 0, "", G, 1, "nobody")),
        ("read", lambda k: k.code(13, 0, "", G, "nobody")),
        ("read", lambda k: k.code(14, 0, "", G, 1, "nobody", [])),
        ("read", lambda k: heartbeat(k, G, "nobody", 1)[0]),
        ("read", lambda k: share.beat(k, G, "nobody", 1)[0]),
        ("read", lambda k: share_fetch(k, G, "open")),
        ("read", lambda k: share_ack(k, G, "open")),
        ("read", lambda k: share.alter(k, G, "open", {0: 0})),
        ("describe", lambda k: share.describe(k, G)[0]),
        ("read", lambda k: streams.Member(k, "nobody", [], G).beat(1)),
        ("describe", lambda k: streams.describe(k, G)[0]),
        ("describe", lambda k: share.offsets(k, G)),
        ("delete", lambda k: share.forget(k, G, "open")),
        ("describe", lambda k: describe_group(k, G)[0]),
        ("describe", lambda k: k.code(10, 1, "i", G, i8(0))),
        ("describe", lambda k: k.code(9, 1, "isiiqs", G, [("open", [0])])),
        ("describe", lambda k: k.code(9, 2, "i", G, -1) if k.ask(9, 2, "i", G, -1) == [0] else 0),
        ("describe", lambda k: k.code(15, 0, "i", [G])),
        ("describe", lambda k: 0 if G in [g[0] for g in k.ask(16, 0, ["h", ["ss"]])[1]] else 30),
        ("delete", lambda k: k.code(42, 0, "iis", ["m.missing"])),
        ("delete", lambda k: delete_offset(k, G, "open")),
    ]),
    "cluster": ("cluster", "cluster", [
        ("create", lambda k: create(k, "closed") and 31),
        ("describe", lambda k: k.code(29, 1, "i", i8(1), NULL, i8(1), NULL, NULL, i8(1, 1))),
        ("describe", lambda k: k.code(50, 0, "bi", b"\0\0\0")),
        ("describe", lambda k: 0 if k.ask(60, 0, "bihccibicicbi", b"\0\1\0")[-1] else 31),
        ("describe", lambda k: ask(k, 35, 4, "ih", [])[1]),
        ("describe", lambda k: ask(k, 46, 0, "ih", 0, None)[1]),
        ("describe", lambda k: ask(k, 55, 0, "h", [])[0]),
        ("alter", lambda k: ask(k, 43, 2, "ih", i8(0), [], 0)[1]),
        ("alter", lambda k: ask(k, 45, 0, "ih", 0, [])[1]),
        ("describe-configs", lambda k: ask(k, 74, 1, "ih", [])[1]),
        ("alter", lambda k: k.create_acls((TOPIC, "closed", LITERAL, "User:x", "*", READ, ALLOW))[0]),
        ("alter", lambda k: k.delete_acls(TOPIC, "none") or 0),
        ("alter", lambda k: k.code(51, 0, "bibc", b"\0\2", compact("none"), b"\1\0\1\0")),
        ("describe-configs", lambda k: k.code(32, 1, "ii", [(i8(4), "", -1)], i8(0))),
        ("describe-configs", lambda k: k.code(48, 0, "i", [], i8(0))),
        ("alter-configs", lambda k: k.code(33, 0, "ii", [(i8(4), "", [])], i8(1))),
        ("alter-configs", lambda k: k.code(49, 0, "ii", [([("user", "x")], [])], i8(1))),
        ("idempotent-write", lambda k: k.code(22, 0, "i", NULL, 1000)),
        ("cluster-action describe", lambda k: 0 if k.topics([])[1] >> NUMBERS["cluster-action"] & 1 else 31),
    ]),
    "transactional-id": ("transactional-id:m.*", "transactional-id:m.t", [
        ("write", lambda k: write(k, "open", "m.t")),
        ("write", lambda k: k.code(22, 0, "i", "m.t", 1000)),
        ("write", lambda k: add_partition(k, "m.t", "open")),
        ("write", lambda k: k.code(25, 0, "i", "m.t", i64(0), b"\0\0", "open")),
        ("write", lambda k: k.code(26, 0, "i", "m.t", i64(0), b"\0\0\0")),
        ("write", lambda k: commit_in_transaction(k, "m.t", "open", "open")),
        ("describe", lambda k: k.code(65, 0, "bib", b"\0\2", compact("m.t"), b"\0")),
        ("describe", lambda k: 0 if b"m.t" in listed_transactions(k) else 53),
        ("describe", lambda k: k.code(10, 3, "bi", b"\0", compact("m.t"), i8(1, 0))),
    ]),
    "key": ("key:m.*", "key:m.k", [
        ("read", lambda r: r.call("GET", "m.k")),
        ("read", lambda r: r.call("EVAL_RO", "return 1", 1, "m.k")),
        ("write", lambda r: r.call("SET", "m.k", "1")),
        ("write", lambda r: r.call("EVAL", "return redis.call('SET', 'm.k', '1')", 0)),
        ("read write", lambda r: r.call("SET", "m.k", "1", "GET")),
        ("describe", lambda r: r.call("STRLEN", "m.k")),
    ]),
    "channel": ("channel:m.*", "channel:m.c", [
        ("read", lambda r: r.call("SUBSCRIBE", "m.c")),
        ("read", lambda r: r.call("PSUBSCRIBE", "m.*")),
        ("write", lambda r: r.call("PUBLISH", "m.d", "x")),
    ]),
    "command": ("command:dbsize", "command:dbsize", [("run", lambda r: r.call("DBSIZE"))]),
    "vhost": ("vhost:v", "vhost:v", [("use", lambda a: a.sync())]),
    "queue": ("queue:m.* in v", "queue:m.q in v", [
        ("configure", lambda a: a.declare("m.q")),
        ("write", lambda a: a.bind("m.q", "m.x", "k")),
        ("read", lambda a: a.get("m.q")),
        ("read", lambda a: a.consume("m.q")),
        ("read", lambda a: a.purge("m.q")),
    ]),
    "exchange": ("exchange:m.* in v", "exchange:m.x in v", [
        ("configure", lambda a: a.declare_exchange("m.x")),
        ("write", lambda a: a.send_to("m.x", "nowhere")),
        ("read", lambda a: a.bind("m.q", "m.x", "k")),
    ]),
    "routing-key": ("routing-key:m.* on m.x in v", "routing-key:m.k on m.x in v", [
        ("write", lambda a: a.send_to("m.x", "m.nowhere")),
        ("read", lambda a: a.bind("m.q", "m.x", "m.k")),
    ]),
    "verb": ("verb:vhost.*", "verb:vhost.list", [("run", lambda r: r.call("GOMSG", "vhost", "list"))]),
}  # fmt: skip
# What a user needs beside, so that the kind under test alone decides, and nothing is its own without a rule.
BESIDE = {
    "key": ["delete {} all key:*"],
    "channel": ["delete {} all channel:*"],
    "command": ["delete {} run command:dbsize"],
    "queue": ["add {} use vhost:v", "add {} all exchange:* in v"],
    "exchange": ["add {} use vhost:v", "add {} all queue:* in v"],
    "routing-key": ["add {} all vhost:v", "add {} all routing-key:other on m.x in v"],
}
OPEN_APIS = {"API_VERSIONS"}


def is_done(node, kind, user, request, kafka):
    if kind in REFUSALS:
        return request(kafka) != REFUSALS[kind]
    if kind in ("key", "channel", "command", "verb"):
        said = refusal(request, redis(node, user))
        assert said is None or "NOPERM" in said or "ERR ACL failure in script" in said, said
    else:
        said = refusal(lambda: request(Rabbit(node, user, "v")))
        assert said is None or f"refused for user '{user}'" in said, said
    return said is None


def users_of(kind):
    """(name, rules, operations that follow)"""
    operations = KINDS[kind]
    yield "none", [], set()
    yield "all", [("", "all")], set(operations)
    for one in operations:
        yield f"only-{one}", [("", one)], {one, IMPLIED.get(one, one)}
        yield f"but-{one}", [("", "all"), ("--deny", one)], set(operations) - {one}


def check_kind(node, admin, kind):
    pattern, resource, requests = MATRIX[kind]
    assert {one for needs, _ in requests for one in needs.split()} == set(KINDS[kind]), kind
    root, asked = Client(node, "root"), set()
    if kind in REFUSALS:
        admin(f"acl add somebody all {pattern}")
    for name, rules, expected in users_of(kind):
        user = f"{kind}.{name}"
        admin.user(user)
        for line in BESIDE.get(kind, []):
            admin("acl " + line.format(user))
        for flag, operation in rules:
            admin(f"acl add {flag} {user} {operation} {pattern}")
        for operation in KINDS[kind]:
            assert admin.allows(f"{user} {operation} {resource}") == (operation in expected), (user, operation)
        kafka = Client(node, user)
        if kind == "topic":
            root.create_topic("m.doomed", 1)
            root.code(20, 1, "iis", ["m.auto"], 5000)
        for i, (needs, request) in enumerate(requests):
            assert is_done(node, kind, user, request, kafka) == (set(needs.split()) <= expected), (user, i, needs)
        if kind == "cluster":  # WriteTxnMarkers takes either
            marker = b"\0\2", i64(0), b"\0\0\0\2", compact("open"), b"\2", 0, b"\0", 0, b"\0\0"
            assert kafka.code(27, 1, "bbqbcbi", *marker) == (0 if expected & {"alter", "cluster-action"} else 31), user
        if kind in ("topic", "group") and "describe" in expected:
            told = kafka.topics([T])[0][T][1] if kind == "topic" else kafka.ask(15, 3, "iihssssii", [G], i8(1))[-1]
            assert told == sum(1 << NUMBERS[one] for one in expected & set(KINDS[kind])), user
        asked |= kafka.asked
    return asked


@test("slow")
def every_request_goes_by_the_rules():
    assert set(MATRIX) == {kind for kind, operations in KINDS.items() if operations}
    options = "--security.trust_loopback=false", "--cluster.total_partitions=2", "--kafka.group_session_timeout=30m"
    with Node(*options).start() as node:
        admin, asked = Admin(node), set()
        admin.user("root", "administrator")
        admin("vhost add v root")
        root, rabbit = Client(node, "root"), Rabbit(node, "root", "v")
        assert (root.create_topic(T, 1), root.create_topic("open", 1)) == (0, 0)
        assert (commit(root, "kept", T), commit(root, "open", "open"), commit(root, G, "open")) == (0, 0, 0)
        assert heartbeat(root, "shown", "a", names=[T])[0] == 0
        assert share.beat(root, "sharing", "a", names=[T])[0] == 0
        assert streams.Member(root, "a", [streams.subtopology("0", [T])], "streaming").beat() == 0
        assert share.alter(root, "idle", T, {0: 0}) == share.alter(root, "moved", T, {0: 0}) == 0
        IDS.update({topic: share.topic_id(root, topic) for topic in (T, "open")})
        assert root.code(22, 0, "i", "m.t", 1000) == 0
        rabbit.declare("m.q")
        rabbit.declare_exchange("m.x")
        for kind in sorted(MATRIX, key=lambda k: k == "cluster"):
            if kind == "cluster":  # its operations stand in for those on topics
                admin("acl add somebody all topic:*")
            asked |= check_kind(node, admin, kind)
        apis = re.findall(r"^X\((\w+), (\d+),", (TOP / "protocols/kafka/apis.def").read_text(), re.MULTILINE)
        assert {name for name, key in apis if int(key) not in asked} == OPEN_APIS


@test
def what_one_face_writes_the_others_show():
    with Node().start() as node:
        admin, k, r = Admin(node), Client(node), Resp(node.control)
        admin.user("ada")
        r.call("ACL", "SETUSER", "ada", "+@all")
        assert k.create_acls((TOPIC, "a*", LITERAL, "User:ada", "10.0.0.0/8", WRITE, DENY)) == [0]
        admin("acl add ada read group:g.*")
        assert k.describe_acls(GROUP) == [(GROUP, "g.", PREFIXED, "User:ada", "*", READ, ALLOW)]
        r.call("ACL", "SETUSER", "ada", "resetkeys", "%R~a:*", "resetchannels", "-flushall", "(~b +get)")
        admin("acl add ada write key:a:*")
        admin("acl add ada all channel:news")
        assert b" ~a:* resetchannels &news +@all -flushall (~b " in r.call("ACL", "LIST")[0]
        admin("permission set ada / ^c .* ^c")
        admin("permission set-topic ada / amq.topic ^{username}$", "")
        admin("acl add ada read routing-key:eu.* on amq.topic")
        assert [(p["write"], p["read"]) for p in admin("permission list-topic")] == [("^{username}$", r"^eu\.|(^$)")]
        assert admin.rules("ada") == [
            r"deny write topic:a\*",
            "allow read group:g.*",
            "allow read routing-key:eu.* on amq.topic in /",
            "allow read routing-key:~(^$) on amq.topic in /",
            "allow write routing-key:~^{username}$ on amq.topic in /",
            "allow read,write key:a:*",
            "allow read,write channel:news",
            "allow run command:@all",
            "deny run command:flushall",
            "allow read,write key:b",
            "allow run command:get",
            "allow use vhost:/",
            "allow read,configure queue:~^c in /",
            "allow read,configure exchange:~^c in /",
            "allow write queue:* in /",
            "allow write exchange:* in /",
        ]
        assert admin("acl explain ada read key:b")["rule"] == "allow ada read,write key:b"
        admin("acl delete ada read queue:~^c")
        assert [(p["configure"], p["read"]) for p in admin("permission list ada")] == [("^c", "")]
        assert "no such rule" in refusal(admin, "acl delete --deny ada run command:get")
        admin("acl delete --deny ada run command:flushall")
        assert b" +@all (~b " in r.call("ACL", "LIST")[0]
        admin("acl delete ada read key:a:*")
        assert b" %W~a:* " in r.call("ACL", "LIST")[0]
        ctl = [os.path.join(BUILD, "gomsgctl"), "-d", node.data, "acl"]
        subprocess.run([*ctl, "delete", "ada", "write", r"topic:a\*", "from", "10.0.0.0/8", "--deny"], check=True)
        assert k.describe_acls(TOPIC) == []
        assert "group:g.*" in subprocess.run([*ctl, "list"], check=True, capture_output=True, text=True).stdout
        admin("user delete ada")
        assert admin.rules("ada") == ["deny default group:g.*"]


@test
def mistakes_are_named():
    with Node().start() as node:
        admin, k = Admin(node), Client(node)
        for line, words in {
            "add ada read topik:a": "not a kind of resource",
            "add ada reed topic:a": "not an operation",
            "add ada write group:a": "the operations on group are",
            "add ada read topic:": "a name is missing",
            "add ada read topic:a*b": "at the end",
            "add ada read topic:a from example.org": "a host must be an address",
            "add ada read topic:a from 10.0.0.0/33": "a host must be an address",
            "add ada read topic:a in v": "may be followed",
            "add ada read queue:~(": "not a regular expression",
            "add ada read routing-key:a": "on EXCHANGE",
            "add --deny ada run verb:cluster-drain": "no such subcommand",
            "add --deny ada read": "USER OPERATION RESOURCE",
            "add ada read key:a": "no such user",
            "add guest read key:a": "may use all keys",
            "add guest all vhost:none": "no such virtual host",
            "delete ada read topic:a": "no such rule",
        }.items():
            assert words in refusal(admin, "acl " + line), line
        good = [TOPIC, "a", LITERAL, "User:ada", "*", READ, ALLOW]
        for at, wrong in [(0, 1), (0, 16), (0, CLUSTER), (1, ""), (1, "a\0"), (2, MATCH), (3, "ada"), (4, "::/129"),
                          (5, 1), (5, 99), (5, -1), (6, 1)]:  # fmt: skip
            assert k.create_acls((*good[:at], wrong, *good[at + 1 :])) == [42], (at, wrong)
        assert (k.describe_acls(0), k.delete_acls(1, NULL, 0), k.describe_acls()) == (42, 42, [])


@test
def kafkas_filters_and_hosts():
    with Node("--kafka.allow_everyone_if_no_acl_found=true").start() as node:
        admin, k = Admin(node), Client(node)
        acls = [(TOPIC, name, form, "User:ada", "*", READ, ALLOW) for name, form in
                [("*", LITERAL), ("a", PREFIXED), ("ab", LITERAL), ("ab", PREFIXED), ("b", PREFIXED)]]  # fmt: skip
        assert k.create_acls(*acls, acls[0]) == [0] * 6
        assert k.describe_acls(TOPIC, "ab", MATCH) == acls[:4]
        assert k.describe_acls(TOPIC, "ab") == acls[2:4]
        assert k.describe_acls(1, NULL, LITERAL) == [acls[0], acls[2]]
        assert k.describe_acls(1, NULL, 1, "User:bob") == k.describe_acls(1, NULL, 1, NULL, NULL, WRITE) == []
        assert k.delete_acls(TOPIC, "b", MATCH) == [acls[0], acls[4]]
        assert [k.topics([t])[0][t][0] for t in ("b", "a", "ac", "abc")] == [3, 29, 29, 29]
        assert k.create_topic("t", 1) == 0
        for host, code in [("127.0.0.2", 29), ("127.0.0.2/31", 29), ("::1", 29), ("127.0.0.0/31", 0), ("127.0.0.1", 0)]:
            assert k.create_acls((TOPIC, "t", LITERAL, "User:*", host, WRITE, ALLOW)) == [0]
            assert write(k, "t") == code, host
            assert len(k.delete_acls(TOPIC, "t", LITERAL, NULL, host)) == 1
        admin("acl add ada read topic:t from 2001:db8::/33")
        assert [admin.allows(f"ada read topic:t from 2001:db8:{n}::1") for n in ("7fff", "8000")] == [True, False]


def session_fetch(k, session, epoch, topics, wait_ms=0):
    k.request(1, 7, pack(-1, wait_ms, 1, 1 << 20, i8(0), session, epoch, topics, []))


def session_answer(k):
    *_, session, topics = unpack(["ihi", ["s", ["ihqqq", ["qq"], "B"]]], k.response())
    return session, [(p[1], bool(p[-1])) for t in topics for p in t[1]]


@test
def a_changed_rule_holds_for_open_connections():
    with Node().start() as node:
        admin = Admin(node)
        admin.user("ada")
        admin.user("root", "administrator")
        root, quiet, waiting, writer = Client(node, "root"), *(Client(node, "ada") for _ in range(3))
        assert root.create_topic("t", 1) == 0
        admin("acl add ada read,write topic:t")
        for k in quiet, waiting:
            session_fetch(k, 0, 0, [("t", [(0, i64(0), i64(0), 1000)])])
            k.session = session_answer(k)[0]
        session_fetch(waiting, waiting.session, 1, [], wait_ms=60000)
        admin("acl delete ada read topic:t")
        session_fetch(quiet, quiet.session, 1, [])
        assert session_answer(quiet)[1] == [(29, False)]
        assert write(writer, "t") == 0
        assert session_answer(waiting)[1] == [(29, False)]
        admin("acl add --deny ada write topic:t")
        assert writer.produce("t", 0, batch([b"x" * 600000] * 2))[0] == write(writer, "t") == 29
        admin("acl add ada read topic:t")
        session_fetch(quiet, quiet.session, 2, [])
        assert session_answer(quiet)[1] == [(0, True)]

        r, subscriber, rabbit = redis(node, "ada"), redis(node, "ada"), Rabbit(node, "ada")
        subscriber.call("PSUBSCRIBE", "n*")
        r.call("SET", "secret", "1")
        popper = redis(node, "ada")
        popper.send(popper.encode("BLPOP", "jobs", 0))
        eventually(lambda: b"blocked_clients:1" in r.call("INFO"))
        admin("acl add --deny ada write key:jobs")
        assert admin.call("LPUSH", "jobs", "x") == 1 and "NOPERM" in str(popper.reply())
        assert admin.call("LLEN", "jobs") == 1 and b"acl_access_denied_key:1" in r.call("INFO")
        admin.call("CONFIG", "SET", "acllog-max-len", 1)
        admin("acl add --deny * read key:secret from 127.0.0.0/8")
        admin("acl add --deny * read channel:news")
        assert "NOPERM" in refusal(r.call, "GET", "secret")
        together = r.pipeline([("GET", key) for key in ("{secret}", "secret", "{secret}s")])
        assert ["NOPERM" in str(reply) for reply in together] == [False, True, False]
        assert "denied" in refusal(r.call, "SORT", "list", "GET", "*")
        assert "NOPERM" in refusal(r.call, "SUBSCRIBE", "news") and len(admin.call("ACL", "LOG")) == 1
        assert subscriber.at_end()
        rabbit.send_to("amq.topic", "eu")
        admin("permission set-topic ada / amq.topic ^{username}$ .*")
        rabbit.send_to("amq.topic", "ada")
        said = "write access to topic 'eu' in exchange 'amq.topic' in vhost '/' refused for user 'ada'"
        assert said in refusal(rabbit.send_to, "amq.topic", "eu")
        rabbit = Rabbit(node, "ada")
        rabbit.method(1, 60, 40, b"\0\0" + shortstr("amq.topic") + shortstr("ada") + b"\0")
        copies = longstr(shortstr("CC") + b"A" + longstr(b"S" + longstr("eu")))
        rabbit.send(rabbit.frame(2, 1, b"\0\x3c\0\0" + i64(0) + b"\x20\0" + copies))
        assert said in refusal(rabbit.sync)
        admin("permission set-topic ada / amq.topic .* .*")
        rabbit = Rabbit(node, "ada")
        rabbit.send_to("amq.topic", "eu")
        rabbit.declare("q")
        rabbit.consume("q")
        admin("acl add --deny ada read queue:q")
        assert "read access to queue 'q' in vhost '/' refused" in refusal(rabbit.delivery)


@test
def no_wildcard_binds_a_routing_key_that_is_denied():
    with Node().start() as node:
        admin = Admin(node)
        admin.user("ada")
        Rabbit(node, "ada").declare("q")

        def bound(*keys):
            return [k for k in keys if refusal(Rabbit(node, "ada").bind, "q", "amq.topic", k) is None]

        admin("acl add --deny ada read routing-key:eu.pay on amq.topic")
        admin("acl add --deny ada read routing-key:us.pay.* on amq.topic")
        assert bound("#", "*.pay", "eu.*", "eu.pay.#", "us.#", "us.*.x") == []
        assert bound("eu.news.#", "asia.#", "eu.*x", "e.#") == ["eu.news.#", "asia.#", "eu.*x", "e.#"]
        assert not admin.allows("ada read routing-key:# on amq.topic")
        admin("acl add --deny ada read routing-key:~pay$ on amq.topic")
        assert bound("asia.*", "asia.news") == ["asia.news"]


@test
def no_zero_byte_gets_past_a_denial():
    with Node().start() as node:
        admin = Admin(node)
        admin.user("ada")
        admin("acl add --deny ada write routing-key:~^eu[.].*[.]pay$ on amq.topic")
        Rabbit(node, "ada").send_to("amq.topic", "eu.x.news")
        assert refusal(Rabbit(node, "ada").send_to, "amq.topic", "eu.\0.pay")


@test
def administrators_stay_in_and_nobody_becomes_one():
    with Node().start() as node:
        admin = Admin(node)
        admin.user("root", "administrator")
        admin.user("ada")
        acl = (TOPIC, "t", LITERAL, "User:ada", "*", READ, ALLOW)
        assert Client(node, "ada").create_acls(acl) == [31]
        admin("acl add ada run verb:*")
        for line in "acl add ada all cluster", "vhost add v ada", "user tags ada administrator":
            assert "NOPERM" in refusal(redis(node, "ada").call, "GOMSG", *line.split())
        admin("acl add bob all cluster")
        admin.call("ACL", "SETUSER", "ada", "+@all")
        admin("config set security.trust_loopback false")
        assert "beyond Redis" in refusal(redis(node, "ada").call, "ACL", "SETUSER", "bob", "on", ">mine")
        admin("config set security.trust_loopback true")
        admin("acl add ada alter cluster")
        assert Client(node, "ada").code(51, 0, "bibc", b"\0\2", compact("root"), b"\1\0\1\0") == 31
        admin("acl add * run verb:*")
        assert "NOPERM" in refusal(Resp(node.ports["resp"]).call, "GOMSG", "acl", "delete", "bob", "all", "cluster")
        admin("vhost add * ada")
        admin("acl delete ada use vhost:/")
        assert "refused" in refusal(Rabbit, node, "ada")
        for resource in "cluster", "topic:*", "verb:*", "key:*", "vhost:*":
            admin(f"acl add --deny * all {resource}")
        assert "a rule denies" in refusal(redis(node, "ada").call, "GOMSG", "status")
        assert Client(node, "root").create_acls(acl) == [0]
        assert redis(node, "root").call("SET", "k", "v")
        assert redis(node, "root").call("GOMSG", "acl", "delete", "--deny", "*", "all", "verb:*")
        Rabbit(node, "root").declare("q")


@test("slow", "faults")
def rules_hold_on_every_node_and_after_a_crash():
    with Cluster(3, "--cluster.total_partitions=2") as cluster:
        first, *others = cluster.members
        Admin(first)("acl add --deny * read key:secret")
        assert Client(others[0]).create_acls((TOPIC, "t", LITERAL, "User:ada", "*", READ, ALLOW)) == [0]

        def holds(member):
            return Client(member).topics(["t"])[0]["t"][0] == 29 and "NOPERM" in refusal(
                Resp(member.ports["resp"]).call, "GET", "secret"
            )

        assert all(holds(member) for member in cluster.members)
        first.restart()
        eventually(lambda: holds(first))


if __name__ == "__main__":
    run_tests()
