"""TLS in a cluster: the ports that clients are sent to, and the connections between nodes."""

import json
import os
import re
import site
import socket
import ssl
import struct
import tempfile
import threading
import time
import traceback
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, gomsgctl
from local_cluster import SCALED_TIMERS, Cluster, healthy_member
from node import eventually
from runner import run_tests, test
from sasl_clients import SaslKafka
from server_checks import check_dev_logs
from tls_nodes import Authority, add_listeners, reload, secure_cluster
from wire import Amqp, Kafka, Resp, RespError, Stream, batch

ADA = ("ada", "pw")
NOT_LEADER = 6


def findings(member, check):
    rows = member.gomsg("doctor")
    return " ".join(r["finding"] for r in rows if r["check"] == check and r["level"] != "ok")


def follow(first, tls, *command, login=None):
    """One command, at the node that MOVED names. Nodes hear of a new leader one after the other,
    so for a moment they may name each other, or a node that has gone."""
    port = first
    for hops in range(100):
        time.sleep(hops * 0.002)
        try:
            r = Resp(port, tls=tls)
            if login:
                r.call("AUTH", *login)
            return r.call(*command)
        except ConnectionRefusedError:
            port = first
        except RespError as e:
            assert str(e).startswith("MOVED"), e
            port = int(str(e).rsplit(":", 1)[1])
    raise AssertionError("sent round and round")


def ports_in(answer):
    """Of the brokers in an answer of Kafka."""
    return {struct.unpack(">i", p)[0] for p in re.findall(rb"(?s)127\.0\.0\.1(....)", answer)}


def told_ports(member, tls):
    """The ports that a node tells a client, by what they are asked with."""
    kind = "_tls" if tls else ""
    r = Resp(member.ports["resp" + kind], tls=tls)
    moved = [str(x) for x in r.pipeline([("GET", f"no{i}") for i in range(100)]) if x is not None]
    shards = [dict(zip(n[::2], n[1::2])) for s in r.call("CLUSTER", "SHARDS") for n in s[3]]
    resp = [
        {int(x.rsplit(":", 1)[1]) for x in moved} | {member.ports["resp" + kind]},
        {n[1] for entry in r.call("CLUSTER", "SLOTS") for n in entry[2:]},
        {n[b"tls-port" if tls else b"port"] for n in shards},
        {int(p) for p in re.findall(rb":(\d+)@", r.call("CLUSTER", "NODES"))},
    ]
    k = Kafka(member.ports["kafka" + kind], tls=tls)

    def ask(api, version, body):
        k.request(api, version, body)
        return ports_in(k.response())

    kafka = [
        ask(3, 1, struct.pack(">i", 0)),  # Metadata
        ask(60, 0, b"\0\0\0"),  # DescribeCluster
        set().union(*(ask(10, 0, k.string(f"g{i}")) for i in range(40))),  # FindCoordinator
    ]
    a = Stream(member.ports["amqp" + kind], tls=tls)
    a.send(b"AMQP\0\0\x09\x01")
    start = a.read(struct.unpack(">I", a.read(7)[3:])[0])
    amqp = [{int(p) for p in re.findall(rb"127\.0\.0\.1:(\d+)", start)}]
    return {"resp" + kind: resp, "kafka" + kind: kafka, "amqp" + kind: amqp}


@test("slow", "faults")
def clients_stay_on_their_kind_of_port_and_survive_a_node():
    def told_rightly(everywhere):
        for m in c.members:
            for name, answers in {**told_ports(m, None), **told_ports(m, tls)}.items():
                expected = {x.ports[name] for x in c.members}
                assert set().union(*answers) == expected, (name, answers, expected)
                assert not everywhere or all(a == expected for a in answers), (name, answers)
        return True

    with Authority() as ca, secure_cluster(ca, "--cluster.tls=required") as c:
        tls, big = ca.context(), os.urandom(3 << 20)
        c.form()
        first, second, _ = c.members
        healthy_member(first)
        eventually(lambda: told_rightly(everywhere=True), retry=AssertionError)
        assert findings(first, "tls") == ""

        for i in range(8):
            follow(first.ports["resp_tls"], tls, "SET", i, big[i:])
        assert Kafka(first.ports["kafka_tls"], tls=tls).create_topic("t", 1, 3) == 0
        brokers = [Kafka(m.ports["kafka_tls"], tls=tls) for m in c.members]
        data = batch([b"kept"])
        at = eventually(lambda: [i for i in range(3) if brokers[i].produce("t", 0, data)[0] == 0], retry=AssertionError)
        victim = c.members[at[0]]
        other = second if victim is first else first
        a = Amqp(victim.ports["amqp_tls"], tls=tls)
        a.declare("q")
        a.confirm_select()
        a.publish("q", b"kept")
        assert a.confirmed()[0]

        victim.kill()
        for i in range(8):
            assert (
                eventually(lambda i=i: follow(other.ports["resp_tls"], tls, "GET", i), retry=AssertionError) == big[i:]
            )
        del brokers[at[0]]
        eventually(lambda: any(b"kept" in k.fetch("t", 0, 0)[2] for k in brokers))
        assert Amqp(other.ports["amqp_tls"], tls=tls).get("q")[3] == b"kept"

        add_listeners(victim, ca)  # it comes back on other ports
        victim.start()
        healthy_member(victim)
        eventually(lambda: told_rightly(everywhere=False), retry=AssertionError)  # it leads nothing yet


@test
def advertised_addresses_count_for_their_kind_of_port():
    told = ["--resp.advertise=r:1", "--resp.tls_advertise=s:2", "--kafka.advertise=k.example:3"]
    with Authority() as ca, secure_cluster(ca, *told) as c:
        c.members[2].args.append("--kafka.tls_advertise=secure.example:4")
        c.form()
        tls, m = ca.context(), c.members[0]
        healthy_member(m)
        assert Resp(m.ports["resp"]).call("CLUSTER", "NODES").count(b" r:1@") == 3
        r = Resp(m.ports["resp_tls"], tls=tls)
        eventually(lambda: r.call("CLUSTER", "NODES").count(b" s:2@") == 3)
        expected = [b"k.example" + struct.pack(">i", x.ports["kafka_tls"]) for x in c.members[:2]]
        expected.append(b"secure.example" + struct.pack(">i", 4))

        def has_all(k):
            k.request(3, 1, struct.pack(">i", 0))
            answer = k.response()
            return all(e in answer for e in expected)

        for x in c.members:
            eventually(lambda x=x: has_all(Kafka(x.ports["kafka_tls"], tls=tls)), retry=ConnectionRefusedError)
        assert "as k.example, which its certificate does not name" in findings(m, "tls")


@test
def an_export_from_nodes_without_plain_ports_says_where_to_go():
    with Authority() as ca, secure_cluster(ca, "--resp.listen=") as c:
        for m in c.members:
            m.start(wait=None)
        node = c.members[0]
        eventually(lambda: gomsgctl("-d", node.data, "cluster", "health").returncode == 0)
        export = ("export", "rdb", ca.file("dump"))
        assert "resp.tls_listen" in gomsgctl("-d", node.data, *export).stderr
        secure = ("-s", f"127.0.0.1:{node.ports['resp_tls']}", "--cacert", ca.file("ca.crt"))
        assert gomsgctl(*secure, *export).returncode == 0


class Writer(threading.Thread):
    """Writes by all three protocols at level quorum, to nodes that do not restart. Any error but a
    redirect is a failure, and so are a connection that is lost with a request in it and a wrong count."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.members, self.tls = cluster.members, None  # with a context it also logs in
        self.restarting, self.done = None, threading.Event()
        self.counts, self.failures = [0] * 16, []

    def port(self, protocol, tls, turn):
        up = [m for m in self.members if m is not self.restarting]
        return up[turn % len(up)].ports[protocol + "_tls" if tls else protocol]

    def produce(self, tls):
        for turn in range(300):
            k = SaslKafka(self.port("kafka", tls, turn), tls=tls)
            error, offset = (k.login(*ADA, "SCRAM-SHA-256") if tls else k).produce("t", 0, batch([b"v"]))
            if error != NOT_LEADER:
                return error, offset
            time.sleep(0.01)
        raise AssertionError("nobody leads the topic")

    def write(self, n):
        tls, key = self.tls, n % len(self.counts)
        counted = follow(self.port("resp", tls, n), tls, "INCR", f"k{key * 7919}", login=ADA if tls else None)
        assert counted == self.counts[key] + 1
        assert self.produce(tls) == (0, n)
        a = Amqp(self.port("amqp", tls, n), *(ADA if tls else ()), tls=tls)
        a.confirm_select()
        a.publish("q", b"m")
        assert a.confirmed()[0]
        self.counts[key] += 1

    def run(self):
        while not self.done.wait(0.005):
            try:
                self.write(sum(self.counts))
            except Exception:
                self.failures.append(traceback.format_exc())
                return

    def goes_on(self):
        before = sum(self.counts)
        eventually(lambda: self.failures or sum(self.counts) > before + 1)
        assert self.failures == [], self.failures[0]


def restart_each(c, writer, change):
    for m in c.members:
        node, other = str(m.status()["node_id"]), c.members[m is c.members[0]]
        assert gomsgctl("-d", m.data, "cluster", "drain", node, "--wait").returncode == 0
        writer.restarting = m
        writer.goes_on()
        m.stop()
        change(m)
        m.start()
        writer.restarting = None
        undrain = ("-d", other.data, "cluster", "undrain", node)
        eventually(lambda words=undrain: gomsgctl(*words).returncode == 0)
        healthy_member(other)
        writer.goes_on()


@test("slow", "faults")
def a_cluster_gets_users_and_tls_without_a_failed_request():
    with Authority() as ca, Cluster(3, "--kv.ack=quorum", *SCALED_TIMERS) as c:
        first = c.members[0]
        healthy_member(first)
        assert Kafka(first.ports["kafka"]).create_topic("t", 1, 3) == 0
        Amqp(first.ports["amqp"]).declare("q")
        eventually(
            lambda: all(Kafka(m.ports["kafka"]).fetch("t", 0, 0)[0] in (0, NOT_LEADER) for m in c.members),
            retry=ConnectionRefusedError,
        )
        writer = Writer(c)
        writer.start()

        def offer_tls(m):
            add_listeners(m, ca)
            m.args.append("--cluster.tls=optional")

        restart_each(c, writer, offer_tls)
        for m in c.members:
            eventually(lambda m=m: "0 of 8 connections are without" in findings(m, "tls"))
        admin(first, "user", "add", *ADA)
        eventually(lambda: all(Resp(m.ports["resp"]).pipeline([("AUTH", *ADA)]) == [b"OK"] for m in c.members))
        writer.tls = ca.context()
        restart_each(c, writer, lambda m: m.args.append("--cluster.tls=required"))
        for m in c.members:
            admin(m, "config", "set", "security.trust_loopback", "false")
        writer.goes_on()
        writer.done.set()
        writer.join()
        assert writer.failures == [], writer.failures[0]
        a = Amqp(first.ports["amqp_tls"], *ADA, tls=writer.tls)
        assert a.declare("q", passive=True)[1] == sum(writer.counts)
        assert "NOAUTH" in str(Resp(first.ports["resp"]).pipeline([("PING",)])[0])


def bus_answer(member, context):
    """What a node's bus says to somebody with this certificate who says nothing: None is silence."""
    with context.wrap_socket(
        socket.create_connection(("127.0.0.1", member.bus), 20), server_hostname="localhost"
    ) as s:
        try:
            return s.recv(1) or None
        except ssl.SSLError as e:
            return str(e)


@test("slow", "faults")
def only_nodes_get_onto_the_bus():
    with Authority() as ca, Authority() as foreign:
        ca.sign("any", "/CN=any", 90, "subjectAltName=IP:127.0.0.1")
        ca.sign("far", "/CN=far", 90, "subjectAltName=DNS:far\nextendedKeyUsage=serverAuth")
        with secure_cluster(ca, "--cluster.tls=required") as c:
            a, b, plain = c.members
            b.args += ca.options("far")
            plain.args.append("--cluster.tls=off")
            for m in c.members:
                m.begin()
            stranger = ca.context()
            stranger.load_cert_chain(foreign.file("node.crt"), foreign.file("node.key"))
            assert "CERTIFICATE_REQUIRED" in bus_answer(a, ca.context())
            assert "UNKNOWN_CA" in bus_answer(a, stranger)
            assert "UNSUPPORTED_CERTIFICATE" in bus_answer(a, ca.context("client"))
            assert "UNSUPPORTED_CERTIFICATE" in bus_answer(a, ca.context("any"))
            eventually(lambda: "IP address mismatch" in findings(a, "peers"))
            eventually(lambda: "is cluster.tls off there?" in findings(a, "peers"))
            eventually(lambda: 'msg="a client without TLS on a TLS port" protocol=bus' in a.log())
            eventually(lambda: 'msg="a TLS handshake failed" protocol=bus' in plain.log())
            assert not any(m.is_ready() for m in c.members)

            ca.make("node", "far")
            reload(b)
            plain.stop()
            plain.args.append("--cluster.tls=required")
            plain.start()


@test
def a_cluster_for_development_has_tls_if_asked():
    with tempfile.TemporaryDirectory(prefix="gomsg-it-") as top:
        at = ["--dir", os.path.join(top, "it's here"), "--json"]
        try:
            done = gomsgctl("dev", "up", "-n", "2", "--tls", "--base-port", "auto", *at)
            assert done.returncode == 0, done.stderr
            trust = ["--cacert", os.path.join(at[1], "tls", "ca.crt")]
            for node in json.loads(gomsgctl("dev", "status", *at).stdout):
                done = gomsgctl("-s", node["resp_tls"], *trust, "--json", "config", "get", "*.tls")
                assert json.loads(done.stdout)[0]["value"] == "required"
        finally:
            gomsgctl("dev", "down", *at)
            check_dev_logs(at[1])


if __name__ == "__main__":
    run_tests()
