"""Forming a cluster and keeping it (rule 22): seeds in any order, one missing, restarts, the controller killed, a fourth node, and everybody who does not belong."""
import os
import select
import shutil
import signal
import site
import socket
import time

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from server_checks import OLD_DISK_ERRORS, expect_errors
from local_cluster import Cluster, add_vhost, vhosts
from node import Node, StartError, eventually
from runner import run_tests, test
from wire import Resp, RespError


@test("slow")
def three_start_in_any_order_and_form_one_cluster():
    for order in ((0, 1, 2), (2, 0, 1)):
        with Cluster(start=False) as c:
            begin = time.monotonic()
            c.form(order)
            print("formed in %.2f s" % (time.monotonic() - begin))
            assert len(c.cluster_ids()) == 1
            assert sorted(m.status()["node_id"] for m in c.members) == [1, 2, 3]
            # In the order of the list, whatever the order of starting.
            assert [m.status()["node_id"] for m in c.members] == [1, 2, 3]
            assert all(sum(x["voter"] for x in m.status()["members"]) == 3 for m in c.members)
            for i, m in enumerate(c.members):
                add_vhost(m, "v%d" % i)
                # Rule 17 is for nodes that are not fenced; these are alive, so they have it soon.
                for other in c.members:
                    eventually(lambda: "v%d" % i in vhosts(other))


@test
def one_missing_is_waited_for_by_name():
    with Cluster(start=False) as c:
        a, b, late = c.members
        a.begin()
        b.begin()
        for m in (a, b):
            eventually(lambda: late.address in m.state() and "waiting for" in m.state())
        assert "--without" in a.state()
        findings = a.gomsg("doctor")
        assert any(f["check"] == "cluster" and late.address in f["finding"] for f in findings), findings
        assert not any("recover" in f["advice"] for f in findings), "nothing is lost yet"
        try:
            Resp(a.ports["resp"]).call("GET", "k")
            raise AssertionError("an answer without a cluster")
        except Exception as e:
            assert "LOADING" in str(e), e
        eventually(lambda: "has not joined a cluster yet" in a.log() and late.address in a.log())
        late.begin()
        for m in c.members:
            eventually(m.is_ready)
        assert len(c.cluster_ids()) == 1


@test
def an_administrator_may_leave_one_out_and_it_joins_later():
    with Cluster(start=False) as c:
        a, b, late = c.members
        a.begin()
        b.begin()
        eventually(lambda: "waiting for " + late.address in a.state())
        assert a.gomsg("cluster", "form", late.address)["formed"]
        eventually(a.is_ready)
        eventually(b.is_ready)
        late.begin()
        eventually(late.is_ready)
        assert len(c.cluster_ids()) == 1
        assert late.status()["node_id"] == 3
        eventually(lambda: sum(x["voter"] for x in a.status()["members"]) == 3)


@test
def a_seed_that_names_only_itself_is_a_cluster_of_one():
    with Cluster(1) as c:
        c.members[0].status()["leader"] == 1
        other = c.add("n2")
        other.begin()
        eventually(other.is_ready)
        assert other.status()["node_id"] == 2
        assert len(c.cluster_ids()) == 1


@test("faults")
def a_cluster_of_one_takes_writes_when_it_says_that_it_is_ready():
    with Cluster(1, start=False) as c, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        m = c.members[0]
        path = os.path.join(m.root, "notify")
        systemd.bind(path)
        systemd.settimeout(60)
        for says_so, env in (m.is_ready, {}), (lambda: b"READY=1" in systemd.recv(4096), {"NOTIFY_SOCKET": path}):
            client = Resp(m.start(wait="resp", env=env).ports["resp"])
            until = time.monotonic() + 60
            while not says_so():  # without a pause, which would hide it
                assert time.monotonic() < until
            assert client.pipeline([("SET", key, "x") for key in range(32)]) == [b"OK"] * 32
            m.stop()


@test
def a_cluster_that_grows_is_healthy_only_once_three_vote():
    one_copy = ("--cluster.replication_factor=1", "--cluster.min_insync=1", "--cluster.total_partitions=1")  # nothing else to wait for
    with Cluster(1, *one_copy) as c:
        first = c.members[0]
        for m in [c.add(name, *one_copy) for name in ("n2", "n3")]:
            m.begin()
        until = time.monotonic() + 60
        while True:
            health = first.gomsg("cluster", "health")
            if health["healthy"]:
                assert sum(m["voter"] for m in first.status()["members"]) >= health["nodes"], health
                if health["nodes"] == 3:
                    break
            assert health["healthy"] or health["reasons"], health
            assert time.monotonic() < until, health
            time.sleep(0.005)


def kept_in(member):
    c = Resp(member.ports["resp"])
    c.call("READONLY")
    slot = c.call("CLUSTER", "KEYSLOT", "kept")
    try:
        value = c.call("GET", "kept")
    except RespError as e:
        return str(e)  # it has no copy yet
    assert c.call("CLUSTER", "COUNTKEYSINSLOT", slot) == (value is not None)
    return value


@test("faults")
def a_node_that_was_alone_becomes_a_cluster_with_what_it_has():
    with Cluster(1, start=False) as c:
        one = c.members[0]
        one.seeds = []
        one.start()
        add_vhost(one, "old")
        c0 = Resp(one.ports["resp"])
        assert [c0.call(*q) for q in (("SELECT", 1), ("SET", "kept", "here"), ("SWAPDB", 0, 1))] == [b"OK"] * 3
        one.stop()
        other = c.add("n2")
        one.seeds = [one.address, other.address]
        one.begin()
        # It serves, with or without the others, and says who is missing.
        eventually(one.is_ready)
        eventually(lambda: Resp(one.ports["resp"]).call("SET", "k", "v") == b"OK")
        assert "old" in vhosts(one)
        peers = [f["finding"] for f in one.gomsg("doctor") if f["check"] == "peers"]
        assert len(peers) == 1 and other.address in peers[0], peers
        other.begin()
        eventually(other.is_ready)
        assert "old" in vhosts(other)
        # What was swapped into database 0 is the cluster's only one, on every node.
        for m in (one, other):
            eventually(lambda: kept_in(m) == b"here", retry=AssertionError)
        assert len(c.cluster_ids()) == 1
        # Back alone it would have half a cluster's topology for its own.
        other.stop()
        seeds, other.seeds = other.seeds, []
        try:
            other.start(wait="resp")
            raise AssertionError("a node of two went on alone")
        except StartError as e:
            assert "cluster.seeds" in str(e), str(e)
        other.seeds = seeds
        other.start()


@test("slow", "faults")
def each_restarts_and_comes_back_with_what_it_knew():
    with Cluster() as c:
        add_vhost(c.members[0], "kept")
        for m in c.members:
            m.stop()
            m.start()
            eventually(lambda: "kept" in vhosts(m), retry="CLUSTERDOWN")
        for m in c.members:
            m.kill()
        for m in c.members:
            m.begin()
        for m in c.members:
            eventually(m.is_ready)
            eventually(lambda: "kept" in vhosts(m))


@test("slow", "faults")
def a_killed_controller_is_replaced():
    with Cluster() as c:
        for i in range(3):
            lead = c.controller()
            rest = [m for m in c.members if m is not lead]
            lead.kill()
            add_vhost(rest[i % 2], "after%d" % i)
            lead.begin()
            eventually(lead.is_ready)
            eventually(lambda: "after%d" % i in vhosts(lead))


@test("faults")
def a_controller_that_stops_hands_over_first():
    with Cluster() as c:
        lead = c.controller()
        term = lead.status()["term"]
        rest = [m for m in c.members if m is not lead]
        lead.stop()
        eventually(lambda: c.controller() is not lead)
        assert c.controller().status()["term"] == term + 1, "one election, no more"


def looks_beside_a_change(member):
    """A change waits for a majority, and is still waiting when a question that came later was answered."""
    change = Resp(member.control)
    change.send(change.encode("GOMSG", "vhost", "add", "lost"))
    assert member.gomsg("status")["state"] in ("ready", "without a majority")
    return not select.select([change.sock], [], [], 0)[0]


@test("slow", "faults")
def without_a_majority_a_change_is_refused_in_bounded_time():
    with Cluster() as c:
        a, b, x = c.members
        b.kill()
        x.kill()
        try:
            a.gomsg("vhost", "add", "lost")
            raise AssertionError("accepted by one of three")
        except Exception as e:
            assert "no majority" in str(e) or "timed out" in str(e), e
        assert any(looks_beside_a_change(a) for _ in range(5)), "who looks waits for who changes"
        b.begin()
        eventually(b.is_ready)
        add_vhost(a, "found")


@test("faults")
def a_fourth_joins_and_learns():
    with Cluster() as c:
        add_vhost(c.members[0], "before")
        four = c.add("n4")
        four.begin()
        eventually(four.is_ready)
        assert four.status()["node_id"] == 4
        assert "before" in vhosts(four)
        assert [x["voter"] for x in four.status()["members"]] == [True, True, True, False]
        add_vhost(four, "through")
        for m in c.members:
            eventually(lambda: "through" in vhosts(m))
        four.kill()
        four.start()
        assert four.status()["node_id"] == 4


@test("slow", "faults")
def a_node_that_was_away_answers_a_controller_that_came_since():
    with Cluster(3, "--cluster.replace_after=1s") as c:
        away = c.members[2]
        away.kill()
        four = c.add("n4", "--cluster.replace_after=1s")
        four.begin()
        eventually(lambda: four.is_ready() and [x["voter"] for x in four.status()["members"]] == [True, True, False, True])

        def four_controls():
            m = eventually(c.controller)
            if m is not four:
                m.kill()  # one of the two others is elected, by chance
                eventually(c.controller)
                m.start()
            return m is four

        eventually(four_controls, timeout=60)
        away.begin()
        eventually(away.is_ready)


@test("slow", "faults")
def an_empty_disk_at_the_address_of_a_member_is_a_new_node():
    with Cluster() as c:
        lost = c.members[2]
        lost.stop()
        shutil.rmtree(lost.data)
        lost.begin()
        eventually(lost.is_ready)
        assert lost.status()["node_id"] == 4
        assert len(c.cluster_ids()) == 1
        eventually(lambda: any("joins with an empty disk at the address of another" in m.log() and "old_node=3" in m.log() for m in c.members[:2]))


# ---- who does not belong ----------------------------------------------------------------------------------------------------
def unharmed(c):
    for m in c.members[:3]:
        assert m.alive() and m.is_ready()
    add_vhost(c.members[0], "still%d" % time.monotonic_ns())


def stranger(c, *args, words=(), seeds=None):
    m = c.add("stranger", *args, seeds=seeds)
    m.begin()
    for w in words:
        eventually(lambda: w in m.log() + m.state())
    assert not m.is_ready()
    unharmed(c)
    return m


@test
def another_number_of_partitions_is_refused():
    with Cluster() as c:
        stranger(c, "--cluster.total_partitions=16", words=("total_partitions",))


@test
def a_wrong_or_missing_secret_is_refused():
    with Cluster(3, "--cluster.secret=right") as c:
        stranger(c, "--cluster.secret=wrong", words=("cluster.secret",))
        stranger(c, "--cluster.secret=", "--security.allow_unauthenticated=true", words=("cluster.secret",))


@test("slow", "faults")
def two_clusters_never_merge():
    with Cluster() as c, Cluster(1) as d:
        one = d.members[0]
        add_vhost(one, "mine")
        one.stop()
        one.seeds = c.seeds + one.seeds
        one.begin()
        eventually(lambda: "another cluster" in one.log())
        eventually(lambda: one.is_ready())  # it goes on as what it is
        assert "mine" in vhosts(one) and "mine" not in vhosts(c.members[0])
        unharmed(c)
        # An empty node that sees both keeps out of either.
        lost = c.add("lost", seeds=[c.seeds[0], one.address])
        lost.begin()
        eventually(lambda: "never merge" in lost.state())
        unharmed(c)


@test("faults")
def another_list_of_seeds_is_named():
    with Cluster(start=False) as c:
        a, b, x = c.members
        b.seeds = list(reversed(c.seeds))
        x.seeds = c.seeds[:2] + ["127.0.0.1:%d" % c.spare[0]]
        for m in c.members:
            m.begin()
        eventually(lambda: "a different list" in a.state() and x.address in a.state())
        assert not a.is_ready() and not b.is_ready()
        x.kill()
        x.seeds = c.seeds
        x.begin()
        for m in c.members:
            eventually(m.is_ready)


@test
def a_node_that_is_no_seed_never_forms():
    with Cluster(2, start=False) as c:
        extra = c.add("extra")
        extra.begin()
        c.members[0].begin()
        eventually(lambda: c.members[1].address in extra.state())
        c.members[1].begin()
        for m in c.members:
            eventually(m.is_ready)
        assert extra.status()["node_id"] == 3
        assert len(c.cluster_ids()) == 1


@test("faults")
def a_copy_of_a_disk_that_is_in_use_is_refused():
    expect_errors(*OLD_DISK_ERRORS)
    with Cluster() as c:
        m = c.members[2]
        copy = c.add("copy")
        m.signal(signal.SIGSTOP)  # it renames files while it runs
        shutil.copytree(m.data, copy.data, ignore=shutil.ignore_patterns("ctl.sock", "gomsgd.pid", "lock"))
        m.signal(signal.SIGCONT)
        copy.begin()
        eventually(lambda: "another process with this node's identity" in copy.log() + copy.state())
        time.sleep(1)
        assert not copy.is_ready()
        unharmed(c)
        assert m.status()["node_id"] == 3


def keep(m):
    """A copy of a node's disk, as a backup makes it."""
    to = m.data + ".kept"
    shutil.rmtree(to, ignore_errors=True)
    shutil.copytree(m.data, to, ignore=shutil.ignore_patterns("ctl.sock", "gomsgd.pid", "lock"))
    return to


def put_back(m, kept):
    shutil.rmtree(m.data)
    os.rename(kept, m.data)


def is_shut_out(c, m):
    """The node says what to do, the others too, and they lose nothing by it."""
    others = [x for x in c.members if x is not m]

    def says_so():
        # It ended by itself, or waits, refused.
        if not m.alive():
            return "older copy of this node's disk" in m.log()
        return "disk is older" in m.state() and "gomsgctl cluster remove" in m.state()

    def seen(x):
        finding = any("the node's disk is older" in f["finding"] for f in x.gomsg("doctor"))
        return finding and any("disk is older" in e["event"] for e in x.gomsg("cluster", "events"))

    eventually(says_so)
    assert not m.alive() or not m.is_ready()
    for x in others:
        add_vhost(x, "still%d" % time.monotonic_ns())
        if m.alive():
            eventually(lambda: seen(x))


def removed(m, number):
    """Refused until the node is fenced."""
    try:
        return m.gomsg("cluster", "remove", number) == {"ok": True}
    except RespError as e:
        assert "is active and holds partitions" in str(e), e
        return False


def comes_back_empty(c, m):
    other = next(x for x in c.members if x is not m)
    m.kill()  # it may have ended by itself
    eventually(lambda: removed(other, "3"), retry=AssertionError)
    shutil.rmtree(m.data)
    m.begin()
    eventually(m.is_ready)
    assert m.status()["node_id"] == 4, m.status()
    eventually(lambda: "second" in vhosts(m))


@test("slow", "faults")
def a_disk_put_back_from_a_backup_is_refused_and_says_what_to_do():
    expect_errors(*OLD_DISK_ERRORS)
    with Cluster() as c:
        m = c.members[2]
        m.stop()
        kept = keep(m)
        m.begin()
        eventually(m.is_ready)
        add_vhost(m, "second")
        eventually(lambda: all("second" in vhosts(x) for x in c.members))
        m.stop()
        put_back(m, kept)
        m.begin()
        is_shut_out(c, m)
        # Nor after all others began anew and know only what is on their disks.
        m.kill()
        for x in c.members:
            if x is not m:
                x.stop()
        m.begin()
        for x in c.members:
            if x is not m:
                x.begin()
        for x in c.members:
            if x is not m:
                eventually(x.is_ready)
        is_shut_out(c, m)
        comes_back_empty(c, m)


@test("slow", "faults")
def a_disk_from_before_the_founding_is_refused_and_says_what_to_do():
    expect_errors(*OLD_DISK_ERRORS)
    with Cluster(start=False) as c:
        m = c.members[2]
        m.begin()  # an image of it, made after the first start
        eventually(lambda: "waiting for" in m.state())
        m.stop()
        kept = keep(m)
        c.form()
        away, rest = c.members[:2]
        away.stop()
        add_vhost(rest, "second")
        rest.kill()
        m.kill()
        put_back(m, kept)
        away.begin()
        m.begin()
        # Two of three voters, one of which has forgotten everything.
        eventually(lambda: "disk is older" in m.state() and "gomsgctl cluster remove" in m.state())
        assert away.status()["leader"] == 0 and not away.is_ready()
        eventually(lambda: any("this node's disk is older" in f["finding"] for f in m.gomsg("doctor")))
        assert "refused" in m.gomsg("why")[0]["advice"]
        rest.begin()
        for x in (away, rest):
            eventually(x.is_ready)
            assert "second" in vhosts(x)
        is_shut_out(c, m)
        comes_back_empty(c, m)


@test("slow", "faults")
def a_disk_that_forgot_within_one_start_is_shut_out_too():
    expect_errors(*OLD_DISK_ERRORS)
    with Cluster() as c:
        m = c.members[2]
        if c.controller() is m:
            m.stop()
            m.begin()
            eventually(m.is_ready)
        lead = c.controller()
        assert lead is not m
        m.signal(signal.SIGSTOP)
        kept = keep(m)
        os.kill(m.process.pid, signal.SIGCONT)
        eventually(lambda: c.controller() is lead)
        add_vhost(m, "second")
        eventually(lambda: all("second" in vhosts(x) for x in c.members))
        # It applies what the others have committed before its own disk has it: until then it has vouched for nothing.
        number, commit = m.status()["node_id"], lead.status()["commit"]
        eventually(lambda: any(x["node_id"] == number and x["match"] >= commit for x in c.controller().status()["members"]))
        m.kill()
        put_back(m, kept)
        m.begin()
        is_shut_out(c, m)
        comes_back_empty(c, m)


@test("slow")
def garbage_on_the_bus_harms_nobody():
    with Cluster() as c:
        for text in (b"GET / HTTP/1.1\r\n\r\n", os.urandom(4096), b"\x00" * 4096, b"\xff" * 64):
            with socket.create_connection(("127.0.0.1", c.members[0].bus)) as s:
                s.sendall(text)
                s.settimeout(5)
                try:
                    while s.recv(4096):
                        pass
                except OSError:
                    pass
        unharmed(c)


@test
def a_non_loopback_bus_needs_a_secret_or_the_word():
    with Node("--cluster.seeds=192.0.2.1:9000", "--cluster.listen=0.0.0.0:0") as node:
        try:
            node.start(wait="resp")
            raise AssertionError("it started")
        except StartError as e:
            assert "cluster.secret" in str(e), str(e)


if __name__ == "__main__":
    run_tests()
