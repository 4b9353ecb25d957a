"""gomsgctl's NOUN list|show|create|delete, cluster-wide listings, node names, rates and advice."""

import os
import re
import shlex
import site
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl, gomsgctl, rows
from amqp_cluster import amqp, formed, node_id
from ctl_terminal import fill
from kafka_groups import SMALL
from local_cluster import Cluster, healthy, key_of
from node import UNREACHABLE, Node, eventually
from runner import TOP, run_tests, test
from wire import Amqp, Resp, batch

GRAMMAR = Path(TOP, "src/ctl/nouns.def").read_text()
NOUNS = dict(re.findall(r'^NOUN\("([^"]+)", "([^"]+)"', GRAMMAR, re.MULTILINE))
OBJECTS = [  # noun, and the arguments of create, show and delete
    ("vhost", "v", "v", "v"),
    ("user", "ada pw", "ada", "ada"),
    ("topic", "--partitions 2 t", "t", "t"),
    ("queue", "q v --type quorum --argument x-max-length=5", "q v", "q v --if-empty"),
    ("exchange", "x v --type=topic", "x v", "x v"),
    ("binding", "x q k v --argument a=1 --argument b=c", "x q v", "x q k v --argument b=c --argument a=1"),
    ("binding", "x amq.topic k v --to-exchange", "x amq.topic v", "x amq.topic k v --to-exchange"),
    ("sink", "t s:*", "t", "t"),
    ("cdc", "--match c:* --topic changes --name c", "c", "c"),
    ("permission", "ada v", "ada v", "ada v"),
    ("topic-permission", "ada v x a b", "ada v x", "ada v x"),
    ("policy", """v p q '{"max-length":9}'""", "v p", "v p"),
    ("operator-policy", """v p q '{"max-length":9}'""", "v p", "v p"),
    ("limit", "vhost v max-queues 9", "vhost v max-queues", "vhost v max-queues"),
    ("acl", "ada read topic:t", "ada topic:t", "ada read topic:t"),
]


def run(node, line, code=0):
    return ctl(node, *shlex.split(line), code=code)


def ask(node, line):
    return rows(node, *shlex.split(line))


def publish(client, queue, count):
    for _ in range(count):
        client.publish(queue, b"m")
        assert client.confirmed()[0]


@test("slow")
def every_object_follows_the_rule():
    with Node(*SMALL).start() as node:
        fill(node)
        for noun, create, show, _ in OBJECTS:
            assert f"no such {noun}" in run(node, f"{noun} show {show}", 1)
            run(node, f"{noun} create {create}")
            assert show.split()[0] in run(node, f"{noun} show {show}")
        assert ask(node, "queue show q v")["type"] == "quorum" and ask(node, "topic show t")["partitions"] == 2
        assert ask(node, "exchange show x v")["type"] == "topic" and ask(node, "group show billing")["lag"] == 3
        assert ask(node, "config show log.fsync") == ask(node, "config get log.fsync")[0]
        assert ask(node, "users") == ask(node, "users list") == ask(node, "user list")
        assert ask(node, "queues list") == ask(node, "queue list") != []
        for vhost in ("list", "purge"):
            run(node, f"vhost create {vhost}")
            run(node, f"queue create q {vhost}")
            assert [q["vhost"] for q in ask(node, f"queues {vhost}")] == [vhost]
        for noun in NOUNS:
            assert isinstance(ask(node, f"{noun} list"), list)
        for line, code, text in [
            ("acl create ada run verb:topic.delete", 1, "second spelling"),
            ("queue show q", 1, "no such queue"),
            ("queue create q v --type quorum", 1, "x-max-length"),
            ("queue create r --argument x", 1, "NAME=VALUE"),
            ("queue create r --type", 1, "requires a value"),
            ("queue create r nowhere", 1, "no such virtual host"),
            ("queue create " + "r" * 256, 1, "255"),
            ("queue purge ''", 1, "255"),
            ("queue create --typo", 2, "no option"),
            ("queue delete --if-empty", 2, "usage"),
            ("binding delete x q k v", 1, "no binding"),
            *((f"{noun} delete typo", 1, f"no such {noun}") for noun in ("queue", "exchange", "topic")),
        ]:
            assert text in run(node, line, code), line
        for noun, _, show, delete in reversed(OBJECTS):
            run(node, f"{noun} delete {delete}")
            run(node, f"{noun} show {show}", 1)
    for words, old in re.findall(r'^SENT_AS\("([^"]+)", "([^"]+)"', GRAMMAR, re.MULTILINE):
        assert old == "cluster remove" or run(None, f"help {old}").startswith(f"usage: gomsgctl {words}"), old
        assert f".It {words} Ta {old}\n" in Path(TOP, "man/gomsgctl.1").read_text()


@test
def deleting_needs_the_native_permissions():
    with Node(*SMALL).start() as node:

        def remote(line, code=0):
            address = "127.0.0.1:%d" % node.ports["resp"]
            return ctl(None, "-s", address, *line.split(), code=code, env=os.environ | {"GOMSG_PASSWORD": "pw"})

        for line in ("user create ada pw", "permission create ada / ^$ ^$ ^mine", "topic create t"):
            run(node, line)
        remote("queue create mine")
        remote("queue create other")
        client = Amqp(node.ports["amqp"])
        client.confirm_select()
        publish(client, "mine", 2)
        publish(client, "other", 1)
        assert "administrator" in remote("-u ada queue purge mine", 1)
        run(node, "acl create ada run verb:*")
        assert "read access" in remote("-u ada queue purge other", 1)
        assert "configure access" in remote("-u ada queue delete mine", 1)
        assert "not empty" in run(node, "queue delete mine --if-empty", 1)
        run(node, "acl create --deny ada read queue:mine in / from 127.0.0.1")
        assert "read access" in remote("-u ada queue purge mine", 1)
        run(node, "acl delete --deny ada read queue:mine in / from 127.0.0.1")
        assert remote("-u ada queue purge mine").split() == ["messages_deleted", "2"]
        assert "may not delete" in remote("-u ada topic delete t", 1)
        run(node, "acl create ada delete topic:t")
        assert "may not delete" in remote("topic delete t", 1)
        remote("-u ada topic delete t")
        run(node, "user password guest other")
        assert "AMQP permissions" in remote("queue purge other", 1)
        assert {q["name"]: q["ready"] for q in ask(node, "queue list")} == {"mine": 0, "other": 1}
        assert ask(node, "topic list") == []


@test
def an_existing_user_keeps_its_tags():
    with Node(*SMALL).start() as node:
        for words, warning, tags in [
            (["one", "management"], "", "management"),
            (["two"], "tags are kept: management", "management"),
            (["two", "kafka"], "replace: management", "kafka"),
            (["two", ""], "replace: kafka", ""),
        ]:
            said = gomsgctl("-d", node.data, "user", "add", "ada", *words).stderr
            assert warning in said and bool(said) == bool(warning), said
            assert ask(node, "user show ada")["tags"] == tags
            Amqp(node.ports["amqp"], user="ada", password=words[0]).close()


@test
def rates_have_units():
    with Node(*SMALL).start() as node, tempfile.TemporaryDirectory() as folder:
        run(node, f"backup {folder} --rate 50MiB/s")
        run(node, f"backup {folder} --rate 1KiB/s", 2)
        run(node, "config set log.scrub_rate 2MiB/s")
        assert ask(node, "config show log.scrub_rate")["value"] == "2MiB"
        run(node, "config set kv.maxmemory 2GiB/s", 1)
        assert "1 MiB/s" in run(node, "cluster moves --throttle 1MiB/s")
        assert "B/s" in run(node, "bench resp --time 10ms --rate 1000/s")
        assert run(node, "import redis --rate 1MiB/s", 2).startswith("usage")


@test("slow", "faults")
def listings_cover_the_cluster():
    with formed(cluster_total_partitions=3, cluster_replication_factor=1, cluster_min_insync=1) as cluster:
        nodes = first, second, third = cluster.living()
        by_id = {node_id(cluster, n): n for n in nodes}
        clients = [amqp(n) for n in nodes]
        clients[0].confirm_select()
        for i in range(9):
            run(first, f"queue create q{i}" + (" --type stream" if i == 8 else ""))
            publish(clients[0], f"q{i}", 1)
        run(first, "topic create t --partitions 3")
        for node in nodes:
            for index in range(3):  # only its leader accepts it
                node.kafka().produce("t", index, batch([b"x"] * 2))
        for node in nodes:
            eventually(
                lambda n=node: [(q["ready"], bool(q["bytes"])) for q in ask(n, "queues")] == [(1, True)] * 9,
                retry=UNREACHABLE,
            )
            eventually(lambda n=node: ask(n, "topic show t")["records"] == 6, retry=UNREACHABLE)
        eventually(
            lambda: {c["node"] for c in ask(first, "connections") if c["protocol"] == "amqp"} == set(by_id),
            retry=UNREACHABLE,
        )
        eventually(lambda: sorted(r["node"] for r in ask(first, "replica list")) == sorted(by_id), retry=UNREACHABLE)
        eventually(lambda: all("lag_records" in p for p in ask(first, "partition list")), retry=UNREACHABLE)
        assert [c["protocol"] for c in ask(first, "connection list --local")].count("amqp") == 1
        queue = next(q["name"] for q in ask(first, "queues") if by_id[q["leader"]] is third)
        assert ask(first, f"queue purge {queue}") == {"messages_deleted": 1}
        assert clients[2].declare(queue)[1] == 0
        names_replace_ids(first, second, by_id)
        third.kill()
        for noun in ("queue", "topic", "group", "connection", "consumer", "outbox", "sink", "cdc", "replica"):
            said = gomsgctl("-d", first.data, noun, "list")
            assert said.returncode == 0 and f"({third.name}) did not answer" in said.stderr, said
        said = gomsgctl("-d", first.data, "topics")
        assert [len(row.split()) for row in said.stdout.splitlines()] == [5, 6, 6] and "this node only" in said.stderr
        assert "ready" not in run(first, f"queue show {queue}") and ask(first, "topic show t")["error"]
        eventually(lambda: advice(first, "why", "is down") == advice(first, "doctor", "no connection") != set())


@test
def replicas_do_not_multiply_figures():
    with Cluster(3, "--resp.mode=cluster") as cluster:
        healthy(cluster)
        first = cluster.members[0]
        run(first, "queue create full --argument x-max-length=1 --argument x-overflow=reject-publish")
        run(first, "cdc create --match * --topic changes --name c")
        client = Amqp(first.ports["amqp"])
        client.confirm_select()
        publish(client, "full", 1)
        for node in cluster.members:
            eventually(lambda n=node: ask(n, "cdc show c")["state"] == "live")
        clients = [Resp(n.ports["resp"]) for n in cluster.members]
        for key in map(key_of, range(8)):
            write = [("MULTI",), ("SET", key, 1), ("GOMSG", "PUBLISH", "", "full", "m"), ("EXEC",)]
            eventually(lambda w=write: any(isinstance(c.pipeline(w)[-1], list) for c in clients))
        for node in cluster.members:
            eventually(lambda n=node: [row["waiting"] for row in ask(n, "outbox show full")] == [1] * 8)
            eventually(lambda n=node: ask(n, "topic show changes")["records"] == 8)
            assert [(c["name"], c["lost"]) for c in ask(node, "cdc list")] == [("c", 0)]


def advice(node, subcommand, finding):
    return {row["advice"] for row in ask(node, subcommand) if finding in row["finding"]}


def names_replace_ids(first, second, by_id):
    def leaders(line):
        return {row.split()[1] for row in run(first, line).splitlines()[1:]}

    assert leaders("partition list") == {n.name for n in by_id.values()}
    assert "LEADER" in run(first, "queue list") and "LEADER" not in run(first, "queues")
    assert leaders("cluster partitions") == set(map(str, by_id))
    assert by_id[ask(first, f"node show {second.name}")["node"]] is second
    assert "no node is named" in run(first, "cluster drain nobody", 1)
    for line in (f"cluster drain {second.name}", "cluster status"):  # a script reads the last field
        assert re.search(r"^(node|controller) +\d+$", run(first, line), re.MULTILINE), line
    assert re.search(r"node \d+ is active", run(first, "cluster events 1000"))
    eventually(lambda: advice(first, "why", "is drained") == advice(first, "doctor", "is drained") != set())
    assert by_id[ask(first, f"cluster undrain {second.name}")["node"]] is second


def strings_of(path):
    source = re.sub(r'"[\s\\]+"', "", re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.DOTALL))
    return re.findall(r'"((?:[^"\\\n]|\\.)*)"', source)


@test
def advice_is_documented_and_parses():
    server = Path(TOP, "src/server")
    page = Path(TOP, "docs/operate/troubleshooting.md").read_text()
    shared = strings_of(server / "findings/advice.h")
    for text in shared:
        assert text.replace("%u", "NODE").lower() in page.replace("`", "").lower(), text
    commands = set(re.findall(r"`gomsgctl ([^`]+)`", page))
    for path in [*server.rglob("*doctor*.c"), *server.glob("findings/*.[ch]")]:
        for text in strings_of(path):
            commands.update(re.findall(r"gomsgctl (.+?)(?:[;,.] |$)", text))
    assert len(shared) > 10 and len(commands) > 25
    with tempfile.TemporaryDirectory() as empty:
        for command in commands:  # a usage error would exit with 2
            ctl(None, "-d", empty, *command.split(), code=3, stdin="password\n")


if __name__ == "__main__":
    run_tests()
