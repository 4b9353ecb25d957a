"""delay_relay.py PORT TARGET_PORT MILLISECONDS: a TCP relay on loopback that delays both directions."""

import asyncio
import contextlib
import sys

CHUNK_BYTES = 1 << 20


async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        while data := await source.read(CHUNK_BYTES):
            loop.call_later(delay, sink.write, data)
    loop.call_later(delay, sink.close)


async def main(port: int, target_port: int, delay_ms: int) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        target_reader, target_writer = await asyncio.open_connection("127.0.0.1", target_port, limit=CHUNK_BYTES)
        delay = delay_ms / 1000
        await asyncio.gather(forward(reader, target_writer, delay), forward(target_reader, writer, delay))

    await (await asyncio.start_server(serve, "127.0.0.1", port)).serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*map(int, sys.argv[1:])))
