"""In cluster mode, every address is a master or the replica of one master, as in Redis Cluster."""

import contextlib
import site
import socket
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import UNREACHABLE, eventually
from rig import fault_cluster
from runner import run_tests, test
from wire import Resp, RespError

DEFAULTS = {"security.allow_unauthenticated": None, "security.trust_loopback": True}
OFFSET = 10000
KEYS = {b"key:%d" % i for i in range(200)}
SETTLING = (UNREACHABLE, AssertionError, "CLUSTERDOWN", "MASTERDOWN", "LOADING", "MOVED")


@contextlib.contextmanager
def started(config=DEFAULTS, count=3):
    with fault_cluster(count, loopback=True, config=config) as cluster:
        cluster.start()
        cluster.wait_formed()
        yield cluster


def address_of(node, offset=0):
    return node.host, node.ports["resp"] + offset


def connect(address, *commands):
    client = Resp(address[1], host=address[0])
    assert client.pipeline(commands) == [b"OK"] * len(commands)
    return client


def is_served(client):
    try:
        return client.pipeline([["PING"]]) == [b"PONG"]
    except (EOFError, ConnectionError):
        return False


def pairs(words):
    return dict(zip(words[::2], words[1::2], strict=True))


def shards_by_slots(client):
    """{master: replicas}, as addresses."""
    entries = [[(n[0].decode(), n[1]) for n in entry[2:]] for entry in client.call("CLUSTER", "SLOTS")]
    shards = {master: replicas for master, *replicas in entries}
    assert all(shards[master] == replicas for master, *replicas in entries), entries
    return shards


def shards_by_shards(client):
    shards = {}
    for shard in client.call("CLUSTER", "SHARDS"):
        nodes = [pairs(n) for n in pairs(shard)[b"nodes"]]
        assert [n[b"role"] for n in nodes] == [b"master"] + [b"replica"] * (len(nodes) - 1), nodes
        master, *replicas = [(n[b"ip"].decode(), n[b"port"]) for n in nodes]
        assert shards.setdefault(master, replicas) is replicas
    return shards


def node_lines(client):
    """{id: (address, flags, master's id, slots)}"""
    lines = [line.split() for line in client.call("CLUSTER", "NODES").decode().splitlines()]
    addresses = [line[1].split("@")[0].split(":") for line in lines]
    return {w[0]: ((host, int(port)), w[2], w[3], w[8:]) for w, (host, port) in zip(lines, addresses, strict=True)}


def shards_by_nodes(client):
    lines = node_lines(client)
    return {
        address: [other[0] for other in lines.values() if other[2] == name]
        for name, (address, _, _, slots) in lines.items()
        if slots
    }


def settled(cluster):
    """{master: replica}, once every living node leads slots and all addresses agree on that."""

    def look():
        masters = [address_of(n) for n in cluster.living()]
        shards = shards_by_slots(connect(masters[0]))
        assert sorted(shards) == masters, shards
        assert sorted(shards.values()) == [[address_of(n, OFFSET)] for n in cluster.living()], shards
        for client in map(connect, masters + [replica for (replica,) in shards.values()]):
            assert shards_by_slots(client) == shards_by_shards(client) == shards_by_nodes(client) == shards
        return {master: replica for master, (replica,) in shards.items()}

    return eventually(look, retry=SETTLING)


def fill(shards):
    replies = [reply for master in shards for reply in connect(master).pipeline([("SET", key, key) for key in KEYS])]
    assert replies.count(b"OK") == len(KEYS), replies


def scan(client):
    cursor, found = None, []
    while cursor != b"0":
        cursor, page = client.call("SCAN", cursor or 0, "COUNT", 20)
        found += page
    return sorted(found)


def replicas_have_the_keys_of_their_masters(shards):
    seen = []
    for master, address in shards.items():
        keys, replica = sorted(connect(master).call("KEYS", "*")), connect(address, ["READONLY"])
        assert sorted(replica.call("KEYS", "*")) == scan(replica) == keys
        assert replica.call("DBSIZE") == len(keys) and replica.call("RANDOMKEY") in keys
        assert b"db0:keys=%d," % len(keys) in replica.call("INFO", "keyspace")
        assert replica.pipeline([("GET", key) for key in keys]) == keys
        assert replica.call("EVAL", "return redis.call('DBSIZE')", 0) == len(keys)
        assert replica.pipeline([["MULTI"], ["GET", keys[0]], ["DBSIZE"], ["EXEC"]])[-1] == [keys[0], len(keys)]
        seen += keys
    return sorted(seen) == sorted(KEYS)


@test
def each_address_has_one_role():
    with started() as cluster:
        for master, address in settled(cluster).items():
            replica, primary = connect(address), connect(master)
            assert master[0] != address[0]
            assert replica.call("ROLE")[:4] == [b"slave", master[0].encode(), master[1], b"connected"]
            assert b"role:slave" in replica.call("INFO") and primary.call("ROLE")[0] == b"master"
            assert replica.call("ROLE")[4] > 0  # or Lettuce would not read from it
            name = replica.call("CLUSTER", "MYID")
            assert node_lines(replica)[name.decode()][:2] == (address, "myself,slave")
            assert sum("myself" in line[1] for line in node_lines(replica).values()) == 1
            assert replica.call("CLUSTER", "MYSHARDID") == primary.call("CLUSTER", "MYSHARDID")
            listed = primary.call("CLUSTER", "REPLICAS", primary.call("CLUSTER", "MYID"))
            assert [line.split()[0] for line in listed] == [name]
            assert "not a master" in str(primary.pipeline([("CLUSTER", "REPLICAS", name)])[0])
            assert b"cluster_known_nodes:6\r\ncluster_size:3" in replica.call("CLUSTER", "INFO")
            assert replica.call("HELLO", 3)[b"role"] == b"replica"
            primary.call("PING")  # like Redisson
            assert len(node_lines(primary)) == 3


def reads_only_its_masters_keys_and_writes_nothing(count):
    with started(count=count) as cluster:
        shards = settled(cluster)
        fill(shards)
        eventually(lambda: replicas_have_the_keys_of_their_masters(shards), retry=SETTLING)
        owned = {master: connect(master).call("RANDOMKEY") for master in shards}
        for own_master, address in shards.items():
            plain, reader = connect(address), connect(address, ["READONLY"])
            for master, key in owned.items():
                replies = plain.pipeline([("GET", key)] * 2)
                replies += reader.pipeline([("DEL", key), ("DEL", key), ("EVAL", "return 1", 1, key)])
                replies += reader.pipeline([("GET", key)] * 2 * (master != own_master))
                assert {tuple(str(r).split()[::2]) for r in replies} == {("MOVED", "{}:{}".format(*master))}, replies
            for command in ["FLUSHALL"], ["FUNCTION", "FLUSH"], ["EVAL", "return redis.call('FLUSHALL')", 0]:
                assert "READONLY" in str(reader.pipeline([command])[0]), command
            assert isinstance(reader.pipeline([["MULTI"], ["FLUSHDB"], ["EXEC"]])[-1], RespError)
        assert replicas_have_the_keys_of_their_masters(shards)


@test
def a_replica_of_another_node_only_reads():
    reads_only_its_masters_keys_and_writes_nothing(3)


@test("slow")
def in_a_larger_cluster_every_master_has_a_replica_that_only_reads():
    reads_only_its_masters_keys_and_writes_nothing(4)


@test("slow", "faults")
def a_listing_fails_if_the_address_changes_its_master():
    with started() as cluster:
        shards = settled(cluster)
        fill(shards)
        eventually(lambda: replicas_have_the_keys_of_their_masters(shards), retry=SETTLING)
        lost = cluster.nodes[1]
        replica = connect(shards[address_of(lost)])
        cursor, _ = replica.call("SCAN", 0, "COUNT", 1)
        lost.kill()
        settled(cluster)
        replica = connect(shards[address_of(lost)])  # as from a pool
        assert "another master" in str(replica.pipeline([("SCAN", cursor)])[0])
        assert eventually(lambda: scan(replica), retry=SETTLING)


@test("slow")
def a_transaction_fails_if_the_address_has_no_master_any_more():
    with started(count=4) as cluster:
        settled(cluster)
        node = cluster.nodes[1]
        replica = connect(address_of(node, OFFSET), ["MULTI"])
        assert replica.call("DBSIZE") == b"QUEUED"
        node.ctl("cluster", "drain", node.name)
        eventually(lambda: address_of(node) not in shards_by_slots(node.resp()), retry=SETTLING)
        assert "MASTERDOWN" in str(replica.pipeline([["EXEC"]])[0])


@test("slow")
def the_address_is_disabled_when_logins_become_optional_or_the_mode_changes():
    with started() as cluster:
        for option, value in ("security.allow_unauthenticated", "yes"), ("resp.mode", "primary"):
            settled(cluster)
            node = cluster.nodes[1]
            earlier = connect(address_of(node, OFFSET), ["READONLY"])
            node.ctl("config", "set", option, value)
            eventually(lambda node=node: not is_served(connect(address_of(node, OFFSET))))
            assert not is_served(earlier)
            node.ctl("config", "set", "security.allow_unauthenticated", "no")


@test("faults", "default-acks")
def the_survivors_of_a_failover_replicate_each_other():
    with started() as cluster:
        fill(settled(cluster))
        for change in cluster.nodes[2].kill, cluster.nodes[2].start:
            change()
            eventually(lambda: replicas_have_the_keys_of_their_masters(settled(cluster)), retry=SETTLING)


@test
def an_address_without_a_full_copy_is_not_listed_and_gives_no_partial_result():
    with started(DEFAULTS | {"cluster.replication_factor": 1, "cluster.min_insync": 1}) as cluster:
        node = cluster.nodes[1]
        replica = eventually(lambda: connect(address_of(node, OFFSET), ["READONLY"]), retry=UNREACHABLE)
        assert not any(shards_by_slots(node.resp()).values())
        replies = replica.pipeline([["KEYS", "*"], ["SCAN", 0], ["DBSIZE"], ["CLUSTER", "SLOTS"], ["GET", "k"]])
        assert [str(reply).split()[0] for reply in replies] == ["MASTERDOWN"] * 4 + ["MOVED"], replies


@test("slow")
def only_an_address_that_clients_can_safely_reach_is_listed():
    with fault_cluster(5, loopback=True, config=DEFAULTS | {"cluster.replication_factor": 5}) as cluster:
        taken, mapped, without_login, mapped_as_well, usual = cluster.members
        mapped.args.append(f"--resp.advertise={mapped.host}")
        without_login.args.append("--security.open_protocols=redis")
        mapped_as_well.args += [f"--resp.advertise={mapped_as_well.host}:7000", "--resp.replica_port_offset=10001"]
        with socket.create_server(address_of(taken, OFFSET)):
            cluster.start()
            cluster.wait_formed()
            eventually(lambda: "the replica address cannot be opened" in taken.log())
        expected = [[], [], [], [(mapped_as_well.host, 17001)], [address_of(usual, OFFSET)]]
        eventually(lambda: sorted(shards_by_slots(usual.resp()).values()) == expected, retry=SETTLING)
        for node in mapped, without_login:
            with socket.socket() as probe:
                assert probe.connect_ex(address_of(node, OFFSET)) != 0


run_tests()
