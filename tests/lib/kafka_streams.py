"""Members and topologies of the Streams group protocol (KIP-1071). A task is (subtopology, partition)."""

import struct

from kafka_flexible import ask, pack

MISSING_SOURCE, MISPARTITIONED, MISSING_INTERNAL, SHUTDOWN = 1, 2, 3, 4
NULL_STRUCT = b"\xff"


def i16(n):
    return struct.pack(">h", n)


def internal(name, partitions=0, configs=()):
    return name, partitions, i16(0), list(configs)


def subtopology(name, sources=(), changelogs=(), sinks=(), repartitions=(), copartitioned=(), regex=()):
    """copartitioned: pairs of indexes into sources and into repartitions."""
    groups = [([i16(i) for i in a], [], [i16(i) for i in b]) for a, b in copartitioned]
    return name, list(sources), list(regex), list(changelogs), list(sinks), list(repartitions), groups


def flatten(rows):
    return {(name, index) for name, indexes in rows for index in indexes}


class Member:
    """Takes and revokes tasks immediately, and reports that in its next heartbeat."""

    def __init__(self, k, name, topology, group="g", process=None, port=None, instance=None):
        self.k, self.name, self.topology, self.group = k, name, topology, group
        self.process, self.port, self.instance = process or name, port, instance
        self.epoch, self.active, self.standby = 0, set(), set()
        self.status, self.endpoints_epoch, self.endpoints = {}, 0, {}

    def beat(self, epoch=None, shutdown=False):
        epoch = self.epoch if epoch is None else epoch
        topology = b"\1" + pack((0, self.topology)) if epoch == 0 else NULL_STRUCT
        endpoint = b"\1" + pack(("host", i16(self.port))) if self.port and epoch == 0 else NULL_STRUCT
        tasks = [[(s, [i]) for s, i in owned] for owned in (self.active, self.standby, ())]
        fields = self.group, self.name, epoch, self.endpoints_epoch, self.instance, None, 60000, topology, *tasks
        form = ["ihssiiii", ["bs"], ["sI"], ["sI"], ["sI"], "i", [("sh",), ["sI"], ["sI"]]]
        reply = ask(self.k, 88, 0, form, *fields, self.process, endpoint, None, None, None, bytes([shutdown]))
        _, code, _, _, epoch, _, _, _, status, active, standby, _, endpoints_epoch, endpoints = reply
        if code == 0:  # a heartbeat with all fields always gets the tasks
            self.epoch, self.status, self.active, self.standby = epoch, dict(status), flatten(active), flatten(standby)
        if code == 0 and endpoints_epoch != self.endpoints_epoch:
            self.endpoints_epoch = endpoints_epoch
            self.endpoints = {port: (flatten(a), flatten(s)) for (_, port), a, s in endpoints}
        return code


def describe(k, group):
    """(code, state, {member: (process, active tasks, standby tasks)})"""
    topic, tasks = ["sih", ["ss"]], (["sI"], ["sI"], ["sI"])
    member = ["sissssis", ("?", "sh"), ["ss"], ["siq"], ["siq"], tasks, tasks, "b"]
    form = ["i", ["hsssii", ("?", "i", ["sSS", topic, topic]), member, "i"]]
    ((code, _, _, state, *_, members, _),) = ask(k, 89, 0, form, [group], b"\0")[1]
    return code, state, {m[0]: (m[7], flatten(m[12][0]), flatten(m[12][1])) for m in members}
