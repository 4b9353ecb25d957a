"""An import keeps its own access although the passwords that it copies end the trust in local clients."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Client
from import_access import SMALL, imported, scram_line, user_names
from local_cluster import Cluster, healthy
from node import Node, eventually
from redis_peer import Redis
from runner import run_tests, test
from sasl_clients import SaslKafka
from wire import Amqp, Resp, batch

DEFAULT = "--security.trust_loopback=auto"  # the harness sets true
KEYS = 50


@test
def redis_users_and_keys_reach_a_cluster():
    with Redis("--repl-diskless-sync-delay", "0") as redis, Cluster(3, DEFAULT) as cluster:
        healthy(cluster)
        node, source = cluster.nodes[1], ("redis", f"127.0.0.1:{redis.sock.getpeername()[1]}")
        redis.pipeline([("SET", i, i) for i in range(KEYS)])
        imported(node, *source, password=None)
        assert node.resp().call("PING") == b"PONG", "the import's own account has closed the port"

        redis.call("ACL", "SETUSER", "app", "on", ">" + PASSWORD, "~*", "+@read")
        said = imported(node, *source, "-s", f"127.0.0.1:{node.ports['resp']}", password=None, code=1).said
        assert "-d on a node's machine" in said and user_names(node) == ["guest"], said
        for keys in 2 * KEYS, 3 * KEYS:  # the second run finds the port closed
            redis.pipeline([("SET", i, i) for i in range(keys)])
            imported(node, *source, password=None)
            assert sum(Resp(n.control).call("DBSIZE") for n in cluster.members) == keys
        assert "app" in user_names(node)


@test
def kafka_credentials_and_records_arrive():
    with Node(*SMALL).start() as source, Node(*SMALL, DEFAULT).start() as target:
        Admin(source).user("ada", "administrator")
        kafka = Client(source, "ada")
        assert kafka.create_topic("news", 1) == 0 and SaslKafka(source.ports["kafka"]).alter("hr", 1, PASSWORD) == 0
        eventually(lambda: kafka.produce("news", 0, batch([b"v"]))[0] == 0)
        file = Path(target.root, "verifiers")
        file.write_text(scram_line("hr"))
        imported(target, "kafka", f"127.0.0.1:{source.ports['kafka']}", "--peer-user", "ada", "--scram-file", file)
        assert SaslKafka(target.ports["kafka"]).login("hr", PASSWORD, "SCRAM-SHA-256").fetch("news", 0, 0)[2]


@test
def rabbitmq_users_and_messages_arrive():
    with Node(*SMALL).start() as source, Node(*SMALL, DEFAULT).start() as target:
        Admin(source).user("ada", "administrator")
        publisher = Amqp(source.ports["amqp"])
        publisher.declare("work")
        publisher.publish("work", b"job")
        publisher.sync()
        peer = (
            f"127.0.0.1:{source.ports['amqp']}",
            "--management",
            f"127.0.0.1:{source.ports['http']}",
            "--peer-user",
            "ada",
        )
        imported(target, "rabbitmq", *peer)
        assert Amqp(target.ports["amqp"], "ada", PASSWORD).get("work")[3] == b"job"


run_tests()
