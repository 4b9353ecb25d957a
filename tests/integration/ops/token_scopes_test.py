"""A scoped token gives no more access than its scopes, and none after it is replaced."""

import contextlib
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Rabbit, create, write
from mock_identity_provider import Provider, encoded
from node import Node, eventually
from refusals import refusal
from runner import run_tests, test
from tls_nodes import Authority
from token_clients import KafkaClient, amqp, http, redis
from wire import Resp, longstr, shortstr

SMALL = ("--node.threads=1", "--cluster.total_partitions=1")
ALL_OF_REDIS = "redis:+@all redis:~* redis:&*"
TOPIC_DENIED = 29


@contextlib.contextmanager
def scoped_node():
    with Authority("127.0.0.1") as ca, Provider(ca) as idp:
        options = f"--security.token_keys_url={idp.url}/keys", "--security.token_scopes=true"
        with Node(*SMALL, *options, *(o for o in idp.options() if "discovery" not in o)).start() as node:
            eventually(lambda: node.metric("gomsg_token_keys") == 1, 60, 0.05)
            yield node, idp, Admin(node)


def survives_login(node, admin, token, command, *credentials):
    """Whether a connection that ran the command with the token is still open after another AUTH."""
    r = redis(node, token)
    r.call("HELLO", 3)
    client_id = r.call("CLIENT", "ID")
    r.call(*command.split())
    with contextlib.suppress(EOFError, OSError):
        r.call("AUTH", *credentials)
    return bool(admin.call("CLIENT", "LIST", "ID", client_id))


@test
def another_login_ends_what_only_the_token_allowed():
    with scoped_node() as (node, idp, admin):
        admin.call("ACL", "SETUSER", "weak", "on", ">" + PASSWORD, "+ping")
        admin.user("strong", "administrator")
        full, weak = idp.token(ALL_OF_REDIS), idp.token("redis:+ping")
        logins = [full], ["strong", PASSWORD], [weak], ["weak", PASSWORD]
        commands = "SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE news", "MONITOR", "CLIENT TRACKING ON BCAST"
        survived = {c: [survives_login(node, admin, full, c, *login) for login in logins] for c in commands}
        assert all(row == [True, True, False, False] for row in survived.values()), survived
        assert not survives_login(node, admin, full, "SUBSCRIBE news", idp.token("redis:&*"))
        assert survives_login(node, admin, full, "PING", weak)


@test
def operators_can_close_the_connections_of_a_token_user():
    with scoped_node() as (node, idp, admin):
        r = redis(node, idp.token())
        assert admin.call("CLIENT", "KILL", "USER", "ada") == 1 and r.at_end()


@test
def only_claims_that_are_read_can_invalidate_a_token():
    with scoped_node() as (node, idp, admin):
        assert redis(node, idp.token(ALL_OF_REDIS, name="a\0b", id=1 << 70)).call("PING") == b"PONG"
        for claims in {"scope": ["gomsg.redis:+@all", "gomsg.redis:-flushall\0"]}, {"typ": "ID"}, {"nbf": "0"}:
            assert "WRONGPASS" in refusal(redis, node, idp.token(ALL_OF_REDIS, **claims)), claims


@test
def claims_cannot_widen_patterns():
    with scoped_node() as (node, idp, admin):
        admin("queue create q")
        for team, allowed in ("eu", True), ("a#EXT#", True), ("#", False), ("eu.#", False):
            a = amqp(node, idp.token("write:*/q read:*/amq.topic/{team}.*", team=team))
            assert (refusal(Rabbit.bind, a, "q", "amq.topic", team + ".#") is None) == allowed, team
        admin("acl add * configure queue:~^{username}-")
        amqp(node, idp.token("read:*/q")).declare("ada-1")
        assert "ACCESS_REFUSED" in refusal(amqp(node, idp.token("read:*/q", sub=".*")).declare, "ada-2")


@test
def invalid_tokens_are_rejected():
    with scoped_node() as (node, idp, _):
        _, body, signature = idp.token().split(".")
        tokens = [f"{encoded(head)}.{body}.{signature}" for head in (b'{"alg":"none"}', b'{"alg":"HS256"}')]
        tokens += [idp.token(**claim) for claim in ({"aud": "x"}, {"iss": None}, {"exp": 1}, {"nbf": time.time() * 2})]
        tokens += [idp.token(sub=name) for name in ("guest", "a\0administrator", "a\nid=1")]
        accepted = [i for i, token in enumerate(tokens) if not refusal(redis, node, token)]
        assert not accepted, accepted


@test
def a_token_of_the_maximum_size_works():
    with scoped_node() as (node, idp, admin):
        admin("config set security.trust_loopback false")
        token = idp.token("tag:administrator redis:+ping " + " ".join(f"read:*/{i:034}" for i in range(250)))
        assert 16000 < len(token) <= 16384, len(token)
        assert redis(node, token).call("PING") == b"PONG" and http(node, token, "/api/queues")[0] == 200
        assert create(KafkaClient(node).present(token), "t") == 0
        assert amqp(node, token)


@test
def the_name_of_an_administrator_grants_nothing():
    with scoped_node() as (node, idp, admin):
        admin.user("root", "administrator")
        admin("queue create q")
        admin("topics create t")
        token = idp.token(ALL_OF_REDIS, sub="root")
        objects = ["GOMSG queue purge q", "GOMSG exchange create x", "GOMSG topics delete t"]
        others = ["GOMSG user password root x", "GOMSG PRODUCE t k v", "GOMSG PUBLISH amq.topic k v"]
        others += ["ACL SETUSER root nopass", "ACL DELUSER root", "CONFIG SET security.trust_loopback false"]
        others += ["GOMSG topics create u", "GOMSG definitions export", "CONFIG SET requirepass x"]
        r = redis(node, token)
        allowed = [line for line in objects + others if not refusal(r.call, *line.split())]
        assert not allowed, allowed
        assert write(KafkaClient(node).present(token), "t") == TOPIC_DENIED
        assert http(node, token, "/api/console/topics/t", "DELETE")[0] == 401
        subcommands = "redis:+gomsg|queue redis:+gomsg|exchange redis:+gomsg|topics "
        for scopes, works in ("read:*/other", False), ("read:*/q configure:*/x kafka:delete:topic:t", True):
            r.call("AUTH", idp.token(subcommands + scopes, sub="root"))
            errors = [refusal(r.call, *line.split()) for line in objects]
            assert all((error is None) == works for error in errors), errors


@test
def dead_letters_need_a_rule_to_reach_keys():
    def text(name, value):
        return shortstr(name) + b"S" + longstr(value)

    with scoped_node() as (node, idp, admin):
        owner = amqp(node, idp.token("tag:administrator configure:*/* read:*/* write:*/*", sub="root"))
        admin("topics create shared --redis-stream")
        for name in "shared", "plain":
            owner.declare(name, arguments=text("x-queue-type", b"stream"))
            Rabbit.bind(owner, name, "amq.fanout", "")
        a = amqp(node, idp.token("configure:*/* read:*/* write:*/*"))
        a.declare("mine", arguments=text("x-dead-letter-exchange", b"amq.fanout") + shortstr("x-message-ttl") + b"b\0")
        a.publish("mine", b"letter")
        kafka = KafkaClient(node)
        eventually(lambda: "letter" in str(kafka.fetch("plain", 0, 0)), 60)
        assert admin.call("XLEN", "shared") == 0
        assert not admin.allows("amq.letters write topic:shared")
        admin("acl add amq.letters write topic:shared")
        eventually(lambda: admin.call("XLEN", "shared") == 1, 60)
        assert admin.allows("amq.letters write topic:shared")


@test
def a_node_without_token_keys_ignores_bearer_tokens():
    """An authenticating proxy may add its own token to each request."""
    with Node(*SMALL).start() as node:
        assert http(node, "of-a-proxy", "/api/console/session")[0] == 200
        assert http(node, "of-a-proxy", "/api/whoami")[0] == 401
        assert "No such user" in refusal(Resp(node.ports["resp"]).call, "CLIENT", "KILL", "USER", "ada")


run_tests()
