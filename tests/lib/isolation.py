"""Runs a test program in PID, network and mount namespaces of its own, where the system allows it.

The program then sees no other test's processes or ports, and all of its processes end with it.
"""

import functools
import os
import subprocess
from collections.abc import Sequence

# The second address is for tests whose clients must not come from loopback. No packet leaves the namespace.
NETWORK = """ip link set lo up
ip link add host type bridge && ip addr add 10.98.0.1/24 dev host && ip link set host up || :
"""
OWN_NAMED_NAMESPACES = "mkdir -p /run/netns; mount -t tmpfs tmpfs /run/netns\n"


def wrapper(network: bool, processes: bool) -> list[str]:
    """The shell stays as process 1, to reap the daemons that tests start."""
    is_root = os.geteuid() == 0
    unshare = ["unshare", "--mount", *["--net"] * network, *["--pid", "--kill-child", "--mount-proc"] * processes]
    script = "set -e\n" + NETWORK * network + OWN_NAMED_NAMESPACES * (network and is_root)
    script += '"$@"\nexit' if processes else 'exec "$@"'
    if is_root:
        return [*unshare, "sh", "-c", script, "sh"]
    drop_capabilities = ["setpriv", "--ambient-caps=-all", "--inh-caps=-all"]
    return [*unshare, "--map-current-user", "--keep-caps", "sh", "-c", script, "sh", *drop_capabilities]


@functools.cache
def why_unavailable() -> str | None:
    try:
        done = subprocess.run([*wrapper(network=True, processes=True), "true"], capture_output=True, text=True)
    except OSError as error:
        return str(error)
    return " ".join(done.stderr.split()) or "unshare failed" if done.returncode else None


def isolated(command: Sequence[str], network: bool, processes: bool) -> list[str]:
    return list(command) if why_unavailable() else [*wrapper(network, processes), *command]
