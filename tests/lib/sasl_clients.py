"""Clients that log in by SASL, on raw sockets, and an issuer of tokens."""

import base64
import hashlib
import hmac
import json
import os
import struct
import subprocess
import time
from collections.abc import Callable
from typing import Any

from wire import Amqp, Kafka, Stream, longstr, shortstr

HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
PASSWORD_MECHANISMS = ("PLAIN", *HASHES)
TELL_FAILURES = shortstr("capabilities") + b"F" + longstr(shortstr("authentication_failure_close") + b"t\1")


class RefusedError(Exception):
    """str() is what the server said."""


def scram(mechanism: str, user: str, password: str, step: Callable[[bytes], bytes]) -> None:
    """The client's side of RFC 5802; `step` sends a message and returns the answer."""
    name = HASHES[mechanism]
    bare = b"n=%s,r=%s" % (user.encode(), os.urandom(8).hex().encode())
    challenge = step(b"n,," + bare)
    nonce, salt, iterations = (part[2:] for part in challenge.split(b","))
    salted = hashlib.pbkdf2_hmac(name, password.encode(), base64.b64decode(salt), int(iterations))
    key = hmac.digest(salted, b"Client Key", name)
    said = b"%s,%s,c=biws,r=%s" % (bare, challenge, nonce)
    signature = hmac.digest(hashlib.new(name, key).digest(), said, name)
    proof = bytes(a ^ b for a, b in zip(key, signature, strict=True))
    outcome = step(b"c=biws,r=%s,p=%s" % (nonce, base64.b64encode(proof)))
    assert outcome == b"v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", name), said, name))


def converse(mechanism: str, user: str, secret: str, step: Callable[[bytes], bytes]) -> None:
    if mechanism in HASHES:
        scram(mechanism, user, secret, step)
    elif mechanism == "OAUTHBEARER":
        step(b"n,,\1auth=Bearer %s\1\1" % secret.encode())
    else:
        step(b"\0%s\0%s" % (user.encode(), secret.encode()))


def compact(data: bytes) -> bytes:
    return bytes([len(data) + 1]) + data


class SaslKafka(Kafka):  # type: ignore[misc]
    lifetime_ms = 0

    def handshake(self, mechanism: str, version: int = 1) -> int:
        self.request(17, version, self.string(mechanism))
        return int(struct.unpack(">h", self.response()[:2])[0])

    def step(self, message: bytes) -> bytes:
        self.request(36, 1, longstr(message))
        data: bytes = self.response()
        code, length = struct.unpack(">hh", data[:4])
        if code != 0:
            raise RefusedError(f"{code} {data[4 : 4 + length].decode()}")
        (self.lifetime_ms,) = struct.unpack(">q", data[-8:])
        return data[8:-8]

    def bare_step(self, message: bytes) -> bytes:
        self.send(longstr(message))
        return bytes(self.read(struct.unpack(">i", self.read(4))[0]))

    def login(self, user: str, secret: str, mechanism: str = "PLAIN", version: int = 1) -> "SaslKafka":
        assert self.handshake(mechanism, version) == 0
        converse(mechanism, user, secret, self.step if version else self.bare_step)
        return self

    def is_served(self) -> bool:
        """Whether Metadata is answered."""
        try:
            self.request(3, 1, struct.pack(">i", 0))
            self.response()
        except (EOFError, ConnectionError):
            return False
        return True

    def alter(self, user: str, mechanism: int, password: str | None, iterations: int = 4096) -> int:
        """AlterUserScramCredentials; no password: deletes. The error code."""
        entry = compact(user.encode()) + bytes([mechanism])
        if password is None:
            body = b"\2" + entry + b"\0\1\0"
        else:
            salt = os.urandom(9)
            salted = hashlib.pbkdf2_hmac("sha256" if mechanism == 1 else "sha512", password.encode(), salt, iterations)
            body = b"\1\2" + entry + struct.pack(">i", iterations) + compact(salt) + compact(salted) + b"\0\0"
        self.request(51, 0, b"\0" + body)
        return int(struct.unpack_from(">h", self.response(), 7 + len(user))[0])

    def describe(self, user: str) -> int | list[tuple[int, int]]:
        """DescribeUserScramCredentials: the error code, or (mechanism, iterations) of each."""
        self.request(50, 0, b"\0\2" + compact(user.encode()) + b"\0\0")
        data, at = self.response(), 10 + len(user)
        code = int(struct.unpack_from(">h", data, 5)[0] or struct.unpack_from(">h", data, at)[0])
        return code or [struct.unpack_from(">bi", data, at + 4 + 6 * i) for i in range(data[at + 3] - 1)]


class SaslAmqp(Amqp):  # type: ignore[misc]
    def __init__(self, port: int, user: str, secret: str, mechanism: str = "PLAIN", **kwargs: Any) -> None:
        Stream.__init__(self, port, **kwargs)
        self.send(b"AMQP\0\0\x09\x01")
        self.start = self.expect(10, 10)
        self.mechanism: str | None = mechanism
        converse(mechanism, user, secret, self.respond)
        if mechanism in HASHES:
            self.respond(b"")
        self.method(0, 10, 31, struct.pack(">HIH", 1, 8192, 0))
        self.method(0, 10, 40, shortstr("/") + b"\0\0")
        self.expect(10, 41)
        self.open_channel(1)

    def respond(self, message: bytes) -> bytes:
        if self.mechanism is None:
            self.method(0, 10, 21, longstr(message))
        else:
            start_ok = longstr(TELL_FAILURES) + shortstr(self.mechanism) + longstr(message) + shortstr("en_US")
            self.method(0, 10, 11, start_ok)
        self.mechanism = None
        return bytes(self.step()[2][4:])

    def update_secret(self, secret: str) -> None:
        self.method(0, 10, 70, longstr(secret) + shortstr("renewed"))
        self.expect(10, 71)


class Issuer:
    """An Ed25519 key in a folder; `public` is the file for security.token_keys."""

    def __init__(self, folder: str, name: str = "issuer") -> None:
        self.key, self.public = f"{folder}/{name}.key", f"{folder}/{name}.pem"
        subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", self.key], check=True)
        subprocess.run(["openssl", "pkey", "-in", self.key, "-pubout", "-out", self.public], check=True)

    def token(self, user: str, seconds: float = 600, audience: str = "gomsg") -> str:
        def encoded(data: bytes) -> str:
            return base64.urlsafe_b64encode(data).rstrip(b"=").decode()

        claims = {"sub": user, "aud": audience, "exp": time.time() + seconds}
        text = encoded(b'{"alg":"EdDSA"}') + "." + encoded(json.dumps(claims).encode())
        with open(self.key + ".text", "w") as f:
            f.write(text)
        sign = ["openssl", "pkeyutl", "-sign", "-rawin", "-inkey", self.key, "-in", self.key + ".text"]
        return text + "." + encoded(subprocess.check_output(sign))
