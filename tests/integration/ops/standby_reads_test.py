#!/usr/bin/env python3
"""A standby never reports an existing key as missing while its keys arrive or change partitions."""

import contextlib
import site
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import Redis
from linked_clusters import follow, regions
from local_cluster import slot_of
from node import eventually
from redis_mode import await_mode, change_mode
from runner import run_tests, test
from wire import RespError

KEYS = [b"%d" % i for i in range(100)]
REFUSALS = ("LOADING", "MOVED", "TRYAGAIN", "CLUSTERDOWN", "MASTERDOWN")


def fill(region):
    redis = Redis(region.members)
    for key in KEYS:
        redis.call("SET", key, key)


def split(region):
    region.members[0].ctl("config", "set", "cluster.total_partitions", 8)
    eventually(lambda: region.members[0].ctl("partition", "splits")["phase"] == "done", 60)


def is_refused(reply):
    return isinstance(reply, RespError) and str(reply).startswith(REFUSALS)


def read_keys(node, stop):
    while True:
        # A change of the mode closes the connections.
        with contextlib.suppress(EOFError, ConnectionError), contextlib.closing(node.resp()) as r:
            while True:
                is_last = stop.is_set()
                replies = r.pipeline([("GET", key) for key in KEYS])
                for key, reply in zip(KEYS, replies, strict=True):
                    assert reply == key or is_refused(reply), (node.name, key, reply)
                if is_last:
                    return


def list_keys(node, stop):
    with contextlib.closing(node.resp()) as r:
        while not stop.is_set():
            for reply in r.pipeline([("KEYS", "?")] * 10):
                assert is_refused(reply) or sorted(reply) == KEYS[:10], reply
            (reply,) = r.pipeline([("CLUSTER", "GETKEYSINSLOT", slot_of("1"), 10)])
            assert is_refused(reply) or reply == [b"1"], reply


@contextlib.contextmanager
def reading(region, read=read_keys):
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        readers = [pool.submit(read, node, stop) for node in region.members]
        try:
            yield
            region.catch_up()
        finally:
            stop.set()
        for reader in readers:
            reader.result()
    for node in region.members:
        eventually(lambda node=node: node.resp().pipeline([("GET", key) for key in KEYS]) == KEYS)


@test
def keys_exist_from_the_first_recovery_point():
    with regions(1, 3) as (a, b):
        fill(a)
        b.link("create", a.address)
        with reading(b):
            b.catch_up()


@test
def keys_exist_throughout_splits():
    with regions(1, 3) as (a, b):
        fill(a)
        follow(a, b)
        with reading(b):
            split(a)


@test
def a_list_of_keys_is_complete_or_refused():
    with regions(1, 1) as (a, b):
        fill(a)
        b.link("create", a.address)
        with reading(b, list_keys):
            b.catch_up()
            split(a)


@test("slow")
def keys_exist_throughout_a_change_of_the_mode():
    with regions(1, 3) as (a, b):
        fill(a)
        follow(a, b)
        for mode in "primary", "cluster":
            with reading(b):
                change_mode(a.members, mode)
                await_mode(b.members, mode)


if __name__ == "__main__":
    run_tests()
