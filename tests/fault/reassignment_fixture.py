"""What the tests of moves share: a cluster that grows and shrinks, data to move, and a load of all three protocols
that is judged at the end."""
import contextlib
import os
from collections.abc import Iterator
from typing import Any

from checkers import check_one_leader, check_replicas
from history import OK, History
from load import Load
from load_resp import RespCluster, tag_of_partition
from local_cluster import Cluster
from node import PATIENCE, UNREACHABLE, Node, eventually
from server_checks import REMOVAL_ERRORS, expect_errors

PARTITIONS = 8
CONFIG = {"kv.ack": "quorum", "cluster.total_partitions": PARTITIONS}
# A Kafka client is sent to the new leader or coordinator by these, and may find that one still loading.
REDIRECTS = ("NOT_LEADER_OR_FOLLOWER", "NOT_COORDINATOR", "COORDINATOR_LOAD_IN_PROGRESS")
VALUE = 16 << 10


def join(cluster: Cluster) -> tuple[Node, int]:
    """Starts one more node with an empty directory; it and its id."""
    index = max(cluster.nodes) + 1
    asked = cluster.living()[0]
    known = {n["node"] for n in asked.ctl("cluster", "nodes")}
    node = cluster.nodes[index] = cluster.new_node(index).start()
    rows = eventually(lambda: [n for n in asked.ctl("cluster", "nodes")
                               if n["node"] not in known and n["state"] == "active"], retry=UNREACHABLE)
    return node, rows[0]["node"]


def ids(asked: Node) -> dict[str, int]:
    return {n["name"]: n["node"] for n in asked.ctl("cluster", "nodes")}


def addresses(cluster: Cluster, protocol: str, nodes: list[Node] | None = None) -> list[tuple[str, int]]:
    return [(n.host, n.ports[protocol]) for n in nodes or cluster.living()]


def fill(cluster: Cluster, size: int, partitions: int = PARTITIONS) -> dict[str, bytes]:
    """So many bytes of keys into each partition."""
    client = RespCluster(addresses(cluster, "resp"), 30 * PATIENCE)
    data = {}
    for partition in range(partitions):
        tag = tag_of_partition(partition, partitions)
        for i in range(size // VALUE):
            key = "{%s}fill:%d" % (tag, i)
            data[key] = os.urandom(VALUE)
            eventually(
                lambda key=key: client.call(key, "SET", key, data[key])[0] == OK
            )
    client.close()
    return data


def assert_kept(cluster: Cluster, data: dict[str, bytes]) -> None:
    client = RespCluster(addresses(cluster, "resp"), 30 * PATIENCE)
    for key, value in data.items():
        answer = eventually(
            lambda key=key: (a := client.call(key, "GET", key))[0] == OK and a
        )
        assert answer[1] == value, key
    client.close()


def seeding(asked: Node) -> list[dict[str, Any]]:
    return [m for m in asked.ctl("cluster", "moves")["moves"] if m["phase"] == "seeding"]


def ended(cluster: Cluster, node: Node) -> None:
    """A node that was removed ends by itself, and says why."""
    expect_errors(*REMOVAL_ERRORS)
    node.wait()
    assert "was removed from its cluster" in node.last_run(), node.tail()
    del cluster.nodes[node.index]


def failures(history: History, until: float) -> list[str]:
    """Requests that had another answer than success or a redirect. Those under way at the end do not count."""
    return ["a request failed: %r" % o for o in history.ops()
            if (o.outcome != OK or o.protocol == "kafka") and o.start < until
            and (o.outcome != OK or o.note) and o.note not in REDIRECTS]


@contextlib.contextmanager
def loaded(cluster: Cluster, gateways: list[Node], strict: bool, seed: int = 0) -> Iterator[Load]:
    """Clients work meanwhile, beginning at the gateways. Afterwards nothing acknowledged may be missing, and
    when `strict` no request may have failed."""
    history = History()
    endpoints = {p: addresses(cluster, p, gateways) for p in ("resp", "kafka", "amqp")}
    load = Load(endpoints, history, seed=seed, lanes=3, partitions=PARTITIONS, pause=0.05,
                timeout=20 * PATIENCE if strict else 0.7)
    load.setup()
    load.start()
    try:
        load.wait_writing(30 * PATIENCE)
        yield load
        until = history.mark("the moves are over")
        load.wait_writing(30 * PATIENCE)
    finally:
        load.stop()
    problems = failures(history, until) if strict else []
    load.final(30 * PATIENCE)
    problems += load.check() + check_one_leader(cluster.opened()) + cluster.problems()
    assert not problems, "\n".join(problems[:20])

    def replicas_agree() -> bool:
        # A copy that came as a snapshot and has no record behind it knows no epoch.
        states = cluster.states()
        newest = {p: max(s[2] for s in states if s[1] == p) for p in {s[1] for s in states}}
        differences = check_replicas([(n, p, newest[p] if e < 0 else e, *rest) for n, p, e, *rest in states])
        assert not differences, differences
        return True
    eventually(replicas_agree, every=0.3, retry=(AssertionError, UNREACHABLE))
