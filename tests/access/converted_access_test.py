"""After a conversion, the same clients get in with the same rights as on the real server (answers/*.txt).

GoMsg never gives a right that the real server refuses. It withholds one only if the conversion has said so.
"""

import contextlib
import dataclasses
import json
import site
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from access_configurations import CONFIGURATIONS, PASSWORD, REMOTE, Configuration
from access_probes import LOGINS, Client, answers, certificates, clients_of, enter_own_network
from access_table import PEERS, recorded
from admin_tools import gomsgctl
from node import Node
from runner import Skip, run_tests, test
from wire import Amqp, AmqpClosed, Kafka, longstr, shortstr

USUAL_PORTS = {"resp": 6379, "kafka": 9092, "amqp": 5672, "http": 15672}
CREDENTIALS = sorted({login.split(":", 1)[1] for logins in LOGINS.values() for login in logins if login})
MECHANISMS = {"resp": "AUTH", "kafka": "PLAIN", "amqp": "PLAIN", "http": "Basic"}
QUICK = ("redis/password-protected-tls", "kafka/ssl-required-deny", "rabbitmq/default-user")
SLOW = ("kafka/all-deny-requested", "kafka/sasl-mechanisms", "rabbitmq/tls-both", "rabbitmq/tls-password")
SLOW += ("rabbitmq/loopback-user",)
TOGETHER = {
    "together-open": ("redis/unset-unprotected-tls_user", "kafka/sasl-deny", "rabbitmq/default-user"),
    "together-certificates": ("redis/unset-protected-tls_user", "kafka/ssl-mapping", "rabbitmq/tls-external"),
    "together-passwords": ("redis/password-protected-tls", "kafka/plaintext", "rabbitmq/tls-password"),
}


class ConvertedNode(Node):
    def listen_options(self):
        return []


def foreign_clients(protocols):
    """The credentials of all servers, on each protocol. A real server has no such ports or users."""
    for protocol, port in USUAL_PORTS.items():
        own = {login.split(":", 1)[-1] for login in LOGINS[protocol]} if protocol in protocols else set()
        logins = [f"{MECHANISMS[protocol]}:{x}" for x in CREDENTIALS if x not in own]
        logins += [""] * (protocol not in protocols and protocol != "amqp")
        yield from (Client(protocol, port, "127.0.0.1", None, login) for login in logins)


def convert(configurations, folder, ca):
    """Returns the settings that the conversion has reported as noticeable."""
    files = [path for c in configurations for path in c.write(folder, ca.dir)]
    for path in files if len(configurations) > 1 else ():  # a node has one certificate file
        path.write_text(path.read_text().replace("node.crt", "store.pem"))
    done = gomsgctl("--json", "config", "convert", "--output", str(folder), *map(str, files))
    findings = json.loads(done.stdout)
    refused = {f["setting"] for f in findings if f["severity"] not in ("ignored", "notice")}
    assert refused == {c.unsupported for c in configurations} - {None}, findings
    assert done.returncode == bool(refused), done
    return {f["setting"] for f in findings if f["severity"] != "ignored"}


def explained(client, reported):
    """The rights that the conversion has said this client would lack."""
    if client.protocol == "kafka" and "cluster-alter" in reported:
        return {"alter"}
    return {"admin"} if client.login == "Basic:guest:guest" and "guest-administration" in reported else set()


@contextlib.contextmanager
def converted_node(ca, configurations):
    """Yields the result of convert."""
    if ca is None:
        raise Skip("no network namespace is available")
    options = "--cluster.total_partitions=1", "--security.login_failure_rate=0"
    with tempfile.TemporaryDirectory(prefix="gomsg-it-") as folder:
        reported = convert(configurations, Path(folder), ca)
        with ConvertedNode(f"--config={folder}/gomsg.yaml", *options, ports=dict(USUAL_PORTS)).start():
            yield reported


def compare(ca, *keys):
    configurations = [CONFIGURATIONS[key] for key in keys]
    with converted_node(ca, configurations) as reported:
        differences = []
        for c in configurations:
            clients = clients_of(c.listeners)
            got = answers(clients, ca)
            for peer in PEERS[c.server]:
                for client, ours, real in zip(clients, got, recorded(peer, c), strict=True):
                    more, less = set(ours.split()) - set(real.split()), set(real.split()) - set(ours.split())
                    if more or (less - explained(client, reported) and c.unsupported is None):
                        differences.append(f"{client}: {peer} gives [{real}], GoMsg [{ours}]")
        others = list(foreign_clients({listener[0] for c in configurations for listener in c.listeners}))
        differences += [f"{x}: GoMsg gives [{ours}]" for x, ours in zip(others, answers(others, ca)) if ours]
        assert not differences, "\n".join([f"{len(differences)} differences", *differences[:20]])


def tier_of(index, key):
    return "check" if key in QUICK else "slow" if key in SLOW or index % 13 == 0 else "long"


def cases_of(tier):
    chosen = [key for index, key in enumerate(CONFIGURATIONS) if tier_of(index, key) == tier]
    return {key.replace("/", "-"): (key,) for key in chosen}


@test(cases=cases_of("check"))
def same_access(ca, key):
    compare(ca, key)


@test("slow", cases=cases_of("slow"))
def same_access_in_a_sample(ca, key):
    compare(ca, key)


@test("long", cases=cases_of("long"))
def same_access_in_the_rest(ca, key):
    compare(ca, key)


@test("slow", cases=TOGETHER)
def three_servers_stay_separate(ca, *keys):
    compare(ca, *keys)


@test(
    cases={
        "guest-beside-a-redis-password": ("redis/password-protected-tls", "remote-guest", "loopback_users.guest"),
        "guest-beside-a-local-redis": ("redis/unset-unprotected-loopback", "remote-guest", "loopback_users.guest"),
        "guest-beside-an-open-redis": ("redis/unset-unprotected-plain", "remote-guest", None),
        "guest-beside-a-kafka-login": ("kafka/sasl-own-users", "remote-guest", "loopback_users.guest"),
        "guest-beside-an-authorizer": ("kafka/plaintext-deny", "remote-guest", "loopback_users.guest"),
        "guest-beside-an-open-kafka": ("kafka/plaintext", "remote-guest", None),
        "guest-with-its-own-password": ("kafka/plaintext-deny", "guest-password", "administrators"),
    }
)
def the_well_known_password_administers_no_protected_server(ca, other, rabbitmq, notice):
    login = "guest:" + ("guest" if rabbitmq == "remote-guest" else PASSWORD)
    http_rights = "" if notice == "loopback_users.guest" else "connect admin"
    with converted_node(ca, [CONFIGURATIONS[other], CONFIGURATIONS["rabbitmq/" + rabbitmq]]) as reported:
        for host in "127.0.0.1", REMOTE:
            clients = [Client(p, USUAL_PORTS[p], host, None, f"{MECHANISMS[p]}:{login}") for p in ("amqp", "http")]
            assert (got := answers(clients, ca)) == ["connect declare", http_rights], (host, got)
        assert reported & {"loopback_users.guest", "administrators"} == {notice} - {None}, reported


@test(
    cases={
        "anonymous-omitted": ("default_user = app\ndefault_pass = " + PASSWORD, "super.users"),
        "anonymous-omitted-beside-loopback": ("listeners.tcp.1 = 127.0.0.1:5672", "super.users"),
        "anonymous-kept": ("", None),
    }
)
def anonymous_is_a_super_user_only_beside_open_servers(ca, settings, unsupported):
    rabbitmq = Configuration("rabbitmq", "", {"rabbitmq.conf": f"loopback_users = none\n{settings}\n"}, ())
    kafka = dataclasses.replace(CONFIGURATIONS["kafka/plaintext-super"], unsupported=unsupported)
    with converted_node(ca, [kafka, rabbitmq]):
        (rights,) = answers([Client("kafka", USUAL_PORTS["kafka"], REMOTE, None, "")], ca)
        assert ("alter" in rights.split()) == (unsupported is None), rights


@test(
    cases={
        "kafka-on-one-address": (REMOTE, "guest", "refused"),
        "kafka-on-all-addresses": ("", "guest", "allowed"),
        "administrator-beside-an-open-kafka": ("", "app", "allowed"),
        "administrator-without-default-pass": (REMOTE, "app", "no login"),
    }
)
def the_well_known_password_reaches_no_restricted_topic(ca, host, user, expected):
    kafka = Configuration("kafka", "", {"server.properties": f"listeners=PLAINTEXT://{host}:9092\n"}, ())
    rabbitmq = Configuration("rabbitmq", "", {"rabbitmq.conf": f"loopback_users = none\ndefault_user = {user}\n"}, ())
    rabbitmq = dataclasses.replace(rabbitmq, unsupported="default_user" if expected == "no login" else None)
    with converted_node(ca, [kafka, rabbitmq]):
        assert Kafka(USUAL_PORTS["kafka"], host=REMOTE).create_topic("orders", 1) == 0
        result = "no login"
        with contextlib.suppress(AmqpClosed, EOFError):
            client = Amqp(USUAL_PORTS["amqp"], user, host=REMOTE)
            result = "refused"
            client.declare("orders", arguments=shortstr("x-queue-type") + b"S" + longstr("stream"))
            client.qos(1)
            client.consume("orders")
            result = "allowed"
        assert result == expected


@contextlib.contextmanager
def own_network_and_certificates():
    if not enter_own_network():
        yield (None,)
        return
    with certificates() as ca:
        yield (ca,)


run_tests(own_network_and_certificates)
