"""Runs gomsgctl import, and probes what clients may do, for the tests of imported users and permissions."""

import base64
import contextlib
import hashlib
import hmac
import json
import os
import subprocess
from typing import Any, NamedTuple

import kafka_txn
from access_clients import ALLOW, LITERAL, PASSWORD, READ, TOPIC, Rabbit
from admin_tools import GOMSGCTL
from node import PATIENCE, sanitizer_report
from wire import AmqpClosed, Resp, RespError

SMALL = "--node.threads=1", "--cluster.total_partitions=2"
kafka_txn.FLEXIBLE |= {48: 1, 49: 1}


class Outcome(NamedTuple):
    access: dict[str, Any]
    said: str

    def names(self, state: str) -> list[str]:
        return sorted({f["name"] for f in self.access["findings"] if f["state"] == state})


def access_of(rows: Any) -> dict[str, Any]:
    """A report with nothing to say has no such member."""
    return next((row["access"] for row in rows if "access" in row), {"state": "equal", "copied": {}, "findings": []})


def imported(node: Any, *words: Any, code: int = 0, password: str | None = PASSWORD) -> Outcome:
    """Imports once, through the control socket unless the words have -s."""
    where = [] if "-s" in words else ["-d", node.data]
    secrets = {"GOMSG_PASSWORD": PASSWORD} | ({} if password is None else {"GOMSG_PEER_PASSWORD": password})
    done = subprocess.run(
        [GOMSGCTL, *where, "--json", "import", *map(str, words), "--once"],
        env=os.environ | secrets,
        cwd=node.root,
        capture_output=True,
        text=True,
        timeout=240 * PATIENCE,
        check=False,
    )
    assert done.returncode == code and not sanitizer_report(done.stderr), done
    return Outcome(access_of(json.loads(done.stdout or "[]")), done.stderr)


def user_names(node: Any) -> list[str]:
    return sorted(row["name"] for row in node.ctl("user", "list"))


def acl(user: str, name: str, operation: int = READ, permission: int = ALLOW, **more: Any) -> tuple[Any, ...]:
    """An argument of Client.create_acls."""
    principal = user if ":" in user else "User:" + user
    kind, pattern, host = more.get("kind", TOPIC), more.get("pattern", LITERAL), more.get("host", "*")
    return kind, name, pattern, principal, host, operation, permission


def set_quota(k: Any, entity: list[tuple[str, str | None]], name: str, value: float) -> None:
    answer = kafka_txn.ask(k, 49, 0, "[[ss][sdb]]b", ([(entity, [(name, value, 0)])], 0), "i[hs[ss]]")
    assert answer[1][0][0] == 0, answer


def quotas(k: Any) -> list[Any]:
    entries = kafka_txn.ask(k, 48, 0, "[sbs]b", ([], 0), "ihs[[ss][sd]]")[3]
    return sorted((sorted(entity), *value) for entity, values in entries for value in values)


def scram_line(user: str, password: str = PASSWORD, bits: int = 256) -> str:
    """A line for --scram-file."""
    digest, salt = f"sha{bits}", b"salt of " + user.encode()
    salted = hashlib.pbkdf2_hmac(digest, password.encode(), salt, 4096)
    parts = {
        "salt": salt,
        "stored_key": hashlib.new(digest, hmac.digest(salted, b"Client Key", digest)).digest(),
        "server_key": hmac.digest(salted, b"Server Key", digest),
    }
    attributes = ",".join(f"{name}={base64.b64encode(value).decode()}" for name, value in parts.items())
    return f"{user} SCRAM-SHA-{bits}={attributes},iterations=4096\n"


REDIS_PROBES = ["GET app:1", "SET app:1 x", "GET hr:1", "DEL hr:2", "KEYS none", "PUBLISH news x", "PUBLISH other x"]


def redis_rights(port: int, *login: str) -> list[str] | None:
    """The probes that the client may run, or None if its login fails."""
    with contextlib.closing(Resp(port)) as r:
        if login and isinstance(r.pipeline([("AUTH", *login)])[0], RespError):
            return None
        replies = r.pipeline([probe.split() for probe in REDIS_PROBES])
    return [probe for probe, reply in zip(REDIS_PROBES, replies, strict=True) if not isinstance(reply, RespError)]


def amqp_rights(server: Any, user: str) -> list[str]:
    """What the user may do in the vhost shop, which has the queues orders and salaries."""
    probes = {
        "open": lambda c: c.sync(),
        "get orders": lambda c: c.get("orders"),
        "get salaries": lambda c: c.get("salaries"),
        "declare orders": lambda c: c.declare("orders"),
        "publish eu.1": lambda c: c.send_to("amq.topic", "eu.1"),
        "publish us.1": lambda c: c.send_to("amq.topic", "us.1"),
    }
    allowed = []
    for name, probe in probes.items():
        with contextlib.suppress(AmqpClosed, EOFError, OSError), contextlib.closing(Rabbit(server, user, "shop")) as c:
            probe(c)
            allowed.append(name)
    return allowed


def rabbitmq_definitions() -> dict[str, Any]:
    """The users all have the usual password."""
    tags = {"app": "management,kafka", "eu": "", "chief": "administrator", "outsider": "monitoring"}
    everything = {"configure": ".*", "write": ".*", "read": ".*"}
    return {
        "vhosts": [{"name": "shop"}],
        "users": [
            {"name": name, "password": PASSWORD, "tags": tag, "limits": {"max-channels": 9} if name == "eu" else {}}
            for name, tag in tags.items()
        ],
        "permissions": [
            {"user": "app", "vhost": "shop", "configure": "^$", "write": "^$", "read": "^orders$"},
            {"user": "eu", "vhost": "shop", **everything},
            {"user": "chief", "vhost": "shop", **everything},
        ],
        "topic_permissions": [{"user": "eu", "vhost": "shop", "exchange": "amq.topic", "write": "^eu", "read": ".*"}],
        "queues": [
            {"vhost": "shop", "name": name, "durable": True, "auto_delete": False, "arguments": {}}
            for name in ("orders", "salaries")
        ],
    }
