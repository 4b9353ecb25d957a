"""Disks that lose power, are slow, full or old, fail a sync or change a bit: faults 4, 11, 12, 13, 15 and 25."""

import glob
import os
import select
import time

import disks
import power_loss
from cluster_query_helpers import (
    PATIENT_S,
    Ballast,
    amqp,
    call,
    counts_nowhere,
    create_topic,
    messages,
    metric,
    produce,
    publish,
    ready_in,
    records,
    replace_disk,
    restart,
    row_of,
    topic_leader,
    verb,
    whole,
)
from corruption import cut_power
from faults import proven_fault
from faults_kills import died
from server_checks import CORRUPTION_ERRORS, DISK_FAILURE_ERRORS, OLD_DISK_ERRORS, REMOVAL_ERRORS, expect_errors
from wire import batch

# ---- 4: power ----
# The disk loses unsynced data (power_loss.py), and the ledger is made one of another boot. Without loop files only
# the second happens: the node takes all above its sync marks for lost, and nothing tries whether a mark is true.


def mortal_disks(cluster) -> None:
    cluster.disks = power_loss.looped(cluster)


def lose_unsynced(r, node) -> None:
    with open(os.path.join(node.data, "witness"), "wb") as f:
        f.write(b"never synced")
    lost = r.cluster.disks[node].cut()
    r.struck(lambda: "witness" in lost, f"{node.name} has lost unsynced data, in {len(lost) - 1} files of its own", 0)


def power_off(r, nodes: list) -> float:
    """Nobody hears a connection end. Returns a moment at which all of them still ran."""
    t = r.mark("power cut of " + ", ".join(n.name for n in nodes))
    for n in nodes:
        n.pause()
    for n in nodes:
        r.cluster.net.link(n.index, False)
        n.kill()
    for n in nodes:
        if r.cluster.disks:
            lose_unsynced(r, n)
        cut_power(n)
    return t


def power_on(r, nodes: list) -> None:
    for n in nodes:
        r.cluster.net.link(n.index, True)
        n.start()
    r.struck(lambda: all("stopped=power-lost" in n.last_run() for n in nodes), "the start is one after a power cut")


@proven_fault("4a", "power cut of a leader", net=True, prepare=mortal_disks)
def power_of_one(r) -> None:
    node = r.leader()
    t = power_off(r, [node])
    r.recovered("leader without power", t)
    r.wait_recovered(t)
    power_on(r, [node])


ALWAYS = {"prepare": mortal_disks, "config": {"log.fsync": "always"}, "timeout": 3}
QUORUM = {"kv.ack": "quorum", "log.ack_level": "quorum"}
SELDOM = {"prepare": mortal_disks, "config": {**QUORUM, "log.fsync_interval": "2s"}}


@proven_fault("4b", "power cut of all nodes, log.fsync: always", net=True, **ALWAYS)
def power_of_all(r) -> None:
    nodes = r.others()
    power_off(r, nodes)
    power_on(r, nodes)
    r.goes_on("power is back for all", limit=15)


@proven_fault("4d", "power cut of all nodes, default settings", net=True, prepare=mortal_disks, timeout=3)
def power_of_all_by_default(r) -> None:
    power_of_all(r)


@proven_fault("4c", "at quorum, a power cut of all nodes loses one interval at most", net=True, **SELDOM)
def power_of_all_between_syncs(r) -> None:
    """The load's checkers allow no loss, so it ends first; numbered writes of this fault's own go on to the cut."""
    nodes, acknowledged = r.others(), []
    r.load.stop()
    create_topic(r, "power")
    until = time.monotonic() + 8
    while time.monotonic() < until:
        value = b"%d" % len(acknowledged)
        call(r, "RPUSH", "power", value)
        produce(r, "power", batch([value]))
        publish(nodes[0], "power", [value])
        acknowledged.append((time.monotonic(), value))
    window = 2 + 2 * max(metric(n, "gomsg_log_sync_max_seconds") for n in nodes)  # a round under way, and the next
    call(r, "RPUSH", "power", "last")
    cut = power_off(r, nodes)
    power_on(r, nodes)
    whole(r)
    must = [value for t, value in acknowledged if t < cut - window]
    assert must, f"syncs take so long that the window is {window:.1f} s"
    found = {"list": call(r, "LRANGE", "power", 0, -1), "topic": records(r, "power")}
    for name, values in {**found, "queue": messages(nodes[0], "power")}.items():
        kept = [v for v in dict.fromkeys(values) if v != b"last"]  # a write that was repeated is there twice
        r.mark(f"the {name} has {len(kept)} of {len(acknowledged)}; {len(must)} are older than {window:.1f} s")
        if len(kept) < len(must) or kept != [value for _, value in acknowledged[: len(kept)]]:
            r.wrong(f"4: the {name} has lost more than its last {window:.1f} s")


# ---- 11: slow ----


def times_slow(r, node) -> int:
    other = r.others(node)[0]
    return other.log().count(f"node {row_of(other, node)['node']} is slow")


@proven_fault("11a", "the syncs of a leader, then of the controller, stand still", prepare=disks.shimmed)
def disk_stands_still(r) -> None:
    for choose in (r.leader, r.controller):
        node = choose()
        node.disk.waited, node.disk.sync_ms = 0, 600_000
        r.struck(lambda n=node: n.disk.waited, f"a sync of {node.name} hangs")
        r.expect(lambda n=node: counts_nowhere(r.others(n)[0], n), "the slow node hands over and leaves the sets")
        r.goes_on("a disk stands still")
        node.disk.sync_ms = 0
        whole(r)


@proven_fault("11b", "every sync of a leader takes 3 s", prepare=disks.shimmed, config={"log.fsync": "always"})
def disk_is_slow(r) -> None:
    """Answers wait for the syncs of the in-sync replicas here: the node has to stay out while it is slow."""
    node = r.leader()
    node.disk.sync_ms = 3000
    r.struck(lambda: node.disk.waited, f"a sync of {node.name} waits")
    r.expect(lambda: counts_nowhere(r.others(node)[0], node), "the slow node hands over and leaves the sets")
    before = times_slow(r, node)
    assert before, "no event says that the node is slow"
    for _ in range(6):
        r.goes_on("a disk is slow")
        r.sleep(4)
    if again := times_slow(r, node) - before:
        r.wrong(f"11: {node.name} was taken for quick and found slow again {again} times, with the same disk")
    node.disk.sync_ms = 0


# ---- 12: full ----


def named_full(node) -> int:
    return sum(reason.startswith("the disk of node") for reason in verb(node, "cluster", "health")["reasons"])


@proven_fault("12a", "the disk of a leader fills to the last block", net=True, prepare=disks.small)
def disk_full(r) -> None:
    node = r.leader()
    other = r.others(node)[0]
    r.load.refusals.append("MISCONF ")
    disks.crowd(node, 20 << 20)
    r.struck(lambda: named_full(other) == 1, f"the cluster names the disk of {node.name} as full")
    r.expect(lambda: row_of(other, node)["leads"] == 0, "the full node hands over")
    r.goes_on("a disk is below its reserve")
    disks.crowd(node, 0)
    r.struck(lambda: "the reserved space" in node.log(), "it gives its spare blocks back")
    r.goes_on("a disk is full")
    restart(r, node)
    r.goes_on("a node has started on a full disk")
    os.unlink(disks.others_file(node))


def refuses_growth(r, publisher) -> None:
    """With the answers of docs/reference/limits.md."""
    publisher.confirm_select()
    publisher.publish("blocked", b"waits")
    if select.select([publisher.sock], [], [], 2)[0]:
        r.wrong("12: a publish is answered below the reserve")
    error, _ = topic_leader(r, "full").kafka(PATIENT_S).produce("full", 0, batch([b"refused"]))
    if error != 56:
        r.wrong(f"12: Produce is answered with {error}, not KAFKA_STORAGE_ERROR")
    r.expect(lambda: any(o.note.startswith("MISCONF ") for o in r.history.ops("resp")), "Redis writes hear MISCONF")


@proven_fault("12b", "all disks fall below their reserve", net=True, prepare=disks.small)
def disks_full(r) -> None:
    first = r.cluster.nodes[1]
    r.load.refusals.append("MISCONF ")
    create_topic(r, "full")
    publish(first, "full", [b"taken"])
    publish(first, "blocked", [b"taken"])
    call(r, "SET", "full", "taken")
    for n in r.others():
        disks.crowd(n, 48 << 20)
    r.struck(lambda: named_full(first) == 3, "the cluster names every disk as full")
    with amqp(first) as publisher:
        refuses_growth(r, publisher)
        restart(r, r.cluster.nodes[2])
        assert (call(r, "GET", "full"), call(r, "DEL", "full")) == (b"taken", 1)
        with amqp(first) as a:
            a.ack(a.get("full")[0])
            a.sync()
        assert ready_in(first, "full") == 0
        for n in r.others():
            os.unlink(disks.others_file(n))
        if not publisher.confirmed()[0]:
            r.wrong("12: a blocked publish is dropped")
    r.goes_on("the disks have room again", limit=10)


# ---- 13: a sync fails once, and the next succeeds ----


def fail_sync(r, node, pattern: str) -> None:
    other = r.others(node)[0]
    node.disk.arm(disks.FAIL, pattern)
    if "raft" in pattern:
        create_topic(r, "an-entry")
    r.struck(lambda: node.disk.hit, f"{pattern} fails on {node.name}")
    r.expect(lambda: counts_nowhere(other, node), "the node leads no more and leaves the sets")
    r.goes_on("a sync has failed")
    r.sleep(4)  # some rounds, which would succeed
    if not counts_nowhere(other, node):
        r.wrong(f"13: {node.name} counts again after a failed sync, without a restart")
    if "level=error" not in node.last_run():
        r.wrong(f"13: {node.name} does not say that its disk failed")
    # Until it is fenced its queues are answered for as RabbitMQ's on a node that is down, and it takes no ack.
    refusals = ("is unavailable: input/output error", "lost an acknowledgement: input/output error")
    with r.load.lock:
        r.load.odd[:] = [text for text in r.load.odd if not any(words in text for words in refusals)]
    node.alive()
    node.accept_error_exit()
    restart(r, node)
    whole(r)


@proven_fault("13a", "a sync of a leader's logs fails, then one of the controller's ledger", prepare=disks.shimmed)
def sync_fails(r) -> None:
    expect_errors(*DISK_FAILURE_ERRORS)
    r.load.refusals.append("MISCONF ")
    fail_sync(r, r.others(r.controller())[0], "sync *@(.log|/data|/journal|/journal.2)")
    fail_sync(r, r.controller(), "sync */@(ledger|journal|journal.2)")


@proven_fault("13b", "a sync of the controller's Raft log fails", prepare=disks.shimmed)
def raft_sync_fails(r) -> None:
    expect_errors(*REMOVAL_ERRORS, "the Raft log failed")
    fail_sync(r, r.controller(), "sync */raft/log-*")


# ---- 15: bits that flip ----

SCRUBBED = {**Ballast.SMALL_SEGMENTS, "log.scrub_interval": "2s"}


def files_of(node, pattern: str) -> list[str]:
    return sorted(glob.glob(os.path.join(node.data, pattern)))


def sealed(node, kind: str) -> list[str]:
    """Of the log with the most segments."""
    logs = [sorted(glob.glob(folder + "/*.log")) for folder in files_of(node, f"p-*/{kind}/*")]
    return max(logs, key=len)[:-1]


def flip(r, node, path: str, part: float = 1.0) -> None:
    r.mark(f"a bit flips on {node.name}: {os.path.relpath(path, node.data)} at {disks.flip(path, r.rng, part)}")


def repairs(node) -> float:
    return metric(node, "gomsg_replica_repaired_total")


@proven_fault("15b", "bits flip in sealed segments of two nodes that run", config=SCRUBBED)
def flips_while_running(r) -> None:
    expect_errors(*CORRUPTION_ERRORS)
    ballast = Ballast(r)
    publish(r.cluster.nodes[1], "long", [ballast.value] * 600)  # a queue's segments have 16 MiB
    for kind in ("topic", "queue"):
        leader = topic_leader(r, ballast.NAME) if kind == "topic" else r.cluster.leader_of_queue("long")
        follower, spared = r.rng.sample(r.others(leader), 2)
        before = {n: repairs(n) for n in r.others()}
        passes = {n: metric(n, "gomsg_log_scrub_passes_total") for n in r.others()}
        r.expect(lambda p=passes: all(metric(n, "gomsg_log_scrub_passes_total") > p[n] + 1 for n in p), "scrubs", 60)
        for place, node in enumerate((leader, follower)):
            flip(r, node, sealed(node, kind)[place])
        for node in (leader, follower):
            r.struck(lambda n=node, b=before: repairs(n) > b[n], f"{node.name} fetches its copy again", 90)
        whole(r)
        if repairs(spared) != before[spared]:
            r.wrong(f"15: the damage has spread to {spared.name}")
    ballast.check()
    if messages(r.cluster.nodes[1], "long") != [ballast.value] * 600:
        r.wrong("C1 the long queue's messages are not as they were published")
    r.goes_on("damaged copies are replaced")


def lead_ballast(r, node) -> None:
    """So that its copies are the ones that are read."""
    number = row_of(node, node)["node"]

    def leads_all() -> bool:
        others = [p["partition"] for p in verb(node, "cluster", "partitions") if p["leader"] != number]
        for partition in others:
            verb(node, "cluster", "transfer-leader", partition, number)
        return not others

    r.expect(leads_all, f"{node.name} leads everything", 60)


@proven_fault("15c", "bits flip in a snapshot, an index, the ledger and the Raft log of a node", config=SCRUBBED)
def flips_while_stopped(r) -> None:
    expect_errors(*CORRUPTION_ERRORS, "the ledger file is corrupt", "the Raft log cannot be read")
    ballast, node = Ballast(r), r.leader()
    node.ctl("snapshot", timeout=60)
    node.stop()
    flip(r, node, max(files_of(node, "p-*/kv/snapshot-*[0-9]"), key=os.path.getsize))
    flip(r, node, files_of(node, "p-*/topic/*/*.index")[0])
    node.start()
    r.struck(lambda: repairs(node), "the partition with the snapshot is fetched again", 60)
    whole(r)
    lead_ballast(r, node)
    ballast.check()

    node.stop()
    flip(r, node, os.path.join(node.data, "ledger"), 0.5)
    node.start()
    r.struck(lambda: files_of(node, "ledger.damaged"), "the ledger is put aside")
    whole(r)

    node.stop()
    flip(r, node, files_of(node, "raft/log-*")[-1], 0.2)
    node.start()
    r.struck(lambda: files_of(node, "raft/damaged-*/log-*"), "the Raft log is put aside")
    r.goes_on("a node has a damaged Raft log")
    whole(r)
    ballast.check()


RAFT_REPAIR = ("rename */raft/repair", "rename */damaged-*/log-*", "rename */raft/log-0", "write */raft/log-0")


@proven_fault("15d", "a controller's Raft log is damaged; it dies at each step of the repair", prepare=disks.shimmed)
def raft_log_is_repaired(r) -> None:
    expect_errors("the Raft log cannot be read")
    for pattern in RAFT_REPAIR:
        node = r.controller()
        number = row_of(node, node)["node"]
        node.kill()
        flip(r, node, files_of(node, "raft/log-*")[-1], 0.2)
        node.disk.arm(disks.DIE_BEHIND, pattern)
        node.start()
        died(r, node, "behind " + pattern)
        node.wait_ready(60)
        whole(r)
        r.goes_on("a Raft log was repaired")
        if row_of(node, node)["node"] != number or repairs(node):
            r.wrong(f"15: {node.name} has given up its identity or its copies for a Raft log")


# ---- 25: yesterday's disk ----


@proven_fault("25b", "a disk comes back from before the node's last start")
def disk_of_an_earlier_start(r) -> None:
    """Unlike in fault 25 everybody can tell: the node's epoch has risen since."""
    expect_errors(*OLD_DISK_ERRORS)
    node = r.leader()
    node.kill()
    copy = node.copy_disk("old")
    node.start().wait_ready(60)
    whole(r)
    node.kill()
    node.restore_disk(copy)
    r.expect(lambda: counts_nowhere(r.others(node)[0], node), "the others take over")
    node.start()
    r.struck(lambda: "an old copy" in node.last_run(), f"{node.name} hears that its disk is an old copy")
    r.goes_on("an old disk is refused")
    if 'msg="leads"' in node.last_run() or not counts_nowhere(r.others(node)[0], node):
        r.wrong(f"25: {node.name} takes part with its old disk")
    replace_disk(r, node)
