#!/usr/bin/env python3
"""A credential opens only what it was created for (docs/security/authorization.md).

The matrix tries every operation on every port for every way to create a user, without and with requirepass.
"""

import itertools
import json
import site
from dataclasses import dataclass
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import (
    ALLOW,
    CLUSTER,
    LITERAL,
    NUMBERS,
    PASSWORD,
    PREFIXED,
    READ,
    TOPIC,
    Admin,
    Client,
    Rabbit,
    commit,
    create,
    i8,
    i64,
    redis,
    write,
)
from local_cluster import Cluster
from management import Api
from node import Node, eventually
from refusals import refusal
from runner import run_tests, test
from sasl_clients import Issuer, SaslAmqp, SaslKafka
from tls_nodes import Authority, secure_node
from wire import Amqp, AmqpClosed, Kafka, Resp, RespError, longstr, shortstr

STREAM = shortstr("x-queue-type") + b"S" + longstr("stream")
READER = "resetkeys ~report:* -@all +get"
TOPIC_REFUSED, GROUP_REFUSED, CLUSTER_REFUSED = 29, 30, 31
SMALL = "--cluster.total_partitions=2", "--security.login_failure_rate=0"
SERIAL = itertools.count()

# Rights. "bridges" are shared streams, sinks and CDC targets; "admin" is what loopback allows built-in users;
# "users" is ACL SETUSER and security options; "settings" is reading broker settings, and "broker" changing them;
# "publish" and "produce" are the outbox, for users that may run GOMSG and use the target.
KAFKA = "topics groups settings"
APPLICATION = f"keys {KAFKA} bridges queues"
ALL = f"{APPLICATION} admin users broker"
# name: (steps that create the user, its rights, its rights once requirepass is set if they differ)
USERS = {
    "anonymous": ([], ALL, f"{KAFKA} broker queues"),
    "guest": ([], f"{ALL} api", f"{KAFKA} broker queues api"),
    "default": ([], "keys topics groups settings bridges admin users broker publish"),
    "ctl": (["add"], APPLICATION),
    "ctl-administrator": (["add", "user tags {} administrator"], f"{ALL} api"),
    "ctl-monitoring": (["add", "user tags {} monitoring"], ""),
    "ctl-enabled-again": (["add", "user disable {}", "user enable {}"], APPLICATION),
    "ctl-redis-acl": (["add", f"setuser {READER}"], "queues"),
    "ctl-key-denial": (["add", "acl add --deny {} all key:*"], "queues publish"),
    "ctl-permission": (["add", "permission set {} / ^own ^own ^own"], "keys"),
    "ctl-second-vhost": (["add", "vhost add second", "permission set {} second ^own ^own ^own"], APPLICATION),
    "ctl-own-vhost": (["add", "vhost add own {}", "permission clear {} /"], "keys"),
    "ctl-kafka-denial": (["add", "acl add --deny {} all topic:other"], f"keys {KAFKA} bridges queues"),
    "certificate": (["user external {}"], APPLICATION),
    "certificate-redis-acl": (["user external {}", f"setuser {READER}"], "queues"),
    "token": (["user external {}"], APPLICATION),
    "token-redis-acl": ([f"setuser on {READER}"], ""),
    "redis": ([f"setuser on >{PASSWORD} ~* +@all"], f"keys {KAFKA} bridges users"),
    "redis-reader": ([f"setuser on >{PASSWORD} {READER}"], ""),
    "redis-prefix": ([f"setuser on >{PASSWORD} ~app:* +@all"], ""),
    "redis-selector": ([f"setuser on >{PASSWORD} (~app:* +@all)"], ""),
    "redis-nothing": ([f"setuser on >{PASSWORD}"], ""),
    "redis-nopass": ([f"setuser on nopass {READER}"], ""),
    "redis-tagged": ([f"setuser on >{PASSWORD} {READER}", "user tags {} kafka"], KAFKA),
    "redis-granted": ([f"setuser on >{PASSWORD} {READER}", "acl add {} read topic:other"], "groups"),
    "scram": (["scram"], KAFKA),
    "scram-new-password": (["scram", "user password {} " + PASSWORD], KAFKA),
    "rabbitmq": (["put", "permission set {} /"], "queues api publish"),
    "rabbitmq-tagged": (["put", "user tags {} kafka"], f"{KAFKA} produce"),
    "definitions": (["import", "permission set {} /"], "queues api publish"),
}


def resp(line):
    return lambda r: r.call(*line.format(next(SERIAL)).split())


def consume(queue):
    return lambda a: (a.qos(1), a.consume(queue))


def http(method, path, body=None):
    return lambda api: api.ask(method, path, body)[0]


# (port, name, the rights that it needs, request); "|" separates alternatives.
OPERATIONS = [
    *[
        ("resp", line, needs, resp(line))
        for line, needs in {
            "GET k": "keys",
            "SET k v": "keys",
            "XRANGE shared - + COUNT 1": "keys",
            "XADD shared * a 1": "keys",
            "GOMSG PRODUCE plain k v": "keys topics|produce",
            "GOMSG PRODUCE sink k v": "keys bridges",
            "GOMSG PUBLISH amq.topic k v": "keys queues|publish",
            "GOMSG vhost trace off": "admin",
            "GOMSG topics create new{}": "admin",
            "GOMSG user external new{}": "admin",
            "GOMSG config set kafka.num_partitions 1": "admin",
            "CONFIG SET kafka.num_partitions 1": "admin",
            "CONFIG SET security.login_timeout 30s": "admin",
            "ACL SETUSER ctl on": "users",
        }.items()
    ],
    ("hello", "GET", "keys", resp("GET k")),
    *[
        ("kafka", f"{name} {topic}", needs, lambda k, request=request, topic=topic: request(k, topic))
        for topic, needs in {"plain": "topics", "shared": "bridges", "sink": "bridges", "cdc": "bridges"}.items()
        for name, request in {
            "fetch": lambda k, t: k.fetch(t, 0, 0)[0],
            "produce": write,
            "delete records": lambda k, t: k.code(21, 0, "iisiiq", [(t, [(0, i64(0))])], 5000),
            "alter configs": lambda k, t: k.code(44, 0, "ii", [(i8(2), t, [])], i8(1)),
        }.items()
    ],
    ("kafka", "create", "topics", lambda k: create(k, "new")),
    ("kafka", "delete", "topics", lambda k: k.code(20, 1, "iis", ["missing"], 5000)),
    ("kafka", "commit", "topics groups", lambda k: commit(k, "g", "plain")),
    ("kafka", "heartbeat", "groups", lambda k: k.code(12, 0, "", "g", 1, "nobody")),
    ("kafka", "delete group", "topics groups", lambda k: k.code(42, 0, "iis", ["missing"])),
    ("kafka", "describe broker", "settings", lambda k: k.code(32, 1, "ii", [(i8(4), "", -1)], i8(0))),
    ("kafka", "alter broker", "broker", lambda k: k.code(33, 0, "ii", [(i8(4), "", [])], i8(1))),
    ("amqp", "get", "queues", lambda a: a.get("q")),
    ("amqp", "consume a stream queue", "queues", consume("stream")),
    ("amqp", "consume a shared stream", "queues bridges", consume("shared")),
    ("amqp", "consume a CDC topic", "queues bridges", consume("cdc")),
    ("amqp", "publish to a sink", "queues bridges", lambda a: Rabbit.send_to(a, "", "sink")),
    ("amqp", "bind to a CDC exchange", "queues bridges", lambda a: Rabbit.bind(a, "bound", "changes", "#")),
    ("http", "key browser", "keys", http("GET", "/console/key?name=k")),
    ("login", "topic browser", "topics", http("GET", "/console/topics/plain/messages")),
    ("login", "CDC topic browser", "bridges", http("GET", "/console/topics/cdc/messages")),
    ("http", "purge", "api queues", http("DELETE", "/queues/%2F/q/contents")),
    ("http", "bind to a CDC exchange", "api bridges", http("POST", "/bindings/%2F/e/changes/q/bound", {})),
]


class CertifiedKafka(Client):
    def __init__(self, node, tls):
        Kafka.__init__(self, node.ports["kafka_tls"], tls=tls)
        self.asked = set()


@dataclass
class Credential:
    node: Node
    name: str | None
    secret: str = PASSWORD
    tls: object = None
    kafka: object = None

    def connect(self, port):
        ports = self.node.ports
        if port == "kafka":
            if self.kafka is None and self.tls:
                self.kafka = CertifiedKafka(self.node, self.tls)
            elif self.kafka is None:
                self.kafka = Client(self.node, self.name, self.secret)
            return self.kafka
        if port == "amqp":
            if self.tls:
                client = SaslAmqp(ports["amqp_tls"], self.name, "", "EXTERNAL", tls=self.tls)
                client.deliveries = []
                return client
            return Amqp(ports["amqp"], self.name, self.secret) if self.name else Amqp(ports["amqp"])
        if port in ("http", "login"):
            return Api(ports["http"], self.name, self.secret)
        r = Resp(ports["resp_tls" if self.tls else "resp"], tls=self.tls)
        if self.name and not self.tls:
            r.call(*(("HELLO", 2) if port == "hello" else ()), "AUTH", self.name, self.secret)
        return r

    def may(self, port, request):
        """An error that is no refusal fails the test."""
        try:
            answer = request(self.connect(port))
        except (EOFError, ConnectionError):  # a refused login: nopass applies only to Redis
            assert self.name == "redis-nopass" and port in ("kafka", "amqp"), (self.name, port)
            return False
        except (RespError, AmqpClosed) as e:
            assert any(w in str(e) for w in ("NOPERM", "NOAUTH", "WRONGPASS", "administrator", "refused")), e
            return False
        if port == "kafka":  # 3, 25 and 69: the topic, member or group is unknown
            assert answer in (0, 3, 25, 69, TOPIC_REFUSED, GROUP_REFUSED, CLUSTER_REFUSED), answer
            return answer not in (TOPIC_REFUSED, GROUP_REFUSED, CLUSTER_REFUSED)
        if port in ("http", "login"):
            assert answer < 300 or answer == 401, answer
            return answer < 300
        return True


def create_user(node, name):
    admin, definition = Admin(node), {"name": name, "password": PASSWORD, "tags": "management"}
    for step in USERS[name][0]:
        if step == "add":
            admin.user(name)
        elif step == "scram":
            assert SaslKafka(node.ports["kafka"]).alter(name, 1, PASSWORD) == 0
        elif step == "put":
            Api(node.ports["http"], "ctl-administrator", PASSWORD)("PUT", "/users/" + name, definition)
        elif step == "import":
            admin("definitions import", json.dumps({"users": [definition]}))
        elif step.startswith("setuser"):
            admin.call("ACL", "SETUSER", name, *step.split()[1:])
        else:
            admin(step.format(name))


def create_bridges(node):
    admin, amqp = Admin(node), Amqp(node.ports["amqp"])
    for topic in "plain", "sink", "cdc", "shared --redis-stream":
        admin("topics create " + topic)
    admin("keys sink sink")
    admin("cdc enable --match captured:* --topic cdc --exchange changes")
    admin.call("SET", "k", "v")
    amqp.declare("q")
    amqp.declare("bound")
    for name in "stream", "shared", "sink", "cdc":
        amqp.declare(name, arguments=STREAM)
    return admin


def mismatches(credential, rights):
    for port, name, needs, request in OPERATIONS:
        expected = any(set(one.split()) <= set(rights.split()) for one in needs.split("|"))
        if (credential.tls and port in ("http", "login")) or (credential.name is None and port == "login"):
            expected = False  # HTTP takes no certificates, and shows messages only after a login
        if credential.may(port, request) != expected:
            yield f"{credential.name}, {port}, {name}: {'refused' if expected else 'allowed'}"


@test("slow")
def each_user_on_each_port_has_only_its_own_rights():
    with Authority() as ca:
        issuer = Issuer(ca.dir)
        options = "--tls.client_certificates=optional", "--security.token_keys=" + issuer.public
        with secure_node(ca, *SMALL, *options, "--security.token_audience=gomsg").start() as node:
            admin, credentials = create_bridges(node), {}
            for name in USERS:
                create_user(node, name)
                c = credentials[name] = Credential(node, None if name == "anonymous" else name)
                if name.startswith("certificate"):
                    ca.make("client", name)
                    c.tls = ca.context(name)
                elif name.startswith("token"):
                    c.secret = issuer.token(name, 3600)
            credentials["guest"].secret = "guest"
            wrong = [m for n, c in credentials.items() if n != "default" for m in mismatches(c, USERS[n][1])]
            admin.call("CONFIG", "SET", "requirepass", PASSWORD)
            wrong += ["requirepass: " + m for n, c in credentials.items() for m in mismatches(c, USERS[n][-1])]
            assert not wrong, "\n".join(wrong)
            listed = {row["finding"].split()[1] for row in admin("doctor") if row["check"] == "access"}
            narrowed = {name for name, row in USERS.items() if not set(f"keys {KAFKA}".split()) <= set(row[-1].split())}
            narrowed.add("ctl-kafka-denial")
            assert listed == narrowed - {"anonymous"} | {"ANONYMOUS", "amq.letters"}, listed ^ narrowed


@test
def explicit_grants_open_bridges():
    with Node(*SMALL).start() as node:
        admin = create_bridges(node)
        admin.call("ACL", "SETUSER", "app", "on", ">" + PASSWORD, "~shared", "+@all")
        app, kafka = redis(node, "app"), Client(node, "app")
        assert app.call("XADD", "shared", "*", "a", 1) and write(kafka, "shared") == TOPIC_REFUSED
        admin.call("ACL", "SETUSER", "app", "+gomsg|produce", "+gomsg|snapshot")
        assert app.call("GOMSG", "PRODUCE", "plain", "k", "v") == 0 and app.call("GOMSG", "snapshot")
        assert "NOPERM" in refusal(app.call, "GOMSG", "PRODUCE", "sink", "k", "v")
        assert admin.allows("amq.letters write topic:sink")
        admin("permission set app / .* .* ^changes$")
        Rabbit(node, "app").bind("q", "changes", "#")
        assert not admin.allows("amq.letters write topic:sink")
        for topic in "plain", "shared", "sink", "cdc":
            admin(f"acl add app read,write topic:{topic}")
            assert (write(kafka, topic), kafka.fetch(topic, 0, 0)[0], commit(kafka, "g", topic)) == (0, 0, 0)
        admin("acl add app run verb:config.set")
        assert app.call("CONFIG", "SET", "kafka.num_partitions", 2) == b"OK"


@test
def no_port_leads_around_requirepass():
    with Node(*SMALL).start() as node:
        admin, guest, kafka = create_bridges(node), Resp(node.ports["resp"]), SaslKafka(node.ports["kafka"])
        admin.user("ada")
        guest.call("AUTH", "guest", "guest")
        admin.call("CONFIG", "SET", "requirepass", PASSWORD)
        for line in "GET k", "GOMSG user add eve pw", "ACL SETUSER eve on":
            assert "NOPERM" in refusal(guest.call, *line.split()), line
        assert [kafka.alter(name, 1, "pw") for name in ("default", "ada", "new")] == [CLUSTER_REFUSED] * 2 + [0]
        admin("acl add new read topic:cdc")
        assert kafka.alter("new", 1, "other") == CLUSTER_REFUSED
        alter = CLUSTER, "kafka-cluster", LITERAL, "User:ANONYMOUS", "*", NUMBERS["alter"], ALLOW
        assert Client(node).create_acls(alter) == [CLUSTER_REFUSED]
        names = ("cdc", LITERAL), ("*", LITERAL), ("sh", PREFIXED), ("plain", LITERAL)
        acls = [(TOPIC, *name, "User:*", "*", READ, ALLOW) for name in names]
        assert Client(node).create_acls(*acls) == [CLUSTER_REFUSED] * 3 + [0]
        admin("acl add new alter cluster")
        assert Client(node, "new", "pw").create_acls(acls[0]) == [0]
        shared = STREAM + shortstr("x-redis-stream") + b"t\1"
        assert "may use all keys" in refusal(lambda: Amqp(node.ports["amqp"]).declare("new", arguments=shared))
        Api(node.ports["http"], "guest", "guest")("PUT", "/users/eve", {"password": "pw", "tags": ""}, 401)
        for rules in "nopass -get", "+@all off":
            admin.call("ACL", "SETUSER", "default", *rules.split())
            assert "WRONGPASS" in refusal(Resp(node.ports["resp"]).call, "AUTH", "guest", "guest")
        admin("user password guest", PASSWORD)
        assert redis(node, "guest").call("GET", "k") == b"v"


@test
def no_port_leads_around_kafka_acls():
    with Node(*SMALL).start() as node:
        admin, guest = create_bridges(node), Resp(node.ports["resp"])
        guest.call("AUTH", "guest", "guest")
        create_user(node, "scram")
        for resource in "topic:*", "group:*", "cluster":
            admin("acl add scram all " + resource)
        lines = "GOMSG user password scram pw", "ACL SETUSER scram >pw", "GOMSG groups delete g"
        lines += "GOMSG topics create t", "GOMSG config set log.retention 1h", "CONFIG SET log.retention 1h"
        for client, line in itertools.product((guest, Resp(node.ports["resp"])), lines):
            assert "administrator" in refusal(client.call, *line.split()), line
        admin("acl add * all topic:plain")
        admin("acl add * read group:g")
        assert guest.call("GOMSG", "groups", "reset", "g", "earliest", "plain:0")
        for topics in ["sink"], ["plain", "sink:0"], ["missing"], [], ["--dry-run"]:
            assert "administrator" in refusal(guest.call, "GOMSG", "groups", "reset", "g", "earliest", *topics)
        admin.call("ACL", "SETUSER", "default", "nopass")
        kafka = Client(node, "guest", "guest")
        assert (write(kafka, "plain"), write(kafka, "sink")) == (0, TOPIC_REFUSED)
        admin("acl add --deny ANONYMOUS all topic:plain")
        assert write(kafka, "plain") == write(Client(node, "default", "any"), "plain") == TOPIC_REFUSED
        assert "NOPERM" in refusal(guest.call, "ACL", "SETUSER", "eve", "on", ">pw")
        admin("acl add guest write topic:plain")
        assert write(kafka, "plain") == 0


@test
def vhost_verbs_do_not_bypass_the_acl_of_a_stream_queue():
    with Node(*SMALL).start() as node:
        admin, guest = create_bridges(node), Resp(node.ports["resp"])
        guest.call("AUTH", "guest", "guest")
        admin("acl add ada all topic:stream")
        admin("vhost add other")
        limit = 'p .* {"max-length-bytes":1}'
        for line in "policy set %s " + limit, "operator-policy set %s " + limit, "vhost delete %s":
            assert "administrator" in refusal(guest.call, "GOMSG", *(line % "/").split()), line
            assert guest.call("GOMSG", *(line % "other").split())


@test
def a_restricted_default_user_monitors_but_does_not_change_durability():
    with Node(*SMALL).start() as node:
        admin, client = Admin(node), Resp(node.ports["resp"])
        client.call("ACL", "SETUSER", "default", "-flushall")
        assert client.call("GOMSG", "check", "ready")
        assert "verb:config.set" in refusal(client.call, "CONFIG", "SET", "appendfsync", "no")
        admin("config set kv.ack auto")
        client.call("CONFIG", "SET", "appendonly", "no")
        assert client.call("CONFIG", "GET", "appendfsync")[1] == b"always"
        admin("acl add default run verb:config.set")
        assert client.call("CONFIG", "SET", "appendfsync", "no") == b"OK"


@test("slow", "faults")
def scopes_hold_on_every_node_and_for_open_connections():
    with Cluster(3, *SMALL) as cluster:
        first = cluster.members[0]
        admin = Admin(first)
        admin("topics create t")
        for name in "scram", "redis-reader":
            create_user(first, name)
        clients = [Client(member, "scram") for member in cluster.members]
        assert all(write(k, "t") != TOPIC_REFUSED for k in clients)
        admin("keys sink t")
        eventually(lambda: all(write(k, "t") == TOPIC_REFUSED for k in clients))
        admin.call("CONFIG", "SET", "requirepass", PASSWORD)
        first.restart()
        for member in cluster.members:
            eventually(lambda m=member: "WRONGPASS" in refusal(Resp(m.ports["resp"]).call, "AUTH", "guest", "guest"))
            assert create(Client(member, "redis-reader"), "new") == write(Client(member), "t") == TOPIC_REFUSED


if __name__ == "__main__":
    run_tests()
