"""What the tests of gomsgctl import and export share: the running verb, and a relay that can be cut."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import tempfile
import threading
from typing import Any

from node import BUILD, PATIENCE, eventually, sanitizer_report


class Move:
    """gomsgctl with --json, in the background."""

    def __init__(self, node: Any, *words: Any, **env: str) -> None:
        self.errors = tempfile.NamedTemporaryFile("a+")  # noqa: SIM115
        self.process = subprocess.Popen(
            [os.path.join(BUILD, "gomsgctl"), "-d", node.data, "--json", *map(str, words)],
            stdout=subprocess.PIPE,
            stderr=self.errors,
            cwd=node.root,
            env=dict(os.environ, **env),
        )

    def __enter__(self) -> "Move":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def said(self) -> str:
        with open(self.errors.name) as f:
            return f.read()

    def wait_for(self, text: str, times: int = 1) -> None:
        eventually(lambda: self.said().count(text) >= times or self.process.poll() is not None, 60)
        assert self.said().count(text) >= times, self.said()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def end(self, code: int = 0) -> Any:
        out = self.process.communicate(timeout=120 * PATIENCE)[0]
        assert self.process.returncode == code and not sanitizer_report(self.said()), (out, self.said())
        return json.loads(out) if out else None

    def cut_over(self, code: int = 0) -> Any:
        self.process.send_signal(signal.SIGINT)
        return self.end(code)


class Relay:
    """Stands before a port. A connection goes deaf where it meets the trap's bytes, until it is cut."""

    def __init__(self, port: int, host: str = "127.0.0.1") -> None:
        self.to = host, port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.sockets: list[socket.socket] = []
        self.trap: tuple[bytes, bool] | None = None
        self.passes = 0
        self.swap = b"", b""  # what is replaced on the way
        self.sprung = threading.Event()
        self.closed = False  # new connections are hung up on
        threading.Thread(target=self.accept, daemon=True).start()

    def set_trap(self, pattern: bytes, upwards: bool, passes: int = 0) -> None:
        self.sprung.clear()
        self.passes, self.trap = passes, (pattern, upwards)

    def wait(self) -> None:
        assert self.sprung.wait(60 * PATIENCE)

    def cut(self) -> None:
        while self.sockets:
            with contextlib.suppress(OSError):
                self.sockets.pop().shutdown(socket.SHUT_RDWR)

    def accept(self) -> None:
        while True:
            near = self.listener.accept()[0]
            try:
                if self.closed:
                    raise OSError
                far = socket.create_connection(self.to)
            except OSError:
                near.close()
                continue
            self.sockets += [near, far]
            for ends in ((near, far, True), (far, near, False)):
                ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.carry, args=ends, daemon=True).start()

    def carry(self, source: socket.socket, sink: socket.socket, upwards: bool) -> None:
        deaf = False
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                trap = self.trap
                if trap is not None and trap[1] == upwards and trap[0] in data:
                    self.passes -= 1
                    if self.passes < 0:
                        deaf, self.trap = True, None
                        self.sprung.set()
                if not deaf:
                    sink.sendall(data.replace(*self.swap))
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
