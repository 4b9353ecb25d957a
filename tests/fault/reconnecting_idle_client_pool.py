"""Thousands of idle clients of the three protocols, in a process of their own: each connects, is answered once, and
does so again whenever its connection ends. The process answers each line of its input with their counts."""

import asyncio
import contextlib
import json
import random
import resource
import struct
import subprocess
import sys


class Crowd(contextlib.AbstractContextManager):
    """The test's side."""

    def __init__(self, nodes: list, count: int) -> None:
        places = [(p, n.host, n.ports[p]) for n in nodes for p in GREETINGS]
        argv = [sys.executable, "-B", __file__, json.dumps(places), str(count)]
        self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def counts(self) -> tuple[int, int]:
        """Clients that are connected and answered now, and connections of such that have ended."""
        self.process.stdin.write(b"\n")
        held, ended = self.process.stdout.readline().split()
        return int(held), int(ended)

    def __exit__(self, *_) -> None:
        self.process.kill()
        self.process.communicate()


async def greet_resp(reader, writer) -> bool:
    writer.write(b"PING\r\n")
    return await reader.readline() == b"+PONG\r\n"


async def greet_kafka(reader, writer) -> bool:
    """ApiVersions v0."""
    writer.write(struct.pack(">ihhih", 10, 18, 0, 1, -1))
    return (await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big")))[4:6] == b"\0\0"


async def greet_amqp(reader, writer) -> bool:
    """As far as an open channel."""

    def method(channel: int, klass: int, number: int, args: bytes) -> bytes:
        return struct.pack(">BHIHH", 1, channel, 4 + len(args), klass, number) + args + b"\xce"

    for request, answer in (
        (b"AMQP\0\0\x09\x01", (10, 10)),
        (method(0, 10, 11, b"\0\0\0\0\x05PLAIN\0\0\0\x08\0rig\0rig\x05en_US"), (10, 30)),
        (method(0, 10, 31, struct.pack(">HIH", 1, 4096, 0)) + method(0, 10, 40, b"\x01/\0\0"), (10, 41)),
        (method(1, 20, 10, b"\0"), (20, 11)),
    ):
        writer.write(request)
        size = struct.unpack(">BHI", await reader.readexactly(7))[2]
        if struct.unpack_from(">HH", await reader.readexactly(size + 1)) != answer:
            return False
    return True


GREETINGS = {"resp": greet_resp, "kafka": greet_kafka, "amqp": greet_amqp}
# With all at once, a slow machine would finish none within the login timeout.
HANDSHAKES = asyncio.Semaphore(500)


async def client(protocol: str, host: str, port: int, counts: list[int]) -> None:
    while True:
        with contextlib.suppress(OSError, EOFError), contextlib.ExitStack() as stack:
            async with HANDSHAKES:
                reader, writer = await asyncio.open_connection(host, port)
                stack.callback(writer.close)
                answered = await GREETINGS[protocol](reader, writer)
            if answered:
                counts[0] += 1
                with contextlib.suppress(OSError):
                    await reader.read()
                counts[:] = counts[0] - 1, counts[1] + 1
        await asyncio.sleep(random.uniform(0.5, 1.5))


async def main(places: list, count: int) -> None:
    counts = [0, 0]
    clients = [asyncio.create_task(client(*places[i % len(places)], counts)) for i in range(count)]
    while await asyncio.to_thread(sys.stdin.readline):
        print(*counts, flush=True)
    for c in clients:
        c.cancel()


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    asyncio.run(main(json.loads(sys.argv[1]), int(sys.argv[2])))
