"""The image with the variables, commands, mounts and health checks of other servers' images."""

import contextlib
import json
import os
import signal
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from image_container import Container
from node import eventually
from runner import TOP, run_tests, test

RABBITMQ_CHECKS = [
    *(
        f"rabbitmq-diagnostics -q {c}"
        for c in ("ping", "check_running", "check_port_connectivity", "check_local_alarms")
    ),
    *(f"rabbitmqctl {c}" for c in ("status", "await_startup --timeout 2", "node_health_check")),
]
KAFKA_CHECKS = [
    "kafka-topics --bootstrap-server localhost:9092 --list",
    "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server=localhost:9092",
    "/opt/kafka/bin/kafka-cluster.sh cluster-id --bootstrap-server localhost:9092",
]


def amqp_accepts(c, login, vhost=""):
    return c.client(f"amqp-declare-queue -u amqp://{login}@broker{vhost} -q work").returncode == 0


def open_protocols(c):
    admitted = {
        "redis": c.client("redis-cli -h broker ping").stdout == "PONG\n",
        "kafka": c.client(f"{c.kafka_topics} --list --bootstrap-server broker:9092").returncode == 0,
        "rabbitmq": amqp_accepts(c, "guest:guest"),
    }
    return [name for name, yes in admitted.items() if yes]


def passing(c, checks):
    return [check for check in checks if c.shell(check).returncode == 0]


@test("slow")
def nothing_opens_until_a_server_is_named():
    with Container() as c:
        assert c.start(REDIS_URL="redis://x", KAFKA_PORT="tcp://192.0.2.1:9092", RABBITMQ_HOST="x", REDIS_PASSWORD="")
        assert open_protocols(c) == [] and "GOMSG_IMAGE_REPLACES" in c.log()
        assert c.start("--resp.databases=3", KAFKA_LISTENERS="PLAINTEXT://:9092")
        assert open_protocols(c) == [] and c.shell("redis-cli config get databases").stdout == "databases\n3\n"
        for name in "redis", "kafka", "rabbitmq":
            assert c.start(GOMSG_IMAGE_REPLACES=name) and open_protocols(c) == [name], name
    with Container() as c:
        c.mount("/var/lib/rabbitmq")
        assert c.start() and open_protocols(c) == ["rabbitmq"] and "NOAUTH" in c.shell("redis-cli ping").stdout
        assert c.start(KAFKA_LISTENERS="PLAINTEXT://:9092") and open_protocols(c) == ["rabbitmq"]
        c.mount("/etc/gomsg/gomsg.yaml", "{kafka: {listen: [':9092']}, amqp: {listen: [':5672']}}")
        assert c.start(KAFKA_LISTENERS="PLAINTEXT://:9092") and open_protocols(c) == []


@test
def redis_command_password_and_volume():
    with Container() as c:
        data = c.mount("/data")
        c.mount(
            "/conf/redis.conf", "maxmemory 100mb\ndatabases 4\nnotify-keyspace-events Ex\nHASH-max-ziplist-value 9\n"
        )
        c.mount("/conf/own.yaml", "topics: [{name: own, partitions: 1}]\n")
        command = 'exec redis-server /conf/redis.conf --requirepass "$P" --appendonly yes --save ""'
        assert c.start(
            "sh", "-c", command, P="s3 cret", GOMSG_RESP_DATABASES="5", GOMSG_NODE_DEFINITIONS="/conf/own.yaml"
        )
        cli = "redis-cli -h broker -a 's3 cret' "
        assert c.client(cli + "set k v").stdout == "OK\n"
        for name, value in ("maxmemory", "104857600"), ("databases", "5"), ("notify-keyspace-events", "xE"):
            assert c.client(cli + "config get " + name).stdout.split() == [name, value]
        assert open_protocols(c) == [] and "s3 cret" not in c.log() and "own" in c.shell("gomsgctl topics").stdout
        assert (data / "gomsg/gomsgd.pid").exists()
        assert c.start("--requirepass", "next")
        assert c.shell("valkey-cli -a next get k").stdout == "v\n" and "NOAUTH" in c.client(cli + "get k").stdout


@test
def redis_tls_and_acl_file():
    with Container() as c:
        tls = c.mount("/tls")
        c.mount("/users.acl", "user default off\r\nuser app on >pw ~app:* +@all\r\n")
        assert c.shell("gomsgctl tls init /tls broker").returncode == 0
        files = "--tls-cert-file /tls/node.crt --tls-key-file /tls/node.key --tls-ca-cert-file /tls/ca.crt"
        assert c.start(*f"redis-server --port 0 --tls-port 6379 --aclfile /users.acl {files}".split())
        cli = f"redis-cli -h broker --tls --cacert {tls}/ca.crt --user app --pass pw "
        assert "OK" not in c.client(cli + "set app:k v").stdout
        cli += f"--cert {tls}/client.crt --key {tls}/client.key "
        assert c.client(cli + "set app:k v").stdout == "OK\n" and "NOPERM" in c.client(cli + "get k").stdout


@test
def volumes_that_need_a_decision_stop_the_start():
    with Container() as c:
        data = c.mount("/data")
        (data / "dump.rdb").write_text("REDIS0011")
        assert not c.start("redis-server") and "/data/dump.rdb" in c.log()
        owner = data.stat().st_uid
        os.chown(data, 999, 999)
        assert not c.start("redis-server", GOMSG_IMAGE_IGNORE="former-data") and "cannot write" in c.log()
        os.chown(data, owner, owner)
        assert c.start("redis-server", GOMSG_IMAGE_IGNORE="former-data") and "/data/dump.rdb" in c.log()
        assert (data / "dump.rdb").read_text() == "REDIS0011"
    with Container() as c:
        own, other = c.mount("/var/lib/gomsg"), c.mount("/data")
        assert c.start() and (own / "gomsgd.pid").exists() and not list(other.iterdir())


@test
def rabbitmq_user_and_health_checks():
    with Container() as c:
        data = c.mount("/var/lib/rabbitmq")
        c.mount("/run/secrets/password", "hunter2\n")
        c.mount("/etc/rabbitmq/enabled_plugins", "[rabbitmq_management].\n")
        c.mount("/etc/rabbitmq/conf.d/20-own.conf", "heartbeat = 17\n")
        assert c.start(
            RABBITMQ_DEFAULT_USER="app",
            RABBITMQ_DEFAULT_PASS_FILE="/run/secrets/password",
            RABBITMQ_DEFAULT_VHOST="shop",
        )
        assert amqp_accepts(c, "app:hunter2", "/shop") and open_protocols(c) == [] and "hunter2" not in c.log()
        assert c.client("curl -fu app:hunter2 http://broker:15672/api/users").returncode == 0
        assert "17s" in c.shell("gomsgctl config get amqp.heartbeat").stdout and (data / "gomsg").is_dir()
        assert passing(c, RABBITMQ_CHECKS) == RABBITMQ_CHECKS
        refused = c.shell("rabbitmqctl add_user a b")
        assert refused.returncode == 64 and "add_user is not supported" in refused.stderr
        c.stop()
        assert passing(c, [check.replace("2", "0.2") for check in RABBITMQ_CHECKS]) == []


@test
def health_checks_fail_until_the_node_is_ready():
    with Container() as c:
        seeds = "--cluster.seeds=127.0.0.1:9000,127.0.0.1:9001,127.0.0.1:9002"
        assert c.start(seeds, "--cluster.secret=s", until="alive")
        checks = [
            "rabbitmq-diagnostics -q ping",
            "rabbitmqctl status",
            "timeout 1 " + KAFKA_CHECKS[0],
            "redis-cli ping",
        ]
        assert passing(c, checks) == [], passing(c, checks)


@test
def rabbitmq_definitions_and_the_password_of_guest():
    with Container() as c:
        assert c.start(RABBITMQ_DEFAULT_PASS="other")
        assert amqp_accepts(c, "guest:other") and not amqp_accepts(c, "guest:guest")
    with Container() as c:
        permission = {"user": "app", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}
        definitions = {"users": [{"name": "app", "password": "pw", "tags": []}], "permissions": [permission]}
        c.mount("/etc/rabbitmq/definitions.json", json.dumps(definitions))
        c.mount("/etc/rabbitmq/rabbitmq.conf", "load_definitions = /etc/rabbitmq/definitions.json\n")
        assert c.start() and amqp_accepts(c, "app:pw") and not amqp_accepts(c, "guest:guest")


@test
def kafka_listeners_and_health_checks():
    with Container() as c:
        data = c.mount("/var/lib/kafka/data")
        assert c.start(
            KAFKA_LISTENERS="HOST://0.0.0.0:9092,CONTROLLER://:9093,INNER://broker:29092",
            KAFKA_ADVERTISED_LISTENERS="INNER://broker:29092,HOST://localhost:9092",
            KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="CONTROLLER:PLAINTEXT,INNER:PLAINTEXT,HOST:PLAINTEXT",
            KAFKA_CONTROLLER_LISTENER_NAMES="CONTROLLER",
            KAFKA_CREATE_TOPICS="orders:2:1",
        )
        assert c.client("echo one | kcat -b broker:29092 -P -t orders -p 1").returncode == 0
        assert c.client("kcat -b broker:29092 -C -t orders -c 1").stdout == "one\n"
        assert open_protocols(c) == ["kafka"] and (data / "gomsg").is_dir()
        assert passing(c, KAFKA_CHECKS) == KAFKA_CHECKS and "orders" in c.shell(KAFKA_CHECKS[0]).stdout.split()
        assert "--create is not supported" in c.shell("kafka-topics --create").stderr
        c.stop()
        assert passing(c, KAFKA_CHECKS) == []


@test
def kafka_users_get_only_kafka():
    with Container() as c:
        module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
        c.mount("/jaas.conf", f'KafkaServer {{ {module}\n user_ada="pw"; }};')
        c.mount("/client", f'security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={module} username="ada" password="pw";')
        assert c.start(
            KAFKA_CFG_LISTENERS="SASL_PLAINTEXT://:9092", KAFKA_OPTS="-Djava.security.auth.login.config=/jaas.conf"
        )
        login = "-Xsecurity.protocol=sasl_plaintext -Xsasl.mechanism=PLAIN -Xsasl.username=ada -Xsasl.password=pw"
        assert c.client(f"echo one | kcat -b broker {login} -P -t orders").returncode == 0
        assert "orders" in c.shell("kafka-topics --list --bootstrap-server broker:9092 --command-config /client").stdout
        assert open_protocols(c) == [] and not amqp_accepts(c, "ada:pw")
        assert "NOAUTH" in c.client("redis-cli -u redis://ada:pw@broker get k").stdout
        mixed = {"KAFKA_LISTENERS": "PLAINTEXT://:9092,SASL_PLAINTEXT://:9094"}
        assert c.start(**mixed) and open_protocols(c) == ["kafka"]
        assert c.start(**mixed, GOMSG_IMAGE_IGNORE="listeners") and open_protocols(c) == []


@test
def unsupported_settings_are_named():
    with Container() as c:
        c.mount("/empty", "")
        c.mount("/plugins", "[rabbitmq_mqtt].")
        kafka = {"KAFKA_LISTENERS": "PLAINTEXT://:9092"}
        for name, command, env in (
            ("replicaof", ["redis-server", "--replicaof", "primary", "6379"], {}),
            ("requirepass", ["redis-server", "--requirepass", "--appendonly", "yes"], {}),
            ("REDIS_PASSWORD", [], {"REDIS_PASSWORD_FILE": "/empty"}),
            ("loadmodule", [], {"REDIS_ARGS": "--loadmodule x.so"}),
            ("controller.quorum.voters", [], {**kafka, "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@a:9093,2@b:9093"}),
            ("listeners", [], {"KAFKA_LISTENERS": "SSL://:9093"}),
            ("rabbitmq_mqtt", ["rabbitmq-server"], {"RABBITMQ_ENABLED_PLUGINS_FILE": "/plugins"}),
        ):
            assert not c.start(*command, **env) and f'setting="{name}"' in c.log(), name


@test
def a_shared_environment_does_not_open_existing_data():
    with Container() as c:
        assert c.start() and c.shell("redis-cli set k v").stdout == "OK\n"
        assert c.start(KAFKA_LISTENERS="PLAINTEXT://:9092", RABBITMQ_ERLANG_COOKIE="x", REDIS_ARGS="--appendonly yes")
        assert open_protocols(c) == [], open_protocols(c)
        assert c.shell("redis-cli get k").stdout == "v\n" and "created without it" in c.log()


def redis_mode(c):
    """The mode of the data, and whether the Sentinel port is open."""
    mode = json.loads(c.shell("gomsgctl --json keys mode").stdout)["mode"]
    return mode, c.shell("redis-cli -p 26379 ping").returncode == 0


@test
def only_new_data_gets_primary_mode():
    with Container() as c:
        assert c.start("redis-server") and redis_mode(c) == ("primary", False)
        assert c.start("redis-server") and redis_mode(c) == ("primary", False) and "resp.mode" not in c.log()
        assert c.start("redis-server", GOMSG_RESP_SENTINEL_PORT="26379") and redis_mode(c) == ("primary", True)
        assert c.start("redis-server", GOMSG_RESP_MODE="cluster") and redis_mode(c) == ("cluster", False)
        assert c.start("redis-server") and redis_mode(c) == ("cluster", False)


@test
def a_mode_that_the_image_did_not_choose_is_kept():
    with Container() as c:
        assert c.start() and c.start("redis-server") and redis_mode(c) == ("cluster", False)
        c.reset()
        assert c.start("redis-server", GOMSG_RESP_MODE="primary") and redis_mode(c) == ("primary", True)
        assert c.start("redis-server") and redis_mode(c) == ("primary", True)
        c.reset()
        c.mount("/etc/gomsg/gomsg.yaml", "resp: {mode: cluster}")
        assert c.start("redis-server") and redis_mode(c) == ("cluster", False)


@test
def a_new_cluster_gets_primary_mode():
    with Container() as c:
        assert c.start("redis-server", GOMSG_CLUSTER_SEEDS="127.0.0.1:9000", GOMSG_CLUSTER_SECRET="s" * 32)
        eventually(lambda: redis_mode(c) == ("primary", True))


@test
def a_difference_stops_only_a_new_node():
    with Container() as c:
        command = "redis-server", "--maxmemory-clients", "5%"
        assert not c.start(*command) and 'setting="maxmemory-clients"' in c.log()
        assert c.start("redis-server") and c.start(*command) and 'setting="maxmemory-clients"' in c.log()
        assert not c.start("redis-server", "--rename-command", "FLUSHALL", "x")


@test
def the_chart_kills_a_server_that_ignores_sigterm():
    with Container() as c:
        data = c.mount("/var/lib/gomsg")
        for name in "start.sh", "common.sh":
            c.mount("/chart/" + name, (TOP / "conf/helm/gomsg/scripts" / name).read_text())
        pod = {"GOMSG_NODE_NAME": "gomsg-0", "GOMSG_CLUSTER_EXPECTED_NODES": "1", "GOMSG_POD_KILL_SECONDS": "0.2"}
        pod["GOMSG_DATA_DIR"] = "/var/lib/gomsg"
        assert c.start("bash", "/chart/start.sh", "--node.data_dir=/var/lib/gomsg", **pod)
        os.kill(int((data / "gomsgd.pid").read_text()), signal.SIGSTOP)
        c.serves = False
        c.process.terminate()
        try:
            assert c.process.wait(60) == 128 + signal.SIGKILL and "ignores SIGTERM" in c.log()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(c.process.pid, signal.SIGKILL)


run_tests()
