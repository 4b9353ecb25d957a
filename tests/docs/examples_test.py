"""The programs of docs/examples work against a node: Python's; with --long those of all languages."""

import os
import re
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
sys.path.insert(0, os.path.join(TOP, "tests", "integration"))
sys.path.append(os.path.join(TOP, "compat-tests", "lib"))
from node import BUILD, SHORT, Node, run_tests  # noqa: E402
from packages import Packages  # noqa: E402
from wire import Resp  # noqa: E402

EXAMPLES = TOP / "docs" / "examples"
LONG = "--long" in sys.argv
SKIPPED = 77
# What each example prints, and its server's protocol and port.
KINDS = {"keys": ("hello", "resp", 6379), "queues": ("job", "amqp", 5672), "streams": ("event", "kafka", 9092)}
# The files that pin the clients; what installs them, an example's file and what runs it, as the page has them.
LANGUAGES = {
    "Python": (
        ["requirements.txt"],
        "python3 -m venv venv && venv/bin/pip install -q -r requirements.txt",
        "{kind}.py",
        "venv/bin/python {kind}.py",
    ),
    "Node": (["package.json", "package-lock.json"], "npm ci", "{kind}.js", "node {kind}.js"),
    "Go": (["go.mod", "go.sum"], "go mod download", "{kind}/main.go", "go run ./{kind}"),
    "Java": (
        ["pom.xml"],
        "mvn -q dependency:copy-dependencies",
        "{Kind}.java",
        "java -cp 'target/dependency/*' {Kind}.java",
    ),
}


def named(pattern, kind):
    return pattern.format(kind=kind, Kind=kind.title())


def installed(language):
    """A folder of the build directory with the language's clients; None when they cannot be had."""
    pins, install, _, _ = LANGUAGES[language]
    packages = Packages(str(EXAMPLES / language.lower()), os.path.join(BUILD, "examples", language.lower()))
    return Path(packages.where) if packages.install("clients", "sh", ["sh", "-c", install], pins) else None


def output_of(language, kind, where, node):
    """Runs the example with the node's port in the place of the usual one."""
    _, _, file, command = LANGUAGES[language]
    _, protocol, port = KINDS[kind]
    text = (EXAMPLES / language.lower() / named(file, kind)).read_text()
    assert re.findall(r"127\.0\.0\.1:(\d+)", text) == [str(port)], "an example names its server once"
    copy = where / named(file, kind)
    copy.parent.mkdir(exist_ok=True)
    copy.write_text(text.replace("127.0.0.1:%d" % port, "127.0.0.1:%d" % node.ports[protocol]))
    done = subprocess.run(
        "exec " + named(command, kind), shell=True, cwd=where, capture_output=True, text=True, timeout=600
    )
    assert done.returncode == 0 and not done.stderr, done
    return done.stdout


def work(language):
    where = installed(language)
    assert where is not None, "the clients cannot be installed"
    with Node("--kafka.group_initial_rebalance_delay=0") as node:
        node.start()
        for kind, (word, _, _) in KINDS.items():
            assert output_of(language, kind, where, node) == "%s from %s\n" % (word, language)
        assert Resp(node.ports["resp"]).call("PEXPIRETIME", "greeting") != -1
        # A job that was not acknowledged, or an event that was not committed, would come first here.
        for kind in ("queues", "streams"):
            assert output_of("Python", kind, installed("Python"), node) == "%s from Python\n" % KINDS[kind][0]


def the_page_has_the_commands_that_are_run():
    page = (TOP / "docs" / "examples.md").read_text()
    for _, install, _, command in LANGUAGES.values():
        assert install in page and named(command, "keys") in page, (install, command)


def pythons_examples_work():
    work("Python")


def nodes_examples_work():
    work("Node")


def gos_examples_work():
    work("Go")


def javas_examples_work():
    work("Java")


if not LONG and (SHORT or installed("Python") is None):
    print("skipped: this build is sanitized, or the Python clients cannot be installed")
    sys.exit(SKIPPED)
others = [nodes_examples_work, gos_examples_work, javas_examples_work] if LONG else []
run_tests([the_page_has_the_commands_that_are_run, pythons_examples_work, *others])
