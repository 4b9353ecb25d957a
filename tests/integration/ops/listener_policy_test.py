"""security.listeners in native configurations, and Kafka principals without an account.

tests/access covers the settings that a conversion writes.
"""

import site
import socket
import ssl
import subprocess
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import PASSWORD, Admin, Client, create
from node import BUILD, Node
from runner import run_tests, test
from sasl_clients import Issuer, SaslKafka
from tls_nodes import Authority, secure_node
from wire import Kafka, Resp, RespError

REMOTE = "--security.trust_loopback=false"
TOPIC_AUTHORIZATION_FAILED = 29


class CertificateClient(Client):
    def __init__(self, node, ca, name):
        Kafka.__init__(self, node.ports["kafka_tls"], tls=ca.context(name))
        self.asked = set()


def is_served(node, ca, name):
    return SaslKafka(node.ports["kafka_tls"], tls=ca.context(name)).is_served()


def replies(port, *commands, **options):
    answers = Resp(port, **options).pipeline([command.split() for command in commands])
    return [str(answer).split()[0] if isinstance(answer, RespError) else answer for answer in answers]


@test
def a_principal_without_an_account_has_only_its_acls():
    with Authority() as ca, secure_node(ca, REMOTE, "--tls.client_certificates=required").start() as node:
        for name in "billing", "stranger", "former", "default":
            ca.make("client", name)
        admin = Admin(node)
        admin.user("former")
        for name in "billing", "former", "default":
            admin(f"acl add {name} create topic:invoices")
        admin("acl add --deny stranger read topic:invoices")
        billing = CertificateClient(node, ca, "billing")
        assert (create(billing, "invoices"), create(billing, "unnamed")) == (0, TOPIC_AUTHORIZATION_FAILED)
        assert not is_served(node, ca, "stranger") and not is_served(node, ca, "default")
        assert replies(node.ports["resp_tls"], "PING", tls=ca.context("billing")) == ["NOAUTH"]

        admin.user("unrelated")
        assert create(billing, "invoices") == 0
        assert is_served(node, ca, "former")
        admin("user delete former")
        assert not is_served(node, ca, "former")
        node.stop()
        node.start()
        assert is_served(node, ca, "billing") and not is_served(node, ca, "former")

        billing = CertificateClient(node, ca, "billing")
        assert create(billing, "invoices") == 0
        admin = Admin(node)
        admin.user("billing")
        admin("user disable billing")
        assert billing.at_end() and not is_served(node, ca, "billing")


@test
def a_ticket_does_not_replace_a_required_certificate():
    with Authority() as ca, secure_node(ca, "--security.listeners=amqp_tls certificate=required").start() as node:
        context = ca.context()
        redis = Resp(node.ports["resp_tls"], tls=context)
        assert redis.call("PING") == b"PONG"

        def resumes(protocol, greeting):
            with socket.create_connection(("127.0.0.1", node.ports[protocol])) as plain:
                try:
                    with context.wrap_socket(plain, server_hostname="127.0.0.1", session=redis.sock.session) as s:
                        s.sendall(greeting)
                        return s.recv(1) != b"" and s.session_reused
                except (ssl.SSLError, ConnectionError):
                    return False

        assert resumes("resp_tls", b"PING\r\n") and not resumes("amqp_tls", b"AMQP\0\0\x09\x01")


@test
def the_most_specific_item_decides():
    with Authority() as ca, secure_node(ca, REMOTE) as node:
        issuer = Issuer(ca.dir)
        port, tls_port = node.ports["resp"], node.ports["resp_tls"]
        items = f"{port} tokens=true,resp_tls mechanisms=PLAIN certificate=required,resp mechanisms=none tokens=false"
        node.args += ["--security.listeners=" + items, "--security.token_keys=" + issuer.public]
        node.start()
        Admin(node).user("client")
        logins = "PING", "AUTH " + issuer.token("client"), "AUTH client " + PASSWORD
        assert replies(tls_port, *logins, tls=ca.context("client")) == ["NOAUTH", "WRONGPASS", b"OK"]
        assert replies(port, *logins) == ["NOAUTH", "WRONGPASS", "WRONGPASS"]


@test
def own_users_need_an_acl_for_topics_and_super_users_only_get_kafka():
    options = "--security.listeners=resp users=own,kafka users=own", "--kafka.super_users=User:boss"
    with Node(REMOTE, "--cluster.total_partitions=1", *options).start() as node:
        admin = Admin(node)
        admin.user("boss")
        admin.call("ACL", "SETUSER", "cache", "on", ">" + PASSWORD, "~*", "+@all")
        assert Kafka.create_topic(Client(node, "boss"), "orders", 1) == 0
        admin("acl add --deny * all topic:secret")
        assert create(Client(node, "boss"), "secret") == 0
        assert replies(node.ports["resp"], "AUTH boss " + PASSWORD, "GOMSG user list") == [b"OK", "NOPERM"]
        produce = "AUTH cache " + PASSWORD, "GOMSG PRODUCE orders k v"
        assert replies(node.ports["resp"], *produce)[1] == "NOPERM"
        admin("acl add cache write topic:orders")
        assert replies(node.ports["resp"], *produce)[1] != "NOPERM"
        assert Client(node, "cache").login != 0
        assert replies(node.ports["resp"], produce[0], "CONFIG SET kafka.idle_timeout 1m")[1] != b"OK"


@test
def invalid_items_are_explained():
    for item, reason in (
        ("redis users=own", "must begin with"),
        ("1234 users=own", "must begin with"),
        ("resp", "no settings"),
        ("resp users", "NAME=VALUE"),
        ("resp users=some", "unknown value"),
        ("amqp anonymous=all", "does not apply"),
        ("http_tls users=own", "does not apply"),
        ("kafka mechanisms=PLAIN+GSSAPI", "mechanisms takes"),
        ("kafka name=" + "x" * 65, "longer than"),
        ("resp loopback_users=a", "does not apply"),
        ("amqp loopback_users=" + "x" * 256, "longer than"),
        ("resp certificate=optional", "tls.ca"),
    ):
        argv = [Path(BUILD, "gomsgd"), "--check-config", "--security.listeners=" + item]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        assert done.returncode != 0 and reason in done.stderr, (item, done)


run_tests()
