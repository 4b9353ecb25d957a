#!/usr/bin/env python3
"""kv.early_pop_reply: pops are answered before they are replicated, and nothing else is."""

import select
import site
from pathlib import Path

site.addsitedir(str(Path(__file__).resolve().parents[2] / "lib"))
from amqp_cluster import formed
from node import UNREACHABLE, eventually
from resp_commands import client, rows
from runner import run_tests, test

POPS = rows("""
LPOP list; RPOP list 2; BLPOP list 0; BRPOP none list 0; LMPOP 1 list LEFT; BLMPOP 0 1 list RIGHT; SPOP set
ZPOPMIN zset; ZPOPMAX zset; BZPOPMIN zset 0; BZPOPMAX zset 0; ZMPOP 1 zset MIN; BZMPOP 0 1 zset MAX
""")
# Pipelines that each remove one element of "held". The first one also serves a blocked client.
HELD = [
    ["RPOPLPUSH held awaited"],
    ["MULTI", "LPOP held", "EXEC"],
    ["EVAL return(redis.call('lpop',KEYS[1])) 1 held"],
    ["LSET held 0 changed", "LPOP held"],
    ["LPOP held", "LSET held 0 changed"],
]
# A stopped follower stays in the ISR, so nothing commits.
TIMERS = {"cluster_lease": "30s", "cluster_failure_timeout": "60s", "cluster_replica_lag_max": "60s"}


def send(node, *commands):
    connection = client(node)
    if commands[0] == "MULTI":  # these replies are sent on their own if EXEC waits for the partition's lock
        connection.pipeline([command.split() for command in commands[:-1]])
        commands = commands[-1:]
    connection.send(b"".join(connection.encode(*command.split()) for command in commands))
    return connection


def has_reply(connections):
    return bool(select.select([c.sock for c in connections], [], [], 0.2)[0])


@test("faults")
def only_pops_are_answered_while_nothing_commits():
    with formed(resp_mode="primary", kv_ack="quorum", cluster_total_partitions=1, **TIMERS) as cluster:
        nodes = cluster.living()
        primary = eventually(
            lambda: next((n for n in nodes if client(n).call("ROLE")[0] == b"master"), None), retry=UNREACHABLE
        )
        follower = next(n for n in nodes if n not in (primary, cluster.controller()))
        c, jobs = client(primary), [f"job{i}" for i in range(20)]
        c.pipeline([("RPUSH", "list", *jobs), ("RPUSH", "held", *jobs), ("SADD", "set", *jobs)])
        c.pipeline([("ZADD", "zset", 0, job) for job in jobs])

        follower.pause()
        by_default = send(primary, "LPOP list")
        assert not has_reply([by_default])
        follower.resume()
        assert by_default.reply() == b"job0"

        primary.ctl("config", "set", "kv.early_pop_reply", "true")
        blocked = send(primary, "BRPOP awaited 0")
        eventually(lambda: b"blocked_clients:1" in c.call("INFO", "clients"))
        follower.pause()
        held = [send(primary, *commands) for commands in HELD]
        assert blocked.reply() == [b"awaited", b"job19"]
        for pop in POPS:
            assert "job" in str(c.call(*pop.split())), pop
        assert not has_reply(held)
        follower.resume()
        assert all(connection.reply() for connection in held)
        assert c.call("LLEN", "held") == len(jobs) - len(HELD)


if __name__ == "__main__":
    run_tests()
