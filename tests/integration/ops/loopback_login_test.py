"""Local clients need no login only until a user gets a password, and pages of other sites are never local."""

import base64
import http.client
import site
import socket
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster
from node import Node, eventually
from runner import run_tests, test
from sasl_clients import SaslKafka
from wire import Amqp, AmqpClosed, Resp, RespError

DEFAULT = "--security.trust_loopback=auto"  # the harness sets true
ADVICE = "security.trust_loopback"
EVERYTHING = {"redis", "kafka", "amqp", "metrics", "api", "console"}
CLOSE_ON_REFUSAL = b"\x0ccapabilitiesF\x00\x00\x00\x1f\x1cauthentication_failure_closet\x01"


def get(node, path, login=None, host=None):
    headers = {"Host": host} if host else {}
    if login:
        headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
    connection = http.client.HTTPConnection(node.host, node.ports["http"], timeout=30)
    connection.request("GET", path, headers=headers)
    response = connection.getresponse()
    return response.status, response.read().decode()


def amqp_refusal(node, user="guest", password="guest"):
    try:
        Amqp(node.ports["amqp"], user, password, properties=CLOSE_ON_REFUSAL).close()
    except AmqpClosed as refusal:
        return str(refusal)
    return None


def redis_reply(node, *words):
    return node.resp().pipeline([words])[0]


def open_without_login(node):
    attempts = {
        "redis": not isinstance(redis_reply(node, "PING"), RespError),
        "kafka": SaslKafka(node.ports["kafka"]).is_served(),
        "amqp": amqp_refusal(node) is None,
        "metrics": get(node, "/metrics")[0] == 200,
        "api": get(node, "/api/overview", "guest:guest")[0] == 200,
        "console": get(node, "/api/console/pulse")[0] == 200,
    }
    return {name for name, works in attempts.items() if works}


@test
def the_first_password_ends_the_trust_for_good():
    with Node(DEFAULT).start() as node:
        node.ctl("user", "external", "without-password")
        assert open_without_login(node) == EVERYTHING
        redis, subscriber, kafka, amqp = (
            node.resp(),
            node.resp(),
            SaslKafka(node.ports["kafka"]),
            Amqp(node.ports["amqp"]),
        )
        subscriber.call("SUBSCRIBE", "news")
        assert redis.call("PING") and kafka.is_served()

        node.ctl("user", "create", "app", "secret")
        assert open_without_login(node) == set()
        assert subscriber.at_end() and kafka.at_end() and amqp.at_end()
        assert ADVICE in str(redis.pipeline([["GET", "k"]])[0])
        assert redis.pipeline([["AUTH", "app", "secret"], ["SET", "k", "v"]]) == [b"OK", b"OK"]
        assert ADVICE in amqp_refusal(node) and ADVICE in get(node, "/api/overview", "guest:guest")[1]
        assert amqp_refusal(node, "app", "secret") is None

        node.ctl("user", "delete", "app")
        assert open_without_login(node) == set()
        node.stop()
        Path(node.data, "login-required").unlink()  # a backup does not have this file
        node.start()
        assert open_without_login(node) == set()
        node.ctl("config", "set", "security.trust_loopback", "yes")
        assert open_without_login(node) == EVERYTHING


@test
def the_client_that_sets_the_first_password_gets_its_reply():
    def by_kafka(node):
        kafka = SaslKafka(node.ports["kafka"])
        assert kafka.alter("app", 1, "secret") == 0
        assert not kafka.is_served()

    def by_redis(node):
        assert redis_reply(node, "ACL", "SETUSER", "app", "on", ">secret") == b"OK"

    for set_password in by_kafka, by_redis:
        with Node(DEFAULT).start() as node:
            set_password(node)
            assert open_without_login(node) == set()


@test
def a_request_behind_the_first_password_is_not_served():
    with Node(DEFAULT).start() as node:
        kafka, requests = SaslKafka(node.ports["kafka"]), []
        send, response = kafka.send, kafka.response
        kafka.send, kafka.response = requests.append, lambda: bytes(64)
        for user in "app", "intruder":
            kafka.alter(user, 1, "secret")
        send(b"".join(requests))
        kafka.correlation -= 1
        assert b"app" in response() and kafka.at_end()
        assert "intruder" not in node.ctl("user", "list")


@test
def requirepass_can_be_set_and_cleared_on_one_connection():
    with Node(DEFAULT).start() as node:
        redis = node.resp()
        assert redis.call("CONFIG", "SET", "requirepass", "secret") == b"OK"
        assert redis.call("AUTH", "secret") == b"OK"
        assert open_without_login(node) == set()
        assert redis.call("CONFIG", "SET", "requirepass", "") == b"OK"
        assert open_without_login(node) == EVERYTHING


@test
def explicit_settings_and_the_own_password_of_guest_still_apply():
    listeners = "--security.listeners=kafka trust_loopback=true,amqp loopback_users=app"
    with Node(DEFAULT, listeners).start() as node:
        node.ctl("user", "create", "app", "secret")
        assert open_without_login(node) == {"kafka"}
        assert amqp_refusal(node, "app", "secret") is None
        node.ctl("user", "password", "guest", "another")
        assert amqp_refusal(node, "guest", "another") is None
        assert get(node, "/api/overview", "guest:another")[0] == 200
        assert open_without_login(node) == {"kafka"}


@test
def nopass_opens_only_redis():
    with Node(DEFAULT).start() as node:
        node.ctl("user", "create", "app", "secret", "monitoring")
        Resp(node.control).call("ACL", "SETUSER", "app", "nopass")
        assert redis_reply(node, "AUTH", "app", "anything") == b"OK"
        assert amqp_refusal(node, "app", "anything") is not None
        assert get(node, "/metrics", "app:anything")[0] == 401


@test("faults")
def a_node_that_starts_without_a_majority_still_requires_a_login():
    with Cluster(3, DEFAULT) as cluster:
        cluster.nodes[1].ctl("user", "create", "app", "secret")
        for node in cluster.members:
            eventually(lambda node=node: open_without_login(node) == set())
        for node in cluster.members:
            node.kill()
        alone = cluster.nodes[2].begin()
        for words in ["SHUTDOWN"], ["GOMSG", "cluster", "group"]:
            assert str(redis_reply(alone, *words)).startswith(("NOAUTH", "LOADING")), words
        assert get(alone, "/metrics")[0] in (401, 503)
        assert Resp(alone.control).call("GOMSG", "cluster", "group")


@test
def a_foreign_host_header_is_not_local():
    with Node(DEFAULT, "--http.advertise=msg.example.org").start() as node:
        for host in (
            "localhost:80",
            "127.0.0.1",
            "[::1]:15672",
            socket.gethostname(),
            "msg.example.org",
            "attacker.example",
        ):
            statuses = [get(node, "/metrics", host=host)[0], get(node, "/api/overview", "guest:guest", host)[0]]
            assert statuses == [401 if host == "attacker.example" else 200] * 2, (host, statuses)
        node.ctl("user", "create", "prometheus", "secret", "monitoring")
        assert get(node, "/metrics", "prometheus:secret", "proxy.example")[0] == 200


run_tests()
