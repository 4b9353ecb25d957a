"""Tests share code through tests/lib, their imports resolve, and tests/run finds all of them."""

import ast
import re
import site
import symtable
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import TOP, run_tests, test

TESTS = TOP / "tests"
INTEGRATION = TESTS / "integration"


def is_python(path):
    if path.suffix or not path.is_file():
        return path.suffix == ".py"
    with path.open("rb") as file:
        return re.match(rb"#!.*python", file.readline(100))


def imports_of(path):
    """(file, module, imported names) for each import."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.ImportFrom):
            yield path, node.module, {alias.name for alias in node.names}
        elif isinstance(node, ast.Import):
            yield from ((path, alias.name, set()) for alias in node.names)


SOURCES = filter(is_python, [*TESTS.rglob("*"), *(TOP / "compat-tests").rglob("*")])
IMPORTS = [found for path in SOURCES for found in imports_of(path)]


@test
def nothing_imports_a_test():
    """The tests of the first release, directly in tests/integration, may import each other."""
    assert len(IMPORTS) > 1000, len(IMPORTS)
    wrong = [(path, module) for path, module, _ in IMPORTS if module.endswith("_test") and path.parent != INTEGRATION]
    assert not wrong, wrong


@test
def every_library_is_used_and_has_the_imported_names():
    """This also covers the benchmarks and tools that `make check` does not run."""
    for library in TESTS.glob("lib/*.py"):
        defined = set(symtable.symtable(library.read_text(), library.name, "exec").get_identifiers())
        users = [(path, names) for path, module, names in IMPORTS if module == library.stem]
        assert users, f"nothing imports {library}"
        for path, names in users:
            assert names <= defined, f"{path}: {library.name} lacks {names - defined}"


@test
def only_programs_register_tests():
    """tests/run would not find a test in another file. A script that is run by hand calls run_and_exit."""
    users = {path for path, module, names in IMPORTS if module == "runner" and names & {"test", "run_tests"}}
    assert len(users) > 100, len(users)
    assert not [path for path in users if not path.name.endswith("_test.py")]


run_tests()
