"""Fixtures for tests that move keys between partitions."""

import itertools
import json

from admin_tools import ctl
from backup_load import USER
from backups import back_up
from cdc_mirror import state_of
from node import eventually
from wire import Resp, RespError

FAR_MS = 4_000_000_000_000
KEYS = [f"k{i}" for i in range(40)]


def connect(node):
    return Resp(node.ports["resp"])


def fill(node, databases=(0,), size=2000):
    """Keys of every type, in the compact and the large encoding."""
    commands = []
    for db, n in itertools.product(databases, (2, size)):
        pairs = [x for i in range(n) for x in (i, f"value {i:30}")]
        commands += [("SELECT", db), *(("SET", key, db, "PXAT", FAR_MS) for key in KEYS)]
        commands += [("HSET", f"h{n}", *pairs), ("HPEXPIREAT", f"h{n}", FAR_MS, "FIELDS", 1, 1)]
        commands += [("ZADD", f"z{n}", *pairs), ("SADD", f"s{n}", *pairs), ("LPUSH", f"l{n}", *pairs)]
        commands += [("SET", f"long{n}", "ab" * 300 * n), ("HSET", f"field{n}", "f", "cd" * 300 * n)]
        commands += [("XADD", f"x{n}", f"{i + 1}-0", "f", i) for i in range(n)]
        commands += [("XGROUP", "CREATE", f"x{n}", "g", 0), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", f"x{n}", ">")]
        commands += [("XACK", f"x{n}", "g", "1-0"), ("PEXPIREAT", f"l{n}", FAR_MS)]
        commands += [("JSON.SET", f"j{n}", "$", json.dumps(pairs)), ("JSON.ARRPOP", f"j{n}")]
        commands += [("BF.MADD", f"b{n}", *pairs)]
    assert not any(isinstance(reply, RespError) for reply in connect(node).pipeline(commands))


def contents(nodes, databases=(0,)):
    found = {}
    for r, db in itertools.product(map(connect, nodes), databases):
        if r.call("ROLE")[0] != b"master":
            continue
        r.call("SELECT", db)
        for key, held in state_of(r, "*").items():
            groups = held[0] == "stream" and r.pipeline([("XINFO", "GROUPS", key), ("XPENDING", key, "g")])
            found[db, key] = held, groups
    return found


def await_contents(nodes, expected, databases=(0,)):
    """Leaders may move while the keys are read."""

    def matches():
        try:
            return contents(nodes, databases) == expected
        except (RespError, TypeError):
            return False

    eventually(matches)


def back_up_cluster(node, folder):
    ctl(node, "user", "add", USER, USER, "administrator")
    back_up(node, folder, "--user", USER)
    ctl(node, "user", "delete", USER)


def hold_copying(nodes):
    """The copy waits for a snapshot, and that for this delay."""
    for node in nodes:
        connect(node).pipeline([("CONFIG", "SET", "rdb-key-save-delay", 100_000_000), ("BGSAVE",)])


def release_copying(nodes):
    for node in nodes:
        connect(node).call("CONFIG", "SET", "rdb-key-save-delay", 0)
