#!/usr/bin/env python3
"""The server log: JSON format, client errors, rebalances, crash reports and the version."""

import contextlib
import ctypes
import json
import os
import re
import resource
import signal
import site
import subprocess
import time
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from access_clients import Client
from kafka_groups import SMALL, Classic, Consumer
from node import BUILD, PATIENCE, Node, eventually
from runner import TOP, run_tests, skip_if_sanitized, test
from wire import Amqp, AmqpClosed, Stream


def events(node, msg):
    return [event for event in map(json.loads, node.log().split("\n")[:-1]) if event["msg"] == msg]


@contextlib.contextmanager
def json_node(*args):
    with Node(*SMALL, "--diag.format=json", *args).start(wait=None) as node:
        eventually(lambda: events(node, "ready"), 30 * PATIENCE)
        yield node


def cause_channel_error(node, queue):
    client = Amqp(node.ports["amqp"])
    peer = "%s:%d" % client.sock.getsockname()
    with contextlib.suppress(AmqpClosed), contextlib.closing(client):
        client.declare(queue, passive=True)
    return peer


@test
def channel_errors_name_the_client_and_are_rate_limited():
    with json_node() as node:
        queue, start = 'größe" user="root\\', time.monotonic()
        peer = cause_channel_error(node, queue)
        (error,) = events(node, "amqp channel error")
        assert [error[key] for key in ("peer", "user", "vhost", "code")] == [peer, "guest", "/", 404]
        assert queue in error["text"]
        eventually(lambda: events(node, "amqp connection ended without connection.close"))
        for _ in range(200):
            cause_channel_error(node, "missing")
        assert 100 <= len(events(node, "amqp channel error")) <= 101 + time.monotonic() - start


@test
def rebalances_name_the_group_and_the_reason():
    with json_node("--kafka.group_initial_rebalance_delay=0") as node:
        kafka = Client(node)
        kafka.create_topic("t", 2)
        Classic(kafka, [0])
        Consumer(kafka, "worker-1", group="billing").leave()
        changes = [(e["group"], e["reason"]) for e in events(node, "kafka: group membership changed")]
        assert changes == [("g", "joined"), ("billing", "joined"), ("billing", "left")], changes
        sizes = {(e["group"], e["members"]) for e in events(node, "kafka: group rebalanced")}
        assert sizes == {("g", 1), ("billing", 1), ("billing", 0)}, sizes


def version_of(program):
    return subprocess.check_output([Path(BUILD, program), "--version"], text=True).strip().split(" ", 1)[1]


@test
def the_version_names_the_commit():
    known = subprocess.run([TOP / "src/base/source_commit", TOP], capture_output=True, check=False).returncode == 0
    release = re.search(r"AC_INIT.*", (TOP / "configure.ac").read_text())[0]
    for program in "gomsgd", "gomsgctl":
        version, commit = re.fullmatch(r"(\S+) \(commit (\S+)\)", version_of(program)).groups()
        assert "[%s]" % version in release and (commit != "unknown") == known


def thread_ids(node, prefix):
    tasks = Path("/proc/%d/task" % node.pid).iterdir()
    return [int(task.name) for task in tasks if (task / "comm").read_text().startswith(prefix)]


@test
def a_fatal_signal_on_any_thread_leaves_a_report():
    skip_if_sanitized("the sanitizer reports fatal signals")
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    for number, thread in (signal.SIGSEGV, "worker"), (signal.SIGBUS, "sync"), (signal.SIGABRT, "gomsgd"):
        with json_node() as node:
            # With kill, any thread could take the signal.
            assert ctypes.CDLL(None).tgkill(node.pid, thread_ids(node, thread)[0], number) == 0
            assert node.wait(crash=True) == -number
            (crash,) = events(node, "crashed")
            assert (crash["signal"], crash["version"]) == (number.name, version_of("gomsgd"))
            assert crash["thread"].startswith(thread) and crash["sender_pid"] == os.getpid()
            functions = {frame["function"] for frame in events(node, "stack")}
            assert len(functions - {"?"}) >= 1 and (thread != "gomsgd" or "server_run" in functions), functions


@test
def the_default_thread_count_follows_cpu_affinity():
    pinned = ["taskset", "-c", str(min(os.sched_getaffinity(0)))]
    with Node("--node.threads=0", prefix=pinned).start() as node, Node("--node.threads=1").start() as reference:
        assert len(thread_ids(node, "worker")) == len(thread_ids(reference, "worker")) > 0


@test
def advice_for_a_wrong_port_is_a_field_of_its_own():
    with json_node() as node, contextlib.closing(Stream(node.ports["resp"])) as client:
        client.send(b"\x16\3\1\0\x40\1\0\0\x3c\3\3" + bytes(58))
        (event,) = eventually(lambda: events(node, "protocol mismatch: client connected to the wrong port"))
        assert event["client"] == "%s:%d" % client.sock.getsockname() and "tls_listen" in event["advice"], event


run_tests()
