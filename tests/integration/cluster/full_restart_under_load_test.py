#!/usr/bin/env python3
"""All nodes are killed or stopped under load that spans logs: outboxes, and with --long also confirms with
dead letters, and Kafka's transactions."""

import concurrent.futures
import contextlib
import itertools
import random
import signal
import site
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import count, into, publish
from kafka_cluster import KafkaCluster
from local_cluster import healthy
from node import UNREACHABLE, eventually
from outbox_load import Writers, values
from runner import LONG, run_tests, test
from txn_bank import ACCOUNTS, bank
from wire import Amqp, AmqpClosed, Kafka, Resp, RespError

ENDINGS = [signal.SIGKILL, signal.SIGTERM] * 4 if LONG else [signal.SIGKILL]
FEW = "--cluster.total_partitions=4"  # so that logs share them


def restart_all(c, go_on):
    for how in ENDINGS:
        healthy(c)
        go_on()
        for m in c.members if how == signal.SIGKILL else ():  # so that none takes over
            m.signal(signal.SIGSTOP)
        for m in c.members:
            m.signal(how)
        assert {m.wait() for m in c.members} == {0 if how == signal.SIGTERM else -how}
        c.form(random.sample(range(3), 3))
    healthy(c)
    go_on()


def amqp(c):
    return Amqp(random.choice(c.members).ports["amqp"])


@test("long-form", "faults")
def outboxes_stay_with_their_keys():
    """Level leader is promised only to nodes that start within seconds, which a busy machine may not do."""
    with KafkaCluster(3, FEW, "--kv.ack=" + ("leader" if LONG else "quorum")) as c:

        def connect(key):
            r = Resp(random.choice(c.members).ports["resp"])
            if isinstance(r.pipeline([("EXISTS", key)])[0], RespError):
                raise OSError("not its leader")
            return r

        def arrived():
            leaders = c.leaders("t").items()
            got = [v for index, node in leaders for v in values(Kafka(c.member(node).ports["kafka"]), "t", index)]
            assert min(len(got), count(amqp(c), "q")) >= total, (len(got), total)
            return got

        healthy(c)
        w = Writers(connect, Kafka(c.ports()[0]), amqp(c), 3)
        restart_all(c, w.go_on)
        w.stop()
        total = sum(map(len, w.lists().values()))
        assert w.check(eventually(arrived, retry=(AssertionError, UNREACHABLE)), amqp(c)), "an acknowledged one is lost"


@test("long", "faults")
def confirmed_messages_become_dead_letters_once_and_in_order():
    with KafkaCluster(3, FEW) as c, concurrent.futures.ThreadPoolExecutor(1) as pool:
        stop, numbers, confirmed = threading.Event(), itertools.count(), []

        def write():
            while not stop.wait(0.02):
                with contextlib.suppress(OSError, EOFError, AmqpClosed):
                    client = amqp(c)
                    while not stop.wait(0.001):
                        some = list(itertools.islice(numbers, 4))
                        if publish(client, some, key="first") == 0:
                            confirmed.extend(some)

        def go_on():
            goal = len(confirmed) + 200
            eventually(lambda: len(confirmed) >= goal or writer.done())

        healthy(c)
        amqp(c).declare("end")
        amqp(c).declare("first", arguments=into("end", x_message_ttl=10))
        writer = pool.submit(write)
        try:
            restart_all(c, go_on)
        finally:
            stop.set()
        writer.result()
        reader, got = amqp(c), []
        reader.consume("end")
        while confirmed[-1] not in got[-1:]:
            tag, _, body = reader.delivery()
            got.append(int(body))
            reader.ack(tag)
        assert got == sorted(set(got)), "doubled or out of order"
        assert set(confirmed) <= set(got), "lost"


@test("long", "faults")
def transfers_are_whole_and_once():
    with KafkaCluster(3, FEW) as c:
        c.create("bank", ACCOUNTS)
        bank(c.ports(), lambda _, go_on: restart_all(c, go_on))


if __name__ == "__main__":
    run_tests()
