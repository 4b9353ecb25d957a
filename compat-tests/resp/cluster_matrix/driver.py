"""The Python side of the protocol that `run` describes."""

import asyncio
import inspect
import os
import sys
from collections.abc import Callable

addresses = [(host, int(port)) for host, _, port in (a.rpartition(":") for a in sys.argv[1].split(","))]
policy = sys.argv[2]


def say(word: str, text: str = "") -> None:
    os.write(1, ("%s %s\n" % (word, " ".join(text.split()))).encode())


def words(value: object) -> str:
    if isinstance(value, list | set):
        return " ".join(map(words, value))
    return value.decode() if isinstance(value, bytes) else "" if value is None else str(value)


def received(message: object) -> None:
    say("message", words(message))


async def serve(**operations: Callable[..., object]) -> None:
    say("ok")
    while line := await asyncio.to_thread(sys.stdin.readline):
        name, *args = line.split()
        try:
            result = operations[name](*args)
            say("ok", words(await result if inspect.isawaitable(result) else result))
        except Exception as error:
            say("error", "%s: %s" % (type(error).__name__, error))
    os._exit(0)
