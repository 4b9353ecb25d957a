"""Every topology setting has a row in settings.def.

This test finds the names that are constants or options. A node logs an error when it stores any other name without a
row, which fails the test that made it do so.
"""

import re
import site
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(TOP / "tests" / "lib"))
from runner import run_tests, test

PREFIXES = tuple(re.findall(r'^X\("([^"]+)"', (TOP / "cluster/topology/settings.def").read_text(), re.MULTILINE))
HAVE_OWN_FIELDS = {"cluster.replication_factor", "cluster.min_insync"}


@test
def every_constant_has_a_row() -> None:
    files = [path for folder in ("cluster", "protocols", "src/server") for path in (TOP / folder).rglob("*.[ch]")]
    names = {name for path in files for name in re.findall(r'#define \w*SETTING\w* +"([^"]+)"', path.read_text())}
    assert len(names) > 30, names
    assert not [name for name in names if not name.startswith(PREFIXES)]


@test
def every_cluster_wide_option_has_a_row() -> None:
    options = (TOP / "src/config/options.def").read_text()
    rows = re.findall(r"^OPTION\((\w+), (\w+),.*, (?:SHARED|AGREED), ", options, re.MULTILINE)
    names = {".".join(row) for row in rows} - HAVE_OWN_FIELDS
    assert len(names) > 20, names
    assert not [name for name in names if not name.startswith(PREFIXES)]


if __name__ == "__main__":
    run_tests()
