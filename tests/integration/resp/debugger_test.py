"""SCRIPT DEBUG: the debugger's commands, and that only a session in sync mode changes anything."""

import os
import signal
import site
import subprocess
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import PATIENCE, Node, eventually
from resp_commands import client
from rig import fault_cluster
from runner import run_tests, test
from tls_nodes import Authority, secure_node
from wire import Resp, RespError

SCRIPT = """local a = {1, 'x', {k = true}}
local function f(n)
  return n + 1
end
redis.call('set', KEYS[1], 'v')
redis.debug(a, 1)
local b = f(2)
redis.breakpoint()
b = b + 1
return b
"""
HAVOC = """redis.call('set', KEYS[1], 'changed')
redis.call('set', '{k}large', string.rep('x', 8 * 1024 * 1024))
for i = 1, 2000 do redis.call('xadd', '{k}stream', '*', 'f', i) end
assert(redis.call('publish', 'news', 'from the debugger') == 0)
local seen = redis.call('get', KEYS[1])
redis.call('flushall')
return {seen, redis.call('exists', KEYS[1])}
"""
WAIT = 20 * PATIENCE


def small_node(*args: str) -> Any:
    return Node("--node.threads=2", "--cluster.total_partitions=4", *args)


def ask(c: Resp, *command: object) -> Any:
    return c.pipeline([command])[0]


def say(c: Resp, words: str) -> list[str]:
    return [line.decode() for line in c.call(*words.split())]


def begin(c: Resp, mode: str, script: str = SCRIPT) -> Resp:
    c.call("SCRIPT", "DEBUG", mode)
    assert c.call("EVAL", script, 1, "k")[0] == b"* Stopped at 1, stop reason = step over"
    return c


def finish(c: Resp, words: str = "continue") -> Any:
    said = say(c, words)
    while any("timeout reached" in line for line in said):  # on a slow machine
        said = say(c, "continue")
    assert said[-1] == "<endsession>", said
    reply = c.reply()
    assert c.at_end()
    return reply


def children(node: Any) -> list[str]:
    found = []
    for status in Path("/proc").glob("[0-9]*/status"):
        try:
            if f"\nPPid:\t{node.pid}\n" in status.read_text():
                found.append(status.parent.name)
        except OSError:
            continue
    return found


def is_dead(pid: str) -> bool:
    try:
        return "\nState:\tZ" in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return True


def is_busy(c: Resp) -> bool:
    return str(ask(c, "GET", "other")).startswith("BUSY")


@test
def the_commands_answer_in_both_modes() -> None:
    with small_node() as node:
        node.start()
        for mode, left in (("YES", None), ("SYNC", b"v")):
            c = begin(client(node), mode)
            assert say(c, "s")[1] == "-> 4   end"
            assert say(c, "print") == ['<value> a = {1; "x"; {["k"]=true}}']
            assert say(c, "p KEYS") + say(c, "p zz") == ['<value> {"k"}', "No such variable."]
            assert say(c, "b 3") == ["   2   local function f(n)", "  #3     return n + 1", "-> 4   end"]
            assert say(c, "b 99 x") == ["Wrong line number."] * 2
            assert [len(say(c, words)) for words in ("whole", "l 2 1", "l 1 -5", "help")] == [10, 3, 0, 14]
            say(c, "next")
            assert say(c, "s")[:2] == ["<redis> set k v", '<reply> "+OK"']
            assert say(c, "c")[:2] == [
                '<debug> line 6: {1; "x"; {["k"]=true}}, 1',
                "* Stopped at 3, stop reason = break point",
            ]
            assert say(c, "trace")[::2] == ["In f:", "From top level:"]
            assert say(c, "p n") + say(c, "e 1 + 1") == ["<value> 2", "<retval> 2"]
            assert say(c, "e error('x')") == ["<error> ldb_eval:1: x"]
            assert say(c, "r mget k nothing")[1] == '<reply> ["v",NULL]'
            assert say(c, "maxlen 10") == ["<value> replies are truncated at 60 bytes."]
            assert say(c, "e local t = {} t[1] = t t[2] = t return t")[0].endswith(" ...")
            assert "Unknown" in say(c, "what")[0]
            assert say(c, "c")[0] == "* Stopped at 9, stop reason = redis.breakpoint() called"
            assert finish(c) == 4
            assert client(node).call("GET", "k") == left


@test
def a_forked_session_leaves_no_trace() -> None:
    with small_node() as node:
        node.start()
        c, listener = client(node), client(node)
        c.call("CONFIG", "SET", "notify-keyspace-events", "KEA")

        def logs_are_mapped() -> bool:
            c.pipeline([("SET", "k", "kept")] * 1000)
            return " rw-s " in Path(f"/proc/{node.pid}/maps").read_text()

        eventually(logs_are_mapped, WAIT)
        listener.call("PSUBSCRIBE", "*")
        session = begin(client(node), "YES", HAVOC)
        (child,) = children(node)
        assert len(os.listdir(f"/proc/{child}/fd")) == 3
        assert node.data not in Path(f"/proc/{child}/maps").read_text()
        assert c.call("GET", "k") == b"kept"
        assert finish(session) == [b"changed", 0]
        eventually(lambda: not children(node), WAIT)
        c.call("PUBLISH", "news", "the first")
        assert listener.reply()[3] == b"the first"
        assert c.call("KEYS", "*") == [b"k"] and c.call("GET", "k") == b"kept"
        node.kill()
        node.start()
        assert client(node).call("KEYS", "*") == [b"k"] and client(node).call("GET", "k") == b"kept"


@test
def no_node_of_a_cluster_hears_of_a_forked_session() -> None:
    with fault_cluster(3, loopback=True) as cluster:
        cluster.start()
        cluster.wait_formed()
        leader = cluster.leader_of_slot(cluster.living()[0].resp(WAIT).call("CLUSTER", "KEYSLOT", "k"))
        other = next(n for n in cluster.living() if n is not leader)
        c, listener = leader.resp(WAIT), other.resp(WAIT)
        eventually(lambda: ask(c, "SET", "k", "kept") == b"OK", WAIT)
        listener.call("SUBSCRIBE", "news")
        assert finish(begin(leader.resp(WAIT), "YES", HAVOC)) == [b"changed", 0]
        c.call("PUBLISH", "news", "the first")
        assert listener.reply()[2] == b"the first"
        assert c.call("GET", "k") == b"kept"
        assert all(set(n.resp(WAIT).call("KEYS", "*")) <= {b"k"} for n in cluster.living())
        astray = other.resp(WAIT)
        astray.call("SCRIPT", "DEBUG", "YES")
        assert str(finish(astray, "EVAL return 1 k")).startswith("ERR debug this script on the node")


@test
def children_are_few_and_end_with_their_client_or_node() -> None:
    with small_node() as node:
        node.start()
        sessions = [begin(client(node), "YES") for _ in range(4)]
        fifth = client(node)
        fifth.call("SCRIPT", "DEBUG", "YES")
        assert "the limit" in str(finish(fifth, "EVAL redis.call('set','k',1) 0"))
        assert client(node).call("GET", "k") is None
        sessions.pop().close()
        eventually(lambda: len(children(node)) == 3, WAIT)
        for end in (node.stop, node.kill):
            pids = children(node)
            end()
            eventually(lambda pids=pids: all(map(is_dead, pids)), WAIT)
            node.start()
            sessions.append(begin(client(node), "YES"))


@test
def a_forked_session_ends_when_it_is_killed_or_its_user_deleted() -> None:
    with small_node() as node:
        node.start()
        admin = client(node)
        admin.call("ACL", "SETUSER", "ada", "on", ">a long password", "~*", "+@all")
        other = begin(client(node), "YES")
        for end in ("CLIENT KILL ID {}", "CLIENT KILL USER ada", "ACL DELUSER ada"):
            c = client(node)
            c.call("AUTH", "ada", "a long password")
            words = end.format(c.call("CLIENT", "ID")).split()
            begin(c, "YES")
            assert admin.call(*words) == 1 and c.at_end()
            eventually(lambda: len(children(node)) == 1, WAIT)
        assert say(other, "p KEYS") == ['<value> {"k"}']


@test
def any_key_can_be_looked_at() -> None:
    with small_node() as node:
        node.start()
        client(node).call("MSET", *"aabbccdd")
        c = begin(client(node), "YES", "return redis.call('get', KEYS[1])")
        assert [say(c, f"r get {key}")[1] for key in "abcd"] == [f'<reply> "{key}"' for key in "abcd"]


@test
def a_script_that_cannot_be_debugged_does_not_run() -> None:
    write = "return redis.call('set', 'k', 'v')"
    with small_node() as node:
        node.start()
        c = client(node)
        sha = c.call("SCRIPT", "LOAD", write)
        assert "pipeline" in str(c.pipeline([("SCRIPT", "DEBUG", "YES"), ("EVAL", write, 0)])[1])
        assert "EVAL instead" in str(ask(c, "EVALSHA", sha, 0))
        c.call("MULTI")
        c.call("EVAL", write, 0)
        assert "MULTI" in str(c.call("EXEC")[0])
        assert c.call("GET", "k") is None
        c.call("SCRIPT", "DEBUG", "NO")
        assert c.call("EVAL", write, 0) == b"OK"
        c.call("SCRIPT", "DEBUG", "SYNC")
        assert "compiling" in str(finish(c, "EVAL ( 0"))
        c = client(node)
        c.call("ACL", "SETUSER", "bob", "on", ">a long password", "~*", "+@all", "-script")
        c.call("AUTH", "bob", "a long password")
        assert "NOPERM" in str(ask(c, "SCRIPT", "DEBUG", "YES"))
        assert "not run" in str(ask(c, "EVAL", write, 0))
        assert c.call("EVAL", write, 0) == b"OK"
        c = client(node)
        c.call("SCRIPT", "DEBUG", "SYNC")
        c.call("AUTH", "bob", "a long password")
        assert "NOPERM" in str(ask(c, "SCRIPT", "DEBUG", "YES"))
        assert "not run" in str(ask(c, "EVAL", write, 0))


@test("slow")
def the_client_stays_within_sandbox_rules_and_bounds() -> None:
    stubborn = "while true do xpcall(function()\nlocal a = 1\nend, function() while true do end end) end"
    with small_node() as node:
        node.start()
        admin = client(node)
        admin.call("ACL", "SETUSER", "ada", "on", ">a long password", "~k", "+@all")
        for mode in ("YES", "SYNC"):
            c = client(node)
            c.call("AUTH", "ada", "a long password")
            begin(c, mode, stubborn)
            assert "ACL" in say(c, "redis get secret")[1]
            assert "ACL" in say(c, "eval redis.call('get','secret')")[0]
            assert "not allowed" in say(c, "redis shutdown")[1]
            assert "nonexistent global" in say(c, "eval io")[0]
            assert say(c, "eval \x1bLua")[0].startswith("<error>")
            assert "too long" in say(c, "eval " + stubborn)[0]
            say(c, "b 2")
            say(c, "c")
            assert "aborted" in str(finish(c, "abort"))
            c = begin(client(node), mode, "return 1")
            c.send(b"*1\r\n$2000000\r\n")
            assert c.at_end()
        eventually(lambda: ask(admin, "PING") == b"PONG", WAIT)


@test
def a_sync_session_is_a_long_script() -> None:
    with small_node("--resp.busy_reply_threshold=50ms") as node:
        node.start()
        c = client(node)
        session = begin(client(node), "SYNC")
        eventually(lambda: is_busy(c), WAIT)
        c.call("SCRIPT", "KILL")
        assert session.reply() == [b"<endsession>"] and "killed" in str(session.reply())
        eventually(lambda: ask(c, "GET", "k") is None, WAIT)

        begin(client(node), "SYNC").close()
        eventually(lambda: ask(c, "GET", "k") == b"v", WAIT)

        session = begin(client(node), "SYNC")
        say(session, "redis set k dropped")
        eventually(lambda: is_busy(c), WAIT)
        assert isinstance(ask(c, "SCRIPT", "KILL"), RespError)
        node.signal(signal.SIGTERM)
        node.wait()
        node.start()
        assert client(node).call("GET", "k") == b"v"


@test("slow")
def a_silent_client_loses_its_session() -> None:
    with small_node("--resp.idle_timeout=3s") as node:
        node.start()
        for mode, left in (("YES", None), ("SYNC", b"v")):
            assert begin(client(node), mode).at_end()
            eventually(lambda left=left: ask(client(node), "GET", "k") == left, WAIT)


@test
def redis_cli_debugs_with_and_without_tls() -> None:
    with Authority() as ca, secure_node(ca) as node:
        node.start()
        script = Path(node.root, "script.lua")
        script.write_text(SCRIPT)
        plain = ["-p", str(node.ports["resp"])]
        tls = ["-p", str(node.ports["resp_tls"]), "--tls", "--cacert", ca.file("ca.crt")]
        for where in (plain, tls):
            for mode, left in (("--ldb", None), ("--ldb-sync-mode", b"v")):
                client(node).call("DEL", "k")
                said = subprocess.run(
                    ["redis-cli", "-h", "127.0.0.1", *where, mode, "--eval", str(script), "k"],
                    input="step\nprint a\ncontinue\ncontinue\n",
                    capture_output=True,
                    text=True,
                    timeout=WAIT,
                    check=True,
                ).stdout
                assert '<value> {1; "x"' in said and "session ended" in said, said
                assert client(node).call("GET", "k") == left


if __name__ == "__main__":
    run_tests()
