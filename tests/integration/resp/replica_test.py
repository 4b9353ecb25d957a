"""What clients assume about the replicas and failovers of primary mode."""

import contextlib
import signal
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from busy_script import STARTED, start_script
from local_cluster import Cluster, healthy, node_id
from node import UNREACHABLE, eventually
from runner import run_tests, test
from tls_nodes import reload
from wire import Resp


def connect(node):
    return Resp(node.ports["resp"])


def get(node, key):
    """The value, or the error."""
    return connect(node).pipeline([("GET", key)])[0]


def roles(cluster):
    """The primary, and then the replicas."""
    is_primary = {n: connect(n).call("ROLE")[0] == b"master" for n in cluster.living()}
    return sum(is_primary.values()) == 1 and sorted(is_primary, key=is_primary.get, reverse=True)


@contextlib.contextmanager
def primary_mode(*options):
    with Cluster(3, "--resp.mode=primary", *options) as cluster:
        healthy(cluster)
        yield cluster, eventually(lambda: roles(cluster), retry=UNREACHABLE)


@test
def a_replica_that_wait_has_counted_returns_the_write():
    with primary_mode() as (_, nodes):
        primary, *replicas = map(connect, nodes)
        for i in range(1, 101):
            # Replicas apply the first on their data thread, and the second in the background.
            write = ("SET", "k", "x" * i) if i % 4 < 2 else ("SETRANGE", "k", i - 1, "x")
            assert primary.pipeline([write, ("WAIT", 2, 0)])[1] == 2
            assert replicas[i % 2].call("STRLEN", "k") == i
        primary.call("SET", "k", "reported without a waiting client")
        eventually(lambda: primary.pipeline([("MULTI",), ("WAIT", 2, 0), ("EXEC",)])[2] == [2])


@test
def wait_does_not_count_a_replica_whose_script_delays_the_write():
    with primary_mode("--resp.busy_reply_threshold=100ms") as (_, (primary, replica, _)):
        script = "redis.call('GET', 'k') " + STARTED + "while true do end"
        runner, p = start_script(replica, ("EVAL_RO", script, 1, "k")), connect(primary)
        counts = p.pipeline([("SET", "k", "v"), ("WAIT", 1, 0), ("WAIT", 2, 20)])[1:]
        connect(replica).call("SCRIPT", "KILL")
        runner.close()
        assert counts == [1, 1] and p.call("WAIT", 2, 0) == 2, counts


@test("slow", "faults")
def a_replica_can_refuse_stale_reads():
    with primary_mode() as (_, (primary, other, replica)):
        assert connect(primary).pipeline([("SET", "k", "v"), ("WAIT", 2, 0)]) == [b"OK", 2]
        r = connect(replica)
        r.call("CONFIG", "SET", "replica-serve-stale-data", "no")
        eventually(lambda: r.pipeline([("GET", "k")]) == [b"v"])
        other.kill()
        primary.kill()
        assert r.call("CONFIG", "SET", "notify-keyspace-events", "EA") == b"OK"
        eventually(lambda: str(r.pipeline([("GET", "k")])[0]).startswith("MASTERDOWN Link with MASTER is down"))
        for reply in r.pipeline([("PING",), ("DBSIZE",), ("EVAL", "return redis.call('GET', 'k')", 0)]):
            assert "MASTERDOWN" in str(reply) or "READONLY" in str(reply), reply
        r.call("CONFIG", "SET", "replica-serve-stale-data", "yes")
        assert r.call("GET", "k") == b"v"


@test
def parameters_set_on_the_primary_survive_a_reload_of_every_node():
    values = {
        "busy-reply-threshold": b"7000",
        "client-output-buffer-limit": b"normal 0 0 0 slave 268435456 67108864 60 pubsub 2097152 1048576 30",
        "proto-max-bulk-len": b"104857600",
    }

    def have_values(nodes):
        return all(connect(n).call("CONFIG", "GET", name)[1] == value for n in nodes for name, value in values.items())

    with primary_mode() as (_, nodes):
        primary = connect(nodes[0])
        for name, value in values.items():
            assert primary.call("CONFIG", "SET", name, value) == b"OK"
        eventually(lambda: have_values(nodes))
        for node in nodes:
            reload(node)
        assert primary.call("CONFIG", "SET", "timeout", 900) == b"OK"  # waits for a Raft commit
        assert have_values(nodes)


@test("slow", "faults")
def config_set_on_the_primary_reaches_every_node():
    values = {"notify-keyspace-events": b"xE", "maxmemory": b"104857600", "timeout": b"900"}
    values["min-replicas-to-write"] = b"1"

    def settings(node):
        return {name: connect(node).call("CONFIG", "GET", name)[1] for name in values}

    with primary_mode() as (_, (primary, replica, restarted)):
        connect(primary).call("CONFIG", "SET", *(word for pair in values.items() for word in pair))
        assert settings(replica) == values
        connect(replica).call("CONFIG", "SET", "timeout", 800)
        connect(primary).pipeline([("MULTI",), ("CONFIG", "SET", "notify-keyspace-events", ""), ("EXEC",)])
        values["notify-keyspace-events"] = b""
        eventually(lambda: settings(replica) == values | {"timeout": b"800"})
        replica.signal(signal.SIGHUP)
        eventually(lambda: "the configuration was reloaded" in replica.log())
        assert settings(replica) == values
        restarted.stop()
        restarted.args.append("--kv.maxmemory=200000000")
        assert settings(restarted.start()) == values | {"maxmemory": b"200000000"}
        connect(primary).call("CONFIG", "SET", "maxmemory", values["maxmemory"])
        eventually(lambda: settings(restarted) == values)


@test("slow", "faults")
def a_new_replica_is_loading_until_it_has_caught_up():
    with primary_mode("--cluster.replication_factor=2") as (_, (primary, *others)):
        p = connect(primary)
        p.pipeline([("SET", i, "x" * 100_000) for i in range(50)])
        assert p.pipeline([("SET", "last", "v"), ("WAIT", 1, 0)]) == [b"OK", 1]
        old, new = sorted(others, key=lambda n: get(n, "last") != b"v")
        primary.ctl("cluster", "moves", "--throttle", "64KiB/s")
        primary.ctl("cluster", "drain", str(node_id(old)), "--replicas")
        eventually(lambda: str(get(new, "last")).startswith("LOADING"))
        assert not new.is_ready() and b"\nloading:1" in connect(new).call("INFO", "persistence")
        primary.ctl("cluster", "moves", "--throttle", "off")
        eventually(lambda: not str(get(new, "last")).startswith("LOADING"), every=0)
        assert get(new, "last") == b"v"
        eventually(new.is_ready)


def run(client, commands):
    replies = client.pipeline([command.split() for command in commands.split("; ")])
    assert not any(isinstance(reply, Exception) for reply in replies), replies
    return replies[-1]


def blocked_reader(node, stream, readonly=False):
    def count():
        return int(connect(node).call("INFO", "clients").split(b"blocked_clients:")[1].split()[0])

    reader, before = connect(node), count()
    if readonly:
        reader.call("READONLY")
    reader.send(reader.encode("XREAD", "BLOCK", 0, "STREAMS", stream, "$"))
    eventually(lambda: count() > before)
    return reader


def entry(stream, entry_id):
    return [[stream.encode(), [[entry_id.encode(), [b"f", b"v"]]]]]


@test
def a_replica_sees_a_transaction_with_swapdb_as_a_whole():
    with primary_mode() as (_, (primary, replica, _)):
        p, r = connect(primary), connect(replica)
        run(p, "SET k 0; WAIT 2 0")
        for i in range(1, 30):
            commands = ("MULTI", "SWAPDB 0 1", f"SET k {i}", "SELECT 1", "FLUSHDB", "SELECT 0", "EXEC")
            p.send(b"".join(p.encode(*command.split()) for command in commands))
            while (value := r.call("GET", "k")) != b"%d" % i:
                assert value == b"%d" % (i - 1)
            assert [p.reply() for _ in commands][-1] == [b"OK"] * 5
        assert p.call("EVAL", "redis.call('SWAPDB', 0, 2) return redis.call('EXISTS', 'k')", 0) == 0


@test
def a_replica_serves_blocking_xread_and_tracking():
    with primary_mode() as (_, (primary, replica, _)):
        p, r = connect(primary), connect(replica)
        assert r.call("XREAD", "BLOCK", 1, "STREAMS", "s", "$") is None
        ways = "XADD s 1 f v; XDEL s 1", "XADD t 2 f v; RENAME t s", "SELECT 1; XADD s 3 f v; SWAPDB 0 1; SELECT 0"
        for number, commands in enumerate(ways, 1):
            reader = blocked_reader(replica, "s")
            run(p, commands)
            assert reader.reply() == entry("s", f"{number}-0")
        listener = connect(replica)
        r.call("CLIENT", "TRACKING", "on", "NOLOOP", "REDIRECT", listener.call("CLIENT", "ID"))
        listener.call("SUBSCRIBE", "__redis__:invalidate")
        for command, keys in ("SET k v", [b"k"]), ("APPEND k v", [b"k"]), ("SWAPDB 0 1", None):
            r.call("GET", "k")
            run(p, command)
            assert listener.reply()[2] == keys


@test("slow", "faults")
def readers_keep_waiting_on_replicas_through_a_failover():
    with primary_mode() as (cluster, (primary, *replicas)):
        readers = [blocked_reader(replica, "s") for replica in replicas]
        primary.kill()
        successor = eventually(lambda: roles(cluster), retry=UNREACHABLE)[0]
        eventually(lambda: connect(successor).pipeline([("XADD", "s", 1, "f", "v")]) == [b"1-0"])
        assert [reader.reply() for reader in readers] == [entry("s", "1-0")] * 2


@test("slow")
def readers_on_replicas_follow_their_slots_through_a_split():
    with Cluster(3, "--cluster.total_partitions=3") as cluster:
        healthy(cluster)
        node = cluster.members[0]
        followed = [s for s in map(str, range(20)) if str(get(node, s)).startswith("MOVED")]
        readers = {s: blocked_reader(node, s, readonly=True) for s in followed}
        node.ctl("config", "set", "cluster.total_partitions", "6")
        eventually(lambda: node.ctl("partitions", "splits")["phase"] == "done", 120)
        for stream, reader in readers.items():
            add = [("XADD", stream, 1, "f", "v")]
            eventually(lambda add=add: any(connect(m).pipeline(add) == [b"1-0"] for m in cluster.members))
            reply = reader.reply()  # MOVED if the follower had not applied the switch yet
            assert reply == entry(stream, "1-0") or str(reply).startswith("MOVED"), reply
        assert readers


# What a replica of Redis 8 publishes.
EVENTS = {
    "SET s 1; INCR s; INCRBYFLOAT s 1.5; APPEND s 1; SETBIT s 1 1": "new set incrby set append setbit",
    "RENAME s t; PEXPIRE t 50": "new rename_from rename_to expire del",
    "LPUSH l a; RPUSH l b; LSET l 0 c; RPOP l; BLPOP l 0": "new lpush rpush lset rpop lpop del",
    "HINCRBY h f 1; HPEXPIRE h 50 FIELDS 1 f": "new hincrby hexpire hdel del",
    "SADD u a b; SPOP u; SUNIONSTORE w u": "new sadd srem new sunionstore",
    "ZINCRBY z 1 a; ZPOPMIN z; XADD x * f v": "new zincr zpopmin del new xadd",
}


@test
def a_replica_publishes_the_keyspace_events_that_it_has_enabled():
    with primary_mode() as (_, nodes):
        connect(nodes[1]).call("CONFIG", "SET", "notify-keyspace-events", "EAn")
        p, subscribers = connect(nodes[0]), [connect(node) for node in nodes]
        for subscriber in subscribers:
            subscriber.call("PSUBSCRIBE", "__key*")
        for commands, events in EVENTS.items():
            run(p, commands)
            assert [subscribers[1].reply()[2].decode().split(":")[1] for _ in events.split()] == events.split()
        run(p, "WAIT 2 0; CONFIG SET notify-keyspace-events K$; DEL x; SET last v")
        for subscriber in subscribers:
            assert subscriber.reply()[2:] == [b"__keyspace@0__:last", b"set"]


@test("slow")
def leaving_cache_mode_publishes_no_events_on_a_replica():
    with primary_mode("--kv.persistence=none") as (_, (primary, replica, _)):
        p, subscriber = connect(primary), connect(replica)
        run(p, "CONFIG SET notify-keyspace-events En; SET old v; WAIT 2 0")
        subscriber.call("PSUBSCRIBE", "__key*")
        primary.ctl("config", "set", "kv.persistence", "log")
        eventually(lambda: "partition=0 persistence=log" in primary.log())
        run(p, "SET last v")
        assert subscriber.reply()[3] == b"last"


@test
def pipelined_reads_on_a_replica_stay_in_order_while_their_key_is_written():
    with primary_mode() as (_, nodes):
        primary, replica, _ = map(connect, nodes)
        assert primary.pipeline([("RPUSH", "list", 1), ("WAIT", 2, 0)]) == [1, 2]
        seen = []
        for i in range(2, 300):
            primary.call("RPUSH", "list", i)
            seen += map(int, replica.pipeline([("LLEN", "list"), ("LINDEX", "list", -1)] * 20))
        assert seen == sorted(seen)
        eventually(lambda: replica.call("LLEN", "list") == 299)


@test("faults")
def a_read_waits_for_an_uncommitted_write_of_its_key_and_never_returns_it():
    with primary_mode("--cluster.min_insync=3") as (_, (primary, replica, other)):
        p, metric = connect(primary), "gomsg_replica_delayed_reads_total"
        assert p.pipeline([("SET", "k", "old"), ("WAIT", 2, 0)])[1] == 2
        assert (get(replica, "k"), replica.metric(metric)) == (b"old", 0)

        def a_read_has_waited():
            assert get(replica, "k") == b"old"
            return replica.metric(metric) > 0

        other.signal(signal.SIGSTOP)  # nothing commits without it
        try:
            p.call("SET", "k", "new")
            eventually(a_read_has_waited)
            for reads, reply in (
                ([("GET", "other"), ("GET", "k")], b"old"),
                ([("MULTI",), ("GET", "k"), ("EXEC",)], [b"old"]),
                ([("EVAL_RO", "return redis.call('GET', KEYS[1])", 1, "k")], b"old"),
            ):
                before = replica.metric(metric)
                assert connect(replica).pipeline(reads)[-1] == reply
                assert replica.metric(metric) > before, reads
        finally:
            other.signal(signal.SIGCONT)
        eventually(lambda: get(replica, "k") == b"new")


@test("slow", "faults", cases={"the_first_read_waits": (False, ("SET", "k", "new"))})
@test("slow", "faults", cases={"a_read_waits_for_a_flush": (True, ("FLUSHALL",))})
@test("slow", "faults", cases={"a_read_waits_for_a_rename_to_its_key": (True, ("RENAME", "other", "k"))})
def a_read_waits(has_read_before, write):
    with primary_mode("--cluster.min_insync=3") as (_, (primary, replica, other)):
        p = connect(primary)
        assert p.pipeline([("MSET", "k", "old", "other", "x" * 10000), ("WAIT", 2, 0)])[1] == 2
        assert not has_read_before or get(replica, "k") == b"old"
        received = replica.metric("gomsg_replica_fetched_bytes_total")
        other.pause()  # nothing commits without it
        try:
            p.send(" ".join(write).encode() + b"\r\n")
            eventually(lambda: replica.metric("gomsg_replica_fetched_bytes_total") > received)
            eventually(lambda: get(replica, "k") == b"old" and replica.metric("gomsg_replica_delayed_reads_total") > 0)
        finally:
            other.resume()


if __name__ == "__main__":
    run_tests()
