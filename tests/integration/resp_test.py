"""RESP under concurrency: many clients at once on several workers, with the invariants that would show a lost, doubled or reordered effect; at every
level of acknowledgement."""
import os
import random
import re
import site
import socket
import threading
import time

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from node import Node, SHORT, eventually
from runner import run_tests, test
from wire import Resp, RespError

SECONDS = 2 if SHORT else 5
QUEUES = ["queue:%d" % i for i in range(6)]


class Crowd:
    """Threads that run until a moment and collect what went wrong."""

    def __init__(self, port):
        self.port = port
        self.until = time.monotonic() + SECONDS
        self.lock = threading.Lock()
        self.sums, self.failures, self.threads, self.seen, self.relayed = {}, [], [], [], []

    def going(self, extra=0.0):
        return time.monotonic() < self.until + extra and not self.failures

    def add(self, what, n):
        with self.lock:
            self.sums[what] = self.sums.get(what, 0) + n

    def fail(self, text):
        with self.lock:
            self.failures.append(text)

    def start(self, fn, *args):
        def run():
            try:
                fn(self, Resp(self.port), *args)
            except Exception as e:  # pylint: disable=broad-except
                self.fail("%s: %r" % (fn.__name__, e))
        self.threads.append(threading.Thread(target=run))
        self.threads[-1].start()

    def finish(self):
        for t in self.threads:
            t.join()
        assert not self.failures, self.failures[:5]


def count_up(crowd, c):
    n = 0
    while crowd.going():
        commands = [("INCR", "counter:%d" % random.randrange(40)) for _ in range(50)]
        assert all(isinstance(r, int) for r in c.pipeline(commands))
        n += len(commands)
    crowd.add("counted", n)


def compare_and_set(crowd, c):
    """Two keys of different partitions that are always changed together."""
    n = 0
    while crowd.going():
        c.call("WATCH", "cas:a", "cas:b")
        a, b = int(c.call("GET", "cas:a") or 0), int(c.call("GET", "cas:b") or 0)
        c.pipeline([("MULTI",), ("SET", "cas:a", a + 1), ("SET", "cas:b", b + 1)])
        done = c.call("EXEC")
        if done is not None:
            assert a == b, (a, b)
            n += 1
    crowd.add("swapped", n)


def write_together(crowd, c):
    keys = ["together:%d" % i for i in range(20)]
    while crowd.going():
        value = "%d" % random.getrandbits(60)
        c.call("MSET", *[x for k in keys for x in (k, value)])
        assert len(set(c.call("MGET", *keys))) == 1
        assert c.pipeline([("MULTI",), ("MGET", *keys)])[1] == b"QUEUED"
        assert len(set(c.call("EXEC")[0])) == 1


def produce(crowd, c, who):
    n = 0
    while crowd.going(-0.5):
        c.call("RPUSH", random.choice(QUEUES), "%d-%d" % (who, n))
        n += 1
    crowd.add("pushed", n)


def consume(crowd, c):
    mine = []
    while crowd.going(1):
        got = c.call("BLPOP", *random.sample(QUEUES, 3), random.choice(["0.05", "0.2"]))
        if got is not None:
            mine.append(got[1])
    with crowd.lock:
        crowd.seen += mine


def relay(crowd, c):
    """From one list into another: the element is in both replies and lists, or in neither."""
    mine = []
    while crowd.going(1):
        got = c.call("BLMOVE", random.choice(QUEUES), random.choice(["done:1", "done:2"]), "LEFT", "RIGHT", random.choice(["0.05", "0.2"]))
        if got is not None:
            mine.append(got)
    with crowd.lock:
        crowd.relayed += mine


def publish(crowd, c):
    n = 0
    while crowd.going(-0.5):
        c.call("PUBLISH", "channel:%d" % (n % 3), n)
        n += 1


def listen(crowd, c):
    last, n = {}, 0
    c.send(c.encode("SUBSCRIBE", "channel:0", "channel:1") + c.encode("PSUBSCRIBE", "channel:*"))
    c.sock.settimeout(0.2)
    while crowd.going():
        try:
            m = c.reply()
        except socket.timeout:
            continue
        if m[0] in (b"message", b"pmessage"):
            key, value = (m[0], m[-2]), int(m[-1])
            assert last.get(key, -1) < value, (key, last[key], value)
            last[key] = value
            n += 1
    crowd.add("heard", n)


def come_and_go(crowd, _):
    what = [b"BLPOP none1 none2 none3 0\r\n", b"WATCH cas:a cas:b C D\r\nMULTI\r\nSET never 1\r\n",
            b"SUBSCRIBE a b channel:0\r\nPSUBSCRIBE *\r\n", b"CLIENT LIST\r\nKEYS *\r\nSCAN 0 COUNT 1000\r\nINFO all\r\nDBSIZE\r\n",
            b"*3\r\n$3\r\nSET\r\n$5\r\nnever\r\n$100000\r\nabc", b"BLPOP " + QUEUES[0].encode() + b"x 0\r\nPING\r\n",
            b"BLMOVE " + QUEUES[1].encode() + b" done:1 LEFT RIGHT 0\r\n", b"BLMOVE " + QUEUES[2].encode() + b" done:2 RIGHT LEFT 0\r\n"]
    while crowd.going():
        s = socket.create_connection(("127.0.0.1", crowd.port))
        s.sendall(random.choice(what))
        time.sleep(random.random() * 0.02)
        s.close()


def flush_another_database(crowd, c):
    c.call("SELECT", 1)
    while crowd.going():
        c.call("MSET", *[x for i in range(100) for x in ("k%d" % i, i)])
        c.call("FLUSHDB")
        assert c.call("DBSIZE") == 0
        time.sleep(0.01)


def crowd_of_clients(*args):
    with Node("--node.threads=3", *args) as node:
        node.start()
        crowd = Crowd(node.ports["resp"])
        for fn in (count_up, count_up, compare_and_set, compare_and_set, write_together, write_together, consume, consume, relay, relay, relay,
                   publish, listen, listen, come_and_go, flush_another_database):
            crowd.start(fn)
        for i in range(2):
            crowd.start(produce, i)
        crowd.finish()

        def check(c):
            total = sum(int(c.call("GET", "counter:%d" % i) or 0) for i in range(40))
            assert total == crowd.sums["counted"], (total, crowd.sums)
            assert int(c.call("GET", "cas:a")) == int(c.call("GET", "cas:b")) == crowd.sums["swapped"]
            left = [x for q in QUEUES for x in c.call("LRANGE", q, 0, -1)]
            done = [x for q in ("done:1", "done:2") for x in c.call("LRANGE", q, 0, -1)]
            # Who left while it waited may have moved one that nobody was told of.
            assert len(set(done)) == len(done) and set(crowd.relayed) <= set(done), (len(done), len(crowd.relayed))
            everything = crowd.seen + left + done
            assert len(set(everything)) == len(everything) == crowd.sums["pushed"], (len(everything), crowd.sums)
            assert c.call("EXISTS", "never") == 0

        c = Resp(node.ports["resp"])
        check(c)
        assert crowd.sums["counted"] > 0 and crowd.sums["swapped"] > 0 and crowd.sums["heard"] > 0 and crowd.seen
        print(" ".join("%s %d" % kv for kv in sorted(crowd.sums.items())))
        # Nobody waits any more, and nothing of those who went is left behind.
        assert b"blocked_clients:0" in c.call("INFO", "clients")
        assert c.call("PUBSUB", "NUMPAT") == 0 and c.call("PUBSUB", "CHANNELS") == []
        node.kill()
        node.start()
        if "--log.fsync=never" not in args:
            check(Resp(node.ports["resp"]))


@test("slow")
def many_clients_at_level_leader():
    crowd_of_clients()


@test("slow")
def many_clients_at_level_quorum():
    crowd_of_clients("--kv.ack=quorum")


@test("slow")
def many_clients_with_a_sync_before_every_answer():
    crowd_of_clients("--log.fsync=always")


@test
def a_blocked_client_is_served_in_order_and_across_workers():
    with Node("--node.threads=3") as node:
        node.start()
        port = node.ports["resp"]
        waiters = [Resp(port) for _ in range(9)]
        pusher = Resp(port)
        for i, w in enumerate(waiters):
            w.send(w.encode("BLPOP", "first", "second", 0))
            while b"blocked_clients:%d\r\n" % (i + 1) not in pusher.call("INFO", "clients"):
                time.sleep(0.001)
        pusher.call("RPUSH", "second", *range(9))
        assert [int(w.reply()[1]) for w in waiters] == list(range(9))
        assert pusher.call("EXISTS", "first", "second") == 0
        # What was sent behind the blocking command runs after it; the connection is whole.
        w = waiters[0]
        w.send(w.encode("BLPOP", "first", 0) + w.encode("PING"))
        pusher.call("LPUSH", "first", "x")
        assert w.reply() == [b"first", b"x"] and w.reply() == b"PONG"
        # CLIENT UNBLOCK reaches a client of another worker, once.
        ids = [w.call("CLIENT", "ID") for w in waiters]
        for w in waiters:
            w.send(w.encode("BRPOP", "first", 0))
        while b"blocked_clients:9\r\n" not in pusher.call("INFO", "clients"):
            time.sleep(0.001)
        assert [pusher.call("CLIENT", "UNBLOCK", i) for i in ids] == [1] * 9
        assert [w.reply() for w in waiters] == [None] * 9
        assert pusher.call("CLIENT", "UNBLOCK", ids[0], "ERROR") == 0
        assert pusher.call("CLIENT", "KILL", "SKIPME", "yes") == 9
        assert all(w.at_end() for w in waiters)


@test
def who_waits_to_move_an_element_is_served_in_turn():
    """The lists are in different partitions. Nobody waits for ever beside an element that somebody else was called for and left."""
    with Node("--node.threads=3") as node:
        node.start()
        port = node.ports["resp"]
        pusher = Resp(port)
        for to in ("second", "other", "third", "{first}"):
            waiters = [Resp(port) for _ in range(8)]
            for i, w in enumerate(waiters):
                w.send(w.encode("BRPOPLPUSH", "first", to, 0) + w.encode("PING"))
                while b"blocked_clients:%d\r\n" % (i + 1) not in pusher.call("INFO", "clients"):
                    time.sleep(0.001)
            for w in waiters[:4]:
                w.close()
            while b"blocked_clients:4\r\n" not in pusher.call("INFO", "clients"):
                time.sleep(0.001)
            pusher.call("RPUSH", "first", *range(4))
            assert sorted(int(w.reply()) for w in waiters[4:]) == list(range(4))
            assert [w.reply() for w in waiters[4:]] == [b"PONG"] * 4
            assert pusher.call("LLEN", to) == 4 and pusher.call("EXISTS", "first") == 0
            # The other list is of another type: an error, and the element stays.
            pusher.call("SET", "text", "x")
            w = waiters[4]
            w.send(w.encode("BLMOVE", "first", "text", "LEFT", "LEFT", 0))
            while b"blocked_clients:1\r\n" not in pusher.call("INFO", "clients"):
                time.sleep(0.001)
            pusher.call("RPUSH", "first", "x")
            assert str(w.reply()).startswith("WRONGTYPE")
            assert pusher.call("LPOP", "first") == b"x"
            assert w.call("BLMOVE", "first", "second", "LEFT", "LEFT", "0.01") is None


@test
def very_many_keys_cost_in_proportion():
    keys = ["k%d" % i for i in range(100000)]
    with Node("--node.threads=2") as node:
        node.start()
        waiter, pusher = Resp(node.ports["resp"]), Resp(node.ports["resp"])
        cpu_before = node.cpu_seconds()
        assert waiter.call("BLPOP", *keys, "0.1") is None
        waiter.send(waiter.encode("BLPOP", *keys, 0))
        while b"blocked_clients:1\r\n" not in pusher.call("INFO", "clients"):
            time.sleep(0.01)
        pusher.call("RPUSH", "k77777", "x")
        assert waiter.reply() == [b"k77777", b"x"]
        waiter.call("WATCH", *keys)
        pusher.call("SET", "k99999", 1)
        assert waiter.pipeline([("MULTI",), ("PING",), ("EXEC",)])[2] is None
        assert node.cpu_seconds() - cpu_before < 20, "the work is quadratic in the number of keys"


@test
def a_transaction_that_fails_to_queue_runs_nothing():
    with Node() as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.call("MULTI")
        assert c.call("SET", "a", 1) == b"QUEUED"
        for bad in (("NOSUCH",), ("GET",)):
            try:
                c.call(*bad)
                raise AssertionError("%r was queued" % (bad,))
            except RespError:
                pass
        try:
            c.call("EXEC")
            raise AssertionError("EXEC ran")
        except RespError as e:
            assert str(e) == "EXECABORT Transaction discarded because of previous errors.", e
        assert c.call("EXISTS", "a") == 0


@test
def a_pipeline_answers_each_command_in_its_place():
    """Commands of one partition run under one acquisition: what is refused among them, or fails, is answered where it stands, and
    the rest runs."""
    with Node("--node.threads=2") as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.call("SET", "{t}a", "1")
        c.call("LPUSH", "{t}list", "x")

        def told(replies):
            return [str(r).split(" ")[0] if isinstance(r, RespError) else r for r in replies]
        mixed = [("GET", "{t}a"), ("INCR", "{t}a"), ("GET", "{t}list"), ("NOSUCH", "{t}a"), ("GET", "{t}a", "b"), ("get", "{t}a"),
                 ("PING",), ("GET", "other"), ("INCR", "{t}list"), ("MGET", "{t}a", "other"), ("GET", "{t}a")]
        assert told(c.pipeline(mixed)) == [b"1", 2, "WRONGTYPE", "ERR", "ERR", b"2", b"PONG", None, "WRONGTYPE", [b"2", None], b"2"]
        # Behind the limit of memory writes are refused and reads are not, also between each other.
        c.call("CONFIG", "SET", "maxmemory", 1)
        while not isinstance(c.pipeline([("SET", "{t}b", 1)])[0], RespError):
            time.sleep(0.01)
        # EXEC is refused where one of its commands would be, and nothing is queued meanwhile.
        assert told(c.pipeline([("MULTI",), ("GET", "{t}a"), ("EXEC",)])) == [b"OK", "OOM", "EXECABORT"]
        waits = Resp(node.ports["resp"])
        c.call("CONFIG", "SET", "maxmemory", 0)
        while isinstance(c.pipeline([("SET", "{t}b", 1)])[0], RespError):
            time.sleep(0.01)
        assert waits.pipeline([("MULTI",), ("SET", "{t}b", "late")]) == [b"OK", b"QUEUED"]
        c.call("CONFIG", "SET", "maxmemory", 1)
        while not isinstance(c.pipeline([("SET", "{t}b", 1)])[0], RespError):
            time.sleep(0.01)
        (late,) = waits.pipeline([("EXEC",)])
        assert str(late) == "EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.", late
        c.call("DEL", "{t}b")
        refused = [("GET", "{t}a"), ("SET", "{t}b", 1), ("SET", "{t}b", 2), ("GET", "{t}b"), ("DEL", "{t}list"), ("INCR", "{t}a"), ("GET", "{t}a"),
                   ("SET", "other", 1), ("GET", "other"), ("GET", "{t}list")]
        assert told(c.pipeline(refused * 5)) == ([b"2", "OOM", "OOM", None, 1, "OOM", b"2", "OOM", None, None] +
                                                 [b"2", "OOM", "OOM", None, 0, "OOM", b"2", "OOM", None, None] * 4)
        c.call("CONFIG", "SET", "maxmemory", 0)
        while isinstance(c.pipeline([("SET", "{t}b", 1)])[0], RespError):
            time.sleep(0.01)
        # Who ends the connection in the middle is answered so far; nothing behind that runs.
        assert c.pipeline([("SET", "{t}c", 1), ("QUIT",)]) == [b"OK", b"OK"] and c.at_end()
        c = Resp(node.ports["resp"])
        c.send(b"".join(c.encode(*x) for x in (("INCR", "{t}c"), ("QUIT",), ("INCR", "{t}c"), ("INCR", "{t}c"))))
        assert c.reply() == 2 and c.reply() == b"OK" and c.at_end()
        assert Resp(node.ports["resp"]).call("GET", "{t}c") == b"2"


@test
def long_strings_are_answered_in_their_place():
    """They are written and read on another thread than their worker's; nobody can tell but by the time."""
    long = b"v" * 3_000_000
    with Node("--node.threads=1") as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.call("LPUSH", "{t}list", "x")
        for ack in ("leader", "quorum"):
            c.call("CONFIG", "SET", "kv.ack", ack)
            got = c.pipeline([("SET", "{t}a", long), ("STRLEN", "{t}a"), ("GET", "{t}a"), ("PING",), ("APPEND", "{t}a", long), ("SET", "{t}a", long, "NX"),
                              ("APPEND", "{t}list", long), ("GET", "{t}b"), ("GET", "{t}a"), ("SET", "{t}a", long, "EX", "100", "GET"), ("SETRANGE", "{t}a", "1", long),
                              ("INCR", "{t}n"), ("GET", "{t}a"), ("DEL", "{t}a", "{t}n")])
            assert str(got.pop(6)).startswith("WRONGTYPE"), got[6]
            assert got == [b"OK", len(long), long, b"PONG", 2 * len(long), None, None, long * 2, long * 2, 1 + len(long), 1, long + b"v", 2], [str(x)[:20] for x in got]
        many = [b"%030d" % i for i in range(100_000)]
        assert c.pipeline([("RPUSH", "l", *many), ("LLEN", "l"), ("HSET", "h", *many), ("HLEN", "h"), ("SADD", "s", *many), ("SCARD", "s")]) == \
            [100_000, 100_000, 50_000, 50_000, 100_000, 100_000]
        # Their replies are longer than what may wait, and nobody reads one before all is sent.
        c = Resp(node.ports["resp"])  # the kernel's buffers of the former have grown enough to take it all
        c.call("SET", "k" * 200, b"x" * 500)
        c.send(c.encode("GET", "k" * 200) * 60_000)
        c.sock.shutdown(socket.SHUT_WR)
        size, got = 60_000 * 508, len(c.buffer)
        while more := c.sock.recv(1 << 20):
            got += len(more)
        assert got == size, (got, size)
        c = Resp(node.ports["resp"])
        assert c.pipeline([("MULTI",), ("SET", "{t}a", long), ("GET", "{t}a"), ("EXEC",)])[3] == [b"OK", long]
        leaves = Resp(node.ports["resp"])
        leaves.send(leaves.encode("SET", "left", long) + leaves.encode("SET", "behind", "1"))
        leaves.close()
        eventually(lambda: c.call("GET", "behind") == b"1")
        assert c.call("SET", "last", long) == b"OK"
        node.kill()
        node.start()
        assert Resp(node.ports["resp"]).call("MGET", "{t}a", "left", "last") == [long] * 3


@test("slow")
def every_command_may_stand_in_a_transaction():
    """Nothing of the table ends the server or the connection when it is queued and run with plain arguments."""
    with Node("--node.threads=2") as node:
        node.start()
        c = Resp(node.ports["resp"])
        names = []
        for row in c.call("COMMAND"):
            names += [sub[0].decode().split("|") + [sub[1]] for sub in row[9]] or [[row[0].decode(), row[1]]]
        assert len(names) > 100
        for *name, arity in names:
            if name[0] in ("quit", "reset", "multi", "exec", "discard", "watch", "subscribe", "ssubscribe", "psubscribe", "hello"):
                continue
            for args in ("1", "key", "0"):
                command = name + [args] * (abs(arity) - len(name))
                before = c.call("PING")
                replies = c.pipeline([("MULTI",), command, ("EXEC",)])
                assert before == b"PONG" and replies[0] == b"OK", (command, replies)
                if name[0] in ("unsubscribe", "punsubscribe", "sunsubscribe"):
                    continue
                assert isinstance(replies[2], (list, RespError)), (command, replies)
                assert c.call("PING") == b"PONG", command
        c.call("MULTI")
        for command in (("INFO",), ("DBSIZE",), ("KEYS", "*"), ("SCAN", 0), ("RANDOMKEY",), ("FLUSHALL",), ("INFO", "keyspace")):
            assert c.call(*command) == b"QUEUED", command
        assert len(c.call("EXEC")) == 7


@test("slow")
def a_transaction_may_change_users_functions_and_databases():
    """Each command finds what those before it did, nobody comes in between, and who breaks off leaves no half."""
    library = "#!lua name=l\nredis.register_function('seven', function() return 7 end)"
    with Node("--node.threads=3") as node:
        node.start()
        c, other = Resp(node.ports["resp"]), Resp(node.ports["resp"])

        def transaction(*commands):
            return c.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]

        done = transaction(("SET", "n", 1), ("FUNCTION", "LOAD", library), ("FCALL", "seven", 0), ("FUNCTION", "LOAD", library), ("INCR", "n"))
        assert done[:3] == [b"OK", b"l", 7] and isinstance(done[3], RespError) and done[4] == 2, done
        payload = c.call("FUNCTION", "DUMP")
        done = transaction(("FUNCTION", "DELETE", "l"), ("FUNCTION", "RESTORE", payload), ("FCALL", "seven", 0), ("FUNCTION", "FLUSH"), ("FUNCTION", "LIST"))
        assert done == [b"OK", b"OK", 7, b"OK", []], done
        done = transaction(("ACL", "SETUSER", "ann", "on"), ("ACL", "SETUSER", "ann", "+get"), ("ACL", "DRYRUN", "ann", "get", "k"), ("ACL", "DELUSER", "ann"))
        assert done[:2] == [b"OK", b"OK"] and b"access" in done[2] and done[3] == 1, done
        done = transaction(("SWAPDB", 0, 1), ("GET", "n"), ("SELECT", 1), ("GET", "n"), ("SWAPDB", 0, 1), ("SELECT", 0))
        assert done == [b"OK", None, b"OK", b"2", b"OK", b"OK"], done
        c.call("WATCH", "n")
        other.call("INCR", "n")
        assert transaction(("FUNCTION", "LOAD", library)) is None
        assert c.call("FUNCTION", "LIST") == []

        crowd = Crowd(node.ports["resp"])
        crowd.start(look_for_halves)
        for i in range(60):
            breaks = Resp(node.ports["resp"])
            commands = [("MULTI",), ("INCR", "first"), ("ACL", "SETUSER", "user%d" % (i % 5), "on"), ("INCR", "last"), ("EXEC",)]
            breaks.send(b"".join(breaks.encode(*command) for command in commands))
            time.sleep(0.001 * (i % 4))
            breaks.close()  # with replies unread: a reset
        crowd.finish()
        first, last = c.call("MGET", "first", "last")  # transactions may still be running
        assert first == last != None


@test
def what_clients_ask_about_a_node_is_told():
    """INFO, the slow log, events of new keys and DEBUG OBJECT say what Redis says."""
    with Node("--resp.enable_debug_command=yes") as node:
        node.start()
        c, waits, hears = (Resp(node.ports["resp"]) for _ in range(3))

        def told(name):
            return next((line.split(":")[1] for line in c.call("INFO", "everything").decode().splitlines() if line.startswith(name + ":")), None)

        for i in range(3):
            c.call("SCRIPT", "LOAD", "return %d" % i)
        assert told("number_of_cached_scripts") == "3"
        c.call("SCRIPT", "FLUSH")
        assert told("number_of_cached_scripts") == "0"

        c.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        waits.send(waits.encode("BLPOP", "list", 0))
        eventually(lambda: told("total_blocking_keys") == "1")
        assert told("total_blocking_keys_on_nokey") == "0"

        def slow():
            return [row[3] for row in c.call("SLOWLOG", "GET", -1)]

        assert [b"BLPOP", b"list", b"0"] not in slow()
        c.call("RPUSH", "list", 1)
        assert waits.reply() == [b"list", b"1"]
        assert slow().count([b"BLPOP", b"list", b"0"]) == 1 and told("total_blocking_keys") == "0"

        c.call("CONFIG", "SET", "notify-keyspace-events", "En")
        assert c.call("CONFIG", "GET", "notify-keyspace-events")[1] == b"nE"
        hears.call("PSUBSCRIBE", "*")
        for command in (("SET", "k", 1), ("SET", "k", 2), ("RPUSH", "l", 1), ("RENAME", "l", "m")):
            c.call(*command)
        assert [hears.reply()[2:] for _ in range(3)] == [[b"__keyevent@0__:new", key] for key in (b"k", b"l", b"m")]

        c.call("CONFIG", "RESETSTAT")
        c.pipeline([("EVAL", "return redis.error_reply('MY_CODE said')", 0)] * 2)
        assert told("errorstat_MY_CODE") == "count=2" and told("errorstat_OTHER") is None
        c.pipeline([("EVAL_RO", "return redis.call('set', 'x', 'y')", 1, "x")])
        assert "calls=0," in told("cmdstat_set") and "rejected_calls=1," in told("cmdstat_set")
        c.call("CONFIG", "RESETSTAT")
        assert told("errorstat_MY_CODE") is None

        waits.pipeline([("MULTI",), ("SET", "k", "x" * 5000)])
        memory = [int(n) for n in re.findall(rb" multi-mem=(\d+) ", c.call("CLIENT", "LIST"))]
        assert len(memory) == 3 and sum(n > 5000 for n in memory) == 1, memory

        used = int(re.search(rb" lru:(\d+)", c.call("DEBUG", "OBJECT", "k"))[1])
        assert (int(time.time()) - used) % (1 << 24) < 60


def look_for_halves(crowd, c):
    while crowd.going():
        first, last = c.call("MGET", "first", "last")
        assert first == last, (first, last)


def fill(c, prefix, n):
    for first in range(0, n, 500):
        c.call("MSET", *[x for i in range(first, first + 500) for x in ("%s%d" % (prefix, i), i)])


def add_and_remove(crowd, c):
    """Lets the tables grow and shrink: more keys come and go than are there for good."""
    while crowd.going():
        for first in range(0, 40000, 500):
            c.call("MSET", *[x for i in range(first, first + 500) for x in ("passing:%d" % i, i)])
        for first in range(0, 40000, 500):
            c.call("DEL", *["passing:%d" % i for i in range(first, first + 500)])


def list_keys(crowd, c, stable):
    while crowd.going():
        got = c.call("KEYS", "*")
        unique = set(got)
        assert len(unique) == len(got), "a key came twice"
        assert stable <= unique, "%d keys were missing" % len(stable - unique)
        assert all(k in stable or k.startswith(b"passing:") for k in unique)
        crowd.add("listed", 1)


@test("slow")
def keys_goes_in_slices_and_is_exact():
    n = 60000
    for options in (["--node.threads=1"], ["--node.threads=2", "--kv.ack=quorum"]):
        with Node(*options) as node:
            node.start()
            port = node.ports["resp"]
            c = Resp(port)
            fill(c, "stable:", n)
            stable = {b"stable:%d" % i for i in range(n)}
            c.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
            c.call("SLOWLOG", "RESET")
            before = node.metric("gomsg_worker_turns_total")
            assert set(c.call("KEYS", "*")) == stable
            # A slice is 2,048 keys at most, and others have their turn between two.
            assert node.metric("gomsg_worker_turns_total") - before >= n // 2048
            assert [b"KEYS", b"*"] in [row[3] for row in c.call("SLOWLOG", "GET", -1)]
            assert set(c.call("KEYS", "stable:12?4*")) == {k for k in stable if k.startswith(b"stable:12") and k[10:11] == b"4"}
            assert c.pipeline([("KEYS", "*"), ("PING",), ("KEYS", "none"), ("PING",)])[1:] == [b"PONG", [], b"PONG"]
            crowd = Crowd(port)
            crowd.start(add_and_remove)
            for _ in range(2):
                crowd.start(list_keys, stable)
            crowd.finish()
            assert crowd.sums["listed"] > 0
            # Who leaves without waiting costs nothing but that; who says that nothing more comes still reads the reply.
            for _ in range(20):
                gone = Resp(port)
                gone.send(gone.encode("KEYS", "*"))
                gone.sock.close()
            # CLIENT REPLY leaves its reply out, too, short or long.
            for pattern in ("*", "none"):
                c.send(c.encode("CLIENT", "REPLY", "SKIP") + c.encode("KEYS", pattern) + c.encode("PING"))
                assert c.reply() == b"PONG"
                c.send(c.encode("CLIENT", "REPLY", "OFF") + c.encode("KEYS", pattern) + c.encode("CLIENT", "REPLY", "ON") + c.encode("PING"))
                assert c.reply() == b"OK" and c.reply() == b"PONG"
            half = Resp(port)
            half.send(half.encode("KEYS", "stable:*"))
            half.sock.shutdown(socket.SHUT_WR)
            assert len(half.reply()) == n and half.at_end()
            assert c.call("PING") == b"PONG"


@test
def a_hyperloglog_is_the_same_after_a_kill():
    """One element changes a few of its 12 KiB, and only those are in the log."""
    with Node() as node:
        node.start()
        c = Resp(node.ports["resp"])
        for key in ("singly", "at once"):
            c.call("PFADD", key, *range(1000))
            assert c.call("PFDEBUG", "TODENSE", key) == 1
        assert c.pipeline([("PFADD", "singly", i) for i in range(1000, 2000)]).count(1) > 900
        assert c.call("PFADD", "at once", *range(1000, 2000)) == 1
        want = c.call("GET", "at once")
        assert c.call("GET", "singly") == want
        count = c.call("PFCOUNT", "singly")
        node.kill()
        node.start()
        c = Resp(node.ports["resp"])
        assert c.call("GET", "singly")[8:16] == count.to_bytes(8, "little")
        assert c.call("GET", "singly")[16:] == want[16:] and c.call("GET", "at once") == want


@test
def newer_commands_are_whole_after_a_kill():
    """Commands that came after Redis 7.2 write what others do: what they took away stays away, and an expiry goes with its key."""
    with Node() as node:
        node.start()
        c = Resp(node.ports["resp"])
        c.pipeline([("SET", "swapped", 1), ("SET", "kept", 1), ("SET", "gone", 1), ("SET", "released", 1), ("HSET", "h", "a", 1, "b", 2, "c", 3)])
        assert c.pipeline([("SET", "swapped", 2, "IFEQ", 1), ("SET", "kept", 2, "IFEQ", 5), ("DELEX", "gone", "IFNE", 5), ("DELIFEQ", "released", 1),
                           ("HGETDEL", "h", "FIELDS", 2, "a", "c"), ("MSETEX", 3, "x", 1, "y", 2, "z", 3, "EX", 1000)]) == [b"OK", None, 1, 1, [b"1", b"3"], 1]
        c.pipeline([("XADD", "s", "%d-1" % i, "a", i) for i in range(1, 10)])
        c.pipeline([command for g in ("g", "h") for command in (("XGROUP", "CREATE", "s", g, 0), ("XREADGROUP", "GROUP", g, "c", "STREAMS", "s", ">"))])
        assert c.pipeline([("XACKDEL", "s", "g", "IDS", 1, "1-1"), ("XACKDEL", "s", "g", "ACKED", "IDS", 1, "2-1"), ("XDELEX", "s", "DELREF", "IDS", 1, "3-1"),
                           ("XACK", "s", "g", "4-1", "6-1"), ("XACK", "s", "h", "4-1", "6-1"), ("XTRIM", "s", "MAXLEN", 5, "ACKED"),
                           ("XTRIM", "s", "MAXLEN", 4, "DELREF")]) == [[1], [2], [1], 2, 2, 2, 1]

        c.pipeline([("HSET", "timed", "a", 1, "b", 2, "c", 3, "d", 4), ("HPEXPIREAT", "timed", 4102444800000, "FIELDS", 3, "a", "b", "c"),
                    ("HPERSIST", "timed", "FIELDS", 1, "a"), ("HINCRBY", "timed", "b", 5), ("HSET", "timed", "c", 5), ("HEXPIRE", "timed", 0, "FIELDS", 1, "d")])
        timed = [("HPEXPIRETIME", "timed", "FIELDS", 4, "a", "b", "c", "d"), ("HMGET", "timed", "a", "b", "c", "d")]
        assert c.pipeline(timed) == [[-1, 4102444800000, -1, -2], [b"1", b"7", b"5", None]]
        c.pipeline([("HSETEX", "short", "PX", 200, "FIELDS", 1, "a", 1), ("HSET", "part", "a", 1, "b", 2), ("HPEXPIRE", "part", 200, "FIELDS", 1, "a")])
        eventually(lambda: c.pipeline([("EXISTS", "short"), ("HKEYS", "part")]) == [0, [b"b"]])

        def state():
            return c.pipeline([*timed, ("EXISTS", "short"), ("HGETALL", "part"),
                               ("MGET", "swapped", "kept", "gone", "released", "x", "y", "z"), ("HGETALL", "h"), ("XRANGE", "s", "-", "+"), ("XPENDING", "s", "g"),
                               ("XPENDING", "s", "h"), ("XINFO", "STREAM", "s"), ("PEXPIRETIME", "x"), ("PEXPIRETIME", "z"), ("DEBUG", "DIGEST")])
        whole = state()
        before = whole[4:]
        assert before[0] == [b"2", b"1", None, None, b"1", b"2", b"3"] and before[1] == [b"b", b"2"], before
        assert [e[0] for e in before[2]] == [b"5-1", b"7-1", b"8-1", b"9-1"] and before[3][0] == 4 and before[4][0] == 5, before
        node.kill()
        node.start()
        c = Resp(node.ports["resp"])
        assert state() == whole, (state(), whole)


@test("slow")
def keys_make_room_for_others_and_stay_away_after_a_kill():
    """Wherever the writes go, none is refused, and a key that is used stays."""
    def tells(name):
        return int(re.search(rb"%s:(\d+)" % name, c.call("INFO")).group(1))

    with Node() as node:
        node.start()
        c, told = Resp(node.ports["resp"]), Resp(node.ports["resp"])
        c.call("CONFIG", "SET", "notify-keyspace-events", "Ee")
        assert told.call("SUBSCRIBE", "__keyevent@0__:evicted")[2] == 1
        limit = tells(b"used_memory") + (8 << 20)
        c.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "maxmemory", limit)
        c.call("SET", "used", 1)
        assert set(c.pipeline([("GET", "used")] * 100)) == {b"1"}
        for name in ("everywhere:%d", "{here}:%d"):
            for i in range(0, 16000, 500):
                assert set(c.pipeline([("SET", name % k, b"v" * 1000) for k in range(i, i + 500)])) == {b"OK"}
        eventually(lambda: tells(b"used_memory") <= limit)
        c.call("CONFIG", "SET", "maxmemory", 0)
        gone, left = tells(b"evicted_keys"), c.call("DBSIZE")
        assert gone + left == 32001 and left > 1000, (gone, left)
        assert told.reply()[1] == b"__keyevent@0__:evicted"
        node.kill()
        node.start()
        c = Resp(node.ports["resp"])
        assert c.call("DBSIZE") == left and c.call("GET", "used") == b"1"


@test
def hits_and_misses_of_every_reader_are_counted_and_told():
    with Node() as node:
        node.start()
        c, told = Resp(node.ports["resp"]), Resp(node.ports["resp"])
        c.call("CONFIG", "SET", "notify-keyspace-events", "Em")
        assert c.call("CONFIG", "GET", "notify-keyspace-events")[1] == b"Em"
        assert told.call("SUBSCRIBE", "__keyevent@0__:keymiss")[2] == 1
        c.pipeline([("SET", "s", 1), ("HSET", "h", "f", 1), ("DEL", "never"), ("CONFIG", "RESETSTAT")])
        c.pipeline([("GET", "s"), ("GET", "a"), ("HGET", "h", "none"), ("HGET", "b", "f"), ("MGET", "s", "c"), ("MULTI",), ("LLEN", "d"), ("EXEC",),
                    ("EVAL_RO", "return redis.call('ZCARD', KEYS[1])", 1, "e")])
        assert [told.reply()[2] for _ in range(5)] == [b"a", b"b", b"c", b"d", b"e"]
        assert re.findall(rb"keyspace_(?:hits|misses):(\d+)", c.call("INFO", "stats")) == [b"3", b"5"]


@test
def a_hash_of_512_fields_keeps_their_order():
    with Node() as node:
        node.start()
        c, fields = Resp(node.ports["resp"]), [b"f%d" % i for i in range(512)]
        c.call("HSET", "h", *(word for field in fields for word in (field, 1)))
        assert (c.call("HKEYS", "h"), c.call("OBJECT", "ENCODING", "h")) == (fields, b"listpack")
        assert (c.call("HSET", "h", "more", 1), c.call("OBJECT", "ENCODING", "h")) == (1, b"hashtable")


@test
def no_call_of_a_library_of_lua_ends_the_node():
    deep = "string.rep('a', 300000), string.rep('a?', 300000)"
    wide = "local s, t = string.rep('x', 1000000), {} for i = 1, 2300 do t[i] = s end "
    with Node() as node:
        c = Resp(node.start().ports["resp"])
        for script, words in (
            ("return {unpack({1, 2, 3}, 0, 2147483647)}", "too many results to unpack"),
            ("return {unpack({1, 2, 3}, -2147483648, 2147483647)}", "too many results to unpack"),
            *(("return string.%s(%s)" % (f, deep), "pattern too complex") for f in ("find", "match")),
            *(("return string.%s(%s)()" % (f, deep), "pattern too complex") for f in ("gmatch", "gfind")),
            ("return string.gsub(%s, '')" % deep, "pattern too complex"),
            (wide + "return #cjson.encode(t)", "would be longer"),
            (wide + "return #cjson.new().encode(t)", "would be longer"),
            ("local j = cjson.new() j.encode_sparse_array(false, 0) return j.encode({[2^30] = 1})", "would be longer"),
            ("local t = {} t.a = t t.b = t return cjson.encode(t)", "excessive nesting (1001)"),
            ("table.insert(redis, 'for the next script')", "Attempt to modify a readonly table"),
            ("return string.match()", "user_script:1: bad argument #1 to 'match'"),
        ):
            (said,) = c.pipeline([("EVAL", script, 0)])
            assert isinstance(said, RespError) and words in str(said), (script, said)
        for script, value in (
            ("local s = string.rep('a?', 300000) return (s:find(s, 1, true))", 1),
            ("return #string.match(string.rep('a', 4000), string.rep('a?', 4000))", 4000),
            ("local j = cjson.new() j.encode_sparse_array(true) return j.encode({[2^30] = 1})", b'{"1073741824":1}'),
        ):
            assert c.call("EVAL", script, 0) == value, script
        c.send(c.encode("EVAL", "local t = {} t[1] = t t[2] = t return t", 0) + c.encode("PING"))
        assert set(iter(c.line, b"+PONG")) == {b"*2", b"-ERR reached lua stack limit"}


@test
def what_a_script_wants_unreplicated_is_kept_all_the_same():
    with Node() as node:
        node.start()
        script = "redis.set_repl(redis.REPL_NONE) return redis.call('INCR', KEYS[1])"
        assert Resp(node.ports["resp"]).call("EVAL", script, 1, "k") == 1
        node.kill()
        node.start()
        assert Resp(node.ports["resp"]).call("GET", "k") == b"1"


@test
def subscriptions_are_confirmed_whatever_client_reply_says():
    """As Redis has it: they are pushes, which CLIENT REPLY holds none of back."""
    with Node() as node:
        node.start()
        for word in ("OFF", "SKIP"):
            c = Resp(node.ports["resp"])
            c.send(c.encode("CLIENT", "REPLY", word) + c.encode("SUBSCRIBE", "news"))
            assert c.reply() == [b"subscribe", b"news", 1]
            assert Resp(node.ports["resp"]).call("PUBLISH", "news", word) == 1
            assert c.reply() == [b"message", b"news", word.encode()]
            c.close()


@test
def shutdown_ends_the_node_in_order():
    """Nobody is answered, all connections end, and what was answered before is there again, a library of functions, too."""
    with Node() as node:
        node.start()
        Resp(node.ports["resp"]).call("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('up', function(keys) return redis.call('INCR', keys[1]) end)")
        node.kill()
        for words in ((), ("SAVE",), ("NOSAVE", "NOW", "FORCE")):
            node.start()
            c, other = Resp(node.ports["resp"]), Resp(node.ports["resp"])
            n = c.call("FCALL", "up", 1, "starts")
            c.send(c.encode("SHUTDOWN", *words))
            assert c.at_end() and other.at_end() and node.wait() == 0
        assert n == 3 and b'by=SHUTDOWN' in node.log().encode()


@test
def databases_keep_their_places_after_a_kill():
    with Node("--node.threads=3") as node:
        node.start()
        port = node.ports["resp"]
        crowd = [Resp(port) for _ in range(6)]
        for i, c in enumerate(crowd):
            c.call("SELECT", i % 2)
        for i in range(50):
            # Whoever asks between two exchanges finds the database that has the name now; two at once take turns.
            crowd[0].send(crowd[0].encode("SWAPDB", 0, 1))
            crowd[1].send(crowd[1].encode("SWAPDB", 1, 2))
            assert crowd[0].reply() == crowd[1].reply() == b"OK"
            crowd[2].call("SET", "k", i)
            assert crowd[4].call("GET", "k") == b"%d" % i
        crowd[3].call("SET", "one", 1)
        node.kill()
        node.start()
        c = Resp(port)
        assert c.call("GET", "k") == b"49"
        c.call("SELECT", 1)
        assert c.call("GET", "one") == b"1"


if __name__ == "__main__":
    run_tests()
