"""P16, cold reads: no worker waits for the disk to find what a Kafka fetch asks for."""

import os
import site
import struct
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, eventually
from runner import run_tests, test
from wire import Kafka, Resp, batch

VALUES = [b"%d" % i + b"." * 20_000 for i in range(120)]


def stored(node):
    """Starts the node anew on a topic with sealed segments; returns the first one's index, which it has not read."""
    c = Kafka(node.start().ports["kafka"])
    assert c.create_topic("t", 1) == 0
    for value in VALUES:
        assert c.produce("t", 0, batch([value]))[0] == 0
    (index,) = eventually(lambda: list(Path(node.data).glob("p-*/topic/t-0/" + "0" * 20 + ".index")))
    node.stop()
    node.start()
    assert Kafka(node.ports["kafka"]).fetch("t", 0, len(VALUES)) == (0, len(VALUES), b"")
    return index


def ask(c, *offsets, wait_ms, min_bytes, max_bytes=1 << 20):
    """Sends Fetch v4."""
    parts = struct.pack(">i", len(offsets)) + b"".join(struct.pack(">iqi", 0, at, 100_000) for at in offsets)
    c.request(1, 4, struct.pack(">iiiibi", -1, wait_ms, min_bytes, max_bytes, 0, 1) + c.string("t") + parts)


@test
def others_are_served_while_an_index_is_read():
    with Node("--node.threads=1", "--log.segment_bytes=1048576") as node:
        index = stored(node)
        index.unlink()
        os.mkfifo(index)  # a disk that answers when the test says so
        c, other = Kafka(node.ports["kafka"]), Resp(node.ports["resp"])
        ask(c, 20, wait_ms=1, min_bytes=1 << 20)
        assert other.call("BLPOP", "nothing", "0.2") is None
        os.close(eventually(lambda: os.open(index, os.O_WRONLY | os.O_NONBLOCK)))  # fails until it has a reader
        assert VALUES[20] in c.response()


@test
def a_fetch_whose_time_is_up_seeks_no_more_than_fills_it():
    with Node("--log.segment_bytes=1048576") as node:
        index = stored(node)
        index.unlink()
        os.mkfifo(index)  # a disk that never answers
        c = Kafka(node.ports["kafka"])
        ask(c, 70, 70, 20, wait_ms=0, min_bytes=1 << 20, max_bytes=30_000)
        assert VALUES[70] in c.response()


@test
def what_left_the_page_cache_comes_whole():
    with Node("--log.segment_bytes=1048576") as node:
        for path in stored(node).parent.iterdir():
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert Kafka(node.ports["kafka"]).read_all("t", 0) == list(enumerate(VALUES))


if __name__ == "__main__":
    run_tests()
