"""The management HTTP API, as RabbitMQ 4 answers it. Its port is $GOMSG_HTTP_PORT; of a RabbitMQ with the
management plugin, too: GOMSG_HTTP_PORT=15672 compat-tests/run --real --amqp HOST:PORT --only amqp -k http_api."""

import contextlib
import json
import os
import shutil
import tempfile
from urllib.parse import quote

import pika
from compat import Skip, command, main, raises, same, test, unique, until
from management import Api
from version_skips import needs_version

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
NOT_FOUND = {"error": "Object Not Found", "reason": "Not Found"}


def login(target, user, password):
    return Api(int(os.environ["GOMSG_HTTP_PORT"]), user, password, target.host)


@contextlib.contextmanager
def vhost_of(target):
    """An administrator, and a vhost that ends with the block. GoMsg's guest administers nothing."""
    if "GOMSG_HTTP_PORT" not in os.environ:
        raise Skip("no port of the management API is known")
    name = "guest" if target.real else "manager"
    if not target.real:
        ctl = os.path.join(os.path.dirname(os.environ["GOMSGD"]), "gomsgctl")
        command([ctl, "-d", os.environ["GOMSG_DATA_DIR"], "user", "add", name, name, "administrator"])
    api, vhost = login(target, name, name), unique("v")
    api.user = name
    api("PUT", f"/vhosts/{vhost}", status=201)
    try:
        yield api, vhost
    finally:
        api.ask("DELETE", f"/vhosts/{vhost}")
        if not target.real:
            api("DELETE", f"/users/{name}")


@contextlib.contextmanager
def user_of(target, api, tags, vhost=None, **patterns):
    name = unique("u")
    api("PUT", f"/users/{name}", {"password": "word", "tags": tags}, 201)
    if vhost is not None:
        api("PUT", f"/permissions/{vhost}/{name}", {**ALL, **patterns}, 201)
    other = login(target, name, "word")
    other.user = name
    try:
        yield other
    finally:
        api("DELETE", f"/users/{name}", status=204)


def connect(target, user, password, vhost):
    credentials = pika.PlainCredentials(user, password)
    properties = {"connection_name": "<b>mine</b>"}
    return pika.BlockingConnection(
        pika.ConnectionParameters(target.host, target.port, vhost, credentials, client_properties=properties)
    )


def has(got, **members):
    same({name: got.get(name) for name in members}, members)


def bad(reason):
    return {"error": "bad_request", "reason": reason}


@test
def logins_and_tags(target):
    def refused(client, method, path, reason):
        same(client(method, path, None if method == "GET" else {}, 401), {"error": "not_authorised", "reason": reason})

    with vhost_of(target) as (api, v):
        nobody = login(target, None, "")
        same(nobody.ask("GET", "/overview")[0], 401)
        same(nobody.headers["WWW-Authenticate"], 'Basic realm="RabbitMQ Management"')
        same(login(target, api.user, "wrong").get("/overview", 401)["error"], "not_authorized")
        has(api.get("/whoami"), name=api.user, tags=["administrator"])
        same(api.get("/nothing", 404), NOT_FOUND)
        api("POST", "/overview", {}, 405)
        same(api.headers["Allow"], "HEAD, GET, OPTIONS")
        api("PUT", f"/queues/{v}/q", {"durable": True})
        with user_of(target, api, "") as none:
            refused(none, "GET", "/overview", "Not management user")
        with user_of(target, api, "management", v, configure="^mine") as plain:
            same([x["name"] for x in plain.get("/vhosts")], [v])
            same([x["name"] for x in plain.get("/queues")], ["q"])
            refused(plain, "GET", "/users", "Not administrator user")
            refused(plain, "GET", "/definitions", "Not administrator user")
            refused(plain, "GET", "/nodes", "Not monitor user")
            refused(plain, "GET", "/queues/%2F", "User not authorised to access virtual host")
            refused(plain, "PUT", f"/policies/{v}/p", "User not authorised to access object")
            refused(plain, "PUT", f"/queues/{v}/other", "Access refused.")
            plain("PUT", f"/queues/{v}/mine", {"durable": True}, 201)
        with user_of(target, api, ["monitoring"]) as monitor:
            assert v in [x["name"] for x in monitor.get("/vhosts")] and monitor.get("/nodes")[0]["running"]
            same(monitor.get("/queues"), [])
        with user_of(target, api, "policymaker", v) as maker:
            maker("PUT", f"/policies/{v}/p", {"pattern": "^q", "definition": {"max-length": 5}}, 201)
            refused(maker, "PUT", f"/operator-policies/{v}/p", "Not administrator user")


@test
def queues_and_exchanges(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v):
        name = 'a/b "<c>" ü%'
        path = f"/queues/{v}/{quote(name, safe='')}"
        definition = {"durable": True, "arguments": {"x-message-ttl": 60000}}
        api("PUT", path, definition, 201)
        api("PUT", path, definition, 204)
        has(api.get(path), name=name, vhost=v, durable=True, auto_delete=False, type="classic", state="running")
        reason = f"inequivalent arg 'durable' for queue 'q' in vhost '{v}': received 'false' but current is 'true'"
        api("PUT", f"/queues/{v}/q", {"durable": True})
        same(api("PUT", f"/queues/{v}/q", {"durable": False}, 400), bad(reason))
        same(api("PUT", f"/queues/{v}/q", b"{", 400), bad("not_json"))
        same(api("PUT", "/queues/nowhere/q", {}, 404), {"error": "not_found", "reason": "vhost_not_found"})
        api("PUT", f"/queues/{v}/amq.mine", {}, 401)
        api("DELETE", path, status=204)
        same(api("DELETE", path, status=404), NOT_FOUND)
        api("PUT", f"/exchanges/{v}/x", {"type": "topic", "durable": True}, 201)
        api("PUT", f"/exchanges/{v}/y", {"type": "unheard"}, 400)
        has(api.get(f"/exchanges/{v}/x"), name="x", type="topic", durable=True, internal=False, arguments={})
        has(api.get(f"/exchanges/{v}/amq.default"), name="", type="direct")
        api("DELETE", f"/exchanges/{v}/amq.direct", status=401)
        api("DELETE", f"/exchanges/{v}/x", status=204)
        api.get(f"/exchanges/{v}/x", 404)


@test
def pages_columns_and_order(target):
    with vhost_of(target) as (api, v):
        for name in ("b1", "A2", "a3", "c4", "a5"):
            api("PUT", f"/queues/{v}/{name}", {"durable": True})
        page = api.get(f"/queues/{v}?page=2&page_size=2&name=A&columns=name&sort=name")
        has(page, items=[{"name": "a5"}], filtered_count=3, item_count=1, page=2, page_count=2, total_count=5)
        page = api.get(f"/queues/{v}?page=1&name=%5E%5Bbc%5D%5Cd&use_regex=true&sort=name&sort_reverse=true")
        same([q["name"] for q in page["items"]], ["c4", "b1"])
        same(api.get(f"/queues/{v}?page=9", 400)["error"], "page_out_of_range")
        same(api.get(f"/queues/{v}?page=x", 400), bad("Pagination parameters are invalid"))
        same(api.get(f"/queues/{v}?page=1&page_size=501", 400)["error"], "invalid_pagination_parameters")
        api.publish(v, "amq.default", "a3", "m")
        fullest = f"/queues/{v}?page=1&page_size=1&sort=messages&sort_reverse=true&columns=name,message_stats.publish"
        until(
            "the fullest is first",
            lambda: api.get(fullest)["items"] == [{"name": "a3", "message_stats": {"publish": 1}}],
        )


@test
def bindings(target):
    with vhost_of(target) as (api, v):
        api("PUT", f"/queues/{v}/q", {"durable": True})
        api("PUT", f"/exchanges/{v}/x", {"type": "headers"})
        between, places = f"/bindings/{v}/e/x/q/q", []
        for body in ({}, {"routing_key": "a.b c/~_"}, {"routing_key": "k", "arguments": {"a": 1}}):
            api("POST", between, body, 201)
            places.append(api.headers["Location"])
        same(places[:2], ["q/~", "q/a.b%2Bc%252F%257E_"])
        has(api.get(f"/bindings/{v}/e/x/q/{places[2]}"), source="x", destination="q", arguments={"a": 1})
        same(sorted(b["source"] for b in api.get(f"/queues/{v}/q/bindings")), ["", "x", "x", "x"])
        api("POST", f"/bindings/{v}/e/x/e/amq.direct", {}, 201)
        same([b["source"] for b in api.get(f"/exchanges/{v}/amq.direct/bindings/destination")], ["x"])
        same(len(api.get(f"/exchanges/{v}/x/bindings/source")), 4)
        same(len(api.get(f"/bindings/{v}")), 5)
        same(api("POST", f"/bindings/{v}/e/x/q/no", {}, 404)["reason"], f"no queue 'no' in vhost '{v}'")
        same(api("DELETE", f"/exchanges/{v}/x?if-unused=true", status=400), bad(f"exchange 'x' in vhost '{v}' in use"))
        for place in places:
            api("DELETE", f"/bindings/{v}/e/x/q/{place}", status=204)
        same(api.get(between), [])


@test
def publish_and_get(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v):
        api("PUT", f"/queues/{v}/q", {"durable": True})
        properties = {"delivery_mode": 2, "timestamp": 5, "headers": {"a": [1, 2.5, "x"], "b": {"c": True}}}
        assert api.publish(v, "amq.default", "q", "hello", **properties)
        assert not api.publish(v, "amq.direct", "nobody", "lost")
        binary = {"routing_key": "q", "properties": {}, "payload": "/w\r\n==\n", "payload_encoding": "base64"}
        api("POST", f"/exchanges/{v}//publish", binary)
        same(api("POST", f"/exchanges/{v}/no/publish", binary, 404)["reason"], "exchange_not_found")
        api("POST", f"/exchanges/{v}//publish", {**binary, "properties": {"user_id": "another"}}, 400)
        first, second = api.take(v, "q", "ack_requeue_true", truncate=4)
        has(first, payload="hell", payload_bytes=5, redelivered=False, message_count=1, properties=properties)
        has(second, payload="/w==", payload_encoding="base64", exchange="", routing_key="q", properties=[])
        same(api("DELETE", f"/queues/{v}/q?if-empty=true", status=400), bad(f"queue 'q' in vhost '{v}' not empty"))
        has(api.take(v, "q", count=1)[0], payload="hello", redelivered=True)
        same([m["payload"] for m in api.take(v, "q", "reject_requeue_true")], ["/w=="])
        api("DELETE", f"/queues/{v}/q/contents", status=204)
        same(api.take(v, "q"), [])
        missing = bad("[{key_missing,ackmode},{key_missing,count},{key_missing,encoding}]")
        same(api("POST", f"/queues/{v}/q/get", {}, 400), missing)


@test
def connections_channels_and_consumers(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v), user_of(target, api, "management", v) as plain:
        connection = connect(target, api.user, api.user, v)
        channel = connection.channel()
        channel.queue_declare("q", durable=True)
        channel.basic_qos(prefetch_count=1)
        for _ in range(3):
            channel.basic_publish("", "q", b"m")
        channel.basic_consume("q", lambda *_: None, consumer_tag="tag")
        until("it is counted", lambda: api.get(f"/queues/{v}/q").get("messages_unacknowledged") == 1)
        has(api.get(f"/queues/{v}/q"), messages=3, messages_ready=2, consumers=1)
        (seen,) = until("it is listed", lambda: [c for c in api.get(f"/vhosts/{v}/connections") if c.get("channels")])
        has(
            seen,
            user=api.user,
            state="running",
            protocol="AMQP 0-9-1",
            port=target.port,
            user_provided_name="<b>mine</b>",
        )
        path = "/connections/" + quote(seen["name"], safe="")
        (listed,) = until("its channel is", lambda: [c for c in api.get(path + "/channels") if c.get("consumer_count")])
        has(listed, name=seen["name"] + " (1)", number=1, prefetch_count=1, messages_unacknowledged=1, confirm=False)
        (consumer,) = api.get(f"/consumers/{v}")
        has(consumer, consumer_tag="tag", queue={"name": "q", "vhost": v}, ack_required=True, active=True)
        same(api.get("/channels/" + quote(listed["name"], safe=""))["consumer_details"], [consumer])
        same(api.get(f"/queues/{v}/q")["consumer_details"], [consumer])
        same(plain.get("/connections"), [])
        assert plain.ask("DELETE", path)[0] in (401, 404)
        until("totals", lambda: plain.get("/overview")["queue_totals"].get("messages") == 3)
        api("DELETE", path, status=204, X_Reason="go away")
        closed = raises(pika.exceptions.ConnectionClosedByBroker, None, connection.sleep, 30)
        same((closed.reply_code, closed.reply_text), (320, "CONNECTION_FORCED - go away"))


@test
def users_and_permissions(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v), user_of(target, api, "management") as u:
        path = f"/users/{u.user}"
        api("PUT", path, {"password_hash": api.get("/auth/hash_password/other")["ok"], "tags": "a, management"}, 204)
        has(api.get(path), tags=["a", "management"], hashing_algorithm="rabbit_password_hashing_sha256")
        u.get("/whoami", 401)
        login(target, u.user, "other").get("/whoami")
        same(api("PUT", path, {"password": "x"}, 400), bad("tags_not_present"))
        assert u.user in [x["name"] for x in api.get("/users/without-permissions")]
        same(api("PUT", f"/permissions/{v}/nobody", ALL, 400), bad("vhost_or_user_not_found"))
        api("PUT", f"/permissions/{v}/{u.user}", {**ALL, "read": "("}, 400)
        api("PUT", f"/permissions/{v}/{u.user}", ALL, 201)
        same(api.get(path + "/permissions"), [{"user": u.user, "vhost": v, **ALL}])
        topic = {"exchange": "amq.topic", "write": "^eu", "read": ".*"}
        api("PUT", f"/topic-permissions/{v}/{u.user}", topic, 201)
        same(api.get(f"/vhosts/{v}/topic-permissions"), [{"user": u.user, "vhost": v, **topic}])
        channel = connect(target, u.user, "other", v).channel()
        channel.confirm_delivery()
        same(
            raises(
                pika.exceptions.ChannelClosedByBroker, None, channel.basic_publish, "amq.topic", "us", b""
            ).reply_code,
            403,
        )
        channel.connection.close()
        for kind in ("topic-permissions", "permissions"):
            api("DELETE", f"/{kind}/{v}/{u.user}", status=204)
            api.get(f"/{kind}/{v}/{u.user}", 404)


@test
def empty_patterns_are_read_back_as_they_were_given(target):
    with vhost_of(target) as (api, v), user_of(target, api, "", v) as u:
        topic = {"exchange": "amq.topic", "write": "", "read": "^$"}
        api("PUT", f"/topic-permissions/{v}/{u.user}", topic, 201)
        same(api.get(f"/topic-permissions/{v}/{u.user}"), [{"user": u.user, "vhost": v, **topic}])
        with connect(target, u.user, "word", v) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.basic_publish("amq.topic", "", b"")
            refusal = raises(pika.exceptions.ChannelClosedByBroker, None, channel.basic_publish, "amq.topic", "k", b"")
            same(refusal.reply_code, 403)


@test
def policies_limits_and_parameters(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v), user_of(target, api, "") as u:
        policy = {"pattern": "^q", "definition": {"max-length": 5}}
        api("PUT", f"/queues/{v}/q", {"durable": True})
        api("PUT", f"/policies/{v}/p", policy, 201)
        api("PUT", f"/policies/{v}/p", policy, 204)
        api("PUT", f"/operator-policies/{v}/o", {**policy, "definition": {"max-length": 2}, "apply-to": "queues"}, 201)
        same(api.get(f"/policies/{v}"), [{"vhost": v, "name": "p", "apply-to": "all", "priority": 0, **policy}])
        reason = 'Validation failed\n\n[{<<"zz">>,5}] are not recognised policy settings\n'
        same(api("PUT", f"/policies/{v}/p", {**policy, "definition": {"zz": 5}}, 400), bad(reason))
        until("they apply", lambda: api.get(f"/queues/{v}/q").get("effective_policy_definition") == {"max-length": 2})
        has(api.get(f"/queues/{v}/q"), policy="p", operator_policy="o")
        api("DELETE", f"/policies/{v}/p", status=204)
        api("DELETE", f"/policies/{v}/p", status=404)
        api("PUT", f"/vhost-limits/{v}/max-queues", {"value": 1}, 204)
        same(api.get(f"/vhost-limits/{v}"), [{"vhost": v, "value": {"max-queues": 1}}])
        has(api.get(f"/parameters/vhost-limits/{v}/limits"), value={"max-queues": 1}, component="vhost-limits")
        api("PUT", f"/queues/{v}/second", {"durable": True}, 400)
        api("DELETE", f"/vhost-limits/{v}/max-queues", status=204)
        api("PUT", f"/queues/{v}/second", {"durable": True}, 201)
        api("PUT", f"/user-limits/{u.user}/max-channels", {"value": 10}, 204)
        same(api.get(f"/user-limits/{u.user}"), [{"user": u.user, "value": {"max-channels": 10}}])
        api("PUT", f"/global-parameters/{v}", {"value": {"a": 1}}, 201)
        same(api.get(f"/global-parameters/{v}"), {"name": v, "value": {"a": 1}})
        api("DELETE", f"/global-parameters/{v}", status=204)
        api("PUT", f"/vhosts/{v}", {"description": "d", "tags": "a,b"}, 204)
        has(api.get(f"/vhosts/{v}"), description="d", tags=["a", "b"])
        api("POST", f"/vhosts/{v}/deletion/protection", status=204)
        api("DELETE", f"/vhosts/{v}", status=412)
        api("DELETE", f"/vhosts/{v}/deletion/protection", status=204)


@test
def definitions_go_from_vhost_to_vhost(target):
    needs_version(target, 4, 0)
    def lists(definitions):
        return {
            k: sorted(definitions[k], key=str) for k in ("queues", "exchanges", "bindings", "policies", "parameters")
        }

    with vhost_of(target) as (api, v):
        api("PUT", f"/queues/{v}/q", {"durable": True, "arguments": {"x-queue-type": "quorum", "x-max-length": 7}})
        api("PUT", f"/exchanges/{v}/x", {"type": "headers", "durable": True})
        api("POST", f"/bindings/{v}/e/x/q/q", {"arguments": {"x-match": "any", "a": 1}})
        api("PUT", f"/policies/{v}/p", {"pattern": "^q", "definition": {"message-ttl": 5000}, "priority": 2})
        api("PUT", f"/vhost-limits/{v}/max-queues", {"value": 9})
        exported = api.get(f"/definitions/{v}")
        assert all(len(items) == 1 for items in lists(exported).values()), exported
        api("DELETE", f"/vhosts/{v}")
        reason = f'Please create virtual host "{v}" prior to importing definitions.'
        same(api("POST", "/definitions", {"queues": [{"name": "a", "vhost": v}]}, 400), bad(reason))
        api("PUT", f"/vhosts/{v}")
        for _ in range(2):
            api("POST", f"/definitions/{v}", exported, 204)
            same(lists(api.get(f"/definitions/{v}")), lists(exported))


@test
def rabbitmqadmin_declares_publishes_gets_exports_and_imports(target):
    if shutil.which("rabbitmqadmin") is None:
        raise Skip("rabbitmqadmin is not installed")
    with vhost_of(target) as (api, v), tempfile.TemporaryDirectory() as folder:
        where = ["-H", target.host, "-P", os.environ["GOMSG_HTTP_PORT"], "-u", api.user, "-p", api.user, "-V", v]
        file = os.path.join(folder, "definitions.json")

        def admin(words):
            return command(["rabbitmqadmin", *where, "-f", "raw_json", *words.split()])

        admin("declare exchange name=x type=topic")
        admin('declare queue name=q arguments={"x-max-length":5}')
        admin("declare binding source=x destination=q routing_key=a.*")
        admin(f"export {file}")
        admin("delete queue name=q")
        admin("delete exchange name=x")
        admin(f"import {file}")
        same(admin("publish exchange=x routing_key=a.b payload=hello").strip(), b"Message published")
        same([m["payload"] for m in json.loads(admin("get queue=q"))], ["hello"])
        same([(q["name"], q["arguments"]["x-max-length"]) for q in json.loads(admin("list queues"))], [("q", 5)])
        admin('declare queue name=q arguments={"x-max-length":5}')
        admin("purge queue name=q")
        same(json.loads(admin("get queue=q")), [])


@test
def overview_and_health(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v):
        overview = api.get("/overview")
        same(overview["node"], api.get("/nodes/" + overview["node"])["name"])
        same(overview["cluster_name"], api.get("/cluster-name")["name"])
        assert {"direct", "topic"} <= {x["name"] for x in overview["exchange_types"]}
        assert ("amqp", target.port) in [(x["protocol"], x["port"]) for x in overview["listeners"]]
        checks = "alarms local-alarms virtual-hosts node-is-quorum-critical is-in-service protocol-listener/amqp"
        for check in [*checks.split(), f"port-listener/{target.port}", "certificate-expiration/1/months"]:
            same(api.get("/health/checks/" + check)["status"], "ok", check)
        has(api.get("/health/checks/port-listener/1", 503), status="failed", reason="No active listener", missing=1)
        has(api.get("/health/checks/protocol-listener/stomp", 503), status="failed", missing=["stomp"])
        same(api.get(f"/aliveness-test/{v}"), {"status": "ok"})
        assert any(flag["state"] == "enabled" for flag in api.get("/feature-flags"))


@test
def nservicebus_verifies_the_broker_and_raises_the_delivery_limit(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v):
        has(api.get("/overview"), disable_stats=False)
        has({flag["name"]: flag["state"] for flag in api.get("/feature-flags")}, stream_queue="enabled")
        api("PUT", "/feature-flags/stream_queue/enable", {})

        def limit_is(queue, limit):
            until(f"the limit {limit}", lambda: api.get(f"/queues/{v}/{queue}").get("delivery_limit") == limit)

        for queue, more, limit in (("q", {}, 20), ("free", {"x-delivery-limit": -1}, "unlimited")):
            api("PUT", f"/queues/{v}/{queue}", {"durable": True, "arguments": {"x-queue-type": "quorum", **more}})
            limit_is(queue, limit)
        policy = {"pattern": "^q$", "apply-to": "quorum_queues", "definition": {"delivery-limit": 100000}}
        api("PUT", f"/policies/{v}/nsb.q.delivery-limit", policy)
        limit_is("q", 100000)


@test
def rabbitmqadmin_2_finds_the_members_that_it_insists_on(target):
    needs_version(target, 4, 0)
    with vhost_of(target) as (api, v), connect(target, api.user, api.user, v) as connection:
        assert {"run_queue", "proc_total", "enabled_plugins"} <= set(api.get("/nodes")[0])
        assert "statistics_db_event_queue" in api.get("/overview")
        before, ch = api.get("/overview")["churn_rates"]["queue_created"], connection.channel()
        for queue, arguments in (("usual", {}), ("short", {"x-consumer-timeout": 600000})):
            ch.queue_declare(queue, durable=True, arguments=arguments)
            ch.basic_consume(queue, print, consumer_tag=queue)
        until("two more queues", lambda: api.get("/overview")["churn_rates"]["queue_created"] >= before + 2)
        until("two consumers", lambda: len(api.get(f"/consumers/{v}")) == 2)
        timeouts = {c["consumer_tag"]: c["consumer_timeout"] for c in api.get(f"/consumers/{v}")}
        same(timeouts, {"usual": 1800000, "short": 600000})


if __name__ == "__main__":
    main()
