"""AMQP in a cluster of three real nodes: a client reaches any node, the queue is led by another; publishes, deliveries, acknowledgements and questions go over the bus, and on through a failover."""
import os
import select
import site
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from amqp_cluster import amqp, confirmed_to, formed, healthy, idle, node_id, publish_bytes, queue_led_by, roles
from node import PATIENCE, THREADS, UNREACHABLE, eventually
from runner import run_tests, test
from local_cluster import partition_of_queue
from wire import Amqp, AmqpClosed, Notified, longstr, shortstr


def notified(node):
    return Notified(node.ports["amqp"], host=node.host, timeout=20 * PATIENCE, user="rig", password="rig")


# ---- one node answers for another ------------------------------------------------------------------------------------------------
@test("slow")
def declared_on_one_published_through_another_consumed_through_the_third():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        assert amqp(a).declare(q) == (q, 0, 0)
        assert amqp(b).declare(q, passive=True) == (q, 0, 0)
        p, c = amqp(a), amqp(b)
        p.confirm_select()
        bodies = [b"%d" % i * (1 + i % 50) for i in range(500)]
        p.send(b"".join(p.publish_bytes(q, body) for body in bodies))
        assert confirmed_to(p, len(bodies)) == []
        assert amqp(leader).declare(q, passive=True) == (q, 500, 0)
        c.qos(50)
        c.consume(q)
        for i, body in enumerate(bodies):
            tag, redelivered, got = c.delivery()
            assert (tag, redelivered, got) == (i + 1, False, body), (i, tag, redelivered, got)
            if i % 10 == 9:
                c.ack(tag, multiple=True)
        c.sync()
        assert amqp(a).declare(q, passive=True) == (q, 0, 1)
        assert idle(c, 0.3)
        fan_out_to_every_node(p, c)


def fan_out_to_every_node(p, c):
    """More queues than a publish reaches at once: what comes behind it for one of them stays behind."""
    names = ["fan%d" % i for i in range(90)]
    for name in names:
        p.method(1, 50, 10, b"\0\0" + shortstr(name) + b"\x12" + longstr(b""))
        p.method(1, 50, 20, b"\0\0" + shortstr(name) + shortstr("amq.fanout") + shortstr("") + b"\1" + longstr(b""))
    p.sync()
    p.send(p.publish_bytes("", b"first", exchange="amq.fanout") + b"".join(p.publish_bytes(name, b"second") for name in names))
    assert confirmed_to(p, 500 + 1 + len(names)) == []
    for name in names:
        assert [c.get(name, no_ack=True)[3] for _ in range(2)] == [b"first", b"second"]


@test("slow")
def gets_purges_and_large_messages_through_another_node():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        c, d = amqp(a), amqp(b)
        c.declare(q)
        c.confirm_select()
        large = os.urandom(3 << 20)
        c.send(publish_bytes(q, large))
        for i in range(20):
            c.publish(q, b"%d" % i)
        assert confirmed_to(c, 21) == []
        tag, redelivered, left, body = d.get(q)
        assert body == large and not redelivered and left == 20
        d.nack(tag, requeue=True)
        tag, redelivered, left, body = d.get(q)
        assert body == large and redelivered
        d.ack(tag)
        d.sync()
        other, r = amqp(a), queue_led_by(cluster, leader, "r")
        other.declare(r)
        for _ in range(5):  # a get finds what was published before it, confirmed or not
            other.send(publish_bytes(r, large))
            assert other.get(r, no_ack=True)[3] == large
        assert d.get(q, no_ack=True)[3] == b"0"
        assert d.get(q)[3] == b"1"  # stays with this connection
        assert amqp(b).declare(q, passive=True)[1] == 18
        assert amqp(b).purge(q) == 18
        assert amqp(leader).get(q) is None
        d.close()
        eventually(lambda: amqp(leader).declare(q, passive=True)[1] == 1)  # given back with its connection
        tag, redelivered, _, body = amqp(a).get(q)
        assert body == b"1" and redelivered


@test("slow")
def a_message_longer_than_a_connections_usual_output_gets_through():
    with formed(cluster_replica_lag_max="30s") as cluster:  # a sanitizer takes seconds for each copy of it
        q, leader, (a, b) = roles(cluster)
        c = amqp(a)
        c.declare(q)
        c.confirm_select()
        huge = os.urandom(1 << 20) * (8 if THREADS else 70)
        c.send(publish_bytes(q, huge))
        assert confirmed_to(c, 1) == []
        for node in (leader, b):
            d = amqp(node)
            tag, _, _, body = d.get(q)
            assert body == huge
            d.nack(tag, requeue=True)
            d.sync()
            d.consume(q)
            assert d.delivery()[2] == huge
            d.close()
            eventually(lambda: amqp(a).declare(q, passive=True)[1] == 1)  # given back with its connection
        # Settled as it is taken, it is in the answer alone: a planned change of leader meanwhile loses nothing.
        got = []
        getting = threading.Thread(target=lambda: got.append(amqp(a).get(q, no_ack=True)))
        getting.start()
        time.sleep(0.03)

        def moved():
            b.ctl("cluster", "transfer-leader", str(partition_of_queue(q)), str(node_id(cluster, b)))
            time.sleep(0.5)
            return cluster.leader_of_queue(q) is b

        eventually(moved)
        getting.join(30)
        assert got and got[0] is not None and got[0][3] == huge


@test("long", "faults")
def a_long_message_is_answered_when_the_bus_breaks_under_it():
    with formed(cluster_replica_lag_max="30s") as cluster:
        q, leader, (a, b) = roles(cluster)
        c = amqp(a)
        c.declare(q)
        c.confirm_select()
        frames, confirmed = publish_bytes(q, os.urandom(1 << 20) * 70), 0
        for number, (node, after) in enumerate(((a, 0.02), (a, 0.1), (leader, 0.02), (leader, 0.15)), 1):
            c.send(frames)
            time.sleep(after)
            node.pause()
            time.sleep(6.5)  # the data channel bears five seconds of silence
            node.resume()
            confirmed += number not in confirmed_to(c, number)
            eventually(lambda: healthy(cluster), retry=UNREACHABLE)
            assert confirmed <= amqp(b).declare(q, passive=True)[1] <= number
        assert confirmed > 0


@test
def a_message_that_could_not_go_to_other_nodes_is_refused():
    """Whoever leads its queue: what one node takes the next must be able to give."""
    with formed(amqp_message_max_bytes="512MiB") as cluster:
        q, leader, (a, _) = roles(cluster)
        for node in (leader, a):
            c = amqp(node)
            c.declare(q)
            header = publish_bytes(q, b"x")[:-1 - 1 - 7]  # without its body
            size = header.rindex(struct.pack(">Q", 1))
            c.send(header[:size] + struct.pack(">Q", 170 << 20) + header[size + 8:])
            try:
                c.sync()
                raise AssertionError("170 MB were taken")
            except AmqpClosed as e:
                assert e.code == 406 and "larger than configured max size 163577856" in e.text, e


@test("slow")
def unsettled_deliveries_come_back_when_their_connection_or_channel_ends():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q)
        p.confirm_select()
        for i in range(10):
            p.publish(q, b"%d" % i)
        confirmed_to(p, 10)
        c.qos(10)
        c.consume(q)
        first = [c.delivery()[2] for _ in range(10)]
        assert first == [b"%d" % i for i in range(10)]
        c.ack(3)
        c.sync()
        c.close()
        d = amqp(a)
        d.qos(20)
        d.consume(q)
        back = [d.delivery() for _ in range(9)]
        assert [x[2] for x in back] == [b"%d" % i for i in range(10) if i != 2] and all(x[1] for x in back)


@test
def exclusive_queues_stay_with_their_connection_and_replies_find_them():
    with formed() as cluster:
        for where in cluster.living():
            asker, server = amqp(where), amqp(next(n for n in cluster.living() if n is not where))
            reply_to = asker.declare("", durable=False, exclusive=True)[0]
            asker.consume(reply_to, no_ack=True)
            server.confirm_select()
            for i in range(5):
                server.publish(reply_to, b"answer %d" % i, persistent=False)
            assert confirmed_to(server, 5) == []
            assert [asker.delivery()[2] for _ in range(5)] == [b"answer %d" % i for i in range(5)]
            try:
                server.consume(reply_to)
                raise AssertionError("another connection's exclusive queue was consumed")
            except AmqpClosed as e:
                assert e.code == 405
        name = queue_led_by(cluster, cluster.nodes[2], "own")
        c = amqp(cluster.nodes[1])
        c.declare(name, durable=False, exclusive=True, auto_delete=True)
        c.cancel(c.consume(name))
        eventually(lambda: name not in [q["name"] for q in cluster.nodes[1].ctl("queues")])


@test("slow")
def a_deleted_queue_ends_its_consumers_on_other_nodes():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        c, d = amqp(a), amqp(b)
        c.declare(q)
        d.consume(q)
        c.method(1, 50, 40, b"\0\0" + bytes([len(q)]) + q.encode() + b"\0")
        c.expect(50, 41)
        try:
            d.declare(q, passive=True)
            raise AssertionError("it is still there")
        except AmqpClosed as x:
            assert x.code == 404
        assert amqp(a).declare(q) == (q, 0, 0)  # another queue of that name


@test
def server_properties_tell_where_queues_are_led():
    with formed() as cluster:
        told = notified(cluster.nodes[2]).server_properties
        for n in cluster.nodes.values():
            assert ("%s:%d" % (n.host, n.ports["amqp"])).encode() in told, (n.name, told)
        leaders = [x["leader"] for x in cluster.nodes[1].ctl("cluster", "partitions")]
        assert shortstr("leaders") + b"S" + longstr(" ".join(str(x) for x in leaders)) in told, (leaders, told)


# ---- failover ----------------------------------------------------------------------------------------------------------------------
@test("faults")
def the_queues_leader_is_killed_and_nothing_confirmed_is_lost():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q)
        p.confirm_select()
        c.qos(20)
        c.consume(q)
        sent, got, final = 0, {}, set()
        killed = False
        deadline = time.monotonic() + 40 * PATIENCE
        while (sent < 400 or len(got) < 400) and time.monotonic() < deadline:
            if sent < 400:
                for _ in range(10):
                    p.publish(q, b"m%d" % sent)
                    sent += 1
                assert confirmed_to(p, sent) == []
            while len(got) < sent and (c.buffer or c.deliveries or select.select([c.sock], [], [], 0.05)[0]):
                tag, redelivered, body = c.delivery()
                assert body not in final, "%r came again after its acknowledgement was final" % body
                got.setdefault(body, []).append(redelivered)
                c.ack(tag)
                if len(got) % 50 == 0:
                    c.sync()
                    final = set(got)
            if sent >= 150 and not killed:
                killed = True
                leader.kill()
        assert len(got) == 400, (sent, len(got))
        assert all(r for body in got.values() for r in body[1:]), "a repeat without redelivered"
        c.sync()
        assert cluster.leader_of_queue(q) is not leader
        eventually(lambda: amqp(a).declare(q, passive=True)[1] == 0, retry=UNREACHABLE)


@test("slow", "faults")
def what_a_client_holds_survives_the_leader():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q)
        p.confirm_select()
        for i in range(30):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 30) == []
        c.qos(10)
        c.consume(q)
        held = [c.delivery() for _ in range(10)]
        leader.kill()
        eventually(lambda: cluster.leader_of_queue(q) not in (None, leader), retry=UNREACHABLE)
        # What it holds is not delivered again, to it or to others; when it acknowledges, the rest comes.
        for tag, _, _ in held:
            c.ack(tag)
        for i in range(10, 30):
            tag, _, body = c.delivery()
            assert body == b"%d" % i, (i, body)
            c.ack(tag)
        c.sync()
        eventually(lambda: amqp(a).declare(q, passive=True)[1:] == (0, 1), retry=UNREACHABLE)


@test("slow", "faults")
def followers_do_not_lead_with_what_they_saw_before():
    with formed() as cluster:
        q, leader, others = roles(cluster)
        expiring = shortstr("x-expires") + b"I" + struct.pack(">i", 600000)
        p = amqp(leader)
        p.declare(q, arguments=expiring)
        p.confirm_select()
        for i in range(5):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 5) == []
        for n in others:  # a queue that expires is looked at when a node starts, and any by who lists them
            n.stop()
            n.start()
            eventually(lambda: healthy(cluster), retry=UNREACHABLE)
            row = next(x for x in eventually(lambda n=n: n.ctl("queues", "--local"), retry=UNREACHABLE) if x["name"] == q)
            assert row["ready"] == 0 and "led by node" in row["error"], row
        assert next(x for x in leader.ctl("queues") if x["name"] == q)["ready"] == 5
        for i in range(5, 15):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 15) == []
        leader.kill()
        eventually(lambda: cluster.leader_of_queue(q) not in (None, leader), retry=UNREACHABLE)
        c = amqp(others[0])
        c.consume(q)
        held = [c.delivery() for _ in range(15)]
        assert [x[2] for x in held] == [b"%d" % i for i in range(15)]
        c.ack(held[-1][0], multiple=True)
        c.sync()
        eventually(lambda: amqp(others[1]).declare(q, arguments=expiring)[1:] == (0, 1), retry=UNREACHABLE)


@test("slow", "faults")
def a_queue_in_memory_goes_on_empty_when_its_leader_is_killed():
    with formed(amqp_non_durable_queues="memory") as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q, durable=False)
        p.confirm_select()
        c.qos(5)
        c.consume(q)
        for i in range(20):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 20) == []
        held = [c.delivery() for _ in range(5)]
        assert [x[2] for x in held] == [b"%d" % i for i in range(5)]
        leader.kill()
        eventually(lambda: cluster.leader_of_queue(q) not in (None, leader), retry=UNREACHABLE)
        for tag, _, _ in held:
            c.ack(tag)  # of messages that are no more
        c.sync()
        p.publish(q, b"after")
        assert confirmed_to(p, 21) == []
        tag, redelivered, body = c.delivery()
        assert (redelivered, body) == (False, b"after"), (redelivered, body)
        c.ack(tag)
        c.sync()
        assert idle(c, 0.3)
        assert amqp(a).declare(q, durable=False, passive=True)[1:] == (0, 1)


@test("slow", "faults")
def settlements_turn_from_a_silent_leader_to_the_next():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p = amqp(a)
        c = Amqp(b.ports["amqp"], host=b.host, timeout=25, user="rig", password="rig")  # below the time a leader is given that stays one
        p.declare(q)
        p.confirm_select()
        for i in range(10):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 10) == []
        c.consume(q)
        held = [c.delivery() for _ in range(10)]
        leader.pause()
        c.ack(held[4][0], multiple=True)
        c.sync()  # its answer waits for the acknowledgements, which the next leader takes while the old one is still silent
        c.nack(held[9][0], multiple=True)
        again = [c.delivery() for _ in range(5)]
        assert [(x[1], x[2]) for x in again] == [(True, b"%d" % i) for i in range(5, 10)]
        leader.resume()
        c.ack(again[4][0], multiple=True)
        c.sync()
        eventually(lambda: amqp(a).declare(q, passive=True)[1:] == (0, 1), retry=UNREACHABLE)


@test("slow")
def a_shared_prefetch_is_one_bound_for_queues_of_several_nodes():
    with formed() as cluster:
        queues = [queue_led_by(cluster, n) for n in cluster.nodes.values()]
        c, p = amqp(cluster.nodes[1]), amqp(cluster.nodes[2])
        p.confirm_select()
        for q in queues:
            p.declare(q)
            for i in range(10):
                p.publish(q, b"%s.%d" % (q.encode(), i))
        assert confirmed_to(p, 30) == []

        def shared(n):
            c.method(1, 60, 10, struct.pack(">IHB", 0, n, 1))
            c.expect(60, 11)

        shared(3)
        for q in queues:
            c.consume(q)
        got = [c.delivery() for _ in range(3)]
        assert idle(c, 0.5)
        c.ack(got[0][0])
        got.append(c.delivery())
        assert idle(c, 0.3)
        shared(5)
        got += [c.delivery() for _ in range(2)]
        assert idle(c, 0.3)
        # In turn, though none runs empty. What waited here through the pauses above went back to its leader and may take a while.
        sent, acked, deadline = dict.fromkeys(queues, 10), 1, time.monotonic() + 30
        while min(sum(x[2].startswith(q.encode() + b".") for x in got[-18:]) for q in queues) < 5:
            assert time.monotonic() < deadline, [x[2] for x in got[-18:]]
            q = got[acked][2].decode().rpartition(".")[0]
            p.publish(q, b"%s.%d" % (q.encode(), sent[q]))
            sent[q] += 1
            assert confirmed_to(p, sum(sent.values())) == []
            c.ack(got[acked][0])
            acked += 1
            got.append(c.delivery())
        for i in range(acked, sum(sent.values())):
            c.ack(got[i][0])
            if len(got) < sum(sent.values()):
                got.append(c.delivery())
        c.sync()
        assert {x[2] for x in got} == {b"%s.%d" % (q.encode(), i) for q in queues for i in range(sent[q])}
        assert idle(c, 0.3)
        eventually(lambda: all(amqp(cluster.nodes[3]).declare(q, passive=True)[1:] == (0, 1) for q in queues))
        shared(1)
        p.publish(queues[0], b"long work")
        assert c.delivery()[2] == b"long work"
        d = amqp(cluster.nodes[3])
        for q in queues[1:]:  # what c has no room for goes to a consumer that has, wherever it waited
            p.publish(q, b"1")
            p.publish(q, b"2")
            time.sleep(0.1)
            d.consume(q)
            assert {d.delivery()[2], d.delivery()[2]} == {b"1", b"2"}


@test("slow")
def a_client_on_the_leader_follows_its_queue_to_the_next():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(leader), amqp(leader)
        p.declare(q)
        p.confirm_select()
        for i in range(10):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 10) == []
        c.qos(5)
        c.consume(q)
        held = [c.delivery() for _ in range(5)]
        cluster.nodes[2].ctl("cluster", "transfer-leader", str(partition_of_queue(q)), str(node_id(cluster, cluster.nodes[2])))
        eventually(lambda: cluster.leader_of_queue(q) is cluster.nodes[2])
        for tag, _, _ in held:
            c.ack(tag)
        rest = [c.delivery() for _ in range(5)]
        assert [x[1:] for x in rest] == [(False, b"%d" % i) for i in range(5, 10)]  # a planned transfer: never delivered before
        p.publish(q, b"after")
        assert confirmed_to(p, 11) == []
        for tag, _, _ in rest:
            c.ack(tag)
        assert c.delivery()[2] == b"after"


@test("slow", "faults")
def the_minority_is_blocked_and_what_it_publishes_is_answered_when_the_others_are_back():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        c = notified(leader)
        c.declare(q)
        c.confirm_select()
        c.publish(q, b"before")
        assert confirmed_to(c, 1) == []
        a.pause()
        b.pause()
        time.sleep(1.5)
        for i in range(5):
            c.publish(q, b"alone %d" % i)
        assert c.step()[:2] == (10, 60), "connection.blocked"
        assert not c.confirms, c.confirms
        a.resume()
        b.resume()
        confirmed_to(c, 6)  # whatever the answer: it comes, and none was confirmed before
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        for i in range(5):
            c.publish(q, b"after %d" % i)
        assert confirmed_to(c, 11) == []
        d = amqp(a)
        got = set()
        while True:
            m = d.get(q, no_ack=True)
            if m is None:
                break
            got.add(m[3])
        assert got >= {b"before"} | {b"after %d" % i for i in range(5)}, got


@test("slow", "faults")
def what_a_dead_gateways_clients_held_comes_back():
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q)
        p.confirm_select()
        for i in range(8):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 8) == []
        c.qos(5)
        c.consume(q)
        for i in range(5):
            assert c.delivery()[2] == b"%d" % i
        c.ack(1)
        c.sync()
        assert c.delivery()[2] == b"5"
        b.kill()
        d = amqp(leader)
        d.consume(q)
        got = sorted((d.delivery() for _ in range(7)), key=lambda x: int(x[2]))
        assert [x[2] for x in got] == [b"%d" % i for i in range(1, 8)]
        assert all(x[1] for x in got[:5]), got  # those that were delivered before


@test("slow")
def batches_count_once_while_the_leadership_wanders():
    """Rule 16: what is sent again after a change of leader is dropped when it came already; nothing is lost, doubled or reordered."""
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p = amqp(a)
        p.declare(q)
        p.confirm_select()
        ids = [node_id(cluster, n) for n in (b, a, leader)]
        sent = 0
        for move in range(6):
            for _ in range(20):
                p.send(b"".join(p.publish_bytes(q, b"%d" % (sent + i)) for i in range(10)))
                sent += 10
                if _ == 8:
                    try:
                        cluster.nodes[2].ctl("cluster", "transfer-leader", str(partition_of_queue(q)), str(ids[move % 3]))
                    except OSError:
                        pass  # it goes on where it is
                time.sleep(0.01)
        assert confirmed_to(p, sent) == []
        c = amqp(b)
        c.qos(200)
        c.consume(q)
        for i in range(sent):
            tag, _, body = c.delivery()
            assert body == b"%d" % i, (i, body)
            c.ack(tag)
        c.sync()
        assert idle(c, 0.3)


@test
def gets_at_the_leader_keep_no_reference_to_the_log():
    """A get that renews the delivery reservation does not wait for it. A sanitized node reports a leak at its exit."""
    with formed() as cluster:
        queue, leader, _ = roles(cluster)
        c = amqp(leader)
        c.declare(queue)
        c.confirm_select()
        for i in range(3000):
            c.publish(queue, b"%d" % i)
        assert confirmed_to(c, 3000) == []
        assert [c.get(queue)[3] for _ in range(3000)] == [b"%d" % i for i in range(3000)]


@test("long")
def more_than_the_bus_holds_is_taken_without_acknowledgements():
    """48 clients of another node, 16 MiB each, all at once."""
    with formed(cluster_replication_factor=1, cluster_min_insync=1) as cluster:
        leader, gateway = cluster.nodes[1], cluster.nodes[2]
        queues = [queue_led_by(cluster, leader, "q%d-" % i) for i in range(48)]
        p, body = amqp(leader), os.urandom(16 << 20)
        p.confirm_select()

        def get(c, q):
            return c.get(q, no_ack=True)[3] == body

        def consume(c, q):
            c.consume(q, no_ack=True)
            return c.delivery()[2] == body

        for done, take in enumerate((get, consume)):
            clients = [amqp(gateway) for _ in queues]
            for i, (c, q) in enumerate(zip(clients, queues), done * len(queues) + 1):
                c.sock.settimeout(60)
                p.declare(q)
                p.send(publish_bytes(q, body))
                assert confirmed_to(p, i) == []
            with ThreadPoolExecutor(len(queues)) as pool:
                assert all(pool.map(take, clients, queues))


run_tests()
