"""security.guest, .open_protocols and .development each open what they name and nothing else."""

import base64
import site
import urllib.request
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl, gomsgctl
from node import Node
from refusals import command_error
from runner import run_tests, test
from sasl_clients import RefusedError, SaslAmqp, SaslKafka
from wire import AmqpClosed, Kafka, Resp, RespError, batch

TOPIC_AUTHORIZATION_FAILED = 29
REMOTE = ("--node.threads=1", "--cluster.total_partitions=1", "--security.trust_loopback=false")


def add_vhost_as_guest(node):
    headers = {"Authorization": b"Basic " + base64.b64encode(b"guest:guest")}
    url = "http://127.0.0.1:%d/api/vhosts/shop" % node.ports["http"]
    urllib.request.urlopen(urllib.request.Request(url, b"{}", headers, method="PUT"), timeout=30).close()


WAYS = {
    "redis": lambda n: Resp(n.ports["resp"]).call("SET", "k", "v"),
    "redis_guest": lambda n: Resp(n.ports["resp"]).call("AUTH", "guest", "guest"),
    "users": lambda n: Resp(n.ports["resp"]).call("ACL", "SETUSER", "ada", "on", ">pw"),
    "options": lambda n: Resp(n.ports["resp"]).call("CONFIG", "SET", "appendfsync", "always"),
    "subcommands": lambda n: Resp(n.ports["resp"]).call("GOMSG", "vhost", "add", "other"),
    "kafka": lambda n: Kafka(n.ports["kafka"]).create_topic("t", 1),
    "kafka_guest": lambda n: SaslKafka(n.ports["kafka"]).login("guest", "guest", "PLAIN"),
    "amqp": lambda n: SaslAmqp(n.ports["amqp"], "guest", "guest"),
    "api": add_vhost_as_guest,
    "metrics": lambda n: n.http("/metrics"),
}


def works(way, node):
    try:
        WAYS[way](node)
    except (RefusedError, RespError, AmqpClosed, OSError, EOFError):
        return False
    return True


@test(
    cases={
        "the_default_is_closed": ("guest=local",),
        "guest": ("guest=open", "amqp", "api"),
        "redis": ("open_protocols=redis", "redis"),
        "kafka_and_metrics": ("open_protocols=kafka,metrics", "kafka", "metrics"),
        "development": ("development=true", *WAYS),
    }
)
def opens(option, *expected):
    with Node(*REMOTE, "--security." + option) as node:
        node.start()
        opened = {way for way in WAYS if works(way, node)}
        assert opened == set(expected), opened
        assert ("security." + option.split("=")[0] in gomsgctl("-d", node.data, "doctor").stdout) == bool(expected)
        assert ("development mode" in node.log()) == option.startswith("development")
        if expected == ("redis",):
            assert "NOPERM" in command_error(Resp(node.ports["resp"]), "GOMSG", "PRODUCE", "k", "t", "v")


@test
def open_kafka_reaches_keys_only_if_redis_is_open_too():
    for protocols, error in ("kafka", TOPIC_AUTHORIZATION_FAILED), ("kafka,redis", 0):
        with Node(*REMOTE, "--security.open_protocols=" + protocols).start() as node:
            kafka = Kafka(node.ports["kafka"])
            for topic in "changes", "sink":
                assert kafka.create_topic(topic, 1) == 0
                assert kafka.fetch(topic, 0, 0)[0] == 0
            ctl(node, "cdc", "enable", "--match", "user:*", "--topic", "changes")
            ctl(node, "keys", "sink", "sink", "order:*")
            ctl(node, "topics", "create", "stream", "--redis-stream")
            errors = [kafka.fetch(topic, 0, 0)[0] for topic in ("changes", "stream")]
            errors += [kafka.produce(topic, 0, batch([b"v"]))[0] for topic in ("sink", "stream")]
            assert errors == [error] * 4, errors
            ctl(node, "acl", "add", "ANONYMOUS", "read", "topic:changes")
            assert [kafka.fetch(topic, 0, 0)[0] for topic in ("changes", "stream")] == [0, error]


run_tests()
