"""A node alone that lost files: clients get an error, health and doctor name what is gone, all else is served."""
import glob
import json
import os
import pathlib
import shutil
import site
import subprocess
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import BUILD, Node, StartError, eventually, free_port
from runner import run_tests, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from sinks import INCR, Sunk
from wire import Amqp, AmqpClosed, Kafka, Resp, RespError, batch

KEYS = ["k%d" % i for i in range(400)]
STORAGE_ERROR = 56  # Kafka's KAFKA_STORAGE_ERROR


def ask(node: Node, *words: str) -> Any:
    done = subprocess.run([os.path.join(BUILD, "gomsgctl"), "-d", node.data, "--json", *words],
                          capture_output=True, text=True, timeout=60, check=False)
    return json.loads(done.stdout)


def fill(node: Node) -> None:
    for k in KEYS:
        Resp(node.ports["resp"]).call("SET", k, "v")
    assert Kafka(node.ports["kafka"]).create_topic("t-1", 1) == 0
    assert Kafka(node.ports["kafka"]).produce("t-1", 0, batch([b"a", b"b"]))[0] == 0
    c = Amqp(node.ports["amqp"])
    c.declare("work")
    c.confirm_select()
    c.publish("work", b"m")
    assert c.confirmed()[0]


def file_of(node: Node, pattern: str) -> str:
    return sorted(glob.glob(os.path.join(node.data, pattern)))[0]


def shorten(path: str) -> None:
    os.truncate(path, os.path.getsize(path) // 2)


def cluster_of_one() -> list[str]:
    bus = "127.0.0.1:%d" % free_port()
    return ["--cluster.listen=" + bus, "--cluster.seeds=" + bus]


def start_well(node: Node) -> None:
    node.start()
    eventually(lambda: ask(node, "cluster", "health")["healthy"])
    assert node.metric("gomsg_logs_failed") == node.metric("gomsg_log_sync_failed") == 0


def names(node: Node, what: str) -> None:
    health = ask(node, "cluster", "health")
    assert not health["healthy"], health
    assert [r for r in health["reasons"] if what in r], health
    assert [f for f in ask(node, "doctor") if f["level"] == "bad" and what in f["finding"]], what
    assert node.metric("gomsg_logs_failed") + node.metric("gomsg_partitions_failed") > 0


@test("slow")
def what_is_out_of_service_is_named() -> None:
    """Each kind of log, with its last segment shortened and with it missing; also in a cluster of one."""
    expect_errors(*CORRUPTION_ERRORS)
    for hurt, args in ((shorten, []), (os.unlink, []), (shorten, cluster_of_one())):
        with Node("--cluster.total_partitions=4", *args) as node:
            start_well(node)
            fill(node)
            node.stop()
            topic, queue = file_of(node, "p-*/topic/t-1-0/*.log"), file_of(node, "p-*/queue/*/*.log")
            partition = next(i for i in range(4) if "p-%04d" % i not in topic + queue)
            for path in (topic, queue, file_of(node, "p-%04d/main/*.log" % partition)):
                hurt(path)
            node.start()
            eventually(lambda n=node: b"v" in Resp(n.ports["resp"]).pipeline([("GET", k) for k in KEYS]))
            c = Resp(node.ports["resp"])
            assert any(isinstance(a, RespError) for a in c.pipeline([("GET", k) for k in KEYS]))
            eventually(lambda n=node: Kafka(n.ports["kafka"]).fetch("t-1", 0, 0)[0] == STORAGE_ERROR)
            try:
                Amqp(node.ports["amqp"]).get("work")
                raise AssertionError("the queue serves")
            except AmqpClosed as e:
                assert "corrupt" in e.text, e
            for what in ("partition %d" % partition, "partition 0 of topic t-1", "queue work of virtual host /"):
                names(node, what + " is out")


@test("slow")
def a_consumer_is_told_of_a_segment_that_lost_its_end() -> None:
    """One that was sealed long ago, which nobody looks at when it is opened; the connection has other topics, too."""
    expect_errors(*CORRUPTION_ERRORS)
    with Node("--log.segment_bytes=1MiB") as node:
        node.start()
        k = Kafka(node.ports["kafka"])
        assert k.create_topic("long", 1) == 0 and k.create_topic("other", 1) == 0
        assert k.produce("other", 0, batch([b"a"]))[0] == 0
        for _ in range(30):
            assert k.produce("long", 0, batch([os.urandom(100000)]))[0] == 0
        node.stop()
        shorten(file_of(node, "p-*/topic/long-0/*.log"))
        node.start()
        k = Kafka(node.ports["kafka"])
        assert k.fetch("long", 0, 0)[0] == STORAGE_ERROR
        assert [v for _, v in k.read_all("other", 0)] == [b"a"], "on the same connection"
        names(node, "partition 0 of topic long is out")


@test
def a_queue_is_named_when_a_message_cannot_be_read() -> None:
    """Found when it is to be delivered: nobody reads so long a log back at a start."""
    expect_errors(*CORRUPTION_ERRORS)
    with Node("--log.segment_bytes=1MiB") as node:
        node.start()
        c = Amqp(node.ports["amqp"])
        c.declare("work")
        c.confirm_select()
        for i in range(300):
            c.publish("work", b"%d " % i + b"x" * 100000)
            assert c.confirmed()[0]
        node.stop()
        path = sorted(glob.glob(os.path.join(node.data, "p-*/queue/*/*.log")))[1]
        with open(path, "r+b") as f:
            f.seek(os.path.getsize(path) // 2)
            f.write(b"?")
        node.start()
        c = Amqp(node.ports["amqp"])
        assert ask(node, "cluster", "health")["healthy"]
        try:
            for i in range(300):
                assert c.get("work", no_ack=True)[3].startswith(b"%d " % i)
            raise AssertionError("all is there")
        except AmqpClosed as e:
            assert "corrupt" in e.text, e
        names(node, "queue work of virtual host / is out")


@test("slow")
def a_topology_that_lost_its_end_takes_no_data_with_it() -> None:
    for args in ([], cluster_of_one()):
        with Node(*args) as node:
            start_well(node)
            fill(node)
            node.stop()
            path = file_of(node, "raft/log-*")
            with open(path, "rb") as f:
                whole = f.read()
            shorten(path)
            try:
                node.start()
                raise AssertionError("the node started")
            except StartError as e:
                assert "raft/ has lost its latest entries" in str(e), e
            with open(path, "wb") as f:
                f.write(whole)
            start_well(node)
            assert [v for _, v in Kafka(node.ports["kafka"]).read_all("t-1", 0)] == [b"a", b"b"]
            assert Amqp(node.ports["amqp"]).get("work")[3] == b"m"


@test
def a_sink_applies_what_comes_after_its_topic_lost_its_end() -> None:
    """The new records have offsets that the sink has seen. The second time all of the topic is gone."""
    with Node("--cluster.total_partitions=2") as node:
        sunk = Sunk(node.start())
        for _ in range(4):
            sunk.settled(("n", "1", INCR))
        for expected, hurt in ((b"14", shorten), (b"24", lambda path: shutil.rmtree(os.path.dirname(path)))):
            node.stop()
            hurt(file_of(node, "p-*/topic/t-0/*.log"))
            os.unlink(os.path.join(node.data, "ledger"))
            node.start()
            sunk.connect()
            sunk.settled(("n", "10", INCR))
            assert sunk.redis("GET", "n") == expected
            assert ask(node, "cluster", "health")["healthy"]


def refusal_to_start(node: Node) -> str:
    try:
        node.start()
    except StartError as e:
        return str(e)
    raise AssertionError("the node started")


@test
def node_id_is_made_again() -> None:
    with Node("--cluster.total_partitions=2") as node:
        Resp(node.start().ports["resp"]).call("SET", "k", "v")
        node.stop()
        path = pathlib.Path(node.data, "node.id")
        whole = path.read_text()
        truncated = [whole[: whole.index(word)] for word in ("es\n", "node_id", "epoch", "\nsum")]
        for text in whole.replace("formed", "forged"), *truncated:
            path.write_text(text)
            assert "node.id is damaged" in refusal_to_start(node)
        path.unlink()
        alone, node.args = node.args, node.args + cluster_of_one()
        assert "node.id is missing" in refusal_to_start(node)
        assert not path.exists(), "the refusal left another node's identity"
        node.args = alone
        assert Resp(node.start().ports["resp"]).call("GET", "k") == b"v"
        assert path.read_text().split("epoch:")[0] == whole.split("epoch:")[0]
        node.stop()
        node.args = alone + cluster_of_one()
        start_well(node)
        address, log = node.args[-1].split("=")[1].encode(), pathlib.Path(file_of(node, "raft/log-*"))
        eventually(lambda: address in log.read_bytes())
        node.stop()
        path.unlink()
        node.args = alone
        assert Resp(node.start().ports["resp"]).call("GET", "k") == b"v"


@test
def a_lost_vote_is_made_again() -> None:
    expect_errors("the Raft vote cannot be read")
    for hurt, args in ((os.unlink, []), (shorten, cluster_of_one())):
        with Node("--cluster.total_partitions=2", *args) as node:
            start_well(node)
            Resp(node.ports["resp"]).call("SET", "k", "v")
            node.stop()
            hurt(file_of(node, "raft/vote"))
            start_well(node)
            assert Resp(node.ports["resp"]).call("GET", "k") == b"v"


@test
def what_is_deleted_under_the_node_is_written_again_or_named() -> None:
    expect_errors(*CORRUPTION_ERRORS)
    with Node("--cluster.total_partitions=1") as node:
        start_well(node)
        fill(node)
        names_now = [file_of(node, pattern) for pattern in ("ledger", "raft/vote", "raft/log-*")]
        for path in names_now:
            os.unlink(path)
        os.unlink(file_of(node, "p-*/topic/t-1-0/*.log"))
        eventually(lambda: all(map(os.path.exists, names_now)) and node.metric("gomsg_logs_failed") == 1)
        assert Kafka(node.ports["kafka"]).produce("t-1", 0, batch([b"c"]))[0] == STORAGE_ERROR
        names(node, "partition 0 of topic t-1 is out")
        Amqp(node.ports["amqp"]).declare("later")
        node.kill()
        node.start()
        c = Amqp(node.ports["amqp"])
        assert c.get("work")[3] == b"m" and not c.get("later")
        assert Resp(node.ports["resp"]).call("GET", KEYS[0]) == b"v"
        os.unlink(file_of(node, "p-0000/main/*.log"))
        eventually(lambda: [r for r in ask(node, "cluster", "health")["reasons"] if "partition 0 is out" in r])
        assert isinstance(Resp(node.ports["resp"]).pipeline([("SET", "k", "v")])[0], RespError)


if __name__ == "__main__":
    run_tests()
