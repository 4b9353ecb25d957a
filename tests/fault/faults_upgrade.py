"""Fault 27: the recipe of docs/operate/upgrade.md, from the previous release to this build, with a rollback.

tests/released/upgrade looks at the formats that a mixed cluster writes; this is about what its clients notice.
"""

import collections
import os
import re
import time

from cluster_query_helpers import row_of, verb, whole
from faults import proven_fault
from history import OK
from node import BUILD
from server_checks import expect_errors

# What sends a client elsewhere. AMQP has no redirect: a node that stops closes its connections with 320.
REDIRECTS = re.compile(r"NOT_LEADER_OR_FOLLOWER|NOT_COORDINATOR|COORDINATOR_LOAD_IN_PROGRESS|UNBLOCKED |320 ")


def levels(r) -> set[int]:
    return {verb(n, "status")["feature_level"] for n in r.others()}


def replace(r, node, program: str) -> None:
    """The recipe."""
    number = row_of(node, node)["node"]
    node.ctl("cluster", "drain", number, "--wait", timeout=60)
    r.goes_on("a node is drained")
    node.stop()
    node.program = program
    node.start().wait_ready(60)
    r.struck(lambda: os.path.samefile(f"/proc/{node.pid}/exe", program), f"{node.name} runs {program}", 0)
    node.ctl("cluster", "undrain", number)
    whole(r)
    r.expect(lambda: row_of(node, node)["leads"], f"{node.name} leads again", 60)
    r.goes_on("a node has another build")


def only_redirects(r, since: float, until: float) -> None:
    """Transactions record no reason for an abort, so only C9 checks them."""
    ops = [o for o in r.history.ops() if since <= o.start <= until and (o.note or o.outcome != OK)]
    ops = [o for o in ops if o.protocol != "txn"]
    notes = collections.Counter((o.protocol, re.sub(r"[\d.]+:\d+", "NODE", o.note)) for o in ops)
    for (protocol, note), count in sorted(notes.items()):
        (r.mark if REDIRECTS.match(note) else r.wrong)(f"27: {count} requests of {protocol} met: {note or 'nothing'}")


@proven_fault("27", "a rolling upgrade from --release, rolled back half way", release=True, timeout=30)
def rolling_upgrade(r) -> None:
    began, (was,) = time.monotonic(), levels(r)
    last = r.controller()
    old, new = last.program, os.path.join(BUILD, "gomsgd")
    assert not os.path.samefile(old, new), "--release names this build"
    one, two = r.others(last)
    for node, program in ((one, new), (two, new), (one, old), (two, old), (two, new), (one, new)):
        replace(r, node, program)
        if levels(r) != {was}:
            r.wrong(f"27: the feature level went from {was} to {levels(r)} while {last.name} is of the release")
    replace(r, last, new)
    newest = verb(last, "version")["feature_level"]
    r.expect(lambda: levels(r) == {newest}, f"the feature level rises to {newest}")
    r.mark(f"feature level {newest}")
    for node in r.others():  # as the next upgrade will go
        replace(r, node, new)
    ended = time.monotonic()
    r.sleep(1)  # requests that were under way
    only_redirects(r, began, ended)
    if newest > was:
        expect_errors("the data directory is refused")
        one.stop()
        one.program = old
        one.start()
        r.expect(lambda: not one.alive() and "newer version" in one.last_run(), "the release refuses the new level")
        assert one.wait() > 0
        one.program = new
        one.start()
