"""Tests share code through tests/lib, their imports resolve, and `make check` runs all of them."""

import ast
import re
import site
import symtable
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import TOP, run_tests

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


def nothing_imports_a_test():
    """The tests of the first release, directly in tests/integration, may import each other."""
    assert len(IMPORTS) > 1000, len(IMPORTS)
    wrong = [(path, module) for path, module, _ in IMPORTS if module.endswith("_test") and path.parent != INTEGRATION]
    assert not wrong, wrong


def every_library_is_used_and_has_the_imported_names():
    """This also covers the benchmarks and tools that `make check` does not run."""
    for library in TESTS.glob("lib/*.py"):
        defined = set(symtable.symtable(library.read_text(), library.name, "exec").get_identifiers())
        users = [(path, names) for path, module, names in IMPORTS if module == library.stem]
        assert users, f"nothing imports {library}"
        for path, names in users:
            assert names <= defined, f"{path}: {library.name} lacks {names - defined}"


def make_check_lists_every_integration_test():
    listed = set(re.findall(r"%D%/(\S+_test\.py)", (INTEGRATION / "module.mk").read_text()))
    present = {str(path.relative_to(INTEGRATION)) for path in INTEGRATION.rglob("*_test.py")}
    assert listed == present, listed ^ present


run_tests(
    [nothing_imports_a_test, every_library_is_used_and_has_the_imported_names, make_check_lists_every_integration_test]
)
