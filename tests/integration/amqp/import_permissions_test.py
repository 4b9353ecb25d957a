#!/usr/bin/env python3
"""gomsgctl import rabbitmq copies users and permissions. The source is a second node."""

import contextlib
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Rabbit
from import_access import SMALL, access_of, amqp_rights, imported, rabbitmq_definitions, redis_rights, user_names
from management import Api
from migration import Move
from node import Node
from runner import run_tests, test

USERS = "app", "eu", "chief", "outsider"


@contextlib.contextmanager
def source_and_target():
    with Node(*SMALL).start() as source, Node(*SMALL).start() as target:
        Admin(source).user("chief", "administrator")
        api = Api(source.ports["http"], "chief", PASSWORD)
        api("POST", "/definitions", rabbitmq_definitions())
        assert api.publish("shop", "amq.default", "salaries", "secret")
        ports = [f"127.0.0.1:{source.ports[name]}" for name in ("amqp", "http")]
        yield source, api, target, ("rabbitmq", ports[0], "--management", ports[1], "--peer-user", "chief")


def tags(node):
    return {row["name"]: row["tags"] for row in node.ctl("user", "list")}


@test
def the_same_clients_have_the_same_rights():
    with source_and_target() as (source, _, target, words):
        admin = Admin(target)
        assert imported(target, *words, "--dry-run").access["copied"]["users"] == 4
        assert user_names(target) == ["guest"] and len(admin("vhost list")) == 1
        done = imported(target, *words)
        assert done.names("MISSING") == ["app", "chief"] and done.access["state"] == "DIFFERS", done
        assert Rabbit(target, "chief", "shop").get("salaries")
        expected = [amqp_rights(source, user) for user in USERS]
        assert [amqp_rights(target, user) for user in USERS] == expected and list(map(len, expected)) == [2, 5, 6, 0]
        assert admin("permission list") == Admin(source)("permission list") and user_names(target) == user_names(source)
        assert admin("limit list") == Admin(source)("limit list") != []
        assert (tags(target)["chief"], tags(target)["app"]) == ("monitoring,policymaker", "management")
        for user in USERS:
            assert not admin.allows(user + " read topic:t") and redis_rights(target.ports["resp"], user, PASSWORD) == []
        assert imported(target, *words, "--keep-administrators").access["copied"] == {"users": 1}
        assert tags(target)["chief"] == "administrator" and imported(target, *words).access["copied"] == {}


@test
def a_tag_that_rabbitmq_does_not_know_gives_no_rights():
    with source_and_target() as (_, api, target, words):
        api("PUT", "/users/eu", {"password": PASSWORD, "tags": "Monitoring,IMPERSONATOR,Team"})
        assert "eu" in imported(target, *words).names("MISSING") and tags(target)["eu"] == "Team"


@test
def changes_at_the_source_follow():
    with source_and_target() as (source, api, target, words):
        with Move(target, "import", *words, GOMSG_PEER_PASSWORD=PASSWORD) as move:
            move.wait_for("the backlog is migrated")
            api("DELETE", "/users/outsider")
            api("DELETE", "/users/guest")
            api("DELETE", "/topic-permissions/shop/eu")
            api("DELETE", "/user-limits/eu/max-channels")
            api("PUT", "/users/app", {"password": "new", "tags": "management"})
            api("DELETE", "/permissions/shop/app")
            api("PUT", "/permissions/shop/eu", {"configure": "^$", "write": ".*", "read": "^$"})
            assert access_of(move.cut_over())["copied"]["users"] == 6
        assert user_names(target) == ["app", "chief", "eu"] and Api(target.ports["http"], "app", "new").get("/whoami")
        for listing in "permission list", "limit list":
            assert Admin(target)(listing) == Admin(source)(listing), listing
        # This source allows no routing key after the deletion, which it exports as empty patterns.
        assert [(p["user"], p["write"], p["read"]) for p in Admin(target)("permission list-topic")] == [("eu", "", "")]
        assert amqp_rights(target, "eu") == amqp_rights(source, "eu")


@test
def users_of_the_target_are_not_taken_over():
    with source_and_target() as (source, _, target, words):
        admin = Admin(target)
        admin("user add app other")
        admin("user add own other")
        admin.call("ACL", "SETUSER", "eu", "on", ">other", "~*", "+get")
        admin("acl add outsider read topic:salaries")
        admin("acl add * read topic:news")
        assert imported(target, *words, "--dry-run", code=1).names("CONFLICT") == ["app", "eu", "outsider"]
        assert "--replace-users" in imported(target, *words, code=1).said and admin("queues") == []
        assert imported(target, *words, "--skip-access").access["state"] == "UNKNOWN"
        assert {row["vhost"] for row in admin("permission list")} == {"/"}
        assert imported(target, *words, "--replace-users").names("EXTRA") == ["*", "own"]
        assert [amqp_rights(target, user) for user in USERS] == [amqp_rights(source, user) for user in USERS]
        admin("user disable eu")
        assert "MISSING user eu: it is disabled" in imported(target, *words).said and amqp_rights(target, "eu") == []
        assert admin("permission list app") == Admin(source)("permission list app")


@test
def a_passwordless_user_gives_no_rights_to_a_redis_password():
    with source_and_target() as (_, api, target, words):
        admin = Admin(target)
        rules = {"plain": ">other", "hashed": "#" + "0" * 64, "open": "nopass"}
        users = [{"name": name, "password_hash": "", "tags": "monitoring"} for name in (*rules, "external")]
        api("POST", "/definitions", {"users": users})
        for name, rule in rules.items():
            admin.call("ACL", "SETUSER", name, "on", rule, "~app:*", "+get")
        admin("user external external")
        assert imported(target, *words, "--dry-run", code=1).names("CONFLICT") == sorted(rules)
        imported(target, *words, code=1)
        assert not any(tags(target)[name] for name in rules)
        assert imported(target, *words, "--replace-users").names("EXTRA") == sorted(rules)


run_tests()
