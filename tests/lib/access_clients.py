"""Clients for the tests of rules and of the audit stream: Kafka's requests by their fields, and the admin verbs."""

import json
import re
import struct

from runner import TOP
from wire import Amqp, Kafka, Resp, batch, longstr, shortstr

TABLE = (TOP / "cluster/topology/acl/resources.def").read_text()
NUMBERS = {word: int(n) for n, word in re.findall(r'^OPERATION\(\w+, (\d+), "(.+)"', TABLE, re.MULTILINE)}
TOPIC, GROUP, CLUSTER, LITERAL, PREFIXED, MATCH, DENY, ALLOW, READ, WRITE = 2, 3, 4, 3, 4, 2, 2, 3, 3, 4

PASSWORD = "s3cret-word"
NULL = b"\xff\xff"  # of a string
REFUSALS = {"topic": 29, "group": 30, "cluster": 31, "transactional-id": 53}
WIDTHS = {"b": ">b", "h": ">h", "i": ">i", "q": ">q"}


def pack(*values):
    """str: a string; int: 32 bits; list: an array; tuple: its fields; bytes: as they are."""
    out = b""
    for v in values:
        if isinstance(v, str):
            out += Kafka.string(v)
        elif isinstance(v, int):
            out += struct.pack(">i", v)
        elif isinstance(v, list):
            out += pack(len(v), *v)
        else:
            out += pack(*v) if isinstance(v, tuple) else v
    return out


def i8(*values):
    return struct.pack(f">{len(values)}b", *values)


def i64(value):
    return struct.pack(">q", value)


def compact(text):
    return bytes([len(text) + 1]) + text.encode()


def unpack(form, data):
    """The fields at the beginning of data: b h i q numbers, s a string, c a compact one, B bytes, a list an array."""

    def read(fields, at):
        out = []
        for f in fields:
            if isinstance(f, list):
                (n,), at = read("i", at)
                out.append([])
                for _ in range(n):
                    item, at = read(f, at)
                    out[-1].append(item)
            elif len(f) > 1:
                more, at = read(f, at)
                out += more
            elif f in WIDTHS:
                out += struct.unpack_from(WIDTHS[f], data, at)
                at += struct.calcsize(WIDTHS[f])
            else:
                (n,), at = read({"s": "h", "B": "i", "c": "b"}[f], at)
                n -= f == "c"
                out.append(None if n < 0 else data[at : at + n] if f == "B" else data[at : at + n].decode())
                at += max(n, 0)
        return out, at

    return read(form, 0)[0]


class Client(Kafka):
    def __init__(self, node, user=None, password=PASSWORD):
        super().__init__(node.ports["kafka"])
        self.asked = set()
        if user is not None:
            assert self.ask(17, 1, "h", "PLAIN") == [0]
            self.login = self.ask(36, 0, "h", longstr(f"\0{user}\0{password}"))[0]

    def request(self, api, version, body):
        self.asked.add(api)
        super().request(api, version, body)

    def ask(self, api, version, form, *fields):
        self.request(api, version, pack(*fields))
        return unpack(form, self.response())

    def code(self, api, version, before, *fields):
        """The error code behind the fields of the form `before`."""
        return self.ask(api, version, before + "h", *fields)[-1]

    def topics(self, names=None, create=False):
        """Metadata 8: {name: (code, authorized operations)}, and the cluster's operations."""
        form = ["i", ["isis"], "si", ["hsb", ["hiii", ["i"], ["i"], ["i"]], "i"], "i"]
        *_, topics, cluster = self.ask(3, 8, form, -1 if names is None else names, i8(create, 1, 1))
        return {t[1]: (t[0], t[4]) for t in topics}, cluster

    def create_acls(self, *acls):
        """Each is (type, name, pattern, principal, host, operation, permission); the codes."""
        return [r[0] for r in self.ask(30, 1, ["i", ["hs"]], [acl_bytes(*a) for a in acls])[1]]

    def describe_acls(self, *wanted):
        _, code, _, resources = self.ask(29, 1, ["ihs", ["bsb", ["ssbb"]]], acl_bytes(*wanted))
        return code or sorted((*r[:3], *a) for r in resources for a in r[3])

    def delete_acls(self, *wanted):
        ((code, _, gone),) = self.ask(31, 1, ["i", ["hs", ["hsbsbssbb"]]], [acl_bytes(*wanted)])[1]
        return code or sorted(tuple(a[2:]) for a in gone)


def acl_bytes(kind=1, name=NULL, pattern=1, principal=NULL, host=NULL, operation=1, permission=1):
    return pack(i8(kind), name, i8(pattern), principal, host, i8(operation, permission))


class Rabbit(Amqp):
    def __init__(self, node, user, vhost="/"):
        super().__init__(node.ports["amqp"], user, PASSWORD, vhost)

    def declare_exchange(self, name):
        self.method(1, 40, 10, b"\0\0" + shortstr(name) + shortstr("topic") + b"\2" + longstr(b""))
        self.expect(40, 11)

    def bind(self, queue, exchange, key):
        self.method(1, 50, 20, b"\0\0" + shortstr(queue) + shortstr(exchange) + shortstr(key) + b"\0" + longstr(b""))
        self.expect(50, 21)

    def send_to(self, exchange, key):
        self.publish(key, b"x", exchange=exchange)
        self.sync()


def redis(node, user):
    r = Resp(node.ports["resp"])
    r.call("AUTH", user, PASSWORD)
    return r


class Admin(Resp):
    """On the control socket: admin("acl add ada read topic:a")."""

    def __init__(self, node):
        super().__init__(node.control)

    def __call__(self, line, *more):
        return json.loads(self.call("GOMSG", *line.split(), *more))

    def user(self, name, *tags):
        self("user add", name, PASSWORD, *tags)

    def rules(self, user):
        return [f"{r['effect']} {r['operations']} {r['resource']}" for r in self("acl list", user)]

    def allows(self, question):
        return self("acl explain " + question)["verdict"] == "allowed"


def write(k, topic, transactional_id=NULL):
    return k.code(0, 3, "isii", transactional_id, b"\0\1", 5000, [(topic, [(0, longstr(batch([b"x"])))])])


def commit(k, group, topic):
    return k.code(8, 2, "isii", group, -1, "", i64(-1), [(topic, [(0, i64(0), "")])])


def create(k, topic):
    return k.code(19, 2, "iis", [(topic, 1, b"\0\1", [], [])], 5000, i8(1))
