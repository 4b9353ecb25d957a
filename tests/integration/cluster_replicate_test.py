"""Partitions on three nodes (rules 2, 3, 12, 13): what is acknowledged at level quorum survives its leader, replicas are equal, who was away comes back by log or by snapshot."""
import types
import glob
import os
import re
import signal
import site
import threading
import time

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from redis_failover_client import Client, LEASE, UNKNOWN, equal
from local_cluster import Cluster, partitions
from node import PATIENCE, THREADS, eventually
from node_stats_readers import disk_held
from runner import run_tests, test
from wire import Amqp, AmqpClosed, Resp, RespError

SHORT = os.environ.get("GOMSG_TEST_SHORT") == "1"


def led_by(cluster, client, keys):
    """Which member leads most of these keys."""
    count = {}
    for k in keys:
        client.get(k)
        count[client.last[k]] = count.get(client.last[k], 0) + 1
    return max(count, key=count.get)


@test("slow", "faults")
def replicas_hold_the_same():
    with Cluster() as c:
        client = Client(c)
        for i in range(300):
            assert client.call("k%d" % i, "SET", "k%d" % i, "v") == b"OK"
            client.call("l%d" % (i % 20), "RPUSH", "l%d" % (i % 20), str(i))
            client.call("h%d" % (i % 20), "HSET", "h%d" % (i % 20), "f%d" % i, "x" * (i % 50))
            client.call("s%d" % (i % 20), "SADD", "s%d" % (i % 20), str(i))
            if i % 3 != 0:
                continue
            tag = "{%d}" % (i % 21)
            for command in (("ZADD", tag + "z", i % 7, i), ("RPUSH", tag + "l", i, i % 3), ("LINSERT", tag + "l", "BEFORE", i, "new"),
                            ("LREM", tag + "l", 1, i % 3), ("LTRIM", tag + "l", 0, 20), ("LMOVE", tag + "l", tag + "m", "LEFT", "RIGHT"),
                            ("ZUNIONSTORE", tag + "u", 2, tag + "z", tag + "u"), ("COPY", tag + "u", tag + "copy", "REPLACE"),
                            ("ZREMRANGEBYRANK", tag + "u", 0, 1), ("RENAME", tag + "copy", tag + "other"), ("SPOP", "s%d" % (i % 20))):
                client.call(command[1], *command)
            x, group = tag + "x", "g%d" % (i // 21)
            for command in (("XADD", x, "MAXLEN", 9, "*", "n", i), ("XADD", x, "*", "n", i, "more", "m" * i), ("XGROUP", "CREATE", x, group, 0),
                            ("XREADGROUP", "GROUP", group, "c%d" % (i % 4), "COUNT", 3, "STREAMS", x, ">"),
                            ("XAUTOCLAIM", x, group, "d", 0, "-", "COUNT", 1), ("XREADGROUP", "GROUP", group, "d", "STREAMS", x, 0),
                            ("XREADGROUP", "GROUP", group, "e", "COUNT", 2, "CLAIM", 0, "STREAMS", x, ">"), ("XTRIM", x, "MAXLEN", 9, "ACKED"),
                            ("XTRIM", x, "MAXLEN", 8, "DELREF"), ("COPY", x, tag + "y", "REPLACE")):
                client.call(x, *command)
            (first, _), (second, _) = client.call(x, "XRANGE", x, "-", "+", "COUNT", 2)
            client.call(x, "XACK", x, group, first)
            client.call(x, "XDEL", x, second)
        eventually(lambda: equal(c))
        c.members[0].kill()
        c.members[0].start()
        eventually(lambda: equal(c))

        def tells_its_roles(m):  # what each is to each partition, for dashboards
            page, n = m.http("/metrics"), len(m.gomsg("cluster", "partitions"))
            assert len(re.findall(r'^gomsg_partition_role\{partition="\d+",role="(?:leader|follower)"\} 1$', page, re.M)) == n
            assert len(re.findall(r'^gomsg_partition_epoch\{partition="\d+"\} [1-9]', page, re.M)) == n
            led = int(m.metric("gomsg_partitions_led"))
            assert len(re.findall(r'^gomsg_partition_lag_records\{partition="\d+",node="[123]"\} \d+$', page, re.M)) == 2 * led
            return True
        for m in c.members:  # leaderships go back to the one that has returned
            eventually(lambda: tells_its_roles(m), retry=AssertionError)
        client.close()


@test("slow", "faults")
def what_is_acknowledged_at_quorum_survives_its_leader():
    rounds, writers = (3, 4) if SHORT else (8, 6)
    with Cluster(3, "--kv.ack=quorum") as c:
        stop = threading.Event()
        acked = [dict() for _ in range(writers)]
        failures = []
        gaps = []

        def write(w):
            client = Client(c)
            n = 0
            last = time.monotonic()
            try:
                while not stop.is_set():
                    key = "key:%d:%d" % (w, n % 40)
                    n += 1
                    if client.call(key, "SET", key, str(n)) == b"OK":
                        acked[w][key] = n
                        gaps.append(time.monotonic() - last)
                        last = time.monotonic()
            except Exception as e:  # told by the test's thread
                failures.append(e)
            client.close()

        threads = [threading.Thread(target=write, args=(w,)) for w in range(writers)]
        for t in threads:
            t.start()
        probe = Client(c)
        time.sleep(1)
        for r in range(rounds):
            victim = led_by(c, probe, ["key:%d:%d" % (w, i) for w in range(writers) for i in range(5)])
            victim.kill()
            time.sleep(2.5)
            victim.begin()
            eventually(victim.is_ready)
            time.sleep(1)
        stop.set()
        for t in threads:
            t.join()
        assert not failures, failures[0]
        for w in range(writers):
            for key, n in acked[w].items():
                assert int(probe.get(key) or 0) >= n, "%s was acknowledged as %d" % (key, n)
        total = sum(max(a.values(), default=0) for a in acked)
        print("%d writes, longest gap %.2f s" % (total, max(gaps)))
        eventually(lambda: equal(c))
        probe.close()


@test("slow", "faults")
def a_value_of_any_size_survives_its_leader():
    """Longer than any message between nodes: it goes to the followers in pieces, and the other keys of the node go on meanwhile."""
    size = (40 if THREADS else 170) << 20  # ThreadSanitizer replicates a few MB a second
    # Beside a sanitizer one piece of it can take longer than replicas may lag.
    with Cluster(3, "--kv.ack=quorum", *(["--cluster.replica_lag_max=30s"] if SHORT else [])) as c:
        client = Client(c)
        assert client.call("big", "SET", "big", "small") == b"OK"
        leader, stop, gaps = client.last["big"], threading.Event(), [0]
        others = [k for k in ("k%d" % i for i in range(200)) if client.call(k, "SET", k, "1") == b"OK" and client.last[k] is leader][:5]

        def write():
            last = time.monotonic()
            while not stop.is_set():
                for k in others:
                    client.call(k, "SET", k, "2")
                gaps.append(time.monotonic() - last)
                last = time.monotonic()
        thread = threading.Thread(target=write)
        thread.start()
        begin, conn = time.monotonic(), Resp(leader.ports["resp"], timeout=90)
        assert conn.call("SET", "big", b"0123456789abcdef" * (size // 16)) == b"OK"
        print("a value of %d MB was replicated after %.1f s, longest gap of other keys %.2f s" % (size >> 20, time.monotonic() - begin, max(gaps)))
        stop.set()
        thread.join()
        conn.close()
        leader.kill()
        assert client.call("big", "STRLEN", "big") == size
        assert client.call("big", "GETRANGE", "big", "-20", "-1") == b"cdef0123456789abcdef"
        assert "leaves the ISR" not in leader.log()
        client.close()


@test("slow", "faults")
def who_is_the_last_waits_for_no_snapshot_when_it_stops():
    """A snapshot is valid when others have what it shows; nobody is there any more."""
    with Cluster(3, "--log.segment_bytes=1mb", "--kv.snapshot_log_bytes=1mb", *LEASE) as c:
        client = Client(c)
        client.call("a", "SET", "a", "small")
        last = client.last["a"]
        conn = Resp(last.ports["resp"])
        for m in c.members:
            if m is not last:
                m.kill()
        for taken in range(8):
            try:
                conn.call("SET", "a", "v" * 500000)  # until its lease ends
            except RespError as e:
                assert str(e).startswith("CLUSTERDOWN") and taken >= 3, (e, taken)  # three make a snapshot due
                break
        client.close()
        conn.close()
        time.sleep(2 * PATIENCE)  # the lease is over
        eventually(lambda: glob.glob(os.path.join(last.data, "p-*/kv/snapshot-*.tmp")))
        last.stop()
        assert re.search("a snapshot failed.*error=CANCELLED", last.log())


@test("slow", "faults")
def who_asks_for_two_copies_gets_them_of_two():
    """Rule 12: with two replicas the bar is 1 when nobody asked; cluster.min_insync: 2 in so many words is 2."""
    for asked, health in ((False, "degraded"), (True, "below min_insync")):
        with Cluster(3, "--cluster.replication_factor=2", *(["--cluster.min_insync=2"] if asked else [])) as c:
            rows = lambda: c.members[0].gomsg("cluster", "partitions")
            eventually(lambda: len(rows()) > 0 and all(r["health"] == "ok" for r in rows()))
            c.members[2].kill()
            eventually(lambda: {r["health"] for r in rows() if "3" in r["replicas"].split(",")} == {health})
            eventually(lambda: {r["health"] for r in rows() if "3" not in r["replicas"].split(",")} <= {"ok"})


@test("slow", "faults")
def who_was_away_gets_a_snapshot():
    with Cluster(3, "--log.segment_bytes=1mb", "--kv.snapshot_log_bytes=4mb", "--kv.snapshot_keep_bytes=1mb") as c:
        client = Client(c)
        away = c.members[2]
        client.call("a", "SET", "a", "b")
        eventually(lambda: equal(c))
        away.kill()
        time.sleep(2)
        for i in range(4000):
            client.call("k%d" % (i % 500), "SET", "k%d" % (i % 500), "v" * 8000)
        for m in c.members[:2]:
            m.gomsg("snapshot")
        client.call("a", "SET", "a", "c")
        away.begin()
        eventually(away.is_ready)
        eventually(lambda: equal(c), timeout=40)
        eventually(lambda: away.metric("gomsg_replica_snapshots_total") > 0)
        client.close()


@test("slow", "faults")
def followers_drop_what_is_settled_in_a_queue():
    """One message stays, all that come after it are acknowledged: the segments in between go on every node, not on the leader alone (rule 7)."""
    with Cluster(3, "--log.segment_bytes=1mb") as c:
        for m in c.members:
            eventually(lambda: "protocol=amqp" in m.log())
        ports = [int(re.findall(r'protocol=amqp address=\S+:(\d+)', m.log())[-1]) for m in c.members]
        a = Amqp(ports[0])
        a.declare("q")
        a.confirm_select()
        a.publish("q", b"stays")
        a.confirmed()
        holder = Amqp(ports[0])
        assert holder.get("q", no_ack=False)[3] == b"stays"
        size = lambda m: disk_held(m, "p-*/queue/*/*.log")
        peak, published, settled = 0, 1, {1}

        def one_round():
            nonlocal peak, published
            for _ in range(60):
                a.publish("q", b"x" * 50000)
            published += 60
            while len(settled) < published:
                ok, tag, multiple = a.confirmed()
                assert ok
                settled.update(range(1, tag + 1) if multiple else [tag])
            for _ in range(60):
                assert a.get("q", no_ack=True) is not None
            sizes = [size(m) for m in c.members]
            peak = max(peak, *sizes)
            return published > 1000 and max(sizes) < published * 50000 // 2
        eventually(one_round, timeout=90, every=0.3, retry=AssertionError)
        print("%d MB went through; at most %.1f MB lay on a node" % (published // 20, peak / 1e6))
        holder.close()
        a.close()
        for m in c.members:  # whoever leads has the one that was kept
            m.kill()
        for m in c.members:
            m.begin()
        for m in c.members:
            eventually(m.is_ready)
        ports = [int(re.findall(r'protocol=amqp address=\S+:(\d+)', m.log())[-1]) for m in c.members]

        def kept():
            try:
                b = Amqp(ports[1])
                got = b.get("q")
                b.close()
                return got is not None and got[3] == b"stays"
            except (OSError, EOFError, AmqpClosed):
                return False
        eventually(kept, every=0.1)


@test("faults")
def who_is_stopped_hands_over_first():
    with Cluster() as c:
        client = Client(c)
        keys = ["key:%d" % i for i in range(40)]
        for k in keys:
            assert client.call(k, "SET", k, "1") == b"OK"
        leaver = led_by(c, client, keys)
        # Each new leader sets its lag allowance once. That change of the record would restart a handover.
        eventually(lambda: all(p["version"] > p["epoch"] for p in partitions(leaver)))
        stopping = threading.Thread(target=leaver.stop)
        stopping.start()
        gap, last, n = 0, time.monotonic(), 1
        while stopping.is_alive() or n < 3:
            n += 1
            for k in keys:
                while client.call(k, "SET", k, str(n)) is UNKNOWN:
                    pass
                gap, last = max(gap, time.monotonic() - last), time.monotonic()
        print("longest gap %.2f s" % gap)
        assert " msg=\"handing over leadership\"" in leaver.log()
        aborted = [line for line in leaver.log().splitlines() if "handover aborted" in line]
        assert all("another replica is ready sooner" in line for line in aborted), aborted
        for k in keys:
            assert int(client.get(k)) == n
        client.close()


@test("slow", "faults")
def who_is_stopped_outwaits_a_successor_that_stalls():
    """It would lead next, and lacks what was answered at level leader: more than its socket holds."""
    for returns in (True, False):
        with Cluster(3, "--cluster.total_partitions=1", "--kv.ack=leader", "--cluster.failure_timeout=%s" % ("60s" if returns else "3s"), "--cluster.lease=2s") as c:
            client = Client(c)
            assert client.call("k", "SET", "k", "0") == b"OK"
            eventually(lambda: equal(c) and all(m.gomsg("cluster", "health")["healthy"] for m in c.members))
            _, second, _ = (c.members[int(n) - 1] for n in c.members[0].gomsg("cluster", "partitions")[0]["replicas"].split(","))
            if second is eventually(c.controller):  # its stall would end the lease
                second.gomsg("cluster", "transfer-leader", "0", str(c.members.index(second) + 1))
                eventually(lambda: equal(c))
                _, second, _ = (c.members[int(n) - 1] for n in second.gomsg("cluster", "partitions")[0]["replicas"].split(","))
            assert client.call("k", "SET", "k", "1") == b"OK"
            leaver = client.last["k"]
            second.signal(signal.SIGSTOP)
            for n in range(12):
                assert client.call("k", "SET", "k", b"%02d" % n + os.urandom(1 << 20)) == b"OK"
            stopping = threading.Thread(target=leaver.stop)
            stopping.start()
            eventually(lambda: "handover aborted" in leaver.log() or not stopping.is_alive())
            if not returns:
                stopping.join()
            second.signal(signal.SIGCONT)
            stopping.join()
            assert client.call("k", "GETRANGE", "k", "0", "1") == b"11"
            assert re.search(r"partition 0: led by node \d instead of node %d" % (c.members.index(leaver) + 1), leaver.log())
            client.close()


@test("slow", "faults")
def who_is_stopped_waits_for_followers_that_left_the_in_sync_set():
    """One would lead next, without what was answered at level leader. They leave before the stop, or during it."""
    for before in (True, False):
        with Cluster(5, "--cluster.total_partitions=1", "--kv.ack=leader", "--cluster.failure_timeout=60s") as c:
            client = Client(c)
            assert client.call("k", "SET", "k", "0") == b"OK"
            eventually(lambda: all(m.gomsg("cluster", "health")["healthy"] for m in c.members))
            replicas = [c.members[int(n) - 1] for n in c.members[0].gomsg("cluster", "partitions")[0]["replicas"].split(",")]
            leaver, controller = replicas[0], eventually(c.controller)
            if controller in replicas[1:]:  # its stall would end the lease
                leaver = controller
                leaver.gomsg("cluster", "transfer-leader", "0", str(c.members.index(leaver) + 1))
            eventually(lambda: client.call("k", "SET", "k", "1") == b"OK" and client.last["k"] is leaver)
            followers = [m for m in replicas if m is not leaver]
            for m in followers:
                m.signal(signal.SIGSTOP)
            for n in range(12):
                assert client.call("k", "SET", "k", b"%02d" % n + os.urandom(1 << (17 if THREADS else 20))) == b"OK"
            stopping = threading.Thread(target=leaver.stop)
            if not before:
                stopping.start()
            eventually(lambda: leaver.log().count("left the ISR") >= 2)
            if before:
                stopping.start()
            stopping.join(1)
            for m in followers:
                m.signal(signal.SIGCONT)
            stopping.join()
            assert re.search(r"partition 0: led by node \d instead of node %d" % (c.members.index(leaver) + 1), leaver.log())
            assert client.call("k", "GETRANGE", "k", "0", "1") == b"11"
            client.close()


@test("slow", "faults")
def a_paused_leader_takes_nothing_with_it():
    """Cut off by a pause: whoever led comes back as a follower, and what it took without its lease is nobody's promise."""
    with Cluster(3, "--kv.ack=quorum") as c:
        client = Client(c)
        keys = ["key:%d" % i for i in range(40)]
        for i, k in enumerate(keys):
            assert client.call(k, "SET", k, str(i)) == b"OK"
        victim = led_by(c, client, keys)
        victim.signal(signal.SIGSTOP)
        others = types.SimpleNamespace(members=[m for m in c.members if m is not victim])
        rest = Client(others)
        begin = time.monotonic()
        for i, k in enumerate(keys):
            while rest.call(k, "SET", k, str(1000 + i)) is UNKNOWN:
                pass
        print("paused leader: all keys written after %.2f s" % (time.monotonic() - begin))
        victim.signal(signal.SIGCONT)
        eventually(lambda: equal(c))
        for i, k in enumerate(keys):
            assert int(rest.get(k)) == 1000 + i
        client.close()
        rest.close()


if __name__ == "__main__":
    run_tests()
