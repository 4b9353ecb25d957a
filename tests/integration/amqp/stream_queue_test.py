#!/usr/bin/env python3
"""Stream queues (docs/bridges/streams.md): rules of access on both sides, restarts, and a cluster with kills."""

import os
import site
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, Rabbit
from amqp_cluster import amqp, confirmed_to, formed, healthy, node_id
from amqp_methods import delete_queue
from kafka_migration import Side
from kafka_records import EAGER, QUICK, create, read
from kafka_txn import Brokers, Producer
from node import UNREACHABLE, Node, eventually
from refusals import refusal
from runner import run_tests, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from stream_queues import STREAM, consume, produce_unreadable, take, text
from wire import Amqp, Kafka, batch, longstr, shortstr

TWIN = "S"  # its topic lies in the partition of "s"


@test
def a_queue_is_no_way_around_its_topics_rules():
    with Node() as n:
        admin = Admin(n.start())
        admin.user("ada")
        admin.user("bob")
        ada = Rabbit(n, "ada")
        ada.declare("pay", arguments=STREAM)
        ada.bind("pay", "amq.fanout", "")
        running, writing = consume(Rabbit(n, "bob"), "pay"), Rabbit(n, "bob")
        writing.send_to("", "pay")
        assert take(running, 1) == [b"x"]
        admin("acl add ada all topic:pay*")
        no = "403 ACCESS_REFUSED - access to topic 'pay' of queue 'pay' in vhost '/' refused for user 'bob'"
        assert refusal(running.delivery) == no
        assert refusal(writing.send_to, "", "pay") == no
        assert refusal(Rabbit(n, "bob").send_to, "amq.fanout", "") == no
        assert refusal(consume, Rabbit(n, "bob"), "pay") == no
        assert refusal(Rabbit(n, "bob").bind, "pay", "amq.topic", "#") == no
        assert refusal(Rabbit(n, "bob").declare, "pay", passive=True) == no
        assert refusal(delete_queue, Rabbit(n, "bob"), "pay") == no
        assert refusal(Rabbit(n, "bob").declare, "pay2", arguments=STREAM).startswith("403")
        assert ada.declare("pay", passive=True)[1] == 1
        admin("acl add bob read topic:pay")
        assert take(consume(Rabbit(n, "bob"), "pay"), 1) == [b"x"]
        assert refusal(Rabbit(n, "bob").send_to, "", "pay") == no


@test
def letters_and_histories_are_no_way_around_them():
    with Node() as n:
        admin = Admin(n.start())
        admin.user("ada")
        admin.user("bob")
        admin("acl add ada all topic:pay")
        ada, bob = Rabbit(n, "ada"), Rabbit(n, "bob")
        for name in "pay", "open":
            ada.declare(name, arguments=STREAM)
            ada.bind(name, "amq.fanout", "")
        expiring = text("x-dead-letter-exchange", "amq.fanout") + shortstr("x-message-ttl") + b"b\0"
        bob.declare("mine", arguments=expiring)
        bob.send_to("", "mine")
        assert take(consume(Rabbit(n, "bob"), "open"), 1) == [b"x"]
        bob.method(1, 40, 10, b"\0\0" + shortstr("past") + shortstr("x-recent-history") + b"\2" + longstr(b""))
        bob.expect(40, 11)
        bob.send_to("past", "")
        bob.method(1, 40, 30, b"\0\0" + shortstr("amq.fanout") + shortstr("past") + b"\0\0" + longstr(b""))
        assert refusal(lambda: (bob.expect(40, 31), bob.sync())).startswith("403")
        ada.publish("pay", b"ada's")
        reader = consume(ada, "pay")
        assert take(reader, 1) == [b"ada's"]
        admin("acl add amq.letters write topic:pay")
        assert take(reader, 1) == [b"x"]


@test
def a_topic_is_no_way_around_its_queues_rules():
    with Node() as n:
        admin = Admin(n.start())
        admin.user("ada")
        admin.user("bob")
        admin("vhost add shop ada")
        Rabbit(n, "ada", "shop").declare("pay", arguments=STREAM)
        topic, ada, bob = "amq.shop.pay", Client(n, "ada"), Client(n, "bob")
        assert ada.produce(topic, 0, batch([b"x"])) == (0, 0)
        assert ada.produce(topic, 0, batch([b"x"], producer=(1 << 62, 0, 0)))[0] == 87
        assert (bob.fetch(topic, 0, 0)[0], bob.produce(topic, 0, batch([b"x"]))[0]) == (29, 29)
        assert topic not in bob.topics()[0]
        admin("permission set bob shop ^$ ^$ ^pay$")
        assert bob.read_all(topic, 0) == [(0, b"x")]
        assert bob.produce(topic, 0, batch([b"x"]))[0] == 29
        assert bob.code(20, 1, "iis", [topic], 5000) == 29
        assert bob.create_topic("amq.shop.trap", 1) == 0
        assert "conflicts with" in refusal(Rabbit(n, "ada", "shop").declare, "trap", arguments=STREAM)
        assert ada.code(20, 1, "iis", [topic], 5000) == 0
        assert refusal(Rabbit(n, "ada", "shop").declare, "pay", passive=True).startswith("404")


@test
def confirmed_messages_survive_a_kill_and_are_read_from_disk():
    bodies = [b"%d" % i + b"." * 2000 for i in range(1000)] + [b"." * 100_000]
    with Node() as n:
        c = Amqp(n.start().ports["amqp"])
        c.declare("s", arguments=STREAM)
        c.confirm_select()
        c.send(b"".join(c.publish_bytes("s", body, persistent=False) for body in bodies))
        assert confirmed_to(c, len(bodies)) == []
        n.kill()
        c = Amqp(n.start().ports["amqp"])
        assert c.declare("s", arguments=STREAM)[1] == len(bodies)
        for path in Path(n.data).glob("p-*/topic/s-0/*"):
            with path.open("rb") as f:
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert take(consume(c, "s"), len(bodies)) == bodies
        assert [(q["ready"], q["flags"]) for q in Admin(n)("queues")] == [(len(bodies), "SD")]


@test
def a_batch_that_cannot_be_read_ends_the_channel():
    with Node() as n:
        c = Amqp(n.start().ports["amqp"])
        c.declare("s", arguments=STREAM)
        k = Kafka(n.ports["kafka"])
        assert k.produce("s", 0, batch([b"good"])) == (0, 0)
        assert produce_unreadable(n, "s", batch([b"no gzip"])) == 1
        assert take(consume(c, "s"), 1) == [b"good"]
        assert "cannot be read at offset 1 of partition 0" in refusal(c.delivery)


@test
def so_does_one_that_says_another_offset():
    expect_errors(*CORRUPTION_ERRORS)
    with Node() as n:
        c = Amqp(n.start().ports["amqp"])
        c.declare("s", arguments=STREAM)
        k = Kafka(n.ports["kafka"])
        assert [k.produce("s", 0, batch([b"%d" % i])) for i in range(3)] == [(0, 0), (0, 1), (0, 2)]
        (path,) = Path(n.data).glob("p-*/topic/s-0/*.log")
        with path.open("r+b") as f:
            f.seek(path.stat().st_size // 3 + 7)
            f.write(b"\0")
        assert take(consume(c, "s"), 1) == [b"0"]
        assert "cannot be read at offset 1 of partition 0" in refusal(c.delivery)


@test
def a_policy_ages_a_stream_but_not_a_topic_that_kafka_made():
    with Node() as n:
        c = Amqp(n.start().ports["amqp"])
        assert Kafka(n.ports["kafka"]).create_topic("kafkas", 1) == 0
        c.confirm_select()
        for name in "kafkas", "kept", "own":
            c.declare(name, arguments=STREAM)
            c.publish(name, b"x")
        assert confirmed_to(c, 3) == []
        Side([n.ports["kafka"]]).alter("kept", "cleanup.policy", "")  # neither compact nor delete
        Admin(n)("policy set / short .", '{"max-age": "1s"}')
        eventually(lambda: c.declare("own", passive=True)[1] == 0)
        assert [c.declare(name, passive=True)[1] for name in ("kafkas", "kept")] == [1, 1]


@test
def only_committed_transactions_are_delivered():
    with Node() as n:
        c = Amqp(n.start().ports["amqp"])
        c.declare("s", arguments=STREAM)
        c.confirm_select()
        brokers = Brokers([n.ports["kafka"]])
        one, two = Producer(brokers, "one", False), Producer(brokers, "two", False)
        assert (one.init(), two.init()) == (0, 0)
        early = consume(Amqp(n.ports["amqp"]), "s")
        assert (one.send("s", 0, "x"), two.send("s", 0, "a"), two.end(True)) == (0, 0, 0)
        c.publish("s", b"b")
        assert confirmed_to(c, 1) == []
        assert c.declare("s", passive=True)[1] == 0, "all is behind an open transaction"
        assert (one.end(False), one.send("s", 0, "c"), one.end(True)) == (0, 0, 0)
        assert (two.send("s", 0, "y"), two.end(False)) == (0, 0)
        eventually(lambda: c.declare("s", passive=True)[1] == 9)
        late, last = consume(Amqp(n.ports["amqp"]), "s"), consume(Amqp(n.ports["amqp"]), "s", "last")
        c.publish("s", b"d")
        assert take(early, 4) == take(late, 4) == [b"a", b"b", b"c", b"d"]
        assert take(last, 2) == [b"c", b"d"]


@test
def a_compacted_topic_is_read_over_its_gaps_and_needs_keys():
    with Node(QUICK) as n:
        k, c = Kafka(n.start().ports["kafka"]), Amqp(n.ports["amqp"])
        create(k, "s", EAGER)
        c.declare("s", arguments=STREAM)
        c.method(1, 50, 20, b"\0\0" + shortstr("s") + shortstr("amq.fanout") + b"\0\0" + longstr(b""))
        c.expect(50, 21)
        c.confirm_select()
        for i, key in enumerate("abbbcc", 1):
            c.publish(key, b"%d" % i, exchange="amq.fanout")
            assert confirmed_to(c, i) == []
        c.publish("s", b"without a key")
        assert confirmed_to(c, 7) == [7]
        eventually(lambda: [offset for offset, _, _ in read(k, "s")] == [0, 3, 5])
        assert take(consume(c, "s"), 3) == [b"1", b"4", b"6"]


class Load(threading.Thread):
    """Publishes numbers with confirms, a few windows ahead, and reads them on another connection."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.writer, self.reader = amqp(node), consume(amqp(node), "s")
        self.writer.confirm_select()
        self.sent, self.refused, self.got, self.ending = 0, [], [], False

    def run(self):
        w = self.writer
        while not self.ending:
            w.send(b"".join(w.publish_bytes("s", b"%d" % (self.sent + i)) for i in range(1, 21)))
            self.sent += 20
            self.refused += confirmed_to(w, self.sent - 40)
            self.got += take(self.reader, max(0, self.sent - 100 - len(self.refused) - len(self.got)))
        self.refused += confirmed_to(w, self.sent)

    def goes_on(self):
        before = self.sent
        eventually(lambda: self.sent > before + 200)


@test("slow", "faults")
def nothing_is_lost_or_doubled_through_kills_and_handovers():
    with formed() as cluster:
        gateway, second, third = cluster.nodes.values()
        amqp(second).declare("s", arguments=STREAM)
        (partition,) = (q["partition"] for q in gateway.ctl("queues"))

        def move(to):
            def moved():
                rows = gateway.ctl("cluster", "partitions")
                if any(x["partition"] == partition and x["leader"] == wanted for x in rows):
                    return True
                gateway.ctl("cluster", "transfer-leader", str(partition), str(wanted), check=False)
                return False

            wanted = node_id(cluster, to)
            eventually(moved, every=0.2, retry=UNREACHABLE)
            load.goes_on()

        load = Load(gateway)
        load.start()
        for to in second, gateway, third:
            move(to)
        third.kill()
        load.goes_on()
        third.start()
        eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        move(second)
        # The next leader gets this batch, but this one stops before it can answer: it is sent again.
        late = amqp(gateway)
        late.declare(TWIN, arguments=STREAM)
        late.confirm_select()
        late.publish(TWIN, b"first")
        assert confirmed_to(late, 1) == []
        third.pause()
        late.publish(TWIN, b"in doubt")
        files = Path(gateway.data).glob
        eventually(lambda: any(b"in doubt" in p.read_bytes() for p in files(f"p-*/topic/{TWIN}-0/*.log")))
        second.pause()
        third.resume()
        load.goes_on()
        second.kill()
        assert confirmed_to(late, 2) == []
        assert late.declare(TWIN, passive=True)[1] == 2
        load.ending = True
        load.join(30)
        assert not load.is_alive()
        count = amqp(third).declare("s", passive=True)[1]
        stored = take(consume(amqp(third), "s"), count)
        assert load.got + take(load.reader, count - len(load.got)) == stored
        numbers = [int(body) for body in stored]
        assert numbers == sorted(set(numbers)), "twice, or out of order"
        assert set(range(1, load.sent + 1)) - set(numbers) <= set(load.refused)
        assert len(load.refused) < load.sent / 2
        delete_queue(amqp(third), "s")
        cluster.stop()
        assert cluster.problems() == []


if __name__ == "__main__":
    run_tests()
