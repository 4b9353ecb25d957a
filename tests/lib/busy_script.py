"""A Redis script that runs until the test releases it."""

from kafka_txn import Producer
from node import eventually
from resp_commands import client

CLIENTS = 20
STARTED = "redis.log(redis.LOG_WARNING, 'script started') "
# Runs until release() connects enough clients.
WAIT = STARTED + (
    f"while tonumber(string.match(redis.call('info', 'clients'), 'connected_clients:(%d+)')) < {CLIENTS} do end "
)


def send(connection, *commands):
    connection.send(b"".join(connection.encode(*command) for command in commands))
    return connection


def start_script(node, *commands):
    before = node.log().count("script started")
    runner = send(client(node), *commands)
    eventually(lambda: node.log().count("script started") > before)
    return runner


def release(node, runner, replies=1):
    others = [client(node) for _ in range(CLIENTS)]
    reply = [runner.reply() for _ in range(replies)][-1]
    for other in others:
        other.close()
    eventually(lambda: int(runner.call("INFO", "clients").split(b"connected_clients:")[1].split()[0]) < CLIENTS / 2)
    return reply


def use_kafka(brokers, name):
    """A transaction with a record of acks=all and a group's offset."""
    producer = Producer(brokers, name)
    assert producer.init() == 0
    assert producer.send("t", 0, name) == 0
    assert producer.send_offset(name, "t", 7) == 0
    assert producer.end(True) == 0
    eventually(lambda: brokers.offset(name, "t") == (0, 7))
