"""Every rule that code and pages cite ("rule 17", "P21", "R1 to R5") has its row in docs/internals/rules.md."""

import re
import site
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import run_tests, test

PAGE = TOP / "docs/internals/rules.md"
FOLDERS = ("src", "protocols", "cluster", "tests")
SOURCES = {".c", ".h", ".def", ".mk", ".py", ".plants", ""}  # "": scripts
NOT_READ = {"corpus", "regressions", "docs"}  # bytes, seeds, and the examples in this file

# "rule 12c", "rules 1 to 3", "Rules 2, 3 and 7"; then "P21", "R1 to R5". Clauses have no row.
IN_WORDS = re.compile(r"\b[Rr]ules?\s+(\d+[a-c]?(?:(?:,| and| or| to)+ \d+[a-c]?)*)\b")
BY_LETTER = re.compile(r"(?<![\w\\-])([CDIPR])(\d{1,2})(?:(?: to |-)\1(\d{1,2}))?\b(?!-)")
NO_RULES = {"I8", "I16", "I32", "I64", "P50", "P99", "C23"}  # types of fields, percentiles, the language
ROW = re.compile(r"^\*\*(?:Rule )?([CDIPR]?\d+), [^*]+\.\*\*", re.MULTILINE)


def cited_in(text):
    """The numbers of the rules that a text cites; those of rules.md's first part have no letter."""
    numbers = set()
    for match in IN_WORDS.finditer(text):
        for first, last in re.findall(r"(\d+)[a-c]?(?: to (\d+))?", match[1]):
            numbers.update(str(n) for n in range(int(first), int(last or first) + 1))
    for letter, first, last in BY_LETTER.findall(text):
        if letter + first not in NO_RULES:
            numbers.update(letter + str(n) for n in range(int(first), int(last or first) + 1))
    return numbers


def sources(top):
    for folder in FOLDERS:
        for path in sorted((top / folder).rglob("*")):
            inside = path.relative_to(top).parts
            if path.suffix in SOURCES and path.is_file() and NOT_READ.isdisjoint(inside):
                yield path
    for path in [*top.glob("*.md"), *top.glob("docs/**/*.md")]:
        if path != PAGE:
            yield path


def citations(top):
    """Where each rule is cited: number -> paths."""
    found = defaultdict(list)
    for path in sources(top):
        for number in cited_in(path.read_text(errors="replace")):
            found[number].append(str(path.relative_to(top)))
    return found


@test("slow")
def every_citation_has_a_row():
    rows = ROW.findall(PAGE.read_text())
    assert len(rows) == len(set(rows)), "two rows have one number"
    found = citations(TOP)
    assert len(found) > 50, found
    missing = {number: paths[:3] for number, paths in found.items() if number not in rows}
    assert not missing, "docs/internals/rules.md has no row for %s" % missing


@test
def every_file_and_test_that_the_page_names_is_there():
    text = PAGE.read_text()
    files = set(re.findall(r"`((?:src|protocols|cluster|tests)/[\w./-]+)`", text))
    assert len(files) > 50, files
    gone = [name for name in sorted(files) if not (TOP / name).exists()]
    assert not gone, "docs/internals/rules.md names %s" % gone
    unit = "".join(path.read_text() for path in (TOP / "tests" / "unit").rglob("*_test.c"))
    tests = set(re.findall(r"\(`([a-z0-9_]+)`\)", text))
    assert len(tests) > 20, tests
    gone = [name for name in sorted(tests) if ", %s" % name not in unit]
    assert not gone, "docs/internals/rules.md names the tests %s" % gone


@test
def a_citation_without_a_row_is_found():
    with tempfile.TemporaryDirectory() as where:
        source = Path(where) / "src" / "a.c"
        source.parent.mkdir()
        for text, numbers in (
            ("/* rule 99 */", {"99"}),
            ("(rule 12c, the only copy)", {"12"}),
            ("rules 1 to 3, 12 and 14", {"1", "2", "3", "12", "14"}),
            ("performance rule P98", {"P98"}),
            ("R96 to R98 of it, D9", {"R96", "R97", "R98", "D9"}),
            ("I32 n; KIP-98, \\xC3, [A-Z0-9], Kafka's rule: 1 to 249", set()),
        ):
            source.write_text(text)
            assert set(citations(Path(where))) == numbers, text


run_tests()
