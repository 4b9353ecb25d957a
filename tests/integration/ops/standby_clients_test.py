#!/usr/bin/env python3
"""What clients and operators see on a standby cluster."""

import contextlib
import os
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import kafka_share
from backup_load import USER, Redis, amqp, brokers, drain
from backups import ctl
from kafka_flexible import describe_group, list_groups
from kafka_groups import Consumer, commit
from kafka_txn import Producer, ask
from linked_clusters import await_key, regions
from management import Api
from node import eventually
from runner import run_tests, test
from wire import RespError, batch

CLUSTER_AUTHORIZATION_FAILED, POLICY_VIOLATION = 31, 44
KEYS = [b"k%d" % i for i in range(8)]


def error_of(connection, *command):
    try:
        connection.call(*command)
    except RespError as e:
        return str(e)
    raise AssertionError(f"{command} was accepted")


def run(region, words, code=0):
    return ctl("-d", region.members[0].data, "-u", USER, *words.split(), code=code)


def http(region, *request):
    node = region.members[0]
    return Api(node.ports["http"], USER, USER, node.host).ask(*request)


def publish(region, count, body):
    c = amqp(region.members[0])
    c.declare("q")
    c.confirm_select()
    for _ in range(count):
        c.publish("q", body)
        assert c.confirmed()[0]
    return c


def fill(source):
    k, redis = source.members[0].kafka(), Redis(source.members)
    for key in KEYS:
        redis.call("SET", key, "v")
    run(source, "topic create t")
    run(source, "topic create events --redis-stream")
    redis.call("XADD", "events", "*", "a", "b")
    assert k.produce("t", 0, batch([b"x"] * 10))[0] == 0
    assert commit(k, "g") == 0
    assert kafka_share.alter(k, "shared", "t", {0: 4}) == 0
    assert Producer(brokers(source.members), "txn").init() == 0
    publish(source, 5, b"x").close()


@test
def redis_reads_cover_all_partitions(_, standby):
    clients = [node.resp() for node in standby.members]
    assert sorted(key for c in clients for key in c.call("KEYS", "k*")) == KEYS
    for c in clients:
        assert c.call("EVAL", "return redis.call('dbsize')", 0) == c.call("DBSIZE")
        assert c.pipeline([["MULTI"], ["DBSIZE"], ["EXEC"]])[-1] == [c.call("DBSIZE")]
        assert error_of(c, "EVAL", "return redis.call('flushall')", 0).startswith("READONLY")


@test
def watch_fails_only_after_a_change(source, standby):
    transaction = [["MULTI"], ["GET", "k0"], ["EXEC"]]
    clients = [node.resp() for node in standby.members]
    for c in clients:
        eventually(lambda c=c: c.call("GET", "k0") == b"v")
        c.call("WATCH", "k0")
        assert c.pipeline(transaction)[-1] == [b"v"]
        c.call("WATCH", "k0")
    Redis(source.members).call("SET", "k0", "new")
    for c in clients:
        eventually(lambda c=c: c.call("GET", "k0") == b"new")
        assert c.pipeline(transaction)[-1] is None


@test
def redis_refusals_name_the_standby(_, standby):
    c = standby.members[0].resp()
    for command in "CONFIG SET maxmemory-policy allkeys-lru", "XRANGE events - +", "SYNC":
        assert "standby" in error_of(c, *command.split()), command
    assert c.call("XREAD", "BLOCK", 1, "STREAMS", "s", "$") is None
    assert c.call("CONFIG", "GET", "maxmemory-policy")[1] == b"noeviction"
    run(standby, "config set log.fsync interval")


@test
def kafka_describes_current_groups_and_transactions(source, standby):
    clients, cluster = [node.kafka() for node in standby.members], brokers(standby.members)

    def groups():
        return sorted(group for k in clients for group in list_groups(k))

    def members():
        return list(cluster.insist("live", lambda k: describe_group(k, "live"))[2])

    assert groups() == ["g", "shared"]
    member = Consumer(source.members[0].kafka(), "m", "live")
    eventually(lambda: members() == ["m"])
    assert groups() == ["g", "live", "shared"]
    member.leave()
    eventually(lambda: members() == [])
    eventually(lambda: {("t", 0): (4, 6)} in [kafka_share.offsets(k, "shared") for k in clients])
    assert cluster.describe("txn")[:3] == [0, "txn", "Empty"]
    assert [t[0] for k in clients for t in ask(k, 66, 0, "{s}{q}", ([], []), "ih{s}[sqs]")[3]] == ["txn"]


@test
def the_last_stable_offset_advances_without_a_fetch(source, standby):
    producer, cluster = Producer(brokers(source.members), "txn"), brokers(standby.members)
    assert cluster.latest("t", 0, True) == 10
    assert producer.init() == producer.send("t", 0, "x") == producer.end(True) == 0
    eventually(lambda: cluster.latest("t", 0, True) == 12)


@test
def kafka_refusals_are_final(_, standby):
    k = standby.members[0].kafka()
    for name in None, "txn":
        assert Producer(brokers(standby.members), name).init() == CLUSTER_AUTHORIZATION_FAILED
    assert commit(k, "g") == POLICY_VIOLATION
    describe_producers = 61, 0, "[s{i}]", [[("t", [0])]], "i[s[ihs[qiiqiq]]]"
    assert POLICY_VIOLATION in [ask(node.kafka(), *describe_producers)[1][0][1][0][1] for node in standby.members]
    assert ask(k, 3, 1, "{s}", [["new"]], "[isis]i[hsb[h]]")[2][0][0] == POLICY_VIOLATION
    ((_, code, message),) = ask(k, 19, 2, "[sih[i][s]]ib", ([("new", 1, -1, [], [])], 5000, 0), "i[shs]")[1]
    assert code == POLICY_VIOLATION and "standby" in message


@test
def administrative_changes_are_refused(_, standby):
    backup = f"backup {standby.members[0].data}-backup"
    for words in "queue purge q", "queue delete q", "group delete g", "group reset g earliest", backup:
        message = run(standby, words, code=1)
        assert "standby" in message and "trying again" not in message, message
    for request in [
        ("DELETE", "/queues/%2f/q/contents"),
        ("POST", "/queues/%2f/q/get", {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}),
        ("POST", "/console/topics/t/messages", {"value": "x", "partition": 0}),
    ]:
        status, answer = http(standby, *request)
        assert status >= 400 and "standby" in answer["reason"], (request, answer)


@test
def reports_match_the_source(source, standby):
    def matches(words, field):
        expected, found = ([row[field] for row in run(region, words)] for region in (source, standby))
        assert found == expected and all(found), (words, found, expected)
        return True

    for column in ("topic list", "records"), ("group lag g", "lag"), ("queue list", "ready"):
        eventually(lambda column=column: matches(*column))
    assert run(standby, "queue list")[0]["bytes"] > 0
    run(standby, "check lag g 5")
    assert not [row for row in run(standby, "why") if "leader" in row["finding"] or "no consumer" in row["finding"]]
    for region, role in (source, "source"), (standby, "standby"):
        rows = [row["finding"] for row in region.gomsg("doctor") if row["check"] == "link"]  # a lag adds others
        assert [role in row for row in rows if row.startswith("this cluster is the")] == [True], rows
    for path in "/aliveness-test/%2f", "/console/key?name=k1", "/console/topics/t/messages?partition=0&offset=0":
        assert http(standby, "GET", path)[0] == 200, path


@test
def queue_counts_follow_acknowledgements(source, standby):
    c = publish(source, 45, bytes(120_000))  # more than one count replays
    c.get("q", no_ack=True)
    eventually(lambda: http(standby, "GET", "/queues/%2f/q")[1].get("messages") == 49, 60)
    c.close()


@test
def a_switchover_exchanges_the_behaviour(source, standby):
    standby.link("throttle", "64KiB/s")  # for the next test
    standby.link("switchover")
    source.catch_up()
    reports_match_the_source(standby, source)
    redis_reads_cover_all_partitions(standby, source)
    assert len(drain(amqp(standby.members[0]), "q")) == 49
    run(standby, "group delete g")
    assert not any("changes discarded" in node.log() for node in source.members + standby.members)


@test
def redis_reads_are_refused_during_the_first_copy(source, standby):
    source.link("promote", "--force")
    publish(source, 100, os.urandom(120_000)).close()
    standby.link("rejoin", "--discard")
    c = standby.members[0].resp()
    for command in ["GET", "k1"], ["DBSIZE"], ["EVAL", "return 1", 0]:
        assert error_of(c, *command).startswith("LOADING")
    assert c.call("PING") == b"PONG"


@contextlib.contextmanager
def linked_regions():
    with regions(1, 2) as (source, standby):
        fill(source)
        standby.link("create", source.address)
        standby.catch_up()
        for key in KEYS:
            await_key(standby, key, b"v")
        yield source, standby


if __name__ == "__main__":
    run_tests(linked_regions)
