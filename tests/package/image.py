"""conf/Containerfile, built by buildah on a local root, and run without a container engine."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

from debian_container import children, client, run
from install_lifecycle import read, write
from node import eventually

OTHER = "192.0.2.1"  # an address of the container's own network that is not loopback


def buildah(work, *argv):
    store = ["--root", work / "store", "--runroot", work / "run", "--storage-driver=vfs"]
    return run("buildah", *store, *argv).strip()


def build(work, base, source, debs):
    """The image's files and its settings."""
    container = buildah(work, "from", "scratch")
    buildah(work, "add", container, base, "/")
    buildah(work, "commit", "--rm", container, "localhost/base")
    options = ["--isolation=chroot", "--format=docker", "--pull-never", "--build-arg=BASE=localhost/base"]
    if debs is not None:
        (work / "packages").mkdir()
        for deb in debs:
            shutil.copy(deb, work / "packages")
        options.append("--build-context=packages=%s/packages" % work)
    buildah(work, "build", *options, "-f", source / "conf" / "Containerfile", "-t", "localhost/gomsg", source)
    settings = json.loads(buildah(work, "inspect", "--type=image", "localhost/gomsg"))["Docker"]["config"]
    return Path(buildah(work, "mount", buildah(work, "from", "--pull-never", "localhost/gomsg"))), settings


@contextlib.contextmanager
def running(work, root, settings):
    """The entry point as the image's user and as the first process of new namespaces; yields its pid."""
    user, group = settings["User"].split(":")
    network = 'ip link set lo up; ip address add %s dev lo; exec "$@"' % OTHER
    argv = ["unshare", "--net", "sh", "-ec", network, "-", "unshare", "--pid", "--kill-child", "--mount-proc"]
    argv += ["--root=%s" % root, "--setuid=" + user, "--setgid=" + group, *settings["Entrypoint"]]
    with open(work / "gomsgd.log", "a") as log:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stderr=log)
    pid = None
    try:
        pid = eventually(lambda: [child for child in children(process) if is_server(child)], 60, retry=OSError)[0]
        eventually(lambda: client(pid, "curl", "-fsS", "http://%s:15672/readyz" % OTHER), 60, 0.2, retry=AssertionError)
        yield pid
    finally:
        if pid is None:
            process.kill()
        else:
            os.kill(int(pid), signal.Signals[settings["StopSignal"]])
        code = process.wait(120)
    assert code == 0, code


def is_server(pid):
    return Path("/proc", pid, "exe").readlink().name == "gomsgd"


def try_out(base, source, debs):
    work = base.with_name("image")
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir()
    root, settings = build(work, base, source, debs)
    inside = ["chroot", "--userspec=" + settings["User"], root]
    with running(work, root, settings) as pid:
        write(lambda *argv, **more: client(pid, *argv, **more), "image")
        assert "NOAUTH" in client(pid, "redis-cli", "-h", OTHER, "GET", "image")
        client(pid, *inside, "gomsgctl", "user", "add", "app", "secret")
        assert (
            client(pid, "redis-cli", "--no-auth-warning", "-u", "redis://app:secret@" + OTHER, "GET", "image")
            == "image"
        )
        login = ["-Xsecurity.protocol=sasl_plaintext", "-Xsasl.mechanism=PLAIN", "-Xsasl.username=app"]
        assert "events" in client(pid, "kcat", "-L", "-b", OTHER + ":9092", *login, "-Xsasl.password=secret")
        client(pid, "amqp-declare-queue", "-u", "amqp://app:secret@" + OTHER, "-q", "other")
    with running(work, root, settings) as pid:
        read(lambda *argv: client(pid, *argv), "image")
        client(pid, *inside, *settings["Healthcheck"]["Test"][1:])
        for check in "valkey-cli ping", "rabbitmqctl status", "nc -z 127.0.0.1 9092", "curl -f 127.0.0.1:15672/readyz":
            client(pid, *inside, *check.split())
    shutil.rmtree(work)
