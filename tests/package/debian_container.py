"""A fresh Debian 12 whose systemd runs, in namespaces of its own, with no network but its loopback."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from node import eventually

# The hierarchies that systemd manages: of cgroup v2 alone, or beside v1.
HIERARCHIES = [Path("/sys/fs/cgroup", name) for name in ("", "unified", "systemd")]


def run(*argv, check=True, **more):
    """What the command prints."""
    done = subprocess.run([*map(str, argv)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **more)
    assert not check or done.returncode == 0, "%s ended with %d:\n%s" % (done.args, done.returncode, done.stdout)
    return done.stdout


def children(process):
    return Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()


def debian_root(where, packages):
    """The least of Debian 12 with these packages; it is made again only for other ones."""
    mark, include = where.with_suffix(".packages"), ",".join(["apt", *sorted(packages)])
    if not mark.exists() or mark.read_text() != include:
        mark.unlink(missing_ok=True)
        shutil.rmtree(where, ignore_errors=True)
        run("unshare", "--mount", "mmdebstrap", "--variant=minbase", "--include=" + include, "bookworm", where)
        mark.write_text(include)
    return where


class Machine:
    """Boots a copy of `base` for the length of a block; `shared` is its /packages."""

    def __init__(self, base, shared):
        self.base, self.shared, self.root = base, shared, base.with_name("machine")
        self.cgroups = [
            top / ("gomsg-package-%d" % os.getpid()) for top in HIERARCHIES if (top / "cgroup.procs").exists()
        ]
        self.nspawn = self.init = None

    def __enter__(self):
        shutil.rmtree(self.root, ignore_errors=True)
        run("cp", "-a", self.base, self.root)
        for cgroup in self.cgroups:
            cgroup.mkdir()
        try:
            self.boot()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.halt()
        for cgroup in self.cgroups:
            for inner, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(inner)
        shutil.rmtree(self.root)

    def join_cgroups(self):
        """systemd-nspawn arranges the cgroup that it starts in, so it gets a new one."""
        for cgroup in self.cgroups:
            (cgroup / "cgroup.procs").write_text("0")

    def boot(self):
        argv = ["systemd-nspawn", "--boot", "--private-network", "--register=no", "--keep-unit", "--link-journal=no"]
        argv += ["--console=read-only", "--directory=%s" % self.root, "--bind-ro=%s:/packages" % self.shared]
        log = self.root.with_suffix(".log")
        with open(log, "w") as out:
            self.nspawn = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=out, stderr=out, preexec_fn=self.join_cgroups
            )
        eventually(lambda: self.nspawn.poll() is not None or self.booted(), timeout=120, every=0.2, retry=OSError)
        assert self.nspawn.poll() is None, "the machine does not boot:\n" + log.read_text()

    def booted(self):
        """Nothing is run in a child of systemd-nspawn before it is the machine's systemd."""
        for pid in children(self.nspawn):
            process = Path("/proc", pid)
            if (process / "comm").read_text() == "systemd\n" and (process / "root").samefile(self.root):
                self.init = pid
                return self.run("systemctl is-system-running", check=False).strip() in ("running", "degraded")
        return False

    def halt(self):
        if self.nspawn is not None:
            self.nspawn.send_signal(signal.SIGTERM)  # an orderly shutdown
            self.nspawn.wait(180)
        self.nspawn = self.init = None

    def run(self, line, check=True):
        """A line of shell, as the machine's root."""
        clean = ["env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive"]
        enter = ["nsenter", "--target", self.init, "--all", "--root", "--wd"]
        return run(*enter, *clean, "sh", "-ec", line, check=check, stdin=subprocess.DEVNULL, timeout=300)

    def client(self, *argv, **more):
        return client(self.init, *argv, **more)


def client(pid, *argv, **more):
    """Runs a program of the host in the network of a process: clients' libraries must not hide a missing dependency."""
    assert not os.path.samefile("/proc/%s/ns/net" % pid, "/proc/self/ns/net"), "that is the host's network"
    return run("nsenter", "--target", pid, "--net", *argv, timeout=60, **more).strip()
