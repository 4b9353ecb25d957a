"""What AMQP clients settle in a cluster. A synchronous reply vouches for the acknowledgements before
it, or the connection ends (rule 8, acks). A transaction does what was asked or ends the channel,
and never takes a message away without what was to follow from it."""
import contextlib
import glob
import os
import site
import struct
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, confirmed_to, formed, healthy, idle, node_id, queue_led_by
from corruption import cut_power, synced
from harness_settings import PATIENCE
from local_cluster import Cluster, partition_of_queue
from node import UNREACHABLE, Node, eventually, thread_held
from runner import run_tests, test
from wire import Amqp, AmqpClosed, longstr, shortstr


def begin(c: Amqp) -> None:
    c.method(1, 90, 10)
    c.expect(90, 11)


def commit(c: Amqp) -> None:
    c.method(1, 90, 20)
    c.expect(90, 21)


def filled(c: Amqp, queue: str, n: int) -> None:
    c.declare(queue)
    c.confirm_select()
    for i in range(n):
        c.publish(queue, b"%d" % i)
    while not c.confirms or c.confirms[-1][1] < n:
        c.step()


@test
def what_another_node_refuses_leaves_the_acknowledgement_undone() -> None:
    with formed() as cluster:
        gateway, leader, other = cluster.nodes[1], cluster.nodes[2], cluster.nodes[3]
        for source in (gateway, other):
            taken, full = queue_led_by(cluster, source, "in"), queue_led_by(cluster, leader, "full")
            filled(amqp(gateway), taken, 1)
            one = shortstr("x-max-length") + b"I\0\0\0\1"
            amqp(gateway).declare(full, arguments=one + shortstr("x-overflow") + b"S" + longstr("reject-publish"))
            c = amqp(gateway)
            begin(c)
            tag = c.get(taken)[0]
            c.ack(tag)
            c.publish(full, b"a")
            c.publish(full, b"b")
            try:
                commit(c)
                raise AssertionError("a queue for one message took two")
            except AmqpClosed as e:
                assert e.code == 406, e
            c.close()
            eventually(lambda q=taken: amqp(gateway).declare(q, passive=True)[1] == 1)
            c = amqp(gateway)
            tag, redelivered, _, body = c.get(taken)
            assert redelivered and body == b"0"


@test("slow", "faults")
def what_was_acknowledged_is_gone_though_the_consumer_was_cancelled_or_the_leader_died() -> None:
    with formed() as cluster:
        gateway, leader, other = cluster.nodes[1], cluster.nodes[2], cluster.nodes[3]
        for killed in (False, True):
            queue = queue_led_by(cluster, leader, "killed" if killed else "cancelled")
            filled(amqp(gateway), queue, 5)
            c = amqp(gateway)
            begin(c)
            consumer = c.consume(queue)
            held = [c.delivery() for _ in range(5)]
            c.ack(held[2][0], multiple=True)
            if killed:
                leader.kill()
                eventually(lambda q=queue: cluster.leader_of_queue(q) not in (None, leader), retry=UNREACHABLE)
                publisher = amqp(other)
                publisher.confirm_select()
                publisher.publish(queue, b"new")  # behind all that is held, of which nothing may come again
                assert confirmed_to(publisher, 1) == []
                assert c.delivery()[-1] == b"new"
                c.method(1, 60, 30, shortstr(consumer) + b"\0")
                c.expect(60, 31)
            else:
                c.method(1, 60, 30, shortstr(consumer) + b"\0")
                c.expect(60, 31)
                time.sleep(0.5)
            commit(c)
            c.close()
            left = [b"3", b"4", b"new"] if killed else [b"3", b"4"]
            eventually(
                lambda q=queue, bodies=left: amqp(other).declare(q, passive=True)[1] == len(bodies), retry=UNREACHABLE
            )
            d = amqp(other)
            assert [d.get(queue)[3] for _ in left] == left


@test
def a_transaction_in_one_queue_survives_a_crash_whole_or_not_at_all() -> None:
    for appends in range(1, 20):
        with Node() as node:
            node.start()
            filled(Amqp(node.ports["amqp"]), "q", 1)
            node.kill()
            node.start(env={"GOMSG_FAILPOINT": "append:%d:kill" % appends})
            c, answered = Amqp(node.ports["amqp"]), False
            try:
                begin(c)
                c.ack(c.get("q")[0])
                for i in range(3):
                    c.publish("q", b"new %d" % i)
                commit(c)
                answered = True
            except (OSError, EOFError):
                assert node.wait() == -9
                node.start()
            c = Amqp(node.ports["amqp"])
            got = [c.get("q")[3] for _ in range(c.declare("q", passive=True)[1])]
            assert got == [b"new 0", b"new 1", b"new 2"] or (not answered and got == [b"0"]), (appends, answered, got)
        if answered:
            return
    raise AssertionError("no commit was answered")


def move(cluster: Cluster, queue: str, to: Node) -> None:
    words = "cluster", "transfer-leader", str(partition_of_queue(queue)), str(node_id(cluster, to))
    eventually(lambda: to.ctl(*words), retry=UNREACHABLE)  # refused while a slow sync makes the node unfit
    eventually(lambda: cluster.leader_of_queue(queue) is to, retry=UNREACHABLE)


def sync_marks(node: Node) -> dict[Path, bytes]:
    """The commit journal belongs to them, because a start replays it into the manifest."""
    data = Path(node.data)
    return {path: path.read_bytes() for path in (data / "ledger", *data.glob("*journal*"))}


def pin_segments(node: Node) -> dict[Path, Path]:
    """Hard links by original path. A late follower starts sync rounds even with log.fsync never, and the node
    then unlinks the dropped segments. They have to come back with the manifest that lists them."""
    segments = list(Path(node.data).glob("p-*/queue/*/*.log"))
    links = {path: Path(node.root, f"segment-{i}") for i, path in enumerate(segments)}
    for path, link in links.items():
        link.hardlink_to(path)
    return links


def as_if_power_was_cut(node: Node, marks: dict[Path, bytes], segments: dict[Path, Path]) -> None:
    for path, link in segments.items():
        path.unlink(missing_ok=True)
        link.rename(path)
    for path in sync_marks(node):
        path.unlink()
    for path, content in marks.items():
        path.write_bytes(content)
    Path(node.data, "raft", "ledger-position").unlink()  # it would have been as old
    cut_power(node)


@test("slow", "faults")
def what_is_confirmed_after_a_power_cut_outlives_a_former_checkpoint() -> None:
    with formed() as cluster:
        nodes = list(cluster.nodes.values())
        queue = queue_led_by(cluster, nodes[0])
        filled(amqp(nodes[0]), queue, 10)
        synced(cluster)
        for n in nodes:
            n.ctl("config", "set", "log.fsync", "never")
        marks, segments = [sync_marks(n) for n in nodes], [pin_segments(n) for n in nodes]
        c, p = amqp(nodes[0]), amqp(nodes[0])
        c.consume(queue, no_ack=True)
        for _ in range(15):
            p.send(b"".join(p.publish_bytes(queue, b"x" * 6000) for _ in range(100)))
        for _ in range(1510):
            c.delivery()
        eventually(lambda: glob.glob(os.path.join(nodes[0].data, "p-*/queue/*/checkpoint")))
        for n in nodes:
            n.kill()
        for n, its_marks, its_segments in zip(nodes, marks, segments):
            as_if_power_was_cut(n, its_marks, its_segments)
            n.start()
        eventually(lambda: healthy(cluster), 60, retry=UNREACHABLE)
        move(cluster, queue, nodes[1])
        p = amqp(nodes[1])
        p.confirm_select()
        p.send(b"".join(p.publish_bytes(queue, b"new %d" % i) for i in range(2500)))
        assert confirmed_to(p, 2500) == []
        move(cluster, queue, nodes[0])
        c = amqp(nodes[0])
        c.consume(queue, no_ack=True)
        eventually(lambda: c.sync() is None and {x[2] for x in c.deliveries} >= {b"new %d" % i for i in range(2500)})


@test("slow", "faults")
def a_reply_vouches_for_no_acknowledgement_that_went_with_a_leadership() -> None:
    with formed() as cluster:
        leader, a, b = (cluster.nodes[i] for i in (1, 2, 3))
        queue = queue_led_by(cluster, leader)
        filled(amqp(leader), queue, 20)
        c = amqp(leader)
        c.qos(20)
        c.consume(queue)
        held = [c.delivery() for _ in range(20)]
        c.ack(held[4][0], multiple=True)
        move(cluster, queue, a)  # planned: all of it goes along
        c.sync()
        move(cluster, queue, leader)
        c.ack(held[9][0], multiple=True)
        c.sync()
        c.close()
        c = amqp(leader)  # one that its leader serves without a detour
        c.consume(queue)
        held = [c.delivery() for _ in range(10)]
        time.sleep(0.7)
        a.pause()
        b.pause()
        for tag, _, _ in held:
            c.ack(tag)
            time.sleep(0.02)
        leader.pause()
        a.resume()
        b.resume()
        eventually(lambda: cluster.leader_of_queue(queue) in (a, b), retry=UNREACHABLE)
        leader.resume()
        time.sleep(1)
        try:
            c.sync()
            vouched = True
        except (OSError, EOFError, AmqpClosed):
            vouched = False
        c.close()
        d, back = amqp(a), set()
        d.consume(queue)
        eventually(lambda: d.sync() is None and amqp(b).declare(queue, passive=True)[1] == 0, retry=UNREACHABLE)
        back = {x[2] for x in d.deliveries}
        assert not back & {b"%d" % i for i in range(10)}, back
        assert not (vouched and back), back


@test("slow", "faults")
def what_is_acknowledged_counts_though_it_was_given_to_another_meanwhile() -> None:
    """A node that was given up and returns: its clients hold what others were sent since."""
    with formed() as cluster:
        gateway, leader, other = cluster.nodes[1], cluster.nodes[2], cluster.nodes[3]
        queue = queue_led_by(cluster, leader, "given")
        filled(amqp(leader), queue, 5)
        a, b = amqp(gateway), amqp(other)
        a.consume(queue)
        tags = [a.delivery()[0] for _ in range(5)]
        gateway.pause()
        b.consume(queue)
        assert sorted(b.delivery()[2] for _ in range(5)) == [b"%d" % i for i in range(5)]
        gateway.resume()
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        a.ack(tags[2], multiple=True)
        a.sync()
        b.close()
        # what it still holds does not come to it a second time
        eventually(lambda: amqp(other).declare(queue, passive=True)[1:] == (0, 1), retry=UNREACHABLE)
        a.sync()
        assert a.deliveries == [], a.deliveries
        a.nack(tags[3], requeue=True)  # until it gives that back
        assert a.delivery()[2] == b"3"
        a.close()
        eventually(lambda: amqp(other).declare(queue, passive=True)[1:] == (2, 0), retry=UNREACHABLE)
        c = amqp(other)
        assert [c.get(queue)[3] for _ in range(2)] == [b"3", b"4"]


@test("faults")
def what_was_got_without_acknowledgement_stays_gone_once_the_queue_was_empty() -> None:
    with formed(cluster_failure_timeout="60s", cluster_replica_lag_max="60s") as cluster:
        leader = cluster.controller()  # so that who is paused stays in sync, however long that takes
        a, b = (n for n in cluster.living() if n is not leader)
        for at, behind in ((leader, a), (a, b)):
            queue = queue_led_by(cluster, leader, at.name)
            c = amqp(at)
            filled(c, queue, 2)
            assert c.get(queue, no_ack=True)[3] == b"0"
            behind.pause()
            with thread_held(leader.pid, "sync"):  # or the other two would commit
                assert c.get(queue, no_ack=True)[3] == b"1"
                c.method(1, 60, 70, b"\0\0" + shortstr(queue) + b"\1")
                assert idle(c, 0.2), "empty, though a replica that may lead next still has the message"
            behind.resume()
            c.expect(60, 72)


@test("slow", "faults")
def what_was_given_back_is_given_back_once_though_the_answer_is_lost() -> None:
    with formed(cluster_failure_timeout="60s", cluster_replica_lag_max="60s") as cluster:
        leader = cluster.controller()
        gateway, behind = (n for n in cluster.living() if n is not leader)
        queue, c = queue_led_by(cluster, leader), amqp(gateway)
        filled(c, queue, 1)
        c.qos(1)
        c.consume(queue)
        tag = c.delivery()[0]
        behind.pause()
        other = amqp(leader)
        other.publish(queue, b"not committed, so no answer is given")
        eventually(lambda: amqp(leader).declare(queue, passive=True)[1] == 1, retry=UNREACHABLE)
        c.nack(tag, requeue=True)
        tag = c.delivery()[0]
        gateway.pause()
        time.sleep(6)  # the connection that was to bring the answer ends
        behind.resume()
        gateway.resume()
        c.sync()
        assert idle(c, 0.5), "it came a third time, though it is held"
        c.ack(tag)
        assert c.delivery()[2] != b"0"


@test("slow", "faults")
def a_new_leader_delivers_nothing_while_the_former_lease_may_be_valid() -> None:
    with formed(cluster_lease="60s", cluster_failure_timeout="120s") as cluster:
        gateway, leader = cluster.nodes[1], cluster.nodes[2]
        queue = queue_led_by(cluster, leader, "held")
        filled(amqp(gateway), queue, 2)
        c = amqp(gateway)
        c.ack(c.get(queue)[0])  # the reservation is committed, so the next delivery needs no commit
        c.sync()
        time.sleep(0.5)  # the followers learn the high watermark
        leader.kill()
        eventually(lambda: " is down" in gateway.log())
        c = amqp(gateway)
        assert c.declare(queue, passive=True)[1] == 1, "only deliveries wait"
        c.sock.settimeout(1.5)
        with contextlib.suppress(TimeoutError):
            raise AssertionError(f"basic.get did not wait: {c.get(queue)}")
        for node in cluster.living():
            node.kill()  # a shutdown would wait for the lease


@test("slow", "faults")
def a_queue_does_not_expire_while_a_get_waits_for_the_former_lease() -> None:
    with formed(cluster_lease=f"{5 * PATIENCE:.0f}s", cluster_failure_timeout="120s") as cluster:
        gateway, leader = cluster.nodes[1], cluster.nodes[2]
        queue = queue_led_by(cluster, leader, "expiring")
        c = amqp(gateway)
        c.declare(queue, arguments=shortstr("x-expires") + b"I" + struct.pack(">i", int(3000 * PATIENCE)))
        c.confirm_select()
        c.publish(queue, b"kept")
        assert c.confirmed()[0]
        leader.kill()
        eventually(lambda: " is down" in gateway.log())
        assert amqp(cluster.leader_of_queue(queue)).get(queue)[3] == b"kept"
        for node in cluster.living():
            node.kill()


run_tests()
