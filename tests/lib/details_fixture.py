"""Three nodes with a topic, a queue and a real client of each protocol. Names are long and contain markup."""

import contextlib
import subprocess

from admin_tools import ctl, rows
from amqp_cluster import formed
from console_fixtures import user
from node import eventually

NAME = "<img/src=x/onerror=alert(1)>" + "w" * 90
TOPIC = "orders." + "w" * 90


def kcat(node, *words):
    return ["kcat", "-b", f"{node.host}:{node.ports['kafka']}", *words]


def produce(node, partition, numbers):
    lines = "".join(f"k{n}{NAME}|v{n}\n" for n in numbers)
    subprocess.run(kcat(node, "-P", "-t", TOPIC, "-K|", "-p", str(partition)), input=lines, text=True, check=True)


@contextlib.contextmanager
def cluster_with_clients():
    """The topic has 60 records. The queue has 5 messages, of which its consumer holds 2."""
    with formed() as cluster, contextlib.ExitStack() as stack:
        first, second, third = cluster.living()
        root = user(first, "root", "administrator")
        root("PUT", "/console/topics/" + TOPIC, {"partitions": 3, "configs": {"retention.ms": "777000000"}})
        for run in range(6):
            produce(first, run % 3, range(run * 10, run * 10 + 10))
        ctl(first, "queue", "create", NAME, "--argument", "x-max-length=70")
        ctl(first, "binding", "create", "amq.topic", NAME, "eu.#")
        ctl(first, "policy", "create", "/", "capped", "img", '{"max-length-bytes": 9000}')
        for _ in range(5):
            root.publish("%2F", "amq.topic", "eu.x", "0123456789")
        stuck = ["sh", "-c", "while kill -0 $PPID; do sleep 1; done"]
        clients = [
            ["redis-cli", "-h", first.host, "-p", str(first.ports["resp"]), "-c"],
            kcat(second, "-X", "client.id=" + NAME, "-G", NAME, TOPIC),
            [
                "amqp-consume",
                f"--url=amqp://rig:rig@{third.host}:{third.ports['amqp']}",
                "-q",
                NAME,
                "-p2",
                "--",
                *stuck,
            ],
        ]
        for argv in clients:
            quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
            client = stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, bufsize=0, **quiet))
            stack.callback(client.kill)
            client.stdin.write(f"LLEN jobs\nCLIENT SETNAME {NAME}\nBLPOP jobs 0\n".encode())  # only redis-cli reads it
        eventually(lambda: rows(first, "queue", "list")[0]["unacked"] == 2, every=0.2)
        yield cluster
