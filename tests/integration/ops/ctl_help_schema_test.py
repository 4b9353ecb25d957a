"""Help, the manual's verbs, completions and the schema of JSON are held to src/ctl/verbs.def."""

import json
import os
import re
import shutil
import site
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import GOMSGCTL, ctl, rows
from amqp_cluster import formed
from ctl_terminal import FAST, Terminal, fill
from kafka_groups import SMALL
from node import BUILD, UNREACHABLE, Node, eventually
from runner import TOP, report_skip, run_tests, test
from wire import Amqp

VERBS = re.findall(r'^X\("([^"]+)", "([^"]*)"', Path(TOP, "src/ctl/verbs.def").read_text(), re.MULTILINE)
SCRIPTS = {"bash": "gomsgctl", "zsh": "_gomsgctl", "fish": "gomsgctl.fish"}
ZSHRC = "autoload compinit; compinit -Du; source <(gomsgctl completion zsh); PS1=ready:"
NOT_ALWAYS = {  # members that an idle node alone does not tell
    "groups": "error member",
    "cluster": "heard_ms disk_free sync_age_ms skew_ms lag_records lag_ms",
    "top": "p50_us p99_us in out",
    "stat": "p99_us",
    "connections": "client blocked_by",
    "queue": "operator_policy published delivered acknowledged",
    "acl": "exchange",
    "doctor": "code",
    "backup": "offline_topics",
    "restore": "offline_topics",
}


@test("slow")
def every_verb_has_help():
    for words, arguments in VERBS:
        said = ctl(None, *words.split(), "--help")
        assert f"{words} {arguments}".strip() + "\n      " in said and (words == "help" or len(said) < 3000), words


@test
def the_manual_has_these_verbs_and_no_others():
    page = Path(TOP, "man/gomsgctl.1").read_text().partition(".Ss Subcommands")[2]
    section = re.split(r"\n\.S[hs] ", page)[0]
    items = re.findall(r"\n\.It Cm ([a-z-]+(?: [a-z][a-z-]*)*)", section)
    assert sorted(items) == sorted(words for words, _ in VERBS), set(items) ^ {words for words, _ in VERBS}
    for option in set(re.findall(r"--([a-z]+)", ctl(None, "help", "bench"))) - {"help"}:
        assert f".It Fl -{option} " in page, option


def offers(node, *words):
    said = subprocess.check_output([GOMSGCTL, "__complete", "--timeout=30", "-d", node.data, *words], text=True)
    return {line.split("\t")[0] for line in said.splitlines()}


@test("slow")
def completions_follow_the_table():
    with Node(*SMALL).start() as node:
        fill(node)
        ctl(node, "groups", "reset", "b$(reboot)", "0", "orders")
        assert offers(node, "") == offers(node, "help", "") == {words.split()[0] for words, _ in VERBS}
        for words, arguments in VERBS:
            *first, last = words.split()
            assert not first or last in offers(node, *first, last[:1]), words
            if "--" in arguments:
                assert {"--json", *re.findall(r"--[a-z-]+", arguments)} <= offers(node, *first, last, "--"), words
        assert offers(node, "bench", "kafka", "--b") == {"--batch"} and not offers(node, "bench", "resp", "--b")
        assert offers(node, "groups", "reset", "") == {"billing"}
        assert offers(node, "groups", "reset", "--dry-run", "billing", "") == {"earliest", "latest"}
        assert offers(node, "groups", "reset", "billing", "0", "other", "") == {"orders"}
        assert offers(node, "user", "delete", "gu") == {"guest"} and "/" in offers(node, "vhost", "delete", "")
        assert not offers(node, "log", "dump", "")
        for shell, name in SCRIPTS.items():
            assert ctl(None, "completion", shell) == Path(TOP, "conf/completion", name).read_text()
            if shutil.which(shell):
                tab_completes(node, shell)
            else:
                report_skip(f"completion in {shell}", f"{shell} is not installed")
        ctl(None, "completion", "csh", code=2)


def tab_completes(node, shell):
    argv = {
        "bash": ["bash", "--norc", "-c", "exec bash --rcfile <(gomsgctl completion bash; echo PS1=ready:)"],
        "zsh": ["zsh", "-d"],
        "fish": ["fish", "-N", "-C", "gomsgctl completion fish | source; function fish_prompt; echo ready:; end"],
    }[shell]
    with tempfile.TemporaryDirectory() as home:
        Path(home, ".zshrc").write_text(ZSHRC)
        path = os.path.dirname(GOMSGCTL) + ":" + os.environ["PATH"]
        with Terminal(argv, columns=200, HOME=home, PATH=path, GOMSG_DATA_DIR=node.data) as t:
            eventually(lambda: "ready:" in t.read())
            t.type("gomsgctl --timeout=30 grou\tres\tbil\tlat\t--dry\t--js\t\n")
            eventually(lambda: '"after":3,"lag":0,"applied":false' in t.read())


def members(schema, path=""):
    """{path: type} of all that a schema names."""
    found = {path: schema["type"] if isinstance(schema["type"], str) else schema["type"][0]}
    for name, inner in schema.get("properties", {}).items():
        found |= members(inner, f"{path}.{name}")
    return found | (members(schema["items"], path + ".*") if "items" in schema else {})


def values(value, path=""):
    """(path, type) of all that is not null."""
    kinds = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number"}
    if value is not None:
        yield path, kinds[type(value)]
    for name, inner in value.items() if isinstance(value, dict) else ():
        yield from values(inner, f"{path}.{name}")
    for inner in value if isinstance(value, list) else ():
        yield from values(inner, path + ".*")


@test("slow")
def json_is_as_its_schema_says():
    document = json.loads(ctl(None, "schema"))
    schemas = {words: members(schema) for words, schema in document["$defs"].items()}
    promised = json.loads(Path(TOP, "tests/integration/ops/ctl_schema_%s.json" % document["version"]).read_text())
    for words, line in promised.items():
        assert set(line.split()) <= {f"{path}:{kind}" for path, kind in schemas[words].items()}, words
    assert schemas.keys() == promised.keys(), "a verb's schema is promised with the verb"
    assert members(json.loads(ctl(None, "schema", "groups", "lag"))) == schemas["groups lag"]
    with Node(*SMALL).start() as node, tempfile.TemporaryDirectory() as spare:
        fill(node)
        consumer = Amqp(node.ports["amqp"])
        consumer.declare("q")
        consumer.consume("q")
        ctl(node, "policy", "set", "/", "p", "q", '{"max-length":5}')
        ctl(node, "limit", "set", "vhost", "/", "max-queues", "99")
        assert ctl(node, "--json=1", "topics") == ctl(node, "--json", "topics")
        assert "schema version is 1" in ctl(node, "--json=2", "topics", code=2)
        calls = (
            "status,partitions hash,topics,queues,connections,consumers,groups,groups lag,cluster status,"
            "cluster nodes,cluster partitions,cluster health,doctor,why,check ready,config get,vhost list,user list,"
            "permission list,policy list,limit list,acl list,version,replica list,exchange list"
        )
        more = {"queue show": ["q"], "top": FAST, "stat": ("--count=1", *FAST)}
        more |= {"bench resp": ["--time=10ms"], "groups reset": ["billing", "0"]}
        more |= {"backup": [f"{spare}/b"], "backup verify": [f"{spare}/b"], "restore": [f"{spare}/b", f"{spare}/r"]}
        for words in [*calls.split(","), *more]:
            answer = rows(node, *words.split(), *more.get(words, ()))
            assert len(set(values(answer))) > 2, words
            assert lacking(words, answer) <= set(NOT_ALWAYS.get(words.split()[0], "").split()), words


def lacking(words, *answers):
    """The members of the verb's schema that no answer has. The others are of the right type."""
    schema = members(json.loads(ctl(None, "schema", *words.split())))
    seen = {found for answer in answers for found in values(answer)}
    wrong = [(path, kind) for path, kind in seen if schema.get(path, kind) != kind]
    assert not wrong, (words, wrong)
    return {path.rpartition(".")[2] for path in set(schema) - dict(seen).keys()} - {"*"}


@test("slow", "faults")
def a_node_that_leaves_is_told_of():
    with formed(cluster_total_partitions=3, cluster_replication_factor=2) as cluster:
        first = cluster.living()[0]
        last = str(rows(cluster.living()[2], "status")["node_id"])
        value = os.urandom(4 << 20)  # a throttled copy of it takes a minute
        for key in "abc":  # one in each partition
            slot = first.resp().call("CLUSTER", "KEYSLOT", key)
            cluster.leader_of_slot(slot).resp(20).call("SET", key, value)
        for words in ("cluster drain", "cluster undrain"):
            assert not lacking(words, rows(first, *words.split(), last))
        eventually(lambda: first.ctl("cluster", "moves", "--throttle", "64KiB"), retry=UNREACHABLE)
        begun = rows(first, "cluster", "decommission", last)
        eventually(lambda: "leaves the cluster permanently" in ctl(first, "why", "nodes"), retry=UNREACHABLE)
        absent = {"to", "topic", "index", "partition"}  # there is no successor, and no topic is waiting
        eventually(
            lambda: lacking("cluster moves", rows(first, "cluster", "moves")) <= absent,
            retry=(AssertionError, UNREACHABLE),
        )
        for answer in begun, rows(first, "cluster", "moves"):
            assert answer["moves"] and all("partition" in move for move in answer["moves"])
        assert lacking("cluster decommission", begun) <= {*absent, "bytes", "left", "node", "removed"}


@test
def a_value_may_stand_behind_an_equals_sign():
    with Node(*SMALL).start() as node, tempfile.TemporaryDirectory() as folder:
        ctl(node, "topics", "create", "t", "--partitions=3")
        assert [r["partitions"] for r in rows(node, "topics")] == [3]
        ctl(node, "backup", "--rate=100", folder)
        assert "at most 1 MiB" in ctl(node, "cluster", "moves", "--throttle=1MiB")
        assert "has no option" in ctl(node, "cluster", "drain", "--wait=1", code=2)
        assert "1 to 249" in ctl(node, "topics", "create", "--", "--partitions=3", code=1)


@test
def the_server_fails_when_its_output_is_lost():
    for option in ("--print-config", "--check-config", "--version", "--help"):
        with open("/dev/full", "w") as full:
            r = subprocess.run([Path(BUILD, "gomsgd"), option], stdout=full, stderr=subprocess.PIPE, check=False)
        assert r.returncode == 1 and b"could not be written" in r.stderr, r


if __name__ == "__main__":
    run_tests()
