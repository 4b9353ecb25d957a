#!/usr/bin/env python3
"""The unplanned paths of standby clusters and backups, and the advice that leads through them."""

import contextlib
import json
import os
import re
import shutil
import site
import socket
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import USER, Redis, amqp
from backups import back_up, ctl
from linked_clusters import (
    Region,
    add_backlog,
    await_key,
    delete_records,
    follow,
    messages,
    produce,
    publish,
    records,
    regions,
    set_share_start,
    share_start,
)
from local_cluster import node_id, partitions
from migration import Relay
from node import UNREACHABLE, eventually
from refusals import refusal as error_of
from runner import run_tests, test
from server_checks import expect_errors

SCRATCH = [f"scratch{i}" for i in range(3)]
ONE_REPLICA = {"cluster.replication_factor": 1, "cluster.min_insync": 1, "cluster.replace_after": "1s"}


def call(region, *command):
    return Redis(region.living()).call(*command)


def why(region):
    return json.dumps(region.gomsg("why", "link"))


def await_finding(region, text):
    def check():
        assert text in (findings := why(region)), findings
        return True

    eventually(check, 60, 0.1, retry=(AssertionError, UNREACHABLE))


def follow_advice(region, refusal):
    action, options = re.search(r"gomsgctl link (\w+) dr((?: --[\w-]+)*)", refusal).groups()
    return region.link(action, *options.split())


def create_scratch_topics(region):
    eventually(lambda: region.gomsg("cluster", "health")["healthy"])
    for topic in SCRATCH:
        assert region.members[0].kafka().create_topic(topic, 1, 1) == 0
        produce(region, topic, [b"1"])


def segments(node, topic):
    return sorted(Path(node.data).glob(f"p-*/topic/{topic}-0/*.log"))


def last_partition(region):
    return partitions(region.living()[0])[-1]


def lose_leader_of_last_partition(region):
    leader = last_partition(region)["leader"]
    next(node for node in region.members if node_id(node) == leader).kill()


@test("slow", "faults")
def a_restore_of_a_promoted_cluster_has_no_link_and_grows():
    with regions(1, 1) as (a, b), Region(1) as c, tempfile.TemporaryDirectory() as folder:
        follow(a, b)
        b.link("switchover")
        back_up(b.members[0], folder)
        node = c.members[0]
        ctl("restore", folder, node.data)
        node.args.append("--cluster.seeds=")
        node.start().wait_ready()
        assert c.gomsg("link", "list") == []
        publish(c, "q", [b"kept"])
        node.stop()
        node.args.pop()
        c.start().wait_healthy()
        assert messages(c, "q") == [b"kept"]
        eventually(lambda: "have completed the promotion" in b.members[0].log())


def add_shovel(region, other):
    other.start().wait_healthy()
    other.add_user()
    publish(other, "orders", [])
    uri = f"amqp://{USER}:{USER}@{other.members[0].host}:{other.ports['amqp']}"
    value = {"src-uri": uri, "src-queue": "orders", "dest-uri": "amqp://", "dest-queue": "orders"}
    shovel = {"vhost": "/", "component": "shovel", "name": "s", "value": value}
    region.gomsg("definitions", "import", json.dumps({"parameters": [shovel]}))


def await_consumers(other, count):
    c = amqp(other.members[0])
    eventually(lambda: c.declare("orders", passive=True)[2] == count, 60, 0.05)


@test("slow", "faults")
def a_returning_source_holds_its_shovels():
    with regions(1, 1) as (a, b), Region(1) as other:
        add_shovel(a, other)
        follow(a, b)
        a.restart()
        await_consumers(other, 1)
        b.kill()
        a.restart()
        assert "gomsgctl link release" in why(a) and "held until" in a.gomsg("shovel", "list")[0]["notes"]
        await_consumers(other, 0)
        a.link("release")
        await_consumers(other, 1)
        a.kill()
        b.restart()
        b.link("promote")
        await_consumers(other, 1)
        a.restart()
        await_finding(a, "held because")
        b.kill()
        a.link("delete")
        a.restart()
        assert "held because" in why(a)
        await_consumers(other, 0)
        a.gomsg("link", "release")
        await_consumers(other, 1)


@test("long", "faults")
def a_rolling_restart_needs_no_standby_for_its_shovels():
    with regions(3, 1) as (a, b), Region(1) as other:
        add_shovel(a, other)
        follow(a, b)
        b.kill()
        for node in a.members:
            node.restart()
            a.wait_healthy()
            eventually(lambda node=node: "held" not in json.dumps(node.gomsg("why", "link")), 60, 0.2)
        await_consumers(other, 1)


@test("faults")
def a_drill_leaves_production_alone():
    with regions(1, 1) as (a, b), Region(1) as other:
        add_shovel(a, other)
        follow(a, b, "t")
        produce(a, "t", [b"before"])
        publish(a, "q", [b"before"])
        b.catch_up()
        assert "gomsgctl link drill dr" in b.link("promote", code=1)
        assert b.link("drill")["consistent"]
        assert messages(b, "q") == [b"before"]
        for region, name in (a, "real"), (b, "test"):
            call(region, "SET", name, 1)
            region.gomsg("topics", "create", name)
            produce(region, "t", [name.encode()])
            assert region.status()["state"] == "drill"
        a.restart()
        await_consumers(other, 1)
        assert "held during the drill" in b.gomsg("shovel", "list")[0]["notes"]
        assert "is production" in a.link("rejoin", "--discard", code=1)
        assert "production's messages" in b.link("release", code=1)
        assert {"t", "q"} <= {row.get("name") for row in follow_advice(b, why(a))}
        b.catch_up()
        assert b.link("switchover")["lossless"]
        assert (call(b, "GET", "real"), call(b, "GET", "test")) == (b"1", None)
        assert (records(b, "t"), messages(b, "q")) == (["before", "real"], [b"before"])
        assert "test" not in json.dumps(b.gomsg("topics"))


@test("faults", cases={"a_replaced_source_refuses_writes_until_it_is_released": ("release",)})
@test("slow", "faults", cases={"a_replaced_source_without_its_link_is_independent": ("delete",)})
def a_replaced_source_refuses_writes(command):
    with regions(1, 1) as (a, b):
        follow(a, b)
        call(a, "SET", "k", "old")
        b.link("promote", "--force")

        def refuses():
            return (error_of(a.members[0].resp().call, "SET", "k", "old") or "").startswith("READONLY")

        eventually(refuses)
        b.kill()
        a.restart()
        assert refuses() and a.members[0].resp().call("GET", "k") == b"old"
        assert "gomsgctl link release" in why(a)
        a.link(command)
        call(a, "SET", "k", "new")
        assert ("gomsgctl link release" in why(a)) == (command == "delete")


@test("slow", "faults")
def an_earlier_promotion_of_a_new_standby_does_not_replace_the_source():
    with regions(1, 1) as (a, b):
        follow(a, b)
        a.link("delete")
        b.link("promote")
        b.link("delete")
        b.link("create", a.address, "--discard")
        b.catch_up()
        assert "refuses writes" not in a.members[0].log()
        b.link("promote", "--force")
        assert a.status()["role"] == "demoted"


@test("slow", "faults")
def a_standby_that_follows_another_source_replaces_only_the_former():
    with regions(1, 1) as (a, b), Region(1) as c:
        c.start().wait_healthy(60)
        follow(a, b)
        b.link("drill")
        b.link("create", c.address, "--discard")
        b.catch_up()
        assert c.status()["role"] == "source" and "refuses writes" not in c.members[0].log()
        eventually(lambda: a.status()["role"] == "demoted")
        a.link("release")
        call(a, "SET", "k", "v")


class AttachRelay(Relay):
    """Forwards to a source's link port. Once the source has a link, its answers wait until `resumed` is set."""

    def __init__(self, source):
        host, port = source.address.split(":")
        self.source, self.resumed = source, threading.Event()
        super().__init__(int(port), host)

    def carry(self, source, sink, upwards):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                if not upwards and not self.resumed.is_set() and self.source.gomsg("link", "list"):
                    self.resumed.wait()
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)


@test("slow", "faults")
def a_standby_that_attaches_during_a_drill_does_not_replace_its_new_source():
    with regions(1, 1) as (a, b), Region(1) as c, ThreadPoolExecutor() as pool:
        c.start().wait_healthy(60)
        c.add_user()
        follow(a, b)
        b.link("drill")
        relay = AttachRelay(c)
        creation = pool.submit(b.link, "create", relay.address, "--discard")
        try:
            # The source acts on the standby's status before it reports it.
            await_finding(c, "the other cluster has no link to this one")
            assert c.status()["role"] == "source"
            call(c, "SET", "k", "v")
        finally:
            relay.resumed.set()
        creation.result()
        b.catch_up()
        await_key(b, "k", b"v")
        assert "was promoted" not in c.members[0].log()


@test("slow", "faults")
def a_drill_for_another_source_does_not_hide_an_earlier_promotion():
    with regions(1, 1) as (a, b), Region(1) as c, Region(1) as other:
        c.start().wait_healthy(60)
        add_shovel(a, other)
        follow(a, b)
        a.kill()
        b.link("promote")
        b.link("delete")
        c.link("create", b.address, "--discard")
        c.catch_up()
        c.link("switchover")
        b.catch_up()
        b.link("drill")
        a.restart()
        eventually(lambda: a.status()["role"] == "demoted", retry=UNREACHABLE)
        assert error_of(a.members[0].resp().call, "SET", "k", "v").startswith("READONLY")
        time.sleep(2.5)  # it asks the other cluster again
        a.link("promote", "--force")
        assert "held because" in a.gomsg("shovel", "list")[0]["notes"]


@test("slow", "faults")
def a_promotion_becomes_a_drill_and_a_drill_a_promotion():
    with regions(1, 1) as (a, b):
        follow(a, b)
        b.link("promote", "--force")
        assert a.status()["role"] == "demoted"
        assert "--discard" not in why(a) + why(b)
        assert "loses the messages that its shovels have taken" in why(b)
        follow_advice(b, b.link("rejoin", "--discard", code=1))
        eventually(lambda: a.status()["role"] == "source")
        call(a, "SET", "real", 1)
        follow_advice(b, why(b))
        b.catch_up()
        b.link("drill")
        a.kill()
        follow_advice(b, b.link("promote", code=1))
        a.restart()
        assert a.status()["state"] == "diverged" and call(b, "GET", "real") == b"1"


@test("slow", "faults", cases={"a_rollback_can_keep_the_standby": (True,), "a_rollback_can_keep_the_source": (False,)})
def a_rolled_back_source_is_detected(keeps_standby):
    with regions(1, 1) as (a, b):
        follow(a, b, "t")
        a.kill()
        disk = a.members[0].copy_disk()
        a.restart()
        produce(a, "t", [b"lost"])
        call(a, "SET", "k", "lost")
        b.catch_up()
        a.kill()
        a.members[0].restore_disk(disk)
        a.restart()
        produce(a, "t", [b"new", b"newer"])  # with the same offsets and epoch
        call(a, "SET", "k", "new")
        for region in a, b:
            await_finding(region, "rolled back")
        assert "rolled back" in b.link("drill", code=1)
        if keeps_standby:
            assert follow_advice(b, why(b))["consistent"]
        loser = a if keeps_standby else b
        assert "t" in {row.get("name") for row in loser.link("rejoin", "--discard")}
        loser.catch_up()
        loser.link("switchover")
        expected = (["lost"], b"lost") if keeps_standby else (["new", "newer"], b"new")
        assert (records(loser, "t"), call(loser, "GET", "k")) == expected


@test("slow", "faults")
def a_standby_replicates_topics_with_one_replica():
    with regions(3, 3, standby_config={"cluster.replace_after": "1h"}) as (a, b):
        create_scratch_topics(a)
        follow(a, b)
        b.wait_healthy()
        lose_leader_of_last_partition(b)
        produce(a, SCRATCH[-1], [b"2"])
        b.catch_up()
        a.kill()
        assert b.link("promote")["consistent"]
        # The high watermarks wait until the lost node's lease has expired.
        eventually(lambda: [records(b, topic) for topic in SCRATCH] == [["1"], ["1"], ["1", "2"]])
        eventually(lambda: len(last_partition(b)["replicas"]) == 1, 60)


@test("slow", "faults")
def a_standby_copies_lost_partitions_again():
    with regions(1, 3, standby_config=ONE_REPLICA) as (a, b):
        create_scratch_topics(a)
        for i in range(20):
            call(a, "SET", i, i)
        follow(a, b)
        lose_leader_of_last_partition(b)
        b.catch_up()
        a.kill()
        assert b.link("promote")["consistent"]
        assert [int(call(b, "GET", i)) for i in range(20)] == list(range(20))
        eventually(lambda: [records(b, topic) for topic in SCRATCH] == [["1"]] * 3)


@test("slow", "faults")
def a_promotion_names_the_topics_of_lost_partitions():
    with regions(1, 3, standby_config=ONE_REPLICA) as (a, b):
        create_scratch_topics(a)
        follow(a, b)
        a.kill()
        lose_leader_of_last_partition(b)
        eventually(lambda: not last_partition(b)["leader"], retry=UNREACHABLE)
        refusal = b.link("promote", code=1)
        lost = follow_advice(b, refusal)["incomplete_topics"]
        assert sorted(lost) == sorted(re.findall(r"scratch\d", refusal)), refusal
        for topic in SCRATCH:
            produce(b, topic, [b"2"])
            assert records(b, topic) == ["1"] * (topic not in lost) + ["2"]


@test("slow", "faults", cases={"a_corrupt_log_is_copied_again": (True,), "a_corrupt_topic_is_given_up": (False,)})
def a_standby_survives_corruption_of_its_only_replica(has_source):
    expect_errors("a segment is missing", "a log has failed", "this node's replica of a partition is corrupt")
    with regions(1, 1) as (a, b):
        follow(a, b, "t")
        produce(a, "t", [b"1"])
        call(a, "SET", "k", 1)
        b.catch_up()
        b.stop()
        segments(b.members[0], "t")[0].write_bytes(b"")
        if not has_source:
            a.kill()
        b.start().wait_healthy()
        if has_source:
            eventually(lambda: "corrupt replica quarantined" in b.members[0].log())
            b.link("switchover")
            assert records(b, "t") == ["1"]
        else:
            refusal = b.link("promote", code=1)
            assert "opens the recovery point; it gives up records of these topics: t" in refusal, refusal
            assert "reset the offsets" in refusal, refusal
            follow_advice(b, refusal)
        assert call(b, "GET", "k") == b"1"


@test("slow", "faults")
def trimming_does_not_cost_the_recovery_point():
    with regions(1, 1, {"log.cleaner_interval": "200ms", "log.erase_interval": "1s"}) as (a, b):
        follow(a, b, "t")
        produce(a, "t", [b"first"])
        b.catch_up()
        b.kill()
        produce(a, "t", [bytes(600000)] * 4 + [b"last"])
        delete_records(a, "t", 5)
        assert records(a, "t") == ["last"]
        b.restart()
        b.catch_up()
        assert "the standby copies" not in b.members[0].log()
        eventually(lambda: all(path.stem != "0" * 20 for path in segments(a.members[0], "t")))
        a.kill()
        assert b.link("promote")["consistent"] and records(b, "t") == ["last"]


@test("long", "faults")
def a_source_frees_what_it_holds_for_a_lost_standby():
    with regions(1, 1) as (a, b):
        follow(a, b, "bulk")
        produce(a, "bulk", [b"first"])
        b.catch_up()
        b.kill()
        add_backlog(a)
        delete_records(a, "bulk", 401)
        eventually(lambda: len(segments(a.members[0], "bulk")) == 1, 120, 0.5)


@test("slow", "faults")
def a_backup_reports_offline_topics_and_keeps_their_earlier_records():
    def back_up_cluster(folder):
        return ctl("-s", f"{a.living()[0].host}:{a.ports['resp']}", "-u", USER, "backup", folder)

    with Region(3) as a, tempfile.TemporaryDirectory() as old, tempfile.TemporaryDirectory() as new:
        a.start().wait_healthy()
        a.add_user()
        create_scratch_topics(a)
        assert "offline_topics" not in back_up_cluster(old)
        lose_leader_of_last_partition(a)
        call(a, "SET", "k", "later")
        for folder, kept in (old, ["1"]), (new, []):
            offline = back_up_cluster(folder)["offline_topics"]
            with Region(1) as c:
                assert ctl("restore", folder, c.members[0].data)["offline_topics"] == offline
                c.start().wait_healthy()
                assert [records(c, t) for t in SCRATCH] == [kept if t in offline else ["1"] for t in SCRATCH]
                assert call(c, "GET", "k") == b"later"


@test("slow", "faults")
def a_drill_returns_after_production_has_deleted_the_link():
    with regions(1, 1) as (a, b):
        follow(a, b)
        b.link("drill")
        call(b, "SET", "k", "drill")
        a.link("delete")
        await_finding(b, "link create")
        assert "--force" in b.link("promote", "--accept-inconsistent", code=1)
        b.link("create", a.address)
        b.link("rejoin", "--discard")
        call(a, "SET", "k", "production")
        b.catch_up()
        b.link("switchover")
        assert call(b, "GET", "k") == b"production"


@test("slow", "faults", cases={"a_drill_keeps_rolled_back_writes": (True,), "a_drill_follows_a_rollback": (False,)})
def a_rollback_of_production_is_reported_during_a_drill(keep):
    with regions(1, 1) as (a, b):
        follow(a, b)
        a.kill()
        disk = a.members[0].copy_disk()
        a.restart()
        call(a, "SET", "k", "rolled back")
        b.catch_up()
        b.link("drill")
        a.kill()
        a.members[0].restore_disk(disk)
        a.restart()
        await_finding(a, "production was rolled back")
        await_finding(b, "production was rolled back")
        eventually(lambda: "shovels and federation links are held" in a.members[0].log())
        call(a, "SET", "k", "later")
        if keep:
            follow_advice(b, why(b))
        else:
            assert "is production" in a.link("rejoin", "--discard", "--accept-loss", code=1)
            assert "the options are" in b.link("rejoin", "--discard", "--discard", code=1)
            follow_advice(b, b.link("rejoin", "--discard", code=1))
            b.catch_up()
            b.link("switchover")
        assert call(b, "GET", "k") == (b"rolled back" if keep else b"later")


def await_command(node, pattern):
    """A command that `why` advises, and its finding."""

    def find():
        for row in node.gomsg("why", "writes"):
            if found := re.search(f"gomsgctl ({pattern})", row["advice"]):
                return found[1].split(), row["finding"]
        return None

    return eventually(find, 60, 0.1, retry=UNREACHABLE)


@test("slow", "faults")
def the_advice_leads_out_of_a_lost_majority_with_lost_topics():
    with Region(3) as a:
        a.start().wait_healthy()
        create_scratch_topics(a)
        call(a, "SET", "k", 1)
        a.kill()
        last, empty, _ = a.members
        shutil.rmtree(empty.data)
        empty.start()
        last.start()
        eventually(lambda: "another node answers" in str(last.gomsg("why")), retry=UNREACHABLE)
        command, _ = await_command(last, "cluster recover --accept-loss")
        kept = ctl("-d", last.data, *command)["not_removed"]
        command, finding = await_command(last, "partition recover .* --allow-empty")
        lost = re.findall(r"scratch\d", finding)
        assert lost and "keys" not in finding, finding
        assert ctl("-d", last.data, *command[:-1]) == {"recovered": 0, "left": len(lost)}
        assert "--accept-loss" in ctl("-d", last.data, "partition", "recover", "all", "--allow-empty", code=1)
        assert ctl("-d", last.data, *command) == {"recovered": len(lost), "left": 0}
        for node in kept:
            last.gomsg("cluster", "forget", node)
        eventually(lambda: last.gomsg("cluster", "health")["healthy"], 60)
        for topic in SCRATCH:
            produce(a, topic, [b"2"])
            assert records(a, topic) == ["1"] * (topic not in lost) + ["2"]
        assert call(a, "GET", "k") == b"1"


@test("slow", "faults", cases={"an_offline_topic_is_named": (False,), "an_offline_topic_catches_up": (True,)})
def the_recovery_point_advances_without_an_offline_topic(returns):
    with regions(3, 1) as (a, b):
        create_scratch_topics(a)
        set_share_start(a, SCRATCH[-1], 1)
        follow(a, b)
        lose_leader_of_last_partition(a)
        call(a, "SET", "k", "later")
        b.catch_up()
        await_finding(b, SCRATCH[-1])
        assert "have no leader" in b.link("switchover", code=1)
        if returns:
            a.restart()
            b.catch_up()
        a.kill()
        if returns:
            assert b.link("promote")["consistent"]
        else:
            assert SCRATCH[-1] in follow_advice(b, b.link("promote", code=1))["incomplete_topics"]
        assert call(b, "GET", "k") == b"later"
        eventually(lambda: [records(b, topic) for topic in SCRATCH] == [["1"]] * 3)
        assert share_start(b, SCRATCH[-1]) == 1


@test("slow", "faults", cases={"a_standby_follows_a_restore": (False,), "a_drill_follows_a_restore": (True,)})
def a_restored_source_gets_its_standby_back(drill):
    with regions(1, 1) as (a, b), tempfile.TemporaryDirectory() as folder:
        follow(a, b, "t")
        back_up(a.members[0], folder)
        produce(a, "t", [b"lost"])
        b.catch_up()
        if drill:
            b.link("drill")
        a.kill()
        shutil.rmtree(a.members[0].data)
        ctl("restore", folder, a.members[0].data)
        a.start().wait_healthy()
        produce(a, "t", [b"new"])
        await_finding(b, "gomsgctl link create dr ADDRESS --discard")
        assert "add --discard" in b.link("create", a.address, code=1)
        b.link("create", a.address, "--discard")
        b.catch_up()
        b.link("switchover")
        assert records(b, "t") == ["new"]


@test("slow", "faults")
def the_recovery_point_advances_after_a_queue_restarted_empty():
    with regions(3, 1, ONE_REPLICA) as (a, b):
        queues = [f"q{i}" for i in range(4)]
        for i in range(12):
            call(a, "SET", f"k{i}", 1)
            publish(a, queues[i % 4], [b"m"])
        follow(a, b)
        b.link("throttle", "64KiB")
        b.kill()  # so that the point which it then copies has all queues
        for queue in queues:
            publish(a, queue, [os.urandom(8000) for _ in range(150)])
        b.restart()
        eventually(lambda: b.status()["lag_bytes"] > 3_000_000)
        a.members[2].kill()
        ctl("-d", a.members[0].data, *await_command(a.members[0], "partition recover all .*--allow-empty")[0])
        b.link("throttle", "1GiB")
        call(a, "SET", "k0", "later")
        b.catch_up()
        a.kill()
        b.link("promote")
        assert call(b, "GET", "k0") == b"later"


if __name__ == "__main__":
    run_tests()
