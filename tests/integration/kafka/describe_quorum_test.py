"""Every broker reports the progress of all metadata voters."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from kafka_flexible import At, ask
from local_cluster import Cluster, add_vhost, node_id
from node import eventually
from runner import run_tests, test


def lagging(member):
    """The voters whose log ends below the high watermark, or None if an end is unknown."""
    form = ["h", ["s", ["ihiiq", ["iq"], ["iq"]]]]
    _, ((_, (partition,)),) = ask(At(member.ports["kafka"]), 55, 0, form, [("__cluster_metadata", [(0,)])])
    _, code, _, _, high_watermark, voters, _ = partition
    if code != 0 or len(voters) != 3 or min(end for _, end in voters) <= 0:
        return None
    return [voter for voter, end in voters if end < high_watermark]


@test("faults")
def every_broker_names_the_voter_that_lags():
    with Cluster(3) as cluster:
        eventually(lambda: [lagging(m) for m in cluster.members] == [[]] * 3)
        controller = cluster.controller()
        stopped = next(m for m in cluster.members if m is not controller)
        expected = [node_id(stopped)]
        stopped.stop()
        add_vhost(controller, "missed")
        eventually(lambda: [lagging(m) for m in cluster.living()] == [expected] * 2)


run_tests()
