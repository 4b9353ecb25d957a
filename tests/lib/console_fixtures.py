"""Users and sample data for the console tests."""

import time

from access_clients import i64, pack
from admin_tools import admin
from management import Api
from wire import Amqp, Resp, longstr, shortstr


def visitor(node, user=None, password="s3cret"):
    return Api(node.ports["http"], user, password, host=getattr(node, "host", "127.0.0.1"))


def user(node, name, *tags):
    admin(node, "user", "add", name, "s3cret", *tags)
    return visitor(node, name)


def commit(kafka, group, topic, offsets):
    places = [(partition, i64(offset), "") for partition, offset in offsets.items()]
    kafka.request(8, 2, b"".join(map(pack, (group, -1, "", i64(-1), [(topic, places)]))))
    kafka.response()


def fill(node, keys, queues):
    r, a = Resp(node.ports["resp"]), Amqp(node.ports["amqp"])
    for first in range(0, keys, 5000):
        r.call("MSET", *(w for i in range(first, min(first + 5000, keys)) for w in (f"user:{i}", "v")))
    for first in range(0, queues, 500):
        names = [f"q{i}" for i in range(first, min(first + 500, queues))]
        a.send(b"".join(a.frame(1, 1, b"\0\x32\0\x0a\0\0" + shortstr(q) + b"\x02" + longstr(b"")) for q in names))
        for _ in names:
            a.expect(50, 11)


def timed(what, act):
    began = time.monotonic()
    answer = act()
    print(f"# {what}: {(time.monotonic() - began) * 1000:.0f} ms")
    return answer
