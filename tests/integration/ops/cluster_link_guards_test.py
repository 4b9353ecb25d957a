#!/usr/bin/env python3
"""A cluster link's authentication, encryption, compression, throttle, rights and lag reports."""

import contextlib
import json
import random
import re
import site
import socket
import ssl
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from backup_load import Redis
from linked_clusters import CONFIG, NAME, Region
from migration import Relay
from node import eventually
from runner import run_tests, test
from tls_nodes import Authority
from wire import RespError

KIB, MIB = 1 << 10, 1 << 20
SECRET = CONFIG["cluster.link_secret"]


class RecordingRelay(Relay):
    """Records both directions of all connections to a region's link port."""

    def __init__(self, region):
        host, port = region.address.split(":")
        self.traffic, self.lock = bytearray(), threading.Lock()
        super().__init__(int(port), host)

    def carry(self, source, sink, upwards):
        with contextlib.suppress(OSError):
            while data := source.recv(MIB):
                with self.lock:
                    self.traffic += data
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def metric(region, name):
    node = region.members[0]
    with urllib.request.urlopen(f"http://{node.host}:{node.ports['http']}/metrics") as page:
        return float(re.search(rf'^gomsg_link_{name}{{link="{NAME}"}} (\S+)', page.read().decode(), re.M)[1])


def findings(region):
    return "\n".join(f"{row['level']}: {row['finding']}" for row in region.gomsg("why", "link"))


def lag_in_why(region):
    seconds, size = re.search(r"is (\S+) s and about (\d+) bytes behind", findings(region)).groups()
    return float(seconds), int(size)


def traffic_of(value, a, b, relay):
    """What crosses the link while the standby copies this value."""
    begin = len(relay.traffic)
    Redis(a.members).call("SET", "value", value)
    eventually(lambda: Redis(b.members).call("GET", "value") == value, 60)
    return relay.traffic[begin:]


@test
def traffic_is_encrypted(a, b, relay):
    value = random.randbytes(64 * KIB)  # compression leaves it unchanged
    traffic = traffic_of(value, a, b, relay)
    assert len(traffic) > len(value)
    assert not any(value[at : at + 16] in traffic for at in range(0, len(value), KIB))


@test
def traffic_is_compressed(a, b, relay):
    value = b"compress" * (64 * KIB)
    assert 0 < len(traffic_of(value, a, b, relay)) < len(value) / 2


@test
def a_server_with_only_a_certificate_is_refused(a, b, relay):
    def handshake():
        connection = listener.accept()[0]
        connection.settimeout(120)
        context.wrap_socket(connection, server_side=True).close()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with Authority("127.0.0.1") as ca:
        context.load_cert_chain(ca.file("node.crt"), ca.file("node.key"))
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(120)
        server = pool.submit(handshake)
        assert "TLS handshake failed" in b.link("create", "%s:%d" % listener.getsockname(), code=1)
        assert isinstance(server.exception(), (ssl.SSLError, ConnectionError)), server.exception()
    assert b.status()["peer"] == relay.address


@test
def only_administrators_change_a_link(a, b, relay):
    def reply_to(user, region, action, *words):
        c = region.members[0].resp()
        c.call("AUTH", user, "password")
        try:
            return c.call("GOMSG", "link", action, NAME, *words).decode()
        except RespError as e:
            return str(e)

    for tag in "monitoring", "administrator":
        a.gomsg("user", "add", tag, "password", tag)
    a.members[0].resp().call("ACL", "SETUSER", "monitoring", "+@all", "~*")
    b.catch_up()
    for command in (
        (b, "create", relay.address),
        (b, "throttle", "off"),
        (b, "switchover"),
        (b, "promote", "--force"),
        (a, "rejoin", "--discard"),
        (b, "drill"),
        (a, "release"),
        (a, "delete"),
    ):
        reply = reply_to("monitoring", *command)
        assert reply.startswith("NOPERM"), (command, reply)
    assert reply_to("administrator", b, "throttle", "off") == "{}"
    assert (metric(a, "standby"), metric(b, "standby")) == (0, 1)


@test
def the_throttle_limits_traffic_and_the_lag_is_reported(a, b, relay):
    b.link("throttle", "64KiB/s")
    b.catch_up()
    begun, begin, redis = time.monotonic(), len(relay.traffic), Redis(a.members)
    for i in range(512):  # four minutes at this rate
        redis.call("SET", f"{{backlog}}{i}", random.randbytes(32 * KIB))
    eventually(lambda: metric(b, "lag_seconds") > 2 and metric(b, "lag_bytes") > MIB, 60)
    for region in a, b:
        assert region.status()["throttle"] == 64 * KIB
        eventually(lambda region=region: (lag := lag_in_why(region))[0] > 1 and lag[1] > MIB, 60)
    assert len(relay.traffic) - begin < 64 * KIB * (time.monotonic() - begun) + 256 * KIB
    b.link("throttle", "off")
    b.catch_up()
    assert len(relay.traffic) - begin > 16 * MIB
    eventually(lambda: metric(b, "lag_bytes") == 0, 60)


@test
def an_interruption_is_reported_and_the_link_resumes(a, b, relay):
    relay.closed = True
    relay.cut()
    Redis(a.members).call("SET", "meanwhile", 1)
    for region in a, b:
        eventually(lambda region=region: f"warn: link {NAME} is interrupted" in findings(region), 60)
    assert metric(a, "lag_seconds") > 0
    relay.closed = False
    eventually(lambda: Redis(b.members).call("GET", "meanwhile") == b"1", 60)
    eventually(lambda: "warn" not in findings(a) + findings(b), 60)


@test
def the_secret_is_never_shown(a, b, relay):
    assert SECRET.encode() not in relay.traffic
    for region in a, b:
        shown = json.dumps([region.gomsg("config", "get"), region.gomsg("doctor"), region.status()])
        assert "link_secret" in shown and SECRET not in shown + region.members[0].log()


@contextlib.contextmanager
def linked_regions():
    with Region(1) as a, Region(1) as b:
        relay = RecordingRelay(a)
        a.members[0].args.append(f"--cluster.link_advertise={relay.address}")
        for region in a.start(), b.start():
            region.wait_healthy(60)
        b.link("create", relay.address)
        b.catch_up()
        yield a, b, relay


if __name__ == "__main__":
    run_tests(linked_regions)
