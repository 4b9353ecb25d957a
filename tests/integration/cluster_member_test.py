"""Membership and the controller with real processes: placement, dead processes, silent ones, the controller itself, all at once. What happens is waited for, not timed; how long it took is printed."""
import os
import re
import signal
import site
import subprocess
import time
import urllib.error

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from server_checks import DISK_FAILURE_ERRORS, REMOVAL_ERRORS, expect_errors
from local_cluster import PARTITIONS, Cluster, healthy, is_healthy, key_of, node_id, partitions
from node import BUILD, eventually, free_port
from runner import run_tests, test
from wire import Kafka, Notified, Resp, RespError

ONE_PARTITION = "--cluster.total_partitions=1"  # balance has nothing to move


def members(text):
    return {int(n) for n in text.split(",")} if text else set()


def by_id(cluster, number):
    return next(m for m in cluster.members if m.alive() and node_id(m) == number)


def others(cluster, *but):
    return [m for m in cluster.members if m not in but]


def no_longer_leads(member, dead):
    return all(p["leader"] not in (0, dead) for p in partitions(member))


def events(member):
    return [e["event"] for e in member.gomsg("cluster", "events", "1000")]


def ask(member, *command):
    """The answer, an error among them."""
    try:
        return Resp(member.ports["resp"]).call(*command)
    except RespError as e:
        return e


def write(member, key, value):
    """Writes at this node until it takes it."""
    return eventually(lambda: ask(member, "SET", key, value) == b"OK")


def ask_leader(cluster, partition, *command):
    """The answer of the node that leads now, for times when the balancer moves leaderships; None: nobody does."""
    number = partitions(cluster.members[0])[partition]["leader"]
    return ask(by_id(cluster, number), *command) if number else None


def ctl(member, *words):
    return subprocess.run([os.path.join(BUILD, "gomsgctl"), "-d", member.data] + list(words), stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=120, text=True)


@test
def three_nodes_hold_every_partition_and_share_the_leaderships():
    with Cluster(3) as c:
        healthy(c)
        rows = partitions(c.members[0])
        assert len(rows) == PARTITIONS
        for p in rows:
            assert members(p["replicas"]) == members(p["insync"]) == {1, 2, 3}, p
            assert p["epoch"] == 1, p
        led = [sum(p["leader"] == n for p in rows) for n in (1, 2, 3)]
        assert max(led) - min(led) <= 1, led
        for m in c.members:
            eventually(lambda m=m: [p["role"] for p in partitions(m)].count("leader") == led[node_id(m) - 1])
            assert m.metric("gomsg_cluster_lease") == 1
        assert sum(m.metric("gomsg_cluster_controller") for m in c.members) == 1
        for n in (1, 2, 3):
            m = by_id(c, n)
            p = next(p for p in rows if p["leader"] == n)
            write(m, key_of(p["partition"]), "v%d" % n)
        # The same through gomsgctl, on any node.
        assert ctl(c.members[1], "cluster", "health", "--wait").returncode == 0
        table = ctl(c.members[2], "--no-header", "cluster", "nodes")
        assert table.returncode == 0 and table.stdout.count("active") == 3, table
        assert ctl(c.members[0], "cluster", "transfer-leader", "99").returncode == 1


@test("faults")
def a_dead_process_is_fenced_when_all_see_it_and_returns_to_the_in_sync_sets():
    with Cluster(3, "--cluster.failure_timeout=5m") as c:  # so only the refused connections can fence it
        healthy(c)
        victim = others(c, c.controller())[0]
        watcher = others(c, victim)[0]
        number, before = node_id(victim), {p["partition"]: p for p in partitions(watcher)}
        begin = time.monotonic()
        victim.kill()
        eventually(lambda: no_longer_leads(watcher, number), every=0.005)
        print("   leaders elsewhere after %.0f ms" % ((time.monotonic() - begin) * 1000))
        for p in partitions(watcher):
            old = before[p["partition"]]
            assert p["epoch"] == old["epoch"] + (old["leader"] == number), (old, p)
            assert members(p["insync"]) == {1, 2, 3} - {number}, p
        assert any("connection refused" in e for m in others(c, victim) for e in events(m)), "not by the fast path"
        reasons = watcher.gomsg("cluster", "health")["reasons"]
        assert any("node %d (%s) is down" % (number, victim.name) in r for r in reasons), reasons
        assert ctl(watcher, "cluster", "health").returncode == 1
        moved = next(p for p in partitions(watcher) if before[p["partition"]]["leader"] == number)
        write(by_id(c, moved["leader"]), key_of(moved["partition"]), "after")
        victim.start()
        healthy(c)
        assert node_id(victim) == number
        assert "node %d is active" % number in events(watcher)
        # What happened while it was away it tells as the others do, with the time of it.
        def fenced(m):
            return [e["time"] for e in m.gomsg("cluster", "events", "1000") if e["event"] == "node %d is down" % number]
        assert fenced(watcher)
        eventually(lambda: fenced(victim) == fenced(watcher))
        assert watcher.metric("gomsg_cluster_elections_total") >= 1
        assert watcher.metric("gomsg_cluster_fencings_total") >= 1


@test("slow", "faults")
def leaderships_that_are_moved_by_hand_stay_and_others_return_to_the_first_choice():
    with Cluster(3) as c:
        healthy(c)
        row = partitions(c.members[0])[0]
        first, key = row["leader"], key_of(0)
        write(by_id(c, first), key, "v1")
        target = min({1, 2, 3} - {first})
        answer = c.members[1].gomsg("cluster", "transfer-leader", "0", str(target))
        assert answer == {"partition": 0, "leader": target}, answer
        eventually(lambda: any("led by node %d instead of node %d" % (target, first) in e for e in events(c.members[0])))
        eventually(lambda: ask(by_id(c, target), "GET", key) == b"v1")
        assert partitions(c.members[0])[0]["replicas"][0] == str(target)
        # One that was away comes back to what it is the first choice of.
        victim = others(c, c.controller())[0]
        number, watcher = node_id(victim), others(c, victim)[0]

        def leaders_of_its_own():  # balance may make another node the first choice meanwhile
            return {p["leader"] for p in partitions(watcher) if members(p["replicas"][:1]) == {number}}

        eventually(lambda: leaders_of_its_own() == {number})
        victim.kill()
        eventually(lambda: no_longer_leads(watcher, number))
        victim.start()
        eventually(lambda: leaders_of_its_own() == {number}, timeout=60)
        healthy(c)
        assert partitions(watcher)[0]["leader"] == target


@test("slow", "faults")
def a_silent_node_is_fenced_and_does_not_serve_by_what_it_believed():
    with Cluster(3) as c:
        healthy(c)
        victim = others(c, c.controller())[0]
        watcher = others(c, victim)[0]
        number = node_id(victim)
        led = next(p for p in partitions(watcher) if p["leader"] == number)
        key = key_of(led["partition"])
        write(victim, key, "old")
        conn = Resp(victim.ports["resp"])
        begin = time.monotonic()
        victim.signal(signal.SIGSTOP)
        try:
            eventually(lambda: no_longer_leads(watcher, number), every=0.01)
            print("   leaders elsewhere after %.0f ms" % ((time.monotonic() - begin) * 1000))
            leader = by_id_of(watcher, c, led["partition"], victim)
            write(leader, key, "new")
            # What was sent to it while it slept it executes when it wakes: it must know by then that its lease is over.
            conn.send(conn.encode("SET", key, "stale"))
            conn.send(conn.encode("GET", key))
        finally:
            victim.signal(signal.SIGCONT)
        for _ in range(2):
            try:
                answer = conn.reply()
            except (EOFError, OSError):
                break
            assert isinstance(answer, RespError), answer
        healthy(c)
        eventually(lambda: ask_leader(c, led["partition"], "GET", key) == b"new")
        # Only who was the controller then tells the reason.
        eventually(lambda: any("node %d will be declared down: unreachable" % number in e for m in others(c, victim) for e in events(m)))


def by_id_of(watcher, cluster, partition, *but):
    number = partitions(watcher)[partition]["leader"]
    return next(m for m in others(cluster, *but) if node_id(m) == number)


@test("faults")
def the_controller_that_leads_partitions_is_replaced_in_both():
    with Cluster(3) as c:
        healthy(c)
        victim = c.controller()
        watcher = others(c, victim)[0]
        number = node_id(victim)
        assert any(p["leader"] == number for p in partitions(watcher))
        begin = time.monotonic()
        victim.kill()
        eventually(lambda: no_longer_leads(watcher, number), every=0.005)
        print("   leaders elsewhere after %.0f ms" % ((time.monotonic() - begin) * 1000))
        status = watcher.gomsg("cluster", "status")
        assert status["controller"] not in (0, number), status
        victim.start()
        healthy(c)


@test("slow", "faults")
def the_controller_that_sleeps_is_replaced_and_loses_its_lease():
    with Cluster(3) as c:
        healthy(c)
        victim = c.controller()
        watcher = others(c, victim)[0]
        number = node_id(victim)
        begin = time.monotonic()
        victim.signal(signal.SIGSTOP)
        try:
            eventually(lambda: no_longer_leads(watcher, number), every=0.01)
            print("   leaders elsewhere after %.0f ms" % ((time.monotonic() - begin) * 1000))
        finally:
            victim.signal(signal.SIGCONT)
        healthy(c)


def says_that_it_hears_no_majority(member):
    """Wherever it is asked: health, readiness, doctor, metrics, diagnostics."""
    health = member.gomsg("cluster", "health")
    assert not health["healthy"], health
    assert any("no majority" in r for r in health["reasons"]), health
    # Those that are missing are named, when their silence has lasted.
    eventually(lambda: any(r.partition("no connection to")[2].count("node ") == 2 for r in member.gomsg("cluster", "health")["reasons"]))
    assert member.gomsg("status")["state"] == "without a majority"
    assert "no majority" in str(ask(member, "GOMSG", "snapshot"))
    try:
        raise AssertionError("/readyz says " + member.http("/readyz"))
    except urllib.error.HTTPError as e:
        assert e.code == 503 and b'"without a majority"' in e.read()
    findings = member.gomsg("doctor")
    assert [f["level"] for f in findings if f["check"] == "majority"] == ["bad"], findings
    assert len(findings) < 20 and all(f["finding"].isprintable() for f in findings), findings
    assert member.metric("gomsg_cluster_lease") == 0
    assert member.metric("gomsg_cluster_partitions_offline") == PARTITIONS
    eventually(lambda: "cannot reach a majority" in member.log())


@test("slow", "faults")
def a_minority_of_one_has_no_lease_and_gets_it_back():
    with Cluster(3, "--kv.ack=quorum") as c:
        healthy(c)
        last = c.members[0]
        for p in partitions(last):
            write(by_id(c, p["leader"]), key_of(p["partition"]), "v%d" % p["partition"])
        stale = Resp(last.ports["resp"])
        stale.call("READONLY")
        for p in range(PARTITIONS): # it knows that they are committed
            eventually(lambda p=p: stale.call("GET", key_of(p)) == b"v%d" % p)
        for m in others(c, last):
            m.signal(signal.SIGSTOP)
        try:
            eventually(lambda: not last.gomsg("cluster", "status")["lease"])
            led = [p for p in partitions(last) if p["leader"] == node_id(last)]
            assert led, "nobody could take anything from it"
            answer = ask(last, "SET", key_of(led[0]["partition"]), "x")
            assert isinstance(answer, RespError), answer
            says_that_it_hears_no_majority(last)
            # Who asks for stale data gets it, of what this node led and of what it followed.
            for p in range(PARTITIONS):
                assert stale.call("GET", key_of(p)) == b"v%d" % p
            assert stale.call("DBSIZE") == len(led)
            assert isinstance(ask(last, "GET", key_of(led[0]["partition"])), RespError)
        finally:
            for m in others(c, last):
                m.signal(signal.SIGCONT)
        healthy(c)


@test("slow", "faults")
def all_processes_killed_come_back_with_a_leader_for_everything():
    with Cluster(3) as c:
        healthy(c)
        for p in partitions(c.members[0]):
            write(by_id(c, p["leader"]), key_of(p["partition"]), "kept")
        # Quorum is not asked for here: what each leader had is on its own disk, and that one or an equal leads again.
        before = {p["partition"]: p["epoch"] for p in partitions(c.members[0])}
        for m in c.members:
            m.kill()
        for m in c.members:
            m.start(wait="resp")
        # What a node reads from its disk tells of leaders that are no more, and looks healthy: every partition gets a new epoch first.
        eventually(lambda: all(p["leader"] != 0 and p["epoch"] > before[p["partition"]] for p in partitions(c.members[0])))
        healthy(c)


@test("slow")
def a_node_that_joins_gets_replicas_and_one_is_enough_to_begin_with():
    with Cluster(1) as c:
        healthy(c)
        assert all(members(p["replicas"]) == {1} for p in partitions(c.members[0]))
        for m in c.members:
            assert m.gomsg("cluster", "status")["lease"]
        write(c.members[0], "k", "v")
        c.add("n2").start()
        eventually(lambda: all(members(p["replicas"]) == {1, 2} == members(p["insync"]) for p in partitions(c.members[0])), timeout=40)
        c.add("n3").start()
        eventually(lambda: all(members(p["insync"]) == {1, 2, 3} for p in partitions(c.members[0])), timeout=40)
        healthy(c)


@test("slow")
def a_node_that_joins_gets_nothing_below_the_threshold():
    """cluster.rebalance_threshold: how far below the mean (here of six) a node has to be; none can be further than the whole of it."""
    with Cluster(3, "--cluster.rebalance_threshold=1") as c:
        healthy(c)
        c.add("n4", "--cluster.rebalance_threshold=1").start()

        def newcomer():
            return next((n for n in c.members[0].gomsg("cluster", "nodes") if n["node"] == 4 and n["state"] == "active"), None)

        eventually(newcomer)
        time.sleep(9)  # with the default it gets its first replica five seconds after it is active
        assert newcomer()["replicas"] == 0, newcomer()
    with Cluster(3) as c:
        healthy(c)
        c.add("n4").start()
        eventually(lambda: next(n for n in c.members[0].gomsg("cluster", "nodes") if n["node"] == 4)["replicas"] >= 4, timeout=60)


@test("slow", "faults")
def a_node_is_drained_for_maintenance_and_takes_its_share_again():
    with Cluster(3) as c:
        healthy(c)
        victim = c.controller()
        number, watcher = node_id(victim), others(c, victim)[0]
        assert any(p["leader"] == number for p in partitions(watcher))
        done = ctl(watcher, "cluster", "drain", str(number), "--wait")
        assert done.returncode == 0 and re.search(r"^leads +0$", done.stdout, re.MULTILINE), done
        assert all(p["leader"] not in (0, number) for p in partitions(watcher))
        assert all(members(p["insync"]) == {1, 2, 3} for p in partitions(watcher))
        row = next(n for n in watcher.gomsg("cluster", "nodes") if n["node"] == number)
        assert row["state"] == "draining" and "leaderships" in row["notes"] and row["leads"] == 0 and row["replicas"] == PARTITIONS, row
        eventually(lambda: c.controller() is not victim)
        assert any("node %d is draining" % number in e for e in events(watcher))
        assert any("undrain %d" % number in f["advice"] for f in watcher.gomsg("doctor"))
        for node, reason in ((number, "is drained"), (9, "there is no node 9")):
            refused = ctl(watcher, "cluster", "transfer-leader", "0", str(node))
            assert refused.returncode == 1 and reason in refused.stderr, refused
        # It restarts, and the wish stands.
        victim.stop()
        victim.start(wait="resp")

        def again():
            now = next(n for n in watcher.gomsg("cluster", "nodes") if n["node"] == number)
            return now["epoch"] > row["epoch"] and now["state"] in ("active", "draining") and now

        assert eventually(again)["state"] == "draining"
        eventually(lambda: all(members(p["insync"]) == {1, 2, 3} for p in partitions(watcher)))
        time.sleep(1)
        assert all(p["leader"] != number for p in partitions(watcher))
        assert ctl(watcher, "cluster", "undrain", str(number)).returncode == 0
        eventually(lambda: any(p["leader"] == number for p in partitions(watcher)), timeout=60)
        healthy(c)
        # The others would be left alone.
        assert ctl(watcher, "cluster", "drain", "9").returncode == 1


@test("slow", "faults")
def a_transfer_whose_target_loses_its_copy_says_so():
    with Cluster(3, "--cluster.failure_timeout=5m", "--cluster.replica_lag_max=5m") as c:
        healthy(c)
        asked = c.controller()
        leader, target = others(c, asked)
        first, to = node_id(leader), node_id(target)
        partition = eventually(lambda: [p for p in partitions(asked) if p["leader"] == first])[0]["partition"]
        admin, drain = Resp(asked.control), Resp(target.control)
        leader.signal(signal.SIGSTOP)  # it hands nothing over, and is not fenced
        try:
            # The first records the choice, which waits for the stopped node. The second waits for the handover only.
            transfer = admin.encode("GOMSG", "cluster", "transfer-leader", str(partition), str(to))
            admin.send(transfer)
            assert "did not hand over" in str(admin.reply())
            admin.send(transfer)
            time.sleep(0.3)
            drain.send(drain.encode("GOMSG", "cluster", "drain", str(to), "--replicas"))
            answer = admin.reply()
            assert re.search("node %d (has no replica|is drained)" % to, str(answer)), answer
        finally:
            leader.signal(signal.SIGCONT)


@test("faults")
def the_vote_of_a_removed_node_does_not_make_a_cluster_healthy():
    args = ("--cluster.replication_factor=1", "--cluster.min_insync=1", "--cluster.replace_after=10m", ONE_PARTITION)
    with Cluster(1, *args) as c:  # the first node keeps every copy: only votes are waited for
        first = c.members[0]
        healthy(c)
        c.spare.append(free_port())
        for name in ("n2", "n3", "n4"):
            c.add(name, *args).start()
            healthy(c)
        victim = next(m for m in c.members[1:3] if m is not c.controller())
        number = node_id(victim)
        victim.kill()
        eventually(lambda: ask(first, "GOMSG", "cluster", "remove", str(number)) == b'{"ok":true}')
        eventually(lambda: is_healthy(first), every=0.002)
        voters = {m["node_id"] for m in first.status()["members"] if m["voter"]}
        assert voters == {1, 2, 3, 4} - {number}, voters


@test("faults")
def the_controller_of_two_is_not_removed_before_it_has_handed_over():
    expect_errors(*REMOVAL_ERRORS)
    args = ("--cluster.replication_factor=1", "--cluster.min_insync=1", "--cluster.replace_after=10m", ONE_PARTITION)
    with Cluster(1, *args) as c:  # the first node keeps every copy
        first = c.members[0]
        healthy(c)
        second = c.add("n2", *args)
        second.start()
        healthy(c)
        first.gomsg("cluster", "drain", "1")
        eventually(lambda: c.controller() is second)
        first.gomsg("cluster", "undrain", "1")
        answer = ask(first, "GOMSG", "cluster", "remove", "2")
        assert "cluster drain 2" in str(answer), answer
        first.gomsg("cluster", "drain", "2")
        eventually(lambda: ask(first, "GOMSG", "cluster", "remove", "2") == b'{"ok":true}')
        eventually(lambda: [m["node_id"] for m in first.status()["members"]] == [1])
        second.kill()
        second.accept_error_exit()  # it may have learned of its removal
        eventually(lambda: is_healthy(first))


@test
def the_group_status_is_current_after_each_change():
    """`cluster remove` decides by this status whether the others could elect a controller."""
    with Cluster(1, ONE_PARTITION) as c:
        node = c.members[0]
        for i in range(20):
            before = node.status()["applied"]
            node.gomsg("vhost", "add", "v%d" % i)
            assert node.status()["applied"] > before


@test("faults")
def a_voter_is_not_removed_while_the_majority_needs_it():
    args = ("--cluster.replication_factor=1", "--cluster.min_insync=1", "--cluster.replace_after=10m", ONE_PARTITION)
    with Cluster(1, *args) as c:
        first = c.members[0]
        healthy(c)
        for name in ("n2", "n3"):
            c.add(name, *args).start()
            healthy(c)
        c.members[2].kill()
        eventually(lambda: [n["state"] == "active" for n in first.gomsg("cluster", "nodes")] == [True, True, False])
        answer = ask(first, "GOMSG", "cluster", "remove", "2")
        assert "too few voters" in str(answer), answer
        eventually(lambda: ask(first, "GOMSG", "cluster", "remove", "3") == b'{"ok":true}')
        eventually(lambda: is_healthy(first))


@test("faults")
def a_node_is_emptied_and_removed():
    expect_errors(*REMOVAL_ERRORS)
    with Cluster(3) as c:
        healthy(c)
        c.add("n4").start()
        eventually(lambda: any(4 in members(p["replicas"]) for p in partitions(c.members[0])), timeout=60)
        for i in range(PARTITIONS):
            eventually(lambda: ask_leader(c, i, "SET", key_of(i), "v%d" % i) == b"OK")
        victim = c.members[2]
        refused = ctl(c.members[0], "cluster", "remove", "3")
        assert refused.returncode == 1 and "drain 3 --replicas" in refused.stderr, refused
        done = ctl(c.members[0], "cluster", "drain", "3", "--replicas", "--wait")
        assert done.returncode == 0, done
        assert all(3 not in members(p["replicas"]) for p in partitions(c.members[0]))
        assert ctl(c.members[0], "cluster", "remove", "3").returncode == 0
        assert victim.wait() == 3 and "was removed from its cluster" in victim.log()
        eventually(lambda: all(members(p["insync"]) == {1, 2, 4} for p in partitions(c.members[0])))
        for i in range(PARTITIONS):
            eventually(lambda: ask_leader(c, i, "GET", key_of(i)) == b"v%d" % i)
        # With two nodes left there are two copies of everything, which is not what was asked for.
        assert not [f for f in c.members[0].gomsg("doctor") if f["check"] == "copies"]
        c.members[3].kill()
        eventually(lambda: ctl(c.members[0], "cluster", "remove", "4").returncode == 0)
        eventually(lambda: is_healthy(c.members[0]))
        assert [f["level"] for f in c.members[0].gomsg("doctor") if f["check"] == "copies"] == ["warn"]


@test("slow", "faults")
def a_node_without_room_on_its_disk_leads_nothing_copies_nothing_and_is_named():
    with Cluster(3) as c:
        healthy(c)
        victim = others(c, c.controller())[0]
        number = node_id(victim)
        victim.stop()
        victim.args.append("--log.disk_reserve=%d" % (1 << 55))
        victim.start(wait="resp")
        for m in c.members:
            eventually(lambda m=m: any("the disk of node %d (%s) is full" % (number, victim.name) in r for r in m.gomsg("cluster", "health")["reasons"]))
        watcher = others(c, victim)[0]
        eventually(lambda: all(p["leader"] not in (0, number) for p in partitions(watcher)))
        for p in partitions(watcher):
            write(by_id(c, p["leader"]), key_of(p["partition"]), "v")
        eventually(lambda: all(members(p["insync"]) == {1, 2, 3} - {number} for p in partitions(watcher)))
        # Its clients are served by those that have room.
        for p in partitions(watcher):
            said = ask(victim, "SET", key_of(p["partition"]), "w")
            assert isinstance(said, RespError) and str(said).startswith("MOVED "), said
        assert Kafka(victim.ports["kafka"]).create_topic("elsewhere", 1) == 0
        publisher = Notified(victim.ports["amqp"])
        publisher.declare("elsewhere")
        publisher.confirm_select()
        publisher.publish("elsewhere", b"first")
        assert publisher.step()[:2] == (60, 80)
        time.sleep(1.2)  # once a second it is looked at who is blocked
        publisher.publish("elsewhere", b"second")
        assert publisher.step()[:2] == (60, 80), "blocked, though others have room"
        # By hand neither; and then there is room.
        assert ctl(watcher, "cluster", "transfer-leader", "0", str(number)).returncode == 1
        victim.stop()
        victim.args.pop()
        victim.start(wait="resp")
        healthy(c)


@test("slow", "faults")
def a_secret_changes_and_a_node_moves_while_the_others_run():
    with Cluster(3, start=False) as c:
        def tell(m, secret, former=""):
            os.makedirs(m.root, exist_ok=True)
            with open(os.path.join(m.root, "gomsg.yaml"), "w") as f:
                f.write("cluster:\n  secret: '%s'\n  former_secret: '%s'\n" % (secret, former))
        for m in c.members:
            tell(m, "old")
            m.args += ["--config", os.path.join(m.root, "gomsg.yaml")]
        c.form()
        healthy(c)
        first, mover, last = c.members
        for i, m in enumerate(c.members):
            tell(m, "new", "old")
            if i == 1:
                # It dials those that know the old one only, and is dialled by them.
                m.stop()
                m.start(wait="resp")
                healthy(c)
            else:
                m.signal(signal.SIGHUP)
                eventually(lambda m=m: "for new connections" in m.log())
        for m in c.members:
            tell(m, "new")
            m.signal(signal.SIGHUP)
            eventually(lambda m=m: m.log().count("the configuration was reloaded") + (m is mover) >= 2)
        # And the node is somewhere else when it starts again; only it is told.
        mover.stop()
        old, mover.bus = mover.address, c.spare[0]
        mover.seeds = [mover.address if s == old else s for s in c.seeds]
        mover.start(wait="resp")
        healthy(c)
        for m in c.members:
            row = next(n for n in m.gomsg("cluster", "nodes") if n["node"] == node_id(mover))
            assert row["address"] == mover.address, row
        last.stop()
        last.start(wait="resp")
        healthy(c)


def value_of(member, option):
    return member.gomsg("config", "get", option)[0]["value"]


@test("slow", "faults", "default-acks")
def options_that_all_nodes_have_alike_are_the_clusters():
    with Cluster(3, "--cluster.lease=900ms") as c:
        healthy(c)
        odd = c.members[2]
        # On one node for all; by a client as well.
        assert ctl(c.members[0], "config", "set", "kv.ack", "quorum").returncode == 0
        assert [value_of(m, "kv.ack") for m in c.members] == ["quorum"] * 3
        assert ask(c.members[1], "CONFIG", "SET", "log.fsync", "always") == b"OK"
        for m in c.members:
            eventually(lambda m=m: value_of(m, "log.fsync") == "always", retry=AssertionError)
        assert ctl(c.members[0], "config", "set", "cluster.lease", "3s").returncode == 1
        assert ctl(c.members[0], "config", "set", "cluster.lease", "700ms").returncode == 0
        assert ctl(c.members[0], "config", "set", "cluster.min_insync", "1").returncode == 0
        healthy(c)
        # Who was told otherwise follows, and says so; a new node takes them over.
        odd.stop()
        odd.args += ["--kv.ack=none", "--log.fsync=always"]
        odd.start(wait="resp")
        new = c.add("n4")
        new.start()
        for m in (odd, new):
            eventually(lambda m=m: [value_of(m, o) for o in ("kv.ack", "log.fsync", "cluster.lease", "cluster.min_insync")] == ["quorum", "always", "700ms", "1"], retry=AssertionError)
        eventually(lambda: "option=kv.ack cluster=quorum own=none" in odd.log())
        assert "option=log.fsync" not in odd.log()
        eventually(lambda: any("kv.ack is quorum in this cluster" in f["finding"] for f in odd.gomsg("doctor")))
        assert not any("kv.ack" in f["finding"] for f in new.gomsg("doctor"))


@test("slow", "faults")
def a_node_whose_disk_fails_leads_no_more_and_counts_no_more():
    expect_errors(*DISK_FAILURE_ERRORS)
    with Cluster(3) as c:
        healthy(c)
        victim = others(c, c.controller())[0]
        number = node_id(victim)
        victim.stop()
        victim.start(wait="resp", env={"GOMSG_FAILPOINT": "sync:8:eio"})
        healthy(c)
        survivor = others(c, victim)[0]
        # Writes to its partitions make it sync, until a round fails.
        keys = [key_of(p["partition"]) for p in partitions(survivor)]
        eventually(lambda: [by.append(ask(m, "SET", k, "v")) for by in ([],) for m in c.members for k in keys] and "it stops leading" in victim.log(), every=0.2)
        for m in others(c, victim):
            eventually(lambda m=m: all(p["leader"] not in (0, number) and number not in members(p["insync"]) for p in partitions(m)))
        for k in keys:
            eventually(lambda k=k: any(ask(m, "SET", k, "w") == b"OK" for m in others(c, victim)))
        assert isinstance(ask(victim, "SET", keys[0], "x"), RespError)
        victim.ports["http"] = int(re.findall(r'msg="listening" protocol=http address=\S+:(\d+)', victim.log())[-1])
        assert victim.metric("gomsg_log_sync_failed") == 1
        victim.kill()
        victim.start(wait="resp")
        healthy(c)


if __name__ == "__main__":
    run_tests()
