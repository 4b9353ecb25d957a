"""Captured changes come once and in order through handovers, kills, pauses and cuts, and a snapshot
goes on where the former leader was."""

import collections
import itertools
import random
import site
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, formed, healthy, node_id
from amqp_methods import bind, count, exchange, table
from cdc_mirror import Mirror
from load_kafka import KafkaCluster
from load_resp import OK, RespCluster, slot_of
from node import PATIENCE, UNREACHABLE, eventually
from runner import LONG, run_tests, test

OLD = 1000


class Counter(threading.Thread):
    """Counts a key up; what was answered is in `answers`."""

    def __init__(self, cluster, key):
        super().__init__(daemon=True)
        self.client = RespCluster([(n.host, n.ports["resp"]) for n in cluster.living()], PATIENCE)
        self.key, self.answers, self.stop = key, [], threading.Event()
        self.start()

    def run(self):
        while not self.stop.wait(0.002):
            outcome, answer = self.client.call(self.key, "INCR", self.key)
            self.answers += [answer] * (outcome == OK)

    def go_on(self):
        n = len(self.answers)
        eventually(lambda: len(self.answers) > n + 10)

    def value(self):
        outcome, answer = self.client.call(self.key, "GET", self.key)
        assert outcome == OK, answer
        return int(answer)


def read(cluster, *mirrors):
    client = KafkaCluster([(n.host, n.ports["kafka"]) for n in cluster.living()], 10 * PATIENCE, random)
    for m in mirrors:
        leaders = client.refresh(m.topic)
        assert len(leaders) == len(m.offsets)
        m.poll(lambda index, leaders=leaders: client.connection(leaders[index]))
    client.close()
    return True


@test("long-form", "faults")
def nothing_is_lost_or_repeated():
    with formed(loopback=None if LONG else True, kv_ack="quorum", kv_outbox_max_bytes="256KiB") as cluster:
        nodes = cluster.living()
        ids = {n: node_id(cluster, n) for n in nodes}
        partition = slot_of("{a}") * len(nodes[0].ctl("cluster", "partitions")) // 16384

        def replaced(node, via):
            eventually(
                lambda: all(p["leader"] != ids[node] for p in via.ctl("cluster", "partitions")), retry=UNREACHABLE
            )

        def hand_over(node, via):
            eventually(
                lambda: via.ctl("cluster", "transfer-leader", partition, ids[via]) is not None, retry=UNREACHABLE
            )
            eventually(lambda: via.ctl("cluster", "partitions")[partition]["leader"] != ids[node], retry=UNREACHABLE)

        def kill(node, via):
            node.kill()
            replaced(node, via)
            node.start()
            node.wait_ready()

        def pause(node, via):
            node.pause()
            replaced(node, via)
            node.resume()

        def cut(node, via):
            cluster.net.split([node.index], [n.index for n in nodes if n is not node])
            replaced(node, via)
            cluster.net.heal()

        # A queue that takes no more holds the snapshot up in the midst of its one partition.
        c = amqp(nodes[0])
        exchange(c, "brake", "topic")
        c.declare("brake", arguments=table(x_max_length=1, x_overflow="reject-publish"))
        bind(c, "brake", "brake", "#")
        pairs = [x for i in range(OLD) for x in (f"old:{{a}}{i}", i)]
        cluster.leader_of_slot(slot_of("{a}")).resp(20).call("MSET", *pairs)
        nodes[0].ctl("cdc", "enable", "--match", "old:*", "--topic", "old", "--exchange", "brake")
        nodes[1].ctl("cdc", "enable", "--match", "n:*", "--topic", "n", "--before", "--no-snapshot")
        old, live = Mirror("old", 4), Mirror("n", 4)
        eventually(
            lambda: count(c, "brake") and read(cluster, old) and old.changes, retry=(AssertionError, UNREACHABLE)
        )

        counters = [Counter(cluster, key) for key in ("n:{a}", "n:b", "n:c")]
        faults = [hand_over, kill] + [pause] * LONG + [cut] * (not cluster.loopback)
        for fault in itertools.chain(*[faults] * (5 if LONG else 1)):
            for counter in counters:
                counter.go_on()
            node = eventually(lambda: cluster.leader_of_slot(slot_of("{a}")), retry=UNREACHABLE)
            fault(node, next(n for n in nodes if n is not node))
            eventually(lambda: healthy(cluster), retry=UNREACHABLE)
        for counter in counters:
            counter.go_on()
            counter.stop.set()
            counter.join()
        assert eventually(lambda: read(cluster, old), retry=(AssertionError, UNREACHABLE)) and len(old.changes) < OLD
        c = amqp(nodes[0])
        c.method(1, 50, 40, b"\0\0\5brake\0")
        c.expect(50, 41)

        def through(node):
            return all(x["state"] == "live" for x in node.ctl("cdc", "list")) and not node.ctl("outbox")

        eventually(lambda: all(map(through, nodes)), 60)
        # Leaderships go back to who has returned, and no node lists the outbox of a partition on its way.
        lasts = [eventually(counter.value, retry=AssertionError) for counter in counters]
        eventually(
            lambda: read(cluster, old, live) and len(old.changes) >= OLD and len(live.changes) >= sum(lasts),
            retry=(AssertionError, UNREACHABLE),
        )
        assert sorted(int(x["after"]["value"]) for x in old.changes) == list(range(OLD))
        told = collections.defaultdict(list)
        for change in live.changes:
            told[change["after"]["key"]].append(int(change["after"]["value"]))
        for counter, last in zip(counters, lasts, strict=True):
            assert told[counter.key] == list(range(1, last + 1)) and last >= counter.answers[-1]


if __name__ == "__main__":
    run_tests()
