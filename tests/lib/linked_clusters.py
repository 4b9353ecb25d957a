"""Two clusters, of which one is the standby of the other."""

import contextlib
import json
import time

from backup_load import amqp
from backups import ctl
from local_cluster import Cluster
from netns import Loopback
from node import eventually, free_port
from wire import Resp

NAME = "dr"
CONFIG = {
    "cluster.total_partitions": 4,
    "node.threads": 1,
    "log.segment_bytes": "1MiB",
    "kv.ack": "quorum",
    "cluster.link_secret": "0123456789abcdef" * 2,
}


class Region(Cluster):
    def __init__(self, count, config=None, net=None):
        super().__init__(count, start=False, net=net or Loopback(count), config=CONFIG | (config or {}))
        port = free_port()
        self.address = f"{self.members[0].host}:{port}"
        for node in self.members:
            node.args.append(f"--cluster.link_listen={node.host}:{port}")

    def wait_healthy(self, timeout=60):
        for node in self.living():
            node.wait_ready(timeout)
        return super().wait_healthy(timeout)

    def gomsg(self, *words):
        return json.loads(Resp(self.living()[0].data + "/ctl.sock").call("GOMSG", *words))

    def link(self, action, *words, code=0):
        return ctl("-d", self.living()[0].data, "link", action, NAME, *words, code=code)

    def status(self):
        return self.gomsg("link", "list")[0]

    def catch_up(self):
        """Waits until the recovery point has everything that the source has acknowledged. Reads show it a
        moment later, when each replica has applied the point."""
        begun = time.monotonic()

        def has_later_point():
            waited, status = time.monotonic() - begun, self.status()
            assert status["role"] == "standby" and status.get("lag_us", 1e18) / 1e6 < waited, status
            return True

        eventually(has_later_point, 60, retry=AssertionError)

    def kill(self):
        for node in self.members:
            node.kill()

    def restart(self):
        self.kill()
        self.start().wait_healthy(60)


@contextlib.contextmanager
def regions(source_nodes, standby_nodes, config=None):
    """Two formed clusters without a link. `config` applies to the first."""
    with Region(source_nodes, config) as source, Region(standby_nodes) as standby:
        for region in source, standby:
            region.start()
        for region in source, standby:
            region.wait_healthy(60)
        eventually(lambda: source.add_user() is None)
        yield source, standby


def await_key(region, key, value):
    """Each node answers LOADING until it has applied the first recovery point. If that changes its Redis mode, it
    closes its connections."""
    for node in region.members:
        eventually(lambda node=node: node.resp().pipeline([["GET", key]]) == [value], retry=(EOFError, ConnectionError))


def publish(region, queue, bodies):
    """Through every node in turn."""
    for i, node in enumerate(region.members):
        c = amqp(node)
        c.declare(queue)
        c.confirm_select()
        for body in bodies[i :: len(region.members)]:
            c.publish(queue, body)
            assert c.confirmed()[0]
        c.close()
