#!/usr/bin/env python3
"""Kafka and AMQP clients are served during a Redis script, which stays atomic for everybody else."""

import base64
import contextlib
import json
import select
import site
import threading
import time
import urllib.request
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, formed, node_id, queue_led_by
from busy_script import STARTED, WAIT, release, send, start_script, use_kafka
from kafka_admin import delete_topic
from kafka_txn import Brokers
from node import Node, eventually
from resp_commands import client
from runner import run_tests, test
from wire import Amqp, Kafka, Resp, batch

NEVER_BUSY = ("--resp.busy_reply_threshold=1h", "--resp.script_max_time=0")
COUNT = "for i = 1, 20 do redis.call('incr', 'k' .. i) end "
KEYS = [f"k{i}" for i in range(1, 21)]


def is_waiting(connection):
    return not select.select([connection.sock], [], [], 0)[0]


def use_amqp(connection, queue):
    connection.declare(queue)
    connection.confirm_select()
    connection.publish(queue, b"message")
    connection.confirmed()
    connection.consume(queue)
    connection.ack(connection.delivery()[0])
    connection.sync()
    connection.close()


def use_both(node, name):
    kafka = Kafka(node.ports["kafka"])
    kafka.create_topic("t", 1)
    assert kafka.produce("t", 0, batch([b"record"]))[0] == 0
    use_kafka(Brokers([node.ports["kafka"]]), name)
    use_amqp(Amqp(node.ports["amqp"]), name)


@test
def scripts_functions_and_transactions_that_have_written():
    script = COUNT + WAIT + COUNT + "return 1"
    forms = [[("EVAL", script, 0)], [("FCALL", "f", 0)], [("MULTI",), ("EVAL", script, 0), ("EXEC",)]]
    for threads, partitions in ((1, 1), (2, 4)):
        with Node(f"--node.threads={threads}", f"--cluster.total_partitions={partitions}", *NEVER_BUSY) as n:
            library = f"#!lua name=l\nredis.register_function('f', function() {script} end)"
            client(n.start()).call("FUNCTION", "LOAD", library)
            for done, commands in enumerate(forms, 1):
                runner = start_script(n, *commands)
                readers = [send(client(n), ("MGET", *KEYS)) for _ in range(3)]
                use_both(n, f"g{done}")
                assert all(map(is_waiting, readers))
                assert release(n, runner, len(commands)) in (1, [1])
                for reader in readers:
                    assert reader.reply() == [b"%d" % (2 * done)] * len(KEYS)
                    reader.close()
            n.kill()
            assert client(n.start()).call("MGET", *KEYS) == [b"6"] * len(KEYS)


@test
def a_crash_keeps_the_offsets_and_nothing_of_the_script():
    with Node("--node.threads=2", "--cluster.total_partitions=1", *NEVER_BUSY) as n:
        c = client(n.start())
        c.call("SET", "k1", 5)
        runner = start_script(n, ("EVAL", COUNT + WAIT, 0))
        savers = [send(client(n), ("BGSAVE",)) for _ in range(3)]
        eventually(lambda: not all(map(is_waiting, savers)))
        use_both(n, "g")
        assert is_waiting(runner)
        n.kill()
        assert client(n.start()).call("MGET", "k1", "k2") == [b"5", None]
        assert Brokers([n.ports["kafka"]]).offset("g", "t") == (0, 7)


@test
def blocked_clients_and_captures_see_only_the_result():
    with Node("--node.threads=2", "--cluster.total_partitions=1", *NEVER_BUSY) as n:
        c = Resp(n.start().control)
        kafka = Kafka(n.ports["kafka"])
        assert kafka.create_topic("changes", 1) == 0
        c.call("GOMSG", "cdc", "enable", "--match", "k*", "--topic", "changes")
        blocked = send(client(n), ("BLPOP", "list", 0))
        eventually(lambda: b"blocked_clients:1" in c.call("INFO", "clients"))
        script = COUNT + "redis.call('rpush', 'list', 'early') " + WAIT + "redis.call('lset', 'list', 0, 'late')"
        runner = start_script(n, ("EVAL", script, 0))
        use_both(n, "g")
        assert is_waiting(blocked) and not kafka.read_all("changes", 0)
        release(n, runner)
        assert blocked.reply() == [b"list", b"late"]
        eventually(lambda: len(kafka.read_all("changes", 0)) >= len(KEYS))


@test
def one_endless_library_call():
    pattern = "string.find(string.rep('a', 200), string.rep('a-', 20) .. 'b')"
    with Node("--node.threads=1", "--cluster.total_partitions=4", "--resp.busy_reply_threshold=20ms") as n:
        runner = start_script(n.start(), ("EVAL", COUNT + STARTED + pattern, 0))
        use_both(n, "g")
        assert str(client(n).pipeline([("PING",)])[0]).startswith("BUSY") and is_waiting(runner)
        n.kill()


def watchdog_sleeps(node):
    """How often the thread has gone to sleep; None while it is running."""
    threads = [(task / "status").read_text() for task in Path(f"/proc/{node.pid}/task").glob("*/") if is_watchdog(task)]
    if len(threads) != 1 or "State:\tS" not in threads[0]:
        return None
    return int(threads[0].split("\nvoluntary_ctxt_switches:")[1].split()[0])


def is_watchdog(task):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return (task / "comm").read_text() == "script-watchdog\n"
    return False


@test
def the_watchdog_does_not_poll():
    with Node("--node.threads=1", *NEVER_BUSY) as n:
        c = client(n.start())

        def wakes_at_most_once():  # a preempted script wakes it more often
            time.sleep(0.05)
            before = watchdog_sleeps(n)
            c.call("EVAL", "for i = 1, 500000 do end", 0)
            time.sleep(0.05)
            after = watchdog_sleeps(n)
            return before is not None and after is not None and after - before <= 1

        eventually(wakes_at_most_once)


@test
def concurrent_medium_scripts_stay_atomic():
    pauses = ("for i = 1, 200000 do end ", "string.find(string.rep('a', 120), 'a-a-b') ", "")
    with Node("--node.threads=2", "--cluster.total_partitions=4", *NEVER_BUSY) as n:
        n.start()
        seen, rounds = [], 60

        def run(pause):
            c = client(n)
            for _ in range(rounds):
                c.call("EVAL", COUNT + pause + COUNT, 0)
                seen.append({int(value) for value in c.call("MGET", *KEYS)})

        threads = [threading.Thread(target=run, args=(pause,)) for pause in pauses]
        for thread in threads:
            thread.start()
        for i in range(5):
            use_both(n, f"g{i}")
            assert client(n).call("SAVE") == b"OK"
        for thread in threads:
            thread.join()
        assert len(seen) == rounds * len(pauses) and all(len(s) == 1 and min(s) % 2 == 0 for s in seen)
        n.kill()
        assert client(n.start()).call("MGET", *KEYS) == [b"%d" % (2 * len(seen))] * len(KEYS)


@test("slow")
def eviction_and_the_outbox_keep_up_with_a_series_of_scripts():
    script = (
        "for i = 1, 10 do redis.call('set', ARGV[1] .. ':' .. i, ARGV[2]) end "
        "redis.call('gomsg', 'publish', '', 'q', 'm') for i = 1, 200000 do end"
    )
    cache = ("--kv.maxmemory=4MiB", "--kv.maxmemory_policy=allkeys-lru")
    with Node("--node.threads=1", "--cluster.total_partitions=4", *cache, *NEVER_BUSY) as n:
        consumer = Amqp(n.start().ports["amqp"])
        consumer.declare("q")
        runners, rounds = [client(n), client(n)], 600
        for i in range(rounds):  # the next script always waits already
            if i >= len(runners):
                assert runners[i % 2].reply() is None
            send(runners[i % 2], ("EVAL", script, 0, i, "v" * 2000))
        assert consumer.get("q") is not None
        assert client(n).call("DBSIZE") < rounds * 10 / 2


@test("slow")
def keys_expire_under_a_series_of_scripts():
    renew = "if redis.call('dbsize') == 0 then redis.call('set', 'k', 1, 'px', 1) return 1 end return 0"
    script = ("EVAL", "redis.call('dbsize') for i = 1, 5000000 do end " + renew, 0)
    with Node("--node.threads=1", "--cluster.total_partitions=2", *NEVER_BUSY) as n:
        n.start()
        runners, renewed = [send(client(n), script) for _ in range(3)], []

        def expired_often():  # the next script always waits already
            renewed.extend(send(runner, script).reply() for runner in runners)
            return sum(renewed) > 15

        eventually(expired_often, every=0)


@test
def deleting_a_shared_stream_blocks_no_declaration():
    with Node("--node.threads=2", "--cluster.total_partitions=1", *NEVER_BUSY) as n:
        c = client(n.start())
        streams = [f"s{i}" for i in range(70)]  # more than the usual limit of background threads
        for name in streams:
            Resp(n.control).call("GOMSG", "topics", "create", name, "--redis-stream")
            c.call("XGROUP", "CREATE", name, "g", "$")
        assert c.call("DBSIZE") == len(streams)
        runner, kafka = start_script(n, ("EVAL", COUNT + WAIT, 0)), Kafka(n.ports["kafka"])
        for name in streams:
            delete_topic(kafka, name)
        use_both(n, "g")
        assert is_waiting(runner)
        release(n, runner)
        eventually(lambda: c.call("DBSIZE") == len(KEYS))


def api(node, path):
    login = {"Authorization": "Basic " + base64.b64encode(b"rig:rig").decode()}
    request = urllib.request.Request(f"http://{node.host}:{node.ports['http']}/api{path}", headers=login)
    with urllib.request.urlopen(request, timeout=30) as response:
        return json.load(response)


@test
def questions_about_keys_and_sinks_block_no_queue_report():
    with formed(resp_busy_reply_threshold="1h", resp_script_max_time="0") as cluster:
        asked, busy, _ = cluster.living()
        assert asked.kafka().create_topic("t", 1) == 0
        asked.ctl("keys", "sink", "t")
        queue, publisher, leader = queue_led_by(cluster, busy), amqp(asked), node_id(cluster, busy)
        partition = next(row["partition"] for row in asked.ctl("cluster", "partitions") if row["leader"] == leader)
        publisher.declare(queue)
        runner = start_script(busy, ("EVAL", "redis.call('dbsize') " + WAIT, 0))
        assert partition in api(asked, f"/console/keys?from={partition}-0")["missing"]
        assert len(asked.ctl("keys", "sinks")) == 1
        publisher.publish(queue, b"message")
        eventually(lambda: api(asked, f"/queues/%2F/{queue}").get("messages") == 1)
        assert is_waiting(runner)
        release(busy, runner)


@test
def a_script_on_every_node_of_a_cluster():
    with formed(resp_busy_reply_threshold="1h", resp_script_max_time="0") as cluster:
        nodes = cluster.living()
        assert nodes[0].kafka().create_topic("t", 1) == 0
        queues = [queue_led_by(cluster, node) for node in nodes]
        runners = [start_script(node, ("EVAL", WAIT + "return 1", 0)) for node in nodes]
        use_kafka(Brokers([(node.host, node.ports["kafka"]) for node in nodes]), "g")
        for queue in queues:
            use_amqp(amqp(nodes[0]), queue)
        assert all(map(is_waiting, runners))
        assert [release(node, runner) for node, runner in zip(nodes, runners, strict=True)] == [1, 1, 1]


if __name__ == "__main__":
    run_tests()
