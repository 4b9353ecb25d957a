#!/usr/bin/env python3
"""gomsgctl backup, backup verify and restore. With --long: more rounds under load.

`--make-kept FILE` writes a backup of today's format, as backup_v1.tar.gz was written.
"""

import contextlib
import json
import os
import random
import select
import shutil
import site
import socket
import struct
import sys
import tarfile
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import sample_data
from backup_load import USER, Load, Redis, amqp, brokers, drain, forwarding
from backups import SMALL, back_up, ctl, finish, restored, spawn
from kafka_records import EAGER, QUICK, create, put, read
from kafka_txn import Consumer, Producer
from local_cluster import healthy_member
from node import PATIENCE, UNREACHABLE, Node, StartError, eventually
from rig import fault_cluster
from runner import LONG, run_tests, test
from server_checks import CORRUPTION_ERRORS, expect_errors
from tls_nodes import Authority, secure_cluster
from wire import Kafka, Resp, RespError, batch, crc32c, longstr, shortstr

LIBRARY = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"


@contextlib.contextmanager
def alone(*args):
    """A node with an administrator, and the name of a folder."""
    with Node(*SMALL, *args) as node:
        node.start()
        ctl("-d", node.data, "user", "add", USER, USER, "administrator")
        yield node, Path(node.root, "backup")


def links(node):
    return list(Path(node.data, "trash").glob("backup-*"))


def pieces(folder):
    return sorted(p for p in Path(folder, "pieces").iterdir() if p.name != "unfinished")


def fill_more(node):
    """What sample_data.py lacks, or lacked when backup_v1.tar.gz was made."""
    r = Resp(node.control)
    r.call("SET", "before", "the snapshot", "PXAT", sample_data.FAR)
    r.call("GOMSG", "snapshot")
    r.call("ZADD", "after", 1.5, "the snapshot")
    r.call("FUNCTION", "LOAD", LIBRARY)
    r.call("GOMSG", "policy", "set", "/", "short", "^none", '{"max-length":5}')
    r.call("GOMSG", "acl", "add", "--deny", USER, "write", "topic:secret")
    k = Kafka(node.ports["kafka"])
    create(k, "paid", {"retention.ms": "-1"})
    assert k.produce("paid", 0, batch([b"once"], producer=(77, 0, 0))) == (0, 0)
    p = Producer(brokers([node]), "payer")
    assert p.init(timeout_ms=900000) == 0
    for value, commit in (("kept", True), ("aborted", False), ("open", None)):
        assert p.send("paid", 0, value) == 0 and (commit is None or p.end(commit) == 0)
    c = amqp(node)
    c.declare("fleeting", durable=False)
    c.declare("graves")
    c.declare("mortal", arguments=forwarding("graves", 1))
    kind = shortstr("x-delayed-message") + b"\2"
    arguments = longstr(shortstr("x-delayed-type") + b"S" + longstr("fanout"))
    c.method(1, 40, 10, b"\0\0" + shortstr("later") + kind + arguments)
    c.expect(40, 11)
    c.confirm_select()
    c.publish("mortal", b"dead")
    assert c.confirmed()[0]
    eventually(lambda: c.declare("graves", passive=True)[1] == 1)
    return p


def check_more(node):
    r = Resp(node.control)
    assert r.call("PEXPIRETIME", "before") == sample_data.FAR
    assert r.call("ZSCORE", "after", "the snapshot") == b"1.5" and r.call("FCALL", "seven", 0) == 7
    assert b"short" in r.call("GOMSG", "policy", "list") and b"secret" in r.call("GOMSG", "acl", "list")
    assert b"fleeting" not in r.call("GOMSG", "queues")
    assert drain(amqp(node), "graves") == [b"dead"]
    at = brokers([node])
    eventually(lambda: at.describe("payer")[2] == "CompleteAbort")
    assert Consumer("paid", 0).read(at) == ["once", "kept"]
    repeat = batch([b"once"], producer=(77, 0, 0))
    assert Kafka(node.ports["kafka"]).produce("paid", 0, repeat) == (0, 0)


def publish_delayed(c, body, delay_ms):
    headers = longstr(shortstr("x-delay") + b"I" + struct.pack(">i", delay_ms))
    c.method(1, 60, 40, b"\0\0" + shortstr("later") + shortstr("") + b"\0")
    c.send(c.frame(2, 1, struct.pack(">HHQH", 60, 0, len(body), 0x3000) + headers + b"\2"))
    c.send(c.frame(3, 1, body))
    assert c.confirmed()[0]


@test
def all_of_a_node_comes_back():
    with alone() as (node, folder):
        sample_data.fill([node])
        producer = fill_more(node)
        node.stop()
        node.start()  # no queue or topic is open
        c = amqp(node)
        c.declare("fleeting", durable=False)
        c.declare("due")
        c.method(1, 50, 20, b"\0\0" + shortstr("due") + shortstr("later") + b"\0\0" + longstr(b""))
        c.expect(50, 21)
        c.confirm_select()
        publish_delayed(c, b"soon", 700)
        publish_delayed(c, b"next week", 7 * 86400000)
        made = back_up(node, folder)
        assert ctl("backup", "verify", folder)["total_bytes"] == made["fetched_bytes"]
        for path in [folder, *folder.rglob("*")]:
            assert path.stat().st_mode & 0o777 == (0o700 if path.is_dir() else 0o600), path
        eventually(lambda: not links(node))
        with restored(folder) as new:
            sample_data.check([new])
            check_more(new)
            assert eventually(lambda: drain(amqp(new), "due")) == [b"soon"]
            producer.brokers = brokers([new])
            assert producer.end(True) != 0, "a producer of the old cluster goes on"
            assert "another cluster" in back_up(new, folder, code=1)
            assert "not empty" in ctl("restore", folder, new.data, code=1)
            new.restart()
            assert Resp(new.control).call("EXISTS", "before", "after") == 2


@test
def a_kept_backup_restores():
    with tempfile.TemporaryDirectory() as root, tarfile.open(HERE / "backup_v1.tar.gz") as tar:
        tar.extractall(root)
        with restored(Path(root, "backup")) as node:
            check_more(node)


def make_kept(path):
    def impersonal(info):
        info.uid = info.gid = info.mtime = 0
        info.uname = info.gname = ""
        return info

    with alone("--node.name=kept") as (node, folder), tarfile.open(path, "w:gz") as tar:
        fill_more(node)
        back_up(node, folder)
        tar.add(folder, "backup", filter=impersonal)


def grow(node, megabytes):
    r = Resp(node.control)
    for _ in range(megabytes * 10):
        r.call("RPUSH", "list", random.randbytes(100000))


@test
def only_what_is_new_is_fetched():
    with alone() as (node, folder):
        grow(node, 3)
        first = back_up(node, folder)
        assert first["fetched_bytes"] > 3000000 and back_up(node, folder)["fetched_bytes"] == 0
        grow(node, 1)
        second = back_up(node, folder)
        assert second["fetched_bytes"] == second["total_bytes"] - first["total_bytes"]
        assert len(pieces(folder)) == second["pieces"]

        Resp(node.control).call("GOMSG", "snapshot")
        slow = spawn("-d", node.data, "backup", folder, "--rate", "0.01")
        eventually(lambda: (folder / "pieces/unfinished").stat().st_size > 0, retry=FileNotFoundError)
        assert "in use" in back_up(node, folder, code=1)
        slow.kill()
        finish(slow, -9)
        with restored(folder) as new:
            assert Resp(new.control).call("LLEN", "list") == 40
        assert links(node)
        node.restart()
        eventually(lambda: not links(node))
        back_up(node, folder, "--rate", "0")
        with restored(folder) as new:
            lists = [Resp(n.control).call("LRANGE", "list", 0, -1) for n in (node, new)]
            assert lists[0] == lists[1]


@test
def a_queue_with_holes_comes_back():
    """One message is held while megabytes behind it are settled, and their segments go."""
    with alone() as (node, folder):
        c = amqp(node)
        c.declare("holes")
        c.confirm_select()
        c.publish("holes", b"held")
        assert c.confirmed()[0] and c.get("holes")
        files = Path(node.data).glob
        seen = set()

        def publish():
            c.publish("holes", bytes(120000))
            assert c.confirmed()[0]

        def has_hole():
            publish()  # so a segment's last message is acknowledged in the next
            c.ack(c.get("holes")[0])
            there = set(files("p-*/queue/*/*.log"))
            seen.update(there)
            return seen - there

        publish()
        eventually(has_hole, 60, every=0)
        c.ack(c.get("holes")[0])
        c.publish("holes", b"ready")
        assert c.confirmed()[0]
        c.sync()
        back_up(node, folder, "--rate", "0")
        with restored(folder) as new:
            assert drain(amqp(new), "holes") == [b"held", b"ready"]


@test
def what_was_delivered_after_the_cut_is_not_new():
    with alone() as (node, folder):
        c = amqp(node)
        c.declare("work")
        c.confirm_select()
        c.publish("work", b"old")
        assert c.confirmed()[0]
        back_up(node, folder)
        assert c.get("work", no_ack=True)[1::2] == (False, b"old")
        with restored(folder) as new:
            c = amqp(new)
            c.confirm_select()
            c.publish("work", b"new")
            assert c.confirmed()[0]
            assert [c.get("work")[1::2] for _ in range(2)] == [(True, b"old"), (False, b"new")]


def producers_of_one_checksum():
    """Two files of a topic partition's producers. They end in their own CRC32C, which leaves 16 bits of
    that of the whole."""
    seen = {}
    for offset in range(1, 1 << 17):
        data = with_sum(b"GMPS\1" + struct.pack(">qiII", offset, 1, 0, 0))
        if (other := seen.setdefault(crc32c(data), data)) != data:
            return other, data
    raise AssertionError("none are alike")


@test
def producers_that_have_changed_are_fetched():
    with alone() as (node, folder):
        k = Kafka(node.ports["kafka"])
        create(k, "paid", {})
        put(k, "paid", (b"a", b"1"))
        (topic,) = Path(node.data).glob("p-*/topic/paid-0")
        for data in producers_of_one_checksum():
            (topic / "next").write_bytes(data)
            (topic / "next").rename(topic / "producers")
            back_up(node, folder)
            assert data in [piece.read_bytes() for piece in pieces(folder)]


@test
def topics_that_lost_records_come_back():
    with alone(QUICK) as (node, folder):
        k = Kafka(node.ports["kafka"])
        create(k, "compact", {**EAGER, "delete.retention.ms": "0"})
        create(k, "emptied", {})
        put(k, "emptied", (b"a", b"1"), (b"b", b"1"))
        assert sample_data.last_code(sample_data.delete_records(k, "emptied", 0, 2)) == 0
        for pair in ((b"a", b"1"), (b"b", b"1"), (b"a", b"2"), (b"b", None), (b"c", b"1")):
            put(k, "compact", pair)
            back_up(node, folder)
        left = [(2, b"a", b"2"), (4, b"c", b"1")]
        # Removing the tombstone takes two passes, each with about ten fsyncs in sequence.
        eventually(lambda: read(k, "compact") == left, 120)
        back_up(node, folder)
        with restored(folder) as new:
            k = Kafka(new.ports["kafka"])
            assert read(k, "compact") == left and put(k, "compact", (b"d", b"1")) == 5
            assert put(k, "emptied", (b"c", b"1")) == 2 and k.fetch("emptied", 0, 1)[0] == 1
            k = Kafka(new.restart().ports["kafka"])
            assert read(k, "emptied", 2) == [(2, b"c", b"1")]


@test("long")
def many_queues():
    """Prints what it took; BACKUP_QUEUES says how many: a multiple of 100."""
    count = int(os.environ.get("BACKUP_QUEUES", "10000"))
    with alone("--amqp.max_queues=1000000") as (node, folder):
        clients = [amqp(node) for _ in range(50)]  # their declarations share a sync
        for first in range(0, count, len(clients)):
            for i, c in enumerate(clients, first):
                c.method(1, 50, 10, b"\0\0" + shortstr(f"q{i}") + b"\2" + longstr(b""))
            for c in clients:
                c.expect(50, 11)
        c.confirm_select()
        for i in range(count):
            c.publish(f"q{i}", b"%d" % i)
            while i % 50 == 49 and c.confirmed()[1] <= i:
                pass

        def timed(what, step):
            began = time.monotonic()
            result = step()
            print(f"# {count} queues, {what}: {time.monotonic() - began:.3f} s", flush=True)
            return result

        r = Resp(node.control)
        handle = timed("begin", lambda: begin(r))
        r.call("GOMSG", "backup", "hold", handle)
        timed("pause", lambda: [refusal(r, step, handle) for step in ("cut", "resume")])
        r.call("GOMSG", "backup", "end", handle)
        timed("first backup", lambda: back_up(node, folder))
        assert timed("second", lambda: back_up(node, folder))["fetched_bytes"] == 0
        with Node(*SMALL) as new:
            assert timed("restore", lambda: ctl("restore", folder, new.data))["queues"] == count
            c = amqp(new.start())
            for i in range(0, count, count // 100):
                assert c.get(f"q{i}")[3] == b"%d" % i


def with_sum(manifest):
    return manifest[:-4] + struct.pack(">I", crc32c(manifest[:-4]))


@test("slow")
def damage_is_found():
    with alone() as (node, folder):
        fill_more(node)
        back_up(node, folder)
        target = Path(node.root, "target")

        def refused(path, damaged, words):
            sound = path.read_bytes()
            path.unlink()
            if damaged is not None:
                path.write_bytes(damaged(sound))
            assert words in ctl("backup", "verify", folder, code=1), path
            assert words in ctl("restore", folder, target, code=1), path
            assert not list(target.glob("*"))
            path.write_bytes(sound)

        def flip(data):
            at = random.randrange(len(data))
            return data[:at] + bytes([data[at] ^ 1 << random.randrange(8)]) + data[at + 1 :]

        manifest = folder / "manifest"
        for path in [manifest, *{p.name[0] + p.name[19]: p for p in pieces(folder)}.values()]:
            for damaged in (flip, lambda data: data[:-1], None):
                refused(path, damaged, path.name)
        # A batch's epoch is under no checksum of the log's own.
        first = next(p for p in pieces(folder) if p.name[19] == "l")
        for at in (15, 13):  # later than the next batch's, which the log refuses
            refused(first, lambda data, at=at: data[:at] + bytes([data[at] ^ 2]) + data[at + 1 :], "checksum")
        refused(manifest, lambda m: with_sum(m[:11] + b"\4" + m[12:]), "newer version")
        refused(manifest, lambda m: with_sum(m.replace(b"\4paid", b"\4../x")), "an invalid topic")

        first.write_bytes(flip(first.read_bytes()))
        manifest.write_bytes(b"")
        assert back_up(node, folder)["fetched_bytes"] >= first.stat().st_size
        owner = 4242 if os.geteuid() == 0 else os.geteuid()
        os.chown(target, owner, -1)
        ctl("restore", folder, target)
        assert {path.stat().st_uid for path in target.rglob("*")} == {owner}
        assert "neither empty nor a backup" in back_up(node, target, code=1)
        assert "create or mount it" in back_up(node, f"{target}/disk/gomsg", code=1)

        # As a restore leaves it that is killed before its last step.
        with Node(*SMALL) as new:
            (target / "raft").rename(target / "raft.unfinished")
            shutil.copytree(target, new.data)
            with contextlib.suppress(StartError):
                new.start()
            assert not new.alive() and "raft/) is missing" in new.log()


@test
def damage_on_the_node_is_not_taken_for_a_backup():
    expect_errors(*CORRUPTION_ERRORS)
    with alone() as (node, folder):
        back_up(node, folder)
        grow(node, 1)
        segment = min(Path(node.data).glob("p-*/main/*.log"))
        r = Resp(node.control)
        handle = begin(r)
        while any(refusal(r, step, handle) for step in ("hold", "cut", "resume", "finish")):
            handle = begin(r)
        assert {r.call("GOMSG", "backup", "check", handle, file) for file in range(20)} == {b"\0"}
        ctl("-d", node.data, "check", "data")
        with segment.open("r+b") as f:
            f.seek(50000)
            f.write(b"not what was written")
        said = back_up(node, folder, code=1)
        assert "a batch is corrupt" in said and "node 1 confirms the corruption" in said, said
        assert any("fails its checksum" in f["finding"] for f in json.loads(r.call("GOMSG", "doctor")))
        assert ctl("backup", "verify", folder)["total_bytes"] == 0


@test
def a_damaged_snapshot_and_checkpoint_are_written_again():
    expect_errors("a backup found a corrupt snapshot or checkpoint")
    with alone() as (node, folder):
        files = Path(node.data).glob
        r, c = Resp(node.control), amqp(node)
        r.call("SET", "k", "v")
        r.call("GOMSG", "snapshot")
        c.declare("work")
        c.confirm_select()
        for i in range(45):
            c.publish("work", b"%d" % i + bytes(100000))
            assert c.confirmed()[0]
        snapshot = max(files("p-*/kv/snapshot-*"), key=lambda path: path.stat().st_size)
        for path in (snapshot, *eventually(lambda: list(files("p-*/queue/*/checkpoint")))):
            with path.open("r+b") as f:
                f.seek(-9, os.SEEK_END)
                f.write(b"not so")
        back_up(node, folder, "--rate", "0")
        with restored(folder) as new:
            assert Resp(new.control).call("GET", "k") == b"v"
            assert [body.rstrip(b"\0") for body in drain(amqp(new), "work")] == [b"%d" % i for i in range(45)]


def refusal(r, *words):
    try:
        r.call("GOMSG", "backup", *words)
    except RespError as e:
        return str(e)
    return ""


@test
def it_is_for_administrators():
    with tempfile.NamedTemporaryFile("r") as audit, alone("--audit.file=" + audit.name) as both:
        node, folder = both
        ctl("-d", node.data, "user", "add", "watcher", USER, "monitoring")
        ctl("-d", node.data, "acl", "add", "watcher", "run", "verb:*")
        there = ["-s", f"127.0.0.1:{node.ports['resp']}", "backup", folder]
        for who in ([], ["-u", "watcher"]):
            assert "administrator" in ctl(*who, *there, code=1)
        assert not pieces(folder) and not links(node)
        ctl("-u", USER, *there)

        def told():
            lines = Path(audit.name).read_text().splitlines()
            return [line for line in lines if '"backup"' in line and "begin" in line]

        eventually(lambda: len(told()) == 3)
        assert f'"{USER}"' in told()[2] and '"watcher"' in told()[1]
        for words in (["--rate"], ["--rate", "fast"], ["--rate", "-1"], ["other"]):
            back_up(node, folder, *words, code=2)


@test
def a_refused_login_is_not_tried_again():
    with alone() as (node, folder):
        grow(node, 1)
        slow = spawn("-u", USER, "-s", f"127.0.0.1:{node.ports['resp']}", "backup", folder, "--rate", 0.01)
        eventually((folder / "pieces/unfinished").exists)
        ctl("-d", node.data, "user", "password", USER, "another password")
        Resp(node.control).call("CLIENT", "KILL", "USER", USER)
        said = finish(slow, code=1)
        assert "invalid username-password pair" in said and "trying again" not in said, said


def begin(r):
    return struct.unpack(">Q", r.call("GOMSG", "backup", "begin", "plain")[:8])[0]


@test
def writes_wait_for_a_cut_and_not_for_one_that_is_left():
    with alone() as (node, _):
        r, client = Resp(node.control), Resp(node.ports["resp"])

        def waits():
            handle = begin(r)
            if refusal(r, "hold", handle):
                return False
            client.send(client.encode("INCR", "n"))
            early = select.select([client.sock], [], [], 0.1)[0]
            held = not refusal(r, "cut", handle) and not refusal(r, "resume", handle)
            client.reply()
            if held and early:
                raise SystemError("a write has passed the cut")
            return held

        eventually(waits)
        handle = eventually(lambda: (h := begin(r)) and not refusal(r, "hold", h) and h)
        assert client.call("INCR", "n") > 1
        assert not refusal(r, "cut", handle) and "too long" in refusal(r, "resume", handle)
        assert "aborted this backup" in refusal(r, "finish", handle)
        assert "out of order" in refusal(r, "read", begin(r), 0, 0, 1)
        for words in (["read"], ["read", 1, "../node.id", 0, 1], ["hold", -1], ["other", 1]):
            assert "no such step" in refusal(r, *words)


def relay_until_the_cut(client, port, cuts):
    """The line breaks a while after the node was told to hold."""
    with client, socket.create_connection(("127.0.0.1", port)) as server:
        while data := (ready := select.select([client, server], [], [])[0][0]).recv(65536):
            if ready is client and b"\r\ncut\r\n" in data:
                cuts.append(data)
                time.sleep(0.25)
                return
            (server if ready is client else client).sendall(data)


@test("long")
def cuts_that_fail_do_not_hold_the_node_again_and_again():
    with alone() as (node, folder), socket.create_server(("127.0.0.1", 0)) as relay:
        at = ["-u", USER, "-s", f"127.0.0.1:{relay.getsockname()[1]}", "--timeout", 2]
        process, cuts = spawn(*at, "backup", folder), []
        while process.poll() is None:
            if select.select([relay], [], [], 0.05)[0]:
                relay_until_the_cut(relay.accept()[0], node.ports["resp"], cuts)
                for link in links(node):  # else the next hold is refused until this one has ended
                    refusal(Resp(node.control), "end", int(link.name.removeprefix("backup-"), 16))
        finish(process, 1)
        assert 1 <= len(cuts) <= 2, len(cuts)


@test("long")
def a_backup_that_is_left_ends_by_itself():
    with alone() as (node, _):
        begin(Resp(node.control))
        assert links(node)
        eventually(lambda: not links(node), 90, every=0.5)


@test("slow", "long-form")
def a_node_under_load():
    with alone() as (node, folder):
        marks = []
        with Load([node]) as load:
            for i in range(20 if LONG else 2):
                marks.append(load.mark())
                if i % 2:
                    Resp(node.control).call("GOMSG", "snapshot")
                back_up(node, folder, "--rate", "0")
                shutil.copytree(folder, f"{folder}-{i}", copy_function=os.link)
        for i, mark in enumerate(marks):
            with restored(f"{folder}-{i}") as new:
                load.check([new], mark)


def cluster_of(count):
    config = {"cluster.total_partitions": 8, "node.threads": 1, "log.segment_bytes": "1MiB"}
    config["kv.ack"] = "quorum"  # else the failover may take a write from between two that stay
    return fault_cluster(count, loopback=True, config=config)


def check_in_cluster(folder, load, mark, count):
    with cluster_of(count) as new:
        ctl("restore", folder, new.nodes[1].data)
        new.start().wait_formed()
        nodes = list(new.nodes.values())
        rows = nodes[0].ctl("cluster", "nodes")
        assert len(rows) == count and min(row["node"] for row in rows) == 5, rows

        def spread():
            rows = nodes[0].ctl("cluster", "nodes")
            whole = all(row["replicas"] == 8 for row in rows)
            return whole and (not LONG or all(row["leads"] for row in rows))

        eventually(spread, 60, retry=UNREACHABLE)
        new.wait_healthy(60)
        load.check(nodes, mark)


def back_up_and_kill(nodes, folder, anywhere):
    """The node that gomsgctl asks dies while pieces are fetched, or `anywhere` after its first answer.
    Returns that node, and whether the backup has noticed."""
    victim = random.choice(nodes[1:])
    eventually(lambda: not any(links(n) for n in nodes))
    Redis(nodes).call("SET", "{06S}ballast", random.randbytes(2000000))  # fetched first: slot 0
    at = ["-u", USER, "-s", f"{victim.host}:{victim.ports['resp']}"]
    slow = spawn(*at, "backup", folder, "--rate", 10)
    unfinished = folder / "pieces/unfinished"
    try:
        eventually(
            lambda: slow.poll() is not None or (links(nodes[0]) if anywhere else unfinished.exists()),
            every=0.001,
        )
        time.sleep(random.random() * 0.01 if anywhere else 0)
        victim.kill()
        said = slow.communicate(timeout=120 * PATIENCE)[1]
    finally:
        slow.kill()
    assert slow.returncode == 0, said
    return victim, "new backup point" in said


@test("slow", "long-form", "faults")
def a_cluster_under_load_loses_a_node():
    with cluster_of(4) as old:
        old.start().wait_formed()
        nodes, folder = list(old.nodes.values()), Path(old.root, "backup")
        said = back_up(nodes[0], folder, code=1)
        assert said.count("it needs -u NAME") == 1, said
        marks, noticed = [], 0
        with Load(nodes, pause=0.03 if LONG else 0.004) as load:
            while True:
                marks.append(load.mark())
                victim, now = back_up_and_kill(nodes, folder, LONG and len(marks) % 2 == 0)
                shutil.copytree(folder, f"{folder}-{len(marks)}", copy_function=os.link)
                noticed += now
                if noticed and len(marks) >= (4 if LONG else 1):
                    break
                assert len(marks) < 20, "no backup notices that its node has died"
                victim.start().wait_ready()
                old.wait_healthy()
                eventually(lambda victim=victim: leads(victim), 60, retry=UNREACHABLE)
        for node in nodes:
            node.kill()
        for i, mark in enumerate(marks, 1):
            check_in_cluster(f"{folder}-{i}", load, mark, 3)


@test("long")
def all_nodes_are_reached_with_tls():
    with Authority() as ca, secure_cluster(ca) as cluster:
        cluster.form()
        first = cluster.members[0]
        healthy_member(first)
        ctl("-d", first.data, "user", "add", USER, USER, "administrator")
        at = ["-s", f"127.0.0.1:{first.ports['resp_tls']}", "--tls", "--cacert", ca.file("ca.crt")]
        ctl(*at, "-u", USER, "backup", ca.file("backup"))
        assert ctl("backup", "verify", ca.file("backup"))["users"] >= 2


def leads(node):
    return any(row["leads"] for row in node.ctl("cluster", "nodes") if row["name"] == node.name)


if __name__ == "__main__":
    if "--make-kept" in sys.argv:
        make_kept(sys.argv[-1])
        sys.exit(0)
    run_tests()
