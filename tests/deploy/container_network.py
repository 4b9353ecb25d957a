"""The network of a deployment test: a bridge, a DNS server without upstream, and published ports."""

import contextlib
import os
import signal
import site
import socket
import subprocess
import sys
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from node import eventually

if os.getpid() != 1:
    sys.exit("start this test with tests/deploy/run, which isolates its network and mounts")

WORK = Path(os.environ["DEPLOY_TEST_DIR"])
GATEWAY = "10.98.0.1"
ADDRESSES = ["10.98.0.%d" % i for i in range(10, 250)]


def run(*argv, stdin="", **options):
    done = subprocess.run(list(map(str, argv)), input=stdin, capture_output=True, text=True, timeout=300, **options)
    assert done.returncode == 0, "%s: %s%s" % (argv, done.stdout, done.stderr)
    return done.stdout


def spawn(name, *argv):
    with open(WORK / (name + ".log"), "ab") as log:
        return subprocess.Popen(list(map(str, argv)), stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def background(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


def create_bridge():
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]  # all servers are inside the namespace
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "addr", "add", GATEWAY + "/24", "dev", "bridge0")
    run("ip", "link", "set", "bridge0", "up")


class Dns:
    """While `stale` is set, it keeps answering with the previous records."""

    def __init__(self, resolver_options=""):
        self.stale, self.hosts = False, WORK / "hosts"
        self.hosts.write_text("")
        (WORK / "resolv.conf").write_text("nameserver %s\n%s" % (GATEWAY, resolver_options))
        run("mount", "--bind", WORK / "resolv.conf", "/etc/resolv.conf")
        options = "--keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --local=//"
        options += " --local-ttl=5 --user=root --pid-file= --log-facility=- --addn-hosts=%s" % self.hosts
        self.process = spawn("dnsmasq", "dnsmasq", *options.split())
        eventually(lambda: "started" in (WORK / "dnsmasq.log").read_text(), 30, retry=OSError)

    def publish(self, records):
        text = "".join("%s %s\n" % record for record in sorted(records))
        if not self.stale and text != self.hosts.read_text():
            self.hosts.with_suffix(".new").write_text(text)
            self.hosts.with_suffix(".new").rename(self.hosts)
            self.process.send_signal(signal.SIGHUP)


class PublishedPort:
    """Relays each connection to the address that `choose_target` returns, like docker-proxy or a Service."""

    def __init__(self, address, choose_target):
        self.choose_target = choose_target
        self.listener = socket.create_server(address)
        background(self.accept)

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                background(self.relay, self.listener.accept()[0])

    def relay(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(self.choose_target(), 3) as server:
            server.settimeout(None)
            background(self.copy, server, client)
            self.copy(client, server)

    @staticmethod
    def copy(source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
