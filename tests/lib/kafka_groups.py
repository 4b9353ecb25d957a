"""Members of Kafka groups, for the classic and the consumer protocol."""

from access_clients import i64, pack, unpack
from kafka_flexible import ask, heartbeat
from wire import longstr

ILLEGAL_GENERATION, UNKNOWN_MEMBER, REBALANCING, INVALID, NOT_FOUND, FENCED, STALE = 22, 25, 27, 42, 69, 110, 113
SMALL = "--cluster.total_partitions=2", "--node.threads=1"


class Consumer:
    """A member of the consumer protocol that does at once what it is told."""

    def __init__(self, k, name, group="g", **subscription):
        self.k, self.name, self.group, self.epoch, self.owned = k, name, group, 0, set()
        assert self.beat(**(subscription or {"names": ["t"]})) == 0

    def beat(self, **more):
        code, epoch, told = heartbeat(self.k, self.group, self.name, self.epoch, owned=self.owned, **more)
        if code == 0:
            self.epoch, self.owned = epoch, self.owned if told is None else told
        return code

    def indexes(self):
        return {index for _, index in self.owned}

    def leave(self):
        assert heartbeat(self.k, self.group, self.name, -1)[:2] == (0, -1)


class Classic:
    """A cooperative member of the classic protocol; as the leader it takes the partitions `wants`."""

    def __init__(self, k, wants, user_data=b""):
        self.k, self.id, self.owned, self.wants, self.user_data = k, "", [], wants, user_data
        self.rejoin()

    def rejoin(self):
        subscription = pack(b"\0\1", ["t"], -1, [("t", self.owned)])
        fields = "g", 30000, 30000, self.id, "consumer", [("sticky", longstr(subscription))]
        code, self.generation, protocol, leader, self.id = self.k.ask(11, 1, "hisss", *fields)
        assert (code, protocol) == (0, "sticky")
        mine = longstr(pack(b"\0\0", [("t", self.wants)], longstr(self.user_data)))
        code, told = self.k.ask(14, 0, "hB", "g", self.generation, self.id, [(self.id, mine)] * (leader == self.id))
        assert code == 0
        self.owned = [i for _, indexes in unpack(["h", ["s", ["i"]]], told)[1] for (i,) in indexes]

    def beat(self):
        code = self.k.code(12, 0, "", "g", self.generation, self.id)
        if code == REBALANCING:
            self.rejoin()
        return 0 if code == REBALANCING else code

    def indexes(self):
        return set(self.owned)


def settle(*members):
    """How many partitions each has in the end. No two have the same one at any step."""
    for _ in range(4):
        for m in members:
            assert m.beat() == 0
            owned = [p for one in members for p in one.indexes()]
            assert len(owned) == len(set(owned))
    return [len(m.indexes()) for m in members]


def commit(k, group, member="", epoch=-1, topic="t"):
    topics = [(topic, [(0, i64(7), -1, "")])]
    return ask(k, 8, 9, ["i", ["s", ["ih"]]], group, epoch, member, None, topics)[1][0][1][0][1]
