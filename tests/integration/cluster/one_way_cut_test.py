"""Health and readiness report a one-way network cut, and AMQP requests across it end."""

import site
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import confirmed_to, formed, healthy, queue_led_by
from node import PATIENCE, UNREACHABLE, eventually
from rig import fault_cluster
from runner import run_tests, test
from wire import Amqp, AmqpClosed, longstr, shortstr

STREAMS = ["stream%d" % i for i in range(12)]  # so many that every node leads one


def connect(node):
    return Amqp(node.ports["amqp"], host=node.host, timeout=60 * PATIENCE, user="rig", password="rig")


def is_ready(node):
    return node.ctl("check", "ready", check=False)[0]["state"] == "ok"


def reasons(node):
    health = node.ctl("cluster", "health", check=False)
    return "" if health["healthy"] else "; ".join(health["reasons"])


def publish(c, *queues):
    c.confirm_select()
    for queue in queues:
        c.publish(queue, b"message")
    if confirmed_to(c, len(queues)):
        raise AmqpClosed(541, "nacked")


def commit(c, queue):
    c.method(1, 90, 10)
    c.expect(90, 11)
    c.publish(queue, b"message")
    c.method(1, 90, 20)
    c.expect(90, 21)


def close(c, channel, klass, method):
    c.method(channel, klass, method, b"\0\xc8" + bytes(5))
    c.expect(klass, method + 1)


def prepare_requests(cluster, gateway, leader):
    """Returns functions that each need `leader`, on connections to `gateway`."""
    queue, empty = (queue_led_by(cluster, leader, gateway.name + prefix) for prefix in ("full", "empty"))
    setup = connect(leader)
    setup.declare(queue)
    setup.declare(empty)
    for stream in STREAMS:
        setup.declare(stream, arguments=shortstr("x-queue-type") + b"S" + longstr("stream"))
    publish(setup, *[queue] * 20)
    acking, closing, leaving, waiting, consuming = (connect(gateway) for _ in range(5))
    for c in (acking, closing, leaving):
        assert c.get(queue)[0] == 1
    waiting.consume(empty)
    consuming.qos(1)
    return {
        "declare": lambda: connect(gateway).declare(queue),
        "declare new": lambda: connect(gateway).declare(queue + "new"),
        "publish": lambda: publish(connect(gateway), queue),
        "publish to streams": lambda: publish(connect(gateway), *STREAMS),
        "commit": lambda: commit(connect(gateway), queue),
        "get": lambda: connect(gateway).get(queue),
        "consume": lambda: (consuming.consume(queue), consuming.delivery()),
        "delivery": lambda: (publish(connect(leader), empty), waiting.delivery()),
        "ack": lambda: (acking.ack(1), acking.sync()),
        "close channel": lambda: close(closing, 1, 20, 40),
        "close connection": lambda: close(leaving, 0, 10, 50),
    }


def outcome(request):
    try:
        request()
    except AmqpClosed as e:
        return e.code
    except (EOFError, ConnectionError):
        return "disconnected"
    except TimeoutError:
        return "hangs"
    return "ok"


def run_requests(*groups):
    with ThreadPoolExecutor(sum(map(len, groups))) as pool:
        running = [{name: pool.submit(outcome, request) for name, request in group.items()} for group in groups]
    results = [{name: future.result() for name, future in group.items()} for group in running]
    print(results)
    assert all(set(group.values()) <= {"ok", 541, "disconnected"} for group in results), results
    return results


def drop_packets(cluster, source, target):
    cluster.net.cut_one_way(source.index, target.index)


def block_connections(cluster, source, target):
    cluster.net.block_connections(source.index, target.index, cluster.ports["cluster"])


def roles(cluster):
    controller = cluster.controller()
    return controller, *(n for n in cluster.living() if n is not controller)


def heal(cluster, gateway, leader):
    cluster.net.heal()
    eventually(lambda: healthy(cluster) and all(map(is_ready, cluster.living())), 60, retry=UNREACHABLE)
    queue = eventually(
        lambda: next(q for q in gateway.ctl("queues") if gateway.name + "full" in q["name"]), retry=UNREACHABLE
    )["name"]
    publish(connect(gateway), queue, *STREAMS)
    assert connect(leader).declare(queue)[1] >= 16  # five of the 21 were delivered at most
    assert not cluster.problems(), cluster.problems()


@test("slow", "faults", cases={"connections_blocked_between_followers": (block_connections,)})
@test("long", "faults", cases={"packets_dropped_between_followers": (drop_packets,)})
def between_followers(cut):
    # The long election timeout keeps the controller in place on a loaded machine.
    with formed(False, cluster_raft_election_timeout="1s", cluster_lease="3s", cluster_failure_timeout="4s") as cluster:
        controller, a, b = roles(cluster)
        requests = prepare_requests(cluster, a, b), prepare_requests(cluster, b, a)
        cut(cluster, a, b)
        forward, _ = run_requests(*requests)
        assert forward["publish"] == forward["get"] == forward["consume"] == 541, forward
        assert forward["ack"] != "ok", forward
        eventually(
            lambda: all("(%s) cannot connect to" % a.name in reasons(n) for n in cluster.living()), retry=UNREACHABLE
        )
        eventually(lambda: is_ready(controller) and not is_ready(a) and not is_ready(b), retry=UNREACHABLE)
        assert "network_cut" in [row.get("code") for row in b.ctl("doctor", check=False)]
        heal(cluster, a, b)


@test("long", "faults", cases={"packets_dropped_to_controller": (drop_packets, False)})
@test("long", "faults", cases={"packets_dropped_from_controller": (drop_packets, True)})
@test("long", "faults", cases={"connections_blocked_to_controller": (block_connections, False)})
@test("long", "faults", cases={"connections_blocked_from_controller": (block_connections, True)})
def with_controller(cut, from_controller):
    with formed(False) as cluster:
        controller, a, other = roles(cluster)
        requests = prepare_requests(cluster, a, controller), prepare_requests(cluster, controller, a)
        cut(cluster, *((controller, a) if from_controller else (a, controller)))
        run_requests(*requests)
        eventually(lambda: all(map(reasons, cluster.living())))
        eventually(lambda: is_ready(other) and not (is_ready(a) and is_ready(controller)), retry=UNREACHABLE)
        heal(cluster, a, controller)


@test("long", "faults")
def a_node_accepts_publishes_as_soon_as_it_is_ready_again():
    with formed(False) as cluster:
        controller, gateway, other = roles(cluster)
        queue = queue_led_by(cluster, controller, "queue")
        connect(controller).declare(queue)
        connect(gateway).declare(queue)
        for node in controller, other:
            block_connections(cluster, gateway, node)
        assert outcome(lambda: publish(connect(gateway), queue)) == 541
        cluster.net.heal()
        eventually(lambda: is_ready(gateway), 60, retry=UNREACHABLE)
        publish(connect(gateway), queue)


@test("faults")
def one_unreachable_node_leaves_the_others_ready():
    with fault_cluster(4, loopback=False) as cluster:
        cluster.start()
        eventually(lambda: healthy(cluster), 60, retry=UNREACHABLE)
        controller, faulty, *others = roles(cluster)
        for node in others:
            block_connections(cluster, node, faulty)
        eventually(lambda: not is_ready(faulty) and all(map(reasons, cluster.living())), retry=UNREACHABLE)
        eventually(lambda: all(map(is_ready, [controller, *others])))


if __name__ == "__main__":
    run_tests()
