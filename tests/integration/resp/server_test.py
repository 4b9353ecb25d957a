"""The server as Redis clients see it: long scripts, DEBUG SLEEP, CONFIG, statistics, MIGRATE between two nodes."""

import os
import re
import signal
import site
import socket
import stat
import tempfile
import threading
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, StartError, eventually, free_port
from resp_commands import client
from runner import run_tests, test
from wire import Amqp, Kafka, RespError, batch

ENDLESS = "while true do end"
ONE_THREAD = ("--node.threads=1", "--resp.busy_reply_threshold=20ms")


def ask(c, *command):
    """The reply, or the error's text."""
    reply = c.pipeline([command])[0]
    return str(reply) if isinstance(reply, RespError) else reply


def info(c, section):
    lines = c.call("INFO", section).decode().split("\r\n")
    return dict(line.split(":", 1) for line in lines if ":" in line)


def begin(node, *commands):
    """A client that has sent these and whose script is busy, and another one."""
    runner, other = client(node), client(node)
    runner.send(b"".join(runner.encode(*command) for command in commands))
    eventually(lambda: str(ask(other, "PING")).startswith("BUSY"))
    return runner, other


def counting_until(clients):
    """The beginning of a script that goes on when so many clients are connected."""
    return "while not string.find(redis.call('info', 'clients'), 'connected_clients:%d') do end " % clients


@test
def a_busy_script_is_killed_from_any_connection():
    for threads in (1, 3):
        with Node("--node.threads=%d" % threads, "--resp.busy_reply_threshold=20ms").start() as node:
            queued = client(node)
            assert ask(queued, "SCRIPT", "KILL").startswith("NOTBUSY")
            assert queued.pipeline([("MULTI",), ("INCR", "n")]) == [b"OK", b"QUEUED"]
            runner, other = begin(node, ("ECHO", "before"), ("EVAL", ENDLESS, 0), ("ECHO", "behind"))
            for c in [client(node) for _ in range(threads)]:
                assert "only call SCRIPT KILL" in ask(c, "GET", "k")
            assert ask(queued, "EXEC").startswith("EXECABORT Transaction discarded because of: BUSY")
            assert ask(other, "FUNCTION", "KILL").startswith("BUSY")
            assert ask(other, "SHUTDOWN").startswith("BUSY")
            assert b"partitions" in other.call("GOMSG", "status")
            assert other.call("SCRIPT", "KILL") == b"OK"
            assert runner.reply() == b"before"
            assert "killed by user" in str(runner.reply())
            assert runner.reply() == b"behind"
            assert other.call("GET", "n") is None

            library = "#!lua name=l\nredis.register_function('spin', function() %s end)" % ENDLESS
            other.call("FUNCTION", "LOAD", library)
            runner, other = begin(node, ("FCALL", "spin", 0, "word"))
            running = other.call("FUNCTION", "STATS")[1]
            assert running[:4] == [b"name", b"spin", b"command", b"FCALL spin 0 word".split()]
            assert "only call FUNCTION KILL" in ask(other, "SCRIPT", "KILL")
            assert other.call("FUNCTION", "KILL") == b"OK"
            assert "killed by user" in str(runner.reply())


@test
def a_script_without_end_is_ended_unless_it_has_written():
    with Node(*ONE_THREAD, "--resp.script_max_time=200ms").start() as node:
        c = client(node)
        assert "resp.script_max_time" in ask(c, "EVAL", ENDLESS, 0)
        handled = "local function spin() %s end xpcall(spin, spin) spin()" % ENDLESS
        assert "resp.script_max_time" in ask(c, "EVAL", handled, 0)
        assert c.call("EVAL", "return {xpcall(function() return 1, 2 end, error)}", 0) == [1, 1, 2]
        assert c.call("EVAL", "return {xpcall(function() error({3}) end, unpack)}", 0) == [None, 3]
        runner, other = begin(node, ("EVAL", "redis.call('set', 'n', 1) " + counting_until(4) + "return 7", 0))
        time.sleep(0.4)
        fourth = client(node)
        assert runner.reply() == 7 and fourth.call("GET", "n") == b"1"


@test
def a_script_adds_nothing_below_the_reserve_of_the_disk():
    with Node().start() as node:
        client(node).call("RPUSH", "l", 1, 2)
        node.args.append("--log.disk_reserve=%d" % (1 << 55))
        node.restart()
        c = client(node)
        eventually(lambda: str(ask(c, "SET", "k", 1)).startswith("MISCONF"))
        assert str(ask(c, "EVAL", "return redis.call('set', 'e', 1)", 0)).startswith("MISCONF")
        assert c.call("EXISTS", "e") == 0
        assert c.call("EVAL", "return redis.call('rpush', 'begun', redis.call('lpop', 'l'))", 0) == 1


@test
def queues_and_topics_go_on_beside_a_busy_script():
    with Node(*ONE_THREAD).start() as node:
        kafka, amqp = Kafka(node.ports["kafka"]), Amqp(node.ports["amqp"])
        assert kafka.create_topic("t", 1) == 0
        # It has all partitions, and time stands still for it although it lends them.
        script = "local was = redis.call('pttl', 'brief') while redis.call('pttl', 'brief') == was do end return 1"
        runner, other = begin(node, ("SET", "brief", "1", "PX", 300), ("EVAL", script, 0))
        amqp.declare("q")
        amqp.confirm_select()
        for i in range(3):
            amqp.publish("q", b"%d" % i)
            amqp.confirmed()
            assert amqp.get("q", no_ack=True)[3] == b"%d" % i
            assert kafka.produce("t", 0, batch([b"v"])) == (0, i)
        assert kafka.fetch("t", 0, 3, wait_ms=400)[:2] == (0, 3)
        assert other.call("SCRIPT", "KILL") == b"OK"
        assert runner.reply() == b"OK" and "killed by user" in str(runner.reply())
        eventually(lambda: other.call("DBSIZE") == 0)


@test
def messages_follow_the_reply_that_is_being_written():
    with Node(*ONE_THREAD).start() as node:
        steps = [("HELLO", 3), ("SUBSCRIBE", "c"), ("MULTI",), ("PING",)]
        script = "redis.call('publish', 'c', 'm') " + counting_until(3) + "return 7"
        runner, _ = begin(node, *steps, ("EVAL", script, 0), ("PING",), ("EXEC",))
        third = client(node)
        replies = [runner.reply() for _ in range(8)]
        assert replies[-2:] == [[b"PONG", 7, b"PONG"], [b"message", b"c", b"m"]] and third, replies


@test
def what_a_long_script_writes_is_whole():
    """Before and behind turns for others, who enter partitions on the same thread; and after it has lent its own."""
    with Node(*ONE_THREAD).start() as node:
        amqp = Amqp(node.ports["amqp"])
        for i in range(8):
            amqp.declare("q%d" % i)
        own_keys = "redis.call('sadd', KEYS[1], 1) for i = 1, 2e7 do end return redis.call('sadd', KEYS[1], 2)"
        runner = client(node)
        runner.send(runner.encode("EVAL", own_keys, 1, "early"))
        for i in range(80):
            amqp.publish("q%d" % (i % 8), b"m")
            amqp.sync()
        assert runner.reply() == 1
        runner.close()

        runner, _other = begin(node, ("EVAL", counting_until(9) + "return redis.call('mset', 'a', 1, 'b', 2)", 0))
        crowd = [client(node) for _ in range(7)]
        assert runner.reply() == b"OK"
        node.kill()
        node.start()
        assert client(node).pipeline([("SCARD", "early"), ("MGET", "a", "b")]) == [2, [b"1", b"2"]] and crowd


@test
def others_wait_for_a_script_that_is_not_busy_yet():
    with Node("--node.threads=1", "--resp.busy_reply_threshold=1h").start() as node:
        runner, leaver, waiter = client(node), client(node), client(node)
        runner.send(runner.encode("EVAL", "redis.call('set', 'n', 1) " + counting_until(9) + "return 7", 0))
        assert Kafka(node.ports["kafka"]).create_topic("t", 1) == 0
        leaver.send(leaver.encode("INCR", "n"))
        leaver.sock.shutdown(socket.SHUT_WR)
        waiter.send(waiter.encode("SCRIPT", "KILL"))
        assert Kafka(node.ports["kafka"]).create_topic("u", 1) == 0
        crowd = [client(node) for _ in range(6)]
        assert runner.reply() == 7 and leaver.reply() == 2 and crowd
        assert str(waiter.reply()).startswith("NOTBUSY")


@test
def a_script_outlives_its_connection_and_its_user():
    with Node(*ONE_THREAD).start() as node:
        client(node).call("ACL", "SETUSER", "ada", "on", ">pw", "+@all", "~a*")
        spin = "while true do redis.pcall('get', 'a') end"
        runner, other = begin(node, ("AUTH", "ada", "pw"), ("EVAL", spin, 0))
        other.call("GOMSG", "user", "delete", "ada")
        runner.close()
        assert ask(other, "PING").startswith("BUSY")
        assert other.call("SCRIPT", "KILL") == b"OK"
        eventually(lambda: ask(other, "PING") == b"PONG")


@test
def the_node_ends_within_a_script():
    with Node(*ONE_THREAD).start() as node:
        client(node).call("SET", "k", "old")
        _, other = begin(node, ("EVAL", "redis.call('set', 'k', 'new') " + ENDLESS, 0))
        assert ask(other, "SCRIPT", "KILL").startswith("UNKILLABLE")
        other.send(other.encode("SHUTDOWN", "NOSAVE"))
        assert node.wait() == 0
        node.start()
        assert client(node).call("GET", "k") == b"old"
        begin(node, ("EVAL", ENDLESS, 0))
        node.signal(signal.SIGTERM)
        assert node.wait() == 0 and node.log().count('msg="stopped"') == 1


@test
def debug_sleep_is_a_slow_command():
    with Node("--node.threads=1").start() as node:
        c, blocked = client(node), client(node)
        c.call("CONFIG", "SET", "latency-monitor-threshold", 10)
        blocked.send(blocked.encode("BLPOP", "l", 0))
        eventually(lambda: info(c, "clients")["blocked_clients"] == "1")
        steps = [("RPUSH", "l", "gone"), ("PEXPIRE", "l", 10), ("DEBUG", "SLEEP", "0.05")]
        assert c.pipeline([("MULTI",), *steps, ("EXEC",)])[-1] == [1, 1, b"OK"]
        assert any(e[3][0] == b"DEBUG" and e[2] >= 50000 for e in c.call("SLOWLOG", "GET"))
        assert c.call("LATENCY", "HISTORY", "command")[0][1] >= 50
        c.call("RPUSH", "l", "fresh")
        assert blocked.reply() == [b"l", b"fresh"]

        c.call("CONFIG", "SET", "latency-monitor-threshold", 1, "busy-reply-threshold", 3600000)
        c.call("EVAL", "for i = 1, 30000 do redis.call('set', i, 1, 'px', 1) end", 0)
        eventually(lambda: c.call("LATENCY", "HISTORY", "expire-cycle"))


@test
def a_key_that_expires_under_its_own_command_is_told_despite_noloop():
    with Node().start() as node:
        c = client(node)
        c.pipeline([("HELLO", 3), ("DEBUG", "SET-ACTIVE-EXPIRE", 0), ("CLIENT", "TRACKING", "ON", "NOLOOP")])
        assert c.pipeline([("MULTI",), ("SET", "k", 1, "PX", 1), ("GET", "k"), ("EXEC",)])[-1] == [b"OK", b"1"]
        assert c.pipeline([("DEBUG", "SLEEP", "0.01"), ("DEL", "k")]) == [b"OK", 0]
        assert c.reply() == [b"invalidate", [b"k"]]


@test
def debug_object_tells_the_same_time_of_use():
    with Node().start() as node:
        c = client(node)
        c.call("SET", "k", 1)
        told = c.pipeline([("DEBUG", "OBJECT", "k"), ("DEBUG", "SLEEP", "0.01")] * 110)[::2]
        assert len({line.split(b" lru:")[1].split()[0] for line in told}) == 1


@test
def errors_of_scripts_are_counted_once():
    with Node().start() as node:
        c = client(node)
        for script, command, code in (
            ("return redis.call('select', 99)", "EVAL", "ERR"),
            ("return redis.pcall('select', 99)", "EVAL", "ERR"),
            ("redis.pcall('set', 'k', 1)", "EVAL_RO", "ERR"),
            ("return redis.call('set', 'k', 1)", "EVAL_RO", "ERR"),
            ("return redis.error_reply('OWN words')", "EVAL", "OWN"),
        ):
            c.call("CONFIG", "RESETSTAT")
            ask(c, command, script, 0)
            assert info(c, "errorstats") == {"errorstat_" + code: "count=1"}, script
        for script in ("setmetatable(_G, {})", "getmetatable(_G).__index = {}", "setmetatable(getmetatable(_G), nil)"):
            assert "Attempt to modify a readonly table" in ask(c, "EVAL", script, 0), script
        assert c.call("EVAL", "return setmetatable({}, {__index = function() return 5 end}).x", 0) == 5
        raising = "error(setmetatable({}, {__index = function() error('again') end}))"
        assert ask(c, "EVAL", raising, 0).startswith("ERR unknown error")
        assert "YES/SYNC/NO" in ask(c, "SCRIPT", "DEBUG", "PERHAPS") and c.call("DEBUG", "HELP")
        assert b" qbuf=26 " in c.call("CLIENT", "INFO")


@test
def a_library_that_is_there_is_not_written_again():
    with Node().start() as node:
        c, library = client(node), "#!lua name=l\nredis.register_function('f', function() return 1 end)"
        raft = os.path.join(node.data, "raft")

        def written():
            names = (name for name in os.listdir(raft) if not name.startswith("ledger-position"))
            return [open(os.path.join(raft, name), "rb").read() for name in names]

        c.call("FUNCTION", "LOAD", library)
        before = written()
        assert before and c.call("FUNCTION", "LOAD", "REPLACE", library) == b"l" and written() == before
        assert "already exists" in ask(c, "FUNCTION", "LOAD", library)
        longest = (library + "--").ljust(1019 << 10, "-")
        assert c.call("FUNCTION", "LOAD", "REPLACE", longest) == b"l"
        assert "1019 KiB at most" in ask(c, "FUNCTION", "LOAD", "REPLACE", longest + "-")
        assert "Error trying to load" in ask(c, "DEBUG", "RELOAD", "NOFLUSH")
        assert c.call("DEBUG", "RELOAD", "NOFLUSH", "MERGE") == b"OK"


@test
def a_node_alone_has_no_followers_to_write_to():
    with Node().start() as node:
        c, queued = client(node), client(node)
        queued.pipeline([("MULTI",), ("SET", "k", 1)])
        c.call("CONFIG", "SET", "min-slaves-to-write", 1)
        assert ask(queued, "EXEC").startswith("EXECABORT Transaction discarded because of: NOREPLICAS")
        for command in (("SET", "k", 1), ("EVAL", "redis.call('set', 'k', 1)", 0), ("EVAL", "#!lua\nreturn 1", 0)):
            assert ask(c, *command).startswith("NOREPLICAS"), command
        assert c.call("EVAL", "return redis.call('get', 'k')", 0) is None
        c.call("CONFIG", "SET", "min-replicas-to-write", 0)
        assert c.call("SET", "k", 1) == b"OK"


@test
def config_set_changes_all_or_nothing():
    with Node().start() as node:
        c = client(node)
        told = c.call("CONFIG", "GET", "*")
        for name, value in zip(told[::2], told[1::2], strict=True):
            assert ask(c, "CONFIG", "SET", name, value) == b"OK", name
        assert c.call("CONFIG", "GET", "*") == told and b"rdb-key-save-delay" not in told
        for wrong, words in (("kv.ack some", "kv.ack"), ("port 1", "Unable to"), ("daemonize yes", "immutable")):
            assert words in ask(c, "CONFIG", "SET", "maxmemory", "1gb", "hz", 20, *wrong.split())
            assert c.call("CONFIG", "GET", "*") == told
        assert c.call("CONFIG", "GET", "bind") == [b"bind", b"127.0.0.1"]
        assert ask(c, "CONFIG", "REWRITE") == "ERR The server is running without a config file"

        c.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        ask(c, "CONFIG", "SET", "masterauth", "secret")
        assert c.call("SLOWLOG", "GET", 1)[0][3][-1] == b"(redacted)"

        c.pipeline([("SET", "k", 1), ("CONFIG", "SET", "rdb-key-save-delay", 2000000000), ("BGSAVE",)])
        c.call("DEBUG", "SLEEP", "0.3")
        assert info(c, "persistence")["rdb_bgsave_in_progress"] == "1"
        c.call("CONFIG", "SET", "rdb-key-save-delay", 0)
        eventually(lambda: info(c, "persistence")["rdb_saves"] == "1")


@test
def config_rewrite_outlives_a_restart():
    changed = {"maxmemory": "1073741824", "timeout": "500", "loglevel": "debug", "slowlog-max-len": "7", "save": "9 1"}
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "gomsg.yaml")
        with open(path, "w") as f:
            f.write("# ours\nkv:\n    maxmemory: 2GiB  # a half\nresp:\n    # few\n    max_connections: 50")
        os.chmod(path, 0o600)
        with Node("--config", path).start() as node:
            c = client(node)
            c.call("CONFIG", "SET", *[word for pair in changed.items() for word in pair])
            assert c.call("CONFIG", "REWRITE") == b"OK"
            text = open(path).read()
            assert text.startswith("# ours\nkv:\n    maxmemory: 1GiB  # a half\n") and "# few" in text, text
            assert stat.S_IMODE(os.stat(path).st_mode) == 0o600 and os.listdir(folder) == ["gomsg.yaml"]
            node.restart()
            c = client(node)
            for name, value in {**changed, "maxclients": "50"}.items():
                assert c.call("CONFIG", "GET", name)[1].decode() == value, name
            c.call("CONFIG", "SET", "slowlog-max-len", 128, "save", "")
            assert c.call("CONFIG", "REWRITE") == b"OK" and "slowlog" not in open(path).read()

            with open(path, "w") as f:
                f.write("kv: {maxmemory: 2GiB, ack: leader}\n")
            c.call("CONFIG", "SET", "maxmemory", "3gb")
            assert "a line of its own" in ask(c, "CONFIG", "REWRITE")
            assert open(path).read() == "kv: {maxmemory: 2GiB, ack: leader}\n"
    with Node("--resp.parameters=hz 5; hertz 5") as node:
        try:
            node.start()
            raise AssertionError("it has started")
        except StartError as e:
            assert "hertz 5" in str(e)


@test
def migrate_moves_keys_to_another_node():
    with Node().start() as source, Node().start() as target:
        c, there = client(source), client(target)
        to = ("MIGRATE", "127.0.0.1", target.ports["resp"])
        c.pipeline([("SET", "s", "v", "EX", 1000), ("RPUSH", "l", 1, 2), ("SET", "both", "here")])
        there.call("SET", "both", "there")
        assert c.call(*to, "none", 0, 5000) == c.call(*to, "", 0, 5000, "KEYS") == b"NOKEY"
        assert "BUSYKEY" in ask(c, *to, "", 0, 5000, "KEYS", "s", "both", "none", "l")
        assert c.call("KEYS", "*") == [b"both"] and there.call("GET", "both") == b"there"
        assert 0 < there.call("TTL", "s") <= 1000 and there.call("LRANGE", "l", 0, -1) == [b"1", b"2"]
        assert c.call(*to, "both", 0, 5000, "COPY", "REPLACE") == b"OK"
        assert c.call("GET", "both") == there.call("GET", "both") == b"here"

        assert ask(c, "MIGRATE", "127.0.0.1", free_port(), "both", 0, 5000).startswith("IOERR")
        with socket.create_server(("127.0.0.1", 0)) as silent:
            assert ask(c, "MIGRATE", *silent.getsockname(), "both", 0, 50).startswith("IOERR")
        itself = ("MIGRATE", "127.0.0.1", source.ports["resp"])
        assert ask(c, *itself, "both", 0, 5000, "REPLACE") == "ERR Target instance is this database"
        assert "DB index" in ask(c, *to, "both", 99, 5000)

        there.call("CONFIG", "SET", "requirepass", "pw")
        assert "WRONGPASS" in ask(c, *to, "both", 1, 5000, "AUTH", "other")
        c.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        move = (*to, "both", 1, 5000, "AUTH2", "default", "pw")
        replies = c.pipeline([("MULTI",), ("APPEND", "both", "!"), move, ("EXISTS", "both"), ("EXEC",)])
        assert replies[-1] == [5, b"OK", 0], replies
        assert [e[3][-2:] for e in c.call("SLOWLOG", "GET") if e[3][0] == b"MIGRATE"] == [[b"(redacted)"] * 2]
        assert there.pipeline([("SELECT", 1), ("GET", "both")])[1] == b"here!"
        source.kill()
        source.start()
        assert client(source).call("DBSIZE") == 0


@test
def migrate_loses_no_change_of_a_key_on_its_way():
    with Node().start() as source, Node().start() as target:
        c, writer, there = client(source), client(source), client(target)
        pushed, stop = [0], threading.Event()

        def push():
            while not stop.is_set():
                writer.pipeline([("RPUSH", "l", pushed[0] + i) for i in range(5)])
                pushed[0] += 5

        thread = threading.Thread(target=push)
        thread.start()
        arrived = []
        try:
            for _ in range(10):
                eventually(lambda: c.call("MIGRATE", "127.0.0.1", target.ports["resp"], "l", 0, 5000) == b"OK")
                arrived += there.pipeline([("LRANGE", "l", 0, -1), ("DEL", "l")])[0]
        finally:
            stop.set()
            thread.join()
        assert [int(n) for n in arrived + c.call("LRANGE", "l", 0, -1)] == list(range(pushed[0]))


@test
def info_formats_numbers_as_printf_does() -> None:
    with Node() as node:
        node.start()
        c = client(node)
        sizes = {1023: "1023B", 1152: "1.12K", 1075: "1.05K", (2 << 20) - 1: "2.00M", 3 << 29: "1.50G"}
        for size, text in sizes.items():
            c.call("CONFIG", "SET", "maxmemory", size)
            assert info(c, "memory")["maxmemory_human"] == text
        assert re.fullmatch(r"\d+\.\d\d%", info(c, "memory")["used_memory_peak_perc"])
        assert all(re.fullmatch(r"\d+\.\d{6}", seconds) for seconds in info(c, "cpu").values())


if __name__ == "__main__":
    run_tests()
