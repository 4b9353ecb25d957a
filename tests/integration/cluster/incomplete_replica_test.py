"""A replica that lacks data it once had never counts as complete, and does not block the intact ones."""

import shutil
import signal
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_methods import count, publish, table
from corruption import cut_power, flip
from local_cluster import Cluster, healthy, node_id, partitions
from node import PATIENCE, eventually
from runner import run_tests, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from wire import Amqp, Resp

OPTIONS = "--cluster.total_partitions=1", "--node.threads=1"
WAIT = 30 * PATIENCE


def fill(cluster: Cluster) -> list:
    """Returns the leader, then its followers, then the other nodes."""
    healthy(cluster)
    cluster.learn()
    row = partitions(cluster.members[0])[0]
    nodes = sorted(cluster.members, key=lambda m: (node_id(m) != row["leader"], str(node_id(m)) not in row["insync"]))
    c = Amqp(nodes[0].ports["amqp"])
    c.declare("orders", arguments=table(x_queue_type="quorum"))
    assert not publish(c, range(20), key="orders")
    return nodes


def kill_all(cluster: Cluster) -> None:
    for member in cluster.members:
        member.signal(signal.SIGKILL)
    for member in cluster.members:
        member.wait()


def delete_logs(member) -> None:
    data = Path(member.data)
    shutil.rmtree(data / "p-0000")
    for path in data / "ledger", *data.glob("journal*"):
        path.unlink()


def check_queue(cluster: Cluster) -> None:
    healthy(cluster)
    cluster.learn()
    assert count(Amqp(cluster.members[0].ports["amqp"]), "orders") == 20


@test("faults")
def a_node_without_its_logs_is_not_preferred_after_a_power_failure() -> None:
    with Cluster(3, *OPTIONS) as cluster:
        leader, *followers = fill(cluster)
        kill_all(cluster)
        delete_logs(leader)
        for member in followers:
            cut_power(member)
        cluster.form()
        check_queue(cluster)
        eventually(lambda: not Path(leader.data, "incomplete").exists(), WAIT)


@test("slow", "faults")
def the_last_in_sync_replica_does_not_lead_without_its_logs() -> None:
    with Cluster(3, *OPTIONS, "--cluster.replication_factor=2") as cluster:
        leader, stale, other = fill(cluster)
        stale.stop()
        eventually(lambda: "," not in partitions(leader)[0]["insync"], WAIT)
        c = Amqp(leader.ports["amqp"])
        c.declare("later")
        assert not publish(c, [1], key="later")
        eventually(lambda: not partitions(other)[0]["last_known"], WAIT)
        leader.kill()
        delete_logs(leader)
        stale.begin()
        for restart in range(2):
            if restart:
                leader.kill()
            leader.begin()
            eventually(lambda: all(n["state"] == "active" for n in nodes_seen_by(leader)), WAIT)
            time.sleep(1)  # time for a wrong election
            assert not partitions(leader)[0]["insync"]
        other.gomsg("partitions", "recover", "0", "--accept-loss")
        check_queue(cluster)


@test("faults", cases={f"old_logs_of_a_{state}_node": (state,) for state in ("stopped", "running")})
def old_logs_do_not_overwrite_a_newer_replica(copied_while: str) -> None:
    expect_errors("the ledger file is older than the raft directory")
    with Cluster(3, *OPTIONS) as cluster:
        restored, newer, stale = fill(cluster)
        data, copy = Path(restored.data), Path(restored.data + "-copy")
        if copied_while == "stopped":
            restored.stop()
        shutil.copytree(data / "p-0000", copy / "p-0000")
        shutil.copy(data / "ledger", copy)
        if copied_while == "stopped":
            restored.start()
            healthy(cluster)
        stale.stop()
        assert not publish(Amqp(newer.ports["amqp"]), range(20, 50), key="orders")
        newer.kill()
        restored.kill()
        delete_logs(restored)
        shutil.copytree(copy, data, dirs_exist_ok=True)
        restored.begin()
        stale.begin()
        eventually(lambda: sum(n["state"] == "active" for n in nodes_seen_by(restored)) == 2, WAIT)
        time.sleep(1)  # time for a wrong election
        newer.begin()
        healthy(cluster)
        cluster.learn()
        assert count(Amqp(newer.ports["amqp"]), "orders") == 50
        assert "its replicas may lack data" in restored.log()
        eventually(lambda: not (data / "incomplete").exists(), WAIT)


def nodes_seen_by(member) -> list:
    eventually(lambda: "protocol=amqp" in member.log(), WAIT)
    return member.gomsg("cluster", "nodes")


@test("faults")
def an_intact_majority_recovers_beside_a_corrupt_replica() -> None:
    expect_errors(*CORRUPTION_ERRORS)
    with Cluster(3, *OPTIONS, "--kv.ack=synced") as cluster:
        leader, *_ = fill(cluster)
        for key in "abc":
            Resp(leader.ports["resp"]).call("SET", key, "x" * 100)
        kill_all(cluster)
        for member in cluster.members:
            cut_power(member)
        flip(min(Path(leader.data).glob("p-0000/main/*.log")), 30)
        cluster.form()
        eventually(lambda: "corrupt replica quarantined" in leader.log(), WAIT)
        check_queue(cluster)


@test("faults")
def a_node_with_a_corrupt_journal_fetches_its_data_again() -> None:
    expect_errors("the commit journal is corrupt", *CORRUPTION_ERRORS)
    with Cluster(3, *OPTIONS, "--kv.ack=synced") as cluster:
        leader, *_ = fill(cluster)
        Resp(leader.ports["resp"]).call("SET", "k", "only in the journal")
        kill_all(cluster)
        for member in cluster.members:
            cut_power(member)
        for name in "journal", "journal.2":
            Path(leader.data, name).write_bytes(b"x" * 4096)
        min(Path(leader.data).glob("p-0000/main/*.log")).write_bytes(b"")
        cluster.form()
        check_queue(cluster)
        assert "its replicas may lack data" in leader.log()
        eventually(lambda: not Path(leader.data, "incomplete").exists(), WAIT)
        read = [("READONLY",), ("GET", "k")]
        eventually(lambda: Resp(leader.ports["resp"]).pipeline(read)[1] == b"only in the journal", WAIT)


run_tests()
