"""Keys expire in due time after a wall clock that was wrong has been set right."""

import site
import time
import urllib.request
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from kafka_records import keyed
from node import UNREACHABLE, eventually
from rig import fault_cluster
from runner import run_tests, test
from sinks import INCR

ONE_WORKER = {"node.threads": 1}


def jump(node, offset):
    """Until the worker has noticed: it tells by its own clock when a command was slow."""
    r = node.resp(15)
    r.call("CONFIG", "SET", "slowlog-log-slower-than", 0)

    def noticed():
        r.call("PING")
        return abs(r.call("SLOWLOG", "GET", 1)[0][1] - time.time() - offset) < 600

    node.set_clock(offset)
    eventually(noticed, retry=("CLUSTERDOWN", "LOADING"))


@test("faults")
def after_a_clock_that_was_ahead():
    with fault_cluster(1, ONE_WORKER, loopback=True, independent=True) as c:
        n = c.nodes[1]
        n.set_clock(0)
        n.start().wait_ready()
        jump(n, 3600)
        n.resp().call("SET", "{a}ahead", "v")
        jump(n, 0)
        for life in ("the same process", "the next"):
            r = n.resp(15)
            r.call("SET", "{a}until", "v", "EXAT", int(time.time()) + 1800)
            r.call("SET", "{a}short", "v", "PX", 50)
            eventually(lambda r=r: r.call("GET", "{a}short") is None, retry=("CLUSTERDOWN", "LOADING"))
            assert 1200 < r.call("TTL", "{a}until") <= 1800, life
            n.kill()
            n.start().wait_ready()
            assert n.resp(15).call("MGET", "{a}until", "{a}short") == [b"v", None]


@test("faults")
def a_sink_goes_by_the_time_of_keys():
    """It enters the partition by the internal database, as transactions and groups do."""
    with fault_cluster(1, ONE_WORKER, loopback=True, independent=True) as c:
        n = c.nodes[1]
        n.set_clock(0)
        r = n.start().wait_ready().resp(15)
        jump(n, 3600)
        r.call("SET", "{a}ahead", "v")
        jump(n, 0)
        r.call("SET", "{a}count", 10, "EX", 1800)
        kafka = n.kafka(15)
        assert kafka.create_topic("t", 1) == 0
        n.ctl("keys", "sink", "t")
        assert kafka.produce("t", 0, keyed([("{a}count", "1", INCR)]))[0] == 0
        eventually(lambda: r.call("GET", "{a}count") != b"10", retry=("CLUSTERDOWN", "LOADING"))
        assert r.call("GET", "{a}count") == b"11"


@test("faults")
def after_a_clock_that_was_behind():
    with fault_cluster(1, ONE_WORKER, loopback=True, independent=True) as c:
        n = c.nodes[1]
        n.set_clock(0)
        r = n.start().wait_ready().resp(15)
        jump(n, -3600)
        r.call("SET", "{a}lock", "v", "EX", 1800)
        jump(n, 0)
        assert 1200 < r.call("TTL", "{a}lock") <= 1800


@test("long", "faults")
def only_the_node_that_is_off_has_the_metric():
    def off():
        pages = [f"http://{n.host}:{n.ports['http']}/metrics" for n in c.nodes.values()]
        return [b"\ngomsg_clock_off 1\n" in urllib.request.urlopen(p, timeout=10).read() for p in pages]

    with fault_cluster(3, loopback=True, config=ONE_WORKER) as c:
        c.nodes[2].set_clock(0)
        c.start().wait_formed()
        for offset in (3600, 0):
            c.nodes[2].set_clock(offset)
            eventually(lambda expected=[False, offset != 0, False]: off() == expected, retry=UNREACHABLE)


if __name__ == "__main__":
    run_tests()
