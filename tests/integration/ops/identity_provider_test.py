"""Keys from an identity provider, token scopes, bearer tokens and certificate principals."""

import json
import site
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import commit, create, write
from admin_tools import admin
from local_cluster import Cluster, healthy
from mock_identity_provider import Provider
from node import Node, StartError, eventually, free_port
from refusals import refusal
from runner import run_tests, test
from sasl_clients import SaslAmqp, SaslKafka
from tls_nodes import Authority, secure_node
from token_clients import KafkaClient, amqp, http, redis
from wire import Amqp, Resp

SMALL = ("--node.threads=1", "--cluster.total_partitions=1")
FAR = "--security.trust_loopback=false"
SCOPES = "--security.token_scopes=true"
TOPIC_DENIED, GROUP_DENIED = 29, 30


def publish(a, exchange, key):
    a.publish(key, b"x", exchange=exchange)
    a.sync()


def finding(node):
    return next(f"{r['level']} {r['finding']}" for r in admin(node, "doctor") if r["check"] == "tokens")


def start(node):
    node.start()
    eventually(lambda: finding(node).startswith("ok"), 60)


@test
def the_first_login_with_a_new_key_works():
    with Authority("127.0.0.1") as ca, Provider(ca) as idp, Node(*SMALL, FAR, *idp.options()) as node:
        began = time.monotonic()
        start(node)
        token = idp.token("tag:administrator")
        assert refusal(redis, node, token), "scopes are ignored by default"
        admin(node, "user", "external", "ada")
        assert http(node, token, "/metrics")[0] == 403 and http(node, "rubbish", "/api/whoami")[0] == 401
        admin(node, "user", "tags", "ada", "monitoring")
        admin(node, "permission", "set", "ada", "/")
        assert refusal(redis, node, idp.token(iss="https://other.example"))
        idp.rotate()
        token, invented = idp.token(), [idp.token(kid=f"x{i}") for i in range(6)]
        logins = [
            *(lambda t=t: refusal(redis, node, t) for t in invented),
            lambda: redis(node, token).call("ACL", "WHOAMI") == b"ada",
            lambda: amqp(node, token),
            lambda: KafkaClient(node).present(token).is_served(),
            lambda: "\ngomsg_token_keys 1" in http(node, token, "/metrics")[1],
            lambda: http(node, token, "/api/queues/%2F/q", "PUT", {"durable": True})[0] == 201,
        ]
        with ThreadPoolExecutor(len(logins)) as pool:
            results = list(pool.map(lambda login: login(), logins))
        assert all(results), results
        assert idp.key_requests <= 1 + (time.monotonic() - began) / 2
        assert token not in node.log()


@test
def an_outage_keeps_the_keys_and_a_removal_revokes_them():
    often = "--security.token_keys_refresh=100ms"
    with Authority("127.0.0.1") as ca, Provider(ca) as idp, Node(*SMALL, SCOPES, often, *idp.options()) as node:

        def survives(error):
            eventually(lambda: error in finding(node), 60, 0.05)
            assert finding(node).startswith("warn") and error in node.log() and redis(node, token)

        token = idp.token()
        idp.responsive.clear()
        node.start()
        assert "no token verification keys" in finding(node) and Resp(node.ports["resp"]).call("PING") == b"PONG"
        idp.responsive.set()
        eventually(lambda: finding(node).startswith("ok"), 60)
        for status, body, error in (503, b"", "status 503"), (200, b" " * 2**21, "1 MiB"), (200, b"<", "discovery"):
            idp.fault = status, body
            survives(error)
        idp.fault, correct = None, idp.discovery
        idp.discovery = {**correct, "issuer": "https://other.example"}
        survives("issuer differs")
        idp.discovery = {**correct, "jwks_uri": correct["jwks_uri"].replace("https", "http")}
        survives("valid HTTPS URL")
        idp.discovery, idp.keys = correct, []
        eventually(lambda: node.metric("gomsg_token_keys") == 0, 60, 0.1)
        assert refusal(redis, node, token)


@test
def the_provider_must_be_trusted():
    with Authority("127.0.0.1") as ca, Provider(ca) as idp:
        with Node(*SMALL, f"--security.token_keys_url={idp.url}/keys") as node:
            node.start()
            eventually(lambda: "cannot use" in finding(node), 60)
            assert "SSL" in finding(node) and idp.key_requests == 0
        for options, error in (
            ([f"--security.token_keys_url=http://127.0.0.2:{idp.server_port}/"], "https://"),
            ([SCOPES, "--security.token_scope_aliases=admin"], "ALIAS=SCOPES"),
            ([*ca.options(), "--tls.principal_rules=RULE:a/$1/"], "capture group"),
        ):
            with Node(*SMALL, *options) as node:
                try:
                    node.start()
                    raise AssertionError(options)
                except StartError as e:
                    assert error in str(e), e


@test("faults")
def a_pending_name_lookup_does_not_block_the_shutdown():
    with Cluster(1, *SMALL, "--security.token_keys_url=https://idp.invalid/keys", start=False) as cluster:
        (node,) = cluster.nodes.values()
        node.env["no_proxy"] = "*"
        began = Path(node.preload("stuck_lookup"))
        node.start()
        eventually(lambda: began.read_bytes().startswith(b"1"), 60)
        node.stop()


def check_redis_scopes(node, idp):
    scopes = "redis:-del redis:+@all redis:~{sub}:* redis:&news"
    r = redis(node, idp.token(scopes), "forward")
    assert r.call("SET", "ada:1", "v") == b"OK" and r.call("ACL", "WHOAMI") == b"ada"
    for command in "GET bob:1", "DEL ada:1", "PUBLISH other x", "ACL SETUSER ada on nopass":
        assert "NOPERM" in refusal(r.call, *command.split()), command
    assert refusal(r.call, "GOMSG", "vhost", "add", "mine") and refusal(r.call, "GOMSG", "PUBLISH", "", "q", "x")
    r.call("AUTH", idp.token(scopes, sub="a*"))
    assert "NOPERM" in refusal(r.call, "GET", "ada:1")
    r.call("AUTH", idp.token(realm_access={"roles": ["reader"]}))
    assert r.call("GET", "ada:1") == b"v" and refusal(r.call, "SET", "ada:1", "w")
    r.call("AUTH", idp.token(realm_access={"roles": ["former reader"]}, scope="redis:+get other.redis:~*"))
    assert "NOPERM" in refusal(r.call, "GET", "ada:1")
    assert refusal(redis, node, idp.token(sub="default")) and refusal(redis, node, idp.token("tag:x " * 257))


def check_amqp_scopes(node, idp):
    token = idp.token("configure:%2F/q-* read:*/q-* write:*/amq.default write:*/amq.topic/{vhost}.{sub}.*")
    a = amqp(node, token)
    a.declare("q-1")
    publish(a, "", "q-1")
    publish(a, "amq.topic", "/.ada.x")
    assert eventually(lambda: a.get("q-1", no_ack=True))
    assert "ACCESS_REFUSED" in refusal(amqp(node, token).declare, "other")
    assert "ACCESS_REFUSED" in refusal(publish, amqp(node, token), "amq.topic", "/.bob.x")
    assert "NOT_ALLOWED" in refusal(amqp, node, idp.token("read:shop/*"))
    assert "NOT_ALLOWED" in refusal(amqp(node, token).update_secret, idp.token("read:*/*", sub="bob"))
    publish(a, "", "q-1")
    a.update_secret(idp.token("read:*/q-*"))
    assert "ACCESS_REFUSED" in refusal(publish, a, "", "q-1")


def check_kafka_scopes(node, idp):
    k = KafkaClient(node).present(idp.token("kafka:create,write:topic:orders*"))
    assert create(k, "orders.eu") == 0 and create(k, "other") == TOPIC_DENIED
    k.create_topic("orders", 1)
    assert write(k, "orders") != TOPIC_DENIED and commit(k, "g", "orders") == GROUP_DENIED
    assert write(k.present(idp.token("write:*/* kafka:read:topic:orders")), "orders") == TOPIC_DENIED


def check_http_scopes(members, idp):
    node, token = members[0], idp.token("tag:management configure:*/h-* redis:+@read redis:~ada:*")
    me = json.loads(http(node, token, "/api/whoami")[1])
    assert (me["name"], me["tags"]) == ("ada", ["management"]), me
    assert [http(node, token, "/api/queues/%2F/" + q, "PUT", {"durable": True})[0] for q in ("h-1", "x")] == [201, 401]
    assert http(node, token, "/api/users")[0] == 401 and http(node, idp.token(), "/api/whoami")[0] == 401
    for t, allowed in (token, True), (idp.token("redis:+@read redis:~bob:*"), False):
        answers = [http(m, t, "/api/console/key?name=ada:1") for m in members]
        assert all(("dg==" in body) == allowed for _, body in answers), answers
    writer = idp.token("redis:+@all redis:~k kafka:all:topic:web")
    delete = "/api/console/key", "POST", {"action": "delete", "name": "aw=="}
    for change in delete, ("/api/console/topics/web", "PUT", {}):
        assert redis(node, writer, "forward").call("SET", "k", "v") == b"OK"
        assert http(node, token, *change)[0] >= 400 and http(node, writer, *change)[0] < 300, change
    assert http(node, idp.token("tag:administrator"), "/api/vhosts/shop", "PUT", {})[0] == 201


def check_stored_user_and_expiry(node, other, idp):
    brief, lasting = Resp(node.ports["forward"]), redis(node, idp.token("redis:+get redis:~*"), "forward")
    eventually(lambda: refusal(brief.call, "AUTH", idp.token(sub="eve", exp=time.time() + 1)) is None, 60)
    admin(other, "user", "add", "root", "pw", "administrator")
    admin(other, "acl", "add", "root", "all", "topic:orders")
    namesake = idp.token(sub="root")
    assert refusal(Amqp, node.ports["amqp"], "root", namesake) and http(node, namesake, "/api/users")[0] == 401
    assert write(KafkaClient(node).present(namesake), "orders") == TOPIC_DENIED
    assert lasting.call("GET", "ada:1") == b"v"
    admin(other, "acl", "add", "--deny", "*", "read", "key:ada:*")
    assert "NOPERM" in refusal(lasting.call, "GET", "ada:1")
    admin(other, "user", "external", "ada")
    admin(other, "user", "disable", "ada")
    assert lasting.at_end() and refusal(redis, node, idp.token()) and brief.at_end()


@test("slow")
def scopes_define_the_rights_on_three_nodes():
    options = (
        SCOPES,
        "--resp.mode=primary",
        "--security.token_scope_claims=realm_access.roles",
        "--security.token_scope_aliases=reader=gomsg.redis:+get gomsg.redis:%R~*",
    )
    with Authority("127.0.0.1") as ca, Provider(ca) as idp, Cluster(3, *options, *idp.options(), start=False) as c:
        ports = [free_port() for _ in c.members]
        for m, port in zip(c.members, ports, strict=True):
            m.args.append(f"--resp.forward_listen=127.0.0.1:{port}")
        c.form()
        healthy(c)
        for m, port in zip(c.members, ports, strict=True):
            m.ports["forward"] = port
        node, other = (m for m in c.members if Resp(m.ports["resp"]).call("ROLE")[0] != b"master")
        check_redis_scopes(node, idp)
        for gateway in node, other:
            check_amqp_scopes(gateway, idp)
        check_kafka_scopes(node, idp)
        check_http_scopes([node, other], idp)
        check_stored_user_and_expiry(node, other, idp)


@test("slow")
def certificates_name_users():
    spiffe = "spiffe://example.org/ns/shop"
    with Authority("127.0.0.1") as ca:
        subject = "/street=s/O=Shop, Inc./OU=a=b#c+UID=u/CN=App/emailAddress=a@b"
        ca.sign("app", subject, 1, f"subjectAltName=DNS:app,DNS:second,email:app@example.org,URI:{spiffe}")
        ca.sign("odd", "/CN=app", 1, f"subjectAltName=URI:{spiffe},URI:spiffe://example.org/other")
        for source, rules, user in (
            ("kafka_dn", "", r"1.2.840.113549.1.9.1=#1603614062,CN=App,OU=a\=b\#c+UID=u,O=Shop\, Inc.,STREET=s"),
            ("rabbitmq_dn", "", r"EMAILADDRESS=a@b,CN=App,OU=a=b#c+UID=u,O=Shop\, Inc.,2.5.4.9=s"),
            ("kafka_dn", "RULE:CN=App/partial/, RULE:^.*,CN=([^,]*),OU=.*$/$1/L", "app"),
            ("uri", "", spiffe),
            ("dns", "", "app"),
            ("email", "", "app@example.org"),
        ):
            options = "--tls.principal=" + source, "--tls.principal_rules=" + rules
            with secure_node(ca, FAR, "--tls.client_certificates=required", *options).start() as node:
                admin(node, "user", "external", user)
                assert Resp(node.ports["resp_tls"], tls=ca.context("app")).call("ACL", "WHOAMI") == user.encode()
                assert SaslAmqp(node.ports["amqp_tls"], "", "", "EXTERNAL", tls=ca.context("app"))
                served = [SaslKafka(node.ports["kafka_tls"], tls=ca.context(n)).is_served() for n in ("app", "odd")]
                assert served == [True, False], source


run_tests()
