"""Memory is short (node.memory_limit): publishers hear of it, and long replies are refused before they are built."""
import re
import site
import socket
import struct
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, eventually
from runner import KEEPS_FREED_MEMORY, run_tests, skip_if_sanitized, test
from wire import Amqp, Resp, RespError, longstr, shortstr

LIMIT, VALUE, TIMES = 128 << 20, 20_000_000, 12


def fill(c):
    """Sets values until one is refused. They are short: what is long is refused earlier."""
    for i in range(10000):
        try:
            c.call("SET", "v%d" % i, b"y" * 50_000)
        except RespError as e:
            assert str(e).startswith("OOM "), e
            return
    raise AssertionError("500 MB were taken")


@test("slow")
def publishers_are_told_when_memory_is_short_and_when_it_is_over():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    asks = shortstr("capabilities") + b"F" + longstr(shortstr("connection.blocked") + b"t\x01")
    with Node("--node.memory_limit=%d" % LIMIT, "--node.engine_reserve=0") as node:
        node.start()
        c = Resp(node.ports["resp"])
        told, on_disk = (Amqp(node.ports["amqp"], properties=asks) for _ in range(2))
        silent = Amqp(node.ports["amqp"])
        on_disk.declare("kept")
        on_disk.publish("kept", b"m")
        for a in (told, silent):
            a.declare("q", durable=False)
            a.publish("q", b"m")
        fill(c)
        assert told.expect(10, 60) == shortstr("low on memory")
        c.call("FLUSHALL")
        assert told.expect(10, 61) == b""
        for a, queue in ((silent, "q"), (on_disk, "kept")):
            a.method(1, 50, 10, struct.pack(">H", 0) + shortstr(queue) + b"\x01" + longstr(b""))
            assert a.step()[:2] == (50, 11), "who does not ask, or fills the disk alone, is told nothing"


def answers(port, request):
    """All that is answered to inline commands, which is read only when it has been built."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as s:
        s.sendall(request + b"ECHO the-end\r\n")
        time.sleep(0.3)
        data = bytearray()
        while not data.endswith(b"the-end\r\n"):
            data += s.recv(1 << 20)
        return data


def memory(node, name):
    with open("/proc/%d/status" % node.pid) as f:
        return int(re.search(r"^%s:\s+(\d+) kB" % name, f.read(), re.M).group(1)) << 10


def transaction(command, last=b"PING"):
    return b"MULTI\r\n" + (command + b"\r\n") * TIMES + last + b"\r\nEXEC\r\n"


@test("slow")
def long_replies_are_refused_before_they_are_built():
    """Each would take the node far beyond its limit."""
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    many = b"EVAL \"local t = {} for i = 1, %d do t[i] = redis.call('%s', 'k') end return t\" 1 k\r\n"
    requests = {
        "reads": transaction(b"GET k"),
        "reads that wait for other workers": transaction(b"GET k", b"CLIENT LIST"),
        "writes that answer the value": transaction(b"GETEX k PERSIST"),
        "fields": transaction(b"HGETEX h PERSIST FIELDS 1 f"),
        "a list that is turned": transaction(b"LMOVE l l LEFT RIGHT"),
        "scripts": transaction(b"EVAL \"return redis.call('GET', 'k')\" 1 k"),
        "a script": many % (TIMES, b"GET"),
    }
    with Node("--node.memory_limit=%d" % LIMIT) as node:
        node.start()
        port = node.ports["resp"]
        for name, request in requests.items():
            c = Resp(port)
            c.call("FLUSHALL")
            value = b"v" * VALUE
            others = {"fields": ("HSET", "h", "f", value), "a list that is turned": ("RPUSH", "l", value)}
            c.call(*others.get(name, ("SET", "k", value)))
            with open("/proc/%d/clear_refs" % node.pid, "w") as f:
                f.write("5")  # VmHWM begins again
            said = answers(port, request)
            peak = memory(node, "VmHWM") - memory(node, "RssFile") - memory(node, "RssShmem")
            assert b"-OOM " in said and len(said) < LIMIT, (name, len(said))
            assert peak < LIMIT + VALUE, (name, peak)


@test("slow")
def a_name_that_is_repeated_takes_no_reply_beyond_the_limit():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    def streams(last):
        return ["STREAMS"] + ["s"] * 10000 + [last] * 10000

    entry = ("XADD", "s", "*", "f", b"v" * 30000)
    for request in (
        ["XREAD", *streams("0")],
        ["XREAD", "BLOCK", 0, *streams("$")],
        ["XREADGROUP", "GROUP", "g", "c", *streams("0")],
        ["COMMAND", "INFO"] + ["client"] * 60000,
        ["COMMAND", "DOCS"] + ["client"] * 30000,
    ):
        with Node("--node.memory_limit=%d" % LIMIT, "--cluster.total_partitions=2").start() as node:
            c, other = Resp(node.ports["resp"]), Resp(node.ports["resp"])
            c.call(*entry)
            c.call("XGROUP", "CREATE", "s", "g", 0)
            c.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
            c.send(c.encode(*request))
            if "BLOCK" in request:
                eventually(lambda other=other: b"blocked_clients:1" in other.call("INFO", "clients"))
                other.call(*entry)
            said = c.line()
            peak = memory(node, "VmHWM") - memory(node, "RssFile") - memory(node, "RssShmem")
            assert said.startswith(b"-OOM ") and peak < LIMIT + VALUE, (request[:2], said, peak)


@test
def groups_that_wait_for_one_entry_take_no_replies_beyond_the_limit():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node("--node.memory_limit=%d" % LIMIT).start() as node:
        c, readers = Resp(node.ports["resp"]), [Resp(node.ports["resp"]) for _ in range(40)]
        for group, r in enumerate(readers):
            c.call("XGROUP", "CREATE", "s", group, "$", "MKSTREAM")
            r.send(r.encode("XREADGROUP", "GROUP", group, "c", "BLOCK", 0, "STREAMS", "s", ">"))
        eventually(lambda: b"blocked_clients:40" in c.call("INFO", "clients"))
        c.call("XADD", "s", "*", "f", b"v" * (VALUE // 4))
        refused = [r.line().startswith(b"-OOM ") for r in readers]
        peak = memory(node, "VmHWM") - memory(node, "RssFile") - memory(node, "RssShmem")
        assert any(refused) and not all(refused) and peak < LIMIT + VALUE, (refused, peak)
        assert [c.call("XPENDING", "s", group)[0] == 0 for group in range(40)] == refused


@test
def a_script_that_wrote_says_so_when_its_reply_is_refused():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    with Node("--node.memory_limit=%d" % LIMIT) as node:
        node.start()
        c = Resp(node.ports["resp"])
        script = ("redis.call('INCR', 'n') local s, t = string.rep('x', 1000000), {} "
                  "for i = 1, 300 do t[i] = s end return t")
        try:
            c.call("EVAL", script, 1, "n")
            raise AssertionError("300 MB were answered")
        except RespError as e:
            assert str(e) == "OOM the script has run and written, but there is no memory for its reply", e
        assert c.call("GET", "n") == b"1"


@test
def a_table_that_stands_in_many_places_takes_no_memory_beyond_the_limit():
    skip_if_sanitized(KEEPS_FREED_MEMORY)
    many = b"local t = %s for i = 1, %d do t = {t, t} end "
    for script, words in (
        (many % (b"string.rep('x', 100000)", 11) + b"return #cjson.encode(t)", b"not enough memory"),
        (many % (b"string.rep('x', 100000)", 11) + b"return #cmsgpack.pack(t)", b"not enough memory"),
        (many % (b"string.rep('x', 100000)", 60) + b"return t", b"-OOM "),
    ):
        with Node("--node.memory_limit=%d" % LIMIT) as node:
            said = answers(node.start().ports["resp"], b'EVAL "%s" 0\r\n' % script)
            peak = memory(node, "VmHWM") - memory(node, "RssFile") - memory(node, "RssShmem")
            assert words in said and peak < LIMIT + VALUE, (script, said[:100], peak)


if __name__ == "__main__":
    run_tests()
