"""Single faults without load, quick enough for make check: what the long round has found."""

import contextlib
import os
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
import disks
from cluster_query_helpers import amqp, counts_nowhere, metric, row_of, verb
from load import hung_up
from load_resp import RespCluster, slot_of
from local_cluster import FORMING
from node import UNREACHABLE, eventually, thread_held
from rig import fault_cluster
from runner import run_tests, test
from server_checks import DISK_FAILURE_ERRORS, expect_errors
from wire import AmqpClosed, Stream


@contextlib.contextmanager
def formed(count, prepare=lambda cluster: None, threads=1):
    config = {"cluster.total_partitions": 4, "log.fsync_interval": "100ms", "node.threads": threads}
    with fault_cluster(count, config=config, loopback=True) as cluster:
        prepare(cluster)
        cluster.start().wait_formed(60)
        yield cluster


def writer(cluster):
    """Each call writes, so that every node has something to sync."""
    client = RespCluster([(n.host, n.ports["resp"]) for n in cluster.nodes.values()], 1)
    return lambda: client.call("k", "SET", "k", "v")


@test("faults")
def a_controller_whose_sync_fails_is_fenced_like_any_node():
    expect_errors(*DISK_FAILURE_ERRORS)
    with formed(3, disks.shimmed) as cluster:
        node, write = eventually(cluster.controller, retry=FORMING), writer(cluster)
        other = next(n for n in cluster.living() if n is not node)
        node.disk.arm(disks.FAIL, "sync */@(ledger|journal|journal.2)")
        eventually(lambda: write() and node.disk.hit, retry=UNREACHABLE)
        eventually(lambda: counts_nowhere(other, node), retry=FORMING)


@test("slow")
def a_slow_disk_is_not_quick_between_its_syncs():
    with formed(1, disks.shimmed) as cluster:
        node, write = cluster.nodes[1], writer(cluster)
        node.disk.sync_ms = 200
        rounds = eventually(lambda: write() and node.disk.waited and [metric(node, "gomsg_log_sync_rounds_total")])
        eventually(lambda: write() and metric(node, "gomsg_log_sync_rounds_total") > rounds[0] + 1)
        for _ in range(30):  # over some rounds
            write()
            assert row_of(node, node)["sync_age_ms"] >= 200
            time.sleep(0.03)
        node.disk.sync_ms = 0
        eventually(lambda: write() and row_of(node, node)["sync_age_ms"] < 200, 60)


@test("faults")
def strangers_on_the_port_of_the_nodes_leave_descriptors_for_files():
    def few(cluster):
        cluster.nodes[1].prefix += ["prlimit", "--nofile=256:256"]

    with formed(1, few) as cluster, contextlib.ExitStack() as stack:
        node = cluster.nodes[1]
        node.pause()  # so that all of them come at once
        held = [stack.enter_context(contextlib.closing(Stream(node.ports["cluster"], node.host))) for _ in range(300)]
        node.resume()
        eventually(lambda: hung_up(held[-1]))
        assert "reserved for files" in node.log() and "out of file descriptors" not in node.log(), node.tail(5)


@test("faults")
def a_node_that_stops_tells_its_amqp_clients_and_a_start_drops_half_a_snapshot():
    with formed(1) as cluster:
        node = cluster.nodes[1]
        with amqp(node) as a:
            node.stop()
            try:
                a.step()
                raise AssertionError("the connection goes on")
            except AmqpClosed as e:
                assert (e.code, "reason 'shutdown'" in e.text) == (320, True), e
        half = os.path.join(node.data, "p-0000", "kv", "snapshot-00000000000000000005.tmp")
        os.makedirs(os.path.dirname(half), exist_ok=True)
        open(half, "w").close()
        node.start().wait_ready()
        assert not os.path.exists(half) and not cluster.problems()


def client_of_worker(node, worker):
    others = []  # they stay open, so that the next goes elsewhere
    while True:
        c = node.resp(30)
        c.call("PING")
        peer = "%s:%d" % c.sock.getsockname()
        if next(row["worker"] for row in verb(node, "connections") if row["peer"] == peer) == worker:
            return c
        others.append(c)


@test("slow", "faults")
def an_element_that_was_popped_before_a_handover_reaches_its_client():
    with formed(3, threads=2) as cluster:
        partition, node = slot_of("k") * 4 // 16384, cluster.leader_of_slot(slot_of("k"))
        other = next(n for n in cluster.living() if n is not node)
        pusher, popper, number = client_of_worker(node, 0), client_of_worker(node, 1), row_of(other, other)["node"]
        popper.send(popper.encode("BLPOP", "k", 0))
        eventually(lambda: b"blocked_clients:1" in pusher.call("INFO", "clients"), retry=("CLUSTERDOWN", "LOADING"))
        with thread_held(node.pid, "worker-1"):
            assert pusher.call("RPUSH", "k", "element") == 1
            verb(other, "cluster", "transfer-leader", partition, number)
            eventually(lambda: str(pusher.pipeline([("LLEN", "k")])[0]).startswith("MOVED"))
        assert popper.reply() == [b"k", b"element"]


if __name__ == "__main__":
    run_tests()
