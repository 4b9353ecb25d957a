#!/usr/bin/env python3
"""A popped element whose reply does not leave the server returns to its key, exactly once."""

import contextlib
import site
import socket
import struct
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from corruption import cut_power
from held_replies import LONG_TIMERS, log_end, primary_cluster, primary_of, replicas_stopped, send, send_write
from node import UNREACHABLE, Node, eventually, thread_held
from redis_mode import change_mode
from resp_commands import client, rows
from runner import run_tests, test
from wire import RespError

JOBS = [b"job%02d" % i for i in range(20)]
POPS = rows("""
LPOP list; RPOP list 2; BLPOP list 0; BRPOP none list 0; LMPOP 1 list LEFT; BLMPOP 0 1 list RIGHT COUNT 3; SPOP set 2
ZPOPMIN zset; ZPOPMAX zset 2; BZPOPMIN zset 0; BZPOPMAX zset 0; ZMPOP 1 zset MIN COUNT 2; BZMPOP 0 1 zset MAX
""")
LARGE = 16 << 20  # more than the sockets buffer


def fill(c):
    c.pipeline([("RPUSH", "list", *JOBS), ("SADD", "set", *JOBS)])
    c.pipeline([("ZADD", "zset", score, job) for score, job in enumerate(JOBS)])


def contents(c):
    items, members, scored = c.pipeline(
        [("LRANGE", "list", 0, -1), ("SMEMBERS", "set"), ("ZRANGE", "zset", 0, -1, "WITHSCORES")]
    )
    return items, sorted(members), scored


def standalone(*options):
    return Node("--kv.ack=synced", "--cluster.total_partitions=4", *options).start()


def stalled(node, *commands, key="list"):
    """Runs pops on a connection that does not read and has a large reply ahead of theirs."""
    c = client(node)
    c.call("SETRANGE", "large", LARGE, "x")
    before = c.call("DUMP", key)
    connection = client(node)
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    batch = ["MULTI", "GETRANGE large 0 -1", *commands, "EXEC"]
    connection.send(b"".join(connection.encode(*command.split()) for command in batch))
    eventually(lambda: c.call("DUMP", key) != before)
    return connection


def reset(connection):
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def await_settled(node):
    """Returns when the node has settled the pops that had an outcome before the call."""
    c = client(node)
    for key in ("{list}marker", "{set}marker"):
        c.call("RPUSH", key, "m")
        reset(stalled(node, f"LPOP {key}", key=key))
        eventually(lambda key=key: c.call("DEL", key))


def findings(node):
    return [row["code"] for row in node.ctl("why", "queues", check=False)]


# ---- the connection closes ----


@test
def every_kind_of_pop_returns_in_order():
    with standalone() as node:
        c = client(node)
        fill(c)
        before = contents(c)
        connection = stalled(node, *POPS)
        assert [len(part) for part in contents(c)] == [11, 18, 24]
        reset(connection)
        eventually(lambda: contents(c) == before)
        node.kill()
        await_settled(node.start())
        assert contents(client(node)) == before


@test("faults", cases={"a_reset_returns_a_held_pop": (reset,), "a_close_returns_a_held_pop": (lambda c: c.close(),)})
def closing_returns_a_held_pop(close):
    with primary_cluster("quorum", **LONG_TIMERS) as cluster:
        primary = primary_of(cluster)
        c = client(primary)
        fill(c)
        before = contents(c)
        blocked = send(primary, "BRPOP awaited 0")
        eventually(lambda: b"blocked_clients:1" in c.call("INFO", "clients"))
        with replicas_stopped(cluster, primary):
            producer = send_write(primary, "LPUSH awaited pushed")
            for connection in [blocked, *(send_write(primary, pop) for pop in POPS)]:
                close(connection)
            eventually(lambda: b"pop " not in c.call("CLIENT", "LIST"))  # the server has seen them close
        assert producer.reply() == 1
        eventually(lambda: (sorted(contents(c)[0]), *contents(c)[1:]) == before)
        eventually(lambda: c.call("LRANGE", "awaited", 0, -1) == [b"pushed"])


@test("faults")
def a_long_pipeline_of_pops_returns_when_its_client_has_closed():
    jobs = [b"%d" % i for i in range(3000)]
    with standalone() as node:
        c = client(node)
        c.call("RPUSH", "list", *jobs)
        connection = client(node)
        with thread_held(node.process.pid, "sync"):
            connection.send(connection.encode("RPOP", "list") * len(jobs))
            connection.close()
            eventually(lambda: b"cmd=rpop" in c.call("CLIENT", "LIST"))
        eventually(lambda: b"cmd=rpop" not in c.call("CLIENT", "LIST"))
        eventually(lambda: sorted(c.call("LRANGE", "list", 0, -1)) == sorted(jobs))


@test
def a_returned_element_serves_a_blocked_client_and_notifies():
    with standalone() as node:
        c, subscriber = client(node), client(node)
        c.call("RPUSH", "list", "job")
        connection = stalled(node, "LPOP list")
        blocked = send(node, "BLPOP list 0")
        eventually(lambda: b"blocked_clients:1" in c.call("INFO", "clients"))
        c.call("CONFIG", "SET", "notify-keyspace-events", "Kl")
        subscriber.call("SUBSCRIBE", "__keyspace@0__:list")
        reset(connection)
        assert blocked.reply() == [b"list", b"job"]
        assert [subscriber.reply()[2] for _ in range(2)] == [b"lpush", b"lpop"]
        blocked.close()
        await_settled(node)
        assert c.call("EXISTS", "list") == 0


@test
def a_redis_replica_gets_the_returned_elements():
    with standalone() as node:
        client(node).call("RPUSH", "list", "a", "b", "c")
        connection = stalled(node, "RPOP list 2")
        replica = send(node, "SYNC")
        replica.read(int(replica.line()[1:]))
        reset(connection)
        commands = iter(replica.reply, None)
        assert next(c for c in commands if c[0] not in (b"SELECT", b"PING")) == [b"RPUSH", b"list", b"b", b"c"]


@test
def answered_and_deliberately_discarded_pops_stay_popped():
    with standalone() as node:
        c = client(node)
        many = [b"%d" % i for i in range(5000)]
        c.call("RPUSH", "list", *many, *JOBS)
        reader = client(node)
        assert reader.pipeline([("LPOP", "list")] * len(many)) == many
        reset(reader)
        half_closed = send(node, "LPOP list")
        half_closed.sock.shutdown(socket.SHUT_WR)
        assert half_closed.reply() == JOBS[0] and half_closed.at_end()
        silent = send(node, "CLIENT REPLY OFF", "LPOP list", "CLIENT REPLY ON")
        assert silent.reply() == b"OK"
        reset(silent)
        reset(stalled(node, "LPOP list", "INCR taken"))
        reset(stalled(node, "EVAL return(redis.call('lpop',KEYS[1])) 1 list"))
        await_settled(node)
        assert c.call("LRANGE", "list", 0, -1) == JOBS[4:]
        node.kill()
        await_settled(node.start())
        assert client(node).call("LRANGE", "list", 0, -1) == JOBS[4:]
        assert node.ctl("pops", "list") == []


@test
def a_return_respects_what_happened_to_the_key():
    with standalone() as node:
        c = client(node)

        def after(pop, key, *commands):
            connection = stalled(node, pop, key=key)
            c.pipeline([command.split() for command in commands])
            reset(connection)
            await_settled(node)

        for flush in ("FLUSHDB", "FLUSHALL"):
            c.call("RPUSH", "list", "job")
            after("LPOP list", "list", flush)
            assert c.call("EXISTS", "list") == 0, flush
        c.pipeline([("RPUSH", "list", "job"), ("EXPIRE", "list", 1000), ("ZADD", "zset", 1, "job")])
        deadline = c.call("PEXPIRETIME", "list")
        after("LPOP list", "list")
        assert c.call("PEXPIRETIME", "list") == deadline
        after("ZPOPMIN zset", "zset", "ZADD zset 2 job")
        assert c.call("ZSCORE", "zset", "job") == b"2"
        after("LPOP list", "list", "SWAPDB 0 3")
        assert c.pipeline([("EXISTS", "list"), ("SELECT", 3), ("LRANGE", "list", 0, -1)]) == [0, b"OK", [b"job"]]


@test
def a_key_of_another_type_keeps_the_elements_aside():
    with standalone() as node:
        c = client(node)
        c.call("RPUSH", "list", "job")
        connection = stalled(node, "LPOP list")
        c.call("SET", "list", "text")
        reset(connection)
        (row,) = eventually(lambda: node.ctl("pops", "list"))
        assert (row["key"], row["elements"]) == ("list", 1) and "another type" in row["reason"]
        assert node.ctl("pops", "restore") == {"restored": 0, "left": 1}
        assert node.ctl("pops", "discard", "other") == {"discarded": 0}
        assert node.ctl("pops", "discard", "list") == {"discarded": 1}
        c.call("DEL", "list")
        await_settled(node)
        assert c.call("EXISTS", "list") == 0


@test
def cache_mode_writes_no_popped_element_to_disk():
    with standalone("--kv.persistence=none") as node:
        eventually(lambda: "persistence=none" in node.log())
        assert client(node).pipeline([("RPUSH", "list", "confidential"), ("LPOP", "list")])[1] == b"confidential"
        node.stop()
        assert not any(b"confidential" in f.read_bytes() for f in Path(node.data).rglob("*") if f.is_file())


# ---- the node fails ----


@test(cases={"a_kill_returns_unanswered_pops": (Node.kill,), "a_stop_returns_unanswered_pops": (Node.stop,)})
def a_restart_returns_unanswered_pops(end):
    with standalone() as node:
        c = client(node)
        fill(c)
        assert c.call("LPOP", "list") == JOBS[0]
        before = contents(c)
        with contextlib.closing(stalled(node, *POPS).sock):
            c.call("SAVE")
            end(node)
        c = client(node.start())
        eventually(lambda: contents(c) == before)
        assert node.ctl("pops", "list") == []


def lose_power_with_unanswered_pops(node):
    c = client(node)
    fill(c)
    before = contents(c)
    with contextlib.closing(stalled(node, *POPS).sock):
        c.call("SET", "everything", "synced")
        node.kill()
    cut_power(node)
    return before


@test
def a_power_failure_keeps_pops_aside_until_they_are_restored():
    with standalone() as node:
        before = lose_power_with_unanswered_pops(node)
        node.start().restart()
        eventually(lambda: len(node.ctl("pops", "list")) == len(POPS))
        assert "pops_undecided" in findings(node)
        assert [len(part) for part in contents(client(node))] == [11, 18, 24]
        assert node.ctl("pops", "restore", "set") == {"restored": 1, "left": 0}
        assert node.ctl("pops", "restore") == {"restored": len(POPS) - 1, "left": 0}
        assert node.ctl("pops", "restore") == {"restored": 0, "left": 0}
        assert contents(client(node)) == before
        eventually(lambda: "pops_undecided" not in findings(node))


@test("slow")
def a_restore_follows_keys_into_other_partitions():
    with standalone() as node:
        before = lose_power_with_unanswered_pops(node)
        change_mode([node.start()], "primary")
        eventually(lambda: len(node.ctl("pops", "list")) == len(POPS))
        assert node.ctl("pops", "restore") == {"restored": len(POPS), "left": 0}
        assert contents(client(node)) == before


def fail_over_with_unanswered_pops(cluster):
    """Kills the primary when its replicas have the pops. Returns it, its successor and the former contents."""
    former = primary_of(cluster)
    c = client(former)
    fill(c)
    assert c.call("LPOP", "list") == JOBS[0]
    before = contents(c)
    with contextlib.closing(stalled(former, *POPS).sock):
        eventually(lambda: all(log_end(n) == log_end(former) for n in cluster.living()))
        former.kill()
    return former, primary_of(cluster), before


@test("faults")
def the_next_leader_returns_the_pops_when_the_node_is_back():
    with primary_cluster("synced") as cluster:
        former, primary, before = fail_over_with_unanswered_pops(cluster)
        assert len(eventually(lambda: contents(client(primary)), retry=UNREACHABLE)[0]) == 10
        former.start()
        eventually(lambda: contents(client(primary_of(cluster))) == before, retry=UNREACHABLE)
        assert primary.ctl("pops", "list") == []


@test("slow", "faults")
def the_pops_of_an_absent_node_are_restored_once():
    with primary_cluster("quorum") as cluster:
        former, primary, before = fail_over_with_unanswered_pops(cluster)
        other = next(n for n in cluster.living() if n is not primary)
        eventually(lambda: "pops_undecided" in findings(other), 60)
        assert other.ctl("pops", "restore") == {"restored": len(POPS), "left": 0}
        assert contents(client(primary)) == before
        former.start()
        cluster.wait_healthy()
        await_settled(primary_of(cluster))
        assert contents(client(primary_of(cluster))) == before


@test("slow", "faults")
def busy_workers_get_each_job_once_through_a_rolling_restart():
    with primary_cluster("synced") as cluster:
        jobs, received, stopping = [b"%d" % i for i in range(200000)], [], threading.Event()
        client(primary_of(cluster)).call("RPUSH", "jobs", *jobs)

        def work():
            while not stopping.is_set():
                for node in cluster.members:
                    with contextlib.suppress(OSError, EOFError, RespError):
                        c = node.resp()
                        while not stopping.is_set():
                            received.extend((c.call("BRPOP", "jobs", 1) or [])[1:])
                stopping.wait(0.05)

        workers = [threading.Thread(target=work) for _ in range(4)]
        for worker in workers:
            worker.start()
        try:
            for _ in range(3):
                target = len(received) + 200
                eventually(lambda target=target: len(received) > target)
                primary_of(cluster).restart()
                cluster.wait_healthy()
        finally:
            stopping.set()
            for worker in workers:
                worker.join()
        c = client(primary_of(cluster))
        eventually(lambda: len(received) + c.call("LLEN", "jobs") >= len(jobs))
        assert sorted(received + c.call("LRANGE", "jobs", 0, -1), key=int) == jobs


if __name__ == "__main__":
    run_tests()
