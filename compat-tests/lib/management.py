"""A client of RabbitMQ's management API, for the compatibility and the integration tests."""

import base64
import http.client
import json
import ssl
from typing import Any


class Api:
    """One connection that is kept; `headers` are those of the last answer."""

    def __init__(
        self,
        port: int,
        user: str | None,
        password: str = "",
        host: str = "127.0.0.1",
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self.connection = (
            http.client.HTTPConnection(host, port, timeout=60)
            if tls is None
            else http.client.HTTPSConnection(host, port, timeout=60, context=tls)
        )
        self.login = {}
        if user is not None:
            self.login["Authorization"] = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        self.headers: Any = None

    def ask(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, Any]:
        """The status and the answer. A body of bytes is sent as it is; X_Reason stands for X-Reason."""
        text = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        sent = {"Content-Type": "application/json", **self.login, **named}
        try:
            self.connection.request(method, "/api" + path, text, sent)
            answer = self.connection.getresponse()
        except (http.client.RemoteDisconnected, BrokenPipeError):  # it was idle for too long
            self.connection.close()
            self.connection.request(method, "/api" + path, text, sent)
            answer = self.connection.getresponse()
        data = answer.read()
        self.headers = answer.headers
        return answer.status, json.loads(data) if data else None

    def __call__(self, method: str, path: str, body: Any = None, status: int = 0, **headers: str) -> Any:
        """The answer, which has this status; without one, any success."""
        got, answer = self.ask(method, path, body, **headers)
        assert got == status if status else got < 300, (method, path, got, answer)
        return answer

    def get(self, path: str, status: int = 200) -> Any:
        return self("GET", path, None, status)

    def publish(self, vhost: str, exchange: str, key: str, payload: str, **properties: Any) -> bool:
        body = {"routing_key": key, "properties": properties, "payload": payload, "payload_encoding": "string"}
        return bool(self("POST", f"/exchanges/{vhost}/{exchange}/publish", body)["routed"])

    def take(self, vhost: str, queue: str, ackmode: str = "ack_requeue_false", **more: Any) -> Any:
        body = {"count": 10, "ackmode": ackmode, "encoding": "auto", **more}
        return self("POST", f"/queues/{vhost}/{queue}/get", body)
