#!/usr/bin/env python3
"""Proxied clients, revoked CAs, secrets in logs, and concurrent management API requests."""

import contextlib
import functools
import http.client
import signal
import site
import socket
import ssl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin
from local_cluster import Cluster
from node import PATIENCE, PROTOCOLS, SHORT, Node, eventually
from refusals import refusal
from runner import Skip, run_tests, test
from sasl_clients import SaslKafka
from tls_nodes import Authority, openssl, reload, secure_node
from wire import Amqp, AmqpClosed, Resp, RespError, Stream

GUEST = {"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q="}
ROUTES = {"/metrics": {}, "/api/console/keys": {}, "/api/overview": GUEST}


def status(stream, path, headers):
    connection = http.client.HTTPConnection("127.0.0.1")
    connection.sock = stream.sock
    connection.request("GET", path, headers=headers)
    return connection.getresponse().status


def served_without_a_login(node, ca, source, destination):
    """The set of outcomes over all ports, with and without TLS."""
    outcomes = set()
    connect = functools.partial(socket.create_connection, source_address=(source, 0))
    with mock.patch("socket.create_connection", connect):
        for suffix, tls in ("", None), ("_tls", ca.context()):
            ports = {p: node.ports[p + suffix] for p in PROTOCOLS}
            to = {"host": destination, "tls": tls, "name": "127.0.0.1"}
            outcomes.add(refusal(Resp(ports["resp"], **to).call, "GET", "k") is None)
            outcomes.add(SaslKafka(ports["kafka"], **to).is_served())
            outcomes |= {status(Stream(ports["http"], **to), *route) == 200 for route in ROUTES.items()}
            try:
                Amqp(ports["amqp"], **to)
                outcomes.add(True)
            except (AmqpClosed, EOFError):
                outcomes.add(False)
    return outcomes


@test
def sidecars_and_http_proxies_are_not_local():
    with Authority() as ca, secure_node(ca, "--security.login_failure_rate=0").start() as node:
        assert served_without_a_login(node, ca, "127.0.0.1", "127.0.0.1") == {True}
        assert served_without_a_login(node, ca, "127.0.0.6", "127.0.0.1") == {False}
        for header in "Forwarded", "x-forwarded-for", "X-Forwarded-Port", "X-Real-IP", "Via", "X-Envoy-Internal":
            for path, headers in ROUTES.items():
                assert status(Stream(node.ports["http"]), path, {header: "", **headers}) == 401, (header, path)
            assert status(Stream(node.ports["http"]), "/healthz", {header: "x"}) == 200


def check_destinations_in_namespace():
    subprocess.run("ip link set lo up && ip address add 192.0.2.1/32 dev lo", shell=True, check=True)
    with Authority() as ca, secure_node(ca) as node:
        command = [word.replace("listen=127.0.0.1:", "listen=:") for word in node.command()]
        node.command = lambda: command
        node.start()
        assert served_without_a_login(node, ca, "127.0.0.1", "127.0.0.1") == {True}
        assert served_without_a_login(node, ca, "127.0.0.1", "192.0.2.1") == {False}


@test
def a_client_of_a_non_loopback_address_is_not_local():
    unshare = ["unshare", "--map-root-user", "--net"]
    if subprocess.run([*unshare, "true"], check=False).returncode != 0:
        raise Skip("no network namespace is available")
    subprocess.run([*unshare, sys.executable, __file__, "--in-namespace"], check=True)


def issue(ca, name, issuer, *extensions):
    key = ["-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", ca.file(name + ".key")]
    by = ["-CA", ca.file(issuer + ".crt"), "-CAkey", ca.file(issuer + ".key")] if issuer else []
    subject = ["-subj", "/CN=" + name, *(f"-addext={e}" for e in extensions), "-out", ca.file(name + ".crt")]
    openssl("req", "-x509", "-config", "/dev/null", *key, *by, *subject)


def concatenate(ca, target, names):
    Path(ca.file(target)).write_text("".join(Path(ca.file(name)).read_text() for name in names))


def write_crl(ca, issuer, revoked):
    Path(ca.file("index")).write_text("")
    Path(ca.file("conf")).write_text(f"[ca]\ndefault_ca=d\n[d]\ndatabase={ca.file('index')}\ndefault_md=sha256\n")
    by = ["ca", "-config", ca.file("conf"), "-cert", ca.file(issuer + ".crt"), "-keyfile", ca.file(issuer + ".key")]
    openssl(*by, "-gencrl", "-crldays", "90", "-out", ca.file(issuer + ".empty"))
    openssl(*by, "-revoke", ca.file(revoked + ".crt"))
    openssl(*by, "-gencrl", "-crldays", "90", "-out", ca.file(issuer + ".revokes"))


def tls_error(port, context):
    """The alert with which the server refuses the certificate, or None."""
    context.maximum_version = ssl.TLSVersion.TLSv1_2  # the handshake then ends with the server's verdict
    try:
        Stream(port, tls=context).close()
    except ssl.SSLError as e:
        return e.reason
    return None


@test("slow")
def every_certificate_of_a_chain_is_checked_for_revocation():
    with Authority() as ca:
        issue(ca, "root", None, "basicConstraints=critical,CA:true")
        for issuer, name in ("root", "middle"), ("middle", "issuing"), ("issuing", "app"):
            issue(ca, name, issuer, f"basicConstraints=critical,CA:{'false' if name == 'app' else 'true'}")
            write_crl(ca, issuer, name)
        concatenate(ca, "app.crt", ["app.crt", "issuing.crt", "middle.crt"])
        options = "--tls.client_certificates=required", "--tls.ca=" + ca.file("trusted"), "--tls.crl=" + ca.file("crl")
        with secure_node(ca, *options) as node:
            for trusted, issuers in (
                ("root", "root middle issuing"),
                ("root middle issuing", "root middle issuing"),
                ("middle", "root middle issuing"),
                ("issuing", "middle issuing"),
                ("issuing", "issuing"),
            ):
                concatenate(ca, "trusted", [name + ".crt" for name in trusted.split()])
                for revoker in None, *issuers.split():
                    concatenate(ca, "crl", [n + (".revokes" if n == revoker else ".empty") for n in issuers.split()])
                    (reload if node.alive() else Node.start)(node)
                    errors = {tls_error(node.ports[p + "_tls"], ca.context("app")) for p in PROTOCOLS}
                    assert errors == {revoker and "SSLV3_ALERT_CERTIFICATE_REVOKED"}, (trusted, revoker, errors)
                    if revoker is None:
                        admin(node, "user", "external", "app")
                        assert Resp(node.ports["resp_tls"], tls=ca.context("app")).call("ACL", "WHOAMI") == b"app"


@test("faults")
def a_node_of_a_revoked_ca_is_refused_on_the_bus():
    with Authority() as ca:
        issue(ca, "root", None, "basicConstraints=critical,CA:true")
        issue(ca, "issuing", "root", "basicConstraints=critical,CA:true")
        issue(ca, "peer", "issuing", "extendedKeyUsage=serverAuth,clientAuth", "subjectAltName=IP:127.0.0.1")
        write_crl(ca, "root", "issuing")
        write_crl(ca, "issuing", "peer")
        concatenate(ca, "ca.crt", ["root.crt", "issuing.crt"])
        concatenate(ca, "crl", ["root.empty", "issuing.empty"])
        options = "--cluster.total_partitions=2", "--cluster.tls=required", "--tls.crl=" + ca.file("crl")
        with Cluster(3, *ca.options("peer"), *options) as cluster:
            first, _, last = cluster.members
            concatenate(ca, "crl", ["root.revokes", "issuing.empty"])
            reload(first)
            concatenate(ca, "crl", ["root.empty", "issuing.empty"])
            last.kill()
            last.start(wait=None)
            eventually(lambda: "revoked" in first.log() + last.log())
            last.kill()


@test
def secrets_stay_out_of_all_logs():
    with Node("--diag.level=debug") as node:
        audit = Path(node.root, "audit")
        node.args.append(f"--audit.file={audit}")
        r, monitor = Resp(node.start().ports["resp"]), Resp(node.ports["resp"])
        r.call("CONFIG", "SET", "slowlog-log-slower-than", 0)
        monitor.call("MONITOR")
        for line in (
            "CONFIG SET cluster.secret hunter2",
            "CONFIG SET maxmemory 0 CLUSTER.FORMER_SECRET hunter2",
            "CONFIG SET maxmemory cluster.secret hunter2",
            "CONFIG SET primaryauth hunter2",
            "GOMSG config set cluster.secret hunter2",
            "GOMSG user add ada hunter2",
            "ACL SETUSER ada +@all",
            "ACL SETUSER bob >hunter2",
            "ACL DRYRUN ada AUTH hunter2",
            "HELLO 2 AUTH ada hunter2",
            "CONFIG SET requirepass hunter2",
            "CONFIG SET slowlog-max-len 999",
            "ECHO last",
        ):
            with contextlib.suppress(RespError):
                r.call(*line.split())
        seen = [monitor.reply()]
        while b"last" not in seen[-1]:
            seen.append(monitor.reply())
        eventually(lambda: "slowlog-max-len" in audit.read_text())
        slow = repr(r.call("SLOWLOG", "GET", -1))
        assert "b'cluster.secret', b'(redacted)'" in slow and "b'999'" in slow, slow
        for text in slow, seen, node.log(), audit.read_text(), r.call("CONFIG", "GET", "*"), r.call("ACL", "LOG"):
            assert "hunter2" not in str(text), text


@test("slow")
def hundreds_of_concurrent_api_requests_are_all_served():
    def connect(port, tls):
        c = http.client.HTTPConnection("127.0.0.1")
        c.sock = Stream(port, tls=tls, timeout=60 * PATIENCE).sock
        return c

    with Authority() as ca, secure_node(ca).start() as node:
        for port, tls in ("http", None), ("http_tls", ca.context()):
            # All must connect within the idle timeout, and sanitizers slow the handshakes.
            count = 300 if tls is None else 40 if SHORT else 120
            with ThreadPoolExecutor(40) as pool:
                clients = list(pool.map(connect, [node.ports[port]] * count, [tls] * count))
            node.signal(signal.SIGSTOP)  # so that all requests arrive together
            try:
                for i, c in enumerate(clients):
                    method, path = ("GET", "/api/overview") if i % 4 else ("PUT", f"/api/queues/%2F/{port}{i}")
                    c.request(method, path, None if i % 4 else '{"durable":true}', GUEST)
            finally:
                node.signal(signal.SIGCONT)
            assert {c.getresponse().status for c in clients} == {200, 201}


if __name__ == "__main__":
    if "--in-namespace" in sys.argv:
        check_destinations_in_namespace()
    else:
        run_tests()
