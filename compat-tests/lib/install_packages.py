"""Packages that a trial pins in files beside it, installed once into a folder of the build directory."""

import os
import shutil
import subprocess
import sys


class Packages:
    """`here` has the pins (clients.txt; package.json and lock; go.mod; pom.xml) and sources, `where` gets them."""

    def __init__(self, here: str, where: str) -> None:
        self.here, self.where = here, where
        os.makedirs(where, exist_ok=True)

    def install(self, what: str, tool: str, command: list[str], pins: list[str]) -> bool:
        """Copies the pins and runs the command once for what they say; False: the tool is not here or fails."""
        mark = os.path.join(self.where, what + ".installed")
        want = "".join(open(os.path.join(self.here, pin)).read() for pin in pins)
        if os.path.exists(mark) and open(mark).read() == want:
            return True
        if shutil.which(tool) is None:
            return False
        for pin in pins:
            shutil.copy(os.path.join(self.here, pin), self.where)
        if subprocess.run(command, cwd=self.where).returncode != 0:
            return False
        with open(mark, "w") as f:
            f.write(want)
        return True

    def source(self, name: str) -> str:
        """A source file, copied to where its language looks for what was installed."""
        shutil.copy(os.path.join(self.here, name), self.where)
        return os.path.join(self.where, name)

    def python(self, program: str, *modules: str) -> list[str] | None:
        """How to run the Python program, which imports these modules, with the packages of clients.txt.

        A .python-version beside it selects an older Python, for packages that do not support the current one."""
        python, pins = sys.executable, ["clients.txt"]
        pip = "venv/bin/python -m pip install -q --no-deps -r clients.txt"
        if os.path.exists(version := os.path.join(self.here, ".python-version")):
            python, pins = "python" + open(version).read().strip(), [*pins, ".python-version"]
            pip += " --ignore-requires-python"  # langchain-redis declares an even older one
        command = '"%s" -m venv --clear venv && %s' % (python, pip)
        if not self.install("python", python, ["sh", "-c", command], pins):
            return None
        for module in modules:
            self.source(module)
        return [os.path.join(self.where, "venv", "bin", "python"), self.source(program)]

    def node(self, program: str) -> list[str] | None:
        """How to run the Node program with the packages of package-lock.json."""
        command = ["npm", "ci", "--silent", "--no-audit", "--no-fund"]
        if not self.install("node", "npm", command, ["package.json", "package-lock.json"]):
            return None
        return ["node", self.source(program)]

    def jars(self) -> str | None:
        """The folder with the libraries of pom.xml. It is emptied first, or earlier versions stay on the class path."""
        command = "rm -rf java && mvn -q -B dependency:copy-dependencies -DoutputDirectory=java"
        if not self.install("java", "mvn", ["sh", "-c", command], ["pom.xml"]):
            return None
        return os.path.join(self.where, "java")

    def go(self, *sources: str) -> list[str] | None:
        """How to run the Go program of these files with the modules of go.mod."""
        if not self.install("go", "go", ["go", "mod", "download"], ["go.mod", "go.sum"]):
            return None
        subprocess.run(["go", "build", "-o", "app", *map(self.source, sources)], cwd=self.where, check=True)
        return [os.path.join(self.where, "app")]
