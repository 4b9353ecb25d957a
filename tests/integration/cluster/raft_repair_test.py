"""A damaged Raft log or snapshot: a node of a cluster fetches it again, keeps its data, and elects nobody meanwhile."""

import glob
import os
import re
import shutil
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from corruption import ARGS, DamageCluster, check, fill, flip, whole
from local_cluster import PARTITIONS, Cluster, add_vhost, healthy, key_of, vhosts
from node import Node, StartError, eventually
from redis_failover_client import Client
from refusals import answer_or_error
from runner import run_tests, test
from server_checks import CORRUPTION_ERRORS, OLD_DISK_ERRORS, REMOVAL_ERRORS, expect_errors
from waiting import UNREACHABLE
from wire import Resp, crc32c


def raft_files(node, pattern):
    return glob.glob(os.path.join(node.data, "raft", pattern))


def damage(node, pattern="log-*"):
    """Returns what the file holds then."""
    (path,) = raft_files(node, pattern)
    flip(path, 40)
    with open(path, "rb") as f:
        return f.read()


def put_aside(node, pattern):
    found = []
    for path in raft_files(node, "damaged-*/" + pattern):
        with open(path, "rb") as f:
            found.append(f.read())
    return found


def refusal(node):
    try:
        node.start(wait="resp")
    except StartError as e:
        return str(e)
    raise AssertionError("it has started")


def grow_until_snapshots(c):
    library = "#!lua name=big\nredis.register_function('f', function() return 1 end)\n--" + "x" * 500_000
    for version in range(10):
        Resp(c.members[0].ports["resp"], timeout=30).call("FUNCTION", "LOAD", "REPLACE", f"{library}{version}")
    eventually(lambda: all(raft_files(m, "snapshot-*[0-9]") for m in c.members))


@test("slow", "faults")
def a_snapshot_comes_back_and_the_data_stays():
    expect_errors("the Raft snapshot cannot be read")
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        grow_until_snapshots(c)
        whole(c)
        controller = eventually(c.controller)
        hurt = next(m for m in c.members if m is not controller)
        number = hurt.status()["node_id"]
        hurt.kill()
        damaged = damage(hurt, "snapshot-*[0-9]")
        eventually(hurt.begin().is_ready)
        whole(c)
        assert put_aside(hurt, "snapshot-*[0-9]") == [damaged]
        assert hurt.status()["node_id"] == number
        assert hurt.metric("gomsg_replica_repaired_total") == 0
        assert not os.path.exists(os.path.join(hurt.data, "damaged"))
        next(m for m in c.members if m is not hurt).kill()
        add_vhost(hurt, "needs-its-vote", timeout=30)
        check(c)


@test("slow", "faults")
def it_elects_nobody_who_lacks_what_it_had():
    """Only `holder` and `hurt` have a change. With the vote of `hurt`, `behind` would lead without it."""
    expect_errors("the Raft log cannot be read")
    with DamageCluster(3, *ARGS) as c:
        holder = eventually(c.controller)
        hurt, behind = (m for m in c.members if m is not holder)
        behind.kill()
        add_vhost(holder, "acknowledged", timeout=30)
        holder.kill()
        hurt.kill()
        damaged = damage(hurt)
        hurt.begin()
        eventually(lambda: "cannot be read" in hurt.log() and "does not vote" in hurt.state())
        hurt.kill()  # the next start finds no damage, only an empty log
        hurt.begin()
        behind.begin()
        eventually(lambda: "with intact Raft logs" in hurt.log() or behind.status()["leader"])
        eventually(lambda: "cannot be reached yet" in behind.log() or behind.status()["leader"])
        assert behind.status()["leader"] == 0 and "does not vote" in hurt.state()
        holder.begin()
        for m in c.members:
            eventually(m.is_ready)
            assert "acknowledged" in vhosts(m)
        assert put_aside(hurt, "log-*") == [damaged]


@test("long", "faults")
def without_a_whole_majority_the_rest_goes_on_by_a_word():
    expect_errors(*REMOVAL_ERRORS, "the Raft log cannot be read")
    with DamageCluster(2, *ARGS) as c:
        last, hurt = c.members
        add_vhost(last, "acknowledged", timeout=30)
        hurt.kill()
        damage(hurt)
        hurt.begin()
        eventually(lambda: "does not vote" in hurt.state())
        assert "use a node whose log is intact" in answer_or_error(hurt, "cluster", "recover", "--accept-loss")
        eventually(lambda: "only when they are stopped" in answer_or_error(last, "cluster", "recover"))
        hurt.kill()
        eventually(lambda: "'not_removed': []" in str(answer_or_error(last, "cluster", "recover", "--accept-loss")))
        assert "acknowledged" in vhosts(last)
        hurt.start(wait=None)
        assert hurt.wait() == 3 and "was removed" in hurt.log()


def set_level(node, level):
    path = os.path.join(node.data, "node.id")
    with open(path) as f:
        text = re.sub(r"level: \d+", f"level: {level}", f.read().partition("sum: ")[0])
    with open(path, "w") as f:
        f.write(f"{text}sum: {crc32c(text.encode()):08x}\n")


@test("faults")
def what_cannot_be_repaired_is_refused_and_left():
    with DamageCluster(2, *ARGS) as c:
        old, mute = c.members
        for m in c.members:
            m.kill()
        damage(old)
        set_level(old, 5)
        assert "only from feature level 6" in refusal(old)
        damage(mute, "vote")
        assert "vote is corrupt" in refusal(mute)
        os.unlink(*raft_files(mute, "vote"))
        seeds, mute.seeds = mute.seeds, []
        assert "cluster replace" in refusal(mute) and not raft_files(mute, "vote")
        mute.seeds = seeds
        os.unlink(*raft_files(mute, "log-*"))
        assert "(raft/) is missing" in refusal(mute)
        assert not raft_files(old, "damaged-*") + raft_files(mute, "damaged-*")
    with Node() as alone:
        alone.start().kill()
        damage(alone)
        assert "the Raft log cannot be read" in refusal(alone)
        assert not raft_files(alone, "damaged-*")


@test("long", "faults")
def files_that_are_deleted_under_a_leader_come_back():
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        whole(c)
        hurt = eventually(c.controller)
        for path in glob.glob(os.path.join(hurt.data, "p-*")) + [os.path.join(hurt.data, "raft")]:
            shutil.rmtree(path)
        eventually(
            lambda: raft_files(hurt, "log-*[0-9]") and hurt.metric("gomsg_replica_repaired_total"),
            timeout=60,
        )
        whole(c)
        check(c)
        hurt.kill()
        eventually(hurt.begin().is_ready)
        whole(c)
        check(c)
        assert not raft_files(hurt, "damaged-*")


@test("faults")
def a_log_truncated_to_its_first_voter_is_fetched_again():
    expect_errors("the Raft log cannot be read", "the Raft vote cannot be read")
    with Cluster(1) as c:
        first = c.members[0]
        (path,) = raft_files(first, "log-*")
        alone = Path(path).read_bytes()
        for name in "n2", "n3":
            eventually(c.add(name).begin().is_ready)
        eventually(lambda: sum(m["voter"] for m in first.status()["members"]) == 3)
        add_vhost(first, "later")
        first.kill()
        Path(path).write_bytes(alone)
        vote = Path(*raft_files(first, "vote"))
        saved = vote.rename(Path(first.root, "vote"))
        assert "cluster replace" in refusal(first) and not vote.exists()
        saved.rename(vote)
        eventually(first.begin().is_ready)
        assert "later" in vhosts(first)
        assert len(put_aside(first, "log-*")) == 1


def await_end_as_old_copy(node):
    eventually(lambda: not node.alive())
    node.accept_error_exit()
    assert "this data directory is an old copy" in node.last_run()


def grown_then_restored(c, names):
    """Grows a standalone node and fills the cluster. The first node then runs alone on a copy from before."""
    expect_errors(*OLD_DISK_ERRORS)
    first = c.members[0]
    first.stop()
    shutil.copytree(first.data, first.data + ".old")
    eventually(first.begin().is_ready)
    others = [c.add(name) for name in names]
    for node in others:
        eventually(node.begin().is_ready)
    eventually(lambda: sum(m["voter"] for m in first.status()["members"]) == len(c.members))
    healthy(c)
    add_vhost(first, "later")
    client = Client(c)
    for i in range(PARTITIONS):
        assert client.call(None, "SET", key_of(i), i) == b"OK"
    for node in c.members:
        node.kill()
    shutil.rmtree(first.data)
    shutil.move(first.data + ".old", first.data)
    eventually(first.begin().is_ready)  # it elects itself, so its epoch catches up with the real one
    return first, others


@test("slow", "faults", "default-acks")
def a_copy_from_before_the_cluster_grew_leaves_and_the_data_stays():
    with Cluster(1) as c:
        first, others = grown_then_restored(c, ("n2", "n3"))
        for node in others:
            node.begin()
        await_end_as_old_copy(first)
        eventually(lambda: "later" in vhosts(others[0]), retry=(UNREACHABLE, "CLUSTERDOWN", "LOADING"))
        client = Client(c)
        values = [client.get(key_of(i)) for i in range(PARTITIONS)]
        assert values == [b"%d" % i for i in range(PARTITIONS)], values


@test("slow", "faults", "default-acks")
def a_copy_from_before_the_cluster_grew_leaves_without_a_controller():
    with Cluster(1) as c:
        first, (second,) = grown_then_restored(c, ("n2",))
        second.begin()
        await_end_as_old_copy(first)
        second.kill()


if __name__ == "__main__":
    run_tests()
