"""For tests of Redis replies that wait for a commit: a primary whose replicas can be stopped."""

import contextlib
import select

from amqp_cluster import formed
from node import UNREACHABLE, eventually
from resp_commands import client

# The primary keeps its lease and its ISR while the replicas are stopped, so nothing commits and nothing fails.
LONG_TIMERS = {"cluster_lease": "30s", "cluster_failure_timeout": "60s", "cluster_replica_lag_max": "60s"}


def primary_cluster(ack, **config):
    return formed(resp_mode="primary", kv_ack=ack, cluster_total_partitions=1, **config)


def primary_of(cluster):
    def find():
        return next((n for n in cluster.living() if client(n).call("ROLE")[0] == b"master"), None)

    return eventually(find, retry=UNREACHABLE)


@contextlib.contextmanager
def replicas_stopped(cluster, primary):
    replicas = [n for n in cluster.living() if n is not primary]
    for node in replicas:
        node.pause()
    try:
        yield
    finally:
        for node in replicas:
            node.resume()


def send(node, *commands):
    """Sends a pipeline on a new connection, and returns that. Of a transaction, only EXEC's reply is left to read."""
    connection = client(node)
    if commands[0] == "MULTI":
        connection.pipeline([command.split() for command in commands[:-1]])
        commands = commands[-1:]
    connection.send(b"".join(connection.encode(*command.split()) for command in commands))
    return connection


def answered(connections):
    """Those that have received a reply or were closed."""
    readable = select.select([c.sock for c in connections], [], [], 0.3)[0]
    return [c for c in connections if c.sock in readable]


def is_closed_without_reply(connection):
    try:
        return connection.sock.recv(1) == b""
    except ConnectionResetError:
        return True


def log_end(node):
    return node.ctl("replica", "list", "--local")[0]["log_end"]


def send_write(node, *commands):
    """Like send, but returns only when the node has appended the write."""
    before = log_end(node)
    connection = send(node, *commands)
    eventually(lambda: log_end(node) > before)
    return connection
