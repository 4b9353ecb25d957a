"""Every function that a file offers to others is called by one: else it is static, or gone."""

import re
import site
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import run_tests, test

ROW = re.compile(r"^(\S+)\.o:[0-9a-f ]* (\w) (\S+)$", re.MULTILINE)
# Made by rows of tables, called by the like or not: AMQP's codec has both directions of each method.
FROM_ROWS = re.compile(r"amqp_(get|put|on)_\w+|topo_apply_\w+|__wrap_\w+")  # the last by the linker


def libraries() -> list[Path]:
    """Those of the build in this folder, else of build/."""
    return sorted(Path().glob("lib*.a")) or sorted((TOP / "build").glob("lib*.a"))


def uncalled(table: str) -> dict[str, str]:
    """From nm's table of all libraries: function -> its file, when no other file wants it."""
    offered: dict[str, str] = {}
    wanted: defaultdict[str, set[str]] = defaultdict(set)
    for member, kind, symbol in ROW.findall(table):
        if kind == "U":
            wanted[symbol].add(member)
        elif kind == "T":
            offered[symbol] = member
    return {symbol: member for symbol, member in offered.items() if not wanted[symbol] - {member}}


@test
def every_function_has_a_caller_elsewhere() -> None:
    found = libraries()
    assert len(found) > 15, found
    table = subprocess.check_output(["nm", "-A", *found], text=True)
    others = [TOP / "src" / "main.c", *TOP.glob("src/ctl/**/*.c"), *TOP.glob("tests/**/*.[ch]")]
    words = {word for path in others for word in re.findall(r"\w+", path.read_text(errors="replace"))}
    alone = {s: f for s, f in uncalled(table).items() if s not in words and not FROM_ROWS.fullmatch(s)}
    assert not alone, "only their own files call: %s" % alone


@test
def one_without_a_caller_is_found() -> None:
    table = "libx.a:a.o:0 T called\nlibx.a:a.o:1 T alone\nlibx.a:a.o:2 t own\nlibx.a:b.o: U called\n"
    assert uncalled(table) == {"alone": "libx.a:a"}


if __name__ == "__main__":
    run_tests()
