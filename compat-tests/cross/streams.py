"""One stream under pika and kcat: the example and the tables of docs/bridges/streams.md."""

import json
import os
import re
import sys
from pathlib import Path

import pika
from compat import command, contains, main, raises, same, test, until
from one_node import Node
from pika import exceptions

PAGE = Path(__file__).resolve().parents[2] / "docs" / "bridges" / "streams.md"
STREAM = {"x-queue-type": "stream"}


def read(connection, queue, n, **arguments):
    ch = connection.channel()
    ch.basic_qos(prefetch_count=500)
    out = []
    arguments = {"x-stream-" + k: v for k, v in ({"offset": "first"} | arguments).items()}
    for method, properties, body in ch.consume(queue, arguments=arguments, inactivity_timeout=20):
        assert method is not None, f"only {len(out)} came"
        ch.basic_ack(method.delivery_tag)
        out.append((method, properties, body))
        if len(out) == n:
            break
    ch.close()
    return out


def topics(n):
    return {t["topic"] for t in json.loads(n.kcat("-L", "-J"))["topics"]}


def blocks(page):
    return re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL)


@test
def the_example_prints_what_the_page_says(_):
    *programs, (_, printed) = blocks(PAGE.read_text().split("\n## ")[0])
    with Node() as n:
        said = []
        for language, text in programs:
            text = text.replace("5672", str(n.node.ports["amqp"])).replace("localhost", "127.0.0.1")
            text = text.replace(":9092", f":{n.node.ports['kafka']}")
            said.append(command([sys.executable if language == "python" else "sh", "-c", text]).decode())
        same(said, ["", printed, printed])


@test
def the_example_of_a_redis_stream_shows_both_entries_to_both(_):
    _, text = blocks(PAGE.read_text().split("\n## As a Redis stream")[1])[0]
    with Node() as n:
        ports = n.node.ports
        ctl = Path(os.environ["GOMSGD"]).with_name("gomsgctl")
        text = text.replace("gomsgctl", f"{ctl} -d {n.node.dir}/data")
        text = text.replace("redis-cli X", f"redis-cli -p {ports['resp']} X")
        said = command(["sh", "-ec", text.replace("localhost:9092", f"127.0.0.1:{ports['kafka']}")]).decode()
        same(re.findall("from .*", said), ["from redis-cli", "from kcat"] * 2)


@test
def kafka_sees_plain_records(_):
    with Node() as n, n.amqp() as c:
        ch = c.channel()
        ch.confirm_delivery()
        ch.queue_declare("my orders_2F", durable=True, arguments=STREAM)
        ch.queue_bind("my orders_2F", "amq.topic", "#")
        headers = {"who": "ada", "n": 5, "yes": True, "table": {"a": 1}}
        ch.basic_publish("amq.topic", "eu.1", b"a", pika.BasicProperties(headers=headers, content_type="text/plain"))
        ch.basic_publish("", "my orders_2F", b"")
        ch.basic_publish("amq.topic", "eu.1", b"c", pika.BasicProperties(headers={"x-stream-key": "k"}))
        topic = "amq._2F.my_20orders_5F2F"
        same(n.kcat("-C", "-e", "-q", "-t", topic, "-f", "%K %k %S %s|"), "4 eu.1 1 a|-1  0 |1 k 1 c|")
        shown = n.kcat("-C", "-e", "-q", "-t", topic, "-c", "1", "-f", "%h")
        same(shown.split(",x-amqp=")[0], "who=ada,n=5,yes=true,content-type=text/plain")
        ch.queue_delete("my orders_2F")
        same(topics(n), set())


@test
def a_topic_of_any_codec_is_read_as_a_queue(_):
    codecs = ["none", "gzip", "snappy", "lz4", "zstd"]
    with Node() as n, n.amqp() as c:
        for codec in codecs:
            lines = "".join(f"k{i}:{codec} {i} {'x' * 100}\n" for i in range(50))
            headers = ["-H", "who=ada", "-H", "content-type=text/plain", "-H", f"x-stream-filter-value={codec}"]
            n.kcat("-P", "-t", "log", "-p", "0", "-z", codec, "-K", ":", *headers, stdin=lines)
        aged = {"durable": True, "arguments": STREAM | {"x-max-age": "1h"}}
        with n.amqp() as other:  # pika raises the error again when another channel of its connection waits
            e = raises(exceptions.ChannelClosedByBroker, None, other.channel().queue_declare, "log", **aged)
        contains(e.reply_text, "the topic exists, with settings of its own")
        ch = c.channel()
        same(ch.queue_declare("log", durable=True, arguments=STREAM).method.message_count, 250)
        got = read(c, "log", 250)
        same([body.decode()[:-101] for _, _, body in got], [f"{z} {i}" for z in codecs for i in range(50)])
        method, p, _ = got[51]
        same((method.exchange, method.routing_key, p.content_type, p.delivery_mode), ("", "log", "text/plain", 2))
        want = {"who": "ada", "x-stream-filter-value": "gzip", "x-stream-key": "k1"}
        same(p.headers, want | {"x-stream-offset": 51, "x-stream-partition": 0})
        same(p.timestamp, int(n.kcat("-C", "-q", "-t", "log", "-p", "0", "-o", "51", "-c", "1", "-f", "%T")) // 1000)
        same(read(c, "log", 1, offset=175, partition=0)[0][2][:6], b"lz4 25")
        same(read(c, "log", 1, filter="zstd")[0][2][:6], b"zstd 0")
        ch.queue_delete("log")
        same(topics(n), {"log"})


@test
def keys_find_their_partitions_as_in_kafka(_):
    keys = ["k" * (i % 7) + str(i) for i in range(40)]
    with Node() as n, n.amqp() as c:
        n.kcat("-P", "-t", "wide", "-K", ":", "-X", "partitioner=murmur2", stdin="".join(f"{k}:kafka\n" for k in keys))
        ch = c.channel()
        ch.confirm_delivery()
        ch.queue_declare("wide", durable=True, arguments=STREAM)
        for key in keys:
            ch.basic_publish("", "wide", b"amqp", pika.BasicProperties(headers={"x-stream-key": key}))
        where = {b"kafka": {}, b"amqp": {}}
        for _, p, body in read(c, "wide", 80):
            where[body][p.headers["x-stream-key"]] = p.headers["x-stream-partition"]
        same(where[b"amqp"], where[b"kafka"])
        same((len(where[b"amqp"]), set(where[b"amqp"].values())), (40, {0, 1, 2, 3}))
        e = raises(exceptions.ChannelClosedByBroker, None, read, c, "wide", 1, offset=3)
        contains(e.reply_text, "has 4 partitions, each with its own offsets")


@test
def old_segments_go_by_size_and_by_age(_):
    with Node() as n, n.amqp() as c:
        ch = c.channel()
        ch.confirm_delivery()
        small = {"x-max-length-bytes": 1 << 20, "x-stream-max-segment-size-bytes": 1 << 20}
        for name, arguments in ("aged", {"x-max-age": "1s"}), ("small", small), ("kept", {}):
            ch.queue_declare(name, durable=True, arguments=STREAM | arguments)
            for _ in range(12):
                ch.basic_publish("", name, os.urandom(300_000))

        def count(name):
            return ch.queue_declare(name, passive=True).method.message_count

        until("retention", lambda: count("aged") == 0 and count("small") == 6)
        same(count("kept"), 12)
        same(read(c, "small", 1, offset=0)[0][1].headers["x-stream-offset"], 6)


if __name__ == "__main__":
    main()
