"""A user that may run ACL SETUSER grants no rights on other protocols that it lacks."""

import contextlib
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Client, redis, write
from node import Node
from refusals import refusal
from runner import run_tests, test

EVERYTHING = "on", ">" + PASSWORD, "~*", "+@all"


@contextlib.contextmanager
def restricted_administrator():
    with Node("--node.threads=1", "--cluster.total_partitions=1").start() as node:
        admin = Admin(node)
        admin("topics create orders")
        admin.call("ACL", "SETUSER", "ops", "on", ">" + PASSWORD, "~app:*", "+@all")
        yield node, admin, redis(node, "ops")


def rights_beyond_redis(node, user):
    client = redis(node, user)
    lines = "GOMSG PRODUCE orders k v", "CONFIG SET appendfsync everysec"
    return [write(Client(node, user), "orders") == 0] + [refusal(client.call, *x.split()) is None for x in lines]


@test
def grants_of_a_restricted_user_apply_only_to_redis():
    with restricted_administrator() as (node, admin, ops):
        admin.call("ACL", "SETUSER", "granted", *EVERYTHING)
        assert all(rights_beyond_redis(node, "granted"))
        ops.call("ACL", "SETUSER", "new", *EVERYTHING)
        ops.call("ACL", "SETUSER", "named", *EVERYTHING, "-get", "+gomsg|produce", "+gomsg|vhost")
        ops.call("ACL", "SETUSER", "granted", "-get")
        ops.call("ACL", "SETUSER", "granted", "+@all")
        ops.call("ACL", "SETUSER", "ops", "reset", *EVERYTHING)
        ops.call("ACL", "SETUSER", "second-hand", *EVERYTHING)
        assert not any(b"redis-only" in line for line in admin.call("ACL", "LIST"))
        node.restart()
        for user in "new", "named", "granted", "ops", "second-hand":
            assert redis(node, user).call("SET", "any", "v") == b"OK"
            assert not any(rights_beyond_redis(node, user)), user
        assert "NOPERM" in refusal(redis(node, "named").call, "GOMSG", "vhost", "trace", "off")
        admin = Admin(node)
        admin.call("ACL", "SETUSER", "new", ">another")
        assert not any(rights_beyond_redis(node, "new"))
        admin.call("ACL", "SETUSER", "new", "reset", *EVERYTHING)
        assert all(rights_beyond_redis(node, "new"))


@test
def a_restricted_user_cannot_take_over_an_unrestricted_one():
    with restricted_administrator() as (node, admin, ops):
        admin.call("ACL", "SETUSER", "app", *EVERYTHING)
        for rule in ">mine", "#" + "0" * 64, "nopass", "on":
            assert "NOPERM" in refusal(ops.call, "ACL", "SETUSER", "app", rule)
        assert "NOPERM" in refusal(ops.call, "CONFIG", "SET", "timeout", "77", "requirepass", "mine")
        assert ops.call("CONFIG", "GET", "timeout") == [b"timeout", b"0"]
        ops.call("ACL", "SETUSER", "app", "&news")
        assert all(rights_beyond_redis(node, "app"))


@test
def a_restricted_user_cannot_create_a_name_of_another_protocol():
    with restricted_administrator() as (_, admin, ops):
        for name in "ANONYMOUS", "amq.letters":
            for rules in EVERYTHING, ("~*", "+@all"):
                assert "NOPERM" in (refusal(ops.call, "ACL", "SETUSER", name, *rules) or ""), name
        assert admin.call("ACL", "USERS") == [b"default", b"guest", b"ops"]


@test
def an_imported_default_neither_has_nor_grants_kafka_rights():
    with Node("--node.threads=1", "--cluster.total_partitions=1", "--security.trust_loopback=false").start() as node:
        admin = Admin(node)
        admin("topics create orders")
        admin("user import default redis apply keep", f"on >{PASSWORD} ~* &* +@all")
        assert not any(rights_beyond_redis(node, "default")[:2])
        default = redis(node, "default")
        default.call("CONFIG", "SET", "requirepass", PASSWORD)
        default.call("ACL", "SETUSER", "first", *EVERYTHING)
        admin("user tags default kafka")
        assert all(rights_beyond_redis(node, "default")[:2])
        admin("user tags default")
        default.call("ACL", "SETUSER", "default", "nopass")
        default.call("ACL", "SETUSER", "second", *EVERYTHING)
        for user in "first", "second":
            assert not any(rights_beyond_redis(node, user)), user


@test
def changing_its_own_password_costs_a_user_nothing():
    with restricted_administrator() as (node, admin, ops):
        admin.call("ACL", "SETUSER", "ops", "~orders")
        ops.call("ACL", "SETUSER", "ops", "resetpass", ">" + PASSWORD)
        assert rights_beyond_redis(node, "ops") == [False, True, False]


if __name__ == "__main__":
    run_tests()
