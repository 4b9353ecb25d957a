"""gomsgctl: every verb, its tables and JSON, its exit codes; the manual pages name what the tables hold."""
import fcntl
import json
import os
import pty
import re
import site
import struct
import subprocess
import tempfile
import termios

site.addsitedir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from admin_tools import GOMSGCTL, ctl
from node import Node
from runner import TOP, run_tests, test
from wire import Amqp, AmqpClosed, Kafka, Resp, RespError, batch


@test
def every_verb_answers():
    with Node() as node:
        node.start()
        Resp(node.ports["resp"]).call("SET", "k", "v")
        k = Kafka(node.ports["kafka"])
        k.create_topic("orders", 3)
        k.produce("orders", 1, batch([b"a", b"b"]))
        a = Amqp(node.ports["amqp"])
        a.declare("work")
        a.confirm_select()
        a.publish("work", b"m")
        a.confirmed()
        status = json.loads(ctl(node, "--json", "status"))
        assert status["state"] == "ready" and status["keys"] == 1 and status["topics"] == 1 and status["queues"] == 1, status
        assert "127.0.0.1:%d" % node.ports["resp"] in ctl(node, "status")
        rows = json.loads(ctl(node, "partitions", "--json"))
        assert len(rows) == 32 and sum(r["keys"] for r in rows) == 1 and all(r["state"] == "open" for r in rows)
        topics = json.loads(ctl(node, "topics", "--json"))
        assert topics[0]["name"] == "orders" and topics[0]["partitions"] == 3 and topics[0]["records"] == 2, topics
        queues = json.loads(ctl(node, "queues", "--json"))
        assert queues[0]["name"] == "work" and queues[0]["ready"] == 1 and queues[0]["flags"] == "D", queues
        text = ctl(node, "queues")
        assert text.startswith("VHOST") and "work" in text
        assert "VHOST" not in ctl(node, "queues", "--no-header")
        protocols = {c["protocol"] for c in json.loads(ctl(node, "connections", "--json"))}
        assert {"amqp", "kafka"} <= protocols, protocols
        assert "gomsgd" in ctl(node, "version")
        ctl(node, "snapshot")
        via_port = subprocess.run([GOMSGCTL, "-s", "127.0.0.1:%d" % node.ports["resp"], "status"], capture_output=True, text=True)
        assert via_port.returncode == 0 and "ready" in via_port.stdout


@test
def settings_users_and_vhosts_change():
    with Node() as node:
        node.start()
        assert "always" not in ctl(node, "config", "get", "kafka.num_partitions")
        ctl(node, "config", "set", "kafka.num_partitions", "9")
        assert json.loads(ctl(node, "--json", "config", "get", "kafka.num_partitions"))[0]["value"] == "9"
        assert re.search(r"kafka.num_partitions +9 +4 +yes +runtime", ctl(node, "config", "get", "kafka.*"))
        assert "restart" in ctl(node, "config", "set", "node.threads", "9", code=1)
        assert "no option matches" in ctl(node, "config", "get", "nothing.like.it", code=1)
        ctl(node, "vhost", "add", "team")
        ctl(node, "vhost", "add", "team", code=1)
        assert {v["name"] for v in json.loads(ctl(node, "--json", "vhost", "list"))} == {"/", "team"}
        Amqp(node.ports["amqp"], vhost="team").declare("q")
        ctl(node, "user", "add", "ada", "secret", "management")
        Amqp(node.ports["amqp"], user="ada", password="secret")
        try:
            Amqp(node.ports["amqp"], user="ada", password="wrong")
            raise AssertionError("a wrong password was accepted")
        except (AmqpClosed, EOFError, ConnectionResetError):
            pass
        users = {u["name"]: u for u in json.loads(ctl(node, "--json", "user", "list"))}
        assert users["ada"]["tags"] == "management" and users["ada"]["vhosts"] == ["/"], users
        ctl(node, "user", "delete", "ada")
        ctl(node, "user", "delete", "ada", code=1)
        ctl(node, "vhost", "delete", "team")
        assert "no such virtual host" in ctl(node, "queues", "team", code=1)
        node.kill()
        node.start()
        assert {u["name"] for u in json.loads(ctl(node, "--json", "user", "list"))} == {"guest"}


def refuses(word, act):
    """The action is refused, and the word is in what is said about it."""
    try:
        act()
    except (AmqpClosed, RespError, EOFError, ConnectionResetError) as e:
        assert word in str(e), e
        return
    raise AssertionError("it was allowed")


def typed(node, args, *lines):
    """What a terminal shows while the lines are typed, each when it is asked for."""
    pid, fd = pty.fork()
    if pid == 0:
        os.execv(GOMSGCTL, [GOMSGCTL, "-d", node.data] + list(args))
    shown = b""
    for line in lines:
        mark = len(shown)
        while b": " not in shown[mark:]:
            shown += os.read(fd, 1000)
        os.write(fd, line.encode() + b"\n")
    try:
        while True:
            shown += os.read(fd, 1000)
    except OSError:  # EIO: the other end is closed
        pass
    os.close(fd)
    return shown.decode(), os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def slips_are_taken_with_a_warning(node):
    def said(line):
        return subprocess.run([GOMSGCTL, "-d", node.data, *line.split()], capture_output=True, text=True, check=True).stderr

    assert "password, not a tag" in said("user add cy administrator")
    assert Resp(node.ports["resp"]).call("AUTH", "cy", "administrator") == b"OK"
    swapped = said("user add cy monitoring,kafka s3cret")
    assert "password, not a tag" in swapped and "unknown tag" in swapped and "s3cret" not in swapped, swapped
    assert "unknown tag" in said("user tags cy kafka,admin")
    assert "rounded down to 0" in said("config set node.memory_limit 0.4")
    assert "--rate is rounded down to 0" in ctl(node, "import", "redis", "--rate", "0.5", code=2)
    assert "--throttle is rounded down to 0" in said("cluster moves --throttle 0.5")
    for meant in ("user add dee kafka,1883 Monitoring,kafka", "user tags cy", "user delete cy", "user delete dee", "config set node.memory_limit 0"):
        assert said(meant) == "", meant


@test
def users_are_let_in_and_kept_out():
    with Node() as node:
        node.start()
        port = ["-s", "127.0.0.1:%d" % node.ports["resp"]]
        resp = Resp(node.ports["resp"])
        slips_are_taken_with_a_warning(node)
        # Any account of this machine may look after the node, but not make itself an administrator.
        assert "uptime" in ctl(None, *port, "status")
        ctl(None, *port, "snapshot")
        ctl(None, *port, "user", "add", "eve", stdin="administrator\n")
        for words in (("user", "add", "mallory", "x", "administrator"), ("user", "add", "guest", "x"), ("user", "password", "guest", "x"),
                      ("user", "tags", "eve", "monitoring,administrator"), ("permission", "set", "eve", "/")):
            refuses("NOPERM", lambda: resp.call("GOMSG", *words))
            assert "control socket" in ctl(None, *port, *words, code=1)
        assert resp.call("AUTH", "guest", "guest") == b"OK"
        refuses("NOPERM", lambda: resp.call("GOMSG", "user", "tags", "eve", "administrator"))
        # No password on a command line: from a file, typed unseen.
        ctl(node, "user", "add", "ada", stdin="first\n")
        shown, code = typed(node, ["user", "password", "ada"], "s3cret", "s3cret")
        assert code == 0 and "s3cret" not in shown, shown
        shown, code = typed(node, ["user", "password", "ada"], "one", "other")
        assert code == 2 and "differ" in shown, shown
        shown, code = typed(node, ["user", "password", "ada"], "s3cret\x03")
        assert code == 130, "Ctrl-C gives up, with the terminal as it was"
        assert "no password" in ctl(node, "user", "add", "bob", code=2)
        login = port + ["-u", "ada"]
        env = dict(os.environ, GOMSG_PASSWORD="s3cret")
        assert "control socket" in ctl(None, *login, "user", "tags", "eve", "administrator", code=1, env=env)
        ctl(node, "user", "tags", "ada", "administrator")
        ctl(None, *login, "vhost", "add", "team", env=env)
        with tempfile.NamedTemporaryFile("w") as f:
            f.write("s3cret\n")
            f.flush()
            ctl(None, "snapshot", *login, "--password-file", f.name, env=dict(os.environ, GOMSG_PASSWORD="wrong"))
        assert "invalid" in ctl(None, *login, "status", code=1, env=dict(os.environ, GOMSG_PASSWORD="wrong"))
        assert 'msg="login refused" protocol=resp peer=127.0.0.1' in node.log() and 'user="ada" why="the password is wrong"' in node.log()
        # Permissions as in RabbitMQ, from the next command on.
        ada = lambda vhost="/": Amqp(node.ports["amqp"], user="ada", password="s3cret", vhost=vhost)
        refuses("530", lambda: ada("team"))
        assert "regular expression" in ctl(node, "permission", "set", "ada", "team", "[", ".*", ".*", code=1)
        assert "no such virtual host" in ctl(node, "permission", "set", "ada", "teem", code=1)
        assert "no such user" in ctl(node, "permission", "set", "adda", "team", code=1)
        ctl(node, "permission", "set", "ada", "team", "^ada-.$", "", "^ada-")
        c = ada("team")
        c.declare("ada-1")
        refuses("403", lambda: c.declare("other"))
        refuses("403", lambda: ada("team").declare("ada-1\0x"))
        rows = json.loads(ctl(node, "--json", "permission", "list", "ada"))
        assert {"user": "ada", "vhost": "team", "configure": "^ada-.$", "write": "", "read": "^ada-"} in rows, rows
        ctl(node, "permission", "clear", "ada", "team")
        refuses("530", lambda: ada("team"))
        refuses("", lambda: Amqp(node.ports["amqp"], user="mallory\" x=\"", password="guess"))
        assert 'msg="login refused" protocol=amqp' in node.log() and 'user="mallory? x=?"' in node.log()


@test
def byte_order_marks_are_passed_over():
    with Node() as node:
        node.start()
        ctl(node, "user", "add", "ada", stdin="\ufeffs3cret\r\n", encoding="utf-8")
        assert Resp(node.ports["resp"]).call("AUTH", "ada", "s3cret") == b"OK"
        ctl(node, "definitions", "import", "-", stdin='\ufeff{"vhosts": [{"name": "shop"}]}\r\n', encoding="utf-8")
        assert "shop" in ctl(node, "vhost", "list")


@test
def names_of_any_kind_are_shown():
    with Node() as node:
        node.start()
        names = ["größe", "a\0b", "red\x1b[31m", "c1\x9b31m", "line\nbreak"]
        a = Amqp(node.ports["amqp"])
        for name in names:
            a.declare(name.encode())
        got = {q["name"] for q in json.loads(ctl(node, "--json", "queues"))}
        assert got == {name.replace("\n", "") for name in names}, got  # as in RabbitMQ
        for env in (None, dict(os.environ, LC_ALL="C")):
            table = ctl(node, "queues", env=env)
            assert "größe" in table and "a\\u0000b" in table and "\x1b" not in table and "\x9b" not in table, table
            assert len(table.splitlines()) == 6, table
        assert "\x9b" not in ctl(node, "--json", "queues")


@test
def help_is_at_hand():
    assert "list topics" in ctl(None, "topic", "--help") == ctl(None, "help", "topic")
    assert "did you mean queues?" in ctl(None, "queus", code=2)
    assert "did you mean cluster health?" in ctl(None, "cluster", "helth", code=2)
    assert "did you mean cluster?" in ctl(None, "clster", code=2)
    assert "did you mean cluster health?" in ctl(None, "clster", "health", code=2)
    assert "-n requires a value" in ctl(None, "dev", "up", "-n", code=2)
    assert "dev down does not accept" in ctl(None, "dev", "down", "--detele", code=2)
    assert "did you mean --json?" in ctl(None, "--jsn", "status", code=2)
    assert "cluster drain NODE" in ctl(None, "cluster", code=2)
    assert "no option --wiat" in ctl(None, "cluster", "health", "--wiat", code=2)
    assert max(map(len, ctl(None, "--help").splitlines())) <= 80


def on_terminal(columns, *args, program=GOMSGCTL):
    """What gomsgctl prints on a terminal of so many columns, as lines."""
    pid, fd = pty.fork()
    if pid == 0:
        fcntl.ioctl(1, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
        os.execv(program, [program, *args])
    said = b""
    try:
        while more := os.read(fd, 65536):
            said += more
    except OSError:
        pass  # how Linux tells the end
    os.close(fd)
    assert os.waitpid(pid, 0)[1] == 0, said
    return said.decode().splitlines()


@test
def tables_fit_a_terminal():
    """Columns are left out there only; in a pipe and without a header each keeps its place."""
    with Node(data=tempfile.mkdtemp(prefix="gomsg-it-", dir="/tmp")) as node:  # PEER shows this path, so its length matters
        node.start()
        for verb, spare in ((["cluster", "nodes"], "CLOCK"), (["connections"], "LOCAL")):
            whole = ctl(node, *verb).splitlines()
            assert spare in whole[0] and max(map(len, whole)) > 80, whole
            narrow = on_terminal(80, "-d", node.data, *verb)
            assert max(map(len, narrow)) <= 80 and len(narrow) == len(whole), narrow
            assert spare not in narrow[0] and set(narrow[0].split()) < set(whole[0].split()), narrow
            assert spare in on_terminal(200, "-d", node.data, *verb)[0]
            assert spare in on_terminal(80, "-d", node.data, "--wide", *verb)[0]
            assert max(map(len, on_terminal(80, "-d", node.data, "--no-header", *verb))) > 80


@test
def long_texts_are_folded_on_a_terminal_only():
    gomsgd = os.path.join(os.path.dirname(GOMSGCTL), "gomsgd")
    for program, *args in ((gomsgd, "--help"), (gomsgd, "--print-config"), (GOMSGCTL, "help", "cdc", "enable")):
        whole, narrow = subprocess.check_output([program, *args], text=True), on_terminal(80, *args, program=program)
        assert max(map(len, whole.splitlines())) > 80 >= max(map(len, narrow)), narrow
        assert " ".join(narrow).replace("#", "").split() == whole.replace("#", "").split()
        settings = [[line for line in lines if "#" not in line] for lines in (narrow, whole.splitlines())]
        assert args != ["--print-config"] or settings[0] == settings[1]
    with Node().start() as node:
        name, definition = "Q" * 90, '{"max-length":5000,"dead-letter-exchange":"dead","message-ttl":60000}'
        ctl(node, "policy", "set", "/", name, "^orders", definition)
        assert name in ctl(node, "policy", "list") and name in on_terminal(80, "-d", node.data, "--wide", "policy", "list")[1]
        narrow = on_terminal(80, "-d", node.data, "policy", "list")
        assert max(map(len, narrow)) <= 80 and "".join(narrow).count("Q") == 90, narrow
        assert "".join(line[narrow[0].index("DEFINITION"):].strip() for line in narrow[1:]) == definition, narrow


@test
def a_shell_completes_verbs_and_options():
    def completed(line):
        script = '. "$1"; COMP_WORDS=("$2" %s); COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _gomsgctl; echo "${COMPREPLY[*]}"' % line
        argv = ["bash", "-c", script, "bash", os.path.join(TOP, "conf", "completion", "gomsgctl"), GOMSGCTL]
        return subprocess.run(argv, capture_output=True, text=True, check=True).stdout.split()

    assert completed("pa") == ["partition"]
    assert completed("cluster h") == ["health"] and completed("--json cluster health --wa") == ["--wait"]
    assert {"list", "show", "create", "delete"} == set(completed("permission ''"))
    assert completed("queues --js") == ["--json"] and completed("queues --w") == ["--wide"]


@test
def a_node_is_found():
    """A cluster of gomsgctl dev in this directory, also when its first node is down; options stand anywhere."""
    with Node() as node, tempfile.TemporaryDirectory() as here:
        os.makedirs(os.path.join(here, "gomsg-dev", "n1", "data"))
        os.mkdir(os.path.join(here, "gomsg-dev", "n2"))
        os.symlink(node.data, os.path.join(here, "gomsg-dev", "n2", "data"))
        env = {k: v for k, v in os.environ.items() if not k.startswith("GOMSG_D")}
        said = ctl(None, "status", code=3, cwd=here, env=env)
        assert "./data: no node has run here" in said and "-s HOST:PORT" in said, said
        node.start()
        assert json.loads(ctl(None, "topics", "--timeout", "20s", "--json", cwd=here, env=env)) == []
        r = subprocess.run([GOMSGCTL, "queues"], capture_output=True, text=True, cwd=here, env=env)
        assert (r.returncode, r.stdout, r.stderr) == (0, "", "gomsgctl: using the dev cluster in gomsg-dev\ngomsgctl: no queues\n"), r
        # A node that was stopped here is the one that is meant.
        os.mkdir(os.path.join(here, "data"))
        open(os.path.join(here, "data", "gomsgd.pid"), "w").close()
        assert "./data/ctl.sock: no node is running here" in ctl(None, "status", code=3, cwd=here, env=env)


@test
def exit_codes():
    with Node() as node:
        node.start()
        ctl(node, "nonsense", code=2)
        ctl(node, "user", "add", "only-a-name", code=2)
        for verb in (["--json", "status"], ["schema"]):  # less than a buffer, and more
            with open("/dev/full", "w") as full:
                r = subprocess.run([GOMSGCTL, "-d", node.data, *verb], stdout=full, stderr=subprocess.PIPE, text=True)
            assert r.returncode == 1 and "could not be written" in r.stderr, r
        left, pipe = os.pipe()
        os.close(left)
        r = subprocess.run([GOMSGCTL, "-d", node.data, "stat", "--interval", "100ms"], stdout=pipe, stderr=subprocess.PIPE, text=True)
        os.close(pipe)
        assert (r.returncode, r.stderr) == (0, ""), "a reader that has left is no failure: %s" % r
        data = node.data
    r = subprocess.run([GOMSGCTL, "-d", data, "status"], capture_output=True, text=True)
    assert r.returncode == 3 and "cannot reach" in r.stderr, r


@test
def log_dump_reads_and_verifies():
    import glob
    with Node() as node:
        node.start()
        Resp(node.ports["resp"]).call("SET", "somekey", "somevalue")
        node.stop()
        path = glob.glob(os.path.join(node.data, "p-*/main/*.log"))[0]
        r = subprocess.run([GOMSGCTL, "log", "dump", path], capture_output=True, text=True)
        assert r.returncode == 0 and "KV_STRING_SET" in r.stdout and "somekey" in r.stdout, r
        r = subprocess.run([GOMSGCTL, "log", "dump", "--verify", path], capture_output=True, text=True)
        assert r.returncode == 0, r
        with open(path, "r+b") as f:
            f.seek(70)
            f.write(b"\xff\xff")
        r = subprocess.run([GOMSGCTL, "log", "dump", "--verify", path], capture_output=True, text=True)
        assert r.returncode == 1, r


@test
def manuals_hold_what_the_tables_hold():
    page = subprocess.run(["mandoc", "-T", "ascii", "-O", "width=100", os.path.join(TOP, "man", "gomsgctl.1")], capture_output=True, text=True, check=True).stdout
    lines = {line.strip().split("  ")[0] for line in re.sub(".\b", "", page).splitlines()}
    said = [line for line in ctl(None, "--help").splitlines()[1:] if re.match("  {,4}\\S", line)]
    assert len(said) > 40
    for line in said:  # a verb with its arguments, or an option with its value and, behind two blanks, its help
        heading = re.split("  +", line.strip())[0].lower()
        assert heading in lines, "gomsgctl(1) has not: " + heading
    with open(os.path.join(TOP, "man", "gomsg.yaml.5")) as f:
        page = f.read()
    with open(os.path.join(TOP, "src", "config", "options.def")) as f:
        options = re.findall(r"^OPTION\((\w+), (\w+),", f.read(), re.M)
    for section, name in options:
        assert "%s.%s" % (section, name) in page, "gomsg.yaml(5) does not name: %s.%s" % (section, name)


@test
def manuals_are_clean():
    for page in ("gomsgd.8", "gomsgctl.1", "gomsg.yaml.5", "gomsg-events.7"):
        r = subprocess.run(["mandoc", "-T", "lint", os.path.join(TOP, "man", page)], capture_output=True, text=True)
        lines = [l for l in r.stdout.splitlines() + r.stderr.splitlines()
                 if "referenced manual not found" not in l and "outdated mandoc.db" not in l]
        assert not lines, lines


@test
def commands_of_examples_are_not_broken():
    for page in ("gomsgd.8", "gomsgctl.1", "gomsg.yaml.5"):
        path = os.path.join(TOP, "man", page)
        shown = subprocess.run(["mandoc", "-T", "ascii", path], capture_output=True, text=True, check=True).stdout
        lines = {line.strip() for line in re.sub(".\b", "", shown).splitlines()}
        with open(path) as f:
            examples = re.findall(r"^\.Dl (.*)$", f.read(), re.M)
        for line in examples:
            text = line.replace("\\e", "\\").replace("\\(dq", '"')
            assert text in lines, "%s breaks this line at 80 columns: %s" % (page, text)


if __name__ == "__main__":
    run_tests()
