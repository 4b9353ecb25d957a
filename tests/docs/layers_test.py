"""The files of protocols/amqp call only those before them in the order that session.h gives."""

import os
import re
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
sys.path.insert(0, os.path.join(TOP, "tests", "integration"))
from node import run_tests  # noqa: E402

HEADER = TOP / "protocols" / "amqp" / "session.h"
ROW = re.compile(r"^ \*     [a-z]+   +([a-z_ ]+?)(?: \*/)?$", re.MULTILINE)


def archive() -> Path:
    """The library of the build in this folder, else of build/."""
    here = Path("libamqp.a")
    return here if here.exists() else TOP / "build" / "libamqp.a"


def calls(library: Path) -> list[tuple[str, str, str]]:
    """(file, symbol, the other file of the library that defines it)"""
    defined: dict[str, str] = {}
    wanted: list[tuple[str, str]] = []
    for line in subprocess.check_output(["nm", "-A", library], text=True).splitlines():
        name, kind, symbol = line.rsplit(maxsplit=2)
        member = name.split(".o:")[0].rsplit("-", 1)[1]
        if kind == "U":
            wanted.append((member, symbol))
        elif kind.isupper():
            defined[symbol] = member
    return [(user, symbol, defined[symbol]) for user, symbol in wanted if symbol in defined]


def each_file_calls_those_before_it() -> None:
    order = " ".join(ROW.findall(HEADER.read_text())).split()
    files = {path.stem for path in HEADER.parent.rglob("*.c")}
    assert sorted(order) == sorted(files), sorted(files ^ set(order))
    for user, symbol, other in calls(archive()):
        assert order.index(other) < order.index(user), f"{user}.c calls {symbol} of {other}.c"


if __name__ == "__main__":
    run_tests([each_file_calls_those_before_it])
