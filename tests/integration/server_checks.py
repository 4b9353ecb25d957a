"""What the running test has declared about its servers, and which log lines fail it."""

import re
from dataclasses import dataclass, field
from pathlib import Path

CRASH = re.compile(r'Sanitizer|runtime error:|level=fatal|"level":"fatal"|stack smashing|double free')
ERROR = re.compile(r'^(?:(?:\S+ )?level=error .*?msg=|\{.*?"level":"error".*?"msg":)"(.*)', re.MULTILINE)
FENCING = "will be declared down"
# Which of these a corrupt or missing file causes depends on who reads it first.
CORRUPTION_ERRORS = (
    "a message body is missing or corrupt",
    "a key snapshot is corrupt",
    "a log cannot be read for a follower",
    "a log cannot be recovered",
    "a log has failed",
    "a partition cannot be opened",
    "a queue cannot be",
    "a queue's checkpoint cannot be read",
    "a queue's log cannot be replayed",
    "a segment is missing or a batch is corrupt",
    "partition failed",
    "segment checksum mismatch",
    "this node's replica of a partition is corrupt",
)
# Which of these follow a failed write or fsync depends on the writes that are under way.
DISK_FAILURE_ERRORS = (
    "a log has failed",
    "amqp: a queue cannot be read",
    "disk failure",
    "partition failed",
    "this node's logs no longer accept writes",
)
# Logged by a node that leaves its cluster, usually because it has learned of its removal.
REMOVAL_ERRORS = ("the node cannot take part in its cluster", "this node leaves the Raft group until it is restarted")
# Logged by a node that starts with an old copy of its disk, and by the controller.
OLD_DISK_ERRORS = (*REMOVAL_ERRORS, "a node lost entries that it had written", "this data directory is an old copy")
# For tests that are not about durability, so that they do not wait for an fsync after each write.
WEAK_ACKS = {"kv.ack": "leader", "log.ack_level": "quorum"}


class ServerProblem(Exception):
    """A server has exited, crashed or logged an error, and the test did not expect it."""


@dataclass
class Declarations:
    """The runner replaces these before each test. Benchmarks and other tools keep the defaults."""

    faults: bool = True  # whether nodes of a cluster may be stopped, paused or disconnected
    errors: list[str] = field(default_factory=list)
    threads: int = 0  # the default of node.threads; 0 is one per core
    weak_acks: bool = False  # whether nodes get WEAK_ACKS


declared = Declarations()
open_nodes = []  # the runner checks these after each test


def begin_test(faults, weak_acks=False):
    declared.faults, declared.errors, declared.threads, declared.weak_acks = faults, [], 2, weak_acks


def expect_errors(*messages):
    """Until the test ends, its nodes may log errors whose message starts with one of these."""
    declared.errors += messages


def require_faults(has_default_timers):
    assert has_default_timers, 'a test that stops, pauses or disconnects a node of a cluster needs the tag "faults"'


def fail_on(problems):
    if problems:
        raise ServerProblem("\n".join(problems))


def sanitizer_report(log):
    """The first sanitizer report in the log, or None."""
    found = re.search(r"^.*(Sanitizer|runtime error:)", log, re.MULTILINE)
    return None if found is None else log[found.start() :][:6000]


def crash_report(log):
    """The log from its first crash or sanitizer report on, or None."""
    found = CRASH.search(log)
    return None if found is None else log[log.rfind("\n", 0, found.start()) + 1 :][:6000]


def undeclared_errors(log):
    return [error[0] for error in ERROR.finditer(log) if not error[1].startswith(tuple(declared.errors))]


def problems_in(log):
    """For the log of a server that is not a Node, such as one of `gomsgctl dev`."""
    return [*filter(None, [crash_report(log)]), *undeclared_errors(log)]


def check_logs(paths):
    """Fails the test for problems_in these files."""
    fail_on([f"{path}: {problem}" for path in paths for problem in problems_in(Path(path).read_text(errors="replace"))])


def check_dev_logs(folder):
    """For the nodes that `gomsgctl dev up` has made in this folder."""
    check_logs(Path(folder).glob("*/gomsgd.log"))
