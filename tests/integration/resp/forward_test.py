#!/usr/bin/env python3
"""resp.forward_listen relays connections to the primary, and /primaryz identifies the primary."""

import contextlib
import hmac
import select
import signal
import site
import socket
import struct
import urllib.error
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from bus_client import HELLO, PROOF, REFUSED, TUNNEL, connect, exchange, strangers_hello
from local_cluster import Cluster, healthy, node_id
from node import Node, eventually, free_port
from runner import run_tests, test
from tls_nodes import Authority
from wire import Resp

SECRET = "the-secret-of-this-test-cluster"
REMOTE = "127.0.0.6"  # a proxy's source address, which does not count as local
MAX_CONNECTIONS = 60


def listen(node, name="forward"):
    node.ports[name] = free_port()
    node.args.append(f"--resp.{name}_listen=127.0.0.1:{node.ports[name]}")
    return node


def forwarded(node):
    return Resp(node.ports["forward"])


def remote(node):
    client = forwarded(node)
    timeout = client.sock.gettimeout()
    client.close()
    client.sock = socket.create_connection(("127.0.0.1", node.ports["forward"]), timeout, (REMOTE, 0))
    return client


def error_of(client, *command):
    return str(client.pipeline([command])[0])


def wait_for_reply(node, expected, *command):
    """Retries on new connections, also after an error reply."""
    eventually(lambda: forwarded(node).pipeline([command]) == [expected])


def probe(node):
    try:
        assert node.http("/primaryz") == '{"primary":true}\n'
    except urllib.error.HTTPError as e:
        return e.code
    return 200


def roles(members):
    """The primary, then the others."""
    primary = eventually(lambda: next((m for m in members if probe(m) == 200), None), retry=AssertionError)
    return primary, *(m for m in members if m is not primary)


def new_cluster(*args):
    cluster = Cluster(3, "--resp.mode=primary", "--cluster.secret=" + SECRET, *args, start=False)
    for member in cluster.members:
        listen(member)
    return cluster


def start(cluster):
    cluster.form()
    healthy(cluster)
    return roles(cluster.members)


def wait_for_blocked(primary, count):
    eventually(
        lambda: b"\nblocked_clients:%d\r" % count in Resp(primary.control).call("INFO", "clients")
    )


def block(node, primary):
    client = forwarded(node)
    client.send(client.encode("BLPOP", "jobs", 0))
    wait_for_blocked(primary, 1)
    return client


@contextlib.contextmanager
def paused(*nodes):
    try:
        for node in nodes:
            node.signal(signal.SIGSTOP)
        yield
    finally:
        for node in nodes:
            node.signal(signal.SIGCONT)


def check_identity(primary, relay):
    admin, client = forwarded(relay), remote(relay)
    address = "%s:%d" % client.sock.getsockname()
    assert error_of(client, "GET", "a").startswith("NOAUTH")
    assert f" addr={address} laddr=127.0.0.1:{relay.ports['forward']} " in admin.call("CLIENT", "LIST").decode()
    assert error_of(client, "AUTH", "alice", "wrong").startswith("WRONGPASS")
    assert address in str(admin.call("ACL", "LOG", 1))
    eventually(lambda: address in Path(primary.root, "audit").read_text())
    admin.call("ACL", "SETUSER", "alice", "on", ">right", "~*", "+@all")
    client.call("AUTH", "alice", "right")
    assert "not allowed" in error_of(client, "DEBUG", "SLEEP", 0)
    assert admin.call("DEBUG", "SLEEP", 0) == b"OK"
    assert admin.call("CLIENT", "KILL", "ADDR", address) == 1 and client.at_end()


def check_half_close(primary, relay):
    client, value = forwarded(relay), bytes(range(256)) * 4096
    client.send(client.encode("SET", "big", value) + client.encode("GET", "big") * 12)
    client.sock.shutdown(socket.SHUT_WR)
    assert [client.reply() for _ in range(13)] == [b"OK"] + [value] * 12 and client.at_end()
    block(relay, primary).close()
    wait_for_blocked(primary, 0)


def check_protocol_error_closes(relay):
    client = forwarded(relay)
    client.send(b"*x\r\n")

    def is_reset():
        with contextlib.suppress(ConnectionError):
            client.send(b"more")
            return False
        return True

    eventually(is_reset)


def check_back_pressure(primary, relay):
    """A client that reads nothing is eventually unable to send, while replication continues."""
    client = forwarded(relay)
    value = b"v" * 65536
    request, sent = client.encode("ECHO", value), 0
    client.call("PING")
    client.sock.settimeout(1)
    with contextlib.suppress(TimeoutError):
        while sent < 4096:
            client.send(request)
            sent += 1
    assert sent < 4096
    assert forwarded(primary).pipeline([("INCR", "n"), ("WAIT", 2, 0)])[1] == 2
    client.sock.settimeout(60)
    assert all(client.reply() == value for _ in range(sent))


def check_limits(primary, relay, other):
    eventually(lambda: primary.metric("gomsg_resp_forward_incoming") + relay.metric("gomsg_resp_forward_outgoing") == 0)
    clients = [forwarded(relay) for _ in range(MAX_CONNECTIONS)]
    assert all(client.call("PING") == b"PONG" for client in clients)
    assert relay.metric("gomsg_resp_forward_outgoing") == primary.metric("gomsg_resp_forward_incoming") == len(clients)
    for node in relay, other:
        assert "max number of clients" in str(forwarded(node).reply())
    clients.pop().close()
    wait_for_reply(other, b"PONG", "PING")


def open_tunnel(primary, mine, secret, sent_flags=0):
    """The frame type with which the primary answers the proof."""
    bus, header = connect(primary.bus, SECRET), bytes(17) + b"\x0b127.0.0.6:1" * 2 + b"\0"
    kind, theirs = exchange(bus, TUNNEL, mine)
    assert kind == HELLO
    text = b"gomsg bus dialler" + b"".join(struct.pack(">I", len(part)) + part for part in (mine + header, theirs))
    return exchange(bus, PROOF, hmac.digest(secret.encode(), text, "sha256") + bytes([sent_flags]) + header[1:])[0]


def check_only_members_open_tunnels(primary, relay):
    stranger = strangers_hello()
    member = exchange(connect(relay.bus, SECRET), HELLO, stranger)[1]
    assert open_tunnel(primary, member, SECRET) == PROOF
    assert open_tunnel(primary, member, "wrong") == REFUSED
    assert open_tunnel(primary, member, SECRET, sent_flags=1) == REFUSED
    assert open_tunnel(primary, stranger, SECRET) == REFUSED


@test("slow")
def every_node_relays_to_the_primary():
    with new_cluster(f"--resp.max_connections={MAX_CONNECTIONS}", "--resp.output_max_bytes=4MiB") as cluster:
        for member in cluster.members:
            member.args += [f"--audit.file={member.root}/audit", "--node.threads=2"]
        primary, relay, other = start(cluster)
        assert [probe(relay), probe(other)] == [503, 503]
        assert [forwarded(m).call("INCR", "a") for m in cluster.members] == [1, 2, 3]
        check_identity(primary, relay)
        check_half_close(primary, relay)
        check_protocol_error_closes(relay)
        check_back_pressure(primary, relay)
        check_only_members_open_tunnels(primary, relay)
        check_limits(primary, relay, other)
        Resp(other.control).call("CONFIG", "SET", "security.trust_loopback", "false")
        eventually(lambda: error_of(forwarded(other), "GET", "a").startswith("NOAUTH"))
        wait_for_reply(relay, b"3", "GET", "a")


@test
def clients_keep_their_certificates_on_a_tls_bus():
    with (
        Authority("127.0.0.1") as ca,
        new_cluster(*ca.options(), "--cluster.tls=required", "--tls.client_certificates=optional") as cluster,
    ):
        for member in cluster.members:
            listen(member, "forward_tls")
        primary, relay, _ = start(cluster)
        ca.make("client", "alice")
        plain = forwarded(relay)
        plain.call("ACL", "SETUSER", "alice", "on", ">password", "~*", "+@all")
        (row,) = (c for c in primary.gomsg("connections") if c["peer"] == "%s:%d" % plain.sock.getsockname())
        assert not row["tls"] and "certificate" not in row, "it must not get the relay's certificate"
        for node in primary, relay:
            assert Resp(node.ports["forward_tls"], tls=ca.context("alice")).call("ACL", "WHOAMI") == b"alice"
            assert Resp(node.ports["forward_tls"], tls=ca.context()).call("ACL", "WHOAMI") == b"default"
        check_half_close(primary, relay)


@test("slow")
def relayed_clients_follow_the_listener_settings():
    settings = "--security.listeners=resp users=shared,resp_tls certificate=required mechanisms=PLAIN"
    with Authority("127.0.0.1") as ca, new_cluster(*ca.options(), settings) as cluster:
        for member in cluster.members:
            listen(member, "forward_tls")
        primary, relay, _ = start(cluster)
        ca.make("client", "alice")
        primary.gomsg("user", "add", "alice", "password")
        forwarded(relay).call("ACL", "SETUSER", "bob", "on", ">password", "~*", "+@all")
        for node in primary, relay:
            client = Resp(node.ports["forward_tls"], tls=ca.context("alice"))
            assert client.call("ACL", "WHOAMI") == b"default"
            assert error_of(client, "AUTH", "bob", "password").startswith("WRONGPASS")
            assert client.call("AUTH", "alice", "password") == b"OK"


@test("slow", "faults")
def connections_close_when_the_primary_changes():
    with new_cluster("--kv.ack=quorum") as cluster:
        primary, relay, _ = start(cluster)
        clients = [forwarded(m) for m in cluster.members]
        for client in clients:
            client.call("INCR", "a")
            assert "cluster support disabled" in error_of(client, "CLUSTER", "SLOTS")
            client.call("GOMSG", "cluster", "status")
        primary.gomsg("cluster", "transfer-leader", "0", str(node_id(relay)))
        assert all(client.at_end() for client in clients)

        healthy(cluster)
        primary, relay, other = roles(cluster.members)
        blocked = block(relay, primary)
        with paused(primary):
            assert blocked.at_end() and relay.metric("gomsg_resp_forward_interrupted_total") > 0
            successor = eventually(lambda: [node for node in (relay, other) if probe(node) == 200])[0]
            follower = other if successor is relay else relay
            eventually(lambda: follower.resp().call("ROLE")[2] == successor.ports["resp"])
            for node in relay, other:
                assert forwarded(node).call("GET", "a") == b"3"

        healthy(cluster)
        primary, relay, other = roles(cluster.members)
        blocked = block(relay, primary)
        with paused(relay):
            wait_for_blocked(primary, 0)
            with paused(other):
                eventually(lambda: probe(primary) == 503, retry=AssertionError)
                client = forwarded(primary)
                assert error_of(client, "PING").startswith("MASTERDOWN No primary") and client.at_end()
        assert blocked.at_end()
        healthy(cluster)


@test("slow")
def a_relayed_failover_is_answered_before_the_connection_closes():
    with new_cluster() as cluster:
        start(cluster)
        for command in [("SENTINEL", "FAILOVER", "mymaster"), ("FAILOVER",)] * 6:
            healthy(cluster)
            primary, *relays = roles(cluster.members)
            relay = min(relays, key=node_id)
            eventually(lambda r=relay, p=primary: r.resp().call("ROLE")[2] == p.ports["resp"])
            client = forwarded(relay)
            client.call("PING")
            client.send(client.encode(*command))
            for _ in range(200):  # each new connection makes the relay look up the primary
                if select.select([client.sock], [], [], 0.001)[0]:
                    break
                forwarded(relay).close()
            assert client.reply() == b"OK" and client.at_end()
            eventually(lambda p=primary: probe(p) == 503, retry=AssertionError)


@test("slow", "faults")
def a_former_primary_answers_only_the_running_command_before_it_closes():
    with new_cluster() as cluster:
        primary, *others = start(cluster)
        client = forwarded(primary)
        client.call("GOMSG", "cluster", "status")
        with paused(*others):
            client.send(client.encode("GOMSG", "vhost", "add", "needs-a-majority") + client.encode("PING"))
            assert str(client.reply()).startswith("ERR")
            with contextlib.suppress(EOFError, ConnectionResetError):
                raise AssertionError(f"the next command ran: {client.reply()!r}")
            assert probe(primary) == 503
        healthy(cluster)


@test("slow")
def a_connection_reset_reaches_the_primary_and_cancels_its_query():
    with new_cluster() as cluster:
        primary, relay, _ = start(cluster)
        client, other = forwarded(relay), primary.resp()
        other.call("FT.CREATE", 0, "PREFIX", 1, "doc", "SCHEMA", "text", "TEXT")
        other.call("HSET", "doc", "text", " ".join(f"{i:x}" for i in range(50_000)))
        eventually(lambda: other.call("FT.SEARCH", 0, "*", "LIMIT", 0, 0) == [1])
        slow_query = ("FT.SEARCH", 0, "|".join(["%%%zzzzzz%%%"] * 50_000), "TIMEOUT", 0)
        client.pipeline([("MULTI",), ("INCR", "steps"), slow_query, ("INCR", "steps")])
        before = primary.cpu_seconds()
        client.send(client.encode("EXEC"))
        eventually(lambda: primary.cpu_seconds() > before + 0.5)
        client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        assert other.call("INCR", "steps") == 3


@test
def a_standalone_node_serves_and_cluster_mode_refuses():
    with listen(Node("--cluster.total_partitions=2")).start() as node:
        assert probe(node) == 200 and forwarded(node).call("INCR", "a") == 1
        assert error_of(remote(node), "GET", "a").startswith("NOAUTH")
    with Cluster(1, start=False) as cluster:
        node = listen(cluster.members[0])
        cluster.form()
        client = forwarded(node)
        assert "resp.mode is cluster" in error_of(client, "PING") and client.at_end()
        assert probe(node) == 503 and node.metric("gomsg_resp_forward_refused_total") == 1


if __name__ == "__main__":
    run_tests()
