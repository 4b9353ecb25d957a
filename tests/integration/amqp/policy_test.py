"""Policies and limits through restarts, over the nodes of a cluster, and as gomsgctl shows them.
compat-tests/amqp/policies_and_limits.py has what they mean to a client."""

import json
import os
import site
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, confirmed_to, formed, move_leader, roles
from amqp_methods import count
from node import BUILD, PATIENCE, Node, eventually
from runner import run_tests, test
from wire import Amqp, AmqpClosed, longstr, shortstr


def ctl(node, *words, code=0):
    argv = [os.path.join(BUILD, "gomsgctl"), "-d", node.data, "--json", *words]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code, (words, done.stdout, done.stderr)
    return json.loads(done.stdout or "null") if code == 0 else done.stderr


def fill(c, queue, n, body=b"0123456789"):
    if not hasattr(c, "sent"):
        c.confirm_select()
        c.sent = 0
    c.send(c.publish_bytes(queue, body) * n)
    c.sent += n
    assert confirmed_to(c, c.sent) == []


def refusal(func, *args):
    try:
        func(*args)
    except AmqpClosed as e:
        return e.text
    return ""


@test
def gomsgctl_shows_what_was_set_and_says_what_is_wrong():
    with Node() as node:
        node.start()
        Amqp(node.ports["amqp"]).declare("jobs")
        ctl(node, "policy", "set", "/", "p", "^j", '{"max-length":9,"ha-mode":"all"}', "-1", "queues")
        ctl(node, "operator-policy", "set", "/", "cap", "", '{"max-length":5}')
        ctl(node, "limit", "set", "user", "guest", "max-channels", "7")
        ctl(node, "limit", "set", "user", "guest", "max-connections", "8")
        ctl(node, "limit", "clear", "user", "guest", "max-connections")
        node.restart()
        (row,) = ctl(node, "policy", "list", "/")
        assert json.loads(row.pop("definition")) == {"max-length": 9, "ha-mode": "all"}
        assert row == {"vhost": "/", "name": "p", "pattern": "^j", "apply_to": "queues", "priority": -1}
        assert ctl(node, "policy", "explain", "/", "queue", "jobs") == {
            "policy": "p",
            "operator_policy": "cap",
            "definition": '{"max-length":5,"ha-mode":"all"}',
        }
        assert ctl(node, "limit", "list") == [{"of": "user", "name": "guest", "limit": "max-channels", "value": 7}]
        ctl(node, "operator-policy", "clear", "/", "cap")
        assert ctl(node, "operator-policy", "list") == []
        for words, text in (
            (["policy", "set", "/", "p", "(", '{"expires":1}'], "pattern should be regular expression"),
            (["policy", "set", "/", "p", "", '{"expires":0}'], "0 is not a valid queue expiry"),
            (["policy", "set", "/", "p", "", "{"], "JSON object"),
            (["policy", "set", "nowhere", "p", "", '{"expires":1}'], "no such virtual host"),
            (["policy", "clear", "/", "none"], "no such policy"),
            (["policy", "explain", "/", "exchange", "jobs"], "none of that name"),
            (["limit", "set", "vhost", "/", "max-channels", "1"], "a vhost has"),
            (["limit", "set", "vhost", "/", "max-queues", "many"], "should be a number"),
            (["limit", "set", "user", "nobody", "max-channels", "1"], "no such user"),
            (["vhost", "queue-type", "/", "odd"], "one of classic"),
        ):
            assert text in ctl(node, *words, code=1), words


@test
def policies_reach_queues_that_nobody_has_opened():
    with Node() as node:
        node.start()
        c = Amqp(node.ports["amqp"])
        for name in ("long", "stale", "forgotten"):
            c.declare(name)
            fill(c, name, 10)
        node.restart()
        ctl(node, "policy", "set", "/", "long", "^long", '{"max-length":3}')
        ctl(node, "policy", "set", "/", "stale", "^stale", '{"message-ttl":1}')
        ctl(node, "policy", "set", "/", "forgotten", "^forgotten", '{"expires":50}')
        eventually(lambda: ctl(node, "vhost", "list")[0]["queues"] == 2)
        c = Amqp(node.ports["amqp"])
        eventually(lambda: (count(c, "long"), count(c, "stale")) == (3, 0))


@test
def a_policy_reaches_every_open_queue():
    with Node() as node:
        node.start()
        c = Amqp(node.ports["amqp"])
        names = ["q%d" % i for i in range(300)]
        for name in names:  # transient, nowait
            c.method(1, 50, 10, b"\0\0" + shortstr(name) + b"\x10" + longstr(b""))
            c.send(c.publish_bytes(name, b"m") * 2)
        c.sync()
        ctl(node, "policy", "set", "/", "one", "", '{"max-length":1}')
        eventually(lambda: {row["ready"] for row in ctl(node, "queues")} == {1})


@test("slow", "faults")
def policies_and_limits_hold_over_the_nodes():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        c = amqp(a)
        c.declare(q)
        fill(c, q, 10)
        b.ctl("policy", "set", "/", "short", "", '{"max-length":4}')
        eventually(lambda: count(c, q) == 4)
        move_leader(cluster, q, b)
        fill(c, q, 10)
        assert count(c, q) == 4

        b.ctl("limit", "set", "user", "rig", "max-channels", 2)
        second = amqp(leader)
        assert "maximum allowed user limit of (2)" in refusal(amqp, b)
        b.ctl("limit", "clear", "user", "rig", "max-channels")
        b.ctl("limit", "set", "vhost", "/", "max-connections", 2)
        assert "connection limit (2) is reached" in refusal(amqp, b)
        b.ctl("limit", "set", "vhost", "/", "max-queues", 1)
        assert "queue limit in vhost '/' (1) is reached" in refusal(second.declare, "another")
        leader.kill()  # its connections count no more
        assert refusal(amqp, b) == ""


@test
def changes_that_are_made_at_once_all_hold():
    """Each writes more than it was asked to change, and starts from its node's view."""
    with formed() as cluster, ThreadPoolExecutor(2) as pool:
        a, b, _ = cluster.living()
        one, other = a.resp(20 * PATIENCE), b.resp(20 * PATIENCE)

        def verb(c, words):
            return c.pipeline([("GOMSG", *words.split())])[0]

        def at_once(first, second):
            return list(pool.map(verb, (one, other), (first, second)))

        def api(node, path, body=None, method="PUT"):
            url = f"http://{node.host}:{node.ports['http']}/api/{path}"
            headers = {"Authorization": "Basic cmlnOnJpZw==", "Content-Type": "application/json"}  # rig:rig
            request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
                return json.loads(answer.read() or "null")

        def put(node, limit, value):
            api(node, "vhost-limits/%2f/" + limit, {"value": value})

        def described(vhost):
            row = api(a, f"vhosts/{vhost}?disable_stats=true", method="GET")
            return row["description"], row["tags"]

        for c in one, other:
            c.call("AUTH", "rig", "rig")
        for n in range(100, 103):
            at_once(f"limit set user rig max-channels {n}", f"limit set user rig max-connections {n}")
            list(pool.map(put, (a, b), ("max-queues", "max-connections"), (n, n)))
            assert [row["value"] for row in a.ctl("limit", "list")] == [n] * 4
        for n in range(3):
            verb(one, "user add eve former")
            at_once(f"user password eve new-{n}", f"user tags eve tag-{n}")
            assert a.resp(20 * PATIENCE).call("AUTH", "eve", f"new-{n}") == b"OK"
            assert [u["tags"] for u in a.ctl("user", "list") if u["name"] == "eve"] == [f"tag-{n}"]
            at_once("user delete eve", "user tags eve administrator")
            assert "eve" not in [u["name"] for u in a.ctl("user", "list")]
        at_once("config set cluster.min_insync 1", "config set cluster.replication_factor 4")
        values = {row["name"]: row["value"] for row in a.ctl("config", "get", "cluster.*")}
        assert (values["cluster.min_insync"], values["cluster.replication_factor"]) == ("1", "4")

        for n in "012":
            list(pool.map(api, (a, b), ("vhosts/v",) * 2, ({"description": n}, {"tags": [n]})))
            assert described("v") == (n, [n])
        twice = [{"name": "w", "description": "d"}, {"name": "w", "tags": ["t"]}]
        api(a, "definitions", {"vhosts": twice}, "POST")
        assert described("w") == ("d", ["t"])

        for name in "abc":
            enable = "cdc enable --no-snapshot --topic changes --match"
            answers = at_once(f"{enable} x* --name {name}", f"{enable} y* --name {name}")
            assert sum("another capture has this name" in str(x) for x in answers) == 1, answers
            answers = at_once(f"{enable} x* --name {name}1", f"{enable} x* --name {name}2")
            assert answers == [b'{"ok":true}'] * 2

        def load(c, name, result, function=None):
            code = f"#!lua name={name}\nredis.register_function('{function or name}', function() return {result} end)"
            return c.pipeline([("FUNCTION", "LOAD", code)])[0]

        for name in "abc":
            assert list(pool.map(load, (one, other), (name, name), (1, 2))).count(name.encode()) == 1
            assert list(pool.map(load, (one, other), (name * 2,) * 2, (1, 1))) == [name.encode() * 2] * 2
            answers = list(pool.map(load, (one, other), (name + "1", name + "2"), (1, 2), (name + "0",) * 2))
            assert sum(f"Function {name}0 already exists" in str(x) for x in answers) == 1, answers
            assert all(isinstance(x, bytes) for x in pool.map(load, (one, other), (name + "3", name + "4"), (1, 2)))


if __name__ == "__main__":
    run_tests()
