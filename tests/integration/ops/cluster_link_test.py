#!/usr/bin/env python3
"""gomsgctl link: standby clusters, switchover, promotion and rejoin."""

import random
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import LANES, Churn, Load, Redis, amqp, brokers, drain
from kafka_txn import Consumer
from linked_clusters import Region, await_key, publish, regions
from node import UNREACHABLE, eventually
from runner import LONG, run_tests, test
from wire import AmqpClosed, RespError, batch

POLICY_VIOLATION = 44


def error_of(function, *args):
    try:
        function(*args)
    except (RespError, AmqpClosed) as e:
        return str(e)
    raise AssertionError(f"{args} was accepted")


def check_refuses_writes(region):
    for node in region.members:
        assert error_of(node.resp().call, "SET", "k", "v").startswith("READONLY")
        assert node.kafka().produce("lanes", 0, batch([b"no"]))[0] == POLICY_VIOLATION
        assert "standby" in error_of(amqp, node)
    assert "standby" in error_of(region.gomsg, "vhost", "add", "no")


@test("slow", "faults")
def a_switchover_loses_nothing_and_reverses_the_link():
    with regions(3, 2) as (a, b):
        with Load(a.members, pause=0.02) as load:
            load.mark()
            b.link("create", a.address)
            b.catch_up()
            load.mark()
        mark = [client.done for client in load.clients]
        b.catch_up()
        check_refuses_writes(b)
        eventually(lambda: int(Redis(b.members).call("GET", "key:0")) == mark[0])
        eventually(lambda: brokers(b.members).offset("readers", "lanes") == (0, mark[1]), retry=UNREACHABLE)
        for i in range(LANES):
            expected = Consumer("lanes", i).read_all(brokers(a.members))
            assert expected
            eventually(
                lambda i=i, expected=expected: Consumer("lanes", i).read(brokers(b.members)) == expected,
            )
        eventually(lambda: a.status()["state"] == "following")
        assert "switchover" in b.link("promote", code=1)
        bodies = [b"%d" % i for i in range(18)]
        publish(a, "both", bodies[:6])
        assert b.link("switchover")["lossless"]
        check_refuses_writes(a)
        load.check(b.members, mark)
        publish(b, "both", bodies[6:12])
        a.catch_up()
        a.link("switchover")
        publish(a, "both", bodies[12:])
        assert sorted(drain(amqp(a.members[0]), "both"), key=int) == bodies
        assert drain(amqp(a.members[0]), "last") == []
        b.catch_up()
        a.members[0].pause()  # the address that the standby was given
        try:
            b.catch_up()
            assert "reachable" in b.link("promote", code=1)
        finally:
            a.members[0].resume()


@test("slow")
def a_switchover_keeps_the_redis_parameters():
    def parameters(node):
        names = "notify-keyspace-events", "busy-reply-threshold", "timeout"
        return [node.resp().call("CONFIG", "GET", name)[1] for name in names]

    primary = {"resp.mode": "primary"}
    with regions(2, 2, primary, primary) as (a, b):
        Redis(a.members).call("CONFIG", "SET", "notify-keyspace-events", "xE", "busy-reply-threshold", 1234)
        Redis(b.members).call("CONFIG", "SET", "timeout", 900)
        b.link("create", a.address)
        b.catch_up()
        assert b.link("switchover")["lossless"]
        for node in a.members + b.members:
            eventually(lambda node=node: parameters(node) == [b"xE", b"1234", b"0"])


@test("slow", "faults")
def a_promotion_is_consistent_and_the_old_source_rejoins():
    with regions(3, 3) as (a, b):
        b.link("create", a.address)
        with Load(a.members, pause=0.02) as load:
            b.catch_up()
            for victim in b.members[2], a.members[2]:
                load.mark()
                victim.kill()
                load.mark()
                b.catch_up()
                victim.start()
                victim.cluster.wait_healthy(60)
            mark = load.mark()
            b.catch_up()
            load.mark()
            assert not load.errors
            promoted = b.link("promote", "--force")
            assert promoted["consistent"] and not promoted["lossless"] and promoted["age_ms"] > 0
            assert a.status()["role"] == "demoted"
            check_refuses_writes(a)
            a.link("promote", "--force")
            load.stop.set()
            for thread in load.threads:
                thread.join()
            load.errors.clear()  # the source has refused the clients
        for client, done in zip(load.clients, mark, strict=True):
            if not isinstance(client, Churn):  # definitions may be newer than the recovery point
                client.check(b.members, done)
        eventually(lambda: a.status()["state"] == b.status()["state"] == "diverged")
        Redis(a.members).call("SET", "only-a", 1)
        Redis(b.members).call("SET", "only-b", 1)
        lanes = [Consumer("lanes", i).read_all(brokers(b.members)) for i in range(LANES)]
        assert "former source" in b.link("rejoin", code=1)
        assert {"lanes", "first"} <= {row.get("name") for row in a.link("rejoin")}
        assert a.status()["role"] == "source"
        a.link("rejoin", "--discard")
        a.catch_up()
        b.kill()
        a.restart()
        assert a.link("promote")["consistent"]
        assert [Redis(a.members).call("GET", key) for key in ("only-a", "only-b")] == [None, b"1"]
        assert [Consumer("lanes", i).read_all(brokers(a.members)) for i in range(LANES)] == lanes


@test("slow", "faults")
def a_late_standby_gets_snapshots_checkpoints_and_large_batches():
    with regions(1, 2, {"resp.mode": "primary", "kv.snapshot_log_bytes": "1MiB"}) as (a, b):
        redis, large = Redis(a.members), random.randbytes(5 << 20)
        for i in range(100):
            redis.call("SET", f"k{i % 5}", b"%-50000d" % i)
        a.gomsg("snapshot")
        publish(a, "q", [bytes(100000)] * 200)
        assert list(Path(a.members[0].data).glob(f"p-*/queue/*/{0:020}.log"))
        drain(amqp(a.members[0]), "q")
        # A checkpoint from before the messages were settled trims nothing.
        eventually(lambda: not list(Path(a.members[0].data).glob(f"p-*/queue/*/{0:020}.log")))
        assert a.gomsg("partitions")[0]["log_start"] > 0
        publish(a, "q", [b"kept"])
        redis.call("SET", "large", large)
        b.link("create", a.address)
        b.catch_up()
        for kind in 0, 1:
            assert f"kind={kind}" in a.members[0].log(), f"no log of kind {kind} was trimmed"
        await_key(b, "large", large)
        assert [int(node.resp().call("GET", "k4")) for node in b.members] == [99, 99]
        a.kill()
        assert b.link("promote")["consistent"]
        assert drain(amqp(b.members[0]), "q") == [b"kept"]


@test("long-form", "faults")
def an_idle_backlog_is_counted_on_the_standby():
    def check_count(region):
        eventually(lambda: region.gomsg("queues")[0]["ready"] == 60, retry=UNREACHABLE)

    with regions(1, 1) as (a, b):
        publish(a, "q", [bytes(100000)] * 60)  # more than one count replays
        b.link("create", a.address)
        b.catch_up()
        check_count(b)
        if LONG:
            time.sleep(65)  # ordinary followers now drop their replayed state
            check_count(b)
        b.link("switchover")
        check_count(a)
        a.catch_up()
        b.kill()
        a.restart()
        check_count(a)


@test("slow", "faults")
def create_checks_its_peer_and_discards_only_on_request():
    with regions(1, 1) as (a, b), Region(1, {"cluster.link_secret": "x" * 32}) as stranger:
        stranger.start().wait_healthy(60)
        assert "cluster.link_secret" in stranger.link("create", a.address, code=1)
        assert "itself" in b.link("create", b.address, code=1)
        assert "HOST:PORT" in b.link("create", "nowhere", code=1)
        for region, value in (a, b"a"), (b, b"b"):
            region.gomsg("topics", "create", "same")  # with the same id in both
            assert brokers(region.members).insist("same", lambda k, v=value: k.produce("same", 0, batch([v]))) == (0, 0)
            Redis(region.members).call("SET", b"{k}" + value, 1)
        assert "--discard" in b.link("create", a.address, code=1)
        b.link("create", a.address, "--discard")
        b.catch_up()
        a.link("delete")
        eventually(lambda: "deleted" in b.status().get("problem", ""))
        b.restart()
        assert b.link("promote")["consistent"]
        eventually(lambda: "link delete" in b.status().get("problem", ""))
        assert Redis(b.members).call("KEYS", "*") == [b"{k}a"]
        assert Consumer("same", 0).read(brokers(b.members)) == ["a"]


if __name__ == "__main__":
    run_tests()
