"""Publishes that come in a burst share a sync round, and no confirm waits for a round that nobody asks for."""

import select
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node
from node_stats_readers import rounds
from runner import run_tests, test
from wire import Amqp


def quiet_node(coalesce="10ms"):
    """It syncs only when it is asked to, and its naps are long enough for this client."""
    return Node("--node.threads=1", "--log.fsync_interval=1h", f"--amqp.coalesce={coalesce}")


class Publisher(Amqp):
    def __init__(self, node):
        super().__init__(node.ports["amqp"])
        self.declare("q")
        self.confirm_select()
        self.sent = 0

    def some(self, count):
        self.send(self.publish_bytes("q", b"x") * count)
        self.sent += count

    def wait_for_all(self):
        while int.from_bytes(self.expect(60, 80)[:8], "big") != self.sent:
            pass


@test
def a_burst_takes_one_round():
    with quiet_node() as node:
        c, taken = Publisher(node.start()), []
        while taken[-3:] != [1, 1, 1]:  # a stall of this client ends a burst early
            assert len(taken) < 100, taken
            c.some(100)  # sets the usual length; a fast disk confirms each five before the next arrive
            c.wait_for_all()
            before = rounds(node)
            for _ in range(20):
                c.some(5)
                time.sleep(0.003)
            c.wait_for_all()
            taken.append(rounds(node) - before)


@test
def a_burst_of_the_usual_length_waits_for_no_lull():
    """Another client never rests, so the lull would come after twenty naps."""
    with quiet_node() as node:
        c, other, early = Publisher(node.start()), Amqp(node.ports["amqp"]), []
        while early[-5:] != [True] * 5:  # a slow disk makes one late, a stall of this client one early
            assert len(early) < 100, early
            c.some(100)
            turns = 0
            while not select.select([c.sock], [], [], 0.004)[0]:
                other.send(other.publish_bytes("nowhere", b"x") * 4)
                turns += 1
            c.wait_for_all()
            early.append(turns < 30)


@test
def bursts_of_any_length_are_confirmed():
    for coalesce in ("0", "100us", "10ms"):
        with quiet_node(coalesce) as node:
            c = Publisher(node.start())
            for count in (100, 100, 99, 101, 1, 1, 16, 15, 5000, 2):
                c.some(count)
                c.wait_for_all()


@test
def a_publisher_that_never_rests_is_confirmed_meanwhile():
    with quiet_node() as node:
        c = Publisher(node.start())
        while not select.select([c.sock], [], [], 0.004)[0]:
            assert c.sent < 50000
            c.some(17)
        c.wait_for_all()


@test
def a_consumer_gets_the_burst_of_a_publisher_that_left():
    """Its first delivery waits for a reservation, whose sync round is the burst's."""
    with quiet_node() as node:
        leaves, consumer = Publisher(node.start()), Amqp(node.ports["amqp"])
        consumer.consume("q")
        leaves.some(20)
        leaves.sock.close()
        for _ in range(20):
            consumer.expect(60, 60)


@test
def a_publisher_that_leaves_amid_its_burst_holds_no_other_up():
    with quiet_node() as node:
        stays = Publisher(node.start())
        for count in range(20, 30):
            leaves = Publisher(node)
            leaves.some(count)
            stays.some(count)
            leaves.sock.close()
            stays.wait_for_all()


@test
def each_of_equal_messages_is_returned():
    with quiet_node() as node:
        c = Publisher(node.start())
        c.send(c.publish_bytes("nowhere", b"x").replace(b"nowhere\0", b"nowhere\1") * 5)  # mandatory
        for _ in range(5):
            c.expect(60, 50)


if __name__ == "__main__":
    run_tests()
