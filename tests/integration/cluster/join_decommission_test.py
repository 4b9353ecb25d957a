#!/usr/bin/env python3
"""Moves as an administrator runs them: join, decommission, replace, forget, throttle and cancel. --long: all."""
import contextlib
import os
import pty
import site
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from corruption import cut_power
from local_cluster import FORMING, SCALED_CONFIG
from node import BUILD, UNREACHABLE, eventually
from reassignment_fixture import CONFIG, PARTITIONS, assert_kept, ended, fill, ids, join, loaded, seeding
from rig import fault_cluster
from runner import run_tests, test
from server_checks import REMOVAL_ERRORS, expect_errors
from wire import RespError


def formed(nodes, **config):
    cluster = fault_cluster(nodes, loopback=True, spare=2, config=dict(CONFIG, **config))
    cluster.start()
    cluster.wait_formed(60)
    return cluster


def refusal(node, *verb):
    try:
        answer = node.ctl(*verb)
    except OSError as e:
        return str(e)
    raise AssertionError("%s was answered: %s" % (verb, answer))


def share(asked, number):
    return next((n["leads"], n["replicas"]) for n in asked.ctl("cluster", "nodes") if n["node"] == number)


def on_a_terminal(node, *verb):
    """The exit code, and what was shown."""
    ours, its = pty.openpty()
    argv = [os.path.join(BUILD, "gomsgctl"), "--data-dir=" + node.data, *map(str, verb)]
    process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=its, stderr=its)
    os.close(its)
    shown = b""
    try:
        while chunk := os.read(ours, 4096):
            shown += chunk
    except OSError:  # it has ended
        pass
    os.close(ours)
    return process.wait(), shown.decode()


def bytes_on_disk(node):
    """Of the partitions' keys: snapshots and main logs."""
    total = 0
    for folder, _, names in os.walk(node.data):
        for name in names if "/p-0" in folder or "/trash" in folder else ():
            with contextlib.suppress(FileNotFoundError):  # the node deletes files meanwhile
                total += os.lstat(os.path.join(folder, name)).st_blocks * 512
    return total


@test("slow", "faults")
def nodes_join_are_replaced_and_leave_and_no_request_fails():
    with formed(3, **SCALED_CONFIG) as c:
        first, old, third = c.nodes.values()
        assert "too few are left" in refusal(first, "cluster", "decommission", 1)
        assert "cannot replace itself" in refusal(first, "cluster", "replace", 1, 1)
        assert "there is no node 9" in refusal(first, "cluster", "replace", 1, 9)
        assert "is running" in refusal(first, "cluster", "forget", 1)
        with loaded(c, [first, third], strict=True):
            fourth, four = join(c)
            eventually(lambda: share(first, four)[1] >= 5, 60, retry=UNREACHABLE)
            _, five = join(c)
            code, shown = on_a_terminal(first, "cluster", "replace", ids(first)[old.name], five, "--wait")
            assert code == 0 and "replacement [" in shown and "removed" in shown, shown
            ended(c, old)
            assert old.exit_code == 3  # RestartPreventExitStatus in conf/gomsgd.service
            assert fourth.ctl("cluster", "decommission", four, "--wait", timeout=120)["removed"]
            ended(c, fourth)
        assert [n["replicas"] for n in first.ctl("cluster", "nodes")] == [PARTITIONS] * 3
        assert first.ctl("cluster", "moves")["jobs"] == []


@test("faults")
def single_copies_are_throttled_cancelled_moved_and_deleted():
    with formed(2, **{"cluster.replication_factor": 1, "cluster.min_insync": 1, "cluster.replace_after": "1s"}) as c:
        first, second = c.nodes.values()
        data = fill(c, 1 << 20)
        for rate, words in (("fast", "must be a size"), ("1KiB", "at least"), ("-1", "must be a size")):
            assert words in refusal(first, "cluster", "moves", "--throttle", "--", rate)
        assert "from 0 to 7" in refusal(first, "cluster", "moves", "--cancel", 8)
        assert first.ctl("cluster", "moves", "--throttle", "64KiB/s")["throttle"] == 64 << 10
        first.ctl("user", "add", "eye", "secret", "monitoring")
        first.ctl("config", "set", "security.trust_loopback", "false")
        watcher = first.resp()
        watcher.call("AUTH", "eye", "secret")
        assert b'"moves":[]' in watcher.call("GOMSG", "cluster", "plan")
        for verb in (["cancel-moves"], ["throttle-moves", "off"], ["rebalance"], ["decommission", 1], ["forget", 1]):
            try:
                raise AssertionError(watcher.call("GOMSG", "cluster", *verb))
            except RespError as e:
                assert "administrator" in str(e), e
        first.ctl("config", "set", "security.trust_loopback", "true")

        begin = time.monotonic()
        third, three = join(c)
        move = eventually(
            lambda: [m for m in seeding(second) if m.get("left", 0) < m.get("bytes", 0)], retry=UNREACHABLE
        )[0]
        assert (move["to"], move["why"]) == (three, "balance"), move
        # However slow the machine is, no more was sent than the time allows, and one read.
        assert move["bytes"] - move["left"] <= (time.monotonic() - begin + 1) * (64 << 10), move
        answer = second.ctl("cluster", "moves", "--cancel")
        assert len(answer["held"]) == PARTITIONS
        eventually(lambda: not any(p["adding"] for p in first.ctl("cluster", "partitions")), retry=UNREACHABLE)
        assert not seeding(first) and first.ctl("cluster", "rebalance", "--plan")["moves"] != []
        assert first.ctl("cluster", "moves")["held"] != []

        first.ctl("cluster", "moves", "--throttle", "off")
        number = ids(first)[second.name]
        assert bytes_on_disk(second) > 2 << 20
        first.ctl("cluster", "drain", number, "--replicas", "--wait", timeout=120)
        eventually(lambda: bytes_on_disk(second) < 1 << 20)
        assert sum(p["keys"] for p in second.ctl("partitions")) == 0
        assert_kept(c, data)
        assert not c.problems(), c.problems()


@test("long", "faults")
def single_copies_are_balanced_come_back_and_leave_for_good():
    with formed(2, **{"cluster.replication_factor": 1, "cluster.min_insync": 1, "cluster.replace_after": "1s"}) as c:
        first, second = c.nodes.values()
        data = fill(c, 256 << 10)
        with loaded(c, [first], strict=True):
            _, three = join(c)
            first.ctl("cluster", "rebalance", "--wait", timeout=120)
            assert share(first, three) == (2, 2)
            number = ids(first)[second.name]
            first.ctl("cluster", "drain", number, "--replicas", "--wait", timeout=120)
            eventually(lambda: second.log().count("deleted the local copy") >= 4)
            first.ctl("cluster", "undrain", number)
            first.ctl("cluster", "rebalance", "--wait", timeout=120)
            assert share(first, number) == (2, 2)
            first.ctl("cluster", "decommission", number, "--wait", timeout=120)
            ended(c, second)
        assert_kept(c, data)


@test("long", "faults")
def single_copies_that_moved_outlive_a_power_cut():
    with formed(2, **{"cluster.replication_factor": 1, "cluster.min_insync": 1, "log.fsync_interval": "1h"}) as c:
        first, second = c.nodes.values()
        data = fill(c, 64 << 10)
        first.ctl("cluster", "drain", ids(first)[second.name], "--replicas", "--wait", timeout=120)
        first.kill()
        cut_power(first)
        first.start()
        assert_kept(c, data)


@test("long", "faults")
def few_long_values_that_memory_lacks_count_as_many():
    with formed(3, **{"cluster.min_insync": 3, "kv.ack": "leader"}) as c:
        c.nodes[3].stop()  # nothing is committed any more, so followers apply nothing
        asked = c.nodes[1]
        eventually(lambda: c.leader_of_slot(0) in c.living(), retry=FORMING)
        eventually(
            lambda: c.leader_of_slot(0).resp(30).call("SET", "", b"x" * (8 << 20)), retry=FORMING
        )
        eventually(lambda: max(n.get("unapplied", 0) for n in asked.ctl("cluster", "nodes")) > 100, retry=UNREACHABLE)


@test("long", "faults")
def a_decommission_is_cancelled_or_outlives_the_controller():
    with formed(4) as c:
        data = fill(c, 1 << 20)
        controller = eventually(c.controller, retry=FORMING)
        leaver, asked = [n for n in c.living() if n is not controller][:2]
        number = ids(asked)[leaver.name]
        asked.ctl("snapshot")
        asked.ctl("cluster", "moves", "--throttle", "64KiB")
        asked.ctl("cluster", "decommission", number)
        move = eventually(lambda: seeding(asked), retry=UNREACHABLE)[0]
        assert "undrain %d" % number in refusal(asked, "cluster", "moves", "--cancel", move["partition"])
        assert asked.ctl("cluster", "moves", "--cancel")["jobs"] == []
        eventually(lambda: not any(p["adding"] for p in asked.ctl("cluster", "partitions")), retry=UNREACHABLE)
        assert asked.ctl("cluster", "decommission", number)["jobs"][0]["job"] == "decommission"
        eventually(lambda: seeding(asked), retry=UNREACHABLE)
        controller.kill()
        eventually(c.controller, retry=FORMING)
        controller.start()
        answer = eventually(lambda: asked.ctl("cluster", "moves"), retry=UNREACHABLE)
        assert answer["throttle"] == 64 << 10 and answer["jobs"][0]["node"] == number, answer
        eventually(lambda: asked.ctl("cluster", "moves", "--throttle", "off"), retry=UNREACHABLE)
        eventually(lambda: leaver.name not in ids(asked), 120, retry=UNREACHABLE)
        ended(c, leaver)
        assert_kept(c, data)
        assert not c.problems(), c.problems()


@test("long", "faults")
def decommissions_at_once_leave_enough_nodes():
    expect_errors(*REMOVAL_ERRORS)
    with formed(4) as c:
        asked, *others = c.nodes.values()
        numbers = ids(asked)
        with ThreadPoolExecutor(3) as pool:
            asks = [pool.submit(n.ctl, "cluster", "decommission", numbers[n.name]) for n in others]
        refused = [str(a.exception()) for a in asks if a.exception()]
        assert len(refused) >= 2 and all("too few are left" in r for r in refused), refused
        if len(refused) == 3:  # they leave nothing behind that is in the way
            asked.ctl("cluster", "decommission", numbers[others[0].name])
        eventually(
            lambda: [n["replicas"] for n in asked.ctl("cluster", "nodes")] == [PARTITIONS] * 3, 60, retry=UNREACHABLE
        )
        ended(c, next(n for n in others if n.name not in ids(asked)))


@test("long", "faults")
def lost_nodes_are_replaced_or_forgotten():
    with formed(4, **{"cluster.replace_after": "1h"}) as c:
        data = fill(c, 64 << 10)
        asked = c.nodes[1]
        for lost, verb in ((c.nodes[2], "replace"), (c.nodes[3], "forget")):
            number = ids(asked)[lost.name]
            lost.kill()
            eventually(lambda number=number: asked.ctl("cluster", "moves")["away"] == [number], retry=UNREACHABLE)
            assert "is down" in refusal(asked, "cluster", "rebalance", "--wait")
            more = [join(c)[1], "--wait"] if verb == "replace" else []
            asked.ctl("cluster", verb, number, *more, timeout=120)
            asked.ctl("cluster", "health", "--wait", timeout=120)
        assert [n["replicas"] for n in asked.ctl("cluster", "nodes")] == [PARTITIONS] * 3
        assert_kept(c, data)


if __name__ == "__main__":
    run_tests()
