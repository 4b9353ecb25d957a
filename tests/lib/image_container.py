"""The image's file system and entrypoint in new namespaces, without a container engine. Needs root.

/usr and /etc are overlays of this machine's. Clients run in a second network namespace.
"""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from node import BUILD, eventually
from runner import TOP, Skip
from server_checks import crash_report, fail_on, problems_in

ADDRESS = "192.0.2.1"
UID = 10001
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
MOUNTS = """
cd "$1"; mkdir scratch; mount -t tmpfs -o mode=755 none scratch; cd scratch
mkdir -p root/proc root/dev; mkdir -m 1777 root/tmp
for dir in usr etc; do
    mkdir root/$dir upper-$dir work-$dir
    mount -t overlay -o lowerdir=/$dir,upperdir=upper-$dir,workdir=work-$dir none root/$dir
done
for dir in bin sbin lib lib64; do ln -s usr/$dir root/$dir; done
mount --rbind /proc root/proc; mount --rbind /dev root/dev; mount -t tmpfs none root/dev/shm
"""
INSTALL = """
cd "$1"; rm -rf etc/redis etc/valkey etc/rabbitmq etc/kafka etc/gomsg etc/hosts etc/resolv.conf
install "$2/gomsgd" usr/sbin; install "$2/gomsgctl" usr/bin; install -D -t etc/gomsg "$3/conf/gomsg.yaml"
cp "$4" etc/hosts
chroot . sh -s 10001:10001 <"$3/conf/container-setup"
"""


def run(argv, check=False, **more):
    done = subprocess.run([str(a) for a in argv], capture_output=True, text=True, timeout=120, check=False, **more)
    assert not check or done.returncode == 0, done
    return done


class Container:
    def __init__(self, names=("broker",)):
        if os.getuid() != 0:
            raise Skip("network namespaces: not root")
        if run(["unshare", "-mn", "ip", "link", "add", "type", "veth"]).returncode != 0:
            raise Skip("no network namespace is available")
        self.dir = Path(tempfile.mkdtemp(prefix="gomsg-image-"))
        self.root = self.dir / "scratch/root"
        self.holders, self.process, self.env = [], None, {}
        self.serves = False
        self.mounts = []
        try:
            self._build(names)
        except BaseException:
            self.__exit__()
            raise

    def _namespace(self):
        argv = ["unshare", "-mn", "sh", "-ec", "ip link set lo up; echo; exec cat"]
        holder = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.holders.append(holder)
        assert holder.stdout.readline()
        return ["nsenter", "-t", str(holder.pid), "-m", "-n"]

    def _build(self, names):
        self.inside, self.outside = self._namespace(), self._namespace()
        self.kafka_topics = self.dir / "kafka-topics"  # for clients: unlike kcat, it does not retry
        self.kafka_topics.symlink_to(Path(BUILD, "gomsgctl").resolve())
        hosts = self.dir / "hosts"
        hosts.write_text(f"127.0.0.1 localhost\n{ADDRESS} {' '.join(names)}\n")
        if run([*self.inside, "sh", "-ec", MOUNTS, "-", self.dir], umask=0o22).returncode != 0:
            raise Skip("no mount namespace is available")
        run([*self.inside, "sh", "-ec", INSTALL, "-", self.root, Path(BUILD).resolve(), TOP, hosts], True, umask=0o22)
        run([*self.outside, "mount", "--bind", hosts, "/etc/hosts"], True)
        run([*self.inside, *f"ip link add eth0 type veth peer eth0 netns {self.holders[1].pid}".split()], True)
        for namespace, address in (self.inside, ADDRESS), (self.outside, "192.0.2.2"):
            run([*namespace, "sh", "-ec", f"ip address add {address}/24 dev eth0; ip link set eth0 up"], True)

    def mount(self, target, text=None):
        """Mounts a new volume, or a file with `text`. Returns its path outside the container."""
        source = self.dir / target.replace("/", "_")
        if text is None:
            source.mkdir()
        else:
            source.write_text(text)
        os.chown(source, UID, UID)
        self.mounts.append((source, f"{self.root}{target}"))
        create = 'mkdir -p "$2"' if text is None else 'test -e "$2" || install -D /dev/null "$2"'
        run([*self.inside, "sh", "-ec", create + '; mount --bind "$1" "$2"', "-", source, f"{self.root}{target}"], True)
        return source

    def reset(self):
        """Stops the server, and removes its data and all mounts."""
        self.stop()
        script = f"rm -rf {self.root}/var/lib/gomsg/* {self.root}/dev/shm/*"
        for source, target in reversed(self.mounts):
            script += f"; umount {target}; rm -r {source}; find {target} -maxdepth 0 -type f -empty -delete"
        self.mounts = []
        run([*self.inside, "sh", "-ec", script], True)

    def _argv(self, argv):
        env = {"PATH": PATH, "GOMSG_NODE_THREADS": "1", "GOMSG_CLUSTER_TOTAL_PARTITIONS": "2", **self.env}
        variables = [f"{name}={value}" for name, value in env.items()]
        return [*self.inside, "chroot", f"--userspec={UID}:{UID}", self.root, "env", "-i", *variables, *argv]

    def start(self, *command, until="ready", **env):
        """Returns True when the node is ready, or False if the container exits."""
        self.stop()
        self.env = env
        with open(self.dir / "log", "w") as log:
            argv = self._argv(["gomsg-entrypoint", *command])
            self.process = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        eventually(
            lambda: self.process.poll() is not None or self.shell("gomsgctl check " + until).returncode == 0, 60, 0.1
        )
        self.serves = self.process.poll() is None
        return self.serves

    def stop(self):
        """Fails the test if the server crashed, or if it logged an error or exited after it had started."""
        if self.process is None:
            return
        served, self.serves = self.serves, False
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGTERM)
            self.process.wait(120)
        elif served:
            fail_on([f"the container exited by itself with code {self.process.returncode}:\n{self.log()}"])
        fail_on(problems_in(self.log()) if served else list(filter(None, [crash_report(self.log())])))

    def log(self):
        return (self.dir / "log").read_text()

    def shell(self, command):
        return run(self._argv(["sh", "-c", command]))

    def client(self, command):
        return run([*self.outside, "env", "no_proxy=*", "sh", "-c", command])

    def __enter__(self):
        return self

    def __exit__(self, *error):
        try:
            self.stop()
        finally:
            if any(error) and self.process is not None:
                print(self.log())
            for holder in self.holders:
                holder.communicate()
            shutil.rmtree(self.dir, ignore_errors=True)
