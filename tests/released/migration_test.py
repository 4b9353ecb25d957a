"""A cluster of an older release on this build: its feature level, the bus, and its defaults."""

import os
import site
import socket
import struct
import uuid
from pathlib import Path

HERE = Path(__file__).resolve().parent
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from admin_tools import admin
from amqp_methods import table
from archives import unpack
from corruption import set_boot_id
from local_cluster import Cluster, healthy
from node import PATIENCE, UNREACHABLE, Node, eventually
from runner import run_tests, test
from sample_data import check
from wire import Amqp, crc32c

HELLO, REFUSED, REFUSAL_LEVEL = 0xFFF0, 0xFFF2, 2
OLDER_RELEASES = ("b3d4023", "88918cd1", "01db7d6a")
REMEDY = "upgrade node by node through each release, or stop all nodes and start the new build"
BELOW_LEVEL_8 = {
    "node.engine_reserve": "0",
    "kv.maxmemory_scope": "node",
    "kv.snapshot_log_bytes": "64MiB",
    "kv.snapshot_keep_bytes": "256MiB",
    "cluster.rebalance_by": "count",
    "kafka.topic_placement": "shared",
    "amqp.quorum_requeue_order": "published",
}


def level(node):
    return int(Path(node.data, "node.id").read_text().split("level: ")[1].split()[0])


def stored(node):
    return {row["name"]: row["value"] for row in admin(node, "config", "get") if row["source"] == "upgrade"}


def refuses(member, *levels, cluster=b""):
    """Whether the bus refuses a peer with this lowest and highest feature level."""
    hello = struct.pack(">HB16s16sQIQIIII32sB", 1, 0, cluster, os.urandom(16), 1, 0, 0, 0, *levels, 100, b"", 0)
    frame = struct.pack(">HHQ", HELLO, 0, 0) + hello
    with socket.create_connection(("127.0.0.1", member.ports["cluster"]), 10 * PATIENCE) as s:
        s.sendall(struct.pack(">II", len(frame) + 4, crc32c(frame)) + frame)
        s.shutdown(socket.SHUT_WR)
        answer, frames = s.makefile("rb").read(), {}
    while answer:
        size, _, kind = struct.unpack_from(">IIH", answer)
        frames[kind], answer = answer[20 : 4 + size], answer[4 + size :]
    assert frames
    return frames.get(REFUSED) == bytes([REFUSAL_LEVEL])


def files(node):
    """Without the ledger, whose format every release of clusters reads, and the files that hold no data."""
    paths = (p for p in Path(node.data).rglob("*") if p.is_file() and "raft" not in p.parts)
    return {p: p.read_bytes() for p in paths if p.name not in ("ledger", "lock", "gomsgd.pid", "spare", "scrub")}


@test("faults", cases={f"a_majority_of_{r}": (r,) for r in OLDER_RELEASES})
def a_majority_raises_the_level_and_the_last_node_follows(release):
    with Cluster(3, "--kv.ack=quorum", start=False) as c:
        unpack(HERE / release, "three-killed", c.members)
        for member in c.members[:2]:
            member.begin()
        eventually(lambda: [level(m) for m in c.members[:2]] == [15, 15])
        assert eventually(lambda: c.members[0].is_ready()) and refuses(c.members[0], 14, 14)
        c.members[2].begin()
        healthy(c)
        assert level(c.members[2]) == 15
        check(c.members)


@test("faults", cases={f"a_single_node_of_{r}": (r,) for r in OLDER_RELEASES})
def a_single_node_refuses_older_builds_and_can_be_put_back(release):
    with Cluster(3, start=False) as c:
        unpack(HERE / release, "three-stopped", c.members)
        node = c.members[0]
        before, was = files(node), level(node)
        node.begin()
        eventually(lambda: "cannot be reached yet" in node.log())
        assert refuses(node, was, was) and refuses(node, was, 14)
        assert not refuses(node, 14, 14)  # the level has risen while this node was down
        assert admin(node, "status")["feature_level"] == was
        eventually(lambda: REMEDY in node.log())
        node.kill()
        changed = {path for path, _ in files(node).items() ^ before.items()}
        assert {path.name for path in changed} <= {"pop-outcomes"}, changed  # older builds ignore that file


@test("faults")
def a_new_node_joins_no_cluster_below_level_14():
    """As a voter it could become the controller, and raise the level above that of the others."""
    with Cluster(3, start=False) as c:
        node = c.members[0].begin()
        cluster = os.urandom(16)
        assert eventually(lambda: refuses(node, 13, 14, cluster=cluster), retry=UNREACHABLE)
        assert not refuses(node, 14, 14, cluster=cluster)


@test("faults")
def the_previous_release_is_welcome_until_its_last_node_is_upgraded():
    with Cluster(3, start=False) as c:
        unpack(HERE / "ae1e7aa8", "three-stopped", c.members)
        for member in c.members[:2]:
            member.begin()
        node = c.members[0]
        eventually(node.is_ready)
        assert level(node) == 14 and not refuses(node, 14, 14) and refuses(node, 13, 13)
        assert not refuses(node, 13, 14)  # it has not applied the rise yet
        c.members[2].begin()
        eventually(lambda: level(node) == 15)
        assert refuses(node, 14, 14) and stored(node) == {}


@test("faults")
def every_node_lists_the_stored_defaults_unless_it_sets_its_own():
    with Cluster(3, start=False) as c:
        unpack(HERE / "88918cd1", "three-stopped", c.members)
        c.members[1].args += ["--kv.maxmemory_scope=auto", "--node.engine_reserve=-1"]
        c.members[2].args += ["--kv.maxmemory_scope=leader", "--kv.snapshot_log_bytes=0"]
        c.form()
        healthy(c)
        assert stored(c.members[0]) == stored(c.members[1]) == BELOW_LEVEL_8
        assert BELOW_LEVEL_8.keys() - stored(c.members[2]).keys() == {"kv.maxmemory_scope", "kv.snapshot_log_bytes"}


def requeue_order(node, queue):
    """Requeues the second of two messages first."""
    a = Amqp(node.ports["amqp"])
    a.declare(queue, arguments=table(x_queue_type="quorum"))
    for body in b"1", b"2":
        a.publish(queue, body)
    for tag in reversed([eventually(lambda: a.get(queue))[0] for _ in range(2)]):
        a.nack(tag)
    return b"".join(eventually(lambda: a.get(queue, no_ack=True))[3] for _ in range(2))


@test
def a_stored_default_outlasts_reloads_and_restarts_and_can_be_overridden():
    with Node("--cluster.total_partitions=8") as node:
        unpack(HERE / "b3d4023", "one-stopped", [node])
        assert stored(node.start()) == BELOW_LEVEL_8
        node.signal(1)
        eventually(lambda: "the configuration was reloaded" in node.log())
        assert stored(node) == BELOW_LEVEL_8 and requeue_order(node, "open") == b"12"
        admin(node, "config", "set", "amqp.quorum_requeue_order", "requeued")
        eventually(lambda: requeue_order(node, "open") == b"21")
        admin(node, "config", "set", "amqp.quorum_requeue_order", "auto")
        assert stored(node) == BELOW_LEVEL_8
        node.restart()
        assert stored(node) == BELOW_LEVEL_8 and requeue_order(node, "open") == b"12"


@test("faults")
def confirmed_quorum_messages_of_an_upgraded_cluster_survive_a_power_failure():
    with Cluster(3, "--log.fsync_interval=1m", start=False) as c:
        unpack(HERE / "88918cd1", "three-stopped", c.members)
        c.form()
        healthy(c)
        a = Amqp(c.members[0].ports["amqp"])
        a.declare("orders", arguments=table(x_queue_type="quorum"))
        a.confirm_select()
        for _ in range(50):
            a.publish("orders", b"order")
            assert a.confirmed()[0]
        for member in c.members:
            member.pause()
        for member in c.members:
            member.kill()
            set_boot_id(member, uuid.uuid4().bytes)
        c.form()
        healthy(c)
        assert Amqp(c.members[0].ports["amqp"]).declare("orders", passive=True)[1] == 50


run_tests()
