#!/usr/bin/env python3
"""Runs the commands of docs/operate/standby.md on two three-node clusters in network namespaces, with a
round trip of 80 ms between them and writers on all protocols. Every acknowledged write is accounted for."""

import contextlib
import itertools
import re
import site
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
import netns
from backup_load import Redis, amqp, brokers
from backups import ctl
from kafka_txn import Consumer
from linked_clusters import Region
from network_delay import Lag
from node import eventually
from rig import need
from runner import TOP, run_tests, test
from wire import AmqpClosed, RespError, batch

RUNBOOK = TOP / "docs/operate/standby.md"
EAST, WEST = (1, 2, 3), (4, 5, 6)
FAILURES = (OSError, EOFError, RespError, AmqpClosed, AssertionError)


class Half:
    """Three namespaces of a network, numbered from 1."""

    loopback = False

    def __init__(self, net, indexes):
        self.address = lambda i: net.address(indexes[i - 1])
        self.inside = lambda i: net.inside(indexes[i - 1])
        self.close = lambda: None


class Writer(threading.Thread):
    """Writes ascending numbers through the first node that accepts them."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.nodes, self.acknowledged, self.stop = nodes, {}, threading.Event()

    def run(self):
        numbers = itertools.count()
        for attempt in itertools.count():
            nodes = self.nodes
            with contextlib.suppress(*FAILURES):
                c = self.connect(nodes[attempt % len(nodes)])
                while not self.stop.wait(0.01) and self.write(c, b"%d" % (number := next(numbers))):
                    self.acknowledged[number] = time.time() * 1000
            if self.stop.wait(0.02):
                return


class Keys(Writer):
    def connect(self, node):
        return node.resp()

    def write(self, c, value):
        return c.call("RPUSH", "numbers", value)

    def read(self, region):
        return Redis(region.members).call("LRANGE", "numbers", 0, -1)


class Records(Writer):
    def connect(self, node):
        return node.kafka()

    def write(self, c, value):
        return c.produce("numbers", 0, batch([value]), acks=-1)[0] == 0

    def read(self, region):
        return Consumer("numbers", 0).read_all(brokers(region.members))


class Messages(Writer):
    def connect(self, node):
        c = amqp(node)
        c.declare("numbers")
        c.confirm_select()
        return c

    def write(self, c, value):
        c.publish("numbers", value)
        return c.confirmed()[0]

    def read(self, region):
        c = amqp(region.members[0])
        count = c.declare("numbers", passive=True)[1]
        c.consume("numbers", no_ack=False)
        bodies = [c.delivery()[2] for _ in range(count)]
        c.close()
        return bodies


class Drill:
    def __init__(self, net, east, west):
        self.net, self.east, self.west = net, east, west
        self.commands = re.findall(r"^    (east|west)\$ gomsgctl (.+)$", RUNBOOK.read_text(), re.MULTILINE)
        self.writers = [kind(east.members) for kind in (Keys, Records, Messages)]

    def next_command(self, action, index=0):
        where, command = self.commands.pop(index)
        assert command.split()[1] == action, command
        words = command.replace("east-1:9001", self.east.address).split()
        return ctl("-d", getattr(self, where).living()[0].data, *words)

    def await_writes(self):
        goals = [len(w.acknowledged) + 20 for w in self.writers]
        eventually(lambda: all(len(w.acknowledged) > n for w, n in zip(self.writers, goals, strict=True)), 60)

    def follow_through_faults(self):
        self.next_command("create")
        self.west.catch_up()
        for w in self.writers:
            w.nodes = self.east.members + self.west.members
        assert self.next_command("list")[0]["role"] == "standby"
        self.next_command("throttle")
        self.net.split(EAST, WEST)
        eventually(lambda: self.west.status()["state"] == "interrupted", 60)
        self.await_writes()
        self.net.heal()
        for region in self.east, self.west:
            self.west.catch_up()
            region.members[0].kill()
            self.await_writes()
            self.west.catch_up()
            region.start(1).wait_healthy()

    def run_drill(self):
        """The page describes it last, when the link is gone."""
        for w in self.writers:
            w.nodes = self.east.members
        self.await_writes()
        self.next_command("release", -3)
        self.west.catch_up()
        assert self.next_command("drill", -2)["consistent"]
        Redis(self.west.members).call("DEL", "numbers")
        self.await_writes()
        self.next_command("rejoin", -1)
        self.west.catch_up()
        for w in self.writers:
            w.nodes = self.east.members + self.west.members

    def switch_over_and_back(self):
        for standby in self.west, self.east:
            standby.catch_up()
            assert self.next_command("switchover")["lossless"]
            self.await_writes()

    def lose_the_source(self):
        """Returns the time of the recovery point."""
        self.west.catch_up()
        lags = [time.sleep(0.1) or self.west.status()["lag_us"] / 1e6 for _ in range(30)]
        print(f"lag: median {sorted(lags)[15]:.2f} s, maximum {max(lags):.2f} s")
        self.net.split(EAST, WEST)
        self.await_writes()
        self.east.kill()
        promoted = self.next_command("promote")
        assert promoted["consistent"]
        self.await_writes()
        return promoted["recovery_point_ms"]

    def stop_writers(self):
        for w in self.writers:
            w.stop.set()
            w.join()

    def account_and_rejoin(self, point_ms):
        self.east.start().wait_healthy()
        self.net.heal()
        eventually(lambda: self.east.status()["role"] == "demoted", 60)
        self.next_command("promote")
        kept = [[int(v) for v in w.read(self.west)] for w in self.writers]
        for w, numbers in zip(self.writers, kept, strict=True):
            missing = set(w.acknowledged) - set(numbers)
            assert len(set(numbers)) == len(numbers)
            assert missing and all(w.acknowledged[n] >= point_ms for n in missing)
            assert missing <= {int(v) for v in w.read(self.east)}
        assert {row["kind"] for row in self.next_command("rejoin")} == {"keys and groups", "topic", "queue"}
        self.next_command("rejoin")
        self.east.catch_up()
        self.next_command("delete")
        self.next_command("promote")
        self.next_command("delete")
        assert [[int(v) for v in w.read(self.east)] for w in self.writers] == kept
        assert not self.commands


@test("slow", "faults")
def the_runbook_accounts_for_every_acknowledged_write():
    need("network namespaces", netns.probe())
    with contextlib.ExitStack() as stack:
        net = stack.enter_context(netns.Network(6))
        stack.enter_context(Lag(net, [*EAST, *WEST], regions=(EAST, WEST))).delay(0.04, 0.04)
        east, west = (stack.enter_context(Region(3, net=Half(net, part))).start() for part in (EAST, WEST))
        east.wait_formed()
        west.wait_healthy()
        east.gomsg("topics", "create", "numbers")
        drill = Drill(net, east, west)
        for w in drill.writers:
            w.start()
        stack.callback(drill.stop_writers)
        drill.await_writes()
        drill.follow_through_faults()
        drill.run_drill()
        drill.switch_over_and_back()
        point_ms = drill.lose_the_source()
        drill.stop_writers()
        drill.account_and_rejoin(point_ms)


if __name__ == "__main__":
    run_tests()
