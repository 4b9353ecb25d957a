#!/usr/bin/env python3
"""Imports from real servers with access control, and sends the same clients to both sides. The servers are those
of the benchmarks, and are installed in BUILD/peers."""

import contextlib
import os
import shutil
import site
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "bench/compare"))
from access_clients import DENY, GROUP, PASSWORD, PREFIXED, READ, WRITE, Admin, Client, commit, create, write
from bench_servers import Server
from import_access import (
    SMALL,
    acl,
    amqp_rights,
    imported,
    quotas,
    rabbitmq_definitions,
    redis_rights,
    set_quota,
    user_names,
)
from management import Api
from node import BUILD, UNREACHABLE, Node, eventually, free_port
from peer_packages import class_path, conda_prefix
from runner import Skip, run_tests, test
from sasl_clients import SaslKafka
from wire import Resp

PEERS = Path(BUILD).resolve() / "peers"


def require(*programs):
    for program in programs:
        if shutil.which(program) is None:
            raise Skip(f"{program} is not installed")


@test("long", "downloads", cases={"redis": ("redis8", "redis-server"), "valkey": ("valkey", "valkey-server")})
def from_redis(package, program):
    require("micromamba")
    users = {
        "app": "~app:* &news +@read +set +publish -keys",
        "mixed": "%R~hr:* +get (~app:* +set)",
        "most": "~* &* +@all -@dangerous -del",
        "root": "~* &* +@all",
    }
    with Server(program) as server, Node(*SMALL).start() as node:
        port, path = free_port(), conda_prefix(PEERS, package) / "bin" / program
        server.spawn([path, "--port", port, "--bind", "127.0.0.1", "--dir", server.folder, "--save", ""])
        r = eventually(lambda: Resp(port), retry=UNREACHABLE)
        r.call("MSET", "app:1", "x", "hr:1", "secret")
        for name, rules in users.items():
            r.call("ACL", "SETUSER", name, "on", ">" + PASSWORD, *rules.split())
        r.call("ACL", "SETUSER", "app", "+arset" if package == "redis8" else "+commandlog")
        r.call("ACL", "SETUSER", "default", "off")
        words = "redis", f"127.0.0.1:{port}", "--peer-user", "root"
        print(imported(node, *words).said)
        for login in (), ("app", "wrong"), ("guest", "guest"), *((name, PASSWORD) for name in users):
            assert redis_rights(node.ports["resp"], *login) == redis_rights(port, *login), login
        assert imported(node, *words).access["copied"] == {}


@contextlib.contextmanager
def rabbitmq():
    prefix = conda_prefix(PEERS, "rabbit4")
    ports = {name: free_port() for name in ("amqp", "http", "dist", "epmd")}
    with Server("RabbitMQ") as server:
        (server.folder / "plugins").write_text("[rabbitmq_management].\n")
        (server.folder / "rabbitmq.conf").write_text(
            f"listeners.tcp.1 = 127.0.0.1:{ports['amqp']}\nmanagement.tcp.ip = 127.0.0.1\n"
            f"management.tcp.port = {ports['http']}\ndefault_user = chief\ndefault_pass = {PASSWORD}\n"
        )
        variables = {
            "PATH": f"{prefix}/bin:{os.environ['PATH']}",
            "HOME": server.folder,
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": ports["epmd"],
            "RABBITMQ_DIST_PORT": ports["dist"],
            "RABBITMQ_NODENAME": "source@localhost",
            "RABBITMQ_CONFIG_FILE": server.folder / "rabbitmq.conf",
            "RABBITMQ_CONF_ENV_FILE": os.devnull,
            "RABBITMQ_MNESIA_BASE": server.folder,
            "RABBITMQ_LOG_BASE": server.folder,
            "RABBITMQ_ENABLED_PLUGINS_FILE": server.folder / "plugins",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 1:1 +sbwt none -kernel inet_dist_use_interface {127,0,0,1}",
        }
        server.spawn([prefix / "bin/epmd", "-address", "127.0.0.1", "-port", ports["epmd"]])
        server.spawn([prefix / "lib/rabbitmq/sbin/rabbitmq-server"], {k: str(v) for k, v in variables.items()})
        eventually(lambda: Client(SimpleNamespace(ports={"kafka": ports["amqp"]})), 600, 1, retry=UNREACHABLE)
        yield SimpleNamespace(ports=ports)


@test("long", "downloads")
def from_rabbitmq():
    require("micromamba")
    with rabbitmq() as source, Node(*SMALL).start() as node:
        api = Api(source.ports["http"], "chief", PASSWORD)
        api("POST", "/definitions", rabbitmq_definitions())
        api("PUT", "/user-limits/eu/max-channels", {"value": 9})
        assert api.publish("shop", "amq.default", "salaries", "secret")
        words = "rabbitmq", f"127.0.0.1:{source.ports['amqp']}", "--management", f"127.0.0.1:{source.ports['http']}"
        assert "401" in imported(node, *words, "--peer-user", "outsider", code=1).said
        done = imported(node, *words, "--peer-user", "chief")
        assert done.names("MISSING") == ["app", "chief"] and len(done.access["findings"]) == 2, done
        assert user_names(node) == ["app", "chief", "eu", "outsider"] and Admin(node)("limit list")[0]["value"] == 9
        expected = [amqp_rights(source, user) for user in user_names(node)]
        assert [amqp_rights(node, user) for user in user_names(node)] == expected
        assert list(map(len, expected)) == [2, 6, 5, 0]
        assert imported(node, *words, "--peer-user", "chief").access["copied"] == {}


@contextlib.contextmanager
def kafka(settings):
    """Yields the port, and a function that returns the metadata log as text. root is a super user."""
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", class_path(PEERS, "kafka4")]
    port, inside, controller = free_port(), free_port(), free_port()
    with Server("Kafka") as server:
        properties = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@127.0.0.1:{controller}",
            "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PLAINTEXT",
            "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{inside},"
            f"CONTROLLER://127.0.0.1:{controller}",
            "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": (
                "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            ),
            "log.dirs": server.folder / "data",
            "offsets.topic.replication.factor": 1,
            "offsets.topic.num.partitions": 1,
            **settings,
        }
        path = server.folder / "server.properties"
        path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        users = [f"--add-scram=SCRAM-SHA-256=[name={name},password={PASSWORD}]" for name in ("root", "hr", "shop")]
        storage = "kafka.tools.StorageTool", "format", "-t", "AAAAAAAAQACAAAAAAAAAAw", "-c", path, *users
        subprocess.run([*java, *storage], check=True, capture_output=True)
        server.spawn([*java, "kafka.Kafka", path])
        eventually(lambda: scram_client(port, "root"), 600, 1, retry=UNREACHABLE)

        def dump():
            log = server.folder / "data/__cluster_metadata-0/00000000000000000000.log"
            tool = "org.apache.kafka.tools.DumpLogSegments", "--cluster-metadata-decoder", "--files", log
            return subprocess.run([*java, *tool], check=True, capture_output=True, text=True).stdout

        yield port, dump


def scram_client(port, user):
    k = Client(SimpleNamespace(ports={"kafka": port}))
    session = SaslKafka(port).login(user, PASSWORD, "SCRAM-SHA-256")
    k.sock.close()
    k.sock = session.sock
    return k


def kafka_rights(port, user):
    k = scram_client(port, user)
    codes = {f"read {topic}": k.fetch(topic, 0, 0)[0] for topic in ("salaries", "news", "shop.orders")}
    codes |= {f"write {topic}": write(k, topic) for topic in ("salaries", "news", "shop.orders")}
    codes |= {f"commit {group}": commit(k, group, "salaries") for group in ("hr-1", "other")}
    return codes | {"create": create(k, "fresh")}


AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:root;User:ANONYMOUS",
}
KAFKAS = {
    "deny": (AUTHORIZER, ()),
    "allow": (AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}, ("--acl-default", "allow")),
    "no_authorizer": ({}, ()),
}


@test("long", "downloads", cases=KAFKAS)
def from_kafka(settings, options):
    require("java", "mvn")
    with kafka(settings) as (port, dump), Node(*SMALL).start() as node:
        k = scram_client(port, "root")
        for topic in "salaries", "news", "shop.orders":
            assert k.create_topic(topic, 1) == 0
            eventually(lambda topic=topic: write(k, topic) == 0, 120)
        k.ask(10, 0, "h", "hr-1")
        eventually(lambda: commit(k, "hr-1", "salaries") == 0, 120)
        if settings:
            rules = [acl("hr", "salaries"), acl("hr", "hr-", kind=GROUP, pattern=PREFIXED)]
            rules += [acl("*", "shop.", operation, pattern=PREFIXED) for operation in (READ, WRITE)]
            rules += [acl("hr", "shop.orders", WRITE, DENY), acl("shop", "salaries", host="192.0.2.1")]
            assert set(k.create_acls(*rules)) == {0}
        set_quota(k, [("user", "hr")], "consumer_byte_rate", 1e7)
        set_quota(k, [("ip", "192.0.2.1")], "connection_creation_rate", 5)
        eventually(lambda: len(quotas(k)) == 2)
        file = Path(node.root, "verifiers")
        file.write_text("".join(line + "\n" for line in dump().splitlines() if "SCRAM_CREDENTIAL" in line))
        words = "kafka", f"127.0.0.1:{port}", "--peer-mechanism", "SCRAM-SHA-256", "--peer-user"
        if settings and not options:
            assert "cannot read the ACLs" in imported(node, *words, "hr", code=1).said
        dry = imported(node, *words, "root", "--dry-run")
        assert dry.names("MISSING") == ["connection_creation_rate ip=192.0.2.1", "hr", "root", "shop"], dry
        assert ("allow.everyone.if.no.acl.found" in dry.names("UNKNOWN")) == bool(options), dry
        assert ("super.users" in dry.names("UNKNOWN")) == bool(settings), dry
        assert imported(node, *words, "root", "--scram-file", file, *options).access["copied"]["users"] == 3
        Admin(node).user("operator", "administrator")
        assert quotas(Client(node, "operator")) == [q for q in quotas(k) if q[0][0][0] != "ip"]
        for user in "hr", "shop":
            assert kafka_rights(node.ports["kafka"], user) == kafka_rights(port, user), user


run_tests()
