"""A protocol past its share of CPU, disk or memory costs the other two no data and gives them no error."""

import contextlib
import signal
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import SHORT, eventually
from noisy_neighbour import BLOCK, NOISES, deployment, enter_mount_namespace, has_small_disks, light_loads, run
from routed_clients import RoutedRedis
from runner import report_skip, run_tests, test
from wire import Resp


@test("slow", cases={f"noisy_{noisy}_on_1": (1, noisy) for noisy in NOISES})
@test("slow", "faults", cases={f"noisy_{noisy}_on_3": (3, noisy) for noisy in NOISES})
def the_others_are_served(count, noisy):
    run(count, noisy, seconds=0.7)


@test("slow")
def snapshots_of_one_large_partition_leave_disk_space_to_the_others():
    with deployment(1) as nodes, light_loads(nodes, ("kafka", "amqp"), "snapshots"):
        redis = Resp(nodes[0].ports["resp"])
        for i in range(6000):  # the keys take 92 % of their budget, which shrinks as the other loads run
            eventually(lambda i=i: redis.pipeline([("SET", f"{{one}}{i % 1900}", BLOCK)]) == [b"OK"])


@test("faults")
def redis_writers_wait_for_lagging_replicas_but_not_for_stopped_ones():
    with deployment(3) as nodes:
        redis = RoutedRedis(nodes)
        redis.call("SET", "k", BLOCK)
        assert redis.call("WAIT", 2, 0) == 2
        leader = next(n for n in nodes if redis.by_port[n.ports["resp"]] is redis.current)
        follower = next(n for n in nodes if n is not leader and not n.metric("gomsg_cluster_controller"))
        assert leader.metric("gomsg_resp_writers_throttled_total") == 0
        follower.signal(signal.SIGSTOP)
        try:
            assert redis.current.pipeline([("SET", "k", BLOCK)] * 100) == [b"OK"] * 100
        finally:
            follower.signal(signal.SIGCONT)
        assert leader.metric("gomsg_resp_writers_throttled_total") > 0


@contextlib.contextmanager
def small_disks():
    enter_mount_namespace()
    if SHORT:
        report_skip("default disk and memory budgets", "sanitized build: explicit budgets are tested instead")
    elif not has_small_disks():
        report_skip("default disk budgets", "no mount namespace is available")
    yield


if __name__ == "__main__":
    run_tests(small_disks)
