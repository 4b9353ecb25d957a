"""Links and files that the pages name are there, and the Kafka API versions agree."""

import re
import site
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import run_tests, test

PAGES = sorted([*TOP.glob("*.md"), *TOP.glob("docs/**/*.md"), TOP / "compat-tests" / "README.md"])
KAFKA = (TOP / "docs" / "kafka" / "compatibility.md").read_text()
FILES = r"`((?:src|protocols|cluster|tests|compat-tests|conf|man)/[\w./-]+)`"
TESTS = r"`([\w/]+_test\.py|unit-\w+): (\w+)(?:…)?`"  # "crash_test.py: a_name…", "unit-kv: a_name"
VERSIONS = r"\| ([A-Z]\w+) \| (\d+(?: to \d+)?) (?=\|)"  # a cell of the table of Kafka's APIs


def anchors(page):
    """Of its headings, as GitHub makes them."""
    titles = re.findall(r"^#+ (.*)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


@test
def every_link_leads_somewhere():
    assert len(PAGES) > 10, PAGES
    for page in PAGES:
        for target in re.findall(r"\]\((?!https?:)([^)]+)\)", page.read_text()):
            path, _, anchor = target.partition("#")
            where = (page.parent / path).resolve() if path else page
            assert where.exists(), "%s links to %s" % (page.name, target)
            assert not anchor or anchor in anchors(where), "%s links to %s" % (page.name, target)


@test
def the_index_lists_every_page():
    index = TOP / "docs" / "README.md"
    listed = {index.parent / target for target in re.findall(r"\]\(([^)#]+)", index.read_text())}
    missing = {page for page in PAGES if index.parent in page.parents} - listed - {index}
    assert not missing, "add to docs/README.md: %s" % sorted(map(str, missing))


@test
def the_docs_that_manual_pages_name_exist():
    for page in TOP.glob("man/*.[0-9]"):
        for name in re.findall(r"docs/[\w/-]+\.md", page.read_text()):
            assert (TOP / name).exists(), "%s names %s" % (page.name, name)


@test
def every_file_that_is_named_is_there():
    for page in PAGES:
        for name in re.findall(FILES, page.read_text()):
            assert (TOP / name).exists(), "%s names %s" % (page.name, name)


@test
def every_test_that_is_named_is_there():
    found = re.findall(TESTS, re.sub(r"\s+", " ", (TOP / "ARCHITECTURE.md").read_text()))
    assert len(found) > 8, found
    for program, name in found:
        if program.startswith("unit-"):
            sources = (TOP / "tests" / "unit" / program[5:]).glob("*_test.c")
            text, mark = "".join(path.read_text() for path in sources), ", "
        else:
            text, mark = (TOP / "tests" / "integration" / program).read_text(), "\ndef "
        assert mark + name in text, "ARCHITECTURE.md names %s of %s" % (name, program)


@test
def versions_of_kafkas_apis_are_those_served():
    rows = (TOP / "protocols" / "kafka" / "apis.def").read_text()
    served = {
        name.replace("_", "").lower(): first if first == last else "%s to %s" % (first, last)
        for name, first, last in re.findall(r"^X\((\w+), \d+, (\d+), (\d+)", rows, re.MULTILINE)
    }
    told = {
        name.lower(): versions
        for name, versions in re.findall(VERSIONS, KAFKA)
    }
    assert len(served) > 20 and served == told, set(served.items()) ^ set(told.items())


run_tests()
