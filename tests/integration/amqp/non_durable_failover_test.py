"""Non-durable queues whose leader crashes while their clients use another node."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import confirmed_to, formed, move_leader, queue_led_by, roles
from runner import run_tests, test
from wire import Amqp, longstr, shortstr

CANCEL_NOTIFY = shortstr("capabilities") + b"F" + longstr(shortstr("consumer_cancel_notify") + b"t\1")
BODIES = [b"%d" % i for i in range(20)]


def filled_and_consumed(node, queue, bodies=BODIES):
    c = Amqp(node.ports["amqp"], host=node.host, user="rig", password="rig", properties=CANCEL_NOTIFY)
    c.declare(queue, durable=False, auto_delete=True)
    c.confirm_select()
    for body in bodies:
        c.publish(queue, body, persistent=False)
    assert confirmed_to(c, len(bodies)) == []
    c.qos(1)
    c.consume(queue)
    return c


def receive(c):
    if not c.deliveries:
        assert c.step()[:2] == (60, 60), "the consumer was cancelled"
    tag, _, body = c.delivery()
    c.ack(tag)
    return body


@test("faults")
def a_replicated_queue_survives_and_a_lost_one_cancels_its_consumers():
    with formed() as cluster:
        queue, gateway, (other, _) = roles(cluster)
        replicated = filled_and_consumed(gateway, queue)
        gateway.ctl("config", "set", "amqp.non_durable_queues", "memory")
        volatile = queue_led_by(cluster, gateway, "memory")
        in_memory = filled_and_consumed(gateway, volatile)
        unused = queue_led_by(cluster, gateway, "unused")
        idle = filled_and_consumed(gateway, unused, [])
        move_leader(cluster, unused, other)
        idle.publish(unused, b"first")
        assert confirmed_to(idle, 1) == [] and receive(idle) == b"first"
        for name, client in (queue, replicated), (volatile, in_memory):
            move_leader(cluster, name, other)
            assert [receive(client) for _ in range(5)] == BODIES[:5]
        other.kill()
        assert [receive(replicated) for _ in range(15)] == BODIES[5:]
        in_memory.expect(60, 30)


if __name__ == "__main__":
    run_tests()
