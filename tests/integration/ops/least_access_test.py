#!/usr/bin/env python3
"""Only a grant gives access, and its removal takes effect at once (docs/security/authorization.md)."""

import re
import site
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import LITERAL, PASSWORD, TOPIC, Admin, Client, Rabbit, i8, redis, write
from local_cluster import Cluster
from management import Api
from node import BUILD, Node, eventually
from refusals import refusal
from runner import run_tests, test

SMALL = "--cluster.total_partitions=2"
TOPIC_REFUSED, CLUSTER_REFUSED = 29, 31


def allowed(client, *lines):
    """The commands that are not refused for lack of permission."""
    return [line for line in lines if "NOPERM" not in (refusal(client.call, *line.split()) or "")]


def alter_broker(kafka):
    return kafka.code(33, 0, "ii", [(i8(4), "", [])], i8(1))


def data_rights(node, user):
    rights = {
        "keys": allowed(redis(node, user), "GET k", "FLUSHALL", "PUBLISH c m", "ACL SETUSER other on") != [],
        "topics": write(Client(node, user), "t") != TOPIC_REFUSED
        or refusal(redis(node, user).call, "GOMSG", "topics", "records", "t") is None,
        "queues": refusal(Rabbit, node, user) is None,
    }
    return {name for name, has in rights.items() if has}


@test
def a_monitoring_user_can_only_monitor():
    with tempfile.TemporaryDirectory() as folder:
        declared = Path(folder, "users.yaml")
        declared.write_text(f"users:\n  - {{name: declared, password: {PASSWORD}, tags: [monitoring]}}\n")
        with Node(SMALL, f"--node.definitions={declared}").start() as node:
            admin = Admin(node)
            admin("topics create t")
            admin.user("root", "administrator")
            admin.user("at-once", "monitoring")
            for name in "later", "switched", "by-api":
                admin.user(name)
                assert data_rights(node, name) == {"keys", "topics", "queues"}
            admin("user disable switched")
            admin("user enable switched")
            admin("user tags later monitoring")
            admin("user tags switched monitoring")
            for name in "by-api", "new-by-api":
                body = {"password": PASSWORD, "tags": "monitoring"}
                assert Api(node.ports["http"], "root", PASSWORD).ask("PUT", "/users/" + name, body)[0] < 300
            for name in "declared", "at-once", "later", "switched", "by-api", "new-by-api":
                assert data_rights(node, name) == set(), name
                assert redis(node, name).call("GOMSG", "status")
            admin("user tags later")
            assert data_rights(node, "later") == set()
            admin("permission set at-once /")
            admin("acl add at-once run command:get")
            admin("acl add at-once read key:*")
            admin("user password at-once", PASSWORD)
            assert data_rights(node, "at-once") == {"keys", "queues"}


@test
def an_application_does_not_administer():
    administration = (
        "ACL SETUSER eve on",
        "ACL LIST",
        "CONFIG SET appendfsync no",
        "CONFIG SET maxmemory-policy allkeys-lru",
        "CONFIG SET notify-keyspace-events KEA maxmemory 1",
        "CONFIG SET log.retention 1h",
        "CLIENT PAUSE 1",
        "DEBUG SLEEP 0",
        "FAILOVER",
        "MONITOR",
        "GOMSG user add eve password",
        "GOMSG vhost delete /",
        "GOMSG shutdown",
        "SHUTDOWN",
    )
    frameworks = "CONFIG GET maxmemory", "CONFIG SET notify-keyspace-events Ex", "CLIENT LIST", "INFO", "FLUSHDB"
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin("topics create t")
        admin.user("app")
        admin.call("CONFIG", "SET", "requirepass", PASSWORD)
        for change in "user enable app", "user tags app administrator", "acl delete app all channel:*":
            admin(change)
            if "administrator" in change:
                assert allowed(redis(node, "app"), "ACL LIST") and alter_broker(Client(node, "app")) == 0
                admin("user tags app")
            app = redis(node, "app")
            assert allowed(app, *administration) == [], change
            assert all(refusal(app.call, *line.split()) is None for line in frameworks)
            assert app.call("CONFIG", "GET", "requirepass")[1] == b""
            assert data_rights(node, "app") == {"keys", "topics", "queues"}
            assert alter_broker(Client(node, "app")) == CLUSTER_REFUSED
        admin.call("ACL", "SETUSER", "app", "+@all")
        assert app.call("ACL", "SETUSER", "eve", "on") == app.call("CONFIG", "SET", "appendfsync", "no") == b"OK"
        admin.call("ACL", "SETUSER", "app", "-config")
        assert allowed(app, frameworks[1]) == []


@test
def all_commands_include_a_local_shutdown():
    with Node(SMALL, "--security.trust_loopback=auto").start() as node:
        Admin(node).call("ACL", "SETUSER", "ops", "on", ">" + PASSWORD, "~*", "+@all")
        client = redis(node, "ops")
        client.send(client.encode("SHUTDOWN"))
        assert client.at_end() and node.wait() == 0


@test
def a_removal_opens_nothing():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin("topics create t")
        admin("topics create open")
        admin.user("ada")
        admin.user("bob")
        admin("acl add ada all topic:t")
        admin("user delete ada")
        admin.user("ada")
        assert [write(Client(node, user), "t") for user in ("ada", "bob", None)] == [TOPIC_REFUSED] * 3
        assert Client(node).describe_acls() == Client(node).delete_acls() == []
        assert "deny default topic:t" in admin.rules("bob")
        admin("acl delete --deny * default topic:t")
        assert write(Client(node, "bob"), "t") == 0

        admin("permission set ada / ^own ^own ^own")
        admin("permission clear ada /")
        assert write(Client(node, "ada"), "open") == TOPIC_REFUSED
        admin("permission set ada /")
        assert write(Client(node, "ada"), "open") == 0

        admin("permission set-topic bob / amq.topic ^eu ^eu")
        admin("permission clear-topic bob /")
        assert admin("permission list-topic") == [] and refusal(Rabbit(node, "bob").send_to, "amq.topic", "us")
        admin("permission set-topic bob / amq.topic .* .*")
        Rabbit(node, "bob").send_to("amq.topic", "us")
        assert write(Client(node, "bob"), "open") == 0


@test
def the_explicit_setting_reopens_a_topic_as_kafka_does():
    with Node(SMALL, "--kafka.allow_everyone_if_no_acl_found=true").start() as node:
        admin, kafka = Admin(node), Client(node)
        admin("topics create t")
        admin("acl add ada all topic:t")
        assert write(kafka, "t") == TOPIC_REFUSED
        assert len(kafka.delete_acls(TOPIC, "t", LITERAL)) == 1 and write(kafka, "t") == 0


@test
def redis_connections_lose_their_rights():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        for command, change in (
            ("PING", "off"),
            ("BLPOP list 0", "off"),
            ("MONITOR", "-monitor"),
            ("MONITOR", "resetkeys ~app:*"),
            ("SYNC", "-@admin"),
            ("SYNC", "resetkeys ~app:*"),
            ("SUBSCRIBE c", "-subscribe"),
            ("CLIENT TRACKING ON BCAST", "-client"),
        ):
            admin.call("ACL", "SETUSER", "ada", "reset", "on", ">" + PASSWORD, "~*", "&*", "+@all")
            client = redis(node, "ada")
            client.send(client.encode("PING") + client.encode(*command.split()))
            assert client.reply() == b"PONG"
            if "BLPOP" not in command:
                assert not client.line().startswith(b"-"), command
            admin.call("ACL", "SETUSER", "ada", *change.split())
            assert client.at_end(), (command, change)
        admin.call("ACL", "SETUSER", "ada", "+@all")
        client = redis(node, "ada")
        assert client.call("ACL", "SETUSER", "ada", "off") == client.call("ACL", "SETUSER", "ada", "on") == b"OK"
        admin("user disable ada")
        assert client.at_end()


@test("slow", "faults")
def a_new_user_does_not_inherit_connections_on_a_lagging_node():
    with Cluster(3, SMALL) as cluster:
        first, _, late = cluster.members
        admin = Admin(first)
        admin.user("ada")
        clients = redis(late, "ada"), Client(late, "ada"), Rabbit(late, "ada")
        late.pause()
        eventually(lambda: admin("vhost trace off"), retry=("ERR", "TRYAGAIN", "CLUSTERDOWN"))
        admin("user delete ada")
        admin("user add ada another-password")
        late.resume()
        assert all(client.at_end() for client in clients)


@test
def key_patterns_confine():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin.call("CONFIG", "SET", "notify-keyspace-events", "KEA")
        admin.call("ACL", "SETUSER", "app", "on", ">" + PASSWORD, "~app:*", "&*", "+@all")
        admin.user("denied")
        admin("acl add --deny denied read,write key:secret*")
        admin.call("ACL", "SETUSER", "denied", "+@all")
        for user in "app", "denied":
            app, subscriber, tracker = redis(node, user), redis(node, user), redis(node, user)
            subscriber.call("PSUBSCRIBE", "__key*")
            tracker.call("HELLO", 3)
            tracker.call("CLIENT", "TRACKING", "ON", "BCAST")
            admin.call("SET", "secret", "1")
            admin.call("SET", "app:1", "1")
            assert [subscriber.reply()[2:] for _ in range(2)] == [
                [b"__keyspace@0__:app:1", b"set"],
                [b"__keyevent@0__:set", b"app:1"],
            ]
            assert tracker.reply() == [b"invalidate", [b"app:1"]]
            assert app.call("KEYS", "*") == app.call("SCAN", 0, "COUNT", 100000)[1] == [b"app:1"]
            assert app.call("EVAL", "return redis.call('KEYS', '*')", 0) == [b"app:1"]
            assert app.pipeline([("MULTI",), ("KEYS", "*"), ("EXEC",)])[2] == [[b"app:1"]]
            lines = "FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "RANDOMKEY", "CLUSTER GETKEYSINSLOT 1 1", "SLOWLOG GET"
            assert allowed(app, *lines, "DEBUG RELOAD", "MONITOR", "SYNC", "PSYNC ? -1") == []
            assert "No permissions" in refusal(app.call, "EVAL", "return redis.call('FLUSHALL')", 0)
            listing = Api(node.ports["http"], user, PASSWORD).ask("GET", "/console/keys")[1]
            assert listing["keys"] == [] and list(listing["folders"].values()) == [1], listing
            assert "'*' key" in admin.call("ACL", "DRYRUN", user, "FLUSHALL").decode()
        assert admin.call("GET", "secret") == b"1"
        admin.call("ACL", "SETUSER", "app", "%R~*")
        assert allowed(redis(node, "app"), "RANDOMKEY", "FLUSHALL") == ["RANDOMKEY"]


@test
def removing_the_last_restricted_sender_opens_no_keys_to_dead_letters():
    for removal in "user delete app", "permission clear app /":
        with Node(SMALL).start() as node:
            admin = Admin(node)
            admin("topics create sink")
            admin("keys sink sink")
            admin.user("unrestricted")
            admin("user delete unrestricted")
            assert admin.allows("amq.letters write topic:sink")
            admin.user("app")
            admin.call("ACL", "SETUSER", "app", "resetkeys", "~app:*")
            admin(removal)
            assert not admin.allows("amq.letters write topic:sink"), removal
            admin("acl add amq.letters write topic:sink")
            assert admin.allows("amq.letters write topic:sink")


@test
def removing_the_only_rule_of_a_restricted_sender_opens_no_keys_to_dead_letters():
    with Node(SMALL).start() as node:
        admin = Admin(node)
        admin("topics create sink")
        admin("keys sink sink")
        admin.user("app")
        admin("permission clear app /")
        admin("acl add app write exchange:orders")
        admin.call("ACL", "SETUSER", "app", "resetkeys", "~app:*")
        assert not admin.allows("amq.letters write topic:sink")
        admin("acl delete app write exchange:orders")
        assert not admin.allows("amq.letters write topic:sink")


@test
def exported_definitions_grant_no_more_than_their_source():
    with Node(SMALL).start() as old, Node(SMALL).start() as new:
        admin, file = Admin(old), Path(old.root) / "definitions.json"
        for user in "plain", "disabled", "denied", "keyless":
            admin.user(user)
        admin.user("watcher", "monitoring")
        admin("user disable disabled")
        admin("acl add --deny denied read queue:private")
        admin("acl add --deny watcher run verb:cluster.events")
        admin("acl add --deny plain read topic:t")  # an imported user has no access to topics anyway
        admin("permission set-topic keyless / amq.topic ^eu .*")
        admin("permission clear-topic keyless / amq.topic")
        argv = [Path(BUILD) / "gomsgctl", "-d", old.data, "definitions", "export", file]
        warnings = subprocess.run(argv, check=True, capture_output=True, text=True).stderr
        assert re.findall(r"omitted the user (\w+)", warnings) == ["denied", "disabled", "watcher"], warnings
        new.ctl("definitions", "import", file)
        assert [user["name"] for user in Admin(new)("user list")] == ["guest", "keyless", "plain"]
        Rabbit(new, "plain").send_to("amq.topic", "us")
        assert "refused" in refusal(Rabbit(new, "keyless").send_to, "amq.topic", "us")


if __name__ == "__main__":
    run_tests()
