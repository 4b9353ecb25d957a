"""Clients of each protocol that log in with a token."""

import json
import urllib.error
import urllib.request

from access_clients import Client
from sasl_clients import SaslAmqp, SaslKafka
from wire import Resp


class KafkaClient(Client, SaslKafka):
    def present(self, token):
        return self.login("", token, "OAUTHBEARER")


def redis(node, token, port="resp"):
    r = Resp(node.ports[port])
    assert r.call("AUTH", token) == b"OK"
    return r


def amqp(node, token):
    return SaslAmqp(node.ports["amqp"], "any name", token)


def http(node, token, path, method="GET", body=None):
    url = f"http://127.0.0.1:{node.ports['http']}{path}"
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Authorization": "Bearer " + token}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()
