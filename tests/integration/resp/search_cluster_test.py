"""Search in a cluster: every node returns the whole result or an error, also while keys and leaders move."""

import contextlib
import shlex
import site
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from linked_clusters import follow, regions
from local_cluster import Cluster
from node import eventually
from redis_mode import change_mode
from refusals import command_error
from resp_commands import client
from routed_clients import RoutedRedis
from runner import run_tests, test
from search_documents import assert_has, create, fill, found, vector
from wire import RespError


def filled(cluster, count):
    cluster.wait_healthy()
    r = RoutedRedis(cluster.members)
    create(r)
    fill(r, range(count))
    return r


@test
def any_node_answers_for_all_partitions():
    with Cluster(3) as cluster:
        r, readers = filled(cluster, 0), [client(node) for node in cluster.members]
        for n in range(90):
            fill(r, [n])
            assert found(readers[n % 3]) == list(range(n + 1))
        for c in readers:
            assert_has(c, range(90))
            page = c.call(*shlex.split("FT.SEARCH i dog SORTBY n DESC LIMIT 5 2 RETURN 1 tag"))
            assert page == [45, b"d:79", [b"tag", b"t1"], b"d:77", [b"tag", b"t2"]]
            knn = "FT.SEARCH", "i", "*=>[KNN 7 @v $v]", "PARAMS", 2, "v", vector(40), "DIALECT", 2
            assert c.call(*knn, *shlex.split("NOCONTENT SORTBY n LIMIT 1 2")) == [7, b"d:38", b"d:39"]
            sums = c.call(*shlex.split("FT.AGGREGATE i * GROUPBY 1 @tag REDUCE SUM 1 @n AS s SORTBY 2 @s DESC MAX 1"))
            assert sums == [3, [b"tag", b"t2", b"s", b"%d" % sum(range(2, 90, 3))]]
            assert c.call("FT.TAGVALS", "i", "tag") == [b"t0", b"t1", b"t2"]
            assert "Syntax error" in command_error(c, "FT.SEARCH", "i", "@n:[")
        r.call("FT.DROPINDEX", "i", "DD")
        assert r.on_each_node("DBSIZE") == [0, 0, 0] and r.on_each_node("FT._LIST") == [[], [], []]


@test("faults", "slow")
def a_search_waits_for_a_failover_and_fails_without_a_majority():
    with Cluster(3, "--kv.ack=quorum") as cluster:
        filled(cluster, 200)
        first, second, last = cluster.members
        # Followers have indexed the documents before any query or election asks for them.
        sizes = lambda: {client(node).call("INFO", "search") for node in cluster.members}  # noqa: E731
        eventually(lambda: all(int(size.rsplit(b":", 1)[1]) > 200 * 500 for size in sizes()))
        first.kill()
        assert_has(client(last), range(200))
        second.kill()
        assert command_error(client(last), "FT.SEARCH", "i", "*").startswith("CLUSTERDOWN")
        # For all that this node knows, the others have dropped the index.
        assert command_error(client(last), "FT.CREATE", "i", "SCHEMA", "a", "TAG").startswith("CLUSTERDOWN")
        cluster.start(1, 2).wait_healthy(60)
        for node in cluster.members:
            node.wait_ready()
            assert_has(client(node), range(200))


@contextlib.contextmanager
def searching(nodes, expected):
    stop = threading.Event()

    def search():
        answers = 0
        while not stop.wait(0.002):
            try:
                assert found(client(nodes[answers % len(nodes)])) == expected
                answers += 1
            except RespError as e:  # a change of the mode pauses all keys,
                assert str(e).startswith("LOADING"), e
            except (ConnectionError, EOFError):  # and then disconnects the clients
                pass
        return answers

    with ThreadPoolExecutor() as pool:
        result = pool.submit(search)
        try:
            yield
        finally:
            stop.set()
        assert result.result() > 0


@test("slow")
def results_stay_whole_through_splits_and_mode_changes():
    with Cluster(3, "--cluster.total_partitions=4") as cluster:
        filled(cluster, 600)
        nodes = cluster.members
        with searching(nodes, list(range(600))):
            admin(nodes[0], "config", "set", "cluster.total_partitions", "6")
            eventually(
                lambda: admin(nodes[0], "partitions", "splits").items() >= {("phase", "done"), ("partitions", 6)}, 120
            )
            for mode in "primary", "cluster":
                change_mode(nodes, mode)
                for node in nodes:
                    assert_has(client(node), range(600))


@test("slow", "faults")
def a_standby_searches_before_and_after_its_promotion():
    with regions(1, 3) as (source, standby):
        r = client(source.members[0])
        create(r)
        fill(r, range(50))
        follow(source, standby)
        fill(r, range(50, 60))
        standby.catch_up()
        c = client(standby.members[0])
        eventually(lambda: found(c) == list(range(60)))
        assert "READONLY" in command_error(c, "FT.DROPINDEX", "i")
        source.kill()
        standby.link("promote")
        assert_has(client(standby.members[1]), range(60))


run_tests()
