"""What the Java client's tests ask of rabbitmqctl, done to a gomsgd: by gomsgctl and the management API."""

import base64
import json
import os
import secrets
import subprocess
import threading
import urllib.parse
import urllib.request
from pathlib import Path

from servers import Gomsgd

# The node is this process' child, so the program only hands its words over.
PROGRAM = """#!/bin/sh
cd "$(dirname "$0")" && printf '%s\\n' "$@" >ask && { read -r code; cat; exit "$code"; } <answer
"""


class Rabbitmqctl:
    """Answers the calls of `program`, one at a time, until the process ends."""

    def __init__(self, node: Gomsgd, gomsgctl: Path, folder: Path) -> None:
        self.node, self.gomsgctl, self.folder = node, gomsgctl, folder
        self.password = secrets.token_hex()
        self.ctl("user", "add", "suite", self.password, "administrator")
        self.program = folder / "rabbitmqctl"
        self.program.write_text(PROGRAM)
        self.program.chmod(0o755)
        for name in ("ask", "answer"):
            os.mkfifo(folder / name)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        """An answer is the exit code and the output."""
        while True:
            words = (self.folder / "ask").read_text().splitlines()
            try:
                answer = "0\n" + self.do(words[2:] if words[:1] == ["-n"] else words)
            except (OSError, ValueError, subprocess.CalledProcessError) as why:
                answer = f"69\n{why}"
            (self.folder / "answer").write_text(answer)

    def ctl(self, *verb: str) -> None:
        """Over the node's control socket."""
        subprocess.run([self.gomsgctl, f"--data-dir={self.node.dir}/data", *verb], check=True, capture_output=True)

    def api(self, method: str, *path: str) -> bytes:
        """The body of the answer."""
        url = f"http://127.0.0.1:{self.node.ports['http']}/api/" + "/".join(urllib.parse.quote(p, "") for p in path)
        login = {"Authorization": "Basic " + base64.b64encode(f"suite:{self.password}".encode()).decode()}
        with urllib.request.urlopen(urllib.request.Request(url, headers=login, method=method), timeout=30) as answer:
            return bytes(answer.read())

    def list_connections(self) -> str:
        """The tests look for a connection's port, or for the name that its client gave it."""
        lines = []
        for c in json.loads(self.api("GET", "connections")):
            given = c["client_properties"].get("connection_name")
            properties = "[]" if given is None else f'[{{"connection_name","{given}"}}]'
            lines.append(f"{c['name']}\t{c['peer_port']}\t{properties}\n")
        return "".join(lines)

    def do(self, words: list[str]) -> str:
        """What rabbitmqctl would print, as far as the tests read it."""
        match words:
            case ["list_connections", *_]:
                return self.list_connections()
            case ["close_connection", name, *_]:
                self.api("DELETE", "connections", name)
            case ["close_all_connections", *_]:
                self.api("DELETE", "connections", "username", "guest")
            case ["delete_queue", name]:
                self.api("DELETE", "queues", "/", name)
            case ["set_policy", "--priority", priority, name, pattern, definition]:
                self.ctl("policy", "set", "/", name, pattern, definition, priority)
            case ["clear_policy", name]:
                self.ctl("policy", "clear", "/", name)
            case ["set_user_tags", user, *tags]:
                self.ctl("user", "tags", user, ",".join(tags))
            case ["stop_app"]:
                if wrong := self.node.end():
                    raise OSError(wrong)
            case ["start_app"]:
                self.node.start()
            case _:
                raise ValueError(f"not here: {words}")
        return ""
