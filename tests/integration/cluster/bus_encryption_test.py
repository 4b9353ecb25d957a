"""cluster.secret encrypts the connections between nodes."""

import contextlib
import os
import site
import socket
import ssl
from pathlib import Path
from unittest import mock

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from bus_client import HELLO, REFUSED, connect, exchange, strangers_hello
from local_cluster import Cluster, healthy
from migration import Relay
from node import Node, StartError, free_port
from routed_clients import RoutedRedis
from runner import run_tests, test
from server_checks import expect_errors

VALUE = b"a-private-value"
X25519_KEY_SHARE = bytes.fromhex("0033 0026 0024 001d 0020")  # RFC 8446, 4.2.8
PREFER_P384 = "openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\nGroups=P-384:X25519\n"


class RecordingRelay(Relay):
    def __init__(self, port):
        self.seen = []
        super().__init__(port)

    def carry(self, source, sink, _upwards):
        self.seen.append(record := bytearray())
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                record += data
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def form_through_relays(cluster):
    relays = [RecordingRelay(node.bus) for node in cluster.members]
    cluster.seeds[:] = [relay.address for relay in relays]
    for node, relay in zip(cluster.members, relays, strict=True):
        node.args.append("--cluster.advertise=" + relay.address)
    cluster.form()
    return relays


@test
def nodes_exchange_keys_on_a_fast_curve_whatever_the_system_prefers():
    with Cluster(2, "--cluster.secret=s", start=False) as cluster:
        config = Path(cluster.root, "openssl.cnf")
        config.write_text(PREFER_P384)
        with mock.patch.dict(os.environ, OPENSSL_CONF=str(config)):
            relays = form_through_relays(cluster)
        assert any(X25519_KEY_SHARE in record for relay in relays for record in list(relay.seen))


@test(
    cases={
        "secret": (False, "--cluster.secret=s"),
        "open": (True, "--cluster.secret=", "--security.allow_unauthenticated=true"),
    }
)
def only_an_open_cluster_sends_readable_data(is_readable, *options):
    with Cluster(3, "--kv.ack=quorum", *options, start=False) as cluster:
        relays = form_through_relays(cluster)
        healthy(cluster)
        assert RoutedRedis(cluster.members).call("SET", "k", VALUE) == b"OK"
        assert any(VALUE in record for relay in relays for record in list(relay.seen)) == is_readable


@test
def only_the_two_secrets_get_a_hello():
    with Cluster(1, "--cluster.secret=new", "--cluster.former_secret=old") as cluster:
        port = cluster.nodes[1].bus
        for secret in "new", "old":
            assert exchange(connect(port, secret), HELLO, strangers_hello())[0] == HELLO
        for level_max in 14, 15:  # nor can a peer ask for plaintext as an older build
            assert exchange(connect(port, None), HELLO, strangers_hello(level_max))[0] == REFUSED
        try:
            connect(port, "other")
        except ssl.SSLError:
            assert "cluster.secret must be the same" in cluster.nodes[1].log()
        else:
            raise AssertionError("the handshake succeeded")


@test("slow", "faults")
def restarts_change_the_secret():
    with Cluster(3, "--cluster.secret=old") as cluster:
        for options in ["--cluster.secret=new", "--cluster.former_secret=old"], ["--cluster.secret=new"]:
            for node in cluster.members:
                node.stop()
                node.args = list(options)
                node.start()
                healthy(cluster)
        assert not any("not encrypted" in row["finding"] for row in cluster.nodes[1].ctl("doctor", check=False))


@test
def a_cluster_on_loopback_needs_a_secret():
    expect_errors("cluster.secret")
    bus = f"127.0.0.1:{free_port()}"
    with Node("--cluster.listen=" + bus, "--cluster.seeds=" + bus, "--cluster.secret=") as node:
        try:
            node.start()
        except StartError as refusal:
            assert "needs cluster.secret, also on loopback" in str(refusal), refusal
        else:
            raise AssertionError("it started")


run_tests()
