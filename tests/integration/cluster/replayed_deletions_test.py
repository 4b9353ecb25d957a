"""A starting node repeats no deletion that it has completed, and completes those that it has missed."""

import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, healthy
from node import eventually
from routed_clients import RoutedKafka
from runner import run_tests, test
from wire import Amqp, batch, shortstr


def deletion_work(node):
    """CPU ticks of the thread that passes topology changes to the engines."""
    threads = Path(f"/proc/{node.pid}/task").iterdir()
    thread = next(t for t in threads if (t / "comm").read_text() == "changes\n")
    return sum(map(int, (thread / "stat").read_text().split()[13:15]))


@test("slow", "faults")
def a_restart_repeats_no_completed_deletion():
    with Cluster(3) as cluster:
        healthy(cluster)
        node, kafka = cluster.members[2], RoutedKafka(cluster.members)
        while (first_time := deletion_work(node)) < 40:
            kafka.create_topic("old", 2000)
            kafka.delete_topic("old")
        node.stop()
        node.start()
        assert deletion_work(node) < first_time / 4


@test("slow", "faults")
def logs_of_objects_deleted_during_a_crash_are_removed():
    with Cluster(3, "--log.fsync=never") as cluster:  # the manifest does not list new logs
        healthy(cluster)
        *others, node = cluster.members
        kafka, amqp = RoutedKafka(cluster.members), Amqp(others[0].ports["amqp"])

        def logs():
            return sorted(path.parent.name for path in Path(node.data).glob("p-*/[tq][ou]*/*"))

        amqp.confirm_select()
        for name in "kept", "deleted":
            kafka.create_topic(name, 1)
            assert kafka.produce(name, 0, batch([b"x"])) == 0
            amqp.declare(name)
            amqp.publish(name, b"x")
            assert amqp.confirmed()[0]
        node.kill()
        assert logs() == ["queue", "queue", "topic", "topic"]
        kafka.delete_topic("deleted")
        amqp.method(1, 50, 40, b"\0\0" + shortstr("deleted") + b"\0")
        amqp.expect(50, 41)
        node.start()
        eventually(lambda: logs() == ["queue", "topic"])


if __name__ == "__main__":
    run_tests()
