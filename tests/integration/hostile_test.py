"""Bad input and bad peers: one clear protocol error, at most that connection closed, nobody else disturbed."""
import os
import random
import resource
import signal
import site
import socket
import struct
import time

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
import kafka_share
import kafka_txn
from kafka_flexible import heartbeat
from runner import KEEPS_FREED_MEMORY, report_skip, run_tests, skip_if_sanitized, test
from node import Node, SHORT, eventually
from wire import Amqp, AmqpClosed, Kafka, Resp, RespError, Stream, batch, longstr, shortstr


def still_serves(node):
    assert node.alive(), "the node died"
    assert Resp(node.ports["resp"]).call("PING") == b"PONG"
    Kafka(node.ports["kafka"]).close()
    Amqp(node.ports["amqp"]).close()


def answer_to(port, data, half_close=False):
    """What comes back until the server closes."""
    s = Stream(port, timeout=5)
    s.send(data)
    if half_close:
        s.sock.shutdown(socket.SHUT_WR)
    s.at_end()
    return s.buffer


@test
def resp_lengths_that_lie():
    with Node() as node:
        node.start()
        port = node.ports["resp"]
        for data, text in ((b"*1\r\n$-5\r\n", b"-ERR Protocol error: invalid bulk length"),
                           (b"*1\r\n$99999999999999999999\r\n", b"-ERR Protocol error: invalid bulk length"),
                           (b"*1\r\n$9223372036854775807\r\n", b"-ERR Protocol error: invalid bulk length"),
                           (b"*99999999999\r\n", b"-ERR Protocol error: invalid multibulk length"),
                           (b"*2147483648\r\n", b"-ERR Protocol error: invalid multibulk length"),
                           (b"*1\r\n:5\r\n", b"-ERR Protocol error: expected '$', got ':'"),
                           (b'set "unbalanced\r\n', b"-ERR Protocol error: unbalanced quotes in request"),
                           (b"x" * 70000, b"-ERR Protocol error: too big inline request"),
                           (b"*1\r\n$" + b"1" * 70000, b"-ERR Protocol error: too big bulk count string")):
            got = answer_to(port, data)
            assert got.startswith(text), (data[:40], got[:100])
        c = Resp(port)
        c.send(b"*-1\r\n*0\r\n\r\n*1\r\n$4\r\nPING\r\n")
        assert c.reply() == b"PONG", "empty commands are passed over"
        still_serves(node)


@test
def kafka_lengths_that_lie():
    with Node() as node:
        node.start()
        port = node.ports["kafka"]
        for data in (struct.pack(">i", -1), struct.pack(">i", 0x7FFFFFFF), struct.pack(">i", 2) + b"xx",
                     struct.pack(">ihhih", 20, 3, 1, 1, 20000) + b"x" * 10,  # client id longer than the request
                     struct.pack(">ihhih", 14, 3, 1, 1, -1) + struct.pack(">i", 0x7FFFFFFF),  # an array of two billion
                     struct.pack(">ihhih", 10, 999, 0, 1, -1),  # no such API
                     struct.pack(">ihhih", 14, 0, 3, 1, -1) + b"\xff" * 4):
            got = answer_to(port, data, half_close=True)
            assert len(got) < 1000, got
        # a batch whose CRC is wrong, that claims more records than it has, that is cut short
        k = Kafka(port)
        assert k.create_topic("t", 1) == 0
        good = batch([b"x" * 100])
        flipped = good[:-1] + bytes([good[-1] ^ 1])
        assert k.produce("t", 0, flipped)[0] == 2, "CORRUPT_MESSAGE"
        assert k.produce("t", 0, good[:-10])[0] in (2, 87)
        assert k.produce("t", 0, good[:40])[0] in (2, 87)
        assert k.produce("t", 0, good[:16] + b"\x01" + good[17:])[0] in (43, 2, 87)
        assert k.produce("t", 5, good)[0] == 3, "UNKNOWN_TOPIC_OR_PARTITION"
        assert k.produce("t", 0, good) == (0, 0)
        assert k.fetch("t", 0, 99)[0] == 1, "OFFSET_OUT_OF_RANGE"
        still_serves(node)


@test
def a_kafka_request_that_is_too_long_is_told_with_its_option():
    with Node("--kafka.max_request_bytes=1MiB") as node:
        node.start()
        assert answer_to(node.ports["kafka"], struct.pack(">ihhih", 1048577, 0, 3, 1, -1)) == b""
        eventually(lambda: "size=1048577 limit=1048576 option=kafka.max_request_bytes" in node.log())
        still_serves(node)


@test
def amqp_frames_that_lie():
    with Node() as node:
        node.start()
        port = node.ports["amqp"]
        header = b"AMQP\0\0\x09\x01"
        got = answer_to(port, b"AMQP\x01\x01\x00\x0a")
        assert got == header, got
        got = answer_to(port, b"AMQP\0\0\x08\x00")
        assert got == header, got
        # frames before and after the handshake
        for data in (header + struct.pack(">BHI", 1, 0, 0xFFFFFFFF), header + struct.pack(">BHI", 9, 0, 4) + b"abcd\xce",
                     header + struct.pack(">BHI", 1, 0, 4) + b"\0\x0a\0\x0bX"):
            answer_to(port, data, half_close=True)

        def closes(send, codes):
            c = Amqp(port)
            c.send(send(c))
            try:
                while True:
                    c.step()
            except AmqpClosed as e:
                assert e.code in codes, e
            except (EOFError, ConnectionResetError):
                assert None in codes, "closed without a word"

        closes(lambda c: c.frame(1, 1, struct.pack(">HH", 60, 999)), (540, 503, 501))
        closes(lambda c: c.frame(1, 1, struct.pack(">HH", 50, 10) + b"\0\0\xffshort"), (501, 502))
        closes(lambda c: struct.pack(">BHI", 1, 1, 4) + b"\0\x14\0\x0aX", (501,))
        closes(lambda c: struct.pack(">BHI", 1, 1, 1 << 30), (501,))
        closes(lambda c: c.frame(1, 7, struct.pack(">HH", 60, 40) + b"\0\0\0\0\0"), (504,))
        closes(lambda c: c.frame(2, 1, struct.pack(">HHQH", 60, 0, 5, 0)), (505,))
        closes(lambda c: c.frame(3, 1, b"body"), (505,))
        closes(lambda c: c.frame(1, 1, struct.pack(">HH", 60, 40) + b"\0\0\0\0\0") + c.frame(2, 1, struct.pack(">HHQH", 60, 0, 1 << 62, 0)), (501, 311, 406))
        # a table that nests without end
        nest = b""
        for _ in range(2000):
            nest = shortstr("k") + b"F" + longstr(nest)
        closes(lambda c: c.frame(1, 1, struct.pack(">HH", 50, 10) + b"\0\0" + shortstr("q") + b"\0" + longstr(nest))[:100000], (501, 502, None))
        still_serves(node)


@test
def random_bytes_do_no_harm():
    with Node() as node:
        node.start()
        rng = random.Random(7)
        for _ in range(20 if SHORT else 100):
            for p in ("resp", "kafka", "amqp", "http"):
                s = Stream(node.ports[p], timeout=5)
                try:
                    s.send(bytes(rng.randrange(256) for _ in range(rng.randrange(1, 400))))
                except OSError:
                    pass
                s.close()
        still_serves(node)


@test
def the_wrong_protocol_is_answered_by_what_it_is():
    with Node() as node:
        node.start()
        http, amqp = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", b"AMQP\0\0\x09\x01"
        tls = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + b"\0" * 60
        redis = b"*1\r\n$4\r\nPING\r\n"
        kafka = struct.pack(">ihhih", 14, 18, 3, 7, 4) + b"test"
        for name, port in (("RESP", "resp"), ("Kafka", "kafka"), ("AMQP 0-9-1", "amqp"), ("HTTP", "http")):
            for data, words in ((redis, "not RESP; see resp.listen"), (kafka, None), (amqp, None), (http, "not HTTP; see http.listen"),
                                (tls, "without TLS")):
                if data == {"resp": redis, "kafka": kafka, "amqp": amqp, "http": http}[port]:
                    continue
                got = answer_to(node.ports[port], data)
                if words is None:  # these clients say the right words when the connection ends at once
                    assert got == b"", got
                else:
                    assert ("this port speaks %s" % name).encode() in got and words.encode() in got, got
        still_serves(node)


@test
def http_requests_and_silent_connections_come_all_at_once():
    with Node(prefix=["prlimit", "--nofile=512"]) as node:  # 64 HTTP connections
        node.start()
        probe, held = b"GET /healthz HTTP/1.0\r\n\r\n", []
        for _ in range(3):
            node.signal(signal.SIGSTOP)
            try:
                for i in range(120):
                    held.append(Stream(node.ports["http"]))
                    if i < 32:
                        held[-1].send(b"GET /healthz HTTP/1.1\r\nHost: h\r\n\r\n")
            finally:
                node.signal(signal.SIGCONT)
            assert b" 200 " in answer_to(node.ports["http"], probe)
        for s in held:
            s.close()
        still_serves(node)


@test
def memory_does_not_follow_a_promise():
    """Lengths announce gigabytes; nothing above 64 KiB may be allocated before the bytes come."""
    with Node() as node:
        node.start()
        still_serves(node)
        before, held = node.rss(), []
        for _ in range(100):
            s = Stream(node.ports["resp"])
            s.send(b"*2\r\n$3\r\nSET\r\n$500000000\r\nabc")
            held.append(s)
            s = Stream(node.ports["kafka"])
            s.send(struct.pack(">i", 100 << 20) + b"abc")
            held.append(s)
            s = Amqp(node.ports["amqp"])
            s.send(s.frame(1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr("") + shortstr("q") + b"\0") + s.frame(2, 1, struct.pack(">HHQH", 60, 0, 100 << 20, 0)))
            held.append(s)
        time.sleep(0.5)
        grown = node.rss() - before
        print("300 promises of 200 GiB: %.1f MiB" % (grown / 2**20))
        assert grown < (300 if SHORT else 40) << 20, grown
        for s in held:
            s.close()
        still_serves(node)


@test
def a_client_that_never_reads_costs_a_bound():
    with Node("--resp.output_max_bytes=16MiB") as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.call("SET", "big", b"x" * 1000000)
        before = node.rss()
        s = Stream(node.ports["resp"], timeout=1)
        s.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        one = c.encode("GET", "big")
        try:
            for _ in range(3000):
                s.send(one * 10)
        except OSError:
            pass
        assert c.call("PING") == b"PONG"
        grown = node.rss() - before
        print("never reads: %.1f MiB" % (grown / 2**20))
        assert grown < (400 if SHORT else 120) << 20, grown
        s.close()
        still_serves(node)


@test
def a_subscriber_that_never_reads_is_let_go():
    with Node("--resp.output_max_bytes=4MiB") as node:
        node.start()
        sub = Resp(node.ports["resp"])
        sub.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        sub.call("SUBSCRIBE", "news")
        c = Resp(node.ports["resp"])

        def gone():
            c.pipeline([("PUBLISH", "news", b"x" * 100000)] * 20)
            return c.call("PUBLISH", "news", "?") == 0

        eventually(gone)
        assert "client closed: it does not read" in node.log()
        long = b"x" * 10_000_000
        for i in range(3):
            c.call("SET", "long%d" % i, long)
        assert c.call("MGET", "long0", "long1", "long2") == [long] * 3, "who reads gets more than may wait for who does not"
        still_serves(node)


@test
def bodies_wait_for_who_does_not_read_them():
    with Node("--amqp.message_max_bytes=1MiB", "--amqp.frame_max_bytes=2MiB") as node:
        node.start()
        c, other = Amqp(node.ports["amqp"]), Amqp(node.ports["amqp"])
        c.declare("q")
        for i in range(60):
            c.publish("q", bytes([i]) * 1_000_000)
        eventually(lambda: other.declare("q", passive=True)[1] == 60)
        for _ in range(60):
            c.method(1, 60, 70, b"\0\0" + shortstr("q") + b"\1")
        eventually(lambda: other.declare("q", passive=True)[1] < 50)
        time.sleep(0.2)
        left = other.declare("q", passive=True)[1]
        assert left > 10, "%d of 60 were not fetched for a client that reads none" % left
        for i in range(60):
            assert c.expect(60, 71) and c.content() == bytes([i]) * 1_000_000
        still_serves(node)


@test("slow")
def memory_runs_out_and_comes_back():
    """Each protocol refuses what there is no memory for; nobody else notices, and nothing is left of it."""
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node("--node.memory_limit=128MiB") as node:
        node.start()
        c = Resp(node.ports["resp"])
        kept, refused = 0, b""
        while not refused:
            try:
                c.call("SET", "v%d" % kept, b"y" * 8_000_000)
                kept += 1
            except RespError as e:
                refused = str(e).encode()
        assert refused.startswith(b"OOM ") and 8 < kept < 16, (refused, kept)
        assert len(c.call("GET", "v0")) == 8_000_000, "there is room for who reads"
        half = [Stream(node.ports["resp"]), Stream(node.ports["kafka"]), Amqp(node.ports["amqp"])]
        try:
            half[0].send(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$400000000\r\n" + b"x" * 50_000_000)
            half[0].at_end()
            assert half[0].buffer.startswith(b"-OOM "), half[0].buffer
            half[1].send(struct.pack(">ihhih", 100_000_000, 0, 7, 1, -1) + b"\0" * 50_000_000)
        except OSError:
            pass  # closed in the middle of it
        assert half[1].at_end()
        a = half[2]
        a.send(a.frame(1, 1, struct.pack(">HHH", 60, 40, 0) + shortstr("") + shortstr("q") + b"\0") + a.frame(2, 1, struct.pack(">HHQH", 60, 0, 100_000_000, 0)))
        try:
            for _ in range(400):
                a.send(a.frame(3, 1, b"b" * 131000))
            a.step()
            raise AssertionError("50 MB were kept")
        except AmqpClosed as e:
            assert e.code == 506, e
        except OSError:
            pass
        assert c.call("DEL", *["v%d" % i for i in range(kept)]) == kept
        assert not refuses(c, "SET", "a", b"y" * 8_000_000)
        still_serves(node)


@test
def new_groups_and_transactional_ids_wait_for_memory():
    """They stay for days, and applications make them up. Those that exist go on."""
    not_available = 15
    with Node("--kafka.group_initial_rebalance_delay=0") as node:
        node.start()
        k, control = Kafka(node.ports["kafka"]), Resp(node.control)
        assert k.create_topic("t", 1) == 0
        p = kafka_txn.Producer(kafka_txn.Brokers([node.ports["kafka"]]), "old", renews=True)

        def commit(group):
            k.request(8, 2, kafka_txn.encode("sisq[s[iqs]]", (group, -1, "", -1, [("t", [(0, 1, "")])]), False))
            return struct.unpack(">h", k.response()[-2:])[0]

        def commit_in_transaction(group):
            values = (p.name, group, p.id, p.epoch, -1, "", None, [("t", [(0, 1, -1, "")])])
            return kafka_txn.ask(k, 28, 5, "ssqhiss[s[iqis]]", values, "i[s[ih]]")[1][0][1][0][1]

        def join(group):
            k.request(11, 2, kafka_txn.encode("siiss[sB]", (group, 60000, 0, "", "other", [("p", b"")]), False))
            return struct.unpack(">h", k.response()[4:6])[0]

        def codes(name):
            return {"commit": commit(name + "-c"),
                    "join": join(name + "-j"),
                    "commit in a transaction": commit_in_transaction(name + "-t"),
                    "heartbeat": heartbeat(k, name + "-h", "m", 0, ["t"])[0],
                    "share": kafka_share.beat(k, name + "-s", "m", 0, ["t"])[0],
                    "init": kafka_txn.ask(k, 22, 4, "siqh", (name + "-i", 60000, -1, -1), "ihqh")[1]}

        assert p.init() == 0
        eventually(lambda: set(codes("old").values()) == {0})
        control.call("GOMSG", "config", "set", "node.memory_limit", "1MiB")
        refused = codes("new")
        assert set(refused.values()) == {not_available}, refused
        eventually(lambda: set(codes("old").values()) == {0})
        control.call("GOMSG", "config", "set", "node.memory_limit", "0")
        eventually(lambda: set(codes("new").values()) == {0})


@test
def scripts_watches_subscriptions_and_declarations_wait_for_memory():
    """What exists can be declared again, so that consumers come back."""
    with Node() as node:
        node.start()
        c, control = Resp(node.ports["resp"]), Resp(node.control)

        def declared(queue="old", exchange="old", key="old"):
            a = Amqp(node.ports["amqp"])
            try:
                a.declare(queue)
                a.method(1, 40, 10, b"\0\0" + shortstr(exchange) + shortstr("topic") + b"\0" + longstr(b""))
                a.expect(40, 11)
                a.method(1, 50, 20, b"\0\0" + shortstr("old") * 2 + shortstr(key) + b"\0" + longstr(b""))
                a.expect(50, 21)
            except AmqpClosed as closed:
                assert closed.code == 506, closed
                return str(closed).split()[-1]
            return "all"

        def refused():
            new = [("SCRIPT", "LOAD", "return 2"), ("WATCH", "a", "b"), ("SUBSCRIBE", "a"), ("PSUBSCRIBE", "a"),
                   ("SSUBSCRIBE", "a")]
            return [refuses(Resp(node.ports["resp"]), *command) for command in new]

        assert declared() == "all"
        sha = c.call("SCRIPT", "LOAD", "return 1")
        control.call("GOMSG", "config", "set", "node.memory_limit", "1MiB")
        assert refused() == [True] * 5
        assert [declared(queue="new"), declared(exchange="new"), declared(key="new")] == ["queue", "exchange", "binding"]
        assert declared() == "all" and c.call("SCRIPT", "LOAD", "return 1") == sha
        assert Resp(node.control).call("SUBSCRIBE", "a")[0] == b"subscribe"
        assert c.call("WATCH", "a") == b"OK" and refuses(c, "WATCH", "b")
        control.call("GOMSG", "config", "set", "node.memory_limit", "0")
        assert not refuses(c, "SET", "other", 1)
        assert c.pipeline([("MULTI",), ("SET", "b", 1), ("EXEC",)])[-1] is None, "b was not watched"
        assert c.pipeline([("WATCH", "a", "b"), ("MULTI",), ("SET", "b", 1), ("EXEC",)])[-1] == [b"OK"]
        assert refused() == [False] * 5 and declared("new", "new", "new") == "all"


@test
def names_bring_no_controls_into_the_diagnostics():
    with Node("--diag.level=debug") as node:
        node.start()
        try:
            Amqp(node.ports["amqp"]).declare("a\x1b[1m\x9b1m\x80\x9f\xa0\u00db\u2013z", passive=True)
        except AmqpClosed:
            pass
        with open(node.log_path, "rb") as f:
            assert "a?[1m??1m????\xa0\u00db\u2013z".encode() in f.read()


@test
def tracked_keys_take_a_part_of_the_memory():
    with Node("--node.memory_limit=16MiB") as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.call("HELLO", 3)
        c.call("CLIENT", "TRACKING", "ON")
        keys, told = {b"%020000d" % i for i in range(100)}, set()
        for key in keys:
            c.send(c.encode("EXISTS", key))
            while (push := c.reply()) != 0:
                told.update(push[1])
        kept = int(Resp(node.ports["resp"]).call("INFO", "stats").split(b"tracking_total_keys:")[1].split()[0])
        assert 40 < kept <= 52, kept
        while len(told) < len(keys) - kept:
            told.update(c.reply()[1])
        assert told < keys


def refuses(c, *command):
    try:
        c.call(*command)
        return False
    except RespError:
        return True


@test
def consumers_that_never_read_do_not_stop_the_others():
    with Node() as node:
        node.start()
        slow, fast = Amqp(node.ports["amqp"]), Amqp(node.ports["amqp"])
        slow.declare("slow")
        fast.declare("fast")
        slow.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        slow.consume("slow", no_ack=True)
        fast.consume("fast", no_ack=True)
        p = Amqp(node.ports["amqp"])
        body = b"x" * 10000
        for i in range(1000):
            p.send(p.publish_bytes("slow", body) + p.publish_bytes("fast", b"%d" % i))
        for i in range(1000):
            assert fast.delivery()[2] == b"%d" % i
        still_serves(node)


@test
def peers_that_vanish():
    """Connections cut in the middle of anything: blocked pops, subscriptions, long polls, half a publish, transactions."""
    with Node() as node:
        node.start()
        k = Kafka(node.ports["kafka"])
        assert k.create_topic("t", 1) == 0
        Amqp(node.ports["amqp"]).declare("q")
        rng = random.Random(3)
        for i in range(30 if SHORT else 150):
            s = [Resp(node.ports["resp"]) for _ in range(3)]
            s[0].send(s[0].encode("BLPOP", "a", "b", 0))
            s[1].send(s[1].encode("SUBSCRIBE", "x", "y"))
            s[2].send(s[2].encode("WATCH", "a") + s[2].encode("MULTI") + s[2].encode("SET", "a", i))
            f = Kafka(node.ports["kafka"])
            f.request(1, 4, struct.pack(">iiiibi", -1, 5000, 1, 1 << 20, 0, 1) + f.string("t") + struct.pack(">iiqi", 1, 0, 0, 1 << 20))
            a = Amqp(node.ports["amqp"])
            a.consume("q")
            whole = a.publish_bytes("q", b"half")
            a.send(whole[:rng.randrange(len(whole))])
            for c in s + [f, a]:
                if rng.random() < 0.5:
                    c.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # a reset
                c.close()
        r = Resp(node.ports["resp"])
        eventually(lambda: node.metric("gomsg_connections") <= 2)  # until then an element may go to one that left, as in Redis
        assert r.call("RPUSH", "a", "1") == 1, "nobody who is gone takes it"
        eventually(lambda: r.call("LLEN", "a") == 1)
        assert r.call("PUBLISH", "x", "m") == 0
        still_serves(node)


@test
def file_descriptors_run_out_and_come_back():
    def limit():
        resource.setrlimit(resource.RLIMIT_NOFILE, (150, 150))

    import subprocess
    real = subprocess.Popen

    def limited(*args, **kwargs):
        return real(*args, preexec_fn=limit, **kwargs)

    with Node() as node:
        subprocess.Popen = limited
        try:
            node.start()
        finally:
            subprocess.Popen = real
        first = Resp(node.ports["resp"])
        held = []
        turns = node.metric("gomsg_worker_turns_total")
        for _ in range(300):
            held.append(Stream(node.ports["resp"], timeout=5))
        assert held[-1].at_end() and held[-1].buffer == b"-ERR max number of clients reached\r\n", held[-1].buffer
        for p in ("kafka", "amqp"):
            assert Stream(node.ports[p], timeout=5).at_end(), "refused, not left hanging"
        assert first.call("PING") == b"PONG", "those who are in are served"
        assert b"no file descriptors" in Resp(node.control).call("GOMSG", "why")
        time.sleep(1)
        assert first.call("SET", "k", "v") == b"OK"
        for s in held:
            s.close()
        eventually(lambda: Stream(node.ports["resp"], timeout=0.1).at_end() is False)
        turns = node.metric("gomsg_worker_turns_total") - turns
        assert turns < 20000, "accepting spins: %d turns of the loop, where a failed accept waits 100 ms" % turns
        still_serves(node)


@test("slow")
def ten_thousand_idle_connections():
    count = 1000 if SHORT else 10000
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 65536), hard))
    count = min(count, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 200)
    with Node("--resp.max_connections=20000") as node:
        node.start()
        before, held = node.rss(), []
        for _ in range(count):
            held.append(socket.create_connection(("127.0.0.1", node.ports["resp"])))
        eventually(lambda: node.metric("gomsg_connections") >= count)
        per = (node.rss() - before) / count
        print("%d idle connections: %.0f bytes each" % (count, per))
        if not SHORT:
            assert per < 2048, per
        else:
            report_skip("memory per connection", "sanitized build: memory use is not representative")
        turns = node.metric("gomsg_worker_turns_total")
        time.sleep(1)
        turns = node.metric("gomsg_worker_turns_total") - turns
        assert turns < 5000, "%d turns of the loop with nothing to do" % turns
        still_serves(node)
        for s in held:
            s.close()


if __name__ == "__main__":
    run_tests()
