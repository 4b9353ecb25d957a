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
        eventually(lambda: str(r.pipeline([("GET", "k")])[0]).startswith("MASTERDOWN Link with MASTER is down"))
        for reply in r.pipeline([("PING",), ("DBSIZE",), ("EVAL", "return redis.call('GET', 'k')", 0)]):
            assert "MASTERDOWN" in str(reply) or "READONLY" in str(reply), reply
        r.call("CONFIG", "SET", "replica-serve-stale-data", "yes")
        assert r.call("GET", "k") == b"v"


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


if __name__ == "__main__":
    run_tests()
