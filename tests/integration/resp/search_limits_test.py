"""Search at the server's limits: memory, names, cursors, killed clients and old topologies."""

import site
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster
from node import Node, eventually
from refusals import command_error
from routed_clients import RoutedRedis
from runner import run_tests, test
from wire import Resp

SCHEMA = ("PREFIX", 1, "doc", "SCHEMA", "text", "TEXT", "tag", "TAG")


def small_node(*args: str) -> Node:
    return Node("--cluster.total_partitions=4", "--log.fsync=never", *args)


def distinct_words(count: int) -> str:
    return " ".join(f"{i:x}" for i in range(count))


def await_count(r: Resp, index: int, count: int) -> None:
    eventually(lambda: r.call("FT.SEARCH", index, "*", "LIMIT", 0, 0) == [count], retry=("OOM",))


@test(cases={"many_words": (1, "text"), "many_indexes": (40, "tag")})
def a_document_cannot_exceed_the_memory_limit(indexes: int, field: str) -> None:
    with small_node() as node:
        node.start()
        r = node.resp()
        for index in range(indexes):
            r.call("FT.CREATE", index, *SCHEMA)
        node.gomsg("config", "set", "node.memory_limit", str(node.rss() + (64 << 20)))
        r.call("HSET", "doc:small", "text", "x")
        r.call("HSET", "doc:large", field, distinct_words(1_000_000) if field == "text" else "x" * 2_000_000)
        replies = r.pipeline([("FT.SEARCH", index, "*", "LIMIT", 0, 0) for index in range(indexes)])
        assert all(reply == [2] or "OOM" in str(reply) for reply in replies), replies
        assert any("the index is incomplete" in str(reply) for reply in replies), replies
        r.call("DEL", "doc:large")
        node.gomsg("config", "set", "node.memory_limit", "0")  # a sanitizer keeps freed memory
        for index in range(indexes):
            await_count(r, index, 1)


@test
def a_query_ends_on_all_nodes_when_its_client_is_killed() -> None:
    def is_idle() -> bool:
        before = {node: node.cpu_seconds() for node in nodes}
        time.sleep(0.5)
        return all(node.cpu_seconds() - before[node] < 0.03 for node in nodes)

    with Cluster(3) as cluster:
        cluster.wait_healthy()
        nodes = cluster.living()
        r = nodes[0].resp()
        r.call("FT.CREATE", 0, *SCHEMA)
        RoutedRedis(nodes).call("HSET", "doc", "text", distinct_words(50_000))
        await_count(r, 0, 1)
        eventually(is_idle)
        start = {node: node.cpu_seconds() for node in nodes}
        r.send(r.encode("FT.SEARCH", 0, "|".join(["%%%zzzzzz%%%"] * 50_000), "TIMEOUT", 0))
        eventually(lambda: all(node.cpu_seconds() > start[node] + 0.2 for node in nodes))
        await_count(nodes[0].resp(), 0, 1)
        nodes[0].resp().call("CLIENT", "KILL", "TYPE", "normal")
        eventually(is_idle)


@test
def a_connection_reset_ends_a_query_but_not_its_transaction() -> None:
    with small_node() as node:
        node.start()
        r = node.resp()
        r.call("FT.CREATE", 0, *SCHEMA)
        r.call("HSET", "doc", "text", distinct_words(50_000))
        await_count(r, 0, 1)
        slow_query = ("FT.SEARCH", 0, "|".join(["%%%zzzzzz%%%"] * 50_000), "TIMEOUT", 0)
        r.pipeline([("MULTI",), ("INCR", "steps"), slow_query, ("INCR", "steps")])
        start = node.cpu_seconds()
        r.send(r.encode("EXEC"))
        eventually(lambda: node.cpu_seconds() > start + 0.2)
        r.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        r.close()
        assert node.resp().call("INCR", "steps") == 3


@test(cases={"whole_renames": (False,), "whole_transactions": (True,)})
def a_query_sees_no_partial_write(in_transaction: bool) -> None:
    # The documents total 3 MiB: the indexer yields several times, and exceeds 4 MiB if it copies them twice.
    count = 600

    def rename_all() -> None:
        writer = node.resp()
        for turn in range(150):
            renames = [("RENAME", f"doc{{a}}{i}:{turn % 3}", f"doc{{a}}{i}:{(turn + 1) % 3}") for i in range(count)]
            writer.pipeline([("MULTI",), *renames, ("EXEC",)] if in_transaction else renames)

    with small_node() as node, ThreadPoolExecutor() as pool:
        node.start()
        r = node.resp()
        r.call("FT.CREATE", 0, *SCHEMA)
        r.pipeline([("HSET", f"doc{{a}}{i}:0", "text", distinct_words(20), "tag", "x" * i * 16) for i in range(count)])
        writing = pool.submit(rename_all)
        while not writing.done():
            counts = {total for (total,) in r.pipeline([("FT.SEARCH", 0, "*", "LIMIT", 0, 0)] * 50)}
            assert counts == {count}, counts
        writing.result()


@test
def an_expired_field_does_not_match_before_it_is_deleted() -> None:
    keys = [f"doc{i}" for i in range(1000)]

    def expire(field: str, ms: int) -> None:
        r.pipeline([("HPEXPIRE", key, ms, "FIELDS", 1, field) for key in keys])

    def counts_without(field: str) -> list[int]:
        eventually(lambda: not any(r.pipeline([("HEXISTS", key, field) for key in keys])))
        return [r.call("FT.SEARCH", 0, query, "LIMIT", 0, 0)[0] for query in ("word", "-word", "@tag:{t}", "*")]

    with small_node() as node:
        node.start()
        r = node.resp()
        r.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        r.call("FT.CREATE", 0, *SCHEMA)
        r.pipeline([("HSET", key, "text", "word", "tag", "t", "unindexed", "x") for key in [*keys, "doc:kept"]])
        expire("tag", 10**9)
        assert counts_without("absent") == [1001, 0, 1001, 1001]
        expire("text", 50)
        assert counts_without("text") == [1, 1000, 1001, 1001]
        expire("tag", 50)
        expire("unindexed", 500)
        assert counts_without("tag")[2] == 1
        assert counts_without("unindexed") == [1, 0, 1, 1]
        r.call("HSET", keys[0], "text", "word")
        assert counts_without("tag") == [2, 0, 1, 2]


@test
def names_and_cursors_are_limited() -> None:
    with small_node() as node:
        node.start()
        r = node.resp()
        name = "n" * 512
        r.call("FT.CREATE", name, *SCHEMA)
        assert "limit of 512" in command_error(r, "FT.CREATE", name + "n", *SCHEMA)
        assert "limit of 512" in command_error(r, "FT.ALIASADD", name + "n", name)
        assert "no such index" in command_error(r, "FT.INFO", name + "n")
        r.pipeline([("HSET", f"doc{i}", "text", "x") for i in range(2)])
        query = ("FT.AGGREGATE", name, "*", "WITHCURSOR", "COUNT", 1)
        cursors = [cursor for _, cursor in r.pipeline([query] * 1024)]
        assert "limit of 1024" in command_error(r, *query)
        r.call("FT.CURSOR", "DEL", name, cursors[0])
        r.call(*query)


@test("long")
def indexes_are_limited() -> None:
    with small_node() as node:
        node.start()
        r = node.resp()
        for index in range(4096):
            r.call("FT.CREATE", index, *SCHEMA)
        assert "limit of 4096" in command_error(r, "FT.CREATE", "more", *SCHEMA)
        r.call("HSET", "doc", "text", "x")
        await_count(r, 4095, 1)


@test
def a_search_needs_access_to_database_0() -> None:
    with small_node() as node:
        node.start()
        r = node.resp()
        r.call("FT.CREATE", 0, *SCHEMA)
        r.call("ACL", "SETUSER", "other", "on", "nopass", "+@all", "~*", "db=1")
        r.call("AUTH", "other", "")
        r.call("SELECT", 1)
        assert "NOPERM" in command_error(r, "FT.SEARCH", 0, "*")
        assert "NOPERM" in command_error(r, "FT.DROPINDEX", 0, "DD")


@test("slow", "faults")
def a_node_with_an_old_topology_does_not_deny_an_index() -> None:
    with Cluster(3) as cluster:
        stale, *others = cluster.living()
        stale.stop()
        others[0].resp().call("FT.CREATE", 0, *SCHEMA)
        for node in others:
            node.kill()
        stale.start(wait="resp")
        r = stale.resp()
        eventually(lambda: "LOADING" not in command_error(r, "FT.INFO", 0))
        assert "CLUSTERDOWN" in command_error(r, "FT.INFO", 0)
        assert "CLUSTERDOWN" in command_error(r, "FT._LIST")
        stale.kill()


run_tests()
