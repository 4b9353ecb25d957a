"""A Redis client that follows failovers, and the comparison of replicas."""

import time

from node import PATIENCE
from wire import Resp, RespError

UNKNOWN = object()
LEASE = f"--cluster.lease={2 * PATIENCE:.0f}s", f"--cluster.failure_timeout={3 * PATIENCE:.0f}s"  # time to write alone


class Client:
    """Retries a refused command on the other nodes. If the connection breaks, the outcome is unknown."""

    def __init__(self, cluster):
        self.cluster, self.conns = cluster, {}
        self.last = {}

    def _conn(self, member):
        if member not in self.conns:
            self.conns[member] = Resp(member.ports["resp"], host=member.host)
        return self.conns[member]

    def _drop(self, member):
        c = self.conns.pop(member, None)
        if c is not None:
            c.close()

    def call(self, key, *command, timeout=20 * PATIENCE):
        """The reply, or UNKNOWN when the connection broke behind the command."""
        until = time.monotonic() + timeout
        while time.monotonic() < until:
            members = sorted(self.cluster.members, key=lambda m: m is not self.last.get(key))
            for m in members:
                if not m.alive():
                    continue
                try:
                    r = self._conn(m).call(*command)
                except RespError as e:
                    word = str(e).split(" ")[0]
                    assert word in (
                        "MOVED",
                        "CLUSTERDOWN",
                        "LOADING",
                        "TRYAGAIN",
                        "NOREPLICAS",
                        "READONLY",
                        "MASTERDOWN",
                        "BUSY",
                    ), e
                    continue
                except (ConnectionRefusedError, FileNotFoundError):
                    self._drop(m)
                    continue
                except (OSError, EOFError, AssertionError):
                    self._drop(m)
                    return UNKNOWN
                self.last[key] = m
                return r
            time.sleep(0.01)
        raise AssertionError("nobody took %r within %d s" % (command, timeout))

    def get(self, key):
        while True:
            r = self.call(key, "GET", key)
            if r is not UNKNOWN:
                return r

    def close(self):
        for m in list(self.conns):
            self._drop(m)


def hashes(member):
    return {h["partition"]: (h["offset"], h["hash"]) for h in member.gomsg("partitions", "hash")}


def equal(cluster):
    try:
        all_ = [hashes(m) for m in cluster.members if m.alive()]
    except (OSError, RespError):
        return False
    return all(h == all_[0] for h in all_)
