"""The client programs: their read policies, their installation and their processes."""

import contextlib
import os
import queue
import shutil
import signal
import subprocess
import sys
import threading
from dataclasses import dataclass

from install_packages import Packages

HERE = os.path.dirname(os.path.abspath(__file__))
COMPAT = os.path.dirname(os.path.dirname(HERE))
OWN, FAILOVER, SENTINEL = "resp/cluster_matrix", "cross/redis_failover", "resp/sentinel"
TOOLS = {"py": [], "js": ["node", "npm"], "go": ["go"], "java": ["java", "javac", "mvn"], "php": ["php"]}
REPLY_S = 45


@dataclass(frozen=True)
class Entry:
    source: str
    pins: str  # the folder of compat-tests that pins the packages
    policies: str

    @property
    def language(self) -> str:
        return self.source.rpartition(".")[2]

    def missing_tools(self) -> list[str]:
        return [tool for tool in TOOLS[self.language] if shutil.which(tool) is None]


CATALOG = {
    "redis-py": Entry("redis_py_client.py", OWN, "default ROUND_ROBIN ROUND_ROBIN_REPLICAS RANDOM RANDOM_REPLICA"),
    "redis-py-cluster": Entry(
        "redis_py_cluster_client.py", OWN + "/redis_py_cluster", "default read_from_replicas readonly_mode"
    ),
    "coredis": Entry("coredis_client.py", OWN, "default read_from_replicas"),
    "valkey-glide": Entry(
        "glide_client.py",
        OWN,
        "PRIMARY PREFER_REPLICA ALL_NODES AZ_AFFINITY AZ_AFFINITY_REPLICAS_AND_PRIMARY AZ_AFFINITY_ALL_NODES",
    ),
    "ioredis": Entry("ioredis_client.js", FAILOVER, "master slave all"),
    "node-redis": Entry("node_redis_client.js", FAILOVER, "default useReplicas"),
    "jedis": Entry("JedisClient.java", FAILOVER, "default executeCommandToReplica"),
    "lettuce": Entry(
        "LettuceClient.java",
        FAILOVER,
        "UPSTREAM UPSTREAM_PREFERRED REPLICA REPLICA_PREFERRED LOWEST_LATENCY ANY ANY_REPLICA",
    ),
    "redisson": Entry(
        "RedissonApp.java",
        SENTINEL,
        "SLAVE MASTER MASTER_SLAVE AZ_AFFINITY AZ_AFFINITY_SLAVES_AND_MASTER AZ_AFFINITY_MASTER_SLAVE",
    ),
    "go-redis": Entry("go_redis_client.go", FAILOVER, "default ReadOnly RouteByLatency RouteRandomly"),
    "rueidis": Entry("rueidis_client.go", SENTINEL, "default SendToReplicas ReadNodeSelector ReplicaOnly"),
    "phpredis": Entry("phpredis_client.php", OWN, "NONE ERROR DISTRIBUTE DISTRIBUTE_SLAVES"),
}


class Installer(Packages):
    """Takes the programs from this folder, wherever their pins are."""

    def source(self, name: str) -> str:
        return shutil.copy(os.path.join(HERE, name), self.where)

    def java(self, program: str) -> list[str] | None:
        if (jars := self.jars()) is None:
            return None
        sources = [self.source(program), self.source("Driver.java")]
        subprocess.run(["javac", "-proc:none", "-cp", jars + "/*", "-d", jars, *sources], check=True)
        small = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m"]
        return ["java", *small, "-cp", jars + "/*:" + jars, program.removesuffix(".java")]


def install(name: str, build: str) -> list[str]:
    """Returns the program's command. A failed installation is an error, not a skip."""
    entry = CATALOG[name]
    where = os.path.join(build, "cluster-matrix", os.path.basename(entry.pins))
    installer = Installer(os.path.join(COMPAT, entry.pins), where)
    match entry.language:
        case "py":
            command = installer.python(entry.source, "driver.py")
        case "js":
            installer.source("driver.js")
            command = installer.node(entry.source)
        case "go":
            command = installer.go(entry.source, "driver.go")
        case "java":
            command = installer.java(entry.source)
        case _:
            command = ["php", installer.source(entry.source)]
    return command or sys.exit("%s: its packages cannot be installed" % name)


class Failed(Exception):
    """The client reported an error."""


class Program:
    """A process with one client object. Lines that are not part of the protocol go to the file `log`."""

    def __init__(self, argv: list[str], log: str) -> None:
        self.replies: queue.Queue[tuple[str, str]] = queue.Queue()
        self.messages: set[str] = set()
        self.ended = ""  # the reason
        self.log = open(log, "w", buffering=1)
        self.process = subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True, bufsize=1, process_group=0
        )
        self.reader = threading.Thread(target=self.listen, daemon=True)
        self.reader.start()

    def listen(self) -> None:
        for line in self.process.stdout:
            word, _, rest = line.strip().partition(" ")
            if word == "message":
                self.messages.add(rest)
            elif word in ("ok", "error"):
                self.replies.put((word, rest))
            else:
                self.log.write(line)
        self.replies.put(("ended", "the program exited"))

    def reply(self) -> str:
        try:
            word, text = self.replies.get(timeout=REPLY_S)
        except queue.Empty:
            word, text = "ended", "no reply within %d s" % REPLY_S
        if word == "ended":
            self.close(text)  # a late FLUSHALL would disturb the checks of another program
        if word != "ok":
            raise Failed(text)
        return text

    def call(self, *request: str) -> str:
        if self.ended:
            raise Failed(self.ended)
        with contextlib.suppress(BrokenPipeError):
            print(*request, file=self.process.stdin)
        return self.reply()

    def close(self, reason: str = "closed") -> None:
        if not self.ended:
            self.ended = reason
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            self.reader.join()
            self.log.close()
