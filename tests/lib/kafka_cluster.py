"""A cluster with Kafka clients that find partition leaders and coordinators."""

import json
import struct
import subprocess

from local_cluster import Cluster
from node import PATIENCE, eventually
from wire import Kafka


class KcatError(AssertionError):
    """kcat failed, for example because the broker that it asked was paused or had no lease."""


class KafkaCluster(Cluster):
    """Ports of the fronts are known once they listen; a restart keeps them."""

    def form(self, order=None):
        for m in self.members:
            m.args.append("--kafka.group_initial_rebalance_delay=250ms")
        super().form(order)
        self.learn()
        eventually(lambda: len(self.metadata()["brokers"]) == len(self.members), retry=KcatError)

    def ports(self):
        return [m.ports["kafka"] for m in self.members if m.alive()]

    def bootstrap(self):
        return ",".join("127.0.0.1:%d" % p for p in self.ports())

    def member(self, node_id):
        return self.members[node_id - 1]

    def kcat(self, *args, data=None, port=None, timeout=60):
        at = "127.0.0.1:%d" % port if port else self.bootstrap()
        r = subprocess.run(["kcat", "-b", at, *args], input=data, capture_output=True, timeout=timeout * PATIENCE)
        if r.returncode != 0:
            raise KcatError(args, r.returncode, r.stderr.decode()[-2000:])
        return r.stdout.decode()

    def metadata(self, topic=None, port=None):
        return json.loads(self.kcat("-L", "-J", *(["-t", topic] if topic else []), port=port))

    def leaders(self, topic, port=None):
        parts = self.metadata(topic, port)["topics"][0]["partitions"]
        return {p["partition"]: p["leader"] for p in parts}

    def coordinator(self, group):
        """The node that coordinates the group, once it is one that lives."""
        found = []

        def ask():
            k = Kafka(self.ports()[0])
            k.request(10, 2, Kafka.string(group) + b"\0")
            body = k.response()
            k.close()
            code, n = struct.unpack(">hh", body[4:8])
            at = 8 + max(n, 0)
            found[:] = struct.unpack(">i", body[at : at + 4])
            return code == 0 and self.member(found[0]).alive()

        eventually(ask)
        return found[0]

    def create(self, topic, partitions=4):
        code = Kafka(self.ports()[0]).create_topic(topic, partitions)
        assert code in (0, None), code
        for port in self.ports():  # rule 17: whoever is asked knows it
            eventually(
                lambda port=port: (
                    set(self.leaders(topic, port).values()) - {-1, 0} and len(self.leaders(topic, port)) == partitions
                ), retry=KcatError,
            )
