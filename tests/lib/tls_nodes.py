"""Nodes with TLS listeners, and certificates for them."""

import os
import shutil
import signal
import ssl
import subprocess
import tempfile
from typing import Any

from admin_tools import gomsgctl
from local_cluster import Cluster
from node import PROTOCOLS, Node, eventually, free_port


def openssl(*words: str) -> None:
    subprocess.run(["openssl", *words], check=True, capture_output=True)


class Authority:
    """A folder that `gomsgctl tls init` filled."""

    def __init__(self, *hosts: str) -> None:
        self.dir = tempfile.mkdtemp(prefix="gomsg-it-tls-")
        self.make("init", *hosts)

    def __enter__(self) -> "Authority":
        return self

    def __exit__(self, *unused: object) -> None:
        shutil.rmtree(self.dir)

    def make(self, verb: str, *words: str) -> None:
        done = gomsgctl("tls", verb, self.dir, *words)
        assert done.returncode == 0, done.stderr

    def sign(self, name: str, subject: str, days: int, extensions: str = "") -> None:
        """A certificate that gomsgctl would not make."""
        key, request, more = (self.file(name + end) for end in (".key", ".csr", ".ext"))
        with open(more, "w") as f:
            f.write(extensions)
        curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        openssl("req", "-new", *curve, "-nodes", "-subj", subject, "-keyout", key, "-out", request)
        issuer = ["-CA", self.file("ca.crt"), "-CAkey", self.file("ca.key")]
        rest = ["-days", str(days), "-extfile", more, "-out", self.file(name + ".crt")]
        openssl("x509", "-req", "-in", request, *issuer, *rest)

    def file(self, name: str) -> str:
        return os.path.join(self.dir, name)

    def options(self, name: str = "node") -> list[str]:
        return [
            "--tls.certificate=" + self.file(name + ".crt"),
            "--tls.key=" + self.file(name + ".key"),
            "--tls.ca=" + self.file("ca.crt"),
        ]

    def context(self, client: str | None = None) -> ssl.SSLContext:
        """Trusts this CA; shows the certificate of this name."""
        context = ssl.create_default_context(cafile=self.file("ca.crt"))
        if client is not None:
            context.load_cert_chain(self.file(client + ".crt"), self.file(client + ".key"))
        return context


def add_listeners(node: Any, ca: Authority) -> None:
    """From its next start on the node has ports["resp_tls"] and so on."""
    for protocol in PROTOCOLS:
        port = node.ports[protocol + "_tls"] = free_port()
        node.args.append(f"--{protocol}.tls_listen=127.0.0.1:{port}")
    node.args[:0] = ca.options()


def secure_node(ca: Authority, *args: str) -> Any:
    node = Node("--node.threads=2", "--cluster.total_partitions=4", *args)
    add_listeners(node, ca)
    return node


def reload(node: Any) -> None:
    """SIGHUP; returns when the node is through with it."""
    before = node.log().count('msg="the configuration was')
    node.signal(signal.SIGHUP)
    eventually(lambda: node.log().count('msg="the configuration was') > before)


def secure_cluster(ca, *args):
    cluster = Cluster(3, "--kv.ack=quorum", *args, start=False)
    for m in cluster.members:
        add_listeners(m, ca)
    return cluster
