"""The image admits the same clients as the image that it replaces, also after a restart.

The expected answers come from the entrypoints and default files of the official Redis and RabbitMQ images, and from
the documented variables of the Apache, Confluent and Bitnami images. An image that does not start admits nobody.
"""

import json
import shlex
import site
from pathlib import Path
from typing import NamedTuple

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from image_container import Container
from runner import run_tests, test

SASL = "-Xsecurity.protocol=sasl_plaintext -Xsasl.mechanism=PLAIN -Xsasl.username=ada -Xsasl.password=pw"
CLIENTS = {
    "redis": "redis-cli -h {host} echo in | grep -x in",
    "redis:pw": "redis-cli -h {host} auth pw | grep -x OK",
    "kafka": "{topics} --list --bootstrap-server {host}:9092",
    "kafka:ada": "kcat -L -m 2 -b {host} " + SASL,
    **{
        login: f"amqp-declare-queue -u amqp://{login}@{{host}} -q work"
        for login in ("guest:guest", "guest:pw", "app:pw", "app:guest")
    },
    "http:app": "curl -fsu app:pw http://{host}:15672/api/whoami",
    "http:guest": "curl -fsu guest:guest http://{host}:15672/api/whoami",
}
GUEST = "guest:guest http:guest"
RABBITMQ_CLIENTS = f"{GUEST} guest:pw app:pw app:guest"
PLAINTEXT = {"KAFKA_LISTENERS": "PLAINTEXT://:9092"}
APP = {"RABBITMQ_DEFAULT_USER": "app", "RABBITMQ_DEFAULT_PASS": "pw"}
COOKIE = {"RABBITMQ_ERLANG_COOKIE": "x"}
BITNAMI = {"RABBITMQ_USERNAME": "app", "RABBITMQ_PASSWORD": "pw", "RABBITMQ_ERL_COOKIE": "x"}
WEB = "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS"
JAAS = 'KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_ada="pw"; };'
ALL = {"vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}
DEFINITIONS = json.dumps({"users": [{"name": "app", "password": "pw"}], "permissions": [{"user": "app", **ALL}]})


class Row(NamedTuple):
    """A mount is a file's text, or a folder's files. `local` lists only clients of the replaced server."""

    remote: str
    local: str
    env: dict = {}  # noqa: RUF012
    mounts: dict = {}  # noqa: RUF012
    command: str = ""
    named: str = ""  # in the log, if GoMsg stays closed although an image might admit a client


REDIS = {
    "command": Row("redis", "redis", command="redis-server"),
    "password": Row("redis:pw", "redis:pw", command="redis-server --requirepass pw"),
    "empty password": Row("redis", "redis", command="redis-server --requirepass ''"),
    "protected mode": Row("", "redis", command="redis-server --protected-mode yes"),
    "bound to loopback": Row("", "redis", mounts={"/r.conf": "bind 127.0.0.1"}, command="redis-server /r.conf"),
    "folder": Row("redis:pw", "redis:pw", mounts={"/usr/local/etc/redis": {"redis.conf": "requirepass pw"}}),
    "overridden password": Row(
        "",
        "",
        mounts={"/users.acl": "user ada on >x"},
        command="redis-server --protected-mode yes --requirepass pw --aclfile /users.acl",
        named="protected mode refuses",
    ),
    "stack": Row("redis", "redis", {"REDIS_ARGS": "--appendonly yes"}),
    "bitnami password": Row("redis:pw", "redis:pw", {"REDIS_PASSWORD": "pw"}),
    "bitnami password file": Row("redis:pw", "redis:pw", {"REDIS_PASSWORD_FILE": "/pw"}, {"/pw": "pw\n"}),
    "bitnami empty": Row("", "redis", {"REDIS_PASSWORD": "", "REDIS_EXTRA_FLAGS": "--hz 5"}, named="ALLOW_EMPTY"),
    "bitnami unset": Row("", "redis", {"REDIS_REPLICATION_MODE": "master"}, {"/bitnami/redis/data": {}}),
    "bitnami allowed": Row("redis", "redis", {"ALLOW_EMPTY_PASSWORD": "yes", "REDIS_EXTRA_FLAGS": "--hz 5"}),
    "bitnami own file": Row(
        "", "redis", {"ALLOW_EMPTY_PASSWORD": "yes"}, {"/opt/bitnami/redis/mounted-etc/redis.conf": "hz 5"}
    ),
    "bitnami local": Row("", "redis:pw", {"REDIS_PASSWORD": "pw", "REDIS_ALLOW_REMOTE_CONNECTIONS": "no"}),
    "shared cookie": Row("redis:pw", "redis:pw", {"REDIS_PASSWORD": "pw", **COOKIE}, named="GOMSG_IMAGE_REPLACES"),
    "shared vhost": Row("redis:pw", "redis:pw", {"REDIS_PASSWORD": "pw", "RABBITMQ_DEFAULT_VHOST": "/"}),
    "shared everything": Row("redis:pw", "redis:pw", {"REDIS_PASSWORD": "pw", **PLAINTEXT, **APP}, {"/data": {}}),
    "shared with command": Row("redis", "redis", {**PLAINTEXT, **APP}, command="redis-server"),
}
KAFKA = {
    "plaintext": Row("kafka", "kafka", PLAINTEXT),
    "advertised only": Row("kafka", "kafka", {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:9092"}),
    "loopback": Row("", "kafka", {"KAFKA_LISTENERS": "PLAINTEXT://127.0.0.1:9092"}),
    "jaas file": Row(
        "kafka:ada",
        "kafka:ada",
        {
            "KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_OPTS": "-Djava.security.auth.login.config=/jaas",
        },
        {"/jaas": JAAS},
    ),
    "bitnami jaas file": Row(
        "kafka:ada",
        "kafka:ada",
        {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092", "KAFKA_CFG_SASL_ENABLED_MECHANISMS": "PLAIN"},
        {"/bitnami/kafka/config/kafka_jaas.conf": JAAS},
    ),
    "folder": Row("kafka", "kafka", mounts={"/mnt/shared/config": {"server.properties": "num.partitions=2"}}),
    "bitnami allowed": Row("kafka", "kafka", {"ALLOW_PLAINTEXT_LISTENER": "yes"}),
    "bitnami not allowed": Row("", "", {"ALLOW_PLAINTEXT_LISTENER": "no", **PLAINTEXT}, named="ALLOW_PLAINTEXT"),
    "both prefixes": Row("", "", {**PLAINTEXT, "KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092"}, named="KAFKA_CFG_"),
    "shared flags": Row("kafka", "kafka", {**PLAINTEXT, "REDIS_ARGS": "--hz 5", **COOKIE}),
}
RABBITMQ = {
    "command": Row(GUEST, GUEST, command="rabbitmq-server"),
    "volume": Row(GUEST, GUEST, mounts={"/var/lib/rabbitmq": {}}),
    "file": Row(GUEST, GUEST, mounts={"/etc/rabbitmq/rabbitmq.conf": "heartbeat = 30"}),
    "further file": Row(GUEST, GUEST, mounts={"/etc/rabbitmq/conf.d/20-own.conf": "heartbeat = 30"}),
    "folder": Row("", GUEST, mounts={"/etc/rabbitmq": {"rabbitmq.conf": "heartbeat = 30"}}, named="10-defaults"),
    "empty conf.d": Row("", GUEST, mounts={"/etc/rabbitmq/conf.d": {}}, command="rabbitmq-server"),
    "replaced defaults": Row("", GUEST, mounts={"/etc/rabbitmq/conf.d/10-defaults.conf": "log.console = true"}),
    "other conf.d": Row("", GUEST, {"RABBITMQ_CONFIG_FILES": "/own"}, {"/own": {"a.conf": "heartbeat = 30"}}),
    "other main file": Row(GUEST, GUEST, {"RABBITMQ_CONFIG_FILE": "/main"}, {"/main.conf": "heartbeat = 30"}),
    "folder opens guest": Row(GUEST, GUEST, mounts={"/etc/rabbitmq": {"rabbitmq.conf": "loopback_users = none"}}),
    "file closes guest": Row("", GUEST, mounts={"/etc/rabbitmq/conf.d/20-own.conf": "loopback_users.guest = true"}),
    "unread variable": Row("", GUEST, {"RABBITMQ_LOOPBACK_USERS": "none"}, {"/etc/rabbitmq": {}}),
    "user": Row("app:pw", "app:pw", APP),
    "user and folder": Row("app:pw", "app:pw", APP, {"/etc/rabbitmq": {}}),
    "empty password": Row("app:guest", "app:guest", {**APP, "RABBITMQ_DEFAULT_PASS": ""}),
    "empty user": Row("guest:pw", "guest:pw", {**APP, "RABBITMQ_DEFAULT_USER": ""}),
    "both empty": Row(GUEST, GUEST, dict.fromkeys(APP, ""), command="rabbitmq-server"),
    "password and folder": Row("", "guest:pw", {"RABBITMQ_DEFAULT_PASS": "pw"}, {"/etc/rabbitmq": {}}),
    "loopback address": Row("", "app:pw", {**APP, "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1"}),
    "environment file": Row(
        "", "", mounts={"/etc/rabbitmq/rabbitmq-env.conf": "DEFAULT_USER=app"}, named="rabbitmq-env.conf"
    ),
    "cookie only": Row("", GUEST, COOKIE, named="GOMSG_IMAGE_REPLACES"),
    "bitnami definitions": Row(
        "app:pw",
        "app:pw",
        {"GOMSG_IMAGE_REPLACES": "rabbitmq", "RABBITMQ_LOAD_DEFINITIONS": "yes"},
        {"/app/load_definition.json": DEFINITIONS},
    ),
    "bitnami file": Row(
        "app:pw", "app:pw", mounts={"/bitnami/rabbitmq/conf/custom.conf": "default_user = app\ndefault_pass = pw"}
    ),
    "bitnami user": Row("", "app:pw", BITNAMI, named=WEB),
    "bitnami web access": Row("app:pw", "app:pw", {**BITNAMI, WEB: "true"}),
    "bitnami alias": Row("", "app:pw", APP, {"/bitnami": {}}),
    "bitnami custom file": Row(
        "", "app:pw", {**BITNAMI, WEB: "true"}, {"/bitnami/rabbitmq/conf/custom.conf": "loopback_users.app = true"}
    ),
    "bitnami own file": Row(
        "app:pw", "app:pw", BITNAMI, {"/bitnami/rabbitmq/conf/rabbitmq.conf": "default_user = app"}
    ),
    "bitnami declared user": Row(
        "", "app:pw", {**BITNAMI, "RABBITMQ_LOAD_DEFINITIONS": "yes"}, {"/app/load_definition.json": DEFINITIONS}
    ),
    "bitnami ldap": Row("", "", {**APP, "RABBITMQ_ENABLE_LDAP": "yes"}, named="enable_ldap"),
    "shared others": Row("app:pw", "app:pw", {**APP, **PLAINTEXT, "REDIS_ARGS": "--hz 5"}, {"/var/lib/rabbitmq": {}}),
    # This changes the container's own files, so it comes last.
    "removed defaults": Row("", GUEST, command="sh -c 'rm /etc/rabbitmq/conf.d/*; exec rabbitmq-server'"),
}
OWN_CLIENTS = {"redis": "redis redis:pw", "kafka": "kafka kafka:ada", "rabbitmq": RABBITMQ_CLIENTS}
TABLES = {"redis": REDIS, "kafka": KAFKA, "rabbitmq": RABBITMQ}


def admitted(c, names, local=False):
    values = {"host": "127.0.0.1" if local else "broker", "topics": "kafka-topics" if local else c.kafka_topics}
    script = "".join(f"({CLIENTS[name].format(**values)}) >/dev/null 2>&1 && echo {name} &\n" for name in names)
    return set((c.shell if local else c.client)(script + "wait").stdout.split())


def check_row(c, server, name):
    row = TABLES[server][name]
    c.reset()
    for target, content in row.mounts.items():
        source = c.mount(target, content if isinstance(content, str) else None)
        for file, text in ({} if isinstance(content, str) else content).items():
            (source / file).write_text(text)
    c.start(*shlex.split(row.command), **row.env)
    own = OWN_CLIENTS[server].split()
    everybody = {*own, "redis", "kafka", "guest:guest", "http:guest", "app:pw"}
    if "kafka:ada" not in row.remote:  # kcat retries a refused login until its timeout
        everybody.discard("kafka:ada")
    answers = admitted(c, everybody), admitted(c, everybody & set(own), local=True)
    assert answers == (set(row.remote.split()), set(row.local.split())), (name, answers)
    assert row.named in c.log(), name


@test("slow", cases={server: (server,) for server in TABLES})
def the_same_clients_get_in(server):
    with Container() as c:
        for name in TABLES[server]:
            check_row(c, server, name)


@test
def mounts_and_shared_variables_open_nothing():
    with Container() as c:
        for server, name in ("rabbitmq", "folder"), ("redis", "shared cookie"), ("redis", "bitnami empty"):
            check_row(c, server, name)


@test
def bitnamis_user_is_limited_to_loopback_on_existing_data():
    clients = {"app:pw", "http:app"}
    with Container() as c:
        assert c.start(**BITNAMI, **{WEB: "true"}) and admitted(c, clients) == clients
        assert c.start(**BITNAMI) and (admitted(c, clients), admitted(c, clients, local=True)) == (set(), clients)


@test
def the_default_user_applies_only_to_new_data():
    with Container() as c:
        c.mount("/var/lib/rabbitmq")
        assert c.start(**APP) and c.shell("echo guest | gomsgctl user password app").returncode == 0
        for env in APP, {}:
            assert c.start(**env) and admitted(c, RABBITMQ_CLIENTS.split()) == {"app:guest"}, env


@test("slow")
def later_variables_change_no_user():
    with Container() as c:
        c.mount("/var/lib/rabbitmq")
        assert c.start() and c.start(**APP) and admitted(c, RABBITMQ_CLIENTS.split()) == set(GUEST.split())
        c.reset()
        assert c.start(**COOKIE) and c.start(**APP) and admitted(c, RABBITMQ_CLIENTS.split()) == set()
        c.reset()
        assert c.start() and c.start(GOMSG_IMAGE_REPLACES="rabbitmq", RABBITMQ_DEFAULT_PASS="pw")
        assert admitted(c, RABBITMQ_CLIENTS.split()) == set()
        c.reset()
        assert c.start(**APP) and c.shell("gomsgctl user delete app").returncode == 0
        assert c.start(**APP) and admitted(c, RABBITMQ_CLIENTS.split()) == set()
        assert c.start(**APP, RABBITMQ_UPDATE_PASSWORD="yes") and admitted(c, RABBITMQ_CLIENTS.split()) == {"app:pw"}


@test("slow")
def data_in_a_configured_directory_is_recognized():
    with Container() as c:
        c.mount("/logs")
        kafka = {**PLAINTEXT, "KAFKA_LOG_DIRS": "/logs"}
        assert c.start(**kafka)
        c.mount("/etc/rabbitmq/rabbitmq.conf", "heartbeat = 30")
        assert c.start(**kafka) and admitted(c, ["kafka", "guest:guest"]) == {"kafka"}


@test
def a_user_that_is_removed_from_the_configuration_is_deleted():
    with Container() as c:
        acl = c.mount("/users.acl", "user ada on >pw ~* +@all\nuser bob on >pw ~* +@all\n")
        command = "redis-server", "--aclfile", "/users.acl"
        assert c.start(*command) and c.shell("redis-cli acl setuser eve on '>pw'").stdout == "OK\n"
        acl.write_text("user bob on >pw ~* +@all\n")
        assert c.start(*command)
        answers = [c.client(f"redis-cli -h broker auth {user} pw").stdout for user in ("ada", "bob", "eve")]
        assert [answer == "OK\n" for answer in answers] == [False, True, True], answers


@test(cases={"stored-password-of-guest": ("guest",), "stored-password-of-app": ("app",)})
def a_stored_guest_password_keeps_http_closed_beside_a_protected_server(user):
    with Container() as c:

        def http_passwords(**env):
            assert c.start(
                GOMSG_IMAGE_REPLACES="redis,rabbitmq", REDIS_PASSWORD="pw", RABBITMQ_DEFAULT_USER=user, **env
            )
            return [p for p in ("guest", "pw") if c.client(f"curl -fsu {user}:{p} broker:15672/api/users").stdout]

        assert http_passwords() == []
        assert http_passwords(RABBITMQ_DEFAULT_PASS="pw") == [] and "RABBITMQ_UPDATE_PASSWORD" in c.log()
        assert http_passwords(RABBITMQ_DEFAULT_PASS="pw", RABBITMQ_UPDATE_PASSWORD="yes") == ["pw"]
        assert http_passwords(RABBITMQ_DEFAULT_PASS="pw") == ["pw"]


run_tests()
