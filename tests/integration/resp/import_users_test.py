#!/usr/bin/env python3
"""gomsgctl import redis copies ACL users. The source is Redis itself."""

import contextlib
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin
from access_clients import redis as logged_in
from import_access import SMALL, access_of, imported, redis_rights, user_names
from local_cluster import Cluster
from migration import Move
from node import Node, eventually, free_port
from redis_peer import Redis
from runner import run_tests, test
from wire import RespError

USERS = {
    "app": f"on >{PASSWORD} >next ~app:* &news +@read +set +publish -keys -pfselftest",
    "mixed": f"on >{PASSWORD} %R~hr:* +get (~app:* +set)",
    "anyone": "on nopass ~app:* +get",
    "gone": f"off >{PASSWORD} ~* +@all",
    "root": f"on >{PASSWORD} ~* &* +@all",
}
LOGINS = [(), ("word",), ("app", "next"), ("app", "wrong"), *((name, PASSWORD) for name in USERS)]
NO_DELAY = "--repl-diskless-sync-delay", "0"


def port_of(r):
    return r.sock.getpeername()[1]


def where(r):
    return "redis", f"127.0.0.1:{port_of(r)}"


def set_users(r, **users):
    for name, rules in users.items():
        r.call("ACL", "SETUSER", name, *rules.split())


@contextlib.contextmanager
def source_and_target():
    with Redis(*NO_DELAY) as redis, Node(*SMALL).start() as node:
        redis.call("MSET", "app:1", "x", "hr:1", "secret")
        yield redis, node


@test
def the_same_clients_have_the_same_rights():
    with source_and_target() as (redis, node):
        set_users(redis, **USERS, default="resetpass >word -del")
        words = *where(redis), "--peer-user", "root"
        assert "temporary administrator" in imported(node, *words, "-s", f"127.0.0.1:{node.ports['resp']}", code=1).said
        assert imported(node, *words, "--dry-run").access["copied"] == {"users": 6}
        assert user_names(node) == ["guest"] and node.resp().call("DBSIZE") == 0
        done = imported(node, *words)
        assert done.names("MISSING") == ["root"] and "root: it cannot run ACL SETUSER" in done.said, done
        expected = [redis_rights(port_of(redis), *login) for login in LOGINS]
        assert [redis_rights(node.ports["resp"], *login) for login in LOGINS] == expected
        assert len({str(rights) for rights in expected}) == 7
        assert user_names(node) == sorted([*USERS, "default", "guest"])
        for name in "root", "default", "anyone":
            assert not Admin(node).allows(name + " read topic:t") and not Admin(node).allows(name + " use vhost:/")
        assert not Admin(node).allows("root run verb:user.add")
        assert imported(node, *words[:4]).access["copied"] == {}


@test
def changes_at_the_source_follow():
    with source_and_target() as (redis, node):
        set_users(redis, **USERS)
        with Move(node, "import", *where(redis)) as move:
            move.wait_for("from now on")
            assert redis_rights(node.ports["resp"], "mixed", PASSWORD)
            redis.call("ACL", "DELUSER", "mixed", "root")
            set_users(redis, app="resetpass >new", late="on >new ~* +get", default="-del")
            assert access_of(move.cut_over())["state"] == "equal", move.said()
        for login in *LOGINS, ("app", "new"), ("late", "new"):
            assert redis_rights(node.ports["resp"], *login) == redis_rights(port_of(redis), *login), login


@test
def users_of_the_target_are_not_taken_over():
    with source_and_target() as (redis, node):
        admin = Admin(node)
        set_users(redis, app=USERS["app"], mixed=USERS["mixed"], root=USERS["root"], default="off")
        admin("user add app other")
        admin("user add own other")
        admin("user add root other administrator")
        admin("acl add mixed read topic:salaries")
        admin("acl add * read topic:news")
        words = *where(redis), "--peer-user", "root"
        assert imported(node, *words, "--dry-run", code=1).names("CONFLICT") == ["app", "mixed"]
        assert "--replace-users" in imported(node, *words, code=1).said and admin.call("DBSIZE") == 0
        done = imported(node, *words, "--replace-users")
        assert done.names("EXTRA") == ["*", "app", "mixed", "own"] and done.names("UNKNOWN") == ["root"], done
        port = node.ports["resp"]
        assert redis_rights(port, "app", "other") is None and redis_rights(port, "root", "other")
        assert redis_rights(port) == []
        assert redis_rights(port, "app", "next") == redis_rights(port_of(redis), "app", "next")
        admin("user disable mixed")
        set_users(redis, app="-set")
        assert imported(node, *words).names("MISSING") == ["mixed"] and redis_rights(port, "mixed", PASSWORD) is None
        assert "SET app:1 x" not in redis_rights(port, "app", "next")


@test
def a_source_that_hides_its_users():
    with source_and_target() as (redis, node):
        set_users(redis, copier=f"on >{PASSWORD} ~* +@all -acl", default="resetpass >word -acl")
        assert "+acl|list" in imported(node, *where(redis), "--peer-user", "copier", code=1).said
        assert node.resp().call("DBSIZE") == 0
        assert imported(node, *where(redis), "--peer-user", "copier", "--skip-access").access["state"] == "UNKNOWN"
        assert redis_rights(node.ports["resp"])
        assert imported(node, *where(redis), password="word").names("UNKNOWN") == ["*"]
        assert redis_rights(node.ports["resp"]) == [] and redis_rights(node.ports["resp"], "word")


@test
def an_open_source_does_not_open_the_target():
    with source_and_target() as (redis, node):
        assert "access" not in imported(node, *where(redis), password=None).said
        for rule in "-del", "+del":
            set_users(redis, default=rule)
            imported(node, *where(redis), password=None)
            assert redis_rights(node.ports["resp"]) == redis_rights(port_of(redis))
        node.resp().call("CONFIG", "SET", "requirepass", "word")
        assert imported(node, *where(redis), password=None).names("MISSING") == ["default"]
        assert redis_rights(node.ports["resp"]) == []


@test
def the_subcommand_rejects_bad_input_and_strangers():
    with Node(*SMALL).start() as node:
        admin = Admin(node)
        for name, kind, data in (
            ("a", "redis", "on (~a"),
            ("a", "redis", "#12"),
            ("", "redis", "on"),
            ("a", "scram", "AQ=="),
        ):
            assert admin("user import", name, kind, "apply", "keep", data)["state"] == "invalid", data
        admin.user("boss", "administrator")
        admin.call("ACL", "SETUSER", "narrow", "on", ">" + PASSWORD, "~a", "+@all")
        calls = [
            (admin, "a", "redis", "apply", "keep"),
            (admin, "a", "other", "apply", "keep", "on"),
            (node.resp(), "boss", "redis", "apply", "replace", "on nopass"),
            (logged_in(node, "narrow"), "a", "redis", "apply", "keep", "on nopass ~* +@all"),
        ]
        for client, *words in calls:
            assert isinstance(client.pipeline([("GOMSG", "user", "import", *words)])[0], RespError), words
        assert user_names(node) == ["boss", "guest", "narrow"]


@test("slow")
def masters_must_agree_on_a_user():
    buses = free_port(), free_port()
    options = *NO_DELAY, "--cluster-enabled", "yes", "--cluster-port"
    with Redis(*options, str(buses[0])) as a, Redis(*options, str(buses[1])) as b, Cluster(3) as cluster:
        a.call("CLUSTER", "ADDSLOTSRANGE", 0, 8191)
        b.call("CLUSTER", "ADDSLOTSRANGE", 8192, 16383)
        a.call("CLUSTER", "MEET", "127.0.0.1", port_of(b), buses[1])
        eventually(lambda: all(b"cluster_state:ok" in r.call("CLUSTER", "INFO") for r in (a, b)), 60)
        for master, other in (a, "app"), (b, "root"):
            master.pipeline([("SET", f"app:{i}", i) for i in range(100)])
            set_users(master, app=USERS["app"], mixed=USERS[other], default="resetpass >word")
        set_users(a, app="~a ~b")
        set_users(b, app="~b ~a", anyone=USERS["anyone"])
        assert imported(cluster.nodes[1], *where(a), password="word").names("MISSING") == ["anyone", "mixed"]
        assert imported(cluster.nodes[2], *where(b), password="word").access["state"] == "DIFFERS"
        assert user_names(cluster.nodes[1]) == ["app", "default", "guest"]
        assert sum(Admin(node).call("DBSIZE") for node in cluster.nodes.values()) == 100


run_tests()
