"""gomsgctl groups: Kafka's groups of all three types, alone and over three nodes."""

import os
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
import kafka_share
from access_clients import Client
from admin_tools import ctl, rows
from amqp_cluster import formed
from kafka_groups import SMALL, Classic, Consumer, commit, settle
from kafka_txn import ask
from node import UNREACHABLE, Node, eventually
from runner import run_tests, test
from wire import Kafka, batch

DAY = 86400000
JANUARY_1 = 1577836800000  # 2020


def offsets(k, group, count=2):
    """As a Kafka client gets them."""
    told = ask(k, 9, 6, "s[s{i}]", (group, [("t", list(range(count)))]), "i[s[iqish]]h")
    return [p[1] for p in told[1][0][1]]


def started():
    """Topic t: ten records in partition 0, one a day from January 1 on, and three in partition 1."""
    node = Node(*SMALL, "--kafka.group_initial_rebalance_delay=0", "--log.retention=36500d").start()
    k = Client(node)
    assert k.create_topic("t", 2) == 0
    for day in range(10):
        assert k.produce("t", 0, batch([b"x"], timestamp=JANUARY_1 + day * DAY))[0] == 0
    assert k.produce("t", 1, batch([b"x"] * 3))[0] == 0
    return node, k


@test
def groups_with_members_are_shown_and_left_alone():
    node, k = started()
    with node:
        assert commit(k, "g") == commit(k, "new\x1b[31m") == 0  # offset 7 of partition 0
        classic = Classic(k, [0, 1])
        modern = Consumer(k, "m", group="new\x1b[31m")
        settle(modern)
        assert kafka_share.beat(k, "shared", "s", names=["t"])[0] == 0
        assert [(g["name"], g["type"], g["members"], g["lag"], g["topics"]) for g in rows(node, "groups")] == [
            ("g", "classic", 1, None, ["t"]),
            ("new\x1b[31m", "consumer", 1, None, ["t"]),
            ("shared", "share", 1, None, ["t"]),
        ]
        assert [(g["known_lag"], g["uncommitted"]) for g in rows(node, "groups")[:2]] == [(3, 3), (3, 3)]
        for group, member in (("g", classic.id), ("new\x1b[31m", "m")):
            lags = [(p["committed"], p["end"], p["lag"], p["member"]) for p in rows(node, "groups", "lag", group)]
            assert lags == [(7, 10, 3, member), (None, 3, None, member)]
            assert [(m["id"], m["partitions"]) for m in rows(node, "groups", "members", group)] == [(member, 2)]
        assert "\x1b" not in ctl(node, "groups") + ctl(node, "groups", "lag") + ctl(node, "why")
        for group in ("g", "new\x1b[31m", "shared"):
            for words in (["reset", group, "earliest"], ["reset", group, "0", "--dry-run"], ["delete", group]):
                said = ctl(node, "groups", *words, code=1)
                assert "is active" in said and "\x1b" not in said
        assert offsets(k, "g") == [7, -1]
        assert "no group" in ctl(node, "groups", "lag", "other", code=1)


@test
def offsets_go_where_they_are_told():
    node, k = started()
    with node:
        for goal, topics, expected in (
            ("latest", ["t:1"], [-1, 3]),
            ("earliest", ["t", "t:0"], [0, 0]),
            ("5", [], [5, 3]),
            ("-2", [], [3, 1]),
            ("+1", ["t:0"], [4, 1]),
            ("+9223372036854775807", [], [10, 3]),
            ("-99", ["t:0,1"], [0, 0]),
            ("2020-01-03", [], [2, 0]),
            ("2020-01-03T00:00:00.001Z", [], [3, 0]),
            ("2020-01-03T02:00:00+02:00", [], [2, 0]),
            ("1h", [], [10, 0]),
            ("2999-01-01", [], [10, 3]),
        ):
            before = offsets(k, "g")
            planned = rows(node, "groups", "reset", "--dry-run", "g", goal, *topics)
            assert offsets(k, "g") == before
            done = rows(node, "groups", "reset", "g", goal, *topics)
            assert done == [dict(p, applied=True) for p in planned] and not planned[0]["applied"]
            assert offsets(k, "g") == expected, goal
        for words in ("soon", "5x", "+", "2020-02-30", "2020-01-01T00:00:00", "0 u", "0 t:2", "0 t:", "0 t:0,,1"):
            ctl(node, "groups", "reset", "g", *words.split(), code=1)
        assert "no offset to shift" in ctl(node, "groups", "reset", "h", "+1", "t", code=1)
        assert "no group" in ctl(node, "groups", "reset", "h", "0", code=1)
        ctl(node, "user", "add", "eve", "secret", "monitoring")
        login = {"env": dict(os.environ, GOMSG_PASSWORD="secret")}
        eve = "-s", "127.0.0.1:%d" % node.ports["resp"], "-u", "eve"
        ctl(node, "acl", "add", "--deny", "eve", "all", "verb:groups.reset")
        assert "a rule denies" in ctl(None, *eve, "groups", "reset", "g", "0", code=1, **login)
        assert "classic" in ctl(None, *eve, "groups", **login)
        assert offsets(Client(node.restart()), "g") == [10, 3]
        ctl(node, "groups", "delete", "g")
        assert offsets(Client(node.restart()), "g") == [-1, -1] and rows(node, "groups") == []


@test
def a_share_group_is_reset_and_deleted():
    node, k = started()
    with node:
        assert kafka_share.alter(k, "s", "t", {0: 4, 1: 3}) == 0
        assert [(p["committed"], p["lag"]) for p in rows(node, "groups", "lag", "s")] == [(4, 6), (3, 0)]
        ctl(node, "groups", "reset", "s", "-1")
        assert kafka_share.offsets(k, "s") == {("t", 0): (3, 7), ("t", 1): (2, 1)}
        assert kafka_share.beat(k, "s", "m", names=["t"])[0] == 0, "the bar is lifted"
        assert kafka_share.beat(k, "s", "m", -1)[0] == 0
        ctl(node, "groups", "delete", "s")
        assert rows(node, "groups") == []
        assert kafka_share.offsets(k, "s", [("t", [0])]) == {("t", 0): (-1, -1)}


@test("slow", "faults")
def any_node_answers_for_the_cluster():
    with formed(cluster_total_partitions=6) as cluster:
        first, second, third = cluster.living()
        clients = [Kafka(n.ports["kafka"], host=n.host) for n in cluster.living()]
        assert clients[0].create_topic("t", 6, 3) == 0
        for i in range(6):
            eventually(
                lambda i=i: any(k.produce("t", i, batch([b"x"] * 2))[0] == 0 for k in clients),
            )
        names = ["g%02d" % i for i in range(12)]
        # A node that is slower than a second counts as silent, so each question may have to be repeated.
        for name in names:
            eventually(lambda name=name: first.ctl("groups", "reset", name, "1", "t"), retry=UNREACHABLE)
        eventually(
            lambda: [(g.get("name"), g.get("lag")) for g in second.ctl("groups")] == [(n, 6) for n in names],
            retry=UNREACHABLE,
        )
        eventually(lambda: len({g.get("coordinator") for g in second.ctl("groups")} - {None}) > 1, retry=UNREACHABLE)
        eventually(lambda: third.ctl("groups", "delete", "g11") == {}, retry=UNREACHABLE)
        for i in range(9):
            leader(cluster, i).resp(20).call("SET", "k%d" % i, "v")
        for protocol in ("resp", "kafka", "amqp"):
            assert all(r["count"] > 0 for r in rows(second, "bench", protocol, "--time", "100ms"))

        def totals():
            told = first.ctl("stat", "--count", "1", "--interval", "50ms")
            return [told.get(key) for key in ("answering", "keys", "topic_count", "queue_count", "lag")]

        eventually(lambda: totals() == [3, 9, 1, 0, 66], retry=UNREACHABLE)
        eventually(
            lambda: [r["state"] for r in first.ctl("check", "quorum-critical") or ()] == ["ok"], retry=UNREACHABLE
        )
        third.kill()
        ctl(first, "check", "quorum-critical", code=1)  # before the cluster has noticed
        eventually(
            lambda: [g.get("lag") for g in first.ctl("groups") if "error" not in g] == [6] * 11, retry=UNREACHABLE
        )
        eventually(lambda: "is down" in ctl(first, "why", "nodes"), retry=UNREACHABLE)
        ctl(first, "check", "quorum-critical", code=1)
        ctl(first, "check", "healthy", code=1)
        second.kill()
        eventually(lambda: "no majority" in ctl(first, "why", "writes"), retry=UNREACHABLE)
        assert "no majority" in ctl(first, "groups", code=1)
        picture = rows(first, "top", "--interval=50ms")
        assert "keys" not in picture["totals"] and ["no majority"] in [n["alarms"] for n in picture["nodes"]]
        ctl(first, "groups", "reset", "g00", "0", code=1)
        ctl(first, "check", "ready", code=1)
        ctl(first, "check", "alive")


def leader(cluster, i):
    return cluster.leader_of_slot(cluster.nodes[1].resp().call("CLUSTER", "KEYSLOT", "k%d" % i))


if __name__ == "__main__":
    run_tests()
