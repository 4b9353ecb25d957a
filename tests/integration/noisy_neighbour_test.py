"""A protocol past its share of CPU, disk or memory costs the other two no data and gives them no error."""

from node import SHORT, eventually, report_skip, run_tests
from noisy_neighbour import BLOCK, NOISES, deployment, enter_mount_namespace, has_small_disks, light_loads, run
from wire import Resp


def test_of(count, noisy):
    def test():
        run(count, noisy, seconds=0.7)

    test.__name__ = f"noisy_{noisy}_on_{count}"
    return test


def snapshots_of_one_large_partition_leave_disk_space_to_the_others():
    with deployment(1) as nodes, light_loads(nodes, ("kafka", "amqp"), "snapshots"):
        redis = Resp(nodes[0].ports["resp"])
        for i in range(6000):
            eventually(lambda i=i: redis.pipeline([("SET", f"{{one}}{i % 2000}", BLOCK)]) == [b"OK"], 30)


if __name__ == "__main__":
    enter_mount_namespace()
    if SHORT:
        report_skip("default disk and memory budgets", "sanitized build: explicit budgets are tested instead")
    elif not has_small_disks():
        report_skip("default disk budgets", "no mount namespace is available")
    run_tests(
        [test_of(count, noisy) for count in (1, 3) for noisy in NOISES]
        + [snapshots_of_one_large_partition_leave_disk_space_to_the_others]
    )
