"""Damage below the sync mark in a cluster (rule 4, D6): the copy is put aside and fetched anew from its leader, whoever led; nothing that was acknowledged is lost, and the last copy waits for people."""
import glob
import os
import site
import struct
import subprocess
import time

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from corruption import ARGS, DamageCluster, KEYS, N, check, cut_power, fill, flip, on_some, synced, whole
from redis_failover_client import Client, UNKNOWN, equal
from damage_test import tail_of
from server_checks import CORRUPTION_ERRORS, expect_errors
from node import BUILD, eventually
from runner import run_tests, test
from stream_queues import STREAM, consume, take
from wire import Amqp, AmqpClosed, Kafka, RespError, batch


def files(member, kind):
    pattern = {"main": "p-*/main/*.log", "queue": "p-*/queue/*/*.log", "topic": "p-*/topic/*/*.log"}[kind]
    return sorted(glob.glob(os.path.join(member.data, pattern)), key=os.path.getsize, reverse=True)


def written(path):
    with open(path, "rb") as f:
        return f.read(tail_of(path)[1])


def row_of(member, partition):
    """What this node knows of the partition, as far as it knows it yet."""
    try:
        return member.gomsg("cluster", "partitions")[partition]
    except (OSError, EOFError, IndexError, RespError):
        return {"insync": "", "eligible": "", "health": "", "leader": -1}


def partition_of(path):
    return int(path.split("/p-")[1][:4])


def leader_of(cluster, partition):
    rows = cluster.members[0].gomsg("cluster", "partitions")
    return next(m for m in cluster.members if m.status()["node_id"] == rows[partition]["leader"])


@test("slow", "faults")
def a_damaged_copy_is_fetched_anew():
    """Of a follower and of a leader that was killed, in each kind of log: what comes back is equal to the leader's, byte for byte."""
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        whole(c)
        eventually(lambda: equal(c))
        repaired = 0
        for kind in ("main", "topic", "queue"):
            path = files(c.members[0], kind)[0]
            leader = leader_of(c, partition_of(path))
            for member in (leader, next(m for m in c.members if m is not leader and m is not leader_of(c, partition_of(path)))):
                relative = os.path.relpath(path, c.members[0].data)
                mine = os.path.join(member.data, relative)
                synced(c)
                member.kill()
                flip(mine)
                member.begin()
                eventually(member.is_ready)
                eventually(lambda: member.metric("gomsg_replica_repaired_total") > 0, timeout=40)
                repaired += 1
                whole(c)
                assert glob.glob(os.path.join(member.data, "damaged", "*-" + os.path.dirname(relative).replace("/", "_"))), kind
                log = member.log()
                assert "is corrupt" in log and "follower log reset" not in log.split("is corrupt")[0][-200:]
                other = next(m for m in c.members if m is not member)
                eventually(lambda: written(mine) == written(os.path.join(other.data, relative)))
                eventually(lambda: equal(c))
                texts = [e["event"] for e in other.gomsg("cluster", "events")]
                assert any("the replica on node %d is corrupt" % member.status()["node_id"] in t for t in texts), texts
        assert repaired == 6
        check(c)


@test("slow", "faults")
def a_damaged_snapshot_is_fetched_anew():
    """A snapshot that cannot be read, and a log that begins above the only snapshot there is."""
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, "--log.segment_bytes=1mb", "--kv.snapshot_log_bytes=2mb", "--kv.snapshot_keep_bytes=1mb", *ARGS) as c:
        client = Client(c)
        for i in range(600):
            while client.call("k%d" % (i % 50), "SET", "k%d" % (i % 50), "%d:" % i + "v" * 20000) is UNKNOWN:
                pass
        for m in c.members:
            m.gomsg("snapshot")
        eventually(lambda: equal(c))
        victim = c.members[1]
        snapshots = lambda: glob.glob(os.path.join(victim.data, "p-*/kv/snapshot-*"))
        eventually(lambda: len(snapshots()) > 0)
        for how in ("flip", "gone"):
            victim.kill()
            for s in snapshots():
                if how == "flip":
                    flip(s, os.path.getsize(s) // 2)
                else:
                    os.unlink(s)
            victim.begin()
            eventually(victim.is_ready)
            whole(c)
            eventually(lambda: equal(c))
            victim.gomsg("snapshot")
            eventually(lambda: len(snapshots()) > 0)
        for i in range(550, 600):
            assert client.get("k%d" % (i % 50)) == ("%d:" % i + "v" * 20000).encode()
        client.close()


@test("slow", "faults")
def a_leaders_damage_is_found_by_whoever_copies_it():
    """A log that was closed cleanly is not scanned, so its leader serves without knowing that it is damaged; a follower that has to fetch all of it cannot take it, and then the leader looks."""
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        whole(c)
        synced(c)
        path = files(c.members[0], "topic")[0]
        partition = partition_of(path)
        relative = os.path.relpath(path, c.members[0].data)
        leader = leader_of(c, partition)
        copier = next(m for m in c.members if m is not leader)
        me = leader.status()["node_id"]
        leader.stop()
        flip(os.path.join(leader.data, relative), at=tail_of(os.path.join(leader.data, relative))[1] // 2)
        leader.begin()
        eventually(leader.is_ready)
        whole(c)

        def leads():
            if row_of(leader, partition)["leader"] != me and leader.metric("gomsg_replica_damaged_total") == 0:
                try:
                    leader.gomsg("cluster", "transfer-leader", str(partition), str(me))
                except RespError:
                    pass
                return False
            return True
        eventually(leads, timeout=40, every=0.2)
        synced(c)
        copier.kill()
        flip(os.path.join(copier.data, relative))
        copier.begin()
        eventually(copier.is_ready)
        eventually(lambda: copier.metric("gomsg_replica_repaired_total") > 0, timeout=40)
        eventually(lambda: leader.metric("gomsg_replica_repaired_total") > 0, timeout=40)
        whole(c)
        third = next(m for m in c.members if m is not leader and m is not copier)
        for m in (leader, copier):
            eventually(lambda: written(os.path.join(m.data, relative)) == written(os.path.join(third.data, relative)))
        check(c)


@test("long", "faults")
def a_follower_misses_a_file_that_nobody_reads():
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        whole(c)
        leader = leader_of(c, partition_of(files(c.members[0], "topic")[0]))
        follower = next(m for m in c.members if m is not leader)
        sound = written(files(leader, "topic")[0])
        eventually(lambda: [written(p) for p in files(follower, "topic")] == [sound])
        follower.stop()
        os.unlink(files(follower, "topic")[0])
        follower.begin()
        eventually(lambda: "a segment is missing" in follower.log())
        eventually(lambda: follower.metric("gomsg_replica_repaired_total") > 0, timeout=40)
        whole(c)
        assert [written(p) for p in files(follower, "topic")] == [sound]


@test("long")
def a_backup_has_its_leaders_damage_repaired():
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        def ctl(*words):
            return subprocess.run([os.path.join(BUILD, "gomsgctl"), "-d", leader.data, *words], env=dict(os.environ, GOMSG_PASSWORD="a password")).returncode
        fill(c)
        whole(c)
        leader = leader_of(c, partition_of(files(c.members[0], "topic")[0]))
        assert ctl("user", "add", "ada", "a password", "administrator") == 0
        flip(files(leader, "topic")[0])
        eventually(lambda: ctl("-u", "ada", "backup", leader.data + ".backup") == 0)
        eventually(lambda: leader.metric("gomsg_replica_repaired_total") > 0, timeout=40)
        whole(c)
        check(c)


@test("slow", "faults")
def so_is_an_epoch_that_no_sum_covers():
    """Lower in the first batch that a follower lacks, which it refuses; higher in the last, which it must not take."""
    expect_errors(*CORRUPTION_ERRORS)
    for first, epoch in ((True, 0), (False, 1 << 20)):
        with DamageCluster(3, *ARGS) as c:
            def produce():
                on_some(c, lambda m: True if Kafka(m.ports["kafka"]).produce("t", 0, batch([b"r"]))[0] == 0 else None)
            on_some(c, lambda m: True if Kafka(m.ports["kafka"]).create_topic("t", 1, factor=-1) in (0, 36) else None)
            produce()
            whole(c)
            eventually(lambda: all(files(m, "topic") and written(files(m, "topic")[0]) for m in c.members))
            leader = leader_of(c, partition_of(files(c.members[0], "topic")[0]))
            copier = next(m for m in c.members if m is not leader)
            copier.stop()
            had = len(written(files(copier, "topic")[0]))
            produce()
            produce()
            (path,) = files(leader, "topic")
            sound = written(path)
            with open(path, "r+b") as f:
                f.seek((had if first else tail_of(path)[0]) + 12)
                f.write(struct.pack(">i", epoch))
            copier.begin()
            eventually(lambda: leader.metric("gomsg_replica_repaired_total") > 0, timeout=40)
            whole(c)
            eventually(lambda: all([written(p) for p in files(m, "topic")] == [sound] for m in c.members))


@test("slow")
def so_is_what_a_stream_queue_cannot_read():
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        def send(m):
            a = Amqp(m.ports["amqp"])
            a.declare("s", arguments=STREAM)
            a.publish("s", b"pay 100")
            return True
        on_some(c, send)
        eventually(lambda: all(any(b"pay 100" in written(p) for p in files(m, "topic")) for m in c.members))
        whole(c)
        leader = leader_of(c, partition_of(files(c.members[0], "topic")[0]))
        (path,) = files(leader, "topic")
        flip(path, written(path).index(b"pay 100"))
        assert on_some(c, lambda m: take(consume(Amqp(m.ports["amqp"]), "s"), 1)) == [b"pay 100"]
        eventually(lambda: leader.metric("gomsg_replica_repaired_total") > 0, timeout=60)


@test("slow")
def what_a_disk_changed_is_found_before_anybody_reads_it():
    """Sealed segments are read again in the background (log.scrub_interval). A follower's copy is fetched anew; a leader hands over first and refuses nobody."""
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, "--log.segment_bytes=1MiB", "--log.scrub_interval=200ms", "--log.scrub_rate=1GiB", *ARGS) as c:
        fill(c)
        body = os.urandom(100000)
        for i in range(40):
            on_some(c, lambda m: True if Kafka(m.ports["kafka"]).produce("t", 0, batch([body]))[0] == 0 else None)
        whole(c)
        synced(c)
        partition = partition_of(files(c.members[0], "topic")[0])
        for who in ("follower", "leader"):
            leader = leader_of(c, partition)
            victim = leader if who == "leader" else next(m for m in c.members if m is not leader)
            path = sorted(p for p in files(victim, "topic") if partition_of(p) == partition)[1]
            repaired = victim.metric("gomsg_replica_repaired_total")
            said_before = len(victim.log())
            flip(path, 700000)
            eventually(lambda: victim.metric("gomsg_replica_repaired_total") > repaired, timeout=60)
            eventually(lambda: victim.metric("gomsg_logs_suspect") == 0)
            said = victim.log()[said_before:]
            assert "segment checksum mismatch: data on disk" in said
            assert ("handing over leadership" in said.split("replica of a partition is corrupt")[0]) == (who == "leader"), said
            whole(c)
        got = on_some(c, lambda m: [v for _, v in Kafka(m.ports["kafka"]).read_all("t", 0)])
        assert got[-40:] == [body] * 40 and len(got) == N + 40, len(got)
        check(c, topic=False)


@test("faults")
def a_queue_that_cannot_be_read_back_is_led_elsewhere():
    """Found when the queue is opened, by its leader: a checkpoint that is none. The leader steps back, another serves, and its own copy becomes whole again."""
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        whole(c)
        path = files(c.members[0], "queue")[0]
        partition = partition_of(path)
        victim = next(m for m in c.members if m is not leader_of(c, partition))
        victim.kill()
        with open(os.path.join(os.path.dirname(os.path.join(victim.data, os.path.relpath(path, c.members[0].data))), "checkpoint"), "wb") as f:
            f.write(b"GMQC" + b"?" * 100)
        victim.begin()
        eventually(victim.is_ready)
        whole(c)
        me = victim.status()["node_id"]

        def lead():
            if victim.metric("gomsg_replica_damaged_total") > 0:
                return True
            try:
                if row_of(victim, partition)["leader"] != me:
                    victim.gomsg("cluster", "transfer-leader", str(partition), str(me))
                a = Amqp(victim.ports["amqp"])
                a.get("q")
                a.close()
            except (OSError, EOFError, AssertionError, AmqpClosed, RespError):
                pass
            return False
        eventually(lead, timeout=40, every=0.2)
        eventually(lambda: victim.metric("gomsg_replica_repaired_total") > 0, timeout=40)
        whole(c)
        check(c)


@test("slow", "faults")
def damage_found_when_all_come_back():
    """All nodes die at once and one of them is damaged: the others lead, whoever led before."""
    expect_errors(*CORRUPTION_ERRORS)
    with DamageCluster(3, *ARGS) as c:
        fill(c)
        whole(c)
        for victim in c.members[:2]:
            synced(c)
            for m in c.members:
                m.kill()
            flip(files(victim, "main")[0])
            flip(files(victim, "topic")[0])
            for m in c.members:
                m.begin()
            for m in c.members:
                eventually(m.is_ready, timeout=40)
            whole(c)
            eventually(lambda: equal(c))
        check(c)


def recovers(member, partition):
    try:
        return member.gomsg("partitions", "recover", str(partition), "--accept-loss") is not None
    except RespError as e:
        assert "is recovering" in str(e), e
        return False


@test("slow", "faults")
def the_last_copies_wait_for_people():
    """min_insync 1: two of three go on without the third, and both are damaged then. What the third has is older, so nobody leads until somebody decides, and nothing is deleted until then."""
    expect_errors(*CORRUPTION_ERRORS, "the last replica eligible to lead a partition is corrupt")
    with DamageCluster(3, "--cluster.min_insync=1", *ARGS) as c:
        fill(c)
        whole(c)
        path = files(c.members[0], "topic")[0]
        partition = partition_of(path)
        row = lambda m: row_of(m, partition)
        old, others = c.members[2], c.members[:2]
        synced(c)
        old.kill()
        eventually(lambda: row(others[0])["insync"] in ("1,2", "2,1") and row(others[0])["eligible"] == "")
        main = files(others[0], "main")
        main = os.path.relpath(next(f for f in main if partition_of(f) == partition), others[0].data)
        for m in others:
            m.kill()
        for m in others:
            flip(os.path.join(m.data, main))
        kept = [written(os.path.join(m.data, main)) for m in others]
        for m in c.members:
            m.begin()
        for m in c.members:
            eventually(lambda: row(m)["health"] == "offline: the last copies are damaged; gomsgctl partitions recover", timeout=40)
        time.sleep(2)  # nothing happens by itself
        assert row(old)["leader"] == 0
        for m, bytes_ in zip(others, kept):
            assert written(os.path.join(m.data, main)) == bytes_
            eventually(lambda: "gomsgctl partitions recover %d --accept-loss" % partition in m.log())
            assert any(f["level"] == "bad" and "corrupt" in f["finding"] for f in m.gomsg("doctor"))
        assert any("was the last eligible leader" in e["event"] for e in old.gomsg("cluster", "events"))
        eventually(lambda: recovers(old, partition), retry=AssertionError)
        whole(c)
        eventually(lambda: equal(c))
        check(c)  # all of it was acknowledged before the third went


@test("long", "faults")
def the_word_opens_a_partition_whose_best_copy_is_damaged():
    """Two copies have the latest keys and have lost a topic; the third has the topic. One word brings both together."""
    expect_errors(*CORRUPTION_ERRORS, "the last replica eligible to lead a partition is corrupt")
    with DamageCluster(3, "--cluster.min_insync=1", *ARGS) as c:
        fill(c)
        whole(c)
        old, others = c.members[2], c.members[:2]
        partition = partition_of(files(old, "topic")[0])
        synced(c)
        old.kill()
        eventually(lambda: [row_of(others[0], partition)[k] for k in ("insync", "eligible")] in (["1,2", ""], ["2,1", ""]))
        client = Client(c)
        for k in KEYS:
            while client.call(k, "SET", "{%s}later" % k, "v") is UNKNOWN:
                pass
        client.close()
        for m in others:
            m.kill()
        for m in others:
            os.unlink(files(m, "topic")[0])
        for m in c.members:
            m.begin()
        for m in others:
            eventually(lambda m=m: "gomsgctl partitions recover %d --accept-loss" % partition in m.log(), timeout=40)
        eventually(lambda: any("the last replicas of partition %d are corrupt" % partition in r for r in old.gomsg("cluster", "health")["reasons"]))
        eventually(lambda: recovers(old, partition), retry=AssertionError)
        whole(c)
        check(c)
        client = Client(c)
        assert [k for k in KEYS if client.call(k, "GET", "{%s}later" % k) != b"v"] == []
        client.close()


@test("slow", "faults")
def a_power_cut_is_not_forgotten_before_the_cluster_knows():
    """Two lose power, and start and die once more while they are alone: the third, which was only killed, has all that was acknowledged, and leads."""
    with DamageCluster(3, "--cluster.total_partitions=4", "--kv.ack=quorum", "--log.fsync_interval=1h") as c:
        whole(c)
        time.sleep(1)  # who was the only copy for a moment synced what it had
        client = Client(c)
        acked = [k for k in KEYS if client.call(k, "SET", k, "value of " + k) == b"OK"]
        client.close()
        assert acked
        for m in reversed(c.members):  # nobody is left to take the first one out of the in-sync sets
            m.kill()
        for m in c.members[1:]:
            cut_power(m)
        for m in c.members[1:]:
            m.begin()
            eventually(lambda m=m: "partitions recovered" in m.log().partition("stopped=power-lost")[2])
            m.kill()
        for m in c.members[1:]:
            m.begin()
        for m in c.members[1:]:
            eventually(lambda m=m: m.status()["leader"] != 0)
        time.sleep(3)  # the third is fenced; the two could elect among themselves
        c.members[0].begin()
        client = Client(c)
        for k in acked:
            assert client.get(k) == ("value of " + k).encode(), k
        client.close()
        eventually(lambda: not any(os.path.exists(os.path.join(m.data, "power-lost")) for m in c.members))


if __name__ == "__main__":
    run_tests()
