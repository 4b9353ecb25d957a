"""What docs/start/install.md promises of the packages, step by step on one machine."""

import re
import shutil

from debian_container import Machine, run
from node import eventually

CONFIG = "/etc/gomsg/gomsg.yaml"
INSTALL = "dpkg -i /packages/gomsg_*.deb /packages/gomsgctl_*.deb"
KCAT = ("kcat", "-q", "-b", "127.0.0.1:9092", "-t", "events", "-p", "0")
AMQP = ("--server", "127.0.0.1")


def write(client, word):
    """The word as a key, an event and a queue's message."""
    assert client("redis-cli", "SET", word, word) == "OK"
    client(*KCAT, "-P", input=word)
    client("amqp-declare-queue", *AMQP, "-d", "-q", word)
    client("amqp-publish", *AMQP, "-p", "-r", word, "-b", word)
    # amqp-publish waits for no confirm.
    url = "http://127.0.0.1:15672/api/queues/%2f/" + word
    eventually(
        lambda: re.search(r'"messages": ?1\b', client("curl", "-sS", "-u", "guest:guest", url)),
        60,
        0.2,
        retry=AssertionError,
    )


def read(client, word):
    assert client("redis-cli", "GET", word) == word
    assert word in client(*KCAT, "-C", "-e").split()
    assert client("amqp-get", *AMQP, "-q", word) == word


def service(machine, name):
    return machine.run("systemctl show --value -p %s gomsgd" % name).strip()


def next_version(debs):
    """The server's package again, with a higher version and a line more in its configuration."""
    (deb,), tree = debs.glob("gomsg_*.deb"), debs / "next"
    shutil.rmtree(tree, ignore_errors=True)
    run("dpkg-deb", "--raw-extract", deb, tree)
    run("sed", "-i", "s/^Version: .*/&+next/", tree / "DEBIAN" / "control")
    run("sed", "-i", "$a# a new option", str(tree) + CONFIG)
    run("dpkg-deb", "-Znone", "--build", tree, debs / "next.deb")
    return "/packages/next.deb"


def install(machine):
    machine.run(INSTALL)
    assert service(machine, "ActiveState") == "active", machine.run("journalctl -u gomsgd")
    assert machine.run("stat -c %U /proc/" + service(machine, "MainPID")) == "gomsg\n"
    modes = machine.run("stat -c '%F %U:%G %a' /var/lib/gomsg " + CONFIG)
    assert modes == "directory gomsg:gomsg 750\nregular file root:gomsg 640\n", modes
    for word in ("upgrade", "boot", "remove", "purge"):
        write(machine.client, word)
    machine.run("gomsgctl status; runuser -u gomsg gomsgctl status")
    machine.run("cd /usr/share; ls man/man8/gomsgd.8.gz man/man1/gomsgctl.1.gz bash-completion/completions/gomsgctl")


def edit(machine):
    before = service(machine, "MainPID")
    machine.run("sed -i 's/^  max_arguments: .*/  max_arguments: many/' %s; ! systemctl reload gomsgd" % CONFIG)
    assert service(machine, "MainPID") == before
    machine.run("sed -i 's/^  max_arguments: .*/  max_arguments: 4242/' %s; systemctl reload gomsgd" % CONFIG)
    eventually(lambda: is_edited(machine), 60, 0.2)


def is_edited(machine):
    return "4242" in machine.run("gomsgctl config get resp.max_arguments")


def upgrade(machine, package):
    before = service(machine, "MainPID")
    machine.run("dpkg --force-confold -i " + package)
    assert service(machine, "MainPID") not in (before, "0")
    assert is_edited(machine)
    assert machine.run("stat -c '%G %a' " + CONFIG) == "gomsg 640\n"
    machine.run("grep 'a new option' %s.dpkg-dist" % CONFIG)
    read(machine.client, "upgrade")


def remove(machine, how):
    pid = service(machine, "MainPID")
    machine.run("dpkg --%s gomsg gomsgctl; test ! -e /proc/%s; test ! -e /usr/sbin/gomsgd" % (how, pid))
    assert machine.run("stat -c %U /var/lib/gomsg/node.id") == "gomsg\n"
    assert (machine.root / "etc/gomsg").exists() == (how == "remove")
    machine.run(INSTALL.replace("-i", "--force-confold -i"))
    assert is_edited(machine) == (how == "remove")
    read(machine.client, how)


def of_a_node(base, debs):
    with Machine(base, debs) as machine:
        install(machine)
        edit(machine)
        upgrade(machine, next_version(debs))
        machine.halt()
        machine.boot()
        read(machine.client, "boot")
        remove(machine, "remove")
        remove(machine, "purge")


def of_a_masked_node(base, debs):
    """A node that has started once belongs to a cluster of its own, and cannot join another."""
    with Machine(base, debs) as machine:
        machine.run("systemctl mask gomsgd; %s; test ! -e /var/lib/gomsg" % INSTALL)
        machine.run("sed -i 's/^  seeds: .*/  seeds: [127.0.0.1:9000]/' " + CONFIG)
        machine.run("systemctl unmask gomsgd; systemctl enable --now gomsgd; gomsgctl cluster health --wait")
        assert "cluster_enabled:1" in machine.client("redis-cli", "INFO", "cluster")


def beside_another_server(base, debs):
    with Machine(base, debs) as machine:
        machine.run("systemd-run --unit=other --socket-property=ListenStream=127.0.0.1:6379 true; " + INSTALL)
        eventually(
            lambda: "127.0.0.1:6379" in machine.run("journalctl -u gomsgd --grep level=error"),
            60,
            0.2,
            retry=AssertionError,  # journalctl fails while nothing matches
        )
        machine.run("systemctl stop other.socket; systemctl reset-failed; systemctl start gomsgd; gomsgctl status")
