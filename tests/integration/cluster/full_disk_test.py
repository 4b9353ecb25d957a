"""Three nodes whose disks fill up together: on small ones, in a mount namespace of their own."""
import os
import re
import site
import struct
import subprocess
import sys
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, healthy, queue_led_by
from node import UNREACHABLE, eventually
from rig import fault_cluster
from runner import Skip, run_tests, skip_if_sanitized, test
from wire import Resp, RespError

VALUE = os.urandom(50_000)  # nothing makes it shorter


class Clients:
    """A connection to each node; commands go where MOVED sends them."""

    def __init__(self, cluster):
        self.all = {(n.host, n.ports["resp"]): Resp(n.ports["resp"], host=n.host, timeout=30) for n in cluster.living()}
        self.at = next(iter(self.all))

    def call(self, *command):
        for _ in range(5):
            try:
                return self.all[self.at].call(*command)
            except RespError as e:
                moved = re.match(r"MOVED \d+ (.*):(\d+)$", str(e))
                if moved is None:
                    raise
                self.at = moved[1], int(moved[2])
        raise AssertionError("sent around in circles")


def fill(c):
    """Sets values until fifty in a row are refused; how many were taken. Replicas that lag then would have to copy them
    first, for which there is no room."""
    taken = refused = 0
    while refused < 50:
        try:
            c.call("SET", "k%d" % taken, VALUE)
            taken, refused = taken + 1, 0
            if taken % 20 == 0:
                c.call("WAIT", 2, 2000)
        except RespError as e:
            assert str(e).startswith(("MISCONF", "TRYAGAIN", "CLUSTERDOWN")), e
            refused += str(e).startswith("MISCONF")
    return taken


def with_small_disks():
    cluster = fault_cluster(3, loopback=True, config={"log.disk_reserve": "64MiB"})
    for node in cluster.nodes.values():
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=240m", "tmpfs", node.root], check=True)
    cluster.start()
    eventually(lambda: healthy(cluster), retry=UNREACHABLE)
    return cluster


def crowd(root):
    """Somebody else takes what is left but for a third of the reserve."""
    with open(os.path.join(root, "others"), "wb", buffering=0) as f:
        while os.statvfs(root).f_bavail * os.statvfs(root).f_frsize > 20 << 20:
            f.write(bytes(1 << 18))


def all_full(cluster):
    reasons = cluster.living()[0].ctl("cluster", "health", check=False)["reasons"]
    return len([r for r in reasons if r.startswith("the disk of node")]) == 3


def elsewhere(test):
    """Runs the test in a mount namespace of its own, in another process. False: this is that process."""
    if os.environ.get("GOMSG_IN_NAMESPACE") is not None:
        return False
    unshare = ["unshare", "-m" if os.getuid() == 0 else "-rm"]
    if subprocess.run([*unshare, "true"], capture_output=True).returncode != 0:
        raise Skip("no mount namespace is available")
    r = subprocess.run([*unshare, sys.executable, os.path.abspath(__file__), test], capture_output=True, text=True,
                       env=dict(os.environ, GOMSG_IN_NAMESPACE="1"), timeout=500)
    assert r.returncode == 0, r.stdout[-3000:] + r.stderr[-3000:]
    return True


@test("slow")
def deletes_make_room_when_every_disk_is_full():
    skip_if_sanitized("replicas lag for too long")
    if elsewhere("deletes_make_room_when_every_disk_is_full"):
        return
    with with_small_disks() as cluster:
        c = Clients(cluster)
        taken = fill(c)
        assert taken > 1000, taken
        for i in range(taken):
            assert c.call("STRLEN", "k%d" % i) == len(VALUE), i
        for node in cluster.living():
            crowd(node.root)
        eventually(lambda: all_full(cluster), every=0.5)
        for i in range(taken):
            assert c.call("DEL", "k%d" % i) == 1, i
        eventually(lambda: healthy(cluster), 60, every=1, retry=UNREACHABLE)
        # Snapshots free one partition at a time. The disk alarm ends while the keys still exceed their budget.
        used = 'gomsg_engine_used_bytes{engine="keys",resource="disk"}'
        eventually(lambda: all(0 < n.metric(used) < taken * len(VALUE) / 4 for n in cluster.living()), 60, every=0.2)
        for i in range(taken // 10):
            assert c.call("SET", "k%d" % i, VALUE) == b"OK", i


@test("faults")
def what_a_full_disk_does_not_take_is_not_said_to_be_acknowledged():
    skip_if_sanitized("replicas lag for too long")
    if elsewhere("what_a_full_disk_does_not_take_is_not_said_to_be_acknowledged"):
        return
    with with_small_disks() as cluster:
        cluster.add_user()
        gateway, leader, other = cluster.nodes[1], cluster.nodes[2], cluster.nodes[3]
        queue, n = queue_led_by(cluster, leader), 12000
        c = amqp(gateway)
        c.declare(queue)
        c.confirm_select()
        for i in range(n):
            c.publish(queue, b"%d" % i)
        while not c.confirms or c.confirms[-1][1] < n:
            c.step()
        c.consume(queue)
        held = [c.delivery() for _ in range(n)]
        time.sleep(12)  # a log that rests has no room of its own any more
        with open(os.path.join(leader.root, "others"), "wb", buffering=0) as f:
            size = 1 << 20
            while size > 0:
                try:
                    f.write(bytes(size))
                except OSError:
                    size //= 2
        # Every other one: more bytes than its last page has left.
        c.send(b"".join(c.frame(1, 1, struct.pack(">HHQB", 60, 80, tag, 0)) for tag, _, _ in held[::2]))
        c.sync()
        leader.kill()
        c.close()
        eventually(lambda: cluster.leader_of_queue(queue) not in (None, leader), retry=UNREACHABLE)
        eventually(lambda: amqp(other).declare(queue, passive=True)[1] == n // 2, retry=UNREACHABLE)


run_tests()
