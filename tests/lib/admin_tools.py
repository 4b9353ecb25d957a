"""Administration of a node through gomsgctl, the control socket and the management API."""

import json
import os
import subprocess
from typing import Any

from management import Api
from node import BUILD
from wire import Resp

GOMSGCTL = os.path.join(BUILD, "gomsgctl")


def ctl(node, *args, code=0, stdin="", **kwargs):
    """Where the node is: -d, unless the arguments say where to look."""
    where = [] if node is None else ["-d", node.data]
    r = subprocess.run([GOMSGCTL] + where + list(args), capture_output=True, text=True, input=stdin, **kwargs)
    assert r.returncode == code, (args, r)
    return r.stdout if code == 0 else r.stderr


def rows(node, *args):
    return json.loads(ctl(node, "--json", *args))


def admin(node: Any, *words: str) -> Any:
    return json.loads(Resp(node.control).call("GOMSG", *words))


def gomsgctl(*words: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [os.path.join(BUILD, "gomsgctl"), *words],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


def api_user(node, name, tags):
    ctl(node, "user", "add", name, "s3cret", tags)
    return Api(node.ports["http"], name, "s3cret")
