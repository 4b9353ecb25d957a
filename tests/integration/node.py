"""Real gomsgd processes for the tests: start, kill, restart, look at what they say.

Python's standard library only. A Node owns a data directory (removed at the end unless asked to be kept) and at most one process. A restart keeps the ports, so
that clients can come back.

A test fails if its node exits undeclared, or logs a crash, a sanitizer report or an undeclared error (server_checks.py). kill(), stop() and wait() declare an exit,
and so does catching StartError.
"""
import contextlib
import ctypes
import fcntl
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
import urllib.request

from harness_settings import BUILD, PATIENCE, SHORT, THREADS  # noqa: F401
from server_checks import FENCING, WEAK_ACKS, crash_report, declared, fail_on, open_nodes, require_faults, sanitizer_report, undeclared_errors  # noqa: F401
from waiting import UNREACHABLE, CtlError, WaitTimeout, eventually  # noqa: F401
from wire import Kafka, Resp

PROTOCOLS = ("resp", "kafka", "amqp", "http")
LOG_MARKERS = {"ready": 'msg="ready"', "resp": 'msg="listening" protocol=resp'}


class StartError(Exception):
    """The node refused to start; str() is what it said."""


class Ports:
    """Ports for nodes that may be restarted: not of those that the system gives to outgoing connections, one of which could have it while its node is down; and of a block that no
    other test process of this machine uses at the same time."""
    FIRST, BLOCK, BLOCKS = 10000, 250, 40

    def __init__(self):
        for n in random.sample(range(self.BLOCKS), self.BLOCKS):
            path = os.path.join(tempfile.gettempdir(), "gomsg-it-ports-%d.lock" % n)
            self.lock = open(path, "r" if os.path.exists(path) else "a")  # it may be another user's; held while this process lives
            try:
                fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except OSError:
                self.lock.close()
        self.first, self.next = self.FIRST + n * self.BLOCK, 0

    def take(self):
        for _ in range(self.BLOCK):
            port = self.first + self.next % self.BLOCK
            self.next += 1
            with socket.socket() as s:
                try:
                    s.bind(("127.0.0.1", port))
                    return port
                except OSError:
                    pass
        raise AssertionError("no free port from %d on" % self.first)


ports = None


def free_port():
    global ports
    if ports is None:
        ports = Ports()
    return ports.take()


class Node:
    """Standalone on 127.0.0.1, unless a Cluster (tests/lib/local_cluster.py) has made it."""

    cluster = None
    name = "gomsgd"
    host = "127.0.0.1"
    start_waits_for = "ready"

    def __init__(self, *args, data=None, env=None, prefix=(), keep=False, ports=None):
        self.args = list(args)
        self._reap_lock, self._sent = threading.Lock(), set()  # the signals with which the test ends the process
        self.env = dict(env or {})  # in addition to ours
        self.prefix = list(prefix)  # words in front of the program that keep its process id
        self.program = os.path.join(BUILD, "gomsgd")
        self.keep = keep
        self.root = data or tempfile.mkdtemp(prefix="gomsg-it-")
        self.data = os.path.join(self.root, "data")
        self.log_path = os.path.join(self.root, "gomsgd.log")
        self.ports = ports or {p: free_port() for p in PROTOCOLS}
        self.process = None
        self.paused = False
        self.starts = 0
        self.exit_code = None       # of the last process
        self.undeclared_exits = []  # their exit codes
        self._raised, self._may_kill_itself = [], False
        self._run_start = self._checked = self._log_size()  # offsets in the log
        open_nodes.append(self)

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        try:
            # Nothing is wrong: end it in order, which also tells what a sanitizer has to say.
            if kind is None and self.alive():
                self._terminate()
                self._await_clean_exit()
        finally:
            fail_on(self.close(show_log=kind is not None))

    def close(self, show_log=False):
        """Kills the process and removes its files. Returns the problems that were not reported yet."""
        self._kill()
        problems = self.problems()
        if show_log:
            warnings = [line for line in self.log().splitlines() if " level=warn " in line]
            print("---- %s (last warnings)" % self.log_path, *warnings[-15:], sep="\n")
            print("---- %s (last lines)" % self.log_path, self.tail(), sep="\n", flush=True)
        if not self.keep:
            shutil.rmtree(self.root, ignore_errors=True)
        if self in open_nodes:
            open_nodes.remove(self)
        return problems

    # ---- the process -----------------------------------------------------------------------------------------------
    def listen_options(self):
        return ["--%s.listen=%s:%d" % (p, self.host, self.ports[p]) for p in PROTOCOLS if p in self.ports]

    def _file_has_secret(self):
        files = [pathlib.Path(a.removeprefix("--config=")) for a in self.args if a.startswith("--config=")]
        return any(f.exists() and re.search(rb"\bsecret: *[^' ]|\bsecret: *'[^']", f.read_bytes()) for f in files)

    def harness_options(self):
        """Each node stands for a machine. Leaves alone what the test sets itself, and earlier releases."""
        own = " ".join([*self.args, *getattr(self.cluster, "config", ())])
        has_seeds = "--cluster.seeds=127." in own or (self.cluster is not None and self.cluster.net is None)
        secret = ["--cluster.secret=of the tests"] * (has_seeds and "cluster.secret" not in own and not self._file_has_secret())
        if self.program != os.path.join(BUILD, "gomsgd"):
            return secret
        options = {} if self.cluster is None else {"node.machine": os.path.basename(self.root)}
        if has_seeds:  # the harness has not reserved that port
            options["resp.replica_port_offset"] = "0"
        if "--config" not in own:  # most tests create users, and then inspect the node without a login
            options["security.trust_loopback"] = "true"
        if declared.weak_acks and "--config" not in own:
            options |= WEAK_ACKS
        return secret + ["--%s=%s" % option for option in options.items() if option[0] not in own]

    def command(self):
        options = self.listen_options() if self.cluster is None else self.cluster.options_of(self)
        if self.cluster is None and declared.threads:  # no test depends on the number of cores
            options.append("--node.threads=%d" % declared.threads)
        return self.prefix + [self.program, "--node.data_dir=" + self.data] + options + self.harness_options() + self.args

    def start(self, wait="default", timeout=30, env=None):
        """Starts the process and waits until it is "ready", or only listening for "resp", or (None) not at all."""
        assert not self.alive(), "%s runs already" % self.name
        self.check()
        self._run_start = self._log_size()
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command(), stderr=log, stdout=log, stdin=subprocess.DEVNULL, env={**os.environ, **self.env, **(env or {})})
        self.starts += 1
        self._may_kill_itself = ":kill" in {**self.env, **(env or {})}.get("GOMSG_FAILPOINT", "")
        if wait := self.start_waits_for if wait == "default" else wait:
            self._await_log(wait, timeout)
        return self

    def begin(self):
        """Starts a node that cannot become ready without others."""
        return self.start(wait="resp")

    def wait_ready(self, timeout=30):
        self._await_log("ready", timeout)
        return self

    def _await_log(self, state, timeout):
        deadline = time.monotonic() + timeout * PATIENCE
        while LOG_MARKERS[state] not in self.last_run():
            if not self.alive():
                self.accept_error_exit()
                if crash_report(self.last_run()) is None:  # its errors are in the exception
                    self._checked = self._log_size()
                raise StartError(self.last_run())
            if time.monotonic() > deadline:
                raise StartError("not %s after %d s:\n%s" % (state, timeout, self.last_run()))
            time.sleep(0.01)
        for p, address in re.findall(r'msg="listening" protocol=(\w+) address=\S+:(\d+)', self.last_run()):
            self.ports[p] = int(address)

    @property
    def control(self):
        """The control socket: Resp(node.control) may change things by GOMSG without a login."""
        return os.path.join(self.data, "ctl.sock")

    @property
    def address(self):
        """Of the cluster bus."""
        return "%s:%d" % (self.host, self.bus)

    @property
    def pid(self):
        return self.process.pid

    def _inject_fault(self):
        if self.cluster is not None:
            require_faults(not self.cluster.long_timers)

    def signal(self, number):
        if number in (signal.SIGSTOP, signal.SIGKILL, signal.SIGTERM):
            self._inject_fault()
        if number == signal.SIGSTOP:
            stop_process(self.pid)
        else:
            self.process.send_signal(number)
        self.paused = {signal.SIGSTOP: True, signal.SIGCONT: False}.get(number, self.paused)

    def pause(self):
        self.signal(signal.SIGSTOP)

    def resume(self):
        if self.process is not None:
            self.signal(signal.SIGCONT)

    def _reap(self, process):
        """Waits for the process, and records its exit unless the test asked for it. Any thread may see the exit first."""
        code = process.wait()
        with self._reap_lock:
            if self.process is not process:
                return
            # A process that has just started has not blocked SIGTERM yet.
            is_clean = code == 0 or (code == -signal.SIGTERM and not self.last_run())
            if not (is_clean and signal.SIGTERM in self._sent) and not (code == -signal.SIGKILL and signal.SIGKILL in self._sent):
                self.undeclared_exits.append(code)
            self.exit_code, self.process, self.paused, self._sent = code, None, False, set()

    def _end_with(self, number):
        """Returns the process, or None if it had ended already."""
        with self._reap_lock:
            if self.process is not None:
                self._sent.add(number)
                self.process.send_signal(number)
            return self.process

    def alive(self):
        process = self.process
        if process is not None and process.poll() is not None:
            self._reap(process)
        return self.process is not None

    def kill(self):
        """SIGKILL, as a crash would end it."""
        self._inject_fault()
        self._kill()

    def _kill(self):
        if self.alive() and (process := self._end_with(signal.SIGKILL)):
            self._reap(process)

    def wait(self, timeout=30, crash=False):
        """Waits for an exit that the test has caused; its exit code (negative: the signal). A crash must be declared."""
        self._inject_fault()
        if process := self.process:
            process.wait(timeout * PATIENCE)
            self._reap(process)
        if self.undeclared_exits and (crash or self.exit_code >= 0 or -self.exit_code in (signal.SIGKILL, signal.SIGTERM)):
            self.undeclared_exits.pop()
        if crash:
            self._checked = self._log_size()
        return self.exit_code

    def accept_error_exit(self):
        """Declares that the node may have exited by itself, with an error or at a failpoint that kills it."""
        self.alive()
        self.undeclared_exits = [code for code in self.undeclared_exits if code < 0 and not (self._may_kill_itself and code == -signal.SIGKILL)]

    def stop(self, timeout=30):
        """SIGTERM, an orderly end."""
        self._inject_fault()
        if self.alive():
            self._terminate()
            self._await_clean_exit(timeout)
        self.check()

    def _terminate(self):
        self.resume()
        self._end_with(signal.SIGTERM)

    def _await_clean_exit(self, timeout=30):
        process = self.process
        if process is None:  # another thread has reaped it
            return
        try:
            process.wait(timeout * PATIENCE)
        except subprocess.TimeoutExpired:
            raise AssertionError("%s has not exited %d s after SIGTERM:\n%s" % (self.name, timeout * PATIENCE, self.tail())) from None
        self._reap(process)

    def restart(self, **kwargs):
        self.kill()
        return self.start(**kwargs)

    # ---- what fails a test --------------------------------------------------------------------------------------------
    def problems(self):
        """Undeclared exits, crashes and errors since the last call."""
        self.alive()
        size = self._log_size()
        log = self._log_from(self._checked, size)
        self._checked = size
        found = ["exited by itself with code %d:\n%s" % (code, self.tail(10)) for code in self.undeclared_exits]
        self.undeclared_exits = []
        found += ["crashed: " + report for report in [crash_report(log)] if report]
        found += ["logged an undeclared error: " + line for line in undeclared_errors(log)[:5]]
        if self.cluster is not None and self.cluster.forbids_fencing:
            found += ["logged a fencing in a test without faults: " + line for line in log.splitlines() if FENCING in line]
        found, self._raised = self._raised + ["%s %s" % (self.name, problem) for problem in found], []
        return found

    def check(self):
        self._raised = self.problems()  # reported again at the end, in case the test catches the exception
        fail_on(self._raised)

    # ---- its disk -------------------------------------------------------------------------------------------------------------
    def wipe(self):
        """An empty disk in place of the old one; the process must have ended."""
        assert self.process is None
        shutil.rmtree(self.data, ignore_errors=True)

    def copy_disk(self, name="copy"):
        """Copies the data directory of a node that does not run (or is paused); restore_disk puts it back."""
        assert self.process is None or self.paused
        target = os.path.join(self.root, name)
        shutil.rmtree(target, ignore_errors=True)
        subprocess.run(["cp", "-a", "--reflink=auto", "--sparse=always", self.data, target], check=True)
        for leaf in ("ctl.sock", "gomsgd.pid"):
            path = os.path.join(target, leaf)
            if os.path.exists(path):
                os.unlink(path)
        return target

    def restore_disk(self, path):
        assert self.process is None
        shutil.rmtree(self.data, ignore_errors=True)
        subprocess.run(["cp", "-a", "--reflink=auto", "--sparse=always", path, self.data], check=True)

    def preload(self, name):
        """From the next start on it runs with tests/fault/NAME_shim.c. The path of the page of zeros through which that is told what to do."""
        path, variable = os.path.join(self.root, name), name.upper() + "_SHIM"
        if variable not in self.env:
            self.env.update({"LD_PRELOAD": self.cluster.shim(name), variable: path,
                             "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"})
            with open(path, "wb") as f:
                f.truncate(4096)
        return path

    def set_clock(self, offset_s):
        """The wall clock is off by so much: from the next start on the first time, at once afterwards. Monotonic clocks are left alone."""
        with open(self.preload("clock"), "r+b") as f:  # in one write, as the process reads it at any time
            f.write((b"%+d" % int(offset_s * 1e6)).ljust(64, b"\0"))

    # ---- looking at it ------------------------------------------------------------------------------------------------
    def _log_size(self):
        return os.path.getsize(self.log_path) if os.path.exists(self.log_path) else 0

    def _log_from(self, start, end=None):
        if not os.path.exists(self.log_path):
            return ""
        with open(self.log_path, "rb") as f:
            f.seek(start)
            return f.read(-1 if end is None else max(end - start, 0)).decode(errors="replace")

    def log(self):
        return self._log_from(0)

    def last_run(self):
        return self._log_from(self._run_start)

    def tail(self, n=30):
        return "\n".join(self.log().splitlines()[-n:])

    def resp(self, timeout=6 * PATIENCE):
        return Resp(self.ports["resp"], host=self.host, timeout=timeout)

    def kafka(self, timeout=6 * PATIENCE):
        return Kafka(self.ports["kafka"], host=self.host, timeout=timeout)

    def gomsg(self, *words):
        return json.loads(self.resp(20 * PATIENCE).call("GOMSG", *words))

    def status(self):
        return self.gomsg("cluster", "group")

    def ctl(self, *verb, timeout=30, check=True):
        """gomsgctl over the node's control socket: the JSON it answers, or the text when it is none. `check`: an exit code that is not 0 is an error."""
        argv = [os.path.join(BUILD, "gomsgctl"), "--data-dir=" + self.data, "--json"] + [str(v) for v in verb]
        r = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=timeout * PATIENCE, stdin=subprocess.DEVNULL)
        if r.returncode != 0 and (check or not r.stdout):
            raise CtlError("gomsgctl %s on %s: %s" % (" ".join(map(str, verb)), self.name, (r.stderr or r.stdout).strip()[:500]))
        try:
            return json.loads(r.stdout)
        except ValueError:
            return r.stdout

    def http(self, path):
        with urllib.request.urlopen("http://%s:%d%s" % (self.host, self.ports["http"], path), timeout=10 * PATIENCE) as r:
            return r.read().decode()

    def ready(self):
        try:
            return json.loads(self.http("/readyz"))
        except OSError as e:
            return json.loads(e.read().decode()) if hasattr(e, "read") else {}

    def state(self):
        return self.ready().get("cluster", "")

    def is_ready(self):
        return self.ready().get("ready", False)

    def metric(self, name):
        """The sum of a metric over its labels; 0 when it was never seen."""
        total = 0.0
        for line in self.http("/metrics").splitlines():
            m = re.match(r"^%s(\{[^}]*\})? (\S+)" % re.escape(name), line)
            if m:
                total += float(m.group(2))
        return total

    def rss(self):
        with open("/proc/%d/statm" % self.pid) as f:
            return int(f.read().split()[1]) * os.sysconf("SC_PAGESIZE")

    def cpu_seconds(self):
        with open("/proc/%d/stat" % self.pid) as f:
            fields = f.read().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def open_files(self):
        return len(os.listdir("/proc/%d/fd" % self.pid))

    def open_sockets(self):
        """Descriptors of files come and go with the logs; those of clients must go with them."""
        n, folder = 0, "/proc/%d/fd" % self.pid
        for fd in os.listdir(folder):
            try:
                n += os.readlink(os.path.join(folder, fd)).startswith("socket:")
            except OSError:
                pass
        return n


def waits_for_condition(task):
    """Whether a stopped thread was interrupted in pthread_cond_timedwait, where it holds no lock."""
    futex, wait_bitset = {"x86_64": "202", "aarch64": "98"}[os.uname().machine], 9
    number, *arguments = (task / "syscall").read_text().split()
    return number == futex and int(arguments[1], 16) & 0x7F == wait_bitset


@contextlib.contextmanager
def thread_held(pid, name):
    """One thread of a child process stands still, as if the scheduler had forgotten it."""
    seize, interrupt, detach, any_child = 0x4206, 0x4207, 17, 0x40000000
    tasks = "/proc/%d/task" % pid
    thread = next(int(t) for t in os.listdir(tasks) if pathlib.Path(tasks, t, "comm").read_text() == name + "\n")
    libc = ctypes.CDLL(None, use_errno=True)

    def hold():
        for request in (seize, interrupt):
            assert libc.ptrace(request, thread, None, None) == 0, os.strerror(ctypes.get_errno())
        os.waitpid(thread, any_child)
        # The sync thread sends replies in a worker's place. Holding it there would hold that worker too.
        if name != "sync" or waits_for_condition(pathlib.Path(tasks, str(thread))):
            return True
        libc.ptrace(detach, thread, None, None)
        return False

    eventually(hold, every=0.001)
    try:
        yield
    finally:
        libc.ptrace(detach, thread, None, None)


def stop_process(pid, patience=10):
    """SIGSTOP, and waits until every thread stands: each stops by itself, at its next way out of the kernel, so kill() returns before."""
    os.kill(pid, signal.SIGSTOP)
    deadline = time.monotonic() + patience * PATIENCE
    while True:
        running = []
        for thread in os.listdir("/proc/%d/task" % pid):
            try:
                with open("/proc/%d/task/%s/stat" % (pid, thread)) as f:
                    running += [thread] if f.read().rsplit(")", 1)[1].split()[0] not in "Tt" else []
            except FileNotFoundError:
                pass
        if not running:
            return
        assert time.monotonic() < deadline, "threads %s of %d do not stop" % (running, pid)
        time.sleep(0.001)
