"""The programs and their installation. Versions are pinned by the other tests of a library, if it has any."""

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass

from install_packages import Packages

HERE = os.path.dirname(os.path.abspath(__file__))
COMPAT = os.path.dirname(os.path.dirname(HERE))
TOOLS = {"py": [], "js": ["node", "npm"], "go": ["go"], "java": ["java", "javac", "mvn"], "rb": ["ruby", "sidekiq"]}


@dataclass(frozen=True)
class Entry:
    source: str
    pins: str  # the folder of compat-tests that pins the packages
    jobs: bool = False  # has a producer and a worker
    worker_exits: bool = False  # the library relies on a process supervisor after a connection error

    @property
    def language(self) -> str:
        return self.source.rpartition(".")[2]

    def missing_tools(self) -> list[str]:
        return [tool for tool in TOOLS[self.language] if shutil.which(tool) is None]


CATALOG = {
    "redis-py": Entry("redis_py_client.py", "apps/django"),
    "ioredis": Entry("ioredis_client.js", "apps/bullmq"),
    "go-redis": Entry("go_redis_client.go", "cross/redis_failover"),
    "jedis": Entry("JedisClient.java", "cross/redis_failover"),
    "lettuce": Entry("LettuceClient.java", "cross/redis_failover"),
    "rueidis": Entry("rueidis_client.go", "resp/sentinel"),
    "redisson": Entry("RedissonApp.java", "resp/sentinel"),
    "celery": Entry("celery_app.py", "apps/celery", jobs=True, worker_exits=True),
    "rq": Entry("rq_app.py", "apps/rq", jobs=True, worker_exits=True),
    "sidekiq": Entry("sidekiq_app.rb", "apps/sidekiq", jobs=True),
    "bullmq": Entry("bullmq_app.js", "apps/bullmq", jobs=True),
    "django": Entry("django_app.py", "apps/django"),
}


class Installer(Packages):
    """Takes the programs from this folder and their write loops from cross/failover."""

    def source(self, name: str) -> str:
        folder = os.path.join(COMPAT, "cross", "failover") if name.lower().startswith("steady.") else HERE
        return shutil.copy(os.path.join(folder, name), self.where)

    def java(self, program: str) -> list[str] | None:
        if (jars := self.jars()) is None:
            return None
        sources = [self.source(program), self.source("Steady.java")]
        subprocess.run(["javac", "-cp", jars + "/*", "-d", jars, *sources], check=True)
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", jars + "/*:" + jars, program.removesuffix(".java")]


def install(name: str, build: str) -> list[str]:
    """Returns the program's command. A failed installation is an error, not a skip."""
    entry = CATALOG[name]
    where = os.path.join(build, "sentinel", os.path.basename(entry.pins))
    installer = Installer(os.path.join(COMPAT, entry.pins), where)
    match entry.language:
        case "py":
            command = installer.python(entry.source, "steady.py")
        case "js":
            installer.source("steady.js")
            command = installer.node(entry.source)
        case "go":
            command = installer.go(entry.source, "steady.go")
        case "java":
            command = installer.java(entry.source)
        case _:
            command = ["ruby", installer.source(entry.source)]
    return command or sys.exit("%s: its packages cannot be installed" % name)
