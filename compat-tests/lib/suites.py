"""What the programs that run a client's own tests share: amqp/suite and kafka/suite."""

import fnmatch
import os
import re
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

LIMIT_S = 1800


@dataclass
class Outcome:
    """Names of tests, and with each failure what it said."""

    passed: list[str] = field(default_factory=list)
    failed: dict[str, str] = field(default_factory=dict)
    skipped: int = 0


def call(root: Path, *argv: str | Path) -> subprocess.CompletedProcess[str]:
    """Its two outputs as one."""
    pipe, both, null = subprocess.PIPE, subprocess.STDOUT, subprocess.DEVNULL
    return subprocess.run(
        argv, cwd=root, stdin=null, stdout=pipe, stderr=both, errors="replace", timeout=LIMIT_S, check=False
    )


def must(root: Path, *argv: str | Path) -> None:
    """A step of preparing."""
    done = call(root, *argv)
    if done.returncode != 0:
        sys.exit(f"suite: {argv[0]} failed:\n{done.stdout[-3000:]}")


def known_failures(folder: Path, name: str) -> list[str]:
    """The names under "## NAME" in the folder's KNOWN.md, in lines "* `test`: reason"; `*` is any text."""
    section = (folder / "KNOWN.md").read_text().partition(f"\n## {name}\n")[2].partition("\n## ")[0]
    return re.findall(r"^\* `(.+?)`:", section, re.MULTILINE)


def unexplained(outcome: Outcome, known: list[str]) -> dict[str, str]:
    """The failures that KNOWN.md does not name."""
    return {t: said for t, said in outcome.failed.items() if not any(fnmatch.fnmatch(t, k) for k in known)}


def require(root: Path, *paths: str) -> None:
    """Exits unless the checkout has these results of its build."""
    for path in paths:
        if not (root / path).exists():
            sys.exit(f"suite: {root} is not built: it has no {path}")


def report(outcome: Outcome, known: list[str]) -> int:
    """Prints what failed; returns the exit code."""
    failed = unexplained(outcome, known)
    for test, said in failed.items():
        print(f"not ok {test}\n" + "".join(f"    {line[:300]}\n" for line in said.splitlines()[:12]), end="")
    for test in sorted(set(outcome.passed) & set(known) - set(outcome.failed)):
        print(f"passes now: {test}")
    print(f"{len(outcome.failed) - len(failed)} failed as KNOWN.md says")
    print(f"{len(outcome.passed)} passed, {len(failed)} failed, {outcome.skipped} skipped")
    return 1 if failed else 0


def again_without_network(*more: str) -> int:
    """Runs this program again, with more arguments, in a network namespace of its own; returns its exit code."""
    unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() != 0 else [])]
    return subprocess.run([*unshare, sys.executable, *sys.argv, *more], check=False).returncode
