"""A scan of all masters returns every key, also if leaders change during it."""

import contextlib
import site
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from local_cluster import Cluster, healthy, node_id, partitions
from node import eventually
from runner import run_tests, test
from wire import Resp

KEYS = {b"key:%d" % i for i in range(2000)}
TRANSIENT = ("TRYAGAIN", "CLUSTERDOWN", "LOADING")


def pages(node, *options, count=100):
    client, cursor = Resp(node.ports["resp"]), 0
    while cursor != b"0":
        cursor, page = eventually(lambda at=cursor: client.call("SCAN", at, "COUNT", count, *options), retry=TRANSIENT)
        assert int(cursor) < 1 << 53
        yield page


def scan(*nodes, options=()):
    return [key for node in nodes for page in pages(node, *options) for key in page]


def led_by(node):
    return [p["partition"] for p in partitions(node) if p["role"] == "leader"]


def move(indexes, source, target):
    for index in indexes:
        admin(target, "cluster", "transfer-leader", str(index), str(node_id(target)))
        eventually(lambda index=index: index in led_by(target) and index not in led_by(source))


def fill(nodes):
    for node in nodes:
        Resp(node.ports["resp"]).pipeline([("SET", key, 1) for key in KEYS])
    return sum(Resp(node.ports["resp"]).call("DBSIZE") for node in nodes) == len(KEYS)


@contextlib.contextmanager
def filled():
    with Cluster(3) as cluster:
        healthy(cluster)
        eventually(lambda: all(map(led_by, cluster.members)))
        eventually(lambda: fill(cluster.members), retry=TRANSIENT)
        yield cluster.members


@test()
def only_a_scan_that_began_before_a_move_gets_keys_from_the_former_leader():
    with filled() as (first, second, third):
        move(led_by(second)[:1], second, first)
        assert sorted(scan(first, second, third)) == sorted(KEYS), "no key twice"

        found = scan(first)
        move(led_by(third), third, first)
        assert set(found + scan(second, third)) == KEYS
        assert set(scan(third, options=("MATCH", "key:1*"))) <= {key for key in KEYS if key.startswith(b"key:1")}
        assert scan(third, options=("TYPE", "hash")) == []


@test("slow", "default-acks")
def a_partition_may_move_on_while_it_is_scanned():
    with filled() as (first, second, third):
        found, walk, indexes = scan(first, second), pages(third, count=5), led_by(third)
        for source, target in (third, first), (first, second), (second, third), (third, first):
            found += [key for _ in range(3) for key in next(walk)]
            move(indexes, source, target)
        assert set(found + [key for page in walk for key in page]) == KEYS


@test("slow")
def another_scan_from_the_same_address_hides_no_keys_from_a_slow_one():
    with filled() as (first, second, third):
        found, walk = scan(first), pages(second, count=5)
        move(led_by(third), third, first)
        scan(third)
        for _ in range(13):  # longer than the minute in which all clients get the moved keys
            found += next(walk)
            time.sleep(5)
        assert set(found + [key for page in walk for key in page] + scan(third)) == KEYS


@test("slow", "faults")
def a_restarted_node_lists_what_it_led_before():
    with filled() as (first, second, third):
        eventually(lambda: all(p["leader"] == int(str(p["replicas"]).split(",")[0]) for p in partitions(first)))
        found = scan(first, second)
        third.stop()
        third.start()
        assert set(found + scan(third)) == KEYS


if __name__ == "__main__":
    run_tests()
