"""An application's library against a Redis or a RabbitMQ: what each NAME/run beside this file shares.

The program gets HOST PORT, prints `ok NAME` or `not ok NAME` for each of its checks, and ends with 1 if one failed.
RabbitMQ's management API is at $GOMSG_HTTP_PORT, for $GOMSG_HTTP_LOGIN (guest:guest); a new gomsgd sets both.
"""

import argparse
import os
import subprocess
import sys
from collections.abc import Callable

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.join(HERE, "..", "lib"))
from install_packages import Packages  # noqa: E402
from servers import TOP, Gomsgd, Peer  # noqa: E402

LIMIT_S = 300
REAL = {"resp": "redis", "amqp": "rabbitmq"}


def run(argv: list[str], host: str, port: int) -> str | None:
    """What was wrong, or None."""
    try:
        code = subprocess.run([*argv, host, str(port)], timeout=LIMIT_S).returncode
    except subprocess.TimeoutExpired:
        return "it did not end within %d s" % LIMIT_S
    return "it ended with %d" % code if code else None


def name_the_api(node: Gomsgd, build: str) -> None:
    """GoMsg's guest administers nothing."""
    add = [os.path.join(build, "gomsgctl"), "-d", os.path.join(node.dir, "data"), "user", "add", "manager", "manager"]
    subprocess.run([*add, "administrator"], stdout=subprocess.DEVNULL, check=True)
    os.environ.update(GOMSG_HTTP_PORT=str(node.ports["http"]), GOMSG_HTTP_LOGIN="manager:manager")


def main(doc: str | None, here: str, program: Callable[[Packages], list[str] | None], protocol: str = "resp") -> None:
    """program: installs the packages, and says how to run what uses them; None: the tools are not here."""
    p = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("address", nargs="?", metavar="HOST:PORT", help="a running server, instead of a new gomsgd")
    p.add_argument("--build", default=os.path.join(TOP, "build"))
    p.add_argument("--real", action="store_true", help="a new real server instead, to compare")
    options = p.parse_args()
    build, name = os.path.abspath(options.build), os.path.basename(here)
    argv = program(Packages(here, os.path.join(build, "apps", name)))
    if argv is None:
        sys.exit("%s: its packages cannot be installed" % name)
    if options.address:
        host, _, port = options.address.rpartition(":")
        wrong = run(argv, host or "127.0.0.1", int(port))
    elif options.real:
        peer = Peer(REAL[protocol], build)
        peer.start()
        try:
            wrong = run(argv, "127.0.0.1", peer.port)
        finally:
            peer.stop()
    else:
        # The management API gets a user with a password, while the applications log in as guest.
        node = Gomsgd(os.path.join(build, "gomsgd"), ["--security.trust_loopback=true"])
        try:
            node.start()
            if protocol == "amqp":
                name_the_api(node, build)
            wrong = run(argv, "127.0.0.1", node.ports[protocol])
        finally:
            ended = node.stop()
        wrong = wrong or ended
    if wrong:
        sys.exit("%s: %s" % (name, wrong))
