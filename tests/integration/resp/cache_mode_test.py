#!/usr/bin/env python3
"""kv.persistence: none. Keys are replicated but not on disk; everything else stays durable."""

import contextlib
import os
import pathlib
import site
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import formed, node_id
from busy_script import WAIT, release, start_script, use_kafka
from kafka_txn import Brokers
from node import BUILD, UNREACHABLE, Node, eventually
from resp_commands import client
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, RespError

CACHE, FEW = "--kv.persistence=none", "--cluster.total_partitions=4"
VALUE = b"cached-value-" * 80
KEYS = [f"key{i}" for i in range(200)]


def on_disk(node):
    for folder, _, names in os.walk(node.data):
        for name in names:
            with contextlib.suppress(OSError):  # removed meanwhile, or the control socket
                if VALUE[:26] in pathlib.Path(folder, name).read_bytes():
                    return True
    return False


def info(node, field):
    return int(client(node).call("INFO", "persistence").split(field.encode() + b":")[1].split()[0])


def at_leaders(nodes, commands):
    """The replies; a command that is refused goes to the next node."""
    replies = {}

    def all_answered():
        for node in nodes:
            left = [i for i in range(len(commands)) if i not in replies]
            with contextlib.closing(client(node)) as c:
                answers = zip(left, c.pipeline([commands[i] for i in left]), strict=True)
                replies.update((i, a) for i, a in answers if not isinstance(a, RespError))
        return len(replies) == len(commands)

    eventually(all_answered, retry=UNREACHABLE)
    return [replies[i] for i in range(len(commands))]


def fill(nodes, value=VALUE):
    at_leaders(nodes, [("SET", key, value) for key in KEYS])


def values(nodes):
    return set(at_leaders(nodes, [("GET", key) for key in KEYS]))


def replicas_agree(cluster):
    def agree():
        states = [
            [(r["partition"], r["offset"], r["hash"]) for r in n.ctl("partitions", "hash")] for n in cluster.living()
        ]
        return len(states[0]) == 4 and all(state == states[0] for state in states)

    cluster.wait_healthy(60)
    eventually(agree, retry=UNREACHABLE)


def restart_all(cluster):
    for node in cluster.living():
        node.kill()
    cluster.start()
    replicas_agree(cluster)


@test
def a_node_logs_no_keys_and_says_so():
    with Node(CACHE, FEW) as n:
        c = client(n.start())
        size = info(n, "aof_current_size")
        fill([n])
        c.call("MSET", *[word for key in KEYS for word in (key, VALUE)])
        assert values([n]) == {VALUE} and not on_disk(n) and info(n, "aof_current_size") <= size
        assert info(n, "aof_enabled") == 0 and c.call("CONFIG", "GET", "appendonly")[1] == b"no"
        for reply in c.pipeline([("SAVE",), ("BGSAVE",), ("BGREWRITEAOF",), ("SHUTDOWN", "SAVE")]):
            assert "kv.persistence is none" in str(reply), reply
        assert "appendonly is disabled" in str(c.pipeline([("WAITAOF", 1, 0, 0)])[0])
        assert c.call("WAITAOF", 0, 0, 0) == [0, 0]
        n.stop()
        assert values([n.start()]) == {None}


@test
def offsets_and_the_outbox_survive_a_crash_and_a_backup():
    with Node(CACHE, FEW) as n, Node(FEW) as restored:
        assert Kafka(n.start().ports["kafka"]).create_topic("t", 1) == 0
        use_kafka(Brokers([n.ports["kafka"]]), "g")
        Amqp(n.ports["amqp"]).declare("q")
        for count in (100, 10, 1):  # intents are numbered by their offsets in the log
            sets = [("SET", key, VALUE) for key in KEYS[:count]]
            reply = client(n).pipeline([("MULTI",), *sets, ("GOMSG", "PUBLISH", "", "q", "m"), ("EXEC",)])[-1]
            assert len(reply) == count + 1
        ctl, folder = os.path.join(BUILD, "gomsgctl"), os.path.join(n.root, "backup")
        command = [ctl, "-s", "unix:" + n.control, "backup", folder]
        backup = subprocess.run(command, capture_output=True, text=True, check=True)
        assert "holds no Redis keys" in backup.stderr and not on_disk(n)
        subprocess.run([ctl, "restore", folder, restored.data], capture_output=True, check=True)
        n.kill()
        for node in (n, restored):
            assert values([node.start()]) == {None}
            assert Brokers([node.ports["kafka"]]).offset("g", "t") == (0, 7)
            consumer = Amqp(node.ports["amqp"])
            consumer.consume("q")
            assert [consumer.delivery()[-1] for _ in range(3)] == [b"m"] * 3


@test
def switching_keeps_the_keys_of_a_node():
    with Node(FEW) as n:
        fill([n.start()])
        client(n).pipeline([("RPUSH", "list", *KEYS), ("LPOP", "list"), ("EXPIRE", "list", 1000), ("SAVE",)])
        assert on_disk(n)
        n.stop()
        n.args.append(CACHE)
        assert values([n.start()]) == {VALUE}
        eventually(lambda: not on_disk(n))
        fill([n], b"newer")
        Resp(n.control).call("GOMSG", "config", "set", "kv.persistence", "log")
        eventually(lambda: info(n, "aof_enabled") == 1)
        client(n).call("LSET", "list", 0, "first")
        n.kill()
        n.args.remove(CACHE)
        assert values([n.start()]) == {b"newer"}
        assert client(n).call("LRANGE", "list", 0, 1) == [b"first", b"key2"] and client(n).call("TTL", "list") > 0


@test("slow", "faults")
def keys_survive_failovers_but_not_the_loss_of_all_nodes():
    with formed(kv_persistence="none", kv_ack="quorum", cluster_total_partitions=4) as cluster:
        nodes = cluster.living()
        assert nodes[0].kafka().create_topic("t", 1) == 0
        brokers = Brokers([(node.host, node.ports["kafka"]) for node in nodes])
        use_kafka(brokers, "g")
        fill(nodes)
        for node in nodes:
            node.kill()
            assert values(cluster.living()) == {VALUE}
            at_leaders(cluster.living(), [("SADD", "killed", node.name)])
            cluster.start(node.index)
            replicas_agree(cluster)
        assert values(nodes) == {VALUE} and at_leaders(nodes, [("SCARD", "killed")]) == [3]
        assert not any(map(on_disk, nodes))
        restart_all(cluster)
        assert values(nodes) == {None} and brokers.offset("g", "t") == (0, 7)


def restart_the_others_and_stall(cluster, survivor):
    others = [node for node in cluster.living() if node is not survivor]
    for node in cluster.living():
        node.pause()  # no majority remains that could remove the survivor from the ISR
    for node in others:
        node.kill()
    cluster.start(*[node.index for node in others])
    eventually(lambda: "the cached keys" in str(others[0].ctl("why", "writes", check=False)), retry=UNREACHABLE)


@test("slow", "faults", cases={"cluster": ("cluster", "leader"), "primary": ("primary", "quorum")})
def restarted_replicas_wait_for_the_keys_until_they_are_gone(mode, ack):
    options = {"resp_mode": mode, "kv_ack": ack, "cluster_replace_after": "1h"}
    with formed(kv_persistence="none", cluster_total_partitions=4, **options) as cluster:
        nodes = cluster.living()
        fill(nodes)
        replicas_agree(cluster)
        restart_the_others_and_stall(cluster, nodes[0])
        nodes[0].resume()
        replicas_agree(cluster)
        assert values(nodes) == {VALUE}
        restart_the_others_and_stall(cluster, nodes[1])
        nodes[1].kill()
        fill(cluster.living(), b"newer")


@test("slow", "faults")
def the_backlog_is_bounded_and_a_stalled_replica_resynchronises():
    with formed(kv_persistence="none", kv_ack="quorum", cluster_total_partitions=4) as cluster:
        stalled, *others = cluster.living()
        for node in others:
            node.ctl("config", "set", "node.memory_limit", "1GiB")
        stalled.pause()
        large = VALUE * 1000
        for _ in range(80):
            at_leaders(others, [("SET", "large", large)])
        fill(others)
        assert 0 < max(info(node, "cache_backlog_bytes") for node in others) <= 64 << 20
        stalled.resume()
        replicas_agree(cluster)
        assert "keys resynchronised" in stalled.log() and values(cluster.living()) == {VALUE}
        eventually(lambda: not any(info(node, "cache_backlog_bytes") for node in cluster.living()), retry=UNREACHABLE)


@test("slow", "faults")
def a_script_delays_no_resynchronisation_from_other_leaders():
    with formed(kv_persistence="none", resp_busy_reply_threshold="1h", resp_script_max_time="0") as cluster:
        idle, busy, restarted = cluster.living()
        fill(cluster.living())
        leader = node_id(cluster, idle)

        def in_sync_counts():
            rows = idle.ctl("cluster", "partitions")
            return {len(row["insync"].split(",")) for row in rows if row["leader"] == leader}

        runner = start_script(busy, ("EVAL", "redis.call('dbsize') " + WAIT, 0))
        restarted.kill()
        eventually(lambda: in_sync_counts() == {2}, retry=UNREACHABLE)
        cluster.start(restarted.index)
        eventually(lambda: in_sync_counts() == {3}, retry=UNREACHABLE)
        release(busy, runner)
        cluster.wait_healthy(60)


@test("slow", "faults")
def switching_keeps_the_keys_of_a_cluster():
    with formed(kv_ack="quorum", cluster_total_partitions=4) as cluster:
        nodes = cluster.living()
        fill(nodes)
        assert all(map(on_disk, nodes))
        nodes[0].ctl("config", "set", "kv.persistence", "none")
        eventually(lambda: not any(map(on_disk, nodes)), 90)
        assert values(nodes) == {VALUE}
        fill(nodes, b"newer")
        nodes[0].ctl("config", "set", "kv.persistence", "log")
        eventually(lambda: all(info(node, "aof_enabled") for node in nodes), retry=UNREACHABLE)
        restart_all(cluster)
        assert values(nodes) == {b"newer"}


if __name__ == "__main__":
    run_tests()
