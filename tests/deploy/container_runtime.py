"""Runs a command as a container runtime would: in its own namespaces, unprivileged, with the given mounts.

The root file system is this machine's, overlaid with the built programs at their paths in the image.
"""

import contextlib
import functools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from container_network import WORK, run, spawn
from node import BUILD, eventually
from runner import TOP

CONTAINERFILE = (TOP / "conf/Containerfile").read_text()
ENTRYPOINT = json.loads(re.search(r"^ENTRYPOINT (.*)", CONTAINERFILE, re.M)[1])
USER = int(re.search(r"^USER (\d+)", CONTAINERFILE, re.M)[1])
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@functools.cache
def image_layer():
    layer = WORK / "image"
    layer.mkdir()
    (WORK / "container").mkdir()
    run("mount", "-t", "tmpfs", "-o", "mode=755", "image", layer)
    for directory in ("usr/sbin", "usr/bin", "usr/local/bin", "etc/gomsg"):
        (layer / directory).mkdir(parents=True)
    shutil.copy(Path(BUILD, "gomsgd"), layer / "usr/sbin")
    shutil.copy(Path(BUILD, "gomsgctl"), layer / "usr/bin")
    (layer / "usr/local/bin/gomsg-entrypoint").symlink_to("/usr/bin/gomsgctl")  # as conf/container-setup does
    shutil.copy(WORK / "resolv.conf", layer / "etc")
    config = (TOP / "conf/gomsg.yaml").read_text()
    (layer / "etc/gomsg/gomsg.yaml").write_text(re.sub(r'"127\.0\.0\.1(:(6379|9092|5672|15672))"', r'"\1"', config))
    return layer


def volume(name):
    path = WORK / "volumes" / name
    path.mkdir(parents=True, exist_ok=True)
    os.chown(path, USER, USER)
    return path


def network_commands(address):
    # A MAC address that follows the IP address makes gratuitous ARP unnecessary.
    mac = "02:00:00:00:00:%02x" % int(address.split(".")[3])
    return [
        "until ip link set eth0 address %s up 2>/dev/null; do sleep 0.1; done" % mac,
        "ip addr add %s/24 dev eth0" % address,
        "ip link set lo up",
    ]


def mount_commands(hosts, mounts, read_only):
    lines = [
        "mount -t tmpfs container %s/container && cd %s/container && mkdir root upper work" % (WORK, WORK),
        "mount -t overlay -o lowerdir=%s:/,upperdir=upper,workdir=work overlay root" % image_layer(),
        "echo %s >root/etc/hosts" % shlex.quote("127.0.0.1 localhost\n" + hosts),
        "mount -t proc proc root/proc && mount --rbind /dev root/dev && mount --rbind /sys root/sys",
    ]
    for source, target, writable in mounts:
        target = "root" + os.path.realpath(target)
        lines.append(("mkdir -p %s" if os.path.isdir(source) else "install -D /dev/null %s") % target)
        lines.append("mount --bind -o %s %s %s" % ("rw" if writable else "ro", shlex.quote(str(source)), target))
    return lines + ["mount -o remount,bind,ro root"] * read_only


class Container:
    """`names` starts with the host name. `mounts` are (source, target, writable)."""

    def __init__(self, names, address, argv, env, mounts, user=USER, read_only=False):
        self.name = names[0]
        self.prefix = ["setpriv", "--reuid=%d" % user, "--regid=%d" % user, "--clear-groups", "--no-new-privs"]
        self.prefix += ["env", "-i", "PATH=" + PATH, "HOSTNAME=" + self.name, *map("=".join, env.items())]
        script = ["hostname " + self.name, *network_commands(address)]
        script += mount_commands(" ".join([address, *reversed(names)]), mounts, read_only)
        script.append("echo ---- start at %s; exec chroot root %s" % (address, shlex.join(self.prefix + argv)))
        namespaces = ["--net", "--mount", "--uts", "--pid", "--kill-child"]
        self.process = spawn(self.name, "unshare", *namespaces, "sh", "-ec", "\n".join(script))
        os.chown(WORK / (self.name + ".log"), user, user)
        self.pid = int(
            eventually(Path("/proc/%d/task/%d/children" % ((self.process.pid,) * 2)).read_text, 30, retry=OSError)
        )
        self.link = "veth%d" % self.pid
        run("ip", "link", "add", self.link, "type", "veth", "peer", "name", "eth0", "netns", self.pid)
        run("ip", "link", "set", self.link, "master", "bridge0", "up")
        eventually(
            lambda: not self.is_running() or os.stat("/proc/%d" % self.pid).st_uid == user, 60, retry=OSError
        )

    def is_running(self):
        return self.process.poll() is None

    def exec(self, *argv, timeout=60):
        enter = ["nsenter", "--target=%d" % self.pid, "--net", "--mount", "--uts", "--pid", "--root", "--wd"]
        command = [*enter, *self.prefix, *argv]
        return subprocess.run(command, input="", capture_output=True, text=True, timeout=timeout)

    def signal(self, number):
        if self.is_running():
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def disconnect(self):
        subprocess.run(["ip", "link", "del", self.link], capture_output=True)

    def stop(self, grace_seconds):
        """Returns the exit status."""
        self.signal(signal.SIGTERM if grace_seconds else signal.SIGKILL)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(grace_seconds)
        self.signal(signal.SIGKILL)
        self.process.wait()
        self.disconnect()
        return self.process.returncode
