#!/usr/bin/env python3
"""A node keeps running when it is stopped and continued, as by a debugger or a paused container."""

import signal
import site
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy, node_id, partitions
from runner import run_tests, test


@test("slow")
def a_busy_leader_survives_interrupted_polls():
    """A poll fails with EINTR after SIGCONT, sometimes while another thread has locked its event loop."""
    with Cluster(3, "--cluster.total_partitions=1", "--node.threads=1") as cluster, ThreadPoolExecutor(3) as pool:
        healthy(cluster)
        cluster.learn()
        (leader,) = (m for m in cluster.members if node_id(m) == partitions(m)[0]["leader"])

        def interrupt():
            for number in (signal.SIGSTOP, signal.SIGCONT) * 1500:
                leader.process.send_signal(number)
                time.sleep(0.002 if number == signal.SIGCONT else 0.0002)

        def write(key):
            redis, count = leader.resp(), 0
            while not interrupting.done():
                count += 1
                assert redis.call("INCR", key) == count
            return count

        interrupting = pool.submit(interrupt)
        assert all(pool.map(write, "ab"))


if __name__ == "__main__":
    run_tests()
