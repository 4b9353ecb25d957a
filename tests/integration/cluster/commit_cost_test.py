#!/usr/bin/env python3
"""The fsyncs, messages and wakeups of sequential writes at the default ack level."""

import signal
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy, node_id, partitions
from node import Node, eventually
from runner import run_tests, test
from thread_wakeups import wakeups
from wire import Resp

WRITES, BATCH_SECONDS = 100, 0.01


def write(client):
    for i in range(WRITES):
        assert client.call("SET", "k", i) == b"OK"


def total(nodes, metric):
    return sum(node.metric(metric) for node in nodes)


def per_write(client, count, per_batch):
    """Without what the timer of the batches causes, which depends on the duration."""
    start, before = time.monotonic(), count()
    write(client)
    return (count() - before - per_batch * (time.monotonic() - start) / BATCH_SECONDS) / WRITES


def leader_first(cluster):
    healthy(cluster)
    cluster.learn()
    leader = partitions(cluster.members[0])[0]["leader"]
    return sorted(cluster.members, key=lambda member: node_id(member) != leader)


@test("slow", "default-acks")
def one_follower_fsyncs_and_reports_each_write_once():
    with Cluster(3, "--cluster.total_partitions=1") as cluster:
        leader, *followers = leader_first(cluster)
        client = leader.resp()
        eventually(lambda: per_write(client, lambda: total(followers, "gomsg_log_sync_rounds_total"), 1) < 1.5, 60)
        eventually(lambda: per_write(client, lambda: total(followers, "gomsg_bus_sent_messages_total"), 3) < 1.5, 60)


def messages_per_write(leader, follower, before_each_run):
    before_each_run()
    return per_write(leader.resp(), lambda: follower.metric("gomsg_bus_sent_messages_total"), 0)


@test("slow", "default-acks")
def beside_weaker_writes_a_report_does_not_wait_for_the_fsync():
    with Cluster(2, "--cluster.total_partitions=1") as cluster:
        leader, follower = leader_first(cluster)

        def write_at_level_quorum():
            Resp(leader.control).call("GOMSG", "config", "set", "kv.ack", "quorum")
            write(leader.resp())
            Resp(leader.control).call("GOMSG", "config", "set", "kv.ack", "auto")

        eventually(lambda: messages_per_write(leader, follower, write_at_level_quorum) >= 2, 20)


@test("slow", "default-acks")
def on_a_replica_with_readers_a_report_does_not_wait_for_the_fsync():
    with Cluster(2, "--cluster.total_partitions=1", "--resp.mode=primary") as cluster:
        leader, follower = leader_first(cluster)
        reader = follower.resp()
        # Beside its two reports, the follower sends a request after each new high watermark.
        eventually(lambda: messages_per_write(leader, follower, lambda: reader.call("GET", "k")) > 2.5, 20)


@test("slow", "default-acks", "faults")
def the_other_follower_takes_over_and_both_get_everything():
    options = "--cluster.total_partitions=1", "--cluster.failure_timeout=60s", "--cluster.replica_lag_max=60s"
    with Cluster(3, *options) as cluster:
        leader, *followers = leader_first(cluster)
        client = leader.resp()
        for paused in followers * 2:
            write(client)
            paused.signal(signal.SIGSTOP)
            try:
                write(client)
            finally:
                paused.signal(signal.SIGCONT)
        assert client.call("WAITAOF", 1, 2, 30000) == [1, 2]


@test("slow", "default-acks")
def the_end_of_an_fsync_wakes_no_worker():
    with Node("--node.threads=1").start() as node:
        client = node.resp()
        eventually(lambda: per_write(client, lambda: wakeups([node])["worker-0"], 0) < 1.3, 60)


if __name__ == "__main__":
    run_tests()
