#!/usr/bin/env python3
"""The management API beyond RabbitMQ's answers (compat-tests/amqp/http_api.py has those): this server's rules
and audit stream, bounds, definitions by gomsgctl, restarts, and a cluster."""

import base64
import hashlib
import json
import os
import re
import site
import socket
import struct
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from urllib.parse import quote

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Client, write
from admin_tools import api_user, ctl
from amqp_cluster import amqp, confirmed_to, formed, roles
from amqp_methods import exchange
from management import Api
from node import Node, eventually, thread_held
from node_stats_readers import audit_events, with_audit_file
from refusals import refusal
from runner import run_tests, test
from tls_nodes import Authority, secure_node
from wire import Amqp, AmqpClosed, Resp, longstr, shortstr

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
MESSAGE = {"routing_key": "q", "properties": {}, "payload": "m", "payload_encoding": "string"}
STREAM = {"durable": True, "arguments": {"x-queue-type": "stream"}}


def begun(node, api, line, length, more=""):
    """A socket that has sent the head of a request."""
    s = socket.create_connection(("127.0.0.1", node.ports["http"]), timeout=30)
    login = api.login["Authorization"]
    headers = f"Host: localhost\r\nAuthorization: {login}\r\nContent-Length: {length}\r\n{more}"
    s.sendall(f"{line} HTTP/1.1\r\n{headers}\r\n".encode())
    return s


@test
def rules_and_the_audit_stream_hold_as_on_amqp():
    node, path = with_audit_file()
    with node.start():
        root, ada = api_user(node, "root", "administrator"), api_user(node, "ada", "management")
        ada("PUT", "/queues/%2F/q", {}, 201)
        ctl(node, "acl", "add", "--deny", "ada", "read", "queue:q", "in", "/", "from", "127.0.0.7")
        assert ada.take("%2F", "q") == []
        ada.connection.close()
        ada.connection.source_address = ("127.0.0.7", 0)
        ada("DELETE", "/queues/%2F/q/contents", status=401)
        ctl(node, "acl", "add", "--deny", "ada", "use", "vhost:/", "from", "127.0.0.7")
        assert ada.get("/queues") == [] and ada.get("/vhosts") == []
        ada.get("/auth/hash_password/s3cret", 401)
        root("PUT", "/users/bob", {"password": "s3cret", "tags": ""})
        root("PUT", "/vhosts/shop")
        root("DELETE", "/permissions/shop/root")
        root("PUT", "/queues/shop/q", {}, 401)  # an administrator has its permissions, too
        root("POST", "/definitions/shop", {"queues": [{"name": "q"}]})  # but for imports
        root("PUT", "/vhosts/other", {}, 401, Sec_Fetch_Site="cross-site")
        ctl(node, "definitions", "import", "-", stdin='{"users": [{"name": "eve", "password": "s3cret", "tags": ""}]}')
        node.stop()
        text = path.read_text()
        told = audit_events(text.splitlines())
        for line in (
            "change | http | ada | queue-declare | queue:q in / | ok",
            "refusal | http | ada | read | queue:q in / | denied",
            "verb | http | ada | api | GET /api/auth/hash_password/:name | denied",
            "change | http | root | user-put | user:bob | ok",
            "change | http | root | vhost-add | vhost:shop | ok",
            "change | http | root | queue-declare | queue:q in shop | ok",
            "change | ctl |  | user-put | user:eve | ok",
        ):
            assert line in told, (line, told)
        assert "s3cret" not in text and '"peer":"127.0.0.7:' in next(x for x in text.splitlines() if "refusal" in x)


@test
def nobody_gains_rights():
    with Node().start() as node:
        guest = Api(node.ports["http"], "guest", "guest")
        guest("PUT", "/queues/%2F/q", {}, 201)
        assert guest.get("/nodes")[0]["running"]
        assert (
            "another password" in guest("PUT", "/users/mine", {"password": "x", "tags": "administrator"}, 401)["reason"]
        )
        maker = api_user(node, "maker", "policymaker")
        maker("PUT", "/parameters/vhost-limits/%2F/limits", {"value": {"max-queues": 9}}, 401)
        maker("PUT", "/parameters/user-limits/%2F/limits", {"value": {}}, 400)
        maker("PUT", "/parameters/vhost-metadata/%2F/metadata", {"value": {}}, 400)
        client = Amqp(node.ports["amqp"])
        maker("DELETE", "/connections/username/guest", status=401)
        api_user(node, "root", "administrator")("DELETE", "/connections/username//", status=404)
        client.declare("still-open")
        ctl(node, "acl", "add", "maker", "run", "verb:*")
        where = "-s", f"127.0.0.1:{node.ports['resp']}", "-u", "maker"
        ctl(None, *where, "definitions", "export", "-", code=1, env=dict(os.environ, GOMSG_PASSWORD="s3cret"))
        late = begun(node, maker, "PUT /api/global-parameters/late", 11, "Expect: 100-continue\r\n")
        assert late.recv(25, socket.MSG_WAITALL) == b"HTTP/1.1 100 Continue\r\n\r\n"
        ctl(node, "user", "disable", "maker")
        maker.get("/whoami", 401)
        late.sendall(b'{"value":1}')
        assert late.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 401"


@test
def an_imported_user_has_only_what_the_file_gave():
    def redis(name, *command):
        r = Resp(node.ports["resp"])
        r.call("AUTH", name, "word")
        return refusal(r.call, *command)

    def kafka(name):
        return write(Client(node, name, "word"), "orders")

    with Node().start() as node:
        root = api_user(node, "root", "administrator")
        Client(node).create_topic("orders", 1)
        ctl(node, "user", "add", "old", "word")
        users = [{"name": name, "password": "word", "tags": "management"} for name in ("ada", "old")]
        root("POST", "/definitions", {"users": users, "permissions": [{"user": "ada", "vhost": "/", **ALL}]})
        assert redis("old", "SET", "k", "v") is None and kafka("old") == 0
        assert "NOPERM" in redis("ada", "GET", "k") and kafka("ada") == 29
        ada = Api(node.ports["http"], "ada", "word")
        ada("PUT", "/queues/%2F/orders", STREAM, 401)
        ada("PUT", "/queues/%2F/own", STREAM, 201)
        assert ada.publish("%2F", "amq.default", "own", "m")
        for verb in (("password", "ada", "word"), ("disable", "ada"), ("enable", "ada")):
            ctl(node, "user", *verb)
        node.kill()
        node.start()
        assert "NOPERM" in redis("ada", "FLUSHALL") and kafka("ada") == 29
        ctl(node, "user", "tags", "ada", "kafka")
        ctl(node, "acl", "add", "ada", "run", "command:@all")
        ctl(node, "acl", "add", "ada", "all", "key:k*")
        assert redis("ada", "GET", "k") is None and "NOPERM" in redis("ada", "GET", "x") and kafka("ada") == 0
        root.connection.close()
        root("PUT", "/users/boss", {"password": "word", "tags": "administrator"})
        where = "-s", f"127.0.0.1:{node.ports['resp']}", "-u", "boss"
        ctl(None, *where, "user", "add", "new", "word", env=dict(os.environ, GOMSG_PASSWORD="word"))
        for name in ("default", "ANONYMOUS"):
            root("PUT", "/users/" + name, {"password": "word", "tags": ""}, 400)


@test
def no_plugin_leads_around_a_rule():
    with Node().start() as node:
        root, ada = api_user(node, "root", "administrator"), api_user(node, "ada", "management")
        root("PUT", "/exchanges/%2F/later", {"type": "x-delayed-message", "arguments": {"x-delayed-type": "topic"}})
        root("PUT", "/topic-permissions/%2F/ada", {"exchange": "later", "write": "^mine$", "read": "^mine$"})
        ada.publish("%2F", "later", "mine", "m")
        ada("POST", "/exchanges/%2F/later/publish", MESSAGE, 401)
        for name in ("closed", "open"):
            root("PUT", "/queues/%2F/" + name, STREAM)
            root("POST", "/bindings/%2F/e/amq.fanout/q/" + name, {})
        ctl(node, "acl", "add", "root", "all", "topic:closed")
        root("PUT", "/vhosts/%2F", {"tracing": True})
        ada("POST", "/bindings/%2F/e/amq.rabbitmq.trace/e/amq.fanout", {"routing_key": "publish.amq.direct"})
        ada.publish("%2F", "amq.direct", "k", "m")
        eventually(lambda: root.get("/queues/%2F/open")["messages"] == 1)
        root.publish("%2F", "amq.default", "closed", "m")
        assert root.get("/queues/%2F/closed")["messages"] == 1


@test("slow")
def costly_and_unreadable_input_is_refused():
    with Node().start() as node:
        api = api_user(node, "root", "administrator")
        assert "u0000" in api("PUT", "/policies/%2F/p", {"pattern": "a\0", "definition": {"expires": 1}}, 400)["reason"]
        api("PUT", "/vhosts/v", {"description": "\0", "protected_from_deletion": True}, 400)
        assert "too many" in api("POST", "/exchanges/%2F//publish", {**MESSAGE, "a": [{}] * 100_000}, 400)["reason"]
        api.publish("%2F", "amq.default", "q", '"{},' * 100_000)
        names = [{"name": "a" * 250 + str(i)} for i in range(500)]
        api("POST", "/definitions/%2F", {"exchanges": names})
        api.get("/exchanges?page=1&use_regex=true&name=" + quote("a{0,250}\\w\\s"), 400)  # all names together
        api("PUT", "/queues/%2F/" + "a" * 250, {})
        costly = ".{0,40}.{0,40}.{0,40}[^a]"  # within PCRE's own limit at each byte
        api.get("/queues?page=1&use_regex=true&name=" + quote(costly), 400)
        policies = [{"name": f"p{i}", "pattern": costly, "definition": {"max-length": 1}} for i in range(30)]
        api("POST", "/definitions/%2F", {"policies": policies})
        api("PUT", "/operator-policies/%2F/o", {"pattern": "a", "definition": {"max-length": 2}})
        assert api.get("/queues")[0]["operator_policy"] == "o" and "policies skipped" in node.log()


@test
def bad_requests_get_clear_answers():
    with Node().start() as node:
        api, long = api_user(node, "root", "administrator"), "n" * 300
        deep = json.loads("[" * 40 + "]" * 40)
        for path in (
            f"/queues/%2F/{long}",
            f"/exchanges/%2F/{long}",
            f"/vhosts/{long}",
            "/queues/%2F/%FF",
            "/users/a%00",
        ):
            api("PUT", path, {"tags": ""}, 400)
        for body in (
            b"[]",
            b"\xff",
            {"durable": 7},
            {"arguments": 1},
            {"arguments": {"a": deep}},
            {"arguments": {long: 1}},
        ):
            api("PUT", "/queues/%2F/q", body, 400)
        api("PUT", "/queues/%2F/q", {"arguments": {"a": "x" * 500_000}}, 400)
        assert "size limit" in api("PUT", "/queues/%2F/q", b" " * (2 << 20), 400)["reason"]
        for change in (
            {"routing_key": long},
            {"payload": 1},
            {"properties": {"priority": -1}},
            {"payload_encoding": "base64"},
        ):
            api("POST", "/exchanges/%2F//publish", {**MESSAGE, **change}, 400)
        for kind in (
            "users",
            "vhosts",
            "permissions",
            "parameters",
            "global_parameters",
            "policies",
            "queues",
            "bindings",
        ):
            for items in (1, [1], [{}], [{"vhost": "/", "name": long}]):
                api("POST", "/definitions", {kind: items}, 400)
        api("PUT", "/users/u", {"tags": "", "password_hash": "AAAA"}, 400)
        api.get("/" + "a/" * 20, 404)
        api("PUT", "/queues/%2F/" + "a" * 40 + "b", {})
        api.get("/queues?page=1&use_regex=true&name=" + quote("(a+)+$"), 400)
        assert api.get("/queues?columns=,.,name.x,,name&sort=.") == [{"name": "a" * 40 + "b"}]
        assert api.ask("HEAD", "/overview") == (200, None)
        with begun(node, api, "GET /api/whoami", 0, "Cookie: of_another_port=%s\r\n" % ("c" * 12000)) as s:
            assert s.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"


@test("slow")
def a_slow_reader_holds_nobody_up():
    """Long answers wait in files: more of them than there are threads, and a stop with all of them open."""
    with Node().start() as node:
        api = api_user(node, "root", "administrator")
        api("PUT", "/queues/%2F/q", {})
        api.publish("%2F", "amq.default", "q", "x" * (8 << 20))
        body = json.dumps({"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"})
        readers = []
        for _ in range(6):
            readers.append(begun(node, api, "POST /api/queues/%2F/q/get", len(body)))
            readers[-1].sendall(body.encode())
            assert readers[-1].recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"
        assert "ok" in node.http("/healthz") and api.get("/queues/%2F/q")["messages_ready"] == 1
        assert not list(Path(node.data).glob("answer.*"))
        assert len(api.take("%2F", "q")[0]["payload"]) == 8 << 20


def definitions_of_rabbitmq(count):
    """In the form of its export, with what is its own in there."""
    salted = b"salt" + hashlib.sha256(b"saltword").digest()
    ada = {"name": "ada", "password_hash": base64.b64encode(salted).decode(), "tags": ["management"]}
    queue = {"vhost": "shop", "durable": True, "auto_delete": False, "arguments": {"x-queue-type": "classic"}}
    binding = {"source": "x", "vhost": "shop", "destination_type": "queue", "routing_key": "k", "arguments": {}}
    names = [f"q{i}" for i in range(count)] + ["amq.gen-left"]
    return {
        "rabbit_version": "3.10.8",
        "users": [{**ada, "hashing_algorithm": "rabbit_password_hashing_sha256", "limits": {"max-channels": 9}}],
        "vhosts": [{"name": "shop", "limits": [], "metadata": {"description": "d", "tags": []}}],
        "permissions": [{"user": "ada", "vhost": "shop", **ALL}],
        "topic_permissions": [{"user": "ada", "vhost": "shop", "exchange": "x", "write": "^k", "read": ".*"}],
        "parameters": [
            {"value": {"uri": "amqp://"}, "vhost": "shop", "component": "federation-upstream", "name": "f"},
            {
                "value": {"pattern": "", "definition": [["max-length", 9]]},
                "vhost": "shop",
                "component": "operator_policy",
                "name": "o",
            },
        ],
        "global_parameters": [{"name": "internal_cluster_id", "value": "id"}, {"name": "cluster_name", "value": "old"}],
        "policies": [
            {
                "vhost": "shop",
                "name": "p",
                "pattern": "^q",
                "apply-to": "all",
                "definition": {"max-length": 5},
                "priority": 0,
            }
        ],
        "queues": [{"name": name, **queue} for name in names],
        "exchanges": [
            {
                "name": "x",
                "vhost": "shop",
                "type": "topic",
                "durable": True,
                "auto_delete": False,
                "internal": False,
                "arguments": {},
            }
        ],
        "bindings": [{"destination": name, **binding} for name in names],
    }


@test
def a_node_stops_while_requests_are_served_and_wait():
    with Node().start() as node:
        api = api_user(node, "root", "administrator")
        body = json.dumps({"queues": [{"name": f"q{i}", "vhost": "/"} for i in range(20_000)]}).encode()
        imports = [begun(node, api, "POST /api/definitions", len(body)) for _ in range(8)]
        for s in imports:
            s.sendall(body)
        eventually(lambda: json.loads(ctl(node, "--json", "status"))["queues"] > 0)
        assert "ok" in node.http("/healthz") and "gomsg_" in node.http("/metrics")
        node.stop()


@test
def definitions_move_by_gomsgctl_and_counts_outlive_a_kill():
    with Node().start() as node, Node().start() as other:
        file = os.path.join(node.root, "definitions.json")
        ctl(node, "definitions", "import", "-", stdin=json.dumps(definitions_of_rabbitmq(200)))
        ada = Api(node.ports["http"], "ada", "word")
        assert ada.publish("shop", "x", "k", "m")
        node.kill()
        node.start()
        ada.connection.close()
        eventually(lambda: ada.get("/overview")["queue_totals"].get("messages") == 200)
        client = Amqp(node.ports["amqp"], "ada", "word", "shop")
        tag = client.consume("q7")
        assert [(c["queue"], c["tag"], c["user"]) for c in json.loads(ctl(node, "--json", "consumers"))] == [
            ("q7", tag, "ada")
        ]
        assert "no such virtual host" in ctl(node, "definitions", "export", file, "nowhere", code=1)
        assert "line 1" in ctl(node, "definitions", "import", "-", stdin="{x", code=1)
        ctl(node, "definitions", "export", file)
        assert os.stat(file).st_mode & 0o077 == 0
        exported = Path(file).read_bytes()
        form = b'--b\r\nContent-Disposition: form-data; name="file"; filename="d"\r\n\r\n' + exported + b"\r\n--b--\r\n"
        root = api_user(other, "root", "administrator")
        root("POST", "/definitions", form, Content_Type="multipart/form-data; boundary=b")
        root("DELETE", "/users/root")
        copy = ctl(other, "definitions", "export", "-")
        assert sorted(re.split(r",?\n|]", copy)) == sorted(re.split(r",?\n|]", exported.decode()))  # an item a line
        assert len(json.loads(copy)["bindings"]) == 200 and json.loads(copy)["original_cluster_name"] == "old"


def bound_by(arguments, queue="q"):
    return {"source": "amq.match", "destination": queue, "destination_type": "queue", "arguments": arguments}


@test
def a_failed_import_names_its_item():
    with Node() as node:
        api = api_user(node.start(), "root", "administrator")
        permissions = [{"vhost": "/", "user": name, **ALL} for name in ("root", "nobody", "guest")]
        assert api("POST", "/definitions", {"permissions": permissions}, 400) == {
            "error": "bad_request",
            "reason": "vhost_or_user_not_found (permissions[1], vhost '/', user 'nobody')",
        }
        for bad in (3, 70, 99):  # many are under way when it is heard of
            bindings = [bound_by({"n": i}, "none" if i == bad else "q") for i in range(100)]
            said = api("POST", "/definitions/%2F", {"queues": [{"name": "q"}], "bindings": bindings}, 400)
            assert said["reason"].endswith(f"(bindings[{bad}], source 'amq.match', destination 'none')"), said
        said = ctl(node, "definitions", "import", "-", stdin='{"users": [{"password": "s3cret"}]}', code=1)
        assert "(users[0])" in said and "s3cret" not in said, said


@test
def imported_arguments_bind_once_however_they_are_spelled():
    with Node() as node:
        api, c = api_user(node.start(), "root", "administrator"), Amqp(node.ports["amqp"])
        c.declare("q")
        c.method(1, 50, 20, b"\0\0\1q" + shortstr("amq.match") + b"\0\0" + longstr(b"\1bb\1\1ab\7"))
        c.expect(50, 21)
        bindings = [bound_by(both) for i in range(300) for both in ({"a": i, "b": 1}, {"b": 1, "a": i})]
        for listed in (bindings, bindings[::-1]):
            api("POST", "/definitions/%2F", {"bindings": listed})
            assert len(api.get("/bindings/%2F/e/amq.match/q/q")) == 300


@test
def the_metadata_store_has_data_while_there_is_a_vhost():
    with Node() as node:
        api = api_user(node.start(), "root", "administrator")
        api.get("/health/checks/metadata-store/initialized/with-data")
        api("DELETE", "/vhosts/%2F")
        api.get("/health/checks/metadata-store/initialized/with-data", 503)


@test
def hashes_of_each_algorithm_of_rabbitmq_log_in_and_are_exported():
    def hashed(name, algorithm):
        salted = base64.b64encode(b"salt" + hashlib.new(algorithm, b"saltword").digest()).decode()
        named = "rabbit_password_hashing_" + algorithm
        return {"name": name, "password_hash": salted, "hashing_algorithm": named, "tags": ["management"], "limits": {}}

    def status(name, password):
        return Api(node.ports["http"], name, password).ask("GET", "/whoami")[0]

    users = [hashed(algorithm, algorithm) for algorithm in ("md5", "sha256", "sha512")]
    old = {"name": "old", "password_hash": users[0]["password_hash"], "tags": "management"}  # before RabbitMQ 3.6
    permissions = [{"user": u["name"], "vhost": "/", **ALL} for u in users]
    file = {"users": [*users, old], "permissions": permissions}
    with Node().start() as node:
        ctl(node, "definitions", "import", "-", stdin=json.dumps(file))
        for name in ("md5", "sha512"):
            ctl(node, "user", "tags", name, "management")
        node.kill()
        node.start()
        exported = json.loads(ctl(node, "definitions", "export", "-"))["users"]
        assert all(u in exported for u in (*users, hashed("old", "md5"))), exported
        for name in ("md5", "sha256", "sha512"):
            Amqp(node.ports["amqp"], name, "word").close()
            assert (status(name, "word"), status(name, "Word")) == (200, 401)
        root = api_user(node, "root", "administrator")
        root("PUT", "/users/md5", {**users[0], "password_hash": users[2]["password_hash"]}, 400)
        root("PUT", "/users/default", users[2], 400)
        root("PUT", "/users/md5", {"password": "other", "tags": "management"}, 204)
        assert (status("md5", "word"), status("md5", "other")) == (401, 200)
        assert root.get("/users/md5")["hashing_algorithm"] == users[1]["hashing_algorithm"]


@test
def streams_delays_and_the_firehose_are_shown():
    with Node().start() as node:
        api = api_user(node, "root", "administrator")
        api("PUT", "/queues/%2F/s", {"durable": True, "arguments": {"x-queue-type": "stream"}}, 201)
        api("PUT", "/exchanges/%2F/later", {"type": "x-delayed-message", "arguments": {"x-delayed-type": "direct"}})
        api.publish("%2F", "later", "k", "m", headers={"x-delay": 600_000})
        assert api.get("/exchanges/%2F/later")["messages_delayed"] == 1
        assert api.publish("%2F", "amq.default", "s", "m")
        assert api.get("/queues?columns=name,type,messages") == [{"name": "s", "type": "stream", "messages": 1}]
        api("POST", "/queues/%2F/s/get", {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}, 400)
        api("PUT", "/vhosts/%2F", {"tracing": True}, 204)
        api("PUT", f"/feature-flags/{api.get('/feature-flags')[0]['name']}/enable", {}, 204)
        api("PUT", "/feature-flags/other/enable", {}, 400)
        assert api.get("/vhosts/%2F")["tracing"] and [q["name"] for q in api.get("/definitions")["queues"]] == ["s"]


@test
def a_list_says_what_its_queues_say_while_policies_change():
    """Lists are written as text, and remember which policies match."""
    with Node().start() as node:
        api, c = api_user(node, "root", "administrator"), Amqp(node.ports["amqp"])
        for i, name in enumerate(("a", 'a"\\\t', "a\u00e4", "b", "c")):
            api("PUT", "/queues/%2F/" + quote(name), {"durable": i % 2 == 0, "arguments": {"x-max-length": 5 + i // 2}})
        c.publish("a", b"m")
        c.sync()

        def lasting(row):
            passing = "_details", "idle_since", "memory"
            kept = {k: v for k, v in row.items() if v is not None and not k.endswith(passing)}
            return {k: lasting(v) if isinstance(v, dict) else v for k, v in kept.items()}

        def policies():
            rows = api.get("/queues")
            assert [lasting(r) for r in rows] == [lasting(api.get("/queues/%2F/" + quote(r["name"]))) for r in rows]
            assert api.get("/queues?columns=name,members") == api.get("/queues?columns=name,members,no.part")
            return "".join(r.get("policy", "-") + r.get("operator_policy", "") for r in rows)

        assert policies() == "-----"
        ctl(node, "policy", "set", "/", "p", "a", '{"max-length":9}')
        assert policies() == "ppp--"
        ctl(node, "policy", "set", "/", "p", "b", '{"max-length":9}')
        assert policies() == "---p-"
        ctl(node, "policy", "set", "/", "o", "c", '{"max-length":8}')
        ctl(node, "operator-policy", "set", "/", "X", "[bc]", '{"message-ttl":8}')
        assert policies() == "---pXoX"
        ctl(node, "policy", "clear", "/", "o")
        assert policies() == "---pX-X"


def without_repeats(pairs):
    assert len(dict(pairs)) == len(pairs), pairs
    return dict(pairs)


@test
def arguments_are_the_same_in_lists_and_in_definitions():
    """Those are written as text where they are plain; what is asked for by itself never is."""
    plain = [("s", b"S" + longstr('"\\\n\u00e4')), ("l", b"l" + struct.pack(">q", -(2**63))), ("", b"t\1")]
    plain += [("I", b"I" + struct.pack(">i", -7)), ("v", b"V"), ("f", b"F" + longstr(b"\1at\0")), ("s", b"t\1")]
    plain += [("n" * 255, b"S" + longstr(b"\xff"))]
    tables = [[], plain, [*plain, ('"\0', b"t\1")], [("x-queue-type", b"S" + longstr("quorum"))]]
    tables += [[(f"k{i}", b"t\1") for i in range(count)] for count in (15, 16, 17)]
    with Node().start() as node:
        api, c = api_user(node, "root", "administrator"), Amqp(node.ports["amqp"])
        for i, members in enumerate(tables):
            table = b"".join(shortstr(name) + value for name, value in members)
            c.declare(f"q{i}", arguments=table)
            c.method(1, 50, 20, b"\0\0" + shortstr(f"q{i}") + shortstr("amq.direct") + b"\1\t\0" + longstr(table))
            c.expect(50, 21)

        def whole(path):
            with begun(node, api, "GET /api" + path, 0, "Connection: close\r\n") as s:
                return json.loads(s.makefile("rb").read().partition(b"\r\n\r\n")[2], object_pairs_hook=without_repeats)

        alone = [api.get(f"/queues/%2F/q{i}") for i in range(len(tables))]
        arguments = [q["arguments"] for q in alone]
        assert arguments[1]["s"] == '"\\\n\u00e4' and arguments[1]["l"] == -(2**63)
        assert [q["arguments"] for q in whole("/queues")] == arguments
        bindings = whole("/bindings")
        assert bindings == api.get("/bindings?columns=" + ",".join([*bindings[0], "no.part"]))
        assert [b["destination"] for b in bindings] == [q["name"] for q in alone] * 2
        for path, more in (("/definitions", {"vhost": "/"}), ("/definitions/%2F", {})):
            file = whole(path)
            assert file["queues"] == [
                {"name": q["name"], "durable": True, "auto_delete": False, **more}
                | {"arguments": {**q["arguments"], "x-queue-type": q["type"]}}
                for q in alone
            ]
            assert file["bindings"] == [
                {k: v for k, v in b.items() if k not in {"properties_key", "vhost"}} | more
                for b in bindings[len(alone) :]
            ]


@test
def each_of_many_queues_is_listed_with_its_own_counts():
    with Node().start() as node:
        api, c = api_user(node, "root", "administrator"), Amqp(node.ports["amqp"])
        counts = {f"q{i}": i % 7 for i in range(2100)}
        api("POST", "/definitions", {"queues": [{"name": name, "vhost": "/", "durable": False} for name in counts]})
        for name, count in counts.items():
            c.send(c.publish_bytes(name, b"m") * count)
        c.sync()
        eventually(lambda: api.get("/overview")["queue_totals"].get("messages") == sum(counts.values()))
        assert [(q["name"], q["messages"]) for q in api.get("/queues")] == sorted(counts.items())
        page = api.get("/queues?page=2&page_size=333")["items"]
        assert [(q["name"], q["messages"]) for q in page] == sorted(counts.items())[333:666]
        page = api.get("/queues?page=2&page_size=333&sort=messages&sort_reverse=true")["items"]
        by_count = sorted(((count, name) for name, count in counts.items()), reverse=True)
        assert [(q["messages"], q["name"]) for q in page] == by_count[333:666]


@test
def lists_are_sorted_by_any_kind_of_value_and_have_any_column():
    with Node().start() as node:
        api, c = api_user(node, "root", "administrator"), Amqp(node.ports["amqp"])
        for name, value, count in zip("abcdefg", ("9", "10", True, False, 10, 9.5, -1), (10, 9, 0, 2, 1, 0, 100)):
            api("PUT", f"/queues/%2F/{name}", {"durable": name < "c", "arguments": {"k": value}})
            c.send(c.publish_bytes(name, b"m") * count)
        api("PUT", "/queues/%2F/h", STREAM)
        eventually(lambda: api.get("/overview")["queue_totals"].get("messages") == 122)
        for key, order in {
            "messages": "cfhedbag",
            "message_stats.publish": "cfhedbag",
            "consumers": "habcdefg",
            "consumer_capacity": "habcdefg",
            "consumer_utilisation": "habcdefg",
            "durable": "cdefgabh",
            "arguments.k": "hgfedcba",
            "messages.x": "abcdefgh",
            "messages,x": "abcdefgh",
        }.items():
            assert "".join(q["name"] for q in api.get(f"/queues?sort={key}")) == order, key
        eventually(lambda: "idle_since" in api.get("/queues?sort=idle_since")[-1], every=0.2)  # h has none
        for column in api.get("/queues")[0].keys() - {"idle_since"}:
            assert api.get(f"/queues?columns=name,{column}")[0].keys() == {"name", column}


@test
def neighbours_in_a_list_share_only_what_they_have_alike():
    """Whole rows are copied in parts; with `columns` each is written by itself."""
    with formed() as cluster:
        node = cluster.living()[0]
        api, c = Api(node.ports["http"], "rig", "rig", node.host), amqp(node)
        plain = {"vhost": "/", "durable": True}
        others = [{"durable": False}, {"auto_delete": True}, {"arguments": {"k": 1}}, {"vhost": "v"}]
        kinds = [kind for other in others for kind in (plain, plain | other)] * 20 + [plain]
        queues = [{"name": f"q{i:03}", **kind} for i, kind in enumerate(kinds)]
        api("PUT", "/vhosts/v", {})
        api("PUT", "/permissions/v/rig", ALL)
        api("POST", "/definitions", {"queues": queues})
        for i in range(1, len(kinds), 8):
            c.declare(f"q{i:03}x", durable=False, exclusive=True)
        c.consume("q000")
        api.publish("%2F", "amq.default", "q004", "m")
        eventually(lambda: api.get("/overview")["queue_totals"].get("messages") == 1)
        whole = [
            {k: v for k, v in q.items() if not k.endswith(("_details", "_stats", "_since")) and k != "memory"}
            for q in api.get("/queues")
        ]
        assert whole == api.get("/queues?columns=" + ",".join(set().union(*whole)))


@test("slow", "faults")
def a_queue_that_is_deleted_while_a_list_waits_is_left_out():
    """A list chooses its queues, waits a second for the counts of a silent node, and then writes its rows."""
    with formed() as cluster, ThreadPoolExecutor() as pool:
        asked, silent, _ = cluster.living()
        api, lister = (Api(asked.ports["http"], "rig", "rig", asked.host) for _ in range(2))

        def is_left_out():
            for name in "abc":
                api("PUT", f"/queues/%2F/{name}", {"durable": True})
            with thread_held(silent.process.pid, "reports"):
                rows = pool.submit(lister.get, "/queues?page=1")
                wait([rows], 0.3)
                api("DELETE", "/queues/%2F/b")
                page = rows.result()
            return page["total_count"] == 3 and [q["name"] for q in page["items"]] == ["a", "c"]

        eventually(is_left_out)


def sleeps(node, thread):
    return any(f"({thread}) S " in path.read_text() for path in Path(f"/proc/{node.pid}/task").glob("*/stat"))


@test
def sizes_are_true_or_absent():
    with Node().start() as node:
        api, c = api_user(node, "root", "administrator"), Amqp(node.ports["amqp"])

        def sizes():
            row = api.get("/queues/%2F/q")
            return [row.get("message_bytes" + which) for which in ("", "_ready", "_unacknowledged")]

        c.declare("q")
        row = api.get("/queues/%2F/q")
        assert sizes() == [0, 0, 0] and row["consumer_capacity"] == 0 and row["policy"] is None
        c.confirm_select()
        c.publish("q", b"abc")
        confirmed_to(c, 1)
        eventually(lambda: sleeps(node, "sync"))  # at the end of its round it holds locks that a publish needs
        with thread_held(node.pid, "sync"):
            c.publish("q", b"defgh")
            eventually(lambda: api.get("/channels")[0]["messages_unconfirmed"] == 1)
        confirmed_to(c, 2)
        assert api.get("/channels")[0]["messages_unconfirmed"] == 0
        assert sizes() == [8, 8, 0]
        c.get("q")
        assert sizes() == [None, 5, None]
        node.kill()
        node.start()
        api, c = Api(node.ports["http"], "root", "s3cret"), Amqp(node.ports["amqp"])
        eventually(lambda: api.get("/queues/%2F/q").get("messages") == 2)
        assert sizes() in ([None, None, 0], [8, 8, 0])
        c.get("q", no_ack=True)
        c.get("q", no_ack=True)
        c.confirm_select()
        c.publish("q", b"ij")
        confirmed_to(c, 1)
        assert sizes() == [2, 2, 0]


@test("slow")
def counters_have_rates_that_follow_them():
    with Node().start() as node:
        api, c = api_user(node, "root", "administrator"), Amqp(node.ports["amqp"])
        c.declare("q")
        c.declare("still")
        c.confirm_select()
        c.publish("nowhere", b"m")
        c.publish("nowhere", b"m", mandatory=True)
        assert c.get("q") is None and "message_stats" not in api.get("/queues/%2F/q")
        for _ in range(3):
            c.publish("q", b"m")
        confirmed_to(c, 5)
        c.nack(c.get("q")[0])
        c.get("q", no_ack=True)
        c.qos(1)
        tag = c.consume("q")
        held = c.delivery()[0]
        c.cancel(tag)
        c.ack(held)
        tag = c.consume("q", no_ack=True)
        c.delivery()
        c.cancel(tag)
        of_queue = dict.fromkeys(("get", "get_no_ack", "deliver", "deliver_no_ack", "redeliver", "ack"), 1)
        of_queue.update(publish=3, deliver_get=4)
        of_channel = dict(of_queue, publish=5, confirm=5, get_empty=1, return_unroutable=1, drop_unroutable=1)

        def rows():  # with the query and the header of rabbitmq_exporter
            accept = "application/bert, application/json;q=0.1"
            found = [api("GET", f"/{path}?sort=", Accept=accept) for path in ("queues", "vhosts", "channels")]
            found[0] = [row for row in found[0] if row["name"] != "still"]
            return [row for (row,) in found] + [api("GET", "/overview?sort=", Accept=accept)]

        for row, counts in zip(rows(), (of_queue, of_queue, of_channel, of_channel), strict=True):
            assert {k: n for k, n in row["message_stats"].items() if not k.endswith("_details")} == counts, row

        for i in range(60):  # the table of their counters grows, and forgets those that are deleted
            exchange(c, f"x{i}", "fanout")
            c.publish("", b"m", exchange=f"x{i}")
            c.sync()
            if i % 2:
                api("DELETE", f"/exchanges/%2F/x{i}")
        flows = {x["name"]: x["message_stats"] for x in api.get("/exchanges?sort=") if "message_stats" in x}
        flows = {name: (stats["publish_in"], stats["publish_out"]) for name, stats in flows.items()}
        assert flows == {"": (5, 3), **{f"x{i}": (1, 0) for i in range(0, 60, 2)}}, flows

        def rises():
            c.publish("q", b"m")
            queue, vhost, _, overview = seen = rows()
            rising = [row["message_stats"].get("publish_details") for row in seen]
            rising += [row.get("messages_ready_details") for row in (queue, vhost, overview["queue_totals"])]
            rising.append(api.get("/connections")[0].get("recv_oct_details"))
            rising.append(api.get("/exchanges/%2F/amq.default")["message_stats"].get("publish_out_details"))
            return all(details and details["rate"] > 0 for details in rising) and queue

        queue = eventually(rises, 70, every=0.2)
        stats = queue["message_stats"]
        assert stats["publish_details"]["rate"] <= stats["publish"] / 2, "a rate spans two seconds at least"
        # The first note may have been made while a message was out.
        eventually(lambda: rows()[0]["messages_unacknowledged_details"] == {"rate": 0}, 70, every=0.2)
        idle = eventually(lambda: api.get("/queues/%2F/still").get("idle_since"), 70, every=0.2)
        assert re.fullmatch(r"[-\d]{10}T[:\d]{8}\.\d{3}\+00:00", idle), idle
        c.publish("still", b"m")
        c.sync()
        assert api.get("/queues/%2F/still").get("idle_since") != idle
        c.declare("new")
        assert api.get("/queues/%2F/new")["messages_details"] == {"rate": 0}

        def falls():
            c.get("q", no_ack=True)
            seen = api.get("/queues/%2F/q")
            return seen["messages_details"]["rate"] < 0 == seen["message_stats"]["publish_details"]["rate"]

        for _ in range(500):
            c.publish("q", b"m")
        eventually(falls, 130, every=0.25)
        assert api.get("/exchanges/%2F/x0")["message_stats"]["publish_in_details"] == {"rate": 0}


@test
def the_tls_port_serves_it():
    with Authority() as ca, secure_node(ca).start() as node:
        api = Api(node.ports["http_tls"], "guest", "guest", tls=ca.context())
        api("PUT", "/queues/%2F/q", {})
        assert (
            api.publish("%2F", "amq.default", "q", "x" * (2 << 20))
            and len(api.take("%2F", "q")[0]["payload"]) == 2 << 20
        )
        api.get("/health/checks/certificate-expiration/1/days")
        assert api.get("/health/checks/certificate-expiration/99/years", 503)["expired"]


@test("slow", "faults")
def every_node_answers_for_the_cluster():
    with formed() as cluster:
        queue, leader, (asked, third) = roles(cluster)
        api, path = Api(asked.ports["http"], "rig", "rig", asked.host), f"/queues/%2F/{queue}"
        api("PUT", path, {"durable": True}, 201)
        for body in "abc":
            assert api.publish("%2F", "amq.default", queue, body, delivery_mode=2)
        assert [m["payload"] for m in api.take("%2F", queue, count=1)] == ["a"]
        client = amqp(third)
        client.qos(1)
        client.consume(queue)
        client.delivery()
        own = client.declare("", exclusive=True)[0]
        seen = api.get(path)
        assert (seen["messages_ready"], seen["messages_unacknowledged"], seen["consumers"]) == (1, 1, 1), seen
        assert seen["node"] == "gomsg@" + leader.name and len(seen["online"]) == 3, seen
        assert seen["consumer_details"][0]["channel_details"]["node"] == "gomsg@" + third.name, seen
        assert api.get("/queues/%2F/" + own)["messages"] == 0
        overview = api.get("/overview")
        assert overview["queue_totals"]["messages"] == 2 and overview["object_totals"]["connections"] == 1, overview
        assert overview["message_stats"]["publish"] == 3 and len({n["os_pid"] for n in api.get("/nodes")}) == 3, (
            overview
        )
        assert overview["message_stats"]["deliver"] == 1, "a forwarded delivery counts once"
        assert api.get("/channels")[0]["message_stats"]["deliver"] == 1
        elsewhere = Api(third.ports["http"], "rig", "rig", third.host)
        assert elsewhere.get("/exchanges/%2F/amq.default")["message_stats"]["publish_in"] == 3
        eventually(lambda: "deliver_details" in api.get(path)["message_stats"], 70, every=0.2)
        eventually(lambda: "deliver_details" in api.get("/overview")["message_stats"], 70, every=0.2)
        eventually(lambda: api.ask("GET", "/health/checks/node-is-quorum-critical")[0] == 200)
        api("DELETE", "/connections/" + quote(api.get("/connections")[0]["name"]), status=204)
        try:
            client.step()
            raise AssertionError("it was not closed")
        except AmqpClosed as closed:
            assert closed.code == 320
        client.close()
        eventually(lambda: api.get(path)["messages_ready"] == 2)
        leader.kill()
        assert api.get(path).get("messages", 2) == 2  # right or absent
        eventually(lambda: api.get(path).get("messages") == 2)
        assert sorted(n["running"] for n in api.get("/nodes")) == [False, True, True]
        api.get("/health/checks/node-is-quorum-critical", 503)
        assert [m["payload"] for m in api.take("%2F", queue)] == ["b", "c"]


if __name__ == "__main__":
    run_tests()
