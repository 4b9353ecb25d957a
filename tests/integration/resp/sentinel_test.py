#!/usr/bin/env python3
"""Sentinel in primary mode: discovery, events, planned failovers, authentication and listeners."""

import contextlib
import signal
import site
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from admin_tools import ctl
from local_cluster import Cluster, healthy
from node import UNREACHABLE, Node, StartError, eventually, free_port
from runner import run_tests, test
from tls_nodes import Authority, secure_cluster
from wire import Resp, RespError

ADDRESS = "SENTINEL", "get-master-addr-by-name", "mymaster"
FAILOVER = "SENTINEL", "FAILOVER", "mymaster"
PRIMARY_MODE = "--resp.mode=primary", "--resp.sentinel_listen=127.0.0.1:0"

# The fields of valkey-server --sentinel 9.1, in its order.
COMMON = (
    "name ip port runid flags link-pending-commands link-refcount last-ping-sent last-ok-ping-reply "
    "last-ping-reply down-after-milliseconds"
)
SERVER = f"{COMMON} info-refresh role-reported role-reported-time"
MASTER = f"{SERVER} config-epoch num-slaves num-other-sentinels quorum failover-timeout parallel-syncs"
REPLICA = (
    f"{SERVER} master-link-down-time master-link-status master-host master-port slave-priority "
    "slave-repl-offset replica-announced"
)
PEER = f"{COMMON} last-hello-message voted-leader voted-leader-epoch"


def connect(node: Any, port: str = "sentinel") -> Any:
    return Resp(node.ports[port])


def address(node: Any, port: str = "resp") -> list[bytes]:
    return [b"127.0.0.1", b"%d" % node.ports[port]]


def error(client: Any, *command: object) -> str:
    (reply,) = client.pipeline([command])
    assert isinstance(reply, RespError), (command, reply)
    return str(reply)


def rows(client: Any, *words: str) -> list[dict[str, str]]:
    replies = client.call("SENTINEL", *words)
    maps = [r if isinstance(r, dict) else dict(zip(r[::2], r[1::2], strict=True)) for r in replies]
    return [{key.decode(): value.decode() for key, value in m.items()} for m in maps]


def ports(client: Any, kind: str, flags: str) -> set[int]:
    return {int(row["port"]) for row in rows(client, kind, "mymaster") if row["flags"] == flags}


def roles(members: list[Any]) -> tuple[Any, list[Any]]:
    """The primary that all these nodes name, and the other nodes."""

    def agreed() -> Any:
        named = [connect(m).call(*ADDRESS) for m in members]
        return next((m for m in members if named == [address(m)] * len(members)), None)

    primary = eventually(agreed)
    return primary, [m for m in members if m is not primary]


def wait_for_event(client: Any, channel: bytes, *words: bytes) -> None:
    """Raises a timeout if the event does not arrive."""
    while client.reply()[-2:] != [channel, b" ".join(words)]:
        pass


@contextlib.contextmanager
def primary_mode(*args: str) -> Iterator[Any]:
    with Cluster(3, *PRIMARY_MODE, *args) as cluster:
        healthy(cluster)
        cluster.learn()
        yield cluster


def standalone(*args: str) -> Any:
    return Node("--cluster.total_partitions=2", *args)


def check_discovery(members: list[Any], node: Any, port: str, protocol: int) -> None:
    primary, replicas = roles(members)
    s = connect(node, port)
    s.call("HELLO", protocol)
    assert s.call(*ADDRESS) == s.call("SENTINEL", "get-primary-addr-by-name", "other") == address(primary)
    assert s.call(*ADDRESS[:2], "unknown") is None
    assert error(s, "SENTINEL", "master", "unknown") == "ERR No such master with that name"
    assert isinstance(s.call("SENTINEL", "master", "other"), dict if protocol == 3 else list)
    master, other = rows(s, "masters")
    assert master.items() >= {"flags": "master", "num-slaves": "2", "num-other-sentinels": "2", "quorum": "2"}.items()
    assert (master["name"], other["name"], " ".join(master)) == ("mymaster", "other", MASTER)
    eventually(lambda: ports(s, "slaves", "slave") == {m.ports["resp"] for m in replicas})
    eventually(lambda: ports(s, "sentinels", "sentinel") == {m.ports[port] for m in members if m is not node})
    assert " ".join(rows(s, "replicas", "other")[0]) == REPLICA
    assert " ".join(rows(s, "sentinels", "other")[0]) == PEER
    assert s.call("SENTINEL", "ckquorum", "other").startswith(b"OK 3 usable")


@test("slow", "faults")
def every_node_reports_the_primary_and_its_failure() -> None:
    with primary_mode("--resp.sentinel_masters=mymaster,other") as cluster:
        for node in cluster.members:
            for port, protocol in ("sentinel", 2), ("sentinel", 3), ("resp", 2):
                check_discovery(cluster.members, node, port, protocol)
        old, survivors = roles(cluster.members)
        events = connect(survivors[0])
        events.call("PSUBSCRIBE", "*")
        old.kill()
        primary, (replica,) = roles(survivors)
        wait_for_event(events, b"+switch-master", b"mymaster", *address(old), *address(primary))
        instance = b"slave", b":".join(address(old)), *address(old), b"@ other", *address(primary)
        wait_for_event(events, b"+sdown", *instance)
        eventually(lambda: ports(connect(primary), "replicas", "slave") == {replica.ports["resp"]})
        check_minority(primary, replica)


def check_minority(primary: Any, replica: Any) -> None:
    s, events = connect(primary), connect(primary)
    events.call("PSUBSCRIBE", "?sdown")
    replica.signal(signal.SIGSTOP)
    try:
        wait_for_event(events, b"+sdown", b"master mymaster", *address(primary))
        eventually(lambda: s.call(*ADDRESS) is None)
        assert "s_down" in rows(s, "masters")[0]["flags"]
        assert error(s, "SENTINEL", "ckquorum", "mymaster").startswith("NOQUORUM")
        for handshake in "HELLO", "PING":
            assert error(connect(primary), handshake).startswith("LOADING")
        assert error(s, *FAILOVER).startswith("NOGOODSLAVE")
    finally:
        replica.signal(signal.SIGCONT)
    eventually(lambda: s.call(*ADDRESS))


def increment_until_deposed(client: Any) -> int:
    acknowledged = 0
    with contextlib.suppress(RespError, OSError, EOFError):
        while True:
            acknowledged = client.call("INCR", "n")
    return acknowledged


@test("slow")
def planned_failovers_lose_nothing() -> None:
    with ThreadPoolExecutor() as pool, primary_mode() as cluster:
        old, _ = roles(cluster.members)
        subscribers = [connect(m, port) for m in cluster.members for port in ("sentinel", "resp")]
        for s in subscribers:
            s.call("SUBSCRIBE", "+switch-master")
        writer = pool.submit(increment_until_deposed, connect(old, "resp"))
        eventually(lambda: int(connect(old, "resp").call("GET", "n") or 0) > 10)
        assert connect(old, "resp").call(*FAILOVER) == b"OK"
        primary, _ = roles(cluster.members)
        for s in subscribers:
            wait_for_event(s, b"+switch-master", b"mymaster", *address(old), *address(primary))
        r = connect(primary, "resp")
        assert r.call("INCR", "n") > writer.result() >= 10

        healthy(cluster)
        for options in ("ABORT",), ("TIMEOUT", 5), ("TO", *address(old), "FORCE"):
            assert "not supported" in error(r, "FAILOVER", *options)
        assert "not a replica" in error(r, "FAILOVER", "TO", *address(primary))
        assert "is a replica" in error(connect(old, "resp"), "FAILOVER")
        assert "transaction" in str(r.pipeline([("MULTI",), FAILOVER, ("EXEC",)])[-1])
        assert r.call("FAILOVER", "TO", *address(old)) == b"OK"
        assert roles(cluster.members)[0] is old

        for _ in range(4):  # even a node that was the primary only briefly disconnects its clients
            idle = connect(old, "resp")
            idle.call("INCR", "n")
            connect(old).call(*FAILOVER)
            assert idle.sock.recv(1) == b""
            old, _ = roles(cluster.members)

        # A remote client with only the Redis password.
        healthy(cluster)
        connect(old, "resp").call("CONFIG", "SET", "requirepass", "secret")
        ctl(primary, "config", "set", "security.trust_loopback", "false")
        ctl(primary, "user", "add", "tenant", "pw")
        ctl(primary, "acl", "add", "--deny", "tenant", "read", "topic:orders")
        assert str(connect(primary).pipeline([("AUTH", "tenant", "pw"), FAILOVER])[1]).startswith("NOPERM")
        assert connect(primary).pipeline([("AUTH", "secret"), FAILOVER]) == [b"OK", b"OK"]
        assert roles(cluster.members)[0] is not old


@test
def the_sentinel_port_has_no_data() -> None:
    with standalone(*PRIMARY_MODE).start() as node:
        s, r, events = connect(node), connect(node, "resp"), connect(node)
        assert s.call("ROLE") == [b"sentinel", [b"mymaster"]]
        assert b"redis_mode:sentinel" in s.call("INFO")
        assert b"name=mymaster,status=ok,address=" + b":".join(address(node)) in s.call("INFO", "sentinel")
        hello = connect(node).call("HELLO", 3)
        assert hello[b"mode"] == b"sentinel" and b"role" not in hello
        hidden = set(r.call("COMMAND", "LIST")) - set(s.call("COMMAND", "LIST"))
        assert hidden >= {b"get", b"eval", b"publish", b"monitor", b"gomsg", b"client|list", b"acl|setuser"}
        commands = [(*name.split(b"|"), "a") for name in hidden] + [("MSET", "a", 1)] * 2
        assert all(str(reply).startswith("ERR unknown") for reply in s.pipeline(commands))
        for subcommand in "MONITOR", "SET", "REMOVE":
            assert "not supported" in error(s, "SENTINEL", subcommand, "mymaster")

        events.pipeline([("PSUBSCRIBE", "*"), ("SUBSCRIBE", "news")])
        readers = [connect(node, "resp") for _ in range(4)]
        for reader in readers:
            reader.pipeline([("PSUBSCRIBE", "*"), ("SUBSCRIBE", "news")])
        assert r.call("PUBLISH", "news", "private") == 2 * len(readers)
        assert all(reader.reply()[-1] == b"private" for reader in readers)
        assert error(r, "PUBLISH", "+switch-master", "x").startswith("NOPERM")
        assert events.call("PING") == [b"pong", b""]
        r.call("CLIENT", "PAUSE", 3600000)
        assert s.call(*ADDRESS) == address(node)


@test
def discovery_needs_no_password_unless_required() -> None:
    with standalone(*PRIMARY_MODE, "--security.login_timeout=1s", "--security.max_pending_logins=4").start() as node:
        r = connect(node, "resp")
        r.call("ACL", "SETUSER", "app", "on", ">pw", "+@all", "-@admin")
        r.call("CONFIG", "SET", "requirepass", "secret")
        ctl(node, "config", "set", "security.trust_loopback", "false")
        clients = []
        for _ in range(6):
            clients.append(connect(node))
            assert clients[-1].pipeline([("HELLO", 3), ADDRESS])[1] == address(node)
        assert error(connect(node, "resp"), *ADDRESS).startswith("NOAUTH")
        # The login timeout closes only those beyond the limit.
        assert [client.sock.recv(1) for client in clients[4:]] == [b"", b""]
        assert all(client.call("PING") == b"PONG" for client in clients[:4])
        s, subscriber = clients[:2]
        assert error(s, "CLIENT", "REPLY", "OFF").startswith("NOAUTH")
        s.sock.sendall(b"COMMAND DOCS" + b" client" * 9 + b"\r\n")
        assert str(s.reply()).startswith("NOAUTH")
        assert error(s, "COMMAND", "LIST", "FILTERBY", "PATTERN", "c" * 257).startswith("NOAUTH")
        assert error(subscriber, "PSUBSCRIBE", *range(9)).startswith("NOAUTH")
        assert error(subscriber, "SUBSCRIBE", "c" * 257).startswith("NOAUTH")
        subscriber.pipeline([("SUBSCRIBE", i) for i in range(64)])
        assert error(subscriber, "SUBSCRIBE", "c").startswith("NOAUTH")
        assert error(s, *FAILOVER).startswith("NOAUTH")
        assert error(s, "AUTH", "wrong").startswith("WRONGPASS")
        s.call("AUTH", "app", "pw")
        assert s.call("SUBSCRIBE", "+switch-master")[2] == 1
        assert error(s, *FAILOVER).startswith("NOPERM")

        node.stop()
        node.args.append("--resp.sentinel_require_auth=true")
        s = connect(node.start())
        for command in ADDRESS, ("INFO",), ("HELLO", 3), ("SUBSCRIBE", "+switch-master"):
            assert error(s, *command).startswith("NOAUTH")
        assert s.pipeline([("AUTH", "secret"), ADDRESS]) == [b"OK", address(node)]


@test("slow")
def clients_get_tls_and_advertised_addresses() -> None:
    options = *PRIMARY_MODE, "--resp.sentinel_tls_listen=127.0.0.1:0", "--resp.sentinel_advertise=localhost:7"
    with Authority("127.0.0.1") as ca, secure_cluster(ca, *options) as cluster:
        cluster.form()
        healthy(cluster)
        cluster.learn()
        old, others = roles(cluster.members)
        s, events = (Resp(old.ports["sentinel_tls"], tls=ca.context()) for _ in range(2))
        assert s.call(*ADDRESS) == address(old, "resp_tls")
        eventually(lambda: ports(s, "replicas", "slave") == {m.ports["resp_tls"] for m in others})
        eventually(lambda: ports(s, "sentinels", "sentinel") == {m.ports["sentinel_tls"] for m in others})
        assert {(p["ip"], p["port"]) for p in rows(connect(old), "sentinels", "mymaster")} == {("localhost", "7")}
        events.call("SUBSCRIBE", "+switch-master")
        s.call(*FAILOVER)
        new, _ = roles(cluster.members)
        wait_for_event(events, b"+switch-master", b"mymaster", *address(old, "resp_tls"), *address(new, "resp_tls"))


@test
def the_default_port_opens_only_in_primary_mode() -> None:
    port = free_port()
    default = f"--resp.sentinel_port={port}"
    with standalone(default).start() as node:
        assert error(connect(node, "resp"), *ADDRESS).startswith("ERR unknown command")
        assert "protocol=sentinel" not in node.log()
    with Cluster(1, default, "--resp.mode=primary") as cluster:
        eventually(lambda: Resp(port).call(*ADDRESS) == address(cluster.members[0]), retry=UNREACHABLE)
        with standalone(default, "--resp.mode=primary").start() as second:
            eventually(lambda: "default Sentinel port cannot be opened" in second.log())
            assert connect(second, "resp").call(*ADDRESS) == address(second)
        for option, value in ("listen", f"127.0.0.1:{port}"), ("tls_listen", "127.0.0.1:0"), ("masters", "a b"):
            with standalone(f"--resp.sentinel_{option}={value}") as node:
                with contextlib.suppress(StartError):
                    node.start()
                assert not node.alive() and f"resp.sentinel_{option}" in node.log()


@test
def the_sentinel_port_accepts_connection_commands_and_reveals_no_keys() -> None:
    """These are in COMMAND LIST of redis-server --sentinel 8.8."""
    commands = (
        "ACL WHOAMI, ACL CAT, ACL GENPASS, ACL HELP, CLIENT TRACKING ON OPTIN, CLIENT CACHING yes, "
        "CLIENT GETREDIR, CLIENT TRACKINGINFO, CLIENT TRACKING OFF, CLIENT INFO, CLIENT HELP, CLIENT NO-EVICT on, "
        "CLIENT REPLY ON, COMMAND HELP, HELLO 3, CLIENT TRACKING ON BCAST"
    )
    with standalone(*PRIMARY_MODE).start() as node:
        s, r = connect(node), connect(node, "resp")
        for command in commands.split(", "):
            s.call(*command.split())
        assert "does not exist" in error(s, "CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT", r.call("CLIENT", "ID"))
        r.call("CLIENT", "TRACKING", "ON", "BCAST")
        r.call("SET", "secret", 1)
        r.call("FLUSHALL")
        s.sock.sendall(b"PING\r\n")
        assert s.read(7) == b"+PONG\r\n"


if __name__ == "__main__":
    run_tests()
