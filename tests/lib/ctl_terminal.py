"""A pseudo-terminal and sample data for gomsgctl's interactive commands."""

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios

from admin_tools import ctl
from wire import Amqp, Kafka, Resp, batch

FAST = "--interval", "50ms"


def fill(node):
    """A key, a topic with a group that is three behind, and a queue of two messages."""
    Resp(node.ports["resp"]).call("SET", "key", "value")
    k = Kafka(node.ports["kafka"])
    k.create_topic("orders", 1)
    k.produce("orders", 0, batch([b"x"] * 3))
    ctl(node, "groups", "reset", "billing", "earliest", "orders")
    a = Amqp(node.ports["amqp"])
    a.declare("größe\x1b[2J")
    a.confirm_select()
    for _ in range(2):
        a.publish("größe\x1b[2J", b"m")
        a.confirmed()


class Terminal:
    def __init__(self, argv, lines=24, columns=80, **env):
        self.fd, self.other = pty.openpty()
        self.resize(lines, columns)
        self.said = b""
        ends = {"stdin": self.other, "stdout": self.other, "stderr": self.other}
        self.process = subprocess.Popen(["setsid", "-c", *argv], env=dict(os.environ, TERM="xterm", **env), **ends)

    def __enter__(self):
        return self

    def __exit__(self, *unused):
        self.process.kill()
        self.process.wait()
        os.close(self.fd)
        os.close(self.other)

    def resize(self, lines, columns):
        fcntl.ioctl(self.fd, termios.TIOCSWINSZ, struct.pack("HHHH", lines, columns, 0, 0))

    def type(self, keys):
        os.write(self.fd, keys.encode())

    def read(self):
        while select.select([self.fd], [], [], 0)[0]:
            self.said += os.read(self.fd, 65536)
        return self.said.decode(errors="replace")

    def screen(self):
        """The lines that top drew last."""
        lines = re.split(r"\x1b\[\d+;1H", self.read().rpartition("\x1b[1;1H")[2])
        return [re.sub(r"\x1b\[(7?m|K)", "", line) for line in lines]

    def shows(self, text):
        return any(text in line for line in self.screen())
