"""The clients that are sent to a real server and to a converted node. Each returns the rights that it got."""

import base64
import contextlib
import http.client
import itertools
import os
import ssl
import sys
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from access_clients import create, pack, unpack
from access_configurations import PASSWORD, REMOTE
from harness_settings import PATIENCE
from isolation import isolated, why_unavailable
from sasl_clients import RefusedError, SaslAmqp, SaslKafka, converse
from tls_nodes import Authority
from wire import AmqpClosed, Resp, RespError, longstr, shortstr

TIMEOUT = 60 * PATIENCE
REFUSALS = (ConnectionError, ssl.SSLError, EOFError, RefusedError, AmqpClosed)
CLUSTER_AUTHORIZATION_FAILED = 31
CERTIFICATES = ("", "admin", "billing", "untrusted")
# MECHANISM:USER:PASSWORD; "" sends nothing.
LOGINS = {
    "resp": (
        "",
        "AUTH:guest:guest",
        "AUTH:admin:wrong",
        *(f"AUTH:{user}:{PASSWORD}" for user in ("default", "admin", "reader", "anybody", "former")),
    ),
    "kafka": (
        "",
        "PLAIN:empty:",
        "PLAIN:guest:guest",
        f"SCRAM-SHA-256:producer:{PASSWORD}",
        *(f"PLAIN:{user}:{PASSWORD}" for user in ("producer", "consumer")),
    ),
    "amqp": (
        "ANONYMOUS::",
        "EXTERNAL::",
        "PLAIN:guest:guest",
        f"AMQPLAIN:app:{PASSWORD}",
        f"SCRAM-SHA-256:app:{PASSWORD}",
        *(f"PLAIN:{user}:{PASSWORD}" for user in ("guest", "app", "billing")),
    ),
    "http": ("", "Basic:guest:guest", *(f"Basic:{user}:{PASSWORD}" for user in ("guest", "app", "billing"))),
}


class Client(NamedTuple):
    protocol: str
    port: int
    host: str
    certificate: str | None  # None: without TLS
    login: str


def clients_of(listeners: Iterable[tuple[str, int, bool]]) -> list[Client]:
    return [
        Client(protocol, port, *rest)
        for protocol, port, tls in listeners
        for rest in itertools.product(("127.0.0.1", REMOTE), CERTIFICATES if tls else (None,), LOGINS[protocol])
    ]


def enter_own_network() -> bool:
    """Restarts the program in new namespaces, where the usual ports are free and REMOTE is an address."""
    if "GOMSG_OWN_NETWORK" not in os.environ and why_unavailable() is None:
        command = isolated([sys.executable, *sys.argv], network=True, processes=True)
        os.execvpe(command[0], command, {**os.environ, "GOMSG_OWN_NETWORK": "1"})
    return "GOMSG_OWN_NETWORK" in os.environ


@contextlib.contextmanager
def certificates() -> Iterator[Authority]:
    with Authority(REMOTE) as ca, Authority() as other:
        for name in "admin", "billing":
            ca.sign(name, "/O=Shop/CN=" + name, 2, "extendedKeyUsage=clientAuth")
        other.sign("admin", "/O=Shop/CN=admin", 2, "extendedKeyUsage=clientAuth")
        for suffix in ".crt", ".key":
            Path(ca.file("untrusted" + suffix)).write_text(Path(other.file("admin" + suffix)).read_text())
        Path(ca.file("store.pem")).write_text("".join(Path(ca.file(f)).read_text() for f in ("node.key", "node.crt")))
        yield ca


def redis_rights(port: int, login: list[str], **where: Any) -> Iterator[str]:
    with contextlib.closing(Resp(port, **where)) as r:
        if login and r.pipeline([login]) != [b"OK"]:
            return
        name, *replies = r.pipeline([("ACL", "WHOAMI"), ("GET", "a:1"), ("SET", "b", "1"), ("ACL", "USERS")])
        if not isinstance(name, RespError):
            yield "as:" + name.decode()
        yield from (right for right, x in zip(("read", "write", "admin"), replies) if not isinstance(x, RespError))


class KafkaProbe(SaslKafka):  # type: ignore[misc]
    def code(self, api: int, version: int, before: str, *fields: object) -> int:
        self.request(api, version, pack(*fields))
        return int(unpack(before + "h", self.response())[-1])


def kafka_rights(port: int, login: list[str], **where: Any) -> Iterator[str]:
    with contextlib.closing(KafkaProbe(port, **where)) as k:
        if login:
            if k.handshake(login[0]) != 0:
                return
            converse(login[0], login[1], login[2], k.step)
        if not k.is_served():
            return
        yield "connect"
        if create(k, "unnamed") == 0:
            yield "create"
        if k.alter("nobody", 1, None) != CLUSTER_AUTHORIZATION_FAILED:
            yield "alter"


class AmqpProbe(SaslAmqp):  # type: ignore[misc]
    def respond(self, message: bytes) -> bytes:
        if self.mechanism == "AMQPLAIN":
            fields = zip(("LOGIN", "PASSWORD"), message.split(b"\0")[1:])
            message = b"".join(shortstr(name) + b"S" + longstr(value) for name, value in fields)
        return bytes(super().respond(message))


def amqp_rights(port: int, login: list[str], **where: Any) -> Iterator[str]:
    with contextlib.closing(AmqpProbe(port, login[1], login[2], login[0], **where)) as a:
        yield "connect"
        a.declare("queue")
        yield "declare"


def http_rights(port: int, login: list[str], host: str, tls: ssl.SSLContext | None, timeout: float) -> Iterator[str]:
    headers = {"Authorization": "Basic " + base64.b64encode(":".join(login[1:]).encode()).decode()} if login else {}
    for right, path in ("connect", "/api/whoami"), ("admin", "/api/users"):
        connection = http.client.HTTPConnection(host, port, timeout)
        if tls is not None:
            connection = http.client.HTTPSConnection(host, port, timeout=timeout, context=tls)
        with contextlib.closing(connection):
            connection.request("GET", path, headers=headers)
            if connection.getresponse().status != 200:
                return
        yield right


def answers(clients: list[Client], ca: Authority) -> list[str]:
    """The rights of each client, separated by spaces. A client that is refused has none."""
    contexts = {name: ca.context(name or None) for name in CERTIFICATES}
    probes: dict[str, Any] = {"resp": redis_rights, "kafka": kafka_rights, "amqp": amqp_rights, "http": http_rights}

    def answer(c: Client) -> str:
        tls = None if c.certificate is None else contexts[c.certificate]
        login, rights = c.login.split(":") if c.login else [], []
        with contextlib.suppress(*REFUSALS):
            for right in probes[c.protocol](c.port, login, host=c.host, tls=tls, timeout=TIMEOUT):
                rights.append(right)
        return " ".join(rights)

    with ThreadPoolExecutor(16) as pool:  # the servers delay each refusal
        return list(pool.map(answer, clients))
