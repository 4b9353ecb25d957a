#!/usr/bin/env python3
"""A restore onto several nodes, each of which gets only its own replicas."""

import contextlib
import re
import site
import tempfile
import uuid
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import USER, Load, Redis
from backups import back_up, ctl, spawn
from local_cluster import Cluster
from node import UNREACHABLE, Node, eventually
from rig import fault_cluster
from runner import run_tests, test

PARTITIONS = 8
CONFIG = {"cluster.total_partitions": PARTITIONS, "node.threads": 1}
KEYS = [f"key {i}" for i in range(100)]


@contextlib.contextmanager
def backup_of_keys(*options):
    with tempfile.TemporaryDirectory() as folder:
        with Cluster(1, f"--cluster.total_partitions={PARTITIONS}", *options) as old:
            old.wait_healthy()
            redis = Redis(old.members)
            for key in KEYS:
                redis.call("SET", key, key)
            back_up(old.members[0], folder)
        yield folder


def restore_part(folder, data, node, count, shared_id):
    return ctl("restore", folder, data, "--node", node, "--of", count, "--id", shared_id)


def replicas_on_disk(node):
    return {int(path.parts[-3][2:]) for path in Path(node.data).glob("p-*/main/*.log")}


def assert_has_keys(nodes):
    redis = Redis(nodes)
    assert [redis.call("GET", key).decode() for key in KEYS] == KEYS


@test("slow", "faults")
def four_nodes_share_a_backup():
    with Node(f"--cluster.total_partitions={PARTITIONS}") as old, tempfile.TemporaryDirectory() as folder:
        old.start().ctl("user", "add", USER, USER, "administrator")
        with Load([old]) as load:
            mark = load.mark()
            back_up(old, folder)
        with fault_cluster(4, loopback=True, config=CONFIG) as new:
            first = spawn("restore", folder, new.nodes[1].data, "--node", 1, "--of", 4)
            shared_id = re.search(r"--id (\w+)", first.communicate(timeout=120)[1])[1]
            assert first.returncode == 0
            for i in 2, 3, 4:
                restore_part(folder, new.nodes[i].data, i, 4, shared_id)
            restored = [replicas_on_disk(node) for node in new.members]
            assert [len(own) for own in restored] == [6] * 4
            new.start().wait_formed()
            new.wait_healthy(60)
            placed = new.nodes[1].ctl("cluster", "partitions")
            assert restored == [{p["partition"] for p in placed if i in p["replicas"].split(",")} for i in "2345"]
            new.nodes[4].kill()
            load.check(new.living(), mark)


@test("slow", "faults")
def an_empty_node_does_not_stand_in_for_a_missing_part():
    one_replica = "--cluster.replication_factor=1", "--cluster.min_insync=1"
    config = CONFIG | {"cluster.replace_after": "1s"}
    with backup_of_keys(*one_replica) as folder, fault_cluster(3, config=config) as new:
        shared_id, last = uuid.uuid4(), new.nodes[3]
        for i in 1, 2:
            restore_part(folder, new.nodes[i].data, i, 3, shared_id)
        missing = set(range(PARTITIONS)) - replicas_on_disk(new.nodes[1]) - replicas_on_disk(new.nodes[2])
        assert len(missing) in (2, 3)
        new.start()

        def is_offline():
            offline = {p["partition"] for p in new.nodes[1].ctl("cluster", "partitions") if not p["leader"]}
            return offline == missing and len(new.nodes[1].ctl("cluster", "nodes")) == 4

        eventually(is_offline, 60, retry=UNREACHABLE)
        assert not replicas_on_disk(last) & missing
        last.stop()
        Path(last.data).rename(last.data + ".empty")
        restore_part(folder, last.data, 3, 3, shared_id)
        last.start()
        assert_has_keys(new.members)


@test("slow", "faults")
def parts_of_other_restores_are_rejected():
    with backup_of_keys() as folder, backup_of_keys() as other, fault_cluster(3, loopback=True, config=CONFIG) as new:
        shared_id, spare = uuid.uuid4(), Path(new.root, "spare")
        ids = [restore_part(folder, new.nodes[i].data, i, 3, shared_id)["new_cluster_id"] for i in (1, 2)]
        assert ids.pop() == ids[0]
        ids.append(restore_part(other, new.nodes[3].data, 3, 3, shared_id)["new_cluster_id"])
        ids.append(restore_part(folder, spare / "count", 3, 4, shared_id)["new_cluster_id"])
        ids += [ctl("restore", folder, spare / name, "--node", 1, "--of", 3)["new_cluster_id"] for name in "ab"]
        assert len(set(ids)) == 5
        new.start()
        assert_has_keys([new.nodes[1]])
        eventually(lambda: "another cluster" in new.nodes[3].log())
        assert [row["state"] for row in new.nodes[1].ctl("cluster", "nodes") if "3-of-3" in row["name"]] != ["active"]


@test
def bad_options_are_explained():
    for options, expected in (
        ("--node 1", "--of must be"),
        ("--of 3", "--of must be"),
        ("--node 4 --of 3", "--of must be"),
        ("--node 1 --of 65", "--of must be"),
        ("--node 2 --of 3", "--id must be"),
        ("--node 1 --of 3 --id short", "--id must be"),
    ):
        assert expected in ctl("restore", "backup", "data", *options.split(), code=2), options


run_tests()
