"""Two of three nodes are lost with their disks: the third says what that costs and goes on."""

import json
import shutil
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy, key_of
from node import eventually
from redis_failover_client import Client
from refusals import answer_or_error
from runner import run_tests, test

PARTITIONS = 8


def key(i):
    """Over all partitions."""
    return "{%s}:%d" % (key_of(i % PARTITIONS), i)


@test("slow", "faults")
def the_last_node_goes_on_with_all_that_was_acknowledged():
    with Cluster(3, "--kv.ack=quorum") as c:
        healthy(c)
        last, lost = c.members[0], c.members[1:]
        assert "a majority of the voters is available" in answer_or_error(last, "cluster", "recover")
        client = Client(c)
        for i in range(100):
            assert client.call(None, "SET", key(i), i) == b"OK"
        last.stop()  # as for a backup: it hands over, and others lead when its disk is copied
        for m in lost:
            m.kill()
            shutil.rmtree(m.data)
        last.begin()  # it has to tell from its log alone what there is
        lost[0].begin()  # with a new disk, before anybody gave the old one up
        eventually(lambda: "the cluster has no controller" in lost[0].state())
        eventually(lambda: isinstance(answer_or_error(last, "cluster", "recover"), dict))
        said = last.gomsg("cluster", "recover")
        assert (said["voters"], said["voters_left"], sorted(said["lost_nodes"])) == (3, 1, [2, 3]), said
        assert said["partitions_gone"] == 0 and said["partitions_whole"] + said["partitions_behind"] == PARTITIONS, said
        eventually(lambda: not last.gomsg("cluster", "health")["healthy"])  # asking changes nothing

        said = last.gomsg("cluster", "recover", "--accept-loss")
        assert said["not_removed"] == [], said
        eventually(lambda: last.gomsg("cluster", "health")["healthy"])
        client = Client(c)  # the node with the new disk joins meanwhile, and may lead by now
        for i in range(100):
            assert client.get(key(i)) == b"%d" % i
        assert client.call("after", "SET", "after", "x") == b"OK"

        for m in lost:  # the machines come back with new disks, and join as new nodes
            if not m.alive():
                m.begin()
            eventually(m.is_ready)
        healthy(c)
        assert sorted(n["node"] for n in last.gomsg("cluster", "nodes")) == [1, 4, 5]


def reasons(member):
    return "; ".join(member.gomsg("cluster", "health")["reasons"])


@test("faults")
def an_old_copy_is_told_what_it_is_and_goes_on_only_when_it_is_the_last():
    with Cluster(3) as c:
        healthy(c)
        old, others = c.members[2], c.members[:2]
        old.stop()
        shutil.copytree(old.data, old.data + ".old")
        old.begin()
        healthy(c)
        old.stop()
        shutil.rmtree(old.data)
        shutil.move(old.data + ".old", old.data)
        old.begin()
        eventually(lambda: reasons(old).count("is older than the cluster's record") == 2)
        assert "has not reached its cluster" in reasons(old) and "not formed" not in reasons(old)
        for words in (["--accept-loss"], []):
            assert "is not lost, it refuses this one" in answer_or_error(old, "cluster", "recover", *words)
        for m in others:
            m.kill()
            shutil.rmtree(m.data)
        eventually(lambda: isinstance(answer_or_error(old, "cluster", "recover"), dict))
        assert "older than" not in json.dumps(old.gomsg("doctor")), "nobody is there who refuses it"


@test("slow", "faults")
def a_member_that_the_recovered_node_never_knew_is_ignored():
    with Cluster(3) as c:
        healthy(c)
        last, *lost = c.members
        last.stop()
        later = c.add("n4")
        eventually(later.begin().is_ready)
        for m in (*lost, later):
            m.kill()
        last.begin()
        eventually(lambda: isinstance(answer_or_error(last, "cluster", "recover"), dict))
        last.gomsg("cluster", "recover", "--accept-loss")
        later.begin()
        eventually(lambda: "a member of another history of this cluster is ignored" in last.last_run())
        eventually(lambda: last.gomsg("cluster", "health")["healthy"])
        later.kill()


run_tests()
