"""Logins on all protocols. With security.trust_loopback off a client here counts as another machine's;
cluster/readme_setup_test.py has clients that really are."""

import base64
import contextlib
import glob
import os
import shutil
import site
import struct
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, gomsgctl
from amqp_cluster import formed
from local_cluster import Cluster
from node import Node, StartError, eventually
from refusals import refusal
from runner import run_tests, test
from sasl_clients import HASHES, PASSWORD_MECHANISMS, Issuer, SaslAmqp, SaslKafka
from tls_nodes import Authority, reload, secure_node
from wire import AmqpClosed, Resp, RespError, Stream, batch

SMALL = ("--node.threads=2", "--cluster.total_partitions=2")
FAR = (*SMALL, "--security.trust_loopback=false")
OPEN = "security.allow_unauthenticated"
ALL = {"resp", *PASSWORD_MECHANISMS}


def host_of(node):
    return getattr(node, "host", "127.0.0.1")


def resp(node, *login):
    c = Resp(node.ports["resp"], host=host_of(node))
    if login:
        assert c.call("AUTH", *login) == b"OK"
    return c


def kafka(node, *login, **kwargs):
    c = SaslKafka(node.ports["kafka"], host=host_of(node))
    return c.login(*login, **kwargs) if login else c


def amqp(node, *login):
    return SaslAmqp(node.ports["amqp"], *login, host=host_of(node))


def metrics(node, *login, path="/metrics"):
    request = urllib.request.Request("http://127.0.0.1:%d%s" % (node.ports["http"], path))
    if login:
        request.add_header("Authorization", "Basic " + base64.b64encode(":".join(login).encode()).decode())
    try:
        with urllib.request.urlopen(request, timeout=20) as r:
            return r.status
    except urllib.error.HTTPError as e:
        assert e.code != 401 or e.headers["WWW-Authenticate"].startswith("Basic ")
        return e.code


def ways_in(node, user, password):
    ways = {m for m in PASSWORD_MECHANISMS if refusal(kafka, node, user, password, m) is None}
    return ways | ({"resp"} if refusal(resp, node, user, password) is None else set())


@test
def one_password_serves_every_protocol_and_mechanism():
    with Node(*FAR) as node:
        node.start()
        admin(node, "user", "add", "ada", "correct-horse", "monitoring")
        admin(node, "permission", "set", "ada", "/")
        for path in glob.glob(node.data + "/raft/*"):
            with open(path, "rb") as f:
                assert b"correct-horse" not in f.read()
        node.restart()
        for mechanism in PASSWORD_MECHANISMS:
            for version in (0, 1):
                assert kafka(node, "ada", "correct-horse", mechanism, version).is_served()
            amqp(node, "ada", "correct-horse", mechanism).declare("q")
            assert "ACCESS_REFUSED" in refusal(amqp, node, "ada", "wrong", mechanism)
            options = ["security.protocol=sasl_plaintext", "sasl.username=ada", "sasl.password=correct-horse"]
            kcat = ["kcat", "-L", "-b", "127.0.0.1:%d" % node.ports["kafka"], "-Xsasl.mechanism=" + mechanism]
            subprocess.run(kcat + ["-X" + o for o in options], check=True, capture_output=True, timeout=30)
        assert resp(node, "ada", "correct-horse").call("ACL", "WHOAMI") == b"ada"
        assert metrics(node, "ada", "correct-horse") == 200 and metrics(node, "ada", "wrong") == 401
        admin(node, "user", "tags", "ada")
        assert metrics(node, "ada", "correct-horse") == 403 and ways_in(node, "ada", "correct-horse") == ALL


@test("slow")
def no_verifier_outlives_its_password():
    with Node(*SMALL, "--security.login_failure_rate=0") as node:
        node.start()
        c = Resp(node.control)
        admin(node, "user", "add", "ada", "one")
        c.call("ACL", "SETUSER", "ada", ">two", ">three", "<three", ">one")
        assert [ways_in(node, "ada", p) for p in ("one", "two", "three")] == [ALL, ALL, set()]
        c.call("ACL", "SETUSER", "ada", "<one")
        assert [ways_in(node, "ada", p) for p in ("one", "two")] == [set(), ALL]
        admin(node, "user", "password", "ada", "four")
        assert [ways_in(node, "ada", p) for p in ("two", "four")] == [set(), ALL]
        assert kafka(node).alter("ada", 2, "five", 8192) == 0
        assert [ways_in(node, "ada", p) for p in ("four", "five")] == [set(), ALL - {"SCRAM-SHA-256"}]
        c.call("ACL", "SETUSER", "ada", ">six")
        assert [ways_in(node, "ada", p) for p in ("five", "six")] == [ALL - {"SCRAM-SHA-256"}, ALL]
        c.call("ACL", "SETUSER", "ada", "resetpass", ">seven")
        assert [ways_in(node, "ada", p) for p in ("five", "seven")] == [set(), ALL]
        admin(node, "user", "external", "ada")
        assert ways_in(node, "ada", "seven") == set()
        c.call("CONFIG", "SET", "requirepass", "eight")
        assert ways_in(node, "default", "eight") == ALL


@test
def kafka_describes_and_alters_credentials():
    with Node(*FAR) as node:
        node.start()
        admin(node, "user", "add", "root", "pw", "administrator")
        k = kafka(node, "root", "pw")
        assert k.describe("root") == [(1, 4096), (2, 4096)] and k.describe("bob") == 91
        assert k.alter("bob", 1, "pw", 5000) == 0 and k.alter("bob", 2, "pw") == 0
        assert k.describe("bob") == [(1, 5000), (2, 4096)] and ways_in(node, "bob", "pw") == ALL
        assert "NOPERM" in refusal(resp(node, "bob", "pw").call, "GET", "k")
        assert kafka(node, "bob", "pw").alter("root", 1, "mine") == 31
        assert kafka(node, "bob", "pw").describe("root") == 31
        assert [k.alter("bob", 1, "pw", n) for n in (4095, 16385)] == [93, 93]
        assert [k.alter("", 1, "pw"), k.alter("default", 1, "pw"), k.alter("bob", 3, "pw")] == [93, 93, 33]
        admin(node, "user", "add", "eve", "pw")
        assert [k.alter("eve", m, None) for m in (1, 1, 2)] == [0, 91, 0]
        assert ways_in(node, "eve", "pw") == set()
        admin(node, "config", "set", "security.trust_loopback", "true")
        assert kafka(node).alter("root", 1, "mine") == 31, "every account of the machine could do that"


@test
def refusals_do_not_tell_who_is_a_user():
    with Node(*FAR) as node:
        node.start()

        def challenge(mechanism):
            k = kafka(node)
            assert k.handshake(mechanism) == 0
            return k.step(b"n,,n=ada,r=x").split(b",")[1:]

        def seen():
            said = [refusal(kafka, node, "ada", "wrong", m) for m in ("PLAIN", "SCRAM-SHA-256")]
            said += [refusal(resp, node, "ada", "wrong"), refusal(amqp, node, "ada", "wrong")]
            return [*said, *map(challenge, HASHES)]

        without = seen()
        admin(node, "user", "add", "ada", "pw")
        assert None not in without and seen() == without


@test
def strangers_are_told_to_log_in_until_that_is_switched_off():
    with Node(*FAR) as node:
        node.start()
        Resp(node.control).call("ACL", "SETUSER", "default", "on", "nopass")
        said = [refusal(resp(node).call, "GET", "k"), refusal(resp, node, "default", "x")]
        said += [refusal(door, node, user, "guest") for door in (kafka, amqp) for user in ("guest", "default")]
        assert all("gomsgctl user add" in text for text in said), said
        assert not kafka(node).is_served()
        assert [metrics(node, path=p) for p in ("/metrics", "/healthz", "/readyz")] == [401, 200, 200]
        admin(node, "user", "add", "ada", "pw")
        Resp(node.control).call("ACL", "SETUSER", "ada", "+@all")
        assert "administrator" in refusal(resp(node, "ada", "pw").call, "CONFIG", "SET", OPEN, "true")
        admin(node, "config", "set", OPEN, "true")
        r, k, known = resp(node), kafka(node), kafka(node, "ada", "pw")
        assert r.call("PING") == b"PONG" and k.create_topic("t", 1) == 0 and metrics(node) == 200
        assert kafka(node).produce("t", 0, batch([b"x" * 70000]))[0] == 0, "long, and the first request"
        assert "NOPERM" in refusal(r.call, "GOMSG", "topics") and refusal(amqp, node, "guest", "guest")
        admin(node, "config", "set", OPEN, "false")
        assert r.at_end() and k.at_end() and known.is_served()


@test
def a_login_keeps_to_its_order():
    with Node(*SMALL) as node:
        node.start()
        admin(node, "user", "add", "ada", "pw")
        assert refusal(kafka(node).step, b"\0ada\0pw").startswith("34 ")
        for mechanism in ("GSSAPI", "OAUTHBEARER", "EXTERNAL"):
            k = kafka(node)
            assert k.handshake(mechanism) == 33 and k.at_end()
        k = kafka(node)
        assert k.handshake("PLAIN") == 0 and not k.is_served()
        k = kafka(node)
        assert k.handshake("SCRAM-SHA-256") == 0 and "malformed" in refusal(k.step, b"") and k.at_end()
        k = kafka(node)
        assert k.handshake("PLAIN", 0) == 0
        k.send(struct.pack(">i", 7) + b"\0ada\0no")
        assert k.at_end()
        assert "change its user" in refusal(kafka(node, "ada", "pw").login, "guest", "guest")
        answers = resp(node).pipeline([("AUTH", "ada", "no"), ("MULTI",), ("AUTH", "ada", "no"), ("EXEC",), ("PING",)])
        assert "WRONGPASS" in str(answers[0]) and "WRONGPASS" in str(answers[3][0]) and answers[4] == b"PONG"


@test
def a_kafka_login_is_renewed_or_ends():
    with Node(*SMALL, "--kafka.max_reauth=300ms") as node:
        node.start()
        admin(node, "user", "add", "ada", "pw")
        idle, k = kafka(node, "ada", "pw"), kafka(node, "ada", "pw")
        assert k.lifetime_ms == 300
        eventually(lambda: not k.is_served())
        admin(node, "config", "set", "kafka.max_reauth", "1h")
        assert idle.login("ada", "pw", "SCRAM-SHA-512").is_served()


@test("slow")
def tokens_log_in_and_expire():
    with Node(*FAR) as node:
        issuer, other = Issuer(node.root), Issuer(node.root, "other")
        node.args.append("--security.token_keys=" + issuer.key)
        try:
            node.start()
            raise AssertionError("it started")
        except StartError as e:
            assert "no public key" in str(e)
        node.args[-1] = "--security.token_keys=" + issuer.public
        node.start()
        admin(node, "user", "external", "ada")
        admin(node, "user", "tags", "ada", "monitoring")
        admin(node, "permission", "set", "ada", "/")
        good = issuer.token("ada")
        assert 0 < kafka(node, "", good, "OAUTHBEARER").lifetime_ms <= 600000 and metrics(node, "", good) == 200
        assert resp(node, "ada", good).call("ACL", "WHOAMI") == b"ada" and refusal(resp, node, "bob", good)
        for bad in (other.token("ada"), issuer.token("bob"), issuer.token("ada", -1), issuer.token("ada", 9, "x")):
            assert refusal(kafka, node, "", bad, "OAUTHBEARER") and refusal(amqp, node, "", bad)
        assert "NOT_ALLOWED" in refusal(amqp(node, "", good).update_secret, "rubbish")

        def logged_in_briefly():
            short = issuer.token("ada", 2)
            try:
                renewed = amqp(node, "", short)
                renewed.update_secret(good)
                return renewed, amqp(node, "", short, "OAUTHBEARER"), resp(node, "ada", short)
            except (AmqpClosed, RespError):
                return None

        renewed, a, r = eventually(logged_in_briefly)
        assert "credential expired" in refusal(a.step) and r.at_end()
        renewed.declare("q")
        shutil.copy(other.public, issuer.public)
        reload(node)
        assert refusal(amqp, node, "", good) and refusal(amqp, node, "", other.token("ada")) is None


@test
def a_certificate_logs_in():
    with Authority("127.0.0.1") as ca, secure_node(ca, FAR[-1], "--tls.client_certificates=optional") as node:
        ca.make("client", "ada")
        node.start()

        def doors(client):
            tls = ca.context(client)
            return (
                refusal(Resp(node.ports["resp_tls"], tls=tls).call, "GET", "k") is None,
                SaslKafka(node.ports["kafka_tls"], tls=tls).is_served(),
                refusal(SaslAmqp, node.ports["amqp_tls"], "", "", "EXTERNAL", tls=tls) is None,
            )

        assert not any(doors("ada")), "there is no such user yet"
        admin(node, "user", "external", "ada")
        assert all(doors("ada")) and not any(doors(None))
        r = Resp(node.ports["resp_tls"], tls=ca.context("ada"))
        assert r.call("RESET") == b"RESET" and r.call("ACL", "WHOAMI") == b"ada"
        admin(node, "user", "disable", "ada")
        assert not any(doors("ada"))


@test("slow")
def connections_end_with_their_user_on_every_node():
    with formed() as cluster:
        control, node = Resp(os.path.join(cluster.nodes[1].data, "ctl.sock")), cluster.nodes[2]
        control.call("GOMSG", "user", "add", "ada", "pw")
        for verb, word in (("disable", "disabled"), ("delete", "deleted")):
            control.call("GOMSG", "user", "enable", "ada")
            r, k = resp(node, "ada", "pw"), kafka(node, "ada", "pw", "SCRAM-SHA-256")
            a, other = amqp(node, "ada", "pw"), amqp(node, "guest", "guest")
            control.call("GOMSG", "user", verb, "ada")
            assert not k.is_served()
            assert r.at_end()
            assert refusal(a.step) == "320 CONNECTION_FORCED - the user was " + word
            assert ways_in(node, "ada", "pw") == set()
            other.declare("q")


@test("faults")
def a_node_that_starts_calls_no_password_wrong():
    with Cluster(2, FAR[-1]) as c:
        node, other = c.members
        admin(node, "user", "add", "ada", "pw")
        for m in c.members:
            m.kill()
        node.args.append("--security.login_failure_rate=1")
        node.begin()
        for login in [("ada", "pw"), ("pw",)] * 10:
            assert refusal(resp, node, *login).startswith("LOADING")
        assert metrics(node, "ada", "pw") == 503
        other.begin()
        eventually(node.is_ready)
        assert resp(node).pipeline([("AUTH", "ada", "pw"), ("PING",)]) == [b"OK", b"PONG"]


@test
def the_user_default_logs_in_with_a_password_from_gomsgctl():
    with Node(*FAR) as node:
        node.start()
        admin(node, "user", "add", "default", "pw")
        assert ways_in(node, "default", "pw") == ALL and ways_in(node, "default", "wrong") == set()
        assert resp(node, "pw").call("PING") == b"PONG" and refusal(resp, node, "wrong")


@test
def who_named_the_user_default_stays_when_others_change():
    with Node(*SMALL) as node:
        node.start()
        c = resp(node, "default", "any")
        admin(node, "user", "add", "ada", "pw")
        assert c.call("PING") == b"PONG"


@test
def an_import_without_a_login_says_so():
    with Cluster(2) as c:
        node = c.members[0]
        dump, password = node.root + "/dump.rdb", node.root + "/password"
        admin(node, "user", "add", "ada", "pw")
        eventually(lambda: admin(node, "cluster", "health")["healthy"])
        for m in c.members:
            resp(m).pipeline([("SET", i, "x") for i in range(20)])
        assert gomsgctl("-d", node.data, "export", "rdb", dump).returncode == 0
        for m in c.members:
            admin(m, "config", "set", "security.trust_loopback", "false")
        for way in (("-d", node.data), ("-s", "127.0.0.1:%d" % node.ports["resp"])):
            for verb in (("import", "rdb", "--replace", dump), ("export", "rdb", dump + "2")):
                done = gomsgctl(*way, *verb)
                assert done.returncode == 1 and done.stdout == "" and "-u NAME" in done.stderr, done
        with open(password, "w") as f:
            f.write("pw")
        login = ("-d", node.data, "-u", "ada", "--password-file", password)
        assert gomsgctl(*login, "import", "rdb", "--replace", dump).returncode == 0


@test
def a_stranger_who_reads_nothing_is_closed():
    with Node(*FAR, "--security.login_timeout=1h") as node:
        node.start()
        deaf = kafka(node)
        with contextlib.suppress(ConnectionError):
            deaf.send(struct.pack(">ihhih", 10, 18, 0, 1, -1) * (4 << 20))  # ApiVersions
            raise AssertionError("all was taken")


@test
def a_user_has_so_many_connections():
    with Node(*SMALL) as node:
        node.start()
        admin(node, "config", "set", "security.max_user_connections", "2")
        admin(node, "user", "add", "ada", "pw")
        r, k = resp(node, "ada", "pw"), kafka(node, "ada", "pw")
        assert r.call("AUTH", "ada", "pw") == b"OK" and k.login("ada", "pw").is_served()
        assert all("max_user_connections" in refusal(door, node, "ada", "pw") for door in (resp, kafka, amqp))
        assert refusal(amqp, node, "guest", "guest") is None
        r.close()
        eventually(lambda: refusal(amqp, node, "ada", "pw") is None)


@test
def a_stranger_has_little_time_and_room():
    with Node(*FAR, "--security.max_pending_logins=3") as node:
        node.start()
        admin(node, "user", "add", "ada", "pw")
        known = [door(node, "ada", "pw") for door in (resp, kafka, amqp, resp)]
        for key in (3, 18, 36):
            k = kafka(node)
            k.send(struct.pack(">ih", 70000, key))
            assert k.at_end()
            k.close()

        deaf = resp(node)
        with contextlib.suppress(ConnectionError):
            deaf.send(b"x\n" * (16 << 20))
            raise AssertionError("all was taken from a stranger who reads no answer")

        def stranger():
            c = resp(node)
            assert refusal(c.call, "PING")
            return c

        waiting = [eventually(stranger, retry=AssertionError) for _ in range(3)]
        assert all(Stream(node.ports[p]).at_end() for p in ("resp", "kafka", "amqp"))
        assert "security.max_pending_logins" in node.log()
        admin(node, "config", "set", "security.max_pending_logins", "100")
        admin(node, "config", "set", "security.login_timeout", "100ms")
        assert all(c.at_end() for c in [*waiting, kafka(node)])
        assert known[0].call("PING") == b"PONG" and known[1].is_served()


@test
def guessing_is_slowed_and_others_are_served():
    with Node("--node.threads=1", FAR[1], FAR[2]) as node:
        node.start()
        admin(node, "config", "set", "security.login_failure_rate", "1")
        admin(node, "user", "add", "ada", "pw")
        admin(node, "user", "add", "bob", "pw")
        guesses = [resp(node) for _ in range(40)]
        for c in guesses:
            c.send(c.encode("AUTH", "ada", "guess") * 200)  # they go on, however slow the machine
        eventually(lambda: "too many" in (refusal(resp, node, "ada", "pw") or ""))
        assert metrics(node, "ada", "pw") == 429
        assert resp(node, "bob", "pw").call("PING") == b"PONG"
        for c in guesses:
            c.close()


run_tests()
