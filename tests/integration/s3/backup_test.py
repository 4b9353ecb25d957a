#!/usr/bin/env python3
"""Backups in a bucket."""

import os
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backups import SMALL, back_up, ctl, spawn
from buckets import NAME, moto, seaweedfs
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


if __name__ == "__main__":
    run_tests()
