"""debian/ agrees with the rest of the tree. tests/package/run builds and tries the packages."""

import re
import site
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from runner import run_tests, test

CONFIGURE = (TOP / "configure.ac").read_text()


@test
def the_packages_have_the_programs_version():
    (version,) = re.findall(r"AC_INIT\(\[gomsg\],\[(.+?)\]", CONFIGURE)
    assert (TOP / "debian" / "changelog").read_text().startswith("gomsg (%s) " % version)


@test
def the_build_depends_on_the_libraries_that_configure_asks_for():
    needs = " ".join(re.findall(r"^ *\[?GM_NEED\w*\(.*", CONFIGURE, re.MULTILINE))
    asked, named = (set(re.findall(r"[\w.-]+-dev\b", text)) for text in (needs, (TOP / "debian/control").read_text()))
    assert len(asked) > 10 and asked == named, asked ^ named


run_tests()
