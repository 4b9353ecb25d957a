"""A slow Redis command stalls only the Redis clients that need its keys.

A failpoint holds the command where its handler runs, so these tests depend on no timing. With one worker and one
partition, all clients share its worker and its partition lock."""

import contextlib
import errno
import itertools
import os
import select
import site
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from amqp_methods import publish_confirmed
from console_fixtures import commit
from kafka_txn import Brokers
from local_cluster import Cluster, healthy
from node import Node, eventually
from routed_clients import RoutedRedis
from runner import run_tests, test
from wire import Amqp, RespError, batch

N = 5000  # enough for a command that sorts or stores them
MANY = 30000  # enough for one that only reads them
ONE_OF_EACH = ("--node.threads=1", "--cluster.total_partitions=1")


class Failpoint:
    def __init__(self, folder):
        self.fifo = Path(folder, "fifo")
        self.env = {"GOMSG_FAILPOINT_SLOW_COMMAND": str(self.fifo)}

    def open_writer(self):
        try:
            return [os.open(self.fifo, os.O_WRONLY | os.O_NONBLOCK)]
        except OSError as error:
            assert error.errno == errno.ENXIO
            return None

    @contextlib.contextmanager
    def holding(self, client, *commands):
        """Sends the commands, and holds the first slow one. The caller reads the replies."""
        os.mkfifo(self.fifo)
        client.send(b"".join(client.encode(*command) for command in commands))
        [writer] = eventually(self.open_writer, every=0.002)
        self.fifo.unlink()
        try:
            yield
        finally:
            os.close(writer)


@contextlib.contextmanager
def node_with_failpoint(*options):
    with tempfile.TemporaryDirectory() as folder:
        failpoint = Failpoint(folder)
        with Node(*options, env=failpoint.env).start() as node:
            yield node, failpoint


def add(redis, command, key, count, element=lambda i: (i,)):
    for first in range(0, count, 5000):
        redis.call(command, key, *(word for i in range(first, min(first + 5000, count)) for word in element(i)))


def add_scored(redis, key, count=N):
    add(redis, "ZADD", key, count, lambda i: (i, f"m{i}"))


def start(node, *commands):
    """Returns a client whose commands the single worker has read and not answered."""
    client = node.resp()
    client.send(b"".join(client.encode(*command) for command in commands))
    other = node.resp()
    assert other.call("PING") == other.call("PING")
    assert not select.select([client.sock], [], [], 0)[0], commands
    return client


class OtherProtocols:
    def __init__(self, node):
        self.node, self.kafka, self.amqp, self.rounds = node, node.kafka(), Amqp(node.ports["amqp"]), 0
        assert self.kafka.create_topic("t", 1) == 0
        self.amqp.declare("q")

    def work(self):
        self.rounds += 1
        assert self.kafka.produce("t", 0, batch([b"record"]))[0] == 0
        commit(self.kafka, "g", "t", {0: self.rounds})
        self.check_offset()
        assert publish_confirmed(self.amqp, "", [("q", b"message", b"")]) == 0
        assert self.amqp.get("q", no_ack=True)[3] == b"message"

    def check_offset(self):
        assert Brokers([self.node.ports["kafka"]]).offset("g", "t") == (0, self.rounds)


def state_hash(node):
    return node.gomsg("partitions", "hash")


@test("default-acks")
def other_clients_are_served_during_a_slow_command():
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, light, others = node.resp(), node.resp(), OtherProtocols(node)
        add_scored(slow, "z")
        with failpoint.holding(slow, ("ZUNIONSTORE", "out", 1, "z"), ("ZCARD", "out")):
            others.work()
            assert light.pipeline([("SET", "a", 1), ("INCR", "a"), ("MGET", "a", "b")])[1:] == [2, [b"2", None]]
            assert light.pipeline([("WATCH", "a"), ("MULTI",), ("INCR", "a"), ("EXEC",)])[-1] == [3]
            reader, writer = start(node, ("ZCARD", "out")), start(node, ("ZADD", "z", 1, "late"))
            walker = start(node, ("DBSIZE",))
        assert [slow.reply(), slow.reply(), reader.reply(), writer.reply(), walker.reply()] == [N, N, N, 1, 3]
        node.kill()
        node.start()
        others.check_offset()
        assert node.resp().pipeline([("ZCARD", "out"), ("ZCARD", "z"), ("GET", "a")]) == [N, N + 1, b"3"]


def transaction(*commands):
    return [("MULTI",), *(command.split() for command in commands), ("EXEC",)]


def restricted_client(node):
    node.resp().call("ACL", "SETUSER", "u", "on", ">password", "~*", "+@all", "-@dangerous", "+sort")
    client = node.resp()
    client.call("AUTH", "u", "password")
    return client


@test(cases={"transactions_on_other_keys_are_served": (False,), "those_of_a_restricted_user_too": (True,)})
def transactions_beside_each_other(is_restricted):
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, light = (restricted_client(node) if is_restricted else node.resp() for _ in range(2))
        add_scored(slow, "z", MANY)
        add(slow, "RPUSH", "l", MANY)
        add(slow, "SADD", "s", MANY)
        small = transaction("HSET h f v", "HGETALL h", "LRANGE none 0 -1", "ZRANGE none 0 x", "HSCAN h 0")
        for command in ("LRANGE l 0 -1", "ZREVRANGEBYSCORE z inf 0", "ZRANGESTORE o z 0 -1", "ZUNION 1 z"):
            with failpoint.holding(slow, *transaction(command)):
                assert light.pipeline(small)[-1][1:3] == [[b"f", b"v"], []]
                large = node.resp()  # waits, instead of running on the worker
                large.pipeline(transaction("SSCAN s 0 COUNT 99999")[:-1])
                large.send(large.encode("EXEC"))
                assert light.call("PING") == light.call("PING")
                assert not select.select([large.sock], [], [], 0)[0]
            [reply] = [slow.reply() for _ in range(3)][-1]
            assert reply == MANY or len(reply) == MANY
            assert len(large.reply()[0][1]) == MANY


@test
def a_slow_transaction_obeys_rules_that_changed_after_queuing():
    with Node(*ONE_OF_EACH).start() as node:
        root, client = node.resp(), restricted_client(node)
        add_scored(root, "z")
        client.pipeline(transaction("ZUNIONSTORE out 1 z")[:-1])
        root.call("ACL", "SETUSER", "u", "-zunionstore")
        assert "NOPERM" in str(client.pipeline([("EXEC",)])) and root.call("EXISTS", "out") == 0


@test
def a_pipeline_does_not_carry_a_command_into_reserved_keys():
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, client = node.resp(), node.resp()
        add_scored(slow, "z")
        with failpoint.holding(slow, ("ZUNIONSTORE", "out", 1, "z")):
            client.send(client.encode("ZCARD", "other") + client.encode("ZCARD", "out"))
            assert client.reply() == 0
        assert slow.reply() == client.reply() == N


@test
def watchers_and_blocked_clients_see_the_result():
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, watcher, source_watcher = node.resp(), node.resp(), node.resp()
        add_scored(slow, "z")
        watcher.pipeline([("WATCH", "out"), ("MULTI",), ("SET", "a", 1)])
        source_watcher.pipeline([("WATCH", "z"), ("MULTI",), ("SET", "b", 1)])
        mover = start(node, ("BLMOVE", "from", "out", "LEFT", "LEFT", 0))
        with failpoint.holding(slow, ("ZUNIONSTORE", "out", 1, "z")):
            for client in (watcher, source_watcher):
                client.send(client.encode("EXEC"))
            pusher = start(node, ("RPUSH", "from", "x"))  # would move an element to the reserved key
        assert [slow.reply(), watcher.reply(), len(source_watcher.reply()), pusher.reply()] == [N, None, 1, 1]
        assert "WRONGTYPE" in str(mover.reply())
        popper = start(node, ("BZPOPMIN", "awaited", 0))
        assert slow.call("ZUNIONSTORE", "awaited", 1, "z") == N
        assert popper.reply() == [b"awaited", b"m0", b"0"]


@test(cases={"a_waiting_slow_write_obeys_client_pause": (False,), "a_waiting_transaction_too": (True,)})
def client_pause(in_transaction):
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, admin_client, writer = node.resp(), node.resp(), node.resp()
        add_scored(slow, "z")
        add_scored(slow, "y")
        *queued, last = transaction("ZUNIONSTORE out 1 y") if in_transaction else [("ZUNIONSTORE", "out", 1, "y")]
        writer.pipeline(queued)
        with failpoint.holding(slow, ("ZUNION", 1, "z")):
            writer.send(writer.encode(*last))
            assert admin_client.call("PING") == admin_client.call("PING")
            admin_client.call("CLIENT", "PAUSE", 999_000, "WRITE")
        assert len(slow.reply()) == len(slow.call("ZUNION", 1, "z")) == N
        assert admin_client.call("EXISTS", "out") == 0
        admin_client.call("CLIENT", "UNPAUSE")
        assert writer.reply() in (N, [N])


@test
def writers_wait_when_a_slow_command_holds_up_eviction():
    limit = ("--kv.maxmemory=2MiB", "--kv.maxmemory_policy=volatile-lru")
    with node_with_failpoint(*ONE_OF_EACH, *limit) as (node, failpoint):
        slow, writer, reader, names = node.resp(), node.resp(), node.resp(), itertools.count()

        def write_waits():
            writer.send(writer.encode("SET", next(names), "v" * 30000, "EX", 999))
            return not select.select([writer.sock], [], [], 1)[0] or writer.reply() != b"OK"

        add_scored(slow, "z")
        with failpoint.holding(slow, ("ZUNION", 1, "z")):
            eventually(write_waits, every=0.005)
            assert reader.call("EXISTS", 0) == 1
        assert len(slow.reply()) == N and writer.reply() == b"OK"


SCRIPT = "redis.call('SET', 'a', 1) return redis.call('ZUNIONSTORE', 'out', 1, 'z')"
UNION = ("ZUNIONSTORE", "out", 1, "z")


@test(
    "default-acks",
    cases={
        "a_slow_transaction": ([("MULTI",), ("SET", "a", 1), UNION, ("EXEC",)], [b"OK", N]),
        "a_slow_transaction_with_select": ([("MULTI",), ("SELECT", 0), UNION, ("EXEC",)], [b"OK", N]),
        "a_slow_command_in_a_script": ([("EVAL", SCRIPT, 0)], N),
        "a_slow_command_of_a_tracking_client": ([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), UNION], N),
        "a_slow_sort_with_patterns": ([("SORT", "z", "BY", "w*", "STORE", "out")], N),
    },
)
def kafka_and_amqp_are_served(commands, result):
    with node_with_failpoint("--node.threads=1", "--cluster.total_partitions=2") as (node, failpoint):
        slow, others = node.resp(), OtherProtocols(node)
        add_scored(slow, "z")
        with failpoint.holding(slow, *commands):
            others.work()
            reader = node.resp()
            reader.send(reader.encode("EXISTS", "out"))
            others.work()
        reply = [slow.reply() for _ in commands][-1]
        assert reply == result or reply[1:] == result[1:], reply
        assert reader.reply() == 1
        node.kill()
        node.start()
        others.check_offset()
        assert node.resp().call("EXISTS", "out") == 1


@test("slow")
def the_result_of_a_slow_command_is_captured():
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, others = node.resp(), OtherProtocols(node)
        add_scored(slow, "z")
        node.ctl("cdc", "create", "--match", "out", "--topic", "changes")
        eventually(lambda: admin(node, "cdc", "list")[0]["state"] == "live")
        with failpoint.holding(slow, UNION):
            others.work()
        assert slow.reply() == N
        eventually(lambda: any(b"m%d" % (N - 1) in value for _, value in node.kafka().read_all("changes", 0)))


@test
def sort_patterns_need_access_to_all_keys():
    with Node(*ONE_OF_EACH).start() as node:
        root, client = node.resp(), node.resp()
        add(root, "RPUSH", "mine", N)
        root.call("SET", "secret0", "x")
        root.call("ACL", "SETUSER", "u", "on", ">password", "~mine", "+@all")
        client.call("AUTH", "u", "password")
        sort = ("SORT", "mine", "LIMIT", 0, 1, "GET", "secret*")
        assert "denied" in str(client.pipeline([sort])[0])
        assert "denied" in str(client.pipeline([("MULTI",), sort, ("EXEC",)])[-1])
        assert root.call(*sort) == [b"x"]


@test
def a_slow_copy_stays_in_the_bound_database():
    with Node(*ONE_OF_EACH, "--kv.databases=1 user=u").start() as node:
        root, client = node.resp(), node.resp()
        root.call("SET", "target", "kept")
        root.call("ACL", "SETUSER", "u", "on", ">password", "~*", "+@all")
        client.call("AUTH", "u", "password")
        add(client, "SADD", "s", N)
        assert "bound to database 1" in str(client.pipeline([("COPY", "s", "target", "DB", 2)])[0])
        assert client.call("COPY", "s", "target", "DB", 0, "REPLACE") == 1
        assert root.call("TYPE", "target") == b"string" and client.call("SCARD", "target") == N


@test("default-acks")
def the_elements_of_an_unanswered_slow_pop_return():
    with node_with_failpoint(*ONE_OF_EACH) as (node, failpoint):
        slow, redis, others = node.resp(), node.resp(), OtherProtocols(node)
        add(redis, "RPUSH", "list", 2 * N)
        assert len(slow.call("LPOP", "list", N)) == N
        client_id = slow.call("CLIENT", "ID")
        with failpoint.holding(slow, ("LPOP", "list", N)):
            others.work()
            assert redis.call("CLIENT", "KILL", "ID", client_id) == 1
        eventually(lambda: redis.call("LLEN", "list") == N)
        assert redis.call("LINDEX", "list", 0) == b"%d" % N


@test("slow")
def every_kind_of_slow_command_leaves_the_worker_and_replays():
    with node_with_failpoint("--node.threads=1", "--cluster.total_partitions=2") as (node, failpoint):
        redis = node.resp()
        add_scored(redis, "z", MANY)
        add(redis, "SADD", "s", MANY)
        add(redis, "RPUSH", "l", 2 * MANY)
        add(redis, "HSET", "h", MANY, lambda i: (i, i))
        add(redis, "GEOADD", "g", N, lambda i: (1, 1, i))
        redis.pipeline([("XADD", "x", "*", "f", i) for i in range(MANY)])
        redis.pipeline(
            [("XGROUP", "CREATE", "x", "g", 0), ("HEXPIRE", "h", 1000, "FIELDS", 1, 0), ("EXPIRE", "s", 1000)]
        )
        redis.call("MSET", "text", "x" * 1000, "bits", "x" * (3 << 20))
        for command in (
            *("SMEMBERS s", "HGETALL h", "LRANGE l 0 -1", "ZRANGE z 0 -1", "XRANGE x - +", "XREAD STREAMS x 0"),
            *("XREADGROUP GROUP g c STREAMS x >", "SINTERCARD 2 s s", "SRANDMEMBER s -100000", "LCS text text"),
            *("GEOSEARCH g FROMLONLAT 1 1 BYRADIUS 1 km", "DUMP h", "COPY h h2", "COPY h h DB 1", "RENAME h2 h3"),
            *("SUNIONSTORE s2 s", "SDIFFSTORE s2 s s", "SORT l STORE l2", "LREM l 0 7", "BITOP NOT b2 bits"),
            *("ZRANGESTORE z2 z 0 -1", "ZREMRANGEBYRANK z2 0 -2", "SPOP s 10000", "BZMPOP 0 1 z MIN COUNT 10000"),
            *("XPENDING x g - + 99999", "XAUTOCLAIM x g d 0 0 COUNT 99999", "XINFO STREAM x FULL COUNT 0"),
            *("XTRIM x MAXLEN 20000 DELREF", "XGROUP DESTROY x g"),
        ):
            with failpoint.holding(redis, command.split()):
                pass
            assert not isinstance(redis.reply(), RespError), command
        assert redis.call("HTTL", "h3", "FIELDS", 1, 0)[0] > 0 and redis.call("TTL", "s") > 0
        os.mkfifo(failpoint.fifo)  # a command that leaves the worker would now wait forever
        redis.call("SADD", "few", 1)
        for command in (
            "LRANGE l 0 9",
            "ZRANGEBYSCORE z 10000 10009",
            "SINTER s few",
            "XRANGE x - + COUNT 9",
            "HSCAN h 0",
        ):
            redis.call(*command.split())
        failpoint.fifo.unlink()
        before = state_hash(node)
        node.kill()
        assert state_hash(node.start()) == before


@test("slow", "faults", "default-acks")
def a_slow_command_is_atomic_across_a_failover():
    with tempfile.TemporaryDirectory() as folder:
        failpoint = Failpoint(folder)
        with Cluster(3, "--cluster.total_partitions=1", start=False) as cluster:
            for node in cluster.members:
                node.env.update(failpoint.env)
            cluster.form()
            healthy(cluster)
            redis = RoutedRedis(cluster.members)
            add_scored(redis, "{k}z")
            leader = next(n for n in cluster.members if n.resp().pipeline([("ZCARD", "{k}z")]) == [N])
            slow = leader.resp()
            with failpoint.holding(slow, ("ZUNIONSTORE", "{k}out", 1, "{k}z")):
                leader.resp().call("SET", "{k}beside", 1)  # needs replication
                leader.pause()
                others = [n for n in cluster.members if n is not leader]
                eventually(lambda: any(n.resp().pipeline([("GET", "{k}beside")]) == [b"1"] for n in others), 60)
                leader.resume()
                # With its new lease, the former leader must neither serve other keys nor acknowledge the command.
                eventually(leader.is_ready, 60)
                eventually(lambda: "MOVED" in str(leader.resp().pipeline([("GET", "{k}beside")])), 60)
            with contextlib.suppress(ConnectionError, EOFError):
                assert slow.reply() != N
            healthy(cluster)
            redis = RoutedRedis(cluster.members)
            eventually(lambda: redis.call("ZCARD", "{k}z") == N, retry="CLUSTERDOWN")
            assert redis.call("EXISTS", "{k}out") == 0


if __name__ == "__main__":
    run_tests()
