"""The handshake of the cluster bus, for tests that act as a node or as a stranger."""

import hashlib
import ssl
import struct

from wire import Stream, crc32c

HELLO, PROOF, REFUSED, TUNNEL = 0xFFF0, 0xFFF1, 0xFFF2, 0xFFF3


def connect(port: int, secret: str | None) -> Stream:
    """Without a secret, the connection is not encrypted."""
    if secret is None:
        return Stream(port)
    key = hashlib.pbkdf2_hmac("sha256", secret.encode(), b"gomsg-node-", 16384)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_psk_client_callback(lambda _: ("gomsg-node-" + hashlib.sha256(key).hexdigest()[:16], key))
    return Stream(port, tls=context)


def strangers_hello(level_max: int = 99) -> bytes:
    return struct.pack(">HB16s16sQIQIIII32sB", 1, 0, b"", b"stranger", 1, 77, 1, 8, 1, level_max, 500, b"", 0)


def exchange(bus: Stream, kind: int, payload: bytes) -> tuple[int, bytes]:
    body = struct.pack(">HHQ", kind, 0, 0) + payload
    bus.send(struct.pack(">II", len(body) + 4, crc32c(body)) + body)
    size, _, kind, _, _ = struct.unpack(">IIHHQ", bus.read(20))
    return kind, bus.read(size - 16)
