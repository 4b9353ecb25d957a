"""The manual's recipe for a cluster, as it is written, on three machines made of network namespaces."""

import contextlib
import os
import re
import site
import socket
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from netns import Network, probe
from node import BUILD, eventually
from rig import need
from runner import TOP, run_tests, test
from server_checks import check_logs

SASL = ["-Xsecurity.protocol=sasl_plaintext", "-Xsasl.mechanism=SCRAM-SHA-512"]
SASL += ["-Xsasl.username=app", "-Xsasl.password=s3cret"]


def recipe(subnet):
    """The YAML of the manual with this network's addresses."""
    with open(TOP / "docs/start/running.md") as f:
        text = f.read()
    block = re.search(r"## A cluster\n\n(?:.+\n)+\n((?:    .*\n)+)", text).group(1)
    return re.sub(r"10\.0\.0\.", subnet + ".", re.sub("^    ", "", block, flags=re.MULTILINE))


def said(argv, **kwargs):
    r = subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False, **kwargs)
    return r.stdout.strip() if r.returncode == 0 else "exit %d: %s%s" % (r.returncode, r.stdout, r.stderr)


@contextlib.contextmanager
def server(argv, folder):
    """Unlike a Node, it gets no options but those of the recipe."""
    with open(folder + "/log", "w") as log, subprocess.Popen(argv, cwd=folder, stdout=log, stderr=log) as process:
        try:
            yield
            assert process.poll() is None, "gomsgd exited by itself with code %d" % process.returncode
        finally:
            process.terminate()
            process.wait()
            check_logs([log.name])
    assert process.returncode == 0, "gomsgd exited with code %d after SIGTERM" % process.returncode


@test("slow")
def three_machines_form_a_cluster_and_serve_each_other():
    need("network namespaces", probe())
    with Network(3) as net, tempfile.TemporaryDirectory() as d:
        config = os.path.join(d, "gomsg.yaml")
        with open(config, "w") as f:
            f.write(recipe(net.subnet))
        with contextlib.ExitStack() as stack:
            for i in (1, 2, 3):
                os.mkdir("%s/n%d" % (d, i))
                argv = [*net.inside(i), BUILD + "/gomsgd", "--config", config]
                stack.enter_context(server(argv, "%s/n%d" % (d, i)))
            ctl = [*net.inside(1), BUILD + "/gomsgctl", "-d", d + "/n1/data"]
            eventually(lambda: "yes" in said([*ctl, "cluster", "health"]).splitlines()[0])
            # Other machines get nothing without a login.
            assert "gomsgctl user add" in said(["redis-cli", "-h", net.address(2), "GET", "k"])
            assert said(["kcat", "-L", "-m", "1", "-b", net.address(2) + ":9092"]).startswith("exit 1")
            assert "gomsgctl user add" in said(["amqp-get", "-u", "amqp://guest:guest@" + net.address(2), "-q", "q"])
            assert said([*net.inside(2), "redis-cli", "PING"]) == "PONG"
            assert said([*ctl, "user", "add", "app"], input="s3cret\n") == ""
            # With one, through any node, to every partition.
            for i in range(40):
                at = ["redis-cli", "-c", "-h", net.address(1 + i % 3), "--user", "app", "--pass", "s3cret"]
                assert said([*at, "SET", "key:%d" % i, "x"]) == "OK"
            for i in (1, 2, 3):
                kcat = ["kcat", "-q", "-b", net.address(i) + ":9092", "-t", "t%d" % i, *SASL]
                assert said([*kcat, "-P"], input="hello") == ""
                assert said([*kcat, "-C", "-e", "-o", "beginning"]) == "hello"
                assert said(["amqp-declare-queue", "-u", "amqp://app:s3cret@" + net.address(i), "-q", "q"]) == "q"
                url = "amqp://nobody:x@%s" % net.address(i)
                assert "login" in said(["amqp-get", "-u", url, "-q", "q"]).lower()
            with open(d + "/n1/log") as f:
                assert 'user="nobody" why="there is no such user"' in f.read()
            # Administration from another machine wants a login; the port need not be said.
            far = [*net.inside(2), "env", "GOMSG_PASSWORD=s3cret", BUILD + "/gomsgctl", "-s", net.address(1)]
            assert "log in" in said([*far, "topics"])
            assert "tag monitoring" in said([*far, "topics", "-u", "app"])
            assert said([*ctl, "user", "add", "ada", "s3cret", "administrator"]) == ""
            assert "t1" in said([*far, "topics", "-u", "ada"])
            assert said([*far, "-u", "ada", "vhost", "add", "team"]) == ""
            assert "invalid" in said([*far, "-u", "guest", "--password-file", "/dev/stdin", "topics"], input="guest\n")
            # Nobody is sent where nobody listens.
            told = re.findall(r"(10\.99\.\d+\.\d+):(\d+)", said([*ctl, "--json", "cluster", "nodes"]))
            assert len(told) == 12, told  # three protocols and the bus
            for host, port in told:
                with socket.create_connection((host, int(port)), timeout=5):
                    pass


@test("slow")
def seeds_may_be_names_that_debian_keeps_on_loopback():
    """Each machine's /etc/hosts has its own name as 127.0.1.1."""
    need("network namespaces", probe())
    with Network(2) as net, tempfile.TemporaryDirectory() as d, contextlib.ExitStack() as stack:

        def on(i):
            script = 'cd %s/n%d && mount --bind hosts /etc/hosts && exec "$@"' % (d, i)
            return [*net.inside(i), "unshare", "--mount", "sh", "-c", script, "sh"]

        options = ["--cluster.secret=s3cret", "--cluster.seeds=one:9000,two:9000", "--cluster.total_partitions=2"]
        for i, own, other in ((1, "one", "two"), (2, "two", "one")):
            os.mkdir("%s/n%d" % (d, i))
            with open("%s/n%d/hosts" % (d, i), "w") as f:
                f.write("127.0.1.1 %s\n%s %s\n" % (own, net.address(3 - i), other))
            stack.enter_context(server([*on(i), BUILD + "/gomsgd", *options], "%s/n%d" % (d, i)))
        health = [*on(1), BUILD + "/gomsgctl", "-d", "data", "cluster", "health"]
        eventually(lambda: "yes" in said(health).splitlines()[0])
        # Clients are sent to these names, also on the machine that has one.
        assert said([*on(1), "redis-cli", "-h", "one", "PING"]) == "PONG"
        assert "NOAUTH" in said([*on(2), "redis-cli", "-h", "one", "PING"])
        # Without a secret, the bus is not opened on further interfaces.
        options[0] = "--security.allow_unauthenticated=true"
        shown = said([*on(1), BUILD + "/gomsgd", "--print-config", *options])
        assert 'listen: ["%s:9000"]' % net.address(1) in shown, shown


@test
def the_first_error_names_the_one_setting():
    need("network namespaces", probe())
    with Network(1) as net, tempfile.TemporaryDirectory() as d:
        config = os.path.join(d, "gomsg.yaml")
        with open(config, "w") as f:
            f.write(re.sub(" *secret:.*\n", "", recipe(net.subnet)))
        text = said([*net.inside(1), BUILD + "/gomsgd", "--check-config", "--config", config])
        assert text.count("cluster.secret") == 1 and net.address(1) in text, text


run_tests()
