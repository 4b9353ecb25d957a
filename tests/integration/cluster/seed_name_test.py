"""Nodes that find each other through one DNS name, in a network namespace with its own name server."""

import contextlib
import fcntl
import os
import shutil
import site
import socket
import struct
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from local_cluster import Cluster, add_vhost, healthy, node_id, vhosts
from node import BUILD, Node, eventually
from runner import Skip, run_tests, test
from server_checks import REMOVAL_ERRORS, expect_errors
from wire import Resp

SIOCSIFFLAGS, SIOCSIFADDR, IFF_UP = 0x8914, 0x8916, 1
ALIAS_IP = "192.0.2.1"  # on lo in the namespace, but not a loopback address
EXPECT_THREE = "--cluster.expected_nodes=3"
records = {}  # a name below .test: its addresses
silent = threading.Event()


def serve_dns(server):
    while True:
        query, peer = server.recvfrom(512)
        question = query[12 : query.index(0, 12) + 5]
        name, domain = question[1 : 1 + question[0]].decode(), question[1 + question[0] : -4]
        ips = records.get(name, []) if domain == b"\4test\0" else []
        answers = [b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4" + socket.inet_aton(ip) for ip in ips if question[-3] == 1]
        header = struct.pack(">5H", 0x8180 if ips else 0x8183, 1, len(answers), 0, 0)
        if not silent.is_set():
            server.sendto(query[:2] + header + question + b"".join(answers), peer)


@contextlib.contextmanager
def namespace_with_dns():
    if "--inside" not in sys.argv:
        unshare = ["unshare", "-nm" if os.getuid() == 0 else "-rnm"]
        if subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode != 0:
            raise Skip("no network namespace is available")
        os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--inside"])
    server = socket.socket(type=socket.SOCK_DGRAM)
    fcntl.ioctl(server, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    fcntl.ioctl(server, SIOCSIFADDR, struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(ALIAS_IP)))
    server.bind(("127.0.0.1", 53))
    with tempfile.NamedTemporaryFile("w", buffering=1) as f:
        f.write("nameserver 127.0.0.1\nsearch other test\noptions ndots:5\n")
        subprocess.run(["mount", "--bind", f.name, "/etc/resolv.conf"], check=True)
    threading.Thread(target=serve_dns, args=(server,), daemon=True).start()
    yield


def add_pod(c, number, *args):
    c.spare.append(9000)
    pod = c.add(f"pod{number}", *args, "--cluster.replace_after=2s", seeds=["all:9000"])
    pod.ip = f"127.0.1.{number}"
    pod.command = lambda: [*Node.command(pod), f"--cluster.listen={pod.ip}:9000"]
    return pod


def publish(members):
    records.update({m.name: [m.ip] for m in members}, all=[m.ip for m in members])


@contextlib.contextmanager
def pods(count, *args):
    records.clear()
    silent.clear()
    with Cluster(0, start=False) as c:
        for number in range(1, count + 1):
            add_pod(c, number, *args)
        yield c


def await_state(member, text):
    eventually(lambda: text in member.state())


def await_voters(c):
    for m in c.members:
        eventually(m.is_ready)
    wanted = {(node_id(m), True) for m in c.members}
    eventually(lambda: {(m["node_id"], m["voter"]) for m in c.members[0].status()["members"]} == wanted, timeout=60)
    healthy(c)
    assert len(c.cluster_ids()) == 1


def restart_at(c, hosts):
    for m in c.members:
        m.kill()
    for m, host in zip(c.members, hosts):
        m.ip = f"127.0.1.{host}"
        m.begin()


@test("slow", "faults")
def more_nodes_than_expected_form_one_cluster_and_shrink_and_grow():
    expect_errors(*REMOVAL_ERRORS)
    with pods(5, EXPECT_THREE) as c:
        for m in c.members:
            await_state(m.begin(), "to resolve")
        publish(c.members)
        await_voters(c)
        for m in c.members[3:]:
            c.members[0].gomsg("cluster", "decommission", str(node_id(m)))
        for m in c.members[3:]:
            assert m.wait(60) == 3
            shutil.rmtree(m.data)
            m.begin()
        await_voters(c)


@test("slow", "faults")
def nodes_known_by_ip_start_in_order_and_return_with_other_addresses():
    with pods(0) as c:
        for number in (1, 2, 3):
            pod = add_pod(c, number, EXPECT_THREE)
            publish(c.members)
            pod.begin()
            if number < 3:
                await_state(pod, f"found {number} of 3")
                assert pod.http("/healthz")
        await_voters(c)
        for hosts in ((11, 12, 13), (12, 13, 11)):
            restart_at(c, hosts)
            publish(c.members)
            await_voters(c)
            for m in c.members:
                other = Resp(c.members[c.members.index(m) - 1].ports["resp"])
                address = f"{m.ip}:{m.ports['resp']}".encode()
                eventually(
                    lambda other=other, address=address: address in other.call("CLUSTER", "NODES")
                )


def set_alias(ip):
    with socket.socket(type=socket.SOCK_DGRAM) as s:
        fcntl.ioctl(s, SIOCSIFADDR, struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(ip)))


@test("faults", cases={"on_one_address": ("127.0.1.3", "127.0.1.3"), "on_all_addresses": ("0.0.0.0", "127.0.0.1")})
def a_node_that_joined_a_list_of_seeds_returns_with_another_address(listen, expected):
    with pods(1, "--cluster.secret=s") as c:
        seed = c.members[0]
        seed.seeds = ["127.0.1.1:9000"]
        eventually(seed.begin().is_ready)
        joiner = add_pod(c, 2, "--cluster.secret=s")
        joiner.seeds, joiner.ip = seed.seeds, ALIAS_IP
        joiner.command = lambda: [*Node.command(joiner), f"--cluster.listen={joiner.ip}:9001"]

        def await_address(ip):
            address = f" {ip}:{joiner.ports['resp']}".encode()
            eventually(joiner.is_ready)
            eventually(lambda: address in Resp(seed.ports["resp"]).call("CLUSTER", "NODES"))

        joiner.begin()
        await_address(ALIAS_IP)
        joiner.kill()
        set_alias("198.51.100.1")
        try:
            joiner.ip = listen
            joiner.begin()
            await_address(expected)
        finally:
            set_alias(ALIAS_IP)


@test("slow", "faults")
def a_lost_volume_waits_for_its_cluster_and_replaces_its_identity():
    with pods(3, EXPECT_THREE) as c:
        first, second, third = c.members
        for m in c.members:
            m.args.append(f"--cluster.advertise={m.name}.test:9000")
        publish(c.members)
        c.form()
        await_voters(c)
        assert b" pod1.test:" in Resp(first.ports["resp"]).call("CLUSTER", "NODES")
        add_vhost(first, "kept")
        for m in c.members:
            m.kill()
        shutil.rmtree(first.data)
        first.ip, second.ip = second.ip, first.ip
        publish([first])
        await_state(first.begin(), "found 1 of 3")
        await_state(second.begin(), "controller")
        assert second.http("/healthz")
        third.begin()
        publish(c.members)
        await_voters(c)
        assert node_id(first) == 4 and "kept" in vhosts(first)
        silent.set()
        second.kill()
        add_vhost(first, "without-dns", timeout=30)


@test
def a_shared_name_without_a_count_is_refused():
    with pods(2) as c:
        publish(c.members)
        await_state(c.members[0].begin(), "waiting for 127.0.1.2")
        c.members[1].begin()
        for m in c.members:
            await_state(m, "set cluster.expected_nodes")


@test("slow")
def a_stale_name_of_another_node_is_not_advertised():
    with pods(2, "--cluster.secret=s") as c:
        first, second = c.members
        second.ip = ALIAS_IP
        first.seeds = second.seeds = ["pod1.test:9000", "pod2.test:9000"]
        records.update(pod1=[second.ip], pod2=[second.ip])
        await_state(second.begin(), "same node")
        publish(c.members)
        first.begin()
        await_voters(c)
        for m in c.members:
            assert f" {m.name}.test:{m.ports['resp']}".encode() in Resp(m.ports["resp"]).call("CLUSTER", "NODES")


@test
def a_dns_failure_does_not_expose_an_open_node_on_all_interfaces():
    silent.clear()
    argv = [BUILD + "/gomsgd", "--print-config", "--cluster.secret=s", "--cluster.seeds=unknown.test:9000"]
    for option, everywhere in (
        ("guest=local", True),
        ("allow_unauthenticated=true", False),
        ("open_protocols=redis", False),
        ("guest=open", False),
    ):
        config = subprocess.check_output([*argv, "--security." + option], text=True)
        assert ("127.0.0.1:6379" not in config) == everywhere, option


if __name__ == "__main__":
    run_tests(namespace_with_dns)
