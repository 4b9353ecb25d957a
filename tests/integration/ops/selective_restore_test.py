#!/usr/bin/env python3
"""gomsgctl topic restore, keys restore and queue restore."""

import contextlib
import os
import site
import struct
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import sample_data
from amqp_methods import bind, count, delete_queue, exchange, into, publish_confirmed, table
from backup_load import USER, Redis, amqp, brokers, drain
from backups import SMALL, back_up, ctl, spawn
from buckets import NAME, moto
from kafka_admin import alter, delete_topic
from kafka_records import EAGER, QUICK, create, keyed, parse, put, read
from kafka_txn import Consumer, Producer
from local_cluster import healthy_member
from node import Node, eventually
from runner import run_tests, test
from stream_queues import consume
from tiered_topics import DEFAULT_GRACE, NOTHING_LOCAL, Topic
from tls_nodes import Authority, secure_cluster
from wire import Amqp, Kafka, batch_values, crc32c, longstr, shortstr

FAR = sample_data.FAR


@contextlib.contextmanager
def standalone(*options):
    """A node with an administrator, and a path for its backup."""
    with Node(*SMALL, *options).start() as node:
        ctl("-d", node.data, "user", "add", USER, USER, "administrator")
        yield node, Path(node.root, "backup")


def login(node):
    return "-s", f"127.0.0.1:{node.ports['resp']}", "-u", USER


def restore(node, noun, *words, code=0):
    return ctl(*login(node), noun, "restore", *words, code=code)


def settings(node, topic):
    return {row["name"]: row["value"] for row in ctl("-d", node.data, "topic", "settings", topic)}


def offsets(node, topic):
    return [(row["start"], row["end"]) for row in ctl("-d", node.data, "topic", "partitions", topic)]


def corrupt(folder, kind):
    """Changes a byte of the last segment of that kind of log."""
    piece = max(Path(folder, "pieces").glob(f"{kind}-*-l-*"))
    data = bytearray(piece.read_bytes())
    data[-1] ^= 1
    piece.write_bytes(data)


def get(c, queue):
    """The routing key, encoded properties and body of the next message."""
    c.method(1, 60, 70, b"\0\0" + shortstr(queue) + b"\1")
    _, _, method = c.read_frame()
    at = 14 + method[13]
    header, body = c.read_frame()[2], c.read_frame()[2]
    return method[at + 1 : at + 1 + method[at]], header[12:], body


# ---- topics ----


@test
def a_topic_keeps_its_records_offsets_and_configs():
    with standalone() as (node, folder):
        k, configs = Kafka(node.ports["kafka"]), {"retention.ms": "-1", "segment.ms": "9999999"}
        create(k, "orders", configs)
        put(k, "orders", ("deleted", "x"), ("also", "y"))
        put(k, "orders", ("a", "1", {"trace": "t"}), ("b", None), ms=1234567)
        assert sample_data.delete_records(k, "orders", 0, 2).endswith(b"\0\0")
        original = k.fetch("orders", 0, 2)[2]
        back_up(node, folder)

        assert restore(node, "topic", folder, "orders", "--as", "copy")["records"] == 2
        assert restore(node, "topic", folder, "orders", "--as", "copy")["records"] == 0
        assert "--as" in restore(node, "topic", folder, "orders", code=1)
        delete_topic(k, "orders")
        restore(node, "topic", folder, "orders")
        for name in "orders", "copy":
            assert settings(node, name) == configs and offsets(node, name) == [(2, 4)]
            copy = k.fetch(name, 0, 2)[2]
            assert (copy[:8], copy[21:]) == (original[:8], original[21:])
        assert "no topic none" in restore(node, "topic", folder, "none", code=1)
        restore(node, "topic", folder, code=2)


@test("slow")
def aborted_and_open_transactions_stay_invisible():
    with standalone() as (node, folder):
        k, at, filler = Kafka(node.ports["kafka"]), brokers([node]), "f" * 600000
        create(k, "paid", {})
        p = Producer(at, "payer")
        assert p.init(timeout_ms=900000) == 0
        for value, commit in ("kept", True), ("aborted", False), ("also kept", True), ("open", None):
            assert p.send("paid", 0, value) == 0
            for _ in range(2):  # the marker is in a later segment
                put(k, "paid", ("k", filler))
            assert p.send("paid", 0, value) == 0 and (commit is None or p.end(commit) == 0)
        back_up(node, folder)
        restore(node, "topic", folder, "paid", "--as", "copy")
        assert offsets(node, "copy") == offsets(node, "paid")
        original, copy = (batch_values(read_bytes(k, topic)) for topic in ("paid", "copy"))
        assert len(copy) == 12 and copy == [r for r in original if r[1] in (b"kept", b"also kept", filler.encode())]


def read_bytes(k, topic):
    data = b""
    while (reply := k.fetch(topic, 0, parse(data)[1] or 0))[2]:
        data += reply[2]
    return data


def drop_last_batch(folder, piece):
    """Shortens a log that has one segment, as if the backup point had been earlier."""

    def describe(data):
        """The log's end and its list of pieces, as in the manifest."""
        end = uvarint(parse(data)[1])
        return end + b"\1\0\0" + end + uvarint(len(data)) + struct.pack(">I", crc32c(data))

    data, at = piece.read_bytes(), 0
    while (after := at + 12 + struct.unpack_from(">i", data, at + 8)[0]) < len(data):
        at = after
    piece.with_name(f"{piece.name[:38]}{at:016x}-{crc32c(data[:at]):08x}").write_bytes(data[:at])
    manifest = Path(folder, "manifest").read_bytes()[:-4]
    assert manifest.count(describe(data)) == 1
    manifest = manifest.replace(describe(data), describe(data[:at]))
    Path(folder, "manifest").write_bytes(manifest + struct.pack(">I", crc32c(manifest)))


def uvarint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + uvarint(n >> 7)


@test("slow")
def a_committed_transaction_is_restored_without_its_marker():
    with standalone() as (node, folder):
        k, at = Kafka(node.ports["kafka"]), brokers([node])
        create(k, "paid", {})
        p = Producer(at, "payer")
        assert p.init() == 0 and p.send("paid", 0, "committed") == 0 and p.end(True) == 0
        eventually(lambda: at.describe("payer")[2] == "CompleteCommit")
        back_up(node, folder)
        for piece in list(Path(folder, "pieces").glob("*-l-*")):
            if piece.name[0] == "t" or b"txn:payer" in piece.read_bytes():
                drop_last_batch(folder, piece)
        restore(node, "topic", folder, "paid", "--as", "copy")
        assert offsets(node, "copy") == [(0, 1)] and Consumer("copy", 0).read(at) == ["committed"]


@test("slow")
def records_that_the_configs_now_reject_are_restored():
    with standalone("--log.cleaner_interval=1h") as (node, folder):
        k = Kafka(node.ports["kafka"])
        create(k, "t", {})
        put(k, "t", (None, "x" * 5000), ms=1000)
        changes = {"cleanup.policy": "compact", "max.message.bytes": "100", "message.timestamp.type": "LogAppendTime"}
        alter(k, "t", *((name, 0, value) for name, value in changes.items()), kind=2)
        assert settings(node, "t") == changes
        back_up(node, folder)
        restore(node, "topic", folder, "t", "--as", "copy")
        assert k.fetch("copy", 0, 0)[2][21:] == k.fetch("t", 0, 0)[2][21:] and settings(node, "copy") == changes


@test("slow")
def retention_deletes_no_restored_record_unannounced():
    with standalone() as (node, folder):
        k, forever = Kafka(node.ports["kafka"]), {"retention.ms": "-1"}
        for name, configs in ("day", {"retention.ms": "86400000"}), ("small", {"retention.bytes": "9"}), ("plain", {}):
            create(k, name, configs)
            put(k, name, ("a", "1"), ms=int(time.time() * 1000))
            put(k, name, ("b", "2"), ms=1000)
        create(k, "kept", forever)
        back_up(node, folder)

        def warnings(*words):
            run = spawn(*login(node), "topic", "restore", folder, *words)
            text = run.communicate(timeout=60)[1]
            assert run.returncode == 0, text
            return text

        for name in "day", "plain":
            assert "retention.ms=-1" in restore(node, "topic", folder, name, "--as", "kept", code=1)
        assert settings(node, "kept") == forever and offsets(node, "kept") == [(0, 0)]
        assert "may delete" not in warnings("day", "--as", "kept", "--no-retention")
        assert settings(node, "kept") == forever | {"retention.bytes": "-1"} and offsets(node, "kept") == [(0, 2)]
        assert "retention.ms=86400000, so the cluster may delete" in warnings("day", "--as", "day2")
        assert "retention.bytes=9, so the cluster may delete" in warnings("small", "--as", "small2")
        assert "may delete" not in warnings("plain", "--as", "plain2")
        restore(node, "topic", folder, "day", "--as", "day2", "--no-retention")
        assert settings(node, "day2") == settings(node, "kept")
        assert sample_data.delete_records(k, "day2", 0, 1).endswith(b"\0\0")
        assert "deleted since" in restore(node, "topic", folder, "day", "--as", "day2", code=1)


@test("slow")
def a_compacted_topic_keeps_its_gaps():
    with standalone(QUICK) as (node, folder):
        k = Kafka(node.ports["kafka"])
        create(k, "t", EAGER)
        for i in range(30):
            put(k, "t", (f"key {i % 3}" if i != 7 else "once", str(i)), zipped=True)
        eventually(lambda: len(read(k, "t")) == 4)
        back_up(node, folder)
        restore(node, "topic", folder, "t", "--as", "copy")
        assert read(k, "copy") == read(k, "t") and settings(node, "copy") == EAGER


@test("slow")
def an_interrupted_topic_restore_continues_only_with_the_same_backup():
    with standalone() as (node, folder):
        k = Kafka(node.ports["kafka"])
        create(k, "t", {})
        for i in range(4):
            put(k, "t", (str(i), os.urandom(600000)))
        back_up(node, folder)
        back_up(node, later := Path(node.root, "later"))
        # The quota delays each response, so the restore cannot finish.
        ctl("-d", node.data, "user", "add", "slow", USER, "administrator")
        set_produce_quota(k, "slow", 1000)
        run = spawn("-s", f"127.0.0.1:{node.ports['resp']}", "-u", "slow", "topic", "restore", folder, "t", "--as", "c")
        try:
            eventually(lambda: k.fetch("c", 0, 0)[1] > 0)
        finally:
            run.kill()
            run.communicate()
        assert "not from this backup" in restore(node, "topic", later, "t", "--as", "c", code=1)
        assert 0 < restore(node, "topic", folder, "t", "--as", "c")["records"] < 4
        assert read(k, "c") == read(k, "t") and settings(node, "c") == {}


def set_produce_quota(k, user, rate):
    entity = struct.pack(">i", 1) + k.string("user") + k.string(user)
    change = struct.pack(">i", 1) + k.string("producer_byte_rate") + struct.pack(">d?", rate, False)
    k.request(49, 0, struct.pack(">i", 1) + entity + change + b"\0")
    assert k.response()[8:10] == b"\0\0"


@test("slow", "downloads")
def a_deleted_tiered_topic_is_restored_from_its_objects():
    with moto() as bucket, standalone(*DEFAULT_GRACE) as (node, folder):
        at = brokers([node])
        t, p = Topic(at).create(NOTHING_LOCAL), Producer(at, "payer")
        assert p.init() == 0 and p.send("t", 0, "aborted") == 0 and p.end(False) == 0
        t.offload("remote")
        assert t.alter({"local.retention.ms": "-2"}) == 0
        t.produce("local")
        objects = bucket.objects("")
        back_up(node, folder)
        delete_topic(Kafka(node.ports["kafka"]), "t")
        assert restore(node, "topic", folder, "t")["records"] == 2
        assert t.read() == ["remote", "local"] and t.read(3) == ["local"]
        for key in objects:
            bucket.delete(key)
        restore(node, "topic", folder, "t", "--as", "partial", code=1)
        assert "partial" not in [row["name"] for row in ctl("-d", node.data, "topic", "list")]


@test("slow", "downloads")
def a_tiered_topic_without_uploads_is_restored():
    with moto(), standalone(*DEFAULT_GRACE) as (node, folder):
        configs = {"remote.storage.enable": "true", "remote.log.copy.disable": "true", "retention.ms": "86400000"}
        at = brokers([node])
        Topic(at).create(configs | {"local.retention.ms": "86400000"}).produce("kept")
        back_up(node, folder)
        restore(node, "topic", folder, "t", "--as", "copy")
        assert Topic(at, "copy").read() == ["kept"] and settings(node, "copy") == configs


@test("slow")
def streams_of_redis_and_amqp_are_restored():
    with standalone() as (node, folder):
        r, c = node.resp(), amqp(node)
        ctl("-d", node.data, "topic", "create", "events", "--redis-stream")
        for i in range(3):
            put(Kafka(node.ports["kafka"]), "events", ("n", str(i)), ms=1000 + i)
        c.declare("a log", arguments=table(x_queue_type="stream"))
        assert publish_confirmed(c, "", [("a log", b"%d" % i, b"") for i in range(3)]) == 0
        back_up(node, folder)
        restore(node, "topic", folder, "events", "--as", "copy")
        assert r.call("XRANGE", "copy", "-", "+") == r.call("XRANGE", "events", "-", "+") != []
        assert "topic restore" in restore(node, "keys", folder, "ev*", code=1)
        assert restore(node, "queue", folder, "a log", "--as", "a copy")["messages"] == 3
        restore(node, "queue", folder, "a log", code=1)
        c.qos(10)
        consume(c, "a copy")
        assert [c.delivery()[2] for _ in range(3)] == [b"0", b"1", b"2"]

        r.call("XTRIM", "events", "MAXLEN", 1)
        back_up(node, folder)
        assert "--no-redis-stream" in restore(node, "topic", folder, "events", "--as", "late", code=1)
        restore(node, "topic", folder, "events", "--as", "late", "--no-redis-stream")
        assert offsets(node, "late") == [(2, 3)]


# ---- keys ----


def fill_keys(r, prefix):
    r.call("SET", prefix + "string", "old", "PXAT", FAR)
    r.call("RPUSH", prefix + "list", 1, 2, 3)
    r.call("SADD", prefix + "set", 1, 2)
    r.call("HSET", prefix + "hash", "a", 1, "b", 2)
    r.call("HPEXPIREAT", prefix + "hash", FAR, "FIELDS", 1, "a")
    r.call("JSON.SET", prefix + "json", "$", '{"a":[1,2.5]}')
    r.call("SET", prefix + "deleted", "x")
    r.call("GOMSG", "snapshot")
    r.call("DEL", prefix + "deleted")
    r.call("LPOP", prefix + "list")
    r.call("ZADD", prefix + "zset", 1.5, "m")
    r.call("XADD", prefix + "stream", "1-1", "f", "v")
    r.call("XGROUP", "CREATE", prefix + "stream", "g", 0)
    r.call("BF.ADD", prefix + "bloom", "x")


def dump_keys(r, prefix):
    keys = r.call("KEYS", prefix + "*")
    return {key[len(prefix) :]: (r.call("DUMP", key), r.call("PEXPIRETIME", key)) for key in keys}


@test(cases={"keys_in_cluster_mode": ("cluster",)})
@test("slow", cases={"keys_in_primary_mode": ("primary",)})
def keys_keep_their_types_ttls_and_databases(mode):
    with standalone(f"--resp.mode={mode}", "--resp.cluster_databases=4") as (node, folder):
        r, other = node.resp(), node.resp()
        fill_keys(r, "app:")
        r.call("SET", "unrelated", "x")
        other.call("SELECT", 3)
        other.call("SET", "app:string", "in 3")
        before = dump_keys(r, "app:")
        back_up(node, folder)
        r.call("FLUSHALL")
        r.call("SET", "app:string", "new")

        assert "1 keys exist" in restore(node, "keys", folder, "app:*", code=1)
        assert r.call("GET", "app:string") == b"new" and other.call("GET", "app:string") == b"in 3"
        assert restore(node, "keys", folder, "app:string", "--replace", "--db", 0)["keys"] == 1
        assert len(before) == 8 and dump_keys(r, "app:") == before and r.call("DBSIZE") == 8
        assert restore(node, "keys", folder, "app:*", "--strip-prefix", "app:", "--add-prefix", "old/")["keys"] == 9
        assert dump_keys(r, "old/") == before
        assert "no key" in restore(node, "keys", folder, "none*", code=1)
        restore(node, "keys", folder, "*", "--strip-prefix", "app:", code=2)


# ---- queues ----


@test
def a_queue_keeps_its_messages_arguments_and_bindings():
    with standalone() as (node, folder):
        c, arguments = amqp(node), table(x_max_length=100)
        exchange(c, "shop", "topic")
        for name in "work", "bystander":
            c.declare(name, arguments=arguments)
        bind(c, "work", "shop", "new.#")
        headers = table(trace="t") + shortstr("CC") + b"A" + longstr(b"S" + longstr("bystander"))
        assert publish_confirmed(c, "shop", [(f"new.{i}", b"%d" % i, headers) for i in range(5)]) == 0
        tags = [c.get("work")[0] for _ in range(3)]
        c.ack(tags[1])
        c.sync()
        back_up(node, folder)
        properties = struct.pack(">H", 0x3000) + longstr(headers) + b"\2"
        expected = [(b"new.%d" % i, properties, b"%d" % i) for i in (0, 2, 3, 4)]

        assert "--append" in restore(node, "queue", folder, "work", code=1)
        c.purge("work")
        assert "--append" in restore(node, "queue", folder, "work", code=1)  # two are unacknowledged
        assert restore(node, "queue", folder, "work", "--as", "copy")["bindings"] == 0
        delete_queue(c, "work")
        assert restore(node, "queue", folder, "work") == {"queue": "work", "vhost": "/", "messages": 4, "bindings": 1}
        assert publish_confirmed(c, "shop", [("new.9", b"9", b"")]) == 0
        assert [c.declare(name, arguments=arguments)[1] for name in ("work", "copy", "bystander")] == [5, 4, 0]
        for name in "work", "copy":
            assert [get(c, name) for _ in expected] == expected
        restore(node, "queue", folder, "work", "--append")
        assert drain(c, "work") == [b"9", b"0", b"2", b"3", b"4"]
        assert not [x for x in ctl("-d", node.data, "exchange", "list") if x["name"].startswith("gomsg.")]


@test
def only_the_original_name_gets_a_queues_ttl():
    with standalone() as (node, folder):
        c, arguments = amqp(node), into("work", x_message_ttl=3600000, x_expires=3600000, x_max_length=9)
        c.declare("wait", arguments=arguments)
        assert publish_confirmed(c, "", [("wait", b"job", b"")]) == 0
        back_up(node, folder)
        delete_queue(c, "wait")
        restore(node, "queue", folder, "wait")
        restore(node, "queue", folder, "wait", "--as", "copy")
        assert c.declare("wait", arguments=arguments)[1] == 1
        assert c.declare("copy", arguments=into("work", x_max_length=9))[1] == 1


@test("slow")
def a_long_queue_with_a_checkpoint_moves_to_another_vhost():
    with standalone() as (node, folder):
        c, bodies = amqp(node), [b"%1000d" % i for i in range(9000)]
        c.declare("work")
        for at in range(0, len(bodies), 1000):
            assert publish_confirmed(c, "", [("work", body, b"") for body in bodies[at : at + 1000]]) == 0
        for i in range(100):
            tag = c.get("work")[0]
            if i % 2:
                c.ack(tag)
        c.sync()
        eventually(lambda: list(Path(node.data).glob("p-*/queue/*/checkpoint")))
        back_up(node, folder)
        ctl("-d", node.data, "vhost", "add", "other")
        ctl("-d", node.data, "permission", "set", USER, "other", ".*", ".*", ".*")
        restore(node, "queue", folder, "work", "/", "--to-vhost", "other")
        there = Amqp(node.ports["amqp"], user=USER, password=USER, vhost="other")
        assert drain(there, "work") == bodies[:100:2] + bodies[100:]


@test("slow")
def an_incomplete_queue_restore_fails_and_is_not_repeated():
    with standalone() as (node, folder):
        c = amqp(node)
        exchange(c, "shop", "fanout")
        c.declare("work")
        bind(c, "work", "shop")
        assert publish_confirmed(c, "shop", [("", b"%d" % i, b"") for i in range(5)]) == 0
        back_up(node, folder)
        delete_queue(c, "work")
        ctl("-d", node.data, "policy", "set", "/", "short", "^work$", '{"max-length":2}')
        assert "length limit" in restore(node, "queue", folder, "work", code=1)
        assert drain(c, "work") == [b"0", b"1"]
        ctl("-d", node.data, "policy", "clear", "/", "short")
        for options in (), ("--append",):
            assert "delete the queue" in restore(node, "queue", folder, "work", *options, code=1)
        assert count(c, "work") == 0
        delete_queue(c, "work")
        ctl("-d", node.data, "exchange", "delete", "shop")
        assert "binding from exchange shop" in restore(node, "queue", folder, "work", code=1)
        assert count(c, "work") == 5


# ---- all three ----


def fill_all(members):
    assert sample_data.kafka(members, lambda k: k.create_topic("t", 3), int) == 0
    for index in range(3):
        data = keyed([("k", f"in {index}")])
        assert sample_data.kafka(members, lambda k, i=index, d=data: k.produce("t", i, d), lambda a: a[0])[0] == 0
    r, c = Redis(members), amqp(members[0])
    for i in range(20):
        r.call("SET", f"key:{i}", i)
    c.declare("q")
    assert publish_confirmed(c, "", [("q", b"%d" % i, b"") for i in range(20)]) == 0


def restore_all(members, connection, *backup):
    ctl(*connection, "topic", "restore", *backup, "t", "--as", "t2")
    ctl(*connection, "keys", "restore", *backup, "key:*", "--add-prefix", "2")
    ctl(*connection, "queue", "restore", *backup, "q", "--as", "q2")
    at, r = brokers(members), Redis(members)
    assert [Consumer("t2", index).read(at) for index in range(3)] == [[f"in {index}"] for index in range(3)]
    numbers = [b"%d" % i for i in range(20)]
    assert [r.call("GET", f"2key:{i}") for i in range(20)] == numbers == drain(amqp(members[0]), "q2")


@test("slow", "default-acks")
def three_nodes_with_tls_and_logins():
    with Authority() as ca, secure_cluster(ca) as cluster:
        cluster.form()
        first = cluster.members[0]
        healthy_member(first)
        ctl("-d", first.data, "user", "add", USER, USER, "administrator")
        fill_all(cluster.members)
        at = ["-s", f"127.0.0.1:{first.ports['resp_tls']}", "--tls", "--cacert", ca.file("ca.crt"), "-u", USER]
        ctl(*at, "backup", ca.file("backup"))
        restore_all(cluster.members, at, ca.file("backup"))


@test("slow", "downloads")
def a_named_backup_in_a_bucket():
    url = f"s3://{NAME}/backups"
    with moto(), standalone() as (node, _):
        fill_all([node])
        back_up(node, url)
        node.resp().call("FLUSHALL")
        back_up(node, url)
        restore_all([node], login(node), url, "--name", ctl("backup", "list", url)[0]["name"])


@test("slow")
def corruption_changes_nothing_and_affects_only_its_log():
    with standalone() as (node, folder):
        fill_all([node])
        back_up(node, folder)
        corrupt(folder, "t")
        assert "corrupt" in restore(node, "topic", folder, "t", "--as", "t2", code=1)
        restore(node, "queue", folder, "q", "--as", "q2")
        corrupt(folder, "q")
        assert "corrupt" in restore(node, "queue", folder, "q", "--as", "q3", code=1)
        assert [row["name"] for row in ctl("-d", node.data, "topic", "list")] == ["t"]
        assert [row["name"] for row in ctl("-d", node.data, "queue", "list")] == ["q", "q2"]
        restore(node, "keys", folder, "*", "--add-prefix", "2")
        corrupt(folder, "m")
        assert "corrupt" in restore(node, "keys", folder, "*", "--add-prefix", "3", code=1)


if __name__ == "__main__":
    run_tests()
