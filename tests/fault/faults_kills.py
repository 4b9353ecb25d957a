"""Processes that die at the worst moment: faults 23, 32 and 33."""

import glob
import os
import re
import signal
import time

import disks
from checkers import leaderships
from cluster_query_helpers import (
    PATIENT_S,
    Ballast,
    beside,
    call,
    metric,
    produce,
    row_of,
    topic_leader,
    verb,
    whole,
    written,
)
from faults import minority_refuses, proven_fault
from kafka_records import EAGER, create, keyed, read
from load_resp import slot_of

# ---- 23: in the midst of work on files ----

FILES = {"prepare": disks.shimmed, "config": {**Ballast.SMALL_SEGMENTS, "log.cleaner_interval": "100ms"}}


def unfinished(node) -> list[str]:
    paths = glob.glob(os.path.join(node.data, "**"), recursive=True)
    return [p for p in paths if re.search(r"\.tmp$|\d\.clean$|\.swap$", p)]


def died(r, node, what: str) -> None:
    """By the shim's hand; it starts again."""
    r.struck(lambda: node.disk.hit and not node.alive(), f"{node.name} dies {what}", 60)
    assert node.wait() == -signal.SIGKILL, node.exit_code
    r.mark(f"its last call: {node.disk.hit.decode()}")
    node.start()


def dies(r, node, action: int, pattern: str, what: str, cause) -> None:
    node.disk.arm(action, pattern)
    beside(cause)
    died(r, node, what)
    settles(r)


def settles(r) -> None:
    for n in r.others():
        n.wait_ready(60)
    whole(r)
    r.goes_on("a node died at work on its files")
    for n in r.others():
        try:
            r.expect(lambda n=n: not unfinished(n), "no temporary file stays")
        except AssertionError:
            r.wrong(f"23: {n.name} keeps {unfinished(n)}")


def keys_leader(r):
    return r.expect(lambda: r.cluster.leader_of_slot(slot_of(Ballast.TAG)), "the ballast's keys have a leader")


@proven_fault("23a", "kill -9 while a snapshot is written, named and loaded", **FILES)
def kills_in_snapshots(r) -> None:
    ballast, node = Ballast(r), keys_leader(r)
    node.ctl("snapshot", timeout=60)
    for action, pattern, what in (
        (disks.DIE_BEHIND, "write */snapshot.tmp", "in a write of a snapshot"),
        (disks.DIE_BEFORE, "rename */snapshot-*[0-9]", "before a snapshot gets its name"),
        (disks.DIE_BEHIND, "rename */snapshot-*[0-9]", "when a snapshot has got its name"),
    ):
        dies(r, node, action, pattern, what, lambda: node.ctl("snapshot", timeout=60))
    node.kill()
    dies(r, node, disks.DIE_BEHIND, "read */snapshot-*[0-9]", "while it loads a snapshot", node.start)
    ballast.check()


def left_behind(r, ballast):
    """A follower that was killed, when the others have dropped the log that it lacks."""
    node = r.others(keys_leader(r))[0]
    node.kill()
    for _ in range(2):
        ballast.set_keys()
        for n in r.others(node):
            n.ctl("snapshot", timeout=60)
    return node


@proven_fault("23b", "kill -9 of the sender of a snapshot", **FILES)
def kill_sender(r) -> None:
    ballast = Ballast(r)
    node = left_behind(r, ballast)
    dies(r, keys_leader(r), disks.DIE_BEHIND, "read */snapshot-*[0-9]", "while it sends a snapshot", node.start)
    ballast.check()


@proven_fault("23c", "kill -9 of the receiver of a snapshot", **FILES)
def kill_receiver(r) -> None:
    ballast = Ballast(r)
    node = left_behind(r, ballast)
    dies(r, node, disks.DIE_BEHIND, "write */snapshot-*[0-9].tmp", "while it receives a snapshot", node.start)
    ballast.check()


@proven_fault("23d", "kill -9 at a new segment, in a compaction and in a change of a setting", **FILES)
def kills_in_logs(r) -> None:
    ballast, latest = Ballast(r), {}
    node = topic_leader(r, ballast.NAME)
    dies(r, node, disks.DIE_BEHIND, "create */topic/*[1-9]*(0).log", "with a new, empty segment", ballast.add_records)

    def overwrite() -> None:
        for _ in range(20):
            pairs = [(b"k%d" % r.rng.randrange(8), r.rng.randbytes(100)) for _ in range(4)]
            produce(r, "compacted", keyed(pairs))
            latest.update(pairs)

    create(node.kafka(PATIENT_S), "compacted", EAGER)
    for pattern, what in (("write *[0-9].clean", "in a cleaned segment"), ("rename *.swap", "in the swap of segments")):
        dies(r, topic_leader(r, "compacted"), disks.DIE_BEHIND, pattern, what, overwrite)
    found = read(topic_leader(r, "compacted").kafka(PATIENT_S), "compacted")
    if {key: value for _, key, value in found} != latest:
        r.wrong("C1 the compacted topic does not have the last value of each key")

    node, option = r.controller(), "kafka.num_partitions"
    dies(r, node, disks.DIE_BEFORE, "sync */raft/log-*", "in config set", lambda: node.ctl("config", "set", option, 7))
    r.expect(lambda: len({str(verb(n, "config", "get", option)[0]["value"]) for n in r.others()}) == 1, "one value")
    ballast.check()


# ---- 32: no majority of the voters ----

NO_REPLACING = {"cluster.replace_after": "1h"}


def voters(r) -> list:
    first = r.cluster.nodes[1]
    numbers = {m["node_id"] for m in verb(first, "cluster", "group")["members"] if m["voter"]}
    return [n for n in r.others() if row_of(first, n)["node"] in numbers]


@proven_fault("32", "two of three voters die, two nodes with data live", nodes=4, config=NO_REPLACING)
def no_majority(r) -> None:
    """Leaders serve until their leases end; then only stale reads are answered."""
    call(r, "SET", "kept", "before")
    r.expect(lambda: len(voters(r)) == 3, "three nodes vote")
    dead = r.rng.sample(voters(r), 2)
    left = r.others(*dead)
    for n in dead:
        n.kill()
    t = r.mark(f"kill -9 of {dead[0].name} and {dead[1].name}")
    r.struck(lambda: not any(metric(n, "gomsg_cluster_lease") for n in left), "the other two have no lease")
    r.sleep(2)
    stale = []
    for n in left:
        minority_refuses(r, n)
        stale += n.resp(PATIENT_S).pipeline([("READONLY",), ("GET", "kept")])[1:]
    if b"before" not in stale:
        r.wrong(f"32: no node that is left serves a stale read: {stale}")
    if late := written(r, t + 1, time.monotonic()):  # cluster.lease
        r.wrong(f"32: {len(late)} writes were acknowledged after the leases had ended: {late[0]}")
    for n in dead:
        n.start()
    r.goes_on("the majority is back", limit=10)


# ---- 33: each new leader dies at once ----


class Elections:
    """Follows the diagnostics for the leaders of one partition; reading all of them would take too long."""

    def __init__(self, r, partition: int) -> None:
        self.partition, self.seen = partition, []
        self.files = {n: r.cluster.owned.enter_context(open(n.log_path, errors="replace")) for n in r.others()}

    def wait(self, seconds: float):
        """The living node that has begun to lead since the last call, or None."""
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            new = [(e, n) for n, f in self.files.items() for _, p, e in leaderships(n.name, f) if p == self.partition]
            self.seen += sorted(epoch for epoch, _ in new)
            if new and (node := max(new, key=lambda x: x[0])[1]).alive():
                return node
            time.sleep(0.005)
        return None


@proven_fault("33", "twenty new leaders of a partition, each killed within 200 ms", config=NO_REPLACING)
def hot_failover(r) -> None:
    elections, dead, alone = Elections(r, int(r.load.part("resp").lane_names()[0][1:])), None, []
    for _ in range(20):
        node = elections.wait(5)
        if node is None and dead is not None:  # it alone has all that was committed
            dead.start()
            dead = None
        node = node or elections.wait(60)
        assert node is not None, "the partition gets no leader"
        time.sleep(r.rng.uniform(0, 0.15))
        node.kill()
        t = r.mark(f"kill -9 {node.name}, leader in epoch {elections.seen[-1]}")
        if dead is not None:
            r.sleep(0.2)
            alone.append((t, time.monotonic()))
            dead.start()
        dead = node
    dead.start()
    r.struck(lambda: len(set(elections.seen)) >= 20, "the partition had twenty epochs", 0)
    if elections.seen != sorted(elections.seen):
        r.wrong(f"33: the epochs do not rise: {elections.seen}")
    if lonely := [o for since, until in alone for o in written(r, since, until)]:
        r.wrong(f"33: a node acknowledged {len(lonely)} writes while it was the only one: {lonely[0]}")
    r.goes_on("the last leader was killed", limit=10)
