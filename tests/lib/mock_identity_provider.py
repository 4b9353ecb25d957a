"""An OpenID Connect provider on loopback that publishes Ed25519 keys and signs tokens."""

import base64
import contextlib
import http.server
import json
import ssl
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from tls_nodes import Authority, openssl


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Handler(http.server.BaseHTTPRequestHandler):
    server: "Provider"

    def do_GET(self) -> None:
        provider = self.server
        provider.responsive.wait()
        documents = {"/.well-known/openid-configuration": provider.discovery, "/keys": {"keys": provider.keys}}
        status, body = provider.fault or (200, json.dumps(documents[self.path]).encode())
        provider.key_requests += self.path == "/keys"
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *unused: Any) -> None:
        pass


class Provider(http.server.ThreadingHTTPServer):
    def __init__(self, ca: Authority) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(ca.file("node.crt"), ca.file("node.key"))
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.ca, self.url = ca, f"https://127.0.0.1:{self.server_port}"
        self.discovery = {"issuer": self.url, "jwks_uri": self.url + "/keys"}
        self.fault: tuple[int, bytes] | None = None
        self.responsive = threading.Event()
        self.responsive.set()
        self.key_requests = self.generation = 0
        self.rotate()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *unused: object) -> None:
        self.responsive.set()
        self.shutdown()
        self.server_close()

    def options(self) -> list[str]:
        return [
            "--security.token_discovery=true",
            "--security.token_issuer=" + self.url,
            "--security.token_ca=" + self.ca.file("ca.crt"),
        ]

    def rotate(self) -> None:
        """Replaces the signing key and withdraws the previous one."""
        key = self.ca.file("signing.key")
        openssl("genpkey", "-algorithm", "ed25519", "-out", key)
        public = subprocess.check_output(["openssl", "pkey", "-in", key, "-pubout", "-outform", "DER"])
        self.generation += 1
        self.keys = [{"kty": "OKP", "crv": "Ed25519", "kid": str(self.generation), "x": encoded(public[-32:])}]

    def token(self, scopes: str = "", kid: str | None = None, **claims: Any) -> str:
        """Adds the prefix "gomsg." to each scope."""
        header = {"alg": "EdDSA", "kid": kid or str(self.generation)}
        scope = " ".join("gomsg." + word for word in scopes.split())
        claims = {"iss": self.url, "sub": "ada", "aud": "gomsg", "exp": time.time() + 900, "scope": scope, **claims}
        text = ".".join(encoded(json.dumps(part).encode()) for part in (header, claims))
        Path(self.ca.file("text")).write_text(text)
        sign = ["pkeyutl", "-sign", "-rawin", "-inkey", self.ca.file("signing.key"), "-in", self.ca.file("text")]
        return text + "." + encoded(subprocess.check_output(["openssl", *sign]))
