#!/usr/bin/env python3
"""A node that catches up from a Raft snapshot ends the logins of users that were replaced meanwhile."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Admin, Client, Rabbit, redis
from local_cluster import Cluster
from node import eventually
from runner import run_tests, test
from wire import Resp

LIBRARY = "#!lua name=big\nredis.register_function('f', function() return 1 end)\n--" + "x" * 500_000


def snapshots(node):
    return set(Path(node.data).glob("raft/snapshot-*[0-9]"))


def replace_library_until_snapshot(node):
    before, client = snapshots(node), Resp(node.control, timeout=60)
    for version in range(100):
        client.call("FUNCTION", "LOAD", "REPLACE", f"{LIBRARY}{version}")
        if snapshots(node) - before:
            return
    raise AssertionError("no snapshot was written")


@test("slow", "faults")
def a_snapshot_ends_the_logins_of_a_replaced_user():
    with Cluster(3, "--cluster.total_partitions=2") as cluster:
        controller = eventually(cluster.controller)
        admin, lagging = Admin(controller), next(m for m in cluster.members if m is not controller)
        admin.user("replaced")
        admin.user("kept")
        former = [connect(lagging, "replaced") for connect in (redis, Client, Rabbit)]
        kept = redis(lagging, "kept")
        lagging.pause()
        replace_library_until_snapshot(controller)  # fills the paused node's socket
        admin("user delete replaced")
        admin("user add replaced another-password")
        for member in set(cluster.members) - {lagging}:
            replace_library_until_snapshot(member)
        controller.kill()  # discards the entries that it has queued for the paused node
        controller.begin()
        lagging.resume()
        eventually(lambda: snapshots(lagging) and lagging.is_ready())
        assert [client.at_end() for client in former] == [True] * 3
        assert kept.call("ACL", "WHOAMI") == b"kept"


if __name__ == "__main__":
    run_tests()
