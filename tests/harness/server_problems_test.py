"""A server that exits, crashes or logs an error fails its test, unless the test has declared that."""

import contextlib
import os
import signal
import site
import tempfile
import threading
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[1] / "lib"))
from local_cluster import Cluster, NotFormed, healthy
from node import UNREACHABLE, Node, StartError, WaitTimeout, eventually
from runner import run_tests, test
from server_checks import ServerProblem, check_dev_logs, expect_errors
from wire import RespError

SMALL = "--cluster.total_partitions=1"
LINES = {
    "an_error": 'ts=2030-01-01T00:00:00.000Z level=error msg="a log has failed" log=1',
    "a_json_error": '{"ts":"2030-01-01T00:00:00.000Z","level":"error","msg":"a log has failed"}',
    "a_failed_assertion": 'ts=2030-01-01T00:00:00.000Z level=fatal msg="assertion failed"',
    "an_address_report": "==1==ERROR: AddressSanitizer: heap-use-after-free",
    "a_thread_report": "WARNING: ThreadSanitizer: data race",
    "undefined_behavior": "a.c:1:2: runtime error: signed integer overflow",
}


@contextlib.contextmanager
def raises(kind, text):
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no {kind.__name__}")


def end_process(node, number):
    """Without the knowledge of the Node."""
    os.kill(node.pid, number)
    node.process.wait()


def append_to_log(node, line):
    with open(node.log_path, "a") as log:
        print(line, file=log)


@test(cases={f"an_exit_by_{s.name}_fails_the_test": (s,) for s in (signal.SIGABRT, signal.SIGKILL, signal.SIGTERM)})
def an_exit_fails_the_test(number):
    for then in (lambda node: None), Node.kill, Node.restart, Node.stop:
        with raises(ServerProblem, "exited by itself"), Node(SMALL).start() as node:
            end_process(node, number)
            with contextlib.suppress(ServerProblem):  # a test that catches it fails all the same
                then(node)


@test
def a_requested_exit_is_accepted_whichever_thread_sees_it_first():
    with Node(SMALL) as node:
        for end in node.stop, node.kill:
            node.start()
            ending = threading.Thread(target=end)
            ending.start()
            while node.alive():
                pass
            ending.join()


@test
def waiting_for_an_exit_does_not_accept_a_crash():
    with raises(ServerProblem, "code -6"), Node(SMALL).start() as node:
        node.signal(signal.SIGABRT)
        node.wait()
    with Node(SMALL).start() as node:
        node.signal(signal.SIGABRT)
        assert node.wait(crash=True) == -signal.SIGABRT


@test(cases={name + "_fails_the_test": (line,) for name, line in LINES.items()})
def a_log_line_fails_the_test(line):
    expect_errors("partition failed", "assertion failed")
    with raises(ServerProblem, line), Node(SMALL).start() as node:
        append_to_log(node, line)


@test
def the_logs_of_a_development_cluster_are_checked_too():
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "n1").mkdir()
        for line in LINES.values():
            Path(folder, "n1", "gomsgd.log").write_text(line)
            with raises(ServerProblem, line):
                check_dev_logs(folder)


@test
def declared_errors_and_the_text_of_clients_are_accepted():
    expect_errors("a log has")
    with Node(SMALL).start() as node:
        append_to_log(node, LINES["an_error"])
        append_to_log(node, 'ts=2030-01-01T00:00:00.000Z level=info msg="closed" queue="level=error msg=\\"x"')
        assert node.problems() == []


@test
def a_refused_start_is_declared_by_catching_it():
    with Node(SMALL).start() as first, Node(SMALL, data=first.root + "/second") as second:
        os.mkdir(second.root)
        second.data = first.data
        with raises(StartError, "level=error"):
            second.start()


@test
def the_crash_of_an_unused_member_fails_the_test():
    with raises(ServerProblem, "n3 crashed"), Cluster(3) as cluster:
        end_process(cluster.nodes[3], signal.SIGABRT)


@test
def a_test_without_faults_has_long_timers_and_no_fencing():
    with raises(ServerProblem, "logged a fencing"), Cluster(3) as cluster:
        healthy(cluster)
        node = cluster.nodes[1]
        assert node.resp().call("CONFIG", "GET", "cluster-node-timeout")[1] == b"120000"
        with raises(AssertionError, 'needs the tag "faults"'):
            node.kill()
        os.kill(cluster.nodes[3].pid, signal.SIGTERM)
        eventually(lambda: any("is down" in m.log() for m in cluster.members))


@test("faults")
def a_test_with_faults_has_the_default_timers():
    with Cluster(1) as cluster:
        assert cluster.nodes[1].resp().call("CONFIG", "GET", "cluster-node-timeout")[1] == b"750"


def fails_once(error):
    errors = [error]

    def check():
        if errors:
            raise errors.pop()
        return "done"

    return check


@test
def a_cluster_without_partitions_is_not_healthy():
    with Cluster(3, SMALL, start=False) as cluster:
        cluster.start(1)
        with raises(NotFormed, '"partitions": 0'):
            eventually(cluster.healthy, retry=(UNREACHABLE, "LOADING"))


@test
def eventually_retries_only_the_named_errors():
    for error in AssertionError("a"), ConnectionResetError("a"), EOFError("a"), RespError("a"):
        with raises(type(error), "a"):
            eventually(fails_once(error), retry=(KeyError, "LOADING"))
        assert eventually(fails_once(error), retry=type(error)) == "done"
    assert eventually(fails_once(RespError("LOADING the dataset")), retry=((KeyError,), "LOADING")) == "done"
    with raises(WaitTimeout, "ZeroDivisionError"):
        eventually(lambda: 1 / 0, 0, retry=ZeroDivisionError)


run_tests()
