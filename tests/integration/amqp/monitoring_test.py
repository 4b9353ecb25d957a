"""RabbitMQ's per-object metrics, the samples of its management API, and the report of settings without effect."""

import base64
import http.client
import json
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import amqp, formed, move_leader, roles
from amqp_methods import exchange, publish, table
from node import Node, eventually
from runner import run_tests, test
from wire import Amqp, Resp, longstr, shortstr

RANGES = "?lengths_age=120&lengths_incr=1&msg_rates_age=100&msg_rates_incr=1"


def request(node, path, login=None, port="http", put=None):
    headers = {"Content-Type": "application/json"}
    if login is not None:
        headers["Authorization"] = "Basic " + base64.b64encode(f"{login}:{login}".encode()).decode()
    c = http.client.HTTPConnection(getattr(node, "host", "127.0.0.1"), node.ports[port], timeout=60)
    c.request("GET" if put is None else "PUT", path, put and json.dumps(put), headers)
    response = c.getresponse()
    return response.status, response.read().decode()


def add_administrator(node):
    Resp(node.control).call("GOMSG", "user", "add", "ada", "ada", "administrator")


def fill(c, queue):
    c.declare(queue)
    publish(c, range(3), key=queue)
    c.get(queue)
    return c


@test
def the_metrics_port_has_series_per_object():
    with Node("--http.metrics_listen=127.0.0.1:0") as node:
        c = fill(Amqp(node.start().ports["amqp"]), "q")

        def series(path):
            status, page = request(node, "/metrics" + path, port="metrics")
            assert status == 200, page
            return dict(line.rsplit(" ", 1) for line in page.splitlines() if line[0] != "#")

        queue, found = '{vhost="/",queue="q"}', series("/per-object")
        channel = "127.0.0.1:%d -> 127.0.0.1:%d (1)" % (c.sock.getsockname()[1], node.ports["amqp"])
        assert found["rabbitmq_queue_messages_ready" + queue] == "2" and found["rabbitmq_queues"] == "1"
        assert found['rabbitmq_exchange_messages_published_total{vhost="/",exchange=""}'] == "3"
        assert found['rabbitmq_channel_messages_unacked{channel="%s"}' % channel] == "1"
        found = series("/detailed?family=queue_coarse_metrics&family=queue_consumer_count&vhost=a&vhost=%2F")
        expected = {"messages_ready": "2", "messages_unacked": "1", "messages": "3", "consumers": "0"}
        assert {k: v for k, v in found.items() if queue in k} == {
            f"rabbitmq_detailed_queue_{k}{queue}": v for k, v in expected.items()
        }
        for path in ("", "/detailed", "/detailed?family", "/detailed?family=queue_metrics&vhost=a"):
            assert not [name for name in series(path) if queue in name], path
        for path in ("/", "/api/overview", "/readyz"):
            assert request(node, path, "guest", "metrics")[0] == 404, path


@test
def open_metrics_do_not_expose_names():
    with Node("--security.open_protocols=metrics", "--security.trust_loopback=false") as node:
        add_administrator(node.start())
        assert request(node, "/metrics")[0] == 200
        for path in ("/metrics/per-object", "/metrics/detailed"):
            assert [request(node, path, login)[0] for login in (None, "ada")] == [401, 200]
        Resp(node.control).call("GOMSG", "config", "set", "http.metrics_objects", "1")
        assert request(node, "/metrics/per-object")[0] == 200


def details(node, path, *members, login="guest"):
    value = json.loads(request(node, "/api/" + path + RANGES, login)[1])
    value = value[0] if isinstance(value, list) else value
    for member in members:
        value = value.get(member, {})
    return value


def values(found):
    return [point["sample"] for point in found.get("samples", [])]


@test
def the_api_returns_samples():
    with Node() as node:
        c = fill(Amqp(node.start().ports["amqp"]), "q")
        for path in ("queues/%2F/q", "queues", "vhosts"):
            eventually(lambda path=path: values(details(node, path, "messages_ready_details"))[:1] == [2], 90)
            found = details(node, path, "message_stats", "publish_details")
            assert values(found)[::100] == [3, 0] and found["avg_rate"] == 0.03, found
            assert found["samples"][0]["timestamp"] - found["samples"][-1]["timestamp"] == 100000
        for expected, *where in [
            (3, "overview", "queue_totals", "messages_details"),
            (1, "overview", "message_stats", "deliver_get_details"),
            (3, "exchanges/%2F/amq.default", "message_stats", "publish_in_details"),
        ]:
            eventually(lambda where=where, expected=expected: values(details(node, *where))[:1] == [expected], 90)
        assert "samples" not in request(node, "/api/queues", "guest")[1]
        assert request(node, "/api/overview?lengths_age=x&lengths_incr=1", "guest")[0] == 400
        c.sync()


@test("long")
def samples_continue_after_a_leader_change():
    with formed() as cluster:
        queue, _, (gateway, successor) = roles(cluster)
        gateway.ctl("user", "tags", "rig", "monitoring")
        gateway.ctl("permission", "set", "rig", "/", ".*", ".*", ".*")  # the tag has removed the initial one
        c = fill(amqp(gateway), queue)

        def samples(*members):
            return values(details(gateway, "queues/%2F/" + queue, *members, login="rig"))

        eventually(lambda: samples("messages_details")[:1] == [3], 90)
        move_leader(cluster, queue, successor)
        publish(c, [3], key=queue)
        eventually(lambda: samples("messages_details")[:1] == [4], 90)
        published = samples("message_stats", "publish_details")
        assert published == sorted(published, reverse=True) and published[0] == 4 and 3 in published, published


@test
def settings_without_effect_are_reported():
    with Node() as node:
        add_administrator(node.start())
        c = Amqp(node.ports["amqp"])
        c.declare("q", arguments=table(x_queue_mode="lazy", x_max_age="1D", x_typo=1, x_max_length=5, owner="me"))
        exchange(c, "x", "direct", table(hash_header="h", alternate_exchange="y"))
        c.method(1, 60, 20, b"\0\0" + shortstr("q") + b"\0\0" + longstr(table(x_priority=1, x_stream_offset=0)))
        c.expect(60, 21)
        for path, body in {
            "policies/%2F/p": {"pattern": "", "definition": {"federation-upstream": "u", "message-ttl": 5}},
            "parameters/shovel/%2F/s": {
                "value": {"src-protocol": "amqp10", "src-uri": "amqp://ada:hunter2@", "dest-uri": "amqp://"}
            },
            "vhost-limits/%2F/max-queues": {"value": 9},
        }.items():
            assert request(node, "/api/" + path, "ada", put=body)[0] < 300, path
        rows = json.loads(Resp(node.control).call("GOMSG", "doctor"))
        found = {row["finding"].split()[0]: row["level"] for row in rows if row["check"] == "no effect"}
        warnings = ["x-max-age", "x-typo", "hash-header", "federation-upstream", "shovel"]
        assert found == dict.fromkeys(warnings, "warn") | {"x-queue-mode": "ok"}, rows
        eventually(lambda: all(f'setting="{name}"' in node.log() for name in [*found, "x-stream-offset"]), 60)
        assert "hunter2" not in node.log() and "x-priority" not in node.log()


if __name__ == "__main__":
    run_tests()
