"""Generates the configurations of Redis, Kafka and RabbitMQ whose access rules are compared.

In a file's text, {tls} is the folder of the certificates and {dir} the folder of the files.
"""

import itertools
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

REMOTE = "10.98.0.1"  # see isolation.py
PASSWORD = "secret"


@dataclass(frozen=True)
class Configuration:
    server: str
    name: str
    files: dict[str, str]  # a name that begins with "_" is not an argument of the conversion
    listeners: tuple[tuple[str, int, bool], ...]  # protocol, port, TLS
    unsupported: str | None = None  # the setting that the conversion must refuse

    @property
    def key(self) -> str:
        return f"{self.server}/{self.name}"

    def write(self, folder: Path, tls: str) -> list[Path]:
        """Returns the files to convert."""
        for name, text in self.files.items():
            (folder / name).write_text(text.replace("{tls}", tls).replace("{dir}", str(folder)))
        return [folder / name for name in self.files if not name.startswith("_")]


def lines(*parts: str) -> str:
    return "".join(part + "\n" for part in parts if part)


# ---- Redis ----

REDIS_USERS = lines(
    f"user admin on >{PASSWORD} ~* &* +@all",
    f"user reader on >{PASSWORD} ~a:* +get +acl|whoami",
    "user anybody on nopass ~* +get +acl|whoami",
    f"user former off >{PASSWORD} ~* +@all",
)
REDIS_DEFAULTS = {
    "unset": "",
    "empty": 'requirepass ""',
    "password": f"requirepass {PASSWORD}",
    "off": "user default off",
    "nopass": f"requirepass {PASSWORD}\nuser default on nopass ~a:* +get +acl|whoami",
    "replaced": f"user default on nopass >{PASSWORD} ~* &* +@all",
}
REDIS_TLS = "tls-port 6380\ntls-cert-file {tls}/node.crt\ntls-key-file {tls}/node.key\ntls-ca-cert-file {tls}/ca.crt\n"
REDIS_LISTENERS = {
    "plain": "",
    "loopback": "bind 127.0.0.1",
    "interface": "bind " + REMOTE,
    "tls": REDIS_TLS,
    "tls_optional": REDIS_TLS + "tls-auth-clients optional",
    "tls_unverified": REDIS_TLS + "tls-auth-clients no",
    "tls_user": REDIS_TLS + "tls-auth-clients optional\ntls-auth-clients-user CN",
}


def redis(name: str, text: str, unsupported: str | None = None, **more: str) -> Configuration:
    listeners = [("resp", 6379, False), *[("resp", 6380, True)] * ("tls-port" in text)]
    return Configuration("redis", name, {"redis.conf": text, **more}, tuple(listeners), unsupported)


def redis_configurations() -> Iterator[Configuration]:
    modes = {"protected": "", "unprotected": "protected-mode no"}
    for default, mode, listener in itertools.product(REDIS_DEFAULTS, modes, REDIS_LISTENERS):
        text = lines(REDIS_DEFAULTS[default], modes[mode], REDIS_LISTENERS[listener], REDIS_USERS)
        yield redis(f"{default}-{mode}-{listener}", text)
    aclfile = "aclfile {dir}/_users"
    yield redis("aclfile", lines(aclfile), _users=REDIS_USERS)
    yield redis("aclfile-password", lines(aclfile, REDIS_DEFAULTS["password"]), "requirepass", _users=REDIS_USERS)
    yield redis("guest", lines(REDIS_DEFAULTS["password"], "user guest on >guest ~* +@all"), "user-guest")
    yield redis("renamed", lines("protected-mode no", 'rename-command SET ""'), "rename-command")


# ---- Kafka ----

PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
KAFKA_STORES = lines(
    "ssl.keystore.type=PEM",
    "ssl.keystore.location={tls}/store.pem",
    "ssl.truststore.type=PEM",
    "ssl.truststore.location={tls}/ca.crt",
)
AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
AUTHORIZERS = {
    "open": "super.users=User:producer",
    "deny": AUTHORIZER + "super.users=User:producer; User:CN=admin,O=Shop",
    "allow": AUTHORIZER + "allow.everyone.if.no.acl.found=true\nsuper.users=User:producer",
}
MAPPING = "ssl.principal.mapping.rules=RULE:^CN=(admin),.*$/$1/U"


def jaas(*users: str) -> str:
    return PLAIN_MODULE + "".join(f' user_{user}="{PASSWORD}"' for user in users) + ' user_empty="";'


def plain(listener: str, *users: str) -> str:
    return f"listener.name.{listener}.plain.sasl.jaas.config={jaas(*users or ('producer', 'consumer'))}"


def kafka(name: str, protocols: dict[str, str], *settings: str, host: str = "", **more: str) -> Configuration:
    ports = {listener: 9092 + i for i, listener in enumerate(protocols)}
    text = lines(
        "listeners=" + ",".join(f"{listener.upper()}://{host}:{port}" for listener, port in ports.items()),
        "listener.security.protocol.map=" + ",".join(f"{n.upper()}:{p}" for n, p in protocols.items()),
        "sasl.enabled.mechanisms=PLAIN",
        KAFKA_STORES * any("SSL" in protocol for protocol in protocols.values()),
        *settings,
    )
    listeners = tuple(("kafka", port, "SSL" in protocols[listener]) for listener, port in ports.items())
    return Configuration("kafka", name, {"server.properties": text, **more}, listeners)


def kafka_with_all_listeners() -> Iterator[Configuration]:
    protocols = {"clear": "PLAINTEXT", "login": "SASL_PLAINTEXT"}
    settings = [plain("login")]
    for protocol, mode in itertools.product(("SSL", "SASL_SSL"), ("unset", "none", "requested", "required")):
        listener = f"{protocol.lower()}_{mode}"
        protocols[listener] = protocol
        settings += [f"listener.name.{listener}.ssl.client.auth={mode}"] * (mode != "unset")
        settings += [plain(listener)] * (protocol == "SASL_SSL")
    for authorizer, mode in ("open", "required"), ("deny", "requested"), ("allow", "none"):
        general = AUTHORIZERS[authorizer], "ssl.client.auth=" + mode
        yield kafka(f"all-{authorizer}-{mode}", protocols, *settings, *general)


def kafka_configurations() -> Iterator[Configuration]:
    yield from kafka_with_all_listeners()
    clear, ssl, login = {"a": "PLAINTEXT"}, {"a": "SSL"}, {"a": "SASL_PLAINTEXT"}
    required, requested = "ssl.client.auth=required", "ssl.client.auth=requested"
    yield kafka("plaintext", clear)
    yield kafka("plaintext-loopback", clear, host="127.0.0.1")
    yield kafka("plaintext-deny", clear, AUTHORIZERS["deny"])
    yield kafka("plaintext-super", clear, AUTHORIZER + "super.users=User:ANONYMOUS")
    yield kafka("ssl-required", ssl, required)
    yield kafka("ssl-required-deny", ssl, required, AUTHORIZERS["deny"])
    yield kafka("ssl-upper-case-prefix", ssl, required, "listener.name.A.ssl.client.auth=none")
    mapped = AUTHORIZER + "super.users=User:ADMIN"
    yield kafka("ssl-mapping", ssl, requested, MAPPING, mapped)
    yield kafka("ssl-prefixed-mapping", {"a": "SSL", "b": "SSL"}, required, "listener.name.a." + MAPPING, mapped)
    yield kafka("sasl_ssl-required", {"a": "SASL_SSL"}, required, plain("a"))
    yield kafka("sasl-deny", login, plain("a"), AUTHORIZERS["deny"])
    three = dict.fromkeys("abc", "SASL_PLAINTEXT")
    yield kafka("sasl-own-users", three, plain("a", "producer"), plain("b", "consumer"), plain("c"))
    yield kafka(
        "sasl-mechanisms",
        three,
        *map(plain, three),
        "listener.name.b.sasl.enabled.mechanisms=SCRAM-SHA-256",
        "listener.name.c.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        *(f"listener.name.{name}.scram-sha-256.sasl.jaas.config={SCRAM_MODULE};" for name in "bc"),
    )
    sections = f"KafkaServer {{\n{jaas('producer')}\n}};\nb.KafkaServer {{\n{jaas('consumer')}\n}};\n"
    ignored = "sasl.jaas.config=" + jaas("producer", "consumer")
    yield kafka("sasl-jaas-file", three, ignored, plain("c", "consumer"), jaas=sections)


# ---- RabbitMQ ----

PLUGINS = "[rabbitmq_management,rabbitmq_auth_mechanism_ssl].\n"
APP = f"default_user = app\ndefault_pass = {PASSWORD}"
EXTERNAL = "auth_mechanisms.1 = EXTERNAL"
BY_NAME = "ssl_cert_login_from = common_name"


def rabbitmq_tls(prefix: str, mode: str) -> str:
    return lines(
        "listeners.ssl.default = 5671" if prefix == "ssl_options" else "management.ssl.port = 15671",
        f"{prefix}.certfile = {{tls}}/node.crt\n{prefix}.keyfile = {{tls}}/node.key",
        f"{prefix}.cacertfile = {{tls}}/ca.crt",
        f"{prefix}.verify = verify_peer" * (mode != "none"),
        f"{prefix}.fail_if_no_peer_cert = {mode}" * (mode in ("true", "false")),
    )


def definitions(*users: str) -> str:
    """The first user is an administrator."""
    everything = dict.fromkeys(("configure", "write", "read"), ".*")
    return json.dumps(
        {
            "vhosts": [{"name": "/"}],
            "users": [{"name": u, "password": PASSWORD, "tags": ["administrator"] * (u == users[0])} for u in users],
            "permissions": [{"user": user, "vhost": "/", **everything} for user in users],
        }
    )


def rabbitmq(
    name: str, *settings: str, users: tuple[str, ...] | None = None, unsupported: str | None = None, **more: str
) -> Configuration:
    text = lines("heartbeat = 30", *settings, "load_definitions = {dir}/_users.json" * (users is not None))
    files = {"rabbitmq.conf": text, "enabled_plugins": PLUGINS, **more}
    if users is not None:
        files["_users.json"] = definitions(*users)
    listeners = [("amqp", 5672, False), ("http", 15672, False)]
    listeners += [(p, port, True) for p, port in (("amqp", 5671), ("http", 15671)) if str(port) in text]
    return Configuration("rabbitmq", name, files, tuple(listeners), unsupported)


def rabbitmq_configurations() -> Iterator[Configuration]:
    amqp, http = "ssl_options", "management.ssl"
    holders = ("app", "billing", "CN=admin,O=Shop")
    yield rabbitmq("defaults")
    yield rabbitmq("remote-guest", "loopback_users = none")
    yield rabbitmq("guest-password", "loopback_users.guest = false", "default_pass = " + PASSWORD)
    yield rabbitmq("no-anonymous", "anonymous_login_user = none", "loopback_users.app = false")
    permissions = (f"default_permissions.{right} = ^other$" for right in ("configure", "write", "read"))
    yield rabbitmq("default-user", APP, "loopback_users = none", *permissions)
    yield rabbitmq("default-tags", APP, "default_user_tags.management = true", "listeners.tcp.1 = 127.0.0.1:5672")
    yield rabbitmq("loopback-user", APP, "loopback_users.app = true")
    yield rabbitmq("empty-definitions", APP, users=())
    legacy = "management.load_definitions = {dir}/_users.json"
    yield rabbitmq("legacy-definitions", APP, legacy, **{"_users.json": definitions("billing")})
    yield rabbitmq("legacy-empty-definitions", APP, legacy, **{"_users.json": "{}"})
    yield rabbitmq("amqplain", APP, "auth_mechanisms.1 = AMQPLAIN")
    yield rabbitmq("tls-password", rabbitmq_tls(amqp, "true"), rabbitmq_tls(http, "none"), BY_NAME, users=holders)
    yield rabbitmq("tls-unverified", rabbitmq_tls(amqp, "none"), rabbitmq_tls(http, "true"), EXTERNAL, users=holders)
    yield rabbitmq("tls-external", rabbitmq_tls(amqp, "unset"), rabbitmq_tls(http, "unset"), EXTERNAL, users=holders)
    both = (rabbitmq_tls(amqp, "false"), EXTERNAL, "auth_mechanisms.2 = PLAIN", BY_NAME)
    yield rabbitmq("tls-both", *both, rabbitmq_tls(http, "false"), users=holders)
    yield rabbitmq("no-plugins", *both, users=holders, enabled_plugins="[rabbitmq_random_exchange].\n")


CONFIGURATIONS = {
    c.key: c for c in itertools.chain(redis_configurations(), kafka_configurations(), rabbitmq_configurations())
}
