"""node.definitions: users, ACLs, topics and RabbitMQ objects from files."""

import base64
import contextlib
import hashlib
import json
import site
import subprocess
import tempfile
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import admin, ctl
from local_cluster import Cluster
from node import BUILD, Node, StartError, eventually
from refusals import command_error, refusal
from runner import run_tests, test
from sasl_clients import PASSWORD_MECHANISMS, SaslAmqp, SaslKafka
from wire import Resp

SMALL = ("--node.threads=1", "--cluster.total_partitions=2")
HASH = base64.b64encode(b"salt" + hashlib.sha256(b"salt" + b"carrot").digest()).decode()
ALL = {"configure": ".*", "write": ".*", "read": ".*"}
BINDING = {"vhost": "shop", "source": "x-sales", "destination": "q-0", "destination_type": "queue"}
RABBITMQ = {
    "users": [
        {"name": "rabbit", "password_hash": HASH, "tags": ["management"], "limits": {"max-channels": 99}},
        {"name": "app", "password": "replaced", "tags": ""},
    ],
    "vhosts": [{"name": "shop", "metadata": {"description": "a shop", "tags": []}}],
    "permissions": [{"user": "rabbit", "vhost": "/", **ALL}],
    "topic_permissions": [{"user": "rabbit", "vhost": "/", "exchange": "amq.topic", "write": "^eu", "read": ""}],
    "global_parameters": [{"name": "cluster_name", "value": "rabbit@shop"}],
    "policies": [{"vhost": "shop", "name": "short", "pattern": "^q", "definition": {"max-length": 9}}],
    "exchanges": [{"vhost": "shop", "name": "x-sales", "type": "topic", "durable": True}],
    "queues": [{"vhost": "shop", "name": f"q-{i}", "durable": True} for i in range(10)]
    + [{"vhost": "shop", "name": t, "durable": True, "arguments": {"x-queue-type": t}} for t in ("quorum", "stream")],
    "bindings": [{**BINDING, "routing_key": "a"}, {**BINDING, "arguments": {"b": 1, "a": 2}}],
}
FILES = {
    "1.json": json.dumps(RABBITMQ, indent=1),
    "2.acl": "# users\nuser default on >radish ~* &* +@all\n\nuser any on nopass (~a* +get)\n",
    "3.yaml": """\
users:
  - {name: app, password_file: password}
  - name: cache
    password: 007
    redis: "~cache:* +@all >second"
    permissions: [{vhost: other, configure: "", write: "", read: ".*"}]
acls:
  - {user: "User:app", operations: [read, write], resource: "topic:orders*"}
topics:
  - {name: orders, partitions: 3, config: {cleanup.policy: compact}}
""",
    "password": "apple\n",
}


@contextlib.contextmanager
def mounted(files):
    """A directory as Kubernetes mounts it, with files as Windows saves them."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "..1").mkdir()
        Path(folder, "..data").symlink_to("..1")
        for name, text in files.items():
            Path(folder, "..1", name).write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
            Path(folder, name).symlink_to("..data/" + name)
        yield folder


def redis(node, *login):
    c = Resp(node.ports["resp"])
    c.call("AUTH", *login)
    return c


def check_declared(node, password="apple"):
    assert "NOAUTH" in command_error(Resp(node.ports["resp"]), "PING")
    assert redis(node, "radish").call("PING") == redis(node, "app", password).call("PING") == b"PONG"
    for login in ("cache", "007"), ("cache", "second"), ("any", "thing"), ("rabbit", "carrot"):
        assert "NOPERM" in command_error(redis(node, *login), "GET", "k"), login
    for mechanism in PASSWORD_MECHANISMS:
        for login in ("app", password), ("default", "radish"):
            SaslKafka(node.ports["kafka"]).login(*login, mechanism)
    for login in ("app", password), ("rabbit", "carrot"):
        SaslAmqp(node.ports["amqp"], *login)
    exported = json.loads(ctl(node, "definitions", "export", "-"))
    for kind in "queues", "bindings", "policies", "topic_permissions":
        assert len(exported[kind]) == len(RABBITMQ[kind]), kind
    assert {v["name"] for v in exported["vhosts"]} == {"/", "shop", "other"}
    assert ctl(node, "acl", "list", "app").count("topic:orders*") == 2
    assert [t["partitions"] for t in admin(node, "topics") if t["name"] == "orders"] == [3]


def raft_log(node):
    return b"".join(path.read_bytes() for path in Path(node.data, "raft").glob("log-*"))


def mentions_in_raft_log(node):
    log = raft_log(node)
    return {word: log.count(word) for word in (b"rabbit", b"shop", b"app", b"cache", b"+@all", b"orders")}


def raft_bytes_of_restart(node):
    node.stop()
    before = len(raft_log(node))
    node.start()
    return len(raft_log(node)) - before


@test
def a_restart_applies_only_what_changed():
    with mounted(FILES) as folder, Node(*SMALL, "--node.definitions=" + folder) as node:
        check_declared(node.start())
        Path(folder, "password").write_text("pear")
        Path(folder, "4.yml").write_text("topics: [{name: orders, partitions: 1}]")
        changed = raft_bytes_of_restart(node)
        check_declared(node, "pear")
        assert "WRONGPASS" in refusal(redis, node, "app", "apple")
        assert "4.yml:1: the topic exists with other settings" in node.log()
        unchanged = raft_bytes_of_restart(node)
        node.args = list(SMALL)
        assert changed > unchanged == raft_bytes_of_restart(node)


def who_logs_in(node, *names, password="pw"):
    return [name for name in names if Resp(node.ports["resp"]).pipeline([("AUTH", name, password)]) == [b"OK"]]


@test
def only_the_one_who_disabled_a_user_enables_it():
    files = {
        "a.yaml": "users: [{name: plain, password: pw}, {name: limited, password: pw, redis: '~a* +get'}]",
        "b.acl": "user on on >pw +get\nuser off off >pw +get\n",
    }
    names = "plain", "limited", "on", "off"
    with mounted(files) as folder, Node(*SMALL, "--node.definitions=" + folder).start() as node:
        assert who_logs_in(node, *names) == ["plain", "limited", "on"]
        for name in "plain", "limited", "on":
            ctl(node, "user", "disable", name)
        Path(folder, "b.acl").write_text("user on on >pw +set\nuser off on >pw +get\n")
        assert who_logs_in(node.restart(), *names) == ["off"] and "stays disabled" in node.log()
        ctl(node, "user", "enable", "on")
        ctl(node, "user", "disable", "off")
        assert who_logs_in(node.restart(), *names) == ["on"]
        assert redis(node, "on", "pw").pipeline([("GET", "k")])[0].args[0].startswith("NOPERM")


@test
def a_restart_does_not_grant_the_default_vhost_again():
    def in_default_vhost():
        return sorted(row["user"] for row in node.ctl("permission", "list") if row["user"] != "guest")

    def declare(**permissions):
        users = [{"name": name, "password": "pw", **more} for name, more in permissions.items()]
        Path(folder, "a.yaml").write_text(json.dumps({"users": users}))

    with mounted({"a.yaml": ""}) as folder, Node(*SMALL, "--node.definitions=" + folder) as node:
        declare(deleted={}, emptied={}, narrowed={}, revoked={})
        node.start()
        assert in_default_vhost() == ["deleted", "emptied", "narrowed", "revoked"]
        ctl(node, "permission", "delete", "revoked", "/")
        ctl(node, "user", "delete", "deleted")
        declare(deleted={}, emptied={"permissions": []}, narrowed={"permissions": [{"vhost": "/", **ALL}]}, revoked={})
        node.restart()
        assert in_default_vhost() == ["deleted", "narrowed"]


ONCE = {"once.yaml": "{first_start_only: true, users: [{name: ada, password: pw}, {name: bob, password: pw}]}"}


@test
def a_failed_first_start_is_completed_and_then_never_repeated():
    broken = json.dumps({"permissions": [{"user": "nobody", "vhost": "/", **ALL}]})
    with mounted({**ONCE, "z.json": broken}) as folder, Node(*SMALL, "--node.definitions=" + folder) as node:
        with contextlib.suppress(StartError):
            node.start()
        assert node.wait(60) != 0
        Path(folder, "z.json").write_text("{}")
        Path(folder, "once.yaml").write_text(ONCE["once.yaml"].replace("bob", "eve"))
        assert who_logs_in(node.start(), "ada", "eve") == ["ada", "eve"]
        ctl(node, "user", "password", "ada", stdin="new\n")
        ctl(node, "user", "delete", "eve")
        assert who_logs_in(node.restart(), "ada", "eve") == [] and who_logs_in(node, "ada", password="new") == ["ada"]


@test("slow")
def a_node_that_joins_does_not_repeat_the_first_start():
    with mounted(ONCE) as folder, Cluster(3, "--node.definitions=" + folder) as cluster:
        ctl(cluster.members[0], "user", "delete", "ada")
        joiner = cluster.add("n4", "--node.definitions=" + folder).begin()
        eventually(joiner.is_ready, timeout=60)
        assert who_logs_in(joiner, "ada", "bob") == ["bob"]


@test("slow", "faults")
def all_nodes_apply_at_once_and_nobody_gets_in_earlier():
    with mounted(FILES) as folder, Cluster(3, "--node.definitions=" + folder, start=False) as cluster:
        first, *others = cluster.members
        first.begin()
        assert "LOADING" in command_error(Resp(first.ports["resp"]), "SUBSCRIBE", "news")
        for member in others:
            member.begin()
        eventually(lambda: all(m.is_ready() for m in cluster.members), timeout=60)
        for member in cluster.members:
            check_declared(member)
        client, before = redis(first, "app", "apple"), mentions_in_raft_log(first)
        check_declared(others[0].restart())
        assert client.call("PING") == b"PONG"
        assert all(before.values())
        assert mentions_in_raft_log(first) == before


@test
def files_in_utf16_give_the_same_objects():
    with tempfile.TemporaryDirectory() as folder, Node(*SMALL, "--node.definitions=" + folder) as node:
        for name, text in FILES.items():
            Path(folder, name).write_text(text, encoding="utf-16", newline="\r\n")
        check_declared(node.start())
        ctl(node, "definitions", "import", folder + "/1.json")
        ctl(node, "user", "password", "app", "apple")
        ctl(node, "user", "tags", "app", "monitoring")
        server = f"127.0.0.1:{node.ports['resp']}"
        ctl(None, "-s", server, "-u", "app", "--password-file", folder + "/password", "status")


@test
def errors_name_the_place_and_no_password():
    for name, text, expected in [
        ("a.json", '{"users":\n[hunter2]}', ":2: invalid JSON"),
        ("a.json", '{"users": [{"name": "a", "password_hash": "hunter2"}]}', ": users[0]: the password_hash"),
        ("a.json", '{"queues": [{"name": "q"}]}', ": queues[0]: "),
        ("a.json", json.dumps({"policies": [{**RABBITMQ["policies"][0], "pattern": "("}]}), ": policies[0]: "),
        ("a.acl", "\nuser a on hunter2", ":2: Redis rule 2"),
        ("a.acl", "requirepass hunter2", ":1: a line must"),
        ("a.yaml", "users:\n- {name: a, password: x,hunter2}", ":2: unknown key"),
        ("a.yaml", "users: [{name: a}]", ":1: a user needs"),
        ("a.yaml", "users: [{name: a, password: hunter2, redis: nopass}]", ":1: nopass"),
        ("a.yaml", "users: *hunter2", ":1: aliases"),
        ("a.yaml", "[" * 99, ":1: values are nested"),
        ("a.yaml", "acls: [{user: a, operations: [], resource: cluster}]", ":1: "),
        ("a.yaml", "acls: [{user: a, operations: all, resource: cluster, deny: maybe}]", ":1: deny must"),
        ("a.yaml", "topics: [{name: t, partitions: 0}]", ":1: partitions must"),
        ("a.yaml", "topics:\n- name: t\n  config: {retention.ms: x}", ":3: "),
        ("a.yaml", "first_start_only: maybe", ":1: first_start_only must"),
        ("a.json", '{"first_start_only": "true"}', ": first_start_only must"),
        ("a.yaml", "{first_start_only: true, users: [{name: a}]}", ":1: a user needs"),
        ("a.yaml", "delete_when_removed: a", ":1: delete_when_removed must"),
        ("a.acl", "\nuser\u00a0a on >hunter2", ":2: a line must have the form: user NAME RULE... (line 2 "),
        ("a.yaml", "users:\n\t- a", ":2: found character that cannot start any token (line 2 is indented with a tab"),
        ("a.txt", "", ": the name must end"),
    ]:
        with mounted({name: text}) as folder:
            command = [BUILD + "/gomsgd", "--check-config", f"--node.definitions={folder}/{name}"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
            assert (done.returncode, name + expected in done.stderr, "hunter2" in done.stderr) == (2, True, False), done


@test
def a_missing_reference_stops_the_start():
    files = {"a.json": json.dumps({"bindings": [{**BINDING, "vhost": "/"}]})}
    with mounted(files) as folder, Node(*SMALL, "--node.definitions=" + folder) as node:
        with contextlib.suppress(StartError):
            node.start()
        assert not node.alive()
        assert "a.json: bindings[0]: no " in node.log()


@test
def sigterm_interrupts_a_long_list_of_users():
    with Node("--node.threads=1", "--cluster.total_partitions=1") as node:
        path = Path(node.root, "users.acl")
        path.write_text("".join(f"user app{i} on >pw\n" for i in range(10000)))
        node.args.append(f"--node.definitions={path}")
        node.start(wait="resp")
        eventually(lambda: any(b"app3" in log.read_bytes() for log in Path(node.data).glob("raft/log-*")), 60)
        node.stop()
        assert "cannot apply" not in node.log()


run_tests()
