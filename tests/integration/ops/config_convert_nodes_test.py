"""gomsgctl config convert with the files of several nodes, and of several Redis servers."""

import contextlib
import json
import re
import site
import subprocess
import tempfile
from pathlib import Path
from types import SimpleNamespace

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from migration import Move
from node import BUILD, Node, eventually, free_port
from redis_peer import Redis
from runner import run_tests, test
from wire import Resp, RespError

PROGRAMS = Path(BUILD).resolve()
CACHE = 'maxmemory 4mb\nmaxmemory-policy allkeys-lru\nsave ""\n'
SEEDS = ["192.0.2.1:9000", "192.0.2.2:9000", "192.0.2.3:9000"]


def read_options(path):
    options, section = {}, None
    for line in path.read_text().splitlines():
        name, _, value = line.strip().partition(":")
        if line.startswith(" "):
            options[f"{section}.{name}"] = json.loads(value)
        else:
            section = name
    return options


@contextlib.contextmanager
def converted(*arguments):
    """An argument with a line end is the text of a file. The files are named 0, 1, ..."""
    with tempfile.TemporaryDirectory() as work:
        argv, count = [PROGRAMS / "gomsgctl", "--json", "config", "convert", "--output", "out"], 0
        for argument in arguments:
            if "\n" in argument:
                Path(work, str(count)).write_text(argument, newline="")
                argument, count = str(count), count + 1
            argv.append(argument)
        done = subprocess.run(argv, cwd=work, capture_output=True, text=True, timeout=60, check=False)
        assert "s3cret" not in done.stdout + done.stderr and done.returncode in (0, 1, 2), done
        out = Path(work, "out")
        paths = [*out.glob("gomsg.yaml"), *sorted(out.glob("gomsg-[0-9]*.yaml"))]
        findings = json.loads(done.stdout or "[]")
        yield SimpleNamespace(
            code=done.returncode,
            paths=paths,
            nodes=[read_options(path) for path in paths],
            files={path.name: path.read_text() for path in out.glob("*")},
            problems=[(f["where"], f["setting"]) for f in findings if f["severity"] in ("unsupported", "invalid")],
            report=done.stdout + done.stderr,
        )


def convert(*arguments):
    with converted(*arguments) as r:
        return r


def each(r, option):
    return [node.get(option) for node in r.nodes]


def server(port, *lines):
    return "\n".join([f"bind 127.0.0.1\nport {port}", *lines]) + "\n"


class ConvertedNode(Node):
    """Takes its Redis ports and cluster options from the file."""

    def __init__(self, path):
        super().__init__("--config", str(path), "--node.threads=1", "--cluster.total_partitions=2")

    def listen_options(self):
        return [option for option in super().listen_options() if not option.startswith("--resp.listen")]


def refusal(client, *command):
    reply = client.pipeline([command])[0]
    assert isinstance(reply, RespError), (command, reply)
    return str(reply)


def logged_in(port, *login):
    client = Resp(port)
    client.call("AUTH", *login)
    return client


# ---- clusters ----


@test
def a_master_with_replicas_and_sentinels():
    shared = "requirepass s3cret\nmasterauth s3cret\nappendfsync always\n"
    replica = "\ufeff# a replica\r\nreplicaof 192.0.2.1 6379\r\n" + shared
    sentinel = """port 26400
sentinel monitor jobs 192.0.2.1 6379 2
sentinel auth-pass jobs s3cret
sentinel known-replica jobs 192.0.2.2 6379
sentinel known-replica jobs 192.0.2.3 6379
"""
    for files in (shared, replica, replica, sentinel), (sentinel, replica, shared, sentinel), (shared, sentinel):
        r = convert(*files)
        assert r.code == 0 and sorted(each(r, "cluster.advertise")) == SEEDS, r
        for node in r.nodes:
            assert node["cluster.seeds"] == each(r, "cluster.advertise") and "kv.databases" not in node
            assert (node["resp.mode"], node["resp.sentinel_port"], node["kv.ack"]) == ("primary", "26400", "synced")
            assert node["resp.sentinel_masters"] == ["jobs"] and node["cluster.replication_factor"] == "3"
        (secret,) = set(each(r, "cluster.secret"))
        assert len(secret) == 64 and secret not in r.report and secret != convert(*files).nodes[0]["cluster.secret"]


@test
def rewritten_files_and_one_acl_file_do_not_conflict():
    rewritten = "latency-tracking-info-percentiles 50 99 99.9\nuser default on nopass sanitize-payload ~* &* +@all"
    r = convert(server(7000), server(7001, "replicaof 127.0.0.1 7000", rewritten), "user ada on >pw ~* +get\n")
    assert r.code == 0 and len(r.nodes) == 2 and "user ada " in r.files["gomsg-redis.acl"], r
    sentinel = "sentinel monitor m 127.0.0.1 7000 1\nsentinel known-replica m 127.0.0.1 7001\n"
    assert convert(server(7000), server(7001, CACHE), sentinel).problems == [("1", "file")]


@test
def unknown_hosts_must_be_given():
    files = "port 6379\n", "replicaof 192.0.2.1 6379\n"
    r = convert(*files)
    assert r.problems == [("cluster", "hosts")] and r.nodes[0]["cluster.seeds"] == [SEEDS[0], "node-2.invalid:9000"], r
    r = convert("--hosts", "192.0.2.1,192.0.2.2,192.0.2.3", *files)
    assert r.code == 0 and each(r, "cluster.advertise") == SEEDS and each(r, "resp.sentinel_port") == ["0"] * 3, r
    r = convert("--hosts=192.0.2.1,2001:db8::2", "bind 127.0.0.1 192.0.2.9\n")
    assert each(r, "resp.listen") == [["127.0.0.1:6379", f"{host}:6379"] for host in ("192.0.2.1", "[2001:db8::2]")], r
    for hosts in "a", "a:9000,b:9000", "a b,c":
        r = convert("--hosts", hosts, *files)
        assert r.code == 1 and not r.files, r


@test
def conflicts_are_reported_and_resolved_safely():
    def node(number, more):
        return f"bind 192.0.2.{number}\ncluster-enabled yes\n{more}\n"

    r = convert(node(1, "appendonly no\n" + CACHE), node(2, "appendfsync always\nmaxmemory 1gb"), node(3, CACHE))
    assert r.problems == [("1:4", "maxmemory")] and "0:4" in r.report and each(r, "cluster.advertise") == SEEDS, r
    assert each(r, "resp.mode") == [None] * 3 and each(r, "kv.ack") == ["synced"] * 3
    assert each(r, "kv.maxmemory_policy") == ["noeviction"] * 3
    r = convert(node(1, "protected-mode no"), node(2, "protected-mode no\nrequirepass s3cret"))
    assert r.problems == [("1:4", "requirepass")] and each(r, "security.open_protocols") == [None] * 2, r


def broker(number, more="", roles="broker,controller", protocol="PLAINTEXT"):
    return f"""node.id={number}
process.roles={roles}
controller.quorum.voters=1@192.0.2.1:9093,2@192.0.2.2:9093,3@192.0.2.3:9093
controller.listener.names=CONTROLLER
listeners={protocol}://:9092,CONTROLLER://:9093
advertised.listeners={protocol}://192.0.2.{number}:9092
broker.rack=r{number}
default.replication.factor=3
min.insync.replicas=2
{more}
"""


@test
def kafka_brokers():
    r = convert(broker(1), broker(2), broker(3), broker(9, roles="controller"))
    assert r.code == 0 and each(r, "cluster.seeds") == [SEEDS] * 3 and each(r, "node.rack") == ["r1", "r2", "r3"], r
    assert each(r, "kafka.advertise") == [seed.replace("9000", "9092") for seed in SEEDS]
    assert each(r, "cluster.replication_factor") == ["3"] * 3 and each(r, "cluster.min_insync") == ["2"] * 3
    r = convert(broker(1, "num.partitions=3"), broker(2, "num.partitions=6"))
    assert r.problems == [("1:10", "num.partitions")] and each(r, "cluster.advertise") == SEEDS, r
    assert r.nodes[2].get("kafka.advertise") is None and r.nodes[2].get("node.rack") is None
    r = convert(broker(1, protocol="SASL_PLAINTEXT"), broker(2))
    assert r.code == 1 and not r.files, r


@test
def a_rabbitmq_cluster():
    nodes = "".join(f"cluster_formation.classic_config.nodes.{i} = rabbit@192.0.2.{i}\n" for i in (1, 2, 3))
    r = convert(nodes, nodes, nodes + "heartbeat = 5\n", "[rabbitmq_management].\n")
    assert r.problems == [("2:4", "heartbeat")] and each(r, "cluster.advertise") == SEEDS, r
    assert each(r, "http.listen") == [[":15672"]] * 3
    r = convert(nodes, nodes, broker(3), broker(2), broker(1))
    assert r.code == 0 and each(r, "node.rack") == ["r3", "r2", "r1"], r


@test("slow")
def the_converted_nodes_form_a_cluster():
    ports, cache = [free_port() for _ in range(3)], free_port()
    files = server(ports[0]), *(server(port, f"replicaof 127.0.0.1 {ports[0]}") for port in ports[1:])
    with converted(*files, server(cache, CACHE)) as r, contextlib.ExitStack() as stack:
        assert r.code == 0 and len(set(each(r, "node.data_dir"))) == 3, r
        cache_ports = [int(listen[1].split(":")[1]) for listen in each(r, "resp.listen")]
        assert cache_ports[0] == cache and len({*cache_ports, *ports}) == 6
        free = {str(port): str(free_port()) for port in (9000, 9001, 9002, *cache_ports[1:])}
        for path in r.paths:
            path.write_text(re.sub(r'(?<=[:"])\d+(?=[" ])', lambda m: free.get(m[0], m[0]), path.read_text()))
        nodes = [stack.enter_context(ConvertedNode(path)) for path in r.paths]
        for node in nodes:
            node.begin()
        for node in nodes:
            node.wait_ready()
        eventually(lambda: any(Resp(port).pipeline([("SET", "job", 1)]) == [b"OK"] for port in ports))
        eventually(lambda: all(Resp(port).pipeline([("GET", "job")]) == [b"1"] for port in ports))
        with Redis("--repl-diskless-sync", "no") as redis:
            redis.call("SET", "page", 2)
            source = f"127.0.0.1:{redis.sock.getpeername()[1]}"
            Move(nodes[0], "import", "redis", source, "--once", "--database", 16).end()
        eventually(lambda: Resp(cache).pipeline([("MGET", "job", "page")]) == [[None, b"2"]])
        assert Resp(ports[0]).call("GET", "page") is None


# ---- default_queue_type ----


def queue_types(*files):
    with converted(*files) as r:
        assert r.code == 0, r
        with Node("--config", str(r.paths[0]), "--node.threads=1", "--cluster.total_partitions=2").start() as node:
            node.ctl("definitions", "export", Path(node.root, "export.json"))
            exported = json.loads(Path(node.root, "export.json").read_text())
    return {vhost["name"]: vhost["metadata"].get("default_queue_type") for vhost in exported["vhosts"]}


@test
def the_default_queue_type_goes_to_the_vhosts():
    assert queue_types("default_queue_type = quorum\n") == {"/": "quorum"}
    assert queue_types("default_queue_type = stream\ndefault_vhost = shop\n")["shop"] == "stream"
    with tempfile.NamedTemporaryFile("w", suffix=".json") as f:
        typed = [{"name": name, "metadata": {"default_queue_type": name}} for name in ("undefined", "classic")]
        json.dump({"vhosts": [{"name": "/"}, *typed]}, f)
        f.flush()
        types = queue_types(f"default_queue_type = quorum\nload_definitions = {f.name}\n")
    assert types == {"/": "quorum", "undefined": "quorum", "classic": "classic"}
    assert convert("default_queue_type = lazy\n").problems == [("0:1", "default_queue_type")]


# ---- several Redis servers ----


@test
def the_cache_becomes_a_database_in_either_order():
    queue, cache = server(6379, "appendonly yes"), server(6380, CACHE)
    for files in (queue, cache), (cache, queue):
        r = convert(*files)
        (node,) = r.nodes
        assert r.code == 0 and not {"kv.maxmemory", "kv.maxmemory_policy", "kv.ack"} & set(node), r
        assert node["kv.databases"] == "16 maxmemory=4194304 maxmemory_policy=allkeys-lru ack=leader"
        assert node["resp.listen"] == ["127.0.0.1:6379", "127.0.0.1:6380"] and node["resp.databases"] == "17"
    (node,) = convert(cache, "--as-database", "1:7000", queue).nodes
    assert node["kv.databases"] == "1 maxmemory_policy=noeviction ack=synced" and node["kv.ack"] == "leader"
    assert node["resp.listen"] == ["127.0.0.1:6380", "127.0.0.1:7000"]


@test
def the_user_decides_what_the_files_leave_open():
    first = server(6379)
    for second in server(6380), server(6380, "appendonly no"), server(6379, CACHE), server(6380, CACHE, "masterauth x"):
        r = convert(first, second)
        assert r.problems == [("1", "file")] and "--as-node" in r.report and not r.files, r
        assert each(convert(first, "--as-database=2:7000", second), "kv.databases")[0].startswith("2 ")
        assert each(convert(first, "--as-node", second), "kv.databases") == [None, None]
        assert each(convert(first, "--as-override", second), "cluster.seeds") == [None]
    assert each(convert(first, server(6380, CACHE, "replicaof 127.0.0.1 6379")), "kv.databases") == [None, None]
    assert each(convert(first, "timeout 5\n"), "resp.idle_timeout") == ["5s"]
    for arguments in (
        (first, "--as-database", "1", server(6379, CACHE)),
        ("--as-database", "1", first),
        (first, "--as-database=1", server(6380), "--as-database=1", server(6381)),
        (first + "cluster-enabled yes\n", server(6380, CACHE)),
        (first, "--as-database=1", broker(1)),
    ):
        r = convert(*arguments)
        assert r.code == 1 and not r.files, r
    for option in "--as-database=0", "--as-database=256", "--as-database=1:", "--as-database=x", "--as-node=1":
        assert convert(first, option, server(6380)).code == 2, option
    assert convert(first, "--as-node").code == 2


@test
def a_flooded_cache_leaves_the_queue_alone():
    ports = free_port(), free_port()
    with converted(server(ports[0]), server(ports[1], CACHE)) as r, ConvertedNode(r.paths[0]).start():
        queue, cache = map(Resp, ports)
        queue.pipeline([("SET", "job", 0), ("SELECT", 1), ("SET", "result", 1)])
        assert cache.call("DBSIZE") == 0
        cache.pipeline([("SET", f"page:{i}", "x" * 50000) for i in range(200)])
        eventually(lambda: cache.call("DBSIZE") < 200)
        cache.call("FLUSHALL")
        assert queue.pipeline([("KEYS", "*"), ("SELECT", 0), ("KEYS", "*")])[::2] == [[b"result"], [b"job"]]


@test
def two_durable_servers_cannot_flush_each_other():
    ports = free_port(), free_port()
    with converted(server(ports[0]), "--as-database=1", server(ports[1])) as r, ConvertedNode(r.paths[0]).start():
        first, second = map(Resp, ports)
        second.call("SET", "kept", 1)
        first.call("FLUSHALL")
        assert "bound" in refusal(first, "SELECT", 1) and second.call("GET", "kept") == b"1"


@test
def each_password_reaches_only_its_own_keys():
    ports = free_port(), free_port()
    first = server(ports[0], "requirepass s3cret-1", "user ada on >pw (~* +@all)")
    with converted(first, server(ports[1], CACHE, "requirepass s3cret-2")) as r, ConvertedNode(r.paths[0]).start():
        assert r.problems == [("1", "user-default")] and "default-db16" in r.report, r
        queue, cache = logged_in(ports[0], "s3cret-1"), logged_in(ports[1], "default-db16", "s3cret-2")
        queue.call("SET", "job", 1)
        cache.call("SET", "page", 1)
        for port in ports:
            assert "WRONGPASS" in refusal(Resp(port), "AUTH", "s3cret-2")
            assert logged_in(port, "default-db16", "s3cret-2").call("KEYS", "*") == [b"page"]
        for login in ("s3cret-1",), ("ada", "pw"):
            for command in ("GET", "page"), ("KEYS", "*"), ("FLUSHDB",), ("FLUSHALL",):
                assert "NOPERM" in refusal(logged_in(ports[1], *login), *command)
            assert "NOPERM" in refusal(logged_in(ports[0], *login), "SELECT", 16)
        for command in ("PUBLISH", "jobs", 1), ("CONFIG", "SET", "requirepass", "x"), ("FUNCTION", "FLUSH"):
            assert "NOPERM" in refusal(cache, *command)


@test
def an_open_server_does_not_open_the_other():
    ports = free_port(), free_port()
    for password in 0, 1:
        lines = [("requirepass s3cret",) if i == password else ("protected-mode no",) for i in (0, 1)]
        with converted(server(ports[0], *lines[0]), server(ports[1], CACHE, *lines[1])) as r:
            assert r.problems == [("1", "user-default")] and each(r, "security.open_protocols") == [None], r
            with ConvertedNode(r.paths[0]).start():
                refusal(Resp(ports[password]), "GET", "k")
                refusal(Resp(ports[0]), "SELECT", 16)
                assert password == 0 or Resp(ports[0]).call("GET", "k") is None


@test
def an_open_cache_does_not_expose_a_local_server():
    r = convert("port 6379\n", "port 6380\nprotected-mode no\n" + CACHE)
    assert r.problems == [("1", "bind")] and "anonymous=all" not in r.files["gomsg.yaml"], r
    r = convert("port 6379\nprotected-mode no\n", "port 6380\n" + CACHE)
    items = r.nodes[0]["security.listeners"]
    assert r.code == 0 and "6379 anonymous=all" in items and items[0].startswith("resp database=0 "), r
    assert "6380 database=16 anonymous=local protected_mode=true" in items


run_tests()
