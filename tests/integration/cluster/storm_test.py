"""Very many objects are created and dropped at once. Their clients wait, and no other client notices.

The long form has 10,000 and then 100,000 objects of each kind, and compares the servers' CPU time.
"""

import re
import resource
import site
import struct
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import i8, i64, pack, unpack
from harness_settings import SHORT
from local_cluster import Cluster, healthy
from node import eventually, thread_held
from runner import LONG, report_skip, run_tests, test
from storm import TIMEOUT, cpu_seconds, default_cluster, in_parallel, undisturbed
from wire import Amqp, AmqpClosed, Kafka, Resp, longstr, shortstr

CLIENTS = 50
SIZES = (10_000, 100_000) if LONG else (2_000 if SHORT else 10_000,)
# Per object, at ten times the size. Deeper indexes and cache misses stay below this; quadratic work makes it ten.
GROWTH_MAX = 3
EXCLUSIVE, AUTO_DELETE, NO_WAIT = 4, 8, 16
NO_ARGUMENTS = longstr(b"")


def connect(cluster, kind, **options):
    ports = [node.ports[kind.__name__.lower()] for node in cluster.members]
    return [kind(ports[i % len(ports)], timeout=TIMEOUT, **options) for i in range(CLIENTS)]


def names_per_client(count):
    return [[f"storm_{count}_{n}" for n in range(i, count, CLIENTS)] for i in range(CLIENTS)]


# ---- AMQP


def declare(name, flags):
    return struct.pack(">HHH", 50, 10, 0) + shortstr(name) + bytes([flags | NO_WAIT]) + NO_ARGUMENTS


def consume(queue, tag):
    return struct.pack(">HHH", 60, 20, 0) + shortstr(queue) + shortstr(tag) + b"\x08" + NO_ARGUMENTS


def bind(queue, key):
    return (
        struct.pack(">HHH", 50, 20, 0) + shortstr(queue) + shortstr("amq.topic") + shortstr(key) + b"\1" + NO_ARGUMENTS
    )


def send_methods(cluster, count, methods_of, **options):
    """Returns the connections when the methods for all names have been executed."""

    def send(client, names):
        client.send(b"".join(client.frame(1, 1, method) for name in names for method in methods_of(name)))
        client.sync()
        return client

    return in_parallel(send, connect(cluster, Amqp, **options), names_per_client(count))


def close_all(clients):
    for client in clients:
        client.close()


def await_queue_deletions(cluster, count, drop):
    def queues():
        return cluster.members[0].metric("gomsg_queues")

    before = queues()
    drop()
    eventually(lambda: queues() == before - count, TIMEOUT, every=0.2)


def exclusive_queues(cluster, count):
    clients = send_methods(cluster, count, lambda name: [declare(name, EXCLUSIVE)])
    await_queue_deletions(cluster, count, lambda: close_all(clients))


def auto_delete_queues(cluster, count):
    clients = send_methods(cluster, count, lambda name: [declare(name, AUTO_DELETE), consume(name, name)])
    await_queue_deletions(cluster, count, lambda: close_all(clients))


def queues_of_a_vhost(cluster, count):
    node = cluster.members[0]
    node.gomsg("vhost", "add", "storm")
    close_all(send_methods(cluster, count, lambda name: [declare(name, 0), bind(name, name)], vhost="storm"))
    await_queue_deletions(cluster, count, lambda: node.resp(TIMEOUT).call("GOMSG", "vhost", "delete", "storm"))


def bindings(cluster, count):
    owner, key = Amqp(cluster.members[0].ports["amqp"], timeout=TIMEOUT), names_per_client(count)[-1][-1]

    def is_routed():
        owner.publish(key, b"", exchange="amq.topic", mandatory=True)
        return owner.confirmed()[0] and not owner.returns

    owner.confirm_select()
    owner.declare("bound")
    close_all(send_methods(cluster, count, lambda name: [bind("bound", name)]))
    assert is_routed()
    owner.method(1, 50, 40, b"\0\0" + shortstr("bound") + b"\0")
    owner.expect(50, 41)
    assert not is_routed()


def consumers(cluster, count):
    owner = Amqp(cluster.members[0].ports["amqp"], timeout=TIMEOUT)
    owner.declare("consumed")
    clients = send_methods(cluster, count, lambda name: [consume("consumed", name)])
    assert owner.declare("consumed", passive=True)[2] == count
    close_all(clients)
    eventually(lambda: owner.declare("consumed", passive=True)[2] == 0, TIMEOUT, every=0.2)


# ---- Kafka


def ask(client, api, version, form, *fields):
    client.request(api, version, pack(*fields))
    return unpack(form, client.response())


def pipeline(client, api, version, bodies):
    responses = []
    for at in range(0, len(bodies), 500):
        for body in bodies[at : at + 500]:
            client.request(api, version, body)
        responses += [client.read(struct.unpack(">i", client.read(4))[0])[4:] for _ in bodies[at : at + 500]]
    return responses


def topics(cluster, count):
    def create(client, names):
        answers = ask(client, 19, 2, ["i", ["shs"]], [(n, 1, b"\xff\xff", [], []) for n in names], 300_000, i8(0))[1]
        assert [a[1] for a in answers] == [0] * len(names), {a[1] for a in answers}

    def delete(client, names):
        answers = ask(client, 20, 1, ["i", ["sh"]], names, 300_000)[1]
        assert [a[1] for a in answers] == [0] * len(names), {a[1] for a in answers}

    clients = connect(cluster, Kafka)
    in_parallel(create, clients, names_per_client(count))
    in_parallel(delete, clients, names_per_client(count))


def groups(cluster, count):
    def create(client, names):
        found = {}
        for name, response in zip(names, pipeline(client, 10, 0, [pack(n) for n in names]), strict=True):
            found.setdefault(unpack("hisi", response)[-1], []).append(name)
        coordinators = {Kafka(port, timeout=TIMEOUT): its for port, its in found.items()}
        offsets = pack(-1, "", i64(-1), [("light", [(0, i64(1), "")])])
        for coordinator, its in coordinators.items():
            assert {r[-2:] for r in pipeline(coordinator, 8, 2, [pack(n) + offsets for n in its])} == {b"\0\0"}
        return coordinators

    def delete(coordinators):
        for coordinator, names in coordinators.items():
            assert [a[1] for a in ask(coordinator, 42, 0, ["i", ["sh"]], names)[1]] == [0] * len(names)

    in_parallel(delete, in_parallel(create, connect(cluster, Kafka), names_per_client(count)))


# ---- Redis


def function_libraries(cluster, count):
    def load(client, names):
        code = "#!lua name={0}\nredis.register_function('{0}', function() return 1 end)"
        assert client.pipeline([("FUNCTION", "LOAD", code.format(n)) for n in names]) == [n.encode() for n in names]

    def delete(client, names):
        assert set(client.pipeline([("FUNCTION", "DELETE", n) for n in names])) == {b"OK"}

    clients = connect(cluster, Resp)
    in_parallel(load, clients, names_per_client(count))
    in_parallel(delete, clients, names_per_client(count))
    assert clients[0].call("FUNCTION", "LIST") == []


# ---- all protocols


def connections(cluster, count):
    """Opens as many at once as the default limits and this process's descriptors allow, and repeats that."""

    def open_one(i):
        node = cluster.members[i // 3 % 3]
        if i % 3 == 0:
            return Amqp(node.ports["amqp"])
        client = node.resp(TIMEOUT) if i % 3 == 1 else node.kafka(TIMEOUT)
        assert client.call("PING") == b"PONG" if i % 3 == 1 else ask(client, 18, 0, "h") == [0]
        return client

    def sockets():
        return sum(node.open_sockets() for node in cluster.members)

    descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    at_once, before = min(count, descriptors - 500, 89_000), sockets()
    if at_once < count:
        report_skip(f"{count} connections at once", f"the limits allow {at_once}")
    for first in range(0, count, at_once):
        close_all([open_one(i) for i in range(first, min(count, first + at_once))])
        eventually(lambda: sockets() <= before, TIMEOUT, every=0.2)


def cases_of(*storms):
    return {f"storm_of_{storm.__name__}": (storm,) for storm in storms}


@test("slow", "long-form", "faults", cases=cases_of(exclusive_queues, bindings, topics))
@test("long", "faults", cases=cases_of(connections, auto_delete_queues, queues_of_a_vhost, consumers))
@test("long", "faults", cases=cases_of(groups, function_libraries))
def storm_disturbs_nobody(storm):
    costs = []
    with default_cluster() as cluster, undisturbed(cluster):
        for count in SIZES:
            before = cpu_seconds(cluster)
            storm(cluster, count)
            costs.append((cpu_seconds(cluster) - before) / count)
            print(f"# {count} {storm.__name__}: {costs[-1] * 1e6:.0f} us of CPU time each")
    assert costs[-1] <= GROWTH_MAX * costs[0], costs


@test("slow")
def a_queue_that_awaits_its_deletion_takes_no_consumer():
    with Cluster(3) as cluster:
        healthy(cluster)
        for node in cluster.members:
            client = Amqp(node.ports["amqp"])
            client.declare("ended", auto_delete=True)
            cancel = struct.pack(">HH", 60, 30) + shortstr(client.consume("ended")) + b"\1"
            closed = None
            with thread_held(cluster.members[0].pid, "raft-store"), thread_held(cluster.members[1].pid, "raft-store"):
                client.send(client.frame(1, 1, cancel) + client.frame(1, 1, consume("ended", "late")))
                time.sleep(0.1)  # without the check, the consumer is accepted meanwhile
            try:
                client.sync()
            except AmqpClosed as error:
                closed = error.code
            assert closed == 404


@test("slow")
def a_queue_disappears_together_with_its_first_binding():
    with Cluster(3) as cluster:
        healthy(cluster)
        owner, publisher = (Amqp(cluster.members[0].ports["amqp"], timeout=TIMEOUT) for _ in range(2))

        def is_routed(exchange, key):
            publisher.returns.clear()
            publisher.publish(key, b"", exchange=exchange, mandatory=True)
            publisher.confirmed()
            return not publisher.returns

        publisher.confirm_select()
        owner.declare("bound")
        close_all(send_methods(cluster, SIZES[0], lambda name: [bind("bound", name)]))
        first_key = names_per_client(SIZES[0])[0][0]
        assert is_routed("amq.topic", first_key)
        owner.method(1, 50, 40, b"\0\0" + shortstr("bound") + b"\0")
        eventually(lambda: not is_routed("amq.topic", first_key), every=0)
        assert not is_routed("", "bound")
        owner.expect(50, 41)


@test("slow", "long-form", "faults")
def a_node_with_many_exclusive_queues_is_killed():
    count = max(SIZES[-1], 5000)
    with default_cluster() as cluster:
        clients = send_methods(cluster, count, lambda name: [declare(name, EXCLUSIVE)])
        killed, *others = cluster.members
        logged = [len(node.log()) for node in others]
        killed.kill()
        remaining = count - sum(map(len, names_per_client(count)[:: len(cluster.members)]))
        eventually(lambda: others[0].metric("gomsg_queues") == remaining, TIMEOUT, every=0.5)
        clients[1].declare(names_per_client(count)[0][-1], durable=False, exclusive=True)
        fenced = {
            n
            for node, at in zip(others, logged, strict=True)
            for n in re.findall(r"node (\d) is down", node.log()[at:])
        }
        assert len(fenced) == 1, fenced


if __name__ == "__main__":
    run_tests()
