"""The systemd unit as installed: its paths exist, and the daemon lives with the unit's filter."""

import ctypes
import os
import platform
import re
import site
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from node import BUILD, Node
from runner import TOP, Skip, run_tests, skip_if_sanitized, test
from wire import Amqp, Kafka, Resp, batch

UNIT = "conf/unit/gomsgd.service"
PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
KILL_PROCESS, ALLOW = 0x80000000, 0x7FFF0000
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06  # BPF: a word of seccomp_data, a jump, a verdict


def settings(path):
    """What the unit sets, in order: (name, value)."""
    with open(path) as f:
        return [line.rstrip("\n").split("=", 1) for line in f if re.match(r"\w+=", line)]


def calls_of(group):
    """The system calls of a group of systemd's, with the groups in it."""
    said = subprocess.run(["systemd-analyze", "syscall-filter", group], capture_output=True, text=True, check=True)
    words = [w for line in said.stdout.splitlines()[1:] if not line.strip().startswith("#") for w in line.split()]
    return set().union(*(calls_of(w) if w.startswith("@") else {w} for w in words))


def allowed_calls(path):
    """The first SystemCallFilter allows, those with ~ take away."""
    allowed = set()
    for name, value in settings(path):
        if name == "SystemCallFilter":
            named = set().union(*(calls_of(w) if w.startswith("@") else {w} for w in value.lstrip("~").split()))
            allowed = allowed - named if value.startswith("~") else allowed | named
    return allowed


def numbers():
    """The numbers of this machine's system calls, by the kernel's header."""
    said = subprocess.run(
        ["cc", "-E", "-dM", "-include", "sys/syscall.h", "-x", "c", "/dev/null"],
        capture_output=True,
        text=True,
        check=True,
    )
    return {n: int(v) for n, v in re.findall(r"^#define __NR_(\w+) (\d+)$", said.stdout, re.MULTILINE)}


def filter_for(allowed):
    """A BPF program that ends the process at any other call."""
    known = numbers()
    code = [struct.pack("HBBI", LOAD, 0, 0, 0)]
    for number in sorted(known[name] for name in allowed if name in known):
        code += [struct.pack("HBBI", JUMP_IF_EQUAL, 0, 1, number), struct.pack("HBBI", RETURN, 0, 0, ALLOW)]
    return b"".join(code + [struct.pack("HBBI", RETURN, 0, 0, KILL_PROCESS)])


def run_confined(command):
    """Becomes the command, under the filter."""
    program = filter_for(allowed_calls(os.path.join(BUILD, UNIT)))
    code = ctypes.create_string_buffer(program)
    fprog = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(program) // 8, ctypes.addressof(code)))
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    assert prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
    assert prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, fprog, 0, 0) == 0
    os.execv(command[0], command)


@test("slow")
def the_installed_unit_names_what_is_there():
    with tempfile.TemporaryDirectory() as root:
        env = {k: v for k, v in os.environ.items() if not k.startswith(("MAKE", "MFLAGS"))}
        # Other tests are running these programs, so make must not link them again.
        install = ["-o", "gomsgd", "-o", "gomsgctl", "-o", "Makefile", "install-exec-am", "install-data-am"]
        subprocess.run(["make", "-s", *install, "DESTDIR=" + root], cwd=BUILD, env=env, check=True, capture_output=True)
        (unit,) = [os.path.join(d, f) for d, _, files in os.walk(root) for f in files if f == "gomsgd.service"]
        command = dict(settings(unit))["ExecStart"].split()
        config = command[command.index("--config") + 1]
        subprocess.run(
            [root + command[0], "--check-config", "--config", root + config], check=True, capture_output=True
        )


@test
def the_unit_lets_the_audit_file_be_where_the_docs_put_it():
    page = TOP.joinpath("docs", "security", "authorization.md").read_text()
    (folder,) = re.findall(r"file: /var/log/(\w+)/", page)
    assert dict(settings(os.path.join(BUILD, UNIT))).get("LogsDirectory") == folder


@test
def systemd_rates_the_exposure_below_2():
    command = ["systemd-analyze", "security", "--offline=true", "--threshold=19", os.path.join(BUILD, UNIT)]
    said = subprocess.run(command, capture_output=True, text=True, check=False)
    assert said.returncode == 0 and "Overall exposure" in said.stdout, said


@test
def the_daemon_lives_with_the_units_filter():
    """Any call that the unit denies ends the process here; the unit itself answers EPERM."""
    assert "ProcSubset" not in dict(settings(os.path.join(BUILD, UNIT))), "/proc/sys/kernel/random/boot_id is hidden"
    skip_if_sanitized("its runtime makes system calls of its own")
    if platform.machine() != "x86_64":
        raise Skip("the system call filter is written for x86_64")
    with Node(prefix=[sys.executable, __file__, "--confined"]) as node:
        config = Path(node.root, "gomsg.yaml")
        config.write_text("node:\n  threads: 2\n")
        node.args += ["--config", str(config)]
        node.start()
        resp = Resp(node.ports["resp"])
        assert resp.call("CONFIG", "SET", "slowlog-max-len", 77) == resp.call("CONFIG", "REWRITE") == b"OK"
        assert "77" in config.read_text()
        assert resp.call("SET", "a", "b") == b"OK" and resp.call("GET", "a") == b"b"
        kafka = Kafka(node.ports["kafka"])
        kafka.create_topic("t", 1)
        assert kafka.produce("t", 0, batch([b"x"]), acks=-1)[0] == 0
        amqp = Amqp(node.ports["amqp"])
        amqp.declare("q")
        amqp.confirm_select()
        amqp.publish("q", b"x")
        assert amqp.confirmed()
        node.stop()
        node.start()
        assert Resp(node.ports["resp"]).call("GET", "a") == b"b"
        node.stop()


if sys.argv[1:2] == ["--confined"]:
    run_confined(sys.argv[2:])
run_tests()
