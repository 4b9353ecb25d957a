"""Delay and reordering between the nodes, for kernels without netem.

Each node routes its peers' addresses into a TUN device; a thread carries the packets from one device to the next when
their time has come. Clients keep their way over the bridge. Devices and routes go with the descriptors.
"""

import fcntl
import heapq
import os
import select
import socket
import struct
import threading
import time

from netns import sh

TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001


class Lag(threading.Thread):
    """Each packet takes between `least` and `most` seconds, by itself: later ones overtake."""

    def __init__(self, net, indexes: list[int], rng) -> None:
        super().__init__(daemon=True)
        self.rng, self.least, self.most, self.ending = rng, 0.0, 0.0, False
        self.carried = self.overtaken = 0
        self.devices = {socket.inet_aton(net.address(i)): self.device(net, i) for i in indexes}
        self.start()
        for i in indexes:
            for peer in set(indexes) - {i}:
                sh("ip", "-n", net.name(i), "route", "add", net.address(peer), "dev", "lag", "src", net.address(i))

    @staticmethod
    def device(net, i: int) -> int:
        with net.entered(i):
            fd = os.open("/dev/net/tun", os.O_RDWR | os.O_CLOEXEC)
        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", b"lag", IFF_TUN_NO_PI))
        sh("ip", "-n", net.name(i), "link", "set", "lag", "up")
        return fd

    def run(self) -> None:
        under_way, number, newest = [], 0, {}
        while not self.ending:
            wait = max(under_way[0][0] - time.monotonic(), 0) if under_way else 0.1
            for fd in select.select(list(self.devices.values()), [], [], wait)[0]:
                number += 1
                due = time.monotonic() + self.rng.uniform(self.least, self.most)
                heapq.heappush(under_way, (due, number, os.read(fd, 65536)))
            while under_way and under_way[0][0] <= time.monotonic():
                _, sent, packet = heapq.heappop(under_way)
                if packet[0] >> 4 == 4 and packet[16:20] in self.devices:
                    os.write(self.devices[packet[16:20]], packet)
                    way = packet[12:24]  # addresses and ports
                    self.carried += 1
                    self.overtaken += sent < newest.get(way, 0)
                    newest[way] = max(sent, newest.get(way, 0))

    def close(self) -> None:
        self.ending = True
        self.join()
        for fd in self.devices.values():
            os.close(fd)
