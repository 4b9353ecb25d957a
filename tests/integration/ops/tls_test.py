#!/usr/bin/env python3
"""TLS on the listeners of one node."""

import contextlib
import json
import os
import re
import shutil
import site
import socket
import ssl
import stat
import time
from http.client import HTTPSConnection
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import gomsgctl
from node import Node, StartError, eventually
from runner import run_tests, test
from server_checks import expect_errors
from tls_nodes import Authority, openssl, reload, secure_node
from wire import Amqp, Kafka, Resp, RespError, Stream, batch, batch_values


def refused(port, context, **kwargs):
    """The alert that a client gets; under TLS 1.3 it comes behind the client's handshake."""
    try:
        Resp(port, tls=context, **kwargs).call("PING")
    except ssl.SSLError as e:
        return str(e)
    raise AssertionError("it was served")


def serial(port, context, **kwargs):
    return Stream(port, tls=context, **kwargs).sock.getpeercert()["serialNumber"]


@test
def three_protocols_beside_their_plain_ports():
    with Authority() as ca, secure_node(ca) as node:
        node.start()
        tls, big = ca.context(), os.urandom(5 << 20)
        r = Resp(node.ports["resp_tls"], tls=tls)
        r.call("SET", "big", big)
        plain = Resp(node.ports["resp"])
        assert plain.call("GET", "big") == big
        assert sorted(c["tls"] for c in json.loads(r.call("GOMSG", "connections"))) == [False, True]
        assert r.pipeline([("GET", "big"), ("PING",), ("GET", "big")]) == [big, b"PONG", big]

        k = Kafka(node.ports["kafka_tls"], tls=tls)
        assert k.create_topic("t", 1) == 0
        values = [os.urandom(1000) for _ in range(100)]
        data = batch(values)
        for i in range(30):  # each answer waits behind a hold
            assert k.produce("t", 0, data) == (0, i * 100)
        fetched = k.fetch("t", 0, 0)[2]  # a range of a file
        assert [v for _, v in batch_values(fetched)] == values * 30

        a = Amqp(node.ports["amqp_tls"], tls=tls)
        a.declare("q")
        a.confirm_select()
        for i in range(20):
            a.publish("q", big[i : i + 100000])
        a.consume("q", no_ack=True)
        assert [a.delivery()[2] for _ in range(20)] == [big[i : i + 100000] for i in range(20)]


class ByHand:
    """A client that decides how its records go into the socket."""

    def __init__(self, port, context):
        self.sock = socket.create_connection(("127.0.0.1", port), 20)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.into, self.out = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.into, self.out, server_hostname="localhost")

    def drive(self, step, piece=1 << 20):
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                self.flush(piece)
                more = self.sock.recv(1 << 16)
                assert more, "the node hung up without close_notify"
                self.into.write(more)

    def flush(self, piece=1 << 20):
        while self.out.pending:
            self.sock.sendall(self.out.read(piece))

    def some(self):
        return self.tls.read(16384)

    def read(self, n):
        """At least n bytes, or all up to the end."""
        data = b""
        try:
            while len(data) < n and (more := self.drive(self.some)):
                data += more
        except ssl.SSLZeroReturnError:
            pass
        return data

    def say_end(self):
        try:
            self.tls.unwrap()
        except ssl.SSLWantReadError:
            pass


@test
def what_openssl_holds_is_read_without_more_from_the_socket():
    with Authority() as ca, secure_node(ca) as node:
        node.start()
        c = ByHand(node.ports["resp_tls"], ca.context())
        c.drive(c.tls.do_handshake, piece=7)
        c.tls.write(b"PING\r\n")  # in one packet with the end of the handshake
        assert c.read(7) == b"+PONG\r\n"
        # Four reads a turn take 256 KiB; the rest is inside OpenSSL by then.
        for size in range(250000, 290000, 2500):
            c.tls.write(Resp.encode(None, "SET", "k", b"x" * size))
            assert c.read(5) == b"+OK\r\n"

        # A paused connection looks at one byte, which draws the whole record out of the socket.
        other = Resp(node.ports["resp"])
        c.tls.write(b"BLPOP list 0\r\n")
        c.flush()
        eventually(lambda: b"blocked_clients:1" in other.call("INFO", "clients"))
        c.tls.write(b"PING\r\n")
        c.flush()
        for _ in range(20):
            other.call("PING")
        other.call("RPUSH", "list", "v")
        assert c.read(28) == b"*2\r\n$4\r\nlist\r\n$1\r\nv\r\n+PONG\r\n"


@test
def a_client_that_ends_its_side_gets_its_replies():
    with Authority() as ca, secure_node(ca) as node:
        node.start()
        other, big = Resp(node.ports["resp"]), os.urandom(6 << 20)
        other.call("SET", "big", big)
        for end in (ByHand.say_end, lambda c: (c.flush(), c.sock.shutdown(socket.SHUT_WR))):
            c = ByHand(node.ports["resp_tls"], ca.context())
            c.drive(c.tls.do_handshake)
            c.tls.write(b"GET big\r\n")
            end(c)
            assert c.read(7 << 20) == b"$%d\r\n%s\r\n" % (len(big), big)

        c = ByHand(node.ports["resp_tls"], ca.context())
        c.drive(c.tls.do_handshake)
        c.tls.write(b"BLPOP list 0\r\n")
        c.flush()
        eventually(lambda: b"blocked_clients:1" in other.call("INFO", "clients"))
        c.say_end()
        c.flush()
        eventually(lambda: b"blocked_clients:0" in other.call("INFO", "clients"))


@test
def a_long_script_is_killed_over_tls():
    with Authority() as ca, secure_node(ca, "--node.threads=1", "--resp.busy_reply_threshold=20ms") as node:
        port = node.start().ports["resp_tls"]
        runner, long = Resp(port, tls=ca.context()), b"x" * 40000
        told = dict(zip(*[iter(runner.call("CONFIG", "GET", "tls-*"))] * 2))
        assert (told[b"tls-port"], told[b"tls-auth-clients"]) == (b"%d" % port, b"no")
        assert os.path.exists(told[b"tls-cert-file"])
        runner.send(runner.encode("EVAL", "while true do end", 0) + runner.encode("ECHO", long))
        eventually(lambda: Resp(port, tls=ca.context()).pipeline([("SCRIPT", "KILL")]) == [b"OK"])
        assert "killed by user" in str(runner.reply()) and runner.reply() == long


@test
def a_slow_reader_gets_every_byte():
    with Authority() as ca, secure_node(ca) as node:
        node.start()
        r = Resp(node.ports["resp_tls"], tls=ca.context())
        r.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        values = [os.urandom(n) for n in (1, 300, 16383, 16384, 16385, 70000, 400000)]
        r.pipeline([("SET", i, v) for i, v in enumerate(values)])
        r.send(b"".join(r.encode("GET", i % 7) for i in range(350)))
        assert Resp(node.ports["resp_tls"], tls=ca.context()).call("PING") == b"PONG"
        assert all(r.reply() == values[i % 7] for i in range(350))


@test
def the_wrong_kind_of_client_is_told_so():
    with Authority() as ca, secure_node(ca, "--tls.handshake_timeout=1s") as node:
        node.start()
        silent, stuck = Stream(node.ports["kafka_tls"]), Stream(node.ports["amqp_tls"])
        stuck.send(b"\x16\x03\x01\x02\x00\x01")
        plain = Resp(node.ports["resp_tls"])
        error = plain.pipeline([("PING",)])[0]
        assert isinstance(error, RespError) and "this port speaks TLS" in str(error), error
        assert plain.at_end()
        assert 'msg="a client without TLS on a TLS port" protocol=resp' in node.log()
        assert "WRONG_VERSION_NUMBER" in refused(node.ports["resp"], ca.context())
        assert "this port has no TLS" in node.log()
        assert silent.at_end() and stuck.at_end()
        assert "did not finish within tls.handshake_timeout" in node.log()

        c = ByHand(node.ports["resp_tls"], ca.context())
        c.drive(c.tls.do_handshake)
        c.tls.write(b"SET forged 1\r\n")
        records = c.out.read()
        c.sock.sendall(records[:-1] + bytes([records[-1] ^ 1]))
        while c.sock.recv(4096):
            pass
        assert Resp(node.ports["resp"]).call("GET", "forged") is None


@test
def client_certificates_are_judged():
    with Authority() as ca, Authority() as foreign:
        stranger = ca.context()
        stranger.load_cert_chain(foreign.file("client.crt"), foreign.file("client.key"))
        ca.sign("expired", "/CN=expired", -1)
        with secure_node(ca, "--tls.client_certificates=optional") as node:
            port = node.start().ports["resp_tls"]
            assert Resp(port, tls=ca.context()).call("PING") == b"PONG"
            ca.sign("twice", "/CN=ada/CN=root", 90)
            known = [Resp(port, tls=ca.context(name)) for name in ("client", "twice")]
            assert all(r.pipeline([("PING",)]) for r in known)
            rows = json.loads(Resp(node.control).call("GOMSG", "connections"))
            assert [r["certificate"] for r in rows if "certificate" in r] == ["client"]
            assert "UNKNOWN_CA" in refused(port, stranger)
            eventually(lambda: "unable to get local issuer certificate" in node.log())
        with secure_node(ca, "--tls.client_certificates=required") as node:
            port = node.start().ports["resp_tls"]
            Stream(port, tls=ca.context("client")).send(b"PING\r\n")
            assert "CERTIFICATE_REQUIRED" in refused(port, ca.context())
            assert "UNKNOWN_CA" in refused(port, stranger)
            assert "CERTIFICATE_EXPIRED" in refused(port, ca.context("expired"))


def talk(port, context, session=None):
    """One connection that is served; its session, and whether that was resumed."""
    plain = socket.create_connection(("127.0.0.1", port), 20)
    with context.wrap_socket(plain, server_hostname="localhost", session=session) as s:
        s.sendall(b"PING\r\n")
        assert s.recv(100)
        return s.session, s.session_reused


@test
def a_revoked_certificate_is_refused_also_with_a_ticket():
    with Authority() as ca:
        with open(ca.file("ca.conf"), "w") as f:
            f.write(f"[ca]\ndefault_ca=d\n[d]\ndatabase={ca.file('index')}\ndefault_md=sha256\n")
        open(ca.file("index"), "w").close()
        keys = ["-cert", ca.file("ca.crt"), "-keyfile", ca.file("ca.key")]
        by = ["ca", "-config", ca.file("ca.conf"), *keys]
        publish = [*by, "-gencrl", "-crldays", "90", "-out", ca.file("crl")]
        openssl(*publish)
        ca.make("client", "ada")
        options = ["--tls.client_certificates=required", "--tls.crl=" + ca.file("crl")]
        with secure_node(ca, *options) as node:
            port, ada = node.start().ports["resp_tls"], ca.context("ada")
            session, _ = talk(port, ada)
            assert talk(port, ada, session)[1]
            openssl(*by, "-revoke", ca.file("ada.crt"))
            openssl(*publish)
            reload(node)
            talk(port, ca.context("client"))
            try:
                talk(port, ada, session)
                raise AssertionError("it was served")
            except ssl.SSLError as e:
                assert "REVOKED" in str(e), e


@test
def versions_ciphers_and_resumption():
    with Authority() as ca:
        old = ca.context()
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        ciphers = "ECDHE-ECDSA-CHACHA20-POLY1305", "TLS_AES_256_GCM_SHA384"
        with secure_node(ca, "--tls.ciphers=" + ":".join(ciphers)) as node:
            port = node.start().ports["resp_tls"]
            for context, cipher in zip((old, ca.context()), ciphers):
                assert Stream(port, tls=context).sock.cipher()[0] == cipher
                session, resumed = talk(port, context)
                assert not resumed and talk(port, context, session)[1]
        with secure_node(ca, "--tls.min_version=1.3") as node:
            assert "PROTOCOL_VERSION" in refused(node.start().ports["resp_tls"], old)


@test
def the_host_that_is_asked_for_chooses_the_certificate():
    with Authority() as ca:
        os.mkdir(ca.file("more"))
        ca.sign("more/a", "/CN=a", 90, "subjectAltName=DNS:a.example")
        with secure_node(ca, "--tls.sni_dir=" + ca.file("more")) as node:
            port, tls = node.start().ports["resp_tls"], ca.context()
            assert serial(port, tls, name="a.example") != serial(port, tls, name="localhost")
            assert "mismatch" in refused(port, tls, name="x.b.example")
            ca.sign("more/b", "/CN=b", 90, "subjectAltName=DNS:*.b.example")
            reload(node)
            assert Resp(port, tls=tls, name="x.b.example").call("PING") == b"PONG"


@test
def sighup_takes_new_certificates_and_no_bad_ones():
    expect_errors("the certificates were not reloaded, the previous ones stay in use")
    with Authority() as ca, secure_node(ca) as node:
        port, tls = node.start().ports["resp_tls"], ca.context()
        stays, first = Resp(port, tls=tls), serial(port, tls)
        ca.make("node", "node")
        reload(node)
        second = serial(port, tls)
        assert second != first
        shutil.copy(ca.file("client.key"), ca.file("node.key"))
        reload(node)
        assert re.search("the previous ones stay in use.*node.key: the key does not match", node.log())
        os.truncate(ca.file("node.crt"), 300)
        reload(node)
        assert re.search("the previous ones stay in use.*node.crt: .*truncated", node.log())
        assert serial(port, tls) == second
        assert stays.call("PING") == b"PONG"


@test
def monitoring_over_tls():
    with Authority() as ca, secure_node(ca, "--tls.client_certificates=required") as node:
        port = node.start().ports["http_tls"]
        files = node.open_files()
        c = HTTPSConnection("localhost", port, context=ca.context("client"), timeout=20)
        for _ in range(3):
            c.request("GET", "/metrics")
            assert b'gomsg_tls_handshakes_total{result="full"} 1\n' in c.getresponse().read()
        c.close()
        s = Stream(port, tls=ca.context("client"))
        ask = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n"
        s.send((ask + b"\r\n") * 50 + ask + b"Connection: close\r\n\r\n")
        assert s.at_end() and s.buffer.count(b"HTTP/1.1 200 OK") == 51
        s.close()
        assert "CERTIFICATE_REQUIRED" in refused(port, ca.context())
        plain = Stream(port)
        plain.send(ask + b"\r\n")
        assert plain.at_end() and re.match(rb"(?s)HTTP/1.1 400.*port speaks TLS", plain.buffer)
        plain.close()
        eventually(lambda: node.open_files() <= files)


@test
def the_end_of_a_certificate_is_told_in_time():
    expect_errors("the certificates were not reloaded, the previous ones stay in use")
    def check(*days):
        done = gomsgctl("-d", node.data, "--json", "check", "certificates", *days)
        return done.returncode, [(r["role"], r["state"]) for r in json.loads(done.stdout)]

    def doctor():
        rows = json.loads(gomsgctl("-d", node.data, "--json", "doctor").stdout)
        return [r["level"] for r in rows if r["check"] == "tls"]

    with Authority() as ca, secure_node(ca) as node:
        node.start()
        assert check() == (0, [("node", "ok"), ("ca", "ok")]) and doctor() == ["ok"]
        assert check("1000") == (1, [("node", "expires soon"), ("ca", "ok")])
        ca.sign("node", '/CN=a "b"', 10, "subjectAltName=IP:127.0.0.1")
        reload(node)
        assert check()[0] == 1 and check("5")[0] == 0 and doctor() == ["warn"]
        end = Stream(node.ports["resp_tls"], tls=ca.context()).sock.getpeercert()["notAfter"]
        series = r'expiry_timestamp_seconds{role="node",serial="\w+",subject="(.*)"} (\d+)'
        told = re.search(series, node.http("/metrics")).groups()
        assert told == (r'CN=a \\\"b\\\"', str(ssl.cert_time_to_seconds(end))), told
        os.remove(ca.file("node.key"))
        reload(node)
        assert check("5") == (1, [("node", "reload failed"), ("ca", "ok")])
        assert node.metric("gomsg_tls_reload_failed") == 1
        ca.sign("node", "/CN=a", -1)
        reload(node)
        assert check("0") == (1, [("node", "expired"), ("ca", "ok")]) and doctor() == ["bad"]
        assert node.metric("gomsg_tls_reload_failed") == 0


@test
def gomsgctl_connects_with_tls():
    with Authority() as ca, secure_node(ca, "--tls.client_certificates=required") as node:
        node.start()
        server = ["-s", f"localhost:{node.ports['resp_tls']}"]
        trust = ["--cacert", ca.file("ca.crt")]
        show = ["--cert", ca.file("client.crt"), "--key", ca.file("client.key")]
        status = json.loads(gomsgctl(*server, *trust, *show, "--json", "status").stdout)
        assert status["listeners"]["resp_tls"] == [f"127.0.0.1:{node.ports['resp_tls']}"]
        r, big = Resp(node.ports["resp"]), os.urandom(4 << 20)
        r.call("SET", "big", big)
        for verb in ("export", "import"):
            done = gomsgctl(*server, *trust, *show, verb, "rdb", ca.file("dump"))
            assert done.returncode == 0, done.stderr
            assert r.call("GETDEL", "big") == big
        for options, words in (
            (server, "this port speaks TLS"),
            ([*server, *show], "not trusted"),
            ([*server, *trust], "certificate required"),
            (["-s", f"localhost:{node.ports['resp']}", *trust], "resp.tls_listen"),
            ([*server, "--cacert", ca.file("none")], "No such file"),
        ):
            done = gomsgctl(*options, "status")
            assert done.returncode > 0 and words in done.stderr, (options, done)
        ca.sign("node", "/CN=a", 10, "subjectAltName=DNS:elsewhere")
        reload(node)
        assert "hostname mismatch" in gomsgctl(*server, *trust, *show, "status").stderr


@test
def handshakes_that_stand_still_keep_nobody_out():
    with Authority() as ca, secure_node(ca, "--node.threads=1", "--tls.handshake_timeout=10m") as node:
        port = node.start().ports["resp_tls"]
        served = Resp(port, tls=ca.context())
        stuck = [Stream(port) for _ in range(520)]  # a worker has 512 places
        for s in stuck:
            s.send(b"\x16\x03\x01")
        assert served.call("PING") == b"PONG"
        eventually(lambda: "many others wait" in node.log())
        assert Resp(port, tls=ca.context()).call("PING") == b"PONG"


@test
def a_client_that_gave_up_waiting_costs_no_signature():
    with Authority() as ca, secure_node(ca, "--node.threads=1", "--tls.handshake_timeout=10m") as node:
        port = node.start().ports["resp_tls"]
        late = ByHand(port, ca.context())
        with contextlib.suppress(ssl.SSLWantReadError):
            late.tls.do_handshake()
        assert Resp(port, tls=ca.context()).call("PING") == b"PONG"  # so both are accepted
        time.sleep(0.15)  # or longer
        late.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # hello and end in one segment
        late.flush()
        late.sock.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionResetError):
            assert late.sock.recv(1) == b""
        assert "the peer hung up" in node.log()


@test
def a_start_with_bad_settings_says_what_is_wrong():
    with Authority() as ca:
        good = ca.options()
        for options, words in (
            (["--resp.tls_listen=127.0.0.1:0"], "resp.tls_listen needs tls.certificate"),
            ([*good[:2], "--tls.client_certificates=required"], "needs tls.ca"),
            ([*good, "--tls.key=" + ca.file("none")], "none: No such file"),
            ([*good, "--tls.ca=" + ca.file("ca.key")], "holds no certificate"),
            ([*good, "--tls.ciphers=ROT13"], "tls.ciphers ROT13"),
        ):
            with Node(*options) as node:
                try:
                    node.start()
                    raise AssertionError(f"it started with {options}")
                except StartError as e:
                    assert words in str(e), e


@test
def the_authority_keeps_what_it_has():
    with Authority("db.example", "192.0.2.7") as ca:
        for host in (["-verify_hostname", "db.example"], ["-verify_ip", "192.0.2.7"]):
            strictly = ["-x509_strict", "-CAfile", ca.file("ca.crt")]
            openssl("verify", *strictly, *host, ca.file("node.crt"))
        assert stat.S_IMODE(os.stat(ca.file("ca.key")).st_mode) == 0o600
        for verb, *words in (
            ["init"],
            ["client", "ca"],
            ["client", "node"],
            ["client", "sub/x"],
            ["node", "n", "host:6379"],
        ):
            done = gomsgctl("tls", verb, ca.dir, *words)
            assert done.returncode == 1 and done.stderr, (verb, words)


if __name__ == "__main__":
    run_tests()
