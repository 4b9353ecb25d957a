"""The clients that Python has or can start; the argument names one. `run` says the rest."""

import os
import ssl
import subprocess
import sys
import time
from typing import Any

import confluent_kafka
import pika
import redis

PASSWORD, TOKEN = os.environ["PASSWORD"], os.environ["TOKEN"]
CA, CERT, KEY = (os.path.join(os.environ["TLS"], f) for f in ("ca.crt", "ada.crt", "ada.key"))
BIG = os.urandom(900_000)
STEADY_S = 5  # more than two of Kafka's logins


def address(protocol: str) -> tuple[str, int]:
    host, port = os.environ[protocol].split(":")
    return host, int(port)


def tools() -> None:
    def says(*argv: str) -> str:
        return subprocess.run(argv, capture_output=True, text=True, check=True).stdout

    cli = ["redis-cli", "-c", "-p", str(address("RESP")[1]), "--tls", "--cacert", CA]
    ways = {
        "password": ["--user", "ada", "--pass", PASSWORD],
        "token": ["--user", "ada", "--pass", TOKEN],
        "certificate": ["--cert", CERT, "--key", KEY],
    }
    for way, words in ways.items():
        assert all(says(*cli, *words, "INCR", f"cli-{way}{i}") == "1\n" for i in range(8)), way
        print("ok redis-cli", way)
    assert "NOAUTH" in says(*cli, "GET", "k")
    curl = ["curl", "-s", "--cacert", CA, f"https://{os.environ['HTTP']}/metrics"]
    for way, secret in (("password", PASSWORD), ("token", TOKEN)):
        assert "gomsg_tls_handshakes_total" in says(*curl, "-u", "ada:" + secret), way
        print("ok curl", way)
    assert "log in" in says(*curl)


def redis_py() -> None:
    def connect(**way: Any) -> Any:
        return redis.RedisCluster(*address("RESP"), ssl=True, ssl_ca_certs=CA, **way)

    ways: dict[str, dict[str, Any]] = {
        "AUTH": {"username": "ada", "password": PASSWORD},
        "HELLO": {"username": "ada", "password": PASSWORD, "protocol": 3},
        "token": {"username": "ada", "password": TOKEN},
        "certificate": {"ssl_certfile": CERT, "ssl_keyfile": KEY},
    }
    for way, settings in ways.items():
        r = connect(**settings)
        assert all(r.set(f"{way}{i}", BIG) and r.get(f"{way}{i}") == BIG for i in range(8))
        assert r.acl_whoami() in ("ada", b"ada")
        print("ok redis-py", way)
    try:
        connect(username="ada", password="wrong")
    except (redis.AuthenticationError, redis.exceptions.RedisClusterException) as e:
        assert "invalid username-password" in str(e), e
    else:
        raise AssertionError("a wrong password was taken")


def send_and_read(topic: str, way: dict[str, Any]) -> None:
    errors: list[object] = []
    common = {
        "bootstrap.servers": os.environ["KAFKA"],
        "security.protocol": "sasl_ssl",
        "ssl.ca.location": CA,
        "error_cb": errors.append,
        **way,
    }
    producer = confluent_kafka.Producer({**common, "enable.idempotence": True})
    consumer = confluent_kafka.Consumer({**common, "group.id": topic, "auto.offset.reset": "earliest"})
    producer.produce(topic, BIG)
    assert producer.flush(30) == 0, errors
    consumer.subscribe([topic])
    sent, read, begin = 1, 0, time.monotonic()
    while read < sent or time.monotonic() < begin + STEADY_S:
        assert time.monotonic() < begin + 60, (sent, read, errors)
        if time.monotonic() < begin + STEADY_S:
            producer.produce(topic, b"small")
            sent += 1
        producer.poll(0.02)
        for m in consumer.consume(100, 0):
            assert m.error() is None and m.value() in (BIG, b"small"), m.error()
            read += 1
    consumer.close()
    assert read == sent and errors == [], (sent, read, errors)


def confluent() -> None:
    login = {"sasl.username": "ada", "sasl.password": PASSWORD}
    ways: dict[str, dict[str, Any]] = {
        m: {"sasl.mechanism": m, **login} for m in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
    }
    ways["OAUTHBEARER"] = {
        "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": lambda _: (TOKEN, time.time() + 3000, "ada", {"unknown": "extension"}),
    }
    ways["certificate"] = {
        "security.protocol": "ssl",
        "ssl.certificate.location": CERT,
        "ssl.key.location": KEY,
    }
    for way, settings in ways.items():
        send_and_read("confluent-" + way, settings)
        print("ok confluent-kafka", way)


def with_pika() -> None:
    ways = {
        "PLAIN": pika.PlainCredentials("ada", PASSWORD),
        "token": pika.PlainCredentials("", TOKEN),
        "EXTERNAL": pika.credentials.ExternalCredentials(),
    }
    for way, credentials in ways.items():
        context = ssl.create_default_context(cafile=CA)
        if way == "EXTERNAL":
            context.load_cert_chain(CERT, KEY)
        host, port = address("AMQP")
        tls = pika.SSLOptions(context, host)
        at = pika.ConnectionParameters(host, port, credentials=credentials, ssl_options=tls)
        with pika.BlockingConnection(at) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for queue in (f"pika-{way}{i}" for i in range(4)):  # some are another node's
                channel.queue_declare(queue, durable=True)
                channel.basic_publish("", queue, BIG, pika.BasicProperties(user_id="ada"))
                assert channel.basic_get(queue, auto_ack=True)[2] == BIG
                if way == "token":
                    connection.update_secret(TOKEN, "renewed")
        print("ok pika", way)


{"tools": tools, "redis-py": redis_py, "confluent": confluent, "pika": with_pika}[sys.argv[1]]()
