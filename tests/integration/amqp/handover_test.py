"""AMQP clients while leaderships move as planned: nothing they hold, are owed or have published
is lost, doubled or given to others."""
import contextlib
import re
import site
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import netns
from amqp_cluster import amqp, confirmed_to, formed, healthy, idle, move_leader, node_id, queue_led_by, roles
from amqp_methods import table
from local_cluster import Cluster
from node import UNREACHABLE, eventually
from rig import fault_cluster
from runner import Skip, run_tests, test
from wire import AmqpClosed, shortstr


@test
def a_new_leader_enforces_the_length_limit_from_the_first_publish() -> None:
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, holder = amqp(a), amqp(b)
        p.declare(q, arguments=table(x_max_length=2, x_overflow="reject-publish"))
        p.confirm_select()
        for _ in range(2):
            p.publish(q, b"m")
        assert confirmed_to(p, 2) == []
        for tag, to in (3, a), (4, leader):  # on the leader, then through a gateway
            move_leader(cluster, q, to)
            p.publish(q, b"rejected")
            assert confirmed_to(p, tag) == [tag]
        assert holder.get(q, no_ack=False)
        move_leader(cluster, q, a)
        p.publish(q, b"unacknowledged messages do not count")
        assert confirmed_to(p, 5) == []


@test("slow")
def a_publish_that_waits_for_claims_does_not_delay_them() -> None:
    with formed() as cluster:
        q, _, (a, b) = roles(cluster)
        holder, count = amqp(a), 1500
        holder.sock.settimeout(60)
        holder.declare(q, arguments=table(x_max_length=100000, x_overflow="reject-publish"))
        holder.confirm_select()
        holder.qos(1)
        for _ in range(count):
            holder.consume(q, no_ack=False)
            holder.publish(q, b"held")
        assert [holder.delivery()[2] for _ in range(count)] == [b"held"] * count
        mover = threading.Thread(target=move_leader, args=(cluster, q, b))
        mover.start()
        while mover.is_alive() or count == 1500:
            count += 1
            holder.publish(q, b"new")
            assert confirmed_to(holder, count) == []
        assert b"new" in amqp(b).get(q)


@test("slow")
def a_slow_consumer_without_acknowledgements_gets_all_it_is_owed() -> None:
    with formed(cluster_replica_lag_max="30s") as cluster:  # 32 MB take their time
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(leader), amqp(b)
        p.declare(q)
        p.confirm_select()
        count, filler = 2000, b" " * 16000
        for i in range(count):
            p.publish(q, b"%d" % i + filler)
        assert confirmed_to(p, count) == []
        c.consume(q, no_ack=True)
        first = c.delivery()  # from here on it does not read: deliveries wait at its node
        for to in (a, leader, b, leader):
            move_leader(cluster, q, to)
        got = [first] + [c.delivery() for _ in range(count - 1)]
        assert sorted(int(x[2]) for x in got) == list(range(count))
        assert idle(c, 0.3)


@test("slow")
def a_queue_in_memory_that_nobody_uses_expires_at_the_next_leader_too() -> None:
    with formed(amqp_non_durable_queues="memory") as cluster:
        q, leader, (a, b) = roles(cluster)
        p = amqp(leader)
        p.declare(q, durable=False, arguments=shortstr("x-expires") + b"I" + struct.pack(">i", 1000))
        p.confirm_select()
        p.publish(q, b"1")
        assert confirmed_to(p, 1) == []
        move_leader(cluster, q, a)
        eventually(lambda: b.gomsg("queues") == [])  # a declare would be a use
        try:
            amqp(b).declare(q, durable=False, passive=True)
            raise AssertionError("it is still there")
        except AmqpClosed as e:
            assert e.code == 404, e


@test("long", "faults")
def queues_in_use_do_not_end_by_themselves_when_leaders_move_or_a_node_stands_still() -> None:
    with formed() as cluster:
        left, still, (a, b) = roles(cluster)
        forwarded = queue_led_by(cluster, a, "f")
        empty, used = queue_led_by(cluster, a, "expires-e"), queue_led_by(cluster, still, "expires-u")
        number = node_id(cluster, still)

        def consumers(queue: str) -> int:
            return int(amqp(b).declare(queue, passive=True)[2])

        gone, stays, third = amqp(still), amqp(still), amqp(b)
        for c, q in (gone, left), (stays, forwarded), (stays, used), (third, empty):
            c.declare(q, auto_delete=q in (left, forwarded))
            c.consume(q, no_ack=True)
        stays.publish(used, b"its past")
        stays.delivery()
        a.ctl("policy", "set", "/", "soon", "^expires-", '{"expires": 1}')
        for to in (still, a) * 6:
            move_leader(cluster, empty, to)
            eventually(lambda: consumers(empty) == 1, retry=UNREACHABLE)
        still.pause()
        gone.sock.close()  # its client gives up, and goes to another node
        eventually(lambda: all(p["leader"] != number for p in a.ctl("cluster", "partitions")), retry=UNREACHABLE)
        third.consume(left)
        eventually(lambda: consumers(forwarded) == 0, retry=UNREACHABLE)
        still.resume()
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        eventually(lambda: [consumers(q) for q in (left, forwarded, empty, used)] == [1, 1, 1, 1], retry=UNREACHABLE)

        # Above it is left to chance whether the node sees the closed socket before its successor.
        last = queue_led_by(cluster, b, "l")
        third.declare(last, auto_delete=True)
        third.consume(last)
        said = b.log().count("cannot reach a majority")
        for node in a, still:
            node.pause()
        eventually(lambda: b.log().count("cannot reach a majority") > said)
        third.sock.shutdown(socket.SHUT_WR)
        assert third.at_end()
        for node in a, still:
            node.resume()
        eventually(lambda: amqp(b).declare("behind its deletion"), retry=UNREACHABLE)
        assert consumers(last) == 0


def a_cut_between_two_is_told_by_the_third(cluster: Cluster) -> None:
    def may_stop() -> bool:
        return bool(third.ctl("check", "quorum-critical", check=False)[0]["state"] == "ok")

    a, b, third = sorted(cluster.living(), key=lambda n: n is cluster.controller())
    eventually(may_stop, every=0.2, retry=UNREACHABLE)
    cluster.net.cut(a.index, b.index, reject=True)
    eventually(lambda: not may_stop(), every=0.2, retry=UNREACHABLE)
    eventually(lambda: "though both are running" in str(third.ctl("why", "nodes")), every=0.2, retry=UNREACHABLE)


@test("long", "faults")
def a_deletion_that_arrives_after_a_cut_leaves_the_queue_to_its_next_leader() -> None:
    why = netns.probe()
    if why is not None:
        raise Skip("network namespaces: " + why)
    with formed(loopback=False) as cluster:
        cut, a, b = sorted(cluster.living(), key=lambda n: n is cluster.controller())
        q, number = queue_led_by(cluster, cut), node_id(cluster, cut)
        gone, stays = amqp(cut), amqp(a)
        gone.declare(q, auto_delete=True)
        gone.consume(q)
        cluster.net.split([cut.index], [a.index, b.index])
        gone.sock.close()  # while the lease runs
        eventually(lambda: all(p["leader"] != number for p in a.ctl("cluster", "partitions")), retry=UNREACHABLE)
        stays.consume(q)
        cluster.net.heal()
        eventually(lambda: amqp(cut).declare("behind its deletion"), retry=UNREACHABLE)
        assert amqp(b).declare(q, passive=True)[2] == 1
        a_cut_between_two_is_told_by_the_third(cluster)


@test("long", "faults")
def auto_delete_queues_end_after_a_change_of_leader_unless_they_are_in_use() -> None:
    with formed() as cluster:
        still, a, b = sorted(cluster.living(), key=lambda n: n is cluster.controller())
        number = node_id(cluster, still)
        left, cancelled, declared = (queue_led_by(cluster, still, prefix) for prefix in "lcd")
        gone, late, stays = amqp(still), amqp(still), amqp(a)
        for q in left, cancelled, declared:
            gone.declare(q, auto_delete=True)
        gone.consume(left)
        gone.consume(declared)
        tag = late.consume(cancelled)
        still.pause()
        gone.sock.close()
        late.method(1, 60, 30, shortstr(tag) + b"\0")  # basic.cancel
        eventually(lambda: all(p["leader"] != number for p in a.ctl("cluster", "partitions")), retry=UNREACHABLE)
        stays.consume(cancelled)
        stays.declare(declared, auto_delete=True)
        still.resume()
        late.expect(60, 31)
        eventually(lambda: left not in queues(cluster), 60, retry=UNREACHABLE)
        assert [amqp(b).declare(q, passive=True)[2] for q in (cancelled, declared)] == [1, 0]


def queues(cluster: Cluster) -> set[str]:
    """Without touching them."""
    return {row["name"] for node in cluster.living() for row in node.ctl("queues")}


@test("long", "faults")
def a_step_of_the_clock_changes_nothing_for_a_queue_that_is_spared() -> None:
    with fault_cluster(3, loopback=True) as cluster:
        for node in cluster.nodes.values():
            node.set_clock(0)
        cluster.start()
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        cluster.add_user()
        still, a, b = sorted(cluster.living(), key=lambda n: n is cluster.controller())
        c, ahead, behind = amqp(still), queue_led_by(cluster, a), queue_led_by(cluster, b)
        for q in ahead, behind:
            c.declare(q, auto_delete=True)
            c.consume(q)
        began = time.monotonic()
        still.pause()
        eventually(
            lambda: amqp(a).declare(ahead, passive=True)[2] == amqp(b).declare(behind, passive=True)[2] == 0,
            retry=UNREACHABLE,
        )
        a.set_clock(3600)
        b.set_clock(-3600)
        eventually(lambda: ahead not in {row["name"] for row in a.ctl("queues")}, 60, retry=UNREACHABLE)
        assert time.monotonic() > began + 10
        eventually(lambda: behind not in {row["name"] for row in b.ctl("queues")}, 60, retry=UNREACHABLE)
        still.resume()


@test("faults")
def a_leader_without_a_successor_stops_cleanly_while_other_nodes_consume() -> None:
    with fault_cluster(3, loopback=True, config={"cluster.replication_factor": 1, "cluster.min_insync": 1}) as cluster:
        for node in cluster.nodes.values():
            node.env["MALLOC_CONF"] = "junk:true"  # what was freed is overwritten
        cluster.start()
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        cluster.add_user()
        q, leader, (a, _) = roles(cluster)
        c, process = amqp(a), leader.process
        c.declare(q, auto_delete=True)
        c.consume(q)
        leader.stop()
        assert process.returncode == 0


@test("slow")
def cancelling_a_consumer_without_acknowledgements_loses_nothing() -> None:
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(leader), amqp(b)
        p.declare(q)
        p.confirm_select()
        count, got, cut_short = 0, [], 0
        while cut_short < 3 or len(got) < 20000:
            if count - len(got) < 10000:  # a cancel that comes late finds the queue empty
                assert count < 600000, "no cancel came in time"
                p.send(b"".join(p.publish_bytes(q, b"%d" % i) for i in range(count, count + 30000)))
                count += 30000
                assert confirmed_to(p, count) == []
            tag = c.consume(q, no_ack=True)
            got.append(c.delivery())
            c.cancel(tag)
            got += c.deliveries
            c.deliveries = []
            cut_short += len(got) < count
        numbers = [int(x[2]) for x in got]
        assert numbers == list(range(len(numbers)))
        assert amqp(a).declare(q, passive=True)[1:] == (count - len(numbers), 0)


@test("slow")
def what_a_client_holds_goes_to_nobody_else() -> None:
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p = amqp(leader)
        p.declare(q)
        p.confirm_select()
        holders = [amqp(n) for n in (leader, a, b)]
        for i in range(27):
            p.publish(q, b"%d" % i)
        assert confirmed_to(p, 27) == []
        held = []
        for c in holders:  # by a consumer that goes on, by one that was cancelled, by basic.get
            c.qos(3)
            tag = c.consume(q)
            held += [(c, c.delivery()) for _ in range(3)]
            c.cancel(tag)
            held += [(c, (m[0], m[1], m[3])) for m in [c.get(q) for _ in range(3)]]
        for c in holders:
            c.consume(q)
            held += [(c, c.delivery()) for _ in range(3)]
        idler = amqp(a)
        idler.qos(100)
        idler.consume(q)
        assert sorted(int(m[2]) for _, m in held) == list(range(27))
        for to in (a, b, leader, a):
            move_leader(cluster, q, to)
            assert amqp(b).declare(q, passive=True)[1:] == (0, 4)
            assert idle(idler, 0.3) and all(idle(c, 0) for c in holders)
        for c, (tag, _, _) in held:
            c.ack(tag)
        for c in holders:
            c.sync()
            c.close()
        eventually(lambda: amqp(b).declare(q, passive=True)[2] == 1)  # the leader has heard of all three
        assert idle(idler, 0.3)
        assert amqp(b).declare(q, passive=True)[1:] == (0, 1)


@test("slow")
def an_exclusive_consumer_stays_the_one() -> None:
    with formed() as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(leader), amqp(b)
        p.declare(q)
        p.confirm_select()
        p.publish(q, b"0")
        assert confirmed_to(p, 1) == []
        c.consume(q, exclusive=True)
        c.ack(c.delivery()[0])
        wins: list[int] = []
        over = threading.Event()

        def contend(i: int) -> None:
            d = amqp(cluster.nodes[i])
            while not over.is_set():
                try:
                    d.consume(q, exclusive=True)
                    wins.append(i)
                    return
                except AmqpClosed as e:
                    assert e.code == 403, e
                    d.open_channel(1)

        threads = [threading.Thread(target=contend, args=(i,)) for i in (1, 2, 3)]
        for t in threads:
            t.start()
        try:
            for to in (a, b, leader, a, b, leader):
                move_leader(cluster, q, to)
        finally:
            over.set()
            for t in threads:
                t.join()
        assert not wins, "consumers at nodes %s took its place" % wins
        p.publish(q, b"1")
        assert c.delivery()[2] == b"1"


@test("slow", "faults")
def queues_in_memory_go_along() -> None:
    with formed(amqp_non_durable_queues="memory") as cluster:
        q, leader, (a, b) = roles(cluster)
        p, c = amqp(a), amqp(b)
        p.declare(q, durable=False)
        p.confirm_select()
        sent = 0

        def publish(n: int, filler: bytes = b"") -> None:
            nonlocal sent
            for _ in range(n):
                p.publish(q, b"%d " % sent + filler)
                sent += 1
            assert confirmed_to(p, sent) == []

        publish(20)
        c.qos(10)
        tag = c.consume(q)
        held = [c.delivery() for _ in range(10)]
        c.cancel(tag)
        c.ack(held[0][0])
        c.ack(held[5][0])
        publish(3000, b" " * 5000)
        for to in (a, b, leader):
            move_leader(cluster, q, to)
        parked = re.findall(r"for a leadership handover.* copied=(\d+) left=(\d+)", leader.log())
        copied, left = map(int, parked[-1])
        assert copied > 3000 * 5000 and left < 1 << 20, "nobody waits while the bulk is copied"
        assert amqp(a).declare(q, durable=False, passive=True)[1:] == (3010, 0)
        c.ack(held[9][0], multiple=True)  # all that it held
        publish(10)
        leader.stop()  # hands over, too
        publish(10)
        d = amqp(a)
        d.consume(q)
        got = [d.delivery() for _ in range(3030)]
        assert [int(x[2].split()[0]) for x in got] == list(range(10, 3040))
        assert not any(x[1] for x in got), "none was delivered before"
        d.ack(got[-1][0], multiple=True)
        d.sync()
        assert idle(d, 0.3)
        assert amqp(b).declare(q, durable=False, passive=True)[1:] == (0, 1)


@test("slow")
def clients_do_not_notice() -> None:
    """Confirms, transactions, gets and consumers at every node, while two leaderships wander:
    no error, no refusal, and each message arrives once."""
    with formed(amqp_non_durable_queues="memory") as cluster:
        nodes = list(cluster.nodes.values())
        durable = roles(cluster)[0]
        queues = {durable: True, "m" + durable: False}
        for q, kept in queues.items():
            amqp(nodes[0]).declare(q, durable=kept)
        sent: Counter[bytes] = Counter()
        got: Counter[bytes] = Counter()
        errors: list[str] = []
        over, arrived, lock = threading.Event(), threading.Event(), threading.Lock()

        def confirms(i: int, q: str) -> None:
            c = amqp(nodes[i])
            c.confirm_select()
            n = 0
            while not over.is_set():
                bodies = [b"%s confirm %d %d" % (q.encode(), i, n + k) for k in range(10)]
                n += 10
                c.send(b"".join(c.publish_bytes(q, body) for body in bodies))
                assert confirmed_to(c, n) == []
                with lock:
                    sent.update(bodies)

        def transactions(i: int, q: str) -> None:
            c = amqp(nodes[i])
            c.method(1, 90, 10)
            c.expect(90, 11)
            n = 0
            while not over.is_set():
                bodies = [b"%s tx %d %d" % (q.encode(), i, n + k) for k in range(5)]
                n += 5
                c.send(b"".join(c.publish_bytes(q, body) for body in bodies))
                c.method(1, 90, 20)
                c.expect(90, 21)
                with lock:
                    sent.update(bodies)

        def gets(i: int, q: str) -> None:
            c = amqp(nodes[i])
            while not over.is_set():
                m = c.get(q)
                if m is not None:
                    c.ack(m[0])
                    with lock:
                        got[m[3]] += 1
            c.sync()

        def consumes(i: int, q: str) -> None:
            c = amqp(nodes[i])
            c.qos(20)
            c.consume(q)
            while not arrived.is_set() or not idle(c, 1):
                if not idle(c, 0.1):
                    tag, _, body = c.delivery()
                    c.ack(tag)
                    with lock:
                        got[body] += 1
            c.sync()

        def run(client: Callable[[int, str], None], i: int, q: str) -> None:
            try:
                client(i, q)
            except Exception as e:  # told below, whatever it is
                errors.append("%s at node %d, queue %s: %r" % (client.__name__, i + 1, q, e))

        def all_have_arrived() -> bool:
            busy = any(t.is_alive() for t in threads if t.name != "consumes")
            with lock:
                return bool(errors) or (not busy and len(got) >= len(sent))

        threads = [threading.Thread(target=run, args=(client, i, q), name=client.__name__)
                   for client in (confirms, transactions, gets, consumes) for i in range(3) for q in queues]
        for t in threads:
            t.start()
        try:
            for turn in range(9):
                for q in queues:
                    move_leader(cluster, q, nodes[turn % 3])
            over.set()
            with contextlib.suppress(AssertionError):  # what is missing is told below
                eventually(all_have_arrived, 20)
        finally:
            over.set()
            arrived.set()
            for t in threads:
                t.join()
        assert not errors, errors
        eventually(lambda: all(amqp(nodes[0]).declare(q, passive=True, durable=kept)[1] == 0
                               for q, kept in queues.items()))
        assert got == sent, (len(sent), list((sent - got).items())[:5], list((got - sent).items())[:5])


run_tests()
