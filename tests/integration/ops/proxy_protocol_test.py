#!/usr/bin/env python3
"""Clients behind a load balancer that sends PROXY protocol headers."""

import site
import socket
import struct
import time
from pathlib import Path
from unittest import mock

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import Node, StartError
from refusals import refusal
from runner import run_tests, test
from sasl_clients import SaslKafka
from tls_nodes import Authority, secure_node
from wire import Amqp, AmqpClosed, Resp, Stream

NETWORKS = "--security.proxy_networks=fd00::/8,127.0.9.0/24"
V2_SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
create_connection = socket.create_connection


def v1(client):
    return b"PROXY TCP4 %s 127.0.0.1 4711 80\r\n" % client.encode()


def v2(client):
    padding = struct.pack(">BH", 4, 3000) + bytes(3000)
    body = socket.inet_aton(client) + socket.inet_aton("127.0.0.1") + struct.pack(">HH", 4711, 80) + padding
    return V2_SIGNATURE + struct.pack(">BBH", 0x21, 0x11, len(body)) + body


def through_proxy(header):
    """While active, new connections come from the proxy network and send the header in two parts."""

    def connect(address, timeout):
        sock = create_connection(address, timeout, source_address=("127.0.9.1", 0))
        sock.sendall(header[:9])
        time.sleep(0.01)
        sock.sendall(header[9:], socket.MSG_MORE)  # in one segment with the client's first bytes
        return sock

    return mock.patch("socket.create_connection", connect)


@test
def every_protocol_sees_the_clients_address():
    with Authority() as ca, secure_node(ca, NETWORKS, "--security.allow_unauthenticated=true").start() as node:
        admin = Resp(node.control)
        for number, (header, tls) in enumerate((h, t) for h in (v1, v2) for t in (None, ca.context())):
            client, suffix = "192.0.2.%d" % number, "_tls" if tls else ""
            with through_proxy(header(client)):
                redis = Resp(node.ports["resp" + suffix], tls=tls)
                kafka = SaslKafka(node.ports["kafka" + suffix], tls=tls)
                amqp = Stream(node.ports["amqp" + suffix], tls=tls)
            amqp.send(b"AMQP\0\0\x09\x01")
            assert amqp.read(1) == b"\x01" and kafka.is_served()
            assert " addr=%s:4711 " % client in str(redis.call("CLIENT", "INFO"))
            assert str(admin.call("GOMSG", "connections")).count(client + ":4711") == 3


@test
def a_proxied_client_is_never_local():
    with Node(NETWORKS).start() as node:
        for header in v1("127.0.0.1"), b"PROXY UNKNOWN\r\n", V2_SIGNATURE + b"\x20\0\0\0":
            with through_proxy(header):
                assert refusal(Resp(node.ports["resp"]).call, "GET", "k") is not None
                assert not SaslKafka(node.ports["kafka"]).is_served()
                try:
                    Amqp(node.ports["amqp"])
                except (AmqpClosed, EOFError):
                    continue
                raise AssertionError("guest logged in")


@test("slow")
def the_header_is_required_from_proxies_and_refused_from_others():
    with Node(NETWORKS).start() as node:
        with through_proxy(b""):
            unfinished, bare, probe = (Stream(node.ports[p]) for p in ("kafka", "resp", "http"))
        unfinished.send(b"PROXY TCP4")
        bare.send(b"PING\r\n")
        assert bare.at_end() and bare.buffer == b"" and "no valid PROXY protocol header" in node.log()
        probe.send(b"GET /readyz HTTP/1.0\r\n\r\n")
        assert b" 200 " in probe.line()
        direct = Resp(node.ports["resp"])
        direct.send(v1("192.0.2.1"))
        assert direct.line().startswith(b"-ERR")
        assert " addr=127.0.0.1:" in str(direct.call("CLIENT", "INFO"))
        assert unfinished.at_end()


@test
def an_invalid_network_is_a_configuration_error():
    with Node("--security.proxy_networks=10.0.0.0/40") as node:
        try:
            node.start()
        except StartError as error:
            assert 'networks such as 10.0.0.0/24, not "10.0.0.0/40"' in str(error)
        else:
            raise AssertionError("the node started")


run_tests()
