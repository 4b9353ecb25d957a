"""For `suite`: Redis' tests that insist on a server of their own: they change its users or settings.

The suite gives each file a fresh node, which is as good. So a copy of the file is made beside it,
without the tag that keeps it from a server that is running already. The parts that start Redis with
an ACL file or with users in its configuration stay out: GoMsg keeps users in the topology.
"""

import re
from pathlib import Path

FILES = ["unit/acl", "unit/acl-v2", "unit/type/hash-field-expire"]
PLAIN_SERVER = re.compile(r'^(start_server \{tags \{"[^"]*?) ?external:skip([^"]*"\}\} \{)$', re.MULTILINE)


def runnable(root: Path, file: str) -> str:
    """The name by which `runtest` runs the file against a node."""
    if file not in FILES:
        return file
    text = (root / "tests" / f"{file}.tcl").read_text()
    (root / "tests" / f"{file}-gomsg.tcl").write_text(PLAIN_SERVER.sub(r"\1\2", text))
    return f"{file}-gomsg"
