"""Delay and reordering between the nodes, for kernels without netem.

Each node routes its peers' addresses into a TUN device; a process of its own, which the load's threads do not hold
up, carries the packets from one device to the next when their time has come. Clients keep their way over the bridge.
Devices and routes go with the process.
"""

import contextlib
import fcntl
import heapq
import json
import os
import random
import select
import socket
import struct
import subprocess
import sys
import time

from netns import sh

TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001


class Lag(contextlib.AbstractContextManager):
    """The test's side."""

    def __init__(self, net, indexes: list[int], regions=()) -> None:
        """Packets within one of the `regions`, which are groups of indexes, are not delayed."""
        devices = {net.address(i): self.device(net, i) for i in indexes}
        argv, pipes = [sys.executable, "-B", __file__, json.dumps(devices)], subprocess.PIPE
        self.process = subprocess.Popen(argv, stdin=pipes, stdout=pipes, bufsize=0, pass_fds=list(devices.values()))
        for fd in devices.values():
            os.close(fd)
        self.delay(0, 0)  # it runs
        for i in indexes:
            for peer in set(indexes).difference({i}, *(r for r in regions if i in r)):
                sh("ip", "-n", net.name(i), "route", "add", net.address(peer), "dev", "lag", "src", net.address(i))

    @staticmethod
    def device(net, i: int) -> int:
        with net.entered(i):
            fd = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", b"lag", IFF_TUN_NO_PI))
        sh("ip", "-n", net.name(i), "link", "set", "lag", "up")
        return fd

    def delay(self, least: float, most: float) -> int:
        """From now on each packet takes between so many seconds, by itself. Returns how many were overtaken so far."""
        self.process.stdin.write(b"%f %f\n" % (least, most))
        return int(self.process.stdout.readline())

    def __exit__(self, *_) -> None:
        self.process.communicate()


def waiting(fd: int):
    with contextlib.suppress(BlockingIOError):
        while True:
            yield os.read(fd, 65536)


def carry(devices: dict[bytes, int]) -> None:
    """Until the input ends."""
    under_way, newest, span, number, overtaken = [], {}, (0.0, 0.0), 0, 0
    while True:
        wait = max(under_way[0][0] - time.monotonic(), 0) if under_way else None
        for fd in select.select([0, *devices.values()], [], [], wait)[0]:
            if fd == 0:
                span = tuple(map(float, os.read(0, 100).split()))
                if not span:
                    return
                print(overtaken, flush=True)
                continue
            for packet in waiting(fd):
                number += 1
                heapq.heappush(under_way, (time.monotonic() + random.uniform(*span), number, packet))
        while under_way and under_way[0][0] <= time.monotonic():
            _, sent, packet = heapq.heappop(under_way)
            if packet[0] >> 4 == 4 and packet[16:20] in devices:
                os.write(devices[packet[16:20]], packet)
                way = packet[12:24]  # addresses and ports
                overtaken += sent < newest.get(way, 0)
                newest[way] = max(sent, newest.get(way, 0))


if __name__ == "__main__":
    carry({socket.inet_aton(address): fd for address, fd in json.loads(sys.argv[1]).items()})
