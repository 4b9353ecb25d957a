"""A node that is slow to start is called by the others at every step of it."""

import re
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from node import UNREACHABLE, eventually
from refusals import answer_or_error
from rig import fault_cluster
from runner import run_tests, test


def uuid(node):
    return re.search(r"node_uuid: (\S+)", Path(node.data, "node.id").read_text())[1]


@test("slow", "faults")
def a_slow_founder_and_a_slow_member():
    with fault_cluster(3, {"node.threads": 1, "cluster.total_partitions": 3}, loopback=True) as c:
        for node in c.nodes.values():  # one at a time: they draw their uuids, and found nothing
            node.start()
            eventually(lambda node=node: "protocol=resp" in node.last_run())
            node.stop()
        slow = max(c.nodes.values(), key=uuid)  # the lowest founds, and tells the others
        slow.preload("slow_thread_start")
        for node in c.nodes.values():
            node.start()
        for _ in range(2):
            slow.wait_ready(60)
            eventually(lambda: slow.ctl("cluster", "health")["healthy"], retry=UNREACHABLE)
            assert c.problems() == []
            slow.kill()
            slow.start()


EARLY_SUBCOMMANDS = (
    "cluster recover, cluster form, cluster status, cluster nodes, cluster partitions, "
    "cluster health, cluster events, cluster group, status, partitions, connections, doctor, why, check ready, "
    "check in-service, check healthy, check findings, check certificates, config get, user list, acl list"
)


@test("slow", "faults")
def subcommands_are_answered_at_every_step_of_the_start():
    with fault_cluster(3, {"node.threads": 1, "cluster.total_partitions": 3}, loopback=True) as c:
        c.start()
        c.wait_formed()
        slow = c.nodes[1]
        slow.kill()
        slow.preload("slow_thread_start")
        slow.start()
        eventually(lambda: answer_or_error(slow, "version"), 60, retry=UNREACHABLE)

        def is_ready_after_asking():
            for words in EARLY_SUBCOMMANDS.split(", "):
                answer_or_error(slow, *words.split())
            return slow.is_ready()

        eventually(is_ready_after_asking, 60)


if __name__ == "__main__":
    run_tests()
