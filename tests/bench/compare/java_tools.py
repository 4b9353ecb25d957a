"""Runs load tools in one JVM, so that the client is warm too."""

import contextlib
import select
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from bench_servers import kill_group

SILENCE_TIMEOUT_S = 300
Tools = Callable[[str], Iterator[str]]


@contextlib.contextmanager
def java_tools(class_path: str, source: str) -> Iterator[Tools]:
    """Yields a function that sends a command line to the Java program and iterates over its output lines."""
    heap = ["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC"]
    options = ["-Duser.language=en", "--enable-native-access=ALL-UNNAMED"]  # loading lz4 would print a warning
    process = subprocess.Popen(
        ["java", *heap, *options, "-cp", class_path, str(Path(__file__).with_name(source))],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        bufsize=0,
        process_group=0,
    )

    def run(command: str) -> Iterator[str]:
        assert process.stdin and process.stdout
        process.stdin.write(command.encode() + b"\n")
        output = ""
        while select.select([process.stdout], [], [], SILENCE_TIMEOUT_S)[0] and (line := process.stdout.readline()):
            if line == b"DONE\n":
                return
            output += line.decode(errors="replace")
            yield line.decode(errors="replace")
        raise RuntimeError(f"{command}: {output[-3000:]}")

    try:
        yield run
    finally:
        kill_group(process)
