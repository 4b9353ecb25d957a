"""Finds the test programs and their tests, and turns a selection of them into jobs."""

import ast
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from harness_settings import TOP

TIERS = ("check", "slow", "long")
OWN_RUNNER = "tests/deploy/"  # tests/deploy/run finds and runs these


class DiscoveryError(Exception):
    """A program cannot list its tests, or a selection matches nothing."""


@dataclass(frozen=True)
class Job:
    """One run of one program."""

    program: str
    label: str  # the tier, and the tags that separate it from the program's other jobs
    command: tuple[str, ...]
    tests: tuple[str, ...] = ()  # empty for a compiled program
    faults: bool = False
    downloads: bool = False
    slow_units: tuple[str, ...] = ()  # of a unit test program, as SUITE/TEST

    @property
    def compiled(self) -> bool:
        return not self.tests


def python_programs(top: Path = TOP) -> list[str]:
    found = (str(path.relative_to(top)) for path in (top / "tests").rglob("*_test.py"))
    return sorted(program for program in found if not program.startswith(OWN_RUNNER))


def compiled_programs(build: Path) -> list[str]:
    """Automake's TESTS: unit tests, fuzz replays, and scripts that run compiled programs."""
    command = ["make", "-C", str(build), "-s", "--no-print-directory", "list-tests"]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.split()


def is_test_decorator(node: ast.expr) -> bool:
    name = node.func if isinstance(node, ast.Call) else node
    return isinstance(name, ast.Name) and name.id == "test"


def listed_by_program(path: Path) -> dict[str, list[str]]:
    done = subprocess.run([sys.executable, path, "--list"], capture_output=True, text=True, timeout=300)
    try:
        return dict(json.loads(done.stdout))
    except ValueError:
        raise DiscoveryError(f"{path} does not list its tests:\n{done.stdout}{done.stderr}") from None


def tests_of(path: Path) -> dict[str, list[str]]:
    """Maps names to tags. Reading the source is much faster than starting the program, which `cases` requires."""
    module = ast.parse(path.read_text(), path)
    functions = [node for node in module.body if isinstance(node, ast.FunctionDef)]
    tests = [(f.name, decorator) for f in functions for decorator in f.decorator_list if is_test_decorator(decorator)]
    used = {node.id for node in ast.walk(module) if isinstance(node, ast.Name)} | dict(tests).keys()
    names = [f.name for f in functions]
    if unused := sorted({name for name in names if name not in used or names.count(name) > 1}):
        raise DiscoveryError(f"{path}: no tier runs {', '.join(unused)}: @test is missing, or the name is used twice")
    if not tests:
        raise DiscoveryError(f"{path} has no tests")
    if any(getattr(decorator, "keywords", None) for _, decorator in tests):
        return listed_by_program(path)
    return {name: [ast.literal_eval(tag) for tag in getattr(decorator, "args", ())] for name, decorator in tests}


def tiers_of(tags: Sequence[str]) -> set[str]:
    own = next((tier for tier in TIERS if tier in tags), "check")
    return {own, "long"} if "long-form" in tags else {own}


def python_jobs(program: str, path: Path, tests: dict[str, list[str]], tier: str) -> Iterator[Job]:
    """Tests with faults are a job of their own, because fewer of them may run at once."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for name, tags in tests.items():
        if tier in tiers_of(tags):
            groups.setdefault(tuple(tag for tag in ("faults", "downloads") if tag in tags), []).append(name)
    for kind, names in groups.items():
        command = (sys.executable, str(path), *["--long"] * (tier == "long"), *names)
        yield Job(program, ".".join([tier, *kind]), command, tuple(names), "faults" in kind, "downloads" in kind)


def slow_unit_tests(layer: str) -> tuple[str, ...]:
    """The Criterion tests that follow the comment `tier: slow`."""
    sources = sorted((TOP / "tests" / "unit" / layer).rglob("*.c"))
    marked = re.compile(r"^/\* tier: slow \*/\nTest\((\w+),\s+(\w+)", re.MULTILINE)
    return tuple("/".join(names) for source in sources for names in marked.findall(source.read_text()))


def compiled_jobs(program: str, build: Path, tier: str) -> Iterator[Job]:
    """A script may have the comments `# tiers: check slow` and `# tags: downloads`. It gets --slow or --long."""
    script = TOP / program
    if program.startswith("unit-") and (slow := slow_unit_tests(program.removeprefix("unit-"))):
        if tier != "long":
            pattern = ("@" if tier == "slow" else "!") + "(" + "|".join(slow) + ")"
            yield Job(program, tier, (str(build / program), "--filter", pattern), slow_units=slow)
        return
    header = dict(re.findall(r"^# (tiers|tags): (.*)", script.read_text(), re.MULTILINE)) if script.exists() else {}
    tiers, tags = header.get("tiers", "check").split(), header.get("tags", "").split()
    if not set(tiers) <= set(TIERS):
        raise DiscoveryError(f"{program} names an unknown tier")
    if tier in tiers:
        command = (str(script if script.exists() else build / program), *[f"--{tier}"] * (tier != "check"))
        yield Job(program, tier, command, downloads="downloads" in tags)


def select(build: Path, tiers: Sequence[str], words: Sequence[str], compiled: bool, top: Path = TOP) -> list[Job]:
    """`words` are programs, folders and names of tests. Each must match something."""
    programs = python_programs(top) + (compiled_programs(build) if compiled else [])
    paths = {word: os.path.relpath(word, top) if os.path.exists(word) else word for word in words}
    matches = {w: [p for p in programs if p == w or (p + "/").startswith(path + "/")] for w, path in paths.items()}
    names = {word for word in words if not matches[word]}
    if any(matches.values()):
        programs = [p for p in programs if any(p in found for found in matches.values())]
    python = [p for p in programs if p.endswith(".py")]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        listed = dict(zip(python, pool.map(tests_of, [top / p for p in python])))
    if unknown := names - {name for tests in listed.values() for name in tests}:
        raise DiscoveryError("no program or test is called " + ", ".join(sorted(unknown)))
    jobs: list[Job] = []
    for tier in tiers:
        for program in programs:
            if program in listed:
                tests = {name: tags for name, tags in listed[program].items() if not names or name in names}
                jobs += python_jobs(program, top / program, tests, tier)
            elif not names:
                jobs += compiled_jobs(program, build, tier)
    if not jobs:
        raise DiscoveryError("the selected tiers have none of these tests")
    return jobs
