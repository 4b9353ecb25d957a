"""gomsgctl top, stat, why, check and bench, on a node alone."""

import json
import os
import re
import signal
import site
import subprocess
import termios
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import GOMSGCTL, ctl, rows
from ctl_terminal import FAST, Terminal, fill
from kafka_groups import SMALL, Consumer
from kafka_txn import ask
from node import PATIENCE, Node, eventually, free_port
from runner import run_tests, test
from tls_nodes import Authority, secure_node
from wire import Kafka, Notified, Resp, batch

PROTOCOLS = "resp", "kafka", "amqp"


def holds(node):
    totals = rows(node, "stat", "--count", "1", *FAST)
    return [totals[key] for key in ("keys", "topic_count", "lag", "queue_count", "queued")]


def start(node, *args):
    return subprocess.Popen([GOMSGCTL, "-d", node.data, *args], stdout=subprocess.PIPE, text=True)


@test
def top_and_stat_tell_what_happens():
    with Node(*SMALL).start() as node:
        fill(node)
        assert holds(node) == [1, 1, 3, 1, 2]
        text = ctl(node, "top", *FAST)
        assert "\x1b" not in text and re.search(r"billing +classic +Empty +0 +3\n", text), text
        assert re.search(r"größe\S+ +/ +2 +0 +0", text) and re.search(r"orders +1 +3 +0\n", text), text
        head, *lines = ctl(node, "stat", "--count=2", *FAST).splitlines()
        assert [dict(zip(head.split(), line.split(), strict=True))["RESP/S"] for line in lines] == ["0", "0"]
        r, k = Resp(node.ports["resp"]), Kafka(node.ports["kafka"])
        with start(node, "top", "--json", "--count", "100000", *FAST) as top:

            def is_seen():
                r.call("GET", "key")
                k.produce("orders", 0, batch([b"x"]))
                picture = json.loads(top.stdout.readline())
                resp, kafka, amqp = picture["protocols"]
                assert amqp["requests"] == 0 and "p99_us" not in amqp
                return resp["requests"] and resp["p99_us"] and kafka["bytes_in"] and picture["topics"][0]["in"]

            try:
                eventually(is_seen, every=0, retry=AssertionError)
            finally:
                top.kill()
        for words in ("--count 0", "--count", "--interval soon", "--depth 1", "more"):
            ctl(node, "top", *words.split(), code=2)


@test
def top_follows_its_terminal():
    with Node(*SMALL).start() as node:
        fill(node)
        with Terminal([GOMSGCTL, "-d", node.data, "top", "--interval", "1h"]) as t:
            eventually(lambda: t.shows("billing") and t.shows("größe") and len(t.screen()) == 24)
            assert "\x1b[2J" not in t.read()
            t.resize(6, 30)
            eventually(lambda: len(t.screen()) == 6 and max(map(len, t.screen())) == 30 and not t.shows("billing"))
            t.type("5")
            eventually(lambda: t.shows("billing"))
            t.type("\x03")
            assert t.process.wait(20 * PATIENCE) == 0
            assert t.read().endswith("\x1b[?1049l") and termios.tcgetattr(t.other)[3] & termios.ECHO
        with Terminal([GOMSGCTL, "-d", node.data, "top", *FAST]) as t:
            eventually(lambda: t.shows("billing"))
            node.kill()
            eventually(lambda: t.shows("OUT OF DATE"))
            node.start()
            eventually(lambda: t.shows("q quits"))
            t.type("q")
            assert t.process.wait(20 * PATIENCE) == 0


def found(node, subject):
    return " ".join(r["finding"] for r in rows(node, "why", subject))


@test
def why_and_check_know_what_is_wrong():
    with Node(*SMALL, "--resp.enable_debug_command=yes").start() as node:
        assert [r["level"] for r in rows(node, "why")] == ["ok"]
        for check in ("alive", "ready", "in-service", "healthy", "alarms", "local-alarms", "quorum-critical", "data"):
            ctl(node, "check", check)
        fill(node)
        for check, code in (("listener kafka", 0), ("listener %d" % node.ports["amqp"], 0), ("listener https", 1)):
            ctl(node, "check", *check.split(), code=code)
        for most, code in (("3", 0), ("2", 1), ("many", 1)):
            ctl(node, "check", "lag", "billing", most, code=code)
        for most, code in (("2", 0), ("1", 1)):
            ctl(node, "check", "backlog", "größe\x1b[2J", most, code=code)
        ctl(node, "check", "lag", "nobody", "9", code=1)
        ctl(node, "check", "backlog", "nothing", "9", code=1)
        assert found(node, "lag") == "group billing is 3 records behind and has no members"
        assert found(node, "queues").endswith("has 2 ready and no consumer")
        assert "subjects are" in ctl(node, "why", "not", code=1)
        r = Resp(node.ports["resp"])
        r.call("CLIENT", "PAUSE", 600000, "WRITE")
        assert "CLIENT PAUSE" in found(node, "writes")
        r.call("CLIENT", "UNPAUSE")
        r.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        assert found(node, "writes") == "key expiry on node 1 is paused by DEBUG SET-ACTIVE-EXPIRE 0"
        r.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        for option in ("kv.maxmemory", "node.memory_limit"):
            ctl(node, "config", "set", option, "1")
            eventually(lambda option=option: option in ctl(node, "why", "memory"))
            ctl(node, "check", "alarms", code=1)
        node.stop()
        ctl(node, "check", "alive", code=3)
        node.args.append("--log.disk_reserve=%d" % (1 << 55))
        publisher = Notified(node.start().ports["amqp"])
        publisher.confirm_select()
        publisher.publish("größe\x1b[2J", b"m")
        publisher.expect(10, 60)
        assert found(node, "publishers").endswith("low on disk; connections notified: 1")
        assert "read-only" in found(node, "disk")
        ctl(node, "check", "local-alarms", code=1)
        for protocol in PROTOCOLS:
            ctl(node, "bench", protocol, code=1)
        assert holds(node)[:2] == [1, 1]


@test
def the_only_node_of_a_cluster_serves_once_it_is_ready():
    bus = "127.0.0.1:%d" % free_port()
    with Node(*SMALL, "--cluster.listen=" + bus, "--cluster.seeds=" + bus, "--cluster.secret=s").start() as node:
        r = Resp(node.ports["resp"])
        eventually(lambda: b'"ok"' in r.call("GOMSG", "check", "ready"))
        assert sum(last - first + 1 for first, last, *_ in r.call("CLUSTER", "SLOTS")) == 16384
        assert r.pipeline([("GET", key) for key in range(100)]) == [None] * 100


@test
def why_tells_what_kind_of_lag_it_is():
    with Node(*SMALL).start() as node:
        k = Kafka(node.ports["kafka"])
        k.create_topic("t", 2)
        ctl(node, "groups", "reset", "g", "earliest", "t")
        Consumer(k, "m")
        k.produce("t", 1, batch([b"x"] * 999))
        assert found(node, "lag") == "nothing is blocking clients"
        k.produce("t", 1, batch([b"x"]))
        assert found(node, "lag") == "group g is 1000 records behind, 1000 of them in partition 1 of t"
        k.produce("t", 0, batch([b"x"] * 900))
        assert found(node, "lag") == "group g is 1900 records behind; members: 1, partitions: 2"
        ask(k, 21, 2, "[s[iq]]i", ([("t", [(0, 50)])], 10000), "i[s[iqh]]")  # DeleteRecords
        assert found(node, "lag").endswith("50 of them were deleted before it read them")


@test
def bench_measures_and_leaves_nothing():
    with Node(*SMALL).start() as node:
        fill(node)
        r = Resp(node.ports["resp"])
        for protocol in PROTOCOLS:
            written, read = rows(node, "bench", protocol, "--time", "100ms", "--size", "2000", "--clients", "2")
            assert 0 < read["count"] <= written["count"] <= read["count"] + 2 and read["errors"] == 0
            assert 0 < written["p50_us"] <= written["p99_us"] <= written["max_us"]
            if protocol == "resp":
                assert b"cmdstat_get:calls=%d," % read["count"] in r.call("INFO", "commandstats")
            if protocol == "kafka":
                assert node.metric("gomsg_stream_messages_in_total") == written["count"] + 3
            assert holds(node) == [1, 1, 3, 1, 2]
            with start(node, "--json", "bench", protocol, "--time", "1h", "--rate", "200") as bench:
                try:
                    eventually(lambda: holds(node) != [1, 1, 3, 1, 2])
                finally:
                    bench.send_signal(signal.SIGINT)
            assert bench.returncode == 0 and holds(node) == [1, 1, 3, 1, 2]
        assert rows(node, "bench", "amqp", "--time", "200ms", "--rate", "50")[0]["count"] <= 10
        assert "NOT_ALLOWED" in ctl(node, "bench", "amqp", "nowhere", code=1)
        for words in ("resp --batch 2", "kafka --size 0", "amqp a b", "resp --size 1000000 --depth 10000"):
            ctl(node, "bench", *words.split(), code=2)
        r.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", "64mb")
        assert "kv.maxmemory" in ctl(node, "bench", "resp", "--time", "10ms", code=1)
        assert r.call("GET", "key") == b"value"


@test
def bench_logs_in_over_tls():
    with Authority() as ca, secure_node(ca, *SMALL, "--security.trust_loopback=false").start() as node:
        ctl(node, "user", "add", "ada", "secret", "administrator")
        port = rows(node, "status")["listeners"]["resp_tls"][0]
        login = "-s", port, "--cacert", ca.file("ca.crt"), "-u", "ada"
        env = dict(os.environ, GOMSG_PASSWORD="secret")
        for protocol in PROTOCOLS:
            ctl(None, *login, "bench", protocol, "--time=20ms", "--clients=1", env=env)
            ctl(node, "bench", protocol, "--time=20ms", code=1)


if __name__ == "__main__":
    run_tests()
