#!/usr/bin/env python3
"""Claims in the bucket keep the history of tiered topics, and gomsgctl tier restores or erases it."""

import contextlib
import os
import shutil
import site
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import brokers
from backups import back_up, ctl
from buckets import NAME, environment, moto, seaweedfs
from kafka_admin import delete_topic
from kafka_cluster import KafkaCluster
from kafka_records import EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED
from kafka_txn import Brokers
from linked_clusters import follow, regions
from local_cluster import Cluster
from node import Node, eventually
from runner import run_tests, test
from tiered_topics import DEFAULT_GRACE, NO_GRACE, NOTHING_LOCAL, OPTIONS, TIERED, Topic
from wire import batch


def topic_on(node, name="t"):
    return Topic(brokers([node]), name)


def filled(topic, *values):
    topic.create(NOTHING_LOCAL)
    for value in values:
        topic.offload(value)
    return topic


def tier(node, *words, code=0):
    return ctl("-d", node.data, "tier", *words, code=code)


def objects_of(bucket, name="t"):
    return [key for key in bucket.objects("topics/") if f"/{name}-0-" in key]


def await_sweep(bucket, node):
    """Returns when that node's cluster has swept with everything that happened before the call."""
    filled(topic_on(node, "marker"), "x")
    delete_topic(node.kafka(), "marker")
    eventually(lambda: not objects_of(bucket, "marker"), 60, 0.2)


@contextlib.contextmanager
def single(*options, server=moto):
    with server() as bucket, Node(*options).start() as node:
        yield bucket, node


@test("slow", "downloads", cases={"undelete_on_moto": (moto,)})
@test("long", "downloads", cases={"undelete_on_seaweedfs": (seaweedfs,)})
def a_deleted_topic_is_restored_or_erased(server):
    with server() as bucket, KafkaCluster(3, *DEFAULT_GRACE) as c:
        node, t = c.living()[1], filled(Topic(Brokers(c.ports())), "trimmed", "a", "b")
        t.delete_before(1)
        assert t.alter({"max.message.bytes": "5000"}) == 0
        delete_topic(node.kafka(), "t")
        (row,) = eventually(lambda: tier(node, "list"))
        assert (row["topic"], row["records"]) == ("t", 2) and row["claim"].startswith("tombstone-")
        assert "until gomsgctl tier erase" in str(ctl("-d", node.data, "doctor"))
        filled(t, "another topic of that name")
        assert "--as" in tier(node, "restore", "t", code=1)
        assert tier(node, "restore", "t", "--as", "old")["records"] == 2 and tier(node, "list") == []
        old = Topic(t.brokers, "old")
        old.offload("c")
        assert old.offset(EARLIEST) == 1 and old.read(1) == ["a", "b", "c"]
        assert "5000" in str(ctl("-d", node.data, "topic", "show", "old")) and len(objects_of(bucket)) == 5
        assert "stay because of cluster-" in tier(node, "erase", code=1) and len(objects_of(bucket)) == 4
        delete_topic(node.kafka(), "old")
        eventually(lambda: tier(node, "list"))
        assert tier(node, "erase", "old")["deleted_objects"] == 3
        assert len(objects_of(bucket)) == 1 and t.read() == ["another topic of that name"]
        assert "no such topic" in tier(node, "restore", "old", code=1)


@test("slow", "downloads")
def topics_are_recovered_from_the_bucket_alone():
    with single(*OPTIONS) as (bucket, lost), Node(*OPTIONS).start() as node:
        t = filled(topic_on(lost), "a")
        eventually(lambda: bucket.objects("tiering/claims/cluster-"))
        tier(lost, "claims")
        t.offload("after the last renewal")
        lost.kill()
        shutil.rmtree(lost.data)
        (row,) = tier(node, "list")
        assert tier(node, "restore", "t")["records"] == 2
        topic_on(node).offload("new")
        assert topic_on(node).read() == ["a", "after the last renewal", "new"]
        delete_topic(node.kafka(), "t")
        await_sweep(bucket, node)
        assert len(objects_of(bucket)) == 3 and "--force" in tier(node, "release", row["cluster_id"], code=1)
        tier(node, "release", row["cluster_id"], "--force")
        eventually(lambda: not objects_of(bucket), 60, 0.2)


def claim_of(node, kind):
    (name,) = [row["claim"] for row in tier(node, "claims") if row["kind"] == kind]
    return name


@test("slow", "downloads")
def a_recovered_topic_has_its_own_records_from_the_first_request():
    with single(*DEFAULT_GRACE) as (_, lost), Node(*DEFAULT_GRACE).start() as node:
        filled(topic_on(lost), "a")
        back_up(lost, lost.root + "/backup")
        tier(lost, "restore", "t", "--as", "copy", "--claim", claim_of(lost, "backup"))
        topic_on(lost, "copy").offload("only in the copy")
        lost.kill()
        assert tier(node, "restore", "t")["records"] == 1
        assert topic_on(node).offset(LATEST) == 1 and topic_on(node).read() == ["a"]
        (cluster,) = {row["cluster_id"] for row in tier(node, "claims") if not row["notes"]}
        tier(node, "release", cluster, "--force")
        assert tier(node, "restore", "copy", "--claim", cluster)["records"] == 2
        assert topic_on(node, "copy").read() == ["a", "only in the copy"]


@test("slow", "downloads")
def an_erasure_is_repeated_after_a_release_and_spares_other_clusters():
    with single(*DEFAULT_GRACE) as (bucket, source), Node(*DEFAULT_GRACE) as trial:
        t, folder = filled(topic_on(source), "a"), source.root + "/backup"
        back_up(source, folder)
        t.offload("b")
        ctl("restore", folder, trial.data)
        delete_topic(source.kafka(), "t")
        tombstone, backup = claim_of(source, "tombstone"), claim_of(source, "backup")
        assert "only the claim of a backup" in tier(source, "release", tombstone, code=1)
        assert "run tier erase there" in tier(trial.start(), "erase", "t", code=1)
        delete_topic(trial.kafka(), "t")
        assert "0 objects were deleted" in tier(trial, "erase", "t", code=1)
        assert "1 stay because of " + backup in tier(source, "erase", "t", code=1)
        assert tier(source, "erase", "another")["deleted_objects"] == 0
        erased = max(row["written"] for row in tier(source, "claims"))
        eventually(lambda: max(row["written"] for row in tier(source, "claims")) > erased, 10, 0.2)
        tier(source, "release", backup)
        tier(source, "erase", "t")
        assert not objects_of(bucket) and tier(source, "list") == []


@test("slow", "downloads")
def a_restored_redis_stream_is_never_read_as_empty():
    with single(*DEFAULT_GRACE) as (_, node):
        t = topic_on(node).create(NOTHING_LOCAL | {"redis.stream": "true"})
        t.offload("a")
        entries = node.resp().call("XRANGE", "t", "-", "+")
        delete_topic(node.kafka(), "t")
        tier(node, "restore", "t")
        assert node.resp().call("XRANGE", "t", "-", "+") == entries and len(entries) == 1


@test("slow", "downloads")
def a_crash_during_a_deletion_leaves_all_partitions_restorable():
    with single(*DEFAULT_GRACE) as (bucket, node):
        t, count = topic_on(node), 60
        ctl("-d", node.data, "topic", "create", "t", "--partitions", count)
        assert t.alter(NOTHING_LOCAL) == 0
        for index in range(count):
            t.brokers.insist(("t", index), lambda k, index=index: k.produce("t", index, batch([b"a"])))
        eventually(lambda: len(bucket.objects("tiering/manifests/")) == count, 60, 0.2)
        tier(node, "claims")
        delete_topic(node.kafka(), "t")
        eventually(lambda: bucket.objects("tiering/claims/tombstone-"), 60, 0.01)
        node.kill()
        complete = max(row["records"] for row in tier(node.start(), "list"))
        assert tier(node, "restore", "t")["records"] == complete > count // 2


@test("slow", "downloads")
def a_copy_replaces_no_newer_backup_and_none_of_another_cluster():
    with single(*OPTIONS) as (_, node), Node(*OPTIONS).start() as other:
        url, older, newer, foreign = f"s3://{NAME}/copies", node.root + "/1", node.root + "/2", node.root + "/3"
        back_up(node, older)
        back_up(node, newer)
        back_up(other, foreign)
        ctl("backup", "copy", newer, url, "--keep", 1)
        kept = ctl("backup", "list", url)
        assert "holds a newer backup" in ctl("backup", "copy", older, url, code=1)
        assert "another cluster" in ctl("backup", "copy", foreign, url, code=1)
        assert ctl("backup", "list", url) == kept


@test("slow")
def a_silent_bucket_delays_no_other_subcommand():
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        ThreadPoolExecutor() as pool,
        environment(f"http://127.0.0.1:{silent.getsockname()[1]}"),
        Node(*OPTIONS, "--s3.timeout=10m").start() as node,
    ):
        listing = pool.submit(tier, node, "list", code=1)
        silent.settimeout(60)
        with silent.accept()[0]:
            ctl("-d", node.data, "vhost", "add", "other")
            assert not listing.done()
            node.kill()


@test("slow", "downloads", cases={"backup_on_moto": (moto,)})
@test("long", "downloads", cases={"backup_on_seaweedfs": (seaweedfs,)})
def a_backup_and_its_restored_cluster_keep_their_objects(server):
    with single(*OPTIONS, server=server) as (bucket, source), Node(*OPTIONS) as node:
        t, url = filled(topic_on(source), "a", "b"), f"s3://{NAME}/backups"
        back_up(source, url, "--keep", 1)
        t.offload("later")
        delete_topic(source.kafka(), "t")
        eventually(lambda: len(objects_of(bucket)) == 2, 60, 0.2)
        ctl("backup", "verify", url)
        ctl("restore", url, node.data)
        restored = topic_on(node.start())
        restored.offload("restored")
        back_up(source, url)
        await_sweep(bucket, source)
        assert not [row for row in tier(source, "claims") if row["kind"] == "backup"]
        node.restart()
        assert restored.read() == ["a", "b", "restored"]
        delete_topic(node.kafka(), "t")
        eventually(lambda: not objects_of(bucket), 60, 0.2)


@test("slow", "downloads", cases={"copy_to_moto": (moto,)})
@test("long", "downloads", cases={"copy_to_seaweedfs": (seaweedfs,)})
def a_copy_restores_without_the_original_bucket(server):
    url = f"s3://{NAME}/copies/"
    with server() as other, Node(*OPTIONS, "--s3.prefix=copies/remote") as node:
        variables = {"GOMSG_S3_DESTINATION_ENDPOINT": other.endpoint, "GOMSG_S3_DELETION_GRACE": "0"}
        with single(*OPTIONS) as (bucket, source), mock.patch.dict(os.environ, variables):
            t, folder = filled(topic_on(source), "a", "b" * 20), source.root + "/backup"
            source.resp().call("SET", "key", "value")
            back_up(source, folder)
            original = bucket.corrupt(objects_of(bucket)[1])
            assert "is corrupt" in ctl("backup", "copy", folder, url, code=1)
            bucket.put(objects_of(bucket)[1], original)
            assert ctl("backup", "copy", folder, url, "--keep", 2)["copied_objects"] == 1
            assert ctl("backup", "copy", folder, url)["copied_bytes"] == 0
            assert len(other.objects("copies/manifests/")) == 1
            t.delete_before(1)
            for value in "cd":  # the second one prunes the last copy that has "a"
                t.offload(value)
                back_up(source, f"s3://{NAME}/backups")
                assert ctl("backup", "copy", f"s3://{NAME}/backups", url)["copied_objects"] == 1
                assert len(other.objects("copies/remote/topics/")) == 3
        with environment(other.endpoint), mock.patch.dict(os.environ, GOMSG_S3_BUCKET="that-of-production"):
            for backup in ctl("backup", "list", url):
                ctl("backup", "verify", url, "--name", backup["name"])
            ctl("restore", url, node.data)
        assert topic_on(node.start()).read(1) == ["b" * 20, "c", "d"] and node.resp().call("GET", "key") == b"value"


@test("slow", "faults", "downloads")
def tiered_topics_are_restored_onto_several_nodes():
    with single(*OPTIONS) as (_, source), Cluster(3, *OPTIONS, start=False) as c:
        filled(topic_on(source), "a", "b")
        back_up(source, source.root + "/backup")
        delete_topic(source.kafka(), "t")
        for i, member in enumerate(c.members, 1):
            ctl("restore", source.root + "/backup", member.data, "--node", i, "--of", 3, "--id", "0123456789abcdef")
        c.start().wait_healthy(60)
        t = Topic(brokers(c.members))
        t.offload("c")
        assert t.read() == ["a", "b", "c"]


@test("slow", "downloads")
def a_backup_that_cannot_be_restored_whole_fails():
    with single(*OPTIONS) as (bucket, source), Node(*OPTIONS) as node:
        filled(topic_on(source), "a" * 20, "b", "c")
        folder, (first, second, _) = source.root + "/backup", objects_of(bucket)
        back_up(source, folder)
        original = bucket.corrupt(first)
        assert first in ctl("backup", "verify", folder, code=1)
        bucket.put(first, original)
        bucket.delete(second)
        assert second in ctl("backup", "verify", folder, code=1)
        assert "lacks records" in back_up(source, source.root + "/next", code=1)
        assert "--accept-loss" in ctl("restore", folder, node.data, code=1)
        ctl("restore", folder, node.data, "--accept-loss")
        assert topic_on(node.start()).read(2) == ["c"]


@test("slow", "downloads")
def an_updated_backup_directory_releases_its_former_claim_unless_it_was_linked():
    with single(*OPTIONS) as (bucket, node):
        t, folder = filled(topic_on(node), "a", "b", "c"), node.root + "/backup"
        back_up(node, folder)
        t.delete_before(1)
        back_up(node, folder)
        eventually(lambda: len(objects_of(bucket)) == 2, 60, 0.2)
        subprocess.run(["cp", "-al", folder, folder + ".1"], check=True)
        t.delete_before(2)
        back_up(node, folder)
        await_sweep(bucket, node)
        ctl("backup", "verify", folder + ".1")


@test("slow", "downloads")
def a_copy_of_the_data_directory_deletes_nothing_of_the_original():
    with single(*OPTIONS) as (bucket, node), Node(*OPTIONS) as copy:
        t = filled(topic_on(node), "a")
        node.stop()
        shutil.copytree(node.data, copy.data, dirs_exist_ok=True)
        node.start()
        t.offload("b")
        u = filled(topic_on(node, "u"), "unknown to the copy")
        delete_topic(copy.start().kafka(), "t")
        await_sweep(bucket, copy)
        node.restart()
        assert t.read() == ["a", "b"] and u.read() == ["unknown to the copy"]


@test("slow", "downloads")
def the_tombstone_of_a_copied_data_directory_is_not_taken_for_the_own():
    with single(*DEFAULT_GRACE) as (_, node), Node(*DEFAULT_GRACE) as copy:
        filled(topic_on(node), "shared")
        node.stop()
        shutil.copytree(node.data, copy.data, dirs_exist_ok=True)
        for member, values in (node, ["original"]), (copy, ["copy", "longer"]):
            topic_on(member.start()).offload(*values)
            delete_topic(member.kafka(), "t")
            tier(member, "claims")
        assert "several claims" in tier(node, "restore", "t", code=1)
        (claim,) = {row["claim"] for row in tier(node, "list") if row["records"] == 2}
        tier(node, "restore", "t", "--claim", claim)
        assert topic_on(node).read() == ["shared", "original"]


@test("slow", "downloads")
def older_metadata_finds_the_later_uploads():
    with single(*OPTIONS) as (bucket, node):
        t, raft, saved = filled(topic_on(node), "a"), Path(node.data, "raft"), Path(node.root, "saved")
        node.stop()
        shutil.copytree(raft, saved)
        node.start()
        t.offload("b")
        t.offload("c")
        node.stop()
        shutil.rmtree(raft)
        saved.rename(raft)
        node.start()
        t.offload("d")
        await_sweep(bucket, node)
        assert t.offset(EARLIEST) == 0 and t.read() == ["a", "b", "c", "d"]


@test("slow", "downloads")
def local_records_stay_until_their_lost_object_is_uploaded_again():
    with single(*OPTIONS) as (bucket, node):
        t, values = topic_on(node).create(TIERED | {"segment.bytes": "1048576"}), [c * 600000 for c in "abcde"]
        for value in values:
            t.produce(value)
        eventually(lambda: t.offset(LATEST_TIERED) >= 1, 60, 0.2)
        assert t.offset(EARLIEST_LOCAL) == 0
        bucket.delete(objects_of(bucket)[0])
        assert t.alter(NOTHING_LOCAL) == 0
        t.await_offload()
        node.stop()  # a crash could bring the local records back
        node.start()
        assert t.offset(EARLIEST_LOCAL) == len(values) and t.read() == values


@test("slow", "faults", "downloads")
def a_former_source_cannot_delete_productions_history():
    with moto() as bucket, regions(1, 1, NO_GRACE, NO_GRACE) as (former, production):
        filled(Topic(brokers(former.members)), "a")
        follow(former, production)
        production.link("switchover")
        former.catch_up()
        t = Topic(brokers(production.members))
        t.offload("b")
        production.link("delete")
        former.link("promote")
        former.link("delete")
        delete_topic(former.members[0].kafka(), "t")
        await_sweep(bucket, former.members[0])
        production.restart()
        assert t.read() == ["a", "b"]
        t.delete_before(1)  # production now deletes what the former source has uploaded
        eventually(lambda: len(objects_of(bucket)) == 1, 60, 0.2)


@test("slow", "downloads")
def a_standby_without_the_history_refuses_a_switchover():
    with moto(), regions(1, 1, NO_GRACE, NO_GRACE | {"s3.prefix": "typo"}) as (source, standby):
        filled(Topic(brokers(source.members)), "a")
        follow(source, standby)
        standby.catch_up()
        node = standby.members[0]
        eventually(lambda: "lacks records" in str(ctl("-d", node.data, "doctor")), 60, 0.5)
        assert "could not read the history" in ctl("-d", node.data, "link", "switchover", "dr", code=1)


if __name__ == "__main__":
    run_tests()
