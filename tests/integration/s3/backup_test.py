#!/usr/bin/env python3
"""Backups in a bucket."""

import contextlib
import os
import site
import threading
from pathlib import Path
from unittest import mock

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backups import SMALL, back_up, ctl, finish, spawn
from buckets import NAME, moto, seaweedfs
from memory_bucket import error, memory_bucket
from node import Node, eventually
from runner import run_tests, test

URL = f"s3://{NAME}/backups"


def restored_value(key, *selection):
    with Node(*SMALL) as node:
        ctl("restore", URL, node.data, *selection)
        return node.start().resp().call("GET", key)


@test("downloads", cases={"backups_on_moto": (moto,)})
@test("long", "downloads", cases={"backups_on_seaweedfs": (seaweedfs,)})
def backups_are_incremental_and_pruned(server):
    with server() as bucket, Node(*SMALL).start() as node:
        r, large = node.resp(), os.urandom(9 << 20)  # two parts
        r.call("SET", "large", large)
        assert back_up(node, URL)["fetched_bytes"] > len(large)
        for value, options in ("1", ("--keep", 2)), ("2", ()):
            r.call("SET", "k", value)
            assert 0 < back_up(node, URL + "/", *options)["fetched_bytes"] < len(large)
        older, newest = ctl("backup", "list", URL)
        assert (restored_value("k", "--name", older["name"]), restored_value("k")) == (b"1", b"2")
        assert back_up(node, URL, "--keep", 1)["fetched_bytes"] == 0
        assert sum(len(bucket.get(key)) for key in bucket.objects("backups/pieces/")) == newest["total_bytes"]
        assert restored_value("large") == large and not bucket.objects("backups/locks/")
        assert "no backup of that name" in ctl("backup", "verify", URL, "--name", older["name"], code=1)
        eventually(lambda: node.metric("gomsg_last_backup_timestamp_seconds") > 0)


@test("slow", "downloads")
def earlier_backups_survive_interruptions_and_mistakes():
    with moto() as bucket, Node(*SMALL).start() as node, Node(*SMALL).start() as other:
        r = node.resp()
        r.call("SET", "k", "first" * 20)
        back_up(node, URL)
        pieces = bucket.objects("backups/pieces/")
        for i in range(400):
            r.call("SET", i, os.urandom(100000))
        r.call("SET", "k", "second")
        with spawn("-d", node.data, "backup", URL, "--keep", 1, "--rate", "500KiB/s") as interrupted:
            try:
                eventually(lambda: bucket.objects("backups/pieces/") != pieces, 60, 0.2)
            finally:
                interrupted.kill()
        bucket.put(corrupt := "backups/manifests/00000002-20300101T000000Z", b"corrupt")
        assert "another cluster" in back_up(other, URL, code=1)
        bucket.delete(corrupt)
        assert restored_value("k") == b"first" * 20
        bucket.put("backups/locks/prune-1", b"x")
        assert "in use by another gomsgctl" in back_up(node, URL, code=1)
        bucket.delete("backups/locks/prune-1")
        back_up(node, URL, "--keep", 1)
        assert set(pieces) < set(bucket.objects()), "pruned while the other upload's lock was valid"
        assert restored_value("k") == b"second"


@test("slow", "downloads")
def a_corrupt_piece_is_named_and_replaced():
    with moto() as bucket, Node(*SMALL).start() as node:
        node.resp().call("SET", "k", "x" * 1000)
        back_up(node, URL)
        piece = max(bucket.objects("backups/pieces/"), key=lambda key: len(bucket.get(key)))
        bucket.corrupt(piece)
        assert piece in ctl("backup", "verify", URL, code=1)
        bucket.delete(piece)
        assert "does not exist" in ctl("backup", "verify", URL, code=1)
        back_up(node, URL)
        assert ctl("backup", "verify", URL)["pieces"] > 0


def set_and_back_up(node, value, *options):
    """Every value replaces a piece."""
    node.resp().call("SET", "k", value)
    return back_up(node, URL, *options)


def names():
    return [row["name"] for row in ctl("backup", "list", URL)]


def check_only_the_newest_is_left(bucket):
    (newest,) = ctl("backup", "list", URL)
    assert sum(len(bucket.objects[key]) for key in bucket.keys("backups/pieces/")) == newest["total_bytes"]
    assert not bucket.keys("backups/locks/")


@test("slow", cases={"a_retention_policy": (403, "RetentionPolicyNotMet"), "a_bucket_lock": (409, "ObjectLocked")})
def an_immutable_bucket_takes_backups_and_is_pruned_later(status, code):
    with memory_bucket() as bucket, Node(*SMALL).start() as node:
        bucket.retention_s, bucket.refusal = 86400, error(status, code)
        for value, keep in enumerate((3, 3, 1, 2, 1)):
            set_and_back_up(node, value, "--keep", keep)
        assert len(names()) == 5 and restored_value("k") == b"4" and restored_value("k", "--name", names()[0]) == b"0"
        bucket.now += 86400
        bucket.retention_s = 0
        set_and_back_up(node, "last")
        check_only_the_newest_is_left(bucket)
        assert restored_value("k") == b"last"


@test("slow")
def an_immutable_bucket_tolerates_lost_answers_and_interruptions():
    def lose_the_answer(request):
        if request.method == "PUT" and request.key not in bucket.objects:
            bucket.serve(request)
            return error(200, "InternalError")
        return None

    with memory_bucket() as bucket, Node(*SMALL).start() as node:
        bucket.retention_s, large = 86400, os.urandom(9 << 20)  # two parts
        node.resp().call("SET", "k", large)
        bucket.intercept = lambda r: (403, b"") if "/pieces/" in r.key and r.key.endswith(".1") else None
        assert "HTTP status 403" in back_up(node, URL, code=1)
        bucket.intercept = lose_the_answer
        back_up(node, URL, "--keep", 2)
        assert len(names()) == 1 and restored_value("k") == large


@test("slow")
def a_refused_upload_does_not_pass_for_other_content():
    def store_other_content(request):
        if request.method == "PUT" and "/manifests/" in request.key and request.key not in bucket.objects:
            request.body = request.body[::-1]
            bucket.serve(request)
            return 500, b""
        return None

    with memory_bucket() as bucket, Node(*SMALL).start() as node:
        bucket.retention_s, bucket.intercept = 86400, store_other_content
        assert "RetentionPolicyNotMet" in back_up(node, URL, code=1)


@contextlib.contextmanager
def held_reader(bucket, *words, read_only=False):
    """Runs gomsgctl until it requests its first piece, and lets it continue afterwards."""
    reached, resumed = threading.Event(), threading.Event()

    def hold(request):
        if "Credential=reader/" not in request.headers["authorization"]:
            return None
        if request.method == "GET" and "/pieces/" in request.key:
            reached.set()
            resumed.wait()
        return error(403, "AccessDenied") if read_only and request.method in ("PUT", "DELETE") else None

    bucket.intercept = hold
    with mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="reader", GOMSG_S3_TIMEOUT="10m"):
        reader = spawn(*words)
    try:
        eventually(reached.is_set)
        yield reader
    except BaseException:
        reader.kill()
        raise
    finally:
        resumed.set()


@test("slow")
def a_prune_waits_for_a_restore_and_a_verification():
    with memory_bucket() as bucket, Node(*SMALL).start() as node, Node(*SMALL) as target:
        set_and_back_up(node, "first", "--keep", 1)
        for words in ("restore", URL, target.data), ("backup", "verify", URL):
            with held_reader(bucket, *words) as reader:
                set_and_back_up(node, words[0])
            finish(reader)
        assert target.start().resp().call("GET", "k") == b"first" and len(names()) == 3
        set_and_back_up(node, "last")
        check_only_the_newest_is_left(bucket)


@test("slow")
def a_reader_that_starts_during_a_prune_keeps_its_pieces():
    with memory_bucket() as bucket, Node(*SMALL).start() as node, contextlib.ExitStack() as held:
        set_and_back_up(node, "first", "--keep", 1)
        first, readers = names()[0], []

        def start_reader(request):
            if request.method == "DELETE" and request.key.endswith(first):
                readers.append(held.enter_context(held_reader(bucket, "backup", "verify", URL, "--name", first)))

        bucket.intercept = start_reader
        set_and_back_up(node, "second")
        assert first not in names()
        held.close()
        assert finish(readers[0])["pieces"] > 0


@test("slow")
def a_restore_with_read_only_credentials_works_or_names_the_prune():
    with memory_bucket() as bucket, Node(*SMALL).start() as node, Node(*SMALL) as target:
        set_and_back_up(node, "first", "--keep", 2)
        with held_reader(bucket, "restore", URL, target.data, read_only=True) as reader:
            set_and_back_up(node, "second")
        finish(reader)
        assert target.start().resp().call("GET", "k") == b"first"
        with held_reader(bucket, "backup", "verify", URL, "--name", names()[0], read_only=True) as reader:
            set_and_back_up(node, "third")
        assert "was deleted while it was read" in finish(reader, code=1)


@test("slow")
def a_restore_without_a_lock_starts_again_after_a_prune():
    with memory_bucket() as bucket, Node(*SMALL).start() as node, Node(*SMALL) as target:
        set_and_back_up(node, "first", "--keep", 1)
        with held_reader(bucket, "restore", URL, target.data, read_only=True) as reader:
            set_and_back_up(node, "second")
        finish(reader)
        assert target.start().resp().call("GET", "k") == b"second"


@test("long")
def a_lock_is_renewed_while_its_holder_waits():
    with memory_bucket() as bucket, Node(*SMALL).start() as node:
        bucket.retention_s = 86400
        set_and_back_up(node, "first", "--keep", 1)
        with held_reader(bucket, "backup", "verify", URL) as reader:
            bucket.now += 86400
            eventually(lambda: len([key for key in bucket.written if "locks/read-" in key]) > 1, 90, 0.5)
            set_and_back_up(node, "second")
        assert finish(reader)["pieces"] > 0 and len(names()) == 2


if __name__ == "__main__":
    run_tests()
