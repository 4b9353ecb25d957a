"""The programs of docs/examples work against a node: Python's; with --long those of all languages."""

import contextlib
import os
import re
import shlex
import site
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
TOP = Path(__file__).resolve().parents[2]
site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from install_packages import Packages
from node import BUILD, Node, eventually
from redis_peer import Redis
from runner import Skip, run_tests, skip_if_sanitized, test
from wire import Amqp, Resp

EXAMPLES = TOP / "docs" / "examples"
PROTOCOLS = {"6379": "resp", "5672": "amqp", "9092": "kafka", "6380": "old"}
# What each example of one protocol prints before its language's name.
KINDS = {"keys": "hello", "queues": "job", "streams": "event"}
# What each example of several protocols prints.
BETWEEN = {
    "shared": "by XADD\nby Produce\nby basic.publish\n",
    "outbox": "order 1 is paid\n",
    "sink": "3 4\n",
    "changes": "user:1 is now Ada\n",
    "events": "expired.session.42\n",
}
MOVING = {"moving": "2 keys, and Grace\n"}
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
    afresh = "rm -rf target venv && " + install  # or the libraries of earlier pins stay
    return Path(packages.where) if packages.install("clients", "sh", ["sh", "-c", afresh], pins) else None


def output_of(language, kind, where, node, **others):
    """Runs the gomsgctl commands of the example's head, and then the example, with the node's ports."""
    _, _, file, command = LANGUAGES[language]
    text = (EXAMPLES / language.lower() / named(file, kind)).read_text()
    ports = re.findall(r"127\.0\.0\.1:(\d+)", text)
    assert ports and len(ports) == len(set(ports)), "an example names each of its servers once"
    for words in re.findall(r"^[/\s]+gomsgctl (.*)$", text, re.MULTILINE):
        argv = [os.path.join(BUILD, "gomsgctl"), "-d", node.data, *shlex.split(words)]
        subprocess.run(argv, check=True, stdout=subprocess.DEVNULL, timeout=60)
    copy = where / named(file, kind)
    copy.parent.mkdir(exist_ok=True)
    real = node.ports | others
    copy.write_text(re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(real[PROTOCOLS[port[0]]]), text))
    env = dict(os.environ, GOMSG_DATA_DIR=node.data, PATH=os.path.abspath(BUILD) + os.pathsep + os.environ["PATH"])
    env["NODE_OPTIONS"] = "--disable-warning=TimeoutNegativeWarning"  # KafkaJS causes it, as the page says
    done = subprocess.run(
        "exec " + named(command, kind), shell=True, cwd=where, env=env, capture_output=True, text=True, timeout=600
    )
    assert done.returncode == 0 and not done.stderr, done
    return done.stdout


def work(language):
    where = installed(language)
    if where is None:
        raise Skip(f"the {language} clients cannot be installed")
    with Node("--kafka.group_initial_rebalance_delay=0") as node:
        node.start()
        for kind, word in KINDS.items():
            assert output_of(language, kind, where, node) == "%s from %s\n" % (word, language)
        assert Resp(node.ports["resp"]).call("PEXPIRETIME", "greeting") != -1
        # A job that was not acknowledged, or an event that was not committed, would come first here.
        for kind in ("queues", "streams"):
            assert output_of("Python", kind, installed("Python"), node) == "%s from Python\n" % KINDS[kind]
        for kind, output in BETWEEN.items():
            assert (got := output_of(language, kind, where, node)) == output, (kind, got)
        assert Resp(node.ports["resp"]).call("GET", "order:1") == b"paid"
        with Redis("--repl-diskless-sync-delay", "0") as old:
            old.call("SET", "user:0", "Alan")
            assert output_of(language, "moving", where, node, old=old.sock.getpeername()[1]) == MOVING["moving"]
        assert Resp(node.ports["resp"]).call("GET", "user:0") == b"Alan"


@test
def the_page_has_the_commands_that_are_run():
    page = (TOP / "docs/start/examples.md").read_text()
    for language, (_, install, file, command) in LANGUAGES.items():
        assert install in page and named(command, "keys") in page, (install, command)
        for kind in KINDS | BETWEEN | MOVING:
            assert "(../examples/%s/%s)" % (language.lower(), named(file, kind)) in page, (language, kind)


@test("downloads")
def the_script_of_the_page_sets_and_publishes():
    command = re.search(r"^    (EVAL .*\n.*)", (TOP / "docs/bridges/outbox.md").read_text(), re.MULTILINE)[1]
    with Node() as node:
        node.start()
        amqp, resp = Amqp(node.ports["amqp"]), Resp(node.ports["resp"])
        amqp.declare("mail")
        resp.call(*shlex.split(command))
        assert resp.call("GET", "order:2") == b"paid"
        assert b"order 2 is paid" in eventually(lambda: amqp.get("mail"))


@test("slow", "downloads")
def pythons_examples_work():
    work("Python")


@test("long", "downloads")
def nodes_examples_work():
    work("Node")


@test("long", "downloads")
def gos_examples_work():
    work("Go")


@test("long", "downloads")
def javas_examples_work():
    work("Java")


@contextlib.contextmanager
def without_sanitizers():
    skip_if_sanitized("the plain build runs the examples")
    yield


run_tests(without_sanitizers)
