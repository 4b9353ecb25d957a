"""/metrics under the names of other systems' exporters, held against known traffic (docs/operate/monitoring.md)."""

import contextlib
import re
import select
import shutil
import site
import socket
import struct
import subprocess
import urllib.error
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Client
from kafka_share import alter, beat
from local_cluster import Cluster
from metrics_traffic import commit, produce, read_page, use_keys, use_queues
from node import Node, eventually, thread_held
from runner import TOP, report_skip, run_tests, test
from wire import Amqp, Kafka, Resp, longstr, shortstr

HERE = Path(__file__).resolve().parent
CONF = TOP / "conf" / "monitoring"
NAMED = "--http.metrics_objects=1000"
QUEUES = [f"queue{i}" for i in range(6)]

# What the dashboards 763, 7589 and 10991 query, with the labels that they select, group or join by.
NEEDED = """
redis_up redis_uptime_in_seconds redis_connected_clients redis_blocked_clients redis_memory_used_bytes
redis_memory_max_bytes redis_commands_total:cmd redis_commands_duration_seconds_total:cmd
redis_keyspace_hits_total redis_keyspace_misses_total redis_net_input_bytes_total redis_net_output_bytes_total
redis_db_keys:db redis_db_keys_expiring:db redis_expired_keys_total redis_evicted_keys_total

kafka_topic_partitions:topic kafka_topic_partition_current_offset:topic
kafka_consumergroup_current_offset:consumergroup:topic kafka_consumergroup_lag:consumergroup:topic

rabbitmq_identity_info:rabbitmq_node:rabbitmq_cluster:rabbitmq_endpoint rabbitmq_build_info:rabbitmq_version
rabbitmq_erlang_uptime_seconds rabbitmq_process_resident_memory_bytes rabbitmq_resident_memory_limit_bytes
rabbitmq_disk_space_available_bytes rabbitmq_disk_space_available_limit_bytes rabbitmq_process_open_fds
rabbitmq_process_max_fds rabbitmq_connections rabbitmq_connections_opened_total rabbitmq_connections_closed_total
rabbitmq_channels rabbitmq_channels_opened_total rabbitmq_channels_closed_total rabbitmq_queues
rabbitmq_queues_declared_total rabbitmq_queues_created_total rabbitmq_queues_deleted_total
rabbitmq_queue_messages_ready rabbitmq_queue_messages_unacked rabbitmq_global_publishers rabbitmq_global_consumers
rabbitmq_message_size_bytes_bucket:le rabbitmq_message_size_bytes_sum rabbitmq_message_size_bytes_count
"""
MESSAGES = """
received received_confirm confirmed routed unroutable_dropped unroutable_returned delivered get_empty redelivered
delivered_consume_manual_ack delivered_consume_auto_ack delivered_get_manual_ack delivered_get_auto_ack acknowledged
"""
NEEDED += " ".join(f"rabbitmq_global_messages_{event}_total" for event in MESSAGES.split())

# Sums over all nodes, behind known_traffic.
EXPECTED = {
    "redis_db_keys db=db0": 12,
    "redis_db_keys_expiring": 2,
    "redis_expired_keys_total": 1,
    "redis_evicted_keys_total": 0,
    "redis_keyspace_hits_total": 7,
    "redis_keyspace_misses_total": 3,
    "redis_commands_total cmd=set": 13,
    "redis_commands_total cmd=get": 10,
    "kafka_topic_partitions topic=orders": 4,
    "kafka_topic_partition_current_offset": 10 + 20 + 30 + 40,
    "kafka_topic_partition_current_offset topic=orders partition=2": 30,
    "kafka_topic_partition_oldest_offset": 0,
    "kafka_topic_partition_under_replicated_partition": 0,
    "kafka_consumergroup_current_offset consumergroup=billing": 4 * 7,
    "kafka_consumergroup_current_offset_sum consumergroup=billing topic=orders": 4 * 7,
    "kafka_consumergroup_lag consumergroup=billing partition=3": 33,
    "kafka_consumergroup_lag_sum consumergroup=billing": 100 - 4 * 7,
    "kafka_consumergroup_lag_sum consumergroup=audit": 9,
    "kafka_consumergroup_members consumergroup=billing": 0,
    "kafka_consumergroup_members consumergroup=joined": 1,
    "kafka_server_brokertopicmetrics_messagesin_total": 100,
    "kafka_server_replicamanager_leadercount": 4,
    "kafka_controller_kafkacontroller_activecontrollercount": 1,
    "rabbitmq_connections": 2,
    "rabbitmq_connections_opened_total": 3,
    "rabbitmq_connections_closed_total": 1,
    "rabbitmq_channels": 3,
    "rabbitmq_channels_opened_total": 4,
    "rabbitmq_channels_closed_total": 1,
    "rabbitmq_global_publishers": 1,
    "rabbitmq_global_consumers": 6,
    "rabbitmq_queues": 6,
    "rabbitmq_queues_declared_total": 8,
    "rabbitmq_queues_created_total": 7,
    "rabbitmq_queues_deleted_total": 1,
    "rabbitmq_queue_messages_ready": 6 * 9 + 2,
    "rabbitmq_queue_messages_ready vhost=/ queue=queue3": 9,
    "rabbitmq_queue_messages_unacked": 6 * 2,
    "rabbitmq_queue_messages": 6 * 11 + 2,
    "rabbitmq_queue_consumers": 6,
    "rabbitmq_global_messages_received_total": 7 * 20 + 3 + 1,
    "rabbitmq_global_messages_routed_total": 7 * 20 + 2,
    "rabbitmq_global_messages_received_confirm_total": 1,
    "rabbitmq_global_messages_confirmed_total": 1,
    "rabbitmq_global_messages_unroutable_dropped_total": 1,
    "rabbitmq_global_messages_unroutable_returned_total": 2,
    "rabbitmq_global_messages_delivered_total": 6 * 12 + 20,
    "rabbitmq_global_messages_delivered_consume_manual_ack_total": 6 * 2,
    "rabbitmq_global_messages_delivered_consume_auto_ack_total": 20,
    "rabbitmq_global_messages_delivered_get_manual_ack_total": 6 * 5,
    "rabbitmq_global_messages_delivered_get_auto_ack_total": 6 * 5,
    "rabbitmq_global_messages_get_empty_total": 1,
    "rabbitmq_global_messages_redelivered_total": 6,
    "rabbitmq_global_messages_acknowledged_total": 6 * 4,
    "rabbitmq_message_size_bytes_bucket le=100.0": 7 * 20 + 2,
    "rabbitmq_message_size_bytes_bucket le=1000.0": 7 * 20 + 3,
    "rabbitmq_message_size_bytes_bucket le=+Inf": 7 * 20 + 4,
    "rabbitmq_message_size_bytes_sum": 7 * 20 * 100 + 101 + 2000 + 5,
}


def scrape(nodes):
    return [series for node in nodes for series in read_page(node.http("/metrics"))]


def total(page, selector):
    """The sum of "name label=value ..."; None without such a series."""
    name, *wanted = selector.split()
    pairs = {tuple(pair.split("=")) for pair in wanted}
    values = [value for its, labels, value in page if its == name and pairs <= set(labels.items())]
    return sum(values) if values else None


def shows(nodes, expected):
    """Waits until the pages of the nodes have these sums, and returns them."""

    def look():
        page = scrape(nodes)
        wrong = {s: (total(page, s), value) for s, value in expected.items() if total(page, s) != value}
        assert not wrong, f"(shown, expected): {wrong}"
        return page

    return eventually(look, every=0.1, retry=AssertionError)


def promtool(*words, text=None):
    """What it complains of."""
    if shutil.which("promtool") is None:
        report_skip("promtool " + " ".join(words[:2]), "promtool is not installed")
        return ""
    done = subprocess.run(["promtool", *words], input=text, capture_output=True, encoding="utf-8")
    return "" if done.returncode == 0 else f"{done.returncode}: {done.stdout}{done.stderr}"


def join(nodes, group):
    """JoinGroup v0 at each node; the coordinator takes the member."""
    body = Kafka.string(group) + struct.pack(">i", 300000) + Kafka.string("") + Kafka.string("other")
    for node in nodes:
        kafka = Kafka(node.ports["kafka"])
        kafka.request(11, 0, body + struct.pack(">i", 1) + Kafka.string("any") + longstr(b""))
        kafka.response()
        kafka.close()


def known_traffic(nodes):
    """Returns the clients that have to stay."""
    clients = [Resp(node.ports["resp"]) for node in nodes]
    use_keys(clients)
    Kafka(nodes[0].ports["kafka"]).create_topic("orders", 4, factor=len(nodes))
    for i in range(4):
        produce(nodes, "orders", i, 10 * (i + 1))
        commit(nodes, b"billing", "orders", i, 7)
    commit(nodes, b"audit", "orders", 0, 1)
    join(nodes, "joined")
    publisher, consumer, brief = (Amqp(nodes[i % len(nodes)].ports["amqp"]) for i in range(3))
    use_queues(publisher, consumer, QUEUES)
    publisher.open_channel(2)
    brief.declare(QUEUES[0])
    for queue in QUEUES[:2]:
        brief.method(1, 50, 20, b"\0\0" + shortstr(queue) + shortstr("amq.fanout") + b"\0\0" + longstr(b""))
        brief.expect(50, 21)
    brief.confirm_select()
    brief.publish("", b"twice", exchange="amq.fanout")
    brief.confirmed()
    brief.close()
    consumer.qos(2)
    for queue in QUEUES:
        consumer.consume(queue)
    return [*clients, publisher, consumer]


def names_of(page):
    return {name for name, _, _ in page}


@test
def a_node_counts_known_traffic_under_the_dashboards_names():
    with Node(NAMED, "--kafka.group_initial_rebalance_delay=0ms") as node:
        node.start()
        clients = known_traffic([node])
        page = shows([node], EXPECTED | {"kafka_brokers": 1, "kafka_topic_partition_in_sync_replica": 4, "redis_up": 1})
        for name, *labels in (needed.split(":") for needed in NEEDED.split()):
            assert any(its == name and set(labels) <= set(has) for its, has, _ in page), (name, labels)
        ours = (CONF / "dashboard.json").read_text() + (CONF / "alerts.yml").read_text()
        missing = set(re.findall(r"\b(?:gomsg|redis|kafka|rabbitmq)_\w+", ours)) - names_of(page)
        missing.discard("gomsg_link_lag_seconds")  # needs a link; see cluster_link_guards_test.py
        assert missing <= {"gomsg_tls_certificate_expiry_timestamp_seconds", "gomsg_request_errors_total"}, missing
        assert promtool("check", "metrics", text=node.http("/metrics")) == ""

        assert 0 < total(page, "rabbitmq_process_open_fds") < total(page, "rabbitmq_process_max_fds")
        assert 0 < total(page, "rabbitmq_resident_memory_limit_bytes") < total(page, "gomsg_memory_limit_bytes")
        resp = clients[0]
        resp.call("CONFIG", "SET", "maxmemory", "1gb")
        resp.call("SWAPDB", "0", "3")
        resp.call("CONFIG", "RESETSTAT")
        resp.send(resp.encode("BLPOP", "nothing", "0"))
        after = {"redis_db_keys db=db3": 12, "redis_db_keys db=db0": 0, "redis_memory_max_bytes": 1 << 30}
        after |= {"redis_blocked_clients": 1, "redis_connected_clients": 1, "redis_keyspace_hits_total": 7}
        shows([node], after)

        node.restart()  # nobody has opened the queues, the topic or the groups
        kept = ("kafka_topic_partition_current_offset", "kafka_consumergroup_lag_sum consumergroup=billing")
        shows([node], {name: EXPECTED[name] for name in (*kept, "rabbitmq_queues", "rabbitmq_queue_messages")})


def a_silent_node_holds_up_no_scrape(nodes):
    """Its part of the lag is missing then, not zero, and so is the sum."""
    lags = "kafka_consumergroup_lag_sum consumergroup=billing"
    (coordinator,) = (node for node in nodes if total(scrape([node]), lags))
    silent = next(n for n in nodes if n is not coordinator and total(scrape([n]), "kafka_topic_partition_leader"))
    with thread_held(silent.pid, "reports"):
        page = shows([coordinator], {lags: None, "kafka_consumergroup_current_offset consumergroup=billing": 4 * 7})
        assert total(page, "gomsg_metrics_survey_age_seconds") > 0.7  # it waited a second for the answer


@test("slow", "faults")
def sums_over_a_cluster_count_everything_once():
    with Cluster(3, NAMED, "--kafka.group_initial_rebalance_delay=0ms") as cluster:
        nodes = cluster.members
        shows(nodes, {"kafka_brokers": 3, "gomsg_partitions_led": 8, "gomsg_replicas_out_of_sync": 0})
        clients = known_traffic(nodes)
        shows(nodes, EXPECTED | {"kafka_topic_partition_in_sync_replica": 12, "kafka_topic_partition_replicas": 12})
        assert promtool("check", "metrics", text=nodes[0].http("/metrics")) == ""
        a_silent_node_holds_up_no_scrape(nodes)
        for client in clients:
            client.close()
        nodes[2].stop()
        kept = ("redis_db_keys db=db0", "kafka_topic_partition_current_offset", "kafka_topic_partitions topic=orders")
        kept += ("kafka_consumergroup_lag_sum consumergroup=billing", "rabbitmq_queues", "rabbitmq_queue_messages")
        fewer = {"kafka_brokers": 2, "kafka_server_replicamanager_underreplicatedpartitions": 4}
        shows(nodes[:2], {name: EXPECTED[name] for name in kept} | fewer)


@test
def a_share_group_has_a_lag_too():
    with Node(NAMED) as node:
        client = Client(node.start())
        client.create_topic("t", 1)
        produce([node], "t", 0, 10)
        alter(client, "workers", "t", {0: 4})
        assert [beat(client, "workers", member, names=["t"])[0] for member in "ab"] == [0, 0]
        figures = {"members": 2, "current_offset": 4, "lag": 6, "lag_sum": 6}
        shows([node], {f"kafka_consumergroup_{name} consumergroup=workers": n for name, n in figures.items()})


def declare_bytes(amqp, name):
    amqp.method(1, 50, 10, b"\0\0" + bytes([len(name)]) + name + b"\x12" + longstr(b""))  # durable, no-wait


@test
def names_are_shown_when_asked_for_and_whatever_their_bytes():
    queues = {b'se"cr\\et': r"se\"cr\\et", "secret-é€😀".encode(): "secret-é€😀", b"secret\x01}": "secret\ufffd01}"}
    groups = {
        b"secret\n# x": r"secret\n# x",
        b"secret\xff": "secret\ufffdff",
        b"secret\xfe": "secret\ufffdfe",
        "secret\ufffdff".encode(): "secret\ufffdef\ufffdbf\ufffdbdff",
        b"secret\xed\xa0\x80\xc0\x80\xe2": "secret\ufffded\ufffda0\ufffd80\ufffdc0\ufffd80\ufffde2",
    }
    with Node() as node:
        node.start()
        amqp = Amqp(node.ports["amqp"])
        for name in queues:
            declare_bytes(amqp, name)
            amqp.publish(name.decode(), b"one")
        Kafka(node.ports["kafka"]).create_topic("secret", 1)
        for name in groups:
            commit([node], name, "secret", 0, 0)
        shows([node], {"rabbitmq_queue_messages_ready": 3, "kafka_server_replicamanager_leadercount": 1})
        assert not re.search("secr|cr.*et\"", node.http("/metrics"))

        Resp(node.control).call("GOMSG", "config", "set", "http.metrics_objects", "9")
        page = shows([node], {"rabbitmq_queue_messages_ready": 3, "kafka_consumergroup_lag": 0})
        assert {labels["queue"] for _, labels, _ in page if "queue" in labels} == set(queues.values())
        lagging = [labels["consumergroup"] for name, labels, _ in page if name == "kafka_consumergroup_lag"]
        assert sorted(lagging) == sorted(groups.values()), lagging
        assert promtool("check", "metrics", text=node.http("/metrics")) == ""

        Resp(node.control).call("GOMSG", "config", "set", "http.metrics_objects", "2")
        omitted = {f"gomsg_metrics_objects_omitted kind={k}": n for k, n in (("queue", 1), ("group_offset", 3))}
        shows([node], omitted | {"rabbitmq_queue_messages_ready": 3, "rabbitmq_queue_messages_ready vhost=/": 2})


def is_refused(node):
    try:
        node.http("/metrics")
    except urllib.error.HTTPError as error:
        return error.code == 503
    return False


@test
def clients_that_do_not_read_cannot_keep_many_long_pages():
    with Node(NAMED) as node, contextlib.ExitStack() as slow:
        node.start()
        Kafka(node.ports["kafka"]).create_topic("t", 8)
        for i in range(8):  # some 12 MB
            for group in range(5):
                commit([node], b"%d" % group + b"\xff" * 30000, "t", i, 0)
        eventually(lambda: len(node.http("/metrics")) > 8_000_000)
        for _ in range(7):
            client = slow.enter_context(socket.socket())
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect(("127.0.0.1", node.ports["http"]))
            client.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
            client.recv(1)
        assert is_refused(node) and "ok" in node.http("/healthz")
        slow.close()
        eventually(lambda: not is_refused(node))


@test
def probes_do_not_wait_for_scrapes():
    with Node().start() as node, contextlib.ExitStack() as stack:

        def scrape():
            c = stack.enter_context(socket.create_connection(("127.0.0.1", node.ports["http"]), 30))
            c.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
            return c

        with thread_held(node.pid, "metrics"):
            clients = [scrape() for _ in range(25)]
            (refused,), _, _ = select.select(clients, [], [], 30)
            assert b" 503 " in refused.recv(100)
            clients.remove(refused)
            clients.pop().close()
            assert node.http("/healthz") and node.http("/readyz")
        for c in clients:
            with c.makefile("rb") as page:
                assert b"\nredis_up 1\n" in page.read()
        for _ in range(10):  # it ends while they wait
            scrape()
        node.stop()


@test("slow")
def alerts_fire_when_they_should():
    assert promtool("check", "config", str(CONF / "prometheus.yml")) == ""
    assert promtool("test", "rules", str(HERE / "alerts_cases.yml")) == ""
    alerts = re.findall(r"alert: (\w+)", (CONF / "alerts.yml").read_text())
    assert alerts == list(dict.fromkeys(re.findall(r"alertname: (\w+)", (HERE / "alerts_cases.yml").read_text())))


if __name__ == "__main__":
    run_tests()
