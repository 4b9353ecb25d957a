"""Search libraries on a standalone node, and on three nodes in both modes while one is killed and restarted."""

import contextlib
import select
import site
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]
site.addsitedir(str(TOP / "compat-tests" / "lib"))
site.addsitedir(str(TOP / "tests" / "lib"))
from install_packages import Packages
from local_cluster import Cluster, healthy
from node import BUILD, PROTOCOLS, Node, eventually, free_port
from runner import run_tests, test

SOURCES = TOP / "compat-tests" / "apps" / "search"
HANG_S = 300


@contextlib.contextmanager
def application(mode: str, ports: list[int]) -> Iterator[Callable[[], None]]:
    """Starts app.py, and yields a function that runs its next round."""
    argv = Packages(str(SOURCES), str(Path(BUILD, "apps", "search").resolve())).python("app.py", "libraries.py")
    assert argv is not None, "the packages cannot be installed"
    pipe = subprocess.PIPE
    with subprocess.Popen([*argv, mode, *map(str, ports)], stdin=pipe, stdout=pipe, text=True) as app:

        def run_round() -> None:
            assert app.stdout is not None
            print(file=app.stdin, flush=True)
            assert select.select([app.stdout], [], [], HANG_S)[0], "the application hangs"
            result = app.stdout.readline().strip()
            assert result == "passed", result or "the application exited"

        try:
            yield run_round
        finally:
            app.kill()


def primary_of(cluster: Cluster) -> Node:
    return eventually(lambda: [n for n in cluster.living() if n.resp().call("ROLE")[0] == b"master"])[0]


def fail_over(cluster: Cluster, victim: Node, run_round: Callable[[], None]) -> None:
    run_round()
    victim.kill()
    run_round()
    victim.start()
    healthy(cluster)
    run_round()


@test("long", "faults", "downloads")
def standalone_node_with_a_restart() -> None:
    ports = {name: free_port() for name in PROTOCOLS}
    with Node(ports=ports) as node:
        node.start()
        with application("standalone", [ports["resp"]]) as run_round:
            run_round()
            node.restart()
            run_round()


@test("long", "faults", "downloads")
def cluster_mode_with_a_failover() -> None:
    with Cluster(3, "--kv.ack=quorum") as cluster:
        healthy(cluster)
        with application("cluster", [n.ports["resp"] for n in cluster.members]) as run_round:
            fail_over(cluster, cluster.members[0], run_round)


@test("long", "faults", "downloads")
def primary_mode_with_a_failover() -> None:
    with Cluster(3, "--kv.ack=quorum", "--resp.mode=primary", start=False) as cluster:
        sentinels = [free_port() for _ in cluster.members]
        for node, port in zip(cluster.members, sentinels):
            node.args.append(f"--resp.sentinel_listen=127.0.0.1:{port}")
        cluster.form()
        healthy(cluster)
        with application("sentinel", sentinels) as run_round:
            fail_over(cluster, primary_of(cluster), run_round)


run_tests()
