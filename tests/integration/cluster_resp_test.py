"""RESP in a cluster of three real nodes: redirects, CLUSTER, READONLY, transactions, publish and subscribe, blocked clients, WAIT; what clients that follow the
cluster protocol rely on, byte for byte."""
import contextlib
import os
import select
import site
import socket
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from node import BUILD, PATIENCE, UNREACHABLE, eventually, thread_held  # noqa: E402
from runner import run_tests, test  # noqa: E402
from rig import fault_cluster  # noqa: E402
from wire import RespError  # noqa: E402

SLOTS = 16384


def crc16(data):
    crc = 0
    for byte in data:
        crc ^= byte << 8
        for _ in range(8):
            crc = ((crc << 1) ^ 0x1021 if crc & 0x8000 else crc << 1) & 0xFFFF
    return crc


def slot_of(key):
    key = key.encode()
    begin = key.find(b"{")
    if begin >= 0:
        end = key.find(b"}", begin + 1)
        if end > begin + 1:
            key = key[begin + 1:end]
    return crc16(key) % SLOTS


def refused(c, *command):
    """The error a command is answered with."""
    try:
        r = c.call(*command)
    except RespError as e:
        return str(e)
    raise AssertionError("%r was answered %r" % (command, r))


def formed(**config):
    cluster = fault_cluster(3, loopback=True, config={k.replace("_", ".", 1): v for k, v in config.items()})
    cluster.start()
    cluster.wait_formed()
    return cluster


def node_of(cluster, key):
    return cluster.leader_of_slot(slot_of(key))


def served(cluster, key, *command):
    """The first answer that is no error, of whoever leads: each node hears of a new leader at its own time."""
    def ask():
        node = node_of(cluster, key)
        assert node is not None
        answers = node.resp().pipeline([command])
        assert not isinstance(answers[0], RespError), answers
        return answers
    return eventually(ask, retry=(AssertionError, UNREACHABLE))[0]


def other_than(cluster, *nodes):
    return next(n for n in cluster.living() if n not in nodes)


def key_led_by(cluster, node, tag=""):
    """A key whose slot that node leads."""
    return next(k for k in ("%skey:%d" % (tag, i) for i in range(10000)) if node_of(cluster, k) is node)


# ---- what the nodes say of the cluster --------------------------------------------------------------------------------
@test
def every_slot_has_one_leader_and_nodes_have_addresses():
    with formed() as cluster:
        for n in cluster.nodes.values():
            c = n.resp()
            seen = {}
            for first, last, leader, *replicas in c.call("CLUSTER", "SLOTS"):
                assert len(leader) == 4 and leader[0] and leader[1] and len(leader[2]) == 40, leader
                for slot in range(first, last + 1):
                    assert slot not in seen, slot
                    seen[slot] = leader[2]
                for r in replicas:
                    assert r[0] and r[2] != leader[2], r
            assert len(seen) == SLOTS and len(set(seen.values())) == 3
            me = c.call("CLUSTER", "MYID")
            lines = c.call("CLUSTER", "NODES").decode().strip().split("\n")
            assert len(lines) == 3 and sum("myself,master" in line for line in lines) == 1
            mine = next(line for line in lines if "myself" in line).split(" ")
            assert mine[0] == me.decode() and mine[1].startswith("%s:%d@" % (n.host, n.ports["resp"])), mine
            listed = set()
            for r in (r for line in lines for r in line.split(" ")[8:]):
                a, _, b = r.partition("-")
                listed |= set(range(int(a), int(b or a) + 1))
            assert len(listed) == SLOTS
            shards = [dict(zip(s[::2], s[1::2])) for s in c.call("CLUSTER", "SHARDS")]
            assert sum(sum(b - a + 1 for a, b in zip(s[b"slots"][::2], s[b"slots"][1::2])) for s in shards) == SLOTS
            assert all(len(s[b"nodes"]) == 1 for s in shards)
            info = c.call("CLUSTER", "INFO").decode()
            assert "cluster_state:ok" in info and "cluster_known_nodes:3" in info and "cluster_size:3" in info
            assert c.call("CLUSTER", "KEYSLOT", "{user}:1") == slot_of("user")
            assert b"mode" in c.call("HELLO", "3") and c.call("HELLO", "3")[b"mode"] == b"cluster"
            assert c.call("CLUSTER", "REPLICAS", me) == []  # no replica address without logins
        ids = {bytes(n.resp().call("CLUSTER", "MYID")) for n in cluster.nodes.values()}
        assert len(ids) == 3


@test("slow", "faults")
def links_are_listed_both_ways():
    with formed() as cluster:
        ids = {i: bytes(n.resp().call("CLUSTER", "MYID")) for i, n in cluster.nodes.items()}
        for i, n in cluster.nodes.items():
            def whole():
                links = [dict(zip(x[::2], x[1::2])) for x in n.resp().call("CLUSTER", "LINKS")]
                ends = [(x[b"direction"], x[b"node"]) for x in links]
                return len(links) == 8 and all(ends.count((d, ids[o])) == 2 for d in (b"to", b"from") for o in ids if o != i) and links

            eventually(whole, retry=UNREACHABLE)
            now = time.time() * 1000
            for x in whole():
                assert list(x) == [b"direction", b"node", b"create-time", b"events", b"send-buffer-allocated", b"send-buffer-used"], x
                assert now - 3600000 < x[b"create-time"] <= now + 5000 and x[b"events"] in (b"r", b"rw") and x[b"send-buffer-used"] <= x[b"send-buffer-allocated"], x
        c = cluster.nodes[1].resp()
        c.call("HELLO", "3")
        assert all(isinstance(x, dict) for x in c.call("CLUSTER", "LINKS"))
        cluster.nodes[3].kill()
        eventually(lambda: not any(x[b"node"] == ids[3] for x in c.call("CLUSTER", "LINKS")))


def listed_nodes(c):
    """CLUSTER NODES as {host: (hostname field, slot ranges)}."""
    rows = [line.split() for line in c.call("CLUSTER", "NODES").decode().splitlines()]
    return {r[1].split(":")[0]: (r[1].partition(",")[2], r[8:]) for r in rows}


def like_redisson(node):
    c = node.resp()
    c.call("PING")
    return c


@test
def the_slot_map_is_adapted_only_for_the_libraries_that_need_it():
    with formed() as cluster:
        node = cluster.nodes[1]
        c = like_redisson(node)
        assert socket.inet_aton(listed_nodes(c)[node.host][0]) == socket.inet_aton(node.host)
        c.call("CLIENT", "SETINFO", "LIB-NAME", "Lettuce")
        for other in (c, node.resp()):
            assert not any(alias for alias, _ in listed_nodes(other).values())


@test("slow")
def the_redisson_workarounds_can_be_disabled():
    with formed(resp_redisson_workarounds="no") as cluster:
        assert not any(alias for alias, _ in listed_nodes(like_redisson(cluster.nodes[1])).values())


@test("slow", "faults")
def redisson_sees_a_new_address_for_a_node_that_gains_slots():
    with formed() as cluster:
        c, plain, victim = like_redisson(cluster.nodes[1]), cluster.nodes[1].resp(), cluster.nodes[2]
        host, before = victim.host, listed_nodes(c)
        survivors = before.keys() - {host}
        victim.kill()
        eventually(lambda: not listed_nodes(c)[host][1])
        failed = listed_nodes(c)
        assert all(failed[h][0] != before[h][0] for h in survivors), (before, failed)
        eventually(lambda: listed_nodes(like_redisson(cluster.nodes[3])) == failed)
        victim.start()
        eventually(lambda: listed_nodes(c)[host][1] == before[host][1])
        announced = listed_nodes(c)
        assert all(announced[h][0] == failed[h][0] for h in survivors), (failed, announced)
        eventually(lambda: listed_nodes(plain)[host][1] == before[host][1])
        assert listed_nodes(c) == announced


@test
def what_the_controller_does_is_refused_with_a_hint():
    with formed() as cluster:
        c = cluster.nodes[1].resp()
        for command in (("ADDSLOTS", "1"), ("SETSLOT", "1", "STABLE"), ("MEET", "127.0.0.1", "1"), ("FAILOVER",), ("RESET",)):
            assert "is not supported" in refused(c, "CLUSTER", *command), command
        assert "gomsgctl cluster" in refused(c, "REPLICAOF", "127.0.0.1", "6379") and "gomsgctl cluster" in refused(c, "FAILOVER")
        assert "gomsgctl cluster" in refused(c, "PSYNC", "?", "-1")
        kind, offset, followers = c.call("ROLE")
        assert kind == b"master" and offset >= 0
        assert sorted(int(port) for _, port, _ in followers) == sorted(n.ports["resp"] for n in cluster.nodes.values() if n is not cluster.nodes[1]), followers
        assert refused(c, "SELECT", "1") == "ERR SELECT is not allowed in cluster mode"
        assert c.call("SELECT", "0") == b"OK" and c.call("ASKING") == b"OK"


@test("slow", "faults")
def a_cluster_may_have_several_databases():
    with formed() as cluster:
        key = "k"
        leader = node_of(cluster, key)
        other_than(cluster, leader).ctl("config", "set", "resp.cluster_databases", "4")
        c = leader.resp()
        eventually(lambda: c.call("CONFIG", "GET", "cluster-databases") == [b"cluster-databases", b"4"])
        assert refused(c, "SELECT", "4") == "ERR DB index is out of range" and refused(c, "MOVE", key, "9") == "ERR DB index is out of range"
        for db in range(4):
            assert c.call("SELECT", str(db)) == b"OK" and c.call("SET", key, "in %d" % db) == b"OK"
        assert c.call("CLUSTER", "COUNTKEYSINSLOT", str(slot_of(key))) == 1
        assert c.call("MOVE", key, "0") == 0 and c.call("DEL", key) == 1
        assert c.call("SELECT", "2") == b"OK" and c.call("MOVE", key, "3") == 1
        assert c.call("SELECT", "1") == b"OK" and c.call("COPY", key, key, "DB", "2") == 1
        assert refused(c, "SWAPDB", "0", "1") == "ERR SWAPDB is not allowed in cluster mode"
        assert c.call("WAIT", "2", "5000") == 2
        leader.kill()
        eventually(lambda: node_of(cluster, key) not in (None, leader), retry=UNREACHABLE)
        c = node_of(cluster, key).resp()
        got = []
        for db in range(4):
            assert c.call("SELECT", str(db)) == b"OK"
            eventually(lambda: c.call("PING") == b"PONG" and not isinstance(c.pipeline([("GET", key)])[0], Exception))
            got.append(c.call("GET", key))
        assert got == [b"in 0", b"in 1", b"in 1", b"in 2"], got


# ---- redirects -----------------------------------------------------------------------------------------------------------
@test("slow")
def keys_are_redirected_to_their_leader():
    with formed() as cluster:
        for i in range(60):
            key = "k:%d" % i
            leader = node_of(cluster, key)
            wrong = other_than(cluster, leader)
            assert refused(wrong.resp(), "SET", key, i) == "MOVED %d %s:%d" % (slot_of(key), leader.host, leader.ports["resp"])
            assert leader.resp().call("SET", key, i) == b"OK"
            assert leader.resp().call("GET", key) == b"%d" % i
        c = cluster.nodes[1].resp()
        assert refused(c, "MSET", "a", "1", "b", "2") == "CROSSSLOT Keys in request don't hash to the same slot"
        assert node_of(cluster, "{t}a").resp().call("MSET", "{t}a", "1", "{t}b", "2") == b"OK"
        # a pipeline mixes what is here and what is not
        here, away = key_led_by(cluster, cluster.nodes[1]), key_led_by(cluster, cluster.nodes[2])
        replies = c.pipeline([("SET", here, "x"), ("SET", away, "y"), ("GET", here), ("GET", away)])
        assert replies[0] == b"OK" and replies[2] == b"x"
        assert all(str(r).startswith("MOVED ") for r in (replies[1], replies[3])), replies
        sizes = [n.resp().call("DBSIZE") for n in cluster.nodes.values()]
        assert sum(sizes) == 63, sizes
        found = set()
        for n in cluster.nodes.values():
            cursor = b"0"
            while True:
                cursor, keys = n.resp().call("SCAN", cursor, "COUNT", "7")
                found |= set(keys)
                if cursor == b"0":
                    break
        assert len(found) == 63
        slot = slot_of("{t}a")
        owner = node_of(cluster, "{t}a").resp()
        assert owner.call("CLUSTER", "COUNTKEYSINSLOT", slot) == 2
        assert set(owner.call("CLUSTER", "GETKEYSINSLOT", slot, 10)) == {b"{t}a", b"{t}b"}
        assert len(owner.call("CLUSTER", "GETKEYSINSLOT", slot, 1)) == 1


@test
def keys_with_values_are_of_one_slot():
    """MSETEX counts its keys, with a value behind each."""
    with formed() as cluster:
        leader = node_of(cluster, "{t}a")
        c, other = leader.resp(), key_led_by(cluster, leader, "other:")
        assert c.call("MSETEX", 2, "{t}a", other, "{t}b", 2, "EX", 100) == 1
        assert c.call("MGET", "{t}a", "{t}b") == [other.encode(), b"2"]
        assert refused(c, "MSETEX", 2, "{t}a", 1, other, 2).startswith("CROSSSLOT")
        assert refused(other_than(cluster, leader).resp(), "MSETEX", 2, "{t}a", 1, "{t}b", 2).startswith("MOVED %d " % slot_of("{t}a"))


@test("slow")
def transactions_stay_in_a_slot():
    with formed() as cluster:
        leader = node_of(cluster, "{t}a")
        c = leader.resp()
        assert c.pipeline([("MULTI",), ("SET", "{t}a", "1"), ("INCR", "{t}a"), ("EXEC",)])[-1] == [b"OK", 2]
        wrong = other_than(cluster, leader).resp()
        replies = wrong.pipeline([("MULTI",), ("SET", "{t}a", "1"), ("EXEC",)])
        assert str(replies[1]).startswith("MOVED ") and str(replies[2]).startswith("EXECABORT"), replies
        second = key_led_by(cluster, leader, "other:")
        replies = c.pipeline([("MULTI",), ("SET", "{t}a", "5"), ("SET", second, "5"), ("EXEC",)])
        assert str(replies[3]).startswith("CROSSSLOT"), replies
        assert c.call("GET", "{t}a") == b"2"
        assert c.call("WATCH", "{t}a") == b"OK"
        assert leader.resp().call("SET", "{t}a", "9") == b"OK"
        assert c.pipeline([("MULTI",), ("SET", "{t}a", "8"), ("EXEC",)])[-1] is None
        # Watched keys may be of other slots that this node leads.
        for change in (False, True):
            assert c.call("WATCH", "{t}a") == b"OK" and c.call("WATCH", second) == b"OK"
            if change:
                leader.resp().call("SET", second, "1")
            assert c.pipeline([("MULTI",), ("SET", "{t}a", "8"), ("EXEC",)])[-1] == (None if change else [b"OK"])
        # SORT answers for its own keys only.
        assert c.pipeline([("DEL", "{t}a"), ("RPUSH", "{t}a", "2", "1"), ("SORT", "{t}a", "STORE", "{t}b")])[-1] == 2
        assert refused(c, "SORT", "{t}a", "STORE", second).startswith("CROSSSLOT")
        c.pipeline([("RPUSH", "{t}ids", 1, 2), ("MSET", "{t}w1", 9, "{t}w2", 8)])
        assert c.call("SORT", "{t}ids", "BY", "{t}w*", "GET", "#", "GET", "{t}w*") == [b"2", b"8", b"1", b"9"]
        c.call("DEL", "{t}ids", "{t}w1", "{t}w2")
        for pattern in "w*", "{u}*", "*{t}", "{t*}", "{}{t}*":
            for option in "BY", "GET":
                assert f"{option} option of SORT denied in Cluster mode" in refused(c, "SORT", "{t}a", option, pattern)


@test("slow", "faults")
def functions_are_on_every_node():
    """Clients load a library on each node, and delete it on each; one does for all."""
    library = "#!lua name=l\nredis.register_function('up', function(keys) return redis.call('INCR', keys[1]) end)"
    with formed() as cluster:
        clients = {n: n.resp() for n in cluster.living()}
        assert [c.call("FUNCTION", "LOAD", library) for c in clients.values()] == [b"l"] * 3
        for node, c in clients.items():
            assert c.call("FCALL", "up", 1, key_led_by(cluster, node)) == 1
            assert refused(c, "FCALL", "up", 1, key_led_by(cluster, other_than(cluster, node))).startswith("MOVED ")
        assert "already exists" in refused(c, "FUNCTION", "LOAD", library + " ")
        assert [c.call("FUNCTION", "DELETE", "l") for c in clients.values()] == [b"OK"] * 3
        assert all(c.call("FUNCTION", "LIST") == [] for c in clients.values())
        users_are_on_every_node(cluster, list(clients))


def is_closed(c):
    try:
        c.call("PING")
    except (EOFError, OSError):
        return True
    return False


def users_are_on_every_node(cluster, nodes):
    """A change is in force on all nodes when it is answered, and after a restart."""
    first, second, third = (n.resp() for n in nodes)
    key = key_led_by(cluster, nodes[1])
    assert [c.call("ACL", "SETUSER", "ada", "on", ">secret", "~" + key, "+get") for c in (first, second, third)] == [b"OK"] * 3
    assert second.call("AUTH", "ada", "secret") == b"OK" and second.call("GET", key) == b"1"
    assert refused(second, "SET", key, "1") == "NOPERM User ada has no permissions to run the 'set' command"
    assert first.call("ACL", "SETUSER", "ada", "-get") == b"OK"
    assert refused(second, "GET", key).startswith("NOPERM ")
    hearer = nodes[2].resp()
    assert first.call("ACL", "SETUSER", "ada", "&news", "+subscribe") == b"OK"
    assert hearer.call("AUTH", "ada", "secret") == b"OK" and hearer.call("SUBSCRIBE", "news")[0] == b"subscribe"
    assert first.call("ACL", "SETUSER", "ada", "resetchannels") == b"OK"
    assert is_closed(hearer), "it hears a channel that it may not"
    assert third.call("ACL", "DELUSER", "ada") == 1
    assert is_closed(second), "a deleted user is still connected"
    assert first.call("CONFIG", "SET", "requirepass", "secret") == b"OK"
    nodes[1].kill()
    nodes[1].start()
    nodes[1].wait_ready()
    for n in nodes:
        c = n.resp()
        assert refused(c, "GET", key) == "NOAUTH Authentication required."
        assert c.call("AUTH", "secret") == b"OK" and c.call("CONFIG", "GET", "port")
    cluster.wait_healthy()  # a change does not wait for a node that is still fenced
    assert first.call("CONFIG", "SET", "requirepass", "") == b"OK"
    assert nodes[1].resp().call("ACL", "WHOAMI") == b"default"


@test
def replicas_answer_reads_that_allow_it():
    with formed() as cluster:
        leader = node_of(cluster, "r")
        assert leader.resp().call("SET", "r", "1") == b"OK"
        replica = other_than(cluster, leader).resp()
        assert refused(replica, "GET", "r").startswith("MOVED ")
        assert replica.call("READONLY") == b"OK"
        eventually(lambda: replica.call("GET", "r") == b"1")
        assert refused(replica, "SET", "r", "2").startswith("MOVED ")
        replies = replica.pipeline([("GET", "r"), ("SET", "r", "2"), ("GET", "r")])
        assert replies[0] == b"1" and str(replies[1]).startswith("MOVED ") and replies[2] == b"1", replies
        # PFCOUNT keeps what it counted in the string: the leader's does, a replica's only answers.
        leader.resp().call("PFADD", "{r}h", "a", "b", "c")
        eventually(lambda: replica.call("PFCOUNT", "{r}h") == 3)
        assert replica.call("GETRANGE", "{r}h", 15, 15) == b"\x80"
        assert leader.resp().call("PFCOUNT", "{r}h") == 3
        eventually(lambda: replica.call("GETRANGE", "{r}h", 15, 15) == b"\0")
        # What a replica was asked for is tracked there, too.
        replica.call("HELLO", 3)
        assert replica.call("CLIENT", "TRACKING", "ON") == b"OK" and replica.call("GET", "r") == b"1"
        assert leader.resp().call("SET", "r", "2") == b"OK"
        assert replica.reply() == [b"invalidate", [b"r"]] and replica.call("GET", "r") == b"2"
        assert replica.call("READWRITE") == b"OK"
        assert refused(replica, "GET", "r").startswith("MOVED ")


# ---- publish and subscribe ---------------------------------------------------------------------------------------------
@test("slow")
def messages_reach_subscribers_on_every_node():
    with formed() as cluster:
        subscribers = [n.resp(timeout=10 * PATIENCE) for n in cluster.nodes.values()]
        for c in subscribers:
            assert c.call("SUBSCRIBE", "news") == [b"subscribe", b"news", 1]
            c.send(c.encode("PSUBSCRIBE", "n*"))
            assert c.reply() == [b"psubscribe", b"n*", 2]
        for i, n in cluster.nodes.items():
            assert n.resp().call("PUBLISH", "news", "from %d" % i) == 2
        for c in subscribers:
            got = [tuple(c.reply()) for _ in range(6)]
            for i in cluster.nodes:
                assert (b"message", b"news", b"from %d" % i) in got and (b"pmessage", b"n*", b"news", b"from %d" % i) in got, got


@test("slow")
def a_message_reaches_all_nodes_or_is_refused():
    with formed() as cluster:
        subscribers = [cluster.nodes[i].resp(timeout=60 * PATIENCE) for i in (1, 2)]
        for c in subscribers:
            assert c.call("SUBSCRIBE", "news") == [b"subscribe", b"news", 1]
        long = os.urandom(1 << 20) * 20
        publisher = cluster.nodes[1].resp(timeout=60 * PATIENCE)
        assert publisher.call("PUBLISH", "news", long) == 1
        assert refused(publisher, "PUBLISH", "news", b"x" * (161 << 20)).startswith("ERR string exceeds maximum allowed size")
        assert publisher.call("PUBLISH", "news", "short") == 1
        for c in subscribers:
            assert c.reply() == [b"message", b"news", long]
            assert c.reply() == [b"message", b"news", b"short"]


@test("slow")
def shard_channels_belong_to_a_slot():
    with formed() as cluster:
        leader = node_of(cluster, "sc")
        other = other_than(cluster, leader)
        assert refused(other.resp(), "SPUBLISH", "sc", "x").startswith("MOVED %d " % slot_of("sc"))
        at_leader, at_replica = leader.resp(timeout=10 * PATIENCE), other.resp(timeout=10 * PATIENCE)
        assert at_leader.call("SSUBSCRIBE", "sc") == [b"ssubscribe", b"sc", 1]
        assert at_replica.call("SSUBSCRIBE", "sc") == [b"ssubscribe", b"sc", 1]
        assert str(refused(leader.resp(), "SSUBSCRIBE", "sc", "elsewhere")).startswith("CROSSSLOT")
        assert leader.resp().call("SPUBLISH", "sc", "hello") == 1
        assert at_leader.reply() == [b"smessage", b"sc", b"hello"] == at_replica.reply()
        assert leader.resp().call("PUBSUB", "SHARDNUMSUB", "sc") == [b"sc", 1]
        assert leader.resp().call("PUBSUB", "SHARDCHANNELS") == [b"sc"] and leader.resp().call("PUBSUB", "CHANNELS") == []


# ---- failures -------------------------------------------------------------------------------------------------------------
@test
def shard_channels_end_where_the_last_replica_goes():
    with formed() as cluster:
        number = 3
        gone = cluster.nodes[number]
        channel = next("c%d" % i for i in range(10000) if node_of(cluster, "c%d" % i) is not gone)
        # A replica serves subscribers too.
        c = gone.resp(timeout=60 * PATIENCE)
        c.call("READONLY")
        assert c.call("SSUBSCRIBE", channel) == [b"ssubscribe", channel.encode(), 1]
        # A follower that holds nothing any more.
        other = cluster.nodes[1]
        assert b"replicas" in other.resp().call("GOMSG", "cluster", "drain", str(number), "--replicas")
        assert c.reply() == [b"sunsubscribe", channel.encode(), 0]
        eventually(lambda: refused(gone.resp(), "SSUBSCRIBE", channel).startswith("MOVED "), retry=AssertionError)


@test("slow")
def blocked_clients_are_sent_on():
    """The partition of a client that waits in BLPOP is handed to another node: it is told where, and an element pushed there is not lost."""
    with formed() as cluster:
        leader = node_of(cluster, "jobs")
        waiting = leader.resp(timeout=20 * PATIENCE)
        waiting.send(waiting.encode("BLPOP", "jobs", "0"))
        time.sleep(0.2)
        partition = slot_of("jobs") * 32 // SLOTS
        target = other_than(cluster, leader)
        target_id = next(n["node"] for n in leader.ctl("cluster", "nodes") if n["name"] == target.name)
        writer, follower = leader.resp(), target.resp()
        writer.call("SET", "{jobs}k", "v")
        follower.send(follower.encode("SYNC"))
        follower.line()
        leader.ctl("cluster", "transfer-leader", partition, target_id)
        answer = waiting.reply()
        assert str(answer) == "MOVED %d %s:%d" % (slot_of("jobs"), target.host, target.ports["resp"]), answer
        eventually(lambda: target.resp().pipeline([("LPUSH", "jobs", "one")]) == [1])
        assert target.resp().call("LRANGE", "jobs", 0, -1) == [b"one"]
        assert writer.call("WAIT", 2, 0) == 2
        eventually(lambda: "resp: follower closed" in target.log())  # it lacks the keys that have come


def ask_for_handover(at, key, to):
    number = next(n["node"] for n in at.ctl("cluster", "nodes") if n["name"] == to.name)
    admin = at.resp()
    admin.send(admin.encode("GOMSG", "cluster", "transfer-leader", slot_of(key) * 32 // SLOTS, number))
    return admin


def blocked_in(node, *command):
    c = node.resp()
    c.send(c.encode(*command))
    eventually(lambda: b" flags=b" in node.resp().call("CLIENT", "LIST"), retry=UNREACHABLE)
    return c


def a_pop_that_waited_is_answered_when_it_is_committed(at, key, to):
    pusher = at.resp()
    pusher.call("CONFIG", "SET", "kv.ack", "quorum")
    popper = blocked_in(at, "BLPOP", key, 0)
    with thread_held(to.pid, "worker-2"):  # the data worker
        pusher.send(pusher.encode("RPUSH", key, "x"))
        assert not select.select([popper.sock], [], [], 0.2)[0]
    assert popper.reply() == [key.encode(), b"x"] and pusher.reply() == 1
    pusher.call("CONFIG", "SET", "kv.ack", "leader")


def wait_covers_a_pop_that_waited(at, key, to):
    mover = blocked_in(at, "BLMOVE", "{%s}l" % key, "{%s}l" % key, "LEFT", "LEFT", 0)
    with thread_held(to.pid, "worker-2"):  # the data worker
        at.resp().call("RPUSH", "{%s}l" % key, "x")
        assert mover.reply() == b"x"
        assert [mover.call("WAIT", n, 20) for n in (2, 0, 2)] == [0, 0, 0]
    assert mover.call("WAIT", 2, 0) == 2 and mover.call("DEL", "{%s}l" % key) == 1


def waitaof_covers_what_wait_has_confirmed(at, key, to):
    c = at.resp()
    with thread_held(to.pid, "sync"):
        said = c.pipeline([("SET", key, "v"), ("DEL", key), ("WAIT", 2, 1000), ("WAITAOF", 0, 2, 20)])
    assert said[3][1] < 2, said


def waitaof_covers_entries_of_a_shared_stream(cluster, at, to):
    key = next(k for k in map("shared%d".__mod__, range(10000)) if node_of(cluster, k) is at)
    at.ctl("topics", "create", key, "--redis-stream")
    served(cluster, key, "XADD", key, "*", "a", 1)
    c = at.resp(timeout=20 * PATIENCE)
    for held, asked in ((to, (0, 2)), (at, (1, 0))):
        with thread_held(held.pid, "sync"):
            c.send(c.encode("XADD", key, "*", "a", 1) + c.encode("WAIT", 2, 0) + c.encode("WAITAOF", *asked, 0))
            time.sleep(0.3)
            early = c.sock.recv(999, socket.MSG_PEEK) if select.select([c.sock], [], [], 0)[0] else b""
        assert b"*2" not in early, early
        assert b"-" in c.reply() and c.reply() == 2 and all(n >= least for n, least in zip(c.reply(), asked))
        assert c.call("WAITAOF", 1, 2, 0) == c.call("WAITAOF", 0, 0, 0) == [1, 2]
    with thread_held(to.pid, "worker-2"):  # the data worker
        other = at.resp(timeout=20 * PATIENCE)
        other.send(other.encode("XADD", key, "*", "a", 1) + other.encode("WAIT", 2, 20) + other.encode("PUBLISH", key, 1))
        eventually(lambda: b"cmd=publish" in c.call("CLIENT", "LIST"))
        assert c.call("WAITAOF", 0, 0, 0) == [1, 2]  # another's entry does not count
    assert b"-" in other.reply() and other.reply() == 0 and other.reply() == 0 and other.call("WAIT", 2, 0) == 2


def a_partition_that_is_being_handed_over_is_not_left_out(at, key, to):
    def file_has_key(c):
        c.send(c.encode("SYNC"))
        f = c.sock.makefile("rb")
        head = next(line for line in f if line.strip())
        return b"try again" in head or key.encode() in f.read(int(head[1:]))

    def holds_throughout(check):
        deadline = time.monotonic() + 20 * PATIENCE
        while at.log().count("handover aborted") == given_up:
            assert time.monotonic() < deadline
            if not check(at.resp(timeout=20 * PATIENCE)):
                return False
        return True

    checks = [lambda c: c.call("DBSIZE") == 1,
              lambda c: c.call("KEYS", "*") == [key.encode()],
              lambda c: c.call("SCAN", 0, "COUNT", 1000)[1] == [key.encode()],
              lambda c: c.pipeline([("MULTI",), ("DBSIZE",), ("EXEC",)])[2] == [1],
              lambda c: c.call("EVAL", "return redis.call('DBSIZE')", 0) == 1,
              file_has_key]
    at.resp().call("SET", key, "v")
    given_up = at.log().count("handover aborted")
    with thread_held(to.pid, "worker-2"), ThreadPoolExecutor(len(checks)) as pool:
        admin = ask_for_handover(at, key, to)
        held = list(pool.map(holds_throughout, checks))
    admin.close()
    assert all(held), held


def a_partition_that_is_yet_to_be_opened_is_not_left_out(at, key, to):
    def is_elected():
        me, slots = c.pipeline([("CLUSTER", "MYID"), ("CLUSTER", "SLOTS")])  # an error while it has no lease
        return isinstance(slots, list) and any(s[0] <= slot_of(key) <= s[1] and s[2][2] == me for s in slots)

    asked = [[("DBSIZE",)], [("KEYS", "*")], [("SCAN", 0, "COUNT", 1000)], [("FLUSHALL",)], [("SYNC",)],
             [("MULTI",), ("FLUSHALL",), ("EXEC",)], [("EVAL", "return redis.call('FLUSHALL')", 0)]]
    writer, c = at.resp(), to.resp()
    assert writer.pipeline([("SET", key, "v"), ("WAIT", 2, 0)]) == [b"OK", 2]
    patient, hasty = at.resp(timeout=20 * PATIENCE), at.resp(timeout=20 * PATIENCE)
    assert patient.pipeline([("SET", key, "v"), ("WAITAOF", 1, 2, 0)]) == [b"OK", [1, 2]]
    with thread_held(to.pid, "sync"):
        assert hasty.pipeline([("SET", key, "v"), ("WAIT", 2, 1000), ("WAITAOF", 1, 0, 0)])[2][1] < 2
    with contextlib.ExitStack() as unopened:
        with thread_held(to.pid, "worker-1"):  # the control worker
            admin = ask_for_handover(at, key, to)
            eventually(lambda: refused(at.resp(), "GET", key).startswith("MOVED "), retry=(AssertionError, UNREACHABLE))
            unopened.enter_context(thread_held(to.pid, "worker-2"))  # the data worker
        eventually(is_elected)
        with ThreadPoolExecutor(len(asked)) as pool:
            said = list(pool.map(lambda commands: first_line_of_last(to.resp(), commands), asked))
        assert all(line.startswith(b"-") for line in said), said
        assert b"# Keyspace" in c.call("INFO")
    admin.close()
    eventually(lambda: c.pipeline([("GETDEL", key)]) == [b"v"])
    # WAIT has confirmed the write, but only its leader hears of disks.
    assert refused(writer, "WAITAOF", 0, 1, 0).startswith("UNBLOCKED ")
    assert patient.call("WAITAOF", 1, 2, 0) == [1, 2]
    assert hasty.call("WAITAOF", 1, 0, 0)[0] == 1 and refused(hasty, "WAITAOF", 1, 2, 0).startswith("UNBLOCKED ")


def first_line_of_last(c, commands):
    c.pipeline(commands[:-1])
    c.send(c.encode(*commands[-1]))
    return c.line()


@test("slow", "faults")
def who_is_sent_to_a_successor_is_not_sent_back():
    """Clients follow MOVED at once and give up after five. So nobody is sent to a successor that has not heard of it yet, for a second."""
    # With min_insync 3, one follower can delay a commit.
    with formed(node_threads=1, cluster_failure_timeout="20s", cluster_replica_lag_max="60s", cluster_min_insync=3) as cluster:
        at = cluster.controller()
        key, to = key_led_by(cluster, at), other_than(cluster, at)
        to_id = next(n["node"] for n in at.ctl("cluster", "nodes") if n["name"] == to.name)
        c, admin = at.resp(timeout=20 * PATIENCE), at.resp()
        with thread_held(to.pid, "worker-1"):  # the control worker
            asked = [time.monotonic()]

            def sent_on():
                asked.append(time.monotonic())
                return refused(c, "GET", key).startswith("MOVED ")

            admin.send(admin.encode("GOMSG", "cluster", "transfer-leader", str(slot_of(key) * 32 // SLOTS), str(to_id)))
            eventually(sent_on, every=0.001, retry=AssertionError)
            assert time.monotonic() - asked[-2] > 0.9  # since the last one that was served
        c = to.resp()
        eventually(lambda: c.send(c.encode("SET", key, "v")) or c.reply() == b"OK")
        served(cluster, key, "DEL", key)
        key = key_led_by(cluster, at)
        a_partition_that_is_yet_to_be_opened_is_not_left_out(at, key, to)
        key = key_led_by(cluster, at)
        waitaof_covers_entries_of_a_shared_stream(cluster, at, to)
        for case in (wait_covers_a_pop_that_waited, a_pop_that_waited_is_answered_when_it_is_committed,
                     waitaof_covers_what_wait_has_confirmed, a_partition_that_is_being_handed_over_is_not_left_out):
            case(at, key, to)


@test("slow", "faults")
def transactions_shard_channels_and_idle_clients_wait_for_a_successor_too():
    with formed(node_threads=1, cluster_failure_timeout="20s") as cluster:
        at = cluster.controller()
        key, to = key_led_by(cluster, at), other_than(cluster, at)
        ids = {n["name"]: str(n["node"]) for n in at.ctl("cluster", "nodes")}
        names = {n: n.resp().call("CLUSTER", "MYID") for n in (at, to)}
        idle, multi, shard, watcher = (at.resp(timeout=20 * PATIENCE) for _ in range(4))

        def hand_over(node):
            """Returns a time at which it had not happened yet."""
            admin, looks = at.resp(), [time.monotonic()]

            def done():
                looks.append(time.monotonic())
                return any(first <= slot_of(key) <= last and leader[2] == names[node]
                           for first, last, leader, *_ in watcher.call("CLUSTER", "SLOTS"))

            admin.send(admin.encode("GOMSG", "cluster", "transfer-leader", str(slot_of(key) * 32 // SLOTS), ids[node.name]))
            eventually(done)
            return looks[-2]

        def sent_on(c, *command):
            eventually(lambda: c.send(c.encode(*command)) or str(c.reply()).startswith("MOVED "))
            return time.monotonic()

        # This client's wait ends early, and it asks nothing more until the next handover.
        with thread_held(to.pid, "worker-1"):  # the control worker
            hand_over(to)
            idle.send(idle.encode("GET", key))
            time.sleep(0.05)
        assert str(idle.reply()).startswith("MOVED ")
        time.sleep(1)
        hand_over(at)
        c = at.resp()
        eventually(lambda: c.send(c.encode("SET", key, "v")) or c.reply() == b"OK")
        eventually(lambda: c.call("WAIT", 2, 100) == 2)
        multi.call("MULTI")
        with thread_held(to.pid, "worker-1"), ThreadPoolExecutor(3) as pool:
            began = hand_over(to)
            asked = (idle, "GET", key), (multi, "GET", key), (shard, "SPUBLISH", key, "m")
            waited = [t - began for t in pool.map(lambda a: sent_on(*a), asked)]
        assert min(waited) > 0.9, waited


@test("faults")
def a_killed_leader_is_replaced_and_clients_find_the_next():
    with formed(kv_ack="quorum") as cluster:
        keys = ["key:%d" % i for i in range(200)]
        for k in keys:
            node_of_k = node_of(cluster, k)
            assert node_of_k.resp().call("SET", k, "before " + k) == b"OK"
        dead = node_of(cluster, keys[0])
        dead.kill()
        for k in keys:
            assert served(cluster, k, "GET", k) == b"before " + k.encode()
        for k in keys[:20]:
            assert served(cluster, k, "SET", k, "after") == b"OK"
        dead.start()
        dead.wait_ready()
        cluster.wait_healthy()
        for k in keys[:20]:
            assert served(cluster, k, "GET", k) == b"after"


@test("slow", "faults")
def a_reader_waits_for_what_a_lost_consumer_had():
    """XREADGROUP with CLAIM: how long it has been pending is known to the next leader, which answers when that is long enough."""
    with formed(kv_ack="quorum") as cluster:
        dead = node_of(cluster, "jobs")
        c = dead.resp()
        for command in ("XADD jobs 1-1 n 1", "XGROUP CREATE jobs g 0", "XREADGROUP GROUP g lost STREAMS jobs >"):
            c.call(*command.split())
        dead.kill()

        def read():
            n = node_of(cluster, "jobs")
            assert n is not None and n is not dead
            try:
                return n.resp(timeout=20 * PATIENCE).call(*"XREADGROUP GROUP g next BLOCK 0 CLAIM 4000 STREAMS jobs >".split())
            except RespError as e:  # it is not ready yet
                raise AssertionError from e
        [[_, [[number, _, idle, times]]]] = eventually(read, retry=(AssertionError, UNREACHABLE))
        assert number == b"1-1" and idle >= 4000 and times == 1, (number, idle, times)
        eventually(lambda: node_of(cluster, "jobs").resp().call("XPENDING", "jobs", "g")[3] == [[b"next", b"1"]], retry=UNREACHABLE)


def a_cut_off_exec_holds_others_for_a_second(survivor, rest):
    """Before the node knows that it is alone: its lease still runs when EXEC begins to change the cluster."""
    c, other = survivor.resp(timeout=30 * PATIENCE), survivor.resp(timeout=30 * PATIENCE)
    assert c.pipeline([("MULTI",)] + [("ACL", "SETUSER", "u%d" % i) for i in range(3)])[-1] == b"QUEUED"
    ordinary = survivor.resp(timeout=30 * PATIENCE)
    for n in rest:
        n.pause()
    ordinary.send(ordinary.encode("ACL", "SETUSER", "ordinary"))
    c.send(c.encode("EXEC"))
    time.sleep(0.05)  # it holds all others by now
    assert other.call("PING") == b"PONG"
    ended_first = not select.select([ordinary.sock], [], [], 0)[0]
    changed = c.reply()
    for n in rest:
        n.resume()
    assert ended_first, "EXEC waited as long as an earlier change that holds nobody"
    assert str(changed[0]).startswith(("ERR timed out", "ERR no majority")), changed
    assert [str(e)[:15] for e in changed[1:]] == ["ERR no majority"] * 2, changed


@test("slow", "faults")
def writes_need_as_many_followers_in_sync_as_asked_for():
    with formed() as cluster:
        node = cluster.nodes[1]
        c, mine = node.resp(), key_led_by(cluster, node)
        c.call("CONFIG", "SET", "min-replicas-to-write", 3)
        assert refused(c, "SET", mine, 1).startswith("NOREPLICAS") and c.call("GET", mine) is None
        assert refused(c, "SET", key_led_by(cluster, cluster.nodes[2]), 1).startswith("MOVED")
        c.call("CONFIG", "SET", "min-replicas-to-write", 2)
        eventually(lambda: c.pipeline([("SET", mine, 1)]) == [b"OK"])
        cluster.nodes[3].kill()
        eventually(lambda: str(c.pipeline([("SET", mine, 2)])[0]).startswith("NOREPLICAS"))
        c.call("CONFIG", "SET", "min-replicas-to-write", 1)
        eventually(lambda: c.pipeline([("SET", mine, 3)]) == [b"OK"])


@test
def a_busy_script_ends_when_its_partition_goes_to_another_node():
    with formed() as cluster:
        node = cluster.nodes[1]
        runner, other, mine = node.resp(timeout=30 * PATIENCE), node.resp(), key_led_by(cluster, node)
        other.call("CONFIG", "SET", "busy-reply-threshold", 10)
        runner.send(runner.encode("EVAL", "while true do redis.call('get', KEYS[1]) end", 1, mine))
        eventually(lambda: str(other.pipeline([("PING",)])[0]).startswith("BUSY"))
        other.call("GOMSG", "cluster", "drain", 1)
        assert "its partition was lost" in str(runner.reply())
        assert other.call("PING") == b"PONG"


@test("slow", "faults")
def the_minority_refuses():
    with formed(kv_ack="quorum") as cluster:
        survivor = cluster.nodes[1]
        mine, rest = key_led_by(cluster, survivor), [n for n in cluster.nodes.values() if n is not survivor]
        assert survivor.resp().call("SET", mine, "1") == b"OK"
        a_cut_off_exec_holds_others_for_a_second(survivor, rest)
        for n in rest:
            n.kill()

        def down():
            return refused(survivor.resp(timeout=10 * PATIENCE), "SET", mine, "2").startswith("CLUSTERDOWN")
        eventually(down, retry=(AssertionError, UNREACHABLE))
        assert "cluster_state:fail" in survivor.resp().call("CLUSTER", "INFO").decode()
        # EXEC holds all others of the node back while it changes the cluster: it does not wait for a majority.
        c = survivor.resp()
        assert [c.call("MULTI"), c.call("ACL", "SETUSER", "somebody")] == [b"OK", b"QUEUED"]
        changed, = c.call("EXEC")
        assert str(changed).startswith("ERR no majority"), changed
        c = survivor.resp()
        for n in rest:
            n.start()
        for n in rest:
            n.wait_ready()
        cluster.wait_healthy()
        # "2" was never acknowledged; where its client got no answer it may have been kept
        assert served(cluster, mine, "GET", mine) in (b"1", b"2")
        c.close()


# ---- unchanged clients ---------------------------------------------------------------------------------------------------
def keys_go_into_a_file_and_back(cluster):
    """By way of any node, to the leader of each."""
    ctl = [os.path.join(BUILD, "gomsgctl"), "-s", "%s:%d" % (cluster.nodes[1].host, cluster.nodes[1].ports["resp"])]
    here = [n.resp() for n in cluster.nodes.values()]
    before = [sorted(c.call("KEYS", "*")) for c in here]
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "dump.rdb")
        subprocess.run([*ctl, "export", "rdb", path], check=True, stdout=subprocess.DEVNULL)
        for c in here:
            c.call("FLUSHALL")
        subprocess.run([*ctl, "import", "rdb", path], check=True, stdout=subprocess.DEVNULL)
    assert [sorted(c.call("KEYS", "*")) for c in here] == before and all(before), before


@test
def redis_cli_follows_redirects():
    with formed() as cluster:
        n = cluster.nodes[2]
        for i in range(20):
            r = subprocess.run(["redis-cli", "-c", "-h", n.host, "-p", str(n.ports["resp"]), "SET", "cli:%d" % i, str(i)],
                               stdout=subprocess.PIPE, text=True, timeout=20 * PATIENCE)
            assert r.stdout.strip() == "OK", r
        out = subprocess.run(["redis-cli", "--cluster", "check", "%s:%d" % (n.host, n.ports["resp"])], stdout=subprocess.PIPE, text=True,
                             timeout=60 * PATIENCE).stdout
        assert "All 16384 slots covered" in out, out
        keys_go_into_a_file_and_back(cluster)


def wait_does_not_vouch_for_a_write_that_a_failover_took(cluster):
    at = other_than(cluster, cluster.controller())
    a, b = (n for n in cluster.living() if n is not at)
    key, c = key_led_by(cluster, at), at.resp()
    with thread_held(a.pid, "worker-3"), thread_held(b.pid, "worker-3"):  # the data workers
        c.call("SET", key, "for the fetches that wait")
        time.sleep(0.1)
        c.call("SET", key, "last")
        at.pause()
    eventually(lambda: any(n.resp().pipeline([("SET", "{%s}" % key, 1)] * 3) == [b"OK"] * 3 for n in (a, b)), retry=UNREACHABLE)
    at.resume()
    cluster.wait_healthy()
    eventually(lambda: node_of(cluster, key) is at or ask_for_handover(a, key, at).reply() is None, retry=UNREACHABLE)
    value, [told] = served(cluster, key, "GET", key), c.pipeline([("WAIT", 1, 0)])
    assert value == b"last" or (str(told).startswith("UNBLOCKED") and is_closed(c)), (value, told)


@test("slow", "faults")
def many_writers_at_level_leader_see_their_own_writes():
    with formed(node_threads=2) as cluster:
        leaders = {i: node_of(cluster, "w:%d" % i) for i in range(30)}
        failures = []

        def write(worker):
            try:
                conns = {n.name: n.resp(timeout=10 * PATIENCE) for n in cluster.nodes.values()}
                for round_ in range(40):
                    for i in range(worker, 30, 3):
                        c = conns[leaders[i].name]
                        assert c.call("INCR", "w:%d" % i) == round_ + 1
            except Exception as e:  # pylint: disable=broad-except
                failures.append(repr(e))
        threads = [threading.Thread(target=write, args=(w,)) for w in range(3)]
        for t in threads:
            t.start()
        for t in threads:
            t.join()
        assert not failures, failures
        # WAIT: both followers have it
        c = leaders[0].resp(timeout=10 * PATIENCE)
        assert c.call("INCR", "w:0") == 41 and c.call("WAIT", 2, 5000) == 2
        wait_does_not_vouch_for_a_write_that_a_failover_took(cluster)


run_tests()
