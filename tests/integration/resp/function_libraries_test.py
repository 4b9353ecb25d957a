"""A change of one function library neither conflicts with nor reloads the others."""

import re
import site
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster
from node import PATIENCE, Node
from runner import run_tests, test

# Running the source again resets the count.
COUNTER = "#!lua name=counter\nlocal n = 0 redis.register_function('count', function() n = n + 1 return n end)"
LONGEST = 1019 << 10  # leaves no room for the index


def library(name, *functions, size=0):
    lines = (f"redis.register_function('{f}', function() return '{name}' end)\n" for f in functions)
    return f"#!lua name={name}\n{''.join(lines)}".ljust(size)


def ask(c, *command):
    return c.pipeline([command])[0]


def load_all(c, sources):
    answers = c.pipeline([("FUNCTION", "LOAD", source) for source in sources])
    assert all(isinstance(answer, bytes) for answer in answers), answers


def info(c, field):
    return int(re.search(rf"\n{field}:(\d+)", c.call("INFO", "memory").decode())[1])


def totals(c):
    return info(c, "number_of_libraries"), info(c, "number_of_functions")


@test
def concurrent_changes_conflict_only_over_names():
    options = "--cluster.total_partitions=4", f"--cluster.failure_timeout={3 * PATIENCE:.0f}s"
    with Cluster(3, *options) as cluster, ThreadPoolExecutor(60) as pool:
        clients = [m.resp(30 * PATIENCE) for m in cluster.members * 20]
        c = clients[0]

        def on_all(action):
            return list(pool.map(action, clients, range(60)))

        load_all(c, [COUNTER])
        assert c.call("FCALL", "count", 0) == 1
        on_all(lambda c, i: load_all(c, (library(f"l{i}_{k}", f"f{i}_{k}") for k in range(20))))
        assert on_all(lambda c, i: c.call("FCALL", f"F{59 - i}_7", 0)) == [b"l%d_7" % (59 - i) for i in range(60)]
        for same_function in True, False:
            sources = [library(f"r{i}", "wanted") if same_function else library("r", f"g{i}") for i in range(60)]
            answers = list(pool.map(lambda c, source: ask(c, "FUNCTION", "LOAD", source), clients, sources))
            assert sum("already exists" in str(answer) for answer in answers) == 59, answers
        assert totals(c) == (1203, 1203)
        payload = c.call("FUNCTION", "DUMP")
        deleted = on_all(lambda c, i: c.pipeline([("FUNCTION", "DELETE", f"L{i}_{k}") for k in range(20)]))
        assert deleted == [[b"OK"] * 20] * 60 and totals(c) == (3, 3)
        assert all("not found" in str(x) for x in on_all(lambda c, i: ask(c, "FCALL", f"f{59 - i}_7", 0)))
        assert c.call("FCALL", "count", 0) == 2

        # Cluster clients send these to every node.
        for command, count in (("RESTORE", payload, "FLUSH"), 1203), (("FLUSH",), 0):
            assert list(pool.map(lambda c, args: c.call("FUNCTION", *args), clients[:3], [command] * 3)) == [b"OK"] * 3
            assert [totals(c) for c in clients[:3]] == [(count, count)] * 3


@test
def restore_moves_functions_between_libraries_and_calls_load_only_their_own():
    count = 600  # several batches
    with Node() as node:
        c = node.start().resp(30 * PATIENCE)
        load_all(c, (library(f"l{i}", f"f{i}") for i in range(count)))
        payload = c.call("FUNCTION", "DUMP")
        c.call("FUNCTION", "FLUSH")
        load_all(c, [library("other", "f99")])  # of the payload's last library
        for policy in "APPEND", "REPLACE":
            assert "Function f99 already exists" in str(ask(c, "FUNCTION", "RESTORE", payload, policy))
            assert totals(c) == (1, 1)
        c.call("FUNCTION", "RESTORE", payload, "FLUSH")
        assert c.call("FUNCTION", "DUMP") == payload
        c.call("FUNCTION", "FLUSH")
        load_all(c, (library(f"l{i}", f"f{count - 1 - i}") for i in range(count)))
        calls = [("FCALL", f"f{i}", 0) for i in range(count)]
        names = [b"l%d" % i for i in range(count)]
        assert c.pipeline(calls) == names[::-1]
        c.call("FUNCTION", "RESTORE", payload, "REPLACE")
        assert c.pipeline(calls) == names and totals(c) == (count, count)

        node.restart()
        c = node.resp()
        assert c.call("FCALL", "f1", 0) == b"l1" and len(c.call("FUNCTION", "LIST")) == count
        with_one = info(c, "used_memory_vm_functions")
        assert c.pipeline(calls) == names
        assert info(c, "used_memory_vm_functions") > with_one + 100 * count


@test
def indexed_and_unindexed_libraries_share_their_names():
    with Node() as node:
        c = node.start().resp()
        load_all(c, [library("Large", "a", "b", size=LONGEST), library("small", "c")])
        node.restart()
        c = node.resp()
        for source in library("x", "A"), library("x", "C", size=LONGEST), library("large", "d"):
            assert "already exists" in str(ask(c, "FUNCTION", "LOAD", source))
        assert [(row[1], len(row[5])) for row in c.call("FUNCTION", "LIST")] == [(b"Large", 2), (b"small", 1)]
        assert c.call("FCALL", "b", 0) == b"Large" and totals(c) == (2, 3)
        payload = c.call("FUNCTION", "DUMP")
        c.call("FUNCTION", "LOAD", "REPLACE", library("large", "a"))
        c.call("FUNCTION", "LOAD", "REPLACE", library("small", "b", size=LONGEST))
        assert [c.call("FCALL", f, 0) for f in "ab"] == [b"large", b"small"] and totals(c) == (2, 2)
        c.call("FUNCTION", "RESTORE", payload, "REPLACE")
        assert [c.call("FCALL", f, 0) for f in "abc"] == [b"Large", b"Large", b"small"]
        c.call("FUNCTION", "FLUSH")
        assert "not found" in str(ask(c, "FCALL", "a", 0)) and totals(c) == (0, 0)


if __name__ == "__main__":
    run_tests()
