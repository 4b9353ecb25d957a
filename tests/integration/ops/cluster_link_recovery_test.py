#!/usr/bin/env python3
"""What a promotion, a rejoin or a switch back keeps when the two clusters differ."""

import contextlib
import random
import select
import site
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import Redis, amqp, brokers
from kafka_txn import Producer
from linked_clusters import add_backlog, delete_records, follow, messages, produce, publish, records, regions
from migration import Relay
from node import eventually
from runner import run_tests, test
from wire import AmqpClosed, shortstr


def delete_queue(region, queue):
    c = amqp(region.members[0])
    c.method(1, 50, 40, b"\0\0" + shortstr(queue) + b"\0")
    c.expect(50, 41)


def replace_queue(region, queue, bodies):
    delete_queue(region, queue)
    publish(region, queue, bodies)


def raise_partitions(region, count):
    node = region.members[0]
    node.ctl("config", "set", "cluster.total_partitions", count)
    eventually(lambda: node.ctl("partition", "splits")["phase"] == "done", 60)


@test("slow", "faults")
def a_promotion_has_nothing_from_after_its_point():
    with regions(1, 1) as (a, b):
        follow(a, b, "purged", "transfers", "bulk")
        produce(a, "purged", [b"1", b"2"])
        publish(a, "replaced", [b"old"])
        producer = Producer(brokers(a.members), "x")
        producer.init()
        assert producer.send("transfers", 0, "debit") == 0
        b.catch_up()
        b.link("throttle", "64KiB/s")
        b.kill()
        add_backlog(a)
        delete_records(a, "purged", 2)
        replace_queue(a, "replaced", [b"new"])
        assert producer.send("transfers", 0, "credit") == 0
        b.restart()
        assert "too far behind" in b.link("switchover", code=1)
        a.kill()
        assert b.link("promote")["consistent"]
        b.restart()
        assert (records(b, "purged"), messages(b, "replaced")) == (["1", "2"], [b"old"])
        producer.brokers = brokers(b.members)
        assert producer.end(True) != 0
        assert records(b, "transfers") == []


@test("slow", "faults")
def a_point_is_skipped_if_a_queue_is_deleted_before_it_is_fetched():
    with regions(1, 1) as (a, b):
        publish(a, "q", [b"old"])
        follow(a, b, "bulk")
        b.link("throttle", "64KiB/s")
        b.kill()
        Redis(a.members).call("SET", "published", 1)
        publish(a, "q", [random.randbytes(30000) for _ in range(200)])
        b.restart()
        eventually(lambda: b.status()["lag_bytes"] > 1 << 20, 60)
        add_backlog(a)
        delete_queue(a, "q")
        eventually(lambda: b.status()["lag_bytes"] > 8 << 20, 60)
        assert b.link("promote", "--force")["consistent"]
        assert (Redis(b.members).call("GET", "published"), messages(b, "q")) == (None, [b"old"])


@test("slow", "faults")
def a_lost_point_is_reported():
    with regions(1, 1) as (a, b):
        follow(a, b, "purged", "bulk")
        produce(a, "purged", [b"1"])
        b.catch_up()
        b.link("throttle", "64KiB/s")
        b.kill()
        a.restart()  # ends the hold
        add_backlog(a)
        produce(a, "purged", [bytes(600000)] * 3)
        delete_records(a, "purged", 4)
        b.restart()
        eventually(lambda: b.status()["state"] == "copying", 60)
        assert "no consistent state" in b.link("promote", "--force", code=1)
        assert not b.link("promote", "--force", "--accept-inconsistent")["consistent"]


@test
def a_rejoin_undoes_deletions_and_splits():
    with regions(1, 1) as (a, b):
        follow(a, b, "t")
        produce(a, "t", [b"1", b"2", b"3"])
        publish(a, "q", [b"old"])
        redis = Redis(a.members)
        for i in range(100):
            redis.call("SET", i, i)
        b.catch_up()
        b.link("promote", "--force")
        a.link("release")
        delete_records(a, "t", 2)
        replace_queue(a, "q", [b"new"])
        raise_partitions(a, 6)
        a.link("rejoin", "--discard")
        a.catch_up()
        a.link("switchover")
        assert (records(a, "t"), messages(a, "q")) == (["1", "2", "3"], [b"old"])
        assert [redis.call("GET", i) for i in range(100)] == [b"%d" % i for i in range(100)]
        raise_partitions(a, 8)
        delete_records(a, "t", 1)
        b.catch_up()
        eventually(lambda: records(b, "t") == ["2", "3"], retry=AssertionError)
        assert [Redis(b.members).call("GET", i) for i in range(100)] == [b"%d" % i for i in range(100)]


@contextlib.contextmanager
def running_until_refused(*actions):
    def run(action):
        with contextlib.suppress(OSError, EOFError, AmqpClosed, AssertionError):
            while not stop.wait(0.001):
                action()

    stop = threading.Event()
    threads = [threading.Thread(target=run, args=(action,)) for action in actions]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


@test("slow")
def forwarded_messages_do_not_return_after_a_switch_back():
    with regions(2, 1) as (a, b):
        publish(a, "q", [b"m"])
        follow(a, b)
        clients = [amqp(node) for node in a.members]
        with running_until_refused(*(lambda c=c: c.publish("q", b"m") for c in clients)):
            b.link("switchover")
        assert messages(b, "q")
        a.catch_up()
        a.link("switchover")
        publish(a, "q", [b"last"] * 2)
        assert messages(a, "q") == [b"last"] * 2


class PausedRelay(Relay):
    """Accepts connections for a region's link port, and forwards nothing until `resumed` is set."""

    def __init__(self, region):
        host, port = region.address.split(":")
        self.resumed, self.client_waits = threading.Event(), threading.Event()
        super().__init__(int(port), host)

    def carry(self, source, sink, upwards):
        hangup = select.poll()
        hangup.register(source, select.POLLRDHUP)
        if upwards and not self.resumed.wait(3) and not hangup.poll(0):  # the periodic probe gives up sooner
            self.client_waits.set()
        self.resumed.wait()
        super().carry(source, sink, upwards)


@test("long", "faults")
def a_cancelled_switchover_does_not_promote_the_standby():
    with regions(1, 1) as (a, b), ThreadPoolExecutor() as pool:
        relay = PausedRelay(b)
        b.members[0].args.append(f"--cluster.link_advertise={relay.address}")
        b.restart()
        follow(a, b, "bulk")
        b.link("throttle", "64KiB/s")
        switchover = pool.submit(b.link, "switchover", code=1)
        assert relay.client_waits.wait(60), switchover.result()  # the source's last check before its demotion
        produce(a, "bulk", [random.randbytes(150000) for _ in range(6)])
        relay.resumed.set()
        eventually(lambda: b.status()["lag_bytes"] > 100000, 60)
        assert "--force cancels it" in a.link("promote", code=1), switchover.result()
        a.link("promote", "--force")
        Redis(a.members).call("SET", "later", 1)
        b.catch_up()
        eventually(lambda: Redis(b.members).call("GET", "later") == b"1")
        assert "link list" in switchover.result()


if __name__ == "__main__":
    run_tests()
